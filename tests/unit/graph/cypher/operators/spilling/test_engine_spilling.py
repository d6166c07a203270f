"""A statement that spills gives the rows, in the order, that it gives in memory."""

import re
import tracemalloc
from queue import Queue
from random import Random

import pytest

from rayft.actors.database.execution.spill_files import SpillFiles
from rayft.actors.database.morsels.threads import MorselThreads
from rayft.graph.cypher.codegen import NEVER
from rayft.graph.cypher.operators.spilling import groups, hashes, join, sorter
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.engine import Engine, QueryLimits
from rayft.graph.errors import GraphError, LimitError
from rayft.graph.storage.cells.stored_values import DECODED, CacheShare
from rayft.graph.values.vector import Kind, Vector
from tests.support.block_store import BlockStore, File, Files
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

MIB = 1 << 20


def limited(graph, files, memory=MIB, disk=1 << 30, chunk_rows=1024, **more):
    graph = graph.fork()
    graph.limits = QueryLimits(
        memory_bytes_max=memory,
        temporary_files=files,
        disk_bytes_max=disk,
        chunk_rows=chunk_rows,
        **more,
    )
    return graph


@pytest.fixture(autouse=True)
def _operators(monkeypatch):
    monkeypatch.setattr(Engine, "code_generation", NEVER)


@pytest.fixture(scope="module")
def graph():
    rng, graph = Random(1), Graph()
    mixed = [1, 1.0, 0, -0.0, 2.5, float("nan"), True, "1", "", None, [1], [1.0], -(2**63), b"1"]
    rows = [
        {
            "i": i,
            "k": rng.randrange(60),
            "s": rng.choice([None, *"aäbcdefghijklm"]),
            "m": rng.choice(mixed),
        }
        for i in range(200)
    ]
    graph.run(
        "UNWIND $rows AS r CREATE (n:N)-[:R]->() SET n = r, n.v = [x IN range(0, 8) | r.k / 2.0]",
        rows=rows,
    )
    return graph


VALUES = (
    *[
        "n",
        "n.i",
        "n.k",
        "n.s",
        "n.m",
        "n.v",
        "n.none",
        "n.k/4.0",
        "n.k>30",
        "n.s+n.k",
        "[n.s,n.k%3]",
        "n{.s,.m}",
    ],
    "range(0, n.k % 5)",
    "[p = (n)-->() | p][0]",
    "CASE WHEN n.i < 90 THEN n.k WHEN n.i < 150 THEN n.k * 1.0 ELSE [n.k, n.s][n.i % 2] END",
    "CASE WHEN n.i < 150 THEN n.s ELSE n.s + '' END",
    "date('2020-01-01') + duration({days: n.k})",
    "datetime({year: 2000 + n.k % 7, timezone: ['Europe/Berlin', '+01:00'][n.i % 2]})",
    "[point({x: n.k, y: 1}), duration({days: n.k}), {a: [n]}, $odd][n.i % 4]",
    "$long",
)
STATEMENTS = (
    "MATCH (n:N) RETURN n.i, KEY AS k, VALUE AS v ORDER BY k",
    "MATCH (n:N) RETURN n.i, KEY AS k, VALUE AS v ORDER BY k DESC, v SKIP 3 LIMIT 150",
    "UNWIND range(1, 4) AS a MATCH (n:N) RETURN a, n.i, KEY AS k ORDER BY k LIMIT 90",
    "MATCH (n:N) RETURN DISTINCT KEY AS k, VALUE AS v",
    "MATCH (n:N) WITH DISTINCT KEY AS k, VALUE AS v WHERE rand() < 2 RETURN k, v LIMIT 45",
    "MATCH (n:N) RETURN KEY AS k UNION MATCH (n:N) RETURN VALUE AS k",
    "MATCH (n:N) RETURN KEY AS k, count(*), collect(VALUE), min(VALUE), sum(n.i / 7.0), avg(n.k)",
    "MATCH (n:N) RETURN KEY AS k, collect(DISTINCT VALUE), count(DISTINCT n.s), "
    "percentileDisc(n.i, 0.5)",
    "MATCH (n:N) RETURN count(DISTINCT KEY), collect(DISTINCT VALUE)",
    "MATCH (m:N), (n:N) WHERE m.i % 9 = 0 AND OTHER = KEY RETURN m.i, n.i",
    "MATCH (m:N), (n:N) WHERE m.i % 70 = 0 RETURN m.i, KEY",
    "UNWIND [9, 0, 200] AS a CALL (a) { MATCH (n:N) WHERE n.i < a WITH KEY AS k, collect(n.i) AS c "
    "ORDER BY size(c) RETURN collect([k, c]) AS all } RETURN a, all",
)


def compare(graph, monkeypatch, seed):
    """Spill at random moments, with few runs in a merge, and perhaps with colliding hashes."""
    rng = Random(seed)
    key = VALUES[seed // len(STATEMENTS) % len(VALUES)]
    text = (
        STATEMENTS[seed % len(STATEMENTS)]
        .replace("KEY", f"({key})")
        .replace("VALUE", rng.choice(VALUES))
    )
    text = text.replace("OTHER", "(" + re.sub(r"\bn\b", "m", key) + ")")
    given = {"odd": {"\ud800": "\udc00"}, "long": "x" * 1_100}
    rows, rate, files = rng.choice([13, 40, 64]), rng.choice([0.3, 0.6, 1]), Files()
    expected = limited(graph, None, 1 << 30, chunk_rows=rows).run(text, **given)

    def few_hashes(*arguments):
        return Vector(Kind.INT, hashes.hashes(*arguments).data % 5)

    with monkeypatch.context() as patch:
        patch.setattr(Budget, "should_spill", lambda *_: rng.random() < rate)
        patch.setattr(sorter, "_RUNS_MAX", rng.choice([3, 32]))
        patch.setattr(sorter, "_BLOCK_BYTES_MIN", rng.choice([3_000, 8_000]))
        patch.setattr(sorter, "_INNER_ROWS", 50)
        for module in (groups, join) * (rng.random() < 0.3):
            patch.setattr(module, "hashes", few_hashes)
        found = limited(graph, files, 1 << 30, chunk_rows=rows).run(text, **given)
    assert list(map(repr, found)) == list(map(repr, expected)), (seed, text)
    assert not files.size_bytes()
    return files.count > 0


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "seeds",
    [
        range(0, 220, 17),
        range(220, 440, 3),
        pytest.param(range(440, 880), marks=pytest.mark.slow),
    ],
)
def test_random_statements(graph, monkeypatch, seeds):
    assert sum(compare(graph, monkeypatch, seed) for seed in seeds) > 0.6 * len(seeds)


MANY = "UNWIND range(1, 80000) AS i WITH i, i * 7919 % 50021 AS k "
LONG = "UNWIND range(1, 3000) AS i WITH i, $text + i AS s "
SORT = MANY + "WITH i, k ORDER BY k SKIP 79995 RETURN i"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "text",
    [
        SORT,
        MANY + "WITH i, k ORDER BY k SKIP 70000 LIMIT 5 RETURN i",
        MANY + "WITH DISTINCT k SKIP 50000 RETURN k",
        MANY + "RETURN count(DISTINCT k)",
        MANY + "RETURN k, collect(i), max(i) SKIP 50000",
        MANY + "WITH k % 500 AS g, collect(i) AS c RETURN g, c[-1] AS last ORDER BY last LIMIT 3",
        MANY + "WITH k, count(*) AS c WITH c, count(*) AS d CREATE (:C {c: c}) RETURN c, d",
        LONG + "WITH i, s ORDER BY s SKIP 2995 RETURN i",
        LONG + "WITH s, sum(i) AS t SKIP 2995 RETURN t",
        LONG + "WITH i % 100 AS g, collect(s) AS c RETURN right(c[-1], 4)",
        "MATCH (a:J), (b:J) WHERE a.i = b.k RETURN a.i, b.i SKIP 29990",
    ],
)
def test_what_was_refused_now_finishes(text):
    graph = Graph(
        *["UNWIND range(0, 29999) AS i CREATE (:J {i: i, k: i * 7 % 9001})"] * (":J" in text)
    )
    given, rows = {"text": "x" * 2_000}, 64 if "$text" in text else 1024
    with pytest.raises(LimitError, match=r"memory budget.*--query_disk_limit"):
        limited(graph, Files(), disk=0, chunk_rows=rows).result(text, given).rows()
    found = limited(graph, Files(), chunk_rows=rows).result(text, given).rows()
    assert found == graph.result(text, given).rows()


@pytest.mark.slow
def test_a_sort_of_texts_really_stays_within_its_limit(tmp_path):
    text = "UNWIND range(1, 40000) AS i WITH $pad + i AS s ORDER BY s SKIP 39999 RETURN right(s, 4)"
    graph = limited(Graph(), SpillFiles(tmp_path), 4 * MIB)
    tracemalloc.start()
    try:
        assert graph.value(text, pad="x" * 300) == "9999"
        assert tracemalloc.get_traced_memory()[1] < 4 * MIB
    finally:
        tracemalloc.stop()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("shared", ["collect(i)", "{list: collect(i)}", "[collect(i), 'a']"])
def test_a_list_that_rows_share_is_not_written_for_each(shared):
    text = (
        f"UNWIND range(1, 5000) AS i WITH {shared} AS all UNWIND range(1, 30000) AS j "
        "WITH all, j ORDER BY -j SKIP 29999 RETURN j, all"
    )
    assert limited(Graph(), files := Files(), 2 * MIB, 4 * MIB).run(text) == Graph().run(text)
    assert files.count


@pytest.mark.parametrize(
    "rows",
    [
        "UNWIND range(0, 11999) AS i WITH i % 30 AS k, collect(i) AS c "
        "UNWIND c AS i WITH c ORDER BY i UNWIND [0] AS j",
        "UNWIND $maps AS c UNWIND range(1, 400) AS j",
    ],
)
def test_short_lists_that_rows_share_do_not_weigh_for_each(rows):
    text = f"{rows} WITH c, j ORDER BY -j SKIP 11999 RETURN j, c"
    given = {"maps": [{f"key{k}": list(range(400))} for k in range(30)]}
    found = limited(Graph(), Files(), 6 * MIB, MIB).result(text, given).rows()
    assert found == limited(Graph(), None, 6 * MIB).result(text, given).rows()


def test_large_values_from_a_file_count_where_they_are_held():
    graph = limited(Graph(), Files(), chunk_rows=64)
    with pytest.raises(LimitError, match="Return or collect less"):
        graph.result(LONG + "WITH s ORDER BY s RETURN collect(s)", {"text": "x" * 2_000}).rows()


@pytest.mark.parametrize(
    "end", ["RETURN i ORDER BY -i", "RETURN i, count(*)", "WITH i ORDER BY -i CREATE ({i: i})"]
)
def test_an_endless_statement_is_stopped_and_leaves_no_file(end):
    text, files = f"UNWIND range(1, 1000000000000) AS i {end}", Files()
    with pytest.raises(LimitError, match="1 MiB of temporary files") as kept:
        limited(Graph(), files, disk=MIB).run(text)
    assert kept.traceback and not files.size_bytes()
    with pytest.raises(LimitError, match="terminated"):
        limited(Graph(), files, cancelled=files.size_bytes).run(text)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("wanted", "spills"), [(12_000, False), (30_000, True)])
def test_distinct_below_a_limit_does_not_read_all_its_input(wanted, spills):
    text = f"UNWIND range(0, 1000000000000) AS i RETURN DISTINCT i / 3 LIMIT {wanted}"
    assert limited(Graph(), files := Files(), disk=8 * MIB).column(text) == [*range(wanted)]
    assert bool(files.count) == spills


def test_the_files_of_an_unread_result_go_with_it():
    result = limited(Graph(), files := Files()).result(MANY + "RETURN i ORDER BY k")
    next(result.chunks())
    assert files.size_bytes()
    del result
    assert not files.open


def test_a_damaged_file_gives_an_error(monkeypatch):
    monkeypatch.setattr(File, "read", lambda _, offset, size: bytes(size))
    with pytest.raises(GraphError, match="temporary file is damaged"):
        limited(Graph(), Files()).run(SORT)


def test_rows_that_fit_stay_in_memory_if_the_disk_is_full():
    for room in True, False:
        limited(Graph(), files := Files(room), 6 * MIB).run(SORT)
        assert bool(files.count) == room


def test_profile_shows_what_was_spilled():
    for memory, is_shown in (MIB, True), (1 << 30, False):
        result = limited(Graph(), Files(), memory).result(f"PROFILE {SORT}")
        result.rows()
        assert ("Spilled (bytes)" in result.plan["args"]["string-representation"]) == is_shown


@pytest.mark.parametrize(
    "end", ["RETURN max(n.s + 'x')", "WITH max(n.s + 'x') AS s CREATE ({t: s})"]
)
def test_one_scan_adds_little_to_the_cache_of_strings_and_the_next_adds_more(end, monkeypatch):
    monkeypatch.setattr(DECODED, "bytes_max", 128 * MIB)
    graph = Graph("UNWIND range(1, 20000) AS i CREATE (:T {s: 'the text with the number ' + i})")
    graph.root = BlockStore().reopened(graph.root)
    graph = limited(graph, None, 2 * MIB, chunk_rows=256)
    DECODED.clear()
    for scans in 1, 2:
        graph.run(f"MATCH (n:T) {end}")
        assert scans * MIB / 4 <= DECODED.size_bytes < scans * MIB / 3


def test_the_threads_of_a_statement_have_its_share_of_the_cache():
    answers, cache = Queue(), type("Cache", (), {"cached_bytes": 0, "forget": bool})()
    DECODED.clear()
    with CacheShare(800):
        for expected in True, False:
            MorselThreads(1).submit(lambda: answers.put(DECODED.admits(cache, 100, 100)))
            assert answers.get(timeout=60) == expected


@pytest.mark.sampled(1)
@pytest.mark.parametrize("keys", ["b.k = a.k * a.k / a.k", "a.k = b.k * b.k / b.k"])
def test_a_spilled_join_keeps_the_rows_whose_key_fails(keys):
    files, graph = Files(), Graph("UNWIND range(0, 9999) AS i CREATE (:A {k: i})")
    graph = limited(graph, files)
    text = f"MATCH (a:A WHERE a.k < 2000) WITH a SKIP 0 MATCH (b:A) WHERE a.k * b.k > $k AND {keys}"
    assert graph.value(f"{text} RETURN count(*)", k=0) == 1_999
    assert files.count
    with pytest.raises(GraphError, match="zero"):
        graph.run(f"{text} RETURN count(*)", k=-1)
