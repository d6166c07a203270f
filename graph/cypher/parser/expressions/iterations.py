"""Parses list and pattern comprehensions, quantifiers such as ``all``, and ``reduce``.

Each binds a variable to every item of a list, or to every match of a pattern. ``operands.py`` calls
these functions.

``parser`` is the cursor over the tokens (``parser/base.py``). ``at`` is the index of the next
token, and ``kinds[at]`` its kind. ``accept`` consumes a token if it matches, and ``expect`` insists
on it. ``climb(1)`` parses a whole nested expression. ``deeper`` adds to the nesting depth, which is
limited, and the caller subtracts the same amount when it is done.
"""

from typing import TYPE_CHECKING

from rayft.graph.cypher.syntax import (
    Expression,
    ListComprehension,
    PatternComprehension,
    Quantifier,
    Reduce,
)

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.expressions.operands import ExpressionParser


def read_list_comprehension(parser: ExpressionParser) -> Expression:
    """Parse ``[x IN list WHERE predicate | projection]``, whose last two parts are optional."""
    at = parser.at
    position = parser.starts[at]
    parser.at += 1
    parser.deeper()
    variable, source = parser.binding()
    predicate = parser.comprehension_part("WHERE", at)
    projection = parser.comprehension_part("|", at)
    if not parser.accept("]"):
        parser.fail("']'") if projection else parser.fail("'|'", "']'")
    parser.depth -= 1
    return ListComprehension(variable, source, predicate, projection, position=position)


def read_pattern_comprehension(parser: ExpressionParser) -> Expression:
    """Parse ``[(a)-->(b) WHERE predicate | projection]``, whose WHERE is optional."""
    at = parser.at
    position = parser.starts[at]
    parser.at += 1
    parser.deeper()
    path = parser.path()
    predicate = parser.comprehension_part("WHERE", at)
    projection = parser.comprehension_part("|", at)
    if projection is None:
        if predicate is not None:
            parser.fail("'|'")
        parser.fail("WHERE", "'|'")
    parser.expect("]")
    parser.depth -= 1
    return PatternComprehension(path, predicate, projection, position=position)


def read_quantifier(parser: ExpressionParser) -> Expression:
    """Parse ``all(x IN list WHERE predicate)``, or the same with any, none or single."""
    at = parser.at
    parser.at += 1
    parser.expect("(")
    parser.deeper()
    variable, source = parser.binding()
    parser.expect("WHERE")
    predicate = parser.climb(1)
    parser.expect(")")
    parser.depth -= 1
    return Quantifier(
        parser.values[at].lower(), variable, source, predicate, position=parser.starts[at]
    )


def read_reduce(parser: ExpressionParser) -> Expression:
    """Parse ``reduce(accumulator = initial, x IN list | step)``."""
    position = parser.starts[parser.at]
    parser.at += 2
    parser.deeper()
    found = read_reduction(parser, position)
    parser.expect(")")
    parser.depth -= 1
    return found


def read_reduction(parser: ExpressionParser, position: int) -> Reduce:
    """Parse ``accumulator = initial, x IN list | step``."""
    accumulator = parser.name("a variable")
    parser.expect("=")
    initial = parser.climb(1)
    parser.expect(",")
    variable, source = parser.binding()
    parser.expect("|")
    return Reduce(accumulator, initial, variable, source, parser.climb(1), position=position)


def read_extract_or_filter(parser: ExpressionParser) -> Expression:
    """Parse the older forms ``extract(x IN list | e)`` and ``filter(x IN list WHERE p)``."""
    at = parser.at
    parser.at += 2
    parser.deeper()
    variable, source = parser.binding()
    predicate = parser.comprehension_part("WHERE", at + 1)
    projection = parser.comprehension_part("|", at + 1)
    parser.expect(")")
    parser.depth -= 1
    return ListComprehension(variable, source, predicate, projection, position=parser.starts[at])
