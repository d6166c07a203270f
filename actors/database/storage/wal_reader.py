"""Reads a write-ahead log, and decides what a server may still rely on if it is damaged.

An invalid frame is *torn* if a crash can explain it: it stands in the last segment, the file ends
in it or a disk sector of it holds nothing but zeros, and neither a later frame nor the spare says
that it had been synced. Then neither it nor any later frame was acknowledged, and the log is cut
there. (The sectors of several unsynced frames reach the disk in any order.)

Every other bad or missing frame is *damage*, and reading continues after it. Damage divides the
entries into *runs*. The first run is the log as it once was, and the last run is the log's true
end. ``salvage`` keeps the one that goes on from the snapshot. If that is not the whole log, entries
are lost that the server may have acknowledged. It then gets

* a *floor*: where its log ended, or else the end of its term. It votes as if its log still reached
  that far (``raft/election.py``);
* the next term, which deposes a leader that still counts on the lost entries.

A *frame* is one checksummed append, and a *segment* a file of frames (``wal_format.py``). The
*spare* is a small file with a second copy of the term and vote, and with a position up to which the
log was synced.

For example, the log had the entries 1 to 9, and the frame with entry 5 is damaged. The runs are 1
to 4 and 6 to 9. With a snapshot at index 7, the last run is kept and nothing is lost. With a
snapshot at index 2, the first run is kept, and the floor is entry 9.
"""

import struct
from contextlib import suppress

from msgspec import Struct, field
from zlib_ng.zlib_ng import crc32

from rayft.actors.base.errors import DAMAGED, DirectoryRefused
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.wal_format import (
    ENTRY,
    HEADER_BYTES,
    INDEX,
    PAIR,
    RECORD,
    SPARE,
    Header,
    RecordType,
    Spare,
    WalPosition,
    find_header,
    has_blank_sector,
    segment_name,
)
from rayft.actors.raft.membership import Membership
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import NO_END, HardState, LogEnd, SnapshotMark

# A shorter frame body holds at most a commit index, so losing it breaks no promise to other
# servers.
_PROMISE_BYTES_MIN = RECORD.size + PAIR.size
_LAST_INDEX = 2**64 - 1


class Recovered(Struct):
    """The state recovered from the log. The module's docstring explains the fields on damage."""

    hard_state: HardState = field(default_factory=lambda: HardState(0, 0))
    # The snapshot named by the newest reset record.
    reset: SnapshotMark = field(default_factory=lambda: SnapshotMark(0, 0))
    entries: list[Entry] = field(default_factory=list)
    committed: int = 0  # everything up to this index is committed, and maybe more
    torn_bytes: int = 0  # the bytes of a torn write that were cut off the last segment
    floor: LogEnd = NO_END
    damage: str = ""  # a description of the first damage found
    has_lost_entries: bool = False
    has_lost_vote: bool = False  # ``hard_state`` may be older than what the server has promised


class WalSegment(Struct):
    """A file of the log: the number of its first frame, and the index of its last entry."""

    first: int
    last_index: int = 0


class _EntryRun(Struct):
    entries: list[Entry] = field(default_factory=list)
    end: LogEnd | None = None  # None until a record says where the log ends
    committed: int = 0


class StoredLog:
    """The readable contents of a log. Reading changes no file.

    Raises:
        DirectoryRefused: the log was written by a newer version, or contradicts itself.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self.segments: list[WalSegment] = []
        self.sound = b""  # the last segment without its torn end
        self.number = self.crc = 0  # the number and checksum of the last frame
        self.damage = ""
        self.membership: Membership | None = None  # from the newest readable entry
        self.spare: Spare | None = None
        self._directory = directory
        self._recovered = Recovered()
        # The runs of entries before the first damage and after the last. Without damage they are
        # one.
        self._first_run = self._last_run = _EntryRun(end=NO_END)
        self._damaged_to = WalPosition(0, 0)
        self._knows_vote = True
        with suppress(FileNotFoundError):
            self.spare = Spare.decode(disk.read(f"{directory}/{SPARE}"))
        self._synced = self.spare.synced if self.spare else WalPosition(0, 0)
        names = [name for name in disk.names(directory) if name.endswith(".wal")]
        for name in names:
            self._begin_segment(name)
            self._read_segment(disk.read(f"{directory}/{name}"), last=name == names[-1])
        self._check_end()

    @property
    def entries(self) -> list[Entry]:
        """The entries after the last damaged frame."""
        return self._last_run.entries

    @property
    def end(self) -> LogEnd | None:
        """The last entry that was written to the log; None if the damage hides it."""
        if self._last_run.end is None and self.spare and self._damaged_to <= self._synced:
            return self.spare.end
        return self._last_run.end

    # --- recovery -----------------------------------------------------------------

    def salvage(self, snapshot: SnapshotMark) -> Recovered:
        """Recover the usable state for a server that starts from ``snapshot``."""
        recovered = self._recovered
        end = self.end
        spare = self.spare
        recovered.entries = self._last_run.entries
        recovered.committed = self._last_run.committed
        if not self.damage and (
            not recovered.entries or self._continues_snapshot(self._first_run, snapshot)
        ):
            return recovered
        recovered.damage = (
            self.damage or f"the log lacks the entries before {recovered.entries[0].index}"
        )
        runs = (
            run
            for run in (self._last_run, self._first_run)
            if self._continues_snapshot(run, snapshot)
        )
        kept_run = next(runs, _EntryRun())
        recovered.entries = kept_run.entries
        recovered.committed = kept_run.committed
        # The spare file is written before the log, so its term and vote are the newest.
        if spare is not None and spare.hard_state >= recovered.hard_state:
            recovered.hard_state = spare.hard_state
            recovered.floor = max(recovered.floor, spare.floor)
        elif not self._knows_vote:
            recovered.has_lost_vote = True
            lowest_possible = HardState(max(snapshot.term, (end or NO_END).term), 0)
            recovered.hard_state = max(recovered.hard_state, lowest_possible)
        # Entries are lost if the log's end is unknown, or lies beyond both the snapshot and the
        # run.
        if end is None or (end != kept_run.end and end.index > snapshot.index):
            term = recovered.hard_state.term
            recovered.has_lost_entries = True
            recovered.floor = max(recovered.floor, end or LogEnd(term, _LAST_INDEX))
            recovered.hard_state = HardState(term + 1, 0)
        return recovered

    def _continues_snapshot(self, run: _EntryRun, snapshot: SnapshotMark) -> bool:
        """Whether the entries of ``run`` continue from ``snapshot`` without a gap."""
        if not run.entries or run.entries[0].index > snapshot.index + 1:
            return False
        first = run.entries[0]
        if run is self._first_run or first.index <= snapshot.index:
            return True
        # The run starts right after the snapshot, but the entry before the run is lost, and may
        # have contradicted the snapshot. An equal term or a sufficient commit index rules that out.
        return first.term == snapshot.term or run.committed >= snapshot.index

    # ----------------------------------------------------------------- segments and frames

    def _begin_segment(self, name: str) -> None:
        first = int(name[:-4]) if name[:-4].isdecimal() else 0
        if first < 1 or name != segment_name(first):
            raise DirectoryRefused(f"{self._directory}/{name} is not a log segment. Move it away.")
        if self.segments and first != self.number + 1:
            self._note_lost_frames(
                f"frames before the log segment {name} are missing", WalPosition(first, 0)
            )
        self.segments.append(WalSegment(first))
        self.number = first - 1
        self.crc = 0

    def _read_segment(self, data: bytes, *, last: bool) -> None:
        offset = 0
        first = self.segments[-1].first
        while offset < len(data):
            header = Header.at(data, offset)
            if header is not None and header.number == self.number + 1:
                body = data[offset + HEADER_BYTES : offset + HEADER_BYTES + header.length]
                if len(body) == header.length and crc32(body, self.crc) == header.crc:
                    self.number = header.number
                    self.crc = header.crc
                    self._read_records(body)
                    offset += HEADER_BYTES + header.length
                    continue
            if last and (first, offset) >= self._synced and self._is_torn(data, offset):
                self._recovered.torn_bytes = len(data) - offset
                break
            offset = self._skip_damage(data, offset)
        self.sound = data[:offset]

    def _is_torn(self, data: bytes, offset: int) -> bool:
        """Whether a crash can have left the bad frame at ``offset``, and it was never synced."""
        header = Header.at(data, offset)
        if header is not None and header.number != self.number + 1:
            return False
        # Skip the body of a valid header: it holds client data, which may look like a header.
        end = offset + 1 if header is None else offset + HEADER_BYTES + header.length
        # Each later header says how many frames before it were unsynced. If the bad frame is older
        # than those, it had been synced, and so is damaged.
        next_frame = first_next_frame = find_header(data, end)
        while next_frame is not None:
            start, later = next_frame
            if self.number + 1 < later.number - later.unsynced:
                return False
            next_frame = find_header(data, start + HEADER_BYTES + later.length)
        if header is None:
            if len(data) - offset < HEADER_BYTES:
                return True
            end = len(data) if first_next_frame is None else first_next_frame[0]
        return end > len(data) or has_blank_sector(data, offset, end)

    def _skip_damage(self, data: bytes, offset: int) -> int:
        """Note the damage at ``offset``, and return where the next frame begins."""
        header = Header.at(data, offset)
        first_frame = self.segments[-1].first
        # Only the body is damaged, so the header says where the frame ends.
        if header is not None and header.number > self.number:
            end = min(offset + HEADER_BYTES + header.length, len(data))
            length = header.length
            number = header.number
            self.crc = header.crc
        else:
            next_frame = find_header(data, offset + 1)
            # An old frame number means client data that only looks like a header.
            while next_frame is not None and next_frame[1].number <= self.number:
                next_frame = find_header(data, next_frame[0] + 1)
            if next_frame:
                end, next_header = next_frame
                number = next_header.number - 1
            else:
                end = len(data)
                number = 0
            length = end - offset - HEADER_BYTES
            number = max(number, self.number + 1)
            self.crc = Header.unchecked_crc(data, offset)
        path = f"{self._directory}/{segment_name(first_frame)}"
        description = f"the log segment {path} is damaged at byte {offset}"
        if number == self.number + 1 and 0 <= length < _PROMISE_BYTES_MIN:
            self.damage = self.damage or description
        else:
            self._note_lost_frames(description, WalPosition(first_frame, end))
        self.number = number
        return end

    def _check_end(self) -> None:
        """Notice frames that are missing at the log's end, as far as that is possible."""
        first = self.segments[-1].first if self.segments else 0
        # If the only segment is empty and is not the log's first, it has lost frames: compaction
        # syncs a new segment's first frame before it removes the older segments.
        is_emptied = len(self.segments) == 1 and first > 1 and not self.sound
        if is_emptied or (first, len(self.sound)) < self._synced:
            self._note_lost_frames("the end of the log is missing", WalPosition(_LAST_INDEX, 0))

    def _note_lost_frames(self, what: str, up_to: WalPosition) -> None:
        """Record unreadable frames that end at ``up_to``, and start a new run of entries."""
        self.damage = self.damage or what
        self._last_run = _EntryRun(committed=self._last_run.committed)
        self._damaged_to = up_to
        self._knows_vote = False

    # ----------------------------------------------------------------- records

    def _read_records(self, body: bytes) -> None:
        offset = 0
        while offset < len(body):
            kind, length = RECORD.unpack_from(body, offset)
            offset += RECORD.size
            try:
                self._take_record(kind, body[offset : offset + length])
            except (struct.error, ValueError) as error:
                raise DirectoryRefused(
                    f"{self._directory}/{segment_name(self.segments[-1].first)} holds a record of "
                    f"type {kind} that this version does not know ({error}). It was written by a "
                    "newer version: start that one."
                ) from error
            offset += length

    def _take_record(self, kind: int, payload: bytes) -> None:
        recovered = self._recovered
        run = self._last_run
        if kind == RecordType.ENTRY:
            index, term, entry_kind = ENTRY.unpack_from(payload)
            _append_entry(
                run.entries, Entry(index, term, EntryKind(entry_kind), payload[ENTRY.size :])
            )
            self.segments[-1].last_index = index
            run.end = LogEnd(term, index)
            if entry_kind == EntryKind.CONFIG:
                self.membership = Membership.decode(run.entries[-1].data)
        elif kind == RecordType.COMMITTED:
            (run.committed,) = INDEX.unpack(payload)
        elif kind == RecordType.HARD_STATE:
            recovered.hard_state = HardState(*PAIR.unpack(payload))
            self._knows_vote = True
        elif kind == RecordType.RESET:
            recovered.reset = SnapshotMark(*PAIR.unpack(payload))
            run.entries.clear()
            run.end = LogEnd(recovered.reset.term, recovered.reset.index)
            self._first_run = run  # nothing before a reset counts
        elif kind == RecordType.FLOOR:
            recovered.floor = max(recovered.floor, LogEnd(*PAIR.unpack(payload)))
        else:
            raise ValueError("unknown record type")


def _append_entry(entries: list[Entry], entry: Entry) -> None:
    """Append an entry. One with an index that is there already truncates the list first."""
    if entries and entry.index <= entries[-1].index:
        del entries[max(0, entry.index - entries[0].index) :]
    if entries and entry.index != entries[-1].index + 1:
        raise DirectoryRefused(
            f"the log jumps from entry {entries[-1].index} to entry {entry.index}: it is damaged. "
            + DAMAGED
        )
    entries.append(entry)
