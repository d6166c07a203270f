"""The on-disk format of the write-ahead log: frames, records, and the spare file.

A *segment* is a file of *frames*. Frames are numbered without gaps, and a segment is named after
its first. A frame is

    magic u32 | body bytes u32 | number 40 bits | unsynced 24 bits
    | crc32 of the body, seeded with the frame before u32 | crc32 of these fields u32 | body

The header has its own checksum, so that a damaged length is not taken for a short file. It also
says how many frames before it were not synced when it was written. A body is a run of *records*:
type u8, length u32, payload.

* An entry record with an index that is there already truncates the log from that index on.
* A reset record (after a snapshot came from the leader) empties the log.
* A committed record says up to which index the log is known to be committed. It speaks only of
  entries that were durable before it was written, so they are in any log that it is found in.
* A floor record says how far the log reached before it lost entries to damage. It accompanies each
  (term, vote) until the log has reached that far again.

The *spare* is a small file beside the segments, with the state that no other server could supply.

For example, the segment ``0000000000000041.wal`` may hold::

  frame 41   HARD_STATE term 3, vote 1
  frame 42   ENTRY 100 | ENTRY 101
  frame 43   COMMITTED 101 | ENTRY 102
"""

import struct
from enum import IntEnum
from typing import NamedTuple

from zlib_ng.zlib_ng import crc32

from rayft.actors.raft.ready import HardState, LogEnd

SPARE = "spare"
# No single frame may be larger: a damaged length must not make recovery read gigabytes.
FRAME_BYTES_MAX = 512 * 2**20

# The layouts of a record's head, and of the payloads.
RECORD = struct.Struct("<BI")  # type, length of the payload
ENTRY = struct.Struct("<QQB")  # index, term, kind; the entry's data follows
PAIR = struct.Struct("<QQ")  # of a hard state, reset or floor record
INDEX = struct.Struct("<Q")  # of a committed record

_MAGIC = b"RFT1"
_HEADER = struct.Struct("<4sIQI")
_CRC = struct.Struct("<I")
HEADER_BYTES = _HEADER.size + _CRC.size
_SPARE = struct.Struct("<8Q")
# A frame's number has 40 bits, enough for three years at 10,000 frames a second. The other 24 bits
# count the frames since the last sync.
_NUMBER_BITS = 40
_UNSYNCED_MAX = 2**24 - 1
# The unit that a disk writes atomically. A part of a sector shorter than ``_ZEROS_MIN`` may
# legitimately be all zeros, because the last bytes of a frame's last record often are.
_SECTOR = 512
_ZEROS_MIN = 8
# Half a sector of zeros. Any sector with at most one nonzero byte contains such a run.
_ZEROS = bytes(_SECTOR // 2)


class RecordType(IntEnum):
    ENTRY = 1
    HARD_STATE = 2
    RESET = 3
    COMMITTED = 4  # since format 3 of the log: see ``formats.py``
    FLOOR = 5  # only in a log that was repaired, which an older version therefore refuses


class Header(NamedTuple):
    """The head of a frame. ``unsynced`` frames before it were not synced when it was written."""

    length: int
    number: int
    unsynced: int
    crc: int

    def encode(self) -> bytes:
        number = self.number | min(self.unsynced, _UNSYNCED_MAX) << _NUMBER_BITS
        return _with_crc(_HEADER.pack(_MAGIC, self.length, number, self.crc))

    @staticmethod
    def at(data: bytes, offset: int) -> Header | None:
        """Parse the frame header at ``offset``, if there is a valid one."""
        head = data[offset : offset + HEADER_BYTES]
        if len(head) < HEADER_BYTES or head != _with_crc(head[: _HEADER.size]):
            return None
        magic, length, number, crc = _HEADER.unpack_from(head)
        if magic != _MAGIC or length > FRAME_BYTES_MAX:
            return None
        return Header(length, number & (1 << _NUMBER_BITS) - 1, number >> _NUMBER_BITS, crc)

    @staticmethod
    def unchecked_crc(data: bytes, offset: int) -> int:
        """Read the body's checksum from a damaged header. That field may still be intact."""
        end = offset + _HEADER.size
        return int.from_bytes(data[end - _CRC.size : end], "little")


class WalPosition(NamedTuple):
    """A place in the log: the number in a segment's name, and a byte of that segment."""

    segment: int
    offset: int


class Spare(NamedTuple):
    """A second copy of the term, the vote and the floor (the log's end before it lost entries).

    ``synced`` is a durable position in the log, and ``end`` the last entry at that position.
    """

    hard_state: HardState
    floor: LogEnd
    synced: WalPosition
    end: LogEnd

    def encode(self) -> bytes:
        return _with_crc(_SPARE.pack(*self.hard_state, *self.floor, *self.synced, *self.end))

    @staticmethod
    def decode(data: bytes) -> Spare | None:
        """Decode the contents of the spare file; None if they are damaged."""
        if len(data) < _SPARE.size or data != _with_crc(data[: _SPARE.size]):
            return None
        state, floor, synced, end = PAIR.iter_unpack(data[: _SPARE.size])
        return Spare(HardState(*state), LogEnd(*floor), WalPosition(*synced), LogEnd(*end))


def segment_name(first_frame: int) -> str:
    """The name of the file that begins with this frame."""
    return f"{first_frame:016d}.wal"


def pair_record(kind: RecordType, pair: tuple[int, int]) -> bytes:
    """A record whose payload is two numbers."""
    return RECORD.pack(kind, PAIR.size) + PAIR.pack(*pair)


def find_header(data: bytes, start: int) -> tuple[int, Header] | None:
    """Return (offset, header) of the next valid frame header from ``start`` on, or None."""
    offset = data.find(_MAGIC, start)
    while offset != -1:
        if (header := Header.at(data, offset)) is not None:
            return offset, header
        offset = data.find(_MAGIC, offset + 1)
    return None


def has_blank_sector(data: bytes, start: int, end: int) -> bool:
    """Whether any disk sector's part of ``data[start:end]`` is all zeros, as if never written."""
    position = start
    while position < end:
        stop = min((position // _SECTOR + 1) * _SECTOR, end)
        if (position == start or stop - position >= _ZEROS_MIN) and not any(data[position:stop]):
            return True
        position = stop
    return False


def may_look_torn(body: bytes, end: int) -> bool:
    """Whether a frame has an all-zero sector, or would have one if a single byte were damaged.

    Recovery could mistake such a frame for a torn write. ``end`` is its end offset in the file.
    """
    in_last_sector = end % _SECTOR
    if in_last_sector >= _ZEROS_MIN and body.count(0, -in_last_sector) >= in_last_sector - 1:
        return True
    return _ZEROS in body


def _with_crc(data: bytes) -> bytes:
    return data + _CRC.pack(crc32(data))
