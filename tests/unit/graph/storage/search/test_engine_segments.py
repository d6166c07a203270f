"""Text, point and full-text indexes in segments: through writes, blocks, damage and erasure."""

from functools import partial
from random import Random
from threading import Event, current_thread
from typing import Any

import pytest

from rayft.graph.branches.root_sharing import index_from
from rayft.graph.cypher.codegen import ALWAYS
from rayft.graph.storage import index_check
from rayft.graph.storage.base.blocks import DirectoryReader, blocks_of
from rayft.graph.storage.index import search_entries, segments
from rayft.graph.storage.index.words import FulltextIndex
from rayft.graph.storage.search import fulltext
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.purging import purge_root
from rayft.graph.storage.stored.roots import VERSION, adopt, open_root, searches_of, version_of
from rayft.graph.storage.writes import index_maintenance
from tests.support.block_store import BlockStore, Held
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

INDEXES = {
    "words": "CREATE FULLTEXT INDEX words FOR (n:A|B) ON EACH [n.text, n.more]",
    "texts": "CREATE TEXT INDEX texts FOR (n:A) ON n.text",
    "places": "CREATE POINT INDEX places FOR (n:A) ON n.at",
}
WORDS = ["oak", "pine", "pin", "élm", "木", "ash\0", "", "fir", "oak"]
SEARCH = "CALL db.index.fulltext.queryNodes('words', $q) YIELD node, score RETURN id(node), score"
QUERIES = ["oak élm", "+pine -fir", '"oak pine"', "pi*", "pina~1", "more:[f TO p]", "*:*"]
CONDITIONS = [
    "n.text CONTAINS 'k p'",
    "n.text ENDS WITH 'pin'",
    "n.text STARTS WITH 'é'",
    "n.text ENDS WITH ''",
    "n.text = 'oak'",
    "point.withinBBox(n.at, point({x: -2, y: -1}), point({x: 0, y: 3}))",
    "point.distance(n.at, point({x: 1, y: 1})) < 2",
]
CREATE = "UNWIND $rows AS r CREATE (:A {text: r[1], at: point({x: r[2], y: r[3]})})"
WRITES = [CREATE] * 2 + [
    f"UNWIND $rows AS r MATCH (n) WHERE id(n) = r[0] {change}"
    for change in (
        "SET n.text = r[1], n.at = point({x: r[2], y: r[3]})",
        "SET n.more = [r[1], 'fir']",
        "SET n.text = 5 REMOVE n.at",
        "SET n = {more: r[1]}",
        "REMOVE n:A",
        "SET n:B",
        "SET n:A",
        "DELETE n",
    )
]


@pytest.fixture(autouse=True)
def small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(segments, "_PAGE_BYTES", 256)
    monkeypatch.setattr(search_entries, "_SEGMENT_BYTES_MIN", 0)
    monkeypatch.setattr(search_entries, "_SEGMENT_BYTES_MAX", 1_500)
    monkeypatch.setattr(search_entries, "_PENDING_MAX", 10)


def write(graph: Graph, rng: Random, text: str, count: int) -> None:
    ids = [*graph.node_ids(), graph.root.next_node_id]
    rows = [
        [
            rng.choice(ids),
            " ".join(rng.choices(WORDS, k=rng.randrange(5))),
            -float(rng.randint(-3, 3)),
            rng.uniform(-3, 3),
        ]
        for _ in range(count)
    ]
    graph.run(text, rows=rows)


def planted(batches: int) -> Graph:
    graph, rng = Graph(*INDEXES.values()), Random(1)
    for _ in range(batches):
        write(graph, rng, CREATE, 20)
    return graph


def answers(root: Root, *, afresh: bool = False) -> list[Any]:
    """With ``afresh``, they come from scans and from a new full-text index."""
    graph = Graph()
    graph.root = root.fork()
    for text in [*(f"DROP INDEX {name}" for name in INDEXES), INDEXES["words"]] if afresh else ():
        graph.run(text)
    found = [sorted(graph.run(f"MATCH (n:A) WHERE {each} RETURN id(n)")) for each in CONDITIONS]
    return found + [graph.run(SEARCH, q=query) for query in QUERIES]


def small_search(graph: Graph, query: str) -> list[Any] | None:
    """The hits, or None if a server would move the search to a query thread."""
    work = graph.transaction()
    work.code_generation = ALWAYS
    result = work.run_small(graph.engine.prepare(SEARCH), {"q": query})
    return None if result is None else result.rows()


def index_blocks(top: bytes, store: BlockStore) -> list[bytes]:
    return list(blocks_of(searches_of(DirectoryReader(store, top)), store))


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1])
def test_hits_and_scores_do_not_depend_on_the_history(seed: int, monkeypatch: Any) -> None:
    monkeypatch.setattr(search_entries, "_PENDING_MAX", (10, 1)[seed])
    monkeypatch.setattr(index_check, "_STEP_ROWS", (7, 512)[seed])
    graph, rng, store, states = planted(3), Random(seed), BlockStore(), []
    for step in range(120):
        written = graph.fork() if rng.random() < 0.1 else graph
        write(written, rng, rng.choice(WRITES), rng.choice([1, 1, 3, 30]))
        if (action := rng.randrange(12)) == 0:
            graph.root = store.reopened(graph.root)
        elif action == 1:
            store.write(graph.root)
            adopt(graph.root, store)
        if step % 10 == 0:
            states.append(written.root.fork())
    for root in (*states, graph.replayed()):
        assert answers(root) == answers(root, afresh=True)
        for name in INDEXES:
            check = index_check.IndexCheck(name)
            while not check.is_done:
                check.step(root)
            assert not root.schema.indexes[name].is_wrong
    assert all(answers(graph.root))


def test_opening_builds_nothing_and_a_search_reads_few_blocks(monkeypatch: Any) -> None:
    graph, store = planted(20), BlockStore()
    graph.run("CREATE (:A {text: 'yew'})")
    top, expected = store.write(graph.root), answers(graph.root)
    monkeypatch.delattr(search_entries.Filling, "add")
    graph.root = open_root(top, store)
    graph.run("RETURN 1")  # under ``make aged``, the first transaction reads blocks to pack them
    unread = [held for held in store.blocks.values() if not held.verified]
    assert len(graph.run(SEARCH, q="yew")) == 1
    parts = graph.root.searches["words"].recent_segments()
    assert sum(held.verified for held in unread) <= len(parts) + 1
    assert answers(graph.root) == expected


def test_a_small_write_stores_little_and_adoption_frees_the_heap() -> None:
    graph, store = planted(20), BlockStore()
    before = set(index_blocks(store.write(graph.root), store))
    graph.run("MATCH (n) WHERE id(n) = 7 SET n.text = 'yew'")
    assert len(set(index_blocks(store.write(graph.root), store)) - before) < 10 < len(before) / 10
    adopt(graph.root, store)
    parts = [part for each in graph.root.searches.values() for part in each.recent_segments()]
    assert not any(page.held for part in parts for page in part.segment.pages())


@pytest.mark.parametrize("rows", [1, 3])
@pytest.mark.parametrize(
    "text", ["(:A {text: $t})", "(n:A) WITH n SET n.text = $t", "(n {text: $t}) WITH n SET n:A"]
)
def test_long_texts_do_not_wait_for_a_search(text: str, rows: int) -> None:
    graph = planted(0)
    graph.run(f"UNWIND range(1, {rows}) AS i CREATE {text}", t="oak " * 9_000)
    assert sum(part.size for part in graph.root.searches["words"].recent_segments()) == rows


@pytest.mark.sampled(1)
@pytest.mark.parametrize("harm", ["damaged", "missing", "damaged, then written"])
def test_an_index_does_without_any_of_its_blocks(harm: str) -> None:
    graph, store = planted(3), BlockStore()
    graph.run("MATCH (n) WHERE id(n) % 9 = 0 SET n.text = 'pin'")
    top, change = store.write(graph.root), "MATCH (n) WHERE id(n) % 4 = 0 DELETE n"
    if "written" in harm:
        graph.run(change)
    expected = answers(graph.root)
    for name in index_blocks(top, store):
        held = store.blocks.pop(name)
        if harm != "missing":
            store.blocks[name] = Held(name, held.data[::-1])
        graph.root = open_root(top, store)
        if "written" in harm:
            graph.run(change)
            graph.root = BlockStore().reopened(graph.root)
        assert answers(graph.root) == expected
        store.blocks[name] = held


def test_an_erasure_rewrites_only_the_segments_with_deleted_values() -> None:
    graph, store = planted(20), BlockStore()
    graph.run("UNWIND range(0, 9) AS i CREATE (:A {text: 'secret' + i})")
    graph.run("MATCH (n {text: 'secret3'}) DELETE n")
    before = index_blocks(top := store.write(graph.root), store)
    assert sum(b"secret3" in store.blocks[name].data for name in before) >= 2
    steps = purge_root(top, store)
    with pytest.raises(StopIteration) as end:
        while True:
            next(steps)
    after = index_blocks(end.value.value, store)
    assert not any(b"secret3" in store.blocks[name].data for name in after)
    assert len(set(after) - set(before)) < len(after) / 5
    assert answers(open_root(end.value.value, store)) == answers(graph.root)


def test_scattered_deletions_do_not_rewrite_all_segments_at_once() -> None:
    graph = planted(20)
    before = {part.segment for part in graph.root.searches["texts"].recent_segments()}
    graph.run("MATCH (n) WHERE id(n) % 4 > 0 DELETE n")
    after = {part.segment for part in graph.root.searches["texts"].recent_segments()}
    assert 0 < len(before - after) < len(before) / 2


def test_a_root_that_is_stored_amid_a_filling_misses_nothing(monkeypatch: Any) -> None:
    graph, store, rng = planted(5), BlockStore(), Random(3)
    has_begun, may_end, finish = Event(), Event(), search_entries.Filling.finish

    def held(*given: Any) -> Any:
        if current_thread().name == "index":
            has_begun.set()
            assert may_end.wait(60)
        return finish(*given)

    monkeypatch.setattr(search_entries.Filling, "finish", held)
    monkeypatch.setattr(search_entries, "_WAITING_BYTES_MAX", 900)
    monkeypatch.setattr(index_maintenance, "FILL_ROWS_MAX", 5)
    graph.run("DROP INDEX words")
    graph.run(INDEXES["words"])
    assert has_begun.wait(60)
    for text in WRITES:
        write(graph, rng, text, 8)
    top = store.write(graph.root)
    adopt(graph.root, store)
    assert not any(
        part.segment.head.held for part in graph.root.searches["words"].recent_segments()
    )
    assert small_search(graph, "oak") is None
    may_end.set()
    assert answers(graph.root) == answers(open_root(top, store)) == answers(graph.root, afresh=True)


def test_segments_of_other_analyzers_are_not_used(monkeypatch: Any) -> None:
    store = BlockStore()
    top = store.write(planted(1).root)
    monkeypatch.setattr(FulltextIndex, "terms_version", b"later")
    indexes = open_root(top, store).schema.indexes
    assert [name for name in INDEXES if not indexes[name].is_stored] == ["words"]


def test_a_root_of_the_older_version_borrows_the_segments_of_a_relative() -> None:
    graph, rng, store = planted(10), Random(2), BlockStore(VERSION)
    branch = graph.fork()
    branch.allocator = graph.allocator
    for text in WRITES:
        write(graph, rng, text, 2)
        write(branch, rng, text, 2)
    top = store.write(branch.root)
    assert version_of(top, store) == VERSION
    opened = open_root(top, store, lend=partial(index_from, graph.root))
    assert answers(opened) == answers(branch.root)
    parts = [root.searches["words"].recent_segments() for root in (opened, graph.root)]
    assert set.intersection(*[{part.segment for part in each} for each in parts])


def test_only_a_brief_search_is_a_small_statement(monkeypatch: Any) -> None:
    graph = planted(3)
    for query in ("oak élm", "+pine -fir"):
        assert small_search(graph, query) == graph.run(SEARCH, q=query)
    for query in ('"oak pine"', "oak pi*", "pina~1", "*:*", "x" * 2_000, "yew " * 100):
        assert small_search(graph, query) is None, query
    monkeypatch.setattr(fulltext, "_BRIEF_POSTINGS_MAX", 5)
    assert (small_search(graph, "oak"), small_search(graph, "yew")) == (None, [])


@pytest.mark.parametrize("work", ["repair", "merge"])
def test_a_small_statement_leaves_a_long_refresh_to_others(work: str, monkeypatch: Any) -> None:
    graph = planted(1)
    if work == "repair":
        graph.root.searches["words"].recent_segments()[0].segment.is_damaged = True
    else:
        monkeypatch.setattr(search_entries, "_BRIEF_MERGE_BYTES_MAX", 100)
        write(graph, Random(1), CREATE, 9)
    assert small_search(graph, "oak") is None
    assert graph.run(SEARCH, q="oak") == small_search(graph, "oak")


def test_few_searches_after_single_writes_merge_segments(monkeypatch: Any) -> None:
    monkeypatch.undo()
    graph, merges = planted(1), []
    monkeypatch.setattr(
        search_entries, "merged", lambda of: merges.append(1) or segments.merged(of)
    )
    for count in range(1, 31):
        graph.run("CREATE (:A {text: 'yew'})")
        assert len(graph.run(SEARCH, q="yew")) == count
    assert 3 <= len(merges) <= 6
