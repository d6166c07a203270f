"""What gateways remember of elections and restarts."""

import asyncio
from types import SimpleNamespace
from typing import Any

from rayft.actors.database.gateway.cluster.view import EVENTS_MAX, ClusterView
from rayft.actors.database.gateway.commands.cluster_events import cluster_events
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.raft.ready import Role


def test_a_crash_leaves_a_loss_an_election_and_a_restart() -> None:
    view = ClusterView(2, lambda: 0.0)
    first, second = (Introduction("server", server, 1, None) for server in (1, 2))
    for server in (first, second):
        view.meet(server)
        view.on_announcement(server.server_id, 1, 1, Role.FOLLOWER)
    view.lose(first)
    view.on_announcement(2, 2, 2, Role.LEADER)
    view.meet(Introduction("server", 1, 2, None))
    view.lose(second)
    view.meet(second)
    assert [event[1:] for event in view.recent_events()] == [
        ("leading", 1, 1),
        ("lost", 1, 1),
        ("elected", 2, 2),
        ("restarted", 1, 2),
        ("lost", 2, 2),
        ("reconnected", 2, 2),
    ]
    for term in range(3, 2 * EVENTS_MAX):
        view.on_announcement(2, term, 2, Role.LEADER)
    assert len(view.recent_events()) == EVENTS_MAX


def test_a_new_gateway_answers_with_what_an_older_one_has_seen() -> None:
    async def remote() -> list[Any]:
        return [(60.0, "lost", 1, 1), (59.0, "elected", 2, 2)]

    view = ClusterView(1, lambda: 0.0)
    view.on_announcement(2, 2, 2, Role.LEADER)
    handle = SimpleNamespace(recent_events=SimpleNamespace(remote=remote))
    view.meet(Introduction("gateway", 2, 1, object(), key=2))  # of a release without the method
    view.meet(Introduction("gateway", 3, 1, handle, key=3))
    context: Any = SimpleNamespace(caller=SimpleNamespace(view=view))
    rows = asyncio.run(cluster_events(context))
    assert [row[1:] for row in rows] == [["elected", 2, 2, 3], ["lost", 1, 1, 3]]
    assert rows[0][0] > rows[1][0]
