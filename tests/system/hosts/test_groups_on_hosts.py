"""Two groups on six hosts. Each stores only its own data, and survives its leader's power cut."""

import json
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from typing import Any
from urllib.request import ProxyHandler, build_opener

import pytest
from neo4j.exceptions import DriverError, Neo4jError

from tests.system.cluster.running import connect, eventually
from tests.system.hosts import Host, Rig, why_not
from tests.system.hosts.database import RPC_PORT, START_SECONDS, HostedDatabase

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

NAMES = "west", "east"  # by group
HOSTS = {"west": {1, 2, 3}, "east": {4, 5, 6}}
CLIENTS = 3  # for each database


def run(database: HostedDatabase, query: str, on: str = "system", host: int = 1) -> list[Any]:
    with database.driver(host) as driver, driver.session(database=on) as session:
        return session.run(query).data()


def command(database: HostedDatabase, host: int, *words: str, status: int | None = 0) -> str:
    words = "python3", "-m", "rayft", *words, f"--address={database.address(host)}"
    return database.rig.client.run(*words, status=status, seconds=900)


def wait_until_well(database: HostedDatabase) -> None:
    def is_well() -> bool:
        return '"well": true' in command(database, 5, "status", "--json", status=None).split("[")[0]

    eventually(is_well, "all groups are well", START_SECONDS)


@contextmanager
def writing(database: HostedDatabase, name: str) -> Iterator[list[int]]:
    """Write numbered nodes until the block ends, and list the numbers that were acknowledged."""
    acknowledged, numbers, stopped = list[int](), count(), threading.Event()
    create = "CREATE (:Write {number: $number, mark: $mark})"

    def write() -> None:
        while not stopped.wait(0.02):
            number = next(numbers)
            with suppress(DriverError, Neo4jError), driver.session(database=name) as session:
                session.run(create, number=number, mark=f"a value of {name}").consume()
                acknowledged.append(number)

    foreign = min(set(range(1, 7)) - HOSTS[name])
    with connect(f"neo4j://{database.address(foreign)}", connection_timeout=2.0) as driver:
        threads = [threading.Thread(target=write) for _ in range(CLIENTS)]
        for thread in threads:
            thread.start()
        try:
            yield acknowledged
        finally:
            stopped.set()
            for thread in threads:
                thread.join()


def wait_for_writes(acknowledged: dict[str, list[int]]) -> None:
    goals = {name: len(numbers) + 100 for name, numbers in acknowledged.items()}
    eventually(lambda: all(len(acknowledged[n]) > goals[n] for n in goals), "writes go on", 240)


def stores(host: Host, text: str) -> bool:
    """Whether any file on a host's disk has a text."""
    for path in host.disk.rglob("*"):
        with suppress(FileNotFoundError):
            if path.is_file() and text.encode() in path.read_bytes():
                return True
    return False


def page(database: HostedDatabase, host: int, path: str) -> str:
    url = f"http://{database.address(host)}{path}"
    with build_opener(ProxyHandler({})).open(url, timeout=30) as answer:
        return answer.read().decode()


def start(rig: Rig) -> HostedDatabase:
    database = HostedDatabase(rig)
    entries = [[h.number, h.address, RPC_PORT, *["join"] * (h.number > 3)] for h in rig.hosts]
    for host in rig.hosts:
        (host.disk / "rayft" / "coordination.json").write_text(json.dumps(entries))
        database.serve(host)

    def has_two_groups() -> bool:
        try:
            if len(groups := run(database, "SHOW GROUPS")) == 1:
                run(database, "CREATE GROUP ON SERVERS 4, 5, 6")  # refused until those run
        except DriverError, Neo4jError:
            return False
        return [group["status"] for group in groups] == ["online", "online"]

    eventually(has_two_groups, "both groups are online", 2 * START_SECONDS)
    for group, name in enumerate(NAMES):
        run(database, f"CREATE DATABASE {name} OPTIONS {{group: {group}}}")
    wait_until_well(database)
    return database


def start_without_rays_head(database: HostedDatabase) -> None:
    def is_back() -> bool:
        with suppress(OSError):
            return bool(page(database, 6, "/health/caught-up"))
        return False

    database.rig[1].cut_power()
    database.rig[6].cut_power()
    database.switch_on(database.rig[6])
    eventually(is_back, "host 6 has caught up", START_SECONDS)
    database.switch_on(database.rig[1])
    wait_until_well(database)


def test_two_groups_lose_no_write_with_a_host() -> None:
    with Rig(hosts=6) as rig:
        database = start(rig)
        with ExitStack() as load:
            acknowledged = {name: load.enter_context(writing(database, name)) for name in NAMES}
            for group in (1, 0):
                wait_for_writes(acknowledged)
                leader = rig[run(database, "SHOW GROUPS")[group]["leader"]]
                leader.cut_power()
                wait_for_writes(acknowledged)
                said = command(database, min(HOSTS[NAMES[1 - group]]), "status", status=1)
                print(said)
                assert f"group {group}: server {leader.number} is down" in said
                database.switch_on(leader)
                wait_until_well(database)
            start_without_rays_head(database)
            print(said := command(database, 5, "restart", "--rolling"))
            assert said.count("back and caught up") == 6
            wait_for_writes(acknowledged)

        for name, numbers in acknowledged.items():
            for host in range(1, 7):
                rows = run(database, "MATCH (n:Write) RETURN n.number AS number", name, host)
                found = {row["number"] for row in rows}
                assert len(found) == len(rows)
                assert not set(numbers) - found
            print(f"{name}: {len(numbers)} writes were acknowledged")
            assert {h.number for h in rig.hosts if stores(h, f"a value of {name}")} == HOSTS[name]
        for group, host in enumerate((2, 5)):
            assert page(database, host, "/health/caught-up") == "caught-up\n"
            lines = page(database, host, "/metrics").splitlines()
            up = [line for line in lines if line.startswith("rayft_server_up")]
            labels = f'group="{group}",rayft_group="{group}",server="{host}"'
            assert up == [f"rayft_server_up{{{labels}}} 1.0"]
        assert "all 3 databases" in command(database, 6, "backup", "all.backup")
