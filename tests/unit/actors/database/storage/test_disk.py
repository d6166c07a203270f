"""The real disk: what it promises to the log, and that no failure goes unheard."""

import os
import re
import sys
from pathlib import Path

import pytest

from rayft.actors.base.errors import DiskFailure
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.database.storage.disk import FileDisk, release_pages


def no_space(*_: object) -> int:
    raise OSError(28, "No space left on device")


def fail_syncs(monkeypatch: pytest.MonkeyPatch, call_on_linux: str) -> None:
    call = "fcntl.fcntl" if sys.platform == "darwin" else f"os.{call_on_linux}"
    monkeypatch.setattr(call, no_space)


def test_append_and_read(tmp_path: Path) -> None:
    disk = FileDisk(tmp_path)
    disk.make_directory("raft")
    disk.make_directory("raft")
    file = disk.append("raft/a")
    file.write(b"hello ")
    file.write(b"world")
    file.sync()
    assert file.size() == disk.size("raft/a") == 11
    file.close()
    assert disk.read("raft/a") == b"hello world"
    assert disk.read("raft/a", 6, 3) == b"wor"
    assert disk.read("raft/a", 6) == b"world"
    assert disk.read("raft/a", 20, 3) == b""
    file = disk.append("raft/a")
    assert file.size() == 11
    file.write(b"!")
    file.close()
    assert disk.read("raft/a") == b"hello world!"


def test_names_rename_and_remove(tmp_path: Path) -> None:
    disk = FileDisk(tmp_path)
    disk.make_directory("d")
    for name in ("c", "a", "b"):
        disk.append(f"d/{name}").close()
    assert disk.names("d") == ["a", "b", "c"]
    disk.rename("d/c", "d/a")
    disk.remove("d/b")
    disk.remove("d/b")
    assert disk.names("d") == ["a"]


def test_replace_is_whole_and_leaves_nothing_behind(tmp_path: Path) -> None:
    disk = FileDisk(tmp_path)
    (tmp_path / "f.tmp").write_bytes(b"left by a crash")
    disk.replace("f", b"one")
    assert disk.read("f") == b"one"
    disk.replace("f", b"two")
    assert disk.read("f") == b"two"
    assert disk.names(".") == ["f"]


def test_files_are_for_their_owner_only(tmp_path: Path) -> None:
    disk = FileDisk(tmp_path)
    disk.make_directory("d")
    disk.append("d/f").close()
    assert (tmp_path / "d").stat().st_mode & 0o777 == 0o700
    assert (tmp_path / "d" / "f").stat().st_mode & 0o777 == 0o600


def test_a_write_that_takes_only_a_part_is_carried_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write = os.write
    monkeypatch.setattr(os, "write", lambda fd, data: write(fd, bytes(data[:3])))
    file = FileDisk(tmp_path).append("f")
    file.write(b"0123456789")
    assert (tmp_path / "f").read_bytes() == b"0123456789"
    assert file.size() == 10
    file.close()


def test_a_failing_write_is_told(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = FileDisk(tmp_path).append("f")
    monkeypatch.setattr(os, "write", no_space)
    with pytest.raises(DiskFailure, match="No space left"):
        file.write(b"x")
    assert file.size() == 0
    file.close()


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="no /dev/full")
def test_a_full_disk_is_told(tmp_path: Path) -> None:
    (tmp_path / "f").symlink_to("/dev/full")
    file = FileDisk(tmp_path).append("f")
    with pytest.raises(DiskFailure, match="write failed"):
        file.write(b"x")
    file.close()


def test_a_failing_sync_is_told(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = FileDisk(tmp_path).append("f")
    file.write(b"x")
    fail_syncs(monkeypatch, "fdatasync")
    with pytest.raises(DiskFailure, match="sync failed"):
        file.sync()
    file.close()


def test_a_failing_directory_sync_is_told(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk = FileDisk(tmp_path)
    disk.append("f").close()
    fail_syncs(monkeypatch, "fsync")
    for change in (
        lambda: disk.append("new"),
        lambda: disk.rename("f", "g"),
        lambda: disk.remove("g"),
        lambda: disk.make_directory("d"),
    ):
        with pytest.raises(DiskFailure):
            change()


def test_what_cannot_be_done_at_all_is_told(tmp_path: Path) -> None:
    disk = FileDisk(tmp_path)
    (tmp_path / "file").write_bytes(b"")
    (tmp_path / "r.tmp").mkdir()
    for change in (
        lambda: disk.append("missing/f"),
        lambda: disk.rename("missing", "x"),
        lambda: disk.make_directory("file/d"),
        lambda: disk.remove("r.tmp"),
        lambda: disk.replace("r", b""),
    ):
        with pytest.raises(DiskFailure):
            change()


def test_every_new_name_is_made_durable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A file whose directory entry was not synced is not there after a power cut."""
    disk = FileDisk(tmp_path)
    synced: list[int] = []
    monkeypatch.setattr(
        "rayft.actors.database.storage.disk.sync",
        lambda one, **_: synced.append(os.fstat(one).st_ino),
    )
    disk.make_directory("d")
    disk.append("d/f").close()
    disk.rename("d/f", "d/g")
    disk.remove("d/g")
    assert synced == [(tmp_path / name).stat().st_ino for name in ("", "d", "d", "d")]
    disk.append("f").close()
    del synced[:]
    disk.append("f").close()
    assert synced == []
    (tmp_path / "f.tmp").write_bytes(b"left by a crash")
    disk.replace("f", b"vote")
    assert synced == [(tmp_path / name).stat().st_ino for name in ("f", "")]
    assert disk.read("f") == b"vote"


def test_each_new_directory_is_durable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A data directory that a power cut takes away is a lost server."""
    synced = []
    monkeypatch.setattr("rayft.actors.database.storage.disk.sync_directory", synced.append)
    DataDirectory.open(tmp_path / "data" / "server_1", 1).close()
    assert synced[:2] == [tmp_path, tmp_path / "data"]
    synced.clear()
    DataDirectory.open(tmp_path / "data" / "server_1", 1).close()
    assert tmp_path not in synced


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_released_pages_leave_the_process_and_can_be_read_again(tmp_path: Path) -> None:
    data = bytes(range(256)) * 1_024
    (tmp_path / "blocks").write_bytes(data)
    file = FileDisk(tmp_path).map("blocks")

    def resident_bytes() -> int:
        entry = Path("/proc/self/smaps").read_text().partition(str(tmp_path / "blocks"))[2]
        return 1_024 * int(re.findall(r"Rss: +(\d+)", entry)[0])

    assert file.view == data and resident_bytes() == len(data)
    release_pages(file)
    assert resident_bytes() == 0 and file.view == data


def test_a_start_syncs_the_files_that_it_finds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    DataDirectory.open(tmp_path, 1).close()
    copied = tmp_path / "snapshots" / "000000000001.blocks"
    copied.parent.mkdir()
    copied.write_bytes(b"only in the page cache")
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "link").symlink_to("nowhere")
    synced: set[int] = set()
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    DataDirectory.open(tmp_path, 1).close()
    assert synced >= {copied.stat().st_ino, copied.parent.stat().st_ino}
    monkeypatch.setattr(os, "fsync", no_space)
    with pytest.raises(DiskFailure, match="cannot sync the files"):
        DataDirectory.open(tmp_path, 1)


@pytest.mark.parametrize("target", ["link", "nowhere", "identity.json/below"])
def test_a_link_that_leads_to_no_file_is_passed_over(tmp_path: Path, target: str) -> None:
    DataDirectory.open(tmp_path, 1).close()
    size = sum(path.stat().st_size for path in tmp_path.iterdir())
    (tmp_path / "link").symlink_to(target)
    directory = DataDirectory.open(tmp_path, 1)
    assert directory.bytes_on_disk() == size
    directory.close()
