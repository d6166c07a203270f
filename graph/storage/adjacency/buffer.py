"""Buffers new adjacency entries, for bulk loads whose batches are spread over a large graph.

Such a batch has a few entries for each of thousands of groups, and updating a group has a fixed
cost of about a hundred entries. So a batch is only split by group and buffered. A group merges its
buffered entries when it is accessed, and all groups do so when the buffer is full.

Without the buffer, the time of ``UNWIND $rows AS x MATCH (a:User {id: x.a}), (b:User {id: x.b})
CREATE (a)-[:KNOWS]->(b)`` grows with the graph, to three times as much among ten million nodes.

A group's state after a batch is the same in all forks that have the batch. So the batch caches that
state, and readers, checkpoints and the next write compute it only once.

A *group* has the adjacency lists of 4,096 nodes (``groups.py``), and ``number`` is its number. An
*entry* is one relationship in one node's list. A *piece* is the encoded entries that one batch has
for one group. A *fork* is a copy-on-write copy of the graph.
"""

from collections.abc import Iterator, MutableMapping
from typing import NamedTuple, final

from rayft.graph.storage.adjacency.groups import AdjacencyGroup

# Limits of the buffer: reading a group visits each batch, and flushing the buffer delays a write.
_BATCHES_MAX = 64  # tuning only; tests vary it from 2 to 8
_BYTES_MAX = 24 * 2**20
_NO_GROUP = AdjacencyGroup(None)


class _BufferedBatch(NamedTuple):
    pieces: dict[int, bytes]  # group number -> encoded entries for ``AdjacencyGroup.append``
    groups: dict[int, AdjacencyGroup]  # cache of the groups requested while this was the last batch


@final
class BufferedGroups(MutableMapping[int, AdjacencyGroup]):
    """An adjacency's groups behind a write buffer. Any thread may read while none writes.

    ``base`` has the groups without the buffered entries. ``size_bytes`` is the buffer's size.
    """

    def __init__(self, base: dict[int, AdjacencyGroup]) -> None:
        self.base = base
        self.size_bytes = 0
        self._batches: tuple[_BufferedBatch, ...] = ()
        # For each group, the number of buffered batches that are already merged into ``base``.
        self._merged_batch_counts: dict[int, int] = {}

    def fork(self) -> BufferedGroups:
        """Return an independent copy, which shares the groups and the buffered batches."""
        twin = BufferedGroups(self.base.copy())
        twin.size_bytes, twin._batches = self.size_bytes, self._batches
        twin._merged_batch_counts = self._merged_batch_counts.copy()
        return twin

    def add(self, pieces: dict[int, bytes], size_bytes: int) -> None:
        """Buffer one batch. ``pieces`` maps a group's number to its new, encoded entries."""
        self._batches += (_BufferedBatch(pieces, {}),)
        self.size_bytes += size_bytes
        # A group that exists only in the buffer gets an empty placeholder, so that it is listed.
        self.base.update(dict.fromkeys(pieces.keys() - self.base.keys(), _NO_GROUP))

    @property
    def is_full(self) -> bool:
        return len(self._batches) >= _BATCHES_MAX or self.size_bytes >= _BYTES_MAX

    def complete(self) -> dict[int, AdjacencyGroup] | None:
        """Return all groups, or None if any still has buffered entries to merge. Reads no block."""
        groups = {}
        for number in self.base:
            groups[number], pieces, _ = self._latest(number)
            if pieces:
                return None
        return groups

    def made(self) -> list[AdjacencyGroup]:
        """Return all group objects: those in ``base``, and the versions cached by batches."""
        cached_versions = [
            group for batch in self._batches for group in batch.groups.copy().values()
        ]
        return [*self.base.values(), *cached_versions]

    def copy(self) -> dict[int, AdjacencyGroup]:
        """Return all groups in a plain dictionary, with their buffered entries merged in."""
        return {number: self[number] for number in self.base}

    def _latest(self, number: int) -> tuple[AdjacencyGroup, list[bytes], _BufferedBatch | None]:
        """Return a group's newest version, its unmerged entries, and the batch that caches it.

        The batches are searched from the newest back, until one has a cached version of the group.
        The batch is None if the version comes from ``base``.
        """
        pieces: list[bytes] = []
        for batch in reversed(self._batches[self._merged_batch_counts.get(number, 0) :]):
            if (cached := batch.groups.get(number)) is not None:
                return cached, pieces, batch
            if (piece := batch.pieces.get(number)) is not None:
                pieces.append(piece)
        return self.base[number], pieces, None

    def __getitem__(self, number: int) -> AdjacencyGroup:
        """Return a group with all its buffered entries, and cache it in the newest batch."""
        group, pieces, caching_batch = self._latest(number)
        if not pieces:
            return group
        group = group.copy(None)
        group.append(b"".join(pieces), None)
        if caching_batch is not None:
            # Evict the older cached version of the group, so that its runs can be freed.
            caching_batch.groups.pop(number, None)
        return self._batches[-1].groups.setdefault(number, group)

    def __setitem__(self, number: int, group: AdjacencyGroup) -> None:
        self.base[number] = group
        self._merged_batch_counts[number] = len(self._batches)

    def __delitem__(self, number: int) -> None:
        del self.base[number]
        self._merged_batch_counts[number] = len(self._batches)

    def __iter__(self) -> Iterator[int]:
        return iter(self.base)

    def __len__(self) -> int:
        return len(self.base)
