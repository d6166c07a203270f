"""Applies YIELD, WHERE and RETURN to the rows of a command, as in ``SHOW USERS YIELD user``.

The command's handler produces a table, and the gateway evaluates these clauses on it with a Cypher
engine. This module also describes the plan of a command.
"""

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterable
from functools import cache
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from rayft._lazy_modules import LazyModule
from rayft.actors.database.auth.users import CLUSTER
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.rpc import requests
from rayft.bolt import status as codes
from rayft.graph.authorization.rights import FUNCTION_SUFFIX, Right
from rayft.graph.cypher.reports.plan_text import plan_text
from rayft.graph.cypher.syntax import Mode, ShowCommand
from rayft.graph.cypher.syntax.commands import Command
from rayft.graph.errors import LimitError

if TYPE_CHECKING:
    from rayft.actors.database.execution import runtime, statement_context
    from rayft.graph import engine as engines
    from rayft.graph.cypher.runtime import budget
    from rayft.graph.engine import Engine, Prepared
    from rayft.graph.storage import store
else:
    budget = LazyModule("rayft.graph.cypher.runtime.budget")
    engines = LazyModule("rayft.graph.engine")
    runtime = LazyModule("rayft.actors.database.execution.runtime")
    statement_context = LazyModule("rayft.actors.database.execution.statement_context")
    store = LazyModule("rayft.graph.storage.store")


# The names of the columns, and the rows.
type Table = tuple[list[str], list[list[Any]]]

# The time and memory limits for the Cypher engine in a gateway. It only processes the rows of a
# command, and it shares its process with all clients.
ENGINE_SECONDS_MAX = 30.0
ENGINE_BYTES_MAX = 2**30

# The procedures that drivers and handles call on their own, which need no EXECUTE privilege.
_OF_DRIVERS = ("dbms.routing.", "dbms.cluster.routing.", "rayft.handle.", "rayft.changes.wait")


async def check_execute(context: CommandContext, names: Iterable[str]) -> None:
    """Have a server check the EXECUTE privilege for the named procedures and functions.

    Procedures that drivers call on their own are exempt. A function's name ends with
    ``FUNCTION_SUFFIX``. A name that contains a space stands for a clause, and is skipped.
    """
    client = context.caller.client
    request = requests.ShowMyself(read_only=True, staleness_ms_max=requests.ANY_STALENESS)
    for name in names:
        if name.endswith(FUNCTION_SUFFIX):
            request.functions.append(name.removesuffix(FUNCTION_SUFFIX))
        elif " " not in name and not name.lower().startswith(_OF_DRIVERS):
            request.calls.append(name)
    has_user = client.login.number != CLUSTER or client.impersonated
    if has_user and (request.calls or request.functions):
        await context.caller.in_any_group().read(request)


async def run_engine(
    context: CommandContext, prepare: Callable[[Engine], tuple[Engine, Prepared]]
) -> Table:
    """Prepare and run a statement without a graph in a thread, and return its result as a table.

    ``prepare`` is called with the default engine. It returns the engine to use, and the prepared
    statement. A gateway imports the engine only when a command needs it, and never in its event
    loop.
    """
    cancelled, loop = threading.Event(), asyncio.get_running_loop()

    def wait(question: Coroutine[Any, Any, Any]) -> Any:
        """From the engine's thread, run a coroutine in the event loop and wait for it."""
        asked = asyncio.run_coroutine_threadsafe(question, loop)
        try:
            return asked.result(ENGINE_SECONDS_MAX)
        except TimeoutError:
            asked.cancel()
            text = "The command timed out while privileges were checked. Try again."
            raise LimitError(text, code=codes.TRANSACTION_TIMED_OUT) from None

    @cache
    def authorize(_: Right, name: str) -> None:
        wait(check_execute(context, [name]))

    def rows() -> Table:

        @cache
        def caller(_: object) -> budget.StatementCaller:
            """The user of the statement. A server is asked only if the engine needs that."""
            request = requests.ShowMyself(read_only=True, staleness_ms_max=requests.ANY_STALENESS)
            for user in wait(context.caller.in_any_group().read(request)):
                return budget.StatementCaller(user["name"], roles=tuple(user["roles"]))
            return budget.StatementCaller()

        settings = context.caller.router.delivery.queries
        seconds = min(settings.seconds(context.step.timeout_ms), ENGINE_SECONDS_MAX)
        unbound = _unbound(min(settings.bytes_max, ENGINE_BYTES_MAX))
        engine, prepared = prepare(unbound.engine)
        for name in prepared.shape.analysed.functions:
            authorize(Right.READ, name + FUNCTION_SUFFIX)
        deadline = unbound.runtime.clock() + seconds
        own = replace(unbound, engine=engine).limited(
            deadline_s=deadline, cancelled=cancelled.is_set, authorize=authorize, caller=caller
        )
        result = own.new_transaction(store.Root.empty()).run(prepared, context.parameters)
        return list(result.fields), [list(row) for row in result.rows()]

    try:
        return await asyncio.to_thread(rows)
    finally:
        cancelled.set()


async def select(
    context: CommandContext,
    selection: ShowCommand | None,
    table: Table,
    shown: tuple[str, ...] = (),
    earlier: tuple[str, ...] = (),
) -> Table:
    """Apply YIELD, WHERE and RETURN to a table.

    See ``Engine.show`` for ``shown`` and ``earlier``.
    """
    fields, rows = table
    if selection is None:
        return (list(shown), [row[: len(shown)] for row in rows]) if shown else table
    given = selection, tuple(fields), [tuple(row) for row in rows], shown, earlier
    return await run_engine(context, lambda engine: (engine, engine.show(*given)))


@cache
def _unbound(bytes_max: int) -> statement_context.StatementContext:
    """A statement context that belongs to no database, with a memory limit of ``bytes_max``."""
    in_place = runtime.Runtime(run_reads=lambda task: task())
    return statement_context.StatementContext.unbound(engines.Engine(), in_place, bytes_max)


def plan_summary(command: Command, table: Table) -> dict[str, Any]:
    """The summary fields for EXPLAIN or PROFILE: a plan whose only step is the command."""
    fields, rows = table
    arguments: dict[str, Any] = {"Details": ", ".join(fields)}
    step: dict[str, Any] = {"identifiers": fields, "args": arguments}
    if command.mode is Mode.PROFILE:
        step["rows"] = arguments["Rows"] = len(rows)
    name = "".join(command.name.title().split()[:2])
    leaf = {**step, "operatorType": name, "children": []}
    plan = {**step, "operatorType": "ProduceResults", "children": [leaf]}
    plan["args"] = {**arguments, "string-representation": plan_text(plan)}
    return {"profile" if command.mode is Mode.PROFILE else "plan": plan}
