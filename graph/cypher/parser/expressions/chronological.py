"""Parses Cypher 25's keyword operators that compare two temporal values.

::

    a IS [NOT] BEFORE b              a IS [NOT] SAME INSTANT b
    a IS [NOT] AFTER b               a IS [NOT] SAME REPRESENTATION b
"""

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.base import TokenCursor


_RELATIONS: Final = (("BEFORE",), ("AFTER",), ("SAME", "INSTANT"), ("SAME", "REPRESENTATION"))
# Tokens that can begin the right operand. If another token follows, a word such as BEFORE is a
# label, as in ``n IS Before``.
_MOMENT: Final = {"(", "CASE", "FLOAT", "INTEGER", "NAME", "NULL", "PARAMETER", "STRING"}


def chronological_relation(parser: TokenCursor) -> str | None:
    """Consume and return BEFORE, AFTER, SAME INSTANT or SAME REPRESENTATION, if one is next."""
    at = parser.at
    for words in _RELATIONS:
        if all(map(parser.accept_word, words)) and parser.kinds[parser.at] in _MOMENT:
            return " ".join(words)
        parser.at = at
    return None
