"""``memgraph_ha follow``: a second cluster that follows another one, and can take its place.

Exit status: 0 stopped, or taken over; 1 not done; 2 called wrongly.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Sequence
from typing import Final

import click
from neo4j.exceptions import DriverError, Neo4jError

from rayft.actors.backup import standby_cluster
from rayft.actors.backup.files import BackupRefused
from rayft.actors.backup.remote_directory import listed
from rayft.actors.backup.standby import NotFollowing, Progress
from rayft.actors.cli.command_client import Address, Failed, cluster_option, connected, new_driver
from rayft.actors.cli.subcommand import run_subcommand

__all__ = ["follow"]

# How often the lag is printed.
REPORT_SECONDS: Final = 10.0


def follow(arguments: Sequence[str]) -> int:
    """Run ``memgraph_ha follow``, and return its exit status."""
    return run_subcommand(_follow, "memgraph_ha follow", arguments)


@click.command(context_settings={"max_content_width": 100})
@click.argument("source", type=Address(routed=True), required=False)
@cluster_option
@click.option(
    "--replace",
    is_flag=True,
    help="Replace the graphs that the following cluster has, and begin with new copies.",
)
@click.option(
    "--take_over",
    "--take-over",
    is_flag=True,
    help="End the following: clients can write to the cluster at --address from now on.",
)
def _follow(
    source: str | None, address: str, database: str | None, replace: bool, take_over: bool
) -> None:
    """Let the cluster at --address follow the one at SOURCE, until this command is stopped.

    The following cluster gets a copy of each database, and then each transaction in order, exactly
    once. Its clients can read, and cannot write. Run this command again to go on, also on another
    host. The user name and password are used for both clusters, and need the role admin.

    With --database, only that one is followed or taken over. NEO4J_DATABASE is ignored here.

    \b
    memgraph_ha follow neo4j://10.0.0.1:7687 --address neo4j://10.9.0.1:7687
    memgraph_ha follow --take-over --address neo4j://10.9.0.1:7687
    """
    if take_over is (source is not None):
        raise click.UsageError("give either SOURCE or --take-over")
    named_by = click.get_current_context().get_parameter_source("database")
    only = database or "" if named_by is click.core.ParameterSource.COMMANDLINE else ""
    try:
        if source is None:
            with connected(address) as target:
                ended = standby_cluster.take_over(target, only)
            followed = listed(sorted(set(ended.values())))
            names = listed(list(ended))
            click.echo(
                f"{address} does not follow {followed} any more, and takes writes to {names}"
            )
        else:
            _keep_following(source, address, only, replace)
    except (NotFollowing, BackupRefused) as error:
        raise Failed(f"{address} cannot follow: {error}.") from None
    except (DriverError, Neo4jError) as error:
        raise Failed(str(getattr(error, "message", None) or error)) from None


def _keep_following(source: str, address: str, only: str, replace: bool) -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    lag = _Lag()
    with new_driver(source) as followed, new_driver(address) as target:
        try:
            standby = standby_cluster.StandbyCluster(followed, source, target, only)
            for progress in standby.run(replace=replace, report=lag.say):
                lag.show(progress)
        except KeyboardInterrupt:
            lag.say("stopped")


class _Lag:
    """Prints a standby's lag periodically, and when it changes."""

    def __init__(self) -> None:
        self._said = ""
        self._at = -REPORT_SECONDS

    def show(self, progress: Progress) -> None:
        """Print the lag if it has changed, after ``REPORT_SECONDS`` at the latest."""
        if progress.transactions:
            behind = f"{progress.transactions:,} transactions, {progress.seconds:.0f} s behind"
        else:
            behind = "up to date"
        text = f"{behind}, {progress.applied:,} transactions applied"
        if progress.databases > 1:
            text += f" in {progress.databases:,} databases"
        if progress.skipped:
            text += f"; not followed: {listed(progress.skipped)}"
        now = time.monotonic()
        caught_up = not progress.transactions and not self._said.startswith("up to date")
        if text != self._said and (caught_up or now - self._at >= REPORT_SECONDS):
            self._at = now
            self.say(text)

    def say(self, text: str) -> None:
        """Print a line with the time of day."""
        self._said = text
        click.echo(f"{time.strftime('%H:%M:%S')} {text}", err=True)
