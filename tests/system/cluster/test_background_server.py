"""The background server of ``rayft.open(background=True)``."""

import itertools
import json
import os
import random
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import neo4j
import psutil
import pytest
from neo4j.exceptions import AuthError
from other_process import Other
from running import eventually, frozen

import rayft
from rayft.actors.launch.in_process.directory_sharing import announcement
from rayft.cli.administration_commands import status
from rayft.cli.serve_command import serve
from rayft.cli.stop_command import stop
from rayft.cli.subcommand import PROGRAM
from tests.support.live_directory import remove_live_directory

pytestmark = pytest.mark.extended(needs="subprocesses")


def servers(root):
    """The processes that have the test's own directory as an argument."""
    processes = psutil.process_iter(["cmdline"])
    return [one for one in processes if str(root) in (one.info["cmdline"] or ())]


@pytest.fixture
def root(tmp_path):
    yield (root := tmp_path / "a graph")
    for process in servers(root):
        with suppress(psutil.NoSuchProcess):
            process.kill()


@contextmanager
def program(root, **environment):
    other = Other(root, **environment)
    with other.process:
        try:
            yield other
        finally:
            other.kill()


@pytest.mark.slow
def test_no_program_depends_on_the_first_one(root, capsys):
    with program(root) as first:
        assert "shared" in first.open("background=True, query_timeout=77")
        assert first.ask("'rayft.graph.engine' in sys.modules") == "False"
        (server,) = servers(root)
        assert (server.terminal(), server.cwd()) == (None, "/")
        assert os.getsid(server.pid) != os.getsid(0)
        with frozen(first.process.pid):
            db = rayft.open(root, background=True)
            db.query("CREATE ()")
            result = db.query("UNWIND range(1, 200000) AS x RETURN x")
        first.process.communicate(timeout=60)  # the server holds none of its pipes
    with db:
        assert len(result.all()) == 200_000
        with pytest.raises(rayft.DirectoryRefused, match=f"{server.pid} .* rayft stop '"):
            rayft.open(root)
        server.suspend()
        assert stop([str(root)]) == 0 and f"{server.pid}) has stopped" in capsys.readouterr().out
        assert stop([str(root)]) == 0 and "does not run" in capsys.readouterr().out
        with rayft.open(root, shared=True):
            assert stop([str(root)]) == 1 and "End that program" in capsys.readouterr().err
        assert len(db.query("MATCH (n) RETURN n").all()) == 1
        assert announcement(root).settings == {"seconds_max": 77}
        remove_live_directory(root)
        eventually(lambda: not servers(root), "the end of the server")
        with pytest.raises(rayft.NotReachable, match="removed or replaced"):
            db.query("RETURN 1")
    assert stop([str(root)]) == 1 and not root.exists()


def test_a_refusal_reaches_the_program(root):
    with rayft.open(root), pytest.raises(rayft.DirectoryRefused, match="does not share it"):
        rayft.open(root, background=True)
    eventually(lambda: not servers(root), "the end of the server")


def pretend_release(folder: Path, release: str, code: str = "") -> dict[str, str]:
    """Return the environment in which Rayft has another version, and runs ``code`` first."""
    (folder / "rayft.dist-info").mkdir(parents=True, exist_ok=True)
    (folder / "rayft.dist-info/METADATA").write_text(f"Name: rayft\nVersion: {release}\n")
    (folder / "sitecustomize.py").write_text(code)
    return {"PYTHONPATH": str(folder)}


@pytest.mark.slow
def test_a_server_gives_way_to_a_newer_release(root, tmp_path):
    newer_format = "from rayft.actors.base import formats; formats.NEWEST += 1"
    environment = pretend_release(tmp_path / "newer", "100.0.0", newer_format)
    with program(root, **environment) as newer, rayft.open(root, background=True) as db:
        db.query("CREATE ()")
        assert "shared" in newer.open("background=True")
        rayft.open(root, background=True).close()
        assert len(db.query("MATCH (n) RETURN n").all()) == 1
        assert announcement(root).release == "100.0.0"
        assert stop([str(root)]) == 0
        with pytest.raises(rayft.DirectoryRefused, match="Restart it with the newer release"):
            db.query("RETURN 1")


def test_a_guest_whose_files_were_upgraded_does_not_take_over(root, monkeypatch, tmp_path):
    with program(root) as first:
        first.open()
        db = rayft.open(root, shared=True)
    monkeypatch.syspath_prepend(pretend_release(tmp_path / "newer", "100.0.0")["PYTHONPATH"])
    monkeypatch.setattr("rayft._lazy_modules._INSTALLATION", (0, 0))
    with db, pytest.raises(rayft.NotReachable, match="Restart the program"):
        db.query("RETURN 1")


# Prints each key once its write is acknowledged, until its input is closed.
WRITER = """
import itertools, select, sys, rayft
ADD = "CREATE (:Write {key: $key})"
with rayft.open("a graph", background=True, idle_timeout=1) as db:
    for number in itertools.count():
        key = f"{sys.argv[1]}-{number}"
        if number % 2:
            db.query(ADD, key=key)
        else:
            db.execute_write(lambda tx: tx.query(ADD, key=key).consume())
        print(key, flush=True)
        if select.select([sys.stdin], [], [], 0.01)[0]:
            break
"""
EVENTS = ["end", "kill", "suspend", "kill the server", "stop the server"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "rounds"), [(0, 1), *(pytest.param(n, 4, marks=pytest.mark.slow) for n in (1, 2, 3))]
)
def test_programs_come_and_go_in_randomized_order(root, tmp_path, seed, rounds):
    rng = random.Random(seed)
    names = itertools.count()
    running = {}
    suspended = []

    def start():
        output = tmp_path / f"{next(names)}.keys"
        command = [sys.executable, "-c", WRITER, output.stem]
        with output.open("w") as file:
            writer = subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=file)
        stack.enter_context(writer)
        stack.callback(writer.kill)
        running[writer] = output

    def end(writer):
        writer.send_signal(signal.SIGCONT)
        writer.communicate(timeout=120)
        assert writer.returncode == 0

    def await_writes():
        sizes = {output: output.stat().st_size + 20 for output in running.values()}
        eventually(lambda: all(one.stat().st_size > sizes[one] for one in sizes), "writes", 120)

    with ExitStack() as stack:
        for event in rng.sample(EVENTS * rounds, len(EVENTS) * rounds):
            while len(running) < 3:
                start()
            await_writes()
            if event == "kill the server":
                os.kill(announcement(root).process, signal.SIGKILL)
            elif event == "stop the server":
                assert stop([str(root)]) == 0
            else:
                del running[writer := rng.choice(list(running))]
                if event == "end":
                    end(writer)
                elif event == "kill":
                    writer.kill()
                else:
                    while suspended:
                        end(suspended.pop())
                    writer.send_signal(signal.SIGSTOP)
                    suspended.append(writer)
        await_writes()
        for writer in [*running, *suspended]:
            end(writer)
    eventually(lambda: not servers(root), "the end of all servers")
    assert announcement(root) is None
    acknowledged = {key for one in tmp_path.glob("*.keys") for key in one.read_text().split()}
    with rayft.open(root) as db:
        keys = [key for (key,) in db.query("MATCH (w:Write) RETURN w.key")]
    assert len(keys) == len(set(keys))
    assert acknowledged <= set(keys) and len(keys) - len(acknowledged) <= rounds


def test_each_handle_has_its_own_timeout(root):
    nap = "CALL apoc.util.sleep(600)"
    with (
        rayft.open(root, background=True, query_timeout=0.2) as hasty,
        rayft.open(root, background=True) as usual,
        rayft.open(root, background=True, query_timeout=7200) as patient,
        neo4j.GraphDatabase.driver(hasty.serve()) as driver,
    ):
        for run in (hasty.query, partial(hasty.query, timeout=60), driver.session().run):
            with pytest.raises((rayft.QueryError, neo4j.exceptions.ClientError)) as caught:
                run("CALL apoc.util.sleep(60000)").consume()
            assert caught.value.code == "Neo.ClientError.Transaction.TransactionTimedOut"
        usual.query(nap).consume()
        patient.query(nap).consume()


@pytest.mark.slow
def test_the_first_program_does_not_choose_the_settings(root, tmp_path):
    (tmp_path / "rows.csv").write_text("1\n")
    load = "LOAD CSV FROM 'file:///rows.csv' AS row RETURN row"
    nested = "CREATE ({place: {city: 'Oslo'}})"
    with rayft.open(root, background=True) as first:
        with rayft.open(root, background=True, dialect="memgraph") as tool:
            tool.query(nested)
        with rayft.open(root, background=True, import_directory=tmp_path) as loader:
            assert loader.query(load).single()[0] == ["1"]
            with pytest.raises(rayft.ConfigurationError, match=r"\(dialect\)\n.* rayft stop"):
                rayft.open(root, background=True, dialect="neo4j")
            assert stop([str(root)]) == 0
            first.query(nested)
            assert loader.query(load).single()[0] == ["1"]
    assert stop([str(root)]) == 0
    with rayft.open(root) as later:
        later.query(nested)


def test_a_busy_server_is_not_replaced_for_other_settings(root):
    with rayft.open(root, background=True) as first, first.transaction() as transaction:
        transaction.query("CREATE ()")
        with pytest.raises(rayft.ConfigurationError, match="try again when no other program"):
            rayft.open(root, background=True, allow_user_functions=True)
        transaction.query("CREATE ()")


@pytest.mark.slow
def test_serve_and_status_take_a_directory(root, capsys):
    with rayft.open(root, dialect="memgraph") as db:
        db.branch("agent").query("CREATE ()")
    assert status([str(root)]) == 0
    assert "No process serves" in (said := capsys.readouterr().out) and "'memgraph'" in said
    assert serve([str(root), "--branch", "agnet"]) == 1
    assert "It has: agent" in capsys.readouterr().err
    assert serve([str(root / "missing"), "--branch", "agent"]) == status([str(root / "none")]) == 1
    assert capsys.readouterr().err.count("holds no database") == 2
    arguments = [*PROGRAM, "serve", str(root), "--branch", "agent"]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True) as command:
        try:
            page = command.stdout.readline().strip()
            uri, user, password = (command.stdout.readline().strip().split("=")[1] for _ in "123")
            assert page == f"Page: http{uri[4:]}/?db=neo4j@agent#changes&password={password}"
            for _ in ("the first server", "the next one"):
                with neo4j.GraphDatabase.driver(uri, auth=(user, password)) as driver:
                    driver.execute_query("CREATE ()")
                with neo4j.GraphDatabase.driver(uri) as driver, pytest.raises(AuthError):
                    driver.verify_connectivity()
                assert status(["--json", str(root)]) == 0
                shown = json.loads(capsys.readouterr().out)["directory"]
                assert shown["process"] == announcement(root).process
                assert stop([str(root)]) == 0 and capsys.readouterr()
        finally:
            command.terminate()
    assert command.returncode == 0
