"""``rayft jobs``: lists the jobs of a cluster, or forgets one.

Exit status: 0 all jobs are healthy, or done; 1 a job has a problem, or not done; 2 called wrongly;
3 unknown whether the job was forgotten.
"""

import json

import click

from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.cli.command_client import connected, directory_as_address, server_option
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
    with connected(address, writes=writes) as db:
        statement = LIST_JOBS if forget is None else FORGET_JOB
        found = db.use(SYSTEM_DATABASE).query(statement, job=forget).data()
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
