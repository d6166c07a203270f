"""Processes that share a directory by ``rayft.open(shared=True)``, and commands that take one."""

import http.client
import itertools
import os
import pickle
import shutil
import signal
import socket
import subprocess
import sys
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import neo4j
import pytest
from other_process import Other
from running import eventually, frozen

import rayft
from rayft.actors.launch.in_process import directory_sharing as sharing
from rayft.actors.launch.in_process.directory_sharing import announcement
from rayft.cli.backup_commands import backup
from rayft.cli.shell.command import shell
from rayft.cli.subcommand import PROGRAM
from rayft.cli.transfer.export_command import export
from rayft.cli.transfer.import_command import import_files
from rayft.client import bolt_connection, shared
from tests.support.live_directory import copy_live_directory

pytestmark = pytest.mark.extended(needs="subprocesses")


@pytest.fixture
def root(tmp_path):
    return tmp_path / ("a long name " * 12) / "graph"


@pytest.fixture
def other(root, tmp_path):
    (folder := tmp_path / ("temporary" * 12)).mkdir()
    started = Other(root, TMPDIR=str(folder))
    with started.process:
        yield started
        started.process.stdin.close()
        started.process.wait(60)


def count(db):
    return db.query("MATCH (n) RETURN count(n)").single()[0]


def test_a_kill_in_the_middle_of_a_transaction_and_a_result(root, other):
    assert "shared" in other.open("shared=True, query_timeout=77")
    folder = Path(announcement(root).socket).parent
    assert folder.stat().st_mode & 0o777 == 0o700
    attempts = []

    def work(tx):
        tx.query("CREATE (:Once)")
        attempts.append(announcement(root).process)
        other.kill()

    with rayft.open(root, shared=True) as db:
        db.query("CREATE (:Before)")
        result = db.query("UNWIND range(1, 5000000) AS x RETURN x")
        db.execute_write(work)
        assert attempts == [other.process.pid, os.getpid()]
        with pytest.raises(rayft.QueryError, match="rest of this result was lost"):
            result.consume()
        assert count(db) == 2
        assert announcement(root).settings == {"seconds_max": 77}
    assert not folder.exists() and announcement(root) is None


@pytest.mark.slow
def test_a_server_that_closes_lets_its_guests_finish(root, other, monkeypatch):
    monkeypatch.setattr("rayft.actors.base.limits.DRAIN_SECONDS_MAX", 50.0)
    db = rayft.open(root, shared=True)
    other.open()
    other.ask("(tx := db.independent().transaction().__enter__()).query('CREATE ()').consume()")
    other.ask("bool(result := db.query('UNWIND range(1, 200000) AS x RETURN x'))")
    with ThreadPoolExecutor(1) as thread:
        closing = thread.submit(db.close)
        assert db._pool._served.closing.wait(60)
        assert other.ask("len(result.all()), tx.__exit__(None, None, None)") == "(200000, None)"
        closing.result()
    assert other.ask("db.query('MATCH (n) RETURN count(n)').single()[0]") == "1"
    assert announcement(root).process == other.process.pid


@pytest.mark.slow
def test_where_different_ways_to_open_meet(root, other):
    with rayft.open(root):
        for arguments in ("", "shared=True", "read_only=True"):
            assert f"Process {os.getpid()} " in (said := other.open(arguments))
            assert "does not share it" in said
        with pytest.raises(rayft.ConfigurationError, match="without shared=True"):
            rayft.open(root, shared=True)
    with rayft.open(root, shared=True):
        assert "Open it with shared=True here, too" in other.open("")
        assert "other arguments" in other.open("shared=True, allow_user_functions=True")
        other.open()
    with rayft.open(root, read_only=True):
        assert "read_only=True" in other.ask("db.query('RETURN 1')")
        assert "read-only" in other.open("read_only=True")


def test_a_guest_never_reaches_or_makes_another_database(root, other, tmp_path):
    other.open()
    with rayft.open(root, shared=True) as db:
        copy_live_directory(root, tmp_path / "copy")
        assert announcement(tmp_path / "copy") is None
        with rayft.open(tmp_path / "copy", shared=True) as copy:
            copy.query("CREATE ()")
        shutil.rmtree(Path(announcement(root).socket).parent)  # as a cleaner of /tmp does
        with pickle.loads(pickle.dumps(db)) as passed:
            assert count(passed) == 0
        other.ask("db.close()")
        shutil.rmtree(root)
        with pytest.raises(rayft.NotReachable, match="removed or replaced"):
            count(db)
    assert not root.exists()


@pytest.mark.slow
def test_a_forked_child_holds_nothing_of_its_parent(root, other):
    other.open()
    with rayft.open(root, shared=True) as db, db.independent().transaction() as unfinished:
        # The child writes, says who it is, and stays until the test ends.
        stay = "db.query('CREATE ()'), print(os.getpid(), flush=True), time.sleep(120), os._exit(0)"
        other.tell(f"os.fork() and time.sleep(120) or ({stay})")
        child = int(other.process.stdout.readline())
        try:
            other.kill()
            assert unfinished._session._connection.is_stale
            db.query("CREATE ()")
            assert (count(db), announcement(root).process) == (2, os.getpid())
        finally:
            os.kill(child, signal.SIGKILL)
            unfinished._end(commit=False)


SERVICE = """
import rayft

db = rayft.open("graph", shared=True)
ADD = "MATCH (c:Counter) SET c.value = c.value + 1"

async def add(tx, number):
    await tx.aquery(ADD)
    await tx.aquery("CREATE (:Request {number: $number})", number=number)

async def app(scope, receive, send):
    number = int(scope["path"][1:])
    if number % 2:
        await db.aexecute_write(add, number)
    else:
        await db.aquery(ADD + " CREATE (:Request {number: $number})", number=number)
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body"})
"""


@pytest.mark.slow
def test_a_web_service_counts_each_request_once(tmp_path):
    root = tmp_path / "graph"
    with rayft.open(root) as db:
        db.query("CREATE (:Counter {value: 0})")
    (tmp_path / "service.py").write_text(SERVICE)
    numbers, statuses, stop = itertools.count(), {}, threading.Event()

    def load(port):
        while not stop.is_set():
            number, client = next(numbers), http.client.HTTPConnection("127.0.0.1", port, 120)
            statuses[number] = None  # if its own worker is killed
            with suppress(OSError, http.client.HTTPException):
                client.request("POST", f"/{number}")
                statuses[number] = client.getresponse().status
            client.close()

    def await_requests():
        wanted = list(statuses.values()).count(200) + 150
        eventually(lambda: list(statuses.values()).count(200) >= wanted, "answers", seconds=120)

    with ExitStack() as stack:
        listening = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        command = [sys.executable, "-m", "uvicorn", "service:app", "--workers=3", "--lifespan=off"]
        command += [f"--fd={listening.fileno()}", "--no-access-log"]
        command += ["--timeout-worker-healthcheck=120"]
        service = stack.enter_context(
            subprocess.Popen(command, cwd=tmp_path, pass_fds=[listening.fileno()])
        )
        stack.callback(service.terminate)
        threads = stack.enter_context(ThreadPoolExecutor(6))
        stack.callback(stop.set)
        for _ in range(6):
            threads.submit(load, listening.getsockname()[1])
        for _ in range(2):
            await_requests()
            os.kill(announcement(root).process, signal.SIGKILL)
        await_requests()
    with rayft.open(root, read_only=True) as db:
        done = [number for (number,) in db.query("MATCH (r:Request) RETURN r.number")]
        assert db.query("MATCH (c:Counter) RETURN c.value").single()[0] == len(done)
    assert len(set(done)) == len(done)
    assert {number for number, status in statuses.items() if status == 200} <= set(done)
    assert set(statuses.values()) <= {200, None} and list(statuses.values()).count(None) <= 12


@pytest.mark.slow
def test_commands_take_a_directory(tmp_path):
    def command(*arguments, status=0):
        done = subprocess.run(
            [*PROGRAM, *arguments], cwd=tmp_path, capture_output=True, text=True, timeout=240
        )
        assert done.returncode == status, done.stderr
        return done.stdout + done.stderr

    (tmp_path / "people.csv").write_text("id,name\n1,Ada\n2,Bob\n")
    assert "holds no database" in command("export", "out.jsonl", "-a", "./graph", status=1)
    assert "new database" in command("import", "people.csv", "-a", "./graph")
    with rayft.open(tmp_path / "graph", shared=True) as db:
        assert "Ada" in command("shell", "graph", "-c", "CREATE () WITH 1 AS x MATCH (n) RETURN n")
        assert count(db) == 3
        command("backup", "saved.backup", "-a", "./graph")
    command("restore", "saved.backup", "-a", str(tmp_path / "copy"))
    (tmp_path / "copy/rayft.shared").unlink()
    with rayft.open(tmp_path / "copy", read_only=True):
        assert "3 nodes" in command("export", "out.jsonl", "-a", "./copy")
    with rayft.open(tmp_path / "graph"):
        assert "does not share it" in command("shell", "./graph", "-c", "RETURN 1", status=1)


def test_a_command_takes_its_directory_as_the_first_argument(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("RAYFT_ADDRESS", "./people.csv/none")
    Path("people.csv").write_text("id,name\n1,Ada\n2,Bob\n")
    rayft.open("graph").close()
    assert import_files(["./graph", "people.csv"]) == 0
    assert export(["graph", "out.jsonl"]) == 0 and "Ada" in Path("out.jsonl").read_text()
    assert backup(["./graph", "saved.backup"]) == 0 and Path("saved.backup").exists()
    assert backup(["./graph"]) == 2 and "TARGET" in capsys.readouterr().err


def test_sharing_empties_no_file_of_the_user(tmp_path):
    (own := tmp_path / "shared").write_text("mine")
    rayft.open(tmp_path, shared=True).close()
    (lock := tmp_path / "rayft.shared").unlink(missing_ok=True)
    lock.symlink_to(own)
    assert own.read_text() == "mine"
    with pytest.raises(rayft.RayftError, match="is a symbolic link"):
        rayft.open(tmp_path, shared=True)
    assert own.read_text() == "mine"


def test_root_leaves_no_files_that_lock_the_owner_out(tmp_path, monkeypatch):
    rayft.open(tmp_path, shared=True).close()
    if os.geteuid():  # only root can give files away, so the probe's owner differs instead
        monkeypatch.setattr(os, "geteuid", lambda: 0)
        monkeypatch.setattr(sharing, "_owner_of_new_files", lambda _: 0)
    else:
        for path in [tmp_path, *tmp_path.rglob("*")]:
            os.chown(path, 65534, 65534)
    before = {path: path.stat().st_mtime_ns for path in tmp_path.rglob("*")}
    assert shell([str(tmp_path), "--access-mode", "read", "-c", "MATCH (n) RETURN n"]) == 0
    with pytest.raises(rayft.RayftError, match="belongs to the user"):
        rayft.open(tmp_path, shared=True)
    assert {path: path.stat().st_mtime_ns for path in tmp_path.rglob("*")} == before


def test_a_socket_out_of_reach_is_not_waited_for(root, monkeypatch):
    """Its server is in another container, with a temporary folder of its own."""
    monkeypatch.setattr("rayft.client.shared.TAKE_OVER_SECONDS_MIN", 0.0)
    monkeypatch.setattr("rayft.client.shared.OPEN_SECONDS_MAX", 1e6)
    server = sharing.DirectorySharing(root)
    try:
        server._path = str(root / "elsewhere" / "socket")
        server.announce({})
        with pytest.raises(rayft.NotReachable, match="another user, container or host"):
            rayft.open(root, shared=True)
    finally:
        server.release()


@pytest.fixture
def pauses_look_like_hangs(monkeypatch):
    monkeypatch.setattr(shared, "is_suspended", lambda _: False)


@pytest.mark.slow
@pytest.mark.usefixtures("pauses_look_like_hangs")
def test_a_timeout_holds_while_the_serving_process_hangs(root, other, monkeypatch):
    other.open()
    with ExitStack() as stack:
        small, large, begins, commits = (
            stack.enter_context(rayft.open(root, shared=True)) for _ in range(4)
        )
        commits.query("CREATE (n) DELETE n")  # a server's first write is slow
        tx = commits.transaction(timeout=3)
        tx.query("CREATE ()")
        with frozen(other.process.pid):
            for write in (lambda: small.query("CREATE ()", timeout=0.1), tx.commit):
                with pytest.raises(rayft.QueryError, match="may or may not") as caught:
                    write()
                assert "Nothing was done" not in str(caught.value)
            with pytest.raises(rayft.QueryError, match=r"timeout has passed.*Nothing was done"):
                large.query("RETURN $x", x="x" * 2**22, timeout=0.1)
            with pytest.raises(rayft.QueryError, match=r"timeout has passed.*Nothing was done"):
                begins.transaction().query("CREATE ()", timeout=0.1)
            monkeypatch.setattr("rayft.client.shared.TAKE_OVER_SECONDS_MIN", 1e6)
            with pytest.raises(rayft.NotReachable, match="Nothing was done"):
                small.query("CREATE ()", timeout=0.1)  # it has no connection left
        assert count(small) <= 2


@pytest.mark.usefixtures("pauses_look_like_hangs")
def test_a_write_that_was_sent_is_not_said_to_be_undone(root, other, monkeypatch):
    monkeypatch.setattr("rayft.client.query_runner.RECONNECT_SECONDS_MAX", 0.1)
    other.open()
    with rayft.open(root, shared=True) as db, frozen(other.process.pid):
        db._pool._idle[0].limit_waiting(0.1)
        with pytest.raises(rayft.QueryError, match="may or may not") as caught:
            db.query("CREATE ()")
    assert "Nothing was done" not in str(caught.value)


@pytest.mark.slow
def test_a_suspended_server_is_named(root, other, monkeypatch):
    monkeypatch.setattr(shared, "SUSPENDED_SECONDS_MAX", 0.1)
    monkeypatch.setattr(shared, "SILENT_SECONDS", 0.05)
    other.open()
    named = f"rocess {other.process.pid}.* is suspended"
    with rayft.open(root, shared=True) as db, rayft.open(root, shared=True) as begun:
        tx = begun.transaction()
        tx.query("RETURN 1")
        db.query("CALL apoc.util.sleep(200)")  # a silent server is not a suspended one
        with frozen(other.process.pid):
            with pytest.raises(rayft.NotReachable, match=f"{named}.*Nothing was done"):
                db.query("CREATE ()")
            with pytest.raises(rayft.NotReachable, match=named):
                rayft.open(root, shared=True)
            with pytest.raises(rayft.QueryError, match=named):
                tx.query("CREATE ()")
        assert count(db) == 0


@pytest.mark.slow
def test_the_port_of_a_guest_outlives_the_server_and_ends_with_its_handle(root, other):
    other.open()
    with rayft.open(root, shared=True) as db:
        address = db.serve()
        port = int(address.rpartition(":")[2])
        for _ in range(2):
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=60) as page:
                assert b"rayft_server_up" in page.read()
            with neo4j.GraphDatabase.driver(f"neo4j://127.0.0.1:{port}") as driver:
                driver.execute_query("CREATE ()")
            other.kill()
        assert db.serve() == address
        stays = rayft.open(root, shared=True)
        client = bolt_connection.BoltConnection(bolt_connection.Endpoint("127.0.0.1", port))
    with stays:
        eventually(lambda: client.is_stale, "the end of the port's connection")
        client.abort()
        socket.create_server(("127.0.0.1", port)).close()
        assert count(stays) == 2


WRITES = (
    "CREATE ()",
    "UNWIND [1] AS x CALL (x) { CREATE () } IN TRANSACTIONS",
    "CREATE INDEX FOR (n:A) ON (n.x)",
    "CREATE DATABASE more",
    "CREATE BRANCH trial",
    "CREATE USER ada SET PASSWORD 'her password'",
    "ERASE DELETED DATA",
)


@pytest.mark.slow
def test_a_reader_joins_and_keeps_no_writer_out(root, other):
    other.open()
    with rayft.open(root, read_only=True) as db, rayft.connect(db.serve()) as client:
        for written in (1, 2):
            other.ask("db.query('CREATE ()').all()")
            with pickle.loads(pickle.dumps(db)) as passed:
                for reader, statement in itertools.product((db, client, passed), WRITES):
                    with pytest.raises(rayft.QueryError) as caught:
                        reader.query(statement)
                    assert caught.value.code.endswith("AccessMode")
            other.ask("db.close()")
            assert db.execute_read(count) == written
            assert "shared" in other.open()


def test_the_port_of_a_reader_routes_no_driver_to_a_port_that_writes(root):
    with rayft.open(root, shared=True) as db, rayft.open(root, read_only=True) as reader:
        db.serve()
        with neo4j.GraphDatabase.driver(reader.serve().replace("bolt", "neo4j")) as driver:
            assert driver.execute_query("RETURN 1").records
            with pytest.raises(neo4j.exceptions.ClientError, match="read access mode"):
                driver.execute_query("CREATE ()")


@pytest.mark.slow
def test_an_unreadable_directory_is_called_so(root, other):
    rayft.open(root).close()
    other.ask("(export := __import__('rayft.cli.transfer.export_command', {}, {}, 'x'))")
    other.ask("__import__('rayft.client.opened'), rayft.open")
    other.ask("setattr(sys, 'stderr', sys.stdout), os.geteuid() or os.seteuid(65534)")
    root.chmod(0)
    try:
        for arguments in ("", "shared=True", "background=True", "read_only=True"):
            assert "cannot be read: Permission denied" in other.open(arguments)
        assert "cannot be read" in other.ask(f"export.export(['out.jsonl', '-a', {str(root)!r}])")
    finally:
        root.chmod(0o700)
