"""Three servers are filled with what mapped files cannot take: a vector index."""

from __future__ import annotations

import time
import urllib.error
import urllib.request

import pytest

from rayft.actors.database.statements.refused_writes import ADDING, refusal_text
from tests.cluster.running import SERVERS, Cluster, eventually, new_place
from tests.nemesis.bad_neighbours import Cap, Neighbours, Sizes, highest_term

CAP_MIB = 280
WORDS = 40
# Of so many nodes a write is large, or small. No word occurs twice.
LARGE_ROWS, SMALL_ROWS = 500, 2
LOAD = """
UNWIND range($first, $first + $rows - 1) AS i
CREATE (t:Text {i: i, text: apoc.text.join([w IN range(1, $words) | 'w' + i + 'x' + w], ' ')})
SET t.vector = [w IN range(1, 384) | rand()]
"""
# No checkpoint takes a vector index out of the memory.
VECTORS = """
CREATE VECTOR INDEX near FOR (t:Text) ON t.vector OPTIONS {indexConfig:
{`vector.similarity_function`: 'euclidean', `vector.hnsw.ef_construction`: 8}}
"""
SEARCH = "CALL db.index.fulltext.queryNodes('words', 'w7x3') YIELD node RETURN node.i"
# A refusal is for good if it outlasts a checkpoint.
REFUSED_SECONDS = 8.0


def fill(neighbours: Neighbours, rows: int) -> int:
    """Create so many nodes at a time until that is refused for good; return the count of all."""
    ((first,),) = neighbours.run("MATCH (t:Text) RETURN count(t)")
    taken_at = time.monotonic()
    while time.monotonic() - taken_at < REFUSED_SECONDS:
        if neighbours.outcome(LOAD, None, first=first, rows=rows, words=WORDS) == "done":
            first, taken_at = first + rows, time.monotonic()
        else:
            time.sleep(0.3)
    return int(first)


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
def test_full_servers_refuse_writes_say_so_and_do_all_else() -> None:
    with new_place() as place:
        cluster = Cluster(place, f"--memory_limit={CAP_MIB}")
        cluster.start()
        cap = Cap(cluster, CAP_MIB)
        cap.start()
        with cluster.driver() as driver:
            neighbours, term = Neighbours(cluster, driver, cap, Sizes()), highest_term(cluster)
            neighbours.run("CREATE FULLTEXT INDEX words FOR (t:Text) ON EACH [t.text]")
            neighbours.run(VECTORS)

            fill(neighbours, LARGE_ROWS)
            storage = {item: value for _, item, value in neighbours.run("SHOW STORAGE INFO")}
            assert storage["refused_writes"] == "large" and writable(cluster)[0] == 200

            for _ in range(5):  # a late checkpoint can free some memory
                nodes = fill(neighbours, SMALL_ROWS)
                health, said = writable(cluster)
                status, line = first_line_of_status(neighbours)
                if health == 503 and refusal_text(ADDING) in line:
                    break
            assert health == 503 and refusal_text(ADDING) in said
            assert status == 1 and refusal_text(ADDING) in line

            neighbours.backup_and_restart_at_the_limit()
            for server in SERVERS:
                assert cluster.read(server, SEARCH) == [[7]]
                assert cluster.read(server, "MATCH (t:Text) RETURN count(t)") == [[nodes]]
            neighbours.run("MATCH (t:Text) WHERE t.i < 100 DELETE t")
            assert neighbours.run(SEARCH) == []
            neighbours.run("DROP INDEX near")

            eventually(lambda: first_line_of_status(neighbours)[0] == 0, "all is well", 120)
            assert writable(cluster)[0] == 200
            neighbours.run(LOAD, first=nodes, rows=LARGE_ROWS, words=WORDS)
            assert (cap.deaths, highest_term(cluster)) == (0, term)
        print(f"{nodes} nodes, at most {cap.peak_mib:.0f} MiB")
        cap.ended.set()
        cap.join()
        cluster.stop()
