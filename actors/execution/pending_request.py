"""A request on its way through a server, and how far it has come."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any

from rayft.actors.rpc.dialects import DIALECTS
from rayft.actors.rpc.replies import Reply
from rayft.actors.rpc.requests import Statement
from rayft.bolt.versions import Dialect
from rayft.graph.engine import Prepared, Result
from rayft.graph.storage.store import Root

__all__ = ["PendingRequest", "Stage"]

_NO_STATEMENT = Statement()


class Stage(IntEnum):
    """How far an autocommit query has come. Written by the thread that runs it."""

    WAITING = 0  # for its turn, for a majority, for a log index
    RUNNING = 1
    EXECUTED = 2  # a write whose changes are on their way to the other servers, or there
    FAILED = 3  # nothing of it was done


@dataclass(slots=True)
class PendingRequest:
    """See the module. ``cancelled`` may be set by any thread: see ``running_transactions.py``."""

    gateway: int
    request: Any  # of the kind that the part of the server expects which has the item
    deadline: float  # monotonic seconds
    received: float
    prepared: Prepared | None = None
    parameters: dict[str, Any] = field(default_factory=dict)
    cancelled: bool = False
    stage: Stage = Stage.WAITING
    # Of a statement that is several transactions (``batches.py``): who is handed the root that it
    # begins with, and who is told what became of a batch, in place of the client; and its rows.
    on_root: Callable[[Root, int], None] | None = None
    on_reply: Callable[[Reply], None] | None = None
    result: Result | None = None

    @property
    def ended(self) -> bool:
        """Whether it was cancelled in time."""
        return self.cancelled and self.stage is not Stage.EXECUTED

    @property
    def owner(self) -> tuple[int, int]:
        return self.gateway, self.request.connection

    def prepared_request(self) -> tuple[Prepared, dict[str, Any]]:
        """What ``run_batch`` takes; the query has been prepared."""
        assert self.prepared is not None
        return self.prepared, self.parameters

    @property
    def statement(self) -> Statement:
        """The request's statement; an empty one if it has none."""
        return getattr(self.request, "statement", None) or _NO_STATEMENT

    @property
    def dialect(self) -> Dialect:
        return DIALECTS[self.statement.dialect]
