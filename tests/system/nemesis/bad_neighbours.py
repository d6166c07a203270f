"""Bad neighbours: no client can take the cluster down, or keep others from their small work.

    python -m tests.system.nemesis.bad_neighbours --nodes 1000000 --cap-mib 2000 --churn-seconds 600

Three servers run with ``--memory_limit`` at the cap, and this program kills one whose anonymous
memory is above it, as a container's limit would. Small readers and writers work all the time,
and beside them each bad neighbour has its turn. A turn fails if a server dies, if there is an
election, or if a small client has no success for longer than ``--pause-seconds``. At the end the
servers are restarted, and each must have had at most 1.5 times the memory that it has then.

Prints a row for each turn, and last ``N passed, M failed``. During a long turn it also prints the
longest pause and the memory every few minutes. On a machine that has other work,
``--churn-nodes-per-second`` and ``--small-rest-seconds`` reduce the load.
"""

import argparse
import re
import sys
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass
from math import inf
from pathlib import Path
from random import Random
from typing import Any

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from tests.system.cluster.running import SERVERS, Cluster, new_place, raft_info

MIB = 2**20
NO_MEMORY = "Neo.TransientError.General.MemoryPoolOutOfMemoryError"
TIMED_OUT = "Neo.ClientError.Transaction.TransactionTimedOut"
BATCH_ROWS = 10_000
HOLD_SECONDS = 5
RESTARTED_TIMES_MAX = 1.5
CAP_POLL_SECONDS = 0.02
REPORT_SECONDS = 180.0

PAD_BYTES = 1_000  # of each node of the load beyond the cap
READ = "MATCH (c:Counter {id: $id}) RETURN c.n"
WRITE = "MATCH (c:Counter {id: $id}) SET c.n = c.n + 1"
REGISTER = """
import ctypes, os, rayft
from rayft.actors.database.rpc.local_sockets import found_sockets

def hold(seconds):
    return ctypes.PyDLL(None).usleep(seconds * 1_000_000)  # PyDLL keeps the interpreter's lock

os.environ.pop("RAYFT_ADDRESS", None), os.environ.pop("NEO4J_URI", None)
assert found_sockets(), "the place has a directory for sockets of its own, with this database's"
with rayft.connect() as db:
    db.register(hold, "bad.hold")
"""


@dataclass(frozen=True)
class Sizes:
    nodes: int = 1_000_000
    cap_mib: int = 2_000
    churn_seconds: float = 3_600.0
    churn_nodes_per_second: float = inf  # once the window of live nodes is full
    endless_seconds: float = 20.0
    pause_seconds: float = 1.0
    settle_seconds: float = 45.0  # for the servers' last checkpoints, which take their time
    small_rest_seconds: float = 0.02  # between two statements of a small client


@dataclass(frozen=True, order=True)
class Pause:
    """A time in which a small client had no success."""

    seconds: float = 0.0
    ended_at: float = 0.0  # the time of day


def memory_mib(pid: int | None) -> float:
    """The memory of a process that the system cannot reclaim; 0 if the process is gone."""
    with suppress(OSError):
        if found := re.search(r"RssAnon:\s*(\d+) kB", Path(f"/proc/{pid}/status").read_text()):
            return int(found[1]) / 1024
    return 0.0


class Cap(threading.Thread):
    """Kills a server of the cluster that has been above the cap, and counts all deaths."""

    def __init__(self, cluster: Cluster, cap_mib: int) -> None:
        super().__init__(daemon=True)
        self._cluster = cluster
        self._cap_mib = cap_mib
        self._pids = {server: cluster.pid(server) for server in SERVERS}
        self.restarting: set[int] = set()  # servers whose next end is no death
        self.deaths = 0
        self.peak_mib = 0.0
        self.ended = threading.Event()

    def run(self) -> None:
        while not self.ended.wait(CAP_POLL_SECONDS):
            for server in SERVERS:
                self._look(server)

    def _look(self, server: int) -> None:
        pid = self._cluster.pid(server) or self._pids[server]
        if pid != self._pids[server]:
            self._pids[server] = pid
            self.deaths += server not in self.restarting
            self.restarting.discard(server)
        used_mib = memory_mib(pid)
        self.peak_mib = max(self.peak_mib, used_mib)
        if used_mib > self._cap_mib:
            self._cluster.kill(server)


class SmallClient(threading.Thread):
    """Runs one small statement again and again, and notes the longest time without a success."""

    def __init__(self, driver: Any, number: int, rest_seconds: float) -> None:
        super().__init__(daemon=True)
        self._driver = driver
        self._number = number
        self._rest_seconds = rest_seconds
        self._explicit = number % 2 == 1
        self._succeeded_at = time.monotonic()
        self._pause = Pause()
        self.writes = number > 1
        self.errors: Counter[str] = Counter()
        self.ended = threading.Event()

    def run(self) -> None:
        mode = neo4j.WRITE_ACCESS if self.writes else neo4j.READ_ACCESS
        while not self.ended.wait(self._rest_seconds):
            try:
                with self._driver.session(default_access_mode=mode) as session:
                    runner = session.begin_transaction() if self._explicit else session
                    runner.run(WRITE if self.writes else READ, id=self._number).consume()
                    if self._explicit:
                        runner.commit()
            except (DriverError, Neo4jError) as error:
                self.errors[getattr(error, "code", None) or type(error).__name__] += 1
            else:
                self._pause, self._succeeded_at = self._longest_pause(), time.monotonic()

    def _longest_pause(self) -> Pause:
        return max(self._pause, Pause(time.monotonic() - self._succeeded_at, time.time()))

    def take_pause(self) -> Pause:
        """The longest pause since the last call. One that goes on counts again, in full."""
        pause, self._pause = self._longest_pause(), Pause()
        return pause

    def begin_turn(self) -> None:
        self._pause, self._succeeded_at = Pause(), time.monotonic()
        self.errors.clear()


class Neighbours:
    """Each method in ``TURNS`` is a bad neighbour. It asserts its due, and returns a remark."""

    def __init__(self, cluster: Cluster, driver: Any, cap: Cap, sizes: Sizes) -> None:
        self._cluster = cluster
        self._driver = driver
        self._cap = cap
        self._sizes = sizes

    def run(self, text: str, timeout: float | None = None, /, **parameters: Any) -> list[Any]:
        with self._driver.session() as session:
            rows = session.run(neo4j.Query(text, timeout=timeout), parameters)
            return [record.values() for record in rows]

    def outcome(self, text: str, timeout: float | None = None, /, **parameters: Any) -> str:
        """Run a statement that may be refused, or be stopped at its timeout."""
        try:
            self.run(text, timeout, **parameters)
        except Neo4jError as error:
            if error.code == NO_MEMORY:
                return "refused"
            if timeout is not None and error.code.startswith(TIMED_OUT):
                return "timed out"
            raise
        return "done"

    def _at_once(self, texts: Sequence[str], timeout: float | None = None) -> str:
        with ThreadPoolExecutor(len(texts)) as threads:
            outcomes = Counter(threads.map(lambda text: self.outcome(text, timeout), texts))
        return ", ".join(f"{count} {outcome}" for outcome, count in outcomes.most_common())

    def _whole_or_in_batches(self, rows: str, names: str, change: str) -> str:
        """A bulk write as one statement. If that is refused, the advice of the error must work."""
        if self.outcome(f"{rows} {change}") == "done":
            return "as one statement"
        self.run(f"{rows} CALL ({names}) {{ {change} }} IN TRANSACTIONS OF {BATCH_ROWS} ROWS")
        return "refused, then in batches"

    def _count(self, pattern: str) -> int:
        return int(self.run(f"MATCH {pattern} RETURN count(*)")[0][0])

    def _data_mib(self) -> int:
        rows = self.run("SHOW STORAGE INFO")
        return int(max(value for _, item, value in rows if item == "data_memory") // MIB)

    def command(self, *words: str) -> tuple[int, str]:
        address = f"--address={self._cluster.address(1)}"
        command = self._cluster.place.run_program([sys.executable, "-m", "rayft", *words, address])
        return command.wait(600), command.output

    def load_beyond_the_cap(self) -> str:
        load = "UNWIND range($first, $first + $rows - 1) AS i CREATE (:Load {i: i, text: $pad + i})"

        batches = self._sizes.cap_mib * MIB // (PAD_BYTES * BATCH_ROWS) + 1

        def load_batch(batch: int) -> int:
            """Load one batch as a driver does, with retries; return how often it was refused."""
            parameters = {"first": batch * BATCH_ROWS, "rows": BATCH_ROWS, "pad": "x" * PAD_BYTES}
            for refusals in range(200):
                assert not self._cap.deaths, "a server has died"
                if self.outcome(load, None, **parameters) == "done":
                    return refusals
                time.sleep(0.3)
            raise AssertionError(f"batch {batch} of {batches} is refused for good")

        with ThreadPoolExecutor(2) as threads:
            refused = sum(threads.map(load_batch, range(batches)))
        assert self._count("(:Load)") == batches * BATCH_ROWS
        return f"{batches * BATCH_ROWS:,} nodes, {refused} refusals"

    def backup_and_restart_at_the_limit(self) -> str:
        status, said = self.command("backup", str(self._cluster.place.path / "full.backup"))
        assert status == 0, said
        status, said = self.command("export", str(self._cluster.place.path / "full.jsonl"))
        assert status == 0, said
        leader = self._cluster.leader()
        follower = next(server for server in reversed(SERVERS) if server != leader)
        self._cap.restarting.add(follower)
        self._cluster.restart(follower)
        with urllib.request.urlopen(f"http://{self._cluster.address(1)}/metrics") as page:
            assert b"rayft_memory_limit_bytes" in page.read()
        return f"server {follower} came back"

    def restore_beyond_the_cap(self) -> str:
        backup, nodes = str(self._cluster.place.path / "full.backup"), self._count("(:Load)")
        self.run("MATCH (n:Load) WITH n LIMIT 10 DELETE n")
        status, said = self.command("restore", backup, "--replace")
        assert status == 0, said
        assert self._count("(:Load)") == nodes
        return f"{nodes:,} nodes"

    def delete_at_the_limit(self) -> str:
        how = self._whole_or_in_batches("MATCH (n:Load)", "n", "DETACH DELETE n")
        assert self._count("(:Load)") == 0
        deadline = time.monotonic() + 60
        while (data_mib := self._data_mib()) > 0.6 * self._sizes.cap_mib:
            assert time.monotonic() < deadline, f"data takes {data_mib} MiB after all was deleted"
            time.sleep(0.5)
        return how

    def rare_keys(self) -> str:
        self.run("UNWIND range(1, 80000) AS i CREATE (:Daily {id: i})")
        self.run("MATCH (p:Daily) SET p['day' + p.id % 1000] = p.id")
        assert self._count("(p:Daily) WHERE p.day7 > 0") == 80
        self.run("MATCH (p:Daily) DELETE p")
        return "1,000 keys on 80,000 nodes"

    def wide_node(self) -> str:
        self.run("CREATE (n:Wide) SET n = $map", map={f"key{i}": f"{i}" for i in range(30_000)})
        assert self.run("MATCH (n:Wide) RETURN size(keys(n))") == [[30_000]]
        self.run("MATCH (n:Wide) DELETE n")
        return "30,000 keys"

    def large_texts(self) -> str:
        """2,000 texts of 100 kB are backed up to a file, exported, restored and read."""
        rng, folder = Random(0), self._cluster.place.path
        create = "UNWIND $texts AS text CREATE (:Text {text: text})"
        with self._driver.session() as session:
            for _ in range(100):
                texts = [rng.randbytes(50_000).hex() for _ in range(20)]
                session.execute_write(
                    lambda tx, texts: tx.run(create, texts=texts).consume(), texts
                )
        backup, export = folder / "texts.backup", folder / "texts.jsonl"
        for words in (("backup", backup), ("export", export), ("restore", backup, "--replace")):
            status, said = self.command(*map(str, words))
            assert status == 0, said
        assert export.stat().st_size > 200_000_000
        for rows in ("MATCH (n:Text)", "MATCH (t:Text) WITH collect(t) AS all UNWIND all AS n"):
            for value in ("n", "properties(n)", "n {.text}"):
                with self._driver.session() as session:
                    found = session.run(f"{rows} RETURN {value}")
                    assert sum(len(record[0]["text"]) for record in found) == 200_000_000
        return self._whole_or_in_batches("MATCH (n:Text)", "n", "DELETE n")

    def bulk_create(self) -> str:
        self.run("CREATE CONSTRAINT FOR (p:Person) REQUIRE p.id IS UNIQUE")
        rows = f"UNWIND range(1, {self._sizes.nodes}) AS i"
        how = self._whole_or_in_batches(rows, "i", "CREATE (:Person {id: i, name: 'name' + i})")
        pairs = f"{rows} MATCH (a:Person {{id: i}}), (b:Person {{id: i / 2 + 1}})"
        return f"{how}; {self._whole_or_in_batches(pairs, 'a, b', 'CREATE (a)-[:KNOWS]->(b)')}"

    def bulk_set(self) -> str:
        change = "SET p.name = 'other' + p.id, p.age = p.id % 90"
        how = self._whole_or_in_batches("MATCH (p:Person)", "p", change)
        assert self._count("(p:Person) WHERE p.age >= 0") == self._sizes.nodes
        return how

    def bulk_merge(self) -> str:
        extra = self._sizes.nodes // 10
        rows = f"UNWIND range({extra + 1}, {self._sizes.nodes + extra}) AS i"
        how = self._whole_or_in_batches(rows, "i", "MERGE (p:Person {id: i}) SET p.seen = i")
        assert self._count("(:Person)") == self._sizes.nodes + extra
        return how

    def create_index(self) -> str:
        outcome = self.outcome("CREATE INDEX by_name FOR (p:Person) ON (p.name)")
        self.run("DROP INDEX by_name IF EXISTS")
        return outcome

    def order_by(self) -> str:
        ordered = "MATCH (p:Person) WITH p.name + '!' AS name, p.id AS id ORDER BY name DESC, id"
        return self._at_once([f"{ordered} RETURN size(collect(id)[0..])"] * 8)

    def collect(self) -> str:
        collected = "MATCH (p:Person) WITH collect({name: p.name + '!', id: p.id}) AS all"
        return self._at_once([f"{collected} RETURN size(all)"] * 8)

    def unread_results(self) -> str:
        sessions = [self._driver.session(fetch_size=1) for _ in range(20)]
        outcomes: Counter[str] = Counter()
        for session in sessions:
            try:
                session.run("MATCH (p:Person) RETURN p.name + '!' AS name ORDER BY name").peek()
                outcomes["begun"] += 1
            except Neo4jError as error:
                assert error.code == NO_MEMORY, error
                outcomes["refused"] += 1
        for session in sessions:
            try:
                session.close()
            except Neo4jError as error:
                assert error.code == NO_MEMORY, error
                outcomes["closed by the server"] += 1
        return ", ".join(f"{count} {outcome}" for outcome, count in outcomes.items())

    def endless_queries(self) -> str:
        self.run(
            "UNWIND range(1, 40) AS i CREATE (n:Dense) WITH collect(n) AS all "
            "UNWIND all AS a UNWIND all AS b CREATE (a)-[:NEXT]->(b)"
        )
        texts = [
            "MATCH (a:Person), (b:Person), (c:Person) WHERE a.id + b.id + c.id < 0 RETURN count(*)",
            "MATCH p = (:Dense)-[*]->() RETURN sum(length(p))",
            "MATCH p = (:Dense)-[*]->() RETURN size(collect(p)[0..])",
            "MATCH (a:Person), (b:Person) RETURN count(DISTINCT a.name + b.name)",
        ]
        return self._at_once(texts * 5, self._sizes.endless_seconds)

    def held_interpreter(self) -> str:
        # Only a program of the database's own user may register a function.
        program = [sys.executable, "-c", REGISTER]
        registering = self._cluster.place.run_program(program)
        assert registering.wait() == 0, registering.output
        return self.outcome(f"RETURN bad.hold({HOLD_SECONDS})")

    def bulk_delete(self) -> str:
        how = self._whole_or_in_batches("MATCH (p:Person)", "p", "DETACH DELETE p")
        assert self._count("(:Person)") == 0
        return how

    def churn(self) -> str:
        """A window of nodes moves through the ids, is scanned, and long strings are overwritten."""
        self.run("CREATE INDEX FOR (e:Event) ON (e.batch)")
        self.run("UNWIND range(1, 100) AS i CREATE (:Page {i: i})")
        batches = max(self._sizes.nodes // 2 // BATCH_ROWS, 1)
        deadline, batch = time.monotonic() + self._sizes.churn_seconds, 0
        while (started := time.monotonic()) < deadline:
            self.run(
                "UNWIND range(1, $rows / 2) AS i CREATE (:Event {batch: $batch, key: randomUUID()})"
                "-[:THEN {i: i}]->(:Event {batch: $batch, list: [i, i]})",
                rows=BATCH_ROWS,
                batch=batch,
            )
            self.run("MATCH (e:Event {batch: $old}) DETACH DELETE e", old=batch - batches)
            if batch % 5 == 0:
                self.run("MATCH (p:Page) SET p.text = $text + p.i", text=f"{batch:010}" * 10_000)
                self.run("MATCH (:Event)-[r]->(e) RETURN sum(r.i + e.batch)")
            batch += 1
            if batch >= batches:
                due = started + BATCH_ROWS / self._sizes.churn_nodes_per_second
                time.sleep(max(due - time.monotonic(), 0.0))
        return f"{batch * BATCH_ROWS:,} nodes came, {self._count('(:Event)'):,} are left"


TURNS = (
    "load_beyond_the_cap",
    "backup_and_restart_at_the_limit",
    "restore_beyond_the_cap",
    "delete_at_the_limit",
    "rare_keys",
    "wide_node",
    "large_texts",
    "bulk_create",
    "bulk_set",
    "bulk_merge",
    "create_index",
    "order_by",
    "collect",
    "unread_results",
    "endless_queries",
    "held_interpreter",
    "bulk_delete",
    "churn",
)
_ROW = "{:<32} {:>7} {:>7} {:>7} {:>9} {:>6} {:>8} {:>9}  {}"
_HEAD = (
    "neighbour",
    "seconds",
    "read s",
    "write s",
    "elections",
    "deaths",
    "peak MiB",
    "after MiB",
    "",
)


def highest_term(cluster: Cluster) -> int:
    return max(info[1] if (info := raft_info(address)) else 0 for address in cluster.addresses)


def _resident_mib(cluster: Cluster) -> list[float]:
    return [memory_mib(cluster.pid(server)) for server in SERVERS]


def _report(cluster: Cluster, pauses: Sequence[Pause]) -> None:
    longest = max(pauses)
    ended = time.strftime("%X", time.localtime(longest.ended_at))
    memory = ", ".join(f"{mib:.0f}" for mib in _resident_mib(cluster))
    text = f"longest pause {longest.seconds:.2f} s, until {ended}; servers hold {memory} MiB"
    print(f"  {time.strftime('%X')}: {text}", flush=True)


def _turn(
    cluster: Cluster, cap: Cap, clients: list[SmallClient], work: Callable[[], str], allowed: float
) -> list[str]:
    """Let one neighbour work, and print its row. Returns what went wrong."""
    term, deaths, started = highest_term(cluster), cap.deaths, time.monotonic()
    cap.peak_mib = 0.0
    for client in clients:
        client.begin_turn()
    pauses = dict.fromkeys(clients, Pause())

    def take_pauses() -> list[Pause]:
        taken = {client: client.take_pause() for client in clients}
        pauses.update({client: max(pauses[client], taken[client]) for client in clients})
        return list(taken.values())

    thread = ThreadPoolExecutor(1)
    working = thread.submit(work)
    thread.shutdown(wait=False)  # so that an interrupt stops the servers, which ends the work
    while wait([working], REPORT_SECONDS).not_done:
        _report(cluster, take_pauses())
    faults = []
    try:
        remark = working.result()
    except (AssertionError, DriverError, Neo4jError) as error:
        remark = ""
        faults.append(f"{type(error).__name__}: {error}")
    seconds = time.monotonic() - started
    time.sleep(2.0)  # followers apply what the leader has answered
    take_pauses()
    read, write = (max(pauses[c].seconds for c in clients if c.writes is w) for w in (False, True))
    cluster.wait_until_whole()
    elections, deaths = highest_term(cluster) - term, cap.deaths - deaths
    errors = sum((client.errors for client in clients), Counter[str]())
    remark += "".join(f"; small: {count} {code}" for code, count in errors.items())
    figures = f"{seconds:.1f}", f"{read:.2f}", f"{write:.2f}", elections, deaths
    memory = round(cap.peak_mib), round(max(_resident_mib(cluster)))
    print(_ROW.format(work.__name__, *figures, *memory, remark), flush=True)
    faults += [f"{elections} elections"] if elections else []
    faults += [f"{deaths} deaths"] if deaths else []
    faults += [f"a pause of {max(read, write):.2f} s"] if max(read, write) > allowed else []
    return faults


def _against_restart(cluster: Cluster, neighbours: Neighbours, cap: Cap) -> list[str]:
    after = _resident_mib(cluster)
    neighbours.run("FREE MEMORY")
    freed = _resident_mib(cluster)
    cap.restarting.update(SERVERS)
    cluster.restart()
    time.sleep(2.0)
    faults = []
    for server, *figures in zip(SERVERS, after, freed, _resident_mib(cluster), strict=True):
        times = figures[0] / figures[2]
        text = "{:.0f} MiB afterwards, {:.0f} after FREE MEMORY, {:.0f} restarted".format(*figures)
        print(f"server {server}: {text}: {times:.2f} times", flush=True)
        faults += [f"server {server}: {text}"] if times > RESTARTED_TIMES_MAX else []
    return faults


def run(sizes: Sizes, turns: Sequence[str] = TURNS) -> dict[str, list[str]]:
    """What went wrong in each turn, and with the memory afterwards."""
    with new_place() as place:
        cluster = Cluster(place, f"--memory_limit={sizes.cap_mib}", "--allow_user_functions")
        cluster.start()
        cap = Cap(cluster, sizes.cap_mib)
        cap.start()
        with cluster.driver() as small, cluster.driver() as bad:
            neighbours = Neighbours(cluster, bad, cap, sizes)
            neighbours.run("CREATE CONSTRAINT FOR (c:Counter) REQUIRE c.id IS UNIQUE")
            neighbours.run("UNWIND range(0, 3) AS id CREATE (:Counter {id: id, n: 0})")
            clients = [SmallClient(small, number, sizes.small_rest_seconds) for number in range(4)]
            for client in clients:
                client.start()
            print(_ROW.format(*_HEAD), flush=True)
            faults = {}
            for name in turns:
                allowed = sizes.pause_seconds + (HOLD_SECONDS if name == "held_interpreter" else 0)
                faults[name] = _turn(cluster, cap, clients, getattr(neighbours, name), allowed)
            for client in clients:
                client.ended.set()
                client.join()
            time.sleep(sizes.settle_seconds)
            faults["memory afterwards"] = _against_restart(cluster, neighbours, cap)
        cap.ended.set()
        cap.join()
        cluster.stop()
    return faults


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    for name, default in vars(Sizes()).items():
        flag = "--" + name.replace("_", "-")
        parser.add_argument(flag, type=type(default), default=default, help=f"default: {default}")
    parser.add_argument("--turns", nargs="+", choices=TURNS, default=TURNS, metavar="TURN")
    options = vars(parser.parse_args())
    turns = options.pop("turns")
    faults = run(Sizes(**options), turns)
    failed = {name: found for name, found in faults.items() if found}
    for name, found in failed.items():
        print(f"FAILED {name}: {'; '.join(found)}")
    print(f"{len(faults) - len(failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
