"""Backups of several databases, by the commands and the handle, on real servers in this process."""

import time
from collections.abc import Iterator
from contextlib import nullcontext
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.database.storage.backup_file import BackupHead
from rayft.actors.database.storage.backup_manifest import BackupJobKind
from rayft.backup.files import BackupRefused, inspect_backup
from rayft.backup.incremental import IncrementalBackup
from rayft.backup.leases import Lease
from rayft.backup.locations import location_of
from rayft.backup.log_archive import AnswerOfLog, LogArchiver
from rayft.backup.restoring import PartlyRestored, RestoreOptions, restore_backup
from rayft.backup.saved import SavedBackup
from rayft.backup.schedule import BackupSchedule
from rayft.cli.backup_commands import backup, restore
from rayft.cli.transfer.export_command import export
from rayft.cli.transfer.import_command import import_files
from tests.support.fake_handles import disturbed

pytestmark = pytest.mark.extended(needs="whole servers")

Capture = pytest.CaptureFixture[str]
RELEASED = Path(__file__).parents[2] / "project/released"
DROP = "DROP DATABASE $name CASCADE ALIASES"
SHOWN = (
    "SHOW DATABASES YIELD name, aliases, access, requestedStatus, defaultLanguage, options "
    "WHERE name <> 'system'"
)


@pytest.fixture(scope="module")
def source() -> Iterator[str]:
    with BoltCluster(1) as cluster, rayft.connect(cluster.address()) as db:
        for statement in (
            "CREATE ({x: 'neo4j'})",
            "CREATE DATABASE sales DEFAULT LANGUAGE CYPHER 25 OPTIONS {memoryLimit: 500000000}",
            "USE sales CREATE ({x: 'sales'})",
            "CREATE ALIAS `this year` FOR DATABASE sales",
            "CREATE DATABASE archive",
            "USE archive CREATE ({x: 'archive'})",
            "ALTER DATABASE archive SET ACCESS READ ONLY",
            "CREATE DATABASE unused OPTIONS {txLogEnrichment: 'FULL'}",
            "STOP DATABASE unused",
        ):
            db.query(statement).consume()
        yield cluster.address()


@pytest.fixture(scope="module")
def whole(source: str, tmp_path_factory: pytest.TempPathFactory) -> str:
    file = str(tmp_path_factory.mktemp("backups") / "all.backup")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("NEO4J_DATABASE", "sales")  # for other programs
        assert backup([file, "-a", source]) == 0
    return file


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with BoltCluster(1) as cluster:
        yield cluster.address()


@pytest.fixture
def db(address: str) -> Iterator[rayft.Database]:
    with rayft.connect(address) as handle:
        for name, *_ in shown(handle):
            drop = "CREATE OR REPLACE DATABASE $name" if name == "neo4j" else DROP
            handle.query(drop, name=name).consume()
        handle.query("ALTER DATABASE neo4j REMOVE OPTION fallback").consume()
        yield handle


def values(db: rayft.Database, *names: str) -> list[Any]:
    return [x for name in names for (x,) in db.use(name).query("MATCH (n) RETURN n.x")]


def shown(db: rayft.Database) -> list[Any]:
    return [row.values() for row in db.query(SHOWN)]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kept", ["in a file", "in a folder", "in a copy from a folder"])
def test_all_databases_come_back_with_their_settings(
    source: str, whole: str, db: Any, address: str, capsys: Capture, tmp_path: Path, kept: str
) -> None:
    if "folder" in kept:
        assert backup([whole := f"{tmp_path}/folder/", "-a", source]) == 0
    if "copy" in kept:
        assert backup([f"{tmp_path}/copy.backup", "--from", whole]) == 0
        whole = f"{tmp_path}/copy.backup"
    capsys.readouterr()
    assert backup([whole, "--verify"]) == 0
    assert "all 4 databases, with 3 nodes" in capsys.readouterr().out
    assert restore([whole, "-a", address]) == 0
    with rayft.connect(source) as original:
        assert shown(db) == shown(original)
    assert values(db, "neo4j", "this year", "archive") == ["neo4j", "sales", "archive"]


def test_nothing_is_restored_unless_all_can_be(
    whole: str, db: rayft.Database, address: str, capsys: Capture
) -> None:
    for statement in (
        "CREATE DATABASE archive",
        "USE archive CREATE ({x: 1})",
        "CREATE DATABASE own",
    ):
        db.query(statement).consume()
    before = shown(db)
    assert restore([whole, "-a", address]) == 1
    assert "'archive' is not empty" in capsys.readouterr().err
    assert (shown(db), values(db, "neo4j", "archive")) == (before, [1])
    assert restore([whole, "--replace", "-a", address]) == 0
    assert "left as they are: own" in capsys.readouterr().out


def test_a_restore_that_breaks_off_says_how_far_it_came(whole: str, db: rayft.Database) -> None:
    def before(database: str, statement: str, options: Any) -> None:
        if (database, statement) == ("archive", "RESTORE DATABASE PART"):
            raise OSError("the network is gone")

    with pytest.raises(PartlyRestored, match=r"2 of 4 databases \(neo4j, sales\), and 'archive'"):
        restore_backup(SavedBackup(Path(whole)), disturbed(db, before), RestoreOptions())
    db.restore(whole, replace=True)
    assert values(db, "archive") == ["archive"]


def test_one_database_under_another_name(
    source: str, whole: str, db: rayft.Database, address: str, tmp_path: Path
) -> None:
    assert restore([whole, "--database", "archive", "--as", "Copy", "-a", address]) == 0
    db.use("copy").query("CREATE ({x: 'written'})")
    db.use("second").restore(whole, source="sales")
    with pytest.raises(BackupRefused, match="several databases"):
        db.use("third").restore(whole)
    with rayft.connect(source, database="sales") as sales:
        assert sales.backup(tmp_path / "sales.backup") == inspect_backup(tmp_path / "sales.backup")
    db.restore(tmp_path / "sales.backup")
    assert [row[:2] for row in shown(db)] == [
        ["copy", []],
        ["neo4j", ["memgraph"]],
        ["sales", ["this year"]],
        ["second", []],
    ]
    assert values(db, "neo4j", "copy", "second", "sales") == ["archive", "written", *["sales"] * 2]


def test_a_branch_is_left_out_or_saved_alone(
    db: rayft.Database, address: str, tmp_path: Path, capsys: Capture
) -> None:
    file = str(tmp_path / "trial.backup")
    with db.branch("trial") as trial:
        trial.query("CREATE ({x: 'tried'})").consume()
        assert backup([str(tmp_path / "all.backup"), "--no_branches", "-a", address]) == 0
        assert "the branches neo4j@trial" in capsys.readouterr().err
        assert backup([file, "--database", "neo4j@trial", "-a", address]) == 0
    assert restore([file, "--as", "copy", "-a", address]) == 0
    assert values(db, "copy") == ["tried"]


def test_backups_of_one_database_do_not_push_out_those_of_all(
    source: str, tmp_path: Path, capsys: Capture
) -> None:
    for flags in ([], ["--database=neo4j"], ["--database=neo4j"]):
        assert backup([str(tmp_path), "--keep=1", *flags, "-a", source]) == 0
    assert "only the database neo4j" in capsys.readouterr().out
    assert [inspect_backup(file).nodes for file in sorted(tmp_path.glob("*.backup"))] == [3, 1]
    assert backup([str(tmp_path), "--verify"]) == 0


@pytest.mark.parametrize(
    "file", sorted(RELEASED.glob("*/graph.backup")), ids=lambda f: f.parent.name
)
def test_a_backup_of_a_release(file: Path, db: rayft.Database) -> None:
    nodes = db.use("old").restore(file, functions=False).nodes
    assert len(values(db, "old")) == nodes > 0
    db.query("CREATE DATABASE allowed")
    db.restore(file, functions=False)  # a Bolt port takes none
    assert len(values(db, "neo4j")) == nodes
    had_one_database = inspect_backup(file).format == 1
    with pytest.raises(rayft.QueryError, match="LightRAG") if had_one_database else nullcontext():
        db.query("CREATE DATABASE `chunk-entity-relation` IF NOT EXISTS")


def test_export_and_import_have_one_database(
    source: str, db: rayft.Database, address: str, tmp_path: Path, capsys: Capture
) -> None:
    assert export([str(tmp_path / "home.jsonl"), "-a", source]) == 0
    assert "exported, and not archive, sales, unused" in capsys.readouterr().err
    assert export([str(tmp_path / "sales.jsonl"), "-d", "sales", "-a", source]) == 0
    db.query("CREATE DATABASE copy")
    assert import_files([str(tmp_path / "sales.jsonl"), "-d", "copy", "-a", address]) == 0
    assert import_files([f"bolt://{source}", "--source-database", "archive", "-a", address]) == 0
    assert values(db, "copy", "neo4j") == ["sales", "archive"]


def test_a_moment_of_all_databases(
    db: rayft.Database, address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rayft.backup.scratch.GROWN_BYTES", 300)

    def ask(after: int, archived: int, archived_ms: int) -> AnswerOfLog:
        row = db.query("BACKUP LOG", after=after, archived=archived, archived_ms=archived_ms)
        return AnswerOfLog(*row.single())

    def moment_after(*statements: str) -> str:
        for statement in statements:
            db.query(statement).consume()
        moment = datetime.now(UTC)
        time.sleep(0.002)  # the log has times in milliseconds
        return moment.isoformat()

    def make(name: str, lease: Lease, job: BackupJobKind) -> BackupHead:
        shared = IncrementalBackup(lease, print)
        rows = db.use("system").query("BACKUP DATABASE", known=shared.known)
        return shared.receive(name, (row["part"] for row in rows), lambda *_: None)

    moment_after("CREATE DATABASE sales", "USE sales CREATE ({x: 1})")
    place = location_of(str(tmp_path))
    archiver = LogArchiver(place, ask, report=print)
    archiver.turn()
    BackupSchedule(place, make, 0, report=print, archiver=archiver).once()
    early = moment_after(
        "USE sales CREATE ({x: 2})", "CREATE DATABASE new", "USE new CREATE ({x: 3})"
    )
    late = moment_after(
        "DROP DATABASE new", "CREATE OR REPLACE DATABASE sales", "USE sales CREATE ({x: 4})"
    )
    moment_after("CREATE ({x: 5})")
    archiver.turn()
    assert restore([str(tmp_path), "--until", early, "--database", "new", "-a", address]) == 0
    assert values(db, "neo4j", "sales", "new") == [5, 4, 3]
    assert restore([str(tmp_path), "--until", early, "--replace", "-a", address]) == 0
    assert values(db, "neo4j", "sales", "new") == [1, 2, 3]
    assert (
        restore([str(tmp_path), "--until", late, "-d", "sales", "--as", "then", "-a", address]) == 0
    )
    assert values(db, "then") == [4]


def test_the_variable_names_the_handles_database_and_limits_no_backup(
    db: rayft.Database, address: str, whole: str, tmp_path: Path, monkeypatch, capsys: Capture
) -> None:
    db.query("CREATE DATABASE staging")
    monkeypatch.setenv("NEO4J_DATABASE", "staging")
    with rayft.connect(address) as staging:
        staging.query("CREATE (:Kept)")
        staging.backup(tmp_path / "all.backup")
        with pytest.raises(BackupRefused, match="NEO4J_DATABASE"):
            staging.restore(whole, replace=True)
    assert restore([whole, "-a", address, "--replace"]) == 2
    assert "--database staging" in capsys.readouterr().err
    counts = [
        db.use(name).query("MATCH (n) RETURN count(n)").single()[0] for name in (None, "staging")
    ]
    assert counts == [0, 1]
    with rayft.open() as copy:
        copy.restore(tmp_path / "all.backup")
        assert {"neo4j", "staging"} <= {row["name"] for row in copy.query("SHOW DATABASES")}
