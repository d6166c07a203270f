"""``rayft.open(read_only=True)`` shows all that was committed, and changes no file."""

import os
import pickle
import shutil
from pathlib import Path

import neo4j
import pytest

import rayft
from rayft.actors.database.storage.backup_file import load_backup
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from tests.support.live_directory import copy_live_directory

pytestmark = pytest.mark.extended(needs="whole servers")

RELEASED = Path(__file__).parents[4] / "project/released"


def files(root):
    return {
        path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
        for path in [root, *root.rglob("*")]
    }


def count(db):
    return db.query("MATCH (n) RETURN count(n)").single()[0]


@pytest.fixture(scope="module")
def killed(tmp_path_factory):
    """What a kill leaves: a checkpoint, entries after it, a torn frame and a temporary file."""
    live, root = tmp_path_factory.mktemp("live"), tmp_path_factory.mktemp("killed") / "graph"
    with rayft.open(live) as db:
        db.query("CREATE (:Doc {v: [1.0, 0.0]})-[:R]->(:Doc {v: [0.0, 1.0]})")
        db.query("CREATE VECTOR INDEX vectors FOR (d:Doc) ON d.v")
        db.query("ERASE DELETED DATA")  # it takes a checkpoint
        db.query("CREATE DATABASE other")
        db.query("CREATE (:Late)")
        copy_live_directory(live, root)
    assert list(root.rglob("*.snapshot"))
    with max(root.rglob("*.wal")).open("ab") as log:
        log.write(b"RFT1")
    (root / "server_1/snapshots/left.tmp").touch()
    return root


def test_it_reads_everything_and_changes_nothing(killed, tmp_path):
    before = files(killed)
    with rayft.open(killed, read_only=True) as db:
        assert (count(db), count(db.use("other")), db.execute_write(count)) == (3, 0, 3)
        assert db.query("CALL db.index.vector.queryNodes('vectors', 1, [1.0, 0.1])").single()
        db.query("CALL gds.graph.project('g', '*', '*')")
        assert db.query("CALL gds.wcc.stats('g') YIELD componentCount").single()[0] == 2
        assert db.backup(tmp_path / "backup")
        for shown in ("USERS", "DATABASES", "SERVERS", "STORAGE INFO", "INDEXES", "BRANCHES"):
            db.query(f"SHOW {shown}").consume()
        db.query("FREE MEMORY").consume()
        with pickle.loads(pickle.dumps(db)) as copy:
            assert count(copy) == 3
    assert files(killed) == before


def test_it_refuses_all_changes(killed, tmp_path):
    statements = [
        "CREATE ()",
        "MATCH (n) CALL (n) { DETACH DELETE n } IN TRANSACTIONS",
        "CALL apoc.create.node(['A'], {})",
        "CALL apoc.periodic.iterate('RETURN 1 AS x', 'CREATE ()', {})",
        "CREATE INDEX FOR (n:Doc) ON n.x",
        "CREATE TRIGGER t AFTER COMMIT EXECUTE CREATE ()",
        "CREATE DATABASE sales",
        "DROP DATABASE other",
        "CREATE BRANCH trial FROM neo4j",
        "CREATE ROLE auditor",
        "ERASE DELETED DATA",
    ]
    with rayft.open(killed, read_only=True) as db:
        db.backup(tmp_path / "backup")
        calls = [lambda text=text: db.query(text) for text in statements]
        calls += [lambda: db.execute_write(lambda tx: tx.query("CREATE ()"))]
        calls += [lambda: db.restore(tmp_path / "backup", replace=True)]
        for call in calls:
            with pytest.raises(rayft.QueryError, match="read_only=True"):
                call()
        with (
            neo4j.GraphDatabase.driver(db.serve()) as driver,
            pytest.raises(neo4j.exceptions.ClientError, match="not allowed"),
        ):
            driver.execute_query("CREATE ()")
        assert count(db) == 3


def test_readers_and_writers_keep_each_other_out(tmp_path):
    rayft.open(tmp_path).close()
    writer = DataDirectory.lock(tmp_path / "server_1")
    with pytest.raises(rayft.RayftError, match=r"in use.*does not share it"):
        rayft.open(tmp_path, read_only=True)
    os.close(writer)
    with rayft.open(tmp_path, read_only=True):
        with pytest.raises(rayft.ConfigurationError, match="read_only=True"):
            rayft.open(tmp_path)
        with pytest.raises(rayft.RayftError, match="in use"):
            DataDirectory.lock(tmp_path / "server_1")


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ({"directory": "missing", "read_only": True}, "holds no database"),
        ({"directory": "missing", "read_only": True, "shared": True}, "holds no database"),
        ({"directory": "missing", "read_only": True, "background": True}, "holds no database"),
        ({"directory": "missing", "idle_timeout": 1}, "add background=True"),
        ({"directory": "missing", "idle_timeout": 0, "background": True}, "positive number"),
        ({"background": True}, "needs a directory"),
        ({"read_only": True}, "needs a directory"),
        ({"shared": True}, "needs a directory"),
    ],
)
def test_wrong_arguments_make_nothing(tmp_path, monkeypatch, arguments, words):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(rayft.RayftError, match=words):
        rayft.open(**arguments)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("release", [path.parent.name for path in RELEASED.glob("*/server_1")])
def test_the_directory_of_a_release_is_read_whole(release, tmp_path):
    shutil.copytree(RELEASED / release / "server_1", tmp_path / "old/server_1")
    before = files(tmp_path / "old")
    with rayft.open(tmp_path / "old", read_only=True) as db:
        found = db._pool._database.server.assembly.replica.database.view()
        saved = load_backup([(RELEASED / release / "graph.backup").read_bytes()])
        # An image gives each date-time its offset when it is read, as the replay of a log does.
        found = read_snapshot(write_snapshot(found))
        saved = read_snapshot(write_snapshot(saved))
        assert digest(found) == digest(saved) and count(db)
    assert files(tmp_path / "old") == before


def test_a_server_that_has_had_peers_is_refused(tmp_path):
    shutil.copytree(RELEASED / "4560a8f/server_1", tmp_path / "server_1")
    directory = DataDirectory.open(tmp_path / "server_1", 1)
    directory.remember_peer(2, "0" * 16)
    directory.close()
    with pytest.raises(rayft.RayftError, match="belongs to a cluster"):
        rayft.open(tmp_path, read_only=True)
