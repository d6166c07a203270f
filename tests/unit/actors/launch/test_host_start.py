"""Starting hosts ask one another over real sockets, on loopback addresses."""

import json
import os
import shutil
import socket
import threading
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from math import inf
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from msgspec import structs

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.database.hosts import report_listener, start_decision, volumes
from rayft.actors.database.hosts.hint_files import remember_members
from rayft.actors.database.hosts.report import HostReport
from rayft.actors.database.hosts.start_decision import (
    AskLeader,
    Refuse,
    Start,
    Wait,
    decide,
    own_report,
)
from rayft.actors.database.hosts.states import State
from rayft.actors.database.hosts.survey import ask, ask_hosts
from rayft.actors.database.rpc.bridge import RemoteActor, bridge_secrets
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.database.storage.incarnations_file import LastSeen, StoredIncarnations
from rayft.actors.database.storage.start_records import store_name, store_refusal
from rayft.actors.launch import host_start, ray_node
from rayft.actors.launch.host_start import HostStart
from rayft.actors.launch.options import BAD_CONFIGURATION_STATUS, read_options
from rayft.actors.launch.planning import plan_launch
from rayft.cli.launch_command import NextStart, Shutdown, _decide_start
from rayft.cli.local_reports import local_reports
from rayft.cli.refusal_command import forget_refusal

OLD = "a" * 32
NEW = "b" * 32


class Hosts:
    """Hosts whose names all lead to this machine. Host N listens at the Nth port."""

    def __init__(self, root, stack):
        self.root = root
        self.stack = stack
        with ExitStack() as probes:
            sockets = [probes.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in "123"]
            self.ports = {number: one.getsockname()[1] for number, one in enumerate(sockets, 1)}

    def plan(self, number, listed=(1, 2, 3), *flags):
        file = self.root / f"{number}.json"
        file.write_text(json.dumps([[one, f"db-{one}", 7001] for one in listed]))
        arguments = [f"--server_id={number}", f"--coordination_config_file={file}", *flags]
        arguments.append(f"--durability_directory={self.root}/{number}")
        plan = plan_launch(read_options(arguments))
        return replace(plan, servers=(replace(plan.servers[0], channel_port=self.ports[number]),))

    def give_data(self, number, cluster_id, recovered_from=(), *, server_id=0, group=""):
        server_id = server_id or number
        path = self.root / str(number) / group / f"server_{server_id}"
        directory = DataDirectory.open(path, server_id, durable=False)
        directory.join(cluster_id)
        directory.remember_recoveries(recovered_from)
        directory.close()

    def start(self, *arguments):
        host = HostStart(self.plan(*arguments), threading.Event(), print)
        self.stack.callback(host.close)
        return host


@pytest.fixture
def hosts(tmp_path, monkeypatch):
    monkeypatch.setenv("RAY_AUTH_TOKEN", "token")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setattr(ray_node, "_own_addresses", {})
    monkeypatch.setattr(ray_node, "_addresses", lambda host: ["127.0.0.1"])
    monkeypatch.setattr(start_decision, "LISTEN_SECONDS", 0)
    monkeypatch.setattr(start_decision, "LISTEN_ALONE_SECONDS", 0)
    monkeypatch.setattr(host_start, "CONFIRM_SECONDS_MAX", 30)
    monkeypatch.setattr(host_start, "ANSWER_SECONDS_MAX", 30)
    with ExitStack() as stack:
        hosts = Hosts(tmp_path, stack)
        monkeypatch.setattr(
            "rayft.actors.launch.peer_survey.endpoints_of",
            lambda _, member: [f"tcp:127.0.0.1:{hosts.ports[member.server_id]}"],
        )
        yield hosts


def test_empty_hosts_found_a_cluster(hosts):
    first = hosts.start(1)
    start = first.wait()
    assert start.bootstraps
    assert hosts.start(2).wait().bootstraps
    assert first.confirm(start) == start


def test_a_host_whose_server_does_not_run_yet_prevents_a_second_bootstrap(hosts):
    hosts.give_data(3, OLD)
    assert hosts.start(3).wait().bootstraps
    assert not hosts.start(1).wait().bootstraps


@pytest.mark.parametrize("caller", ["a member", "a running member", "an empty host"])
def test_a_host_that_lists_only_itself_hears_its_callers(hosts, caller):
    alone = hosts.start(1, [1])
    start = alone.wait()
    if caller == "a member":
        hosts.give_data(2, OLD)
    if caller == "a running member":
        RemoteActor(f"tcp:127.0.0.1:{hosts.ports[1]}").introductions.remote().future().result(30)
    else:
        hosts.start(2).wait()
    assert alone.confirm(start).bootstraps == (caller == "an empty host")


def test_no_cluster_is_bootstrapped_beside_a_members_directory(hosts):
    hosts.give_data(1, OLD, server_id=4)
    start = hosts.start(1, [1]).wait()
    assert not start.bootstraps
    assert "server_4" in start.note


def test_a_directory_is_refused_for_good_beside_its_recovered_cluster(hosts, capsys, monkeypatch):
    hosts.give_data(1, OLD)
    hosts.give_data(2, OLD)
    hosts.give_data(3, NEW, (OLD,))
    early = hosts.start(1)
    start = early.wait()
    assert hosts.start(3).wait().server_id == 3
    with pytest.raises(DirectoryRefused, match="db-3:7001 runs a cluster that rayft recover"):
        early.confirm(start)
    shutdown = Shutdown()
    monkeypatch.setattr(HostStart, "_is_repaired", lambda *_: True)
    with pytest.raises(SystemExit) as end:
        _decide_start(hosts.plan(2), shutdown, NextStart([], {}), None)
    assert end.value.code == BAD_CONFIGURATION_STATUS
    assert "has its outdated data" in capsys.readouterr().err


def forget(directory):
    return CliRunner().invoke(forget_refusal, [str(directory)])


def test_a_refusal_stays_until_it_is_taken_back(hosts):
    hosts.give_data(1, OLD)
    hosts.give_data(3, NEW, (OLD,))
    recovered = hosts.start(3)
    recovered.wait()
    first = hosts.start(1)
    with pytest.raises(DirectoryRefused):
        first.rehearse()
    assert "has no record" in forget(hosts.root / "1").output, "a rehearsal changes nothing"
    with pytest.raises(DirectoryRefused):
        first.wait()
    first.close()
    recovered.close()
    assert "An earlier start was refused" in decide(hosts.plan(1).read_host(), (), 0).reason

    lock = DataDirectory.lock(hosts.root / "1/server_1")
    assert "is in use" in forget(hosts.root / "1").output
    os.close(lock)
    assert forget(hosts.root / "1/server_1").exit_code == 0
    assert hosts.start(1).wait().server_id == 1


def decision_of(start):
    """What a listening host would do now."""
    host = start._plan.read_host()
    return decide(host, start._survey(host, 30), inf)


def test_an_empty_host_remembers_and_tells_where_there_was_data(hosts):
    hosts.give_data(3, OLD)
    holder = hosts.start(3)
    holder.wait()
    first = hosts.start(1)
    assert not first.wait().bootstraps
    holder.close()
    second = hosts.start(2)
    second._listen()
    for start in (first, second):
        assert f":{hosts.ports[3]}, where there has been data" in decision_of(start).reason

    shutil.rmtree(hosts.root / "3")
    emptied = hosts.start(3)
    emptied._listen()
    assert all(decision_of(start).bootstraps for start in (first, second, emptied))
    emptied.close()
    assert forget(hosts.root / "1").exit_code == 0
    first.close()
    assert decision_of(second).bootstraps


@pytest.mark.parametrize("listed", [(1, 2, 3), (1,)])
def test_a_host_with_another_token_is_not_absent(hosts, monkeypatch, listed):
    hosts.give_data(3, OLD)
    empty = hosts.start(1, listed)
    empty._listen()
    monkeypatch.setattr(report_listener, "bridge_secrets", lambda: [b"another"])
    hosts.start(3).wait()
    assert "has another token" in decision_of(empty).reason


def test_another_program_at_the_default_port_delays_a_bootstrap_only_until_its_host_answers(
    hosts, monkeypatch
):
    """Such a program is the usual reason for ``--channel_port``. Both ports are then tried."""
    program = hosts.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    ports = {1: [hosts.ports[1]], 2: [hosts.ports[2], program.getsockname()[1]]}
    monkeypatch.setattr(
        "rayft.actors.launch.peer_survey.endpoints_of",
        lambda _, member: [f"tcp:127.0.0.1:{port}" for port in ports[member.server_id]],
    )
    first = hosts.start(1, (1, 2))
    first._listen()

    def decision():
        host = first._plan.read_host()
        peers = first._survey(host, 0.3)
        first._remember(host, peers, decided := decide(host, peers, inf))
        return decided

    assert "has another token" in decision().reason
    hosts.start(2, (1, 2))._listen()
    assert any(isinstance(decision(), Start) for _ in range(20))
    assert not first._plan.read_host().holders


@pytest.mark.parametrize(
    ("own", "theirs", "is_listed", "flags", "expected"),
    [
        ("a", "a", True, ["--replace_if_empty"], AskLeader),
        ("", "", True, ["--replace_if_empty"], AskLeader),
        ("a", "b", True, ["--replace_if_empty"], Wait),
        ("a", "", False, ["--replace_if_empty"], Wait),
        ("", "b", False, ["--replace_if_empty"], Wait),
        ("a", "b", False, ["--replace_if_empty"], Start),
        ("a", "b", True, ["--join"], Wait),
        ("a", "", True, ["--join"], Start),
        ("", "b", True, ["--join"], Start),
    ],
)
def test_an_empty_host_joins_by_name(hosts, own, theirs, is_listed, flags, expected):
    flags = [*flags, *[f"--cluster_name={own}"] * bool(own)]
    host = hosts.plan(1, (1, 2), *flags).read_host()
    member = HostReport("db-2:7001", has_data=True, is_listed=is_listed, cluster_id=OLD, leader=2)
    member = structs.replace(member, cluster_name=theirs, members={2: "db-2:7001"})
    assert isinstance(decide(host, [member], inf), expected)


@pytest.mark.parametrize(("flag", "expected"), [("a", Start), ("", Start), ("b", Refuse)])
def test_a_directory_keeps_its_name(hosts, flag, expected):
    hosts.give_data(1, OLD)
    store_name(hosts.root / "1/server_1", "a")
    host = hosts.plan(1, (1, 2, 3), *[f"--cluster_name={flag}"] * bool(flag)).read_host()
    assert isinstance(decide(host, (), inf), expected)
    assert own_report(host).cluster_name == "a"


def test_a_recovered_group_withholds_only_its_own_directory(hosts):
    for number in (1, 3):
        hosts.give_data(number, "c" * 32)
    hosts.give_data(1, OLD, group="group_1")
    hosts.give_data(3, NEW, (OLD,), group="group_1")
    hosts.start(3).wait()
    assert hosts.start(1).wait().withheld == (1,)
    assert decide(hosts.plan(1).read_host(), (), inf).withheld == (1,)


@pytest.mark.parametrize(
    ("cluster_id", "members", "connected", "refusal"),
    [
        (OLD, {1: "db-1:7001"}, (1,), ""),
        (OLD, {1: "db-9:7001"}, (1,), "is a copy of server 1, which runs at db-9:7001"),
        (OLD, {1: "db-9:7001"}, (), ""),  # a move
        (NEW, {1: "db-9:7001"}, (1,), ""),
        (OLD, {4: "db-1:7001"}, (), "has its outdated data"),
        (OLD, {1: "db-1:7001", 4: "db-1:7001"}, (), ""),
        (NEW, {4: "db-1:7001"}, (), ""),
    ],
)
def test_only_its_own_cluster_can_outdate_a_directory(
    hosts, cluster_id, members, connected, refusal
):
    hosts.give_data(1, OLD)
    peer = HostReport("db-2:7001", cluster_id=cluster_id, members=members, connected=connected)
    decision = decide(hosts.plan(1).read_host(), [peer], 0)
    assert isinstance(decision, Refuse if refusal else Start)
    assert not refusal or (refusal in decision.reason and decision.is_lasting)


def test_a_move_waits_until_its_peers_have_noticed_the_originals_end(hosts, monkeypatch):
    hosts.give_data(1, OLD)
    monkeypatch.setattr(start_decision, "LISTEN_SECONDS", 3600)
    answers = [
        [HostReport("db-2:7001", cluster_id=OLD, members={1: "db-9:7001"}, connected=connected)]
        for connected in ((1,), (1,), ())
    ]
    monkeypatch.setattr(HostStart, "_survey", lambda *_: answers.pop(0))
    assert isinstance(hosts.start(1).wait(), Start)
    assert not answers
    assert not hosts.plan(1).read_host().directories[0].refusals


def test_a_host_whose_server_does_not_run_yet_knows_who_was_replaced(hosts):
    hosts.give_data(1, OLD)
    hosts.give_data(3, OLD)
    remember_members(hosts.root / "3/server_3", {3: "db-3:7001", 4: "db-1:7001"})
    hosts.start(3).wait()
    with pytest.raises(DirectoryRefused, match="or replaced"):
        hosts.start(1).wait()


def test_a_rehearsal_notices_that_a_volume_hides_the_running_directory(hosts):
    hosts.give_data(1, OLD)
    host = hosts.plan(1, (1, 2, 3), "--replace_if_empty").read_host()
    assert isinstance(decide(structs.replace(host, running=host.directories[0].name), (), 0), Start)
    assert "mounted over" in decide(structs.replace(host, running="0" * 16), (), 0).reason


@pytest.fixture
def mount(tmp_path, monkeypatch):
    def mount(*points):
        found = [SimpleNamespace(mountpoint=str(one)) for one in ("/", *points)]
        monkeypatch.setattr(volumes.psutil, "disk_partitions", lambda all: found)

    (tmp_path / "home").mkdir()
    return mount


@pytest.mark.parametrize("is_outdated", [False, True])
def test_an_old_copy_below_the_mount_point_does_not_start(hosts, tmp_path, mount, is_outdated):
    root = tmp_path / "1"
    hosts.give_data(1, OLD)
    shutil.copytree(root, tmp_path / "below")
    hosts.give_data(1, OLD)  # a start from the volume
    mount(root)
    volumes.remember_volume(root)
    mount()
    if is_outdated:
        shutil.copytree(tmp_path / "below", root, dirs_exist_ok=True)
    assert isinstance(decide(hosts.plan(1).read_host(), (), 0), Wait if is_outdated else Start)


def test_an_empty_host_waits_only_for_a_volume_that_it_has_used(hosts, tmp_path, mount):
    def waits():
        return isinstance(decide(hosts.plan(1).read_host(), (), 0), Wait)

    root = tmp_path / "1"
    mount()
    volumes.remember_volume(root)
    assert not waits()
    assert not list((tmp_path / "home").iterdir())
    mount(root)
    volumes.remember_volume(root)
    assert not waits()
    mount()
    assert waits()
    hosts.give_data(1, OLD)  # the operator has moved the data off the volume
    assert not waits()


@pytest.mark.parametrize("is_exchanged", [True, False])
def test_hosts_with_exchanged_volumes_are_not_told_to_recover(hosts, is_exchanged):
    hosts.give_data(1, OLD, server_id=2)
    peers = [
        HostReport("db-2:7001", has_data=True, cluster_id="" if is_exchanged else OLD),
        HostReport("db-3:7001", has_data=True, cluster_id=OLD),
    ]
    reason = decide(hosts.plan(1, (1, 2, 3), "--replace_if_empty").read_host(), peers, 0).reason
    assert ("exchange those back" in reason) is is_exchanged
    assert ("rayft recover" in reason) is not is_exchanged
    note = decide(hosts.plan(1).read_host(), peers, 0).note
    assert ("exchange those back" in note) is is_exchanged


@contextmanager
def refused(hosts, number, *flags):
    """Keep a refused host reporting. This yields its thread, once it has called the others."""
    stopped = threading.Event()
    host = HostStart(hosts.plan(number, (1, 2, 3), *flags), stopped, print)
    hosts.stack.callback(host.close)
    with pytest.raises(DirectoryRefused) as refusal:
        host.wait()
    thread = threading.Thread(target=host.report_refusal, args=(str(refusal.value),))
    thread.start()
    try:
        yield thread
    finally:
        stopped.set()
        thread.join()


def report_of(hosts, number):
    endpoint = f"tcp:127.0.0.1:{hosts.ports[number]}"
    (report,) = ask_hosts({f"db-{number}:7001": [endpoint]}, (), 120)
    return report


@pytest.mark.parametrize("flags", [(), ("--replace_if_empty",)])
def test_a_host_that_refuses_a_name_is_not_absent(hosts, flags):
    hosts.give_data(3, OLD)
    store_name(hosts.root / "3/server_3", "first")
    with refused(hosts, 3, "--cluster_name=second", *flags):
        empty = hosts.start(1, (1, 2, 3), "--cluster_name=second", *flags)
        empty._listen()
        assert "db-3:7001 has another" in decision_of(empty).reason
        report = report_of(hosts, 3)
    assert (report.state, report.cluster_name) == (State.MISNAMED, "first")
    assert [(log.cluster_id, log.state) for log in report.logs] == [(OLD, State.MISNAMED)]


def test_only_a_caller_with_the_token_reads_a_report(hosts, monkeypatch):
    assert report_of(hosts, 3) == HostReport("db-3:7001", State.SILENT)
    hosts.give_data(3, OLD)
    (hosts.root / "3/server_3/rolled-back").write_text("older")
    monkeypatch.setattr(report_listener, "bridge_secrets", lambda: [b"another"])
    with refused(hosts, 3):
        assert report_of(hosts, 3) == HostReport("db-3:7001", State.CLOSED)
        monkeypatch.setattr(report_listener, "bridge_secrets", bridge_secrets)
        assert report_of(hosts, 3).state is State.ROLLED_BACK


def test_a_report_ends_when_its_refusal_is_taken_back(hosts):
    hosts.give_data(1, OLD)
    store_refusal(hosts.root / "1/server_1", OLD, "It is a copy.")
    with refused(hosts, 1) as thread:
        assert report_of(hosts, 1).state is State.OUTDATED
        assert thread.is_alive()
        assert forget(hosts.root / "1").exit_code == 0
        thread.join(120)
        assert not thread.is_alive()


@pytest.mark.parametrize("is_refused", [False, True], ids=["starting", "refused"])
@pytest.mark.parametrize("cluster_id", [OLD, NEW], ids=["same cluster", "another"])
def test_commands_ask_a_caller_that_has_joined_after_the_snapshot(
    hosts, monkeypatch, is_refused, cluster_id
):
    hosts.give_data(1, OLD)
    hosts.give_data(2, cluster_id)
    restored = hosts.start(1, [1])
    start = restored.wait()
    hosts.start(2, (1, 2)).wait()
    if is_refused:
        restored._call_others(restored._host)
    else:
        restored.confirm(start)
    asked = []

    def note_endpoints(root, addresses, endpoints):
        asked.extend(endpoints)
        return []

    monkeypatch.setattr("rayft.cli.local_reports._ask_hosts", note_endpoints)
    local_reports(hosts.root / "1")
    assert asked == ([f"tcp:127.0.0.1:{hosts.ports[2]}"] if cluster_id == OLD else [])


def test_a_refusal_is_forgotten_whole_or_not_at_all(hosts):
    hosts.give_data(1, OLD)
    directory = hosts.root / "1/server_1"
    store_refusal(directory, OLD, "It is a copy.")
    store_name(directory, "first")
    (directory / "cluster-name.forgotten/in the way").mkdir(parents=True)
    before = hosts.plan(1).read_host()
    assert "Nothing was changed" in forget(hosts.root / "1").output
    assert hosts.plan(1).read_host() == before


def test_the_last_release_can_read_an_answer(hosts):
    """It copies these fields from a dict, and puts the last-seen records into a set."""
    hosts.give_data(1, OLD)
    last_seen = LastSeen(2, "0" * 16, 1, "start", 5)
    (hosts.root / "1/server_1/starts").write_bytes(StoredIncarnations("", [], [last_seen]).encode())
    remember_members(hosts.root / "1/server_1", {1: "db-1:7001"})
    hosts.start(1)._listen()
    answer = ask(f"tcp:127.0.0.1:{hosts.ports[1]}", "").vacant.result(120)
    assert (answer["address"], answer["has_data"], answer["cluster_id"]) == ("db-1:7001", True, OLD)
    assert (set(answer["sightings"]), answer["members"]) == ({last_seen}, {1: "db-1:7001"})
