"""Applies YIELD, WHERE and RETURN to the rows of a command, and describes its plan."""

from __future__ import annotations

import asyncio
import random
import threading
import time
from collections.abc import Callable, Mapping
from functools import cache
from typing import TYPE_CHECKING, Any, TypeAlias

from rayft.graph.cypher.plan_text import plan_text
from rayft.graph.cypher.syntax import Mode, ShowCommand
from rayft.graph.cypher.syntax.commands import Command

if TYPE_CHECKING:
    from rayft.graph.engine import Engine, Result

__all__ = ["ENGINE_SECONDS_MAX", "Table", "plan_summary", "run_engine", "select"]

# The names of the columns, and the rows.
Table: TypeAlias = tuple[list[str], list[list[Any]]]

# The engine has only the rows of a command to work on here, and shares a process with all clients.
ENGINE_SECONDS_MAX = 30.0


async def run_engine(run: Callable[..., Result]) -> Table:
    """Call ``run(now=, random=, limits=)`` in a thread, and return its result as a table.

    A gateway imports the engine only when a command needs it, and never in its event loop.
    """
    cancelled = threading.Event()

    def rows() -> Table:
        from rayft.graph.engine import QueryLimits

        deadline = time.monotonic() + ENGINE_SECONDS_MAX
        limits = QueryLimits(time.monotonic, deadline, cancelled.is_set)
        result = run(now=time.time_ns(), random=random.Random(), limits=limits)  # noqa: S311
        return list(result.fields), [list(row) for row in result.rows()]

    try:
        return await asyncio.to_thread(rows)
    finally:
        cancelled.set()


async def select(
    selection: ShowCommand | None,
    table: Table,
    parameters: Mapping[str, Any],
    shown: tuple[str, ...] = (),
    earlier: tuple[str, ...] = (),
) -> Table:
    """Apply YIELD, WHERE and RETURN to a table.

    See ``Engine.show`` for ``shown`` and ``earlier``.
    """
    fields, rows = table
    if selection is None:
        return (list(shown), [row[: len(shown)] for row in rows]) if shown else table
    return await run_engine(
        lambda **given: _engine().show(
            selection,
            tuple(fields),
            [tuple(row) for row in rows],
            parameters=parameters,
            shown=shown,
            earlier=earlier,
            **given,
        )
    )


@cache
def _engine() -> Engine:
    from rayft.graph.engine import Engine

    return Engine()


def plan_summary(command: Command, table: Table) -> dict[str, Any]:
    """What EXPLAIN or PROFILE adds to the summary: a plan whose one step is the command."""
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
