"""Single transactions of hundreds of thousands of nodes: no election, and all of each or nothing.

With the default timeouts, an election is due 750 ms after the last sign of life of the
leader, and a statement that makes a million relationships computes, travels and is applied for many
times that. So the term before and after each of these transactions must be the same, on every
server.

The leader is then killed while such a transaction is under way: while it executes it, and while its
followers have a part of it in their logs.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import neo4j
import pytest
from neo4j.exceptions import DriverError, Neo4jError
from running import SERVERS, Cluster, eventually, raft_info, values

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

NODES = 250_000
RELATIONSHIPS = 1_000_000
OUTCOME_UNKNOWN = "Neo.DatabaseError.Transaction.TransactionCommitFailed"
MEMORY_BYTES_MAX = 3 * 2**30
PARTS = 5  # statements of an explicit transaction
MUCH = 8 * 2**20  # bytes of one

CREATE_NODES = (
    "UNWIND range(0, $count - 1) AS i "
    "CREATE (:Node {id: i, name: 'node ' + toString(i), half: i * 0.5})"
)
CREATE_RELATIONSHIPS = (
    "UNWIND range(0, $count - 1) AS i "
    "MATCH (a:Node {id: i % $nodes}), (b:Node {id: (i * 7 + 1) % $nodes}) "
    "CREATE (a)-[:LINKS {weight: i}]->(b)"
)
COUNT_AFTER = "MATCH (n:After) RETURN count(n)"
# Text that does not compress, so that the transaction travels for a while.
CREATE_LARGE = (
    "UNWIND range(0, $count - 1) AS i "
    "CREATE (:Large {attempt: $attempt, id: i, text: toString(rand()) + toString(rand()) "
    "+ toString(rand()) + toString(rand()) + toString(rand()) + toString(rand())})"
)


@pytest.fixture(scope="module", autouse=True)
def _prepared(cluster: Cluster) -> None:
    with cluster.driver(1, "neo4j") as driver, driver.session() as session:
        session.run("CREATE INDEX FOR (n:Node) ON (n.id)").consume()
        session.run("CREATE (:Before)").consume()


def terms(cluster: Cluster) -> set[int]:
    """The terms of all servers, each of which must answer."""
    infos = [raft_info(address) for address in cluster.addresses]
    assert None not in infos, infos
    return {info[1] for info in infos if info}


def peak_memory_bytes(cluster: Cluster, server: int) -> int:
    """The most memory that a server's process ever had."""
    status = Path(f"/proc/{cluster.pid(server)}/status").read_text()
    (line,) = (line for line in status.splitlines() if line.startswith("VmHWM:"))
    return int(line.split()[1]) * 1024


def run_large(cluster: Cluster, query: str, **parameters: int) -> neo4j.Bookmarks:
    """One autocommit statement through a follower's gateway; what it took is printed."""
    leader = cluster.wait_until_whole()
    follower = next(server for server in SERVERS if server != leader)
    before = terms(cluster)
    with cluster.driver(follower, "neo4j") as driver, driver.session() as session:
        started = time.monotonic()
        session.run(query, **parameters).consume()
        committed = time.monotonic() - started
        bookmarks = session.last_bookmarks()
    for server in SERVERS:
        cluster.read(server, "MATCH (b:Before) RETURN count(b)", bookmarks)
    applied = time.monotonic() - started
    memory = [peak_memory_bytes(cluster, server) >> 20 for server in SERVERS]
    print(f"\ncommitted in {committed:.1f} s, everywhere in {applied:.1f} s, MiB {memory}")
    assert terms(cluster) == before, "there was an election"
    assert max(memory) << 20 < MEMORY_BYTES_MAX
    return bookmarks


def count(cluster: Cluster, server: int, query: str, bookmarks: neo4j.Bookmarks) -> int:
    ((found,),) = cluster.read(server, query, bookmarks)
    assert isinstance(found, int)
    return found


def test_a_quarter_of_a_million_nodes_in_one_transaction(cluster: Cluster) -> None:
    bookmarks = run_large(cluster, CREATE_NODES, count=NODES)
    for server in SERVERS:
        assert count(cluster, server, "MATCH (n:Node) RETURN count(n)", bookmarks) == NODES


def test_a_set_that_reads_the_nodes_that_it_writes(cluster: Cluster) -> None:
    bookmarks = run_large(cluster, "MATCH (n:Node) SET n.next = n.id + 1")
    query = "MATCH (n:Node) WHERE n.next = n.id + 1 RETURN count(n)"
    for server in SERVERS:
        assert count(cluster, server, query, bookmarks) == NODES


def test_a_million_relationships_in_one_transaction(cluster: Cluster) -> None:
    bookmarks = run_large(cluster, CREATE_RELATIONSHIPS, count=RELATIONSHIPS, nodes=NODES)
    query = "MATCH (:Node)-[r:LINKS]->(:Node) RETURN count(r)"
    for server in SERVERS:
        assert count(cluster, server, query, bookmarks) == RELATIONSHIPS


def test_deleting_them_in_one_transaction(cluster: Cluster) -> None:
    bookmarks = run_large(cluster, "MATCH (n:Node) DETACH DELETE n")
    for server in SERVERS:
        assert count(cluster, server, "MATCH (n:Node) RETURN count(n)", bookmarks) == 0
        assert count(cluster, server, "MATCH ()-[r]->() RETURN count(r)", bookmarks) == 0


# --- The leader dies half-way ---------------------------------------------------------------------


class Attempt:
    """A large transaction in a thread of its own, and what its client was told.

    ``explicit``: of BEGIN, several statements and COMMIT; ``executed`` is set before COMMIT.
    """

    def __init__(self, cluster: Cluster, server: int, number: int, *, explicit: bool) -> None:
        self.error: Exception | None = None
        self.executed = threading.Event()
        self._explicit = explicit
        self._cluster, self._server, self._number = cluster, server, number
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            with self._cluster.driver(self._server) as driver, driver.session() as session:
                if self._explicit:
                    self._run_explicit(session)
                else:
                    session.run(CREATE_LARGE, count=NODES, attempt=self._number).consume()
        except (Neo4jError, DriverError) as error:
            self.error = error

    def _run_explicit(self, session: neo4j.Session) -> None:
        with session.begin_transaction() as tx:
            for _ in range(PARTS):
                tx.run(CREATE_LARGE, count=NODES // PARTS, attempt=self._number).consume()
            self.executed.set()
            tx.commit()

    @property
    def over(self) -> bool:
        return not self._thread.is_alive()

    def wait(self) -> None:
        self._thread.join(120)
        assert self.over, "the client was not answered"


def segment_sizes(cluster: Cluster, server: int) -> dict[str, int]:
    sizes = {}
    for path in (cluster.place.data / f"server_{server}" / "raft").glob("*.wal"):
        with suppress(FileNotFoundError):
            sizes[path.name] = path.stat().st_size
    return sizes


def follower_has(size: int) -> Callable[[Cluster, int], None]:
    """Waits until a follower has ``size`` bytes of the transaction in its log."""

    def wait(cluster: Cluster, follower: int) -> None:
        seen = segment_sizes(cluster, follower)
        wanted = sum(seen.values()) + size

        def has_arrived() -> bool:
            seen.update(segment_sizes(cluster, follower))  # a checkpoint may delete older segments
            return sum(seen.values()) >= wanted

        eventually(has_arrived, "entries arrive")

    return wait


def executing(cluster: Cluster, follower: int) -> None:
    """Half a second after it was sent: the leader computes, and no follower has heard of it."""
    time.sleep(0.5)


@pytest.mark.parametrize(
    ("number", "moment", "explicit"),
    [
        pytest.param(1, executing, False, id="while it is executed"),
        pytest.param(2, follower_has(1), False, id="when the first piece has arrived"),
        pytest.param(3, follower_has(MUCH), False, id="when much of it has arrived"),
        pytest.param(4, executing, True, id="after COMMIT of many statements"),
        pytest.param(5, follower_has(MUCH), True, id="when much of a COMMIT has arrived"),
    ],
)
def test_the_leader_dies_half_way(
    cluster: Cluster, number: int, moment: Callable[[Cluster, int], None], explicit: bool
) -> None:
    leader = cluster.wait_until_whole()
    follower = next(server for server in SERVERS if server != leader)
    with cluster.driver(leader) as driver, driver.session() as session:
        ((earlier,),) = values(session, COUNT_AFTER)
    attempt = Attempt(cluster, follower, number, explicit=explicit)
    if explicit:
        assert attempt.executed.wait(120)
    moment(cluster, follower)
    assert cluster.kill(leader)
    attempt.wait()
    cluster.wait_until_whole()

    with cluster.driver(follower, "neo4j") as driver, driver.session() as session:
        session.run("CREATE (:After {attempt: $number})", number=number).consume()
        bookmarks = session.last_bookmarks()
        assert values(session, COUNT_AFTER) == [[earlier + 1]]
    query = f"MATCH (n:Large {{attempt: {number}}}) RETURN count(n)"
    found = {count(cluster, server, query, bookmarks) for server in SERVERS}
    print(f"\ntold: {attempt.error!r}, found: {found}")
    assert len(found) == 1
    assert found <= {0, NODES}, "a part of a transaction"
    if attempt.error is None:
        assert found == {NODES}, "acknowledged and lost"
    elif isinstance(attempt.error, Neo4jError) and attempt.error.is_retryable():
        assert found == {0}, "called undone and done"
    else:
        assert getattr(attempt.error, "code", OUTCOME_UNKNOWN) == OUTCOME_UNKNOWN
    for server in SERVERS:
        assert count(cluster, server, "MATCH (n:Before) RETURN count(n)", bookmarks) == 1
