"""Statements with hundreds of clauses run, and their plans can be sent to a client."""

import itertools
import sys
from typing import Any

import pytest

from rayft.bolt.packer import pack
from rayft.graph.cypher.parser.parser import Parser, parse
from rayft.graph.cypher.planner import planner
from rayft.graph.cypher.planner.matching.patterns import PatternSolver
from rayft.graph.engine import QueryLimits
from rayft.graph.errors import CypherSyntaxError, GraphError, LimitError
from rayft.graph.limits import PATTERN_STEPS_MAX, QUERY_STEPS_MAX
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="large data")

_UNIQUE = "CREATE CONSTRAINT FOR (n:E) REQUIRE n.id IS UNIQUE"
_CHAIN = "MATCH (a:E)-[r:R]->(b:E) WHERE b.id = a.id + 1 RETURN count(*), sum(r.w), sum(b.seen)"


def _repeated(clause: str, count: int, separator: str = " ") -> str:
    return separator.join(
        clause.replace("#", str(i)).replace("§", str(i + 1)) for i in range(count)
    )


def _merges(nodes: int) -> str:
    """A chain of nodes, written as language models write what they have extracted from a text."""
    merged = _repeated("MERGE (n#:E {id: #}) SET n#.seen = coalesce(n#.seen, 0) + 1", nodes)
    return f"{merged} {_repeated('MERGE (n#)-[r#:R]->(n§) SET r#.w = 2', nodes - 1)}"


def _operators(plan: Any) -> list[dict[str, Any]]:
    found, stack = [], [plan]
    while stack:
        found.append(stack.pop())
        stack.extend(found[-1]["children"])
    return found


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("form", "runs"),
    [
        ("{}", 1),
        ("UNWIND [1, 2, 3] AS x CALL () {{ {} }}", 3),
        ("FOREACH (x IN [1, 2] | {})", 2),
        ("UNWIND [1, 2] AS x CALL () {{ {} }} IN TRANSACTIONS OF 1 ROWS", 2),
    ],
)
def test_many_merges(form: str, runs: int) -> None:
    graph = Graph(_UNIQUE, form.format(_merges(90)))
    assert graph.run(_CHAIN) == [(89, 178, 89 * runs)]


def test_a_failure_in_a_late_clause_is_reported() -> None:
    with pytest.raises(GraphError, match="zero"):
        Graph(_UNIQUE).run(_merges(60) + " SET n0.x = 1 / (n59.id - 59)")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("WITH 0 AS x " + "WITH x + 1 AS x " * 1_000 + "RETURN x", [(1_000,)]),
        (_repeated("MATCH (n#:E {id: # % 5})", 400) + " RETURN n0.id + n399.id", [(4,)]),
        (_repeated("MATCH (n#:E {id: #})", 400) + " RETURN count(*)", [(0,)]),
        (_repeated("OPTIONAL MATCH (n#:E {id: #})", 200) + " RETURN n4.id, n199", [(4, None)]),
        (f"MATCH (n:E) WHERE {_repeated('n.id <> §', 700, ' AND ')} RETURN n.id", [(0,)]),
        (_repeated("RETURN # % 2 AS x", 700, " UNION "), [(0,), (1,)]),
        (
            f"MATCH (n:E {{id: 0}}) RETURN {_repeated('COUNT { (n)-->(:E) }', 150, ' + ')}",
            [(150,)],
        ),
        (
            "MATCH (n:E) WHERE n.id < 2 CALL (n) { UNWIND range(1, n.id) AS x "
            + "WITH x + n.id AS x " * 200
            + "RETURN sum(x) AS s } RETURN n.id, s ORDER BY s",
            [(0, 0), (1, 201)],
        ),
    ],
    ids=["with", "match", "no rows", "optional", "and", "union", "patterns", "subquery"],
)
def test_long_reads(text: str, expected: list[tuple[Any, ...]]) -> None:
    assert Graph(_UNIQUE, _merges(5)).run(text) == expected


@pytest.mark.sampled(1)
@pytest.mark.parametrize("nodes", [20, 90])
@pytest.mark.parametrize("mode", ["EXPLAIN", "PROFILE"])
def test_the_plan_can_be_sent_and_has_every_clause(mode: str, nodes: int) -> None:
    result = Graph(_UNIQUE).result(f"{mode} {_merges(nodes)}")
    result.rows()
    assert result.plan is not None
    pack({"plan": result.plan})
    merges = [each for each in _operators(result.plan) if each["operatorType"] == "Merge"]
    assert len(merges) == 2 * nodes - 1
    assert result.plan["args"]["string-representation"].count("| +Merge") == len(merges)
    assert all(each.get("rows", 1) == 1 for each in merges)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("start", "part", "steps"),
    [
        ("", "WITH 1 AS x ", 1),
        ("", "MATCH (n) ", 2),
        ("", "MATCH (a)-->(b)-->(c), (d) ", 4),
        ("", "OPTIONAL MATCH (n) ", 3),
        ("", "MERGE (n) ", 3),
        ("", "CALL () { MERGE (n) } ", 4),
        ("", "CREATE (a)-[:R]->(b) SET a.x = 1 ", 1),
        ("", "MATCH ()" + "-->()" * 99, 100),
        ("", "MATCH ()" + ", ()" * 98, 100),
        ("WITH 1 AS x WHERE true", " AND (a)-->()", 1),
    ],
)
def test_the_parser_refuses_too_many_steps(start, part, steps):
    count = QUERY_STEPS_MAX // steps
    parse(start + part * (count - 3) + " FINISH")
    with pytest.raises(CypherSyntaxError, match="10,000 steps"):
        parse(start + part * (count + 1) + " FINISH")


@pytest.mark.parametrize(
    ("form", "part", "separator"),
    [
        ("MATCH (){} FINISH", "-->()", ""),
        ("MERGE (){}", "-[:R]->()", ""),
        ("MATCH {} FINISH", "({id: $row.id})", ", "),
        ("OPTIONAL MATCH {} FINISH", "()-->()", ", "),
        ("MATCH (){} FINISH", " (()-->()){1,2} ()", ""),
        ("MATCH (n) WHERE (n){} FINISH", "-->()", ""),
        ("RETURN COUNT {{ {} }}", "()", ", "),
    ],
)
def test_the_parser_refuses_too_large_a_pattern(form, part, separator):
    parse(form.format(separator.join([part] * PATTERN_STEPS_MAX)))
    with pytest.raises(CypherSyntaxError, match="1,000 relationships and lone nodes"):
        parse(form.format(separator.join([part] * (PATTERN_STEPS_MAX + 1))))


def test_a_pattern_to_create_has_no_limit():
    count = PATTERN_STEPS_MAX + 1
    graph = Graph(f"CREATE (){'-[:R]->()' * count}{', ()' * count}")
    assert graph.value("MATCH (n) RETURN count(*)") == 2 * count + 1


def test_bound_relationships_are_compared_in_a_limited_number_of_pairs():
    def text(count, mode=""):
        bound = _repeated("r AS r#", count, ", ")
        again = _repeated("()-[r#]->()", count, ", ")
        return f"MATCH ()-[r]->() WITH {bound} LIMIT 1 MATCH {mode} {again} RETURN count(*)"

    graph = Graph("CREATE ()-[:R]->()")
    assert graph.value(text(20)) == 0
    with pytest.raises(CypherSyntaxError, match="10,000 pairs"):
        graph.run(text(142))
    assert graph.value(text(142, "REPEATABLE ELEMENTS")) == 1


def test_linked_clauses_are_planned_as_patterns_of_a_bounded_size(monkeypatch):
    sizes = []
    solve = PatternSolver.solve
    monkeypatch.setattr(
        PatternSolver, "solve", lambda self, *all_: sizes.append(len(all_)) or solve(self, *all_)
    )
    graph = Graph("CREATE (n:E {id: 1})-[:R]->(n)")
    text = _repeated("MATCH (n#)-[:R]->(n§:E {id: $row.id})", 300) + " RETURN n300.id"
    assert graph.value(text, row={"id": 1}) == 1
    assert 1 < max(sizes) <= 256


def test_a_refused_query_is_parsed_once_and_not_to_its_end(monkeypatch):
    read = []
    clause = Parser.clause
    monkeypatch.setattr(Parser, "clause", lambda self: read.append(1) or clause(self))
    with pytest.raises(CypherSyntaxError, match="Split"):
        Graph().run(_repeated("MERGE (n#:E {id: #})", 5_000))
    assert len(read) == QUERY_STEPS_MAX // 3 + 1


@pytest.mark.slow
def test_create_clauses_have_no_limit():
    graph = Graph(_repeated("CREATE (n#)", QUERY_STEPS_MAX + 1))
    assert graph.value("MATCH (n) RETURN count(*)") == QUERY_STEPS_MAX + 1


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("question", "expected"),
    [
        ("MATCH ({id: 5})-[*]-(c) WITH DISTINCT c WHERE c.id > 2 RETURN count(*)", 7),
        ("OPTIONAL MATCH p = ({id: 5})-[*]-() RETURN min(length(p))", 1),
        ("MATCH p = ({id: 5})-[*]-({id: 2}) RETURN length(p) AS n ORDER BY n LIMIT 1", 1),
        ("MATCH ({id: 5}) (()--())+ (c) MATCH (c)-[*]-(d) RETURN count(DISTINCT d)", 9),
        ("MATCH p = ({id: 5})-[*]-() WITH DISTINCT p LIMIT 3 RETURN count(*)", 3),
    ],
)
def test_a_stage_does_not_end_between_paths_and_what_spares_their_listing(question, expected):
    graph = Graph(
        "UNWIND range(1, 9) AS i CREATE (:E {id: i})",
        "MATCH (a:E), (b:E) WHERE a.id < b.id CREATE (a)-[:R]->(b)",
    )
    for clauses in range(125, 129):  # the fourth stage would end after 128 steps
        checks = itertools.count()
        graph.limits = QueryLimits(cancelled=lambda checks=checks: next(checks) > 400)
        text = f"{_repeated('UNWIND $one AS x#', clauses)} {question}"
        assert graph.value(text, one=[1]) == expected


def test_stages_stay_short_if_long_ones_would_make_the_plan_too_deep():
    text = "RETURN 1 AS x"
    for _ in range(5):
        text = f"CALL () {{ {text} }} {_repeated('MATCH (n#)-[*]->(n§)', 55)} RETURN x"
    assert Graph("CREATE (a)-[:R]->(a)").value(text) == 1


_LONG = {
    "merges": "MERGE (n#:E {id: #})",
    "linked merges": "MERGE (n#:E {id: #}) MERGE (n0)-[:R]->(n#)",
    "stars": "MERGE (n#:E {id: #}) WITH * MATCH (m#:E {id: #})",
    "optional matches": "OPTIONAL MATCH (n#:E {id: #})",
}


@pytest.fixture
def patterns(monkeypatch):
    """For each pattern that is planned, the number of variables that its planner is given."""
    sizes = []
    begin = PatternSolver.__init__

    def counted(self, context, plan, scope, depth=0):
        sizes.append(len(scope))
        begin(self, context, plan, scope, depth)

    monkeypatch.setattr(PatternSolver, "__init__", counted)
    return sizes


@pytest.mark.sampled(1)
@pytest.mark.parametrize("clause", _LONG.values(), ids=_LONG)
def test_the_work_for_a_clause_does_not_grow_with_the_statement(clause, patterns):
    assert Graph().run(_repeated(clause, 150) + " RETURN n149.id") in ([(149,)], [(None,)])
    assert max(patterns) <= planner._SCOPE_MAX + 1


@pytest.mark.sampled(1)
@pytest.mark.parametrize("clause", _LONG.values(), ids=_LONG)
def test_planning_obeys_the_timeout(clause, patterns):
    graph = Graph()
    graph.limits = QueryLimits(clock=lambda: len(patterns), deadline_s=100)
    with pytest.raises(LimitError, match="timeout"):
        graph.run(_repeated(clause, 800) + " RETURN 1")
    assert len(patterns) < 400


def test_the_timeout_stops_the_search_for_a_start_among_many_patterns(monkeypatch):
    names = []
    access = PatternSolver._access

    def counted(self, name, bound):
        names.append(name)
        return access(self, name, bound)

    monkeypatch.setattr(PatternSolver, "_access", counted)
    graph = Graph()
    graph.limits = QueryLimits(clock=lambda: len(names), deadline_s=10)
    with pytest.raises(LimitError, match="timeout"):
        graph.run(f"MATCH {_repeated('(n#:E {id: #})', 400, ', ')} RETURN 1")
    assert len(names) < 100


@pytest.mark.parametrize(
    "text",
    [
        _repeated("CREATE (n#:E {id: #})", 2_000),
        f"RETURN [{_repeated('#', 10_000, ', ')}]",
        f"RETURN {_repeated('$p = #', 5_000, ' OR ')}",
    ],
    ids=["clauses", "list", "or"],
)
def test_a_timeout_stops_the_preparation_before_the_analysis(text, monkeypatch):
    monkeypatch.setattr("rayft.graph.engine.analyse", None)
    limits = QueryLimits(clock=itertools.count().__next__, deadline_s=1)
    with pytest.raises(LimitError, match="timeout"):
        Graph().engine.prepare(text, limits=limits)


_GROWING = {
    "patterns": lambda n: f"MATCH {_repeated('(n#:E {id: #})', n, ', ')} RETURN 1",
    "scans": lambda n: f"MATCH {_repeated('(n#:F {k: #})', n, ', ')} RETURN 1",
    "paths": lambda n: f"MATCH REPEATABLE ELEMENTS {_repeated('p# = (n#)-->(n§)', n, ', ')} FINISH",
    "lookups": lambda n: f"{_repeated('MATCH (n#:E {id: #})', n)} RETURN *",
    "linked clauses": lambda n: f"{_repeated('MATCH (n#)-[:R]->(n§)', n)} RETURN 1",
    "stars with items": lambda n: f"UNWIND [1] AS i {_repeated('WITH *, i + # AS v#', n)} RETURN *",
    "filters": lambda n: f"{_repeated('MATCH (n#:E {id: #}) FILTER n#.x > 1', n)} RETURN *",
    "script": lambda n: _repeated("MATCH (a#:E {id: #}) CREATE (a#)-[:R]->()", n),
    "and": lambda n: f"MATCH (n)-->(m) WHERE {_repeated('n.p# + 1 > m.id', n, ' AND ')} RETURN n",
    "union": lambda n: _repeated("MATCH (n:E {id: #}) RETURN n", n, " UNION "),
}


def _calls_to_plan(graph, text):
    """The number of calls of Python functions with which a statement is prepared and planned."""
    calls = itertools.count()
    root = graph.transaction().root
    sys.setprofile(lambda frame, event, argument: event == "call" and next(calls))
    try:
        graph.engine.prepare(text).shape.executable(root)
    finally:
        sys.setprofile(None)
    return next(calls)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", _GROWING.values(), ids=_GROWING)
def test_the_work_of_planning_grows_linearly(text):
    graph = Graph(_UNIQUE, _merges(5))
    _calls_to_plan(graph, text(2))  # imports the rules
    assert _calls_to_plan(graph, text(320)) < 4.8 * _calls_to_plan(graph, text(80))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        # The nodes are connected only at the end of the text, and one of the last has the key.
        (
            f"MATCH {_repeated('(n#)', 80, ', ')}, {_repeated('(n#)-[:R]->(n§)', 80, ', ')},"
            " (n80:E {id: 85}) RETURN n0.id",
            [(5,)],
        ),
        (f"MATCH p = (:E {{id: 3}}){'-->()' * 80} RETURN length(p), nodes(p)[80].id", [(80, 83)]),
        # No relationship is walked twice, although the two uses are far apart.
        (f"MATCH (:E {{id: 0}}){'-->()' * 70}, (:E {{id: 69}})-->() RETURN count(*)", [(0,)]),
        (f"MATCH (:E {{id: 0}}){'-->()' * 70}, (:E {{id: 70}})-->() RETURN count(*)", [(1,)]),
        (
            f"MATCH {_repeated('(n#:E)', 81, ', ')} WHERE n40.id = 45"
            f" AND {_repeated('n§.id = n#.id + 1 AND n#.id = n§.id - 1', 80, ' AND ')}"
            " RETURN n0.id, n80.id",
            [(5, 85)],
        ),
        # A predicate raises no error for a row that the rest of the pattern drops.
        (f"MATCH (a:E {{id: 20}}){'-->()' * 80} WHERE 1 / (a.id - 20) > 0 RETURN a", []),
        (
            f"UNWIND [1, 2] AS i {_repeated('WITH *, i + # AS v#', 50)}"
            " WITH *, -v49 AS v3 ORDER BY v3 LIMIT 1 WITH DISTINCT * RETURN v0, v3, v49",
            [(2, -51, 51)],
        ),
    ],
    ids=["connected late", "path", "twice", "once", "joined", "error", "stars"],
)
def test_large_patterns_and_scopes(text, expected):
    graph = Graph(_UNIQUE, "UNWIND range(0, 89) AS i CREATE (:E {id: i})")
    graph.run("MATCH (a:E), (b:E {id: a.id + 1}) CREATE (a)-[:R]->(b)")
    assert graph.run(text) == expected


def test_the_short_lane_leaves_long_planning_to_a_query_thread(patterns):
    graph = Graph()
    prepared = graph.engine.prepare(_repeated(_LONG["merges"], 800))
    assert graph.transaction().run_small(prepared) is None
    assert len(patterns) < 200
