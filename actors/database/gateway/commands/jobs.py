"""The procedures that list, forget and report jobs.

A *job* is a program that works on the cluster from outside, such as a backup schedule or a standby.
It reports its state to the cluster, so that ``rayft status`` can show it (``jobs/DESIGN.md``).
"""

import asyncio
from typing import Any

from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.gateway.cluster.caller import Caller, value_of
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.jobs.rows import JOB_COLUMNS
from rayft.actors.database.rpc import requests
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError


async def list_jobs(context: CommandContext) -> list[list[Any]]:
    """List the jobs of all groups, those with problems first.

    An additional group that does not answer is left out.
    """
    callers = map(context.caller.in_group, context.caller.groups())
    jobs_by_group = await asyncio.gather(*map(_jobs_of_group, callers))
    # The first group must answer.
    if jobs_by_group[0] is None:
        raise GraphError(
            "The jobs are unknown, because no server has answered. Nothing was done.",
            code=codes.DATABASE_UNAVAILABLE,
        )
    jobs = [job for jobs in jobs_by_group for job in jobs or ()]
    jobs.sort(key=lambda job: (job["healthy"], job["kind"], job["name"] or "", job["group"]))
    return [[job.get(column) for column in JOB_COLUMNS] for job in jobs]


async def _jobs_of_group(caller: Caller) -> Any:
    """Ask the leader or, without waiting for one, the nearest server. None if neither answers."""
    for server in filter(None, dict.fromkeys((caller.view.serving_leader, caller.view.nearest))):
        if (jobs := await caller.try_ask(server, requests.ShowJobs())) is not None:
            return jobs
    return None


async def _may_have(caller: Caller, job: str) -> bool:
    """Whether an additional group must be asked to forget the job with this id or name.

    A busy leader may list its jobs too late, and still have the job. A silent group without a
    leader is left out, so that it does not hold up the jobs of the others.
    """
    jobs = await _jobs_of_group(caller)
    if jobs is None:
        return bool(caller.view.serving_leader)
    return any(job in (one["id"], one["name"]) for one in jobs)


async def forget_job(context: CommandContext, job: str) -> list[list[Any]]:
    """Forget the jobs with this id or name, and return their ids."""
    forgotten: list[str] = []
    for caller in map(context.caller.in_group, context.caller.groups()):
        if caller.group == FIRST_GROUP or await _may_have(caller, job):
            reply = await caller.write(requests.ForgetJob(job=job))
            # If the leader was lost, its successor only confirms the commit.
            forgotten += value_of(reply) if reply.body else [job]
    if not forgotten:
        raise GraphError(
            f"No job that this user may forget has the id or name '{job:.200}'. Only a job's own "
            "user and administrators may forget it. rayft jobs lists them. Nothing was done.",
            code=codes.STATEMENT_ARGUMENT_ERROR,
        )
    return [[id] for id in forgotten]


async def report_job(context: CommandContext, report: str) -> list[list[Any]]:
    """Send a report to the first group, or to group N if the session is on ``system@N``."""
    caller = context.caller.in_group(context.caller.client.system_group)
    await caller.write(requests.ReportJob(report=report))
    return []
