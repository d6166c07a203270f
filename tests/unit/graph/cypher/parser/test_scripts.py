"""Scripts are split at the semicolons that end statements, and nowhere else."""

import pytest

from rayft.graph.cypher.parser.scripts import ScriptReader, split_script

pytestmark = pytest.mark.extended(needs="large data")

SCRIPT = """// a comment; with a semicolon
/* another;
*/ RETURN ';', ";", `a;b` // after; it
 ;
:param x => 1;
:begin
CREATE (n {a: "two
 ; lines"});;
RETURN s"a {m[";"]} ; {s'{";"}'}" AS x;
  RETURN 1 § 2;
RETURN 5 / 2; RETURN 'never closed; """

EXPECTED = [
    (3, "RETURN ';', \";\", `a;b` // after; it"),
    (5, ":param x => 1"),
    (6, ":begin"),
    (7, 'CREATE (n {a: "two\n ; lines"})'),
    (9, 'RETURN s"a {m[";"]} ; {s\'{";"}\'}" AS x'),
    (10, "RETURN 1 § 2"),
    (11, "RETURN 5 / 2"),
    (11, "RETURN 'never closed;"),
]


@pytest.mark.parametrize("size", [1, 2, 5, 100])
def test_a_script_is_split_alike_in_pieces_of_any_size(size: int) -> None:
    lines = SCRIPT.splitlines(keepends=True)
    pieces = ["".join(lines[i : i + size]) for i in range(0, len(lines), size)]
    assert [(s.line, s.text) for s in split_script(pieces)] == EXPECTED


@pytest.mark.slow
def test_a_long_string_is_read_few_times() -> None:
    """Each line of it would be read again with every line after it."""
    text = "CREATE (:A {x: '" + "some words;\n" * 20_000 + "'});\nRETURN 1"
    statements = list(split_script(text.splitlines(keepends=True)))
    assert [len(s.text) for s in statements] == [240_019, 8]
    assert statements[1].line == 20_002


def test_what_is_open_is_known() -> None:
    reader = ScriptReader()
    assert [s.text for s in reader.feed("RETURN 1;\n// c\nRETURN\n")] == ["RETURN 1"]
    assert (reader.open_text, reader.open_line) == ("RETURN\n", 3)
    assert [s.text for s in reader.feed("2;  // all\n")] == ["RETURN\n2"]
    assert reader.open_text == ""
