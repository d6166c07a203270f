"""Implements selectors such as ``SHORTEST k`` for any pattern, whose paths an inner plan lists.

This is iterative deepening. The plan runs with a limit on the repetitions of each quantified part.
The limit grows until each row has enough paths, or until it cuts no trail off. Any path that was
not found exceeds the limit in some part, and so is longer than those selected. The result is the
same as if all paths had been enumerated, at the cost of only the short ones.

The number of trails grows exponentially with their length. So once a row has many, an automaton
looks for its shortest walk. If there is none, there is no path. If the plan accepts that walk, it
is a shortest path. If more paths are wanted, the plan runs on just the relationships of walks of
that length, and then of slightly longer ones.
"""

from collections.abc import Generator, Iterator
from dataclasses import replace

import numpy as np

from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    UnaryOperator,
    concat_chunks,
    pick,
    slices,
    with_row_numbers,
)
from rayft.graph.cypher.operators.paths.automaton import Automaton
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.distinct import without
from rayft.graph.values.references import PathRef
from rayft.graph.values.vector import BoolArray, Chunk, IntArray

# Deepening the search gets expensive for an input row once many of its trails reach the depth
# limit. The row then gets a breadth-first search for its shortest walk (``automaton.py``). "Many"
# means over ``_ROW_TRAILS_MAX``, or over ``_TRAILS_MAX`` divided by the number of unfinished rows.
_ROW_TRAILS_MAX = 512  # tuning only; tests vary it from 0 to 16
_TRAILS_MAX = 1 << 18  # tuning only; tests vary it from 1 to 256
# If over ``_ALONE_FACTOR * _ROW_TRAILS_MAX`` of a row's trails reach the depth limit, the row is
# searched alone (``_near_walks``). That search tries up to ``_LENGTHS_MAX`` path lengths, starting
# with the length of the row's shortest walk.
_ALONE_FACTOR = 4
_LENGTHS_MAX = 6  # tuning only; tests vary it from 1 to 4


def path_count(count: Compiled, chunk: Chunk, row: int, execution: Execution) -> int:
    """Evaluate the ``k`` of ``SHORTEST k`` or ``SHORTEST k GROUPS`` for one row.

    Raises ``CypherArgumentError`` if the value is not a positive integer.
    """
    value = count.evaluate(chunk.slice(row, row + 1), execution.context).to_list()[0]
    if type(value) is not int or value < 1:
        raise CypherArgumentError(
            f"The number of shortest paths must be a positive integer, but it was {value!r}."
        )
    return value


class SelectPathsOperator(UnaryOperator):
    """Joins each input row with the k shortest paths, or groups of paths, of the inner plan.

    See ``plan.SelectPaths``. ``repeats`` says that a path may use a relationship twice.

    * ``inner`` lists the paths. It adds the columns ``names``, with the path in column ``path``.
      The hidden column ``row`` numbers its input rows.
    * ``count`` is k. With ``groups``, all paths of the k smallest lengths are selected.
    * ``parts`` has a pair for each quantified part: the relationships in one repetition, and the
      minimum length of the rest of the path.
    * ``quick`` is a faster plan. ``inner`` runs only for the rows for which it finds nothing.
    """

    inner: Operator
    row: str
    path: str
    count: Compiled
    names: tuple[str, ...]
    parts: tuple[tuple[int, int], ...]
    automaton: Automaton
    groups: bool
    repeats: bool
    quick: Operator | None = None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            counts = np.array(
                [path_count(self.count, chunk, row, execution) for row in range(chunk.length)]
            )
            waiting = np.arange(chunk.length)
            limit = 1
            if self.quick is not None:
                found = self._found(execution, self.quick, chunk)
                if found is not None:
                    done = found.columns[self.row].data
                    yield from self._joined(execution, chunk, done, found, np.arange(found.length))
                    waiting = without(waiting, done)
            asked_automaton = np.zeros(chunk.length, dtype=np.bool_)
            shortest: dict[int, int] = {}  # maps a row to the length of its shortest accepted walk
            while len(waiting):
                cut: list[IntArray | None] = []
                waiting_rows = chunk.take(waiting, len(waiting))
                found = self._found(execution, self.inner, waiting_rows, limit, cut)
                # Count the trails that the limit cut off. Their rows may have more paths.
                cut_trails = np.zeros(len(waiting), dtype=np.int64)
                for rows in cut:
                    cut_trails += 1 if rows is None else np.bincount(rows, minlength=len(waiting))
                is_unfinished = cut_trails > 0
                if found is not None:
                    # A path that was cut off has at least ``limit + 1`` repetitions of some part.
                    unseen_length_min = min(
                        ((limit + 1) * part + rest for part, rest in self.parts), default=0
                    )
                    rows, chosen, enough = self._chosen(found, counts[waiting], unseen_length_min)
                    is_unfinished &= ~enough
                    chosen = chosen[~is_unfinished[rows[chosen]]]
                    yield from self._joined(execution, chunk, waiting[rows[chosen]], found, chosen)
                # For rows with many trails, ask the automaton instead of only raising the limit.
                has_many_trails = cut_trails > min(_ROW_TRAILS_MAX, _TRAILS_MAX // len(waiting))
                alone_rows = waiting[is_unfinished & (cut_trails > _ALONE_FACTOR * _ROW_TRAILS_MAX)]
                rows = waiting[is_unfinished & has_many_trails & ~asked_automaton[waiting]]
                waiting = waiting[is_unfinished]
                settled: list[int] = []
                if len(rows):
                    asked_automaton[rows] = True
                    settled = yield from self._by_walks(execution, chunk, rows, counts, shortest)
                for row in sorted(shortest.keys() & {*alone_rows.tolist()} - {*settled}):
                    paths = self._near_walks(execution, chunk, row, counts, shortest.pop(row))
                    if paths is not None:
                        yield from paths
                        settled.append(row)
                waiting = waiting[~np.isin(waiting, settled)] if settled else waiting
                limit += max(1, limit // 4)

    def _near_walks(
        self, execution: Execution, chunk: Chunk, row: int, counts: IntArray, least: int
    ) -> Iterator[Chunk] | None:
        """Search one row's paths using only relationships on its shortest or nearly shortest walks.

        ``least`` is the length of the shortest walk. Returns None unless this finds enough paths.
        """
        rows = np.array([row])
        if not self.repeats:
            for length in range(least, least + _LENGTHS_MAX):
                within = self.automaton.relationships(execution, chunk, row, length)
                limit = max([0, *((length - rest) // part for part, rest in self.parts)])
                found = self._found(execution, self.inner, chunk.take(rows, 1), limit, [], within)
                if found is not None:
                    _, chosen, enough = self._chosen(found, counts[rows], length + 1)
                    if enough[0]:
                        return self._joined(
                            execution, chunk, rows.repeat(len(chosen)), found, chosen
                        )
        return None

    def _by_walks(
        self,
        execution: Execution,
        chunk: Chunk,
        rows: IntArray,
        counts: IntArray,
        shortest: dict[int, int],
    ) -> Generator[Chunk, None, list[int]]:
        """Yield the automaton's shortest walks that the plan accepts; return the finished rows."""
        walks = self.automaton.shortest(execution, chunk, rows)
        shortest.update((row, len(walk)) for row, walk in walks.items())
        settled = [row for row in rows.tolist() if row not in walks]
        walks = {r: w for r, w in walks.items() if counts[r] == 1 and len(set(w)) == len(w)}
        if self.groups or not walks:
            return settled
        tried = np.array(list(walks))
        lengths = np.array(list(map(len, walks.values())))
        # Encode the pairs of a relationship and a row as ``Execution.within`` expects them.
        steps = [id * len(tried) + at for at, walk in enumerate(walks.values()) for id in walk]
        within = np.sort(np.array(steps, dtype=np.int64))
        some = chunk.take(tried, len(tried))
        found = self._found(execution, self.inner, some, int(lengths.max()), [], within)
        if found is None:
            return settled
        places, chosen, _ = self._chosen(found, counts[tried], 0)
        chosen = chosen[self._lengths(found)[chosen] == lengths[places[chosen]]]
        yield from self._joined(execution, chunk, tried[places[chosen]], found, chosen)
        return [*settled, *tried[places[chosen]].tolist()]

    def _joined(
        self, execution: Execution, chunk: Chunk, rows: IntArray, found: Chunk, chosen: IntArray
    ) -> Iterator[Chunk]:
        """Join input row ``rows[i]`` with the path in row ``chosen[i]`` of ``found``."""
        added = {name: found.columns[name].take(chosen) for name in self.names}
        return slices(pick(chunk, rows, added), execution.chunk_rows)

    def _found(
        self,
        execution: Execution,
        plan: Operator,
        rows: Chunk,
        limit: int | None = None,
        cut: list[IntArray | None] | None = None,
        within: IntArray | None = None,
    ) -> Chunk | None:
        """Collect a plan's paths for ``rows``. ``limit`` bounds the number of repetitions."""
        numbered = with_row_numbers(rows, self.row)
        inner = execution.inner(numbered, self.row).limited(0)
        if cut is not None:
            inner = replace(inner, hops_max=limit, cut=cut, within=within)
        parts: list[Chunk] = []
        charged = 0
        for part in plan.stream(inner):
            execution.budget.check()
            missing = part.columns[self.path].null_mask()  # the path is null if an end node is null
            if missing.any():
                part = part.take(np.flatnonzero(~missing), int((~missing).sum()))
            parts.append(part)
            # The estimate is 200 bytes for a path, and 80 for each of its relationships.
            size = int((self._lengths(part) * 80 + 200).sum())
            charged += size
            execution.budget.charge(size)
        execution.budget.release(charged)
        return concat_chunks(parts) if parts else None

    def _chosen(
        self, found: Chunk, counts: IntArray, least: int
    ) -> tuple[IntArray, IntArray, BoolArray]:
        """Select the shortest paths in ``found``: ``counts[row]`` paths or groups per input row.

        The search is complete only for lengths below ``least``. So an input row is finished once
        it has enough paths below that length.

        Returns:
            Each path's input row, the indexes of the selected paths, and a mask of finished rows.
        """
        rows = found.columns[self.row].data
        lengths = self._lengths(found)
        order = np.lexsort((lengths, rows))
        sorted_rows = rows[order]
        sorted_lengths = lengths[order]
        begins_row = np.ones(len(order), dtype=np.bool_)
        begins_row[1:] = sorted_rows[1:] != sorted_rows[:-1]
        begins_rank = begins_row.copy()
        begins_rank[1:] |= sorted_lengths[1:] != sorted_lengths[:-1] if self.groups else True
        # The rank of each path within its row; with ``groups``, the rank of its length.
        rank = np.cumsum(begins_rank, dtype=np.int64)
        rank -= np.repeat(rank[begins_row], np.diff(np.flatnonzero(begins_row), append=len(order)))
        enough = np.zeros(len(counts), dtype=np.bool_)
        last = (rank == counts[sorted_rows] - 1) & (sorted_lengths < least)
        enough[sorted_rows[last]] = True
        return rows, order[rank < counts[sorted_rows]], enough

    def _lengths(self, found: Chunk) -> IntArray:
        paths: list[PathRef] = found.columns[self.path].data.tolist()
        return np.array([len(path.relationships) for path in paths], dtype=np.int64)
