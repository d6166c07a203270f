"""A database on a rig's hosts, started as operators do it: from the client's host, by ``ray up``.

The directory ``cluster`` in the client's home has what a fresh clone has and an operator edits.
Since no service runs on the hosts but ``sshd``, their ``crontab`` is a file, and ``boot`` does what
cron does with it when a host starts.
"""

import json
import re
from collections.abc import Container

from tests.system.cluster.running import ROOT, eventually
from tests.system.hosts import Host, Rig

__all__ = ["RayCluster"]

RPC_PORT = 7001
BOLT_PORT = 7687
ASK_SECONDS = 180.0
CONFIG = ("--ssh-user=root", "--ssh-private-key=/run/rig/key", "--installed")
CRONTAB = """#!/bin/sh
if [ "$1" = -l ]; then cat ~/.crontab; else cat > ~/.crontab; fi
"""
_ASK = """
import sys
sys.modules.update(pandas=None, pyarrow=None, numpy=None)  # the driver would import them
import neo4j
url, name, password, *queries = sys.argv[1:]
settings = {"auth": (name, password), "max_transaction_retry_time": 60}
with neo4j.GraphDatabase.driver(url, **settings) as driver:
    for query in queries:
        print([record.values() for record in driver.execute_query(query).records])
"""


class RayCluster:
    """A database on a rig's hosts, which ``ray up`` starts. Some may be ``joining`` hosts."""

    def __init__(self, rig: Rig, joining: Container[int] = (), hosts: int | None = None) -> None:
        self.rig = rig
        self._joining = joining
        self.client = rig.client
        self.directory = self.client.disk / "rayft" / "cluster"
        self.directory.mkdir()
        self.write_members({host.number: host.address for host in rig.hosts[:hosts]})
        (self.directory / "raft.json").write_text((ROOT / "raft.json").read_text())
        for host in rig.hosts:
            script = host.disk / "rayft" / "bin" / "crontab"
            script.parent.mkdir()
            script.write_text(CRONTAB)
            script.chmod(0o755)
        self.configure()

    def configure(self) -> None:
        self.run("memgraph_ha", "config", *CONFIG, "--force")

    def write_members(self, addresses: dict[int, str]) -> None:
        members = [
            [server, address, RPC_PORT, *["join"] * (server in self._joining)]
            for server, address in addresses.items()
        ]
        (self.directory / "coordination.json").write_text(json.dumps(members))

    def run(self, *words: str, status: int | None = 0) -> str:
        """Run a command on the client's host, beside ``cluster.yaml``."""
        return self.client.run("env", "--chdir=cluster", *words, status=status)

    def up(self, status: int = 0) -> str:
        return self.run("ray", "up", "--yes", "cluster.yaml", status=status)

    def down(self) -> None:
        """``ray down``, and wait until nothing runs anywhere."""
        self.run("ray", "down", "--yes", "cluster.yaml")
        for host in (host for host in self.rig.hosts if host.is_on):
            eventually(lambda h=host: not self.processes(h), f"{host.name} has stopped")  # type: ignore[misc]

    def login(self) -> list[str]:
        """The name and the password of the first administrator."""
        administrator = self.rig[1].disk / "rayft" / "rayft" / "files" / "administrator"
        return administrator.read_text().strip().split(":", 1)

    def ask(self, server: int, *queries: str) -> str:
        """What the official driver gets on the client's host, with server ``server`` to begin."""
        url = f"neo4j://{self.rig[server].address}:{BOLT_PORT}"
        name, password = self.login()
        return self.client.run(
            "python3", "-c", _ASK, url, name, password, *queries, seconds=ASK_SECONDS
        )

    def processes(self, host: Host) -> dict[str, int]:
        """The host's processes of the database: name, with the id."""
        listed = host.run("ps", "-eo", "pid,comm,args")
        found = re.findall(r"^ *(\d+) (ray::\S+|raylet|gcs_server) ", listed, re.MULTILINE)
        return {name: int(process) for process, name in found}

    def boot(self, host: Host) -> None:
        """What cron does when the host has started."""
        lines = (host.disk / "rayft" / ".crontab").read_text().splitlines()
        (command,) = (x.removeprefix("@reboot ") for x in lines if x.startswith("@reboot "))
        host.run("sh", "-c", command.replace(r"\%", "%"))
