"""Transactions of several statements that meet: they wait, move to a newer state, or deadlock."""

import gc
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest
from machines import GATEWAY, Machines

from rayft.actors.base import limits
from rayft.actors.database.admission.job import Job
from rayft.actors.database.execution.isolation import recording, turns
from rayft.actors.database.execution.isolation.anchors import ChangedEntities
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Commit, Pull, Request, Rollback, Run
from rayft.actors.raft.ready import RefusalReason
from rayft.bolt.records import decode_records
from rayft.graph.cypher.codegen import policy
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet

pytestmark = pytest.mark.extended(needs="generated cases")

WAITS = "waits"


def add(node: int) -> str:
    return f"MATCH (n:N {{id: {node}}}) SET n.x = n.x + 1 RETURN n.x"


def read(node: int) -> str:
    return f"MATCH (n:N {{id: {node}}}) RETURN n.x"


class Bench(Machines):
    def __init__(self, way: policy.Policy, serializable: bool) -> None:
        super().__init__(1)
        self.lead(1)
        self.serializable = serializable
        self.replies: dict[int, Reply] = {}
        self.do("CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
        self.do("UNWIND range(0, 9) AS i CREATE (:N {id: i, x: 0})")
        self.leader.engine.code_generation = way

    def answer(self, request: Request) -> Any:
        """The rows of a request, the last word of its error's code, or ``WAITS``."""
        self.settle()
        self.replies |= self.leader.take()
        if (reply := self.replies.get(request.id)) is None:
            return WAITS
        if reply.status is Status.FAILED:
            return reply.head.decode().rpartition(".")[2]
        return decode_records(reply.body, DIALECTS[0])

    def do(self, query: str) -> Any:
        return self.answer(self.write(query))

    def open(self, *queries: str, **fields: Any) -> Request:
        begin = self.request(Begin, serializable=self.serializable, **fields)
        self.submit(begin)
        for query in queries:
            assert isinstance(self.answer(self.send(begin, query)), list)
        return begin

    def send(self, begin: Request, query: str, **fields: Any) -> Request:
        request = self.request(Run, query, transaction=begin.id, **fields)
        self.submit(request)
        return request

    def end(self, begin: Request, kind: Any = Commit) -> Any:
        request = self.request(kind, transaction=begin.id)
        self.submit(request)
        return self.answer(request)


@pytest.fixture(
    params=[(policy.ALWAYS, False), (policy.NEVER, False), (policy.ALWAYS, True)],
    ids=["generated", "operators", "serializable"],
)
def bench(request: pytest.FixtureRequest) -> Bench:
    return Bench(*request.param)


def test_third_statements_queue_in_their_order_and_all_commit(bench: Bench) -> None:
    begun = [bench.open(read(5), "CREATE (:Order)") for _ in range(6)]
    waiting = [bench.send(one, add(1)) for one in begun]
    for place, one in enumerate(begun):
        assert list(map(bench.answer, waiting[place:])) == [[[place + 1]]] + [WAITS] * (5 - place)
        assert bench.end(one) == []
    assert bench.do("MATCH (o:Order) RETURN count(o)") == [[6]]
    assert not bench.leader.database.locks.are_used


def batch(low: int) -> str:
    return f"MATCH (n:N) WHERE {low} <= n.id < {low + 2} SET n.x = n.x + 100 RETURN sum(n.x)"


@pytest.mark.parametrize("holder", ["commits", "rolls back", "idles", "goes on", "is blocked"])
def test_a_batch_waits_for_its_turn_only_while_the_holder_works(
    monkeypatch: Any, holder: str
) -> None:
    monkeypatch.setattr(turns, "KEYS_MIN", 2)
    bench = Bench(policy.NEVER, False)
    first, second = bench.open(batch(0)), bench.open()
    repeated = bench.send(second, batch(0))
    assert (bench.answer(repeated), bench.end(first)) == (WAITS, [])
    assert (bench.answer(repeated), bench.end(second)) == ([[400]], [])
    if holder == "is blocked":
        bench.open(add(2))
    holding = bench.open()
    bench.answer(bench.send(holding, batch(2)))
    waiting = bench.send(bench.open(), batch(4))
    assert bench.answer(waiting) == WAITS
    if holder in ("commits", "rolls back"):
        bench.end(holding, Commit if holder == "commits" else Rollback)
    else:
        bench.now += 2 * turns.PAUSE_SECONDS_MAX
    if holder == "goes on":
        bench.send(holding, add(9))
    bench.leader.machine.run_pending()
    assert bench.answer(waiting) == [[200]]


def test_a_crowd_of_batches_gets_several_turns_at_a_time(monkeypatch: Any) -> None:
    for name, value in {"KEYS_MIN": 2, "CROWD_MIN": 3, "CROWD_HOLDERS": 2}.items():
        monkeypatch.setattr(turns, name, value)
    bench = Bench(policy.NEVER, False)
    first, second = bench.open(batch(0)), bench.open()
    bench.send(second, batch(0))
    assert bench.end(first) == bench.end(second) == []
    runs = [bench.send(bench.open(), batch(20 + 2 * number)) for number in range(6)]
    assert [bench.answer(run) != WAITS for run in runs] == [True] * 2 + [False] * 4


@pytest.mark.parametrize(
    ("repeats", "holders"), [(turns.TRIAL_RUNS // 2, 3), (turns.TRIAL_RUNS, 1)]
)
def test_batches_that_always_conflict_go_one_by_one_again(repeats: int, holders: int) -> None:
    queue = turns._Queue(grants=turns.TRIAL_RUNS, repeats=repeats)
    for _ in range(turns.CROWD_MIN):
        queue.waiters.put(Job((SimpleNamespace(), None)), 0.0)
    assert len(queue.advance(0.0)) == holders


def test_in_a_surge_a_lock_goes_to_the_longest_waiter_and_then_to_the_newest() -> None:
    bench = Bench(policy.NEVER, False)
    holder, waiting = bench.open(add(1)), {}

    def arrive(count: int) -> None:
        for begin in [bench.open() for _ in range(count)]:
            waiting[begin.id] = begin, bench.send(begin, add(1))

    def pass_on(holder: Request) -> Request:
        bench.end(holder)
        (next_id,) = [one for one, (_, run) in waiting.items() if bench.answer(run) != WAITS]
        return waiting.pop(next_id)[0]

    for _ in range(2):
        arrive(10)
        holder = pass_on(holder)
        bench.leader.machine.sweep(bench.now)
    arrive(2)
    oldest, second, *_, newer, newest = sorted(waiting)
    for expected in (oldest, newest, newer, second):
        holder = pass_on(holder)
        assert holder.id == expected


@pytest.mark.parametrize("lock", ["lock.nodes([n])", "atomic.add(n, 'x', 0) YIELD newValue"])
def test_a_lock_of_apoc_makes_others_wait_and_read_anew(bench: Bench, lock: str) -> None:
    locked = f"MATCH (n:N {{id: 1}}) CALL apoc.{lock} RETURN n.x"
    one, two = bench.open(locked), bench.open()
    waiting = bench.send(two, locked)
    assert bench.answer(waiting) == WAITS
    assert bench.answer(bench.send(one, add(1))) == [[1]]
    assert bench.end(one) == []
    assert bench.answer(waiting) == [[1]]
    assert bench.end(two) == []


@pytest.mark.parametrize("told", [read(1), read(2), "MATCH (n:N {id: 2, x: 0}) CREATE (:Copy)"])
def test_a_transaction_fails_if_an_answer_has_become_untrue(bench: Bench, told: str) -> None:
    late = bench.open(told)
    bench.do("MATCH (n:N) SET n.x = 7")
    assert bench.answer(bench.send(late, "MATCH (n:N {id: 1}) SET n.x = 1")) == "Outdated"
    assert bench.do(read(1)) == [[7]]


def test_ids_times_and_random_values_survive_several_moves(bench: Bench) -> None:
    made = "CREATE (n:New {u: randomUUID(), t: toString(datetime())})-[r:R]->() "
    shown = "RETURN id(n), id(r), n.u, n.t"
    one = bench.open()
    told = bench.answer(bench.send(one, made + shown))
    for node in range(3):
        bench.do(add(node))
        assert bench.answer(bench.send(one, add(node))) == [[2]]
    assert bench.end(one) == []
    assert bench.do("MATCH (n:New)-[r]->() " + shown) == told


def test_an_open_result_goes_on_in_the_newer_state(bench: Bench) -> None:
    one = bench.open()
    result = bench.send(one, "MATCH (n:N) WHERE n.id < 4 RETURN n.x ORDER BY n.id", rows=2)
    assert bench.answer(result) == [[0], [0]]
    bench.do("MATCH (n:N) WHERE n.id > 1 SET n.x = n.id")
    assert bench.answer(bench.send(one, add(3))) == [[4]]
    bench.submit(pull := bench.request(Pull, cursor=result.id, rows=-1))
    assert bench.answer(pull) == [[2], [3]]
    assert bench.end(one) == []


@pytest.mark.parametrize("count", [1, 3, 1_200])
@pytest.mark.parametrize("ending", [Commit, Rollback])
def test_merge_waits_for_unique_keys(bench: Bench, count: int, ending: Any) -> None:
    merge = (
        f"UNWIND range(100, {99 + count}) AS i MERGE (n:N {{id: i}}) "
        "ON CREATE SET n.x = 1 ON MATCH SET n.x = 2 RETURN min(n.x)"
    )
    first, second = bench.open(merge), bench.open("CREATE (:Document)")
    waiting = bench.send(second, merge)
    assert bench.answer(waiting) == WAITS
    assert bench.end(first, ending) == []
    assert bench.answer(waiting) == [[2 if ending is Commit else 1]]
    assert bench.end(second) == []


@pytest.mark.parametrize("claim", ["CREATE (:N {id: 50.0})", "MATCH (n:N {id: 1}) SET n.id = 50"])
def test_the_second_claim_of_a_key_is_told_of_the_constraint(bench: Bench, claim: str) -> None:
    first = bench.open("CREATE (:N {id: 50})")
    waiting = bench.send(bench.open("RETURN 1"), claim), bench.write(claim)
    assert list(map(bench.answer, waiting)) == [WAITS] * 2
    assert bench.end(first) == []
    assert list(map(bench.answer, waiting)) == ["ConstraintValidationFailed"] * 2


@pytest.mark.parametrize(
    "statements",
    [
        ("CREATE (:N {x: -1})", "MATCH (n:N {x: -1}) SET n.id = 50"),
        ("CREATE ({x: -1, id: 50})", "MATCH (n {x: -1}) SET n:N"),
        (
            "UNWIND range(1, 99) AS i CREATE (:N {x: -i})",
            "MATCH (n:N) WHERE n.x < 0 SET n.id = 49 - n.x",
        ),
        ("MATCH (n:N {id: 1}) REMOVE n:N SET n:M, n.id = 50", "MATCH (n:M) SET n:N"),
        (
            "CREATE (:N {x: -1}), (:N {x: -2})",
            "MATCH (n:N) WHERE n.x < 0 SET n.id = 49 - n.x WITH n WHERE n.id = 51 DELETE n",
        ),
    ],
)
def test_a_key_that_an_entity_of_an_earlier_statement_gets_is_locked(
    bench: Bench, statements: tuple[str, str]
) -> None:
    first = bench.open(*statements)
    waiting = bench.send(bench.open(), "MERGE (n:N {id: 50}) ON MATCH SET n.y = 1 RETURN n.y")
    assert bench.answer(waiting) == WAITS
    assert bench.end(first) == []
    assert bench.answer(waiting) == [[1]]


def test_autocommit_writes_wait_and_then_share_an_entry(bench: Bench) -> None:
    holder = bench.open(add(1))
    writes = [bench.write(add(node)) for node in (1, 2, 1, 1)]
    assert list(map(bench.answer, writes)) == [WAITS, [[1]], WAITS, WAITS]
    last, entries = bench.send(bench.open(), add(1)), len(bench.log)
    assert bench.end(holder) == []
    assert list(map(bench.answer, [*writes, last])) == [[[2]], [[1]], [[3]], [[4]], [[5]]]
    assert len(bench.log) == entries + 2


@pytest.mark.parametrize("is_refused", [False, True])
def test_a_statement_waits_for_a_write_that_is_on_its_way(bench: Bench, is_refused: bool) -> None:
    one = bench.open(read(5))
    bench.write(add(1))
    bench.leader.machine.run_pending()
    waiting = bench.send(one, add(1))
    assert not bench.leader.replies
    if is_refused:
        bench.leader.proposals()
        machine = bench.leader.machine
        machine.proposal_refused(machine.replica.version, RefusalReason.OVERLOADED)
    assert bench.answer(waiting) == [[1 if is_refused else 2]]
    assert bench.end(one) == []


@pytest.mark.parametrize("size", [2, 4])
def test_who_closes_a_cycle_is_refused_and_the_others_commit(bench: Bench, size: int) -> None:
    ring = [bench.open(add(node)) for node in range(size)]
    waiting = [bench.send(one, add((node + 1) % size)) for node, one in enumerate(ring)]
    assert bench.answer(waiting[-1]) == "DeadlockDetected"
    for node in reversed(range(size - 1)):
        assert bench.answer(waiting[node]) == [[1 if node == size - 2 else 2]]
        assert bench.end(ring[node]) == []


def test_a_wide_statement_is_not_overtaken_and_causes_no_deadlock(bench: Bench) -> None:
    holder, wide, young = bench.open(add(1)), bench.open(), bench.open("CREATE (:N {id: 50})")
    all_three = bench.send(wide, "MATCH (n:N) WHERE n.id < 3 SET n.x = n.x + 10")
    behind = bench.send(young, add(2))
    assert bench.answer(behind) == WAITS
    assert bench.answer(bench.send(holder, add(2))) == [[1]]
    assert bench.end(holder) == bench.answer(all_three) == bench.end(wide) == []
    assert bench.answer(behind) == [[12]]


def test_a_busy_holder_keeps_its_locks_for_longer_but_not_for_ever(bench: Bench) -> None:
    holder = bench.open("MATCH (n:N {id: 1}) SET n.x = n.x + 1")
    waiting, start = bench.write(add(1)), bench.now
    while bench.answer(waiting) == WAITS and bench.now < start + 50:
        bench.send(holder, "RETURN 1")
        bench.expire_locks(2)
    assert bench.now == start + limits.LOCK_SECONDS_MAX
    assert bench.end(holder) == [] and bench.do(read(1)) == [[2]]


def test_a_wait_ends_with_the_waiters_timeout(bench: Bench) -> None:
    holder = bench.open(add(1))
    waiting = bench.send(bench.open(timeout_ms=500), add(1)), bench.write(add(1), timeout_ms=500)
    bench.settle()
    bench.expire_locks(1)
    assert list(map(bench.answer, waiting)) == ["TransactionTimedOut"] * 2
    assert bench.end(holder) == [] and not bench.leader.database.locks.are_used


def test_all_waits_end_with_the_leadership(bench: Bench) -> None:
    bench.open(add(1))
    explicit, autocommit = bench.send(bench.open(add(2)), add(1)), bench.write(add(1))
    bench.settle()
    bench.lead(1)
    assert bench.answer(explicit) == "LeaderSwitch"
    assert bench.replies[autocommit.id].status is Status.NOT_LEADER
    assert not bench.leader.database.locks.are_used and bench.do(read(1)) == [[0]]


@pytest.mark.parametrize(("ending", "answer"), [(Rollback, [[1]]), (Commit, "Outdated")])
def test_a_transaction_too_large_to_record_waits_but_does_not_move(
    monkeypatch: pytest.MonkeyPatch, ending: Any, answer: Any
) -> None:
    monkeypatch.setattr(limits, "RECORDING_BYTES_MAX", 2_000)
    bench = Bench(policy.ALWAYS, serializable=False)
    holder, large = bench.open(add(1)), bench.open(*["CREATE ()"] * 3)
    assert not bench.leader.executor.transactions.find(GATEWAY, large.id).recording._statements
    waiting = bench.send(large, add(1))
    bench.end(holder, ending)
    assert bench.answer(waiting) == answer


@pytest.mark.parametrize("rows", [1, 40])
@pytest.mark.parametrize(
    ("link", "copies"),
    [
        ("MERGE (a)-[:R {i: i}]->(b)", 1),
        ("MERGE (a)-[:R]->(:Leaf {i: i})", 1),
        ("MERGE (c:Leaf {i: i}) MERGE (a)-[:R]->(c)", 1),
        ("CALL apoc.merge.relationship(a, 'R', {i: i}, {}, b) YIELD rel", 1),
        ("CREATE (c:Leaf) MERGE (a)-[:R]->(c)", 2),
    ],
)
def test_merges_of_relationships_wait_if_they_could_find_each_other(
    link: str, copies: int, rows: int
) -> None:
    query = f"MATCH (a:N {{id: 1}}), (b:N {{id: 2}}) UNWIND range(1, {rows}) AS i {link} RETURN 1"
    for way in (policy.ALWAYS, policy.NEVER):
        bench = Bench(way, serializable=False)
        first, second = bench.open(query), bench.open("RETURN 1")
        assert (bench.answer(bench.send(second, query)) == WAITS) == (copies == 1)
        assert bench.end(first) == bench.end(second) == []
        assert bench.do("RETURN COUNT { ()-->() }") == [[copies * rows]]


@pytest.mark.parametrize("way", [policy.ALWAYS, policy.NEVER])
@pytest.mark.parametrize("link", ["(a)-[:R]->(c)", "(c)-[:R]->(a)"])
@pytest.mark.parametrize(("clause", "copies"), [("MERGE", 1), ("CREATE", 2)])
def test_a_merge_to_a_node_that_an_earlier_statement_merged_is_not_doubled(
    way: policy.Policy, link: str, clause: str, copies: int
) -> None:
    bench = Bench(way, serializable=False)
    leaf, attach = f"{clause} (:Leaf)", f"MATCH (a:N {{id: 1}}), (c:Leaf) MERGE {link}"
    first, second = bench.open(leaf, attach), bench.open(leaf)
    attaching = bench.send(second, attach)
    bench.end(first)
    assert bench.answer(attaching) == ("Outdated" if copies == 1 else [])
    bench.end(second)
    assert bench.do("RETURN COUNT { ()-->() }") == [[copies]]


# --- Long transactions, and transactions that are left alone --------------------------------------


@pytest.fixture
def replays(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The numbers of the statements that have run again."""
    numbers, replay = [], Recording._replay

    def counted(self: Recording, work: Any, number: int, *rest: Any) -> Any:
        numbers.append(number)
        return replay(self, work, number, *rest)

    monkeypatch.setattr(Recording, "_replay", counted)
    return numbers


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "statement",
    [
        "MATCH (n:N {{id: {}}}) SET n.x = n.x + 1",
        "MATCH (n:N) WHERE n.x >= 0 AND {} = n.id SET n.x = n.x + 1 RETURN n",
        "UNWIND [{}] AS i MERGE (n:N {{id: i}}) SET n.x = n.x + 1 CREATE (n)-[:OF]->(:Log)",
        "MATCH (:Owner {{id: {}}})-[:OWNS]->(n) SET n.x = n.x + 1 RETURN n.x",
    ],
)
def test_a_move_runs_only_what_a_change_can_have_affected(statement: str, replays: list) -> None:
    bench = Bench(policy.ALWAYS, False)
    bench.do("UNWIND range(10, 69) AS i CREATE (:Owner {id: i})-[:OWNS]->(:N {id: i, x: 0})")
    one = bench.open("MATCH (n:N) RETURN count(n)")
    for node in range(10, 70):
        if node in (30, 40, 50, 60):
            bench.do(add(node))
        assert isinstance(bench.answer(bench.send(one, statement.format(node))), list)
    assert bench.end(one) == []
    assert replays == [1] * 4
    assert bench.do("MATCH (n:N) RETURN sum(n.x)") == [[64]]


def test_a_move_applies_only_what_was_written_since_the_last_one(monkeypatch: Any) -> None:
    bench = Bench(policy.ALWAYS, False)
    bench.do("UNWIND range(10, 209) AS i CREATE (:N {id: i, x: 0})")
    one, steps, apply = bench.open(), [], Root.apply

    def counted(self: Root, write_set: Any, **options: Any) -> Any:
        steps.append(len(write_set.steps))
        return apply(self, write_set, **options)

    monkeypatch.setattr(Root, "apply", counted)
    for node in range(10, 210):
        if node % 20 == 0:
            bench.do(add(node))
        assert bench.answer(bench.send(one, add(node))) == [[1 + (node % 20 == 0)]]
    assert sum(steps) < 2 * 200
    assert bench.answer(bench.send(one, "MATCH (n:N) RETURN sum(n.x)")) == [[210]]


def test_a_statement_does_not_look_at_the_writes_before_it(bench: Bench, monkeypatch: Any) -> None:
    one, seen, has_schema = bench.open(*[add(1)] * 20), [0], WriteSet.has_schema.fget
    counted = property(lambda self: seen.append(len(self.steps)) or has_schema(self))
    monkeypatch.setattr(WriteSet, "has_schema", counted)
    assert bench.answer(bench.send(one, add(1))) == [[21]]
    assert max(seen) <= 1


@pytest.mark.parametrize(
    ("own", "other", "seen"),
    [
        ("SET r.w = 1", "SET r.w = 3", 1),  # its own write changed nothing at first
        ("RETURN 1", "SET r.w = 3", 3),
        ("SET r.w = {a: [[1]]}", "CREATE (:Other {w: {b: 2}})", {"a": [[1]]}),
    ],
)
def test_a_long_transaction_reads_its_own_writes_and_the_new_state_after_a_move(
    own: str, other: str, seen: Any
) -> None:
    bench, match = Bench(policy.ALWAYS, False), "MATCH ()-[r:R]->()"
    bench.leader.configure(nested_properties=True)
    bench.do("CREATE ()-[:R {w: 1}]->()")
    one = bench.open(f"{match} {own}", *[add(9)] * 17)
    bench.write(f"{match} {other}")
    for _ in range(2):
        bench.settle()
        bench.expire_locks()
    bench.do(add(1))
    assert bench.answer(bench.send(one, add(1))) == [[2]]
    assert bench.answer(bench.send(one, f"{match} RETURN r.w")) == [[seen]]


# What these have seen is stored, so that a difference changes the graph and fails nothing.
SEEN = " CREATE (:Seen {{id: 100 + {0}, x: s}})"
OWN = [
    "MATCH (n:N {{id: {0}}}) WITH sum(n.x) AS s" + SEEN,
    "MATCH (a:N {{id: {0}}}), (b:N) WHERE b.id = {1} SET a.x = b.x + 1",
    "MATCH (n:N {{id: {0}}}) SET n.alias = {1}",
    "UNWIND [{0}, {1}] AS i MATCH (n {{alias: i}}) WITH sum(n.x) AS s" + SEEN,
    "MATCH (n {{alias: {0}}}) WITH sum(n.x) AS s" + SEEN,
    "MATCH (a:N {{id: {0}}}), (b:N {{id: {1}}}) CREATE (a)-[:R {{w: 1}}]->(b)",
    "MATCH (:N {{id: {0}}})-[r:R]-(b) WITH sum(b.x + r.w) AS s" + SEEN,
    "MATCH (a:N {{id: {0}}})--(b) WITH b MATCH (b)--(c) WITH sum(c.x) AS s" + SEEN,
    "MATCH (n:N {{id: {0}}}) WITH n.x AS x MATCH (n:N) WHERE n.id < 3 WITH sum(n.x) AS s" + SEEN,
    "MATCH (n:N {{id: {0}}}) WITH sum(COUNT {{ (n)--(:Marked) }}) AS s" + SEEN,
    "MATCH (n) WHERE id(n) IN [{0}, {1}] WITH sum(n.x + size(labels(n))) AS s" + SEEN,
    "MATCH (n:M {{id: {0}}}) WITH count(n) AS s" + SEEN,
]
OTHERS = [
    "MATCH (n:N {{id: {0}}}) SET n.x = n.x + 5",
    "MATCH (n:N {{id: {0}}}) SET n.alias = {1}.0, n:Marked",
    "MATCH (a:N {{id: {0}}}), (b:N {{id: {1}}}) CREATE (a)-[:R {{w: 2}}]->(b)",
    "MATCH (:N {{id: {0}}})-[r:R]->() SET r.w = 3",
    "MATCH (:N {{id: {0}}})-[r:R]->() DELETE r",
    "CREATE (:M {{id: {0}}})",
]


def history(seed: int) -> list[Any]:
    """What the client of a random transaction is told, which is overtaken again and again."""
    random, bench = Random(seed), Bench(policy.NEVER if seed % 2 else policy.ALWAYS, False)
    bench.do("UNWIND range(10, 69) AS i CREATE (:N {id: i, x: i})")
    bench.do("MATCH (a:N), (b:N) WHERE a.id < 4 AND b.id = a.id + 7 CREATE (a)-[:R {w: 1}]->(b)")
    one, told = bench.open(), []
    for hot in range(60, 70):
        for queries in (OWN, OWN, OWN, OTHERS):
            query = random.choice(queries).format(*random.sample(range(16), 2))
            if queries is OWN:
                told.append(bench.answer(bench.send(one, query)))
                continue
            bench.write(query)
            for _ in range(2):
                bench.settle()
                bench.expire_locks()
        bench.do(add(hot))
        told.append(bench.answer(bench.send(one, add(hot))))
    graph = "MATCH (n) RETURN n.id, n.x, n.y, n.alias, COUNT { (n)--() } AS d ORDER BY n.id, n.x, d"
    return [*told, bench.end(one), bench.do(graph)]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_leaving_statements_out_changes_nothing(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recording, "SHORT_STATEMENTS_MAX", 0)
    monkeypatch.setattr(limits, "TRANSACTION_IDLE_SECONDS_MAX", 600)
    between = ChangedEntities.between
    monkeypatch.setattr(ChangedEntities, "between", lambda old, new, _: between(old, new, 99))
    with_anchors = history(seed)
    monkeypatch.setattr(ChangedEntities, "between", lambda *_, **__: None)
    assert with_anchors == history(seed)


def test_bulk_writes_to_other_nodes_fail_no_transaction(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "TOUCHED_IDS_MAX", 4)
    one, other = bench.open(add(0)), bench.open(read(9))
    for _ in range(3):
        bench.do("MATCH (n:N) WHERE n.id > 1 SET n.x = n.x + 1")
    assert bench.answer(bench.send(one, add(1))) == [[1]]
    assert bench.end(one) == []
    assert bench.answer(bench.send(other, add(9))) == "Outdated"


@pytest.mark.parametrize("next_request", [Run, Commit])
def test_an_idle_transaction_is_told_the_limit(bench: Bench, next_request: Any) -> None:
    one = bench.open(add(1))
    bench.expire_locks(limits.TRANSACTION_IDLE_SECONDS_MAX + 1)
    request = bench.request(
        next_request, read(1) if next_request is Run else "", transaction=one.id
    )
    bench.submit(request)
    assert bench.answer(request) == "TransactionTimedOut"
    assert b"idle for longer than the limit of 60 seconds" in bench.replies[request.id].body


def test_an_unread_result_is_told_the_limit(bench: Bench) -> None:
    result = bench.write("UNWIND range(1, 9) AS i RETURN i", rows=2)
    bench.expire_locks(limits.CURSOR_IDLE_SECONDS_MAX + 1)
    bench.submit(pull := bench.request(Pull, cursor=result.id, rows=-1))
    assert bench.answer(pull) == "TransactionTimedOut"
    assert b"limit of 300 seconds" in bench.replies[pull.id].body


@pytest.mark.parametrize(
    ("own", "told"),
    [
        ("MATCH (n:N {id: 1}) SET n.id = 20", "MATCH (:N {id: 20})-[:R]->(m) RETURN m.x"),
        (
            "MATCH (a:N {id: 4}), (b:N {id: 2}) CREATE (a)-[:R]->(b)",
            "MATCH (:N {id: 4})-[:R]->(m) RETURN m.x",
        ),
        ("RETURN 1", "MATCH (:N {id: 1.0})-[:R]->(m) RETURN m.x"),
        ("RETURN 1", "MATCH (n) WHERE elementId(n) = '{element}' RETURN n.x"),
        ("RETURN 1", "OPTIONAL MATCH (n:N {x: 1}) RETURN n.id"),
        ("RETURN 1", "MATCH (n:N) WHERE n.id = 7 OR n.id = 2 RETURN sum(n.x)"),
    ],
)
def test_a_long_transaction_fails_if_an_answer_has_become_untrue(own: str, told: str) -> None:
    bench = Bench(policy.ALWAYS, False)
    bench.do("MATCH (a:N {id: 1}), (b:N {id: 2}) CREATE (a)-[:R]->(b)")
    ((element,),) = bench.do("MATCH (n:N {id: 2}) RETURN elementId(n)")
    one = bench.open(*[read(9)] * 20, own, told.replace("{element}", element))
    bench.do(add(2))
    bench.do(add(8))
    assert bench.answer(bench.send(one, add(8))) == "Outdated"


@pytest.mark.parametrize("way", [policy.ALWAYS, policy.NEVER])
@pytest.mark.parametrize(
    ("told", "other"),
    [
        (read(2), "MATCH (n:N {id: 2}) SET n.x = 1"),
        (read(2), "MATCH (n:N {id: 2}) DETACH DELETE n"),
        (read(2), "MATCH (n:N {id: 2}) REMOVE n:N"),
        (read(2), "MATCH (n:N {id: 2}) SET n.id = 20"),
        (read(20), "CREATE (:N {id: 20})"),
        ("MERGE (:Seat {id: 1})", "CREATE (:Seat {id: 1})"),
        ("MATCH (n:N {id: 2}) RETURN degree(n)", "MATCH (n:N {id: 2}) CREATE (n)-[:Q]->()"),
        ("MATCH (:N {id: 1})-[r]->() RETURN r.w", "MATCH ()-[r]->() SET r.w = 1"),
        ("MATCH (:N {id: 1})-[r]->() RETURN r.w", "MATCH ()-[r]->() DELETE r"),
        ("MATCH (:N {id: 1})-->(:Busy) RETURN count(*)", "MATCH (n:N {id: 2}) SET n:Busy"),
    ],
)
def test_a_long_serializable_transaction_allows_no_write_skew(
    way: policy.Policy, told: str, other: str, replays: list
) -> None:
    bench = Bench(way, True)
    bench.do("MATCH (a:N {id: 1}), (b:N {id: 2}) CREATE (a)-[:R]->(b)")
    one = bench.open(*[add(9)] * 17, told)
    assert bench.do(other) == []
    assert bench.end(one) == "Outdated"
    assert replays[-1:] == [18]


def test_a_statement_that_is_left_out_still_meets_a_unique_key_that_was_taken(
    bench: Bench, replays: list
) -> None:
    one = bench.open(*[read(9)] * 17, "CREATE (:N {id: 20, x: 1})")
    other = bench.write("CREATE (:N {id: 20, x: 2})")
    assert bench.answer(other) == WAITS
    bench.expire_locks()
    assert bench.answer(other) == bench.do("MATCH (n:N {id: 8}) SET n.x = 1") == []
    assert bench.answer(bench.send(one, add(8))) == "Outdated"
    assert (replays[-1], bench.do(read(20))) == (18, [[2]])


def test_the_memory_of_a_long_transaction_is_still_counted_after_a_move() -> None:
    bench = Bench(policy.NEVER, False)
    large = f"UNWIND range(1, 1000) AS i CREATE (:B {{s: '{'x' * 999}' + i}})"
    memory, one = bench.leader.executor.memory, bench.open(large, *[add(9)] * 17)
    lent_bytes = memory.lent_bytes()
    bench.do(add(1))
    assert bench.answer(bench.send(one, add(1))) == [[2]]
    gc.collect()
    assert memory.lent_bytes() == lent_bytes > 2**20
