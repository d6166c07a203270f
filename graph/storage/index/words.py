"""Full-text indexes: the postings of words, and their relevance scores.

*Entries.* Each root has its own entries (``search_entries.py``), whose terms are the words of a
text. So a search sees what its transaction sees, and a write is searchable at once. Tantivy is not
used for that reason: its writes become visible only after an index commit, which takes tens of
milliseconds, and then to all readers.

*Scores* are BM25 as Lucene computes it. Phrases are matched against the texts themselves, so no
positions are kept.

*All properties.* An index on ``*`` has a single field with the texts of all properties, each
prefixed by its property's name. A query on one property searches all of them first, and then
rechecks that property's texts.

A *root* is one version of the graph. A *document* is an indexed entity, a *field* is an indexed
property, and a *posting* says how often a term occurs in one document. Postings lie in immutable
*segments* (``segments.py``), packed as ``place << FREQUENCY_BITS | frequency``, where the place is
the document's position in its segment. ``info.whole`` means that the index is on ``*``.

``FulltextIndex`` turns texts into segments when the graph is written. ``FulltextReader`` and
``Field`` serve a search (``search/fulltext.py``): the scores for the word "fox" are
``field.weighed(field.postings("fox"), field.rarity(field.count("fox")))``.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import chain, compress, pairwise
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft._lazy_modules import LazyModule
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.index.search_entries import (
    Filling,
    LiveSegment,
    LiveSegments,
    SearchIndex,
    joined_ids,
)
from rayft.graph.storage.index.segments import (
    FREQUENCY_BITS,
    FREQUENCY_MAX,
    SEPARATOR,
    Segment,
    built,
)
from rayft.graph.storage.index.text_keys import encoded
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.vector import IntArray, Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.storage.index import analyzers
else:
    analyzers = LazyModule("rayft.graph.storage.index.analyzers")


Text = str | tuple[str, ...] | None
Scores = npt.NDArray[np.float64]

# The parameters of BM25: the saturation of term frequencies, and the weight of a text's length.
_K1: Final = 1.2
_B: Final = 0.75
# In an index on all properties, this separates a property's name from its text.
_NAME_SEPARATOR: Final = "\0"
# The maximum number of terms whose match result a pattern caches. Terms recur in each segment.
_CACHED_MATCHES_MAX: Final = 65_536  # tuning only; tests vary it from 1 to 16
_EMPTY: Final[IntArray] = np.empty(0, np.int64)


class Documents(NamedTuple):
    """Hits of a full-text query: the ids of entities, and their scores."""

    numbers: IntArray
    scores: Scores


class Postings(NamedTuple):
    """A term's documents: ascending ids, term frequencies, and document lengths in terms."""

    ids: IntArray
    frequencies: npt.NDArray[Any]
    lengths: npt.NDArray[Any]

    def take(self, rows: npt.NDArray[Any]) -> Postings:
        return Postings(self.ids[rows], self.frequencies[rows], self.lengths[rows])


class Field:
    """Reads the postings of one indexed property during one search.

    ``place`` is the property's position in the index definition.
    """

    def __init__(self, live_segments: LiveSegments, place: int) -> None:
        self._live_segments = live_segments
        self._place = place
        self._cached_postings: dict[str, list[tuple[LiveSegment, npt.NDArray[np.uint32]]]] = {}
        # The number of documents that have the property.
        self.documents = sum([live_segment.sums[2 * place] for live_segment in live_segments])
        # The number of terms in all documents together.
        self.total = sum([live_segment.sums[2 * place + 1] for live_segment in live_segments])

    def _postings_by_segment(self, term: str) -> list[tuple[LiveSegment, npt.NDArray[np.uint32]]]:
        """Return a term's postings in each segment that has any, including dead documents."""
        if term not in self._cached_postings:
            sought = encoded(term)
            found = [
                (live_segment, live_segment.segment.postings(self._place, sought))
                for live_segment in self._live_segments
            ]
            self._cached_postings[term] = [
                (live_segment, packed) for live_segment, packed in found if packed is not None
            ]
        return self._cached_postings[term]

    def count(self, term: str) -> int:
        """The number of documents that contain a term."""
        return sum(
            len(packed)
            if live_segment.live is None
            else int(np.count_nonzero(live_segment.live.take(packed >> FREQUENCY_BITS)))
            for live_segment, packed in self._postings_by_segment(term)
        )

    def postings(self, term: str, among: IntArray | None = None) -> Postings:
        """Return the live postings of ``term``, limited to the sorted ids ``among`` if given."""
        parts = []
        for live_segment, packed in self._postings_by_segment(term):
            live_postings = packed
            if among is not None:
                if not len(wanted := live_segment.places(among).astype(np.uint32)):
                    continue
                # Search the postings for each wanted document, and keep the exact hits.
                candidates = packed.take(packed.searchsorted(wanted << FREQUENCY_BITS), mode="clip")
                live_postings = candidates[candidates >> FREQUENCY_BITS == wanted]
            elif live_segment.live is not None:
                live_postings = packed[live_segment.live.take(packed >> FREQUENCY_BITS)]
            if len(live_postings):
                ids, lengths = live_segment.segment.documents()
                places = (live_postings >> FREQUENCY_BITS).astype(np.int64)
                parts.append(
                    (
                        ids.take(places),
                        live_postings & FREQUENCY_MAX,
                        lengths[self._place].take(places),
                    )
                )
        if len(parts) < 2:
            return Postings(*parts[0]) if parts else Postings(_EMPTY, _EMPTY, _EMPTY)
        joined = Postings(*map(np.concatenate, zip(*parts, strict=True)))
        # Each part is (ids, frequencies, lengths). No sort is needed if their ids follow each
        # other.
        if all(before[0][-1] < after[0][0] for before, after in pairwise(parts)):
            return joined
        return joined.take(np.argsort(joined.ids, kind="stable"))

    def terms(self) -> Iterator[list[str]]:
        """Yield the terms page by page, with repeats, and including those of dead documents."""
        for live_segment in self._live_segments:
            for page, start, stop in live_segment.segment.between(self._place):
                yield _decoded(page.terms(start, stop))

    def holders(
        self, low: str, high: str, accepts: Callable[[str], object], check: Callable[[], None]
    ) -> IntArray:
        """Return the sorted ids of the documents with a term that passes ``accepts``.

        Only terms from ``low`` through the last one that starts with ``high`` are tested.
        """
        bounds = encoded(low), encoded(high) + SEPARATOR
        accepts = lru_cache(_CACHED_MATCHES_MAX)(accepts)
        found = []
        for live_segment in self._live_segments:
            places = []
            for page, start, stop in live_segment.segment.between(self._place, *bounds):
                check()
                are_accepted = map(accepts, _decoded(page.terms(start, stop)))
                if numbers := [*compress(range(start, stop), are_accepted)]:
                    places.append(page.places(numbers))
            if places:
                found.append(live_segment.ids(joined_ids(places)))
        return joined_ids(found)

    def rarity(self, documents: int) -> float:
        """Lucene's inverse document frequency (IDF), given how many ``documents`` have the term."""
        return math.log(1 + (self.documents - documents + 0.5) / (documents + 0.5))

    def weighed(self, postings: Postings, worth: float) -> Documents:
        """Return the BM25 scores for a term of weight ``worth``, omitting the constant factor."""
        ids, frequencies, lengths = postings
        average = max(self.total / max(self.documents, 1), 1e-9)
        divisors = lengths * (_K1 * _B / average)
        divisors += _K1 * (1 - _B)
        divisors += frequencies
        return Documents(ids, worth * frequencies / divisors)


def _decoded(terms: list[bytes]) -> list[str]:
    """Decode terms from UTF-8, all in one call unless one contains a zero byte."""
    found = b"\0".join(terms).decode("utf-8", "surrogatepass").split("\0")
    if len(found) == len(terms):
        return found
    return [term.decode("utf-8", "surrogatepass") for term in terms]


class FulltextIndex(SearchIndex):
    """A full-text index. The key of an entity is its texts, one for each property."""

    __slots__ = ("analyze",)

    partial = True

    def __init__(self, info: IndexInfo) -> None:
        super().__init__(info)
        name = dict(info.options).get("fulltext.analyzer", analyzers.DEFAULT_ANALYZER)
        try:
            self.analyze = analyzers.find_analyzer(str(name))
        except KeyError:  # PyStemmer can be built on a system's library, with fewer languages
            self.analyze = lambda text: []
            self.failure = LookupError(f"this server's PyStemmer lacks the analyzer {name}")

    @property
    def terms_version(self) -> bytes:  # type: ignore[override]
        return b"failed" if self.failure else analyzers.TERMS_VERSION.encode()

    # keys

    def key(self, values: Sequence[Any]) -> Key | None:
        """The texts of an entity; None if it has none."""
        texts = tuple([_indexed_text(value) for value in values])
        return texts if any(text is not None for text in texts) else None

    def keys(self, columns: Sequence[Vector]) -> list[Key | None]:
        if len(columns) == 1 and columns[0].kind is Kind.STRING:
            return [None if text is None else (text,) for text in columns[0].to_list()]
        return [self.key(row) for row in zip(*[c.to_list() for c in columns], strict=True)]

    def key_bytes(self, keys: Iterable[Any]) -> int:
        size = 0
        for text in chain.from_iterable(filter(None, keys)):
            size += len(text) if isinstance(text, str) else sum(map(len, text or ()))
        return size

    # terms

    def segment(self, ids: IntArray, keys: Sequence[Any]) -> Segment:
        return built(ids, [map(self.terms, texts) for texts in zip(*keys, strict=True)], encoded)

    def terms(self, text: Text) -> list[str]:
        """Analyze a property's text, or list of texts, into its terms in order."""
        if isinstance(text, str):
            return self.analyze(text)
        strings = text or ()
        if self.info.whole:
            strings = tuple([string.partition(_NAME_SEPARATOR)[2] for string in strings])
        return [term for string in strings for term in self.analyze(string)]


class FulltextReader:
    """Reads a root's full-text index for one search. ``keys`` reads the texts of entities.

    Its methods, and those of its fields, raise ``DamagedSegmentError``.
    """

    def __init__(
        self,
        index: FulltextIndex,
        live_segments: LiveSegments,
        keys: Callable[[IntArray], list[Any]],
    ) -> None:
        self.index = index
        self.live_segments = live_segments
        self.keys = keys
        self.fields = {
            key: Field(live_segments, place) for place, key in enumerate(index.info.properties)
        }

    def ids(self) -> IntArray:
        """All entities that have a text, ascending."""
        return joined_ids(live_segment.ids() for live_segment in self.live_segments)

    def only(self, field: str, ids: IntArray) -> FulltextReader:
        """Build a temporary index on one property of ``ids``, from an index on all properties."""
        index = FulltextIndex(replace(self.index.info, properties=(field,)))
        prefix = field + _NAME_SEPARATOR
        filling = Filling()
        keys: dict[int, Key | None] = {}
        for owner, (strings,) in zip(ids.tolist(), self.keys(ids), strict=True):
            texts = [string[len(prefix) :] for string in strings if string.startswith(prefix)]
            keys[owner] = (tuple(texts),) if texts else None
        filling.add(index, [*keys.values()], ids)
        return FulltextReader(
            index, filling.finish(index), lambda some: [*map(keys.get, some.tolist())]
        )


def all_texts(columns: Iterable[tuple[str, Sequence[Any]]], rows: int) -> Vector:
    """The column for an index on all properties: each row's texts, prefixed by their keys."""
    found: list[list[str]] = [[] for _ in range(rows)]
    for name, values in sorted(columns, key=lambda each: each[0]):
        for texts, value in zip(found, values, strict=True):
            text = _indexed_text(value)
            for string in (text,) if isinstance(text, str) else text or ():
                texts.append(name + _NAME_SEPARATOR + string)
    return Vector.objects([texts or None for texts in found])


def _indexed_text(value: Any) -> Text:
    """Return a string, or a list of strings as a tuple; None for a value that is not indexed."""
    if isinstance(value, str):
        return value
    if isinstance(value, (list, tuple)) and value and all(type(one) is str for one in value):
        return tuple(value)
    return None
