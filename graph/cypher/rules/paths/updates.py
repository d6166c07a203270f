"""Derives what the body of a ``reduce`` does to its accumulator.

The body is a sum if it equals ``total + term``, and a product if it equals ``total * term``, for a
term that does not read the accumulator. The term is derived from the inside out, one operation at a
time. So ``total * r.percent / 100`` is a product, and so is ``total + total * r.rate``.
"""

from typing import NamedTuple

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.syntax.variables import free_variables

NEUTRAL = {
    "+": s.Literal(0),
    "*": s.Literal(1),
    "min": s.Literal(float("inf")),
    "max": s.Literal(-float("inf")),
}
_FLOAT_NEUTRAL = {"+": s.Literal(0.0), "*": s.Literal(1.0)}


class Update(NamedTuple):
    """A body that combines its accumulator with ``term``. ``plan.PathFold`` explains the fields.

    ``operations`` is None if the body is no sequence of operations on the accumulator.
    """

    operator: str
    term: s.Expression
    operations: tuple[tuple[str, s.Expression], ...] | None
    divisions: tuple[s.Expression, ...] = ()

    @property
    def is_single(self) -> bool:
        """Whether the body rounds like one operation with ``term``."""
        return self.operations is not None and len(self.operations) <= 1 and not self.divisions

    def only_if(self, test: s.Expression) -> Update:
        """The update of a body that leaves the accumulator alone unless ``test`` is true."""
        return _either((test,), [self, _unchanged(self.operator)])


def single_update(operator: str, term: s.Expression) -> Update:
    """The update of a body that is one operation."""
    return Update(operator, term, ((operator, term),))


def update_of(body: s.Expression, total: s.Variable) -> Update | None:
    """Return the sum, product, minimum or maximum that a body computes, or None."""
    return _linear(body, total, "+") or _linear(body, total, "*") or _extreme(body, total)


def _unchanged(operator: str) -> Update:
    return Update(operator, NEUTRAL[operator], ())


def _linear(body: s.Expression, total: s.Variable, operator: str) -> Update | None:
    """Express ``body`` as the accumulator combined with a term by ``operator``."""
    match body:
        case s.Variable() if body == total:
            return _unchanged(operator)
        case s.Binary():
            return _of_arithmetic(body, total, operator)
        case s.Unary("-", operand) if operator == "*":
            return _followed_by(_linear(operand, total, operator), "*", s.Literal(-1))
        case s.FunctionCall("tofloat", (operand,)):
            inner = _linear(operand, total, operator)
            return _followed_by(inner, operator, _FLOAT_NEUTRAL[operator])
        case s.FunctionCall("coalesce", (operand, other)) if other == total:
            if (inner := _linear(operand, total, operator)) is not None:
                update = single_update(operator, call("coalesce", inner.term, NEUTRAL[operator]))
                return (
                    update if inner.is_single else inner._replace(term=update.term, operations=None)
                )
        case s.Case(None, whens, s.Expression() as otherwise):
            tests, results = zip(*whens, strict=True)
            branches = [_linear(each, total, operator) for each in (*results, otherwise)]
            if None not in branches and total.name not in free_variables(tests):
                return _either(tests, [*filter(None, branches)])
    return None


def _of_arithmetic(body: s.Binary, total: s.Variable, operator: str) -> Update | None:
    """Like ``_linear``, for a binary operation. ``left`` is None if that side is no update."""
    left, right = (_linear(each, total, operator) for each in (body.left, body.right))
    # ``total * a + total * b`` is the product of ``total`` and ``a + b``.
    if left and right and operator == "*" and body.operator in ("+", "-"):
        term = s.Binary(body.operator, left.term, right.term)
        return Update("*", term, None, left.divisions + right.divisions)
    other = body.right if left else body.left
    if total.name in free_variables(other):
        return None
    if body.operator == operator:
        return _followed_by(left or right, operator, other)
    if (operator, body.operator) == ("+", "-"):
        return _followed_by(left, "+", s.Unary("-", other))
    return _followed_by(left, "/", other) if (operator, body.operator) == ("*", "/") else None


def _followed_by(update: Update | None, operator: str, operand: s.Expression) -> Update | None:
    """Extend an update by one more operation on its result, such as ``/ 100``."""
    if update is None:
        return None
    term = update.term
    divisions = update.divisions
    if operator == "/":
        divisions += (s.Binary("*", term, operand),)
        term = call("tofloat", s.Binary("*", term, NEUTRAL["*"]))  # the product refuses a String
    is_first = update.operations == () and operator != "/"
    term = operand if is_first else s.Binary(operator, term, operand)
    operations = None if update.operations is None else (*update.operations, (operator, operand))
    return Update(update.operator, term, operations, divisions)


def _either(tests: tuple[s.Expression, ...], branches: list[Update]) -> Update:
    """The update of a CASE. ``branches`` has one for each of the ``tests``, and one for ELSE."""

    def chosen(values: list[s.Expression]) -> s.Case:
        return s.Case(None, tuple(zip(tests, values, strict=False)), values[-1])

    def only_in(branch: int, value: s.Expression, otherwise: s.Expression) -> s.Case:
        return chosen([value if at == branch else otherwise for at in range(len(branches))])

    operator = branches[0].operator
    term = chosen([each.term for each in branches])
    if all(each.is_single for each in branches):
        return single_update(operator, term)
    operations = tuple(
        (how, only_in(at, operand, NEUTRAL[operator]))
        for at, each in enumerate(branches)
        for how, operand in each.operations or ()
    )
    divisions = tuple(
        only_in(at, division, _FLOAT_NEUTRAL["*"])
        for at, each in enumerate(branches)
        for division in each.divisions
    )
    is_sequence = all(each.operations is not None for each in branches)
    return Update(operator, term, operations if is_sequence else None, divisions)


def _extreme(body: s.Expression, total: s.Variable) -> Update | None:
    """Recognize a CASE that keeps the lesser or the greater of the accumulator and a term."""
    match body:
        case s.Case(None, ((test, then),), s.Expression() as otherwise) if total in (
            then,
            otherwise,
        ):
            changed = otherwise if then == total else then
        case _:
            return None
    # A test without the accumulator only filters the elements, so look into the other branch.
    if total.name not in free_variables(test):
        if (inner := _extreme(changed, total)) is None:
            return None
        branches = [inner, _unchanged(inner.operator)]
        return _either((test,), branches[::-1] if then == total else branches)
    match test:
        case s.Binary("<" | "<=" | ">" | ">=" as operator, left, right):
            if {left, right} == {total, changed} and total.name not in free_variables(changed):
                keeps_least = operator.startswith("<") == (then == left)
                return single_update("min" if keeps_least else "max", changed)
    return None
