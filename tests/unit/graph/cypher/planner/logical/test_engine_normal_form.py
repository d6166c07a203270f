"""The logical rewrites and memos keep errors, guards and limits as they are."""

import pytest

from rayft.graph.authorization.privileges import Restrictions, privileges
from rayft.graph.authorization.restricted.view import RestrictedRoot
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.cypher.operators import memoize
from rayft.graph.cypher.planner.samples import Sample
from rayft.graph.engine import Engine
from rayft.graph.errors import CypherTypeError, GraphError
from tests.queries.randomized.settings import always_counting, always_memoizing
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")


@pytest.fixture
def graph():
    return Graph(
        "CREATE INDEX FOR (b:B) ON (b.id)",
        "UNWIND range(0, 9) AS i CREATE (:A {k: i})-[:R]->(:B {id: i, k: i})",
    )


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (a:A) WITH a, 1 / a.k AS unread RETURN count(*)",
        "MATCH (a:A) WITH count(*) AS n, collect(1 / a.k) AS unread RETURN n",
        "MATCH (a:A) WITH a ORDER BY 1 / a.k RETURN count(*)",
        "MATCH (a:A) RETURN size([(a)-->(b) | 1 / b.k])",
        "MATCH (a:A) CALL (a) { MATCH (a)-->(b) RETURN 1 / b.k AS unread } RETURN count(*)",
        "MATCH (a:A) WITH a.k AS k WITH k.x AS unread RETURN count(*)",
        "MATCH (a:A) DETACH DELETE a WITH a.k AS unread RETURN count(*)",
        "WITH 1 / $zero AS x MATCH (n:None {k: x}) RETURN n",
    ],
)
def test_an_unread_value_still_fails(graph, text):
    with pytest.raises(GraphError):
        graph.run(text, zero=0)


@pytest.mark.parametrize(
    "rest",
    [
        "WITH a MATCH (a)-->(b:B {id: 0}) WHERE 1 / b.k > 0",
        "WITH a MATCH (a)-->(b:B {id: 0}) WITH b WHERE 1 / b.k > 0",
        "CALL (a) { MATCH (a)-->(b:B {id: 0}) WHERE 1 / b.k > 0 RETURN b }",
        "MATCH (a)-[*1..2]->(b:B {id: 0}) WHERE 1 / b.k > 0",
        "MATCH (a)-[*2]->(b:B {id: 0}) WHERE 1 / b.k > 0",
        "MATCH (a)-[*2]->(c) MATCH (c)-->(b:B {id: 0}) WHERE 1 / b.k > 0",
    ],
)
def test_an_earlier_condition_still_guards_a_later_one(graph, rest):
    assert graph.run(f"MATCH (a:A) WHERE a.k > 90 {rest} RETURN b") == []


@pytest.mark.parametrize("policy", [ALWAYS, NEVER])
@pytest.mark.parametrize("end", ["RETURN b", "SET b.seen = true"])
@pytest.mark.parametrize("value", ["1 / $zero", "date('never')"])
@pytest.mark.parametrize(
    "rest",
    [
        "WITH a MATCH (a)-->(b:B {id: @})",
        "MATCH (a)-[*1..2]->(b:B {id: @})",
        "CALL (a) { MATCH (a)-->(b:B {id: @}) RETURN b }",
        "OPTIONAL MATCH (a)-->(b:B) WITH * WHERE b.id = @",
        "WITH a AS b WHERE EXISTS { (b)-->(:B {id: @}) }",
    ],
)
def test_an_invalid_constant_fails_only_if_a_row_reaches_it(graph, rest, value, end, policy):
    graph.engine = Engine()
    graph.engine.code_generation = policy
    text = f"MATCH (a:A) WHERE a.k > $k {rest.replace('@', value)} {end}"
    assert graph.run(text, k=90, zero=0) == graph.run(f"PROFILE {text}", k=90, zero=0) == []
    with pytest.raises(GraphError):
        graph.run(text, k=0, zero=0)


@pytest.mark.parametrize("pattern", ["(a:A)-->(b:B)", "(a:A), (b:B {k: a.k})"])
@pytest.mark.parametrize(("guard", "divisor"), [("a", "b"), ("b", "a")])
def test_a_condition_guards_a_later_one_in_any_order_of_joins(graph, pattern, guard, divisor):
    text = f"MATCH {pattern} WHERE {guard}.k > $k AND 4 / {divisor}.k = 2 RETURN a.k"
    assert graph.column(text, k=0) == [2]
    with pytest.raises(GraphError, match="zero"):
        graph.run(text, k=-1)


@pytest.mark.parametrize("node", ["{k: 1 / a.k} WHERE a.k <> 0", "{k: 0 + 1} WHERE 1 / a.k = 1"])
def test_the_map_and_the_condition_of_a_node_guard_each_other(graph, node):
    assert graph.column(f"MATCH (a:A {node}) RETURN a.k") == [1]


@pytest.mark.parametrize(
    "call", ["CALL apoc.cypher.run", "CREATE (n) WITH n CALL apoc.cypher.doIt"]
)
def test_a_statement_within_another_keeps_its_guards(graph, call):
    inner = "MATCH (a:A) WHERE a.k > $k WITH a MATCH (a)-->(b:B {id: 1 / $zero}) RETURN b"
    text = f"{call}($inner, {{k: $k, zero: 0}}) YIELD value RETURN value"
    assert graph.run(text, inner=inner, k=90) == []
    with pytest.raises(GraphError, match="zero"):
        graph.run(text, inner=inner, k=0)


def test_a_statement_that_has_written_does_not_run_again(graph):
    with pytest.raises(GraphError, match="zero"):  # a second run would divide by 1
        graph.run("MATCH (a:A {k: 1})-->(b) SET b.k = b.k + 1 RETURN 1 / (b.k - 2)")


@pytest.mark.parametrize("between", ["AND", "WITH a WHERE"])
def test_a_condition_on_a_parameter_still_guards_its_use(graph, between):
    text = f"MATCH (a:A) WITH a WHERE $n <> 0 {between} 0 < a.k < 1 / $n RETURN a"
    assert graph.run(text, n=0) == []


@pytest.mark.parametrize("between", ["WITH a", "CALL (a) { MATCH (a)--() RETURN 1 AS one }"])
def test_a_condition_that_raises_sees_all_its_rows(graph, between):
    check = "apoc.util.validatePredicate(a.k = 3, 'Forbidden', [])"
    with pytest.raises(GraphError, match="Forbidden"):
        graph.run(f"MATCH (a:A) WHERE {check} {between} MATCH (a)-->(b:B {{id: 0}}) RETURN b")


@pytest.mark.parametrize("room_bytes", [100, 6_000, 1 << 20])
def test_a_memo_of_any_size_gives_the_same_rows(monkeypatch, room_bytes):
    graph = Graph(chunk_rows=8)
    graph.engine = Engine()
    graph.engine.code_generation = NEVER
    monkeypatch.setattr(memoize, "_BYTES_MAX", room_bytes)
    keys = [i * i % 151 for i in range(300)]
    text = "UNWIND $keys AS k CALL (k) { UNWIND range(1, k % 9) AS j RETURN k * j AS v } RETURN v"
    with always_memoizing():
        assert "Memoize" in str(graph.result(f"EXPLAIN {text}", {"keys": keys}).plan)
        assert graph.column(text, keys=keys) == [k * j for k in keys for j in range(1, k % 9 + 1)]


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (a:A {k: 1}), (b:B {k: 2}) WITH a WITH head([(a)-->(b) | b]).k AS k RETURN k",
        "MATCH (a:A {k: 1}) WITH a, head([(a)-->(b) | b]).k AS k MATCH (a), (b:B {k: 2}) RETURN k",
        "MATCH (a:A) WITH a AS x WITH x WHERE any(a IN [1] WHERE a = x.k) RETURN x.k",
        "MATCH (a:A) WITH a AS x WHERE any(a IN [1] WHERE a = x.k) RETURN x.k",
        "MATCH (a:A) WITH a.k AS k WHERE any(k IN [1] WHERE k = a.k) RETURN k",
        "MATCH (a:A) WITH DISTINCT a.k AS k WHERE any(a IN [a.k] WHERE a = 1) RETURN k",
        "MATCH (a:A {k: 2}), (b:B {k: 1}) WITH a.k AS k, [a IN collect(b) | a.k] AS l RETURN l[0]",
        "MATCH (a:A {k: 1}) WITH a.k AS k, [x IN collect(a) | a.k] AS l RETURN l[0]",
        "UNWIND [1, 2] AS x WITH x, -x AS y WITH x AS y, y AS z, count(*) AS n ORDER BY y LIMIT 1"
        " RETURN y",
        "WITH {k: 1} AS a, {k: 2} AS b WITH b AS a, a.k AS k WHERE a.k = 2 RETURN k",
        "MATCH (a:A {k: 1})-->(b) WITH b AS a, id(a) AS i WHERE id(a) <> i RETURN a.k",
        "WITH 0 AS a, 5 AS b, 1 AS c WITH DISTINCT b AS a, a + c AS k WHERE a + c > 0 RETURN k",
        "MATCH (a:A {k: 1}) WITH a, a.k AS b, count(*) * COUNT { (a)-->(b) } AS n RETURN n",
        "MATCH (a:A {k: 1}) CALL (a) { WITH 0 AS z RETURN *, COUNT { (a)-->() } AS n } RETURN n",
        "WITH count(*) AS n WHERE EXISTS { MATCH (a) WITH count(*) AS m WHERE m > 1 RETURN m }"
        " RETURN n",
        "MATCH (a:A {k: 1})-->() WITH a, count(*) AS n"
        " WHERE EXISTS { MATCH (a)-->(b) WITH b SKIP 0 RETURN b } RETURN n",
        "MATCH (a:A {k: 1}) WITH DISTINCT a.k AS k WHERE EXISTS { RETURN [a IN [k] | a] } RETURN k",
        "MATCH (a:A {k: 1}) RETURN reduce(n = 0, x IN [a] | n + size([y IN [x] WHERE (y)-->()]))",
        "MATCH (a:A {k: 1})"
        " RETURN [x IN [a] | COUNT { CALL { WITH x MATCH (x)-->(b) RETURN b } RETURN b }][0]",
    ],
)
def test_a_name_keeps_its_meaning_beside_an_equal_one(graph, text):
    assert graph.column(text) == [1]


def test_an_unread_item_still_groups_by_what_a_subquery_imports(graph):
    inner = "MATCH (a)-->({k: 1}) WITH count(*) AS n, [a, count(*)] AS unread RETURN n"
    assert graph.column(f"MATCH (a:A) CALL (a) {{ {inner} }} RETURN n") == [1]


@pytest.mark.parametrize(
    "check", ["apoc.util.validatePredicate(#, 'No', [])", "assert(NOT #, 'No')"]
)
@pytest.mark.parametrize(
    ("rest", "refused"),
    [
        ("WHERE @ WITH a WHERE id(a) = -1", "a.k = 3"),
        ("WITH a WHERE @ WITH a WHERE id(a) = -1", "a.k = 3"),
        ("WITH a, @ AS ok WHERE id(a) = -1", "a.k = 3"),
        ("WITH a, @ = true AS unread", "true"),
    ],
)
def test_no_rewrite_takes_rows_from_an_assertion(graph, check, rest, refused):
    with pytest.raises(GraphError, match=": No"):
        graph.run(f"MATCH (a:A) {rest} RETURN a".replace("@", check.replace("#", refused)))


@pytest.mark.parametrize(
    "rest", ["*]->(:End) WHERE", "*2..]->() WHERE NOT 0 IN [r IN s | r.x] AND"]
)
@pytest.mark.parametrize("value", ["s[i].x / s[i + 1].x", "size(range(1, 3, s[i + 1].x))"])
def test_steps_that_belong_to_no_match_raise_no_error(rest, value):
    graph = Graph("CREATE (:A)-[:R {x: 4}]->(b)-[:R {x: 2}]->(:End), (b)-[:R {x: 0}]->()")
    test = f"all(i IN range(0, size(s) - 2) WHERE s[i].x > s[i + 1].x AND {value} = 2)"
    assert graph.column(f"MATCH (a:A) WITH a SKIP 0 MATCH (a)-[s{rest} {test} RETURN 1") == [1]


@pytest.mark.parametrize("policy", [ALWAYS, NEVER])
@pytest.mark.parametrize(
    "test",
    [
        "all(i IN range(0, size(s) - 2) WHERE s[i].x - s[i + 1].x = 2)",
        "all(i IN range(0, length(p) - 1) WHERE abs(nodes(p)[i].x) < abs(nodes(p)[i + 1].x))",
        "allReduce(left = 7, r IN s | left - r.x, left > 0)",
    ],
)
def test_a_value_of_a_wrong_type_fails_only_on_a_path_that_matches(test, policy):
    graph = Graph(
        "CREATE (:A {x: 1})-[:R {x: 4}]->(b {x: 2})-[:R {x: 2}]->({x: 3, end: 1}),"
        " (b)-[:R {x: 9}]->({x: 0, end: 1}), (b)-[:R {x: 'x'}]->({x: 'x', end: 2})"
    )
    graph.engine = Engine()
    graph.engine.code_generation = policy
    text = f"MATCH (a:A) WITH a SKIP 0 MATCH p = (a)-[s*]->(z {{end: $e}}) WHERE {test} RETURN z.x"
    assert graph.column(text, e=1) == [3]
    with pytest.raises(CypherTypeError):
        graph.run(text, e=2)


def test_unwind_keeps_the_elements_of_a_list_together(graph):
    graph.engine = Engine()
    graph.engine.code_generation = NEVER
    text = "UNWIND [5, 3] AS i MATCH (b:B {id: i}) UNWIND [(b)-[*0..1]-(n) | n] AS n RETURN i"
    assert graph.column(text) == [5, 5, 3, 3]


def test_a_memo_reports_an_undefined_variable(graph):
    with always_memoizing(), pytest.raises(GraphError, match="`a` not defined"):
        graph.run("MATCH (a:A) RETURN a.k, count(*) + COUNT { (b:B) WHERE b.k = a.k }")


def test_an_estimate_does_not_depend_on_hidden_values():
    rights = Restrictions(privileges("ALL") | privileges("MATCH", labels=("Secret",), denied=True))
    found = set()
    for hidden in ("1", "x" * 2_000_000):
        graph = Graph("UNWIND range(1, 200) AS i CREATE (:A {k: toString(i % 70)})")
        graph.run("CREATE (:Secret {k: $k})", k=hidden)
        view = RestrictedRoot(BlockStore().reopened(graph.root), rights)
        found.add(Sample(view).values("node", "A", "k"))
    assert len(found) == 1


@pytest.mark.parametrize(
    "value", ["i", "0.1", "1e308", "4611686018427387904", "[1, 1.0][i % 2]", "duration({days: i})"]
)
def test_the_averages_of_several_branches_merge_exactly(value):
    graph = Graph(
        "CREATE (a:A), (b:A) WITH * UNWIND [0, 1, 3, 7] AS n CREATE (a)-[:R]->(c)<-[:R]-(b)"
        f" FOREACH (i IN range(1, n) | CREATE (c)-[:S]->({{v: {value}}}))"
    )
    text = "MATCH (a:A)-[:R]->(c) OPTIONAL MATCH (c)-[:S]->(o) @ WITH a, avg(o.v) AS v RETURN v"
    listed = graph.column(text.replace("@", "WITH * SKIP 0"))
    graph.engine, text = Engine(), text.replace("@", "")
    with always_memoizing():
        assert "avg_of_means" in str(graph.result(f"EXPLAIN {text}").plan)
        assert graph.column(text) == listed


@pytest.mark.parametrize("step", ["-[*1..2]->", "-[*2..3]-", "<-[:R*..3]-"])
@pytest.mark.parametrize(
    "text",
    [
        "MATCH (a)@(b) RETURN count(b)",
        "MATCH (a)@(b) WHERE b.k > 0 RETURN a.k, count(*), avg(a.k)",
        "MATCH (a)@(b) RETURN b.k, count(DISTINCT b), sum(b.k)",
        "MATCH (a) RETURN a.k, COUNT { (a)@() }",
        "MATCH (a) CALL (a) { MATCH (a)@() RETURN count(*) AS n } RETURN a.k, n",
    ],
)
def test_each_length_is_counted_with_loops_and_parallel_relationships(step, text):
    graph = Graph(
        "CREATE (a {k: 0})-[:R]->(b {k: 1})-[:R]->(b)-[:R]->(a)-[:R]->(b)-[:S]->({k: 2}), ({k: 3})"
    )
    listed = graph.run(text := text.replace("@", step))
    graph.engine = Engine()
    with always_counting():
        assert "Union" in str(graph.result(f"EXPLAIN {text}").plan)
        assert sorted(graph.run(text)) == sorted(listed)
