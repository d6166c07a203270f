"""Programs that use ``rayft.open``, each in a process of its own. None of them starts Ray."""

import random
import subprocess
import sys
import textwrap
import time
from pathlib import Path

import pytest

import rayft

pytestmark = pytest.mark.extended(needs="subprocesses")


def run(folder: Path, program: str) -> None:
    """Run a program, which must end well and print nothing."""
    (folder / "program.py").write_text(textwrap.dedent(program))
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "program.py"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=240)
    assert (done.returncode, done.stdout + done.stderr) == (0, ""), done.stderr


@pytest.mark.slow
def test_it_is_a_good_guest(tmp_path: Path) -> None:
    run(
        tmp_path,
        """
        import csv, ctypes, gc, logging, os, resource, signal, sys, threading
        import psutil

        def state():
            allocator = (ctypes.c_void_p * 5)()
            ctypes.pythonapi.PyMem_GetAllocator(2, allocator)
            return (
                list(allocator), gc.get_threshold(), gc.isenabled(), gc.get_freeze_count(),
                sys.getswitchinterval(), sys.getrecursionlimit(), threading.stack_size(),
                [signal.getsignal(number) for number in signal.Signals], signal.set_wakeup_fd(-1),
                logging.root.level, list(logging.root.handlers), dict(os.environ),
                resource.getrlimit(resource.RLIMIT_NOFILE)[1], os.nice(0), csv.field_size_limit(),
            )

        logging.basicConfig(level=logging.INFO)
        before, builtin = state(), open
        import rayft
        from rayft import *

        db = rayft.open("graph")
        db.query("UNWIND range(1, 50000) AS i CREATE (:N {i: i, text: toString(i)})")
        db.query("MATCH (n:N) WHERE size(n.text) > 1 RETURN sum(n.i)").all()
        options = "{indexConfig: {`vector.dimensions`: 1}}"
        db.query(f"CREATE VECTOR INDEX near FOR (n:V) ON n.v OPTIONS {options}")
        db.query("CALL db.index.vector.queryNodes('near', 1, [1.0]) YIELD node RETURN node").all()
        assert state() == before and open is builtin
        process = psutil.Process()
        assert not process.children()
        assert not (getattr(process, "net_connections", None) or process.connections)("inet")
        unneeded = {"ray", "structlog", "scipy", "prometheus_client", "rapidfuzz"}
        unneeded |= {"rayft.graph.registry"}
        assert not unneeded & set(sys.modules), unneeded & set(sys.modules)
        """,
    )
    with rayft.open(tmp_path / "graph") as db:  # the program has not closed it
        assert db.query("MATCH (n) RETURN count(n)").single()[0] == 50_000


@pytest.mark.slow
def test_a_forked_child_cannot_damage_it(tmp_path: Path) -> None:
    run(
        tmp_path,
        """
        import os, sys
        import rayft

        def error_of(call, *arguments):
            try:
                call(*arguments)
            except rayft.RayftError as error:
                return str(error)

        temporary = rayft.open()
        with rayft.open("graph") as db:
            unread = db.query("UNWIND range(1, 100000) AS x RETURN x")
            with db.transaction() as tx:
                tx.query("CREATE ()")
                if not os.fork():
                    assert "db.serve()" in error_of(db.query, "CREATE ()")
                    assert f"Process {os.getppid()} " in error_of(rayft.open, "graph")
                    del unread
                    rayft.open().query("CREATE ()")
                    sys.exit(0)  # through both blocks, and all handlers of the exit
                assert os.wait()[1] == 0
            assert len(unread.all()) == 100000
            assert temporary._pool._database.root.exists()
            port = int(db.serve().rpartition(":")[2])
            (has_written, written), (may_end, end) = os.pipe(), os.pipe()
            if not os.fork():
                os.close(end)
                db.query("CREATE ()")
                os.close(written)
                os.read(may_end, 1)
                os._exit(0)
            os.close(written)
            os.read(has_written, 1)
        with rayft.open("graph") as db:  # the child lives, and holds neither lock nor port
            db.serve(port)
            assert db.query("MATCH (n) RETURN count(n)").single()[0] == 2
        """,
    )


LATE_WORK = """
import asyncio, atexit, threading

def work(name):
    import rayft

    db = opened or rayft.open("graph")
    db.import_nodes([{"name": name}], "Late", key="name")
    asyncio.run(db.aquery("MATCH (n:Old) SET n.seen = $name", name=name))
    db.query("CREATE USER $name SET PASSWORD 'long enough'", name=name)
    assert db.query("SHOW ROLES YIELD role WHERE role = 'admin'").all()
    asyncio.run(db.aclose()) if not opened else None

def outlive():
    threading.main_thread().join()
    work("thread")

opened = None
atexit.register(work, "handler")
threading.Thread(target=outlive).start()
"""


@pytest.mark.slow
@pytest.mark.parametrize("start", ["", "import rayft; opened = rayft.open('graph')"])
def test_it_works_until_the_very_end_of_the_program(tmp_path: Path, start: str) -> None:
    with rayft.open(tmp_path / "graph") as db:
        db.query("CREATE (:Old)")
    run(tmp_path, LATE_WORK + start)
    with rayft.open(tmp_path / "graph") as db:
        assert db.query("MATCH (n:Late) RETURN count(n)").single()[0] == 2
        assert db.query("MATCH (n:Old) RETURN n.seen").single()[0] == "handler"


def test_a_temporary_database_is_removed_after_the_last_exit_handler(tmp_path: Path) -> None:
    run(
        tmp_path,
        """
        import atexit, tempfile
        tempfile.tempdir = "."
        atexit.register(lambda: db.query("CREATE ()"))
        import rayft
        db = rayft.open()
        """,
    )
    assert not list(tmp_path.glob("rayft-*"))


CLIENT = """
import asyncio, rayft
try:
    rayft.open()
except rayft.RayftError as error:
    assert {word!r} in str(error), error
else:
    raise AssertionError
db = rayft.connect({address!r})
db.import_nodes([dict(id=1)], "N", key="id")
assert asyncio.run(db.aquery("MATCH (n) RETURN count(n)")).single()[0] == 1
db.backup("backup")
db.restore("backup", replace=True)
"""
WITH_GEVENT = "from gevent import monkey; monkey.patch_all()"
AS_ON_WINDOWS = """
import asyncio, os, pathlib, socket, sys, tempfile
import neo4j, numpy
for name in ("sysconf", "getuid", "fork", "register_at_fork", "O_DIRECTORY", "fdatasync", "pread"):
    delattr(os, name)
sys.modules.update(dict.fromkeys(["fcntl", "resource", "pwd", "grp", "termios", "uvloop"]))
"""


@pytest.mark.slow
@pytest.mark.parametrize(("start", "word"), [(WITH_GEVENT, "gevent"), (AS_ON_WINDOWS, "WSL")])
def test_where_no_server_can_run_the_client_does(tmp_path: Path, start: str, word: str) -> None:
    with rayft.open() as db:
        run(tmp_path, start + CLIENT.format(word=word, address=db.serve()))


WRITER = """
import itertools, os, sys, threading
import rayft

def write(db, name):
    for i in range(20):
        key = f"{name}-{i}"
        db.query("CREATE (:A {key: $key, pad: $pad})-[:R]->(:B)", key=key, pad=os.urandom(40000))
        os.write(1, f"{key}\\n".encode())

for life in itertools.count():  # so that some kills meet an open, a checkpoint or a close
    with rayft.open(sys.argv[1]) as db:
        names = [f"{sys.argv[2]}-{life}-{thread}" for thread in range(3)]
        threads = [threading.Thread(target=write, args=(db, name)) for name in names]
        [thread.start() for thread in threads]
        [thread.join() for thread in threads]
"""


@pytest.mark.parametrize("kills", [4, pytest.param(30, marks=pytest.mark.slow)])
def test_a_kill_loses_no_acknowledged_write(tmp_path: Path, kills: int) -> None:
    rng, acknowledged = random.Random(kills), set()
    for number in range(kills):
        command = [sys.executable, "-c", WRITER, str(tmp_path), str(number)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as writer:
            try:
                for _ in range(rng.choice([60, rng.randint(1, 120)])):
                    acknowledged.add(writer.stdout.readline().strip())
                time.sleep(rng.uniform(0, 0.06))
            finally:
                writer.kill()
            acknowledged.update(writer.stdout.read().split())
    with rayft.open(tmp_path) as db:
        keys = [key for (key,) in db.query("MATCH (a:A)-->(:B) RETURN a.key")]
        assert acknowledged <= set(keys)
        assert db.query("MATCH (n) RETURN count(n)").single()[0] == 2 * len(set(keys))


@pytest.mark.slow
def test_the_fixtures_work_in_parallel(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["rayft.testing"]')
    tests = """
        import neo4j, pytest

        @pytest.mark.parametrize("number", range(6))
        def test_alone(rayft_db, rayft_bolt_address, number):
            with neo4j.GraphDatabase.driver(rayft_bolt_address) as driver:
                driver.execute_query("CREATE ({number: $number})", number=number)
            assert rayft_db.query("MATCH (n) RETURN n.number").single()[0] == number
        """
    (tmp_path / "test_alone.py").write_text(textwrap.dedent(tests))
    command = [sys.executable, "-m", "pytest", "-q", "-n", "2"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=240)
    assert "6 passed" in done.stdout, done.stdout
