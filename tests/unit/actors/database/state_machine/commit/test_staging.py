"""A large write set goes into the log in parts, and other writes are committed between them."""

from unittest.mock import Mock

import pytest

from rayft.actors.base import limits
from rayft.actors.database.databases import changes
from rayft.actors.database.execution.failures import terminated
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import ChangeDatabases
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit import long_writes
from rayft.actors.database.state_machine.commit.staging import StagedBytes
from rayft.actors.database.state_machine.committed_entries import whole_count
from rayft.actors.database.state_machine.log_commands import StagedPart
from rayft.actors.raft.ready import RefusalReason
from rayft.graph.errors import CorruptionError, GraphError
from tests.unit.actors.database.state_machine.commit.test_change_log import ask, rows
from tests.unit.actors.database.state_machine.commit.test_change_log import changes as changes_after
from tests.unit.actors.database.state_machine.commit.test_long_writes import LONG, SMALL, Bench

PART_BYTES = 1_000
LARGE = "CREATE (:T {text: apoc.text.repeat('x', 4500)})" + LONG
PARTS = 5


@pytest.fixture(params=[300, 256 * 1024], ids=["parts in fragments", "whole parts"])
def bench(request, monkeypatch):
    monkeypatch.setattr(limits, "STAGED_PART_BYTES", PART_BYTES)
    monkeypatch.setattr(log_commands, "FRAGMENT_BYTES", request.param)
    return Bench()


def finished(bench):
    """A long write that has run, and of which nothing is proposed yet."""
    request = bench.write(LARGE)
    bench.run_readers()
    return request


def one_round(bench):
    """Commit what the leader proposes in one turn, and return how many bytes that is."""
    bench.leader.machine.run_pending()
    payloads = [one for proposal in bench.leader.proposals() for one in proposal.payloads]
    bench.machines.append(*payloads)
    bench.machines.feed()
    bench.replies |= bench.leader.take()
    return sum(len(data) for _, data in payloads)


def replicas(bench):
    return [server.machine.replica for server in bench.machines.servers.values()]


def staged(bench):
    (size,) = {replica.staged.size for replica in replicas(bench)}
    return size


def texts(bench):
    return [one for one in bench.contents() if "text" in one]


def test_small_writes_are_committed_between_the_parts(bench):
    large, before = finished(bench), len(bench.machines.log)
    for _ in range(PARTS):
        small = bench.machines.write(SMALL["count"])
        assert one_round(bench) < PART_BYTES + 200
        assert bench.replies[small.id].status is Status.DONE and large.id not in bench.replies
        assert [replica.whole_index for replica in replicas(bench)] == [before + 1] * 2
        assert all(replica.capture() is None for replica in replicas(bench))
        assert whole_count(bench.machines.log) == before + 1
    assert one_round(bench) < 200
    assert bench.replies[large.id].status is Status.DONE and not staged(bench)
    assert whole_count(bench.machines.log) == len(bench.machines.log)
    assert all(replica.capture() is not None for replica in replicas(bench))
    bench.finish()
    assert bench.contents() == Bench(*[SMALL["count"]] * PARTS, LARGE).contents()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("small", "checks"), [("CREATE ()", 1), ("MATCH (s:S {id: 7}) DELETE s", 2)]
)
def test_the_nodes_of_a_staged_result_are_checked_again_only_after_a_deletion(
    bench, monkeypatch, small, checks
):
    bench.write("UNWIND range(1, 2000) AS i CREATE (:S {id: i})")
    bench.finish()
    bench.write("CALL gds.graph.project('g', 'S', '*')")
    bench.finish()
    large = bench.write("CALL gds.degree.write('g', {writeProperty: 'score'})" + LONG)
    bench.run_readers()
    check = Mock(wraps=long_writes.without_deleted_nodes)
    monkeypatch.setattr(long_writes, "without_deleted_nodes", check)
    one_round(bench)
    one_round(bench)
    assert staged(bench) and large.id not in bench.replies
    bench.machines.write(small)
    bench.finish()  # compares the leader's graph with the follower's
    assert bench.status(large) is Status.DONE and check.call_count == checks


def test_a_write_without_others_beside_it_is_not_staged(bench):
    bench.machines.now += limits.OTHER_WRITES_SECONDS
    large = finished(bench)
    assert one_round(bench) > 4_500
    assert bench.replies[large.id].status is Status.DONE


def test_a_write_that_has_no_room_is_refused_before_it_is_staged(bench, monkeypatch):
    def no_room(*_):
        raise GraphError("no room")

    large = finished(bench)
    monkeypatch.setattr(bench.leader.machine.room, "check_growth", no_room)
    monkeypatch.setattr(bench.leader.executor.memory, "refusing", True)
    assert one_round(bench) < 200
    assert bench.replies[large.id].status is Status.FAILED


@pytest.mark.parametrize("rounds", [1, PARTS])
def test_the_parts_of_a_terminated_write_are_discarded(bench, rounds):
    large = finished(bench)
    for _ in range(rounds):
        one_round(bench)
    bench.leader.executor.transactions.abort(bench.long_writes.writes[0].transaction, terminated)
    bench.leader.machine.writer.sweep(bench.machines.now)
    assert bench.status(large) is Status.FAILED and not staged(bench)
    assert whole_count(bench.machines.log) == len(bench.machines.log)
    bench.finish()
    assert not texts(bench)


def test_a_new_leader_discards_the_parts(bench):
    large = finished(bench)
    one_round(bench)
    assert staged(bench) == PART_BYTES
    bench.machines.lead(2)
    assert bench.status(large) is Status.NOT_LEADER and not staged(bench)
    assert whole_count(bench.machines.log) == len(bench.machines.log)
    assert not texts(bench)


def test_a_deposed_leader_applies_the_write_from_its_own_parts(bench):
    finished(bench)
    for _ in range(PARTS):
        one_round(bench)
    bench.leader.machine.run_pending()
    (last,) = bench.leader.proposals()
    bench.machines.append(*last.payloads)
    bench.machines.lead(2)
    bench.finish()
    assert len(texts(bench)) == 1


def test_a_write_goes_whole_after_raft_has_refused_a_part(bench):
    large = finished(bench)
    one_round(bench)
    bench.leader.machine.run_pending()
    (part,) = bench.leader.proposals()
    bench.leader.machine.proposal_refused(part.token, RefusalReason.OVERLOADED)
    assert bench.status(large) is Status.DONE
    bench.leader.machine.writer.sweep(bench.machines.now)
    bench.finish()
    assert len(texts(bench)) == 1 and not staged(bench)


def test_the_past_has_the_whole_write_set(bench):
    change = changes.encode_change(changes.AlterDatabase("neo4j", past_seconds=3_600))
    request = bench.machines.request(ChangeDatabases, change=change)
    bench.machines.submit(request)
    assert bench.status(request) is Status.DONE
    finished(bench)
    bench.finish()
    index = len(bench.machines.log)
    assert log_commands.is_staged_transactions(bench.machines.log[-1].data)
    bench.write("MATCH (t:T) DELETE t")
    for replica in replicas(bench):
        database = replica.database
        root = replica.pasts.root_at(database.record, index, database.view())
        assert root.node_properties(6) == {"text": "x" * 4_500}


def test_parts_that_do_not_fit_together_are_damage():
    parts = StagedBytes()
    parts.add(StagedPart(0, memoryview(b"abc")), 7)
    with pytest.raises(CorruptionError, match="should hold 4 bytes"):
        parts.add(StagedPart(4, memoryview(b"e")), 8)
    with pytest.raises(CorruptionError, match="should hold 2 bytes"):
        parts.take(2)
    assert parts.take(3) == b"abc"


# ------------------------------------------------------------------------------ change capture

CAPTURED = (
    "MATCH (p:P {id: 1}), (c:C {id: 1}) SET p.linked = true "
    "CREATE (p)-[:NEW {text: apoc.text.repeat('x', 4500)}]->(c)" + LONG
)


def set_capture(bench, mode):
    request = ask(bench.machines, mode=mode)
    one_round(bench)
    return request


def with_captured_write(bench, meanwhile=()):
    """Start a large write, and return it when its first part is committed."""
    set_capture(bench, "FULL")
    large = bench.write(CAPTURED)
    for query in meanwhile:
        assert bench.status(bench.write(query)) is Status.DONE
    for _ in ("run", "capture"):
        bench.run_readers()
        one_round(bench)
    assert 0 < staged(bench) < 4_500 and large.id not in bench.replies
    return large


def events(bench):
    ((earliest,),) = rows(bench.machines, "CALL db.cdc.earliest()")
    leader, follower = (changes_after(bench.machines, earliest, server) for server in (1, 2))
    assert leader == follower
    return [(number, event) for _, number, _, _, event in leader]


def serial_events(*queries, mode="FULL"):
    serial = Bench()
    set_capture(serial, mode)
    for query in queries:
        assert serial.status(serial.write(query.removesuffix(LONG))) is Status.DONE
    return events(serial)


@pytest.mark.sampled(2)
@pytest.mark.fixed_ids
@pytest.mark.parametrize(
    ("query", "waits"),
    [
        (SMALL["weigh M"], False),
        (SMALL["count"], False),  # no event shows this property of the relationship's node
        (SMALL["set other"], True),
        ("MATCH (c:C {id: 1}) SET c:Shown", True),
    ],
)
def test_a_captured_write_is_staged_and_holds_only_changes_of_its_images(bench, query, waits):
    earlier = "MATCH (p:P {id: 1}) SET p.early = 1"
    large = with_captured_write(bench, [earlier])
    small = bench.machines.write(query)
    assert one_round(bench) < 2 * PART_BYTES
    assert (small.id not in bench.replies) is waits and large.id not in bench.replies
    before = len(bench.machines.log)
    bench.finish()
    assert sum(len(entry.data) for entry in bench.machines.log[before:]) < 5_000
    assert bench.status(large) is bench.status(small) is Status.DONE and not staged(bench)
    order = (CAPTURED, query) if waits else (query, CAPTURED)
    assert events(bench) == serial_events(earlier, *order)


@pytest.mark.fixed_ids
def test_a_write_that_cannot_wait_makes_a_staged_one_capture_again(bench):
    large = with_captured_write(bench)
    set_capture(bench, "DIFF")
    bench.finish()
    assert bench.status(large) is Status.DONE
    assert events(bench) == serial_events(CAPTURED, mode="DIFF")


def test_a_staged_write_is_not_captured_if_the_capture_has_ended(bench):
    large = with_captured_write(bench)
    set_capture(bench, "OFF")
    bench.finish()
    assert bench.status(large) is Status.DONE and len(texts(bench)) == 1
    assert [replica.database.view().changes.size for replica in replicas(bench)] == [0, 0]
