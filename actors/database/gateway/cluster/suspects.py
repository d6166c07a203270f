"""Tracks the statements that were running when a server died.

A statement that kills its server would kill one server after another if it were sent again each
time, by the gateway or by a driver. But most statements that are running when a server dies are not
the cause. So a statement is sent again once. If a second server dies while running it, it fails
with a code that drivers do not retry.

A statement is identified by its text and parameters, so a driver's own retry counts, too. It is
cleared when a server has answered it.
"""

from collections.abc import Hashable
from math import inf

from cachetools import FIFOCache

from rayft.actors.database.rpc.requests import Request, Statement, statement_of
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

# The capacity of the table of suspects, which equals a gateway's limit on outstanding requests. The
# oldest entry is evicted first.
SUSPECTS_MAX = 10_000
# How long a statement stays suspect. This exceeds both the retry period of drivers (30 s) and the
# default statement timeout.
REMEMBERED_SECONDS = 900.0
# How long a statement is kept away from servers after a reader has died while running it.
KEPT_AWAY_SECONDS = 120.0


class Suspects(FIFOCache[int, tuple[Hashable, float]]):
    """Maps a statement's hash to the last server that died while running it, and the time."""

    refusal = (
        "Two servers were lost, one after the other, while they were running this statement. It "
        "may be the cause, so it is not sent to another one. Nothing of its transaction was done. "
        "Look at the servers' logs, and at the memory that the statement needs and the functions "
        "that it calls, before you run it again."
    )

    def __init__(self) -> None:
        super().__init__(SUSPECTS_MAX)

    def record_death(
        self, request: Request, death: Hashable, now: float, began: float = inf
    ) -> None:
        """Record that a request's server has died, and that nothing of the request was done.

        ``death`` identifies the dead process. Raises ``GraphError`` if another process had died
        while running this statement before the request ``began`` to run. The order matters because
        all readers of a server end together with it.
        """
        statement = statement_of(request)
        if statement is None:
            return
        key = hash((statement.query, statement.parameters))
        earlier_death, earlier_at = self.get(key, (death, now))
        if earlier_death != death and earlier_at <= began and now - earlier_at < REMEMBERED_SECONDS:
            raise GraphError(self.refusal, code=codes.STATEMENT_EXECUTION_FAILED)
        self.pop(key, None)
        self[key] = death, now

    def record_answer(self, request: Request, now: float) -> None:
        """Clear an answered request's statement of suspicion. The table must not be empty."""
        # Each answer also evicts the oldest entry, if that has expired.
        oldest, (_, noted_at) = next(iter(self.items()))
        if now - noted_at >= REMEMBERED_SECONDS:
            del self[oldest]
        if (statement := statement_of(request)) is not None:
            self.pop(hash((statement.query, statement.parameters)), None)


class ReaderSuspects(Suspects):
    """Tracks the long statements during which a reader has died."""

    refusal = (
        "Two reader processes have ended, one after the other, while they were running this "
        "statement, so it may be the cause. Nothing of its transaction was done. Look at the "
        "readers' logs, and at the memory that the statement needs and the functions that it "
        "calls, before you run it again."
    )

    def keeps_from_servers(self, statement: Statement, now: float) -> bool:
        """Whether a reader recently died while running this statement, so no server may run it."""
        death_and_time = self.get(hash((statement.query, statement.parameters)))
        return death_and_time is not None and now - death_and_time[1] < KEPT_AWAY_SECONDS
