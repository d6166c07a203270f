"""Fetches blocks from another server, to replace those that are damaged in this server's files.

It can fetch single blocks, or all blocks of some databases from a peer's checkpoint.
``block_server.py`` is the other end, and ``repairing.py`` decides what to fetch.
"""

import itertools
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from math import inf

from rayft.actors.base import limits
from rayft.actors.database.execution.database import owner_of
from rayft.actors.database.rpc.repair_messages import (
    BlocksFound,
    BlocksWanted,
    CheckpointOffered,
    CheckpointWanted,
    RepairMessage,
)
from rayft.actors.database.server.repair.block_server import NAMES_MAX
from rayft.actors.database.server.repair.jobs import Job, JobRunner
from rayft.actors.database.storage.block_directory import BlockDirectory
from rayft.actors.database.storage.block_files import MappedBlock
from rayft.actors.database.storage.block_table import BlockTable, Row
from rayft.actors.database.storage.checkpoint import Checkpoint, CheckpointManifest
from rayft.actors.database.storage.checkpoint_catalog import CheckpointCatalog
from rayft.actors.database.storage.uploaded_blocks import UPLOAD
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.base.blocks import DirectoryReader, block_name

# A request is resent every ``REPEAT_SECONDS``, and times out after ``SILENT_SECONDS``.
REPEAT_SECONDS = 0.5
SILENT_SECONDS = 5.0
# The timeout for another server to write a checkpoint.
CHECKPOINT_SECONDS_MAX = 300.0
# The number of blocks looked up or listed in one batch. Each batch's request also makes the peer
# keep its offered checkpoint for longer.
_STEP_NAMES = 2_048


class NoAnswer(GraphError):
    """A peer does not answer, possibly because it lags too far to take the wanted checkpoint."""


class Fetching:
    """Requests blocks and checkpoints from other servers, one request at a time.

    Its jobs raise ``GraphError`` if they fail.
    """

    def __init__(
        self, send: Callable[[int, RepairMessage], None], clock: Callable[[], float]
    ) -> None:
        self._send = send
        self._clock = clock
        # Request numbers that differ from those of an earlier process.
        self._questions = itertools.count(int(clock() * 1e6))
        self._asked = 0, 0  # the peer id and the number of the pending request
        self._answer: RepairMessage | None = None

    def on_answer(self, peer: int, answer: BlocksFound | CheckpointOffered) -> None:
        """Take a peer's answer, if it belongs to the pending request."""
        if (peer, answer.question) == self._asked:
            self._answer = answer

    def _ask[Answer: (BlocksFound, CheckpointOffered)](
        self, peer: int, message: BlocksWanted | CheckpointWanted, kind: type[Answer]
    ) -> Job[Answer]:
        """Send a request repeatedly until the peer answers. Raises ``NoAnswer``."""
        self._asked = (peer, message.question)
        began = self._clock()
        sent_at = -inf
        while not (
            isinstance(answer := self._answer, kind) and answer.question == message.question
        ):
            if self._clock() - began > SILENT_SECONDS:
                raise NoAnswer(f"server {peer} does not answer")
            if self._clock() - sent_at >= REPEAT_SECONDS:
                sent_at = self._clock()
                self._send(peer, message)
            yield
        self._answer = None
        return answer

    def blocks(
        self, peer: int, names: Sequence[bytes], take: Callable[[bytes, bytes], None]
    ) -> Job[None]:
        """Fetch the blocks ``names`` from a peer; call ``take(name, data)`` for each intact one."""
        done_count = 0
        partial_block = bytearray()
        while True:
            batch = list(names[done_count : done_count + NAMES_MAX])
            wanted = BlocksWanted(next(self._questions), batch, len(partial_block))
            answer = yield from self._ask(peer, wanted, BlocksFound)
            for count, (name, piece) in enumerate(zip(batch, answer.blocks, strict=False), 1):
                partial_block += piece or b""
                # Only the last block of an answer can be incomplete. The next request gets its
                # rest.
                if not (answer.is_cut and count == len(answer.blocks)):
                    if block_name(data := bytes(partial_block)) == name:
                        take(name, data)
                    done_count += 1
                    partial_block = bytearray()
            if done_count == len(names) or not answer.blocks:
                return
            if len(partial_block) > limits.TRANSACTION_BYTES_MAX:
                raise GraphError(f"server {peer} has sent a block that exceeds the size limit")

    def offer(self, peer: int, databases: list[int], at_least: int) -> Job[CheckpointOffered]:
        """Wait until a peer has some of the databases in a checkpoint that is new enough."""
        deadline = self._clock() + CHECKPOINT_SECONDS_MAX
        while (now := self._clock()) < deadline:
            wanted = CheckpointWanted(next(self._questions), databases, at_least)
            offered = yield from self._ask(peer, wanted, CheckpointOffered)
            if not offered.databases:
                raise GraphError(f"server {peer} has no good copy of the databases to repair")
            if offered.top:
                return offered
            while self._clock() - now < REPEAT_SECONDS / 4:
                yield
        raise GraphError(f"server {peer} has not written a checkpoint")


class PartialCopy:
    """Copies some databases from a peer's checkpoint, skipping blocks that are intact locally.

    The blocks go to a file that no manifest lists. The file is marked ``is_left``, so the next
    checkpoint takes over the blocks that are in use.
    """

    def __init__(
        self,
        blocks: BlockDirectory,
        fetch: Callable[[Sequence[bytes], Callable[[bytes, bytes], None]], Job[None]],
        runner: JobRunner,
        free_bytes: Callable[[], int],
    ) -> None:
        self._blocks = blocks
        self._fetch = fetch
        self._runner = runner
        self._free_bytes = free_bytes
        self._draft = blocks.begin()
        self._table = BlockTable()

    def find(self, name: bytes) -> MappedBlock | None:
        """Look up a block that the copy has so far; None if it lacks it."""
        row = self._table.get(name)
        draft = self._draft
        return row and MappedBlock(draft.base.files.get(row.file, draft.file), row.place)

    def run(self, top: bytes, databases: Collection[int]) -> Job[Checkpoint]:
        """Fetch the checkpoint whose top block is ``top``. Only ``databases`` can be opened."""
        try:
            # Fetch the checkpoint's catalog first, and then the trees of the wanted graphs.
            yield from self._copy_blocks([top])
            pages = DirectoryReader(self, top)
            yield from self._copy_blocks([*pages.directories, *pages.leaves])
            owners = {*databases, UPLOAD}
            graphs = CheckpointCatalog.read(top, self).graph_pages.values()
            tops = [one for page in graphs for n, one in page.tops.items() if owner_of(n) in owners]
            yield from self._copy_trees(tops)
            fetched = self._draft.file.finish()
        finally:
            self._blocks.end(self._draft)
            self._draft.file.unlink()
        for file in fetched.values():
            file.is_left = True
        # The fetched blocks also mend the damaged ones of the same names.
        damage = self._blocks.damage
        for row in filter(None, map(self._table.get, list(damage.missing))):
            # Use mapped views, not copies, since a lost file may be larger than the memory.
            if row.file in fetched:
                damage.mend(row.name, fetched[row.file].view(row.place))
        files = {**self._draft.base.files, **fetched}
        return Checkpoint(
            CheckpointManifest.of(top, self._table, files), files, self._draft.base.shared
        )

    def _copy_trees(self, waiting: list[bytes]) -> Job[None]:
        """Fetch the given directory blocks, and all blocks below them."""
        seen = set(waiting)
        while waiting:
            some, waiting, leaves = waiting[:_STEP_NAMES], waiting[_STEP_NAMES:], list[bytes]()
            yield from self._copy_blocks(some)
            for directory in (DirectoryReader(self, name) for name in some):
                leaves += directory.leaves
                waiting += [name for name in directory.directories if name not in seen]
                seen.update(directory.directories)
            yield from self._copy_blocks(leaves)

    def _copy_blocks(self, names: list[bytes]) -> Job[None]:
        """Add blocks to the copy: from this server's files if intact, and else from the peer."""
        names = [name for name in dict.fromkeys(names) if self._table.get(name) is None]
        for start in range(0, len(names), _STEP_NAMES):
            batch = names[start : start + _STEP_NAMES]
            lacking = yield from self._runner.in_thread(
                partial(self._add_intact_local_blocks, batch)
            )
            yield from self._fetch(lacking, self._add)
            if not all(map(self._table.get, lacking)):
                raise GraphError("the other server's copy is damaged, too")

    def _add_intact_local_blocks(self, names: list[bytes]) -> list[bytes]:
        """Add the blocks that are intact locally to the table, and return the other names."""
        base = self._draft.base
        for row in filter(None, map(base.table.get, names)):
            with suppress(CorruptionError):
                base.read_at(row.place)
                self._table.set(row)
        return [name for name in names if self._table.get(name) is None]

    def _add(self, name: bytes, data: bytes) -> None:
        if self._free_bytes() - len(data) < limits.DISK_FREE_BYTES_MIN // 2:
            raise GraphError("the disk has no room for a copy")
        self._table.set(Row(*self._draft.file.add(name, data), as_leaf=1))
