"""Rolling restarts: the order, what they wait for, and when they leave everything alone."""

from collections.abc import Callable
from contextlib import nullcontext
from itertools import product
from typing import Any

import pytest

from rayft.actors.base.config import Member
from rayft.actors.launch.head_choice import choose_head
from rayft.actors.launch.head_probe import HeadAnswer, NoHead
from rayft.cli import administration_commands
from rayft.cli.command_client import NotNow
from rayft.cli.rolling_restart import NotHealthy, restart_servers
from rayft.graph.cypher.syntax.commands import RestartServer


def row(server_id: int, role: str = "follower", **changes: Any) -> dict[str, Any]:
    fields = {"health": "up", "match_index": 100, "notes": [], "incarnation": 3, "version": "1"}
    return {"id": server_id, "role": role, "bolt_address": "here:7687", **fields, **changes}


class Cluster:
    """Servers that come back after some looks, without what was written meanwhile or a gateway."""

    def __init__(
        self, *rows: dict[str, Any], away: int = 2, behind: int = 2, closed: int = 2
    ) -> None:
        self.servers = {row["id"]: row for row in rows}
        self.restarted: list[int] = []
        self.seconds = 0.0
        self._away, self._behind, self._closed = away, behind, closed
        self._looks = 0

    def restart(self, server_id: int) -> None:
        self.restarted.append(server_id)
        self._looks = 0
        server = self.servers[server_id]
        server["health"] = "down"
        if server["role"] == "leader":
            server["role"] = "follower"
            next(r for r in self.servers.values() if r["id"] != server_id)["role"] = "leader"

    def rows(self) -> list[dict[str, Any]] | None:
        self._looks += 1
        server = self.servers[self.restarted[-1]] if self.restarted else None
        if server is not None and server["health"] == "down":
            if self._looks == 1:
                return None  # the gateway that is asked is restarting, too
            if self._looks > self._away:
                life = server["incarnation"] + 1
                server.update(health="up", match_index=90, incarnation=life, bolt_address=None)
        elif server is not None and self._looks > self._away + self._behind:
            server["match_index"] = 100
            if self._looks > self._away + self._behind + self._closed:
                server["bolt_address"] = "here:7687"
        return [dict(row) for row in self.servers.values()]

    def hosts(self) -> dict[int, dict[str, str]]:
        return {}

    def pause(self, seconds: float) -> None:
        self.seconds += seconds

    def run(self, server_id: int | None = None) -> list[str]:
        said: list[str] = []
        options: dict[str, Any] = {"clock": lambda: self.seconds, "pause": self.pause}
        restart_servers(self, server_id, seconds=30, say=said.append, **options)
        return said


class RayHosts(Cluster):
    """Hosts that get the version "new" when they restart, and choose their head as real ones do."""

    def __init__(self, leader: int, heads: tuple[int, ...], version: str) -> None:
        super().__init__(*(row(n, "leader" if n == leader else "follower") for n in (2, 3, 4)))
        self.rays = {host: (head, version) for host, head in zip((2, 3, 4), heads, strict=True)}

    def restart(self, server_id: int) -> None:
        super().restart(server_id)
        answers = {
            Member(host, "", 0): HeadAnswer("", version) if head == host else NoHead.SILENT
            for host, (head, version) in self.rays.items()
            if host < server_id
        }
        head = choose_head(answers, "new").head
        self.rays[server_id] = head.server_id if head else server_id, "new"

    def hosts(self) -> dict[int, dict[str, str]]:
        reports = {host: {"ray_cluster": str(ray)} for host, ray in self.rays.items()}
        for host, ray in self.rays.items():
            is_just_back = host != ray[0] and self.restarted[-1:] == [ray[0]]
            if is_just_back or self.rays.get(ray[0]) != ray:
                reports[host]["ray_head_lost"] = "it does not answer"
        return reports


def test_one_rolling_restart_unites_the_hosts_from_any_state() -> None:
    all_heads = product((1, 2), (1, 2, 3), (1, 2, 3, 4))  # host 1 has gone for good
    for leader, heads, version in product((2, 3, 4), all_heads, ("old", "new")):
        cluster = RayHosts(leader, heads, version)
        cluster.run()
        assert set(cluster.rays.values()) == {(2, "new")}, (leader, heads, version)
        assert len(cluster.restarted) == 3 or (leader, heads, version) == (2, (2, 2, 2), "old")


def test_one_after_the_other_and_the_leader_last() -> None:
    cluster = Cluster(row(1, "leader"), row(2), row(3), row(4, "learner"))
    said = cluster.run()
    assert cluster.restarted == [2, 3, 4, 1]
    assert "transfers the leadership first" in said[-3]
    assert said[-1] == "Restarted: 2, 3, 4, 1. Server 2 leads."
    assert {r["match_index"] for r in cluster.servers.values()} == {100}


def test_a_slow_server_is_named_and_holds_up_nothing():
    cluster = Cluster(row(1, "leader"), row(2), row(3, notes=[{"kind": "slow", "text": "lags"}]))
    assert cluster.run()[0].startswith("server 3: lags. Writes may be slow")
    assert cluster.restarted == [2, 3, 1]


def test_one_alone() -> None:
    cluster = Cluster(row(1, "leader"), row(2), row(3))
    cluster.run(3)
    assert cluster.restarted == [3]


@pytest.mark.parametrize(
    "change, reason",
    [
        ({"health": "down"}, "server 3 is down"),
        ({"health": "hung", "notes": [{"kind": "hung", "text": "its disk"}]}, "server 3: its disk"),
        ({"role": "joining"}, "server 3 is joining"),
        (
            {"notes": [{"kind": "disk", "text": "its disk is nearly full"}]},
            "server 3: its disk is nearly full",
        ),
        ({"notes": [{"kind": "damage", "text": "rots"}]}, "server 3: rots"),
        ({"notes": [{"kind": "of a later release", "text": "burns"}]}, "server 3: burns"),
    ],
)
def test_nothing_is_begun_unless_all_is_well(change: dict[str, Any], reason: str) -> None:
    cluster = Cluster(row(1, "leader"), row(2), {**row(3), **change})
    with pytest.raises(NotHealthy, match=f"{reason}.*Nothing was restarted"):
        cluster.run()
    assert cluster.restarted == []


@pytest.mark.parametrize(
    "told",
    [
        *({"notes": [{"kind": kind, "text": "a; b"}]} for kind in ("memory", "standby")),
        {"notes": [{"kind": "authentication", "text": "is open"}]},
    ],
)
def test_notes_that_hold_up_no_restart(told: dict[str, Any]) -> None:
    cluster = Cluster(row(1, "leader", **told), row(2, **told), row(3))
    cluster.run()
    assert cluster.restarted == [2, 3, 1]


def test_without_a_leader_or_an_answer_nothing_is_begun() -> None:
    with pytest.raises(NotHealthy, match="no server leads"):
        Cluster(row(1), row(2)).run()
    cluster = Cluster()
    cluster.rows = lambda: None  # type: ignore[method-assign]
    with pytest.raises(NotHealthy, match="no server answers"):
        cluster.run()


@pytest.mark.parametrize(
    "slow, reason",
    [
        ({"away": 10**9}, "not come back"),
        ({"behind": 10**9}, "not caught up"),
        ({"closed": 10**9}, "does not accept clients yet"),
    ],
)
def test_a_server_that_does_not_come_back_ends_it(slow: dict[str, int], reason: str) -> None:
    cluster = Cluster(row(1, "leader"), row(2), row(3), **slow)
    with pytest.raises(NotHealthy, match=reason):
        cluster.run()
    assert cluster.restarted == [2]


class Reporting(Cluster):
    """Servers with items of SHOW STORAGE INFO, which a function of the cluster's state gives."""

    def __init__(self, items: Callable[[Reporting, int], dict[str, Any]]) -> None:
        super().__init__(row(1, "leader"), row(2), row(3))
        self._items = items
        self.restarted_at: dict[int, float] = {}

    def restart(self, server_id: int) -> None:
        self.restarted_at[server_id] = self.seconds
        super().restart(server_id)

    def rows(self) -> list[dict[str, Any]] | None:
        found = super().rows()
        return found and [{**one, "items": self._items(self, one["id"])} for one in found]


READY = {"applied_index": 100}
BUILDING = READY | {"building_index": "is building a fulltext index (3%)"}
UNFIT = READY | {"start_problem": "it would not start again: raft.json is gone."}


@pytest.mark.parametrize("early", [BUILDING, {"applied_index": 99}, {}])
def test_the_next_server_waits_until_the_last_one_can_search(early: dict[str, Any]) -> None:
    def items(cluster: Reporting, server: int) -> dict[str, Any]:
        return early if cluster.seconds < cluster.restarted_at.get(server, -99) + 20 else READY

    cluster = Reporting(items)
    cluster.run()
    assert cluster.restarted_at == {2: 0, 3: 20, 1: 40}


def test_only_a_server_that_cannot_search_restarts_during_a_build() -> None:
    cluster = Reporting(lambda cluster, one: BUILDING if one == 3 else READY)
    with pytest.raises(NotHealthy, match=r"server 3 is building .*3%.* 2 was not restarted"):
        cluster.run(2)
    with pytest.raises(NotHealthy, match="server 3 is back, but is building"):
        cluster.run(3)
    assert cluster.restarted == [3]


def test_no_server_restarts_while_one_would_not_come_back() -> None:
    cluster = Reporting(lambda cluster, one: UNFIT if one == 1 and cluster.seconds < 25 else READY)
    with pytest.raises(NotHealthy, match=r"server 1: .*json is gone\. Nothing was restarted"):
        cluster.run()
    assert not cluster.restarted
    cluster.run()  # the host notices the repair within the next seconds
    assert cluster.restarted_at[2] == 25


def test_a_host_that_declines_ends_it_at_once() -> None:
    declined = UNFIT | {"declined_restarts": "1"}
    cluster = Reporting(lambda cluster, one: declined if one in cluster.restarted[1:] else READY)
    with pytest.raises(NotHealthy, match=r"server 3 keeps running, .* is gone\. Restarted: 2\."):
        cluster.run()
    assert cluster.seconds < 10


def test_a_server_that_is_not_met_yet_is_asked_again(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[RestartServer] = []

    def ask(db: None, statement: RestartServer) -> None:
        asked.append(statement)
        if len(asked) < 3:
            raise NotNow("Server 2 is not there to be restarted. Nothing was done.")

    monkeypatch.setattr(administration_commands, "_asking", lambda *_: nullcontext())
    monkeypatch.setattr(administration_commands, "_ask", ask)
    monkeypatch.setattr(administration_commands, "POLL_SECONDS", 0)
    administration_commands._Running("127.0.0.1:1").restart(2)
    assert asked == [RestartServer(2)] * 3
    monkeypatch.setattr(administration_commands, "MEETING_SECONDS", -1)
    asked.clear()
    with pytest.raises(NotNow):
        administration_commands._Running("127.0.0.1:1").restart(2)


@pytest.mark.parametrize("behind", [9, 10**9])
def test_a_host_must_catch_up_in_all_its_groups(behind: int) -> None:
    groups = [
        Cluster(row(1, "leader"), row(2), row(3)),
        Cluster(row(2), row(3, "leader"), row(4), behind=behind),
    ]

    class Hosts(Cluster):
        def restart(self, server_id: int) -> None:
            assert {r["match_index"] for one in groups for r in one.servers.values()} == {100}
            for group in (group for group in groups if server_id in group.servers):
                group.restart(server_id)

        def rows(self) -> list[dict[str, Any]] | None:
            found = [group.rows() for group in groups]
            listed = [{**r, "group": n} for n, own in enumerate(found) for r in own or ()]
            return listed if all(found) else None

    if behind < 100:
        assert Hosts().run()[-1] == "Restarted: 2, 4, 1, 3. Each group has a leader."
    else:
        with pytest.raises(NotHealthy, match="group 1: server 2 is back, but has not caught up"):
            Hosts().run()
