"""Reads JSON Lines in batches, as columns where Arrow's reader gives the same values as Python's.

Arrow guesses no type here. It gets those that Python's decoder has found in earlier lines, and only
while each key has had plain values of one type, or lists of such values.

``json_tables.py`` calls ``JsonLines.batches``. Each batch is tried with Arrow, which is fast. If
that fails, as when a new key appears, Python decodes the batch, and its types are added for the
next batches. For the line ``{"id": 1, "tags": ["a"]}``, the types are ``{"id": (0, int), "tags":
(1, str)}``.
"""

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, filterfalse, islice
from math import isinf
from types import NoneType
from typing import Any, Final

import msgspec
import numpy as np

from rayft._lazy_modules import LazyModule
from rayft.frames.arrow_values import array_cells
from rayft.frames.extras import arrow
from rayft.frames.typed_cells import arrow_vector
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.vector import IntArray
from rayft.transfer.tables.table import BLOCK_ROWS
from rayft.transfer.text_files import TextFile

arrow_json: Any = LazyModule("pyarrow.json")

NumberedRows = list[tuple[int, Any]]
Columns = dict[str, Sequence[Any]]
# For each key, the depth of its lists (0 or 1) and the type of its values or their members.
Types = dict[str, tuple[int, type]]

_TYPES: Final = {
    str: "large_string",
    int: "int64",
    float: "double",
    bool: "bool",
    NoneType: "string",
}
_PROBED_ROWS: Final = 100  # the first types come from so many lines
_decode: Final = msgspec.json.Decoder().decode
_encode: Final = msgspec.json.Encoder().encode


def decoded_line(line: str) -> Any:
    """Decode a line. An error is returned as a ``ValueError``, and not raised."""
    with suppress(msgspec.MsgspecError, ValueError, RecursionError):
        value = _decode(line)
        # msgspec silently drops a repeated key, and the encoded value then has fewer colons than
        # the line. An escaped colon (\u003a) would hide that, so such lines are decoded again.
        if _encode(value).count(b":") == line.count(":") and "\\u003" not in line:
            return value
    try:  # Python writes NaN, which only its own decoder takes
        value = from_json(line)
        json.dumps(value, ensure_ascii=False).encode()  # which refuses half a surrogate pair
    except (ValueError, RecursionError) as error:
        return ValueError(str(error))
    return value


def with_distinct_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Make an object of its members. Raises ``ValueError`` if one would replace another."""
    if len(found := dict(pairs)) < len(pairs):
        ((key, _),) = Counter(key for key, _ in pairs).most_common(1)
        raise ValueError(f"an object has the key {key!r} twice; rename or remove one")
    return found


def _finite(text: str) -> float:
    if isinf(number := float(text)):
        raise ValueError(f"{text[:40]} is too large for a Float; put it in quotes")
    return number


from_json: Final = partial(json.loads, object_pairs_hook=with_distinct_keys, parse_float=_finite)


class JsonLines:
    """The lines of a file that are not blank. A call yields their numbers and values."""

    def __init__(self, file: TextFile) -> None:
        self._file = file

    def __call__(self) -> Iterator[tuple[int, Any]]:
        with self._file.open() as text:
            lines = enumerate(text, 1)
            yield from ((number, decoded_line(one)) for number, one in lines if not one.isspace())

    def batches(self) -> Iterator[tuple[IntArray, Columns] | NumberedRows]:
        """Yield the rows, or their line numbers and columns."""
        types: Types | None = {}  # None: Arrow cannot read this file
        for numbers, lines in self._line_batches():
            if types == {}:
                types = _with_types_of(map(decoded_line, lines[:_PROBED_ROWS]), {})
            if types and (columns := _read_with_arrow(lines, types)):
                yield numbers, columns
            else:
                rows = list(map(decoded_line, lines))
                types = None if types is None else _with_types_of(rows, types)
                yield list(zip(numbers.tolist(), rows, strict=True))

    def _line_batches(self) -> Iterator[tuple[IntArray, list[str]]]:
        """Yield up to ``BLOCK_ROWS`` lines at a time, with their numbers."""
        first = 1
        with self._file.open() as text:
            while lines := list(islice(text, BLOCK_ROWS)):
                if filled := list(filterfalse(str.isspace, lines)):
                    is_blank = np.fromiter(map(str.isspace, lines), np.bool_, len(lines))
                    yield first + np.flatnonzero(~is_blank), filled
                first += len(lines)


def _with_types_of(rows: Iterable[Any], known: Types) -> Types | None:
    """Add the types in ``rows`` to ``known``; None if a key has mixed or unsupported types."""
    objects = [row for row in rows if type(row) is dict]
    kinds = map(type, chain.from_iterable(map(dict.values, objects)))
    types = dict(known)
    # Visit each distinct pair of a key and the class of a value once.
    for key, kind in dict.fromkeys(zip(chain.from_iterable(objects), kinds, strict=True)):
        depth, known_type = types.setdefault(key, (0, NoneType))
        member_types = {kind}
        if kind is list:
            lists = (row[key] for row in objects if type(row.get(key)) is list)
            member_types = set(map(type, chain.from_iterable(lists)))
        # Give up if a key has a list in one row, and a single value in another.
        if kind is not NoneType and depth != (kind is list) and types[key] != (0, NoneType):
            return None
        # Nulls fit any type, and integers fit a column of floats.
        member_types = (member_types | {known_type}) - {NoneType}
        member_types = {float} if member_types == {int, float} else member_types or {NoneType}
        if len(member_types) > 1 or not member_types <= _TYPES.keys():
            return None
        types[key] = (depth or kind is list, member_types.pop())
    return types


def _read_with_arrow(lines: list[str], types: Types) -> Columns | None:
    """Read lines with Arrow; None unless each is one object with values of these types."""
    # If the smallest and the largest line begin with a brace, all lines do.
    if not min(lines)[0] == max(lines)[0] == "{":
        return None
    try:
        data = "".join(lines).encode()
        table = arrow_json.read_json(
            arrow.py_buffer(data),
            arrow_json.ReadOptions(use_threads=False, block_size=len(data) + 1),
            arrow_json.ParseOptions(_schema(types), unexpected_field_behavior="error"),
        )
        if len(table) != len(lines):
            return None
        arrays = zip(types, (column.combine_chunks() for column in table.columns), strict=True)
        return {key: _exact_cells(array, key, lines) for key, array in arrays}
    except ValueError, OverflowError:
        return None


def _schema(types: Types) -> Any:
    members = {key: arrow.type_for_alias(_TYPES[kind]) for key, (_, kind) in types.items()}
    return arrow.schema(
        {key: arrow.list_(one) if types[key][0] else one for key, one in members.items()}
    )


def _exact_cells(array: Any, key: str, lines: list[str]) -> Sequence[Any]:
    """Convert a column. Arrow also takes 5 and Inf for floats, so Python reads such lines again."""
    array.validate(full=True)
    cells = array_cells(array)
    is_list = arrow.types.is_list(array.type)
    members = array.flatten() if is_list else array
    if members.type != arrow.float64() or (floats := arrow_vector(members)) is None:
        return cells
    may_not_be_float = (np.trunc(floats.data) == floats.data) | np.isnan(floats.data)
    rows = np.flatnonzero(may_not_be_float & ~floats.null_mask())
    if is_list:
        # Map the positions of the members to the rows of their lists.
        offsets = np.frombuffer(array.buffers()[1], np.int32, len(array) + 1)
        rows = distinct(offsets.searchsorted(rows, "right") - 1)
    cells_with_integers = {}
    for row in rows.tolist():
        if isinstance(decoded := decoded_line(lines[row]), ValueError):
            raise decoded
        if int in map(type, decoded[key] if is_list else [decoded[key]]):
            cells_with_integers[row] = decoded[key]
    return (
        list(map(cells_with_integers.get, range(len(array)), cells))
        if cells_with_integers
        else cells
    )
