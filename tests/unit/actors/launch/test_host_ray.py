"""Which Ray cluster a starting host joins, and what it says about that."""

import json
import threading
from pathlib import Path

import pytest

from rayft.actors.base.config import ConfigurationError, Member, parse_coordination
from rayft.actors.base.errors import RayftError
from rayft.actors.base.host_report import hosts_apart
from rayft.actors.database.hosts.hint_files import remember_members
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch import host_ray, ray_node
from rayft.actors.launch.head_choice import other_hosts
from rayft.actors.launch.head_probe import HeadAnswer, NoHead, obstacle, own_versions
from rayft.actors.launch.head_tables import HeadTables
from rayft.actors.launch.host_ray import HostRay
from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import LaunchPlan, plan_launch
from rayft.cli.deployment.launcher_file import cluster_yaml

GOOD = HeadAnswer("ours", own_versions())
OLDER = HeadAnswer("older", "Ray 2.0 with Python 3.0")


def listing(*ids: int) -> str:
    return json.dumps([[number, f"10.0.0.{number}", 7001] for number in ids])


def plan_of_third(root: Path, ids: tuple[int, ...], *, is_member: bool = True) -> LaunchPlan:
    if is_member:
        directory = DataDirectory.open(root / "server_3", 3, durable=False)
        directory.join("c" * 32)
        directory.close()
    (root / "c.json").write_text(listing(*ids))
    flags = [f"--coordination_config_file={root}/c.json", f"--durability_directory={root}"]
    return plan_launch(parse(["--server_id=3", *flags]))


@pytest.fixture(autouse=True)
def heads(monkeypatch: pytest.MonkeyPatch) -> dict[int, HeadAnswer | NoHead]:
    """The answers of the hosts that run, by server id. Nothing uses the network."""
    answers: dict[int, HeadAnswer | NoHead] = {}
    monkeypatch.setattr(ray_node, "_own_addresses", {})
    monkeypatch.setattr(
        HostRay,
        "_statuses",
        lambda _, members: ({"host": {}} for one in members if one.server_id in answers),
    )
    monkeypatch.setattr(
        host_ray, "probe_head", lambda host, _: answers.get(int(host[-1]), NoHead.SILENT)
    )
    return answers


@pytest.mark.parametrize(
    ("answers", "head", "reason"),
    [
        ({1: GOOD, 2: GOOD}, 1, ""),
        ({1: OLDER, 2: GOOD}, 2, "server 1's host has Ray 2.0 with Python 3.0, and this host Ray"),
        ({2: GOOD}, 2, "server 1's host does not answer"),
        ({2: NoHead.SILENT, 4: GOOD}, 3, "server 2's host does not answer as Ray's head"),
        ({1: NoHead.TOKEN}, 3, "refuses this host's token"),
        ({1: NoHead.HANDSHAKE}, 3, "TLS"),
    ],
)
def test_a_host_decides_at_once_while_another_runs(tmp_path, heads, answers, head, reason) -> None:
    heads |= answers
    said: list[str] = []
    host = HostRay(plan_of_third(tmp_path, (1, 2, 3, 4)), threading.Event(), said.append)
    assert host.choose(is_restart=False)
    assert host._head_address == f"10.0.0.{head}"
    assert reason in host.facts()["ray_apart"]
    assert not any(line.startswith("waiting") for line in said)


def test_a_host_waits_for_the_head_while_all_are_booting(tmp_path, heads, monkeypatch) -> None:
    monkeypatch.setattr(host_ray, "POLL_SECONDS", 0)
    plan = plan_of_third(tmp_path, (1, 2, 3))
    host = HostRay(plan, threading.Event(), lambda _waiting: heads.update({1: GOOD}))
    assert host.choose(is_restart=False) and host.head is not None

    # In Kubernetes, names stay and addresses change. Ray looks a name up once.
    monkeypatch.setattr(ray_node, "address_of", lambda _: "10.0.0.9")
    heads[9] = heads.pop(1)
    assert host.head.look() and "does not answer" in host.facts()["ray_head_lost"]


def test_a_failed_start_is_repeated_once_with_a_new_ray(tmp_path, heads) -> None:
    heads[1] = GOOD
    (tmp_path / "ray_3").mkdir()
    host = HostRay(plan_of_third(tmp_path, (1, 2, 3)), threading.Event(), print)
    assert host.choose(is_restart=True, failure="it has failed")
    assert host.head is None and not host.has_alternative and not (tmp_path / "ray_3").exists()


def test_a_new_host_is_told_to_copy_the_token(tmp_path, heads) -> None:
    heads[1] = NoHead.TOKEN
    host = HostRay(plan_of_third(tmp_path, (1, 2, 3), is_member=False), threading.Event(), print)
    with pytest.raises(RayftError, match=r"Copy ~/\.ray/auth_token"):
        host.choose(is_restart=False)


@pytest.mark.parametrize("ids", [(2, 3, 4), (1, 3, 4), (3,), (4, 5, 6)])
def test_only_a_member_starts_with_any_ids_in_its_file(tmp_path, ids) -> None:
    with pytest.raises(ConfigurationError, match="add --join"):
        plan_of_third(tmp_path, ids, is_member=False)
    remember_members(tmp_path / "server_3", {3: "10.0.0.3:7001"})
    (server,) = plan_of_third(tmp_path, ids).servers
    assert server.joins and server.member == Member(3, "10.0.0.3", 7001)
    assert cluster_yaml(parse_coordination(listing(*ids), gaps=True)).count("--join") == 2


def test_a_replaced_server_at_the_same_address_is_no_candidate() -> None:
    listed = [Member(1, "a", 1), Member(2, "b", 1), Member(3, "c", 1)]
    new = Member(4, "a", 1)
    assert other_hosts(listed[1], listed, [Member(3, "former", 1), new]) == [listed[2], new]
    assert other_hosts(new, listed, []) == listed[1:]


def test_a_head_that_has_forgotten_a_node_is_of_no_use_to_it() -> None:
    assert not obstacle(HeadAnswer("", "same", frozenset({"node"})), "same", "node")
    assert "does not know this host" in obstacle(HeadAnswer("", "same"), "same", "node")


@pytest.mark.parametrize(
    ("settings", "report", "resumes"),
    [
        ("same", {"ray_cluster": "ours", "newest_actor": "known"}, True),
        ("same", {"ray_cluster": "ours", "newest_actor": "newer"}, False),
        ("same", {"ray_cluster": "other", "newest_actor": "newer"}, True),
        ("same", {}, True),  # a server of 0.9.0
        ("changed", {}, False),
    ],
)
def test_which_tables_a_head_resumes(tmp_path, settings, report, resumes) -> None:
    assert HeadTables(tmp_path, settings).may_resume([report])  # those of 0.9.0 have no record
    HeadTables(tmp_path, "same").record("ours", 40000, ["known"])
    assert HeadTables(tmp_path, settings).may_resume([report]) is resumes


def test_who_is_apart() -> None:
    common = {"ray_cluster": "a", "ray_apart": "a removed server's host does not answer"}
    reports = {2: {"ray_cluster": "b", "ray_head_lost": "lost"}, 3: common, 4: common}
    reports[5] = {"ray_cluster": "c", "ray_apart": "versions differ"}
    assert hosts_apart(reports) == {2: "lost", 5: "as of its start, versions differ"}
