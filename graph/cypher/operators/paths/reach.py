"""Finds the end nodes of a variable-length pattern's trails, without enumerating the trails.

A shortest path is a trail. So a node whose distance lies between the pattern's bounds is a result,
and a breadth-first search finds all of these. What remains are the nodes that are *nearer* than the
lower bound, the start itself among them: they are results only if a longer trail leads to them.

1. The search follows walks, so it can reach a near node again. A near node that it does not reach
   again is not a result. The other near nodes are results in two cases: with ``REPEATABLE
   ELEMENTS``, and in a directed pattern with the lower bound 1, where the shortest walk back to
   the start is a cycle.
2. Otherwise they are *undecided*, and ``_Detours`` decides each exactly. A trail to such a node
   begins with one of the start's relationships, and continues in the graph without that
   relationship. That is the same problem with both bounds lowered by one. Once the lower bound
   is 0, the node's distance gives the answer.

Step 2 ends when no node is undecided. In a graph with many cycles the first few searches decide all
of them, and in a graph with few cycles the searches see different parts of it. At worst it makes a
search for each trail up to the lower bound, and no search costs more than the trails that it saves.
Each search takes dozens of NumPy calls, though, so trails that turn out to be few are enumerated.

A *trail* is a path that repeats no relationship, while a *walk* may repeat them. Take
``(a)-[*2..3]->(b)`` and a direct neighbour ``n`` of ``a``: ``n`` is near, and is a result only if a
trail of 2 or 3 relationships also leads to it.

Many searches run together, a level at a time. A pair of a search and a node is encoded as the
single integer ``search * stepper.width + node``. ``steps.alike`` says that the same steps are
allowed for all input rows, so that rows can share a search.
"""

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from rayft.graph.cypher.operators.base import (
    Execution,
    UnaryOperator,
    entity_ids,
    pick,
    slices,
)
from rayft.graph.cypher.operators.deferred_errors import (
    has_deferred_error,
)
from rayft.graph.cypher.operators.paths.methods.inputs import gathered
from rayft.graph.cypher.operators.paths.shared_end import PairsWithEnd
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.storage.base.distinct import among, distinct, numbered
from rayft.graph.storage.overlay import Overlay
from rayft.graph.traversal.breadth import walk_ends
from rayft.graph.traversal.frontiers import (
    NO_PAIRS,
    Frontiers,
    Origins,
    Stepper,
    distances_between,
    searches_max,
)
from rayft.graph.traversal.stored import StoredNetwork
from rayft.graph.values.arrays import pieces, spans
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# The target number of (search, node) pairs that one batch of searches reaches. They take 32 MB.
_PAIRS_MAX = 1 << 22  # tuning only; tests vary it from 1 to 64
# The first batch is small, since nothing is known yet about the size of its searches.
_FIRST_BATCH_ROWS = 32  # tuning only; tests vary it from 1 to 16
_REPEATED_ROWS_MAX = 1 << 16  # tuning only; tests vary it from 1 to 16
# Up to this number of targets, a bidirectional search for each is cheaper than one search for all.
_TARGETS_MAX = 4  # tuning only; tests vary it from 1 to 8
# Up to ``_FEW_TRAILS`` trails per row, of up to ``_FEW_HOPS`` relationships, can be enumerated in
# the time of a few searches.
_FEW_TRAILS = 1 << 15  # tuning only; tests vary it from 0 to 16
_FEW_HOPS = 8
# From this number of node pairs in a chunk, a search from their common end is considered.
_SHARED_END_ROWS_MIN = 2  # tuning only; tests vary it from 1 to 16
# The levels of many searches are output together, until they have this many rows for each search.
_JOINED_ROWS = 16  # tuning only; tests vary it from 0 to 16
_UNBOUNDED = 1 << 62

Reached = tuple[IntArray, IntArray, IntArray]  # rows of the chunk, nodes, lengths of the trails


class ReachOperator(UnaryOperator):
    """Joins each input row with the nodes that a trail reaches. With ``into``, it filters the rows.

    A row may be output a few times with the same node, once with the minimum ``length``.

    ``walks`` says that searching for walks is enough, because they are allowed or end at the same
    nodes as trails. ``pooled`` says that it does not matter which input row reached a node.
    ``any_order`` says that the nearest nodes need not come first.
    """

    source: str
    target: str
    length: str | None
    steps: Steps
    into: bool
    reverse: bool
    walks: bool
    pooled: bool
    any_order: bool

    def __post_init__(self) -> None:
        assert not self.steps.greedy
        assert not self.pooled or (self.walks and self.steps.alike and not self.into)

    def run(self, execution: Execution) -> Iterator[Chunk]:
        size = searches_max(execution.context.root)
        chunks = self.input.stream(execution)
        # Merge chunks, so that more rows share the fixed cost of each search level.
        if self.steps.maximum is None:
            chunks = gathered(chunks, execution)
        for chunk in (c for whole in chunks for c in slices(whole, size)):
            execution.budget.check()
            found = self._reached(execution, chunk)
            # Each output chunk costs the later operators a fixed time. But a LIMIT, or an EXISTS
            # for a few rows, may need only the first level.
            may_stop = execution.soon and execution.argument.length == 1
            if chunk.length > _FIRST_BATCH_ROWS and not self.into and not may_stop:
                found = _joined(found, min(_JOINED_ROWS * chunk.length, execution.chunk_rows // 4))
            for rows, nodes, lengths in found:
                for start in range(0, len(rows), execution.chunk_rows):
                    execution.budget.check()
                    page = slice(start, start + execution.chunk_rows)
                    added = {self.target: Vector(Kind.NODE, nodes[page])}
                    if self.length is not None:
                        added[self.length] = Vector(Kind.INT, lengths[page])
                    yield pick(chunk, rows[page], added)

    def _reached(self, execution: Execution, chunk: Chunk) -> Iterator[Reached]:
        """Yield what the rows of a chunk reach, by the first of five strategies that applies."""
        sources, valid = entity_ids(chunk.columns[self.source], Kind.NODE)
        usable = execution.context.root.nodes_alive(sources)
        usable = usable if valid is None else usable & valid
        targets = NO_PAIRS
        if self.into:
            targets, valid = entity_ids(chunk.columns[self.target], Kind.NODE)
            usable = usable if valid is None else usable & valid
        rows = np.flatnonzero(usable)
        # 1. Both ends are bound, and all rows have the same source or the same target.
        if self.into and len(rows) >= _SHARED_END_ROWS_MIN:
            lengths = self._by_shared_end(execution, chunk, sources[rows], targets[rows])
            if lengths is not None:
                rows = rows[lengths >= 0]
                yield rows, targets[rows], lengths[lengths >= 0]
                return
        steps = self.steps.bounded(execution)
        lazy = execution.soon > 0
        # 2. A single row needs only its set of end nodes, without lengths and in any order.
        is_plain = self.walks and steps.minimum <= 1 and not self.into and self.length is None
        if self.any_order and is_plain and len(rows) == 1 and not lazy:
            network = steps.network(execution, chunk, rows.item(), self.reverse)
            tree = walk_ends(network, sources[rows], steps.minimum, steps.maximum)
            yield np.broadcast_to(rows, len(tree.nodes)), tree.nodes, NO_PAIRS
            return
        stepper = steps.stepper(execution, chunk, self.reverse)
        # 3. One search starts from all sources at once. That is not possible after a deferred
        # error: the recheck of the predicate must see which input row reached each node.
        is_pooled = self.pooled and not has_deferred_error(execution)
        if is_pooled and len(rows) > 1 and execution.argument.length == 1:
            origins = Origins.at(rows[:1], sources[rows[:1]])
            yield from self._everywhere(stepper, origins, lazy, distinct(sources[rows]))
            return
        # 4. Rows with the same source share a search.
        if len(rows) > 1 and stepper.alike and not self.into:
            starts, numbers = numbered(sources[rows])
            if len(starts) < len(rows):
                found = self._searched(execution, stepper, np.arange(len(starts)), starts, targets)
                yield from _for_each_row(found, rows, numbers)
                return
        # 5. Each row has its own search.
        yield from self._searched(execution, stepper, rows, sources, targets)

    def _by_shared_end(
        self, execution: Execution, chunk: Chunk, sources: IntArray, targets: IntArray
    ) -> IntArray | None:
        """If all pairs share their source or their target, answer them with a single search.

        Returns each pair's distance, with -1 for unreachable, or None if this shortcut does not
        apply.
        """
        steps = self.steps.bounded(execution)
        backwards = bool((sources != sources[0]).any())
        near, far = (targets, sources) if backwards else (sources, targets)
        if not self.walks or steps.minimum > 1 or (near != near[0]).any():
            return None
        avoided = _common_relationships(chunk, steps.distinct_from)
        if avoided is None or not replace(steps, distinct_from=()).alike:
            return None
        if backwards and steps.test is not None:
            return None  # the test might fail for a step that no source reaches
        # A write may change the graph between two chunks.
        may_cache = execution.writer is None and not isinstance(execution.context.root, Overlay)
        cache = execution.context.cache if may_cache else {}
        key = near.item(0), backwards, avoided
        pairs: PairsWithEnd | None = cache.get((self, PairsWithEnd))
        if pairs is None or pairs.key != key:
            pairs = PairsWithEnd(key, with_lengths=self.length is not None)
            cache[self, PairsWithEnd] = pairs

        def network_of() -> StoredNetwork:
            # Do not skip steps whose test raises an error: this search also serves later chunks,
            # whose matches may use those steps.
            network = replace(steps, recovery=None).network(execution, chunk, 0, self.reverse)
            return network.reversed() if backwards else network

        return pairs.lengths(far, steps, execution.budget, network_of)

    def _searched(
        self,
        execution: Execution,
        stepper: Stepper,
        rows: IntArray,
        sources: IntArray,
        targets: IntArray,
    ) -> Iterator[Reached]:
        """Run a search for each of ``rows``, in batches. ``targets`` is used only with ``into``."""
        cache = execution.context.cache
        lazy = execution.soon > 0
        size = _FIRST_BATCH_ROWS
        if self.into and len(rows) > size and stepper.alike:
            # Rows that have an end in common share a search, if they are in one batch.
            size *= len(rows) // min(len(distinct(ends[rows])) for ends in (sources, targets))
        for batch in _batches(stepper, len(rows), max(size, cache.get(self, 0))):
            cache[self] = batch.stop - batch.start  # the next chunk starts with this batch size
            origins = Origins.at(rows[batch], sources[rows[batch]])
            if self.into:
                row_indexes = np.arange(len(origins.rows))
                detours = _Detours(stepper, origins.rows, targets[origins.rows], self.length)
                yield from detours.search(origins, row_indexes, row_indexes, row_indexes)
            else:
                enumerated = None if self.walks else _ends_of_few(stepper, origins)
                yield from (
                    self._everywhere(stepper, origins, lazy) if enumerated is None else enumerated
                )

    def _everywhere(
        self, stepper: Stepper, origins: Origins, lazy: bool, pool: IntArray | None = None
    ) -> Iterator[Reached]:
        """Yield all reachable nodes. With ``pool``, a single search starts at all of its nodes."""
        frontiers = Frontiers(stepper, origins)
        if pool is not None:
            frontiers.pairs = frontiers.nodes = pool
            frontiers.searches = np.zeros(len(pool), dtype=np.int64)
        # Advance to the lower bound, and remember the (search, node) pairs that are nearer.
        near = NO_PAIRS
        for length in range(stepper.minimum):
            if not len(frontiers.pairs) or length == stepper.maximum:
                return
            if not self.walks:
                near = distinct(np.concatenate((near, frontiers.pairs)))
            frontiers.advance()
        # Search on from there. A near node that is reached again is left to ``_Detours``.
        undecided: list[IntArray] = []
        depth_max = None if stepper.maximum is None else stepper.maximum - stepper.minimum
        for searches, nodes, depths in frontiers.spread(depth_max, lazy=lazy):
            if len(near):
                pairs = searches * stepper.width + nodes
                is_near = among(pairs, near)
                undecided.append(pairs[is_near])
                searches = searches[~is_near]
                nodes = nodes[~is_near]
                depths = depths[~is_near]
            yield origins.rows[searches], nodes, depths + stepper.minimum
        if any(map(len, undecided)):
            searches, nodes = np.divmod(np.concatenate(undecided), stepper.width)
            detours = _Detours(stepper, origins.rows[searches], nodes, self.length)
            yield from detours.step_aside(origins, searches, np.arange(len(nodes)))


def _joined(found: Iterator[Reached], rows_min: int) -> Iterator[Reached]:
    """Concatenate consecutive results until they have at least ``rows_min`` rows."""
    waiting: list[Reached] = []
    count = 0
    for reached in found:
        waiting.append(reached)
        count += len(reached[0])
        if count >= rows_min:
            yield _concatenated(waiting)
            waiting = []
            count = 0
    if waiting:
        yield _concatenated(waiting)


def _concatenated(parts: list[Reached]) -> Reached:
    if len(parts) == 1:
        return parts[0]
    rows, nodes, lengths = map(np.concatenate, zip(*parts, strict=True))
    return rows, nodes, lengths


def _common_relationships(chunk: Chunk, names: tuple[str, ...]) -> list[int] | None:
    """Return the relationship id in each column of ``names``, if it is the same in all rows.

    Returns None if a column varies, has a null, or is not a column of single relationships.
    """
    columns = [chunk.columns[name] for name in names]
    for column in columns:
        if column.kind is not Kind.RELATIONSHIP or column.null_mask().any():
            return None
        if (column.data != column.data[0]).any():
            return None
    return [column.data.item(0) for column in columns]


def _for_each_row(found: Iterator[Reached], rows: IntArray, numbers: IntArray) -> Iterator[Reached]:
    """Copy each search's results to the rows that share it.

    ``numbers[i]`` is the search for ``rows[i]``.
    """
    rows = rows[numbers.argsort(kind="stable")]
    sizes = np.bincount(numbers)
    firsts = sizes.cumsum() - sizes
    for searches, nodes, lengths in found:
        for piece in pieces(sizes[searches], _REPEATED_ROWS_MAX):
            counts = sizes[searches[piece]]
            owners = rows[spans(firsts[searches[piece]], counts)]
            yield owners, nodes[piece].repeat(counts), lengths[piece].repeat(counts)


def _ends_of_few(stepper: Stepper, trails: Origins) -> list[Reached] | None:
    """Find the end nodes by enumerating all trails. Return None if searches would be faster."""
    rows = len(trails.rows)
    if stepper.maximum is None or stepper.maximum > _FEW_HOPS:
        return None
    trails_left = min(_FEW_TRAILS * rows, _PAIRS_MAX // _FEW_HOPS)
    found: list[Reached] = []
    while trails.length < stepper.maximum and len(trails.rows):
        trails_left -= stepper.degree(trails.nodes, backwards=False)
        if trails_left < 0:
            return None
        parts = stepper.follow(trails, np.arange(len(trails.rows)), trails.nodes)
        trails = trails.longer(*map(np.concatenate, zip(*parts, strict=True)))
        if trails.length >= stepper.minimum:
            ends = np.divmod(distinct(trails.rows * stepper.width + trails.nodes), stepper.width)
            found.append((*ends, np.full(len(ends[0]), trails.length)))
    return found


class _Detours:
    """Searches for trails of at least the minimum length to *goals*: (input row, node) pairs.

    ``_limits`` has the greatest length that is still of interest for each goal. A goal is decided
    when its limit is below the pattern's minimum length. In the methods, ``goals`` has numbers of
    goals, and ``owners[i]`` is the partial trail that might continue to ``goals[i]``.
    """

    __slots__ = ("_least", "_limits", "_minimum", "_nodes", "_rows", "_stepper")

    def __init__(
        self, stepper: Stepper, rows: IntArray, nodes: IntArray, length: str | None
    ) -> None:
        maximum = stepper.maximum
        self._stepper = stepper
        self._rows = rows
        self._nodes = nodes
        self._least = length is not None
        self._minimum = stepper.minimum
        self._limits = np.full(
            len(rows), min(_UNBOUNDED if maximum is None else maximum, _UNBOUNDED)
        )

    def step_aside(self, trails: Origins, owners: IntArray, goals: IntArray) -> Iterator[Reached]:
        """Look for longer trails to goals whose shortest route is below the minimum length.

        This extends ``trails`` by one hop, and searches again from there.
        """
        order = np.lexsort((self._nodes[goals], owners))
        owners = owners[order]
        goals = goals[order]
        needed = distinct(owners)
        parts = self._stepper.follow(trails, needed, trails.nodes[needed])
        parents, relationships, nodes = map(np.concatenate, zip(*parts, strict=True))
        # Try each trail's first extension before any second one, which may then be unnecessary.
        turns = np.argsort(
            np.arange(len(parents)) - np.searchsorted(parents, parents), kind="stable"
        )
        for batch in _batches(self._stepper, len(turns), len(needed)):
            undecided = self._limits[goals] >= self._minimum
            owners = owners[undecided]
            goals = goals[undecided]
            if not len(goals):
                return
            steps = turns[batch]
            is_from_owner = among(parents[steps], distinct(owners))
            steps = steps[is_from_owner]
            if len(steps):
                longer = trails.longer(parents[steps], relationships[steps], nodes[steps])
                yield from self.search(longer, parents[steps], owners, goals)

    def search(
        self, trails: Origins, parents: IntArray, owners: IntArray, goals: IntArray
    ) -> Iterator[Reached]:
        """Search onwards from each partial trail for the goals of the trail that it extends.

        Trail ``i`` looks for each ``goals[j]`` with ``owners[j] == parents[i]``. The goals must be
        sorted by owner, and then by node.
        """
        starts = np.searchsorted(owners, parents)
        counts = np.searchsorted(owners, parents, "right") - starts
        if counts.max() <= _TARGETS_MAX:
            searches = np.repeat(np.arange(len(parents)), counts)
            goals = goals[spans(starts, counts)]
            limits = self._limits[goals] - trails.length
            found = distances_between(
                self._stepper, trails.take(searches), self._nodes[goals], limits
            )
            searches = searches[found >= 0]
            goals = goals[found >= 0]
            distances = found[found >= 0]
        else:
            searches, goals, distances = self._distances(trails, parents, counts, owners, goals)
        lengths = distances + trails.length
        is_too_short = lengths < self._minimum
        yield self._decided(goals[~is_too_short], lengths[~is_too_short])
        is_too_short &= self._limits[goals] >= self._minimum
        if is_too_short.any():
            yield from self.step_aside(trails, searches[is_too_short], goals[is_too_short])

    def _distances(
        self,
        trails: Origins,
        parents: IntArray,
        missing: IntArray,
        owners: IntArray,
        goals: IntArray,
    ) -> tuple[IntArray, IntArray, IntArray]:
        """Search from each trail, and return (searches, goals reached, distances).

        ``missing`` has the number of goals of each search, which stops once it has found them all.
        """
        width = self._stepper.width
        limit = int(self._limits[goals].max()) - trails.length
        wanted = owners * width + self._nodes[goals]
        frontiers = Frontiers(self._stepper, trails)
        found: list[tuple[IntArray, IntArray, IntArray]] = []
        for searches, nodes, depths in frontiers.spread(max(limit, 0), lazy=True):
            pairs = parents[searches] * width + nodes
            hits = among(pairs, wanted)
            searches = searches[hits]
            found.append((searches, goals[np.searchsorted(wanted, pairs[hits])], depths[hits]))
            missing = missing - np.bincount(searches, minlength=len(missing))
            frontiers.keep(missing > 0)
        searches, reached, distances = map(np.concatenate, zip(*found, strict=True))
        return searches, reached, distances

    def _decided(self, goals: IntArray, lengths: IntArray) -> Reached:
        """Record found trails, and return the shortest for each goal if it is an improvement."""
        order = np.lexsort((lengths, goals))
        goals = goals[order]
        lengths = lengths[order]
        new = (np.diff(goals, prepend=-1) != 0) & (lengths <= self._limits[goals])
        goals = goals[new]
        lengths = lengths[new]
        # If the least length is wanted, only a shorter trail still matters. Otherwise none does.
        self._limits[goals] = lengths - 1 if self._least else -1
        return self._rows[goals], self._nodes[goals], lengths


def _batches(stepper: Stepper, count: int, size: int) -> Iterator[slice]:
    """Split ``count`` searches into batches, starting with ``size`` searches.

    Later batches are sized so that each visits up to about ``_PAIRS_MAX`` (search, node) pairs.
    """
    start = 0
    size = max(size, 1)
    while start < count:
        visited = stepper.visited
        size = min(size, searches_max(stepper.root))
        yield slice(start, start + size)
        start += size
        size = max(min(4 * size, size * _PAIRS_MAX // (stepper.visited - visited + 1)), 1)
