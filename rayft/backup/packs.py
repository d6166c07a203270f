"""Pack files, which store the data blocks that the backups in one folder share::

    rayft-20261224T060000Z.backup                     lists the blocks of each graph by name
    blocks/20261224T060001.123456-5f5580e9.pack       records (``storage/packed_blocks.py``)
    blocks/20261224T060001.123456-5f5580e9.index      the name and the length of each record

These files never change. A backup does not record which pack holds a block, so pruning can move
blocks without touching a backup. An index is written after its pack and deleted before it, so an
index without a pack shows that the pack was lost. If an index is missing or damaged, the pack
itself is scanned.

A block may be in several packs. The newest intact copy is used.

A *block* is an immutable piece of a graph, named by its hash, and a *record* is its stored form.
``Packs`` finds and reads blocks, for restores and for pruning. ``PackWriter`` writes new packs.
"""

import re
import secrets
import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from typing import NamedTuple

from rayft.actors.base.thread_pool import ThreadPool
from rayft.actors.database.storage.packed_blocks import PackedBlock, split_records
from rayft.actors.database.storage.snapshot_file import FileReader, file_pieces, read_parts
from rayft.backup.files import BackupRefused, InColdStorage
from rayft.backup.listing import READS_AT_ONCE
from rayft.backup.locations import Location
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import NAME_BYTES

FOLDER = "blocks"
PACK_BYTES = 32 * 2**20
# One request fetches several blocks if their total span and each gap stay within these limits.
_READ_BYTES_MAX = 8 * 2**20
_GAP_BYTES_MAX = 256 * 1024

COLD = "is in cold storage"

_INDEX_MAGIC = b"RFTINDX1"
_ENTRY = struct.Struct(f"<{NAME_BYTES}sQ")
_FILE = re.compile(rf"({FOLDER}/\d{{8}}T\d{{6}}\.\d{{6}}-[0-9a-f]{{8}})\.(pack|index)(\.part)?")


class RecordLocation(NamedTuple):
    """The position of a block's record in a pack file."""

    pack: str
    offset: int
    length: int
    name: bytes


def index_of(pack: str) -> str:
    """The name of a pack's index."""
    return pack.removesuffix(".pack") + ".index"


class Packs:
    """Finds and reads the blocks in a location. Raises ``BackupRefused``."""

    def __init__(self, location: Location) -> None:
        self._location = location
        # The locations of each pack's blocks, keyed by pack name, the oldest pack first.
        self.places: dict[str, list[RecordLocation]] = {}
        self.troubles: dict[str, str] = {}  # each pack's problem, such as "is missing"
        self.unfinished: list[str] = []  # partial files, still being written or left by a crash
        # Maps a block's name to the locations of its copies, the preferred copy first.
        self._copies: dict[bytes, list[RecordLocation]] = {}
        self._sizes: dict[str, int] = {}  # the size of each file in ``FOLDER``
        self._cold: set[str] = set()  # the files that could not be read because of cold storage
        self._list_packs()

    def _list_packs(self) -> None:
        """List the packs and read their indexes, to rebuild the locations of all blocks."""
        sizes = self._sizes = self._location.sizes(FOLDER)
        matches = [match for name in sizes if (match := _FILE.fullmatch(name))]
        # Group 1 of a match is the name without its extension, and group 3 is ".part" or None.
        self.unfinished = [match[0] for match in matches if match[3]]
        packs = sorted({f"{match[1]}.pack" for match in matches if not match[3]})
        with ThreadPool(READS_AT_ONCE) as pool:
            indexes = list(pool.map(self._read_index, packs))
        self.places = {}
        self.troubles = {}
        for pack, entries in zip(packs, indexes, strict=True):
            self.places[pack] = []
            offset = 0
            for name, length in self._scan(pack) if entries is None else entries:
                self.places[pack].append(RecordLocation(pack, offset, length, name))
                offset += length
            if pack not in sizes:
                self.troubles[pack] = "is missing"
            elif pack in self._cold:
                self.troubles[pack] = COLD
            elif offset != sizes[pack]:
                self.troubles[pack] = "is damaged"
        self._copies = {}
        # Prefer the packs without a known problem, and among those the newest.
        for pack in sorted(packs, key=lambda one: (one not in self.troubles, one), reverse=True):
            for place in self.places[pack]:
                self._copies.setdefault(place.name, []).append(place)

    def lost(self) -> set[str]:
        """The packs that have disappeared since they were listed."""
        return (self._sizes.keys() & self.places.keys()) - self._location.sizes(FOLDER).keys()

    def _read_index(self, pack: str) -> list[tuple[bytes, int]] | None:
        """The entries of a pack's index; None if it is missing or damaged."""
        data = self._read_file(index_of(pack))
        try:
            reader = FileReader(*read_parts([data]), _INDEX_MAGIC)
            reader.head()
            return list(_ENTRY.iter_unpack(b"".join(reader.stream())))
        except CorruptionError, struct.error:
            return None

    def _scan(self, pack: str) -> list[tuple[bytes, int]]:
        """Read the name and length of each record from the pack itself; none if it is damaged."""
        try:
            return [(one.name, len(one.record)) for one in split_records(self._read_file(pack))]
        except CorruptionError:
            return []

    def _read_file(self, name: str, size: int | None = None) -> bytes:
        """A file's bytes; empty if it is missing, in cold storage, or was pruned meanwhile."""
        try:
            return self._location.read(name, size) if name in self._sizes else b""
        except InColdStorage:
            self._cold.add(name)
            return b""
        except BackupRefused:
            if name in self._location.sizes(FOLDER):
                raise
            return b""

    def copies(self, name: bytes) -> Sequence[RecordLocation]:
        """The locations of a block's copies, the preferred one first."""
        return self._copies.get(name, ())

    def find_cold(self) -> None:
        """Add the packs that the bucket has moved to cold storage to ``troubles``."""
        with ThreadPool(READS_AT_ONCE) as pool:
            list(pool.map(partial(self._read_file, size=1), self.places.keys() - self._cold))
        self.troubles |= dict.fromkeys(self._cold & self.places.keys(), COLD)

    def verify(self, pack: str) -> None:
        """Verify all blocks of a pack, and record the pack in ``troubles`` if any is damaged."""
        data = self._read_file(pack)
        if not all(_verified_block(place, data, 0) for place in self.places[pack]):
            self.troubles.setdefault(pack, "is damaged")

    def require(self, names: Iterable[bytes], backup: str) -> None:
        """Raise unless each named block is in an existing pack file. No pack is read."""
        for name in names:
            if not any(place.pack in self._sizes for place in self.copies(name)):
                raise self._missing_block_error(name, backup)

    def read(self, names: Iterable[bytes], backup: str) -> Iterator[PackedBlock]:
        """Yield the named blocks of ``backup``, verified, in storage order."""
        names = list(names)
        self.require(names, backup)
        for place, block in self.read_places(self.copies(name)[0] for name in names):
            yield block or self._read_any_copy(place.name, backup)

    def read_places(
        self, places: Iterable[RecordLocation]
    ) -> Iterator[tuple[RecordLocation, PackedBlock | None]]:
        """Yield (location, block) pairs. The block is None if it is unreadable or damaged."""
        for run in _nearby_records(sorted(places)):
            start = run[0].offset
            end = run[-1].offset + run[-1].length
            data = b""
            with suppress(BackupRefused):
                data = self._location.read(run[0].pack, end - start, start)
            yield from ((place, _verified_block(place, data, start)) for place in run)

    def _read_any_copy(self, name: bytes, backup: str) -> PackedBlock:
        """Return any intact copy of a block, and list the packs again before giving up."""
        for may_list in (True, False):
            for _, block in self.read_places(self.copies(name)):
                if block is not None:
                    return block
            if may_list:  # pruning may have moved the block
                self._list_packs()
        for place in self.copies(name):
            if place.pack in self._sizes:  # raises the reason if the file cannot be read
                self._location.read(place.pack, 1)
        raise self._missing_block_error(name, backup)

    def _missing_block_error(self, name: bytes, backup: str) -> BackupRefused:
        """The error for a block of which no copy can be read."""
        describe = self._location.describe
        if copies := self.copies(name):
            pack = copies[0].pack
            remedy = "Move that file away" if pack in self._sizes else "Put that file back"
            text = f"{describe(pack)} {self.troubles.get(pack, 'is damaged')}. {remedy}"
            text += ", and" if pack in self._sizes else ", or"
            text += " make a new backup, which stores its blocks again"
        elif self.places:
            damaged = [pack for pack in self.troubles if not self.places[pack]]
            text = f"no file in {describe(FOLDER)} has its block {name.hex()}"
            text += f", and {describe(damaged[0])} {self.troubles[damaged[0]]}" if damaged else ""
        else:
            text = (
                f"its data belongs in {describe(FOLDER)}, and there is none. Copy the folder "
                f"'{FOLDER}' along with a backup, or make a self-contained file with `rayft "
                "backup FILE --from BACKUP`"
            )
        return BackupRefused(f"{backup} is not complete: {text}")


def _nearby_records(places: Sequence[RecordLocation]) -> Iterator[list[RecordLocation]]:
    """Group sorted block locations into runs that can each be fetched with one request."""
    run: list[RecordLocation] = []
    for place in places:
        if run and (
            place.pack != run[0].pack
            or place.offset + place.length - run[0].offset > _READ_BYTES_MAX
            or place.offset - run[-1].offset - run[-1].length > _GAP_BYTES_MAX
        ):
            yield run
            run = []
        run.append(place)
    if run:
        yield run


def _verified_block(place: RecordLocation, data: bytes, start: int) -> PackedBlock | None:
    """Extract and verify the block at ``place``, or return None if it is damaged.

    ``data`` holds the bytes of the pack from the offset ``start`` on.
    """
    with suppress(CorruptionError):
        offset = place.offset - start
        for block in split_records(data[offset : offset + place.length]):
            if block.name == place.name:
                block.unpack()
                return block
    return None


class PackWriter:
    """Writes blocks to new packs, and verifies each pack by reading it back.

    ``renew`` is called before each pack is written, to renew the lease. Methods raise
    ``BackupRefused``.
    """

    def __init__(self, location: Location, renew: Callable[[], None]) -> None:
        self._location = location
        self._renew = renew
        self._data = bytearray()
        self._entries: list[bytes] = []
        self.written: list[str] = []  # the names of the finished packs

    def add(self, block: PackedBlock) -> None:
        """Buffer a verified block. Call ``flush`` to make sure that it is stored."""
        self._data += block.record
        self._entries.append(_ENTRY.pack(block.name, len(block.record)))
        if len(self._data) >= PACK_BYTES:
            self.flush()

    def flush(self) -> None:
        """Write the buffered blocks as a new pack, and then its index."""
        if not self._data:
            return
        self._renew()
        location = self._location
        data = bytes(self._data)
        pack = f"{FOLDER}/{datetime.now(UTC):%Y%m%dT%H%M%S.%f}-{secrets.token_hex(4)}.pack"
        index = b"".join(file_pieces(_INDEX_MAGIC, {}, [b"".join(self._entries)]))
        self._data = bytearray()
        self._entries = []
        location.write(pack, data)
        if location.read(pack) != data:
            location.remove(pack)
            raise BackupRefused(
                f"{location.describe(pack)} failed verification: it differs from what was written"
            )
        location.write(index_of(pack), index)
        self.written.append(pack)
