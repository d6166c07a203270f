"""Suggests corrections in syntax errors, for typos and for words or operators of SQL or C.

The parser and the semantic analysis append these hints to their error messages.
"""

from collections.abc import Iterable
from difflib import get_close_matches
from typing import Final

from rayft.graph.cypher.parser.lexer import RESERVED

_REMEDIES: Final = {
    "&": "AND joins conditions",
    "=": "use a single = to compare",
    "!": "NOT negates a condition",
    "BEGIN": "transactions are begun by the driver",
    "BETWEEN": "write a <= x <= b",
    "COMMIT": "transactions are committed by the driver",
    "GROUP": "rows are grouped implicitly by the columns that do not aggregate",
    "HAVING": "write WITH ..., count(*) AS c WHERE c > 1",
    "JOIN": "write a pattern: (a)-[:TYPE]->(b)",
    "LIKE": "use STARTS WITH, ENDS WITH, CONTAINS or =~",
    "NOT": "put NOT before the whole condition: NOT x IN list",
    "ROLLBACK": "transactions are rolled back by the driver",
    "SELECT": "use MATCH ... RETURN",
    "UPDATE": "use MATCH ... SET",
}
# Longer words get no suggestion, since comparing them would be slow.
_WORD_CHARS_MAX: Final = 20
# Shorter words get no suggestion, since they resemble too many others.
_WORD_CHARS_MIN: Final = 4


def nearest(word: str, known: Iterable[str]) -> str | None:
    """The known word of which ``word`` is probably a typo; None if there is none."""
    if len(word) > _WORD_CHARS_MAX:
        return None
    return next(iter(get_close_matches(word, known, 1, 0.8)), None)


def remedy(written: str) -> str:
    """Return a hint to append to the error for an unexpected token; empty if there is none."""
    word = written.upper()
    known = _REMEDIES.get(word)
    if known is not None:
        return f" ({known})"
    if not word.isalpha() or len(word) < _WORD_CHARS_MIN or word in RESERVED:
        return ""
    meant = nearest(word, sorted(RESERVED))
    return "" if meant is None else f" (did you mean {meant}?)"
