"""The part of a full-text index that a restricted user sees.

Leaving out hidden hits is not enough. A score depends on how many documents have the word, so a
user could learn which words hidden texts contain from the scores of visible ones. Here every
figure of BM25 comes from visible documents alone, and a hidden property matches nothing.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from rayft.graph.errors import too_large
from rayft.graph.restricted.visibility import Visibility
from rayft.graph.storage.index.words import Field, FulltextIndex
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import EVERY, NODE
from rayft.graph.storage.writes.index_upkeep import members_of
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["visible_texts"]

# Of so many documents it is checked that their entities still have the text. Among more, a few
# that are out of date make no difference.
_VERIFIED_MAX = 4_096
# The number and mean length of visible documents are exact up to twice so many in the index.
# Beyond that they come from a sample of this size, or a larger one that has enough visible ones.
_SAMPLE_ROWS = 2_048
_SAMPLE_VISIBLE_MIN = 128
# An index that is built for one search has at most so many documents; each takes some 20 us.
_OWN_DOCUMENTS_MAX = 20_000
_DOCUMENT_SHIFT = 8  # a posting has the frequency in its last byte


def visible_texts(index: FulltextIndex, view: GraphReads, visible: Visibility) -> FulltextIndex:
    """An index that has only what ``view``, a ``RestrictedRoot``, shows of ``index``."""
    info = index.info
    keys = (EVERY, *view.key_names.names) if info.whole else ()
    if not any(visible.may_hide(key, info.entity == NODE, info.label) for key in keys):
        return _VisibleIndex(index, view, visible)
    # An index on all properties has one text for each entity, with the hidden ones in it.
    own = FulltextIndex(index.info)
    for ids in members_of(view, index.info):
        if own.size + len(ids) > _OWN_DOCUMENTS_MAX:
            raise too_large(
                f"The index '{info.name}' is on all properties, and some of them are hidden from"
                f" this user, who can therefore search at most {_OWN_DOCUMENTS_MAX:,} entities with"
                " it. Create a full-text index on the properties that are to be searched."
            )
        own.add(view.entry_keys(own, ids), ids.tolist())
    return own


class _VisibleIndex(FulltextIndex):
    """Reads a full-text index as it is now. It lasts for one search."""

    __slots__ = ("_index", "_view", "_visible")

    def __init__(self, index: FulltextIndex, view: GraphReads, visible: Visibility) -> None:
        super().__init__(index.info)
        self._index, self._view, self._visible = index, view, visible
        # In this order, because a writer enters the owner first.
        self.texts = _VisibleTexts(index, len(index.texts), visible)  # type: ignore[assignment]
        self.owners = index.owners
        self.fields = {key: _VisibleField(self, key, field) for key, field in index.fields.items()}

    def shown(self, documents: IntArray, key: str) -> BoolArray:
        """Which documents belong to visible members that show their property ``key``."""
        info, owners = self.info, self.owners[documents]
        mask: BoolArray = self._view.members(info, owners)
        return mask if info.whole else mask & self._visible.keys(owners, key, info.entity == NODE)

    def current(self, documents: IntArray) -> BoolArray:
        """Which documents their entities still have, if there are few enough to check."""
        if not 0 < len(documents) <= _VERIFIED_MAX:
            return np.ones(len(documents), dtype=np.bool_)
        texts, owners = self._index.texts, self.owners[documents]
        keys = self._visible.root.entry_keys(self._index, owners)
        rows = enumerate(zip(documents.tolist(), owners.tolist(), keys, strict=True))
        # An entity that has got an earlier text back has two equal documents.
        last = {owner: row for row, (document, owner, key) in rows if texts[document] == key}
        mask = np.zeros(len(documents), dtype=np.bool_)
        mask[list(last.values())] = True
        return mask


class _VisibleTexts:
    """The texts of each document, with None for those that are hidden."""

    def __init__(self, index: FulltextIndex, count: int, visible: Visibility) -> None:
        self._index, self._count = index, count
        keys, of_nodes = index.info.properties, index.info.entity == NODE
        self._tests = [visible.value_test((key,), of_nodes) for key in keys]

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, document: int) -> tuple[Any, ...]:
        owner, texts = self._index.owners.item(document), self._index.texts[document]
        pairs = zip(texts, self._tests, strict=True)  # type: ignore[call-overload]
        return tuple([text if shown(owner) else None for text, shown in pairs])


class _VisibleField(Field):
    """The postings of one property in visible documents."""

    def __init__(self, index: _VisibleIndex, key: str, field: Field) -> None:
        self._index, self._key, self._field = index, key, field
        self._found: dict[str, IntArray] = {}
        self.terms, self.lengths = field.terms, field.lengths
        self.documents, self.total = self._sizes()

    def _sizes(self) -> tuple[int, int]:
        """The number of visible documents that have the property, and of their terms."""
        count = min(len(self._index.texts), len(self.lengths))
        step = max(count // _SAMPLE_ROWS, 1)
        while True:
            # Documents often alternate between labels, so a fixed stride could miss one of them.
            sample = np.arange(0, count - step + 1, step)
            sample += (sample // step * 2_654_435_761 >> 8) % step
            sample = sample[self.lengths[sample] > 0]
            sample = sample[self._index.shown(sample, self._key)]
            if step == 1 or len(sample) >= _SAMPLE_VISIBLE_MIN:
                break
            step = max(step // 8, 1)
        if step == 1:
            sample = sample[self._index.current(sample)]
        return len(sample) * step, int(self.lengths[sample].sum()) * step

    def _packed(self, term: str) -> IntArray:
        found = self._found.get(term)
        if found is None:
            found = self._field._packed(term)
            self.lengths = self._field.lengths  # a writer may have made it anew meanwhile
            found = found[found >> _DOCUMENT_SHIFT < len(self._index.texts)]
            found = found[self._index.shown(found >> _DOCUMENT_SHIFT, self._key)]
            found = self._found[term] = found[self._index.current(found >> _DOCUMENT_SHIFT)]
        return found

    def count(self, term: str) -> int:
        return len(self._packed(term))

    def rarity(self, documents: int) -> float:
        # An estimated number of all documents may be less than that of some.
        return super().rarity(min(documents, self.documents))
