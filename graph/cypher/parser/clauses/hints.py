"""Planner hints of Neo4j, which may stand between the patterns of a MATCH and its WHERE.

::

    USING [RANGE | TEXT | POINT] INDEX [SEEK] n:Label(key, ...)
    USING SCAN n:Label
    USING JOIN ON n, m

Hints do not affect the plan, because the planner chooses indexes by its own row counts. A hint that
names a missing index causes a notification (``remarks.py``).
"""

from rayft.graph.cypher.parser.base import TokenCursor
from rayft.graph.cypher.syntax import IndexHint

_KINDS = ("RANGE", "TEXT", "POINT")


def read_hints(parser: TokenCursor) -> tuple[IndexHint, ...]:
    """Parse the USING hints that follow, if there are any."""
    hints: list[IndexHint] = []
    while parser.kinds[parser.at] == "NAME":
        position = parser.starts[parser.at]
        if not parser.accept_word("USING"):
            break
        if parser.accept_word("JOIN"):
            parser.expect("ON")
            parser.list_of(lambda: parser.name("a variable"))
        elif parser.accept_word("SCAN"):
            _subject(parser)
        else:
            hints.append(_index(parser, position))
    return tuple(hints)


def _subject(parser: TokenCursor) -> tuple[str, str]:
    variable = parser.name("a variable")
    parser.expect(":")
    return variable, parser.any_name("a label or relationship type")


def _index(parser: TokenCursor, position: int) -> IndexHint:
    kind = next((kind for kind in _KINDS if parser.accept_any(kind)), "RANGE")
    if not parser.accept("INDEX"):
        parser.fail("INDEX", "SCAN", "JOIN")
    parser.accept_word("SEEK")
    variable, label = _subject(parser)
    parser.expect("(")
    keys = parser.list_of(parser.property_path)
    parser.expect(")")
    return IndexHint(variable, label, keys, kind.lower(), position=position)
