"""The first server's host, which is also Ray's head, is destroyed for good: nobody is needed."""

import json

import pytest
from neo4j.exceptions import DriverError, Neo4jError

from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import RPC_PORT, HostedDatabase

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(600),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

# One after the other. The first two hosts have lost Ray's head by then, the last one has its own.
DYING = [(2, "ray::ServerActor"), (3, "[^ ]*raylet/raylet"), (2, "[^ ]*gcs_server")]


def test_the_others_go_on_and_take_a_new_host_in() -> None:
    with Rig(hosts=4) as rig:
        database = HostedDatabase(rig, members=3)
        database.start()
        names = [f"before {server}" for server in (1, 2, 3)]
        for server, name in enumerate(names, 1):
            write(database, server, name)

        rig[1].cut_power()
        for server, process in DYING:
            lives = eventually(database.lives, "a leader answers")
            database.kill(server, process)
            eventually(
                lambda s=server, before=lives: (
                    database.lives().get(s, 0) > before[s] and are_up(database, 2, 3)
                ),
                f"server {server} runs again without its {process}, and both are up",
                120,
            )
            for other in (2, 3):
                names.append(f"{other} after {process} of {server}")
                write(database, other, names[-1])

        members = [[host.number, host.address, RPC_PORT] for host in rig.hosts]
        (rig[4].disk / "rayft" / "coordination.json").write_text(json.dumps(members))
        database.serve(rig[4], "--join")
        place = f"{rig[4].address}:{RPC_PORT}"
        words = ["replace-server", "1", "4", place, "--wait", f"--address={database.address(2)}"]
        rig[2].run("python3", "-m", "rayft", *words, seconds=180)
        eventually(lambda: are_up(database, 2, 3, 4), "the new server is one of three")
        for server in (2, 3, 4):
            with database.driver(server) as driver:
                found = driver.execute_query("MATCH (n:Name) RETURN n.name").records
                assert sorted(record[0] for record in found) == sorted(names)


def write(database: HostedDatabase, server: int, name: str) -> None:
    """A client of one server's gateway."""

    def create() -> bool:
        try:
            with database.driver(server) as driver:
                driver.execute_query("MERGE (n:Name {name: $name})", name=name)
        except DriverError, Neo4jError, OSError:
            return False
        return True

    eventually(create, f"server {server} takes writes", 30)


def are_up(database: HostedDatabase, *servers: int) -> bool:
    rows = database.rows()
    return all(
        server in rows and rows[server]["health"] == "up" and rows[server]["bolt_address"]
        for server in servers
    )
