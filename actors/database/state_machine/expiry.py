"""Deletes the nodes and relationships whose time to live has ended, in small transactions.

Only the leader does this.

A *run* deletes everything that had expired at the most recent time in a database's schedule. This
depends only on the clock and the graph, so no progress is recorded, and a new leader finds the
remaining work. The directory holds a copy of each schedule, so no graph is opened before its run is
due.

The indexes of the head (``graph/storage/ttl.py``) only supply candidates. The statement looks at
each ``ttl`` again when it is executed, after any transaction that holds the entity's lock.

Databases take turns, one transaction at a time, so clients' writes wait for one at most.

A batch that fails is halved until one entity is left. That entity counts as *refused*; a trigger
may be protecting it, for example. Later runs skip it for a while, so that it does not keep other
entities from expiring.

For example, a node with the label ``TTL`` and a ``ttl`` property in the past is deleted by the
first run after that time. The entry point is ``Expiry.sweep``, which the state machine calls
periodically. The *head* is the leader's newest graph, and the *directory* the replicated list of
databases.
"""

from functools import partial
from itertools import filterfalse, islice
from math import inf

import numpy as np
from msgspec import Struct, field

from rayft.actors.base import metrics
from rayft.actors.base.logs import log
from rayft.actors.database.databases.stalls import Cause
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.rpc.requests import Begin, Statement
from rayft.actors.database.state_machine.commit.long_writes import LongWrites
from rayft.actors.database.state_machine.own_writes import OwnWrites, Then
from rayft.actors.database.state_machine.progress import Progress
from rayft.bolt.packer import Packer
from rayft.graph.engine import Result
from rayft.graph.errors import GraphError
from rayft.graph.storage import ttl
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.conflict_keys import conflict_keys

# The maximum numbers of expired entities, and of relationships of expired nodes, that one
# transaction deletes. A node with more relationships is a *hub*. Its relationships are deleted
# first, in separate transactions.
ENTITIES_MAX = 250
ATTACHED_MAX = 10_000
# Other databases proceed once a transaction has run for this time, as when it waits for a lock.
PATIENCE_SECONDS = 1.0
# The maximum number of databases checked for expired entities in a row. Each may need opening.
LOOKS_MAX = 32
# A run ends after ``FAILURES_MAX`` transient failures, such as a full disk. The next run waits for
# ``RETRY_SECONDS``.
FAILURES_MAX = 20
RETRY_SECONDS = 10.0
# Entities whose deletion failed are retried after a pause. ``REFUSED_MAX`` limits how many are
# remembered per database, and each lengthens the pause by ``REFUSED_SECONDS``.
REFUSED_MAX = 100_000
REFUSED_SECONDS = 0.1

# This transaction metadata appears in captured changes, so that their readers can tell an expiry
# from a client's deletion.
_METADATA = Packer().pack({"rayft.ttl": True})
_EXPIRED = (
    f"(x.ttl < datetime({{epochMillis: $ms}}) OR x.ttl >= {ttl.MILLISECONDS_MIN} AND "
    f"x.ttl < CASE WHEN x.ttl < {ttl.MICROSECONDS_MIN} THEN $ms ELSE $ms * 1000 END)"
)
_NODES = f"UNWIND $ids AS i MATCH (x) WHERE id(x) = i AND x:TTL AND {_EXPIRED}"
_DELETE_ATTACHED = f"{_NODES} MATCH (x)-[r]-() WITH r LIMIT $limit DELETE r"
_DELETE = {
    NODE: f"{_NODES} DETACH DELETE x",
    RELATIONSHIP: f"UNWIND $ids AS i MATCH ()-[x]->() WHERE id(x) = i AND {_EXPIRED} DELETE x",
}


class _ExpiryBatch(Struct, frozen=True):
    """The entities that one transaction deletes.

    With ``is_hub``, ``ids`` holds one node of high degree, and only relationships of it are
    deleted.
    """

    entity: str
    ids: list[int]
    is_hub: bool = False


class _FailedDeletions(Struct):
    """The expired entities of one database whose deletion has failed."""

    ids: dict[str, set[int]] = field(default_factory=lambda: {NODE: set(), RELATIONSHIP: set()})
    retry_at: float = inf  # by the server's clock

    def __len__(self) -> int:
        return sum(map(len, self.ids.values()))


class _ExpiryRun(Struct):
    """This leader's progress in deleting a database's entities that expire before ``moment``."""

    moment: int  # in seconds since 1970
    refused: _FailedDeletions
    # The halves of failed batches, as a stack.
    halves: list[_ExpiryBatch] = field(default_factory=list)
    entity: str = NODE  # whether the last batch had nodes or relationships
    failures: int = 0  # the number of transient failures
    error: str = ""

    def next_batch(self, root: Root) -> _ExpiryBatch | None:
        """Choose the next entities to delete, alternating between nodes and relationships."""
        if self.failures >= FAILURES_MAX or len(self.refused) >= REFUSED_MAX:
            return None
        if self.halves:
            return self.halves.pop()
        for entity in (RELATIONSHIP, NODE) if self.entity == NODE else (NODE, RELATIONSHIP):
            expired_ids = ttl.expired(root, entity, self.moment)
            expired_ids = filterfalse(self.refused.ids[entity].__contains__, expired_ids)
            if ids := list(islice(expired_ids, ENTITIES_MAX)):
                self.entity, count = entity, len(ids)
                if entity == NODE:
                    # Take as many nodes as have at most ATTACHED_MAX relationships in all. If that
                    # is none, the first node is a hub.
                    attached = root.degree(np.array(ids, dtype=np.int64), "both").cumsum()
                    count = int(attached.searchsorted(ATTACHED_MAX, "right"))
                return _ExpiryBatch(entity, ids[: count or 1], is_hub=not count)
        return None

    def note_failure(self, batch: _ExpiryBatch, error: GraphError) -> None:
        """Split a failed batch into halves to retry, or mark its only entity as refused."""
        self.error, ids = error.message, batch.ids
        self.failures += error.code.startswith("Neo.TransientError")
        if middle := len(ids) // 2:
            self.halves += (
                _ExpiryBatch(batch.entity, ids[middle:]),
                _ExpiryBatch(batch.entity, ids[:middle]),
            )
        else:
            self.refused.ids[batch.entity].update(ids)


class _LastRun(Struct, frozen=True):
    """The result of a database's last run, which lets an idle database skip most later runs."""

    moment: int = 0
    refused: _FailedDeletions = field(default_factory=_FailedDeletions)
    rests_until: float = -inf  # after a run that ended early, none starts before this clock time
    version: int = -1  # the database's version
    next_expiry: float = 0.0  # the earliest expiry time in ``version``, in seconds since 1970

    def next_run(self, database: ServerDatabase, moment: int, now: float) -> _ExpiryRun | None:
        """Return a new expiry run for the database if one is due, or else None."""
        if now >= self.refused.retry_at:
            return _ExpiryRun(moment, _FailedDeletions())
        may_have_work = database.version != self.version or self.next_expiry < moment
        is_due = moment not in (0, self.moment) and may_have_work and now >= self.rests_until
        return _ExpiryRun(moment, self.refused) if is_due else None


class Expiry:
    """Deletes expired (TTL) entities on schedule. It belongs to the state machine's thread."""

    def __init__(
        self,
        progress: Progress,
        databases: Databases,
        runtime: Runtime,
        own_writes: OwnWrites,
        long_writes: LongWrites,
    ) -> None:
        self._progress = progress
        self._databases = databases
        self._runtime = runtime
        self._own_writes = own_writes
        self._long_writes = long_writes
        self._clock = runtime.clock
        self._waiting: dict[ServerDatabase, _ExpiryRun] = {}  # in round-robin order
        # The running deletion of each database: its start time and its callback.
        self.writing: dict[ServerDatabase, tuple[float, Then]] = {}
        self._last_runs: dict[ServerDatabase, _LastRun] = {}
        self._nodes_deleted = self._relationships_deleted = self._failures = 0

    def storage_items(self) -> list[tuple[str, int]]:
        """The TTL counters for SHOW STORAGE INFO, summed over all databases. Thread-safe."""
        return [
            metrics.TTL_NODES_DELETED.row(self._nodes_deleted),
            metrics.TTL_RELATIONSHIPS_DELETED.row(self._relationships_deleted),
            metrics.TTL_FAILURES.row(self._failures),
            metrics.TTL_DATABASES_EXPIRING.row(len(self._waiting) + len(self.writing)),
        ]

    def sweep(self, now: float) -> None:
        """Start deleting expired entities in the databases whose TTL schedule is due."""
        databases = self._databases
        time_of_day = self._runtime.time_of_day()
        ended = self._last_runs
        self._last_runs = {}
        if not self._progress.leading_term:
            self._waiting.clear()
            return
        for record in databases.directory.expiring:
            database = databases.get(record.number)
            if database is not None and record.ttl_runs is not None:
                moment = ttl.last_run(*record.ttl_runs, time_of_day)
                last = self._last_runs[database] = ended.get(database) or _LastRun()
                is_running = database in self.writing or database in self._waiting
                if not is_running and (run := last.next_run(database, moment, now)):
                    self._waiting[database] = run
        self._start_next_deletion()

    def run_pending(self) -> None:
        """Abort pending deletions in databases where TTL was stopped.

        Call before ``Writer.run_pending``.
        """
        for database, (_, then) in self.writing.items():
            if _has_stopped(database):
                self._own_writes.terminate(then)

    def _start_next_deletion(self) -> None:
        """Start the next database's transaction, unless one was started a moment ago."""
        for database in list(islice(self._waiting, LOOKS_MAX)):
            since = self._clock() - PATIENCE_SECONDS
            if any(started > since for started, _ in self.writing.values()):
                return
            run = self._waiting.pop(database)
            try:
                if _may_expire(database):
                    self._take_turn(database, run)
            except GraphError as error:  # a damaged graph must not block other databases
                self._failures += 1
                run.failures = FAILURES_MAX
                run.error = error.message
                self._end_run(database, run)

    def _take_turn(self, database: ServerDatabase, run: _ExpiryRun) -> None:
        """Start a database's next deletion, or end its run if nothing is left."""
        batch = run.next_batch(database.head)
        if batch is None:
            self._end_run(database, run)
        elif batch.is_hub and self._may_be_prolonged(database, batch.ids[0]):
            self._waiting[database] = run
        else:
            self._start(database, run, batch)

    def _may_be_prolonged(self, database: ServerDatabase, hub: int) -> bool:
        """Whether a running write might extend the TTL of the node ``hub``.

        Deleting only the node's relationships would not wait for that write.
        """
        deletion = WriteSet()
        deletion.delete_node(hub)
        with database.locks.mutex:
            is_locked = database.locks.block_autocommit(KeySet(conflict_keys(deletion)))
        return is_locked or bool(self._long_writes.of(database))

    def _start(self, database: ServerDatabase, run: _ExpiryRun, batch: _ExpiryBatch) -> None:
        query = _DELETE_ATTACHED if batch.is_hub else _DELETE[batch.entity]
        request = Begin(statement=Statement(query), metadata=_METADATA)
        parameters = {"ids": batch.ids, "ms": run.moment * 1_000, "limit": ATTACHED_MAX}
        then = partial(self._on_deletion_done, database, run, batch)
        self.writing[database] = self._clock(), then
        self._own_writes.start(database, request, parameters, then)

    def _on_deletion_done(
        self,
        database: ServerDatabase,
        run: _ExpiryRun,
        batch: _ExpiryBatch,
        outcome: Result | GraphError | None,
    ) -> None:
        """Handle the outcome of one deletion, and queue the database for its next turn."""
        del self.writing[database]
        if outcome is None:
            # The outcome is unknown. If this server still leads, the next sweep restarts the run.
            return
        if isinstance(outcome, Result):
            assert outcome.counters is not None, "the statement writes"
            self._nodes_deleted += outcome.counters.nodes_deleted
            self._relationships_deleted += outcome.counters.relationships_deleted
        elif not _has_stopped(database):
            self._failures += 1
            run.note_failure(batch, outcome)
            if run.refused:
                database.stalls.note(Cause.NOT_EXPIRED, "", 1)
        self._waiting[database] = run
        self._start_next_deletion()

    def _end_run(self, database: ServerDatabase, run: _ExpiryRun) -> None:
        """Record the end of a database's run, and report the entities that were not deleted."""
        refused = run.refused
        now = self._clock()
        has_given_up = run.failures >= FAILURES_MAX or len(refused) >= REFUSED_MAX
        is_stuck = has_given_up or len(refused) > 0
        database.stalls.note(Cause.NOT_EXPIRED, "", is_stuck)
        if is_stuck and run.error:
            log.warning("expired data was not deleted", database=database.name, error=run.error)
            pause = max(RETRY_SECONDS, REFUSED_SECONDS * len(refused))
            refused.retry_at = min(refused.retry_at, now + pause)
        if has_given_up:
            ended = _LastRun(run.moment, refused, now + RETRY_SECONDS)
        else:
            has_implausible = next(ttl.implausible(database.head), None) is not None
            database.stalls.note(Cause.IMPLAUSIBLE_TTL, "", has_implausible)
            # Record no version (-1) if the head has uncommitted writes, since they may be undone.
            version = database.version if database.version == database.view_version else -1
            ended = _LastRun(run.moment, refused, -inf, version, ttl.next_expiry(database.head))
        self._last_runs[database] = ended


def _has_stopped(database: ServerDatabase) -> bool:
    return database.is_open and not _may_expire(database)


def _may_expire(database: ServerDatabase) -> bool:
    """Whether time to live is enabled in a database, and the database accepts writes."""
    if not database.takes_writes or database.is_frozen:
        return False
    return ttl.is_running(database.head.schema) and not database.head.changes.following
