"""What no later clause reads is not built.

    WITH a, count(*) AS n, collect(b) AS l RETURN n     WITH a, count(*) AS n RETURN n
    WITH a, collect(b) AS l RETURN size(l)              WITH a, count(b) AS l RETURN l
    WITH a ORDER BY a.k RETURN count(*)                 WITH a RETURN count(*)
    WITH collect(b) AS l UNWIND l AS c RETURN c         WITH b AS c WHERE c IS NOT NULL RETURN c
    MATCH (a)-[r*2]->(b) RETURN b                       MATCH (a)-[*2]->(b) RETURN b

The pass goes from the last clause to the first, with the names that are *live*: read later.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.failures import type_of
from rayft.graph.cypher.algebra.relations import (
    Operation,
    Relation,
    groups,
    is_map,
    items_of,
    projecting,
)
from rayft.graph.cypher.algebra.types import ENTITIES
from rayft.graph.cypher.planner.logical.expressions import counted
from rayft.graph.cypher.planner.logical.names import mentioned, replaced, substituted
from rayft.graph.cypher.syntax.trees import aggregates, bound_variables, is_aggregate
from rayft.graph.cypher.syntax.variables import Names, descendants, free_variables, takes_all

__all__ = ["demanded"]

# A list is followed through so many clauses, so that planning takes linear time.
_DISTANCE_MAX = 8
_PROJECTIONS = (s.Return, s.With)


def demanded(operations: Sequence[Operation]) -> list[Any]:
    """The clauses without what nobody reads."""
    later: list[Any] = []
    lives = [frozenset(operations[-1].after.columns)]  # before each of the later clauses
    for at, (clause, before, _) in reversed([*enumerate(operations)]):
        if isinstance(clause, s.With) and later:
            if unwound := _unwound(operations[: at + 1], later, lives[1]):
                clause, later, lives = unwound, later[1:], lives[1:]
            clause = _without_idle_parts(clause, later[0], lives[0], before)
            for item in clause.projection.items:
                clause, *later = _with_size(item, [clause, *later], before) or [clause, *later]
        elif isinstance(clause, s.Match):
            clause = _without_idle_names(clause, lives[0].union(before.columns))
        later.insert(0, clause)
        lives.insert(0, _live_before(clause, lives[0], before) if at else frozenset())
    return later


def _live_before(clause: Any, live: Names, before: Relation) -> Names:
    hands_on = isinstance(clause, s.With) and clause.projection.star and is_map(clause.projection)
    if takes_all((clause.projection.items, clause.where) if hands_on else clause):
        return frozenset(before.columns)
    is_new_scope = isinstance(clause, _PROJECTIONS) and not hands_on
    return mentioned(clause).union(before.imported, () if is_new_scope else live)


def _ignores_order(clause: Any, *tolerated: str) -> bool:
    """Whether a clause aggregates all rows to one in a way that their order cannot change."""
    if not isinstance(clause, _PROJECTIONS) or clause.projection.star or is_random(clause):
        return False
    values = [item.expression for item in clause.projection.items]
    names = {getattr(n, "name", "count") for n in descendants(tuple(values)) if is_aggregate(n)}
    return all(map(aggregates, values)) and set() < names <= {"count", *tolerated}


def _without_idle_parts(clause: s.With, following: Any, live: Names, before: Relation) -> s.With:
    shape, types = clause.projection, before.columns
    if shape.order_by and not (shape.skip or shape.limit) and _ignores_order(following):
        order = substituted(shape.order_by, items_of(shape, before))
        is_total = order and all(type_of(each.expression, types) for each in order)
        if is_total and groups(shape) == groups(unsorted := replace(shape, order_by=())):
            clause, shape = replace(clause, projection=unsorted), unsorted
    own = shape.order_by, clause.where
    idle = [i for i in shape.items if i.name not in live and type_of(i.expression, types)]
    if not idle or shape.distinct or takes_all(own):
        return clause
    read, parts, is_grouped = mentioned(own), descendants(own), groups(shape)
    idle = [i for i in idle if i.name not in read and i.expression not in parts]
    idle = [i for i in idle if aggregates(i.expression) == is_grouped]
    idle = [i for i in idle if not (shape.star and i.name in types)]
    if is_grouped and before.imported:  # an imported variable beside an aggregate is a key
        idle = [i for i in idle if is_aggregate(i.expression)]
    kept = tuple(item for item in shape.items if item not in idle)
    if is_grouped and not groups(replace(shape, items=kept)):
        kept += (replace(idle[0], expression=s.CountStar()),)
    return clause if kept == shape.items else replace(clause, projection=replace(shape, items=kept))


def _without_idle_names(match: s.Match, live: Names) -> s.Match:
    """A MATCH without the names of its unread lists of a fixed length."""
    for path in match.patterns:
        for step in path.singles:
            hops, name = step.hops, step.variable
            if hops and hops[0] and hops[0] == hops[1] and name is not None and name not in live:
                bare = replaced(match, {step: replace(step, variable=None)})
                match = match if name in mentioned(bare) or takes_all(bare) else bare
    return match


def _is_collected(value: s.Expression) -> bool:
    return isinstance(value, s.FunctionCall) and value.name == "collect"


def _unwound(done: Sequence[Operation], later: Sequence[Any], live: Names) -> s.With | None:
    """One clause in place of a ``collect`` and its UNWIND. ``live``: the names behind both."""
    *earlier, (clause, before, _) = done
    unwind, shape = later[0], clause.projection
    if not isinstance(unwind, s.Unwind) or not isinstance(unwind.source, s.Variable):
        return None
    keys, name = items_of(shape, before), unwind.source.name
    listed: Any = keys.pop(name, None)
    if not _is_collected(listed) or name in live or len(later) < 2 or unwind.variable in keys:
        return None
    is_plain = not (clause.where or shape.order_by or shape.skip or shape.limit)
    if not is_plain or not type_of(listed, before.columns):
        return None
    # The rows of a group would come together, and with one of several equal keys, such as 1 or 1.0.
    kinds = {type(key) is s.Variable and before.columns.get(key.name) for key in keys.values()}
    # Matches come in no promised order, so neither is it promised how their sums are rounded.
    sums = ("avg", "sum") if all(type(each.clause) is s.Match for each in earlier) else ()
    if keys and not (kinds <= {*ENTITIES} and _ignores_order(later[1], *sums)):
        return None
    is_there = s.IsNull(s.Variable(unwind.variable), True)
    return projecting(
        keys | {unwind.variable: listed.arguments[0]}, is_there, distinct=listed.distinct
    )


def _with_size(item: s.ProjectionItem, clauses: list[Any], before: Relation) -> list[Any] | None:
    """The clauses with a count in place of an item of the first, if only that is read of a list."""
    first, name, column = clauses[0], item.name, s.Variable(item.name)
    if not _is_collected(item.expression) or name in before.columns:
        return None
    readers: list[Any] = [(first.projection.order_by, first.where)]
    for clause in clauses[1:_DISTANCE_MAX]:
        if isinstance(clause, (s.Match, s.Unwind)):
            readers.append(clause)
            continue
        if not isinstance(clause, _PROJECTIONS):
            return None
        shape = clause.projection
        others = tuple(i for i in shape.items if (i.name, i.expression) != (name, column))
        readers.append((others, shape.order_by, getattr(clause, "where", None)))
        if any(each.name == name for each in others):
            return None
        if not shape.star and others == shape.items:  # the list ends here
            break
        if type(clause) is s.Return or shape.distinct or groups(shape):
            return None
    else:
        return None
    parts = descendants(read := tuple(readers))
    sizes = (n for n in parts if type(n) is s.FunctionCall and n.name == "size")
    size = next((call for call in sizes if free_variables(call) == {name}), None)
    if size is None or name in mentioned(replaced(read, {size: s.Literal(0)})):
        return None
    if any(type(n) is s.Query or name in bound_variables(n) or n == item.expression for n in parts):
        return None
    whole = substituted(size, {name: item.expression})
    if whole is None or aggregates(size) or (count := counted(whole, before.columns)) is None:
        return None
    items = {each: each for each in first.projection.items}  # which do not see the new column
    first = replaced(first, items | {item: replace(item, expression=count), size: column})
    later = replaced(tuple(clauses[1 : len(readers)]), {size: column})
    return [first, *later, *clauses[len(readers) :]]
