"""The forms in which the shell prints results, and what it offers to complete."""

import json
from itertools import count, islice

import pytest
from rich.cells import cell_len

from rayft.cli import text_table
from rayft.cli.shell.completion import SchemaNames, suggestions
from rayft.cli.shell.output import FORMATS, json_lines, plain_lines
from rayft.client.display.tables import table_lines

COLUMNS = ("name", "x")
ROWS = [["Ada, 你好", None], ["=1+1", -5], ['a "b"', [1, True]]]


def test_forms() -> None:
    assert list(plain_lines(COLUMNS, ROWS)) == [
        "name, x",
        '"Ada, 你好", NULL',
        '"=1+1", -5',
        '"a \\"b\\"", [1, TRUE]',
    ]
    header, *lines = FORMATS["csv"](COLUMNS, ROWS, 80)
    assert header.startswith('name,x,"rayft_types')  # by which an import removes the guard
    assert lines == ['"Ada, 你好",,', "'=1+1,-5,", '"a ""b""","[1, true]",']
    assert json.loads("\n".join(json_lines(COLUMNS, ROWS)))[0] == {"name": "Ada, 你好", "x": None}
    assert json.loads("\n".join(json_lines(COLUMNS, []))) == []


def test_a_table_fits_the_terminal_and_breaks_between_words() -> None:
    assert list(table_lines(COLUMNS, ROWS, 20)) == [
        "+--------+--------+",
        "| name   | x      |",
        "+--------+--------+",
        '| "Ada,  | NULL   |',
        '| 你好"  |        |',
        '| "=1+1" | -5     |',
        '| "a     | [1,    |',
        '| \\"b\\"" | TRUE]  |',
        "+--------+--------+",
    ]


def test_rows_become_records_where_the_words_do_not_fit_side_by_side() -> None:
    rows = [["Frankfurt am Main", 61_564_957, 50.0333]]
    assert list(table_lines(("city", "passengers", "latitude"), rows, 26)) == [
        "-[ row 1 ]----------------",
        'city       | "Frankfurt am',
        '           | Main"',
        "passengers | 61564957",
        "latitude   | 50.0333",
    ]


@pytest.mark.parametrize("width", [0, 30, 40, 80])
def test_numbers_stay_whole_when_later_rows_are_wider(width: int) -> None:
    numbers = [*range(1_500), 10**18]
    lines = list(table_lines(("n", "text"), ([n, "some international"] for n in numbers), width))
    words = [word for line in lines if "[ row" not in line for word in line.split()]
    assert [int(word) for word in words if word.isdigit()] == numbers
    assert words.count('international"') == len(numbers)
    assert not width or max(map(len, lines)) <= width


def test_a_word_that_is_wider_than_the_terminal_loses_nothing() -> None:
    lines = list(table_lines(("url",), [["x" * 200]], 80))
    assert (max(map(len, lines)), "".join(lines).count("x")) == (80, 200)


def test_a_table_without_rows_has_its_heading() -> None:
    assert list(table_lines(("a",), [], 80)) == ["+---+", "| a |", "+---+", "+---+"]
    assert list(table_lines(("name", "type", "state"), [], 12)) == ["name, type,", "state"]


@pytest.mark.parametrize("form", [plain_lines, json_lines, table_lines])
def test_rows_are_printed_as_they_arrive(form: object) -> None:
    endless = ([number, "x"] for number in count())
    assert len(list(islice(form(COLUMNS, endless), 5_000))) == 5_000


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("MATCH (p:Pe", (2, ["Person"])),
        ("MATCH (p)-[:kn", (2, ["KNOWS"])),
        ("MATCH (p:Person) WHERE p.na", (2, ["name", "`name 2`"])),
        ("RETURN $li", (2, ["limit"])),
        ("CALL db.la", (5, ["db.labels"])),
        ("matc", (4, ["match"])),
        ("RETURN toUp", (4, ["toUpper("])),
        (":par", (4, [":param", ":params"])),
        ("RETURN 'Pe", (0, [])),
        ("RETURN 1;", (0, [])),
    ],
)
def test_completion(text: str, expected: tuple[int, list[str]]) -> None:
    schema = SchemaNames(
        labels=["Person"],
        types=["KNOWS"],
        keys=["name", "name 2"],
        functions=["toUpper"],
        procedures=["db.labels"],
    )
    assert suggestions(text, schema, {"limit"}, [":begin", ":param", ":params"]) == expected


@pytest.mark.parametrize("form", [plain_lines, table_lines])
def test_a_column_name_cannot_steer_the_terminal(form):
    assert "a\\u001b[2J\\u000ab" in "".join(form(["a\x1b[2J\nb"], [[1]], 80))


@pytest.mark.parametrize("width", [9, 14, 30])
def test_wrapping_keeps_markup_and_wide_characters(width):
    value = "[bold]x[/bold] :smile: " + "你好" * 20 + " e\u0301" * 9
    lines = list(table_lines(("a",), [[value]], width, str, word_width_max=4))
    assert "".join(line.strip("|") for line in lines[3:-1]).replace(" ", "") == value.replace(
        " ", ""
    )
    assert set(map(cell_len, lines)) == {width}


def test_the_tables_of_commands_show_text_as_it_is(monkeypatch):
    monkeypatch.setenv("COLUMNS", "20")
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("TERM", "dumb")
    names = ["[red]x[/] :smile:", "你好", "\x1b[2J\n", None]
    rows = [{"name": name, "note": "a b " * 50 + "c"} for name in names]
    assert [
        line.replace("a b ", "") for line in text_table.table_lines(["name", "note"], rows)
    ] == [
        "name               note",
        "[red]x[/] :smile:  c",
        "你好               c",
        "\\u001b[2J\\u000a    c",
        "                   c",
    ]
