"""Two hosts with the graph, and a witness on a third one.

The first host is destroyed for good just when the second one returns, which lacks what was written
meanwhile.
"""

import json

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


def join(database: HostedDatabase, server: int, asked: int, *words: str) -> None:
    """Start a server on its host, and let another one's gateway add it."""
    host = database.rig[server]
    members = [[h.number, h.address, RPC_PORT] for h in database.rig.hosts[:server]]
    (host.disk / "rayft" / "coordination.json").write_text(json.dumps(members))
    database.serve(host, "--join")
    place, address = f"{host.address}:{RPC_PORT}", f"--address={database.address(asked)}"
    command = ["python3", "-m", "rayft", *words, str(server), place, "--wait", address]
    database.rig[asked].run(*command, seconds=180)


def readers(database: HostedDatabase, server: int) -> list[str]:
    """The readers in a gateway's routing table."""
    with database.driver(server) as driver:
        (row,) = driver.execute_query("CALL dbms.routing.getRoutingTable({})").records
    return next(entry["addresses"] for entry in row["servers"] if entry["role"] == "READ")


def test_no_write_is_lost_with_the_first_host() -> None:
    with Rig(hosts=4) as rig:
        database = HostedDatabase(rig, members=2)
        database.start()
        join(database, 3, 1, "add-server", "--witness")
        names = ["with all"]
        write(database, 3, names[0])  # the witness's gateway passes it on

        rig[2].cut_power()
        for number in range(5):
            names.append(f"without the second host {number}")
            write(database, 1, names[-1])
        eventually(lambda: readers(database, 1) == [database.address(1)], "it reads no more")
        rig[1].cut_power()
        database.switch_on(rig[2])
        eventually(lambda: are_up(database, 2, 3), "the two others are up", 180)
        names.append("without the first host")
        write(database, 2, names[-1])

        join(database, 4, 2, "replace-server", "1")
        eventually(lambda: are_up(database, 2, 3, 4), "the new server is one of three")
        assert database.rows()[3]["role"] == "witness"
        for server in (2, 3, 4):
            with database.driver(server) as driver:
                found = driver.execute_query("MATCH (n:Name) RETURN n.name").records
                assert sorted(record[0] for record in found) == sorted(names)
