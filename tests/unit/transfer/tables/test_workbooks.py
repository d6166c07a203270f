"""Workbooks as people make them import without a flag, and each cell keeps its value."""

import csv
import datetime
import zipfile
from pathlib import Path
from typing import Any

import openpyxl
import pytest
import xlsxwriter
from neo4j.time import Date, DateTime

from rayft.transfer.tables.workbook_cells import Corrector, Unknown
from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

_ = None
GOODS = [
    ["Farm goods for each person"],
    [_, _, "Cheese", _, _, "Dried"],
    ["Year", _, "Hard", "Soft", _, "Whey"],
    [_, _, "kg", "kg", _, "kg"],
    *([1990 + n, _, 8, 4, _, 2] for n in range(3)),
]
HEADERS = {
    "two rows": (
        [
            ["town", "Women", _, "Men", _],
            [_, "count", "share", "count", "share"],
            ["Linz", 1, 2, 3, 4],
        ],
        {"town": "Linz", "Women count": 1, "Women share": 2, "Men count": 3, "Men share": 4},
    ),
    "two rows, each with gaps": (
        [["town", "land", "Men", _, "all"], [_, _, "count", "share", _], ["Linz", "at", 1, 2, 3]],
        {"town": "Linz", "land": "at", "Men count": 1, "Men share": 2, "all": 3},
    ),
    "no full row": (
        [["a", "b", "X", _, "Y", _], [_, _, "p", "q", "p", "q"], ["Linz", "at", 1, 2, 3, 4]],
        {"a": "Linz", "b": "at", "X p": 1, "X q": 2, "Y p": 3, "Y q": 4},
    ),
    "groups and units": (
        GOODS,
        {"Year": 1990, "Cheese Hard kg": 8, "Cheese Soft kg": 4, "Dried Whey kg": 2},
    ),
    "empty columns": (
        [
            [_, _, "Size", _, _, "Output", _],
            ["mill", _, "wheels", "staff", _, "flour", "bran"],
            *([f"Mill {n}", _, 2, 4, _, 10, 1] for n in range(3)),
        ],
        {"mill": "Mill 0", "wheels": 2, "staff": 4, "flour": 10, "bran": 1},
    ),
    "one name twice": (
        [["id", "sacks", "grade", "sacks"], [1, 7, "A", 4]],
        {"id": 1, "sacks": 7, "grade": "A", "sacks #2": 4},
    ),
}


def save(name: str, sheets: dict[str, list[list[Any]]], formats: dict[str, str] | None = None):
    book = openpyxl.Workbook()
    book.remove(book.active)
    for title, rows in sheets.items():
        sheet = book.create_sheet(title)
        for row in rows:
            sheet.append(row)
        for cell, code in (formats or {}).items():
            sheet[cell].number_format = code
    book.save(name)


def months(header: list[str]) -> dict[str, list[list[Any]]]:
    names = ["Jul2022", "Jan2022", "Jul2021", "Jan2021"]
    lands = ["Chile", "Japan", "Kenya"]
    return {name: [header, *([land, n] for land in lands)] for n, name in enumerate(names)}


@pytest.mark.parametrize("name", ["a.xlsx", "a.csv"])
@pytest.mark.parametrize("case", HEADERS)
def test_headers(command: Command, name: str, case: str) -> None:
    rows, first = HEADERS[case]
    save("a.xlsx", {"Sheet1": rows})
    with Path("a.csv").open("w", newline="") as file:
        csv.writer(file).writerows(rows)
    command(name)
    nodes = command.nodes()
    command(f"{name} --save-mapping m.yaml")
    command("--mapping m.yaml")
    assert nodes[0] == first and command.nodes() == nodes


@pytest.mark.parametrize(
    ("lines", "first"),
    [("1-2", {"town name": "Linz", "men n": 1, "area ha": 2}), ("1", {"town": "name"})],
)
def test_a_second_full_row_of_words_has_flags(command: Command, lines: str, first) -> None:
    rows = [["town", "men", "area"], ["name", "n", "ha"], ["Linz", 1, 2], ["Graz", 3, 4]]
    save("a.xlsx", {"Sheet1": rows})
    command("a.xlsx", status=1)
    assert f"add --convention a=header:{lines}\n" in command.said
    command(f"a.xlsx --convention a=header:{lines}")
    assert command.nodes()[0].items() >= first.items()


def test_rows_that_were_stored_under_another_header_are_not_doubled(command: Command) -> None:
    save("goods.xlsx", {"Sheet1": GOODS})
    command.graph.run("CREATE (:Good {Year: 1990, Hard: 8, Soft: 4, Whey: 2})", {})
    command("goods.xlsx", status=1)
    assert "add --convention goods=header:2-4" in command.said and len(command.nodes()) == 1


@pytest.mark.parametrize("header", [["Country", "price"], ["id", "price"]])
def test_sheets_with_the_same_columns_are_one_table(command: Command, header: list[str]) -> None:
    sheets = months(header)
    sheets["Jan2021"] = [row[::-1] for row in sheets["Jan2021"]]
    save("prices.xlsx", sheets)
    for flags in ("", "", "--refresh", "--save-mapping m.yaml", "--mapping m.yaml"):
        command(f"prices.xlsx {flags}")
        assert len(command.nodes()) == len(command.nodes("Price")) == 12
    assert command.nodes()[-1] == {header[0]: "Kenya", "price": 3, "sheet": "Jan2021"}
    assert not command.relationships()
    command("--nodes Cost=prices.xlsx")
    assert len(command.nodes("Cost")) == 12


@pytest.mark.parametrize("flags", ["", "--refresh", "--mapping m.yaml"])
def test_sheets_that_the_graph_has_apart_stay_so(command: Command, flags: str) -> None:
    save("prices.xlsx", {"North": [["id"], [1]], "South": [["id"], [2]]})
    command("prices.xlsx --table North --table South --save-mapping m.yaml")
    command("--mapping m.yaml")
    command(f"prices.xlsx {flags}")
    assert (command.nodes(), command.nodes("South")) == ([{"id": 1}, {"id": 2}], [{"id": 2}])


@pytest.mark.parametrize("step", [0, 10], ids=["the same ids", "other ids"])
def test_a_sheet_that_the_graph_has_joined_stays_so(command: Command, step: int) -> None:
    sheets = {
        name: [["id", "price"], [1 + step * n, 5], [2 + step * n, 6]]
        for n, name in enumerate(["Jan", "Feb", "Mar"])
    }
    save("prices.xlsx", {name: sheets[name] for name in ("Jan", "Feb")})
    command("prices.xlsx")
    command.graph.run("MATCH (n:Price) SET n.score = 1", {})
    sheets["Feb"] = [[*row, cell] for row, cell in zip(sheets["Feb"], ("tag", *"ab"), strict=True)]
    save("prices.xlsx", sheets)
    for flags in ("", "--refresh"):
        command(f"prices.xlsx {flags}")
        found = [(one["sheet"], one.get("tag"), one.get("score")) for one in command.nodes()]
        assert found == [
            *[("Jan", None, 1)] * 2,
            *(("Feb", tag, 1) for tag in "ab"),
            *[("Mar", None, None)] * 2,
        ]
    nodes = command.nodes("Price")
    save("prices.xlsx", {"Feb": sheets["Feb"]})
    command("prices.xlsx")
    assert command.nodes() == nodes


def test_sheets_that_columns_name_stay_apart(command: Command) -> None:
    sheets = {"Genres": [["id", "name"], [7, "Jazz"]], "Artists": [["id", "name"], [9, "Ada"]]}
    sheets["Albums"] = [["id", "name", "genre_id", "artist_id"], [1, "Blue", 7, 9]]
    save("music.xlsx", sheets)
    command("music.xlsx")
    assert command.relationships() == ["Blue HAS_ARTIST Ada", "Blue HAS_GENRE Jazz"]


def test_a_sheet_of_notes_stops_nothing(command: Command) -> None:
    data = [["field", "crop", "tons"], ["north", "rye", 3], ["north", "oats", 4]]
    save("farm.xlsx", {"data": data, "notes": [["About these data"], ["Tons are metric."]]})
    command("farm.xlsx")
    assert len(command.nodes("Data")) == 2
    assert command.nodes("Note") == [{"About these data": "Tons are metric."}]


@pytest.mark.parametrize(
    ("code", "texts"), [("00000", ["02134", "94110"]), (r"000\-000", ["002-134", "094-110"])]
)
@pytest.mark.parametrize("is_stored", [False, True])
def test_leading_zeros_of_a_format(command: Command, code: str, texts, is_stored: bool) -> None:
    sheets = {"Sheet1": [["name", "zip"], ["Mill", 2134], ["Forge", 94110]]}
    if is_stored:
        save("shops.xlsx", sheets)
        command("shops.xlsx --id zip")
    save("shops.xlsx", sheets, {"B2": code, "B3": code})
    for flags in ("", "--refresh"):
        command(f"shops.xlsx --id zip {flags}")
        assert [node["zip"] for node in command.nodes()] == ([2134, 94110] if is_stored else texts)


def test_dates_before_1900(command: Command) -> None:
    rows = [
        ["born", "seen", "at"],
        [datetime.date(1815, 12, 10), datetime.datetime(1850, 3, 4, 10, 30), datetime.time(0, 0)],
        [datetime.date(1990, 1, 2), datetime.datetime(2000, 1, 1, 8), datetime.time(9, 30)],
    ]
    save("a.xlsx", {"Sheet1": rows})
    command("a.xlsx")
    first = command.nodes()[0]
    assert (first["born"], first["seen"]) == (Date(1815, 12, 10), DateTime(1850, 3, 4, 10, 30))
    assert first["at"].hour == 0
    save("b.xlsx", {"Sheet1": [["id", "born"], [1, datetime.date(1899, 12, 31)]]})
    command("b.xlsx", status=1)
    assert "--leave-out b:dates" in command.said


def test_midnight_in_a_binary_workbook_may_be_a_date() -> None:
    cells = [[datetime.time(), datetime.time()], [datetime.date(1990, 1, 2), datetime.time(9)]]
    corrector = Corrector(Path(__file__).parents[1] / "errors.xls")
    assert corrector.correct("Sheet1", cells) == {Unknown.dates}
    assert cells[0] == ["", datetime.time()]


@pytest.mark.parametrize("writer", ["zero", "nothing"])
def test_a_formula_without_a_value_gives_none(command: Command, writer: str) -> None:
    rows = [["id", "twice"], [1, "=A2*2"], [2, 0]]
    if writer == "zero":
        with xlsxwriter.Workbook("a.xlsx") as book:
            sheet = book.add_worksheet()
            for number, row in enumerate(rows):
                sheet.write_row(number, 0, row)
    else:
        book = openpyxl.Workbook()
        book.calculation.fullCalcOnLoad = False
        for row in rows:
            book.active.append(row)
        book.save("a.xlsx")
    command("a.xlsx", status=1)
    command("a.xlsx --leave-out a:formulas")
    assert command.nodes() == [{"id": 1}, {"id": 2, "twice": 0}]


def test_the_cells_of_an_opendocument_file(command: Command) -> None:
    text = '<table:table-cell office:value-type="string"><text:p>{}</text:p></table:table-cell>'
    rows = [
        text.format("zip") + text.format("sum"),
        '<table:table-cell office:value-type="float" office:value="2134"><text:p>02134</text:p>'
        '</table:table-cell><table:table-cell table:formula="of:=1+1"/>',
    ]
    spaced = ("office", "table", "text")
    spaces = (f'xmlns:{n}="urn:oasis:names:tc:opendocument:xmlns:{n}:1.0"' for n in spaced)
    body = "".join(f"<table:table-row>{row}</table:table-row>" for row in rows)
    with zipfile.ZipFile("a.ods", "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest/>")
        archive.writestr(
            "content.xml",
            f"<office:document-content {' '.join(spaces)}><office:body><office:spreadsheet>"
            f'<table:table table:name="Shops">{body}</table:table></office:spreadsheet>'
            "</office:body></office:document-content>",
        )
    command("a.ods", status=1)
    command("a.ods --leave-out a:formulas")
    assert command.nodes() == [{"zip": "02134"}]


@pytest.mark.parametrize("padded", ["A2:A3", "B2:B4"], ids=["key", "reference"])
def test_a_format_does_not_part_an_id_from_its_references(command: Command, padded: str) -> None:
    orders = [["name", "customer_id"], ["x", 2134], ["y", 517], ["z", 517]]
    save("shop.xlsx", {"Customers": [["id", "name"], [2134, "a"], [517, "b"]], "Orders": orders})
    book = openpyxl.load_workbook("shop.xlsx")
    for (cell,) in book["Customers" if "A" in padded else "Orders"][padded]:
        cell.number_format = "00000"
    book.save("shop.xlsx")
    for flags in ("", "--refresh", "--table Orders"):
        command(f"shop.xlsx {flags}")
        assert command.relationships() == [f"{a} HAS_CUSTOMER {b}" for a, b in ("xa", "yb", "zb")]
        assert [node["customer_id"] for node in command.nodes("Order")] == [2134, 517, 517]


def test_quantities_with_leading_zeros_stay_numbers(command: Command) -> None:
    save("a.xlsx", {"Sheet1": [["id", "hours"], [1, 5], [2, 7.5]]}, {"B2": "00", "B3": "00"})
    command("a.xlsx")
    assert [node["hours"] for node in command.nodes()] == [5, 7.5]
