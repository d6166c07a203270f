"""Traces a path through later steps, and replaces each fold (such as a cost sum) by a column.

The result has two versions of those steps. The ``bare`` version neither builds the path nor passes
it on, so it shows what else the statement needs. In the ``guarded`` version, each fold becomes
``coalesce(column, original expression)``. That version also works if the paths are listed after
all, and raises errors for exactly the same rows as the original statement.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import PROJECTIONS, assigned_by, bound_by, read_for
from rayft.graph.cypher.algebra.failures import can_fail
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.rules.paths.folds import ELEMENT, PathList, PathScope
from rayft.graph.cypher.rules.paths.readers import Exit
from rayft.graph.cypher.syntax.kinds import NODE, RELATIONSHIP
from rayft.graph.cypher.syntax.trees import bound_variables, rebuild, substitute
from rayft.graph.cypher.syntax.variables import free_variables, rewrite
from rayft.graph.values.vector import Kind

# The name prefix of the columns that hold a ``PathFold``, such as a path's cost.
MEASURE = f"{p.HIDDEN}measure"
# The name prefix of the columns that hold a path's length, which is null only without a path.
LENGTH = f"{MEASURE}_length"
_ONE = s.Literal(1)
_NODE_COUNT = p.PathFold("+", _ONE, (s.Literal(0), _ONE))


class PathUses:
    """Describes how the steps above an expansion (its ``readers``) use its paths.

    Attributes:
        folds: the fold of each new column. Each occurrence of a fold in the statement gets its own
            column.
        values: for each column that is computed from folds, its value in terms of their columns.
        unwound: the variables that UNWIND takes from the path's nodes or relationships.
        avoiding: the later expansions that must not use the path's relationships.
        reads_path: whether a later step uses the path in any other way, so that it must be built.
    """

    def __init__(
        self, expansion: p.VariableExpand, readers: Sequence[p.Plan], fresh: Callable[[str], str]
    ) -> None:
        # The columns that hold the path at the current step. Each reader replaces this.
        self._scope = PathScope(expansion, {str(expansion.relationship): PathList(p.EDGE)})
        self.expansion = expansion
        self._fresh = fresh
        # Maps each new column to ``coalesce(column, original expression)``.
        self._guards: dict[s.Expression, s.Expression] = {}
        # The columns for the number of paths that a row stands for, and for a single hop.
        self.count = fresh(f"{p.HIDDEN}paths")
        self.step_lists = fresh(f"{p.HIDDEN}nodes"), fresh(f"{p.HIDDEN}relationships")
        self.folds: dict[str, p.PathFold] = {}
        self.values: dict[s.Expression, s.Expression] = {}
        self.unwound: list[str] = []
        self.avoiding: list[p.Expand | p.VariableExpand] = []
        self.reads_path = self._may_be_null = False
        self.bare: list[p.Plan] = []
        self.guarded: list[p.Plan] = []
        for step in readers:
            if isinstance(step, Exit):
                self._leave(step)
            elif self._builds_path(step):
                self.guarded.append(step)
            else:
                self._read(step)

    def _leave(self, step: Exit) -> None:
        """Follow the rows out of an inner plan. The bare version passes no path column out."""
        owner = step.owner
        scope = self._scope
        self._may_be_null = True
        self.guarded.append(step)
        if isinstance(owner, p.Optional):
            nulls = tuple(each for each in owner.nulls if each[0] not in scope.names)
            self.bare.append(Exit(replace(owner, nulls=nulls)))
        elif isinstance(owner, p.Apply):
            names = tuple(each for each in owner.names if each[0] not in scope.names)
            self.bare.append(Exit(replace(owner, names=names)))
            ends = {scope.expansion.source, scope.expansion.target}
            scope.later |= ends - bound_by(owner) - {*owner.imports}
            scope.is_outside = True

    def _builds_path(self, step: p.Plan) -> bool:
        """Whether a step only builds the path or its node lists. If so, record its columns."""
        scope = self._scope
        if isinstance(step, p.StepNodes) and step.path in scope.paths:
            sides = (step.begins, p.FROM), (step.ends, p.STEP)
            scope.lists |= {name: PathList(column) for name, column in sides if name}
            return True
        own = scope.expansion.relationship
        if not isinstance(step, p.BuildPath) or own not in step.relationships or own in scope.later:
            return False
        ends = (scope.expansion.source, scope.expansion.target)
        is_whole = step.nodes == (ends[::-1] if scope.expansion.reverse else ends)
        if step.acyclic and not (is_whole and scope.expansion.mode is s.PathMode.ACYCLIC):
            return False
        (scope.paths if is_whole else scope.longer).add(step.variable)
        return True

    def _read(self, step: p.Plan) -> None:
        """Add a step to both versions, and update which columns hold the path after it."""
        scope = self._scope
        step = self._with_columns(step)
        # The guarded version keeps all of the step. The bare one drops the items that hold the
        # path.
        self.guarded.append(with_expressions(step, partial(substitute, mapping=self._guards)))
        after = PathScope(scope.expansion, {}, is_outside=scope.is_outside)
        after.later = scope.later | assigned_by(step)
        if not isinstance(step, PROJECTIONS):
            for name in scope.names - bound_by(step):
                self._hands_on(name, s.Variable(name), after)
        values = {}
        if isinstance(step, (p.Extend, p.Project)):
            items = tuple(item for item in step.items if not self._hands_on(*item, after))
            values = {name: substitute(value, self.values) for name, value in items}
            step = replace(step, items=items)
        for name in assigned_by(step):
            self.values.pop(s.Variable(name), None)
            if free_variables(values.get(name)) & self.folds.keys():
                self.values[s.Variable(name)] = values[name]
        self.bare.append(step)
        if isinstance(step, (p.Expand, p.VariableExpand)) and scope.names & {*step.distinct_from}:
            self.avoiding.append(step)
            step = replace(step, distinct_from=())
        self.reads_path |= not scope.names.isdisjoint(read_for(step, bound_by(step)))
        self._scope = after

    def _hands_on(self, name: str, value: s.Expression, after: PathScope) -> bool:
        """Whether ``value`` is the path or a list along it. If so, add ``name`` to ``after``."""
        scope = self._scope
        if isinstance(value, s.Variable) and value.name in scope.paths | scope.longer:
            (after.paths if value.name in scope.paths else after.longer).add(name)
            return True
        if (listed := scope.list_of(value)) is None:
            return False
        types = {ELEMENT.name: RELATIONSHIP if listed.column == p.EDGE else NODE}
        if any(can_fail(part, types) for part in (listed.value, listed.test) if part):
            return False
        after.lists[name] = listed
        return True

    def _with_columns(self, step: p.Plan) -> p.Plan:
        """Rewrite a step to read new columns in place of its folds and its lists along the path."""
        if isinstance(step, p.Unwind) and (source := self._step_list(step.source)):
            self.unwound.append(step.variable)
            return replace(step, source=source)
        if isinstance(step, p.Filter) and (fold := self._scope.fold_of_condition(step.predicate)):
            met = self._column(fold, s.Case(None, ((step.predicate, _ONE),), s.Literal(0)))
            return replace(step, predicate=s.Binary(">=", met, _ONE))
        if isinstance(step, p.Aggregation):
            step = replace(step, aggregates=tuple(map(self._counting_rows, step.aggregates)))
        return with_expressions(step, self._measured)

    def _counting_rows(self, item: p.AggregateItem) -> p.AggregateItem:
        """Rewrite ``count(p)`` or ``count(target)`` to count the column with the number of paths.

        That column is null in the same rows as the path and its target.
        """
        scope = self._scope
        names = scope.names | ({scope.expansion.target} - scope.later)
        names -= {scope.expansion.target} if scope.expansion.into else set()
        match item:
            case p.AggregateItem(_, "count", (s.Variable(name),), False) if name in names:
                return replace(item, arguments=(s.Variable(self.count),))
        return item

    def _step_list(self, source: s.Expression) -> s.Expression | None:
        """Rewrite an UNWIND source such as ``nodes(p)`` to read the columns ``step_lists``.

        Returns None if the source is not a list that those columns can replace.
        """
        if isinstance(source, s.ListComprehension):
            inner = self._step_list(source.source)
            return inner and replace(source, source=inner)
        nodes, relationships = map(s.Variable, self.step_lists)
        forms: dict[PathList | None, s.Expression] = {
            PathList(p.EDGE): relationships,
            PathList(p.STEP, has_first=True): nodes,
        }
        if (
            self.expansion.direction is not s.Direction.BOTH
        ):  # An undirected hop may be walked either way, so it has no fixed first or second node.
            forms[PathList(p.STEP)] = call("tail", nodes)
            forms[PathList(p.FROM)] = s.Slice(nodes, None, s.Literal(-1))
        if (form := forms.get(self._scope.list_of(source))) is not None:
            self._guards[form] = call("coalesce", form, source)
        return form

    def _measured(self, value: s.Expression) -> s.Expression:
        """Replace each fold within an expression by a new column."""
        scope = self._scope
        if scope.names.isdisjoint(free_variables(value)):
            return value
        match value:
            case s.IsNull(s.Variable(name), negated) if name in scope.paths:
                if not self._may_be_null:
                    return s.Literal(negated)
                return s.IsNull(self._column(p.PATH_LENGTH, value), negated)
            case s.Binary("/", whole, s.Literal(int(divisor))) if type(divisor) is int:
                # Unlike a division of integers, one of floats may follow the sum over all paths.
                if _is_float(scope.fold_of(whole)):
                    return s.Binary("/", self._measured(whole), s.Literal(float(divisor)))
        if (fold := scope.fold_of(value)) is not None:
            if fold == _NODE_COUNT:
                return s.Binary("+", self._column(p.PATH_LENGTH, value), _ONE)
            return self._column(fold, value)
        return value if bound_variables(value) else rebuild(value, self._measured)

    def _column(self, fold: p.PathFold, written: s.Expression) -> s.Variable:
        """Create the column for a fold. ``written`` is the expression that it replaces."""
        column = s.Variable(self._fresh(LENGTH if fold == p.PATH_LENGTH else MEASURE))
        self.folds[column.name] = fold
        if fold != p.PATH_LENGTH:
            self._guards[column] = call("coalesce", column, written)
        return column


def _is_float(fold: p.PathFold | None) -> bool:
    """Whether a fold is a sum or product that begins with a Float."""
    if fold is None or fold.operator not in ("+", "*"):
        return False
    return any(isinstance(e, s.Literal) and type(e.value) is float for e in fold.at_source)


def with_values(steps: Sequence[p.Plan], values: dict[s.Expression, s.Expression]) -> list[p.Plan]:
    """Replace these expressions by their values in each step."""
    return [with_expressions(step, partial(substitute, mapping=values)) for step in steps]


def with_expressions(step: p.Plan, change: Callable[[s.Expression], s.Expression]) -> p.Plan:
    """Apply ``change`` to each expression of a filter, projection, UNWIND or aggregation."""

    def visit(part: object) -> object:
        if isinstance(part, s.Expression):
            return change(part)
        return part if isinstance(part, p.Plan) and part is not step else None

    if isinstance(step, (p.Aggregation, p.Extend, p.Filter, p.Project, p.Unwind)):
        step = rewrite(step, visit)
    return step


def carrying(readers: Sequence[p.Plan], kinds: dict[str, Kind]) -> list[p.Plan]:
    """Make the steps pass on each new column in ``kinds``, up to the last step that reads it."""
    rewritten: list[p.Plan] = []
    needed: set[str] = set()
    for step in reversed(readers):
        typed = tuple((name, int(kinds[name])) for name in sorted(needed))
        match step:
            case Exit(p.Optional() as optional):
                step = Exit(replace(optional, nulls=optional.nulls + typed))
            case Exit(p.Apply() as subquery):
                step = Exit(replace(subquery, names=subquery.names + typed))
            case p.Project():
                more = tuple((name, s.Variable(name)) for name, _ in typed)
                step = replace(step, items=step.items + more)
        if not isinstance(step, Exit):
            needed |= kinds.keys() & read_for(step, ())
        rewritten.append(step)
    return rewritten[::-1]
