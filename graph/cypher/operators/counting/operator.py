"""Implements ``CountMatches``, which counts the matches of a pattern without enumerating them.

The operator adds up the counts of a pattern's terms (``plan/terms.py``). A count that is grouped by
two nodes is computed for a batch of the first node's candidates at a time, so the whole result need
not fit into memory.

An input batch falls back to the operators that enumerate the matches if it is small, if a LIMIT may
need only a few matches, or if there is too little memory even to count it in pieces
(``dividing.py``). It also falls back if a predicate raises an error for a node, because that node
may not be part of any match.

For ``MATCH (a)-->(b)-->(c) RETURN a, count(*)``, the operator outputs one row for each ``a``. Its
column ``plan.weight`` has the number of matches that the row stands for.

* A *term* is one summand of the inclusion-exclusion formula for the count.
* The *axes* are the node variables by which the count is grouped, here ``a``.
* A *measure* is an aggregate that is computed along with the count, such as ``sum(c.price)``.
* A pattern is *anchored* if the input rows supply its first node.
* With ``is_apart``, each input row gets its own counts. Otherwise a batch is counted as a whole.

The calls go from ``run`` through ``_batch``, ``_counted``, ``_all_sums`` and ``_sums`` to ``_sum``.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    UnaryOperator,
    concat_chunks,
    entity_ids,
    slices,
)
from rayft.graph.cypher.operators.counting.dividing import Counts, counted_in_pieces
from rayft.graph.cypher.operators.counting.elimination import (
    counted,
    pair_bounds,
    simplify,
    zero,
)
from rayft.graph.cypher.operators.counting.factors import EXACT_MAX, Floats, Weights, places_in
from rayft.graph.cypher.operators.counting.loading import CompiledPattern, Factors, Terms
from rayft.graph.cypher.operators.counting.measures import Measurer
from rayft.graph.cypher.operators.counting.memory import CannotCountError, CountMemory, NoRoomError
from rayft.graph.cypher.operators.counting.network import FactorNetwork
from rayft.graph.cypher.plan import OUTPUTS_MAX, CountMatches
from rayft.graph.cypher.plan.terms import Term
from rayft.graph.cypher.runtime.budget import Budget, chunk_bytes
from rayft.graph.errors import CypherArgumentError, CypherTypeError, too_large
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.values.arrays import pieces, spans
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# An input batch ends at 1 / ``_BATCH_SHARE`` of the remaining memory, or at ``_BATCH_BYTES_MAX``.
_BATCH_SHARE = 16
_BATCH_BYTES_MAX = 1 << 26  # tuning only; tests vary it from 200 to 2_000


class CountMatchesOperator(UnaryOperator):
    """Counts the matches of a pattern for its input rows. It passes on their ``kept`` columns."""

    inner: Operator
    plan: CountMatches
    compiled: CompiledPattern
    kept: tuple[str, ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        budget = execution.budget
        held: list[Chunk] = []
        size_bytes = 0
        try:
            for chunk in self.input.stream(execution):
                if execution.soon:
                    yield from self._listed(execution, chunk)
                    continue
                held.append(chunk)
                size_bytes += chunk_bytes(chunk)
                budget.charge(chunk_bytes(chunk))
                if size_bytes > min(budget.left_bytes // _BATCH_SHARE, _BATCH_BYTES_MAX):
                    yield from self._batch(execution, concat_chunks(held))
                    budget.release(size_bytes)
                    held = []
                    size_bytes = 0
            if held:
                yield from self._batch(execution, concat_chunks(held))
        finally:
            budget.release(size_bytes)

    def _listed(self, execution: Execution, rows: Chunk) -> Iterator[Chunk]:
        """The fallback: enumerate the matches for ``rows`` with the plan ``inner``."""
        plan = self.plan
        made = filter(None, [plan.weight, *(measure.name for measure in plan.measures)])
        names = (*self.kept, *plan.outputs, *made, *execution.carried)
        execution.ascending.discard(self)
        for chunk in self.inner.stream(replace(execution, argument=rows)):
            yield Chunk({name: chunk.columns[name] for name in names}, chunk.length)

    def _batch(self, execution: Execution, rows: Chunk) -> Iterator[Chunk]:
        """Count the matches for a batch of input rows, or enumerate them if that is necessary."""
        plan = self.plan
        budget = execution.budget
        is_apart = plan.apart or (bool(execution.carried) and execution.argument.length > 1)
        # Group by the output nodes, and first by the start node if the rows are counted apart.
        # Measures need an axis, so they use the start node if there is no other.
        axes = tuple(dict.fromkeys((*plan.pattern.nodes[: int(is_apart)], *plan.outputs)))
        axes = axes or plan.pattern.nodes[: int(bool(plan.measures))]
        axes_max = 1 if plan.measures else OUTPUTS_MAX
        is_possible = len(axes) <= axes_max and not execution.context.root.dangling
        is_possible = is_possible and (plan.anchored or (rows.length == 1 and not is_apart))
        if not is_possible or rows.length < plan.rows_min:
            yield from self._listed(execution, rows)
            return
        room = CountMemory(budget)
        used_bytes = budget.used_bytes
        execution.ascending.add(self)
        try:
            with room.scope():
                for chunk in self._counted(execution, rows, axes, is_apart, room):
                    room.have_left = True
                    yield from slices(chunk, execution.chunk_rows)
            return
        except CannotCountError, CypherArgumentError, CypherTypeError:
            assert not room.have_left, "nothing is tested or given up after the first row"
        budget.release(budget.used_bytes - used_bytes)
        yield from self._listed(execution, rows)

    def _counted(
        self,
        execution: Execution,
        rows: Chunk,
        axes: Sequence[str],
        is_apart: bool,
        room: CountMemory,
    ) -> Iterator[Chunk]:
        """Yield the output for a batch: count from its start nodes, and build the rows."""
        plan = self.plan
        names = self.plan.pattern.nodes
        start_weights = None
        room.hold(32 * rows.length)
        if plan.anchored:
            ids, valid = entity_ids(rows.columns[names[0]], Kind.NODE)
            if valid is not None:
                rows = rows.take(valid, int(valid.sum()))
                ids = ids[valid]
            nodes, places = numbered(ids)
            start_weights = Weights(nodes)
            # A start node counts once for each input row that has it, times that row's weight.
            if not is_apart and (plan.weighted or len(nodes) < len(ids)):
                start_weights = Weights(
                    nodes, np.bincount(places, self._weights(rows)).astype(np.float64)
                )
        for counts in self._all_sums(start_weights, [*map(names.index, axes)], execution, room):
            if is_apart:
                yield from self._joined(execution, rows, (nodes, places), axes, counts)
                continue
            first = np.zeros(len(counts.values) if execution.carried else 0, dtype=np.int64)
            carried = {name: rows.columns[name].take(first) for name in execution.carried}
            yield self._chunk(carried, axes, counts)

    def _weights(self, rows: Chunk) -> Floats | None:
        """The number of matches that each input row already stands for; None if it is 1."""
        plan = self.plan
        return rows.columns[plan.weight].data * 1.0 if plan.weight and plan.weighted else None

    def _chunk(self, columns: dict[str, Vector], axes: Sequence[str], counts: Counts) -> Chunk:
        for name, nodes in zip(axes, counts.nodes, strict=True):
            if name in self.plan.outputs:
                columns[name] = Vector(Kind.NODE, nodes)
        if self.plan.weight is not None:
            columns[self.plan.weight] = Vector(Kind.INT, counts.values.astype(np.int64))
        return Chunk(columns | counts.measures, len(counts.values))

    def _joined(
        self,
        execution: Execution,
        rows: Chunk,
        firsts: tuple[IntArray, IntArray],
        axes: Sequence[str],
        counts: Counts,
    ) -> Iterator[Chunk]:
        """Join each input row with the counts for its start node.

        ``firsts`` holds the distinct start nodes, and each row's index into them.
        """
        # The counts of one start node are adjacent, and ``heads`` are where each such run begins.
        heads = np.flatnonzero(np.diff(counts.nodes[0], prepend=-1))
        run_numbers = places_in(counts.nodes[0].take(heads), firsts[0]).take(firsts[1])
        some = np.flatnonzero(run_numbers >= 0)
        run_numbers = run_numbers.take(some)
        starts = heads.take(run_numbers)
        lengths = np.diff(heads, append=len(counts.values)).take(run_numbers)
        weights = self._weights(rows)
        for piece in pieces(lengths, execution.chunk_rows):
            execution.budget.check()
            places, parents = starts[piece], some[piece]
            if len(axes) > 1:
                places, parents = spans(places, lengths[piece]), parents.repeat(lengths[piece])
            values = counts.values.take(places)
            if weights is not None:
                values *= weights.take(parents)
                _check_exact(values.max())
            names = (*self.kept, *execution.carried)
            columns = {name: rows.columns[name].take(parents) for name in names}
            nodes = tuple(column.take(places) for column in counts.nodes)
            measures = {name: column.take(places) for name, column in counts.measures.items()}
            yield self._chunk(columns, axes, Counts(nodes, values, measures))

    def _all_sums(
        self, given: Weights | None, variables: list[int], execution: Execution, room: CountMemory
    ) -> Iterator[Counts]:
        """Count from the ``given`` start nodes (None: all), in pieces if memory is short."""

        def count(first: Weights | None) -> Iterator[Counts]:
            is_piece = first is not given or execution.morsel is not None
            factors = Factors(self.compiled, first, execution, room, is_piece)
            return self._sums(factors, variables, execution.budget, room)

        used_bytes = execution.budget.used_bytes
        try:
            with room.scope():
                yield from count(given)
            return
        except NoRoomError:
            execution.budget.release(execution.budget.used_bytes - used_bytes)
        execution.ascending.discard(self)
        if counts := counted_in_pieces(count, self.plan.pattern, given, execution, room):
            yield counts

    def _measured(
        self, factors: Factors, axis: int, budget: Budget, room: CountMemory
    ) -> Iterator[Counts]:
        """Yield the match counts and the aggregates, grouped by the variable ``axis``."""
        names = self.plan.pattern.nodes
        nodes = factors.weights[axis].nodes
        subjects = [names.index(m.subject) for m in self.plan.measures if m.subject in names]
        networks = {term: net for term in factors.terms if (net := factors.network(term))}
        for term, network in networks.items():
            network.sum_leaves([term.nodes[variable] for variable in (axis, *subjects)])
        copies = ((term, network.copy()) for term, network in networks.items())
        found = Weights.of(nodes, self._sum(factors.terms, copies, [axis], [nodes], room))
        if len(found.nodes):
            measurer = Measurer(factors, networks, axis, found, room)
            columns = measurer.columns(self.plan.measures, self.compiled, budget)
            yield Counts((found.nodes,), found.dense(found.nodes), columns)

    def _sums(
        self, factors: Factors, variables: list[int], budget: Budget, room: CountMemory
    ) -> Iterator[Counts]:
        """Yield the nonzero counts, grouped by ``variables``, in non-empty batches."""
        if self.plan.measures:
            yield from self._measured(factors, variables[0], budget, room)
            return
        nodes = [factors.weights[variable].nodes for variable in variables]
        terms = factors.terms
        networks = ((term, net) for term in terms if (net := factors.network(term)) is not None)
        if len(variables) < 2:
            total = np.atleast_1d(self._sum(factors.terms, networks, variables, nodes, room))
            if len(found := np.flatnonzero(total > 0)):
                yield Counts(tuple(axis.take(found) for axis in nodes), total.take(found), {})
            return
        # There are two axes. Simplify each term once. Then count for as many nodes of the first
        # axis at a time as the bound on their pairs allows.
        simplified: list[tuple[Term, FactorNetwork]] = []
        for term, network in networks:
            simplify(network, [term.nodes[variable] for variable in variables], room)
            room.hold(network.size_bytes)
            simplified.append((term, network))
        # The other terms match subsets of the first term.
        if not simplified or simplified[0][1].is_empty:
            return
        whole_pattern = simplified[0][1]
        remaining_nodes = whole_pattern.weights[variables[0]].nodes
        bounds = pair_bounds(whole_pattern, *variables)
        while len(remaining_nodes):
            # The limit is read anew each time, because rows that were output may have used up
            # memory.
            count = next(pieces(bounds, room.entries_max)).stop
            batch_nodes = remaining_nodes[:count]
            remaining_nodes = remaining_nodes[count:]
            bounds = bounds[count:]
            parts = [(term, network.copy()) for term, network in simplified]
            for term, network in parts:
                network.weigh(term.nodes[variables[0]], Weights(batch_nodes))
            total = self._sum(factors.terms, iter(parts), variables, [batch_nodes, nodes[1]], room)
            if total.nnz:
                ends = batch_nodes.repeat(np.diff(total.indptr)), nodes[1].take(total.indices)
                with room.scope():
                    room.hold(28 * total.nnz)
                    yield Counts(ends, total.data, {})

    def _sum(
        self,
        terms: Terms,
        networks: Iterator[tuple[Term, FactorNetwork]],
        variables: list[int],
        nodes: list[IntArray],
        room: CountMemory,
    ) -> Any:
        """Add up the counts of the terms, each multiplied by its coefficient.

        ``nodes[i]`` are the candidates of the grouping variable ``variables[i]``. The result is a
        number, a vector or a sparse matrix, for no, one or two such variables.
        """
        total = None
        largest = 0.0
        for term, network in networks:
            axes = [(term.nodes[v], axis) for v, axis in zip(variables, nodes, strict=True)]
            count = counted(network, axes, room)
            coefficient = terms[term]
            largest += abs(coefficient) * (count.data if len(axes) > 1 else count).max(initial=0.0)
            count = count if coefficient == 1 else count * coefficient
            total = count if total is None else total + count
        if self.plan.weight is not None or len(terms) > 1:
            if largest >= EXACT_MAX and self.plan.weight is None and not room.have_left:
                raise CannotCountError  # only existence matters, so listing may stop early
            _check_exact(largest)
        return zero(list(zip(variables, nodes, strict=True))) if total is None else total


def _check_exact(largest: float) -> None:
    if not largest < EXACT_MAX:
        raise too_large(
            "A pattern has more than 2^53 matches, which cannot be counted exactly. Nothing was"
            " done. Narrow the pattern."
        )
