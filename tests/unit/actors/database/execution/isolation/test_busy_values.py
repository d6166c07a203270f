"""A transaction beside a value that keeps changing gets through, serially and at a linear cost."""

from itertools import count
from random import Random

import pytest
from test_refreshing import WAITS, Bench, add, read

from rayft.actors.base import limits
from rayft.actors.database.execution.isolation import recording, retries
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.rpc.requests import Commit, Rollback
from rayft.bolt.packer import Packer
from rayft.graph.cypher.codegen import policy
from rayft.graph.storage.store import Root

RATE = "MATCH (r:Rate) RETURN r.v"
TICK = "MATCH (r:Rate) SET r.v = r.v + 1"
QUOTE = "MATCH (r:Rate) CREATE (:Quote {rate: r.v})"
QUOTES = "MATCH (q:Quote) RETURN q.rate ORDER BY q.rate"
TAGS = "MATCH (t:Tag) RETURN count(t)"


@pytest.fixture(params=[policy.ALWAYS, policy.NEVER], ids=["generated", "operators"])
def bench(request):
    bench = Bench(request.param, serializable=False)
    bench.do("CREATE (:Rate {v: 0})")
    return bench


def run(bench, transaction, query):
    return bench.answer(bench.send(transaction, query))


def fail(bench, first=RATE, busy=TICK, later=QUOTE, connection=1):
    one = bench.open(first, connection=connection)
    assert bench.do(busy) == []
    assert run(bench, one, later) == "Outdated"


def send_commit(bench, transaction):
    bench.submit(request := bench.request(Commit, transaction=transaction.id))
    return request


def pass_time(bench, seconds):
    bench.leader.machine.sweep(bench.now)
    bench.now += seconds
    bench.leader.machine.sweep(bench.now)


@pytest.mark.sampled(4)
@pytest.mark.parametrize("serializable", [False, True])
@pytest.mark.parametrize(
    ("first", "busy", "later", "question", "answer"),
    [
        (RATE, TICK, QUOTE, QUOTES, [[1]]),
        (RATE, TICK, "MATCH (r:Rate) MERGE (r)-[:AT]->(:Quote {rate: r.v})", QUOTES, [[1]]),
        (RATE, TICK, "MATCH (r:Rate) SET r.v = 100", RATE, [[101]]),
        (TAGS, "CREATE (:Tag)", "CREATE (:Quote {rate: COUNT { (:Tag) }})", QUOTES, [[1]]),
    ],
)
def test_the_busy_writer_waits_for_a_retry(
    bench, serializable, first, busy, later, question, answer
):
    bench.serializable = serializable
    fail(bench, first, busy, later)
    retry = bench.open(first, connection=1)
    waiting = bench.write(busy)
    assert bench.answer(waiting) == WAITS
    assert bench.do(add(1)) == [[1]]
    assert run(bench, retry, later) == bench.end(retry) == bench.answer(waiting) == []
    assert bench.do(question) == answer
    assert not bench.leader.database.locks.are_used


def test_a_commit_that_is_under_way_waits_for_a_retry(bench):
    fail(bench)
    writer = bench.open(TICK)
    retry = bench.open(RATE, connection=1)
    commit = send_commit(bench, writer)
    assert bench.answer(commit) == WAITS
    assert run(bench, retry, QUOTE) == bench.end(retry) == bench.answer(commit) == []
    assert (bench.do(QUOTES), bench.do(RATE)) == ([[1]], [[2]])


def test_a_commit_that_has_waited_does_not_double_what_the_retry_has_merged(bench):
    merge = "MERGE (:Tag {name: 'a'})"
    fail(bench, TAGS, "CREATE (:Tag)", "CREATE (:Quote {rate: COUNT { (:Tag) }})")
    writer = bench.open(merge)
    retry = bench.open(TAGS, connection=1)
    commit = send_commit(bench, writer)
    assert bench.answer(commit) == WAITS
    assert run(bench, retry, merge) == bench.end(retry) == []
    assert (bench.answer(commit), bench.do(TAGS)) == ("Outdated", [[2]])


def test_a_retry_waits_for_the_holder_of_what_it_will_write(bench):
    fail(bench, later=TICK)
    writer = bench.open(TICK)
    retry = bench.open(connection=1)
    reading = bench.send(retry, RATE)
    assert (bench.answer(reading), bench.end(writer), bench.answer(reading)) == (WAITS, [], [[2]])


def test_a_commit_goes_first_if_the_retry_waits_for_it(bench):
    fail(bench)
    writer = bench.open(add(1), TICK)
    retry = bench.open(RATE, connection=1)
    waiting = bench.send(retry, add(1))
    assert (bench.answer(waiting), bench.end(writer)) == (WAITS, [])
    assert bench.answer(waiting) == "Outdated"


@pytest.mark.parametrize("is_autocommit", [False, True])
def test_retries_do_not_starve_the_writer(bench, is_autocommit):
    fail(bench, connection=1)
    bench.do("CREATE (:Tag)")
    fail(bench, "MATCH (r:Rate) RETURN r.v AS other", connection=2)
    writer = None if is_autocommit else bench.open(TICK)
    first = bench.open(RATE, connection=1)
    tick = bench.write(TICK) if is_autocommit else send_commit(bench, writer)
    assert bench.answer(tick) == WAITS
    second = bench.send(bench.open(connection=2), "MATCH (r:Rate) RETURN r.v AS other")
    assert bench.answer(second) == WAITS
    bench.end(first, Rollback)
    assert (bench.answer(tick), bench.answer(second)) == ([], [[3]])


@pytest.mark.parametrize("is_autocommit", [False, True])
def test_a_retry_does_not_wait_for_the_guard_of_other_data(bench, is_autocommit):
    stock = "MATCH (s:Stock) RETURN s.v"
    restock = "MATCH (s:Stock) SET s.v = s.v + 1"
    order = "MATCH (s:Stock) CREATE (:Order {stock: s.v})"
    bench.do("CREATE (:Stock {v: 0})")
    fail(bench, connection=1)
    fail(bench, stock, restock, order, connection=2)
    writer = None if is_autocommit else bench.open(TICK)
    slow = bench.open(RATE, connection=1)
    tick = bench.write(TICK) if is_autocommit else send_commit(bench, writer)
    assert bench.answer(tick) == WAITS
    other = bench.open(connection=2)
    assert run(bench, other, stock) == [[1]]
    assert bench.answer(restocking := bench.write(restock)) == WAITS
    assert run(bench, other, order) == bench.end(other) == bench.answer(restocking) == []
    assert bench.answer(tick) == WAITS
    assert run(bench, slow, QUOTE) == bench.end(slow) == bench.answer(tick) == []
    assert not bench.leader.database.locks.are_used


def test_a_retry_on_changing_connections_gets_through_at_its_third_attempt(bench):
    fail(bench, connection=1)
    fail(bench, connection=2)
    retry = bench.open(RATE, connection=3)
    assert bench.answer(bench.write(TICK)) == WAITS
    assert run(bench, retry, QUOTE) == bench.end(retry) == []


def attempt(bench, number, differences):
    """Begin a transaction whose first statement differs from that of other attempts."""
    one = bench.open(connection=number if "connection" in differences else 1)
    query = f"{RATE} + {number if 'literal' in differences else 0}"
    query += f" AS v{number}" if "text" in differences else ""
    parameters = Packer().pack({"at": number if "parameters" in differences else 0})
    assert bench.answer(bench.send(one, query, parameters=parameters)) != WAITS
    return one


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    ("differences", "failures"),
    [
        ("parameters", 1),
        ("text", 3),
        ("connection parameters", 3),
        ("literal", 1),
        ("connection literal", 3),
    ],
)
def test_a_retry_that_begins_otherwise_gets_through(bench, differences, failures):
    for number in range(1, failures + 1):
        one = attempt(bench, number, differences)
        assert (bench.do(TICK), run(bench, one, QUOTE)) == ([], "Outdated")
    retry = attempt(bench, 9, differences)
    assert bench.answer(tick := bench.write(TICK)) == WAITS
    assert run(bench, retry, QUOTE) == bench.end(retry) == bench.answer(tick) == []
    attempt(bench, 9, differences)
    assert bench.do(TICK) == []


@pytest.mark.parametrize("ending", ["commits", "rolls back", "idles"])
def test_a_transaction_that_is_taken_for_a_retry_only_delays_a_writer(bench, ending):
    fail(bench)
    innocent = bench.open(RATE, add(1), connection=1)
    tick = bench.write(TICK)
    assert (bench.answer(tick), bench.do(add(2)), bench.do(RATE)) == (WAITS, [[1]], [[1]])
    if ending == "idles":
        pass_time(bench, limits.LOCK_IDLE_SECONDS_MAX)
        assert bench.answer(tick) == []
    assert bench.end(innocent, Rollback if ending == "rolls back" else Commit) == []
    assert (bench.answer(tick), bench.do(read(1))) == ([], [[int(ending != "rolls back")]])


@pytest.mark.parametrize("other", ["connection", "query", "too late", "after the retry"])
def test_nobody_waits_for_a_transaction_that_is_no_retry(bench, other):
    fail(bench)
    if other == "too late":
        bench.now += retries.REMEMBERED_SECONDS
    if other == "after the retry":
        assert bench.end(bench.open(RATE, QUOTE, connection=1)) == []
    bench.open(read(1) if other == "query" else RATE, connection=1 + (other == "connection"))
    assert bench.do(TICK) == []


def test_a_slow_client_holds_up_writers_only_for_twice_its_first_attempt(bench):
    pause = 2 * limits.LOCK_IDLE_SECONDS_MAX
    for attempt in range(3):
        one = bench.open(RATE, connection=1)
        tick = bench.write(TICK)
        bench.settle()
        pass_time(bench, pause)
        if attempt < 2:
            assert (bench.answer(tick), run(bench, one, QUOTE)) == ([], "Outdated")
    assert bench.answer(tick) == WAITS
    pass_time(bench, 2 * pause)
    assert bench.answer(tick) == []


@pytest.mark.sampled(1)
@pytest.mark.parametrize("serializable", [False, True])
def test_the_cost_is_linear(bench, monkeypatch, serializable):
    statements = 120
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
    one = bench.open("RETURN 1")
    for number in range(1, statements + 1):
        bench.do(TICK)
        assert run(bench, one, QUOTE) == []
        assert run(bench, one, read(number % 10)) == [[0]]
    assert bench.end(one) == []
    assert sum(work) < 30 * statements
    assert bench.do(QUOTES) == [[statements]] * statements


def deferring(bench, monkeypatch):
    monkeypatch.setattr(recording, "REPLAYS_FREE", -1_000)
    one = bench.open(QUOTE)
    bench.do(TICK)
    assert run(bench, one, QUOTE) == []
    return one


def test_a_deferred_move_commits_no_outdated_answer(bench, monkeypatch):
    one = deferring(bench, monkeypatch)
    assert run(bench, one, RATE) == [[1]]
    bench.do(TICK)
    run(bench, one, QUOTE)
    assert (bench.end(one), bench.do(QUOTES)) == ("Outdated", [])


def test_a_deferred_move_does_not_mind_what_changed_after_the_last_write(bench, monkeypatch):
    one = deferring(bench, monkeypatch)
    assert run(bench, one, RATE) == [[1]]
    bench.do(TICK)
    assert (bench.end(one), bench.do(QUOTES)) == ([], [[1], [1]])


def test_a_deferred_move_causes_no_error_by_stale_writes(bench, monkeypatch):
    one = deferring(bench, monkeypatch)
    assert run(bench, one, "MATCH (q:Quote) SET q.rate = 2 / q.rate") == []
    assert (bench.end(one), bench.do(QUOTES)) == ([], [[2], [2]])


# Each program writes what it has seen, so that only a serial order explains the final graph.
PROGRAMS = [
    [RATE, "MATCH (r:Rate) CREATE (:Quote {rate: r.v - $seen})"],
    [RATE, "MATCH (r:Rate) SET r.v = $seen + 1"],
    [QUOTE.replace("Quote", "Own"), RATE, QUOTE.replace("r.v", "r.v - $seen")],
    [TAGS, "CREATE (:Quote {rate: COUNT { (:Tag) } - $seen})"],
    [TICK],
    [add(1), TICK],
    ["CREATE (:Tag)"],
]


@pytest.mark.parametrize("defers", [False, True], ids=["replaying", "deferring"])
def test_randomized_clients_get_through_beside_busy_writers(monkeypatch, defers):
    """No transaction that commits has seen two values, and no increment is lost."""
    if defers:
        monkeypatch.setattr(recording, "REPLAYS_FREE", -1_000)
    bench = Bench(policy.ALWAYS, serializable=False)
    bench.do("CREATE (:Rate {v: 0})")
    connections = count(1)
    increments = 0

    def retrying(program):
        connection = next(connections)
        for _ in range(6):
            one = bench.open(connection=connection)
            seen = 0
            for query in [*program, None]:
                if query is None:
                    request = send_commit(bench, one)
                else:
                    request = bench.send(one, query.replace("$seen", str(seen)))
                while (rows := bench.answer(request)) == WAITS:
                    yield
                if rows in ("Outdated", "DeadlockDetected"):
                    break
                seen = rows[0][0] if rows else seen
                yield
            else:
                return
        pytest.fail(f"no progress: {program}")

    for seed in range(25):
        random = Random(seed)
        programs = random.choices(PROGRAMS, k=3)
        increments += sum("SET r.v" in program[-1] for program in programs)
        clients = list(map(retrying, programs))
        busy = random.choice([TICK, "CREATE (:Tag)"])
        write = None
        for _ in range(1_000):
            if write is None or bench.answer(write) != WAITS:
                write = bench.write(busy)
                increments += busy == TICK
            if next(client := random.choice(clients), True):
                clients.remove(client)
            if not clients:
                break
        assert (clients, bench.answer(write)) == ([], []), seed
    assert bench.do(RATE) == [[increments]]
    assert bench.do("MATCH (q:Quote) RETURN DISTINCT q.rate") == [[0]]
