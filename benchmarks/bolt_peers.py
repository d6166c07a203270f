"""The same work over Bolt on Rayft and on other databases, by turns, in one run.

    python benchmarks/bolt_peers.py --peer 'Neo4j=/opt/neo4j/bin/neo4j console' \\
        --peer 'ArcadeDB=bolt://127.0.0.1:7688' [--warm-up 10] [--rounds 7]

starts three fresh Rayft servers and the peers. Then they take turns, a short round each, because a
virtual machine's speed changes from minute to minute. A peer is an address, or a command that is
started and stopped here. ``{port}`` in a command becomes a free port; without it the command must
listen on 7687. ``name:password@`` in front of either logs on.
Each database gets 10,000 ``:User`` nodes with an index and 120,000 relationships, most of them to a
few popular users.

Rayft's three servers sync every write to disk on a majority; a peer is one server and does what it
does by default. All share the machine with the client, ``bolt_client.py``.
"""

import argparse
import asyncio
import os
import random
import shlex
import signal
import statistics
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from itertools import product
from typing import Any, NamedTuple

import psutil
from bolt_client import BoltError, Connection, Statement, percentile, run_event_loop
from load import Measurement, machine_facts, measure
from local_cluster import ClusterError, LocalCluster, free_ports

USERS, FRIENDS, BATCH = 10_000, 12, 5_000
START_SECONDS = 120.0
DEFAULT_PORT = 7687

PROBE = Statement("RETURN 1")
INDEX = Statement("CREATE INDEX FOR (u:User) ON (u.id)")
NODES = Statement("UNWIND $rows AS row CREATE (:User {id: row[0], age: row[1]})", ("rows",))
RELATIONSHIPS = Statement(
    "UNWIND $rows AS row MATCH (a:User {id: row[0]}), (b:User {id: row[1]}) "
    "CREATE (a)-[:Friend]->(b)",
    ("rows",),
)
FRIENDS_OF = "MATCH (u:User {id: $id})-[:Friend]->"
READ = Statement("MATCH (u:User {id: $id}) RETURN u.age", ("id",))
CREATE = Statement("CREATE (:Temporary {id: $id})", ("id",))
GROUP_BY = Statement("MATCH (u:User) RETURN u.age, count(*)")
# What a row of the table is called, and the statements that take turns. All but one name a user.
WORK = {
    "point read": (READ,),
    "create": (CREATE,),
    "1 hop": (Statement(f"{FRIENDS_OF}(f) RETURN f.id", ("id",)),),
    "2 hops, distinct": (
        Statement(f"{FRIENDS_OF}()-[:Friend]->(f) RETURN DISTINCT f.id", ("id",)),
    ),
    "group by over 10,000 nodes": (GROUP_BY,),
    "1 create to 2 point reads": (CREATE, READ, READ),
}


Process = tuple[str, int]  # its name and its id


class Figure(NamedTuple):
    """What one kind of work gave on one database."""

    rate: float  # requests a second
    median_seconds: float
    # For one request, of each of the database's processes; empty unless it was started here.
    processor_microseconds: dict[Process, float]


Figures = dict[tuple[str, int], Figure]  # by work and connections


def requests_of(name: str) -> Callable[[], bytes]:
    """Makes requests for users at random, encoded beforehand."""
    rng = random.Random(1)
    made = [
        statement.request(() if statement is GROUP_BY else (rng.randrange(USERS),))
        for _ in range(2_000)
        for statement in WORK[name]
    ]
    return lambda: made[rng.randrange(len(made))]


async def fill(address: str, users: int) -> None:
    """The same graph for everybody."""
    rng = random.Random(1)
    connection = await Connection.connect(address)
    try:
        await connection.run(INDEX)
        for start in range(0, users, BATCH):
            rows = [[user, rng.randint(10, 80)] for user in range(start, start + BATCH)]
            await connection.run(NODES, (rows[: users - start],))
        for _ in range(0, users * FRIENDS, BATCH):
            rows = [
                [rng.randrange(users), min(int(rng.paretovariate(1.2) * 50), users) - 1]
                for _ in range(BATCH)
            ]
            await connection.run(RELATIONSHIPS, (rows,))
    finally:
        connection.close()


async def figures(
    databases: Mapping[str, Sequence[str]], options: argparse.Namespace
) -> dict[str, Figures]:
    """All of ``WORK`` on each database, which is given by its addresses."""
    for addresses in databases.values():
        await fill(addresses[0], USERS)
    return await take_turns(databases, {name: requests_of(name) for name in WORK}, options)


async def take_turns(
    databases: Mapping[str, Sequence[str]],
    work: Mapping[str, Callable[[], bytes]],
    options: argparse.Namespace,
    *,
    managed: bool = False,
) -> dict[str, Figures]:
    """Warm the databases up, and measure each kind of work on all of them in turn.

    A transaction that fails with a transient error, such as a conflict, is not counted.
    """
    for addresses, make in product(databases.values(), work.values()) if options.warm_up else ():
        await measure(addresses, max(options.connections), make, options.warm_up, managed)
    found: dict[str, Figures] = {database: {} for database in databases}
    firsts = {database: started_at(addresses[0]) for database, addresses in databases.items()}
    for name, count in product(work, options.connections):
        rounds: dict[str, list[Measurement]] = {database: [] for database in databases}
        used = {database: Counter[Process]() for database in databases}
        for _, (database, addresses) in product(range(options.rounds), databases.items()):
            before = processor_microseconds(firsts[database])
            one = await measure(addresses, count, work[name], options.seconds, managed)
            used[database] += processor_microseconds(firsts[database]) - before
            for code in one.failures:
                if not (managed and code.startswith("Neo.TransientError.Transaction.")):
                    raise BoltError(f"{database}, {name}: {code}")
            rounds[database].append(one)
        for database, measured in rounds.items():
            requests = sum(one.answered for one in measured)
            found[database][name, count] = Figure(
                statistics.median(one.rate for one in measured),
                statistics.median(percentile(one.latencies, 50) for one in measured),
                {process: each / requests for process, each in used[database].items()},
            )
    return found


def started_at(address: str) -> psutil.Process | None:
    """The first process of the database at an address, if this program has started it."""
    port = address.rpartition(":")[2]
    for first in psutil.Process().children():
        for process in (first, *first.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                if any(str(one.laddr[1]) == port for one in process.net_connections("tcp")):
                    return first
    return None


def processor_microseconds(first: psutil.Process | None) -> Counter[Process]:
    """The processor time that a process and each one below it have used."""
    used = Counter[Process]()
    for process in (first, *first.children(recursive=True)) if first else ():
        with suppress(psutil.NoSuchProcess):
            used[process.name(), process.pid] = round(sum(process.cpu_times()[:2]) * 1e6)
    return used


@contextmanager
def running(peer: str) -> Iterator[str]:
    """The address of a peer; one that is a command runs as long as this context."""
    login, at, command = peer.partition("@")  # of a command, too
    if "://" in peer.partition(" ")[0]:
        yield peer
        return
    if not at or " " in login:
        login, at, command = "", "", peer
    port = free_ports() if "{port}" in peer else DEFAULT_PORT
    process = subprocess.Popen(
        shlex.split(command.replace("{port}", str(port))),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        address = f"{login}{at}127.0.0.1:{port}"
        asyncio.run(answers(address, process))
        yield address
    finally:
        os.killpg(process.pid, signal.SIGTERM)
        process.wait(START_SECONDS)


async def answers(address: str, process: subprocess.Popen[bytes]) -> None:
    """Wait until the peer answers queries."""
    deadline = time.monotonic() + START_SECONDS
    while True:
        try:
            connection = await Connection.connect(address)
            try:
                await connection.run(PROBE)  # some take clients before they have a database
            finally:
                connection.close()
            return
        except (BoltError, OSError) as error:
            if process.poll() is not None or time.monotonic() > deadline:
                raise ClusterError(f"{address} takes no clients: {error}") from error
            await asyncio.sleep(0.5)


def table(results: dict[str, Figures], connections: Sequence[int]) -> str:
    """Markdown; behind each peer's figure how many times better Rayft's is."""
    names = list(results)
    lines = [f"| | {' | '.join(names)} |", "|---|" + "---:|" * len(names)]
    ours = results[names[0]]
    for count in connections:
        for work in WORK:
            rate, median = ours[work, count].rate, ours[work, count].median_seconds
            one = count == 1
            title = f"{work}: " + ("p50, 1 connection" if one else f"a second, {count} connections")
            cells = [f"{median * 1e3:.2f} ms" if one else f"{rate:,.0f}"]
            for peer in names[1:]:
                theirs, slower, _ = results[peer][work, count]
                ratio = slower / median if one else rate / (theirs or float("nan"))
                cells.append(
                    f"{f'{slower * 1e3:.2f} ms' if one else f'{theirs:,.0f}'} ({ratio:.2f})"
                )
            lines.append(f"| {title} | {' | '.join(cells)} |")
    return "\n".join(lines)


def parser_for_peers(description: str, connections: str) -> argparse.ArgumentParser:
    """The options of a benchmark beside peers."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument(
        "--peer",
        action="append",
        default=[],
        metavar="NAME=COMMAND|ADDRESS",
        help="another database: a command that starts it, or bolt://host:port",
    )
    parser.add_argument("--seconds", type=float, default=1.0, help="length of a round")
    parser.add_argument(
        "--warm-up",
        type=float,
        default=0.0,
        metavar="SECONDS",
        help="of each kind of work before the first round; those in Java need some 10",
    )
    parser.add_argument("--rounds", type=int, default=7, help="rounds of which the median counts")
    parser.add_argument("--connections", default=connections, help="numbers, by commas")
    return parser


def parse(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """The command line; ends the program with status 2 when it is wrong."""
    options = parser.parse_args()
    try:
        options.connections = [int(count) for count in options.connections.split(",")]
        options.peer = dict(peer.split("=", 1) for peer in options.peer)
    except ValueError:
        parser.error("write --connections as 1,64 and --peer as 'Neo4j=bolt://127.0.0.1:7688'")
    if sum("://" not in peer and "{port}" not in peer for peer in options.peer.values()) > 1:
        parser.error("all peers run at once: write {port} in their commands, or give addresses")
    return options


def compare(
    options: argparse.Namespace,
    measure_all: Callable[..., Coroutine[Any, Any, dict[str, Figures]]],
    show: Callable[[dict[str, Figures], Sequence[int]], str],
    variants: Mapping[str, AbstractContextManager[LocalCluster]],
) -> int:
    """Start Rayft and the peers, measure them, and print a table. Returns the exit status.

    ``variants`` are further clusters of Rayft, with other settings.
    """
    print("\n".join(f"- {fact}" for fact in machine_facts()), flush=True)
    try:
        with ExitStack() as started:
            databases = {"Rayft, three servers": started.enter_context(LocalCluster()).addresses}
            for name, cluster in variants.items():
                databases[name] = started.enter_context(cluster).addresses
            for name, peer in options.peer.items():
                databases[name] = [started.enter_context(running(peer))]
            results = run_event_loop(measure_all(databases, options))
    except (BoltError, ClusterError, OSError, ValueError) as error:
        print(f"{sys.argv[0]}: {error}", file=sys.stderr)
        return 1
    print(f"\n{show(results, options.connections)}")
    return 0


def main() -> int:
    """Run the benchmark; exit status 1 if a database cannot be measured."""
    parser = parser_for_peers("The same work on Rayft and on other databases.", "1,64")
    return compare(parse(parser), figures, table, variants={})


if __name__ == "__main__":
    sys.exit(main())
