"""The write-ahead log: entries and the (term, vote) record, in segments of checksummed frames.

``wal_format.py`` defines the encoding, and ``wal_reader.py`` recovers a torn or damaged log.

One ``append`` is one frame, whatever number of records it holds (only a very large one is several):
term, vote and entries that belong together become durable together. ``sync`` makes all frames so
far durable, which lets many appends share one sync. A frame with a sector of zeros would pass for
torn if it were damaged later. So ``sync`` adds an empty frame after such a frame, as proof that it
was synced.

Data that was read may exist only in the page cache: a process may have been killed before its sync,
or a failed sync may have marked lost pages as clean. So opening the log rewrites and syncs the last
segment before anybody relies on it. All other segments were synced before that one was begun. A
damaged log is replaced by one new segment.

A segment is removed when a later one exists and all its entries lie below the compaction point;
each segment therefore begins with the newest (term, vote), and one that a crash left empty is given
it when the log is opened. The *spare*, a small file beside the segments, gets each new (term, vote)
before the log does. After a compaction and at the close, it also learns where the log ends.

A *torn* frame is one that a crash has left half written. The *floor* is where the log ended before
it lost entries to damage.

A typical use is::

  wal = WriteAheadLog(disk)
  recovered = wal.open()                 # the term, vote and entries that are on disk
  wal.append(HardState(3, 1), entries)   # one frame
  wal.sync()                             # only now may they be acknowledged
  wal.compact(keep_from=4000)            # after a snapshot
"""

from collections.abc import Sequence
from contextlib import suppress

from zlib_ng.zlib_ng import crc32

from rayft.actors.base.errors import DAMAGED, DirectoryRefused, DiskFailure
from rayft.actors.database.storage.disk import AppendFile, Disk
from rayft.actors.database.storage.wal_format import (
    ENTRY,
    FRAME_BYTES_MAX,
    INDEX,
    RECORD,
    SPARE,
    Header,
    RecordType,
    Spare,
    WalPosition,
    may_look_torn,
    pair_record,
    segment_name,
)
from rayft.actors.database.storage.wal_reader import Recovered, StoredLog, WalSegment
from rayft.actors.raft.messages import Entry
from rayft.actors.raft.ready import NO_END, HardState, LogEnd, SnapshotMark

__all__ = ["SEGMENT_BYTES_MAX", "Recovered", "WriteAheadLog"]

# The size at which a new segment is begun, as in etcd. Smaller segments free disk space sooner.
SEGMENT_BYTES_MAX = 64 * 2**20
# The size at which an append is split into frames, since assembling a frame blocks other threads.
APPEND_BYTES = 8 * 2**20
# A longer frame body is written apart from its header, because joining the two would cost more than
# a second system call.
_COPIED_BYTES_MAX = 2**20
# Damaged segments are kept under this suffix, until the log has grown back to its former end.
_DAMAGED_SUFFIX = ".damaged"
_NO_SNAPSHOT = SnapshotMark(0, 0)
_ENTRY_TYPE = int(RecordType.ENTRY)
_COMMITTED_TYPE = int(RecordType.COMMITTED)


class WriteAheadLog:
    """Appends to, syncs and compacts the write-ahead log. One thread at a time may use it.

    Raises:
        DirectoryRefused: the log on disk cannot be used.
        DiskFailure: a write or sync failed; the process must end.
    """

    def __init__(self, disk: Disk, directory: str = "raft") -> None:
        self._disk = disk
        self._directory = directory
        self._segments: list[WalSegment] = []
        self._file: AppendFile | None = None
        # The number of the last frame that was written.
        self._frame_number = 0
        self._unsynced_frames = 0  # frames since the last sync
        self._may_look_torn = False  # whether an unsynced frame could be mistaken for torn
        self._crc = 0  # the last frame's checksum, which seeds that of the next
        self._hard_state = HardState(0, 0)
        self._committed = 0
        # Whether the commit index has yet to be written to a frame.
        self._has_unwritten_commit = False
        # Where the log ended before it lost entries; cleared once the durable log is that long
        # again.
        self._floor = NO_END
        self._end = NO_END
        # The file position up to which the log is durable, and the last entry at that position.
        self._synced = WalPosition(0, 0), NO_END
        self._spare: Spare | None = None  # the current contents of the spare file

    def read(self) -> StoredLog:
        """Read the whole log from disk. ``resume`` must be called before anything is appended."""
        self._disk.make_directory(self._directory)
        return StoredLog(self._disk, self._directory)

    def resume(self, stored: StoredLog, recovered: Recovered) -> None:
        """Make what was salvaged of a stored log durable, and get ready to append to it."""
        self._hard_state = recovered.hard_state
        self._floor = recovered.floor
        self._committed = recovered.committed
        self._end = stored.end or NO_END
        self._frame_number = stored.number
        self._crc = stored.crc
        self._spare = stored.spare
        if recovered.damage:
            self._replace_damaged_segments(stored.segments, recovered)
        elif stored.segments:
            self._segments = stored.segments
            self._disk.replace(self._path(self._segments[-1]), stored.sound)
            self._reopen_segment()
        else:
            self._begin_segment()
        self._note_synced()
        self._write_spare()

    def open(self, snapshot: SnapshotMark | None = None) -> Recovered:
        """Read and resume a log. Raise if it lost its vote, or entries that ``snapshot`` lacks."""
        stored = self.read()
        if snapshot is None:  # assume a snapshot just before the log's first entry
            first = stored.entries[0].index if stored.entries and not stored.damage else 1
            snapshot = SnapshotMark(first - 1, 0)
        recovered = stored.salvage(snapshot)
        if recovered.has_lost_entries or recovered.has_lost_vote:
            raise DirectoryRefused(f"{recovered.damage}. {DAMAGED}")
        self.resume(stored, recovered)
        return recovered

    @classmethod
    def stored_entries(cls, disk: Disk) -> list[Entry]:
        """Read the entries after the last damaged frame. Another thread may be writing the log.

        Raises ``FileNotFoundError`` if a segment is removed meanwhile.
        """
        return StoredLog(disk, "raft").entries

    def follow(self, snapshot: SnapshotMark, recovered: Recovered) -> None:
        """Ensure that the log continues after ``snapshot``, from which the server starts.

        A snapshot from the leader becomes durable before the log's reset record does. After a crash
        in between, the stored entries end before the snapshot or contradict it, and
        ``Restored.from_disk`` discards them. So the reset record is written now. Otherwise the next
        start would discard newly appended entries together with the stale ones.
        """
        entries = recovered.entries
        if not entries:
            return
        position = snapshot.index - entries[0].index
        # No reset is needed if the log starts right after the snapshot (``position`` is -1), or
        # contains the snapshot's last entry.
        if position == -1 or (
            0 <= position < len(entries) and entries[position].term == snapshot.term
        ):
            return
        self.append(None, (), snapshot)
        self.sync()

    def note_committed(self, index: int) -> bool:
        """Queue the commit index for the next frame. Entries up to ``index`` must be durable.

        Returns whether the commit index has yet to be written to a frame.
        """
        if index > self._committed:
            self._committed = index
            self._has_unwritten_commit = True
        return self._has_unwritten_commit

    def append(
        self,
        hard_state: HardState | None,
        entries: Sequence[Entry],
        reset: SnapshotMark | None = None,
    ) -> None:
        """Write one frame: ``reset`` first, then the rest. Not durable before ``sync``.

        ``reset`` marks a durable snapshot that replaces all entries. Entries of more than
        ``APPEND_BYTES`` are split over several frames, and the first frame holds all other records.
        So a crash may leave only a prefix of a large append, as with several small ones.
        """
        parts: list[bytes] = []
        if self._has_unwritten_commit:
            parts.append(RECORD.pack(_COMMITTED_TYPE, INDEX.size) + INDEX.pack(self._committed))
            self._has_unwritten_commit = False
        if reset is not None:
            parts.append(pair_record(RecordType.RESET, reset))
            self._end = LogEnd(reset.term, reset.index)
        if hard_state is not None:
            self._hard_state = hard_state
            self._write_spare()
            parts.append(self._term_and_vote_records())
        size = 0
        for entry in entries:
            if size >= APPEND_BYTES:
                self._write_frame(b"".join(parts))
                parts = []
                size = 0
            parts.append(RECORD.pack(_ENTRY_TYPE, ENTRY.size + len(entry.data)))
            parts.append(ENTRY.pack(entry.index, entry.term, entry.kind))
            parts.append(entry.data)
            size += len(entry.data)
        if entries:
            self._segments[-1].last_index = entries[-1].index
            self._end = LogEnd(entries[-1].term, entries[-1].index)
        self._write_frame(b"".join(parts))

    def sync(self) -> None:
        """Make every frame so far durable; begin a new segment if this one is full."""
        assert self._file is not None
        self._file.sync()
        self._unsynced_frames = 0
        if self._may_look_torn:
            self._write_frame(b"")
            self._file.sync()
        self._note_synced()
        if self._synced[0].offset >= SEGMENT_BYTES_MAX:
            self._begin_segment()

    def compact(self, keep_from: int) -> None:
        """Remove segments that hold only entries below ``keep_from``.

        Another segment is begun, so that the next compaction can remove the one that is open now:
        what stays on the disk is bounded by the distance of two snapshots, not by the segment size.
        """
        if self._segments[-1].last_index:
            self._begin_segment()
        while len(self._segments) > 1 and self._segments[0].last_index < keep_from:
            self._disk.remove(self._path(self._segments.pop(0)))
        if self._floor == NO_END:
            for name in self._disk.names(self._directory):
                if name.endswith(_DAMAGED_SUFFIX):
                    self._disk.remove(f"{self._directory}/{name}")
        self._write_spare()

    def close(self) -> None:
        if self._file is not None:
            file = self._file
            self._file = None
            file.close()
            # If this fails, the existing spare file is still valid.
            with suppress(DiskFailure, OSError):
                # The directory may have been replaced by that of another database.
                if self._disk.size(self._path(self._segments[-1])) == file.size():
                    self._write_spare()

    def _path(self, segment: WalSegment) -> str:
        return f"{self._directory}/{segment_name(segment.first)}"

    def _term_and_vote_records(self) -> bytes:
        """Encode the term and vote, and the log's former end while lost entries are missing."""
        floor = pair_record(RecordType.FLOOR, self._floor) if self._floor != NO_END else b""
        return pair_record(RecordType.HARD_STATE, self._hard_state) + floor

    def _write_frame(self, body: bytes) -> None:
        """Append one frame with the next number and the chained checksum. It is not synced."""
        assert self._file is not None
        assert len(body) <= FRAME_BYTES_MAX
        self._frame_number += 1
        self._crc = crc32(body, self._crc)
        header = Header(len(body), self._frame_number, self._unsynced_frames, self._crc).encode()
        self._unsynced_frames += 1
        for piece in (header + body,) if len(body) < _COPIED_BYTES_MAX else (header, body):
            self._file.write(piece)
        self._may_look_torn = self._may_look_torn or may_look_torn(body, self._file.size())

    def _note_synced(self) -> None:
        """Record that the log is durable up to its present end."""
        assert self._file is not None
        self._unsynced_frames = 0
        self._may_look_torn = False
        self._synced = WalPosition(self._segments[-1].first, self._file.size()), self._end
        if self._end >= self._floor:
            self._floor = NO_END

    def _write_spare(self) -> None:
        """Durably rewrite the spare file, if its contents have changed."""
        spare = Spare(self._hard_state, self._floor, *self._synced)
        if spare != self._spare:
            self._disk.replace(f"{self._directory}/{SPARE}", spare.encode())
            self._spare = spare

    def _begin_segment(self) -> None:
        if self._file is not None:
            self._file.sync()
            self._file.close()
        self._segments.append(WalSegment(self._frame_number + 1))
        self._reopen_segment()

    def _reopen_segment(self) -> None:
        self._file = self._disk.append(self._path(self._segments[-1]))
        # The segment is new, or a crash came before its first frame was durable.
        if not self._file.size():
            # The checksum chain restarts, so that a segment can be read alone.
            self._crc = self._unsynced_frames = 0
            self._write_frame(self._term_and_vote_records())
            self._file.sync()
            self._note_synced()

    def _replace_damaged_segments(
        self, old_segments: Sequence[WalSegment], recovered: Recovered
    ) -> None:
        """Replace all segments by one with the recovered entries, atomically renamed into place.

        If a crash leaves the old segments, the new one is read last, and its reset record voids
        them.
        """
        used_numbers = [segment.first for segment in old_segments] + [
            self._spare.synced[0] if self._spare else 0
        ]
        self._frame_number = max(self._frame_number, *used_numbers) + 1
        self._crc = 0
        self._segments = [WalSegment(self._frame_number + 1)]
        path = self._path(self._segments[0])
        temporary = f"{self._directory}/repaired.tmp"
        self._disk.remove(temporary)
        self._file = self._disk.append(temporary)
        self._write_frame(self._term_and_vote_records())
        self._has_unwritten_commit = self._committed > 0
        self.append(None, recovered.entries, _NO_SNAPSHOT)
        self._file.sync()
        self._file.close()
        self._disk.rename(temporary, path)
        self._reopen_segment()
        self._note_synced()
        self._write_spare()
        for name in map(self._path, old_segments):
            if recovered.has_lost_entries:
                self._disk.rename(name, name + _DAMAGED_SUFFIX)
            else:
                self._disk.remove(name)
