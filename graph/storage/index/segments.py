"""Segments: the immutable inverted indexes of which text, point and full-text indexes consist.

A segment has some entities, its *documents*, in the order of their ids. For each property of the
index it has a *dictionary*: the sorted *terms*, each with its *postings*. A term is a byte string,
which stands for a word, a whole string or a point. A posting is the place of a document and, in the
last byte, how often the term stands there (up to 255).

A segment consists of *pages*, which lie in memory as they do in blocks::

    documents   i64 ids; for each property, i32 number of terms of each document
    terms       u32 count; where terms begin; where their postings begin; hashes; postings; terms

A dictionary has a *fence* (a lower bound of the terms) for each of its pages, so a lookup reads one
page. The hashes of a page are sorted, and each has the number of its term in its low bits.

For example, take the documents 10 ("red fox") and 14 ("fox fox"), which have the *places* 0 and 1.
The term ``fox`` has the postings ``0 << 8 | 1`` and ``1 << 8 | 2``, and ``red`` has ``0 << 8 | 1``.
``field`` is the position of a property in the index's definition.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, count, islice, pairwise
from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt
from zlib_ng.zlib_ng import crc32

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import Block
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import BoolArray, IntArray

FREQUENCY_BITS: Final = 8
FREQUENCY_MAX: Final = (1 << FREQUENCY_BITS) - 1
# The byte before and after each term of a page. It never occurs in UTF-8.
SEPARATOR: Final = b"\xff"
# The target size of a page, which is verified as a whole on first use. A term's postings are never
# split across pages.
_PAGE_BYTES = 128 * 1024  # tuning only; tests vary it from 32 to 256
# The bits for a term's number within its page. 13 suffice, since a term takes at least 17 bytes.
_NUMBER_MASK: Final = 2**13 - 1
# The number of documents that are tokenized at a time.
_ANALYZED_ROWS: Final = 128  # tuning only; tests vary it from 1 to 16
_TERM_SHIFT: Final = 32  # for sorting, a posting carries its term's number from this bit up

Packed = npt.NDArray[np.uint32]
Lengths = npt.NDArray[np.int32]


class DamagedSegmentError(CorruptionError):
    """A segment cannot be read. The next request for the root's segments rebuilds it."""


class SegmentPage:
    """A page of a segment. Its bytes are ``held`` in memory until its block can be read."""

    __slots__ = ("__weakref__", "block", "held")

    def __init__(self, data: bytes | None, block: Block | None = None) -> None:
        self.held = None if data is None else _UnwrittenBlock(data)
        self.block = block


class _UnwrittenBlock:
    """An in-memory substitute for the block of a page that has not been stored yet."""

    __slots__ = ("data", "parsed")

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.parsed: Any = None

    def read(self) -> memoryview:
        return memoryview(self.data)


class TermPage:
    """A view of some consecutive terms and their postings. Raises ``ValueError`` if malformed."""

    __slots__ = ("begins", "count", "hashes", "postings", "starts", "text")

    def __init__(self, data: memoryview) -> None:
        self.count = size = int(np.frombuffer(data, np.uint32, 1)[0])
        bounds = np.frombuffer(data, np.uint32, 3 * size + 2, 4)
        # The offset in ``text`` of the separator before each term, and of the final separator.
        self.begins = bounds[: size + 1].data
        # ``starts`` has the index in ``postings`` at which each term's postings begin, and the end.
        self.starts = bounds[size + 1 : 2 * size + 2]
        self.hashes = bounds[2 * size + 2 :].data
        self.postings: Packed = np.frombuffer(
            data, np.uint32, self.starts.item(-1), 4 + bounds.nbytes
        )
        self.text = data[4 + bounds.nbytes + self.postings.nbytes :]
        if len(self.text) != self.begins[-1] + 1:
            raise ValueError("the terms of an index page do not match the page's length")

    def term(self, number: int) -> bytes:
        return self.text[self.begins[number] + 1 : self.begins[number + 1]].tobytes()

    def postings_of(self, term: bytes) -> Packed | None:
        """Look up a term by its hash, and return its postings; None if the page lacks it."""
        hashes = self.hashes
        hash_prefix = crc32(term) & ~_NUMBER_MASK
        hash_index = bisect_left(hashes, hash_prefix)
        while (
            hash_index < self.count and (number := hashes[hash_index] - hash_prefix) <= _NUMBER_MASK
        ):
            if self.term(number) == term:
                return self.postings[self.starts.item(number) : self.starts.item(number + 1)]
            hash_index += 1
        return None

    def position(self, term: bytes) -> int:
        """The number of terms that are less than ``term``."""
        return bisect_left(range(self.count), term, key=self.term)

    def terms(self, start: int, stop: int) -> list[bytes]:
        found = self.text[self.begins[start] + 1 : self.begins[stop]].tobytes().split(SEPARATOR)
        return found if len(found) == stop - start else [*map(self.term, range(start, stop))]

    def containing(self, part: bytes) -> Iterator[int]:
        """Yield the numbers of the terms that contain ``part``.

        End ``part`` with the separator to match only suffixes.
        """
        text = self.text.tobytes()
        begins = self.begins
        offset = text.find(part)
        while offset >= 0:
            next_term = bisect_right(begins, offset)
            yield next_term - 1
            offset = text.find(part, begins[next_term])

    def places(self, numbers: Sequence[int] | IntArray) -> IntArray:
        """Return the document positions in the postings of the terms ``numbers``, with repeats."""
        chosen = np.asarray(numbers, dtype=np.int64)
        starts = self.starts[chosen].astype(np.int64)
        rows = spans(starts, self.starts[chosen + 1] - starts)
        return self.postings[rows].astype(np.int64) >> FREQUENCY_BITS


class TermDictionary(NamedTuple):
    """The sorted terms of one property, in pages.

    ``fences[i]`` is a lower bound of the terms in ``pages[i]``. The first fence is empty.
    """

    term_count: int
    fences: list[bytes]
    pages: list[SegmentPage]


@dataclass(eq=False, slots=True, weakref_slot=True)
class Segment:
    """An immutable inverted index over ``size`` entities with ids from ``first`` to ``last``.

    Its methods raise ``DamagedSegmentError`` if a page cannot be read.
    """

    size: int
    first: int
    last: int
    size_bytes: int
    head: SegmentPage
    dictionaries: list[TermDictionary]
    is_damaged: bool = False

    def pages(self) -> list[SegmentPage]:
        return [self.head, *[page for each in self.dictionaries for page in each.pages]]

    def damaged(self, cause: Exception) -> DamagedSegmentError:
        """Mark the segment as damaged, and return the error to raise."""
        self.is_damaged = True
        return DamagedSegmentError(f"a segment of an index cannot be read: {cause}")

    def _view[T](self, page: SegmentPage, parse: Callable[[memoryview], T]) -> T:
        """Return a page as parsed by ``parse``, and cache that. A failure marks the segment."""
        source = page.held or page.block
        assert source is not None, "a page has its bytes or their block"
        view: T | None = source.parsed
        if view is None:
            try:
                view = source.parsed = parse(source.read())
            except (CorruptionError, ValueError) as error:
                raise self.damaged(error) from error
        return view

    def documents(self) -> tuple[IntArray, Lengths]:
        """Return the document ids, and a matrix of their term counts with a row per property."""
        return self._view(self.head, self._parse_documents)

    def _parse_documents(self, data: memoryview) -> tuple[IntArray, Lengths]:
        lengths = np.frombuffer(data, np.int32, offset=8 * self.size)
        shape = len(self.dictionaries), self.size
        return np.frombuffer(data, np.int64, self.size), lengths.reshape(shape)

    def postings(self, field: int, term: bytes) -> Packed | None:
        """The ascending postings of a term in the property with the number ``field``."""
        _, fences, pages = self.dictionaries[field]
        if not pages:
            return None
        return self._view(pages[bisect_right(fences, term) - 1], TermPage).postings_of(term)

    def between(
        self, field: int, low: bytes = b"", high: bytes = SEPARATOR
    ) -> Iterator[tuple[TermPage, int, int]]:
        """Yield (page, start, stop) for the terms from ``low`` up to, but excluding, ``high``."""
        _, fences, pages = self.dictionaries[field]
        for stored_page in pages[bisect_right(fences, low) - 1 : bisect_left(fences, high)]:
            page = self._view(stored_page, TermPage)
            start = page.position(low) if low else 0
            stop = page.count if high == SEPARATOR else page.position(high)
            if start < stop:
                yield page, start, stop


def built[T](
    ids: IntArray, fields: Iterable[Iterable[Sequence[T]]], encode: Callable[[T], bytes]
) -> Segment:
    """Build a segment for the sorted ``ids``.

    ``fields`` yields, for each property, the list of terms of each document.
    """
    lengths = []
    dictionaries = []
    for documents in map(iter, fields):
        # Number the terms in the order of their first appearance.
        term_numbers = defaultdict[T, int](count().__next__)
        number_of = term_numbers.__getitem__
        numbers = list[int]()
        sizes = list[int]()
        while batch := list(islice(documents, _ANALYZED_ROWS)):
            numbers += map(number_of, chain.from_iterable(batch))
            sizes += map(len, batch)
        terms, ranks = _sort_and_rank([*map(encode, term_numbers)])
        places = np.arange(len(ids)).repeat(sizes)
        # One integer for each occurrence: the term's rank, and then the document's place. After
        # sorting, each stretch of equal integers is one posting, and its length is the frequency.
        keys = ranks[np.fromiter(numbers, np.int64)] << _TERM_SHIFT | places << FREQUENCY_BITS
        keys.sort()
        bounds = _bounds_of_equal_values(keys)
        firsts = bounds[:-1]
        counts = bounds[1:] - firsts
        postings = keys[firsts] | np.minimum(counts, FREQUENCY_MAX)
        dictionaries.append(
            _build_dictionary(terms, _bounds_of_equal_values(postings >> _TERM_SHIFT), postings)
        )
        lengths.append(sizes)
    return _build_segment(ids, np.array(lengths, np.int32), dictionaries)


def built_of_keys(ids: IntArray, keys: Sequence[bytes]) -> Segment:
    """Build a segment in which each of the sorted ``ids`` has its key as its only term."""
    places = np.fromiter(sorted(range(len(keys)), key=keys.__getitem__), np.int64, len(keys))
    terms = np.fromiter(keys, object, len(keys)).take(places)
    starts = _bounds_of_equal_values(terms)
    dictionary = _build_dictionary(
        terms[starts[:-1]].tolist(), starts, places << FREQUENCY_BITS | 1
    )
    return _build_segment(ids, np.ones((1, len(ids)), np.int32), [dictionary])


def merged(sources: Sequence[tuple[Segment, BoolArray | None]]) -> Segment:
    """Merge the live documents of several segments, leaving no trace of the dead ones."""
    all_ids, all_lengths = zip(*[segment.documents() for segment, _ in sources], strict=True)
    ids = np.concatenate(all_ids)
    live_masks = [
        np.ones(segment.size, np.bool_) if live is None else live for segment, live in sources
    ]
    kept = np.flatnonzero(np.concatenate(live_masks))
    kept = kept[np.argsort(ids[kept], kind="stable")]
    new_places = np.full(len(ids), -1)
    new_places[kept] = np.arange(len(kept))
    segments = [segment for segment, _ in sources]
    lengths = np.concatenate(all_lengths, axis=1)
    dictionaries = [
        _merged_dictionary(segments, field, new_places) for field in range(len(lengths))
    ]
    return _build_segment(ids[kept], lengths[:, kept], dictionaries)


def _merged_dictionary(segments: list[Segment], field: int, places: IntArray) -> TermDictionary:
    """Merge the dictionaries of one property.

    ``places`` maps the documents of all ``segments`` to their new positions, or to -1 if dead.
    """
    # First pass: number the terms of all pages, so that they can be ranked together.
    term_numbers = defaultdict[bytes, int](count().__next__)
    pieces = []
    first = 0
    for segment in segments:
        for page, start, stop in segment.between(field):
            numbers = np.fromiter(map(term_numbers.__getitem__, page.terms(start, stop)), np.int64)
            pieces.append((page, numbers, places[first:]))
        first += segment.size
    terms, ranks = _sort_and_rank([*term_numbers])
    # Second pass: give each posting its new place and its term's rank. The place -1 of a dead
    # document makes the posting negative, and it is dropped.
    keys: list[IntArray] = [np.empty(0, np.int64)]
    for page, numbers, new_places in pieces:
        packed = page.postings.astype(np.int64)
        rewritten = new_places[packed >> FREQUENCY_BITS] << FREQUENCY_BITS | packed & FREQUENCY_MAX
        rewritten |= np.repeat(ranks[numbers] << _TERM_SHIFT, page.starts[1:] - page.starts[:-1])
        keys.append(rewritten[rewritten >= 0])
    postings = np.sort(np.concatenate(keys), kind="stable")
    starts = _bounds_of_equal_values(postings >> _TERM_SHIFT)
    if len(starts) <= len(terms):  # drop the terms that only dead documents had
        terms = [*map(terms.__getitem__, (postings[starts[:-1]] >> _TERM_SHIFT).tolist())]
    return _build_dictionary(terms, starts, postings)


def _sort_and_rank(terms: list[bytes]) -> tuple[list[bytes], IntArray]:
    """Sort distinct terms, and also return the rank of each input term."""
    order = sorted(range(len(terms)), key=terms.__getitem__)
    ranks = np.empty(len(terms), np.int64)
    ranks[order] = np.arange(len(terms))
    return [*map(terms.__getitem__, order)], ranks


def _bounds_of_equal_values(values: npt.NDArray[Any]) -> IntArray:
    """Return where each run of equal values begins, and where the last one ends."""
    changes = np.empty(len(values) + 1, np.bool_)
    changes[0] = changes[-1] = True
    changes[1:-1] = values[1:] != values[:-1]
    return changes.nonzero()[0]


def _build_dictionary(terms: list[bytes], starts: IntArray, postings: IntArray) -> TermDictionary:
    """Split sorted terms into pages. Term ``i`` has ``postings[starts[i] : starts[i + 1]]``."""
    numbers = np.arange(len(starts))
    begins = np.fromiter(chain((0,), map(len, terms)), np.int64, len(starts)).cumsum() + numbers
    cuts = [0, len(terms)] if terms else []
    # A page needs the bytes of its terms, 4 for each posting, and 12 more for each term.
    if begins.item(-1) + 4 * len(postings) + 12 * len(terms) > _PAGE_BYTES:
        cuts = _bounds_of_equal_values(
            (begins + 4 * starts + 12 * numbers)[:-1] // _PAGE_BYTES
        ).tolist()
    fences = []
    pages = []
    for start, stop in pairwise(cuts):
        page_terms = terms[start:stop]
        rows = slice(start, stop + 1)
        hashes = (
            np.fromiter(map(crc32, page_terms), np.int64) & ~_NUMBER_MASK
            | numbers[: len(page_terms)]
        )
        hashes.sort()
        bounds = begins[rows] - begins[start], starts[rows] - starts[start]
        arrays = (
            [len(page_terms)],
            *bounds,
            hashes,
            postings[starts.item(start) : starts.item(stop)],
        )
        head = np.concatenate(arrays).astype(np.uint32).tobytes()
        pages.append(SegmentPage(SEPARATOR.join([head, *page_terms, b""])))
        fences.append(_shortest_fence(terms[start - 1], terms[start]) if start else b"")
    return TermDictionary(len(terms), fences, pages)


def _shortest_fence(before: bytes, term: bytes) -> bytes:
    """The shortest prefix of ``term`` that is greater than ``before``."""
    return term[: bisect_right(range(len(term)), before, key=lambda length: term[:length])]


def _build_segment(ids: IntArray, lengths: Lengths, dictionaries: list[TermDictionary]) -> Segment:
    """Assemble a segment from its ids, their term counts, and one dictionary for each property."""
    assert 0 < len(ids) < 1 << (_TERM_SHIFT - FREQUENCY_BITS), "a posting has room for the place"
    head = SegmentPage(ids.astype(np.int64).tobytes() + lengths.tobytes())
    pages = chain([head], *[each.pages for each in dictionaries])
    size_bytes = sum([len(page.held.data) for page in pages if page.held])
    return Segment(len(ids), ids.item(0), ids.item(-1), size_bytes, head, dictionaries)
