"""A replica's two requests to its cluster: for a whole copy, and for the commits after it."""

import os
import secrets
import socket
from collections.abc import Callable, Iterator
from math import inf
from typing import Final

from msgspec import msgpack

from rayft.actors.base.bookmarks import INDEXES_PER_GROUP
from rayft.actors.base.clock import server_clock
from rayft.actors.base.formats import OLDEST_PEER_RELEASE
from rayft.actors.database.readers.heap_indexes import drop_search_indexes
from rayft.actors.database.rpc.replica_messages import (
    PROCESS_CHARS_MAX,
    CommitsFound,
    CommitsWanted,
    CopyHead,
    LogPosition,
)
from rayft.bolt import status as codes
from rayft.client.asynchronous import WorkerThreads
from rayft.client.commit_feed import ANSWER_SECONDS_MAX
from rayft.client.connection_pool import ConnectionPool
from rayft.client.errors import NotReachable, QueryError
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.client.replica.borrowed_pool import BorrowedPool
from rayft.client.replica.copy import Copy, CopyOutdated
from rayft.client.seen_states import SeenStates
from rayft.graph.storage.snapshot import read_snapshot

_COMMITS: Final = "CALL rayft.handle.commits($wanted, $seconds)"
# The least time between two changes of the gateway, each of which costs a login.
GATEWAY_SECONDS_MIN: Final = 5.0
# The time limit for telling the leader that a replica closes.
_CLOSING_SECONDS_MAX: Final = 1.0


class Source:
    """The database that a replica follows. Threads may share it.

    Its methods raise ``QueryError`` or ``NotReachable``, change nothing, and may be repeated.
    """

    def __init__(self, pool: ConnectionPool, database: str | None, impersonated: str) -> None:
        self.pool = pool
        self.database = database
        self.impersonated = impersonated
        self.replica_id = secrets.token_hex(6)
        self._process = f"{socket.gethostname()}:{os.getpid()}"[-PROCESS_CHARS_MAX:]
        self._avoided_at = -inf
        self._own_pool = self._new_pool()
        self._runner = self._new_runner(self._own_pool)

    def _new_pool(self) -> BorrowedPool:
        # A replica may outlive a log, as after a recovery, so it must not keep bookmarks.
        return BorrowedPool(self.pool, SeenStates(follows_results=False))

    def _new_runner(self, pool: BorrowedPool) -> QueryRunner:
        return QueryRunner(pool, WorkerThreads(), self.database, self.impersonated)

    def commits(
        self,
        position: LogPosition | None,
        wait_seconds: float,
        staleness_seconds: float,
        *,
        is_copying: bool = False,
    ) -> CommitsFound:
        """Fetch the commits after a position. Without any, the leader waits up to the seconds.

        ``staleness_seconds`` and ``is_copying`` are only for the leader's list of replicas.
        """
        wanted = CommitsWanted(
            position, self.replica_id, self._process, staleness_seconds, is_copying=is_copying
        )
        return self._ask(wanted, wait_seconds, wait_seconds + ANSWER_SECONDS_MAX)

    def prefer_other_gateways(self) -> None:
        """Leave the gateway that has answered last, since it may be cut off from the leader."""
        endpoint = self._own_pool.last_endpoint
        if endpoint is not None and server_clock() - self._avoided_at >= GATEWAY_SECONDS_MIN:
            self._avoided_at = server_clock()
            self.pool.avoid(endpoint)

    def say_goodbye(self) -> None:
        """Have the leader remove this replica from its reports."""
        wanted = CommitsWanted(None, self.replica_id, self._process, 0.0, is_closing=True)
        self._ask(wanted, 0.0, _CLOSING_SECONDS_MAX)

    def _ask(self, wanted: CommitsWanted, wait_seconds: float, timeout: float) -> CommitsFound:
        values = {"wanted": msgpack.encode(wanted), "seconds": wait_seconds}
        try:
            result = self._runner.run(_COMMITS, values, QueryOptions(read=True, timeout=timeout))
        except QueryError as error:
            if error.code != codes.PROCEDURE_NOT_FOUND:
                raise
            raise QueryError(
                codes.DATABASE_UNAVAILABLE,
                f"A server of this cluster runs Rayft {OLDEST_PEER_RELEASE}, which has no embedded "
                "replicas. Upgrade all servers; SHOW SERVERS shows the versions. Nothing was done.",
            ) from None
        return msgpack.decode(result.single()[0], type=CommitsFound)

    def copy(self, state: CommitsFound, on_progress: Callable[[], None]) -> Copy:
        """Load a copy that is at least as new as ``state``. It has no proof of freshness yet.

        ``on_progress`` is called for each piece, and may raise an exception to end the transfer.
        Raises ``CopyOutdated`` if the database was replaced or moved since ``state``.
        """
        runner = self._new_runner(self._new_pool())
        runner.pool.seen.add(state.group * INDEXES_PER_GROUP + state.index)
        options = QueryOptions(read=True, first_rows=1)
        rows = iter(runner.run("BACKUP DATABASE", {"replica": True}, options))
        head = msgpack.decode(next(rows)[0], type=CopyHead)
        start = state.start
        if start is None or not _is_same_database(start, head.position):
            raise CopyOutdated("the database was replaced while its copy began")

        def pieces() -> Iterator[bytes]:
            for (piece,) in rows:
                on_progress()
                yield piece

        root = read_snapshot(pieces(), fills_indexes=False)
        root.database = head.uuid
        drop_search_indexes(root)
        root = root.fork()  # as in ``Copy._applied``
        return Copy(root, start, state.database, head.group, state.settings, head.position.index)


def is_transient(error: Exception) -> bool:
    """Whether an error says only that the cluster cannot answer at present."""
    if not isinstance(error, QueryError):
        return isinstance(error, NotReachable)
    if error.code == codes.AUTHORIZATION_EXPIRED:
        return False
    passing = ("Neo.TransientError.", "Neo.ClientError.Transaction.", "Neo.ClientError.Cluster.")
    return error.retryable or error.outcome == "unknown" or error.code.startswith(passing)


def _is_same_database(first: LogPosition, second: LogPosition) -> bool:
    return (first.cluster_id, first.database) == (second.cluster_id, second.database)
