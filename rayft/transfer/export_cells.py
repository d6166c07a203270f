"""Converts received columns (``bolt/columns.py``) to the values that an export writes.

A file has only the text of a date or a time. So that text is made from the column's integers, for
the whole column at once, because the objects would cost more than all the rest of an export.
"""

from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import numpy as np

from rayft._lazy_modules import LazyModule
from rayft.bolt.columns import ColumnKind, WireColumn, maps_of
from rayft.frames.extras import arrow, compute
from rayft.graph.values import Node
from rayft.graph.values.nested.entities import NODE_FIELDS, entities_of, property_maps
from rayft.graph.values.temporal.vector_text import cell_texts, date_texts
from rayft.transfer.driver_values import with_local_times
from rayft.transfer.entities import EntityBlock
from rayft.transfer.typed_text import TEMPORAL_NAMES, TemporalText

if TYPE_CHECKING:
    from rayft.frames import arrow_tables
else:
    arrow_tables = LazyModule("rayft.frames.arrow_tables")

# Our name of each type of Arrow.
_PLAIN_TYPES: Final = {
    "bool": "boolean",
    "int64": "long",
    "double": "double",
    "string": "string",
}
# The kinds of columns whose values an export writes one by one.
OBJECT_KINDS: Final = (ColumnKind.VALUES, ColumnKind.ENTITY, ColumnKind.MAP)
# Blocks with fewer rows than this on average are slower than their rows.
_BLOCK_ROWS_MIN: Final = 64


def temporal_type(column: WireColumn) -> str | None:
    """The name that ``type_of`` gives the values of a temporal column; None for other columns."""
    if column.kind is ColumnKind.TEMPORAL:
        return TEMPORAL_NAMES[column.parts[0].type]
    return "date" if column.kind is ColumnKind.DATE else None


def _texts(column: WireColumn) -> list[str]:
    """The text of each row of a temporal column. That of a null has no meaning."""
    if column.kind is ColumnKind.DATE:
        return date_texts(np.frombuffer(column.parts[0], "<i4").astype(np.int64))
    found = column.parts[0]
    return cell_texts(found.type, found.cells, found.zone_names)


def untyped_cells(column: WireColumn) -> list[Any]:
    """A column's values for ``json_value``. Dates and times may be strings already."""
    if column.kind is ColumnKind.ENTITY:
        database, keys, columns = column.parts
        return entities_of(list(map(untyped_cells, columns)), keys, database)
    if column.kind is ColumnKind.MAP:
        keys, columns = column.parts
        return maps_of(list(map(untyped_cells, columns)), keys)
    return column.with_nulls(_texts(column)) if temporal_type(column) else _objects(column)


def _typed_cells(column: WireColumn) -> list[Any]:
    """A column's values for ``type_of`` and ``text_of``, with ``TemporalText`` for times."""
    if kind := temporal_type(column):
        return column.with_nulls(list(map(partial(TemporalText, kind), _texts(column))))
    return _objects(column)


def _objects(column: WireColumn) -> list[Any]:
    may_be_zoned = column.kind in (ColumnKind.VALUES, ColumnKind.TEMPORAL)
    return list(map(with_local_times, column.values())) if may_be_zoned else column.values()


def entity_rows(column: WireColumn, *, as_objects: bool) -> Iterator[tuple[Any, ...]]:
    """Yield the arguments of ``GraphWriter.node`` or ``relationship`` for a column of entities.

    With ``as_objects``, no property is a ``TemporalText``.
    """
    if column.kind is not ColumnKind.ENTITY:
        for one in column.values():
            own = (one.id, one.labels) if type(one) is Node else (one.start, one.end, one.type)
            yield *own, with_local_times(one.properties)
        return
    _, keys, columns = column.parts
    fields = [one.values() for one in columns[: len(columns) - len(keys)]]
    cells = map(_objects if as_objects else _typed_cells, columns[len(fields) :])
    properties = property_maps(column.count, zip(keys, cells, strict=True))
    if len(fields) > NODE_FIELDS:
        _, types, starts, ends = fields
        fields = [starts, ends, types]
    yield from zip(*fields, properties, strict=True)


def plain_array(column: WireColumn) -> Any:
    """A column as an array that ``column_texts.py`` can write, or None if it has other values."""
    if temporal_type(column):
        return arrow.array(_texts(column), arrow.string(), mask=~column.present())
    if column.kind is ColumnKind.LIST and column.parts[1].kind is ColumnKind.DATE:
        return None
    return None if column.kind in OBJECT_KINDS else arrow_tables.from_wire(column)


def entity_blocks(column: WireColumn) -> list[EntityBlock] | None:
    """Divide a column of entities by their labels or types.

    Returns None unless the blocks are large, and each property has values of one simple type.
    """
    if column.kind is not ColumnKind.ENTITY:
        return None
    _, keys, columns = column.parts
    ids, names, *ends = columns[: len(columns) - len(keys)]
    groups: dict[Any, list[int]] = defaultdict(list)
    for row, name in enumerate(names.values()):
        groups[("relationships", name) if ends else ("nodes", *name)].append(row)
    if len(groups) * _BLOCK_ROWS_MIN > column.count:
        return None
    types = {}
    arrays = {}
    for key, one in zip(keys, columns[len(columns) - len(keys) :], strict=True):
        if one.present().any():
            if (typed := typed_array(one)) is None:
                return None
            types[key], arrays[key] = typed
    numbers = [arrow_tables.from_wire(one) for one in ends or [ids]]
    blocks = []
    for group, places in groups.items():
        rows = arrow.array(places)
        taken = {key: array.take(rows) for key, array in arrays.items()}
        held = {key: array for key, array in taken.items() if array.null_count < len(array)}
        own = [array.take(rows) for array in numbers]
        firsts = {key: array.is_valid().index(True).as_py() for key, array in held.items()}
        ordered = {key: types[key] for key in sorted(held, key=firsts.__getitem__)}
        blocks.append(EntityBlock(group, places, own, ordered, held))
    return blocks


def typed_array(column: WireColumn) -> tuple[str, Any] | None:
    """The ``type_of`` of all values of a column, and its ``plain_array``.

    Returns None also for lists with a null, which count as nested, or with NaN or an infinity.
    """
    if (array := plain_array(column)) is None:
        return None
    if not arrow.types.is_list(array.type):
        return temporal_type(column) or _PLAIN_TYPES[str(array.type)], array
    if array.values.null_count or not is_finite(array.values):
        return None
    return f"{_PLAIN_TYPES[str(array.type.value_type)]}[]", array


def is_finite(array: Any) -> bool:
    """Whether an array has neither NaN nor an infinity."""
    return not arrow.types.is_floating(array.type) or not compute.is_finite(array).false_count
