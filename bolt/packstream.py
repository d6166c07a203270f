"""Decodes PackStream, the binary format of Bolt's values. :mod:`bolt.packer` encodes it.

A value begins with a marker byte that holds its type and, for small ones, its size or the value
itself:

    00..7F, F0..FF  integer -16..127      80..8F, D0 D1 D2  string
    C8 C9 CA CB     integer, 8..64 bits   CC CD CE          bytes
    C1              float                 90..9F, D4 D5 D6  list
    C0 C2 C3        null, false, true     A0..AF, D8 D9 DA  map
    E0              UUID, 16 bytes        B0..BF            structure: field count, tag byte, fields

Version 2 adds only UUIDs. They are decoded regardless of the version, since older clients never
send them.

Reading goes over one whole message held in ``bytes``, so that every check is a comparison with its
length. A declared size is accepted only if that many bytes remain (each element takes at least
one), and it is never used to allocate memory. Depth and the number of elements are counted against
:class:`~bolt.limits.Limits`. :func:`skip` makes the same checks as :func:`unpack`, UTF-8 included,
and keeps nothing: the gateway validates parameters which only a server turns into values.

Source: https://neo4j.com/docs/bolt/current/packstream/.
"""

from collections.abc import Callable
from dataclasses import dataclass
from struct import Struct
from struct import error as StructError
from typing import Any
from uuid import UUID

from rayft.bolt import row_lists
from rayft.bolt.errors import CutShortError, PackStreamError
from rayft.bolt.limits import AUTHENTICATED, Limits


@dataclass(frozen=True, slots=True)
class Structure:
    """A tagged tuple of at most 15 fields. Bolt, not PackStream, defines what each tag means."""

    tag: int
    fields: tuple[Any, ...]


# Called with a tag and its fields; makes the value that stands for the structure.
StructureHook = Callable[[int, list[Any]], Any]
# Decodes a long list of floats, given the offset of its first item and the number of items.
FloatsHook = Callable[[int, int], Any]

_read_u16 = Struct(">H").unpack_from
_read_u32 = Struct(">I").unpack_from

# For each numeric marker: a function that reads the number, given the marker's offset, and the
# length of marker plus number in bytes.
_NUMBERS: dict[int, tuple[Callable[..., tuple[Any, ...]], int]] = {
    marker: (Struct(form).unpack_from, Struct(form).size)
    for marker, form in {0xC1: ">xd", 0xC8: ">xb", 0xC9: ">xh", 0xCA: ">xi", 0xCB: ">xq"}.items()
}
# The low two bits of a sized marker give the width of its size: 1, 2 or 4 bytes.
_STRINGS = (0xD0, 0xD1, 0xD2)
_STRING_8 = 0xD0
_BYTES = (0xCC, 0xCD, 0xCE)
_LISTS = (0xD4, 0xD5, 0xD6)
_MAPS = (0xD8, 0xD9, 0xDA)
_UUID = 0xE0
_FLOAT = 0xC1
# The number of floats that are read or skipped in one call. Embeddings have several hundred.
_FLOATS = 64
_FLOATS_BYTES = 9 * _FLOATS
_FLOAT_MARKERS = bytes((_FLOAT,)) * _FLOATS
_read_floats = Struct(">" + _FLOATS * "xd").unpack_from
# From this many items on, a list is read by ``row_lists.py``.
_ROWS_MIN = 80


class _UnpackState:
    """The state of one recursive call of ``unpack`` or ``skip``."""

    __slots__ = ("elements", "elements_max", "end", "hook", "read_floats", "scanned")

    def __init__(
        self,
        end: int,
        limits: Limits,
        hook: StructureHook | None,
        read_floats: FloatsHook | None = None,
    ) -> None:
        self.end = end
        self.elements_max = self.elements = limits.elements_max
        self.hook = hook
        self.read_floats = read_floats
        self.scanned = 0  # the end of the bytes that ``row_lists.py`` has looked at

    def take(self, count: int, least_bytes: int, at: int, depth: int) -> None:
        """Check a container of ``count`` elements against the remaining bytes and the limits.

        ``least_bytes`` is the minimum encoded size of its content.
        """
        if least_bytes > self.end - at:
            raise PackStreamError(
                f"a container of {count} elements is declared at byte {at}, but only "
                f"{self.end - at} bytes follow"
            )
        if depth <= 0:
            raise PackStreamError(f"values are nested too deeply at byte {at}")
        self.elements -= count
        if self.elements < 0:
            raise PackStreamError(
                f"a message may hold at most {self.elements_max} elements: send the work in "
                "smaller batches"
            )


def unpack(
    data: bytes,
    start: int = 0,
    limits: Limits = AUTHENTICATED,
    hook: StructureHook | None = None,
    read_floats: FloatsHook | None = None,
) -> tuple[Any, int]:
    """Decode the value at offset ``start``, and return it with the offset of its end.

    Structures are given to ``hook``, or become :class:`Structure`. Exceptions from ``hook``
    propagate. Raises ``PackStreamError``.
    """
    try:
        return _unpack(
            data, start, limits.depth_max, _UnpackState(len(data), limits, hook, read_floats)
        )
    except IndexError, StructError:
        raise CutShortError("a value is truncated") from None
    except UnicodeDecodeError as error:
        raise PackStreamError(f"a string is not UTF-8: {error.reason}") from None


def unpack_message(
    data: bytes, limits: Limits = AUTHENTICATED, raw_field: int = -1
) -> tuple[int, list[Any]]:
    """Decode a message, which is a single structure, into its tag and its fields.

    The field numbered ``raw_field`` (from 0) is only validated, and returned as bytes. Raises
    ``PackStreamError``, also if anything follows the structure.
    """
    reading = _UnpackState(len(data), limits, None)
    depth = limits.depth_max
    fields: list[Any] = []
    try:
        count, tag = data[0] - 0xB0, data[1]
        if not 0 <= count < 16:
            raise PackStreamError(f"a message must be a structure, not begin with {data[0]:02x}")
        reading.take(count, count, 2, depth)
        at = 2
        for number in range(count):
            if number == raw_field:
                stop = _skip(data, at, depth - 1, reading)
                fields.append(data[at:stop])
                at = stop
            else:
                field, at = _unpack(data, at, depth - 1, reading)
                fields.append(field)
    except IndexError, StructError:
        raise CutShortError("a message is truncated") from None
    except UnicodeDecodeError as error:
        raise PackStreamError(f"a string is not UTF-8: {error.reason}") from None
    if at != len(data):
        raise PackStreamError(
            f"a message of {len(data)} bytes holds a structure of {at} bytes: the two lengths "
            "must be equal"
        )
    return tag, fields


# A cache of decoded ``extra`` maps. This last field of a RUN is nearly always one of a few small
# maps.
_KNOWN_MAPS: dict[bytes, dict[str, Any]] = {}
_KNOWN_MAPS_MAX = 256
_KNOWN_MAP_BYTES_MAX = 64


def unpack_run(data: bytes, limits: Limits = AUTHENTICATED) -> list[Any] | None:
    """A fast path of ``unpack_message`` for a typical RUN, whose parameters stay bytes.

    Returns None for any other or malformed message, which is left to ``unpack_message``.
    """
    try:
        marker = data[2]
        if marker == 0xD0:
            start, stop = 4, 4 + data[3]
        elif 0x80 <= marker < 0x90:
            start = 3
            stop = 3 + (marker & 15)
        elif marker == 0xD1:
            start, stop = 5, 5 + (data[3] << 8 | data[4])
        else:
            return None
        count = data[stop] - 0xA0
        if not 0 <= count < 16:
            return None
        reading = _UnpackState(len(data), limits, None)
        reading.elements -= 3  # count the three fields of RUN
        at = _skip_entries(data, stop + 1, count, limits.depth_max - 1, reading)
        last = data[at:]
        extra: Any = _KNOWN_MAPS.get(last)  # the type is checked below
        if extra is None:
            extra, end = _unpack(data, at, limits.depth_max - 1, reading)
            if end != len(data) or type(extra) is not dict:
                return None
            if len(last) <= _KNOWN_MAP_BYTES_MAX:
                if len(_KNOWN_MAPS) >= _KNOWN_MAPS_MAX:
                    _KNOWN_MAPS.clear()  # cachetools takes five times as long for a hit
                _KNOWN_MAPS[last] = extra
        return [data[start:stop].decode(), data[stop:at], extra.copy()]
    except IndexError, StructError, PackStreamError, UnicodeDecodeError:
        return None


def skip(data: bytes, start: int = 0, limits: Limits = AUTHENTICATED) -> int:
    """Validate the value at ``start``, and return its end offset. Raises ``PackStreamError``."""
    reading = _UnpackState(len(data), limits, None)
    try:
        stop = _skip(data, start, limits.depth_max, reading)
    except IndexError:
        raise CutShortError("a value is truncated") from None
    except UnicodeDecodeError as error:
        raise PackStreamError(f"a string is not UTF-8: {error.reason}") from None
    if stop > reading.end:
        raise CutShortError("a value is truncated")
    return stop


def _unpack(data: bytes, at: int, depth: int, reading: _UnpackState) -> tuple[Any, int]:
    marker = data[at]
    if marker < 0x80:
        return marker, at + 1
    if marker < 0x90:
        stop = at + marker - 0x7F
        if stop > reading.end:
            raise IndexError
        return data[at + 1 : stop].decode(), stop
    if marker in _NUMBERS:
        read, length = _NUMBERS[marker]
        return read(data, at)[0], at + length
    if marker >= 0xF0:
        return marker - 0x100, at + 1
    if marker < 0xA0:
        return _unpack_list(data, at + 1, marker & 15, depth, reading)
    if marker < 0xB0:
        return _unpack_map(data, at + 1, marker & 15, depth, reading)
    if marker < 0xC0:
        return _unpack_structure(data, at + 1, marker & 15, depth, reading)
    return _unpack_marked(data, at + 1, marker, depth, reading)


def _unpack_marked(
    data: bytes, at: int, marker: int, depth: int, reading: _UnpackState
) -> tuple[Any, int]:
    """Decode a non-numeric value whose marker is between C0 and EF."""
    if marker in _STRINGS or marker in _BYTES:
        start, stop = _sized(data, at, marker, reading.end)
        raw = data[start:stop]
        return (raw if marker in _BYTES else raw.decode()), stop
    if marker == 0xC0:
        return None, at
    if marker == 0xC3:
        return True, at
    if marker == 0xC2:
        return False, at
    if marker == _UUID:
        if at + 16 > reading.end:
            raise IndexError
        return UUID(bytes=data[at : at + 16]), at + 16
    if marker in _LISTS:
        count, at = _size(data, at, marker)
        if reading.read_floats is not None and _are_floats(data, at, count):
            reading.take(count, 9 * count, at, depth)
            return reading.read_floats(at, count), at + 9 * count
        return _unpack_list(data, at, count, depth, reading)
    if marker in _MAPS:
        count, at = _size(data, at, marker)
        return _unpack_map(data, at, count, depth, reading)
    raise _reserved(marker, at)


def _are_floats(data: bytes, at: int, count: int) -> bool:
    if count < _FLOATS or data[at] != _FLOAT:
        return False
    return data[at : at + 9 * count : 9].count(_FLOAT) == count


def _reserved(marker: int, at: int) -> PackStreamError:
    return PackStreamError(f"marker {marker:02x} at byte {at - 1} is reserved in PackStream")


def _size(data: bytes, at: int, marker: int) -> tuple[int, int]:
    """Decode the size field that follows ``marker``; return it and the offset after it."""
    width = marker & 3
    if width == 0:
        return data[at], at + 1
    if width == 1:
        return _read_u16(data, at)[0], at + 2
    return _read_u32(data, at)[0], at + 4


def _sized(data: bytes, at: int, marker: int, end: int) -> tuple[int, int]:
    """Start and stop of a string's or byte array's content."""
    size, start = _size(data, at, marker)
    if size > end - start:
        raise PackStreamError(
            f"{size} bytes of content are declared at byte {at}, but only {end - start} follow"
        )
    return start, start + size


def _read_rows(
    data: bytes, at: int, count: int, depth: int, reading: _UnpackState, items: list[Any] | None
) -> tuple[int, int]:
    """Read leading items of a long list in bulk. Return the next offset and the remaining count.

    A window may reach beyond its list. Lists that begin in it get none, so the time stays linear.
    """
    if at < reading.scanned or depth <= row_lists.DEPTH_MAX or not _is_container(data[at]):
        return at, count
    while count >= _ROWS_MIN:
        reading.scanned = at + row_lists.WINDOW_BYTES
        values, elements, stop = row_lists.leading_items(data, at, count)
        reading.take(elements, 0, at, depth)
        if items is not None:
            items += values
        at = stop
        count = count - len(values)
        if 2 * (reading.scanned - stop) > row_lists.WINDOW_BYTES:  # an item was left out early
            break
    return at, count


def _is_container(marker: int) -> bool:
    return 0x90 <= marker < 0xB0 or marker in _MAPS


def _unpack_list(
    data: bytes, at: int, count: int, depth: int, reading: _UnpackState
) -> tuple[list[Any], int]:
    reading.take(count, count, at, depth)
    items: list[Any] = []
    if count >= _ROWS_MIN:
        at, count = _read_rows(data, at, count, depth, reading, items)
    append = items.append
    below = depth - 1
    while count >= _FLOATS and data[at : at + _FLOATS_BYTES : 9] == _FLOAT_MARKERS:
        items += _read_floats(data, at)
        at += _FLOATS_BYTES
        count -= _FLOATS
    for _ in range(count):
        marker = data[at]
        if marker < 0x80:
            append(marker)
            at += 1
        else:
            item, at = _unpack(data, at, below, reading)
            append(item)
    return items, at


def _unpack_map(
    data: bytes, at: int, count: int, depth: int, reading: _UnpackState
) -> tuple[dict[str, Any], int]:
    """Decode a map. For a repeated key the last value wins, as it does in drivers."""
    reading.take(count, 2 * count, at, depth)
    entries: dict[str, Any] = {}
    end = reading.end
    below = depth - 1
    for _ in range(count):
        marker = data[at]
        if marker >> 4 == 8:
            start = at + 1
            at += marker - 0x7F
        elif marker in _STRINGS:
            start, at = _sized(data, at + 1, marker, end)
        else:
            raise PackStreamError(f"a map key at byte {at} is not a string (marker {marker:02x})")
        # Read the value's marker before decoding the key, so that a truncated key raises IndexError
        # and not a decoding error.
        marker = data[at]
        key = data[start:at].decode()
        # The usual values of a row are decoded here, which saves up to four calls for each.
        if marker >> 4 == 8 and (stop := at + marker - 0x7F) <= end:
            entries[key] = data[at + 1 : stop].decode()
            at = stop
        elif marker == _STRING_8 and (stop := at + 2 + data[at + 1]) <= end:
            entries[key] = data[at + 2 : stop].decode()
            at = stop
        elif marker < 0x80:
            entries[key] = marker
            at += 1
        elif marker in _NUMBERS:
            read, length = _NUMBERS[marker]
            (entries[key],) = read(data, at)
            at += length
        elif marker >> 4 == 10:
            entries[key], at = _unpack_map(data, at + 1, marker & 15, below, reading)
        else:
            entries[key], at = _unpack(data, at, below, reading)
    return entries, at


def _unpack_structure(
    data: bytes, at: int, count: int, depth: int, reading: _UnpackState
) -> tuple[Any, int]:
    reading.take(count, count + 1, at, depth)
    tag = data[at]
    at += 1
    fields: list[Any] = []
    below = depth - 1
    for _ in range(count):
        field, at = _unpack(data, at, below, reading)
        fields.append(field)
    hook = reading.hook
    return (Structure(tag, tuple(fields)) if hook is None else hook(tag, fields)), at


# The encoded length of a value, indexed by its marker. It is 0 if the length varies or the content
# must be checked.
_FIXED = bytes(
    1
    if marker < 0x80 or marker >= 0xF0 or marker in (0x80, 0xC0, 0xC2, 0xC3)
    else {_UUID: 17, _FLOAT: 9, 0xC8: 2, 0xC9: 3, 0xCA: 5, 0xCB: 9}.get(marker, 0)
    for marker in range(256)
)


def _skip(data: bytes, at: int, depth: int, reading: _UnpackState) -> int:
    """Step over a value. It may overshoot the end, which the next read or ``skip`` notices."""
    marker = data[at]
    length = _FIXED[marker]
    if length:
        return at + length
    at += 1
    if marker < 0x90 or marker in _STRINGS:
        return _skip_string(data, at, marker, reading.end)
    if marker < 0xA0 or marker in _LISTS:
        count, at = (marker & 15, at) if marker < 0xA0 else _sized_count(data, at, marker)
        reading.take(count, count, at, depth)
        if count >= _ROWS_MIN:
            at, count = _read_rows(data, at, count, depth, reading, None)
        while count >= _FLOATS and data[at : at + _FLOATS_BYTES : 9] == _FLOAT_MARKERS:
            at += _FLOATS_BYTES
            count -= _FLOATS
    elif marker < 0xB0 or marker in _MAPS:
        count, at = (marker & 15, at) if marker < 0xB0 else _sized_count(data, at, marker)
        return _skip_entries(data, at, count, depth, reading)
    elif marker < 0xC0:
        count = marker & 15
        reading.take(count, count + 1, at, depth)
        at += 1
    elif marker in _BYTES:
        return _sized_content(data, at, marker, reading.end)[1]
    else:
        raise _reserved(marker, at)
    below = depth - 1
    for _ in range(count):
        length = _FIXED[data[at]]
        at = at + length if length else _skip(data, at, below, reading)
    return at


def _skip_entries(data: bytes, at: int, count: int, depth: int, reading: _UnpackState) -> int:
    reading.take(count, 2 * count, at, depth)
    end = reading.end
    below = depth - 1
    for _ in range(count):
        marker = data[at]
        if marker >> 4 == 8 and data[at + 1 : (stop := at + marker - 0x7F)].isascii():
            at = stop  # if this is past the end, reading the value's marker below fails
        elif marker >> 4 == 8 or marker in _STRINGS:
            at = _skip_string(data, at + 1, marker, end)
        else:
            raise PackStreamError(f"a map key at byte {at} is not a string (marker {marker:02x})")
        marker = data[at]
        if length := _FIXED[marker]:
            at += length
        elif (marker >> 4 == 8 and data[at + 1 : (stop := at + marker - 0x7F)].isascii()) or (
            marker == _STRING_8
            and (stop := at + 2 + data[at + 1]) <= end
            and data[at + 2 : stop].isascii()
        ):
            at = stop
        elif marker >> 4 == 10:
            at = _skip_entries(data, at + 1, marker & 15, below, reading)
        else:
            at = _skip(data, at, below, reading)
    return at


def _skip_string(data: bytes, at: int, marker: int, end: int) -> int:
    if marker < 0x90:
        stop = at + (marker & 15)
        if stop > end:
            raise IndexError
    else:
        at, stop = _sized_content(data, at, marker, end)
    content = data[at:stop]
    if not content.isascii():
        content.decode()
    return stop


def _sized_count(data: bytes, at: int, marker: int) -> tuple[int, int]:
    try:
        return _size(data, at, marker)
    except StructError:
        raise IndexError from None


def _sized_content(data: bytes, at: int, marker: int, end: int) -> tuple[int, int]:
    try:
        return _sized(data, at, marker, end)
    except StructError:
        raise IndexError from None
