"""Decides which transaction encloses a call of the handle.

A ``with`` block, a managed function and the statement BEGIN each open a transaction, and note it in
one context variable. A call is *inside* if its context has that note, so the tasks of ``gather``
and the calls of ``to_thread`` are inside, too. Other threads and tasks are independent of a block.

Where the context cannot tell a write's place, the write is refused at once:

* BEGIN has no block, so its sender may hand its statements to a thread that inherits nothing, or
  end and leave them to its caller. Only the other tasks of a running sender's loop are independent.
* A generator shares its context with its consumer, who may not know of the generator's block.
* A task may outlive the rollback of the transaction in which it was started.

The cells of a notebook count as one script, although each is a task.
"""

from __future__ import annotations

import asyncio
import inspect
import sys
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from contextvars import ContextVar
from types import FrameType
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rayft.bolt import status as codes
from rayft.client.cancellation import WORK
from rayft.client.errors import QueryError

if TYPE_CHECKING:
    from rayft.client.asynchronous import ConcurrencyLimit
    from rayft.client.query_runner import TransactionSession

# The fields of a request that name its database and its user. A transaction has one of each.
Scope = dict[str, str]
_Task = asyncio.Task[Any] | None
_Job = asyncio.Future[Any] | Future[Any]

_REMEDY: Final = (
    "To write in a transaction, use the tx of `with db.transaction() as tx`. To write outside it, "
    "use db.independent()."
)
_BESIDE_BEGIN: Final = (
    "Another thread has sent BEGIN on this handle and has not committed, so it is unclear whether "
    f"this write belongs to that transaction. {_REMEDY}"
)
_AFTER_SENDER: Final = (
    "The task or call that has sent BEGIN on this handle has ended without COMMIT, so it is "
    f"unclear whether this write belongs to that transaction. Send ROLLBACK to end it. {_REMEDY}"
)
_BESIDE_GENERATOR: Final = (
    "A generator has yielded inside a transaction's block, so it is unclear whether this write "
    f"belongs to that transaction. {_REMEDY}"
)
_AFTER_ROLLBACK: Final = (
    f"This task was started inside a transaction that has been rolled back since. {_REMEDY}"
)


class Enclosing:
    """A transaction to which the handle's calls can belong. This class serves blocks."""

    def __init__(self, registry: Registry, scope: Scope, session: TransactionSession) -> None:
        self.registry = registry
        self.scope = scope
        self.session = session
        self.lane: ConcurrencyLimit | None = None  # runs its awaited statements one at a time
        self.generator: FrameType | None = None  # the one in which the block is written
        self.has_failed_commit = False
        # Its opener cannot take the note back, which therefore stays and means nothing.
        self.is_released = False

    @property
    def is_suspended(self) -> bool:
        return self.generator is not None and self.generator.f_back is None

    def objection(self, task: _Task) -> str:
        """Why a caller with this transaction's note is not plainly inside; empty if it is."""
        if self.session.has_ended:
            return _AFTER_ROLLBACK
        return _BESIDE_GENERATOR if self.is_suspended else ""

    @property
    def is_over(self) -> bool:
        """Whether this transaction's note means nothing any more."""
        is_harmless = self.session.is_committed or self.session.only_reads or bool(self.generator)
        return self.is_released or (self.session.has_ended and is_harmless)

    def enter(self) -> Note:
        """Put the calling context inside. The caller must keep the note only to ``leave``."""
        note = Note(self)
        _NOTES.set((*(one for one in _NOTES.get() if not one.transaction.is_over), note))
        return note


class Begun(Enclosing):
    """A transaction that BEGIN has opened, and its *sender*: a task, a pool's job, or a thread.

    The calling context is put inside. If the sender raises, or is a thread that ends, the
    transaction is rolled back. If a task or a job returns, only a later task in the very same
    context goes on with it.
    """

    def __init__(
        self, registry: Registry, scope: Scope, session: TransactionSession, task: _Task
    ) -> None:
        super().__init__(registry, scope, session)
        self._loop = task and task.get_loop()
        # The context is held weakly, because its end tells that nobody is inside any more.
        self._context = weakref.ref(task.get_context()) if task else None
        self._is_left = False
        shell = _shell_of_cell()
        self._job: _Job | None = None if shell else task or _job_of_pool()
        registry.begun[self] = None
        note = self.enter()
        weakref.finalize(note, self._forgotten).atexit = False
        if shell is not None:
            _pass_to_later_cells(shell, note)
        if self._job is None:
            _OF_THREAD.end.add(self)
        elif isinstance(self._job, Future):
            self._job.add_done_callback(self.review)
        else:
            self._job.get_loop().call_soon_threadsafe(self._job.add_done_callback, self.review)

    @property
    def is_left(self) -> bool:
        """Whether the task or call that has sent BEGIN has returned."""
        self.review()
        return self._is_left

    def review(self, _: object = None) -> None:
        """Notice the end of the sender. One that has raised expects nobody to go on."""
        job = self._job
        if job is None or not job.done():
            return
        self._is_left = True
        self._job = None
        if self._context is None:  # the pool's thread goes on with other jobs, and keeps the note
            self.is_released = True
            self.session.abort()
        if _has_raised(job):
            self.abandon()

    def objection(self, task: _Task) -> str:
        if self.is_left and not self.session.has_ended:
            # ``asyncio.Runner`` runs its tasks in one context.
            goes_on = task and self._context and task.get_context() is self._context()
            return "" if goes_on else _AFTER_SENDER
        return super().objection(task)

    def objection_outside(self, task: _Task) -> str:
        """Why a caller without this transaction's note may not write; empty if it may."""
        is_left = self.is_left
        if self.session.has_ended or self.session.only_reads:
            return ""
        if is_left:
            return _AFTER_SENDER
        return "" if task is not None and task.get_loop() is self._loop else _BESIDE_BEGIN

    def _forgotten(self) -> None:
        """Free the locks, since no context is inside any more."""
        if self.session.is_own and not self.session.has_ended:
            self._is_left = True
            self.session.abort()

    def end(self, *, commit: bool) -> None:
        """Commit or roll back. Raises as ``TransactionSession.end`` does."""
        try:
            self.session.end(commit=commit)
        finally:
            self.has_failed_commit = commit and not self.session.is_committed
            self.registry.begun.pop(self, None)

    def abandon(self) -> None:
        """Roll back without waiting. Any thread may call this."""
        self.session.abort()
        self.session.has_ended = True
        self.registry.begun.pop(self, None)


class Note:
    """Says that a context is inside a transaction."""

    def __init__(self, transaction: Enclosing) -> None:
        self.transaction = transaction
        self._opener = _caller()

    def leave(self) -> None:
        """Take the calling context out of a transaction that has ended."""
        self.transaction.is_released |= _caller() != self._opener
        self.drop()

    def drop(self) -> None:
        _NOTES.set(tuple(one for one in _NOTES.get() if one is not self))


_NOTES: ContextVar[tuple[Note, ...]] = ContextVar("transactions", default=())


class Place(NamedTuple):
    """A caller's relation to the open transactions at the time of its call."""

    task: _Task
    inside: list[Enclosing]  # the innermost is the last
    objection: str  # why a write outside them is refused, if it is
    left: list[Begun]  # those whose senders have returned, so that anybody may roll them back

    def transaction_in(self, scope: Scope) -> Enclosing | None:
        return next((one for one in reversed(self.inside) if one.scope == scope), None)

    @property
    def is_inside_write(self) -> bool:
        return any(not one.session.only_reads for one in self.inside)

    def check_not_inside(self, what: str) -> None:
        """Raise ``QueryError`` if ``what`` would survive the rollback of an enclosing write."""
        if self.is_inside_write:
            raise refusal(
                f"{what} would commit by itself, although it is inside a transaction. Run it "
                f"before or after that. {_REMEDY}"
            )

    def check_free(self, what: str) -> None:
        """Raise ``QueryError`` unless it is clear that ``what`` may commit by itself."""
        self.check_not_inside(what)
        if self.objection:
            raise refusal(self.objection)


class Registry:
    """The transactions of handles that share connections. Thread-safe."""

    def __init__(self) -> None:
        self.begun: dict[Begun, None] = {}  # the open ones of BEGIN

    @property
    def is_idle(self) -> bool:
        """Whether the caller is certainly outside all transactions."""
        return not (self.begun or _NOTES.get())

    def place(self) -> Place:
        """Describe the calling context."""
        work = WORK.get()
        task = _current_task() or (work.task if work else None)
        begun = [one for one in list(self.begun) if one.session.is_own]
        left = [one for one in begun if one.is_left and not one.session.has_ended]
        noted = [note.transaction for note in self._notes() if not note.transaction.is_over]
        inside = []
        objections = [one.objection_outside(task) for one in begun if one not in noted]
        for one in noted:
            if not (objection := one.objection(task)):
                inside.append(one)
            elif not one.session.only_reads:
                objections.append(objection)
        return Place(task, inside, next(filter(None, objections), ""), left)

    def rolled_back(self) -> TransactionSession | None:
        """The caller's transaction that has ended without a ROLLBACK, as by a failed COMMIT."""
        sessions = (note.transaction.session for note in self._notes())
        return next((one for one in sessions if one.has_ended and not one.is_committed), None)

    def leave(self, place: Place) -> None:
        """Take the caller out of ended transactions, after its BEGIN, COMMIT or ROLLBACK."""
        for note in self._notes():
            one = note.transaction
            if not one.session.has_ended:
                continue
            if one not in place.inside:
                note.drop()
            elif one.has_failed_commit:
                one.is_released = True  # the note stays for the error handler's ROLLBACK
            else:
                note.leave()

    def roll_back(self) -> None:
        """Roll back the transactions of BEGIN."""
        for transaction in list(self.begun):
            if transaction.session.is_own:
                transaction.is_released = True
                transaction.abandon()

    def _notes(self) -> list[Note]:
        ours = (one for one in _NOTES.get() if one.transaction.registry is self)
        return [one for one in ours if one.transaction.session.is_own]


class _ThreadEnd:
    """Rolls a thread's transactions back when the thread's local data is freed."""

    def __init__(self) -> None:
        self._transactions: list[Begun] = []

    def add(self, new: Begun) -> None:
        self._transactions = [*(t for t in self._transactions if not t.session.has_ended), new]

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        # At the end of the program, modules are gone, and the closed sockets roll back.
        for transaction in () if is_finalizing() else self._transactions:
            if transaction.session.is_own and not transaction.session.has_ended:
                transaction.abandon()


class _OfThread(threading.local):
    def __init__(self) -> None:
        self.end = _ThreadEnd()


_OF_THREAD = _OfThread()


def generator_at(frame: FrameType | None) -> FrameType | None:
    """The frame of the generator in which a block is written, if any.

    Context managers that wrap the block are skipped, and so are the generators of ``contextlib``.
    """
    while frame is not None and (_is_in(frame, "contextlib") or frame.f_code.co_name in _ENTERING):
        frame = frame.f_back
    if frame is None or not frame.f_code.co_flags & _GENERATORS:
        return None
    return generator_at(frame.f_back) if _is_in(frame.f_back, "contextlib") else frame


_ENTERING: Final = ("__enter__", "__aenter__")
_GENERATORS: Final = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR


def refusal(reason: str) -> QueryError:
    return QueryError(codes.FORBIDDEN_IN_TRANSACTION, f"{reason} Nothing was done.")


def _is_in(frame: FrameType | None, module: str) -> bool:
    return frame is not None and frame.f_globals.get("__name__") == module


def _shell_of_cell() -> Any:
    """IPython's shell, if the caller is a cell, and not a task that a cell has started."""
    frame: FrameType | None = sys._getframe()
    while frame is not None and not _is_in(frame, "asyncio.events"):
        if _is_in(frame, "IPython.core.interactiveshell") and frame.f_code.co_name == "run_code":
            return frame.f_locals["self"]
        frame = frame.f_back
    return None


def _pass_to_later_cells(shell: Any, note: Note) -> None:
    """Put a note into the shell's context. A cell with ``await`` runs in a copy of that."""

    def after_cell() -> None:
        shell.events.unregister("post_execute", after_cell)
        if not (note in _NOTES.get() or note.transaction.session.has_ended):
            _NOTES.set((*_NOTES.get(), note))

    shell.events.register("post_execute", after_cell)


def _job_of_pool() -> _Job | None:
    """The running job of a ``ThreadPoolExecutor``, or of AnyIO's threads, which FastAPI uses."""
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        if _is_in(frame, "concurrent.futures.thread"):
            future = getattr(frame.f_locals.get("self"), "future", None)
            if isinstance(future, Future):
                return future
        elif _is_in(frame, "anyio._backends._asyncio"):
            future = frame.f_locals.get("future")
            if isinstance(future, asyncio.Future):
                return future
        frame = frame.f_back
    return None


def _has_raised(job: _Job) -> bool:
    """Whether a finished job has raised, or was cancelled."""
    if job.cancelled():
        return True
    if isinstance(job, asyncio.Task):
        # ``exception()`` would keep asyncio from logging an error that nobody fetches.
        return bool(job.get_stack(limit=1))
    return job.exception() is not None


def _caller() -> tuple[int, object]:
    task = _current_task()
    return threading.get_ident(), task and weakref.ref(task)  # a later task may get the same id


def _current_task() -> _Task:
    try:
        return asyncio.current_task()
    except RuntimeError:  # no event loop runs in this thread
        return None
