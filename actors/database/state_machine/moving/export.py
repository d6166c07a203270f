"""Exports a database as storage blocks for a move, with its branches and time-travel history.

A copy goes in *rounds*. Each takes one committed state, and has only the blocks that the earlier
rounds lacked. The round of the frozen state ends with a block that lists the top block of each
graph and has the manifest. Nothing here knows what a block holds.

``mover.py`` keeps one ``Export`` for a copy. For each request of the target group, it calls
``go_on`` in the state machine's thread, and then ``next_piece`` in a query thread. A *block* is a
piece of a stored graph, named by its hash, so a later round repeats only what was written
meanwhile. A database is *frozen*, and takes no writes, during the last round.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Final

from msgspec import msgpack, structs

from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.moves.manifest import MoveManifest
from rayft.actors.database.moves.protocol import Fetch, MoveAnswer, MoveStage
from rayft.actors.database.past.space import used_bytes
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.checkpoint import StoredGraph
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.packed_blocks import PackedBlock, split_names
from rayft.actors.database.storage.roots import Roots, StoredRoot, opened
from rayft.actors.database.storage.uploaded_blocks import UploadedGraph
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.storage.base.blocks import Block, DirectoryWriter, Steps, blocks_of
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import write_root
from rayft.graph.storage.writes.growth import data_bytes

# A piece, which becomes one log command, ends at ``PIECE_BYTES`` before compression or after
# ``_PIECE_STEPS`` steps.
PIECE_BYTES = 2 * 2**20
_PIECE_STEPS: Final = 50_000


def estimated_bytes(replica: Replica, database: ServerDatabase) -> int:
    """Estimate the bytes that a move of a database copies. Any thread may ask.

    A branch shares its parent's blocks, so it adds only the bytes by which it exceeds the parent.
    """
    databases = replica.databases
    total = 0
    branches = databases.directory.branches_of(database.record)
    with suppress(DamageError):
        total = own = data_bytes(database.recent_root())
        for branch in filter(None, (databases.get(record.number) for record in branches)):
            total += max(data_bytes(branch.recent_root()) - own, 0)
    pasts = (replica.pasts.get(record.number) for record in (database.record, *branches))
    return total + sum(map(used_bytes, filter(None, pasts)))


class Export:
    """Produces the blocks for one copy of a moving database, in batches called *pieces*.

    It is the ``Sink`` to which the graphs are written. Only one thread may use it at a time.
    """

    def __init__(self, first: Fetch) -> None:
        self.key = first.move.id, first.copy
        self.piece = -1  # the number of the newest piece
        self.answer: MoveAnswer | None = None  # the current piece; None while it is being built
        self.round_bytes = 0  # the size of the database's graph when the newest round began
        self._known_to_target = set(split_names(first.known))
        self._walked: set[bytes] = set()  # the blocks of stored graphs that were already visited
        self._round: Iterator[None] | None = None
        self._records: list[bytes] = []
        self._size = 0
        self._top = b""

    @confined_to(MACHINE)
    def go_on(self, replica: Replica, database: ServerDatabase, stage: MoveStage) -> None:
        """Start the next batch of blocks, or a new copy round."""
        if self._round is None:
            family = replica.databases.with_branches(database)
            roots = _roots(replica, family)
            self.round_bytes = data_bytes(database.recent_root())
            manifest = _manifest(replica, family) if stage is MoveStage.FROZEN else None
            self._round = self._write_round(roots, manifest)
        self.piece = self.piece + 1
        self.answer = None

    @any_thread
    def next_piece(self, stage: MoveStage) -> MoveAnswer:
        """Read the batch that ``go_on`` has started. Raises ``CorruptionError``."""
        for _ in islice(self._round or (), _PIECE_STEPS):
            if self._size >= PIECE_BYTES:
                break
        data = b"".join(self._records)
        self._records = []
        self._size = 0
        self.answer = MoveAnswer(stage, data=data, ends_round=self._round is None, top=self._top)
        return self.answer

    def keep(self, name: bytes) -> bool:
        """Whether the target has a block already, so that it need not be read."""
        return name in self._known_to_target

    def put(self, name: bytes, data: bytes) -> None:
        """Add a block to the current piece, unless the target has it."""
        if name not in self._known_to_target:
            self._known_to_target.add(name)
            self._records.append(PackedBlock.of(name, data).record)
            self._size += len(data)

    def _write_round(self, roots: Roots, manifest: MoveManifest | None) -> Iterator[None]:
        """Write one round. It yields after each step, so that ``next_piece`` can cut it."""
        tops = {}
        for number, root in roots.items():
            tops[number] = yield from self._write_root(root)
        if manifest is not None:
            writer = DirectoryWriter()
            writer.directories += tops.values()
            writer.data(msgpack.encode(structs.replace(manifest, tops=tops)))
            self._top = writer.put(self)
        self._round = None

    def _write_root(self, root: Root | StoredRoot) -> Steps[bytes]:
        """Write the blocks of one graph, and return the name of its top block."""
        if isinstance(root, StoredGraph | UploadedGraph):
            source = root.checkpoint if isinstance(root, StoredGraph) else root.blocks
            for name in blocks_of(root.top, source, self._walked):
                Block(name, source.find(name)).keep(self)
                yield
            return root.top
        return (yield from write_root(opened(root, unfilled_index), self, with_searches=True))


def _roots(replica: Replica, family: list[ServerDatabase]) -> Roots:
    """The graphs of a database and its branches (its ``family``), with bases and histories."""
    roots: dict[int, Root | StoredRoot] = {}
    for database in family:
        for one in filter(None, (database.base, database)):
            roots[one.record.number] = one.committed() or one.view()
        if (past := replica.pasts.get(database.record.number)) is not None:
            roots |= past.saved_roots()
        if replica.logs_branch_assignments:
            roots |= replica.pasts.branches.saved_roots(database.record.number)
    return roots


def _manifest(replica: Replica, family: list[ServerDatabase]) -> MoveManifest:
    return MoveManifest(
        replica.applied_index,
        tuple(one.record for one in family),
        family[0].branch_ids,
        tuple(one.record.number for one in family if one in replica.databases.backlogged),
        *replica.outcomes.names.of_database(family[0].record.number),
    )
