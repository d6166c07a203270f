"""SEARCH among the matches of a pattern, by plain text, and in several indexes."""

import numpy as np
import pytest
from msgspec.structs import replace

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.errors import GraphError
from rayft.graph.storage.search import fulltext, nearest
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="large data"), pytest.mark.randomized]

NEAR = "VECTOR INDEX places FOR [1, 0]"
AMONG = f"SEARCH b AMONG MATCHES ({NEAR} LIMIT 3) SCORE AS s"
WORDS = "FULLTEXT INDEX names FOR PLAIN TEXT"
CALL = "CALL rayft.search.nodes"


@pytest.fixture(scope="module")
def graph() -> Graph:
    """The lower an id, the nearer is its vector. Each id has routes to its multiples."""
    return Graph(
        "CREATE VECTOR INDEX places FOR (n:A) ON n.e"
        " OPTIONS {indexConfig: {`vector.dimensions`: 2}}",
        "CREATE VECTOR INDEX routes FOR ()-[r:R]-() ON r.e",
        "CREATE FULLTEXT INDEX names FOR (n:A) ON EACH [n.name]",
        "UNWIND range(2, 60) AS i CREATE (:A {id: i, e: [30, i], name: CASE i"
        " WHEN 40 THEN 'London Heathrow' WHEN 50 THEN 'Dallas/Fort Worth' ELSE 'Field' END})",
        "MATCH (a:A), (b:A) WHERE b.id > a.id AND b.id % a.id = 0"
        " CREATE (a)-[:R {id: b.id, e: b.e}]->(b)",
        "MATCH (a {id: 20}) SET a:Secret CREATE (a)-[:R]->(:A), (a)-[:R]->(:B {e: [1, 0]})",
    )


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("MATCH (a {id: 10})-[r]->(b) <>", [20, 30, 40]),
        ("MATCH ({id: 20})-->(b) <>", [40, 60]),
        ("MATCH ({id: 59})-->(b) <>", []),
        ("MATCH (b:Secret) <>", [20]),
        ("MATCH (b) WHERE b.id % 7 = 0 OR b.id = 9 <>", [7, 9, 14]),
        ("MATCH (b) WHERE b.id > 30 <> WHERE b.id % 2 = 0", [32, 34, 36]),
        ("MATCH ({id: 10})-->(b) <> WHERE s > 0.79 AND b.id > 20", [30, 40]),
        ("MATCH (b) WHERE EXISTS { (b)<--({id: 11}) } <>", [22, 33, 44]),
        ("MATCH p = ({id: 5})-[*2]->(b) <>", [20, 30, 30, 40, 40]),
        ("MATCH ({id: 5})-[*2]->(b) WITH DISTINCT b <>", [20, 30, 40]),
        ("MATCH ({id: 5})-[*]-(c) WITH DISTINCT c AS b WHERE b.id > 2 <>", [3, 4, 5]),
        ("MATCH ({id: 5})-[*]->(b) WITH DISTINCT b MATCH (b)<--({id: 3}) <>", [15, 30, 45]),
        ("UNWIND [9, 25, 25] AS i MATCH ({id: i})-->(b) WITH DISTINCT b, i <>", [18, 27, 36, 50]),
        ("OPTIONAL MATCH ({id: 59})-->(b) WITH DISTINCT b <>", []),
        (
            "MATCH ({id: 10})-[b]->() WITH DISTINCT b MATCH ()-[b]->() "
            + AMONG.replace("places", "routes"),
            [20, 30, 40],
        ),
        ("MATCH ({id: 7}) (()-->()){2} (b) <>", [28, 42, 42, 56, 56]),
        ("MATCH p = ANY SHORTEST ({id: 5})-->+(b) <>", [10, 15, 20]),
        ("MATCH ({id: 3})-->(b), ({id: 4})-->(b) <>", [12, 24, 36]),
        ("UNWIND [9, 25, 25] AS i MATCH ({id: i})-->(b) <>", [18, 27, 36, 50, 50]),
        ("UNWIND [59, 25] AS i OPTIONAL MATCH (a {id: i})-->(b) <>", [None, 50]),
        ("OPTIONAL MATCH ({id: 5})-[*2]->(b) <> WHERE s > 0.85", [20, 30, 30]),
        ("CREATE (:A {id: 1, e: [1, 0]}) MATCH (b) WHERE b.id <> 2 <>", [1, 3, 4]),
        (
            "MATCH (a {id: 40}) MATCH (a)<--(b)"
            " SEARCH b AMONG MATCHES (VECTOR INDEX places FOR a.e LIMIT 2) SCORE AS s",
            [20, 10],
        ),
        (f"MATCH (a {{id: 10}})-[b]->(c) {AMONG.replace('places', 'routes')}", [20, 30, 40]),
        (f"MATCH ({{id: 10}})-->(b) {AMONG.replace(NEAR, WORDS + ' $field')}", [20, 30, 60]),
        (
            "WITH 'heath* OR field' AS plain MATCH ({id: 20})-->(b)"
            " SEARCH b AMONG MATCHES (FULLTEXT INDEX names FOR plain LIMIT 3) SCORE AS s",
            [40, 60],
        ),
        (f"MATCH (b) SEARCH b IN ({NEAR}, {WORDS} 'worth?' LIMIT 2) SCORE AS s", [50, 2]),
        (
            "MATCH ({id: 10})-->(b)"
            f" SEARCH b AMONG MATCHES ({WORDS} 'worth?', {NEAR} LIMIT 2) SCORE AS s",
            [50, 20],
        ),
    ],
)
def test_the_best_among_the_matches(graph: Graph, text: str, expected: list[int]) -> None:
    text = AMONG.join(text.rsplit("<>", 1)) + " RETURN b.id ORDER BY s DESC, b.id"
    for chunk_rows in (2, 2048):
        assert graph.fork(chunk_rows).column(text, field="(field") == expected


def test_the_other_variables_are_bound_and_no_more(graph: Graph) -> None:
    text = f"MATCH (a {{id: 25}})-[r]->(b) {AMONG} RETURN"
    for prefix in ("", "OPTIONAL ", "PROFILE "):
        assert graph.result(f"{prefix}{text} *").fields == ("a", "b", "r", "s")
        assert graph.run(f"{prefix}{text} a.id, r.id") == [(25, 50)]
    assert len(graph.result(f"MATCH (b:Typo) {AMONG} RETURN b").notifications) == 1


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Heathrow?", [40]),
        ("Dallas/Fort Worth", [50]),
        ('NOT -heathrow AND "(x: \\', [40]),
        ("*:*", []),
        ("", []),
        (None, []),
    ],
)
def test_plain_text_has_no_syntax(graph: Graph, text: str, expected: list[int]) -> None:
    assert graph.column(f"{CALL}({{names: $t}}, 5) YIELD node RETURN node.id", t=text) == expected
    clause = f"MATCH (b) SEARCH b IN ({WORDS} $t LIMIT 5) RETURN b.id"
    assert graph.column(clause, t=text) == expected


def test_one_call_searches_by_words_by_a_vector_or_by_both(graph: Graph) -> None:
    text = (
        f"MATCH ({{id: 10}})-->(b) WITH collect(b) + [null] + collect(b) AS all {CALL}"
        "({names: $t, places: $v}, 2, {among: all}) YIELD node, score RETURN node.id, score"
    )
    assert graph.run(text, t="heathrow", v=[1, 0]) == [(40, 1 / 61 + 1 / 63), (20, 1 / 61)]
    assert graph.run(text, t="field", v=[0, 1])[0] == (60, 2 / 61)
    assert graph.run(text, t=None, v=[1, 1])[0] == (30, pytest.approx(1))
    assert graph.run(text, t="heathrow", v=None) == graph.run(
        "CALL db.index.fulltext.queryNodes('names', 'heathrow') YIELD node, score"
        " RETURN node.id, score"
    )
    for none in ("[]", "null"):
        assert not graph.run(f"{CALL}({{names: 'field', places: [1, 0]}}, 2, {{among: {none}}})")
    routes = "CALL rayft.search.relationships({routes: [1, 0]}, 1) YIELD relationship AS r"
    assert graph.value(f"{routes} RETURN r.id") == 4


def test_words_are_found_beyond_the_best_of_the_index(graph: Graph, monkeypatch) -> None:
    monkeypatch.setattr(fulltext, "_COMMON", 8)
    graph = graph.fork()
    graph.run("UNWIND range(1, 7) AS i CREATE (:A {name: 'rare'})")
    text = f"MATCH ({{id: 11}})-->(b) SEARCH b AMONG MATCHES ({WORDS} 'rare field' LIMIT 2)"
    assert graph.column(f"{text} RETURN b.id ORDER BY b.id") == [22, 33]


@pytest.mark.parametrize(
    ("text", "part"),
    [
        (f"MATCH (a)-->(b) SEARCH b IN ({NEAR} LIMIT 1)", "SEARCH b AMONG MATCHES"),
        (f"MATCH ()-->(b) SEARCH b IN ({NEAR} LIMIT 1)", "SEARCH b AMONG MATCHES"),
        (f"MATCH (b) SEARCH b IN ({NEAR} WHERE (b)--() LIMIT 1)", "SEARCH b AMONG MATCHES"),
        (f"MATCH (b) SEARCH b IN ({NEAR} WHERE b.id = 1 LIMIT 1)", "AMONG MATCHES"),
        (f"MATCH (b) SEARCH b AMONG MATCHES ({NEAR} WHERE b.id = 1 LIMIT 1)", "WHERE of MATCH"),
        (f"MATCH (a)-->(b) {AMONG.replace('[1, 0]', 'a.e')}", "`a` in an earlier MATCH"),
        (f"MATCH (b) WITH b {AMONG}", "write WITH DISTINCT b SEARCH"),
        (f"MATCH (b) MATCH (b) {AMONG}", "`b` is already bound"),
        (f"MATCH ()-[b*]->() {AMONG}", "among: list"),
        (f"MATCH ANY SHORTEST ()-->(b)-->+() {AMONG}", "among: list"),
        (f"MATCH (b) WHERE rand() < 0.5 {AMONG}", "among: list"),
        (f"MATCH (b) WHERE EXISTS {{ MATCH (b) {AMONG} RETURN b }} {AMONG}", "earlier MATCH"),
        (f"MATCH (b) {AMONG.replace('places', 'names')}", "no vector index 'names' on nodes"),
        (f"MATCH (b:None) {AMONG.replace('[1, 0]', '[1]')}", "dimensionality of 2"),
        (f"{CALL}({{routes: [1, 0]}}, 1) YIELD node", "index 'routes' on nodes"),
        (f"{CALL}({{names: [1, 0]}}, 1) YIELD node", "needs a String"),
        (f"{CALL}({{names: $long}}, 1) YIELD node", "1,024 words"),
        (f"{CALL}({{places: 'x'}}, 1) YIELD node", "needs a vector"),
        (f"{CALL}({{}}, 1) YIELD node", "index names"),
        (f"{CALL}({{names: 'x'}}, -1) YIELD node", "non-negative"),
        (f"{CALL}({{names: 'x'}}, 1, {{amnog: []}}) YIELD node", "only key is `among`"),
        (f"{CALL}({{names: 'x'}}, 1, {{among: [1]}}) YIELD node", "list of nodes"),
        ("CALL `@rayft.search.nodes`([1], 1, [-5]) YIELD node", "@"),
    ],
)
def test_a_refusal_names_the_remedy(graph: Graph, text: str, part: str) -> None:
    with pytest.raises(GraphError) as refused:
        graph.run(f"{text} RETURN 1", long="x " * 1025)
    assert part in refused.value.message


@pytest.mark.parametrize(
    "denied",
    [
        privileges("TRAVERSE", labels=["Secret"], types=["NONE"], denied=True),
        privileges("READ", labels=["Secret"], keys=["e", "name"], denied=True),
    ],
)
def test_what_is_hidden_takes_no_place_and_no_rank(graph: Graph, denied) -> None:
    graph = graph.fork()
    graph.limits = replace(graph.limits, restrictions=restrictions_of(privileges("ALL") | denied))
    text = f"MATCH ({{id: 10}})-->(b) SEARCH b AMONG MATCHES ({NEAR}, {WORDS} 'field' LIMIT 2)"
    found = graph.run(f"{text} SCORE AS s RETURN b.id, s ORDER BY s DESC")
    assert found == [(30, 2 / 61), (60, 1 / 61 + 1 / 64)]


@pytest.mark.not_randomized
def test_recall_and_work_for_any_share_of_the_index(monkeypatch) -> None:
    monkeypatch.setattr("rayft.graph.storage.index.vectors._EXACT_ROWS_MAX", 1_024)
    rng = np.random.default_rng(1)
    vectors = rng.standard_normal((8_192, 24))
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    graph = Graph()
    graph.run("UNWIND range(0, 8191) AS i CREATE (:A {id: i, e: $v[i]})", v=vectors.tolist())
    graph.run("CREATE VECTOR INDEX places FOR (n:A) ON n.e")
    scored, score = [], nearest._TopHitsSearch._score
    monkeypatch.setattr(
        nearest._TopHitsSearch,
        "_score",
        lambda *given: scored.append(len(given[1])) or score(*given),
    )
    text = (
        "MATCH (b:A) WHERE b.id IN $ids"
        " SEARCH b AMONG MATCHES (VECTOR INDEX places FOR $v LIMIT 5) RETURN b.id"
    )
    for size, is_far, scored_max in (
        (8, False, 8),
        (800, False, 800),
        (4_096, False, 300),
        (4_096, True, 4_096),
    ):
        right = 0
        for query in rng.standard_normal((10, 24)):
            ids = (np.argsort(vectors @ query) if is_far else rng.permutation(8_192))[:size]
            scored.clear()
            found = graph.column(text, ids=ids.tolist(), v=query.tolist())
            assert len(found) == 5 and sum(scored) <= scored_max
            right += np.isin(found, ids[np.argsort(vectors[ids] @ query)[-5:]]).sum()
        assert right / 50 >= 0.95


@pytest.mark.parametrize("scope", ["IN", "AMONG MATCHES"])
@pytest.mark.parametrize(
    ("brackets", "expected"),
    [
        (f"{NEAR} SKIP 2 LIMIT 2", [4, 5]),
        (f"{NEAR} SKIP 2 LIMIT 0", []),
        ("VECTOR INDEX $vectors FOR [1, 0] OFFSET $one LIMIT 1", [3]),
        ("FULLTEXT INDEX $texts FOR 'heathrow worth' SKIP 1 LIMIT 5", [50]),
        ("FULLTEXT INDEX names FOR 'londons' LIMIT 5", []),
        ("FULLTEXT INDEX names FOR 'londons' WITH ANALYZER 'english' SKIP 0 LIMIT 5", [40]),
        (f"{WORDS} 'londons?' WITH ANALYZER 'english', {NEAR} LIMIT 1", [40]),
    ],
)
def test_skip_analyzers_and_index_names_as_parameters(graph, scope, brackets, expected):
    text = f"MATCH (b) SEARCH b {scope} ({brackets}) SCORE AS s RETURN b.id ORDER BY s DESC"
    assert graph.column(text, vectors="places", texts="names", one=1) == expected


@pytest.mark.parametrize("scope", ["IN", "AMONG MATCHES"])
@pytest.mark.parametrize("bad", [-1, "nothing", [1], {}])
@pytest.mark.parametrize(
    ("brackets", "cause"),
    [
        (f"{NEAR} SKIP $bad", "skip"),
        ("FULLTEXT INDEX names FOR 'a' SKIP $bad", "skip"),
        ("FULLTEXT INDEX names FOR 'a' WITH ANALYZER $bad", "analyzer"),
        ("FULLTEXT INDEX $bad FOR 'a'", "index"),
        ("VECTOR INDEX $bad FOR [1, 0]", "index"),
    ],
)
def test_a_bad_value_in_the_brackets_is_named(graph, scope, bad, brackets, cause):
    with pytest.raises(GraphError, match=f"(?i){cause}") as raised:
        graph.run(f"MATCH (b) SEARCH b {scope} ({brackets} LIMIT 1) RETURN b", bad=bad)
    assert "Syntax" not in raised.value.code


def test_a_boolean_property_filters_a_vector_search():
    graph = Graph(
        "CREATE VECTOR INDEX places FOR (n:A) ON n.e WITH [n.seen]",
        "UNWIND range(0, 8) AS i CREATE (:A {id: i, e: [30, i], seen: [null, true, false][i % 3]})",
    )
    text = f"MATCH (b) SEARCH b IN ({NEAR} WHERE {{}} LIMIT 2) RETURN b.id ORDER BY b.id"
    assert graph.column(text.format("b.seen")) == [1, 4]
    assert graph.column(text.format("NOT b.seen")) == [2, 5]
