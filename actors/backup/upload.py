"""Sends one graph after the other to a cluster, by the steps of ``RESTORE DATABASE``.

A graph goes as blocks, which servers write to their disks as they come. An image in a backup file
is converted first. Only a cluster with servers of an earlier release is sent the image itself.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from rayft.actors import limits
from rayft.actors.backup.files import BackupRefused, ShowProgress
from rayft.actors.backup.saved import GraphInFile, SavedGraph
from rayft.actors.backup.scratch import Scratch
from rayft.actors.storage.backup_file import in_pieces
from rayft.actors.storage.packed_blocks import PackedBlock

__all__ = ["RunStep", "Uploader"]

# The blocks of one part have about this size at most before compression. The leader verifies them
# between two writes.
UNPACKED_BYTES = 8 * 2**20
# Servers without room are asked again after this pause, and for so long.
PAUSE_SECONDS, WAIT_SECONDS_MAX = 0.1, 120.0

RunStep = Callable[[str, dict[str, Any]], Sequence[Any]]  # (statement, parameters) to its rows


class Uploader:
    """Restores graphs in one cluster. Methods raise ``BackupRefused``, and what ``run`` raises."""

    def __init__(self, *, replace: bool, progress: ShowProgress = lambda done, size: None) -> None:
        self._replace = replace
        self._progress = progress
        self._takes_blocks: bool | None = None
        self._sent_bytes = 0

    def check(self, run: RunStep) -> None:
        """Begin a restore and cancel it, to raise what ``run`` raises for that."""
        ((restore, *more),) = self._begin(run, 1, "")
        run("RESTORE DATABASE CANCEL", {"restore": restore})
        self._takes_blocks = bool(more)

    def send(self, graph: SavedGraph, run: RunStep) -> None:
        """Replace the graph of the database in which ``run`` runs statements."""
        if self._takes_blocks is None:
            self.check(run)
        if self._takes_blocks:
            with Scratch() as scratch:
                uuid, blocks = graph.blocks(scratch)
                self._send(run, _parts(blocks), 1, uuid)
        elif isinstance(graph, GraphInFile):
            parts = in_pieces(graph.pieces, limits.RESTORE_PART_BYTES_MAX)
            self._send(run, parts, graph.size, None)
        else:
            raise BackupRefused(
                f"a server of this cluster runs an older version, which cannot take the blocks of "
                f"{graph.backup}. Upgrade it, or restore a file that `memgraph_ha backup FILE "
                "--from BACKUP` has made"
            )

    def _begin(self, run: RunStep, size: int, uuid: str | None) -> Sequence[Any]:
        values = {"size": size, "replace": self._replace, "blocks": uuid}
        return run("RESTORE DATABASE BEGIN", values)

    def _send(self, run: RunStep, parts: Iterable[bytes], size: int, uuid: str | None) -> None:
        ((restore, *_),) = self._begin(run, size, uuid)
        offset = 0
        try:
            for data in parts:
                _send_part(run, {"restore": restore, "offset": offset, "data": data})
                offset += len(data)
                self._sent_bytes += len(data)
                self._progress(self._sent_bytes, size if uuid is None else 0)
        except BaseException:
            with suppress(Exception):  # the error that led here is the one to show
                run("RESTORE DATABASE CANCEL", {"restore": restore})
            raise
        run("RESTORE DATABASE END", {"restore": restore})


def _send_part(run: RunStep, values: dict[str, Any]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while (result := run("RESTORE DATABASE PART", values)[0][0]) != "done":
        if time.monotonic() >= deadline:
            reason = str(result).partition(" Nothing was done.")[0].rstrip(".")
            raise BackupRefused(f"the servers had no room for {WAIT_SECONDS_MAX:.0f} s: {reason}")
        time.sleep(PAUSE_SECONDS)


def _parts(blocks: Iterable[PackedBlock]) -> Iterator[bytes]:
    """Cut the records of blocks into the parts of a restore."""
    most, records, unpacked = limits.RESTORE_PART_BYTES_MAX, bytearray(), 0
    for block in blocks:
        if len(records) + len(block.record) > most or unpacked + block.size > UNPACKED_BYTES:
            yield from in_pieces([bytes(records)], most)
            records, unpacked = bytearray(), 0
        records += block.record
        unpacked += block.size
    yield from in_pieces([bytes(records)], most)
