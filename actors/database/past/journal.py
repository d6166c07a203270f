"""A time-travel journal: the write sets that lead from a retained snapshot to each later state.

It has one record for each log entry that wrote to the database::

    log index i64, time in ms i64, nodes i64, relationships i64; per write set: length u32 | bytes

A second record with the same position has the state's authors: the length 2**32 - 1, and their
bytes (``authors.py``). It is in the journal of the state before, even if its own state begins a
period. So it is discarded with that one.

A write that is too large for a journal has a record of the cells that it names, without their
values (``graph/branches/assignments.py``). That record begins like one of authors, but then has the
byte 0xC1, which MessagePack never uses. The record of the authors always follows.

The records are kept in a ``ChangeLog``, which compresses them in segments. Checkpoints store that
as a part of an otherwise empty root, and so write only the new segments.

A *period* is a section of a database's history: one snapshot and the journal that follows it. A
*cell* is one property or label of one entity.
"""

import struct
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from rayft.actors.database.storage.roots import StoredRoot, opened
from rayft.graph.storage.cdc.change_log import ChangeLog, ChangeSegment
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.packed_changes import decode_logged

_MARK: Final = struct.Struct("<qqqq")
_LENGTH: Final = struct.Struct("<I")
_AUTHORS: Final = _LENGTH.pack(2**32 - 1)
_ASSIGNMENTS: Final = _AUTHORS + b"\xc1"


class Mark(NamedTuple):
    """The log index and time at which a state of a graph began, and the graph's size then."""

    log_index: int
    time_ms: int  # since 1970; never less than that of an earlier state in the same period
    nodes: int = 0
    relationships: int = 0

    def shifted(self, by: int) -> Mark:
        return self._replace(log_index=self.log_index + by) if by else self


def appended(journal: ChangeLog, mark: Mark, write_sets: Sequence[bytes]) -> ChangeLog:
    """Return the journal extended by the write sets that lead to the state at ``mark``."""
    parts = [_MARK.pack(*mark)]
    for encoded in write_sets:
        parts += _LENGTH.pack(len(encoded)), encoded
    return journal.appended(b"".join(parts))


def with_authors(journal: ChangeLog, mark: Mark, authors: bytes) -> ChangeLog:
    """Return the journal extended by the authors of the state at ``mark``, if they are known."""
    return journal.appended(_MARK.pack(*mark) + _AUTHORS + authors) if authors else journal


def with_assignments(journal: ChangeLog, mark: Mark, encoded: bytes) -> ChangeLog:
    """Return the journal extended by the cells that a large write names. Its authors may follow."""
    head = _MARK.pack(*mark)
    return journal.appended(head + _ASSIGNMENTS + encoded).appended(head + _AUTHORS)


def assignments_in(journal: ChangeLog, shift: int) -> Iterator[tuple[Mark, bytes]]:
    """Yield each record of a large write's cells. Raises ``CorruptionError``."""
    for _, record in journal.transactions(0):
        if record.startswith(_ASSIGNMENTS, _MARK.size):
            mark = Mark(*_MARK.unpack_from(record)).shifted(shift)
            yield mark, record[_MARK.size + len(_ASSIGNMENTS) :]


def authors_in(journal: ChangeLog, shift: int) -> dict[Mark, bytes]:
    """Each state in a journal, oldest first, with its authors. Raises ``CorruptionError``."""
    authors_by_mark = {}
    for _, record in journal.transactions(0):
        has_authors = record.startswith(_AUTHORS, _MARK.size)
        authors = record[_MARK.size + _LENGTH.size :] if has_authors else b""
        authors_by_mark[Mark(*_MARK.unpack_from(record)).shifted(shift)] = authors
    return authors_by_mark


def records(journal: ChangeLog, shift: int) -> Iterator[tuple[Mark, bytes]]:
    """Yield each record of write sets with its position, oldest first. Raises ``CorruptionError``.

    ``shift`` is added to the positions' log indexes.
    """
    for _, record in journal.transactions(0):
        if not record.startswith(_AUTHORS, _MARK.size):
            yield Mark(*_MARK.unpack_from(record)).shifted(shift), record


def write_sets_of(record: bytes) -> Iterator[WriteSet]:
    """Decode the write sets of a record."""
    end = _MARK.size
    while end < len(record):
        start = end + _LENGTH.size
        end = start + _LENGTH.unpack_from(record, end)[0]
        yield decode_logged(record[start:end])


def as_root(journal: ChangeLog) -> Root:
    """Wrap a journal in an otherwise empty root, so that a checkpoint can store it."""
    root = Root.empty()
    root.changes = journal
    return root


def journal_in(root: Root | StoredRoot | None) -> ChangeLog:
    """Unwrap a journal that ``as_root`` has wrapped. None gives an empty journal."""
    return ChangeLog() if root is None else opened(root).changes


def in_memory(journal: ChangeLog) -> ChangeLog:
    """A copy of a stored journal that keeps none of a checkpoint's files open."""
    segments = (ChangeSegment(s.first, s.count, s.size, s.packed) for s in journal.segments)
    return replace(journal, segments=tuple(segments))
