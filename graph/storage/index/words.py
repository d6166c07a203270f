"""Full-text indexes: which entities have which words, and how well they answer a query.

*Entries.* Each text that an entity has had is a *document* with a number of its own. A term of a
property refers to documents, with how often it stands in each. As in every index (``entries.py``)
nothing is taken out: the reading root says which documents are still what their entities have
(``fulltext.py``). So a search sees what its transaction sees, and a write is searchable at once.
That is why this is not Tantivy: there a write is visible after a commit of the index, which takes
tens of milliseconds, and then to everybody.

*Scores* are BM25 as Lucene reckons it. Phrases are looked for in the texts themselves, so no
positions are kept.

*All properties.* An index on ``*`` has one such "property": the texts of all, each behind the name
of its property. What is asked of one property is looked for in all, and then in its own texts.

A posting is a number: the document and, in the last byte, how often the term stands there (up to
255). Most terms stand in one document alone and have that number, others have an array of them.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.base.distinct import last_places
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.index.analyzers import DEFAULT_ANALYZER, find_analyzer
from rayft.graph.storage.index.entries import GARBAGE_SPARE, RECENT, Index
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.vector import IntArray, Kind, Vector

__all__ = ["Documents", "Field", "FulltextIndex", "Scores", "Text", "all_texts"]

Text = str | tuple[str, ...] | None
Scores = npt.NDArray[np.float64]

_K1: Final = 1.2
_B: Final = 0.75
_FREQUENCY_BITS: Final = 8
_BEHIND_NAME: Final = "\0"
_FREQUENCY_MAX: Final = (1 << _FREQUENCY_BITS) - 1


class Documents(NamedTuple):
    """Hits of a full-text query: ascending document numbers and their scores."""

    numbers: IntArray
    scores: Scores


class Field:
    """The inverted index of one property: its terms, postings and document lengths."""

    def __init__(self) -> None:
        self.postings: dict[str, int | array[int]] = {}
        self.terms: list[str] = []  # in the order in which they came
        self.lengths = np.zeros(1_024, dtype=np.int32)  # terms of each document
        self.documents = 0  # that have the property
        self.total = 0  # terms of all documents

    def add(self, document: int, terms: list[str]) -> None:
        if not terms:
            return
        # The length first: whoever finds the document in a posting asks for it.
        if document >= len(self.lengths):
            grown = np.zeros(2 * document, dtype=np.int32)
            grown[: len(self.lengths)] = self.lengths
            self.lengths = grown
        self.lengths[document] = len(terms)
        self.documents += 1
        self.total += len(terms)
        counts: dict[str, int] = {}
        for term in terms:
            counts[term] = counts.get(term, 0) + 1
        postings = self.postings
        for term, count in counts.items():
            posting = document << _FREQUENCY_BITS | min(count, _FREQUENCY_MAX)
            found = postings.get(term)
            if found is None:
                postings[term] = posting
                self.terms.append(term)
            elif isinstance(found, int):
                postings[term] = array("q", (found, posting))
            else:
                found.append(posting)

    def count(self, term: str) -> int:
        """The number of documents that contain a term."""
        found = self.postings.get(term, ())
        return 1 if isinstance(found, int) else len(found)

    def _packed(self, term: str) -> IntArray:
        found = self.postings.get(term, ())
        if isinstance(found, array):
            # A copy that is made in one go: a writer may make the array longer meanwhile.
            return np.frombuffer(found.tobytes(), dtype=np.int64)
        return np.array([found] if isinstance(found, int) else (), dtype=np.int64)

    def posting(self, term: str) -> tuple[IntArray, IntArray]:
        """The documents that contain a term, and the term's frequency in each."""
        packed = self._packed(term)
        return packed >> _FREQUENCY_BITS, packed & _FREQUENCY_MAX

    def frequencies(self, term: str, documents: IntArray) -> IntArray:
        """The frequency of an indexed term in each of ``documents``."""
        packed = self._packed(term)
        places = np.searchsorted(packed, documents << _FREQUENCY_BITS)
        near = packed[np.minimum(places, len(packed) - 1)]
        return np.where(near >> _FREQUENCY_BITS == documents, near & _FREQUENCY_MAX, 0)

    def rarity(self, documents: int) -> float:
        """Lucene's inverse document frequency for a term that occurs in ``documents``."""
        return float(np.log(1 + (self.documents - documents + 0.5) / (documents + 0.5)))

    def weighed(self, documents: IntArray, frequencies: npt.NDArray[Any], worth: float) -> Scores:
        """The BM25 scores of ``documents``, without the factor that is the same for all."""
        average = self.total / max(self.documents, 1)
        lengths = self.lengths[documents] / max(average, 1e-9)
        found: Scores = worth * frequencies / (frequencies + _K1 * (1 - _B + _B * lengths))
        return found


class FulltextIndex(Index):
    """A full-text index. The key of an entity is its texts, one for each property."""

    __slots__ = ("analyze", "fields", "owners", "texts")

    partial = True

    def __init__(self, info: IndexInfo) -> None:
        super().__init__(info)
        name = dict(info.options).get("fulltext.analyzer", DEFAULT_ANALYZER)
        self.analyze = find_analyzer(str(name))
        self.fields = {name: Field() for name in info.properties}
        # By number of the document. Readers need no copy: what they look up stays as it is.
        self.owners: IntArray = np.empty(1_024, dtype=np.int64)
        self.texts: list[Key] = []

    # keys

    def key(self, values: Sequence[Any]) -> Key | None:
        """The texts of an entity; None if it has none."""
        texts = tuple([_text(value) for value in values])
        return texts if any(text is not None for text in texts) else None

    def keys(self, columns: Sequence[Vector]) -> list[Key | None]:
        if len(columns) == 1 and columns[0].kind is Kind.STRING:
            return [None if text is None else (text,) for text in columns[0].to_list()]
        return [self.key(row) for row in zip(*[c.to_list() for c in columns], strict=True)]

    # writes

    def add_one(self, key: Key, owner: int) -> None:
        self.add([key], [owner])

    def add(self, keys: Sequence[Key | None], owners: Sequence[int]) -> None:
        with self._lock:
            first = max(len(self.texts) - RECENT, 0)
            recent = self.owners[first : len(self.texts)]
            before = last_places(recent, np.array(owners, dtype=np.int64)) + first
        for key, owner, place in zip(keys, owners, before.tolist(), strict=True):
            # A transaction's writes come once while it runs, and again when it is committed.
            if key is None or (place >= first and self.texts[place] == key):
                continue
            terms = [self.terms(text) for text in key]  # type: ignore[attr-defined]
            with self._lock:
                document = len(self.texts)
                if document == len(self.owners):
                    grown = np.empty(2 * document, dtype=np.int64)
                    grown[:document] = self.owners
                    self.owners = grown
                self.owners[document] = owner
                self.texts.append(key)
                for field, found in zip(self.fields.values(), terms, strict=True):
                    field.add(document, found)
                self.size += 1

    def needs_sweep(self, live_max: int) -> bool:
        self.sweep_size = 2 * live_max + GARBAGE_SPARE
        return self.size > self.sweep_size

    # reads

    @property
    def memory_bytes(self) -> int:
        postings = sum([field.total for field in self.fields.values()])
        terms = sum([len(field.terms) for field in self.fields.values()])
        return 120 * (self.size + terms) + 8 * postings

    def terms(self, text: Text) -> list[str]:
        """Analyze a property's text, or list of texts, into its terms in order."""
        if isinstance(text, str):
            return self.analyze(text)
        parts = text or ()
        if self.info.whole:
            parts = tuple([part.partition(_BEHIND_NAME)[2] for part in parts])
        return [term for part in parts for term in self.analyze(part)]

    def only(self, field: str, documents: IntArray) -> FulltextIndex:
        """Build a temporary index of the texts that some documents have in one property.

        Its owners are the places of the documents.
        """
        found = FulltextIndex(replace(self.info, properties=(field,)))
        begin = field + _BEHIND_NAME
        keys: list[Key | None] = []
        for document in documents.tolist():
            (parts,) = self.texts[document]
            texts = [part[len(begin) :] for part in parts if part.startswith(begin)]
            keys.append((tuple(texts),) if texts else None)
        found.add(keys, range(len(keys)))
        return found

    def all_terms(self, field: str, prefix: str = "") -> Iterator[str]:
        """The terms of a property that begin with ``prefix``."""
        terms = self.fields[field].terms
        return (term for term in terms[: len(terms)] if term.startswith(prefix))


def all_texts(columns: Iterable[tuple[str, Sequence[Any]]], rows: int) -> Vector:
    """The column for an index on all properties: each row's texts, prefixed by their keys."""
    found: list[list[str]] = [[] for _ in range(rows)]
    for name, values in sorted(columns, key=lambda each: each[0]):
        for texts, value in zip(found, values, strict=True):
            text = _text(value)
            for part in (text,) if isinstance(text, str) else text or ():
                texts.append(name + _BEHIND_NAME + part)
    return Vector.objects([texts or None for texts in found])


def _text(value: Any) -> Text:
    if isinstance(value, str):
        return value
    if isinstance(value, (list, tuple)) and value and all(type(one) is str for one in value):
        return tuple(value)
    return None
