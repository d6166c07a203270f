"""Runs the transaction of ``execute_read`` on one state of a replica's copy.

The first statement chooses the state, as a linearizable read does. From the first statement that
the copy declines, the transaction continues on the cluster. That is right only while the graph has
not changed, so the replica checks that after each statement. If it has changed, the transaction
fails with a retryable error, and its function is run again on the cluster alone.

A transaction that the program ends itself cannot be run again, so it is never begun on the copy.
"""

import threading
from collections.abc import Callable, Mapping
from functools import partial
from math import inf
from typing import Any, Final, cast

from rayft.actors.base.errors import RayftError
from rayft.bolt import status as codes
from rayft.client.cancellation import check_not_cancelled
from rayft.client.errors import QueryError
from rayft.client.handle_result import Result
from rayft.client.query_runner import QueryOptions
from rayft.client.replica.runner import ReplicaRunner, Snapshot
from rayft.client.transaction import Transaction
from rayft.client.transaction_session import ENDED, TransactionSession

_CHANGED: Final = (
    "This transaction has begun on an embedded replica, and has a statement that only the cluster "
    "can run, whose graph may have changed meanwhile. Nothing was done; run the transaction again."
)


class ReadTransaction(Transaction):
    """The transaction that a replica's ``execute_read`` passes to its function."""

    _runner: ReplicaRunner

    def _new_session(self, due_at: float) -> TransactionSession:
        self._runner.check_read("A second transaction", self._options)
        begin_on_cluster = partial(TransactionSession, self._runner, self._options, self._limit)
        return cast("TransactionSession", _Session(self._runner, begin_on_cluster))


class _Session:
    """Has the members of ``TransactionSession`` that a ``Transaction`` uses. Thread-safe."""

    only_reads = True
    needs_commit = False

    def __init__(
        self, runner: ReplicaRunner, begin_on_cluster: Callable[[float], TransactionSession]
    ) -> None:
        self._runner = runner
        self._begin_on_cluster = begin_on_cluster
        self._lock = threading.Lock()
        self.queries = 0
        self._first_text = ""
        self._snapshot: Snapshot | None = None  # is set once the copy has answered a statement
        self._remote: TransactionSession | None = None  # is set once the copy has declined one
        self._is_aborted = False
        self._has_ended = False

    def run(
        self,
        text: str,
        parameters: Mapping[str, Any],
        *,
        only_reads: bool = False,
        due_at: float = inf,
    ) -> Result:
        """Run a statement on the copy or on the cluster. Raises ``QueryError``."""
        options = QueryOptions(read=True, due_at=due_at)
        with self._lock:
            if self._has_ended:
                raise RayftError(ENDED)
            self.queries += 1
            if self._remote is None and not self._is_aborted:
                if (result := self._run_locally(text, parameters, options)) is not None:
                    return result
                check_not_cancelled()
            remote = self._on_cluster(due_at)
        result = remote.run(text, parameters, only_reads=only_reads, due_at=due_at)
        if self._snapshot is not None and not self._runner.is_current(self._snapshot, options):
            self._runner.pool.shared.decline_transactions(self._first_text)
            remote.fail(QueryError(codes.LEADER_SWITCH, _CHANGED))
        return result

    def _run_locally(
        self, text: str, parameters: Mapping[str, Any], options: QueryOptions
    ) -> Result | None:
        snapshot = self._snapshot
        if snapshot is None:
            self._first_text = text
            snapshot = self._runner.new_snapshot(text, options)
        if snapshot is None:
            return None
        result = self._runner.read_snapshot(snapshot, text, parameters, options)
        if result is not None:
            self._snapshot = snapshot
        return result

    def _on_cluster(self, due_at: float) -> TransactionSession:
        if self._remote is None:
            self._remote = self._begin_on_cluster(due_at)
        if self._is_aborted:
            self._remote.abort()
        return self._remote

    def abort(self) -> None:
        """Make later statements and the commit fail. Any thread may call this."""
        self._is_aborted = True
        if (remote := self._remote) is not None:
            remote.abort()

    def end(self, *, commit: bool) -> None:
        """End the transaction. A commit raises ``QueryError`` if a statement has failed."""
        with self._lock:
            self._has_ended = True
            remote = self._on_cluster(inf) if commit and self._is_aborted else self._remote
        if remote is not None:
            remote.end(commit=commit)
