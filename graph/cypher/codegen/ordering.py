"""Generates the code for ORDER BY, with or without LIMIT.

Rows are collected and sorted by Python's stable sort, one key after another. A plan computes its
RETURN items before it sorts, though a LIMIT then drops most of them. Items that only read
properties cannot fail, so they are *deferred*: computed for the rows that are left.

For example, ``RETURN n.name, n.age ORDER BY n.age LIMIT 3`` reads the name of only three nodes.
``_ordered`` appends the code to the ``Generator`` ``g`` (``generator.py``). ``_is_past_limit`` and
``_sort`` are called by that code. A ``Top`` is a sort with a LIMIT.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from math import isnan
from operator import itemgetter
from types import NoneType
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.failures import can_fail
from rayft.graph.cypher.codegen.expressions import evaluate
from rayft.graph.cypher.codegen.generator import ENTITIES, Buffer, Enclosing, Generator, Row
from rayft.graph.cypher.codegen.rows import row_count
from rayft.graph.cypher.syntax import Expression, Literal, MapProjection, Property, Variable
from rayft.graph.cypher.syntax.kinds import NODE
from rayft.graph.cypher.syntax.trees import variables_in, walk
from rayft.graph.values.references import Work
from rayft.graph.values.semantics import order_key

_FLOATS = {float}
# Python sorts a column as Cypher does if it has only integers, or only strings.
_ORDERED_ALIKE = ({int}, {str})


@dataclass(frozen=True, slots=True)
class _Deferred:
    """An expression that has not been computed, and the columns that it reads."""

    expression: Expression
    row: Row


@contextmanager
def _ordered(g: Generator, plan: p.Sort | p.Top, enclosing: Enclosing) -> Iterator[Row]:
    """Generate a sort. The variables ``window``, ``wanted`` and ``done`` hold Python code."""
    window = wanted = ""
    if isinstance(plan, p.Top):
        skip = "0" if plan.skip is None else row_count(g, plan.skip)
        wanted = f"{skip} + {row_count(g, plan.limit)}"
        window = f"[{skip}:{wanted}]"
    # If the input is sorted by the first keys, it can stop once they change after enough rows.
    presorted = plan.items[: plan.presorted] if isinstance(plan, p.Top) else ()
    done = g.assign("False") if presorted else ""
    inner = enclosing.to_the_end.until(done) if presorted else enclosing.to_the_end
    # Under a LIMIT, generate the projections below the sort here, so that items can be deferred.
    projections: list[p.Extend | p.Project | p.Prune] = []
    source = plan.input
    while window and isinstance(source, (p.Extend, p.Project, p.Prune)):
        projections.insert(0, source)
        source = source.input
    buffer = Buffer(g, enclosing)
    with g.rows(source, inner) as row:
        row, deferred = _apply_projections(g, projections, row)
        _compute_deferred(g, [name for name, _ in plan.items], row, deferred)
        # Also buffer the values that the deferred items read. Their names begin with "@@", so they
        # cannot collide with the name of a column.
        deferred_inputs = {
            f"@@{v.code}": v for item in deferred.values() for v in item.row.values()
        }
        buffer.append({**row, **deferred_inputs})
        if presorted:
            presorted_places = g.constant(
                tuple({buffer.place_of(name) for name, _ in presorted} - {None})
            )
            g.line(f"{done} = {g.call(_is_past_limit, buffer.name, presorted_places, wanted)}")
    # A key from the outer row has no place in the buffer. It is equal in all rows, so skip it.
    places = [(buffer.place_of(name), descending) for name, descending in plan.items]
    keys = tuple([key for key in reversed(places) if key[0] is not None])
    g.line(g.call(_sort, buffer.name, g.constant(keys), "run.work"))
    with buffer.rows(enclosing.stops, buffer.name + window) as sorted_row:
        output_row = {name: sorted_row[name] for name in row}
        for name, item in deferred.items():
            columns = {
                variable: sorted_row[f"@@{value.code}"] for variable, value in item.row.items()
            }
            output_row[name] = evaluate(g, item.expression, columns)
        yield output_row


def _apply_projections(
    g: Generator, projections: list[p.Extend | p.Project | p.Prune], row: Row
) -> tuple[Row, dict[str, _Deferred]]:
    """Apply projections to a row, and return its computed and its deferred columns."""
    row = dict(row)
    deferred: dict[str, _Deferred] = {}
    for step in projections:
        if isinstance(step, p.Prune):
            row = {name: value for name, value in row.items() if name in step.names}
            deferred = {name: item for name, item in deferred.items() if name in step.names}
            continue
        computed: Row = {}
        still_deferred: dict[str, _Deferred] = {}
        for name, item in step.items:
            if isinstance(item, Variable) and item.name in deferred:
                still_deferred[name] = deferred[item.name]
                continue
            if (member := _member_of_deferred(item, deferred)) is not None:
                still_deferred[name] = member
                continue
            names = sorted(variables_in(item))
            _compute_deferred(g, names, row, deferred)
            if not isinstance(item, Variable) and _may_defer(item, row):
                still_deferred[name] = _Deferred(
                    item, {variable: row[variable] for variable in names}
                )
            else:
                computed[name] = evaluate(g, item, row)
        # An ``Extend`` also keeps the earlier columns, computed or deferred.
        if isinstance(step, p.Extend):
            computed = {
                **{name: value for name, value in row.items() if name not in still_deferred},
                **computed,
            }
            still_deferred = {
                **{name: item for name, item in deferred.items() if name not in computed},
                **still_deferred,
            }
        row = computed
        deferred = still_deferred
    return row, deferred


def _member_of_deferred(item: Expression, deferred: dict[str, _Deferred]) -> _Deferred | None:
    """Rewrite ``m.key`` of a deferred map projection ``m`` to read the property directly."""
    if not isinstance(item, Property) or not isinstance(item.subject, Variable):
        return None
    deferred_map = deferred.get(item.subject.name)
    if deferred_map is None or not isinstance(deferred_map.expression, MapProjection):
        return None
    values = [value for key, value in deferred_map.expression.items if key in (item.key, "*")]
    # The items ``.key`` and ``.*`` have the value None. Any other value is an expression.
    if item.key == "*" or any(value is not None for value in values):
        return None
    member = Property(deferred_map.expression.subject, item.key) if values else Literal(None)
    return _Deferred(member, deferred_map.row)


def _compute_deferred(
    g: Generator, names: Iterable[str], row: Row, deferred: dict[str, _Deferred]
) -> None:
    """Generate code for the deferred columns among ``names``, and move them into the row."""
    for name in names:
        if name in deferred:
            item = deferred.pop(name)
            row[name] = evaluate(g, item.expression, item.row)


def _may_defer(expression: Expression, row: Row) -> bool:
    """Whether an item only reads properties of entities, which cannot fail."""
    entities = {name: NODE for name, value in row.items() if value.kind in ENTITIES}
    is_read = all(isinstance(n, (MapProjection, Property, Variable)) for n in walk(expression))
    return is_read and not can_fail(expression, entities)


def _is_past_limit(rows: list[tuple[Any, ...]], presorted: tuple[int, ...], wanted: int) -> bool:
    """Whether the last row sorts after the first ``wanted`` rows by the presorted columns."""
    if not wanted or len(rows) <= wanted:
        return not wanted
    return any(
        order_key(rows[-1][place]) != order_key(rows[wanted - 1][place]) for place in presorted
    )


def _sort(rows: list[tuple[Any, ...]], keys: tuple[tuple[int, bool], ...], work: Work) -> None:
    """Sort rows in place by ``keys``, each (position, descending), the least significant first."""
    if len(rows) < 2:
        return
    for place, descending in keys:
        column = itemgetter(place)
        types = set(map(type, map(column, rows)))
        if types == {NoneType}:
            continue
        if types in _ORDERED_ALIKE or (types == _FLOATS and not any(map(isnan, map(column, rows)))):
            rows.sort(key=column, reverse=descending)
        else:
            rows.sort(key=lambda row: order_key(column(row), work), reverse=descending)


PRODUCERS = {p.Sort: _ordered, p.Top: _ordered}
