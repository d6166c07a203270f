"""Files as warehouses and engines write them: numbered parts, and Parquet's VARIANT."""

from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pytest
from neo4j.time import Date, DateTime, Time

from rayft.transfer.entities import FileProblem
from rayft.transfer.tables.arrow_tables import ParquetTable
from rayft.transfer.tables.part_names import table_name
from tests.unit.transfer.import_run import command

__all__ = ["command"]

pa = pytest.importorskip("pyarrow")
pq = pytest.importorskip("pyarrow.parquet")

ID = "019260c2-00c0-f2f2-0000-4383001cf046"
# DuckDB 2.0.1 has written this file. It has shredded the objects, and encoded the other values.
OF_DUCKDB = Path(__file__).with_name("variants_of_duckdb.parquet")
NO_KEYS = b"\x01\x00\x00"
PIECES = pa.struct([("metadata", pa.binary()), ("value", pa.binary()), ("typed_value", pa.int8())])


@pytest.mark.sampled(6)
@pytest.mark.parametrize(
    "pattern",
    [
        "data_0_0_{}.snappy.parquet",
        f"data_{ID}_0_{{}}_0.snappy.parquet",
        "000{}_part_00.parquet",
        "00000000000{}.parquet",
        "00000{}_0.gz.parquet",
        "data_0_0_{}.csv",
        f"part-0000{{}}-{ID}-c000.csv",
    ],
)
@pytest.mark.parametrize("arguments", [".", "growers plants", "growers/* plants/*"])
def test_parts_have_the_name_of_their_folder(command, pattern, arguments):
    for folder in ("growers", "plants"):
        Path(folder).mkdir()
        for number in (0, 1):
            path = Path(folder, pattern.format(number))
            if path.suffix == ".csv":
                path.write_text(f"id,name\n{number + 1},{folder}\n")
            else:
                pq.write_table(pa.table({"id": [number + 1], "name": [folder]}), path)
    paths = [Path().glob(one) if "*" in one else [one] for one in arguments.split()]
    command(" ".join(str(path) for some in paths for path in sorted(some)))
    assert command.nodes("Grower") == [{"id": n, "name": "growers"} for n in (1, 2)]
    assert command.nodes("Plant") == [{"id": n, "name": "plants"} for n in (1, 2)]


@pytest.mark.parametrize("pattern", ["dbo.{}", "{}/2024-01-05"])
def test_folders_that_differ_only_in_one_part_are_two_tables(command, pattern):
    folders = [pattern.format(name) for name in ("growers", "plants")]
    for folder in folders:
        Path(folder).mkdir(parents=True)
        pq.write_table(pa.table({"id": [1], "name": [folder]}), f"{folder}/data_0_0_0.parquet")
    command(" ".join(folders))
    assert [len(command.nodes(label)) for label in ("Grower", "Plant")] == [1, 1]


@pytest.mark.parametrize(
    ("path", "name"),
    [
        ("a/orders.snappy.parquet", "orders"),
        ("a/orders_0_3_0.csv.gz", "orders"),
        ("a/orders0001_part_00.parquet", "orders"),
        ("a/train-00000-of-00002.parquet", "train"),
        ("a/year=2024/data_0_0_0.json.gz", "a"),
        ("a/2024/01-05/data_0_0_0.snappy.parquet", "a"),
        ("a/b/../data_0_0_0.csv", "a"),
        ("dbo.orders/part-00000.parquet", "dbo.orders"),
        ("orders.parquet/part-00000.parquet", "orders"),
        ("orders.csv/part-00000.csv", "orders"),
        ("a/data_1.csv", "data_1"),
        ("a/data_2024_1_5.csv", "data_2024_1_5"),
        ("a/dbo.orders.csv", "dbo.orders"),
    ],
)
def test_the_name_of_a_table(path, name):
    assert table_name(Path(path)) == name


def cells(path, *, nested):
    (block,) = ParquetTable([path], nested).blocks()
    return [list(column) for column in block.columns]


@pytest.mark.parametrize("nested", [False, True])
def test_the_values_of_a_variant(nested):
    pytest.importorskip("pyarrow", "20")  # earlier ones refuse a file with this logical type
    found = dict(zip(*cells(OF_DUCKDB, nested=nested), strict=True))
    assert found.pop(18).iso_format() == "2024-02-29T00:00:00.000000000+00:00"
    assert found == {
        1: {"a": 1, "b": [1, 2], "c": {"d": "x"}}
        if nested
        else '{"a": 1, "b": [1, 2], "c": {"d": "x"}}',
        2: {"a": "t", "e": 1.5, "é": None} if nested else '{"a": "t", "e": 1.5, "é": null}',
        3: None,
        4: -5,
        5: True,
        6: 2.5,
        7: "ü" * 70,
        8: Date(2024, 2, 29),
        9: DateTime(2024, 2, 29, 1, 2, 3, 4000),
        10: DateTime(2024, 2, 29, 1, 2, 3, 4),
        11: Time(1, 2, 3),
        12: UUID("6ae96df5-a900-42f7-b986-0ab775626df5"),
        13: b"\0\xff",
        14: [1, 2],
        15: [[1], [2]] if nested else "[[1], [2]]",
        16: -12.25,
        17: 9007199254740993,
        19: [*range(300)],
        20: {"a": 2, "z": [{"k": Date(2020, 1, 1)}]}
        if nested
        else '{"a": 2, "z": [{"k": "2020-01-01"}]}',
    }


def test_variants_within_other_types_and_structs_that_are_none(tmp_path):
    five = {"metadata": NO_KEYS, "value": b"\x0c\x05"}
    columns = {
        "inner": pa.array([{"v": five}], pa.struct([("v", PIECES)])),
        "list": pa.array([[five, {"metadata": NO_KEYS, "typed_value": 6}]], pa.list_(PIECES)),
        "message": [five],
    }
    pq.write_table(pa.table(columns), tmp_path / "t.parquet")
    assert cells(tmp_path / "t.parquet", nested=False) == [[5], [[5, 6]], [NO_KEYS], [b"\x0c\x05"]]


def test_a_long_decimal_keeps_its_digits_in_json(tmp_path):
    number = b"\x24\x12" + (10**18 + 1).to_bytes(8, "little")
    value = {"metadata": b"\x01\x01\x00\x01a", "value": b"\x02\x01\x00\x00\x0a" + number}
    pq.write_table(pa.table({"v": pa.array([value], PIECES)}), tmp_path / "t.parquet")
    assert cells(tmp_path / "t.parquet", nested=True) == [[{"a": Decimal("1.000000000000000001")}]]
    assert cells(tmp_path / "t.parquet", nested=False) == [['{"a": "1.000000000000000001"}']]


@pytest.mark.parametrize(
    "value",
    [b"", b"\x18\x01", b"\xfc", b"\x02\x01\x07\x00\x01\x00", b"\x03\x02\x00\x00\x00" * 60 + b"\0"],
    ids=["empty", "cut off", "unknown type", "unknown key", "shared members"],
)
def test_a_damaged_variant_is_refused(tmp_path, value):
    column = pa.array([{"metadata": NO_KEYS, "value": value}], PIECES)
    pq.write_table(pa.table({"v": column}), tmp_path / "t.parquet")
    with pytest.raises(FileProblem, match="column 'v': a VARIANT"):
        cells(tmp_path / "t.parquet", nested=True)
