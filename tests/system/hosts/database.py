"""A database on the hosts of a rig: ``memgraph_ha --server_id N`` on each, as on real machines.

Each host starts its command when it is switched on, and again if that ends with an error, as the
service manager of a real host does (``Restart=on-failure``, ``RestartPreventExitStatus=2``). Nobody
else helps a host to come back.
"""

import json
import os
import re
from collections.abc import Iterable
from typing import Any

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from rayft.actors.database.rpc.traffic import Traffic
from tests.system.cluster.running import ROOT, Command, connect, eventually
from tests.system.hosts.rig import Host, Rig

__all__ = ["BOLT_PORT", "RPC_PORT", "HostedDatabase", "channel_port"]

# No port is the default one, and the channel port differs between neighbouring hosts.
BOLT_PORT = 8687
RPC_PORT = 7101
START_SECONDS = 240.0  # of all hosts at once, on a busy machine

_TLS = (
    "RAY_USE_TLS=1",
    "RAY_TLS_SERVER_CERT=/home/rayft/host.crt",
    "RAY_TLS_SERVER_KEY=/home/rayft/host.key",
    "RAY_TLS_CA_CERT=/home/rayft/ca.crt",
)
_AUTHORITY = """
openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=rayft -keyout ca.key -out ca.crt
"""
_CERTIFICATE = """
openssl req -newkey rsa:2048 -nodes -subj "/CN=$1" -keyout new.key -out new.csr
echo "subjectAltName=IP:$1,IP:127.0.0.1" > new.ext
openssl x509 -req -in new.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 3650 \\
    -extfile new.ext -out new.crt
"""
# What a host gets, and under which name it was made.
_CERTIFICATES = {"ca.crt": "ca.crt", "host.key": "new.key", "host.crt": "new.crt"}
_SERVICE = 'until python3 -m rayft "$@"; do [ $? != 2 ] || exit 2; sleep 1; done'


def channel_port(host: int) -> int:
    return 9100 + host % 2


class HostedDatabase:
    """The servers 1 to N on the hosts of the same numbers.

    ``members``: how many there are, if not one on each host; ``tls``: whether the hosts speak TLS
    to one another; ``raft``: constants that differ.
    """

    def __init__(
        self,
        rig: Rig,
        flags: Iterable[str] = (),
        *,
        members: int | None = None,
        tls: bool = False,
        **raft: int,
    ) -> None:
        self.rig = rig
        self._hosts = rig.hosts[:members]
        self.environment = list(_TLS) if tls else []
        self.commands: dict[int, Command] = {}
        listed = [[host.number, host.address, RPC_PORT] for host in self._hosts]
        constants = {**json.loads((ROOT / "raft.json").read_text()), **raft}
        self._flags = list(flags)
        for host in rig.hosts:
            home = host.disk / "rayft"
            (home / "coordination.json").write_text(json.dumps(listed))
            (home / "raft.json").write_text(json.dumps(constants))
            (home / ".ray").mkdir()
            (home / ".ray" / "auth_token").write_text("0123456789abcdef" * 4)
        if tls:
            self._make_certificates()

    def _make_certificates(self) -> None:
        """As SECURITY.md says."""
        first = self.rig.hosts[0]
        first.run("sh", "-ec", _AUTHORITY)
        for host in self.rig.hosts:
            first.run("sh", "-ec", _CERTIFICATE, "sh", host.address)
            for name, made in _CERTIFICATES.items():
                (host.disk / "rayft" / name).write_bytes((first.disk / "rayft" / made).read_bytes())

    # ----------------------------------------------------------------- hosts

    def start(self) -> None:
        """Start the service on all hosts, and return when all are well."""
        for host in self._hosts:
            self.serve(host)
        self.wait_until_well(START_SECONDS)

    def serve(self, host: Host, *flags: str, server: int = 0) -> None:
        """What a host does at the end of its start. ``server``: if not that of its number."""
        self.commands[host.number] = host.start(
            "env",
            *self.environment,
            "sh",
            "-c",
            _SERVICE,
            "service",
            f"--server_id={server or host.number}",
            "--coordination_config_file=coordination.json",
            "--raft_config_file=raft.json",
            f"--port={BOLT_PORT}",
            f"--channel_port={channel_port(host.number)}",
            "--bolt_address=0.0.0.0",
            f"--bolt_advertised_address={host.address}:{BOLT_PORT}",
            "--insecure-bolt-without-authentication",
            *self._flags,
            *flags,
        )

    def switch_on(self, host: Host) -> None:
        host.switch_on()
        self.serve(host)

    def kill(self, server: int, name: str) -> None:
        """SIGKILL the processes of a host whose command lines begin with ``name``."""
        host = self.rig[server]
        listed = host.run("ps", "-eww", "-o", "pid=,args=")  # the host has its own process ids
        found = re.finditer(rf"^ *(\d+) {name}", listed, re.MULTILINE)
        host.run("kill", "-9", *(process[1] for process in found))

    def address(self, server: int) -> str:
        return f"{self.rig[server].address}:{BOLT_PORT}"

    # ----------------------------------------------------------------- state

    def sending_port(self, server: int, peer: int, traffic: Traffic) -> int:
        """The port from which a server sends a peer that kind of traffic, as of now.

        Heartbeats and probes take the most packets, and padded probes the largest. Ray's calls
        have one connection for both.
        """
        listening = self.rig[peer].run("ss", "-tlnpH")
        targets = re.findall(r":(\d+) .*ray::ServerAct", listening)
        listed = self.rig[server].run("ss", "-tnpiOH", "dst", self.rig[peer].address)
        found = re.findall(
            r":(\d+) +\S+:(\d+) .*ray::ServerAct.* bytes_sent:(\d+).* data_segs_out:(\d+)", listed
        )
        counts = {
            int(port): (int(size), int(packets))
            for port, target, size, packets in found
            if target in targets
        }
        if traffic is Traffic.CONTROL:
            return max(counts, key=lambda port: counts[port][1])
        large = (port for port, (size, _) in counts.items() if size > 20_000)
        return max(large, key=lambda port: counts[port][0] / counts[port][1])

    def writes(self, server: int, size: int) -> bool:
        """Whether a write of so many bytes through a server's gateway is acknowledged."""
        query = neo4j.Query("CREATE (:Sized {data: $data})", timeout=15)
        try:
            with self.driver(server) as driver, driver.session() as session:
                session.run(query, data=os.urandom(size)).consume()
        except DriverError, Neo4jError, OSError:
            return False
        return True

    def rows(self, asked: Iterable[int] = ()) -> dict[int, dict[str, Any]]:
        """SHOW SERVERS by id, from the first (``asked``) server that answers; else empty."""
        for host in [self.rig[server] for server in asked] or self.rig.hosts:
            if not host.is_on:
                continue
            try:
                with self.driver(host.number) as driver, driver.session() as session:
                    rows = [record.data() for record in session.run("SHOW SERVERS")]
            except DriverError, Neo4jError, OSError:
                continue
            return {row["id"]: row for row in rows}
        return {}

    def driver(self, server: int) -> neo4j.Driver:
        """Of one gateway; it tries nothing twice."""
        return connect(
            f"bolt://{self.address(server)}",
            connection_timeout=2.0,
            connection_acquisition_timeout=4.0,
            max_transaction_retry_time=0.0,
        )

    def leader(self) -> int:
        """The id of the server that leads; 0 if none is known to."""
        return next((i for i, row in self.rows().items() if row["role"] == "leader"), 0)

    def term(self) -> int:
        """The newest term that a server knows."""
        terms = [0]
        for host in self.rig.hosts:
            try:
                with self.driver(host.number) as driver, driver.session() as session:
                    terms.append(session.run("SHOW RAFT INFO").single(strict=True)["term_id"])
            except DriverError, Neo4jError, OSError:
                continue
        return max(terms)

    def lives(self) -> dict[int, int]:
        """How often each server has been started."""
        return {server: row["incarnation"] or 0 for server, row in self.rows().items()}

    def is_well(self) -> bool:
        """Whether one leads, all are up, have the log and reach one another, gateways too."""
        rows = self.rows().values()
        return len(rows) == len(self._hosts) and all(
            row["health"] == "up" and row["lag"] < 100 and row["bolt_address"] and not row["note"]
            for row in rows
        )

    def wait_until_well(self, seconds: float) -> None:
        try:
            eventually(self.is_well, "all servers are well", seconds)
        except AssertionError as error:
            said = [f"host {n}:\n{c.output[-1500:]}" for n, c in self.commands.items()]
            raise AssertionError("\n".join([str(error), str(self.rows()), *said])) from None
