"""``rayft recover`` on real directories: what it refuses, and what it records."""

import os
import shutil
import socket
from contextlib import ExitStack, closing

import pytest
from little_cluster import LittleCluster

from rayft.actors.base.errors import DiskFailure
from rayft.actors.database.hosts.log_reports import read_log
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.database.storage.wal import WriteAheadLog
from rayft.cli.administration_commands import status as status_command
from rayft.cli.recovery_command import recover

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture
def directories(tmp_path):
    paths = {one: tmp_path / f"rayft_data/server_{one}" for one in (1, 2, 3)}
    for path in paths.values():
        path.mkdir(parents=True)
    disks = {server_id: FileDisk(path) for server_id, path in paths.items()}
    cluster = LittleCluster(3, disks=disks, address="127.0.0.1:7000")
    cluster.write("CREATE ()")
    cluster.pass_time(3)
    shutil.copytree(paths[3], paths[3].with_name("snapshot"))
    for _ in range(4):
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


def restore_snapshot(directory):
    shutil.rmtree(directory / "raft")
    shutil.copytree(directory.with_name("snapshot") / "raft", directory / "raft")


def contents(directory):
    files = (one for one in directory.rglob("*") if one.name != "lock")
    return {file: file.is_file() and file.read_bytes() for file in files}


def test_newer_data_is_discarded_only_by_its_count(directories, capsys):
    restore_snapshot(directories[3])
    before = contents(directories[3].parent)
    for flags in ([], ["--discard-newer=3"], ["--discard-newer=unknown"]):
        assert run(directories[3], *flags)[0] == 1
        refusal = capsys.readouterr().err
        assert f"server 1 at {directories[1]} has 4 log entries that this directory" in refusal
        assert f"rayft recover {directories[1]}" in refusal
    assert contents(directories[3].parent) == before
    assert run(directories[3], "--discard-newer=4")[0] == 0
    assert "DISCARDED     server 2" in capsys.readouterr().out
    logs = [read_log(directories[one], one, 0) for one in (1, 3)]
    assert logs[1].origin.last_index == logs[0].last_index - 4


def test_a_directory_that_cannot_be_read_is_not_absent(directories, capsys):
    restore_snapshot(directories[3])
    shutil.rmtree(directories[1])
    (directories[2] / "identity.json").write_text("{")
    assert run(directories[3])[0] == 1
    assert "cannot use, and may have newer data" in capsys.readouterr().err
    assert run(directories[3], "--discard-newer=unknown")[0] == 0


def test_a_recovery_that_fails_leaves_no_file(directories, monkeypatch):
    def fail(_):
        raise DiskFailure("No space left on device")

    before = contents(directories[3])
    monkeypatch.setattr(WriteAheadLog, "sync", fail)
    assert run(directories[3])[0] == 1
    assert contents(directories[3]) == before


def test_status_reads_the_directories_if_no_server_answers(directories, capsys, monkeypatch):
    restore_snapshot(directories[3])
    for server_id in (1, 3):
        (directories[server_id] / "rolled-back").write_text("older")
    monkeypatch.chdir(directories[1].parent.parent)
    monkeypatch.setenv("HOME", os.getcwd())
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        assert status_command([address]) == 1
    printed = capsys.readouterr().out
    assert "Of the cluster's 3 servers" in printed
    assert printed.count("was restored from an older snapshot") == 2
    assert printed.endswith(f"rayft recover {directories[2]}\n")


def test_a_copy_is_no_successor(directories):
    with ExitStack() as running:
        for server_id in (1, 2):
            running.callback(os.close, DataDirectory.lock(directories[server_id]))
        status, before, after = run(directories[3], "--copy")
    assert (status, after.recovered_from) == (0, ())
    assert after.cluster_id != before.cluster_id
    assert ids_set_aside(directories[3]) == ()
