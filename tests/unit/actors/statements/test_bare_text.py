"""Statements without comments and the version before them."""

import pytest

from rayft.actors.statements.bare_text import bare, version_of


@pytest.mark.parametrize(
    ("text", "words", "version"),
    [
        ("SHOW SERVERS", "SHOW SERVERS", ""),
        ("// é 😀\r\nSHOW /* a\n* b */ SERVERS; // all", "SHOW SERVERS;", ""),
        ("CYPHER 25 SHOW SERVERS", "SHOW SERVERS", "25"),
        ("/**/cypher/**/5 runtime = slotted\nSHOW SERVERS", "SHOW SERVERS", "5"),
        ("CYPHER planner=cost CYPHER 25 SHOW SERVERS", "SHOW SERVERS", "25"),
        ("CYPHER 250 SHOW SERVERS", "250 SHOW SERVERS", ""),
        ("CYPHERS", "CYPHERS", ""),
        (r"SET PASSWORD 'a//b\'/*' // c", r"SET PASSWORD 'a//b\'/*'", ""),
        ('DROP USER `a//b` "/*" /* ` */', 'DROP USER `a//b` "/*"', ""),
        ("DROP USER 'open // no comment", "DROP USER 'open // no comment", ""),
        ("DROP USER a /* open // x", "DROP USER a /* open // x", ""),
    ],
)
def test_what_is_left_keeps_its_place(text, words, version):
    left = bare(text.encode()).decode()
    assert " ".join(left.split()) == words
    assert all(ours in (theirs, " ") for ours, theirs in zip(left, text, strict=True))
    assert left.count("\n") == text.count("\n")
    assert version_of(text.encode()) == version


def test_the_end_of_a_long_comment_never_becomes_a_statement():
    for size in range(16_370, 16_400):
        assert b"DROP" not in bare(b"//" + b" " * size + b"DROP USER a").split()[:1]


def test_bytes_that_are_no_text_stay():
    assert bare(b"SHOW \xff // \xfe") == b"SHOW \xff     "
