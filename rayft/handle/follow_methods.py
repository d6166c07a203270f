"""The methods of ``Database`` that keep a graph equal to tables of PostgreSQL.

This module has the public signatures and their documentation, and the ``Follower`` that ``follow``
returns. ``bulk/following.py`` does the work, and is loaded at the first call.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, cast

from rayft._lazy_modules import LazyModule
from rayft.client.asynchronous import WorkerThreads
from rayft.client.awaitable_methods import awaitable
from rayft.transfer.follow.status import FollowStatus
from rayft.transfer.refresh.summary import REMOVED_FRACTION_MAX

if TYPE_CHECKING:
    from rayft.handle.bulk import following
    from rayft.handle.bulk.following import FollowThread
    from rayft.handle.database import Database
    from rayft.transfer.refresh import difference as refresh
else:
    following = LazyModule("rayft.handle.bulk.following")
    refresh = LazyModule("rayft.transfer.refresh.difference")


class Follower:
    """A thread that applies the changes of PostgreSQL to a graph, as ``Database.follow`` starts it.

    The end of a ``with`` or ``async with`` block stops it. Its messages go to the logger
    ``rayft.follow``.
    """

    _thread: FollowThread
    _threads: WorkerThreads

    @classmethod
    def _made(cls, thread: FollowThread, threads: WorkerThreads) -> Follower:
        self = cls()
        self._thread = thread
        self._threads = threads
        return self

    def status(self) -> FollowStatus:
        """Return the subscriber's state, lag, and dead letters. This sends no request."""
        return self._thread.job.progress.status()

    def catch_up(self, timeout: float = 60.0) -> int:
        """Wait until the graph has everything that the source had committed before this call.

        Returns the number of dead letters: rows, references and tables that could not be applied.
        If there are any, it also warns of them, unless ``skip_missing_nodes`` was given. The call
        writes one small marker to the source's log.

        Raises:
            TimeoutError: ``timeout`` seconds have passed. The subscriber goes on.
            FrameError, QueryError: the subscriber has stopped, or the source does not answer.
        """
        return self._thread.catch_up(timeout)

    def stop(self) -> None:
        """Stop following, and raise the error that has ended the subscriber, if there is one.

        The source keeps its log for the slot until ``Database.follow`` continues, or
        ``Database.unfollow`` removes the slot.
        """
        self._thread.stop()

    acatch_up = awaitable(catch_up)
    astop = awaitable(stop)

    def __enter__(self) -> Follower:
        return self

    def __exit__(self, kind: Any, error: Any, trace: Any) -> None:
        self.stop()

    async def __aenter__(self) -> Follower:
        return self

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None:
        await self.astop()


class FollowMethods:
    """The mixin of ``Database`` with ``follow``, ``unfollow`` and ``wait_for_lsn``."""

    _threads: WorkerThreads

    def follow(
        self,
        source: str = "",
        *,
        mapping: str | os.PathLike[str] = "",
        slot: str = "",
        max_removed: float = REMOVED_FRACTION_MAX,
        skip_missing_nodes: bool = False,
        connect_timeout: float = 0.0,
        **options: Any,
    ) -> Follower:
        """Import tables of PostgreSQL, and keep applying their changes in a thread.

        ::

            with db.follow("postgresql://ada@db.example.com/shop") as follower:
                ...
                follower.catch_up()

        This is ``rayft import --follow``. The call returns after the first import, or at once if an
        earlier subscriber's position can be continued, or if another subscriber has the slot.

        Args:
            source: the database's address. By default, the source that ``mapping`` names.
            slot: the name of the replication slot and its publication. By default, ``rayft_`` and
                the names of the two databases.
            max_removed: as for ``refresh_nodes``. It limits only the first import from a source.
            skip_missing_nodes: ``catch_up`` does not warn of dead letters.
            connect_timeout: how many seconds to wait for a source that is not running yet.
            options: as for ``refresh_files``.

        Raises:
            FrameError: a setting or a privilege is missing, a table cannot be followed, or the
                first import is refused. The message has the SQL that helps.
        """
        guards = refresh.RefreshOptions(False, max_removed, skip_missing_nodes)
        options["mapping"] = mapping
        thread = following.start_following(
            cast("Database", self), source, slot, options, guards, connect_timeout
        )
        return Follower._made(thread, self._threads)

    def unfollow(
        self,
        source: str = "",
        *,
        mapping: str | os.PathLike[str] = "",
        slot: str = "",
        **login: str,
    ) -> str:
        """Remove the slot and the publication of ``follow``, and return a line that says so.

        The graph keeps its data. ``login`` may have ``source_username`` and ``source_password``.
        Raises ``FrameError`` if a subscriber is running, and then removes nothing.
        """
        return following.end_following(
            cast("Database", self), source, slot, {**login, "mapping": mapping}
        )

    def wait_for_lsn(self, lsn: str, *, slot: str = "", timeout: float = 60.0) -> int:
        """Wait until a subscriber, in any process, has applied the source's commits up to ``lsn``.

        Returns the number of dead letters (what could not be applied), and warns if there are any.

        Args:
            lsn: the result of ``SELECT pg_current_wal_lsn()::text`` after your commit.
            slot: needed only if the graph follows several sources.

        Raises:
            TimeoutError: ``timeout`` seconds have passed.
            FrameError: ``lsn`` is not a position, or ``slot`` is needed.
        """
        return following.wait_for_lsn(cast("Database", self), lsn, slot, timeout)

    afollow = awaitable(follow)
    aunfollow = awaitable(unfollow)
    await_for_lsn = awaitable(wait_for_lsn)
