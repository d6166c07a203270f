"""Further groups as real actors: their start, their restart, and their end."""

from __future__ import annotations

import pytest
from grouped import grouped_cluster
from running import eventually

pytestmark = [pytest.mark.cluster, pytest.mark.extended]

COUNT = "MATCH (n) RETURN count(n)"


def test_a_group_is_started_kept_running_and_dropped() -> None:
    with grouped_cluster() as cluster:
        cluster.run("CREATE DATABASE sales")
        cluster.run("CREATE (:Order {text: 'only in group 1'})", "sales")
        assert cluster.run("SHOW GROUPS") == [[0, [1], 1, 1, "online"], [1, [1], 1, 1, "online"]]
        data = cluster.place.data
        logs = (file for file in data.glob("**/raft/**/*") if file.is_file())
        holders = {f.relative_to(data).parts[0] for f in logs if b"only in" in f.read_bytes()}
        assert holders == {"group_1"}

        assert cluster.kill_in(1, 1)
        cluster.command.wait_for("server 1 of group 1 has died")
        assert cluster.run(COUNT, "sales") == [[1]]

        cluster.run("DROP DATABASE sales")
        cluster.run("DROP GROUP 1")
        eventually(lambda: not (data / "group_1").exists(), "the group's data is removed")
        assert cluster.run("SHOW GROUPS YIELD group") == [[0]]
