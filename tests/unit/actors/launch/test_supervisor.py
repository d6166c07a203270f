"""What a command tells of servers that have ended, and that it starts again."""

from dataclasses import replace
from itertools import chain, repeat
from pathlib import Path
from unittest.mock import MagicMock

import psutil
import pytest
import ray
from ray.exceptions import ActorDiedError, ActorUnavailableError, GetTimeoutError

from rayft.actors.base.errors import DirectoryRefused, DirectoryUnfit, RayftError
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.child import PROBE_SECONDS, Child
from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import plan_launch
from rayft.actors.launch.supervisor import Supervisor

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
    supervisor._replace(Child(plan.servers[0], Introduction(kind, 1, 1, None)))
    assert said == [told]


UNAVAILABLE = ActorUnavailableError("the connection broke", None)


@pytest.fixture
def watched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """A supervisor, its child with a paused process, its output, and the replacements it starts."""
    plan, said, started = plan_launch(parse([f"--durability_directory={tmp_path}/data"])), [], []
    supervisor = Supervisor(plan, {}, said.append, local=True)
    monkeypatch.setattr(supervisor, "_in_background", lambda work, *given: work(*given))
    monkeypatch.setattr(supervisor, "_new_gateway", started.append)
    with psutil.Popen(["sleep", "300"]) as process:
        process.suspend()
        child = Child(plan.servers[0], Introduction("gateway", 1, 1, MagicMock()), process)
        supervisor._gateways[1, 0] = child
        yield supervisor, child, said, started
        child.kill()


@pytest.mark.parametrize("at_last", [{}, ActorDiedError()], ids=["answers", "given up by Ray"])
def test_no_replacement_starts_beside_a_paused_process(watched, monkeypatch, at_last) -> None:
    supervisor, child, _, started = watched
    answers = chain([UNAVAILABLE, UNAVAILABLE, GetTimeoutError()], repeat(at_last))
    monkeypatch.setattr(ray, "get", MagicMock(side_effect=answers))
    supervisor._ended(child)
    is_kept = child.process.poll() is None
    assert is_kept == (child.watch is not None) == (at_last == {}) and len(started) == (not is_kept)


@pytest.mark.parametrize("silence", ["pending", "unavailable"])
def test_a_gateway_is_killed_after_ten_probes_in_a_row(watched, monkeypatch, silence) -> None:
    supervisor, child, said, _ = watched
    server = supervisor._servers[1] = MagicMock()
    tell, told = server.introduction.handle.gateway_silent.remote, []
    tell.side_effect = lambda name: told.append((probe, name))
    for probe, answers in enumerate([True] + [False] * 9 + [True] + [False] * 10, 1):
        has_ended = answers or silence == "unavailable"
        monkeypatch.setattr(ray, "wait", MagicMock(return_value=([1] * has_ended, [])))
        monkeypatch.setattr(ray, "get", MagicMock(side_effect=None if answers else UNAVAILABLE))
        assert not said
        supervisor._kill_stalled_gateways(100 * probe * PROBE_SECONDS)
    assert said == ["gateway 1 does not answer, and is ended"] and child.process.wait(60) < 0
    assert told == [(probe, "gateway 1") for probe in (*range(3, 11), *range(13, 21))]


def test_a_further_process_starts_after_the_first_one(watched, monkeypatch) -> None:
    supervisor, first, _, started = watched
    states = iter([{}, {}, {(1, 0): first}])
    monkeypatch.setattr(
        supervisor.stopping, "wait", lambda _: setattr(supervisor, "_gateways", next(states))
    )
    supervisor._try_to_make(started.append, replace(first.plan, process=1), 0.0)
    assert len(started) == 1 and supervisor._gateways


@pytest.mark.parametrize(("refusal", "tries"), [(DirectoryUnfit, 1), (DirectoryRefused, 2)])
def test_a_host_tries_an_unfit_directory_only_once(tmp_path, monkeypatch, refusal, tries) -> None:
    plan = plan_launch(parse([f"--durability_directory={tmp_path}/data"]))
    supervisor = Supervisor(replace(plan, mode="one"), {}, print, local=True)
    monkeypatch.setattr(supervisor.stopping, "wait", lambda _: supervisor.stopping.is_set())
    maker = MagicMock(side_effect=[refusal("why"), None])
    supervisor._try_to_make(maker, plan.servers[0], 0.0)
    assert (maker.call_count, bool(supervisor.unfit_reason)) == (tries, tries == 1)


def test_members_without_an_address_are_where_the_file_says(tmp_path: Path) -> None:
    """In the log of a new cluster, members have no addresses until the leader has recorded them."""
    file = tmp_path / "coordination.json"
    file.write_text('[[1, "10.0.0.1", 7001], [2, "10.0.0.2", 7001], [3, "10.0.0.3", 7001]]')
    flags = [f"--coordination_config_file={file}", f"--raft_config_file={ROOT}/raft.json"]
    plan = plan_launch(parse([*flags, "--server_id=1", f"--durability_directory={tmp_path}/data"]))
    supervisor = Supervisor(plan, {}, print, local=True)
    members = [(1, "VOTER", ""), (2, "VOTER", "10.0.0.9:7001"), (4, "VOTER", "")]
    status = {"server_id": 1, "connected": [2], "members": members, "wanted": {5: "10.0.0.5:7001"}}
    supervisor._record_members(status)
    assert supervisor._misses_members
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
