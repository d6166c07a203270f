"""Keeps second copies (*spares*) of a checkpoint's manifest, catalog and block table.

No other server has these bytes, and without them none of this server's blocks can be found. They
are a small part of a checkpoint, so they are stored twice. A spare file holds a list of byte
strings, each of which has its own checksum::

    <snapshot's name>.spare   the snapshot's file, the catalog's top, its first page of graphs
    <block's name>.spare      the settled rows, or another page; they outlive most checkpoints
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial

from msgspec import DecodeError, msgpack

from rayft.actors.base.logs import log
from rayft.actors.database.storage.checkpoint import Checkpoint
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.snapshot_file import SNAPSHOT_MAGIC, FileReader, read_parts
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import block_name

SUFFIX = ".spare"


class Spares:
    """Manages the redundant copies of checkpoint metadata in a snapshot directory. Thread-safe."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self._lock = threading.Lock()
        # The spare files of blocks that this process has already verified.
        self._verified_spares: set[str] = set()

    def renew(self, newest: Callable[[], tuple[str, Checkpoint]], room_bytes: int) -> None:
        """Copy the newest checkpoint's metadata to spare files, if they fit; remove old spares."""
        with self._lock:
            name, checkpoint = newest()
            wanted = self._wanted_spares(name, checkpoint) if checkpoint.manifest.top else {}
            for unwanted in set(self._spare_names()) - wanted.keys():
                self._disk.remove(self._path(unwanted))
            self._verified_spares &= wanted.keys() - {name}
            for spare in sorted(wanted.keys() - self._verified_spares):
                # If the original is unreadable, keep the old spare, which may be intact.
                with suppress(CorruptionError, FileNotFoundError):
                    parts = wanted[spare]()
                    room_bytes -= sum(map(len, parts))
                    if parts != self._read_parts(spare) and room_bytes >= 0:
                        self._write(spare, msgpack.encode(parts))
                    if room_bytes >= 0:
                        self._verified_spares.add(spare)

    def _wanted_spares(
        self, name: str, checkpoint: Checkpoint
    ) -> dict[str, Callable[[], list[bytes]]]:
        """For each spare file that a checkpoint needs, a function that reads its contents."""
        catalog = checkpoint.catalog
        table = checkpoint.table

        def read(*names: bytes) -> list[bytes]:
            return [checkpoint.read_at(row.place) for row in map(table.get, names) if row]

        pages = [page.name for _, page in sorted(catalog.graph_pages.items())]
        others = (*pages[1:], *(page.name for page in catalog.database_pages))
        contents: dict[str, Callable[[], list[bytes]]] = {
            name: lambda: [self._snapshot_file(name), *read(catalog.top, *pages[:1])],
            **{page.hex(): partial(read, page) for page in others},
        }
        if (settled := checkpoint.manifest.settled) is not None:
            contents[settled[0].hex()] = lambda: [checkpoint.read_at(settled)]
        return contents

    def block(self, name: bytes) -> bytes | None:
        """A good copy of a block, if a spare file has one."""
        files = [name.hex(), *self._snapshot_names()]
        parts = (part for file in files for part in self._read_parts(file))
        return next((part for part in parts if block_name(part) == name), None)

    def mend_snapshot(self, newest: str) -> None:
        """Replace the newest snapshot's file by its spare, if it is damaged or gone."""
        # Skip older snapshots and intact files. A damaged or missing file raises, and is replaced.
        for name in self._snapshot_names():
            with suppress(CorruptionError, OSError):
                if name < newest or self._snapshot_file(name):
                    continue
            with suppress(CorruptionError):
                data = verified(next(iter(self._read_parts(name)), b""))
                self._disk.replace(f"{self._directory}/{name}", data)
                log.critical("a damaged file was replaced by its spare", file=name)

    def _snapshot_file(self, name: str) -> bytes:
        return verified(self._disk.read(f"{self._directory}/{name}"))

    def _spare_names(self) -> list[str]:
        names = self._disk.names(self._directory)
        return [name.removesuffix(SUFFIX) for name in names if name.endswith(SUFFIX)]

    def _snapshot_names(self) -> Iterator[str]:
        return (name for name in self._spare_names() if name.endswith(".snapshot"))

    def _read_parts(self, name: str) -> list[bytes]:
        try:
            return msgpack.decode(self._disk.read(self._path(name)), type=list[bytes])
        except OSError, DecodeError:
            return []

    def _write(self, name: str, data: bytes) -> None:
        if name in self._spare_names():
            self._disk.remove(self._path(name))
        with closing(self._disk.append(self._path(name))) as file:
            file.write(data)
            file.sync()

    def _path(self, name: str) -> str:
        return f"{self._directory}/{name}{SUFFIX}"


def verified(data: bytes) -> bytes:
    """Verify the checksums of a snapshot file's bytes, and return the bytes.

    Raises ``CorruptionError`` if they are damaged.
    """
    reader = FileReader(*read_parts([data]), SNAPSHOT_MAGIC)
    reader.head()
    for _ in reader.stream():
        pass
    return data
