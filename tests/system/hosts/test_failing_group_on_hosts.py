"""Group 1 is paused, cut off, filled and destroyed, while the other groups go on.

Group 1 runs on the hosts 1 to 3. Groups 0 and 2 run on host 1 alone, so that the faults of the
other two hosts concern only group 1.
"""

import io
import json
import os
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stderr, redirect_stdout, suppress
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import neo4j
import pytest
from neo4j.exceptions import DriverError, Neo4jError

import rayft
from rayft.actors.base.limits import DISK_FREE_BYTES_MIN
from rayft.backup.group_logs import with_log_of
from rayft.backup.listing import log_heads
from rayft.backup.locations import location_of
from rayft.cli import administration_commands
from rayft.cli.administration_commands import replace_server, servers
from rayft.cli.backup_commands import backup, restore
from rayft.cli.jobs_command import jobs
from tests.system.cluster.running import connect, eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import RPC_PORT, START_SECONDS, HostedDatabase

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

COUNT = "MATCH (n) RETURN count(n)"
# These must work in every state of group 1. They run in the database that has left that group.
OF_HEALTHY_GROUPS = """
    CREATE (); SHOW BRANCHES; SHOW PAST; MATCH (n) RETURN count(n); SHOW DATABASES YIELD *;
    CREATE INDEX {name} FOR (n:{name}) ON (n.key); CREATE BRANCH {name}; DROP BRANCH {name};
    SHOW TRANSACTIONS; TERMINATE TRANSACTIONS 'none'; SHOW QUERY STATISTICS; SHOW STORAGE INFO;
    SHOW RAFT INFO; SHOW SERVERS; SHOW GROUPS YIELD *; SHOW MOVES; FREE MEMORY; CALL db.labels();
    CREATE ROLE {name}; GRANT ACCESS ON DATABASE moved TO {name}; SHOW USERS;
    CREATE DATABASE {name}; USE {name} CREATE (); ALTER DATABASE {name} SET GROUP 0;
    DRYRUN REALLOCATE DATABASES; STOP DATABASE {name}; DROP DATABASE {name}
"""
NEED_ROOM = "USE sales CREATE ()", "ALTER DATABASE moved SET GROUP 1"
NEED_A_LEADER = (
    *NEED_ROOM,
    f"USE sales {COUNT}",
    "CREATE BRANCH {name} FROM sales",
    "ALTER DATABASE sales SET GROUP 0",
    "DENY ACCESS ON DATABASE sales TO clerk",
)


def expect(command, *arguments, statuses=(0,)):
    """Run a subcommand in this process. Another exit status fails with the command's error."""
    with redirect_stderr(io.StringIO()) as errors:
        status = command(arguments)
    typed = " ".join(["rayft", command.name, *arguments])
    assert status in statuses, f"{typed} has ended with {status}: {errors.getvalue()}"


def until_it_passes(check):
    """Repeat a check that needs a leader of each group, and raise its last failure at the deadline.

    On a busy machine, a group of three can have an election at any moment. Commands that look only
    once then end with 1, and rightly so.
    """
    failures = []

    def attempt():
        try:
            check()
        except AssertionError as failure:
            print(f"to be repeated: {failure}", file=sys.stderr)
            failures.append(failure)
            return False
        return True

    try:
        eventually(attempt, "a check passes")
    except AssertionError:
        raise failures[-1] from None


class Operator:
    """Reaches the cluster through host 1."""

    def __init__(self, rig, folder, standby):
        self.rig, self.folder, self.standby = rig, folder, standby
        self.database = HostedDatabase(rig, ["--readers=0"], replication_timeout=8000)
        self.flag = f"--address={self.database.address(1)}"
        entries = [[h.number, h.address, RPC_PORT, *["join"] * (h.number > 1)] for h in rig.hosts]
        for host in rig.hosts:
            (host.disk / "rayft" / "coordination.json").write_text(json.dumps(entries))
            self.database.serve(host)

    def run(self, query, on="system", host=1, **options):
        address = f"bolt://{self.database.address(host)}"
        with connect(address) as driver, driver.session(database=on, **options) as session:
            return session.run(query).values()

    def until_it_works(self, query, on="system", host=1):
        def attempt():
            with suppress(DriverError, Neo4jError):
                return [self.run(query, on, host)]

        return eventually(attempt, query, START_SECONDS)[0]

    def start(self, *words):
        return self.rig.place.run_program([sys.executable, "-m", "rayft", *words])

    def page(self, path, host=1):
        url = f"http://{self.database.address(host)}{path}"
        try:
            with build_opener(ProxyHandler({})).open(url, timeout=60) as answer:
                return answer.status, answer.read().decode()
        except HTTPError as error:
            with error:
                return error.code, error.read().decode()

    def directory(self, host, group):
        (first,) = self.rig[host].disk.glob(f"rayft/*/server_{host}")
        return first.parent / f"group_{group}" / first.name

    def signal(self, name, hosts):
        for host in hosts:
            pid = (self.directory(host, 1) / "server.pid").read_text().split()[0]
            self.rig[host].run("kill", f"-{name}", pid)

    def await_status(self, status):
        wanted = [["online"], [status], ["online"]]
        eventually(lambda: self.run("SHOW GROUPS YIELD status") == wanted, status, START_SECONDS)

    def full_disks(self):
        """The servers of group 1 whose disks its leader knows to be full."""
        notes = self.until_it_works("SHOW SERVERS YIELD id, note", "system@1")
        return [server for server, note in notes if "disk is nearly full" in (note or "")]

    def problems(self):
        """The groups of which `rayft status` reports problems."""
        with redirect_stdout(io.StringIO()) as output:
            administration_commands.status(["--json", self.flag])
        return [one["group"] for one in json.loads(output.getvalue())["groups"] if one["problems"]]

    def forget_jobs(self):
        """A scheduled backup that was stopped is a problem, until it is forgotten."""
        for job, *_ in self.run("CALL rayft.cluster.jobs()"):
            expect(jobs, f"--forget={job}", self.flag)

    def expect_count(self, name, count, **options):
        found = self.run(COUNT, name, **options)
        assert found == [[count]], f"{name} must have {count} nodes, and has {found}"

    def check(self, name, status):
        """Check statements, commands and monitoring while group 1 has a status."""
        has_leader = status == "full"
        statements = OF_HEALTHY_GROUPS.format(name=name).split(";")
        with ThreadPoolExecutor(16) as pool:
            monitors = self.watch_monitoring(pool, name, status)
            if has_leader:  # until it is known to be full, it may get a new database
                self.await_status(status)
            healthy = pool.submit(lambda: [self.run(text, "moved") for text in statements])
            for monitor in monitors:
                monitor.result()
            for path in ("ready", "writable", "ready?group=2", "caught-up"):
                eventually(lambda p=path: self.page(f"/health/{p}")[0] == 200, path)
            needing = NEED_ROOM if has_leader else NEED_A_LEADER
            failing = {text: pool.submit(self.run, text.format(name=name)) for text in needing}
            statuses = (0,) if has_leader else (0, 3)  # a follower may answer
            saved = pool.submit(expect, backup, f"{self.folder}/", self.flag, statuses=statuses)
            commands = pool.submit(self.check_commands, has_leader)
            healthy.result()
            unerased = [row[:2] for row in self.run("ERASE DELETED DATA")]
            assert has_leader or ["group", "1"] in unerased, f"group 1 is not named in {unerased}"
            commands.result()
            for text, future in failing.items():
                error = future.exception()
                assert "group 1" in str(error).lower(), f"{text} must name group 1: {error}"
            saved.result()
        self.run("CREATE (:Mistake)", "kept")
        newest = max(self.folder.glob("*.backup"))
        expect(restore, str(newest), "--database=kept", "--replace", self.flag)
        self.expect_count("kept", 7, default_access_mode=neo4j.READ_ACCESS)
        until_it_passes(lambda: expect(servers, self.flag, statuses=[0 if has_leader else 1]))
        self.await_standby("moved")

    def check_commands(self, has_leader):
        restart = None if has_leader else self.start("restart", "--rolling", self.flag)
        until_it_passes(lambda: self.check_ping(has_leader))
        if restart is not None:
            assert restart.wait() == 1, restart.output
            assert "group 1" in restart.output, restart.output

    def check_ping(self, has_leader):
        ping = self.start("ping", self.flag)
        assert ping.wait() == (0 if has_leader else 1), ping.output
        assert ping.output.count(" leader  ") == (3 if has_leader else 2), ping.output

    def await_standby(self, name):
        count = self.run(COUNT, name)
        with connect(self.standby) as driver, driver.session(database=name) as session:
            eventually(lambda: session.run(COUNT).values() == count, "the standby follows")

    def watch_monitoring(self, pool, name, status):
        """Return a future for each monitor. With ``pytest -s``, each prints its delay."""
        began, has_leader = time.monotonic(), status == "full"
        paths = {"writable?group=1": 503, "ready?group=1": 200 if has_leader else 503}
        gauge = f'rayft_group_has_leader{{group="1",rayft_group="1"}} {has_leader:.1f}'
        probes = {
            "SHOW GROUPS": lambda: self.run("SHOW GROUPS YIELD status")[1] == [status],
            "rayft status": lambda: self.problems() == [1],
            "the gauge": lambda: gauge in self.page("/metrics")[1],
        }
        for path, code in paths.items():
            probes[path] = lambda p=path, c=code: self.page(f"/health/{p}")[0] == c

        def watch(monitor):
            eventually(probes[monitor], f"{monitor} shows that group 1 is {name}", START_SECONDS)
            print(f"{name}: {monitor} after {time.monotonic() - began:.1f} s", file=sys.stderr)

        return [pool.submit(watch, monitor) for monitor in probes]


def create_groups(operator):
    """Create both groups. Host 1 keeps group 1 behind a link, and replaces host 2 in group 2."""
    operator.until_it_works("SHOW GROUPS")
    (link := operator.directory(1, 1)).parent.mkdir()
    (operator.rig[1].disk / "rayft" / "other_disk").mkdir()
    link.symlink_to("../../other_disk")
    hosts = "SHOW SERVERS YIELD bolt_address WHERE bolt_address IS NOT NULL"
    eventually(lambda: len(operator.until_it_works(hosts)) == 3, "all hosts run", START_SECONDS)
    created = operator.until_it_works("CREATE GROUP ON SERVERS 1, 2, 3")
    assert created == [[1, [1, 2, 3]]], f"CREATE GROUP has answered {created}"
    operator.run("CREATE GROUP ON SERVERS 2")
    for name in ("sales", "moved"):
        operator.run(f"CREATE DATABASE {name} OPTIONS {{group: 1}}")
    operator.run("CREATE ROLE clerk")
    operator.run("CREATE DATABASE kept OPTIONS {group: 2}")
    operator.run("UNWIND range(1, 7) AS i CREATE ()", "kept")
    place = f"{operator.rig[1].address}:{RPC_PORT}"
    expect(replace_server, "2", "1", place, "--group=2", "--wait", operator.flag)
    eventually(lambda: operator.run("SHOW GROUPS")[2][1:3] == [[1], 1], "host 1 has taken over")
    operator.expect_count("kept", 7)


def fill_disk(host):
    excess = shutil.disk_usage(host.disk).free - DISK_FREE_BYTES_MIN + 32 * 2**20
    with (host.disk / "filler").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, excess)


def archive_fifty_writes(operator):
    """Write to group 1 under a scheduled backup, and return the folder of that backup."""
    client = operator.rig.client
    folder = client.disk / "rayft" / "backups"
    command = "python3", "-m", "rayft", "backup", "backups/", "--every=1d", operator.flag
    schedule = client.start(*command)
    schedule.wait_for("all 4 databases")
    for _ in range(50):
        operator.run("CREATE ()", "sales")
    ((last,),) = operator.run("SHOW SERVERS YIELD match_index RETURN max(match_index)", "system@1")
    logs = with_log_of(location_of(str(folder)), 1)
    eventually(lambda: any(h.last >= last for h in log_heads(logs).readable.values()), "archived")
    schedule.stop()  # an erasure waits half a minute in each group for a running archive
    eventually(operator.problems, "the stopped backup is seen")
    operator.forget_jobs()
    return folder


def test_a_group_is_paused_cut_off_filled_and_destroyed(tmp_path):
    with rayft.open() as standby, Rig(hosts=3, disk_mib=500) as rig:
        operator, others = Operator(rig, tmp_path, standby.serve()), rig.hosts[1:]
        create_groups(operator)
        source = f"bolt://{operator.database.address(1)}"
        follow = operator.start("follow", source, "--no_branches", f"--address={operator.standby}")
        follow.wait_for("up to date")

        operator.run("CREATE ()", "moved", host=3)
        operator.run("ALTER DATABASE moved SET GROUP 2")
        leader = eventually(lambda: operator.run("SHOW GROUPS")[1][2], "a leader")
        paused = leader, 1 if leader != 1 else 2
        operator.signal("STOP", paused)
        with ThreadPoolExecutor() as pool:
            write = pool.submit(operator.run, "CREATE ()", "moved", host=3)
            operator.check("paused", "no leader")
            write.result()
        follow.wait_for("sales is not followed: .*[Gg]roup 1")
        operator.signal("CONT", paused)
        operator.await_status("online")

        for host in others:
            host.unplug()
        operator.check("cut", "no leader")
        for host in others:
            host.plug()
        operator.await_status("online")

        for host in others:
            fill_disk(host)
        # Until both disks are known to be full, a full leader may hand over to accept writes.
        eventually(lambda: operator.full_disks() == [2, 3], "both report", START_SECONDS)
        operator.check("filled", "full")
        for host in others:
            host.free_disk()
        operator.await_status("online")

        archive = archive_fifty_writes(operator)
        for host in others:
            host.cut_power()
        shutil.rmtree(operator.directory(2, 1))
        operator.check("destroyed", "no leader")
        expect(restore, str(archive), "--lost_group=1", operator.flag)
        operator.run("CREATE ()", "sales")
        operator.expect_count("sales", 51)
        operator.forget_jobs()  # the restored group may remember its archive
        eventually(lambda: not operator.problems(), "all is well")
        linked = rig[1].disk / "rayft" / "other_disk"
        eventually(lambda: not any(linked.iterdir()), "the linked directory is emptied")

        operator.database.switch_on(rig[3])  # with its old catalog, and its copy of group 1
        count = operator.until_it_works(COUNT, "sales", host=3)
        assert count == [[51]], f"host 3 must serve the restored graph, and counts {count}"
        eventually(lambda: not operator.directory(3, 1).exists(), "host 3 has deleted its copy")
