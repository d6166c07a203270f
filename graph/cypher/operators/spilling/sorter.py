"""A stable external merge sort on chunks. All operators spill their rows through it.

Rows stay in memory until the budget says that they take too much (``Budget.should_spill``). They
are then sorted, and written to a temporary file as a *run* of small blocks. Reading merges the
runs: each step sorts and outputs the buffered rows that are sure to come before all unread rows.

Without sort keys, the rows come back as they were added.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import repeat
from typing import NamedTuple

import numpy as np
from zlib_ng.zlib_ng import crc32

from rayft.graph.cypher.operators.base import concat_chunks, pages
from rayft.graph.cypher.operators.sort_keys import SortItems, permutation, sorting_bytes
from rayft.graph.cypher.operators.spilling.columns import ColumnCodec
from rayft.graph.cypher.runtime.budget import Budget, chunk_bytes
from rayft.graph.cypher.runtime.temporary_files import TemporaryFile
from rayft.graph.errors import ErrorText, GraphError
from rayft.graph.values.text_vector import CODED_ROWS_MIN, TextVector, distinct_codes
from rayft.graph.values.vector import CHUNK_ROWS, Chunk, Kind, Vector

# The fan-in of a merge, and the target number of blocks in a run. The blocks that a merge holds
# take less memory than one run did.
_RUNS_MAX = 32  # tuning only; tests vary it from 3 to 8
_RUN_BLOCKS = 64
# The size range of a block. Smaller blocks have too much overhead per call, and larger ones hold
# the GIL for too long.
_BLOCK_BYTES_MIN = 4 << 10  # tuning only; tests vary it from 64 to 2_000
_BLOCK_BYTES_MAX = 4 << 20
# The number of rows that a merge samples from each block to find how far it can advance.
_PROBES = 16  # tuning only; tests vary it from 2 to 8
# The default chunk length, for rows that an operator reads back for its own use.
_INNER_ROWS = 4 * CHUNK_ROWS  # tuning only; tests vary it from 2 to 64


class _SortedBlock(NamedTuple):
    offset: int
    size_bytes: int
    checksum: int


class Sorter:
    """Takes chunks with the same columns, and gives their rows in the order of ``items``.

    ``row_bytes`` is the additional memory that the consumer needs for each output row.
    """

    def __init__(self, budget: Budget, items: SortItems = (), row_bytes: int = 0) -> None:
        self._budget = budget
        self._items = items
        self._row_bytes = row_bytes
        self._codec = ColumnCodec(budget)
        self.held: list[Chunk] = []  # the rows that have not been spilled
        self.count = 0  # the number of rows, including spilled ones
        # The bytes charged for the held rows, and the bytes needed to sort and read them.
        self._charged_bytes = self._needed_bytes = 0
        self._file: TemporaryFile | None = None
        self._runs: list[list[_SortedBlock]] = []
        self._block_bytes = _BLOCK_BYTES_MIN

    @property
    def has_spilled(self) -> bool:
        return self._file is not None

    def add(self, chunk: Chunk) -> None:
        """Add a chunk, and spill if needed.

        Raises ``GraphError`` if neither memory nor the disk has room.
        """
        budget = self._budget
        budget.check()
        if not chunk.length:
            return
        self.held.append(chunk)
        self.count += chunk.length
        if not budget.may_spill:
            budget.charge(size := chunk_bytes(chunk))
            self._charged_bytes += size
            return
        size = self._codec.weigh(chunk)
        self._needed_bytes += size + self._working_bytes(chunk)
        if budget.should_spill(self._needed_bytes, self._charged_bytes):
            self.spill()
        else:
            # ``size`` includes the values that expressions have already counted by ``lend``. Unlike
            # ``charge``, ``keep`` lets that earlier count be released.
            budget.keep(size)
            self._charged_bytes += size

    def _working_bytes(self, chunk: Chunk) -> int:
        """The further memory that sorting and outputting a chunk's rows will need."""
        size = chunk.length * (self._row_bytes + 8 * len(chunk.columns))
        for name, _ in self._items:
            key = chunk.columns[name]
            if isinstance(key, TextVector) and len(key) >= CODED_ROWS_MIN:
                size += sorting_bytes([Vector(Kind.INT, key.codes)])
                key = TextVector(distinct_codes(key.codes)[0], key.dictionary)
                size += len(key) * self._codec.mean_bytes(key)
            size += sorting_bytes([key])
        return size

    def spill(self) -> None:
        """Sort the rows that are in memory, and write them to the temporary file as one run."""
        if not self.held:
            return
        self._file = self._file or self._budget.files.create()
        wanted = min(self._needed_bytes // _RUN_BLOCKS, _BLOCK_BYTES_MAX)
        self._block_bytes = max(self._block_bytes, wanted)
        rows = sum([chunk.length for chunk in self.held])
        sizes = repeat(max(rows * self._block_bytes // max(self._needed_bytes, 1), 1))
        self._runs.append(self._written(self._sorted(sizes), self._file))
        self._drop_held()

    def _written(self, chunks: Iterable[Chunk], file: TemporaryFile) -> list[_SortedBlock]:
        """Append sorted chunks to a file as blocks, and return those. A large chunk is halved."""
        blocks = []
        for chunk in chunks:
            self._budget.check()
            size = self._codec.weigh(chunk) + self._working_bytes(chunk)
            if chunk.length > 1 and 2 * size > 3 * self._block_bytes:
                half = chunk.length // 2
                blocks += self._written(
                    (chunk.slice(0, half), chunk.slice(half, chunk.length)), file
                )
            else:
                data = self._codec.encode(chunk)
                blocks.append(_SortedBlock(file.size_bytes, len(data), crc32(data)))
                self._budget.write(file, data)
        return blocks

    def _read(self, block: _SortedBlock) -> Chunk:
        assert self._file is not None, "only a sorter that has spilled has blocks"
        self._budget.check()
        data = self._file.read(block.offset, block.size_bytes)
        if crc32(data) != block.checksum:
            raise GraphError(ErrorText("A temporary file is damaged.", "Check the disk."))
        return self._codec.decode(data)

    def _sorted(self, sizes: Iterator[int]) -> Iterator[Chunk]:
        """Sort the rows that are in memory, and yield them in chunks of the lengths ``sizes``."""
        everything = concat_chunks(self.held)
        order = permutation(everything, self._items, None, self._budget) if self._items else None
        for page in pages(everything.length, sizes):
            self._budget.check()
            if order is None:
                yield everything.slice(page.start, page.stop)
            else:
                yield everything.take(order[page], len(order[page]))

    def rows(self, sizes: Iterator[int] | None = None) -> Iterator[Chunk]:
        """Yield all rows in sorted order. This may be called more than once.

        ``sizes`` gives the maximum length of each successive chunk.
        """
        sizes = sizes or repeat(_INNER_ROWS)
        if not self.has_spilled:
            yield from self._sorted(sizes) if self.held else ()
            return
        self.spill()
        budget = self._budget
        blocks = 2 * min(len(self._runs), _RUNS_MAX) if self._items else 1
        # If the rows were read before, the blocks of that read are still charged.
        budget.release(self._charged_bytes)
        self._charged_bytes = min(blocks * self._block_bytes, budget.left_bytes // 2)
        budget.keep(self._charged_bytes)
        if self._items:
            self._shorten()
            chunks = self._merged(self._runs)
        else:
            chunks = (self._read(block) for run in self._runs for block in run)
        for chunk in chunks:
            for page in pages(chunk.length, sizes):
                yield chunk.slice(page.start, page.stop)
        self._drop_held()

    def drain(self, sizes: Iterator[int] | None = None) -> Iterator[Chunk]:
        """Like ``rows``, and then close the sorter."""
        yield from self.rows(sizes)
        self.close()

    def _shorten(self) -> None:
        """Merge runs into longer ones, until one merge can read them all."""
        while len(runs := self._runs) > _RUNS_MAX:
            file = self._budget.files.create()
            starts = range(0, len(runs), _RUNS_MAX)
            self._runs = [
                self._written(self._merged(runs[a : a + _RUNS_MAX]), file) for a in starts
            ]
            self._file = file

    def _merged(self, runs: list[list[_SortedBlock]]) -> Iterator[Chunk]:
        """Merge sorted runs. Each round refills the buffers, and outputs what is safe to output.

        A row is safe if it does not sort after the last buffered row of any run that has unread
        blocks. The run whose last buffered row sorts first is the *bounding* run.
        """
        cursors = [_MergeCursor(run) for run in runs]
        while cursors := [cursor for cursor in cursors if cursor.rows.length or cursor.blocks]:
            for cursor in cursors:
                if cursor.blocks and 2 * cursor.rows.length <= cursor.block_rows:
                    cursor.extend(self._read(cursor.blocks.popleft()))
            counts, bounding = self._candidates(cursors)
            candidate_parts = [
                c.rows.slice(0, n) for c, n in zip(cursors, counts, strict=True) if n
            ]
            merged_rows = concat_chunks(candidate_parts)
            ends = np.cumsum(counts)
            if len(candidate_parts) > 1:
                order = permutation(merged_rows, self._items, None, self._budget)
                if bounding is not None:
                    # Cut the output after the bounding run's last buffered row.
                    order = order[: (order == ends[bounding] - 1).argmax() + 1]
                owners = np.arange(len(counts)).repeat(counts).take(order)
                counts = np.bincount(owners, minlength=len(counts)).tolist()
                merged_rows = merged_rows.take(order, len(order))
            for cursor, count in zip(cursors, counts, strict=True):
                cursor.rows = cursor.rows.slice(count, cursor.rows.length)
            yield merged_rows

    def _candidates(self, cursors: list[_MergeCursor]) -> tuple[list[int], int | None]:
        """Bound how many buffered rows of each run can be output before more must be read.

        Also returns the unfinished run whose last buffered row sorts first, or None if all runs
        have been read completely.
        """
        lengths = [each.rows.length for each in cursors]
        unread = [number for number, each in enumerate(cursors) if each.blocks]
        if not unread:
            return lengths, None
        # Sort ``_PROBES`` evenly spaced rows of each buffer, including its first and last. Each
        # run's candidates end at its first probe that sorts after the bounding run's last row.
        places = np.outer(np.subtract(lengths, 1), np.arange(_PROBES)) // (_PROBES - 1)
        probes = [
            Chunk({name: each.rows.columns[name].take(rows) for name, _ in self._items}, _PROBES)
            for each, rows in zip(cursors, places, strict=True)
        ]
        order = permutation(concat_chunks(probes), self._items, None, self._budget)
        ranks = order.argsort().reshape(places.shape)
        bounding = unread[ranks[unread, -1].argmin()]
        stops = np.where(ranks > ranks[bounding, -1], places, places[:, -1:] + 1)
        return stops.min(axis=1).tolist(), bounding

    def free(self) -> None:
        """Free the buffered chunks one at a time, so that no single call holds the GIL for long."""
        while self.held:
            self.held.pop()

    def _drop_held(self) -> None:
        self.free()
        self._budget.release(self._charged_bytes)
        self._charged_bytes = self._needed_bytes = 0

    def close(self) -> None:
        """Release the memory and the file. The sorter is then empty, and can be used again."""
        self._drop_held()
        self._codec.close()
        self._file = None
        self._runs = []
        self.count = 0


class _MergeCursor:
    """A merge's position in one sorted run: its buffered rows, and its unread blocks."""

    def __init__(self, run: list[_SortedBlock]) -> None:
        self.blocks = deque(run)
        self.rows = Chunk({}, 0)
        self.block_rows = 0

    def extend(self, block: Chunk) -> None:
        self.rows = concat_chunks([self.rows, block]) if self.rows.length else block
        self.block_rows = block.length


def batches(chunks: Iterable[Chunk], name: str) -> Iterator[tuple[bool, Chunk]]:
    """Split rows that are sorted by the integer column ``name`` into batches of whole groups.

    Yields each chunk with a flag that says whether it begins a new batch. A chunk without the flag
    only continues the last group of the previous chunk.
    """
    last = None
    for chunk in chunks:
        numbers = chunk.columns[name].data
        cut = 0 if last is None else int(numbers.searchsorted(last, "right"))
        if cut:
            yield False, chunk.slice(0, cut)
        if cut < chunk.length:
            yield True, chunk.slice(cut, chunk.length)
        last = numbers[-1]


def lent(chunks: Iterable[Chunk], budget: Budget) -> Iterator[Chunk]:
    """Yield buffered rows, and charge their large values if a later operator keeps them.

    Unless the statement has spilled, the charge is capped at the bytes that expressions allocated.

    The name refers to ``Budget.lend``. A change of ``budget.holdings`` during the ``yield`` shows
    that a later operator has charged memory, and so may have kept the chunk.
    """
    codec = ColumnCodec(budget)
    counted = 0
    for chunk in chunks:
        holdings = budget.holdings
        yield chunk
        if budget.may_spill and budget.holdings != holdings:
            size = sum(map(codec.large_bytes, chunk.columns.values()))
            size = size if budget.has_spilled else max(min(size, budget.lent_bytes - counted), 0)
            budget.keep(size)
            counted += size
    codec.close()
