"""Three servers are filled with what mapped files cannot take: projected graphs."""

from __future__ import annotations

import time
import urllib.error
import urllib.request

import pytest

from tests.cluster.running import SERVERS, Cluster, eventually, new_place
from tests.nemesis.bad_neighbours import Cap, Neighbours, Sizes, highest_term

CAP_MIB = 280
WORDS = 40
NODES, LARGE_ROWS = 2_000, 500
LOAD = """
UNWIND range($first, $first + $rows - 1) AS i
CREATE (t:Text {i: i, text: apoc.text.join([w IN range(1, $words) | 'w' + i + 'x' + w], ' ')})
SET t.vector = [w IN range(1, 384) | rand()]
"""
VECTORS = "CREATE VECTOR INDEX near FOR (t:Text) ON t.vector"
# No checkpoint takes a projected graph out of the memory.
PROJECT = "CALL gds.graph.project($name, {Text: {properties: 'vector'}}, '*')"
DROP = (
    "CALL gds.graph.list() YIELD graphName AS name CALL gds.graph.drop(name) YIELD graphName FINISH"
)
SEARCH = "CALL db.index.fulltext.queryNodes('words', 'w7x3') YIELD node RETURN node.i"
# A refusal is for good if it outlasts a checkpoint.
REFUSED_SECONDS = 8.0


def fill(neighbours: Neighbours) -> None:
    """Project graphs until that is refused for good."""
    count, taken_at = 0, time.monotonic()
    while time.monotonic() - taken_at < REFUSED_SECONDS:
        if neighbours.outcome(PROJECT, None, name=f"graph{count}") == "done":
            count, taken_at = count + 1, time.monotonic()
        else:
            time.sleep(0.3)


def writable(cluster: Cluster) -> tuple[int, str]:
    url = f"http://{cluster.address(cluster.leader())}/health/writable"
    try:
        with urllib.request.urlopen(url, timeout=60) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def first_line_of_status(neighbours: Neighbours) -> tuple[int, str]:
    status, said = neighbours.command("status")
    return status, said.splitlines()[0]


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.timeout(900)
def test_full_servers_refuse_large_writes_say_so_and_do_all_else() -> None:
    with new_place() as place:
        cluster = Cluster(place, f"--memory_limit={CAP_MIB}")
        cluster.start()
        cap = Cap(cluster, CAP_MIB)
        cap.start()
        with cluster.driver() as driver:
            neighbours, term = Neighbours(cluster, driver, cap, Sizes()), highest_term(cluster)
            neighbours.run("CREATE FULLTEXT INDEX words FOR (t:Text) ON EACH [t.text]")
            neighbours.run(VECTORS)

            for first in range(0, NODES, LARGE_ROWS):
                neighbours.run(LOAD, first=first, rows=LARGE_ROWS, words=WORDS)
            fill(neighbours)
            storage = {item: value for _, item, value in neighbours.run("SHOW STORAGE INFO")}
            assert storage["refused_writes"] == "large" and writable(cluster)[0] == 200

            neighbours.backup_and_restart_at_the_limit()
            for server in SERVERS:
                assert cluster.read(server, SEARCH) == [[7]]
                assert cluster.read(server, "MATCH (t:Text) RETURN count(t)") == [[NODES]]
            neighbours.run("MATCH (t:Text) WHERE t.i < 100 DELETE t")
            assert neighbours.run(SEARCH) == []
            neighbours.run(DROP)

            eventually(lambda: first_line_of_status(neighbours)[0] == 0, "all is well", 120)
            assert writable(cluster)[0] == 200
            neighbours.run(LOAD, first=NODES, rows=LARGE_ROWS, words=WORDS)
            assert (cap.deaths, highest_term(cluster)) == (0, term)
        print(f"at most {cap.peak_mib:.0f} MiB")
        cap.ended.set()
        cap.join()
        cluster.stop()
