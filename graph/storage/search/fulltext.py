"""Runs a full-text query in a root, and yields the hits with the best first.

Each part of a query (``lucene.py``) gives documents of the index with scores (``words.py``), and
the parts are joined as Lucene joins them: a search in several properties sums the scores from each;
patterns and ranges score 1 for each property.

``find_texts`` parses the query, and ``_FulltextSearch.run`` evaluates it recursively. ``best`` is a
shortcut that finds only the top hits. A *document* is an indexed entity, and ``Documents.numbers``
are the ascending ids of the hits. A *field* is an indexed property. A term's *worth* is its
greatest possible score: its boost times its inverse document frequency. ``info.whole`` means that
the index is on all properties.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

import numpy as np
import rapidfuzz

from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.distinct import among
from rayft.graph.storage.index.analyzers import ANALYZERS, DEFAULT_ANALYZER, find_analyzer
from rayft.graph.storage.index.segments import DamagedSegmentError
from rayft.graph.storage.index.words import (
    Documents,
    Field,
    FulltextReader,
    Scores,
)
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import EVERY, IndexInfo
from rayft.graph.storage.search import lucene as q
from rayft.graph.values.regex_matching import JavaPattern
from rayft.graph.values.vector import IntArray

_NO_HITS: Final = Documents(np.empty(0, np.int64), np.empty(0, np.float64))
# The maximum number of terms to which a fuzzy term expands. The closest are kept.
_EXPANSIONS_MAX: Final = 50
# The maximum number of words in a plain-text query. Each costs a search, like a clause.
_WORDS_MAX: Final = 1_024
# The size of the first batch of hits. It is small because most callers want only a few.
_BATCH_ROWS: Final = 32  # tuning only; tests vary it from 1 to 4
_BATCH_ROWS_MAX: Final = 4_096  # tuning only; tests vary it from 4 to 16
# The batch size, in documents, for phrase matching.
_PHRASE_ROWS: Final = 256  # tuning only; tests vary it from 1 to 16
# A term is common if it occurs in ``_COMMON`` documents, or in ``_COMMON_PER_SEGMENT`` per segment.
# Only for common terms does it pay to skip postings that cannot be among the best hits.
_COMMON: Final = 16_384  # tuning only; tests vary it from 1 to 16
_COMMON_PER_SEGMENT: Final = 512
# A search within these limits takes a millisecond or two. Beyond them, it calls
# ``before_long_step``. Each search for one term in one segment counts as a lookup.
_BRIEF_CHARS_MAX: Final = 1_024
_BRIEF_LOOKUPS_MAX: Final = 128
_BRIEF_POSTINGS_MAX: Final = 65_536
# To find a threshold for the best k scores without sorting all, ``_score_threshold`` cuts the
# scores into this many slices per hit. At least k scores reach the k-th greatest of the slices'
# maxima.
_SLICES_PER_HIT: Final = 4  # tuning only; tests vary it from 1 to 2
# A tolerance for score thresholds, since scores are rounded to 32 bits before they are compared.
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
    before_long_step: Check = lambda: None,
) -> Iterator[Documents]:
    """Run a full-text query, and yield matching entities and scores in batches, best first.

    Args:
        check: called between pieces of work; raises when time is up.
        analyzer: the analyzer for the query; None uses the index's.
        wanted: the number of hits after which the caller expects to stop.
        is_plain: the query is plain text without syntax, and any of its words may match.
        owners: the only entities to find, ascending and distinct. Their scores stay the same.
        before_long_step: called before work that may take more than a few milliseconds.

    Raises:
        CypherArgumentError: the query cannot be read.
    """
    if len(query) > _BRIEF_CHARS_MAX:
        before_long_step()
    name = analyzer or str(dict(info.options).get("fulltext.analyzer", DEFAULT_ANALYZER))
    parsed = (
        _any_word_query(query, name)
        if is_plain
        else q.parse_query(query, ANALYZERS[name].normalize)
    )
    size = _BATCH_ROWS if wanted is None else max(wanted, 1)

    def evaluate(count: int | None) -> tuple[Documents, bool]:
        while True:
            with suppress(DamagedSegmentError):  # the retry rebuilds the damaged segment
                reader = root.fulltext(info, before_long_step)
                return _FulltextSearch(reader, check, name, before_long_step).best(parsed, count)

    # Try to find only the best hits. If the caller reads past them, search again for the rest.
    best, are_all = evaluate(None if wanted is None else size)
    yield from _ranked_batches(best, owners, size, check)
    if not are_all:
        found, _ = evaluate(None)
        rest = ~among(found.numbers, best.numbers)
        yield from _ranked_batches(
            Documents(found.numbers[rest], found.scores[rest]), owners, size, check
        )


def _any_word_query(text: str, analyzer: str) -> q.LuceneQuery:
    """Build a query that matches any word of ``text``.

    Raises ``CypherArgumentError`` if the text has too many words.
    """
    if len(find_analyzer(analyzer)(text)) > _WORDS_MAX:
        raise CypherArgumentError(
            f"The text to search for has more than {_WORDS_MAX:,} words. Pass a part of it."
        )
    return q.Words(text=text)


def _ranked_batches(
    found: Documents, owners: IntArray | None, size: int, check: Check
) -> Iterator[Documents]:
    """Yield the hits that are among ``owners``, best first."""
    ids, exact = found if owners is None else _restricted_to(found, owners)
    scores = exact.astype(np.float32).astype(np.float64)
    for rows in _best_first(scores, size):
        check()
        yield Documents(ids[rows], scores[rows])


def _best_first(scores: Scores, size: int) -> Iterator[IntArray]:
    """Yield row numbers in batches, by descending score and then by row.

    The first batch has ``size`` rows. Callers seldom need more, so the rest is sorted on demand.
    """
    size = min(size, _BATCH_ROWS_MAX)
    threshold = _score_threshold(scores, size)
    # Sort and yield the rows that reach the border first, and only then all the others.
    for are_later in (False, True):
        rows = ((scores < threshold) == are_later).nonzero()[0]
        rows = rows[(-scores[rows]).argsort(kind="stable")]
        start = 0
        while start < len(rows):
            yield rows[start : start + size]
            start = start + size
            size = min(2 * size, _BATCH_ROWS_MAX)


def _score_threshold(scores: Scores, count: int) -> float:
    """Return a threshold that the best ``count`` scores reach, and usually few others."""
    if len(scores) <= _SLICES_PER_HIT * count:
        return -np.inf
    if (step := len(scores) // (_SLICES_PER_HIT * count)) > _SLICES_PER_HIT:
        scores = np.maximum.reduceat(scores, np.arange(0, len(scores), step))
    return float(np.partition(scores, -count)[-count])


class _ScoredTerm(NamedTuple):
    """A term of a query, with its greatest possible score and its document frequency."""

    field_reader: Field
    term: str
    worth: float
    documents: int


class _FulltextSearch:
    """Evaluates one full-text query.

    A clause evaluates to ``_NO_HITS`` if it has no hits, and to None if it has no terms.
    """

    def __init__(
        self, reader: FulltextReader, check: Check, analyzer: str | None, before_long_step: Check
    ) -> None:
        self._reader = reader
        self._index = reader.index
        self._check = check
        self._before_long_step = before_long_step
        self._lookups = self._postings = 0
        self._analyze = reader.index.analyze if analyzer is None else find_analyzer(analyzer)

    def _document_frequency(self, field_reader: Field, term: str) -> int:
        """Return a term's document frequency. Calls ``before_long_step`` once work adds up."""
        self._lookups += len(self._reader.live_segments)
        if self._lookups > _BRIEF_LOOKUPS_MAX:
            self._before_long_step()
        self._postings += (documents := field_reader.count(term))
        if self._postings > _BRIEF_POSTINGS_MAX:
            self._before_long_step()
        return documents

    def run(self, query: q.LuceneQuery) -> Documents | None:
        """Return all hits of ``query`` with their scores; None if it has no terms."""
        self._check()
        if not isinstance(query, (q.BooleanQuery, q.Words)):
            self._before_long_step()
        if isinstance(query, q.BooleanQuery):
            found = self._combine_clauses(query)
        elif isinstance(query, q.Everything):
            numbers = self._reader.ids()
            found = Documents(numbers, np.ones(len(numbers)))
        else:
            fields = self._fields(query)
            parts = [self._in_field(query, field) for field in fields]
            if fields and all(part is None for part in parts):
                return None
            found = _union_with_sums([part for part in parts if part is not None])
            if self._index.info.whole and query.field is not None:
                found = self._recheck_property(query, found)
        return found if found is None else _boosted(found, query.boost)

    def _recheck_property(self, query: q.LuceneQuery, found: Documents) -> Documents:
        """Keep the hits in ``found`` that match in the property ``query.field``.

        An index on all properties needs this recheck, because it does not keep them apart.
        """
        self._before_long_step()
        kept: list[IntArray] = []
        for start in range(0, len(found.numbers), _COMMON):
            numbers = found.numbers[start : start + _COMMON]
            field_reader = self._reader.only(query.field or "", numbers)
            search = _FulltextSearch(field_reader, self._check, None, self._before_long_step)
            part = search.run(replace(query, boost=1.0)) or _NO_HITS
            kept.append(part.numbers)
        return _restricted_to(found, np.concatenate(kept)) if kept else found

    def best(self, query: q.LuceneQuery, wanted: int | None) -> tuple[Documents, bool]:
        """Find at least the ``wanted`` best hits, and return whether the result is complete.

        Only a disjunction with a common term omits hits. Terms are processed rarest first. Once
        ``wanted`` documents score more than the remaining terms could give, documents that have
        only those terms are skipped (MaxScore, Turtle and Flood 1995).
        """
        common_documents = min(_COMMON, _COMMON_PER_SEGMENT * len(self._reader.live_segments))
        if wanted is None or all(
            field_reader.documents < common_documents
            for field_reader in self._reader.fields.values()
        ):
            return self.run(query) or _NO_HITS, True
        terms = sorted(
            self._terms_of_disjunction(query, 1.0) or (), key=lambda term: term.documents
        )
        # Use the plain search for other queries, and for three or more terms of which none is
        # common.
        if not terms or (terms[2:] and terms[-1].documents < common_documents):
            self._lookups = self._postings = 0
            return self.run(query) or _NO_HITS, True
        hits = _NO_HITS
        # ``remaining_worth`` is the most that the remaining terms can add to a document's score.
        remaining_worth = sum([term.worth for term in terms])
        for place, (field_reader, term, worth, documents) in enumerate(terms):
            self._check()
            if len(hits.numbers) >= wanted and documents >= common_documents:
                threshold = np.partition(hits.scores, -wanted)[-wanted]
                if threshold > remaining_worth * _MARGIN:
                    # No new document can be among the best. Score the remaining terms only for
                    # those found so far that can still reach the border.
                    can_reach = hits.scores + remaining_worth >= threshold
                    numbers = hits.numbers[can_reach]
                    scores = hits.scores[can_reach]
                    for field_reader, term, worth, _ in terms[place:]:
                        term_hits = field_reader.weighed(
                            field_reader.postings(term, numbers), worth
                        )
                        scores[numbers.searchsorted(term_hits.numbers)] += term_hits.scores
                    is_best = scores >= threshold
                    return Documents(numbers[is_best], scores[is_best]), False
            term_hits = field_reader.weighed(field_reader.postings(term), worth)
            if place == len(terms) - 1 and documents >= max(common_documents, wanted):
                return _best_sums(hits, term_hits, wanted), False
            hits = _union_with_sums([hits, term_hits])
            remaining_worth -= worth
        return hits, True

    def _terms_of_disjunction(self, query: q.LuceneQuery, boost: float) -> list[_ScoredTerm] | None:
        """The terms of a query that is a plain disjunction; None for any other query."""
        boost *= query.boost
        if isinstance(query, q.BooleanQuery):
            parts = [
                self._terms_of_disjunction(clause.query, boost)
                if clause.occur is q.Occur.SHOULD
                else None
                for clause in query.clauses
            ]
            return None if None in parts else [term for part in parts for term in part or ()]
        if not isinstance(query, q.Words) or (self._index.info.whole and query.field is not None):
            return None
        terms = self._analyze(query.text)
        fields = [self._reader.fields[field] for field in self._fields(query)]
        counts = [
            (field_reader, term, self._document_frequency(field_reader, term))
            for field_reader in fields
            for term in terms
        ]
        return [
            _ScoredTerm(field_reader, term, boost * field_reader.rarity(n), n)
            for field_reader, term, n in counts
            if n
        ]

    def _fields(self, query: q.LuceneQuery) -> list[str]:
        """Return the indexed properties that a query clause searches."""
        if self._index.info.whole:
            return [EVERY]
        fields = [*self._reader.fields] if query.field is None else [query.field]
        return [field for field in fields if field in self._reader.fields]

    def _combine_clauses(self, query: q.BooleanQuery) -> Documents | None:
        """Combine the hits of the required, optional and prohibited clauses of a query."""
        parts = [(clause.occur, self.run(clause.query)) for clause in query.clauses]
        found = {
            occur: [part for kind, part in parts if kind is occur and part is not None]
            for occur in q.Occur
        }
        if not any(found.values()):
            return None
        optional = found[q.Occur.SHOULD]
        needed = found[q.Occur.MUST]
        result = _union_with_sums(optional)
        if needed:
            numbers = min(needed, key=lambda part: len(part.numbers)).numbers
            for part in needed:
                numbers = numbers[among(numbers, part.numbers)]
            result = _restricted_to(_union_with_sums([*needed, *optional]), numbers)
        for part in found[q.Occur.NOT]:
            result = _restricted_to(result, result.numbers[~among(result.numbers, part.numbers)])
        return result

    def _in_field(self, query: q.LuceneQuery, field: str) -> Documents | None:
        """Evaluate a clause without subclauses in one property; None if it has no terms."""
        if isinstance(query, q.Words):
            terms = self._analyze(query.text)
            return (
                _union_with_sums([self._match_term(field, term) for term in terms])
                if terms
                else None
            )
        if isinstance(query, q.Phrase):
            return self._match_phrase(field, self._analyze(query.text), query.slop)
        if isinstance(query, q.Fuzzy):
            return self._match_fuzzy(field, query.text, query.edits)
        if isinstance(query, q.Pattern):
            matches = partial(_compiled(query.expression).matches, deadline_check=self._check)
            return self._match_terms(field, query.prefix, query.prefix, matches)
        assert isinstance(query, q.Range), "there are no other kinds"
        low = query.low
        high = query.high
        return self._match_terms(
            field,
            low or "",
            high or "",
            lambda term: (
                (low is None or term > low or (term == low and query.low_inclusive))
                and (high is None or term < high or (term == high and query.high_inclusive))
            ),
        )

    def _match_term(self, field: str, term: str) -> Documents:
        self._check()
        field_reader = self._reader.fields[field]
        documents = self._document_frequency(field_reader, term)
        return (
            field_reader.weighed(field_reader.postings(term), field_reader.rarity(documents))
            if documents
            else _NO_HITS
        )

    def _match_terms(
        self, field: str, low: str, high: str, accepts: Callable[[str], object]
    ) -> Documents:
        """Match a pattern or range: score 1 for each document with a term passing ``accepts``.

        ``low`` and ``high`` limit the terms that are tested, as in ``Field.holders``.
        """
        numbers = self._reader.fields[field].holders(low, high, accepts, self._check)
        return Documents(numbers, np.ones(len(numbers)))

    def _match_fuzzy(self, field: str, text: str, edits: int) -> Documents:
        """Search for the terms within ``edits`` of ``text``, weighted by their similarity."""
        # (negated similarity, term), so that sorting puts the most similar terms first.
        similar_terms: set[tuple[float, str]] = set()
        for terms in self._reader.fields[field].terms():
            self._check()
            for term, changes, _ in rapidfuzz.process.extract_iter(
                text,
                terms,
                scorer=rapidfuzz.distance.OSA.distance,
                processor=None,
                score_cutoff=edits,
            ):
                similarity = 1 - changes / max(min(len(text), len(term)), 1) if changes else 1.0
                similar_terms.add((-max(similarity, 0.0), term))
        # Skip terms with a count of 0, which occur only in hidden or deleted documents.
        count = self._reader.fields[field].count
        best = islice((each for each in sorted(similar_terms) if count(each[1])), _EXPANSIONS_MAX)
        return _union_with_sums(
            [_boosted(self._match_term(field, term), -similarity) for similarity, term in best]
        )

    def _match_phrase(self, field: str, terms: list[str], slop: int) -> Documents | None:
        """Find the documents with all ``terms``, and then count the phrase in their texts."""
        if len(terms) < 2:
            return self._match_term(field, terms[0]) if terms else None
        field_reader = self._reader.fields[field]
        place = self._index.info.properties.index(field)
        rarest, *others = sorted(dict.fromkeys(terms), key=field_reader.count)
        found = field_reader.postings(rarest)
        for term in others:
            found = field_reader.postings(term, found.ids)
        frequencies = np.zeros(len(found.ids))
        for start in range(0, len(found.ids), _PHRASE_ROWS):
            self._check()
            keys = self._reader.keys(found.ids[start : start + _PHRASE_ROWS])
            for row, key in enumerate(keys, start):
                frequencies[row] = _phrase_frequency(self._index.terms(key[place]), terms, slop)
        worth = sum([field_reader.rarity(field_reader.count(term)) for term in terms])
        return field_reader.weighed(
            found._replace(frequencies=frequencies).take(frequencies > 0), worth
        )


def _boosted(documents: Documents, boost: float) -> Documents:
    return documents if boost == 1.0 else Documents(documents.numbers, documents.scores * boost)


def _union_with_sums(parts: Sequence[Documents]) -> Documents:
    """Unite the hits of several parts of a query, and add up each document's scores."""
    parts = [part for part in parts if len(part.numbers)]
    if len(parts) < 2:
        return parts[0] if parts else _NO_HITS
    numbers = np.concatenate([part.numbers for part in parts])
    scores = np.concatenate([part.scores for part in parts])
    order = numbers.argsort(kind="stable")
    numbers = numbers[order]
    scores = scores[order]
    differs = numbers[1:] != numbers[:-1]
    if differs.all():
        return Documents(numbers, scores)
    is_first = np.concatenate(([True], differs))
    again = np.flatnonzero(~is_first)
    sums = scores[is_first]
    # The k-th repeat, at position p, belongs to the sum at position p - k.
    np.add.at(sums, again - np.arange(1, len(again) + 1), scores[again])
    return Documents(numbers[is_first], sums)


def _best_sums(few: Documents, many: Documents, wanted: int) -> Documents:
    """Return at least the ``wanted`` best hits of ``_union_with_sums``, without a full merge."""
    places = many.numbers[:-1].searchsorted(few.numbers)
    is_shared = many.numbers[places] == few.numbers
    scores = many.scores.copy()
    scores[places[is_shared]] += few.scores[is_shared]
    threshold = _score_threshold(scores, wanted) / _MARGIN
    rows = (~(scores < threshold)).nonzero()[0]
    is_only_in_few = ~(is_shared | (few.scores < threshold))
    others = Documents(few.numbers[is_only_in_few], few.scores[is_only_in_few])
    return _union_with_sums([others, Documents(many.numbers[rows], scores[rows])])


def _restricted_to(documents: Documents, numbers: IntArray) -> Documents:
    """Keep the documents whose numbers are among ``numbers``, which must be ascending."""
    kept = among(documents.numbers, numbers)
    return Documents(documents.numbers[kept], documents.scores[kept])


def _compiled(expression: str) -> JavaPattern:
    """Compile a query's regular expression or wildcard, which may match any Unicode term."""
    try:
        return JavaPattern(f"(?sU){expression}")
    except ValueError as error:
        raise CypherArgumentError(f"/{expression}/ is not a regular expression: {error}") from None


def _phrase_frequency(words: list[str], terms: list[str], slop: int) -> float:
    """Count the matches of the phrase ``terms`` in ``words``.

    A match that is off by n positions, up to ``slop``, counts as 1 / (1 + n).
    """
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
    # For each occurrence of a term, compute where the phrase would have to begin.
    begins = sorted(
        (at - row, row) for row, term in enumerate(terms) for at in places.get(term, ())
    )
    total = 0.0
    # The most recent such begin for each term of the phrase. It is a match when all terms have one,
    # these lie within ``slop`` of each other, and no word is used for two terms.
    latest: dict[int, int] = {}
    for begin, row in begins:
        latest[row] = begin
        if len(latest) == size:
            displacement = begin - min(latest.values())
            if displacement <= slop and len({at + place for place, at in latest.items()}) == size:
                total += 1 / (1 + displacement)
                latest.clear()
    return total
