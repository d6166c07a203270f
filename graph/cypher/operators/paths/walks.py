"""Converts the paths that searches have found into columns of paths, nodes and relationships.

The operators for shortest and variable-length paths output their results through this module. The
lists of ids are built lazily, because many statements only filter or count their paths.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from rayft.graph.cypher.operators.base import Execution
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.traversal.walks import Matrix, Walks
from rayft.graph.values.arrays import pieces
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.lazy_lists import LazyLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import PathVector
from rayft.graph.values.references import PathRef
from rayft.graph.values.vector import IntArray, Kind, Vector

# The limit on the total steps of the paths in a chunk, and the memory of a step once it is read.
_CHUNK_STEPS_MAX = 1 << 21  # tuning only; tests vary it from 1 to 64
_STEP_BYTES = 256


class FoundPaths(NamedTuple):
    """A batch of paths whose node and relationship ids are materialized only on demand.

    ``nodes`` and ``relationships`` are functions from the indexes of paths to their ids, path by
    path.
    """

    firsts: IntArray
    lasts: IntArray
    lengths: IntArray
    nodes: Callable[[IntArray], Matrix]
    relationships: Callable[[IntArray], Matrix]
    totals: Vector | None = None

    @staticmethod
    def of_walks(walks: Walks) -> FoundPaths:
        nodes = walks.nodes
        ids = walks.relationships
        lengths = np.full(*ids.shape)
        return FoundPaths(nodes[:, 0], nodes[:, -1], lengths, nodes.__getitem__, ids.__getitem__)

    @staticmethod
    def of_tree(
        origin: int, tree: SearchTree, places: IntArray, *, is_shared: bool = False
    ) -> FoundPaths:
        """The paths from ``origin``, the tree's only root, to the nodes at ``places``."""
        if len(places) == 1 and not is_shared:  # one path should not keep the whole tree alive
            _, nodes, relationships = tree.paths(places)
            return FoundPaths.of_walks(Walks(nodes[None], relationships[None]))
        return FoundPaths(
            np.full(len(places), origin),
            tree.nodes.take(places),
            tree.depths.take(places),
            lambda some: tree.nodes.take(tree.lineages(places[some])[0])[None],
            lambda some: tree.paths(places[some]).relationships[None],
        )

    def take(self, kept: IntArray) -> FoundPaths:
        """The paths with the indexes ``kept``."""
        return FoundPaths(
            self.firsts.take(kept),
            self.lasts.take(kept),
            self.lengths.take(kept),
            lambda some: self.nodes(kept[some]),
            lambda some: self.relationships(kept[some]),
            None if self.totals is None else self.totals.take(kept),
        )

    def turned(self) -> FoundPaths:
        """Return the same paths reversed, each from its last node to its first."""
        return FoundPaths(
            self.lasts,
            self.firsts,
            self.lengths,
            lambda some: self.nodes(some[::-1])[::-1, ::-1],
            lambda some: self.relationships(some[::-1])[::-1, ::-1],
            self.totals,
        )


def id_lists(kind: Kind, found: Sequence[FoundPaths]) -> LazyLists:
    """Build a lazy column with each path's list of nodes or relationships, as ``kind`` says."""
    counts = [len(paths.lengths) for paths in found]
    makers = [paths.nodes if kind is Kind.NODE else paths.relationships for paths in found]
    places = np.concatenate([*map(np.arange, counts)])
    sizes = np.concatenate([paths.lengths for paths in found]) + (kind is Kind.NODE)
    return LazyLists(kind, np.fromiter(makers, object, len(makers)).repeat(counts), places, sizes)


def path_pages(execution: Execution, lengths: IntArray) -> Iterator[slice]:
    """Split rows into chunks by the ``lengths`` of their paths: longer paths, fewer rows."""
    if len(lengths) == 1:
        return iter([slice(0, 1)])
    steps_max = min(_CHUNK_STEPS_MAX, execution.budget.left_bytes // _STEP_BYTES)
    row_steps = max(steps_max // execution.chunk_rows, 1)
    return pieces(np.maximum(lengths, row_steps), row_steps * execution.chunk_rows)


def path_vector(nodes: Matrix, relationships: Matrix) -> Vector:
    """Build a column of paths from two matrices of ids, which have one row per path."""
    if len(nodes) < NESTED_ROWS_MIN:
        ids = map(tuple, nodes.tolist()), map(tuple, relationships.tolist())
        return Vector.objects(list(map(PathRef, *ids)))
    return PathVector([_lists(Kind.NODE, nodes), _lists(Kind.RELATIONSHIP, relationships)])


def _lists(kind: Kind, ids: Matrix) -> Vector:
    return ListVector.of_elements(np.full(*ids.shape), Vector(kind, ids.ravel()))
