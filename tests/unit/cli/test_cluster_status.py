"""``rayft status``: what a cluster can still lose, and which server may be stopped."""

import json
import time
from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest
from bolt_cluster import BoltCluster

from rayft.actors.base.formats import installed_version
from rayft.cli import administration_commands
from rayft.cli.cluster_status import json_of_groups, status_of, together

pytestmark = pytest.mark.extended(needs="whole servers")

MEMORY = [[1, "memory_usage", 300 * 2**20], [1, "disk_usage", 2**20], [2, "vertex_count", 5]]


def row(server_id: int, role: str = "follower", **changes: Any) -> dict[str, Any]:
    fields = {"health": "up", "lag": 0, "note": "", "bolt_address": "10.0.0.1:7687"}
    notes = [{"kind": "problem", "text": changes["note"]}] if changes.get("note") else []
    return {"id": server_id, "role": role, "notes": notes, **fields, **changes}


DOWN = {"health": "down", "lag": None}


@pytest.mark.parametrize(
    ("servers", "can_lose", "may_be_stopped", "problems"),
    [
        ([row(1, "leader"), row(2), row(3)], 1, [1, 2, 3], []),
        ([row(1, "leader"), row(2), row(3, **DOWN)], 0, [3], ["server 3 is down"]),
        (
            [row(1, "leader"), row(2), row(3, lag=90_000)],
            0,
            [3],
            ["server 3 is 90,000 log entries behind"],
        ),
        ([row(1), row(2, **DOWN), row(3, **DOWN)], 0, [], ["no server leads", "server 2 is down"]),
        ([row(1, "leader"), *map(row, (2, 3, 4, 5))], 2, [1, 2, 3, 4, 5], []),
        ([row(1, "leader"), row(2), row(3), row(4, "learner")], 1, [1, 2, 3, 4], []),
        ([row(1, "leader"), row(2, "learner")], 0, [2], []),
        ([row(1, "leader"), row(2), row(3, "witness")], 1, [1, 2, 3], []),
        ([row(1, "leader"), row(2, **DOWN), row(3, "witness")], 0, [2], ["server 2 is down"]),
        ([row(1), row(2, **DOWN), row(3, "witness")], 0, [], ["no server leads"]),
        ([row(1, "leader"), row(2), row(3), row(4, "removed", **DOWN)], 1, [1, 2, 3, 4], []),
        (
            [row(1, "leader", notes=[{"kind": "authentication", "text": "a; b"}]), row(2), row(3)],
            1,
            [1, 2, 3],
            [],
        ),
        (
            [row(1, "leader"), row(2), row(3, note="its disk is nearly full")],
            1,
            [1, 2, 3],
            ["server 3: its disk is nearly full"],
        ),
    ],
)
def test_status(
    servers: list[dict[str, Any]], can_lose: int, may_be_stopped: list[int], problems: list[str]
) -> None:
    status = status_of(servers, MEMORY)
    assert status.can_lose == can_lose
    assert [server.id for server in status.servers if server.may_be_stopped] == may_be_stopped
    assert list(status.problems[: len(problems) or None]) == problems
    assert (status.servers[0].memory_mib, status.servers[0].disk_mib) == (300, 1)
    assert status.servers[1].memory_mib is None


@pytest.mark.parametrize(
    ("servers", "summary"),
    [
        (
            [row(1, "leader"), row(2), row(3)],
            "Server 1 leads (term 7). All servers are up to date. You may stop one server now, "
            "whichever you choose.",
        ),
        (
            [row(1, "leader"), row(2), row(3, **DOWN)],
            "Server 1 leads (term 7). Server 3 is down. If a server that is up to date stops, "
            "nothing can be written.",
        ),
        (
            [row(1, "leader"), row(2, lag=5_000), row(3, lag=90_000), row(4), row(5)],
            "Server 1 leads (term 7). Servers 2 and 3 are behind. If a server that is up to "
            "date stops, nothing can be written.",
        ),
        (
            [row(1), row(2, **DOWN), row(3, **DOWN)],
            "No server leads: nothing can be written now. Of the cluster's 3 servers, 2 must work "
            "together; 1 answers.",
        ),
    ],
)
def test_the_summary_is_in_words(servers: list[dict[str, Any]], summary: str) -> None:
    assert status_of(servers, [], 7).summary == summary


@pytest.mark.parametrize(
    ("refused", "note", "told"),
    [
        ("all", "its disk is nearly full", "Writes are refused: disks are nearly full."),
        ("adding", "its memory is nearly full", "Writes that add data are refused: memory is"),
        ("large", "", "Large writes that add data are refused"),
        (None, "its disk is nearly full", "Something needs attention."),
    ],
)
def test_the_summary_never_hides_trouble(refused: str | None, note: str, told: str) -> None:
    storage = [[1, "refused_writes", refused]] if refused else []
    status = status_of([row(1, "leader"), row(2), row(3, note=note)], storage)
    assert status.summary.startswith(f"Server 1 leads. {told}")
    assert "up to date" not in status.summary and not status.as_json()["well"]
    assert ("You may stop" in status.summary) is not bool(refused)
    assert {server.may_be_stopped for server in status.servers} == {refused != "all"}


@pytest.mark.parametrize(
    ("role", "refused", "told"),
    [
        ("follower", "", "No server leads group 1"),
        ("leader", "all", "Group 1 refuses writes"),
        ("leader", "adding", "Group 1 refuses writes"),
    ],
)
def test_a_group_that_takes_no_writes_invites_no_stop(role, refused, told) -> None:
    well = status_of([row(1, "leader"), row(2), row(3)], [])
    ill = status_of([row(1, role), row(2), row(3)], [[1, "refused_writes", refused]])
    summary = json_of_groups(together({0: well, 1: ill}))["summary"]
    assert told in summary
    assert "You may stop" not in summary


def test_amid_an_upgrade_it_names_the_versions_and_finds_no_problem() -> None:
    old = [row(1, "leader", version="0.12.0"), row(3, version="0.12.0")]
    amid = status_of([*old, row(2)], [[2, "version", "0.13.0"]])
    told = "The versions differ: 0.12.0 on servers 1 and 3; 0.13.0 on server 2."
    assert amid.summary.startswith(f"Server 1 leads. {told} You may stop")
    assert not amid.problems
    before = status_of([*old, row(2, "removed", version="0.11.0")], [])
    assert "All servers are up to date." in before.summary
    assert json_of_groups({0: before, 1: amid})["summary"].startswith(f"There are 2 groups. {told}")


def test_the_cluster_is_named_by_its_members_only() -> None:
    rows = [row(1, "waiting"), row(2, "leader")]
    storage = [[1, "cluster_name", "staging"], [2, "cluster_id", "c0"]]
    assert status_of(rows, storage).title == "The cluster has the id c0."
    storage.append([2, "cluster_name", "shop"])
    assert status_of(rows, storage).title == "This is the cluster shop, with the id c0."


def test_members_with_different_cluster_names_are_a_problem() -> None:
    rows = [row(1, "leader"), row(2), row(3)]
    storage = [[1, "cluster_name", "shop"], [2, "cluster_id", "c0"]]
    assert not status_of(rows, storage).problems, "amid an upgrade, some have no name"
    storage += [[2, "cluster_name", "shpo"], [3, "cluster_name", "shop"]]
    status = status_of(rows, storage)
    assert status.title == "The cluster has the id c0."
    assert "names differ: shop on servers 1 and 3; shpo on server 2." in status.problems[0]


def test_limit_and_waiting_statements_are_shown() -> None:
    storage = [[1, "memory_limit", 2**30], [1, "waiting_queries", 3], [1, "waiting_writes", 4]]
    first, second = status_of([row(1, "leader"), row(2)], storage).servers
    assert (first.memory_limit_mib, first.waiting, second.waiting) == (1024, 7, None)


def test_an_overloaded_server_is_named_but_counts_as_healthy() -> None:
    storage = [[1, "overloaded_seconds", 0.0], [2, "overload", "overloaded since noon"]]
    status = status_of([row(1, "leader"), row(2), row(3)], storage)
    assert "Server 2 is overloaded." in status.summary and status.as_json()["well"]
    assert [server.note for server in status.servers] == ["", "overloaded since noon", ""]


def test_without_a_majority_it_says_who_answers(capsys: pytest.CaptureFixture[str]) -> None:
    with BoltCluster(3) as cluster:
        leader = cluster.leader()
        home, other = (server for server in (1, 2, 3) if server != leader)
        cluster.kill(leader)
        cluster.kill(other)
        assert administration_commands.status(["--json", "--address", cluster.address(home)]) == 1
    found = json.loads(capsys.readouterr().out.splitlines()[-1])
    assert found["leader"] is None
    assert {server["id"]: server["health"] for server in found["servers"]} == {
        home: "up",
        leader: "down",
        other: "down",
    }
    assert found["cluster_id"] == cluster.cluster.servers[home].machine.replica.cluster_id != ""
    assert installed_version() in [server["version"] for server in found["servers"]]


def test_the_command_reports_until_it_is_stopped(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    looks = count(1)

    def sleep(seconds: float) -> None:
        assert seconds == 5
        if next(looks) == 2:
            raise KeyboardInterrupt

    with BoltCluster(1) as cluster:
        cluster.leader()
        arguments = ["--json", "--address", cluster.address()]
        first = administration_commands.status(arguments)
        clock = SimpleNamespace(sleep=sleep, monotonic=time.monotonic)
        monkeypatch.setattr(administration_commands, "time", clock)
        assert administration_commands.status([*arguments, "--watch=5"]) == 130
    lines = [line for line in capsys.readouterr().out.splitlines() if line[0] == "{"]
    once, *twice = map(json.loads, lines)
    assert (first, once["well"]) == (0, True)
    assert [(one["leader"], one["term"]) for one in (once, *twice)] == 3 * [(1, 1)]
    assert once["servers"][0]["clients"] == 1  # the command itself


def in_zones(zones: str, **third: Any) -> Any:
    """The status of servers with one letter of ``zones`` each; a space is no zone."""
    rows = [row(server, zone=zone.strip()) for server, zone in enumerate(zones, 1)]
    rows[0]["role"], rows[2] = "leader", rows[2] | third
    return status_of(rows, [])


@pytest.mark.parametrize(
    ("zones", "third", "survives", "text"),
    [
        ("abc", {}, True, "The cluster survives the loss of any one zone."),
        ("abc", {"role": "witness"}, True, "The cluster survives the loss of any one zone."),
        ("aabbc", {}, True, "survives the loss of any one zone."),
        ("abcd ", {}, True, "survives the loss of any one zone."),
        ("aab", {}, False, "does not survive the loss of zone a."),
        ("aabb", {}, False, "does not survive the loss of zone a or b."),
        ("abc", {"role": "learner"}, False, "does not survive the loss of zone a or b."),
        ("abc", {"health": "hung"}, False, "does not survive the loss of zone a or b."),
        ("ab ", DOWN, False, "does not survive the loss of zone a or b."),
        ("ab ", {}, None, "Server 3 is without --zone, so it is unknown whether the cluster"),
    ],
)
def test_the_loss_of_a_zone(zones, third, survives, text) -> None:
    found = in_zones(zones, **third).as_json()
    assert found["zone_tolerance"]["survives"] is survives
    assert text in found["summary"]


def test_zones_are_not_judged_while_no_voter_works() -> None:
    status = status_of([row(1, "leader", health="hung", zone="a")], [])
    assert "zone" not in status.summary


def test_each_group_is_judged_by_its_own_zones() -> None:
    whole = json_of_groups({0: in_zones("abc"), 1: in_zones("abb")})
    assert whole["zone_tolerance"] == {"survives": False, "needed": ("b",), "unplaced": ()}
    assert whole["well"], "two zones may be all that there is"
    assert [group["summary"].rpartition(". ")[2] for group in whole["groups"]] == [
        "Group 0 survives the loss of any one zone.",
        "Group 1 does not survive the loss of zone b.",
    ]
    assert "zone" not in in_zones("   ").summary


def test_a_host_that_would_not_start_or_cannot_search_yet_needs_attention() -> None:
    rows = [row(1, "leader"), row(2), row(3)]
    building = "is building a vector index (3%)"
    storage = [
        (1, "start_problem", "it could not start again: no key"),
        (1, "secret_problems", ["it could not start again: no key"]),
        (2, "start_problem", "it would not start again: no file"),
        (2, "building_index", building),  # a new index is no problem
        (3, "rebuilding_index", building),
    ]
    assert status_of(rows, storage).problems == (
        "server 1: it could not start again: no key",
        "server 2: it would not start again: no file",
        f"server 3 {building}, and cannot search it yet",
    )
    assert status_of(rows, storage).summary.endswith("but servers 1 and 2 would not start again.")


def test_a_fork_fails_the_status_and_a_repeated_quarantine_is_only_noted():
    servers = [row(1, "leader"), row(2), row(3)]
    fork = [[server, "foreign_servers", ["the cluster has forked"]] for server in (1, 2)]
    assert status_of(servers, fork).problems == ("the cluster has forked",)
    noted = status_of(servers, [[2, "quarantines", "often"]])
    assert (noted.problems, noted.servers[1].note) == ((), "often")


def test_without_a_leader_each_server_says_what_ails_it():
    status = status_of([row(1), row(2)], [[2, "health", "log entry 7 cannot be applied"]])
    assert status.problems == ("no server leads", "server 2: log entry 7 cannot be applied")
