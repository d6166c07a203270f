"""A disk in memory: blocks for the tests of stored roots, and files for rows that spill."""

from weakref import WeakSet

from rayft.actors.upgrade.roots.reader import OLD_VERSION, open_any_root
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import PeekableExtent, Shared, block_name
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import SEARCH_VERSION, write_root
from tests.support.legacy_roots import write_legacy_root


class Held(PeekableExtent):
    """One block, which is verified at its first read."""

    def __init__(self, name: bytes, data: bytes) -> None:
        self.name, self.data = name, data
        self.moved = self.verified = False

    def read(self) -> memoryview:
        if not self.verified and block_name(self.data) != self.name:
            raise CorruptionError(f"block {self.name.hex()} is damaged")
        self.verified = True
        return memoryview(self.data)

    def peek(self, start: int, size: int) -> bytes | None:
        return self.data[start : start + size]


class BlockStore:
    """``used`` has the names of the root written last, and ``written`` the bytes that it added."""

    def __init__(self, version: int = SEARCH_VERSION) -> None:
        self.version = version
        self.blocks: dict[bytes, Held] = {}
        self.used: set[bytes] = set()
        self.written = 0
        self.shared = Shared()
        self.defers_merges = False
        self.may_narrow = True

    def keep(self, name: bytes) -> bool:
        self.used.add(name)
        return name in self.blocks

    def put(self, name: bytes, data: bytes) -> None:
        assert name == block_name(data)
        self.blocks[name] = Held(name, data)
        self.written += len(data)

    def find(self, name: bytes) -> Held | None:
        return self.blocks.get(name)

    def write(self, root: Root) -> bytes:
        """Write a fork of ``root``, and return the name of its top block."""
        self.used, self.written = set(), 0
        if self.version == OLD_VERSION:
            steps = write_legacy_root(root.fork(), self)
        else:
            steps = write_root(
                root.fork(),
                self,
                with_searches=self.version == SEARCH_VERSION,
                may_narrow=self.may_narrow,
                defers_merges=lambda: self.defers_merges,
            )
        while True:
            try:
                next(steps)
            except StopIteration as end:
                top: bytes = end.value
                return top

    def reopened(self, root: Root) -> Root:
        """Write ``root``, and open it from its blocks."""
        twin = open_any_root(self.write(root), self, shared=self.shared)
        twin.database = root.database
        return twin


class File:
    def __init__(self):
        self.data = bytearray()
        self.append, self.close = self.data.extend, self.data.clear

    @property
    def size_bytes(self):
        return len(self.data)

    def read(self, offset, size_bytes):
        return bytes(self.data[offset : offset + size_bytes])


class Files:
    def __init__(self, room=True):
        self.open, self.count, self.has_room = WeakSet(), 0, lambda _: room

    def create(self):
        self.open.add(file := File())
        self.count += 1
        return file

    def size_bytes(self):
        return sum(file.size_bytes for file in self.open)
