"""Makes a backup in a folder, and stores only the blocks that the folder lacks (``packs.py``).

A server stores a graph as *blocks*: immutable byte strings, each named by its hash. The folder
keeps them in *packs*, which are files of many blocks, and a backup's own file only lists block
names. ``making.py`` creates an ``IncrementalBackup``, sends its ``known`` block names with BACKUP
DATABASE, and passes the answer to ``receive``. The *lease* (``leases.py``) keeps other programs
from deleting packs meanwhile; a pack is *doomed* if one of them is already about to delete it.

The blocks are written first, and the backup's own file last. After a crash in between there is no
backup, and the next one uses the packs that were finished.

A new backup must not inherit damage unnoticed. So it relies on no pack that is missing, has a wrong
size or is in cold storage, and it reads and verifies a random sample of the packs.
"""

import random
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice

from rayft.actors.database.storage.backup_file import (
    MAGIC,
    BackupHead,
    read_contents,
    read_in_order,
    take_blocks,
)
from rayft.actors.database.storage.packed_blocks import PackedBlock
from rayft.actors.database.storage.snapshot_file import FileReader, read_parts
from rayft.backup.files import BackupRefused, ShowProgress, damage_refused
from rayft.backup.leases import Lease
from rayft.backup.packs import COLD, FOLDER, Packs, PackWriter

# Each backup verifies a random 1/VERIFIED_PARTS of the packs, and at least one pack.
VERIFIED_PARTS = 16
# The client sends the names of the blocks that it already stores, so that the server can skip them.
# This limit makes the names fit into one message; blocks beyond it may be transferred again.
KNOWN_MAX = 400_000


class IncrementalBackup:
    """Makes one backup in the folder of ``lease``. Damaged packs are reported to ``report``.

    Raises ``BackupRefused``.
    """

    def __init__(self, lease: Lease, report: Callable[[str], None]) -> None:
        self._lease = lease
        self._writer = PackWriter(lease.location, lease.renew)
        # Read the deletion marks before listing the packs. In the other order, a listed pack could
        # be deleted unnoticed between the two steps.
        doomed = lease.doomed_by_others()
        packs = Packs(lease.location)
        packs.find_cold()
        cold = {pack for pack, trouble in packs.troubles.items() if trouble == COLD}
        usable = [pack for pack in packs.places if pack not in doomed and pack not in cold]
        # The size of the sample is rounded up.
        for pack in random.sample(usable, -(-len(usable) // VERIFIED_PARTS)):
            packs.verify(pack)
            lease.renew()
        if cold:
            report(
                f"{len(cold):,} of the block files in {lease.location.describe(FOLDER)} are in "
                "cold storage, such as GLACIER. This backup does not use them; older ones may "
                "need them"
            )
        for pack in sorted(packs.troubles.keys() - doomed - cold):
            trouble = f"{lease.location.describe(pack)} {packs.troubles[pack]}"
            report(f"{trouble}. This backup does not use it; older ones may need it")
        intact = (packs.places[pack] for pack in reversed(usable) if pack not in packs.troubles)
        # The pack of each stored block; empty for the blocks that this backup writes.
        self._pack_of_block = {place.name: place.pack for place in chain.from_iterable(intact)}
        self.new_bytes = 0  # the size of the blocks that this backup has added to the folder

    @property
    def known(self) -> bytes:
        """The names of blocks that the server need not send: ``$known`` of BACKUP DATABASE."""
        return b"".join(islice(self._pack_of_block, KNOWN_MAX))

    def receive(self, name: str, rows: Iterable[bytes], progress: ShowProgress) -> BackupHead:
        """Store the rows of BACKUP DATABASE."""
        location = self._lease.location
        with damage_refused(location.describe(name)):
            # The blocks in the answer go to packs. What remains is the backup's own small file.
            file = list(
                take_blocks(read_in_order(self._with_progress(rows, progress)), self._store_block)
            )
            contents = read_contents(FileReader(*read_parts(file), MAGIC))
        if any(
            name not in self._pack_of_block for one in contents.lists.values() for name in one.names
        ):
            raise BackupRefused("the server has not sent all blocks of the backup")
        self._writer.flush()
        self._lease.renew()
        head = location.receive(name, file, lambda done, size: None)
        used = {
            self._pack_of_block[block] for one in contents.lists.values() for block in one.names
        }
        self._check_packs_survived(name, {*used, *self._writer.written} - {""})
        return head

    def _check_packs_survived(self, name: str, packs: set[str]) -> None:
        """Withdraw the backup ``name`` if a program has disregarded its lease and pruned.

        Pruning marks packs and then lists the backups. So it sees this backup, or this sees its
        marks, or the packs are gone.
        """
        location = self._lease.location
        if packs & self._lease.doomed_by_others() or packs - location.sizes(FOLDER).keys():
            location.remove(name)
            raise BackupRefused(
                f"another backup command has deleted blocks in {location.describe()} that this "
                "backup needs. Check the clocks of the hosts that write there, and try again"
            )

    def _with_progress(self, rows: Iterable[bytes], progress: ShowProgress) -> Iterator[bytes]:
        """Yield the rows, and meanwhile report the progress and renew the lease."""
        size = 0
        for row in rows:
            size += len(row)
            progress(size, 0)
            self._lease.renew()
            yield row

    def _store_block(self, block: PackedBlock) -> None:
        """Verify and store a received block, unless the folder has it already."""
        if block.name not in self._pack_of_block:
            block.unpack()
            self._writer.add(block)
            self._pack_of_block[block.name] = ""
            self.new_bytes += len(block.record)
