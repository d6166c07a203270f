"""The one way in which a write changes the head of a database on the leader.

A statement, a transaction, a long write, a merge and the changes of a followed database all hand in
a ``Write``. ``Pipeline.commit`` takes it through the same steps, and keeps these invariants:

1. The head equals the committed view, plus the proposed entries, plus ``Pipeline.entered``. So a
   follower that applies the log arrives at the same graph, with the same change log.
2. A write is entered whole or not at all. Whatever a step raises, there is one undo.
3. Whatever could refuse a write is asked here. Followers refuse nothing.
4. The keys of an entered write are in the conflict log before anybody else can lock them, and every
   long write has either noted it or begins again.

The caller must propose what was entered, as one entry, before the head changes in any other way.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec import Struct

from rayft.actors.base import formats, limits
from rayft.actors.database.databases.quota import check_names
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import Database
from rayft.actors.database.execution.isolation.conflicts import write_conflict
from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.actors.database.state_machine.commit.cdc import ChangeStream
from rayft.actors.database.state_machine.commit.long_writes import LongWrites
from rayft.actors.database.state_machine.commit.triggers import (
    defers_checks,
    needs_earlier_graph,
    with_added_keys,
)
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.room_watch import RoomWatch
from rayft.graph.errors import LimitError
from rayft.graph.library.triggers.statements import body_of
from rayft.graph.privileges import Restrictions
from rayft.graph.restricted.view import restricted
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import NO_TRIGGERS, Alter, Define, Triggers
from rayft.graph.storage.ttl import writes_schedule
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.conflict_keys import ConflictKeys, conflict_keys, unique_keys
from rayft.graph.storage.writes.growth import catalog_bytes
from rayft.graph.storage.writes.packed_changes import pack

__all__ = ["HeadLost", "Held", "Locked", "Part", "Pipeline", "Write", "check_size"]


class Part(Struct):
    """A write set with its conflict keys, its unique keys, and its bytes if they are known."""

    write_set: WriteSet
    entities: ConflictKeys
    unique: ConflictKeys
    encoded: bytes = b""

    @staticmethod
    def of(write_set: WriteSet, before: Root, encoded: bytes = b"") -> Part:
        return Part(write_set, conflict_keys(write_set), unique_keys(before, write_set), encoded)


class Write(Struct):
    """What is handed in: write sets that are committed together, and how they have come about."""

    # Whom captured changes name; None for write sets that go into the change log as they are.
    author: RequestContext | None
    parts: Sequence[Part] = ()
    # The head with the parts applied and checked, if somebody has that already.
    applied: Root | None = None
    # Runs statements on the head itself, and sets ``parts`` and ``applied``.
    execute: Callable[[Write], None] | None = None
    # The version on which the parts were made, unless they are known to be right for the head.
    snapshot: int | None = None
    # The author's rights, unless the parts were made through a view that has checked them.
    restrictions: Restrictions | None = None
    # Otherwise, the long writes that it disturbs begin again.
    waits_for_long_writes: bool = False
    # Otherwise, the transactions that hold locks on its keys find a conflict at their COMMIT.
    waits_for_locks: bool = False
    # It is one transaction of its author, whose triggers have yet to fire.
    fires_triggers: bool = False
    # The keys that count for conflicts with ``snapshot``, if its triggers have added others.
    own_keys: ConflictKeys | None = None


class Held(Exception):  # no error: the write is handed in again
    """A write would change what a long write reads, and must wait for the end of that."""


class Locked(Exception):  # likewise
    """A write must wait for the locks on its ``keys``."""

    def __init__(self, keys: KeySet) -> None:
        self.keys = keys


class Pipeline:
    """Takes the writes of one log entry to one database, in the state machine's thread."""

    def __init__(
        self,
        database: Database,
        replica: Replica,
        changes: ChangeStream,
        room: RoomWatch,
        long_writes: LongWrites,
    ) -> None:
        self.database = database
        self.entered: list[Part] = []
        self._replica = replica
        self._changes = changes
        self._room = room
        self._long_writes = long_writes
        # A fork of the head with the first ``_saved`` parts; None for the last proposed root. One
        # before each write would make each write copy its chunks.
        self._savepoint: Root | None = None
        self._saved = 0

    def commit(self, write: Write) -> None:
        """Enter a write, or raise ``GraphError``, or what says to wait, and change nothing."""
        self._check_conflicts(write)
        names_bytes = self.database.record.memory_bytes_max and catalog_bytes(self.database.head)
        is_large = write.applied is not None and write.execute is None
        triggers = self.database.head.triggers if write.fires_triggers else NO_TRIGGERS
        try:
            before = self._execute(write, triggers)
            self._fire_triggers(write, triggers, before)
            self._check_long_writes(write)
            for part in write.parts:
                self._capture(write, part, before)
                self._encode(write, part)
                self._admit(part)
                self._apply(write, part)
            self._check_quota(write, names_bytes)
            self._publish_keys(write)
            self._tell_long_writes(write)
        except BaseException:
            self._undo()
            raise
        self.entered += write.parts
        for part in write.parts if triggers.active or write.own_keys is not None else ():
            self._long_writes.firer.note_given_up(self.database, part.write_set)
        if is_large:  # too much to apply again
            self._save()

    # ----------------------------------------------------------------- the steps, in their order

    def _check_conflicts(self, write: Write) -> None:
        if write.snapshot is not None:
            for part in write.parts:
                keys = part.entities if write.own_keys is None else write.own_keys
                if self.database.conflicts.conflict(write.snapshot, keys):
                    raise write_conflict()

    def _execute(self, write: Write, triggers: Triggers) -> Root | None:
        """Run a write's statements. Return the graph before it, if a later step needs that."""
        head = self.database.head
        captures = write.author is not None and self._changes.captures(self.database)
        is_needed = captures or (triggers.active and needs_earlier_graph(triggers, head))
        before = head if is_needed else None
        if write.execute is not None or triggers.active:
            before = before and before.fork()
        if write.execute is not None:
            write.execute(write)
            # Also without parts: a statement that has failed half-way has spoilt the old root.
            self.database.head = write.applied or head
            assert before is None or len(write.parts) <= 1, "such statements run one by one"
        elif captures and len(write.parts) > 1:
            write.applied = None  # each part needs the state before it
        return before

    def _fire_triggers(self, write: Write, triggers: Triggers, before: Root | None) -> None:
        """Apply a transaction's one part, and add to it what ``triggers`` do."""
        database, author, firer = self.database, write.author, self._long_writes.firer
        for part in write.parts if triggers.active else ():
            assert author is not None and author.transaction is not None, "it is a transaction"
            own, head = part.write_set, database.head
            if write.applied is None:
                head.apply(own, partial=defers_checks(triggers, head))
                write.applied = head
            with firer.on_head(author.transaction) as supervision:
                part.write_set = firer.fire(author, triggers, before, head, own, supervision)
            keys = part.entities, part.unique
            part.entities, part.unique = with_added_keys(keys, own, part.write_set, database.view())

    def _check_long_writes(self, write: Write) -> None:
        if write.waits_for_long_writes and self._long_writes.writes:
            for part in write.parts:
                if self._long_writes.are_disturbed_by(self.database, part.write_set):
                    raise Held

    def _capture(self, write: Write, part: Part, before: Root | None) -> None:
        if before is not None and write.author and self._changes.captures(self.database):
            self._changes.capture(before, part.write_set, write.author)
            part.encoded = b""

    def _encode(self, write: Write, part: Part) -> None:
        if self._replica.format < formats.TIME_TO_LIVE and writes_schedule(part.write_set):
            formats.require(formats.TIME_TO_LIVE, self._replica.format, "Time to live")
        if part.write_set.triggers:
            self._check_format(part.write_set)
        if not part.encoded and self._replica.format >= formats.PACKED_WRITE_SETS:
            part.encoded = pack(part.write_set) or b""
        part.encoded = part.encoded or encode(part.write_set)
        if part is write.parts[-1]:
            check_size(sum([len(each.encoded) for each in write.parts]))

    def _check_format(self, write_set: WriteSet) -> None:
        in_force = self._replica.format
        formats.require(formats.TRIGGERS, in_force, "Triggers")
        for change in write_set.triggers if in_force < formats.KEPT_TRIGGER_RUNS else ():
            if type(change) is Alter:
                formats.require(formats.KEPT_TRIGGER_RUNS, in_force, "ALTER TRIGGER")
            elif type(change) is Define and body_of(change.definition).uses_metadata:
                formats.require(formats.KEPT_TRIGGER_RUNS, in_force, "A trigger with metadata")

    def _admit(self, part: Part) -> None:
        """Refuse a part for which the servers have no room, or which not all of them can read."""
        self._room.admit(self.database, part.write_set, len(part.encoded))
        if self._replica.format < formats.NESTED_PROPERTIES and part.write_set.holds_nested():
            formats.require(formats.NESTED_PROPERTIES, self._replica.format, "Nested values")

    def _apply(self, write: Write, part: Part) -> None:
        """Change the graph, which checks rights and constraints, and its change log."""
        head = self.database.head
        if write.applied is not None:
            head = self.database.head = write.applied
        elif write.restrictions is None:
            head.apply(part.write_set)
        else:
            restricted(head, write.restrictions, writes=True).apply(part.write_set)
        head.changes = head.changes.applied(part.write_set, part.encoded)

    def _check_quota(self, write: Write, names_bytes: int) -> None:
        database = self.database
        # A standby must take what its source has admitted, whose estimate may differ.
        if not database.head.changes.following or any(p.write_set.projections for p in write.parts):
            database.check_size(database.head, [part.write_set for part in write.parts])
            check_names(database.record, database.head, names_bytes)

    def _publish_keys(self, write: Write) -> None:
        database, locks = self.database, self.database.locks
        with locks.mutex:
            if write.waits_for_locks and locks.are_used:
                keys = KeySet(*[k for part in write.parts for k in (part.entities, part.unique)])
                if locks.block_autocommit(keys):
                    raise Locked(keys)
            for part in write.parts:
                database.conflicts.record(database.version + 1, part.entities)
                database.unique_keys.record(database.version + 1, part.unique)

    def _tell_long_writes(self, write: Write) -> None:
        database, long_writes = self.database, self._long_writes
        try:
            for part in write.parts if long_writes.writes else ():
                if not write.waits_for_long_writes:
                    long_writes.restart(database, part.write_set)
                long_writes.note(database, part.write_set, len(part.encoded))
        except BaseException:
            long_writes.restart(database)  # some may have noted what is now undone
            raise

    # ----------------------------------------------------------------- the undo

    def _undo(self) -> None:
        """Make the head what it was after the last write that was entered."""
        database = self.database
        try:
            if self._savepoint is None:
                self._replica.reset_head(database)
            else:
                database.head = self._savepoint
            for part in self.entered[self._saved :]:
                database.apply(part.write_set, part.encoded)
            self._save()
        except Exception as error:
            raise HeadLost(f"a write to '{database.name}' could not be undone") from error

    def _save(self) -> None:
        self._savepoint, self._saved = self.database.head.fork(), len(self.entered)


class HeadLost(BaseException):
    """The head no longer equals the log. Nothing catches this: the server restarts from its log."""


def check_size(size: int) -> None:
    """Raise ``LimitError`` if a transaction of so many bytes is too large for the log."""
    if size > limits.TRANSACTION_BYTES_MAX:
        raise LimitError(
            f"A transaction may write at most {limits.TRANSACTION_BYTES_MAX >> 20} MiB to the "
            "log, and this one writes more. Nothing was done. Divide the work into several "
            "transactions.",
            code="Neo.ClientError.General.LimitReached",
        )
