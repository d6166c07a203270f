"""With ``--transport=ray``, all messages and ticks are calls of Ray actors."""

import psutil
import pytest
from neo4j import Bookmarks
from running import SERVERS, Cluster, Place, eventually

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

COUNT = "MATCH (n:Kept) RETURN count(n), sum(size(n.text))"


def channels(cluster: Cluster, server: int) -> int:
    """How many connections a server has accepted on its socket for channels."""
    sockets = psutil.Process(cluster.pid(server)).net_connections("unix")
    return sum(f"rayft-{server}-" in one.laddr for one in sockets) - 1  # which listens


def test_a_cluster_of_actor_calls_survives_its_leader(place: Place) -> None:
    cluster = Cluster(place, "--transport=ray", "--readers=0")
    cluster.start()
    leader = cluster.leader()
    with cluster.driver(leader % 3 + 1, "neo4j") as driver:
        for size in (1, 3_000_000):  # Ray passes the large one through its object store
            driver.execute_query("CREATE (:Kept {text: $text})", text="x" * size)
        killed = cluster.kill(leader)
        driver.execute_query("CREATE (:Kept {text: 'x'})")
        cluster.command.wait_for(f"^server {leader} has died")
        try:
            eventually(lambda: cluster.pid(leader) not in (None, killed), "the server is back")
        except AssertionError as error:
            error.add_note(cluster.command.output)
            raise
        cluster.wait_until_whole()
        bookmarks = driver.execute_query_bookmark_manager.get_bookmarks()
    for server in SERVERS:
        assert cluster.read(server, COUNT, Bookmarks.from_raw_values(bookmarks)) == [[3, 3_000_002]]
        assert channels(cluster, server) == 0
    logs = [path.read_text() for path in place.data.glob("server_*/log/server.log")]
    assert any("ticks arrive as actor calls" in text for text in logs)
    cluster.stop()
