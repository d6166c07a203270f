"""A handle's explicit transaction, as ``Database.transaction`` returns it."""

from __future__ import annotations

import asyncio
import inspect
import sys
from collections.abc import Callable, Mapping
from types import FrameType
from typing import Any

from rayft.actors.base.errors import RayftError
from rayft.client.asynchronous import ConcurrencyLimit
from rayft.client.enclosing import Enclosing, Note, generator_at
from rayft.client.feedback import with_feedback
from rayft.client.handle_result import Result
from rayft.client.interruption import ROLLED_BACK
from rayft.client.query_runner import NOT_OPEN, QueryOptions, QueryRunner, TransactionSession


class Transaction:
    """An explicit transaction, for use in a ``with`` or ``async with`` block.

    It commits at the end of the block and rolls back if the block raises. Its queries see its own
    writes; others see them when it is committed. A conflict with another transaction, or the loss
    of the leader, raises ``QueryError`` whose ``retryable`` is true: run the whole block again, or
    let ``Database.execute_write`` do that. The handle's own ``query`` inside the block belongs to
    the transaction, too.
    """

    _runner: QueryRunner
    _options: QueryOptions
    _session: TransactionSession | None
    _lane: ConcurrencyLimit | None = None  # runs this transaction's async calls one at a time
    _nested: ConcurrencyLimit | None = None
    _has_turn = False  # if set, ``async with`` does not wait for a concurrency slot
    _encloses = False  # whether the handle's calls inside the block belong to this transaction
    _note: Note | None = None

    @classmethod
    def _made(cls, runner: QueryRunner, options: QueryOptions) -> Transaction:
        self = cls()
        self._runner, self._options, self._session = runner, options, None
        return self

    @with_feedback
    def query(
        self, text: str, parameters: Mapping[str, Any] | None = None, /, **more: Any
    ) -> Result:
        """Run a query in this transaction, and return its result.

        The query's ``$`` parameters are given as a mapping, as keywords, or both. Raises
        ``QueryError`` if the query fails, which also ends the transaction.
        """
        return self._run(text, {**(parameters or {}), **more})

    run = query  # the name in Neo4j's driver

    def _run(self, text: str, parameters: Mapping[str, Any]) -> Result:
        """Run a statement without the feedback that is meant for the program's own."""
        if self._session is None:
            raise RayftError(NOT_OPEN)
        return self._session.run(text, parameters)

    @with_feedback
    async def aquery(
        self, text: str, parameters: Mapping[str, Any] | None = None, /, **more: Any
    ) -> Result:
        """Run a query as ``query`` does, without blocking the event loop."""
        return await self._aside(lambda: self.query(text, parameters, **more))

    async def _aside[T](self, work: Callable[[], T]) -> T:
        """Run ``work`` in a thread. A cancellation rolls the transaction back if it is open."""
        if self._lane is None:
            self._lane = self._runner.asynchronous.lane().for_transaction()
        try:
            return await self._lane.aside(work)
        except asyncio.CancelledError as cancellation:
            if (session := self._session) is not None:
                session.abort()
                cancellation.add_note(ROLLED_BACK)
            raise

    def _check_has_run(self, returned: object) -> None:
        """Raise ``TypeError`` if a transaction function returned a coroutine or a generator."""
        if inspect.iscoroutine(returned):
            returned.close()
            raise TypeError(
                "the transaction function returned a coroutine, which nobody would run: use "
                "await db.aexecute_write(...) or aexecute_read(...). Nothing was done."
            )
        lazy = inspect.isgenerator(returned) or inspect.isasyncgen(returned)
        if lazy and self._session is not None and not self._session.queries:
            raise TypeError(
                "the transaction function returned a generator, whose queries would run after the "
                "transaction has ended: return a list instead. Nothing was done."
            )

    def _end(self, *, commit: bool) -> None:
        session, self._session = self._session, None
        if session is not None:
            session.end(commit=commit)

    def _begin(self) -> None:
        self._session = TransactionSession(self._runner, self._options, self._lane)

    def _enter(self, generator: FrameType | None) -> None:
        """Put the caller's context inside, which a thread of ``_aside`` could not do."""
        if self._encloses and self._session is not None:
            enclosing = Enclosing(self._runner.registry, self._runner.scope, self._session)
            enclosing.lane = self._lane
            enclosing.generator = generator
            self._note = enclosing.enter()

    def _leave(self) -> None:
        if self._note is not None:
            self._note.leave()
            self._note = None

    def __enter__(self) -> Transaction:
        self._begin()
        self._enter(generator_at(sys._getframe(1)))
        return self

    def __exit__(self, kind: Any, error: Any, trace: Any) -> None:
        try:
            self._end(commit=kind is None)
        finally:
            self._leave()

    async def __aenter__(self) -> Transaction:
        generator = generator_at(sys._getframe(1))
        lane = self._runner.asynchronous.lane()
        self._lane = lane.for_transaction()
        async with lane.turn(at_once=self._has_turn):
            await self._aside(self._begin)
        self._enter(generator)
        self._nested = lane.open_nested()
        return self

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None:
        if self._nested is not None:
            self._nested.close()
        try:
            await self._aside(lambda: self._end(commit=kind is None))
        finally:
            self._leave()
