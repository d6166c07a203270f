"""Columns that Arrow does not hand over as they are: those of Spark, Ladybug and polars 1."""

from datetime import datetime
from pathlib import Path
from typing import Any
from uuid import UUID

import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from neo4j.time import DateTime, Duration

import rayft
from rayft.frames.frame import Frame
from rayft.transfer.tables.arrow_tables import ParquetTable


@pytest.mark.parametrize("nested", [False, True])
@pytest.mark.parametrize(
    ("unit", "cell", "value"),
    [
        ("us", datetime(9999, 12, 31, 0, 0, 0, 7), DateTime(9999, 12, 31, 0, 0, 0, 7_000)),
        ("us", datetime(1, 1, 1), DateTime(1, 1, 1)),
        ("ns", 1_001, DateTime(1970, 1, 1, 0, 0, 0, 1_001)),
    ],
)
def test_int96_keeps_years_and_nanoseconds(
    unit: str, cell: Any, value: DateTime, nested: bool, tmp_path: Path
) -> None:
    kind, path = pa.timestamp(unit), tmp_path / "spark.parquet"
    columns = {
        "struct": pa.array([None, {"n": 1, "at": cell}], pa.struct({"n": pa.int8(), "at": kind})),
        "map": pa.array([None, [("at", cell)]], pa.map_(pa.string(), kind)),
        "list": pa.array([None, [cell]], pa.list_(kind)),
        "at": pa.array([None, cell], kind),
    }
    pq.write_table(pa.table(columns), path, flavor="spark", store_schema=nested)
    (block,) = ParquetTable([path], nested).blocks()
    struct = [{"n": 1, "at": value}] if nested else [1, value]
    expected = [*struct, {"at": value}, [value], value]
    assert list(map(list, block.columns)) == [[None, one] for one in expected]


def test_uuids_and_intervals_within_values_of_ladybug() -> None:
    uid, wait = UUID("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"), Duration(months=2, days=3, hours=4)
    with rayft.open() as db:
        db.query("ALTER DATABASE neo4j SET OPTION nestedProperties true")
        db.import_files(Path(__file__).parent / "kuzu_exports" / "ladybug_within")
        (full,), (empty,) = db.query("MATCH (t:T) RETURN properties(t) ORDER BY t.id")
    assert empty == {"id": 2, "uids": []}
    assert full == {
        "id": 1,
        "uids": [uid],
        "waits": [wait, wait],
        "pair": [uid, uid],
        "grid": [[wait]],
        "both": {"uid": uid, "wait": wait},
        "named": {"a": wait},
        "owners": {"a": uid},
        "times": {"a": DateTime(9999, 12, 31)},
    }


@pytest.mark.parametrize("start", [0, 1, 8, 11, 35])
def test_slices_of_arrays_of_polars_with_nulls(start: int) -> None:
    cells = [None if n % 3 == 0 else [n + 0.25, n + 0.5] for n in range(40)]
    array = pl.Array(pl.Float32, 2)
    lists = pl.Series([[[1.0, 2.0], cell] for cell in cells]).cast(pl.List(array))
    frame = pl.DataFrame({"array": pl.Series(cells, dtype=array), "lists": lists})
    frame = frame.with_columns(struct=pl.struct("array"))
    rows = frame.to_dicts()
    for count in (1, 9):
        assert Frame.of(frame).rows(start, start + count) == rows[start : start + count]
    assert Frame.of(frame[start:]).rows(0, 40) == rows[start:]


def test_a_slice_of_maps() -> None:
    cells = [[("a", 1)], None, [], [("b", 2), ("c", None)], [("d", 3)]]
    frame = Frame.of(pa.table({"m": pa.array(cells, pa.map_(pa.string(), pa.int8()))}))
    assert frame.cells("m", 1, 4) == [None, {}, {"b": 2, "c": None}]
