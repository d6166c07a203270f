"""Each rewrite rule changes plans and no answers, also beside random values and writes.

Random values are compared by how many different ones there are. So a rule is caught if it lets rows
share a call.
"""

from functools import cache
from itertools import count
from typing import Any

import pytest

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra import effects
from rayft.graph.cypher.codegen import NEVER
from rayft.graph.cypher.rules import ends, rewrite
from rayft.graph.engine import Engine
from rayft.graph.library.procedures.user_functions import describe_function, user_function
from tests.queries.growth.steps import cost_of
from tests.queries.randomized.settings import always_counting, always_memoizing
from tests.unit.graph.engine_support import Graph, plain

pytestmark = pytest.mark.extended(needs="generated cases")

# Each stands for @ in the statements. The first is stable, and must not keep a rule from applying.
VALUES = (
    "toString(1)",
    "randomUUID()",
    "counter('c', 0)",
    "ticket()",
    "apoc.cypher.runFirstColumnSingle('RETURN rand()', {})",
    "COLLECT { CALL apoc.cypher.run('RETURN rand() AS r', {}) YIELD value RETURN value.r }",
)
PATHS = "MATCH p = (:S)-[*]->(t:T)"
CHAIN = "MATCH (:S)-->()-->()-->(t)"
STATEMENTS = {
    "consecutive_creates": [
        "UNWIND [1, 2] AS i CREATE (a {u: @}) CREATE (b {i: i}) RETURN count(DISTINCT a.u)",
        "MATCH (s:S) CREATE (s)-[:N]->() CREATE (b {d: degree(s)}) RETURN b.d",
        "CREATE (:S) CREATE (b {d: apoc.meta.nodes.count(['S'])}) RETURN b.d",
    ],
    "stages": [
        f"MATCH (m:M) WITH @ AS u {'UNWIND [u] AS v WITH u ' * 65} RETURN count(DISTINCT u)"
    ],
    "semi_apply": [
        "MATCH (m) WHERE NOT (m)-->(:T) RETURN count(*)",
        "MATCH (m) WHERE EXISTS { (m)-->(t) WHERE @ IS NOT NULL } RETURN count(*)",
    ],
    "top": ["MATCH (m:M) WITH m, @ AS u ORDER BY -m.i LIMIT 3 RETURN count(DISTINCT u), sum(m.i)"],
    "count_store": [
        "MATCH (m:M) WITH @ AS u, count(*) AS c RETURN c",
        "CREATE (:M) RETURN COUNT { (:M) }",
    ],
    "by_value": ["MATCH (m {i: 2}) WITH m, @ AS u RETURN m.i, count(DISTINCT u)"],
    "late_paths": [
        f"{PATHS} WHERE @ IS NOT NULL RETURN length(p)",
        f"{PATHS} WHERE t.i IS NULL AND @ IS NOT NULL RETURN length(p), size(nodes(p)), count(*)",
        f"{PATHS} WHERE NOT (t)-->() AND @ IS NOT NULL RETURN sum(size(relationships(p)))",
        "MATCH p = (:S)-->()-[r*0..]->()-[*0..1]-() WHERE length(p) > 1 "
        "RETURN [r IN [1] | length(p)] AS a, [p IN ['ab'] | length(p)] AS b, count(*)",
    ],
    "index_order": [
        "MATCH (m:M) WHERE m.i > 0 WITH m, @ AS u ORDER BY m.i DESC LIMIT 2 "
        "RETURN count(DISTINCT u), sum(m.i)",
        "MATCH (m:M) WHERE m.i > 0 RETURN m.i, counter('c', 0) ORDER BY m.i DESC LIMIT 2",
        "MATCH (m:M) WHERE @ IS NOT NULL RETURN min(m.i), max(m.i)",
    ],
    "semi_join_reducers": [
        "MATCH (m:M) WITH m ORDER BY m.i MATCH (m)-->(t) WHERE t IN [null] RETURN @ LIMIT 2",
        "MATCH (s:S) WITH collect(s) AS all MATCH (m:M) WITH all, m, @ AS u ORDER BY m.i DESC"
        " WHERE EXISTS { (m)<-[*]-(x) WHERE x IN all } WITH u LIMIT 3 RETURN count(DISTINCT u)",
    ],
    "limit_early": [
        "MATCH (m:M) WITH m, @ AS u SKIP 1 LIMIT 3 RETURN count(DISTINCT u)",
        "MATCH (m:M) RETURN counter('c', 0) SKIP 2",
        "MATCH (m:M) RETURN [(m)-->() | counter('c', 0)] SKIP 2",
    ],
    "column_lifetimes": ["MATCH (m:M) WITH m, @ AS u MATCH (m)--(x) RETURN count(DISTINCT u)"],
    "path_methods": [
        f"{PATHS} WITH t, @ AS u, min(length(p)) AS least RETURN least",
        f"{PATHS} WITH t, @ AS u, count(*) AS paths RETURN paths",
        f"{PATHS} WITH t, @ AS u RETURN count(DISTINCT u)",
        f"{PATHS} WITH DISTINCT t, @ AS u RETURN count(*)",
        f"{PATHS} WITH @ AS u, count(DISTINCT t) AS c RETURN c",
        f"{PATHS} UNWIND [@] AS u RETURN count(DISTINCT u)",
        f"{PATHS} CALL (t) {{ RETURN @ AS u }} RETURN count(DISTINCT u)",
        f"{PATHS} WITH [(t)-->() | @] AS u RETURN count(DISTINCT u)",
        f"{PATHS} RETURN count(DISTINCT ticket())",
        f"{PATHS} WITH t WHERE counter('c', 0) = 3 RETURN count(DISTINCT t)",
        f"{PATHS} CREATE (n) RETURN count(DISTINCT n)",
    ],
    "unread_optionals": [
        "MATCH (s:S) OPTIONAL MATCH (s)-->() WITH @ AS u RETURN count(DISTINCT u)",
    ],
    "separate_aggregates": [
        "MATCH (a)-->(t:T)-->(b) RETURN t.i, count(DISTINCT a), max(b.i), count(*)",
        "MATCH (a)-->(t:T)-->(b) WITH @ AS u, min(a.i) AS x, count(b) AS y RETURN x, y",
    ],
    "known_distinct": [
        "MATCH (t:T) OPTIONAL MATCH (t)-[r]-() WITH t, count(DISTINCT r) AS c RETURN t.i, c",
        "MATCH (a)-[r]-(b) RETURN count(DISTINCT r), count(DISTINCT a), count(DISTINCT b)",
        "MATCH (a)-[r]-(b) WITH a, count(DISTINCT r) AS c, count(DISTINCT b) AS d RETURN c, d",
        "MATCH (t:T), (u:T) RETURN t.i < 99 AS k, count(DISTINCT u)",
        "UNWIND [1, 1] AS k MATCH (t:T) RETURN k, count(DISTINCT t)",
        "MATCH (t:T) CALL (t) { MATCH (t)-[r]-() RETURN count(DISTINCT r) AS c } RETURN c",
        "MATCH (t:T) WITH t, @ AS u RETURN count(DISTINCT u), count(DISTINCT t)",
    ],
    "count_matches": [
        f"{CHAIN} RETURN count(*), sum(id(t))",
        f"{CHAIN} WITH t, @ AS u RETURN count(DISTINCT u), count(*)",
        f"{CHAIN} WITH @ AS u, count(*) AS c RETURN c",
        f"{CHAIN} WHERE counter('c', 0) < 3 + 0 * id(t) RETURN count(*)",
        "MATCH (:S)-->() WITH @ AS u, count(*) AS c RETURN c",
        "MATCH (:S)-->() RETURN count(*), count(DISTINCT ticket())",
        "MATCH (a)-->() WHERE counter('c', 0) < 3 + 0 * id(a) RETURN count(*)",
    ],
    "memoize": [
        "MATCH (:M)-->(t) CALL (t) { MATCH (t)<--(m) RETURN @ AS u } RETURN count(DISTINCT u)",
        "MATCH (:M)-->(t) WITH [(t)<--() | @] AS u RETURN count(DISTINCT u)",
        "MATCH (:M)-->(t) CALL (t) { CREATE (t)-[:N]->(n) RETURN n } RETURN count(DISTINCT n)",
        "MATCH (:M)-->(t) CALL (t) { UNWIND [t, t] AS x WITH x, [(x)-->() | 1] AS l "
        "CREATE (x)-[:N]->() RETURN l } RETURN l",
        *(
            f"UNWIND {values} AS x CALL (x) {{ MATCH (:M) RETURN max(x) AS y }} RETURN [y]"
            for values in ("[1, 1.0, 1, true, null]", "[0.0, -0.0, 0.0]", "[[1], [1.0], [1], null]")
        ),
    ],
    "eager_aggregates": [
        f"MATCH (a)--(b) WITH a, b SKIP 0 {branch} RETURN {items}"
        for branch in ("MATCH (b)-->(c)", "OPTIONAL MATCH (b)<--(c:M)")
        for items in (
            "b, count(*), count(c), count(DISTINCT c), sum(c.i), sum(DISTINCT c.i), avg(c.i)",
            "a, count(*), min(c.i), max(c.i)",
            "a, count(DISTINCT c)",
            "a, avg(c.i)",
            "b, count(DISTINCT ticket())",
        )
    ],
    "kept_order": [
        "MATCH (m) WITH m ORDER BY m.i OPTIONAL MATCH (m)-->(t:T) RETURN m.i, count(DISTINCT [t])"
    ],
    "top_below_joins": [
        "MATCH (m:M) OPTIONAL MATCH (m)--(t) WITH m, count(t) AS c, @ AS u "
        "RETURN m.i ORDER BY m DESC SKIP 1 LIMIT 2",
        "MATCH (m)--() OPTIONAL MATCH (m)--(t) RETURN m, count(t) ORDER BY m LIMIT 2",
        "MATCH (m) CALL (m) { MATCH (m)-->(t:T) RETURN t } RETURN m ORDER BY m LIMIT 2",
        "MATCH (m) OPTIONAL MATCH (m)--(t) RETURN m ORDER BY m SKIP 2 LIMIT 9223372036854775807",
    ],
    "shortlist": [
        "MATCH (m:M) RETURN m.i, size([@]) ORDER BY vector.similarity.cosine([m.i, 1], [1, 2]) DESC"
        " LIMIT 2"
    ],
    "ends": [
        f"{CHAIN} WITH t, @ AS u RETURN count(DISTINCT u), max(t.i)",
        f"{CHAIN} WITH t, @ AS u, max(t.i) AS c RETURN count(*)",
        "MATCH (:M)-[*]->(t) WITH t, @ AS u RETURN count(DISTINCT u)",
    ],
}


@cache
def _graph() -> Graph:
    numbers = count()
    ticket = user_function(describe_function("ticket", (), 0, ""), 0, 0, lambda *_: next(numbers))
    graph = Graph(
        "CREATE INDEX FOR (m:M) ON (m.i)",
        "CREATE (s:S), (t:T)-[:R]->(:U) "
        "FOREACH (i IN range(1, 5) | CREATE (s)-[:R]->(:M {i: i})-[:R]->(t))",
    )
    stable = user_function(describe_function("my.f", ("x",), 1, ""), 1, 1, lambda *_: 1)
    graph.engine = Engine(functions={"ticket": ticket, "my.f": stable})
    graph.engine.code_generation = NEVER
    return graph


def _outcome(text: str) -> tuple[p.Plan, list[str]]:
    graph = _graph().fork()
    graph.engine = _graph().engine
    graph.run("CALL db.clearQueryCaches()")
    plan = graph.engine.prepare(text).shape.executable(graph.root).plan
    return plan, sorted(map(repr, plain(graph.run(text))))


@pytest.mark.sampled(2)
@pytest.mark.parametrize("rule", rewrite.RULES)
def test_a_rule_changes_plans_and_no_answers(rule: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ends, "_WALKS_MIN", 0)
    texts = [text.replace("@", value) for text in STATEMENTS[rule] for value in VALUES]
    is_counted = rule in ("count_matches", "separate_aggregates")
    with always_counting() if is_counted else always_memoizing():
        applied = {text: _outcome(text) for text in dict.fromkeys(texts)}
        monkeypatch.setitem(rewrite.RULES, rule, lambda plan, _: plan)
        assert _outcome(texts[0])[0] != applied[texts[0]][0]
        assert [text for text, (_, rows) in applied.items() if rows != _outcome(text)[1]] == []


@pytest.mark.parametrize("value", VALUES[1:])
def test_each_path_gets_its_own_random_value(value: str) -> None:
    assert _outcome(f"{PATHS} WITH t, {value} AS u RETURN count(DISTINCT u)")[1] == ["[5]"]


@pytest.mark.slow
def test_the_work_of_a_script_of_creations_is_linear() -> None:
    def lines(clauses: int) -> int:
        text = " ".join(f"CREATE (n{i}:N {{i: {i}}})-[:R]->(n{i // 2})" for i in range(1, clauses))
        return cost_of(lambda: Graph().run(f"CREATE (n0) {text}")).lines.total()

    lines(10)  # loads the modules
    assert lines(400) < 5 * lines(100)


def test_exactly_the_steps_have_an_input() -> None:
    nodes = {v for v in vars(p).values() if isinstance(v, type) and issubclass(v, p.Plan)}
    assert all(issubclass(node, p.Step) == hasattr(node, "input") for node in nodes)


@pytest.mark.parametrize(
    "end",
    [
        "WHERE id(t) > @ RETURN DISTINCT t",
        "WHERE all(r IN relationships(p) WHERE id(r) > @) RETURN count(*)",
    ],
)
def test_a_users_function_in_a_condition_keeps_a_search_narrow(end: str) -> None:
    def search(call: str) -> Any:
        plan, _ = _outcome(f"MATCH p = (:S)-[*]->(t) {end}".replace("@", call))
        (found,) = (step for step in effects.steps(plan) if isinstance(step, p.VariableExpand))
        return found.reach, found.test is None

    assert search("ticket()") == search("pi()") != search("rand()")


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (s)-[*]->(t) RETURN DISTINCT @(t)",
        f"{PATHS} RETURN count(DISTINCT @(t)), max(@(1))",
        f"{PATHS} UNWIND [@(t)] AS u RETURN DISTINCT u",
        f"{PATHS} CALL (t) {{ RETURN @(t) AS u }} RETURN DISTINCT u",
        f"{PATHS} RETURN @(t), min(length(p))",
        f"{CHAIN} RETURN DISTINCT @(t)",
    ],
)
def test_a_users_function_of_the_ends_needs_no_paths(
    text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def shape(call: str) -> list[Any]:
        plan, _ = _outcome(text.replace("@(", call))
        return [(type(step), getattr(step, "reach", None)) for step in effects.steps(plan)]

    monkeypatch.setattr(ends, "_WALKS_MIN", 0)
    assert shape("my.f(") == shape("valueType(") != shape("my.f(ticket() = ")
