"""Remarks on valid queries that could be improved. They become notifications.

The analysis makes remarks once for each shape of a statement. Some always apply, such as deprecated
syntax or an unbounded search. Others depend on the graph, and are checked when the statement runs:
whether a label, type or property key exists, whether a hinted index exists, and whether the plan
has a Cartesian product.

Databases share shapes, so the result of such a check must not be stored in the shape.

A *shape* is a statement with its literals replaced by parameters. The kinds of remark, with their
texts, are listed in ``reports/remark_notifications.py``.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from rayft.graph.cypher.parser.lexer import placed_tokens
from rayft.graph.storage.base.nested_values import dotted

# The maximum number of remarks for one statement.
REMARKS_MAX: Final = 100


class Remark(NamedTuple):
    """A potential notification: its kind, the name that it concerns, and its text offset."""

    kind: str
    subject: str
    position: int


def hinted(kind: str, label: str, keys: tuple[str, ...]) -> str:
    """Describe the index that a hint names, for use in a remark."""
    return f"{kind} index on :{label}({dotted(', '.join(keys))})"


_OLD_ALTERNATIVES: Final = re.compile(r"\|\s*[:/]")  # a prefilter


def old_alternatives(text: str) -> Iterator[Remark]:
    """Yield a remark for the first use of the deprecated syntax ``[:A|:B]``.

    This scans the text, because the syntax tree is the same as for ``[:A|B]``.
    """
    if _OLD_ALTERNATIVES.search(text) is None:
        return
    before = ""
    for start, written in placed_tokens(text):
        if written == ":" and before == "|":
            yield Remark("colon", "", start)
            return
        before = written
