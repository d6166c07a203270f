"""A value is the same after its way into a frame, or out of one."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import count
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import pytz

import rayft

LABELS = (f"E{number}" for number in count())


@pytest.fixture(scope="module")
def db():
    with rayft.open() as db:
        yield db


def found(db, label, value):
    return db.query(f"MATCH (n:{label} {{x: $x}}) RETURN count(n)", x=value).single()[0]


@pytest.mark.sampled(7)
@pytest.mark.parametrize(
    "values",
    [
        "datetime('2024-01-01T00:00:00.123456789Z'), datetime('2024-01-02T00:00Z')",
        "localdatetime('1969-01-01T00:00:00.000000001')",
        "datetime('2024-07-01T12:00:00.000000001+02:00')",
        "datetime('2024-07-01T12:00Z'), datetime('2024-07-01T12:00:00.000000001+05:30')",
        "datetime('2024-10-27T02:30+01:00[Europe/Berlin]')",
        "datetime('2024-10-27T02:30+01:00[Europe/Berlin]'), datetime('2024-01-01T00:00[Japan]')",
        "datetime('2024-07-01T12:00[UTC]'), datetime('2024-07-02T12:00[UTC]')",
        "datetime('2024-07-01T12:00[UTC]'), datetime('2024-07-02T12:00Z')",
        "datetime('9999-12-31T00:00Z'), datetime('2024-01-01T00:00:00.000000001Z')",
        "datetime('9999-12-31T00:00:00.000000001Z')",
        "localtime('12:00:00.000000001'), localtime('13:00')",
        "[datetime('2024-07-01T12:00:00.000000001+02:00')]",
        "1, '1', true, date('2024-01-01'), [1], duration('P1D')",
        "9007199254740993, 0.5",
    ],
)
@pytest.mark.parametrize("copies", [1, 300])  # many rows arrive as columns
def test_a_cell_of_pandas_finds_its_node(db, values, copies):
    label = next(LABELS)
    db.query(
        f"UNWIND [{values}] AS x UNWIND range(1, $n) AS _ CREATE (:{label} {{x: x}})", n=copies
    )
    result = db.query(f"MATCH (n:{label}) RETURN n.x AS x")
    assert result.to_arrow().num_rows == len(result.to_polars()) == len(result.to_numpy()["x"])
    assert {found(db, label, cell) for cell in result.to_pandas()["x"][::copies]} == {copies}
    nodes = db.query(f"MATCH (n:{label}) RETURN n").to_pandas()["n"][::copies]
    assert {found(db, label, node["properties"]["x"]) for node in nodes} == {copies}


def test_values_of_several_types_stay_apart_in_every_frame(db):
    result = db.query("UNWIND [1, '1', null, [2, '2']] AS x RETURN x, {a: x} AS map")
    values = [1, "1", None, [2, "2"]]
    for name, expected in (("x", values), ("map", [{"a": value} for value in values])):
        assert result.to_pandas()[name].tolist() == expected
        assert result.to_arrow()[name].to_pylist() == expected
        assert result.to_polars()[name].to_list() == expected
        assert result.to_numpy()[name].tolist() == expected


def test_nanoseconds_reach_every_frame(db, tmp_path):
    query = "RETURN datetime('1970-01-01T00:00:00.000000007Z') AS x"
    result = db.query(query)
    db.export(tmp_path / "t.parquet", query=query)
    assert result.to_arrow()["x"].cast("int64").to_pylist() == [7]
    assert pq.read_table(tmp_path / "t.parquet")["x"].cast("int64").to_pylist() == [7]
    assert result.to_polars()["x"].cast(pl.Int64).to_list() == [7]
    assert result.to_numpy()["x"].astype("int64").tolist() == [7]


@pytest.mark.sampled(7)
@pytest.mark.parametrize(
    "value",
    [
        timedelta(days=2, hours=3),
        timedelta(seconds=-1),
        *(datetime(2024, 7, 1, tzinfo=zone) for zone in (UTC, ZoneInfo("UTC"), pytz.utc)),
    ],
    ids=repr,
)
@pytest.mark.parametrize("way", ["rows", "pandas", "polars", "arrow", "parquet"])
def test_an_imported_cell_equals_itself_as_a_parameter(db, tmp_path, value, way):
    label = next(LABELS)
    table = pa.table({"x": [value]})
    frames = {"pandas": pd.DataFrame({"x": [value]}), "polars": pl.from_arrow(table)}
    if way == "parquet":
        pq.write_table(table, tmp_path / "t.parquet")
        db.import_files(nodes={label: tmp_path / "t.parquet"})
    else:
        db.import_nodes({"rows": [{"x": value}], "arrow": table, **frames}[way], label)
    cells = [value, table["x"][0].as_py(), *(frame["x"][0] for frame in frames.values())]
    cells += [np.timedelta64(value)] if isinstance(value, timedelta) else []
    assert [found(db, label, cell) for cell in cells] == [1] * len(cells)


@pytest.mark.parametrize("make", [list, pd.DataFrame, pa.Table.from_pylist, pl.DataFrame])
def test_a_decimal_that_a_float_would_round_is_refused(db, make):
    label = next(LABELS)
    frame = make([{"x": Decimal("1.000000000000000001")}, {"x": Decimal("2.500000000000000000")}])
    for key in (None, "x"):
        with pytest.raises(rayft.FrameError, match=r"round the decimal 1\.000000000000000001"):
            db.import_nodes(frame, label, key=key)
    with pytest.raises(rayft.RayftError, match=r"round the decimal 1\.0+1 .* to a string"):
        db.write(frame, f"CREATE (:{label} {{x: row.x}})")
    db.import_nodes(frame[1:], label)
    assert [tuple(row) for row in db.query(f"MATCH (n:{label}) RETURN n.x")] == [(2.5,)]


def total(db, label):
    return db.query(f"MATCH (n:{label}) RETURN sum(n.x)").single()[0]


@pytest.mark.parametrize(("choice", "expected"), [("append", 23), ("skip_existing", 13)])
def test_a_partial_overlap_of_frames_needs_a_choice(db, choice, expected):
    label = next(LABELS)
    for _ in range(2):
        db.import_nodes([{"x": 10}, {"x": 1}], label)
    tuesday = [{"x": 10}, {"x": 2}]
    with pytest.raises(rayft.FrameError, match=r"(?s)append=True.*skip_existing=True"):
        db.import_nodes(tuesday, label)
    assert total(db, label) == 11
    db.import_nodes(tuesday, label, **{choice: True})
    assert total(db, label) == expected


def test_equal_rows_with_another_second_label_are_no_repetition(db):
    label = next(LABELS)
    for _ in range(2):
        db.import_nodes([{"x": 10}], [label, "Monday"])
    with pytest.raises(rayft.FrameError, match="append=True"):
        db.import_nodes([{"x": 10}], [label, "Tuesday"])
    assert total(db, label) == 10


@pytest.mark.parametrize("last", [{"a": 1}, Decimal("1.000000000000000001")])
def test_a_bad_row_in_a_later_batch_is_known_before_the_first_write(db, last):
    label = next(LABELS)
    with pytest.raises(rayft.FrameError, match=r"row 10000 .* No rows were written"):
        db.import_nodes([{"x": 1}] * 10_000 + [{"x": last}], label)
    assert total(db, label) == 0


def test_a_broken_constraint_is_known_before_the_first_write(db):
    label = next(LABELS)
    db.query(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.x IS UNIQUE")
    with pytest.raises(rayft.FrameError, match="No rows were written"):
        db.import_nodes([{"id": n, "x": x} for n, x in enumerate([1, 2, 2])], label, key="id")
    assert total(db, label) == 0


def test_files_with_a_bad_row_raise(db, tmp_path):
    label = next(LABELS)
    (tmp_path / "t.csv").write_text("id,x\n1,5\n1,6\n")
    arguments = {"nodes": {label: tmp_path / "t.csv"}, "id": "id"}
    with pytest.raises(rayft.FrameError, match="add bad_tolerance=1"):
        db.import_files(**arguments)
    assert total(db, label) == 0
    with pytest.warns(UserWarning, match="1 row was left out"):
        assert db.import_files(**arguments, bad_tolerance=1).rows_skipped == 1
