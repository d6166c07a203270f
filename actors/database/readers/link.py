"""Defines a server's record of one reader process, and the interfaces that start and reach it.

The record has the reader's last report, and the requests that it has not answered yet. ``fleet.py``
keeps one for each reader.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from msgspec import Struct

from rayft.actors.database.readers.messages import ParallelRead, Report, ToReader, encode
from rayft.actors.database.readers.shared_log import SharedLog
from rayft.actors.database.rpc.morsel_messages import MorselMessage
from rayft.actors.database.rpc.replies import Reply

# A reader whose last report is older than this gets no further reads.
SILENT_SECONDS = 2.0


class ReaderProcess(Protocol):
    """The process of a reader. Neither method blocks."""

    def send(self, data: bytes) -> None:
        """Send a message. It is dropped while the reader is starting, and after its end."""

    def stop(self) -> None:
        """End the process."""


class ReaderLauncher(Protocol):
    """Starts the readers of one server."""

    def new_shared_log(self) -> SharedLog | None:
        """Create the memory that the server shares with its readers; None if unsupported."""

    def start(
        self,
        shared_log: SharedLog | None,
        receive: Callable[[bytes], None],
        ended: Callable[[], None],
    ) -> ReaderProcess:
        """Start a reader. ``receive`` is called with each message, and ``ended`` when it exits."""


class ReaderCall(Struct, eq=False):
    """A pending request to a reader. ``then`` gets the reply, or None after a timeout."""

    then: Callable[[Reply | None], None]
    deadline: float


@dataclass(slots=True, eq=False)
class ReaderLink:
    """A server's record of one of its reader processes, which is starting or running."""

    number: int  # from 1, in the order of their starts
    started_at: float
    heard_at: float
    process: ReaderProcess = field(init=False)
    report: Report = field(
        default_factory=lambda: Report((), False, 0, 0, 0, False, [], 0, 0.0, [])
    )
    leaving_sweeps: int = 0  # consecutive sweeps in which the reader was not wanted
    allowed_bytes: int = 0
    calls: dict[int, ReaderCall] = field(default_factory=dict)

    def send(self, message: ToReader) -> None:
        self.process.send(encode(message))

    def send_morsel_message(self, message: MorselMessage) -> None:
        self.send(ParallelRead(message))

    def is_heard(self, now: float) -> bool:
        return now - self.heard_at < SILENT_SECONDS

    def is_ready(self, now: float) -> bool:
        """Whether the reader takes new transactions."""
        return self.report.is_current and self.is_heard(now) and not self.leaving_sweeps

    @property
    def counted_bytes(self) -> int:
        """The memory that the server must leave to this reader."""
        return max(self.report.memory_bytes, self.allowed_bytes if self.report.is_borrowing else 0)
