"""Runs a full-text query in a root, and yields the hits with the best first.

Each part of a query (``lucene.py``) gives documents of the index with scores (``words.py``), and
the parts are joined as Lucene joins them: a text that is asked of several properties has the sum of
what it scores in each; patterns and ranges score 1 for each property. In the end, from the best on,
the root is asked whether the entity still has the document's texts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

import numpy as np
from rapidfuzz.distance import OSA
from rapidfuzz.process import extract_iter

from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.distinct import among
from rayft.graph.storage.index.analyzers import ANALYZERS, DEFAULT_ANALYZER, find_analyzer
from rayft.graph.storage.index.words import Documents, Field, FulltextIndex, Scores
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import EVERY, IndexInfo
from rayft.graph.storage.search import lucene as q
from rayft.graph.values.regex_matching import JavaPattern
from rayft.graph.values.vector import IntArray

__all__ = ["find_texts"]

_NONE: Final = Documents(np.empty(0, np.int64), np.empty(0, np.float64))
# Terms that a fuzzy one may stand for, the nearest first.
_EXPANSIONS_MAX: Final = 50
# Words of a plain text; each costs a search, as a clause of a query does.
_WORDS_MAX: Final = 1_024
# Documents that the root is asked about at a time; most callers want a few.
_VERIFIED_ROWS: Final = 32
_VERIFIED_ROWS_MAX: Final = 4_096
# Beyond those that are wanted: some may have changed or gone.
_SPARE: Final = 4
# A term that so many documents have is worth being avoided.
_COMMON: Final = 32_768
# Scores are rounded to 32 bits before they are compared.
_MARGIN: Final = 1 + 1e-6

Check = Callable[[], None]


def find_texts(
    root: GraphReads,
    info: IndexInfo,
    query: str,
    check: Check,
    analyzer: str | None = None,
    wanted: int | None = None,
    *,
    is_plain: bool = False,
    owners: IntArray | None = None,
) -> Iterator[Documents]:
    """Run a full-text query, and yield matching entities and scores in batches, best first.

    Args:
        check: called between pieces of work; raises when time is up.
        analyzer: what cuts the query into terms, if not that of the index.
        wanted: after so many the caller will stop, as far as it knows.
        is_plain: the query is a person's text, of which any word counts, and has no syntax.
        owners: the only entities to find, ascending and distinct. Their scores stay the same.

    Raises:
        CypherArgumentError: the query cannot be read.
    """
    index = root.serving_index(info)
    assert isinstance(index, FulltextIndex), "only a full-text index knows words"
    name = analyzer or str(dict(info.options).get("fulltext.analyzer", DEFAULT_ANALYZER))
    search = _Search(index, check, name)
    parsed = search.plain(query) if is_plain else q.parse_query(query, ANALYZERS[name].normalize)
    seen: set[int] = set()
    size = _VERIFIED_ROWS if wanted is None else wanted + _SPARE
    found, whole = None, False
    if wanted is not None and len(index.texts) >= _COMMON:
        found, whole = search.best(parsed, size)
    if found is not None:
        yield from _verified_hits(root, index, found, owners, size, seen, check)
    if not whole:
        found = search.run(parsed) or _NONE
        yield from _verified_hits(root, index, found, owners, size, seen, check)


def _verified_hits(
    root: GraphReads,
    index: FulltextIndex,
    found: Documents,
    owners: IntArray | None,
    size: int,
    seen: set[int],
    check: Check,
) -> Iterator[Documents]:
    """Yield the documents whose entities still have their text, best first, unless ``seen``."""
    if owners is not None:
        inside = among(index.owners[found.numbers], owners)
        found = Documents(found.numbers[inside], found.scores[inside])
    ids, scores = index.owners[found.numbers], found.scores.astype(np.float32).astype(np.float64)
    for rows in _best_first(ids, scores, size):
        check()
        kept: list[int] = []
        members = root.members(index.info, ids[rows])
        present = root.entry_keys(index, ids[rows])
        for row, member, key in zip(rows.tolist(), members.tolist(), present, strict=True):
            owner = ids.item(row)
            if member and key == index.texts[found.numbers.item(row)] and owner not in seen:
                seen.add(owner)
                kept.append(row)
        best = np.array(kept, dtype=np.int64)
        yield Documents(ids[best], scores[best])


def _best_first(ids: IntArray, scores: Scores, size: int) -> Iterator[IntArray]:
    """Yield row numbers by falling score, then id, in batches of which the first has ``size``.

    Callers seldom want another, so the others are put in order only then.
    """
    size = min(size, _VERIFIED_ROWS_MAX)
    rest = np.arange(len(ids))
    if size < len(ids):
        border = np.partition(scores, len(ids) - size)[len(ids) - size]
        rows, rest = np.flatnonzero(scores >= border), np.flatnonzero(scores < border)
    else:
        rows, rest = rest, rest[:0]
    while len(rows):
        rows = rows[np.lexsort((ids[rows], -scores[rows]))]
        start = 0
        while start < len(rows):
            yield rows[start : start + size]
            start, size = start + size, min(2 * size, _VERIFIED_ROWS_MAX)
        rows, rest = rest, rest[:0]


class _Term(NamedTuple):
    """A term of a query, with its greatest possible score and its document frequency."""

    of: Field
    term: str
    worth: float
    documents: int


class _Search:
    """Evaluates one full-text query. No hits give ``_NONE``, and no terms give None."""

    def __init__(self, index: FulltextIndex, check: Check, analyzer: str | None) -> None:
        self._index = index
        self._check = check
        self._analyze = index.analyze if analyzer is None else find_analyzer(analyzer)

    def plain(self, text: str) -> q.Query:
        """The query for any word of a text. Raises ``CypherArgumentError`` for a very long one."""
        if len(self._analyze(text)) > _WORDS_MAX:
            raise CypherArgumentError(
                f"The text to search for has more than {_WORDS_MAX:,} words. Pass a part of it."
            )
        return q.Words(text=text)

    def run(self, query: q.Query) -> Documents | None:
        self._check()
        if isinstance(query, q.Group):
            found = self._group(query)
        elif isinstance(query, q.Everything):
            numbers = np.arange(len(self._index.texts))
            found = Documents(numbers, np.ones(len(numbers)))
        else:
            known = self._fields(query)
            parts = [self._in_field(query, field) for field in known]
            if known and all(part is None for part in parts):
                return None
            found = _sum([part for part in parts if part is not None])
            if self._index.info.whole and query.field is not None:
                found = self._with(query, found)
        return found if found is None else _times(found, query.boost)

    def _with(self, query: q.Query, found: Documents) -> Documents:
        """In an index on all properties, keep the hits that match in the query's property."""
        kept: list[IntArray] = []
        for start in range(0, len(found.numbers), _COMMON):
            numbers = found.numbers[start : start + _COMMON]
            one = self._index.only(query.field or "", numbers)
            part = _Search(one, self._check, None).run(replace(query, boost=1.0)) or _NONE
            kept.append(numbers[one.owners[part.numbers]])
        return _only(found, np.concatenate(kept)) if kept else found

    def best(self, query: q.Query, wanted: int) -> tuple[Documents | None, bool]:
        """Find the ``wanted`` best hits of a disjunction of terms, and say if they are all hits.

        None if the query is another, or so cheap that ``run`` does as well.

        The rarest terms come first. When ``wanted`` documents score more already than all other
        terms could give, documents with these alone need no look (MaxScore, Turtle and Flood 1995).
        """
        terms = sorted(self._any_of(query, 1.0) or (), key=lambda term: term.documents)
        if len(terms) < 2 or terms[-1].documents < _COMMON:
            return None, False
        found, rest = _NONE, sum([term.worth for term in terms])
        for place, (of, term, worth, _) in enumerate(terms):
            self._check()
            if len(found.numbers) >= wanted:
                border = np.partition(found.scores, -wanted)[-wanted]
                if border > rest * _MARGIN:
                    near = found.scores + rest >= border
                    numbers, scores = found.numbers[near], found.scores[near]
                    for of, term, worth, _ in terms[place:]:
                        scores = scores + of.weighed(numbers, of.frequencies(term, numbers), worth)
                    sure = scores >= border
                    return Documents(numbers[sure], scores[sure]), False
            numbers, frequencies = of.posting(term)
            found = _sum([found, Documents(numbers, of.weighed(numbers, frequencies, worth))])
            rest -= worth
        return found, True

    def _any_of(self, query: q.Query, boost: float) -> list[_Term] | None:
        """The terms of a query that is a plain disjunction; None for any other query."""
        boost *= query.boost
        if isinstance(query, q.Group):
            parts = [
                self._any_of(clause.query, boost) if clause.occur is q.Occur.SHOULD else None
                for clause in query.clauses
            ]
            return None if None in parts else [term for part in parts for term in part or ()]
        if not isinstance(query, q.Words) or (self._index.info.whole and query.field is not None):
            return None
        terms = self._analyze(query.text)
        fields = [self._index.fields[field] for field in self._fields(query)]
        counts = [(of, term, of.count(term)) for of in fields for term in terms]
        return [_Term(of, term, boost * of.rarity(n), n) for of, term, n in counts if n]

    def _fields(self, query: q.Query) -> list[str]:
        """The index's properties that a part of a query is about."""
        if self._index.info.whole:
            return [EVERY]
        fields = [*self._index.fields] if query.field is None else [query.field]
        return [field for field in fields if field in self._index.fields]

    def _group(self, query: q.Group) -> Documents | None:
        parts = [(clause.occur, self.run(clause.query)) for clause in query.clauses]
        found = {
            occur: [part for kind, part in parts if kind is occur and part is not None]
            for occur in q.Occur
        }
        if not any(found.values()):
            return None
        optional, needed = found[q.Occur.SHOULD], found[q.Occur.MUST]
        result = _sum(optional)
        if needed:
            numbers = min(needed, key=lambda part: len(part.numbers)).numbers
            for part in needed:
                numbers = numbers[among(numbers, part.numbers)]
            result = _only(_sum([*needed, *optional]), numbers)
        for part in found[q.Occur.NOT]:
            result = _only(result, result.numbers[~among(result.numbers, part.numbers)])
        return result

    def _in_field(self, query: q.Query, field: str) -> Documents | None:
        if isinstance(query, q.Words):
            terms = self._analyze(query.text)
            return _sum([self._term(field, term) for term in terms]) if terms else None
        if isinstance(query, q.Phrase):
            return self._phrase(field, self._analyze(query.text), query.slop)
        if isinstance(query, q.Fuzzy):
            return self._fuzzy(field, query.text, query.edits)
        if isinstance(query, q.Pattern):
            matches = partial(_compiled(query.expression).matches, deadline_check=self._check)
            return self._alike(field, filter(matches, self._index.all_terms(field, query.prefix)))
        assert isinstance(query, q.Range), "there are no other kinds"
        low, high = query.low, query.high
        return self._alike(
            field,
            (
                term
                for term in self._index.all_terms(field)
                if (low is None or term > low or (term == low and query.low_inclusive))
                and (high is None or term < high or (term == high and query.high_inclusive))
            ),
        )

    def _term(self, field: str, term: str) -> Documents:
        self._check()
        of = self._index.fields[field]
        numbers, frequencies = of.posting(term)
        if not len(numbers):
            return _NONE
        return Documents(numbers, of.weighed(numbers, frequencies, of.rarity(len(numbers))))

    def _alike(self, field: str, terms: Iterable[str]) -> Documents:
        """The documents that have any of the terms, each with the score 1."""
        of = self._index.fields[field]
        found = []
        for place, term in enumerate(terms):
            if place % 1_024 == 0:
                self._check()
            found.append(of.posting(term)[0])
        if not found:
            return _NONE
        numbers = np.unique(np.concatenate(found), return_index=True)[0]
        return Documents(numbers, np.ones(len(numbers)))

    def _fuzzy(self, field: str, text: str, edits: int) -> Documents:
        self._check()
        near: list[tuple[float, str]] = []
        terms = [*self._index.all_terms(field)]
        for term, changes, _ in extract_iter(
            text, terms, scorer=OSA.distance, processor=None, score_cutoff=edits
        ):
            alike = 1 - changes / min(len(text), len(term)) if changes else 1.0
            near.append((-max(alike, 0.0), term))
        count = self._index.fields[field].count  # 0 for a term that only hidden texts have
        best = islice((each for each in sorted(near) if count(each[1])), _EXPANSIONS_MAX)
        return _sum([_times(self._term(field, term), -alike) for alike, term in best])

    def _phrase(self, field: str, terms: list[str], slop: int) -> Documents | None:
        if len(terms) < 2:
            return self._term(field, terms[0]) if terms else None
        of, index = self._index.fields[field], self._index
        postings = [of.posting(term)[0] for term in dict.fromkeys(terms)]
        numbers = min(postings, key=len)
        for other in postings:
            numbers = numbers[among(numbers, other)]
        place = list(index.fields).index(field)
        frequencies = np.zeros(len(numbers))
        for row, number in enumerate(numbers.tolist()):
            if row % 256 == 0:
                self._check()
            text = index.texts[number][place]
            frequencies[row] = _phrase_frequency(index.terms(text), terms, slop)
        worth = sum([of.rarity(len(of.posting(term)[0])) for term in terms])
        hits = frequencies > 0
        numbers, frequencies = numbers[hits], frequencies[hits]
        return Documents(numbers, of.weighed(numbers, frequencies, worth))


def _times(documents: Documents, boost: float) -> Documents:
    return documents if boost == 1.0 else Documents(documents.numbers, documents.scores * boost)


def _sum(parts: Sequence[Documents]) -> Documents:
    """Unite the hits of several parts of a query, and add up each document's scores."""
    if len(parts) < 2:
        return parts[0] if parts else _NONE
    numbers = np.concatenate([part.numbers for part in parts])
    scores = np.concatenate([part.scores for part in parts])
    if not len(numbers):
        return _NONE
    order = np.argsort(numbers, kind="stable")
    numbers, scores = numbers[order], scores[order]
    first = np.flatnonzero(np.concatenate(([True], numbers[1:] != numbers[:-1])))
    return Documents(numbers[first], np.add.reduceat(scores, first))


def _only(documents: Documents, numbers: IntArray) -> Documents:
    """Keep the documents whose numbers are among ``numbers``, which must be ascending."""
    kept = among(documents.numbers, numbers)
    return Documents(documents.numbers[kept], documents.scores[kept])


def _compiled(expression: str) -> JavaPattern:
    """Compile a query's regular expression or wildcard, which may match any Unicode term."""
    try:
        return JavaPattern(f"(?sU){expression}")
    except ValueError as error:
        raise CypherArgumentError(f"/{expression}/ is no regular expression: {error}") from None


def _phrase_frequency(words: list[str], terms: list[str], slop: int) -> float:
    """The frequency of a phrase in a text. A match off by n counts as 1 / (1 + n)."""
    size = len(terms)
    if not slop:
        first = terms[0]
        return float(
            sum(
                words[place : place + size] == terms
                for place, word in enumerate(words)
                if word == first
            )
        )
    wanted = set(terms)
    places: dict[str, list[int]] = {}
    for place, word in enumerate(words):
        if word in wanted:
            places.setdefault(word, []).append(place)
    # Where the phrase would begin if this word were in its place.
    begins = sorted(
        (at - row, row) for row, term in enumerate(terms) for at in places.get(term, ())
    )
    total = 0.0
    latest: dict[int, int] = {}
    for begin, row in begins:
        latest[row] = begin
        if len(latest) == size:
            apart = begin - min(latest.values())
            if apart <= slop and len({at + place for place, at in latest.items()}) == size:
                total += 1 / (1 + apart)
                latest.clear()
    return total
