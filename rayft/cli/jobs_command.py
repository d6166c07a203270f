"""``rayft jobs``: lists the jobs of a cluster, or forgets one.

Exit status: 0 all jobs are healthy, or done; 1 a job has a problem, or not done; 2 called wrongly;
3 unknown whether the job was forgotten.
"""

import json
from typing import Any

import click
import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.bolt import status as codes
from rayft.cli.command_client import (
    CommandOutcomeUnknown,
    Failed,
    connected,
    directory_as_address,
    served,
    server_option,
)
from rayft.cli.job_table import FORGET_HINT, job_lines
from rayft.cli.subcommand import NOT_DONE_STATUS, Subcommand
from rayft.client.cluster_address import holds_database
from rayft.job_reporter import FORGET_JOB, LIST_JOBS


@click.command(cls=Subcommand, rewrite=directory_as_address)
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
@click.option(
    "--forget",
    metavar="JOB",
    help="Forget the jobs with this id or name. A job that still runs comes back.",
)
@server_option
def jobs(as_json: bool, forget: str | None, address: str) -> None:
    """Show the backups, archived logs, standbys and subscribers of PostgreSQL that report here.

    Exit status: 0 if all jobs are healthy, 1 if one needs attention or no server answers.
    """
    writes = forget is not None and holds_database(address)  # no new directory is created
    with connected(served(address, writes=writes)) as driver:
        found = _run(driver, LIST_JOBS) if forget is None else _run(driver, FORGET_JOB, job=forget)
    problems = [problem for job in found for problem in job.get("problems", ())]
    if as_json:
        click.echo(json.dumps(found))
    elif forget is not None:
        click.echo(f"forgot {', '.join(job['id'] for job in found)}")
    else:
        click.echo("\n".join(job_lines(found)) or "No job that this user may see has reported.")
        if problems:
            click.echo("\n  ".join(["\nNeeds attention:", *problems]) + f"\n{FORGET_HINT}")
    if problems:
        raise click.exceptions.Exit(NOT_DONE_STATUS)


def _run(driver: neo4j.Driver, text: str, **parameters: str) -> list[dict[str, Any]]:
    try:
        with driver.session(database=SYSTEM_DATABASE) as session:
            return session.run(text, parameters).data()
    except Neo4jError as error:
        if error.code == codes.COMMIT_OUTCOME_UNKNOWN:
            raise CommandOutcomeUnknown(f"{error.message}") from None
        raise Failed(f"{error.message}") from None
    except DriverError as error:
        failure = CommandOutcomeUnknown if text == FORGET_JOB else Failed
        raise failure(f"the connection was lost ({error}). Run the command again.") from None
