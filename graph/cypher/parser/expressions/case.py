"""Parses CASE expressions, with or without a subject."""

from typing import TYPE_CHECKING

from rayft.graph.cypher.parser.expressions.operators import balanced
from rayft.graph.cypher.syntax import (
    Binary,
    Case,
    CaseSubject,
    Expression,
)

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.expressions.operands import ExpressionParser


# The alternatives of a WHEN, each with a flag: true for a predicate, false for a value to compare.
_Alternatives = list[tuple[Expression, bool]]


def read_case(parser: ExpressionParser) -> Expression:
    """Parse ``CASE [subject] WHEN ... END``."""
    position = parser.starts[parser.at]
    parser.at += 1
    # Count an extra level, because a test of the subject adds a node to the tree.
    parser.deeper()
    searched = parser.kinds[parser.at] == "WHEN"
    if searched and parser.kinds[parser.at + 1] == "WHEN":
        # One of the two WHENs is a variable: ``CASE when WHEN 1`` or ``CASE WHEN when = 1``.
        searched = not parser.begins_operand(parser.at + 2)
    subject = None if searched else parser.climb(1)
    conditions: list[_Alternatives] = []
    values: list[Expression] = []
    while parser.accept("WHEN"):
        conditions.append([(parser.climb(1), False)] if subject is None else _when(parser))
        if not parser.accept("THEN"):
            parser.fail("THEN") if subject is None else parser.fail("','", "THEN")
        values.append(parser.climb(1))
    if not values:
        parser.fail("WHEN")
    otherwise = parser.climb(1) if parser.accept("ELSE") else None
    if not parser.accept("END"):
        parser.fail("END") if otherwise else parser.fail("WHEN", "ELSE", "END")
    parser.depth -= 1
    tests = any(len(each) > 1 or each[0][1] for each in conditions)
    joined = [_joined(parser, each) if tests else each[0][0] for each in conditions]
    branches = tuple(zip(joined, values, strict=True))
    return Case(subject, branches, otherwise, tests, position=position)


def _when(parser: ExpressionParser) -> _Alternatives:
    """Parse the alternatives after WHEN, such as ``1, > 5, IS NULL``."""
    found: _Alternatives = []
    while True:
        subject = CaseSubject(position=parser.starts[parser.at])
        # A single word is a variable even if it looks like an operator: WHEN contains THEN ...
        alone = parser.kinds[parser.at + 1] in (",", "THEN")
        test = None if alone else parser.predicate_of(subject)
        found.append((parser.climb(1), False) if test is None else (test, True))
        if not parser.accept(","):
            return found


def _joined(parser: ExpressionParser, alternatives: _Alternatives) -> Expression:
    """Combine the alternatives of one WHEN with OR, into a predicate on the CASE's subject."""
    parser.wraps += 2 + len(alternatives).bit_length()
    tests = [
        each if is_test else Binary("=", CaseSubject(), each, position=each.position)
        for each, is_test in alternatives
    ]
    return balanced("OR", tests)
