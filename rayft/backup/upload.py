"""Uploads graphs to a cluster one at a time, with ``RESTORE DATABASE BEGIN``, ``PART`` and ``END``.

A graph is sent as blocks, which the servers write to disk on arrival. A snapshot image in a backup
file is first converted to blocks. The blocks of a graph's branches follow in the same upload;
shared blocks are not repeated.

``Uploader.send`` is the entry point. A *block* is an immutable piece of a graph, named by its hash.
A graph's *root block* (or *top*) comes last, and leads to all others. A *branch* is a fork of a
database, which shares most blocks with it.
"""

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import chain, islice
from typing import TYPE_CHECKING, Any

from msgspec import json

from rayft.actors.base import limits
from rayft.actors.base.pace import Pace
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.storage.backup_file import in_pieces
from rayft.actors.database.storage.packed_blocks import PackedBlock
from rayft.backup.files import BackupRefused, ShowProgress
from rayft.backup.saved import SavedGraph
from rayft.backup.scratch import Scratch
from rayft.client.errors import NotReachable, QueryError
from rayft.graph.errors import ErrorText

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle

# The approximate limit on the uncompressed size of one RESTORE DATABASE PART. The leader verifies a
# part's blocks between two writes.
UNPACKED_BYTES = 8 * 2**20
# The retry interval and the total timeout while the servers have no room for a part.
PAUSE_SECONDS = 0.1
WAIT_SECONDS_MAX = 120.0


@contextmanager
def _unknown_outcome_as_failure() -> Iterator[None]:
    """Treat an unknown outcome within the block as a plain failure.

    Only RESTORE DATABASE END changes a graph, so the outcome of the other statements does not
    matter.
    """
    try:
        yield
    except QueryError as error:
        if error.outcome != "unknown":
            raise
        raise NotReachable("The server was lost during the upload. Nothing was done.") from error


class Uploader:
    """Restores graphs in one cluster.

    Methods raise ``BackupRefused``, and the handle's errors.
    """

    def __init__(
        self,
        *,
        replace: bool,
        follows: bool = False,
        progress: ShowProgress = lambda done, size: None,
    ) -> None:
        self._replace = replace
        self._follows = follows  # whether the target databases must be standbys
        self._is_checked = False  # whether ``check`` has passed once
        self._progress = progress
        self._sent_bytes = 0

    @_unknown_outcome_as_failure()
    def check(self, db: BaseHandle, branches: Sequence[DatabaseRecord] = ()) -> None:
        """Begin a restore and cancel it, so that a refusal is raised early."""
        db.query("RESTORE DATABASE CANCEL", {"restore": self._begin(db, "", branches)})
        self._is_checked = True

    def send(
        self,
        graph: SavedGraph,
        db: BaseHandle,
        branches: Sequence[DatabaseRecord] = (),
        branch_graphs: Iterable[SavedGraph] = (),
        *,
        ttl: bool | None = None,
    ) -> None:
        """Replace the graph of the database that ``db`` uses.

        ``branch_graphs`` holds two graphs for each branch: its base state, then its current state.
        ``ttl`` says whether time to live resumes. None leaves that to the leader.
        """
        if not self._is_checked or branches:
            self.check(db, branches)
        with Scratch() as scratch:
            # the root blocks of the branches' graphs; filled while the blocks are sent
            tops: list[bytes] = []
            uuid, blocks = graph.reporting(self._progress).blocks(scratch)
            if branches:
                reporting_graphs = (one.reporting(self._progress) for one in branch_graphs)
                blocks_of_branches = (one.blocks(scratch)[1] for one in reporting_graphs)
                blocks = _with_branches(blocks, blocks_of_branches, tops)
            self._upload_and_commit(db, self._begin(db, uuid, branches, ttl), _parts(blocks), tops)

    @_unknown_outcome_as_failure()
    def _begin(
        self, db: BaseHandle, uuid: str, branches: Sequence[DatabaseRecord], ttl: bool | None = None
    ) -> str:
        """Begin a restore, and return its name."""
        values: dict[str, Any] = {"replace": self._replace, "blocks": uuid, "ttl": ttl}
        values |= {"follows": self._follows, "branches": json.encode(branches)}
        return str(db.query("RESTORE DATABASE BEGIN", values).all()[0][0])

    def _upload_and_commit(
        self, db: BaseHandle, restore: str, parts: Iterator[bytes], tops: list[bytes]
    ) -> None:
        """Send all parts and end the restore. If a part fails, cancel the restore."""
        try:
            for sent in _send_parts(db, restore, parts, Pace(limits.RESTORE_PARTS_JOINED_MAX)):
                self._sent_bytes += sent
                self._progress(self._sent_bytes, 0)
        except BaseException:
            with suppress(Exception):  # do not mask the original error
                db.query("RESTORE DATABASE CANCEL", {"restore": restore})
            raise
        db.query("RESTORE DATABASE END", {"restore": restore, "tops": json.encode(tops)})


def _with_branches(
    parent: Iterable[PackedBlock], others: Iterable[Iterable[PackedBlock]], tops: list[bytes]
) -> Iterator[PackedBlock]:
    """Yield the blocks of a graph and its branches without duplicates.

    The parent's root block is repeated at the end. The names of the other graphs' root blocks are
    appended to ``tops``.
    """
    sent: set[bytes] = set()
    root_blocks = []
    for blocks in chain([parent], others):
        for block in blocks:
            if block.name not in sent:
                sent.add(block.name)
                yield block
        root_blocks.append(block)
    tops += [block.name for block in root_blocks[1:]]
    yield root_blocks[0]


def _send_parts(db: BaseHandle, restore: str, parts: Iterator[bytes], pace: Pace) -> Iterator[int]:
    """Send parts, several in one request if the cluster is far away, and yield the bytes sent."""
    offset = 0
    while batch := list(islice(parts, pace.scale)):
        started = time.monotonic()
        size = sum(map(len, batch))
        values = {"restore": restore, "offset": offset}
        # Servers that have no room for the joined parts may have it for one at a time.
        if len(batch) > 1 and _try_part(db, values | {"data": b"".join(batch)}) == "done":
            offset += size
        else:
            for data in batch:
                _send_part(db, values | {"offset": offset, "data": data})
                offset += len(data)
        pace.note(time.monotonic() - started)
        yield size


@_unknown_outcome_as_failure()
def _try_part(db: BaseHandle, values: dict[str, Any]) -> Any:
    """Send a part once. Returns "done", or the reason for which the servers cannot take it yet."""
    return db.query("RESTORE DATABASE PART", values).all()[0][0]


def _send_part(db: BaseHandle, values: dict[str, Any]) -> None:
    """Send one part, and retry for a limited time while the servers have no room for it."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while (result := _try_part(db, values)) != "done":
        if time.monotonic() >= deadline:
            reason = ErrorText.parse(str(result)).cause.rstrip(".")
            raise BackupRefused(
                f"the servers still had no room for the backup after {WAIT_SECONDS_MAX:.0f} s: "
                f"{reason}"
            )
        time.sleep(PAUSE_SECONDS)


def _parts(blocks: Iterable[PackedBlock]) -> Iterator[bytes]:
    """Batch the blocks' records into size-limited payloads for RESTORE DATABASE PART."""
    part_bytes_max = limits.RESTORE_PART_BYTES_MAX
    records = bytearray()
    unpacked_bytes = 0
    for block in blocks:
        if (
            len(records) + len(block.record) > part_bytes_max
            or unpacked_bytes + block.size > UNPACKED_BYTES
        ):
            yield from in_pieces([bytes(records)], part_bytes_max)
            records = bytearray()
            unpacked_bytes = 0
        records += block.record
        unpacked_bytes += block.size
    yield from in_pieces([bytes(records)], part_bytes_max)
