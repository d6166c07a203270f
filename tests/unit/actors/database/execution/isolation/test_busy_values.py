"""A transaction beside a value that another client keeps changing commits, at a linear cost."""

import pytest
from test_refreshing import WAITS, Bench, add, read

from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.rpc.requests import Pull
from rayft.graph.cypher.codegen import policy
from rayft.graph.storage.store import Root

RATE = "MATCH (r:Rate) RETURN r.v"
TICK = "MATCH (r:Rate) SET r.v = r.v + 1"
QUOTE = "MATCH (r:Rate) CREATE (:Quote {rate: r.v})"
QUOTES = "MATCH (q:Quote) RETURN q.rate ORDER BY q.rate"


@pytest.fixture(params=[policy.ALWAYS, policy.NEVER], ids=["generated", "operators"])
def bench(request):
    bench = Bench(request.param, serializable=False)
    bench.do("CREATE (:Rate {v: 0})")
    return bench


def run(bench, transaction, query):
    return bench.answer(bench.send(transaction, query))


@pytest.mark.parametrize("before", [[], [add(1)], ["CREATE (:Own)"] * 20])
@pytest.mark.parametrize(
    ("statement", "rates"),
    [
        (QUOTE, [1, 2, 3]),
        ("MATCH (r:Rate) CREATE (q:Quote {rate: r.v}) RETURN q.rate", [1, 2, 3]),
        ("MATCH (r:Rate) MERGE (:Quote {rate: r.v})", [1, 2, 3]),
        ("MATCH (r:Rate) CREATE (r)-[:QUOTED]->(:Quote {rate: r.v})", [1, 2, 3]),
        ("MATCH (r:Rate), (n:N {id: 2}) SET n:Quote, n.rate = r.v", [3]),
        ("MATCH (r:Rate) CREATE (:Quote {rate: 6 / r.v})", [2, 3, 6]),  # fails on the snapshot
    ],
)
def test_writes_that_use_the_value_commit_after_it_was_read(bench, before, statement, rates):
    one = bench.open(*before, RATE)
    for _ in range(3):
        bench.do(TICK)
        assert isinstance(run(bench, one, statement), list)
    bench.do(TICK)
    assert bench.end(one) == []
    assert bench.do(QUOTES) == [[rate] for rate in rates]


def test_an_outdated_transaction_locks_the_node_at_which_it_merges(bench):
    one = bench.open(RATE)
    bench.do(TICK)
    assert run(bench, one, "MATCH (r:Rate) MERGE (r)-[:QUOTED]->(:Quote {rate: r.v})") == []
    tick = bench.write(TICK)
    assert bench.answer(tick) == WAITS
    assert bench.end(one) == bench.answer(tick) == []
    assert (bench.do(QUOTES), bench.do(RATE)) == ([[1]], [[2]])


@pytest.mark.parametrize("value", [1, 5], ids=["as it is now", "another"])
def test_no_update_is_lost_after_the_transaction_has_left_its_snapshot(bench, value):
    one = bench.open(RATE)
    bench.do(TICK)
    run(bench, one, QUOTE)
    assert run(bench, one, f"MATCH (r:Rate) SET r.v = {value}") == "Outdated"


def test_later_reads_show_what_a_lock_guards(bench):
    one = bench.open(RATE)
    bench.do(TICK)
    run(bench, one, QUOTE)
    bench.do(add(2))
    run(bench, one, add(1))
    assert (run(bench, one, read(2)), run(bench, one, QUOTES)) == ([[1]], [[1]])
    assert bench.end(one) == []


def test_an_open_result_stays_on_its_snapshot(bench):
    one = bench.open(RATE)
    result = bench.send(one, "MATCH (n) WHERE NOT n:N OR n.id < 3 RETURN n.x, n.v", rows=1)
    rows = bench.answer(result)
    bench.do(TICK)
    run(bench, one, QUOTE)
    bench.submit(pull := bench.request(Pull, cursor=result.id, rows=-1))
    assert rows + bench.answer(pull) == [[0, None]] * 3 + [[None, 0]]
    assert bench.end(one) == []


def test_a_serializable_transaction_with_outdated_rows_fails(bench):
    bench.serializable = True
    one = bench.open(add(1), RATE)
    bench.do(TICK)
    assert run(bench, one, QUOTE) == "Outdated"


@pytest.mark.parametrize(
    ("first", "serializable", "is_serial"),
    [(RATE, False, False), ("RETURN 1", False, True), ("RETURN 1", True, True)],
)
def test_the_cost_is_linear(bench, monkeypatch, first, serializable, is_serial):
    count = 120
    work = []
    apply = Root.apply
    replay = Recording._replay

    def counted_apply(self, write_set, **options):
        work.append(write_set.rows)
        return apply(self, write_set, **options)

    def counted_replay(*arguments):
        work.append(1)
        return replay(*arguments)

    monkeypatch.setattr(Root, "apply", counted_apply)
    monkeypatch.setattr(Recording, "_replay", counted_replay)
    bench.serializable = serializable
    one = bench.open(first)
    for _ in range(count):
        bench.do(TICK)
        assert run(bench, one, QUOTE) == []
    assert bench.end(one) == []
    assert sum(work) < 20 * count
    rates = [count] * count if is_serial else range(1, count + 1)
    assert bench.do(QUOTES) == [[rate] for rate in rates]


@pytest.mark.parametrize(("last", "value"), [(add(1), 2), (RATE, 40)], ids=["conflict", "read"])
def test_a_long_transaction_commits_after_a_late_conflict_or_an_outdated_read(bench, last, value):
    one = bench.open("RETURN 1")
    for _ in range(40):
        bench.do(TICK)
        run(bench, one, QUOTE)
    bench.do(add(1))
    assert run(bench, one, last) == [[value]]
    bench.do(TICK)
    assert bench.end(one) == []
    assert bench.do("MATCH (q:Quote) RETURN count(q), max(q.rate)") == [[40, 40]]
