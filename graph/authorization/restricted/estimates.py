"""Estimated counts of what a restricted user sees, for choosing between plans.

The root's real counts would leak hidden data through EXPLAIN and the order of a plan's steps. Exact
counts of a view may take a scan, which is too expensive for a small statement. So a count is exact
if the hidden entities are known (``hidden.py``), and is estimated from a sample otherwise.
"""

from collections.abc import Callable
from typing import Any, cast

import numpy as np

from rayft.graph.authorization.restricted.view import RestrictedRoot
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.overlay import Overlay
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.reading.recorded import RecordedReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP, IndexInfo
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import IntArray

_SAMPLE_ROWS = 1_024  # tuning only; tests vary it from 8 to 16
# The minimum number of nodes to sample for each label when a sample spans several labels.
_SOURCE_ROWS_MIN = 64  # tuning only; tests vary it from 1 to 16
# The number of positions in the table from which relationships are sampled.
_PLACES = 8


def counts_of(root: GraphReads) -> Root:
    """Return a cheap source of counts: ``root`` itself, or estimates for a restricted view.

    The result has ``node_count``, ``relationship_count``, ``label_count``, ``type_count``,
    ``index_size`` and ``index_distinct``. An estimate is 0 only if the exact count is.
    """
    if root.restrictions is None:
        return cast(Root, root)
    if isinstance(root, RecordedReads):
        return cast(Root, root.through(counts_of))
    # An overlay that gets here has no changes, so its base view is equivalent. With changes,
    # reading ``root.restrictions`` above would have raised ``NeedsRootError``.
    view = root.base if isinstance(root, Overlay) else root
    return cast(Root, _ViewEstimates(cast("RestrictedRoot", view)))


class _ViewEstimates:
    """Estimates the counts of a restricted view. The view caches the samples until a write."""

    __slots__ = ("_root", "_view")

    def __init__(self, view: RestrictedRoot) -> None:
        self._view = view
        self._root = view._root

    @property
    def node_count(self) -> int:
        return self._node_count(None)

    @property
    def relationship_count(self) -> int:
        return self._relationship_count(None)

    def label_count(self, label: str) -> int:
        return self._node_count(label)

    def type_count(self, type: str) -> int:
        return self._relationship_count(type)

    def index_size(self, index: IndexInfo) -> int:
        return self._root.index_size(index) if self._shows_all(index) else self._entries(index)[0]

    def index_distinct(self, index: IndexInfo) -> int:
        if self._shows_all(index):
            return self._root.index_distinct(index)
        return self._entries(index)[1]

    def _node_count(self, label: str | None) -> int:
        hidden = self._view._visible.hidden_count(label, 0)
        if hidden is None:
            return self._sample(NODE, label)[1]
        return self._view._stored_count(label) - hidden

    def _relationship_count(self, type: str | None) -> int:
        counts = self._view._known_type_counts(type, 0)
        return self._sample(RELATIONSHIP, type)[1] if counts is None else counts[0]

    def _shows_all(self, index: IndexInfo) -> bool:
        """Whether the stored counts of an index are known to cover only visible entries."""
        if not self._root.serving_index(index).ordered:
            return False  # its size is bounded by the number of values under all labels
        visible = self._view._visible
        of_nodes = index.entity == NODE
        if any(visible.rules.key(key, of_nodes) is not None for key in index.top_keys):
            return False
        if of_nodes:
            return all(visible.hidden_count(label, 0) == 0 for label in index.labels)
        return visible.shows_all(index.labels)

    def _entries(self, index: IndexInfo) -> tuple[int, int]:
        """Estimate the number of an index's visible entries, and of their distinct keys."""
        cache = self._view._counts
        if ("entries", index.name) not in cache:
            cache["entries", index.name] = self._sampled_entries(index)
        counts: tuple[int, int] = cache["entries", index.name]
        return counts

    def _sampled_entries(self, index: IndexInfo) -> tuple[int, int]:
        ids, count = self._sample(index.entity, index.label)
        found = self._view.entry_keys(self._root.serving_index(index), ids) if len(ids) else []
        keys = [key for key in found if key is not None]
        if not keys:
            return (0, 0) if count == len(ids) else (1, 1)
        size = count * len(keys) // len(ids)
        distinct_count = len(set(keys))
        # Extrapolate: the fewer keys repeat in the sample, the more distinct keys lie outside it.
        singletons = max(2 * distinct_count - len(keys), 0)
        return size, round(
            len(keys) * distinct_count / (len(keys) - singletons + singletons * len(keys) / size)
        )

    def _sample(self, entity: str, name: str | None) -> tuple[IntArray, int]:
        """Return a sample of the visible entities of a label or type, and their estimated total."""
        cache = self._view._counts
        if ("sample", entity, name) not in cache:
            take: Callable[[Any], Any] = self._nodes if entity == NODE else self._relationships
            cache["sample", entity, name] = take(name)
        found: tuple[IntArray, int] = cache["sample", entity, name]
        return found

    def _nodes(self, label: str | None) -> tuple[IntArray, int]:
        view = self._view
        root = self._root
        found = [np.empty(0, dtype=np.int64)]
        is_exact = True
        weights = [np.empty(0)]  # the number of nodes that each sampled node represents
        sources = view._sources(label)
        for source in sources:
            total = root.node_count if source is None else root.label_count(source)
            if total <= _SAMPLE_ROWS:
                ids = root.scan_nodes(source, 0, _SAMPLE_ROWS)[0]
            else:
                ids = root.some_nodes(source, max(_SAMPLE_ROWS // len(sources), _SOURCE_ROWS_MIN))
                is_exact = False
            found.append(ids)
            weights.append(np.full(len(ids), total / max(len(ids), 1)))
        ids = np.concatenate(found)
        shown = view.nodes_alive(ids) if label is None else view.has_label(ids, label)
        ids = distinct(ids[shown])
        count = round(float(np.concatenate(weights)[shown].sum()))
        # An inexact total exceeds the sample's size. So it is never 0, and never taken for exact.
        return ids, len(ids) if is_exact else max(count, len(ids) + 1)

    def _relationships(self, type: str | None) -> tuple[IntArray, int]:
        view = self._view
        root = self._root
        total = root.relationship_count if type is None else root.type_count(type)
        if total <= _SAMPLE_ROWS or (type is not None and not view._visible.types((type,))):
            ids = view.scan_relationships(type, 0, _SAMPLE_ROWS)[0]
            return ids, len(ids)
        starts = {0, *root.some_relationships(1, _PLACES, 1).tolist()}
        found = [root.scan_relationships(type, at, _SAMPLE_ROWS // _PLACES)[0] for at in starts]
        sample = distinct(np.concatenate(found))
        ids = sample[view.relationships_alive(sample)]
        return ids, max(total * len(ids) // len(sample), len(ids) + 1)
