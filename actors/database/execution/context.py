"""Defines the state that a server keeps for each request and for each open transaction.

A ``RequestContext`` accompanies one request from its arrival to its reply. An ``OpenTransaction``
lasts over all requests of one transaction. The executor (``executor.py``) and the state machine
pass both around, and fill in their fields as a statement advances.

A *view* is an immutable snapshot of a database. A transaction *moves* when its statements are
replayed on a newer view. A statement is *bound* once its database is found and its privileges are
checked.
"""

from __future__ import annotations

import re
import threading
from _thread import RLock
from collections.abc import Callable
from math import inf
from typing import Any

from msgspec import Struct, field

from rayft.actors.database.databases.positions import PastPosition
from rayft.actors.database.execution.binding import Bound
from rayft.actors.database.execution.database import ProposedGraph, ServerDatabase, View
from rayft.actors.database.execution.failures import failure, snapshot_undone
from rayft.actors.database.execution.isolation.locks import Reservation
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.execution.needs import Demand
from rayft.actors.database.execution.query_threads import checkpoint
from rayft.actors.database.execution.stages import MOVES, PAST_ABORT, Event, Stage
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.past.authors import OPERATION, client_metadata
from rayft.actors.database.rpc.dialects import DIALECTS, HANDLE_DIALECT
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import (
    Begin,
    ChangeDatabases,
    Commit,
    Request,
    Statement,
    first_id_of,
)
from rayft.actors.database.statements.transaction_rows import transaction_name
from rayft.bolt.hydration import packer_for
from rayft.bolt.records import decode_parameters
from rayft.graph.cypher.runtime.budget import TERMINATED
from rayft.graph.engine import Prepared, Result, Transaction
from rayft.graph.errors import ErrorText, GraphError
from rayft.graph.storage.read_dependencies import ReadDependencies
from rayft.graph.storage.store import Root
from rayft.graph.storage.writes.conflict_keys import ConflictKeys

Reason = Callable[[], GraphError]  # makes the error that tells a client why its transaction ended
# The value of ``RequestContext.bound_in`` while the request's database is not found yet.
UNBOUND = -1
# The gateway number of a write that the leader has started itself
# (``state_machine/own_writes.py``).
OWN_GATEWAY = 0
# Matches the idempotency keys that the Python handle generates. Such a key only prevents duplicate
# writes. A key that a program chose itself must be recorded even if nothing was written, because
# the program may ask for its outcome.
_GENERATED_KEY = re.compile(rb"handle-[0-9a-f]{16}-\d+")
_STAGE_LOCK = threading.Lock()  # held while any transaction changes its stage


class OpenTransaction(Struct, eq=False):
    """A client's transaction, from its first request until its end is answered.

    An autocommit transaction has one statement, and ends with the last row of its result.
    """

    gateway: int
    request: Request  # the request that began the transaction, which has its id
    database: ServerDatabase
    began_at: float
    deadline: float
    used_at: float
    autocommit: bool = True
    may_write: bool = False  # the transaction is explicit, and has write access
    idempotency_key: bytes = b""
    # Only the method ``on`` changes ``stage`` and ``aborted``. ``aborted`` is set in the stages
    # ABORTED and CLOSED.
    stage: Stage = Stage.BLOCKED
    aborted: Reason | None = None
    running: Request | None = None  # its request that is not answered yet
    context: StatementContext | None = None  # created by ``Executor.context_of``
    view: View | None = None  # the snapshot that the transaction reads
    # Set while ``view`` has writes that may not be committed yet (``isolation/refreshing.py``).
    ahead_on: ProposedGraph | None = None
    position: PastPosition | None = None  # set only for a time-travel read
    # For a time-travel read: the graph that was current when the transaction began.
    present: Root | None = None
    parent_view: View | None = None  # ``View.parent`` of the view with which it began
    work: Transaction | None = None  # runs its statements, and holds their writes
    recording: Recording | None = None  # set if the transaction may write
    # The data on which its writes rely, such as a node that MERGE has matched. It is recorded only
    # if a time-travel history is kept, so that a revert can keep that data.
    read_dependencies: ReadDependencies = field(default_factory=lambda: ReadDependencies(RLock()))
    statements: int = 0  # the number of statements answered so far
    # The transaction has read a file, or called a user's function.
    has_outside_effects: bool = False
    is_batched: bool = False  # the statement is a CALL IN TRANSACTIONS, which cannot be retried
    is_split: bool = False  # the statement commits one large result in parts
    has_turn: bool = False  # its first statement was given a turn (``isolation/turns.py``)
    reservation: Reservation | None = None  # set if it is a retry (``isolation/retries.py``)
    is_guarded: bool = False  # it has set the guard of that reservation
    has_met_guard: bool = False  # its write has waited for the guards of others
    commit_refreshes: int = 0  # how often its COMMIT has met a conflict
    checked_version: int = 0  # its writes are known to be the same on this newer version
    bound: Bound | None = None  # the binding of the first statement
    # The rights used so far, which COMMIT checks again if ``bound`` is outdated.
    rights: set[Demand] = field(default_factory=set)
    cursors: set[int] = field(default_factory=set)
    # The most memory that a statement has held since the query log last read this.
    peak_bytes: int = 0
    memory_fraction: float = 0.0  # the last such peak, as a part of the memory for queries
    parameters_reservation: object = None  # the memory reserved for the last large request
    job: Any = None  # the algorithm or projection that it runs (``graph/gds/jobs.py``)
    mutex: RLock = field(default_factory=RLock)  # held during each phase of a statement

    @property
    def name(self) -> str:
        """The transaction id that clients see."""
        return transaction_name(self.gateway, first_id_of(self.request))

    @property
    def idle_since(self) -> float:
        """When the transaction was last used; ``inf`` while a request of it is running."""
        return self.used_at if self.running is None else inf

    @property
    def blocks_others(self) -> bool:
        """Whether other transactions wait for this one's turn or locks."""
        return (self.has_turn and not self.statements) or self.database.locks.blocks_others(self)

    @property
    def database_name(self) -> str:
        """The name by which clients know the graph that the transaction uses."""
        name = self.database.record.name
        return name if self.position is None else self.position.in_database(name)

    def needs_log(self) -> bool:
        """Whether committing the transaction may take a log entry."""
        if not self.may_write:
            return self.autocommit
        work = self.work
        has_written = (
            work is None or not work.write_set.empty or self.read_dependencies.size_bytes > 0
        )
        return has_written or is_own_key(self.idempotency_key)

    def on(self, event: Event, reason: Reason | None = None) -> Stage | None:
        """Apply an event (``stages.py``), and return the previous stage.

        Returns None, and changes nothing, if the current stage does not accept the event.
        """
        with _STAGE_LOCK:
            before = self.stage
            if (after := MOVES[before].get(event)) is None:
                return None
            self.stage = after
            # The first reason for an abort stays, unless the writes were executed all the same.
            if reason or self.aborted:
                self.aborted = None if after in PAST_ABORT else self.aborted or reason
        return before

    def run(self) -> None:
        """Mark the transaction as running. If it has been aborted, raise the abort's error."""
        if self.on(Event.RUN) is None:
            self.check_not_aborted()

    def should_stop(self) -> bool:
        """Let other statements take a turn, and return whether the transaction is aborted."""
        checkpoint()
        return self.aborted is not None

    def check_not_aborted(self) -> None:
        if (reason := self.aborted) is not None:
            raise reason()

    def check_not_undone(self) -> None:
        """Raise ``GraphError`` if the transaction's snapshot may have writes that were undone."""
        if self.ahead_on is not None and self.ahead_on.undo_count != self.database.undo_count:
            raise snapshot_undone()


class Unanswered(Struct):
    """The state of a write statement that has run, but needs its locks before it is answered.

    See ``isolation/refreshing.py``.
    """

    entities: ConflictKeys
    unique: ConflictKeys
    # The transaction must move to the newest state, even without a key conflict.
    must_move: bool = False
    is_locked: bool = False  # the request holds its locks, or will when it is resumed
    # Whether it has already waited for other transactions' writes to commit.
    has_waited: bool = False


class RequestContext(Struct, eq=False):
    """A request with its gateway, its database and its deadline.

    Times are seconds of ``Runtime.clock``.
    """

    gateway: int
    request: Request
    database: ServerDatabase
    received: float
    deadline: float
    statement: Statement | None = None
    transaction: OpenTransaction | None = None
    prepared: Prepared | None = None
    bound: Bound | None = None
    parameters: dict[str, Any] = field(default_factory=dict)
    is_decoded: bool = False  # whether ``parameters`` is set
    # Continues a request that has waited for a view (``reading.py``), in any thread.
    on_view: Callable[[RequestContext, View], None] | None = None
    # A callback that receives the reply instead of a client, and reads the rows from ``result``. It
    # is set for a batch of CALL { } IN TRANSACTIONS, and for the leader's own writes.
    on_reply: Callable[[RequestContext, Reply], None] | None = None
    # Is called once the statement has run without an error, and its log entry is proposed.
    on_proposed: Callable[[], None] | None = None
    # Is called in the state machine's thread whenever the write is about to run or to enter the
    # log. It raises ``GraphError`` if the write must not be done any more.
    precondition: Callable[[], None] | None = None
    result: Result | None = None  # the statement's result, once it has run
    # The parts of the error; the reply has only the joined message.
    error_parts: ErrorText | None = None
    trigger: str = ""  # the name of the trigger whose backlog this internal write processes, if any
    # The ``Executor.names_version`` in which ``database`` was found by its name, or UNBOUND.
    # None if the database is final, or the request names none.
    bound_in: int | None = None
    position: PastPosition | None = None  # set only for a time-travel request
    unanswered: Unanswered | None = None
    moves: int = 0  # how often the transaction has moved to a newer state since its last lock wait
    has_replayed: bool = False  # the transaction's earlier statements have run again
    # A newer state than the snapshot may have been committed before the statement began, or before
    # it got its locks.
    is_behind: bool = False
    # The statement has waited for its turn (``isolation/turns.py``) or, in autocommit, for locks.
    has_queued: bool = False
    has_started: bool = False  # the statement has had a turn in a query thread, or has it now
    run_seconds: float = 0.0  # time spent in the engine; the rest is waiting
    is_draft: bool = False  # the write only fills a projection's draft, which nobody sees
    metadata: bytes = b""  # set if the write is recorded with other metadata than its request has

    def origin(self) -> tuple[Request, bytes]:
        """The request that began this write's transaction, and the write's packed metadata."""
        request = self.request if self.transaction is None else self.transaction.request
        return request, self.metadata or _metadata_of(request)

    def name_operation(self, operation: str, **details: object) -> None:
        """Add to the client's metadata which command makes this write, such as a merge."""
        own = {OPERATION: operation} | {f"rayft.{key}": value for key, value in details.items()}
        self.add_metadata(own)

    def add_metadata(self, own: dict[str, Any]) -> None:
        """Add Rayft's own keys to the metadata with which this write is recorded."""
        self.metadata = packer_for(HANDLE_DIALECT).pack(client_metadata(self.origin()[1]) | own)

    def request_as[Kind: Request](self, kind: type[Kind]) -> Kind:
        """Return the request, asserting that it is an instance of ``kind``."""
        assert isinstance(self.request, kind), "the dispatcher sorts requests by their kinds"
        return self.request

    def reply(self, status: Status = Status.DONE, index: int = 0, body: bytes = b"") -> Reply:
        """Make a reply to this request."""
        return Reply(self.request.id, status, index, body=body)

    def failure(self, error: BaseException) -> Reply:
        """Make the reply for ``error``, or for the abort's reason if an abort caused the error."""
        reason = self.transaction and self.transaction.aborted
        stopped = isinstance(error, GraphError) and error.code == TERMINATED
        return self.error_reply(reason() if reason and stopped else error)

    def error_reply(self, error: BaseException) -> Reply:
        """Make the reply for ``error``. Unlike ``failure``, never substitute an abort's reason."""
        self.error_parts = error.parts if isinstance(error, GraphError) else None
        return failure(self.request, error)


# Returns the context in which a transaction's statements run (``Executor.context_of``).
ContextOf = Callable[[OpenTransaction], "StatementContext"]


def parameters_of(context: RequestContext) -> dict[str, Any]:
    """The parameters of a request's statement. Raises ``BoltError``."""
    statement = context.statement
    if statement is None or not statement.parameters:
        return {}
    return decode_parameters(statement.parameters, DIALECTS[statement.dialect])


def is_own_key(idempotency_key: bytes) -> bool:
    """Whether a program chose the key itself. Its transaction must then go through the log."""
    return bool(idempotency_key) and not _GENERATED_KEY.fullmatch(idempotency_key)


def _metadata_of(request: Request) -> bytes:
    return request.metadata if isinstance(request, Begin | Commit | ChangeDatabases) else b""
