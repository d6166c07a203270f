"""The commands use the handle, so each of the two has what the other has."""

import os
import signal
import threading
from functools import partial
from pathlib import Path

import neo4j
import pytest

import rayft
from rayft.actors.launch.in_process.directory_sharing import announcement
from rayft.backup.files import BackupRefused
from rayft.backup.group_logs import ClusterArchiver
from rayft.backup.locations import location_of
from rayft.backup.making import BackupMaker, BackupOptions
from rayft.bolt.messages import Failure
from rayft.bolt.status import DATABASE_UNAVAILABLE
from rayft.cli import command_client
from rayft.cli.administration_commands import servers, status
from rayft.cli.backup_commands import _archived_log, backup, restore
from rayft.cli.jobs_command import jobs
from rayft.cli.ping_command import ping
from rayft.cli.shell import prompt
from rayft.cli.shell import session as shell_session
from rayft.cli.shell.command import shell
from rayft.cli.shell.session import ShellSession
from rayft.cli.terminal import Terminal
from rayft.cli.transfer.export_command import export
from rayft.cli.transfer.import_command import import_files
from rayft.client import bolt_connection, query_runner
from rayft.transfer.databases import bolt_source

pytestmark = pytest.mark.extended(needs="whole servers")

PASSWORD = "a long password"
NO_LEADER = bolt_connection.Refused(Failure(DATABASE_UNAVAILABLE, "There is no leader."))


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("NEO4J_USERNAME", "NEO4J_PASSWORD", "NEO4J_DATABASE"):
        monkeypatch.delenv(name, raising=False)
    Path("people.csv").write_text("id,name\n1,Ada\n2,Bob\n")


@pytest.fixture
def db():
    with rayft.open() as opened:
        yield opened


def count(db):
    return db.query("MATCH (n) RETURN count(n)").single()[0]


def test_no_command_opens_the_driver(db, monkeypatch):
    monkeypatch.setattr(neo4j.GraphDatabase, "driver", lambda *_, **__: pytest.fail("a driver"))
    address = db.serve()
    for command, *arguments in (
        (import_files, "people.csv"),
        (export, "graph.jsonl"),
        (shell, "-c", "RETURN 1"),
        (backup, "a.backup"),
        (restore, "a.backup", "--replace"),
        (jobs,),
        (ping,),
        (servers,),
        (status,),
    ):
        assert command([*arguments, "-a", address]) == 0, command
    assert import_files([address, "-a", "./copy"]) == 0


def test_a_directory_takes_the_login_of_the_command_line(monkeypatch, capsys):
    with rayft.open("graph") as db:
        db.query("CREATE (:Open), (:Secret)")
        db.run_script(
            f"CREATE USER cy SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED; CREATE ROLE blind;"
            "DENY TRAVERSE ON GRAPH * NODES Secret TO blind; GRANT ROLE reader, blind TO cy"
        )
    counting = ["./graph", "--format", "csv", *["-c", "MATCH (n) RETURN count(n) AS n"] * 3]
    as_cy = ["-u", "cy", "-p", PASSWORD]
    for mode in ("read", "write"):
        assert shell([*counting, *as_cy, "--access-mode", mode]) == 0
        assert capsys.readouterr().out.split() == ["n", "1"] * 3
    assert shell(["./graph", "-c", "CREATE ()", *as_cy]) == 1
    assert export(["./graph", "out.jsonl", *as_cy]) == 0
    assert "Secret" not in Path("out.jsonl").read_text()
    assert shell([*counting, "-u", "cy", "-p", "wrong"]) == 1
    assert "the password is wrong" in capsys.readouterr().err
    monkeypatch.setenv("NEO4J_USERNAME", "the user of a server")
    assert shell(counting) == 0
    assert capsys.readouterr().out.split() == ["n", "2"] * 3


def test_no_part_of_a_failed_transaction_of_the_shell_is_done(db, capsys):
    for mistake in ("RETURN 1 / 0;", "USE other;"):
        script = f":begin\nCREATE ();\n{mistake}\nCREATE ();\n:commit\nCREATE (:After);"
        assert shell(["-a", db.serve(), "--fail-at-end", "-c", script]) == 1
        assert "Nothing of this transaction was done" in capsys.readouterr().err
    assert db.query("MATCH (n) RETURN collect(labels(n))").single()[0] == [["After"]] * 2


def test_the_shell_prints_the_rows_that_precede_an_error(db, capsys):
    query = "UNWIND [1, 2, 0] AS i RETURN 2 / i AS n"
    assert shell(["-a", db.serve(), "-c", query]) == 1
    printed = capsys.readouterr()
    assert printed.out.split() == ["n", "2", "1"]
    assert "by zero" in printed.err


def turn_away(monkeypatch, word, failures):
    """Let the statements with a word fail in turn. A lost connection takes only the answer."""
    run = bolt_connection.BoltConnection.run
    failures = iter(failures)

    def failing(connection, text, *request):
        failure = next(failures, None) if word in text else None
        if isinstance(failure, bolt_connection.Refused):
            raise failure
        run(connection, text, *request)
        if failure is not None:
            connection.succeeded()
            raise failure

    monkeypatch.setattr(bolt_connection.BoltConnection, "run", failing)
    monkeypatch.setattr(shell_session, "RETRY_PAUSE_SECONDS", 0.0)


def test_the_shell_waits_for_a_leader(db, monkeypatch):
    arguments = ["-a", db.serve(), "-c"]
    turn_away(monkeypatch, "CREATE", [NO_LEADER] * 3)
    assert shell([*arguments, "CREATE ()"]) == 0
    turn_away(monkeypatch, "db.ping", [NO_LEADER] * 3)
    assert shell([*arguments, "CALL () { CREATE () } IN TRANSACTIONS"]) == 0
    for unrepeated in ("CALL () { CREATE () } IN TRANSACTIONS", "BEGIN; CREATE (); COMMIT"):
        turn_away(monkeypatch, "CREATE", [NO_LEADER])
        assert shell([*arguments, unrepeated]) == 1
    monkeypatch.setattr(shell_session, "RETRY_SECONDS_MAX", 0.0)
    turn_away(monkeypatch, "CREATE", [NO_LEADER])
    assert shell([*arguments, "CREATE ()"]) == 1
    assert count(db) == 2


def test_a_server_without_a_leader_does_not_deny_a_write_whose_answer_was_lost(db, monkeypatch):
    lost = bolt_connection.ConnectionLost("the server closed the connection", sent=True)
    arguments = ["-a", db.serve(), "-c", "CREATE ()"]
    turn_away(monkeypatch, "CREATE", [lost, NO_LEADER, NO_LEADER])
    assert shell(arguments) == 0
    assert count(db) == 1
    monkeypatch.setattr(query_runner, "RECONNECT_SECONDS_MAX", 0.0)
    turn_away(monkeypatch, "CREATE", [lost, NO_LEADER])
    assert shell(arguments) == 3
    assert count(db) == 2


def test_ctrl_c_ends_the_query_and_not_the_shell(db, capsys):
    def interrupt():
        while not db.query("SHOW TRANSACTIONS WHERE currentQuery STARTS WITH 'UNWIND'").all():
            pass
        os.kill(os.getpid(), signal.SIGINT)

    endless = "UNWIND range(1, 99999) AS a UNWIND range(1, 99999) AS b WITH * WHERE a + b = rand()"
    with rayft.connect(db.serve()) as own:
        session = ShellSession(own, print, "plain", chatty=False)
        before = signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            threading.Thread(target=interrupt, daemon=True).start()
            prompt._run(session, f"{endless} CREATE ();")
        finally:
            signal.signal(signal.SIGINT, before)
        assert "Nothing of it was done" in capsys.readouterr().err
        prompt._run(session, "CREATE ();")
    assert count(db) == 1


def test_ctrl_c_among_the_rows_of_a_write_says_that_it_stays(db, capsys):
    def interrupt(line):
        raise KeyboardInterrupt

    session = ShellSession(db, interrupt, "plain", chatty=False)
    prompt._run(session, "UNWIND range(1, 3000) AS i CREATE () RETURN i;")
    assert "that is committed" in capsys.readouterr().err
    assert count(db) == 3000


def test_only_an_export_reads_another_product(db, monkeypatch, capsys):
    db.query("CREATE ({at: datetime('2024-07-01T12:00Z')})-[:R]->()")
    db.export("own.jsonl")
    monkeypatch.setattr(bolt_connection, "COLUMNS_PATCH", "a patch that no server confirms")
    sessions = []
    session = bolt_source._session
    monkeypatch.setattr(bolt_source, "_session", lambda *a: sessions.append(a) or session(*a))
    assert export(["other.jsonl", "-a", db.serve()]) == 0
    assert sessions and Path("other.jsonl").read_text() == Path("own.jsonl").read_text()
    assert import_files(["people.csv", "-a", db.serve()]) == 1
    assert "is not a Rayft server" in capsys.readouterr().err


def test_a_restore_sends_functions_through_the_socket_of_the_same_servers(monkeypatch, capsys):
    with rayft.open(allow_user_functions=True) as source:
        source.register(lambda: 1, "my.one")
        source.backup("a.backup")
    with rayft.open("own", shared=True) as own, rayft.open("other", shared=True):
        address = own.serve()
        monkeypatch.setattr(command_client, "port_of", lambda _: int(address.rpartition(":")[2]))
        for directories, exit_status in ((["other"], 1), (["other", "own"], 0)):
            sockets = [Path(announcement(Path(name).absolute()).socket) for name in directories]
            monkeypatch.setattr(command_client, "found_sockets", partial(dict, any=sockets))
            assert restore(["a.backup", "-a", address]) == exit_status
    assert "restored these functions" in capsys.readouterr().out


def test_python_restores_to_a_point_in_time(db):
    location = location_of("backups")
    maker = BackupMaker(db, BackupOptions(), Terminal())
    log = partial(_archived_log, db.use("system"))
    maker.archiver = ClusterArchiver(location, lambda group: log, list, report=print)
    maker.archiver.turn()
    maker.once(location, "")
    db.query("CREATE ()")
    bookmark = db.bookmark
    db.query("CREATE ()")
    maker.archiver.turn()
    with rayft.open() as other:
        with pytest.warns(UserWarning, match="later writes"):
            other.restore("backups", until=bookmark)
        assert count(other) == 1
        with pytest.raises(BackupRefused, match=r"^replace=True from a folder .* until='latest'"):
            other.restore("backups", replace=True)
        with pytest.raises(ValueError, match="the value of until= is invalid"):
            other.restore("backups", until="whenever")
        other.restore("backups", until="latest", replace=True)
        assert count(other) == 2


def test_python_keeps_a_folder_of_backups(db):
    for _ in range(2):
        db.query("CREATE ()")
        db.backup("backups", keep=1)
    assert len(list(Path("backups").glob("*.backup"))) == 1
    with rayft.open() as other:
        assert other.restore("backups").nodes == count(other) == 2


def test_python_checks_files_without_importing_them(db):
    assert db.import_files("people.csv", dry_run=True).nodes_created == 2
    Path("bad.csv").write_text("id:ID,age:int\n1,old\n")
    with pytest.raises(rayft.FrameError, match="bad_tolerance=1"):
        db.import_files(nodes="bad.csv", dry_run=True)
    assert count(db) == 0


def test_python_copies_a_running_database(db):
    db.query("CREATE (:Person)-[:KNOWS]->(:Person)")
    with rayft.open() as other:
        summary = other.import_files(db.serve())
        assert (summary.nodes_created, summary.relationships_created, count(other)) == (2, 1, 2)
        with pytest.raises(rayft.FrameError, match="name a database with source_database="):
            other.import_files(f"{db.serve()}/sales")
