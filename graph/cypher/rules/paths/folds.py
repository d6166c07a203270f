"""Recognises *folds*: expressions that combine a value from each step of a path into one number.

``length(p)``, ``size(r)`` and ``reduce(n = 0, r IN relationships(p) | n + r.km)`` are folds. So is
a ``reduce`` over the nodes, over a group variable or over a comprehension of those, which adds,
multiplies, or keeps the least or the greatest value (``updates.py``).

A fold is returned as a ``PathFold``, whose fields ``plan/`` documents. Its *term* is the value of
one step, in which the columns ``p.EDGE``, ``p.FROM`` and ``p.STEP`` are the step's relationship,
left node and right node.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import partial

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random
from rayft.graph.cypher.rules.paths.updates import NEUTRAL, Update, single_update, update_of
from rayft.graph.cypher.syntax.trees import substitute
from rayft.graph.cypher.syntax.variables import all_of, descendants, free_variables

# The placeholder for one element of a list along the path.
ELEMENT = s.Variable(f"{p.HIDDEN}element")
_ZERO = s.Literal(0)
_ONE = s.Literal(1)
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
                update = update_of(body, s.Variable(total))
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
        return self._fold(replace(listed, test=None), _ZERO, single_update("max", met))

    def _of_call(self, name: str, listed: PathList) -> p.PathFold | None:
        """Recognize the function ``name`` of a list along the path, such as ``size``, as a fold."""
        if name == "size":
            subject = listed.value.subject if isinstance(listed.value, s.Property) else listed.value
            return (
                self._fold(listed, _ZERO, single_update("+", _ONE)) if subject == ELEMENT else None
            )
        if listed.test is not None or not (self.expansion.minimum or listed.has_first):
            return None  # the list may be empty, for which the functions below give null
        if name == "apoc.coll.sum":
            # Apply the function to each element, so that it still refuses invalid ones.
            number = s.FunctionCall(name, (s.ListLiteral((listed.value,)),))
            return self._fold(listed, s.Literal(0.0), single_update("+", number))
        if operator := _EXTREMES.get(name):
            return self._fold(listed, NEUTRAL[operator], single_update(operator, listed.value))
        return None

    def _fold(self, listed: PathList, initial: s.Expression, update: Update) -> p.PathFold | None:
        """Build the fold that starts at ``initial``, and applies ``update`` for each element.

        Returns None if the expansion could not compute it while it walks the path.
        """
        step = self.expansion
        operator = update.operator
        if listed.test is not None:
            update = update.only_if(listed.test)
        if not self._is_known((initial, update.term)) or not _may_be_number(initial):
            return None
        if step.target in free_variables(update.term) and not step.into:
            return None
        # The operands that belong to no step. A list of all nodes has one element more than the
        # path has steps, so the term for its first node is such an operand.
        operands = [initial]
        if listed.has_first:
            first = s.Variable(step.target if step.reverse else step.source)
            operands.append(substitute(update.term, {ELEMENT: first}))
            if update.operations is not None and not update.is_single:
                for how, operand in update.operations:
                    initial = s.Binary(how, initial, substitute(operand, {ELEMENT: first}))
                operands = [initial]
            elif update.divisions:
                return None
        at_target = tuple(each for each in operands if step.target in free_variables(each))
        at_source = tuple(each for each in operands if each not in at_target)
        at_step = partial(substitute, mapping={ELEMENT: s.Variable(listed.column)})
        operations = () if update.is_single else update.operations or ()
        return p.PathFold(
            operator,
            at_step(update.term),
            at_source or (NEUTRAL[operator],),
            at_target,
            in_order=update.operations is not None,
            operations=tuple((how, at_step(operand)) for how, operand in operations),
            divisions=tuple(map(at_step, update.divisions)),
            begins_at_target=bool(at_target),
        )

    def _with_target(
        self, fold: p.PathFold | None, operator: str, operand: s.Expression
    ) -> p.PathFold | None:
        """Extend a fold by an operand that reads the end node, as in ``length(p) + b.cost``."""
        if fold is None or fold.operator != operator or fold.at_target:
            return None
        if not self._is_known((operand,)):
            return None
        if (penalty := fold.penalty) is not None:
            penalty = p.PathPenalty(
                penalty.per_step, replace(penalty.rest, at_target=(operand,)), precedes_target=True
            )
        return replace(fold, at_target=(operand,), penalty=penalty)

    def _is_known(self, values: tuple[s.Expression | None, ...]) -> bool:
        """Whether these expressions of a later step can already be evaluated in the expansion."""
        names = free_variables(values) - {ELEMENT.name}
        if self.is_outside and not names <= {self.expansion.source, self.expansion.target}:
            return False
        if s.CaseSubject in map(type, descendants(values)) or is_random(values) or asserts(values):
            return False
        return names.isdisjoint(self.later | self.names)


def _with_penalty(fold: p.PathFold | None, penalty: s.Literal) -> p.PathFold | None:
    """Add a constant to each step of a sum, as in ``cost + 30 * length(p)``."""
    if fold is None or fold.operator != "+":
        return None
    written = p.PathPenalty(penalty, fold) if fold.in_order else None
    term = s.Binary("+", fold.term, penalty)
    return replace(fold, term=term, in_order=False, operations=(), penalty=written)


def _may_be_number(value: s.Expression) -> bool:
    if isinstance(value, s.Literal):
        return type(value.value) in (int, float)
    return not isinstance(value, (s.ListLiteral, s.MapLiteral))
