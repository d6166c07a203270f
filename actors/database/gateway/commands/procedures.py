"""Procedures that run in the gateway, because they need information that only it has.

``actors/database/statements/rules.py`` has a rule for each. A call that stands alone, with
parameters or literals as its arguments, is made directly. Any other statement with such calls is
run by an engine without a graph, whose procedures call back into the event loop.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from rayft._lazy_modules import LazyModule
from rayft.actors.database.gateway.commands import connections, embedded_replicas, jobs
from rayft.actors.database.gateway.commands.change_waits import WAIT_COLUMNS, wait_for_changes
from rayft.actors.database.gateway.commands.clients import call_actor, client_addresses
from rayft.actors.database.gateway.commands.cluster_events import cluster_events
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.current_database import resolved
from rayft.actors.database.gateway.commands.databases import change_log
from rayft.actors.database.gateway.commands.progress import list_progress
from rayft.actors.database.gateway.commands.role_tables import named_data
from rayft.actors.database.gateway.commands.tables import (
    ENGINE_SECONDS_MAX,
    Table,
    check_execute,
    run_engine,
)
from rayft.actors.database.gateway.commands.user_tables import own_user
from rayft.actors.database.gateway.commands.users import catch_up
from rayft.actors.database.gateway.session.databases import requested_name
from rayft.actors.database.jobs.rows import JOB_COLUMNS
from rayft.actors.database.rpc import requests
from rayft.actors.database.statements.classification import ProcedureCalls
from rayft.bolt import status as codes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.cypher.syntax import Literal, Parameter
from rayft.graph.cypher.syntax.gds_names import PROGRESS_COLUMNS
from rayft.graph.errors import GraphError

if TYPE_CHECKING:
    from rayft.graph import engine as engines
    from rayft.graph.cypher.runtime import procedure as procedures
    from rayft.graph.engine import Engine, Prepared
else:
    engines = LazyModule("rayft.graph.engine")
    procedures = LazyModule("rayft.graph.cypher.runtime.procedure")


type Rows = list[list[Any]]

_TYPES: Final[Mapping[str, Any]] = {
    "boolean": bool,
    "byte array": bytes | bytearray,
    "list": list | tuple,
    "map": dict,
    "number": int | float,
    "string": str,
}


@dataclass(frozen=True, slots=True)
class _GatewayProcedure:
    """A procedure that a gateway answers: its function and its signature.

    ``inputs`` maps names to types. The last ``optional`` inputs may be left out, or be null.
    """

    run: Callable[..., Awaitable[Rows]]
    inputs: Mapping[str, str]
    outputs: tuple[str, ...]
    optional: int = 0

    async def call(self, context: CommandContext, name: str, arguments: Sequence[Any]) -> Rows:
        required = len(self.inputs) - self.optional
        typed = (
            isinstance(value, _TYPES[kind]) or (value is None and position >= required)
            for position, (value, kind) in enumerate(
                zip(arguments, self.inputs.values(), strict=False)
            )
        )
        if not required <= len(arguments) <= len(self.inputs) or not all(typed):
            signature = ", ".join(f"{each} :: {kind.upper()}" for each, kind in self.inputs.items())
            raise GraphError(
                f"Wrong number or types of arguments: the procedure {name} takes ({signature}). "
                "Nothing was done.",
                code=codes.STATEMENT_ARGUMENT_ERROR,
            )
        return await self.run(context, *arguments)


async def call_procedures(context: CommandContext, action: ProcedureCalls) -> Table:
    """Run a query that calls only gateway procedures: directly if it can, else by an engine."""
    await check_execute(context, [call.name for call in action.calls])
    (part, *other_parts), first = action.query.parts, action.calls[0]
    plain_arguments = [
        each for each in first.arguments or () if isinstance(each, Literal | Parameter)
    ]
    stands_alone = not other_parts and len(part.clauses) == 1 and first.yields is None
    if not stands_alone or tuple(plain_arguments) != first.arguments:
        loop = asyncio.get_running_loop()
        return await run_engine(context, lambda _: _prepare(context, action, loop))
    procedure = PROCEDURES[first.name.lower()]
    parameters = context.parameters
    values = [
        each.value if isinstance(each, Literal) else parameters.get(each.name)
        for each in plain_arguments
    ]
    return list(procedure.outputs), await procedure.call(context, first.name, values)


def _prepare(
    context: CommandContext, action: ProcedureCalls, loop: asyncio.AbstractEventLoop
) -> tuple[Engine, Prepared]:
    """Prepare a statement that runs in another thread, but calls gateway procedures in ``loop``."""

    def bridged(name: str) -> procedures.Procedure:
        procedure = PROCEDURES[name.lower()]

        def run(root: object, arguments: tuple[Any, ...]) -> list[tuple[Any, ...]]:
            call = asyncio.run_coroutine_threadsafe(procedure.call(context, name, arguments), loop)
            return [tuple(row) for row in call.result(ENGINE_SECONDS_MAX)]

        inputs = tuple((each, "any") for each in procedure.inputs)
        outputs = tuple((each, "any") for each in procedure.outputs)
        return procedures.Procedure(
            name, inputs, outputs, run, defaults=(None,) * procedure.optional
        )

    engine = engines.Engine({call.name: bridged(call.name) for call in action.calls})
    return engine, engine.prepare(context.step.command.text)


async def _routing_table(
    context: CommandContext, routing: Any, database: str | None = None
) -> Rows:
    """Return the routing table as a row, for drivers before Bolt 4.3, which lack ROUTE."""
    name = await resolved(context, requested_name(database))
    table = await context.caller.routing_table(name, routing)
    return [[table["ttl"], table["servers"]]]


async def _current_user(context: CommandContext) -> Rows:
    user = await own_user(context)
    flags = ["password_change_required"] if user["change_required"] else []
    return [[user["name"], user["roles"], flags]]


async def _get_metadata(context: CommandContext) -> Rows:
    packed = context.caller.client.metadata
    return [[unpack(packed, 0, RESULTS)[0] if packed else {}]]


async def _set_metadata(context: CommandContext, data: dict[str, Any]) -> Rows:
    context.caller.client.set_metadata(data)
    return []


# Procedures that ``rayft follow`` calls on a standby.


async def _follow_begin(context: CommandContext, source: str, replace: bool) -> Rows:
    # Change capture is off on the standby until it has the initial copy, which includes the
    # source's capture mode.
    await change_log(context.caller, {"source": source, "replace": replace, "mode": "OFF"})
    return []


async def _follow_apply(context: CommandContext, start: str, records: list[Any]) -> Rows:
    await change_log(context.caller, {"from": start, "records": records})
    return []


async def _follow_end(context: CommandContext) -> Rows:
    await change_log(context.caller, {"source": ""})
    return []


# Procedures through which the Python handle and the command line do things that Cypher cannot.


async def _access(context: CommandContext) -> Rows:
    return [list(context.caller.router.in_group(0).access)]


async def _register(context: CommandContext, name: str, registration: bytes) -> Rows:
    request = requests.Register(name=name, registration=bytes(registration))
    reply = await context.caller.write(request)
    await catch_up(context.caller, reply.index)
    return [[reply.index]]


async def _restore_function(
    context: CommandContext, name: str, registration: bytes, replaces: bool, is_dry_run: bool
) -> Rows:
    request = requests.Register(
        name=name,
        registration=bytes(registration),
        is_restored=True,
        replaces=replaces,
        is_dry_run=is_dry_run,
    )
    reply = await context.caller.write(request)
    await catch_up(context.caller, reply.index)
    return []


async def _client_counts(context: CommandContext) -> Rows:
    """Rows of server id and client count. Gateways that do not answer are left out."""
    gateways = list(context.caller.view.gateway_processes.values())
    answers = await asyncio.gather(*(client_addresses(context.caller, each) for each in gateways))
    counts: Counter[int] = Counter()
    for gateway, addresses in zip(gateways, answers, strict=True):
        if addresses is not None:
            counts[gateway.server_id] += len(addresses)
    return [list(pair) for pair in sorted(counts.items())]


async def _statuses(context: CommandContext) -> Rows:
    servers = context.caller.view.introductions()
    answers = await asyncio.gather(*(call_actor(server, "status") for server in servers))
    statuses = sorted(filter(None, answers), key=lambda status: int(status["server_id"]))
    return [[repr(status)] for status in statuses]


_ROUTING: Final = _GatewayProcedure(
    _routing_table, {"context": "map", "database": "string"}, ("ttl", "servers"), optional=1
)
_CONNECTION: Final = (
    "connectionId",
    "connectTime",
    "connector",
    "username",
    "userAgent",
    "serverAddress",
    "clientAddress",
)
_KILLED: Final = ("connectionId", "username", "message")
PROCEDURES: Final[Mapping[str, _GatewayProcedure]] = {
    "dbms.listconnections": _GatewayProcedure(connections.list_connections, {}, _CONNECTION),
    "dbms.killconnection": _GatewayProcedure(
        connections.kill_connection, {"id": "string"}, _KILLED
    ),
    "dbms.killconnections": _GatewayProcedure(
        connections.kill_connections, {"ids": "list"}, _KILLED
    ),
    "dbms.routing.getroutingtable": _ROUTING,
    "dbms.cluster.routing.getroutingtable": _ROUTING,
    "dbms.showcurrentuser": _GatewayProcedure(_current_user, {}, ("username", "roles", "flags")),
    "gds.listprogress": _GatewayProcedure(
        list_progress, {"jobId": "string", "showCompleted": "boolean"}, PROGRESS_COLUMNS, optional=2
    ),
    "tx.getmetadata": _GatewayProcedure(_get_metadata, {}, ("metadata",)),
    "tx.setmetadata": _GatewayProcedure(_set_metadata, {"data": "map"}, ()),
    "rayft.cluster.events": _GatewayProcedure(
        cluster_events, {}, ("time", "event", "server", "term", "observer")
    ),
    "rayft.cluster.jobs": _GatewayProcedure(jobs.list_jobs, {}, JOB_COLUMNS),
    "rayft.cluster.forgetjob": _GatewayProcedure(jobs.forget_job, {"job": "string"}, ("id",)),
    "rayft.handle.report": _GatewayProcedure(jobs.report_job, {"report": "string"}, ()),
    "rayft.import.privileges": _GatewayProcedure(
        named_data, {}, ("holder", "hides", "nodes", "name", "key", "tested")
    ),
    "rayft.changes.wait": _GatewayProcedure(
        wait_for_changes,
        {"from": "string", "seconds": "number"},
        WAIT_COLUMNS,
    ),
    "rayft.cluster.replicas": _GatewayProcedure(
        embedded_replicas.list_replicas, {}, embedded_replicas.REPLICA_COLUMNS
    ),
    "rayft.handle.commits": _GatewayProcedure(
        embedded_replicas.commits_for_replica,
        {"wanted": "byte array", "seconds": "number"},
        ("found",),
    ),
    "rayft.follow.begin": _GatewayProcedure(
        _follow_begin, {"source": "string", "replace": "boolean"}, ()
    ),
    "rayft.follow.apply": _GatewayProcedure(
        _follow_apply, {"from": "string", "records": "list"}, ()
    ),
    "rayft.follow.end": _GatewayProcedure(_follow_end, {}, ()),
    "rayft.handle.access": _GatewayProcedure(_access, {}, ("address", "secret", "certificate")),
    "rayft.handle.clients": _GatewayProcedure(_client_counts, {}, ("server", "clients")),
    "rayft.handle.servers": _GatewayProcedure(_statuses, {}, ("status",)),
    "rayft.handle.register": _GatewayProcedure(
        _register, {"name": "string", "registration": "byte array"}, ("index",)
    ),
    "rayft.handle.restorefunction": _GatewayProcedure(
        _restore_function,
        {"name": "string", "registration": "byte array", "replace": "boolean", "dryRun": "boolean"},
        (),
    ),
}
