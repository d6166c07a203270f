"""Column pruning: removes the columns that no later operator reads, and the work for them.

    WITH a, count(*) AS n, collect(b) AS l RETURN n     WITH a, count(*) AS n RETURN n
    WITH a, collect(b) AS l RETURN size(l)              WITH a, count(b) AS l RETURN l
    WITH a ORDER BY a.k RETURN count(*)                 WITH a RETURN count(*)
    WITH collect(b) AS l UNWIND l AS c RETURN c         WITH b AS c WHERE c IS NOT NULL RETURN c
    MATCH p = (a)-[r*2]->(b) RETURN b                   MATCH (a)-->()-->(b) RETURN b
    CALL () { ... RETURN x, y } RETURN x                CALL () { ... RETURN x } RETURN x

The pass goes from the last operator to the first. An expression that can fail for some row stays,
so that its error is not lost.
"""

from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.failures import can_fail
from rayft.graph.cypher.algebra.types import Types, kind_of
from rayft.graph.cypher.binder.substitution import inlined, replaced
from rayft.graph.cypher.functions.aggregates import definition_of
from rayft.graph.cypher.planner.logical.operators import (
    Deduplication,
    DependentJoin,
    Grouping,
    Items,
    LogicalOperator,
    Ordering,
    PatternJoin,
    Projecting,
    Selection,
    Unnest,
    computed,
    repeated_elements,
)
from rayft.graph.cypher.syntax.kinds import ENTITIES
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import (
    Names,
    derived_name,
    descendants,
    free_variables,
    has_pattern,
)

_Plan = list[LogicalOperator]

# Dropping a variable rebuilds the whole pattern, so a larger pattern keeps its variables.
_PATTERN_NODES_MAX = 64


def prune(plan: _Plan, needed: Names, types: Types) -> _Plan:
    """Remove the computations that the ``needed`` result variables do not depend on."""
    return _Pruner(plan, needed, types).run()


class _Pruner:
    """Moves the operators one by one from ``_earlier`` to ``_later``, and prunes each."""

    def __init__(self, plan: _Plan, needed: Names, types: Types) -> None:
        self._earlier = [*plan]
        self._later: _Plan = []
        self._needed = needed
        self._types = types

    def run(self) -> _Plan:
        while self._earlier:
            match operator := self._earlier.pop():
                case Projecting(items) if len(kept := self._kept(items)) < len(items):
                    operator = Projecting(kept)
                case Grouping():
                    operator = self._with_counts(self._without_unread(operator))
                    if replacement := self._without_list(operator):
                        # The operators that replace the grouping are pruned in turn.
                        self._earlier += replacement
                        continue
                # Drop a sort whose order nothing can observe, unless a key can raise an error.
                case Ordering(keys) if _ignores_order(self._later, is_ordered=True):
                    if not any(self._can_fail(key.expression) for key in keys):
                        continue
                case PatternJoin():
                    operator = self._without_unread_paths(operator)
                case DependentJoin(distinct=False) if not operator.has_effects:
                    operator = self._without_unread_columns(operator)
            self._later.insert(0, operator)
        return self._later

    def _is_read(self, name: str, start: int = 0) -> bool:
        """Whether the result or a later operator needs the variable ``name``."""
        return name in self._needed or any(name in each.reads for each in self._later[start:])

    def _can_fail(self, value: s.Expression) -> bool:
        return can_fail(value, self._types, by_row=True)

    def _kept(self, items: Items) -> Items:
        """Return the items that are read later, or whose evaluation can fail."""
        return tuple(
            [(n, value) for n, value in items if self._is_read(n) or self._can_fail(value)]
        )

    def _without_unread(self, grouping: Grouping) -> Grouping:
        """Drop a grouping's unread aggregates. If none is left, ``count(*)`` takes their place."""
        kept = self._kept(grouping.aggregates) or ((grouping.aggregates[0][0], s.CountStar()),)
        return grouping if kept == grouping.aggregates else Grouping(grouping.keys, kept)

    def _without_unread_paths(self, join: PatternJoin) -> PatternJoin:
        """Drop the unread variables of paths and of their repeated elements."""
        if sum(len(path.nodes) for path in join.patterns) > _PATTERN_NODES_MAX:
            return join
        for path in join.patterns:
            if path.shortest or path.selector:
                continue
            if path.variable is not None and not self._is_read(path.variable):
                join = join.without_variable(path.variable)
            if path.variable in join.binds:  # a path needs all of its relationships
                continue
            for step in path.relationships:
                names = [part.variable for part in repeated_elements(step) if part.variable]
                if not any(map(self._is_read, names)):  # only an anonymous step can be unrolled
                    for name in names:
                        join = join.without_variable(name)
        return join

    def _without_unread_columns(self, join: DependentJoin) -> DependentJoin:
        """Narrow the result of a subquery. Its branches are pruned when they are planned."""
        columns = join.branches[0].columns or ()
        read = tuple(filter(self._is_read, columns))
        if read == columns:
            return join
        return replace(join, branches=tuple(replace(b, columns=read) for b in join.branches))

    # ----------------------------------------------------------------- collected lists

    def _with_counts(self, grouping: Grouping) -> Grouping:
        """Replace ``collect`` by ``count`` where later operators read only the list's size."""
        aggregates: Items = ()
        for name, value in grouping.aggregates:
            collect_call = None if name in self._needed else _as_collect(value)
            aggregates += (collect_call and self._counts(name, collect_call)) or ((name, value),)
        return (
            grouping if aggregates == grouping.aggregates else Grouping(grouping.keys, aggregates)
        )

    def _counts(self, name: str, listed: s.FunctionCall) -> Items:
        """Replace later reads of the size of the collected list ``name`` by count aggregates.

        Returns those aggregates, or () if the list itself is still needed.
        """
        columns: dict[s.Expression, str] = {}
        later = [*self._later]
        has_written = False
        for at, operator in enumerate(later):
            has_written = has_written or operator.has_effects
            if name not in operator.reads:
                continue
            if isinstance(operator, Projecting):
                operator = Projecting(tuple(item for item in operator.items if item[0] != name))
            sizes = {}
            for node in descendants(operator):
                if has_written or isinstance(node, (DependentJoin, s.Query)):
                    return ()
                if count := self._count_for(node, name, listed):
                    column = columns.setdefault(count, derived_name(name, len(columns)))
                    sizes[node] = s.Variable(column)
            later[at] = replaced(operator, sizes)
            if name in later[at].reads:
                return ()
        self._later = later
        return tuple((column, count) for count, column in columns.items())

    def _count_for(self, node: object, name: str, listed: s.FunctionCall) -> s.Expression | None:
        """If ``node`` is the size of the (filtered) list ``name``, return an equivalent count."""
        if not isinstance(node, s.FunctionCall) or node.name != "size":
            return None
        value = listed.arguments[0]
        match node.arguments[0]:
            case s.Variable(source) if source == name:
                # A map literal or list literal is never null.
                is_built = isinstance(value, (s.ListLiteral, s.MapLiteral)) and not listed.distinct
                is_each_row = is_built and not self._can_fail(value)
                return s.CountStar() if is_each_row else replace(listed, name="count")
            case s.ListComprehension(each, s.Variable(source), test) as part if source == name:
                if test is None or free_variables(test) != {each} or has_pattern((part, value)):
                    return None
                # A test might tell apart values that DISTINCT takes to be equal: 1 and 1.0.
                is_exact = not listed.distinct or kind_of(value, self._types) in ENTITIES
                is_total = not self._can_fail(replace(part, source=listed))
                if is_exact and is_total and (passes := inlined(test, {each: value})):
                    # ``size([x IN l WHERE test])`` becomes
                    # ``count(CASE WHEN test THEN value END)``.
                    chosen = s.Case(None, ((passes, value),), None)
                    return s.FunctionCall("count", (chosen,), listed.distinct)
        return None

    def _without_list(self, grouping: Grouping) -> _Plan:
        """Remove a ``collect`` and the UNWIND that undoes it. Return their replacement, or []."""
        (name, value), *others = grouping.aggregates
        if others or (collect_call := _as_collect(value)) is None or self._can_fail(collect_call):
            return []
        unwind_position, list_names = _after_aliases(self._later, name)
        if unwind_position == len(self._later) or not isinstance(
            unnest := self._later[unwind_position], Unnest
        ):
            return []
        unnest, each_element = self._without_comprehension(unnest)
        later = [*each_element, *self._later[unwind_position + 1 :]]
        read = self._needed.union(*[operator.reads for operator in later])
        unnests_the_list = any(unnest.source == s.Variable(name) for name in list_names)
        if not unnests_the_list or list_names & read:
            return []
        if not self._may_ungroup(grouping, later, read):
            return []
        # Remove the aliases and the UNWIND. ``collect`` skips nulls, so a filter now drops them.
        del self._later[: unwind_position + 1]
        items = (*grouping.keys, (unnest.variable, collect_call.arguments[0]))
        replacement = [Projecting(items), Selection((s.IsNull(s.Variable(unnest.variable), True),))]
        if collect_call.distinct:
            replacement.insert(1, Deduplication(tuple(s.Variable(column) for column, _ in items)))
        return replacement + each_element

    def _without_comprehension(self, unnest: Unnest) -> tuple[Unnest, _Plan]:
        """Split ``UNWIND [x IN l WHERE p | f]`` into ``UNWIND l AS x`` and further operators."""
        source = unnest.source
        if not isinstance(source, s.ListComprehension) or self._can_fail(source):
            return unnest, []
        value = source.projection or s.Variable(source.variable)
        tests = [Selection(tuple(conjuncts(source.predicate)))] if source.predicate else []
        projection = Projecting(((unnest.variable, value),))
        return Unnest(source.source, source.variable), [*tests, projection]

    def _may_ungroup(self, grouping: Grouping, later: _Plan, read: Names) -> bool:
        """Whether the result stays the same if the rows of a group are no longer adjacent."""
        # Keys that are not entities can be equal but distinguishable, such as 1 and 1.0.
        if any(kind_of(key, self._types) not in ENTITIES for n, key in grouping.keys if n in read):
            return False
        unordered = (PatternJoin, Projecting, Selection)  # matches come in no promised order
        is_ordered = not all(isinstance(each, unordered) for each in self._earlier)
        return not grouping.keys or _ignores_order(later, is_ordered=is_ordered)


def _as_collect(value: s.Expression) -> s.FunctionCall | None:
    return value if isinstance(value, s.FunctionCall) and value.name == "collect" else None


def _after_aliases(plan: _Plan, name: str) -> tuple[int, set[str]]:
    """Skip the leading projections that compute nothing but aliases of the variable ``name``.

    Returns the number of skipped operators, and the set of ``name`` and its aliases.
    """
    names = {name}
    for at, operator in enumerate(plan):
        if not isinstance(operator, Projecting):
            return at, names
        values = computed(operator.items)
        if not all(isinstance(each, s.Variable) and each.name in names for each in values.values()):
            return at, names
        names.update(values)
    return len(plan), names


def _ignores_order(plan: _Plan, *, is_ordered: bool) -> bool:
    """Whether a plan aggregates its input in a way that the order of the rows cannot change.

    If the input ``is_ordered``, users can also rely on the order of groups, the rounding of a sum,
    and the choice among equal minima or maxima. In that case, only an ungrouped count qualifies.
    """
    for at, operator in enumerate(plan, 1):
        if isinstance(operator, Grouping) and not is_random(tuple(plan[:at])):
            names = {v.name for _, v in operator.aggregates if isinstance(v, s.FunctionCall)}
            if is_ordered:
                return not operator.keys and names <= {"count"}
            return all(definition_of(name).ignores_order for name in names)
        if not isinstance(operator, (Projecting, Selection)):
            break
    return False
