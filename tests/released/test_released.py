"""What released versions wrote can be read, and what they are sent names only what they have.

``COMMIT/`` holds pickles (``samples.py``), a server's data directory and a backup, each written by
the version of that commit. Never change them.
"""

from __future__ import annotations

import base64
import io
import json
import pickle
import shutil
import sys
from pathlib import Path
from typing import Any

import cloudpickle
import pytest

import rayft
from rayft.actors.execution.user_code import read_registration
from rayft.actors.state_machine.recovery import Recovery
from rayft.actors.state_machine.replica import Replica, load_root
from rayft.actors.storage.backup_file import load_backup
from rayft.actors.storage.disk import FileDisk
from rayft.actors.storage.snapshots import SnapshotStore
from rayft.graph.storage.digest import digest
from tests.released.samples import samples

HERE = Path(__file__).parent
RELEASES = [path.parent.name for path in HERE.glob("*/pickles.json")]

# What ``import rayft`` has given since the first release.
PUBLIC = {"ConfigurationError", "Database", "Node", "Path", "QueryError", "RayftError", "Record"}
PUBLIC |= {"Relationship", "Result", "Transaction", "connect"}

pytestmark = pytest.mark.parametrize("release", RELEASES)


class Names(pickle.Unpickler):
    """Notes the classes and functions that a pickle names."""

    def __init__(self, data: bytes) -> None:
        super().__init__(io.BytesIO(data))
        self.found: set[tuple[str, str]] = set()

    def find_class(self, module: str, name: str) -> Any:
        self.found.add((module, name))
        return super().find_class(module, name)


def names(data: bytes) -> set[tuple[str, str]]:
    reader = Names(data)
    reader.load()
    return {(module, name) for module, name in reader.found if _is_ours(module)}


def _is_ours(module: str) -> bool:
    return module.partition(".")[0] in ("actors", "graph", "bolt", "rayft")


def pickles(release: str) -> dict[str, bytes]:
    texts: dict[str, str] = json.loads((HERE / release / "pickles.json").read_text())
    return {name: base64.b85decode(text) for name, text in texts.items()}


def test_python_objects_of_a_release_are_read(release: str) -> None:
    expected = samples()
    recorded = pickles(release)
    assert recorded.keys() == expected.keys()
    for name, data in recorded.items():
        # Written anew, both give the same bytes: every field is where it was.
        assert cloudpickle.dumps(pickle.loads(data)) == _settled(expected[name]), name


def _settled(sample: Any) -> bytes:
    """Its pickle, without what depends on which equal strings were one object when it was made."""
    return cloudpickle.dumps(pickle.loads(cloudpickle.dumps(sample)))


def test_a_release_reads_the_names_in_our_python_objects(release: str) -> None:
    known = set().union(*map(names, pickles(release).values()))
    known.add(("graph.values", "NumberVector"))  # it has that name there, too
    known |= {("rayft", name) for name in PUBLIC}
    for name, sample in samples().items():
        sent = cloudpickle.dumps(sample)
        assert names(sent) <= known, name
        assert names(sent), name


def test_a_program_catches_the_error_of_its_own_task(release: str) -> None:
    error = rayft.QueryError("Neo.ClientError.X", "text", "not done")
    copy = pickle.loads(cloudpickle.dumps(error))
    assert (copy.code, str(copy), copy.outcome) == (error.code, "text", "not done")


def test_the_data_of_a_release_opens_whole(release: str, tmp_path: Path) -> None:
    """Log, snapshot, users and functions; the backup was made when all was written."""
    shutil.copytree(HERE / release / "server_1", tmp_path / "server_1")
    recovery = Recovery(tmp_path / "server_1", 1)
    recovery.run("now")  # a snapshot of all that is there
    recovery.close()
    snapshots = SnapshotStore(FileDisk(tmp_path / "server_1"))
    newest = snapshots.newest()
    assert newest is not None
    meta, stream = snapshots.load(newest)
    replica = Replica()
    replica.restore(meta, load_root(stream))
    backup = load_backup([(HERE / release / "graph.backup").read_bytes()])
    assert digest(replica.view()) == digest(backup)
    assert [user.name for user in replica.users.all()] == ["ada"]
    kind = read_registration(replica.functions["released.kind"])
    assert (kind.python, kind.inputs) == ("3.11", (("value", "any"),))
    if sys.version_info[:2] == (3, 11):  # bytecode differs between versions
        assert kind.load()(rayft.Node(1, (), {})) == ("Node", True)
