"""``TextCells``: a column of strings for imports, which stays in Arrow's buffers.

Readers of files and frames produce it. Its methods trim, split, compare and deduplicate a whole
column at once, with Arrow and NumPy, so that an import needs no Python string for each cell.

Arrays are made from buffers, because ``pyarrow.array`` imports pandas. That would take longer than
the import of a small file.

Arrow stores ``["ab", None, "c"]`` as the bytes ``abc``, the offsets ``[0, 2, 2, 3]``, and a bitmap
of the nulls. ``buffers`` is the pair (offsets, bytes). A *mask* is a NumPy array with a Boolean for
each row, and a *blank* is any white space.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from functools import cached_property, lru_cache
from itertools import repeat
from operator import is_
from typing import Any, Final

import numpy as np

from rayft.frames.extras import arrow, compute
from rayft.frames.text_hashes import text_hashes
from rayft.frames.typed_cells import TypedCells, arrow_bits, list_sizes, text_list, text_vector
from rayft.graph.values.arrow_texts import (
    ArrowTexts,
    Bytes,
    from_buffers,
    from_numbers,
    text_buffers,
)
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

# The characters that ``str.strip`` removes.
BLANKS: Final = "".join(filter(str.isspace, map(chr, range(0x3001))))
# For each byte value, whether a blank may begin with it, and whether one may end with it.
_FIRSTS_OF_BLANKS: Final = np.isin(np.arange(256), [one.encode()[0] for one in BLANKS])
_LASTS_OF_BLANKS: Final = np.isin(np.arange(256), [one.encode()[-1] for one in BLANKS])
_DIGITS_TO_ZEROS: Final = bytes.maketrans(b"123456789", b"0" * 9)
# Arrow's hash table slows down severalfold once it outgrows the processor's cache.
_HASHED_ROWS_MAX: Final = 1 << 17
_SAMPLE_ROWS: Final = 1 << 14


class Quoted(str):
    """A quoted cell that would be trimmed or missing without its quotes.

    A column of text keeps it as it is. ``ImportColumn.cleaned`` makes it an ordinary string.
    """

    __slots__ = ()


class TextCells(TypedCells):
    """Cells that are texts or null. ``array`` has the type ``large_string``.

    The mask ``quoted`` says which cells are ``Quoted``. It is None if none is.
    """

    def __init__(self, array: Any, quoted: BoolArray | None = None) -> None:
        self.array = array
        self.quoted = quoted if quoted is not None and quoted.any() else None

    @staticmethod
    def of(cells: Sequence[Any]) -> TextCells | None:
        """Convert a column; None if it has a cell of another type."""
        if isinstance(cells, TextCells):
            return cells
        if isinstance(cells, TypedCells):
            vector = cells.vector
            if vector.kind is not Kind.STRING:
                return None
            if isinstance(vector, ArrowTexts) and None not in cells and (array := vector.array()):
                return TextCells(array)
        texts = list(cells)
        is_text = all(issubclass(kind, str | None) for kind in set(map(type, texts)))
        return TextCells.picked(texts) if is_text else None

    @staticmethod
    def picked(cells: Sequence[Any]) -> TextCells:
        """Convert the texts of a column. Its other cells become null."""
        kinds = set(map(type, cells))
        if kinds <= {str}:
            return TextCells(from_buffers(*in_utf8(cells)))
        valid = np.fromiter(map(isinstance, cells, repeat(str)), np.bool_)
        array = from_buffers(*in_utf8([cell if isinstance(cell, str) else "" for cell in cells]))
        quoted = map(is_, map(type, cells), repeat(Quoted)) if Quoted in kinds else ()
        return TextCells(TextCells(array).with_nulls(~valid).array, np.fromiter(quoted, np.bool_))

    @staticmethod
    def joined(parts: Sequence[Any]) -> TextCells:
        """Concatenate several columns of texts."""
        masks = [np.zeros(len(p), np.bool_) if p.quoted is None else p.quoted for p in parts]
        return TextCells(arrow.concat_arrays([p.array for p in parts]), np.concatenate(masks))

    @cached_property
    def vector(self) -> Vector:  # type: ignore[override]
        return text_vector(self.array)

    @cached_property
    def buffers(self) -> tuple[IntArray, Bytes]:
        """The offsets of the cells, and their UTF-8 bytes."""
        return text_buffers(self.array)

    def __len__(self) -> int:
        return len(self.array)

    def __iter__(self) -> Iterator[Any]:
        cells = text_list(self.array)
        if self.quoted is not None:
            for row in np.flatnonzero(self.quoted).tolist():
                cells[row] = Quoted(cells[row])
        return iter(cells)

    def __getitem__(self, rows: Any) -> Any:
        if isinstance(rows, slice):
            return self._with_rows(self.array[rows], rows)
        row = range(len(self))[rows]
        offsets, data = self.buffers
        encoded = data[offsets.item(row) : offsets.item(row + 1)]
        text = encoded.tobytes().decode("utf-8", "surrogatepass")
        if self.nulls[row]:
            return None
        return Quoted(text) if self.quoted is not None and self.quoted[row] else text

    def __contains__(self, cell: object) -> bool:
        if cell is None:
            return bool(self.array.null_count)
        return isinstance(cell, str) and bool(self.among([cell]).any())

    @cached_property
    def nulls(self) -> BoolArray:
        """A mask of the null cells."""
        has_nulls = self.array.null_count
        return arrow_bits(self.array.is_null()) if has_nulls else np.zeros(len(self), np.bool_)

    @cached_property
    def lengths(self) -> IntArray:
        """The length of each cell in bytes, which is 0 for null."""
        sizes = np.diff(self.buffers[0])
        return sizes * ~self.nulls if self.array.null_count else sizes

    def take(self, kept: Any) -> TextCells:
        """Return the rows that a mask or an array of indices selects."""
        if kept.dtype != np.bool_:
            return self._with_rows(self.array.take(from_numbers(kept)), kept)
        return self if kept.all() else self._with_rows(self.array.filter(_mask(kept)), kept)

    def _with_rows(self, array: Any, rows: Any) -> TextCells:
        """Wrap ``array``, which holds the selected ``rows``, with their part of ``quoted``."""
        return TextCells(array, None if self.quoted is None else self.quoted[rows])

    def replaced(self, rows: BoolArray, others: TextCells) -> TextCells:
        """Return a copy in which the masked ``rows`` have the values of ``others``."""
        return TextCells(compute.if_else(_mask(rows), others.array, self.array))

    def with_nulls(self, nulls: BoolArray) -> TextCells:
        """Return the column with the masked rows set to null."""
        if not nulls.any():
            return self
        return self.replaced(nulls, TextCells(arrow.nulls(len(self), self.array.type)))

    def distinct(self) -> tuple[TextCells, IntArray]:
        """Return the distinct cells, in the order of their first rows, and each row's index there.

        A large column with few repetitions is grouped by sorting its hashes, which is faster than
        Arrow's hash table. Rows whose hashes collide are then told apart exactly.
        """
        is_large = _HASHED_ROWS_MAX < len(self) < 2**31 and not self.array.null_count
        if not is_large or 2 * len(self[:_SAMPLE_ROWS].distinct()[0]) < _SAMPLE_ROWS:
            return self._dictionary()
        # Take each row's first row with the same hash for its first occurrence. Then compare the
        # texts, and group the rows for which that was wrong again.
        first_rows = _first_rows(text_hashes(*self.buffers))
        parts = (slice(at, at + _HASHED_ROWS_MAX) for at in range(0, len(self), _HASHED_ROWS_MAX))
        differences = [
            compute.not_equal(self.take(first_rows[one]).array, self.array[one]) for one in parts
        ]
        if len(collided := np.flatnonzero(arrow_bits(arrow.concat_arrays(differences)))):
            indexes = self.take(collided)._dictionary()[1]
            first_rows[collided] = collided[np.unique(indexes, return_index=True)[1]][indexes]
        # Number the first occurrences, and give each row the number of its own.
        is_first = first_rows == np.arange(len(self), dtype=np.int32)
        indexes = (is_first.cumsum(dtype=np.int32) - 1)[first_rows].astype(np.int64)
        return TextCells(self.take(is_first).array), indexes

    def _dictionary(self) -> tuple[TextCells, IntArray]:
        """Compute the result of ``distinct`` with Arrow's hash table."""
        encoded = self.array.dictionary_encode("encode")
        places = np.frombuffer(encoded.indices.buffers()[1], np.int32, len(self))
        return TextCells(encoded.dictionary), places.astype(np.int64)

    @cached_property
    def is_padded(self) -> bool:
        """Whether a cell begins or ends with a blank."""
        offsets, data = self.buffers
        # No blank is possible if all bytes are visible ASCII. Others are negative as int8.
        if not len(data) or data.view(np.int8).min() > ord(" "):
            return False
        lasts = data.take(offsets[1:] - 1, mode="clip")
        suspects = self.take(
            _FIRSTS_OF_BLANKS.take(self._first_bytes) | _LASTS_OF_BLANKS.take(lasts)
        )
        return len(suspects) > 0 and len(suspects._stripped().buffers[1]) < len(suspects.buffers[1])

    @cached_property
    def _first_bytes(self) -> Bytes:
        """The first byte of each cell. That of an empty one is arbitrary."""
        offsets, data = self.buffers
        return data.take(offsets[:-1], mode="clip") if len(data) else np.zeros(len(self), np.uint8)

    def stripped(self) -> TextCells:
        """Return the column without blanks around its cells."""
        return self._stripped() if self.is_padded else self

    def _stripped(self) -> TextCells:
        return TextCells(compute.utf8_trim(self.array, BLANKS))

    def split(self, delimiter: str) -> tuple[IntArray, TextCells]:
        """Split each cell. Returns the number of parts of each, and all parts as one column.

        An empty cell has no parts.
        """
        parts = compute.split_pattern(self.with_nulls(self.lengths == 0).array, delimiter)
        return list_sizes(parts), TextCells(parts.flatten())

    def without_suffix(self, suffix: str) -> TextCells:
        """Remove ``suffix`` from each cell that ends with it."""
        may_have = suffix.encode()[0] in self.buffers[1].tobytes()
        if not (may_have and (has_it := compute.ends_with(self.array, suffix)).true_count):
            return self
        shorter = compute.utf8_slice_codeunits(self.array, 0, -len(suffix))
        return TextCells(compute.if_else(has_it, shorter, self.array))

    def among(self, texts: Collection[str]) -> BoolArray:
        """Return a mask of the cells that equal one of ``texts``.

        A filter on first bytes and lengths rules most columns out before any comparison.
        """
        values, length_bits = _value_set(frozenset(texts))
        if not (length_bits.take(self._first_bytes) >> (self.lengths & 63) & 1).any():
            return np.zeros(len(self), np.bool_)
        return arrow_bits(compute.is_in(self.array, values))

    def have_one_shape(self) -> bool:
        """Whether the cells, of which there must be some, differ only in their digits."""
        shapes = self.buffers[1].tobytes().translate(_DIGITS_TO_ZEROS)
        return not np.ptp(self.lengths) and shapes == shapes[: self.lengths[0]] * len(self)

    def are_numerals(self, digits_max: int) -> bool:
        """Whether each cell is a number of only digits, without leading zeros."""
        sizes = self.lengths
        # Subtracting "0" wraps around, so only digits give at most 9.
        are_digits = (self.buffers[1] - np.uint8(ord("0"))).max(initial=0) <= 9
        fit = are_digits and sizes.min() > 0 and sizes.max() <= digits_max
        return bool(fit) and not ((self._first_bytes == ord("0")) & (sizes > 1)).any()

    def matching(self, pattern: re.Pattern[str]) -> BoolArray:
        """Return a mask of the cells that match as a whole.

        The pattern must mean the same to ``re`` and to RE2, which Arrow uses.
        """
        found = compute.match_substring_regex(self.array, rf"\A(?:{pattern.pattern})\z")
        return arrow_bits(found) & ~self.nulls


@lru_cache(maxsize=64)
def _value_set(texts: frozenset[str]) -> tuple[Any, IntArray]:
    """Return the texts as an Arrow array, and a filter for ``among``.

    For each possible first byte, the filter has a bit for each length of such a text, modulo 64.
    """
    cells = TextCells(from_buffers(*in_utf8(list(texts))))
    length_bits = np.full(256, "" in texts, np.int64)
    np.bitwise_or.at(length_bits, cells._first_bytes, 1 << (cells.lengths & 63))
    return cells.array, length_bits


def _first_rows(hashes: IntArray) -> Any:
    """For each row, find the first row whose hash has the same upper half.

    Overwrites ``hashes``.
    """
    # Replace the lower half of each hash with its row number. Sorting then groups the rows with the
    # same upper half, and puts the first row of each group at its start.
    hashes &= -1 << 32
    hashes |= np.arange(len(hashes), dtype=np.int32)
    hashes.sort()
    rows = hashes.astype(np.int32)
    hashes >>= 32
    starts = np.flatnonzero(np.append(True, hashes[1:] != hashes[:-1]))
    firsts = np.empty_like(rows)
    firsts[rows] = rows[starts].repeat(np.diff(starts, append=len(rows)))
    return firsts


def _mask(rows: BoolArray) -> Any:
    """Convert a NumPy mask to an Arrow array of Booleans."""
    bits = arrow.py_buffer(np.packbits(rows, bitorder="little"))
    return arrow.Array.from_buffers(arrow.bool_(), len(rows), [None, bits])


def in_utf8(texts: Sequence[str]) -> tuple[IntArray, Bytes]:
    """Encode strings as offsets and bytes. The lone surrogates of JSON stay as they are."""
    if isinstance(texts, TextCells):
        return texts.buffers
    data = np.frombuffer("".join(texts).encode("utf-8", "surrogatepass"), np.uint8)
    offsets = np.zeros(len(texts) + 1, np.int64)
    np.cumsum(np.fromiter(map(len, texts), np.int64, len(texts)), out=offsets[1:])
    # The offsets count characters so far. If some take several bytes, convert the offsets by
    # finding each character's first byte, which never has the form 10xxxxxx.
    if len(data) > offsets[-1]:
        starts = np.flatnonzero((data & 0xC0) != 0x80)
        offsets = np.append(starts, len(data))[offsets]
    return offsets, data


def null_mask(cells: Sequence[Any]) -> BoolArray:
    """Return a mask of the null cells, for any kind of column."""
    if isinstance(cells, TypedCells):
        return cells.nulls if isinstance(cells, TextCells) else cells.vector.null_mask()
    return np.fromiter(map(is_, cells, repeat(None)), np.bool_, len(cells))


def taken(cells: Sequence[Any], rows: Any) -> Sequence[Any]:
    """Return the cells that an array of indices selects, for any kind of column."""
    if isinstance(cells, TypedCells):
        return cells.take(rows)
    return list(map(cells.__getitem__, rows.tolist()))
