"""``BaseHandle``: the methods of a database handle that run statements and transactions.

Users get its subclass ``Database`` (``handle/database.py``), which adds imports, backups, branches
and so on. The tools that implement those features use only this base class.

A handle talks Bolt to a gateway of the cluster, as drivers do (``query_runner.py``), and finds
another one when that is gone (``discovery.py``). It remembers the newest log index that it has
seen, so its reads always show its own writes, from whichever server.
"""

from __future__ import annotations

import operator
import weakref
from collections.abc import Callable, Mapping
from typing import Any, Self

from rayft.actors.base.bookmarks import number_of
from rayft.client.asynchronous import WorkerThreads
from rayft.client.connection_pool import ConnectionPool
from rayft.client.feedback import with_feedback
from rayft.client.handle_result import Result
from rayft.client.metadata import checked_metadata
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.client.transaction import Transaction


class BaseHandle:
    """Runs statements and transactions in one database. ``Database`` adds all other methods."""

    _pool: ConnectionPool
    _threads: WorkerThreads
    _runner: QueryRunner
    _owned: Callable[[], None] | None
    _default = ""  # the database that NEO4J_DATABASE has chosen, if the caller has named none
    _origin: BaseHandle | None = None  # the handle whose connections this one shares

    @classmethod
    def _made(
        cls,
        pool: ConnectionPool,
        name: str | None = None,
        owned: Callable[[], None] | None = None,
        *,
        default: str = "",
    ) -> Self:
        """Create a handle on a connection pool. ``owned`` is called when the handle is closed."""
        self = cls()
        self._pool = pool
        self._threads = WorkerThreads()
        self._default = default if name is None else ""
        self._runner = QueryRunner(pool, self._threads, self._default or name)
        pool.handle = weakref.ref(self)
        self._owned = owned  # releases the servers that were started for this handle
        return self

    @property
    def name(self) -> str | None:
        """The name of the database that this handle uses; None for the user's home database."""
        return self._runner.database

    def use(self, name: str | None) -> BaseHandle:
        """Return a handle to another database, which shares this one's connections."""
        return self._sharing(BaseHandle, name)

    def independent(self) -> BaseHandle:
        """Return a handle whose calls are not refused inside this one's transaction blocks."""
        other = self.use(self.name)
        other._default = self._default
        other._runner = self._runner.independent()
        return other

    def _sharing[D: BaseHandle](self, kind: type[D], name: str | None) -> D:
        """Create a handle of the class ``kind`` that shares this one's connections and threads."""
        self.check_open()
        other = kind()
        other._pool = self._pool
        other._threads = self._threads
        other._origin = self._origin or self
        user = self._runner.impersonated
        metadata = self._runner.metadata
        kind_of_runner = type(self._runner)
        other._runner = kind_of_runner(
            self._pool, self._threads, checked_name(name), user, metadata
        )
        other._runner.family = self._runner.family
        return other

    def _metadata_with(self, more: Mapping[str, Any]) -> dict[str, Any]:
        return checked_metadata({**self._runner.metadata, **checked_metadata(more)})

    @property
    def bookmark(self) -> int:
        """The newest log index that this handle has read or written.

        Set it to another handle's bookmark to be sure to read that handle's writes. You can also
        pass it as ``since`` to ``outcome``. In a cluster with several groups, the number also
        encodes which group's log it refers to.
        """
        return self._runner.bookmark

    @bookmark.setter
    def bookmark(self, index: int | str) -> None:
        self._pool.seen.replace(bookmark_number(index))

    def seen(self, index: int | str) -> None:
        """Advance ``bookmark`` to at least ``index``, so that later reads are at least that new."""
        self._pool.seen.add(bookmark_number(index))

    def check_open(self) -> None:
        """Raise ``RayftError`` if this handle was closed."""
        self._pool.check_open()

    @with_feedback
    def query(
        self,
        text: str,
        parameters: Mapping[str, Any] | None = None,
        /,
        *,
        read: bool | str = False,
        max_staleness: float | None = None,
        timeout: float | None = None,
        transaction_id: str | None = None,
        **more: Any,
    ) -> Result:
        """Run a query in a transaction of its own, and return its result.

        If the connection is lost, the query is sent again to another server, and is still executed
        only once. Inside the block of a transaction that may write, a write is refused, and so is a
        read once the block has written: use the block's ``tx``, or ``independent``.

        Args:
            text: the query in Cypher.
            parameters: the query's ``$`` parameters, as a mapping, or as keywords.
            read: True if the query only reads, so that any server may answer it. A string also sets
                the consistency: ``"linearizable"`` (the default) sees every acknowledged write,
                ``"bookmark"`` all that this handle has seen or written, and ``"local"`` whatever
                the server has applied.
            max_staleness: how many seconds the server that answers a read may be behind;
                ``math.inf`` for any. By default the servers' setting, which is 30 unless it was
                changed.
            timeout: the time limit in seconds. If the database does not answer, the call ends half
                a second later.
            transaction_id: an idempotency key of 1 to 128 bytes. A second write with the same key
                is not executed and returns no rows. ``outcome`` tells whether the write with a
                given key was committed.

        Raises:
            QueryError: the query failed; see its ``retryable`` and ``outcome``.
            ParameterError: a parameter cannot be sent.
            NotReachable: no server has answered for a minute.
        """
        options = QueryOptions(read, max_staleness, timeout, transaction_id)
        return self._runner.run(text, {**(parameters or {}), **more}, options)

    run = query  # the name in Neo4j's driver

    def _stream(
        self, text: str, values: Mapping[str, Any], *, read: bool, timeout: float | None = None
    ) -> Result:
        """Run a query whose rows are too large to be received before they are read."""
        return self._runner.run(text, values, QueryOptions(read, timeout=timeout, first_rows=1))

    def transaction(
        self,
        *,
        read: bool | str = False,
        max_staleness: float | None = None,
        timeout: float | None = None,
        transaction_id: str | None = None,
        isolation: str | None = None,
        metadata: Mapping[str, Any] | None = None,
    ) -> Transaction:
        """Return an explicit transaction, which a ``with`` block or its ``commit`` ends.

        Args:
            isolation: "snapshot" or "serializable"; by default the servers' ``--isolation_level``.
            metadata: as for ``with_metadata``.
            timeout: the time limit of the whole transaction, in seconds.
            read, max_staleness, transaction_id: as for ``query``.
        """
        self.check_open()
        runner = self._runner
        if metadata is not None:
            runner = self.use(self.name)._runner
            runner.metadata = self._metadata_with(metadata)
        options = QueryOptions(read, max_staleness, timeout, transaction_id, isolation)
        return Transaction._made(runner, options)

    def close(self) -> None:
        """Close the handle's connections. Closing the last handle stops an embedded database.

        A handle that ``use`` has returned has no connections of its own, so this does nothing.
        """
        if self._origin is not None:
            return
        self._pool.close()
        self._threads.close()
        owned = self._owned
        self._owned = None
        if owned is not None:
            owned()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: Any, error: Any, trace: Any) -> None:
        self.close()

    def __repr__(self) -> str:
        place = "closed" if self._pool.closed else self._pool.location or "not connected yet"
        user = f" as {self._runner.impersonated}" if self._runner.impersonated else ""
        return f"<{type(self).__name__} {self.name or '(home)'}{user}: {place}>"


def bookmark_number(bookmark: int | str) -> int:
    """Return the number in a bookmark such as ``'rayft:v1:815'``. Raises ``ValueError``."""
    if not isinstance(bookmark, str):
        return operator.index(bookmark)
    if (number := number_of(bookmark)) is None:
        raise ValueError(f"{bookmark!r:.100} is not a bookmark, such as 815 or 'rayft:v1:815'")
    return number


def checked_name(name: str | None) -> str | None:
    """Validate a database name. An empty one is refused: Bolt treats it as the home database."""
    if name is not None and not (isinstance(name, str) and name):
        raise ValueError(f"{name!r} is not the name of a database; None means the home database")
    return name
