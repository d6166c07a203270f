"""Reads the graphs of a backup, for a restore or a verification.

A backup either contains its graphs, or lists blocks that are in the pack files beside it
(``packs.py``). The classes here give both forms the same interface.

``SavedBackup`` is the entry point. ``load`` turns a graph into a ``Root``, the engine's in-memory
form, and ``blocks`` into the hash-named pieces that are uploaded to a cluster. A ``Scratch`` moves
large graphs to temporary files. A branch with the database number ``n`` has two graphs: its own,
and under ``~n`` the one that it was forked from.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path

from msgspec import structs

from rayft.actors.database.databases.directory import FIRST, DatabaseRecord
from rayft.actors.database.storage.backup_file import (
    BlockList,
    DatabasesHead,
    LogPlace,
    check_digest,
    graph_files,
    read_contents,
    read_graph_file,
    write_databases,
    write_graph,
)
from rayft.actors.database.storage.packed_blocks import BlockPacker, PackedBlock
from rayft.backup.files import ShowProgress, damage_refused, opened_backup
from rayft.backup.locations import Location, location_of
from rayft.backup.packs import Packs
from rayft.backup.scratch import Scratch
from rayft.graph.branches.own_work import work_state
from rayft.graph.storage import ttl
from rayft.graph.storage.store import Root


@dataclass(frozen=True, slots=True)
class GraphInFile:
    """A graph as the byte stream of a format 1 backup file. The stream can be read only once."""

    backup: str
    pieces: Iterator[bytes]
    size: int

    def reporting(self, progress: ShowProgress) -> GraphInFile:
        """The same graph, which tells ``progress`` how many of its bytes have been read."""

        def pieces() -> Iterator[bytes]:
            read_bytes = 0
            for piece in self.pieces:
                read_bytes += len(piece)
                progress(read_bytes, self.size)
                yield piece

        return replace(self, pieces=pieces())

    def load(self, scratch: Scratch) -> Root:
        """Load the graph and verify its digest."""
        with damage_refused(self.backup):
            return read_graph_file(self.pieces, scratch.load_image)

    def blocks(self, scratch: Scratch) -> tuple[str, Iterable[PackedBlock]]:
        """The graph's UUID, and its blocks, the root block last."""
        root = self.load(scratch)
        return root.database, BlockPacker(set()).pack(root)


@dataclass(frozen=True, slots=True)
class GraphInPacks:
    """A graph whose blocks are stored in pack files. It has the same methods as ``GraphInFile``."""

    backup: str
    packs: Packs
    listed: BlockList

    def reporting(self, progress: ShowProgress) -> GraphInPacks:
        """The same graph. Its blocks are sent as they are read, so the sender has the progress."""
        return self

    def load(self, scratch: Scratch) -> Root:
        uuid, blocks = self.blocks(scratch)
        with damage_refused(self.backup):
            root = scratch.load_blocks(blocks)
            check_digest(root, self.listed.digest)
        root.database = uuid
        return root

    def blocks(self, scratch: Scratch) -> tuple[str, Iterable[PackedBlock]]:
        *others, top = self.listed.names
        read = self.packs.read
        return self.listed.uuid, chain(read(others, self.backup), read([top], self.backup))


SavedGraph = GraphInFile | GraphInPacks


class SavedBackup:
    """A backup file with verified checksums. All methods raise ``BackupRefused``.

    Args:
        path: the file, or a local copy of it.
        name: the backup's name in messages.
        location: where the file is kept; by default the directory of ``path``.
    """

    # True if this state was chosen the way one does after a loss: a folder's newest state of all
    # databases, or the state of a lost group. Time to live then resumes without a question.
    is_recovery = False

    def __init__(self, path: Path, name: str = "", location: Location | None = None) -> None:
        self._path = path
        self.name = name or str(path)
        self._location = location or location_of(str(path.absolute().parent))
        with opened_backup(path, self.name) as reader:
            self.contents = read_contents(reader)

    def graphs(self, numbers: Collection[int] | None = None) -> Iterator[tuple[int, SavedGraph]]:
        """Iterate over the graphs of the given databases, by default all.

        Each graph is readable only until the next is requested. A missing pack file raises before
        the iteration starts.
        """
        wanted = self.contents.sizes.keys() if numbers is None else numbers
        if not self.contents.lists:
            return self._in_file(wanted)
        packs = Packs(self._location)
        lists = {number: one for number, one in self.contents.lists.items() if number in wanted}
        for listed in lists.values():
            packs.require(listed.names, self.name)
        return ((number, GraphInPacks(self.name, packs, one)) for number, one in lists.items())

    def _in_file(self, numbers: Collection[int]) -> Iterator[tuple[int, SavedGraph]]:
        with opened_backup(self._path, self.name) as reader:
            for number, pieces in graph_files(reader):
                if number in numbers:
                    yield number, GraphInFile(self.name, pieces, self.contents.sizes[number])

    def verify(self) -> None:
        """Load the graphs one at a time, and verify their digests."""
        with Scratch() as scratch:
            for _, graph in self.graphs():
                graph.load(scratch)

    def load(self, scratch: Scratch, numbers: Collection[int] | None = None) -> dict[int, Root]:
        """Load and verify some or all graphs, and return them keyed by database number."""
        scratch.graphs = {}
        for number, graph in self.graphs(numbers):
            scratch.graphs[number] = graph.load(scratch)
        return scratch.graphs

    def with_work_state(self, branch: DatabaseRecord) -> DatabaseRecord:
        """A saved branch's record with the state by which a cluster recognizes that branch."""
        with Scratch() as scratch:
            roots = self.load(scratch, {branch.number, ~branch.number})
            state = work_state(roots[~branch.number], roots[branch.number])
        return structs.replace(branch, restored_state=state)

    def next_expiry(self, record: DatabaseRecord) -> float:
        """The earliest ``ttl`` in a database that has time to live, in seconds since 1970."""
        with Scratch() as scratch:
            return ttl.next_expiry(self.load(scratch, {record.number})[record.number])

    def self_contained(self, scratch: Scratch) -> Iterator[bytes]:
        """The bytes of a backup file with the same graphs, which needs no other file."""
        head = self.contents.head
        roots = self.load(scratch)
        place = LogPlace(head.index, head.term, head.cluster_id)
        if not isinstance(head, DatabasesHead):
            return write_graph(roots[FIRST.number], place, head.created)
        return write_databases(
            self.contents.directory,
            lambda one: roots[one.number],
            place,
            head.created,
            head.only,
            self.contents.manifest,
        )


@contextmanager
def opened_saved(location: Location, name: str) -> Iterator[SavedBackup]:
    """Open a backup in a location for the duration of a ``with`` block."""
    with location.local_copy(name) as file:
        yield SavedBackup(file, location.describe(name), location)
