"""Strings in the buffers of Apache Arrow, on which its kernels work.

An ``ArrowTexts`` is a STRING vector that builds its Python strings only when ``data`` is read. Its
array holds valid UTF-8, no null, and no string that is large enough to be charged by itself.

Arrow imports pandas, if it is installed, whenever it converts objects or NumPy's arrays: also the
indices of ``take``, and in ``to_numpy``. That would stall a server for a second. So all conversions
are made here, through buffers.

A *kernel* is a function that processes a whole column at once, such as those of
``pyarrow.compute``. A function here that returns None tells its caller to use Python strings
instead.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np
import numpy.typing as npt

from rayft._lazy_modules import LazyModule
from rayft.graph.values.text_vector import Dictionary, TextVector
from rayft.graph.values.vector import BoolArray, IntArray, Kind, ObjectArray, Vector

if TYPE_CHECKING:
    import pyarrow
    from pyarrow import compute
else:
    pyarrow = LazyModule("pyarrow")
    compute = LazyModule("pyarrow.compute")

Array = Any  # a ``pyarrow.Array``; one of strings has the type ``large_string``
Bytes = npt.NDArray[np.uint8]

# Below this many rows, a kernel saves too little to be worth its call.
KERNEL_ROWS_MIN = 1_024  # tuning only; tests vary it from 2 to 16
# The most bytes that a kernel takes at once. It is then done in some tens of milliseconds.
KERNEL_BYTES_MAX = 16 << 20  # tuning only; tests vary it from 4_000 to 16
# A longer string stays an object, so that a statement's budget counts it.
TEXT_BYTES_MAX = 1_000
_OBJECT_BYTES = 49  # a Python string without its characters
# The bytes that may occur in texts whose case Arrow changes as Python does: those of Latin-1, of
# Cyrillic up to U+047F, and of the scripts of East Asia, which have no case.
_CASE_BYTES = np.isin(np.arange(256), [*range(0xC4), 0xD0, 0xD1, *range(0xE3, 0xEA)])


class _Strings:
    """An array and its Python strings, which all selections of its rows share."""

    __slots__ = ("array", "objects")

    def __init__(self, array: Array) -> None:
        self.array = array
        self.objects: ObjectArray | None = None


class _ArrayDictionary(Dictionary):
    """Presents an array as a dictionary, in which its string i has the code i + 1."""

    def __init__(self, strings: _Strings) -> None:
        self._strings = strings

    @property
    def code_count(self) -> int:
        return len(self._strings.array) + 1

    def array(self, codes: IntArray) -> Array | None:
        return ArrowTexts(self._strings, codes - 1).array()

    def take(self, codes: IntArray) -> ObjectArray:
        return ArrowTexts(self._strings, codes - 1).data


class ArrowTexts(Vector):
    """A column of strings: row i is the string at ``places[i]`` of an array, or null for -1.

    ``places`` is None if the rows are those of the array. Repeating rows copies no string.
    """

    __slots__ = ("_objects", "_places", "_strings")

    def __init__(self, strings: _Strings, places: IntArray | None = None) -> None:
        self.kind = Kind.STRING
        self.valid = None
        self._strings = strings
        self._places = places
        self._objects: ObjectArray | None = None

    @staticmethod
    def of_array(array: Array, places: IntArray | None = None) -> ArrowTexts | None:
        """Wrap an array without nulls. Returns None if one of its strings is too long."""
        is_short = byte_lengths(array).max(initial=0) <= TEXT_BYTES_MAX
        return ArrowTexts(_Strings(array), places) if is_short else None

    @staticmethod
    def of_utf8(offsets: IntArray, data: Bytes) -> ArrowTexts | None:
        """Wrap buffers as ``from_buffers`` does; None if a string is too long or invalid."""
        array = from_buffers(offsets, data)
        return ArrowTexts.of_array(array) if _is_utf8(array) else None

    @property
    def data(self) -> ObjectArray:  # type: ignore[override]  # no vector is ever changed
        if self._objects is None:
            strings = self._strings
            if strings.objects is None:
                strings.objects = np.append(to_numpy(strings.array), np.array([None]))
            places = self._places
            self._objects = strings.objects[:-1] if places is None else strings.objects[places]
        return self._objects

    def __len__(self) -> int:
        return len(self._strings.array if self._places is None else self._places)

    def __reduce__(self) -> tuple[Any, ...]:
        return Vector, (Kind.STRING, self.data)

    def _rows(self) -> IntArray:
        return np.arange(len(self)) if self._places is None else self._places

    def array(self) -> Array | None:
        """The strings, of which none may be null. Returns None if they are too large."""
        array = self._strings.array
        places = self._places
        if places is None:
            return array if len(text_bytes(array)) <= KERNEL_BYTES_MAX else None
        offsets = _offsets(array)
        if (offsets[1:].take(places) - offsets.take(places)).sum() > KERNEL_BYTES_MAX:
            return None
        return taken(array, places)

    def coded(self) -> TextVector:
        """The same strings, with their array as the dictionary."""
        return TextVector(self._rows() + 1, _ArrayDictionary(self._strings))

    def dictionary_encoded(self) -> tuple[list[str | None], IntArray] | None:
        """The distinct values in order of appearance, and each row's index among them."""
        nulls = self.null_mask()
        present = self.take(~nulls) if nulls.any() else self
        if len(self) < KERNEL_ROWS_MIN or (array := text_array(present)) is None:
            return None
        encoded = array.dictionary_encode()
        texts: list[str | None] = to_numpy(encoded.dictionary).tolist()
        codes = to_numpy(encoded.indices).astype(np.int64)
        if not nulls.any():
            return texts, codes
        # Null gets its code in the order of appearance too, so the later codes move up by one.
        null_code = int(codes[: nulls.argmax()].max(initial=-1)) + 1
        texts.insert(null_code, None)
        places = np.full(len(self), null_code)
        places[~nulls] = codes + (codes >= null_code)
        return texts, places

    def own_bytes(self) -> int:
        """Estimate the memory of the rows' strings, once they are objects."""
        array = self._strings.array
        mean_bytes: int = array.nbytes // max(len(array), 1)
        return min(len(self), len(array)) * (_OBJECT_BYTES + mean_bytes)

    def null_mask(self) -> BoolArray:
        return np.zeros(len(self), np.bool_) if self._places is None else self._places < 0

    def take(self, rows: Any) -> Vector:
        places = self._rows()[rows]
        strings = self._strings
        if 8 * len(places) >= len(strings.array):
            return ArrowTexts(strings, places)
        # Few rows must not keep the whole array alive.
        if strings.objects is not None:
            return Vector(Kind.STRING, strings.objects[places])
        used, spread = np.unique(places, return_inverse=True)
        nulls = np.count_nonzero(used < 0)
        return ArrowTexts(_Strings(taken(strings.array, used[nulls:])), spread - nulls)

    def slice(self, start: int, stop: int) -> Vector:
        if self._places is None:
            return ArrowTexts(_Strings(self._strings.array[start:stop]))
        return ArrowTexts(self._strings, self._places[start:stop])

    def with_nulls(self, valid: BoolArray) -> ArrowTexts:
        return ArrowTexts(self._strings, np.where(valid, self._rows(), -1))

    def _concat(self, vectors: Sequence[Vector]) -> Vector:
        alike = [vector for vector in vectors if isinstance(vector, ArrowTexts)]
        if len(alike) < len(vectors):
            return Vector._concat(self, vectors)
        # Where each distinct array begins in the concatenation of the arrays.
        starts: dict[_Strings, int] = {}
        count = 0
        for vector in alike:
            if starts.setdefault(vector._strings, count) == count:
                count += len(vector._strings.array)
        places = [np.where(v.null_mask(), -1, v._rows() + starts[v._strings]) for v in alike]
        if len(starts) == 1:
            return ArrowTexts(self._strings, np.concatenate(places))
        arrays = [strings.array for strings in starts]
        if sum([array.nbytes for array in arrays]) > KERNEL_BYTES_MAX:
            return Vector._concat(self, vectors)
        return ArrowTexts(_Strings(pyarrow.concat_arrays(arrays)), np.concatenate(places))


def is_for_kernels(vector: Vector) -> bool:
    """Whether a vector has many strings, and its dictionary, if any, is large."""
    if isinstance(vector, TextVector):
        return len(vector) >= KERNEL_ROWS_MIN and vector.dictionary.is_large
    return isinstance(vector, ArrowTexts) and len(vector) >= KERNEL_ROWS_MIN


def text_array(vector: Vector) -> Array | None:
    """Convert a vector without nulls to an array; None unless it has only short, valid strings."""
    if vector.kind is not Kind.STRING:
        return None
    if isinstance(vector, ArrowTexts):
        return vector.array()
    if isinstance(vector, TextVector) and (array := vector.dictionary.array(vector.codes)):
        return array
    return from_strings(vector.data.tolist())


def where_present(vectors: Sequence[Vector], kernel: Callable[..., Vector | None]) -> Vector | None:
    """Apply a kernel to the rows in which no vector is null. Its result is null in the others.

    A vector of length 1 is a constant. Returns None if the kernel does, or if no row is left.
    """
    length = max(map(len, vectors))
    nulls = [mask for vector in vectors if (mask := vector.null_mask()).any()]
    if length and not nulls:
        return kernel(*vectors)
    present = np.ones(length, np.bool_)
    for mask in nulls:
        present &= ~mask
    if not len(rows := present.nonzero()[0]):
        return None
    found = kernel(*[vector.take(rows) if len(vector) > 1 else vector for vector in vectors])
    return None if found is None else found.take(present.cumsum() - 1).with_nulls(present)


def from_buffers(offsets: IntArray, data: Bytes | bytes) -> Array:
    """Wrap UTF-8 in an array, whose string i runs from ``offsets[i]`` to ``offsets[i + 1]``."""
    buffers = [None, pyarrow.py_buffer(offsets), pyarrow.py_buffer(data)]
    return pyarrow.Array.from_buffers(pyarrow.large_string(), len(offsets) - 1, buffers)


def from_strings(texts: list[str]) -> Array | None:
    """Encode strings as an array. Returns None if they are too long, or have a surrogate."""
    lengths = np.fromiter(map(len, texts), np.int64, len(texts))
    if lengths.max(initial=0) > TEXT_BYTES_MAX or lengths.sum() > KERNEL_BYTES_MAX:
        return None
    try:
        return from_joined("".join(texts), lengths)
    except UnicodeEncodeError:
        return None


def from_joined(text: str, lengths: IntArray) -> Array:
    """Divide a text into an array of strings with these numbers of characters."""
    data = text.encode()
    offsets = np.append(0, lengths.cumsum())
    if len(data) != offsets[-1]:  # all bytes but those of the form 10xxxxxx begin a character
        offsets = np.append(np.flatnonzero(np.frombuffer(data, np.int8) >= -64), len(data))[offsets]
    return from_buffers(offsets, data)


def from_numbers(numbers: npt.NDArray[Any]) -> Array:
    """Wrap integers or floats in an array."""
    buffers = [None, pyarrow.py_buffer(np.ascontiguousarray(numbers))]
    return pyarrow.Array.from_buffers(
        pyarrow.from_numpy_dtype(numbers.dtype), len(numbers), buffers
    )


def from_sizes(sizes: IntArray, elements: Array) -> Array:
    """Divide elements into an array of lists with these sizes."""
    return pyarrow.LargeListArray.from_arrays(from_numbers(np.append(0, sizes.cumsum())), elements)


def scalar(text: str) -> Any:
    """A string without surrogates, as the operand of a kernel."""
    data = text.encode()
    return from_buffers(np.array([0, len(data)], np.int64), data)[0]


def taken(array: Array, places: IntArray) -> Array:
    return array.take(from_numbers(places))


def from_spans(starts: IntArray, stops: IntArray, data: Bytes) -> Array | None:
    """Copy the strings ``data[starts[i]:stops[i]]``; None if they are too long, or not UTF-8."""
    lengths = stops - starts
    if lengths.max(initial=0) > TEXT_BYTES_MAX or lengths.sum() > KERNEL_BYTES_MAX:
        return None
    if (starts[1:] < stops[:-1]).any():
        starts, firsts, places = np.unique(starts, return_index=True, return_inverse=True)
        stops = stops[firsts]
    else:
        places = np.arange(len(starts))
    # The gaps between the strings count as strings, too, and are then left out.
    bounds = np.zeros(2 * len(starts) + 1, np.int64)
    bounds[1::2] = starts
    bounds[2::2] = stops
    array = taken(from_buffers(bounds, data), 2 * places + 1)
    return array if _is_utf8(array) else None


def _is_utf8(array: Array) -> bool:
    if not is_ascii(array):
        try:
            array.validate(full=True)
        except pyarrow.ArrowInvalid:
            return False
    return True


def text_buffers(array: Array) -> tuple[IntArray, Bytes]:
    """The offsets of an array's strings, which begin with 0, and their bytes."""
    offsets = _offsets(array)
    return (offsets - offsets[0] if offsets[0] else offsets), text_bytes(array)


def text_bytes(array: Array) -> Bytes:
    offsets = _offsets(array)
    return np.frombuffer(array.buffers()[2] or b"", np.uint8)[offsets[0] : offsets[-1]]


def _offsets(array: Array) -> IntArray:
    return np.frombuffer(array.buffers()[1], np.int64, len(array) + 1, 8 * array.offset)


def byte_lengths(array: Array) -> IntArray:
    offsets = _offsets(array)
    return offsets[1:] - offsets[:-1]


def is_ascii(array: Array) -> bool:
    return bool(text_bytes(array).max(initial=0) < 0x80)


def to_numpy(array: Array) -> npt.NDArray[Any]:
    """Copy an array without nulls. Strings become objects."""
    if pyarrow.types.is_boolean(array.type):
        bits = np.unpackbits(np.frombuffer(array.buffers()[1] or b"", np.uint8), bitorder="little")
        return bits[array.offset : array.offset + len(array)].view(np.bool_)
    if pyarrow.types.is_integer(array.type) or pyarrow.types.is_floating(array.type):
        return np.from_dlpack(array).copy()
    return np.fromiter(array.to_pylist(), object, len(array))


def to_vector(array: Array) -> Vector | None:
    """Convert a kernel's result, which has no null. Returns None if a string is too long."""
    if array.type == pyarrow.large_string():
        return ArrowTexts.of_array(array)
    values = to_numpy(array)
    return Vector.of({"b": Kind.BOOL, "i": Kind.INT, "f": Kind.FLOAT}[values.dtype.kind], values)


def tested(array: Array, operator: str, text: str) -> BoolArray | None:
    """Evaluate ``string <operator> text``, for ``=`` or a string predicate such as CONTAINS."""
    if (given := from_strings([text])) is None:
        return None
    if operator == "=":
        return to_numpy(compute.equal(array, given[0]))
    test = compute.match_substring if operator == "CONTAINS" else getattr(compute, operator.lower())
    return to_numpy(test(array, text))


def in_case(array: Array, case: Callable[[str], str]) -> Array | None:
    """Apply ``str.lower`` or ``str.upper``. Returns None where Arrow's rules may differ."""
    is_lower = case is str.lower
    if is_ascii(array):
        return compute.ascii_lower(array) if is_lower else compute.ascii_upper(array)
    data = text_bytes(array)
    if data.max() >= 0xC4 and not _CASE_BYTES.take(data).all():
        return None
    if is_lower:
        return compute.utf8_lower(array)
    return None if "ß".encode() in data.tobytes() else compute.utf8_upper(array)
