"""Counts a pattern whose matrices do not fit into memory, for a batch of start nodes at a time.

The matches that begin in one batch, or *piece*, need only a part of each matrix. Pieces have about
equally many relationships for the pattern's first hop, and shrink until one fits. No count is
output before the last piece is done, so that the operator can still fall back to enumerating the
matches if a later piece fails.
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np

from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.counting.factors import Floats, Weights
from rayft.graph.cypher.operators.counting.memory import CountMemory, NoRoomError
from rayft.graph.cypher.operators.expand import DIRECTIONS
from rayft.graph.cypher.plan import CountedPattern
from rayft.graph.cypher.runtime.budget import vector_bytes
from rayft.graph.values.arrays import pieces
from rayft.graph.values.references import concat_values
from rayft.graph.values.vector import IntArray, Vector

# When a piece does not fit, its maximum number of relationships is divided by this factor.
_SHRINKING = 3
# The maximum number of pieces. Smaller pieces would still each reach most of the graph.
_PIECES_MAX = 256
_PAGE_NODES = 1 << 16  # tuning only; tests vary it from 1 to 16


class Counts(NamedTuple):
    """Match counts by group. ``nodes`` has one column for each grouping variable."""

    nodes: tuple[IntArray, ...]
    values: Floats
    measures: dict[str, Vector]

    @property
    def size_bytes(self) -> int:
        measured = sum(map(vector_bytes, self.measures.values()))
        return 8 * (len(self.nodes) + 1) * len(self.values) + measured


def counted_in_pieces(
    count: Callable[[Weights], Iterator[Counts]],
    pattern: CountedPattern,
    given: Weights | None,
    execution: Execution,
    room: CountMemory,
) -> Counts | None:
    """Run ``count`` on batches of the ``given`` start nodes, or of all nodes if that is None.

    Returns None if nothing matches. A group that does not include the start node may have one row
    from each batch.

    Raises:
        NoRoomError: the smallest piece does not fit, or the counts do not.
    """
    nodes, degrees = _beginnings(pattern, given, execution, room)
    total = int(degrees.sum())
    all_counts = list[Counts]()
    size_max = total // _SHRINKING
    while len(nodes):
        piece = nodes[: next(pieces(degrees, size_max)).stop]
        start_weights = Weights(piece, None if given is None else given.at(piece))
        try:
            with room.scope(of_all=True):
                piece_counts = _fitting(count(start_weights), room)
        except NoRoomError:
            size_max //= _SHRINKING
            if len(piece) == 1 or size_max * _PIECES_MAX < total:
                raise
            continue
        room.hold(sum([counts.size_bytes for counts in piece_counts]))
        all_counts += piece_counts
        nodes = nodes[len(piece) :]
        degrees = degrees[len(piece) :]
    if not all_counts:
        return None
    return Counts(
        tuple(map(np.concatenate, zip(*[counts.nodes for counts in all_counts], strict=True))),
        np.concatenate([counts.values for counts in all_counts]),
        {
            name: concat_values([c.measures[name] for c in all_counts])
            for name in all_counts[0].measures
        },
    )


def _fitting(counts: Iterator[Counts], room: CountMemory) -> list[Counts]:
    """Collect all ``counts`` in a list. Raises ``NoRoomError`` if they do not fit into memory."""
    found = []
    size_bytes = 0
    for some in counts:
        found.append(some)
        size_bytes += some.size_bytes
        if not room.has(size_bytes):
            raise NoRoomError
    return found


def _beginnings(
    pattern: CountedPattern, given: Weights | None, execution: Execution, room: CountMemory
) -> tuple[IntArray, IntArray]:
    """The candidate start nodes of the first link, and an upper bound on the degree of each."""
    root = execution.context.root
    link = pattern.links[0]
    label = next((label for node, label in pattern.labels if node == link.source), None)
    nodes = [np.empty(0, dtype=np.int64)]
    sizes = [np.empty(0, dtype=np.int64)]
    start: int | None = 0
    while start is not None:
        if given is None:
            page, start = root.scan_nodes(label, start, _PAGE_NODES)
        else:
            page = given.nodes[start : start + _PAGE_NODES]
            start = start + _PAGE_NODES if len(page) == _PAGE_NODES else None
        bounds = root.degree_bounds(page, DIRECTIONS[link.direction], link.types or None)
        kept = bounds.nonzero()[0]
        room.hold(16 * len(kept))
        nodes.append(page.take(kept))
        sizes.append(bounds.take(kept))
    return np.concatenate(nodes), np.concatenate(sizes)
