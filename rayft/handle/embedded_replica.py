"""The methods of an embedded replica's handle, and how that handle is made and unpickled.

``client/replica/`` has the copy, and is loaded at the first use, since it needs the whole engine.
"""

from __future__ import annotations

import secrets
import warnings
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, cast

from rayft._lazy_modules import LazyModule, import_lazily
from rayft.client.awaitable_methods import awaitable
from rayft.client.base_handle import BaseHandle
from rayft.client.discovery import Place
from rayft.client.handle import _reconnected
from rayft.client.query_runner import QueryOptions
from rayft.client.transaction import Transaction

if TYPE_CHECKING:
    from rayft.client.replica import admission, read_transaction, runner
    from rayft.client.replica import follower as followers
    from rayft.client.replica import pool as pools
    from rayft.client.replica import source as sources
else:
    admission = LazyModule("rayft.client.replica.admission")
    followers = LazyModule("rayft.client.replica.follower")
    pools = LazyModule("rayft.client.replica.pool")
    read_transaction = LazyModule("rayft.client.replica.read_transaction")
    runner = LazyModule("rayft.client.replica.runner")
    sources = LazyModule("rayft.client.replica.source")


@dataclass(frozen=True, slots=True)
class ReplicaStatus:
    """The state of this process's copy, as ``EmbeddedReplica.replica_status`` returns it.

    ``state`` is ``"following"`` while there is a copy, and ``"copying"`` while one is due or being
    made. It is ``"ended"`` if no copy may be kept; ``problem`` then says why, and reads go to the
    cluster. ``staleness_seconds`` is the age that the copy can prove, and infinite without a copy.
    ``bookmark`` names the copy's state. ``local_reads`` and ``forwarded_reads`` count the queries
    that the copy and the cluster have answered, and ``copies`` the whole copies that were made.
    ``id`` is the replica's label in the cluster's metrics.
    """

    id: str
    state: Literal["copying", "following", "ended"]
    staleness_seconds: float
    bookmark: int
    local_reads: int
    forwarded_reads: int
    copies: int
    problem: str


class ReplicaMethods(BaseHandle):
    """The methods that a replica has in addition to those of ``Database``."""

    _pool: pools.ReplicaPool
    _source_handle: BaseHandle | None = None  # keeps an embedded database open

    def catch_up(self, timeout: float = 600.0) -> None:
        """Wait until the copy has every write that was acknowledged before this call.

        Reads need no such call. Use it to wait for the copy of a worker process, which is made in
        the background, or to learn why there is none.

        Raises:
            QueryError: the cluster refuses a copy, or ``timeout`` seconds have passed.
            RayftError: the graph does not fit, or this installation differs from the cluster's.
        """
        _check_timeout(timeout)
        self.check_open()
        self._pool.shared.follower.catch_up(timeout)

    acatch_up = awaitable(catch_up)

    def replica_status(self) -> ReplicaStatus:
        """Return the state of this process's copy, without asking the cluster."""
        shared = self._pool.shared
        follower = shared.follower
        copy = follower.copy
        state: Literal["copying", "following", "ended"] = "copying"
        if copy is not None:
            state = "following"
        elif follower.has_ended or self._pool.closed:
            state = "ended"
        return ReplicaStatus(
            follower.source.replica_id,
            state,
            follower.staleness_seconds,
            0 if copy is None else copy.bookmark,
            shared.local_reads,
            shared.forwarded_reads,
            follower.copies,
            str(follower.problem or ""),
        )

    def _managed(self, *, read: bool) -> Transaction:
        """Return the transaction of a transaction function, which reads the copy if it can."""
        self.check_open()
        kind = read_transaction.ReadTransaction if read else Transaction
        transaction = kind._made(self._runner, QueryOptions(read))
        transaction._is_managed = True
        return transaction

    def _reduced(self, place: Place) -> tuple[Any, ...]:
        """The arguments for pickling this handle, which reaches its cluster at ``place``."""
        user = self._runner.impersonated
        bytes_max = self._pool.shared.follower.bytes_max
        of_handle = place, self.bookmark, self.name, user, self._runner.metadata
        return _replica_of_this_process, (self._pool.token, bytes_max, *of_handle)


def new_replica[R: ReplicaMethods](
    kind: type[R], db: BaseHandle, memory_limit_mib: float | None, timeout: float
) -> R:
    """Make a replica of a handle's database, and wait for its copy."""
    _check_timeout(timeout)
    if memory_limit_mib is not None and not _is_positive(memory_limit_mib):
        raise ValueError(
            f"memory_limit_mib must be a positive number or None, not {memory_limit_mib!r:.100}"
        )
    db.check_open()
    bytes_max = None if memory_limit_mib is None else max(int(memory_limit_mib * 2**20), 1)
    lender = db._pool.lender if isinstance(db._pool, pools.ReplicaPool) else db._pool
    source = sources.Source(lender, db.name, db._runner.impersonated)
    follower = followers.Follower(source, bytes_max)
    replica = _handle(kind, secrets.token_hex(16), lambda: follower, db._runner.metadata)
    replica._source_handle = db
    replica._default = db._default
    try:
        follower.check_source()
        follower.catch_up(timeout)
    except admission.InstallationDiffers as error:
        follower.give_up(error)
        warnings.warn(f"{error} Until then, all reads go to the cluster.", stacklevel=3)
    except BaseException:
        replica.close()
        raise
    return replica


def _handle[R: ReplicaMethods](
    kind: type[R],
    token: str,
    new_follower: Callable[[], followers.Follower],
    metadata: Mapping[str, Any],
) -> R:
    pool = pools.ReplicaPool(token, new_follower)
    source = pool.shared.follower.source
    replica = kind._made(pool, source.database)
    replica._runner = runner.ReplicaRunner(
        pool, replica._threads, source.database, source.impersonated, metadata
    )
    return replica


def _replica_of_this_process(
    token: str,
    bytes_max: int | None,
    place: Place,
    bookmark: int,
    name: str | None,
    user: str,
    metadata: Mapping[str, Any],
) -> ReplicaMethods:
    """Restore a pickled replica. Pickles name this module and function, so neither may move."""

    def new_follower() -> followers.Follower:
        source = sources.Source(_reconnected(place, 0)._pool, name, user)
        return followers.Follower(source, bytes_max, is_in_worker=True)

    kind = cast("type[ReplicaMethods]", import_lazily("rayft").EmbeddedReplica)
    replica = _handle(kind, token, new_follower, metadata)
    replica.bookmark = bookmark
    return replica


def _is_positive(number: object) -> bool:
    return isinstance(number, int | float) and 0 < number < float("inf")


def _check_timeout(timeout: float) -> None:
    if not _is_positive(timeout):
        raise ValueError(f"timeout must be a positive number of seconds, not {timeout!r:.100}")
