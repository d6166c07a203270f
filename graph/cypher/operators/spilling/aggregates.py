"""The states of an aggregation's functions, for groups that are numbered from 0.

Most states take a few numbers for each group. Two kinds grow with the rows, and can spill. DISTINCT
passes its values through ``DistinctRows``. The values of ``collect`` and the percentiles wait in a
``Sorter``, and become lists for a few groups at a time. One group's list must fit in memory.

To *spill* is to write to temporary files what does not fit in memory. Values pass through up to
three stages: ``_distinct`` removes duplicates, ``_waiting`` buffers them by group, and ``_state``
aggregates them. The chunks in between have the group number in the column ``_GROUP``, and the
aggregate's arguments in the columns "0", "1" and so on.
"""

from collections.abc import Iterable, Iterator, Sequence

from rayft.graph.cypher.functions.aggregates import DistinctAggregate
from rayft.graph.cypher.functions.aggregates_lists import (
    VALUE_BYTES,
    CollectAggregate,
    PercentileAggregate,
)
from rayft.graph.cypher.functions.aggregates_numeric import SumState
from rayft.graph.cypher.functions.aggregates_state import Aggregate, AggregateState
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.spilling.columns import ColumnCodec
from rayft.graph.cypher.operators.spilling.groups import DistinctRows
from rayft.graph.cypher.operators.spilling.sorter import Sorter, batches, lent
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

_GROUP = "group"


class Accumulator:
    """The state of one aggregate function, for all groups of one run of an aggregation.

    ``has_keys`` says that there are grouping keys, and so possibly several groups.
    """

    __slots__ = ("_aggregate", "_distinct", "_execution", "_state", "_waiting")

    def __init__(self, aggregate: Aggregate, execution: Execution, *, has_keys: bool) -> None:
        budget = execution.budget
        self._distinct: DistinctRows | None = None
        self._waiting: Sorter | None = None
        if budget.may_spill:
            if isinstance(aggregate, DistinctAggregate):
                keys = (_GROUP, "0") if has_keys else ("0",)
                aggregate = aggregate.inner
                self._distinct = DistinctRows(keys, budget)
            if has_keys and isinstance(aggregate, CollectAggregate | PercentileAggregate):
                self._waiting = Sorter(budget, ((_GROUP, False),), VALUE_BYTES)
        self._aggregate = aggregate
        self._execution = execution
        self._state: AggregateState = aggregate.create_in(execution)

    def update(self, groups: IntArray, count: int, arguments: Sequence[Vector]) -> None:
        """Add rows to their ``groups``. ``count`` is the number of groups so far."""
        if self._distinct is None and self._waiting is None:
            self._update(groups, count, arguments)
            return
        columns = {str(place): argument for place, argument in enumerate(arguments)}
        chunk = Chunk({_GROUP: Vector(Kind.INT, groups), **columns}, len(groups))
        if (new := chunk if self._distinct is None else self._distinct.add(chunk)) is not None:
            self._pass_on(new, count)

    def _pass_on(self, chunk: Chunk, count: int) -> None:
        """Give rows to the aggregate's state, or buffer their non-null values in ``_waiting``."""
        if self._waiting is None:
            self._update(chunk.columns[_GROUP].data, count, _arguments(chunk))
        else:
            is_present = ~chunk.columns["0"].null_mask()
            rows = int(is_present.sum())
            self._waiting.add(chunk if rows == chunk.length else chunk.take(is_present, rows))

    def _update(self, groups: IntArray, count: int, arguments: Sequence[Vector]) -> None:
        state = self._state
        self._aggregate.update(state, groups, count, arguments)
        refuses = self._execution.context.refuses_float_sums
        if refuses and type(state) is SumState and len(state.floats):
            # ``ParallelExecution`` catches this error, and runs the query again serially.
            raise CypherArgumentError(
                "This query must run serially: a parallel sum of floats could round differently."
            )

    def finish(self, name: str, count: int) -> Iterator[Chunk]:
        """Yield the result of each group, in group order, as chunks with the column ``name``."""
        budget = self._execution.budget
        waiting = self._waiting
        if self._distinct is not None:
            for chunk in lent(self._distinct.finish(), budget):
                self._pass_on(chunk, count)
        if waiting is None:
            yield Chunk({name: self._aggregate.finish(self._state, count)}, count)
            return
        first_group = 0  # the number of the first group in the current state
        codec = ColumnCodec(budget)
        pieces = _pieces(waiting, budget)
        for begins, chunk in pieces:
            groups = chunk.columns[_GROUP].data
            # A new batch begins, so the groups before it are complete, and can be output.
            if begins and (complete_groups := groups.item(0) - first_group):
                yield from self._lists(name, complete_groups)
                first_group += complete_groups
            self._update(groups - first_group, count - first_group, _arguments(chunk))
            self._state.charge(codec.large_bytes(chunk.columns["0"]))
        codec.close()
        yield Chunk(
            {name: self._aggregate.finish(self._state, count - first_group)}, count - first_group
        )

    def _lists(self, name: str, count: int) -> Iterator[Chunk]:
        """Yield the results of the first ``count`` groups of the state, and start a new state."""
        state = self._state
        self._state = self._aggregate.create_in(self._execution)
        yield Chunk({name: self._aggregate.finish(state, count)}, count)
        self._execution.budget.release(state.charged_bytes())

    def charged_bytes(self) -> int:
        """The bytes still charged for values in the results."""
        return self._state.charged_bytes()


def _pieces(waiting: Sorter, budget: Budget) -> Iterable[tuple[bool, Chunk]]:
    """The buffered values in batches of whole groups; a single batch if they all fit in memory.

    Each chunk comes with a flag that says whether it begins a new batch.
    """
    if budget.should_spill(VALUE_BYTES * waiting.count, 0):  # other aggregates have used the memory
        waiting.spill()
    if waiting.has_spilled:
        return batches(waiting.drain(), _GROUP)
    pieces = [(False, chunk) for chunk in waiting.held]
    waiting.close()
    return iter(pieces)


def _arguments(chunk: Chunk) -> list[Vector]:
    return [chunk.columns[str(place)] for place in range(len(chunk.columns) - 1)]


def side_by_side(streams: Sequence[Iterator[Chunk]], count: int, rows_max: int) -> Iterator[Chunk]:
    """Zip streams of ``count`` rows each into chunks with all their columns, exhausting each."""
    heads = list(map(next, streams))
    starts = [0] * len(streams)
    while count:
        rows = min(count, rows_max, *[h.length - at for h, at in zip(heads, starts, strict=True)])
        columns: dict[str, Vector] = {}
        for head, at in zip(heads, starts, strict=True):
            columns |= (head if rows == head.length else head.slice(at, at + rows)).columns
        yield Chunk(columns, rows)
        count -= rows
        for place, stream in enumerate(streams):
            starts[place] += rows
            if starts[place] == heads[place].length:
                heads[place], starts[place] = next(stream, heads[place]), 0
