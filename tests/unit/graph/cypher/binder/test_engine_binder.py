"""A variable keeps its meaning and its value, whatever it is called and whatever is written."""

from unittest.mock import patch

import pytest

from rayft.graph.cypher.binder.clauses import bind
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.planner.access_paths.sort_keys import limited_sort_keys
from rayft.graph.cypher.planner.logical import pushdown
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph


@pytest.fixture(params=[ALWAYS, NEVER], ids=["generated", "operators"])
def graph(request):
    graph = Graph(
        "CREATE (:User {id: 1, team: 1}), (:User {id: 2, team: 1}), (:User {id: 3, team: 2})"
    )
    graph.engine = Engine()
    graph.engine.code_generation = request.param
    return graph


@pytest.mark.parametrize("value", ["$u.team", "$u['team']", "properties($u).team", "[$u][0].team"])
@pytest.mark.parametrize(
    "write",
    [
        "SET u.team = 2",
        "REMOVE u.team",
        "FOREACH (x IN [2] | SET u.team = x)",
        "CALL (u) { SET u.team = 2 }",
        "MERGE (v:User {id: 1}) ON MATCH SET v.team = 2",
        "CALL apoc.create.setProperty(u, 'team', 2) YIELD node",
    ],
)
def test_a_value_of_an_entity_in_a_parameter_is_read_before_a_later_write(graph, value, write):
    inner = f"WITH $u AS u, {value} AS old {write} WITH old MATCH (m:User {{team: old}}) RETURN m"
    call = "MATCH (u:User {id: 1}) CALL apoc.cypher.doIt($inner, {u: u}) YIELD value"
    assert graph.column(f"{call} RETURN value.m.id", inner=inner) == [2]


@pytest.mark.parametrize("rows", [1, 100])
@pytest.mark.parametrize("items", ["team: null, .*", ".*, team: null", ".*, team, .*"])
def test_an_entry_of_a_map_projection_replaces_a_property(graph, items, rows):
    text = f"MATCH (u {{id: 1}}) UNWIND range(1, $n) AS i WITH u, null AS team RETURN u {{{items}}}"
    assert graph.column(text, n=rows) == [{"id": 1, "team": None}] * rows


_LISTS = "UNWIND [[1, 2], [3, 9]] AS l WITH"
_LARGE = "size(l) AS total, [x IN l WHERE x > 5] AS l"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"{_LISTS} {_LARGE} WHERE size(l) > 0 RETURN l", [[9]]),
        (f"{_LISTS} DISTINCT {_LARGE} WHERE size(l) > 0 RETURN l", [[9]]),
        (f"{_LISTS} {_LARGE}, count(*) AS n WHERE size(l) > 0 RETURN l", [[9]]),
        (f"{_LISTS} {_LARGE} ORDER BY -size(l) RETURN l", [[9], []]),
        (f"{_LISTS} tail(l) AS l WHERE size(tail(l)) = 0 RETURN l", [[2], [9]]),
        ("UNWIND [1, 2] AS x RETURN -x AS x ORDER BY -x + 1", [-1, -2]),
        ("UNWIND [{k: {}}, {k: {k: 1}}] AS m WITH m.k AS m WHERE m.k IS NULL RETURN m", [{}]),
        (
            "WITH datetime('2020-01-01') AS d WITH d.year AS y, d + duration('P1Y') AS d"
            " WHERE d.year > y RETURN y",
            [2020],
        ),
        ("MATCH (u) WITH u.id AS n, u.missing AS u WHERE u.id > 2 RETURN n", []),
        # These mean the column: a whole key or item, and an aggregate.
        (
            "MATCH (u) WITH DISTINCT u.id = 1 OR u.x AS n"
            " WHERE false OR (u.id = 1 OR u.x) RETURN n",
            [True],
        ),
        ("UNWIND [1, 2] AS x RETURN -x AS x ORDER BY -x", [-2, -1]),
        ("MATCH (u) WITH u.team AS t, count(u) AS u ORDER BY count(u) + 1 RETURN t", [2, 1]),
        ("MATCH (u) RETURN u.id AS u ORDER BY u.id DESC", [3, 2, 1]),
        ("MATCH (u) WITH [[u.id]] AS l WITH head(l) AS l WHERE head(l) > 2 RETURN l", [[3]]),
    ],
)
def test_where_and_order_by_read_the_new_meaning_of_a_name(graph, text, expected):
    assert graph.column(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (a) WITH a.id AS a WITH max(a) AS a RETURN a",
        "MATCH (a) WITH count(a) AS n UNWIND [n] AS a WITH a RETURN *",
        "MATCH (a {id: 3}) RETURN a.id AS a UNION WITH [a IN [3] | a] AS a RETURN a[0] AS a",
        "CALL () { MATCH (a) RETURN count(a) AS a UNION UNWIND [3] AS a RETURN a } RETURN a",
        "WITH 1 AS a WITH a + 1 AS a CALL (a) { RETURN a AS b } IN TRANSACTIONS RETURN b + 1 AS a",
    ],
)
def test_columns_and_plans_show_the_names_of_the_text(graph, text):
    result = graph.result(text)
    assert (result.fields, result.rows()) == (("a",), [(3,)])
    assert r"\x1f" not in str(graph.result(f"EXPLAIN {text}").plan)


@pytest.mark.parametrize(
    ("rest", "message"),
    [
        ("CREATE (a)-[:R]->()", "`a`"),
        ("MERGE (a)-[:R]->()", "`a`"),
        ("RETURN reduce(n = 0, a IN [1] | COUNT { ({k: n}) })", "use a, but not n,"),
    ],
)
def test_an_error_shows_the_names_of_the_text(graph, rest, message):
    text = f"MATCH (a) WITH count(a) AS n OPTIONAL MATCH (a:None) {rest}"
    assert message in graph.error(text).message


def test_a_name_may_look_like_an_identity(graph):
    result = graph.result("WITH 1 AS a WITH a + 1 AS a WITH a, 3 AS `a\x1f1` RETURN *")
    assert (result.fields, result.rows()) == (("a", "a\x1f1"), [(2, 3)])


@pytest.mark.parametrize(
    ("inner", "rows"),
    [
        ("UNWIND [1, 1] AS i WITH * RETURN i", 2),
        ("MATCH () WITH DISTINCT * RETURN *", 1),
        ("MATCH () RETURN DISTINCT *", 1),
        ("MATCH (:None) WITH *, count(*) AS n RETURN n", 0),
    ],
)
def test_a_star_in_a_subquery_reads_no_variable_that_a_grouping_has_dropped(graph, inner, rows):
    start = "MATCH (u {id: 3}) WITH DISTINCT u.team AS t"
    assert graph.column(f"{start} WHERE COUNT {{ {inner} }} = {rows} RETURN t") == [2]
    assert graph.column(f"{start}, count(*) * COUNT {{ {inner} }} AS c RETURN c") == [rows]


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("RETURN a.k AS x ORDER BY x LIMIT 1", {"a.k"}),
        ("WITH b AS c RETURN c {.k} AS m ORDER BY m.k LIMIT 1", {"m.k", "c.k", "b.k"}),
        ("WITH a.k AS x, b WITH b.j AS x RETURN min(x)", {"b.j"}),
        ("RETURN a ORDER BY a.k", set()),
    ],
)
def test_a_limited_sort_key_belongs_to_its_variable(rest, expected):
    query = bind(parse(f"MATCH (a)-->(b) {rest}").parts[0], {})
    assert {f"{key.subject.name}.{key.key}" for key in limited_sort_keys(query)} == expected


def test_pushdown_takes_linear_work_in_a_chain_of_selections(graph):
    chain = "WITH x + 1 AS x WHERE x > 2 " * 30
    with patch.object(pushdown, "inlined", wraps=pushdown.inlined) as inlined:
        assert graph.value(f"MATCH (u:User) WITH u.id AS x {chain} RETURN sum(x)") == 65
    assert inlined.call_count < 100


@pytest.mark.parametrize(
    ("call", "rows"),
    [
        ("CALL (u) { UNWIND [1, 2] AS x RETURN DISTINCT x, 0 AS y }", 6),
        ("CALL (u) { RETURN 1 AS x UNION RETURN 2 AS x }", 6),
        ("CALL (u) { RETURN 1 AS x UNION ALL RETURN 1 AS x }", 6),
        ("CALL (u) { MATCH (u)-->(v) RETURN collect(v) AS x }", 3),
        ("CALL () { MATCH (v) RETURN v.id AS x ORDER BY x LIMIT 2 }", 6),
        ("OPTIONAL CALL (u) { MATCH (u)-->(v) RETURN v }", 3),
    ],
)
def test_a_subquery_whose_columns_are_unread_keeps_its_rows(graph, call, rows):
    assert graph.value(f"MATCH (u:User) {call} RETURN count(*)") == rows


_FIRST = "AS l WITH size(l) AS n, l[0] AS l"


@pytest.mark.parametrize(
    "text",
    [
        f"UNWIND [[1], ['abc'], [1, 2], [[], 1, 2, 3]] {_FIRST} ORDER BY -size(l)",
        f"UNWIND [[0.5], [1, 2]] {_FIRST} WHERE size(l) > 1",
        f"UNWIND [[0.5], [1, 2, 3]] {_FIRST} WHERE EXISTS {{ ({{team: size(l)}}) }}",
        f"UNWIND [[0.5], [1, 2]] {_FIRST} WHERE any(x IN [2] WHERE x = size(l))",
        "UNWIND [1, 20, 5] AS n WITH DISTINCT 10 / n AS n WHERE 10 / n < 2",
        "UNWIND [{k: [1]}, {k: []}, {k: {k: []}}] AS n WITH n.k AS n WHERE size(n.k) > 0",
        "MATCH (n) WITH n.id AS n ORDER BY -n.id",
        "MATCH (u) WITH COUNT { (u)--() } AS n, u.id AS u WHERE COUNT { (u)--() } = 0",
    ],
)
def test_a_part_that_fails_for_the_new_variables_fails_as_in_neo4j(graph, text):
    with pytest.raises(GraphError, match=r"(?i)type mismatch|expected|zero"):
        graph.run(f"{text} RETURN n")


@pytest.mark.parametrize(
    ("rest", "rows"),
    [
        ("UNWIND [1, 2] AS i CALL (u, i) { WITH * WHERE i = 1 AND u.id = 1 DELETE u }", 6),
        ("FOREACH (i IN [1, 2] | CREATE ({first: i < 2 AND u.id = 1}) DELETE u)", 3),
        ("CREATE (:B) DELETE u WITH u MATCH (b:B) UNWIND [] AS i WITH * WHERE u.id = b.id", 0),
        ("CREATE (:B) DELETE u WITH u MATCH (b:B) UNWIND [] AS i WITH * WHERE u.id < b.id", 0),
    ],
)
@pytest.mark.parametrize("has_index", [False, True])
def test_a_guarded_property_of_a_deleted_node_raises_no_error(graph, rest, rows, has_index):
    if has_index:
        graph.run("CREATE INDEX FOR (b:B) ON b.id")
    assert graph.value(f"MATCH (u:User) {rest} RETURN count(*)") == rows


@pytest.mark.parametrize("test", ["elementId(x) = old", "old = elementId(x)"])
def test_an_element_id_equals_its_older_form_on_either_side(graph, test):
    graph.root.database = "00000000-0000-0000-0000-000000000001"
    start = "MATCH (u {id: 2}) WITH u, toString(id(u)) AS old"
    assert graph.value(
        f"{start} RETURN [x IN [u] WHERE {test} | size(elementId(x)) - size(old)]"
    ) == [39]
