"""Saves and loads the HNSW graphs of vector indexes (``graph/storage/index/neighbours.py``).

They save the minutes that it takes to build such a graph after a restart, and nothing depends on
them. So they are not synced, and if anything is wrong with one, its graph is built anew.

Each graph has two files in ``neighbours/``, or in a folder there with its database's number: the
graph as Voyager writes it, and a ``.vectors`` file (``snapshot_file.py``) that says what is in it.
The second is written last and has the checksum of the first. Voyager itself would crash on a
damaged file, so it is given none that was not checked.
"""

from __future__ import annotations

import errno
import hashlib
import json
import os
import re
import zlib
from collections.abc import Iterable
from dataclasses import asdict
from importlib.metadata import version
from typing import IO, Any, Final

import numpy as np
import voyager

from rayft.actors.base import limits
from rayft.actors.base.logs import log
from rayft.actors.base.open_directory import OpenDirectory
from rayft.actors.database.storage.snapshot_file import FileReader, file_pieces
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.index.neighbours import SavedNeighbours, Space
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.storage.writes.index_upkeep import Saved

__all__ = ["NeighbourFiles"]


# Graphs of version 1 may hold copies of a vector, which spoil searches: they are built anew.
FORMAT_VERSION: Final = 2

_MAGIC: Final = b"RFTNEAR1"
_PIECE_BYTES: Final = 8 * 2**20
_FOLDER: Final = "neighbours"
_FILE: Final = re.compile(r"([0-9a-f]{16}-\d+)\.(graph|vectors|new|tmp)")


class NeighbourFiles:
    """The files with one server's saved HNSW graphs."""

    def __init__(self, root: OpenDirectory, number: int = 0) -> None:
        self._root = root
        self._folder = f"{_FOLDER}/{number}" if number else _FOLDER

    def of(self, number: int) -> NeighbourFiles:
        """The files of the database with that number. Those of the first one are at the top."""
        return type(self)(self._root, number)

    def numbers(self) -> set[int]:
        """The numbers of the databases that may have files."""
        return {0, *(int(name) for name in self._names() if name.isdecimal())}

    def _names(self) -> list[str]:
        try:
            return self._root.names(self._folder)
        except OSError:
            return []

    def _graphs(self) -> list[str]:
        """The names of the saved graphs' files, without their endings."""
        files = filter(None, map(_FILE.fullmatch, self._names()))
        return [file[1] for file in files if file[2] == "vectors"]

    def due(self, indexes: Iterable[VectorIndex]) -> bool:
        """Whether an HNSW graph needs saving, or a file is no longer needed."""
        spaces = {name: space for index in indexes for name, space in _spaces(index)}
        return any(space.worth_saving for space in spaces.values()) or any(
            name not in spaces for name in self._graphs()
        )

    def saved(self, number: int) -> Saved:
        """The function that loads the saved graphs of a database."""
        return lambda info: self.of(number).load(info)

    def load(self, info: IndexInfo) -> dict[int, SavedNeighbours]:
        """The graphs that were saved for an index, by the length of their vectors."""
        found: dict[int, SavedNeighbours] = {}
        for name in self._graphs():
            if not name.startswith(_stem(info)):
                continue
            try:
                length, saved = self._read(f"{self._folder}/{name}", info)
            except (CorruptionError, OSError, ValueError, KeyError, RuntimeError) as error:
                log.warning("a saved graph is built anew", index=info.name, reason=str(error))
                continue
            found[length] = saved
        return found

    def _read(self, path: str, info: IndexInfo) -> tuple[int, SavedNeighbours]:
        with self._root.open(f"{path}.vectors") as file:

            def read(offset: int, size: int) -> bytes:
                file.seek(offset)
                return file.read(size)

            reader = FileReader(read, os.fstat(file.fileno()).st_size, _MAGIC)
            head = reader.head()
            if head["about"] != _about(info):
                raise ValueError("it belongs to another index, format or version of Voyager")
            data = b"".join(reader.stream())
        owners, marks, digests = np.frombuffer(data, np.int64).reshape(3, head["count"]).copy()
        graph = f"{path}.graph"
        if self._size_and_checksum(graph) != (head["bytes"], head["checksum"]):
            raise ValueError("its checksum is wrong")
        with self._root.open(graph) as file:
            loaded = voyager.Index.load(_for_voyager(file))
        if len(owners) != loaded.num_elements:
            raise ValueError("its vectors are not those of its graph")
        return head["length"], SavedNeighbours(loaded, owners, marks, digests, head["scale"])

    def save(self, indexes: Iterable[VectorIndex]) -> None:
        """Save the graphs that have grown, and remove those that no index has any more."""
        self._root.make_folder(_FOLDER)
        self._root.make_folder(self._folder)
        kept: set[str] = set()
        for index in indexes:
            for name, space in _spaces(index):
                kept.add(name)
                if space.worth_saving:
                    free = self._root.free_bytes()
                    if free < index.memory_bytes + limits.DISK_FREE_BYTES_MIN:
                        raise OSError(errno.ENOSPC, "the disk has no room for it")
                    self._write(f"{self._folder}/{name}", index.info, space)
        for name in self._root.names(self._folder):
            if (file := _FILE.fullmatch(name)) and file[1] not in kept:
                self._root.remove(f"{self._folder}/{name}")
        if self._folder != _FOLDER and not self._names():
            self._root.remove_folder(self._folder)

    def _write(self, path: str, info: IndexInfo, space: Space) -> None:
        new_graph, new_vectors = f"{path}.new", f"{path}.tmp"
        with self._root.open(new_graph, "wb") as file:
            saved = space.save(_for_voyager(file))
        size, checksum = self._size_and_checksum(new_graph)
        head = {
            "about": _about(info),
            "length": space.length,
            "count": len(saved.owners),
            "scale": saved.scale,
            "bytes": size,
            "checksum": checksum,
        }
        parts = [saved.owners.tobytes(), saved.marks.tobytes(), saved.digests.tobytes()]
        with self._root.open(new_vectors, "wb") as file:
            file.writelines(file_pieces(_MAGIC, head, parts))
        self._root.rename(new_graph, f"{path}.graph")
        self._root.rename(new_vectors, f"{path}.vectors")
        log.info("graph of neighbours saved", index=info.name, vectors=len(saved.owners))

    def _size_and_checksum(self, path: str) -> tuple[int, int]:
        checksum = 0
        with self._root.open(path) as file:
            while piece := file.read(_PIECE_BYTES):
                checksum = zlib.crc32(piece, checksum)
            return file.tell(), checksum


def _spaces(index: VectorIndex) -> list[tuple[str, Space]]:
    """The spaces of an index, and what their files are called."""
    return [(f"{_stem(index.info)}-{n}", space) for n, space in list(index.spaces.items())]


def _stem(info: IndexInfo) -> str:
    """What the names of an index's files begin with; the index may have any name."""
    return hashlib.sha256(info.name.encode("utf-8", "surrogatepass")).hexdigest()[:16]


def _about(info: IndexInfo) -> Any:
    """The format, library version and index definition that a saved graph must match."""
    about = [FORMAT_VERSION, version("voyager"), asdict(info)]
    return json.loads(json.dumps(about))


def _for_voyager(file: IO[bytes]) -> Any:
    """An open file by a path if the system has one: only then does Voyager release the GIL."""
    path = f"/dev/fd/{file.fileno()}"
    return path if os.path.exists(path) else file
