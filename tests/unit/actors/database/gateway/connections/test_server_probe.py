"""When a gateway says that its own server is up to date, by the leader's table of servers."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from rayft.actors.base.errors import NoLeader
from rayft.actors.database.gateway.connections import server_probe

WELL = {"id": 2, "role": "follower", "health": "up", "match_index": 10, "notes": []}
WELL["address"] = "db:7001"
DOWN = {"health": "down"}


def decisions(monkeypatch: pytest.MonkeyPatch, *tables: Any, callers: int = 1) -> list[str]:
    """Each table is the leader's last index and what differs in server 2's row, or an error."""
    left = list(tables)

    async def answers(*_: Any) -> None:
        await asyncio.sleep(0)

    async def show_servers(*_: Any, with_notes: bool) -> Any:
        table = left.pop(0) if left else NoLeader("no leader")
        if isinstance(table, Exception):
            raise table
        rows = WELL | {"id": 1, "role": "leader", "match_index": table[0]}, WELL | table[1]
        return list(WELL), [list(row.values()) for row in rows]

    async def ask() -> list[str]:
        probe = server_probe.ServerProbe(
            SimpleNamespace(group=0, view=SimpleNamespace(home=2, leaving=False))
        )
        return await asyncio.gather(*(probe.why_not_caught_up() for _ in range(callers)))

    monkeypatch.setattr(server_probe, "Caller", lambda _, database: SimpleNamespace(ask=answers))
    monkeypatch.setattr(server_probe, "administer", show_servers)
    monkeypatch.setattr(server_probe, "POLL_SECONDS", 0)
    return asyncio.run(ask())


@pytest.mark.parametrize(
    "row",
    [
        {},
        {"role": "witness"},
        {"role": "learner"},
        *({"notes": [{"kind": k, "text": "a; b"}]} for k in ("memory", "damage", "disk")),
    ],
)
def test_a_member_with_the_whole_log(monkeypatch: pytest.MonkeyPatch, row: Any) -> None:
    assert decisions(monkeypatch, (10, row)) == [""]


@pytest.mark.parametrize(
    ("table", "reason"),
    [
        (NoLeader("no leader"), "No leader answers"),
        ((15, {}), "lacks 5 entries"),
        ((10, {"health": "down", "match_index": None}), "gets no response from"),
        ((10, {"role": "joining"}), "not a full member"),
        ((10, {"id": 3}), "not a full member"),
        (
            (10, {"notes": [{"kind": "problem", "text": "is applying its log"}]}),
            "is applying its log",
        ),
    ],
)
def test_why_not(monkeypatch: pytest.MonkeyPatch, table: Any, reason: str) -> None:
    assert reason in decisions(monkeypatch, table)[0]


def table(*changes: Any) -> list[Any]:
    return [WELL | {"id": number} | change for number, change in enumerate(changes, 1)]


def test_only_a_trouble_that_others_lack_ends_readiness() -> None:
    ailing = {"notes": [{"kind": "problem", "text": "is ailing"}]}
    assert server_probe._why_behind(table(ailing, ailing, ailing), 2, 10) == ""
    assert server_probe._why_behind(table(ailing, ailing, DOWN), 2, 10) == ""
    assert "is ailing" in server_probe._why_behind(table({}, ailing, ailing), 2, 10)


@pytest.mark.parametrize(
    ("servers", "is_needed"),
    [
        (table({}, {}, {}), False),
        (table({}, {}, DOWN), True),
        (table({}, {}, {"match_index": 3}), True),
        (table({}, {}, DOWN, {"role": "joining"}), True),
        (table({}, {}, DOWN, {}, {}), False),
        (table({}, {}, DOWN, DOWN, {}), True),
        (table({}, DOWN, {"match_index": 3}), False),  # it helps nobody
        (table({}, {"role": "learner"}, {}, DOWN), False),
        (table({}, {}), False),
    ],
)
def test_whether_the_majority_needs_server_2(servers: Any, is_needed: bool) -> None:
    assert bool(server_probe._why_needed(servers, 2, 10)) == is_needed


def test_under_load_it_is_enough_to_reach_where_the_leader_was(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert decisions(monkeypatch, (15, {}), (30, {"match_index": 15})) == [""]


def test_callers_share_one_question_to_the_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    assert decisions(monkeypatch, (10, {}), callers=3) == [""] * 3


@pytest.mark.parametrize(
    ("refused", "reason"), [("all", "disks"), ("adding", "memory"), ("large", ""), (None, "")]
)
def test_writable_asks_the_leader_for_its_room(
    monkeypatch: pytest.MonkeyPatch, refused: str | None, reason: str
) -> None:
    async def ask(server: int, _: Any) -> list[Any]:
        return [[server, "refused_writes", refused]] if refused and server == 3 else []

    monkeypatch.setattr(server_probe, "Caller", lambda _, database: SimpleNamespace(ask=ask))
    probe = server_probe.ServerProbe(
        SimpleNamespace(group=0, view=SimpleNamespace(serving_leader=3))
    )
    decision = asyncio.run(probe.why_writes_are_refused())
    assert reason in decision and bool(decision) == bool(reason)
