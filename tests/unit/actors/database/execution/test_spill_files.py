"""Temporary files leave no trace, and give way to the log."""

import resource
from threading import Event

import pytest

import rayft
from rayft.actors.base.limits import DISK_FREE_BYTES_MIN
from rayft.actors.database.execution import spill_files
from rayft.actors.database.execution.memory_pool import MemoryPool
from rayft.actors.database.execution.spill_files import SpillFiles
from rayft.graph.errors import LimitError

pytestmark = pytest.mark.extended(needs="whole servers")

DISTINCT = "UNWIND range(1, 200000) AS i RETURN count(DISTINCT i)"


def test_a_file_has_no_name_that_a_kill_could_leave(tmp_path):
    file = SpillFiles(tmp_path).create()
    file.append(b"abc")
    assert file.read(0, 1) == b"a"
    file.append(b"def")
    assert file.read(2, 3) == b"cde"
    assert not list(tmp_path.iterdir())


def test_files_stop_growing_and_then_go_before_the_log_lacks_room(tmp_path, monkeypatch):
    files = SpillFiles(tmp_path)
    small, large = files.create(), files.create()
    small.append(b"a")
    large.append(bytes(100))
    monkeypatch.setattr(files, "_free_bytes", lambda: 3 * DISK_FREE_BYTES_MIN)
    with pytest.raises(LimitError, match="kept for the database's log"):
        small.append(b"b")
    files.give_way()
    assert large.read(0, 1) == b"\0"
    monkeypatch.setattr(files, "_free_bytes", lambda: 2 * DISK_FREE_BYTES_MIN - 50)
    files.give_way()
    assert small.read(0, 1) == b"a"
    with pytest.raises(LimitError, match="kept for the database's log"):
        large.read(0, 1)


def test_a_file_that_cannot_be_made_fails_its_statement(tmp_path, monkeypatch):
    with pytest.raises(LimitError, match="No such file"):
        SpillFiles(tmp_path / "missing").create()
    monkeypatch.setattr(spill_files, "_FILES_MAX", 2)
    files = SpillFiles(tmp_path)
    with pytest.raises(LimitError, match="2 temporary files"):
        [files.create() for _ in range(3)]


def test_files_leave_most_descriptors_to_the_log_and_to_clients(tmp_path, monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (40, resource.RLIM_INFINITY))
    files = SpillFiles(tmp_path)
    held = [files.create() for _ in range(10)]
    with pytest.raises(LimitError, match=r"10 temporary files.*ulimit -n"):
        files.create()
    held[0].close()
    files.create()


def test_a_limit_on_memory_alone_keeps_the_refusal(tmp_path):
    with (
        rayft.open(tmp_path, query_memory_limit_mib=8) as db,
        pytest.raises(rayft.RayftError, match="query_disk_limit_mib"),
    ):
        db.query(DISTINCT).all()
    with rayft.open(
        tmp_path, read_only=True, query_memory_limit_mib=8, query_disk_limit_mib=64
    ) as db:
        assert db.query(DISTINCT).all()[0][0] == 200_000


def test_a_server_spills_when_it_is_short_of_memory_and_watches_its_disk(monkeypatch):
    has_looked = Event()
    monkeypatch.setattr(SpillFiles, "give_way", lambda _: has_looked.set())
    monkeypatch.setattr(MemoryPool, "spare_bytes", lambda _: 0)
    with rayft.open() as db:
        result = db.query(f"PROFILE {DISTINCT}")
        assert result.all()[0][0] == 200_000
        assert "Spilled" in str(result.summary)
        assert has_looked.wait(60)
