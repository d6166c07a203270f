"""Writes the blocks of a checkpoint: those that the one before lacks, and those that are merged."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import numpy as np

from rayft.actors import limits
from rayft.actors.errors import NoDiskRoom
from rayft.actors.storage.block_files import PLACE, SYNC_BYTES, BlockWriter, Place
from rayft.actors.storage.checkpoint import (
    DIRECTORY,
    Checkpoint,
    Manifest,
    Rows,
    SavedOf,
    StoredGraph,
)
from rayft.actors.storage.merging import rows_to_move
from rayft.actors.storage.roots import Roots, opened
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.blocks import block_name
from rayft.graph.storage.stored.roots import write_root

__all__ = ["CheckpointWriter", "Written"]


@dataclass(frozen=True, slots=True)
class Written:
    """A new checkpoint, and what was done for it."""

    checkpoint: Checkpoint
    graphs: Mapping[int, StoredGraph]
    changed: Sequence[int]  # the numbers of the graphs that were written, or whose blocks moved
    new_bytes: int
    moved_bytes: int

    def sizes(self) -> dict[str, int]:
        """The figures for the server's log."""
        return {
            "new_bytes": self.new_bytes,
            "moved_bytes": self.moved_bytes,
            "all_bytes": self.checkpoint.size,
            "files": len(self.checkpoint.files),
        }


class CheckpointWriter:
    """Writes the checkpoint that follows ``base``. It is the graphs' ``Sink``.

    ``rest`` is called after each piece of work, and may sleep.
    """

    def __init__(
        self,
        base: Checkpoint,
        file: BlockWriter,
        free_bytes: Callable[[], int],
        rest: Callable[[], None],
    ) -> None:
        self._base = base
        self._file = file
        self._free_bytes = free_bytes
        self._rest = rest
        # New blocks get the rows behind those of the base.
        self._new_places: list[Place] = []
        self._new_rows: dict[bytes, int] = {}
        self._used: set[int] = set()  # by the graph that is being written
        self._looked_at = -SYNC_BYTES  # the size of the file when the disk last had room

    def keep(self, name: bytes) -> bool:
        row = self._row(name)
        if row is not None:
            self._used.add(row)
        return row is not None

    def put(self, name: bytes, data: bytes) -> None:
        if self.keep(name):
            return
        if self._file.size + len(data) - self._looked_at >= SYNC_BYTES:
            self._looked_at = self._file.size
            if self._free_bytes() - len(data) < limits.DISK_FREE_BYTES_MIN // 2:
                raise NoDiskRoom(self._file.size + len(data))
        self._new_rows[name] = len(self._base.manifest.places) + len(self._new_places)
        self._new_places.append(self._file.add(name, data))
        self._used.add(self._new_rows[name])

    def _row(self, name: bytes) -> int | None:
        return self._new_rows.get(name, self._base.rows.get(name))

    def write(
        self, roots: Roots, databases: Sequence[Mapping[str, Any]], saved: SavedOf | None
    ) -> Written:
        """Write the graphs and the directory of databases durably, but not the manifest.

        Raises ``NoDiskRoom`` before the disk is full.
        """
        graphs: dict[int, Rows] = {}
        changed: set[int] = set()
        for number, root in roots.items():
            home = root.home if isinstance(root, StoredGraph) else None
            if home is not None and home[0] is self._base:
                graphs[number] = home[1]
            else:
                graphs[number] = self._write_graph(opened(root))
                changed.add(number)
        if databases:
            text = json.dumps(databases).encode()
            self.put(name := block_name(text), text)
            graphs[DIRECTORY] = self._members(name)
        new_bytes = self._file.size
        places = np.concatenate([self._base.manifest.places, np.array(self._new_places, PLACE)])
        manifest = self._merge(Manifest.of(graphs, places), changed)
        files = {**self._base.files, **self._file.finish()}
        checkpoint = Checkpoint(manifest, files, self._base.shared)
        changed.discard(DIRECTORY)
        moved_bytes = self._file.size - new_bytes
        stored = checkpoint.graphs(saved)
        return Written(checkpoint, stored, sorted(changed), new_bytes, moved_bytes)

    def _write_graph(self, root: Root) -> Rows:
        steps = write_root(root, self)
        try:
            while True:
                next(steps)
                self._rest()
        except StopIteration as end:
            return self._members(end.value)

    def _members(self, top: bytes) -> Rows:
        """The rows of the blocks that were put or kept since the last call, ``top`` first."""
        first, used, self._used = self._row(top), self._used, set()
        assert first is not None
        return np.array([first, *sorted(used - {first})], np.uint32)

    def _merge(self, manifest: Manifest, changed: set[int]) -> Manifest:
        """Move blocks out of old files, and add the graphs that have them to ``changed``."""
        files, places = self._base.files, manifest.places.copy()
        old = np.flatnonzero(places["file"] != self._file.number)
        sizes = {number: file.size for number, file in files.items()}
        room = self._free_bytes() - limits.DISK_FREE_BYTES_MIN
        rows = old[rows_to_move(places[old], sizes, self._file.size, room)]
        if not len(rows):
            return manifest
        for row in rows.tolist():
            place: Place = places.item(row)
            file = files[place[1]]
            with suppress(CorruptionError):  # it is reported, and stays where it is
                places[row] = self._file.add(place[0], file.read(place))
            file.is_left = True
            self._rest()
        owners = np.searchsorted(
            manifest.ends, np.flatnonzero(np.isin(manifest.members, rows)), side="right"
        )
        changed.update(manifest.numbers[owners].tolist())
        return Manifest.of(manifest.graphs(), places)
