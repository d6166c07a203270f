"""Hosts have names, and the addresses behind them change, as in Kubernetes."""

import json
import shutil

import pytest

from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import RPC_PORT, HostedDatabase
from tests.system.hosts.test_head_lost import are_up, write

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(600),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]


def test_the_first_server_moves_to_another_address() -> None:
    """Its data and its name move with it. The others find it, and go on starting what dies."""
    with Rig(hosts=4) as rig:
        hosts = rig.common / "hosts"
        before = hosts.read_text()

        def name(places: dict[int, int]) -> None:
            lines = [f"{rig[host].address} db-{server}" for server, host in places.items()]
            hosts.write_text("\n".join([before, *lines, ""]))  # the same file on all hosts

        name({1: 1, 2: 2, 3: 3})
        database = HostedDatabase(rig, members=3)
        members = json.dumps([[server, f"db-{server}", RPC_PORT] for server in (1, 2, 3)])
        for host in rig.hosts:
            (host.disk / "rayft" / "coordination.json").write_text(members)
        database.start()
        write(database, 1, "before")

        rig[1].cut_power()
        shutil.copytree(
            rig[1].disk / "rayft" / "rayft_data",
            rig[4].disk / "rayft" / "rayft_data",
            symlinks=True,
        )
        database.serve(rig[4], server=1)
        database.commands[4].wait_for(f"db-1 resolves to {rig[1].address}, which is not this host")
        name({1: 4, 2: 2, 3: 3})
        eventually(lambda: are_up(database, 1, 2, 3), "the server that moved is found", 120)

        for server in (2, 3):
            lives = database.lives()
            database.kill(server, "ray::ServerActor")
            eventually(
                lambda s=server, before=lives: (
                    database.lives().get(s, 0) > before[s] and are_up(database, 1, 2, 3)
                ),
                f"server {server} runs again",
                120,
            )
            write(database, server, f"after {server}")
        with database.driver(4) as driver:
            found = driver.execute_query("MATCH (n:Name) RETURN n.name ORDER BY n.name").records
        assert [record[0] for record in found] == ["after 2", "after 3", "before"]
