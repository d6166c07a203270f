"""What happens to the disks of servers in one process: bits flip, and space runs out."""

from random import Random

from little_cluster import Server

from rayft.actors.database.execution.database import owner_of
from rayft.actors.database.storage.block_files import Place, file_name
from rayft.graph.storage.base.blocks import block_name, blocks_of


def places_of(server: Server, database: str, *, whole: bool = True) -> list[Place]:
    """The blocks of a server's newest checkpoint that no other database uses, the top one first.

    With ``whole``, those of the database's branches and past count, too.
    """
    checkpoint, databases = server.assembly.snapshots.blocks.base, server.machine.replica.databases
    record = databases.named(database).record
    family = {record.number, *(one.number for one in databases.directory.branches_of(record))}
    own, foreign = {}, set()
    for number in checkpoint.catalog.numbers():
        names = blocks_of(checkpoint.catalog.top_of(number), checkpoint)
        if owner_of(number) not in family:
            foreign.update(names)
        elif whole or number == record.number:
            own.update(dict.fromkeys(names))
    return [checkpoint.table.get(name).place for name in own if name not in foreign]


def flip(server: Server, place: Place, rng: Random, *, keeps_parity=False, base=None) -> None:
    """Flip one bit of a block, and cut off the parity of its file. The server must be down.

    ``base``: the checkpoint on its disk, if that is not the last one that the server took.
    """
    base = base or server.assembly.snapshots.blocks.base
    _, file, offset, size = place
    path = f"snapshots/{file_name(file)}"
    data = bytearray(server.disk.files[path])
    data[offset + rng.randrange(size)] ^= 1 << rng.randrange(8)
    length = None if keeps_parity else base.files[file].size
    server.disk.overwrite(path, bytes(data[:length]))


def damaged_places(server: Server) -> list[Place]:
    """The live blocks whose bytes on the disk are wrong, found without the server's help."""
    rows, files = server.assembly.snapshots.blocks.base.table.rows().tolist(), server.disk.files
    return [
        (name, file, at, size)
        for name, file, at, size, *_ in rows
        if block_name(files.get(f"snapshots/{file_name(file)}", b"")[at : at + size]) != name
    ]


def scrub(server: Server) -> None:
    """Let the daily verification of all blocks be due."""
    server.assembly._scrubber._due_at = 0.0


def leave_free(server: Server, free_bytes: int) -> None:
    """Shrink a disk to the given free space, which then changes with the sizes of its files."""

    def used() -> int:
        return sum(map(len, server.disk.files.values()))

    capacity = used() + free_bytes
    server.disk.free_bytes = lambda: capacity - used()
