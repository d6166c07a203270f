"""Records a transaction's statements and results, for replaying them on a newer snapshot.

Such a *move* runs the statements again, with the same times, random numbers and new ids. If the
client would have got the same rows and counters, it would have sent the same statements. So the
second run is the transaction as if it had begun on the newer state, and takes the place of the
first one.

For example, a transaction reads Ann's name, and then sets her age. Another one has meanwhile
changed her city, so the two conflict. ``Recording.move_to`` replays the read on the newer state.
The name is the same, so the transaction goes on there. Had the name changed, the move would raise
``ConflictError``.

That covers whatever a query can depend on, nodes that were not there included. A long transaction
runs again only up to the last statement that the change can have affected (``anchors.py``). If that
part writes what it wrote before, the change is merged into the transaction's own graph. So the move
costs as much as the change, however long the transaction is.

A statement can also be *tried* on a newer state, with the transaction's earlier writes applied
there (``rebasing.py``). That tells whether a move would make a difference to the statement.

A move can be *deferred*: the transaction goes on with the graph of that trial, and is replayed
later, at its COMMIT at the latest. So one replay serves many moves, and nothing commits without it.

Until a move, a statement is kept as the bytes of its request and of its reply.

A serializable transaction must always be able to run again. At the snapshot level, a transaction
that cannot be replayed (see ``obstacle``) keeps its original snapshot instead.

Further terms:

* The *unanswered* statement is the last one, which has run but whose reply is not sent yet.
* An *outside effect* is something that must not happen twice: LOAD CSV, a user's function or a
  ``gds`` procedure.
* An *obstacle* is the reason why a transaction cannot be replayed.
* The *short lane* runs small statements in the server loop. It passes ``only_if_small``, and hands
  the work to a query thread if the method declines.
* ``ends`` is a pair of lengths: those of a write set's lists ``steps`` and ``merged`` (the steps
  that MERGE made) at the end of a statement.
"""

from collections.abc import Callable, Iterable, Sequence
from math import inf
from random import Random
from typing import TYPE_CHECKING, Any, cast

from msgspec import Struct
from msgspec.structs import replace

from rayft._lazy_modules import LazyModule
from rayft.actors.base import limits
from rayft.actors.database.execution.isolation.anchors import ChangedEntities, Reach
from rayft.actors.database.execution.isolation.key_set import KeySet
from rayft.actors.database.execution.isolation.rebasing import NewerState, Rebase
from rayft.actors.database.execution.isolation.sent_rows import KEPT_BYTES_MAX, SentRows, digest_of
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.requests import Statement
from rayft.bolt.errors import BoltError
from rayft.bolt.records import decode_parameters
from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Prepared, Result, Transaction
from rayft.graph.errors import ConflictError, CorruptionError, GraphError, LimitError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.entity_changes import ENTITY_CHANGES, NewNode, NewRelationship
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import (
    BulkOperation,
    Counters,
    CreateNodes,
    CreateRelationships,
    Step,
    WriteSet,
)
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.conflict_keys import (
    SET_KEYS_MAX,
    ConflictKeys,
    conflict_keys,
    merged_at,
    rekeying_steps,
    unique_keys,
)
from rayft.graph.storage.writes.packed_changes import pack
from rayft.graph.transactions.read_set import ReadSet, read_set_of
from rayft.graph.values.temporal.values import NANOS_PER_DAY, UNIX_EPOCH_ORDINAL, Moment

if TYPE_CHECKING:
    from rayft.graph.branches import merge as merging
else:
    merging = LazyModule("rayft.graph.branches.merge")


# The memory overhead of a recorded statement, besides its text and parameters.
STATEMENT_BYTES = 1_024
# The maximum length of a statement's text in an error message.
SHOWN_CHARS_MAX = 200
# The maximum number of small statements that are replayed in the short lane.
SHORT_STATEMENTS_MAX = 16
# A transaction defers its moves when they have replayed this many statements in all, plus this many
# for each of its own. So its cost is linear in its length.
REPLAYS_FREE = 64
REPLAYS_PER_STATEMENT = 2
# The maximum number of statements whose read sets are narrowed by their parameters.
_ANCHORED_MAX = 32
# The maximum number of rows of a columnar result that can be compared under snapshot isolation.
COLUMN_ROWS_MAX = 10_000
# The maximum number of statements whose keys are kept unmerged, which takes more memory.
_UNJOINED_MAX = 4_096

_OUTSIDE_EFFECT = (
    "it has used LOAD CSV, a user's function or a gds procedure, which must not run twice"
)
# The id ranges allocated to a statement, as (is for nodes, first id, count).
_IdRanges = Sequence[tuple[bool, int, int]]


class _RecordedStatement(Struct):
    prepared: Prepared
    request: Statement  # its parameters are still encoded: decoded ones take ten times the memory
    # The time and the seed are set on first use. Most statements need neither.
    now: Moment | None = None
    seed: int | None = None
    ids: _IdRanges = ()
    # Whether the statement ran as generated code. A replay in the other execution mode could
    # allocate ids and order rows differently, and so cause a needless conflict.
    generated: bool = False
    counters: Counters | None = None
    # What the client received: the reply itself if it is small and complete, or else ``SentRows``.
    told: Reply | SentRows | None = None
    # The lengths of the write set's ``steps`` and ``merged`` lists after this statement.
    ends: tuple[int, int] = (0, 0)
    choices: list[bool] = []  # see ``Transaction.choices``
    start: int = 0  # the length of ``steps`` when the statement first ran
    is_outside: bool = False  # it has had an outside effect

    def parameters(self) -> dict[str, Any]:
        raw = self.request.parameters
        return decode_parameters(raw, DIALECTS[self.request.dialect]) if raw else {}

    def rows(self) -> SentRows:
        """The part of the result that was sent to the client."""
        told = self.told
        if isinstance(told, Reply):
            self.told = SentRows(DIALECTS[self.request.dialect], has_more=False, is_open=False)
            self.told.add(told.rows, told.body)
        assert isinstance(self.told, SentRows), "it was answered"
        return self.told


class Answered(Struct, array_like=True):
    """A statement that a reader process has answered, in the form that is sent to the leader."""

    request: Statement
    now_ns: int | None
    seed: str  # the random seed in hexadecimal; empty if the statement used no random numbers
    generated: bool
    count: int  # this and the next two fields are as in ``SentRows``
    has_more: bool | None
    digest: bytes


class _LazyRandom(Struct):
    """Creates a statement's ``Random`` lazily, since that costs as much as a small statement."""

    statement: _RecordedStatement
    seeds: Random
    rng: Random | None = None

    def __getattr__(self, name: str) -> Any:
        if self.rng is None:
            if self.statement.seed is None:
                self.statement.seed = self.seeds.getrandbits(128)
            self.rng = Random(self.statement.seed)  # noqa: S311  # for rand(): no secret
        return getattr(self.rng, name)


class _Inputs(Struct):
    """Supplies a statement's time and new ids. A replay gets those of the previous run."""

    _source: IdAllocator
    _runtime: Runtime
    _statement: Any = None  # the running statement
    _reused_ranges: int = 0
    taken: list[tuple[bool, int, int]] = []

    def begin(self, work: Transaction, statement: _RecordedStatement) -> None:
        """Prepare ``work`` to run ``statement``, for the first time or again."""
        self._statement = statement
        self._reused_ranges = 0
        self.taken = []
        work.choices = statement.choices
        # Each statement has its own generator: its rows may be read while a later one runs.
        work.random = _LazyRandom(statement, self._runtime.rng)  # type: ignore[assignment]

    @property
    def running(self) -> _RecordedStatement | None:
        return cast(_RecordedStatement | None, self._statement)

    def now(self) -> Moment:
        if self._statement.now is None:
            self._statement.now = self._runtime.now()
        return cast(Moment, self._statement.now)

    def nodes(self, count: int) -> int:
        return self._take(True, count, self._source.nodes)

    def relationships(self, count: int) -> int:
        return self._take(False, count, self._source.relationships)

    def _take(self, of_nodes: bool, count: int, allocate: Callable[[int], int]) -> int:
        """Return the first of ``count`` consecutive ids, reusing the previous run's if possible."""
        earlier_ranges = cast(_IdRanges, self._statement.ids)
        position = self._reused_ranges
        # ``[::2]`` is a range's (is for nodes, count). Both must match for its ids to be reused.
        if position < len(earlier_ranges) and earlier_ranges[position][::2] == (of_nodes, count):
            first = earlier_ranges[position][1]
            self._reused_ranges = position + 1
        else:
            first = allocate(count)
        self.taken.append((of_nodes, first, count))
        return first


class WrittenKeys(Struct):
    """The conflict keys and unique keys of what a transaction has written on ``root``."""

    root: Root
    work: Transaction
    _keys: list[tuple[ConflictKeys, ConflictKeys]] = []  # the keys of each statement
    # How many of the write set's ``steps`` and ``merged`` steps these keys cover.
    ends: tuple[int, int] = (0, 0)
    # The ids of the nodes that the first ``_merged_steps`` steps of MERGEs have created.
    _merged_nodes: KeySet | None = None
    _merged_steps: int = 0
    # The ids of the nodes and relationships that the first ``_touched_steps`` steps have written.
    _touched: KeySet | None = None
    _touched_steps: int = 0

    def add_statement(self, whole: WriteSet) -> tuple[ConflictKeys, ConflictKeys]:
        """Add and return the entity keys and unique keys of the new steps in ``whole``."""
        start, merged_start = self.ends
        new = whole
        if start:
            new = WriteSet(whole.steps[start:], whole.merged[merged_start:])
        self.ends = len(whole.steps), len(whole.merged)
        entities = conflict_keys(new)
        # Some keys depend on what earlier statements of this transaction have written.
        if merged_start and new.merged:
            entities = self._with_merges(entities, whole.merged, merged_start)
        unique = unique_keys(self.root, new)
        if start and (rekeying := rekeying_steps(self.root.schema, new.steps)):
            unique = self._with_rekeyed(unique, WriteSet(rekeying), whole.steps, start)
        self._keys.append((entities, unique))
        if len(self._keys) > _UNJOINED_MAX:
            self.joined()
        return entities, unique

    def go_on(self, root: Root, work: Transaction, ends: tuple[int, int]) -> WrittenKeys:
        """Return a copy for a transaction that has moved to the newer state ``root``.

        The last statement's keys are dropped if its steps lie beyond ``ends``.
        """
        keys = self._keys if ends == self.ends else self._keys[:-1]
        return replace(self, root=root, work=work, ends=ends, _keys=keys)

    def _with_rekeyed(
        self, unique: ConflictKeys, rekeying: WriteSet, steps: list[Step], start: int
    ) -> ConflictKeys:
        """Add the unique keys of entities that both this and an earlier statement have written.

        ``root`` lacks the labels and values that the steps before ``start`` gave these entities, so
        the keys are computed from the transaction's own graph.
        """
        touched = self._touched = self._touched or KeySet()
        touched.update(_ids_of(steps[self._touched_steps : start]))
        self._touched_steps = start
        if not touched.meets(_ids_of(rekeying.steps)):
            return unique
        return KeySet(unique, unique_keys(stored_root(self.work.root), rekeying)).joined()

    def _with_merges(self, entities: ConflictKeys, merged: list[Step], start: int) -> ConflictKeys:
        """Add conflict keys for merged relationships that end at a node from an earlier MERGE."""
        nodes = self._merged_nodes = self._merged_nodes or KeySet()
        for step in merged[self._merged_steps : start]:
            if isinstance(step, NewNode):
                nodes.add({step.id})
            elif isinstance(step, CreateNodes):
                nodes.add(distinct(step.ids))
        keys = KeySet(entities)
        self._merged_steps = start
        if nodes:
            for step in merged[start:]:
                if isinstance(step, NewRelationship):
                    ends = (step.source, step.target), (step.target, step.source)
                    keys.add({merged_at(end) for end, other in ends if other in nodes})
                elif isinstance(step, CreateRelationships):
                    for near, far in (step.sources, step.targets), (step.targets, step.sources):
                        found = distinct(merged_at(near[nodes.contains_each(far)]))
                        keys.add(found if len(found) > SET_KEYS_MAX else set(found.tolist()))
        return keys.joined()

    def joined(self) -> tuple[ConflictKeys, ConflictKeys]:
        """The entity keys and the unique keys of all statements."""
        keys = self._keys
        if len(keys) > 2:  # keep the last statement's keys separate, since ``go_on`` may drop them
            keys = self._keys = [_join_keys(keys[:-1]), keys[-1]]
        return keys[0] if len(keys) == 1 else _join_keys(keys)


class Recording:
    """Runs and records the statements of an explicit write transaction, for a later replay.

    ``work`` runs the statements on the transaction's current snapshot. Only one thread may use a
    recording at a time.
    """

    _unanswered: _RecordedStatement  # the statement that has run, but is not answered yet
    _obstacle = ""
    _is_replaying = False
    _bytes = 0
    # The read scope of the statements that ran before the last move to a newer state.
    _reach: Reach | None = None
    # The transaction's graph after that move, and the number of write steps that it contains.
    _graph_after_move: tuple[Root, int] | None = None
    _rebase: Rebase | None = None
    # The newest state at the time of the last statement that wrote, if that is not the snapshot.
    # Later reads must not show an older one, unless the transaction cannot move.
    due: NewerState | None = None
    is_outdated = False  # a move for the sake of a read has failed, and is not tried again
    is_deferred = False  # the statements have not been replayed on the present snapshot yet
    first: Statement | None = None  # the transaction's first statement
    _replay_count = 0  # the number of statements that have run again in moves
    # The lengths of the write set's ``steps`` and ``merged`` lists after the answered statements.
    _answered_ends = (0, 0)

    def __init__(
        self,
        context: StatementContext,
        root: Root,
        allocator: IdAllocator,
        serializable: bool,
        began: Moment | None = None,
    ) -> None:
        self.serializable = serializable
        self._context = context
        self._inputs = _Inputs(allocator, context.runtime)
        self._statements: list[_RecordedStatement] = []
        # The indexes of the statements whose rows a cursor sends.
        self._cursor_statements: list[int] = []
        self.work = self._begin(root, began)
        self.written = WrittenKeys(root, self.work)

    def _begin(self, root: Root, began: Moment | None) -> Transaction:
        ids: Any = self._inputs
        return self._context.new_transaction(
            root, ids, explicit=True, began=began, clock=self._inputs.now
        )

    # ----------------------------------------------------------------- recording

    def run(
        self, sent: Statement, prepared: Prepared, parameters: dict[str, Any], only_if_small: bool
    ) -> Result | None:
        """Run a statement. With ``only_if_small``, return None unless it is small.

        Raises ``GraphError``.
        """
        work = self.work
        inputs = self._inputs
        statement = self._unanswered = _RecordedStatement(prepared, sent)
        self.first = self.first or sent
        statement.start = len(work.write_set.steps)
        inputs.begin(work, statement)
        if prepared.shape.analysed.uses_gds:
            self.note_outside_effect()
        # Try generated code first, and fall back to the vectorized operators.
        work.code_generation = None
        result = work.run_small(prepared, parameters, may_wait=not only_if_small)
        statement.generated = result is not None
        if result is None:
            if only_if_small:
                return None
            inputs.begin(work, statement)
            work.code_generation = NEVER
            result = work.run(prepared, parameters)
        statement.ids = inputs.taken
        statement.counters = result.counters
        return result

    def keep(self, whole: Reply | None = None) -> SentRows | None:
        """Record the last statement, which is about to be answered. Raises ``LimitError``.

        ``whole`` is the reply, if one reply holds the entire result. Without it, the caller must
        add the rows that it sends to the returned ``SentRows``.
        """
        statement = self._unanswered
        sent = self._unanswered.request
        statement.told = whole
        statement.ends = self._answered_ends = self.written.ends
        self.first = self.first or sent
        self._bytes += STATEMENT_BYTES + len(sent.query) + len(sent.parameters)
        if self._bytes > limits.RECORDING_BYTES_MAX:
            most = f"{limits.RECORDING_BYTES_MAX >> 20} MiB"
            if self.serializable:
                raise LimitError(
                    "The queries and parameters of a serializable transaction may take at most "
                    f"{most}, and each query counts as at least 1 KiB. Nothing of the transaction "
                    "was done. Divide it, or use the isolation level 'snapshot'.",
                    code="Neo.ClientError.General.LimitReached",
                )
            self._obstacle = f"its queries and parameters take more than {most}"
        # The transaction will never be replayed, so its statements need not be kept.
        if self._obstacle:
            self._statements = []
            self._cursor_statements = []
            return None
        self._statements.append(statement)
        if whole is None:
            columns_max = inf if self.serializable else COLUMN_ROWS_MAX
            statement.told = SentRows(DIALECTS[sent.dialect], columns_max)
            self._cursor_statements.append(len(self._statements) - 1)
        elif len(whole.body) <= KEPT_BYTES_MAX:
            return None
        return statement.rows()

    def own_graph(self) -> Root | None:
        """Return the snapshot's fork to which the transaction has applied its writes, if any."""
        return self.work.fork if self._graph_after_move is None else None

    @property
    def only_gds_writes(self) -> bool:
        """Whether all recorded statements work only on ``gds`` projections."""
        return all(one.prepared.shape.analysed.only_gds_writes for one in self._statements)

    def read_sets(self) -> list[ReadSet]:
        """The read sets of the recorded statements, and that of the unanswered one."""
        statements = [] if self._obstacle else [*self._statements, self._unanswered]
        if len(statements) > _ANCHORED_MAX:
            by_shape = {statement.prepared.shape: statement.prepared for statement in statements}
            return [read_set_of(prepared) for prepared in by_shape.values()]
        statement_reads = []
        for statement in statements:
            is_small = len(statement.request.parameters) <= limits.SHORT_REQUEST_BYTES_MAX
            statement_reads.append(
                read_set_of(statement.prepared, statement.parameters() if is_small else None)
            )
        return statement_reads

    def answered(self, unanswered: Statement | None) -> list[Answered]:
        """Export the recorded read-only statements, so that a server can take them over.

        ``unanswered`` is left out: it failed while producing its first rows.
        """
        return [
            Answered(
                statement.request,
                None if statement.now is None else nanoseconds(statement.now),
                "" if statement.seed is None else f"{statement.seed:x}",
                statement.generated,
                statement.rows().count,
                statement.rows().has_more,
                statement.rows().digest(),
            )
            for statement in self._statements
            if statement.request is not unanswered
        ]

    def adopt(self, statements: Iterable[tuple[Prepared, Answered]], obstacle: str) -> None:
        """Record statements that another process has answered. Call before running any here."""
        self._obstacle = obstacle
        for prepared, one in statements:
            seed = int(one.seed, 16) if one.seed else None
            self._unanswered = _RecordedStatement(
                prepared, one.request, one.now_ns, seed, (), one.generated
            )
            if (rows := self.keep()) is not None:
                rows.count = one.count
                rows.has_more = one.has_more
                rows.is_open = False
                rows.foreign_digest = one.digest

    def verify(self) -> None:
        """Replay all recorded statements on the same snapshot. Raises as ``move_to`` does."""
        self._move(self.written.root, only_if_small=False, runs_all=True)

    def note_outside_effect(self) -> None:
        """Record that a statement is about to have an outside effect, which must not be repeated.

        Raises ``ConflictError`` if this happens during a replay.
        """
        if (running := self._inputs.running) is not None:
            running.is_outside = True
        if not self.serializable:
            self._obstacle = _OUTSIDE_EFFECT
            if self._is_replaying:
                self.check_movable()

    # ----------------------------------------------------------------- trying a newer state

    @property
    def is_small(self) -> bool:
        """Whether a replay is quick enough for the short lane."""
        return _are_small(self._statements)

    def acts_same_on(
        self, newer: NewerState, parameters: dict[str, Any], result: Result, only_if_small: bool
    ) -> bool | None:
        """Whether the unanswered statement has the same rows and writes on ``newer``.

        ``result`` is that of its run on the snapshot. With ``only_if_small``, returns None unless
        the answer is quickly found. A statement that must not run twice counts as the same.
        """
        statement = self._unanswered
        if statement.is_outside:
            return True

        def compare() -> bool | None:
            shown = result
            if (trial := self._try_on(newer, parameters, only_if_small)) is None:
                return None
            work, other = trial
            if not _are_equal(work.write_set.steps, self.work.write_set.steps[statement.start :]):
                return False
            rows_max: float = inf
            if result.held is None and statement.prepared.kind == "read":
                # The rows are computed as the client fetches them, so a second run is compared.
                self._inputs.begin(self.work, statement)
                shown = self.work.run(statement.prepared, parameters)
                rows_max = COLUMN_ROWS_MAX
            dialect = DIALECTS[statement.request.dialect]
            digest = digest_of(shown, dialect, rows_max)
            return digest is not None and digest == digest_of(other, dialect, rows_max)

        return self._run_comparison(compare)

    def fails_on(self, newer: NewerState, parameters: dict[str, Any], error: GraphError) -> bool:
        """Whether the statement that has failed with ``error`` also does so on ``newer``."""
        if self._unanswered.is_outside:
            return True
        self._is_replaying = True
        try:
            self._try_on(newer, parameters, only_if_small=False)
        except GraphError as again:
            return again.code == error.code
        finally:
            self._is_replaying = False
        return False

    def _try_on(
        self, newer: NewerState, parameters: dict[str, Any], only_if_small: bool
    ) -> tuple[Transaction, Result] | None:
        """Run the unanswered statement on ``newer`` plus the earlier statements' writes.

        Returns the trial's own transaction and result, or None if ``only_if_small`` is set and the
        trial would not be quick. The recording stays on its snapshot.
        """
        statement = self._unanswered
        rebase = self._rebase = self._rebase or Rebase()
        steps = self.work.write_set.steps
        root = rebase.onto(newer, steps, statement.start, only_if_small=only_if_small)
        if root is None:
            return None
        work = self._begin(root, self.work.began)
        result = self._run_again(work, statement, parameters, only_if_small)
        return None if result is None else (work, result)

    def continue_on(self, newer: NewerState) -> None:
        """Continue on ``newer`` with the writes so far, although the results may differ there.

        This is read committed, for a statement that can be neither tried nor run again. Conflicts
        are still those since the snapshot. Raises ``GraphError`` if the writes do not fit.
        """
        self._rebase_work(newer, only_if_small=False)
        self._obstacle = self._obstacle or _OUTSIDE_EFFECT

    def defer_move(self, newer: NewerState, *, only_if_small: bool) -> bool:
        """Go on from ``newer`` with the writes of the answered statements, and owe their replay.

        With ``only_if_small``, returns False unless that is quick. Raises as ``continue_on`` does.
        """
        has_moved = self._rebase_work(newer, only_if_small)
        self.is_deferred |= has_moved
        return has_moved

    def _rebase_work(self, newer: NewerState, only_if_small: bool) -> bool:
        """Replace ``work`` by a transaction on ``newer`` with the answered statements' writes.

        No statement runs again. Returns False, without moving, if ``only_if_small`` is set and
        applying the writes would not be quick.
        """
        whole = self.work.write_set
        ends = self._answered_ends
        rebase = self._rebase = self._rebase or Rebase()
        rebased = rebase.onto(newer, whole.steps, ends[0], only_if_small=only_if_small)
        if rebased is None:
            return False
        root = rebased.fork()
        catalogs = WriteSet(
            projections=whole.projections, triggers=whole.triggers, sources=whole.sources
        )
        root.apply(catalogs, partial=True)
        work = self._begin(root, self.work.began)
        work.take_writes(self.work, *ends)
        work.write_set.projections = whole.projections
        work.write_set.triggers = whole.triggers
        work.write_set.sources = whole.sources
        self.work = work
        self.written = self.written.go_on(newer.root, work, ends)
        self._graph_after_move = root, ends[0]
        self.due = None
        return True

    def writes_same_on(self, root: Root, *, compares_rows: bool) -> bool:
        """Whether the recorded statements write the same on ``root``, which is not modified.

        With ``compares_rows``, those from the first write to the last one must also return the same
        rows, since the client may have chosen its later writes by them. No obstacle may exist.
        """
        statements = self._statements
        writing = [place for place, one in enumerate(statements) if one.prepared.kind != "read"]
        work = self._begin(root, self.work.began)

        def compare() -> bool:
            for statement in statements[writing[0] : writing[-1] + 1]:
                is_compared = compares_rows and statement is not statements[writing[-1]]
                if statement.prepared.kind == "read" and not is_compared:
                    continue
                result = self._run_again(work, statement, statement.parameters(), False)
                if is_compared and not statement.rows().are_first_of(cast(Result, result)):
                    return False
            return _are_equal(work.write_set.steps, self.work.write_set.steps)

        return bool(self._run_comparison(compare))

    def _run_comparison(self, compare: Callable[[], bool | None]) -> bool | None:
        """Call a function that replays statements. A statement that fails is a difference."""
        self._is_replaying = True
        try:
            return compare()
        except LimitError, CorruptionError:
            raise
        except GraphError, BoltError:
            return False
        finally:
            self._is_replaying = False

    # ----------------------------------------------------------------- running again

    @property
    def obstacle(self) -> str:
        """Why the statements cannot run again; empty if they can."""
        for statement in map(self._statements.__getitem__, self._cursor_statements):
            if not statement.rows().is_comparable:
                return "one of its results is too large to be compared"
        return self._obstacle

    def has_replays_left(self, *, for_read: bool = False) -> bool:
        """Whether another replay keeps the cost linear. Writes leave half the budget to reads."""
        replays_max = REPLAYS_FREE + REPLAYS_PER_STATEMENT * len(self._statements)
        return self._replay_count <= (2 * replays_max if for_read else replays_max)

    @property
    def may_defer(self) -> bool:
        """Whether a replay at COMMIT can take the place of one now.

        The COMMIT of a transaction that has written nothing does not reach the leader.
        """
        return self._answered_ends[0] > 0 and not (self.is_outdated or self.obstacle)

    def check_movable(self) -> None:
        """Raise ``ConflictError`` if the statements cannot be replayed on a newer state."""
        if obstacle := self.obstacle:
            raise ConflictError(
                "Another transaction changed the same nodes, relationships or unique keys since "
                "this one began. This one cannot be replayed on the newer data, because "
                f"{obstacle}. Nothing of it was done; run it again."
            )

    def move_to(self, root: Root, *, only_if_small: bool = False) -> bool:
        """Replay the recorded statements on the snapshot ``root``, and continue from there.

        ``root`` is not modified. With ``only_if_small``, return False without moving unless the
        statements are few and small.

        Raises:
            ConflictError: the client would have got different results, or there is an obstacle.
            LimitError: the time or the memory of the transaction is used up.
        """
        self.check_movable()
        if only_if_small and not _are_small(self._statements):
            return False
        self._is_replaying = True
        try:
            return self._move(root, only_if_small)
        finally:
            self._is_replaying = False

    def move_unchanged(self, root: Root) -> bool:
        """Move to ``root`` together with the last statement, which has no rows and is unanswered.

        Returns False without moving, unless all statements are small, and give the same results and
        write the same keys there. No statement may have an open cursor.
        """
        statements = [*self._statements, self._unanswered]
        if self.obstacle or not _are_small(statements):
            return False
        self._unanswered.told = SentRows(DIALECTS[self._unanswered.request.dialect], has_more=False)
        self._unanswered.ends = self.written.ends
        work = self._begin(root, self.work.began)
        written = WrittenKeys(root, work)
        self._is_replaying = True
        try:
            for number, statement in enumerate(statements, 1):
                if (result := self._replay(work, number, statement, only_if_small=True)) is None:
                    return False
                if result.query_type != "r":
                    written.add_statement(work.write_set)
                if (written.ends, self._inputs.taken) != (statement.ends, list(statement.ids)):
                    return False
        except GraphError:  # the error must not be shown, since its cause may be uncommitted
            return False
        finally:
            self._is_replaying = False
        if not all(map(_are_equal_sets, written.joined(), self.written.joined())):
            return False
        self.work = work
        self.written = written
        self._reach = None
        self._graph_after_move = None
        self._rebase = self.due = None
        self.is_deferred = False
        return True

    def _move(self, root: Root, only_if_small: bool, *, runs_all: bool = False) -> bool:
        """Replay the statements on ``root``, and continue there. Raises as ``move_to`` does.

        A long transaction is replayed only up to the last statement that the commits of others may
        have affected, unless ``runs_all`` is set. Those commits are then merged into its own graph.
        If that merge fails, the replay continues to the end.

        Returns False, without moving, if ``only_if_small`` is set and a statement is not small.
        """
        work = self._begin(root, self.work.began)
        statements = self._statements
        written = WrittenKeys(root, work)
        replayed = []
        changes = None
        merged_root = None
        is_long = len(statements) > SHORT_STATEMENTS_MAX
        runs_all = runs_all or self.is_deferred
        if is_long and self._context.limits.restrictions is None and not runs_all:
            changes = ChangedEntities.between(self.written.root, root, len(statements))
        affected_count = len(statements) if changes is None else self._last_affected(changes)
        for position, statement in enumerate(statements):
            if (
                changes
                and position == affected_count
                and (merged_root := self._merge_changes(changes, position, work))
            ):
                break
            if (result := self._replay(work, position + 1, statement, only_if_small)) is None:
                return False
            if result.query_type != "r":
                written.add_statement(work.write_set)
            # A cursor that is still open continues with the rows of the new result.
            successor = result if statement.rows().is_open else None
            replayed.append((statement, successor, self._inputs.taken, written.ends))
        self.check_movable()  # check again: a procedure may have swallowed the ConflictError
        # The replay has succeeded. Only now are the recorded statements updated.
        for statement, successor, ids, ends in replayed:
            statement.rows().successor = successor
            statement.ids = ids
            statement.ends = ends
        if merged_root is None:
            self._reach = self._graph_after_move = self._rebase = None
        else:
            work = self._begin(merged_root, work.began)
            ends = statements[-1].ends
            work.take_writes(self.work, *ends)
            written = self.written.go_on(root, work, ends)
            self._graph_after_move = (merged_root, ends[0])
        self.work = work
        self.written = written
        self._answered_ends = written.ends
        self._replay_count += len(replayed)
        self.is_deferred = False
        self.due = None
        return True

    def _last_affected(self, changes: ChangedEntities) -> int:
        """The number of the last statement that must run again; 0 if none must."""
        reach = self._reach or Reach()
        statements = self._statements
        self._reach = reach
        steps = self.work.write_set.steps
        reach.add_steps(
            steps[self._step_count_after(reach.count) : self._step_count_after(len(statements))]
        )
        for statement in statements[reach.count :]:
            reach.add(statement.prepared, statement.parameters())
        # A statement with an open cursor always runs again, to give that cursor a new result.
        unread = [
            place + 1 for place in self._cursor_statements if statements[place].rows().is_open
        ]
        return max([changes.last_affected(reach), *unread])

    def _step_count_after(self, count: int) -> int:
        """The number of write-set steps that the first ``count`` statements have produced."""
        return self._statements[count - 1].ends[0] if count else 0

    def _merge_changes(
        self, changes: ChangedEntities, count: int, replay: Transaction
    ) -> Root | None:
        """Return the transaction's graph with other transactions' ``changes`` merged in.

        Returns None if the merge is not possible, or if ``replay`` of the first ``count``
        statements wrote anything other than their first run did.
        """
        whole = self.work.write_set
        replayed_steps = replay.write_set.steps
        old, new = changes.roots
        original_steps = whole.steps[: self._step_count_after(count)]
        changes_catalogs = whole.projections or whole.triggers or whole.sources
        if changes_catalogs or whole.has_schema or len(original_steps) != len(replayed_steps):
            return None
        # Give up if the replay wrote anything different. Also give up if they write an entity that
        # another transaction has changed: the merge cannot see a write that stored the old value.
        if original_steps and (
            not _are_equal(original_steps, replayed_steps)
            or _ids_of(original_steps).meets(KeySet(changes.nodes, changes.relationships))
        ):
            return None
        # The transaction's present graph may have the writes of a statement that is not answered.
        saved, start = self._graph_after_move or (old, 0)
        own = saved.fork()
        try:
            own.apply(WriteSet(whole.steps[start : self._statements[-1].ends[0]]), partial=True)
            if own.dangling or (planned := merging.merge(old, own, new)).conflict_count:
                return None
            merged = planned.applied_to(own)
        except GraphError:
            # Fall back to a full replay, in which the responsible statement hits this error again.
            return None
        merged.changes = new.changes
        merged.projections = new.projections
        merged.triggers = new.triggers
        return merged

    def _replay(
        self, work: Transaction, number: int, statement: _RecordedStatement, only_if_small: bool
    ) -> Result | None:
        """Run a statement again, and raise ``ConflictError`` if its counters or sent rows differ.

        ``number`` is its position for the error message, counted from 1. Returns None if
        ``only_if_small`` is set and the statement is not small.
        """
        try:
            result = self._run_again(work, statement, statement.parameters(), only_if_small)
            if result is not None and result.counters != statement.counters:
                raise _replay_conflict(number, statement, "make a different number of changes")
            if result is not None and not statement.rows().are_first_of(result):
                raise _replay_conflict(number, statement, "return different rows")
        except ConflictError, LimitError:
            raise
        except (GraphError, BoltError) as error:
            raise _replay_conflict(number, statement, "fail") from error
        return result

    def _run_again(
        self,
        work: Transaction,
        statement: _RecordedStatement,
        parameters: dict[str, Any],
        only_if_small: bool,
    ) -> Result | None:
        """Run a statement with the time, seed, ids and execution mode of its first run."""
        self._inputs.begin(work, statement)
        work.code_generation = ALWAYS if statement.generated else NEVER
        if only_if_small:
            return work.run_small(statement.prepared, parameters)
        return work.run(statement.prepared, parameters)


def nanoseconds(moment: Moment) -> int:
    """Convert a timestamp to nanoseconds since 1970."""
    if isinstance(moment, int):
        return moment
    return int((moment.to_ordinal() - UNIX_EPOCH_ORDINAL) * NANOS_PER_DAY + moment.time().ticks)


def _join_keys(keys: list[tuple[ConflictKeys, ConflictKeys]]) -> tuple[ConflictKeys, ConflictKeys]:
    entities = KeySet(*[each for each, _ in keys])
    unique = KeySet(*[each for _, each in keys])
    return entities.joined(), unique.joined()


def _are_equal(steps: list[Step], others: list[Step]) -> bool:
    """Compare write steps in encoded form, because Python treats 1 and 1.0 as equal."""
    if len(steps) != len(others):
        return False
    one = WriteSet(steps)
    other = WriteSet(others)
    return not steps or (pack(one) or encode(one)) == (pack(other) or encode(other))


def _are_equal_sets(one: ConflictKeys, other: ConflictKeys) -> bool:
    return isinstance(one, set) and isinstance(other, set) and one == other


def _ids_of(steps: list[Any]) -> KeySet:
    """The ids of the nodes and relationships that steps create or change."""
    single = {step.id for step in steps if type(step) in ENTITY_CHANGES}
    return KeySet(
        single, *[distinct(step.ids) for step in steps if isinstance(step, BulkOperation)]
    )


def _are_small(statements: list[_RecordedStatement]) -> bool:
    return len(statements) <= SHORT_STATEMENTS_MAX and all(
        each.generated and len(each.request.parameters) <= limits.SHORT_REQUEST_BYTES_MAX
        for each in statements
    )


def _replay_conflict(number: int, statement: _RecordedStatement, what: str) -> ConflictError:
    text = statement.prepared.text
    shown = text if len(text) <= SHOWN_CHARS_MAX else f"{text[:SHOWN_CHARS_MAX]}..."
    return ConflictError(
        f"Another transaction was committed since this one began, and query {number} of this one "
        f"would now {what}: {shown}\nNothing of it was done; run it again."
    )
