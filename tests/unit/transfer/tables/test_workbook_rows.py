"""A query's result as a workbook keeps each value, or is refused."""

import datetime
import zipfile

import openpyxl
import pytest
import xlsxwriter.worksheet

import rayft
from rayft.cli.transfer.export_command import export
from rayft.transfer.entities import FileProblem
from rayft.transfer.row_files import write_rows
from rayft.transfer.tables.workbook_tables import workbook_tables

pytestmark = pytest.mark.extended(needs="whole servers")

# An expression, and the value of its cell.
CELLS = {
    "date('2024-02-29')": datetime.datetime(2024, 2, 29),
    "localdatetime('2024-02-29T10:30:01.25')": datetime.datetime(2024, 2, 29, 10, 30, 1, 250_000),
    "localtime('10:30')": datetime.time(10, 30),
    "date('1900-02-28')": "1900-02-28",
    "localdatetime('2024-02-29T10:30:01.000001')": "2024-02-29T10:30:01.000001",
    "datetime('2020-07-01T12:00[Europe/Berlin]')": "2020-07-01T12:00:00+02:00[Europe/Berlin]",
    "duration('P1M2D')": "P1M2D",
    "999999999999999": 999_999_999_999_999,
    "9007199254740993": "9007199254740993",
    "0.1 + 0.2": 0.1 + 0.2,
    "0.0 / 0": "NaN",
    "true": True,
    "null": None,
    "'=1+1'": "=1+1",
    "'{=A1}'": "{=A1}",
    "'http://example.org'": "http://example.org",
    "'<r><t>a</t></r></is><f>1</f><is><r></r>'": "<r><t>a</t></r></is><f>1</f><is><r></r>",
    "[1, 'a']": '[1, "a"]',
    "{a: 1}": '{"a": 1}',
}


@pytest.fixture(scope="module")
def db():
    with rayft.open() as opened:
        yield opened


def test_cells_have_the_types_of_their_values_and_no_formula(db, tmp_path):
    path = tmp_path / "rows.xlsx"
    columns = ", ".join(f"{value} AS `={at}`" for at, value in enumerate(CELLS))
    assert export([str(path), "--query", f"RETURN {columns}", "-a", db.serve()]) == 0
    header, row = openpyxl.load_workbook(path).active.values
    assert header[:2] == ("=0", "=1")
    assert dict(zip(CELLS, row, strict=True)) == CELLS
    with zipfile.ZipFile(path) as archive:
        assert b"<f>" not in archive.read("xl/worksheets/sheet1.xml")


def test_an_import_reads_the_values_again(db, tmp_path):
    rows = """
    UNWIND [0, 1, 2] AS i RETURN i AS id, ['=A1', ' a\\u0001\\r\\n_x0041_', '🌳'][i] AS text,
      ['007', '1', '2'][i] AS code, [date('1850-01-02'), date('2024-02-29'), null][i] AS day,
      localdatetime('2024-02-29T00:00') + duration({milliseconds: 1001 * i}) AS at,
      datetime({year: 2020 + i, timezone: 'Europe/Berlin'}) AS zoned,
      [1, 9007199254740993, -9223372036854775808][i] AS large, i / 10.0 + 0.2 AS real,
      i = 1 AS flag, [i, 1] AS list,
      [date('2024-02-29')] AS days, duration({days: i}) AS span, 1.0 * i AS whole,
      toString(i) AS digits, ['NA', 'null', '-'][i] AS mark, point({x: i, y: 1}) AS place,
      localtime('10:30') AS clock, [1.5, 1 / 0.0][i] AS odd
    """
    db.export(tmp_path / "Row.xlsx", rows)
    db.import_files(tmp_path / "Row.xlsx")
    wanted = [{k: v for k, v in row.items() if v is not None} for row in db.query(rows).data()]
    found = [row[0] for row in db.query("MATCH (n) RETURN properties(n) ORDER BY n.id")]
    for ours, theirs in zip(found, wanted, strict=True):
        assert repr(sorted(ours.items())) == repr(sorted(theirs.items()))


def test_the_types_stay_with_their_sheet_if_another_is_put_before_it(db, tmp_path):
    path = tmp_path / "rows.xlsx"
    db.export(path, "UNWIND ['1', '2'] AS id RETURN id, 1.0 AS score, [1] AS list")
    book = openpyxl.load_workbook(path)
    book.active.title = "Pair"
    added = book.create_sheet("Total", 0)
    added.append(["id", "count"])
    added.append([7, 2])
    book.save(path)
    assert [(table.name, len(table.exported_types)) for table in workbook_tables(path)] == [
        ("Total", 0),
        ("Pair", 3),
    ]


@pytest.mark.parametrize(
    ("query", "error", "reason"),
    [
        ("RETURN apoc.text.repeat('🌳', 16384) AS t", rayft.FrameError, "column t .* 32,767"),
        (None, ValueError, "rows of a query"),
    ],
)
def test_what_does_not_fit_leaves_no_file(db, tmp_path, query, error, reason):
    with pytest.raises(error, match=reason):
        db.export(tmp_path / "rows.xlsx", query)
    assert not list(tmp_path.iterdir())


def test_more_rows_than_a_sheet_holds_are_refused(tmp_path, monkeypatch):
    begin = xlsxwriter.worksheet.Worksheet.__init__

    def with_three_rows(sheet):
        begin(sheet)
        sheet.xls_rowmax = 3

    monkeypatch.setattr(xlsxwriter.worksheet.Worksheet, "__init__", with_three_rows)
    assert write_rows(tmp_path / "a", "xlsx", ["n"], [[1], [2]], raw=False) == 2
    for last in (3, None):
        with pytest.raises(FileProblem, match="1,048,576 rows"):
            write_rows(tmp_path / "a", "xlsx", ["n"], [[1], [2], [last]], raw=False)
