"""Projects a part of the graph to the arrays that algorithms work on.

Nodes are numbered 0, 1, ... in the order of their ids (*positions*), and each relationship is a row
of typed arrays, read from the store a page at a time; no Python object is made for a node or a
relationship. ``rows`` groups the relationships by one end: compressed sparse rows, made by a
counting sort in linear time. Parallel relationships and self-loops are kept there; algorithms that
are defined on simple graphs ask for ``simple``.

Algorithms that only scan the relationships also accept a ``PagedGraph``, which streams them instead
of holding them in memory.

Projections are not cached between statements. Reading 1,768,515 relationships costs less than any
algorithm that follows, and a root lives only until the next write (figures in DESIGN.md). Rows of
one CALL share a projection (``Call.memo``).
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError, CypherTypeError, LimitError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.base.numbering import Numbering
from rayft.graph.storage.reading.interface import GraphReads, scan_pages
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import IntArray, Kind, Vector

PositionArray = npt.NDArray[np.int32]
FloatArray = npt.NDArray[np.float64]
# The types of an algorithm's options and of its result.
Options = Mapping[str, Any]
Columns = dict[str, Any]

OUT = "OUT"
IN = "IN"
BOTH = "BOTH"
# The number of relationships that are read at a time. It is large enough to amortise the call
# overhead, and small enough that a heartbeat does not wait for the GIL.
PAGE_ROWS = 65_536  # tuning only; tests vary it from 1 to 16
# Positions are int32, as SciPy's graph routines want them.
POSITIONS_MAX = 2**31 - 2


class Rows(NamedTuple):
    """Relationships grouped by one of their end nodes, in CSR form.

    The node at position ``i`` has the slice ``starts[i] : starts[i + 1]`` of ``neighbours`` and
    ``edges``. ``edges`` has each relationship's index in the arrays of the ``Graph``.
    """

    starts: PositionArray
    neighbours: PositionArray
    edges: PositionArray


@dataclass(frozen=True, slots=True)
class Graph:
    """Nodes and relationships that an algorithm sees. The arrays are never written to."""

    ids: IntArray  # the node ids, in ascending order
    sources: PositionArray
    targets: PositionArray
    relationships: IntArray | None = None  # relationship ids, present only if paths are wanted
    weights: FloatArray | None = None

    @property
    def count(self) -> int:
        """The number of nodes in the projected graph."""
        return len(self.ids)

    @property
    def size_bytes(self) -> int:
        arrays = (self.ids, self.sources, self.targets, self.relationships, self.weights)
        return sum([array.nbytes for array in arrays if array is not None])

    def pages(self) -> Iterator[Graph]:
        """Yield the relationships in pages. Each page is a graph with all of the nodes."""
        for start in range(0, len(self.sources), PAGE_ROWS):
            page = slice(start, start + PAGE_ROWS)
            weights = None if self.weights is None else self.weights[page]
            yield Graph(self.ids, self.sources[page], self.targets[page], None, weights)

    def rows(self, direction: str) -> Rows:
        """Group the relationships by source (OUT), by target (IN), or by both ends (BOTH).

        With BOTH, each relationship appears in two rows, but a self-loop only in one.
        """
        if direction == OUT:
            return _grouped(self.sources, self.targets, None, self.count)
        if direction == IN:
            return _grouped(self.targets, self.sources, None, self.count)
        others = np.flatnonzero(self.sources != self.targets).astype(np.int32)
        edges = np.concatenate((np.arange(len(self.sources), dtype=np.int32), others))
        near = np.concatenate((self.sources, self.targets[others]))
        far = np.concatenate((self.targets, self.sources[others]))
        return _grouped(near, far, edges, self.count)

    def matrix(self, direction: str) -> Any:
        """``rows`` as a SciPy matrix of weights (1 by default). Parallel entries are kept."""
        from scipy import sparse

        starts, neighbours, edges = self.rows(direction)
        values = np.ones(len(edges)) if self.weights is None else self.weights[edges]
        return sparse.csr_array((values, neighbours, starts), shape=(self.count, self.count))

    def counted(self, direction: str) -> Any:
        """The adjacency matrix with an entry of 1 for each relationship, parallel ones included."""
        return Graph(self.ids, self.sources, self.targets).matrix(direction)

    def degrees(self) -> IntArray:
        """The number of relationships at each node, where a self-loop counts twice."""
        return np.bincount(np.concatenate((self.sources, self.targets)), minlength=self.count)

    def pairs(self) -> tuple[PositionArray, PositionArray]:
        """Each two different nodes that are adjacent, once, as ``sorted_pairs`` gives them."""
        return sorted_pairs(self.sources, self.targets)

    def simple(self, direction: str) -> Any:
        """The 0/1 adjacency matrix, without self-loops and parallel relationships."""
        apart = self.sources != self.targets
        matrix = Graph(self.ids, self.sources[apart], self.targets[apart]).matrix(direction)
        matrix.sum_duplicates()
        matrix.data[:] = 1
        return matrix


class PagedGraph(Graph):
    """A graph that keeps no relationships in memory, and reads them again for each pass.

    The function ``read`` yields the pages and checks the statement's deadline. ``held_bytes`` is
    the memory that this function retains.
    """

    _read: Callable[[], Iterator[Graph]]
    _held_bytes: int

    def __init__(
        self, ids: IntArray, read: Callable[[], Iterator[Graph]], held_bytes: int = 0
    ) -> None:
        for name, value in ("ids", ids), ("_read", read), ("_held_bytes", held_bytes):
            object.__setattr__(self, name, value)  # ``Graph`` is a frozen dataclass

    @property
    def size_bytes(self) -> int:
        return self.ids.nbytes + self._held_bytes

    def pages(self) -> Iterator[Graph]:
        return self._read()


def sorted_pairs(near: PositionArray, far: PositionArray) -> tuple[PositionArray, PositionArray]:
    """The distinct pairs of different positions, as (lesser, greater), in ascending order."""
    # Two 32-bit positions side by side are read as one 64-bit integer, which is fast to sort.
    halves = np.empty((len(near), 2), dtype="<i4")
    greater = halves[:, 0]
    lesser = halves[:, 1]
    np.maximum(near, far, out=greater)
    np.minimum(near, far, out=lesser)
    halves = distinct(halves.view("<i8").ravel().compress(near != far)).view("<i4")
    return halves[1::2].copy(), halves[::2].copy()


def grouped(near: PositionArray, values: PositionArray, count: int) -> tuple[Any, Any]:
    """Sort ``values`` by the positions ``near``. Return where each position starts, and the values.

    They are treated as a sparse matrix with one row, whose entries are in the columns ``near``.
    SciPy converts that matrix to CSC by a counting sort, which is much faster than a comparison
    sort.
    """
    from scipy import sparse

    ends = np.array([0, len(near)], dtype=np.int32)
    columns = sparse.csr_array((values, near, ends), shape=(1, count)).tocsc()
    return columns.indptr.astype(np.int32, copy=False), columns.data


def _grouped(
    near: PositionArray, far: PositionArray, edges: PositionArray | None, count: int
) -> Rows:
    starts, order = grouped(near, np.arange(len(near), dtype=np.int32), count)
    return Rows(starts, far[order], order if edges is None else edges[order])


def project(
    root: GraphReads,
    budget: Budget,
    *,
    labels: Sequence[str] | None = None,
    types: Sequence[str] | None = None,
    weight: str | None = None,
    relationships: bool = False,
    part: tuple[tuple[int, ...], tuple[int, ...]] | None = None,
    is_paged: Callable[[int, int], bool] = lambda nodes, relationships: False,
) -> Graph:
    """Project the nodes with any of ``labels``, and the ``types`` of relationships among them.

    ``None`` means all; ``part`` restricts the projection to the given node and relationship ids. A
    relationship without the property ``weight`` weighs 1. The memory is charged to ``budget``; the
    caller releases ``size_bytes`` when it drops the graph. ``is_paged`` is called with the node and
    relationship counts, and decides whether to return a ``PagedGraph``.

    Raises:
        CypherTypeError: a weight is not numeric.
        CypherArgumentError: a weight is infinite or not a number (NaN).
        LimitError: the memory or time limit is exceeded.
    """
    ids = node_ids(root, labels, budget)
    only: IntArray | None = None
    if part is not None:
        ids = ids[among(ids, distinct(np.array(part[0], dtype=np.int64)))]
        only = distinct(np.array(part[1], dtype=np.int64))
    readers: dict[str, Callable[[IntArray], Any]] = {}
    if relationships:
        readers["ids"] = lambda page: page
    if weight is not None:
        readers["weights"] = lambda page: finite_weights(
            root.relationship_property(page, weight), weight
        )
    positions = positions_by_id(ids, budget)

    def pages() -> Iterator[Graph]:
        for near, far, found in relationship_pages(root, budget, positions, types, readers, only):
            yield Graph(ids, near, far, found.get("ids"), found.get("weights"))

    counts = counts_of(root)
    count = counts.relationship_count if types is None else sum(map(counts.type_count, {*types}))
    if is_paged(len(ids), count):
        return PagedGraph(ids, pages, positions.size_bytes)
    if part is None and len(ids) == counts.node_count and root.restrictions is None:
        budget.check_estimate("The algorithm's copy of the graph", 8 * (1 + len(readers)) * count)
    page_arrays = []
    for page in pages():
        budget.charge(page.size_bytes - ids.nbytes)
        page_arrays.append((page.sources, page.targets, page.relationships, page.weights))
    budget.release(positions.size_bytes)
    columns: list[Any] = [
        None if c[0] is None else np.concatenate(c) for c in zip(*page_arrays, strict=True)
    ]
    return Graph(ids, *columns)


def node_ids(root: GraphReads, labels: Sequence[str] | None, budget: Budget) -> IntArray:
    """The ids of the nodes with one of ``labels``, or of all nodes, in ascending order."""
    found: list[IntArray] = []
    for label in (None,) if labels is None else sorted(set(labels)):
        for ids in scan_pages(root.scan_nodes, label, PAGE_ROWS, budget.check):
            budget.charge(ids.nbytes)
            found.append(ids)
    if not found:
        return np.empty(0, dtype=np.int64)
    ids = np.concatenate(found)
    if labels is not None and len(labels) > 1:
        ids = distinct(ids)
    if len(ids) > POSITIONS_MAX or root.relationship_count > POSITIONS_MAX:
        raise LimitError("Graph algorithms take at most 2,147,483,646 nodes and relationships.")
    return ids


def positions_by_id(ids: IntArray, budget: Budget) -> Numbering:
    """Build the lookup table from node id to position, and charge its memory to the budget."""
    budget.expect(4 * len(ids))
    positions = Numbering(ids)
    budget.charge(positions.size_bytes)
    return positions


def relationship_pages(
    root: GraphReads,
    budget: Budget,
    positions: Numbering,
    types: Sequence[str] | None,
    readers: Mapping[str, Callable[[IntArray], Any]],
    only: IntArray | None = None,
    on_left_out: Callable[[int], None] | None = None,
) -> Iterator[tuple[PositionArray, PositionArray, dict[str, Any]]]:
    """Yield pages of (sources, targets, extra columns) for the relationships of ``types``.

    A relationship is skipped if one of its ends is not in ``positions``, or if ``only`` is given
    and lacks its id. ``on_left_out`` is called with the first skipped id of each page. Each of
    ``readers`` computes one extra column from a page's ids. The first page is empty.
    """
    ids: IntArray = np.empty(0, dtype=np.int64)
    yield positions[ids], positions[ids], {name: read(ids) for name, read in readers.items()}
    for type_name in (None,) if types is None else sorted(set(types)):
        for ids in scan_pages(root.scan_relationships, type_name, PAGE_ROWS, budget.check):
            near, far = (positions[ends] for ends in root.relationship_ends(ids))
            kept = (near >= 0) & (far >= 0)
            if only is not None:
                kept &= among(ids, only)
            if not kept.all():
                if on_left_out is not None:
                    on_left_out(ids[~kept].item(0))
                near = near[kept]
                far = far[kept]
                ids = ids[kept]
            yield near, far, {name: read(ids) for name, read in readers.items()}


def float_values(values: Vector, default: float, error: Callable[[Any], Exception]) -> FloatArray:
    """Convert numbers to floats, and nulls to ``default``. Other values raise ``error(value)``."""
    if values.kind in (Kind.INT, Kind.FLOAT):
        found = values.data.astype(np.float64)
        if values.valid is not None:
            found[~values.valid] = default
        return found
    given = boxed(values)
    for value in given:
        if value is not None and type(value) not in (int, float):
            raise error(value)
    return np.array([default if value is None else value for value in given], dtype=np.float64)


def finite_weights(values: Vector, name: str) -> FloatArray:
    """The values of the property ``name`` as weights, with 1 for null."""
    rule = "The weight of a relationship must be a number"
    weights = float_values(values, 1, lambda v: CypherTypeError(f"{rule}, but `{name}` is {v!r}."))
    if not np.isfinite(weights).all():
        raise CypherArgumentError(f"The weight `{name}` of a relationship is infinite or NaN.")
    return weights
