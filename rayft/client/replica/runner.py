"""Runs an embedded replica's statements: reads on a fresh enough copy, all else on the cluster.

``ReplicaRunner`` takes the place of the handle's ``QueryRunner``. ``query`` enters at ``_run``, and
``aquery`` at ``arun``. A read takes these steps, and goes to the cluster if any of them fails:

1. ``local_reads.py`` prepares the statement, unless only a server may run it.
2. The copy needs a recent enough *proof*: the time ``Copy.proven_at``, up to which it is known to
   have all commits. With ``max_staleness=1``, that may be a second before the call. Otherwise the
   read waits for a *round*, which is one request to the leader for all waiting reads.
3. The statement runs on the copy, and the age of the proof is checked once more.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Mapping
from math import inf
from typing import Any, Final, NamedTuple

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.clock import server_clock
from rayft.actors.database.execution.query_settings import READ_LEVELS
from rayft.actors.database.statements.classification import classify
from rayft.bolt.notifications import NO_ROWS, OMITTED, ROWS, ending
from rayft.client.blocks import running_blocks
from rayft.client.cancellation import WORK, check_not_cancelled
from rayft.client.display.summaries import with_notifications
from rayft.client.errors import NotReachable
from rayft.client.handle_result import HeldRows, Result
from rayft.client.parameters import ParameterError
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.client.replica import local_reads
from rayft.client.replica.copy import Copy
from rayft.client.replica.local_reads import DIALECT, LocalReads, LocalResult
from rayft.client.replica.pool import ReplicaPool, SharedCopy
from rayft.client.statement_kinds import cannot_write
from rayft.graph.cypher.syntax.commands import Command
from rayft.graph.engine import Prepared

# A read waits at most this long for a proof, and at most half of its timeout. It then goes to the
# cluster, which answers it or gives the reason.
PROOF_SECONDS_MAX: Final = 2.0

_NOT_SENT: Final = (NotReachable, ParameterError)
_LEVELS: Final = (False, True, *READ_LEVELS)  # the valid values of the option ``read``


class _Read(NamedTuple):
    """One call of a statement that may run on the copy."""

    prepared: Prepared
    parameters: Mapping[str, Any]
    options: QueryOptions
    began: float
    transaction_began: float | None = None


class Snapshot(NamedTuple):
    """The state of the copy that a read transaction uses. It was proven after ``wanted_at``."""

    copy: Copy
    wanted_at: float
    taken_at: float


def allowed_staleness(options: QueryOptions, default_seconds: float) -> float | None:
    """The age of the data that a read accepts, as on a server; None if its options are not valid.

    ``default_seconds`` is the servers' limit for bookmark reads, or 0 for none.
    """
    level = options.read
    seconds = options.max_staleness
    if level not in _LEVELS:
        return None
    if seconds is not None and not (isinstance(seconds, (int, float)) and seconds >= 0):
        return None
    if level == "linearizable":
        return 0.0
    if seconds is not None:
        return seconds
    if level == "bookmark":
        return default_seconds or inf
    return inf if level == "local" else 0.0


class ReplicaRunner(QueryRunner):
    """A runner that answers reads from its pool's copy, if that is of its database and user."""

    pool: ReplicaPool

    def _run(
        self,
        text: str,
        parameters: Mapping[str, Any],
        options: QueryOptions,
        command: Command | None,
    ) -> Result:
        shared = self._shared_for(options)
        if shared is not None and command is None:
            began = server_clock()
            if (result := self._read(shared, text, parameters, options, began)) is not None:
                return result
            check_not_cancelled()
            options = self._for_cluster(shared, options)
        try:
            result = super()._run(text, parameters, options, command)
        except BaseException as error:
            if not (options.only_reads or isinstance(error, _NOT_SENT) or cannot_write(text)):
                self.record_write()
            raise
        # A command has no bookmark, and a result that is still arriving has no summary.
        has_only_read = result.summary.get("type") == "r" and "bookmark" in result.summary
        if not (options.only_reads or has_only_read):
            self.record_write()
        if shared is not None and command is None and result.summary.get("type", "r") == "r":
            shared.forwarded_reads += 1
        return result

    async def arun(self, text: str, parameters: Mapping[str, Any], options: QueryOptions) -> Result:
        """Run a short read in the event loop's own thread, and any other statement in another."""
        options = options.started()
        shared = None if running_blocks() else self._shared_for(options)
        result = None
        if shared is not None:
            result = await self._read_in_loop(shared, text, parameters, options)
        return await super().arun(text, parameters, options) if result is None else result

    def _shared_for(self, options: QueryOptions) -> SharedCopy | None:
        """The copy, if a read with these options is one that the copy could answer."""
        self.pool.check_open()
        shared = self.pool.shared
        source = shared.follower.source
        is_same = self.database == source.database and self.impersonated == source.impersonated
        is_plain = options.transaction_id is None and options.part is None
        return shared if is_same and is_plain else None

    def record_write(self) -> None:
        """Make later reads see what a write has done, even if it has returned no bookmark."""
        self.pool.written_at = server_clock()

    # ----------------------------------------------------------------- freshness

    def _needed_proof(self, copy: Copy, options: QueryOptions, began: float) -> float:
        """The time after which a copy must be proven, for a read that began at ``began``."""
        seconds = allowed_staleness(options, copy.settings.staleness_seconds_max)
        if seconds is None:
            return inf
        return max(began - seconds, self.pool.written_at, self.pool.seen.needed_proof(copy))

    def _fresh_copy(self, shared: SharedCopy, options: QueryOptions, began: float) -> Copy | None:
        """The copy if it is fresh enough. A proof from after ``began`` is enough for any read."""
        copy = shared.follower.copy
        if copy is None:
            return None
        needed = self._needed_proof(copy, options, began)
        return copy if needed < inf and copy.proven_at > min(needed, began) else None

    def _for_cluster(self, shared: SharedCopy, options: QueryOptions) -> QueryOptions:
        """Options with which the cluster's answer has the handle's writes, and keeps the bound.

        A deposed leader may take itself for current for a moment. So the read names the copy's
        state as its bookmark or, if the copy has no proof, becomes linearizable.
        """
        seconds = options.max_staleness
        if allowed_staleness(options, 0.0) is None:
            return options
        if options.read == "local":  # a server would ignore the bookmark of such a read
            seconds = inf if seconds is None else seconds
            options = options._replace(read="bookmark", max_staleness=seconds)
        if seconds in (None, inf):
            return options
        copy = self._fresh_copy(shared, options, server_clock())
        if copy is None:
            return options._replace(read="linearizable")
        self.pool.seen.add_own(copy.bookmark)
        return options

    def _await_fresh_copy(
        self, shared: SharedCopy, options: QueryOptions, began: float
    ) -> Copy | None:
        """Like ``_fresh_copy``, but ask the leader for a new proof if that is needed."""
        copy = self._fresh_copy(shared, options, began)
        if copy is None:
            shared.follower.rounds.join().wait(_proof_seconds(options))
            copy = self._fresh_copy(shared, options, began)
        return copy

    # ----------------------------------------------------------------- read transactions

    def new_snapshot(self, first_text: str, options: QueryOptions) -> Snapshot | None:
        """Return a state with all acknowledged writes, or None if the cluster must be used."""
        began = server_clock()
        shared = self._shared_for(options)
        if shared is None or shared.declines_transaction(first_text):
            return None
        copy = shared.follower.copy
        if copy is None:
            shared.follower.need_copy()
        if copy is None or _prepared(shared, shared.reads(copy), first_text, copy) is None:
            return None
        copy = self._await_fresh_copy(shared, options, began)
        return None if copy is None else Snapshot(copy, began, server_clock())

    def read_snapshot(
        self, snapshot: Snapshot, text: str, parameters: Mapping[str, Any], options: QueryOptions
    ) -> Result | None:
        """Run a statement on a snapshot, or return None if it must run on the cluster."""
        shared = self._shared_for(options)
        # Without a copy, the user may have lost a right.
        if shared is None or shared.follower.copy is None or classify(text) is not None:
            return None
        prepared = _prepared(shared, shared.reads(snapshot.copy), text, snapshot.copy)
        if prepared is None:
            return None
        read = _Read(prepared, parameters, options, snapshot.wanted_at, snapshot.taken_at)
        return self._execute(shared, read, snapshot.copy, local_reads.SECONDS_MAX)

    def is_current(self, snapshot: Snapshot, options: QueryOptions) -> bool:
        """Whether the leader confirms that the graph has not changed since a snapshot."""
        copy = self._await_fresh_copy(self.pool.shared, options, server_clock())
        return copy is not None and copy.root is snapshot.copy.root

    # ----------------------------------------------------------------- local reads

    def _read(
        self,
        shared: SharedCopy,
        text: str,
        parameters: Mapping[str, Any],
        options: QueryOptions,
        began: float,
    ) -> Result | None:
        copy = shared.follower.copy
        if copy is None:
            if options.only_reads or cannot_write(text):
                shared.follower.need_copy()
            return None
        reads = shared.reads(copy)
        prepared = _prepared(shared, reads, text, copy)
        if prepared is None:
            return None
        copy = self._await_fresh_copy(shared, options, began)
        if copy is None or copy.settings != reads.settings:
            return None
        read = _Read(prepared, parameters, options, began)
        return self._execute(shared, read, copy, local_reads.SECONDS_MAX)

    async def _read_in_loop(
        self, shared: SharedCopy, text: str, parameters: Mapping[str, Any], options: QueryOptions
    ) -> Result | None:
        began = server_clock()
        copy = shared.follower.copy
        if copy is None:
            return None
        reads = shared.reads(copy)
        prepared = reads.prepare_if_short(text, copy)
        if prepared is None:
            return None
        if self._fresh_copy(shared, options, began) is None:
            await shared.follower.rounds.await_next(_proof_seconds(options))
        else:
            await asyncio.sleep(0)  # a task that reads in a loop must let the others run
        copy = self._fresh_copy(shared, options, began)
        if copy is None or copy.settings != reads.settings:
            return None
        read = _Read(prepared, parameters, options, began)
        return self._execute(shared, read, copy, local_reads.SHORT_SECONDS_MAX)

    def _execute(
        self, shared: SharedCopy, read: _Read, copy: Copy, seconds_max: float
    ) -> Result | None:
        is_cancelled = _cancellation(read.options)
        try:
            found = shared.reads(copy).run(
                read.prepared,
                read.parameters,
                copy,
                seconds_max,
                is_cancelled,
                read.transaction_began,
            )
        except KeyboardInterrupt:
            shared.discard()
            raise
        if found is None or not _is_still_fresh(shared, copy, read):
            return None
        shared.local_reads += 1
        self._group = self.pool.seen.add_own(copy.bookmark)
        rows = HeldRows(DIALECT, found.records, _summary(found, copy))
        fields = list(found.fields)
        return Result._made(fields, rows, self.asynchronous, lambda e: e, threading.RLock())


def _prepared(shared: SharedCopy, reads: LocalReads, text: str, copy: Copy) -> Prepared | None:
    try:
        return reads.prepare(text, copy)
    except KeyboardInterrupt:
        shared.discard()
        raise


def _is_still_fresh(shared: SharedCopy, copy: Copy, read: _Read) -> bool:
    """Whether a result is within its bound now, although the process may have been paused.

    A copy that was proven during the call needs no such check, because the read is linearizable.
    """
    if copy.proven_at > read.began:
        return True
    seconds = allowed_staleness(read.options, copy.settings.staleness_seconds_max) or 0.0
    newest = shared.follower.copy
    proven_at = newest.proven_at if newest and newest.root is copy.root else copy.proven_at
    return server_clock() - proven_at <= seconds


def _proof_seconds(options: QueryOptions) -> float:
    return max(min(PROOF_SECONDS_MAX, (options.due_at - time.monotonic()) / 2), 0.0)


def _cancellation(options: QueryOptions) -> Callable[[], bool] | None:
    """A function that tells whether the read's timeout has passed, or its coroutine has gone."""
    work = WORK.get()
    if work is None and options.due_at == inf:
        return None
    return lambda: time.monotonic() >= options.due_at or (work is not None and work.is_cancelled)


def _summary(found: LocalResult, copy: Copy) -> dict[str, Any]:
    rows = ROWS if found.records else NO_ROWS if found.fields else OMITTED
    summary = {
        "type": "r",
        "db": copy.database,
        "has_more": False,
        "bookmark": bookmark_of(copy.bookmark),
        **ending(DIALECT, rows, found.notifications),
        "t_last": int(found.seconds * 1000),
    }
    return with_notifications(summary) if found.notifications else summary
