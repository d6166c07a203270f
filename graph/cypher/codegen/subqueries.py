"""Generates the code for OPTIONAL MATCH, subqueries, joins and UNION.

An inner plan's code is nested in the loops of the outer plan, so it can read the outer row.

Most functions here are *producers*: context managers that append the loops of a plan node to the
``Generator`` ``g``, and yield the variables of its row (``generator.py``).

``Enclosing(row, stops)`` gives an inner plan its outer row, and the conditions under which its
loops end early. For example, ``EXISTS { ... }`` sets a flag at its first row, and that flag is the
stop condition. ``PRODUCERS`` maps each plan node to its function.
"""

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import writes
from rayft.graph.cypher.codegen.embedded import embedded
from rayft.graph.cypher.codegen.expressions import evaluate_boxed
from rayft.graph.cypher.codegen.generator import Buffer, Enclosing, Generator, Row, Value
from rayft.graph.cypher.codegen.scans import scan_by_value
from rayft.graph.cypher.codegen.source import NotGeneratedError, tuple_of
from rayft.graph.cypher.expressions.expressions import is_element_id
from rayft.graph.cypher.syntax import Expression
from rayft.graph.values.references import Work
from rayft.graph.values.semantics import equals, group_key
from rayft.graph.values.vector import Kind


@contextmanager
def _rows_or_nulls(
    g: Generator, inner: p.Plan, argument: Row, names: Iterable[str], stops: tuple[str, ...]
) -> Iterator[Row]:
    """Generate a loop over the rows of ``inner``, or over one row of nulls if it has none.

    Only the columns ``names`` are kept.
    """
    inner_rows = g.assign("[]")
    with g.rows(inner, Enclosing(argument)) as row:
        added = {name: row[name] for name in names}
        g.line(f"{inner_rows}.append({tuple_of(value.code for value in added.values())})")
    output_row = {name: Value(g.local(), value.kind) for name, value in added.items()}
    nulls = g.constant(((None,) * len(output_row),))
    with g.loop(
        tuple_of(value.code for value in output_row.values()), f"{inner_rows} or {nulls}", stops
    ):
        yield output_row


@contextmanager
def _optional(g: Generator, plan: p.Optional, enclosing: Enclosing) -> Iterator[Row]:
    names = [name for name, _ in plan.nulls]
    with (
        g.rows(plan.input, enclosing) as row,
        _rows_or_nulls(g, plan.inner, row, names, enclosing.stops) as found,
    ):
        yield {**row, **found}


def _exists(g: Generator, inner: p.Plan, argument: Row) -> str:
    """Generate code that runs ``inner`` up to its first row. Return the boolean's variable."""
    has_row = g.assign("False")
    with g.rows(inner, Enclosing(argument, (has_row,))):
        g.line(f"{has_row} = True")
    return has_row


@contextmanager
def _semi_apply(g: Generator, plan: p.SemiApply, enclosing: Enclosing) -> Iterator[Row]:
    """Generate a filter on whether the inner plan has a row."""
    with g.rows(plan.input, enclosing) as row:
        has_row = _exists(g, plan.inner, row)
        with g.where(f"not {has_row}" if plan.negated else has_row):
            yield row


@contextmanager
def _roll_up(g: Generator, plan: p.RollUp, enclosing: Enclosing) -> Iterator[Row]:
    """Generate a column that sums up the inner plan's rows: as EXISTS, a count or a list."""
    with g.rows(plan.input, enclosing) as row:
        if plan.mode == "exists":
            value = Value(_exists(g, plan.inner, row), Kind.BOOL, nullable=False)
        else:
            value = Value(g.assign("0" if plan.mode == "count" else "[]"), nullable=False)
            with g.rows(plan.inner, Enclosing(row)) as inner:
                if plan.mode == "count":
                    g.line(f"{value.code} += {1 if plan.value is None else inner[plan.value].code}")
                else:
                    assert plan.value is not None
                    g.line(f"{value.code}.append({g.boxed(inner[plan.value])})")
        yield {**row, plan.name: value}


@contextmanager
def _inner_rows(
    g: Generator, plan: p.CountMatches | p.KeepOrder, enclosing: Enclosing
) -> Iterator[Row]:
    """List the inner plan's rows. For a generated function's few, that is faster than counting."""
    with (
        g.rows(plan.input, enclosing) as row,
        g.rows(plan.inner, Enclosing(row, enclosing.stops)) as found,
    ):
        yield found


@contextmanager
def _memoize(g: Generator, plan: p.Memoize, enclosing: Enclosing) -> Iterator[Row]:
    """Run the inner plan for each row. A generated function has too few rows to need a cache."""
    with (
        g.rows(plan.input, enclosing) as row,
        g.rows(plan.inner, Enclosing(row, enclosing.stops)) as found,
    ):
        yield {**row, **{name: found[name] for name in plan.names}}


def _apply(g: Generator, plan: p.Apply, enclosing: Enclosing) -> AbstractContextManager[Row]:
    return (_writing_apply if plan.writes else _reading_apply)(g, plan, enclosing)


@contextmanager
def _reading_apply(g: Generator, plan: p.Apply, enclosing: Enclosing) -> Iterator[Row]:
    with (
        g.rows(plan.input, enclosing) as row,
        _join_inner_plan(g, plan, row, enclosing.stops) as found,
    ):
        yield found


@contextmanager
def _writing_apply(g: Generator, plan: p.Apply, enclosing: Enclosing) -> Iterator[Row]:
    """Generate a subquery that writes, after all earlier clauses and before all later ones."""
    before = g.collected(plan.input, enclosing)
    after = Buffer(g, enclosing)
    was_waiting = g.results_wait
    g.results_wait = True
    with before.rows() as row, _join_inner_plan(g, plan, row, ()) as found:
        after.append(found)
    g.results_wait = was_waiting
    with after.rows(enclosing.stops) as row:
        yield row


@contextmanager
def _join_inner_plan(
    g: Generator, plan: p.Apply, row: Row, stops: tuple[str, ...]
) -> Iterator[Row]:
    """Generate an inner plan, and yield the outer row joined with each of its rows."""
    argument = {name: row[name] for name in plan.imports}
    names = [name for name, _ in plan.names]
    # A unit subquery has no RETURN. It runs for its writes, and the outer row continues once.
    if plan.unit:
        with g.rows(plan.inner, Enclosing(argument)):
            pass
        yield row
    elif plan.optional:
        with _rows_or_nulls(g, plan.inner, argument, names, stops) as found:
            yield {**row, **found}
    else:
        with g.rows(plan.inner, Enclosing(argument, stops)) as found:
            yield {**row, **{name: found[name] for name in names}}


@contextmanager
def _cartesian(g: Generator, plan: p.Cartesian, enclosing: Enclosing) -> Iterator[Row]:
    """Generate a Cartesian product.

    The right side is computed when the first left row arrives, so it sees all earlier writes.
    """
    is_collected = g.assign("False")
    with g.rows(plan.input, enclosing) as row:
        with g.where(f"not {is_collected}"):
            right = g.collected(plan.right, Enclosing({}))
            g.line(f"{is_collected} = True")
        with right.rows(enclosing.stops) as right_row:
            yield {**row, **right_row}


def _hash_join(g: Generator, plan: p.HashJoin, enclosing: Enclosing) -> AbstractContextManager[Row]:
    by_element_id = any(map(is_element_id, (*plan.left_keys, *plan.right_keys)))
    if by_element_id:
        return embedded(g, plan, enclosing)
    return scan_by_value(g, plan, enclosing) or _join_by_values(g, plan, enclosing)


@contextmanager
def _join_by_values(g: Generator, plan: p.HashJoin, enclosing: Enclosing) -> Iterator[Row]:
    """Generate a hash join. Its table is built when the first left row arrives."""
    table = g.assign("None")
    with g.rows(plan.input, enclosing) as row:
        with g.where(f"{table} is None"):
            g.line(f"{table} = {{}}")
            right = Buffer(g, Enclosing({}))
            with g.rows(plan.right, Enclosing({})) as build_row:
                right.append(build_row)
                key = _join_key(g, plan.right_keys, build_row)
                g.line(f"{table}.setdefault({key}, []).append({right.name}[-1])")
            # The key None stands for values with null or NaN, which equal nothing.
            g.line(f"{table}.pop(None, None)")
        matches = f"{table}.get({_join_key(g, plan.left_keys, row)}, ())"
        with right.rows(enclosing.stops, matches) as right_row:
            yield {**row, **right_row}


def _join_key(g: Generator, keys: tuple[Expression, ...], row: Row) -> str:
    values = ", ".join([evaluate_boxed(g, key, row) for key in keys])
    return g.call(_key_of_equals, f"[{values}]", "run.work")


def _key_of_equals(values: list[Any], work: Work) -> Any:
    """A hash key that is equal where ``=`` is true; None if the values contain null or NaN."""
    return group_key(values, work) if equals(values, values, work) else None


@contextmanager
def _union(g: Generator, plan: p.Union, enclosing: Enclosing) -> Iterator[Row]:
    if writes(plan) and not g.results_wait:
        raise NotGeneratedError(
            "a later part of this UNION could change the nodes that an earlier part returns"
        )
    all_rows = g.assign("[]")
    for part in plan.parts:
        with g.rows(part, enclosing.to_the_end) as row:
            g.line(f"{all_rows}.append({tuple_of(g.boxed(row[name]) for name in plan.names)})")
    output_row = {name: Value(g.local()) for name in plan.names}
    with g.loop(tuple_of(value.code for value in output_row.values()), all_rows, enclosing.stops):
        yield output_row


PRODUCERS = {
    p.Optional: _optional,
    p.KeepOrder: _inner_rows,
    p.SemiApply: _semi_apply,
    p.RollUp: _roll_up,
    p.CountMatches: _inner_rows,
    p.Memoize: _memoize,
    p.Apply: _apply,
    p.Cartesian: _cartesian,
    p.HashJoin: _hash_join,
    p.Union: _union,
}
