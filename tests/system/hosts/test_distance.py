"""A database whose hosts are far apart: a large write, and histories with hot keys."""

import os
import threading
from collections import Counter
from contextlib import contextmanager

import pytest

from tests.support.checkers.history import Outcome
from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import START_SECONDS, HostedDatabase
from tests.system.hosts.measures import STOP_SECONDS
from tests.system.nemesis.clients import Client, Doors, Recorder
from tests.system.nemesis.network import CUT
from tests.system.nemesis.workloads import Append, clients_of, new_rng

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

CLIENTS = 9
COMMITS_BETWEEN_FAULTS = 30  # at each isolation level


@pytest.fixture
def database(request):
    with Rig(hosts=3) as rig:
        database = HostedDatabase(rig, ["--readers=0", *getattr(request, "param", ())])
        database.start()
        yield database


def test_a_large_write_on_a_long_and_thin_link_causes_no_election(database):
    """The write occupies the link for more than twice the election timeout."""
    blobs = [os.urandom(10_000) for _ in range(300)]
    with database.driver(database.leader()) as driver, driver.session() as session:
        database.rig.set_distance(80, mbit_per_second=10)
        term = database.term()
        with session.begin_transaction() as transaction:
            transaction.run("UNWIND $blobs AS b CREATE (:Blob {b: b})", blobs=blobs).consume()
        assert session.run("MATCH (b:Blob) RETURN count(b)").single()[0] == len(blobs)
    assert database.term() == term


@pytest.mark.parametrize("database", [["--transport=ray"]], indirect=True)
def test_a_large_write_by_rays_calls_causes_no_election(database):
    """Ray needs ten round trips for the first large argument, and heartbeats must not wait."""
    with database.driver(database.leader()) as driver, driver.session() as session:
        database.rig.set_distance(160, mbit_per_second=100)
        term = database.term()
        with session.begin_transaction() as transaction:
            for _ in range(15):
                blobs = [os.urandom(10_000) for _ in range(100)]
                transaction.run("UNWIND $l AS b CREATE (:Blob {b: b})", l=blobs).consume()
        assert session.run("MATCH (b:Blob) RETURN count(b)").single()[0] == 1_500
    assert database.term() == term


class HotAppend(Append):
    """All clients of a kind share two lists."""

    ACTIVE = 2
    STEPS_MAX = 2


def test_histories_with_hot_keys_and_lost_leaders_are_valid(database):
    rig, recorder, workload, stopped = database.rig, Recorder(), HotAppend(), threading.Event()
    doors = Doors(lambda: {host.number: database.address(host.number) for host in rig.hosts})
    clients = [Client(number, doors, recorder, new_rng(0, number)) for number in range(CLIENTS)]
    workload.setup(clients[0].run)
    rig.set_distance(40, mbit_per_second=100)
    threads = list(clients_of(workload, clients, stopped, 0.005))

    def await_commits():
        before = len(recorder.history)

        def are_enough():
            done = Counter(
                op.action for op in recorder.history[before:] if op.outcome is Outcome.OK
            )
            return min(done["transaction"], done["serializable"]) >= COMMITS_BETWEEN_FAULTS

        eventually(are_enough, "transactions commit at both isolation levels", 180)

    try:
        for thread in threads:
            thread.start()
        await_commits()
        for lose in (kill_server, cut_off, cut_power):
            print(f"{lose.__name__} after {len(recorder.history)} operations", flush=True)
            term = database.term()
            with lose(database, eventually(database.leader, "a server leads")):
                eventually(lambda t=term: database.term() > t, "another server leads", 60)
                await_commits()
            database.wait_until_well(START_SECONDS)
        stopped.set()
        for thread in threads:
            thread.join(STOP_SECONDS)
        workload.final(clients[0], clients[0].run)
    finally:
        stopped.set()
        doors.close()
    verdict = workload.check(recorder.history)
    assert verdict.valid is True, verdict.findings
    assert not recorder.unexpected


@contextmanager
def kill_server(database, leader):
    database.kill(leader, "ray::ServerActor")
    yield


@contextmanager
def cut_off(database, leader):
    """Its clients still reach the old leader, whose lease must end in time."""
    rig = database.rig
    links = rig.network.links
    rig.set_links({ends: CUT if leader in ends else link for ends, link in links.items()})
    yield
    rig.set_links(links)


@contextmanager
def cut_power(database, leader):
    database.rig[leader].cut_power()
    yield
    database.switch_on(database.rig[leader])
