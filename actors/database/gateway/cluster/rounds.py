"""Aligns a gateway's periodic tasks, so that one wake-up of its event loop serves them all."""

import asyncio

from rayft.actors.base.clock import next_round

# A timer may fire a little early. The round that it was set for then counts as past.
_EARLY_SECONDS = 0.005


def seconds_to_round(period_seconds: float) -> float:
    """The time until the event loop's clock next reaches a multiple of the period."""
    now = asyncio.get_running_loop().time()
    return next_round(now + _EARLY_SECONDS, period_seconds) - now
