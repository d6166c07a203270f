"""Finds the literals of a statement whose values affect its plan, and passes them to the planner.

``parser/normalise.py`` replaces literals with parameters, so that similar statements share a plan.
A few values decide the plan, however:

* 0 and 1 in a comparison with a count of matches or elements, which tests for existence;
* the 1 of ``size(...) = length(p) + 1``, which may test that a path repeats no node;
* small positions in a list, and the bounds of a ``range`` that an iteration runs over. They show
  that a condition is about the ends or the consecutive steps of a path;
* strings that are compared with ``type(r)`` or sought in ``labels(n)``, which are label tests.

``literal_reads`` finds these places in the syntax tree, once for all statements with that tree.
``values_read`` is then part of the key of the plan cache, and ``with_values`` puts those values
back into the tree. The planner sees no other literal, so a plan is right for all the others.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.variables import descendants, rewrite

# For each literal that the planner reads: the name of its parameter, and the values that matter to
# the plan. None means that all values do.
LiteralReads = tuple[tuple[str, range | None], ...]
_Read = tuple[s.Expression | None, range | None]

_NONE_OR_ONE = range(2)
_POSITIONS = range(3)  # the offsets of consecutive steps, and the first and last elements
_LENGTHS = range(10)  # the last position in a path of a fixed length
_COMPARISONS = frozenset({"=", "<>", "<", "<=", ">", ">="})
_BUILT_LISTS = (s.CollectSubquery, s.ListComprehension, s.PatternComprehension)
_READERS = frozenset({s.Binary, s.Index, s.ListComprehension, s.Quantifier, s.Reduce, s.Slice})


def literal_reads(statement: object, literals: Mapping[str, Any]) -> LiteralReads:
    """Find the ``literals`` that the planner reads. Only their types are used here."""
    reads: dict[str, range | None] = {}
    if literals:
        for node in descendants(statement):
            if type(node) in _READERS:
                for value, matters in _reads(node):
                    wanted = str if matters is None else int
                    if isinstance(value, s.Parameter) and type(literals.get(value.name)) is wanted:
                        reads[value.name] = matters
    return tuple(reads.items())


def values_read(reads: LiteralReads, literals: Mapping[str, Any]) -> dict[str, Any]:
    """Select the literals of one statement on which its plan depends."""
    return {
        name: literals[name]
        for name, matters in reads
        if matters is None or literals[name] in matters
    }


def with_values[Tree](statement: Tree, values: Mapping[str, Any]) -> Tree:
    """Replace parameters with literals, as the parser would have read them."""

    def visit(node: object) -> s.Literal | None:
        match node:
            case s.Parameter(name) if name in values:
                return s.Literal(values[name], position=node.position)
            case s.Unary("-", s.Parameter(name)) if name in values:
                return s.Literal(-values[name], position=node.position)
        return None

    return rewrite(statement, visit)


def _reads(node: object) -> Iterator[_Read]:
    """Yield the operands of a node whose values the planner reads, if they are literals."""
    match node:
        case s.Binary("IN", name, s.FunctionCall("labels")):
            yield name, None
        case s.Binary("IN", s.FunctionCall("type"), s.ListLiteral(names)):
            yield from ((name, None) for name in names)
        case s.Binary(operator, left, right) if operator in _COMPARISONS:
            for subject, value in ((left, right), (right, left)):
                if _is_count(subject):
                    yield value, _NONE_OR_ONE
                elif operator == "=" and _calls(subject, "type"):
                    yield value, None
                elif operator == "=" and _calls(subject, "size") and isinstance(value, s.Binary):
                    yield value.right if _calls(value.left, "length") else None, _NONE_OR_ONE
        # Neither a parameter nor a property holds a path.
        case s.Index(subject, index) if not isinstance(subject, (s.Parameter, s.Property)):
            yield from _offsets(index)
        case s.Slice(subject, start, stop) if not isinstance(subject, (s.Parameter, s.Property)):
            yield from _offsets(start, stop)
        case (
            s.ListComprehension(source=s.FunctionCall("range", bounds))
            | s.Quantifier(source=s.FunctionCall("range", bounds))
            | s.Reduce(source=s.FunctionCall("range", bounds))
        ):
            yield from _offsets(*bounds)
            yield from ((last, _LENGTHS) for last in bounds[1:2])


def _offsets(*positions: s.Expression | None) -> Iterator[_Read]:
    """Yield the terms of sums such as ``size(r) - 2`` and ``i + 1``."""
    for position in positions:
        match position:
            case s.Binary("+" | "-", left, right):
                yield from _offsets(left, right)
            case s.Unary("-", operand):
                yield operand, _POSITIONS
            case _:
                yield position, _POSITIONS


def _is_count(value: s.Expression) -> bool:
    """Whether a value is a COUNT, or the size of a list that a comprehension or COLLECT builds."""
    match value:
        case s.FunctionCall("size", (listed,)):
            return isinstance(listed, _BUILT_LISTS)
    return isinstance(value, (s.CountSubquery, s.PatternCount))


def _calls(value: s.Expression, function: str) -> bool:
    return isinstance(value, s.FunctionCall) and value.name == function
