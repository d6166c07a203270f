"""Two kinds of databases that take statements and give answers of one form.

What a statement writes is taken back, so that all of them see the same graph.
"""

import asyncio
import logging
import signal
import time
from collections.abc import Coroutine, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from random import Random
from threading import Thread
from typing import Any, Protocol

import neo4j
from neo4j.exceptions import DriverError, Neo4jError, ResultFailedError
from neo4j.time import DateTime

from rayft.bolt.status import gql_failure
from rayft.graph.cypher.codegen import ADAPTIVE, Policy
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import IdAllocator, Root
from tests.queries.referee.values import text

__all__ = ["Answer", "Database", "Embedded", "Server", "Watched"]

SECONDS_MAX = 20.0
# How much later a statement has ended if its database keeps to that limit.
_GRACE = 10.0
_TRIES = 5
_AGAIN = "Neo.TransientError"


@dataclass(frozen=True, slots=True)
class Answer:
    """``code`` and ``gqlstatus`` of an error, or else what the statement gave."""

    code: str = ""
    gqlstatus: str = ""
    message: str = ""
    columns: tuple[str, ...] = ()
    rows: tuple[str, ...] = ()
    counters: Mapping[str, int] = field(default_factory=dict)
    notifications: tuple[str, ...] = ()


class Database(Protocol):
    def load(self, statements: Iterable[str]) -> None:
        """Put the graph that these statements make in place of what is there."""

    def ask(self, query: str, **parameters: Any) -> Answer: ...


class Embedded:
    """Rayft's engine in this process."""

    def __init__(self, code_generation: Policy = ADAPTIVE) -> None:
        self._engine = Engine()
        self._engine.code_generation = code_generation
        self._root = Root.empty()
        self._allocator = IdAllocator(0, 0)

    def load(self, statements: Iterable[str]) -> None:
        self._root, self._allocator = Root.empty(), IdAllocator(0, 0)
        self._root.database = "00000000-0000-0000-0000-000000000001"
        for statement in statements:
            transaction = self._begin()
            transaction.run(self._engine.prepare(statement), {}).rows()
            self._root = transaction.root

    def _begin(self) -> Transaction:
        now = DateTime.from_native(datetime.now(UTC))
        limits = QueryLimits(time.monotonic, time.monotonic() + SECONDS_MAX)
        options: dict[str, Any] = {"now": now, "random": Random(), "limits": limits}
        options["explicit"] = True  # COMMIT judges what is left undone, and there is none
        return Transaction(self._engine, self._root.fork(), self._allocator, **options)

    def ask(self, query: str, **parameters: Any) -> Answer:
        try:
            result = self._begin().run(self._engine.prepare(query), parameters)
            rows = tuple(text(row) for row in result.rows())
        except GraphError as error:
            detail = getattr(error, "detail", "")
            status = gql_failure(error.code, error.message, detail, error.diagnostics)
            return Answer(error.code, status["gql_status"], error.message)
        except ValueError as error:
            # An offset of the 19th century, with seconds: the driver has none either.
            return Answer("driver", "", str(error))
        changed = {k.replace("-", "_"): v for k, v in result.statistics.items() if v is not True}
        told = sorted(note.code for note in result.notifications)
        return Answer("", "", "", result.fields, rows, changed, tuple(told))

    def value(self, literal: str) -> Any:
        """What an expression without variables gives."""
        result = self._begin().run(self._engine.prepare(f"RETURN {literal} AS x"), {})
        return next(iter(result.rows()))[0]


class _Overdue(BaseException):
    """Not an ``Exception``, so that nothing on the way takes it for a failure of its own."""


class Watched(Embedded):
    """Ends a statement that goes on after its time limit, with the code ``overdue``.

    For the main thread of a process that needs no alarms for anything else.
    """

    def ask(self, query: str, **parameters: Any) -> Answer:
        def ring(*_: object) -> None:
            raise _Overdue

        signal.signal(signal.SIGALRM, ring)
        signal.setitimer(signal.ITIMER_REAL, SECONDS_MAX + _GRACE)
        try:
            return super().ask(query, **parameters)
        except _Overdue:
            return Answer("overdue", "", "The statement went on after its time limit.")
        finally:
            signal.setitimer(signal.ITIMER_REAL, 0)


class Server:
    """Neo4j, or a running Rayft, behind Bolt. Several threads may ask it at once.

    Some statements make Neo4j 2026.08 wait forever. So whoever asks has a time limit too, which
    only the driver for asyncio can keep.
    """

    def __init__(self, url: str) -> None:
        logging.getLogger("neo4j.notifications").disabled = True
        self._loop = asyncio.new_event_loop()
        Thread(target=self._loop.run_forever, daemon=True).start()
        self._driver = neo4j.AsyncGraphDatabase.driver(url, warn_notification_severity="OFF")

    def _within[Result](self, seconds: float, work: Coroutine[Any, Any, Result]) -> Result:
        """Raises TimeoutError if the answer takes longer."""
        limited = asyncio.wait_for(work, seconds)
        return asyncio.run_coroutine_threadsafe(limited, self._loop).result()

    def load(self, statements: Iterable[str]) -> None:
        for statement in ("MATCH (n) DETACH DELETE n", *statements):
            self.records(statement)

    def ask(self, query: str, **parameters: Any) -> Answer:
        """Asks again where the statement met the locks of another one, or a busy machine."""
        for tries in range(1, _TRIES + 1):
            answer = self._answered(self._ask(query, parameters))
            again = answer.code.startswith(_AGAIN) or ("TimedOut" in answer.code and tries == 1)
            if not again:
                break
        return answer

    async def _ask(self, query: str, parameters: dict[str, Any]) -> Answer:
        async with self._driver.session() as session:
            transaction = await session.begin_transaction(timeout=SECONDS_MAX)
            try:
                return await _answer(await transaction.run(query, parameters))
            finally:
                # It meets the failure of a statement again.
                with suppress(ResultFailedError):
                    await transaction.close()

    def commit(self, query: str, parameters: dict[str, Any], database: str | None) -> Answer:
        """The answer to a statement whose changes stay."""

        async def asked() -> Answer:
            async with self._driver.session(database=database) as session:
                limited = neo4j.Query(query, timeout=SECONDS_MAX)
                return await _answer(await session.run(limited, parameters))

        return self._answered(asked())

    def _answered(self, work: Coroutine[Any, Any, Answer]) -> Answer:
        """A failure is an answer, too."""
        try:
            return self._within(SECONDS_MAX + _GRACE, work)
        except TimeoutError:
            return Answer("driver", "", "no answer in time")
        except Neo4jError as error:
            return Answer(error.code or "", error.gql_status, error.message or "")
        except DriverError as error:
            # The connection broke, or there was no answer in time.
            return Answer(f"{_AGAIN}.Driver" if error.is_retryable() else "driver", "", str(error))
        except (ValueError, OverflowError) as error:
            return Answer("driver", "", str(error))  # a value that the driver cannot read

    def records(self, query: str, **parameters: Any) -> list[neo4j.Record]:
        """The rows of a statement that may begin transactions of its own.

        Raises:
            DriverError, Neo4jError, TimeoutError: there is no answer, or none in time.
        """

        async def asked() -> list[neo4j.Record]:
            async with self._driver.session() as session:
                limited = neo4j.Query(query, timeout=3 * SECONDS_MAX)
                return [record async for record in await session.run(limited, parameters)]

        return self._within(3 * SECONDS_MAX + _GRACE, asked())

    def close(self) -> None:
        self._within(SECONDS_MAX, self._driver.close())
        self._loop.call_soon_threadsafe(self._loop.stop)


async def _answer(result: neo4j.AsyncResult) -> Answer:
    columns = tuple(result.keys())
    rows = tuple([text(record.values()) async for record in result])
    summary = await result.consume()
    changed = {k: v for k, v in vars(summary.counters).items() if type(v) is int and v}
    prefix = "Neo.ClientNotification."
    told = sorted(n["code"].removeprefix(prefix) for n in summary.notifications or ())
    return Answer("", "", "", columns, rows, changed, tuple(told))
