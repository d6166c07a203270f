"""A permission service on an embedded replica, beside the handle and Neo4j's driver, in one run.

    python benchmarks/embedded_replicas.py --peer 'Neo4j=/opt/neo4j/bin/neo4j console'

starts three Rayft servers and the peer, and loads ``permission_tenant.py`` into both. The peer is a
command as in ``bolt_peers.py``, since its processes must be measured here. Without one, only Rayft
is measured. Every answer is compared with a model.

All figures are CPU time of the client and of all processes of its database together. Another
process writes 50 times a second meanwhile. Before each round of reads, the same processes are
measured with those writes alone, and that much is subtracted for each write. No replica exists
during that measurement, so the cost of following the writes counts as a cost of the replica's
reads. The figures without any subtraction are shown, too. The clients take turns, and the median of
the rounds counts. The peer's driver uses one session for each task and autocommit queries, which is
its cheapest way.

``--only reads --nodes 20000`` gives the comparison with the peer in about five minutes.
"""

import argparse
import asyncio
import gc
import itertools
import logging
import multiprocessing
import random
import statistics
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Any, NamedTuple

import neo4j
import psutil
from bolt_peers import running, started_at
from load import machine_facts
from local_cluster import LocalCluster
from permission_tenant import BATCHES, CHECK, LOOKUP, PAGES, WRITES, Tenant

import rayft

WRITES_PER_SECOND = 50
TASKS = 32
IDLE_REPLICAS = 10
PARTS = ("reads", "spellings", "costs")
WAYS = ("`max_staleness=1`", f"linearizable, {TASKS} tasks")
WARM_UP_SECONDS = 2.0  # before each round; the peer's first warm-up is an option
WRITER_START_SECONDS_MAX = 120.0
CASES = 20_000  # of each small question
SPELLING_CASES = 24
SPELLING_WARM_UPS = 12  # a statement gets generated code after ten runs
SPELLING_SECONDS_MAX = 5.0  # a slow spelling gets fewer runs

PROCESSES = multiprocessing.get_context("spawn")


class Case(NamedTuple):
    """A statement with its parameters, and the first column of the right answer."""

    text: str
    parameters: dict[str, Any]
    expected: list[Any]

    def verify(self, rows: Sequence[Any]) -> None:
        if [row[0] for row in rows] != self.expected:
            sys.exit(f"wrong answer to {self.text} with {self.parameters}: {rows}")


class Server(NamedTuple):
    """A running database, and the process below which all of its processes are."""

    address: str
    root: psutil.Process

    def seconds(self) -> float:
        """The CPU time that the database has used so far."""
        used = 0.0
        for process in (self.root, *self.root.children(recursive=True)):
            with suppress(psutil.NoSuchProcess, OSError):
                if sys.platform == "linux":  # the process's CPU clock is finer than its counters
                    used += time.clock_gettime((~process.pid << 3) | 2)
                else:
                    used += sum(process.cpu_times()[:2])
        return used

    def driver(self) -> neo4j.Driver:
        return neo4j.GraphDatabase.driver(f"bolt://{self.address}")


class Usage(NamedTuple):
    """The CPU seconds of this process and of a database, and the real seconds, during some work."""

    client: float
    server: float
    elapsed: float
    count: int  # what the work has returned

    def ms_each(self, without: Usage, times: float) -> float:
        """The CPU milliseconds for each unit of work, after subtracting ``times * without``."""
        background = (without.client + without.server) * times
        return 1e3 * (self.client + self.server - background) / self.count


def measured(server: Server, work: Callable[[], int]) -> Usage:
    server_before = server.seconds()
    began = time.monotonic()
    client_before = time.process_time()
    count = work()
    client = time.process_time() - client_before
    elapsed = time.monotonic() - began
    return Usage(client, server.seconds() - server_before, elapsed, count)


def at_rest(server: Server, seconds: float) -> Usage:
    return measured(server, lambda: time.sleep(seconds) or 1)


# --- Writes beside the reads ---


def _write(address: str, teams: range, docs: range, stop: Any, count: Any) -> None:
    rng = random.Random(2)
    driver = neo4j.GraphDatabase.driver(f"bolt://{address}")
    with driver, driver.session(database="neo4j", notifications_min_severity="OFF") as session:
        due = time.monotonic()
        for text in itertools.cycle(WRITES):
            session.run(text, team=rng.choice(teams), doc=rng.choice(docs)).consume()
            count.value += 1
            due = max(due + 1 / WRITES_PER_SECOND, time.monotonic() - 0.1)
            if stop.wait(max(due - time.monotonic(), 0)):
                return


@contextmanager
def writing(server: Server, tenant: Tenant) -> Iterator[Any]:
    """Write from another process during the block. Yields the shared count of the writes."""
    stop = PROCESSES.Event()
    count = PROCESSES.Value("q", 0)
    arguments = server.address, tenant.teams, tenant.docs, stop, count
    writer = PROCESSES.Process(target=_write, args=arguments, daemon=True)
    writer.start()
    try:
        deadline = time.monotonic() + WRITER_START_SECONDS_MAX
        while count.value < WRITES_PER_SECOND / 2 and writer.is_alive():
            if time.monotonic() > deadline:
                sys.exit("the database does not take the writes")
            time.sleep(0.05)
        yield count
        if not writer.is_alive():
            sys.exit("the writer has failed")
    finally:
        stop.set()
        writer.join(60)


# --- Small reads ---

# Asks the cases of an endless stream for so many seconds, and returns how many it has asked.
type Reading = Callable[[Iterator[Case], float], int]


def one_by_one(ask: Callable[..., Any], cases: Iterator[Case], seconds: float) -> int:
    end = time.monotonic() + seconds
    count = 0
    while time.monotonic() < end:
        case = next(cases)
        case.verify(list(ask(case.text, case.parameters)))
        count += 1
    return count


def from_tasks(
    loop: asyncio.Runner,
    asks: Sequence[Callable[..., Awaitable[Any]]],
    cases: Iterator[Case],
    seconds: float,
) -> int:
    end = time.monotonic() + seconds

    async def task(ask: Callable[..., Awaitable[Any]]) -> int:
        count = 0
        while time.monotonic() < end:
            case = next(cases)
            case.verify([row async for row in await ask(case.text, case.parameters)])
            count += 1
        return count

    async def together() -> int:
        return sum(await asyncio.gather(*map(task, asks)))

    return loop.run(together())


# Each of the next three functions opens a client in ``stack``, and returns a reading for each way.


def readings_of_handle(db: rayft.Database, loop: asyncio.Runner, stack: ExitStack) -> list[Reading]:
    return [
        partial(one_by_one, partial(db.query, max_staleness=1)),
        partial(from_tasks, loop, [partial(db.aquery, read=True)] * TASKS),
    ]


def readings_of_replica(
    db: rayft.Database, counts: Counter[str], loop: asyncio.Runner, stack: ExitStack
) -> list[Reading]:
    """``counts`` gets the numbers of local and forwarded reads when the replica is closed."""
    replica = stack.enter_context(db.embedded_replica())

    @stack.callback
    def count_reads() -> None:
        status = replica.replica_status()
        counts.update(local=status.local_reads, forwarded=status.forwarded_reads)

    return readings_of_handle(replica, loop, stack)


def readings_of_peer(server: Server, loop: asyncio.Runner, stack: ExitStack) -> list[Reading]:
    options: dict[str, Any] = {
        "database": "neo4j",
        "default_access_mode": neo4j.READ_ACCESS,
        "notifications_min_severity": "OFF",
    }
    session = stack.enter_context(stack.enter_context(server.driver()).session(**options))
    driver = neo4j.AsyncGraphDatabase.driver(f"bolt://{server.address}")
    stack.callback(lambda: loop.run(driver.close()))
    sessions = [driver.session(**options) for _ in range(TASKS)]
    for one in sessions:
        stack.callback(lambda one=one: loop.run(one.close()))
    asks = [one.run for one in sessions]
    return [partial(one_by_one, session.run), partial(from_tasks, loop, asks)]


def small_questions(tenant: Tenant) -> dict[str, list[Case]]:
    rng = random.Random(3)
    lookups = []
    checks = []
    for _ in range(CASES):
        user = rng.choice(tenant.staff)
        doc = rng.choice(tenant.docs)
        lookups.append(Case(LOOKUP, {"doc": doc}, [tenant.updated[doc]]))
        checks.append(Case(CHECK, {"user": user, "doc": doc}, [bool(tenant.readable(user, [doc]))]))
    return {"lookup": lookups, "check": checks}


class ReadCost(NamedTuple):
    """The outcome of one round for one question, asked in one way."""

    net_ms: float  # the CPU time of a read, without the writes' own cost
    gross_ms: float  # the same, with nothing subtracted
    writes_per_second: float


def measure_round(
    server: Server,
    open_client: Callable[[ExitStack], list[Reading]],
    questions: Mapping[str, Iterator[Case]],
    writes: Any,
    warm_up_seconds: float,
    seconds: float,
) -> dict[str, ReadCost]:
    """Measure the writes alone, and then one client's reads beside them."""
    first = writes.value
    writes_alone = at_rest(server, seconds)
    count_alone = max(writes.value - first, 1)
    costs = {}
    with ExitStack() as stack:
        work = {
            f"{question}, {way}": partial(reading, cases)
            for way, reading in zip(WAYS, open_client(stack), strict=True)
            for question, cases in questions.items()
        }
        # The kinds of reads alternate, so that a just-in-time compiler sees all of them early.
        warm_at = time.monotonic() + warm_up_seconds
        while time.monotonic() < warm_at:
            for read in work.values():
                read(WARM_UP_SECONDS / len(work))
        for name, read in work.items():
            first = writes.value
            usage = measured(server, partial(read, seconds))
            # Reads may slow the writer down, so only the writes that were made count.
            count = writes.value - first
            net_ms = usage.ms_each(writes_alone, count / count_alone)
            costs[name] = ReadCost(net_ms, usage.ms_each(writes_alone, 0), count / usage.elapsed)
    return costs


def compare_small_reads(
    cluster: Server, peers: dict[str, Server], tenant: Tenant, options: argparse.Namespace
) -> None:
    questions = {name: itertools.cycle(cases) for name, cases in small_questions(tenant).items()}
    costs: dict[str, dict[str, list[ReadCost]]] = defaultdict(lambda: defaultdict(list))
    counts: Counter[str] = Counter()
    with asyncio.Runner() as loop, rayft.connect(f"neo4j://{cluster.address}") as db:
        clients = {
            "replica": (cluster, partial(readings_of_replica, db, counts, loop)),
            "handle": (cluster, partial(readings_of_handle, db, loop)),
            **{name: (peer, partial(readings_of_peer, peer, loop)) for name, peer in peers.items()},
        }
        # Round 0 only warms the peer up, so that its cost of a write is also measured warm.
        turns = [*itertools.product([0], peers)]
        turns += itertools.product(range(1, options.rounds + 1), clients)
        for round_number, client in turns:
            server, open_client = clients[client]
            warm_up = WARM_UP_SECONDS if round_number else options.warm_up
            seconds = options.seconds if round_number else 0.1
            with writing(server, tenant) as writes:
                found = measure_round(server, open_client, questions, writes, warm_up, seconds)
            for name, cost in found.items():
                if round_number:
                    costs[name][client].append(cost)
    print_read_costs("CPU ms of a read", costs, "net_ms", list(peers))
    print_read_costs("the same, with the writes' cost", costs, "gross_ms", list(peers))
    rounds = (each for of_clients in costs.values() for each in of_clients.values())
    write_rates = [cost.writes_per_second for each in rounds for cost in each]
    print(f"Writes a second: {min(write_rates):.0f} to {max(write_rates):.0f}.", end=" ")
    if min(write_rates) < 0.9 * WRITES_PER_SECOND:
        print("The machine is too busy for a steady rate, so these figures are rough.", end=" ")
    print(f"The replica ran {counts['local']} reads, and forwarded {counts['forwarded']}.")


def print_read_costs(
    title: str, costs: Mapping[str, Mapping[str, list[ReadCost]]], field: str, peers: list[str]
) -> None:
    """Print the median of one field of ``ReadCost``, for each kind of read and each client."""
    rows = []
    for name, of_clients in costs.items():
        ms = {
            client: statistics.median(getattr(cost, field) for cost in rounds)
            for client, rounds in of_clients.items()
        }
        shown = [*ms.values(), *(ms["replica"] / ms[peer] for peer in peers)]
        rows.append([name, *(f"{one:.2f}" for one in shown)])
    ratios = [f"replica / {peer}" for peer in peers]
    print_table([title, "replica", "handle", *peers, *ratios], rows)


# --- Batches and pages ---


def compare_spellings(cluster: Server, tenant: Tenant) -> None:
    rng = random.Random(4)

    def batch() -> tuple[dict[str, Any], list[int]]:
        user = rng.choice(tenant.staff)
        docs = rng.sample(tenant.docs, 100)
        return {"user": user, "docs": docs}, tenant.readable(user, docs)

    def page(users: Sequence[int]) -> tuple[dict[str, Any], list[int]]:
        user = rng.choice(users)
        return {"user": user}, tenant.page(user)

    questions = {
        "100 documents": (BATCHES, batch),
        "a guest's newest 50": (PAGES, partial(page, tenant.guests)),
        "a staff member's newest 50": (PAGES, partial(page, tenant.staff)),
    }
    rows = []
    with rayft.connect(f"neo4j://{cluster.address}") as db, db.embedded_replica() as replica:

        def ask_all(text: str, examples: Sequence[tuple[dict[str, Any], list[int]]]) -> int:
            end = time.monotonic() + SPELLING_SECONDS_MAX
            for count, (parameters, expected) in enumerate(examples, 1):
                rows = replica.query(text, parameters, max_staleness=1).all()
                Case(text, parameters, expected).verify(rows)
                if time.monotonic() > end:
                    return count
            return len(examples)

        without = at_rest(cluster, 3.0)
        for question, (spellings, draw) in questions.items():
            examples = [draw() for _ in range(SPELLING_WARM_UPS + SPELLING_CASES)]
            ms = []
            for text in spellings.values():
                ask_all(text, examples[:SPELLING_WARM_UPS])
                usage = measured(cluster, partial(ask_all, text, examples[SPELLING_WARM_UPS:]))
                ms.append(usage.ms_each(without, usage.elapsed / without.elapsed))
            rows.append([question, *(f"{one:.1f} ({one / min(ms):.1f})" for one in ms)])
    print_table(["CPU ms, and the ratio to the best", *BATCHES], rows)


# --- What a replica costs ---


def _start_replica(address: str, case: Case) -> tuple[float, float, float, float]:
    """In a new process: a replica's real and CPU seconds to start, and the MiB before and after."""
    process = psutil.Process()
    with rayft.connect(f"neo4j://{address}") as db:
        db.query("RETURN 1")
        before = process.memory_info().rss
        began = time.monotonic(), time.process_time()
        with db.embedded_replica() as replica:
            case.verify(replica.query(case.text, case.parameters, read=True).all())
            seconds = time.monotonic() - began[0], time.process_time() - began[1]
            return *seconds, before / 2**20, process.memory_info().rss / 2**20


def measure_costs(cluster: Server, tenant: Tenant, options: argparse.Namespace) -> None:
    user = tenant.staff[0]
    doc = tenant.docs[0]
    case = Case(CHECK, {"user": user, "doc": doc}, [bool(tenant.readable(user, [doc]))])
    with ProcessPoolExecutor(1, PROCESSES) as fresh:
        seconds, cpu, before, after = fresh.submit(_start_replica, cluster.address, case).result()
    seconds_each = 3 * options.seconds
    in_replica = []
    in_cluster = []
    idle_shares = []
    with rayft.connect(f"neo4j://{cluster.address}") as db:
        with writing(cluster, tenant) as writes:

            def count_writes() -> int:
                first = writes.value
                time.sleep(seconds_each)
                return int(writes.value - first)

            for _ in range(options.rounds):
                alone = measured(cluster, count_writes)
                with db.embedded_replica() as replica:
                    case.verify(replica.query(case.text, case.parameters, read=True).all())
                    time.sleep(1)
                    usage = measured(cluster, count_writes)
                in_replica.append(1e3 * usage.client / usage.count)
                in_cluster.append(1e3 * (usage.server / usage.count - alone.server / alone.count))
        # What idle replicas cost the cluster does not depend on the size of their graph.
        db.query("CREATE DATABASE idle")
        for _ in range(options.rounds):
            alone = at_rest(cluster, seconds_each)
            with ExitStack() as stack:
                for _ in range(IDLE_REPLICAS):
                    replica = stack.enter_context(db.use("idle").embedded_replica())
                    replica.query("MATCH (n) RETURN count(n)", max_staleness=1)
                time.sleep(1)
                usage = at_rest(cluster, seconds_each)
            idle_shares.append(usage.server / usage.elapsed - alone.server / alone.elapsed)
    median = statistics.median
    rows = [
        ["time to its first answer", f"{seconds:.1f} s, with {cpu:.1f} s of its process's CPU"],
        ["resident memory of its process", f"{after:.0f} MiB, of which {before:.0f} MiB before"],
        ["CPU for each write, in its process", f"{median(in_replica):.2f} ms"],
        ["CPU for each write, in the cluster", f"{median(in_cluster):.2f} ms"],
        [f"{IDLE_REPLICAS} idle replicas, in the cluster", f"{median(idle_shares):.1%} of a core"],
    ]
    print_table([f"a replica of {tenant.nodes:,} nodes", "cost"], rows)


def print_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    print()
    for row in (head, ["---", *["---:"] * (len(head) - 1)], *rows):
        print(f"| {' | '.join(row)} |", flush=True)


def load(server: Server, tenant: Tenant) -> None:
    with server.driver() as driver, driver.session(database="neo4j") as session:
        for text, parameters in tenant.loading():
            session.run(text, parameters).consume()


def parsed_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--peer", metavar="NAME=COMMAND", help="a command that starts Neo4j")
    parser.add_argument("--nodes", type=int, default=1_000_000, help="the size of the graph")
    parser.add_argument("--seconds", type=float, default=2.0, help="the length of a round")
    parser.add_argument("--rounds", type=int, default=3, help="rounds of which the median counts")
    parser.add_argument("--warm-up", type=float, default=120.0, help="seconds, for the peer")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="the tables")
    options = parser.parse_args()
    if options.nodes < 1_000 or options.rounds < 1 or options.seconds <= 0:
        parser.error("give at least 1,000 nodes, one round, and a positive length of a round")
    if options.peer is not None and ("=" not in options.peer or "://" in options.peer):
        parser.error("write --peer as 'Neo4j=COMMAND': the CPU time of an address is unknown")
    return options


def main() -> None:
    options = parsed_options()
    logging.getLogger("neo4j").setLevel(logging.ERROR)
    print("\n".join(f"- {fact}" for fact in machine_facts()), flush=True)
    tenant = Tenant(options.nodes)
    gc.freeze()  # the collector must not spend the clients' time on the model
    with ExitStack() as stack:
        servers = stack.enter_context(LocalCluster())
        cluster = Server(servers.addresses[0], psutil.Process(servers.process_id))
        load(cluster, tenant)
        if "reads" in options.only:
            with ExitStack() as of_peer:
                peers = {}
                if options.peer is not None:
                    name, command = options.peer.split("=", 1)
                    address = of_peer.enter_context(running(command))
                    peers[name] = Server(address, started_at(address))
                    load(peers[name], tenant)
                compare_small_reads(cluster, peers, tenant, options)
        if "spellings" in options.only:
            compare_spellings(cluster, tenant)
        if "costs" in options.only:
            measure_costs(cluster, tenant, options)


if __name__ == "__main__":
    main()
