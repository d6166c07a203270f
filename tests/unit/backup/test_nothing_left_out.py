"""A backup and a restore leave out only what their user has chosen to."""

import pytest

import rayft
from rayft.backup.files import BackupRefused
from rayft.backup.saved import SavedBackup
from rayft.backup.schedule import BackupSchedule
from rayft.cli.backup_commands import backup, restore


class Tripwire:
    """Creates a file when it is unpickled."""

    def __init__(self, path):
        self.path = path

    def __reduce__(self):
        return self.path.touch, ()


def fill(db):
    db.query("CREATE (:Order)")
    db.query("CREATE USER bob SET PASSWORD 'secret' CHANGE NOT REQUIRED")
    db.query("CREATE ROLE clerk")
    db.query("GRANT ACCESS ON DATABASE neo4j TO clerk")
    db.query("GRANT ROLE clerk TO bob")
    db.query("CREATE BRANCH trial FROM neo4j")
    db.use("neo4j@trial").query("CREATE (:Draft)")
    db.register(lambda x: x * 2, "my.twice")


def parts(db):
    users = [tuple(row) for row in db.query("SHOW USERS YIELD user, roles")]
    branches = len(db.query("SHOW BRANCHES").all())
    functions = len(db.query("SHOW FUNCTIONS YIELD name WHERE name = 'my.twice'").all())
    return users, branches, functions


EVERYTHING = ([("bob", ["clerk"])], 1, 1)


@pytest.fixture(scope="module")
def source():
    with rayft.open(allow_user_functions=True) as db:
        fill(db)
        yield db


@pytest.fixture(scope="module")
def saved(source, tmp_path_factory):
    path = tmp_path_factory.mktemp("saved") / "all.backup"
    source.backup(path)
    return path


def test_the_handle_saves_and_restores_everything(saved):
    with rayft.open(allow_user_functions=True) as db:
        db.restore(saved)
        assert parts(db) == EVERYTHING
        assert db.query("RETURN my.twice(21)").single()[0] == 42
        assert db.use("neo4j@trial").query("MATCH (n) RETURN count(n)").single()[0] == 2
        db.restore(saved, replace=True)
        assert parts(db) == EVERYTHING


def test_the_commands_do_so_too(source, tmp_path):
    folder = f"{tmp_path}/backups/"
    assert backup([folder, "--address", source.serve()]) == 0
    assert restore([folder, "--address", str(tmp_path / "graph")]) == 0
    with rayft.open(tmp_path / "graph") as db:
        assert parts(db) == EVERYTHING


def test_each_part_can_be_left_out(source, saved, tmp_path):
    without = {"users": False, "branches": False, "functions": False}
    source.backup(tmp_path / "bare", **without)
    for path, choice in ((saved, without), (tmp_path / "bare", {})):
        with rayft.open() as db:
            db.restore(path, **choice)
            assert parts(db) == ([], 0, 0)


def test_one_database_has_its_branches_and_nothing_of_the_cluster(source, saved, tmp_path):
    source.use("neo4j").backup(tmp_path / "one")
    manifest = SavedBackup(tmp_path / "one").contents.manifest
    assert (len(manifest.branches), manifest.functions, "bob" in manifest.access) == (1, {}, False)
    with rayft.open() as db:
        db.use("copy").restore(saved)
        assert parts(db) == ([], 1, 0)


def test_a_restored_function_is_not_loaded_where_none_are_allowed(tmp_path):
    wire = Tripwire(tmp_path / "loaded")
    with rayft.open(allow_user_functions=True) as db:
        db.register(lambda: str(wire), "my.twice")
        db.backup(tmp_path / "code")
    wire.path.unlink()
    with rayft.open(allow_user_functions=False) as db:
        db.restore(tmp_path / "code")
        with pytest.raises(rayft.QueryError, match="allow_user_functions"):
            db.query("RETURN my.twice()").all()
        assert not wire.path.exists()
        db.unregister("my.twice")
        assert parts(db) == ([], 0, 0)


def test_no_code_comes_through_a_port_or_replaces_other_code(saved, capsys):
    with rayft.open(allow_user_functions=True) as db:
        assert restore([str(saved), "--address", db.serve()]) == 1
        assert "--no_functions" in capsys.readouterr().err
        assert parts(db) == ([], 0, 0)
        db.register(lambda x: x + x, "my.twice")
        with pytest.raises(BackupRefused, match="Another function is registered"):
            db.restore(saved)
        assert db.query("MATCH (n) RETURN count(n)").single()[0] == 0


def test_who_may_not_save_or_restore_users_must_say_so(saved, tmp_path, capsys):
    with rayft.open(allow_user_functions=True) as db:
        fill(db)
        db.query("GRANT ROLE reader TO bob")
        db.query("GRANT BACKUP ON DATABASE * TO clerk")
        db.query("GRANT DATABASE MANAGEMENT ON DBMS TO clerk")
        login = ["--address", db.serve(), "--username=bob", "--password=secret"]
        for command, given in (
            (backup, [str(tmp_path / "b")]),
            (restore, [str(saved), "--replace"]),
        ):
            for flag in ("--no_users", "--no_functions"):
                assert command([*given, *login]) == 1
                assert flag in capsys.readouterr().err
                given.append(flag)
            assert command([*given, *login]) == 0


@pytest.mark.parametrize("change", ["DROP USER bob", "REVOKE ACCESS ON DATABASE neo4j FROM clerk"])
def test_access_that_was_taken_away_returns_only_on_request(tmp_path, change):
    with rayft.open(allow_user_functions=True) as db:
        fill(db)
        db.backup(tmp_path / "b")
        db.restore(tmp_path / "b", replace=True)
        db.query(change)
        with pytest.raises(BackupRefused, match=r"since the backup: (bob|clerk)\. Add users=True"):
            db.restore(tmp_path / "b", replace=True)
        db.restore(tmp_path / "b", replace=True, users=True)
        assert parts(db) == EVERYTHING


def test_the_archived_log_brings_later_writes_and_functions(tmp_path, monkeypatch):
    def day(schedule, every):
        schedule.once(every)
        fill(source)
        raise KeyboardInterrupt

    monkeypatch.setattr(BackupSchedule, "repeat", day)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    with rayft.open(allow_user_functions=True) as source:
        assert backup([f"{tmp_path}/backups/", "--every=1h", "--address", source.serve()]) == 0
    assert restore([f"{tmp_path}/backups/", "--address", str(tmp_path / "graph")]) == 0
    with rayft.open(tmp_path / "graph") as db:
        assert parts(db) == EVERYTHING
        assert db.query("MATCH (n) RETURN count(n)").single()[0] == 1


def test_replacing_from_a_folder_needs_the_moment(tmp_path, capsys):
    with rayft.open() as db:
        db.query("CREATE (:Order)")
        given = [f"{tmp_path}/", "--address", db.serve()]
        assert backup(given) == 0
        db.query("CREATE (:Order)")
        assert restore([*given, "--replace"]) == 1
        assert "--until" in capsys.readouterr().err
        assert db.query("MATCH (n) RETURN count(n)").single()[0] == 2
        assert restore([*given, "--replace", "--until=latest"]) == 0
        assert db.query("MATCH (n) RETURN count(n)").single()[0] == 1
