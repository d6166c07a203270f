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
_LENGTH_AND_CRC = struct.Struct("<II")


def file_pieces(magic: bytes, head: Mapping[str, Any], stream: Iterable[bytes]) -> Iterator[bytes]:
    """Yield a file's header, and then its sections of up to ``SECTION_BYTES_MAX`` data bytes."""
    head_json = json.dumps(head).encode()
    assert len(magic) == _MAGIC_BYTES and len(head_json) <= HEAD_BYTES_MAX
    yield magic + _LENGTH_AND_CRC.pack(len(head_json), crc32(head_json)) + head_json
    stream_crc = 0
    for part in stream:
        for start in range(0, len(part), SECTION_BYTES_MAX):
            piece = part[start : start + SECTION_BYTES_MAX]
            stream_crc = crc32(piece, stream_crc)
            yield _LENGTH_AND_CRC.pack(len(piece), crc32(piece)) + piece
    yield _LENGTH_AND_CRC.pack(0, stream_crc)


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
        self._stream_offset = 0

    def head(self) -> dict[str, Any]:
        """Read the file's head. It must be called before ``stream``."""
        head_offset = _MAGIC_BYTES + _LENGTH_AND_CRC.size
        prefix = self._read(0, head_offset)
        if len(prefix) < head_offset or not prefix.startswith(self._magic):
            raise CorruptionError("it does not have the header of this kind of file")
        length, crc = _LENGTH_AND_CRC.unpack_from(prefix, _MAGIC_BYTES)
        head_json = self._read(head_offset, min(length, HEAD_BYTES_MAX))
        if len(head_json) < length or crc32(head_json) != crc:
            raise CorruptionError("its header has a wrong checksum")
        try:
            fields = json.loads(head_json)
        except ValueError as error:
            raise CorruptionError("its header cannot be read") from error
        if not isinstance(fields, dict):
            raise CorruptionError("its header cannot be read")
        self._stream_offset = head_offset + length
        return fields

    def stream(self) -> Iterator[bytes]:
        """Yield the file's stream, and raise an error at the first checksum that fails."""
        assert self._stream_offset, "the head comes first"
        offset = self._stream_offset
        stream_crc = 0
        while True:
            section_head = self._read(offset, _LENGTH_AND_CRC.size)
            if len(section_head) < _LENGTH_AND_CRC.size:
                raise CorruptionError("it ends too early")
            length, crc = _LENGTH_AND_CRC.unpack(section_head)
            offset += _LENGTH_AND_CRC.size
            if length == 0:
                if crc != stream_crc:
                    raise CorruptionError("its checksum does not match")
                has_more = self._read(offset, 1) if self._size is None else self._size != offset
                if has_more:
                    raise CorruptionError("it has trailing bytes")
                return
            data = self._read(offset, min(length, SECTION_BYTES_MAX))
            offset += length
            if len(data) < length or crc32(data) != crc:
                raise CorruptionError(f"the section before byte {offset} has a wrong checksum")
            stream_crc = crc32(data, stream_crc)
            yield data


def read_parts(parts: Sequence[bytes | memoryview]) -> tuple[Callable[[int, int], bytes], int]:
    """The ``read`` function and the size for a ``FileReader`` over consecutive parts."""
    starts = list(accumulate(map(len, parts), initial=0))

    def read(offset: int, size: int) -> bytes:
        pieces: list[bytes | memoryview] = []
        number = bisect_right(starts, offset) - 1
        while size > 0 and number < len(parts):
            start = offset - starts[number]
            piece = parts[number][start : start + size]
            pieces.append(piece)
            offset += len(piece)
            size -= len(piece)
            number += 1
        return b"".join(pieces)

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
    field_types = {field.name: field.type for field in fields(kind)}  # type: ignore[arg-type]
    if head.keys() != field_types.keys() or not all(
        type(value) is field_types[name] for name, value in head.items()
    ):
        raise CorruptionError("its header does not have the expected fields")
    return kind(**head)
