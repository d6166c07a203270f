"""Converts a column of lists to the bytes of ``value_codec.py`` and back, without objects.

That works for lists whose elements are all integers, floats, Booleans, short strings, or values of
one temporal type. Each function returns None for other lists, which are then handled one by one.

An encoded list is a *head* (a tag byte and a 4-byte count) followed by its elements, and a null is
one zero byte. Lists of integers or floats have tags of their own, and 8 bytes for each element. In
other lists each element has its own tag, and a string has a head with its length in bytes.
``list_bytes`` encodes a column, and ``decoded_lists`` decodes one.

For example, the three rows ``[1, 2]``, null and ``[]`` are::

    INTS_TAG, u32 2, i64 1, i64 2,   0,   LIST_TAG, u32 0
"""

import struct

import numpy as np

from rayft.graph.limits import LIST_LENGTH_MAX, VALUE_BYTES_MAX
from rayft.graph.storage.base.byte_strings import Bytes, ByteStrings, at_any_byte
from rayft.graph.storage.base.value_codec import (
    FALSE_TAG,
    FLOATS_TAG,
    INTS_TAG,
    LIST_TAG,
    STRING_TAG,
    TRUE_TAG,
    read_value,
)
from rayft.graph.storage.cells.temporal_cells import decoded_rows, temporal_bytes
from rayft.graph.values.arrow_texts import (
    KERNEL_ROWS_MIN,
    TEXT_BYTES_MAX,
    ArrowTexts,
    text_array,
    text_buffers,
)
from rayft.graph.values.nested.float_lists import MATRIX_WIDTHS
from rayft.graph.values.nested.list_tables import FlatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.temporal.vector import TemporalVector, temporal_type
from rayft.graph.values.temporal.vector_fields import is_ordinary
from rayft.graph.values.vector import IntArray, Kind, Vector

# The most elements that are converted at once. That takes some tens of milliseconds.
_ELEMENTS_MAX = 1 << 20  # tuning only; tests vary it from 4_000 to 16
# A list of this many short strings is within the limits of a property.
_LENGTH_MAX = min(LIST_LENGTH_MAX, VALUE_BYTES_MAX // (4 * TEXT_BYTES_MAX))
# A list or a string begins with a tag and a count of four bytes.
_HEAD = np.dtype([("tag", "u1"), ("count", "<u4")])
_HEAD_BYTES = _HEAD.itemsize
_read_head = struct.Struct("<BI").unpack_from
_KIND_AND_DTYPE_OF_TAG = {INTS_TAG: (Kind.INT, "<i8"), FLOATS_TAG: (Kind.FLOAT, "<f8")}
_TAG_OF_NUMBER_KIND = {kind: tag for tag, (kind, _) in _KIND_AND_DTYPE_OF_TAG.items()}


def is_plain_lists(vector: Vector) -> bool:
    """Whether a column has many lists in buffers, each of which is a valid value of a property."""
    if (found := _sizes_and_elements(vector)) is None:
        return False
    _, elements = found
    if isinstance(elements, TemporalVector):
        return is_ordinary(elements)
    return elements.kind in (Kind.BOOL, *_TAG_OF_NUMBER_KIND) or text_array(elements) is not None


def list_bytes(vector: Vector) -> ByteStrings | None:
    """Encode the rows that are not null."""
    if (found := _sizes_and_elements(vector)) is None:
        return None
    sizes, elements = found
    if (encoded := _element_bytes(elements)) is None:
        return None
    # An empty list always has the general tag.
    tags = np.where(sizes, _TAG_OF_NUMBER_KIND.get(elements.kind, LIST_TAG), LIST_TAG)
    return encoded.grouped(sizes).with_heads(_encode_heads(tags, sizes))


def _sizes_and_elements(vector: Vector) -> tuple[IntArray, Vector] | None:
    """Return the sizes and the concatenated elements of the lists that are not null.

    Returns None if the lists are few, too long, contain a null, or are stored as packed floats.
    """
    if type(vector) is not ListVector or type(vector.table) is not FlatLists:
        return None
    if len(vector) < KERNEL_ROWS_MIN or not 0 < vector.sizes.sum() <= _ELEMENTS_MAX:
        return None
    lists = vector if vector.present is None else vector.take(vector.present)
    if (longest := int(lists.sizes.max())) > _LENGTH_MAX:
        return None
    elements = lists.elements()
    is_packed = elements.kind is Kind.FLOAT and longest in MATRIX_WIDTHS  # as ``heap.py`` does
    return None if is_packed or elements.null_mask().any() else (lists.sizes, elements)


def _element_bytes(elements: Vector) -> ByteStrings | None:
    """Encode each element; None if their type has no bulk encoding."""
    if elements.kind in _TAG_OF_NUMBER_KIND:
        numbers = elements.data.astype(
            _KIND_AND_DTYPE_OF_TAG[_TAG_OF_NUMBER_KIND[elements.kind]][1]
        )
        return ByteStrings.of_rows(numbers[:, None].view(np.uint8))
    if elements.kind is Kind.BOOL:
        return ByteStrings.of_rows(
            np.where(elements.data, TRUE_TAG, FALSE_TAG).astype("u1")[:, None]
        )
    if isinstance(elements, TemporalVector):
        return temporal_bytes(elements)
    if (array := text_array(elements)) is None:
        return None
    texts = ByteStrings(*text_buffers(array))
    return texts.with_heads(_encode_heads(STRING_TAG, texts.sizes))


def _encode_heads(tags: IntArray | int, counts: IntArray) -> Bytes:
    """Return a byte matrix with one head (tag and count) in each row."""
    heads = np.empty(len(counts), _HEAD)
    heads["tag"] = tags
    heads["count"] = counts
    return heads[:, None].view(np.uint8)


def decoded_lists(data: bytes, start: int, rows: int) -> tuple[ListVector, int] | None:
    """Decode ``rows`` lists and nulls, and return them with their end position.

    Raises what ``read_value`` does.
    """
    if rows < KERNEL_ROWS_MIN or (first := _first_nonempty_list(data, start, rows)) is None:
        return None
    # Guess the type of all elements from the first one, and locate the rows under that guess.
    tag = data[first]
    width = 8 if tag in _KIND_AND_DTYPE_OF_TAG else _element_width(data, first + _HEAD_BYTES)
    if (
        width is None
        or (located := _locate_rows_and_strings(data, start, rows, tag, width)) is None
    ):
        return None
    starts, strings, end = located
    raw = np.frombuffer(data, np.uint8, end - start, start)
    row_starts = np.fromiter(starts, np.int64, rows) - start
    present = raw.take(row_starts) != 0
    sizes = np.zeros(rows, np.int64)
    sizes[present] = _counts_in_heads(raw, row_starts[present])
    # Long lists of floats, such as embeddings, are not handled here.
    if tag == FLOATS_TAG and int(sizes.max()) in MATRIX_WIDTHS:
        return None
    string_starts = np.fromiter(strings, np.int64, len(strings)) - start
    string_lengths = _counts_in_heads(raw, string_starts)
    if (raw.take(string_starts) != STRING_TAG).any() or string_lengths.max(
        initial=0
    ) > TEXT_BYTES_MAX:
        return None
    # Without the nulls and the heads, only the bytes of the elements remain.
    body = _strip_nulls_and_heads(
        raw, row_starts[~present], np.append(row_starts[present], string_starts)
    )
    if tag in _KIND_AND_DTYPE_OF_TAG:
        kind, dtype = _KIND_AND_DTYPE_OF_TAG[tag]
        elements: Vector | None = Vector(kind, body.view(dtype))
    elif width:
        elements = _decode_fixed_width(body.reshape(-1, width))
    else:
        texts = ByteStrings.of_sizes(string_lengths, body)
        elements = ArrowTexts.of_utf8(texts.offsets, texts.data)
    if elements is None:
        return None
    return ListVector.of_elements(sizes, elements, None if present.all() else present), end


def _first_nonempty_list(data: bytes, position: int, rows: int) -> int | None:
    """Find the first list that is not empty, if only nulls and empty lists are before it."""
    for _ in range(rows):
        if not data[position]:
            position += 1
        elif data[position] not in (LIST_TAG, *_KIND_AND_DTYPE_OF_TAG):
            return None
        elif _read_head(data, position)[1]:
            return position
        else:
            position += _HEAD_BYTES
    return None


def _element_width(data: bytes, position: int) -> int | None:
    """The size of an element in bytes; 0 for a string, and None for a type without a column."""
    if data[position] == STRING_TAG:
        return 0
    value, end = read_value(data, position, 1)
    return end - position if type(value) is bool or temporal_type(value) is not None else None


def _locate_rows_and_strings(
    data: bytes, position: int, rows: int, list_tag: int, width: int
) -> tuple[list[int], list[int], int] | None:
    """Return where each row begins, where each string begins, and where the last row ends.

    Elements are taken to have ``width`` bytes, or to be short strings if that is 0.
    """
    starts: list[int] = []
    strings: list[int] = []
    elements_left = _ELEMENTS_MAX
    try:
        for _ in range(rows):
            starts.append(position)
            if not data[position]:
                position += 1
                continue
            tag, count = _read_head(data, position)
            elements_left -= count
            if tag != (list_tag if count else LIST_TAG) or elements_left < 0:
                return None
            position += _HEAD_BYTES + width * count
            while count and not width:
                strings.append(position)
                # Two bytes of the length suffice for a short string. The caller checks the rest.
                position += _HEAD_BYTES + data[position + 1] + 256 * data[position + 2]
                count -= 1
    except IndexError, struct.error:  # the guess of the elements' type may have been wrong
        return None
    return (starts, strings, position) if position <= len(data) else None


def _strip_nulls_and_heads(raw: Bytes, nulls: IntArray, heads: IntArray) -> Bytes:
    """Remove the nulls and the heads that begin at these positions."""
    is_kept = np.ones(len(raw), np.bool_)
    is_kept[nulls] = False
    for place in range(_HEAD_BYTES):
        is_kept[place:][heads] = False
    return raw[is_kept]


def _counts_in_heads(raw: Bytes, heads: IntArray) -> IntArray:
    """Read the count in each of the heads that begin at the positions ``heads``."""
    return at_any_byte(raw, "<u4")[heads + 1].astype(np.int64)


def _decode_fixed_width(rows: Bytes) -> Vector | None:
    """Decode one element from each row: a Boolean if it is one byte, else a temporal value."""
    if rows.shape[1] > 1:
        return decoded_rows(rows)
    tags = rows[:, 0]
    return (
        Vector(Kind.BOOL, tags == TRUE_TAG) if np.isin(tags, (FALSE_TAG, TRUE_TAG)).all() else None
    )
