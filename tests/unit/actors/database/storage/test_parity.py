"""The parity of a block file restores a damaged spot, and never gives wrong bytes."""

import errno
from pathlib import Path
from random import Random

import pytest

from rayft.actors.database.storage.block_files import BlockFile, BlockWriter, file_name
from rayft.actors.database.storage.disk import FileDisk
from rayft.graph.storage.base.blocks import block_name

pytestmark = pytest.mark.extended(needs="generated cases")

PAGE = 4096


@pytest.mark.parametrize(
    ("sizes", "spots", "is_restored"),
    [
        ([100], [(7, 1)], True),
        ([100, 9_000, 50], [(0, PAGE)], True),
        ([1_001] * 300, [(49 * PAGE, 4 * PAGE)], True),
        ([5_000, 300_000, 77], [(31 * PAGE, 4 * PAGE)], True),
        ([5_000, 300_000, 77], [(305_050, 1)], True),
        ([5_000, 2**21 + 5, 77], [(2**20 + 5_000, 16)], True),
        ([60_000, 60_000], [(PAGE + 5, 1), (22 * PAGE, PAGE)], True),
        ([5_000, 300_000], [(30 * PAGE, 5 * PAGE)], False),
        ([60_000, 60_000], [(PAGE, PAGE), (21 * PAGE, PAGE)], False),
    ],
)
@pytest.mark.parametrize("is_readable", [True, False])
def test_damaged_spots(
    tmp_path: Path,
    sizes: list[int],
    spots: list[tuple[int, int]],
    is_restored: bool,
    is_readable: bool,
) -> None:
    rng, disk, path = Random(0), FileDisk(tmp_path), tmp_path / file_name(1)
    blocks = {block_name(data): data for data in map(rng.randbytes, sizes)}
    writer = BlockWriter(disk, ".", 1, pytest.fail)
    places = [writer.add(name, data) for name, data in blocks.items()]
    writer.finish()
    data = bytearray(path.read_bytes())
    for start, size in spots:
        data[start : start + size] = rng.randbytes(size)
    path.write_bytes(data)
    file = BlockFile(disk, path.name, writer.size, pytest.fail)

    def read(offset: int, size: int) -> bytes:
        if any(n >= PAGE and at < offset + size and offset < at + n for at, n in spots):
            raise OSError(errno.EIO, "bad sector")
        return bytes(data[offset : offset + size])

    if not is_readable:
        file._file.read = read
    damaged = [place for place in places if not file.is_sound(place)]
    expected = {name: blocks[name] for name, *_ in damaged if is_restored}
    assert damaged and dict(file.corrected(damaged)) == expected
