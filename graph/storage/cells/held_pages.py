"""Builds pages of a heap from the bytes of values, and holds them in memory until a checkpoint.

A column that is written in bulk has the bytes of its values already. They become pages at once, in
the form of ``stored_values.py``. So no object is made for a value, all readers of stored pages
serve them, and a checkpoint only copies them.

A *heap* is the append-only store of a column's strings and objects (``heap.py``). A *page* has the
bytes of up to 4,096 consecutive values, and the *kind* of each says how it is encoded. A *held*
page is one whose block is still in memory, and not yet in a file.

For example, the strings "a" and "bc" become a page of these bytes::

    u32 offsets 0, 2, 5;   kinds STRING_KIND, STRING_KIND;   "a", 0, "b", "c", 0
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Any

import numpy as np
from msgspec import Struct

from rayft.graph.storage.base.blocks import held_block
from rayft.graph.storage.base.byte_strings import Bytes, ByteStrings
from rayft.graph.storage.cells import stored_values
from rayft.graph.storage.cells.stored_values import ValuePage, encode_page


class PageValues(Struct, frozen=True):
    """Values in the form of heap pages: the kind of each value, and its bytes."""

    kinds: Bytes
    strings: ByteStrings

    @staticmethod
    def of_kind(kind: int, strings: ByteStrings) -> PageValues:
        """Wrap values that all have the same ``kind``."""
        return PageValues(np.full(len(strings), kind, np.uint8), strings)

    @staticmethod
    def of_page(page: ValuePage) -> PageValues:
        """View the values of an existing page."""
        return PageValues(page.kinds(), ByteStrings(*page.value_bytes()))

    @staticmethod
    def of_objects(values: list[Any]) -> Iterator[PageValues]:
        """Encode ``values``, and yield those of one page at a time."""
        position = 0
        while position < len(values):
            data, count = encode_page(values[position : position + stored_values.PAGE_VALUES_MAX])
            yield PageValues.of_page(held_page(data, 0, count))
            position += count

    @staticmethod
    def joined(parts: Sequence[PageValues]) -> PageValues:
        if len(parts) == 1:
            return parts[0]
        kinds = np.concatenate([part.kinds for part in parts])
        return PageValues(kinds, ByteStrings.joined([part.strings for part in parts]))

    def __len__(self) -> int:
        return len(self.kinds)

    def slice(self, start: int, stop: int) -> PageValues:
        return PageValues(self.kinds[start:stop], self.strings.slice(start, stop))

    def page(self, start: int = 0) -> tuple[bytes, int]:
        """Encode one page of the values from ``start`` on. Returns it and their count."""
        offsets = self.strings.offsets[start : start + stored_values.PAGE_VALUES_MAX + 1]
        fitting = int(offsets.searchsorted(offsets[0] + stored_values.PAGE_BYTES, "right"))
        page_values = self.slice(start, start + min(fitting, len(offsets) - 1))
        parts = (
            page_values.strings.offsets.astype("<u4").data,
            page_values.kinds.data,
            page_values.strings.data.data,
        )
        return b"".join(parts), len(page_values)

    def held(self, first: int) -> Iterator[ValuePage]:
        """Cut the values into pages in memory. The first value gets the heap number ``first``."""
        position = 0
        while position < len(self):
            data, count = self.page(position)
            yield held_page(data, first + position, count)
            position += count


def held_page(data: bytes, first: int, count: int) -> ValuePage:
    """Wrap the bytes of a page in memory, whose ``count`` values start at the number ``first``."""
    return ValuePage(held_block(data), first, count, len(data))


def values_between(pages: Sequence[ValuePage], start: int, stop: int) -> Iterator[PageValues]:
    """Yield each page's part of the values with the heap numbers in ``range(start, stop)``."""
    for page_index in range(
        max(bisect_right(pages, start, key=attrgetter("first")) - 1, 0), len(pages)
    ):
        page = pages[page_index]
        low = max(start - page.first, 0)
        high = min(stop - page.first, page.count)
        if low >= high:
            return
        yield PageValues.of_page(page).slice(low, high)
