"""An operator who follows docs/guides/maintenance.md, and a client that writes meanwhile.

Only the blocks in which the reader describes a cluster are replaced, by this cluster's values.
"""

import json
import logging
import platform
import re
import shlex
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.metadata import version
from pathlib import Path
from typing import Any

import neo4j

from rayft.bolt.status import COMMIT_OUTCOME_UNKNOWN
from tests.project.manual.examples import examples
from tests.system.cluster.running import ROOT, connect, eventually
from tests.system.hosts import Host, Rig, environments
from tests.system.hosts.cluster import BOLT_PORT, CONFIG, RPC_PORT, RayCluster

__all__ = ["Operator", "operated"]

PAUSE_SECONDS = 0.1  # between two writes
RECIPE_SECONDS = 900.0
_EDIT = "sed -i 's/--auth_enabled/--allow_user_functions &/' cluster.yaml"
_ENVIRONMENT_PROGRAM = "rayft/cli/deployment/host_environment.py"
_REGISTER = "import rayft; rayft.connect().register(lambda number: 2 * number, 'twice')"
# Runs a user's task on each node of the host's Ray cluster.
_ON_ALL_NODES = """
import json, platform, sys, ray, rayft
rayft.connect(sys.argv[1]).query("RETURN 1")
ray.init(address=sys.argv[1])
@ray.remote(num_cpus=0)
def versions():
    return ray.util.get_node_ip_address(), ray.__version__, platform.python_version()
hosts = [node["NodeManagerAddress"] for node in ray.nodes() if node["Alive"]]
calls = [versions.options(resources={f"node:{host}": 0.001}).remote() for host in hosts]
print("tasks:", json.dumps(sorted(ray.get(calls, timeout=180))))
"""


def recipe(kind: str) -> str:
    """The guide's blocks of a kind."""
    blocks = examples("guides/maintenance.md", {BOLT_PORT: BOLT_PORT, RPC_PORT: RPC_PORT})
    code = "".join(block.code for block in blocks if block.kind == kind)
    assert code, f"the guide has no block of the kind {kind}"
    return code


class Client:
    """Writes one number after the other with the official driver, and checks the one before."""

    def __init__(self, operator: Operator) -> None:
        self.acknowledged = 0
        self.longest_pause = 0.0
        self._error: BaseException | None = None
        self._stopped = threading.Event()
        self.driver = connect(
            f"neo4j://cluster:{BOLT_PORT}",
            auth=tuple(operator.login),
            resolver=lambda address: (
                [neo4j.Address((host.address, BOLT_PORT)) for host in operator.members]
                if address[0] == "cluster"
                else [address]
            ),
            # By default the driver waits a second before a retry, which would hide the real pause.
            initial_retry_delay=0.05,
            retry_delay_multiplier=1.2,
            connection_timeout=1.0,
            max_transaction_retry_time=180.0,
        )
        self.driver.execute_query("CREATE INDEX FOR (w:Write) ON (w.number)")
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self) -> None:
        query = "MERGE (:Write {number: $n}) RETURN COUNT { (:Write {number: $n - 1}) }"
        try:
            while not self._stopped.wait(PAUSE_SECONDS):
                began_at = time.monotonic()
                before = self._repeated(query)
                if (pause := time.monotonic() - began_at) > 1:
                    logging.getLogger(__name__).warning("a write has taken %.2f s", pause)
                self.longest_pause = max(self.longest_pause, pause)
                assert before == min(self.acknowledged, 1), f"write {self.acknowledged - 1} is lost"
                self.acknowledged += 1
        except BaseException as error:
            self._error = error

    def _repeated(self, query: str) -> int:
        """A power cut can leave a commit's outcome unknown. This query may be sent twice."""
        while True:
            try:
                return self.driver.execute_query(query, n=self.acknowledged).records[0][0]
            except neo4j.exceptions.IncompleteCommit:
                continue
            except neo4j.exceptions.Neo4jError as error:
                if error.code != COMMIT_OUTCOME_UNKNOWN:
                    raise

    def check(self) -> None:
        """Wait for further writes, and check that each acknowledged one is there once."""
        count = self.acknowledged + 2
        eventually(lambda: self._error or self.acknowledged >= count, "writes go on", 240)
        if self._error is not None:
            raise self._error
        query = "MATCH (w:Write) WHERE w.number < $count RETURN w.number ORDER BY w.number"
        records = self.driver.execute_query(query, count=count).records
        assert [record[0] for record in records] == list(range(count))

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join(60)
        self.driver.close()


class Operator:
    """Runs a cluster on the first three hosts of a rig. A server's id is its host's number."""

    def __init__(self, rig: Rig, *, released: bool) -> None:
        self.rig = rig
        self.cluster = RayCluster(rig, hosts=3)
        self.members = rig.hosts[:3]
        for host in rig.hosts:
            environments.install(host, released=released and host in self.members)
        if released:
            program = f"PYTHONPATH={environments.released_package()}", "python3", "-m", "rayft"
            self.cluster.run(*program, "config", *CONFIG, "--force")
        self.cluster.run("sh", "-c", _EDIT)
        assert "all 3 hosts run" in self.cluster.up()
        self.login = self.cluster.login()
        self.client = Client(self)
        self.client.check()

    def type(self, lines: str, **variables: object) -> str:
        """Type lines beside cluster.yaml, after the guide's first blocks. None may fail."""
        variables |= {
            "HOSTS": " ".join(host.address for host in self.members),
            "SSH_USER": "root",
            "CONFIG": " ".join(CONFIG),
            "RAYFT_ADDRESS": f"{self.members[-1].address}:{BOLT_PORT}",
            "NEO4J_USERNAME": self.login[0],
            "NEO4J_PASSWORD": self.login[1],
        }
        assert variables.keys() <= set(re.findall(r"(\w+)=", recipe("yours")))
        settings = [f"{name}={value}" for name, value in variables.items()]
        # In a recipe, a loop breaks only after a failure.
        shell = ["bash", "-ec", "break() { exit 1; }\n" + recipe("functions") + lines]
        return self.rig.client.run(
            "env", "--chdir=cluster", *settings, *shell, seconds=RECIPE_SECONDS
        )

    def follow(self, kind: str, **variables: object) -> str:
        """Type the guide's recipe of that kind, and return what it has printed."""
        return self.type(recipe(kind), **variables)

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Check the client's writes after a step, and print their longest pause."""
        self.client.longest_pause = 0.0
        began_at = time.monotonic()
        yield
        self.client.check()
        seconds = time.monotonic() - began_at
        pause = self.client.longest_pause
        print(
            f"\n{name}: took {seconds:.0f} s, longest pause of writes {pause:.2f} s",
            end="",
            flush=True,
        )

    def upgrade(self) -> None:
        """Go from the last release to the checkout, with a registered function."""
        first = self.members[0]
        first.run("bash", "-lc", f"python3 -c {shlex.quote(_REGISTER)}")
        before = self.servers()
        installing = "CONFIG=${CONFIG/--installed}\n"
        install, _, restart = recipe("upgrade").partition("rayft restart")
        with self._new_source():
            self.type(installing + install.replace("ray up", f"{_EDIT}\nray up"))
        assert self.servers() == before
        self.type(f"rayft restart{restart}")
        self.check_upgraded()
        assert self.cluster.ask(first.number, "RETURN twice(21)") == "[[42]]"
        # Later hosts get the flags of ``rayft config``, which allow no functions.
        unregister = "import rayft; rayft.connect().unregister('twice')"
        first.run("rayft/venv/bin/python", "-c", unregister)

    def check_upgraded(self) -> None:
        """All servers run the checkout, and no boot script needs the last release's command."""
        self.wait_until_united()
        assert {server["version"] for server in self.status()["servers"]} == {version("rayft")}
        for host in self.members:
            assert " -m rayft start " in host.run("cat", "rayft/data/at_boot.sh")

    def renew_environments(self) -> None:
        """Give each host a new environment, after one host has gone there and back again."""
        first = self.members[0]
        with self._new_source():
            name = f"NEW={self.type(recipe('new_environment') + 'echo $NEW').split()[-1]}\n"
        self.type(f"HOSTS={first.address}\n" + name + recipe("switch_environment"))
        self.type(f"host={first.address}\n" + name + recipe("former_environment"))
        self.type(name + recipe("switch_environment"))
        self.wait_until_united()
        assert self.versions_of_tasks() == {(version("ray"), platform.python_version())}

    @contextmanager
    def _new_source(self) -> Iterator[None]:
        """Put a source beside cluster.yaml, and check that it then replaces the hosts' source."""
        # The hosts' pip reads no source, so empty files stand in for it.
        self.type("mkdir -p actors bolt graph; touch pyproject.toml setup.py README.md LICENSE")
        self.type(f"install -D {ROOT}/{_ENVIRONMENT_PROGRAM} {_ENVIRONMENT_PROGRAM}")
        removed = [host.disk / "rayft/rayft/files/graph/removed.py" for host in self.members]
        for file in removed:
            file.parent.mkdir(exist_ok=True)
            file.touch()
        yield
        assert not any(map(Path.exists, removed))

    def status(self) -> dict[str, Any]:
        """What ``rayft status --json`` prints."""
        return json.loads(self.type("rayft status --json || true").splitlines()[-1])

    def wait_until_united(self) -> None:
        """Wait until all is well, and all hosts are in one Ray cluster."""
        eventually(
            lambda: (status := self.status())["well"] and not status["apart"], "all are united", 120
        )

    def versions_of_tasks(self) -> set[tuple[str, str]]:
        """The versions of Ray and Python in a user's tasks, which must reach every host."""
        head = f"{self.members[0].address}:{RPC_PORT}"
        program = f"python3 -c {shlex.quote(_ON_ALL_NODES)} {head}"
        said = self.members[-1].run("bash", "-lc", program)
        answers = json.loads(said.rpartition("tasks:")[2].splitlines()[0])
        assert [answer[0] for answer in answers] == [host.address for host in self.members]
        return {(ray, python) for _, ray, python in answers}

    def servers(self) -> dict[int, int | None]:
        """The process id of each member's server."""
        processes = {
            host.number: self.cluster.processes(host) for host in self.members if host.is_on
        }
        return {number: names.get("ray::ServerActo") for number, names in processes.items()}

    def reboot(self, host: Host) -> None:
        """Shut a host down and start it, which must not end another host's server."""
        self.type("healthy")
        before = self.servers()
        host.run("kill", str(self.cluster.processes(host)["ray::rayft"]))
        eventually(lambda: not self.cluster.processes(host), f"{host.name} has shut down")
        host.cut_power()
        host.switch_on()
        self.cluster.boot(host)
        self.wait_until_united()
        assert self.servers() | {host.number: 0} == before | {host.number: 0}

    def replace(self, old: Host, new: Host) -> None:
        """Follow the recipe that replaces a host, and switch the old one off."""
        self.members.remove(old)
        self.cluster.write_members({host.number: host.address for host in (*self.members, new)})
        self.follow(
            "replace_host",
            OLD_ID=old.number,
            OLD_HOST=old.address,
            NEW_ID=new.number,
            NEW_HOST=new.address,
        )
        self.members.append(new)
        assert not self.cluster.processes(old)
        old.cut_power()


@contextmanager
def operated(hosts: int, *, released: bool = False) -> Iterator[Operator]:
    """An operator of a new cluster, with further hosts in reserve. A failure prints their logs."""
    with Rig(hosts=hosts) as rig:
        operator = None
        try:
            operator = Operator(rig, released=released)
            yield operator
        except BaseException:
            for host in rig.hosts:
                for log in host.disk.glob("rayft/rayft/data/server_*.log*"):
                    print(f"\n--- {host.name}, {log.name}\n{log.read_text()[-3000:]}")
            raise
        finally:
            if operator is not None:
                operator.client.stop()
