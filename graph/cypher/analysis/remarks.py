"""Remarks on a query that is right and could be better: where notifications come from.

Analysis makes *remarks* as it goes over the text, once for each shape of a statement. Some stand as
they are (an old way of writing, a search without a bound). Others depend on the graph and are
judged when the statement runs: whether a label, type or property key is known there, whether the
index of a hint exists, whether the plan really multiplies what has nothing in common. Names are
never forgotten, so one that has once been seen is not asked about again: a statement whose names
are all known carries no remarks any more and costs nothing.

A remark has its place in the text that was parsed, which has parameters where the client wrote
literals (``normalise.py``). Both have the same tokens in the same order, so the place in the
client's own text is found by counting them, when a notification is due and not before.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.parser.lexer import TOKEN_PATTERN
from rayft.graph.notifications import Notification, Position
from rayft.graph.storage.base.nested_values import dotted
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import RANGE, UNIQUE, IndexInfo

if TYPE_CHECKING:
    from rayft.graph.cypher.prepared import Prepared

__all__ = [
    "REMARKS_MAX",
    "Remark",
    "hinted",
    "multiplies",
    "notifications_of",
    "old_alternatives",
]

# Of one statement: what a client can make grow.
REMARKS_MAX: Final = 100


class Remark(NamedTuple):
    """A remark on a query: its ``kind``, a key of ``_WORDS``, and the name that it is about."""

    kind: str
    subject: str
    position: int


# --- what depends on the graph ------------------------------------------------------------------

_IS_KNOWN: Final[dict[str, Callable[[GraphReads, str], int | None]]] = {
    "label": lambda root, name: root.label_id(name),
    "type": lambda root, name: root.type_id(name),
    "key": lambda root, name: root.key_id(name),
}


def notifications_of(prepared: Prepared, root: GraphReads) -> tuple[Notification, ...]:
    """What the client should know of a statement that ran on ``root``.

    Ask only if ``prepared.shape.remarks`` has any.
    """
    shape = prepared.shape
    left: list[Remark] = []
    found: list[Notification] = []
    for remark in shape.remarks:
        is_known = _IS_KNOWN.get(remark.kind)
        if is_known is not None and is_known(root, remark.subject) is not None:
            continue
        left.append(remark)
        # A statement that commits as it goes has several plans.
        if remark.kind == "product" and (shape.pieces or not shape.executable(root).multiplies):
            continue
        if remark.kind == "hint" and _has_index(root, remark.subject):
            continue
        found.append(_notification(remark, shape.text, prepared.text))
    if len(left) < len(shape.remarks):
        shape.remarks = tuple(left)
    return tuple(found)


def _has_index(root: GraphReads, described: str) -> bool:
    return any(_described(index.info) == described for index in root.schema.filled)


def _described(info: IndexInfo) -> str:
    return hinted(RANGE if info.kind == UNIQUE else info.kind, info.label, info.properties)


def hinted(kind: str, label: str, keys: tuple[str, ...]) -> str:
    """How an index is called in a remark on a hint."""
    return f"{kind} index on :{label}({dotted(', '.join(keys))})"


def multiplies(plan: p.Plan) -> bool:
    """Whether a plan combines all rows of one part with all of another, and neither is one node."""
    pending = [plan]
    while pending:
        node = pending.pop()
        if isinstance(node, p.Cartesian) and not (_single(node.input) or _single(node.right)):
            return True
        pending.extend(p.children(node))
    return False


def _single(plan: p.Plan) -> bool:
    """Whether a part finds its rows through an index or an id, or has none of its own."""
    while isinstance(plan, (p.Filter, p.Prune, p.Project)):
        plan = plan.input
    return isinstance(plan, (p.Argument, p.IndexSeek, p.IdSeek))


# --- what is in the text ------------------------------------------------------------------------

_OLD_ALTERNATIVES: Final = re.compile(r"\|\s*:")


def old_alternatives(text: str) -> Iterator[Remark]:
    """Yield a remark for each ``[:A|:B]``, which the tree does not tell from ``[:A|B]``."""
    if _OLD_ALTERNATIVES.search(text) is None:
        return
    before = ""
    for start, written in _tokens(text):
        if written == ":" and before == "|":
            yield Remark("colon", "", start)
            return
        before = written


def _tokens(text: str) -> Iterator[tuple[int, str]]:
    """Where each token begins, and the token as written; comments are none."""
    for match in TOKEN_PATTERN.finditer(text):
        if match.lastgroup not in ("comment", "end"):
            assert match.lastgroup is not None
            yield match.start(match.lastgroup), match[match.lastgroup]


_BEFORE_NAMES: Final = frozenset(":|&!.{,(") | {"IS"}


def _place(remark: Remark, key: str, text: str) -> Position:
    """Where in ``text`` stands what a remark on ``key`` is about."""
    number, before = None, ""
    for at, (start, token) in enumerate(_tokens(key)):
        if start >= remark.position:
            if remark.kind not in _IS_KNOWN:
                number = at
                break
            if token.strip("`") == remark.subject and before.upper() in _BEFORE_NAMES:
                number = at
                if before != "(":  # else it may be a variable of the same name
                    break
        before = token
    offset = 0
    for at, (start, _) in enumerate(_tokens(text)):
        if at == number:
            offset = start
            break
    return Position(offset, text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset))


# --- words --------------------------------------------------------------------------------------


class _Words(NamedTuple):
    code: str
    category: str
    gql_status: str
    condition: str  # GQL's words for the status
    title: str
    text: str  # {0}: the subject


_DEPRECATED: Final = ("Statement.FeatureDeprecationWarning", "DEPRECATION", "01N01")
_REPLACED: Final = "feature deprecated with replacement"
_OLD: Final = "The query is written in a way that Neo4j will give up."

_WORDS: Final[dict[str, _Words]] = {
    "label": _Words(
        "Statement.UnknownLabelWarning",
        "UNRECOGNIZED",
        "01N50",
        "unknown label",
        "No node has ever had this label.",
        "There is no label `{0}` in the graph. Is it misspelled?",
    ),
    "type": _Words(
        "Statement.UnknownRelationshipTypeWarning",
        "UNRECOGNIZED",
        "01N51",
        "unknown relationship type",
        "No relationship has ever had this type.",
        "There is no relationship type `{0}` in the graph. Is it misspelled?",
    ),
    "key": _Words(
        "Statement.UnknownPropertyKeyWarning",
        "UNRECOGNIZED",
        "01N52",
        "unknown property key",
        "Nothing has ever had this property.",
        "There is no property key `{0}` in the graph. Is it misspelled?",
    ),
    "never": _Words(
        "Statement.UnsatisfiableRelationshipTypeExpression",
        "GENERIC",
        "01N61",
        "unsatisfiable relationship type expression",
        "No relationship can pass the expression for its type.",
        "A relationship has exactly one type. Write A|B for relationships of either type.",
    ),
    "repeated": _Words(
        "Statement.RepeatedRelationshipReference",
        "GENERIC",
        "01N63",
        "repeated relationship pattern variable",
        "A pattern names one relationship twice, so it finds nothing.",
        "The relationships of a pattern differ, so `{0}` cannot stand in it twice. Give one of "
        "them another name, or write MATCH REPEATABLE ELEMENTS.",
    ),
    "product": _Words(
        "Statement.CartesianProduct",
        "PERFORMANCE",
        "03N90",
        "cartesian product",
        "The query combines patterns that are not connected.",
        "The patterns with {0} have nothing in common, so every match of one is combined with "
        "every match of the other. If you do not want that, connect them with a relationship.",
    ),
    "unbounded": _Words(
        "Statement.UnboundedVariableLengthPattern",
        "PERFORMANCE",
        "03N91",
        "unbounded variable length pattern",
        "The search for a shortest path has no upper bound.",
        "Where there is no path the search goes through all that can be reached. Give it an upper "
        "bound, such as [*..10].",
    ),
    "exhaustive": _Words(
        "Statement.ExhaustiveShortestPath",
        "PERFORMANCE",
        "03N92",
        "exhaustive shortest path",
        "A predicate on a shortest path can make the search go through all paths.",
        "The shortest path that passes the predicate is wanted, so longer ones are tried until "
        "one does. Give the path an upper bound, or test it after a WITH.",
    ),
    "hint": _Words(
        "Schema.HintedIndexNotFound",
        "HINT",
        "01N31",
        "hinted index not found",
        "The query names an index that does not exist.",
        "There is no {0}. Create it, or take the hint out of the query.",
    ),
    "colon": _Words(
        *_DEPRECATED,
        _REPLACED,
        _OLD,
        "Write :A|B in place of :A|:B.",
    ),
    "entity": _Words(
        *_DEPRECATED,
        _REPLACED,
        _OLD,
        "Write properties({0}) in place of {0}, to set the properties of one entity on another.",
    ),
    "fixed": _Words(
        *_DEPRECATED,
        _REPLACED,
        _OLD,
        "A shortest path of a single relationship is a MATCH with LIMIT 1; or write [*1..1].",
    ),
    "id": _Words(
        *_DEPRECATED,
        _REPLACED,
        _OLD,
        "Write elementId() in place of id().",
    ),
    "import": _Words(
        *_DEPRECATED,
        _REPLACED,
        _OLD,
        "Name the variables that a subquery imports in parentheses, as in CALL (n) {{ ... }}.",
    ),
}


@lru_cache(maxsize=1_024)
def _notification(remark: Remark, key: str, text: str) -> Notification:
    words = _WORDS[remark.kind]
    said = words.text.format(remark.subject)
    kind = "warn" if words.gql_status.startswith("01") else "info"
    return Notification(
        words.code,
        words.title,
        said,
        words.category,
        words.gql_status,
        f"{kind}: {words.condition}. {said}",
        _place(remark, key, text),
    )
