"""Expansion over one relationship, and checks of relationships that are bound already.

The store expands many nodes in one call. The number of output rows is known only afterwards, so an
input chunk whose nodes have many relationships is split first, by degree. The arrays of one call
stay below ``PIECE_ENTRIES_MAX``, unless a single node has more relationships than that.

``distinct_from`` names the columns with the pattern's earlier relationships, which a match must not
use again: in ``(a)-[r]-(b)-[s]-(c)``, s must differ from r. A *hub* is a node with very many
relationships.
"""

from collections.abc import Iterator
from itertools import chain, pairwise
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.labels import given_names
from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    Execution,
    UnaryOperator,
    entity_ids,
    growing,
    page_sizes,
    pages,
    pick,
)
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.syntax import Direction
from rayft.graph.errors import CypherTypeError
from rayft.graph.storage.base.distinct import among, distinct, numbered
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.traversal.network import PIECE_ENTRIES_MAX
from rayft.graph.traversal.stored import expand_pieces
from rayft.graph.values.arrays import spans
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.references import RelationshipRef, boxed
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

DIRECTIONS = {Direction.OUT: "out", Direction.IN: "in", Direction.BOTH: "both"}
FLIPPED = {"out": "in", "in": "out", "both": "both"}
# If the sources have at most this many relationships in total, they are expanded at once.
# Reading the targets' degrees to choose the cheaper end would take longer.
_FEW_ROWS = 1 << 10  # tuning only; tests vary it from 0 to 16
# The same holds up to this average number of relationships for each source.
_LOW_DEGREE = 8  # tuning only; tests vary it from 0 to 2
# The cost of sorting one relationship, relative to comparing its end node.
_SORTED = 4  # tuning only; tests vary it from 0 to 16
# Up to this many node pairs, looking up each pair separately is faster.
_FEW_PAIRS = 16  # tuning only; tests vary it from 0 to 4
# The number of relationships that can be read and filtered for the cost of one more expand call.
_ROWS_PER_CALL = 64  # tuning only; tests vary it from 1 to 16
# For longer lists of relationships, hashing is faster than comparing each position.
_POSITIONS_MAX = 16  # tuning only; tests vary it from 0 to 4
_FIRST: BoolArray = np.ones(1, dtype=np.bool_)

Found = tuple[IntArray, IntArray, IntArray]  # positions, relationships, neighbours


def differs(
    chunk: Chunk, names: tuple[str, ...], rows: IntArray, relationships: IntArray
) -> BoolArray | None:
    """Check relationship uniqueness against the columns ``names``.

    Returns a mask that is true where ``relationships[i]`` occurs in none of those columns in row
    ``rows[i]``. Returns None if there are no such columns.
    """
    mask: BoolArray | None = None
    for vector in [each for name in names for each in _by_position(chunk.columns[name])]:
        if vector.kind is Kind.RELATIONSHIP:
            # NumPy broadcasts a single input row, so its value need not be repeated.
            vector = vector if chunk.length == 1 else vector.take(rows)
            is_different = vector.data != relationships
            if vector.valid is not None:
                is_different |= ~vector.valid
        else:
            ids_by_row = [_held(value) for value in boxed(vector)]
            # Most relationships occur in no list at all. Only the rest are checked row by row.
            is_different = ~among(
                relationships, distinct(np.fromiter(chain(*ids_by_row), np.int64))
            )
            suspects = np.flatnonzero(~is_different)
            suspect_pairs = zip(
                rows[suspects].tolist(), relationships[suspects].tolist(), strict=True
            )
            is_different[suspects] = [r not in ids_by_row[row] for row, r in suspect_pairs]
        mask = is_different if mask is None else mask & is_different
    return mask


def _by_position(vector: Vector) -> list[Vector]:
    """Split many short lists into one column per position. Other columns stay unchanged."""
    if not isinstance(vector, ListVector) or len(vector) < NESTED_ROWS_MIN:
        return [vector]
    width = int(vector.sizes.max())
    return [*map(vector.at, range(width))] if 0 < width <= _POSITIONS_MAX else [vector]


def _held(value: Any) -> frozenset[int]:
    """The relationship ids in a value, which is null, a relationship or a list of them."""
    if value is None:
        return frozenset()
    if isinstance(value, RelationshipRef):
        return frozenset((value.id,))
    return frozenset(reference.id for reference in value)


class ExpandOperator(UnaryOperator):
    """Expands from bound nodes to their neighbours, along one relationship.

    For dynamic types, as in ``-[:$(names)]->``, ``names`` computes each row's types. It only saves
    reads: a later filter still checks the type of each relationship.
    """

    source: str
    relationship: str | None
    target: str | None
    types: tuple[str, ...] | None
    direction: str
    distinct_from: tuple[str, ...]
    names: Compiled | None = None
    # The input columns that no later operator reads. The compiler sets this.
    dropped: frozenset[str] = frozenset()

    def drop(self, names: set[str]) -> bool:
        self.dropped |= names
        return True

    def run(self, execution: Execution) -> Iterator[Chunk]:
        root = execution.context.root
        sizes = page_sizes(execution)
        for input_chunk in growing(self.input.stream(execution), execution):
            execution.budget.check()
            for chunk, ids, types in self._by_types(execution, *self._begin(input_chunk)):
                for expanded in expand_pieces(root, ids, self.direction, types):
                    for page in pages(len(expanded[0]), sizes):
                        output = self._output(chunk, *[array[page] for array in expanded])
                        if output.length:
                            yield output

    def _by_types(
        self, execution: Execution, chunk: Chunk, ids: IntArray
    ) -> Iterator[tuple[Chunk, IntArray, tuple[str, ...] | None]]:
        """Split the rows into runs with equal dynamic types, unless reading all types is faster."""
        context = execution.context
        if not len(ids):
            return
        if self.names is None:
            yield chunk, ids, self.types
            return
        if self.names.constant:
            yield chunk, ids, given_names(self.names.value(context)) or None
            return
        values = boxed(self.names.evaluate(chunk, context))
        cuts = [0, *[n for n in range(1, len(ids)) if values[n] != values[n - 1]], len(ids)]
        if context.root.degree_bounds(ids, self.direction).sum() < _ROWS_PER_CALL * len(cuts):
            yield chunk, ids, None
            return
        for start, stop in pairwise(cuts):
            execution.budget.check()
            yield chunk.slice(start, stop), ids[start:stop], given_names(values[start]) or None

    def _begin(self, chunk: Chunk) -> tuple[Chunk, IntArray]:
        """Drop the rows whose source node is null; return the other rows and their node ids."""
        ids, valid = entity_ids(chunk.columns[self.source], Kind.NODE)
        if valid is None:
            return chunk, ids
        return chunk.take(np.flatnonzero(valid), int(valid.sum())), ids[valid]

    def _output(
        self, chunk: Chunk, rows: IntArray, relationships: IntArray, neighbours: IntArray
    ) -> Chunk:
        """Join the input rows with their relationships and neighbours, except for reused ones."""
        if self.distinct_from:
            mask = differs(chunk, self.distinct_from, rows, relationships)
            if mask is not None and np.count_nonzero(mask) < len(rows):
                rows = rows[mask]
                relationships = relationships[mask]
                neighbours = neighbours[mask]
        added: dict[str, Vector] = {}
        if self.relationship is not None:
            added[self.relationship] = Vector(Kind.RELATIONSHIP, relationships)
        if self.target is not None:
            added[self.target] = Vector(Kind.NODE, neighbours)
        if self.dropped:
            kept = {n: v for n, v in chunk.columns.items() if n not in self.dropped}
            chunk = Chunk(kept, chunk.length)
        return pick(chunk, rows, added)


class DegreeOperator(UnaryOperator):
    """Adds the degree of each node, without reading its relationships.

    The degree of ``source`` becomes the column ``name``. Rows with degree 0 are dropped, unless
    ``every`` is set.
    """

    source: str
    name: str
    types: tuple[str, ...] | None
    direction: str
    every: bool

    def run(self, execution: Execution) -> Iterator[Chunk]:
        root = execution.context.root
        for chunk in self.input.stream(execution):
            execution.budget.check()
            ids, valid = entity_ids(chunk.columns[self.source], Kind.NODE)
            counts = root.degree(ids, self.direction, self.types)
            if valid is not None:
                counts = np.where(valid, counts, 0)
            output = chunk.with_columns({self.name: Vector(Kind.INT, counts)})
            nonzero_rows = np.flatnonzero(counts)
            if not self.every and len(nonzero_rows) < chunk.length:
                output = output.take(nonzero_rows, len(nonzero_rows))
            if output.length:
                yield output


class ExpandIntoOperator(UnaryOperator):
    """Finds the relationships between two bound nodes, expanding the end with the lower degree."""

    source: str
    relationship: str | None
    target: str
    types: tuple[str, ...] | None
    direction: str
    distinct_from: tuple[str, ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        root = execution.context.root
        size = execution.chunk_rows
        for chunk in growing(self.input.stream(execution), execution, FEW_ROWS):
            execution.budget.check()
            sources, source_valid = entity_ids(chunk.columns[self.source], Kind.NODE)
            targets, target_valid = entity_ids(chunk.columns[self.target], Kind.NODE)
            if source_valid is not None or target_valid is not None:
                both = np.ones(chunk.length, dtype=np.bool_)
                for valid in (source_valid, target_valid):
                    both = both if valid is None else both & valid
                chunk = chunk.take(np.flatnonzero(both), int(both.sum()))
                sources = sources[both]
                targets = targets[both]
            for rows, relationships in relationships_between(
                root, sources, targets, self.direction, self.types
            ):
                if self.distinct_from:
                    mask = differs(chunk, self.distinct_from, rows, relationships)
                    if mask is not None:
                        rows = rows[mask]
                        relationships = relationships[mask]
                for start in range(0, len(rows), size):
                    added: dict[str, Vector] = {}
                    if self.relationship is not None:
                        part = relationships[start : start + size]
                        added[self.relationship] = Vector(Kind.RELATIONSHIP, part)
                    yield pick(chunk, rows[start : start + size], added)


def relationships_between(
    root: GraphReads,
    sources: IntArray,
    targets: IntArray,
    direction: str,
    types: tuple[str, ...] | None,
) -> Iterator[tuple[IntArray, IntArray]]:
    """Find the relationships from each source to its target, as (positions, ids).

    A position is an index into ``sources`` and ``targets``. The work depends on which end is
    expanded, so one of four strategies is chosen by the number of pairs and by their degrees.
    """
    # 1. Look up a few pairs one by one.
    if len(sources) <= _FEW_PAIRS:
        connections = map(root.connector(direction, types), sources.tolist(), targets.tolist())
        pairs = [(row, id) for row, (between, _) in enumerate(connections) for id in between]
        if pairs:
            rows, relationships = np.array(pairs, dtype=np.int64).T.copy()
            yield rows, relationships
        return
    opposite = FLIPPED[direction]
    # 2. If the sources have few relationships, expand them all, and compare the neighbours.
    degrees = root.degree_bounds(sources, direction, types)
    if int(degrees.sum()) <= max(_FEW_ROWS, min(_LOW_DEGREE * len(sources), PIECE_ENTRIES_MAX)):
        rows, relationships, neighbours = root.expand(sources, direction, types)
        hits = np.flatnonzero(neighbours == targets[rows])
        yield rows[hits], relationships[hits]
        return
    # 3. If one side has long runs of the same node, expand that node once for each run.
    target_degrees = root.degree_bounds(targets, opposite, types)
    for begin, end, way, entries in (
        (sources, targets, direction, degrees),
        (targets, sources, opposite, target_degrees),
    ):
        run_starts = np.flatnonzero(np.concatenate((_FIRST, begin[1:] != begin[:-1])))
        entries_read = int(entries[run_starts].sum())
        if (
            entries_read * _SORTED < int(np.minimum(degrees, target_degrees).sum())
            and entries_read < PIECE_ENTRIES_MAX
        ):
            yield _by_runs(root, begin, end, run_starts, way, types)
            return
    # 4. Otherwise choose the end to expand by its degree.
    from_target = target_degrees < degrees
    if from_target.any() and not from_target.all():
        # Expand each row from its end with the lower degree, to avoid walking a hub.
        found: list[tuple[IntArray, IntArray]] = []
        for mask, begin, end, way in (
            (~from_target, sources, targets, direction),
            (from_target, targets, sources, opposite),
        ):
            rows_of = np.flatnonzero(mask)
            for rows, relationships in _between(root, begin[mask], end[mask], way, types):
                found.append((rows_of[rows], relationships))
        rows, relationships = map(np.concatenate, zip(*found, strict=True))
        order = np.argsort(rows, kind="stable")
        yield rows[order], relationships[order]
    elif from_target.any():
        yield from _between(root, targets, sources, opposite, types)
    else:
        yield from _between(root, sources, targets, direction, types)


def _by_runs(
    root: GraphReads,
    begin: IntArray,
    end: IntArray,
    heads: IntArray,
    direction: str,
    types: tuple[str, ...] | None,
) -> tuple[IntArray, IntArray]:
    """As ``relationships_between``; each run of equal nodes in ``begin`` is expanded once.

    The other ends of a run are looked up among its sorted neighbours.
    """
    runs, relationships, neighbours = root.expand(begin[heads], direction, types)
    nodes = root.next_node_id
    if len(heads) * nodes >= 2**63:  # the combined key ``run * nodes + id`` would overflow
        ids, numbers = numbered(np.concatenate([neighbours, end]))
        nodes, neighbours, end = len(ids), numbers[: len(neighbours)], numbers[len(neighbours) :]
    neighbour_keys = runs * nodes + neighbours
    order = np.argsort(neighbour_keys, kind="stable")
    neighbour_keys = neighbour_keys[order]
    wanted_keys = np.repeat(np.arange(len(heads)), np.diff(heads, append=len(begin))) * nodes + end
    first = np.searchsorted(neighbour_keys, wanted_keys)
    counts = np.searchsorted(neighbour_keys, wanted_keys, "right") - first
    rows = np.flatnonzero(counts)
    return np.repeat(rows, counts[rows]), relationships[order[spans(first[rows], counts[rows])]]


def _between(
    root: GraphReads,
    begin: IntArray,
    end: IntArray,
    direction: str,
    types: tuple[str, ...] | None,
) -> Iterator[tuple[IntArray, IntArray]]:
    """Expand ``begin``, and yield the (positions, ids) that lead to the node in ``end``."""
    for rows, relationships, neighbours in expand_pieces(root, begin, direction, types):
        mask = neighbours == end[rows]
        yield rows[mask], relationships[mask]


class BoundRelationshipOperator(UnaryOperator):
    """Matches a relationship that is already bound: binds its end nodes, or checks bound ones."""

    variable: str
    source: str
    target: str
    source_bound: bool
    target_bound: bool
    types: tuple[str, ...]
    direction: Direction

    def run(self, execution: Execution) -> Iterator[Chunk]:
        root = execution.context.root
        for chunk in self.input.stream(execution):
            execution.budget.check()
            ids, valid = entity_ids(chunk.columns[self.variable], Kind.RELATIONSHIP)
            rows = np.arange(len(ids)) if valid is None else np.flatnonzero(valid)
            ids = ids[rows]
            alive = root.relationships_alive(ids)
            if self.types:
                names = [root.type_name(t) for t in root.relationship_types(ids).tolist()]
                alive &= np.array([name in self.types for name in names], dtype=np.bool_)
            rows = rows[alive]
            ids = ids[alive]
            starts, ends = root.relationship_ends(ids)
            if self.direction is Direction.IN:
                starts, ends = ends, starts
            elif self.direction is Direction.BOTH:
                # Without a direction, a relationship matches both ways, except for a self-loop.
                other = np.flatnonzero(starts != ends)
                rows = np.concatenate((rows, rows[other]))
                starts, ends = (
                    np.concatenate((starts, ends[other])),
                    np.concatenate((ends, starts[other])),
                )
            if (found := self._matching(chunk, rows, starts, ends)).length:
                yield found

    def _matching(self, chunk: Chunk, rows: IntArray, starts: IntArray, ends: IntArray) -> Chunk:
        """Join the rows with their ends. An end that is bound must be the row's own node."""
        mask = np.ones(len(rows), dtype=np.bool_)
        added: dict[str, IntArray] = {}
        for name, bound, found in (
            (self.source, self.source_bound, starts),
            (self.target, self.target_bound, ends),
        ):
            if bound:
                ids, valid = entity_ids(chunk.columns[name], Kind.NODE)
                mask &= ids[rows] == found
                if valid is not None:
                    mask &= valid[rows]
            else:
                added[name] = found
        if self.source == self.target:
            mask &= starts == ends
        kept = np.flatnonzero(mask)[np.argsort(rows[mask], kind="stable")]
        return pick(chunk, rows[kept], {n: Vector(Kind.NODE, v[kept]) for n, v in added.items()})


class BoundRelationshipsOperator(UnaryOperator):
    """Matches a variable-length pattern against an already bound list of relationships.

    The relationships must form a chain.

    ``ends`` are the columns of the pattern's first and last node, and ``bound`` says for each
    whether the input has it already.
    """

    variable: str
    ends: tuple[str, str]
    bound: tuple[bool, bool]
    types: tuple[str, ...]
    direction: Direction
    minimum: int
    maximum: int | None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        root = execution.context.root
        for chunk in self.input.stream(execution):
            execution.budget.check()
            matches: list[tuple[int, int, int]] = []
            for row, value in enumerate(boxed(chunk.columns[self.variable])):
                empty = isinstance(value, (list, tuple)) and not value
                for start, end in self._stay(chunk, row) if empty else self._chains(root, value):
                    if self._accepts(chunk, row, start, end):
                        matches.append((row, start, end))
            if not matches:
                continue
            rows, *ends = np.array(matches, dtype=np.int64).T.copy()
            added = {
                name: Vector(Kind.NODE, found)
                for name, bound, found in zip(self.ends, self.bound, ends, strict=True)
                if not bound
            }
            yield pick(chunk, rows, added)

    def _accepts(self, chunk: Chunk, row: int, start: int, end: int) -> bool:
        """Whether a chain from ``start`` to ``end`` agrees with the row's bound end nodes."""
        for name, bound, found in zip(self.ends, self.bound, (start, end), strict=True):
            if bound:
                ids, valid = entity_ids(chunk.columns[name], Kind.NODE)
                if (valid is not None and not valid[row]) or ids[row] != found:
                    return False
        return self.ends[0] != self.ends[1] or start == end

    def _stay(self, chunk: Chunk, row: int) -> Iterator[tuple[int, int]]:
        """Match an empty list of relationships, which leads from a bound node to itself."""
        if self.minimum == 0:
            ids, _ = entity_ids(chunk.columns[self.ends[self.bound.index(True)]], Kind.NODE)
            yield int(ids[row]), int(ids[row])

    def _chains(self, root: GraphReads, value: Any) -> Iterator[tuple[int, int]]:
        """Yield (first node, last node) for each way in which the relationships form a path."""
        if value is None:
            return
        if not isinstance(value, (list, tuple)):
            raise CypherTypeError(f"Expected a list of relationships, but got {value!r}.")
        ids, _ = entity_ids(Vector.objects(list(value)), Kind.RELATIONSHIP)
        count = len(ids)
        if count < self.minimum or (self.maximum is not None and count > self.maximum):
            return
        if self.types:
            names = {root.type_name(t) for t in root.relationship_types(ids).tolist()}
            if not names <= set(self.types):
                return
        sources, targets = root.relationship_ends(ids)
        pairs = list(zip(sources.tolist(), targets.tolist(), strict=True))
        for first in dict.fromkeys(pairs[0]):
            current = first
            for source, target in pairs:
                if self.direction is not Direction.IN and current == source:
                    current = target
                elif self.direction is not Direction.OUT and current == target:
                    current = source
                else:
                    break
            else:
                yield first, current
