"""Stores the ids along many trails of equal length, so that extending them copies little.

Only the latest steps are copied when trails are extended. Older steps lie in shared segments, and
each trail points to its column in the newest segment. Segments of similar length are merged, so
there are few. A trail also records the minimum and maximum of its older ids. Along a linked list or
down a tree, ids usually rise or fall steadily, so these bounds prove that the next id is new
without a search.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np

from rayft.graph.traversal.walks import Matrix
from rayft.graph.values.vector import BoolArray, IntArray

_RECENT_STEPS_MAX = 16  # tuning only; tests vary it from 1 to 4


@dataclass(slots=True)
class Histories:
    """The ids along many trails of equal length.

    ``recent`` has a row for each of the latest steps, and a column for each trail. If there are
    ``older`` steps, ``links`` has three rows: each trail's column in ``older``, and the minimum and
    the maximum of its older ids.
    """

    recent: Matrix
    length: int = 0
    older: Histories | None = None
    links: Matrix | None = None

    @staticmethod
    def empty(count: int) -> Histories:
        """Create the histories of ``count`` trails of length zero."""
        return Histories(np.zeros((0, count), dtype=np.int64))

    def take(self, trails: IntArray | slice) -> Histories:
        links = None if self.links is None else _columns(self.links, trails)
        return Histories(_columns(self.recent, trails), self.length, self.older, links)

    def longer(self, trails: IntArray, steps: Matrix) -> Histories:
        """Select ``trails`` and append ``steps``, which has one row for each new step."""
        some = self.take(trails)
        length = self.length + len(steps)
        if len(some.recent) < _RECENT_STEPS_MAX:
            return Histories(np.concatenate((some.recent, steps)), length, some.older, some.links)
        # The recent steps become an older segment. Record the bounds of all older ids, and merge
        # the segment with earlier ones that are no longer than it.
        low = some.recent.min(axis=0)
        high = some.recent.max(axis=0)
        if some.links is not None:
            low = np.minimum(low, some.links[1])
            high = np.maximum(high, some.links[2])
        while some.older and some.links is not None and len(some.older.recent) <= len(some.recent):
            older = some.older.take(some.links[0])
            merged = np.concatenate((older.recent, some.recent))
            some = Histories(merged, some.length, older.older, older.links)
        return Histories(steps, length, some, np.stack((np.arange(len(trails)), low, high)))

    def have(self, trails: IntArray, ids: IntArray) -> BoolArray:
        """For each ``i``, whether trail ``trails[i]`` contains ``ids[i]``."""
        found: BoolArray = (self.recent.take(trails, axis=1) == ids).any(axis=0)
        if self.older is not None and self.links is not None:
            places, low, high = self.links.take(trails, axis=1)
            rows = ((low <= ids) & (ids <= high) & ~found).nonzero()[0]
            if len(rows):
                found[rows] = self.older.have(places[rows], ids[rows])
        return found

    def matrix(self, trails: IntArray) -> Matrix:
        """All ids of some trails, with a row for each trail."""
        return np.concatenate([*self._segments(trails)][::-1]).T

    def _segments(self, trails: IntArray) -> Iterator[Matrix]:
        yield self.recent.take(trails, axis=1)
        if self.older is not None and self.links is not None:
            yield from self.older._segments(self.links[0].take(trails))


def _columns(matrix: Matrix, columns: Any) -> Matrix:
    found: Matrix = matrix[:, columns] if type(columns) is slice else matrix.take(columns, axis=1)
    return found
