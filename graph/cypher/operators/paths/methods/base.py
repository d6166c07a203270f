"""The base of the ``plan.PathMethod`` operators.

A *method* is an algorithm that computes a result over many paths without enumerating them.
*Listing* is the ordinary expansion, which does enumerate them.

The input rows are divided into *groups*, each of which takes one pass over the part of the graph
that it reaches. A group's paths are listed instead if that turns out to be cheaper (``race.py``),
if the method does not apply, or if the method meets an error. So only the listing raises errors,
and only for paths that match.

A *step* is one relationship of a path, taken in one direction. A *fold* is a value that is
accumulated along a path, such as its cost. A *position* is the index of a node in a ``Subgraph``.
An error inside ``with Attempt(...)`` is suppressed, so the code after such a block is the fallback.

The main flow is ``run``, the subclass's ``rows_for``, and ``by_groups``. The method that the
subclass passes to ``by_groups`` calls ``path_set`` to read the subgraph.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import dataclass, replace

import numpy as np

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.operators.apply import exists
from rayft.graph.cypher.operators.base import Execution, Operator, UnaryOperator, pick, slices
from rayft.graph.cypher.operators.deferred_errors import has_deferred_error
from rayft.graph.cypher.operators.paths.methods.corridor import Goal
from rayft.graph.cypher.operators.paths.methods.folds import CompiledFold, evaluated
from rayft.graph.cypher.operators.paths.methods.inputs import gathered, rows_with_nodes
from rayft.graph.cypher.operators.paths.methods.nearby import Surroundings, surroundings
from rayft.graph.cypher.operators.paths.methods.race import ListingRace, Progress
from rayft.graph.cypher.operators.paths.methods.values import (
    ENTRY_BYTES,
    Attempt,
    RowContext,
    TooManyPathsError,
)
from rayft.graph.cypher.operators.paths.reach import ReachOperator
from rayft.graph.cypher.operators.paths.shortest import ShortestPathOperator
from rayft.graph.cypher.operators.paths.variable import VariableExpandOperator
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.cypher.syntax import Direction, PathMode
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.traversal.breadth import reached_subgraph
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.traversal.path_sets import (
    Fold,
    MustListError,
    PathSet,
    Unique,
)
from rayft.graph.traversal.subgraph import Subgraph
from rayft.graph.traversal.ties import shortest_subgraph
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# Enumerating this number of paths takes as long as one pass over the graph for a small group.
_FEW_PATHS = 1 << 13  # tuning only; tests vary it from 0 to 2_000
# An operator first tries to enumerate the paths, and gives up after at most ``MANY_PATHS``. It
# gives up sooner if memory is short, assuming ``_TRIAL_PATH_BYTES`` for each path.
MANY_PATHS = 1 << 19  # tuning only; tests vary it from 0 to 2_000
_TRIAL_PATH_BYTES = 512
# Up to this maximum length, a pattern seldom has far more paths than reachable relationships.
_SHALLOW_HOPS = 6  # tuning only; tests vary it from 0 to 4
# With at least ``_FOREST_ROWS_MIN`` input rows, paths are enumerated if there are at most
# ``_FOREST_PATHS`` per row. With so few paths, as in a forest, a shared pass gains nothing. For a
# very large input, a sample of ``_SAMPLED_ROWS`` rows is tried first.
_FOREST_ROWS_MIN = 256  # tuning only; tests vary it from 1 to 16
_FOREST_PATHS = 8  # tuning only; tests vary it from 0 to 16
_SAMPLED_ROWS = 1_024  # tuning only; tests vary it from 1 to 16
# What a path of each mode may not repeat. The default is "relationships".
_UNIQUE: dict[PathMode | None, Unique] = {PathMode.ACYCLIC: "nodes", PathMode.WALK: "nothing"}

# Computes the output for a group of rows. Any error is raised by the call itself, and none while
# its result is iterated.
Method = Callable[[Execution, Chunk, ListingRace], Iterable[Chunk]]


@dataclass(frozen=True, slots=True)
class RowTest:
    """An EXISTS test by an inner plan. The column ``row`` numbers the rows that are tested."""

    operator: Operator
    row: str
    ordered: bool

    def passed(self, execution: Execution, chunk: Chunk) -> BoolArray:
        pages = slices(chunk, execution.chunk_rows)
        masks = [exists(execution, self.operator, self.row, page, self.ordered) for page in pages]
        return np.concatenate([np.zeros(0, dtype=np.bool_), *masks])


@dataclass(frozen=True, slots=True)
class MethodParts:
    """The compiled parts of a ``plan.PathMethod``.

    ``context`` are the input columns that the steps, the folds or the test of the ends read.

    ``listing`` is the operator that enumerates the paths. ``ends`` tests whether a path may end at
    a node; with None, no such test is needed.
    """

    expansion: p.VariableExpand
    listing: VariableExpandOperator | ReachOperator | ShortestPathOperator
    ends: RowTest | None
    folds: tuple[CompiledFold, ...]
    context: tuple[str, ...]


class PathMethodOperator(UnaryOperator):
    """Base of the operators that process all paths of a group of rows without listing them."""

    parts: MethodParts

    @abstractmethod
    def rows_for(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        """Compute the output for a chunk, whose bound end nodes all exist and are not null."""

    @property
    def row_cost(self) -> int:
        """The cost of one enumerated path for later operators, relative to enumerating it."""
        return 1

    @property
    def few_paths(self) -> int:
        """The number of paths that are enumerated first, because they may satisfy a LIMIT."""
        return min(_FEW_PATHS // self.row_cost, MANY_PATHS)

    def completed(self, listed: Chunk) -> Chunk:
        """Add this operator's own output columns to rows of enumerated paths."""
        return listed

    def run(self, execution: Execution) -> Iterator[Chunk]:
        step = self.parts.expansion
        names = (step.source, step.target) if step.into else (step.source,)
        for chunk in gathered(self.input.stream(execution), execution):
            if (chunk := rows_with_nodes(execution, chunk, names)).length:
                yield from self.rows_for(execution, chunk)

    def by_groups(
        self, execution: Execution, chunk: Chunk, groups: IntArray, method: Method
    ) -> Iterator[Chunk]:
        """Run the algorithm ``method`` for each group of rows that has many paths.

        The paths of the other groups are enumerated. ``groups`` has each row's group number.

        Consecutive groups are tried in batches. If a batch has few paths, they are output, and the
        next batch may be larger. If it has too many, it is tried again with fewer groups. Once a
        batch of the minimum size has too many, ``method`` runs for each of its groups.
        """
        # The rows of group g are ``order[bounds[g] : bounds[g + 1]]``.
        order = groups.argsort(kind="stable")
        bounds = np.append(0, np.bincount(groups).cumsum()).tolist()
        group_count = len(bounds) - 1
        maximum = self.parts.listing.steps.bounded(execution).maximum
        is_shallow = maximum is not None and maximum <= _SHALLOW_HOPS
        batch_min = 1 if is_shallow else max(MANY_PATHS // max(_FEW_PATHS, 1), 1)

        def rows_of(first: int, end: int) -> Chunk:
            return (
                chunk if group_count == 1 else pick(chunk, order[bounds[first] : bounds[end]], {})
            )

        start = 0
        batch_size = batch_min
        while start < group_count:
            stop = min(start + batch_size, group_count)
            # The last factor makes the limit 0 if a single group has all the rows.
            paths_max = (
                MANY_PATHS if is_shallow else _FEW_PATHS * (stop - start) * (group_count > 1)
            )
            rows = bounds[stop] - bounds[start]
            if rows >= _FOREST_ROWS_MIN and self._may_be_forest(execution, rows_of(start, stop)):
                paths_max = max(paths_max, _FOREST_PATHS * rows)
            paths_max //= self.row_cost
            if (few := self.listed_if_few(execution, rows_of(start, stop), paths_max)) is not None:
                listed_rows = 0
                for output in few:
                    listed_rows += output.length
                    yield output
                batch_size *= 4 if 16 * listed_rows < MANY_PATHS else 1
            elif stop - start > batch_min:
                batch_size = max((stop - start) // 16, batch_min)
                continue
            else:
                for group in range(start, stop):
                    yield from self._by_method(execution, rows_of(group, group + 1), method)
            start = stop

    def _may_be_forest(self, execution: Execution, chunk: Chunk) -> bool:
        """Whether the rows may have only a few paths each. A very large chunk is sampled.

        In a forest, such as a tree of folders walked upwards, listing is as cheap as any method.
        """
        if chunk.length < 16 * _SAMPLED_ROWS:
            return True
        sample = pick(chunk, np.arange(_SAMPLED_ROWS) * (chunk.length // _SAMPLED_ROWS), {})
        return self.listed_if_few(execution, sample, 3 * _FOREST_PATHS * _SAMPLED_ROWS) is not None

    def _by_method(self, execution: Execution, group: Chunk, method: Method) -> Iterable[Chunk]:
        """Run ``method`` for one group, or list its paths if the method fails or loses the race."""
        listing = self.parts.listing

        def from_start() -> Iterator[Chunk]:
            return listing.stream(replace(execution, argument=group))

        progress: Progress | None = None  # a search for each row never beats their shared pass
        if isinstance(listing, VariableExpandOperator):
            progress = listing.in_stages(execution, group)
        elif isinstance(listing, ShortestPathOperator):
            progress = ((rows.length, [rows]) for rows in from_start())
        race = ListingRace(execution.budget, progress, from_start, self.row_cost)
        with Attempt(execution.budget):
            found = method(execution, group, race)
            race.give_up()
            return found
        # This line is reached only if ``Attempt`` has suppressed an error of the method.
        return self._matches(execution, race.rows())

    def listed(self, execution: Execution, chunk: Chunk) -> Iterator[Chunk]:
        """Compute the output for a chunk by enumerating its paths with the ordinary expansion."""
        return self._matches(
            execution, self.parts.listing.stream(replace(execution, argument=chunk))
        )

    def listed_if_few(
        self, execution: Execution, chunk: Chunk, paths_max: int
    ) -> Iterator[Chunk] | None:
        """The same as ``listed``, or None if that would follow more than ``paths_max`` paths."""
        listing = self.parts.listing
        paths_max = min(paths_max, MANY_PATHS, execution.budget.left_bytes // _TRIAL_PATH_BYTES)
        if chunk.length > paths_max or not isinstance(listing, VariableExpandOperator):
            return None
        with Attempt(execution.budget):
            chunks = []
            for rows in listing.rows_for(execution.limited(0), chunk, paths_max):
                execution.budget.keep(chunk_bytes(rows))
                chunks.append(rows)
            execution.budget.release(sum(map(chunk_bytes, chunks)))
            return self._matches(execution, chunks)
        return None

    def first_paths(self, execution: Execution, chunk: Chunk) -> Generator[Chunk, None, bool]:
        """Yield the first few paths, which may satisfy a LIMIT. Return True if no more exist."""
        listing = self.parts.listing
        if not isinstance(listing, VariableExpandOperator):
            return False
        try:
            yield from self._matches(execution, listing.rows_for(execution, chunk, self.few_paths))
        except TooManyPathsError:
            return False
        return True

    def _matches(self, execution: Execution, chunks: Iterable[Chunk]) -> Iterator[Chunk]:
        """Keep the listed paths whose end passes ``parts.ends``, and add the output columns."""
        for chunk in chunks:
            if self.parts.ends is not None:
                chunk = pick(chunk, self.parts.ends.passed(execution, chunk).nonzero()[0], {})
            if chunk.length:
                yield self.completed(chunk)

    def path_set(
        self,
        execution: Execution,
        group: Chunk,
        race: ListingRace,
        sources: IntArray,
        within: Subgraph | int | None = None,
    ) -> PathSet:
        """Describe all paths from ``sources``, for rows that agree in ``parts.context``.

        ``within`` restricts the paths to a subgraph, or to a number of hops.
        """
        step = self.parts.expansion
        listing = self.parts.listing
        steps = listing.steps.bounded(execution)
        starts = distinct(sources)
        goal = listing.goal if isinstance(listing, VariableExpandOperator) else None
        if within is None and goal is not None and goal.cost_limit is not None:
            row = RowContext(execution, group)
            within = goal.cost_limit.subgraph(row, steps, starts, reverse=step.reverse)
        maximum = min((n for n in (steps.maximum, within) if isinstance(n, int)), default=None)
        # Read the reachable subgraph, unless the caller or the cost limit has supplied one.
        if not isinstance(subgraph := within, Subgraph):
            # The ``distinct_from`` columns hold relationships that this path must not reuse. Skip
            # empty lists. They are common, because an earlier ``PathSummary`` lists only the
            # relationships on cycles: a path that continues from its end can reach no others again.
            first_row = group.slice(0, 1).columns
            avoided = tuple(
                name for name in steps.distinct_from if first_row[name].to_list() != [[]]
            )
            network = replace(steps, distinct_from=avoided).network(
                execution, group, 0, step.reverse
            )
            targets = group.columns[step.target].data if step.into else None
            if targets is None or not step.only_shortest:
                subgraph = reached_subgraph(network, starts, maximum, targets)
            elif starts.item() == targets.item(0):
                raise MustListError
            else:
                subgraph = shortest_subgraph(network, starts.item(), targets.item(0), maximum)
        held = HeldMemory(execution.budget)
        held.add(ENTRY_BYTES * subgraph.size)
        # Mark the nodes at which a path may end: those that a step enters, and the sources if the
        # minimum length is 0. Then narrow them to the bound targets, or by the test of the ends.
        starts = subgraph.positions(sources)
        ends = np.zeros(len(subgraph.nodes), dtype=np.bool_)
        ends[subgraph.targets] = True
        ends[starts] |= not steps.minimum
        if step.into:
            ends &= among(subgraph.nodes, distinct(group.columns[step.target].data))
        elif (test := self.parts.ends) is not None:
            nodes = Vector(Kind.NODE, subgraph.nodes[ends])
            zeros = np.zeros(len(nodes), dtype=np.int64)
            ends[ends.nonzero()] = test.passed(execution, pick(group, zeros, {step.target: nodes}))
        if has_deferred_error(execution):  # a recheck above must see each row and each end
            raise MustListError
        unique = _UNIQUE.get(step.mode, "relationships")
        undirected = step.direction is Direction.BOTH and not step.only_shortest
        paths = PathSet(
            subgraph, starts, ends, steps.minimum, maximum, unique, undirected, execution.budget
        )
        race.read(len(subgraph.targets), _counter(paths, goal, group))
        return replace(paths, held=held, spend=race.spend)

    def surroundings(self, execution: Execution, group: Chunk) -> Surroundings | None:
        """Prepare a search by cost from a single row's source.

        Returns None unless the only value computed along the path is a plain sum of weights.
        """
        step, (fold, *others) = self.parts.expansion, self.parts.folds
        if others or not fold.is_plain_sum or step.reverse or step.only_shortest:
            return None
        steps = self.parts.listing.steps.bounded(execution)
        sources = group.columns[step.source].data
        return surroundings(RowContext(execution, group), steps, fold.term, sources, reverse=False)

    def cheapest_route(self, execution: Execution, group: Chunk) -> Subgraph | None:
        """Find a cheapest path between one row's two nodes by a local search, as a subgraph.

        Returns None if such a search does not apply.
        """
        step = self.parts.expansion
        if not step.into or step.minimum > 1:
            return None
        source, target = (group.columns[name].data.item(0) for name in (step.source, step.target))
        around = None if source == target else self.surroundings(execution, group)
        return None if around is None else around.route(target)

    def fold_of(self, execution: Execution, group: Chunk, paths: PathSet, at: int) -> Fold:
        """Evaluate fold number ``at`` for all steps of the subgraph (``folds.py``)."""
        row = RowContext(execution, group)
        reverse = self.parts.expansion.reverse
        return evaluated(self.parts.folds[at], row, paths, reverse=reverse)


def _counter(paths: PathSet, goal: Goal | None, group: Chunk) -> Callable[[], int] | None:
    """Return a function that gives a lower bound on the trails that a listing follows."""
    if goal is None:
        return paths.paths_at_least
    # A listing with a goal drops the trails that cannot reach it.
    if goal.cost_limit is not None or paths.maximum is not None or group.length > 1:
        return None
    return lambda: paths.trimmed().paths_at_least()
