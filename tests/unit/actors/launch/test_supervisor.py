"""What a command tells of servers that have ended, and that it starts again."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import MagicMock

import pytest
import ray
from ray.exceptions import GetTimeoutError

from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.options import parse, plan_launch
from rayft.actors.launch.supervisor import Supervisor, _Child

ROOT = Path(__file__).parents[4]


@pytest.mark.parametrize(
    ("kind", "noted", "told"),
    [
        ("server", "it becomes a witness", "server 1 restarts: it becomes a witness"),
        ("server", "", "server 1 has died; starting it again"),
        ("gateway", "it becomes a witness", "gateway 1 has died; starting it again"),
    ],
)
def test_why_it_starts_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str, noted: str, told: str
) -> None:
    plan = plan_launch(parse([f"--durability_directory={tmp_path}/data"]))
    directory = DataDirectory.open(plan.servers[0].directory, 1)
    if noted:
        directory.note_restart(noted)
    directory.close()
    said: list[str] = []
    supervisor = Supervisor(plan, {}, said.append, local=True)
    monkeypatch.setattr(supervisor, "_in_background", lambda *_: None)
    supervisor._replace(_Child(plan.servers[0], Introduction(kind, 1, 1, None), None, 0.0))
    assert said == [told]


def test_members_without_an_address_are_where_the_file_says(tmp_path: Path) -> None:
    """In the log of a new cluster, members have no addresses until the leader has recorded them."""
    file = tmp_path / "coordination.json"
    file.write_text('[[1, "10.0.0.1", 7001], [2, "10.0.0.2", 7001], [3, "10.0.0.3", 7001]]')
    flags = [f"--coordination_config_file={file}", f"--raft_config_file={ROOT}/raft.json"]
    plan = plan_launch(parse([*flags, "--server_id=1", f"--durability_directory={tmp_path}/data"]))
    supervisor = Supervisor(plan, {}, print, local=True)
    members = [(1, "VOTER", ""), (2, "VOTER", "10.0.0.9:7001"), (4, "VOTER", "")]
    supervisor._note_members({"members": members, "wanted": {5: "10.0.0.5:7001"}})
    assert supervisor._places == {1: "10.0.0.1:7001", 2: "10.0.0.9:7001", 5: "10.0.0.5:7001"}


@pytest.mark.parametrize(
    ("placed_seconds", "open_seconds", "told"),
    [(1, 900, "refused to start. It has read"), (900, 1, "could not be"), (1, 9e3, "could not be")],
)
def test_a_server_has_long_to_open_its_directory_but_not_to_be_placed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, placed_seconds, open_seconds, told
) -> None:
    def get(call, timeout):
        seconds, answer = call
        if seconds > timeout:
            raise GetTimeoutError
        return answer

    remote = MagicMock()
    handle = remote()(object).options().remote()
    handle.describe.remote.return_value = placed_seconds, None
    handle.start.remote.return_value = open_seconds, {"refused": "It has read all."}
    for name, stand_in in {"remote": remote, "get": get, "kill": MagicMock()}.items():
        monkeypatch.setattr(ray, name, stand_in)
    plan = plan_launch(parse([f"--durability_directory={tmp_path}/data"]))
    supervisor = Supervisor(plan, {1: "ab" * 28}, print, local=True)
    with pytest.raises(RayftError, match=told):
        supervisor._new_server(plan.servers[0])
    ray.kill.assert_called_once_with(handle)
