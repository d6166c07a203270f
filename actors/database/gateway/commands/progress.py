"""Implements ``gds.listProgress``, which lists running graph algorithms and projections.

A server reports a job with the transaction that runs it, so users see the jobs of the transactions
that SHOW TRANSACTIONS shows them. A job that has ended is not kept.
"""

from datetime import UTC, datetime, timedelta
from typing import Any

from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.servers import ask_all_groups
from rayft.actors.database.rpc import requests
from rayft.actors.database.statements.transaction_rows import ROW
from rayft.graph.errors import GraphError

_BAR_CHARS = 10


async def list_progress(
    context: CommandContext, job_id: str | None = None, _show_completed: bool | None = None
) -> list[list[Any]]:
    """List all running jobs, or only ``job_id``. Raises ``GraphError`` for an unknown id."""
    answers = await ask_all_groups(context.caller, requests.ShowTransactions)
    rows = [dict(zip(ROW, row, strict=False)) for rows in answers.values() for row in rows or ()]
    found = [
        _shown(row["username"], *row["job"])
        for row in rows
        if row.get("job") and job_id in (None, "", row["job"][0])
    ]
    if job_id and not found:
        # Clients match the text of this error, so it must not change.
        raise GraphError(
            f"No task with job id `{job_id}` was found. It has not begun yet, or has ended.",
            code="Neo.ClientError.Procedure.ProcedureCallFailed",
        )
    return found


def _shown(user: str, job_id: str, task: str, progress: float, seconds: float) -> list[Any]:
    started = datetime.now(UTC) - timedelta(seconds=seconds)
    return [
        user,
        job_id,
        task,
        f"{round(100 * progress, 2):g}%",
        f"[{'#' * int(progress * _BAR_CHARS):~<{_BAR_CHARS}}]",
        "RUNNING",
        started.time().isoformat("milliseconds"),
        f"{int(seconds)} seconds",
    ]
