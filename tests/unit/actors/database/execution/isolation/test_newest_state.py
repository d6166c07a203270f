"""A statement that writes acts on the newest committed state, whatever its snapshot is."""

import pytest
from interleavings import BOOK, BOOK_ONCE, BOOKINGS, CLOSE, LOCK, SET_UP, TAG, USERS
from test_refreshing import WAITS, Bench, add, read

from rayft.actors.database.execution.isolation import rebasing
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.rpc.requests import Rollback
from rayft.graph.cypher.codegen import policy
from rayft.graph.storage.store import Root

TAGS = "MATCH (t:Tag) RETURN count(t)"
IS_OPEN = "MATCH (s:Show) RETURN s.open"
CLOSE_BLINDLY = "MATCH (s:Show) SET s.open = false"


@pytest.fixture(params=[policy.ALWAYS, policy.NEVER], ids=["generated", "operators"])
def bench(request):
    bench = Bench(request.param, serializable=False)
    bench.do(SET_UP)
    return bench


def run(bench, transaction, *queries):
    """The answer to the last query."""
    return [bench.answer(bench.send(transaction, query)) for query in queries][-1]


@pytest.mark.sampled(15)
@pytest.mark.parametrize("before", [[read(1)], [read(1), add(2)], [add(2)] * 20])
@pytest.mark.parametrize(
    ("other", "later", "question", "answer"),
    [
        (TAG, [TAG], TAGS, 1),
        (
            f"{USERS} CREATE (a)-[:K]->(b)",
            [f"{USERS} MERGE (a)-[:K]->(b)"],
            "RETURN COUNT { ()-[:K]->() }",
            1,
        ),
        (BOOK, [LOCK, CLOSE], IS_OPEN, True),
        (TAG, ["MATCH (t:Tag) DELETE t"], TAGS, 0),
        (TAG, ["MATCH (t:Tag) CREATE (:Tag)"], TAGS, 2),
        (TAG, ["CREATE (:Copy {n: COUNT { (:Tag) }})"], "MATCH (c:Copy) RETURN c.n", 1),
        (TAG, ["CALL apoc.merge.node(['Tag'], {name: 'a'}) YIELD node RETURN 1"], TAGS, 1),
        (add(5), ["MATCH (a:N {id: 5}), (b:N {id: 6}) SET b.x = a.x"], read(6), 1),
        # These fail on the snapshot.
        (add(5), ["MATCH (a:N {id: 5}), (b:N {id: 6}) SET b.x = 7 / a.x"], read(6), 7),
        ("MATCH (n:N {id: 5}) DELETE n", ["CREATE (:N {id: 5, x: 3})"], read(5), 3),
    ],
)
def test_a_write_acts_on_what_was_committed_meanwhile(
    bench, before, other, later, question, answer
):
    one = bench.open(*before)
    bench.do(other)
    run(bench, one, *later)
    assert bench.end(one) == []
    assert bench.do(question) == [[answer]]


def test_a_write_fails_only_if_it_would_act_differently_and_fetched_rows_differ(bench):
    unaffected = bench.open(TAGS, "CREATE (:Own)")
    affected = bench.open(TAGS)
    bench.do(TAG)
    assert run(bench, unaffected, add(1), "MERGE (:Own)", "MERGE (:Tag {name: 'b'})", TAGS) == [[1]]
    assert bench.end(unaffected) == []
    assert run(bench, affected, TAG) == "Outdated"
    assert bench.do(TAGS) == [[2]]


def test_an_error_on_both_states_is_reported_as_it_is(bench):
    one = bench.open(TAGS)
    bench.do(TAG)
    assert run(bench, one, "MATCH (n:N {id: 1}) SET n.x = 1 / n.x") == "ArithmeticError"


def test_reads_show_the_state_on_which_the_last_write_has_acted(bench):
    one = bench.open(read(1))
    bench.do(BOOK)
    assert run(bench, one, IS_OPEN) == [[True]]
    assert run(bench, one, LOCK, BOOKINGS) == [[1]]
    bench.do(TAG)
    assert run(bench, one, TAGS) == [[0]]
    assert bench.end(one) == []


def test_a_first_statement_acts_on_what_was_committed_while_it_waited(bench):
    holder = bench.open(add(1))
    one = bench.open()
    waiting = bench.send(one, "MATCH (n:N {id: 1}) SET n.x = COUNT { (:Tag) } RETURN n.x")
    assert bench.answer(waiting) == WAITS
    bench.do(TAG)
    bench.end(holder, Rollback)
    assert bench.answer(waiting) == [[1]]


@pytest.mark.parametrize("booking_commits_first", [False, True])
@pytest.mark.parametrize("closing", [[LOCK, CLOSE], [LOCK, BOOKINGS, CLOSE_BLINDLY]])
def test_an_open_booking_and_a_closing_do_not_both_commit(bench, closing, booking_commits_first):
    both = [bench.open(*closing), bench.open(BOOK_ONCE)]
    first, second = reversed(both) if booking_commits_first else both
    assert (bench.end(first), bench.end(second)) == ([], "Outdated")
    assert bench.do(IS_OPEN) == [[booking_commits_first]]


def test_a_lock_does_not_guard_a_decision_by_an_outdated_read(bench):
    one = bench.open(BOOKINGS)
    bench.do(BOOK)
    run(bench, one, LOCK, BOOKINGS, CLOSE_BLINDLY)
    assert bench.end(one) == "Outdated"


@pytest.mark.parametrize("booking_commits_first", [False, True])
def test_a_change_of_a_node_and_a_new_relationship_need_not_fail(bench, booking_commits_first):
    counting = bench.open(BOOKINGS, "MATCH (s:Show) SET s.n = s.n + 1 RETURN s.n")
    booking = bench.open(f"{BOOK_ONCE} RETURN s", "CREATE (:Receipt)")
    both = [booking, counting] if booking_commits_first else [counting, booking]
    assert list(map(bench.end, both)) == [[], []]


@pytest.mark.parametrize("recent_bytes_max", [1 << 20, 0])
def test_a_long_transaction_beside_other_writes_does_linear_work(monkeypatch, recent_bytes_max):
    monkeypatch.setattr(rebasing, "_RECENT_BYTES_MAX", recent_bytes_max)
    bench = Bench(policy.ALWAYS, serializable=False)
    one = bench.open(TAGS)
    steps = []
    apply = Root.apply

    def counted(self, write_set, **options):
        steps.append(len(write_set.steps))
        return apply(self, write_set, **options)

    monkeypatch.setattr(Root, "apply", counted)
    monkeypatch.setattr(Recording, "_replay", None)
    for number in range(100):
        bench.do(f"CREATE (:Tag {{name: {number}}})")
        assert run(bench, one, f"MERGE (:Own {{name: {number % 90}}})") == []
    assert (sum(steps) < 500) == bool(recent_bytes_max)
    monkeypatch.undo()
    assert run(bench, one, "MERGE (:Tag {name: 50})") == "Outdated"
