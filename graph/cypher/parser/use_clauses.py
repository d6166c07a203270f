"""Finds the ``USE name`` clauses of a statement, from which a gateway chooses its database.

A transaction has one database, so the gateway must know it before it sends the statement. It then
sends the statement with blanks in place of these clauses, which keeps all positions in error
messages right. The engine does not know database names, and refuses any remaining USE clause.

The parser finds the clauses. ``classification.use_clauses`` returns cached results.
"""

import re
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.parser.lexer import tokenize
from rayft.graph.errors import CypherError

if TYPE_CHECKING:
    from rayft.graph.cypher.parser import parser as cypher_parser
else:
    cypher_parser = LazyModule("rayft.graph.cypher.parser.parser")


# A prefilter: lowercased text without a match has no USE clause.
_MAY_USE: Final = re.compile(r"use(?<!\wuse)[\s`/\ufeff]|\\u")
_NEXT_KEYWORD: Final = re.compile(r"(?<![:.])next\b", re.IGNORECASE)  # the keyword NEXT
_NOT_A_LINE_END: Final = re.compile(r"[^\r\n]")


class UseClauses(Struct, frozen=True):
    """The parsed USE clauses of one statement."""

    text: str  # the statement with its USE clauses replaced by spaces
    names: tuple[str, ...]  # the distinct database names, in lower case
    # Whether some part of the statement has no USE, and so uses the session's database.
    partial: bool


def find_use_clauses(text: str) -> UseClauses | None:
    """Return the USE clauses of a statement, or None if the parser finds none."""
    return _find(text) if _MAY_USE.search(text.lower()) else None


def without_use(text: str) -> str:
    """Return a statement with blanks in place of its USE clauses."""
    found = find_use_clauses(text)
    return text if found is None else found.text


def _find(text: str) -> UseClauses | None:
    uses: dict[tuple[int, int], str] = {}
    try:
        parser = cypher_parser.Parser(tokenize(text))
        parser.uses, text = uses, parser.tokens.text
        parser.prefix()
        # Usually the only USE clause is at the start, and the rest of the statement need not be
        # parsed.
        rest = parser.kinds[parser.at :]
        if "USE" in rest or (uses and ("UNION" in rest or _NEXT_KEYWORD.search(text))):
            parser.statement()
        partial = parser.has_part_without_use
    except CypherError, RecursionError:
        partial = False  # the server will report the mistake
    pieces = []
    done = 0
    for start, stop in sorted(uses):
        pieces += [text[done:start], _NOT_A_LINE_END.sub(" ", text[start:stop])]
        done = stop
    names = tuple(dict.fromkeys(uses.values()))
    return UseClauses("".join(pieces) + text[done:], names, partial) if uses else None
