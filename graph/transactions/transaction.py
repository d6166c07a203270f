"""Runs the statements of one transaction, one after another, on one version of a graph.

A transaction changes its root as its writes run and gathers their write sets. It has no rollback:
after a statement has failed, the transaction is ``failed`` and its root must be dropped by the
caller. A ``shared`` root is never changed.

A small statement that runs often is run by a generated function (``cypher/codegen``), which writes
to an ``Overlay``. If the root is shared, or the transaction is explicit, these changes stay
*pending*: they are applied only when a root that includes them is needed. So most small
transactions copy no chunk.

For a user with restrictions, a view takes the place of the root from the start
(``restricted/view.py``). Nothing that runs in the transaction gets hold of the root itself.

A *root* is one version of the graph. An *overlay* keeps a few changes in dictionaries on top of an
unchanged root. ``run`` is the entry point. It first tries generated code (``run_small``), and
otherwise plans the statement and runs its vectorized *operators* (``_dispatch``).
``prepared.shape`` is the statement without its literals, which holds the cached plans.

A typical use is::

    transaction = Transaction(engine, root, allocator, now=now, random=random, shared=True)
    result = transaction.run(engine.prepare("CREATE (:User {id: $id})"), {"id": 7})
    transaction.write_set  # the changes, which the caller commits
"""

import weakref
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.graph.authorization.restricted.view import restricted, stored_root
from rayft.graph.authorization.restricted.writes import CheckedWrites
from rayft.graph.cypher.codegen import NEVER, Policy
from rayft.graph.cypher.operators.base import Execution, by_bytes
from rayft.graph.cypher.operators.profile import Profile, ProfiledBudget
from rayft.graph.cypher.operators.writes.statement_writer import StatementWriter
from rayft.graph.cypher.reports.explain import describe
from rayft.graph.cypher.reports.plan_text import plan_text
from rayft.graph.cypher.reports.remark_notifications import is_empty, notifications_of
from rayft.graph.cypher.reports.vector_lengths import length_warnings
from rayft.graph.cypher.runtime.budget import Budget, MemoryReservation, QueryLimits, chunk_bytes
from rayft.graph.cypher.runtime.evaluation import Context, missing_parameter
from rayft.graph.cypher.statements.measurements import RunValues
from rayft.graph.cypher.statements.parallel_execution import one_partition
from rayft.graph.cypher.statements.prepared import Executable, Prepared
from rayft.graph.cypher.syntax import Mode, SchemaCommand
from rayft.graph.cypher.syntax.statements import GRAPH_TYPE
from rayft.graph.errors import CorruptionError, CypherArgumentError, GraphError, LimitError
from rayft.graph.notifications import NO_DIMENSIONS, no_effect
from rayft.graph.result import Batch, Result, VectorBatch
from rayft.graph.storage.adjacency.hubs import ChargedLists
from rayft.graph.storage.cells.stored_values import CacheShare
from rayft.graph.storage.overlay import Overlay
from rayft.graph.storage.schema import VECTOR
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import Counters, WriteSet
from rayft.graph.storage.writes.growth import growth_bytes, memory_growth_bytes
from rayft.graph.supervision import refuse_long_planning, supervised
from rayft.graph.transactions.in_transactions import BatchedStatement
from rayft.graph.transactions.result_columns import result_column
from rayft.graph.values.references import materialise_column
from rayft.graph.values.temporal.values import Moment
from rayft.graph.values.vector import Chunk

if TYPE_CHECKING:
    from random import Random

    from rayft.graph.cypher.codegen import pieces
    from rayft.graph.engine import Engine
    from rayft.graph.library.graph_types import commands as graph_types
    from rayft.graph.library.procedures import schema_commands, ttl_commands
else:
    graph_types = LazyModule("rayft.graph.library.graph_types.commands")
    pieces = LazyModule("rayft.graph.cypher.codegen.pieces")
    schema_commands = LazyModule("rayft.graph.library.procedures.schema_commands")
    ttl_commands = LazyModule("rayft.graph.library.procedures.ttl_commands")


ACCESS_MODE = "Neo.ClientError.Statement.AccessMode"
TRANSACTION_FAILED = "Neo.ClientError.Transaction.TransactionTerminated"
SCHEMA_AFTER_WRITE = "Neo.ClientError.Transaction.ForbiddenDueToTransactionType"
_DEFAULT_LIMITS = QueryLimits()
# The number of tracked cursors at which finished ones are pruned.
_CURSORS_CHECKED = 64  # tuning only; tests vary it from 1 to 4
# Pending write steps are applied to the root once there are more than this, because some reads of
# the overlay scan all of them.
_PENDING_STEPS_MAX = 256  # tuning only; tests vary it from 0 to 16


class Transaction:
    """Runs statements on one state of the graph, and collects their write sets.

    Only one thread at a time may use a transaction.
    """

    __slots__ = (
        "_allocator",
        "_clock",
        "_cursors",
        "_engine",
        "_explicit",
        "_generated_code_failed_for",
        "_has_schema",
        "_overlay",
        "_pending",
        "_reservations",
        "_shared",
        "base",
        "began",
        "choices",
        "code_generation",
        "failed",
        "limits",
        "random",
        "read_only",
        "write_set",
    )

    def __init__(
        self,
        engine: Engine,
        root: Root,
        allocator: IdAllocator | None,
        *,
        now: Moment,
        random: Random,
        read_only: bool = False,
        limits: QueryLimits = _DEFAULT_LIMITS,
        explicit: bool = False,
        shared: bool = False,
        clock: Callable[[], Moment] | None = None,
    ) -> None:
        """Begin a transaction.

        Args:
            engine: the engine whose statements run here; it holds no state of a transaction.
            root: the state to read and, unless ``read_only``, to change.
            allocator: gives the ids of new entities; a read-only transaction needs none.
            now: when the transaction begins.
            clock: returns the start time of each statement. With None, all start at ``now``.
            limits: the resource limits and permissions of each statement.
            random: source of rand() and randomUUID(); may be shared by transactions.
            explicit: defers existence and type constraints until ``write_set`` is applied as a
                whole, because a later statement may add what they require of a new entity.
            shared: others read ``root``, so the transaction forks it before the first change. Most
                small transactions never do.
        """
        self._engine = engine
        self._explicit = explicit
        self._shared = shared
        # The root without the pending changes. It suffices for reading the schema and for planning.
        self.base = root
        if limits.restrictions is not None:
            self.base = restricted(root, limits.restrictions, writes=not read_only)
        # The changes that the overlay shows, and that ``base`` does not have yet.
        self._pending: WriteSet | None = None
        self._overlay: Overlay | None = None
        # The statement whose generated function ``run_small`` has just tried without success.
        self._generated_code_failed_for: Prepared | None = None
        # The policy for running statements as generated functions; None uses the engine's.
        self.code_generation: Policy | None = None
        # Records which batches the next statement tries, or repeats an earlier run's choices.
        self.choices: list[bool] | None = None
        self.read_only = read_only
        self.write_set = WriteSet([], [])
        self._has_schema = False  # cached, because ``write_set`` would scan all its steps
        self.failed = False
        self._allocator = allocator
        # The next statement's limits. A replacement must have the same restrictions.
        self.limits = limits
        # The memory reserved by each writing statement, paired with the number of steps that
        # ``write_set`` had when that statement ended.
        self._reservations: tuple[tuple[int, MemoryReservation], ...] = ()
        self.began = now
        self._clock = clock
        self.random = random
        self._cursors: list[weakref.ref[_ReadCursor]] = []

    def take_writes(self, other: Transaction, steps: int, merges: int) -> None:
        """Adopt a prefix of another transaction's write set, which the root already contains.

        The prefix consists of the first ``steps`` steps and the first ``merges`` MERGE records.
        """
        whole = other.write_set
        self.write_set = WriteSet(whole.steps[:steps], whole.merged[:merges])
        self._reservations = tuple(pair for pair in other._reservations if pair[0] <= steps)

    @property
    def root(self) -> Root:
        """The graph as the transaction sees it. Pending changes are applied now."""
        self._apply_pending()
        return self.base

    def _apply_pending(self) -> None:
        """Apply the pending changes to the root, forking it if need be, and drop the overlay."""
        self._overlay = None
        if self._pending is not None:
            self._fork_if_shared()
            self.base.apply(self._pending, partial=self._explicit)
            self._pending = None

    @property
    def fork(self) -> Root | None:
        """The transaction's private root with all its writes, or None if it has not forked yet.

        A shared root is not forked as long as all writes are still pending in the overlay.
        """
        return None if self._shared else stored_root(self.root)

    def run_small(
        self,
        prepared: Prepared,
        parameters: Mapping[str, Any] | None = None,
        *,
        may_wait: bool = False,
    ) -> Result | None:
        """Run a small statement as generated code, within milliseconds, and buffer all its rows.

        Returns None, with nothing done, if the statement is not known to be small, turns out large,
        or fails. ``run`` then runs it, or reports the error. With ``may_wait``, the statement may
        call procedures that can take long, such as a vector search. It is then not retried if its
        previous attempt here was unsuccessful.

        Raises:
            CorruptionError: a stored block cannot be read, and the transaction has failed.
            LimitError: with ``may_wait``, the planning has met a limit.
        """
        if may_wait and self._generated_code_failed_for is prepared:
            return None
        try:
            return self._run_generated(prepared, parameters or {}, may_wait)
        except CorruptionError:
            self._overlay = None
            self.failed = True
            raise

    def run(
        self,
        prepared: Prepared,
        parameters: Mapping[str, Any] | None = None,
        partition: tuple[int, int] = (0, 1),
    ) -> Result:
        """Run one statement. For a read, ``partition`` selects a partition as (index, count).

        Raises:
            GraphError: the statement failed and so did the transaction. A read may fail later,
                while its result is pulled; that does not fail the transaction.
        """
        if partition[1] == 1 and (small := self.run_small(prepared, parameters, may_wait=True)):
            return small
        self._generated_code_failed_for = None
        if self.failed:
            raise GraphError(
                "A statement of this transaction has failed; roll it back.",
                code=TRANSACTION_FAILED,
            )
        all_parameters: Mapping[str, Any] = parameters or {}
        if prepared.literals:
            all_parameters = {**all_parameters, **prepared.literals}
        self.failed = True  # reset below if the statement succeeds
        expected = prepared.shape.analysed.parameters
        if not expected <= all_parameters.keys() and prepared.mode is not Mode.EXPLAIN:
            # Fail even if no row needs the value yet, since the first such row would fail anyway.
            raise missing_parameter(*(expected - all_parameters.keys()))
        was_empty = is_empty(self.base)
        try:
            result = self._dispatch(prepared, all_parameters, partition)
        except OverflowError as error:
            raise CypherArgumentError("An integer is out of the range of 64 bits.") from error
        self.failed = False
        if prepared.shape.remarks or self.base.schema.enforcing:
            result.notifications += notifications_of(prepared, self.root, was_empty)
        return result

    def _dispatch(
        self, prepared: Prepared, parameters: Mapping[str, Any], partition: tuple[int, int] = (0, 1)
    ) -> Result:
        """Plan a statement, and run it as a read, a write or a change of the schema."""
        is_writing = prepared.kind in ("write", "schema") and prepared.mode is not Mode.EXPLAIN
        if is_writing and self.read_only:
            raise GraphError(
                "Writing in read access mode not allowed. Attempted write to the graph in a"
                " read-only transaction.",
                code=ACCESS_MODE,
            )
        if prepared.kind == "schema":
            return self._run_schema_command(prepared, parameters)
        if prepared.in_transactions:
            return self._run_batches_inline(prepared, parameters)
        values = RunValues(parameters, self.began)
        if prepared.mode is Mode.RUN:
            # All partitions of a read need the same plan, regardless of what their servers ran
            # before. So a partitioned read is not planned for its parameter values.
            make_plan = partial(
                prepared.shape.fitting, self.root, values if partition[1] == 1 else None
            )
        else:
            make_plan = partial(prepared.shape.explained, self.root, values)
        executable = supervised(self._check_limits, make_plan)
        if prepared.mode is Mode.EXPLAIN:
            parallel = executable.parallel if prepared.is_parallel else None
            plan = executable.plan if parallel is None else parallel.explained(self.root)
            return Result(
                prepared.fields,
                iter(()),
                prepared.query_type,
                None,
                lambda: describe(plan, executable.fields, prepared.literals),
            )
        if prepared.kind == "write":
            with CacheShare(self.limits.memory_bytes_max):
                return self._write(prepared, executable, parameters)
        return self._read(prepared, executable, parameters, partition)

    def plan(self, prepared: Prepared, parameters: Mapping[str, Any]) -> None:
        """Make a query's plan for a later run, within the limits. Raises ``GraphError``."""
        shape = prepared.shape
        values = {**parameters, **prepared.literals}
        is_run = prepared.kind == "write" and prepared.mode is Mode.RUN and not shape.pieces
        if is_run and shape.analysed.parameters <= values.keys():
            self._make_plan(prepared, values, self._check_limits)

    def _make_plan(
        self, prepared: Prepared, parameters: Mapping[str, Any], check: Callable[[], None]
    ) -> Executable:
        values = RunValues(parameters, self.began)
        return supervised(check, partial(prepared.shape.executable, self.base, values))

    def _check_limits(self) -> None:
        Budget(self.limits).check()

    def _new_execution(self, prepared: Prepared, parameters: Mapping[str, Any]) -> Execution:
        """Create the context and the budget in which the operators run one statement."""
        profile = Profile(self.limits.clock) if prepared.mode is Mode.PROFILE else None
        now = self.began if self._clock is None else self._clock()
        limits = self.limits
        budget = Budget(limits) if profile is None else ProfiledBudget(limits, profile)
        context = Context(self.root, parameters, now, self.random, budget.check, budget)
        context.begun = self.began
        context.prepare = self._engine.prepare
        context.real_time = limits.real_time
        if not prepared.shape.is_optimized:
            context.prepare = partial(self._engine.prepare, is_optimized=False)
        if prepared.virtual_ids is not None:
            context.cache[Context.virtual_ids] = prepared.virtual_ids
        return Execution(context, budget, prepared.argument, limits.chunk_rows, profile=profile)

    # ----------------------------------------------------------------- generated functions

    def _run_generated(
        self, prepared: Prepared, parameters: Mapping[str, Any], may_wait: bool
    ) -> Result | None:
        """Run a statement as generated code, or return None if the operators must run it.

        The statement is first checked for what generated code cannot do, and then planned. A write
        runs on the overlay, and its changes are kept only if all of it succeeds.
        ``_generated_code_failed_for`` remembers a failed attempt, so that ``run`` does not repeat
        it.
        """
        shape = prepared.shape
        writes = prepared.kind == "write"
        if self.failed or prepared.mode is not Mode.RUN or shape.pieces or self.base.dangling:
            return None
        if prepared.kind != "read" and (not writes or self.read_only or self._has_schema):
            return None
        if prepared.literals:
            parameters = {**parameters, **prepared.literals}
        if not shape.analysed.parameters <= parameters.keys():
            return None
        try:
            executable = shape.planned(self.base)
            if executable is None:
                check = self._check_limits if may_wait else refuse_long_planning
                executable = self._make_plan(prepared, parameters, check)
        except CorruptionError:
            raise
        except GraphError as error:
            if may_wait and isinstance(error, LimitError):  # ``run`` would plan in vain again
                self.failed = True
                raise
            return None
        if (generated := executable.generated) is None:
            return None
        policy = self.code_generation or self._engine.code_generation
        program = generated.program(policy)
        if program is not None and program.may_wait and not may_wait:
            return None
        self._generated_code_failed_for = prepared
        if program is None:
            return None
        graph = self._writable_overlay() if writes else (self._overlay or self.root)
        new_context = partial(self._new_context, parameters)
        counters = None
        columns = generated.run(policy, graph, parameters, self.limits, new_context)
        if columns is None:
            if writes:
                self._overlay = None  # the overlay may hold partial writes of this statement
            return None
        steps_before = len(self.write_set.steps)
        if writes and (counters := self._adopt_overlay_changes()) is None:
            return None
        self._generated_code_failed_for = None
        held = [(len(columns[0]), columns)] if columns and columns[0] else []
        result = Result(prepared.fields, iter(held), prepared.query_type, counters, held=held)
        if writes and self.base.schema.vectors:
            steps = self.write_set.steps[steps_before:]
            result.met = length_warnings(self._overlay or self.base, self.base.schema, steps)
        if shape.remarks or self.base.schema.enforcing:
            # A name that ``base`` reports as unknown may have been created by a pending change.
            was_empty = is_empty(self.base)
            result.notifications = notifications_of(prepared, self.base, was_empty)
            if result.notifications and self._overlay and self._overlay.has_new_names:
                result.notifications = notifications_of(prepared, self.root, was_empty)
        return result

    def _writable_overlay(self) -> Overlay:
        """Return the overlay to write to. Pending changes are applied before a new one is made."""
        assert self._allocator is not None, "a transaction that writes needs an allocator"
        if self._overlay is None or (
            self._pending and len(self._pending.steps) > _PENDING_STEPS_MAX
        ):
            root = self.root
            self._overlay = Overlay(root, self._allocator, self.limits.nested_properties)
        return self._overlay

    def _adopt_overlay_changes(self) -> Counters | None:
        """Add the overlay's changes to the transaction. Returns None if the root rejects them."""
        assert self._overlay is not None
        write_set, counters = self._overlay.take_changes()
        if write_set.empty:
            return counters
        memory = self.limits.memory
        if memory is not None and memory.refusing and growth_bytes(self.base, write_set):
            self._overlay = None
            return None  # the statement is rerun by the operators, which report the error
        # A restricted user's changes stay pending only if applying them later is sure to succeed.
        may_stay_pending = self._explicit or self._shared
        if may_stay_pending and isinstance(self.base, CheckedWrites):
            may_stay_pending = self.base.surely_accepts(write_set, partial=self._explicit)
        if may_stay_pending and self._pending is not None:
            self._pending.extend(write_set)
        elif may_stay_pending:
            self._pending = write_set
        else:
            self._apply_pending()
            self._fork_if_shared()
            try:
                self.base.apply(write_set, partial=self._explicit)
            except CorruptionError:
                raise
            except GraphError:  # rejected: the rerun by the operators reports the error
                return None
        self.write_set.extend(write_set)
        return counters

    def _new_context(self, parameters: Mapping[str, Any]) -> Context:
        now = self.began if self._clock is None else self._clock()
        real_time = self.limits.real_time
        return Context(
            self.base, parameters, now, self.random, begun=self.began, real_time=real_time
        )

    # ----------------------------------------------------------------- reads

    def _read(
        self,
        prepared: Prepared,
        executable: Executable,
        parameters: Mapping[str, Any],
        partition: tuple[int, int],
    ) -> Result:
        """Start a reading statement with the operators.

        Its rows are computed as they are pulled.
        """
        execution = self._new_execution(prepared, parameters)
        execution.context.check_deleted = False  # only writes can meet deleted entities
        execution.context.is_read_only = True
        parallel = executable.parallel
        limits = self.limits
        # Parallel workers are used only if the transaction's graph has no changes of its own.
        is_constant = self.read_only or (self._shared and self.write_set.empty)
        if partition[1] > 1:
            chunks = one_partition(executable.plan, executable.operator, execution, *partition)
        elif parallel is not None and limits.workers is not None and is_constant:
            chunks = parallel.rows(execution, limits, is_asked=prepared.is_parallel)
        else:
            chunks = executable.operator.stream(execution)
        cursor = _ReadCursor(chunks, executable.fields, execution)
        if not self.read_only:
            # Track the cursor, so that a later write forks the root while rows are still unread.
            if len(self._cursors) >= _CURSORS_CHECKED:
                self._cursors = [ref for ref in self._cursors if _is_open(ref)]
            self._cursors.append(weakref.ref(cursor))
        if not executable.fields:
            return _make_result(prepared, executable, execution, _drained(cursor), None)
        return _make_result(prepared, executable, execution, cursor, None, cursor.next_vectors)

    def _fork_if_shared(self) -> None:
        """Fork the root before a write, if it is shared or an open cursor may still read it."""
        if self._shared or (self._cursors and any(_is_open(ref) for ref in self._cursors)):
            self.base = self.base.fork()
            self._shared = False
        self._cursors.clear()

    # ----------------------------------------------------------------- writes

    def _write(
        self, prepared: Prepared, executable: Executable, parameters: Mapping[str, Any]
    ) -> Result:
        """Run a writing statement to its end with the operators, and buffer its rows."""
        self._fork_if_shared()
        assert self._allocator is not None, "a transaction that writes needs an allocator"
        execution = self._new_execution(prepared, parameters)
        writer = StatementWriter(self.root, self._allocator, execution, prepared.shape.is_optimized)
        if self.choices is not None:
            writer.choices = self.choices
        may_generate = prepared.shape.is_optimized and self._engine.code_generation is not NEVER
        if may_generate and execution.profile is None:
            writer.run_piece = lambda *arguments: pieces.run_piece(*arguments)
        execution.writer = writer
        batches: list[Batch] = []
        try:
            with ChargedLists(execution.budget):
                for chunk in (prepared.operator or executable.operator).stream(execution):
                    if not (prepared.held or executable.fields):
                        continue
                    execution.budget.charge(chunk_bytes(chunk))
                    columns: Any = [chunk.columns[name] for name in executable.fields]
                    # A held step of a batched statement keeps its vectors. A client needs values.
                    if not prepared.held:
                        source = execution.context.deleted_relationships or self.root
                        check = execution.budget.check
                        columns = [materialise_column(one, source, check) for one in columns]
                    batches.append((chunk.length, columns))
        finally:
            execution.budget.close_files()
        writer.check_unique()
        # An explicit transaction checks existence and type constraints only at its commit.
        if not self._explicit:
            writer.root.check(writer.write_set)
        self._add(writer.write_set)
        if execution.budget.reservation is not None:
            self._reservations += ((len(self.write_set.steps), execution.budget.reservation),)
        if warnings := length_warnings(self.root, self.root.schema, writer.write_set.steps):
            execution.context.notify(warnings)
        if prepared.held:
            return Result(executable.fields, iter(batches), "w", writer.counters, met=warnings)
        result = _make_result(prepared, executable, execution, iter(batches), writer.counters)
        result.parts = execution.budget.write_parts or ()
        if not result.profiled:
            result.held = batches
        return result

    def _run_batches_inline(self, prepared: Prepared, parameters: Mapping[str, Any]) -> Result:
        """Run all batches of a statement inside this transaction, so that they commit with it.

        A failed batch is rolled back, so ON ERROR keeps its meaning.
        """
        run = BatchedStatement(
            prepared, parameters, now=self.began, random=self.random, limits=self.limits
        )
        self._fork_if_shared()
        while (step := run.next(lambda: self.root.fork())) is not None:
            fallback = self.root.fork()
            name = f"neo4j-transaction-{run.steps + 1}"
            try:
                result = self._dispatch(step.prepared, run.parameters)
            except GraphError as error:
                self.base = fallback
                run.failed(error, name)
            else:
                run.done(result, name)
        return run.result()

    def _run_schema_command(self, prepared: Prepared, parameters: Mapping[str, Any]) -> Result:
        """Run a command that changes indexes, constraints, the graph type or time to live."""
        plan = None if prepared.mode is Mode.RUN else lambda: _schema_plan(prepared)
        if prepared.mode is Mode.EXPLAIN:
            return Result((), iter(()), prepared.query_type, None, plan)
        if not self.write_set.empty and not self._has_schema:
            raise GraphError(
                "A transaction that has written data cannot change indexes or constraints; use"
                " a transaction of its own.",
                code=SCHEMA_AFTER_WRITE,
            )
        self._fork_if_shared()
        command = prepared.schema_command
        execution = self._new_execution(prepared, parameters)
        options = schema_commands.evaluated_options(command, execution.context)
        root = stored_root(self.root)
        nested = self.limits.nested_properties
        # Each kind of command is first turned into a write set, which is then applied.
        if command.target == "ttl":
            write_set = ttl_commands.ttl_write_set(
                command.action, options, root.schema, execution.context.now
            )
        elif command.target == GRAPH_TYPE:
            write_set = graph_types.graph_type_write_set(
                command, root.schema, nested, self.limits.read_dependencies
            )
        else:
            write_set = schema_commands.schema_write_set(
                command,
                root,
                parameters,
                options,
                allows_nested=nested,
                read_dependencies=self.limits.read_dependencies,
            )
        execution.budget.admit(memory_growth_bytes(root, write_set))
        counters = self.root.apply(write_set) if not write_set.empty else Counters()
        self._add(write_set)
        result = Result((), iter(()), prepared.query_type, counters, plan)
        may_do_nothing = command.if_exists or command.action == "drop"
        if write_set.empty and may_do_nothing and command.target != "ttl":
            created = command.action == "create"
            result.notifications = (no_effect(prepared.text, created=created),)
        elif _lacks_dimensions(command, options):
            result.notifications = (NO_DIMENSIONS,)
        return result

    def _add(self, write_set: WriteSet) -> None:
        """Add a statement's write set to the transaction's.

        Schema and data changes must not mix.
        """
        if write_set.empty:
            return
        if write_set.has_schema:  # a procedure can change the schema in the middle of a query
            if write_set.has_data or self.write_set.has_data:
                raise GraphError(
                    "A transaction that writes data cannot change indexes or constraints; use"
                    " a transaction of its own.",
                    code=SCHEMA_AFTER_WRITE,
                )
            self._has_schema = True
        elif self._has_schema:
            raise GraphError(
                "A transaction that has changed indexes or constraints cannot write data; use"
                " a transaction of its own.",
                code=SCHEMA_AFTER_WRITE,
            )
        self.write_set.extend(write_set)


# The number of rows of a read that are converted to Python values at a time.
MATERIALISED_ROWS = 256  # tuning only; tests vary it from 1 to 16


class _ReadCursor:
    """Iterates over the rows of a read, which are computed only as they are requested."""

    __slots__ = (
        "__weakref__",
        "_budget",
        "_chunks",
        "_fields",
        "_root",
        "_rows",
        "_share",
        "finished",
    )

    def __init__(
        self, chunks: Iterator[Chunk], fields: tuple[str, ...], execution: Execution
    ) -> None:
        self._root = execution.context.root
        self._budget = execution.budget
        self._share = CacheShare(execution.budget.left_bytes)
        self._fields = fields
        # Chunks are split into pieces, so that the first rows can be sent before the whole chunk
        # has been converted to Python values.
        # The batch size is in a list, so that ``next_vectors`` can change it for the running
        # generator.
        self._rows = [MATERIALISED_ROWS]
        self._chunks = _split_chunks(by_bytes(chunks, None, execution), self._rows)
        self.finished = False

    def __iter__(self) -> Iterator[Batch]:
        return self

    def __next__(self) -> Batch:
        return self._next(materialise_column)

    def next_vectors(self, rows: int) -> VectorBatch:
        """The next rows as vectors, about ``rows`` at most (see ``Result.next_vectors``)."""
        self._rows[0] = rows
        return self._next(result_column)

    def _next[Column](self, convert: Callable[..., Column]) -> tuple[int, list[Column]]:
        try:
            with self._share, ChargedLists(self._budget):
                chunk = next(self._chunks)
                return chunk.length, [
                    convert(chunk.columns[name], self._root, self._budget.check)
                    for name in self._fields
                ]
        except BaseException:
            self.finished = True
            self._budget.close_files()
            raise


def _split_chunks(chunks: Iterator[Chunk], rows: list[int]) -> Iterator[Chunk]:
    """Split chunks into batches of ``rows[0]`` rows. The caller may change that size meanwhile."""
    for chunk in chunks:
        if chunk.length <= rows[0]:
            if chunk.length:
                yield chunk
            continue
        start = 0
        while start < chunk.length:
            stop = start + rows[0]
            yield chunk.slice(start, stop)
            start = stop


def _is_open(reference: weakref.ref[_ReadCursor]) -> bool:
    cursor = reference()
    return cursor is not None and not cursor.finished


def _drained(cursor: _ReadCursor) -> Iterator[Batch]:
    """Run a read without columns, such as a void procedure, to its end, and yield no rows."""
    for _ in cursor:
        pass
    yield from ()


def _make_result(
    prepared: Prepared,
    executable: Executable,
    execution: Execution,
    batches: Iterator[Batch],
    counters: Counters | None,
    vectors: Callable[[int], VectorBatch] | None = None,
) -> Result:
    """Wrap a statement's rows as a ``Result``, with its profile if one was asked for."""
    result = Result(prepared.fields, batches, prepared.query_type, counters)
    if prepared.mode is Mode.PROFILE:
        result.profiled = True
        result.describe = lambda: describe(
            executable.plan, executable.fields, prepared.literals, execution.profile
        )
    else:
        result.vectors = vectors
    result.met = execution.context.notifications
    return result


def _lacks_dimensions(command: SchemaCommand, options: Any) -> bool:
    """Whether a command makes a vector index that takes vectors of any length."""
    if (command.action, command.kind) != ("create", VECTOR) or isinstance(options, list):
        return False
    return "vector.dimensions" not in (options or {}).get("indexConfig", {})


def _schema_plan(prepared: Prepared) -> dict[str, Any]:
    command = prepared.schema_command
    name = f"{command.action.capitalize()}{command.target.title().replace(' ', '')}"
    plan: dict[str, Any] = {"operatorType": name, "args": {}, "identifiers": [], "children": []}
    plan["args"]["string-representation"] = plan_text(plan)
    return plan
