"""Decodes many items of a PackStream list at once, by translating them to MessagePack.

The two formats lay out numbers, strings, lists and maps alike, and differ in their marker bytes. So
one flat loop finds the markers, NumPy replaces them, and msgspec builds and checks the values. That
is several times as fast as a recursive reader in Python.

This module raises nothing. It stops before anything unusual, such as a structure or an embedding,
and ``packstream.py`` then reads the item or reports its fault.
"""

from contextlib import suppress
from functools import cache
from typing import Any, NamedTuple

import numpy as np
from msgspec import DecodeError
from msgspec.msgpack import Decoder

# The maximum number of nested lists and maps in an item.
DEPTH_MAX = 5
# The bytes that are decoded at a time, which bounds memory and the hold on the interpreter lock.
WINDOW_BYTES = 96 * 1024
# A longer list may be an embedding, whose floats have a faster reader.
_LIST_ITEMS_MAX = 63
_STRING_8 = 0xD0
_STRING_16 = 0xD1
_LIST_8 = 0xD4
_MAP_8 = 0xD8

# For each PackStream marker: MessagePack's marker, the bytes up to the next marker (0 if a size
# follows), and the number of values inside (for each unit of the size, if one follows).
_MARKERS = {
    **{marker: (marker, 1, 0) for marker in (*range(0x80), *range(0xF0, 0x100), 0xC0, 0xC2, 0xC3)},
    **{0x80 + size: (0xA0 + size, 1 + size, 0) for size in range(16)},
    **{0x90 + size: (0x90 + size, 1, size) for size in range(16)},
    **{0xA0 + size: (0x80 + size, 1, 2 * size) for size in range(16)},
    **{0xC8 + power: (0xD0 + power, 1 + 2**power, 0) for power in range(4)},
    0xC1: (0xCB, 9, 0),
    _STRING_8: (0xD9, 0, 0),
    _STRING_16: (0xDA, 0, 0),
    _LIST_8: (0xDC, 0, 1),
    _MAP_8: (0xDE, 0, 2),
}
_TRANSLATED, _LENGTHS, _INSIDE = map(
    bytes, zip(*[_MARKERS.get(marker, (0, 0, 0)) for marker in range(256)], strict=True)
)
_IS_MAP = bytes(marker >> 4 == 0xA or marker == _MAP_8 for marker in range(256))


class Items(NamedTuple):
    """Decoded items of a list, with the number of list items and map entries inside them."""

    values: list[Any]
    elements: int
    stop: int  # the offset behind the last item


def leading_items(data: bytes, start: int, count: int) -> Items:
    """Decode up to ``count`` values from offset ``start`` on. The result may have none."""
    window = data[start : start + WINDOW_BYTES]
    offsets, sized = _marker_offsets(window)
    nothing = Items([], 0, start)
    places = np.fromiter(offsets, np.int64, len(offsets))
    cells = np.frombuffer(window, np.uint8)
    markers = cells.take(places[:-1]).tobytes()
    inside = np.frombuffer(markers.translate(_INSIDE), np.uint8).astype(np.int64)
    if sized:
        inside[sized] *= cells.take(places[sized] + 1)
    # Each value fills one open place and opens those inside it. An item ends at each new maximum.
    complete = (1 - inside).cumsum()
    if not (count := min(count, int(complete.max(initial=0)))):
        return nothing
    used = int((complete == count).argmax()) + 1
    markers = markers[:used]
    cells = cells[: offsets[used]].copy()
    cells[places[:used]] = np.frombuffer(markers.translate(_TRANSLATED), np.uint8)
    if sized := [offsets[number] + 1 for number in sized if number < used]:
        cells = np.insert(cells, sized, 0)  # MessagePack has two bytes for these sizes
    try:
        values = _decoder().decode(b"\xdd" + count.to_bytes(4) + cells.tobytes())
    except DecodeError, UnicodeDecodeError:
        return nothing
    keys = int(inside[:used] @ np.frombuffer(markers.translate(_IS_MAP), np.uint8)) // 2
    return Items(values, used - count - keys, start + offsets[used])


def _marker_offsets(window: bytes) -> tuple[list[int], list[int]]:
    """Return the offsets of the leading markers, followed by the end of the last one's bytes.

    The second list says which of the markers begin a list or map that has a size byte.
    """
    lengths = window.translate(_LENGTHS)
    at = 0
    offsets = [0]
    sized = []
    with suppress(IndexError):  # the window has ended
        while True:
            if length := lengths[at]:
                at += length
            elif (marker := window[at]) == _STRING_8:
                at += 2 + window[at + 1]
            elif marker == _STRING_16:
                at += 3 + (window[at + 1] << 8 | window[at + 2])
            elif (window[at + 1] <= _LIST_ITEMS_MAX and marker == _LIST_8) or marker == _MAP_8:
                sized.append(len(offsets) - 1)
                at += 2
            else:
                break
            offsets.append(at)
    if at > len(window):
        offsets.pop()
    return offsets, sized


@cache
def _decoder() -> Decoder[list[Any]]:
    """Return a decoder that refuses deep nesting, and keys that are not strings."""
    scalar: Any = bool | int | float | str | None
    containers: Any = list, dict
    value = scalar
    for _ in range(DEPTH_MAX):
        value = scalar | containers[0][value] | containers[1][str, value]
    return Decoder(containers[0][value])
