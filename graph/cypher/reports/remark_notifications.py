"""Turns the remarks that apply to a statement (``analysis/remarks.py``) into notifications.

A remark's position refers to the normalised text, in which parameters replace literals
(``normalise.py``). That text has the same sequence of tokens as the client's. So the position in
the client's text is found by counting tokens, which is done only for an actual notification.
"""

from collections.abc import Callable
from functools import lru_cache, partial
from typing import Final, NamedTuple

from rayft.graph.cypher.analysis.remarks import Remark, hinted
from rayft.graph.cypher.parser.lexer import placed_tokens
from rayft.graph.cypher.reports.impossible_patterns import impossible_patterns
from rayft.graph.cypher.reports.nearest_names import nearest_name
from rayft.graph.cypher.statements.prepared import Prepared
from rayft.graph.cypher.syntax import Mode
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.notifications import Notification, Position
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import RANGE, UNIQUE, IndexInfo

# For the remarks about a name: the function that gives its id, or None if the graph lacks it.
_IS_KNOWN: Final[dict[str, Callable[[GraphReads, str], int | None]]] = {
    "label": lambda root, name: root.label_id(name),
    "type": lambda root, name: root.type_id(name),
    "key": lambda root, name: root.key_id(name),
}


def notifications_of(
    prepared: Prepared, root: GraphReads, was_empty: bool
) -> tuple[Notification, ...]:
    """The notifications for a statement that ran on ``root``.

    Call this only if ``prepared.shape.remarks`` is not empty, or constraints require labels.
    If the graph ``was_empty``, as in a program's first run, an unknown name suggests no mistake.
    """
    shape = prepared.shape
    notifications: list[Notification] = []
    for remark in shape.remarks:
        is_known = _IS_KNOWN.get(remark.kind)
        if is_known is not None and is_known(root, remark.subject) is not None:
            continue
        # Skip the remark if the plan has no Cartesian product, or if the statement has several
        # plans because it commits in batches.
        if remark.kind == "product" and (shape.pieces or not shape.executable(root).multiplies):
            continue
        if remark.kind == "hint" and _has_index(root, remark.subject):
            continue
        suggestion = nearest_name(root, remark.kind, remark.subject) if is_known else None
        if is_known and was_empty and suggestion is None and prepared.mode is not Mode.EXPLAIN:
            continue
        notifications.append(_notification(remark, shape.text, prepared.text, suggestion))
    if root.schema.enforcing:
        impossible = impossible_patterns(shape, root)
        notifications += [
            _notification(remark, shape.text, prepared.text, None) for remark in impossible
        ]
    return tuple(notifications)


def is_empty(root: GraphReads) -> bool:
    """Whether a graph has no nodes. A user from whom data is hidden must not learn that."""
    return (root.restrictions is None or not root.restrictions.hides) and not root.node_count


def _has_index(root: GraphReads, described: str) -> bool:
    return any(_described(index.info) == described for index in root.schema.filled)


def _described(info: IndexInfo) -> str:
    return hinted(RANGE if info.kind == UNIQUE else info.kind, info.label, info.properties)


# The tokens that can precede a label, a relationship type or a property key.
_BEFORE_NAMES: Final = frozenset(":|&!.{,(") | {"IS"}


def _place(remark: Remark, key: str, text: str) -> Position:
    """Map the position of a remark in the normalised ``key`` to the client's ``text``."""
    # Find the remark's token in ``key``. For a remark about a name, that is the name's first use at
    # or after the position.
    token_number = None
    previous = ""
    for at, (start, token) in enumerate(placed_tokens(key)):
        if start >= remark.position:
            if remark.kind not in _IS_KNOWN:
                token_number = at
                break
            if token.strip("`") == remark.subject and previous.upper() in _BEFORE_NAMES:
                token_number = at
                # After "(", the token may be a variable of the same name, so keep searching.
                if previous != "(":
                    break
        previous = token
    offset = next(
        (start for at, (start, _) in enumerate(placed_tokens(text)) if at == token_number), 0
    )
    return Position(offset, text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset))


# --- notification texts ---------------------------------------------------------------------------


class _Wording(NamedTuple):
    code: str
    category: str
    gql_status: str
    condition: str  # the GQL standard's description of ``gql_status``
    title: str
    text: str  # a format string, in which {0} is the remark's subject


_deprecated: Final = partial(
    _Wording,
    "Statement.FeatureDeprecationWarning",
    "DEPRECATION",
    "01N01",
    "feature deprecated with replacement",
    "The query uses a feature that Neo4j has deprecated.",
)

_WORDS: Final[dict[str, _Wording]] = {
    "label": _Wording(
        "Statement.UnknownLabelWarning",
        "UNRECOGNIZED",
        "01N50",
        "unknown label",
        "No node has ever had this label.",
        "There is no label `{0}` in the graph. Is it misspelled?",
    ),
    "type": _Wording(
        "Statement.UnknownRelationshipTypeWarning",
        "UNRECOGNIZED",
        "01N51",
        "unknown relationship type",
        "No relationship has ever had this type.",
        "There is no relationship type `{0}` in the graph. Is it misspelled?",
    ),
    "key": _Wording(
        "Statement.UnknownPropertyKeyWarning",
        "UNRECOGNIZED",
        "01N52",
        "unknown property key",
        "Nothing has ever had this property.",
        "There is no property key `{0}` in the graph. Is it misspelled?",
    ),
    "never": _Wording(
        "Statement.UnsatisfiableRelationshipTypeExpression",
        "GENERIC",
        "01N61",
        "unsatisfiable relationship type expression",
        "No relationship can satisfy this type expression.",
        "A relationship has exactly one type. Write A|B for relationships of either type.",
    ),
    "impossible": _Wording(
        "Statement.UnsatisfiablePattern",
        "SCHEMA",
        "01000",
        "unsatisfiable pattern",
        "A pattern does not fit the graph type.",
        "The labels of this pattern do not fit the graph type, which has {0}",
    ),
    "repeated": _Wording(
        "Statement.RepeatedRelationshipReference",
        "GENERIC",
        "01N63",
        "repeated relationship pattern variable",
        "A pattern names one relationship twice, so it finds nothing.",
        "The relationships of a pattern differ, so `{0}` cannot appear in it twice. Give one of "
        "them another name, or write MATCH REPEATABLE ELEMENTS.",
    ),
    "product": _Wording(
        "Statement.CartesianProduct",
        "PERFORMANCE",
        "03N90",
        "cartesian product",
        "The query combines patterns that are not connected.",
        "The patterns with {0} have nothing in common, so every match of one is combined with "
        "every match of the other. If you do not want that, connect them with a relationship.",
    ),
    "unbounded": _Wording(
        "Statement.UnboundedVariableLengthPattern",
        "PERFORMANCE",
        "03N91",
        "unbounded variable length pattern",
        "The search for a shortest path has no upper bound.",
        "Where there is no path the search goes through all that can be reached. Give it an upper "
        "bound, such as [*..10].",
    ),
    "exhaustive": _Wording(
        "Statement.ExhaustiveShortestPath",
        "PERFORMANCE",
        "03N92",
        "exhaustive shortest path",
        "A predicate on a shortest path can make the search go through all paths.",
        "The shortest path that passes the predicate is wanted, so longer ones are tried until "
        "one does. Give the path an upper bound, or test it after a WITH.",
    ),
    "hint": _Wording(
        "Schema.HintedIndexNotFound",
        "HINT",
        "01N31",
        "hinted index not found",
        "The query names an index that does not exist.",
        "There is no {0}. Create it, or take the hint out of the query.",
    ),
    "colon": _deprecated("Write :A|B in place of :A|:B."),
    "entity": _deprecated(
        "Write properties({0}) in place of {0}, to set the properties of one entity on another."
    ),
    "fixed": _deprecated(
        "A shortest path of a single relationship is a MATCH with LIMIT 1; or write [*1..1]."
    ),
    "id": _deprecated("Write elementId() in place of id()."),
    "import": _deprecated(
        "Name the variables that a subquery imports in parentheses, as in CALL (n) {{ ... }}."
    ),
}


@lru_cache(maxsize=1_024)
def _notification(remark: Remark, key: str, text: str, meant: str | None) -> Notification:
    """Build a remark's notification. ``meant`` is a similar name to suggest, if there is one.

    ``key`` is the statement's normalised text, and ``text`` is the client's.
    """
    words = _WORDS[remark.kind]
    description = words.text.format(remark.subject)
    if meant is not None:
        description += f" Did you mean {quoted_name(meant)}?"
    severity = "warn" if words.gql_status.startswith("01") else "info"
    return Notification(
        words.code,
        words.title,
        description,
        words.category,
        words.gql_status,
        f"{severity}: {words.condition}. {description}",
        _place(remark, key, text),
    )
