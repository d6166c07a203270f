"""``ray up cluster.yaml`` gives a database on every host, and what may be wrong is said."""

import json

import pytest
import yaml

from rayft.actors.platform.ray_patches import can_fork_workers
from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.cluster import RPC_PORT, RayCluster
from tests.system.hosts.maintenance import operated

pytestmark = [
    pytest.mark.extended(needs="a real cluster"),
    pytest.mark.cluster,
    pytest.mark.timeout(600),  # five servers are started, each with Ray
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

# As people wrote it for the first release, ee5872e, where the handle's calls went through Ray.
RELEASED = """
import asyncio, sys, ray, rayft

db = rayft.connect(*sys.argv[1:])
with db.transaction() as tx:
    tx.query("MERGE (p:Person {name: $name}) SET p.age = $age", name="Bob", age=36)

@ray.remote
def age(name):
    found = rayft.connect().query("MATCH (p:Person {name: $name}) RETURN p.age AS age", name=name)
    return found.single()["age"]

async def count():
    async for record in await db.aquery("MATCH (p:Person {name: 'Bob'}) RETURN count(p)"):
        return record[0]

if not ray.is_initialized():
    ray.init(address="auto")
print(ray.get(age.remote("Bob")), asyncio.run(count()))
"""
USERS_TASK = """
import ray, rayft

@ray.remote
def task():
    rayft.connect().query("RETURN 1").single()
    return "libjemalloc" in open("/proc/self/maps").read()

rayft.connect()
ray.init(address="auto")
print("jemalloc:", ray.get(task.remote()))
"""
LEADER = "SHOW SERVERS YIELD id, role WHERE role = 'leader' RETURN id"


@pytest.mark.slow
def test_up_again_and_down() -> None:
    with Rig(hosts=3) as rig:
        cluster = RayCluster(rig)
        assert "all 3 hosts run" in cluster.up()
        cluster.ask(2, "CREATE (:Person {name: 'Ada'})")
        assert cluster.ask(3, "MATCH (p:Person) RETURN p.name") == "[['Ada']]"
        for address in ([], [f"{rig[1].address}:{RPC_PORT}"]):
            said = rig[2].run("python3", "-c", RELEASED, *address)
            assert said.splitlines()[-1] == "36 1", said
        (cluster.directory / "program.py").write_text(RELEASED)  # as the Python guide runs a job
        assert "36 1" in cluster.run("ray", "submit", "cluster.yaml", "program.py")
        cluster.ask(1, "MATCH (p:Person {name: 'Bob'}) DELETE p")

        before = [cluster.processes(host) for host in rig.hosts]
        assert all("ray::ServerActo" in found for found in before), before
        assert "is already running" in cluster.up()
        assert [cluster.processes(host) for host in rig.hosts] == before

        # From a second machine, which has a token of its own: a host that is missing joins, and a
        # server that dies is started again.
        rig[3].cut_power()
        rig[3].switch_on()
        (cluster.client.disk / "rayft" / ".ray" / "auth_token").write_text("5e" * 32)
        assert "all 3 hosts run" in cluster.up()
        assert [cluster.processes(host) for host in rig.hosts[:2]] == before[:2]
        server = before[1]["ray::ServerActo"]
        rig[2].run("kill", "-9", str(server))
        eventually(
            lambda: cluster.processes(rig[2]).get("ray::ServerActo", server) != server,
            "server 2 runs again",
        )
        assert cluster.ask(2, "MATCH (p:Person) RETURN p.name") == "[['Ada']]"
        cluster.down()


@pytest.mark.slow
def test_a_host_that_is_missing_keeps_no_other_one_from_starting() -> None:
    with Rig(hosts=3) as rig:
        cluster = RayCluster(rig)
        cluster.up()
        cluster.ask(1, "CREATE (:Person {name: 'Ada'})")
        cluster.down()
        rig[2].cut_power()
        said = cluster.up(status=1)
        assert f"1 of 3 hosts are not in the cluster: {rig[2].address}" in said, said
        assert cluster.ask(1, "MATCH (p:Person) RETURN p.name") == "[['Ada']]"


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_a_host_joins_and_replaces_a_dead_one_of_an_additional_group() -> None:
    with Rig(hosts=4) as rig:
        cluster = RayCluster(rig, joining=(2, 3, 4))

        def up(*hosts: int) -> None:
            cluster.write_members({host: rig[host].address for host in hosts})
            cluster.configure()
            assert "all 3 hosts run" in cluster.up()

        up(1, 2, 3)
        rig[3].run("python3", "-c", "import rayft; rayft.connect().query('CREATE GROUP')")
        assert cluster.ask(3, "SHOW GROUPS YIELD servers") == "[[[1]], [[1, 2, 3]]]"
        cluster.ask(2, "CREATE DATABASE sales OPTIONS {group: 1}", "USE sales CREATE ()")
        rig[2].cut_power()
        up(1, 3, 4)
        place = f"{rig[4].address}:{RPC_PORT}"
        name, password = cluster.login()
        flags = "--group=1", "--wait", f"--username={name}", f"--password={password}"
        rig[1].run("rayft", "replace-server", "2", "4", place, *flags)
        assert cluster.ask(4, "SHOW GROUPS YIELD servers") == "[[[1]], [[1, 3, 4]]]"
        rig[3].cut_power()
        said = cluster.ask(4, "USE sales CREATE ()", "USE sales MATCH (n) RETURN count(n)")
        assert said.splitlines()[-1] == "[[2]]"


@pytest.mark.timeout(1500)  # hosts start many times, each with Ray
def test_an_upgrade_and_a_power_cut() -> None:
    """``test_maintenance.py`` goes on to replace the hosts."""
    with operated(hosts=3, released=True) as operator:
        rig = operator.rig
        cluster = operator.cluster
        with operator.step("from the last release"):
            operator.upgrade()
        server = cluster.processes(rig[2])["ray::ServerActo"]
        assert ("jemalloc" in rig[2].run("cat", f"/proc/{server}/maps")) == can_fork_workers()
        said = rig[2].run("python3", "-c", USERS_TASK)
        assert said.splitlines()[-1] == "jemalloc: False"

        rig[1].run("python3", "-c", "import rayft; rayft.connect().transfer_leadership(3)")
        cluster.ask(1, "CREATE (:Person {name: 'Ada'})")
        assert cluster.ask(1, LEADER) == "[[3]]"
        before = [cluster.processes(host)["ray::ServerActo"] for host in rig.hosts[:2]]
        rig[3].cut_power()
        cluster.ask(1, "CREATE (:Person {name: 'Bob'})")
        rig[3].switch_on()
        cluster.boot(rig[3])
        assert cluster.ask(3, "MATCH (p:Person) RETURN count(p)") == "[[2]]"
        assert [cluster.processes(host)["ray::ServerActo"] for host in rig.hosts[:2]] == before
        operator.client.check()

        assert "all is well" in cluster.run("memgraph_ha", "check")
        operator.client.stop()
        cluster.down()


@pytest.mark.slow
def test_hosts_that_do_not_fit() -> None:
    """Each is named with what is the matter, and nothing is started or written."""
    clocks = {2: 3600.0} if not why_not(clocks=True) else {}
    with Rig(hosts=4, clocks=clocks) as rig:
        cluster = RayCluster(rig)
        assert "all is well" in cluster.run("memgraph_ha", "check")

        older = rig[3].disk / "rayft" / "older"  # what importlib finds first
        for package in ("ray-2.40.0", "rayft-0.0.1"):
            (older / f"{package}.dist-info").mkdir(parents=True)
            name, _, version = package.partition("-")
            text = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
            (older / f"{package}.dist-info" / "METADATA").write_text(text)
        with (rig[3].disk / "rayft" / ".bashrc").open("a") as file:
            file.write("export PYTHONPATH=~/older:$PYTHONPATH\n")
        foreign = rig[1].disk / "rayft" / "rayft" / "data" / "server_1"
        foreign.mkdir(parents=True)
        identity = {"format": 2, "server_id": 7, "cluster_id": "c0" * 16, "incarnation": 3}
        identity |= {"directory": "5c" * 8, "removed": False, "peers": {}}
        (foreign / "identity.json").write_text(json.dumps(identity))
        rig[4].cut_power()
        wrong = {host.number: host.address for host in rig.hosts} | {5: "203.0.113.5"}
        cluster.write_members(wrong)

        said = cluster.run("memgraph_ha", "check", status=1)
        assert "server 5 is at 203.0.113.5, which is neither" in said
        assert f"server 4, {rig[4].address}: cannot be checked" in said
        assert "it has Ray 2.40.0, and this host" in said
        assert "it has rayft 0.0.1, and this host" in said
        assert "its clock is 60 minutes ahead" in said or not clocks

        cluster.run("rsync", "-r", "./", f"{rig[1].address}:cluster")
        start = ["memgraph_ha", "start", "--coordination_config_file=cluster/coordination.json"]
        start += ["--raft_config_file=cluster/raft.json", "--durability_directory=rayft/data"]
        refused = rig[1].run(*start, status=1)
        assert "belongs to server 7" in refused, refused
        assert [path.name for path in foreign.iterdir()] == ["identity.json"]

        # As ray up would have it, but for the command that starts a server.
        bootstrap = cluster.directory / "bootstrap.yaml"
        found = yaml.safe_load((cluster.directory / "cluster.yaml").read_text())
        found |= {"worker_start_ray_commands": ["touch started"], "file_mounts": {}}
        bootstrap.write_text(json.dumps(found))
        cluster.run("rsync", "bootstrap.yaml", f"{rig[1].address}:")
        said = rig[1].run("memgraph_ha", "start-workers", "bootstrap.yaml", status=1)
        assert f"{rig[3].address}: warning: it has Ray 2.40.0" in said
        assert f"1 of 4 hosts are not in the cluster: {rig[4].address}" in said
        assert all((host.disk / "rayft" / "started").exists() for host in rig.hosts[1:3])
