"""The life of ``memgraph_ha`` as its operator sees it: start, stop, start again, and refusals."""

import os
import signal
import sys
import urllib.request
from pathlib import Path

import pytest
from running import SERVERS, START_SECONDS, Cluster, Commands, Place, eventually, free_ports

from rayft.actors.database.readers import sizing
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.platform.process_memory import machine_bytes
from tests.system.cluster.gateways import gateway_pids

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]


def test_a_start_says_where_bolt_listens_who_leads_and_where_the_data_lies(
    cluster: Cluster,
) -> None:
    said = cluster.command.output
    for server in SERVERS:
        directory = cluster.place.data / f"server_{server}"
        line = f"server {server}: Bolt on {cluster.address(server)}, data in {directory}"
        assert line in said
        assert (directory / "identity.json").is_file()
    page = f"http://{cluster.address(1)}/"
    assert f"page for browsers: {page}" in said
    request = urllib.request.Request(page, headers={"Accept": "text/html"})
    with urllib.request.urlopen(request, timeout=60) as answer:
        assert b"<title>Rayft</title>" in answer.read()
    assert f"ready: bolt://{cluster.address(1)}" in said
    leader = cluster.wait_until_whole()
    cluster.command.wait_for(rf"^server {leader} leads \(term \d+\)")


def test_the_defaults_follow_the_cores(cluster: Cluster, pytestconfig: pytest.Config) -> None:
    cores, servers = pytestconfig.getoption("cores") or sizing.usable_cores(), len(SERVERS)
    afforded = sizing.gateways_afforded(machine_bytes(), servers) if sys.platform == "linux" else 1
    wanted = min(sizing.gateways_wanted(cores, servers), afforded)
    assert sizing.usable_cores() == cores
    eventually(lambda: len(gateway_pids(cluster.place, 1)) == wanted, "the gateway is complete")
    if sizing.readers_max(cores, servers) >= sizing.PLENTY:
        eventually((cluster.place.data / "server_1/log/reader_1.log").exists, "a reader runs")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has such scores")
def test_servers_and_gateways_are_ended_no_sooner_than_their_command(cluster: Cluster) -> None:
    """When memory runs out; Ray would have its workers ended before everything else."""
    found = [*map(cluster.pid, SERVERS), *gateway_pids(cluster.place, 1).values()]
    scores = [Path(f"/proc/{process}/oom_score_adj").read_text() for process in found]
    own = Path(f"/proc/{cluster.command.process.pid}/oom_score_adj").read_text()
    assert set(scores) == {own}


@pytest.mark.slow  # in CI, test_readme.py stops the command and starts it again
def test_after_a_stop_nothing_runs_and_a_restart_has_the_data(cluster: Cluster) -> None:
    with cluster.driver() as driver, driver.session() as session:
        session.run("CREATE (:Kept {name: 'Ada'})-[:KNOWS {since: 1833}]->(:Kept {name: 'Bob'})")
        session.run("CREATE INDEX FOR (n:Kept) ON (n.name)").consume()

    assert cluster.command.stop(signal.SIGINT) == 0
    cluster.place.wait_until_empty()
    assert cluster.command.lines[-1] == "stopped"
    cluster.start()

    query = "MATCH (a:Kept)-[r:KNOWS]->(b:Kept) RETURN a.name, r.since, b.name"
    for server in SERVERS:
        assert cluster.read(server, query) == [["Ada", 1833, "Bob"]]
        assert len(cluster.read(server, "SHOW INDEXES")) == 1


def test_a_second_command_on_the_same_directory_is_refused(cluster: Cluster) -> None:
    second = cluster.place.run(f"--port={free_ports(3)}")

    assert second.wait(START_SECONDS) == 1
    assert "is in use by another running server. Stop that one first" in second.output
    assert "Traceback" not in second.output
    with cluster.driver() as driver:
        driver.execute_query("CREATE (:Unharmed)")
    assert cluster.wait_until_whole()


def test_a_busy_bolt_port_is_named(cluster: Cluster) -> None:
    other = cluster.place.run(f"--port={cluster.first_port}", data=cluster.place.path / "elsewhere")

    assert other.wait(START_SECONDS) == 1
    assert "Bolt cannot listen on 127.0.0.1:" in other.output
    assert "Stop the program that uses it, or choose another --port." in other.output
    assert "Traceback" not in other.output
    assert cluster.wait_until_whole()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("whole_group", [False, True])
def test_a_signal_in_the_middle_of_the_start_is_obeyed(place: Place, whole_group: bool) -> None:
    """Also where it ends Ray's processes under the command's feet, as Ctrl-C and timeout(1) do."""
    command = place.run(f"--port={free_ports(3)}")
    command.wait_for("^starting")
    eventually(lambda: "raylet" in str(place.processes()), "Ray is starting")

    send = os.killpg if whole_group else os.kill
    send(command.process.pid, signal.SIGTERM)
    assert command.wait(seconds=30) == 0, command.output
    assert "ready" not in command.output
    place.wait_until_empty()


@pytest.mark.slow
def test_a_command_that_is_stopped_before_a_leader_never_says_ready(place: Place) -> None:
    command = Commands(place).start(1)
    command.wait_for("^server 1: Bolt on ")
    assert command.stop() == 0, command.output
    assert "ready: " not in command.output


@pytest.mark.slow
def test_a_user_without_a_home(place: Place) -> None:
    """As in containers, and with DynamicUser of systemd."""
    flags = [f"--port={free_ports(3)}", f"--durability_directory={place.data}"]
    program = ["env", "HOME=/dev/null", sys.executable, "-m", "rayft", *flags]
    command = place.run_program(program)
    command.wait_for("^ready: ")
    assert command.stop() == 0


def _give_directories(data: Path) -> None:
    """Data directories of three servers, as a first start leaves them."""
    for server in SERVERS:
        DataDirectory.open(data / f"server_{server}", server).close()


def _refused(place: Place, message: str) -> None:
    before = sorted(place.data.rglob("*"))

    command = place.run(f"--port={free_ports(3)}")

    assert command.wait() == 2, command.output
    assert message in command.output
    assert "starting" not in command.output
    assert "Traceback" not in command.output
    assert not place.processes()
    assert sorted(place.data.rglob("*")) == before


def test_directories_of_other_servers_are_refused(place: Place) -> None:
    _give_directories(place.data)
    one, two, aside = (place.data / name for name in ("server_1", "server_2", "aside"))
    one.rename(aside)
    two.rename(one)
    aside.rename(two)

    _refused(place, f"{one} belongs to server 2, not to server 1")


def test_a_foreign_directory_is_refused(place: Place) -> None:
    _give_directories(place.data)
    foreign = place.data / "server_3"
    for file in foreign.iterdir():
        file.unlink()
    (foreign / "holiday.jpg").write_bytes(b"\xff\xd8")

    _refused(place, f"{foreign} is not empty and has no identity.json")


@pytest.mark.slow
def test_a_damaged_identity_is_refused_where_no_cluster_was_formed(place: Place) -> None:
    _give_directories(place.data)
    (place.data / "server_2" / "identity.json").write_text('{"format": 1, "server_id"')

    command = place.run(f"--port={free_ports(3)}")

    assert command.wait() == 2, command.output
    assert "The data directory is damaged. Keep it for inspection" in command.output
    assert "Traceback" not in command.output
    assert (place.data / "server_2" / "identity.json").read_text() == '{"format": 1, "server_id"'
