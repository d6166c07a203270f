"""Folds a sequence of inserts, updates and deletes into one net change for each row.

The subscriber does this for each batch of transactions, so that it writes each entity once.

A row is traced by its replica identity, so a row whose key changes stays the same row. With
``REPLICA IDENTITY FULL``, several rows may be equal, and any of them stands for the others.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from rayft.transfer.follow.pgoutput import Row, RowChange, Truncate


@dataclass(slots=True)
class NetChange:
    """A row before the first change (None if inserted), and after the last (None if deleted)."""

    old: Row | None
    new: Row | None


class NetChanges:
    """The net effect of some transactions. ``identities`` has each table's identity columns."""

    def __init__(self, identities: Mapping[int, Sequence[str]]) -> None:
        self._identities = identities
        self._changes: dict[int, list[NetChange]] = defaultdict(list)
        # For each table, the changed rows that still exist, by their present identity.
        self._live: dict[int, dict[tuple[str | None, ...], list[NetChange]]] = defaultdict(dict)
        self.truncated: set[int] = set()  # tables that lose all rows before their changes apply

    def add(self, change: RowChange | Truncate) -> None:
        if isinstance(change, Truncate):
            for table in self._identities.keys() & change.tables:
                self._changes.pop(table, None)
                self._live.pop(table, None)
                self.truncated.add(table)
            return
        table, old, new = change
        identity = self._identities[table]
        live = self._live[table]
        # Continue the net change of a row that this batch has changed before, or start one.
        equal_rows = None if old is None else live.get(tuple(map(old.get, identity)))
        if equal_rows:
            net = equal_rows.pop()
        else:
            net = NetChange(old, None)
            self._changes[table].append(net)
        # An update may omit large unchanged values, so merge it into the values known so far.
        net.new = None if new is None else (net.new or {}) | new
        if net.new is not None:
            live.setdefault(tuple(map(net.new.get, identity)), []).append(net)

    def of(self, table: int) -> Iterator[NetChange]:
        """Yield a table's changes, without the rows that were inserted and deleted again."""
        for net in self._changes.get(table, ()):
            if net.old is not None or net.new is not None:
                yield net
