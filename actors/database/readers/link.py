"""One reader as its server sees it: its process, its health, and its sessions and calls."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Protocol

from rayft.actors.database.execution.context import OpenTransaction, RequestContext
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.readers.messages import ToReader, encode

__all__ = ["Call", "Link", "NewReader", "ReaderProcess", "Session"]

# A reader that has not reported for so long gets no further reads.
SILENT_SECONDS = 2.0


class ReaderProcess(Protocol):
    """The process of a reader. Neither method blocks."""

    def send(self, data: bytes) -> None:
        """Send a message. It is dropped while the reader is starting, and after its end."""

    def stop(self) -> None:
        """End the process."""


# Starts a reader. The first argument takes its messages, and the second is called at its end.
NewReader = Callable[[Callable[[bytes], None], Callable[[], None]], ReaderProcess]


@dataclass(slots=True, eq=False)
class Session:
    """A transaction that has handed statements to a reader, all to the same one."""

    number: int
    link: Link
    transaction: OpenTransaction
    job: list[Any] | None = None  # the algorithm that it runs, as last reported
    text: int = 0  # a hash of the text of its newest statement
    statement: int = 0  # the same with the parameters

    def shown(self) -> list[Any] | None:
        """Stand in for the reader's ``RunningJob`` in SHOW TRANSACTIONS."""
        return self.job


@dataclass(slots=True, eq=False)
class Call:
    """A request that a reader has not answered yet."""

    session: Session
    context: RequestContext
    run_here: Task | None = None  # runs it on the server; None for a request about a cursor


@dataclass(slots=True, eq=False)
class Link:
    """A reader that is starting or running. ``Handover`` guards its two tables."""

    started_at: float
    heard_at: float
    process: ReaderProcess = field(init=False)
    is_current: bool = False
    is_leaving: bool = False  # it is stopped when its last session has ended
    memory_bytes: int = 0  # that it has for itself
    allowed_bytes: int = 0
    sessions: dict[int, Session] = field(default_factory=dict)
    calls: dict[int, Call] = field(default_factory=dict)

    def send(self, message: ToReader) -> None:
        self.process.send(encode(message))

    def is_ready(self, now: float) -> bool:
        """Whether the reader takes new sessions."""
        return self.is_current and not self.is_leaving and now - self.heard_at < SILENT_SECONDS

    @property
    def counted_bytes(self) -> int:
        """The memory that the server must leave to this reader."""
        return max(self.memory_bytes, self.allowed_bytes if self.sessions else 0)
