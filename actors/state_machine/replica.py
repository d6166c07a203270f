"""The state machine of one server: graph roots, applied index, outcomes.

A plain class that knows nothing of who feeds it: log entries come in, one at a time and in order;
roots come out. One thread owns it.

Two roots. ``head`` is what writes are executed on; ``view`` is what readers see. On a follower
they have the same contents: an entry's write sets are applied to the head, and a view is forked
off when a reader asks. On the leader the head runs ahead: a batch of writes is executed on it,
proposed, and becomes a *speculation*: the root as it is after the batch, waiting for its entry.
When the entry comes back committed, that root is the new view, and nothing is applied twice. When
leadership is lost the speculations are dropped and the head goes back to the view; if some of
their entries are committed after all, they arrive through the log like anybody else's.

The graph has a UUID, which element ids show. It is the id of the cluster that the graph began in,
and stays with the data: a snapshot, a backup and a recovered cluster keep it. Graphs have it from
format 3 of the log on (``formats.ELEMENT_IDS``), on all servers from the same entry on.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID

from rayft.actors import formats
from rayft.actors.auth.users import Users
from rayft.actors.errors import Outdated
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.state_machine import log_commands
from rayft.actors.state_machine.log_commands import (
    ClusterNamed,
    Command,
    DigestAgreed,
    DigestAsked,
    FormatRaised,
    FunctionChanged,
    LanguageChanged,
    LogArchived,
    Named,
    RestoreDropped,
    RestoreEnded,
    RestorePart,
    TransactionId,
    Transactions,
    UsersChanged,
)
from rayft.actors.state_machine.outcomes import OutcomeTable
from rayft.actors.state_machine.restore_parts import RestoreParts
from rayft.actors.storage.backup_file import load_backup
from rayft.actors.storage.snapshots import FORMATS, SnapshotMeta
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.index.upkeep import Saved
from rayft.graph.storage.snapshot import read_snapshot
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set_codec import decode as decode_write_set

__all__ = ["Replica", "Speculation"]


@dataclass(slots=True)
class Speculation:
    """A batch executed on the head and proposed; ``on_commit`` is the caller's own."""

    view: Root
    version: int
    ids: tuple[TransactionId, ...]
    payload: bytes
    on_commit: Any = None
    proposed_at: float = field(default=0.0)
    names: dict[bytes, bool] = field(default_factory=dict)  # as commands.Named


class Replica:
    """See the module. Not thread-safe; the roots it hands out may be read by any thread.

    ``newest_format``: up to which log entries are read (``formats.py``).
    """

    def __init__(self, newest_format: int = formats.NEWEST) -> None:
        self.newest_format = newest_format
        self.format = formats.OLDEST  # in force: what the entries may be that come next
        self.head = Root.empty()
        self.applied_index = 0
        self.applied_term = 0
        self.cluster_id = ""
        self.membership = b""  # of the last CONFIG entry that was applied, as it stood there
        self.outcomes = OutcomeTable()
        self.allocator: IdAllocator | None = None
        self.leading_term = 0  # the term in which this server may execute writes; 0: it may not
        self.version = 0  # counts speculations; tells explicit transactions what came after them
        self.view_version = 0
        self.pending: deque[Speculation] = deque()
        # What the entry applied last says about digests of the graph.
        self.check: DigestAsked | DigestAgreed | None = None
        self.restore_parts = RestoreParts()
        # What users have registered, by name; never changed in place.
        self.functions: Mapping[str, bytes] = {}
        self.users = Users()
        self.archived = LogArchived(0, 0)
        self.language = 5  # the default version of Cypher
        self._view: Root | None = None
        self._fragments: list[bytes] = []

    # ----------------------------------------------------------------- reading

    def view(self) -> Root:
        """The committed graph as of ``applied_index``; never changes afterwards."""
        if self._view is None:
            self._view = self.head.fork()
        return self._view

    @property
    def command_index(self) -> int:
        """The same graph is there as of this index, and no command is incomplete there."""
        return self.applied_index - len(self._fragments)

    # ----------------------------------------------------------------- the log

    def apply(self, entry: Entry) -> Speculation | None:
        """Apply one committed entry; the speculation that it completes, if it was ours."""
        assert entry.index == self.applied_index + 1
        self.applied_index = entry.index
        self.applied_term = entry.term
        self.check = None
        ours = bool(self.pending) and entry.term == self.leading_term
        if entry.kind is EntryKind.CONFIG:
            self.membership = entry.data
        elif entry.kind is EntryKind.NOOP:
            self._fragments.clear()  # what a lost leader left unfinished
            self.restore_parts.clear()
        elif entry.kind is EntryKind.FRAGMENT:
            # Kept even if ours: leadership may be lost before the command is complete.
            self._fragments.append(entry.data)
        elif ours:
            return self._complete(entry)
        else:
            payload, _ = log_commands.join([*self._fragments, entry.data])
            self._fragments.clear()
            self._apply_payload(payload, entry.index)
        return None

    def _complete(self, entry: Entry) -> Speculation:
        self._fragments.clear()
        speculation = self.pending.popleft()
        self._view = speculation.view
        self.view_version = speculation.version
        self.outcomes.record(speculation.ids, entry.index)
        for name, done in speculation.names.items():
            self.outcomes.names.record(Named(name, done), entry.index)
        if not speculation.ids:  # it may be something else than transactions
            command = log_commands.decode(speculation.payload, self.newest_format)
            self._take_note(command, entry.index, ours=True)
        return speculation

    def _apply_payload(self, payload: bytes, index: int) -> None:
        command = log_commands.decode(payload, self.newest_format)
        if not isinstance(command, Transactions):
            self._take_note(command, index)
            return
        if command.write_sets:
            self._view = None
        for encoded in command.write_sets:
            write_set = decode_write_set(encoded)
            self.head.apply(write_set)
            self.head.changes = self.head.changes.applied(write_set, encoded)
        self.outcomes.record(command.ids, index)
        for named in command.names:
            self.outcomes.names.record(named, index)

    def _take_note(self, command: Command, index: int, *, ours: bool = False) -> None:
        """What is no transaction; ``ours``: its graph is in the view already."""
        if isinstance(command, RestorePart):
            self.restore_parts.add(command)
        elif isinstance(command, RestoreEnded):
            if not ours:
                self.head = self._restored(command)
                self._view = None
            self.restore_parts.clear()
            self.outcomes.record([command.transaction], index)
        elif isinstance(command, FunctionChanged):
            others = {n: r for n, r in self.functions.items() if n != command.name}
            added = {command.name: command.registration} if command.registration else {}
            self.functions = {**others, **added}
            self.outcomes.record([command.transaction], index)
        elif isinstance(command, UsersChanged):
            self.users = self.users.changed(command.change, index)
            self.outcomes.record([command.transaction], index)
        elif isinstance(command, LanguageChanged):
            self.language = command.version
            self.outcomes.record([command.transaction], index)
        elif isinstance(command, RestoreDropped):
            self.restore_parts.clear()
        elif isinstance(command, LogArchived):
            self.archived = command
        elif isinstance(command, ClusterNamed):
            self.cluster_id = self.cluster_id or command.cluster_id
            self._raise_format(command.format)
        elif isinstance(command, FormatRaised):
            self._raise_format(command.format)
        elif isinstance(command, (DigestAsked, DigestAgreed)):
            self.check = command

    def _raise_format(self, format: int) -> None:
        if format > self.newest_format:
            raise Outdated(formats.outdated_text(self.newest_format, format))
        self.format = max(self.format, format)
        self.name_graph(self.cluster_id, format)

    def name_graph(self, cluster_id: str, format: int) -> None:
        """What an entry does to the graph that brings a format; a leader calls it beforehand."""
        if format >= formats.ELEMENT_IDS and cluster_id and not self.head.database:
            self.head.database = str(UUID(cluster_id))
            if not self.leading_term:
                self._view = None

    def _named(self, root: Root) -> Root:
        """The graph of a backup, with the UUID and the change log that it has here."""
        root.changes = self.head.changes.restored(root.changes)
        root.database = self.head.database and (root.database or self.head.database)
        return root

    def _restored(self, ended: RestoreEnded) -> Root:
        restore_parts = self.restore_parts
        if (ended.restore, ended.size) != (restore_parts.name, restore_parts.size):
            raise CorruptionError("a log entry is damaged: it ends a backup that is not here")
        return self._named(load_backup(restore_parts.parts))

    # ----------------------------------------------------------------- leading

    def lead(self, term: int) -> None:
        """From now on writes are executed here, in ``term``; everything before it is applied."""
        assert not self.pending
        self.leading_term = term
        self._view = self.head.fork()
        self.view_version = self.version
        self.allocator = IdAllocator(self.head.next_node_id, self.head.next_relationship_id)

    def follow(self) -> list[Speculation]:
        """Stop executing writes; the speculations that are dropped (their outcome is unknown)."""
        dropped = list(self.pending)
        if self.leading_term and dropped:
            self.pending.clear()
            self.head = self.view().fork()
        self.leading_term = 0
        self.allocator = None
        return dropped

    def speculate(
        self,
        payload: bytes,
        ids: tuple[TransactionId, ...],
        on_commit: Any,
        now: float,
        names: dict[bytes, bool] | None = None,
    ) -> Speculation:
        """What was executed on the head since the last call is one batch, to be proposed now."""
        assert self.leading_term
        self.version += 1
        view = self.head.fork()
        speculation = Speculation(view, self.version, ids, payload, on_commit, now, names or {})
        self.pending.append(speculation)
        return speculation

    def take_back(self, version: int) -> None:
        """The batch of ``version`` and all after it were not appended: undo them."""
        while self.pending and self.pending[-1].version >= version:
            self.pending.pop()
        last = self.pending[-1].view if self.pending else self.view()
        self.head = last.fork()

    def exchange(self, root: Root) -> None:
        """On the leader: from here on writes are executed on another graph."""
        assert self.allocator is not None
        self.head = self._named(root)
        # Ids that open transactions have are not given out again, should this be taken back.
        self.allocator.skip_to(root.next_node_id, root.next_relationship_id)

    def standing(self, name: bytes) -> bool | None:
        """What is settled about a client's transaction, pending or not: done, or never."""
        found = self.outcomes.names.find(name)
        if found is not None:
            return found[1]
        for speculation in self.pending:
            if name in speculation.names:
                return speculation.names[name]
        return None

    # ----------------------------------------------------------------- snapshots

    def capture(self) -> tuple[SnapshotMeta, Root] | None:
        """What a snapshot of this moment holds; ``None`` amid a large command, or a restore."""
        if self._fragments or self.restore_parts.name:
            return None
        meta = SnapshotMeta(
            self.applied_index,
            self.applied_term,
            self.cluster_id,
            self.outcomes.encode().hex(),
            format=FORMATS[self.format],
            membership=self.membership.hex(),
            functions={name: data.hex() for name, data in self.functions.items()},
            users=self.users.records(),
            log_format=self.format,
            database=self.head.database,
            archived=(self.archived.index, self.archived.time_ms),
            language=self.language,
        )
        return meta, self.view()

    def load(self, meta: SnapshotMeta, stream: Iterable[bytes], saved: Saved | None = None) -> None:
        """Take the state in a snapshot's file; ``saved`` finds saved graphs of neighbours.

        Raises ``DirectoryRefused`` or ``CorruptionError``, and nothing was changed, if it is
        damaged.
        """
        self.restore(meta, load_root(stream, saved))

    def restore(self, meta: SnapshotMeta, root: Root) -> None:
        """Take a snapshot's state in place of one's own."""
        assert not self.leading_term
        self.head = root
        root.database = meta.database
        self._view = None
        self._fragments.clear()
        self.restore_parts.clear()
        self.applied_index = meta.index
        self.applied_term = meta.term
        self.cluster_id = meta.cluster_id
        self.format = meta.log_format
        self.membership = bytes.fromhex(meta.membership)
        self.outcomes = OutcomeTable.decode(bytes.fromhex(meta.outcomes))
        self.functions = {name: bytes.fromhex(data) for name, data in meta.functions.items()}
        self.users = Users.of(meta.users)
        self.archived = LogArchived(*meta.archived)
        self.language = meta.language


def load_root(stream: Any, saved: Saved | None = None) -> Root:
    """The graph in a snapshot's stream; ``saved`` finds saved graphs of neighbours."""
    return read_snapshot(stream, saved)
