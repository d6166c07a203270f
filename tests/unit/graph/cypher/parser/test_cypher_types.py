"""Names of types as text, and what they mean."""

import pytest

from rayft.graph.cypher.parser.base import TokenCursor
from rayft.graph.cypher.parser.lexer import tokenize
from rayft.graph.cypher.parser.types import read_type
from rayft.graph.errors import CypherSyntaxError


@pytest.mark.parametrize(
    ("text", "shown", "rest"),
    [
        ("INTEGER", "INTEGER", ""),
        ("int", "INTEGER", ""),
        ("signed integer not null", "INTEGER NOT NULL", ""),
        ("Bool | varchar", "BOOLEAN | STRING", ""),
        ("INT | INTEGER", "INTEGER", ""),
        ("TIMESTAMP WITH TIME ZONE", "ZONED DATETIME", ""),
        ("TIME WITHOUT TIMEZONE", "LOCAL TIME", ""),
        ("ZONED TIME", "ZONED TIME", ""),
        ("LIST", "LIST<ANY>", ""),
        ("LIST<INT NOT NULL> NOT NULL", "LIST<INTEGER NOT NULL> NOT NULL", ""),
        ("ARRAY<LIST<FLOAT | DATE>>", "LIST<LIST<FLOAT | DATE>>", ""),
        ("STRING NOT NULL LIST", "LIST<STRING NOT NULL>", ""),
        ("ANY<INTEGER | FLOAT>", "INTEGER | FLOAT", ""),
        ("ANY VALUE", "ANY", ""),
        ("ANY PROPERTY VALUE", "PROPERTY VALUE", ""),
        ("EDGE | VERTEX | PATH", "RELATIONSHIP | NODE | PATH", ""),
        ("INTEGER | x]", "INTEGER", "|"),
        ("INTEGER AND true", "INTEGER", "AND"),
        ("DATE NOT IN", "DATE", "NOT"),
    ],
)
def test_types(text: str, shown: str, rest: str) -> None:
    cursor = TokenCursor(tokenize(text))
    assert str(read_type(cursor)) == shown
    assert cursor.values[cursor.at] == rest


@pytest.mark.parametrize("text", ["", "5", "NUMBER", "`INTEGER`", "LIST<", "LIST<x>", "LIST<INT"])
def test_what_is_no_type(text: str) -> None:
    with pytest.raises(CypherSyntaxError):
        read_type(TokenCursor(tokenize(text)))


def test_depth_is_limited() -> None:
    with pytest.raises(CypherSyntaxError, match="nested too deeply"):
        read_type(TokenCursor(tokenize("LIST<" * 5_000)))
