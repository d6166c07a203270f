"""Binds statements to a user and a database: checks the privileges, and caches the result.

A ``Bound`` is valid for one state of the users and the directory (``PrivilegeGuard.version``), and
one record of its database. Registering functions creates new engines, whose statements have new
``Shape`` objects and are bound again. A ``Bound`` does not depend on the schema, because a shape
has a plan for each schema (``statements/prepared.py``).

A *shape* is a statement with its literals replaced by parameters. The *directory* is the replicated
list of databases, in which each database has a *record*.

The executor uses it in this order::

  context = binder.context(request, record)   # the user's engine and limits in that database
  prepared = context.engine.prepare(query)
  bound = binder.bind(context, prepared)      # raises if the user lacks a privilege
"""

from collections.abc import Mapping
from functools import cache, partial
from typing import TYPE_CHECKING, Any

from msgspec import Struct, structs

from rayft._lazy_modules import LazyModule
from rayft.actors.database.databases.directory import SYSTEM, DatabaseRecord
from rayft.actors.database.execution.engine_factory import NewEngine, library_engine
from rayft.actors.database.execution.needs import Demand, rights_for
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.rpc.requests import Request
from rayft.graph.cypher.parser.masking import ALL_LITERALS, masked_text
from rayft.graph.cypher.statements.prepared import Shape
from rayft.graph.cypher.syntax import Mode
from rayft.graph.engine import KEPT_CHARS_MAX, Engine, Prepared

if TYPE_CHECKING:
    from rayft.actors.database.execution import function_health
else:
    function_health = LazyModule("rayft.actors.database.execution.function_health")


# The cache is cleared when it reaches either limit. Shapes are limited because the cache keeps
# their plans in memory.
BINDINGS_MAX = 20_000
SHAPES_MAX = 1_000
_QUERY_CHARS_MAX = 4_000


class Bound(Struct, frozen=True):
    """A statement whose privileges have been checked for one user and one database."""

    version: int  # the version of the privilege guard that allowed the statement
    record: DatabaseRecord
    rights: frozenset[Demand]  # the rights that the statement needs
    writes: bool  # whether the statement writes to the graph, the schema or the projections
    query: str  # with its literals masked, for the query log


class Binder:
    """Owns the query engines, and checks the privileges that statements need.

    Thread-safe without locks.
    """

    def __init__(
        self, runtime: Runtime, settings: QuerySettings, new_engine: NewEngine = Engine
    ) -> None:
        self.guard = PrivilegeGuard()
        self._runtime = runtime
        self.settings = settings
        self._new_engine = new_engine
        self.set_functions({})

    def set_functions(self, functions: Mapping[str, bytes]) -> None:
        """Replace the engines with ones that have these user-defined functions.

        Statements that are already prepared keep the old functions.
        """
        settings = self.settings
        runtime = self._runtime
        failed_at: dict[str, float] = {}

        def on_unavailable(name: str) -> None:
            failed_at[name] = runtime.clock()

        @cache
        def engine_for(language: int, dialect: str | None) -> Engine:
            engine = library_engine(functions, settings, runtime, self._new_engine, on_unavailable)
            # If the default is Cypher 5, a query that names no version may use both versions.
            engine.default_version = "" if language == 5 else str(language)
            engine.memgraph = settings.is_memgraph(dialect)
            return engine

        self.guard.user_code = frozenset(map(str.lower, functions))
        self._failed_at = failed_at
        self._health = (
            function_health.FunctionHealth(functions, are_allowed=settings.user_functions)
            if functions
            else None
        )
        self._engine_for = engine_for
        self.unbound = StatementContext.unbound(
            self.engine(SYSTEM), runtime, settings.bytes_max, settings.disk_bytes_max
        )
        self._bindings: dict[tuple[Any, ...], Bound] = {}
        self._queries: dict[Shape, str] = {}
        self._contexts: dict[tuple[Any, ...], StatementContext] = {}
        self.guard.version += 1

    def function_warnings(self) -> list[str]:
        """Describe the registered functions that this server cannot run."""
        return self._health.warnings(self._runtime.clock(), self._failed_at) if self._health else []

    def engine(self, record: DatabaseRecord) -> Engine:
        """The engine for a database's language and dialect. Databases share engines and plans."""
        return self._engine_for(record.language, record.dialect)

    def context(self, request: Request, record: DatabaseRecord) -> StatementContext:
        """The context of a request's user in a database, without a transaction or a deadline."""
        key = record.number, request.login, request.token_user, request.impersonated
        version = self.guard.version
        user_context = self._contexts.get(key)
        if (
            user_context is not None
            and user_context.version == version
            and user_context.database is record
        ):
            return user_context
        _, login, token_user, impersonated = key
        user = Request(login=login, token_user=token_user, impersonated=impersonated)
        limits = structs.replace(
            self.unbound.limits,
            authorize=partial(self.guard.authorize, user, record),
            restrictions=self.guard.restrictions(user, record),
            nested_properties=self.settings.allows_nested(record),
        )
        if len(self._contexts) >= BINDINGS_MAX:
            self._contexts = {}  # cachetools would need a lock between threads
        user_context = StatementContext(
            version, user, record, self.engine(record), self._runtime, limits
        )
        self._contexts[key] = user_context
        return user_context

    def bind(self, context: StatementContext, prepared: Prepared) -> Bound:
        """Check that a context's user may run a statement.

        Raises as the ``PrivilegeGuard`` does.
        """
        shape = prepared.shape
        user = context.user
        record = context.database
        key = shape, record.number, user.login, user.token_user, user.impersonated
        bound = self._bindings.get(key)
        if bound is not None and bound.version == context.version and bound.record is record:
            return bound
        rights = rights_for(prepared)
        text = shape.text or prepared.text
        self.guard.check_rights(user, record, rights)
        writes = prepared.kind in ("write", "schema") and prepared.mode is not Mode.EXPLAIN
        query = self._queries.get(shape) or _masked(text)
        bound = Bound(context.version, record, frozenset(rights), writes, query)
        if len(self._bindings) >= BINDINGS_MAX or len(self._queries) > SHAPES_MAX:
            self._bindings = {}
            self._queries = {}
        if len(text) <= KEPT_CHARS_MAX:  # the engine does not cache longer statements either
            self._bindings[key] = bound
            self._queries[shape] = query
        return bound

    def is_valid(self, bound: Bound, record: DatabaseRecord) -> bool:
        """Whether ``bound`` is still valid: privileges and database record are unchanged."""
        return bound.version == self.guard.version and bound.record is record


def _masked(text: str) -> str:
    masked = masked_text(text, ALL_LITERALS)
    return masked if len(masked) <= _QUERY_CHARS_MAX else masked[:_QUERY_CHARS_MAX] + " ..."
