"""Embeddings go from frames into the store as matrices, and keep their values."""

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import rayft
from rayft.bolt import packstream
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.nested.list_tables import ObjectLists

pytestmark = pytest.mark.extended(needs="whole servers")

ROWS, WIDTH = 200, 12
MATRIX = np.random.default_rng(0).random((ROWS, WIDTH)).astype(np.float16).astype(np.float32)
ARRAYS = [None if row % 7 == 3 else MATRIX[row] for row in range(ROWS)]
LISTS = [None if row is None else row.tolist() for row in ARRAYS]
FIXED = pa.array(LISTS, pa.list_(pa.float32(), WIDTH))
VALUES = "MATCH (n:Chunk) RETURN n.e ORDER BY n.id"


def table(column):
    return pa.table({"id": range(len(column)), "e": column})


FRAMES = {
    "fixed size": lambda: table(FIXED),
    "doubles": lambda: table(pa.array(LISTS)),
    "halves": lambda: table(FIXED.cast(pa.large_list(pa.float16()))),
    "sliced chunks": lambda: table(pa.chunked_array([FIXED[:77], FIXED[77:]])),
    "tensors": lambda: table(pa.fixed_shape_tensor(pa.float32(), [WIDTH]).wrap_array(FIXED)),
    "polars": lambda: pl.from_arrow(table(FIXED)),
    "pandas with arrays": lambda: pd.DataFrame({"id": range(ROWS), "e": ARRAYS}),
    "pandas with lists": lambda: pd.DataFrame({"id": range(ROWS), "e": LISTS}),
}


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as db:
        db.query(
            "CREATE VECTOR INDEX near FOR (n:Chunk) ON n.e OPTIONS {indexConfig: $c}",
            {"c": {"vector.dimensions": WIDTH}},
        )
        yield db


@pytest.fixture
def db(opened):
    opened.query("MATCH (n) DELETE n")
    return opened


@pytest.fixture
def unpacked(monkeypatch):
    """The number of rows of each matrix that has become Python lists."""
    counts, made = [0], FloatLists._made
    monkeypatch.setattr(FloatLists, "_made", lambda self: counts.append(len(self)) or made(self))
    monkeypatch.delattr("rayft.transfer.tables.csv_columns.ImportColumn.value")
    return counts


def values(db):
    return [row[0] for row in db.query(VALUES)]


@pytest.mark.sampled(2)
@pytest.mark.parametrize("kind", FRAMES)
def test_no_number_becomes_an_object(db, unpacked, kind):
    db.import_nodes(FRAMES[kind](), "Chunk", key="id")
    assert max(unpacked) <= 2
    assert values(db) == LISTS


def test_a_later_import_and_a_refresh_replace_embeddings(db):
    db.import_nodes(table(LISTS[:0:-1]), "Chunk", key="id")
    db.import_nodes(table(FIXED), "Chunk", key="id")
    assert values(db) == LISTS
    changed = [[0.1] * WIDTH, None, *LISTS[2:]]
    db.refresh_nodes(table(changed), "Chunk", key="id")
    assert values(db) == changed
    with pytest.raises(rayft.FrameError, match="cannot be keys"):
        db.import_nodes(table(FIXED), "Chunk", key="e")


def test_lists_that_are_no_matrix_keep_their_values(db):
    frame = {"id": [0, 1], "a": [[0.5] * 8, [0.5] * 10], "b": [[1] * 8] * 2}
    for source in (pa.table(frame), pa.table(frame).to_pandas()):
        db.import_nodes(source, "Chunk", key="id")
        found = db.query("MATCH (n) WITH n ORDER BY n.id RETURN collect(n.a), collect(n.b)")
        assert repr(list(found.single())) == repr([frame["a"], frame["b"]])


def test_a_parquet_file_is_read_as_a_matrix(db, unpacked, tmp_path):
    pq.write_table(table(pa.array(ARRAYS)), tmp_path / "chunks.parquet")
    db.import_files(tmp_path / "chunks.parquet")
    assert max(unpacked) <= 2  # the rows that the description shows
    assert values(db) == LISTS


WIDE = np.random.default_rng(1).random((1_000, 64), np.float32)


@pytest.fixture
def listed(monkeypatch, unpacked):
    """Like ``unpacked``, with the arrays that have become lists, and the lists read from Bolt."""
    objects, read = ObjectLists.objects, packstream._read_floats
    monkeypatch.setattr(
        ObjectLists, "objects", lambda *a: unpacked.append(len(a[1])) or objects(*a)
    )
    monkeypatch.setattr(packstream, "_read_floats", lambda *a: unpacked.append(1) or read(*a))
    return unpacked


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "statement",
    [
        "CREATE (:Wide {id: row.id, e: row.e})",
        "CREATE (n:Wide) SET n = row",
        "MERGE (n:Wide {id: row.id}) SET n.e = row.e",
        "MERGE (n:Wide {id: row.id}) ON CREATE SET n += row",
        "CREATE (n:Wide {id: row.id}) WITH * CALL db.create.setNodeVectorProperty(n, 'e', row.e)",
    ],
)
def test_write_and_to_numpy_keep_embeddings_packed(db, listed, statement):
    db.write(table(list(WIDE)), statement)
    assert sum(listed) <= 2
    found = db.query("MATCH (n:Wide) RETURN n.id AS id, n.e AS e").to_numpy()
    assert found["e"].dtype == np.float32 and np.array_equal(found["e"], WIDE[found["id"]])
    assert sum(listed) < len(WIDE)  # the first rows of a result are ordinary records


LONG = [0.1] * 64
LAST_ROWS = [
    *[{"e": e, "x": 1} for e in (LONG, None, [], [1] * 64, [*LONG, 1e300], "text")],
    *[{"e": LONG, "x": x} for x in (None, 0.5, {"deep": LONG}, [LONG], [*LONG, None])],
    {"x": 1, "e": LONG},
    {"e": LONG},
    None,
]


@pytest.mark.parametrize("last", LAST_ROWS)
@pytest.mark.parametrize("other", [0, LONG])
def test_rows_with_embeddings_keep_their_values(db, last, other):
    rows = [*[{"e": e, "x": 1} for e in WIDE[:40].tolist()], last]
    text = "UNWIND $rows AS row CREATE (n:Wide {e: row.e}) RETURN row, n.e, $other"
    found = [list(record) for record in db.query(text, rows=rows, other=other)]
    assert repr(found) == repr([[row, row and row["e"], other] for row in rows])


def test_missing_embeddings_stay_null_in_write_and_in_results(db):
    lists = [None if row % 7 == 3 else e for row, e in enumerate(WIDE.tolist())]
    db.write(table(lists), "CREATE (:Wide {e: row.e})")
    assert db.query("MATCH (n:Wide) RETURN n.e AS e").to_arrow()["e"].to_pylist() == lists
