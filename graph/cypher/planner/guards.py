"""Lets conditions guard the patterns and subqueries of an expression.

CASE, AND, OR, ``coalesce`` and a chain of comparisons evaluate an operand only for the rows that
need it. But a pattern is computed as a column, before its expression (``context.py``). If it can
fail, the operands before it become columns too, and it runs only for the rows that they leave open.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import groupby
from typing import NamedTuple

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.failures import can_fail
from rayft.graph.cypher.algebra.types import Types, call
from rayft.graph.cypher.syntax.trees import PATTERNS, conjuncts
from rayft.graph.cypher.syntax.variables import (
    all_of,
    descendants,
    free_variables,
    has_pattern,
    nodes_below,
    rewrite,
)

_TRUE = s.Literal(True)


def needs_guard(tree: object, types: Types) -> bool:
    """Whether a part of the tree that is computed as a column can fail."""
    pending = [tree]
    for part in pending:
        if not isinstance(part, (*PATTERNS, s.ListComprehension, s.Quantifier, s.Reduce)):
            pending += nodes_below(part)
        elif has_pattern(part) and can_fail(part, types):
            return True
    return False


def _is_open(operator: str, left: s.Expression) -> s.Expression:
    """The test that AND or OR needs its right operand."""
    return call("coalesce", s.Binary("<>", left, s.Literal(operator == "OR")), _TRUE)


def _searched(case: s.Case, subject: s.Expression | None) -> list[s.Expression]:
    """The conditions of a CASE as predicates, with ``subject`` for its subject."""

    def visit(part: object) -> object:
        if isinstance(part, s.CaseSubject):
            return subject
        return part if isinstance(part, s.Case) else None

    conditions = [condition for condition, _ in case.branches]
    if subject is None:
        return conditions
    return [rewrite(c, visit) if case.tests else s.Binary("=", subject, c) for c in conditions]


def conditions_of(node: object) -> Iterator[tuple[s.Expression, list[s.Expression]]]:
    """Yield the operands of a conditional expression, each with the tests that lead to it."""
    match node:
        case s.Binary("AND" | "OR" as operator, left, right):
            yield right, [_is_open(operator, left)]
        case s.FunctionCall("coalesce", arguments):
            for place, argument in enumerate(arguments):
                yield argument, [s.IsNull(earlier, False) for earlier in arguments[:place]]
        case s.Comparison(operands, operators):
            links = [_is_open("AND", b) for b in map(s.Binary, operators, operands, operands[1:])]
            for place, operand in enumerate(operands[1:]):
                yield operand, links[:place]
        case s.Case(subject, branches, otherwise):
            missed: list[s.Expression] = []
            for test, (condition, value) in zip(_searched(node, subject), branches, strict=True):
                yield condition, missed
                yield value, [*missed, test]
                missed = [*missed, _is_open("OR", test)]
            if otherwise is not None:
                yield otherwise, missed


def guard_without(names: set[str], tests: list[s.Expression]) -> s.Expression | None:
    """A test that holds wherever all ``tests`` do, reads none of ``names``, and can be repeated."""
    kept: list[s.Expression] = []
    is_whole = True
    for test in (part for whole in tests for part in conjuncts(whole)):
        has_subject = s.CaseSubject in map(type, descendants(test))
        if has_subject or is_random(test) or names & free_variables(test):
            is_whole = False
        else:  # a test that was left out may have kept this one from failing
            kept.append(test if is_whole else s.Fallback(test, otherwise=False))
    return all_of(kept)


class Guards(NamedTuple):
    """Divides conditional expressions into columns. Each operand is still evaluated once."""

    types: Types
    # Adds a column with a value to the plan.
    column: Callable[[s.Expression], s.Expression]
    # Adds a column with a value (the second argument) for the rows that pass a test; else null.
    column_where: Callable[[s.Expression, s.Expression], s.Expression]

    def divided(self, node: object) -> s.Expression | None:
        """An equal expression whose patterns need no guard; None if ``node`` guards none."""
        match node:
            case s.Binary("AND" | "OR" as operator, left, right) if self._needs(right):
                left = self.column(left)
                return s.Binary(operator, left, self.column_where(_is_open(operator, left), right))
            case s.FunctionCall("coalesce", arguments) if self._needs(arguments[1:]):
                return self._first_present(*arguments)
            case s.Comparison(operands) if self._needs(operands[2:]):
                return self._chain(node)
            case s.Case(_, ((first, value), *others), otherwise, tests):
                if self._needs((first if tests else None, value, *others, otherwise)):
                    return self._case(node)
        return None

    def _needs(self, tree: object) -> bool:
        return needs_guard(tree, self.types)

    def _where(self, test: s.Expression, value: s.Expression) -> s.Expression:
        return self.column_where(test, value) if self._needs(value) else value

    def _first_present(self, result: s.Expression, *others: s.Expression) -> s.Expression:
        for other in others:
            result = self.column(result)
            result = call("coalesce", result, self._where(s.IsNull(result, False), other))
        return result

    def _chain(self, chain: s.Comparison) -> s.Expression:
        left = self.column(chain.operands[0])
        result: s.Expression = _TRUE
        for operator, operand in zip(chain.operators, chain.operands[1:], strict=True):
            right = self.column_where(_is_open("AND", result), operand)
            result = self.column(s.Binary("AND", result, s.Binary(operator, left, right)))
            left = right
        return result

    def _case(self, case: s.Case) -> s.Expression:
        """First compute the number of each row's branch, and then the branches for their rows."""
        tests = _searched(case, case.subject and self.column(case.subject))
        numbered = [(test, s.Literal(number)) for number, test in enumerate(tests)]
        runs = groupby(numbered, lambda branch: branch[1] if self._needs(branch[0]) else None)
        choices = [s.Case(None, tuple(run), None) for _, run in runs]
        chosen = self.column(self._first_present(*choices))
        taken = [s.Binary("=", chosen, number) for _, number in numbered]
        values = map(self._where, taken, [value for _, value in case.branches])
        branches = tuple(zip(taken, values, strict=True))
        otherwise = case.otherwise and self._where(s.IsNull(chosen, False), case.otherwise)
        return replace(case, subject=None, branches=branches, otherwise=otherwise, tests=False)
