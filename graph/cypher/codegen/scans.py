"""Generates Python code for the start of a pattern: index seeks, id seeks and small scans.

Each function here is the *producer* of one kind of plan node (``generator.py``). In a batch of rows
of a large write (``pieces.py``), a scan with equalities becomes a lookup in a hash table.

A producer appends loops to the ``Generator`` ``g``, and yields the variables of its row. So ``MATCH
(n:Person {id: $id})`` with an index becomes in essence ``for n in seek((id,))``. Functions that
take ``run`` instead are called by the generated code. A batch of a large write is called a *piece*,
and a *step* is the unit in which a run's work is limited.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Any, cast

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.codegen.expressions import condition, evaluate_boxed
from rayft.graph.cypher.codegen.generator import Enclosing, Generator, Row, Value
from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.cypher.codegen.source import tuple_of
from rayft.graph.cypher.expressions.labels import given_names
from rayft.graph.cypher.operators.rows import stored_count
from rayft.graph.cypher.operators.scans import denoted_id
from rayft.graph.cypher.operators.writes.merge_lookups import index_for
from rayft.graph.cypher.plan.walk import is_recheck
from rayft.graph.cypher.planner.access_paths.conditions import equal_sides
from rayft.graph.cypher.syntax import Binary, Expression, Property, Variable
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.storage.overlay import Overlay
from rayft.graph.storage.schema import NODE
from rayft.graph.values.element_ids import node_number, relationship_number
from rayft.graph.values.semantics import as_list
from rayft.graph.values.vector import Kind

# The extra cost, in steps, of each scanned node in an overlay with many changes.
_OVERLAY_SCAN_STEPS = 7
# The cost of an index lookup, in steps (loop iterations of generated code).
_SEEK_STEPS = 3


@contextmanager
def _loop_over_ids(
    g: Generator, plan: Any, row: Row, ids: str, enclosing: Enclosing, *, sized: bool
) -> Iterator[Row]:
    """Generate a loop over ``ids``, and yield the row with ``plan.variable`` bound to the id."""
    entity = plan.entity if isinstance(plan, (*p.LOOKUPS, p.AccessUnion)) else NODE
    kind = Kind.NODE if entity == NODE else Kind.RELATIONSHIP
    entity_id = Value(g.local(), kind, nullable=False)
    items = ids if ids.isidentifier() else g.assign(ids)
    with g.loop(entity_id.code, items, enclosing.stops, items if sized else None):
        yield {**row, plan.variable: entity_id}


@contextmanager
def _node_scan(
    g: Generator, plan: p.AllNodesScan | p.NodeLabelScan, enclosing: Enclosing
) -> Iterator[Row]:
    label = g.constant(plan.label if isinstance(plan, p.NodeLabelScan) else None)
    with g.rows(plan.input, enclosing) as row:
        ids = f"graph.each_node({label})"
        with _loop_over_ids(g, plan, row, ids, enclosing, sized=False) as found:
            if g.is_piece:
                g.charge(_OVERLAY_SCAN_STEPS)
            yield found


def scan_by_value(
    g: Generator, plan: p.Filter | p.HashJoin, enclosing: Enclosing
) -> AbstractContextManager[Row] | None:
    """In a piece, generate a scan with equalities on properties as a lookup in a hash table.

    Each row would otherwise scan the nodes again. Returns None for any other plan.

    ``plan`` is a run of filters on a node scan, or a hash join whose right side is such a scan.
    """
    if not g.is_piece:
        return None
    scan, filters = below_run(plan, p.Filter)
    if isinstance(plan, p.HashJoin):
        scan, above = below_run(plan.right, p.Filter, p.Prune)
        filters = [step for step in above if isinstance(step, p.Filter)]
    if not isinstance(scan, (p.AllNodesScan, p.NodeLabelScan)):
        return None
    source = scan.input
    tests = [step.predicate for step in filters if not is_recheck(step)]
    if isinstance(plan, p.HashJoin):
        if not isinstance(source, p.Argument):
            return None
        source = plan.input
        tests = [*map(partial(Binary, "="), plan.right_keys, plan.left_keys), *tests]
    if is_random(tuple(tests)):
        return None
    # Collect the tests of the form ``n.key = value``, where the value does not depend on ``n``.
    equal: dict[str, Expression] = {}
    for side, value in chain(*map(equal_sides, tests)):
        match side:
            case Property(Variable(scan.variable), key):
                if scan.variable not in free_variables(value):
                    equal[key] = value
    return (
        _lookup_by_value(g, replace(scan, input=source), equal, tests, enclosing) if equal else None
    )


@contextmanager
def _lookup_by_value(
    g: Generator,
    scan: p.AllNodesScan | p.NodeLabelScan,
    equal: dict[str, Expression],
    tests: list[Expression],
    enclosing: Enclosing,
) -> Iterator[Row]:
    """Generate the lookup for ``scan_by_value``. Its candidates must still pass all ``tests``."""
    label = scan.label if isinstance(scan, p.NodeLabelScan) else None
    names = f"{g.constant(label)}, {g.constant(tuple(equal))}"
    with g.rows(scan.input, enclosing) as row, ExitStack() as blocks:
        values = tuple_of([evaluate_boxed(g, value, row) for value in equal.values()])
        ids = f"graph.nodes_with({names}, {values}, run.take_time)"
        candidate_row = blocks.enter_context(
            _loop_over_ids(g, scan, row, ids, enclosing, sized=True)
        )
        g.charge(_OVERLAY_SCAN_STEPS)
        for test in tests:
            blocks.enter_context(g.where(condition(g, test, candidate_row)))
        yield candidate_row


@contextmanager
def dynamic_label_scan(
    g: Generator, plan: p.DynamicLabelScan, enclosing: Enclosing
) -> Iterator[Row]:
    """In a piece, generate the search for nodes that have all of some computed labels."""
    finders = g.initial("{}")
    with g.rows(plan.input, enclosing) as row:
        labels = g.call(given_names, evaluate_boxed(g, plan.names, row))
        values = [f"{g.constant(key)}: {evaluate_boxed(g, v, row)}" for key, v in plan.values]
        ids = g.call(_nodes_with_labels, "run", finders, labels, f"{{{', '.join(values)}}}")
        with _loop_over_ids(g, plan, row, ids, enclosing, sized=True) as found:
            yield found


def _nodes_with_labels(
    run: FunctionRun, finders: dict[Any, Any], labels: tuple[str, ...], values: dict[str, Any]
) -> list[int]:
    """The nodes with ``labels`` that may have ``values``. ``finders`` caches how to find them."""
    graph = cast(Overlay, run.graph)
    if labels not in finders:
        index = index_for(graph.base, labels, values)
        finders[labels] = (
            index,
            index and graph.seeker(NODE, *index),
            [*map(graph.label_test, labels)],
        )
    index, seek, tests = finders[labels]
    first = labels[0] if labels else None
    if index is not None:
        # ``index`` is a pair of a label and the keys of its index.
        ids = seek([values[key] for key in index[1]])
    elif values:
        ids = graph.nodes_with(first, tuple(values), [*values.values()], run.take_time)
    else:
        run.spend(graph.base.node_count if first is None else graph.base.label_count(first))
        ids = [*graph.each_node(first)]
    run.spend(_SEEK_STEPS + len(ids))
    return [id for id in ids if all(test(id) for test in tests)]


@contextmanager
def _index_seek(g: Generator, plan: p.IndexSeek, enclosing: Enclosing) -> Iterator[Row]:
    seek = g.accessor("seeker", plan.entity, plan.label, plan.keys)
    with g.rows(plan.input, enclosing) as row:
        values = tuple_of([evaluate_boxed(g, value, row) for value in plan.values])
        if g.repeats:
            g.charge(_SEEK_STEPS)
        ids = g.assign(f"{seek}({values})")
        if not plan.unique:
            g.line(f"run.spend(len({ids}) >> 1)")
        with _loop_over_ids(g, plan, row, ids, enclosing, sized=not plan.unique) as found:
            yield found


@contextmanager
def _index_in(g: Generator, plan: p.IndexIn, enclosing: Enclosing) -> Iterator[Row]:
    seek = g.accessor("seeker", plan.entity, plan.label, (plan.key,))
    with g.rows(plan.input, enclosing) as row:
        ids = g.call(_seek_each, "run", seek, evaluate_boxed(g, plan.values, row))
        with _loop_over_ids(g, plan, row, ids, enclosing, sized=True) as found:
            yield found


def _seek_each(run: FunctionRun, seek: Any, values: Any) -> list[int]:
    """Look each of ``values`` up in an index, and return the distinct ids in ascending order."""
    all_ids: set[int] = set()
    run.expect(range(_SEEK_STEPS * len(as_list(values))))
    for value in as_list(values):
        ids = seek((value,))
        run.spend(_SEEK_STEPS + len(ids) // 2)
        all_ids.update(ids)
    return sorted(all_ids)


@contextmanager
def _index_range(g: Generator, plan: p.IndexRange, enclosing: Enclosing) -> Iterator[Row]:
    index = g.accessor("range_index", plan.entity, plan.label, plan.keys)
    with g.rows(plan.input, enclosing) as row:
        values = tuple_of([evaluate_boxed(g, value, row) for value in plan.given])
        g.charge(2 * _SEEK_STEPS)
        ids = f"graph.index_walk({index}, {g.constant(plan.shape)}, {values})"
        with _loop_over_ids(g, plan, row, ids, enclosing, sized=False) as found:
            yield found


@contextmanager
def _id_seek(g: Generator, plan: p.IdSeek, enclosing: Enclosing) -> Iterator[Row]:
    with g.rows(plan.input, enclosing) as row:
        value = evaluate_boxed(g, plan.value, row)
        values = g.call(as_list, value) if plan.many else f"[{value}]"
        ids = g.call(_existing_ids, "run", values, str(plan.entity == NODE))
        with _loop_over_ids(g, plan, row, ids, enclosing, sized=True) as found:
            yield found


def _existing_ids(run: FunctionRun, values: list[Any], of_nodes: bool) -> list[int]:
    """Return the ids of the existing entities that ``values`` give as ids or element ids."""
    run.expect(values)
    graph = run.graph
    read = node_number if of_nodes else relationship_number
    exists = graph.has_node if of_nodes else graph.has_relationship
    ids = {denoted_id(value, lambda text: read(text, graph.database)) for value in values}
    return sorted([each for each in ids if each is not None and exists(each)])


@contextmanager
def _access_union(g: Generator, plan: p.AccessUnion, enclosing: Enclosing) -> Iterator[Row]:
    with g.rows(plan.input, enclosing) as row:
        # A dictionary serves as a set that keeps the order in which the parts found the ids.
        ids = g.assign("{}")
        for part in plan.parts:
            with g.rows(part, Enclosing(row)) as found:
                g.line(f"{ids}[{found[plan.variable].code}] = None")
        with _loop_over_ids(g, plan, row, ids, enclosing, sized=False) as found:
            yield found


@contextmanager
def _count_store(g: Generator, plan: p.CountStore, enclosing: Enclosing) -> Iterator[Row]:
    with g.rows(plan.input, enclosing) as row:
        count = g.call(stored_count, "graph", *map(g.constant, (plan.what, plan.label, plan.types)))
        yield {**row, plan.name: Value(g.assign(count), nullable=False)}


PRODUCERS = {
    p.CountStore: _count_store,
    p.AccessUnion: _access_union,
    p.AllNodesScan: _node_scan,
    p.NodeLabelScan: _node_scan,
    p.IndexSeek: _index_seek,
    p.IndexIn: _index_in,
    p.IndexRange: _index_range,
    p.IdSeek: _id_seek,
}
