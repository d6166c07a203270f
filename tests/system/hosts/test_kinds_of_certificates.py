"""Real hosts get certificates with unusable keys, and change from addresses to names."""

import json

import pytest
import trustme

from tests.support.certificates import write_host_tls
from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import RPC_PORT, HostedDatabase

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

DATA = "--durability_directory=data"


def rayft(database, *words, status=None):
    command = "python3", "-m", "rayft", *words, "--address", database.address(1)
    return database.rig.client.run(*command, status=status)


def test_a_key_that_grpc_cannot_use_stops_the_start_and_the_rehearsal():
    with Rig(hosts=1) as rig:
        database = HostedDatabase(rig, [DATA])
        folder = rig[1].disk / "rayft/data/host_tls"
        write_host_tls(folder, rig[1].address, "Ed25519")
        database.serve(rig[1])
        database.commands[1].wait_for("whose key is Ed25519")

        write_host_tls(folder, rig[1].address, "P-384", "Ed25519")
        database.wait_until_well(240)
        write_host_tls(folder, rig[1].address, "P-521")
        eventually(lambda: "whose key is P-521" in rayft(database, "status"), "it is named", 120)
        assert database.writes(1, 10)


def test_a_renewal_from_addresses_to_names():
    authority = trustme.CA()

    def issue(host, *subjects):
        certificate = authority.issue_cert(*subjects)
        folder = host.disk / "rayft/data/host_tls"
        folder.mkdir(parents=True, exist_ok=True)
        authority.cert_pem.write_to_path(folder / "ca.crt")
        certificate.private_key_pem.write_to_path(folder / "host.key")
        certificate.cert_chain_pems[0].write_to_path(folder / "host.crt")

    with Rig(hosts=3) as rig:
        with (rig.common / "hosts").open("a") as names:
            names.writelines(f"\n{host.address} db-{host.number}.db\n" for host in rig.hosts)
        database = HostedDatabase(rig, [DATA])
        members = json.dumps([[one.number, f"db-{one.number}.db", RPC_PORT] for one in rig.hosts])
        for host in rig.hosts:
            (host.disk / "rayft/coordination.json").write_text(members)
            issue(host, host.address, "127.0.0.1")
        database.start()

        for host in rig.hosts:
            issue(host, f"db-{host.number}.db")
        eventually(lambda: rayft(database, "status").count("still goes by") == 3, "all say so")
        assert "start again" not in rayft(database, "status")
        assert rayft(database, "restart", "--rolling", status=0).count("back and caught up") == 3
        database.wait_until_well(120)
        assert "certificate" not in rayft(database, "status", status=0)
        assert all(database.writes(host.number, 10) for host in rig.hosts)
