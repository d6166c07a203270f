"""Tracks the transactions that BEGIN statements have opened, and who is inside them.

The thread or asyncio task that has sent BEGIN *owns* the transaction, which is rolled back when its
owner ends, and when the handle is closed. ``query("BEGIN")`` makes the thread the owner. If a task
made that call, the thread's other tasks are outside until that task (a notebook's cell) ends.

Whatever inherits the owner's ``contextvars`` is inside, too: the tasks of ``gather`` and
``wait_for``, and ``to_thread``. A plain thread inherits nothing, so it may be the owner's helper
or a stranger. Its writes therefore wait for the COMMIT, and are refused if none comes.
"""

from __future__ import annotations

import asyncio
import os
import threading
import time
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rayft.bolt import status as codes
from rayft.client.cancellation import WORK, check_not_given_up
from rayft.client.errors import QueryError

if TYPE_CHECKING:
    from rayft.client.asynchronous import ConcurrencyLimit
    from rayft.client.query_runner import TransactionSession


# Another thread's write is refused once the transaction has been idle for this long, since its
# owner probably waits for that write.
IDLE_SECONDS_MAX = 3.0
# Such a write waits no longer than this for a busy transaction.
WAIT_SECONDS_MAX = 30.0
_POLL_SECONDS = 0.05

# The fields of a request that name its database and its user. A transaction has one of each.
Scope = dict[str, str]
_Task = asyncio.Task[Any] | None
_INHERITED: ContextVar[tuple[BegunTransaction, ...]] = ContextVar("begun", default=())

_OTHER_THREAD: Final = (
    "Another thread has sent BEGIN on this handle and has not committed, so it is unclear whether "
    "this write belongs to that transaction. To share a transaction among threads, pass them the "
    "tx of `with db.transaction() as tx`. To write independently, use db.execute_write."
)
_ABANDONED: Final = (
    "This task was started inside a transaction that has been rolled back since. To write "
    "independently of it, use db.execute_write or db.aexecute_write."
)


class BegunTransaction:
    """A transaction that BEGIN has opened."""

    def __init__(
        self, registry: Begun, owner: Caller, scope: Scope, session: TransactionSession
    ) -> None:
        self.registry = registry
        self.thread = owner.thread
        self.task = owner.task
        self.scope = scope
        self.session = session
        self.ends_with_task = False
        self.lane: ConcurrencyLimit | None = None  # runs its awaited statements one at a time
        self.ended = threading.Event()
        self.is_committed = False
        # Its owner has left it without a commit, so those who inherited it must not write on.
        self.is_abandoned = False

    def is_owned_by(self, thread: object, task: _Task) -> bool:
        if self.ends_with_task or self.thread is not thread:
            return self.task is task is not None
        return self.task is None or self.task is task or self.task.done()

    def tie_to_task(self) -> None:
        """Make the task that has sent BEGIN the owner, instead of its thread."""
        if self.task is not None and not self.ends_with_task:
            self.ends_with_task = True
            self.task.get_loop().call_soon_threadsafe(self.task.add_done_callback, self.abandon)

    def end(self, caller: Caller, *, commit: bool) -> None:
        """Commit or roll back. Raises as ``TransactionSession.end`` does."""
        try:
            self.session.end(commit=commit)
            self.is_committed = commit
        finally:
            # Anybody else cannot clear the owner's context, so later tasks still inherit this one.
            is_owner = self.thread is caller.thread and self.task is caller.task
            self._close(is_abandoned=is_owner and not self.is_committed)

    def abandon(self, _: object = None) -> None:
        """Roll back because the owner has ended. Any thread may call this."""
        if not self.ended.is_set():
            self.session.abort()
            self._close(is_abandoned=self.ends_with_task)

    def _close(self, *, is_abandoned: bool) -> None:
        self.is_abandoned = is_abandoned
        self.registry.open.pop(self, None)
        self.ended.set()


class Caller(NamedTuple):
    """A thread or task, and its relation to the open transactions at the time of its call."""

    thread: object
    task: _Task
    inside: list[BegunTransaction]  # the innermost is the last
    unclear: list[BegunTransaction]  # those of other threads that may write
    is_abandoned: bool

    def transaction_in(self, scope: Scope) -> BegunTransaction | None:
        return next((one for one in reversed(self.inside) if one.scope == scope), None)

    @property
    def is_free(self) -> bool:
        """Whether the caller's writes may commit by themselves at once."""
        return not (self.inside or self.unclear or self.is_abandoned)

    def await_freedom(self, what: str) -> None:
        """Wait until the caller may commit by itself, or raise ``QueryError``."""
        if self.inside:
            raise refusal(
                f"{what} would commit by itself, although BEGIN has opened a transaction. Run it "
                "before BEGIN, or after COMMIT or ROLLBACK."
            )
        if self.is_abandoned:
            raise refusal(_ABANDONED)
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        for transaction in self.unclear:
            while not transaction.ended.wait(_POLL_SECONDS):
                check_not_given_up()
                now = time.monotonic()
                if now > min(deadline, transaction.session.idle_since + IDLE_SECONDS_MAX):
                    break
            if not transaction.is_committed:
                raise refusal(_OTHER_THREAD)


class _ThreadEnd:
    """Rolls a thread's transactions back when the thread's local data is freed."""

    def __init__(self) -> None:
        self.token = object()
        self.process = os.getpid()
        self.transactions: list[BegunTransaction] = []

    def __del__(self) -> None:
        for transaction in self.transactions if self.process == os.getpid() else ():
            transaction.abandon()


class _OfThread(threading.local):
    def __init__(self) -> None:
        self.end = _ThreadEnd()


class Begun:
    """The transactions that BEGIN statements have opened in one pool. Thread-safe."""

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self.is_used = False  # whether BEGIN has ever been run
        self.open: dict[BegunTransaction, None] = {}
        self._process = os.getpid()
        self._of_thread = _OfThread()

    def caller(self) -> Caller:
        """Describe the calling thread or task."""
        if self._process != os.getpid():
            self._reset()
        thread = self._of_thread.end.token
        task = _current_task()
        inherited = [one for one in _INHERITED.get() if one.registry is self]
        is_abandoned = any(
            one.is_abandoned and not (one.thread is thread and one.task is task)
            for one in inherited
        )
        opened = list(self.open)
        inside = [one for one in opened if one in inherited or one.is_owned_by(thread, task)]
        # Another task of the owner's thread is known to be a stranger, since it inherited nothing.
        unclear = [one for one in opened if one.thread is not thread and not one.session.only_reads]
        return Caller(thread, task, inside, unclear, is_abandoned)

    def add(self, owner: Caller, scope: Scope, session: TransactionSession) -> None:
        """Register a transaction. The owner must then call ``adopt``."""
        transaction = BegunTransaction(self, owner, scope, session)
        if WORK.get() is not None:  # the task may have been cancelled, and never adopt it
            transaction.tie_to_task()
        self.open[transaction] = None
        self.is_used = True

    def adopt(self, caller: Caller, *, is_awaited: bool) -> None:
        """Let the caller's later tasks inherit just its open transactions, and tie them to its end.

        Call this in the caller's own thread and context.
        """
        own = [one for one in list(self.open) if one.is_owned_by(caller.thread, caller.task)]
        others = [
            one
            for one in _INHERITED.get()
            if not one.ended.is_set() or (one.is_abandoned and one.task is not caller.task)
        ]
        _INHERITED.set(tuple(dict.fromkeys([*others, *own])))
        for one in own:
            if is_awaited and one.task is caller.task:
                one.tie_to_task()
        self._of_thread.end.transactions = [
            one for one in list(self.open) if one.thread is caller.thread
        ]

    def roll_back(self) -> None:
        """Roll back the transactions of all owners."""
        for transaction in list(self.open):
            transaction.abandon()


def refusal(reason: str) -> QueryError:
    return QueryError(codes.FORBIDDEN_IN_TRANSACTION, f"{reason} Nothing was done.")


def _current_task() -> _Task:
    try:
        return asyncio.current_task()
    except RuntimeError:  # no event loop runs in this thread
        return None
