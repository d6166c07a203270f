"""Validates the writes of one log entry, and applies them to the *head*, the leader's graph.

A statement, a transaction, a long write, a merge and the changes of a followed database all hand in
a ``Write``. The pipeline keeps these invariants:

1. The head changes only in ``finish``, which the caller follows with the entry's proposal. So the
   head equals the committed view plus the proposed entries, and nothing is ever undone here.
2. Every check that could refuse a write runs before it is *entered*: added to the log entry.
   Followers refuse nothing.
3. The keys of an entered write are in the conflict log before anybody else can lock them, and every
   long write has either recorded that write or is restarted.

Small write sets of transactions are deferred, and then applied together as one write set, as
followers apply them. Any other write brings a fork to which it is already applied, or gets one
here.

A *long write* is a slow write that runs in the background on a fork (``long_writes.py``). A *claim*
is a value that a write takes under a uniqueness constraint. The *past* is a database's time-travel
history. ``database.version + 1`` is the version recorded for the writes of this entry.

The writer makes one ``CommitPipeline`` for each database in a batch, calls ``commit`` for each
write, and then ``finish``. A *fork* is a copy-on-write copy of a graph (a ``Root``). A write is
*blind* if it stores a graph algorithm's results in node properties.
"""

from collections.abc import Callable, Sequence
from itertools import chain
from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.actors.base import formats, limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.databases.quota import check_names
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.isolation.conflicts import write_conflict
from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.actors.database.execution.isolation.missed_writes import MissedWrites
from rayft.actors.database.execution.scheduler import InlineTimeout
from rayft.actors.database.state_machine.capacity_watch import CapacityWatch
from rayft.actors.database.state_machine.commit.cdc import Capture
from rayft.actors.database.state_machine.commit.entry import DraftEntry
from rayft.actors.database.state_machine.commit.long_writes import LongWrites
from rayft.actors.database.state_machine.commit.write import Write, WritePart
from rayft.actors.database.state_machine.pending_write_sets import apply_logged, is_small_capture
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.errors import ErrorText, GraphError, LimitError
from rayft.graph.gds.writing import is_blind
from rayft.graph.storage.capture.change_capture import changes_ends, shows_ends
from rayft.graph.storage.cdc.change_log import OFF
from rayft.graph.storage.import_checkpoints import CHECKPOINT_KEYS
from rayft.graph.storage.read_dependencies import Match, ReadDependency
from rayft.graph.storage.sources import NOT_UPGRADED
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import Step, WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.conflict_keys import hashed
from rayft.graph.storage.writes.constraints import Claims
from rayft.graph.storage.writes.graph_type_checks import removes_labels
from rayft.graph.storage.writes.packed_changes import is_packed, pack
from rayft.graph.storage.writes.validate import check_outcome

if TYPE_CHECKING:
    from rayft.graph.branches import assignments
else:
    assignments = LazyModule("rayft.graph.branches.assignments")


class BlockedByLongWrite(Exception):  # a signal to submit the write again later
    """A write would change data that a long write reads, and must wait until that write ends."""


class Locked(Exception):  # a signal to submit the write again later
    """A write must wait for the locks on its ``keys``.

    If it waits for the guards of a retrying transaction (``isolation/locks.py``), ``held_up`` has
    its write sets.
    """

    def __init__(self, keys: KeySet, held_up: Sequence[WriteSet] = ()) -> None:
        self.keys = keys
        self.held_up = held_up


class BatchLost(BaseException):
    """A batch's graph cannot be rebuilt. Nothing catches this error, so the server restarts."""


@confined_to(MACHINE)
class CommitPipeline:
    """Validates and applies one log entry's writes to one database."""

    def __init__(
        self,
        database: ServerDatabase,
        entry: DraftEntry,
        capture: Capture,
        room: CapacityWatch,
        long_writes: LongWrites,
        would_stage: Callable[[ServerDatabase, int], bool],
        log_format: int,
    ) -> None:
        self.database = database
        self.entered = entry.written.setdefault(database, [])  # the write sets for the log
        # The head, or a fork of it with all accepted writes except the ``_unapplied`` ones.
        # Unapplied writes change no schema, trigger or setting, so these are always current here.
        self.base = database.head
        # The requests whose write sets are at the end of ``entered``, but not yet in ``base``.
        self._unapplied: list[RequestContext] = []
        self._steps: list[Step] = []  # the steps of the unapplied writes
        self._claimed: set[bytes] = set()  # the unique keys that the unapplied writes take
        self._unlogged: list[WritePart] = []  # those unapplied writes that have before-images
        self._changes_ends = False  # whether ``changes_ends`` holds for any of those
        self.entry = entry
        self._capture = capture
        self._room = room
        self.long_writes = long_writes
        self._would_stage = would_stage
        self._read_dependencies: list[ReadDependency] = []  # of the transactions that commit
        self._log_format = log_format
        self._branch_writes: list[WriteSet] = []  # those whose cells the parent's past will need

    def newest(self) -> Root:
        """The graph with all accepted writes. It is read-only, and valid until the next write.

        As a side effect, this applies the deferred writes, and withdraws any that fail.
        """
        if self._unapplied:
            authors = self._unapplied
            whole = WriteSet(self._steps, [], is_checked=True)
            unlogged = self._unlogged
            self._unapplied = []
            self._steps = []
            self._claimed = set()
            self._unlogged = []
            self._changes_ends = False
            if self.base is self.database.head:
                self.base = self.base.fork()
            try:
                self.base.apply(whole)
            except Exception:
                self._drop_unappliable(authors)
            else:
                for part in unlogged:
                    self.base.changes = self.base.changes.applied(part.write_set, part.encoded)
        return self.base

    def _drop_unappliable(self, authors: list[RequestContext]) -> None:
        """Rebuild the graph after the deferred writes of ``authors`` failed to apply together.

        They are applied one by one, and each that hits damaged data or a bug is withdrawn.

        Nothing has read their changes yet, and they do not depend on one another.
        """
        entered = self.entered
        deferred = self.entered[-len(authors) :]
        del entered[-len(authors) :]
        # The long writes have already recorded write sets that may now be withdrawn.
        self.long_writes.restart(self.database)
        self.database.missed = None
        self.database.conflicts.recent.forget(self.database.version + 1)
        try:
            base = self.database.head.fork()
            apply_logged(base, entered)
        except Exception as error:
            raise BatchLost(f"a write to '{self.database.name}' has failed half-way") from error
        for author, encoded in zip(authors, deferred, strict=True):
            try:
                fork = base.fork()
                apply_logged(fork, [encoded])
            except Exception as error:
                self.entry.withdraw(author, error)
            else:
                base = fork
                entered.append(encoded)
        self.base = base

    def take_read_dependencies(self, context: RequestContext) -> None:
        """Move a committing transaction's read dependencies into the log entry."""
        if context.transaction is None:
            return
        taken = context.transaction.read_dependencies.take()
        if not taken:
            return
        # Import checkpoints appear nowhere in the past.
        taken = [one for one in taken if not (type(one) is Match and one.labels in CHECKPOINT_KEYS)]
        if self.database.keeps_read_dependencies and taken:
            self._read_dependencies += taken
            if context not in (authors := self.entry.authors.setdefault(self.database, [])):
                authors.append(context)

    def finish(self, confirmed: assignments.Assignments | None = None) -> None:
        """Make the graph with all accepted writes the database's head.

        The read dependencies of those writes are added to the log entry. ``confirmed`` has the read
        dependencies of a merge. The history gets a state for that merge, even if it wrote nothing.
        """
        database = self.database
        database.head = self.newest()
        if not database.record.past_seconds:
            confirmed = None
        if self._read_dependencies or self._branch_writes:
            entry_assignments = assignments.Assignments(self._branch_writes)
            entry_assignments.add_read_dependencies(self._read_dependencies)
            if confirmed is not None:
                confirmed.extend(entry_assignments)
            elif not entry_assignments.is_empty:
                confirmed = entry_assignments
        if confirmed is not None:
            record = WriteSet(confirmed=confirmed.encode())
            self.entered.append(encode(record))
            database.uncommitted.append((database.version + 1, record))

    def commit(self, write: Write) -> None:
        """Validate a write, and add it to the log entry.

        Raises ``GraphError``, ``BlockedByLongWrite``, ``Locked`` or ``InlineTimeout``, and then
        changes nothing.
        """
        if not write.parts:
            return
        database = self.database
        long_writes = self.long_writes
        # Step 1: check for conflicts, and for long writes and guards that this write must wait for.
        if write.snapshot is not None:
            self.check_conflicts(write)
        if long_writes.writes and write.waits_for_long_writes:
            self._check_long_writes(write)
        if database.locks.guards and write.waits_for_guards:
            self._check_guards(write)
        # Step 2: encode and apply the write, and check constraints and the quota. ``root`` is None
        # if applying is deferred. Measuring the graph's size for the quota needs an applied root.
        measures = database.record.memory_bytes_max > 0 and not self._surely_fits_quota(write)
        root = self._encode_and_apply(write, needs_root=measures)
        if root is None:
            claims = self._check_constraints(write)
        elif database.record.memory_bytes_max:
            self._check_quota(write, root, measures=measures)
        # A write that does not wait for long writes restarts those whose input it changes.
        if long_writes.writes and not write.waits_for_long_writes:
            for part in write.parts:
                long_writes.restart(database, part.write_set)
        # Step 3: enter the write. ``_publish_keys`` may still raise ``Locked``.
        self._publish_keys(write)
        for part in write.parts:  # nothing fails from here on
            self.entered.append(part.encoded)
            database.conflicts.recent.add(database.version + 1, part.write_set, len(part.encoded))
            if root is not None and is_blind(part.write_set):  # a deferred write set is not blind
                database.blind_version = database.version + 1
            if long_writes.writes:
                long_writes.note(database, part.write_set, len(part.encoded))
        if database.keeps_read_dependencies:
            self._note_for_past(write)
        if root is not None or database.missed is not None:
            self._note_missed(write)
        if root is None:
            assert write.author is not None, "only transactions wait"
            self._defer(write.author, write.parts[0], claims)
        else:
            assert not self._unapplied, "a fork is made of the newest graph"
            self.base = root
        if write.own_keys is not None:
            long_writes.runner.trigger_runner.note_given_up(database, write.parts[0].write_set)

    def _note_for_past(self, write: Write) -> None:
        """Record an entered write and its authors for the database's time-travel history."""
        database = self.database
        if write.is_revert:
            database.reverted_version = database.version + 1
        write_sets = [part.write_set for part in write.parts]
        if database.parent_keeps_past and not write.is_revert:
            self._branch_writes += write_sets
        database.uncommitted += [(database.version + 1, each) for each in write_sets]
        if any(one.steps or one.triggers or one.sources for one in write_sets):
            authors = self.entry.authors.setdefault(database, [])
            authors += write.authors or filter(None, [write.author])

    def _defer(self, author: RequestContext, part: WritePart, claims: Claims) -> None:
        """Keep a small write for ``newest``, which applies all deferred writes together."""
        self._unapplied.append(author)
        self._steps += part.write_set.steps
        self._claimed.update(*claims.values())
        if part.write_set.capture:
            self._unlogged.append(part)
            self._changes_ends |= changes_ends(self.base.schema, part.write_set.steps)

    # ----------------------------------------------------------------- the steps, in their order

    def check_conflicts(self, write: Write) -> None:
        """Raise ``ConflictError`` if a write's entities were written since its snapshot."""
        snapshot = write.snapshot
        for part in write.parts:
            keys = part.entities if write.own_keys is None else write.own_keys
            if snapshot is not None and self.database.conflicts.conflict(snapshot, keys):
                raise write_conflict()

    def _check_long_writes(self, write: Write) -> None:
        for part in write.parts:
            if self.long_writes.are_disturbed_by(self.database, part.write_set):
                raise BlockedByLongWrite

    def _check_guards(self, write: Write) -> None:
        """Raise ``Locked`` if the write changes what a retried transaction has guarded."""
        owner = write.author.transaction if write.author else None
        for part in write.parts:
            if keys := self.database.locks.guards_against(owner, part.write_set, self.base):
                wanted = KeySet(keys, *[each.entities for each in write.parts])
                raise Locked(wanted, [each.write_set for each in write.parts])

    def _surely_fits_quota(self, write: Write) -> bool:
        write_sets = [part.write_set for part in write.parts]
        return self.database.surely_fits(write.applied or self.base, write_sets)

    def _encode_and_apply(self, write: Write, *, needs_root: bool) -> Root | None:
        """Capture each part's changes, encode it, and reserve memory for it.

        Returns a fork with the parts applied, or None if applying them is deferred.

        Memory is reserved before a part is applied, because the values of a refused write would
        stay in heaps that roots share. A write that brings its own fork was checked as it ran.
        """
        author = write.author if self.base.changes.mode != OFF else None
        # Change capture needs the graph as it was before each part. So with several parts, it
        # cannot use the write's own fork, which already has all of them.
        own_fork = None if author and len(write.parts) > 1 else write.applied
        may_defer = not needs_root and write.is_transaction
        fork = None
        size = 0
        for part in write.parts:
            write_set = part.write_set
            if write_set.sources:
                self._check_source_format()
            if author is not None and not part.is_captured:
                # The transaction keeps its own write set, which it may submit again.
                part.write_set = write_set = write_set.copy()
                self._capture(fork or self._graph_before(write), write_set, author)
                part.encoded = b""
            if not part.encoded:
                part.encoded = pack(write_set) or encode(write_set, matrices=True)
            size += len(part.encoded)
            check_size(size)
            is_large = size > limits.LONG_WRITE_BYTES_MIN and write.may_become_long
            # Only a long write can be replicated in parts, so make this request run again as one.
            if is_large and self._would_stage(self.database, size):
                raise InlineTimeout
            self._room.admit(self.database, write_set, len(part.encoded))
            if own_fork is None:
                is_small = is_packed(part.encoded) or is_small_capture(write_set, part.encoded)
                if may_defer and is_small and not (write_set.triggers or write_set.sources):
                    return None
                fork = fork or self.newest().fork()
                restricted(fork, write.restrictions, writes=True).apply(write_set)
            root: Root = own_fork or fork  # type: ignore[assignment]  # one of them is set
            root.changes = root.changes.applied(write_set, part.encoded)
        return root

    def _graph_before(self, write: Write) -> Root:
        """A graph in which a write's before-images are the same as in the newest one.

        A small write that passed the conflict check changes no entity of the unapplied writes. But
        those may have changed the labels or keys of the nodes at its relationships.
        """
        changes = write.parts[0].write_set.entity_changes
        if write.snapshot is None or changes is None or not write.is_transaction:
            return self.newest()
        return self.newest() if self._changes_ends and shows_ends(changes) else self.base

    def _check_constraints(self, write: Write) -> Claims:
        """Check a small write's constraints, and return the unique keys that it takes.

        A write that passed the conflict check touches no entity of the unapplied writes. So it can
        be checked without applying them, except in two cases: both claim the same unique key, or
        one removes a label that a new relationship of the other requires.
        """
        (part,) = write.parts
        if self.base.schema.enforcing and removes_labels(chain(self._steps, part.write_set.steps)):
            self.newest()
        if self._unapplied and write.snapshot is not None:
            try:
                claims = check_outcome(self.base, part.write_set, False)
            except GraphError:  # the pending writes may have freed a unique key
                pass
            else:
                if all(map(self._claimed.isdisjoint, claims.values())):
                    return claims
        claims = check_outcome(self.newest(), part.write_set, False)
        if part.unique is None:
            part.unique = hashed(claims.items())
        return claims

    def _check_source_format(self) -> None:
        """Raise ``GraphError`` while a server could not read the records of sources.

        A standby waits for the upgrade. An import must not, and goes on without its record.
        """
        what = "The record of a source"
        if self.base.changes.following:
            formats.require(formats.SOURCE_RECORDS, self._log_format, what)
        if self._log_format < formats.SOURCE_RECORDS:
            raise GraphError(
                f"{what} cannot be written until all servers of this cluster are upgraded. SHOW "
                "SERVERS shows the versions. Nothing was done.",
                code=NOT_UPGRADED,
            )

    def _check_quota(self, write: Write, root: Root, *, measures: bool) -> None:
        write_sets = [part.write_set for part in write.parts]
        # A standby must accept every write of its source, even if its own size estimate differs.
        if not root.changes.following or any(each.projections for each in write_sets):
            if measures:
                self.database.check_size(root, write_sets)
            check_names(self.database.record, self.base, root)

    def _note_missed(self, write: Write) -> None:
        """Record a small write for the bulk writes that ran without it (``MissedWrites``).

        A bulk write starts a new record.
        """
        database = self.database
        part = write.parts[0]
        missed = database.missed
        version = database.version + 1
        if not write.is_transaction:
            database.missed = None
        elif missed is None or not missed.add(version, part.write_set, len(part.encoded)):
            is_batch = part.write_set.entity_changes is None
            database.missed = MissedWrites(version) if is_batch else None

    def _publish_keys(self, write: Write) -> None:
        """Record a write's keys in the conflict logs, or raise ``Locked`` if it must wait.

        Both happen under the locks' mutex, so nobody can lock a key between the check and the
        record.
        """
        database = self.database
        locks = self.database.locks
        unique = [part.unique_keys(self.base) for part in write.parts]
        with locks.mutex:
            if write.waits_for_locks and locks.are_used:
                keys = KeySet(*[part.entities for part in write.parts], *unique)
                if locks.block_autocommit(keys):
                    raise Locked(keys)
            for part in write.parts:
                database.conflicts.record(database.version + 1, part.entities)
            for claimed in filter(len, unique):
                database.unique_keys.record(database.version + 1, claimed)


def check_size(size: int) -> None:
    """Raise ``LimitError`` if a transaction of ``size`` bytes is too large for the log."""
    if size > limits.TRANSACTION_BYTES_MAX:
        raise LimitError(
            ErrorText(
                f"A transaction may write at most {limits.TRANSACTION_BYTES_MAX >> 20} MiB to the "
                "log, and this one writes more.",
                "Divide the work into several transactions.",
            ),
            code="Neo.ClientError.General.LimitReached",
        )
