"""Parses CASE expressions, with or without a subject.

A WHEN after a subject may list several values and tests, as in ``CASE x WHEN 1, > 5 THEN ...``. If
any WHEN does, each is rewritten to one predicate, here ``subject = 1 OR subject > 5``, in which the
node ``CaseSubject`` stands for the value of ``x``.

``parser`` is the cursor over the tokens (``parser/base.py``). ``at`` is the index of the next
token, and ``kinds[at]`` its kind. ``accept`` consumes a token if it matches, and ``expect`` insists
on it. ``climb(1)`` parses a whole nested expression. ``deeper`` adds to the nesting depth, which is
limited, and the caller subtracts the same amount when it is done.
"""

from typing import TYPE_CHECKING, NamedTuple

from rayft.graph.cypher.parser.expressions.operators import balanced
from rayft.graph.cypher.syntax import (
    Binary,
    Case,
    CaseSubject,
    Expression,
)

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.expressions.operands import ExpressionParser


class _Alternative(NamedTuple):
    """One of the comma-separated parts of a WHEN."""

    expression: Expression
    is_test: bool = False  # whether it tests the subject, as ``> 5`` does, and is not a value


_Alternatives = list[_Alternative]


def read_case(parser: ExpressionParser) -> Expression:
    """Parse ``CASE [subject] WHEN ... END``."""
    position = parser.starts[parser.at]
    parser.at += 1
    # Count an extra level, because a test of the subject adds a node to the tree.
    parser.deeper()
    has_no_subject = parser.kinds[parser.at] == "WHEN"
    if has_no_subject and parser.kinds[parser.at + 1] == "WHEN":
        # One of the two WHENs is a variable: ``CASE when WHEN 1`` or ``CASE WHEN when = 1``.
        has_no_subject = not parser.begins_operand(parser.at + 2)
    subject = None if has_no_subject else parser.climb(1)
    conditions: list[_Alternatives] = []
    values: list[Expression] = []
    while parser.accept("WHEN"):
        conditions.append([_Alternative(parser.climb(1))] if subject is None else _when(parser))
        if not parser.accept("THEN"):
            parser.fail("THEN") if subject is None else parser.fail("','", "THEN")
        values.append(parser.climb(1))
    if not values:
        parser.fail("WHEN")
    otherwise = parser.climb(1) if parser.accept("ELSE") else None
    if not parser.accept("END"):
        parser.fail("END") if otherwise else parser.fail("WHEN", "ELSE", "END")
    parser.depth -= 1
    has_tests = any(len(alternatives) > 1 or alternatives[0].is_test for alternatives in conditions)
    joined = [
        _joined(parser, alternatives) if has_tests else alternatives[0].expression
        for alternatives in conditions
    ]
    branches = tuple(zip(joined, values, strict=True))
    return Case(subject, branches, otherwise, has_tests, position=position)


def _when(parser: ExpressionParser) -> _Alternatives:
    """Parse the alternatives after WHEN, such as ``1, > 5, IS NULL``."""
    alternatives: _Alternatives = []
    while True:
        subject = CaseSubject(position=parser.starts[parser.at])
        # A single word is a variable even if it looks like an operator: WHEN contains THEN ...
        alone = parser.kinds[parser.at + 1] in (",", "THEN")
        test = None if alone else parser.predicate_of(subject)
        alternatives.append(
            _Alternative(parser.climb(1)) if test is None else _Alternative(test, True)
        )
        if not parser.accept(","):
            return alternatives


def _joined(parser: ExpressionParser, alternatives: _Alternatives) -> Expression:
    """Combine the alternatives of one WHEN with OR, into a predicate on the CASE's subject."""
    parser.operator_levels += 2 + len(alternatives).bit_length()
    tests = [
        each if is_test else Binary("=", CaseSubject(), each, position=each.position)
        for each, is_test in alternatives
    ]
    return balanced("OR", tests)
