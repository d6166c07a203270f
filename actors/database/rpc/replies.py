"""The reply of a server to a request of a gateway (``requests.py``).

Results travel as finished Bolt bytes, which the gateway only copies to its client.

In the terms of ``errors.py``, FAILED, NOT_LEADER, OVERLOADED and DECLINED say that the request was
not done and never will be. Without any reply the outcome is unknown. For a write, the gateway then
asks the next leader (``requests.Outcome``).
"""

from collections.abc import Iterable
from enum import IntEnum

from msgspec import Struct

from rayft.actors.database.rpc.requests import Request
from rayft.graph.gql import DEFAULT, Diagnostics


class Status(IntEnum):
    """The outcome of a request, or the kind of a notification that is not an answer."""

    DONE = 0  # all rows are here, and ``tail`` is the final summary
    MORE = 1  # the rows that were asked for are here, and there are more
    PARTIAL = 2  # the reply hit its size limit before the requested row count; ask for the rest
    FAILED = 3  # ``head`` is a status code, ``body`` a message, ``tail`` the openCypher error name
    NOT_LEADER = 4  # ``index`` is the term of the server that says so
    OVERLOADED = 5
    ABSENT = 6  # to Outcome and Settle: the write was not committed, and never will be
    FORGOTTEN = 7  # to Outcome and Settle: the write is too old for its outcome to be known
    LOST = 8  # the server has answered, but could not keep the answer
    DECLINED = 9  # the statement must run elsewhere (from a reader, or for ``only_if_small``)
    ABORTED = 10  # a notification: the server has aborted the open transaction with this id
    RUNNING = 11  # a reader's interim notification: the statement has started, and may take long
    READERS = 12  # a notification after WatchReaders: ``body`` is a ``ReaderList`` as MessagePack


SUCCESSES = frozenset((Status.DONE, Status.MORE, Status.PARTIAL))
# The final statuses: after one of these, the gateway asks no other server.
ANSWERS = SUCCESSES | {Status.FAILED, Status.ABSENT, Status.FORGOTTEN}


class Reply(Struct, array_like=True, gc=False):
    """A server's reply to a request. Fields travel by position: append new ones, with defaults."""

    id: int
    status: Status
    index: int = 0  # the log index of what was read or written, for a bookmark
    rows: int = 0  # the number of rows in ``body``
    head: bytes = b""  # the SUCCESS that answers RUN
    body: bytes = b""  # RECORD messages, or the PackStream value that was asked for
    tail: bytes = b""  # the SUCCESS that ends the result
    attempt: int = 0  # copied from ``Request.attempt``
    reserved: bool = False  # a placeholder that keeps the positions of later fields
    committed: bool = False  # MORE, PARTIAL: the rows are those of a write that is committed
    stale: bool = False  # NOT_LEADER: the server's state is older than the read allows
    unwritten: bool = False  # the open transaction has nothing to commit so far
    database: str = ""  # after a successful Begin: the database's real name, never an alias
    diagnostics: Diagnostics | None = None  # set only for FAILED

    def failure_diagnostics(self) -> Diagnostics:
        """The GQLSTATUS and the position of the error in a FAILED reply."""
        return self.diagnostics or DEFAULT

    def answering(self, request: Request) -> Reply:
        """Tag this reply with the attempt number of ``request``, and return it."""
        self.attempt = request.attempt
        return self


class ReaderList(Struct, array_like=True):
    """A server's readers: where each listens, whether it takes transactions, and if it is busy."""

    server_id: int
    readers: list[tuple[tuple[str, ...], bool, bool]]


def lost_replies(replies: Iterable[Reply]) -> list[Reply]:
    """Make small LOST markers to replace replies that take too much memory to keep."""
    return [Reply(r.id, Status.LOST, attempt=r.attempt) for r in replies]
