"""Three servers are filled with what mapped files cannot take: projected graphs, and ballast."""

import sys
import time
import urllib.error
import urllib.request

import pytest

from rayft.actors.database.statements.refused_writes import ADDING, refusal_text
from tests.system.cluster.running import SERVERS, Cluster, eventually, new_place
from tests.system.nemesis.bad_neighbours import Cap, Neighbours, Sizes, highest_term, memory_mib

pytestmark = pytest.mark.slow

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
# Projections stop at 70% of the limit. A user's function takes the leader beyond the 78% from which
# small writes use up their reserve.
FULL_PART = 0.82
REGISTER = """
import builtins, rayft

def hold(key, mib):
    ballast = vars(builtins).setdefault("ballast", {})
    if not mib:
        ballast.clear()
    elif key not in ballast:  # a write may be executed more than once
        ballast[key] = b"x" * (mib << 20)
    return False

rayft.connect().register(hold, "hold")
"""
# This is a write, so that the leader runs it.
HOLD = "MATCH (t:Text {i: 100}) WHERE hold($key, $mib) DELETE t"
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


def refuses_small_writes(cluster: Cluster, neighbours: Neighbours) -> bool:
    """Top up the leader's ballast, and make small writes until one is refused."""
    if (mib := int(FULL_PART * CAP_MIB - memory_mib(cluster.pid(cluster.leader())))) > 0:
        neighbours.outcome(HOLD, None, key=time.monotonic_ns(), mib=mib)
    text = "CREATE (:Note {text: $text})"
    return any(neighbours.outcome(text, None, text="x" * 16_000) == "refused" for _ in range(50))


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


@pytest.mark.cluster
@pytest.mark.timeout(900)
def test_full_servers_refuse_writes_say_so_and_do_all_else() -> None:
    with new_place() as place:
        cluster = Cluster(place, f"--memory_limit={CAP_MIB}", "--allow_user_functions")
        cluster.start()
        program = place.run_program([sys.executable, "-c", REGISTER])
        assert program.wait() == 0, program.output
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

            eventually(lambda: refuses_small_writes(cluster, neighbours), "a refusal", 120)
            health, said = writable(cluster)
            assert health == 503 and refusal_text(ADDING) in said
            status, line = first_line_of_status(neighbours)
            assert status == 1 and refusal_text(ADDING) in line

            neighbours.backup_and_restart_at_the_limit()
            for server in SERVERS:
                assert cluster.read(server, SEARCH) == [[7]]
                assert cluster.read(server, "MATCH (t:Text) RETURN count(t)") == [[NODES]]
            neighbours.run("MATCH (t:Text) WHERE t.i < 100 DELETE t")
            assert neighbours.run(SEARCH) == []
            neighbours.run(DROP)
            neighbours.run(HOLD, key=0, mib=0)

            eventually(lambda: first_line_of_status(neighbours)[0] == 0, "all is well", 120)
            assert writable(cluster)[0] == 200
            neighbours.run(LOAD, first=NODES, rows=LARGE_ROWS, words=WORDS)
            assert (cap.deaths, highest_term(cluster)) == (0, term)
        print(f"at most {cap.peak_mib:.0f} MiB")
        cap.ended.set()
        cap.join()
        cluster.stop()
