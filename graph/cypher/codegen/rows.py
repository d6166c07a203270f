"""Generates Python code for filters, projections, UNWIND, DISTINCT, SKIP and LIMIT.

Each function here is the *producer* of one kind of plan node (``generator.py``). The generated code
handles one row at a time, with the same results as the vectorized operators.

A producer is a context manager. It appends loops and conditions to the ``Generator`` ``g``, and
yields a ``Row``, which maps column names to variables of the generated code. So ``WHERE n.age > 3``
becomes an ``if`` inside the loops of its input, and the next node's code goes inside that ``if``.
``FallbackError`` abandons the run, and leaves the statement to the operators.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.codegen.expressions import condition, evaluate, evaluate_boxed
from rayft.graph.cypher.codegen.generator import ENTITIES, Enclosing, Generator, Row, Value
from rayft.graph.cypher.codegen.patterns import expand_by_value
from rayft.graph.cypher.codegen.run import FallbackError
from rayft.graph.cypher.codegen.scans import scan_by_value
from rayft.graph.cypher.codegen.source import tuple_of
from rayft.graph.cypher.operators.rows import unwound
from rayft.graph.cypher.syntax import Expression, FunctionCall
from rayft.graph.values.semantics import OWN_GROUP_KEYS, group_key
from rayft.graph.values.vector import Kind


@contextmanager
def _argument(g: Generator, plan: p.Argument, enclosing: Enclosing) -> Iterator[Row]:
    yield enclosing.argument


def _filter(g: Generator, plan: p.Filter, enclosing: Enclosing) -> AbstractContextManager[Row]:
    """Generate a filter, or a lookup by value that also replaces the scan or expansion below."""
    by_value = scan_by_value(g, plan, enclosing) or expand_by_value(g, plan, enclosing)
    return by_value or _plain_filter(g, plan, enclosing)


@contextmanager
def _plain_filter(g: Generator, plan: p.Filter, enclosing: Enclosing) -> Iterator[Row]:
    with g.rows(plan.input, enclosing) as row, g.where(condition(g, plan.predicate, row)):
        yield row


@contextmanager
def _projection(g: Generator, plan: p.Extend | p.Project, enclosing: Enclosing) -> Iterator[Row]:
    with g.rows(plan.input, enclosing) as row:
        items = {name: evaluate(g, item, row) for name, item in plan.items}
        yield {**row, **items} if isinstance(plan, p.Extend) else items


@contextmanager
def _prune(g: Generator, plan: p.Prune, enclosing: Enclosing) -> Iterator[Row]:
    with g.rows(plan.input, enclosing) as row:
        yield {name: value for name, value in row.items() if name in plan.names}


@contextmanager
def _recall(g: Generator, plan: p.Recall, enclosing: Enclosing) -> Iterator[Row]:
    """Put columns of the outer row back into the current row."""
    with g.rows(plan.input, enclosing) as row:
        yield {**row, **{name: enclosing.argument[name] for name in plan.names}}


@contextmanager
def _as_entity(g: Generator, plan: p.AsEntity, enclosing: Enclosing) -> Iterator[Row]:
    kind = Kind.NODE if plan.node else Kind.RELATIONSHIP
    with g.rows(plan.input, enclosing) as row:
        yield {**row, plan.variable: g.entity(row[plan.variable], kind)}


@contextmanager
def _unwind(g: Generator, plan: p.Unwind, enclosing: Enclosing) -> Iterator[Row]:
    with g.rows(plan.input, enclosing) as row:
        source = plan.source
        if isinstance(source, FunctionCall) and source.name == "range":
            bounds = [evaluate_boxed(g, bound, row) for bound in source.arguments]
            items = g.assign(g.call(_lazy_range, *bounds))
        else:
            items = g.assign(g.call(unwound, evaluate_boxed(g, source, row)))
        kept = {name: row[name] for name in row if plan.needed is None or name in plan.needed}
        element = g.local()
        with g.loop(element, items, enclosing.stops, sized=items):
            yield {**kept, plan.variable: Value(element)}


def _lazy_range(first: Any, last: Any, step: Any = 1) -> range:
    """Cypher's ``range()`` as a Python range, so that no long list is made."""
    if not step or not all(type(n) is int and abs(n) < 1 << 61 for n in (first, last, step)):
        raise FallbackError
    return range(first, last + (1 if step > 0 else -1), step)


def grouping_key(g: Generator, values: list[Value]) -> str:
    """Generate code that computes a hashable grouping key for ``values``. Return its variable."""
    keys = [
        value.code
        if value.kind in (*ENTITIES, Kind.BOOL)
        else f"{value.code} if type({value.code}) in {g.constant(OWN_GROUP_KEYS)}"
        f" else {g.call(group_key, value.code, 'run.work')}"
        for value in values
    ]
    return g.assign(keys[0] if len(keys) == 1 else tuple_of(keys))


@contextmanager
def _distinct(g: Generator, plan: p.Distinct, enclosing: Enclosing) -> Iterator[Row]:
    seen = g.assign("set()")
    with g.rows(plan.input, enclosing) as row:
        key = grouping_key(g, [row[name] for name in plan.names])
        with g.where(f"{key} not in {seen}"):
            g.line(f"{seen}.add({key})")
            yield {name: row[name] for name in plan.names}


def row_count(g: Generator, expression: Expression) -> str:
    """Generate code for the value of a SKIP or LIMIT, and return its variable."""
    return g.assign(g.call(_checked_row_count, evaluate_boxed(g, expression, {})))


def _checked_row_count(value: Any) -> int:
    if type(value) is not int or value < 0:
        raise FallbackError
    return value


@contextmanager
def _limit(g: Generator, plan: p.Limit, enclosing: Enclosing) -> Iterator[Row]:
    """Generate SKIP and LIMIT as two counters that count down.

    With ``plan.exhaust``, the input has writes, and so must run even for LIMIT 0.
    """
    skip = None if plan.skip is None else row_count(g, plan.skip)
    remaining = None if plan.limit is None else row_count(g, plan.limit)
    has_room = [] if remaining is None else [remaining]
    inner = enclosing if remaining is None else enclosing.until(f"not {remaining}")
    # Stopping early loses no writes, because a write clause finishes before its first output row.
    with g.where(*([] if plan.exhaust else has_room)), g.rows(plan.input, inner) as row:
        # This condition is false for the first ``skip`` rows.
        is_past_skip = [] if skip is None else [f"({skip} := {skip} - 1) < 0"]
        with g.where(*is_past_skip, *(has_room if plan.exhaust else [])):
            if remaining is not None:
                g.line(f"{remaining} -= 1")
            yield row


def _in_order(g: Generator, plan: p.RowOrder, enclosing: Enclosing) -> AbstractContextManager[Row]:
    """Pass rows through, because nested loops keep the order of the outer rows anyway."""
    return g.rows(plan.input, enclosing)


PRODUCERS = {
    p.Argument: _argument,
    p.Filter: _filter,
    p.Extend: _projection,
    p.Project: _projection,
    p.Prune: _prune,
    p.Recall: _recall,
    p.AsEntity: _as_entity,
    p.Unwind: _unwind,
    p.Distinct: _distinct,
    p.Limit: _limit,
    p.RowOrder: _in_order,
}
