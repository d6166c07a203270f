"""Grouping and DISTINCT with more keys than fit in memory.

Once the hash table of keys is too large, it is dropped, and all further rows are *deferred*. They
are sorted by the hash of their keys, together with one placeholder row for each group that was
already known. A small hash table then finds the first row of each group, and a second sort restores
the order of those first rows.

Below a LIMIT, DISTINCT processes its deferred rows whenever their number has doubled, so that it
need not read the whole input.

The placeholder rows are added first, so a known group's row number is its group number. For
DISTINCT, a group with a placeholder has been output already.
"""

from collections.abc import Iterator, Sequence

import numpy as np

from rayft.graph.cypher.operators.spilling.columns import ColumnCodec, is_stored_text
from rayft.graph.cypher.operators.spilling.hashes import (
    BY_HASH,
    BY_ROW,
    HASH,
    ROW,
    hashes,
    row_numbers,
)
from rayft.graph.cypher.operators.spilling.sorter import Sorter, batches
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.runtime.grouping import Grouper, first_rows
from rayft.graph.values.text_vector import Dictionary, TextVector
from rayft.graph.values.vector import Chunk, Kind, Vector

# Below a LIMIT, the hash table of keys may use this share of the remaining memory before it spills.
# The share is higher than usual, because the input may stop soon.
_LIMITED_SHARE = 0.875


class KeyTable:
    """Tracks the memory of a ``Grouper``, and decides when it must spill.

    ``group_bytes`` is the additional memory that the caller holds for each group.
    """

    __slots__ = ("_budget", "_charged_bytes", "_codec", "_group_bytes", "_values_bytes", "grouper")

    def __init__(self, grouper: Grouper, budget: Budget, group_bytes: int = 0) -> None:
        self.grouper = grouper
        self._budget = budget
        self._group_bytes = group_bytes
        self._codec = ColumnCodec(budget)
        self._charged_bytes = self._values_bytes = 0

    def admits(self, new_keys: Sequence[Vector], *, may_stop: bool = False) -> bool:
        """Charge the memory of the newly added groups. Return False if the table must spill."""
        budget = self._budget
        grouper = self.grouper
        if budget.may_spill:
            object_keys = [key for key in new_keys if not key.typed and not is_stored_text(key)]
            self._values_bytes += sum(map(self._codec.vector_bytes, object_keys))
        size = grouper.size_bytes + self._values_bytes
        needed_and_charged = size + self._group_bytes * grouper.group_count, self._charged_bytes
        if budget.should_spill(*needed_and_charged) and (
            not may_stop or budget.should_spill(*needed_and_charged, _LIMITED_SHARE)
        ):
            return False
        if more := size - self._charged_bytes:
            budget.keep(more) if budget.may_spill else budget.charge(more)
            self._charged_bytes = size
        return True

    def close(self) -> None:
        self._codec.close()
        self._budget.release(self._charged_bytes)
        self.grouper = Grouper(0)
        self._charged_bytes = 0


class DeferredRows:
    """Buffers rows in an external sort, and later groups them by the columns ``keys``."""

    def __init__(self, keys: Sequence[str], budget: Budget) -> None:
        self._keys = keys
        self._budget = budget
        self._sorter = Sorter(budget, BY_HASH)
        self._known = 0
        # The key columns whose strings have all come from one dictionary. Their codes are hashed
        # instead of the strings.
        self._coded: dict[str, Dictionary] = {}

    @property
    def count(self) -> int:
        """The number of buffered rows, including one placeholder for each known group."""
        return self._sorter.count

    def add_known(self, keys: Chunk, model: Chunk) -> None:
        """Add a placeholder row for each already known group. ``model`` has the other columns."""
        rows = np.zeros(keys.length, np.int64)
        columns = dict(keys.columns)
        for name in model.columns.keys() - columns.keys():
            filler = model.columns[name].take(rows)
            columns[name] = filler if filler.typed else filler.with_nulls(rows != 0)
        self.add(Chunk(columns, keys.length))
        self._known += keys.length

    def add(self, chunk: Chunk) -> None:
        count = self._sorter.count
        coded = {
            name: key.dictionary
            for name in self._keys
            if isinstance(key := chunk.columns[name], TextVector)
            and key.dictionary.is_distinct
            and (not count or key.dictionary == self._coded.get(name))
        }
        # A column has stopped using its dictionary, so its hashes change. Hash all rows again.
        if coded != self._coded:
            self._coded, before, self._sorter = coded, self._sorter, Sorter(self._budget, BY_HASH)
            for earlier in before.drain():
                self._add_hashed(earlier)
        self._add_hashed(chunk.with_columns({ROW: row_numbers(count, chunk.length)}))

    def _keys_of(self, chunk: Chunk) -> list[Vector]:
        keys = [chunk.columns[name] for name in self._keys]
        return [
            Vector(Kind.INT, key.codes)
            if isinstance(key, TextVector) and name in self._coded
            else key
            for name, key in zip(self._keys, keys, strict=True)
        ]

    def _add_hashed(self, chunk: Chunk) -> None:
        self._sorter.add(chunk.with_columns({HASH: hashes(self._keys_of(chunk), self._budget)}))

    def first_rows_so_far(self, sizes: Iterator[int]) -> Iterator[Chunk]:
        """Yield the first row of each new group. Those groups are known from then on."""
        known_count = self._known
        self._known = 0
        for chunk in self.by_group(only_first=True).drain(sizes):
            cut = int(chunk.columns.pop(ROW).data.searchsorted(known_count))
            self.add_known(chunk, chunk)
            if cut < chunk.length:
                yield chunk.slice(cut, chunk.length)

    def by_group(self, *, only_first: bool = False) -> Sorter:
        """Sort the rows by group. The column ``ROW`` identifies the group.

        A group from ``add_known`` keeps its number, and new groups get higher numbers.
        """
        result = Sorter(self._budget, BY_ROW)
        for begins, chunk in batches(self._sorter.drain(), HASH):
            if begins:
                grouper = Grouper(len(self._keys), keeps_keys=False)
                first_row_of_group = np.zeros(0, np.int64)
            input_rows = chunk.columns[ROW].data
            hashed = chunk.columns.pop(HASH).data
            # A row with a unique hash is a group of its own. The last row is not known to be
            # unique, because the next chunk may continue with its hash.
            repeats = np.append(hashed[1:] == hashed[:-1], True)
            rows = np.flatnonzero(repeats | np.append(False, repeats[:-1]))
            keys = [key.take(rows) for key in self._keys_of(chunk)]
            groups, count = grouper.assign(keys, len(rows))
            if count > len(first_row_of_group):
                rows_of_new_groups = rows[first_rows(groups, len(first_row_of_group), count)]
                new_first_rows = input_rows[rows_of_new_groups]
                first_row_of_group = np.append(first_row_of_group, new_first_rows)
            # A row's leader is the number of the first row with the same keys. The placeholders are
            # dropped, since they hold no data.
            leaders = input_rows.copy()
            leaders[rows] = first_row_of_group.take(groups)
            is_kept = input_rows >= self._known
            kept = np.flatnonzero(is_kept & (leaders == input_rows) if only_first else is_kept)
            result.add(chunk.with_columns({ROW: Vector(Kind.INT, leaders)}).take(kept, len(kept)))
        return result


class DistinctRows:
    """Implements DISTINCT. Rows are streamed while the keys fit in memory, and deferred after that.

    ``wanted`` is the number of rows that may satisfy a LIMIT, or 0 if all are needed.
    """

    __slots__ = ("_budget", "_deferred", "_due_rows", "_keys", "_seen", "_table")

    def __init__(self, keys: Sequence[str], budget: Budget, wanted: int = 0) -> None:
        self._keys = keys
        self._budget = budget
        self._due_rows = wanted
        self._table = KeyTable(Grouper(len(keys), keeps_keys=False), budget, 8 * len(keys))
        # The rows that were output so far. They become the placeholders if the table spills.
        self._seen: list[Chunk] = []
        self._deferred: DeferredRows | None = None

    def add(self, chunk: Chunk) -> Chunk | None:
        """Add a chunk, and return the first row for each new key.

        Returns None if there is no new key, or if the rows are deferred because of spilling.
        """
        if self._deferred is not None:
            self._deferred.add(chunk)
            return None
        if (new := self._new_rows(chunk)) is None:
            return None
        if self._budget.may_spill:
            self._seen.append(new)
        if not self._table.admits(
            [new.columns[name] for name in self._keys], may_stop=self._due_rows > 0
        ):
            self._table.close()
            self._deferred = DeferredRows(self._keys, self._budget)
            while self._seen:
                self._deferred.add_known(self._seen.pop(), new)
        return new

    @property
    def is_due(self) -> bool:
        """Whether enough rows are deferred that processing them may satisfy a LIMIT."""
        return self._deferred is not None and 0 < self._due_rows <= self._deferred.count

    def catch_up(self, sizes: Iterator[int]) -> Iterator[Chunk]:
        """Yield the distinct rows among those that have been deferred so far."""
        assert self._deferred is not None, "it is due"
        yield from self._deferred.first_rows_so_far(sizes)
        self._due_rows = max(self._due_rows, 2 * self._deferred.count)

    def _new_rows(self, chunk: Chunk) -> Chunk | None:
        grouper = self._table.grouper
        keys = [chunk.columns[name] for name in self._keys]
        if len(chunk.columns) == 1 and (first := grouper.first_values(keys)) is not None:
            return Chunk({self._keys[0]: first}, len(first))
        rows = grouper.new_rows(keys, chunk.length)
        if not len(rows):
            return None
        return chunk if len(rows) == chunk.length else chunk.take(rows, len(rows))

    def finish(self, sizes: Iterator[int] | None = None) -> Iterator[Chunk]:
        """Yield the remaining distinct rows, and release all memory."""
        self._table.close()
        self._seen.clear()
        if self._deferred is not None:
            for chunk in self._deferred.by_group(only_first=True).drain(sizes):
                del chunk.columns[ROW]
                yield chunk
