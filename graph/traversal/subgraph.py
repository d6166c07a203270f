"""A part of the graph in compressed sparse rows (CSR), with its nodes numbered from 0.

The number of a node is its *position*. An *entry* is an edge: a relationship in the direction in
which a search follows it. The entries of a node keep the order in which the store expands them, so
a search visits the nodes in the same order in a subgraph as in the store.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.adjacency import Edges
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import BoolArray, IntArray

if TYPE_CHECKING:
    from scipy.sparse import csr_array


FloatArray = npt.NDArray[np.float64]
Positions = npt.NDArray[np.signedinteger[Any]]

NO_IDS: IntArray = np.zeros(0, dtype=np.int64)
# The maximum number of nodes plus edges for one call of SciPy, which holds the GIL. At this size a
# call takes about a tenth of a second. A weighted search is several times slower per element.
_CALL_SIZE_MAX = 2_500_000  # tuning only; tests vary it from 256 to 8
_WEIGHTED_CALL_SIZE_MAX = 600_000  # tuning only; tests vary it from 256 to 8
_PAGE_ENTRIES = 1 << 15  # tuning only; tests vary it from 1 to 16


@dataclass(frozen=True, slots=True)
class Subgraph:
    """A read-only graph in compressed sparse row (CSR) form.

    A node's index is its *position*. The edges (*entries*) that leave position ``i`` have the
    indexes ``offsets[i]:offsets[i + 1]``.
    """

    nodes: IntArray  # the sorted node ids
    offsets: Positions
    targets: Positions  # the position of each edge's target node
    relationships: IntArray  # the relationship id of each edge
    weights: FloatArray | None = None

    @staticmethod
    def of_steps(
        sources: IntArray, relationships: IntArray, targets: IntArray, more: IntArray = NO_IDS
    ) -> Subgraph:
        """Build a subgraph from an edge list of ids. ``more`` adds nodes that may be isolated."""
        count = len(sources)
        nodes, positions = numbered(np.concatenate((sources, targets, more)))
        return _grouped(nodes, positions[:count], positions[count : 2 * count], relationships, None)

    @property
    def size(self) -> int:
        """The number of nodes plus the number of edges."""
        return len(self.nodes) + len(self.targets)

    @property
    def size_bytes(self) -> int:
        arrays = self.nodes, self.offsets, self.targets, self.relationships, self.weights
        return sum([array.nbytes for array in arrays if array is not None])

    @property
    def fits_one_call(self) -> bool:
        """Whether SciPy can search the whole subgraph without delaying a server's heartbeats."""
        return self.size <= _CALL_SIZE_MAX

    @property
    def fits_one_weighted_call(self) -> bool:
        """Like ``fits_one_call``, for Dijkstra's algorithm."""
        return self.size <= _WEIGHTED_CALL_SIZE_MAX

    @property
    def _has_no_gaps(self) -> bool:
        count = len(self.nodes)
        return count > 0 and self.nodes.item(-1) - self.nodes.item(0) + 1 == count

    def ids(self, positions: IntArray) -> IntArray:
        """Convert node positions to node ids."""
        return positions + self.nodes[:1] if self._has_no_gaps else self.nodes.take(positions)

    def positions(self, ids: IntArray) -> IntArray:
        """The position of each id, or -1 if the subgraph lacks that node."""
        if not len(self.nodes):
            return np.full(len(ids), -1)
        places = ids - self.nodes.item(0) if self._has_no_gaps else self.nodes.searchsorted(ids)
        places[self.nodes.take(places, mode="clip") != ids] = -1
        return places

    def position(self, node: int) -> int:
        """The position of one id, or -1."""
        place = int(self.nodes.searchsorted(node))
        return place if place < len(self.nodes) and self.nodes.item(place) == node else -1

    def sources(self) -> IntArray:
        """Return the position of each edge's source node."""
        return np.arange(len(self.nodes)).repeat(self.offsets[1:] - self.offsets[:-1])

    def entries_of(self, positions: IntArray) -> tuple[IntArray, IntArray]:
        """The edges that leave ``positions``, as (index into ``positions``, edge number)."""
        starts = self.offsets.take(positions).astype(np.int64)
        counts = self.offsets[1:].take(positions) - starts
        return np.arange(len(positions)).repeat(counts), spans(starts, counts)

    def pages(self) -> Iterator[tuple[slice, Edges]]:
        """Yield the edges in pages: a slice, and the ids of (sources, relationships, targets)."""
        here = self.nodes.repeat(np.diff(self.offsets))
        for start in range(0, len(here), _PAGE_ENTRIES):
            page = slice(start, start + _PAGE_ENTRIES)
            yield page, (here[page], self.relationships[page], self.nodes.take(self.targets[page]))

    def degrees(self, positions: IntArray) -> Positions:
        return self.offsets[1:].take(positions) - self.offsets.take(positions)

    def leaving(self, positions: IntArray) -> Subgraph:
        """The unweighted subgraph of the edges that leave the sorted nodes ``positions``."""
        counts = self.degrees(positions)
        entries = spans(self.offsets.take(positions).astype(np.int64), counts)
        kept, numbers = numbered(np.concatenate((positions, self.targets.take(entries))))
        offsets = np.zeros(len(kept) + 1, dtype=np.int32)
        offsets[1:][numbers[: len(positions)]] = counts
        offsets.cumsum(out=offsets)
        targets = numbers[len(positions) :].astype(np.int32)
        return Subgraph(self.nodes.take(kept), offsets, targets, self.relationships.take(entries))

    def where(self, mask: BoolArray) -> Subgraph:
        """Return the subgraph with all nodes, and only the edges for which ``mask`` is true."""
        kept = mask.nonzero()[0]
        if len(kept) == len(mask):
            return self
        before = np.zeros(len(mask) + 1, dtype=np.int32)
        mask.cumsum(dtype=np.int32, out=before[1:])
        weights = None if self.weights is None else self.weights.take(kept)
        offsets = before.take(self.offsets)
        targets = self.targets.take(kept)
        return Subgraph(self.nodes, offsets, targets, self.relationships.take(kept), weights)

    def transposed(self) -> Subgraph:
        """Return the subgraph with all edges reversed."""
        return _grouped(self.nodes, self.targets, self.sources(), self.relationships, self.weights)

    def matrix(self) -> csr_array:
        """Return the SciPy adjacency matrix of weights, or of ones. Parallel edges stay separate.

        The matrix shares the subgraph's arrays, so it must be copied before it is sorted or summed.
        """
        from scipy.sparse import csr_array

        values = np.ones(len(self.targets)) if self.weights is None else self.weights
        return csr_array((values, self.targets, self.offsets), shape=(len(self.nodes),) * 2)


def weighted_searches_per_call(size: int) -> int:
    """How many Dijkstra searches one SciPy call may run on ``size`` nodes plus edges."""
    return _WEIGHTED_CALL_SIZE_MAX // max(size, 1)


def marked(places: Positions | list[int], count: int) -> BoolArray:
    """Return a mask of ``count`` values that is true at ``places``."""
    marks = np.zeros(count, dtype=np.bool_)
    marks[places] = True
    return marks


def run_starts(values: Positions) -> BoolArray:
    """Return a mask of the first value of each run of equal values."""
    is_first = np.ones(len(values), dtype=np.bool_)
    is_first[1:] = values[1:] != values[:-1]
    return is_first


def stable_order(keys: Positions) -> IntArray:
    """A stable ``argsort`` of keys from 0 to 2**31, which is several times as fast as NumPy's."""
    packed = keys.astype(np.int64)
    packed <<= 32
    packed |= np.arange(len(keys))
    packed.sort()
    packed &= 0xFFFF_FFFF
    return packed


def _grouped(
    nodes: IntArray,
    sources: Positions,
    targets: Positions,
    relationships: IntArray,
    weights: FloatArray | None,
) -> Subgraph:
    offsets = np.zeros(len(nodes) + 1, dtype=np.int32)
    offsets[1:] = np.bincount(sources, minlength=len(nodes)).cumsum()
    targets = targets.astype(np.int32)
    if (sources[1:] < sources[:-1]).any():
        order = stable_order(sources)
        targets = targets.take(order)
        relationships = relationships.take(order)
        weights = None if weights is None else weights.take(order)
    return Subgraph(nodes, offsets, targets, relationships, weights)
