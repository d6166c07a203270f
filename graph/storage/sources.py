"""The records in which a database remembers the sources that were loaded into it.

A source, such as a CRM system, has one record for each of its tables. The record says what the
table's rows have become, and which answers the user has given, so that the next load neither
guesses nor asks again. It has names, but no values of any row.

The records are a part of the root, so they are forked, committed, replicated and saved with the
graph. ``SourceCatalog`` is immutable, and a write set changes it. Only the importer
(``rayft/transfer/source_records.py``) interprets a record.
"""

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec
from msgspec import Struct

from rayft.graph.errors import CorruptionError

# The code of the error with which a cluster refuses records while it has servers of 0.13.0.
NOT_UPGRADED: Final = "Neo.ClientError.Statement.UnsupportedOperationError"


class TableRecord(Struct, frozen=True, array_like=True):
    """What a database remembers about one table of a source."""

    patterns: tuple[str, ...]  # what the rows have become, as in ``(:Person {id})``
    answers: tuple[str, ...]  # the flags that the user has given, as in ``--id people.id``
    mapping: str  # the same and more, as JSON for the importer


class SourceChange(Struct, frozen=True, array_like=True):
    """Stores the record of a table, or drops it if ``record`` is None."""

    source: str  # empty for the loads that name no source
    table: str
    record: TableRecord | None = None

    def encode(self) -> bytes:
        return msgspec.msgpack.encode(self)

    @staticmethod
    def decode(data: bytes) -> SourceChange:
        """Decode the output of ``encode``. Raises ``CorruptionError``."""
        try:
            return msgspec.msgpack.decode(data, type=SourceChange)
        except msgspec.DecodeError as error:
            raise CorruptionError(f"the record of a source is damaged: {error}") from error


class SourceCatalog:
    """The records of one database, by the names of their source and their table."""

    def __init__(self, records: Mapping[tuple[str, str], TableRecord]) -> None:
        self.records = records

    def changed(self, changes: Iterable[SourceChange]) -> SourceCatalog:
        """Return the catalog after some changes. They never conflict: the last one wins."""
        records = dict(self.records)
        for change in changes:
            if change.record is None:
                records.pop((change.source, change.table), None)
            else:
                records[change.source, change.table] = change.record
        return SourceCatalog(records)

    @property
    def size_bytes(self) -> int:
        """About how much memory the records take."""
        return sum([2 * len(record.mapping) for record in self.records.values()])

    def encode(self) -> bytes:
        """Serialize the catalog. Equal catalogs give equal bytes."""
        names = sorted(self.records)
        return msgspec.msgpack.encode([SourceChange(*name, self.records[name]) for name in names])

    @staticmethod
    def decode(data: bytes) -> SourceCatalog:
        """Decode the output of ``encode``. Raises ``CorruptionError``."""
        try:
            return NO_SOURCES.changed(msgspec.msgpack.decode(data, type=list[SourceChange]))
        except msgspec.DecodeError as error:
            raise CorruptionError(f"the records of the sources are damaged: {error}") from error


NO_SOURCES = SourceCatalog({})


def merged_changes(
    base: SourceCatalog, parent: SourceCatalog, branch: SourceCatalog, *, is_revert: bool
) -> tuple[SourceChange, ...]:
    """Return the changes that carry to ``parent`` what ``branch`` has changed since ``base``.

    If both sides have changed a record, the one that describes the later load wins. That is the
    branch in a merge, and the parent in a revert.
    """
    if branch is base:
        return ()
    changes = []
    for name in sorted({*base.records, *branch.records}):
        original = base.records.get(name)
        present = parent.records.get(name)
        wanted = branch.records.get(name)
        if wanted not in (original, present) and (present == original or not is_revert):
            changes.append(SourceChange(*name, wanted))
    return tuple(changes)
