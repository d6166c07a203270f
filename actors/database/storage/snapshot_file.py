"""The container of snapshot and backup files: a head and a stream, checked as they are read.

::

    magic 8 bytes | head bytes u32 | crc32 of the head u32 | head (JSON) | section ... | end
    section: length u32 | crc32 u32 | bytes        (sections are pieces of one stream)
    end:     length 0 u32 | crc32 of the whole stream u32

A snapshot and a backup differ in their magic and their heads. Writing and reading hold one section
at a time. Nothing is allocated by a length that a damaged file declares.
"""

import json
import struct
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import fields
from itertools import accumulate
from typing import Any

from zlib_ng.zlib_ng import crc32

from rayft.graph.errors import CorruptionError

SNAPSHOT_MAGIC = b"RFTSNAP1"
# The size limit of one section of the stream. Reading holds one section in memory at a time.
SECTION_BYTES_MAX = 16 * 2**20
# The maximum size of a head. A snapshot's head is mostly the outcome table, with 32 digits for each
# of at most ``outcomes.IDS_MAX`` ids.
HEAD_BYTES_MAX = 64 * 2**20

_MAGIC_BYTES = 8
_SECTION = struct.Struct("<II")


def file_pieces(magic: bytes, head: Mapping[str, Any], stream: Iterable[bytes]) -> Iterator[bytes]:
    """Yield a file's header, and then its sections of up to ``SECTION_BYTES_MAX`` data bytes."""
    text = json.dumps(head).encode()
    assert len(magic) == _MAGIC_BYTES and len(text) <= HEAD_BYTES_MAX
    yield magic + _SECTION.pack(len(text), crc32(text)) + text
    total = 0
    for part in stream:
        for start in range(0, len(part), SECTION_BYTES_MAX):
            piece = part[start : start + SECTION_BYTES_MAX]
            total = crc32(piece, total)
            yield _SECTION.pack(len(piece), crc32(piece)) + piece
    yield _SECTION.pack(0, total)


class FileReader:
    """Reads and verifies a snapshot or backup file, as ``file_pieces`` has written it.

    Args:
        read: ``read(offset, size)`` returns the file's bytes; fewer than ``size`` at its end.
        size: bytes in the file; None if that is not known beforehand.
        magic: the bytes with which the file must begin.

    All methods raise ``CorruptionError`` that says where the file is damaged.
    """

    def __init__(self, read: Callable[[int, int], bytes], size: int | None, magic: bytes) -> None:
        self._read = read
        self._size = size
        self._magic = magic
        self._stream_at = 0

    def head(self) -> dict[str, Any]:
        """Read the file's head. It must be called before ``stream``."""
        start = _MAGIC_BYTES + _SECTION.size
        begin = self._read(0, start)
        if len(begin) < start or not begin.startswith(self._magic):
            raise CorruptionError("it does not have the header of this kind of file")
        length, crc = _SECTION.unpack_from(begin, _MAGIC_BYTES)
        text = self._read(start, min(length, HEAD_BYTES_MAX))
        if len(text) < length or crc32(text) != crc:
            raise CorruptionError("its header has a wrong checksum")
        try:
            fields = json.loads(text)
        except ValueError as error:
            raise CorruptionError("its header cannot be read") from error
        if not isinstance(fields, dict):
            raise CorruptionError("its header cannot be read")
        self._stream_at = start + length
        return fields

    def stream(self) -> Iterator[bytes]:
        """Yield the file's stream, and raise an error at the first checksum that fails."""
        assert self._stream_at, "the head comes first"
        offset = self._stream_at
        total = 0
        while True:
            head = self._read(offset, _SECTION.size)
            if len(head) < _SECTION.size:
                raise CorruptionError("it ends too early")
            length, crc = _SECTION.unpack(head)
            offset += _SECTION.size
            if length == 0:
                if crc != total:
                    raise CorruptionError("its checksum does not match")
                if self._read(offset, 1) if self._size is None else self._size != offset:
                    raise CorruptionError("it has trailing bytes")
                return
            data = self._read(offset, min(length, SECTION_BYTES_MAX))
            offset += length
            if len(data) < length or crc32(data) != crc:
                raise CorruptionError(f"the section before byte {offset} has a wrong checksum")
            total = crc32(data, total)
            yield data


def read_parts(parts: Sequence[bytes | memoryview]) -> tuple[Callable[[int, int], bytes], int]:
    """The ``read`` function and the size for a ``FileReader`` over consecutive parts."""
    starts = list(accumulate(map(len, parts), initial=0))

    def read(offset: int, size: int) -> bytes:
        found: list[bytes | memoryview] = []
        number = bisect_right(starts, offset) - 1
        while size > 0 and number < len(parts):
            start = offset - starts[number]
            piece = parts[number][start : start + size]
            found.append(piece)
            offset += len(piece)
            size -= len(piece)
            number += 1
        return b"".join(found)

    return read, starts[-1]


def typed_head[T](reader: FileReader, kind: type[T], version: int) -> T:
    """The head of a file as the dataclass ``kind``, whose ``format`` must be ``version``.

    Raises ``CorruptionError`` for damage, and for a format that is not known here.
    """
    head = reader.head()
    if head.get("format") != version:
        raise CorruptionError(
            f"it has format {head.get('format')}, this version reads format {version}: "
            "use the version that wrote it"
        )
    kinds = {field.name: field.type for field in fields(kind)}  # type: ignore[arg-type]
    if head.keys() != kinds.keys() or not all(
        type(value) is kinds[name] for name, value in head.items()
    ):
        raise CorruptionError("its header does not have the expected fields")
    return kind(**head)
