"""A follower's status. A separate module keeps ``import rayft`` from loading the pipeline."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

__all__ = ["FollowStatus", "State"]

State = Literal["starting", "refreshing", "following", "reconnecting", "waiting", "stopped"]


@dataclass(frozen=True, slots=True)
class FollowStatus:
    """What a ``Follower`` is doing. Printing it shows one line.

    ``state`` is ``starting``, ``refreshing``, ``following``, ``reconnecting``, ``waiting`` (for
    another follower of the same ``slot`` to end) or ``stopped``, and ``reason`` says why. The graph
    has all commits of the source up to ``lsn``. ``lag_seconds`` is the age of the oldest commit
    that may still be missing, or else the time that the latest ones took to arrive.
    ``transactions`` and ``refreshes`` count what this follower has done.
    """

    state: State
    slot: str
    reason: str = ""
    lsn: str = "0/0"
    lag_seconds: float = 0.0
    transactions: int = 0
    refreshes: int = 0

    def __str__(self) -> str:
        state = f"{self.state} ({self.reason})" if self.reason else self.state
        return (
            f"{state}: lag {self.lag_seconds:.2f} s, at {self.lsn}, {self.transactions:,} "
            "transactions applied"
        )
