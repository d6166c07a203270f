"""Additional groups as real actors: their start, their restart, and their end."""

import json
import shutil
import sys
from typing import Any

import pytest
from grouped import GroupedCluster, grouped_cluster
from running import RAY_WORKER_PORTS, Command, connect, eventually, free_ports, new_place, values

from rayft.actors.database.storage.catalog_file import stored_catalog
from rayft.cli.backup_commands import backup, restore
from tests.support.live_directory import read_live_files

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

COUNT = "MATCH (n) RETURN count(n)"


def test_a_group_is_started_kept_running_and_dropped() -> None:
    with grouped_cluster() as cluster:
        cluster.run("CREATE DATABASE sales")
        cluster.run("CREATE (:Order {text: 'only in group 1'})", "sales")
        assert cluster.run("SHOW GROUPS") == [[0, [1], 1, 1, "online"], [1, [1], 1, 1, "online"]]
        data = cluster.place.data
        logs = read_live_files(data, "**/raft/**/*")
        holders = {path.relative_to(data).parts[0] for path in logs if b"only in" in logs[path]}
        assert holders == {"group_1"}

        assert cluster.kill_in(1, 1)
        cluster.command.wait_for("server 1 of group 1 has died")
        assert cluster.run(COUNT, "sales") == [[1]]

        cluster.run("DROP DATABASE sales")
        cluster.run("DROP GROUP 1")
        eventually(lambda: not (data / "group_1").exists(), "the group's data is removed")
        assert cluster.run("SHOW GROUPS YIELD group") == [[0]]


def test_hosts_outside_the_first_group_are_replaced_and_restart_without_it() -> None:
    with new_place() as place:
        bolt, rpc = free_ports(4) - 1, free_ports(4, RAY_WORKER_PORTS) - 1
        entries = [[n, "127.0.0.1", rpc + n, *["join"] * (n > 2)] for n in (1, 2, 3, 4)]
        (file := place.path / "coordination.json").write_text(json.dumps(entries))

        def start(host: int) -> Command:
            flags = f"--coordination_config_file={file}", f"--port={bolt + host}"
            return place.run(f"--server_id={host}", *flags, data=place.path / f"data_{host}")

        def run(query: str, database: str = "system") -> list[Any]:
            with connect(f"bolt://127.0.0.1:{bolt + 4}") as d, d.session(database=database) as s:
                return values(s, query)

        hosts = {host: start(host) for host in (1, 2, 3, 4)}
        for command in hosts.values():
            command.wait_for("^ready: ")
        hosts[4].wait_for("found server 3")
        assert run("CREATE GROUP ON SERVERS 3") == [[1, [3]]]
        run("CREATE DATABASE sales")
        run("CREATE ()", "sales")
        run("CREATE (:Note {text: 'only in group 0'})", "neo4j")
        logs = read_live_files(place.path, "data_*/**/raft/**/*")
        found = (path.relative_to(place.path) for path in logs if b"only in" in logs[path])
        assert {one.parts[0] for one in found} == {"data_1", "data_2"}

        run(f"REPLACE SERVER 3 BY 4 AT '127.0.0.1:{rpc + 4}'", "system@1")
        eventually(lambda: run("SHOW GROUPS")[1] == [1, [4], 4, 1, "online"], "4 has taken over")
        kept = place.path / "data_3" / "server_3"
        eventually(
            lambda: stored_catalog(kept).additional_groups[0].servers == (4,), "host 3 has heard"
        )

        assert hosts[2].stop() == hosts[4].stop() == 0
        start(4).wait_for("^ready: ")
        run("CREATE ()", "sales")
        assert run(COUNT, "sales") == [[2]]
        assert run("SHOW GROUPS YIELD status") == [["no leader"], ["online"]]


def test_users_functions_and_the_past_of_an_additional_group_survive_restarts() -> None:
    with new_place() as place:
        hosts, ada = place.path / "coordination.json", place.path / "administrator"
        hosts.write_text('[[1, "127.0.0.1", 7001], [2, "127.0.0.1", 7002, "join"]]')
        ada.write_text("ada:a long password")
        ada.chmod(0o600)
        files = f"--coordination_config_file={hosts}", f"--auth_administrator_file={ada}"
        cluster = GroupedCluster(place, *files, "--auth_enabled", "--allow_user_functions")
        cluster.auth = "ada", "a long password"
        cluster.start()
        assert cluster.read(2, COUNT) == [[0]]  # by a host that is in no group yet
        cluster.run("CREATE GROUP ON SERVERS 2")
        cluster.run("CREATE DATABASE sales OPTIONS {pastRetention: '1 hour'}")
        code = "import rayft; rayft.connect().register(lambda number: 2 * number, 'twice')"
        program = place.run_program([sys.executable, "-c", code])
        assert program.wait() == 0, program.output
        cluster.run("CREATE ()", "sales")
        cluster.run("CREATE BRANCH try", "sales")
        before = cluster.pid_in(1, 2)
        cluster.run("RESTART SERVER 2")
        eventually(lambda: cluster.pid_in(1, 2) not in (None, before), "it has restarted")
        cluster.run("CREATE (:TTL {ttl: 10 ^ 12 + 1})", "sales")
        cluster.run("FREE MEMORY")  # which writes checkpoints
        cluster.stop()
        cluster.start()
        # The command finds the local socket that may restore functions.
        login = [f"--address=127.0.0.1:{cluster.first_port}", "-u", "ada", "-p", cluster.auth[1]]
        assert backup([str(place.path / "all.backup"), *login]) == 0
        program = place.run_program(
            [sys.executable, "-m", "rayft", "restore", "all.backup", "-d", "system", *login]
        )
        assert program.wait() == 0 and "restored these functions" in program.output, program.output
        assert cluster.run("MATCH (n) RETURN twice(count(n))", "sales@try") == [[2]]
        assert [row[0] for row in cluster.run("SHOW PAST")] == ["sales"]
        cluster.run("ENABLE TTL EVERY '1s'", "sales")
        eventually(lambda: cluster.run(COUNT, "sales") == [[1]], "the node has expired")
        cluster.stop()


def test_a_host_with_a_lower_id_replaces_a_member_of_the_first_group() -> None:
    with new_place() as place:
        entries = [[n, "127.0.0.1", 7000 + n, *["join"] * (n > 1)] for n in (1, 2, 3)]
        (hosts := place.path / "coordination.json").write_text(json.dumps(entries))
        cluster = GroupedCluster(place, f"--coordination_config_file={hosts}")
        voters = "SHOW SERVERS YIELD id, role WHERE role IN ['leader', 'follower'] RETURN id"
        cluster.start()
        cluster.run("CREATE GROUP ON SERVERS 1")
        cluster.run("ADD SERVER 3 AT '127.0.0.1:7003'")
        eventually(lambda: cluster.run(voters) == [[1], [3]], "3 has joined")
        cluster.run("CREATE ()", "neo4j")
        cluster.stop()
        cluster.start()  # the members turn server 2 away
        cluster.run("REPLACE SERVER 3 BY 2 AT '127.0.0.1:7002'")
        cluster.command.wait_for("server 3 has ended")
        cluster.stop()
        cluster.start()  # server 2 applies the old memberships again
        cluster.run("CREATE ()", "neo4j")
        assert cluster.run(voters) == [[1], [2]]
        assert cluster.read(2, COUNT) == [[2]]
        cluster.stop()


def test_a_group_that_starts_with_empty_directories_is_given_up() -> None:
    with grouped_cluster() as cluster:
        address, data = f"127.0.0.1:{cluster.first_port}", cluster.place.data
        folder = f"{cluster.place.path}/backups/"
        cluster.run("CREATE DATABASE sales")
        schedule = cluster.place.run_program(
            [sys.executable, "-m", "rayft", "backup", folder, "--every=1d", "-a", address]
        )
        schedule.wait_for("all 2 databases")
        cluster.run("UNWIND range(1, 50) AS i CREATE ()", "sales")
        assert schedule.stop() == 0
        cluster.stop()
        shutil.rmtree(data / "group_1" / "server_1")
        cluster.start()
        assert cluster.run("SHOW GROUPS YIELD status")[1] != ["online"]
        assert cluster.run("SHOW BRANCHES") == []
        assert backup([folder, "-a", address]) == 3
        (link := data / "group_1" / "server_1" / "elsewhere").symlink_to(folder)
        assert restore([folder, "--lost_group=1", "-a", address]) == 0
        assert cluster.run(COUNT, "sales") == [[50]]
        assert str(link.parent) in str(cluster.run("ERASE DELETED DATA"))
