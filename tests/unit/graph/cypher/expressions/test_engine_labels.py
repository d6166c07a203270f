"""Label and type expressions, WHERE inside patterns, and names that are values."""

from collections import Counter
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rayft.graph.errors import GraphError
from rayft.graph.storage.digest import digest
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

# Nodes 1 to 5 in a chain, each relationship with the number of the node it leaves.
_SCRIPT = (
    "CREATE (:A {x: 1})-[:R {w: 1}]->(:B {x: 2})-[:S {w: 2}]->(:A:B {x: 3})"
    "-[:T {w: 3}]->({x: 4})-[:R {w: 4}]->(:C {x: 5})"
)


@pytest.fixture(scope="module")
def graph() -> Graph:
    return Graph(_SCRIPT)


_READS: list[tuple[str, list[Any]]] = [
    ("MATCH (n:A WHERE n.x > 1) RETURN n.x", [3]),
    ("MATCH (n:A|C {x: 5} WHERE n.x > 1) RETURN n.x", [5]),
    ("MATCH (WHERE false) RETURN 1", []),
    ("MATCH ()-[r:R WHERE r.w > 1]->() RETURN r.w", [4]),
    ("MATCH (a)-[r WHERE r.w = a.x + $zero]->(b WHERE b.x = $three) RETURN a.x", [2]),
    ("MATCH (a WHERE EXISTS { (a)-[:!R]->() }) RETURN a.x", [2, 3]),
    ("MATCH (a) WHERE (a:A|B)-[:!R]->(:%) RETURN a.x", [2]),
    ("MATCH (a WHERE (a)-[:S|T]->()) RETURN a.x", [2, 3]),
    ("MATCH (a:A) RETURN [(a)-[r WHERE r.w < 3]->(b:!C) | b.x]", [[2], []]),
    ("MATCH (a:!%) RETURN COUNT { (a)--(b:%) }", [2]),
    ("MATCH (a:A)-[*1..2]->(b:!A&%) RETURN b.x", [2, 5]),
    ("MATCH (a:A)-[:(R|S)&!!R*1..3]->(b) RETURN b.x", [2]),
    ("MATCH p = shortestPath((a:A&!B)-[*]->(b:C|D)) RETURN length(p)", [4]),
    ("MATCH (a:A)-[:!R*1..2]->(b) RETURN b.x", [4]),
    ("MATCH (a:B)-[r:!R*]->(b) WITH a, r MATCH (a)-[r:!S*]->(b) RETURN b.x", [4]),
    ("MATCH (a)-[r*]->(b:C) WITH a, r MATCH (a)-[r:$('R')* {w: 4}]->(b) RETURN b.x", [5]),
    ("MATCH p = shortestPath((a:A)-[:!S*]->(:C)) RETURN length(p)", [2]),
    ("MATCH p = shortestPath((a:A)-[:!S {w: 1}]->(b)) RETURN b.x", [2]),
    ("MATCH (a:A) OPTIONAL MATCH (a)-[r:!R]->(b:!%) RETURN b.x", [None, 4]),
    ("MATCH (a:A) OPTIONAL MATCH (a)-[:R]->(b WHERE b.x > 2) RETURN b:A|B", [None, None]),
    ("MATCH (a:A) OPTIONAL MATCH (a)-[:R]->(b:C) RETURN b:$(b.x)", [None, None]),
    ("MATCH (n {x: 3}) RETURN [n:A|C, n:!A, n:%, n IS A&B, n:$('B'), n:$any(['C'])]", None),
    ("MATCH ()-[r:T]->() RETURN [r:R|T, r:!R, r:%, r IS T, r:R&T, r:$('T')]", None),
    ("MATCH (n)-[r]->() WHERE n.x = 1 UNWIND [n, r, null] AS e RETURN e:A|R", [True, True, None]),
    (
        "MATCH (n)-[r]->() WHERE n.x = 1 UNWIND [n, r] AS e RETURN e:$(['R', 'A'][n.x])",
        [True, False],
    ),
    ("RETURN null:A|B", [None]),
    ("MATCH (n:$($label)) RETURN n.x", [1, 3]),
    ("MATCH (n:$($labels)) RETURN n.x", [3]),
    ("MATCH (n:$all($labels)&!C) RETURN n.x", [3]),
    ("MATCH (n:$any($labels)) RETURN n.x", [1, 2, 3]),
    ("MATCH (n:!$any($labels)) RETURN n.x", [4, 5]),
    ("MATCH (n:$all([])) RETURN n.x", [1, 2, 3, 4, 5]),
    ("MATCH (n:$any([])) RETURN n.x", []),
    ("UNWIND ['A', 'C', 'A'] AS l MATCH (n:$(l)) RETURN n.x", [1, 1, 3, 3, 5]),
    ("MATCH (a:C) MATCH (n:$(labels(a))) RETURN n.x", [5]),
    ("MATCH ()-[r:$('R')]->() RETURN r.w", [1, 4]),
    ("MATCH ()-[r:$any(['R', 'S'])]->() RETURN r.w", [1, 2, 4]),
    ("MATCH ()-[r:$(['R', 'S'])]->() RETURN r.w", []),
    ("MATCH ()-[r:$all([])]->() RETURN r.w", [1, 2, 3, 4]),
    ("MATCH ()-[r:$any([])]->() RETURN r.w", []),
    ("UNWIND ['R', 'T'] AS t MATCH (a:A)-[r:$(t)]->() RETURN r.w", [1, 3]),
    ("MATCH (a:A)-[r:$(substring('xR', 1))]->(b) RETURN b.x", [2]),
    ("MATCH (a:A)-[r:$(['R', 'T'][COUNT { (:C) }])]->(b) RETURN b.x", [4]),
    ("MATCH (n:$(['A', 'C'][COUNT { (:C) }])) RETURN n.x", [5]),
    ("MATCH (a:A)-[r:$(['R', 'T'][COUNT { (:C) }])*1..2]->(b) RETURN b.x", [4]),
    ("MATCH (a:A)-[r* {w: COUNT { (:C) }}]->(b) RETURN b.x", [2]),
    ("MATCH p = shortestPath((a:A)-[* {w: COUNT { (:C) }}]->(b)) RETURN b.x", [2]),
    ("MATCH ()-[r:R&S]->() RETURN r.w", []),
    ("MATCH (a {x: 2})-[r]->() MATCH (b)-[r:!S]->() RETURN b.x", []),
    ("MATCH (a {x: 2})-[r]->() MATCH (b)-[r:!R WHERE r.w = 2]->() RETURN b.x", [2]),
    ("MATCH (a:A)-[r]->() WITH a, r DELETE r RETURN type(r), r:R|S, r:!T", None),
]
_ANSWERS = {
    "MATCH (n {x: 3})": [([True, False, True, True, True, False],)],
    "MATCH ()-[r:T]": [([True, True, True, True, False, True],)],
    "MATCH (a:A)-[r]->() WITH": [("R", True, True), ("T", False, False)],
}


@pytest.mark.parametrize(("text", "expected"), _READS)
def test_reads(text: str, expected: list[Any] | None) -> None:
    for rows in (2048, 2):
        graph = Graph(_SCRIPT, chunk_rows=rows)
        found = graph.run(text, zero=0, three=3, label="A", labels=["A", "B"])
        if expected is None:
            expected_rows = next(a for start, a in _ANSWERS.items() if text.startswith(start))
        else:
            expected_rows = [(value,) for value in expected]
        assert Counter(map(repr, found)) == Counter(map(repr, expected_rows))


_WRITES: list[tuple[str, Any, list[tuple[Any, ...]]]] = [
    ("CREATE (n:$($v):A) RETURN labels(n)", ["B", "A"], [(["A", "B"],)]),
    ("CREATE (n:$($v)) RETURN labels(n)", [], [([],)]),
    ("CREATE (n:A&$($v)) RETURN labels(n)", "B", [(["A", "B"],)]),
    (
        "UNWIND $v AS r CREATE (a:$(r.l) {i: r.i})-[e:$(r.t) {i: r.i}]->(b {i: -r.i}) "
        "RETURN labels(a), a.i, type(e), e.i, b.i, startNode(e).i, endNode(e).i",
        [
            {"l": "P", "t": "F", "i": 1},
            {"l": ["Q"], "t": "G", "i": 2},
            {"l": "P", "t": "F", "i": 3},
        ],
        [
            (["P"], 1, "F", 1, -1, 1, -1),
            (["Q"], 2, "G", 2, -2, 2, -2),
            (["P"], 3, "F", 3, -3, 3, -3),
        ],
    ),
    (
        "UNWIND $v AS l MERGE (n:$(l)) ON CREATE SET n.c = 1 ON MATCH SET n.c = n.c + 1 "
        "WITH DISTINCT n RETURN labels(n), n.c",
        ["X", "Y", "X"],
        [(["X"], 2), (["Y"], 1)],
    ),
    (
        "MATCH (a:C), (b {x: 4}) UNWIND [1, 2] AS i MERGE (a)-[r:$($v)]->(b) "
        "RETURN count(DISTINCT r), collect(DISTINCT type(r))",
        "New",
        [(1, ["New"])],
    ),
    ("MATCH (n:C) MERGE (n)-[r:$($v)]-(m) RETURN r.w", "R", [(4,)]),
    ("MERGE (n:$($v[COUNT { (:C) }])) RETURN labels(n)", ["R", "W"], [(["W"],)]),
    ("MATCH (n:C) SET n:$($v):D RETURN labels(n)", ["A"], [(["A", "C", "D"],)]),
    ("MATCH (n:C) SET n IS D REMOVE n:$($v) RETURN labels(n)", "C", [(["D"],)]),
    ("MATCH (n:C) REMOVE n IS C RETURN labels(n)", None, [([],)]),
    ("MATCH (n:C) SET n[$v] = 7 SET n['z'] = n.y + 1 RETURN n.y, n.z", "y", [(7, 8)]),
    ("MATCH (n:C) UNWIND $v AS k SET n[k] = k RETURN n.p, n.q", ["p", "q"], [("p", "q")] * 2),
    ("MATCH (n:C) REMOVE n[$v] RETURN properties(n)", "x", [({},)]),
    ("MATCH ()-[r:S]->() SET r[$v] = 7 RETURN r.w", "w", [(7,)]),
    ("OPTIONAL MATCH (n:Nobody) SET n[n.x] = 1, n:$(n.x) REMOVE n[n.x] RETURN n", None, [(None,)]),
    ("MATCH (a:!C), (b:C) WHERE a.x = 1 SET b:$(labels(a)) RETURN labels(b)", 0, [(["A", "C"],)]),
    ("CREATE (n:A $v) RETURN n.x", {"x": 9}, [(9,)]),
]


@pytest.mark.parametrize(("text", "value", "expected"), _WRITES)
def test_writes(text: str, value: Any, expected: list[tuple[Any, ...]]) -> None:
    graph = Graph(_SCRIPT)
    assert graph.run(text, v=value) == expected
    assert graph.replayed().node_count == graph.root.node_count


_NAME = "The name of a label, type or property must"
_ERRORS = [
    ("MATCH (n:$($v)) RETURN n", None, f"{_NAME} be a String that is not null, but was Null"),
    ("MATCH (n:$($v)) RETURN n", 3, f"{_NAME} be a String that is not null, but was Integer"),
    ("MATCH (n:$any($v)) RETURN n", ["A", None], "but was Null in a list"),
    ("MATCH (n)-[:$($v)]->() RETURN n", "", f"{_NAME} not be empty"),
    ("CREATE (n:$($v))", None, "but was Null"),
    ("CREATE (n:$($v))", [1], "but was Integer in a list"),
    ("CREATE ()-[:$($v)]->()", ["A", "B"], "A relationship must have exactly one type"),
    ("CREATE ()-[:$($v)]->()", [], "A relationship must have exactly one type"),
    ("MERGE (n:$($v) {x: 1})", None, "but was Null"),
    ("MATCH (n:C) SET n:$($v)", None, "but was Null"),
    ("MATCH (n:C) SET n[$v] = 1", None, "but was Null"),
    ("MATCH (n:C) SET n[$v] = 1", ["a"], "The name of a property must be a String, but was a List"),
    ("MATCH (n:C) REMOVE n[$v]", 1, "but was Integer"),
    ("MATCH (n:A $v) RETURN n", {"x": 1}, "use a literal map, such as {id: $v.id}"),
    ("UNWIND $v AS x RETURN x:A|B", [1], "expected a Node or Relationship but was Integer"),
]


@pytest.mark.parametrize(("text", "value", "message"), _ERRORS)
def test_errors(text: str, value: Any, message: str) -> None:
    graph = Graph(_SCRIPT)
    before = graph.digest()
    with pytest.raises(GraphError) as caught:
        graph.run(text, v=value)
    assert message in caught.value.message
    assert graph.digest() == before


_PLANS = [
    ("MATCH (n:A|B {i: 1}) RETURN n", ["NodeIndexSeek", "NodeIndexSeek", "NodeUnion"], ["Filter"]),
    (
        "MATCH (n:A|B) WHERE n.i IN [1, 2] RETURN n",
        ["NodeIndexIn", "NodeIndexIn", "NodeUnion"],
        ["Filter"],
    ),
    ("MATCH (n:A|B) RETURN n", ["NodeByLabelScan", "NodeByLabelScan", "NodeUnion"], ["Filter"]),
    ("MATCH (n) WHERE n:A OR n:B RETURN n", ["NodeUnion"], ["Filter"]),
    ("MATCH (n:(A|B)&!C) RETURN n", ["NodeUnion", "Filter"], ["AllNodesScan"]),
    ("MATCH (n:A&!B) RETURN n", ["NodeByLabelScan", "Filter"], ["NodeUnion"]),
    ("MATCH (n:A&B {i: 1}) RETURN n", ["NodeIndexSeek", "Filter"], ["NodeUnion"]),
    ("MATCH (n:A) RETURN count(n)", ["NodeCountFromCountStore"], ["Filter"]),
    ("MATCH ()-[r:(R)]->() RETURN count(r)", ["RelationshipCountFromCountStore"], []),
    ("MATCH (a:A {i: 1})-[r:R|S]->(b) RETURN r", ["NodeIndexSeek", "Expand(All)"], ["Filter"]),
    ("MATCH (a:A {i: 1})-[r:%]->(b) RETURN r", ["Expand(All)"], ["Filter"]),
    ("MATCH (a:A {i: 1})-[r]->(b) WHERE r:R|S RETURN r", ["Expand(All)"], ["Filter"]),
    ("MATCH (a:A {i: 1})-[r:!R]->(b) RETURN r", ["Expand(All)", "Filter"], []),
    ("MATCH (n:$($l) {i: 1}) RETURN n", ["DynamicLabelNodeLookup", "Filter"], []),
    ("MATCH (n:A WHERE n.i = 1) RETURN n", ["NodeIndexSeek"], ["Filter"]),
]


def _operators(plan: Any) -> list[str]:
    return [name for child in plan["children"] for name in _operators(child)] + [
        plan["operatorType"]
    ]


@pytest.mark.parametrize(("text", "expected", "absent"), _PLANS)
@pytest.mark.not_randomized
def test_plans(text: str, expected: list[str], absent: list[str]) -> None:
    script = "UNWIND range(1, 9) AS i CREATE (:A {i: i}), (:B {i: i}), (:C {i: i}), (), ()"
    indexes = [f"CREATE INDEX FOR (n:{label}) ON (n.i)" for label in "AB"]
    found = _operators(Graph(*indexes, script).result("EXPLAIN " + text).plan)
    assert [name for name in found if name in expected] == expected, found
    assert not set(absent) & set(found), found


def test_literals_share_a_plan_and_no_names() -> None:
    graph = Graph(_SCRIPT)
    for label, expected in (("A", [1, 3]), ("B", [2, 3]), ("Nobody", [])):
        assert sorted(graph.column(f"MATCH (n:$('{label}')) RETURN n.x")) == expected
    for label in ("D", "E"):
        graph.run(f"MATCH (n:C) SET n['{label}'] = '{label}', n:$('{label}')")
    assert graph.run("MATCH (n:C) RETURN n.D, n.E, labels(n)") == [("D", "E", ["C", "D", "E"])]


def test_types_that_are_values_walk_no_others() -> None:
    graph = Graph("CREATE (h:Hub)", "MATCH (h:Hub) UNWIND range(1, 9) AS i CREATE (h)-[:R]->()")
    graph.run("MATCH (h:Hub) CREATE (h)-[:S]->()")
    text = "PROFILE MATCH (h:Hub) LIMIT 1 MATCH (h)-[r:$($t)]->(m) RETURN m"
    for name, expected in (("R", 9), ("S", 1), ("T", 0)):
        result = graph.result(text, {"t": name})
        assert len(result.rows()) == expected
        steps = [result.plan]
        while steps[-1]["operatorType"] != "Expand(All)":
            steps.append(steps[-1]["children"][0])
        assert steps[-1]["rows"] == expected


def test_many_names() -> None:
    """More alternatives than are worth a lookup each, most of them unknown."""
    graph = Graph("UNWIND range(0, 39) AS i CREATE (:$('L' + toString(i)):All {i: i})")
    names = [f"L{i}" for i in range(0, 100_000, 2)]
    for values in ("", " {i: 28}"):
        found = graph.column(f"MATCH (n:$any($names){values}) RETURN n.i", names=names)
        assert sorted(found) == ([28] if values else list(range(0, 40, 2)))
    assert graph.run("MATCH (n:$all($names)) RETURN n", names=names) == []
    written = "|".join(names[:2000])
    assert len(graph.run(f"MATCH (n:{written}) WHERE n:{written} RETURN n")) == 20
    profiled = graph.result("PROFILE MATCH (n:$any($names) {i: 4}) RETURN n", {"names": names})
    assert len(profiled.rows()) == 1


def test_alternatives_by_index_give_every_node_once() -> None:
    script = "UNWIND range(1, 5) AS i CREATE (:A {i: i, l: 'A'}), (:B {i: i, l: 'B'})"
    indexes = [f"CREATE INDEX FOR (n:{label}) ON (n.i)" for label in "AB"]
    graph = Graph(*indexes, script, "CREATE (:A:B {i: 2, l: 'AB'})")
    text = "MATCH (n:A|B {i: $i}) RETURN n.l ORDER BY n.l LIMIT $k"
    answers = [graph.column(text, i=i, k=3 - i % 2) for i in (1, 2, 9, 2)]
    assert answers == [["A", "B"], ["A", "AB", "B"], [], ["A", "AB", "B"]]


# ------------------------------------------------------------------- against statements one by one

_KEYS = st.tuples(
    st.sampled_from(["A", "B", ["A", "B"], ["B", "A"], ["C"]]), st.integers(0, 2), st.integers(0, 9)
)


@pytest.mark.slow
@pytest.mark.not_randomized
@settings(max_examples=60, deadline=None)
@given(st.lists(_KEYS, max_size=7), st.booleans(), st.booleans())
def test_merging_by_names(keys: list[Any], index: bool, undirected: bool) -> None:
    """All rows at once, and each row as a statement with its labels and types written out."""
    rows = [{"l": names, "i": i, "v": v, "t": "RS"[v % 2]} for names, i, v in keys]
    script = ["CREATE (:A:B {i: 0}), (:B {i: 1}), (:End)", "MATCH (n:A) CREATE (n)-[:R]->(n)"]
    if index:
        script.insert(0, "CREATE INDEX FOR (n:A) ON (n.i)")
    actions = "ON CREATE SET n.c = 1 ON MATCH SET n.c = coalesce(n.c, 0) + 1, n.last = "
    between = "-" if undirected else "->"
    together, alone = Graph(*script), Graph(*script)
    together.run(f"UNWIND $rows AS r MERGE (n:$(r.l) {{i: r.i}}) {actions} r.v", rows=rows)
    together.run(
        "MATCH (a:A {i: 0}), (b:End) UNWIND $rows AS r "
        f"MERGE (a)-[n:$(r.t) {{i: r.i}}]{between}(b) {actions} r.v",
        rows=rows,
    )
    for row in rows:
        labels = "".join(f":{name}" for name in row["l"])
        alone.run(f"MERGE (n{labels} {{i: $i}}) {actions} $v", i=row["i"], v=row["v"])
    for row in rows:
        alone.run(
            f"MATCH (a:A {{i: 0}}), (b:End) MERGE (a)-[n:{row['t']} {{i: $i}}]{between}(b)"
            f" {actions} $v",
            i=row["i"],
            v=row["v"],
        )
    for text in (
        "MATCH (n) RETURN labels(n), properties(n)",
        "MATCH (a)-[n]->(b) RETURN type(n), properties(n)",
    ):
        assert Counter(map(repr, together.run(text))) == Counter(map(repr, alone.run(text)))
    assert digest(together.replayed()) == together.digest()


# --------------------------------------------------------------------------- against plain Python

_LABELS = "ABC"
_SETS = [frozenset(c for i, c in enumerate(_LABELS) if mask >> i & 1) for mask in range(8)]


def _terms() -> st.SearchStrategy[tuple[str, Any]]:
    """A label expression as text, and what it says of a set of labels."""

    def name(label: str) -> tuple[str, Any]:
        return label, lambda labels: label in labels

    def given_names(names: list[str], every: bool) -> tuple[str, Any]:
        test = all if every else any
        word = "all" if every else "any"
        return f"${word}({names})", lambda labels: test(n in labels for n in names)

    def negated(term: tuple[str, Any]) -> tuple[str, Any]:
        return f"!({term[0]})", lambda labels: not term[1](labels)

    def joined(terms: list[tuple[str, Any]], operator: str) -> tuple[str, Any]:
        test = all if operator == "&" else any
        text = operator.join(f"({t})" for t, _ in terms)
        return text, lambda labels: test(holds(labels) for _, holds in terms)

    leaves = st.one_of(
        st.sampled_from(_LABELS + "D").map(name),
        st.just(("%", bool)),
        st.builds(given_names, st.lists(st.sampled_from(_LABELS), max_size=2), st.booleans()),
    )
    return st.recursive(
        leaves,
        lambda inner: st.one_of(
            inner.map(negated),
            st.builds(joined, st.lists(inner, min_size=2, max_size=3), st.sampled_from("&|")),
        ),
        max_leaves=6,
    )


@pytest.fixture(scope="module")
def worlds() -> list[Graph]:
    """All sets of labels, and a relationship of each type between all pairs; with indexes too."""
    script: list[str] = []
    for i, labels in enumerate(_SETS):
        written = "".join(f":{label}" for label in sorted(labels))
        script.append(f"CREATE ({written} {{i: {i}}})")
    pairs = "MATCH (a), (b) WHERE (a.i + b.i) % 3 = 0"
    script.extend(f"{pairs} CREATE (a)-[:{label}]->(b)" for label in _LABELS)
    indexes = [f"CREATE INDEX FOR (n:{label}) ON (n.i)" for label in _LABELS]
    return [Graph(*script), Graph(*indexes, *script, chunk_rows=3)]


@pytest.mark.not_randomized
@settings(max_examples=40, deadline=None)
@given(term=_terms(), other=_terms(), i=st.integers(0, 7))
def test_expressions_against_python(
    worlds: list[Graph], term: tuple[str, Any], other: tuple[str, Any], i: int
) -> None:
    text, holds = term
    passing = [n for n, labels in enumerate(_SETS) if holds(labels)]
    others = [n for n, labels in enumerate(_SETS) if other[1](labels)]
    types = [c for c in _LABELS if holds({c})]
    pairs = [(a, b) for a in passing for b in others if (a + b) % 3 == 0]
    for graph in worlds:
        assert sorted(graph.column(f"MATCH (n:{text}) RETURN n.i")) == passing
        assert sorted(graph.column(f"MATCH (n) WHERE n:{text} RETURN n.i")) == passing
        assert graph.column(f"MATCH (n) WITH n ORDER BY n.i RETURN n:{text}") == [
            n in passing for n in range(8)
        ]
        found = graph.column(f"MATCH (n:{text} {{i: $i}}) RETURN n.i", i=i)
        assert found == [i] * (i in passing)
        found = graph.column(f"MATCH (n:{text}) WHERE n.i > $i RETURN n.i", i=i)
        assert sorted(found) == [n for n in passing if n > i]
        found = graph.column(f"MATCH (a {{i: 0}})-[r:{text}]->(b {{i: 0}}) RETURN type(r)")
        assert sorted(found) == types
        ends = "MATCH (a {i: 0})-[r:A|B]->(b {i: 0})"
        found = graph.column(f"{ends} WHERE r:{text} RETURN type(r)")
        assert sorted(found) == [name for name in types if name in "AB"]
        rows = graph.run(f"MATCH (a:{text})-[r:{text}]->(b:{other[0]}) RETURN a.i, b.i")
        assert Counter(rows) == Counter(pairs * len(types))


def test_alternatives_of_which_one_has_an_index_for_a_value_from_before() -> None:
    """The part with the index looks up each row's value, so the union must see the rows."""
    graph = Graph(
        "CREATE INDEX FOR (n:B) ON (n.k)", "CREATE (:A)-[:R {w: 1}]->(:B {k: 1}), (:C {k: 1})"
    )
    assert graph.run("MATCH ()-[r]->() MATCH (n:B|C {k: r.w}) RETURN n.k") == [(1,), (1,)]


def test_a_condition_on_the_labels_of_a_deleted_node_fails() -> None:
    text = "MATCH (a:A) DELETE a WITH a MATCH (a) WHERE 'A' IN labels(a) RETURN count(*)"
    with pytest.raises(GraphError, match="has been deleted"):
        Graph("CREATE (:A)").run(text)
