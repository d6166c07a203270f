"""A search, or a lookup without a key, raises an error only if the whole pattern has a match."""

from random import Random

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.cypher.operators import remainders
from rayft.graph.engine import Engine
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError
from rayft.graph.library.procedures.user_functions import describe_function, user_function
from tests.queries.differential.divided import ShuffledWorkers
from tests.queries.randomized.settings import always_memoizing
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

ERRORS = (CypherArgumentError, CypherTypeError)
SIZE = 40


@pytest.fixture(scope="module")
def chains():
    """Chains A, B, C. The first has bad values, and only its C is not ``good``."""
    return Graph(
        "CREATE INDEX FOR (n:B) ON (n.id)",
        "CREATE INDEX FOR (n:B) ON (n.k, n.id)",
        f"UNWIND range(0, {SIZE - 1}) AS i WITH i, CASE i WHEN 0 THEN 'yes' ELSE true END AS ok"
        " CREATE (:A {id: i, k: sign(i), label: CASE WHEN i > 0 THEN 'B' END,"
        " type: CASE WHEN i > 0 THEN 'R' END})-[:R {ok: ok, k: sign(i)}]->"
        "(:B {id: i, number: i, k: 1, ok: ok})-[:R {ok: true, k: 1}]->(:C {good: i > 0, ok: true})",
        "UNWIND range(1, 100) AS i CREATE (:C {good: i % 2 = 0})",
    )


@pytest.fixture(params=[(ALWAYS, 2048), (NEVER, 16)], ids=["code", "chunks"])
def graph(request, chains):
    graph = chains.fork(chunk_rows=request.param[1])
    graph.engine = Engine()
    graph.engine.code_generation = request.param[0]
    return graph


def assert_only_a_match_fails(graph, text):
    assert graph.value(text, good=True) == SIZE - 1
    with pytest.raises(ERRORS):
        graph.run(text, good=False)


@pytest.mark.sampled(13)
@pytest.mark.parametrize(
    "result",
    [
        "count(*)",
        pytest.param("count(DISTINCT c)", marks=pytest.mark.not_randomized),
    ],
)
@pytest.mark.parametrize(
    "match",
    [
        "(a:A)-[r*1..2]->(c:C {good: $good}) WHERE all(x IN r WHERE x.ok)",
        "(a:A)-[r*]-(c:C {good: $good}) WHERE NOT any(x IN r WHERE 1 / x.k < 1)",
        "(a:A)-[r WHERE r.ok]->+(:B)-->(c {good: $good})",
        "(a:A)-[r*1..2]->(b) WHERE all(x IN r WHERE x.ok) MATCH (b)-->(c {good: $good})",
        "(a:A)-[* {k: 1 / a.k}]->(c {good: $good})",
        "(a:A) (()-->(y) WHERE y.ok)+ (c {good: $good})",
        "(a:A) (()-[r]->(y WHERE y.ok)-->() WHERE 1 / r.k = 1)+ (c {good: $good})",
        "p = (a:A)-[*]->(:B)-[*]->(c {good: $good}) WHERE all(x IN relationships(p) WHERE x.ok)",
        "p = (a:A)-[r*]->(c) WHERE all(x IN r WHERE x.ok) AND last(nodes(p)).good = $good",
        "(a:A)-[r WHERE 1 / r.k + rand() > 0]->+(c {good: $good})",
        "(a:A)-[r*1..2]->(c {good: $good}) WHERE all(x IN r WHERE assert(x.k = 1))",
        "(a:A) (()-[r]->(y) WHERE EXISTS { (y)--() WHERE 1 / r.k = 1 })+ (c {good: $good})",
        "(a:A) (()-[r]->(y) WHERE COUNT { (y)--() } / r.k > 0)+ (c {good: $good})",
        "(a:A)-[*1..2]->()-->(c {good: $good}) WHERE 1 / a.k = 1",
        "ANY SHORTEST (a:A)-[r WHERE r.ok]->+(c {good: $good})",
        "SHORTEST 2 (a:A WHERE 1 / a.k = 1)-->+(:B)-->(c WHERE c.good = $good AND c.ok)",
        "SHORTEST 1 (a:A)-->+(c {good: $good})-->*(:C) WHERE 1 / a.k = 1",
    ],
)
def test_a_failed_step_matters_only_on_a_match(graph, match, result):
    assert_only_a_match_fails(graph, f"MATCH {match} RETURN {result}")


@pytest.mark.parametrize(
    "match",
    [
        "(a)-->(b:B {id: row.id})-->(c {good: $good})",
        "(a)-[*]->(c {good: $good}), (b:B {k: 1, id: row.id})",
        "(b:B {number: row.id})-->(c {good: $good}) WHERE b.id - a.id = 0",
        "(b:$(a.label))-->(c {good: $good}) WHERE b.id - a.id = 0",
        "(b:$('B') {id: a.id / a.k})-->(c {good: $good}) WHERE b.number - a.id = 0",
        "(a)-[:$(a.type)]->()-->(c {good: $good})",
        "()-[:$(a.type)]->(b)-->(c {good: $good}) WHERE b.id - a.id = 0",
        "(b:B)-->(c {good: $good}) WHERE b.id - a.id = 0 AND b.number IN [a.id / a.k]",
    ],
)
def test_a_failed_key_matters_only_on_a_match(graph, match):
    rows = "MATCH (a:A) WITH a, CASE a.k WHEN 0 THEN 7 ELSE {id: a.id} END AS row SKIP 0"
    assert_only_a_match_fails(graph, f"{rows} MATCH {match} RETURN count(*)")


def test_a_failed_key_of_a_cached_lookup_matters_only_on_a_match(graph):
    with always_memoizing():
        match = "(a)-->(b:B {id: row.id})-->(c {good: $good})"
        test_a_failed_key_matters_only_on_a_match(graph, match)


@pytest.mark.parametrize("test", ["assert(a.k = 1)", "1 / a.k + rand() > 0"])
@pytest.mark.parametrize("before", ["", "CREATE (j:Job) WITH j"])
def test_a_predicate_without_a_recheck_fails_only_on_a_match(graph, before, test):
    text = f"{before} MATCH (a:A)-->()-->(c) WHERE c.good = $good AND {test} RETURN count(*)"
    assert_only_a_match_fails(graph, text)


def test_a_user_defined_function_fails_only_on_a_match(graph):
    def positive(_, arguments):
        if not arguments[0]:
            raise GraphError("zero", code="Neo.ClientError.Procedure.ProcedureCallFailed")
        return True

    function = user_function(describe_function("positive", ["x"], 0, ""), 1, 1, positive)
    graph.engine = Engine(functions={"positive": function})
    text = "MATCH (a:A)-->()-->(c) WHERE c.good = $good AND positive(a.k) RETURN count(*)"
    assert graph.value(text, good=True) == SIZE - 1
    with pytest.raises(GraphError, match="zero"):
        graph.run(text, good=False)


@pytest.mark.parametrize(
    "path",
    [
        "-[*1..2 (r, n, q | length(q) / r.k > 0)]->",
        "-[*BFS (r, n, q | length(q) / r.k > 0)]->",
        "-[:$($invalid)]->()-->",
    ],
)
def test_a_step_does_not_fail_if_its_pattern_has_no_match_at_all(graph, path):
    text = f"MATCH (a:A {{id: 0}}){path}(c) WHERE c.good = $good RETURN count(*)"
    assert graph.value(text, invalid=5, good=True) == 0
    with pytest.raises(ERRORS):
        graph.run(text, invalid=5, good=False)


def test_a_later_clause_does_not_excuse_an_assertion(graph):
    with pytest.raises(CypherArgumentError):
        graph.run("MATCH (a:A) WHERE assert(a.k = 1) MATCH (a)-->()-->(c) WHERE c.good RETURN c")


def test_a_failed_constant_in_a_group_matters_only_on_a_match(graph):
    text = "MATCH (:A {id: 0}) (()-->(:B {id: 0 / $n})-->())+ (c {good: $good}) RETURN count(*)"
    assert graph.value(text, n=0, good=True) == 0
    assert graph.value(text, n=1, good=False) == 1
    with pytest.raises(CypherArgumentError):
        graph.run(text, n=0, good=False)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("weight", ["1 / r.k", "CASE r.k WHEN 1 THEN 1 END"])
@pytest.mark.parametrize("search", ["WSHORTEST", "ALLSHORTEST 3"])
def test_a_failed_weight_matters_only_on_a_match(graph, search, weight):
    text = f"MATCH (a:A)-[*{search} (r, n | {weight}) t]->(c) WHERE c.good = $good RETURN count(t)"
    assert_only_a_match_fails(graph, text)


def test_a_missing_weight_fails_if_its_step_could_make_a_lighter_path():
    graph = Graph("CREATE (a:A)-[:R {w: 5}]->(b:B), (a)-[:R]->()-[:R {w: 9}]->(b)")
    text = "MATCH (:A)-[*WSHORTEST (r, n | r.w) t]->(:B) RETURN t"
    assert graph.value(text) == 5
    graph.run("MATCH ()-[r {w: 9}]->() SET r.w = 1")
    with pytest.raises(CypherTypeError, match="must be a number, but it was null"):
        graph.run(text)


@pytest.mark.not_randomized
def test_a_worker_hands_back_a_part_with_a_failed_step(chains):
    graph, workers = chains.fork(), ShuffledWorkers(chains.root, fates=("sent",))
    text = "MATCH (:A)-[r WHERE r.ok]->{1,2}(c) WHERE c.good RETURN count(*)"
    transaction = graph.transaction(limits=workers.within(graph.limits), read_only=True)
    prepared = graph.engine.prepare(f"CYPHER runtime=parallel {text}")
    assert transaction.run(prepared, {}).rows() == [(SIZE - 1,)]
    assert workers.done.count("failed") == 1


@pytest.mark.parametrize(
    "steps", ["-[r WHERE r.ok]->+", "-[r WHERE r.ok]-*", " (()-[:S]->()-[r:R WHERE r.ok]->())+ "]
)
@pytest.mark.not_randomized
def test_a_failed_step_is_judged_without_listing_all_paths(steps, monkeypatch):
    monkeypatch.setattr(remainders, "_TRIAL_WORK_MAX", 100)
    graph = Graph(
        "UNWIND range(0, 6) AS i CREATE (:N {id: i})",
        "MATCH (a:N), (b:N) CREATE (a)-[:R {ok: true}]->(b), (a)-[:S]->(b)",
        "MATCH (a:N {id: 5}) CREATE (a)-[:R {ok: 'yes'}]->({id: 99})",
    )
    text = f"MATCH (:N {{id: 0}}){steps}(b) WHERE b.id < $end RETURN count(DISTINCT b)"
    monkeypatch.setattr(remainders, "_WORK_MAX", 500_000)
    for _ in range(3):  # no cache of steps may hide the error from a later run
        assert graph.value(text, end=50) == 7
    with pytest.raises(CypherTypeError):
        graph.run(text, end=100)


def rows_made(operator):
    return operator["rows"] + sum(map(rows_made, operator.get("children", ())))


@pytest.mark.parametrize(
    "match",
    [
        "(a)-->({ok: 3}), (b:B {id: 1 / zero})",
        "(a)<--(b:B {id: 1 / zero})",
        "(a)<--(b) WHERE id(b) = 1 / zero",
        "(b:B {id: 1 / zero})-->({ok: 3})",
        "(b:B)-->({ok: 3}) WHERE b.id = -1 OR b.id = 1 / zero",
        "(b:B {number: 1 / zero})-->({ok: 3})",
    ],
)
@pytest.mark.not_randomized
def test_a_failed_row_that_cannot_match_gets_no_candidates(chains, match):
    text = f"PROFILE MATCH (a:A) WITH a, a.id * 0 AS zero SKIP 0 MATCH {match} RETURN a, b"
    result = chains.transaction().run(chains.engine.prepare(text), {})
    assert result.rows() == []
    assert rows_made(result.plan) < 12 * SIZE


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
@pytest.mark.parametrize("seed", range(6))
def test_a_search_fails_exactly_if_a_listed_match_has_a_failed_step(seed, monkeypatch):
    rng = Random(seed)
    if seed % 2:
        monkeypatch.setattr(remainders, "_TRIAL_WORK_MAX", 0)
    graph = Graph("UNWIND range(0, 8) AS i CREATE (:N {id: i})")
    graph.run(
        "UNWIND $rows AS r MATCH (a {id: r[0]}), (b {id: r[1]}) CREATE (a)-[:R {ok: r[2]}]->(b)",
        rows=[[rng.randrange(9), rng.randrange(9), ok] for ok in [True] * 9 + [False, None, 1]],
    )
    for _ in range(12):
        hops, arrow = rng.choice(["+", "*", "{2}", "{1,3}", "{2,5}"]), rng.choice(["-", "->"])
        step = rng.choice([f"-[r WHERE @]{arrow}{hops}", f" (()-[r WHERE @]{arrow}()-->()){hops} "])
        more = rng.choice(["", "", "-->()", "<--{1,2}()", "-->(a)"])
        where = rng.choice(["b.id = 3", "b.id > 5", "a = b", "size(r) = 2", "b.id = a.id + 1"])
        match = f"MATCH (a:N){step}(b){more} WHERE a.id % 4 = {seed % 4} AND {where} RETURN"
        result = rng.choice(["count(*)", "count(DISTINCT b)", "max(size(r))"])
        lenient = match.replace("@", "r.ok <> false")
        written = match.replace("@", "r.ok")
        if any(graph.column(f"{lenient} any(x IN r WHERE x.ok = 1)")):
            with pytest.raises(CypherTypeError):
                graph.run(f"{written} count(*)")  # a search for ends may stop before the step
        else:
            assert graph.value(f"{written} {result}") == graph.value(f"{lenient} {result}"), written
