"""Runs one *morsel* of a parallel read: the plan with its first scan limited to a range of ids.

Each row of the read comes from exactly one morsel (``rules/parallel_plan.py``). A morsel that a
worker runs has a budget of its own, and buffers its rows until the statement takes them.
"""

from collections.abc import Callable, Iterator, Sized
from dataclasses import replace
from typing import Any

import numpy as np
from msgspec import Struct, msgpack

from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher.operators.base import ONE_ROW, Execution, Operator, UnaryOperator
from rayft.graph.cypher.operators.deferred_errors import (
    has_deferred_error,
)
from rayft.graph.cypher.operators.profile import Measured, Profile, ProfiledBudget
from rayft.graph.cypher.operators.scans import NodeScanOperator, RelationshipScanOperator
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits, chunk_bytes
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.morsel_codec import PackedChunk, pack_chunk, unpack_chunk
from rayft.graph.errors import LimitError
from rayft.graph.storage.adjacency.hubs import ChargedLists
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE
from rayft.graph.values.vector import Chunk, IntArray, Kind

# A half-open range of ids: (start, stop).
IdRange = tuple[int, int]
# A morsel with a larger result is left to the statement's own thread, which can stream it.
ROWS_BYTES_MAX = 16 << 20  # tuning only; tests vary it from 200 to 1e5
_SAMPLED_ROWS = 8
_SAMPLED_LEVELS = 3
_PAGE_IDS = 1 << 17  # tuning only; tests vary it from 1 to 16
# A bound above all ids, which ends the last range.
_END = 1 << 62


class InMorselOperator(UnaryOperator):
    """Keeps the rows whose node is in the id range of the current morsel of a parallel read."""

    variable: str

    def run(self, execution: Execution) -> Iterator[Chunk]:
        first, end = execution.ids_of(self)
        for chunk in self.input.stream(execution):
            ids = chunk.columns[self.variable].data
            rows = ((ids >= first) & (ids < (_END if end is None else end))).nonzero()[0]
            if len(rows):
                yield chunk.take(rows, len(rows))


def _first_scan(operator: Operator) -> Operator:
    """The lowest operator of the plan that can be restricted to a range of ids."""
    found = None
    while isinstance(operator, UnaryOperator):
        if isinstance(operator, (InMorselOperator, NodeScanOperator, RelationshipScanOperator)):
            found = operator
        operator = operator.input
    assert found is not None, "only a plan that begins with a scan is divided"
    return found


def in_range(operator: Operator, execution: Execution, ids: IdRange) -> Iterator[Chunk]:
    """Run a plan with its first scan restricted to the range ``ids``."""
    return operator.stream(replace(execution, morsel=(_first_scan(operator), *ids)))


def equal_range(operator: Operator, root: GraphReads, number: int, count: int) -> IdRange:
    """Split the id space into ``count`` equally wide ranges, and return range ``number``.

    Each morsel can compute its range without coordinating with the other morsels.
    """
    of_nodes = isinstance(_first_scan(operator), NodeScanOperator)
    end = root.next_node_id if of_nodes else root.next_relationship_id
    return end * number // count, end * (number + 1) // count


def pages_of(root: GraphReads, entity: str, label: str | None) -> Iterator[IntArray]:
    """The ascending ids of the nodes with a label, or of the relationships of a type."""
    scan = root.scan_nodes if entity == NODE else root.scan_relationships
    start: int | None = 0
    while start is not None:
        ids, start = scan(label, start, _PAGE_IDS)
        yield ids


def id_ranges(execution: Execution, entity: str, label: str | None, count: int) -> list[IdRange]:
    """Split all ids into about ``count`` ranges with equal numbers of the label's entities."""
    counts = counts_of(root := execution.context.root)
    if entity == NODE:
        total = counts.node_count if label is None else counts.label_count(label)
    else:
        total = counts.relationship_count if label is None else counts.type_count(label)
    # ``-(-a // b)`` divides and rounds up. Every ``size``-th id begins a range.
    size = max(-(-total // count), 1)
    seen = 0
    firsts = list[int]()
    for ids in pages_of(root, entity, label):
        execution.budget.check()
        firsts += ids[-seen % size :: size].tolist()
        seen += len(ids)
    # There may be too many cuts, because ``total`` is an estimate in a restricted user's view.
    cuts = firsts[1 :: -(-len(firsts) // count) or 1]
    return list(zip([0, *cuts], [*cuts, _END], strict=True))


class _PackedOutcome(Struct, array_like=True):
    rows: list[PackedChunk]
    values_bytes: int
    seconds: float
    measured: dict[int, Measured]


class MorselOutcome(Struct):
    """The result of one morsel."""

    rows: list[Chunk]
    values_bytes: int  # the size of the long strings and lists in the rows
    seconds: float  # the processor time that the morsel took
    measured: dict[int, Measured]  # for PROFILE

    def encode(self) -> bytes:
        """Serialize the result.

        Raises ``GraphError`` or ``ValueError`` if a value cannot be sent.
        """
        rows = [pack_chunk(chunk) for chunk in self.rows]
        return msgpack.encode(_PackedOutcome(rows, self.values_bytes, self.seconds, self.measured))

    @staticmethod
    def decode(data: bytes) -> MorselOutcome:
        """Deserialize a result.

        Raises ``GraphError`` or ``ValueError`` if the bytes are malformed.
        """
        packed = msgpack.decode(data, type=_PackedOutcome)
        rows = [unpack_chunk(chunk) for chunk in packed.rows]
        return MorselOutcome(rows, packed.values_bytes, packed.seconds, packed.measured)


class MorselRun:
    """A worker's run of one morsel, under its own limits. Other threads may read ``budget``."""

    __slots__ = ("_execution", "budget")

    def __init__(self, context: Context, limits: QueryLimits, *, is_profiled: bool) -> None:
        profile = Profile(limits.clock) if is_profiled else None
        budget = self.budget = (
            Budget(limits) if profile is None else ProfiledBudget(limits, profile)
        )
        context = replace(context, deadline_check=budget.check, budget=budget, check_deleted=False)
        self._execution = Execution(context, budget, ONE_ROW, limits.chunk_rows, profile=profile)

    def outcome(
        self, operator: Operator, ids: IdRange, seconds: Callable[[], float]
    ) -> MorselOutcome:
        """Run the morsel to its end. Raises what its operators raise, and ``LimitError``."""
        began = seconds()
        budget = self.budget
        profile = self._execution.profile
        rows = []
        size_bytes = 0
        with ChargedLists(budget):
            for chunk in in_range(operator, self._execution, ids):
                rows.append(chunk)
                budget.charge(more := _weighed_bytes(chunk))
                size_bytes += more
                if size_bytes > ROWS_BYTES_MAX:
                    raise LimitError(
                        "A morsel of a parallel read has more rows than a worker can buffer."
                    )
        # The recheck that raises a deferred error may run outside this morsel. So fail the morsel,
        # which makes the statement's own thread run it again.
        if has_deferred_error(self._execution):
            raise LimitError("A predicate has failed for a row in a morsel of a parallel read.")
        budget.lift()  # lazy lists in the rows still check this budget when they are read later
        measured = {} if profile is None else profile.operators
        return MorselOutcome(
            rows, max(budget.used_bytes - size_bytes, 0), seconds() - began, measured
        )


def _weighed_bytes(chunk: Chunk) -> int:
    """Estimate a chunk's memory, including its strings and lists, from a sample of its rows.

    The budget does not include stored values that were read, because a serial run streams them.
    """
    rows = np.arange(0, chunk.length, chunk.length // _SAMPLED_ROWS + 1)
    columns = [vector for vector in chunk.columns.values() if vector.kind >= Kind.STRING]
    values = [value for vector in columns for value in vector.take(rows).data.tolist()]
    sampled = sum([_value_bytes(value, _SAMPLED_LEVELS) for value in values])
    return chunk_bytes(chunk) + sampled * chunk.length // len(rows)


def _value_bytes(value: Any, levels: int) -> int:
    if type(value) is dict and levels:
        return sum([64 + _value_bytes(item, levels - 1) for item in value.values()])
    if type(value) is list and value and levels:
        return len(value) * (16 + _value_bytes(value[0], levels - 1))
    return len(value) if isinstance(value, Sized) else 0
