"""Decodes the messages of ``pgoutput``, PostgreSQL's plugin for logical replication.

This is version 1 of the protocol, in which the server sends only committed transactions, one after
the other, with all values as text. See "Logical Replication Message Formats" and "Streaming
Replication Protocol" in PostgreSQL's manual.

``PgoutputDecoder.decode`` turns one message into a named tuple. A transaction arrives as ``Begin``,
its ``RowChange`` messages, and ``Commit``. Tables are named by OID, and a *position* is a place in
PostgreSQL's log (an LSN).
"""

from struct import Struct
from typing import Final, NamedTuple

# Maps column names to texts, or to None for null. A column is absent if its value is unknown.
Row = dict[str, str | None]

_DATA_HEADER: Final = Struct("!xQQq")
_KEEPALIVE: Final = Struct("!xQq?")
_STATUS: Final = Struct("!cQQQq?")
_BEGIN: Final = Struct("!Qq")
_COMMIT: Final = Struct("!xQQ")
_COLUMN_TYPE: Final = Struct("!Ii")
_U32: Final = Struct("!I")
_U16: Final = Struct("!H")
_POSTGRESQL_EPOCH: Final = 946_684_800  # 2000-01-01 in Unix time
_TEXT, _NULL = b"tn"


class Keepalive(NamedTuple):
    """The server has sent all transactions that committed before ``position``."""

    position: int
    wants_reply: bool


class Begin(NamedTuple):
    """The start of a committed transaction's changes."""

    committed_at: float  # in Unix time, by the server's clock
    position: int = 0  # the start of the transaction's commit record


class Commit(NamedTuple):
    """The end of a transaction's changes."""

    position: int  # the end of the transaction in the log


class TableLayout(NamedTuple):
    """The columns of a table. It is sent before the table's first change, and when it changes."""

    table: int
    columns: tuple[str, ...]
    identity: tuple[str, ...]  # the columns of the replica identity
    types: tuple[int, ...]  # the OID of each column's type


class RowChange(NamedTuple):
    """An insert, update or delete. An insert has no old row, and a delete has no new one.

    The old row has the columns of the replica identity. The new row lacks the large (TOAST) values
    that an update has left unchanged.
    """

    table: int
    old: Row | None
    new: Row | None


class Truncate(NamedTuple):
    """The removal of all rows from the tables with these OIDs."""

    tables: tuple[int, ...]


Message = Keepalive | Begin | Commit | TableLayout | RowChange | Truncate


class PgoutputDecoder:
    """Decodes the messages of one replication connection, in their order."""

    def __init__(self) -> None:
        self._layouts: dict[int, TableLayout] = {}

    def decode(self, data: bytes) -> Message | None:
        """Decode the payload of one CopyData message. None means that it does not matter here."""
        # "k" is a keepalive. Any other message has a header and then a letter for its kind: Insert,
        # Update, Delete, Begin, Commit, Relation (a table's layout) or Truncate.
        if data[:1] == b"k":
            position, _, wants_reply = _KEEPALIVE.unpack(data)
            return Keepalive(position, wants_reply)
        kind = data[_DATA_HEADER.size : _DATA_HEADER.size + 1]
        start = _DATA_HEADER.size + 1
        if kind in (b"I", b"U", b"D"):
            return self._row_change(kind, data, start)
        if kind == b"B":
            position, microseconds = _BEGIN.unpack_from(data, start)
            return Begin(_POSTGRESQL_EPOCH + microseconds / 1e6, position)
        if kind == b"C":
            return Commit(_COMMIT.unpack_from(data, start)[1])
        if kind == b"R":
            layout = _layout(data, start)
            self._layouts[layout.table] = layout
            return layout
        if kind == b"T":
            tables = _U32.iter_unpack(data[start + _U32.size + 1 :])  # after a count and options
            return Truncate(tuple(table for (table,) in tables))
        return None

    def _row_change(self, kind: bytes, data: bytes, start: int) -> RowChange:
        layout = self._layouts[_U32.unpack_from(data, start)[0]]
        start += _U32.size
        # A letter precedes each row: "N" for a new row, and "K" or "O" for an old one.
        has_old_row = data[start : start + 1] != b"N"
        first, start = _row(data, start + 1, layout.columns)
        if kind == b"I":
            return RowChange(layout.table, None, first)
        # An update that keeps the identity sends no old row.
        old = {name: first[name] for name in layout.identity if name in first}
        if kind == b"D":
            return RowChange(layout.table, old, None)
        new = old | _row(data, start + 1, layout.columns)[0] if has_old_row else first
        return RowChange(layout.table, old, new)


def _layout(data: bytes, start: int) -> TableLayout:
    (table,) = _U32.unpack_from(data, start)
    start += _U32.size
    for _ in ("schema", "name"):
        start = data.index(0, start) + 1
    (count,) = _U16.unpack_from(data, start + 1)  # after the kind of replica identity
    start += 1 + _U16.size
    columns = []
    identity = []
    types = []
    for _ in range(count):
        end = data.index(0, start + 1)
        columns.append(data[start + 1 : end].decode())
        # The flag 1 marks a column of the replica identity.
        if data[start] & 1:
            identity.append(columns[-1])
        types.append(_COLUMN_TYPE.unpack_from(data, end + 1)[0])
        start = end + 1 + _COLUMN_TYPE.size
    return TableLayout(table, tuple(columns), tuple(identity), tuple(types))


def _row(data: bytes, start: int, columns: tuple[str, ...]) -> tuple[Row, int]:
    """Decode a TupleData. Returns the row, and the offset after it."""
    row: Row = {}
    start += _U16.size
    for name in columns:
        kind = data[start]
        start += 1
        if kind == _TEXT:
            end = start + _U32.size + _U32.unpack_from(data, start)[0]
            row[name] = data[start + _U32.size : end].decode()
            start = end
        elif kind == _NULL:
            row[name] = None
    return row, start


def status_update(position: int, unix_time: float, *, wants_reply: bool) -> bytes:
    """Encode the message that lets the server discard its log up to ``position``."""
    microseconds = int((unix_time - _POSTGRESQL_EPOCH) * 1e6)
    return _STATUS.pack(b"r", position, position, position, microseconds, wants_reply)


def lsn_text(position: int) -> str:
    return f"{position >> 32:X}/{position & 0xFFFF_FFFF:X}"


def lsn_number(text: str) -> int:
    """Parse a position such as ``0/16B3748``. Raises ``ValueError``."""
    high, low = text.split("/")
    return int(high, 16) << 32 | int(low, 16)
