"""Aggregation and DISTINCT by vectorized hashing, with spilling (``spilling/groups.py``).

In an inner plan (``Execution.partition``), the number of the outer row is an additional key, so
that groups never mix outer rows. An aggregation without keys returns one row for each outer row,
even if that has no input.

``AggregationOperator.run`` adds each input chunk to a ``_Groups``, which numbers the distinct keys
and updates an ``Accumulator`` for each aggregate. If the keys outgrow their memory, ``_Groups``
*spills*: further rows are *deferred* to temporary files, and are aggregated in sorted order at the
end. ``_kept_counts`` and ``ordered_groups.py`` are shortcuts.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice, repeat

import numpy as np
from msgspec import field

from rayft.graph.cypher.expressions.basic import PropertyNode, VariableNode
from rayft.graph.cypher.functions.aggregates import CountAggregate
from rayft.graph.cypher.functions.aggregates_state import Aggregate, grown
from rayft.graph.cypher.operators.base import (
    ArgumentOperator,
    Execution,
    Operator,
    UnaryOperator,
    by_bytes,
    slices,
)
from rayft.graph.cypher.operators.ordered_groups import NodeOrder, node_order
from rayft.graph.cypher.operators.rows import ProjectOperator
from rayft.graph.cypher.operators.scans import NodeScanOperator
from rayft.graph.cypher.operators.spilling.aggregates import Accumulator, side_by_side
from rayft.graph.cypher.operators.spilling.groups import DeferredRows, DistinctRows, KeyTable
from rayft.graph.cypher.operators.spilling.hashes import ROW
from rayft.graph.cypher.operators.spilling.sorter import Sorter, batches, lent
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.runtime.grouping import Grouper, RowGrouper, first_rows
from rayft.graph.cypher.runtime.integer_codes import Counter, IntegerCodes
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# The maximum number of entities whose group is cached, and the bytes of a cache entry. Once the
# cache is full, keys are read for each row.
_ENTITIES_MAX = 1 << 20  # tuning only; tests vary it from 4 to 64
_ENTITY_BYTES = 40
# For a chunk with fewer rows, reading the keys is faster than deduplicating the entities.
_ENTITY_ROWS_MIN = 4_096  # tuning only; tests vary it from 1 to 16
# With more groups than this, an aggregation over sorted input outputs its complete groups before
# the input ends (``ordered_groups.py``).
_HELD_GROUPS = 1 << 16  # tuning only; tests vary it from 0 to 16
# The approximate size of one aggregate's state for one group.
_STATE_BYTES = 24


@dataclass(frozen=True, slots=True)
class AggregateColumn:
    name: str
    aggregate: Aggregate
    arguments: tuple[Compiled, ...]


class AggregationOperator(UnaryOperator):
    """Aggregates its input to one row for each group; without keys, to exactly one.

    ``subject`` is the node or relationship on which all keys depend, if there is one.
    """

    keys: tuple[tuple[str, Compiled], ...]
    aggregates: tuple[AggregateColumn, ...]
    subject: str | None = None
    # The other fields are derived from those above.
    # ``inputs`` maps a hidden column to each distinct argument, and ``arguments`` lists the columns
    # of each aggregate. ``counted`` is the result of ``_counted``. ``order`` is set if the input
    # may arrive sorted by a node on which the groups depend.
    inputs: dict[str, Compiled] = field(default_factory=dict)
    arguments: list[list[str]] = field(default_factory=list)
    counted: tuple[str | None, str] | None = None
    order: NodeOrder | None = None

    def __post_init__(self) -> None:
        # Aggregates of one property share their argument, which becomes one hidden column.
        arguments = [column.arguments for column in self.aggregates]
        self.inputs = {f"\0{id(each)}": each for column in arguments for each in column}
        self.arguments = [[f"\0{id(each)}" for each in column] for column in arguments]
        self.counted = _counted(self.input, self.keys, self.aggregates)
        self.order = node_order(self.input, self.keys)

    def run(self, execution: Execution) -> Iterator[Chunk]:
        execution.budget.check()
        # The store may already know the answer, as for ``RETURN n.city, count(*)``.
        stored_counts = _kept_counts(self.counted, execution)
        if stored_counts is not None:
            counted = {name: stored_counts[0] for name, _ in self.keys}
            counted |= {
                column.name: Vector(Kind.INT, stored_counts[1]) for column in self.aggregates
            }
            yield from slices(Chunk(counted, len(stored_counts[1])), execution.chunk_rows)
            return
        groups = _Groups(self, execution)
        order = self.order
        rows = self.input.stream(execution.in_bulk(self.bulk_keys))
        last_node = -1
        for chunk in by_bytes(rows, self.keys_read, execution):
            # If no two rows can have the same keys, each row is a group, and needs no hashing.
            if order is not None and not groups.count and (places := order.row_keys(execution)):
                per_row = _Groups(self, execution, RowGrouper)
                per_row.add(chunk)
                if all(order.are_unique(per_row.grouper.pieces(place)[0]) for place in places):
                    yield from per_row.finish()
                    continue
                deque(per_row.finish(), 0)  # discard the result, to release the groups' memory
            # With sorted input, the groups of earlier nodes are complete. Output them to free their
            # memory, provided that a key identifies the node.
            if order is not None and groups.count > _HELD_GROUPS:
                cut = order.first_row_after(chunk, last_node)
                if cut < chunk.length:
                    if cut:
                        groups.add(chunk.slice(0, cut))
                        chunk = chunk.slice(cut, chunk.length)
                    key = None if groups.has_spilled else order.unique_key(execution)
                    if key is not None and all(map(order.are_unique, groups.grouper.pieces(key))):
                        yield from groups.finish()
                        groups = _Groups(self, execution)
                    else:
                        order = None
            groups.add(chunk)
            if groups.has_spilled:
                order = None
            if order is not None:
                last_node = chunk.columns[order.node].data.item(-1)
        yield from groups.finish()


class _Groups:
    """The unfinished groups of one run of an aggregation, with their aggregate states."""

    def __init__(
        self, operator: AggregationOperator, execution: Execution, grouper: type[Grouper] = Grouper
    ) -> None:
        self._operator = operator
        self._execution = execution
        carried = execution.carried
        budget = execution.budget
        subject = operator.subject
        self._names = [name for name, _ in operator.keys] + list(carried)
        states_bytes = _STATE_BYTES * len(operator.aggregates)
        self._table = KeyTable(grouper(len(self._names)), budget, states_bytes)
        if carried and not operator.keys:
            outer = execution.argument
            self.grouper.assign([outer.columns[name] for name in carried], outer.length)
        self.count = self.grouper.group_count
        self._states = self._new_states()
        has_repeats = not carried and grouper is Grouper
        self._by_entity = _EntityGroups(subject, budget) if subject and has_repeats else None
        # Both are None until the aggregation spills. ``_known`` then holds the keys of the existing
        # groups, and ``_deferred`` collects all further input rows.
        self._known: Sorter | None = None
        self._deferred: DeferredRows | None = None

    @property
    def grouper(self) -> Grouper:
        return self._table.grouper

    @property
    def has_spilled(self) -> bool:
        return self._deferred is not None

    def _new_states(self) -> list[Accumulator]:
        columns = self._operator.aggregates
        has_keys = bool(self._names)
        return [Accumulator(each.aggregate, self._execution, has_keys=has_keys) for each in columns]

    def _keys(self, chunk: Chunk) -> list[Vector]:
        execution = self._execution
        keys = [key.evaluate(chunk, execution.context) for _, key in self._operator.keys]
        return keys + [chunk.columns[name] for name in execution.carried]

    def _grouped(self, chunk: Chunk) -> IntArray:
        """The group number of each row. New keys get new groups."""
        return self.grouper.assign(self._keys(chunk), chunk.length)[0]

    def _arguments(self, chunk: Chunk) -> Chunk:
        context = self._execution.context
        inputs = self._operator.inputs
        return Chunk({name: v.evaluate(chunk, context) for name, v in inputs.items()}, chunk.length)

    def _update(self, groups: IntArray, arguments: Chunk) -> None:
        for names, state in zip(self._operator.arguments, self._states, strict=True):
            state.update(groups, self.count, [arguments.columns[name] for name in names])

    def add(self, chunk: Chunk) -> None:
        """Add a chunk's rows to their groups, or defer them if the aggregation has spilled."""
        budget = self._execution.budget
        entities = self._by_entity
        budget.check()
        lent_bytes = budget.lent_bytes
        holdings = budget.holdings
        if self._deferred is not None:
            keys = dict(zip(self._names, self._keys(chunk), strict=True))
            self._deferred.add(self._arguments(chunk).with_columns(keys))
        else:
            groups = entities.groups(chunk, self._grouped) if entities else self._grouped(chunk)
            before = self.count
            self.count = self.grouper.group_count
            self._update(groups, arguments := self._arguments(chunk))
            if self.count > before and type(self.grouper) is Grouper:
                new = [self.grouper.pieces(place)[-1] for place in range(len(self._names))]
                if not self._table.admits(new):
                    self._defer(arguments)
        budget.returned(budget.lent_bytes - lent_bytes, holdings)

    def _close_entities(self) -> None:
        if self._by_entity is not None:
            self._by_entity.close()
            self._by_entity = None

    def _defer(self, arguments: Chunk) -> None:
        """Start spilling: free the hash table of keys, but keep the aggregate states in memory."""
        budget = self._execution.budget
        names = self._names
        pieces = deque(zip(*map(self.grouper.pieces, range(len(names))), strict=True))
        self._table.close()
        self._close_entities()
        self._known, self._deferred = Sorter(budget), DeferredRows(names, budget)
        while pieces:
            columns = pieces.popleft()
            keys = Chunk(dict(zip(names, columns, strict=True)), len(columns[0]))
            self._known.add(keys)
            self._deferred.add_known(keys, arguments)
        self._known.spill()

    def finish(self) -> Iterator[Chunk]:
        """Yield the result row of each group, and release the groups' memory."""
        self._close_entities()
        if self._deferred is not None and self._known is not None:
            yield from self._finish_deferred(self._deferred.by_group(), self._known.drain())
        elif self.count:
            keys = dict(zip(self._names, self.grouper.key_columns(), strict=True))
            yield from self._rows(iter([Chunk(keys, self.count)]))
            self._table.close()

    def _finish_deferred(self, rows: Sorter, keys: Iterator[Chunk]) -> Iterator[Chunk]:
        """Finish the groups that existed before spilling, and then the later groups in batches."""
        known_groups = self.count
        for begins, chunk in batches(rows.drain(), ROW):
            group_numbers = chunk.columns[ROW].data
            # The rows are sorted by group, and those of the groups from before spilling come first.
            if cut := int(group_numbers.searchsorted(known_groups)):
                self._update(group_numbers[:cut], chunk.slice(0, cut))
                chunk = chunk.slice(cut, chunk.length)
                group_numbers = group_numbers[cut:]
            # A batch begins with a new group: output the previous groups, and start new states.
            # Otherwise the chunk continues the last group.
            if chunk.length and begins:
                yield from self._rows(keys)
                is_first = np.diff(group_numbers, prepend=-1) > 0
                self._states, self.count = self._new_states(), int(is_first.sum())
                key_columns = Chunk(
                    {name: chunk.columns[name] for name in self._names}, chunk.length
                )
                keys = iter([key_columns.take(is_first, self.count)])
                self._update(is_first.cumsum() - 1, chunk)
            elif chunk.length:
                self._update(np.full(chunk.length, self.count - 1), chunk)
        yield from self._rows(keys)

    def _rows(self, keys: Iterator[Chunk]) -> Iterator[Chunk]:
        """Yield the result rows: the groups' ``keys``, and the final value of each aggregate."""
        budget = self._execution.budget
        states = self._states
        pairs = zip(self._operator.aggregates, states, strict=True)
        streams = [keys, *[state.finish(column.name, self.count) for column, state in pairs]]
        chunks = side_by_side(streams, self.count, self._execution.chunk_rows)
        is_held = False
        for chunk in lent(chunks, budget) if self._names else chunks:
            holdings = budget.holdings
            yield chunk
            is_held |= budget.holdings != holdings
        if not is_held:
            budget.release(sum([state.charged_bytes() for state in states]))


class _EntityGroups:
    """Caches the group of each entity, so that its keys are read only for its first row."""

    __slots__ = ("_budget", "_counter", "_entities", "_groups", "_highest", "_name")

    def __init__(self, name: str, budget: Budget) -> None:
        self._name = name
        self._budget = budget
        self._counter = Counter()
        self._entities = IntegerCodes(self._counter)
        self._groups: IntArray = np.zeros(0, dtype=np.int64)
        self._highest = -1

    def groups(self, chunk: Chunk, grouped: Callable[[Chunk], IntArray]) -> IntArray:
        """The group of each row. ``grouped`` computes the groups of entities not yet cached."""
        subject = chunk.columns[self._name]
        before = self._counter.count
        if chunk.length < _ENTITY_ROWS_MIN or not subject.typed or subject.valid is not None:
            return grouped(chunk)
        ids = subject.data
        highest = self._highest
        self._highest = ids.item(-1)
        if ids.item(0) > highest and (ids[1:] > ids[:-1]).all():  # a scan repeats no entity
            return grouped(chunk)
        if before >= _ENTITIES_MAX or self._budget.left_bytes < 8 * _ENTITY_BYTES * (
            before + len(ids)
        ):
            return grouped(chunk)
        entities = self._entities.assign(ids)
        if (after := self._counter.count) > before:
            self._budget.keep(_ENTITY_BYTES * (after - before))
            rows = first_rows(entities, before, after)
            self._groups = grown(self._groups, after)
            self._groups[before:after] = grouped(Chunk({self._name: subject.take(rows)}, len(rows)))
        return self._groups.take(entities)

    def close(self) -> None:
        self._budget.release(_ENTITY_BYTES * self._counter.count)


def _kept_counts(
    asked: tuple[str | None, str] | None, execution: Execution
) -> tuple[Vector, IntArray] | None:
    """Fetch the store's counts of nodes per property value. ``asked`` is (label, key).

    Returns None if the store has no such counts, or if this run cannot use them.
    """
    context = execution.context
    if asked is None or execution.carried or execution.profile is not None:
        return None
    if context.check_deleted or execution.morsel is not None or execution.argument.length != 1:
        return None
    return context.root.counted_property(*asked)


def _counted(
    input: Operator,
    keys: tuple[tuple[str, Compiled], ...],
    aggregates: tuple[AggregateColumn, ...],
) -> tuple[str | None, str] | None:
    """The label and key, if the aggregation only counts nodes by the value of one property."""
    if not isinstance(input, NodeScanOperator) or type(input.input) is not ArgumentOperator:
        return None
    if len(keys) != 1 or input.equal is not None:
        return None
    value = keys[0][1]
    if not isinstance(value, PropertyNode) or not isinstance(value.subject, VariableNode):
        return None
    is_count = all(isinstance(a.aggregate, CountAggregate) and not a.arguments for a in aggregates)
    return (input.label, value.key) if is_count and value.subject.name == input.variable else None


class DistinctOperator(UnaryOperator):
    """Implements DISTINCT on the columns ``names``, and drops the other columns."""

    names: tuple[str, ...]
    counted: tuple[str | None, str] | None = None

    def __post_init__(self) -> None:
        if isinstance(self.input, ProjectOperator):
            self.counted = _counted(self.input.input, self.input.items, ())

    def run(self, execution: Execution) -> Iterator[Chunk]:
        names = (*self.names, *execution.carried)
        if not names:  # rows without columns are equal
            yield from (Chunk({}, 1) for _ in islice(self.input.stream(execution), 1))
            return
        stored_counts = _kept_counts(self.counted, execution)
        if stored_counts is not None:
            yield from slices(
                Chunk({names[0]: stored_counts[0]}, len(stored_counts[1])), execution.chunk_rows
            )
            return
        distinct = DistinctRows(names, execution.budget, execution.soon)
        for chunk in self.input.stream(execution):
            execution.budget.check()
            new = distinct.add(Chunk({name: chunk.columns[name] for name in names}, chunk.length))
            if new is not None:
                yield new
            elif distinct.is_due:
                yield from lent(distinct.catch_up(repeat(execution.chunk_rows)), execution.budget)
        yield from lent(distinct.finish(repeat(execution.chunk_rows)), execution.budget)
