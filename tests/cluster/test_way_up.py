"""From one line of Python to three servers with the same data, and back."""

from __future__ import annotations

import pytest
from running import SERVERS, Cluster, eventually, new_place

import rayft
from rayft.actors.launch.options import parse, plan_launch

pytestmark = [pytest.mark.cluster, pytest.mark.extended]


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
