"""Rewrites Cypher 25's map comprehensions and ``allReduce`` to older kinds of expression.

::

    {k: v IN map WHERE p | key: value}           entries of a map, or {x IN list | key: value}
    allReduce(a = initial, x IN list | step, p)  whether p holds after every step

Two of Memgraph's aggregating functions are rewritten to ``collect``::

    collect(key, value)                          a map of all pairs
    project(path), project(nodes, edges)         the nodes and relationships of all, each once

``parser`` is the cursor over the tokens (``parser/base.py``). ``at`` is the index of the next
token, and ``kinds[at]`` its kind. ``accept`` consumes a token if it matches, and ``expect`` insists
on it. ``climb(1)`` parses a whole nested expression. ``deeper`` adds to the nesting depth, which is
limited, and the caller subtracts the same amount when it is done.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.expressions.iterations import read_reduction
from rayft.graph.cypher.parser.lexer import ANY_NAMES
from rayft.graph.cypher.syntax.trees import REDUCED_PAIR, substitute

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.expressions.operands import ExpressionParser


def makes_map(parser: ExpressionParser, opens: int) -> bool:
    """Whether the brace at token ``opens`` begins a map comprehension rather than a map literal."""
    kinds = parser.kinds
    if kinds[opens + 1] not in ANY_NAMES or opens not in parser.brackets.bar:
        return False
    return kinds[opens + 2] == "IN" or (
        kinds[opens + 2] == ":" and kinds[opens + 4 : opens + 5] == ["IN"]
    )


def map_comprehension(parser: ExpressionParser) -> s.Expression:
    """Parse a map comprehension.

    It is rewritten to a list comprehension of [key, value] pairs, which the internal function
    ``@map`` converts to a map.
    """
    opens = parser.at
    is_over_map = parser.kinds[opens + 2] == ":"
    position = parser.starts[opens]
    parser.at = opens + 1
    parser.deeper(3)
    key_name = parser.name("a variable") if is_over_map else None
    parser.at += is_over_map
    variable, source = parser.binding()
    predicate = parser.comprehension_part("WHERE", opens)
    parser.expect("|")
    key, value = _entry(parser)
    parser.expect("}")
    parser.depth -= 3
    item: s.Expression = s.ListLiteral((key, value))
    # Iterate over the map's [key, value] pairs, and read the two variables from each pair.
    if key_name is not None:
        pair = s.Variable(REDUCED_PAIR)
        parts: dict[s.Expression, s.Expression] = {
            s.Variable(key_name): s.Index(pair, s.Literal(0)),
            s.Variable(variable): s.Index(pair, s.Literal(1)),
        }
        item = substitute(item, parts)
        predicate = None if predicate is None else substitute(predicate, parts)
        variable = REDUCED_PAIR
        source = s.FunctionCall("@entries", (source,), position=source.position)
    pairs = s.ListComprehension(variable, source, predicate, item, position=position)
    return s.FunctionCall("@map", (pairs,), position=position)


def _entry(parser: ExpressionParser) -> tuple[s.Expression, s.Expression]:
    """Parse ``key: value`` in a map comprehension. The first colon ends the key."""
    at = parser.at
    while parser.kinds[at] not in (":", "}", "EOF"):
        at = parser.brackets.close.get(at, at) + 1
    before = parser.entry_colon
    parser.entry_colon = at
    key = parser.climb(1)
    parser.entry_colon = before
    parser.expect(":")
    return key, parser.climb(1)


def all_reduce(parser: ExpressionParser, position: int) -> s.Expression:
    """Parse what follows ``allReduce(``.

    It becomes a ``reduce`` over pairs: the accumulator, and whether the predicate has held so far.
    """
    parser.deeper(4)
    reduction = read_reduction(parser, position)
    parser.expect(",")
    predicate = parser.climb(1)
    parser.expect(")")
    parser.depth -= 4
    pair = s.Variable(REDUCED_PAIR)
    first = s.Literal(0)
    second = s.Literal(1)
    accumulator = reduction.accumulator
    # The new pair is ``[a IN [step] | [a, pair[1] AND p]][0]``. The comprehension only binds the
    # accumulator's name to its new value, so that the predicate can read it.
    step = substitute(reduction.body, {s.Variable(accumulator): s.Index(pair, first)})
    still_holds = s.Binary("AND", s.Index(pair, second), predicate, position=position)
    pairs = s.ListComprehension(
        accumulator,
        s.ListLiteral((step,)),
        None,
        s.ListLiteral((s.Variable(accumulator), still_holds)),
    )
    start = s.ListLiteral((reduction.initial, s.Literal(True)))
    reduced = replace(
        reduction, accumulator=REDUCED_PAIR, initial=start, body=s.Index(pairs, first)
    )
    return s.Index(reduced, second, position=position)


def rewritten_aggregate(
    name: str, arguments: list[s.Expression], distinct: bool
) -> s.Expression | None:
    """Rewrite ``collect(key, value)`` or ``project(...)``; None for any other call."""
    if not (name == "project" and arguments) and not (name == "collect" and len(arguments) == 2):
        return None
    position = arguments[0].position
    rows = s.FunctionCall(
        "collect", (s.ListLiteral(tuple(arguments)),), distinct, position=position
    )
    return s.FunctionCall("@map" if name == "collect" else "@project", (rows,), position=position)
