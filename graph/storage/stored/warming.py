"""Prefetches blocks of an opened root, which statements would otherwise load on first use.

A *root* is one version of the graph. When it is opened from a checkpoint, only the directories are
read, and each other block is read and verified at its first use. ``warm`` does that in advance, for
the adjacency lists, the range indexes, the bitmaps and columns, and last the relationship table. It
is a generator, which yields wherever the caller may pause it.
"""

from rayft.graph.storage.base.blocks import Steps
from rayft.graph.storage.reading.state import RootState
from rayft.graph.storage.stored.cells import arrays_of


def warm(root: RootState) -> Steps[None]:
    """Load a root's blocks, the most frequently used kinds first. Raises ``CorruptionError``."""
    for adjacency in root.topology.sides():
        for group in adjacency.groups.copy().values():
            for run in group.runs:
                if run.extent is not None:  # reading any other run would build its arrays in memory
                    run.read()
            yield
    for entries in root.ranges.values():
        for index_run, _ in entries.live_runs:
            for number in range(len(index_run.segment_lasts())):
                index_run.segment(number, None)
                yield
    # False sorts before True, so the relationship table comes last.
    for array in sorted(arrays_of(root), key=lambda array: array is root.table):
        for chunk in array.chunks.copy().values():
            chunk.load()
            yield
