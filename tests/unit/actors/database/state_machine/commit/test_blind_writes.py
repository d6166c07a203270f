"""An algorithm's results have no conflict keys. Of two writes of a property, the last one wins."""

import pytest

from rayft.actors.base import limits
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Commit
from rayft.graph.cypher.codegen import NEVER
from rayft.graph.errors import GraphError
from rayft.graph.storage.write_set import WriteSet
from tests.unit.actors.database.state_machine.commit import test_change_log as capture
from tests.unit.actors.database.state_machine.commit.test_long_writes import Bench

pytestmark = pytest.mark.extended(needs="generated cases")

# Half of the nodes have the score that the transactions set. Each node has the degree 1.
SETUP = (
    "UNWIND range(0, 99) AS i CREATE (s:S {id: i, score: i % 2 * 5.0, kind: 'a'})-[:R]->(s)",
    "CALL gds.graph.project('g', 'S', 'R')",
)
DEGREES = "CALL gds.degree.write('g', {writeProperty: 'score'})"
ZEROS = "MATCH (s:S) SET s.score = 0.0, s.seen = 1, s.kind = 'a'"


def bench_with(*statements, setup=()):
    """A bench with an open transaction that has run ``statements``, and its COMMIT to submit."""
    bench = Bench(*SETUP, *setup)
    bench.leader.for_readers, bench.leader.engine.code_generation = None, NEVER
    transaction = bench.machines.begin()
    for statement in statements:
        assert bench.machines.run(transaction, statement).status is Status.DONE
    bench.leader.for_readers = []
    return bench, bench.machines.request(Commit, transaction=transaction.id)


def scores(bench, key="score"):
    root = bench.leader.database.view()
    return root.node_property(root.scan_nodes("S", 0, 1000)[0], key).to_list()


@pytest.mark.sampled(5)
@pytest.mark.parametrize("way", ["short", "long", "long and begun"])
@pytest.mark.parametrize(
    ("statements", "expected"),
    [
        ([ZEROS], [0.0] * 100),
        (["MATCH (s:S) SET s += {score: s.score, kind: s.kind}"], [0.0, 5.0] * 50),
        ([ZEROS, "MATCH (s:S) WHERE s.id < 50 SET s.score = 2"], [2] * 50 + [0.0] * 50),
        (["MATCH (s:S) SET s.score = 7, s.a = 1, s.b = 2"], [7] * 100),
        (["MATCH (s:S) REMOVE s.score SET s.a = 1, s.b = 2"], [None] * 100),
        (["MATCH (s:S) SET s.seen = 1, s.kind = 'a'"], [1.0] * 100),
    ],
)
def test_a_transaction_that_commits_after_an_algorithm_wins(monkeypatch, statements, expected, way):
    bench, commit = bench_with(*statements)
    if way != "short":
        monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 10)
    if way == "long and begun":  # the COMMIT's fork is made before the algorithm's write
        degrees = bench.write(DEGREES)
        bench.machines.submit(commit)
        assert bench.status(commit) is None
        bench.leader.for_readers.pop(0)()
    else:
        degrees = bench.write(DEGREES)
        bench.run_readers()
        bench.machines.settle()
        bench.machines.submit(commit)
    assert bench.status(degrees) is Status.DONE
    bench.finish()  # compares the leader's graph with the follower's
    assert bench.status(commit) is Status.DONE
    assert scores(bench) == expected


def test_a_trigger_sees_the_values_that_replace_an_algorithms():
    bench, commit = bench_with(ZEROS)
    bench.write(DEGREES)
    bench.finish()
    bench.write(
        "CREATE TRIGGER t ON () UPDATE BEFORE COMMIT EXECUTE UNWIND setVertexProperties AS e "
        "WITH e, e.vertex AS s WHERE e.key = 'score' SET s.old = e.old"
    )
    bench.machines.submit(commit)
    bench.finish()
    assert bench.status(commit) is Status.DONE
    assert scores(bench, "old") == [1.0] * 100


def test_unchanged_values_stay_out_of_the_log_without_an_algorithm_in_between():
    sizes = []
    for statement in ("MATCH (s:S) SET s.a = 1", "MATCH (s:S) SET s.a = 1, s.kind = 'a'"):
        bench, commit = bench_with(statement, setup=[DEGREES])
        bench.machines.submit(commit)
        assert bench.status(commit) is Status.DONE
        sizes.append(len(bench.machines.log[-1].data))
    assert sizes[0] == sizes[1]


@pytest.mark.parametrize("mode", ["DIFF", "FULL"])
def test_the_results_of_an_algorithm_are_captured(mode):
    machines = capture.started(mode)
    for statement in SETUP:
        capture.run(machines, statement)
    ((before,),) = capture.rows(machines, "CALL db.cdc.current()")
    capture.run(machines, DEGREES)
    states = "CALL db.cdc.query($id) YIELD event WITH event.state AS s "
    query = states + "RETURN s.before.properties.score, s.after.properties.score"
    assert capture.rows(machines, query, 2, id=before) == [(0.0, 1.0), (5.0, 1.0)] * 50


def test_a_result_that_was_captured_without_its_nodes_is_explained(monkeypatch):
    machines = capture.started()
    for statement in SETUP:
        capture.run(machines, statement)
    ((before,),) = capture.rows(machines, "CALL db.cdc.current()")
    empty = WriteSet().footprint()
    with monkeypatch.context() as patch:  # as release 0.8.0 captured it
        patch.setattr(WriteSet, "footprint", lambda _: empty)
        capture.run(machines, DEGREES)
    with pytest.raises(GraphError, match=r"continue from db\.cdc\.current") as raised:
        capture.changes(machines, before)
    assert raised.value.code.endswith("InvalidIdentifier")
