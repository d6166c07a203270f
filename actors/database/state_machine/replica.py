"""Holds a server's copy of the replicated state, and applies log entries to it.

The class does not know where its input comes from: it applies log entries one at a time and in
order, and produces graph roots. One thread owns it. It applies transactions itself, and other
commands by the table in ``entry_handlers.py``.

Each graph is in a ``ServerDatabase``. On the leader, a batch of writes gives its databases new
heads, is proposed, and becomes a *speculation*: their roots after the batch, waiting for its entry.
When the entry comes back committed, those roots are the new views, and nothing is applied twice.
When leadership is lost the speculations are dropped and the heads go back to the views. If some of
their entries are committed after all, they arrive through the log like anybody else's.

A graph has a UUID, which element ids show. It stays with the data: a snapshot, a backup and a
recovered cluster keep it. Since log format 3 (``formats.ELEMENT_IDS``), the first database's UUID
is the id of its original cluster. All servers assign it at the same log entry.

A *head* is a database's newest graph, and a *view* its committed one. ``ours`` says that this
server has proposed the entry as the leader. The *past* is a database's time-travel history, and a
branch's *assignments* are the values that its commits have set (``past/branch_assignments.py``).
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import repeat
from typing import Any
from uuid import UUID

from msgspec import Struct, convert, structs, to_builtins

from rayft.actors.base import formats
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.base.errors import Outdated
from rayft.actors.database.auth.identities import moved_homes
from rayft.actors.database.auth.users import Users
from rayft.actors.database.databases.catalog import FIRST_GROUP, NO_GROUPS
from rayft.actors.database.databases.directory import (
    FIRST,
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
)
from rayft.actors.database.databases.standby_reports import Reports, StandbyReport
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.older_branches import note_deletions, watched_names
from rayft.actors.database.groups.copies import SharedState, versioned_catalog
from rayft.actors.database.jobs.records import Jobs
from rayft.actors.database.moves.protocol import Transit
from rayft.actors.database.past.authors import authors_by_database
from rayft.actors.database.state_machine import job_entries, log_commands
from rayft.actors.database.state_machine.commit.staging import StagedBytes
from rayft.actors.database.state_machine.entry_handlers import HANDLERS, transaction_of
from rayft.actors.database.state_machine.failed_entry import database_names, databases_of
from rayft.actors.database.state_machine.log_commands import (
    NOBODY,
    Command,
    DigestAgreed,
    DigestAsked,
    LogArchived,
    Named,
    TransactionId,
    Transactions,
)
from rayft.actors.database.state_machine.moving.arrivals import Arrivals
from rayft.actors.database.state_machine.outcomes import OutcomeTable
from rayft.actors.database.state_machine.pending_write_sets import PendingWriteSets, apply_logged
from rayft.actors.database.state_machine.restoring.restore_entries import adopted
from rayft.actors.database.state_machine.restoring.restore_parts import RestoreParts
from rayft.actors.database.storage.damage import DamageError, Keeper
from rayft.actors.database.storage.roots import Roots
from rayft.actors.database.storage.snapshots import SnapshotMeta
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import Role, SoftState
from rayft.actors.upgrade.migrations import with_directory
from rayft.actors.upgrade.state import Upgrade
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root
from rayft.graph.storage.writes.packed_changes import decode_logged


class Speculation(Struct):
    """A command that the leader has executed on the head and proposed, until it commits."""

    # The new root and version of each database that the command has written.
    views: dict[ServerDatabase, tuple[Root, int]]
    version: int  # rises with every speculation
    payload: bytes
    proposed_at: float
    answers: Sequence[Any]  # see ``commit/entry.py``
    ids: Sequence[TransactionId]
    # The idempotency keys settled: True if committed, False if ruled out.
    keys: Mapping[bytes, bool]


class Replica:
    """A server's replicated state. One thread owns it; any may read the roots it hands out.

    ``newest_format`` is the newest format of log entries that it reads (``formats.py``).
    """

    loads_graphs = True  # whether ``restore`` uses a snapshot's roots
    has_branches = True  # false where a log is replayed on a backup, which may lack them

    def __init__(self, newest_format: int = formats.NEWEST, keeper: Keeper | None = None) -> None:
        keeper = keeper or Keeper()
        self.newest_format = newest_format
        self.format = formats.OLDEST  # the format in force for the next entries
        self.upgrade = Upgrade()
        self.databases = Databases(keeper.error_of, self.upgrade)
        self.pasts = self.databases.pasts
        self.applied_index = 0
        self.applied_term = 0
        self.membership = b""  # the encoded membership of the last applied CONFIG entry
        self.outcomes = OutcomeTable()
        self.soft_state = SoftState(Role.FOLLOWER, 0, 0)  # who leads, as far as is known here
        self.leading_term = 0  # the term in which this server may execute writes; 0: it may not
        self.pending: deque[Speculation] = deque()
        self.version = 0  # the version of the newest speculation
        # The digest command in the last applied entry, if it had one.
        self.digest_command: DigestAsked | DigestAgreed | None = None
        self.restore_parts: RestoreParts = RestoreParts(keeper.offer)
        self.arrivals: Arrivals = Arrivals()
        self.staged: StagedBytes = StagedBytes()
        # Users' registered functions by name; never changed in place.
        self.functions: Mapping[str, bytes] = {}
        self.users = Users()
        self.archived = LogArchived(0, 0)
        self.standby: Reports = {}  # never changed in place
        self.jobs: Jobs = {}
        # The databases that this leader has used in its term.
        self._led: dict[ServerDatabase, None] = {}
        self._restored_at = 0  # the index of the snapshot that this replica was restored from
        # The log index of each database's last write after ``_restored_at``.
        self._written_at: dict[int, int] = {}
        self.last_write_index = 0  # the index of the last write to any graph, even a dropped one
        self._fragments: list[bytes] = []
        # Write sets of entries up to this index may be buffered and applied together. The caller
        # promises to read no graph before this index is applied, except directly after a command
        # that is not a transaction.
        self.gathers_until = 0
        self._applying: tuple[int, ...] = ()  # the numbers of the databases that are being changed
        self._gathered = PendingWriteSets()
        self._listener: Callable[[], None] | None = None
        self.time_ms = 0  # when the command that is being applied was proposed
        self._first_entry = b""  # the first entry of that command, while it is applied
        self.command_after: int = 0  # the index before the current command's first entry

    @property
    def cluster_id(self) -> str:
        return self.databases.cluster_id

    @cluster_id.setter
    def cluster_id(self, cluster_id: str) -> None:
        self.databases.cluster_id = cluster_id

    @property
    def past_has_triggers(self) -> bool:
        """Whether past states recorded from now on include the pending runs of triggers."""
        return self.format >= formats.KEPT_TRIGGER_RUNS

    @property
    def logs_branch_assignments(self) -> bool:
        """Whether every leader logs them. Until then, only those of a leader's own term count."""
        return self.format >= formats.BRANCH_ASSIGNMENTS

    # ----------------------------------------------------------------- reading

    @property
    def database(self) -> ServerDatabase:
        """The default database."""
        return self.databases.default

    @property
    def shared(self) -> SharedState:
        """This group's version of the state that all groups share."""
        return SharedState(self.users, self.databases.directory, self.functions)

    @property
    def users_index(self) -> int:
        """The index of the first group's log up to which all logins are known."""
        directory = self.databases.directory
        return self.applied_index if directory.group == FIRST_GROUP else directory.catalog.version

    def committed_view(self, database: ServerDatabase) -> View:
        """A database's graph as of ``applied_index``."""
        self.take_lead(database)
        return View(
            database.view(),
            self.applied_index,
            self.leading_term,
            database.view_version,
            database.ids,
            self.parent_view(database),
        )

    def parent_view(self, database: ServerDatabase) -> View | None:
        """The committed graph of a branch's parent, unless it is damaged or this server leads."""
        if database.parent is not None and not self.leading_term:
            with suppress(DamageError):
                return View(database.parent.view(), self.unchanged_since(database.parent))
        return None

    def unchanged_since(self, database: ServerDatabase) -> int:
        """A log index after which a database has not been written.

        A write raises this index before it publishes its new view.
        """
        return self._written_at.get(database.record.number, self._restored_at)

    def view_if_unchanged(self, database: ServerDatabase, index: int) -> View | None:
        """A database's committed view, if it has not been written since an applied index."""
        self._apply_gathered()
        return self.committed_view(database) if self.unchanged_since(database) <= index else None

    def listen(self, listener: Callable[[], None] | None) -> None:
        """Set the function to call after each applied entry; None removes it."""
        self._listener = listener

    def numbered(self, number: int) -> ServerDatabase:
        database = self.databases.get(number)
        if database is None:
            raise GraphError(f"this server has no database with the number {number}")
        return database

    @property
    def command_index(self) -> int:
        """The newest applied index that is not in the middle of a fragmented command."""
        return self.applied_index - len(self._fragments)

    @property
    def whole_index(self) -> int:
        """The newest applied index that is not inside a fragmented command or a staged write."""
        return self.staged.after if self.staged.size else self.command_index

    # ----------------------------------------------------------------- the log

    def apply(self, entry: Entry) -> Speculation | None:
        """Apply one committed entry. If it completes this leader's own proposal, return that."""
        assert entry.index == self.applied_index + 1
        self.applied_index = entry.index
        self.applied_term = entry.term
        self.digest_command = None
        self._applying = ()
        self._first_entry = self._fragments[0] if self._fragments else entry.data
        speculation = self._apply_by_kind(entry)
        self._first_entry = b""
        if entry.index >= self.gathers_until or self._gathered.is_full:
            self._apply_gathered()
        if self._listener is not None:
            self._listener()
        return speculation

    def failed_databases(self) -> str:
        """After ``apply`` has raised an error, name the databases that it was changing."""
        return database_names(self._applying, self.databases.directory)

    def _apply_by_kind(self, entry: Entry) -> Speculation | None:
        """Act on one entry according to its kind. Returns the own proposal that it completes."""
        ours = bool(self.pending) and entry.term == self.leading_term
        if entry.kind is EntryKind.CONFIG:
            self.membership = entry.data
        elif entry.kind is EntryKind.NOOP:
            self._apply_gathered()  # this server may lead from here on
            self._fragments.clear()  # discard a lost leader's unfinished command
            self.staged.clear()
            self.restore_parts.clear()
            if not self.logs_branch_assignments:
                self.pasts.branches.forget_unsaved()
        elif entry.kind is EntryKind.FRAGMENT:
            # Keep even this leader's own fragments: it may be deposed before the command ends.
            self._fragments.append(entry.data)
        elif ours:
            return self._commit_own_proposal(entry)
        else:
            payload, self.time_ms = log_commands.join([*self._fragments, entry.data])
            self._end_fragments()
            self._apply_payload(payload, entry.index)
        return None

    def _end_fragments(self) -> None:
        """Note where the command that has just ended began, and forget its fragments."""
        self.command_after = self.command_index - 1
        self._fragments.clear()

    def _commit_own_proposal(self, entry: Entry) -> Speculation:
        """Commit this leader's oldest proposal: its roots become the views."""
        self.time_ms = log_commands.time_of(self._first_entry)
        self._end_fragments()
        speculation = self.pending.popleft()
        for database, (root, version) in speculation.views.items():
            self._note_write(database, root)
            database.set_view(root, version, entry.index, entry.term)
            self.databases.written(database, root)
        self.outcomes.record(speculation.ids, entry.index)
        for name, done in speculation.keys.items():
            self.outcomes.names.record(Named(name, done), entry.index)
        if not speculation.ids:  # the entry may hold a command other than transactions
            command = log_commands.decode(speculation.payload, self.newest_format)
            self._apply_command(command, entry.index, ours=True)
        elif any(one.keeps_read_dependencies for one in speculation.views):
            command = self._decode(speculation.payload)
            assert isinstance(command, Transactions), "only a batch has ids"
            self.record_past(command.write_sets, command.databases or repeat(0), ours=True)
            self.pasts.branches.add(command.write_sets, command.databases)
        elif self.staged.size and log_commands.is_staged_transactions(speculation.payload):
            self.staged.clear()
        return speculation

    def _decode(self, payload: bytes) -> Command:
        """Decode a command. If its first write set was logged ahead in parts, insert that."""
        command = log_commands.decode(payload, self.newest_format)
        if isinstance(command, Transactions) and command.staged_bytes:
            write_sets = (self.staged.take(command.staged_bytes), *command.write_sets[1:])
            return structs.replace(command, write_sets=write_sets)
        return command

    def _apply_payload(self, payload: bytes, index: int) -> None:
        """Apply a command that this server has not executed already as the leader."""
        command = self._decode(payload)
        if not isinstance(command, Transactions):
            self._apply_gathered()
            self._apply_command(command, index)
            return
        numbers = command.databases or repeat(0)
        for number, encoded in _by_number(command.write_sets, numbers).items():
            if self.has_branches or self.databases.get(number) is not None:
                self._gathered.add(database := self.numbered(number), encoded)
                if watched_names(self.databases, self.users, database):
                    self._apply_gathered()  # the state before each deletion is needed
        if self.pasts and any(map(self.pasts.get, command.databases or (0,))):
            self._apply_gathered()
            self.record_past(command.write_sets, numbers)
        self.pasts.branches.add(command.write_sets, command.databases)
        self.outcomes.record(command.ids, index)
        for named in command.names:
            self.outcomes.names.record(named, index)

    def authors(self) -> Mapping[int, bytes]:
        """The encoded authors of the command that is being applied, by database number."""
        return authors_by_database(log_commands.authors_of(self._first_entry))

    def record_past(
        self, write_sets: Sequence[bytes], numbers: Iterable[int], *, ours: bool = False
    ) -> None:
        """Add an entry's applied write sets to the retained history of their databases."""
        authors = self.authors()
        for number, own in _by_number(write_sets, numbers).items():
            if (past := self.pasts.to_change(number)) is not None:
                self._applying = (number,)
                database = self.numbered(number)
                # On a follower, ``view()`` would have to fork the head.
                root = database.view() if ours else database.head
                past.record(
                    self.applied_index,
                    self.time_ms,
                    own,
                    root,
                    with_triggers=self.past_has_triggers,
                    authors=authors.get(number, b""),
                )

    def _apply_gathered(self) -> None:
        """Apply the write sets that were buffered (see ``gathers_until``)."""
        for database, write_sets in self._gathered.take():
            self.apply_write_sets(database, write_sets)

    def apply_write_sets(self, database: ServerDatabase, write_sets: Sequence[bytes]) -> None:
        """Apply logged write sets to a database, or suspend it if they meet damaged data."""
        self._applying = (database.record.number,)
        if not database.is_suspended:
            try:
                root = database.head
                if watched_names(self.databases, self.users, database):
                    database.view()  # keeps the state before, for ``_note_write``
                with self.upgrade.decoding(self.format):
                    apply_logged(root, write_sets)
                self.show_head(database)
                return
            except DamageError:
                self.databases.suspend(database)
        # The database is suspended. A branch's parent must still not reuse the ids that it takes.
        self._note_write(database, None)
        if database.parent is not None:
            for encoded in write_sets:
                database.skip(decode_logged(encoded))

    @contextmanager
    def unless_damaged(self, database: ServerDatabase) -> Iterator[None]:
        """Suspend ``database`` if the ``with`` body hits a damaged block, and swallow the error.

        The rest of the log entry is still applied.
        """
        try:
            yield
        except DamageError:
            self.databases.suspend(database)

    def _note_write(self, database: ServerDatabase, root: Root | None) -> None:
        """Call this before ``root`` becomes a database's view. It is None for a damaged one."""
        if names := watched_names(self.databases, self.users, database):
            note_deletions(self.databases, database, root, names)
        self._written_at[database.record.number] = self.last_write_index = self.applied_index

    def show_head(self, database: ServerDatabase) -> None:
        """Make a database's head its committed graph, after an entry of another leader."""
        self._note_write(database, database.head)
        database.set_view_to_head()
        self.databases.written(database, database.head)

    def _apply_command(self, command: Command, index: int, *, ours: bool = False) -> None:
        """Apply a command that is not a transaction. ``ours``: this leader has proposed it."""
        self._applying = databases_of(command)
        before = self.shared
        HANDLERS[type(command)](self, command, ours)
        if (who := transaction_of(command)) != NOBODY:
            self.outcomes.record([who], index)
        self._version_shared_state(before, index)

    def _version_shared_state(self, before: SharedState, index: int) -> None:
        """Give the shared state a new version, if a command of the first group has changed it."""
        directory = self.databases.directory
        if directory.group != FIRST_GROUP or directory.catalog == NO_GROUPS:
            return
        if (catalog := versioned_catalog(before, self.shared, index, self.cluster_id)) is not None:
            self.databases.change(DirectoryChange(catalog=catalog))

    def _without_missing_branches(self, change: DirectoryChange) -> DirectoryChange:
        stored = tuple(record for record in change.stored if not record.is_branch)
        dropped = tuple(filter(self.databases.directory.numbered, change.dropped))
        return structs.replace(change, stored=stored, dropped=dropped)

    def change_databases(self, change: DirectoryChange) -> None:
        """Apply a change of the database directory, and begin or end histories to match."""
        if not self.has_branches:
            change = self._without_missing_branches(change)
        for number in change.dropped:
            self.forget_database(number)
        self.note_replaced(change.stored)  # a database may be new, or a branch that was reset

        def origin() -> Root | None:
            if not change.as_of or change.stored[0].parent is None:
                return None
            parent = self.numbered(change.stored[0].parent)
            return self.pasts.root_at(parent.record, change.as_of, parent.view())

        if self.format >= formats.IDENTITIES:
            self.users = moved_homes(self.users, self.databases.directory, change)
        new = [record for record in change.stored if self.databases.get(record.number) is None]
        self.databases.change(change, origin)
        for record in new:
            if record.parent is not None and (branch := self.databases.get(record.number)):
                self._begin_assignments(branch)
                self.upgrade.record_copied(
                    self.databases, branch, record.parent, change.as_of or None
                )
        for record in change.stored:
            if not record.past_seconds or self.pasts.get(record.number) is None:
                self.begin_past(record.number)

    def forget_database(self, number: int) -> None:
        """Discard what is kept about a database that is about to be dropped or to move away."""
        if (database := self.databases.get(number)) is not None:
            self._led.pop(database, None)
        self._written_at.pop(number, None)
        self.pasts.end(number)
        self.pasts.branches.replace(number, None)

    def note_replaced(self, records: Iterable[DatabaseRecord]) -> None:
        """Record that the current entry gives these databases other graphs."""
        self._written_at |= {record.number: self.applied_index for record in records}

    def begin_past(self, number: int, authors: bytes = b"") -> None:
        """Erase a database's history. If retention is on, restart it from the committed graph."""
        self.pasts.end(number)
        database = self.databases.get(number)
        if database is not None and database.record.past_seconds:
            with self.unless_damaged(database):
                self.pasts.begin(
                    number,
                    self.applied_index,
                    self.time_ms,
                    database.view(),
                    with_triggers=self.past_has_triggers,
                    authors=authors,
                )
            if number in self.upgrade.unmigrated:
                self.upgrade.record_unmigrated(self.databases, [database])
        if database is not None and database.parent is None:
            for record in self.databases.directory.branches_of(database.record):
                if (branch := self.databases.get(record.number)) is not None:
                    self._begin_assignments(branch)

    def _begin_assignments(self, branch: ServerDatabase) -> None:
        """Begin the record of a branch's commits anew, if it is needed and will be complete."""
        is_complete = self.logs_branch_assignments or self.leading_term
        if branch.parent_keeps_past and is_complete and not branch.is_suspended:
            self.pasts.branches.begin(branch.record.number)
        else:
            self.pasts.branches.replace(branch.record.number, None)

    def _begin_missing_assignments(self) -> None:
        """Record the commits of older branches from now on. Earlier ones saw no later state."""
        directory = self.databases.directory
        for record in directory.branches:
            past = None if record.parent is None else self.pasts.get(record.parent)
            is_served = (branch := self.databases.get(record.number)) and not branch.is_suspended
            if past is not None and is_served and record.number not in self.pasts.branches:
                latest = past.bookmark(past.latest.log_index, directory.group)
                self.pasts.branches.begin(record.number, unknown_until=latest)

    def begin_pasts(self) -> None:
        """Restart every database's history at ``applied_index``, for a log replay on a backup."""
        for record in self.databases.directory:
            self.begin_past(record.number)

    def raise_format(self, format: int) -> None:
        """Put ``format`` in force, unless a newer one is. Raises ``Outdated``."""
        if format > self.newest_format:
            raise Outdated(formats.outdated_text(self.newest_format, format))
        if self.format < formats.DATABASES <= format and self.database.view().node_count:
            self.databases.change(DirectoryChange(inherited=True))
        if self.format < formats.READ_DEPENDENCIES <= format:
            self.pasts.mark_read_dependencies_unrecorded()
        if self.format < formats.BRANCH_ASSIGNMENTS <= format:
            self._begin_missing_assignments()
        self.format = max(self.format, format)
        self.name_graph(self.cluster_id, format)

    def name_graph(self, cluster_id: str, format: int) -> list[ServerDatabase]:
        """Give the first database its UUID, if it has none and ``format`` has element ids.

        Returns a list with that database if it was changed, and an empty list otherwise.

        A leader calls this before proposing.
        """
        first = self.databases.get(FIRST.number)
        if format < formats.ELEMENT_IDS or not cluster_id or first is None:
            return []
        if first.record.uuid or first.head.database:
            return []
        first.head.database = str(UUID(cluster_id))
        if not self.leading_term:
            self.show_head(first)
        return [first]

    # ----------------------------------------------------------------- leading

    @confined_to(MACHINE)
    def lead(self, term: int) -> None:
        """Start executing writes as the leader of ``term``. All earlier entries must be applied."""
        assert not self.pending
        self.leading_term = term
        self.take_lead(self.databases.system)
        with suppress(DamageError):
            self.take_lead(self.database)

    def take_lead(self, database: ServerDatabase) -> None:
        """Prepare a database for a leader's requests, at its first use in the term."""
        if database.ids is None and self.leading_term and not database.dropped:
            if database.parent is not None:
                self.take_lead(database.parent)
            database.lead(self.applied_index, self.leading_term)
            self._led[database] = None

    def leads_in(self, term: int) -> bool:
        """Whether this server may execute a request that was sent to the leader of ``term``."""
        return term == self.leading_term != 0

    @confined_to(MACHINE)
    def follow(self) -> list[Speculation]:
        """Stop leading, and return the dropped uncommitted proposals, whose outcome is unknown."""
        dropped = list(self.pending)
        self.pending = deque()
        self.leading_term = 0
        for database in self._led:
            database.follow()
        self._led = {}
        return dropped

    @confined_to(MACHINE)
    def speculate(
        self,
        payload: bytes,
        now: float,
        answers: Sequence[Any] = (),
        ids: Sequence[TransactionId] = (),
        keys: Mapping[bytes, bool] | None = None,
        written: Iterable[ServerDatabase] = (),
    ) -> int:
        """Record a proposed command until it commits, and return its version.

        The record has forks of the ``written`` databases' heads, which become their views at
        commit.
        """
        assert self.leading_term
        views = {database: database.propose() for database in written}
        self.version += 1
        self.pending.append(
            Speculation(views, self.version, payload, now, answers, ids, keys or {})
        )
        return self.version

    def is_pending(self, version: int) -> bool:
        return any(speculation.version == version for speculation in self.pending)

    def is_settled(self, version: int) -> bool:
        """Whether the proposal ``version`` and all earlier ones are committed or undone."""
        return not self.pending or self.pending[0].version > version

    @confined_to(MACHINE)
    def take_back(self, version: int) -> list[Speculation]:
        """Undo the uncommitted proposal ``version`` and all later ones, and return them."""
        undone = [speculation for speculation in self.pending if speculation.version >= version]
        for _ in undone:
            self.pending.pop()
        for database in {database for speculation in undone for database in speculation.views}:
            last = next((one for one in reversed(self.pending) if database in one.views), None)
            root = database.view() if last is None else last.views[database][0]
            database.undo_to(root)
            # The conflict log still has the keys of the undone versions. Advance the version of the
            # newest remaining graph past them, so that new transactions do not conflict with them.
            if last is None:
                database.set_view(root, database.version, self.applied_index, self.leading_term)
            else:
                last.views[database] = root, database.version
        return undone

    @confined_to(MACHINE)
    def exchange(self, database: ServerDatabase, root: Root) -> None:
        """On the leader, replace a database's whole graph with ``root``, as a restore does.

        Later writes build on the new graph, and open transactions will conflict.
        """
        self.take_lead(database)
        assert database.ids is not None
        self.databases.exchange_count += 1
        database.head = adopted(root, database)
        database.exchanged_version = database.version + 1
        database.conflicts.forget(database.exchanged_version)
        # Only move the id allocator forward. If the exchange is undone, ids that open transactions
        # hold must not be allocated again.
        database.ids.skip_to(root.next_node_id, root.next_relationship_id)

    def key_outcome(self, key: bytes) -> bool | None:
        """Whether an idempotency key is committed (True), ruled out (False) or unused (None).

        Proposals that are not committed yet count too.
        """
        if (found := self.outcomes.names.find(key)) is not None:
            return found[1]
        return next((s.keys[key] for s in self.pending if key in s.keys), None)

    # ----------------------------------------------------------------- snapshots

    @property
    def may_be_saved(self) -> bool:
        """Whether a server may take a snapshot now.

        A server that joins the cluster of an earlier release is refused, and never hears of a
        leader. It must leave its directory as that release can open it.
        """
        if self.format >= formats.OLDEST_PEER:
            return True
        return bool(self.soft_state.leader) and self.format >= formats.DATABASES

    def capture(self) -> tuple[SnapshotMeta, Roots] | None:
        """The metadata and roots for a snapshot of the current state, or None if none is possible.

        No snapshot is possible in the middle of a command that spans several entries, or while a
        backup image is being uploaded.
        """
        if self.whole_index < self.applied_index or self.restore_parts.parts:
            return None
        self.pasts.give_up_damaged(self._written_at)
        self.pasts.save()
        if self.logs_branch_assignments:
            self.pasts.branches.save()
        default = self.databases.directory.default
        meta = SnapshotMeta(
            self.applied_index,
            self.applied_term,
            self.cluster_id,
            self.outcomes.to_text(),
            membership=self.membership.hex(),
            functions={name: data.hex() for name, data in self.functions.items()},
            users=self.users.records(),
            roles=self.users.role_records(),
            log_format=self.format,
            database=default.uuid,
            archived=(self.archived.index, self.archived.time_ms),
            language=default.language,
            databases=self._directory_pages(),
        )
        return meta, self.arrivals.added_to(self.restore_parts.added_to(self.databases.roots()))

    def _directory_pages(self) -> Sequence[Mapping[Any, Any]]:
        """The database metadata for a snapshot, as a list of pages.

        The first page has branch ids, suspended databases, standby reports and the like. The others
        are the pages of the database directory.
        """
        first: dict[str, Any] = {"ids": self.databases.branch_ids()}
        if self.databases.suspended:
            first["suspended"] = sorted(self.databases.suspended)
        first |= self.upgrade.stored(self.format)
        if self.pasts.lost:
            first["lost_pasts"] = sorted(self.pasts.lost)
        # Copy the keys, because a reading thread may open a graph meanwhile.
        if backlogged := list(self.databases.backlogged):
            first["backlogged"] = sorted(one.record.number for one in backlogged)
        if self.databases.transit is not None:
            first["transit"] = to_builtins(self.databases.transit)
        if self.standby:
            first["standby"] = to_builtins(self.standby)
        if self.jobs or self.standby or self.archived.index:
            first["jobs"] = to_builtins(list(self.jobs.values()))
        return [first, *self.databases.directory.pages()]

    def restore(self, meta: SnapshotMeta, roots: Roots) -> None:
        """Replace this replica's state by that of a snapshot."""
        assert not self.leading_term
        meta, roots = with_directory(meta, roots)
        first, *pages = meta.databases
        directory = DatabaseDirectory.of_pages(pages)
        self.databases.restore(directory, roots, first["ids"], first.get("suspended", ()))
        backlogged = map(self.databases.get, first.get("backlogged", ()))
        self.databases.backlogged.update(dict.fromkeys(filter(None, backlogged)))
        self.pasts.restore(self.databases.directory, first.get("lost_pasts", ()))
        self.upgrade.restore(self, meta)
        self._fragments.clear()
        self.staged.clear()
        self.restore_parts.restore(roots)
        self.arrivals.restore(roots)
        transit = first.get("transit")
        self.databases.transit = transit and convert(transit, Transit)
        self.applied_index = self._restored_at = self.last_write_index = meta.index
        self._written_at = {}
        self.applied_term = meta.term
        self.cluster_id = meta.cluster_id
        self.format = meta.log_format
        self.membership = bytes.fromhex(meta.membership)
        self.outcomes = OutcomeTable.from_text(meta.outcomes)
        self.functions = {name: bytes.fromhex(data) for name, data in meta.functions.items()}
        self.users = Users.of(meta.users, meta.roles)
        self.archived = LogArchived(*meta.archived)
        self.standby = convert(first.get("standby", {}), dict[str, StandbyReport])
        job_entries.restore_jobs(self, first.get("jobs"))


def _by_number(write_sets: Sequence[bytes], numbers: Iterable[int]) -> dict[int, list[bytes]]:
    """Group a log entry's write sets by database number, keeping their order."""
    by_number: dict[int, list[bytes]] = {}
    for encoded, number in zip(write_sets, numbers, strict=False):
        by_number.setdefault(number, []).append(encoded)
    return by_number
