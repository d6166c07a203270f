"""Runs autocommit writes on a root that stays as it is. Several may yield one write set.

Those with one plan may share a run, whose changes are columns and so cheaper on followers, too.
Its requests become the rows of one input table; the hidden column ``@request`` says which request a
row belongs to, and parameters are columns (``Context.parameter_columns``). Rows are handed back by
that column. ``cypher/rules/shareable_plans.py`` decides which plans allow it. The result is that of
running the requests one after the other, which a differential test checks.

Small writes with any plans may be *chained* on one overlay, to be validated and applied once.

When anything in such runs fails, their members must run one by one, so that only the guilty fail.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np
from msgspec import Struct

from rayft.graph.cypher.operators.writes.statement_writer import SharedWrites, StatementWriter
from rayft.graph.cypher.plan import REQUEST
from rayft.graph.cypher.reports.remark_notifications import notifications_of
from rayft.graph.cypher.runtime.budget import QueryLimits, chunk_bytes
from rayft.graph.cypher.statements.prepared import Prepared
from rayft.graph.errors import CypherArgumentError
from rayft.graph.result import Batch, Result
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import Counters, CreateNodes, CreateRelationships, WriteSet
from rayft.graph.transaction import Transaction, new_execution
from rayft.graph.values.references import materialise_column, tighten
from rayft.graph.values.temporal.values import Moment
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

if TYPE_CHECKING:
    from random import Random

    from rayft.graph.engine import Engine

__all__ = ["SHARED_REQUESTS_MIN", "Outcome", "Request", "run_alone", "run_chained", "run_shared"]

Request = tuple[Prepared, Mapping[str, Any]]
_DEFAULT_LIMITS = QueryLimits()
# Fewer requests take less time one by one, in generated functions.
SHARED_REQUESTS_MIN = 8


class Outcome(Struct):
    """The results of a run's requests, in their order, and what the run would change.

    ``root`` is a fork that has the write set, if the run needed one. Otherwise the write set comes
    from an overlay, and has yet to be validated.
    """

    results: list[Result]
    write_set: WriteSet
    root: Root | None


def run_alone(
    engine: Engine,
    root: Root,
    allocator: IdAllocator | None,
    request: Request,
    *,
    now: Moment,
    random: Random,
    limits: QueryLimits = _DEFAULT_LIMITS,
    partial: bool = False,
) -> Outcome:
    """Run a request as a transaction of its own. Raises ``GraphError``.

    With ``partial``, the transaction goes on, and the caller ends it with ``Root.check``.
    """
    prepared, parameters = request
    reads = prepared.kind in ("read", "show")
    transaction = Transaction(
        engine,
        root,
        allocator,
        now=now,
        random=random,
        read_only=reads,
        limits=limits,
        explicit=partial,
        shared=True,
    )
    result = transaction.run_small(prepared, parameters) or transaction.run(prepared, parameters)
    return Outcome([_held(result) if reads else result], transaction.write_set, transaction.fork)


def _held(result: Result) -> Result:
    """Materialise a read's rows now, because the caller may change the root later."""
    batches = list(result.chunks())
    plan = result.plan
    describe = None if plan is None else lambda: plan
    held = Result(
        result.fields, iter(batches), result.query_type, result.counters, describe, result.profiled
    )
    held.notifications = result.notifications
    return held


def run_chained(
    engine: Engine,
    root: Root,
    allocator: IdAllocator | None,
    requests: Sequence[Request],
    *,
    now: Moment,
    random: Random,
    limits: QueryLimits = _DEFAULT_LIMITS,
) -> Outcome | None:
    """Run writes in turn on one overlay, up to the first that its generated function declines.

    The outcome has results for those that have run, and None says that none has. Limits and errors
    are as for ``run_shared``.
    """
    if root.schema.has_required:  # a later request could complete what an earlier one has left out
        return None
    transaction = Transaction(
        engine, root, allocator, now=now, random=random, limits=limits, shared=True
    )
    results = []
    for prepared, parameters in requests:
        if prepared.kind != "write" or not (result := transaction.run_small(prepared, parameters)):
            break
        results.append(result)
    return Outcome(results, transaction.write_set, transaction.root) if results else None


def run_shared(
    root: Root,
    allocator: IdAllocator | None,
    requests: Sequence[Request],
    *,
    now: Moment,
    random: Random,
    limits: QueryLimits = _DEFAULT_LIMITS,
) -> Outcome | None:
    """Run requests with one ``plan_key`` in one run; None if their plan does not allow that.

    The run has the deadline and the memory of one request, and no restrictions. It raises the first
    error of any request.
    """
    executable = requests[0][0].shape.executable(root)
    if not executable.batchable:
        return None
    root, count = root.fork(), len(requests)
    argument = Chunk({REQUEST: Vector(Kind.INT, np.arange(count, dtype=np.int64))}, count)
    execution = new_execution(root, {}, now, random, limits, argument)
    writer = StatementWriter(root, allocator, execution.budget, one_step=executable.one_step)
    writer.shared = SharedWrites()
    execution.context.parameter_columns = _parameter_columns(requests)
    execution.writer, execution.partition, execution.carried = writer, REQUEST, (REQUEST,)
    chunks: list[Chunk] = []
    for chunk in executable.operator.stream(execution):
        execution.budget.charge(chunk_bytes(chunk))
        chunks.append(chunk)
    writer.finish()
    results = []
    rows, counted = _split(chunks, executable.fields, count, root), _counters(writer.shared, count)
    for (prepared, _), held, counters in zip(requests, rows, counted, strict=True):
        result = Result(prepared.fields, iter(held), prepared.query_type, counters, held=held)
        if prepared.shape.remarks:
            result.notifications = notifications_of(prepared, root)
        results.append(result)
    return Outcome(results, writer.write_set, root)


def _parameter_columns(requests: Sequence[Request]) -> dict[str, Vector]:
    """For each parameter name, a column with one value for each request."""
    columns: dict[str, Vector] = {}
    for name in requests[0][0].shape.analysed.parameters:
        values: list[Any] = []
        for prepared, parameters in requests:
            source = prepared.literals if name in prepared.literals else parameters
            if name not in source:
                raise CypherArgumentError(f"Expected parameter(s): {name}")
            values.append(source[name])
        columns[name] = tighten(values)
    return columns


def _counters(shared: SharedWrites, count: int) -> list[Counters]:
    """What each request changed, from the rows that its operations came from."""
    columns: dict[str, IntArray] = {}

    def add(name: str, owners: IntArray, times: int = 1) -> None:
        found = np.bincount(owners, minlength=count) * times
        columns[name] = columns[name] + found if name in columns else found

    for operation, owners in shared.noted:
        if isinstance(operation, CreateNodes):
            add("nodes_created", owners)
            if operation.labels:
                add("labels_added", owners, len(operation.labels))
        elif isinstance(operation, CreateRelationships):
            add("relationships_created", owners)
        vectors = (
            operation.properties.values()
            if isinstance(operation, (CreateNodes, CreateRelationships))
            else (operation.values,)
        )
        for vector in vectors:
            if vector.typed and vector.valid is None:
                add("properties_set", owners)
            else:
                add("properties_set", owners[~vector.null_mask()])
    if not columns:
        return [Counters()] * count
    first = {name: int(values[0]) for name, values in columns.items()}
    if all((values == values[0]).all() for values in columns.values()):
        return [Counters(**first)] * count
    lists = {name: values.tolist() for name, values in columns.items()}
    return [
        Counters(**{name: values[request] for name, values in lists.items()})
        for request in range(count)
    ]


def _split(
    chunks: list[Chunk], fields: tuple[str, ...], count: int, root: Root
) -> list[list[Batch]]:
    """Rows by request, as batches of materialised columns."""
    found: list[list[Batch]] = [[] for _ in range(count)]
    if not fields:
        return found
    for chunk in chunks:
        requests = chunk.columns[REQUEST].data
        if (requests[1:] < requests[:-1]).any():
            order = np.argsort(requests, kind="stable")
            chunk = chunk.take(order, chunk.length)
            requests = requests[order]
        columns = [materialise_column(chunk.columns[name], root) for name in fields]
        starts = np.flatnonzero(np.concatenate(((True,), requests[1:] != requests[:-1]))).tolist()
        stops = [*starts[1:], chunk.length]
        for start, stop in zip(starts, stops, strict=True):
            batch = (stop - start, [column[start:stop] for column in columns])
            found[int(requests[start])].append(batch)
    return found
