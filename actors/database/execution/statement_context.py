"""Defines ``StatementContext``: the user, database and limits with which a statement runs.

Every context begins as ``unbound``. ``Binder.context`` adds a user and a database, and
``Executor.context_of`` the freshness, deadline, cancellation and memory of one transaction. Each
path enters the engine by ``new_transaction``, so it cannot leave a field out. ``actors/DESIGN.md``
lists the paths.
"""

from collections.abc import Callable
from typing import Any, NoReturn

from msgspec import Struct
from msgspec.structs import replace

from rayft.actors.base.limits import QUERY_BYTES_MAX, TRANSACTION_BYTES_MAX
from rayft.actors.database.auth.users import NOBODY
from rayft.actors.database.databases.directory import SYSTEM, DatabaseRecord
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.rpc.requests import Request
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.values.temporal.values import Moment


class StatementContext(Struct, frozen=True, eq=False):
    """The user, database and limits with which statements run.

    It stays valid until users, databases or functions change.
    """

    version: int  # the ``PrivilegeGuard.version`` in which it was made
    user: Request  # only the fields that identify the user are set
    database: DatabaseRecord
    engine: Engine  # for that database's dialect and language
    runtime: Runtime  # provides the wall clock and random numbers
    limits: QueryLimits  # the user's rights, the deadline, the cancellation and the memory
    staleness_seconds: float = 0.0  # the maximum age of the data read; 0 means linearizable
    check_start: Callable[[], None] | None = None  # raises if the graph may not be read

    @classmethod
    def unbound(
        cls, engine: Engine, runtime: Runtime, bytes_max: int, disk_bytes_max: int = 0
    ) -> StatementContext:
        """A context without a user. Any call that needs authorization fails in it."""
        limits = QueryLimits(
            clock=runtime.clock,
            real_time=runtime.now,
            memory_bytes_max=bytes_max,
            authorize=_no_user,
            caller=_no_user,
            temporary_files=runtime.spill_files,
            disk_bytes_max=disk_bytes_max,
            write_bytes_max=TRANSACTION_BYTES_MAX,
            # An operator who switches spilling off relies on large queries failing.
            grows_with_graph=bytes_max == QUERY_BYTES_MAX and disk_bytes_max > 0,
        )
        return cls(-1, Request(login=NOBODY), SYSTEM, engine, runtime, limits)

    def limited(self, **limits: Any) -> StatementContext:
        """Return a copy of this context with other values for some fields of ``limits``."""
        return replace(self, limits=replace(self.limits, **limits))

    def new_transaction(
        self,
        root: Root,
        ids: IdAllocator | None = None,
        *,
        explicit: bool = False,
        shared: bool = True,
        began: Moment | None = None,
        clock: Callable[[], Moment] | None = None,
    ) -> Transaction:
        """Begin a ``Transaction`` of the engine on ``root``. Without ``ids`` it can only read."""
        if self.check_start is not None:
            self.check_start()
        runtime = self.runtime
        return Transaction(
            self.engine,
            root,
            ids,
            now=began or runtime.now(),
            random=runtime.rng,
            read_only=ids is None,
            limits=self.limits,
            explicit=explicit,
            shared=shared,
            clock=clock,
        )


def _no_user(*_: object) -> NoReturn:
    raise GraphError("The current user and database are only available inside a transaction.")
