"""First statements of explicit transactions: on the newest state, and after those in their way.

A transaction that has shown its client nothing may still begin anew. So its first statement runs on
the newest committed state, however long ago BEGIN was. If it would write what another open
transaction has written (``write_locks.py``), what it did is dropped, and it runs again when that
one has ended. Transactions of one statement, which is what drivers' ``execute_query`` makes, queue
in this way, and none of them fails.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from rayft.actors import limits
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.query_service import QueryService, transaction_gone
from rayft.actors.execution.sessions import OpenTransaction
from rayft.actors.execution.write_locks import Held
from rayft.actors.state_machine.replica import Replica

__all__ = ["FirstStatements"]

Run = Callable[[Callable[[], None]], None]


@dataclass(slots=True)
class _Waiting:
    item: PendingRequest
    opened: OpenTransaction
    holder: OpenTransaction
    key: int
    since: float  # when it began to wait for this holder


class FirstStatements:
    """See the module. All but ``submit`` and ``_run`` belongs to the state machine's thread.

    Args:
        run_machine: runs a function in the state machine's thread.
        run_reads: runs a function in a reader thread.
    """

    def __init__(
        self,
        replica: Replica,
        service: QueryService,
        *,
        run_machine: Run,
        run_reads: Run,
        clock: Callable[[], float],
    ) -> None:
        self._replica = replica
        self._service = service
        self._run_machine = run_machine
        self._run_reads = run_reads
        self._clock = clock
        self._waiting: list[_Waiting] = []  # in the order in which they came

    def submit(self, item: PendingRequest, opened: OpenTransaction) -> None:
        """Run it, and answer; from any thread."""
        if opened.version == self._replica.view_version:
            self._run_reads(lambda: self._run(item, opened, may_wait=True))
        else:
            self._run_machine(lambda: self._begin_anew(item, opened))

    def transaction_ended(self) -> None:
        """Somebody may go on; from any thread."""
        if self._waiting:
            self._run_machine(lambda: None)  # ``turn`` comes after it

    def _begin_anew(
        self, item: PendingRequest, opened: OpenTransaction, *, may_wait: bool = True
    ) -> None:
        replica = self._replica
        if replica.leading_term and not opened.cancelled:
            self._service.begin_anew(
                opened,
                replica.view().fork(),
                replica.allocator,
                replica.view_version,
                replica.applied_index,
            )
        self._run_reads(lambda: self._run(item, opened, may_wait=may_wait))

    def _run(self, item: PendingRequest, opened: OpenTransaction, *, may_wait: bool) -> None:
        """In a reader thread."""
        try:
            reply = self._service.run_inside(item, may_wait=may_wait)
        except Held as held:
            waiting = _Waiting(item, opened, held.holder, held.key, self._clock())
            self._run_machine(lambda: self._wait(waiting))
            return
        opened.beginning = False
        self._service.reply(item, reply)
        self.transaction_ended()  # it may have taken other locks than those behind it wait for

    def _wait(self, waiting: _Waiting) -> None:
        waiting.opened.beginning = False
        self._waiting.append(waiting)

    def turn(self) -> None:
        """Let go on whom nobody holds up any more: of those that wait for one thing the first."""
        if not self._waiting:
            return
        now = self._clock()
        next_ones: dict[tuple[int, int], OpenTransaction] = {}
        waiting, self._waiting = self._waiting, []
        for one in waiting:
            if one.opened.cancelled:
                reply = self._service.failed(one.item, transaction_gone(one.opened))
                self._service.reply(one.item, reply)
                continue
            place = id(one.holder), one.key
            if place in next_ones:  # the queue moves
                one.holder, one.since = next_ones[place], now
            late = now > one.since + limits.LOCK_SECONDS_MAX
            if late or not self._is_held(one):
                next_ones[place] = one.opened
                one.opened.beginning = True
                self._begin_anew(one.item, one.opened, may_wait=not late)
            else:
                self._waiting.append(one)

    def _is_held(self, one: _Waiting) -> bool:
        holder = one.holder
        if holder.ended:
            return False
        return holder.beginning or self._service.locks.holds(holder, one.key)
