"""Predicate pushdown: a predicate moves into the join that finds its variables.

    MATCH p = ... WITH length(p) AS n WHERE n < 3          MATCH p = ... WHERE length(p) < 3
    MATCH (a)-->(b) WITH a, count(b) AS n WHERE a.k = 1    MATCH (a)-->(b) WHERE a.k = 1 WITH ...
    CALL () { ... RETURN a } WITH * WHERE a.k = 1          CALL () { ... WHERE a.k = 1 RETURN a }
    OPTIONAL MATCH (a)-->(b) WITH * WHERE b.k = 1          MATCH (a)-->(b) WHERE b.k = 1
    OPTIONAL MATCH (a)-->(b) WITH * WHERE b IS NULL        WITH * WHERE NOT EXISTS { (a)-->(b) }

In the join an index can answer the predicate, and the operators in between see fewer rows. A
*simple* predicate only compares properties and constants. It moves past every operator that has no
effects and commutes with it. Any other predicate may be costly, and moves only to the nearest join.

A predicate that can raise an error stays in place if moving it would expose it to additional rows.
The join then gets a copy, ``TRY predicate``, which keeps the rows for which an error occurs.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.failures import match_can_fail, predicate_can_fail
from rayft.graph.cypher.algebra.types import (
    COMPARISONS,
    JUNCTIONS,
    Types,
    is_constant,
    pattern_types,
)
from rayft.graph.cypher.binder.canonical import Canonicalizer
from rayft.graph.cypher.binder.substitution import inlined
from rayft.graph.cypher.planner.logical.operators import (
    Deduplication,
    DependentJoin,
    Grouping,
    LogicalOperator,
    Ordering,
    PatternJoin,
    Projecting,
    RecursiveJoin,
    Selection,
    Unnest,
    computed,
)
from rayft.graph.cypher.syntax.kinds import ENTITIES
from rayft.graph.cypher.syntax.trees import conjuncts, names_of_path
from rayft.graph.cypher.syntax.variables import (
    Names,
    all_of,
    derived_name,
    descendants,
    free_variables,
    has_pattern,
    rename_variables,
)

_Plan = list[LogicalOperator]

# A predicate moves past at most this many operators, so that planning takes linear time.
_DISTANCE_MAX = 64  # tuning only; tests vary it from 8 to 1
# The maximum number of syntax nodes by which inlining one projection may enlarge a predicate.
# Without a limit, each projection could double its size.
_GROWTH_MAX = 100  # tuning only; tests vary it from 16 to 0


class _Stop(NamedTuple):
    """A place to which a predicate could move: ``test`` is its form after operator number ``at``.

    ``is_near`` says that only projections, sorts and selections lie between that operator and the
    predicate's own place. ``same_rows`` says that none of them drops a row.
    """

    at: int
    test: s.Expression
    is_near: bool
    same_rows: bool


def push_down_predicates(plan: _Plan, types: Types) -> _Plan:
    """Move each predicate into the earliest join that can test it."""
    done: _Plan = []
    for operator in plan:
        _append(done, operator, types)
    return done


def _append(done: _Plan, operator: LogicalOperator, types: Types) -> None:
    """Add an operator to a plan, after pushing its predicates into that plan."""
    # The predicates that stay in the operator.
    kept: list[s.Expression] = []
    if isinstance(operator, Selection):
        # A selection with a random predicate or an assertion gives up only its simple predicates.
        is_pinned = operator.needs_all_rows
        for test in operator.predicates:
            may_move = not is_pinned or (is_simple(test) and not operator.has_state)
            if not (may_move and _push(done, _Stop(len(done) - 1, test, True, not kept), types)):
                kept.append(test)
        # A ``TRY`` copy that found no join is useless, because its original is still tested.
        kept = [test for test in kept if not _is_copy(test)]
        done += [Selection(tuple(kept))] if kept else []
    elif done and isinstance(operator, PatternJoin) and not operator.optional:
        done[-1] = _with_ends_narrowed(done[-1], operator, types)
        for test in operator.predicates:
            # A predicate that reads none of this join's new variables can move to an earlier join.
            is_early = operator.binds.isdisjoint(free_variables(test)) and is_simple(test)
            may_move = is_early and not operator.has_state
            if not (may_move and _push(done, _Stop(len(done) - 1, test, False, False), types)):
                kept.append(test)
        is_same = len(kept) == len(operator.predicates)
        done.append(operator if is_same else replace(operator, predicates=tuple(kept)))
    else:
        done.append(operator)


def _push(done: _Plan, start: _Stop, types: Types) -> bool:
    """Push a predicate into the earliest join that accepts it.

    Returns True if the predicate has moved, and False if the caller must still test it.
    """
    for at, test, is_near, same_rows in reversed([*_stops(done, start, types)]):
        target = done[at]
        if not isinstance(target, (DependentJoin, PatternJoin)):
            continue
        is_fallible = predicate_can_fail(test, types)
        if is_fallible and _must_stay(test, types):
            continue
        # At that place the predicate would see more rows, and could fail for one of them.
        is_copy = is_fallible and not same_rows
        if is_copy and (has_pattern(test) or not free_variables(test)):
            continue
        added = tuple(s.Unary("TRY", each) if is_copy else each for each in conjuncts(test))
        if isinstance(target, DependentJoin):
            replacement = _into_subquery(target, added)
        elif is_near or not free_variables(test).isdisjoint(pattern_types(target.patterns)):
            replacement = _into_join(target, test, added, types)
        else:
            continue
        if replacement:
            later = done[at + 1 :]
            del done[at:]
            # The optional join became a NOT EXISTS filter, which may be pushed down further.
            if isinstance(replacement[0], Selection):
                _append(done, replacement.pop(0), types)
            done += replacement + later
            return not is_copy
    return False


def _stops(done: _Plan, start: _Stop, types: Types) -> Iterator[_Stop]:
    """Yield the places at which a predicate could be tested, from the latest to the earliest."""
    _, test, is_near, same_rows = start
    for at in range(start.at, max(start.at - _DISTANCE_MAX, -1), -1):
        operator = done[at]
        if operator.has_effects:
            return
        # A simple predicate stops only at an operator with state. Any other one stops beyond the
        # nearest join, and at an operator that must see all rows.
        if operator.has_state if is_simple(test) else not is_near or operator.needs_all_rows:
            return
        # Stop at another selection if the predicate is complex and can fail. Only inlining a
        # constant could make it movable, and searching further for one would take quadratic time in
        # a chain of WITH ... WHERE.
        if isinstance(operator, Selection) and _must_stay(test, types):
            return
        yield _Stop(at, test, is_near, same_rows)
        if (below := _below(operator, test)) is None:
            return
        test = below
        same_rows = same_rows and isinstance(operator, (Ordering, Projecting))
        is_near = is_near and isinstance(operator, (Ordering, Projecting, Selection))


def _must_stay(test: s.Expression, types: Types) -> bool:
    """Whether a predicate cannot move into a join, because it is not simple and may fail."""
    return not is_simple(test) and predicate_can_fail(test, types, by_row=True)


def _is_copy(test: s.Expression) -> bool:
    return isinstance(test, s.Unary) and test.operator == "TRY"


def _below(operator: LogicalOperator, test: s.Expression) -> s.Expression | None:
    """Rewrite a predicate for an operator's input. Return None if it cannot move below it."""
    names = free_variables(test)
    match operator:
        case Grouping(keys, aggregates) if not keys or not names.isdisjoint(dict(aggregates)):
            return None
        case Projecting(items) | Grouping(items):
            values = {name: value for name, value in computed(items).items() if name in names}
            return _with_values(test, values) if values else test
        case PatternJoin() | DependentJoin():
            return test if names.isdisjoint(operator.binds) else None
        case Unnest(_, variable):
            return None if variable in names else test
        case Deduplication() | Ordering() | Selection():
            return test
    return None


def _with_values(test: s.Expression, values: dict[str, s.Expression]) -> s.Expression | None:
    """Inline a projection's ``values`` into a predicate; None if that is unsafe or too large."""
    expressions = tuple(values.values())
    rewritten = (
        None if has_pattern(expressions) or is_random(expressions) else inlined(test, values)
    )
    if rewritten is None or len(descendants(rewritten)) > len(descendants(test)) + _GROWTH_MAX:
        return None
    return Canonicalizer({}, {}).of(rewritten) if isinstance(rewritten, s.Unary) else rewritten


def is_simple(test: s.Expression) -> bool:
    """Whether a predicate only compares variables, their labels and properties, and constants."""
    match test:
        case s.Unary("NOT" | "TRY", operand):
            return is_simple(operand)
        case s.Binary(operator, left, right) if operator in JUNCTIONS:
            return is_simple(left) and is_simple(right)
        case s.Binary(operator, left, right) if operator in COMPARISONS:
            return _is_simple_operand(left) and _is_simple_operand(right)
        case s.Comparison(operands):
            return all(map(_is_simple_operand, operands))
        case s.HasLabels(operand) | s.IsNull(operand):
            return _is_simple_operand(operand)
    return False


def _is_simple_operand(value: s.Expression) -> bool:
    subject = value.subject if isinstance(value, s.Property) else value
    return isinstance(subject, s.Variable) or is_constant(value)


# --------------------------------------------------------------------------- targets


def _into_subquery(join: DependentJoin, tests: tuple[s.Expression, ...]) -> _Plan:
    """Append predicates to each branch of a subquery, whose own pushdown moves them further."""
    if join.optional or has_pattern(tests) or not set() < free_variables(tests) <= join.binds:
        return []
    branches = [replace(b, operators=(*b.operators, Selection(tests))) for b in join.branches]
    return [replace(join, branches=tuple(branches))]


def _into_join(
    join: PatternJoin, test: s.Expression, added: tuple[s.Expression, ...], types: Types
) -> _Plan:
    """Push the predicate ``test`` into a join. ``added`` are the predicates that the join gets.

    Returns the operators that replace the join, or [] if the predicate cannot move there.
    """
    for path in join.patterns:
        # A predicate on the path of shortestPath() would decide which path is the shortest.
        if path.shortest and (free_variables(test) & names_of_path(path) or not is_simple(test)):
            return []
        # Inside a pattern with relationships, a subquery might run for far more rows.
        if path.relationships and has_pattern(test):
            return []
    if join.optional and match_can_fail(join.patterns, join.match.where, types):
        return []
    # ``b IS NOT NULL`` makes an optional join an inner one, and ``b IS NULL`` an anti-join.
    match test:
        case s.IsNull(s.Variable(name), negated) if (
            name in join.binds and types.get(name) in ENTITIES
        ):
            if negated:
                return [replace(join, optional=False)]
            if join.optional:
                has_no_match = s.Unary(
                    "NOT", _existence(join.patterns, join.match.where, join.binds)
                )
                new = [each for each in pattern_types(join.patterns) if each in join.binds]
                return [
                    Selection((has_no_match,)),
                    Projecting(tuple((n, s.Literal(None)) for n in new)),
                ]
    # Any other predicate can enter an optional join only if it drops the rows without a match.
    if join.optional and not _rejects_nulls(test, join.binds):
        return []
    return [replace(join, predicates=join.predicates + added, optional=False)]


def _existence(
    patterns: tuple[s.PathPattern, ...], where: s.Expression | None, own: Names
) -> s.Expression:
    """Build ``EXISTS { patterns WHERE where }``, with new names for the variables ``own``."""
    test = s.PatternPredicate(patterns, where, "subquery")
    return rename_variables(test, {name: derived_name(name, 0) for name in own})


def _rejects_nulls(test: s.Expression, names: Names) -> bool:
    """Whether a predicate rejects every row in which all variables in ``names`` are null."""
    match test:
        case s.Binary("AND" | "OR" as operator, left, right):
            sides = [_rejects_nulls(side, names) for side in (left, right)]
            return any(sides) if operator == "AND" else all(sides)
        case s.Binary(_, left, right):
            return _is_null(left, names) or _is_null(right, names)
        case s.IsNull(value, True) | s.HasLabels(value):
            return _is_null(value, names)
    return _is_null(test, names)


def _is_null(value: s.Expression, names: Names) -> bool:
    """Whether a value is one of the variables ``names``, or a property of one."""
    subject = value.subject if isinstance(value, s.Property) else value
    return isinstance(subject, s.Variable) and subject.name in names


def _with_ends_narrowed(
    search: LogicalOperator, join: PatternJoin, types: Types
) -> LogicalOperator:
    """Filter the end nodes of a path search by the next join's pattern, added as an EXISTS.

    A selector such as SHORTEST runs a search for each candidate end node, so this saves searches.
    """
    if not isinstance(search, RecursiveJoin) or search.optional or not search.selected_path:
        return search
    selected = search.selected_path
    tests = search.predicates
    ends = selected.nodes[0], selected.nodes[-1]
    open_ends = {end.variable for end in ends if end.properties is None}
    inside = free_variables(search.patterns) - {end.variable for end in ends} | {selected.variable}
    for path in join.patterns:
        names = free_variables(path)
        own_types = pattern_types((path,))
        is_fixed = path.singles and not any(step.hops for step in path.singles)
        # Use only a fixed-length path that shares an open end, and reads nothing inside the search.
        if not is_fixed or not names & open_ends or names & inside or not names <= own_types.keys():
            continue
        if not match_can_fail((path,), None, own_types):
            path_tests = [t for t in join.predicates if free_variables(t) <= names and is_simple(t)]
            where = all_of(
                s.Unary("TRY", t) if predicate_can_fail(t, types) else t for t in path_tests
            )
            tests += (_existence((replace(path, variable=None),), where, join.binds),)
    return replace(search, predicates=tests)
