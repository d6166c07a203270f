"""Backup and restore against real state machines over a log in memory: all of it, or nothing."""

from typing import Any
from unittest.mock import patch

import pytest
from machines import GATEWAY, Machines
from msgspec import structs

from rayft.actors.base import limits
from rayft.actors.base.errors import EntryFailed
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Backup, Commit, Pull, Request, Restore
from rayft.actors.database.state_machine import commands
from rayft.actors.database.state_machine.log_commands import (
    RestoreEnded,
    RestorePart,
    TransactionId,
    decode,
    encode,
    join,
)
from rayft.actors.database.state_machine.restoring.restore_parts import RestoreParts
from rayft.actors.database.storage.backup_file import (
    MAGIC,
    LogPlace,
    load_backup,
    read_backup_head,
    write_graph,
)
from rayft.actors.database.storage.packed_blocks import BlockPacker
from rayft.actors.database.storage.snapshot_file import FileReader, read_parts
from rayft.actors.raft.messages import EntryKind
from rayft.actors.raft.ready import RefusalReason
from rayft.backup.files import receive_backup
from rayft.backup.saved import SavedBackup
from rayft.backup.scratch import Scratch
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.bolt.records import decode_records
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root

CLUSTER = "ab" * 16


@pytest.fixture
def machines() -> Machines:
    found = Machines(2)
    found.lead(1)
    return found


def graph_of(nodes: int) -> Root:
    source = Machines(1)
    source.lead(1)
    source.done(source.write("CREATE INDEX FOR (n:Old) ON (n.x)"))
    source.done(source.write(f"UNWIND range(1, {nodes}) AS x CREATE (:Old {{x: x}})"))
    return source.leader.machine.replica.database.view()


def backup_of(nodes: int) -> tuple[bytes, bytes]:
    """The blocks of a graph with the given number of nodes, and the graph's digest."""
    root = graph_of(nodes)
    return b"".join(block.record for block in BlockPacker(set()).pack(root)), digest(root)


def file_of(nodes: int) -> tuple[bytes, bytes]:
    root = graph_of(nodes)
    return b"".join(write_graph(root, LogPlace(9, 2, CLUSTER), "2024-02-29T12:00:00Z")), digest(
        root
    )


class Client:
    """Sends the steps of a restore to the leader, as its dispatcher would."""

    def __init__(self, machines: Machines) -> None:
        self.machines = machines
        self.name = ""

    def send(self, verb: str, **parameters: Any) -> Request:
        request = self.machines.request(Restore, f"RESTORE DATABASE {verb}", parameters=parameters)
        self.machines.submit(request)
        return request

    def ask(self, verb: str, **parameters: Any) -> Reply:
        request = self.send(verb, **parameters)
        self.machines.settle()
        reply = self.machines.leader.take()[request.id]
        if reply.body and reply.status is Status.DONE:
            (_, ((self.name, *_),)), _ = unpack(reply.body, 0, RESULTS)
        return reply

    def begin(self, *, replace: bool = False) -> Reply:
        return self.ask("BEGIN", blocks="", replace=replace)

    def upload(self, data: bytes, size: int = 1_000) -> None:
        for offset in range(0, len(data), size):
            part = data[offset : offset + size]
            reply = self.ask("PART", restore=self.name, offset=offset, data=part)
            assert reply.status is Status.DONE, reply

    def restore(self, data: bytes, *, replace: bool = False) -> Reply:
        reply = self.begin(replace=replace)
        if reply.status is not Status.DONE:
            return reply
        self.upload(data)
        return self.ask("END", restore=self.name)


def digests(machines: Machines) -> set[bytes]:
    return {digest(server.machine.replica.database.view()) for server in machines.servers.values()}


def said(reply: Reply) -> str:
    assert reply.status is Status.FAILED, reply
    return reply.body.decode()


# --- The whole of it ------------------------------------------------------------------------------


def test_the_same_graph_on_every_server(machines: Machines) -> None:
    data, found = backup_of(500)
    assert Client(machines).restore(data).status is Status.DONE
    assert digests(machines) == {found}
    assert {s.machine.replica.cluster_id for s in machines.servers.values()} == {CLUSTER}


def test_the_graph_is_untouched_until_the_last_entry(machines: Machines) -> None:
    machines.done(machines.write("CREATE (:Mine)"))
    before = digests(machines)
    data, found = backup_of(100)
    client = Client(machines)
    client.begin(replace=True)
    client.upload(data)
    assert digests(machines) == before
    client.send("END", restore=client.name)
    machines.leader.machine.run_pending()
    assert digests(machines) == before, "shown before it is committed"
    machines.settle()
    assert digests(machines) == {found}


def test_writing_goes_on_before_and_after(machines: Machines) -> None:
    data, _ = backup_of(100)
    client = Client(machines)
    machines.done(machines.write("CREATE (:Mine)"))
    client.begin(replace=True)
    half = len(data) // 2
    client.ask("PART", restore=client.name, offset=0, data=data[:half])
    assert machines.done(machines.write("CREATE (:Mine)")) == [Status.DONE]
    client.ask("PART", restore=client.name, offset=half, data=data[half:])
    assert client.ask("END", restore=client.name).status is Status.DONE
    assert machines.nodes() == 100
    assert machines.done(machines.write("CREATE (:New)-[:R]->(:New)")) == [Status.DONE]
    assert machines.done(machines.write("MATCH (n:Old {x: 7}) DELETE n")) == [Status.DONE]
    assert machines.nodes() == machines.nodes(2) == 101
    assert len(digests(machines)) == 1


def test_an_open_transaction_conflicts(machines: Machines) -> None:
    machines.done(machines.write("CREATE (:Mine)"))
    begin = machines.begin()
    machines.run(begin, "CREATE (:Late)")
    data, found = backup_of(10)
    assert Client(machines).restore(data, replace=True).status is Status.DONE
    commit = machines.request(Commit, transaction=begin.id)
    machines.submit(commit)
    machines.settle()
    assert "run it again" in said(machines.leader.take()[commit.id])
    assert digests(machines) == {found}


def test_the_last_request_can_be_asked_about(machines: Machines) -> None:
    data, _ = backup_of(10)
    client = Client(machines)
    client.begin()
    client.upload(data)
    request = client.send("END", restore=client.name)
    machines.settle()
    for server in machines.servers.values():
        assert server.machine.replica.outcomes.find(GATEWAY, request.id) == len(machines.log)


# --- Refused --------------------------------------------------------------------------------------


@pytest.mark.parametrize("query", ["CREATE (:Mine)", "CREATE INDEX FOR (n:Mine) ON (n.x)"])
def test_what_is_there_is_not_overwritten_unasked(machines: Machines, query: str) -> None:
    machines.done(machines.write(query))
    before = digests(machines)
    data, found = backup_of(10)
    assert "--replace" in said(Client(machines).restore(data))
    assert digests(machines) == before
    assert Client(machines).restore(data, replace=True).status is Status.DONE
    assert digests(machines) == {found}


def test_what_was_written_meanwhile_is_not_overwritten_unasked(machines: Machines) -> None:
    data, _ = backup_of(10)
    client = Client(machines)
    client.begin()
    client.upload(data)
    machines.done(machines.write("CREATE (:Mine)"))
    assert "not empty" in said(client.ask("END", restore=client.name))
    assert machines.nodes() == 1
    assert not machines.leader.machine.replica.restore_parts.name


@pytest.mark.parametrize("place", [3, 0.5, -3])
def test_a_damaged_backup(machines: Machines, place: float) -> None:
    whole, _ = backup_of(100)
    data = bytearray(whole)
    data[int(len(data) * place) if isinstance(place, float) else int(place)] ^= 1
    before = digests(machines)
    client = Client(machines)
    client.begin()
    reply = client.ask("PART", restore=client.name, offset=0, data=bytes(data))
    assert "damaged" in said(reply)
    machines.leader.machine.sweep(machines.now)
    machines.settle()
    assert digests(machines) == before
    assert all(not s.machine.replica.restore_parts.name for s in machines.servers.values())
    assert machines.done(machines.write("CREATE (:Mine)")) == [Status.DONE]


def test_another_graph_than_the_head_says() -> None:
    """Sound by its checksums: made by somebody with a bug, or a purpose."""
    root = Machines(1).leader.machine.replica.database.view()
    result = write_graph(root, LogPlace(9, 2, CLUSTER), "2024-02-29T12:00:00Z")
    with patch("rayft.actors.database.storage.backup_file.digest", return_value=bytes(16)):
        result = list(result)
    with pytest.raises(CorruptionError, match="digests differ"):
        load_backup(result)


def test_parts_must_follow_one_another(machines: Machines) -> None:
    data, _ = backup_of(10)
    client = Client(machines)
    client.begin()
    name = client.name
    assert "must start at" in said(client.ask("PART", restore=name, offset=5, data=b"x"))
    assert "not complete" in said(client.ask("END", restore=name))
    assert "begin again" in said(client.ask("PART", restore="cd" * 16, offset=0, data=b"x"))
    client.upload(data)
    assert client.ask("END", restore=name).status is Status.DONE


@pytest.mark.parametrize(
    ("verb", "parameters"),
    [
        ("BEGIN", {"blocks": "no UUID", "replace": False}),
        ("BEGIN", {"blocks": ""}),
        ("BEGIN", {"size": 1, "replace": False}),
        ("PART", {"restore": "x", "offset": 0, "data": "text"}),
        ("PART", {"restore": "x", "offset": 0, "data": b""}),
        (
            "PART",
            {"restore": "x", "offset": 0, "data": bytes(8 * 2**20 + 1)},
        ),
        ("END", {}),
        ("FINISH", {}),
    ],
)
def test_wrong_steps(machines: Machines, verb: str, parameters: dict[str, Any]) -> None:
    reply = Client(machines).ask(verb, **parameters)
    assert said(reply)
    assert reply.head.startswith(b"Neo.ClientError.Statement.")


# --- Lost -----------------------------------------------------------------------------------------


def test_another_leader_knows_nothing_of_it(machines: Machines) -> None:
    machines.done(machines.write("CREATE (:Mine)"))
    before = digests(machines)
    data, found = backup_of(50)
    client = Client(machines)
    client.begin(replace=True)
    client.upload(data[:300])
    machines.lead(2)
    assert all(not s.machine.replica.restore_parts.name for s in machines.servers.values())
    reply = client.ask("PART", restore=client.name, offset=300, data=data[300:])
    assert "Nothing was restored" in said(reply)
    assert reply.head == b"Neo.TransientError.Transaction.LeaderSwitch"
    assert digests(machines) == before
    assert Client(machines).restore(data, replace=True).status is Status.DONE
    assert digests(machines) == {found}


def test_the_end_is_lost_with_the_leader(machines: Machines) -> None:
    """Proposed, shown to nobody, and not in the next leader's log."""
    machines.done(machines.write("CREATE (:Mine)"))
    before = digests(machines)
    data, _ = backup_of(50)
    client = Client(machines)
    client.begin(replace=True)
    client.upload(data)
    request = client.send("END", restore=client.name)
    machines.leader.machine.run_pending()
    machines.leader.machine.run_pending()
    assert machines.leader.machine.replica.pending
    old = machines.leader
    machines.lead(2)
    assert digests(machines) == before
    assert request.id not in old.take(), "its outcome is the next leader's to tell"
    assert machines.done(machines.write("CREATE (:Mine)")) == [Status.DONE]
    machines.lead(1)
    assert machines.done(machines.write("CREATE (:Mine)")) == [Status.DONE]
    assert len(digests(machines)) == 1


def test_the_end_is_committed_though_its_leader_is_lost(machines: Machines) -> None:
    data, found = backup_of(50)
    client = Client(machines)
    client.begin()
    client.upload(data)
    client.send("END", restore=client.name)
    machines.leader.machine.run_pending()
    machines.leader.machine.run_pending()
    (proposal,) = machines.leader.proposals()
    machines.append(*proposal.payloads)
    machines.lead(2)
    assert digests(machines) == {found}


def test_a_refused_end_leaves_the_old_graph(machines: Machines) -> None:
    machines.done(machines.write("CREATE (:Mine)"))
    before = digests(machines)
    data, found = backup_of(50)
    client = Client(machines)
    client.begin(replace=True)
    client.upload(data)
    request = client.send("END", restore=client.name)
    machines.leader.machine.run_pending()
    machines.leader.machine.run_pending()
    (proposal,) = machines.leader.proposals()
    machines.leader.machine.proposal_refused(proposal.token, RefusalReason.OVERLOADED)
    assert machines.leader.take()[request.id].status is Status.OVERLOADED
    assert digests(machines) == before
    machines.leader.machine.sweep(machines.now)
    machines.settle()
    assert all(not s.machine.replica.restore_parts.name for s in machines.servers.values())
    assert machines.done(machines.write("CREATE (:Mine)")) == [Status.DONE]
    assert Client(machines).restore(data, replace=True).status is Status.DONE
    assert digests(machines) == {found}


def test_who_is_silent_for_too_long_is_given_up(machines: Machines) -> None:
    data, found = backup_of(50)
    client = Client(machines)
    client.begin()
    client.upload(data)
    assert "Another restore" in said(Client(machines).begin())
    machines.now += limits.RESTORE_IDLE_SECONDS_MAX + 1
    machines.leader.machine.sweep(machines.now)
    machines.settle()
    assert all(not s.machine.replica.restore_parts.name for s in machines.servers.values())
    assert "begin again" in said(client.ask("END", restore=client.name))
    assert Client(machines).restore(data).status is Status.DONE
    assert digests(machines) == {found}


def test_cancelled(machines: Machines) -> None:
    data, _ = backup_of(50)
    client = Client(machines)
    client.begin()
    client.upload(data)
    assert client.ask("CANCEL", restore=client.name).status is Status.DONE
    assert machines.nodes() == 0
    assert not machines.leader.machine.replica.restore_parts.name
    assert Client(machines).restore(data).status is Status.DONE


def test_a_request_of_another_term_is_not_the_leaders(machines: Machines) -> None:
    client = Client(machines)
    request = machines.request(
        Restore, "RESTORE DATABASE BEGIN", parameters={"blocks": "", "replace": False}
    )
    request.term = machines.term + 1
    machines.submit(request)
    machines.settle()
    assert machines.leader.take()[request.id].status is Status.NOT_LEADER
    waiting = client.send("BEGIN", blocks="", replace=False)
    machines.lead(2)
    assert machines.servers[1].take()[waiting.id].status is Status.NOT_LEADER


def test_no_more_requests_wait_than_a_few(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commands, "WAITING_MAX", 2)
    client = Client(machines)
    requests = [client.send("BEGIN", blocks="", replace=False) for _ in range(4)]
    statuses = {reply.id: reply.status for reply in machines.leader.take().values()}
    assert statuses == {request.id: Status.OVERLOADED for request in requests[2:]}
    machines.settle()
    assert machines.leader.take()[requests[0].id].status is Status.DONE


def test_a_server_from_a_snapshot_gathers_what_comes_after(machines: Machines) -> None:
    machines.done(machines.write("CREATE (:Mine)"))
    machines.servers[2].restore_from(machines.servers[1])
    data, found = backup_of(50)
    assert Client(machines).restore(data, replace=True).status is Status.DONE
    assert digests(machines) == {found}
    machines.servers[2].restore_from(machines.servers[1])
    assert digests(machines) == {found}


# --- The pieces -----------------------------------------------------------------------------------


def test_a_backup_in_rows_is_a_file(machines: Machines, tmp_path) -> None:
    machines.done(machines.write("UNWIND range(1, 5000) AS x CREATE (:N {x: x, t: toString(x)})"))
    request = machines.request(Backup, read_only=True, rows=-1)
    machines.submit(request)
    reply = machines.leader.take()[request.id]
    rows = reply.body
    while reply.status is Status.PARTIAL:
        more = machines.request(Pull, cursor=request.id, rows=-1)
        reply = machines.leader.ask(more)
        rows += reply.body
    assert reply.status is Status.DONE
    parts = [row[0] for row in decode_records(rows, DIALECTS[0])]
    head = receive_backup(tmp_path / "b", parts)
    with Scratch() as scratch:
        root = SavedBackup(tmp_path / "b").load(scratch, {0})[0]
        assert digest(root) == digest(machines.leader.machine.replica.database.view())
    replica = machines.leader.machine.replica
    assert (head.index, head.term) == (replica.applied_index, replica.applied_term)
    assert (head.cluster_id, head.nodes, head.relationships) == (CLUSTER, 5000, 0)


def test_a_head_of_another_format(machines: Machines) -> None:
    data, _ = file_of(1)
    for old, new in ((b'"format": 1', b'"format": 2'), (b'"nodes": 1', b'"nodes":"1"')):
        text = data.replace(old, new)
        with pytest.raises(CorruptionError):
            read_backup_head(FileReader(*read_parts([text]), MAGIC))


def test_a_file_in_parts_of_any_size() -> None:
    data, found = file_of(20)
    for size in (1, 7, 100, len(data)):
        parts = [memoryview(data)[i : i + size] for i in range(0, len(data), size)]
        assert digest(load_backup(parts)) == found


def test_an_image_in_an_old_log_is_restored(machines: Machines) -> None:
    data, found = file_of(20)
    ended = RestoreEnded(CLUSTER, len(data), TransactionId(1, 1, 0))
    for command in (RestorePart(CLUSTER, 0, memoryview(data)), ended):
        machines.append((EntryKind.COMMAND, encode(command)))
    machines.feed(2)
    assert digest(machines.servers[2].machine.replica.database.view()) == found


def test_a_spool_refuses_a_log_that_makes_no_sense() -> None:
    restore_parts = RestoreParts(lambda *_: None)
    restore_parts.add(RestorePart(CLUSTER, 0, memoryview(b"abc")))
    for part in (
        RestorePart(CLUSTER, 2, memoryview(b"x")),
        RestorePart(CLUSTER, 4, memoryview(b"x")),
        RestorePart("cd" * 16, 3, memoryview(b"x")),
    ):
        with pytest.raises(CorruptionError):
            restore_parts.add(part)
    restore_parts.add(RestorePart("cd" * 16, 0, memoryview(b"x")))
    assert (restore_parts.name, restore_parts.size) == ("cd" * 16, 1)


def test_a_damaged_end_in_the_log(machines: Machines) -> None:
    data, _ = backup_of(5)
    client = Client(machines)
    client.begin()
    client.upload(data)
    client.send("END", restore=client.name)
    machines.leader.machine.run_pending()
    machines.leader.machine.run_pending()
    (proposal,) = machines.leader.proposals()
    command = decode(join([proposal.payloads[0][1]])[0])
    wrong = structs.replace(command, size=len(data) - 1)
    machines.append((EntryKind.COMMAND, encode(wrong)))  # type: ignore[arg-type]
    with pytest.raises(EntryFailed, match="completes a restore"):
        machines.feed(2)
