"""Uses a heap as the dictionary of a ``TextVector``, and tests strings without decoding them.

A string contains another one if and only if its UTF-8 contains the other's UTF-8, because no
character's bytes occur within those of others. So a page of a heap is searched as one array of
bytes. ``toLower`` and ``toUpper`` change bytes only in ASCII. Strings with other characters are
then converted by a kernel, or decoded, since their case may depend on their neighbours and change
their length.

A *heap* stores each string of a column once, under a number that is also called its *code*
(``heap.py``). Code 0 is null. For ``WHERE n.name CONTAINS 'an'``, a ``TextSearch`` keeps one
*outcome* for each code: unknown, false or true. A *kernel* is a vectorized function of Arrow.
"""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import repeat
from typing import TYPE_CHECKING, Any

import numpy as np
import numpy.typing as npt

from rayft._lazy_modules import LazyModule
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.stored_values import ValuePage
from rayft.graph.values.arrow_texts import KERNEL_ROWS_MIN, in_case, tested
from rayft.graph.values.text_vector import Dictionary, distinct_codes
from rayft.graph.values.vector import BoolArray, IntArray

if TYPE_CHECKING:
    from rayft.graph.storage.cells import heap_columns
else:
    heap_columns = LazyModule("rayft.graph.storage.cells.heap_columns")

Bytes = npt.NDArray[np.uint8]

TEXT_TESTS: dict[str, Callable[[str, str], bool]] = {
    "=": str.__eq__,
    "STARTS_WITH": str.startswith,
    "ENDS_WITH": str.endswith,
    "CONTAINS": str.__contains__,
}
_FIRST_LETTER_TO_CONVERT: dict[Callable[[str], str], int] = {
    str.lower: ord("A"),
    str.upper: ord("a"),
}
_LETTERS = 26
_CASE_BIT = 32
_ASCII_MAX = 127
# The number of strings that can be searched as bytes in the time of decoding and testing one.
_SEARCHED_PER_DECODED = 32  # tuning only; tests vary it from 1_000 to 1
# A longer search text is not matched as bytes, since each of its bytes may cost a pass over a page.
_TEXT_CHARS_MAX = 64
# Once at most 1 / _PLACES_PER_CANDIDATE of the positions can still match, only those are checked.
_PLACES_PER_CANDIDATE = 256  # tuning only; tests vary it from 1 to 16
_UNKNOWN, _FALSE, _TRUE = range(3)


@dataclass(frozen=True, slots=True)
class HeapTexts(Dictionary):
    """Presents a heap as the dictionary of a dictionary-encoded string column.

    ``case``, if given, is ``str.lower`` or ``str.upper``, and is applied to each string on reading.
    """

    heap: Heap
    case: Callable[[str], str] | None = None

    @property
    def code_count(self) -> int:
        return self.heap.count

    @property
    def is_distinct(self) -> bool:
        return self.case is None and not self.heap.retired

    def array(self, codes: IntArray) -> Any:
        texts = heap_columns.stored_texts(self.heap, codes)
        return texts if texts is None or self.case is None else in_case(texts, self.case)

    def take(self, codes: IntArray) -> npt.NDArray[Any]:
        if self.case is None or not len(codes):
            return self.heap.values.take(codes)
        codes, places = distinct_codes(codes)
        case = self.case
        texts = self.heap.values.take(codes).tolist()
        converted = (text and case(text) for text in texts)
        found: npt.NDArray[Any] = np.fromiter(converted, object, len(texts)).take(places)
        return found

    def codes_of(self, texts: list[str]) -> IntArray | None:
        """Return the codes of those ``texts`` that are in the heap.

        Returns None if equal strings may have different codes.
        """
        found = self.heap.codes.get_many(texts) if self.is_distinct else []
        if not self.is_distinct:  # another thread may have retired the heap meanwhile
            return None
        return np.array([code for code in found if code is not None], dtype=np.int64)


class TextSearch:
    """Evaluates a predicate such as CONTAINS on a heap's strings, cached for one statement.

    A page is searched as a whole once that is cheaper than decoding the strings requested from it
    so far. So a few rows never pay for a page, and no string is tested twice.
    """

    __slots__ = (
        "_ends",
        "_operator",
        "_outcomes",
        "_pages",
        "_requests_by_page",
        "_text",
        "dictionary",
    )

    def __init__(self, dictionary: HeapTexts, operator: str, text: str) -> None:
        self.dictionary = dictionary
        self._operator = operator
        self._text = text
        self._outcomes = np.zeros(dictionary.code_count, dtype=np.uint8)
        self._outcomes[0] = _FALSE
        self._pages: tuple[ValuePage, ...] = ()
        # For each page, ``_ends`` has the heap number after its last value. ``_requests_by_page``
        # counts the strings requested from the page, and is -1 once the page has been searched.
        self._ends = self._requests_by_page = np.zeros(0, dtype=np.int64)

    def holds(self, codes: IntArray, check: Callable[[], None]) -> BoolArray:
        """Return a mask of the ``codes`` whose strings pass the test.

        Null never passes. ``check`` is called before each page is searched.
        """
        if (count := self.dictionary.code_count) > len(self._outcomes):
            more = np.zeros(count + count // 8 - len(self._outcomes), dtype=np.uint8)
            self._outcomes = np.concatenate((self._outcomes, more))
        outcomes = self._outcomes.take(codes)
        # ``_UNKNOWN`` is 0. Decide unknown codes by searching whole pages, and the rest by
        # decoding.
        if not outcomes.all():
            self._search_pages(codes[outcomes == _UNKNOWN], check)
            outcomes = self._outcomes.take(codes)
        if not outcomes.all():
            self._test_decoded(distinct_codes(codes[outcomes == _UNKNOWN])[0])
            outcomes = self._outcomes.take(codes)
        found: BoolArray = outcomes == _TRUE
        return found

    def _search_pages(self, codes: IntArray, check: Callable[[], None]) -> None:
        """Count the undecided ``codes`` by page, and search each page that now has enough."""
        if not 0 < len(self._text) <= _TEXT_CHARS_MAX:
            return
        if (pages := self.dictionary.heap.pages) is not self._pages:
            self._pages = pages
            self._requests_by_page = np.zeros(len(pages), dtype=np.int64)
            self._ends = np.array([page.first + page.count for page in pages], dtype=np.int64)
        # A checkpoint may have added pages in the meantime.
        if pages and self._ends[-1] > len(self._outcomes):
            return
        ascending = codes if (codes[1:] >= codes[:-1]).all() else np.sort(codes)
        counts = np.diff(ascending.searchsorted(self._ends), prepend=0)
        for number in np.flatnonzero(counts * (self._requests_by_page >= 0)).tolist():
            page = self._pages[number]
            self._requests_by_page[number] += counts[number]
            if self._requests_by_page[number] * _SEARCHED_PER_DECODED >= page.count:
                check()
                self._requests_by_page[number] = -1
                self._search_page_bytes(page, self._outcomes[page.first : page.first + page.count])

    def _search_page_bytes(self, page: ValuePage, outcomes: Bytes) -> None:
        """Test all strings of a page as bytes, and write the results into ``outcomes``.

        If the case must be changed, strings with characters beyond ASCII stay unknown.
        """
        offsets, data = page.value_bytes()
        case = self.dictionary.case
        undecided = None
        if case is not None:
            if data.max() > _ASCII_MAX:
                undecided = np.maximum.reduceat(data, offsets[:-1]) > _ASCII_MAX
            # Flip the case bit of the letters to convert. Lower bytes wrap around, and fail the
            # test.
            is_letter = data - np.uint8(_FIRST_LETTER_TO_CONVERT[case]) < _LETTERS
            data = data ^ is_letter.view(np.uint8) * np.uint8(_CASE_BIT)
        wanted = self._text.encode("utf-8", "surrogatepass")
        outcomes[:] = _FALSE
        outcomes[_passing_strings(self._operator, offsets, data, wanted)] = _TRUE
        if undecided is not None:
            outcomes[undecided] = _UNKNOWN

    def _test_decoded(self, codes: IntArray) -> None:
        """Decode and test the strings ``codes``, and record their outcomes.

        Adding a Boolean result to ``_FALSE`` gives ``_FALSE`` or ``_TRUE``.
        """
        if len(codes) >= KERNEL_ROWS_MIN and (found := self._test_with_arrow(codes)) is not None:
            self._outcomes[codes] = found + np.uint8(_FALSE)
            return
        texts = self.dictionary.heap.values.take(codes).tolist()
        case = self.dictionary.case
        test = TEXT_TESTS[self._operator]
        passed = map(test, texts if case is None else map(case, texts), repeat(self._text))
        self._outcomes[codes] = np.fromiter(passed, np.bool_, len(codes)) + np.uint8(_FALSE)

    def _test_with_arrow(self, codes: IntArray) -> BoolArray | None:
        """Test the strings whose case the search of their page could not change."""
        if self.dictionary.case is None or not self._pages or not self.dictionary.is_large:
            return None
        texts = self.dictionary.array(codes)
        return None if texts is None else tested(texts, self._operator, self._text)


def _passing_strings(operator: str, offsets: IntArray, data: Bytes, wanted: bytes) -> IntArray:
    """Return the indexes of the strings in a page for which ``string <operator> wanted`` holds.

    In ``data``, each string is followed by a zero byte.
    """
    starts = offsets[:-1]
    ends = offsets[1:] - 1
    if operator == "CONTAINS":
        positions = _occurrences(data, wanted)
        string_indexes = offsets.searchsorted(positions, "right") - 1
        # Discard the occurrences that reach beyond the end of their string.
        passing: IntArray = string_indexes[positions + len(wanted) <= ends[string_indexes]]
        return passing
    sizes = ends - starts
    string_indexes = np.flatnonzero(
        sizes == len(wanted) if operator == "=" else sizes >= len(wanted)
    )
    positions = (
        ends[string_indexes] - len(wanted) if operator == "ENDS_WITH" else starts[string_indexes]
    )
    return (
        offsets.searchsorted(_filter_by_bytes(data, positions, [*enumerate(wanted)]), "right") - 1
    )


def _occurrences(data: Bytes, wanted: bytes) -> IntArray:
    """Return all offsets in ``data`` at which the bytes ``wanted`` occur."""
    count = max(len(data) - len(wanted), 0)
    # Neighbouring letters tend to occur together, so the ends and the middle are compared first.
    check_order = dict.fromkeys((0, len(wanted) - 1, len(wanted) // 2, *range(len(wanted))))
    unchecked_bytes = [(offset, wanted[offset]) for offset in check_order]
    may_match = data[:count] == unchecked_bytes.pop(0)[1]
    while unchecked_bytes and np.count_nonzero(may_match) * _PLACES_PER_CANDIDATE > count:
        offset, byte = unchecked_bytes.pop(0)
        may_match &= data[offset : offset + count] == byte
    return _filter_by_bytes(data, np.flatnonzero(may_match), unchecked_bytes)


def _filter_by_bytes(data: Bytes, positions: IntArray, wanted: list[tuple[int, int]]) -> IntArray:
    """Keep each position ``p`` where ``data[p + offset] == byte`` for all pairs in ``wanted``."""
    for offset, byte in wanted:
        if not len(positions):
            break
        positions = positions.take(np.flatnonzero(data[offset:].take(positions) == byte))
    return positions
