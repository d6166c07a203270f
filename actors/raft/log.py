"""The Raft log in memory: the entries since the last compaction, and these positions in it.

    base_index   entries up to here are compacted; its term is kept
    snapshot     newest local snapshot; at or after base_index
    applied      the state machine has them
    delivered    handed out for applying
    commit       known to be committed
    persisted    known to be on this server's disk
    written      handed out for writing
    last         end of the log

    base <= snapshot <= applied <= delivered <= commit <= last,  persisted <= written <= last

Two structures replace scans by binary searches: cumulative sizes find a slice with a given number
of bytes, and the runs of equal terms find where two logs diverge. Committed entries are delivered
only once they are persisted here too: then a snapshot of the state machine never runs ahead of the
stored log.

The log also knows the membership in force: the newest one in it, be it committed or not, else the
one of the snapshot that it follows, else the one that the cluster began with. Keeping it here
ensures that every append, truncation, compaction and reset updates it.
"""

from bisect import bisect_right
from collections.abc import Sequence
from typing import NamedTuple

from rayft.actors.raft.errors import CodecError
from rayft.actors.raft.membership import Membership
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import Restored, SnapshotMark

# The overhead per entry, in memory and on the wire, which counts towards all byte limits.
ENTRY_OVERHEAD_BYTES = 64

# The result of ``term_at`` for an index that is not in the log. It equals no real term.
UNKNOWN_TERM = -1

_NOBODY = Membership((), 0)
_CONFIG = int(EntryKind.CONFIG)


class Configuration(NamedTuple):
    """A cluster membership, and the log index at which it takes effect.

    A snapshot's membership has the snapshot's last index, which is not before its CONFIG entry. The
    cluster's initial membership has the index 0, and is in no log.
    """

    index: int  # type: ignore[assignment]  # hides tuple.index
    membership: Membership


class RaftLog:
    """Holds the Raft log in memory. The server writes to disk what ``take_unwritten`` returns."""

    def __init__(self, restored: Restored, bootstrap: Membership = _NOBODY) -> None:
        """Load the ``restored`` log. ``bootstrap`` is the membership to use if it contains none.

        Raises:
            ValueError: the entries do not follow the snapshot, their terms decrease, or a CONFIG
                entry is invalid.
        """
        mark = restored.snapshot
        self._bootstrap = bootstrap
        self._entries: list[Entry] = []
        self._ends: list[int] = []  # for each entry, the total bytes of the log up to its end
        self._base_offset = 0  # that total at ``base_index``
        self._begin_at(mark, restored.membership)
        index, term = mark
        for entry in restored.entries:
            index += 1
            if entry.index != index or entry.term < term or entry.term < 1:
                raise ValueError(
                    f"stored entry {entry.index} of term {entry.term} cannot follow entry "
                    f"{index - 1} of term {term}: the stored log is damaged"
                )
            term = entry.term
        try:
            self.append(restored.entries)
        except CodecError as error:
            raise ValueError(f"{error}: the stored log is damaged") from error
        self.written_index = self.persisted_index = self.last_index
        self.commit_to(min(restored.committed, self.last_index))

    def _begin_at(self, mark: SnapshotMark, membership: Membership | None) -> None:
        """Set all positions to ``mark``, the last entry of a snapshot, for an empty log."""
        if membership is None:
            self._configure([Configuration(0, self._bootstrap)])
        else:
            self._configure([Configuration(mark.index, membership)])
        self.snapshot = mark
        self.base_index, self.base_term = mark
        self.last_index, self.last_term = mark
        # A *run* is a sequence of entries of one term. These are each run's first index and term.
        self._run_starts = [mark.index]
        self._run_terms = [mark.term]
        self.commit_index = self.delivered_index = self.applied_index = mark.index
        self.written_index = self.persisted_index = mark.index

    # Reading

    @property
    def first_index(self) -> int:
        """The index of the first entry that is not compacted, even if it does not exist yet."""
        return self.base_index + 1

    def term_at(self, index: int) -> int:
        """Term of the entry at ``index``, or UNKNOWN_TERM where compacted or not there yet."""
        position = index - self.base_index
        if position == 0:
            return self.base_term
        if 0 < position <= len(self._entries):
            return self._entries[position - 1].term
        return UNKNOWN_TERM

    def entry(self, index: int) -> Entry:
        """The entry at ``index``, which must exist and not be compacted."""
        assert self.base_index < index <= self.last_index, index
        return self._entries[index - self.base_index - 1]

    def find_entry(self, index: int) -> Entry | None:
        """The entry at ``index``, or None if the log lacks it. Any thread may call this."""
        position = index - self.base_index - 1
        # A slice cannot raise if another thread compacts the log meanwhile, and the check of the
        # index then detects a wrong entry.
        found = self._entries[position : position + 1]
        return found[0] if found and found[0].index == index else None

    def term_starts(self) -> list[tuple[int, int]]:
        """The first index and the number of each term, beginning with the base.

        A thread that does not own the log may get an inexact list while the log changes.
        """
        return list(zip(self._run_starts.copy(), self._run_terms.copy(), strict=False))

    def slice(self, first: int, last: int, bytes_max: int, entries_max: int) -> tuple[Entry, ...]:
        """Return entries from ``first`` up to ``last``, within both limits, but at least one."""
        assert self.base_index < first <= last <= self.last_index, (first, last)
        position = first - self.base_index - 1
        limit = self._offset(first - 1) + bytes_max
        fits = bisect_right(self._ends, limit, lo=position) - position
        count = max(1, min(fits, entries_max, last - first + 1))
        return tuple(self._entries[position : position + count])

    def bytes_between(self, after: int, last: int) -> int:
        """Bytes of the entries after ``after`` up to and including ``last``."""
        return self._offset(last) - self._offset(after)

    @property
    def byte_count(self) -> int:
        """The total size of the entries in memory."""
        return self._offset(self.last_index) - self._base_offset

    def _offset(self, index: int) -> int:
        """The total bytes of the log up to and including the entry at ``index``."""
        position = index - self.base_index
        return self._ends[position - 1] if position > 0 else self._base_offset

    def find_conflict_by_term(self, index: int, term: int) -> SnapshotMark:
        """Find the last entry at or before ``index`` whose term is at most ``term``.

        If that entry was compacted, the result has the term 0.
        """
        index = min(index, self.last_index)
        if index < self.base_index:
            return SnapshotMark(index, 0)
        run = bisect_right(self._run_terms, term) - 1
        if run < 0:
            return SnapshotMark(max(self.base_index - 1, 0), 0)
        if run + 1 < len(self._run_starts):
            index = min(index, self._run_starts[run + 1] - 1)
        return SnapshotMark(index, self.term_at(index))

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Whether a log with this last entry is at least as up to date as ours (paper, 5.4.1)."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    # The membership

    def _configure(self, configurations: list[Configuration]) -> None:
        """Store the known configurations, and cache the last one, which is in force."""
        self._configurations = configurations
        self.configuration = configurations[-1]
        self.membership = self.configuration.membership

    def configuration_at(self, index: int) -> Configuration:
        """The configuration in force at ``index``, which must not be before ``base_index``."""
        for configuration in reversed(self._configurations):
            if configuration.index <= index:
                return configuration
        raise AssertionError(
            f"the membership at log index {index} is no longer available, because the log is "
            "compacted"
        )

    # Changing

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, the first of which must have the index ``last_index + 1``.

        Raises:
            CodecError: a CONFIG entry holds no membership; nothing was added. (What peers send
                has been checked: ``validation.py``.)
        """
        if not entries:
            return
        assert entries[0].index == self.last_index + 1, entries[0].index
        new_configurations = [
            Configuration(entry.index, Membership.decode(entry.data))
            for entry in entries
            if entry.kind == _CONFIG
        ]
        if new_configurations:
            self._configure(self._configurations + new_configurations)
        total = self._offset(self.last_index)
        ends = self._ends
        last_term = self.last_term
        for entry in entries:
            total += len(entry.data) + ENTRY_OVERHEAD_BYTES
            ends.append(total)
            if entry.term != last_term:
                assert entry.term > last_term, entry.term
                last_term = entry.term
                self._run_starts.append(entry.index)
                self._run_terms.append(last_term)
        self._entries.extend(entries)
        self.last_index = entries[-1].index
        self.last_term = last_term

    def truncate(self, index: int) -> None:
        """Drop the entries from ``index`` on, none of which may be committed."""
        assert self.commit_index < index <= self.last_index, (index, self.commit_index)
        position = index - self.base_index - 1
        del self._entries[position:]
        del self._ends[position:]
        while self._run_starts[-1] >= index:
            self._run_starts.pop()
            self._run_terms.pop()
        self._truncate_configurations(index)
        self.last_index, self.last_term = index - 1, self._run_terms[-1]
        self.written_index = min(self.written_index, index - 1)
        self.persisted_index = min(self.persisted_index, index - 1)

    def _truncate_configurations(self, index: int) -> None:
        if self.configuration.index >= index:
            self._configure([kept for kept in self._configurations if kept.index < index])

    def commit_to(self, index: int) -> None:
        """Raise the commit index; a lower one changes nothing."""
        if index > self.commit_index:
            assert index <= self.last_index, (index, self.last_index)
            self.commit_index = index

    def persisted_to(self, index: int) -> None:
        """Record that everything up to ``index`` is durable."""
        if index > self.persisted_index:
            assert index <= self.written_index, (index, self.written_index)
            self.persisted_index = index

    def applied_to(self, index: int) -> None:
        """Record that the state machine has everything up to ``index``."""
        assert index <= self.delivered_index, (index, self.delivered_index)
        self.applied_index = max(self.applied_index, index)

    def take_unwritten(self) -> tuple[Entry, ...]:
        """Return the entries that still need to be written, and mark them as handed out."""
        if self.written_index == self.last_index:
            return ()
        entries = tuple(self._entries[self.written_index - self.base_index :])
        self.written_index = self.last_index
        return entries

    def take_committed(self, bytes_max: int, unapplied_bytes_max: int) -> tuple[Entry, ...]:
        """Hand out the next batch of committed entries for applying.

        A batch is limited to ``bytes_max``, unless its first entry is larger. It is empty while
        earlier batches have ``unapplied_bytes_max`` or more bytes that are not applied yet.
        """
        end = min(self.commit_index, self.persisted_index)
        first = self.delivered_index + 1
        if first > end:
            return ()
        pending = self.bytes_between(self.applied_index, self.delivered_index)
        if pending and pending >= unapplied_bytes_max:
            return ()
        entries = self.slice(first, end, bytes_max, end - first + 1)
        self.delivered_index = entries[-1].index
        return entries

    def snapshot_saved(self, mark: SnapshotMark, keep_from: int) -> None:
        """A local snapshot is durable: note it and drop entries before ``keep_from``."""
        assert mark.index <= self.applied_index, (mark, self.applied_index)
        if mark.index <= self.snapshot.index:
            return
        assert self.term_at(mark.index) == mark.term, mark
        self.snapshot = mark
        self._compact(min(keep_from, mark.index + 1) - 1)

    def _compact(self, index: int) -> None:
        """Drop the entries up to and including ``index``, which becomes ``base_index``."""
        if index <= self.base_index:
            return
        term = self.term_at(index)
        offset = self._offset(index)
        count = index - self.base_index
        del self._entries[:count]
        del self._ends[:count]
        run = bisect_right(self._run_starts, index) - 1
        del self._run_starts[:run]
        del self._run_terms[:run]
        self._run_starts[0] = index
        while len(self._configurations) > 1 and self._configurations[1].index <= index:
            del self._configurations[0]
        self.base_index = index
        self.base_term = term
        self._base_offset = offset

    def reset(self, mark: SnapshotMark, membership: Membership | None = None) -> None:
        """Empty the log, so that it continues after a newly installed snapshot.

        If the snapshot has no membership, the last committed one stays in force.
        """
        assert mark.index > self.commit_index, (mark, self.commit_index)
        known = self.configuration_at(self.commit_index)
        if membership is None and known.index:
            membership = known.membership
        self._entries = []
        self._ends = []
        self._base_offset = 0
        self._begin_at(mark, membership)
