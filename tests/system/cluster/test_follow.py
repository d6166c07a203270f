"""Two databases in processes of their own: the second one follows the first, and takes over."""

import sys
import threading
from typing import Any

import neo4j
import pytest
from running import SERVERS, Cluster, Command, Place, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

GRAPH = """
MATCH (a) OPTIONAL MATCH (a)-[r]->(b)
RETURN elementId(a) AS a, labels(a), properties(a), type(r), properties(r), elementId(b) AS b
ORDER BY a, b, r.i
"""


class Writers:
    """Clients that write without pause. Each write is repeated until it is done."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._ended = threading.Event()
        self.counts = [0, 0]
        self._threads = [threading.Thread(target=self._write, args=(i,)) for i in range(2)]
        for thread in self._threads:
            thread.start()

    def _write(self, writer: int) -> None:
        with self._cluster.driver(scheme="neo4j") as driver:
            while not self._ended.is_set():
                number = self.counts[writer]
                driver.execute_query(
                    "MATCH (p:Person {i: $number % 100}) MERGE (v:Visit {by: $writer, i: $number})"
                    " MERGE (p)-[:MADE {i: $number}]->(v) SET p.visits = p.visits + 1",
                    writer=writer,
                    number=number,
                )
                self.counts[writer] += 1

    def stop(self) -> int:
        """How many writes were acknowledged."""
        self._ended.set()
        for thread in self._threads:
            thread.join()
        return sum(self.counts)


@pytest.mark.timeout(900)
def test_a_second_cluster_takes_the_place_of_the_first(place: Place, cluster: Cluster) -> None:
    first, second = cluster, Cluster(place)
    second.start()
    people = "UNWIND range(0, 9999) AS i CREATE (:Person {i: i, visits: 0, x: [i / 2.0]})"
    with first.driver() as driver:
        driver.execute_query("CREATE INDEX FOR (p:Person) ON (p.i)")
        driver.execute_query(people)

    def follow(*arguments: str) -> Command:
        address = f"--address=neo4j://{second.address(1)}"
        return place.run_program([sys.executable, "-m", "rayft", "follow", *arguments, address])

    source = f"neo4j://{first.address(2)}"
    follower = follow(source)
    follower.wait_for("copied 10,000 nodes")
    writers = Writers(first)
    eventually(lambda: sum(writers.counts) > 100, "writes")
    first.kill(first.leader())
    reached = sum(writers.counts)
    eventually(lambda: sum(writers.counts) > reached + 100, "writes with the next leader")
    follower.process.kill()
    follower.wait()
    second.kill(second.leader())
    follower = follow(source)
    follower.wait_for("going on")
    reached = sum(writers.counts)
    eventually(lambda: sum(writers.counts) > reached + 100, "writes while it goes on")
    written, said = writers.stop(), len(follower.lines)
    with first.driver() as driver:
        driver.execute_query("CREATE (:Last)")
    eventually(lambda: second.read(1, "MATCH (n:Last) RETURN 1"), "the last write arrives")
    follower.wait_for("up to date", after=said)

    graphs = [second.read(server, GRAPH) for server in SERVERS]
    assert graphs[0] == graphs[1] == graphs[2] == first.read(1, GRAPH)
    ((visits,),) = second.read(1, "MATCH (v:Visit) RETURN count(v)")
    assert visits == written
    with second.driver(scheme="neo4j") as driver:
        refused(driver)
        assert follower.stop() == 0, follower.output
        over = follow("--take-over")
        assert over.wait() == 0, over.output
        driver.execute_query("CREATE (:New)")
    assert second.command.stop() == 0, second.command.output
    with first.driver() as driver, driver.session() as session:  # other tests use it
        session.run("ALTER DATABASE neo4j SET OPTION txLogEnrichment 'OFF'").consume()


def refused(driver: Any) -> None:
    with pytest.raises(neo4j.exceptions.ClientError, match="follows the one at"):
        driver.execute_query("CREATE (:New)")
