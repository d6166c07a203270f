"""Implements ``rayft.cluster.events``, which lists recent elections, failures and restarts.

Each gateway remembers what it has seen since it started (``cluster/view.py``). The answer comes
from the gateway that remembers furthest back, so it outlives the crash of any one host. Gateways
exchange the ages of events, because the clocks of their hosts may differ.
"""

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Any

from rayft.actors.database.gateway.commands.clients import call_actor
from rayft.actors.database.gateway.commands.context import CommandContext


async def cluster_events(context: CommandContext) -> list[list[Any]]:
    """Rows of time, event, server, term and observer, the newest first."""
    view = context.caller.view
    now = datetime.now(UTC)
    histories = [(view.home, view.recent_events())]
    others = [one for one in view.gateway_processes.values() if one.key != view.key]
    others = [one for one in others if one.process == 0]  # the first process of each server
    answers = await asyncio.gather(*(call_actor(one, "recent_events") for one in others))
    histories += [(one.server_id, seen) for one, seen in zip(others, answers, strict=True) if seen]
    # Choose the history that reaches back furthest. Its first event is its oldest, and an event's
    # first field is its age.
    observer, events = max(histories, key=lambda pair: pair[1][0][0] if pair[1] else 0.0)
    return [
        [(now - timedelta(seconds=age)).isoformat(timespec="milliseconds"), *facts, observer]
        for age, *facts in reversed(events)
    ]
