"""The UUID in element ids: on all servers from the same entry on, and it stays with the data."""

from uuid import UUID

import pytest
from machines import Machines

from rayft.actors.base import formats
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.log_commands import (
    RestoreEnded,
    RestorePart,
    TransactionId,
)
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.backup_file import LogPlace, load_backup, write_graph
from rayft.actors.database.storage.snapshots import SnapshotMeta
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.graph.storage.store import Root

HERE, ELSEWHERE = "ab" * 16, "cd" * 16


def told(replica: Replica, *payloads: bytes) -> Replica:
    for payload in payloads:
        replica.apply(Entry(replica.applied_index + 1, 1, EntryKind.COMMAND, payload))
    return replica


def backup(database: str, cluster_id: str) -> bytes:
    root = Root.empty()
    root.database = database
    parts = write_graph(root, LogPlace(1, 1, cluster_id), "2026-01-01T00:00:00Z")
    return b"".join(parts)


def restored(data: bytes) -> tuple[bytes, bytes]:
    name = "01" * 16
    ended = RestoreEnded(name, len(data), TransactionId(1, 1, 0))
    part = log_commands.encode(RestorePart(name, 0, memoryview(data)))
    return part, log_commands.encode(ended)


@pytest.mark.parametrize("first_format", [1, 2])
def test_a_cluster_of_an_older_version_gets_it_when_all_servers_read_it(first_format: int) -> None:
    replica = told(Replica(), log_commands.encode(log_commands.ClusterNamed(HERE, first_format)))
    before = replica.database.view()
    assert before.database == ""
    told(replica, log_commands.encode(log_commands.FormatRaised(formats.ELEMENT_IDS)))
    assert replica.database.view().database == str(UUID(HERE))
    assert before.database == "", "a query that runs sees one form"


def test_a_new_cluster_has_it_before_the_first_write() -> None:
    machines = Machines()
    machines.lead(1)
    databases = {
        server.machine.replica.database.view().database for server in machines.servers.values()
    }
    assert databases == {str(UUID(HERE))}
    request = machines.write("CREATE (n) RETURN elementId(n)")
    machines.settle()
    reply = machines.leader.take()[request.id]
    assert reply.status is Status.DONE and f"4:{UUID(HERE)}:0".encode() in reply.body


def test_a_backup_brings_that_of_its_graph() -> None:
    begun = log_commands.encode(log_commands.ClusterNamed(HERE, formats.NEWEST))
    replica = told(Replica(), begun, *restored(backup("", ELSEWHERE)))
    assert replica.database.view().database == str(UUID(ELSEWHERE))
    # Handed on once more, it is still the one that the graph began with.
    again = backup(replica.database.view().database, HERE)
    assert load_backup([again]).database == str(UUID(ELSEWHERE))


def test_a_backup_brings_none_while_an_older_server_may_run() -> None:
    replica = told(
        Replica(),
        log_commands.encode(log_commands.ClusterNamed(HERE, 2)),
        *restored(backup("", ELSEWHERE)),
    )
    assert replica.database.view().database == ""
    told(replica, log_commands.encode(log_commands.FormatRaised(formats.ELEMENT_IDS)))
    assert replica.database.view().database == str(UUID(HERE))


def test_a_snapshot_keeps_it() -> None:
    begun = log_commands.encode(log_commands.ClusterNamed(HERE, formats.NEWEST))
    replica = told(Replica(), begun, *restored(backup("", ELSEWHERE)))
    captured = replica.capture()
    assert captured is not None
    later = Replica()
    later.restore(SnapshotMeta(**captured[0].fields()), {0: Root.empty()})
    assert later.database.view().database == str(UUID(ELSEWHERE))
