"""Reads the committed log entries after a given index, as log archiving does.

Put ``EntriesAsked`` into the server's mailbox. It is answered with the committed entries after an
index, straight from this server's memory: nothing is read from the disk or copied. Every server can
answer, and all have the same entries at the same indexes. So a reader that switches to another
server misses nothing and gets nothing twice. Entries that a snapshot covers are eventually
discarded (``storage/compaction.py``); the answer then says where the log begins.

``CommandAssembler`` reassembles commands from entries, each with its index and the time at which
its leader proposed it. ``log_commands.decode`` decodes a command's payload.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec import Struct

from rayft.actors.base import limits
from rayft.actors.database.state_machine import log_commands
from rayft.actors.raft.log import RaftLog
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import Restored, SnapshotMark

ENTRIES_MAX = 100_000


class EntriesFound(Struct, frozen=True):
    """The answer to ``EntriesAsked``. ``entries`` is None if that part of the log was compacted."""

    entries: tuple[Entry, ...] | None
    committed: int  # the newest index that is known to be committed
    begin: int  # the newest index at which a command ends; a reader may start after it
    # The start of a fragmented command that these entries continue, if any.
    first_fragment: Entry | None = None
    term_before: int = 0  # the term of the entry before ``entries``, if the log still knows it


class EntriesAsked(Struct, frozen=True):
    """An event that asks the server loop for the committed entries after index ``after``.

    The answer has as many entries as fit into ``bytes_max``, but at least one. ``answer`` is called
    in the loop, so it must not wait or compute.
    """

    after: int
    bytes_max: int
    answer: Callable[[EntriesFound], None]


def unarchived_log(stored: Sequence[Entry], archived: int, mark: SnapshotMark) -> RaftLog | None:
    """The stored entries after index ``archived``, up to the snapshot that a server starts from.

    The Raft core's log begins at that snapshot, but an archive still needs these entries. The
    result is None if there are none or too many, or if they do not lead to the snapshot.
    """
    if not 0 < archived < mark.index:
        return None
    entries = tuple(entry for entry in stored if archived < entry.index <= mark.index)
    if len(entries) < mark.index - archived or entries[-1].term != mark.term:
        return None
    if sum(len(entry.data) for entry in entries) > limits.LOG_UNARCHIVED_BYTES_MAX:
        return None
    base = SnapshotMark(archived, 0)
    return RaftLog(Restored(snapshot=base, entries=entries, committed=mark.index))


def find_entries(
    log: RaftLog, asked: EntriesAsked, unarchived: RaftLog | None = None
) -> EntriesFound:
    """Look up the committed entries that an ``EntriesAsked`` event asks for."""
    committed = log.commit_index
    entries: tuple[Entry, ...] | None = None
    first_fragment = None
    if asked.after >= committed:  # this server may lag behind the one that was asked before
        entries = ()
    elif asked.after >= log.base_index:
        entries = log.slice(asked.after + 1, committed, asked.bytes_max, ENTRIES_MAX)
        if (command_end := _last_end(log, asked.after)) < asked.after:
            first_fragment = log.entry(command_end + 1)
    elif unarchived is not None and asked.after < unarchived.last_index:
        found = find_entries(unarchived, asked)
        entries = found.entries
        first_fragment = found.first_fragment
    term_before = log.term_at(asked.after)
    return EntriesFound(entries, committed, _last_end(log, committed), first_fragment, term_before)


def _last_end(log: RaftLog, index: int) -> int:
    """The newest index up to ``index`` that is not in the middle of a command."""
    while index > log.base_index and log.entry(index).kind == EntryKind.FRAGMENT:
        index -= 1
    return index


def whole_count(entries: Iterable[Entry]) -> int:
    """The length of the longest prefix of ``entries`` that does not end inside a write.

    A large write spans several entries, as fragments or as staged parts.
    """
    count = 0
    is_in_fragments = False
    has_staged_parts = False
    for place, entry in enumerate(entries, 1):
        # A new leader's first entry discards the unfinished write of its predecessor.
        if entry.kind == EntryKind.NOOP:
            is_in_fragments = has_staged_parts = False
        elif entry.kind != EntryKind.CONFIG:
            has_staged_parts = (
                has_staged_parts
                if is_in_fragments
                else log_commands.leaves_staged(entry.data, before=has_staged_parts)
            )
            is_in_fragments = entry.kind == EntryKind.FRAGMENT
        if not (is_in_fragments or has_staged_parts):
            count = place
    return count


class CommittedCommand(Struct, frozen=True):
    """A committed command, reassembled from its entries.

    ``log_commands.decode`` reads ``payload``. ``time_ms`` counts from 1970, and is 0 if unknown.
    """

    index: int
    term: int
    time_ms: int
    payload: bytes


class CommandAssembler:
    """Puts commands together from consecutive entries, which may come a few at a time."""

    def __init__(self) -> None:
        self._fragments: list[bytes] = []

    def of(self, entries: Iterable[Entry]) -> Iterator[CommittedCommand]:
        """Yield the commands whose last entry is among ``entries``."""
        for entry in entries:
            if entry.kind == EntryKind.FRAGMENT:
                self._fragments.append(entry.data)
            elif entry.kind == EntryKind.NOOP:
                self._fragments.clear()  # discard a lost leader's unfinished command
            elif entry.kind == EntryKind.COMMAND:
                payload, time_ms = log_commands.join([*self._fragments, entry.data])
                self._fragments.clear()
                yield CommittedCommand(entry.index, entry.term, time_ms, payload)
