"""Shortest and lightest paths: shortestPath, allShortestPaths, ``*BFS``, ``*WSHORTEST`` ...

For each row one or both ends are bound. With both, the search goes from one to the other; with one,
it goes to every node that can be reached, and gives rows for each. ``graph/traversal`` has the
searches; this module chooses among them and converts their results to columns. Where it can, it
searches for all rows of a chunk at once.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import chain, compress, islice
from operator import ne

import numpy as np

from rayft.graph.cypher.operators.base import (
    Execution,
    UnaryOperator,
    concat_chunks,
    entity_ids,
    growing,
    pick,
)
from rayft.graph.cypher.operators.paths.lightest import LightestSearch
from rayft.graph.cypher.operators.paths.select import path_count
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.cypher.operators.paths.walks import FoundPaths, id_lists, path_pages
from rayft.graph.cypher.plan import FROM, HIDDEN, STEP
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import GraphError
from rayft.graph.traversal.between import PairSearch
from rayft.graph.traversal.breadth import growing_trees
from rayft.graph.traversal.distances import Distances
from rayft.graph.traversal.frontiers import searches_max
from rayft.graph.traversal.many import ManySearches
from rayft.graph.traversal.ties import ShortestSteps, all_between
from rayft.graph.traversal.trails import shortest_cycle, shortest_trails
from rayft.graph.traversal.tree import SearchTree
from rayft.graph.traversal.walks import Walks
from rayft.graph.values.nested.structs import PathVector
from rayft.graph.values.references import concat_values
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

Columns = tuple[str | None, str | None, str | None]  # relationships, path, total weight
_Piece = tuple[IntArray, FoundPaths]  # the input row of each path, and the paths
_ROW = f"{HIDDEN}row of a path"
_LENGTH = f"{HIDDEN}length of a path"

# The batch sizes in which rows are searched together. Rows whose search is abandoned are retried
# with the next smaller size, and finally one by one.
_TOGETHER = (1 << 16, 256)
_TOGETHER_MIN = 8  # tuning only; tests vary it from 2 to 16
# A batch's paths are buffered to sort them by row. The batch is abandoned if they exceed this size.
_HELD_BYTES_MAX = 64 << 20  # tuning only; tests vary it from 1e5 to 100
_PATH_BYTES = 200
_NODE_BYTES = 80


class ShortestPathOperator(UnaryOperator):
    """Finds each row's shortest path, or all tied paths, to its target or to every node.

    * ``bound`` says whether the input has the source (``bound[0]``) and the target (``bound[1]``).
    * ``names`` are the output columns for the relationships, the path and its total weight. A name
      is None if that column is not needed. ``length`` is the column for the length.
    * ``every`` asks for all tied paths instead of one.
    * ``count`` is the k of a ``SHORTEST k`` selector, and None without a selector.
    * ``steps.greedy`` says that the predicate of a step reads the path so far.
    """

    source: str
    target: str
    bound: tuple[bool, bool]
    names: Columns
    steps: Steps
    every: bool
    count: Compiled | None = None
    length: str | None = None

    def __post_init__(self) -> None:
        assert any(self.bound) and (self.bound[0] or not self.steps.greedy)

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in growing(self.input.stream(execution), execution):
            for found in self._found(execution, chunk):
                added = dict(found.columns)
                rows = added.pop(_ROW).data
                lengths = added.pop(_LENGTH).data
                if self.length is not None:
                    added[self.length] = Vector(Kind.INT, lengths)
                for page in path_pages(execution, lengths * any(self.names[:2])):
                    some = {name: each.slice(page.start, page.stop) for name, each in added.items()}
                    yield pick(chunk, rows[page], some)

    def _columns(self, parts: list[_Piece]) -> Chunk:
        """Convert paths to output columns, plus hidden ones for their input rows and lengths.

        The lists of nodes and relationships are built lazily, only if they are read.
        """
        rows = np.concatenate([part[0] for part in parts])
        found = [part[1] for part in parts]
        lengths = np.concatenate([paths.lengths for paths in found])
        columns = {_ROW: Vector(Kind.INT, rows), _LENGTH: Vector(Kind.INT, lengths)}
        if not self.bound[0]:
            columns[self.source] = Vector(Kind.NODE, np.concatenate([p.firsts for p in found]))
        if not self.bound[1]:
            columns[self.target] = Vector(Kind.NODE, np.concatenate([p.lasts for p in found]))
        relationships, path, total = self.names
        if relationships is not None:
            columns[relationships] = id_lists(Kind.RELATIONSHIP, found)
        if path is not None:
            columns[path] = PathVector([id_lists(k, found) for k in (Kind.NODE, Kind.RELATIONSHIP)])
        if total is not None:
            totals = [paths.totals for paths in found if paths.totals is not None]
            columns[total] = concat_values(totals) if totals else Vector.constant(None, len(rows))
        return Chunk(columns, len(rows))

    def _found(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        """Yield the paths in the order of the input rows, because the input may be sorted."""
        unknown: list[int | None] = [None] * chunk.length
        sources, targets = (
            self._known(chunk, name) if bound else unknown
            for name, bound in zip((self.source, self.target), self.bound, strict=True)
        )
        # How often the source, and how often the target, differs from that of the previous row.
        changes = [sum(map(ne, ends[1:], ends)) for ends in (sources, targets)]

        def search_for(row: int, steps: Steps) -> _RowSearch:
            return _RowSearch(self, steps, execution, chunk, row, changes)

        def alone(rows: list[int]) -> Iterator[Chunk]:
            """Search for the paths of one row after another."""
            parts: list[_Piece] = []
            count = 0
            search = None
            rows_max = 1 if execution.soon and len(rows) == 1 else execution.chunk_rows
            for row in rows:
                execution.budget.check()
                if search is None or not self.steps.alike:
                    search = search_for(row, self.steps)
                wanted = path_count(self.count, chunk, row, execution) if self.count else None
                found = search.paths(sources[row], targets[row], wanted)
                # Fetch the first path now. Until a path is output, a failed search can be
                # restarted.
                try:
                    found = chain([*islice(found, 1)], found)
                except GraphError as error:
                    search = search_for(row, self.steps.recovered(execution, chunk, error))
                    found = search.paths(sources[row], targets[row], wanted)
                for paths in found:
                    parts.append((np.full(len(paths.lengths), row), paths))
                    if (count := count + len(paths.lengths)) >= rows_max:
                        yield self._columns(parts)
                        parts = []
                        count = 0
            if count:
                yield self._columns(parts)

        # A row in which a bound end is null has no path.
        ends = enumerate(zip(sources, targets, strict=True))
        rows = [row for row, (a, b) in ends if (a is not None, b is not None) == self.bound]
        if len(rows) < _TOGETHER_MIN or not self._may_search_together(execution, chunk):
            return alone(rows)
        with_distinct_ends = [row for row in rows if sources[row] != targets[row]]
        with_equal_ends = [row for row in rows if sources[row] == targets[row]]
        sizes = tuple([min(size, searches_max(execution.context.root)) for size in _TOGETHER])
        together = self._in_groups(execution, chunk, with_distinct_ends, sizes, alone)
        return _merged(together, alone(with_equal_ends))

    def _in_groups(
        self,
        execution: Execution,
        chunk: Chunk,
        rows: list[int],
        sizes: tuple[int, ...],
        alone: Callable[[list[int]], Iterator[Chunk]],
    ) -> Iterator[Chunk]:
        """Yield the paths of ``rows`` in order, retrying failed batches with smaller ``sizes``."""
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
            # This also runs if a LIMIT closes the generator. It avoids ``release``, which can
            # raise.
            finally:
                execution.budget.used_bytes -= held_bytes

    def _may_search_together(self, execution: Execution, chunk: Chunk) -> bool:
        """Whether ``ManySearches`` applies. It knows no weights, and finds only shortest paths."""
        steps = self.steps
        if steps.weight is not None or steps.greedy:
            return False
        if self.count is None:
            return True
        # With only one bound end, a path selector also needs the shortest cycle back to that node.
        plain = all(self.bound) and steps.minimum <= 1 and self.count.constant
        return plain and path_count(self.count, chunk, 0, execution) == 1

    def _together(
        self, execution: Execution, chunk: Chunk, group: list[int]
    ) -> tuple[list[Chunk], int, list[int]]:
        """Search for the paths of all rows in ``group`` at once.

        Returns the paths sorted by row, their size in bytes, and the rows whose search was
        abandoned.
        """
        budget = execution.budget
        rows = np.array(group, dtype=np.int64)
        room = min(_HELD_BYTES_MAX, budget.left_bytes // 4)
        stepper = self.steps.bounded(execution).stepper(execution, chunk)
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
            held.append((owners, FoundPaths.of_walks(walks)))
            held_bytes += _PATH_BYTES * len(walks) + _NODE_BYTES * walks.nodes.size
            if held_bytes > room:
                return [], 0, group
        if not any(len(owners) for owners, _ in held):
            return [], held_bytes, searches.waiting.tolist()
        return [_by_rows(self._columns(held))], held_bytes, searches.waiting.tolist()

    def _known(self, chunk: Chunk, name: str) -> list[int | None]:
        """The node id in each row of a column, or None for a null."""
        return Vector(Kind.NODE, *entity_ids(chunk.columns[name], Kind.NODE)).to_list()


class _RowSearch:
    """Searches for one row at a time. Rows with the same allowed steps share one instance."""

    def __init__(
        self,
        operator: ShortestPathOperator,
        steps: Steps,
        execution: Execution,
        chunk: Chunk,
        row: int,
        changes: list[int],
    ) -> None:
        """Prepare the searches over the hops that are allowed for input row ``row``.

        ``changes`` counts how often the source and the target change between consecutive rows.
        """
        self._unit_weight = _unit_weight(steps, execution)
        if steps.weight is None or self._unit_weight is not None:
            steps = steps if steps.weight is None else replace(steps, weight=None, heaviest=None)
            steps = steps.bounded(execution)
        network = steps.network(execution, chunk, row)
        self._network = network = network if operator.bound[0] else network.reversed()
        self._steps = steps
        self._every = operator.every
        self._is_lazy = execution.soon > 0
        self._lightest = LightestSearch(execution, steps, chunk, row, network)
        self._pairs = PairSearch(network, network.reversed(), steps.maximum)
        # A trail search uses cached distances to one end. Choose the end that changes less often.
        self._trails_from_target = changes[0] < changes[1]
        self._has_common_end = min(changes) == 0
        self._distances: Distances | None = None

    def paths(
        self, source: int | None, target: int | None, count: int | None
    ) -> Iterator[FoundPaths]:
        """Yield the paths, from left to right. ``count`` is the k of a ``SHORTEST k`` selector."""
        origin, end = (target, None) if source is None else (source, target)
        assert origin is not None
        if self._steps.weight is not None:
            found = self._lightest.paths(origin, end, every=self._every)
        elif count is None:
            found = self._shortest(origin, end)
        else:
            found = self._selected(origin, end, count)
        for paths in found:
            if (unit := self._unit_weight) is not None:
                totals = [unit * length for length in paths.lengths.tolist()]
                paths = paths._replace(totals=Vector.from_values(totals))
            yield paths.turned() if source is None else paths

    def _shortest(self, origin: int, target: int | None) -> Iterator[FoundPaths]:
        """Yield the shortest paths by hops to ``target``, or to all nodes if that is None."""
        steps = self._steps
        network = self._network
        if steps.minimum == 0 and target in (None, origin) and network.root.has_node(origin):
            yield FoundPaths.of_walks(Walks.of_length_zero(np.array([origin])))
        if target == origin:
            return  # a cycle is never the shortest path from a node to itself
        if steps.greedy:
            tree, places = self._lightest.tree(origin, target, ties=False)
            yield FoundPaths.of_tree(origin, tree, places[tree.depths[places] >= steps.minimum])
        elif target is None:
            yield from self._everywhere(origin)
        elif self._every:
            found = all_between(network, origin, target, steps.minimum, steps.maximum)
            yield from map(FoundPaths.of_walks, found)
        elif self._has_common_end and (tree_of_end := self._pairs.known_tree(origin, target)):
            yield from self._in_tree(tree_of_end, origin, target)
        elif (path := self._pairs.path(origin, target)) and len(path.nodes) > steps.minimum:
            yield FoundPaths.of_walks(Walks(np.array([path.nodes]), np.array([path.relationships])))

    def _in_tree(self, tree: SearchTree, origin: int, target: int) -> Iterator[FoundPaths]:
        """Look up the path in a complete search tree that is rooted at either of its ends.

        The path's hops are materialized only if they are read.
        """
        root = tree.nodes.item(0)
        place = tree.place(target if root == origin else origin)
        if len(place) and tree.depths[place].item() >= self._steps.minimum:
            paths = FoundPaths.of_tree(root, tree, place, is_shared=True)
            yield paths if root == origin else paths.turned()

    def _everywhere(self, origin: int, cycle: FoundPaths | None = None) -> Iterator[FoundPaths]:
        """Yield the shortest paths from ``origin`` to all other nodes, shortest first.

        ``cycle`` is a path back to the origin, which is yielded along with them.
        """
        steps = self._steps
        network = self._network
        start = np.array([origin])
        trees = growing_trees(network, start, steps.maximum, with_paths=True, lazy=self._is_lazy)
        for tree, first in trees:
            # The tree's nodes are sorted by depth. Skip those of earlier rounds, those below the
            # minimum length, and the origin at index 0.
            first = max(first, int(tree.depths.searchsorted(steps.minimum)), 1)
            if first == len(tree.nodes):
                continue
            if not self._every:
                # Put the cycle between the shorter paths and the others.
                if cycle is not None and cycle.lengths[0] <= tree.depths[-1]:
                    middle = max(int(tree.depths.searchsorted(cycle.lengths[0])), first)
                    if first < middle:
                        yield FoundPaths.of_tree(origin, tree, np.arange(first, middle))
                    yield cycle
                    first = middle
                    cycle = None
                yield FoundPaths.of_tree(origin, tree, np.arange(first, len(tree.nodes)))
                continue
            shortest = ShortestSteps(network, tree)
            for depth in range(tree.depths[first], tree.depths[-1] + 1):
                level = tree.nodes[slice(*tree.depths.searchsorted([depth, depth + 1]))]
                for walks in shortest.back(Walks.of_length_zero(level), depth):
                    yield FoundPaths.of_walks(walks.turned())
        if cycle is not None:
            yield cycle

    def _selected(self, origin: int, target: int | None, count: int) -> Iterator[FoundPaths]:
        """Yield the paths for a selector such as SHORTEST 2, including cycles to the origin."""
        if count > 1 or self._steps.minimum > 1:
            assert target is not None
            yield from self._trails(origin, target, count)
            return
        if self._steps.minimum == 1 and target in (None, origin):
            cycles = self._trails(origin, origin, 1)
            if target is None and not self._every and not self._steps.greedy:
                yield from self._everywhere(origin, next(cycles, None))
                return
            yield from cycles
        yield from self._shortest(origin, target)

    def _trails(self, origin: int, target: int, count: int) -> Iterator[FoundPaths]:
        """The ``count`` shortest trails, or those of the ``count`` smallest lengths."""
        steps = self._steps
        network = self._network
        minimum = self._steps.minimum
        if origin == target and minimum > 0 and network.is_undirected:
            # A test of nodes may allow a step and forbid the step back.
            is_symmetric = steps.test is None or not steps.test.uses & {FROM, STEP}
            symmetric = network if is_symmetric else network.without_rules()
            minimum = max(shortest_cycle(symmetric, origin, steps.maximum), minimum)
        if self._trails_from_target:
            network, origin, target = network.reversed(), target, origin
        if self._distances is None or self._distances.target != target:
            self._distances = Distances(network, target)
        for walks in shortest_trails(
            network, origin, self._distances, minimum, steps.maximum, count, groups=self._every
        ):
            yield FoundPaths.of_walks(walks.turned() if self._trails_from_target else walks)


def _unit_weight(steps: Steps, execution: Execution) -> float | None:
    """Return the weight if it is a positive constant, so that an unweighted search suffices."""
    if steps.weight is None or steps.greedy or not steps.weight.expression.constant:
        return None
    value = steps.weight.expression.value(execution.context)
    return value if type(value) in (int, float) and value > 0 else None


def _by_rows(found: Chunk) -> Chunk:
    return found.take(np.argsort(found.columns[_ROW].data, kind="stable"), found.length)


def _merged(one: Iterator[Chunk], other: Iterator[Chunk]) -> Iterator[Chunk]:
    """Merge two streams of paths that are each sorted by input row."""
    first = next(one, None)
    second = next(other, None)
    while first is not None and second is not None:
        rows = first.columns[_ROW].data
        other_rows = second.columns[_ROW].data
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
