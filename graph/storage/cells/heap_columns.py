"""Reads many strings or lists from the pages of a heap into buffers, without an object for each.

Each function returns None if its values are scattered or large, or have another form than it
knows. The caller then decodes them one by one, which also reports any damage.

A *heap* stores a column's strings and lists by number (``heap.py``). Its older values lie encoded
in *pages*, and the newer ones are Python objects. ``first_object`` is the number of the first
such object. The entry points are ``stored_texts`` and ``stored_lists``. They read through the cache
in ``heap_segments.py``, which calls back ``_read_texts`` or ``_read_lists``.

In a page, the list ``["a", "bc"]`` has these bytes (``base/value_codec.py``)::

    LIST_TAG, u32 2,   STRING_TAG, u32 1, "a",   STRING_TAG, u32 2, "bc"
"""

from bisect import bisect_right
from itertools import chain
from operator import attrgetter

import numpy as np
import pyarrow

from rayft.graph.storage.base.byte_strings import at_any_byte
from rayft.graph.storage.base.value_codec import FLOATS_TAG, INTS_TAG, LIST_TAG, STRING_TAG
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.heap_segments import Form, heap_column
from rayft.graph.storage.cells.stored_values import ENCODED_KIND, STRING_KIND
from rayft.graph.values import arrow_texts
from rayft.graph.values.arrow_texts import (
    Array,
    ArrowTexts,
    Bytes,
    from_numbers,
    from_sizes,
    from_spans,
    from_strings,
    to_numpy,
    to_vector,
)
from rayft.graph.values.nested.list_operations import COPIED_ELEMENTS_MAX
from rayft.graph.values.nested.list_tables import FlatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import IntArray

# The number of values that can be copied in the time of decoding one.
_COPIED_PER_DECODED = 16  # tuning only; tests vary it from 1_000 to 1
# Lists of strings are read position by position, which pays if a step reads this many on average.
_STRINGS_PER_STEP_MIN = 64  # tuning only; tests vary it from 0 to 2
# A list or a string begins with a tag and a count of four bytes.
_HEAD_BYTES = 5
_DTYPE_OF_LIST_TAG = {INTS_TAG: "<i8", FLOATS_TAG: "<f8"}


def _stored(heap: Heap, numbers: IntArray, kind: int) -> tuple[IntArray, IntArray, Bytes] | None:
    """Copy the pages that hold the values ``numbers``, which must all be of ``kind``.

    Returns the start and the stop of each value in the copied bytes, and those bytes.
    """
    pages, first_unpaged, _ = heap.parts()
    low = int(numbers.min())
    high = int(numbers.max()) + 1
    if low < 1 or high > first_unpaged or high - low > _COPIED_PER_DECODED * len(numbers):
        return None
    first, last = (bisect_right(pages, n, key=attrgetter("first")) for n in (low, high - 1))
    pages = pages[first - 1 : last]
    if sum([page.size for page in pages]) > arrow_texts.KERNEL_BYTES_MAX:
        return None
    bounds = [np.zeros(1, np.int64)]
    parts = []
    size = 0
    for page in pages:
        offsets, data = page.value_bytes()
        bounds.append(offsets[1:] + size)
        parts.append(data)
        size += len(data)
    places = numbers - pages[0].first
    offsets = np.concatenate(bounds)
    if (np.concatenate([page.kinds() for page in pages]).take(places) != kind).any():
        return None
    return offsets.take(places), offsets.take(places + 1), np.concatenate(parts)


def stored_texts(heap: Heap, numbers: IntArray) -> Array | None:
    """Read the strings with the heap ``numbers`` into an array of Arrow."""
    if len(numbers) * arrow_texts.TEXT_BYTES_MAX <= 2 * arrow_texts.KERNEL_BYTES_MAX:
        return heap_column(heap, numbers, _TEXTS)
    # With so many rows, repeats of a long string could make the array too large. Read each distinct
    # string once, and let ``ArrowTexts`` decide whether to expand them.
    numbers, places = distinct_codes(numbers)
    texts = (array := heap_column(heap, numbers, _TEXTS)) and ArrowTexts.of_array(array, places)
    return texts and texts.array()


def _read_texts(heap: Heap, numbers: IntArray) -> Array | None:
    """Read strings, which are either all objects or all in pages, into an Arrow array."""
    _, first_object, _ = heap.parts()
    if numbers.min() >= first_object:
        return from_strings(heap.values.take(numbers).tolist())
    if (copied := _stored(heap, numbers, STRING_KIND)) is None:
        return None
    starts, stops, data = copied
    # ``stops - 1`` leaves out the zero byte that follows each string in a page.
    return from_spans(starts, stops - 1, data)


def stored_lists(heap: Heap, cells: IntArray) -> ListVector | None:
    """Read lists of only integers, only floats or only strings. The cell 0 is null."""
    present = cells != 0
    numbers = cells if present.all() else cells[present]
    # Lists that are objects already are used as they are, unless they are the minority.
    _, first_object, _ = heap.parts()
    if 2 * np.count_nonzero(numbers >= first_object) >= len(numbers):
        return None
    places = np.arange(len(numbers))
    if (numbers[1:] <= numbers[:-1]).any():
        numbers, places = distinct_codes(numbers)
    if (lists := heap_column(heap, numbers, _LISTS)) is None:
        return None
    if (elements := to_vector(lists.flatten())) is None:
        return None
    table = FlatLists(np.diff(to_numpy(lists.offsets)), elements)
    if len(places) == len(cells):
        return ListVector(places, table)
    # ``cumsum() - 1`` maps each row to its position among the rows that are not null.
    return ListVector(places.take(present.cumsum() - 1), table, present)


def _read_lists(heap: Heap, numbers: IntArray) -> Array | None:
    """Read lists, which are either all objects or all in pages, into an Arrow array."""
    _, first_object, _ = heap.parts()
    read = _lists_in_pages if numbers.min() < first_object else _lists_of_objects
    if (flat := read(heap, numbers)) is None:
        return None
    return from_sizes(*flat)


def _lists_of_objects(heap: Heap, numbers: IntArray) -> tuple[IntArray, Array] | None:
    """Return the sizes and the concatenated elements of lists that are Python objects."""
    lists = heap.values.take(numbers).tolist()
    if set(map(type, lists)) != {list}:
        return None
    sizes = np.fromiter(map(len, lists), np.int64, len(lists))
    if sizes.sum() > COPIED_ELEMENTS_MAX:
        return None
    elements = list(chain.from_iterable(lists))
    types = set(map(type, elements))
    if types in ({int}, {float}):
        return sizes, from_numbers(np.array(elements))
    texts = from_strings(elements) if types <= {str} else None
    return None if texts is None else (sizes, texts)


def _joined_lists(parts: list[Array]) -> Array | None:
    """Concatenate arrays of lists. The type of those without any element does not matter."""
    types = {part.type for part in parts if part.offsets[0] != part.offsets[-1]}
    if len(types) != 1:
        return None
    (common,) = types
    return pyarrow.concat_arrays([part.cast(common) for part in parts])


def _lists_in_pages(heap: Heap, numbers: IntArray) -> tuple[IntArray, Array] | None:
    """The sizes and the elements of the lists with the ascending ``numbers``."""
    if (copied := _stored(heap, numbers, ENCODED_KIND)) is None:
        return None
    starts, stops, data = copied
    tags = data.take(starts)
    if (stops - starts).min() < _HEAD_BYTES or tags.min() < LIST_TAG or tags.max() > FLOATS_TAG:
        return None
    sizes = at_any_byte(data, "<u4")[starts + 1].astype(np.int64)
    # The tags of the lists that are not empty must agree, since they give the type of the elements.
    tags_of_nonempty = tags[sizes > 0]
    if not len(tags_of_nonempty) or (tags_of_nonempty != tags_of_nonempty[0]).any():
        return None
    starts += _HEAD_BYTES
    if tags_of_nonempty[0] == LIST_TAG:
        elements = _string_elements(starts, stops, sizes, data)
    else:
        elements = _number_elements(starts, stops, sizes, data, tags_of_nonempty.item(0))
    return None if elements is None else (sizes, elements)


def _number_elements(
    starts: IntArray, stops: IntArray, sizes: IntArray, data: Bytes, tag: int
) -> Array | None:
    """Read the 8-byte elements of lists of ``sizes``, which lie from ``starts`` to ``stops``."""
    if (stops - starts != 8 * sizes).any():
        return None
    # Element ``i`` of the result lies at its list's start, plus 8 for each earlier one of that
    # list.
    positions = (starts - 8 * (sizes.cumsum() - sizes)).repeat(sizes)
    positions += np.arange(0, 8 * len(positions), 8)
    return from_numbers(at_any_byte(data, _DTYPE_OF_LIST_TAG[tag])[positions])


def _string_elements(
    starts: IntArray, stops: IntArray, sizes: IntArray, data: Bytes
) -> Array | None:
    """Read the first string of all lists, then the second of those that have one, and so on."""
    total = int(sizes.sum())
    longest = int(sizes.max())
    if longest * _STRINGS_PER_STEP_MIN > total or (stops - starts < _HEAD_BYTES * sizes).any():
        return None
    # Where each string begins and ends in ``data``. ``firsts`` has the index of each list's first
    # string in these arrays, and ``cursors`` the position of the next string of each unfinished
    # list.
    heads, ends = np.empty((2, total), np.int64)
    firsts = sizes.cumsum() - sizes
    lengths = at_any_byte(data, "<u4")
    rows = np.arange(len(sizes))
    cursors = starts
    for position in range(longest):
        if not (has_more := sizes.take(rows) > position).all():
            rows = rows[has_more]
            cursors = cursors[has_more]
        if cursors.max() + _HEAD_BYTES > len(data) or (data.take(cursors) != STRING_TAG).any():
            return None
        places = firsts.take(rows) + position
        heads[places] = cursors
        ends[places] = cursors = cursors + _HEAD_BYTES + lengths[cursors + 1]
    # The last string of each list must end exactly where the list does.
    if (ends[(firsts + sizes - 1)[sizes > 0]] != stops[sizes > 0]).any():
        return None
    return from_spans(heads + _HEAD_BYTES, ends, data)


_TEXTS = Form(_read_texts, pyarrow.concat_arrays)
_LISTS = Form(_read_lists, _joined_lists)
