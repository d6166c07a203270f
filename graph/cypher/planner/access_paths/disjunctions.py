"""Plans an OR as a union of lookups, if each of its branches can use a lookup.

``n.id = $a OR n.code = $b`` takes two lookups. A branch that does not mention the variable, as in
the optional filter ``$id IS NULL OR n.id = $id``, is a *guard*: the access path that would be used
without the OR runs only if the guard is true. The OR itself stays as a filter.
"""

from collections.abc import Callable, Sequence, Set
from dataclasses import replace

from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.plan import HIDDEN, AccessUnion, Argument, Filter
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.planner.access_paths.conditions import Conditions
from rayft.graph.cypher.planner.access_paths.indexes import AccessPath
from rayft.graph.cypher.syntax import Binary, Expression
from rayft.graph.cypher.syntax.trees import conjuncts, junction_operands

# The maximum number of lookups in a union. More take longer to plan and start than most scans.
_BRANCHES_MAX = 256  # tuning only; tests vary it from 2 to 8
# The assumed probability that a guard, such as ``$id IS NULL``, is true.
_GUARD_SHARE = 0.75
# A guarded union is used only if its lookups return at most this fraction of the usual path's rows,
# because a plain scan has other advantages, such as its order.
_GUARDED_SHARE_MAX = 0.1  # tuning only; tests vary it from 1 to 0
# A union's estimate is capped at this fraction of a scan's rows, since its branches may overlap.
_UNION_SHARE_MAX = 0.9

# A function that returns the best access path for a list of predicates.
Access = Callable[[list[Expression]], AccessPath | None]


def union_of(parts: Sequence[AccessPath], *implied: Expression) -> AccessPath:
    """Return the union of several access paths. It consumes a predicate if every part does."""
    first = parts[0]
    leaves = tuple(part.on(Argument()) for part in parts)
    # Unions may be nested, and each needs a column of its own.
    row = f"{HIDDEN}row{first.variable}{sum(len(walk(leaf)) for leaf in leaves)}"
    union = AccessUnion(Argument(), first.variable, leaves, row, first.entity)
    consumed = tuple(test for test in first.consumed if all(part.answers(test) for part in parts))
    rows = sum(part.rows for part in parts)
    seek = all(part.seek for part in parts)
    implied += tuple(test for part in parts for test in (*part.consumed, *part.implied))
    return AccessPath(first.variable, rows, seek, consumed, union, first.entity, implied)


def with_disjunctions(
    wanted: Conditions, best: AccessPath | None, access: Access
) -> AccessPath | None:
    """Return ``best``, or the union for an OR if that has fewer estimated rows."""
    others = [t for t in wanted.tests if not (isinstance(t, Binary) and t.operator == "OR")]
    if len(others) == len(wanted.tests):
        return best
    # The ORs that have guards, each as the lookups of its other branches and its guards.
    guarded: list[tuple[list[AccessPath], list[Expression]]] = []
    for predicate in wanted.tests:
        branches = junction_operands(predicate, "OR")
        if not 2 <= len(branches) <= _BRANCHES_MAX:
            continue
        if _pages_by_key([wanted.given(conjuncts(each)) for each in branches]):
            continue
        guards = [each for each in branches if wanted.knows(each) and not is_random(each)]
        lookup_branches = [each for each in branches if each not in guards]
        ways = [access([*conjuncts(branch), *others]) for branch in lookup_branches]
        lookups = [way for way in ways if way is not None and way.seek]
        if not lookups or len(lookups) < len(lookup_branches):
            continue
        if guards:
            guarded.append((lookups, guards))
            continue
        union = union_of(lookups, predicate)
        if best is not None and not best.seek:
            union = replace(union, rows=min(union.rows, best.rows * _UNION_SHARE_MAX))
        best = union if best is None or union.rows < best.rows else best
    # Each iteration wraps the access path so far. The most selective lookups are added last, so
    # they are outermost, and their guards are tested first at run time.
    for lookups, guards in sorted(guarded, key=lambda each: -union_of(each[0]).rows):
        if best is not None:
            best = _with_guards(best, lookups, guards, wanted.known)
    return best


def _with_guards(
    usual: AccessPath, lookups: list[AccessPath], guards: list[Expression], bound: Set[str]
) -> AccessPath:
    """Unite the lookups with the ``usual`` access path, which then runs only if the guard is true.

    For ``$id IS NULL OR n.id = $id``, the guard is ``$id IS NULL``. Return ``usual`` alone if the
    union is no better.
    """
    if sum(lookup.rows for lookup in lookups) > usual.rows * _GUARDED_SHARE_MAX or len(guards) > 1:
        return usual
    if all(lookup.gives_order for lookup in lookups):  # one ordered scan serves all branches
        return usual
    guarded = usual.on(Filter(Argument(), guards[0], rows=_GUARD_SHARE))
    union = union_of(
        [*lookups, replace(usual, rows=usual.rows * _GUARD_SHARE, leaf=guarded)], *guards
    )
    # A union that depends on the input row would repeat its scan per row, and prevent a hash join.
    return usual if not usual.seek and union.needs(bound) else union


def _pages_by_key(branches: list[Conditions]) -> bool:
    """Whether an OR is a keyset pagination predicate, which a single index range can answer.

    An example is ``n.a > $a OR (n.a = $a AND n.b > $b)``.
    """
    return any(len(each.tests) > 1 for each in branches) and any(
        all(each.on(key, "=", operator[0], f"{operator[0]}=") for each in branches)
        for key, operator in {(c.key, c.operator) for each in branches for c in each.comparisons}
        if key is not None and operator in ("<", "<=", ">", ">=")
    )
