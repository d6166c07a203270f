"""Executes SHOW QUERY STATISTICS and RESET QUERY STATISTICS for the whole cluster.

All servers are asked at once. SHOW leaves out a server that is silent for a second, or whose
release keeps no totals.
"""

import asyncio
from typing import Any, Final

from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.servers import ask_all_groups
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.rpc import requests
from rayft.actors.database.statements.query_totals import COLUMNS, summed_rows
from rayft.graph.cypher.syntax import commands as c


async def _show(context: CommandContext, action: c.ShowQueryStatistics) -> Table:
    answers = await ask_all_groups(context.caller, requests.QueryStatistics)
    return list(COLUMNS), await asyncio.to_thread(summed_rows, filter(None, answers.values()))


async def _reset(context: CommandContext, action: c.ResetQueryStatistics) -> Table:
    answers = await ask_all_groups(context.caller, requests.QueryStatistics, reset=True)
    servers = sorted({server for _, server in answers})
    silent = {server for (_, server), answer in answers.items() if answer is None}
    return ["server", "reset"], [[server, server not in silent] for server in servers]


FUNCTIONS: Final[dict[type, Any]] = {
    c.ShowQueryStatistics: _show,
    c.ResetQueryStatistics: _reset,
}
