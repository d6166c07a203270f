"""The change log: committed transactions with their before-images, for change data capture.

It is a part of the root, like the graph itself. So it is the same on all servers, a snapshot holds
it, and a reader sees exactly the changes that led to the graph that it reads. Transactions are
numbered without gaps. Each is stored as its encoded write set, whose ``capture`` holds the
before-images (``change_capture.py``).

A log is never changed in place: ``appended`` gives another one that shares nearly all of it. The
newest transactions are kept as they are, the older ones compressed in segments. When there are too
many bytes, the oldest segment is dropped, which happens at the same transaction on every server.

A position is a transaction number and the name of a *timeline*. A new timeline begins when a copy
of the database diverges from its source. So a position that another copy has issued since then is
not mistaken for a position in this log.

A *root* is one version of the graph, a *write set* is a transaction's list of changes, and a
*before-image* is an entity as it was before the transaction. In a log whose ``next`` is 131, the
``segments`` could have the transactions 1 to 64 and 65 to 128, and ``newest`` 129 and 130.
"""

import struct
from bisect import bisect_right
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

import zstandard
from msgspec import Struct
from msgspec.structs import replace

from rayft.graph.errors import CorruptionError
from rayft.graph.limits import CHANGE_LOG_BYTES_MAX
from rayft.graph.storage.base.blocks import Block
from rayft.graph.storage.base.value_codec import decode_value, encode_value
from rayft.graph.storage.write_set_codec import encode

if TYPE_CHECKING:
    from rayft.graph.storage.write_set import WriteSet


OFF = "OFF"
FULL = "FULL"
MODES = (OFF, "DIFF", FULL)

# The newest transactions become a segment when they reach this count or this size in bytes.
_SEGMENT_COUNT = 64
_SEGMENT_BYTES = 1024 * 1024
_TIMELINES_MAX = 32
_LENGTH = struct.Struct("<I")


class ChangeSegment:
    """A compressed batch of ``count`` consecutive transactions, starting with number ``first``.

    ``size`` is the uncompressed size in bytes. The data is in memory (``held``) or in ``block``.
    """

    __slots__ = ("block", "count", "first", "held", "size")

    def __init__(self, first: int, count: int, size: int, packed: bytes | Block) -> None:
        self.first = first
        self.count = count
        self.size = size
        self.block = packed if isinstance(packed, Block) else None
        self.held = None if isinstance(packed, Block) else packed

    @property
    def packed(self) -> bytes:
        """The compressed transactions. Raises ``CorruptionError``."""
        held = self.held
        if held is not None:
            return held
        assert self.block is not None
        return self.block.read().tobytes()

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, ChangeSegment)
            and (self.first, self.count, self.size) == (other.first, other.count, other.size)
            and self.packed == other.packed
        )

    def __hash__(self) -> int:
        return hash((self.first, self.count, self.size))

    @staticmethod
    def of(first: int, transactions: tuple[bytes, ...]) -> ChangeSegment:
        raw = b"".join([part for data in transactions for part in (_LENGTH.pack(len(data)), data)])
        packed = zstandard.ZstdCompressor(level=1).compress(raw)
        return ChangeSegment(first, len(transactions), len(raw), packed)

    def transactions(self) -> list[bytes]:
        """Decompress the segment's transactions. Raises ``CorruptionError``."""
        try:
            raw = zstandard.ZstdDecompressor().decompress(self.packed)
        except zstandard.ZstdError as error:
            raise CorruptionError(f"a segment of the change log is damaged: {error}") from error
        transactions = []
        position = 0
        while position < len(raw):
            (length,) = _LENGTH.unpack_from(raw, position)
            position += _LENGTH.size + length
            transactions.append(raw[position - length : position])
        if len(transactions) != self.count or position != len(raw):
            raise CorruptionError("a segment of the change log is damaged: it is truncated")
        return transactions


@dataclass(frozen=True, slots=True)
class LogSettings:
    """New settings for the change log, as an entry of the Raft log carries them.

    ``following`` is the address of the source database if this one is to be its standby.
    ``timeline`` is a random number below 2**32, which names a new timeline if one begins.
    """

    mode: str
    following: str
    timeline: int

    def encode(self) -> bytes:
        return encode_value([self.mode, self.following, self.timeline])

    @staticmethod
    def decode(data: bytes) -> LogSettings:
        """Decode the settings of a change log. Raises ``CorruptionError``."""
        mode, following, timeline = decode_value(data)
        if mode not in MODES or type(following) is not str or type(timeline) is not int:
            raise CorruptionError("the settings of the change log are damaged")
        return LogSettings(mode, following, timeline)


class ChangeLog(Struct, frozen=True):
    """An immutable log of captured transactions. ``next`` is the next transaction's number."""

    mode: str = OFF
    following: str = ""
    next: int = 1
    timelines: tuple[tuple[int, int], ...] = ()  # (first number, name), ascending
    segments: tuple[ChangeSegment, ...] = ()
    newest: tuple[bytes, ...] = ()
    # The rules for the date-times without offsets (``zone_codec``) before the number ``old_end``.
    zone_rules: tuple[tuple[str, bytes], ...] = ()
    old_end: int = 0

    @property
    def first(self) -> int:
        """The number of the oldest retained transaction, or ``next`` if the log is empty."""
        return self.segments[0].first if self.segments else self.next - len(self.newest)

    @property
    def size(self) -> int:
        """Bytes of all transactions, uncompressed."""
        return sum([s.size for s in self.segments]) + sum(map(len, self.newest))

    def appended(self, transaction: bytes) -> ChangeLog:
        """Return a copy of the log with one more transaction."""
        newest = (*self.newest, transaction)
        next_number = self.next + 1
        if len(newest) < _SEGMENT_COUNT and sum(map(len, newest)) < _SEGMENT_BYTES:
            return replace(self, next=next_number, newest=newest)
        segments = (*self.segments, ChangeSegment.of(next_number - len(newest), newest))
        size = sum([segment.size for segment in segments])
        dropped = 0
        while size > CHANGE_LOG_BYTES_MAX and dropped < len(segments) - 1:
            size -= segments[dropped].size
            dropped += 1
        log = replace(self, next=next_number, segments=segments[dropped:], newest=())
        return log if log.first < log.old_end else replace(log, zone_rules=(), old_end=0)

    def applied(self, write_set: WriteSet, encoded: bytes) -> ChangeLog:
        """Return the log as it is after a write set, whose bytes are ``encoded``, was applied."""
        if write_set.log_settings:
            return self.set(LogSettings.decode(write_set.log_settings))
        if not write_set.capture:
            return self
        if not write_set.projections:
            return self.appended(encoded)
        # Omit projections: they do not change the graph, and a standby has its own.
        rest = write_set.copy()
        rest.projections = ()
        return self if rest.empty else self.appended(encode(rest))

    def set(self, settings: LogSettings) -> ChangeLog:
        """Return the log with new settings. Switching it off drops its transactions."""
        changed = replace(self, mode=settings.mode, following=settings.following)
        # Switching the log on or off leaves a gap, so earlier positions become invalid.
        if OFF in (self.mode, settings.mode) and self.mode != settings.mode:
            changed = changed.interrupted()
        # A timeline begins when the log is switched on, and when a standby stops following.
        if (self.mode == OFF and settings.mode != OFF) or (
            self.following and not settings.following
        ):
            changed = changed.with_timeline(settings.timeline)
        return changed

    def with_zone_rules(self, rules: Mapping[str, bytes]) -> ChangeLog:
        """Return the log with rules for its present transactions. Earlier rules stay in force."""
        if not rules or self.first == self.next:
            return self
        merged = {**rules, **dict(self.zone_rules)}
        return replace(self, zone_rules=tuple(sorted(merged.items())), old_end=self.next)

    def interrupted(self) -> ChangeLog:
        """Return the log after uncaptured changes, which invalidate all earlier positions."""
        return ChangeLog(self.mode, self.following, self.next + 1, self.timelines)

    def with_timeline(self, name: int) -> ChangeLog:
        """Return the log with a new timeline, for a copy of the database that diverges."""
        if self.mode == OFF:
            return self  # a disabled log has no valid positions
        return replace(self, timelines=(*self.timelines, (self.next, name))[-_TIMELINES_MAX:])

    def restored(self, copy: ChangeLog) -> ChangeLog:
        """Return the log after a restore from a backup whose change log was ``copy``.

        A standby takes over the backup's log position along with its graph.
        """
        if self.following:
            return replace(copy, following=self.following, segments=(), newest=())
        return self if self.mode == OFF else self.interrupted()

    def without_transactions(self) -> ChangeLog:
        """Return the log with its position and no transactions, as a backup stores it."""
        return ChangeLog(self.mode, "", self.next, self.timelines)

    def transactions(self, after: int) -> Iterator[tuple[int, bytes]]:
        """Yield the number and the encoded write set of each transaction after ``after``."""
        segments = self.segments
        start = bisect_right(segments, after + 1, key=lambda one: one.first + one.count)
        for segment in segments[start:]:
            for number, data in enumerate(segment.transactions(), segment.first):
                if number > after:
                    yield number, data
        for number, data in enumerate(self.newest, self.next - len(self.newest)):
            if number > after:
                yield number, data

    def timeline(self) -> int:
        """The name of the newest timeline."""
        return self.timelines[-1][1] if self.timelines else 0

    def has(self, number: int, timeline: int) -> bool:
        """Whether this log or an ancestor has issued the position (``number``, ``timeline``)."""
        names = [name for _, name in self.timelines]
        if timeline not in names:
            return False
        index = names.index(timeline)
        # A timeline has the positions from just before its first transaction up to the next
        # timeline.
        stop = self.timelines[index + 1][0] if index + 1 < len(names) else self.next
        return self.timelines[index][0] - 1 <= number < stop


# The header of a segment in a snapshot. A snapshot stores the log's position first, then its
# segments, then its newest transactions.

_SEGMENT = struct.Struct("<QIQ")


def log_parts(log: ChangeLog) -> Iterator[bytes]:
    """Encode a change log for a snapshot, as one byte string for each segment."""
    timelines = [number for timeline in log.timelines for number in timeline]
    old = [dict(log.zone_rules), log.old_end] if log.zone_rules else []
    yield encode_value([log.mode, log.following, log.next, timelines, *old])
    for segment in log.segments:
        yield _SEGMENT.pack(segment.first, segment.count, segment.size) + segment.packed
    if log.newest:
        newest = ChangeSegment.of(log.next - len(log.newest), log.newest)
        # The count 0 marks the newest transactions. Their real count takes the place of the size.
        yield _SEGMENT.pack(newest.first, 0, newest.count) + newest.packed


def with_part(log: ChangeLog, part: bytes) -> ChangeLog:
    """Rebuild a change log from a snapshot: add the next result of ``log_parts`` to ``log``.

    Begin with an empty ``ChangeLog()``. Raises ``CorruptionError``, ``ValueError`` or
    ``struct.error``.
    """
    if log == ChangeLog():
        mode, following, number, timelines, *old = decode_value(part)
        rules, old_end = old or ({}, 0)
        pairs = tuple(zip(timelines[::2], timelines[1::2], strict=True))
        return ChangeLog(
            mode, following, number, pairs, (), (), tuple(dict(rules).items()), old_end
        )
    first, count, size = _SEGMENT.unpack_from(part)
    packed = part[_SEGMENT.size :]
    if count:
        return replace(log, segments=(*log.segments, ChangeSegment(first, count, size, packed)))
    # The count 0 marks the newest transactions, and ``size`` then has their count.
    return replace(log, newest=tuple(ChangeSegment(first, size, 0, packed).transactions()))
