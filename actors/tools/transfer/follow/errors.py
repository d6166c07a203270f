"""The two events that end a follower's session without ending the follower."""

from __future__ import annotations

__all__ = ["Interrupted", "RefreshNeeded"]


class Interrupted(Exception):
    """A connection or a transaction was lost. The graph's position says where to go on."""


class RefreshNeeded(Exception):
    """The stream of changes cannot keep the graph equal to the source. The message says why."""
