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

For a user who can read much, the reducer does not finish. But its hops before the last one, to the
user's groups and their folders, are usually cheap. The scan then *sifts* each page: it follows the
last hop backwards from the page's nodes, and gives only those that the reducer would find. If the
reducer has found many nodes, the scan looks its pages up among them, since sorting them costs more.

A reducer's search is a generator (``Gradual``) that yields amounts of work, so it can be paused.
"""

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, cast

import numpy as np

from rayft.graph.cypher.expressions.logic import accepted_rows, is_value_error
from rayft.graph.cypher.operators.apply import KnownMatches
from rayft.graph.cypher.operators.base import Execution, page_sizes, pages
from rayft.graph.cypher.operators.index_scans import IndexRangeOperator, IndexTarget
from rayft.graph.cypher.operators.paths.steps import Steps, StepValue
from rayft.graph.cypher.plan import STEP
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.syntax import Direction
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.distinct import among, distinct, without
from rayft.graph.storage.index.ranges import RangeShape
from rayft.graph.storage.index.sorted_entries import NO_ENTRIES
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.traversal.gradual import (
    Gradual,
    PausedSearch,
    gradual_walk_ends,
    gradual_walk_ends_among,
)
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.traversal.subgraph import NO_IDS
from rayft.graph.values.references import NodeRef, boxed
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# The work (see ``traversal/gradual.py``) that the later steps need for one scanned row, for each
# single relationship of the pattern, and for each one of variable length.
_EXPAND_WORK = 2  # tuning only; tests vary it from 1_000 to 1
_SEARCH_WORK = 8  # tuning only; tests vary it from 1_000 to 1
# The fixed cost of testing a page of the scan, as a number of rows.
_PAGE_ROWS = 256  # tuning only; tests vary it from 0 to 16
# Sifting ends once a page keeps more than this share of its nodes, unless it decides an EXISTS.
_KEPT_SHARE_MAX = 0.5  # tuning only; tests vary it from 1 to 0
# Sorting one node by its index key takes as long as looking up this many rows of the scan. Up to
# ``_SORTED_AT_ONCE`` nodes are sorted without trying the scan first.
_SORT_ROWS = 32  # tuning only; tests vary it from 1 to 1_000
_SORTED_AT_ONCE = 256  # tuning only; tests vary it from 0 to 16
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


# Stands in for the last hop of a chain that has none, and so ends at its start nodes.
_SAME_NODE = CompiledHop(Steps(None, Direction.OUT, 0, 0, None), reverse=False, source_test=None)


@dataclass(frozen=True, slots=True)
class CompiledChain:
    """A compiled ``plan.ReducerChain``.

    ``values`` are the keys to look up in ``lookup``. Without a lookup, the only value is the list
    of the start nodes.
    """

    lookup: IndexTarget | None
    values: tuple[Compiled, ...]
    hops: tuple[CompiledHop, ...]
    decides: str | None


@dataclass(frozen=True, slots=True)
class CompiledReducer:
    """A compiled ``plan.Reducer``."""

    chains: tuple[CompiledChain, ...]


class _HopSearch(NamedTuple):
    """A hop of a chain, with the nodes ``starts`` that the earlier hops have reached."""

    network: StoredNetwork
    starts: IntArray
    minimum: int
    maximum: int | None


@dataclass(slots=True)
class _Sieve:
    """What the unfinished search of a reducer has found, by which pages of the scan are sifted.

    ``last_hops`` has one entry for each chain. It is empty until the search has come that far, and
    again once sifting has failed or does not pay.
    """

    reducer: CompiledReducer
    last_hops: Sequence[_HopSearch] = ()

    def ends_among(self, page: IntArray, work_max: int) -> _Ends | None:
        """Return the nodes of ``page`` that the reducer would find.

        Returns None, also for later pages, if that takes too much work or a predicate fails.
        """
        search = PausedSearch(_ends_among(self, distinct(page)))
        if (ends := _first_result([search], work_max)) is None:
            self.last_hops = ()
        return ends


class _Ends(NamedTuple):
    """The nodes that each chain of a reducer has found, and their union. All are ascending."""

    reducer: CompiledReducer
    by_chain: list[IntArray]
    nodes: IntArray

    @staticmethod
    def of(reducer: CompiledReducer, by_chain: list[IntArray]) -> _Ends:
        return _Ends(reducer, by_chain, distinct(np.concatenate(by_chain)))


class _UnusableError(Exception):
    """A reducer cannot tell which nodes the scan may skip, or in which order the others come."""


class ReducedRangeOperator(IndexRangeOperator):
    """Scans a range of an index in order, without nodes that one of ``reducers`` has ruled out."""

    reducers: tuple[CompiledReducer, ...]

    def found_for_row(
        self, execution: Execution, index: IndexInfo, values: list[Any], chunk: Chunk, row: int
    ) -> Iterator[IntArray]:
        chains = [chain for reducer in self.reducers for chain in reducer.chains]
        for chain in chains:  # an earlier scan has found its matches for another row
            execution.context.cache.pop((KnownMatches, chain.decides), None)
        sizes = page_sizes(execution)
        for ids in self._reduced(execution, index, values, chunk.slice(row, row + 1)):
            execution.budget.check()
            yield from (ids[page] for page in pages(len(ids), sizes))

    def _reduced(
        self, execution: Execution, index: IndexInfo, values: list[Any], input_row: Chunk
    ) -> Iterator[IntArray]:
        """Yield the nodes of the scan in its order, and leave out what the reducers rule out."""
        sieves = [*map(_Sieve, self.reducers)]
        searches = [PausedSearch(_all_ends(execution, index, input_row, sieve)) for sieve in sieves]
        hops = [hop for reducer in self.reducers for chain in reducer.chains for hop in chain.hops]
        row_work = sum(_EXPAND_WORK if hop.steps.maximum == 1 else _SEARCH_WORK for hop in hops)
        # Searches make even the first page so expensive that the reducers are tried before it, and
        # that pages are sifted. Sifting a few nodes takes about as long as ``_PAGE_ROWS`` of them.
        has_searches = any(hop.steps.maximum != 1 for hop in hops)
        scan_sizes = page_sizes(execution, _PAGE_ROWS if has_searches else 1)
        scan = execution.context.root.index_pages(index, self.shape, values, scan_sizes)
        room_bytes = execution.budget.spare_bytes() // _MEMORY_SHARE
        work_max = room_bytes // _WORK_BYTES // len(searches)
        scanned_ids = [NO_IDS]
        held = HeldMemory(execution.budget)
        earned_work = 0
        for ids in scan:
            # Each page of the scan earns the reducers more work, until one of them finishes.
            page_work = max(row_work, 1) * (len(ids) + _PAGE_ROWS)
            allowed_work = min(
                (earned_work + has_searches * page_work) // len(self.reducers), work_max
            )
            if allowed_work and (ends := _first_result(searches, allowed_work)) is not None:
                searches.clear()
                sieves.clear()
                # The nodes are held for each chain, as their union, and in the order of the index.
                held.add(sum(each.nbytes for each in ends.by_chain) + 2 * ends.nodes.nbytes)
                self._record_matches(execution, ends)
                nodes = without(ends.nodes, np.concatenate(scanned_ids))
                rest = itertools.chain([ids], scan)
                yield from self._in_order(execution, index, values, nodes, rest)
                return
            if has_searches:
                yield self._sifted(execution, ids, sieves, min(page_work, work_max))
            else:
                yield ids
            if not searches or allowed_work == work_max:
                break
            held.add(ids.nbytes)
            scanned_ids.append(ids)
            earned_work += page_work
        del searches, sieves, scanned_ids, held
        yield from scan

    def _sifted(
        self, execution: Execution, page: IntArray, sieves: list[_Sieve], work_max: int
    ) -> IntArray:
        """Leave out the nodes of a page that one of the sieves rules out."""
        for sieve in sieves:
            if sieve.last_hops and (ends := sieve.ends_among(page, work_max)) is not None:
                self._record_matches(execution, ends)
                # A sieve that decides no EXISTS pays only by the nodes that it rules out.
                decides = any(chain.decides for chain in sieve.reducer.chains)
                if not decides and len(ends.nodes) > _KEPT_SHARE_MAX * len(page):
                    sieve.last_hops = ()
                page = page[among(page, ends.nodes)]
        return page

    def _in_order(
        self,
        execution: Execution,
        index: IndexInfo,
        values: list[Any],
        nodes: IntArray,
        scan: Iterator[IntArray],
    ) -> Iterator[IntArray]:
        """Yield those of the ascending ``nodes`` that the rest of the scan has, in its order.

        The pages of the scan are looked up among the nodes, until that has cost as much as sorting
        them. The remaining nodes are then sorted, if that is possible.
        """
        rows_before_sort = _SORT_ROWS * len(nodes) if len(nodes) > _SORTED_AT_ONCE else 0
        yielded_ids = [NO_IDS]
        while rows_before_sort > 0:
            if (ids := next(scan, None)) is None:
                return
            rows_before_sort -= len(ids)
            yielded_ids.append(ids[among(ids, nodes)])
            yield yielded_ids[-1]
        nodes = without(nodes, np.concatenate(yielded_ids))
        try:
            ordered = _in_index_order(execution, index, self.shape, values, nodes)
        except _UnusableError:
            yield from (ids[among(ids, nodes)] for ids in scan)
        else:
            yield ordered

    def _record_matches(self, execution: Execution, ends: _Ends) -> None:
        """Record which of the found nodes pass each EXISTS that a chain decides."""
        if execution.partition is not None:
            return  # in an inner plan, the rows of several outer rows could reach it together
        for chain, matching in zip(ends.reducer.chains, ends.by_chain, strict=True):
            if chain.decides is not None:
                known = KnownMatches(self.members.variable, ends.nodes, matching)
                execution.context.cache[KnownMatches, chain.decides] = known


def _all_ends(execution: Execution, index: IndexInfo, row: Chunk, sieve: _Sieve) -> Gradual[_Ends]:
    """Find all members of an index that a reducer reaches. On the way, fill in its ``sieve``."""
    last_hops = []
    for chain in sieve.reducer.chains:
        last_hop = yield from _last_hop(execution, chain, row)
        last_hops.append(last_hop)
    sieve.last_hops = last_hops
    by_chain = []
    for hop in last_hops:
        tree = yield from gradual_walk_ends(*hop)
        nodes = distinct(tree.nodes)
        by_chain.append(nodes[execution.context.root.members(index, nodes)])
    return _Ends.of(sieve.reducer, by_chain)


def _first_result[Result](searches: list[PausedSearch[Result]], work_max: int) -> Result | None:
    """Resume each search until one finishes. Those that fail are removed from ``searches``."""
    for search in searches.copy():
        try:
            if (result := search.resume(work_max)) is not None:
                return result
        except (GraphError, _UnusableError) as error:
            if isinstance(error, GraphError) and not is_value_error(error):
                raise
            searches.remove(search)
    return None


def _last_hop(execution: Execution, chain: CompiledChain, row: Chunk) -> Gradual[_HopSearch]:
    """Follow all hops of a chain but the last, and return that with the nodes where it begins."""
    nodes = yield from _start_nodes(execution, chain, row)
    *earlier, last = chain.hops or (_SAME_NODE,)
    for hop in earlier:
        tree = yield from gradual_walk_ends(*_begun(execution, hop, row, nodes))
        nodes = tree.nodes
    return _begun(execution, last, row, distinct(nodes))


def _begun(execution: Execution, hop: CompiledHop, row: Chunk, nodes: IntArray) -> _HopSearch:
    """Prepare the search along a hop from those of ``nodes`` that pass its test of sources."""
    if hop.source_test is not None:
        nodes = _passing(execution, hop.source_test, row, nodes)
    network = hop.steps.network(execution, row, 0, hop.reverse)
    return _HopSearch(network, nodes, hop.steps.minimum, hop.steps.maximum)


def _ends_among(sieve: _Sieve, candidates: IntArray) -> Gradual[_Ends]:
    """Find those of the ascending ``candidates`` at which the last hops of a sieve end."""
    by_chain = []
    for hop in sieve.last_hops:
        nodes = yield from gradual_walk_ends_among(*hop, candidates)
        by_chain.append(nodes)
    return _Ends.of(sieve.reducer, by_chain)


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
    for page in pages(len(nodes), itertools.repeat(execution.chunk_rows)):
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
    entries = NO_ENTRIES.with_many(
        cast("list[bytes]", [*itertools.compress(keys, has_key)]), nodes[has_key]
    )
    ordered = [*entries.pages(low, high, shape.descending, itertools.repeat(execution.chunk_rows))]
    missing = nodes[~has_key] if shape.missing and not low else NO_IDS
    if len(missing) and shape.missing > 1:
        raise _UnusableError  # the scan sorts these nodes by their other properties
    return np.concatenate([missing, *ordered] if shape.descending else [*ordered, missing])
