"""Holds one database on one server: its graph, its locks and its other local state.

Writes are applied to the *head*. Readers get a *view*, which has committed entries only and never
changes. On a follower both have the same contents, and a view is forked off when a reader asks. On
the leader the head runs ahead: each batch of writes makes a new *version*, which becomes the view
when its log entry is committed.

A branch begins as a fork of its parent's view. It keeps a second fork as its *base*, for diffs and
merges. The base is a ``ServerDatabase`` that no directory lists, so checkpoints treat it like any
other. Idle branches and bases are closed at any size, since the structures that are slow to open
are shared with other graphs.

A database is *suspended* on a server that could not apply an entry to it, because a block is
damaged. Its graph cannot be opened there until it is rebuilt (``server/repair/``) or restored.

The *directory* is the replicated list of databases, and ``record`` is this one's entry in it. A
graph is *open* while it is in memory, and *closed* while only a checkpoint has it. The *past* is
its time-travel history. A *move* transfers a database to another Raft group.

For example, on a leader::

  call                            version  view_version
  (nothing is pending)            5        5
  a write to head, propose()      6        5    readers do not see the write yet
  set_view(root, 6, index, term)  6        6    its log entry is committed
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cached_property, partial
from math import inf
from typing import TYPE_CHECKING

from msgspec import Struct, structs

from rayft.actors.base import limits
from rayft.actors.database.databases.directory import (
    SYSTEM,
    DatabaseRecord,
)
from rayft.actors.database.databases.quota import Quota
from rayft.actors.database.databases.scoped_keys import scoped_key
from rayft.actors.database.databases.stalls import Stalls
from rayft.actors.database.execution.isolation.conflicts import ConflictLog
from rayft.actors.database.execution.isolation.locks import WriteLocks
from rayft.actors.database.execution.isolation.missed_writes import MissedWrites
from rayft.actors.database.execution.state_parts import DatabaseState, pending_bytes
from rayft.actors.database.moves.protocol import MoveStage
from rayft.actors.database.past.past import database_of
from rayft.actors.database.past.version_store import FIRST_NUMBER
from rayft.actors.database.rpc.redirects import elsewhere, moving
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.roots import StoredRoot, opened
from rayft.actors.database.storage.uploaded_blocks import ARRIVAL, UPLOAD
from rayft.bolt import status as codes
from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.branches.root_sharing import index_from, unfilled_index
from rayft.graph.errors import ErrorText, GraphError
from rayft.graph.storage.cdc.change_log import OFF, LogSettings
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.stored.roots import Lender
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships, WriteSet
from rayft.graph.storage.writes.compaction import adopt_pieces, compact, is_mostly_garbage
from rayft.graph.storage.writes.growth import data_bytes
from rayft.graph.storage.writes.repacking import Repacker

if TYPE_CHECKING:
    from rayft.actors.database.execution.databases import Databases


READ_ONLY = "Neo.ClientError.General.WriteOnReadOnlyAccessDatabase"


class View(Struct, frozen=True):
    """An immutable snapshot of the committed graph at log index ``index``, for any thread."""

    root: Root
    index: int
    # The other fields are set on a leader only.
    term: int = 0
    version: int = 0
    ids: IdAllocator | None = None
    parent: View | None = None  # of a branch, where ``leader_view`` cannot stand for its parent


class ProposedGraph(Struct, frozen=True):
    """A leader's graph with writes that are proposed, but not committed. Any thread may read it.

    No client may see its contents.
    """

    root: Root
    version: int
    undo_count: int  # the database's ``undo_count`` at the time of the proposal


def not_available(record: DatabaseRecord, *, is_dropped: bool) -> GraphError:
    """The error for a request to a database that is dropped or stopped."""
    if is_dropped:
        state = "has been dropped or replaced"
    elif lost := record.lost_group:
        state = (
            f"was lost with group {lost}, and waits for its restore from a backup. Run: rayft "
            f"restore BACKUPS --lost_group {lost}"
        )
    else:
        state = f"is stopped. START DATABASE `{record.name}` starts it"
    return GraphError(
        ErrorText(f"The database '{record.name}' {state}."), code=codes.DATABASE_UNAVAILABLE
    )


def open_graph(
    record: DatabaseRecord, stored: Root | StoredRoot | None, lend: Lender | None = None
) -> Root:
    """Open a database's graph, or make the empty one if nothing is stored."""
    root = Root.empty() if stored is None else opened(stored, lend)
    if stored is None and record.capture != OFF:
        branch = int(record.uuid[:8], 16)
        root.changes = root.changes.set(LogSettings(record.capture, "", branch))
    root.database = record.uuid
    return root


def owner_of(graph: int) -> int:
    """Return the number of the database that owns the stored graph with the number ``graph``.

    That graph may be the database's own, a branch's base, or a version kept for time travel.

    Returns ``UPLOAD`` for the special numbers ``UPLOAD`` and ``ARRIVAL``.
    """
    if graph <= FIRST_NUMBER:
        return database_of(graph)
    # A branch's base has the number ``~branch``, which is negative. ``max`` gives the branch's.
    return UPLOAD if graph in (UPLOAD, ARRIVAL) else max(graph, ~graph)


def _used_ids(root: Root) -> int:
    return root.next_node_id + root.next_relationship_id


class _Unreadable(Struct):
    """Replaces the outdated stored graph of a suspended database. Opening it raises an error."""

    new_error: Callable[[], DamageError]

    def open(self, lend: Lender | None = None) -> Root:
        raise self.new_error()


class ServerDatabase:
    """One database on this server: its newest graph, committed snapshot, locks and conflict log.

    Only the state machine's thread changes it. Other threads use ``record``, ``leader_view``,
    ``proposed``, ``undo_count``, ``blind_version`` and ``locks``, and look up ``conflicts`` and
    ``unique_keys``.
    """

    version = 0  # the version of the head
    view_version = 0
    swept_version = 0  # the view's version when old conflict keys were last forgotten
    # The newest committed snapshot. None until this server has used the database as the leader.
    leader_view: View | None = None
    proposed: ProposedGraph | None = None  # the newest proposal's graph, until it is committed
    undo_count = 0  # how often the leader has undone proposals that wrote to this database
    blind_version = 0  # the last version with a blind write, which leaves no conflict keys
    reverted_version = 0  # the last version that a revert has written
    exchanged_version = 0  # the last version in which a restore or a reset has replaced the graph
    ids: IdAllocator | None = None  # only on a leader; shared by a parent and its branches
    parent: ServerDatabase | None = None  # set only for a branch
    # Set only for a branch: the state at which it was forked. The base's number is the branch's
    # number with all bits inverted.
    base: ServerDatabase | None = None
    # Of a branch: the log index of a state of its parent, and the users from whom that state hides
    # nothing that the base shows (``older_branches.py``). Any thread may replace it.
    checked_users: tuple[int, frozenset[Restrictions]] = (0, frozenset())
    # The first node id and relationship id that no branch of this database has ever committed.
    branch_ids = (0, 0)
    dropped = False
    moved_to: int | None = None  # the database's new group, if a move is why it was dropped here
    # Until this time, the leader begins no write transaction, in preparation for a move.
    drains_until = -inf
    is_suspended = False
    used_at = -inf  # when a request last named the database
    newest_file = inf  # the head reads from no block file with a higher number
    # Empty placeholders, which ``lead`` replaces: only a leader takes locks and detects conflicts.
    conflicts = ConflictLog()
    unique_keys = ConflictLog()
    locks = WriteLocks()
    missed: MissedWrites | None = None  # the small writes since the last batch, on a leader
    _view: Root | None = None
    _quota: Quota | None = None  # valid during this leader's term
    # Set once all servers can read packed chunks and the graph has needed packing.
    packer: Repacker | None = None
    # The same allocator as ``ids``, but it survives ``close``, because branches keep using it.
    _term_ids: IdAllocator | None = None
    _ids_when_opened = 0  # the number of ids that the graph had used when it was last opened
    # The stored graph to open instead of the one in ``Databases.stored``.
    _own_stored: StoredRoot | None = None

    def __init__(self, record: DatabaseRecord, databases: Databases) -> None:
        self.record = record
        self._databases = databases
        # If the database keeps its past: the proposed write sets, each with its version.
        self.uncommitted: list[tuple[int, WriteSet]] = []

    @property
    def name(self) -> str:
        return self.record.name

    @property
    def parent_keeps_past(self) -> bool:
        return self.parent is not None and self.parent.record.past_seconds > 0

    @property
    def keeps_read_dependencies(self) -> bool:
        """Whether a revert must know what commits find here (``storage/read_dependencies.py``)."""
        return self.record.past_seconds > 0 or self.parent_keeps_past

    @cached_property
    def stalls(self) -> Stalls:
        return Stalls()

    @cached_property
    def head(self) -> Root:
        """The graph with all writes so far. Its first use opens or creates the graph."""
        root = open_graph(self.record, self._stored(), self._borrow_index)
        self._databases.old_data.correct(self.record.number, root)
        self._databases.open[self] = None
        self._ids_when_opened = _used_ids(root)
        self._databases.note_backlog(self, root)
        return root

    def restated(self, encoded: bytes) -> bytes:
        """The current form of a trigger's encoded values, which may be of an old release."""
        return self._databases.old_data.restated(self.record.number, encoded)

    def _stored(self) -> StoredRoot | None:
        """The graph to open; None for an empty one."""
        if self.is_suspended:
            return _Unreadable(partial(self._databases.damage_error, self.record.number))
        return self._own_stored or self._databases.stored.get(self.record.number)

    def _borrow_index(self, root: Root, info: IndexInfo) -> Index | None:
        """Let a branch that is being opened share an index of its parent. A base needs none."""
        if self.record.is_branch and self.base is None:
            return unfilled_index(root, info)
        if self.parent is not None:
            with suppress(DamageError):  # a damaged parent must not keep the branch from opening
                return index_from(self.parent.head, root, info)
        return None

    @property
    def is_open(self) -> bool:
        """Whether the graph is in memory, so that ``head`` costs nothing."""
        # ``cached_property`` stores the head there.
        return "head" in self.__dict__

    def view(self) -> Root:
        """The root of the committed graph."""
        if self._view is None:
            self._view = self.head.fork()
        return self._view

    def recent_root(self) -> Root:
        """A recent state of the graph. Any thread may call this.

        The result must not be searched, because its indexes may not be filled.
        """
        # The state machine's thread may open or close the graph meanwhile, hence the second lookup.
        stored = None if self.is_open else self._stored()
        return self.__dict__.get("head") or opened(
            stored or self._stored() or Root.empty(), unfilled_index
        )

    def state(self, root: Root) -> DatabaseState:
        """The ``DatabaseState`` of this database, with ``root`` as its graph. Thread-safe."""
        past = self._databases.pasts.get(self.record.number)
        return DatabaseState(self.record, root, past, self.stalls)

    def set_changed(self) -> None:
        """Mark the open graph as changed since the last checkpoint."""
        self._own_stored = None
        if not self.dropped:
            self._databases.unsaved[self.record.number] = self

    def close(self) -> bool:
        """Unload the graph from memory if possible, and return whether it was unloaded.

        Only a branch or a small graph is unloaded, and only if a checkpoint has all its writes. A
        transaction that has just begun on the graph will conflict at its COMMIT.
        """
        if self.record.number in self._databases.unsaved or self.version != self.view_version:
            return False
        if not self.record.is_branch and data_bytes(self.head) > limits.CLOSED_DATABASE_BYTES_MAX:
            return False
        self.replace_graph(None)
        return True

    def committed(self) -> Root | StoredRoot | None:
        """The committed graph without opening it; None if the database was never used."""
        return self.view() if self.is_open else self._stored()

    def to_save(self) -> Root | StoredRoot:
        """The committed graph for a checkpoint: the same object for as long as it is unchanged."""
        return self._own_stored or self.view()

    def set_saved(self) -> None:
        """Record that ``Databases.stored`` has the committed graph."""
        self._own_stored = None
        self._databases.unsaved.pop(self.record.number, None)

    def reset(self, record: DatabaseRecord, root: Root | StoredRoot | None = None) -> None:
        """Reset the graph to ``root``, or else to the one in ``Databases.stored``."""
        self.record = record
        self._view = None
        self.newest_file = inf
        self.is_suspended = False
        self.missed = None
        self._databases.suspended.discard(record.number)
        self.set_saved()
        self.__dict__.pop("head", None)
        self._databases.open.pop(self, None)
        if root is not None:
            self.set_changed()
        if isinstance(root, Root):
            self.head = open_graph(record, root)
            self._databases.note_backlog(self, self.head)
            self._databases.open[self] = None
        else:
            self._own_stored = root

    def replace_graph(self, root: Root | StoredRoot | None) -> None:
        """Like ``reset``, on a running server. Open transactions will conflict at COMMIT."""
        self.leader_view = self.proposed = self.ids = None
        self.conflicts = ServerDatabase.conflicts
        self.unique_keys = ServerDatabase.unique_keys
        self.reset(self.record, root)

    def take_graph_of(self, other: ServerDatabase) -> None:
        """Switch to the graph of ``other``, which has the same contents.

        Open transactions continue.
        """
        if self.ids is None:
            root = other.committed() or other.head
            self.replace_graph(root.fork() if isinstance(root, Root) else root)
        else:
            assert self.version == self.view_version, "no write is under way"
            self.reset(self.record, other.view().fork())
            self._refresh_view()

    def skip(self, write_set: WriteSet) -> None:
        """Reserve the ids in a write set that a suspended branch cannot apply.

        The parent must never use these ids.
        """
        id_bounds = Root.empty()
        for created in write_set:
            if isinstance(created, CreateNodes):
                id_bounds.next_node_id = max(
                    id_bounds.next_node_id, int(created.ids.max(initial=-1)) + 1
                )
            elif isinstance(created, CreateRelationships):
                last = int(created.ids.max(initial=-1))
                id_bounds.next_relationship_id = max(id_bounds.next_relationship_id, last + 1)
        assert self.parent is not None
        self.parent.note_branch_ids(id_bounds)

    def drop(self) -> None:
        """Remove the graph from later checkpoints. Transactions that have it may still read it."""
        self._own_stored = self._stored()
        self.dropped = True
        self.leader_view = None
        self.proposed = None
        self._databases.suspended.discard(self.record.number)
        self._databases.open.pop(self, None)
        self._databases.backlogged.pop(self, None)
        self._databases.old_data.forget(self.record.number)
        self._databases.unsaved[self.record.number] = None
        if self.base is not None:
            self.base.drop()

    def scoped(self, idempotency_key: bytes) -> bytes:
        """Scope a client's key to this database, since all databases share one outcome table."""
        has_groups = self._databases.directory.catalog.version > 0
        return scoped_key(self.record, idempotency_key, with_owner=has_groups)

    # ----------------------------------------------------------------- states

    def unavailable(self) -> GraphError:
        """The error for a request to a database that is dropped, moved or stopped."""
        if self.moved_to is not None:
            return elsewhere(self.moved_to)
        return not_available(self.record, is_dropped=self.dropped)

    @property
    def is_available(self) -> bool:
        return self.record.online and not self.dropped

    @property
    def takes_writes(self) -> bool:
        record = self.record
        is_read_only = record.read_only or record is SYSTEM or record.is_of_sampler
        return record.online and not (self.dropped or is_read_only)

    @property
    def is_frozen(self) -> bool:
        """Whether a move has stopped the writes to this database, or to its parent."""
        transit = self._databases.transit
        number = (self.parent or self).record.number
        if transit is None:
            return False
        return transit.stage == MoveStage.FROZEN and transit.move.database == number

    def check_not_moving(self) -> None:
        """Raise ``Redirect`` if the database is frozen or has moved. Call before every change."""
        if self.moved_to is not None:
            raise self.unavailable()
        if self.is_frozen:
            raise moving()

    def check_writable(self) -> None:
        """Raise ``GraphError`` if the database is dropped, stopped or read-only."""
        if not self.is_available:
            raise self.unavailable()
        self.check_not_read_only()
        if self.record.is_of_sampler:
            raise GraphError(
                f"'{self.name}' is the frozen state of a sampler, and a write would be discarded "
                "with it. Nothing was done. Write through the handle that has made the sampler.",
                code=READ_ONLY,
            )

    def check_not_read_only(self) -> None:
        if self.record is SYSTEM:
            text = "The database 'system' has no graph. Write to another one. Nothing was done."
            raise GraphError(text, code=codes.UNSUPPORTED_COMMAND)
        if self.record.read_only:
            raise GraphError(
                ErrorText(
                    f"The database '{self.name}' is read-only. ALTER DATABASE `{self.name}` SET "
                    "ACCESS READ WRITE allows writes again."
                ),
                code=READ_ONLY,
            )

    def check_without_branches(self, action: str) -> None:
        """Raise ``GraphError`` if the database is a branch or has one, and so shares its ids."""
        if self.record.is_branch:
            problem = f"'{self.name}' is a branch, and so cannot {action}"
        elif self._databases.directory.branches_of(self.record):
            problem = (
                f"The database '{self.name}' has branches, and so cannot {action}. Drop them "
                "first; SHOW BRANCHES lists them"
            )
        else:
            return
        raise GraphError(ErrorText(f"{problem}."), code=codes.STATEMENT_ARGUMENT_ERROR)

    def surely_fits(self, root: Root, write_sets: Sequence[WriteSet]) -> bool:
        """Whether a quick estimate shows that write sets fit, so ``check_size`` can be skipped.

        The write sets need not have been applied to ``root`` yet.
        """
        pending = root.triggers.by_name and pending_bytes(self.record, root)
        room = self.record.memory_bytes_max - (pending or 0)
        return self._quota is not None and self._quota.surely_fits(root, write_sets, room)

    def check_size(self, root: Root, write_sets: Sequence[WriteSet] | None = None) -> None:
        """Raise ``GraphError`` if write sets, or else a whole new graph, exceed the memoryLimit."""
        self._quota = self._quota or Quota()
        pending = self.record.memory_bytes_max and pending_bytes(self.record, root)
        self._quota.check(self.record, root, write_sets, pending)
        # Forget the measurement, because the caller may still discard the new graph.
        if write_sets is None:
            self._quota = None

    # ----------------------------------------------------------------- the graph

    def gains_by_compacting(self, root: Root) -> bool:
        """Whether compacting one of this database's roots is worthwhile.

        Compacting a branch copies the data that it shares with its parent, so that only pays if the
        root is mostly garbage.
        """
        return not self.record.is_branch or (self.base is not None and is_mostly_garbage(root))

    def compact(self, thorough: bool, goes_on: Callable[[], bool]) -> bool:
        """Compact the head (``compaction.py``); return whether that freed memory."""
        if not compact(self.head, thorough=thorough, goes_on=goes_on):
            return False
        self.set_changed()
        self._refresh_view()
        return True

    def needs_packing(self) -> bool:
        """Whether the open graph may have sparsely filled chunks that ``pack`` would merge.

        Call this only if the log's format supports packed chunks.
        """
        packer = self.packer or Repacker()
        if is_due := packer.is_due(self.head):
            self.packer = packer
        return is_due

    def pack(self, thorough: bool, goes_on: Callable[[], bool]) -> bool:
        """Merge the head's sparse chunks (``repacking.py``); return whether there were any."""
        if not (self.packer and self.packer.pack(self.head, thorough=thorough, goes_on=goes_on)):
            return False
        self.set_changed()
        self._refresh_view()
        return True

    def adopt_pieces(self, start: Root, equal: Root) -> None:
        """Make the head share the storage of ``equal``, a graph with the contents of ``start``.

        Only the pieces of the head that have not changed since ``start`` are replaced.
        """
        adopt_pieces(self.head, start, equal)
        self._refresh_view()

    def show_rebuilt_index(self) -> None:
        """Give readers and the next checkpoint an index that the head has built again."""
        self.set_changed()
        self._refresh_view()

    def take_turn_to_reopen(self) -> bool:
        """Whether enough of the open graph is new that it pays to reopen it from its files.

        Returning True resets the count of new ids. A branch is never reopened; it is closed when it
        is idle.
        """
        head = self.head
        new_ids = _used_ids(head) - self._ids_when_opened
        new_ids_min = max(limits.REOPENED_IDS_MIN, (head.node_count + head.relationship_count) // 2)
        if new_ids < new_ids_min or self.record.is_branch:
            return False
        self._ids_when_opened += new_ids
        return True

    def _refresh_view(self) -> None:
        """Refresh the view from the head, which has equal contents, so that they share memory."""
        self.missed = None
        if self.version == self.view_version:  # otherwise the next commit replaces the view
            self._view = None if self.ids is None else self.head.fork()
            if self.leader_view is not None:
                self.leader_view = structs.replace(self.leader_view, root=self.view())

    def set_view_to_head(self) -> None:
        """Make the head the committed view."""
        self._view = None

    def set_view(self, root: Root, version: int, index: int, term: int) -> None:
        """Make a version that this leader has produced the committed view, as of ``index``."""
        if (replaced := self._databases.replaced_views) is not None and self.leader_view:
            replaced.append((self, self.leader_view, index))
        self._view = root
        self.view_version = version
        self.leader_view = View(root, index, term, version, self.ids)
        if version == self.version:
            self.proposed = None
        if self.uncommitted:
            self.uncommitted = [pair for pair in self.uncommitted if pair[0] > version]

    def propose(self) -> tuple[Root, int]:
        """Give the head a new version, and return the root and version for its later view."""
        self.version += 1
        self.proposed = ProposedGraph(self.head.fork(), self.version, self.undo_count)
        return self.proposed.root, self.version

    def undo_to(self, root: Root) -> None:
        """Reset the head to ``root``, because the proposals after that graph were refused."""
        self.head = root.fork()
        self.proposed = None
        self.missed = None
        self.conflicts.recent.forget(self.version)
        self.undo_count += 1

    def note_branch_ids(self, root: Root) -> None:
        """Raise ``branch_ids`` beyond the ids in a committed root of one of the branches."""
        nodes, relationships = self.branch_ids
        self._databases.branched[self] = None
        self.branch_ids = (
            max(nodes, root.next_node_id),
            max(relationships, root.next_relationship_id),
        )

    def lead(self, index: int, term: int) -> None:
        """Begin to execute writes as the leader. Transactions of earlier terms will conflict.

        The parent of a branch must lead already.
        """
        ids = (self.parent or self)._term_ids or IdAllocator(*self.branch_ids)
        ids.skip_to(self.head.next_node_id, self.head.next_relationship_id)
        self._term_ids = ids
        # Replace the empty placeholders of the class by objects of this database.
        if self.locks is ServerDatabase.locks:
            self.locks = WriteLocks()
        if self.conflicts is ServerDatabase.conflicts:
            self.conflicts = ConflictLog()
            self.unique_keys = ConflictLog()
        self.version += 1
        self.conflicts.forget(self.version)
        self.ids = ids
        self.set_view(self.view(), self.version, index, term)

    def follow(self) -> None:
        """Stop executing writes as the leader, and drop those that are not committed."""
        self.uncommitted = []
        if self.version != self.view_version:
            self.head = self.view().fork()
            self.view_version = self.version
        self.leader_view = self.proposed = self.ids = self._term_ids = self._quota = None
        self.missed = None
