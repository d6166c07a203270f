"""Cells arrive as they were written: last rows, quoted text, long decimals, and our own CSV."""

import csv
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from neo4j.spatial import CartesianPoint
from neo4j.time import Date, DateTime, Duration, Time

from rayft.graph.values.temporal.values import named_zone
from rayft.transfer.row_files import write_rows
from rayft.transfer.tables import csv_blocks
from rayft.transfer.tables.csv_rows import csv_lines
from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("company,stations\nNorth,380\nHarbour,240\nTotal,200\n", 3),
        ("company,stations\nNorth,200\nTotal,200\n", 2),
        ("company,stations\nNorth,380\nHarbour,240\nTotal,620\n", 2),
        ('company,sales\nNorth,"1,380.50"\nHarbour,0.25\nTotal,"1,380.75"\n', 2),
        ("company;sales\nNorth;1,5\nHarbour;2,25\nSumme;3,75\n", 2),
        ("company,stations\nNorth,3800\nHarbour,2400\nTotal,6201\n", 3),
    ],
)
def test_a_last_row_is_a_total_only_with_evidence(command: Command, text, count) -> None:
    command.write({"t.csv": text})
    command("--nodes T=t.csv")
    assert len(command.nodes()) == count


def test_only_the_last_row_of_a_file_is_a_total(command: Command, monkeypatch) -> None:
    monkeypatch.setattr(csv_blocks, "BLOCK_CHARS", 20)
    rows = [f"Total,{number}\n" for number in range(1, 30)]
    command.write({"t.csv": "".join(["company,stations\n", *rows, "Total,435\n"])})
    command("--nodes T=t.csv --save-mapping t.yaml")
    command("--mapping t.yaml")
    assert [node["stations"] for node in command.nodes()] == [*range(1, 30)]
    command.write({"t.csv": "company,stations\nNorth,380\nHarbour,240\nTotal,200\n"})
    command("--mapping t.yaml")
    assert len(command.nodes()) == 32


QUOTED = 'id,text,n\n1,"NULL"," 5 "\n2,NULL,"NULL"\n3," x ",7\n4, x ,\n5,"",""\n6,"#N/A",8\n'


@pytest.mark.parametrize(
    ("flags", "texts"),
    [
        ("", ["NULL", None, " x ", "x", "", "#N/A"]),
        ("--null NULL", [None, None, " x ", "x", "", "#N/A"]),
        ("--trim-strings", ["NULL", None, "x", "x", "", "#N/A"]),
    ],
)
@pytest.mark.parametrize("is_saved", [False, True])
def test_quotes_protect_text(command: Command, flags, texts, is_saved) -> None:
    command.write({"t.csv": QUOTED})
    command(f"--nodes T=t.csv {flags} --save-mapping t.yaml")
    command("--mapping t.yaml" if is_saved else f"--nodes T=t.csv {flags}")
    assert repr([node.get("text") for node in command.nodes()]) == repr(texts)
    assert [node.get("n") for node in command.nodes()] == [5, None, 7, None, None, 8]
    assert {type(node.get("text")) for node in command.nodes()} == {str, type(None)}


def test_a_file_that_quotes_everything_has_missing_values(command: Command) -> None:
    command.write({"t.csv": '"id","text"\n"1",""\n"2","b"\n'})
    command("--nodes T=t.csv")
    assert command.nodes() == [{"id": 1}, {"id": 2, "text": "b"}]


def test_a_key_with_blanks_is_found_again(command: Command) -> None:
    command.write({"t.csv": 'code,n\n" x ",1\nx,2\n'})
    for _ in range(2):
        command("--nodes T=t.csv --id code")
    assert command.nodes() == [{"code": " x ", "n": 1}, {"code": "x", "n": 2}]


LONG = "1.000000000000000001"


@pytest.mark.parametrize("file", ["t.parquet", "t.csv", "comma.csv", "t.jsonl"])
@pytest.mark.parametrize(("kind", "stored"), [("string", LONG), ("double", 1.0)])
def test_a_decimal_is_rounded_only_by_choice(command: Command, file, kind, stored) -> None:
    pq.write_table(pa.table({"id": [1, 2], "x": [Decimal("2.5"), Decimal(LONG)]}), "t.parquet")
    comma = LONG.replace(".", ",")
    lines = [f'{{"id": {n}, "x": {{"$numberDecimal": "{x}"}}}}\n' for n, x in ((1, 2.5), (2, LONG))]
    command.write({"t.csv": f"id,x\n1,2.5\n2,{LONG}\n", "t.jsonl": "".join(lines)})
    command.write({"comma.csv": f"id;x\n1;2,5\n2;{comma}\n"})
    command(f"--nodes T={file}", status=1)
    assert "would round" in command.said and f"x=x:{kind}" in command.said
    assert not command.nodes()
    command(f"--nodes T={file} --column x=x:{kind}")
    found = command.nodes()[1]["x"]
    assert found == (comma if (file, kind) == ("comma.csv", "string") else stored)


@pytest.mark.parametrize("file", ["t.csv", "t.parquet"])
def test_a_saved_mapping_rounds_only_by_choice(command: Command, file) -> None:
    def write(x):
        command.write({"t.csv": f"id,x\n1,2.5\n2,{x}\n"})
        pq.write_table(pa.table({"id": [1, 2], "x": [Decimal("2.5"), Decimal(x)]}), "t.parquet")

    write("3.5")
    command(f"--nodes T={file} --save-mapping guessed.yaml")
    command(f"--nodes T={file} --column x=x:double --save-mapping chosen.yaml")
    write(LONG)
    command("--mapping guessed.yaml", status=1)
    assert "round" in command.said and not command.nodes()
    command("--mapping chosen.yaml")
    assert [node["x"] for node in command.nodes()] == [2.5, 1.0]


def test_a_large_integer_among_floats_is_not_rounded(command: Command) -> None:
    command.write({"t.csv": "id,x\n1,0.5\n2,9007199254740993\n"})
    command.write({"t.json": '[{"id": 1, "x": 0.5}, {"id": 2, "x": 9007199254740993}]'})
    for file in ("t.csv", "t.json"):
        command(f"--nodes T={file}", status=1)
        assert "would round 9007199254740993" in command.said


def test_floats_that_are_printed_with_many_digits_are_no_question(command: Command) -> None:
    numbers = [0.1, 1 / 3, 1e15, 2.5e-300, -123456.789]
    forms = ["{!r}", "{:.17g}", "{:.18e}", "{:.20f}"]
    cells = [form.format(number) for form in forms for number in numbers]
    command.write({"t.csv": "id,x\n" + "".join(f"{n},{x}\n" for n, x in enumerate(cells))})
    command("--nodes T=t.csv")
    assert [node["x"] for node in command.nodes()] == list(map(float, cells))


COLUMNS = {
    "formulas": ["+49 30 1", "=1+1", "'=1", "-5", "@a", "\tx", "'a"],
    "digits": ["7", "12"],
    "booleans as text": ["true", "f"],
    "dates as text": ["2024-02-29", "01/02/2024"],
    "empty": ["", None, "a"],
    "marks": ["NULL", "NA", "\\N", "a", None],
    "only marks": ["NA"],
    "blanks": [" x ", "x", "a\r\nb", 'a "b"', "a;b", "C:\\new"],
    "totals": ["a", "b", "Total"],
    "name": ["x", "a"],
    "lists": [["a, b"], ["a", "b"], [], [""], [1.0], [Date(2024, 2, 29)]],
    "mixed": [1, "1", 1.0, True, "=1", -1, "", None],
    "floats": [1.0, 1e20, -0.5, float("inf"), float("-inf"), float("nan")],
    "integers": [2**63 - 1, -(2**63), 9007199254740993],
    "moments": [DateTime(2024, 2, 29, 1, 2, 3, 4), DateTime(2024, 2, 29)],
    "zoned": [DateTime(2024, 2, 29, tzinfo=named_zone("Europe/Berlin"))],
    "times": [Time(1, 2, 3)],
    "durations": [Duration(days=-1, seconds=3)],
    "points": [CartesianPoint((1.0, -2.0))],
    "bytes": [b"\x00\xff"],
    "uuids": [UUID(int=7)],
}


@pytest.mark.parametrize("name", COLUMNS)
@pytest.mark.parametrize("is_alone", [False, True])
def test_the_csv_of_a_query_comes_back_exactly(command: Command, name, is_alone) -> None:
    values = COLUMNS[name]
    rows = [[value] if is_alone else [value, n + 1] for n, value in enumerate(values)]
    write_rows(Path("t.csv"), "csv", ["x"] if is_alone else ["x", "n"], rows, raw=False)
    with open("t.csv", newline="") as file:
        cells = [cell for row in csv.reader(file) for cell in row]
    risky = [cell for cell in cells if cell.startswith((*"=+-@\t\r",))]
    assert all(float(cell) < 0 for cell in risky)
    command("--nodes T=t.csv")
    assert repr([node.get("x") for node in command.nodes()]) == repr(values)
    assert all(node.keys() <= {"x", "n"} for node in command.nodes())


def test_a_plain_result_has_no_column_of_types() -> None:
    rows = [["Ada", -1, 1.0, True, Date(2024, 2, 29)], ["007 Bond", None, 2.5, False, None]]
    assert list(csv_lines(["a", "b", "c", "d", "e"], rows)) == [
        "a,b,c,d,e",
        "Ada,-1,1.0,true,2024-02-29",
        "007 Bond,,2.5,false,",
    ]


def test_a_mapping_of_a_plain_export_reads_a_later_one(command: Command) -> None:
    write_rows(Path("t.csv"), "csv", ["id", "x"], [[1, "a"]], raw=False)
    command("--nodes T=t.csv --save-mapping t.yaml")
    for values in (["+49", "b"], ["+49", 5]):
        write_rows(Path("t.csv"), "csv", ["id", "x"], enumerate(values), raw=False)
        command("--mapping t.yaml")
        assert [node["x"] for node in command.nodes()] == values


def test_a_colon_in_an_exported_name_is_no_type(command: Command) -> None:
    row = {"id": 1, "a:b": "x", "n:Date": 2.5, "n:Label": True, "(n:Person)": 3}
    write_rows(Path("t.csv"), "csv", list(row), [list(row.values())], raw=False)
    command("--nodes T=t.csv")
    assert command.nodes() == [row]


def test_a_header_that_was_edited(command: Command) -> None:
    command.write(
        {"t.csv": 'n , x, new,"rayft_types {""n"": ""long"", ""x"": ""string""}"\n1,7,8,\n'}
    )
    command("--nodes T=t.csv")
    assert command.nodes() == [{"n": 1, "x": "7", "new": "8"}]
    assert "does not list 'new'" in command.said


def test_an_apostrophe_in_another_file_stays(command: Command) -> None:
    command.write({"t.csv": "id,x\n1,'+49\n"})
    command("--nodes T=t.csv")
    assert command.nodes() == [{"id": 1, "x": "'+49"}]


@pytest.mark.parametrize("types", ['{""x"": ""nothing""}', "{x"])
def test_a_damaged_column_of_types_is_refused(command: Command, types) -> None:
    command.write({"t.csv": f'x,"rayft_types {types}"\na,\n'})
    command("--nodes T=t.csv", status=1)
    assert "rayft_types" in command.said and not command.nodes()


def test_json_lines_keep_numbers(tmp_path: Path) -> None:
    write_rows(tmp_path / "t", "jsonl", ["a", "b"], [[1.0, 9007199254740993]], raw=False)
    assert (tmp_path / "t").read_text() == '{"a": 1.0, "b": 9007199254740993}\n'
