"""No reader changes a value: ids that look like floats, single columns, and rows like a header."""

from pathlib import Path

import pytest

import rayft
from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]


@pytest.mark.parametrize(
    ("name", "ids", "flags"),
    [
        ("id", ["1.1", "1.2", "1.9", "1.10"], ""),
        ("chapterId", ["1.10", "2.5"], ""),
        ("id", [*map(str, range(1_100)), "1.10"], ""),
        ("section", ["1.1", "1.2", "1.10"], ""),
        ("section", ["1.10", "2.5"], "--id section"),
    ],
    ids=range(5),
)
def test_ids_with_a_fraction_are_text(command: Command, name: str, ids, flags: str) -> None:
    command.write({"chapters.csv": f"{name},title\n" + "".join(f"{one},x\n" for one in ids)})
    for refresh in ("", "", "--refresh"):
        command(f"chapters.csv {flags} {refresh}")
        assert [node[name] for node in command.nodes()] == ids


def test_amounts_and_whole_ids_stay_numbers(command: Command) -> None:
    command.write({"a.csv": "paid,old_id\n2.5,-1.0\n2.50,7.0\n2.5,\n"})
    command("a.csv")
    assert command.nodes() == [
        {"paid": 2.5, "old_id": -1},
        {"paid": 2.5, "old_id": 7},
        {"paid": 2.5},
    ]


@pytest.mark.parametrize("flags", ["", "--id id", "--refresh"])
@pytest.mark.parametrize("name", ["id", "section"])
def test_floats_of_an_earlier_import_are_not_doubled(command: Command, name, flags: str) -> None:
    flags = flags.replace(" id", f" {name}")
    command.write({"chapters.csv": f"{name},title\n1.1,Roots\n1.2,Bark\n"})
    command(f"chapters.csv --column {name}={name}:double")
    # Earlier releases guessed that type, so no record says that the user has chosen it.
    command.graph.run("DROP SOURCE ''", {})
    before = command.nodes()
    command(f"chapters.csv {flags}")
    command.write({"chapters.csv": f"{name},title\n1.1,Roots\n1.2,Bark\n1.10,Seeds\n"})
    command(f"chapters.csv {flags}", status=1)
    assert "'1.10' would become 1.1" in command.said and command.nodes() == before


def test_a_saved_type_changes_no_id(command: Command) -> None:
    entry = "{table: a, files: [a.csv], labels: [A], columns: {id: double}}"
    command.write({"a.csv": "id\n1.2\n1.10\n", "m.yaml": f"tables: [{entry}]"})
    command("--mapping m.yaml", status=1)
    assert "'1.10' would become 1.1" in command.said and not command.nodes()


def test_the_text_keys_of_a_frame_stay_apart() -> None:
    rows = [{"key": "1.1"}, {"key": "1.10"}]
    with rayft.open() as db:
        db.query("CREATE (:Whole {key: 1}), (:Fraction {key: 1.1})")
        db.import_nodes(rows, "Whole", key="key")
        with pytest.raises(rayft.FrameError, match=r"'1\.10' would become 1\.1"):
            db.import_nodes(rows, "Fraction", key="key")
        found = db.query("MATCH (n) RETURN toString(n.key) AS key ORDER BY id(n)").data()
        assert [row["key"] for row in found] == ["1", "1.1", "1.1", "1.10"]


@pytest.mark.parametrize(
    "cells", [["red;green", "blue;grey", "red;blue"], ["a|b", "c", "d|e|f"], ["a;b", "c", "d", "e"]]
)
def test_one_column_keeps_its_cells_whole(command: Command, cells: list[str]) -> None:
    command.write({"flags.csv": "\n".join(["colours", *cells])})
    command("flags.csv")
    assert command.nodes() == [{"colours": cell} for cell in cells]


@pytest.mark.parametrize(
    ("text", "answer", "nodes"),
    [
        ("tags\na;b\nc;d\n", "--convention t=header:1", [{"tags": "a;b"}, {"tags": "c;d"}]),
        ("Staff\nname;town\nAda;Linz\n", "--leave-out t:titles", [{"name": "Ada", "town": "Linz"}]),
        (
            "word,sign\noak,tree\nword,sign\n",
            "--convention t=header:1",
            [{"word": "oak", "sign": "tree"}, {"word": "word", "sign": "sign"}],
        ),
        (
            "word,sign\noak,tree\nword,sign\n",
            "--leave-out t:headers",
            [{"word": "oak", "sign": "tree"}],
        ),
    ],
    ids=range(4),
)
def test_a_row_that_may_be_a_header_is_a_question(command: Command, text, answer, nodes) -> None:
    command.write({"t.csv": text})
    command("t.csv", status=1)
    assert f"add {answer}" in command.said and not command.nodes()
    command(f"t.csv {answer} --save-mapping m.yaml")
    command("--mapping m.yaml")
    assert command.nodes() == nodes


def test_a_header_among_numbers_is_no_row(command: Command) -> None:
    command.write({"t.csv": "name,pay\nAda,1\nname,pay\nBob,2\n"})
    command("t.csv")
    assert command.nodes() == [{"name": "Ada", "pay": 1}, {"name": "Bob", "pay": 2}]


def test_a_saved_mapping_drops_no_row_that_equals_the_header(command: Command) -> None:
    command.write({"t.csv": "word,sign\noak,tree\n"})
    command("t.csv --save-mapping m.yaml")
    command.write({"t.csv": "word,sign\noak,tree\nword,sign\n"})
    command("--mapping m.yaml", status=1)
    assert "line 3 equals the header" in command.said


def test_an_answer_at_a_terminal_gives_another_header(command: Command, monkeypatch) -> None:
    monkeypatch.setattr("rayft.cli.terminal.has_terminal", lambda: True)
    monkeypatch.setattr("rayft.cli.terminal.Terminal.choose", lambda *_: 0)
    command.write({"t.csv": "tags\na;b\nc;d\n"})
    command("t.csv --yes")
    assert command.nodes() == [{"tags": "a;b"}, {"tags": "c;d"}]


@pytest.mark.parametrize("name", ["unit_price", "total"])
def test_quantities_that_all_differ_as_text_stay_numbers(command: Command, name: str) -> None:
    command.write({"items.csv": f"id,{name}\n1,2.5\n2,2.50\n3,19.99\n"})
    for flags in ("", "--refresh"):
        command(f"items.csv {flags}")
        assert [node[name] for node in command.nodes()] == [2.5, 2.5, 19.99]


def test_a_short_word_that_is_also_utf8_keeps_the_named_encoding(command: Command) -> None:
    Path("towns.csv").write_bytes("id,name\n1,\u8305\u53f0\n".encode("gb18030"))
    command("towns.csv --encoding gb18030")
    assert command.nodes() == [{"id": 1, "name": "\u8305\u53f0"}]
