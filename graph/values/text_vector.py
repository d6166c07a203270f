"""Dictionary-encoded string columns.

A ``TextVector`` is a STRING vector that builds its Python strings only when ``data`` is read. The
store returns strings in this form, with a column's heap as the dictionary. Code that is aware of
the class filters, groups and sorts by ``codes`` instead. Code 0 stands for null.
"""

import itertools
from collections import defaultdict
from collections.abc import Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

# Below this many rows, plain strings are faster than dictionary encoding.
CODED_ROWS_MIN = 512  # tuning only; tests vary it from 1 to 16
# Distinct codes are found with a lookup table if it needs at most this many slots per row.
_PLACES_PER_ROW = 8  # tuning only; tests vary it from 0 to 4
# Up to this dictionary size, an operation runs once for each string, not as a kernel or a view.
_FEW_TEXTS = 4_096  # tuning only; tests vary it from 0 to 16


class Dictionary:
    """Maps integer codes to strings. It may grow, but a code's string never changes."""

    __slots__ = ()

    @property
    def code_count(self) -> int:
        raise NotImplementedError

    @property
    def is_distinct(self) -> bool:
        """Whether each string has only one code so far, so that equality can compare codes."""
        return False

    @property
    def is_large(self) -> bool:
        """Whether a kernel is likely to be faster than computing once for each string."""
        return self.code_count > _FEW_TEXTS

    def array(self, codes: IntArray) -> Any:
        """The strings with these codes as an array of Arrow; None if that needs their objects."""
        return None

    def take(self, codes: IntArray) -> npt.NDArray[Any]:
        """The strings with these codes, in a new array."""
        raise NotImplementedError


class TextList(Dictionary):
    """A dictionary of strings that a statement has computed. A string may have several codes."""

    __slots__ = ("_texts",)

    def __init__(self) -> None:
        self._texts = np.full(1, None, dtype=object)

    @property
    def code_count(self) -> int:
        return len(self._texts)

    def take(self, codes: IntArray) -> npt.NDArray[Any]:
        texts: npt.NDArray[Any] = self._texts.take(codes)
        return texts

    def add(self, texts: Vector) -> TextVector:
        """Append the values of a STRING vector, and return them as a dictionary-encoded vector."""
        codes = np.arange(len(self._texts), len(self._texts) + len(texts))
        codes[texts.null_mask()] = 0
        self._texts = np.concatenate((self._texts, texts.data))
        return TextVector(codes, self)


class TextVector(Vector):
    """A dictionary-encoded column: row i is the string with ``codes[i]`` in ``dictionary``."""

    __slots__ = ("_objects", "codes", "dictionary")

    def __init__(
        self, codes: IntArray, dictionary: Dictionary, objects: npt.NDArray[Any] | None = None
    ) -> None:
        self.kind = Kind.STRING
        self.valid = None
        self.codes = codes
        self.dictionary = dictionary
        self._objects = objects

    @property
    def data(self) -> npt.NDArray[Any]:  # type: ignore[override]  # no vector is ever changed
        if self._objects is None:
            self._objects = self.dictionary.take(self.codes)
        return self._objects

    @property
    def is_decoded(self) -> bool:
        """Whether the vector holds its strings as objects, too."""
        return self._objects is not None

    def __len__(self) -> int:
        return len(self.codes)

    def __reduce__(self) -> tuple[Any, ...]:
        return Vector, (Kind.STRING, self.data)

    def null_mask(self) -> BoolArray:
        mask: BoolArray = self.codes == 0
        return mask

    def take(self, rows: Any) -> TextVector:
        objects = None if self._objects is None else self._objects[rows]
        return TextVector(self.codes[rows], self.dictionary, objects)

    def slice(self, start: int, stop: int) -> TextVector:
        return self.take(np.s_[start:stop])

    def with_nulls(self, valid: BoolArray) -> TextVector:
        return TextVector(self.codes * valid, self.dictionary)

    def _concat(self, vectors: Sequence[Vector]) -> Vector:
        own = self.dictionary
        codes = [v.codes for v in vectors if isinstance(v, TextVector) and v.dictionary == own]
        if len(codes) < len(vectors):
            return Vector._concat(self, vectors)
        return TextVector(np.concatenate(codes), own)

    def decoded(self, codes: IntArray) -> Vector:
        """Decode ``codes`` with this vector's dictionary into a plain STRING vector."""
        return Vector(Kind.STRING, self.dictionary.take(codes))


def coded_texts(texts: list[str]) -> Vector:
    """Build a string vector, dictionary-encoded if it is long and its first strings repeat."""
    if len(texts) < CODED_ROWS_MIN or 2 * len(set(texts[:CODED_ROWS_MIN])) > CODED_ROWS_MIN:
        return Vector.objects(texts, Kind.STRING)
    places: defaultdict[str, int] = defaultdict(itertools.count().__next__)
    codes = np.fromiter(map(places.__getitem__, texts), np.int64, len(texts))
    return TextList().add(Vector.objects(list(places), Kind.STRING)).take(codes)


def distinct_codes(codes: IntArray) -> tuple[IntArray, IntArray]:
    """Return the distinct codes in ascending order, and the index of each input among them."""
    low = int(codes.min())
    high = int(codes.max())
    if high - low > _PLACES_PER_ROW * len(codes):
        return np.unique(codes, return_inverse=True)
    offsets = codes - low
    is_used = np.zeros(high - low + 1, dtype=np.bool_)
    is_used[offsets] = True
    used = np.flatnonzero(is_used)
    places = np.empty(len(is_used), dtype=np.int64)
    places[used] = np.arange(len(used))
    return used + low, places.take(offsets)
