"""An operator restores snapshots, loses disks and renames clusters, and then follows ``status``.

The hosts run ``rayft start``. The commands that ``rayft status`` prints are typed as they stand.
"""

import json
import shlex
import shutil
from contextlib import contextmanager

import pytest

from tests.project.manual.examples import examples
from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import BOLT_PORT, RPC_PORT, START_SECONDS, HostedDatabase
from tests.system.hosts.test_forks_on_hosts import copy, count, data, list_hosts, wait_for_write

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

FLAGS = (
    "--coordination_config_file=coordination.json",
    "--raft_config_file=raft.json",
    f"--port={BOLT_PORT}",
    "--bolt_address=0.0.0.0",
    "--insecure-bolt-without-authentication",
)


class Operator:
    """Types commands on the hosts of a rig."""

    def __init__(self, rig):
        self.rig = rig
        self.database = HostedDatabase(rig, members=3)

    def begin(self, host, line):
        return self.rig[host].start(
            "sh", "-c", f"export RAYFT_ADDRESS=localhost:{BOLT_PORT}; {line}"
        )

    def type(self, host, line, status=0):
        command = self.begin(host, line)
        ended = command.wait(START_SECONDS)
        assert status in (None, ended), f"{line}: status {ended}\n{command.output}"
        return command.output

    def start(self, hosts, *flags):
        """Start some hosts at once, and return the exit status of each."""
        line = shlex.join(["rayft", "start", *FLAGS, *flags])
        commands = [self.begin(host, line) for host in hosts]
        statuses = [command.wait(START_SECONDS) for command in commands]
        print(*(command.output for command in commands), sep="\n")
        return statuses

    def start_cluster(self, *flags):
        assert self.start((1, 2, 3), *flags) == [0, 0, 0]
        self.database.wait_until_well(START_SECONDS)

    def write(self, host, times):
        """Add nodes, and return how many there are then."""
        wait_for_write(self.database, host)
        with self.database.driver(host) as driver:
            for _ in range(times):
                driver.execute_query("CREATE ()")
        return count(self.database, host)

    def snapshot(self, host):
        copy(data(self.rig[host]), self.rig[host].disk / "snapshot")

    def restore(self, *hosts):
        for host in hosts:
            self.rig[host].cut_power()
        for host in hosts:
            copy(self.rig[host].disk / "snapshot", data(self.rig[host]))
            self.rig[host].switch_on()

    def status(self, host):
        lines = self.type(host, "rayft status --json", status=None).splitlines()
        return next((json.loads(line) for line in lines if line.startswith("{")), {})

    def wait_for_states(self, host, **states):
        """Wait until a host's ``status`` gives these states, such as ``s1="running"``."""

        def has_states():
            status = self.status(host)
            found = {f"s{one['id']}": one["state"] for one in status.get("members", ())}
            print(host, found)
            return found == states and status

        return eventually(has_states, f"the states are {states}", START_SECONDS)

    def follow(self, status, asked):
        """Type the printed commands, answer their questions, and return the hosts that ran them."""
        numbers = {host.address: host.number for host in self.rig.hosts} | {"": asked}
        hosts = []
        for command in status["next_step"]["commands"]:
            hosts.append(numbers[command["host"]])
            self.type(hosts[-1], f"echo {status['cluster_id']} | {{ {command['line']}; }}")
        return hosts

    def logs(self):
        files = (one for host in self.rig.hosts for one in data(host).glob("server_*.log"))
        return "\n".join(f"--- {file}\n{file.read_text()[-2500:]}" for file in files)


@contextmanager
def operated(hosts=3):
    with Rig(hosts=hosts) as rig:
        operator = Operator(rig)
        try:
            yield operator
        finally:
            print(operator.logs())


def files_of(directory):
    files = (one for one in directory.rglob("*") if one.is_file())
    return {file: file.read_bytes() for file in files}


def wait_until_seen(operator, host, times):
    """Write, and go on until a host has saved that the others have stored those writes."""
    operator.write(host, times)
    last_seen = data(operator.rig[host]) / f"server_{host}/starts"
    for _ in range(2):
        before = last_seen.read_bytes()
        eventually(
            lambda: operator.write(host, 1) and last_seen.read_bytes() != before,  # noqa: B023
            f"host {host} saves what it has seen",
            START_SECONDS,
        )
    return count(operator.database, host)


def test_recover_refuses_on_a_restored_host_and_names_the_one_with_the_newest_data():
    with operated() as operator:
        operator.start_cluster()
        operator.write(3, 5)
        for host in (1, 2):
            operator.snapshot(host)
        written = wait_until_seen(operator, 3, 30)
        operator.restore(1, 2)
        assert operator.start((1, 2)) == [1, 1]

        states = {"s1": "rolled_back", "s2": "rolled_back", "s3": "running"}
        status = operator.wait_for_states(3, **states)
        assert operator.wait_for_states(1, **states)["next_step"] == status["next_step"]
        before = files_of(data(operator.rig[1]) / "server_1")
        recover = f"rayft recover rayft_data/server_1 --yes-lose-data={status['cluster_id']}"
        refusal = operator.type(1, recover, status=1)
        assert f"server 3 at {operator.rig[3].address} has" in refusal
        assert "--discard-newer=" in refusal
        assert files_of(data(operator.rig[1]) / "server_1") == before

        assert operator.follow(status, 3) == [3]
        assert operator.write(3, 0) == written + 1


def test_the_recipe_restores_a_cluster_from_snapshots_of_different_ages():
    start, look = (one for one in examples("guides/disks.md", {}) if one.kind == "snapshots")
    with operated() as operator:
        operator.start_cluster("--replace_if_empty")
        for host in (1, 3, 2):
            written = wait_until_seen(operator, host, 10)
            operator.snapshot(host)
        operator.write(1, 10)
        operator.restore(1, 2, 3)

        for command in [operator.begin(host, start.code) for host in (1, 2, 3)]:
            command.wait(START_SECONDS)
        status = operator.wait_for_states(2, s1="rolled_back", s2="running", s3="rolled_back")
        printed = operator.type(2, look.code, status=1)
        assert "Of the cluster's 3 servers" in printed
        look.check(printed)
        assert operator.follow(status, 2) == [2]
        for host in (1, 3):
            status = eventually(lambda at=host: operator.status(at), "a status", START_SECONDS)
            assert operator.follow(status, host) == [host]
        operator.database.wait_until_well(START_SECONDS)
        assert [count(operator.database, host) for host in (1, 2, 3)] == [written] * 3


def test_status_names_a_restored_follower_and_its_replacement():
    with operated() as operator:
        rig = operator.rig
        operator.start_cluster()
        operator.snapshot(3)
        written = wait_until_seen(operator, 1, 10)
        operator.restore(3)
        assert operator.start([3]) == [1]

        status = operator.wait_for_states(1, s1="running", s2="running", s3="rolled_back")
        assert "was restored from an older snapshot" in operator.type(1, "rayft status", status=1)
        assert "--server_id 4 --join" in status["next_step"]["explanation"]
        operator.type(3, "rayft stop")
        list_hosts(rig[3], {1: rig[1], 2: rig[2], 4: rig[3]})
        assert operator.start([3], "--server_id=4", "--join") == [0]
        operator.follow(status, 1)
        eventually(lambda: operator.status(1).get("well"), "all is well", START_SECONDS)
        assert count(operator.database, 3) == written


def test_a_survivor_that_refuses_a_new_name_keeps_empty_hosts_from_beginning_a_cluster():
    with operated() as operator:
        operator.start_cluster("--cluster_name=first")
        written = operator.write(3, 5)
        for host in operator.rig.hosts:
            host.cut_power()
        for host in (1, 2):
            shutil.rmtree(data(operator.rig[host]))
        for host in operator.rig.hosts:
            host.switch_on()

        assert operator.start([3], "--cluster_name=second") != [0]
        operator.start((1, 2), "--cluster_name=second")
        assert "a new cluster begins" not in operator.logs().partition("server_3.log")[0]
        status = operator.wait_for_states(1, s1="empty", s2="empty", s3="misnamed")
        assert operator.follow(status, 1) == [3]
        assert operator.write(3, 0) == written + 1


def test_replaced_volumes_move_to_other_hosts_and_another_name():
    with operated(hosts=6) as operator:
        rig = operator.rig
        operator.start_cluster("--replace_if_empty", "--cluster_name=first")
        written = operator.write(3, 5)
        for host, ids in ((1, {2, 3, 4}), (2, {3, 4, 5})):
            rig[host].cut_power()
            shutil.rmtree(data(rig[host]))
            rig[host].switch_on()
            operator.start([host], "--replace_if_empty", "--cluster_name=first")
            eventually(
                lambda ids=ids: (
                    operator.database.rows([3]).keys() == ids and operator.database.is_well()
                ),
                f"the members are {ids}",
                START_SECONDS,
            )
        for host in (1, 2, 3):
            rig[host].cut_power()
        for host in (1, 2, 3):
            copy(data(rig[host]), data(rig[host + 3]))
            list_hosts(rig[host + 3], {1: rig[4], 2: rig[5], 3: rig[6]})
            operator.type(host + 3, "rayft forget-refusal rayft_data")

        # Each has a Ray of its own, as when no host finds a head with a lower id at its start.
        for host in (4, 5, 6):
            for other in {4, 5, 6} - {host}:
                rule = f"ip rule add to {rig[other].address} ipproto tcp dport {RPC_PORT} prohibit"
                operator.type(host, rule)
        operator.start((4, 5, 6), "--replace_if_empty", "--cluster_name=second")
        operator.database.wait_until_well(START_SECONDS)
        assert [count(operator.database, host) for host in (4, 5, 6)] == [written] * 3
