"""Leaders, gateways, imports and whole clusters are killed or restarted, and no write is lost."""

import itertools
import os
import signal
import sys
from pathlib import Path

import pytest
from running import SERVERS, Cluster, eventually

import rayft
from tests.servers.gateway.browser import opened_page
from tests.system.cluster.gateways import gateway_pids
from tests.system.cluster.writers import GRAPH, Writers, check

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]


def test_changes_are_read_once_while_the_leader_is_killed(cluster: Cluster) -> None:
    leader = cluster.wait_until_whole()
    option = "ALTER DATABASE neo4j SET OPTION txLogEnrichment"
    with rayft.connect(f"neo4j://{cluster.address(leader)}") as db, Writers(cluster) as writers:
        db.query(f"{option} 'FULL'")
        wanted = [{"select": "n", "labels": ["Seen"], "operation": "c"}]
        changes = db.changes(selectors=wanted)
        writers.add(1, "neo4j", "Seen", managed=True)
        found = list(itertools.islice(changes, 5))
        assert cluster.kill(leader)
        found += itertools.islice(changes, 20)
        writers.stop()
        found += db.changes(changes.position, wanted, wait=0)
        db.query(f"{option} 'OFF'")
    (writer,) = writers.all
    ids = [change["event"]["state"]["after"]["properties"]["id"] for change in found]
    assert sorted(set(ids)) == sorted(ids) and set(writer.acknowledged) <= set(ids)


def test_a_killed_gateway_comes_back(cluster: Cluster) -> None:
    cluster.wait_until_whole()
    gateways = {gateway_pids(cluster.place, server)[0] for server in SERVERS}
    for process in gateways:
        os.kill(process, signal.SIGKILL)
    eventually(lambda: gateways.isdisjoint(cluster.place.processes()), "the gateways are gone")
    cluster.wait_until_whole()
    with cluster.driver(2, "neo4j") as driver:
        driver.execute_query("CREATE (:AfterGateways)")


# In CI, test_rolling_upgrade.py and test_ray_up.py restart all servers while clients write.
@pytest.mark.slow
@pytest.mark.parametrize("restarted", ["leader", "all"])
def test_servers_are_restarted_while_clients_write(cluster: Cluster, restarted: str) -> None:
    leader = cluster.wait_until_whole()
    label = f"Restart{restarted.title()}"
    with Writers(cluster) as writers:
        writers.add(1, "neo4j", label, managed=True, threads=2)
        for writer in writers.all:
            writer.wait_for_progress(20)
        cluster.restart(leader if restarted == "leader" else None)
        for writer in writers.all:
            writer.wait_for_progress()
    assert [error for writer in writers.all for error in writer.errors] == []
    for server in SERVERS:
        rows = cluster.read(server, f"MATCH (n:{label}) RETURN n.id", writers.bookmarks())
        check(writers.all, rows)


@pytest.mark.slow
def test_all_servers_are_killed_at_once(cluster: Cluster) -> None:
    cluster.wait_until_whole()
    with Writers(cluster) as writers:
        writers.add(1, "bolt", "AllKilled", managed=False, threads=3)
        for writer in writers.all:
            writer.wait_for_progress(20)
        before = [cluster.pid(server) for server in SERVERS]
        for server in SERVERS:
            assert cluster.kill(server)
        for writer in writers.all:
            writer.wait_for_progress()
    cluster.wait_until_whole()
    assert not set(before) & {cluster.pid(server) for server in SERVERS}
    for server in SERVERS:
        rows = cluster.read(server, "MATCH (n:AllKilled) RETURN n.id", writers.bookmarks())
        check(writers.all, rows)


def test_everything_is_killed_at_once_and_started_again(cluster: Cluster) -> None:
    cluster.wait_until_whole()
    with Writers(cluster) as writers:
        writers.add(2, "bolt", "PowerCut", managed=False, threads=3)
        for writer in writers.all:
            writer.wait_for_progress(20)
        cluster.place.kill_everything()
    cluster.start()
    for server in SERVERS:
        check(writers.all, cluster.read(server, "MATCH (n:PowerCut) RETURN n.id"))
    graphs = [cluster.read(server, GRAPH) for server in SERVERS]
    assert graphs[0] == graphs[1] == graphs[2]


@pytest.mark.slow
def test_the_page_says_who_leads_after_its_server_was_killed(cluster: Cluster) -> None:
    leader = cluster.wait_until_whole()
    with opened_page() as page:
        page.goto(f"http://{cluster.address(leader)}/#cluster")
        page.get_by_text(f"3 of 3 servers are up. Server {leader} leads.").wait_for()
        with cluster.without_restarts():
            cluster.kill(leader)
            successor = eventually(lambda: {cluster.leader()} - {0, leader}, "an election").pop()
        page.get_by_text(f"3 of 3 servers are up. Server {successor} leads.").wait_for()
        for event in (f"{leader} stopped", f"{successor} was elected", f"{leader} has restarted"):
            page.get_by_text(f"Server {event}").first.wait_for()


# The command, with enough batches that there is time to kill something between them.
SMALL_BATCHES = """
from rayft.cli import main
from rayft.transfer.tables import csv_blocks
csv_blocks.BLOCK_CHARS = 10_000
main()
"""


@pytest.mark.slow
def test_an_import_goes_on_after_its_leader_and_its_own_process_were_killed(
    cluster: Cluster, tmp_path: Path
) -> None:
    rows = 30_000
    nodes, relationships = tmp_path / "nodes.csv", tmp_path / "relationships.csv"
    nodes.write_text("i:ID,:LABEL\n" + "".join(f"{i},Imported\n" for i in range(rows)))
    lines = "".join(f"{i},{(i + 1) % rows},{i}\n" for i in range(rows))
    relationships.write_text(f":START_ID,:END_ID,i:int\n{lines}")
    address = f"--address=neo4j://{cluster.address(1)}"
    program = [sys.executable, "-c", SMALL_BATCHES, "import", address, f"--nodes={nodes}"]
    program.append(f"--relationships=NEXT={relationships}")

    def noted_rows() -> int:
        listed = cluster.read(1, "SHOW SOURCES YIELD progress WHERE progress IS NOT NULL")
        return sum(int(text.split()[0].replace(",", "")) for (text,) in listed)

    first = cluster.place.run_program(program)
    eventually(lambda: noted_rows() > 0, "the import has begun")
    cluster.kill(cluster.leader())
    done = noted_rows()
    eventually(lambda: noted_rows() > done, "the import goes on with the next leader")
    first.process.kill()
    first.wait()
    second = cluster.place.run_program(program)
    assert second.wait() == 0, second.output
    assert "had been imported before" in second.output
    count = "RETURN count(*), count(DISTINCT x.i)"
    assert cluster.read(1, f"MATCH (x:Imported) {count}") == [[rows, rows]]
    assert cluster.read(1, f"MATCH ()-[x:NEXT]->() {count}") == [[rows, rows]]
    assert noted_rows() == 0
