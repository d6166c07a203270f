"""What a server is doing for its clients: shown, and ended by others than the client.

A transaction is one of two things here. An autocommit query is its request (``PendingRequest``)
from when it is taken until it is answered and read to the end; an explicit one is an
``OpenTransaction``. The name that SHOW TRANSACTIONS gives either is made of the gateway's key and
the request's number: it is the same on every server, and never used again.

Ending one is setting a flag, which its budget looks at with every chunk. Whether that came in time
is known only where writes are executed: there, in the state machine's thread, the answer is given
(``outcome``), so "terminated" is never said of what will be committed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from neo4j.time import Duration

from rayft.actors.execution.pending_request import PendingRequest, Stage
from rayft.actors.execution.rights import Guard
from rayft.actors.execution.sessions import OpenTransaction, Owner, Sessions
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.rpc.requests import Begin, Request, Run
from rayft.actors.statements.transaction_rows import ENDED, NOT_FOUND, transaction_name
from rayft.graph.cypher.temporal.values import Moment, date_time_of

__all__ = ["RunningTransactions", "Target", "outcome"]

# A request whose answer never came, because its leader was deposed, is forgotten so long after its
# deadline.
FORGET_SECONDS = 60.0
_QUERY_CHARS_MAX = 10_000

TOO_LATE = (
    "The transaction has been executed, and its changes are being replicated. It can no longer "
    "be terminated, and is committed when a majority of the servers has them."
)

Target = PendingRequest | OpenTransaction


class RunningTransactions:
    """See the module. Thread-safe: single operations on dictionaries, and flags."""

    def __init__(
        self,
        sessions: Sessions,
        clock: Callable[[], float],
        now: Callable[[], Moment],
        guard: Guard,
        send: Callable[[int, list[Reply]], None],
    ) -> None:
        self._send = send
        self._sessions = sessions
        self._clock = clock
        self._now = now
        self._guard = guard
        self._items: dict[tuple[int, int], PendingRequest] = {}

    def began(self, item: PendingRequest) -> None:
        """An autocommit query has been taken."""
        self._items[(item.gateway, item.request.id)] = item

    def answered(self, item: PendingRequest) -> None:
        """Its answer leaves."""
        self._items.pop((item.gateway, item.request.id), None)

    def sweep(self, now: float, leads: bool) -> None:
        """Forget what will never be answered here; ``leads``: this server may execute writes."""
        for item in self._items.copy().values():
            lost = not leads and item.stage is Stage.EXECUTED  # the next leader is asked about it
            if lost or item.deadline + FORGET_SECONDS < now:
                self.answered(item)

    def drop_owner(self, owner: Owner) -> None:
        """The client is gone, or does not want its answers: nothing goes on for it."""
        for item in self._items.copy().values():
            if item.owner == owner:
                item.cancelled = True
        self._sessions.drop_owner(owner)

    def end_logins(self) -> None:
        """Users have changed: nothing goes on for those who may do nothing any more."""
        for item in self._autocommitted():
            if self._guard.is_over(item.request.login):
                item.cancelled = True
        for gateway, opened in self._sessions.open_transactions():
            if self._guard.is_over(opened.request.login):
                self._abort(gateway, opened)

    def _abort(self, gateway: int, opened: OpenTransaction) -> None:
        """End a transaction, and tell its gateway, which would commit one without writes itself."""
        opened.terminated = opened.cancelled = True
        if not opened.request.legacy:
            self._send(gateway, [Reply(opened.id, Status.ABORTED)])

    # ----------------------------------------------------------------- seen

    def _is_shown(self, asker: Request, request: Request) -> bool:
        """Whether whoever asks may know of that one: it is the same user's, or an administrator."""
        name = self._guard.name(asker.login)
        return self._guard.administers(asker) or name == self._guard.name(request.login) != ""

    def rows(self, asker: Request) -> list[list[Any]]:
        """One for each transaction that ``asker`` may see, as ``transaction_rows.ROW`` says."""
        rows = []
        for item in self._autocommitted():
            if not self._is_shown(asker, item.request):
                continue
            status = "Terminated" if item.ended else _STATUS[item.stage]
            rows.append(self._row(item.gateway, item.request, item.request, item.received, status))
        for gateway, opened in self._sessions.open_transactions():
            if not self._is_shown(asker, opened.request):
                continue
            status = "Terminated" if opened.cancelled else "Running"
            rows.append(self._row(gateway, opened.request, opened.running, opened.began_at, status))
        return rows

    def _autocommitted(self) -> list[PendingRequest]:
        """Requests that are not answered, and those whose answers are not read to the end."""
        return [*self._items.copy().values(), *self._sessions.open_autocommitted()]

    def _row(
        self, gateway: int, request: Begin, running: Begin | Run | None, since: float, status: str
    ) -> list[Any]:
        milliseconds = max(0, int((self._clock() - since) * 1000))
        began = date_time_of(self._now()) - Duration(milliseconds=milliseconds)
        text = running.statement.query if running is not None and running.statement else ""
        return [
            gateway,
            request.connection,
            transaction_name(gateway, request.id),
            0 if running is None else running.id,
            text[:_QUERY_CHARS_MAX],
            began.iso_format() + "Z",
            milliseconds,
            status,
            getattr(request, "idempotency_key", b"").decode("utf-8", "replace"),
            self._guard.name(request.login),
        ]

    # ----------------------------------------------------------------- ended

    def terminate(self, asker: Request, names: Iterable[str]) -> dict[str, Target | None]:
        """Let transactions end; what each name belongs to here. ``outcome`` says what came of it.

        What ``asker`` may not see is not found.

        What has been executed goes on; what waits is never executed, and what runs ends at its next
        look at the budget.
        """
        found: dict[str, Target | None] = dict.fromkeys(names)
        for item in self._autocommitted():
            name = transaction_name(item.gateway, item.request.id)
            if name in found and self._is_shown(asker, item.request):
                item.cancelled = True
                found[name] = item
        for gateway, opened in self._sessions.open_transactions():
            name = transaction_name(gateway, opened.id)
            if name in found and self._is_shown(asker, opened.request):
                self._abort(gateway, opened)
                found[name] = opened
        return found


def outcome(target: Target | None) -> str:
    """What ``terminate`` did; to be asked in the thread that executes writes."""
    if target is None:
        return NOT_FOUND
    if isinstance(target, PendingRequest):
        # Of one that is many transactions, those that have not begun never will.
        done = target.stage is Stage.EXECUTED and target.on_reply is None
    else:
        done = target.executed
    return TOO_LATE if done else ENDED


_STATUS = {
    Stage.WAITING: "Blocked",
    Stage.RUNNING: "Running",
    Stage.EXECUTED: "Closing",
    Stage.FAILED: "Closing",
}
