"""Maps and nested lists as property values, by the operators and by generated code."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace
from neo4j.spatial import CartesianPoint
from neo4j.time import Date

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.cypher.functions.descriptions import Description
from rayft.graph.engine import Engine, QueryLimits
from rayft.graph.errors import ConstraintError, CypherTypeError, GraphError, LimitError
from rayft.graph.library.procedures.user_functions import user_function
from rayft.graph.limits import NESTED_LEVELS_MAX, NESTED_MEMBERS_MAX
from rayft.graph.storage.digest import digest
from rayft.graph.storage.index.sort_keys import sort_key
from rayft.graph.storage.writes.growth import graph_bytes, growth_bytes
from rayft.graph.values.semantics import order_key
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

_ENGINES = {"operators": Engine(), "generated": Engine()}
_ENGINES["operators"].code_generation, _ENGINES["generated"].code_generation = NEVER, ALWAYS
NESTED = [
    {},
    {"a": None, "b": {"c": [1, {"d": Date(2024, 2, 29)}], "é\0": b"\x00"}},
    [1, 2.5],
    [1, "one", None],
    [None],
    [[1], [], [2.0, 3.0]],
    [{"at": CartesianPoint((1.0, 2.0))}],
]


@pytest.fixture(params=_ENGINES)
def graph(request: pytest.FixtureRequest) -> Graph:
    made = Graph()
    made.engine, made.limits = _ENGINES[request.param], QueryLimits(nested_properties=True)
    return made


def switch_off(graph: Graph) -> None:
    graph.limits = QueryLimits()


def levels(count: int) -> Any:
    return {"a": levels(count - 1)} if count else 1


@pytest.mark.parametrize("value", NESTED, ids=repr)
@pytest.mark.parametrize(
    "text",
    [
        "CREATE (x {v: $v})",
        "CREATE ()-[x:R {v: $v}]->()",
        "UNWIND [1, 2] AS i CREATE (x) SET x += {v: $v}",
        "CALL apoc.create.node([], {v: $v}) YIELD node AS x",
    ],
)
def test_values_are_stored_as_given_and_only_with_the_option(
    graph: Graph, text: str, value: Any
) -> None:
    assert repr(graph.column(f"{text} RETURN x.v", v=value)[0]) == repr(value)
    assert digest(graph.replayed()) == graph.digest()
    switch_off(graph)
    if value == [1, 2.5]:
        assert repr(graph.column(f"{text} RETURN x.v", v=value)[0]) == "[1.0, 2.5]"
        return
    with pytest.raises(GraphError, match=r"primitive types.*SET OPTION nestedProperties true"):
        graph.run(text + " RETURN 1", v=value)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ("SET n.a.b = 2", {"a": {"b": 2, "m": {"x": 1}}}),
        ("SET n.a.m.y = [1, 'y']", {"a": {"b": 1, "m": {"x": 1, "y": [1, "y"]}}}),
        ("SET n.c.d.e = 1", {"c": {"d": {"e": 1}}}),
        ("SET n.a.b = n.a.m, n.a.m = n.a.b", {"a": {"b": {"x": 1}, "m": 1}}),
        ("SET n.a.b = 2, n.a.m.x = n.a.b + 1", {"a": {"b": 2, "m": {"x": 3}}}),
        ("SET n.c = {x: 1}, n.c.y = 2", {"c": {"x": 1, "y": 2}}),
        ("SET n['c']['k' + 'ey'] = 1", {"c": {"key": 1}}),
        ("SET n.a.m = null", {"a": {"b": 1}}),
        ("SET n.a += {b: null, m: {y: 2}, c: 3}", {"a": {"c": 3, "m": {"y": 2}}}),
        ("SET n.a.m += {y: 2}", {"a": {"b": 1, "m": {"x": 1, "y": 2}}}),
        ("SET n += n.a.m", {"x": 1}),
        ("SET n.c.count = COUNT { (:N) }", {"c": {"count": 1}}),
        ("SET n.c = keys(n.a)", {"c": ["b", "m"]}),
        ("REMOVE n.a.b, n.a.m.x", {"a": {"m": {}}}),
        ("REMOVE n.c.d.e, n.a.none", {}),
        ("UNWIND range(1, 5) AS i SET n.a.b = n.a.b + i", {"a": {"b": 16, "m": {"x": 1}}}),
        ("FOREACH (x IN [n, n] | SET x.c.k = coalesce(x.c.k, 0) + 1)", {"c": {"k": 2}}),
        ("UNWIND [{node: n}] AS row SET row.node.c.d = 1", {"c": {"d": 1}}),
        ("UNWIND [{node: n}] AS r SET r.node.s = 2, r.node.t = r.node.s", {"s": 2, "t": "text"}),
        ("MERGE (m:N) ON MATCH SET m.c.d = 1", {"c": {"d": 1}}),
        ("OPTIONAL MATCH (m:None) SET m.a.b = 1", {}),
    ],
)
def test_parts_are_set_and_removed(graph: Graph, change: str, expected: dict[str, Any]) -> None:
    held = {"a": {"b": 1, "m": {"x": 1}}, "s": "text"}
    graph.run("CREATE (:N $held)", held=held)
    before = graph.fork()
    graph.run(f"MATCH (n:N) {change}")
    assert graph.value("MATCH (n:N) RETURN properties(n)") == {**held, **expected}
    assert before.value("MATCH (n:N) RETURN properties(n)") == held
    assert digest(graph.replayed()) == graph.digest()


@pytest.mark.not_randomized
def test_a_small_change_of_a_part_is_generated() -> None:
    graph = Graph("CREATE (:N)-[:R]->()")
    graph.engine, graph.limits = _ENGINES["generated"], QueryLimits(nested_properties=True)
    prepared = graph.engine.prepare("MATCH (:N)-[r]->() SET r.a.b = 1, r.a.c.d = 2 RETURN r.a")
    result = graph.transaction().run_small(prepared)
    assert result is not None and result.rows() == [({"b": 1, "c": {"d": 2}},)]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("SET n.s.x = 1", "`s`, because it is not a Map but of type String"),
        ("REMOVE n.a.list.x", "`a.list`, because it is not a Map but of type List"),
        ("SET n.a.list[n.a.list[0]] = 1", "must be strings"),
        ("SET n.a[n.a.list].x = 1", "must be a String, not List"),
        ("SET n.none += {x: 1}", "`none`, which does not exist"),
        ("SET n.a += n.s", "takes a Map"),
        ("SET n.a.x = [{y: n}]", "primitive types"),
        ("WITH n.a AS a SET a.m.x = 1", "Only nodes and relationships"),
    ],
)
def test_mistakes_are_explained(graph: Graph, change: str, message: str) -> None:
    graph.run("CREATE (:N {s: 'text', a: {list: [1], m: {}}})")
    with pytest.raises(CypherTypeError, match=message):
        graph.run(f"MATCH (n:N) {change}")


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
def test_depth_and_size_have_limits(graph: Graph) -> None:
    graph.run("CREATE ({v: $v})", v=levels(NESTED_LEVELS_MAX))
    assert digest(graph.replayed()) == graph.digest()
    for value, message in (
        (levels(NESTED_LEVELS_MAX + 1), "levels"),
        ([[0] * NESTED_MEMBERS_MAX], "members"),
        ({"texts": ["x" * 2**20] * 65}, "too large"),
    ):
        with pytest.raises(LimitError, match=message):
            graph.run("CREATE ({v: $v})", v=value)
    with pytest.raises(LimitError):
        graph.run("CREATE ({v: reduce(a = [1], i IN range(1, 30) | [a, a])})")


def test_the_whole_value_counts_as_memory(graph: Graph) -> None:
    empty = graph.root.fork()
    for count, value in enumerate(({"a": {"b": "x" * 10**6}}, [0.5, ["x" * 10**6], 0.5]), 1):
        graph.run("CREATE ({v: $v})", v=value)
        assert growth_bytes(empty, graph.log[-1]) > 10**6
        assert graph_bytes(graph.root) > count * 10**6


def test_neither_a_parameter_nor_a_user_function_reaches_a_stored_value(graph: Graph) -> None:
    def spoil(_: Any, arguments: tuple[Any, ...]) -> None:
        arguments[0]["list"].append(2)
        arguments[1]["v"]["list"].append(3)

    given = {"list": [1]}
    graph.run("CREATE ({v: $v})", v=given)
    given["list"].append(4)
    function = user_function(Description("", "my.spoil(a :: ANY) :: ANY", ""), 2, 2, spoil)
    graph.engine = Engine(functions={"my.spoil": function})
    graph.run("MATCH (n) RETURN my.spoil(n.v, n)")
    assert graph.value("MATCH (n) RETURN n.v") == {"list": [1]}


@pytest.mark.parametrize("is_unique", [False, True])
def test_merge_and_uniqueness_go_by_equality(graph: Graph, is_unique: bool) -> None:
    if is_unique:
        graph.run("CREATE CONSTRAINT FOR (n:N) REQUIRE n.v IS UNIQUE")
    for _ in range(2):
        graph.run("UNWIND [{a: 1, b: [2]}, {b: [2.0], a: 1}, {a: true}] AS v MERGE (:N {v: v})")
    assert graph.value("MATCH (n:N) RETURN count(n)") == 2
    for text in ("MERGE (:N {v: {a: [null]}})", "CALL apoc.merge.node(['N'], {v: {a: null}})"):
        with pytest.raises(GraphError, match="Cannot merge a node because of a null value"):
            graph.run(text)
    graph.run("CREATE (:N {v: {a: null}}), (:N {v: {a: null}})")  # they are not equal
    if is_unique:
        with pytest.raises(ConstraintError, match=r"\{a: 1, b: \[2\]\}"):
            graph.run("CREATE (:N {v: {b: [2], a: 1.0}})")


def test_a_constraint_can_demand_a_map(graph: Graph) -> None:
    graph.run("CREATE CONSTRAINT ON (n:N) ASSERT n.v IS TYPED MAP")
    graph.run("CREATE (:N {v: {}})")
    with pytest.raises(ConstraintError, match="MAP"):
        graph.run("CREATE (:N {v: [{}]})")


def test_switched_off_the_values_stay_and_only_new_ones_are_refused(graph: Graph) -> None:
    graph.run("CREATE INDEX city FOR (n:N) ON (n.address.city)")
    graph.run("CREATE (:N {address: {city: 'Split'}})")
    switch_off(graph)
    graph.run("MATCH (n:N) WHERE n.address.city = 'Split' SET n.seen = true")
    for text in (
        "MATCH (n:N) SET n.address.zip = 1",
        "CREATE INDEX ON :N(address.zip)",
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.address IS :: MAP",
    ):
        with pytest.raises(GraphError, match="nestedProperties"):
            graph.run(text)
    assert graph.value("MATCH (n:N) REMOVE n.address RETURN properties(n)") == {"seen": True}
    graph.run("DROP INDEX ON :N(address.city)")
    assert not graph.root.indexes()


# ---------------------------------------------------------------------- indexes

_INDEXES = (
    "CREATE INDEX ON :N(a.x)",
    "CREATE INDEX FOR (n:N) ON (n.a.m.y, n.a.x, n.k)",
    "CREATE INDEX FOR (n:N) ON (n.a)",
    "CREATE INDEX FOR ()-[r:R]-() ON (r.a.year)",
)
_WRITES = (
    "UNWIND range(1, $count) AS i CREATE (n:N {k: $k, a: $a})-[:R {a: $dated}]->(n)",
    "MATCH (n {k: $k}) SET n.a = $a",
    "MATCH (n {k: $k}) SET n.a.x = $v",
    "MATCH (n {k: $k}) WITH n ORDER BY id(n) LIMIT 1 SET n.a.m.y = $v",
    "MATCH (n:N) WHERE n.a.x = $v SET n.a.x = $k WITH n MATCH (m:N) WHERE m.a.x = $k SET m.k = 0",
    "MATCH (n {k: $k}) REMOVE n.a.m",
    "MATCH (n {k: $k})-[r]->() SET r.a = $dated",
    "MATCH (n {k: $k}) REMOVE n:N",
    "MATCH (n {k: $k}) SET n:N",
    "MATCH (n {k: $k}) WITH n ORDER BY id(n) LIMIT 2 DETACH DELETE n",
)
_READS = (
    "MATCH (n:N) WHERE n.a.x = $v RETURN count(*)",
    "MATCH (n:N) WHERE n.a.x IN [$v, $k] RETURN count(*)",
    "MATCH (n:N) WHERE n.a.x >= $v RETURN count(*)",
    "MATCH (n:N) WHERE n.a.x STARTS WITH 'a' RETURN count(*)",
    "MATCH (n:N) WHERE n.a.m.y = $v AND n.a.x < $k RETURN count(*)",
    "MATCH (n:N {a: $a}) RETURN count(*)",
    "MATCH (n:N) RETURN n.a.x ORDER BY n.a.x DESC LIMIT 20",
    "MATCH (n:N) WITH n.a AS a RETURN a.m.y, a.x ORDER BY a.m.y, a.x LIMIT 60",
    "MATCH ()-[r:R]->() WHERE r.a.year = 2000 + $k RETURN count(*)",
)


def _parameters(rng: Random) -> dict[str, Any]:
    def value() -> Any:
        return rng.choice([None, 0, 1, 2, "a", "ab", [1, "a"], [None], {"z": 1}, {"z": None}])

    year = 2000 + rng.randrange(4)
    return {
        "count": rng.choice([1, 1, 3, 40]),
        "k": rng.randrange(4),
        "v": value(),
        "a": rng.choice([None, {}, {"x": value()}, {"x": value(), "m": {"y": value()}}]),
        "dated": rng.choice([None, {"year": year}, Date(year, 1, 1)]),
    }


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
@pytest.mark.parametrize("seed", range(2))
def test_indexes_on_parts_give_what_scans_give(graph: Graph, seed: int) -> None:
    rng, scanned = Random(seed), Graph()
    scanned.limits = graph.limits
    for step in range(60):
        for text in _INDEXES if step == 10 * seed else ():
            graph.run(text)
        write, values = rng.choice((*_WRITES, *_WRITES[:1] * 3)), _parameters(rng)
        graph.run(write, **values)
        scanned.run(write, **values)
        for read in rng.sample(_READS, 4):
            values = _parameters(rng)
            assert graph.run(read, **values) == scanned.run(read, **values), (write, read, values)
    assert digest(graph.replayed()) == graph.digest()


@pytest.mark.parametrize("read", _READS)
def test_the_planner_uses_indexes_on_parts(graph: Graph, read: str) -> None:
    graph.run(
        "UNWIND range(1, 500) AS i CREATE (n:N {a: {x: i, m: {y: i}}})-[:R {a: {year: i}}]->(n)"
    )
    for text in _INDEXES:
        graph.run(text)
    plan = repr(graph.result(f"EXPLAIN {read}").plan)
    assert "Index" in plan and "LabelScan" not in plan and "\\x00" not in plan


def test_an_index_on_a_part_is_shown_with_dots_and_is_not_that_of_a_key_with_a_dot(
    graph: Graph,
) -> None:
    graph.run("CREATE INDEX ON :N(`a.b`)")
    graph.run("CREATE INDEX ON :N(a.b)")
    graph.run("CREATE (:N {`a.b`: 1, a: {b: 2}})")
    assert graph.run("MATCH (n:N) USING INDEX n:N(a.b) WHERE n.a.b = 2 RETURN n.`a.b`") == [(1,)]
    assert graph.run("SHOW INDEXES YIELD properties, createStatement") == [
        (["a.b"], "CREATE RANGE INDEX `index_N_a.b` FOR (n:`N`) ON (n.`a.b`)"),
        (["a.b"], "CREATE RANGE INDEX `index_N_a.b_2` FOR (n:`N`) ON (n.`a`.`b`)"),
    ]
    for text in (
        "SHOW INDEX INFO",
        "SHOW SCHEMA INFO",
        "CALL db.propertyKeys()",
        "CALL db.schema.visualization()",
        "CALL db.schema.nodeTypeProperties()",
        "CALL apoc.meta.schema()",
        "CALL apoc.schema.nodes()",
        "CALL apoc.schema.assert({}, {})",
    ):
        assert "00.b" not in repr(graph.run(text)), text


@pytest.mark.parametrize(
    "text",
    ["CREATE TEXT INDEX FOR (n:N) ON (n.a.b)", "CREATE CONSTRAINT ON (n:N) ASSERT n.a.b IS UNIQUE"],
)
def test_only_a_range_index_can_be_on_a_part(graph: Graph, text: str) -> None:
    with pytest.raises(GraphError, match=r":N\(a.b\); only a range index can"):
        graph.run(text)


def test_the_keys_of_an_index_sort_as_order_by_does() -> None:
    values = [*NESTED, {"a": 1}, {"a": 1.5}, {"ab": 0}, {"a": 1, "b": 0}, {"a": {}}, [], [[]], 1]
    assert sorted(values, key=sort_key) == sorted(values, key=order_key)


def test_privileges_on_a_property_cover_its_parts(graph: Graph) -> None:
    graph.run("CREATE INDEX ON :N(pay.gross)")
    graph.run("CREATE (:N:Boss {pay: {gross: 9, net: 5}}), (:N {pay: {gross: 1}})")
    everything = privileges("ALL")
    denial = privileges("READ", labels=["Boss"], keys=["pay"], denied=True)
    graph.limits = replace(graph.limits, restrictions=restrictions_of(everything | denial))
    root = graph.root

    def column(text: str) -> list[Any]:
        graph.root = root.fork()
        return graph.column(text)

    assert column("MATCH (n:N) WHERE n.pay.gross = 9 RETURN 1") == []
    assert column("MATCH (n:N) WHERE n.pay.gross > 0 RETURN n.pay.gross") == [1]
    assert column("MATCH (n:N) RETURN n.pay.gross ORDER BY n.pay.gross LIMIT 5") == [1, None]
    with pytest.raises(GraphError, match="needs the privilege to read it"):
        column("MATCH (n:Boss) SET n.pay.gross = 0")  # which would lose the hidden rest
    denial = privileges("SET PROPERTY", keys=["pay"], denied=True)
    graph.limits = replace(graph.limits, restrictions=restrictions_of(everything | denial))
    with pytest.raises(GraphError, match="pay"):
        column("MATCH (n:Boss) REMOVE n.pay.net")
