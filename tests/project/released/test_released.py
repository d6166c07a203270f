"""What released versions wrote can be read, and the last one can read what it is sent.

``COMMIT/`` holds a server's data directory and a backup (``record.py``), each written by the
version of that commit. The last release also has pickles (``samples.py``). Never change them.
"""

import base64
import json
import pickle
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import cloudpickle
import pytest
from packaging.version import Version

import rayft
from rayft.actors.database.execution.engine_factory import GraphReader
from rayft.actors.database.execution.user_code import FunctionUnavailable, read_registration
from rayft.actors.database.state_machine.recovery import Recovery
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.backup_file import load_backup
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.platform.pickled_names import loads
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from tests.project.released.samples import samples
from tests.system.cluster.running import eventually

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
RELEASES = [path.parent.name for path in HERE.glob("*/graph.backup")]
(PICKLES,) = HERE.glob("*/pickles.json")

# What the database's processes exchange. Programs make the other samples.
BETWEEN_SERVERS = ("Introduction", "RemoteActor", "ServerSettings", "BoltSettings")

each_release = pytest.mark.parametrize("release", RELEASES)


def program(text: str, directory: Path, data: Any = None) -> Any:
    """The ``result`` of a new process that is given ``data``, and starts in a directory."""
    frame = "import pickle, sys, rayft\ndata = pickle.load(sys.stdin.buffer)\n{}\n"
    frame += "sys.stdout.buffer.write(pickle.dumps(result))"
    done = subprocess.run(
        [sys.executable, "-c", frame.format(text)],
        input=pickle.dumps(data),
        cwd=directory,
        capture_output=True,
        timeout=120,
    )
    assert done.returncode == 0, done.stderr.decode()
    return pickle.loads(done.stdout)


def pickles() -> dict[str, bytes]:
    return {name: base64.b85decode(text) for name, text in json.loads(PICKLES.read_text()).items()}


def _settled(sample: Any) -> bytes:
    """Its pickle, without what depends on which equal strings were one object when it was made."""
    return cloudpickle.dumps(pickle.loads(cloudpickle.dumps(sample)))


def test_servers_read_what_the_last_release_sends() -> None:
    """Written anew, both give the same bytes: every field is where it was."""
    for name in BETWEEN_SERVERS:
        assert _settled(pickle.loads(pickles()[name])) == _settled(samples()[name]), name


def test_a_stored_function_loads_what_it_names_in_the_last_release() -> None:
    for name, data in pickles().items():
        assert _settled(loads(data)) == _settled(samples()[name]), name


@pytest.mark.parametrize("name", ["Record", "BackupHead", "values", "classes"])
def test_a_program_loads_what_it_saved_with_the_last_release(name: str) -> None:
    assert _settled(pickle.loads(pickles()[name])) == _settled(samples()[name])


OWN_PACKAGES = """
import importlib.util
import rayft.actors.database.server.server_actor, rayft.actors.database.gateway.gateway_actor
import rayft.actors.database.rpc.bridge
rayft.connect
assert not {"actors", "graph", "bolt"} & set(sys.modules)
import actors, graph
result = actors.OWNER, graph.OWNER, importlib.util.find_spec("graph.values")
"""


def test_the_users_packages_stay_the_users(tmp_path: Path) -> None:
    for name in ("actors", "graph"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text("OWNER = 'user'")
    assert program(OWN_PACKAGES, tmp_path) == ("user", "user", None)


def test_a_stored_function_finds_old_names_beside_packages_of_the_user(tmp_path: Path) -> None:
    for name in ("actors", "graph"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('a file of the user was run')")
    names = {
        "actors.handle Database": rayft.Database,
        "actors.handle_result Record": rayft.Record,
        "actors.library GraphReader": GraphReader,
        "graph.values Node": rayft.Node,
        "rayft.actors.tools.client.handle Database": rayft.Database,
        "rayft.actors.errors RayftError": rayft.RayftError,
        "rayft.actors.execution.engine_factory GraphReader": GraphReader,
    }
    stored = ["c{}\n{}\n.".format(*name.split()).encode() for name in names]
    text = "from rayft.actors.platform.pickled_names import loads\nresult = [*map(loads, data)]"
    assert program(text, tmp_path, stored) == list(names.values())


def test_the_version_is_above_those_of_all_releases() -> None:
    """Otherwise ``pip install`` keeps the old code, and SHOW SERVERS cannot tell them apart."""
    changelog = (ROOT / "CHANGELOG.md").read_text("utf-8")
    page = (ROOT / "docs/reference/old-data.md").read_text("utf-8")
    released = re.findall(r"^\| ([\d.]+) \| (\w+) \| \d+ \|$", page, re.MULTILINE)
    assert sorted(commit for _, commit in released) == sorted(RELEASES)
    ours = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["version"]
    assert all(Version(ours) > Version(version) for version, _ in released)
    assert f"This will be {ours}." in changelog


def test_a_program_catches_the_error_of_its_own_task() -> None:
    error = rayft.QueryError("Neo.ClientError.X", "text", "not done")
    copy = pickle.loads(cloudpickle.dumps(error))
    assert (copy.code, str(copy), copy.outcome) == (error.code, "text", "not done")


@each_release
def test_the_data_of_a_release_opens_whole(release: str, tmp_path: Path) -> None:
    """Log, snapshot, users and functions; the backup was made when all was written."""
    shutil.copytree(HERE / release / "server_1", tmp_path / "server_1")
    recovery = Recovery(tmp_path / "server_1", 1)
    recovery.run("now")  # a snapshot of all that is there
    recovery.close()
    snapshots = SnapshotStore(FileDisk(tmp_path / "server_1"))
    newest = snapshots.newest()
    assert newest is not None
    replica = Replica()
    replica.restore(*snapshots.read(newest))
    backup = load_backup([(HERE / release / "graph.backup").read_bytes()])
    # An image gives each date-time its offset when it is read, as the replay of a log does.
    opened, saved = (read_snapshot(write_snapshot(r)) for r in (replica.database.view(), backup))
    assert digest(opened) == digest(saved)
    assert [user.name for user in replica.users.all()] == ["ada"]
    kind = read_registration(replica.functions["released.kind"])
    assert kind.inputs == (("value", "any"),)
    if kind.python == "3.11":
        with pytest.raises(FunctionUnavailable, match="register it again"):
            kind.load()
    else:
        assert kind.load()(1) == ("int", False)


@pytest.mark.parametrize("source", ["directory", "backup"])
@pytest.mark.parametrize("release", [path.parent.name for path in HERE.glob("*/triggers.tar.xz")])
def test_runs_that_waited_in_a_release_happen_once(release, source, tmp_path) -> None:
    """The orders also have nested values, an index on a part of them, and a time to live."""
    shutil.unpack_archive(HERE / release / "triggers.tar.xz", tmp_path / "old")
    with rayft.open(tmp_path / "old" if source == "directory" else None) as db:
        if source == "backup":
            db.query("CREATE DATABASE shop")
            db.use("shop").restore(tmp_path / "old/shop.backup")
        db.query("ALTER DATABASE shop REMOVE OPTION memoryLimit")
        shop = db.use("shop")
        eventually(
            lambda: not any(row["backlog"] for row in shop.query("SHOW TRIGGERS")), "no run waits"
        )
        audits = shop.query("MATCH (a:Audit) RETURN a.order ORDER BY a.order")
        assert [row[0] for row in audits] == [0, 1, 2, 3]
        orders = (
            "MATCH (o:Order) WHERE o.to.city = 'Split' RETURN o.to.lines, o.stamped ORDER BY o.id"
        )
        assert [list(row) for row in shop.query(orders)] == [[["Riva", n], True] for n in range(4)]
        assert "IndexSeek" in str(shop.query(f"EXPLAIN {orders}").consume()["plan"])


@pytest.mark.parametrize("source", ["directory", "backup"])
@pytest.mark.parametrize("release", [path.parent.name for path in HERE.glob("*/typed.tar.xz")])
def test_graph_types_packs_and_embeddings_of_a_release(release, source, tmp_path) -> None:
    shutil.unpack_archive(HERE / release / "typed.tar.xz", tmp_path / "old")
    with rayft.open(tmp_path / "old" if source == "directory" else None) as db:
        if source == "backup":
            db.restore(tmp_path / "old/typed.backup")
        else:
            rules = db.query("SHOW ROLE sales PRIVILEGES AS COMMANDS")
            assert any("IN roles()" in row[0] for row in rules)
        found = db.query("MATCH (d:Doc) RETURN d.id, d.plot ORDER BY d.id")
        expected = [[i, [i / 4 + k for k in range(64)]] for i in range(0, 20000, 100)]
        assert [list(row) for row in found] == expected
        for refused in ("CREATE (:Doc {id: 1})", "CREATE (:Undeclared)"):
            with pytest.raises(rayft.QueryError, match=r"Doc|Undeclared"):
                db.query(refused)
