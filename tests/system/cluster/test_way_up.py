"""From one line of Python to three servers with the same data, and back."""

import sys

import pytest
from running import SERVERS, START_SECONDS, Cluster, eventually, free_ports, new_place

import rayft
from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import plan_launch

pytestmark = [pytest.mark.slow, pytest.mark.cluster]


def _share_the_machine(db: rayft.Database) -> bool:
    """Whether three servers have about the same limit; each adds its shared memory to it."""
    shown = "SHOW STORAGE INFO YIELD item, value WHERE item = 'memory_limit' RETURN value"
    limits = [limit for (limit,) in db.query(shown)]
    return len(limits) == 3 and max(limits) < 1.5 * min(limits)


def test_an_opened_directory_becomes_a_cluster_that_survives_its_leader() -> None:
    with new_place() as place:
        folder, file = place.path / "tables", place.path / "backup"
        folder.mkdir()
        (folder / "teams.csv").write_text("id,name\n1,Red\n2,Blue\n")
        players = "".join(f"{i},Player {i},{i % 2 + 1}\n" for i in range(1, 20_001))
        (folder / "players.csv").write_text(f"id,name,team_id\n{players}")
        with rayft.open(place.data, database="neo4j") as db:
            done = db.import_files(folder)
            assert (done.nodes_created, done.relationships_created) == (20_002, 20_000)
            digest = db.backup(file).digest

        cluster = Cluster(place, "--servers=3")
        cluster.start()
        with rayft.connect(f"neo4j://{cluster.address(2)}", database="neo4j") as db:
            assert [row["role"] for row in db.servers()] == ["leader", "follower", "follower"]
            eventually(lambda: _share_the_machine(db), "equal limits on memory")
            with cluster.without_restarts():
                cluster.kill(1)
                eventually(lambda: cluster.leader() in (2, 3), "another leader")
                assert db.backup(file).digest == digest
                db.query("CREATE (:Later)")
                later = db.backup(file).digest
        cluster.wait_until_whole()
        cluster.stop()

        with pytest.raises(rayft.RayftError, match="belongs to a cluster"):
            rayft.open(place.data)
        plan = plan_launch(parse([f"--durability_directory={place.data}"]))
        assert tuple(server.member.server_id for server in plan.servers) == SERVERS
        with rayft.open(database="neo4j") as db:
            db.restore(file)
            assert db.backup(place.path / "copy").digest == later != digest


def test_one_server_of_the_command_is_opened_and_grows_to_five() -> None:
    with new_place() as place:
        port = free_ports(5)

        def life(*flags: str) -> tuple[int, int]:
            command = place.run(f"--port={port}", *flags)
            command.wait_for("^ready: ")
            with rayft.connect(f"bolt://127.0.0.1:{port}") as db:
                db.query("CREATE ()")
                voters = [row for row in db.servers() if row["role"] in ("leader", "follower")]
                nodes = db.query("MATCH (n) RETURN count(n)").single()[0]
            assert command.stop() == 0, command.output
            assert command.output.count(": Bolt on ") == len(voters)
            return len(voters), nodes

        assert life("--servers=1") == (1, 1)
        with rayft.open(place.data) as db:
            db.query("CREATE ()")
        assert [life(), life("--servers=5"), life()] == [(1, 3), (5, 4), (5, 5)]
        refused = place.run(f"--port={port}", "--servers=3")
        assert refused.wait() == 2 and "has 5 servers" in refused.output


BESIDE_RAY = """
import sys, ray, rayft

ray.init(address="local", num_cpus=1, object_store_memory=80 * 2**20, include_dashboard=False)
count = ray.remote(lambda db: db.query("MATCH (n) RETURN count(n)").single()[0])
with rayft.open("graph") as db:
    db.query("CREATE ()")
    try:
        count.remote(db)
    except rayft.NotReachable as error:
        assert "db.serve()" in str(error)
    else:
        raise AssertionError("the handle was passed on")
    db.serve()
    assert ray.get(count.remote(db)) == 1
ray.shutdown()

with rayft.connect(directory="graph", port=int(sys.argv[1])) as first:
    with rayft.connect(directory="./graph", port=int(sys.argv[1])) as second:
        second.query("CREATE ()")
    assert first.query("MATCH (n) RETURN count(n)").single()[0] == 2
rayft.open("graph").close()
"""


def test_a_ray_task_and_a_second_connect() -> None:
    with new_place() as place:
        python = ["env", "RAY_USAGE_STATS_ENABLED=0", sys.executable]
        program = place.run_program([*python, "-c", BESIDE_RAY, str(free_ports(3))])
        assert program.wait(2 * START_SECONDS) == 0, program.output
