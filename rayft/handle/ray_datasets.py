"""Reads query results into Ray Data's Datasets, and writes Datasets to the graph.

Reading: when a Dataset is executed, a transaction is opened on a follower, and every read task
fetches its partition of the rows from this transaction's snapshot (``session/options.py``). So all
tasks see the same data, even if Ray retries them. The transaction is kept open by a thread of the
program that executes the Dataset, for as long as the servers allow.

All blocks of a Dataset must have one schema, and any row may widen a column's type. So that program
first streams the whole result once, keeps only the types, and gives them to the tasks.

Writing: each write task sends its rows in batches, and each batch is one write. The same write
raises a count of batches in the task's progress (``transfer/progress.py``). A retried task reads
that count to find where to resume, and a batch that is already counted does nothing.
"""

from __future__ import annotations

import secrets
import threading
import weakref
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from rayft.actors.base.errors import RayftError
from rayft.actors.database.past.authors import job_metadata
from rayft.client.bulk.batch_writer import row_batches
from rayft.client.bulk.write_summary import WriteSummary, WriteTally
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.client.statement_kinds import has_use_clause
from rayft.client.transaction_session import TransactionSession
from rayft.frames.extras import needed
from rayft.frames.frame import Frame
from rayft.frames.numpy_columns import ListSurvey, survey_lists
from rayft.graph.storage.sources import LoadRecord
from rayft.transfer.progress import Progress, forget, unfinished_loads
from rayft.transfer.progress_nodes import ADVANCE_STATISTICS

needed("pandas")
ray: Any = needed("ray")
needed("ray.data")
from ray.data.block import BlockAccessor, BlockMetadata  # noqa: E402
from ray.data.datasource import Datasink, Datasource, ReadTask  # noqa: E402
from ray.data.extensions import ArrowTensorArray  # noqa: E402

if TYPE_CHECKING:
    from rayft.handle.database import Database

# The interval between keep-alive queries. The servers close a transaction that is idle for a
# minute.
ALIVE_SECONDS = 15.0
# The number of rows after which a read task emits a block.
BLOCK_ROWS = 100_000


Query = tuple[str, Mapping[str, Any]]  # text and parameters


class ReadPlan(NamedTuple):
    """The snapshot and the column types that all read tasks of one execution share."""

    snapshot: str  # the snapshot's name; empty if the servers' release cannot share snapshots
    types: Sequence[Any] = ()  # the inferred type of each column
    error: RayftError | None = None  # a planning error, which the read tasks raise
    surveys: Sequence[ListSurvey] = ()  # one per column, if matrices are to become tensors


class ReadPlanner:
    """Makes a ``ReadPlan`` on first use, and keeps its snapshot open while the planner lives."""

    def __init__(
        self, runner: QueryRunner, query: Query, timeout: float | None, tensors: bool = False
    ) -> None:
        self._tensors = tensors
        self._runner = runner
        self._query = query
        self._timeout = timeout
        self._plan: ReadPlan | None = None
        self._lock = threading.Lock()
        self._ended = threading.Event()
        weakref.finalize(self, self._ended.set)

    def plan(self) -> ReadPlan:
        """Return the plan. The first call takes the snapshot and infers the column types."""
        with self._lock:
            if self._plan is None:
                try:
                    self._plan = self._make_plan()
                except RayftError as error:
                    self._ended.set()
                    self._plan = ReadPlan("", error=error)
            return self._plan

    def _make_plan(self) -> ReadPlan:
        session = TransactionSession(
            self._runner, QueryOptions(read=True, timeout=self._timeout, snapshot=True)
        )
        threading.Thread(target=_keep_open, args=(session, self._ended), daemon=True).start()
        result = self._runner.run(*self._query, _part_options(session.snapshot, 0, 1))
        surveys = [ListSurvey() for _ in result.fields if self._tensors]
        for columns in result._arrow_batches(1):
            if surveys:
                survey_lists(columns, surveys)
            columns.drop_rows()
        return ReadPlan(session.snapshot, columns.types, surveys=surveys)


def _part_options(snapshot: str, number: int, count: int) -> QueryOptions:
    return QueryOptions(read=True, part=(snapshot, number, count) if snapshot else None)


def _keep_open(session: TransactionSession, ended: threading.Event) -> None:
    try:
        while not ended.wait(ALIVE_SECONDS):
            session.run("RETURN 1", {})
        session.end(commit=False)
    except RayftError:  # the transaction has timed out, or its server is gone
        pass


class _Part:
    """Reads one partition of a query's rows in a Ray task.

    The snapshot is taken when this object is pickled, because Ray is then about to run it.
    """

    def __init__(
        self,
        database: Database,
        query: Query,
        plan: ReadPlanner | ReadPlan,
        place: tuple[int, int],
    ) -> None:
        self._database = database
        self._query = query
        self._plan = plan
        self._place = place

    def __reduce__(self) -> tuple[Any, ...]:
        return _Part, (self._database, self._query, self._planned(), self._place)

    def _planned(self) -> ReadPlan:
        """Return the plan, and make it if this is the first use."""
        return self._plan if isinstance(self._plan, ReadPlan) else self._plan.plan()

    def __call__(self) -> Iterator[Any]:
        plan, (number, count) = self._planned(), self._place
        if plan.error is not None:
            raise plan.error
        if not plan.snapshot and number:
            return  # without a shared snapshot, task 0 reads all rows and the others none
        options = _part_options(plan.snapshot, number, count)
        result = self._database._runner.run(*self._query, options)
        for columns in result._arrow_batches(BLOCK_ROWS, plan.types):
            yield _with_tensors(columns.take_table(), plan.surveys)


def _with_tensors(table: Any, surveys: Sequence[ListSurvey]) -> Any:
    for number, survey in enumerate(surveys):
        if (matrix := survey.matrix(table.column(number))) is not None:
            tensors = ArrowTensorArray.from_numpy(matrix)
            table = table.set_column(number, table.column_names[number], tensors)
    return table


class QueryDatasource(Datasource):
    """A source of Ray Data that reads the rows of a query."""

    def __init__(
        self,
        database: Database,
        text: str,
        parameters: Mapping[str, Any],
        timeout: float | None,
        tensors: bool = False,
    ) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._database = database
        self._query = text, dict(parameters)
        self._timeout = timeout
        self._tensors = tensors
        self._planners: list[ReadPlanner] = []

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_planners": []}

    def get_name(self) -> str:
        """Return the name of this source in Ray's progress bars."""
        return "Rayft"

    def estimate_inmemory_data_size(self) -> int | None:
        """Return None, because the size is not known before the query has run."""
        return None

    def get_read_tasks(
        self, parallelism: int, per_task_row_limit: int | None = None, data_context: Any = None
    ) -> list[Any]:
        """Make the read tasks.

        Ray calls this repeatedly, so the snapshot is taken only when they run.
        """
        planner = ReadPlanner(self._database._runner, self._query, self._timeout, self._tensors)
        self._planners.append(planner)
        unknown = BlockMetadata(num_rows=None, size_bytes=None, exec_stats=None, input_files=None)
        count = max(1, parallelism)
        return [
            ReadTask(
                _Part(self._database, self._query, planner, (number, count)),
                unknown,
                per_task_row_limit=per_task_row_limit,
            )
            for number in range(count)
        ]


def read_dataset(
    database: Database,
    text: str,
    parameters: Mapping[str, Any],
    blocks: int | None,
    timeout: float | None,
    tensors: bool = False,
) -> Any:
    """Make the Dataset that ``Database.read`` or ``read_arrays`` returns."""
    database._runner.check_read("A Dataset", any_database=has_use_clause(text))
    source = QueryDatasource(database.independent(), text, parameters, timeout, tensors)
    if blocks is None:
        if not ray.is_initialized():
            ray.init()  # as Ray Data does by itself
        blocks = max(2, 2 * int(ray.cluster_resources().get("CPU", 1)))
    return ray.data.read_datasource(source, override_num_blocks=blocks)


# --- writing -----------------------------------------------------------------------------------


class StatementDatasink(Datasink[WriteTally]):
    """A sink of Ray Data that runs a statement for each row, with the row bound to ``row``."""

    def __init__(
        self,
        database: Database,
        text: str,
        parameters: Mapping[str, Any],
        columns: Collection[str] = (),
    ) -> None:
        """Create the sink. ``columns`` are the Dataset's, if known; a block may lack some."""
        self._database = database
        self._statement = text
        self._columns = columns
        self._parameters = dict(parameters)
        self._name = secrets.token_hex(8)
        self.tally = WriteTally()  # the totals of all tasks, once they are done

    def get_name(self) -> str:
        """Return the name of this sink in Ray's progress bars."""
        return "Rayft"

    def write(self, blocks: Iterable[Any], ctx: Any) -> WriteTally:
        """Write one task's blocks, skipping the batches that an earlier attempt has committed."""
        record = LoadRecord("task", self._name, "a Ray Dataset")
        progress = Progress.begin(self._database, f"{self._name}/{int(ctx.task_idx)}", record)
        tally = WriteTally()
        for number, rows in enumerate(self._batches(blocks, tally)):
            if number < progress.record.done:
                tally.add(rows, {})
                continue
            text, parameters = self._batch_statement(progress, number, rows)
            key = f"{progress.name}/{number}"
            answer = self._database.query(text, parameters, transaction_id=key).consume()
            tally.add(rows, answer)
            if progress.is_in_nodes and answer.get("stats", {}).get("properties-set"):
                tally.counts.subtract(ADVANCE_STATISTICS)
        return tally

    def _batch_statement(
        self, progress: Progress, number: int, rows: list[dict[str, Any]]
    ) -> Query:
        """The statement that writes a task's batch ``number``, unless that is counted already."""
        advancing = progress.advancing(number + 1)
        text = f"{advancing.text} WITH * UNWIND $rayft_rows AS row WITH row\n{self._statement}"
        return text, {**self._parameters, **advancing.parameters, "rayft_rows": rows}

    def _batches(self, blocks: Iterable[Any], tally: WriteTally) -> Iterator[list[dict[str, Any]]]:
        """Check blocks, and cut them into batches of rows. A retry gets the same batches."""
        outcome = "This block was not written, but others may have been."
        for block in blocks:
            frame = Frame.of(BlockAccessor.for_block(block).to_arrow())
            if frame.row_count:
                tally.check_columns(
                    self._statement, self._parameters, frame, outcome, self._columns
                )
            yield from row_batches(frame)

    def on_write_complete(self, write_result: Any) -> None:
        """Add up the tasks' counts, and delete their progress."""
        for tally in write_result.write_returns:
            self.tally.include(tally)
        self._forget()

    def on_write_failed(self, error: Exception) -> None:
        """Delete the tasks' progress. The rows written so far stay."""
        self._forget()

    def _forget(self) -> None:
        loads = unfinished_loads(self._database).values()
        forget(self._database, [load for load in loads if load.record.token == self._name])


def write_dataset(
    database: Database,
    dataset: Any,
    text: str,
    parameters: Mapping[str, Any],
    concurrency: int | None,
) -> WriteSummary:
    """Write a Dataset for ``Database.write``, and unwrap our errors from Ray's."""
    database._runner.check_write("Writing a Dataset")
    database = database.independent()
    database._runner.metadata = job_metadata("import", database._runner.metadata)
    # Fetching unknown column names would execute the Dataset twice.
    columns = dataset.columns(fetch_if_missing=False) or ()
    sink = StatementDatasink(database, text, parameters, columns)
    if columns:
        sink.tally.check_columns(text, parameters, Frame({}, 0), known=columns)
    try:
        dataset.write_datasink(sink, concurrency=concurrency)
    except ray.exceptions.RayTaskError as error:
        if isinstance(error.cause, RayftError):  # drop Ray's wrapper
            raise error.cause from None
        raise
    return sink.tally.finish()
