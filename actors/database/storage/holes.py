"""Removes the dead blocks from a file without copying its live ones, by punching holes.

Old states of a graph may still read dead blocks, in this process and in readers. So a checkpoint
first *renumbers* the file: it gives it a second name by a hard link, and lists the live blocks
under that. To their users, the live blocks appear to have moved to a new file. Nobody can reach the
other blocks through the new name. They are removed once the old name is gone, and nobody has the
file open under it.

For example, file 7 has the live blocks ``a`` and ``c``, and the dead block ``b``::

  file 7            | a | b     | c |    old states of the graph may still read b
  file 9, a link    | a | b     | c |    the new checkpoint lists a and c under this number
  file 9, punched   | a | zeros | c |    after file 7 was removed and closed everywhere
"""

from collections.abc import Iterable, Iterator, Sequence

from rayft.actors.database.storage.block_files import BlockFile, padded
from rayft.actors.database.storage.checkpoint import Checkpoint
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.parity import Parity, syndrome_of

# Bytes are read and punched in pieces of this size, since page faults wait for a punch.
_PIECE_BYTES = 4 * 2**20


def dead_spans(live: Iterable[tuple[int, int]], length: int) -> list[range]:
    """The byte ranges of a file outside its ``live`` blocks, which are (offset, size) pairs."""
    spans = []
    end = 0
    for offset, size in (*sorted(live), (length, 0)):
        if end < offset:
            spans.append(range(end, offset))
        end = offset + padded(size)
    return spans


def clean_files(disk: Disk, checkpoint: Checkpoint) -> set[int]:
    """The numbers of the files that have only zeros outside their live blocks.

    Release 0.6.0 also punched holes on file systems that leave the old bytes on the device. Such
    files do not count as clean.
    """
    rows = checkpoint.table.rows()
    settled = checkpoint.manifest.settled
    clean = set()
    for number, file in checkpoint.files.items():
        is_in_file = rows["file"] == number
        live = rows[is_in_file][["offset", "size"]].tolist()
        live += [settled[2:]] if settled is not None and settled[1] == number else []
        dead = dead_spans(live, file.size)
        if not dead or (disk.frees_holes(file.path) and _are_zeros(file, dead)):
            clean.add(number)
    return clean


def punch(disk: Disk, file: BlockFile) -> bool:
    """Durably erase ``file.unreachable`` by punching holes. Return whether that succeeded.

    Erased bytes could be reconstructed from the file's old parity, so the parity is replaced
    before any hole is punched. If the dead ranges read as zeros, both steps are therefore done.

    If the parity does not match the data, the file is damaged or a crash interrupted an earlier
    call. The result is then False, and the live blocks must be copied to a new file instead.
    """
    if any(syndrome_of(file.read_bytes, file.size)):
        return False
    parity = Parity()
    pieces = list(_split_into_pieces(file.unreachable))
    try:
        parity.add(file.read_bytes(file.size, file.present_bytes - file.size))
        for piece in pieces:
            parity.toggle(piece.start, file.read_bytes(piece.start, len(piece)))
    except OSError:
        return False
    return disk.punch(file.path, pieces, parity.encode()) and _are_zeros(file, pieces)


def _are_zeros(file: BlockFile, spans: Sequence[range]) -> bool:
    try:
        return all(
            file.read_bytes(p.start, len(p)) == bytes(len(p)) for p in _split_into_pieces(spans)
        )
    except OSError:
        return False


def _split_into_pieces(spans: Sequence[range]) -> Iterator[range]:
    """Split spans at multiples of ``_PIECE_BYTES``, since a divided page would stay allocated."""
    for span in spans:
        for start in range(span.start - span.start % _PIECE_BYTES, span.stop, _PIECE_BYTES):
            yield range(max(start, span.start), min(start + _PIECE_BYTES, span.stop))
