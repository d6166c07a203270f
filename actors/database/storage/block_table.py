"""The table of a checkpoint's live blocks: where each one is, and how many references it has.

A checkpoint's cost must be proportional to the changes, however many blocks there are. So the table
has two levels. The *settled* rows are a block of their own, which is searched where it is mapped,
and which many checkpoints share::

    keys  i64 for each row, ascending: the first bytes of its name
    rows  a ``ROW`` for each key

The *recent* rows override the settled ones, and every manifest contains all recent rows. Once the
manifests have together written as many rows as are settled, both levels are merged into a new
settled block. That at most doubles the work.

For example, block ``a`` has moved to file 9, and block ``b`` has lost its last reference::

  settled  a: file 7, 1 reference    b: file 7, 1 reference    c: file 8, 2 references
  recent   a: file 9, 1 reference    b: file 7, 0 references

``BlockTable.get`` then finds ``a`` in file 9 and ``c`` in file 8, and returns None for ``b``. A
*manifest* is the small file that each checkpoint writes (``checkpoint.py``).
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.actors.database.storage.block_files import Place, padded
from rayft.graph.storage.base.blocks import NAME_BYTES, block_name
from rayft.graph.storage.base.distinct import distinct

# Recent rows are merged into the shared table only after manifests have written this many in total.
REPEATED_ROWS_MIN = 2_048

ROW = np.dtype(
    [
        ("name", f"V{NAME_BYTES}"),
        ("file", "<i8"),
        ("offset", "<i8"),
        ("size", "<u4"),
        ("as_leaf", "<u4"),
        ("as_directory", "<u4"),
    ]
)
_KEY = np.dtype("<i8")
type _Rows = npt.NDArray[Any]  # an array with the dtype ``ROW``


class Row(NamedTuple):
    """A row of the block table: a block's location, and its reference counts.

    References as a leaf and as a directory block are counted separately, because a leaf may happen
    to have the same bytes as a directory block.
    """

    name: bytes
    file: int
    offset: int
    size: int
    as_leaf: int = 0
    as_directory: int = 0

    @property
    def place(self) -> Place:
        return self[:4]

    @property
    def is_live(self) -> bool:
        return bool(self.as_leaf or self.as_directory)


def encode_rows(rows: Iterable[Row]) -> bytes:
    return np.array(list(rows), ROW).tobytes()


def decode_rows(data: bytes) -> dict[bytes, Row]:
    """Decode table rows, keyed by block name. Raises ``ValueError`` if ``data`` is truncated."""
    rows: list[Any] = np.frombuffer(data, ROW).tolist()
    return {row[0]: Row(*row) for row in rows}


class Settled:
    """The sorted level of the block table, which checkpoints share.

    ``data`` holds the bytes of its block, which is stored at ``place``.
    """

    def __init__(self, place: Place | None = None, data: bytes | memoryview = b"") -> None:
        self.place = place
        count = len(data) // (_KEY.itemsize + ROW.itemsize)
        # A binary search in a memoryview keeps the interpreter lock, which NumPy would hand over.
        self._keys = memoryview(data)[: count * _KEY.itemsize].cast("q")
        self.rows: _Rows = np.frombuffer(data, ROW, count, self._keys.nbytes)

    @staticmethod
    def encode(rows: _Rows) -> bytes:
        keys = np.frombuffer(rows["name"].tobytes(), _KEY)[:: NAME_BYTES // _KEY.itemsize]
        order = np.argsort(keys, kind="stable")
        return keys[order].tobytes() + rows[order].tobytes()

    @cached_property
    def files(self) -> set[int]:
        """The numbers of the files that the rows name."""
        return set(distinct(self.rows["file"]).tolist())

    def index(self, name: bytes) -> int | None:
        """The position of a block's row, if it has one."""
        keys = self._keys
        key = int.from_bytes(name[: _KEY.itemsize], "little", signed=True)
        position = bisect_left(keys, key)
        # A key is only a prefix of the name, so several rows may share it.
        while position < len(keys) and keys[position] == key:
            if self.rows.item(position)[0] == name:
                return position
            position += 1
        return None

    def get(self, name: bytes) -> Row | None:
        position = self.index(name)
        return None if position is None else Row(*self.rows.item(position))


class BlockTable:
    """Maps the names of a checkpoint's live blocks to their locations and reference counts.

    It does not change once its checkpoint is written.

    Args:
        recent: rows that override the sorted ``settled`` ones. A row without references marks its
            block as deleted.
        used: the live bytes of each file that has any, with padding and the settled rows.
        size: the bytes of all live blocks.
    """

    def __init__(
        self,
        settled: Settled | None = None,
        recent: Mapping[bytes, Row] | None = None,
        used: Mapping[int, int] | None = None,
        size: int = 0,
    ) -> None:
        self.settled = settled or Settled()
        self.recent = dict(recent or {})
        self.used = dict(used or {})
        self.size = size
        # The total of recent rows written to manifests since the last merge.
        self._repeated_rows = 0

    def copy(self) -> BlockTable:
        table = BlockTable(self.settled, self.recent, self.used, self.size)
        table._repeated_rows = self._repeated_rows
        return table

    def get(self, name: bytes) -> Row | None:
        """The row of a live block."""
        row = self.recent.get(name) or self.settled.get(name)
        return row if row is not None and row.is_live else None

    def set(self, row: Row) -> None:
        """Add or replace a block's row, or remove it if it is not live."""
        settled = self.settled.get(row.name)
        before = self.recent.pop(row.name, settled)
        if row != settled and (row.is_live or settled is not None):
            self.recent[row.name] = row
        # Take the old row out of the byte counts, and put the new one in.
        for counted, sign in ((before, -1), (row, 1)):
            if counted is not None and counted.is_live:
                self._count_live_bytes(counted.place, sign)
                self.size += sign * counted.size

    def _count_live_bytes(self, place: Place, sign: int) -> None:
        """Add a block to its file's live bytes (``sign`` 1), or subtract it (-1)."""
        _, file, _, size = place
        self.used[file] = self.used.get(file, 0) + sign * padded(size)
        if not self.used[file]:
            del self.used[file]

    def rows(self, file: int | None = None) -> _Rows:
        """The live rows in the order of files and offsets; only those of ``file`` if given."""
        rows = self._unordered_rows(file)
        ordered: _Rows = rows[np.lexsort((rows["offset"], rows["file"]))]
        return ordered

    def _unordered_rows(self, file: int | None) -> _Rows:
        recent = [row for row in self.recent.values() if row.is_live and file in (None, row.file)]
        settled = self.settled.rows
        if file is not None and file not in self.settled.files:
            return np.array(recent, ROW)
        is_kept = np.ones(len(settled), bool) if file is None else settled["file"] == file
        # Leave out the settled rows that a recent row overrides.
        is_kept[[at for at in map(self.settled.index, self.recent) if at is not None]] = False
        return np.concatenate([settled[is_kept], np.array(recent, ROW)])

    def finish(self, add: Callable[[bytes, bytes], Place], *, must_settle: bool = False) -> None:
        """Finish a checkpoint's table, and merge its recent rows into the sorted level if due.

        ``add`` stores a block, given its name and bytes.
        """
        self._repeated_rows += len(self.recent)
        if not must_settle and self._repeated_rows < max(len(self.settled.rows), REPEATED_ROWS_MIN):
            return
        data = Settled.encode(self._unordered_rows(None))
        if self.settled.place is not None:
            self._count_live_bytes(self.settled.place, -1)
        place = add(block_name(data), data)
        self._count_live_bytes(place, 1)
        self.settled = Settled(place, data)
        self.recent = {}
        self._repeated_rows = 0
