"""Races a path algorithm (a *method*) against the plain listing of paths, to bound its cost.

A method reports its work before or while it does it. It may do twice the work that the listing is
known to need. Beyond that, the listing must advance first, and its rows are kept. If the listing
ends, the method is abandoned, and the two have cost at most three times the listing alone.

A listing follows every step of the subgraph that a method reads. So a method that makes only a few
passes over that subgraph never starts the listing. Nor does a method for which a quick count shows
that there are very many paths.

*Listing* means enumerating the paths one by one. Its work is measured in *trails*: the partial
paths that it has followed. The method calls ``read`` and ``spend``, which raise ``MustListError``
once the listing has won. The caller then takes the listing's output from ``rows``.
"""

from collections.abc import Callable, Generator, Iterator
from math import inf

from rayft.graph.cypher.operators.paths.methods.values import Attempt
from rayft.graph.cypher.runtime.budget import Budget, chunk_bytes
from rayft.graph.traversal.path_sets import MustListError
from rayft.graph.values.vector import Chunk

# A listing in small stages: the work of each, measured in trails, and the rows that it has found.
Progress = Generator[tuple[int, list[Chunk]]]

# The work of listing one trail, and of reading one element of a subgraph, in the units of
# ``traversal/limits.py``.
_TRAIL_WORK = 160
_READ_WORK = 100
# Any method may do this much work. It is about the fixed cost of a statement that lists paths.
_FREE_WORK = 1_500_000  # tuning only; tests vary it from 1e12 to 0
# The rows of the listing are kept while they take less than this, and a quarter of the free memory.
_KEPT_BYTES_MAX = 64 << 20  # tuning only; tests vary it from 0 to 2_000


class ListingRace:
    """Lists the paths of one group of rows step by step, in competition with a path algorithm.

    ``progress`` is None if the listing cannot advance in stages. ``from_start`` lists all paths
    anew. One listed path costs later operators ``row_cost`` times as much as listing it.
    """

    def __init__(
        self,
        budget: Budget,
        progress: Progress | None,
        from_start: Callable[[], Iterator[Chunk]],
        row_cost: int,
    ) -> None:
        self._budget = budget
        self._progress = progress
        self._from_start = from_start
        self._work_per_trail = 2 * _TRAIL_WORK * row_cost
        # ``_trails`` is the listing's work so far, and ``_trails_min`` a lower bound on its total.
        self._method_work = self._trails = self._trails_min = 0
        self._count: Callable[[], int] | None = None
        # The listing's output so far. It is None once it has been dropped.
        self._kept: list[Chunk] | None = []
        self._rows = 0
        self._kept_bytes = 0
        self._held_bytes = 0
        self.rows_wanted = inf  # the listing also wins once it has found this many rows

    def read(self, steps: int, count: Callable[[], int] | None) -> None:
        """Report that the method has read a subgraph with this number of steps.

        ``count`` gives a lower bound on the trails that a complete listing follows in it.
        """
        self._trails_min = max(self._trails_min, steps)
        self._count = count
        self.spend(_READ_WORK * steps)

    def spend(self, work: int) -> None:
        """Report work of the method. Raises ``MustListError`` if the listing ends sooner."""
        self._method_work += work
        # The work that the listing must be known to need, to justify the method's work so far.
        trails_due = (self._method_work - _FREE_WORK) // self._work_per_trail
        if trails_due > self._trails_min and self._count is not None and self.rows_wanted == inf:
            self._trails_min = max(self._trails_min, self._count())
            self._count = None
        if trails_due > self._trails_min:
            self.advance(trails_due)

    def advance(self, trails: int) -> None:
        """Let the listing reach this much work. Raises ``MustListError`` if it has won."""
        while self._progress is not None and self._trails < trails:
            has_won = None
            with Attempt(self._budget):
                has_won = self._next_stage(self._progress)
            if has_won is None:  # the method may still answer, if the listing fails
                self.give_up()
            elif has_won:
                raise MustListError

    def _next_stage(self, progress: Progress) -> bool:
        """Advance the listing by a stage, and keep its rows if they fit. Return True if it won."""
        budget = self._budget
        used_bytes = self._budget.used_bytes
        stage = next(progress, None)
        trails, chunks = stage or (0, [])
        self._trails += trails
        self._rows += sum([chunk.length for chunk in chunks])
        if self._kept is not None:
            size_bytes = sum(map(chunk_bytes, chunks))
            if self._kept_bytes + size_bytes < min(_KEPT_BYTES_MAX, budget.left_bytes // 4):
                budget.keep(size_bytes)
                self._kept += chunks
                self._kept_bytes += size_bytes
            else:
                budget.release(self._kept_bytes)
                self._kept = None
        self._held_bytes += budget.used_bytes - used_bytes
        return stage is None or self._rows >= self.rows_wanted

    def give_up(self) -> None:
        """Stop the listing, and release its memory. The method is then free of any bound."""
        remaining_bytes = self._budget.used_bytes - self._held_bytes
        if self._progress is not None:
            self._progress.close()
        self._progress = None
        self._kept = None
        self._count = None
        self._held_bytes = 0
        self._budget.release(self._budget.used_bytes - remaining_bytes)

    def rows(self) -> Iterator[Chunk]:
        """Yield all rows of the listing, after the ``Attempt`` of the method has failed."""
        self._budget.keep(self._held_bytes)  # the failed attempt has released this, too
        self._count = None
        if self._progress is None or self._kept is None or not self._trails:
            self.give_up()
            yield from self._from_start()
            return
        yield from self._kept
        self._kept = None
        self._budget.release(self._kept_bytes)
        for _, chunks in self._progress:
            yield from chunks
