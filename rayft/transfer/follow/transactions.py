"""Groups the messages of the replication stream into batches of whole transactions.

``TransactionGatherer`` buffers the changes of the open transaction. When its commit arrives, they
are folded into the current batch (``net_changes.py``), which ``ChangeStream`` takes and writes. A
transaction that is too large, or a table whose columns differ from the plan, raises
``RefreshNeeded``. This module does no I/O.
"""

from dataclasses import dataclass
from typing import Final

from rayft.transfer.follow import applier as applying
from rayft.transfer.follow.errors import RefreshNeeded
from rayft.transfer.follow.history import commit_mark
from rayft.transfer.follow.net_changes import NetChanges
from rayft.transfer.follow.pgoutput import (
    Begin,
    Commit,
    Keepalive,
    Message,
    RowChange,
    TableLayout,
    Truncate,
)
from rayft.transfer.follow.source_tables import Member

TRANSACTION_BYTES_MAX: Final = 32 * 2**20
# A batch of this size takes no further transaction.
_BATCH_ROWS: Final = 10_000
_BATCH_BYTES: Final = 4 * 2**20


@dataclass(slots=True)
class TransactionBatch:
    """All transactions of the source from the previous batch up to ``position``."""

    changes: NetChanges
    position: int
    last_commit: str = ""  # the mark of the last transaction with any change, if there is one
    transactions: int = 0  # those with changes of followed tables
    rows: int = 0
    size_bytes: int = 0
    first_commit_at: float = 0.0  # in Unix time, by the source's clock

    @property
    def is_full(self) -> bool:
        return self.rows >= _BATCH_ROWS or self.size_bytes >= _BATCH_BYTES


class TransactionGatherer:
    """Adds each transaction to ``batch`` when its commit arrives."""

    def __init__(self, applier: applying.Applier, position: int) -> None:
        self._applier = applier
        self._open: list[RowChange | Truncate] | None = None  # None between transactions
        self._open_bytes = 0
        self._has_changes = False  # in any published table
        self._committed_at = 0.0
        self.batch = TransactionBatch(applier.new_changes(), position)

    def take(self) -> TransactionBatch:
        batch = self.batch
        self.batch = TransactionBatch(self._applier.new_changes(), batch.position)
        return batch

    def add(self, message: Message | None, size_bytes: int) -> None:
        """Process one message. Raises ``RefreshNeeded``, and then ``batch`` is still valid."""
        members = self._applier.members
        if isinstance(message, RowChange | Truncate):
            self._has_changes = True
            if isinstance(message, Truncate) or message.table in members:
                self._add_change(message, size_bytes)
        elif isinstance(message, Begin):
            self._open = []
            self._open_bytes = 0
            self._has_changes = False
            self._committed_at = message.committed_at
        elif isinstance(message, Commit):
            self._commit(message.position)
        elif isinstance(message, Keepalive) and self._open is None:
            self.batch.position = max(self.batch.position, message.position)
        elif isinstance(message, TableLayout) and message.table in members:
            _check_layout(message, members[message.table])

    def _add_change(self, change: RowChange | Truncate, size_bytes: int) -> None:
        assert self._open is not None, "the server sends changes only within transactions"
        self._open.append(change)
        self._open_bytes += size_bytes
        rows_max = applying.TRANSACTION_ROWS_MAX
        if len(self._open) > rows_max or self._open_bytes > TRANSACTION_BYTES_MAX:
            raise RefreshNeeded(
                f"a transaction has more than {rows_max:,} rows or "
                f"{TRANSACTION_BYTES_MAX // 2**20} MiB"
            )

    def _commit(self, position: int) -> None:
        batch = self.batch
        changes = self._open
        self._open = None
        batch.position = max(batch.position, position)
        if self._has_changes:
            batch.last_commit = commit_mark(position, self._committed_at)
        if changes:
            for change in changes:
                batch.changes.add(change)
            batch.first_commit_at = batch.first_commit_at or self._committed_at
            batch.transactions += 1
            batch.rows += len(changes)
            batch.size_bytes += self._open_bytes


def _check_layout(layout: TableLayout, member: Member) -> None:
    """Raise ``RefreshNeeded`` unless the columns are as planned. Generated ones are ignored."""
    generated = {column.name for column in member.columns if column.expression}
    pairs = zip(layout.columns, layout.types, strict=True)
    columns = [(name, kind) for name, kind in pairs if name not in generated]
    identity = tuple(name for name in layout.identity if name not in generated)
    planned = [(column.name, column.type) for column in member.columns if not column.expression]
    if (columns, identity) != (planned, member.identity):
        raise RefreshNeeded(f"the columns of {member.name} have changed")
