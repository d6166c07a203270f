"""Recognizes the retry of a transaction that failed in a conflict, and keeps it from starving.

Beside a value that keeps changing, each attempt would fail as the first one did. So a retry begins
by locking what the failed attempt has written, and by *guarding* what it has read (``locks.py``).
A guard only makes others wait. So a wrong guess costs time, and lets nothing else commit.

Drivers do not mark their retries. A transaction counts as one if it begins with the same query on
the same connection. A pool may choose another connection, and a client may build another query. So
the more failures there have been, the less must be the same (``_names``).

A *reservation* holds what the failed attempt wrote and read. It is stored under several *names*,
which are dictionary keys that describe the transaction more or less exactly, such as (user,
connection, query).
"""

import threading
from collections.abc import Hashable

from cachetools import TTLCache
from msgspec import structs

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
        # For each name: the number of failures under it, and the last one's reservation.
        self._reservations = TTLCache[Hashable, tuple[int, Reservation]](
            4 * FAILURES_MAX, REMEMBERED_SECONDS, runtime.clock
        )
        self._all_expired_at = 0.0  # all reservations have expired by then

    def note_failure(self, transaction: OpenTransaction) -> None:
        """Make a reservation for the retry of a transaction that has failed in a conflict."""
        recording = transaction.recording
        if recording is None or recording.first is None:
            return
        names = _names(transaction, recording.first)
        with self._mutex:
            _, same_statement = self._reservations.get(
                _statement_key(transaction, recording.first), (0, None)
            )
        earlier = transaction.reservation or same_statement
        now = self._clock()
        reads = ReadSet()
        for read_set in recording.read_sets():
            # A guard on ``everything`` holds up all writes, so it is set only after a second
            # failure.
            if earlier is not None or not read_set.everything:
                reads = reads.joined(read_set)
        entity_keys = recording.written.joined()[0]
        reservation = Reservation(
            keys=set(entity_keys) if type(entity_keys) is set else set(),
            reads=reads,
            failures=1 if earlier is None else earlier.failures + 1,
            # A later attempt may have lasted longer only because it waited.
            seconds=now - transaction.began_at if earlier is None else earlier.seconds,
        )
        with self._mutex:
            self._all_expired_at = now + REMEMBERED_SECONDS
            for name in names:
                failures, _ = self._reservations.get(name, (0, None))
                self._reservations[name] = max(failures + 1, reservation.failures), reservation

    def take(self, transaction: OpenTransaction, first: Statement) -> Reservation | None:
        """Hand out the reservation for a transaction that begins with ``first``, if it has one."""
        if self._clock() >= self._all_expired_at:
            return None
        names = _names(transaction, first)
        with self._mutex:
            # Each stored value is (failures, reservation). A name counts only if it has failed at
            # least as often as ``names`` demands.
            by_name = {name: entry for name in names if (entry := self._reservations.get(name))}
            ready = [entry for name, entry in by_name.items() if entry[0] >= names[name]]
            if not ready:
                return None
            failures, reservation = ready[0]
            # The reservation is used up, so remove it under each of these names.
            for name, (_, other) in by_name.items():
                if other is reservation:
                    self._reservations.pop(name, None)
        return structs.replace(reservation, failures=failures)


def _statement_key(transaction: OpenTransaction, first: Statement) -> tuple[Hashable, int, int]:
    """Identify a transaction's database and user, its first query's form, and its values."""
    begin = transaction.request
    user = transaction.database.record.number, begin.login, begin.token_user, begin.impersonated
    parameters = first.parameters[: limits.SHORT_REQUEST_BYTES_MAX]
    masked = transaction.bound and transaction.bound.query  # without its literals
    return user, hash(masked), hash((first.query, bytes(parameters)))


def _names(transaction: OpenTransaction, first: Statement) -> dict[Hashable, int]:
    """The names under which a retry is found, the surest first, with the failures each needs.

    * same connection and query form: after 1 failure
    * same query and values, on any connection: after 2
    * same query form on any connection, or any query on the same connection: after 3
    """
    user, query, _ = statement = _statement_key(transaction, first)
    names: dict[Hashable, int] = {statement: 2, (user, query): 3}
    if not transaction.request.connection:
        return names
    connection = transaction.gateway, transaction.request.connection
    return {(user, connection, query): 1, **names, (user, connection): 3}
