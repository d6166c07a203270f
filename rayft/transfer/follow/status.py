"""``FollowStatus``: the public record of what a PostgreSQL subscriber is doing.

``progress.py`` keeps it up to date. It has a module of its own, so that the handle can export it
without loading the code of imports.
"""

from dataclasses import dataclass
from typing import Literal

State = Literal["starting", "refreshing", "following", "reconnecting", "waiting", "stopped"]


@dataclass(frozen=True, slots=True)
class FollowStatus:
    """What a ``Follower`` is doing. Printing it shows one line.

    ``state`` is ``starting``, ``refreshing``, ``following``, ``reconnecting``, ``waiting`` (for
    another subscriber of the same ``slot`` to end) or ``stopped``, and ``reason`` says why. The
    graph has all commits of the source up to ``lsn``. ``lag_seconds`` is the age of the oldest
    commit that may still be missing, or else the time that the latest ones took to arrive.
    ``transactions`` and ``refreshes`` count what this subscriber has done.

    ``waits_for`` names the sessions of the source for which a refresh is waiting. ``last_error`` is
    the latest failure, which may be over. ``set_aside`` counts the rows, references and tables that
    the graph lacks or has in an older state, and ``set_aside_names`` names the first ten of them.
    """

    state: State
    slot: str
    reason: str = ""
    lsn: str = "0/0"
    lag_seconds: float = 0.0
    transactions: int = 0
    refreshes: int = 0
    waits_for: str = ""
    last_error: str = ""
    set_aside: int = 0
    set_aside_names: tuple[str, ...] = ()

    def __str__(self) -> str:
        state = f"{self.state} ({self.reason})" if self.reason else self.state
        return (
            f"{state}: lag {self.lag_seconds:.2f} s, at {self.lsn}, {self.transactions:,} "
            "transactions applied"
            + (f", dead letters: {self.set_aside:,}" if self.set_aside else "")
            + (f", waits for {self.waits_for}" if self.waits_for else "")
        )
