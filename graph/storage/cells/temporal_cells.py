"""Converts dates, times and durations between bytes and typed cells, without an object for each.

Their bytes (``value_codec.py``) have the fields at fixed places, and the time zone last. So the
values become the rows of a matrix of bytes, in which each field is a column. Such a row is a
*record*. Write sets and pages contain these records. A heap also caches them for values that it
holds as objects, from their first read on.

*Typed cells* are the integer matrix of a ``TemporalVector``, with one row for each value and
columns such as ``DAY``, ``TICKS`` (nanoseconds of the day), ``OFFSET`` and ``ZONE``. A *heap*
stores a column's objects by number (``heap.py``), the older ones encoded in pages.

``temporal_cells`` reads from a heap, ``temporal_bytes`` encodes a vector, and ``decoded_cells``
decodes the bytes of a write set. These are shortcuts: they return None for anything unusual, and
the caller then handles the values one by one.

For example, the record of a date has five bytes: its tag, and the day's ordinal as an i32. A
date-time adds an i64 with its nanoseconds of the day, and then its zone (``base/zone_codec.py``). A
*presumed* zone belongs to a value of an old release, whose UTC offset may still be corrected.
"""

from bisect import bisect_right
from datetime import timezone, tzinfo
from itertools import compress
from operator import attrgetter
from typing import Any

import numpy as np

from rayft.graph.errors import GraphError
from rayft.graph.storage.base.byte_strings import Bytes, ByteStrings
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.value_codec import TEMPORAL_TAGS, encode_value, read_value
from rayft.graph.storage.base.zone_codec import (
    NAME_ALONE,
    NAME_AND_OFFSET,
    RULELESS,
    PresumedZone,
    old_rules,
    zone_bytes,
)
from rayft.graph.storage.cells.heap import Heap, ObjectArray
from rayft.graph.storage.cells.heap_segments import Form, heap_column
from rayft.graph.values.arrays import stable_order
from rayft.graph.values.arrow_texts import KERNEL_ROWS_MIN
from rayft.graph.values.temporal.values import (
    NANOS_PER_DAY,
    NANOS_PER_SECOND,
    UNIX_EPOCH_ORDINAL,
    installed_zone,
    offset_seconds,
    pinned_zone,
    zone_name,
)
from rayft.graph.values.temporal.vector import (
    DAY,
    DAYS,
    MONTHS,
    NANOS,
    OFFSET,
    SECONDS,
    TICKS,
    ZONE,
    TemporalType,
    TemporalVector,
    temporal_type,
)
from rayft.graph.values.temporal.vector_fields import is_ordinary
from rayft.graph.values.temporal.zone_offsets import local_offsets
from rayft.graph.values.vector import BoolArray, IntArray, Vector

# Below these numbers of values, in total or per page, handling them as objects is faster.
_VALUES_MIN = 32  # tuning only; tests vary it from 1 to 16
_VALUES_PER_PAGE_MIN = 8  # tuning only; tests vary it from 1 to 4
# The maximum size of an encoded value. It fits a date-time with the longest zone name.
_RECORD_BYTES = 52
_OFFSET_BYTES = 4  # the UTC offset, which follows the name of a zone
_NULL = 0  # null is encoded as this single byte
_NO_BYTES: Bytes = np.empty(0, np.uint8)
_TIME_FIELDS = ((TICKS, 8),)
_DATE_FIELDS = ((DAY, 4),)
# The encoded fields after the tag byte, each as (column in the typed cells, size in bytes).
_FIELDS = {
    TemporalType.DATE: _DATE_FIELDS,
    TemporalType.LOCAL_TIME: _TIME_FIELDS,
    TemporalType.ZONED_TIME: _TIME_FIELDS,
    TemporalType.LOCAL_DATETIME: _DATE_FIELDS + _TIME_FIELDS,
    TemporalType.ZONED_DATETIME: _DATE_FIELDS + _TIME_FIELDS,
    TemporalType.DURATION: ((MONTHS, 8), (DAYS, 8), (SECONDS, 8), (NANOS, 4)),
}


def temporal_cells(heap: Heap, numbers: IntArray) -> TemporalVector | None:
    """Read heap values as a temporal vector; None if they are few or not of one temporal type."""
    if len(numbers) < _VALUES_MIN:
        return None
    present = numbers != 0
    # The first value that is not null gives the type, and stands in for the nulls.
    example = numbers.item(present.argmax())
    type = temporal_type(heap.values[example])
    is_scan = type is not None and len(numbers) >= KERNEL_ROWS_MIN and heap.pages
    if is_scan and (cached := _cached_cells(heap, numbers, present)) is not None:
        return cached
    records = None if type is None else _records_in_heap(heap, np.where(present, numbers, example))
    if type is None or records is None:
        return None
    # ``numbers`` is copied below, since it may be a view of cells that a later write changes.
    objects = heap.values
    source = (objects, numbers.copy()) if isinstance(objects, np.ndarray) else None
    return _decode_records(type, records, present, source)


def uncached_cells(heap: Heap, numbers: IntArray) -> TemporalVector | None:
    """Like ``temporal_cells``, for values without nulls. Those in pages are not cached."""
    type = temporal_type(heap.peek(numbers[:1])[0])
    records = None if type is None else _records_in_heap(heap, numbers)
    if type is None or records is None:
        return None
    return _decode_records(type, records, np.ones(len(numbers), np.bool_))


def _concatenate(parts: list[TemporalVector]) -> Vector | None:
    return Vector.concat(parts) if len({part.type for part in parts}) == 1 else None


_TEMPORAL_FORM = Form(uncached_cells, _concatenate, TemporalVector.slice)


def _cached_cells(heap: Heap, numbers: IntArray, present: BoolArray) -> TemporalVector | None:
    """Read through the cache of ``heap_segments.py``, and put the nulls back in."""
    is_full = present.all()
    non_null = numbers if is_full else numbers.compress(present)
    found: TemporalVector | None = heap_column(heap, non_null, _TEMPORAL_FORM)
    if found is None or is_full:
        return found
    return found.take(present.cumsum() - 1).with_nulls(present)


def encoded_cells(vector: Vector) -> bytes | None:
    """Encode a vector in bulk. Returns None unless it has many dates or times of one zone.

    Its values are then equally long, and every release can decode them in bulk.
    """
    if not isinstance(vector, TemporalVector) or vector.type is TemporalType.DURATION:
        return None
    zone, *others = vector.zones
    names = set(map(zone_name, vector.zones))
    is_named = len(names) == 1 and names.isdisjoint((None, *RULELESS))
    is_constant = not others and (zone is None or isinstance(zone, timezone) or names <= RULELESS)
    if not (is_named or is_constant) or (encoded := temporal_bytes(vector)) is None:
        return None
    return encoded.amid_zeros(~vector.null_mask()).tobytes()


def temporal_bytes(vector: TemporalVector) -> ByteStrings | None:
    """Encode the rows that are not null.

    Returns None if they are few, are outside the ordinary range, or have a presumed zone.
    """
    if len(vector) < _VALUES_MIN or any(isinstance(zone, PresumedZone) for zone in vector.zones):
        return None
    non_null = vector if vector.present is None else vector.take(vector.present)
    if not len(non_null) or not is_ordinary(non_null):
        return None
    cells = non_null.cells
    is_duration = vector.type is TemporalType.DURATION
    zones = np.zeros(len(cells), np.int64) if is_duration else cells[:, ZONE]
    # Encode one example value for each zone, and copy it to all rows of that zone as a template.
    # Then overwrite the fields, and the UTC offset where the template has one.
    example_rows = np.zeros(len(vector.zones), np.int64)
    example_rows[zones] = np.arange(len(zones))
    templates = list(map(encode_value, non_null.take(example_rows).data.tolist()))
    records = (
        np.array(templates, f"S{max(map(len, templates))}")[:, None].view(np.uint8).take(zones, 0)
    )
    if is_duration:  # encoded seconds and nanoseconds have the same sign
        borrows = (cells[:, SECONDS] < 0) & (cells[:, NANOS] > 0)
        cells = cells + borrows[:, None] * [0, 0, 1, -NANOS_PER_SECOND]
    start = 1
    for column, size in _FIELDS[vector.type]:
        numbers = cells[:, column] + UNIX_EPOCH_ORDINAL * (column == DAY and not is_duration)
        records[:, start : start + size].view(f"<i{size}")[:, 0] = numbers
        start += size
    sizes = np.array(list(map(len, templates))).take(zones)
    has_offset = [
        len(template) > start + 1 and template[start] != NAME_ALONE for template in templates
    ]
    for size in {len(template) for template in compress(templates, has_offset)}:
        offsets = records[:, size - _OFFSET_BYTES : size].view("<i4")[:, 0]
        np.copyto(offsets, cells[:, OFFSET], where=(sizes == size) & np.take(has_offset, zones))
    return ByteStrings.of_rows(records, sizes)


def decoded_cells(data: bytes, start: int, count: int) -> tuple[TemporalVector, int] | None:
    """Decode ``count`` temporal values and nulls; also return the end position.

    Returns None if the values must be decoded one by one: for example, if they are few, or are not
    all of one temporal type.
    """
    if count < _VALUES_MIN:
        return None
    # The first value that is not null gives the type and the likely width of all records.
    first = next((at for at in range(start, min(start + count, len(data))) if data[at]), None)
    if first is None or data[first] not in TEMPORAL_TAGS:
        return None
    example, end = read_value(data, first)
    type = temporal_type(example)
    assert type is not None
    width = end - first
    raw = np.frombuffer(data, np.uint8)
    end = start + count * width
    # Without nulls and with equal widths, the bytes are a matrix of records already.
    if end <= len(data) and _NULL not in data[start:end:width]:
        vector = _decode_equal_length_records(type, raw[start:end].reshape(count, width))
        if vector is not None:
            return vector, end
    # Otherwise, locate each value and copy it into a row that is padded with zeros.
    if (bounds := _record_bounds(data, start, count, type)) is None:
        return None
    present = raw.take(bounds[:-1]) != _NULL
    starts = bounds[:-1][present]
    sizes = np.diff(bounds)[present]
    columns = np.arange(sizes.max())
    records = raw.take(starts[:, None] + columns, mode="clip")
    records[columns >= sizes[:, None]] = 0
    if (vector := _decode_and_check_records(type, records)) is None:
        return None
    if not present.all():
        vector = vector.take(present.cumsum() - 1).with_nulls(present)
    return vector, bounds.item(-1)


def decoded_rows(records: Bytes) -> TemporalVector | None:
    """Decode rows of bytes; None unless each is as long as the first, which is a temporal value."""
    type = temporal_type(read_value(records[0].tobytes(), 0)[0])
    return None if type is None else _decode_equal_length_records(type, records)


def _fields_end(type: TemporalType) -> int:
    """Return the size of a record's tag and fields, which is where its zone starts."""
    return 1 + sum([size for _, size in _FIELDS[type]])


def _decode_equal_length_records(type: TemporalType, records: Bytes) -> TemporalVector | None:
    """Decode rows that were cut on the guess that all values are as long as the first.

    Returns None unless each row has the same kind of zone as the first, and so the same length.
    """
    zone = records[:, _fields_end(type) :]
    if zone.size:
        # Compare the zone's tag, and for a named zone also the two bytes with the length of the
        # name.
        zone = zone[:, : 3 if zone[0, 0] in (NAME_ALONE, NAME_AND_OFFSET) else 1]
    return None if (zone != zone[0]).any() else _decode_and_check_records(type, records)


def _decode_and_check_records(type: TemporalType, records: Bytes) -> TemporalVector | None:
    """Like ``_decode_records``, but also returns None if a value is out of range."""
    vector = _decode_records(type, records, np.ones(len(records), np.bool_))
    if vector is None or not is_ordinary(vector):
        return None
    is_clock = type is not TemporalType.DURATION
    return None if is_clock and (vector.cells[:, TICKS] // NANOS_PER_DAY).any() else vector


def _record_bounds(data: bytes, position: int, count: int, type: TemporalType) -> IntArray | None:
    """Locate values that are null or have the tag of ``type``. The last bound is their end."""
    fields = _fields_end(type)
    has_zone = type not in (TemporalType.DATE, TemporalType.DURATION)
    bounds = [position]
    try:
        for _ in range(count):
            if not data[position]:
                position += 1
            else:
                position += fields + zone_bytes(data, position + fields) if has_zone else fields
            bounds.append(position)
    except IndexError:  # a value of another type has misled the count
        return None
    found = np.array(bounds)
    return found if position <= len(data) and np.diff(found).max() <= _RECORD_BYTES else None


def _decode_records(
    type: TemporalType,
    records: Bytes,
    present: BoolArray,
    source: tuple[ObjectArray, IntArray] | None = None,
) -> TemporalVector | None:
    """Decode records to a vector, with null where not ``present``.

    Returns None if their tags differ, or if ``_decode_zones`` cannot handle their zones. ``source``
    has the heap's objects and the rows' numbers in it, if the values exist as objects.
    """
    if (records[:, 0] != records[0, 0]).any():
        return None
    cells = np.zeros((len(records), 4), dtype=np.int64, order="F")
    start = 1
    for column, size in _FIELDS[type]:
        cells[:, column] = records[:, start : start + size].view(f"<i{size}")[:, 0]
        start += size
    if type is TemporalType.DURATION:
        carry, cells[:, NANOS] = np.divmod(cells[:, NANOS], NANOS_PER_SECOND)
        cells[:, SECONDS] += carry
    elif _FIELDS[type] is not _TIME_FIELDS:
        cells[:, DAY] -= UNIX_EPOCH_ORDINAL
    zones = (None,) if records.shape[1] == start else _decode_zones(type, records, start, cells)
    if zones is None:
        return None
    return TemporalVector(type, cells, None if present.all() else present, zones, source=source)


def _decode_zones(
    type: TemporalType, records: Bytes, start: int, cells: IntArray
) -> tuple[tzinfo | None, ...] | None:
    """Return the distinct time zones, which are encoded from byte ``start`` of each record.

    Each row's UTC offset and the index of its zone are written into ``cells``.
    """
    encoded = records[:, start:]
    # Group the rows by the bytes of their zone. ``example_rows`` has one example row for each
    # group, and only that row is decoded.
    example_rows: Any = [0]
    groups = np.zeros(len(records), np.int64)
    if not _are_equal(encoded):
        if _are_equal(encoded[:, :-_OFFSET_BYTES]) and encoded.shape[1] > _OFFSET_BYTES:
            keys = encoded[:, -_OFFSET_BYTES:].view("<i4")[:, 0]  # numbers are sorted faster
        else:
            keys = encoded.view(f"S{encoded.shape[1]}")[:, 0]
        _, example_rows, groups = np.unique(keys, return_index=True, return_inverse=True)
    zones: dict[tzinfo | None, int] = {}
    for group, example_row in enumerate(example_rows):
        record = records[example_row].tobytes()
        value, end = read_value(record, 0)
        if isinstance(getattr(value, "tzinfo", None), PresumedZone):
            return None
        has_offset = record[start] != NAME_ALONE
        if temporal_type(value) is not type or (has_offset and encode_value(value) != record[:end]):
            return None
        rows = np.flatnonzero(groups == group) if len(example_rows) > 1 else slice(None)
        name = zone_name(value.tzinfo) if type is TemporalType.ZONED_DATETIME else None
        cells[rows, OFFSET] = offset_seconds(value) or 0
        if name is None or name in RULELESS:
            cells[rows, ZONE] = zones.setdefault(value.tzinfo, len(zones))
            continue
        if not has_offset and (rules := old_rules(name)) is not None:
            cells[rows, OFFSET] = local_offsets(rules, cells[rows, DAY], cells[rows, TICKS])
        cells[rows, ZONE] = _named_zones(name, cells[rows], zones)
    return tuple(zones)


def _named_zones(name: str, cells: IntArray, zones: dict[tzinfo | None, int]) -> IntArray:
    """Return the number in ``zones`` of a zone that has each row's offset, and add new zones."""
    offsets = cells[:, OFFSET]
    numbers = np.full(len(cells), -1)
    if (rules := installed_zone(name)) is not None:
        agrees = local_offsets(rules, cells[:, DAY], cells[:, TICKS]) == offsets
        numbers[agrees] = zones.setdefault(rules, len(zones))
    for seconds in distinct(offsets[numbers < 0]).tolist():
        pinned = zones.setdefault(pinned_zone(name, seconds), len(zones))
        numbers[(numbers < 0) & (offsets == seconds)] = pinned
    return numbers


def _are_equal(rows: Bytes) -> bool:
    """Whether all rows equal the first."""
    return bool(rows.tobytes() == rows[0].tobytes() * len(rows))


def _records_in_heap(heap: Heap, numbers: IntArray) -> Bytes | None:
    """Return the encoded heap values as zero-padded rows of a byte matrix.

    Returns None if a value cannot be temporal, or if the values are spread over too many pages.
    """
    pages, first_object, objects = heap.parts()
    if numbers.min() >= first_object:
        return _records_of_objects(heap, first_object, objects, numbers - first_object)
    order = None if (numbers[1:] >= numbers[:-1]).all() else stable_order([numbers])
    ascending = numbers if order is None else numbers[order]
    parts: list[tuple[slice, Bytes]] = []
    start = 0
    while start < len(numbers):
        if ascending[start] >= first_object:
            stop = len(numbers)
            part = _records_of_objects(
                heap, first_object, objects, ascending[start:] - first_object
            )
        else:
            page = pages[bisect_right(pages, ascending.item(start), key=attrgetter("first")) - 1]
            stop = int(ascending.searchsorted(page.first + page.count))
            part = page.records(ascending[start:stop], _RECORD_BYTES)
        if part is None or len(parts) * _VALUES_PER_PAGE_MIN > len(numbers):
            return None
        parts.append((slice(start, stop), part))
        start = stop
    records = np.zeros((len(numbers), max(part.shape[1] for _, part in parts)), dtype=np.uint8)
    for rows, part in parts:
        records[rows, : part.shape[1]] = part
    if order is None:
        return records
    places = np.empty_like(order)  # NumPy gathers rows far faster than it scatters them
    places[order] = np.arange(len(order))
    return records.take(places, axis=0)


def _record_cache(heap: Heap, first_object: int, count: int) -> tuple[Bytes, Bytes]:
    """Return the heap's cache of encoded values, and their lengths (0: not cached yet).

    The cache is grown to hold ``count`` values from the heap number ``first_object`` on.
    """
    # The cache is void if the objects now start at another heap number.
    cached_first, old_records, old_lengths = heap.records or (None, _NO_BYTES, _NO_BYTES)
    is_valid = cached_first == first_object
    if is_valid and len(old_lengths) >= count:
        return old_records, old_lengths
    records = np.zeros((count, _RECORD_BYTES), np.uint8)
    lengths = np.zeros(count, np.uint8)
    if is_valid:
        # Copy the lengths first, since other threads may add records in the meantime.
        lengths[: len(old_lengths)] = old_lengths
        records[: len(old_lengths)] = old_records
    heap.records = first_object, records, lengths
    return records, lengths


def _records_of_objects(
    heap: Heap, first_object: int, objects: ObjectArray, object_indexes: IntArray
) -> Bytes | None:
    """Return the encodings of in-memory heap values, and cache those that were missing."""
    records, lengths = _record_cache(heap, first_object, len(objects))
    missing = distinct(object_indexes[lengths[object_indexes] == 0])
    if len(missing):
        values = objects[missing].tolist()
        if any(temporal_type(value) is None for value in values):
            return None
        try:
            encoded = list(map(encode_value, values))
        except GraphError:  # the transaction that wrote the value will fail
            return None
        if max(map(len, encoded)) > _RECORD_BYTES:
            return None
        records[missing] = np.array(encoded, f"S{_RECORD_BYTES}")[:, None].view(np.uint8)
        # Set the lengths last: concurrent readers take them to mean that the records are complete.
        lengths[missing] = list(map(len, encoded))
    found: Bytes = records.take(object_indexes, axis=0)[:, : lengths.take(object_indexes).max()]
    return found
