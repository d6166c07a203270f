"""Keeps a subquery from raising an error for the rows that its surrounding condition excludes.

CASE, AND, OR, ``coalesce`` and a chain of comparisons evaluate an operand only for the rows that
need it. But a pattern or subquery is computed as a column for all rows, before the expression that
contains it (``context.py``). In this example, that would divide by zero:

    n.k <> 0 AND EXISTS { (n)-->(m) WHERE m.x / n.k > 1 }

The condition under which an operand is evaluated is its *guard*, here ``n.k <> 0``. If a subquery
can fail, ``Guards`` computes the operands before it as columns, too, and runs the subquery only for
the rows that pass its guard.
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
    """Whether the tree has a pattern or subquery that can raise an error.

    A loop, such as a list comprehension, that contains a pattern is judged as a whole.
    """
    pending = [tree]
    for part in pending:
        if not isinstance(part, (*PATTERNS, s.ListComprehension, s.Quantifier, s.Reduce)):
            pending += nodes_below(part)
        elif has_pattern(part) and can_fail(part, types):
            return True
    return False


def _is_open(operator: str, left: s.Expression) -> s.Expression:
    """Build the test that ``left`` does not yet decide an AND or OR, so the right side is needed.

    That is the case if ``left`` is null, or true for AND, or false for OR.
    """
    return call("coalesce", s.Binary("<>", left, s.Literal(operator == "OR")), _TRUE)


def _searched(case: s.Case, subject: s.Expression | None) -> list[s.Expression]:
    """Return each WHEN of a CASE as a predicate: ``CASE x WHEN 1`` gives ``subject = 1``."""

    def visit(part: object) -> object:
        if isinstance(part, s.CaseSubject):
            return subject
        # A nested CASE has a subject of its own, so it stays as it is.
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
            # In ``a < b < c``, ``c`` is evaluated only if ``a < b`` is not false.
            links = [_is_open("AND", b) for b in map(s.Binary, operators, operands, operands[1:])]
            for place, operand in enumerate(operands[1:]):
                yield operand, links[:place]
        case s.Case(subject, branches, otherwise):
            no_earlier_branch: list[s.Expression] = []
            for test, (condition, value) in zip(_searched(node, subject), branches, strict=True):
                yield condition, no_earlier_branch
                yield value, [*no_earlier_branch, test]
                no_earlier_branch = [*no_earlier_branch, _is_open("OR", test)]
            if otherwise is not None:
                yield otherwise, no_earlier_branch


def guard_without(names: set[str], tests: list[s.Expression]) -> s.Expression | None:
    """Weaken the conjunction of ``tests`` so that it reads none of the variables ``names``.

    The result holds wherever all ``tests`` do. It also leaves out the conjuncts that are random or
    read the subject of a CASE, because it is evaluated a second time and in another place. It is
    None if no conjunct remains.
    """
    usable: list[s.Expression] = []
    none_left_out = True
    for test in (part for whole in tests for part in conjuncts(whole)):
        has_subject = s.CaseSubject in map(type, descendants(test))
        if has_subject or is_random(test) or names & free_variables(test):
            none_left_out = False
        else:  # a test that was left out may have kept this one from failing
            usable.append(test if none_left_out else s.Fallback(test, otherwise=False))
    return all_of(usable)


class Guards(NamedTuple):
    """Rewrites a conditional expression as a series of columns. Each operand is evaluated once."""

    types: Types
    # Adds a column with a value to the plan.
    column: Callable[[s.Expression], s.Expression]
    # Adds a column with a value (the second argument) for the rows that pass a test; else null.
    column_where: Callable[[s.Expression, s.Expression], s.Expression]

    def divided(self, node: object) -> s.Expression | None:
        """Return an equal expression whose failing subqueries have become guarded columns.

        This adds those columns to the plan. Returns None if ``node`` is no conditional expression,
        or if none of its conditional operands needs a guard.
        """
        match node:
            case s.Binary("AND" | "OR" as operator, left, right) if self._needs(right):
                left = self.column(left)
                return s.Binary(operator, left, self.column_where(_is_open(operator, left), right))
            case s.FunctionCall("coalesce", arguments) if self._needs(arguments[1:]):
                return self._first_present(*arguments)
            case s.Comparison(operands) if self._needs(operands[2:]):
                return self._chain(node)
            # The first WHEN is evaluated for all rows. It is included only if it reads the subject.
            case s.Case(_, ((first, value), *others), otherwise, tests):
                if self._needs((first if tests else None, value, *others, otherwise)):
                    return self._case(node)
        return None

    def _needs(self, tree: object) -> bool:
        return needs_guard(tree, self.types)

    def _where(self, test: s.Expression, value: s.Expression) -> s.Expression:
        """Return ``value``, as a column for the rows that pass ``test`` if it needs a guard."""
        return self.column_where(test, value) if self._needs(value) else value

    def _first_present(self, result: s.Expression, *others: s.Expression) -> s.Expression:
        """Rewrite ``coalesce``: an argument is computed only where all earlier ones are null."""
        for other in others:
            result = self.column(result)
            result = call("coalesce", result, self._where(s.IsNull(result, False), other))
        return result

    def _chain(self, chain: s.Comparison) -> s.Expression:
        """Rewrite ``a < b < c``: an operand is computed only where no earlier link is false."""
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
        # Consecutive conditions that need no guard share one CASE. Each other one gets its own.
        runs = groupby(numbered, lambda branch: branch[1] if self._needs(branch[0]) else None)
        choices = [s.Case(None, tuple(run), None) for _, run in runs]
        branch_number = self.column(self._first_present(*choices))
        is_taken = [s.Binary("=", branch_number, number) for _, number in numbered]
        values = map(self._where, is_taken, [value for _, value in case.branches])
        branches = tuple(zip(is_taken, values, strict=True))
        otherwise = case.otherwise and self._where(s.IsNull(branch_number, False), case.otherwise)
        return replace(case, subject=None, branches=branches, otherwise=otherwise, tests=False)
