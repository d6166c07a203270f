"""ERASE DELETED DATA and a full disk on real files. ``tests/servers/life`` has them on clusters."""

import errno
import gc
import os
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
from little_cluster import LittleCluster

import rayft
from rayft.actors.base import limits
from rayft.actors.database.databases.changes import CreateDatabase, DropDatabase, encode_change
from rayft.actors.database.gateway.cluster.caller import value_of
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.server.repair import erasure, space
from rayft.actors.database.server.repair.space import Space
from rayft.actors.database.state_machine import log_archiving
from rayft.actors.database.state_machine.log_commands import LogArchived
from rayft.actors.database.storage import disk, merging
from rayft.actors.database.storage.block_files import BlockWriter
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.database.storage.parity import syndrome_of
from rayft.actors.platform import sparse_files
from rayft.actors.platform.sparse_files import exclude_other_names, punch_hole
from rayft.backup.locations import location_of
from rayft.backup.log_archive import AnswerOfLog, LogArchiver
from rayft.graph.errors import GraphError
from rayft.graph.storage.digest import digest
from tests.servers.life.site import Site
from tests.support.checkers.integrity import check_integrity

pytestmark = pytest.mark.extended(needs="whole servers")

NUMBER = 0x1122334455667788
SECRETS = b"secret", struct.pack("<q", NUMBER)
FILL = (
    "UNWIND range(1, 5000) AS i WITH i, CASE i WHEN 7 THEN 'secret' ELSE 'open' END + i AS text "
    f"CREATE (n:N {{i: i, text: text, list: [text], number: {NUMBER} + 1000 * (i - 7)}}) "
    "CREATE (n)-[:R {text: text}]->(n)"
)
DELETE = "MATCH (n:N {i: 7}) DETACH DELETE n"


def run(cluster: LittleCluster, query: str, **fields: Any) -> None:
    reply = cluster.write(query, **fields)
    assert reply.status is Status.DONE, reply.body


def change(cluster: LittleCluster, what: Any) -> None:
    assert cluster.ask(requests.ChangeDatabases, change=encode_change(what)).status is Status.DONE


def files_in(folder: Path) -> Iterator[Path]:
    """The files in a folder, with those that have lost their names and are still open."""
    yield from (path for path in folder.rglob("*") if path.is_file())
    seen = set()
    for link in list(Path("/proc/self/fd").glob("*")):
        with suppress(OSError):
            target = os.readlink(link)
            if target.startswith(str(folder)) and "(deleted)" in target and target not in seen:
                seen.add(target)
                yield link


def secrets_in(folder: Path) -> set[bytes]:
    return {
        secret for path in files_in(folder) for secret in SECRETS if secret in path.read_bytes()
    }


@pytest.fixture
def cluster(tmp_path: Path) -> LittleCluster:
    return LittleCluster(1, {1: FileDisk(tmp_path)}, log_size_snapshot_threshold=1_000)


def test_deleted_values_leave_all_files_while_writes_go_on(
    cluster: LittleCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(merging, "SMALL_BYTES", 50_000)
    for query in ("CREATE INDEX FOR (n:N) ON (n.text)", FILL):
        run(cluster, query)
    cluster.ask(requests.FreeMemory)
    run(cluster, DELETE)
    cluster.ask(requests.FreeMemory)
    assert secrets_in(tmp_path) == set(SECRETS)
    server, threads = cluster.leader(), []
    server.assembly.maintenance._freeing._spawn = lambda _, task: threads.append(task)
    request = cluster.submit(requests.EraseDeletedData)
    assert cluster.pass_time(1.0, lambda: bool(threads))
    run(cluster, "MATCH (n:N {i: 8}) SET n.text = 'meanwhile' CREATE (:N)")
    expected = digest(server.view())
    threads.pop()()
    assert value_of(cluster.answer(request))[1] == []
    gc.collect()
    assert not secrets_in(tmp_path)
    assert digest(server.view()) == digest(server.start().view()) == expected


def test_a_witness_erases_its_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SNAPSHOT_LEASE_SECONDS", 7.0)
    cluster = LittleCluster(2, log_size_snapshot_threshold=1_000)
    run(cluster, FILL)
    witness = cluster.join()
    witness.die()
    witness.directory.set_witness(True)
    witness.die()
    witness.start()
    cluster.ask(requests.Administer, "ADD SERVER 3 AT '10.0.0.3:7000' AS WITNESS")
    cluster.pass_time(1.0)
    witness.assembly.machine_thread.save_again()
    cluster.pass_time(5.0)
    run(cluster, DELETE)
    assert any(b"secret" in data for path, data in witness.disk.files.items() if "blocks" in path)
    index, _ = value_of(cluster.ask(requests.EraseDeletedData))
    witness.assembly.dispatcher.submit(7, [requests.EraseDeletedData(id=999, after=index)])
    assert value_of(cluster.answer(999, 30.0))[1] == []
    assert not any(b"secret" in data for data in witness.disk.files.values())


def test_the_statement_names_what_still_holds_values(tmp_path: Path) -> None:
    with rayft.open(tmp_path) as db:

        def holders_after(*statements: str) -> list[tuple[str, str]]:
            for statement in statements:
                db.query(statement).consume()
            return [(row[0], row[1]) for row in db.query("ERASE DELETED DATA FROM shop")]

        with pytest.raises(Exception, match="shop"):
            holders_after()
        assert holders_after(
            "CREATE DATABASE shop OPTIONS {pastRetention: '1 day', txLogEnrichment: 'FULL'}",
            "USE shop CREATE FULLTEXT INDEX words FOR (n:N) ON EACH [n.text]",
            "USE shop CREATE (:N {i: 7, text: 'secret'}), (:N {text: 'open'})",
            "USE shop CALL gds.graph.project('g', '*', '*')",
            "CREATE BRANCH b FROM shop",
            "CREATE BRANCH other FROM neo4j",
            f"USE shop {DELETE}",
        ) == [
            ("branch", "shop@b"),
            ("captured changes", "shop"),
            ("past", "shop"),
            ("projections", "shop"),
        ]
        assert not holders_after(
            "DROP BRANCH b FROM shop",
            "ALTER DATABASE shop REMOVE OPTION txLogEnrichment",
            "USE shop CALL gds.graph.drop('g')",
            "ERASE PAST OF shop",
        )
        assert (
            len(list(db.query("USE shop CALL db.index.fulltext.queryNodes('words', 'open')"))) == 1
        )
    gc.collect()
    assert not secrets_in(tmp_path)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_drop_frees_a_full_disk(cluster: LittleCluster, tmp_path: Path, restarts: bool) -> None:
    def used() -> int:
        return sum(path.stat().st_size for path in files_in(tmp_path))

    change(cluster, CreateDatabase("large"))
    run(cluster, FILL)  # it stays, in the same file
    run(cluster, f"UNWIND range(1, 500) AS i CREATE ({{x: '{'x' * 1000}' + i}})", database="large")
    server = cluster.leader()
    server.disk.free_bytes = lambda: limits.DISK_FREE_BYTES_MIN // 4
    cluster.pass_time(2.0)
    if restarts:
        server.start()
        gc.collect()
    for name in ("neo4j", "large"):
        run(cluster, "MATCH (n) RETURN max(n.i), max(n.x)", database=name, rows=-1)
    before = used()
    change(cluster, DropDatabase("large"))
    cluster.pass_time(4.0)
    assert used() < before - 490_000
    index = server.core.last_index
    cluster.pass_time(5.0)
    assert server.core.last_index == index  # nothing is left to free, so nothing is written
    server.disk.free_bytes = lambda: 2**20
    cluster.pass_time(0.2)
    assert b"reserve" in cluster.write(DELETE).body


def test_a_drop_amid_the_emptying_of_other_files_frees_its_own_file(
    cluster: LittleCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    change(cluster, CreateDatabase("large"))
    run(cluster, f"UNWIND range(1, 500) AS i CREATE ({{x: '{'x' * 1000}' + i}})", database="large")
    server, is_held, empty_files = cluster.leader(), True, Space.empty_files

    def empty_no_file(self: Space, _: float) -> Iterator[None]:
        while is_held:
            yield
        monkeypatch.setattr(Space, "empty_files", empty_files)
        yield from self.checkpoint()

    monkeypatch.setattr(Space, "empty_files", empty_no_file)
    run(cluster, "CREATE (:Kept)")  # in the same file
    server.disk.free_bytes = lambda: limits.DISK_FREE_BYTES_MIN // 4
    cluster.pass_time(2.0)
    change(cluster, DropDatabase("large"))
    is_held = False
    cluster.pass_time(4.0)
    assert sum(server.assembly.snapshots.blocks.base.manifest.lengths.values()) < 100_000


@pytest.mark.parametrize("days", [0, 2])
def test_an_archive_keeps_the_log_unless_it_was_given_up(
    cluster: LittleCluster, tmp_path: Path, days: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(erasure, "ARCHIVE_SECONDS", 0.5)
    run(cluster, "CREATE (:N {i: 7, text: 'secret'})")
    run(cluster, DELETE)
    replica = cluster.leader().machine.replica
    replica.archived = LogArchived(1, 1000 * int(time.time() - days * 86_400))
    _, holders = value_of(cluster.ask(requests.EraseDeletedData))
    gc.collect()
    assert ("archived" in str(holders)) == bool(secrets_in(tmp_path)) == (not days)


@pytest.mark.slow
@pytest.mark.parametrize("is_killed", [False, True])
def test_no_server_waits_for_an_archive_that_has_stopped(
    is_killed: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def ask(after: int, archived: int, archived_ms: int) -> AnswerOfLog:
        values = {"after": after, "archived": archived, "archived_ms": archived_ms}
        return AnswerOfLog(*site.run("BACKUP LOG", **values)[0])

    def counted(*given: Any) -> Any:
        job = await_archive(*given)
        try:
            while True:
                waits.append(next(job))
                yield
        except StopIteration as end:
            return end.value

    waits, await_archive = [], erasure.Erasure._await_archive
    monkeypatch.setattr(erasure.Erasure, "_await_archive", counted)
    monkeypatch.setattr(erasure, "ARCHIVE_SECONDS", 0.5)
    with Site(3) as site:
        archiver = LogArchiver(location_of(str(tmp_path)), ask, report=print)
        archiver.turn()
        site.run("CREATE (:N {i: 7})", "neo4j")
        archiver.turn()
        site.skip(log_archiving.NOTE_SECONDS)
        archiver.turn()  # it reports what the last turn has written
        if is_killed:
            site.skip(30)
        else:
            archiver.start()
            archiver.stop()
        site.run(DELETE, "neo4j")
        with site.hurrying():
            rows = site.run("ERASE DELETED DATA")
    assert ["archived" in remedy for _, _, remedy in rows] == [True] * 3
    assert not waits


def test_without_holes_the_first_erasure_writes_a_graph_once_and_the_next_one_little(
    cluster: LittleCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def written_by_erasure() -> int:
        sizes.clear()
        assert value_of(cluster.ask(requests.EraseDeletedData))[1] == []
        return sum(sizes)

    monkeypatch.setattr(FileDisk, "link", lambda *_: False)
    sizes, add = list[int](), BlockWriter.add
    monkeypatch.setattr(BlockWriter, "add", lambda *a: sizes.append(len(a[2])) or add(*a))
    monkeypatch.setattr(merging, "SMALL_BYTES", 50_000)
    run(cluster, "CREATE (:N {i: 7, text: 'secret'})")
    run(cluster, "UNWIND range(8, 60000) AS i CREATE (:N {i: i, text: 'open' + i})-[:R]->()")
    cluster.ask(requests.FreeMemory)
    size = cluster.leader().assembly.snapshots.blocks.base.size
    run(cluster, "MATCH (n:N) WHERE n.i % 1000 = 0 DETACH DELETE n")
    assert size / 2 < written_by_erasure() < 1.2 * size
    run(cluster, DELETE)
    assert written_by_erasure() < size / 5
    gc.collect()
    assert not secrets_in(tmp_path) and check_integrity(cluster.leader().start().view()).valid


@pytest.mark.parametrize("fault", ["crash", "full disk"])
def test_an_interrupted_erasure_leaves_no_file_behind(
    fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = LittleCluster(1, log_size_snapshot_threshold=1_000)
    for query in (FILL, DELETE):
        run(cluster, query)
    server, threads = cluster.leader(), []
    expected, blocks = digest(server.view()), server.assembly.snapshots.blocks
    server.assembly.maintenance._freeing._spawn = lambda _, task: threads.append(task)
    request = cluster.submit(requests.EraseDeletedData)
    assert cluster.pass_time(1.0, lambda: bool(threads))
    before, room = server.disk.names("snapshots"), iter([2**30])
    if fault == "full disk":
        monkeypatch.setattr(blocks, "room_bytes", lambda: next(room, 0))
    threads.pop()()
    assert server.disk.names("snapshots") != before
    if fault == "crash":
        server.die()
        server.start()
    else:
        assert "not finished" in str(value_of(cluster.answer(request))[1])
    assert server.disk.names("snapshots") == before and digest(server.view()) == expected


def has_holes(folder: Path) -> bool:
    with suppress(OSError), (folder / "probe").open("wb") as file:
        exclude_other_names(file.fileno(), "probe")
        punch_hole(file.fileno(), 0, 1)
        return sparse_files.frees_holes(file.fileno())
    return False


@pytest.fixture
def large(cluster: LittleCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A file with secrets and much else, whose blocks are in use."""
    monkeypatch.setattr(space, "PUNCHED_BYTES_MIN", 1)
    monkeypatch.setattr(space, "RELEASE_SECONDS", 0.5)
    run(cluster, FILL.replace("5000", "50"))
    run(cluster, "UNWIND range(1, 60000) AS i CREATE (:Other {j: i})-[:S]->()")
    cluster.ask(requests.FreeMemory)
    run(cluster, "MATCH (n)-->() RETURN max(n.j), max(n.text)", rows=-1)
    (path,) = (path for path in tmp_path.rglob("*.blocks") if b"secret" in path.read_bytes())
    return path


def erase_and_check(cluster: LittleCluster, folder: Path) -> None:
    run(cluster, DELETE)
    server = cluster.leader()
    expected = digest(server.view())
    assert value_of(cluster.ask(requests.EraseDeletedData))[1] == []
    named = b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())
    assert not any(secret in named for secret in SECRETS)
    assert digest(server.view()) == digest(server.start().view()) == expected
    for file in server.assembly.snapshots.blocks.base.files.values():
        assert not any(syndrome_of(file.read_bytes, file.size))  # no trace is in the parity


def test_an_erasure_copies_no_live_block(
    cluster: LittleCluster, tmp_path: Path, large: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sizes, add, size = list[int](), BlockWriter.add, large.stat().st_size
    monkeypatch.setattr(BlockWriter, "add", lambda *a: sizes.append(len(a[2])) or add(*a))
    run(cluster, "MATCH (n:N {i: 7}) SET n.text = 'a later secret'")
    cluster.ask(requests.FreeMemory)
    erase_and_check(cluster, tmp_path)
    assert (sum(sizes) < size / 4) == has_holes(tmp_path)
    gc.collect()
    assert not secrets_in(tmp_path)
    largest = max(tmp_path.rglob("*.blocks"), key=os.path.getsize)
    erase_and_check(cluster, tmp_path)
    assert largest.exists() or not has_holes(tmp_path)


def test_an_erasure_waits_for_a_digest_rather_than_copy_its_files(
    cluster: LittleCluster, tmp_path: Path, large: Path
) -> None:
    watch, tasks, inode = cluster.leader().machine.watch, [], large.stat().st_ino
    watch._run = tasks.append
    watch.asked(1, cluster.leader().view())
    run(cluster, DELETE)
    with large.open():  # so that no other file gets the inode
        request = cluster.submit(requests.EraseDeletedData)
        cluster.pass_time(3.0)
        tasks.pop()()
        assert value_of(cluster.answer(request))[1] == []
    assert (inode in [p.stat().st_ino for p in tmp_path.rglob("*.blocks")]) == has_holes(tmp_path)


READER = """
import pathlib, sys
from rayft.actors.database.storage.disk import FileDisk
path = pathlib.Path(sys.argv[1])
view = FileDisk(path.parent).map(path.name).view
before = bytes(view)
print(flush=True)
sys.stdin.read()
sys.exit(view != before)
"""


@pytest.mark.parametrize("user", ["old state", "process", "hard link", "late hard link"])
def test_a_file_that_others_use_is_copied_and_stays_as_it_is(
    cluster: LittleCluster, tmp_path: Path, large: Path, user: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if user == "old state":
        snapshots = cluster.leader().assembly.snapshots
        graph, expected = snapshots.read(snapshots.newest())[1][0], digest(cluster.leader().view())
        erase_and_check(cluster, tmp_path)
        assert digest(graph.open()) == expected
    elif user == "process":
        command = [sys.executable, "-c", READER, large]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as reader:
            reader.stdout.readline()
            erase_and_check(cluster, tmp_path)
        assert reader.returncode == 0
    else:

        def link_twice(*given: Any) -> bool:
            is_linked = link(*given)
            if not copy.exists():
                os.link(large, copy)
            return is_linked

        copy, before, link = tmp_path.with_suffix(".copy"), large.read_bytes(), FileDisk.link
        monkeypatch.setattr(FileDisk, "link", link_twice)
        if user == "hard link":
            os.link(large, copy)
        erase_and_check(cluster, tmp_path)
        assert hash(copy.read_bytes()) == hash(before)  # a diff of the bytes takes minutes


@pytest.mark.sampled(1)
@pytest.mark.parametrize("fault", ["no holes", "refused", "ignored", "stopped"])
def test_an_erasure_is_complete_although_punching_has_failed(
    cluster: LittleCluster, tmp_path: Path, large: Path, fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def failing(descriptor: int, offset: int, size: int) -> None:
        is_probe = offset == os.fstat(descriptor).st_size
        if fault == "no holes" or (fault == "refused" and not is_probe):
            raise OSError(errno.EOPNOTSUPP, "as the test wants")
        if fault == "stopped" and not is_probe:
            raise GraphError("it stops between the parity and the holes")

    monkeypatch.setattr(disk, "punch_hole", failing)
    if fault == "stopped":
        run(cluster, DELETE)
        assert bool(value_of(cluster.ask(requests.EraseDeletedData))[1]) == has_holes(tmp_path)
        cluster.leader().start()
        monkeypatch.setattr(disk, "punch_hole", punch_hole)
    erase_and_check(cluster, tmp_path)


def test_a_file_whose_new_name_cannot_be_locked_is_copied(
    cluster: LittleCluster, tmp_path: Path, large: Path
) -> None:
    with large.open("r+b") as file:
        with suppress(OSError):  # a child that was forked amid an earlier punch has this lock
            assert exclude_other_names(file.fileno(), large.name)
        erase_and_check(cluster, tmp_path)


def test_a_file_that_gets_holes_before_it_is_locked_counts_as_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lock_late(descriptor: int, name: str) -> bool:
        files.rename("old", "new")
        files.punch("new", [range(4)], b"")
        return lock_name(descriptor, name)

    files, lock_name = FileDisk(tmp_path), disk.lock_name
    files.replace("old", b"deadlive")
    monkeypatch.setattr(disk, "lock_name", lock_late)
    with suppress(FileNotFoundError):
        assert bytes(files.map("old").view) == b"deadlive"


@pytest.mark.sampled(1)
@pytest.mark.parametrize("isolation", ["snapshot", "serializable"])
@pytest.mark.parametrize("statement_count", [1, 40])
def test_open_transactions_outlast_an_erasure_and_keep_their_conflicts(
    tmp_path: Path, isolation: str, statement_count: int
) -> None:
    add = "MATCH (n:N {i: $i}) SET n.text = n.text + $more"
    with rayft.open(tmp_path) as db:
        for statement in ("CREATE CONSTRAINT FOR (n:N) REQUIRE n.i IS UNIQUE", FILL, DELETE):
            db.query(statement).consume()

        def begin():
            return db.independent().transaction(isolation=isolation)

        with begin() as alone, begin() as overtaken, ExitStack() as stack:
            alone.query("MATCH (n:N {i: 1}) CREATE (n)-[:R]->(:Copy {text: n.text})").consume()
            for i in range(100, 100 + statement_count):
                overtaken.query(add, i=i, more="!").consume()
            stale = stack.enter_context(begin())
            stale.query("MATCH (n:N {i: 3}) RETURN n.text").consume()
            for i in (2, 3):
                db.query(add, i=i, more=" first").consume()

            assert not list(db.query("ERASE DELETED DATA"))

            db.query("CREATE (:Copy {text: 'later'})").consume()
            overtaken.query(add, i=2, more=" second").consume()
            with pytest.raises(rayft.QueryError, match="return different rows"), stack.pop_all():
                stale.query(add, i=3, more=" second").consume()
        found = db.query("MATCH (n) WHERE n:Copy OR n.i IN [2, 3, 100] RETURN n.text")
        texts = ["later", "open1", "open100!", "open2 first second", "open3 first"]
        assert sorted(row[0] for row in found) == texts
    gc.collect()
    assert not secrets_in(tmp_path)


@pytest.mark.parametrize("has_old_holes", [False, True])
def test_a_file_on_btrfs_is_copied(cluster, tmp_path, large, has_old_holes, monkeypatch):
    with large.open("rb") as file:
        if has_old_holes:  # as release 0.6.0 has left them
            erase_and_check(cluster, tmp_path)
        monkeypatch.setattr(sparse_files, "_file_system_type", lambda _: 0x9123683E)
        erase_and_check(cluster, tmp_path)
        assert os.fstat(file.fileno()).st_nlink == 0
