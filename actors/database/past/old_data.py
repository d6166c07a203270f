"""Defines the hooks through which stored graphs and histories reach ``rayft.actors.upgrade``.

This package may not import that one.

Servers could disagree on the offsets of old date-times, so the leader migrates those through the
log while the cluster serves. Until then, and for as long as the past has such states, what is read
from storage passes through here.
"""

from collections.abc import Callable, Collection
from typing import Protocol

from rayft.actors.database.past.past import Past
from rayft.graph.storage.base.zone_codec import ZoneRules
from rayft.graph.storage.store import Root


class OldData(Protocol):
    """The corrections that a server applies when it reads data of earlier releases."""

    @property
    def unmigrated(self) -> Collection[int]:
        """The numbers of the graphs in which servers may still differ."""

    def correct(self, number: int, root: Root) -> None:
        """Make a graph that was just opened the same on all servers."""

    def restated(self, number: int, encoded: bytes) -> bytes:
        """The current form of a trigger's encoded values."""

    def past_correction(
        self, past: Past, index: int, *, is_retained: bool
    ) -> Callable[[Root], ZoneRules] | None:
        """For an old state, a function that corrects it, and returns the rules of its journal."""

    def forget(self, number: int) -> None:
        """Note that a graph is gone."""
