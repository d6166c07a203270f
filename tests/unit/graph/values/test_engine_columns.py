"""Whole columns give the answers that single rows give, and strings stay bytes meanwhile."""

from functools import cache
from random import Random

import pytest

from rayft.graph.cypher.expressions import membership, texts
from rayft.graph.cypher.functions import aggregates
from rayft.graph.cypher.operators import aggregate, sort_keys
from rayft.graph.cypher.runtime import evaluation, integer_codes
from rayft.graph.engine import QueryLimits
from rayft.graph.storage.cells import columns
from rayft.graph.storage.cells.stored_values import StoredValues
from rayft.graph.values import text_vector
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import Graph

pytestmark = [
    pytest.mark.extended(needs="generated cases"),
    pytest.mark.usefixtures("operators_only", "lone_surrogates"),
]


@pytest.fixture(autouse=True)
def _few_rows_are_a_column(monkeypatch):
    for module in (texts, membership, aggregates, sort_keys, evaluation):
        monkeypatch.setattr(module, "CODED_ROWS_MIN", 32)
    monkeypatch.setattr(texts, "_FIRST_ROWS", 0)
    monkeypatch.setattr(aggregate, "_ENTITY_ROWS_MIN", 32)
    monkeypatch.setattr(integer_codes, "_TABLE_ROWS_MIN", 32)
    monkeypatch.setattr(columns, "_UNTAGGED_ROWS_MIN", 32)


ROWS = 300
# A final sigma, letters whose other case is longer or in ASCII, a zero, and a lone surrogate.
LETTERS = [*"aaabbkKAZ@[`{ ", "Σ", "ς", "ß", "İ", "\u212a", "é", "\U0001f333", "\0", "\ud83c"]
NUMBERS = [0, 0, 1, -7, 2**40, 2**63 - 1, -(2**63), None]
FLOATS = [0.0, -0.0, 1.0, 0.5, float("inf"), float("nan"), None]


@cache
def rows():
    rng = Random(1)

    def text(letters, length_max):
        return "".join(rng.choices(letters, k=rng.randint(0, length_max)))

    return [
        {
            "i": i,
            "t": rng.choice([None, text(LETTERS, 6), text(LETTERS[:12], 6), text("ab", 4)]),
            "c": rng.choice([None, "a", "b", "B", "ab"]),
            "n": rng.choice(NUMBERS),
            "f": rng.choice(FLOATS),
            "m": rng.choice(["a", "b", 1, 1.0, True]) if i > ROWS // 2 else rng.choice("abc"),
        }
        for i in range(ROWS)
    ]


@cache
def graph(form):
    graph = Graph()
    graph.run("UNWIND $rows AS row CREATE (n:N) SET n = row", rows=rows())
    graph.run("MATCH (a:N), (b:N) WHERE a.i < 100 AND b.i = a.i * 7 % 40 CREATE (a)-[:R]->(b)")
    graph.run(
        "MATCH (n:N) WHERE n.i % 50 > 0 SET n.d = date('2020-01-01') + duration({days: n.i % 90}), "
        "n.u = duration({months: n.i % 2, days: n.i % 31}), n.z = datetime({year: 2020, "
        "month: 1 + n.i % 3 * 3, timezone: ['+01:00', 'Europe/Paris', 'UTC'][n.i / 100]})"
    )
    if form != "in memory":
        graph.root = BlockStore().reopened(graph.root)
    if form == "stored and changed":
        graph.run("MATCH (n:N) WHERE n.i % 17 = 0 SET n.t = 'new ab' + n.i, n.c = 'ba', n.n = 0")
    return graph


def answer(graph, text, chunk_rows, **parameters):
    return repr(graph.fork(chunk_rows).run(text, **parameters))


FORMS = ["in memory", "stored", "stored and changed"]
PARTS = [
    "a",
    "ab",
    "",
    "k",
    "ς",
    "SS",
    "i\u0307",
    "\0",
    "b\0a",
    "\ud83c",
    "\U0001f333",
    "`",
    1,
    None,
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("subject", ["n.t", "toLower(n.t)", "toUpper(n.t)", "trim(n.t)"])
def test_tests_of_strings(form, subject, monkeypatch):
    monkeypatch.setattr(text_vector, "_FEW_TEXTS", 0)
    tests = ["CONTAINS $p", "STARTS WITH $p", "ENDS WITH $p", "= $p", "<> $p", "IN [$p, 'b']"]
    items = ", ".join(f"{subject} {test}" for test in tests)
    statement = f"MATCH (n:N) RETURN {items}, $p < {subject}"
    held = graph(form).column("MATCH (n:N) RETURN n.t")
    plain = Graph()
    for part in PARTS:
        expected = plain.run(
            statement.replace("MATCH (n:N)", "UNWIND $all AS n"),
            all=[{"t": t} for t in held],
            p=part,
        )
        assert graph(form).fork(128).run(statement, p=part) == expected, part


@pytest.mark.sampled(5)
@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize(
    "text",
    [
        "MATCH (n:N) RETURN n.t =~ 'a.*', size(n.t), split(n.c, 'a'), left(toUpper(n.c), 1)",
        "MATCH (n:N) RETURN n.c IN [], n.c IN null, n.n IN [1.0, 0.5, true, -7], n.n IN [0, null]",
        "MATCH (n:N) RETURN n.n IN range(-30, 30), toInteger(n.c), n.t IS NULL, n.i / 7, n.i * 3",
        "MATCH (a)-->(b) RETURN a.c = b.c, a.c <> b.c, a.c = b.t, a.c < b.c",
        "MATCH (a:N) OPTIONAL MATCH (a)-->(b) RETURN b.c, b.c = 'a', coalesce(b.c, a.t, 'none')",
        "MATCH (n:N) RETURN n.t, n.c, count(*)",
        "MATCH (n:N) RETURN n.z, count(DISTINCT n.d), count(DISTINCT n.u), sum(round(n.i / -4.0))",
        "MATCH (n:N) RETURN n.d AS k UNION RETURN date('2020-01-02') AS k UNION "
        "MATCH (n:N) RETURN n.u AS k UNION MATCH (n:N) RETURN n.d AS k",
        "MATCH (n:N) RETURN DISTINCT toLower(n.c), n.n, n.i > 100",
        "MATCH (n:N) RETURN n.m AS m, n.f AS f, count(*) ORDER BY m, f",
        "MATCH (n:N) RETURN count(DISTINCT n.t), count(DISTINCT n.m), min(n.t), max(n.t)",
        "MATCH (n:N) RETURN n.i / 200, collect(DISTINCT n.c), min(n.t), max(n.t), avg(n.i)",
        "MATCH (n:N) RETURN n.c, percentileCont(n.i, 0.3), percentileDisc(n.f, 0.9), avg(n.n)",
        "MATCH (n:N) RETURN CASE n.c WHEN 'a' THEN 'x' WHEN 'b' THEN 'y' END AS k, count(*)",
        "MATCH (n:N) RETURN CASE WHEN n.i % 2 = 0 THEN 1 WHEN n.c = 'a' THEN n.t ELSE 'z' END",
        "MATCH (a)-->(b) RETURN b.c, b.i % 3, count(*), collect(a.i)",
        "MATCH (n:N) RETURN n.c AS k UNION MATCH (n:N) RETURN n.t AS k UNION RETURN 'a' AS k",
        "MATCH (n:N) SET n.c = 'c' + n.i % 2 WITH n WHERE n.c = 'c1' RETURN count(*)",
    ],
)
def test_chunks_give_what_single_rows_give(form, text):
    assert answer(graph(form), text, 70) == answer(graph(form), text, 1)


@pytest.mark.parametrize(
    "order",
    [
        "t",
        "t DESC, n",
        "n DESC, c",
        "f, t DESC",
        "f DESC",
        "m, i DESC",
        "b DESC, c, d",
        "d DESC, t",
    ],
)
def test_the_first_rows_are_those_of_the_whole_order(order):
    values = (
        "n.t AS t, n.c AS c, n.n AS n, n.f AS f, n.m AS m, n.i AS i, n.i % 2 = 0 AS b, n.d AS d"
    )
    text = f"UNWIND [1, 2, 3] AS k MATCH (n:N) WITH k, {values} RETURN k, i ORDER BY {order}"
    dated = graph("stored").fork(100)
    whole = dated.run(text)
    for count in (1, 20, 250):
        assert dated.run(f"{text} SKIP 2 LIMIT {count}") == whole[2 : 2 + count]


def test_integer_keys_sort_stably_as_one():
    text = "UNWIND range(1, 600) AS i RETURN i ORDER BY i % 3 = 0 DESC, i % 7 - 3, (i % 5) DESC"
    expected = sorted(range(1, 601), key=lambda i: (i % 3 != 0, i % 7, -(i % 5)))
    assert Graph().column(text) == expected


@pytest.mark.parametrize(
    ("text", "decoded_max"),
    [
        ("MATCH (n:N) WHERE n.t CONTAINS '12' OR n.t ENDS WITH '7' RETURN count(*)", 0),
        ("MATCH (n:N) WHERE toUpper(n.t) STARTS WITH 'TEXT 1' RETURN count(*)", 0),
        ("MATCH (n:N) WHERE n.t <> 'text 5' AND NOT n.t IN ['text 6', 'x'] RETURN count(*)", 0),
        ("MATCH (n:N) RETURN count(DISTINCT n.t), count(n.t)", 0),
        ("MATCH (n:N) RETURN n.t AS t, sum(n.i) AS s ORDER BY s DESC LIMIT 3", 3),
    ],
)
def test_stored_strings_are_not_decoded(text, decoded_max, monkeypatch):
    monkeypatch.setattr(text_vector, "_FEW_TEXTS", 0)
    stored = Graph("UNWIND range(1, 1000) AS i CREATE (:N {t: 'text ' + i, i: i})")
    expected = stored.run(text)
    stored.root, decoded, take = BlockStore().reopened(stored.root), [], StoredValues.take
    monkeypatch.setattr(StoredValues, "take", lambda *call: decoded.extend(call[1]) or take(*call))
    assert stored.run(text) == expected
    assert len(decoded) <= decoded_max


def test_keys_of_a_node_are_read_once(monkeypatch):
    shop = Graph("CREATE (a:A {v: 1}), (b:A {v: 1.0}), (c:A {v: 2})", chunk_rows=100)
    shop.run("MATCH (a:A) UNWIND range(1, 200) AS i CREATE (:B)-[:R]->(a)")
    text = "MATCH (:B)-[:R]->(a) RETURN a.v, collect(1)[0]"
    shop.run(text)
    root, read = type(shop.root), []
    original = root.node_property
    monkeypatch.setattr(
        root, "node_property", lambda *call: read.extend(call[1]) or original(*call)
    )
    assert shop.run(text) == [(1, 1), (2, 1)]
    assert len(read) == 3


@pytest.mark.parametrize(
    ("value", "is_larger"), [("n.i", True), ("size(range(0, n.i % 2))", False)]
)
def test_an_aggregation_takes_larger_chunks_of_small_values(value, is_larger, monkeypatch):
    many = Graph("UNWIND range(1, 17000) AS i CREATE (:N {i: i - 1})")
    many.limits, root, sizes = QueryLimits(), type(many.root), []
    original = root.node_property
    monkeypatch.setattr(
        root, "node_property", lambda *call: sizes.append(len(call[1])) or original(*call)
    )
    assert many.run(f"MATCH (n:N) RETURN count({value}), min(n.i)") == [(17000, 0)]
    assert (max(sizes) > many.limits.chunk_rows) == is_larger
