"""A single server whose log is damaged: it loses nothing, or says so and names the way on."""

import json

import pytest

import rayft
from rayft.actors.database.storage.wal import WriteAheadLog
from rayft.cli.recovery_command import recover
from tests.support.live_directory import copy_live_directory

pytestmark = pytest.mark.extended(needs="whole servers")


def flip(root, needle, distance=0):
    (path,) = (one for one in root.rglob("*.wal") if needle in one.read_bytes())
    data = bytearray(path.read_bytes())
    data[data.index(needle) + distance] ^= 1
    path.write_bytes(data)


def test_damage_before_the_checkpoint_stops_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(WriteAheadLog, "compact", lambda *_: None)  # as a cluster keeps old entries
    with rayft.open(tmp_path / "open") as db:
        db.query("CREATE ({text: 'needle'})")
        db.query("FREE MEMORY")  # which takes a checkpoint
        db.query("CREATE ({text: 'other'})")
    flip(tmp_path / "open", b"needle")
    for _ in range(2):
        with rayft.open(tmp_path / "open") as db:
            assert db.query("MATCH (n) RETURN count(n)").single()[0] == 2


def test_a_damaged_last_write_of_zeros_is_named(tmp_path):
    with rayft.open(tmp_path / "open") as db:
        db.query("CREATE (:Earlier)")
        db.query("CREATE ({data: $data})", data=b"needle" + bytes(3_000))
        copy_live_directory(tmp_path / "open", tmp_path / "killed")
    flip(tmp_path / "killed", b"needle", 1_000)
    with pytest.raises(rayft.RayftError, match=r"damaged at byte.*rayft recover"):
        rayft.open(tmp_path / "killed")
    own = tmp_path / "killed" / "server_1"
    cluster_id = json.loads((own / "identity.json").read_text())["cluster_id"]
    assert recover([str(own), "--yes-lose-data", cluster_id]) == 0
    with rayft.open(tmp_path / "killed") as db:
        assert db.query("MATCH (n) RETURN labels(n)").single()[0] == ["Earlier"]
