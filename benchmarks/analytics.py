"""Questions about a whole graph, through ``rayft.open`` beside Ladybug, the successor of Kuzu.

    pip install ladybug pyarrow
    python benchmarks/analytics.py [--scale 0.3] [--memory-limit MIB] [--without-peer]
    python benchmarks/analytics.py --cores [--scale 1]

Each engine loads the Parquet files of ``social_network.py`` in a process of its own, and answers
each statement three times. The first and the best elapsed time count, and the answers must be
equal. Rayft then makes a small write, and answers once more. This needs Linux.

With ``--cores``, Rayft answers on one core and on all in turns, in process and as a server.
The mean gain is that of the statements which take over half a second on one core. It also times a
lookup beside a long statement, which ``rand()`` keeps in one piece for comparison.
"""

import argparse
import multiprocessing
import os
import re
import shutil
import statistics
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq
from local_cluster import LocalCluster
from social_network import STATEMENTS, Network

ROUNDS = 3
# Some statements are divided only from their third run on.
WARM_ROUNDS, LONG_ROUNDS, LONG_SECONDS = 2, 5, 0.5
# Of each process of ``--cores``: what it has opened, and its database.
OPENED: dict[str, Any] = {}
# It changes a text, a number and relationships of each large type, and UNDO takes that back.
SMALL_WRITE = """
MATCH (m:Message {id: 7})-[:HAS_CREATOR]->(p), (t:Tag {id: 7})
CREATE (n:Message {id: -1, content: 'new', browser: 'new', length: 1, day: 1}),
  (:Forum {id: -1})-[:HAS_MEMBER]->(p)-[:LIKES]->(n)-[:HAS_CREATOR]->(p),
  (t)<-[:HAS_TAG]-(n)-[:REPLY_OF]->(m)
"""
UNDO = "MATCH (n:Message {id: -1}), (f:Forum {id: -1}) DETACH DELETE n, f"
LOOKUP = "MATCH (p:Person {id: 7}) RETURN p.name"

Ask = Callable[[str], list[list[Any]]]


class Job(NamedTuple):
    folder: Path
    labels: list[str]
    types: list[tuple[str, str, str]]
    memory_limit_mib: int | None

    def file(self, name: str) -> Path:
        return self.folder / f"{name}.parquet"


class Timing(NamedTuple):
    seconds: float
    peak_mib: int
    rows: Any = None
    after_write_seconds: float = 0.0
    first_seconds: float = 0.0


def fill(db: Any, job: Job) -> None:
    for label in job.labels:
        db.import_nodes(pq.read_table(job.file(label)), label, key="id")
    for kind, start, end in job.types:
        table = pq.read_table(job.file(kind))
        db.import_relationships(table, kind, start=(start, "a"), end=(end, "b"), append=True)


def rows_of(db: Any, text: str) -> list[list[Any]]:
    return [list(row) for row in db.query(text)]


def load_rayft(job: Job) -> Ask:
    import rayft

    db = rayft.open(job.folder / "rayft", memory_limit_mib=job.memory_limit_mib)
    fill(db, job)
    return partial(rows_of, db)


def load_ladybug(job: Job) -> Ask:
    import ladybug

    db = ladybug.Connection(ladybug.Database(job.folder / "ladybug"))
    for label in job.labels:
        fields = pq.read_schema(job.file(label))
        columns = (
            f"{f.name} {'INT64' if pa.types.is_integer(f.type) else 'STRING'}" for f in fields
        )
        db.execute(f"CREATE NODE TABLE {label}({', '.join(columns)}, PRIMARY KEY(id))")
        db.execute(f"COPY {label} FROM '{job.file(label)}'")
    for kind, start, end in job.types:
        db.execute(f"CREATE REL TABLE {kind}(FROM {start} TO {end})")
        db.execute(f"COPY {kind} FROM '{job.file(kind)}'")
    return lambda text: db.execute(text).get_all()


def timed(call: Callable[[], Any]) -> tuple[float, Any]:
    began = time.perf_counter()
    result = call()
    return time.perf_counter() - began, result


def peak_mib() -> int:
    """The most resident memory of this process so far, mapped files included."""
    return int(re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[0]) >> 10


def measure(load: Callable[[Job], Ask], job: Job) -> dict[str, Timing]:
    seconds, ask = timed(partial(load, job))
    timings = {"load": Timing(seconds, peak_mib(), first_seconds=seconds)}
    for name, text in STATEMENTS.items():
        runs = [timed(partial(ask, text)) for _ in range(ROUNDS)]
        after_write = 0.0
        if load is load_rayft:
            ask(SMALL_WRITE)
            after_write = timed(partial(ask, text))[0]
            ask(UNDO)
        first, rows = runs[0]
        timings[name] = Timing(min(run[0] for run in runs), peak_mib(), rows, after_write, first)
    return timings


def in_new_process[T](call: Callable[..., T], *arguments: Any) -> T:
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        return process.submit(call, *arguments).result()


def report(ours: dict[str, Timing], theirs: dict[str, Timing]) -> None:
    print("| ms | Rayft, first | best | after a small write | Ladybug, first | best |")
    print("|---|---:|---:|---:|---:|---:|")
    for name, own in ours.items():
        is_repeated = name in STATEMENTS
        times = [own.first_seconds, own.seconds * is_repeated, own.after_write_seconds]
        if peer := theirs.get(name):
            assert own.rows == peer.rows, f"{name}: {own.rows} here, {peer.rows} there"
            times += [peer.first_seconds, peer.seconds * is_repeated]
        cells = (f"{seconds * 1000:,.0f}" if seconds else "" for seconds in times)
        print(f"| `{name}` | {' | '.join(cells)} |")
    if theirs:
        pairs = [(ours[name], theirs[name]) for name in STATEMENTS]
        first = statistics.geometric_mean(a.first_seconds / b.first_seconds for a, b in pairs)
        best = statistics.geometric_mean(a.seconds / b.seconds for a, b in pairs)
        print(f"geometric mean of the ratios: {first:.2f} for first runs, {best:.2f} for the best")
    for engine, timings in (("Rayft", ours), ("Ladybug", theirs)):
        if peaks := [timing.peak_mib for timing in timings.values()]:
            print(
                f"peak memory of {engine}: {peaks[0]:,} MiB in the load, {peaks[-1]:,} MiB in all"
            )


def load_and_close(job: Job) -> None:
    import rayft

    with rayft.open(job.folder / "one" / "data") as db:
        fill(db, job)
    shutil.copytree(job.folder / "one", job.folder / "all")


def open_on(folder: Path, cores: set[int], is_served: bool) -> None:
    """Open a database on some cores, in ``rayft.open`` or as one server. Call in a new process."""
    os.sched_setaffinity(0, cores)
    import rayft

    stack = OPENED["stack"] = ExitStack()
    if is_served:
        server = stack.enter_context(LocalCluster(keep=True, servers=1, root=folder))
        OPENED["db"] = stack.enter_context(rayft.connect(f"bolt://{server.addresses[0]}"))
    else:
        OPENED["db"] = stack.enter_context(rayft.open(folder / "data"))


def close_opened() -> None:
    OPENED["stack"].close()


def ask_opened(text: str) -> tuple[float, Any]:
    return timed(partial(rows_of, OPENED["db"], text))


def lookups_beside(text: str) -> str:
    """The latency of a small statement while a long one runs."""
    db = OPENED["db"]
    lookup, seconds = partial(rows_of, db, LOOKUP), list[float]()
    for _ in range(100):
        lookup()
    with ThreadPoolExecutor(1) as other:
        running = other.submit(lambda: [rows_of(db, text) for _ in range(ROUNDS)])
        while not running.done() or len(seconds) < 2:
            seconds.append(timed(lookup)[0])
            time.sleep(0.002)
        running.result()
    percentiles = statistics.quantiles(seconds, n=100, method="inclusive")
    return (
        f"median {percentiles[49] * 1000:.2f} ms, 99th percentile {percentiles[98] * 1000:.2f} ms"
    )


def in_turns(processes: list[ProcessPoolExecutor], text: str, rounds: int) -> list[float]:
    """The best time of a statement in each process. Their answers must be equal."""
    runs = [[one.submit(ask_opened, text).result() for one in processes] for _ in range(rounds)]
    assert all(rows == runs[0][0][1] for turn in runs for _, rows in turn), (
        f"answers differ: {text}"
    )
    return [min(seconds for seconds, _ in own) for own in zip(*runs, strict=True)]


def compare_cores(job: Job, place: str, *, is_served: bool) -> None:
    every, spawn = os.sched_getaffinity(0), multiprocessing.get_context("spawn")
    with ExitStack() as stack:
        processes = [stack.enter_context(ProcessPoolExecutor(1, spawn)) for _ in range(2)]
        for process, name, cores in zip(
            processes, ("one", "all"), ({min(every)}, every), strict=True
        ):
            process.submit(open_on, job.folder / name, cores, is_served).result()
            stack.callback(process.submit, close_opened)
        print(f"| {place} | one core, ms | {len(every)} cores, ms | gain |\n|---|---:|---:|---:|")
        gains = []
        for name, text in STATEMENTS.items():
            is_long = in_turns(processes, text, WARM_ROUNDS)[0] > LONG_SECONDS
            one, many = in_turns(processes, text, LONG_ROUNDS if is_long else 1)
            gains += [one / many] * is_long
            times = f"{one * 1000:,.0f} | {many * 1000:,.0f} | {one / many:.2f}"
            print(f"| `{name}`{' (long)' * is_long} | {times} |", flush=True)
        mean = f"{statistics.geometric_mean(gains):.2f}" if gains else "none"
        print(f"geometric mean of the gains of {len(gains)} long statements: {mean}")
        text = STATEMENTS["like_alike"]
        whole = text.replace("RETURN", "WITH") + " RETURN n, rand()"
        for way, long in (("in one piece", whole), ("in parts", text)):
            latency = processes[1].submit(lookups_beside, long).result()
            print(f"a lookup beside `like_alike` {way}: {latency}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scale", type=float, default=0.3)
    parser.add_argument("--memory-limit", type=int, help="of Rayft, in MiB")
    parser.add_argument("--without-peer", action="store_true")
    parser.add_argument("--cores", action="store_true", help="compare one core with all")
    arguments = parser.parse_args()
    network = Network(arguments.scale)
    nodes, links = network.nodes(), network.links()
    sizes = (sum(map(len, tables.values())) for tables in (nodes, links))
    print("{:,} nodes, {:,} relationships".format(*sizes), flush=True)
    with tempfile.TemporaryDirectory() as folder:
        job = Job(Path(folder), list(nodes), list(links), arguments.memory_limit)
        for name, table in (nodes | {kind: table for (kind, *_), table in links.items()}).items():
            pq.write_table(table, job.file(name))
        del nodes, links
        if arguments.cores:
            in_new_process(load_and_close, job)
            compare_cores(job, "in process", is_served=False)
            compare_cores(job, "on a server", is_served=True)
            return
        ours = in_new_process(measure, load_rayft, job)
        report(ours, {} if arguments.without_peer else in_new_process(measure, load_ladybug, job))


if __name__ == "__main__":
    main()
