"""``rayft ping``: measures the latency of a write and of a read through each server.

Unlike the servers' status, this shows what a client of each server would experience right now.
"""

import time
from statistics import median
from typing import Any
from uuid import uuid4

import click

from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.backup.remote_directory import additional_groups, system_of
from rayft.cli.command_client import address_option, connected
from rayft.cli.subcommand import NOT_DONE_STATUS, Subcommand
from rayft.cli.text_table import table_lines
from rayft.handle.database import Database

ROUNDS = 5
SECONDS_MAX = 20.0
GATEWAYS_SECONDS_MAX = 5.0
POLL_SECONDS = 0.2


@click.command(cls=Subcommand)
@address_option
def ping(address: str) -> None:
    """Write and read through every server, and show how long each takes.

    The test write is one entry in the log, which a majority of the servers must store. It changes
    nothing in the graph. Exit status: 0 if all servers answer, 1 otherwise.

    If the cluster has several groups, the command writes and reads in each group.
    """
    with connected(address) as db:
        additional = additional_groups(db)
    failures = 0
    for group in (FIRST_GROUP, *additional):
        if additional:
            click.echo(f"Group {group}")
        try:
            failures += _ping_group(address, system_of(group) if additional else None)
        except click.ClickException as error:
            click.echo(error.message, err=True)
            failures += 1
    if failures:
        raise click.exceptions.Exit(NOT_DONE_STATUS)


def _ping_group(address: str, database: str | None) -> int:
    """Print the latencies of each server in the group of ``database``.

    Returns the number of servers that failed.
    """
    servers = _members(address, database)
    scheme, separator, _ = address.rpartition("://")
    failures = 0
    for row in servers:
        place = row["bolt_address"]
        found = _times(f"{scheme}{separator}{place}", database) if place else "no gateway is known"
        if isinstance(found, str):
            failures += 1
            row.update(write_ms="-", read_ms="-", bolt_address=f"{place or ''}  {found}".strip())
        else:
            row.update(write_ms=f"{found[0]:.1f}", read_ms=f"{found[1]:.1f}")
    columns = ["id", "role", "write_ms", "read_ms", "bolt_address"]
    click.echo("\n".join(table_lines(columns, servers)))
    return failures


def _members(address: str, database: str | None) -> list[dict[str, Any]]:
    """Return the members' rows of SHOW SERVERS, after waiting briefly for their Bolt addresses."""
    deadline = time.monotonic() + GATEWAYS_SECONDS_MAX
    with connected(address) as db:
        while True:
            rows = db.use(database).query("SHOW SERVERS").data()
            members = [row for row in rows if row["role"] not in ("removed", "waiting")]
            if all(row["bolt_address"] for row in members) or time.monotonic() > deadline:
                return members
            time.sleep(POLL_SECONDS)


def _times(address: str, database: str | None) -> tuple[float, float] | str:
    """Return the median write and read latencies in milliseconds, or an error text."""
    read = "CALL db.ping()" if database else "RETURN 1"  # a group's ``system`` runs no queries
    # A question about an unused idempotency key causes a write to the log.
    write = "SHOW TRANSACTION OUTCOME $id"
    try:
        with connected(address) as db:
            return _median(db.use(database), write), _median(db.use(database), read)
    except click.ClickException as error:
        return error.message


def _median(db: Database, statement: str) -> float:
    times = []
    for _ in range(ROUNDS):
        begun = time.perf_counter()
        db.query(statement, id=f"ping-{uuid4().hex}", read=True, timeout=SECONDS_MAX).consume()
        times.append((time.perf_counter() - begun) * 1000)
    return median(times)
