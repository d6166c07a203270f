"""Reads and writes the files of an archived log.

A log file is a container (``snapshot_file.py``) with a ``LogHead``. Each section of its stream is a
run of entries, compressed by zlib. Uncompressed, an entry is

    index u64 | term u64 | kind u8 | length u32 | data
"""

import struct
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass

from rayft.actors.database.storage.snapshot_file import (
    SECTION_BYTES_MAX,
    FileReader,
    file_pieces,
    read_parts,
    typed_head,
)
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.graph.errors import CorruptionError

_MAGIC = b"RFTLOGA1"
FORMAT_VERSION = 1
_ENTRY = struct.Struct("<QQBI")


@dataclass(frozen=True, slots=True)
class LogHead:
    """The head of a log file, which has one cluster's entries after ``after`` up to ``last``.

    ``count`` is the number of commands with a timestamp. ``earliest_ms`` and ``latest_ms`` bound
    those timestamps, in milliseconds since 1970. ``backup`` names the newest backup from which the
    archived log continues without a gap; empty for none. That backup was made at ``backup_ms``, as
    of ``backup_index``.
    """

    cluster_id: str
    after: int
    last: int
    count: int = 0
    earliest_ms: int = 0
    latest_ms: int = 0
    backup: str = ""
    backup_index: int = 0
    backup_ms: int = 0
    format: int = FORMAT_VERSION


def encode_entries(entries: Iterable[Entry]) -> bytes:
    """Encode log entries one after another."""
    parts: list[bytes] = []
    for index, term, kind, data in entries:
        parts += (_ENTRY.pack(index, term, kind, len(data)), data)
    return b"".join(parts)


def decode_entries(data: bytes) -> Iterator[Entry]:
    """Decode what ``encode_entries`` made. Raises ``CorruptionError``."""
    offset = 0
    try:
        while offset < len(data):
            index, term, kind, length = _ENTRY.unpack_from(data, offset)
            offset += _ENTRY.size + length
            if offset > len(data):
                raise CorruptionError("a log entry is truncated")
            yield Entry(index, term, EntryKind(kind), data[offset - length : offset])
    except (struct.error, ValueError) as error:
        raise CorruptionError(f"it contains an invalid log entry: {error}") from error


def pack(entries: bytes) -> bytes:
    """Compress encoded entries into a section of a log file."""
    packed = zlib.compress(entries, 1)
    assert len(packed) <= SECTION_BYTES_MAX
    return packed


def write_log_file(head: LogHead, sections: Iterable[bytes]) -> bytes:
    """The bytes of a whole log file, from its head and the sections that ``pack`` made."""
    return b"".join(file_pieces(_MAGIC, asdict(head), sections))


def read_log_head(data: bytes) -> LogHead:
    """Read the head of a log file from its first bytes. Raises ``CorruptionError``."""
    return typed_head(FileReader(*read_parts([data]), _MAGIC), LogHead, FORMAT_VERSION)


def read_log_file(data: bytes) -> tuple[LogHead, list[Entry]]:
    """Read the head and the entries of a log file. Raises ``CorruptionError``."""
    reader = FileReader(*read_parts([data]), _MAGIC)
    head = typed_head(reader, LogHead, FORMAT_VERSION)
    entries: list[Entry] = []
    for section in reader.stream():
        try:
            entries += decode_entries(zlib.decompress(section))
        except zlib.error as error:
            raise CorruptionError(f"its entries cannot be unpacked: {error}") from error
    indexes = [entry.index for entry in entries]
    if indexes != list(range(head.after + 1, head.last + 1)):
        raise CorruptionError("its entries do not match its header")
    return head, entries
