"""Computes the values of ``SET n.count = n.count + 1`` for a batch in which entities repeat.

The first row of each entity is in the first *wave*, its second row in the second, and so on. Where
a value reads a property of ``n`` that the items assign, it gets the result of the wave before. All
other reads go to the graph, and into the batch's log. So each row sees what the earlier rows would
have written to its own entity, and the log finds any other dependency.

If the rows hold the nodes a, b, a, a, b, the waves are the rows (0, 1), (2, 4) and (3). Each wave
is evaluated as one vector. A *batch* is a set of rows that are written together, and its *log*
records their reads and writes to detect conflicts (``batches.py``).
"""

from collections.abc import Mapping
from dataclasses import replace
from itertools import pairwise
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.writes.statement_writer import stored, writer_of
from rayft.graph.cypher.runtime.evaluation import Compiled, Context, EntityPart
from rayft.graph.storage.base.distinct import distinct, is_ascending
from rayft.graph.storage.write_set import checked_columns
from rayft.graph.values.references import boxed, concat_values, tighten
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# The column that stands for ``n[key]`` in the value of ``SET n[key] = ...``.
OLD_VALUE = "@old"

# With fewer rows in the average wave, generated code is faster.
_WAVE_ROWS_MIN = 8  # tuning only; tests vary it from 1 to 2


class _LastWave:
    """Answers reads of the assigned properties, for the entities ``ids``, which are ascending."""

    def __init__(self, ids: IntArray, values: Mapping[str, Vector]) -> None:
        self.ids = ids
        self.values = values

    def node_property(self, ids: IntArray, key: str) -> Vector:
        return self.values[key].take(self.ids.searchsorted(ids))

    relationship_property = node_property


def values_in_waves(
    execution: Execution, rows: Chunk, variable: str, values: Mapping[str, Compiled]
) -> dict[str, Vector] | None:
    """Evaluate the new ``values`` of the properties of ``variable``; None if waves do not help."""
    subject = rows.columns[variable]
    context = execution.context
    writer = writer_of(execution)
    own_read = context.own_read
    if own_read is None or subject.kind not in (Kind.NODE, Kind.RELATIONSHIP):
        return None
    if subject.null_mask().any() or not (waves := _waves(subject.data)):
        return None
    root = writer.root
    ids = subject.data[waves[0]]
    alive = root.nodes_alive if subject.kind is Kind.NODE else root.relationships_alive
    if writer.may_meet_deleted and not alive(ids).all():
        return None
    read = root.node_property if subject.kind is Kind.NODE else root.relationship_property
    # ``last`` stands in for the graph. It starts with the stored values, and then holds the results
    # of the latest wave.
    last: Any = _LastWave(ids, {key: read(ids, key) for key in values})
    from_last = replace(context, root=last, check_deleted=False)

    def own_or_last(name: str, key: str | EntityPart) -> Context | None:
        return from_last if name == variable and key in values else own_read(name, key)

    context = replace(context, own_read=own_or_last)
    results = []
    for places in waves:
        execution.budget.check()
        wave = rows.take(places, len(places))
        new = {key: stored(value.evaluate(wave, context)) for key, value in values.items()}
        last.ids = subject.data[places]
        last.values = checked_columns(new, wave.length, execution.budget.nested_properties)
        results.append(last.values)
    # The results are in the order of the waves. Put them back into the order of the rows.
    order = np.empty(rows.length, np.int64)
    order[np.concatenate(waves)] = np.arange(rows.length)
    return {key: concat_values([each[key] for each in results]).take(order) for key in values}


def named_values_in_waves(
    execution: Execution, rows: Chunk, subject: Vector, name: Compiled, value: Compiled
) -> Vector | None:
    """Like ``values_in_waves`` for ``SET n[name] = value``. Each key of an entity has its waves."""
    context = execution.context
    root = writer_of(execution).root
    if subject.kind not in (Kind.NODE, Kind.RELATIONSHIP) or subject.null_mask().any():
        return None
    alive = root.nodes_alive if subject.kind is Kind.NODE else root.relationships_alive
    keys = boxed(name.evaluate(rows, context))
    if {*map(type, keys)} != {str} or not alive(subject.data).all():
        return None
    numbers = {key: number for number, key in enumerate(dict.fromkeys(keys))}
    # A cell is a pair of an entity and a property key, encoded as one integer.
    cells = subject.data * len(numbers) + np.fromiter(map(numbers.__getitem__, keys), np.int64)
    waves = _waves(cells) or [cells.argsort()]
    last_cells = cells[waves[0]]
    if not is_ascending(last_cells):  # there are too many waves
        return None
    reader = root.node_reader if subject.kind is Kind.NODE else root.relationship_reader
    readers = [*map(reader, numbers)]
    places = (divmod(cell, len(numbers)) for cell in last_cells.tolist())
    results = [tighten([readers[number](id) for id, number in places])]
    for wave in waves:
        execution.budget.check()
        old = results[-1].take(last_cells.searchsorted(cells[wave]))
        new = value.evaluate(rows.take(wave, len(wave)).with_columns({OLD_VALUE: old}), context)
        allows_nested = execution.budget.nested_properties
        results += checked_columns({OLD_VALUE: stored(new)}, len(wave), allows_nested).values()
        last_cells = cells[wave]
    return concat_values(results[1:]).take(np.concatenate(waves).argsort())


def _waves(ids: IntArray) -> list[IntArray]:
    """The positions of each wave, in the order of their ids. Empty for one wave, or too many."""
    if len(distinct(ids)) == len(ids):
        return []
    order = ids.argsort(kind="stable")
    sorted_ids = ids[order]
    # A row's wave is the number of earlier rows with the same id.
    wave_numbers = np.arange(len(ids)) - sorted_ids.searchsorted(sorted_ids)
    sizes = np.bincount(wave_numbers)
    if len(sizes) * _WAVE_ROWS_MIN > len(ids):
        return []
    places = order[wave_numbers.argsort(kind="stable")]
    return [places[start:stop] for start, stop in pairwise([0, *sizes.cumsum().tolist()])]
