"""Generated functions give what the operators give, and leave to them what is large or wrong."""

import re
from dataclasses import dataclass, replace
from itertools import count
from random import Random
from typing import Any

import pytest
from small_shop import parameters, shop, statements

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.codegen import ADAPTIVE, ALWAYS, NEVER, Generated, Policy, program
from rayft.graph.cypher.codegen.embedded import embedded
from rayft.graph.cypher.functions.definition import Function
from rayft.graph.engine import Engine, QueryLimits, Result, Transaction
from rayft.graph.errors import ConstraintError, GraphError, LimitError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.write_set_codec import decode, encode
from tests.unit.graph.engine_support import NOW, Graph, plain

_SHOP = shop()
_STATEMENTS = statements()


def _engine(policy: Policy, **options: Any) -> Engine:
    engine = Engine(**options)
    engine.code_generation = policy
    return engine


_OPERATORS, _GENERATED = _engine(NEVER), _engine(ALWAYS)


def _graph(engine: Engine) -> Graph:
    graph = _SHOP.fork()
    graph.engine = engine
    return graph


def _generated(graph: Graph, text: str) -> Generated:
    found = graph.engine.prepare(text).shape.executable(graph.root).generated
    assert found is not None
    return found


def _answer(text: str, result: Result) -> tuple[Any, ...]:
    """Rows, in their order if the statement asks for one, and all that a summary shows."""
    rows = [repr(plain(row)) for row in result.rows()]
    ordered = "ORDER BY" in text.rpartition("RETURN")[2]
    return rows if ordered else sorted(rows), result.fields, result.query_type, result.statistics


def _outcome(graph: Graph, transaction: Transaction, text: str, values: Any) -> Any:
    try:
        return _answer(text, transaction.run(graph.engine.prepare(text), values))
    except GraphError as error:
        return error.code, re.sub(r"\(\d+\)", "", error.message)  # a fallback skips some ids


@pytest.mark.parametrize("text", _STATEMENTS, ids=range(len(_STATEMENTS)))
def test_what_applications_send_is_generated_and_agrees(text: str) -> None:
    for seed in range(2):
        values = parameters(Random(seed))
        one, other = _graph(_OPERATORS), _graph(_GENERATED)
        expected = _answer(text, one.result(text, values))
        transaction = other.transaction(explicit=seed == 1)
        result = transaction.run_small(other.engine.prepare(text), values)
        assert result is not None and result.held is not None
        assert _answer(text, result) == expected
        replayed = _SHOP.root.fork()
        replayed.apply(decode(encode(transaction.write_set)))
        assert digest(transaction.root) == digest(replayed) == one.digest()


@pytest.mark.parametrize("seed", range(8))
def test_statements_of_one_transaction_see_each_other(seed: int) -> None:
    rng = Random(seed)
    writes = [text for text in _STATEMENTS if re.search("CREATE|MERGE|SET|DELETE", text)]
    graphs = _graph(_OPERATORS), _graph(_GENERATED)
    transactions = [graph.transaction(explicit=True) for graph in graphs]
    for _ in range(25):
        # Few nodes, so that each statement meets what earlier ones wrote.
        text, values = rng.choice(rng.choice([writes, _STATEMENTS])), parameters(rng, users=3)
        one, other = (
            _outcome(*way, text, values) for way in zip(graphs, transactions, strict=True)
        )
        assert one == other, text
        if transactions[0].failed:
            return
    assert digest(transactions[0].root) == digest(transactions[1].root)


def test_a_small_transaction_leaves_its_root_alone() -> None:
    graph = _graph(_GENERATED)
    transaction, prepare = graph.transaction(explicit=True), graph.engine.prepare
    transaction.run(prepare("MATCH (u:User {id: 1}) SET u.id = 100"))
    transaction.run(prepare("MATCH (u:User {id: 100}) CREATE (u)-[:FOLLOWS]->(:User {id: 1})"))
    read = prepare("MATCH (u:User)-[:FOLLOWS]->(:User {id: 1}) RETURN u.id")
    assert transaction.run(read).rows() == [(100,)]
    assert digest(transaction.base) == _SHOP.digest()
    # The operators need a root that has the changes.
    assert transaction.run(prepare(f"PROFILE {read.text}")).rows() == [(100,)]
    assert digest(transaction.base) != _SHOP.digest()


def test_pending_changes_do_not_reach_an_open_cursor() -> None:
    graph = _graph(_GENERATED)
    transaction, prepare = graph.transaction(explicit=True), graph.engine.prepare
    cursor = transaction.run(prepare("PROFILE MATCH (u:User {id: 1}) RETURN u.name"))
    transaction.run(prepare("MATCH (u:User {id: 1}) SET u.name = 'new'"))
    assert transaction.root.node_properties(_SHOP.node_ids()[1])["name"] == "new"
    assert cursor.rows() == [("user 1",)]


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (u:User {id: 1}) RETURN 1 / (u.id - 1)",
        "MATCH (u:User {id: 1}) WHERE u.name RETURN u",
        "MATCH (u:User {id: 1}) RETURN u.name AND true",
        "MATCH (u:User {id: 1}) RETURN u.name.length",
        "MATCH (u:User {id: 1}) RETURN u.id + 9223372036854775807",
        "MATCH (u:User {id: 1}) RETURN sum(u.name)",
        "MATCH (u:User {id: 1}) RETURN u.joined + duration({years: 9000})",
        "MATCH (u:User {id: 1}) RETURN u LIMIT $below",
        "MATCH (u:User {id: 1}) RETURN $huge",
        "MATCH (u:User {id: 1}) RETURN $missing",
        "UNWIND [1] AS x MATCH (u:User {id: 1}) SET u.a = 1, u.b = {x: x}",
        "MATCH (u:User {id: 1}) SET u.id = 2",
        "MATCH (u:User {id: 1}) SET u.id = 2 WITH u SET u.id = 1",
        "MATCH (p:Product {id: 1}) SET p:User",
        "CREATE (:User {id: 500}), (:User {id: 500.0})",
        "MATCH (u:User {id: 1}) DELETE u",
        "MATCH (u:User {id: 1}) DETACH DELETE u RETURN u.name",
        "MATCH (u:User {id: 1}) DETACH DELETE u CREATE (u)-[:R]->()",
        "OPTIONAL MATCH (u:User {id: -1}) CREATE (u)-[:R]->()",
        "MATCH (u:User {id: 1}) MERGE (:Tag {name: u.nothing})",
        "MATCH (u:User {id: 1}) SET u += u.nothing",
    ],
)
@pytest.mark.parametrize("explicit", [False, True])
def test_errors_are_those_of_the_operators(text: str, explicit: bool) -> None:
    values = {"below": -1, "huge": 2**64}
    graphs = _graph(_OPERATORS), _graph(_GENERATED)
    one, other = (_outcome(g, g.transaction(explicit=explicit), text, values) for g in graphs)
    assert one == other
    assert isinstance(one[0], str) or (explicit and text.endswith("DELETE u"))
    graph = _graph(_GENERATED)
    transaction = graph.transaction(explicit=explicit)
    assert transaction.run_small(graph.engine.prepare(text), values) is None
    assert not transaction.failed and transaction.write_set.empty
    assert digest(transaction.root) == _SHOP.digest()


def test_keys_may_change_places_within_one_step() -> None:
    graph = _graph(_GENERATED)
    graph.run("MATCH (u:User) WHERE u.id IN [1, 2] SET u.id = 3 - u.id")
    assert graph.value("MATCH (u:User {id: 1}) RETURN u.name") == "user 2"


def test_required_properties_are_judged_when_a_statement_commits_by_itself() -> None:
    graph = _graph(_GENERATED)
    graph.run("CREATE CONSTRAINT FOR (c:Category) REQUIRE c.name IS NOT NULL")
    graph.run("CREATE (c:Category {id: 50}) SET c.name = 'late'")
    with pytest.raises(ConstraintError):
        graph.run("CREATE (c:Category {id: 51}) SET c.other = 'late'")


def test_a_list_that_was_stored_is_not_the_callers() -> None:
    graph, tags = _graph(_GENERATED), ["a"]
    graph.run("CREATE (t:Tag {one: $tags}) SET t.two = $tags", tags=tags)
    tags.append("b")
    assert graph.run("MATCH (t:Tag) RETURN t.one, t.two") == [(["a"], ["a"])]


def test_no_text_of_a_user_is_in_the_source() -> None:
    name = "x')\n\"; import os #{secret}"
    text = (
        f"CREATE (`{name}`:`{name}` {{`{name}`: $`{name}`}})-[:`{name}`]->()"
        f" RETURN `{name}` {{.`{name}`, secret: 'secret'}} AS `{name}`"
    )
    graph = _graph(_GENERATED)
    assert graph.result(text, {name: name}).rows() == [({name: name, "secret": "secret"},)]
    made = _generated(graph, text).program(ALWAYS)
    assert made is not None and "secret" not in made.text and "import" not in made.text


# which way a statement takes


@pytest.fixture
def finished(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """For each run that a generated function began, whether it also finished it."""
    outcomes: list[bool] = []
    run = Generated.run

    def watched(*arguments: Any) -> Any:
        columns = run(*arguments)
        outcomes.append(columns is not None)
        return columns

    monkeypatch.setattr(Generated, "run", watched)
    return outcomes


def _small(graph: Graph, text: str, **values: Any) -> bool:
    return graph.transaction().run_small(graph.engine.prepare(text), values) is not None


def test_a_function_is_made_when_the_plan_has_run_often() -> None:
    graph = _graph(_engine(ADAPTIVE))
    ways = [_small(graph, f"MATCH (u:User {{id: {i}}}) RETURN u") for i in range(12)]
    assert ways == [False] * 10 + [True] * 2


def test_no_function_is_made_where_many_rows_are_expected(finished: list[bool]) -> None:
    graph = _graph(_engine(replace(ADAPTIVE, runs_before=0)))
    product = "MATCH (a:Order), (b:Order), (c:Order) RETURN a.id + b.id + c.id AS x"
    assert not _small(graph, f"{product} ORDER BY x LIMIT 1")
    assert not finished
    assert _small(graph, f"{product} LIMIT 1")


def test_a_large_run_changes_over_and_writes_once(finished: list[bool]) -> None:
    graph = _graph(_engine(replace(ADAPTIVE, runs_before=0)))
    text = (
        "MATCH (u:User {id: 1}) SET u.runs = coalesce(u.runs, 0) + 1"
        " WITH u UNWIND range(1, $n) AS i RETURN u.runs, sum(i)"
    )
    assert graph.run(text, n=3) == [(1, 6)]
    assert graph.run(text, n=100_000) == [(2, 5_000_050_000)]
    assert graph.run(text, n=3) == [(3, 6)]
    assert finished == [True, False, True]


def test_earlier_statements_outlast_a_run_that_changes_over() -> None:
    graph = _graph(_engine(replace(ADAPTIVE, runs_before=0)))
    transaction = graph.transaction(explicit=True)
    prepared = graph.engine.prepare("CREATE (:Mark) WITH 1 AS one UNWIND range(1, $n) AS i FINISH")
    assert transaction.run_small(prepared, {"n": 1}) is not None
    assert transaction.run_small(prepared, {"n": 100_000}) is None
    assert transaction.run_small(prepared, {"n": 1}) is not None
    assert transaction.root.label_count("Mark") == transaction.write_set.rows == 2


def test_a_statement_that_stays_large_is_seldom_tried(finished: list[bool]) -> None:
    graph = _graph(_engine(replace(ADAPTIVE, runs_before=0)))
    text = "UNWIND range(1, $n) AS i UNWIND range(1, 20) AS j RETURN count(*)"
    assert not any(_small(graph, text, n=200) for _ in range(300))
    assert len(finished) <= 6
    assert [_small(graph, text, n=1) for _ in range(100)][-10:] == [True] * 10


@pytest.mark.parametrize(
    "text",
    [
        "RETURN reduce(s = 0, i IN range(1, 9000000) | s + i)",
        "RETURN size(reduce(s = 'a', i IN range(1, 25) | s + s))",
        "RETURN reduce(a = [1], i IN range(1, 20) | [a, a])",
        "UNWIND reduce(a = [1], i IN range(1, 20) | [a, a]) AS a RETURN count(DISTINCT a)",
        "UNWIND range(1, 1000000000000) AS i WITH i WHERE i < 0 RETURN i LIMIT 1",
        "MATCH (:User {id: 1})-[:FOLLOWS*]-(x) RETURN count(*)",
        "MATCH (:User {id: 1})((a)-[:FOLLOWS]-()-[:FOLLOWS]-(b))+(x) RETURN count(*)",
        "CALL apoc.meta.stats()",
        "RETURN apoc.cypher.runFirstColumnSingle('RETURN 1', {})",
    ],
)
def test_what_takes_long_is_not_a_small_run(text: str) -> None:
    assert not _small(_graph(_engine(replace(ADAPTIVE, runs_before=0))), text)


@pytest.mark.parametrize(
    ("limits", "message"),
    [
        (lambda: QueryLimits(count().__next__, deadline_s=-1), "timeout"),
        (lambda: QueryLimits(cancelled=lambda: True), "terminated"),
        (lambda: QueryLimits(cancelled=iter([False] * 3 + [True] * 9).__next__), "terminated"),
        (lambda: QueryLimits(memory_bytes_max=1_000), "memory"),
    ],
)
def test_limits_hold(limits: Any, message: str) -> None:
    graph = _graph(_GENERATED)
    text = "UNWIND range(1, 500) AS i CREATE ({i: i})"
    assert _small(_graph(_GENERATED), text)
    transaction = graph.transaction(limits=limits())
    with pytest.raises(LimitError, match=message):
        transaction.run(graph.engine.prepare(text))
    assert graph.digest() == _SHOP.digest()


def test_slow_steps_end_a_small_run() -> None:
    graph = _graph(_GENERATED)
    transaction = graph.transaction(limits=QueryLimits(clock=count().__next__))
    assert transaction.run_small(graph.engine.prepare("UNWIND range(1, 99) AS i RETURN i")) is None


def test_profile_shows_the_operators() -> None:
    result = _graph(_GENERATED).result("PROFILE MATCH (u:User {id: 1}) RETURN u.name")
    assert result.rows() == [("user 1",)]
    assert result.plan is not None and result.plan["rows"] == 1


def test_a_function_of_a_user_is_called_once_for_a_row() -> None:
    calls: list[int] = []
    graph = _graph(_engine(ALWAYS, functions={"my.f": Function("my.f", 1, 1, calls.append)}))
    with pytest.raises(GraphError):
        graph.run("UNWIND [1] AS i WITH i, my.f(i) AS x RETURN x, i / 0")
    assert calls == [1]


def test_a_vector_search_is_generated_but_not_for_those_who_cannot_wait() -> None:
    graph = _graph(_GENERATED)
    graph.run("CREATE VECTOR INDEX tastes FOR (u:User) ON u.taste")
    graph.run("MATCH (u:User {id: 7}) SET u.taste = [1.0, 0.0]")
    text = "CALL db.index.vector.queryNodes('tastes', 1, [1, 0]) YIELD node RETURN node.id"
    assert not _small(graph, text)
    assert graph.result(text).held == [(1, [[7]])]


@pytest.mark.parametrize(
    "text",
    [
        "MATCH p = allShortestPaths((:User {id: 1})-[:FOLLOWS*]->(:User {id: 9})) RETURN p",
        "MATCH (:User {id: 1})((a)-[:PLACED]->()-[:HAS]->(b)){1}(x) RETURN x.id, b[0].id",
        "MATCH (:User {id: 1})-[:PLACED]->(o) RETURN percentileDisc(o.total, 0.5) + 1",
        "MATCH (u:User {id: 1}) RETURN u.name IS NORMALIZED, +u.age, u:%, u:$(['User'][u.id - 1])",
    ],
)
def test_what_has_no_code_of_its_own_runs_within_the_function(text: str) -> None:
    graph = _graph(_GENERATED)
    result = graph.transaction().run_small(graph.engine.prepare(text))
    assert result is not None and result.held
    assert _answer(text, result) == _answer(text, _graph(_OPERATORS).result(text))


def test_a_field_that_the_generator_does_not_know_is_left_to_the_operator(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    @dataclass(frozen=True, slots=True)
    class Newer(p.Distinct):
        nulls_differ: bool = False

    monkeypatch.setitem(program._PRODUCERS, Newer, program._PRODUCERS[p.Distinct])
    monkeypatch.setitem(program._KNOWN_FIELDS, Newer, program._KNOWN_FIELDS[p.Distinct])
    assert program._producer_of(Newer(p.Argument(), ())) is not embedded
    assert program._producer_of(Newer(p.Argument(), (), nulls_differ=True)) is embedded


@pytest.mark.parametrize(
    ("text", "value"),
    [
        (" ".join([f"UNWIND [{i}] AS x{i}" for i in range(25)]) + " RETURN x24", 24),
        ("WITH 1 AS x RETURN " + "coalesce(null, " * 40 + "x" + ")" * 40, 1),
        ("WITH 1 AS x RETURN size([" + ", ".join(["-x"] * 4000) + "])", 4000),
        ("MATCH (u:User {id: 1}) RETURN u:" + "!" * 40 + "User", True),
    ],
    ids=["loops", "conditions", "lines", "labels"],
)
def test_statements_beyond_what_python_compiles_still_run(text: str, value: Any) -> None:
    assert _graph(_GENERATED).value(text) == value


def test_the_clock_is_read_only_for_functions_that_need_it() -> None:
    graph, reads = _graph(_GENERATED), []
    transaction = graph.transaction(clock=lambda: reads.append(1) or NOW)
    transaction.run(graph.engine.prepare("MATCH (u:User {id: 1}) RETURN toUpper(u.name)"))
    assert not reads
    text = "UNWIND [1, 2] AS i RETURN date().year + timestamp() * 0"
    assert transaction.run(graph.engine.prepare(text)).rows() == [(2024,), (2024,)]
    assert len(reads) == 1
