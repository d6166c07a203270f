"""Merges the parts of a pattern that a query spreads over several clauses into one join.

The solver can then begin anywhere in the whole pattern. A rewrite may cause an expression to be
evaluated for different rows, so it applies only if no row can make that expression fail.
"""

from collections.abc import Sequence
from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.failures import can_fail, match_can_fail, predicate_can_fail
from rayft.graph.cypher.algebra.types import Types, is_constant, pattern_types
from rayft.graph.cypher.binder.substitution import inlined
from rayft.graph.cypher.planner.logical.operators import (
    DependentJoin,
    Grouping,
    LogicalOperator,
    MultiJoin,
    PatternJoin,
    Projecting,
    Selection,
    Unnest,
    computed,
    join_with,
)
from rayft.graph.cypher.planner.matching.matches import JoinedMatches, may_join
from rayft.graph.cypher.syntax.kinds import NODE
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of, has_pattern, mentioned

_Plan = list[LogicalOperator]
_GIVEN = (s.Literal, s.Parameter)


def unnest_subqueries(plan: _Plan, types: Types) -> _Plan:
    """Inline a subquery that only matches, filters and projects into the outer pipeline.

    ``CALL (a) { MATCH (a)-->(b) RETURN b.k AS k }`` and ``UNWIND [(a)-->(b) | b.k] AS k`` both
    become ``MATCH (a)-->(b) WITH a, b.k AS k``.
    """
    result: _Plan = []
    for operator in plan:
        body = _body_of(operator)
        is_connected = body and isinstance(body[0], PatternJoin) and _reads_input(body[0])
        if is_connected and all(_is_total_per_row(each, types) for each in body):
            # The empty projection acts like a WITH, which a privilege check may need.
            result += (Projecting(()), *body)
        else:
            result.append(operator)
    return result


def _body_of(operator: LogicalOperator) -> Sequence[LogicalOperator]:
    """Return the operators that could replace a subquery or an UNWIND of a pattern, or ()."""
    match operator:
        case DependentJoin((branch,), optional=False, transactions=None) if branch.columns:
            return branch.operators
        case Unnest(s.PatternComprehension(pattern, where, value), name, new):
            if any(step.hops for step in pattern.relationships):
                return ()  # a path search would interleave the elements of different rows' lists
            return join_with((pattern,), (*conjuncts(where),), new), Projecting(((name, value),))
    return ()


def _reads_input(join: PatternJoin) -> bool:
    """Whether a join's pattern mentions a variable that is bound before it."""
    return not mentioned(join.patterns) <= join.binds


def _is_total_per_row(operator: LogicalOperator, types: Types) -> bool:
    """Whether an operator handles each row by itself, and no row can make it fail."""
    match operator:
        case PatternJoin():
            return not match_can_fail(operator.patterns, operator.match.where, types)
        case Projecting(items):
            return not any(can_fail(value, types, by_row=True) for _, value in items)
        case Selection(predicates):
            return not predicate_can_fail(all_of(predicates), types, by_row=True)
    return False


def inline_constants(plan: _Plan) -> _Plan:
    """Constant propagation: in patterns, replace variables that hold a constant by its value.

    ``WITH $a AS x MATCH (n) WHERE n.k > x`` becomes ``WITH $a AS x MATCH (n) WHERE n.k > $a``.
    """
    result = [*plan]
    constants = dict[str, s.Expression]()
    joins = [at for at, operator in enumerate(plan) if isinstance(operator, PatternJoin)]
    for at, operator in enumerate(plan[: joins[-1] + 1] if joins else ()):
        match operator:
            case Projecting(items) | Grouping(items):
                for name, value in computed(items).items():
                    known = constants.get(value.name) if isinstance(value, s.Variable) else value
                    if known is not None and is_constant(known):
                        constants[name] = known
            case PatternJoin() if constants:
                read = {name: constants[name] for name in operator.reads if name in constants}
                result[at] = inlined(operator, read) or operator
            case _ if constants and operator.has_effects:
                # A parameter may hold a node, so a write may change ``$user.team``.
                constants = {n: v for n, v in constants.items() if isinstance(v, _GIVEN)}
    return result


def unify_nodes(plan: _Plan, types: Types) -> _Plan:
    """Merge two node variables that a predicate requires to be equal.

    ``MATCH (a)-->(b), (c)-->(d) WHERE b = c`` becomes ``MATCH (a)-->(b), (b)-->(d)``,
    followed by ``b AS c``.
    """
    result: _Plan = []
    for operator in plan:
        aliases: _Plan = []
        while isinstance(operator, PatternJoin) and (unified := _unified(operator, types)):
            operator = unified[0]
            aliases.insert(0, unified[1])
        result += (operator, *aliases)
    return result


def _unified(join: PatternJoin, types: Types) -> tuple[PatternJoin, Projecting] | None:
    """Apply the first equality of two nodes that allows it; None if there is none.

    Returns the join without one of the two variables, and the projection that restores it.
    """
    if not join.optional:
        for test in join.predicates:
            ends = equated(test)
            if len(ends) != 2 or any(types.get(name) != NODE for name in ends):
                continue
            # Keep the variable that is bound before the join, if one of them is.
            kept, new = sorted(ends, key=join.binds.__contains__)
            if new in join.binds and not match_can_fail(join.patterns, None, types):
                others = tuple(each for each in join.predicates if each is not test)
                rest = replace(join, predicates=others, binds=join.binds - {new})
                if merged := inlined(rest, {new: s.Variable(kept)}):
                    return merged, Projecting(((new, s.Variable(kept)),))
    return None


def equated(test: s.Expression) -> tuple[str, ...]:
    """Return the variable names in ``a = b`` or ``id(a) = id(b)``; () for other predicates."""
    match test:
        case s.Binary("=", s.Variable(one), s.Variable(other)):
            return (one,) if one == other else (one, other)
        case s.Binary("=", s.FunctionCall(name, (left,)), s.FunctionCall(same, (right,))):
            if name == same and name in ("id", "elementid") and type(left) is s.Variable:
                return equated(s.Binary("=", left, right))
    return ()


def join_across_projections(plan: _Plan, types: Types) -> _Plan:
    """Merge consecutive plain projections, and move a projection between two joins after both.

    ``MATCH (a)-->(b) WITH b AS c MATCH (c)-->(d)`` becomes ``MATCH (a)-->(b) MATCH (b)-->(d) WITH
    b AS c, d``.
    """
    result: _Plan = []
    for operator in plan:
        last = result[-1] if result else None
        if not isinstance(last, Projecting):
            result.append(operator)
        elif merged := _merged(last, operator, types):
            result[-1] = merged
        elif len(result) > 1 and (moved := _moved_before(result[-2], last, operator, types)):
            result.insert(-1, moved)
        else:
            result.append(operator)
    return result


def _is_plain(projection: Projecting, types: Types) -> bool:
    """Whether a projection's items are only variables, properties, literals and parameters."""
    values = tuple(computed(projection.items).values())
    if not all(isinstance(value, (s.Property, s.Variable, *_GIVEN)) for value in values):
        return False
    return _is_total_per_row(projection, types) and not has_pattern(values)


def _merged(lower: Projecting, upper: LogicalOperator, types: Types) -> LogicalOperator | None:
    """Merge a projection into the next operator. Return None if that is not possible."""
    values = computed(lower.items)
    if not values and isinstance(upper, (Grouping, Projecting)):
        return upper
    if isinstance(upper, Grouping) and all(type(v) is s.Variable for v in values.values()):
        return inlined(upper, values)
    if isinstance(upper, Projecting) and _is_plain(lower, types) and _is_plain(upper, types):
        items = dict(inlined(upper.items, values) or ())
        return Projecting(tuple((items | values).items()))
    return None


def _moved_before(
    first: LogicalOperator, between: Projecting, last: LogicalOperator, types: Types
) -> PatternJoin | None:
    """Rewrite ``last`` so that it can run before the projection. Return None if it cannot."""
    if not isinstance(first, PatternJoin) or not isinstance(last, PatternJoin):
        return None
    if not all(may_join(join.match) and _is_total_per_row(join, types) for join in (first, last)):
        return None
    # Nothing is gained if the second pattern shares no variable with the rows before it.
    if pattern_types(last.patterns).keys() <= last.binds or not _is_plain(between, types):
        return None
    return inlined(last, {n: v for n, v in computed(between.items).items() if n in last.reads})


def whole_patterns(plan: _Plan) -> _Plan:
    """Combine consecutive joins that share nodes into one ``MultiJoin``."""
    result: _Plan = []
    # The joins to combine, keyed by the position of the first one in ``result``.
    runs: dict[int, list[PatternJoin]] = {}
    joined = JoinedMatches()
    for before, operator in zip([None, *plan], plan, strict=False):
        if isinstance(before, PatternJoin) and isinstance(operator, PatternJoin):
            joined.add(before.match)
            if joined.are_continued_by(operator.match):
                runs.setdefault(len(result) - 1, [before]).append(operator)
                continue
        result.append(operator)
        joined = JoinedMatches()
    for at, run in runs.items():
        result[at] = MultiJoin(_without_copies(run))
    return result


def _without_copies(run: list[PatternJoin]) -> tuple[PatternJoin, ...]:
    """Remove from each join the ``TRY`` copies that pushdown made of later joins' predicates.

    The joins are now planned together, and the solver itself tests predicates early.
    """
    copies: set[s.Expression] = set()
    joins = []
    for join in reversed(run):
        kept = tuple(test for test in join.predicates if test not in copies)
        joins.append(join if len(kept) == len(join.predicates) else replace(join, predicates=kept))
        copies.update(s.Unary("TRY", test) for test in join.predicates)
    return tuple(reversed(joins))
