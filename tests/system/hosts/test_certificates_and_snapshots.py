"""Certificates between hosts really expire, and a real directory is put back to a copy."""

from datetime import UTC, datetime, timedelta

import pytest
import trustme

from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import HostedDatabase

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

AUTHORITY = trustme.CA()
DATA = "--durability_directory=data"


def issue(rig, seconds):
    """Give all hosts certificates that are valid for so long, and return when they expire."""
    now = datetime.now(UTC)
    expires = now + timedelta(seconds=seconds)
    for host in rig.hosts:
        dates = {"not_before": now - timedelta(days=1), "not_after": expires}
        certificate = AUTHORITY.issue_cert(host.address, "127.0.0.1", **dates)
        host.run("mkdir", "-p", "data/host_tls")
        folder = host.disk / "rayft/data/host_tls"
        AUTHORITY.cert_pem.write_to_path(folder / "ca.crt")
        certificate.private_key_pem.write_to_path(folder / "host.key")
        certificate.cert_chain_pems[0].write_to_path(folder / "host.crt")
    return expires


def status(database, expected=None):
    command = "python3", "-m", "rayft", "status", "--address", database.address(1)
    return database.rig.client.run(*command, status=expected)


def break_network(database):
    for host in database.rig.hosts:
        host.unplug()

    def is_broken():
        listed = (one.run("ss", "-tnH", "state", "established") for one in database.rig.hosts[1:])
        return not any(f"{database.rig[1].address}:" in text for text in listed)

    eventually(is_broken, "the connections have timed out", 120)
    for host in database.rig.hosts:
        host.plug()


@pytest.fixture
def database():
    with Rig(hosts=3) as rig:
        database = HostedDatabase(rig, [DATA])
        yield database
        for number, command in database.commands.items():
            print(f"--- host {number}\n{command.output[-1500:]}")


@pytest.mark.timeout(900)
@pytest.mark.parametrize("renewed", ["early", "late"])
def test_renewed_files_are_all_that_it_takes(database, renewed):
    rig = database.rig
    expires = issue(rig, 300 if renewed == "early" else 150)
    database.start()
    assert status(database, 1).count("its certificate for other hosts expire") == 3
    before = database.lives()

    def have_restarted():
        lives = database.lives()
        return all(lives.get(server, 0) > before[server] for server in before)

    if renewed == "early":
        issue(rig, 10**7)
        for server in before:
            eventually(
                lambda s=server: "renewed certificate" in database.commands[s].output,
                f"server {server} restarts",
                120,
            )
            other = server % 3 + 1
            eventually(lambda s=other: database.writes(s, 10), "the two others write")
            assert all(database.lives()[one] > before[one] for one in range(1, server))
    eventually(lambda: datetime.now(UTC) > expires, "the first certificates expire", 300)
    break_network(database)
    issue(rig, 10**7)
    eventually(have_restarted, "all hosts have restarted", 300)
    database.wait_until_well(120)
    assert all(database.writes(server, 10) for server in before)
    assert "its certificate" not in status(database)


def test_a_directory_from_a_snapshot_is_retired(database):
    rig = database.rig
    database.start()
    host = rig[3]
    host.run("cp", "-a", "data/server_3", "snapshot", status=None)  # temporary files vanish
    assert database.writes(1, 10)
    eventually(lambda: database.rows()[3]["lag"] == 0, "server 3 has the write")
    status(database)
    host.cut_power()
    host.switch_on()
    host.run("sh", "-ec", "rm -r data/server_3; mv snapshot data/server_3")
    database.serve(host)
    advice = "REPLACE SERVER 3 BY"
    eventually(
        lambda: database.commands[3].output.count(advice) > 1, "it ends, and stays down", 180
    )
    assert advice in status(database, 1)
    assert database.writes(1, 10)
