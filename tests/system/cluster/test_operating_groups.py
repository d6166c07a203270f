"""The page, the commands and the data directory of a real cluster with two groups."""

import json
import shutil

import pytest
from grouped import grouped_cluster
from running import eventually

import rayft
from rayft.cli.administration_commands import restart, servers, status
from rayft.cli.ping_command import ping
from rayft.cli.recovery_command import recover
from tests.servers.gateway.browser import layout_faults, opened_page

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(900)]


def test_two_groups_are_shown_restarted_and_recovered(capsys: pytest.CaptureFixture[str]) -> None:
    with grouped_cluster(servers=3) as cluster:
        address, data = f"127.0.0.1:{cluster.first_port}", cluster.place.data
        cluster.run("CREATE DATABASE sales OPTIONS {group: 1}")
        cluster.run("CREATE ()", "sales")
        eventually(lambda: status(["-a", address]) == 0, "all is well")
        with opened_page() as page:
            page.goto(f"http://{address}/#cluster")
            page.get_by_text("2 of 2 groups have a leader.").wait_for()
            assert page.locator(".group-head h2").all_inner_texts() == ["Group 0", "Group 1"]
            assert page.locator(".server.up").count() == 6
            assert layout_faults(page) == []
        assert servers(["-a", address]) == ping(["-a", address]) == 0
        before = {cluster.pid_in(1, host) for host in (1, 2, 3)}
        assert restart(["--rolling", "-a", address]) == 0
        assert before.isdisjoint(cluster.pid_in(1, host) for host in (1, 2, 3))

        cluster.stop()
        with pytest.raises(rayft.RayftError, match="several groups"):
            rayft.open(data, read_only=True)
        for host in (2, 3):
            shutil.rmtree(data / "group_1" / f"server_{host}")
        survivor = data / "group_1" / "server_1"
        log_id = json.loads((survivor / "identity.json").read_text())["cluster_id"]
        assert recover([str(survivor), "--yes-lose-data", log_id]) == 0
        print(said := capsys.readouterr().out)
        assert "only the group of this directory" in said and "only member of group 1" in said
        cluster.start()
        alone = [1, [1], 1, 1, "online"]
        eventually(lambda: cluster.run("SHOW GROUPS")[1] == alone, "the survivor leads")
        assert cluster.run("CREATE () WITH 1 AS one MATCH (n) RETURN count(n)", "sales") == [[2]]
