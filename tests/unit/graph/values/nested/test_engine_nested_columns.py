"""Columns of lists, maps, paths and dates give what single values give, and make no objects."""

from functools import cache
from random import Random
from unittest.mock import patch

import numpy as np
import pytest
from msgspec import msgpack

from rayft.graph.cypher.codegen import ALWAYS
from rayft.graph.cypher.expressions.calls import CallNode
from rayft.graph.cypher.expressions.lambdas import ComprehensionNode, ReduceNode
from rayft.graph.cypher.expressions.membership_columns import _ElementIndex
from rayft.graph.cypher.functions import plain_lists
from rayft.graph.cypher.runtime.morsel_codec import PackedChunk, pack_chunk, unpack_chunk
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root
from rayft.graph.values.arrays import stable_order
from rayft.graph.values.nested import list_operations
from rayft.graph.values.nested.base import NestedVector
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.temporal.vector import TemporalType, TemporalVector
from rayft.graph.values.temporal.vector_parse import parsed_cells
from rayft.graph.values.vector import Chunk, Kind, Vector
from tests.unit.graph.engine_support import Graph

pytestmark = [
    pytest.mark.extended(needs="generated cases"),
    pytest.mark.usefixtures("operators_only"),
]

# Two chunks are columns, and the last one is so small that it has objects.
ROWS, CHUNK = 90, 40
PROPERTIES = {
    "k": [0, 1, 2, 3, -1, -2, 2**63 - 1, -(2**63), None],
    "f": [0.0, -0.0, 1.0, 0.1, 2.0, float("nan"), None],
    "s": ["a", "b a", "", "a  b c", None],
    "m": [1, 1.0, "a", True, [1], None],
    "l": [[], [1], [2, 1, 2], [3] * 50, None],
    "e": [[0.5] * 40, [1.0, 2.0] * 20, None],
}


@cache
def graph():
    rng, graph = Random(1), Graph()
    rows = [{"i": i} | {k: rng.choice(v) for k, v in PROPERTIES.items()} for i in range(ROWS)]
    graph.run("UNWIND $rows AS row CREATE (n:N) SET n = row", rows=rows)
    graph.run(
        "MATCH (n:N) WHERE n.i % 9 > 0 SET n:D, n.d = datetime({year: 2020, month: 1 + n.i % 4 * 3,"
        " timezone: ['+01:00', 'Europe/Paris', 'UTC'][n.i % 3]})"
    )
    ends = [[rng.randrange(ROWS // 3) * 3, rng.randrange(ROWS)] for _ in range(80)]
    graph.run("UNWIND $l AS e MATCH (a:N {i: e[0]}), (b:N {i: e[1]}) CREATE (a)-[:R]->(b)", l=ends)
    return graph


def answer(text, chunk_rows):
    try:
        return repr(graph().fork(chunk_rows).run(text)).split("), (")
    except GraphError as error:
        return error.code


def check(text):
    with (
        patch.object(Engine, "code_generation", ALWAYS),
        patch.object(list_operations, "NESTED_ROWS_MIN", 10**9),
    ):
        expected = answer(text, 1)
    assert expected != "Neo.ClientError.Statement.SyntaxError", text
    assert answer(text, CHUNK) == expected, text


# Each source binds a node n, a value v, and a value x that may be in it.
def computed(value, element):
    return f"MATCH (n:N) WITH n, coalesce({value}, n.none) AS v, coalesce({element}, n.none) AS x"


def collected(element, groups):
    return (
        f"MATCH (n:N) WITH n.i % {groups} AS g, collect({element}) AS v"
        f" UNWIND range(g, {ROWS - 1}, {groups}) AS i MATCH (n:N) WHERE id(n) = i * 7 % {ROWS}"
        f" WITH n, coalesce(v, n.none) AS v, coalesce({element}, n.none) AS x ORDER BY n.i"
    )


def walked(value, element):
    return (
        f"MATCH p = (n:N)-[q]->(o)-[r*0..1]-() WHERE n.i < 60"
        f" WITH n, coalesce({value}, n.none) AS v,"
        f" coalesce({element}, n.none) AS x ORDER BY id(q), id(r[0])"
    )


ELEMENTS = ["n.i % 7", "n.k", "n.f", "n.s", "n.m", "n.d", "n", "[n.i % 5, n.s]", "{a: n.i % 9}"]
SOURCES = [
    *(collected(element, groups) for element in ELEMENTS for groups in (4, 37)),
    *(computed(f"[{element}, n.k]", element) for element in ELEMENTS),
    *(computed(f"n.{key}", "n.k") for key in "lemd"),
    computed("[y IN range(0, n.i % 4 * 9) | CASE WHEN y <> 20 THEN y END]", "n.f"),
    computed("CASE n.i % 3 WHEN 0 THEN [n.k] WHEN 1 THEN range(n.i % 4, 0, -2) END", "n.k"),
    computed("CASE WHEN n.i % 3 > 0 THEN {b: n.s, a: n.f, c: [n.k]} END", "'a'"),
    computed("CASE WHEN n.i > 50 THEN {a: n.k, b: 1} ELSE {b: 1, a: n.f} END", "n.s"),
    computed("CASE WHEN n.i % 2 = 0 THEN n.d ELSE datetime('2020-04-01') END", "n.d"),
    computed("n {.k, a: n.d, k: n.s}", "n.s"),
    computed("split(n.s, ' ')", "n.s"),
    computed("labels(n)", "'D'"),
    computed("keys(n)", "'k'"),
    computed("[(n)-->(o) | o.i % 4]", "n.k"),
    walked("r", "q"),
    walked("p", "q"),
    walked("nodes(p)", "o"),
    walked("relationships(p)", "q"),
]
EXPRESSIONS = [
    *("v", "size(v), isEmpty(v)", "v[0], v[-1], v[n.k], v[null]", "v[x]", "v.a, v['b'], v {.a}"),
    *("head(v), last(v), tail(v), reverse(v)", "v[1..], v[..n.k], v[n.k..-1]", "keys(v)"),
    *("v + v, v + x, x + v, v + [1]", "v || [x]", "v || x", "v = v, v <> [x, n.k], v = {a: x}"),
    *("x <= v <= v", "x IN v, n.f IN v, null IN v", "v IN [[1, 1], [2, 0], {a: 1}]"),
    *("v IN [[1, 1], [2, 0.0], null]", "v IN [[1, null], [2, 0]]", "v IN [x, v]", "length(v)"),
    "[y IN v WHERE y <> x], [y IN v | [y, n.i]], [y IN v[..3] | [z IN v[..3] WHERE z = y]]",
    "all(y IN v WHERE y > x), any(y IN v WHERE y = x), none(y IN v WHERE y = x)",
    "any(y IN v WHERE n.k = y.k), none(y IN v WHERE y.a = n.f)",
    "[y IN v | [y, n.f]], [y IN v | [y, x]], apoc.coll.toSet([y IN v | y])",
    "reduce(t = 0, y IN v | CASE WHEN y > x THEN t + 1 ELSE t END)",
    "reduce(t = [], y IN v | t + [y, n.i]), reduce(t = [], y IN v | [y] + t)",
    "single(y IN v WHERE y = x)",
    "reduce(t = 0, y IN v | t + y)",
    "reduce(t = n.f, y IN v | t + y - n.i)",
    "reduce(t = x, y IN v | CASE WHEN y > t THEN y ELSE t END), reduce(t = [], y IN v | t + y)",
]
USES = [
    "UNWIND v AS y RETURN n.i, y",
    "RETURN v, count(*), collect(x)",
    "RETURN n.i ORDER BY v DESC",
    "RETURN n.i ORDER BY v LIMIT 50",
    "RETURN n.i % 2, collect(DISTINCT v), min(v), max(v), count(v)",
    "WITH * WHERE n.i % 20 = 3 RETURN collect({v: v})",
    *(f"RETURN {expression}" for expression in EXPRESSIONS),
]


@pytest.mark.sampled(7)
@pytest.mark.parametrize(
    ("step", "first"),
    [
        (37, 0),
        (5, 1),
        pytest.param(1, 0, marks=pytest.mark.slow),
    ],
)
@pytest.mark.parametrize("use", USES)
def test_columns_give_what_single_values_give(use, step, first):
    for source in SOURCES[(first + USES.index(use)) % step :: step]:
        check(f"{source} {use}")


LIST_FUNCTIONS = [
    "coll.distinct(v), coll.sort(v), coll.min(v), coll.max(v), collections.max(v)",
    *(f"apoc.coll.{name}(v)" for name in ("avg", "sum", "min", "sort", "containsDuplicates")),
    *(f"apoc.coll.{name}(v, v[1..3] + x)" for name in ("union", "subtract", "intersection")),
    "apoc.coll.removeAll(v, [1, 2]), apoc.coll.containsAll(v, [x]), apoc.coll.contains(v, x)",
]


@pytest.mark.parametrize("calls", LIST_FUNCTIONS)
@pytest.mark.parametrize(
    "element",
    ["y % 4", "[0.0, -0.0, 0.1, 1.0][y % 4]", "'s' + y % 3", "n", "y > 9", "n.f * y", "n.k"],
)
def test_functions_of_plain_lists_give_what_single_calls_give(calls, element, monkeypatch):
    monkeypatch.setattr(plain_lists, "_PIECE_ELEMENTS", 64)
    listed = f"[y IN range(n.i, n.i + n.i % 7 - 1) | {element}]"
    check(f"{computed(listed, f'[y IN [n.i / 2] | {element}][0]')} RETURN {calls}")


@pytest.mark.parametrize(
    "calls", [*LIST_FUNCTIONS, "apoc.node.degree(n, 'R>|R'), apoc.node.degree.in(n)"]
)
def test_a_function_of_a_column_is_not_called_for_each_row(calls):
    text = f"{computed('range(0, n.i % 5)', 'n.i % 3')} RETURN {calls}"
    expected = answer(text, 1)
    with patch.object(CallNode, "_row_by_row", None):
        assert answer(text, ROWS) == expected


@pytest.mark.parametrize("key", ["n.k", "n.s", "n.m"])
@pytest.mark.parametrize(
    "table", ["[5, 7, null]", "[[1], 'a']", "[]", "{a: 1, `b a`: 2.0}", "null"]
)
def test_rows_look_values_up_in_a_constant(table, key):
    check(f"MATCH (n:N) RETURN {table}[{key}]")


@pytest.mark.parametrize("keys", ["a.d = b.d", "a.f = b.f", "a.f = b.k AND a.d = b.d"])
def test_a_join_by_dates_or_floats_finds_the_equal_pairs(keys):
    text = "MATCH (a:N), (b:N) {} WHERE " + keys + " RETURN a.i, b.i ORDER BY a.i, b.i"
    assert answer(text.format(""), CHUNK) == answer(text.format("WITH * SKIP 0"), CHUNK)


@pytest.mark.parametrize("sign", ["=", "+="])
@pytest.mark.parametrize("value", ["n.k", "n.d", "n.m", "[n.i, 1]", "n", "{a: n.i}"])
def test_a_column_of_maps_is_written_like_single_maps(sign, value):
    check(
        f"MATCH (n:N), (o:N {{i: n.i / 3}}) WITH o, {{z: n.s, k: {value}, i: n.i}} AS m"
        f" ORDER BY n.i SET o {sign} m RETURN o.z, o.k, o.i, o.f"
    )


@pytest.mark.parametrize("item", ["n.i = o", "n += {i: o}"])
def test_a_node_that_was_not_found_removes_a_property(item):
    text = f"MATCH (n:N) OPTIONAL MATCH (n)-[:NONE]->(o) SET {item} RETURN count(n.i)"
    assert graph().fork(CHUNK).value(text) == 0


def test_a_constant_list_is_searched_once_for_each_repeated_value():
    text = "UNWIND range(1, 1000) AS i RETURN sum(toInteger(apoc.coll.contains([1, 2], i % 10)))"
    with patch.object(plain_lists, "_as_python_lists", None):
        assert Graph().value(text) == 200


@pytest.mark.parametrize("seed", range(6))
def test_the_radix_sort_is_stable(seed):
    rng = np.random.default_rng(seed)
    choices = [
        [True, False],
        [5],
        [0, -1, 2**63 - 1, -(2**63)],
        [0.0, -0.0, -np.inf, -1.5, -2.0, 1e300],
    ]
    keys = [rng.choice(choices[each], 700) for each in rng.permutation(4)[: seed + 1]]
    assert (stable_order(keys) == np.lexsort(keys[::-1])).all()


@pytest.mark.parametrize("where", ["true", "n:D AND size(keys(n)) = 8"])
def test_all_properties_as_columns_are_those_of_single_entities(where):
    maps = "properties(n), n {i: 1, z: 2, .*, k: 3}"
    check(f"MATCH (n:N) WHERE {where} UNWIND range(1, 5) AS j WITH n ORDER BY j, n.i RETURN {maps}")


def test_a_few_rows_do_not_keep_the_elements_of_their_chunk():
    lists = ListVector.of_elements(np.full(1_000, 2), Vector.of(Kind.INT, range(2_000)))
    assert lists.take(np.array([7])).table.elements.to_list() == [14, 15]


@pytest.mark.parametrize(
    "text",
    [
        "WITH n.i % 2 AS g, collect({n: n, at: n.d}) AS l UNWIND l AS m RETURN max(m.at).year",
        "WITH collect(n.d) AS l UNWIND range(1, 70) AS k RETURN count(l[k - 1] < l[k])",
        "WITH collect(n) AS l UNWIND l + tail(l) AS n RETURN count(n IN l[..50]), count(n IN l)",
        "RETURN count(DISTINCT [n.k, n.s, n.d]), count(DISTINCT {a: labels(n), b: keys(n)})",
        "WITH n ORDER BY [n.s, n.d], split(n.s, ' ') SKIP 5 RETURN sum(n.i)",
        "RETURN count([n.i, n.i % 7] IN [i IN range(0, 50) | [i, i]]), count([n.k] = [1])",
        "RETURN sum(reduce(t = 1, x IN [y IN range(0, n.i) WHERE y > 3] | t * x % 11))",
        "MATCH p = (n)-[*2]-() RETURN count(any(x IN nodes(p) WHERE x.d > n.d))",
        "MATCH (n)-[*0..1]-()--(o) RETURN sum(n.i * o.i)",
        "WHERE datetime('2020-02-01') <= n.d < datetime('2021-01-01') RETURN count(*)",
        "RETURN max(CASE WHEN n.k > 0 THEN n.d ELSE datetime('2020-02-01') END).year",
        "RETURN max(datetime({epochMillis: n.i}) + duration({days: n.i})).day",
        "RETURN max(datetime(toString(2000 + n.i) + '-01-01T10:00')).year",
    ],
)
def test_no_object_is_made(text):
    text = f"MATCH (n:N) {text}"
    expected = answer(text, 1)
    with patch.object(NestedVector, "data", None), patch.object(TemporalVector, "data", None):
        assert [repr(graph().run(text))] == expected


@pytest.mark.parametrize("body", ["[t, t]", "{a: t, b: t}", "[y IN [1] | t]"])
def test_deep_values_keep_their_limit(body):
    text = f"UNWIND range(1, 32) AS i RETURN reduce(t = i, x IN range(1, 210) | {body})"
    with pytest.raises(GraphError, match="nests more than"):
        Graph().run(text)


def test_a_comprehension_of_constants_is_computed_once():
    text = "MATCH (n:N) WHERE n.i + 0 IN [i IN range(0, 9) | 2 * i] RETURN count(*)"
    with patch.object(
        ComprehensionNode, "evaluate", autospec=True, side_effect=ComprehensionNode.evaluate
    ) as run:
        assert graph().fork(CHUNK).value(text) == 10
    assert [call.args[1].length for call in run.call_args_list] == [1]


@pytest.mark.parametrize(
    ("owner", "method", "text"),
    [
        (Root, "node_properties", "UNWIND l AS n WITH n {.*} AS m RETURN sum(m.i)"),
        (Root, "nodes", "UNWIND l AS n RETURN sum(properties(n).i)"),
        (ReduceNode, "_step", "RETURN size(reduce(t = [], n IN l | t + range(1, n.i)))"),
        (
            ReduceNode,
            "_step",
            "RETURN reduce(t = 0, n IN l | CASE WHEN n:N THEN t + n.i ELSE t END)",
        ),
    ],
)
def test_no_step_is_taken_for_each_element(owner, method, text):
    many = Graph("UNWIND range(1, 40) AS i CREATE (:N {i: i})")
    with patch.object(owner, method, None):
        assert many.value(f"MATCH (n:N) WITH collect(n) AS l {text}") == 820


def test_few_values_that_are_no_members_are_looked_up():
    text = (
        "UNWIND range(1, 5000) AS i RETURN sum(toInteger([i, 1] IN [j IN range(1, 50) | [j, 1]]))"
    )
    with patch.object(
        _ElementIndex, "_groups", autospec=True, side_effect=_ElementIndex._groups
    ) as looked_up:
        assert Graph().value(text) == 50
    assert 0 < sum(len(call.args[1]) for call in looked_up.call_args_list) < 1000


SEEN = "size([m IN $l WHERE m.k >= 0])"


@pytest.mark.parametrize(
    "inner",
    [
        f"UNWIND $l AS n SET n.k = {SEEN}",
        f"UNWIND $l AS n CALL (n) {{ SET n.k = {SEEN} }}",
        f"UNWIND $l AS n CALL (n) {{ SET n.k = {SEEN} WITH n MATCH (o {{k: 7}}) SET o.j = 1 }}",
        f"FOREACH (n IN $l | SET n.k = {SEEN})",
        f"WITH l[0] AS a, l[1] AS b, l[2] AS c SET a.k = 0, b.k = {SEEN}, c.k = {SEEN}",
        "UNWIND $l AS n WITH n, $l[0] AS a, $l[1] AS b"
        " CALL (n, a, b) { WITH coalesce(b.k, a.k, -1) + 1 AS k SET n.k = k }",
        "UNWIND $l AS n CALL (n) { CALL apoc.cypher.doIt('SET n.k = k RETURN 1 AS x',"
        f" {{n: n, k: {SEEN}}}) YIELD value RETURN value }} RETURN 1 AS x",
    ],
)
def test_entities_in_the_parameters_of_an_inner_statement_show_earlier_writes(inner):
    three = Graph("CREATE (), (), ()")
    three.run(
        "MATCH (n) WITH collect(n) AS l CALL apoc.cypher.doIt($q, {l: l}) YIELD value RETURN 1",
        q=inner,
    )
    assert three.column("MATCH (n) RETURN n.k") == [0, 1, 2]


@pytest.mark.parametrize("rows", [3, 20])
@pytest.mark.parametrize(
    "write",
    [
        "SET n.k = $n.k + 1",
        "CALL (n) { WITH properties($n).k AS k SET n.k = k + 1 }",
        "SET n.k = CASE WHEN i IN [$n.k + 1] THEN i END",
    ],
)
def test_a_property_of_an_inner_statements_parameter_is_no_constant(write, rows):
    one, inner = Graph("CREATE ({k: 0})"), f"UNWIND range(1, {rows}) AS i {write}"
    one.run("MATCH (n) CALL apoc.cypher.doIt($q, {n: n}) YIELD value RETURN 1", q=inner)
    assert one.column("MATCH (n) RETURN n.k") == [rows]


@pytest.mark.parametrize(
    "test",
    ["= $n.s", "IN [$n.s]", "STARTS WITH $n.s", "=~ $n.s", "<> replace(t.s, $n.s, '')"],
)
def test_strings_are_compared_with_the_latest_property_of_a_parameter(test):
    many = Graph("CREATE (:N)", "UNWIND range(1, 900) AS i CREATE (:T {s: ['a', 'b', 'b'][i % 3]})")
    inner = (
        "UNWIND ['a', 'b'] AS s CALL (s, n) { SET n.s = s WITH n MATCH (t:T)"
        f" RETURN sum(toInteger(t.s {test})) AS c }} RETURN c"
    )
    outer = "MATCH (n:N) CALL apoc.cypher.doIt($q, {n: n}) YIELD value RETURN value.c"
    assert many.column(outer, q=inner) == [300, 600]


def test_entities_of_a_parameter_run_together_in_writes_that_nobody_reads(monkeypatch):
    monkeypatch.setattr(
        "rayft.graph.cypher.operators.writes.generated_rows.GeneratedRows.run", None
    )
    two = Graph("CREATE ({k: 0}), ({k: 1})")
    two.run(
        "MATCH (n) WITH collect(n) AS l CALL apoc.cypher.doIt($q, {l: l}) YIELD value RETURN 1",
        q="UNWIND $l AS n SET n.j = size($l) WITH n CALL (n) { CREATE (n)-[:R]->(:Log {of: n.k}) }",
    )
    assert two.column("MATCH (n:Log) RETURN n.of") == [0, 1]


@pytest.mark.parametrize(
    "expression",
    [
        "date({year: 2000 + i, month: 1 + i * i % 12}), datetime({year: 1970 + i})",
        "localdatetime({year: 2000, month: 2, day: 29, hour: i * i % 24, minute: 7})",
        "datetime({epochMillis: i * 98765432101}), datetime({epochSeconds: i * 7777})",
        "duration({years: i, weeks: -i, days: 3, hours: i % 3, milliseconds: -777 * i})",
        "date({year: 2000 + i, month: 2, day: 29})",
        "date({year: 2000 + i, day: 2})",
        "date({year: 2000 + i, month: 1, day: 2, hour: 1})",
        "toString(date({year: i})), duration({days: CASE WHEN i > 0 THEN i END})",
        "split('aa' + i % 3 + 'a', 'aa'), range(i, -i, 7), range(i, null), range(0, 9, i + 99)",
        "range(0, 9, i)",
        "reduce(t = 9223372036854775800, x IN [i, i, i, -i, -i, -i] | t + x)",
    ],
)
def test_columns_of_numbers_become_the_same_dates_and_lists(expression):
    check(f"UNWIND range(-20, 19) AS i RETURN {expression}")


def test_repeated_words_are_joined_by_their_codes():
    texts = [f"a{i % 3} b{i % 5}" for i in range(600)]
    text = "UNWIND $texts AS text UNWIND split(text, ' ') AS word RETURN word + 1 + '/' + word"
    assert Graph().column(text, texts=texts) == [f"{w}1/{w}" for t in texts for w in t.split()]


def test_the_rows_of_a_part_keep_their_form():
    days = parsed_cells([None, *(f"{2000 + i}-01-01" for i in range(39))], TemporalType.DATE)
    maps = MapVector([days, Vector.of(Kind.NODE, range(40))], ("at", "n"), np.arange(40) % 7 > 0)
    lists = ListVector.of_elements(np.array([37, 0, 3]), maps, np.array([True, True, False]))
    lists = lists.take(np.array([2, 0, 1, 0]))
    sent = msgpack.encode(pack_chunk(Chunk({"l": lists}, 4)))
    found = unpack_chunk(msgpack.decode(sent, type=PackedChunk)).columns["l"]
    assert found.to_list() == lists.to_list()
    assert type(found.elements().get("at")) is TemporalVector


@pytest.mark.parametrize(
    "call",
    ["left(toString(d), 7)", "toString(d)", "apoc.date.format(k, 'd')", "toStringOrNull(k - 3)"],
)
def test_a_function_is_called_once_for_a_date_or_integer_that_repeats(call):
    text = (
        "UNWIND range(1, 1000) AS i WITH CASE WHEN i % 7 > 0 THEN i % 5 END AS k"
        " WITH k, CASE WHEN k > 0 THEN date('1969-12-29') + duration({days: k}) END AS d"
        f" RETURN {call}"
    )
    expected = answer(text, CHUNK)
    plain = CallNode._row_by_row
    with patch.object(CallNode, "_row_by_row", autospec=True, side_effect=plain) as by_rows:
        assert answer(text, 1000) == expected
    assert len(expected) == 1000
    assert 0 < sum(each.args[2] for each in by_rows.call_args_list) < 50
