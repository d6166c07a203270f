"""Write locks, which let a conflicting transaction wait instead of failing at COMMIT.

Locks only avoid failures. COMMIT checks for conflicts regardless of locks (``conflicts.py``).

A statement asks for all its keys at once, and gets all or none. So transactions of one statement
never deadlock. No thread waits: a waiter registers a callback, which is called when it has the
locks.

*Fairness.* A statement also waits behind older waiters that want one of its keys, unless somebody
waits for a lock of its own transaction. So every cycle consists of waits for locks that are held.

*Surges.* If clients come faster than a lock is passed on, each would get it just before it gives
up. So while the queue stands and is not steady (``admission/adaptive_lifo.py``), a new statement
counts as the oldest. Each sweep then moves the one that has really waited longest to the front.

*Deadlocks.* Such a cycle can only be closed by a statement that begins to wait, which is refused.

*Autocommit writes* are executed one after the other, so they need no locks against each other. Such
a write holds locks only if it had to wait, from the end of that wait until it is executed again.

*Guards.* The retry of a failed transaction also guards what it is going to read (``retries.py``).
A write that would disturb that is not committed, but asks for a key that the retry holds. It waits
only once. So a new guard first waits for those held-up writes that would disturb it, too.

A *key* is a conflict key: an integer for one action on one entity, such as "changed node 7". The
*owner* of a lock is a transaction. A *ticket* is a statement's number in the queue; the lowest goes
first. The queue *stands* if it was long at two sweeps in a row, and is *steady* if its length
hardly changes.

For example, two transactions change the same node::

  locks.acquire(first, keys, resume_first)     # True: it has the lock
  locks.acquire(second, keys, resume_second)   # False: it waits
  locks.release(first)                         # gives second the lock, and calls resume_second
"""

from __future__ import annotations

import threading
from bisect import insort
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import count
from math import inf
from operator import attrgetter
from typing import Protocol

from msgspec import Struct

from rayft.actors.base import limits
from rayft.actors.database.admission.adaptive_lifo import is_steady
from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.bolt import status as codes
from rayft.graph.errors import ErrorText, GraphError
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.conflict_keys import guard_key
from rayft.graph.transactions.read_set import ReadSet

Resume = Callable[[], None]
_NO_KEYS = KeySet()
_TICKET = attrgetter("ticket")
# The maximum number of transactions that a deadlock error names.
_NAMED_MAX = 8
# The interval, in statements, at which keys that are no longer locked are forgotten.
_PREFILTER_TICKETS = 512
# A shorter queue is always served in order.
_SURGE_WAITERS_MIN = 8
# The waiter that is moved to the front stays ahead of this many later statements.
_FRONT_TICKETS = 1 << 20


class Reservation(Struct, frozen=True, eq=False):
    """What a failed transaction wrote and read, which its retry locks in advance."""

    keys: set[int]
    reads: ReadSet
    failures: int  # the number of attempts that have failed
    seconds: float  # the duration of the first one


class Owner(Protocol):
    """The interface of a transaction that holds or waits for locks."""

    autocommit: bool
    deadline: float
    statements: int

    @property
    def name(self) -> str: ...

    @property
    def idle_since(self) -> float: ...


class _TransactionLocks(Struct, eq=False):
    """The locks of one transaction."""

    owner: Owner
    statement: int = -1  # the number of the last statement that requested locks
    ticket: int = 0  # that statement's place in the queue, which it keeps when it runs again
    kept: KeySet = _NO_KEYS  # the locks of earlier statements
    wanted: KeySet = _NO_KEYS  # the last statement's keys, which are held unless it waits
    opposed: KeySet = _NO_KEYS  # the keys that conflict with ``wanted``
    resume: Resume | None = None  # the callback, set only while the transaction waits
    # The transaction for which this one waits: a lock holder or an older waiter.
    behind: _TransactionLocks | None = None
    # When a sweep first saw that others wait for its locks; ``inf`` if nobody does.
    blocks_since: float = inf
    pause_seconds: float = 0.0  # how much longer than others it may be idle while it blocks them
    # If a guard has held up its write: a key by which a retry can wait for that, and the write.
    held_up: tuple[int, Sequence[WriteSet]] | None = None

    def holds(self, keys: KeySet) -> bool:
        """Whether this transaction holds a lock on any of ``keys``."""
        if self.kept is not _NO_KEYS and self.kept.meets(keys):
            return True
        return self.resume is None and self.wanted.meets(keys)

    def competes_with(self, other: _TransactionLocks) -> bool:
        """Whether the two can block each other. Two autocommit writes cannot."""
        return other is not self and not (self.owner.autocommit and other.owner.autocommit)


class WriteLocks:
    """The locks of one database. Thread-safe."""

    def __init__(self) -> None:
        self.mutex = threading.Lock()
        self._entries: dict[Owner, _TransactionLocks] = {}
        self._queue: list[_TransactionLocks] = []  # the waiters, sorted by ticket
        self._tickets = count(1)  # during a surge, tickets are the negatives of these numbers
        self._is_surging = False
        # The queue's length at the last sweep, and how many waiters have since got their locks
        # (``_granted``) or left without them (``_abandoned``).
        self._swept_length = self._granted = self._abandoned = 0
        # A prefilter that contains at least all keys that are locked or requested. If a statement
        # has no conflict with it, the transactions need not be checked one by one. It is None while
        # there is only one transaction, or while any transaction is large.
        self._prefilter: KeySet | None = None
        # The key and the read set of each guard. It is replaced, so readers need no mutex.
        self.guards: dict[Owner, tuple[int, ReadSet]] = {}

    @property
    def waiting(self) -> int:
        """How many transactions wait for locks."""
        return len(self._queue)

    @property
    def are_used(self) -> bool:
        return bool(self._entries)

    def __contains__(self, owner: Owner) -> bool:
        """Whether an owner holds locks, or waits for some."""
        return owner in self._entries

    def acquire(
        self, owner: Owner, keys: KeySet, resume: Resume, held_up: Sequence[WriteSet] = ()
    ) -> bool:
        """Lock ``keys`` for the owner's current statement, replacing the locks of its last run.

        ``held_up`` is the owner's write, if the keys are those of guards that it would disturb.

        Returns False if the statement must wait. ``resume`` is then called once, in any thread.
        Raises ``GraphError`` for a deadlock; the caller must then ``release`` the owner.
        """
        with self.mutex:
            entry = self._entries.get(owner)
            if entry is None:
                entry = self._entries[owner] = _TransactionLocks(owner)
            # A write that a guard holds up gets a key of its own, for which later retries can wait.
            if held_up:
                entry.held_up = guard_key(next(self._tickets)), held_up
            if entry.held_up is not None:
                keys.add({entry.held_up[0]})
            # A new statement draws a ticket, and the previous statement's locks become permanent.
            if entry.statement != owner.statements:
                entry.statement = owner.statements
                entry.ticket = next(self._tickets)
                if self._is_surging:
                    entry.ticket = -entry.ticket
                if entry.wanted is not _NO_KEYS:
                    entry.kept = entry.kept or KeySet()
                    entry.kept.update(entry.wanted)
            # The only transaction with locks has no competitor.
            if len(self._entries) == 1:
                entry.wanted = keys
                self._prefilter = None
                return True
            entry.opposed = keys.opposites()
            may_conflict = self._may_be_locked(entry.opposed)
            entry.wanted = keys
            # Add the keys to the prefilter, or drop it, so that it is rebuilt without released
            # keys.
            if (
                self._prefilter is not None
                and not keys.is_large
                and entry.ticket % _PREFILTER_TICKETS
            ):
                self._prefilter.update(keys)
            else:
                self._prefilter = None
            if not (may_conflict or self._queue):
                return True
            entry.behind = self._first_blocker(entry) if may_conflict else None
            is_granted = entry.behind is None
            # This transaction's keys have been replaced, so those that wait for it are checked
            # again.
            to_recheck = [waiter for waiter in self._queue if waiter.behind is entry]
            if not is_granted:
                self._refuse_deadlock(entry)
                entry.resume = resume
                insort(self._queue, entry, key=_TICKET)
                # A holder that waits itself is now waited for, and so may pass older waiters.
                to_recheck += [holder for holder in self._holders(entry) if holder.resume]
            resumed = self._grant(to_recheck) if to_recheck else ()
        _resume_all(resumed)
        return is_granted

    def wanted_for(self, reservation: Reservation, root: Root) -> KeySet:
        """The keys that a retry must acquire before it sets its guard, given a recent graph."""
        with self.mutex:
            held_up = [entry.held_up for entry in self._entries.values() if entry.held_up]
            own_key = guard_key(next(self._tickets))  # so that the retry holds a lock in any case
        disturbing = {
            key
            for key, write_sets in held_up
            if any(reservation.reads.is_disturbed_by(write_set, root) for write_set in write_sets)
        }
        return KeySet(reservation.keys, disturbing, {own_key})

    def guard(self, owner: Owner, reservation: Reservation) -> None:
        """Set the guard of an owner that has acquired ``wanted_for``, and keep its keys."""
        with self.mutex:
            entry = self._entries.get(owner)
            if entry is None:  # it has been aborted, or its time is up
                return
            key = guard_key(next(self._tickets))
            entry.kept = KeySet(reservation.keys, {key})
            entry.wanted = _NO_KEYS
            if reservation.failures > 1:
                entry.pause_seconds = 2 * reservation.seconds
            self._prefilter = None
            self.guards = {**self.guards, owner: (key, reservation.reads)}
            resumed = self._grant([waiter for waiter in self._queue if waiter.behind is entry])
        _resume_all(resumed)

    def guards_against(self, owner: Owner | None, write_set: WriteSet, root: Root) -> set[int]:
        """The keys that a write on ``root`` must wait for; none if it disturbs no guard."""
        if len(self._queue) >= limits.LOCK_WAITERS_MAX:
            return set()
        return {
            key
            for holder, (key, reads) in self.guards.items()
            if holder is not owner and reads.is_disturbed_by(write_set, root)
        }

    def block_autocommit(self, keys: KeySet) -> bool:
        """Whether an autocommit write of ``keys`` must wait. The caller must hold ``mutex``."""
        if len(self._queue) >= limits.LOCK_WAITERS_MAX:
            return False
        opposed = keys.opposites()
        return self._may_be_locked(opposed) and any(
            e.holds(opposed) for e in self._entries.values() if not e.owner.autocommit
        )

    def _may_be_locked(self, opposed: KeySet) -> bool:
        """Whether any of ``opposed`` may be locked or requested. May rebuild the prefilter."""
        if self._prefilter is None:
            parts = [keys for one in self._entries.values() for keys in (one.kept, one.wanted)]
            if any(keys.is_large for keys in parts):
                return True
            self._prefilter = KeySet()
            for keys in parts:
                self._prefilter.update(keys)
        return self._prefilter.meets(opposed)

    def release(self, owner: Owner) -> None:
        """Release all locks of ``owner``. If the owner is waiting, resume it without the locks."""
        # Safe without the mutex: a thread that acquires locks checks for an abort afterwards.
        if owner not in self._entries:
            return
        with self.mutex:
            entry = self._entries.pop(owner, None)
            if owner in self.guards:
                self.guards = {one: kept for one, kept in self.guards.items() if one is not owner}
            if entry is None or not self._queue:
                return
            self._abandoned += entry.resume is not None
            resumed = [self._leave_queue(entry)] if entry.resume else []
            resumed += self._grant([waiter for waiter in self._queue if waiter.behind is entry])
        _resume_all(resumed)

    def blockers(self, owner: Owner) -> list[str]:
        """The names of the transactions that an owner waits for."""
        with self.mutex:
            entry = self._entries.get(owner)
            if entry is None or entry.behind is None:
                return []
            return [other.owner.name for other in list(self._holders(entry)) or [entry.behind]]

    def blocks_others(self, owner: Owner) -> bool:
        """Whether any transaction waits directly for a lock of ``owner``.

        It takes no mutex, because the query threads ask while they hold their own.
        """
        entry = self._entries.get(owner)
        return entry is not None and any(waiter.behind is entry for waiter in self._queue[:])

    def sweep(self, now: float) -> None:
        """End overdue waits, and release the locks of owners that block others for too long."""
        with self.mutex:
            resumed = self._look_for_surge()
            to_release = [waiter.owner for waiter in self._queue if waiter.owner.deadline < now]
            # A transaction that blocks others loses its locks if it is idle or blocks for too long.
            awaited = KeySet()
            for waiter in self._queue:
                awaited.update(waiter.opposed)
            for entry in self._entries.values():
                blocks = entry.resume is None and entry.holds(awaited)
                blocking_since = entry.blocks_since = (
                    min(entry.blocks_since, now) if blocks else inf
                )
                idle_seconds = now - max(blocking_since, entry.owner.idle_since)
                is_idle = idle_seconds >= limits.LOCK_IDLE_SECONDS_MAX + entry.pause_seconds
                if is_idle or now - blocking_since >= limits.LOCK_SECONDS_MAX:
                    to_release.append(entry.owner)
        _resume_all(resumed)
        for owner in to_release:
            self.release(owner)

    def _look_for_surge(self) -> list[Resume]:
        """Decide whether there is a surge, and if so move the longest waiter to the front.

        Resets the counts for the next sweep. Returns the callbacks that the caller must call after
        it has released the mutex.
        """
        queue = self._queue
        stands = min(len(queue), self._swept_length) >= _SURGE_WAITERS_MIN
        is_calm = not self._abandoned and is_steady(len(queue) - self._swept_length, self._granted)
        self._is_surging = stands and self._granted > 0 and not is_calm
        self._swept_length = len(queue)
        self._granted = 0
        self._abandoned = 0
        if not self._is_surging:
            return []
        # Tickets drawn in a surge are negative, so the absolute value gives the order of arrival.
        queue.remove(oldest := min(queue, key=lambda waiter: abs(waiter.ticket)))
        oldest.ticket = -next(self._tickets) - _FRONT_TICKETS
        insort(queue, oldest, key=_TICKET)
        return self._grant([oldest])

    def _holders(self, waiter: _TransactionLocks) -> Iterator[_TransactionLocks]:
        """The transactions whose locks conflict with what ``waiter`` wants."""
        for other in self._entries.values():
            if other.holds(waiter.opposed) and other.competes_with(waiter):
                yield other

    def _first_blocker(self, entry: _TransactionLocks) -> _TransactionLocks | None:
        """The entry that blocks ``entry``, or None.

        An older waiter is preferred to a lock holder, so that a release has to recheck only a few
        waiters.
        """
        queue = self._queue
        if queue and not self._is_awaited(entry):
            for other in reversed(queue):
                is_older = other.ticket < entry.ticket
                if is_older and other.competes_with(entry) and other.wanted.meets(entry.opposed):
                    return other
        return next(self._holders(entry), None)

    def _is_awaited(self, entry: _TransactionLocks) -> bool:
        """Whether another transaction waits for a lock of one of ``entry``'s earlier statements."""
        kept = entry.kept
        return bool(kept) and any(w is not entry and kept.meets(w.opposed) for w in self._queue)

    def _refuse_deadlock(self, entry: _TransactionLocks) -> None:
        """Raise ``GraphError`` if a wait of ``entry`` would close a cycle of waits."""
        # A breadth-first search of the wait-for graph. ``paths`` grows while it is iterated.
        paths = [[entry]] if self._is_awaited(entry) else []
        seen = {entry}
        for path in paths:
            for other in self._holders(path[-1]):
                if other is entry and entry.kept.meets(path[-1].opposed):
                    entry.wanted = _NO_KEYS
                    entry.behind = None
                    raise _deadlock_error([each.owner.name for each in path])
                if other.resume and other not in seen:
                    seen.add(other)
                    paths.append([*path, other])

    def _grant(self, waiters: list[_TransactionLocks]) -> list[Resume]:
        """Grant locks to the ``waiters`` that are no longer blocked, oldest first."""
        resumed = []
        for waiter in sorted(waiters, key=_TICKET):
            if waiter.resume:
                waiter.behind = self._first_blocker(waiter)
                if waiter.behind is None:
                    self._granted += 1
                    resumed.append(self._leave_queue(waiter))
        return resumed

    def _leave_queue(self, entry: _TransactionLocks) -> Resume:
        """Remove a waiter from the queue, and return its callback without calling it."""
        resume = entry.resume
        entry.resume = None
        entry.behind = None
        assert resume is not None, "it waits"
        self._queue.remove(entry)
        return resume


def _deadlock_error(names: list[str]) -> GraphError:
    others = names[1:_NAMED_MAX] + ["..."] * (len(names) > _NAMED_MAX)
    chain = ", which waits for ".join([*others, "this one"])
    return GraphError(
        ErrorText(
            f"A deadlock was detected: this transaction ({names[0]}) needs a lock of {chain}.",
            "To avoid deadlocks, write entities in one order in all transactions, or in one "
            "statement.",
            outcome="Nothing of it was done; run it again.",
        ),
        code=codes.DEADLOCK_DETECTED,
    )


def _resume_all(resumed: Iterable[Resume]) -> None:
    for resume in resumed:
        resume()
