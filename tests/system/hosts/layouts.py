"""What a write and a read cost in each layout of ``docs/guides/zones.md``. Linux and root.

    python -m tests.system.hosts.layouts

Prints a Markdown table of median milliseconds. The client is the official driver with
``neo4j://``. It runs on one of the servers' hosts, and has that host's address in its URL.
"""

import json
import sys
import time
from collections.abc import Iterator, Mapping

from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import RPC_PORT, START_SECONDS, HostedDatabase
from tests.system.nemesis.wire import Link

# Round trips in milliseconds, by the pair of hosts.
ZONES = {(1, 2): 2, (1, 3): 2, (2, 3): 2}
REGIONS = {(1, 2): 20, (1, 3): 80, (2, 3): 80}
STANDBY = {**ZONES, (1, 4): 80, (2, 4): 80, (3, 4): 80}
# The time in which the servers notice that their distances have changed.
SETTLING_SECONDS = 8
FLAGS = ["--readers=0", "--zone=1=a,2=b,3=c", "--keep_leader"]
CLI = ("python3", "-m", "rayft")

_CLIENT = """
import statistics, sys, time, neo4j
READ = "MATCH (c:Counter) RETURN c.n"
WORK = {
    "write": ("WRITE", "MATCH (c:Counter) SET c.n = c.n + 1"),
    "read": ("READ", READ),
    "local": ("READ", neo4j.Query(READ, metadata={"rayft.read": "local"})),
}
def milliseconds(mode, query):
    time.sleep(0.02)
    began = time.perf_counter()
    with driver.session(database="neo4j", default_access_mode=mode) as session:
        session.run(query).consume()
    return 1000 * (time.perf_counter() - began)
with neo4j.GraphDatabase.driver(sys.argv[1]) as driver:
    for kind in sys.argv[2:]:
        print(round(statistics.median(milliseconds(*WORK[kind]) for _ in range(51))))
"""


def main() -> int:
    """The exit status."""
    if why_not():
        print(f"not on this machine: {why_not()}", file=sys.stderr)
        return 3
    print("| layout | the client is | a write | a read | a local read |\n|---|---|---|---|---|")
    for rows in (_with_three_graphs(), _with_a_witness()):
        for row in rows:
            print(f"| {' | '.join(row)} |", flush=True)
    return 0


def _with_three_graphs() -> Iterator[list[str]]:
    with Rig(hosts=4) as rig:
        database = HostedDatabase(rig, FLAGS, members=3)
        database.start()
        _arrange(database, ZONES)
        yield ["three zones", "beside the leader", *_costs(database, 1)]
        yield ["three zones", "in another zone", *_costs(database, 2)]
        _arrange(database, REGIONS)
        yield ["three regions", "beside the leader", *_costs(database, 1)]
        yield ["three regions", "20 ms away", *_costs(database, 2)]
        yield ["three regions", "80 ms away", *_costs(database, 3)]
        _start_standby(database)
        _arrange(database, STANDBY)
        yield ["a standby", "beside the leader", *_costs(database, 1)]
        yield ["a standby", "beside the standby", "refused", *_costs(database, 4, "read local")]


def _with_a_witness() -> Iterator[list[str]]:
    with Rig(hosts=3) as rig:
        database = HostedDatabase(rig, FLAGS, members=2)
        database.start()
        _list_servers(rig, 3, {host.number: host.address for host in rig.hosts})
        database.serve(rig[3], "--join")
        place, address = f"{rig[3].address}:{RPC_PORT}", f"--address={database.address(1)}"
        rig[1].run(*CLI, "add-server", "--witness", "3", place, "--wait", address)
        _arrange(database, REGIONS)
        yield ["two regions and a witness", "beside the leader", *_costs(database, 1)]
        yield ["two regions and a witness", "20 ms away", *_costs(database, 2)]


def _start_standby(database: HostedDatabase) -> None:
    """Start a cluster of one server on host 4, and wait until it follows."""
    rig = database.rig
    _list_servers(rig, 4, {1: rig[4].address})
    database.serve(rig[4], server=1)
    standby = f"--address=bolt://{database.address(4)}"
    eventually(
        lambda: "1 leads" in rig[4].run(*CLI, "status", standby, status=None), "it runs", 240
    )
    follow = rig[4].start(*CLI, "follow", f"neo4j://{database.address(1)}", standby)
    eventually(lambda: "up to date" in follow.output, "the standby follows", START_SECONDS)


def _list_servers(rig: Rig, host: int, addresses: Mapping[int, str]) -> None:
    members = [[server, address, RPC_PORT] for server, address in addresses.items()]
    (rig[host].disk / "rayft" / "coordination.json").write_text(json.dumps(members))


def _arrange(database: HostedDatabase, round_trips_ms: Mapping[tuple[int, int], int]) -> None:
    """Put the hosts that far apart, with server 1 as the leader."""
    links = {pair: Link(delay_ms=trip_ms / 2) for pair, trip_ms in round_trips_ms.items()}
    database.rig.set_links(links | {(b, a): link for (a, b), link in links.items()})
    with database.driver(1) as driver, driver.session() as session:
        session.run("SET SERVER 1 TO LEADER").consume()
        session.run("MERGE (c:Counter) SET c.n = 0").consume()
    time.sleep(SETTLING_SECONDS)


def _costs(database: HostedDatabase, host: int, kinds: str = "write read local") -> list[str]:
    url = f"neo4j://{database.address(host)}"
    return database.rig[host].run("python3", "-c", _CLIENT, url, *kinds.split()).split()


if __name__ == "__main__":
    sys.exit(main())
