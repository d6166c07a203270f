"""Refuses a native projection that cannot fit, before its relationships are read and sorted.

How well relationships compress depends on the graph. So some samples of each type are packed as
the projection would pack them, and their size is scaled to the whole. A small projection is not
sampled, and one that is close to a limit is tried. Where the estimate is in doubt, it is too low.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import compress
from typing import NamedTuple

import numpy as np

from rayft.graph.algorithms.projection import PAGE_ROWS
from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.gds.projection_format import Array, pack
from rayft.graph.gds.split_changes import needs_own_statement
from rayft.graph.storage.base.numbering import Numbering
from rayft.graph.storage.reading.interface import GraphReads

# A projection that is smaller than this before compression is quickly made, so it is just tried.
_SAMPLED_BYTES_MIN = 128 * 2**20
# A type is sampled if it has this share of the projection, since that reads all adjacency lists.
_SAMPLED_SHARE_MIN = 1 / 8
_SAMPLES = 8
_SAMPLE_ROWS = 1 << 18
# A projection is refused only if this share of its estimate exceeds a limit.
_SURE_SHARE = 0.8


class ProjectedType(NamedTuple):
    """The relationships that become one type. ``readers`` give their properties, by id."""

    types: tuple[str, ...] | None
    direction: str
    readers: Mapping[str, Callable[[Array], Array]]
    is_merged: bool  # parallel relationships are merged, for which all are held in memory

    @property
    def row_bytes(self) -> int:
        return 4 + 8 * len(self.readers)


def check_fits(
    root: GraphReads,
    budget: Budget,
    ids: Array,
    positions: Numbering,
    projected: Sequence[ProjectedType],
) -> None:
    """Raise ``GraphError`` if the relationships among the nodes ``ids`` exceed a limit."""
    sizes = [_count(root, each.types) * each.row_bytes for each in projected]
    uncompressed_bytes = sum(sizes)
    if uncompressed_bytes < _SAMPLED_BYTES_MIN or not len(ids):
        return
    # ``stored`` is the estimated compressed size, and ``held`` the peak memory while it is built.
    stored = held = 0.0
    sorts = False
    for each in compress(
        projected, [size >= _SAMPLED_SHARE_MIN * uncompressed_bytes for size in sizes]
    ):
        count, size = _sampled(root, budget, ids, positions, each)
        unpacked = count * (4 + each.row_bytes)
        if each.is_merged:
            held = max(held, unpacked)
            continue
        stored += size
        if not budget.may_spill:  # the relationships are then sorted in memory
            held = max(held, stored + unpacked)
            sorts = True
    estimate = int(stored)
    bytes_max = budget.write_bytes_max
    if budget.write_parts is None and bytes_max is not None and _SURE_SHARE * stored > bytes_max:
        raise needs_own_statement(estimate, bytes_max)
    if _SURE_SHARE * max(stored, held) > budget.left_bytes:
        budget.check_estimate("The projection", int(max(stored, held)), sorts=sorts)
    budget.check_room(int(_SURE_SHARE * stored))


def _count(root: GraphReads, types: tuple[str, ...] | None) -> int:
    counts = counts_of(root)
    return counts.relationship_count if types is None else sum(map(counts.type_count, types))


def _sampled(
    root: GraphReads, budget: Budget, ids: Array, positions: Numbering, projected: ProjectedType
) -> tuple[float, float]:
    """Estimate the number of a type's projected relationships, and their packed bytes."""
    selection = projected.direction, projected.types
    ends = np.empty(len(ids), np.int64)
    for start in range(0, len(ids), PAGE_ROWS):
        budget.check()
        ends[start : start + PAGE_ROWS] = root.degree(ids[start : start + PAGE_ROWS], *selection)
    total = int(ends.cumsum(out=ends)[-1])
    rows = min(_SAMPLE_ROWS, total // _SAMPLES)
    counts, sizes = np.zeros((2, _SAMPLES))
    for number in range(_SAMPLES):
        # A sample has whole nodes. One that lies within a hub's list counts as empty.
        begin = total * number // _SAMPLES
        first, stop = ends.searchsorted([begin, begin + rows], "right").tolist()
        before = int(ends[first - 1]) if first else 0
        if first == stop or ends[stop - 1] - before > 2 * _SAMPLE_ROWS:
            continue
        _, relationships, neighbours = root.expand(ids[first:stop], *selection)
        targets = positions[neighbours]
        kept = relationships[targets >= 0]
        arrays = {f":{name}": read(kept) for name, read in projected.readers.items()}
        used = budget.used_bytes
        packed = len(pack({}, {"targets": targets[targets >= 0], **arrays}, budget))
        budget.release(budget.used_bytes - used)
        share = total / _SAMPLES / len(relationships)
        counts[number] = len(kept) * share
        sizes[number] = packed * share
    return _winsorized_sum(counts), _winsorized_sum(sizes)


def _winsorized_sum(samples: Array) -> float:
    """Count the largest sample as the second largest, since it may stand for little but itself."""
    return float(samples.clip(max=np.sort(samples)[-2]).sum())
