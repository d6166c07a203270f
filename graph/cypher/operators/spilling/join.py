"""A hash join whose right (build) side does not fit in memory.

Both sides are sorted by the hash of their keys. Each chunk of right rows then becomes a small hash
table, which is probed by the left rows in the same range of hashes. A final sort restores the order
of the left rows.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, repeat

from rayft.graph.cypher.operators.base import Execution, pick
from rayft.graph.cypher.operators.join_table import JoinTable
from rayft.graph.cypher.operators.spilling.hashes import (
    BY_HASH,
    BY_ROW,
    HASH,
    ROW,
    hashes,
    row_numbers,
)
from rayft.graph.cypher.operators.spilling.sorter import Sorter, lent
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.values.vector import Chunk, Vector

_KEY = "\0key "


def by_hash(chunks: Iterable[Chunk], keys: Sequence[Compiled], execution: Execution) -> Sorter:
    """Load one side of a join into a sorter that orders it by the hash of its keys.

    The keys, their hash and the original row number are added as hidden columns.
    """
    budget = execution.budget
    sorter = Sorter(budget, BY_HASH)
    for chunk in chunks:
        before = budget.lent_bytes
        added = {f"{_KEY}{n}": key.evaluate(chunk, execution.context) for n, key in enumerate(keys)}
        added[HASH] = hashes(list(added.values()), budget)
        added[ROW] = row_numbers(sorter.count, chunk.length)
        budget.spent(budget.lent_bytes - before)
        sorter.add(chunk.with_columns(added))
    return sorter


def joined(left: Sorter, right: Sorter, key_count: int, execution: Execution) -> Iterator[Chunk]:
    """Join two hash-sorted sides, giving the row order of an in-memory join. Closes ``left``."""
    budget = execution.budget
    output = Sorter(budget, BY_ROW)
    left_cursor = _Ascending(left.drain())
    again = Sorter(budget)  # left rows to probe again, as the next right chunk may share their hash
    for right_rows in right.rows():
        last_hash = right_rows.columns[HASH].data.item(-1)
        right_rows, keys = _without_keys(right_rows, key_count)
        del right_rows.columns[ROW]
        table = JoinTable(keys)
        earlier = again
        again = Sorter(budget)
        for chunk in chain(earlier.drain(), left_cursor.up_to(last_hash)):
            tail = (chunk.columns[HASH].data == last_hash).nonzero()[0]
            again.add(chunk.take(tail, len(tail)))
            left_rows, keys = _without_keys(chunk, key_count)
            for rows, matches in table.matches(keys, execution.chunk_rows):
                output.add(pick(left_rows, rows, right_rows.take(matches, len(matches)).columns))
    again.close()
    left.close()
    for chunk in lent(output.drain(repeat(execution.chunk_rows)), budget):
        del chunk.columns[ROW]
        yield chunk


def _without_keys(chunk: Chunk, key_count: int) -> tuple[Chunk, list[Vector]]:
    """Split a chunk from ``by_hash`` into its rows without keys and hash, and its key columns."""
    columns = dict(chunk.columns)
    del columns[HASH]
    return Chunk(columns, chunk.length), [columns.pop(f"{_KEY}{n}") for n in range(key_count)]


class _Ascending:
    """A cursor over rows that are sorted by hash, which reads them up to a given hash."""

    def __init__(self, chunks: Iterator[Chunk]) -> None:
        self._rest = chunks
        self._next = next(chunks, None)

    def up_to(self, last: int) -> Iterator[Chunk]:
        """Yield the unread rows whose hash is at most ``last``."""
        while (chunk := self._next) is not None:
            if cut := int(chunk.columns[HASH].data.searchsorted(last, "right")):
                yield chunk.slice(0, cut)
            if cut < chunk.length:
                self._next = chunk.slice(cut, chunk.length)
                return
            self._next = next(self._rest, None)
