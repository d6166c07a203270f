"""``rayft follow``: keeps a standby cluster up to date with another cluster, or promotes it.

The command connects to both clusters, runs ``StandbyCluster`` (``backup/standby/``) until it is
stopped, and prints the lag. With ``--take_over``, it makes the standby writable instead, and
reports what the standby lacks. Following PostgreSQL is another command, ``rayft import --follow``.

Exit status: 0 stopped, or taken over; 1 not done; 2 called wrongly.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import click

from rayft.actors.database.databases.standby_reports import Lag
from rayft.backup.files import BackupRefused
from rayft.backup.remote_directory import listed
from rayft.backup.standby.cluster import StandbyCluster
from rayft.backup.standby.database import NotFollowing, StandbyProgress, cluster_id
from rayft.backup.standby.take_over import TakenOver, compare_with_source, take_over
from rayft.backup.standby.users_and_functions import EVERYTHING, FollowChoice
from rayft.cli.command_client import (
    Failed,
    ServerAddress,
    check_replaced,
    cluster_option,
    connected,
    on_own_host,
    unconnected,
)
from rayft.cli.stop_signals import run_until_stopped
from rayft.cli.subcommand import Subcommand
from rayft.client.errors import NotReachable, QueryError

# How often the lag is printed.
REPORT_SECONDS: Final = 10.0
ANSWER_SECONDS_MAX: Final = 5.0


@click.command(cls=Subcommand)
@click.argument("source", type=ServerAddress(routed=True), required=False)
@cluster_option
@click.option(
    "-d",
    "--database",
    metavar="NAME",
    help="Follow or take over only this database.  [default: all of them]",
)
@click.option(
    "--replace",
    is_flag=True,
    help="Replace the standby's existing graphs with new copies from SOURCE.",
)
@click.option(
    "--confirm",
    metavar="CODE",
    help=(
        "With --replace: confirm that the standby's data is discarded, although SOURCE may not "
        "have all of it. The command prints the code when it needs one. The code is valid only "
        "for that situation."
    ),
)
@click.option(
    "--users/--no_users",
    " /--no-users",
    default=None,
    help="Whether the standby's users, roles and privileges are kept equal to those of SOURCE. If "
    "it has any of its own, one of these flags is needed.  [default: yes, unless --database is "
    "given]",
)
@click.option(
    "--no_functions",
    "--no-functions",
    is_flag=True,
    help="Go without the registered functions of SOURCE. They are followed only by a command on a "
    "host of the standby, and not with --database.",
)
@click.option(
    "--no_branches",
    "--no-branches",
    is_flag=True,
    help="Go without the branches of SOURCE. A standby cannot have any.",
)
@click.option(
    "--take_over",
    "takes_over",
    is_flag=True,
    help=(
        "Promote the standby: the cluster at --address stops following and accepts writes. The "
        "command reports which databases lag behind."
    ),
)
def follow(
    source: str | None,
    address: str,
    database: str | None,
    replace: bool,
    confirm: str | None,
    users: bool | None,
    no_functions: bool,
    no_branches: bool,
    takes_over: bool,
) -> None:
    """Let the cluster at --address follow the one at SOURCE, until this command is stopped.

    The standby gets a copy of each database, and then each transaction in order, exactly
    once. It also gets the users, roles, privileges and registered functions. Its clients can read,
    and cannot write. To resume, run this command again. The user name and password are used for
    both clusters, and need the role admin.

    \b
    rayft follow neo4j://10.0.0.1:7687 --address neo4j://10.9.0.1:7687
    rayft follow --take-over --address neo4j://10.9.0.1:7687
    """
    if confirm and not replace:
        raise click.UsageError("--confirm needs --replace")
    if takes_over is (source is not None):
        raise click.UsageError("give either SOURCE or --take-over")
    if users and database:
        raise click.UsageError("users belong to the whole cluster, so --users excludes --database")
    choice = FollowChoice(users, not no_branches, not no_functions)
    if takes_over and choice != EVERYTHING:
        raise click.UsageError(
            "--take-over keeps whatever was followed, so leave out the flags for users, branches "
            "and functions"
        )
    if replace:
        check_replaced(database)
    only = database or ""
    try:
        if source is None:
            _take_over(address, only)
        else:
            _keep_following(source, address, only, choice, replace, confirm or "")
    except (NotFollowing, BackupRefused) as error:
        raise Failed(f"{address} cannot follow: {error}.") from None


def _take_over(address: str, only: str) -> None:
    with connected(address) as target:
        taken = take_over(target, only)
    followed = listed(sorted(set(taken.sources.values())))
    names = listed(list(taken.sources))
    click.echo(f"{address} does not follow {followed} any more, and takes writes to {names}")
    if taken.left_out:
        click.echo(f"not followed, as chosen: {listed(taken.left_out)}")
    lags = _lags_at_source(address, taken, only)
    if lags == []:
        click.echo(f"it has all transactions and denials that {followed} has")
    for text in taken.last_known() if lags is None else lags:
        click.echo(f"warning: {text}", err=True)


def _lags_at_source(address: str, taken: TakenOver, only: str) -> list[Lag] | None:
    """Ask the source cluster how far the standby lags behind it.

    Returns None if the source does not answer in time, or another cluster now has its address.
    """
    found: list[list[Lag]] = []
    if len({(report.source, report.source_cluster_id) for report in taken.reports}) != 1:
        return None
    report = taken.reports[0]
    source = unconnected(report.source)
    target = unconnected(address)
    has_all = not (only or report.only)

    def ask() -> None:
        with suppress(NotReachable, QueryError, OSError, ValueError), source, target:
            if cluster_id(source) == report.source_cluster_id:
                found.append(
                    compare_with_source(source, target, taken, on_own_host, has_all=has_all)
                )

    _briefly(ask)
    return found[0] if found else None


def _briefly(work: Callable[[], None]) -> None:
    """Run ``work`` with a timeout, so that a silent cluster cannot block the command."""
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    thread.join(ANSWER_SECONDS_MAX)


def _keep_following(
    source: str, address: str, only: str, choice: FollowChoice, replace: bool, confirmed: str
) -> None:
    lag = _LagPrinter()
    with unconnected(source) as followed, unconnected(address) as target:
        standby = StandbyCluster(followed, source, target, only, choice, on_own_host)

        def follow() -> None:
            for progress in standby.run(replace=replace, report=lag.say, confirmed=confirmed):
                lag.show(progress)

        if run_until_stopped(follow):
            _briefly(lambda: standby.record_trouble("the command was stopped", is_stopped=True))
            lag.say("stopped")


class _LagPrinter:
    """Prints a standby's lag when it has changed, with a limit on how often."""

    def __init__(self) -> None:
        self._said = ""
        self._at = -REPORT_SECONDS

    def show(self, progress: StandbyProgress) -> None:
        """Print changed progress at most every ``REPORT_SECONDS``, but at once on catching up."""
        if progress.transactions:
            behind = f"{progress.transactions:,} transactions, {progress.seconds:.0f} s behind"
        elif progress.lags:
            behind = f"behind in {listed([lag.name for lag in progress.lags])}"
        else:
            behind = "up to date"
        text = f"{behind}, {progress.applied:,} transactions applied"
        if progress.databases > 1:
            text += f" in {progress.databases:,} databases"
        if progress.skipped:
            text += f"; not followed: {listed(progress.skipped)}"
        now = time.monotonic()
        caught_up = not progress.transactions and not self._said.startswith(behind)
        if text != self._said and (caught_up or now - self._at >= REPORT_SECONDS):
            self._at = now
            self.say(text)

    def say(self, text: str) -> None:
        """Print a line with the time of day."""
        self._said = text
        click.echo(f"{time.strftime('%H:%M:%S')} {text}", err=True)
