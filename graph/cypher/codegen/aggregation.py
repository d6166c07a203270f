"""Generates the code for aggregation.

A group is a Python list: the values of its keys, then for each aggregate a counter or the list of
its values. ``Aggregate.of_values`` makes the result of such a list.

``g`` is the ``Generator`` to which code is appended. Code that a function generates inside
``with g.rows(...)`` runs for each input row (``generator.py``).

For ``RETURN n.city, count(*), sum(n.age)``, one group could be ``["Oslo", 2, [30, 41]]``. A *row*
maps column names to the variables of the generated code that hold their values.
``enclosing.to_the_end`` says that all input rows are needed, whatever LIMIT follows.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.codegen.embedded import embedded
from rayft.graph.cypher.codegen.expressions import evaluate
from rayft.graph.cypher.codegen.generator import (
    ENTITIES,
    REFERENCES,
    Enclosing,
    Generator,
    Row,
    Value,
)
from rayft.graph.cypher.codegen.rows import grouping_key
from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.cypher.codegen.source import tuple_of
from rayft.graph.cypher.functions.aggregates import CountAggregate, make_aggregate
from rayft.graph.cypher.functions.aggregates_lists import CollectAggregate
from rayft.graph.cypher.functions.aggregates_state import Aggregate
from rayft.graph.cypher.syntax import FunctionCall
from rayft.graph.values.semantics import group_key
from rayft.graph.values.vector import Kind

_NESTED = frozenset((list, tuple, dict))


def _aggregation(
    g: Generator, plan: p.Aggregation, enclosing: Enclosing
) -> AbstractContextManager[Row]:
    """Choose the code for an ``Aggregation``: with keys, without keys, or its operator."""
    plan = replace(plan, aggregates=tuple(map(_without_path_count, plan.aggregates)))
    if any(len(item.arguments) > 1 for item in plan.aggregates):
        # An aggregate with a second argument, such as a percentile or a weight, runs in its
        # operator.
        return embedded(g, plan, enclosing)
    return (_with_keys if plan.keys else _without_keys)(g, plan, enclosing)


def _without_path_count(item: p.AggregateItem) -> p.AggregateItem:
    """Drop the argument that weights each row by the number of paths that it stands for.

    Generated code produces one row for each path, so every weight would be 1.
    """
    match item.function, item.arguments:
        case "path_count", (FunctionCall("@path_count"),):
            return replace(item, function="count", arguments=())
        case function, (value, FunctionCall("@path_count")):
            return replace(item, function=function.removesuffix("_of_sums"), arguments=(value,))
    return item


@contextmanager
def _without_keys(g: Generator, plan: p.Aggregation, enclosing: Enclosing) -> Iterator[Row]:
    """Generate an aggregation without grouping keys, which gives exactly one row."""
    states = [g.assign(_initial_state(item)) for item in plan.aggregates]
    with g.rows(plan.input, enclosing.to_the_end) as row:
        kinds = _add_row(g, plan, row, states)
    yield _final_results(g, plan, states, kinds)


@contextmanager
def _with_keys(g: Generator, plan: p.Aggregation, enclosing: Enclosing) -> Iterator[Row]:
    """Generate an aggregation with keys: fill a dictionary of groups, and then loop over it."""
    groups = g.assign("{}")
    with g.rows(plan.input, enclosing.to_the_end) as row:
        keys = {name: evaluate(g, key, row) for name, key in plan.keys}
        key = grouping_key(g, list(keys.values()))
        group = g.assign(f"{groups}.get({key})")
        new_group = [value.code for value in keys.values()] + list(
            map(_initial_state, plan.aggregates)
        )
        g.line(f"if {group} is None: {group} = {groups}[{key}] = [{', '.join(new_group)}]")
        kinds = _add_row(
            g, plan, row, [f"{group}[{place}]" for place in range(len(keys), len(new_group))]
        )
    key_values = {name: replace(value, code=g.local()) for name, value in keys.items()}
    states = [g.local() for _ in plan.aggregates]
    targets = tuple_of([*(value.code for value in key_values.values()), *states])
    with g.loop(targets, f"{groups}.values()", enclosing.stops):
        yield {**key_values, **_final_results(g, plan, states, kinds)}


def _is_counter(item: p.AggregateItem) -> bool:
    """Whether an aggregate's state is a counter, and not a list of its values."""
    return isinstance(make_aggregate(item.function, item.distinct), CountAggregate)


def _initial_state(item: p.AggregateItem) -> str:
    """Return the code for an aggregate's state before the first row."""
    return "0" if _is_counter(item) else "[]"


def _add_row(g: Generator, plan: p.Aggregation, row: Row, states: list[str]) -> list[Kind]:
    """Generate code that adds a row to its group. Return the kind of each aggregate's argument."""
    kinds: list[Kind] = []
    for item, state in zip(plan.aggregates, states, strict=True):
        values = [evaluate(g, argument, row) for argument in item.arguments]
        kinds.append(values[0].kind if values else Kind.OBJECT)
        with g.where_present(*values):
            g.line(f"{state} += 1" if _is_counter(item) else f"{state}.append({values[0].code})")
    return kinds


def _final_results(g: Generator, plan: p.Aggregation, states: list[str], kinds: list[Kind]) -> Row:
    """Generate code that turns each aggregate's state into its result. Return those columns."""
    results: Row = {}
    for item, state, kind in zip(plan.aggregates, states, kinds, strict=True):
        aggregate = make_aggregate(item.function, item.distinct)
        if kind in ENTITIES and not _is_counter(item):
            # Integer ids are deduplicated faster than reference objects, and a count does not need
            # the objects at all.
            if item.distinct:
                state = g.assign(f"[*dict.fromkeys({state})]")
                aggregate = make_aggregate(item.function)
            if isinstance(aggregate, CountAggregate):
                state = g.assign(f"len({state})")
            else:
                state = g.assign(f"[*map({REFERENCES[kind]}, {state})]")
        if isinstance(aggregate, (CountAggregate, CollectAggregate)):
            results[item.name] = Value(state, nullable=False)
        else:
            code = g.call(_aggregate_values, "run", g.constant(aggregate), state)
            results[item.name] = Value(g.assign(code))
    return results


def _aggregate_values(run: FunctionRun, aggregate: Aggregate, values: list[Any]) -> Any:
    # Comparing a list or map takes time in proportion to its size, and many rows may share one
    # value. ``group_key`` is called only to charge that work to the run.
    if not _NESTED.isdisjoint(map(type, values)):
        group_key(values, run.work)
    run.spend(2 + (len(values) >> 2))
    return aggregate.of_values(values)


PRODUCERS = {p.Aggregation: _aggregation}
