"""``rayft ping``: times one write to the log and one read through each server.

Unlike the servers' status, this shows what a client of each server would experience right now.
"""

import time
from collections.abc import Callable
from statistics import median
from typing import Any
from uuid import uuid4

import click
import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.backup.remote_directory import further_groups, system_of
from rayft.cli.command_client import Failed, address_option, connected
from rayft.cli.subcommand import NOT_DONE_STATUS, Subcommand
from rayft.cli.text_table import table_lines
from rayft.graph.errors import message_of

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
    try:
        with connected(address) as driver, driver.session() as session:
            further = further_groups(session)
    except (DriverError, Neo4jError) as error:
        raise Failed(message_of(error)) from None
    failures = 0
    for group in (FIRST_GROUP, *further):
        if further:
            click.echo(f"Group {group}")
        try:
            failures += _ping_group(address, system_of(group) if further else None)
        except (DriverError, Neo4jError) as error:
            click.echo(message_of(error), err=True)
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
    with connected(address) as driver, driver.session(database=database) as session:
        while True:
            # The gateway waits for a leader. Retries of the driver would only repeat that wait.
            rows = session.run("SHOW SERVERS").data()
            members = [row for row in rows if row["role"] not in ("removed", "waiting")]
            if all(row["bolt_address"] for row in members) or time.monotonic() > deadline:
                return members
            time.sleep(POLL_SECONDS)


def _times(address: str, database: str | None) -> tuple[float, float] | str:
    """Return the median write and read latencies in milliseconds, or an error text."""
    try:
        with (
            connected(address) as driver,
            driver.session(database=database, default_access_mode="READ") as session,
        ):
            return _median(lambda: _write(session)), _median(lambda: _read(session, database))
    except Failed as error:
        return error.message
    except (DriverError, Neo4jError) as error:
        return message_of(error)


def _median(work: Callable[[], None]) -> float:
    times = []
    for _ in range(ROUNDS):
        begun = time.perf_counter()
        work()
        times.append((time.perf_counter() - begun) * 1000)
    return median(times)


def _write(session: neo4j.Session) -> None:
    """Cause a write to the Raft log, by querying the outcome of an unused idempotency key."""
    query = neo4j.Query("SHOW TRANSACTION OUTCOME $id", timeout=SECONDS_MAX)
    session.run(query, id=f"ping-{uuid4().hex}").consume()


def _read(session: neo4j.Session, database: str | None) -> None:
    text = "CALL db.ping()" if database else "RETURN 1"  # a group's ``system`` runs no queries
    session.run(neo4j.Query(text, timeout=SECONDS_MAX)).consume()
