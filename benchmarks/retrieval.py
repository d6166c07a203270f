"""Search by vectors and by words, on Rayft and on other databases, in one run.

    python benchmarks/retrieval.py --peer 'Neo4j=bolt://127.0.0.1:7688' [--size 100000]

Each database gets nodes with a vector of 384 numbers and a text of eight words, then both indexes,
then more nodes. Vectors lie around centres, as those of texts do, and words are as unevenly common
as in a language. ``--only vectors`` and ``--only texts`` leave out the other kind. Measured are

* writing, in nodes a second, by one client in batches of 500, without and with the indexes;
* building: until the index is complete on each server, and again after the further nodes;
* memory: by how much the process that has the index grows meanwhile (if it runs on this machine);
* recall: how many of the ten nearest by exact search are among the ten that are found;
* searches a second, by 1 connection and by 16, in read mode: ten nodes with scores. The
  databases take turns in short rounds, of which the median counts;
* the processor time of a search, in all processes of a database that was started here.

Without ``--peer Rayft=...`` fresh servers are started, three or ``--servers``; each has its own
index, so on one machine that many indexes are built at a time.
"""

import argparse
import asyncio
import os
import random
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

import numpy as np
import numpy.typing as npt
from bolt_client import BoltError, Connection, Statement, run_event_loop
from bolt_peers import parse, parser_for_peers, running, take_turns
from load import machine_facts
from local_cluster import ClusterError, LocalCluster, server_pid
from mapped_files import SETTLE_SECONDS, anonymous_bytes

DIMENSIONS, CENTRES, SPREAD = 384, 1_000, 0.8
WORDS, WORDS_EACH = 50_000, 8
BATCH, QUERIES, NEAREST, MORE = 500, 200, 10, 5_000
BUILD_SECONDS = 3_600.0

VECTOR, TEXT = "vector", "full-text"
KINDS = {None: (VECTOR, TEXT), "vectors": (VECTOR,), "texts": (TEXT,)}  # by --only
_CREATE = "UNWIND $rows AS row CREATE (d:Document {id: row[0], text: row[1]})"
WRITE = Statement(
    f"{_CREATE} WITH d, row CALL db.create.setNodeVectorProperty(d, 'embedding', row[2])",
    ("rows",),
)
WRITE_TEXTS = Statement(_CREATE, ("rows",))
VECTORS = Statement(
    "CREATE VECTOR INDEX embeddings FOR (d:Document) ON (d.embedding) OPTIONS {indexConfig: "
    f"{{`vector.dimensions`: {DIMENSIONS}, `vector.similarity_function`: 'cosine'}}}}"
)
TEXTS = Statement("CREATE FULLTEXT INDEX texts FOR (d:Document) ON EACH [d.text]")
BUILT = Statement(
    "SHOW INDEXES YIELD name, state, populationPercent WHERE name = $name", ("name",), read=True
)
NEAR = Statement(
    f"CALL db.index.vector.queryNodes('embeddings', {NEAREST}, $vector) YIELD node, score "
    "RETURN node.id, score",
    ("vector",),
    read=True,
)
FOUND = Statement(
    f"CALL db.index.fulltext.queryNodes('texts', $query, {{limit: {NEAREST}}}) YIELD node, score "
    "RETURN node.id, score",
    ("query",),
    read=True,
)
SEARCHED = {VECTOR: (VECTORS, "embeddings"), TEXT: (TEXTS, "texts")}

Matrix = npt.NDArray[np.float32]


class Data:
    """The same vectors and texts for everybody."""

    def __init__(self, size: int, kinds: Sequence[str] = (VECTOR, TEXT)) -> None:
        rng = np.random.default_rng(1)
        count = size + QUERIES if VECTOR in kinds else 0
        centres = rng.standard_normal((CENTRES, DIMENSIONS), np.float32)
        vectors = rng.standard_normal((count, DIMENSIONS), np.float32)
        vectors *= SPREAD
        for start in range(0, count, 10_000):
            part = vectors[start : start + 10_000]
            part += centres[rng.integers(0, CENTRES, len(part))]
            part /= np.linalg.norm(part, axis=1, keepdims=True)
        self.vectors: Matrix = vectors[: count - QUERIES]
        self.queries: Matrix = vectors[count - QUERIES :]
        common = 1 / np.arange(1, WORDS + 1)
        drawn = rng.choice(WORDS, (size, WORDS_EACH), p=common / common.sum())
        self.texts = [" ".join([f"word{number}" for number in row]) for row in drawn.tolist()]

    def rows(self, start: int, stop: int) -> list[list[object]]:
        if not len(self.vectors):
            return [[id, self.texts[id]] for id in range(start, stop)]
        return [
            [id, self.texts[id], self.vectors[id].astype(float).tolist()]
            for id in range(start, stop)
        ]


async def write(connection: Connection, data: Data, start: int, stop: int) -> float:
    """Nodes a second."""
    statement = WRITE if len(data.vectors) else WRITE_TEXTS
    seconds = 0.0
    for first in range(start, stop, BATCH):
        rows = data.rows(first, min(first + BATCH, stop))
        begin = time.perf_counter()
        await connection.run(statement, (rows,), timeout=BUILD_SECONDS)
        seconds += time.perf_counter() - begin
    return (stop - start) / seconds


def listener(address: str) -> int | None:
    """The process on this machine that listens at an address."""
    port = int(address.rpartition(":")[2])
    sockets = set()
    for table in ("tcp", "tcp6"):
        for line in Path("/proc/net", table).read_text().splitlines()[1:]:
            fields = line.split()
            if fields[3] == "0A" and int(fields[1].rpartition(":")[2], 16) == port:
                sockets.add(f"socket:[{fields[9]}]")
    for place in Path("/proc").glob("[0-9]*/fd/*"):
        try:
            if os.readlink(place) in sockets:
                return int(place.parts[2])
        except OSError:  # closed meanwhile, or somebody else's
            continue
    return None


def resident_mb(process: int | None) -> float:
    """Memory of a process without its mapped files; 0 if it is not known."""
    return anonymous_bytes(process) / 1e6


async def built(addresses: Sequence[str], name: str) -> float:
    """Seconds until an index is there and complete, on each server."""
    begin = time.perf_counter()
    for address in addresses:
        connection = await Connection.connect(address)
        try:
            while time.perf_counter() - begin < BUILD_SECONDS:
                ((_, state, percent),) = await connection.run(BUILT, (name,))
                if state == "ONLINE" and float(percent) >= 100:
                    break
                await asyncio.sleep(0.2)
        finally:
            connection.close()
    return time.perf_counter() - begin


async def recall(connection: Connection, data: Data) -> float:
    right = 0
    for query in data.queries:
        expected = np.argpartition(-(data.vectors @ query), NEAREST)[:NEAREST]
        rows = await connection.run(NEAR, (query.astype(float).tolist(),))
        right += len({row[0] for row in rows} & set(expected.tolist()))
    return right / NEAREST / len(data.queries)


def requests(statement: Statement, values: Sequence[object]) -> Callable[[], bytes]:
    """Requests at random, encoded beforehand."""
    rng = random.Random(1)
    made = [statement.request((value,)) for value in values]
    return lambda: made[rng.randrange(len(made))]


async def figures(
    addresses: Sequence[str], process: int | None, data: Data, options: argparse.Namespace
) -> dict[str, str]:
    """Fill one database, and return its figures by what they are called in the table."""
    found: dict[str, str] = {}
    connection = await Connection.connect(addresses[0])
    kinds = KINDS[options.only]
    try:
        size = len(data.texts) - MORE
        plain = await write(connection, data, 0, size)
        found["writing without indexes, nodes a second"] = f"{plain:,.0f}"
        await asyncio.sleep(SETTLE_SECONDS)
        for what in kinds:
            statement, name = SEARCHED[what]
            before, begin = resident_mb(process), time.perf_counter()
            await connection.run(statement, timeout=BUILD_SECONDS)
            await built(addresses, name)
            found[f"building the {what} index, s"] = f"{time.perf_counter() - begin:.1f}"
            found[f"memory of the {what} index, MB"] = f"{resident_mb(process) - before:,.0f}"
        indexed = await write(connection, data, size, size + MORE)
        found[f"writing {MORE:,} more with them, nodes a second"] = f"{indexed:,.0f}"
        seconds = [await built(addresses, SEARCHED[what][1]) for what in kinds]
        found["until they are complete again, s"] = f"{sum(seconds):.1f}"
        if VECTOR in kinds:
            found["recall at 10"] = f"{await recall(connection, data):.3f}"
    finally:
        connection.close()
    return found


async def add_searches(
    results: dict[str, dict[str, str]],
    databases: dict[str, Sequence[str]],
    data: Data,
    options: argparse.Namespace,
) -> None:
    """Search the filled databases in turns, and add the figures to their ``results``."""
    rng = random.Random(2)
    words = [" ".join(rng.choice(data.texts).split()[:2]) for _ in range(QUERIES)]
    vectors = [query.astype(float).tolist() for query in data.queries]
    makers = {VECTOR: requests(NEAR, vectors), TEXT: requests(FOUND, words)}
    work = {what: makers[what] for what in KINDS[options.only]}
    for name, measured in (await take_turns(databases, work, options)).items():
        for (what, count), one in measured.items():
            found, used = results[name], sum(one.processor_microseconds.values())
            found[f"{what} searches a second, {count} connections"] = f"{one.rate:,.0f}"
            title = f"processor time of a {what} search, {count} connections, ms"
            found[title] = f"{used / 1e3:.2f}" if used else ""


def main() -> int:
    """Run the benchmark; exit status 1 if a database cannot be measured."""
    parser = parser_for_peers("Search by vectors and by words, beside other databases.", "1,16")
    parser.add_argument("--size", type=int, default=100_000, help="nodes")
    parser.add_argument("--servers", type=int, default=3, help="of Rayft")
    parser.add_argument("--only", choices=("vectors", "texts"), help="one kind of index")
    options = parse(parser)
    print("\n".join(f"- {fact}" for fact in machine_facts()), flush=True)
    data = Data(options.size + MORE, KINDS[options.only])
    results: dict[str, dict[str, str]] = {}
    databases: dict[str, Sequence[str]] = {}

    def fill(name: str, addresses: Sequence[str], process: int | None) -> None:
        databases[name] = addresses
        results[name] = run_event_loop(figures(addresses, process, data, options))
        print(name, results[name], flush=True)

    try:
        with ExitStack() as started:
            if "Rayft" not in options.peer:
                cluster = started.enter_context(LocalCluster(servers=options.servers))
                fill("Rayft", cluster.addresses, server_pid(cluster.directory, 1))
            for name, peer in options.peer.items():
                address = started.enter_context(running(peer))
                fill(name, [address], listener(address))
            run_event_loop(add_searches(results, databases, data, options))
    except (BoltError, ClusterError, OSError) as error:
        print(f"retrieval.py: {error}", file=sys.stderr)
        return 1
    print(f"\n| | {' | '.join(results)} |\n|---|{'---:|' * len(results)}")
    for what in next(iter(results.values())):
        print(f"| {what} | {' | '.join(found[what] for found in results.values())} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
