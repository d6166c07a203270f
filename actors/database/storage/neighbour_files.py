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
import shutil
import zlib
from collections.abc import Iterable
from dataclasses import asdict
from importlib.metadata import version
from pathlib import Path
from typing import Any, Final

import numpy as np
import voyager

from rayft.actors.base import limits
from rayft.actors.base.logs import log
from rayft.actors.database.storage.disk import DIRECTORY_MODE, FILE_MODE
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


class NeighbourFiles:
    """The files with one server's saved HNSW graphs."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def of(self, number: int) -> NeighbourFiles:
        """The files of the database with that number. Those of the first one are at the top."""
        return NeighbourFiles(self._directory / str(number)) if number else self

    def numbers(self) -> set[int]:
        """The numbers of the databases that may have files."""
        return {0, *(int(path.name) for path in self._directory.glob("*") if path.name.isdecimal())}

    def due(self, indexes: Iterable[VectorIndex]) -> bool:
        """Whether an HNSW graph needs saving, or a file is no longer needed."""
        spaces = {name: space for index in indexes for name, space in _spaces(index)}
        return any(space.worth_saving for space in spaces.values()) or any(
            path.stem not in spaces for path in self._directory.glob("*.vectors")
        )

    def saved(self, number: int) -> Saved:
        """The function that loads the saved graphs of a database."""
        return lambda info: self.of(number).load(info)

    def load(self, info: IndexInfo) -> dict[int, SavedNeighbours]:
        """The graphs that were saved for an index, by the length of their vectors."""
        found: dict[int, SavedNeighbours] = {}
        for path in self._directory.glob(f"{_stem(info)}-*.vectors"):
            try:
                length, saved = self._read(path, info)
            except (CorruptionError, OSError, ValueError, KeyError, RuntimeError) as error:
                log.warning("a saved graph is built anew", index=info.name, reason=str(error))
                continue
            found[length] = saved
        return found

    def _read(self, path: Path, info: IndexInfo) -> tuple[int, SavedNeighbours]:
        with path.open("rb") as file:

            def read(offset: int, size: int) -> bytes:
                file.seek(offset)
                return file.read(size)

            reader = FileReader(read, path.stat().st_size, _MAGIC)
            head = reader.head()
            if head["about"] != _about(info):
                raise ValueError("it belongs to another index, format or version of Voyager")
            data = b"".join(reader.stream())
        owners, marks, digests = np.frombuffer(data, np.int64).reshape(3, head["count"]).copy()
        graph = path.with_suffix(".graph")
        if (graph.stat().st_size, _checksum(graph)) != (head["bytes"], head["checksum"]):
            raise ValueError("its checksum is wrong")
        loaded = voyager.Index.load(str(graph))
        if len(owners) != loaded.num_elements:
            raise ValueError("its vectors are not those of its graph")
        return head["length"], SavedNeighbours(loaded, owners, marks, digests, head["scale"])

    def save(self, indexes: Iterable[VectorIndex]) -> None:
        """Save the graphs that have grown, and remove those that no index has any more."""
        self._directory.parent.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
        self._directory.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
        kept: set[str] = set()
        for index in indexes:
            for name, space in _spaces(index):
                kept.add(name)
                if space.worth_saving:
                    free = shutil.disk_usage(self._directory).free
                    if free < index.memory_bytes + limits.DISK_FREE_BYTES_MIN:
                        raise OSError(errno.ENOSPC, "the disk has no room for it")
                    self._write(self._directory / name, index.info, space)
        for path in self._directory.iterdir():
            if path.stem not in kept and path.is_file():
                path.unlink()
        if self._directory.name.isdecimal() and not any(self._directory.iterdir()):
            self._directory.rmdir()

    def _write(self, path: Path, info: IndexInfo, space: Space) -> None:
        new_graph, new_vectors = path.with_suffix(".new"), path.with_suffix(".tmp")
        saved = space.save(str(new_graph))
        head = {
            "about": _about(info),
            "length": space.length,
            "count": len(saved.owners),
            "scale": saved.scale,
            "bytes": new_graph.stat().st_size,
            "checksum": _checksum(new_graph),
        }
        parts = [saved.owners.tobytes(), saved.marks.tobytes(), saved.digests.tobytes()]
        with new_vectors.open("wb") as file:
            file.writelines(file_pieces(_MAGIC, head, parts))
        for new, suffix in ((new_graph, ".graph"), (new_vectors, ".vectors")):
            new.chmod(FILE_MODE)
            new.replace(path.with_suffix(suffix))
        log.info("graph of neighbours saved", index=info.name, vectors=len(saved.owners))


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


def _checksum(path: Path) -> int:
    found = 0
    with path.open("rb") as file:
        while piece := file.read(_PIECE_BYTES):
            found = zlib.crc32(piece, found)
    return found
