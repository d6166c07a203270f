"""A checkpoint: the graphs of all databases at one log index, as blocks in mapped files.

Its *manifest* is the stream of a snapshot file (``snapshots.py``)::

    graphs u32, members u32, blocks u32
    numbers  i64 for each graph: the number of its database
    ends     u32 for each graph: where its members end
    members  u32: the blocks of each graph, as rows of ``places``; its top block comes first
    places   a ``block_files.PLACE`` for each block, in the order of files and offsets

So the files can be merged, cleaned and sent without opening any graph.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TypeAlias

import numpy as np
import numpy.typing as npt

from rayft.actors.storage.block_files import PLACE, Files, MappedBlock, Place, Places
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.distinct import distinct
from rayft.graph.storage.index.upkeep import Saved
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.blocks import Shared
from rayft.graph.storage.stored.roots import Lender, open_root

__all__ = ["DIRECTORY", "Checkpoint", "Manifest", "Rows", "SavedOf", "StoredGraph"]

# The directory of databases is stored like a graph of one block, under a number that none has.
DIRECTORY = -(2**63)

Rows: TypeAlias = npt.NDArray[np.uint32]
# Gives the function that finds the saved HNSW indexes of the database with a number.
SavedOf: TypeAlias = Callable[[int], Saved]

_COUNTS = struct.Struct("<III")
_FORMS = (np.dtype("<i8"), np.dtype("<u4"), np.dtype("<u4"), PLACE)


@dataclass(frozen=True, slots=True, eq=False)
class Manifest:
    """Which blocks each graph has, and where they are. The module describes the fields."""

    numbers: npt.NDArray[np.int64]
    ends: Rows
    members: Rows
    places: Places

    @classmethod
    def of(cls, graphs: Mapping[int, Rows], places: Places) -> Manifest:
        """The manifest of graphs that are given as rows of ``places``, without unused places."""
        members = np.concatenate([np.empty(0, np.uint32), *graphs.values()])
        used = np.flatnonzero(np.bincount(members, minlength=len(places)))
        used = used[np.lexsort((places["offset"][used], places["file"][used]))]
        rows = np.zeros(len(places), np.uint32)
        rows[used] = np.arange(len(used))
        ends = np.cumsum([len(graph) for graph in graphs.values()], dtype=np.uint32)
        return cls(np.array(list(graphs), np.int64), ends, rows[members], places[used])

    @classmethod
    def decode(cls, data: bytes) -> Manifest:
        """Raises ``CorruptionError`` if the bytes are not a manifest."""
        try:
            graphs, members, blocks = _COUNTS.unpack_from(data)
            arrays, offset = [], _COUNTS.size
            for form, count in zip(_FORMS, (graphs, graphs, members, blocks), strict=True):
                arrays.append(np.frombuffer(data, form, count, offset))
                offset += arrays[-1].nbytes
        except (struct.error, ValueError) as error:
            raise CorruptionError("its list of blocks ends too early") from error
        manifest = cls(*arrays)
        bounds = np.concatenate([[0], manifest.ends])
        has_tops = (np.diff(bounds) > 0).all() and bounds[-1] == members
        if offset != len(data) or not has_tops or (manifest.members >= blocks).any():
            raise CorruptionError("its list of blocks does not add up")
        return manifest

    def encode(self) -> bytes:
        arrays = self.numbers, self.ends, self.members, self.places
        counts = _COUNTS.pack(len(self.numbers), len(self.members), len(self.places))
        parts = (
            np.asarray(array, form).tobytes() for array, form in zip(arrays, _FORMS, strict=True)
        )
        return b"".join((counts, *parts))

    def graphs(self) -> dict[int, Rows]:
        """The rows of each graph's blocks, by the number of its database."""
        ends = self.ends.tolist()
        spans = zip(self.numbers.tolist(), [0, *ends], ends, strict=False)
        return {number: self.members[start:end] for number, start, end in spans}

    def file_numbers(self) -> list[int]:
        numbers: list[int] = distinct(self.places["file"]).tolist()
        return numbers


class Checkpoint:
    """A manifest with its open files. It is a graph's ``Source`` of blocks, for any thread."""

    def __init__(self, manifest: Manifest, files: Files, shared: Shared | None = None) -> None:
        self.manifest = manifest
        # With this, the forks of one graph share their equal parts in memory, too.
        self.shared = Shared() if shared is None else shared
        self.files = {number: files[number] for number in manifest.file_numbers()}

    @classmethod
    def empty(cls) -> Checkpoint:
        return cls(Manifest.of({}, np.empty(0, PLACE)), {})

    @cached_property
    def rows(self) -> Mapping[bytes, int]:
        """The row of each block in the manifest's places, by its name."""
        names = self.manifest.places["name"].tolist()
        return dict(zip(names, range(len(names)), strict=True))

    @cached_property
    def size(self) -> int:
        """The bytes of all live blocks."""
        return int(self.manifest.places["size"].sum())

    def place(self, row: int) -> Place:
        place: Place = self.manifest.places.item(row)
        return place

    def find(self, name: bytes) -> MappedBlock | None:
        row = self.rows.get(name)
        if row is None:
            return None
        place = self.place(row)
        return MappedBlock(self.files[place[1]], place)

    def read(self, row: int) -> bytes:
        """Read a block from the disk, and verify it."""
        place = self.place(row)
        return self.files[place[1]].read(place)

    def graphs(self, saved: SavedOf | None = None) -> dict[int, StoredGraph]:
        """The graphs, unopened, by their numbers."""
        return {
            number: StoredGraph(self, rows, number, saved)
            for number, rows in self.manifest.graphs().items()
            if number != DIRECTORY
        }


class StoredGraph:
    """A graph in a checkpoint's files (``roots.StoredRoot``).

    Each later checkpoint that holds the graph takes it over, so that it keeps no old files open.
    """

    __slots__ = ("_number", "_saved", "home")

    def __init__(
        self, checkpoint: Checkpoint, rows: Rows, number: int, saved: SavedOf | None
    ) -> None:
        self.home = checkpoint, rows  # replaced as a whole, since other threads may open the graph
        self._number = number
        self._saved = saved

    def open(self, lend: Lender | None = None) -> Root:
        checkpoint, rows = self.home
        saved = self._saved(self._number) if self._saved else None
        top = checkpoint.place(int(rows[0]))[0]
        return open_root(top, checkpoint, saved, checkpoint.shared, lend)
