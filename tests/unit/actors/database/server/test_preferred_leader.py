"""The leadership goes back to the server that the operator prefers, once that can lead."""

import threading
from dataclasses import replace
from typing import Any

import pytest
from bolt_cluster import BoltCluster
from little_cluster import LittleCluster

from rayft.actors.base.server_notes import NoteKind, ServerNote
from rayft.actors.database.health.thresholds import THRESHOLDS

pytestmark = pytest.mark.extended(needs="whole servers")


def leader(cluster: LittleCluster) -> int:
    found = [server.id for server in cluster.servers.values() if server.leads and not server.cut]
    return found[0] if len(found) == 1 else 0


def waits_for(cluster: LittleCluster, server_id: int, seconds: float = 100) -> bool:
    return cluster.pass_time(seconds, lambda: leader(cluster) == server_id)


@pytest.fixture(autouse=True)
def _soon(monkeypatch):
    soon = {"thresholds": replace(THRESHOLDS, preference_wait_ms=1_000)}
    monkeypatch.setattr(LittleCluster, "further_surroundings", lambda *_: soon)


def prefer(server, *order):
    health = server.assembly.health
    health.settings = replace(health.settings, preferred=order)


@pytest.mark.slow
def test_it_goes_back_each_time_and_down_the_list() -> None:
    cluster = LittleCluster(preferred_leaders=(2, 3))
    assert waits_for(cluster, 2)
    for preferred in (2, 3):
        cluster.servers[preferred].cut = True
        if preferred == 2:
            assert waits_for(cluster, 3)
    assert not cluster.pass_time(10, lambda: leader(cluster) != 0)  # server 1 is alone
    cluster.servers[3].cut = False
    assert waits_for(cluster, 3, 60)
    cluster.servers[2].cut = False
    assert waits_for(cluster, 2, 60)
    assert not cluster.pass_time(10, lambda: leader(cluster) != 2)


def test_any_server_of_a_preferred_zone_leads() -> None:
    cluster = LittleCluster(preferred_leaders=("west",))
    assert cluster.pass_time(10, lambda: leader(cluster) != 0)
    west = set(cluster.servers) - {leader(cluster)}
    for server in cluster.servers.values():
        for peer, record in server.assembly.administrator.met.items():
            record.zone = "west" if peer in west else "east"
    assert cluster.pass_time(60, lambda: leader(cluster) in west)
    chosen = leader(cluster)
    assert not cluster.pass_time(10, lambda: leader(cluster) != chosen)


def test_nobody_is_preferred_who_could_not_lead(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = LittleCluster(preferred_leaders=(2,))
    assert waits_for(cluster, 2)
    cluster.servers[2].cut = True
    assert cluster.pass_time(10, lambda: leader(cluster) in (1, 3))
    first = leader(cluster)
    machine = cluster.servers[first].machine
    full = {2: [ServerNote(NoteKind.PROBLEM, "its disk is nearly full")]}
    monkeypatch.setattr(machine.room, "troubles", lambda: full)
    cluster.servers[2].cut = False
    assert not waits_for(cluster, 2, 20)
    monkeypatch.setattr(machine.room, "troubles", dict)
    assert waits_for(cluster, 2, 60)


@pytest.mark.slow
def test_servers_that_disagree_do_not_go_on_for_ever() -> None:
    cluster = LittleCluster()
    for server in cluster.servers.values():
        prefer(server, server.id % 3 + 1)  # each prefers the next one
    changes, last = 0, 0
    for _ in range(100):
        cluster.pass_time(1.0)
        now = leader(cluster)
        changes += bool(now and now != last)
        last = now or last
    assert 2 <= changes <= 16  # without longer and longer waits there would be 66


def test_clients_notice_nothing() -> None:
    """Writes go on, and a transaction that is open when the time has come is committed."""
    with BoltCluster() as cluster:
        first = cluster.leader()
        wanted = first % 3 + 1
        errors: list[Any] = []
        done = threading.Event()

        def write() -> None:
            with cluster.driver(6 - first - wanted) as driver, driver.session() as session:
                while not done.is_set():
                    try:
                        session.run("CREATE ()").consume()
                    except Exception as error:
                        errors.append(error)

        writer = threading.Thread(target=write)
        with cluster.driver(first) as driver, driver.session() as session:
            transaction = session.begin_transaction()
            transaction.run("CREATE (:Open)").consume()
            writer.start()
            for server in cluster.cluster.servers.values():
                cluster.do(lambda server=server: prefer(server, wanted))
            for _ in range(20):
                transaction.run("CREATE (:Open)").consume()
            cluster.wait(_sleep(1.5))
            assert cluster.leader() == first
            transaction.commit()
            while cluster.leader() != wanted:
                cluster.wait(_sleep(0.05))
            assert session.run("MATCH (n:Open) RETURN count(n)").single(strict=True)[0] == 21
        done.set()
        writer.join(60)
        assert errors == []


async def _sleep(seconds: float) -> None:
    import asyncio

    await asyncio.sleep(seconds)
