"""The update events of a large transaction, as columns.

An update is a label or property whose value differs between the graphs before and after the
transaction. The values are read and compared a page at a time, and become Python objects only if
somebody iterates over the events.

As a tuple, an event is ``(id, key, old, new)`` for a property and ``(id, label, was_added)`` for a
label. Its *rank* is a number that gives its place in the order of the transaction's events. A
*cell* is one property or label of one entity, and a *page* is a batch of ids.

``events.py`` calls ``changed_cells`` and ``initial_cells``, and collects their columns in an
``Updates``. For example, ``SET n.age = n.age + 1`` on two nodes gives one ``UpdateColumn`` with the
name "age", the ids ``[7, 8]``, the old values ``[30, 40]`` and the new values ``[31, 41]``.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import repeat
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.storage.base.distinct import is_ascending
from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.capture.touched import Cells
from rayft.graph.storage.schema import NODE
from rayft.graph.storage.store import Root
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.references import boxed, concat_values, objects, tighten
from rayft.graph.values.temporal.vector import DAY, TICKS, TemporalType, TemporalVector
from rayft.graph.values.vector import CHUNK_ROWS, BoolArray, IntArray, Kind, Vector

# The estimated memory of one event or property as Python objects, including its entry in a trigger
# variable such as ``createdVertices``.
EVENT_BYTES: Final = 256
# The number of values that are read between two checks of the budget.
_PAGE_ROWS: Final = 4 * CHUNK_ROWS  # tuning only; tests vary it from 1 to 16


class UpdateColumn(NamedTuple):
    """Updates of one label or property. For a label, ``new`` says whether it was added."""

    name: str
    ids: IntArray
    ranks: IntArray  # the events of a transaction are in ascending order of these numbers
    old: Vector | None  # None for a label
    new: Vector

    def where(self, mask: BoolArray) -> UpdateColumn:
        """Return the column with only the events for which ``mask`` is true."""
        if mask.all():
            return self
        rows = np.flatnonzero(mask)
        old = None if self.old is None else self.old.take(rows)
        return UpdateColumn(self.name, self.ids[rows], self.ranks[rows], old, self.new.take(rows))

    def events(self) -> list[tuple[Any, ...]]:
        """Convert the column to one tuple for each event."""
        values = [self.new] if self.old is None else [self.old, self.new]
        return list(zip(self.ids.tolist(), repeat(self.name), *map(boxed, values)))


class Updates:
    """The update events of nodes or of relationships. Iterating gives the tuples of ``Events``."""

    __slots__ = ("columns",)

    def __init__(self, columns: Iterable[UpdateColumn]) -> None:
        self.columns = [column for column in columns if len(column.ids)]

    @staticmethod
    def of(events: Iterable[tuple[Any, ...]]) -> Updates:
        """Convert events to columns, unless they are columns already."""
        return events if isinstance(events, Updates) else Updates.of_ranked(enumerate(events))

    @staticmethod
    def of_ranked(events: Iterable[tuple[int, tuple[Any, ...]]]) -> Updates:
        """Convert pairs of a rank and an event, in ascending order, to columns."""
        groups: dict[tuple[str, int], list[tuple[Any, ...]]] = {}
        for rank, event in events:
            # Group by name and tuple length, since a label and a property may share a name.
            groups.setdefault((event[1], len(event)), []).append((rank, *event))
        columns = []
        for (name, _), rows in groups.items():
            ranks, ids, _, *values = zip(*rows, strict=True)
            old = tighten(values[0]) if len(values) == 2 else None
            numbers = np.array(ids, np.int64), np.array(ranks, np.int64)
            columns.append(UpdateColumn(name, *numbers, old, tighten(values[-1])))
        return Updates(columns)

    def __len__(self) -> int:
        return sum([len(column.ids) for column in self.columns])

    def __iter__(self) -> Iterator[tuple[Any, ...]]:
        events = [objects(column.events()) for column in self.columns]
        return iter(in_rank_order(events, self.columns).to_list() if events else ())


def in_rank_order(vectors: Sequence[Vector], columns: Sequence[UpdateColumn]) -> Vector:
    """Join vectors that have a row for each event of ``columns``, in the order of the events."""
    whole = concat_values(vectors)
    ranks = np.concatenate([column.ranks for column in columns])
    return whole if is_ascending(ranks) else whole.take(ranks.argsort(kind="stable"))


def alive(root: Root, entity: str, ids: IntArray) -> BoolArray:
    return root.nodes_alive(ids) if entity == NODE else root.relationships_alive(ids)


def changed_cells(
    cells: Cells, entity: str, before: Root, after: Root, budget: Budget
) -> Iterator[UpdateColumn]:
    """Yield the cells whose values differ, of entities that exist in both graphs."""
    for rows in _pages(cells.ids, cells.name, entity, (before, after), budget):
        ids = cells.ids[rows]
        is_update = alive(before, entity, ids) & alive(after, entity, ids)
        if cells.is_label:
            has_label = after.has_label(ids, cells.name)
            is_update &= has_label != before.has_label(ids, cells.name)
            old = None
            new = Vector(Kind.BOOL, has_label)
        else:
            old, new = (_property(root, entity, ids, cells.name) for root in (before, after))
            is_update &= _differing(old, new)
        if is_update.any():
            column = UpdateColumn(cells.name, ids, cells.ranks[rows], old, new)
            yield _charged(column.where(is_update), budget)


def initial_cells(
    ids: IntArray, entity: str, root: Root, first_rank: int, budget: Budget
) -> Iterator[UpdateColumn]:
    """Yield the properties and labels of new entities as updates.

    The events of one entity follow each other: first its properties, then its labels, each in the
    order of the catalog.
    """
    key_count = len(root.key_names)
    name_count = key_count + len(root.label_names)
    for start in range(0, len(ids), _PAGE_ROWS):
        page = ids[start : start + _PAGE_ROWS]
        # Each entity gets a range of ranks, with one rank for each key and label in the catalog.
        ranks = first_rank + name_count * np.arange(start, start + len(page))
        for key, holders in root.keys_held(page, of_nodes=entity == NODE):
            for rows in _pages(page[holders], key, entity, (root,), budget):
                holder_rows = holders[rows]
                old = Vector.nulls(Kind.OBJECT, len(holder_rows))
                new = _property(root, entity, page[holder_rows], key)
                own_ranks = ranks[holder_rows] + root.key_names.ids[key]
                yield _charged(UpdateColumn(key, page[holder_rows], own_ranks, old, new), budget)
        label_sets = root.label_sets(page)[1] if entity == NODE else []
        for label in dict.fromkeys(label for labels in label_sets for label in labels):
            budget.check()
            own_ranks = ranks + key_count + root.label_names.ids[label]
            column = UpdateColumn(label, page, own_ranks, None, Vector.constant(True, len(page)))
            yield column.where(root.has_label(page, label))


def _pages(
    ids: IntArray, key: str, entity: str, roots: Sequence[Root], budget: Budget
) -> Iterator[slice]:
    """Divide ids into pages whose values of one property fit in memory."""
    start = 0
    while start < len(ids):
        budget.check()
        page = ids[start : start + _PAGE_ROWS]
        rows = min([root.rows_as_objects(page, (key,), of_nodes=entity == NODE) for root in roots])
        yield slice(start, start + max(rows, 1))
        start += max(rows, 1)


def _property(root: Root, entity: str, ids: IntArray, key: str) -> Vector:
    return root.node_property(ids, key) if entity == NODE else root.relationship_property(ids, key)


def _charged(column: UpdateColumn, budget: Budget) -> UpdateColumn:
    """Charge the estimated memory of the column's values to the budget, and return the column."""
    for values in (column.old, column.new):
        if isinstance(values, FloatLists):
            budget.charge(32 * values.matrix.size)
        elif values is not None and not (values.typed or isinstance(values, TemporalVector)):
            present = values.data[~values.null_mask()].tolist()
            budget.charge(sum(map(len if values.kind is Kind.STRING else value_bytes, present)))
    return column


def value_bytes(value: Any) -> int:
    """Estimate the memory of a string, byte array, list or map. Other values count as 0."""
    if isinstance(value, str | bytes | bytearray):
        return len(value)
    return 32 * len(value) if isinstance(value, list | dict) else 0


def differ(old: Any, new: Any) -> bool:
    """Whether two property values would be stored differently: 1 is not 1.0, but NaN is NaN."""
    if type(old) is not type(new):
        return True
    return old != new if type(old) in (str, int, bool) else encode_value(old) != encode_value(new)


def _differing(old: Vector, new: Vector) -> BoolArray:
    """Apply ``differ`` to each row."""
    was_null = old.null_mask()
    is_null = new.null_mask()
    differs: BoolArray = was_null != is_null
    both_present = ~(was_null | is_null)
    if not both_present.any():
        return differs
    if old.kind is new.kind is Kind.FLOAT:
        # Compare the bits, so that NaN equals NaN, and 0.0 differs from -0.0.
        differs |= both_present & (old.data.view(np.int64) != new.data.view(np.int64))
    elif old.kind is new.kind is not Kind.OBJECT:
        differs |= both_present & (old.data != new.data)
    else:
        # Mixed or complex values: decide what arrays can, and compare the rest one by one.
        differs |= both_present & _surely_differing(old, new)
        rows = np.flatnonzero(both_present & ~differs & ~_surely_equal(old, new))
        differs[rows] = list(map(differ, boxed(old.take(rows)), boxed(new.take(rows))))
    return differs


def _surely_differing(old: Vector, new: Vector) -> BoolArray:
    """Mark the rows that are seen to differ without building their values. Nulls are ignored."""
    differs: BoolArray = np.zeros(len(new), np.bool_)
    if Kind.OBJECT not in (old.kind, new.kind):
        differs[:] = old.kind is not new.kind
    elif isinstance(old, TemporalVector) and isinstance(new, TemporalVector):
        if old.type is not new.type:
            differs[:] = True
        elif new.type is not TemporalType.DURATION:
            # Compare only the parts that the type has: the time of day, the day, or both.
            columns = [TICKS] if new.type <= TemporalType.ZONED_TIME else [DAY, TICKS]
            columns = [DAY] if new.type is TemporalType.DATE else columns
            differs = (old.cells[:, columns] != new.cells[:, columns]).any(axis=1)
    return differs


def _surely_equal(old: Vector, new: Vector) -> BoolArray:
    """Mark the rows that are seen to be equal without building their values. Nulls are ignored."""
    if isinstance(old, TemporalVector) and isinstance(new, TemporalVector) and old.type is new.type:
        both = concat_values([old, new])  # this gives the zones of both the same numbers
        if isinstance(both, TemporalVector):
            are_equal: BoolArray = (both.cells[: len(old)] == both.cells[len(old) :]).all(axis=1)
            return are_equal
    return np.zeros(len(new), np.bool_)
