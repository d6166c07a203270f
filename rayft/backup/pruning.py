"""Frees the space of the blocks that no backup in a folder needs any more.

A pack is marked for deletion (*doomed*) if too few of its bytes are still needed, or if it is one
of many small packs. Its needed blocks are first copied to a new pack. So the packs take at most a
third more space than the backups need, and a crash leaves only duplicates, which the next pruning
removes.

A backup in progress has no file yet that lists its blocks. So nothing is deleted while another
lease is alive, or if a new backup has appeared since the block lists were read (``leases.py``).

A *pack* is a file of data blocks that several backups share (``packs.py``). A *lease* shows other
programs that this one is working in the folder.

``schedule.py`` calls ``prune`` after it has deleted old backups.
"""

from collections.abc import Collection, Iterable

from rayft.actors.database.storage.backup_file import (
    MAGIC,
    BlocksHead,
    read_backup_head,
    read_contents,
)
from rayft.actors.database.storage.snapshot_file import FileReader, read_parts
from rayft.backup.file_names import backup_names
from rayft.backup.files import HEAD_BYTES_MAX, damage_refused
from rayft.backup.leases import Lease
from rayft.backup.locations import Location
from rayft.backup.packs import FOLDER, PACK_BYTES, Packs, PackWriter, index_of

NEEDED_FRACTION_MIN = 0.75  # a pack is compacted if less of it is needed
SMALL_BYTES = PACK_BYTES // 4
SMALL_PACKS_MAX = 8  # the small packs are merged when there are more of them


def prune(lease: Lease) -> bool:
    """Delete unused blocks in the lease's folder. Returns False if postponed for another writer.

    Raises ``BackupRefused``, including when a backup is unreadable and its blocks are unknown.
    """
    location = lease.location
    if not location.sizes(FOLDER):
        return True
    # A program whose lease only seems to have expired may still be deleting these packs.
    unreliable = lease.doomed_by_others()
    if not lease.is_alone():
        return False
    backups = _backup_files(location)
    needed: set[bytes] = set()
    for name in backups:
        needed.update(_blocks_needed_by(location, name))
        lease.renew()
    packs = Packs(location)
    chosen = sorted({*_packs_to_compact(packs, needed), *(unreliable & packs.places.keys())})
    doomed = _copy_needed_blocks_out(packs, chosen, needed, lease)
    if not doomed and not packs.unfinished:
        return True
    # Announce the deletion first, and only then check again that nobody else needs the packs.
    lease.doom(doomed)
    if lease.doomed_by_others() or not lease.is_alone() or not _backup_files(location) <= backups:
        return False
    if packs.lost():
        return False
    for name in (*packs.unfinished, *map(index_of, doomed), *doomed):
        lease.renew()
        location.remove(name)
    return True


def _backup_files(location: Location) -> set[str]:
    """The files that may be backups. A user may have renamed one to keep it."""
    filled = (name for name, size in location.sizes().items() if size)
    return {name for name in filled if ".backup" in name and not name.endswith(".part")}


def _blocks_needed_by(location: Location, name: str) -> Iterable[bytes]:
    """Return the names of the blocks that a backup file refers to."""

    def reader(data: bytes) -> FileReader:
        return FileReader(*read_parts([data]), MAGIC)

    start = location.read(name, HEAD_BYTES_MAX)
    # A file such as ``notes.backup.txt`` is no backup, unless it has a scheduled backup's name.
    if not start.startswith(MAGIC) and not backup_names([name]):
        return ()
    with damage_refused(location.describe(name)):
        if not isinstance(read_backup_head(reader(start)), BlocksHead):
            return ()
        lists = read_contents(reader(location.read(name))).lists
    return (block for graph in lists.values() for block in graph.names)


def _packs_to_compact(packs: Packs, needed: Collection[bytes]) -> list[str]:
    """The packs to compact: those with too few needed blocks, and small ones if there are many."""
    chosen = []
    small = []
    for pack, places in packs.places.items():
        size = sum(place.length for place in places)
        preferred_copies = (place for place in places if packs.copies(place.name)[0] is place)
        needed_bytes = sum(place.length for place in preferred_copies if place.name in needed)
        # This pack's contents are unknown, because its index is damaged. It may be deleted only if
        # every needed block is in another pack.
        if not places:
            if all(map(packs.copies, needed)):
                chosen.append(pack)
        elif needed_bytes < NEEDED_FRACTION_MIN * size:
            chosen.append(pack)
        elif size < SMALL_BYTES:
            small.append(pack)
    return chosen + (small if len(small) > SMALL_PACKS_MAX else [])


def _copy_needed_blocks_out(
    packs: Packs, chosen: list[str], needed: Collection[bytes], lease: Lease
) -> list[str]:
    """Ensure that each needed block of the chosen packs has an intact copy in another pack.

    Returns the packs that can now be deleted.
    """
    inside = {place for pack in chosen for place in packs.places[pack] if place.name in needed}
    # The names of the needed blocks for which no intact copy outside ``chosen`` is known yet.
    without_copy = {place.name for place in inside}
    outside = {
        copy for name in without_copy for copy in packs.copies(name) if copy.pack not in chosen
    }
    writer = PackWriter(lease.location, lease.renew)
    # Verify the copies in other packs first, and rewrite only the blocks that still lack one.
    for places in (outside, inside):
        for place, block in packs.read_places([one for one in places if one.name in without_copy]):
            lease.renew()
            if block is not None and place.name in without_copy:
                without_copy.remove(place.name)
                if places is inside:
                    writer.add(block)
    writer.flush()
    return sorted(set(chosen) - {place.pack for place in inside if place.name in without_copy})
