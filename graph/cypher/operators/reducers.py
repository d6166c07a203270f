"""Runs an ordered index scan beside its semi-join reducers (``plan/reducers.py``).

The reducers may do about as much work as the later steps need for the rows that the scan has given.
So a LIMIT that is soon reached ends the statement before a large search has cost much. If a reducer
finishes, the scan gives only that reducer's nodes from then on, still in the order of the index.

A reducer is only a shortcut. It is abandoned if a predicate raises an error, or if it would need
much memory. The later steps then see every row, and raise their own errors.

Take a statement that returns the ten newest documents for which ``EXISTS { (:User {id:
$id})-[:CAN_READ]->(doc) }`` holds. The scan reads the documents by date. A *reducer* searches from
the user instead, for a superset of the documents that can match. The scan is faster if the user can
read most documents, and the reducer if the user can read few.

A reducer's search is a generator (``Gradual``) that yields amounts of work, so it can be paused.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import compress, repeat
from typing import Any, cast

import numpy as np

from rayft.graph.cypher.expressions.logic import accepted_rows, is_value_error
from rayft.graph.cypher.operators.apply import ProvedMatches
from rayft.graph.cypher.operators.base import Execution, page_sizes, pages
from rayft.graph.cypher.operators.index_scans import IndexRangeOperator, IndexTarget
from rayft.graph.cypher.operators.paths.steps import Steps, StepValue
from rayft.graph.cypher.plan import STEP
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.index.ranges import RangeShape
from rayft.graph.storage.index.sorted_entries import NO_ENTRIES
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.traversal.gradual import Gradual, PausedSearch, gradual_walk_ends
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.values.references import NodeRef, boxed
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# The work (see ``traversal/gradual.py``) that the later steps need for one scanned row, for each
# single relationship of the pattern, and for each one of variable length.
_EXPAND_WORK = 2  # tuning only; tests vary it from 1_000 to 1
_SEARCH_WORK = 8  # tuning only; tests vary it from 1_000 to 1
# The fixed cost of testing a page of the scan, as a number of rows.
_PAGE_ROWS = 256  # tuning only; tests vary it from 0 to 16
# The work of computing the index key of one node, and sorting by it.
_SORT_WORK = 2
# The reducers of a scan may hold 1 / ``_MEMORY_SHARE`` of the remaining memory. They hold at most
# ``_WORK_BYTES`` for a unit of their work.
_MEMORY_SHARE = 8
_WORK_BYTES = 64


@dataclass(frozen=True, slots=True)
class CompiledHop:
    """A compiled ``plan.ReducerHop``."""

    steps: Steps
    reverse: bool
    source_test: StepValue | None


@dataclass(frozen=True, slots=True)
class CompiledChain:
    """A compiled ``plan.ReducerChain``.

    ``values`` are the keys to look up in ``lookup``. Without a lookup, the only value is the list
    of the start nodes.
    """

    lookup: IndexTarget | None
    values: tuple[Compiled, ...]
    hops: tuple[CompiledHop, ...]


@dataclass(frozen=True, slots=True)
class CompiledReducer:
    """A compiled ``plan.Reducer``."""

    chains: tuple[CompiledChain, ...]
    proves: str | None


class _UnusableError(Exception):
    """A reducer cannot tell which nodes the scan may skip, or in which order the others come."""


class ReducedRangeOperator(IndexRangeOperator):
    """Scans a range of an index in order, without nodes that one of ``reducers`` has ruled out."""

    reducers: tuple[CompiledReducer, ...]

    def found_for_row(
        self, execution: Execution, index: IndexInfo, values: list[Any], chunk: Chunk, row: int
    ) -> Iterator[IntArray]:
        scan = self.found(execution, index, values)
        input_row = chunk.slice(row, row + 1)
        for reducer in self.reducers:  # an earlier scan has proved its matches for another row
            execution.context.cache.pop((ProvedMatches, reducer.proves), None)
        searches = [
            PausedSearch(self._ordered_nodes(execution, index, values, input_row, reducer))
            for reducer in self.reducers
        ]
        hops = [hop for reducer in self.reducers for chain in reducer.chains for hop in chain.hops]
        row_work = sum(_EXPAND_WORK if hop.steps.maximum == 1 else _SEARCH_WORK for hop in hops)
        # Searches make even the first page so expensive that the reducers are tried before it.
        is_prepaid = any(hop.steps.maximum != 1 for hop in hops)
        room_bytes = execution.budget.spare_bytes() // _MEMORY_SHARE
        work_max = room_bytes // _WORK_BYTES // len(searches)
        yielded_ids = [NO_IDS]
        held = HeldMemory(execution.budget)
        earned_work = 0
        for ids in scan:
            # Each page of the scan earns the reducers more work. If one of them finishes, output
            # its nodes that the scan has not yielded yet, and stop.
            page_work = max(row_work, 1) * (len(ids) + _PAGE_ROWS)
            allowed_work = min(
                (earned_work + is_prepaid * page_work) // len(self.reducers), work_max
            )
            if allowed_work and (nodes := _first_result(searches, allowed_work)) is not None:
                searches.clear()
                held.add(2 * nodes.nbytes)  # in the order of the index, and as ``ProvedMatches``
                nodes = nodes[~among(nodes, distinct(np.concatenate(yielded_ids)))]
                yield from (nodes[page] for page in pages(len(nodes), page_sizes(execution)))
                return
            yield ids
            if not searches or allowed_work == work_max:
                break
            held.add(ids.nbytes)
            yielded_ids.append(ids)
            earned_work += page_work
        del searches, yielded_ids, held
        yield from scan

    def _ordered_nodes(
        self,
        execution: Execution,
        index: IndexInfo,
        values: list[Any],
        row: Chunk,
        reducer: CompiledReducer,
    ) -> Gradual[IntArray]:
        """Find the nodes of a reducer that the scan would give, in the order of the scan."""
        parts = []
        for chain in reducer.chains:
            ends = yield from _chain_ends(execution, chain, row)
            parts.append(ends)
        nodes = distinct(np.concatenate(parts))
        nodes = nodes[execution.context.root.members(index, nodes)]
        yield _SORT_WORK * len(nodes)
        ordered = _in_index_order(execution, index, self.shape, values, nodes)
        # In an inner plan, the rows of several outer rows could reach the semi-join together.
        if reducer.proves is not None and execution.partition is None:
            proved = ProvedMatches(self.members.variable, nodes)
            execution.context.cache[ProvedMatches, reducer.proves] = proved
        return ordered


def _first_result(searches: list[PausedSearch[IntArray]], work_max: int) -> IntArray | None:
    """Resume each search until one finishes. Those that fail are removed from ``searches``."""
    for search in searches.copy():
        try:
            if (nodes := search.resume(work_max)) is not None:
                return nodes
        except (GraphError, _UnusableError) as error:
            if isinstance(error, GraphError) and not is_value_error(error):
                raise
            searches.remove(search)
    return None


def _chain_ends(execution: Execution, chain: CompiledChain, row: Chunk) -> Gradual[IntArray]:
    """Follow a chain's hops from its start nodes, and return the nodes at its far end."""
    nodes = yield from _start_nodes(execution, chain, row)
    for hop in chain.hops:
        if hop.source_test is not None:
            nodes = _passing(execution, hop.source_test, row, nodes)
        network = hop.steps.network(execution, row, 0, hop.reverse)
        tree = yield from gradual_walk_ends(network, nodes, hop.steps.minimum, hop.steps.maximum)
        nodes = tree.nodes
    return nodes


def _start_nodes(execution: Execution, chain: CompiledChain, row: Chunk) -> Gradual[IntArray]:
    """Find the nodes at which a chain begins, in an index or in a list of nodes."""
    root = execution.context.root
    values = [boxed(value.evaluate(row, execution.context))[0] for value in chain.values]
    if chain.lookup is not None:
        parts = [NO_IDS]
        shape = RangeShape(equal=len(values))
        sizes = page_sizes(execution.limited(1))
        for ids in root.index_pages(chain.lookup.index(root), shape, values, sizes):
            parts.append(ids)
            yield len(ids)
        return np.concatenate(parts)
    if type(listed := values[0]) is not list:
        raise _UnusableError
    yield len(listed)
    if not all(value is None or type(value) is NodeRef for value in listed):
        raise _UnusableError
    nodes = np.array([value.id for value in listed if value is not None], dtype=np.int64)
    if not root.nodes_alive(nodes).all():
        raise _UnusableError
    return nodes


def _passing(execution: Execution, test: StepValue, row: Chunk, nodes: IntArray) -> IntArray:
    """Return the ``nodes`` that pass a predicate."""
    parts = [NO_IDS]
    for page in pages(len(nodes), repeat(execution.chunk_rows)):
        execution.budget.check()
        some = nodes[page]
        step = {STEP: Vector(Kind.NODE, some)}
        parts.append(some[accepted_rows(test.vector(execution, row, np.zeros_like(some), step))])
    return np.concatenate(parts)


def _in_index_order(
    execution: Execution, index: IndexInfo, shape: RangeShape, values: list[Any], nodes: IntArray
) -> IntArray:
    """Sort and filter the ascending ``nodes``, members of an index, as a scan of ``shape`` does."""
    root = execution.context.root
    budget = execution.budget
    serving = root.serving_index(index)
    low, high = shape.bounds(values)
    room_bytes = budget.spare_bytes() // _MEMORY_SHARE
    keys: list[bytes | None] = []
    start = 0
    held = HeldMemory(budget)
    while start < len(nodes):
        budget.check()
        page_nodes = nodes[start : start + execution.chunk_rows]
        page_nodes = page_nodes[: root.rows_as_objects(page_nodes, index.top_keys, of_nodes=True)]
        page_keys = cast("list[bytes | None]", root.entry_keys(serving, page_nodes))
        size_bytes = sum(map(len, filter(None, page_keys))) + _WORK_BYTES * len(page_keys)
        if (room_bytes := room_bytes - size_bytes) < 0:
            raise _UnusableError
        held.add(size_bytes)
        keys += page_keys
        start += len(page_nodes)
    has_key = np.array([key is not None for key in keys], dtype=np.bool_)
    entries = NO_ENTRIES.with_many(cast("list[bytes]", [*compress(keys, has_key)]), nodes[has_key])
    ordered = [*entries.pages(low, high, shape.descending, repeat(execution.chunk_rows))]
    missing = nodes[~has_key] if shape.missing and not low else NO_IDS
    if len(missing) and shape.missing > 1:
        raise _UnusableError  # the scan sorts these nodes by their other properties
    return np.concatenate([missing, *ordered] if shape.descending else [*ordered, missing])
