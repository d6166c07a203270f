"""Restricts a full-text index to the documents that a user may see.

Leaving out hidden hits is not enough. A score depends on how many documents have the word, so a
user could learn which words hidden texts contain from the scores of visible ones. Here every
figure of BM25 comes from visible documents alone, and a hidden property matches nothing.
"""

from collections.abc import Callable
from functools import partial

import numpy as np

from rayft.graph.authorization.restricted.visibility import Visibility
from rayft.graph.errors import too_large
from rayft.graph.storage.index.search_entries import Filling, LiveSegments, joined_ids
from rayft.graph.storage.index.words import Field, FulltextReader, Postings
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import EVERY, NODE
from rayft.graph.storage.writes.index_maintenance import members_of
from rayft.graph.values.vector import BoolArray, IntArray

# The sample size, in documents, for estimating the number and mean length of visible documents. The
# sample grows until enough of it is visible. An index below twice this size is counted exactly.
_SAMPLE_ROWS = 2_048
_SAMPLE_VISIBLE_MIN = 128
# The maximum number of documents in an index built for one search. Each takes about 20 us.
_OWN_DOCUMENTS_MAX = 20_000
_READ_ROWS = 4_096  # tuning only; tests vary it from 1 to 16


def visible_texts(whole: FulltextReader, view: GraphReads, visible: Visibility) -> FulltextReader:
    """Restrict the reader ``whole`` to the documents visible in ``view``, a ``RestrictedRoot``."""
    index = whole.index
    info = whole.index.info
    keys = (EVERY, *view.key_names.names) if info.whole else ()
    if not any(visible.may_hide(key, info.entity == NODE, info.label) for key in keys):
        return _VisibleReader(whole, view, visible)
    # An index on all properties mixes hidden and visible properties in one text per entity. So
    # build a temporary index of the visible texts.
    temporary = Filling()
    size = 0
    for ids in members_of(view, index.info):
        if size + len(ids) > _OWN_DOCUMENTS_MAX:
            raise too_large(
                f"The index '{info.name}' is on all properties, and some of them are hidden from"
                f" this user, who can therefore search at most {_OWN_DOCUMENTS_MAX:,} entities with"
                " it. Create a full-text index on the properties that are to be searched."
            )
        texts = view.entry_keys(index, ids)
        temporary.add(index, texts, ids)
        size += len(texts) - texts.count(None)
    return FulltextReader(index, temporary.finish(index), partial(view.entry_keys, index))


class _VisibleReader(FulltextReader):
    """Reads the visible texts of a full-text index."""

    def __init__(self, whole: FulltextReader, view: GraphReads, visible: Visibility) -> None:
        super().__init__(whole.index, whole.live_segments, partial(view.entry_keys, whole.index))
        info = whole.index.info

        def shown(key: str, ids: IntArray) -> BoolArray:
            mask: BoolArray = view.members(info, ids)
            return mask if info.whole else mask & visible.keys(ids, key, info.entity == NODE)

        self._members = partial(view.members, info)
        self.fields = {
            key: _VisibleField(whole.live_segments, place, partial(shown, key))
            for place, key in enumerate(info.properties)
        }

    def ids(self) -> IntArray:
        ids = super().ids()
        ids = ids[self._members(ids)]
        return joined_ids(
            some[np.array([key is not None for key in self.keys(some)], np.bool_)]
            for some in np.split(ids, range(_READ_ROWS, len(ids), _READ_ROWS))
        )


class _VisibleField(Field):
    """The postings of one indexed property, filtered by the visibility test ``shown``."""

    def __init__(
        self, live_segments: LiveSegments, place: int, shown: Callable[[IntArray], BoolArray]
    ) -> None:
        super().__init__(live_segments, place)
        self._shown = shown
        self._found: dict[str, Postings] = {}
        self.documents, self.total = self._sizes() if live_segments else (0, 0)

    def _sizes(self) -> tuple[int, int]:
        """Estimate the number of visible documents with this property, and their total length."""
        count = sum([live_segment.segment.size for live_segment in self._live_segments])
        step = max(
            sum([live_segment.size for live_segment in self._live_segments]) // _SAMPLE_ROWS, 1
        )
        while True:
            # Documents often alternate between labels, so a fixed stride could miss one of them.
            sample = np.arange(0, count - step + 1, step)
            # A multiplicative hash moves each sampled position by up to one stride.
            sample += (sample // step * 2_654_435_761 >> 8) % step
            ids, lengths = self._live_documents(sample)
            lengths = lengths[(lengths > 0) & self._shown(ids)]
            if step == 1 or len(lengths) >= _SAMPLE_VISIBLE_MIN:
                return len(lengths) * step, int(lengths.sum()) * step
            step = max(step // 8, 1)

    def _live_documents(self, sample: IntArray) -> tuple[IntArray, IntArray]:
        """Return the ids and lengths of the live documents in ``sample``.

        ``sample`` has ascending positions in the concatenation of all segments.
        """
        ids = []
        lengths = []
        first = 0
        for segment, live, _, _ in self._live_segments:
            start, stop = sample.searchsorted((first, first + segment.size))
            places = sample[start:stop] - first
            places = places if live is None else places[live[places]]
            ids.append(segment.documents()[0][places])
            lengths.append(segment.documents()[1][self._place][places])
            first += segment.size
        return np.concatenate(ids), np.concatenate(lengths)

    def postings(self, term: str, among: IntArray | None = None) -> Postings:
        if among is None and term in self._found:
            return self._found[term]
        found = super().postings(term, among)
        found = found.take(self._shown(found.ids))
        if among is None:
            self._found[term] = found
        return found

    def count(self, term: str) -> int:
        return len(self.postings(term).ids)

    def holders(
        self, low: str, high: str, accepts: Callable[[str], object], check: Callable[[], None]
    ) -> IntArray:
        ids = super().holders(low, high, accepts, check)
        return ids[self._shown(ids)]

    def rarity(self, documents: int) -> float:
        # The total number of documents is an estimate, so a term's exact count may exceed it.
        return super().rarity(min(documents, self.documents))
