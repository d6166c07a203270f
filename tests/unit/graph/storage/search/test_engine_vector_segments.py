"""Vector indexes in segments: recall, and their way through writes, blocks, damage and erasure."""

import hashlib
from types import SimpleNamespace

import numpy as np
import pytest

from rayft.graph.engine import Engine
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import DirectoryReader, blocks_of
from rayft.graph.storage.index import bit_codes, search_entries, vector_segments, vectors
from rayft.graph.storage.search import list_probes, nearest
from rayft.graph.storage.stored.purging import purge_root
from rayft.graph.storage.stored.roots import adopt, open_root, searches_of
from tests.support.block_store import BlockStore, Held
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

WIDTH = 48
CREATE = "UNWIND $rows AS row CREATE (:A {e: row[1]})"
MATCHED = "UNWIND $rows AS row MATCH (n) WHERE id(n) = row[0] "
SET = MATCHED + "SET n.e = row[1]"
CHANGES = ["SET n.e = row[1][..20]", "SET n.e = 'x'", "REMOVE n:A", "SET n:A", "DELETE n"]
SEARCH = "CALL db.index.vector.queryNodes('i', $count, $query) YIELD node RETURN id(node)"
EUCLIDEAN = {"vector.similarity_function": "euclidean"}


only_with_lists = pytest.mark.parametrize("small_segments", ["lists"], indirect=True)
also_with_lists = pytest.mark.parametrize("small_segments", ["scan", "lists"], indirect=True)


@pytest.fixture(autouse=True)
def small_segments(monkeypatch, request):
    if getattr(request, "param", None) == "lists":
        monkeypatch.setattr(vectors, "_LISTED_POPULATION_MIN", 60)
        monkeypatch.setattr(vectors, "_LISTED_ROWS_MIN", 16)
        monkeypatch.setattr(list_probes, "_PROBED_ROWS_MIN", 0)
        monkeypatch.setattr(list_probes, "_FIRST_LISTS", 3)
    monkeypatch.setattr(vectors, "_EXACT_ROWS_MAX", 50)
    monkeypatch.setattr(vectors, "_CODED_ROWS_MIN", 16)
    monkeypatch.setattr(vector_segments, "_ROWS_MAX", 500)
    monkeypatch.setattr(search_entries, "_PENDING_MAX", 10)


def normal(rows, seed=0):
    return np.random.default_rng(seed).standard_normal((rows, WIDTH))


def write(graph, text, data):
    ids = range(len(data)) if text == CREATE else graph.node_ids()
    graph.run(text, rows=[[ids[row], vector] for row, vector in enumerate(data.tolist())])


def indexed(data, options=EUCLIDEAN):
    graph = Graph()
    graph.engine = Engine()  # a frequent CREATE tries generated code, which may use up some ids
    graph.run("CREATE VECTOR INDEX i FOR (n:A) ON n.e OPTIONS {indexConfig: $c}", c=options)
    write(graph, CREATE, data)
    return graph


def search(graph, query, count=10):
    """The hits, as their positions among all nodes."""
    return graph.ranks(graph.column(SEARCH, query=query.tolist(), count=count))


def segments(graph):
    return [part.segment for part in graph.root.search_segments(graph.root.schema.indexes["i"])]


def recall(graph, data, queries):
    right = [np.argsort(np.linalg.norm(data - query, axis=1))[:10] for query in queries]
    return np.mean([*map(np.isin, right, [search(graph, query) for query in queries])])


@pytest.fixture
def scored(monkeypatch):
    """The ids of the vectors that searches have read from the root."""
    ids, score = [], nearest._TopHitsSearch._score
    monkeypatch.setattr(nearest._TopHitsSearch, "_score", lambda *a: ids.extend(a[1]) or score(*a))
    return ids


SHAPES = {
    "no clusters": lambda data: data,
    "one direction": lambda data: data + 1_000,
    "tight clusters": lambda data: data + 50 * normal(20, 1)[np.arange(len(data)) % 20],
    "three tight clusters": lambda data: data + 50 * normal(3, 1)[np.arange(len(data)) % 3],
    "clusters in a cluster": lambda data: (
        data
        + 50 * normal(4, 1)[np.arange(len(data)) % 4]
        + 5_000 * normal(2, 2)[np.arange(len(data)) % 2]
    ),
    "mostly zeros": lambda data: data * (data > 1.2),
    "one large axis": lambda data: data * np.r_[30, np.ones(WIDTH - 1)],
    "tiny numbers": lambda data: data * 1e-9,
    "overflowing outliers": lambda data: np.vstack([data[:-3], data[-3:] * 1e30]),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("shape", SHAPES)
@also_with_lists
def test_recall_holds_and_few_vectors_are_read(shape, scored):
    queries, data = np.split(SHAPES[shape](normal(1_020)), [20])
    graph = indexed(data)
    assert all(segment.is_coded for segment in segments(graph))
    assert recall(graph, data, queries) >= 0.98
    assert len(scored) < len(queries) * len(data) / 5


@pytest.mark.parametrize("exact_rows_max", [50, 5_000], ids=["coded", "plain"])
@pytest.mark.parametrize("options", [EUCLIDEAN, {}], ids=["euclidean", "cosine"])
def test_of_many_copies_only_the_first_visible_are_read(
    exact_rows_max, options, scored, monkeypatch
):
    monkeypatch.setattr(vectors, "_EXACT_ROWS_MAX", exact_rows_max)
    data = normal(2)[np.arange(2_000) % 2]
    graph, query = indexed(data, options), data[1] + normal(1, 1)[0] / 10
    assert search(graph, query) == list(range(1, 21, 2))
    assert len(scored) < 100
    info, ids = graph.root.schema.indexes["i"].info, graph.node_ids()
    vector = graph.root.serving_index(info).normalised(query)
    hits, _ = nearest.nearest(graph.root, info, vector, 3, keep=lambda some: some >= ids[700])
    assert graph.ranks(hits.tolist()) == [701, 703, 705]


@pytest.mark.parametrize("options", [EUCLIDEAN, {}], ids=["euclidean", "cosine"])
def test_vectors_that_differ_by_rounding_are_not_all_read(options, scored, monkeypatch):
    monkeypatch.setattr(nearest, "_TIED_ROWS_MAX", 30)
    data = normal(1) + 3e-7 * normal(1_000, 1)
    query = data[0] + normal(1, 2)[0]
    data[777] = (data[0] + query) / 2
    assert search(indexed(data, options), query)[0] == 777
    assert len(scored) < 200


@pytest.mark.sampled(1)
@also_with_lists
def test_recall_holds_while_another_model_replaces_the_vectors(scored):
    old, new = normal(1_000) + 5, normal(1_020, 1) + 5 * normal(1, 2)
    old, new = (each / np.linalg.norm(each, axis=1, keepdims=True) for each in (old, new))
    graph = indexed(old, {})
    for rows in (300, 1_000):
        write(graph, SET, new[:rows])
        assert recall(graph, np.vstack([new[:rows], old[rows:]]), new[1_000:]) >= 0.98
    assert len(scored) < 40 * 100


@pytest.mark.parametrize(
    "option",
    [
        {"vector.hnsw.m": 64},
        {"vector.hnsw.ef_construction": 400},
        {"vector.quantization.enabled": False},
    ],
)
def test_options_for_recall_make_a_search_score_more_vectors(option, scored):
    search(indexed(normal(500), {}), normal(1, 1)[0])
    by_default = set(scored)
    scored.clear()
    search(indexed(normal(500), option), normal(1, 1)[0])
    assert set(scored) > by_default


@pytest.mark.parametrize("options", [{}, EUCLIDEAN])
@pytest.mark.parametrize("copies", [200, 500])
@also_with_lists
def test_copies_hide_no_other_vector_and_come_by_their_ids(options, copies):
    data = normal(600)
    data[-copies:] = data[-1]
    graph = indexed(data, options)
    assert search(graph, data[-1], 3) == [600 - copies + row for row in range(3)]
    assert [search(graph, data[row])[0] for row in range(10)] == [*range(10)]


def test_single_writes_are_found_at_once_and_leave_few_segments():
    graph = indexed(normal(0))
    for row, vector in enumerate(normal(120)):
        graph.run("CREATE (:A {e: $e})", e=vector.tolist())
        assert search(graph, vector, 1) == [row]
    assert len(segments(graph)) < 8
    assert all(segment.is_coded == (segment.size >= 16) for segment in segments(graph))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [0, 1])
@also_with_lists
def test_each_root_finds_exactly_its_own_vectors(seed):
    graph, rng, store, states = indexed(normal(60)), np.random.default_rng(seed), BlockStore(), []
    for step in range(100):
        written = graph.fork() if rng.random() < 0.1 else graph
        data = normal(rng.choice([1, 1, 3, 40]), step + 1).tolist()
        ids = graph.node_ids()
        rows = [[int(rng.choice(ids)), vector] for vector in data]
        text = rng.choice([CREATE, CREATE, SET, *[MATCHED + change for change in CHANGES]])
        written.run(str(text), rows=rows)
        if (action := rng.integers(12)) == 0:
            graph.root = store.reopened(graph.root)
        elif action == 1:
            store.write(graph.root)
            adopt(graph.root, store)
        if step % 10 == 0:
            states.append(written.root.fork())
    for root in (*states, graph.replayed()):
        graph.root = root
        for query in (np.ones(WIDTH), np.ones(20)):
            held = dict(
                graph.run("MATCH (n:A) WHERE size(n.e) = $s RETURN id(n), n.e", s=len(query))
            )
            assert sorted(search(graph, query, 9_999)) == graph.ranks(sorted(held))
            for owner in list(held)[::40]:
                assert search(graph, np.array(held[owner]), 1) == graph.ranks([owner])


def index_blocks(top, store):
    return list(blocks_of(searches_of(DirectoryReader(store, top)), store))


def test_opening_builds_nothing_and_adoption_frees_the_heap(monkeypatch):
    graph, store = indexed(data := normal(600)), BlockStore()
    top, expected = store.write(graph.root), search(graph, data[7])
    adopt(graph.root, store)
    assert not any(page.held for segment in segments(graph) for page in segment.pages())
    monkeypatch.delattr(vector_segments.SegmentBuilder, "add")
    graph.root = open_root(top, store)
    assert search(graph, data[7]) == expected


@pytest.mark.sampled(1)
@also_with_lists
def test_a_vector_index_does_without_any_of_its_blocks():
    graph, store = indexed(data := normal(100)), BlockStore()
    write(graph, SET, normal(5, 1))
    top, expected = store.write(graph.root), search(graph, data[7], 200)
    for name in index_blocks(top, store):
        held = store.blocks[name]
        store.blocks[name] = Held(name, held.data[::-1])
        graph.root = open_root(top, store)
        assert search(graph, data[7], 200) == expected
        store.blocks[name] = held


@pytest.mark.parametrize("rows", [12, 100, 550])  # 550: a second segment, without a deleted vector
@also_with_lists
def test_an_erased_index_does_not_depend_on_the_deleted_vectors(rows):
    before, after = [], []
    for secret in (-9, 9):
        data, store = normal(rows), BlockStore()
        data[:500:3] = secret
        graph = indexed(data)
        ids = graph.node_ids()
        graph.run("MATCH (n) WHERE id(n) IN $ids DELETE n", ids=ids[:500:3])
        before.append(index_blocks(top := store.write(graph.root), store))
        steps = purge_root(top, store)
        with pytest.raises(StopIteration) as end:
            while True:
                next(steps)
        after.append(index_blocks(end.value.value, store))
        graph.root = open_root(end.value.value, store)
        assert search(graph, data[7], 1) == graph.ranks([ids[7]])
    assert before[0] != before[1] and after[0] == after[1]


@pytest.mark.parametrize("dtype", [np.float32, np.float64])
def test_a_search_verifies_only_the_vectors_that_it_reads(dtype):
    graph, store = indexed(data := normal(600).astype(dtype)), BlockStore()
    top, expected, wanted = store.write(graph.root), search(graph, data[7]), data[7].tobytes()
    (page,) = [held for held in store.blocks.values() if wanted in held.data]
    graph.root = open_root(top, store)
    assert search(graph, data[7]) == expected and not page.verified
    page.data = page.data.replace(wanted, data[8].tobytes())
    with pytest.raises(CorruptionError):
        search(graph, data[7])


@pytest.mark.parametrize(("pages_max", "is_mapped"), [(1, True), (0, False)])
def test_many_searches_map_only_the_pages_of_a_small_heap(monkeypatch, pages_max, is_mapped):
    monkeypatch.setattr("rayft.graph.storage.cells.heap_matrices._MAPPED_PAGES_MAX", pages_max)
    graph, store = indexed(data := normal(600)), BlockStore()
    top, expected = store.write(graph.root), search(graph, data[7])
    (page,) = [held for held in store.blocks.values() if data[7].tobytes() in held.data]
    graph.root = open_root(top, store)
    assert all(search(graph, data[7]) == expected for _ in range(20))
    assert page.verified == is_mapped


def clustered(rows, seed=0):
    return normal(rows, seed) + 3 * normal(30, seed + 1)[np.arange(rows) % 30]


def centroid_pages(graph):
    return {segment.centroid_page for segment in segments(graph)} - {None}


@only_with_lists
def test_a_search_skips_most_lists_also_after_drift_and_reopening(monkeypatch):
    compared, search_rows = [], nearest._TopHitsSearch._search_rows
    monkeypatch.setattr(
        nearest._TopHitsSearch,
        "_search_rows",
        lambda self, bounds: compared.append(len(bounds.coarse)) or search_rows(self, bounds),
    )
    graph = indexed(clustered(3_000))
    queries, data = np.split(clustered(3_020, 5) + 20, [20])
    (old,) = centroid_pages(graph)
    write(graph, SET, data)
    assert old not in centroid_pages(graph)
    graph.root = BlockStore().reopened(graph.root)
    assert len(centroid_pages(graph)) == 1
    assert recall(graph, data, queries) >= 0.99
    assert sum(compared) < len(queries) * len(data) / 4


@only_with_lists
def test_new_segments_share_centroids_until_the_index_has_tripled():
    graph, counts = indexed(normal(0)), []
    for data in np.split(clustered(2_500), 5):
        write(graph, CREATE, data)
        counts.append(len(centroid_pages(graph)))
    assert counts == [1, 1, 1, 2, 2]
    assert recall(graph, clustered(2_500), clustered(10) + 0.3) >= 0.99


@only_with_lists
def test_a_filter_finds_its_hits_in_distant_lists():
    graph = indexed(data := clustered(3_000))
    info, query = graph.root.schema.indexes["i"].info, data[0].astype(np.float32)
    distant = np.take(graph.node_ids(), np.argsort(np.linalg.norm(data - query, axis=1))[-900:])
    kept, _ = nearest.nearest(graph.root, info, query, 3, lambda ids: np.isin(ids, distant))
    among, _ = nearest.nearest_among(graph.root, info, query, 3, np.sort(distant))
    assert kept.tolist() == among.tolist() == distant[:3].tolist()


@only_with_lists
def test_a_new_segment_finds_its_centroids_without_a_scan_of_all_members(monkeypatch):
    graph = indexed(clustered(1_000))
    monkeypatch.delattr(vectors, "estimate_population")
    write(graph, CREATE, clustered(500))
    assert sum(each.size for each in segments(graph) if each.centroid_page) == 1_500


def test_a_large_search_announces_itself_and_can_be_stopped_between_segments(monkeypatch):
    monkeypatch.setattr(nearest, "_SHORT_SEARCH_ROWS_MAX", 1_000)
    graph, events = indexed(data := normal(3_000)), []
    budget = SimpleNamespace(
        check=lambda: events.append("check"), before_long_step=lambda: events.append("long")
    )
    coarse = nearest.QueriedSegments.coarse
    monkeypatch.setattr(
        nearest.QueriedSegments, "coarse", lambda *given: events.append("scan") or coarse(*given)
    )
    info = graph.root.schema.indexes["i"].info
    nearest.nearest(graph.root, info, data[0].astype(np.float32), 1, budget=budget)
    assert events[:5] == ["long", "scan", "check", "scan", "check"]


def test_bounds_on_cosines_rarely_fail():
    data = normal(2_000) + np.linspace(-2, 2, 2_000)[:, np.newaxis]
    directions, _ = bit_codes.rotated_directions(data.astype(np.float32))
    data /= np.linalg.norm(data, axis=1, keepdims=True)
    cosines, codes = data @ data[0], bit_codes.codes_of(directions)
    assert np.allclose(directions @ directions[0], cosines, atol=1e-5)
    coarse = bit_codes.coarse_cosines(codes, codes[:, :1], 2.5)
    alignments, owners = np.abs(directions).sum(axis=1), np.zeros(len(data), int)
    fine = bit_codes.fine_cosines(codes, alignments, directions, owners, 2.5)
    assert np.mean(coarse < cosines) < 0.02 and np.mean(fine < cosines) < 0.02
    assert np.mean(fine - cosines) < np.mean(coarse - cosines) < 0.2


@pytest.mark.parametrize("rows", [1, 13_000, 17_000])  # 12, 4 and 3 words are counted at a time
def test_opposite_codes_do_not_overflow_the_count_of_bits(rows):
    codes = np.zeros((12, rows), np.uint64)
    assert np.allclose(bit_codes.coarse_cosines(codes, ~codes[:, :1], 2.5), -1)


def test_codes_change_only_with_the_version_of_stored_segments():
    directions, _ = bit_codes.rotated_directions(np.arange(100, dtype=np.float32)[np.newaxis])
    digest = hashlib.sha256(bit_codes.codes_of(directions).tobytes()).hexdigest()[:12]
    assert (vectors.VectorIndex.terms_version, digest) == (b"vectors 3", "2e7e0aa849e0")
