"""The forms in which the shell prints results, and what it offers to complete."""

from __future__ import annotations

import json
from itertools import count, islice

import pytest

from rayft.actors.cli.shell.completion import Schema, suggestions
from rayft.actors.cli.shell.output import json_lines, plain_lines, table_lines
from rayft.actors.transfer.tables.spreadsheets import csv_lines

COLUMNS = ("name", "x")
ROWS = [["Ada, 你好", None], ["=1+1", -5], ['a "b"', [1, True]]]


def test_forms() -> None:
    assert list(plain_lines(COLUMNS, ROWS)) == [
        "name, x",
        '"Ada, 你好", NULL',
        '"=1+1", -5',
        '"a \\"b\\"", [1, TRUE]',
    ]
    assert list(csv_lines(COLUMNS, ROWS)) == [
        "name,x",
        '"Ada, 你好",',
        "'=1+1,-5",
        '"a ""b""","[1, true]"',
    ]
    assert json.loads("\n".join(json_lines(COLUMNS, ROWS)))[0] == {"name": "Ada, 你好", "x": None}
    assert json.loads("\n".join(json_lines(COLUMNS, []))) == []


def test_a_table_fits_the_terminal() -> None:
    lines = list(table_lines(COLUMNS, ROWS, 20))
    assert lines == [
        "+--------+--------+",
        "| name   | x      |",
        "+--------+--------+",
        '| "Ada,  | NULL   |',
        '| 你好"  |        |',
        '| "=1+1" | -5     |',
        '| "a \\"b | [1, TR |',
        '| \\""    | UE]    |',
        "+--------+--------+",
    ]


@pytest.mark.parametrize("form", [plain_lines, csv_lines, json_lines, table_lines])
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
    schema = Schema(
        labels=["Person"],
        types=["KNOWS"],
        keys=["name", "name 2"],
        functions=["toUpper"],
        procedures=["db.labels"],
    )
    assert suggestions(text, schema, {"limit"}, [":begin", ":param", ":params"]) == expected
