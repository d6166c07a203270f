"""Reads in morsels: what is divided and when, and the limits and rights that hold in a morsel.

``tests/queries/differential/test_divided.py`` compares the answers of random statements.
"""

from functools import cache

import pytest
from msgspec import msgpack

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.operators import morsels
from rayft.graph.cypher.operators.gather import Task
from rayft.graph.cypher.runtime.morsel_codec import pack_tree
from rayft.graph.cypher.statements import parallel_execution
from rayft.graph.cypher.statements.remote_morsels import run_task
from rayft.graph.engine import Engine, QueryLimits
from rayft.graph.errors import GraphError, LimitError
from tests.queries.differential.divided import PARALLEL, ShuffledWorkers
from tests.unit.graph.engine_support import Graph, plain

pytestmark = pytest.mark.extended(needs="large data")

COUNT = "MATCH (a:A)-[:R]->(b) WHERE b.i >= 0 RETURN b.k AS k, count(*) AS n"


@cache
def _shared():
    return Graph(
        "UNWIND range(0, 199) AS i CREATE (:A {i: i, k: i % 3, few: CASE WHEN i < 9 THEN i END})",
        "MATCH (a:A), (b:A) WHERE b.i = a.i * 7 % 200 OR b.i = a.i / 2 CREATE (a)-[:R]->(b)",
        "CREATE CONSTRAINT FOR (a:A) REQUIRE a.i IS UNIQUE",
        "CREATE CONSTRAINT FOR (a:A) REQUIRE a.few IS UNIQUE",
    )


@pytest.fixture
def graph():
    own = _shared().fork()
    own.engine = Engine()
    return own


def _result(graph, text, workers=None, **limits):
    prepared = graph.engine.prepare(text)
    workers = workers or ShuffledWorkers(graph.root)
    limits = workers.within(QueryLimits(**limits))
    return graph.transaction(read_only=True, limits=limits).run(prepared)


def _line(plan):
    """The operators through which the rows pass, from the top."""
    return [plan, *(_line(plan["children"][0]) if plan["children"] else ())]


def _profiled(graph, text, workers=None, **limits):
    result = _result(graph, f"{PARALLEL}PROFILE {text}", workers, **limits)
    return result.rows(), {node["operatorType"]: node["args"] for node in _line(result.plan)}


@pytest.mark.parametrize(
    ("text", "around"),
    [
        (COUNT, "EagerAggregation Gather EagerAggregation"),
        ("MATCH (a:A) RETURN DISTINCT a.k", "Distinct Gather Distinct"),
        ("MATCH (a:A) RETURN a.k ORDER BY a.k SKIP 1 LIMIT 2", "Top Gather Top"),
        ("MATCH (a:A) RETURN collect(a.k)", "EagerAggregation Gather Projection"),
        ("MATCH (a:A) WHERE a.k > 0 RETURN a.k", "ProduceResults Gather Projection"),
        ("MATCH (a:A) WHERE a.i > 5 RETURN sum(a.k)", "Gather EagerAggregation Filter InPart"),
        (
            "MATCH (a:A) OPTIONAL MATCH (a)-->(b) RETURN a.i, stDev(b.k) AS s ORDER BY s LIMIT 3",
            "Top Gather Top EagerAggregation",
        ),
        ("MATCH (a:A) RETURN a.k LIMIT 2", None),
        ("MATCH (a:A {i: 1})-->(b) RETURN count(b.k)", None),
        ("MATCH (a:A) RETURN count(*), rand()", None),
        ("MATCH (a:A) SET a.k = 1", None),
        ("UNWIND range(1, 9) AS i RETURN sum(i)", None),
    ],
)
def test_explain_shows_where_a_plan_is_divided(graph, text, around):
    plan = _result(graph, f"{PARALLEL}EXPLAIN {text}").plan
    names = " ".join(node["operatorType"] for node in _line(plan))
    assert (around or "ProduceResults") in names and ("Gather" in names) == bool(around)
    assert plan["args"]["runtime"] == ("PARALLEL" if around else "BATCHED")


@pytest.mark.parametrize("fate", ["here", "sent", "lost"])
def test_profile_shows_the_morsels_and_the_rows_of_all_of_them(graph, fate):
    text = "MATCH (a:A) WHERE a.k > 0 RETURN sum(a.i)"
    rows, shown = _profiled(graph, text, ShuffledWorkers(graph.root, fates=[fate]))
    assert rows == graph.run(text)
    assert (shown["NodeByLabelScan"]["Rows"], shown["Filter"]["Rows"]) == (200, 133)
    gather = shown["Gather"]
    assert gather["Parts"] == sum(each["Parts"] for each in gather["Workers"].values()) == 29
    names = {"here": {"thread 0", "thread 1"}, "sent": {"far"}, "lost": {"statement"}}[fate]
    assert set(gather["Workers"]) == names
    assert gather["Details"].startswith("29 parts by nodes :A (")


@pytest.mark.parametrize(
    "items",
    [
        "a, a.k, a.few, toString(a.i), a.i / 2.0, a.k = 1",
        "[a, r, null, [p]], {z: r, a: b}, p, r",
        "date() + duration({days: a.i}), datetime({year: 2000 + a.k, timezone: 'Europe/Oslo'})",
        "point({x: a.i, y: 1}), CASE a.k WHEN 0 THEN a WHEN 1 THEN 'x' END, timestamp()",
        "collect(b.i), min(a.few), avg(a.few), sum(duration({days: a.few}))",
    ],
)
def test_values_and_their_order_are_the_same_by_way_of_bytes(graph, items):
    text = f"MATCH (a:A) WITH a MATCH p = (a)-[r:R]->(b) WHERE b.i = a.i / 2 RETURN {items}"
    workers = ShuffledWorkers(graph.root, fates=["sent"])
    assert repr(plain(_result(graph, PARALLEL + text, workers).rows())) == repr(
        plain(graph.run(text))
    )
    assert set(workers.done) == {"sent"}


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (a:A) RETURN sum(CASE WHEN a.i < 100 THEN 1 ELSE -1 END * 4611686018427387905)",
        "MATCH (a:A) RETURN avg(1e308 + a.i)",
        "MATCH (a:A) RETURN a.i ORDER BY a.k, a.i SKIP 198 LIMIT 9223372036854775807",
        "MATCH (a:A) WITH a.few AS few, sum(a.k) AS n RETURN few, n ORDER BY n DESC, few LIMIT 2",
    ],
)
def test_what_morsels_would_get_wrong_runs_in_one_piece(graph, text):
    rows, shown = _profiled(graph, text)
    assert rows == graph.run(text) and "Gather" not in shown


@pytest.mark.parametrize(
    ("result", "operator", "count"),
    [
        ("a.i, max(length(p)) ORDER BY a.i", "PathSummary", 59),
        ("a.i, length(p) AS n ORDER BY n DESC LIMIT 1", "BestPaths", 1),
    ],
)
def test_a_method_for_paths_runs_in_morsels(result, operator, count):
    text = f"MATCH p = (a:A)-[:R*]->(b) RETURN {result}"
    chain = Graph(
        "UNWIND range(0, 59) AS i CREATE (:A {i: i})",
        "MATCH (a:A), (b:A) WHERE b.i = a.i + 1 CREATE (a)-[:R]->(b)",
    )
    rows, shown = _profiled(chain, text, ShuffledWorkers(chain.root, fates=["sent"]))
    assert [tuple(row) for row in rows] == [(i, 59 - i) for i in range(count)]
    assert list(shown).index("Gather") < list(shown).index(operator)


@pytest.mark.parametrize(
    "tail", ["sum(1 / (a.i - 150))", "1 / (a.i - 150)", "a ORDER BY a LIMIT -size([1])"]
)
def test_an_error_in_a_morsel_is_that_of_the_statement(graph, tail):
    text = f"MATCH (a:A) RETURN {tail}"
    with pytest.raises(GraphError) as whole:
        graph.run(text)
    with pytest.raises(GraphError) as divided:
        _result(graph, PARALLEL + text).rows()
    assert divided.value.code == whole.value.code


def test_a_morsel_with_many_rows_is_streamed_by_the_statement(graph, monkeypatch):
    monkeypatch.setattr(morsels, "ROWS_BYTES_MAX", 2_000)
    text = "MATCH (a:A) UNWIND range(0, CASE a.i WHEN 50 THEN 999 ELSE 0 END) AS x RETURN x"
    rows, shown = _profiled(graph, text, ShuffledWorkers(graph.root, fates=["here"]))
    assert rows == graph.run(text) and shown["Gather"]["Workers"]["statement"]["Parts"] == 1


@pytest.mark.parametrize("value", ["[x IN range(1, 300) | x / 2.0]", "apoc.text.repeat('x', 4000)"])
def test_a_worker_does_not_hold_many_large_stored_values(graph, monkeypatch, value):
    graph.run(f"MATCH (a:A) SET a.large = {value}")
    monkeypatch.setattr(morsels, "ROWS_BYTES_MAX", 10_000)
    workers = ShuffledWorkers(graph.root, fates=["here"])
    rows, shown = _profiled(graph, "MATCH (a:A) RETURN a.large", workers)
    assert len(rows) == 200 and set(shown["Gather"]["Workers"]) == {"statement"}


def test_morsels_stop_when_a_step_above_them_fails(graph):
    class InOrder(ShuffledWorkers):
        def put(self, morsel):
            self.waiting.append(morsel)
            self.done.append(morsel)

        def take(self, timeout_seconds):
            self.waiting[0].run("thread")
            return [self.waiting.pop(0)]

    workers = InOrder(graph.root)
    with pytest.raises(GraphError) as kept:
        _result(
            graph, PARALLEL + "MATCH (a:A) WITH DISTINCT a.i AS i RETURN 1 / (i - 9)", workers
        ).rows()
    workers.done[-1].run("late")
    assert kept.value and workers.done[-1].outcome() is None


def test_morsels_count_towards_the_memory_of_their_statement(graph):
    text = "MATCH (a:A) UNWIND range(1, 500) AS x RETURN x ORDER BY x"
    with pytest.raises(LimitError, match="memory budget"):
        _result(graph, PARALLEL + text, memory_bytes_max=500_000).rows()


def test_a_statement_goes_on_alone_if_its_morsels_together_take_too_much(graph):
    class Backwards(ShuffledWorkers):
        def take(self, timeout_seconds):
            self.waiting[-1].run("thread")
            return [self.waiting.pop()]

    text = "MATCH (a:A) UNWIND range(1, 500) AS x RETURN x"
    rows, shown = _profiled(graph, text, Backwards(graph.root), memory_bytes_max=200_000)
    assert rows == graph.run(text) and set(shown["Gather"]["Workers"]) == {"statement"}


@pytest.mark.parametrize("limit", ["deadline", "termination"])
def test_a_stopped_statement_stops_its_morsels(graph, limit):
    class Stalled(ShuffledWorkers):
        def take(self, timeout_seconds):
            self.done += self.waiting
            return []

    workers = Stalled(graph.root)
    limits = {"clock": lambda: len(workers.done), "deadline_s": 0.5}
    if limit == "termination":
        limits = {"cancelled": lambda: bool(workers.done)}
    with pytest.raises(LimitError, match=r"timeout|terminated"):
        _result(graph, PARALLEL + COUNT, workers, **limits).rows()
    assert len(workers.done) == 4 and not workers.waiting
    for morsel in workers.done:
        morsel.run("late")
        assert morsel.outcome() is None


def _opened(graph, text, seconds, runs):
    """For each of some runs, how many morsels the workers ran."""
    found = []
    for _ in range(runs):
        workers = ShuffledWorkers(graph.root, fates=["here"])
        workers.step = seconds
        assert _result(graph, text, workers).rows() == graph.fork().run(text)
        found.append(len(workers.done))
    return found


LINEAR = "MATCH (a:A) WHERE a.k > 0 RETURN sum(a.i)"
OPTIONAL = "MATCH (a:A) OPTIONAL MATCH (a)-[:R]->(b) WHERE b.k = 1"


@pytest.mark.parametrize(
    ("text", "is_divided"),
    [
        (COUNT, True),
        ("MATCH (a:A)-->(b) RETURN a.i, b.i ORDER BY b.k SKIP 20 LIMIT 20", True),
        ("MATCH (a:A)-->(b) RETURN b.k, collect(a.i), collect(DISTINCT b.few)", True),
        ("MATCH (a:A) WHERE a.k > 0 RETURN a.i, [(a)-->(b) | b.i]", True),
        (f"{OPTIONAL} RETURN max(a.i + b.i), count(b.i)", True),
        (f"{OPTIONAL} RETURN b.few AS k, avg(a.i) AS n ORDER BY n, k LIMIT 3", True),
        (f"{OPTIONAL} RETURN b.few AS k, min(a.k) AS n ORDER BY n LIMIT 3", False),
        (f"{OPTIONAL} RETURN a.i, b.i ORDER BY a.k SKIP 20 LIMIT 20", False),
        (f"{OPTIONAL} RETURN collect(a.i + coalesce(b.i, 0))", False),
        (f"{OPTIONAL} RETURN a.i, b.i", False),
        (
            "MATCH (a:A) OPTIONAL MATCH (a)-->(b) OPTIONAL MATCH (a)<--(c) "
            "RETURN a.k AS k, count(DISTINCT b.i), count(DISTINCT c.i) ORDER BY k",
            True,
        ),
        ("MATCH (a:A)-[:R*1..2]->(b) RETURN a.i, b.i", False),
        ("MATCH (a)-[r:R]-(b) WHERE id(r) > 0 RETURN a.i, b.i", False),
        ("UNWIND [1, 2] AS x MATCH (a:A) WHERE a.k < x RETURN x, a.i", False),
        ("MATCH (a:A) WHERE a.k > 0 RETURN sum(1.0 / a.i)", False),
        ("MATCH (a:A) WHERE a.k > 0 RETURN a.k, avg(1.0 / a.i)", False),
        ("MATCH (a:A) WHERE a.k > 0 RETURN stDev(a.i)", False),
    ],
)
@pytest.mark.parametrize("fate", ["here", "sent"])
def test_without_the_option_each_run_has_the_same_rows(graph, monkeypatch, text, is_divided, fate):
    monkeypatch.setattr(parallel_execution._SpeedupTrial, "judge", lambda *_: None)
    ended = []  # the runs in morsels
    monkeypatch.setattr(
        parallel_execution.ParallelExecution, "_learn", lambda *run: ended.append(run)
    )
    whole = graph.fork().run(text)
    for _ in range(3):
        workers = ShuffledWorkers(graph.root, fates=[fate])
        workers.step = 1
        assert _result(graph, text, workers).rows() == whole
    assert bool(ended) == is_divided


def test_a_later_branch_of_a_union_may_have_what_morsels_would_get_wrong(graph):
    large = "CASE WHEN a.i < 100 THEN 1 ELSE -1 END * 4611686018427387905"
    text = f"RETURN 1 AS n UNION ALL MATCH (a:A) RETURN sum({large}) AS n"
    assert _result(graph, PARALLEL + text).rows() == [(1,), (0,)]


def test_a_short_statement_is_never_divided(graph):
    assert _opened(graph, LINEAR, 0.001, 3) == [0, 0, 0]


def test_a_statement_that_took_long_is_divided(graph):
    assert _opened(graph, LINEAR, 0.5, 3) == [0, 29, 29]


def test_a_first_run_with_many_rows_is_judged_by_one_morsel(graph, monkeypatch):
    monkeypatch.setattr(parallel_execution, "_MANY_ROWS", 100)
    assert _opened(graph, LINEAR, 0.001, 2) == [1, 0]
    assert _opened(graph, LINEAR + " AS s", 0.5, 1) == [29]


@pytest.mark.parametrize(("busy_cores", "second_run"), [(1.5, 0), (8, 29)])
def test_morsels_that_gain_little_are_compared_with_one_piece(
    graph, monkeypatch, busy_cores, second_run
):
    monkeypatch.setattr(parallel_execution, "_MANY_ROWS", 100)
    learn = parallel_execution.ParallelExecution._learn
    monkeypatch.setattr(
        parallel_execution.ParallelExecution,
        "_learn",
        lambda self, all_, _: learn(self, all_, all_ / busy_cores),
    )
    assert _opened(graph, LINEAR, 0.5, 2) == [29, second_run]


def test_a_trial_that_takes_too_long_is_not_waited_for(graph):
    class Stalled(ShuffledWorkers):
        def take(self, timeout_seconds):
            self.done.append("nothing")
            return []

    text, workers = "MATCH (a:A), (b:A) RETURN max(a.k * b.k)", Stalled(graph.root)
    _opened(graph, text, 1, 2)
    assert _result(graph, text, workers, clock=lambda: len(workers.done) / 10).rows() == [(4,)]
    assert 0 < len(workers.done) < 10


def test_morsels_that_repeat_all_work_are_given_up(graph):
    first, second, tried, *later = _opened(graph, "MATCH (a:A), (b:A) RETURN max(a.k * b.k)", 1, 5)
    assert first == second == 0 < tried and later == [0, 0]


@pytest.mark.parametrize(
    "plan", [{"os.system": {}}, {"plan.base.Argument": {"other": 1}}, 7, "write", "call"]
)
def test_a_task_must_hold_a_known_plan_that_only_reads(graph, plan):
    if plan in ("write", "call"):
        call = p.ProcedureCall(p.Argument(), "db.labels", (), ())
        plan = pack_tree(call if plan == "call" else p.Delete(p.Argument(), (), False))
    task = Task(msgpack.encode(plan), (0, 9), msgpack.encode([{}, 0, 0]), None, 1, False)
    with pytest.raises(ValueError, match="plan"):
        run_task(msgpack.encode(task), graph.root, QueryLimits(), float)
