"""Defines the canonical order of the operands of comparisons, sums, products, AND and OR.

``canonical.py`` sorts operands by these keys, so that equivalent expressions become equal trees.
The order depends neither on variable names nor on the order in the query text.
"""

from collections.abc import Mapping

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.trees import PATTERNS, bound_variables
from rayft.graph.cypher.syntax.variables import descendants

_Structure = list[tuple[str, int, str]]

# Variables and properties go to the left of a comparison, and constants to the right.
_OPERAND_RANKS: dict[type, int] = {s.CaseSubject: 0, s.Variable: 1, s.Property: 1}
_OPERAND_RANKS |= {s.Parameter: 3, s.Literal: 4}
_COMPUTED_RANK = 2
# Filters run in this order, so operators that are cheap and keep few rows come first.
_OPERATOR_RANKS = {"=": 1, "IN": 2, "STARTS_WITH": 3, "<": 4, "<=": 4, ">": 4, ">=": 4}
_OTHER_RANK = 5
_ITERATIONS = (s.ListComprehension, s.Quantifier)
# The fields that tell two nodes of one class apart, besides their children and variables.
_DETAILS: dict[type, tuple[str, ...]] = {
    **dict.fromkeys((s.Binary, s.LabelJunction, s.Unary), ("operator",)),
    **dict.fromkeys((s.Arithmetic, s.Comparison), ("operators",)),
    **dict.fromkeys((s.FunctionCall, s.LabelName, s.Parameter), ("name",)),
    **dict.fromkeys((s.HasLabels, s.NodePattern), ("labels",)),
    s.IsNull: ("negated",),
    s.Literal: ("value",),
    s.Property: ("key",),
    s.Quantifier: ("quantifier",),
    s.RelationshipPattern: ("types", "direction", "hops"),
}


def operand_key(value: s.Expression, numbers: Mapping[str, int]) -> tuple[bool, int, _Structure]:
    """The sort key that puts the operands of a comparison, sum or product in canonical order.

    Operands that read the row come first, so that ``5 < n.k`` becomes ``n.k > 5``. ``numbers`` has
    the position of each variable in the order of declarations.
    """
    nodes = descendants(value)
    if isinstance(value, s.FunctionCall) and value.name == "elementid":
        # A comparison accepts the element ids of older versions only if this call is on its left.
        return False, 0, _structure(nodes, numbers)
    reads_row = any(isinstance(node, (s.Variable, s.CaseSubject, *PATTERNS)) for node in nodes)
    rank = _OPERAND_RANKS.get(type(value), _COMPUTED_RANK)
    structure = _structure(nodes, numbers)
    if any(isinstance(node, PATTERNS) for node in nodes):
        # The numbers of a pattern's own variables follow the written order, so they count last.
        structure = _structure(nodes, {}) + structure
    return not reads_row, rank, structure


def predicate_key(test: s.Expression, numbers: Mapping[str, int]) -> tuple[int, int, _Structure]:
    """The sort key of an operand of AND or OR: constants first, and lists and patterns last."""
    nodes = descendants(test)
    classes = {*map(type, nodes)}
    # The cost is 0 for a constant, 1 with variables, 2 with a loop, and 3 with a pattern.
    if not classes.isdisjoint(PATTERNS) or not classes.isdisjoint(_ITERATIONS):
        cost = 2 if classes.isdisjoint(PATTERNS) else 3
    else:
        cost = int(s.Variable in classes)
    if isinstance(test, s.Binary):
        rank = _OPERATOR_RANKS.get(test.operator, _OTHER_RANK)
    else:
        rank = 0 if isinstance(test, s.HasLabels) else _OTHER_RANK
    return cost, rank, _structure(nodes, numbers)


def _structure(nodes: list[object], numbers: Mapping[str, int]) -> _Structure:
    """Describe each node by its class, the number of its variable, and its details."""
    structure: _Structure = []
    # Local variables all get -1, since their numbers depend on the written order.
    local_numbers: dict[str, int] = {}
    for node in nodes:
        number = 0
        details = ""
        if type(node) is s.Variable:
            number = local_numbers.get(node.name, numbers.get(node.name, 0))
        elif type(node) is s.Parameter and node.name.startswith(" "):
            # Ignore the name of a parameter that replaces a literal: it depends on the text order.
            pass
        elif isinstance(node, (s.MapLiteral, s.MapProjection)):
            details = repr([key for key, _ in node.items])
        else:
            for field in _DETAILS.get(type(node), ()):
                details += repr(getattr(node, field))
            if isinstance(node, (*_ITERATIONS, s.Reduce)):
                local_numbers.update(dict.fromkeys(bound_variables(node), -1))
        structure.append((type(node).__name__, number, details))
    return structure
