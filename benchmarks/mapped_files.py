"""Memory, time to restart and disk space of a large graph, beside an older release and peers.

    python benchmarks/mapped_files.py [--scale 10] [--release 'f5bc10c=old/bin/memgraph_ha'] \\
        [--peer 'Neo4j=/opt/neo4j/run {port} {directory}'] [--data FOLDER]

loads a million nodes with three strings and two indexes, and 5 million relationships, into one
database after the other, over two connections. Then it stops all servers, starts them again, and
asks for a node by an indexed string until that is answered. A peer is given as for
``bolt_peers.py``, and keeps its data in ``{directory}``. Memory is what the system cannot reclaim
(``RssAnon``): of Rayft's largest server, and of all processes of a peer. The files stay in the page
cache. A restart includes that of Ray, so Rayft's servers are also killed once while Ray goes on.
Linux only.

``--peer-import 'COMMAND {directory}'`` names a ``neo4j-admin`` for that directory. The peer is then
loaded by its offline import, which is its fastest way. Making the CSV files is not timed.

``--data FOLDER`` keeps the loaded databases and the figures of their loads for later runs, and
``--load-only NAME`` prepares one of them there.

With ``--memory-limit MIB`` the servers of this checkout have that limit. The graph is then also
scanned, backed up to a folder and to a file, and restored from both into new clusters with the same
limit. A further column has the same files without a limit.
"""

import argparse
import asyncio
import json
import os
import random
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Protocol

from bolt_client import BoltError, BoltFailure, Connection, Statement
from bolt_peers import running
from idle import family
from load import machine_facts
from local_cluster import SERVERS, ClusterError, LocalCluster, kill_server, server_pid

NODES, DEGREE, BATCH = 1_000_000, 5, 20_000
CONNECTIONS = 2
LOOKUPS = 2_000
# The users in the part of the graph that is read again and again, and how often.
PART, PART_READS = 10_000, 30
SETTLE_SECONDS = 15.0  # for snapshots to be written, and for memory to be returned
PATIENCE_SECONDS = 1_800.0

INDEXES = [Statement(f"CREATE INDEX FOR (u:User) ON (u.{key})") for key in ("id", "email")]
AWAIT_INDEXES = Statement("CALL db.awaitIndexes(1800)")
CREATE_NODES = Statement(
    "UNWIND range($first, $last) AS i CREATE (:User {id: i, name: 'User number ' + toString(i), "
    "email: 'user' + toString(i) + '@example.com', city: 'City ' + toString(i % 5000)})",
    ("first", "last"),
)
CREATE_RELATIONSHIPS = Statement(
    "UNWIND range($first, $last) AS i WITH i / $degree AS a, (i * 2654435761) % 4294967291 % $n "
    "AS b MATCH (x:User {id: a}) MATCH (y:User {id: b}) CREATE (x)-[:KNOWS]->(y)",
    ("first", "last", "degree", "n"),
)
FRIENDS = Statement("MATCH (:User {email: $email})-[:KNOWS]->(f) RETURN f.name", ("email",))
READ_PART = Statement(
    "MATCH (u:User)-[:KNOWS]->(f) WHERE 0 <= u.id < $part AND u.name ENDS WITH '7' "
    "RETURN count(DISTINCT f.city)",
    ("part",),
)
CHANGE = Statement("MATCH (u:User) WHERE u.id % $step = 0 SET u.city = 'Moved'", ("step",))
SCAN = Statement("MATCH (u:User)-[:KNOWS]->() WHERE u.name ENDS WITH '7' RETURN count(*)")

RESTART = "restart to the first indexed answer"

Figures = dict[str, str]


async def retried(address: str, statement: Statement, values: Sequence[Any] = ()) -> Any:
    """The rows of a statement, which is sent again while it is refused for the time being."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        connection = await Connection.connect(address)
        try:
            return await connection.run(statement, values, PATIENCE_SECONDS)
        except BoltFailure as error:
            if ".TransientError." not in error.code or time.monotonic() > deadline:
                raise
        finally:
            connection.close()
        await asyncio.sleep(0.1)


async def create_indexes(address: str) -> None:
    for index in (*INDEXES, AWAIT_INDEXES):
        await retried(address, index)


def import_offline(command: str, nodes: int) -> float:
    """Give ``neo4j-admin`` the graph that ``fill`` creates, and return the seconds that it took."""
    with tempfile.TemporaryDirectory(prefix="rayft-") as folder:
        with Path(folder, "users.csv").open("w") as file:
            file.write(":ID,id:long,name,email,city\n")
            file.writelines(
                f"{i},{i},User number {i},user{i}@example.com,City {i % 5000}\n"
                for i in range(nodes)
            )
        with Path(folder, "knows.csv").open("w") as file:
            file.write(":START_ID,:END_ID\n")
            file.writelines(
                f"{i // DEGREE},{i * 2654435761 % 4294967291 % nodes}\n"
                for i in range(nodes * DEGREE)
            )
        words = [*shlex.split(command), "database", "import", "full", "neo4j", "--id-type=actual"]
        words += ["--nodes=User=users.csv", "--relationships=KNOWS=knows.csv"]
        began = time.monotonic()
        subprocess.run(words, check=True, cwd=folder, stdout=subprocess.DEVNULL)
        return time.monotonic() - began


async def fill(address: str, nodes: int) -> None:
    async def send(statement: Statement, firsts: Iterator[int], count: int, *more: int) -> None:
        for first in firsts:
            await retried(address, statement, (first, min(first + BATCH, count) - 1, *more))

    await create_indexes(address)
    for statement, count, more in (
        (CREATE_NODES, nodes, ()),
        (CREATE_RELATIONSHIPS, nodes * DEGREE, (DEGREE, nodes)),
    ):
        firsts = iter(range(0, count, BATCH))
        await asyncio.gather(*(send(statement, firsts, count, *more) for _ in range(CONNECTIONS)))


async def read_part(address: str) -> float:
    """The median seconds of a read of the first users and their friends."""
    connection, seconds = await Connection.connect(address), []
    try:
        for _ in range(PART_READS):
            began = time.monotonic()
            await connection.run(READ_PART, (PART,), PATIENCE_SECONDS)
            seconds.append(time.monotonic() - began)
    finally:
        connection.close()
    return statistics.median(seconds)


async def look_up(address: str, users: Sequence[int]) -> None:
    """Read the friends of each of the users, and check their number."""
    connection = await Connection.connect(address)
    try:
        for user in users:
            rows = await connection.run(FRIENDS, (f"user{user}@example.com",), PATIENCE_SECONDS)
            if len(rows) != DEGREE:
                raise ClusterError(f"user {user} has {len(rows)} friends, not {DEGREE}")
    finally:
        connection.close()


class GaveUpError(ClusterError):
    """The command that runs a database has ended by itself."""


async def first_answer(address: str, user: int) -> None:
    began = time.monotonic()
    while (seconds := time.monotonic() - began) < PATIENCE_SECONDS:
        if os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            raise GaveUpError(f"gives up after {seconds:.0f} s")
        try:
            return await look_up(address, [user])
        except BoltError, OSError:
            await asyncio.sleep(0.05)
    raise ClusterError(f"{address} does not answer")


def anonymous_bytes(process: int | None) -> int:
    try:
        status = Path(f"/proc/{process}/status").read_text()
        return int(status.partition("RssAnon:")[2].split()[0]) * 1024
    except OSError, IndexError:  # it has just ended
        return 0


def megabytes(size: float) -> str:
    return f"{size / 1e6:,.0f} MB"


def directory_bytes(directory: Path) -> int:
    return sum(path.stat().st_blocks * 512 for path in directory.rglob("*") if path.is_file())


class System(Protocol):
    """A database with its files in ``root``."""

    @property
    def root(self) -> Path: ...

    def start(self) -> AbstractContextManager[str]:
        """Run the database for the length of a ``with`` block, which gets its address."""

    def memory(self) -> int: ...

    def disk(self) -> int: ...


@dataclass(frozen=True)
class Rayft:
    """A cluster of this checkout, or of the release whose ``memgraph_ha`` is ``program``."""

    root: Path
    servers: int
    program: str = ""
    limit_mib: int = 0

    @contextmanager
    def start(self) -> Iterator[str]:
        flags = [f"--memory_limit={self.limit_mib}"] if self.limit_mib else []
        self.root.mkdir(parents=True, exist_ok=True)
        cluster = LocalCluster(
            keep=True, servers=self.servers, program=self.program, flags=flags, root=self.root
        )
        try:
            cluster.start(wait=not cluster.directory.exists())
            yield cluster.addresses[0]
        finally:
            cluster.stop()

    def memory(self) -> int:
        ids = range(1, self.servers + 1)
        return max(anonymous_bytes(server_pid(self.root / "data", server)) for server in ids)

    def disk(self) -> int:
        return directory_bytes(self.root / "data" / "server_1")

    def kill(self) -> None:
        for server in range(1, self.servers + 1):
            kill_server(self.root / "data", server)


@dataclass(frozen=True)
class Peer:
    """Another database, which ``command`` runs."""

    root: Path
    command: str
    importer: str = ""

    def start(self) -> AbstractContextManager[str]:
        return running(self.command.replace("{directory}", str(self.root)))

    def memory(self) -> int:
        return sum(map(anonymous_bytes, family(os.getpid()).keys() - {os.getpid()}))

    def disk(self) -> int:
        return directory_bytes(self.root)


def load(system: System, nodes: int) -> Figures:
    """Load a database, unless an earlier run has done that."""
    saved = system.root / "loaded.json"
    if not saved.exists():
        shutil.rmtree(system.root, ignore_errors=True)  # of a load that was interrupted
        figures, importer = {}, system.importer if isinstance(system, Peer) else ""
        seconds = importer and import_offline(importer.format(directory=system.root), nodes)
        with system.start() as address:
            asyncio.run(retried(address, Statement("RETURN 1")))
            figures["memory when empty"] = "" if importer else megabytes(system.memory())
            began = time.monotonic()
            asyncio.run(create_indexes(address) if importer else fill(address, nodes))
            seconds = (seconds or 0.0) + time.monotonic() - began
            figures["time to load"] = f"{seconds:.0f} s" + (", offline" if importer else "")
            time.sleep(SETTLE_SECONDS)
            figures["memory after the load"] = megabytes(system.memory())
        figures["disk, one server"] = megabytes(system.disk())
        saved.write_text(json.dumps(figures))
    return dict(json.loads(saved.read_text()))


def restart(system: System, nodes: int) -> Figures:
    """Start a loaded database, and read from it."""
    figures, rng = {}, random.Random(1)
    began = time.monotonic()
    with system.start() as address:
        asyncio.run(first_answer(address, nodes // 2))
        figures[RESTART] = f"{time.monotonic() - began:.1f} s"
        users = [rng.randrange(nodes) for _ in range(LOOKUPS)]
        for when in ("first", "again"):
            began = time.monotonic()
            asyncio.run(look_up(address, users))
            milliseconds = (time.monotonic() - began) / LOOKUPS * 1e3
            figures[f"a user's friends, {when}"] = f"{milliseconds:.2f} ms"
        milliseconds = asyncio.run(read_part(address)) * 1e3
        figures[f"a read of {PART:,} users, median"] = f"{milliseconds:.1f} ms"
        time.sleep(SETTLE_SECONDS / 3)
        figures["memory after the restart and these reads"] = megabytes(system.memory())
        if isinstance(system, Rayft):
            began = time.monotonic()
            system.kill()
            asyncio.run(first_answer(address, nodes // 3))
            figures["all servers killed, to that answer"] = f"{time.monotonic() - began:.1f} s"
    return figures


def scan(address: str, nodes: int) -> None:
    ((count,),) = asyncio.run(retried(address, SCAN))
    if count != DEGREE * len(range(7, nodes, 10)):
        raise ClusterError(f"the scan has counted {count} relationships")


def run_command(system: Rayft, *arguments: str | Path) -> str:
    """Run ``memgraph_ha``; return its time, and the most memory of a server and of itself."""
    program = Path(sys.executable).parent / "memgraph_ha"
    began, server, own = time.monotonic(), 0, 0
    with subprocess.Popen([program, *arguments], stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            server, own = max(server, system.memory()), max(own, anonymous_bytes(process.pid))
            time.sleep(0.05)
    if process.returncode:
        raise ClusterError(f"memgraph_ha {arguments[0]} has failed")
    seconds = time.monotonic() - began
    return f"{seconds:.0f} s; server {megabytes(server)}, command {megabytes(own)}"


def back_up_and_restore(system: Rayft, nodes: int, scratch: Path) -> Figures:
    """Scan a loaded graph, back it up, and restore it into new clusters."""
    figures, folder, file = {}, scratch / "backups", scratch / "graph.backup"
    with system.start() as address:
        asyncio.run(first_answer(address, 0))
        began = time.monotonic()
        scan(address, nodes)
        figures["a scan of all names"] = f"{time.monotonic() - began:.1f} s"
        figures["a backup to a folder"] = run_command(system, "backup", f"{folder}/", "-a", address)
        size = directory_bytes(folder)
        asyncio.run(retried(address, CHANGE, (max(nodes // 1_000, 1),)))
        figures["again, after 1,000 changes"] = run_command(system, "backup", folder, "-a", address)
        more = directory_bytes(folder) - size
        figures["size of these two"] = f"{megabytes(size)} and {more / 1e6:.1f} MB"
        figures["a backup to a file"] = run_command(system, "backup", file, "-a", address)
        figures["size of the file"] = megabytes(file.stat().st_size)
    for kind, source in (("folder", folder), ("file", file)):
        new = replace(system, root=scratch / kind)
        with new.start() as address:
            restored = run_command(new, "restore", source, "-a", address)
            figures[f"a restore from the {kind}"] = restored
            scan(address, nodes)
            asyncio.run(look_up(address, range(0, nodes, nodes // 100)))
        shutil.rmtree(new.root)
    return figures


def systems_of(options: argparse.Namespace, folder: Path, nodes: int) -> dict[str, System]:
    """The databases to measure, by name. Each kind of load has a directory of its own."""
    servers, limit = options.servers, options.memory_limit
    own = Rayft(folder / f"Rayft-{nodes}-{servers}-{limit}", servers, limit_mib=limit)
    systems: dict[str, System] = {"Rayft": own}
    if options.release:
        name, _, program = options.release.partition("=")
        systems[name] = Rayft(folder / f"{name}-{nodes}-{servers}", servers, program)
    if options.peer:
        name, _, command = options.peer.partition("=")
        systems[name] = Peer(folder / f"{name}-{nodes}", command, options.peer_import)
    return systems


def measure(options: argparse.Namespace, nodes: int, scratch: Path) -> dict[str, Figures]:
    results: dict[str, Figures] = {}
    for name, system in systems_of(options, (options.data or scratch).resolve(), nodes).items():
        if options.load_only in (None, name):
            figures = results[name] = load(system, nodes)
        if options.load_only is not None:
            continue
        try:
            figures |= restart(system, nodes)
        except GaveUpError as error:
            if name == "Rayft":
                raise
            figures[RESTART] = str(error)
        if isinstance(system, Rayft) and system.limit_mib:
            results["without the limit"] = restart(replace(system, limit_mib=0), nodes)
            figures |= back_up_and_restore(system, nodes, scratch)
        print(name, figures, file=sys.stderr, flush=True)
    return results


def main() -> int:
    """Run the benchmark; exit status 1 if a database does not start, or answers wrongly."""
    parser = argparse.ArgumentParser(description="Memory, restart and disk of a large graph.")
    parser.add_argument("--scale", type=float, default=1.0, help="millions of nodes (default 1)")
    parser.add_argument("--release", metavar="NAME=PATH", help="memgraph_ha of another version")
    parser.add_argument("--peer", metavar="NAME=COMMAND", help="another database")
    parser.add_argument("--peer-import", default="", metavar="COMMAND", help="its neo4j-admin")
    parser.add_argument("--servers", type=int, default=SERVERS, help="of Rayft (default 3)")
    parser.add_argument("--memory-limit", type=int, default=0, metavar="MIB")
    parser.add_argument("--data", type=Path, metavar="FOLDER", help="keep the loaded data here")
    parser.add_argument("--load-only", metavar="NAME", help="only load this database into --data")
    options = parser.parse_args()
    if options.load_only and not options.data:
        parser.error("--load-only needs --data")
    nodes = int(NODES * options.scale)
    print(*machine_facts(), f"{nodes:,} nodes, {DEGREE * nodes:,} relationships", sep="\n")
    try:
        with tempfile.TemporaryDirectory(prefix="rayft-") as scratch:
            results = measure(options, nodes, Path(scratch))
    except (ClusterError, BoltError) as error:
        print(error, file=sys.stderr)
        return 1
    print(f"\n| | {' | '.join(results)} |\n|---|" + "---:|" * len(results))
    for row in next(iter(results.values()), ()):
        print(f"| {row} | {' | '.join(figures.get(row, '') for figures in results.values())} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
