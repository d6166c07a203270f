"""Transactions that build on writes which are proposed, but not committed (``refreshing.py``)."""

import pytest
from test_refreshing import WAITS, Bench, add, read

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Commit, Rollback
from rayft.actors.raft.ready import RefusalReason
from rayft.graph.cypher.codegen import policy

INCREMENT = "MATCH (n:N {id: 1}) SET n.x = n.x + 1"


class SlowLog(Bench):
    """Nothing is committed until ``settle`` or ``answer`` is called."""

    def propose_commit(self, begin):
        commit = self.request(Commit, transaction=begin.id)
        self.submit(commit)
        self.leader.machine.run_pending()
        return commit

    def is_answered(self, request):
        self.replies |= self.leader.take()
        return request.id in self.replies

    def refuse_proposals(self):
        first, *_ = self.leader.proposals()
        self.leader.machine.proposal_refused(first.token, RefusalReason.OVERLOADED)

    def ahead_of_increment(self):
        """A transaction whose increment is answered while another one's is being replicated."""
        first, second = self.open(INCREMENT), self.open()
        waiting = self.send(second, INCREMENT)
        self.propose_commit(first)
        assert self.is_answered(waiting)
        return second


@pytest.fixture(params=[False, True], ids=["snapshot", "serializable"])
def bench(request):
    return SlowLog(policy.ALWAYS, request.param)


def test_increments_of_one_node_are_replicated_side_by_side(bench):
    begun = [bench.open("CREATE (:Order {chance: rand()})") for _ in range(12)]
    statements, commits = [bench.send(one, INCREMENT) for one in begun], []
    for place, one in enumerate(begun):
        assert sum(map(bench.is_answered, statements)) == place + 1
        commits.append(bench.propose_commit(one))
    assert not any(map(bench.is_answered, commits))
    assert list(map(bench.answer, commits)) == [[]] * 12
    assert bench.do("MATCH (o:Order), (n:N {id: 1}) RETURN count(o), n.x") == [[12, 12]]
    assert not bench.leader.database.locks.are_used


@pytest.mark.parametrize(
    ("query", "answer", "x"),
    [
        (add(1), [[2]], 2),
        ("MATCH (n:N {id: 1}) WHERE n.x < 1 SET n.x = n.x + 1", [], 1),
        ("MATCH (n:N {id: 1}) SET n.x = 1 / (1 - n.x)", "ArithmeticError", 1),
        ("MATCH (n:N {id: 1}) MATCH (m:N {id: 5 + n.x}) SET n.x = 9, m.x = 9", [], 9),
    ],
    ids=["rows", "other counters", "an error", "other entities"],
)
def test_an_answer_that_depends_on_the_proposed_write_waits_for_it(bench, query, answer, x):
    first, second = bench.open(INCREMENT), bench.open()
    waiting = bench.send(second, query)
    bench.propose_commit(first)
    assert not bench.is_answered(waiting)
    assert bench.answer(waiting) == answer
    if isinstance(answer, list):
        assert bench.end(second) == []
    assert bench.do(read(1)) == [[x]]


def test_an_open_result_does_not_go_on_in_the_proposed_graph(bench):
    first, second = bench.open(INCREMENT), bench.open()
    cursor = bench.send(second, "MATCH (n:N {id: 1}) UNWIND [0, n.x] AS x RETURN x", rows=1)
    waiting = bench.send(second, INCREMENT)
    bench.propose_commit(first)
    assert not bench.is_answered(waiting)
    assert bench.replies[cursor.id].status is not Status.DONE


def test_the_next_statement_waits_until_the_snapshot_is_committed(bench):
    second = bench.ahead_of_increment()
    reading = bench.send(second, read(1))
    assert not bench.is_answered(reading)
    assert bench.answer(reading) == [[2]]
    assert bench.replies[reading.id].index == len(bench.log)
    assert bench.end(second) == []


@pytest.mark.parametrize("request_kind", ["statement", "waiting statement", "commit"])
def test_a_transaction_fails_if_what_it_builds_on_is_undone(bench, request_kind):
    second = bench.ahead_of_increment()
    if request_kind == "waiting statement":
        request = bench.send(second, read(1))
    bench.refuse_proposals()
    if request_kind == "statement":
        request = bench.send(second, read(1))
    elif request_kind == "commit":
        request = bench.propose_commit(second)
    assert bench.answer(request) == "DatabaseUnavailable"
    assert bench.do(read(1)) == [[0]]


def test_a_lock_holder_waits_for_the_writes_before_one_that_was_undone(bench):
    second = bench.ahead_of_increment()
    third = bench.open()
    request = bench.send(third, INCREMENT + " RETURN n.x")
    bench.propose_commit(second)
    kept, refused = bench.leader.proposals()
    bench.leader.machine.proposal_refused(refused.token, RefusalReason.OVERLOADED)
    bench.leader.machine.run_pending()
    bench.leader.post(kept)
    assert bench.answer(request) == [[2]]
    assert bench.end(third) == []


def test_a_write_that_was_undone_behind_a_committed_one_conflicts_with_nobody(bench):
    second = bench.ahead_of_increment()
    third = bench.open()
    bench.send(third, INCREMENT)  # so that the second COMMIT is proposed at once
    bench.propose_commit(second)
    kept, refused = bench.leader.proposals()
    bench.end(third, Rollback)
    bench.leader.machine.proposal_refused(refused.token, RefusalReason.OVERLOADED)
    bench.leader.post(kept)
    assert bench.end(bench.open(INCREMENT)) == []
    assert bench.do(read(1)) == [[2]]


def test_the_lock_stays_with_a_transaction_that_has_moved_ahead(bench):
    second = bench.ahead_of_increment()
    third = bench.send(bench.open(), INCREMENT)
    assert bench.answer(third) == WAITS
    assert bench.end(second) == bench.answer(third) == []
    assert bench.leader.database.proposed is None
