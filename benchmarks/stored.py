"""A root on mapped blocks beside one in the heap: memory, opening, queries and checkpoints.

    python benchmarks/stored.py FOLDER [--nodes 1000000]

The graph has three strings for each node, two indexes, and five relationships for each node. It is
built once and kept in FOLDER, as an image and as a file of blocks. Each form is then measured in a
process of its own. Times are processor times, and for a query the least of five. Memory is what the
system cannot reclaim (Linux).
"""

import argparse
import ctypes
import gc
import mmap
import struct
import subprocess
import sys
import timeit
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random
from time import process_time

import numpy as np

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent), str(HERE)]

from engine import Database  # noqa: E402

from rayft.graph.errors import CorruptionError  # noqa: E402
from rayft.graph.storage.base.blocks import NAME_BYTES, Shared, block_name  # noqa: E402
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot  # noqa: E402
from rayft.graph.storage.store import IdAllocator, Root  # noqa: E402
from rayft.graph.storage.stored.roots import adopt, open_root, write_root  # noqa: E402
from rayft.graph.storage.write_set import WriteSet  # noqa: E402
from rayft.graph.values.vector import Vector  # noqa: E402

_BATCH = 50_000
_HEAD = struct.Struct(f"<{NAME_BYTES}sQ")
FIRST = "MATCH (u:User {email: 'user77@example.com'})-[:KNOWS]->(f) RETURN f.name"
QUERIES = {
    "group by a string": "MATCH (u:User) RETURN u.city, count(*)",
    "search a string": "MATCH (u:User) WHERE u.name CONTAINS '777' RETURN count(*)",
    "filter a number": "MATCH (u:User) WHERE u.age > 50 RETURN avg(u.id)",
    "all relationships": "MATCH (a)-[:KNOWS]->(b) WHERE a.age < b.age RETURN count(*)",
    "six hops": "MATCH (:User {id: 5})-[*1..6]-(b) RETURN count(DISTINCT b.city)",
    "index order": "MATCH (u:User) WHERE u.id > 5000 RETURN u.email ORDER BY u.id LIMIT 20000",
}
WRITES = (
    "MATCH (u:User {id: $a}) SET u.age = $b % 90, u.name = 'renamed ' + $b",
    "MATCH (a:User {id: $a}), (b:User {id: $b}) CREATE (a)-[:KNOWS]->(b)",
    "CREATE (:User {id: -1 - $n, email: 'new' + $n, name: 'new ' + $a, city: 'city 1'})",
    "MATCH (:User {id: $a})-[r]->() WITH r LIMIT 1 DELETE r",
)


@dataclass(slots=True, eq=False)
class Mapped:
    name: bytes
    view: memoryview
    verified: bool = False
    moved: bool = False

    def read(self) -> memoryview:
        if not self.verified and block_name(self.view) != self.name:
            raise CorruptionError("a block is damaged")
        self.verified = True
        return self.view


class BlockFiles:
    """Files of blocks, each block after its name and length. The last one of a file is its top."""

    def __init__(self) -> None:
        self.blocks: dict[bytes, Mapped | None] = {}

    def keep(self, name: bytes) -> bool:
        return name in self.blocks

    def put(self, name: bytes, data: bytes) -> None:
        self.blocks[name] = None
        self.file.writelines([_HEAD.pack(name, len(data)), data, bytes(-len(data) % 8)])

    def find(self, name: bytes) -> Mapped | None:
        return self.blocks.get(name)

    def write(self, root: Root, path: Path) -> None:
        with path.open("wb") as self.file:
            for _ in write_root(root, self):
                pass

    def map(self, path: Path) -> bytes:
        with path.open("rb") as file:
            view = memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))
        while view:
            name, length = _HEAD.unpack_from(view)
            self.blocks[name] = Mapped(name, view[_HEAD.size : _HEAD.size + length])
            view = view[_HEAD.size + length + -length % 8 :]
        return bytes(name)


def anonymous_mb() -> float:
    gc.collect()
    ctypes.CDLL(None).malloc_trim(0)  # as a server does
    status = Path("/proc/self/status").read_text()
    return int(status.partition("RssAnon:")[2].split()[0]) * 1024 / 1e6


@contextmanager
def timed(what: str) -> Iterator[None]:
    began = process_time()
    yield
    print(f"  {what:34}{(process_time() - began) * 1e3:9.1f} ms{anonymous_mb():8.0f} MB")


def build(folder: Path, nodes: int) -> None:
    database, rng = Database(), np.random.default_rng(1)
    database.run("CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE", {})
    database.run("CREATE INDEX FOR (u:User) ON (u.email)", {})
    for first in range(0, nodes, _BATCH):
        ids, write_set = range(first, min(first + _BATCH, nodes)), WriteSet()
        values = {
            "id": list(ids),
            "age": [i * 7 % 90 for i in ids],
            "name": [f"Person number {i}" for i in ids],
            "email": [f"user{i}@example.com" for i in ids],
            "city": [f"city {i * 13 % 1000}" for i in ids],
        }
        properties = {key: Vector.from_values(column) for key, column in values.items()}
        write_set.create_nodes(np.array(ids), ("User",), properties)
        database.root.apply(write_set)
    for first in range(0, 5 * nodes, nodes):
        write_set, (starts, ends) = WriteSet(), rng.integers(0, nodes, (2, nodes))
        write_set.create_relationships(np.arange(nodes) + first, "KNOWS", starts, ends, {})
        database.root.apply(write_set)
    with (folder / "image").open("wb") as file:
        file.writelines(write_snapshot(database.root))
    files = BlockFiles()
    with timed("write all blocks"):
        files.write(database.root, folder / "blocks")
    with timed("adopt them"):
        files.map(folder / "blocks")
        adopt(database.root, files)
    print(f"  {len(files.blocks)} blocks, {(folder / 'blocks').stat().st_size / 1e6:.0f} MB")


def database_on(root: Root) -> Database:
    database = Database()
    database.root = root
    database.allocator = IdAllocator(root.next_node_id, root.next_relationship_id)
    return database


def small_writes(database: Database, nodes: int, seed: int) -> None:
    rng = Random(seed)
    for n in range(1_000):
        values = {"a": rng.randrange(nodes), "b": rng.randrange(nodes), "n": 1_000 * seed + n}
        database.run(WRITES[n % len(WRITES)], values)


def queries(database: Database) -> None:
    for name, text in QUERIES.items():
        least = min(timeit.repeat(partial(database.run, text, {}), timer=process_time, number=1))
        print(f"  {name:34}{least * 1e3:9.1f} ms{anonymous_mb():8.0f} MB")


def measure(folder: Path, nodes: int, form: str) -> None:
    print(f"{form}, in a process of {anonymous_mb():.0f} MB")
    files = BlockFiles()
    with timed("open, and a first indexed query"):
        if form == "heap":
            root = read_snapshot([(folder / "image").read_bytes()])
        else:
            root = open_root(files.map(folder / "blocks"), files)
        database = database_on(root)
        database.run(FIRST, {})
    queries(database)
    for seed in range(2):
        with timed("1,000 small writes"):
            small_writes(database, nodes, seed)
        if form == "mapped":
            with timed("their checkpoint"):
                files.write(database.root, folder / f"changes{seed}")
            files.map(folder / f"changes{seed}")
            with timed(f"adopt its {(folder / f'changes{seed}').stat().st_size / 1e6:.2f} MB"):
                adopt(database.root, files)
    queries(database)


def measure_forks(folder: Path, nodes: int, count: int) -> None:
    files, shared, tops, size = BlockFiles(), Shared(), [], 0
    root = open_root(files.map(folder / "blocks"), files, shared=shared)
    for seed in range(count):
        database = database_on(open_root(files.map(folder / "blocks"), files))
        small_writes(database, nodes, seed)
        files.write(database.root, folder / f"fork{seed}")
        tops.append(files.map(folder / f"fork{seed}"))
        size += (folder / f"fork{seed}").stat().st_size
    before = anonymous_mb()
    forks = [open_root(top, files, shared=shared) for top in tops]
    for each in (root, *forks):
        database_on(each).run(FIRST, {})
    each_mb = (anonymous_mb() - before) / count
    print(f"a fork with 1,000 writes: {size / count / 1e6:.2f} MB stored, {each_mb:.2f} MB opened")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--nodes", type=int, default=1_000_000)
    parser.add_argument("--only", choices=["build", "heap", "mapped", "forks"])
    given = parser.parse_args()
    folder = given.folder / str(given.nodes)
    if given.only == "build":
        folder.mkdir(parents=True, exist_ok=True)
        build(folder, given.nodes)
    elif given.only == "forks":
        measure_forks(folder, given.nodes, 10)
    elif given.only:
        measure(folder, given.nodes, given.only)
    else:
        for part in ["build", "heap", "mapped", "forks"][(folder / "blocks").exists() :]:
            subprocess.run([sys.executable, *sys.argv, "--only", part], check=True)


if __name__ == "__main__":
    main()
