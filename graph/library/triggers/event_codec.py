"""Encodes the events of a transaction for a trigger's backlog, as a sequence of property values.

The backlog is the queue of pending runs of an AFTER COMMIT trigger. A *kind* of events is a pair
such as ``(NODE, UPDATE)``. Each kind begins with the list ``[index of the kind, count]``. Created
ids follow in lists. An update or a deleted entity is the number of its fields, and then the fields:

* Property update: id, key, old value, new value.
* Label update: id, label, whether it was added.
* Deleted node: id, labels, and then each property's key and value.
* Deleted relationship: id, type, start, end, and then each property's key and value.

For example, a transaction that changes ``age`` of node 7 from 30 to 31 is encoded as the values
``[index of (NODE, UPDATE), 1]``, ``4``, ``7``, ``"age"``, ``30``, ``31``.

Consecutive updates of one label or property mostly have equally long bytes with the same layout.
For speed, such a *run* is decoded at once, as a matrix of bytes with a row for each event. The
result is an ``UpdateColumn``, which holds the ids, old values and new values as vectors. Large
transactions arrive as such columns too (``Updates``), and are encoded to the same format.

The server calls ``encode_events`` at a commit, and ``decode_events`` when the trigger runs. The
*rank* of an update is its position among the updates of its kind, and a value's *tag* is its first
byte, which names its type.
"""

import struct
from itertools import pairwise
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from rayft.graph.errors import CorruptionError
from rayft.graph.library.triggers.events import KINDS, Events
from rayft.graph.library.triggers.updates import UpdateColumn, Updates, in_rank_order
from rayft.graph.storage.base.value_codec import encode_value, read_value, write_value
from rayft.graph.storage.capture.touched import DELETE, UPDATE
from rayft.graph.storage.cells.temporal_cells import decoded_cells, encoded_cells
from rayft.graph.storage.schema import NODE
from rayft.graph.values import Node, Relationship
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.references import boxed, objects
from rayft.graph.values.temporal.vector import TemporalType, TemporalVector
from rayft.graph.values.vector import Kind, Vector

# Under this key, ``Events`` in a backlog list the bytes of the transaction's metadata.
METADATA: Final = ("transaction", "metadata")
_KINDS_BY_NUMBER: Final = (*KINDS, METADATA)
_IDS_PER_LIST: Final = 1_024
# The fewest events that are decoded as a run.
_RUN_MIN: Final = 64  # tuning only; tests vary it from 2 to 4
# The types, besides dates, of which all values with one tag are equally long.
_FIXED_WIDTH_TYPES: Final = frozenset((type(None), bool, int, float))
# For each kind of number: its tag, and the layout of the bytes that follow.
_NUMBERS: Final = {Kind.INT: (encode_value(0)[0], "<i8"), Kind.FLOAT: (encode_value(0.0)[0], "<f8")}


def encode_events(events: Events) -> bytes:
    """Encode a transaction's events in the format that the module's docstring describes."""
    out = bytearray()
    for kind, kind_events in events.items():
        write_value(out, [_KINDS_BY_NUMBER.index(kind), len(kind_events)])
        # ``kind`` is (entity, action). The three cases are updates that are held as columns,
        # updates or deletions that are held one by one, and plain values such as created ids.
        if isinstance(kind_events, Updates):
            rows = in_rank_order([*map(_encoded_updates, kind_events.columns)], kind_events.columns)
            out += b"".join(rows.to_list())
        elif kind[1] in (UPDATE, DELETE):
            for event in kind_events:
                fields = event if kind[1] == UPDATE else _deleted_entity_fields(event)
                for value in (len(fields), *fields):
                    write_value(out, value)
        else:
            for start in range(0, len(kind_events), _IDS_PER_LIST):
                write_value(out, kind_events[start : start + _IDS_PER_LIST])
    return bytes(out)


def _deleted_entity_fields(entity: Node | Relationship) -> list[Any]:
    properties = [each for pair in entity.items() for each in pair]
    if isinstance(entity, Node):
        return [entity.id, list(entity.labels), *properties]
    return [entity.id, entity.type, entity.start, entity.end, *properties]


def _encoded_updates(column: UpdateColumn) -> Vector:
    """The bytes of each event of a column."""
    # A label update has no old value. The fields are the id, the name and these values.
    values = [column.new] if column.old is None else [column.old, column.new]
    count = len(column.ids)
    fields = (
        [encode_value(2 + len(values))] * count,
        _encoded_values(Vector(Kind.INT, column.ids)),
        [encode_value(column.name)] * count,
        *map(_encoded_values, values),
    )
    return objects([*map(b"".join, zip(*fields, strict=True))])


def _encoded_values(values: Vector) -> list[bytes]:
    """Apply ``encode_value`` to each row."""
    nulls = values.null_mask()
    data = None
    if nulls.all():
        return [encode_value(None)] * len(values)
    # Numbers and dates without nulls have a fixed width, and are encoded all at once.
    if values.kind in _NUMBERS and not nulls.any():
        tag, layout = _NUMBERS[values.kind]
        records = np.empty(len(values), [("tag", "u1"), ("number", layout)])
        records["tag"], records["number"] = tag, values.data
        data = records.tobytes()
    elif isinstance(values, TemporalVector) and values.type is TemporalType.DATE:
        data = None if nulls.any() else encoded_cells(values)
    if data is None:
        return [*map(encode_value, boxed(values))]
    # Cut the bytes into one equally long piece for each value ("V9" is NumPy's type of 9 bytes).
    rows: list[bytes] = np.frombuffer(data, f"V{len(data) // len(values)}").tolist()
    return rows


def decode_events(data: bytes) -> Events:
    """Decode the output of ``encode_events``. Raises ``CorruptionError`` if it is damaged."""
    events: Events = {}
    position = 0
    try:
        while position < len(data):
            (number, count), position = read_value(data, position)
            kind = _KINDS_BY_NUMBER[number]
            if kind[1] == UPDATE:
                events[kind], position = _read_updates(data, position, count)
                continue
            kind_events = events[kind] = []
            while len(kind_events) < count:
                if kind[1] == DELETE:
                    fields, bounds = _read_fields(data, position)
                    kind_events.append(_deleted_entity(kind[0], fields))
                    position = bounds[-1]
                else:
                    values, position = read_value(data, position)
                    kind_events += values
    except (struct.error, ValueError, IndexError, TypeError) as error:
        raise CorruptionError(f"the events of a trigger are damaged: {error!r}") from error
    return events


def _read_fields(data: bytes, position: int) -> tuple[tuple[Any, ...], list[int]]:
    """Read one event. Returns its fields, and the start of each field and the end of the last."""
    count, position = read_value(data, position)
    fields = []
    bounds = [position]
    for _ in range(count):
        value, position = read_value(data, position)
        fields.append(value)
        bounds.append(position)
    return tuple(fields), bounds


def _deleted_entity(entity: str, fields: tuple[Any, ...]) -> Node | Relationship:
    # The properties follow a node's id and labels, or a relationship's id, type, start and end.
    first_property = 2 if entity == NODE else 4
    properties = dict(zip(fields[first_property::2], fields[first_property + 1 :: 2], strict=True))
    if entity == NODE:
        return Node(fields[0], tuple(fields[1]), properties)
    return Relationship(fields[0], fields[1], fields[2], fields[3], properties)


def _read_updates(data: bytes, start: int, count: int) -> tuple[Any, int]:
    """Read ``count`` updates, and return them with their end position.

    ``rank`` is the index of the next event. The loop tries to read a run of up to ``window`` events
    at once. After a success the window grows. After a failure, events are read singly until the
    rank ``next_try``, so that irregular data does not pay for an attempt at each event.
    """
    singles: dict[int, tuple[Any, ...]] = {}  # by rank
    runs: list[UpdateColumn] = []
    rank = next_try = 0
    window = _RUN_MIN
    while rank < count:
        fields, bounds = _read_fields(data, start)
        if next_try <= rank <= count - _RUN_MIN:
            offsets = [bound - start for bound in bounds]
            matrix = _run_at(data, start, fields, offsets, min(window, count - rank))
            if len(matrix) >= _RUN_MIN:
                runs.append(_column_of(matrix, fields, offsets, rank))
                rank += len(matrix)
                start += matrix.size
                window = 4 * len(matrix)
                continue
            next_try = rank + _RUN_MIN
            window = _RUN_MIN
        singles[rank] = fields
        rank += 1
        start = bounds[-1]
    if not runs:
        return [*singles.values()], start
    return Updates([*runs, *Updates.of_ranked(singles.items()).columns]), start


def _run_at(
    data: bytes, start: int, fields: tuple[Any, ...], offsets: list[int], rows_max: int
) -> npt.NDArray[np.uint8]:
    """The bytes of the events from ``start`` on that differ from the first only in numbers.

    ``fields`` are those of the first event: id, name, and one or two values. ``offsets`` has the
    start of each field within that event's bytes, and then the event's length. The result has a row
    for each event, and no rows if the first event's values have no fixed width.
    """
    width = offsets[-1]
    rows = min(rows_max, (len(data) - start) // width)
    matrix = np.frombuffer(data, np.uint8, rows * width, start).reshape(rows, width)
    other_types = set(map(type, (fields[0], *fields[2:]))) - _FIXED_WIDTH_TYPES
    if other_types and other_types != {driver.Date}:
        return matrix[:0]
    # The byte positions that must be equal in all rows: those of the number of fields, those of the
    # name, and the first byte (the tag) of each field. The run ends at the first row that differs.
    layout = [*range(offsets[0]), *range(offsets[1], offsets[2]), *offsets[:-1]]
    differs = (matrix[:, layout] != matrix[0, layout]).any(axis=1)
    return matrix[: differs.argmax()] if differs.any() else matrix


def _column_of(
    matrix: npt.NDArray[np.uint8], fields: tuple[Any, ...], offsets: list[int], rank: int
) -> UpdateColumn:
    """Decode a run. ``fields``, their byte ``offsets`` and ``rank`` describe its first event."""
    cells = [matrix[:, start:stop] for start, stop in pairwise(offsets)]
    ids = _values_in(cells[0], fields[0]).data
    values = [*map(_values_in, cells[2:], fields[2:])]
    old = values[0] if len(values) == 2 else None
    return UpdateColumn(fields[1], ids, np.arange(rank, rank + len(ids)), old, values[-1])


def _values_in(cells: npt.NDArray[np.uint8], first: Any) -> Vector:
    """Decode a value from each row. All rows have the tag of the value ``first``."""
    if type(first) is driver.Date:
        data = cells.tobytes()
        width = cells.shape[1]
        if (decoded := decoded_cells(data, 0, len(cells))) is not None:
            return decoded[0]
        return objects([read_value(data, start)[0] for start in range(0, len(data), width)])
    # For null and booleans, the tag is the whole value, so all rows are equal.
    if type(first) not in (int, float):
        return Vector.constant(first, len(cells))
    kind = Kind.INT if type(first) is int else Kind.FLOAT
    return Vector.of(kind, np.frombuffer(cells[:, 1:].tobytes(), _NUMBERS[kind][1]))
