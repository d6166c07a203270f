"""Shortest and lightest paths: shortestPath, allShortestPaths, ``*BFS``, ``*WSHORTEST`` ...

For each row one or both ends are bound. With both, the search goes from one to the other; with one,
it goes to every node that can be reached, and gives rows for each. ``breadth`` looks for the fewest
relationships and ``lightest`` for the smallest sum of weights; this module chooses between them and
makes columns of what they find. ``many`` searches for all rows of a chunk at once, where it can.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import compress
from operator import ne
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    concat_chunks,
    entity_ids,
    growing,
    pick,
    slices,
)
from rayft.graph.cypher.operators.paths.between import one_between
from rayft.graph.cypher.operators.paths.breadth import Levels, Tree, all_between
from rayft.graph.cypher.operators.paths.distances import Distances
from rayft.graph.cypher.operators.paths.frontiers import Stepper
from rayft.graph.cypher.operators.paths.lightest import lightest
from rayft.graph.cypher.operators.paths.many import ManySearches
from rayft.graph.cypher.operators.paths.select import path_count
from rayft.graph.cypher.operators.paths.steps import FloatArray, Steps, Walker
from rayft.graph.cypher.operators.paths.trails import shortest_trails
from rayft.graph.cypher.operators.paths.walks import (
    Walks,
)
from rayft.graph.cypher.plan import HIDDEN
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.values.nested.lazy_lists import LazyLists
from rayft.graph.values.nested.structs import PathVector
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["Columns", "ShortestPathOperator"]

Columns = tuple[str | None, str | None, str | None]  # relationships, path, total weight
Found = tuple[Walks, FloatArray | None]
_Piece = tuple[IntArray, Walks, FloatArray | None]  # with the row and the total weight of each
_ROW = f"{HIDDEN}row of a path"

# So many rows search together. Those that are given up try again in smaller groups, and then alone.
_TOGETHER = (1 << 16, 256)
_TOGETHER_MIN = 8
# Their paths are held until they are in order. A group is given up if that takes more memory.
_HELD_BYTES_MAX = 64 << 20
_PATH_BYTES, _NODE_BYTES = 200, 80


class _Trails:
    """Shortest trails for the rows of a chunk, led by distances to the end that changes less."""

    __slots__ = ("_distances", "_turned")

    def __init__(self, sources: list[int | None], targets: list[int | None]) -> None:
        changes = [sum(map(ne, ends[1:], ends)) for ends in (sources, targets)]
        self._turned = changes[0] < changes[1]
        self._distances: Distances | None = None

    def between(
        self, walker: Walker, origin: int, target: int, minimum: int, count: int, *, groups: bool
    ) -> Iterator[Walks]:
        """The ``count`` shortest trails, or those of the ``count`` smallest lengths."""
        if self._turned:
            walker, origin, target = walker.reversed(), target, origin
        known = self._distances
        if known is None or known.target != target or not walker.steps.alike:
            known = self._distances = Distances(walker, target)
        for walks in shortest_trails(walker, origin, known, minimum, count, groups=groups):
            yield walks.turned() if self._turned else walks


class ShortestPathOperator(Operator):
    """For each row the best path, or all that are as good, to the other end or to any node."""

    __slots__ = ("bound", "count", "every", "input", "names", "source", "steps", "target")

    def __init__(
        self,
        input: Operator,
        ends: tuple[str, str],
        bound: tuple[bool, bool],
        names: Columns,
        steps: Steps,
        *,
        every: bool,
        count: Compiled | None = None,
    ) -> None:
        assert any(bound) and (bound[0] or not steps.greedy)
        self.input = input
        self.source, self.target = ends
        self.bound = bound
        self.names = names
        self.steps = steps
        self.every = every
        self.count = count

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in growing(self.input.stream(execution), execution):
            for found in self._found(execution, chunk):
                for some in slices(found, execution.chunk_rows):
                    added = dict(some.columns)
                    yield pick(chunk, added.pop(_ROW).data, added)

    def _columns(self, pieces: list[_Piece]) -> Chunk:
        """The columns for some paths, with their rows. Objects are made only when they are read."""
        rows, ways, totals = zip(*pieces, strict=True)
        columns = {_ROW: Vector(Kind.INT, np.concatenate(rows))}
        for name, bound, place in zip((self.source, self.target), self.bound, (0, -1), strict=True):
            if not bound:
                columns[name] = Vector.of(
                    Kind.NODE, np.concatenate([w.nodes[:, place] for w in ways])
                )
        counts = [len(w) for w in ways]
        if (column := self.names[0]) is not None:
            columns[column] = _lists(Kind.RELATIONSHIP, [w.relationships for w in ways])
        if (column := self.names[1]) is not None:
            columns[column] = _paths(ways)
        if (total := self.names[2]) is not None:
            weights: list[Any] = []
            for count, each in zip(counts, totals, strict=True):
                weights += [None] * count if each is None else each.tolist()
            columns[total] = Vector.from_values(weights)
        return Chunk(columns, sum(counts))

    def _found(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        """The paths of a chunk in the order of its rows, which may have been sorted."""
        unknown: list[int | None] = [None] * chunk.length
        sources, targets = (
            self._known(chunk, name) if bound else unknown
            for name, bound in zip((self.source, self.target), self.bound, strict=True)
        )
        trails, size = _Trails(sources, targets), execution.chunk_rows

        def alone(rows: list[int]) -> Iterator[Chunk]:
            pieces: list[_Piece] = []
            count = 0
            for row in rows:
                execution.budget.check()
                found = self._search(execution, chunk, row, sources[row], targets[row], trails)
                for walks, totals in found:
                    pieces.append((np.full(len(walks), row), walks, totals))
                    if (count := count + len(walks)) >= size:
                        yield self._columns(pieces)
                        pieces, count = [], 0
            if count:
                yield self._columns(pieces)

        ends = enumerate(zip(sources, targets, strict=True))
        rows = [row for row, (a, b) in ends if (a is not None, b is not None) == self.bound]
        if len(rows) < _TOGETHER_MIN or not self._may_search_together(execution, chunk):
            return alone(rows)
        apart = [row for row in rows if sources[row] != targets[row]]
        closed = [row for row in rows if sources[row] == targets[row]]
        together = self._in_groups(execution, chunk, apart, _TOGETHER, alone)
        return _merged(together, alone(closed))

    def _in_groups(
        self,
        execution: Execution,
        chunk: Chunk,
        rows: list[int],
        sizes: tuple[int, ...],
        alone: Callable[[list[int]], Iterator[Chunk]],
    ) -> Iterator[Chunk]:
        """The paths of some rows in order, by groups of the first of ``sizes`` that succeeds."""
        if not sizes:
            yield from alone(rows)
            return
        for start in range(0, len(rows), sizes[0]):
            group = rows[start : start + sizes[0]]
            paths, held_bytes, waiting = self._together(execution, chunk, group)
            smaller = tuple(size for size in sizes if size < len(group))
            rest = self._in_groups(execution, chunk, waiting, smaller, alone)
            execution.budget.charge(held_bytes)
            try:
                yield from _merged(iter(paths), rest)
            finally:  # a LIMIT may need no more; ``release`` could raise
                execution.budget.used_bytes -= held_bytes

    def _may_search_together(self, execution: Execution, chunk: Chunk) -> bool:
        steps = self.steps
        if steps.weight is not None or steps.greedy:
            return False
        if self.count is None:
            return True
        # With one end, a selector also asks for the way round.
        plain = all(self.bound) and steps.minimum <= 1 and self.count.constant
        return plain and path_count(self.count, chunk, 0, execution) == 1

    def _together(
        self, execution: Execution, chunk: Chunk, group: list[int]
    ) -> tuple[list[Chunk], int, list[int]]:
        """Search for some rows at once: the sorted paths, their bytes, and the rows given up."""
        budget, rows = execution.budget, np.array(group, dtype=np.int64)
        before, room = budget.used_bytes, min(_HELD_BYTES_MAX, budget.left_bytes // 4)
        stepper = Stepper(execution, self.steps, chunk, reverse=False)
        searches = ManySearches(stepper, rows, every=self.every)
        names = compress((self.source, self.target), self.bound)
        ends = [entity_ids(chunk.columns[name], Kind.NODE)[0][rows] for name in names]
        if all(self.bound):
            found = searches.between(*ends)
        else:
            found = searches.everywhere(ends[0], backwards=self.bound[1])
        held: list[_Piece] = []
        held_bytes = 0
        for owners, walks in found:
            held.append((owners, walks, None))
            held_bytes += _PATH_BYTES * len(walks) + _NODE_BYTES * walks.nodes.size
            if held_bytes > room:
                budget.release(budget.used_bytes - before)
                return [], 0, group
        if not any(len(owners) for owners, _, _ in held):
            return [], held_bytes, searches.waiting.tolist()
        return [_by_rows(self._columns(held))], held_bytes, searches.waiting.tolist()

    def _known(self, chunk: Chunk, name: str) -> list[int | None]:
        vector, valid = entity_ids(chunk.columns[name], Kind.NODE)
        ids: list[int] = vector.tolist()
        if valid is None:
            return list(ids)
        return [id if ok else None for id, ok in zip(ids, valid.tolist(), strict=True)]

    # ----------------------------------------------------------------- the search

    def _search(
        self,
        execution: Execution,
        chunk: Chunk,
        row: int,
        source: int | None,
        target: int | None,
        trails: _Trails,
    ) -> Iterator[Found]:
        """Paths as the pattern reads, with their weights if it has any."""
        steps = self.steps
        backwards = source is None
        origin = target if source is None else source
        assert origin is not None
        walker = Walker(execution, steps, chunk, row, backwards)
        end = None if backwards else target
        each: float | None = None
        if steps.weight is not None:
            each = self._constant(execution)
            if each is None:
                yield from lightest(walker, origin, end, steps.maximum, every=self.every)
                return
        if self.count is None:
            found = self._shortest(walker, origin, end)
        else:
            count = path_count(self.count, chunk, row, execution)
            found = self._selected(walker, origin, end, count, trails)
        for walks in found:
            if backwards:
                walks = walks.turned()
            totals = None
            if each is not None:
                hops = walks.relationships.shape[1]
                totals = np.full(len(walks), type(each)(each * hops))
            yield walks, totals

    def _constant(self, execution: Execution) -> float | None:
        """The weight of every step if it is one positive number: the fewest steps are lightest."""
        weight = self.steps.weight
        if weight is None or self.steps.greedy or not weight.expression.constant:
            return None
        value = weight.expression.value(execution.context)
        return value if type(value) in (int, float) and value > 0 else None

    def _shortest(self, walker: Walker, origin: int, target: int | None) -> Iterator[Walks]:
        steps = self.steps
        if steps.minimum == 0 and target in (None, origin):
            yield from self._paths_of_length_zero(walker, origin)
        if target == origin:
            return  # a way round is never the shortest
        if target is None or steps.greedy:
            yield from self._everywhere(walker, origin, target)
        elif self.every:
            yield from all_between(walker, origin, target, steps.minimum, steps.maximum)
        else:
            walks = one_between(walker, origin, target, steps.maximum)
            if walks is not None and walks.relationships.shape[1] >= steps.minimum:
                yield walks

    def _selected(
        self, walker: Walker, origin: int, target: int | None, count: int, trails: _Trails
    ) -> Iterator[Walks]:
        """What a selector such as SHORTEST 2 asks for: ways round are paths too."""
        steps, groups = self.steps, self.every
        if count > 1 or steps.minimum > 1:
            assert target is not None
            yield from trails.between(walker, origin, target, steps.minimum, count, groups=groups)
            return
        if steps.minimum == 1 and target in (None, origin):
            yield from trails.between(walker, origin, origin, 1, 1, groups=groups)
        yield from self._shortest(walker, origin, target)

    def _paths_of_length_zero(self, walker: Walker, node: int) -> Iterator[Walks]:
        nodes = np.array([node], dtype=np.int64)
        if walker.execution.context.root.nodes_alive(nodes)[0]:
            yield Walks.of_length_zero(nodes)

    def _everywhere(self, walker: Walker, origin: int, target: int | None) -> Iterator[Walks]:
        """Paths from the origin to every node, or only to ``target``."""
        steps = self.steps
        if self.every:
            levels = Levels(walker, origin)
            while levels.grow(steps.maximum):
                if levels.depth >= steps.minimum:
                    for walks in levels.back(Walks.of_length_zero(levels.frontier)):
                        yield walks.turned()
            levels.close()
            return
        tree = Tree(walker, origin)
        while tree.grow(steps.maximum):
            nodes = tree.frontier if target is None else tree.frontier[tree.frontier == target]
            if tree.depth >= steps.minimum and len(nodes):
                yield self._ways(tree, nodes)
            if target is not None and len(nodes):
                return

    def _ways(self, tree: Tree, nodes: IntArray) -> Walks:
        if self.names == (None, None, None):
            # Nobody asks how they were reached.
            origins = np.full(len(nodes), tree.origin, dtype=np.int64)
            return Walks(np.stack((origins, nodes), axis=1), np.zeros((len(nodes), 0), np.int64))
        return tree.back(nodes).turned()


def _lists(kind: Kind, matrices: list[IntArray]) -> Vector:
    counts, sizes = zip(*[matrix.shape for matrix in matrices], strict=True)
    return LazyLists.made_by(kind, [matrix.__getitem__ for matrix in matrices], counts, sizes)


def _paths(ways: Sequence[Walks]) -> Vector:
    nodes = _lists(Kind.NODE, [walks.nodes for walks in ways])
    return PathVector([nodes, _lists(Kind.RELATIONSHIP, [walks.relationships for walks in ways])])


def _by_rows(found: Chunk) -> Chunk:
    return found.take(np.argsort(found.columns[_ROW].data, kind="stable"), found.length)


def _merged(one: Iterator[Chunk], other: Iterator[Chunk]) -> Iterator[Chunk]:
    """Two streams of paths that are in the order of their rows, as one such stream."""
    first, second = next(one, None), next(other, None)
    while first is not None and second is not None:
        rows, other_rows = first.columns[_ROW].data, second.columns[_ROW].data
        last = min(rows[-1], other_rows[-1])
        cut, other_cut = (int(each.searchsorted(last, "right")) for each in (rows, other_rows))
        yield _by_rows(concat_chunks([first.slice(0, cut), second.slice(0, other_cut)]))
        first = first.slice(cut, len(rows)) if cut < len(rows) else next(one, None)
        is_left = other_cut < len(other_rows)
        second = second.slice(other_cut, len(other_rows)) if is_left else next(other, None)
    for found, rest in ((first, one), (second, other)):
        if found is not None:
            yield found
            yield from rest
