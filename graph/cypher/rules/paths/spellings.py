"""Recognises *folds*: expressions that combine a value from each step of a path into one number.

``length(p)``, ``size(r)`` and ``reduce(n = 0, r IN relationships(p) | n + r.km)`` are folds. So is
a ``reduce`` over the nodes, over a group variable or over a comprehension of those, which adds,
multiplies, or keeps the least or the greatest value.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random
from rayft.graph.cypher.syntax.trees import substitute
from rayft.graph.cypher.syntax.variables import all_of, descendants, free_variables

__all__ = ["ELEMENT", "PathList", "PathScope"]

ELEMENT = s.Variable(f"{p.HIDDEN}element")
_ZERO, _ONE = s.Literal(0), s.Literal(1)
_NEUTRAL = {"+": _ZERO, "*": _ONE, "min": s.Literal(float("inf")), "max": s.Literal(-float("inf"))}
_EXTREMES = {"apoc.coll.max": "max", "apoc.coll.min": "min", "coll.max": "max", "coll.min": "min"}


@dataclass(frozen=True, slots=True)
class PathList:
    """A list along a path, in the form ``[ELEMENT IN steps WHERE test | value]``.

    ``column`` says whether ``ELEMENT`` is each step's relationship or one of its nodes. With
    ``has_first``, the list also covers the path's first node.
    """

    column: str
    has_first: bool = False
    value: s.Expression = ELEMENT
    test: s.Expression | None = None


class _AccumulatorUpdate(NamedTuple):
    """The operation that the body of a ``reduce`` applies to its accumulator."""

    operator: str
    operand: s.Expression
    in_order: bool = True


@dataclass(slots=True)
class PathScope:
    """Tracks which columns hold an expansion's path, at one of the steps above the expansion.

    The columns ``paths`` hold that path, ``longer`` hold a path that contains it, and ``lists``
    hold a list along it. The columns ``later`` are bound or changed after the expansion.
    """

    expansion: p.VariableExpand
    lists: dict[str, PathList]
    paths: set[str] = field(default_factory=set)
    longer: set[str] = field(default_factory=set)
    later: set[str] = field(default_factory=set)
    is_outside: bool = False  # whether the step is outside the subquery with the expansion

    @property
    def names(self) -> set[str]:
        """All columns whose values require the expansion's path to be built."""
        return {*self.lists, *self.paths, *self.longer}

    def list_of(self, value: s.Expression) -> PathList | None:
        """Recognize a list along the path, such as ``nodes(p)``. Return None for anything else."""
        nodes = PathList(p.STEP, has_first=True)
        match value:
            case s.Variable(name):
                return self.lists.get(name)
            case s.FunctionCall("nodes", (s.Variable(name),)) if name in self.paths:
                return nodes
            case s.FunctionCall("relationships", (s.Variable(name),)) if name in self.paths:
                return PathList(p.EDGE)
            case s.FunctionCall("tail", (whole,)) | s.Slice(whole, s.Literal(1), None):
                return PathList(p.STEP) if self.list_of(whole) == nodes else None
            case s.Slice(whole, None | s.Literal(0), s.Literal(-1)):
                return PathList(p.FROM) if self.list_of(whole) == nodes else None
            case s.ListComprehension(name, source, test, item) if found := self.list_of(source):
                element: dict[s.Expression, s.Expression] = {s.Variable(name): found.value}
                tests = filter(None, (found.test, test and substitute(test, element)))
                item = substitute(item or s.Variable(name), element)
                found = replace(found, value=item, test=all_of(tests))
                return found if self._is_known((found.value, found.test)) else None
        return None

    def fold_of(self, value: s.Expression) -> p.PathFold | None:
        """Recognize a sum, product, minimum or maximum along the path, or return None."""
        match value:
            case s.FunctionCall("length", (s.Variable(name),)) if name in self.paths:
                return p.PATH_LENGTH
            case s.FunctionCall(name, (source,)) if listed := self.list_of(source):
                return self._of_call(name, listed)
            case s.Reduce(total, initial, name, source, body) if listed := self.list_of(source):
                body = substitute(body, {s.Variable(name): listed.value})
                update = _update_of(body, s.Variable(total))
                update = update or _scaled_product(body, s.Variable(total), initial)
                return self._fold(listed, initial, update) if update else None
            case s.Binary("+" | "*" as operator, left, right):
                for whole, operand in ((left, right), (right, left)):
                    if free_variables(operand) == {self.expansion.target}:
                        return self._with_target(self.fold_of(whole), operator, operand)
                    if operator == "+" and (penalty := self._per_step(operand)) is not None:
                        return _with_penalty(self.fold_of(whole), penalty)
        return None

    def _per_step(self, value: s.Expression) -> s.Literal | None:
        """Return the constant per hop: 30 for ``30 * length(p)``, and 1 for ``length(p)``."""
        match value:
            case s.FunctionCall() if self.fold_of(value) == p.PATH_LENGTH:
                return _ONE
            case s.Binary("*", s.Literal() as factor, length) | s.Binary(
                "*", length, s.Literal() as factor
            ):
                # A float factor needs at least one hop, or an empty path would give an integer.
                types = (int, float) if self.expansion.minimum else (int,)
                if type(factor.value) in types and self.fold_of(length) == p.PATH_LENGTH:
                    return factor
        return None

    def fold_of_condition(self, test: s.Expression) -> p.PathFold | None:
        """Express an ``any()`` or IN test as a maximum: 1 if a path element passes, or else 0."""
        match test:
            case s.Quantifier("any", name, source, each):
                listed = self.list_of(s.ListComprehension(name, source, each, None))
            case s.Binary("IN", item, source):
                each = s.Binary("=", ELEMENT, item)
                listed = self.list_of(s.ListComprehension(ELEMENT.name, source, each, None))
            case _:
                return None
        if listed is None or listed.test is None:
            return None
        met = s.Case(None, ((listed.test, _ONE),), _ZERO)
        return self._fold(replace(listed, test=None), _ZERO, _AccumulatorUpdate("max", met))

    def _of_call(self, name: str, listed: PathList) -> p.PathFold | None:
        if name == "size":
            subject = listed.value.subject if isinstance(listed.value, s.Property) else listed.value
            return (
                self._fold(listed, _ZERO, _AccumulatorUpdate("+", _ONE))
                if subject == ELEMENT
                else None
            )
        if listed.test is not None or not (self.expansion.minimum or listed.has_first):
            return None  # the list may be empty, for which the functions below give null
        if name == "apoc.coll.sum":
            # Apply the function to each element, so that it still refuses invalid ones.
            number = s.FunctionCall(name, (s.ListLiteral((listed.value,)),))
            return self._fold(
                listed, s.Literal(0.0), _AccumulatorUpdate("+", number, in_order=False)
            )
        if operator := _EXTREMES.get(name):
            return self._fold(
                listed, _NEUTRAL[operator], _AccumulatorUpdate(operator, listed.value)
            )
        return None

    def _fold(
        self, listed: PathList, initial: s.Expression, update: _AccumulatorUpdate
    ) -> p.PathFold | None:
        step, (operator, operand, in_order) = self.expansion, update
        if listed.test is not None:
            operand = s.Case(None, ((listed.test, operand),), _NEUTRAL[operator])
        if not self._is_known((initial, operand)) or not _may_be_number(initial):
            return None
        if step.target in free_variables(operand) and not step.into:
            return None
        term = substitute(operand, {ELEMENT: s.Variable(listed.column)})
        operands = [initial]
        if listed.has_first:
            first = s.Variable(step.target if step.reverse else step.source)
            operands.append(substitute(operand, {ELEMENT: first}))
        late = tuple(each for each in operands if step.target in free_variables(each))
        early = tuple(each for each in operands if each not in late)
        fold = p.PathFold(operator, term, early or (_NEUTRAL[operator],), late)
        is_exact = fold == p.PATH_LENGTH or (in_order and not late and not step.reverse)
        return replace(fold, in_order=is_exact)

    def _with_target(
        self, fold: p.PathFold | None, operator: str, operand: s.Expression
    ) -> p.PathFold | None:
        if fold is None or fold.operator != operator or fold.at_target:
            return None
        return replace(fold, at_target=(operand,)) if self._is_known((operand,)) else None

    def _is_known(self, values: tuple[s.Expression | None, ...]) -> bool:
        """Whether these expressions of a later step can already be evaluated in the expansion."""
        names = free_variables(values) - {ELEMENT.name}
        if self.is_outside and not names <= {self.expansion.source, self.expansion.target}:
            return False
        if s.CaseSubject in map(type, descendants(values)) or is_random(values) or asserts(values):
            return False
        return names.isdisjoint(self.later | self.names)


def _with_penalty(fold: p.PathFold | None, penalty: s.Literal) -> p.PathFold | None:
    if fold is None or fold.operator != "+":
        return None
    return replace(fold, term=s.Binary("+", fold.term, penalty), in_order=False)


def _may_be_number(value: s.Expression) -> bool:
    if isinstance(value, s.Literal):
        return type(value.value) in (int, float)
    return not isinstance(value, (s.ListLiteral, s.MapLiteral))


def _update_of(body: s.Expression, total: s.Variable) -> _AccumulatorUpdate | None:
    """Split a ``reduce`` body such as ``total + r.km`` into its operator and its operand.

    Returns None if the body has no such form, or if the operand also reads the accumulator.
    """
    match body:
        case s.Binary("-", left, right):
            return _update_of(s.Binary("+", left, s.Unary("-", right)), total)
        case s.Binary("+" | "*" as operator, left, right):
            own, other = (left, right) if total.name in free_variables(left) else (right, left)
            if total.name in free_variables(other):
                return None
            if own == total:
                return _AccumulatorUpdate(operator, other)
            if (inner := _update_of(own, total)) and inner.operator == operator:
                return _AccumulatorUpdate(
                    operator, s.Binary(operator, inner.operand, other), in_order=False
                )
        case s.Case(None, ((test, then),), s.Expression() as otherwise):
            if total in (then, otherwise):
                return _conditional_update(test, then, otherwise, total)
    return None


def _scaled_product(
    body: s.Expression, total: s.Variable, initial: s.Expression
) -> _AccumulatorUpdate | None:
    """Recognize a body like ``share * r.percent / 100`` as a product, if it divides floats."""
    match body:
        case s.Binary("/", product, s.Literal(divisor)) if type(divisor) in (int, float):
            begins_as_float = isinstance(initial, s.Literal) and type(initial.value) is float
            inner = _update_of(product, total)
            if inner and inner.operator == "*" and (begins_as_float or type(divisor) is float):
                factor = s.Binary("/", inner.operand, s.Literal(float(divisor)))
                return _AccumulatorUpdate("*", factor, in_order=False)
    return None


def _conditional_update(
    test: s.Expression, then: s.Expression, otherwise: s.Expression, total: s.Variable
) -> _AccumulatorUpdate | None:
    """Recognize a CASE that either keeps or updates the accumulator, such as a running minimum."""
    changed = otherwise if then == total else then
    if total.name not in free_variables(test):
        if (update := _update_of(changed, total)) is None:
            return None
        results = update.operand, _NEUTRAL[update.operator]
        first, second = results[::-1] if then == total else results
        return update._replace(operand=s.Case(None, ((test, first),), second))
    match test:
        case s.Binary("<" | "<=" | ">" | ">=" as operator, left, right):
            if {left, right} == {total, changed} and total.name not in free_variables(changed):
                keeps_least = operator.startswith("<") == (then == left)
                return _AccumulatorUpdate("min" if keeps_least else "max", changed)
    return None
