"""Keeps a digest of the rows that were sent to a client, to compare them with a replay.

After a write conflict, a transaction may be replayed on a newer snapshot (``recording.py``). That
is valid only if the client would have received the same rows. The digest shows whether it would,
without keeping the rows.
"""

from collections.abc import Sequence
from hashlib import blake2b
from itertools import chain
from typing import Any

from msgspec import Struct

from rayft.bolt.records import encode_records
from rayft.bolt.versions import Dialect
from rayft.graph.result import Batch, Result
from rayft.graph.values.vector import Vector

# Records up to this total size are kept unhashed, because most results are never compared.
KEPT_BYTES_MAX = 1_024


class SentRows(Struct):
    """A digest of the RECORD messages of a result, however they were divided into replies.

    Rows that are sent in columnar form must be encoded again for the digest. That is done for at
    most ``columns_max`` rows; a larger result cannot be compared.
    """

    dialect: Dialect
    columns_max: float = 0
    count: int = 0
    has_more: bool | None = None  # whether rows follow these, if the client knows that
    is_open: bool = True  # the client may fetch more
    is_comparable: bool = True
    # After a replay on a newer state: the new result, without the rows that were already sent. The
    # cursor continues from this result.
    successor: Result | None = None
    foreign_digest: bytes = b""  # the digest from another process, if that process sent the rows
    _records: bytes = b""
    _digest: blake2b | None = None

    def add(self, count: int, records: bytes) -> None:
        self.count += count
        self._records += records
        if len(self._records) > KEPT_BYTES_MAX:
            self._flush_to_hash()

    def add_columns(self, count: int, columns: Sequence[Any]) -> None:
        self.is_comparable = self.is_comparable and self.count + count <= self.columns_max
        if self.is_comparable:
            lists = [one.to_list() if isinstance(one, Vector) else one for one in columns]
            self.add(count, encode_records(lists, count, self.dialect))

    def _flush_to_hash(self) -> blake2b:
        """Feed the buffered records to the hash, and return the hash object."""
        self._digest = self._digest or blake2b(digest_size=16)
        self._digest.update(self._records)
        self._records = b""
        return self._digest

    def digest(self) -> bytes:
        return self.foreign_digest or self._flush_to_hash().digest()

    def are_first_of(self, result: Result) -> bool:
        """Whether ``result`` begins with the rows that were sent. Consumes those rows."""
        replayed = SentRows(self.dialect)
        batches = result.chunks()
        surplus: list[Batch] = []
        # Read as many rows as were sent. If the client was told whether more follow, read on until
        # that is known here, too. ``surplus`` gets the unsent rows of the last batch.
        while not surplus and (replayed.count < self.count or self.has_more is not None):
            if (batch := next(batches, None)) is None:
                break
            count, columns = batch
            if count > (left := self.count - replayed.count):
                surplus.append((count - left, [column[left:] for column in columns]))
                count = left
                columns = [column[:left] for column in columns]
            if count:
                replayed.add(count, encode_records(columns, count, self.dialect))
        # Put the surplus rows back, so that a cursor can continue with them.
        result.pass_through(lambda later: chain(surplus, later))
        if replayed.count != self.count or self.has_more not in (None, bool(surplus)):
            return False
        return replayed.digest() == self.digest()


def digest_of(result: Result, dialect: Dialect, rows_max: float) -> bytes | None:
    """A digest of all rows of a result, or None for more than ``rows_max``. Consumes no row."""
    rows = SentRows(dialect)
    taken: list[Batch] = []
    is_streamed = result.held is None
    for count, columns in result.chunks() if result.held is None else result.held:
        taken.append((count, columns))
        if rows.count + count > rows_max:
            break
        rows.add(count, encode_records(columns, count, dialect))
    # Put the batches that were read back in front of the stream.
    if is_streamed:
        result.pass_through(lambda later: chain(taken, later))
    return rows.digest() if rows.count == sum(count for count, _ in taken) else None
