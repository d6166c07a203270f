"""Text indexes, in which a whole string is one term of a segment (``segments.py``).

The terms are sorted, which supports prefix search. A page concatenates its terms with separators,
so one search of its bytes finds substrings or suffixes.

A *segment* is an immutable inverted index, which maps byte strings (*terms*) to entities.

``find_strings`` serves predicates such as ``WHERE n.name ENDS WITH 'son'``. In a page, each term is
followed by the byte ``SEPARATOR``, so that example searches for ``b"son" + SEPARATOR``.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any

from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.index.search_entries import LiveSegments, SearchIndex, joined_ids
from rayft.graph.storage.index.segments import SEPARATOR
from rayft.graph.values.vector import IntArray, Vector


def encoded(text: str) -> bytes:
    """Encode a string as an index term. The bytes sort in the same order as Python strings."""
    return text.encode("utf-8", "surrogatepass")


class TextIndex(SearchIndex):
    """A text index on one property."""

    __slots__ = ()

    def key(self, values: Sequence[Any]) -> bytes | None:
        return encoded(values[0]) if isinstance(values[0], str) else None

    def keys(self, columns: Sequence[Vector]) -> list[Key | None]:
        values = columns[0].to_list()
        try:
            return [*map(str.encode, values)]
        except TypeError, UnicodeError:  # a value is not a string, or has a lone surrogate
            return [encoded(one) if isinstance(one, str) else None for one in values]


def find_strings(
    live_segments: LiveSegments, comparison: str, text: str, sizes: Iterator[int]
) -> Iterator[IntArray]:
    """Yield the ids whose strings match ``text``, in batches of ``sizes`` distinct strings.

    ``comparison`` is ``CONTAINS``, ``STARTS WITH`` or ``ENDS WITH``.
    """
    # A prefix selects a range of the sorted terms. The empty text matches all of them.
    is_range = comparison == "STARTS WITH" or not text
    sought = encoded(text) + (SEPARATOR if comparison == "ENDS WITH" else b"")
    prefix = encoded(text) if is_range else b""
    batch = []
    terms_until_yield = next(sizes)
    for live_segment in live_segments:
        for page, start, stop in live_segment.segment.between(0, prefix, prefix + SEPARATOR):
            matching_terms = iter(range(start, stop)) if is_range else page.containing(sought)
            while term_numbers := list(islice(matching_terms, terms_until_yield)):
                batch.append(live_segment.ids(page.places(term_numbers)))
                terms_until_yield -= len(term_numbers)
                if not terms_until_yield:
                    yield joined_ids(batch)
                    batch = []
                    terms_until_yield = next(sizes)
    if batch:
        yield joined_ids(batch)
