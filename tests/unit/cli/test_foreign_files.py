"""No output takes the place of a database, or of something that it was not asked to replace."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import rayft
from rayft.backup import making
from rayft.backup.joining import cluster_rows
from rayft.cli.backup_commands import backup
from rayft.cli.transfer.export_command import export
from rayft.cli.transfer.import_command import import_files
from rayft.transfer.exporter import ExportReader

pytestmark = pytest.mark.extended(needs="whole servers")

IDENTITY = "data/graph/server_1/identity.json"


@pytest.fixture(scope="module")
def db() -> Iterator[rayft.Database]:
    with rayft.open() as db:
        db.query("CREATE (:A {id: 1})")
        yield db


@pytest.fixture(scope="module")
def closed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("closed")
    with rayft.open(root, shared=True) as db:
        db.query("CREATE (:Precious)")
    return root


@pytest.fixture(autouse=True)
def _beside_a_database(closed: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    shutil.copytree(closed, "data/graph")


def contents() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


def test_an_export_does_not_replace_its_own_source(capsys: Any) -> None:
    assert export(["./data/graph", "data", "--force"]) == 1
    assert "data holds the database data/graph" in capsys.readouterr().err
    with rayft.open("data/graph") as db:
        assert db.query("MATCH (n:Precious) RETURN count(n)").single()[0] == 1


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "target",
    [
        "data",
        "data/graph",
        "data/graph/server_1",
        "data/graph/server_1/raft",
        "data/graph/rayft.shared",
        IDENTITY,
        "link",
        "link/raft",
    ],
)
def test_an_export_replaces_no_part_of_a_database(db: Any, target: str, capsys: Any) -> None:
    Path("link").symlink_to("data/graph/server_1")
    before = contents()
    assert export(["--force", "--format", "csv", "--address", db.serve(), target]) == 1
    assert "A database is never replaced" in capsys.readouterr().err
    with pytest.raises(FileExistsError, match="A database is never replaced"):
        db.export(target, format="csv", replace=True)
    assert contents() == before


def test_a_backup_replaces_no_part_of_a_database(db: Any, capsys: Any) -> None:
    before = contents()
    for target in (IDENTITY, Path(IDENTITY).absolute().as_uri()):
        assert backup([target, "--force", "--address", db.serve()]) == 1
        assert "A database is never replaced" in capsys.readouterr().err
    with pytest.raises(rayft.RayftError, match="A database is never replaced"):
        db.backup(IDENTITY)
    assert contents() == before


def test_output_beside_a_database_is_replaced(db: Any) -> None:
    for form in ("csv", "csv", "jsonl", "jsonl", "csv"):
        db.export("data/graph/out", format=form, replace=True)
        db.backup("data/graph/saved")
    assert sorted(os.listdir("data/graph")) == ["out", "rayft.shared", "saved", "server_1"]


def test_what_only_looks_unfinished_stays(db: Any) -> None:
    Path("out.part").mkdir()
    for name in ("out.part/thesis", "out.jsonl.part", "a.backup.part", "b.backup.part"):
        Path(name).write_text("mine")
    before = contents()
    assert export(["out", "--address", db.serve()]) == 0
    db.export("out.jsonl")
    db.backup("a.backup")
    assert backup([Path("b.backup").absolute().as_uri(), "--address", db.serve()]) == 0
    assert before.items() <= contents().items()
    assert len(list(Path().glob("*.part"))) == 4


def test_what_takes_the_name_meanwhile_stays(db: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    def schema(_: ExportReader) -> list[str]:
        Path("data").rename("out")
        return []

    def rows(*given: Any, **named: Any) -> Iterator[bytes]:
        yield from cluster_rows(*given, **named)
        Path("a.backup").write_text("mine")

    monkeypatch.setattr(ExportReader, "schema", schema)
    monkeypatch.setattr(making, "cluster_rows", rows)
    with pytest.raises(FileExistsError):
        db.export("out")
    assert backup(["a.backup", "--address", db.serve()]) == 1
    assert sorted(os.listdir()) == ["a.backup", "out"] and os.listdir("out") == ["graph"]
    assert Path("a.backup").read_text() == "mine"


def test_a_pipe_and_the_working_directory_stay(db: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    project = Path("project").absolute()
    (project / "source").mkdir(parents=True)
    monkeypatch.chdir(project / "source")
    os.mkfifo("pipe")
    for target in ("pipe", str(project)):
        assert export([target, "--force", "--address", db.serve()]) == 1
    with pytest.raises(rayft.RayftError, match="a pipe"):
        db.backup("pipe")
    assert Path("pipe").is_fifo()


def test_a_mapping_replaces_only_a_mapping(db: Any, capsys: Any) -> None:
    for name in ("people.csv", "cities.csv"):
        Path(name).write_text("id,name\n1,x\n")
    before, arguments = contents(), ["cities.csv", "--address", db.serve()]
    assert import_files(["--save-mapping", "people.csv", *arguments]) == 1
    assert "is not a mapping" in capsys.readouterr().err and contents() == before
    for _ in range(2):
        assert import_files(["--save-mapping", "mapping.yaml", *arguments]) == 0
