"""``rayft recover`` refuses beside a working majority, and records what it has recovered from."""

import os
import socket
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest
from little_cluster import LittleCluster

from rayft.actors.database.hosts.vacancy import Vacancy
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.database.storage.disk import FileDisk
from rayft.cli import recovery_command, recovery_peers
from rayft.cli.recovery_command import recover
from rayft.cli.recovery_peers import _ask_hosts, peers_of

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.mark.parametrize(
    ("answers", "is_working", "is_copy"),
    [
        ([], False, False),
        ([(1, "ab", 0)], False, False),
        ([(1, "ab", 3)], False, False),
        ([(1, "ab", 2)], True, False),
        ([(1, "ab", 0), (2, "ab", 0)], True, False),
        ([(7, "ab", 8)], True, False),  # the directory's membership is outdated
        ([(1, "cd", 1), (2, "cd", 1), (3, "cd", 1)], False, False),
        ([(1, "", 0), (2, "", 0)], False, False),  # they have lost their data
        ([(1, "ab", 1), (3, "ab", 1)], True, True),
    ],
)
def test_which_answers_are_a_working_cluster(answers, is_working, is_copy):
    found = SimpleNamespace(
        server_id=3, cluster_id="ab", membership=SimpleNamespace(voters=(1, 2, 3))
    )
    keys = "server_id", "cluster_id", "leader"
    peers = peers_of(found, [dict(zip(keys, one, strict=True)) for one in answers])
    assert (peers.is_working, peers.has_original) == (is_working, is_copy)


@pytest.fixture
def directories(tmp_path):
    paths = {server_id: tmp_path / f"server_{server_id}" for server_id in (1, 2, 3)}
    for path in paths.values():
        path.mkdir()
    disks = {server_id: FileDisk(path) for server_id, path in paths.items()}
    cluster = LittleCluster(3, disks=disks, address="127.0.0.1:7000")
    cluster.write("CREATE ()")
    cluster.pass_time(3)
    for server_id, server in cluster.servers.items():
        server.die()
        (paths[server_id] / "identity.json").write_bytes(server.identity.encode())
    return paths


def run(directory, *flags):
    """Return the exit status, and the identity before and after."""
    before = DataDirectory.inspect(directory, 3)
    status = recover([str(directory), "--yes-lose-data", before.cluster_id, *flags])
    return status, before, DataDirectory.inspect(directory, 3)


def ids_set_aside(directory):
    with closing(DataDirectory.open(directory, 3)) as opened:
        return opened.ids_before_recoveries()


def test_a_majority_on_the_same_machine_must_be_stopped_first(directories, capsys):
    with ExitStack() as one:
        one.callback(os.close, DataDirectory.lock(directories[1]))
        with ExitStack() as other:
            other.callback(os.close, DataDirectory.lock(directories[2]))
            status, before, after = run(directories[3])
            assert (status, after) == (1, before)
            assert "the servers 1, 2 were reached" in capsys.readouterr().err
        status, first, _ = run(directories[3])
    assert status == 0
    _, second, third = run(directories[3])
    assert third.recovered_from == (first.cluster_id, second.cluster_id)
    assert ids_set_aside(directories[3]) == third.recovered_from


@pytest.mark.parametrize("group", [0, 1])
def test_an_open_port_without_an_answer_is_told_from_an_empty_host(tmp_path, monkeypatch, group):
    monkeypatch.setenv("RAY_AUTH_TOKEN", "token")
    monkeypatch.setattr(recovery_peers.ray_node, "prepare_node", lambda _: None)
    monkeypatch.setattr(recovery_peers, "ANSWER_SECONDS_MAX", 2)
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(3)]
        ports = [one.getsockname()[1] for one in sockets]
        for one in sockets[1:]:
            one.close()
        stack.enter_context(Vacancy("127.0.0.1", ports[1], "db-2:7001"))
        answers = _ask_hosts([f"tcp:127.0.0.1:{port}" for port in ports], group, tmp_path)
    assert answers == ([], [f"127.0.0.1:{ports[0]}"])


@pytest.mark.parametrize(
    ("answering", "mute", "refusal"),
    [
        ("", ["db-1:9100"], ""),
        ("", ["db-1:9100", "db-2:9100"], "db-1:9100, db-2:9100 accepted a connection"),
        ("a member", ["db-2:9100"], "may still have a majority"),
        ("a recovered server", [], "recovered already, and runs on server 1"),
    ],
)
def test_a_cluster_that_may_work_is_not_forked(
    directories, monkeypatch, capsys, answering, mute, refusal
):
    def find_peers(directory, group, found):
        member = {"server_id": 1, "cluster_id": found.cluster_id, "leader": 0}
        recovered = member | {"cluster_id": "cd", "recovered_from": (found.cluster_id,)}
        statuses = {"": [], "a member": [member], "a recovered server": [recovered]}
        return peers_of(found, statuses[answering], mute=mute)

    monkeypatch.setattr(recovery_command, "find_peers", find_peers)
    status, before, after = run(directories[3])
    assert (status, after == before) == ((1, True) if refusal else (0, False))
    assert refusal in capsys.readouterr().err


def test_a_copy_is_no_successor(directories):
    with ExitStack() as running:
        for server_id in (1, 2):
            running.callback(os.close, DataDirectory.lock(directories[server_id]))
        status, before, after = run(directories[3], "--copy")
    assert (status, after.recovered_from) == (0, ())
    assert after.cluster_id != before.cluster_id
    assert ids_set_aside(directories[3]) == ()
