"""The files that desktops and file systems leave in our folders stop nothing."""

import os
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

import rayft
from rayft.actors.base.stray_files import is_stray, own_names, remove_folder, remove_tree
from rayft.actors.database.gateway.connections import web_files
from rayft.actors.database.server.repair import erasure
from rayft.backup.locations import location_of
from rayft.transfer.export_files import replacing
from tests.support.strays import LASTING, litter

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture
def db() -> Iterator[rayft.Database]:
    with rayft.open() as opened:
        opened.query("CREATE (:Person {name: 'Ada'})")
        yield opened


def names_in(db: rayft.Database) -> list[str]:
    return [row[0] for row in db.query("MATCH (n) RETURN n.name ORDER BY n.name")]


@pytest.mark.parametrize("name", ["1.snapshot", "snapshots", "lock", ".git", "_SUCCESS", "Icon"])
def test_other_names_are_no_strays(name: str) -> None:
    assert not is_stray(name)


def test_a_start_and_an_erasure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(erasure, "PATIENCE_SECONDS", 30.0)
    root = tmp_path / "graph"
    (root / "server_1").mkdir(parents=True)
    litter(root)
    with rayft.open(root) as db:
        db.query("CREATE ({name: 'Ada'}), ({name: 'a-secret-name'})")
    litter(root)
    with rayft.open(root, read_only=True) as db:
        assert len(names_in(db)) == 2
    with rayft.open(root) as db:
        db.query("MATCH (n {name: 'a-secret-name'}) DELETE n")
        assert db.query("ERASE DELETED DATA").data() == []
        assert names_in(db) == ["Ada"]
    assert not any(b"a-secret-name" in p.read_bytes() for p in root.rglob("*") if p.is_file())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("lasting", [False, True])
@pytest.mark.parametrize("form", ["csv", "parquet"])
def test_an_export_and_its_import(
    db: rayft.Database, tmp_path: Path, form: str, lasting: bool
) -> None:
    (folder := tmp_path / "export").mkdir()
    litter(folder, lasting=lasting)
    db.export(folder, format=form)
    litter(folder, lasting=lasting)
    with pytest.raises(FileExistsError, match="exists already"):
        db.export(folder, format=form)
    db.query("MATCH (n:Person) REMOVE n:Person SET n:Author, n.name = 'Bo'")
    db.export(folder, format=form, replace=True)
    assert os.listdir(tmp_path) == ["export"]
    assert not [name for name in own_names(folder) if "Person" in name or "export" in name]
    assert all((folder / name).exists() == lasting for name in LASTING)
    litter(folder)
    with rayft.open() as other:
        assert "left out" not in str(other.import_files(folder))
        assert names_in(other) == ["Bo"]


def test_a_failed_export_leaves_a_volume_as_it_was(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "lost+found").mkdir()
    (tmp_path / "nodes-1.csv").write_text("old")
    rename = Path.rename

    def failing(source: Path, destination: Path) -> Path:
        if source.name == "nodes-2.csv":
            raise OSError("the disk has failed")
        return rename(source, destination)

    def export() -> None:
        with replacing(tmp_path, True) as new:
            new.mkdir()
            (new / "nodes-1.csv").write_text("new")
            (new / "nodes-2.csv").write_text("new")

    monkeypatch.setattr(Path, "rename", failing)
    with pytest.raises(OSError, match="has failed"):
        export()
    assert sorted(os.listdir(tmp_path)) == ["lost+found", "nodes-1.csv"]
    assert (tmp_path / "nodes-1.csv").read_text() == "old"


@pytest.mark.parametrize("pattern", ["*", r".*\.csv"])
def test_an_import_by_a_pattern(tmp_path: Path, pattern: str) -> None:
    (tmp_path / "people.csv").write_text("name\nAda\n")
    litter(tmp_path)
    with rayft.open() as db:
        db.import_files(nodes={"Person": f"{tmp_path}/{pattern}"})
        assert names_in(db) == ["Ada"]


def test_an_archive_that_a_mac_has_made(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "people.zip", "w") as archive:
        archive.writestr("__MACOSX/._people.csv", b"\xff")
        archive.writestr("people.csv", "Ada\n")
    with rayft.open(import_directory=tmp_path) as db:
        assert db.query("LOAD CSV FROM 'people.zip' AS row RETURN row").single()[0] == ["Ada"]


def test_a_backup_and_a_restore(db: rayft.Database, tmp_path: Path) -> None:
    file = tmp_path / "rayft-20260101T000000Z.backup"
    db.backup(file)
    litter(tmp_path)
    db.backup(file)
    for place in (str(tmp_path), f"file://{tmp_path}"):
        assert list(location_of(place).sizes()) == [file.name]
    with rayft.open() as other:
        other.restore(file, replace=True)
        assert names_in(other) == ["Ada"]


def test_the_files_of_the_web_page(tmp_path: Path) -> None:
    (tmp_path / "main.js").write_text("main()")
    litter(tmp_path)
    assert dict(web_files._files_below(tmp_path, "")) == {"main.js": "main()"}


def test_what_is_removed_with_a_folder(tmp_path: Path) -> None:
    for name in ("described/inner", "lasting/inner", "outside"):
        (tmp_path / name).mkdir(parents=True)
    litter(tmp_path / "described", lasting=False)
    litter(tmp_path / "outside", lasting=False)
    litter(tmp_path / "lasting")
    (tmp_path / "described" / "link").symlink_to(tmp_path / "outside")
    with pytest.raises(OSError, match="not empty"):
        remove_folder(tmp_path / "described")
    remove_tree(tmp_path / "described")
    remove_tree(tmp_path / "lasting")
    assert sorted(os.listdir(tmp_path)) == ["lasting", "outside"]
    assert (tmp_path / "outside" / ".DS_Store").exists()
    assert all((tmp_path / "lasting" / "inner" / name).exists() for name in LASTING)
