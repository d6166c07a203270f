"""An idle gateway wakes up seldom, and still sees a stall of its server in time."""

import asyncio
from types import SimpleNamespace

import pytest

from rayft.actors.database.gateway.cluster import proxy_heartbeats
from rayft.actors.database.gateway.cluster.rounds import seconds_to_round
from rayft.actors.database.rpc.shared_heartbeat import HeartbeatRecord


@pytest.mark.parametrize(
    ("now", "period", "woken_at"),
    [(7.2, 1.0, 8.0), (7.9, 1.0, 8.0), (7.6, 0.5, 8.0), (8.0, 1.0, 9.0), (7.999, 1.0, 9.0)],
)
def test_periodic_tasks_wake_together(monkeypatch, now, period, woken_at):
    monkeypatch.setattr(asyncio, "get_running_loop", lambda: SimpleNamespace(time=lambda: now))
    assert now + seconds_to_round(period) == pytest.approx(woken_at)


@pytest.mark.parametrize("turns_ms", [100, 200], ids=["leader", "follower"])
@pytest.mark.parametrize("stall_ms", [10_000, 10_100, 10_200])
def test_a_stall_is_seen_with_few_looks(monkeypatch, turns_ms, stall_ms):
    """The server has a turn every 100 ms, and says that the next is due within ``turns_ms``."""
    server = SimpleNamespace(server_id=1)
    looks_ms = [0]
    proxy_heartbeat_ms = []
    servers = {1: SimpleNamespace(introduction=server), 2: None}

    async def sleep(seconds):
        looks_ms.append(looks_ms[-1] + round(seconds * 1000))
        if len(proxy_heartbeat_ms) == 3:
            servers.clear()

    def read():
        return HeartbeatRecord(min(looks_ms[-1], stall_ms) // 100 * 100 + turns_ms, 100, 1, 1)

    monkeypatch.setattr(proxy_heartbeats, "asyncio", SimpleNamespace(sleep=sleep))
    router = SimpleNamespace(
        view=SimpleNamespace(servers=servers),
        notify=lambda *_: proxy_heartbeat_ms.append(looks_ms[-1]),
    )
    heartbeat = SimpleNamespace(read=read, is_running=lambda: True)
    asyncio.run(
        proxy_heartbeats.send_proxy_heartbeats(
            server, heartbeat, router, lambda: looks_ms[-1] / 1000
        )
    )
    first_ms = proxy_heartbeat_ms[0]
    assert 50 < first_ms - (stall_ms + turns_ms) <= 150
    assert proxy_heartbeat_ms == [first_ms, first_ms + 100, first_ms + 200]
    assert len(looks_ms) < 60
