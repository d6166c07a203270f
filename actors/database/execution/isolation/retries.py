"""Recognizes the retry of a transaction that has failed in a conflict, so that it gets through.

Beside a value that keeps changing, each attempt would fail as the first one did. So a retry begins
by locking what the failed attempt has written, and by *guarding* what it has read (``locks.py``).
A guard only makes others wait. So a wrong guess costs time, and lets nothing else commit.

Drivers do not mark their retries. A transaction counts as one if it begins with the same query on
the same connection. A pool may choose another connection, so after a second failure the same
statement of the same user counts, too.
"""

import threading
from collections.abc import Hashable

from cachetools import TTLCache

from rayft.actors.base import limits
from rayft.actors.database.execution.context import OpenTransaction
from rayft.actors.database.execution.isolation.locks import Reservation
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.rpc.requests import Statement
from rayft.graph.transactions.read_set import ReadSet

# The number of failures that are remembered, and for how long. Drivers retry for 30 seconds.
FAILURES_MAX = 1_024
REMEMBERED_SECONDS = 30.0


class Retries:
    """The reservations for the retries of recently failed transactions. Thread-safe."""

    def __init__(self, runtime: Runtime) -> None:
        self._clock = runtime.clock
        self._mutex = threading.Lock()
        self._due = TTLCache[Hashable, Reservation](
            2 * FAILURES_MAX, REMEMBERED_SECONDS, runtime.clock
        )
        self._ends_at = 0.0  # all reservations have expired by then

    def note_failure(self, transaction: OpenTransaction) -> None:
        """Make a reservation for the retry of a transaction that has failed in a conflict."""
        recording = transaction.recording
        if recording is None or recording.first is None:
            return
        by_connection, by_statement = _names(transaction, recording.first)
        with self._mutex:
            earlier = transaction.reservation or self._due.get(by_statement)
        now = self._clock()
        reads = ReadSet()
        for one in recording.read_sets():
            # Such a guard holds up all writes, so it is the last resort.
            if earlier is not None or not one.everything:
                reads = reads.joined(one)
        keys = recording.written.joined()[0]
        reservation = Reservation(
            keys=set(keys) if type(keys) is set else set(),
            reads=reads,
            failures=1 if earlier is None else earlier.failures + 1,
            # A later attempt may have lasted longer only because it waited.
            seconds=now - transaction.began_at if earlier is None else earlier.seconds,
        )
        with self._mutex:
            self._ends_at = now + REMEMBERED_SECONDS
            self._due[by_statement] = reservation
            if transaction.request.connection:
                self._due[by_connection] = reservation

    def take(self, transaction: OpenTransaction, first: Statement) -> Reservation | None:
        """Hand out the reservation for a transaction that begins with ``first``, if it has one."""
        if self._clock() >= self._ends_at:
            return None
        by_connection, by_statement = _names(transaction, first)
        with self._mutex:
            found = self._due.pop(by_connection, None)
            shared = self._due.get(by_statement)
            if shared is not None and (shared is found or (not found and shared.failures > 1)):
                return self._due.pop(by_statement, None)
            return found


def _names(transaction: OpenTransaction, first: Statement) -> tuple[Hashable, Hashable]:
    """The names under which a retry is found: by its connection, and by its statement alone."""
    begin = transaction.request
    user = begin.login, begin.token_user, begin.impersonated
    query = transaction.database.record.number, user, hash(first.query)
    parameters = first.parameters[: limits.SHORT_REQUEST_BYTES_MAX]
    return (query, transaction.gateway, begin.connection), (query, hash(bytes(parameters)))
