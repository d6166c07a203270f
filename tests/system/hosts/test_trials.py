"""Hosts fail while clients write: two of the faults of ``trials.py``, and TLS between hosts.

All of them, for as long as they are meant to last: ``python -m tests.system.hosts --all``.
"""

import threading
import time
from collections.abc import Iterator
from functools import partial

import pytest
from neo4j.exceptions import DriverError, Neo4jError

from tests.system.cluster.running import eventually
from tests.system.hosts import Host, Rig, why_not
from tests.system.hosts.database import RPC_PORT, HostedDatabase, channel_port
from tests.system.hosts.trials import TRIALS, run_trial

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]


@pytest.fixture(scope="module")
def database() -> Iterator[HostedDatabase]:
    """Three servers whose hosts speak TLS to one another."""
    with Rig(hosts=3) as rig:
        database = HostedDatabase(rig, tls=True)
        database.start()
        yield database


@pytest.mark.parametrize(
    "fault, times",
    [("leader-cable", 1), ("each-power", 4)],
)
def test_a_fault_costs_an_election_at_most_and_no_write(
    database: HostedDatabase, fault: str, times: int
) -> None:
    """Of four power cuts the last is that of Ray's head, when no other node is its first life."""
    report = run_trial(database, TRIALS[fault], seconds=3, times=times)
    assert report.findings == []
    assert 0 < report.elections <= report.faults == times


def test_a_host_whose_processes_are_all_killed(database: HostedDatabase) -> None:
    """Ray's head has started again since the command of that host did, and forgets its classes."""
    before = database.lives()
    database.kill(2, "ray::(ServerActor|GatewayActor)")
    eventually(lambda: database.lives().get(2, 0) > before[2], "server 2 has another life")
    database.wait_until_well(60)
    assert not any("Unhandled" in command.output for command in database.commands.values())


def test_an_answer_whose_connection_breaks_is_sent_again(database: HostedDatabase) -> None:
    """What the leader sends to a gateway is lost, and then their connection is."""
    leader = database.leader()
    other = next(host for host in database.rig.hosts if host.number != leader)
    listening = [line.split() for line in other.run("ss", "-tlnpH").splitlines()]
    ports = {words[3].rpartition(":")[2] for words in listening if "ray::Gateway" in words[-1]}
    answers: list[int] = []

    def ask() -> None:
        with database.driver(other.number) as driver, driver.session() as session:
            session.run("CREATE (:Answered)").consume()
            answers.append(1)
            waiting.wait()
            try:
                session.run("CREATE (:Answered)").consume()
            except (DriverError, Neo4jError) as error:  # an answer, too, if there was an election
                print(repr(error))
            answers.append(2)

    waiting = threading.Event()
    threading.Thread(target=ask, daemon=True).start()
    eventually(lambda: answers == [1], "the client is connected")
    database.rig.cut([leader], [other.number], "out")
    waiting.set()
    time.sleep(0.4)
    for port in ports:
        database.rig[leader].run("ss", "-K", "-tn", "dport", "=", f":{port}")
    database.rig[leader].run("ss", "-K", "-tn", "sport", "=", f":{channel_port(leader)}")
    database.rig.heal()
    eventually(lambda: answers == [1, 2], "the client has its answer", 60)


def test_channels_go_by_the_port_of_the_flag(database: HostedDatabase) -> None:
    """Each server listens there on its own address alone, and all others are connected to it."""
    addresses = {host.address for host in database.rig.hosts}
    for host in database.rig.hosts:
        listening = host.run("ss", "-tlnH", "sport", "=", f":{channel_port(host.number)}").split()
        assert listening[3] == f"{host.address}:{channel_port(host.number)}"
        others = addresses - {host.address}
        eventually(partial(_is_called_by, host, others), "the others are connected")


def _is_called_by(host: Host, others: set[str]) -> bool:
    lines = host.run("ss", "-tnH", "sport", "=", f":{channel_port(host.number)}").splitlines()
    return {line.split()[4].rpartition(":")[0] for line in lines} == others


@pytest.mark.parametrize(
    ("port", "wanted"),
    [
        (RPC_PORT, "Acceptable client certificate CA names"),
        (channel_port(1), "Requested Signature Algorithms"),  # of a certificate; it names nobody
    ],
)
def test_hosts_speak_tls_and_want_a_certificate(
    database: HostedDatabase, port: int, wanted: str
) -> None:
    one, client = database.rig[1], database.rig.client
    (client.disk / "rayft" / "ca.crt").write_bytes((one.disk / "rayft" / "ca.crt").read_bytes())
    ask = f"openssl s_client -connect {one.address}:{port} -CAfile ca.crt < /dev/null 2>&1"
    said = client.run("sh", "-c", ask, status=None)
    assert "Verify return code: 0 (ok)" in said
    assert wanted in said
