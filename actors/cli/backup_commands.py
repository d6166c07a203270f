"""``memgraph_ha backup`` and ``memgraph_ha restore``. ``backup/schedule.py`` has the schedule.

Both connect over Bolt to any one server (``--address``). Exit status: 0 done; 1 certainly not done;
2 called wrongly; 3 unknown whether it was done (a restore whose last answer was lost).
"""

from __future__ import annotations

import signal
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import click
import neo4j
from neo4j.exceptions import DriverError, Neo4jError
from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TransferSpeedColumn

from rayft.actors.backup.files import (
    BackupRefused,
    ShowProgress,
    inspect_backup,
    load_graph,
    receive_backup,
    send_backup,
    verify_backup,
)
from rayft.actors.backup.locations import is_url, local_copy, place_of
from rayft.actors.backup.log_archive import AnswerOfLog, LogArchiver
from rayft.actors.backup.point_in_time import (
    moment_of,
    plan_restore,
    read_chains,
    replay,
    spans_text,
    write_graph,
)
from rayft.actors.backup.schedule import BackupMetrics, Duration, Schedule
from rayft.actors.bookmarks import bookmark_of
from rayft.actors.cli.command_client import Failed, HostPort, Unknown, address_option, connected
from rayft.actors.cli.subcommand import NOT_DONE_STATUS, run_subcommand
from rayft.actors.storage.backup_file import BackupHead
from rayft.bolt import status as codes

__all__ = ["backup", "restore"]

# Rows that the driver asks for at a time: some megabytes.
FETCH_ROWS = 32


@click.group(context_settings={"max_content_width": 100})
def _group() -> None:
    """Save and restore the graph of a running cluster."""


@_group.command("backup")
@click.argument("target")
@address_option
@click.option("--force", is_flag=True, help="Replace the file if it exists.")
@click.option(
    "--verify",
    is_flag=True,
    help="Do not make a backup, but check the one in TARGET: load it and compare its digest.",
)
@click.option(
    "--every",
    type=Duration(),
    metavar="TIME",
    help="Go on making backups, at this interval: 30m, 6h, 1d.",
)
@click.option(
    "--keep",
    type=click.IntRange(1),
    metavar="N",
    help="Keep the newest N backups of the directory, and delete older ones. [default: all]",
)
@click.option(
    "--no_log",
    "--no-log",
    is_flag=True,
    help="With --every: do not archive the log of transactions beside the backups.",
)
@click.option(
    "--metrics_address",
    "--metrics-address",
    metavar="HOST:PORT",
    type=HostPort(),
    help="With --every: serve metrics for Prometheus at this address.",
)
def _backup(
    target: str,
    address: str,
    force: bool,
    verify: bool,
    every: timedelta | None,
    keep: int | None,
    no_log: bool,
    metrics_address: str | None,
) -> None:
    """Write the graph of a running cluster to TARGET, while clients go on working.

    The backup contains the graph at one moment. Any server can make it, not only the leader.

    TARGET is a file, or a place for several backups, each named after its time: a directory, or a
    URL such as s3://bucket/folder.

    With --every, all transactions between the backups are archived, too. Then `memgraph_ha restore
    TARGET --until MOMENT` restores the graph as it was at any moment. --verify says which moments.
    """
    if verify:
        _verify(target)
        return
    if (metrics_address or no_log) and not every:
        raise click.UsageError(f"{'--no_log' if no_log else '--metrics_address'} needs --every")
    if every or keep or is_url(target) or target.endswith("/") or Path(target).is_dir():
        if force:
            raise click.UsageError("--force is for a single file")
        _into_place(target, address, every, keep or 0, metrics_address, log=not no_log)
        return
    file = Path(target)
    if file.exists() and not force:
        raise Failed(f"{file} exists already; choose another name, or add --force")
    with _rows(address) as (rows, show):
        head = receive_backup(file, rows, show)
    click.echo(f"{file}: {_described(head)}")


def _verify(target: str) -> None:
    with local_copy(target) as file:
        head = verify_backup(file)
    click.echo(f"{target} is valid: {_described(head)}")
    if _is_place(target):
        place = place_of(target)
        if chains := read_chains(place):
            click.echo(spans_text(chains, place.names()))


def _is_place(target: str) -> bool:
    """Whether this is no single file."""
    return not target.endswith(".backup") if is_url(target) else Path(target).is_dir()


def _into_place(
    target: str,
    address: str,
    every: timedelta | None,
    keep: int,
    metrics_address: str | None,
    *,
    log: bool,
) -> None:
    """One backup, or one after another until this command is told to stop."""
    place = place_of(target)
    addresses = [address]

    def make(name: str) -> BackupHead:
        archived = archiver.archived if archiver is not None else 0
        with _rows(*addresses, archived=archived) as (rows, show):
            head = place.receive(name, rows, show)
        click.echo(f"{target.rstrip('/')}/{name}: {_described(head)}")
        if every:
            addresses[1:] = _other_addresses(address)
        return head

    def report(text: str) -> None:
        click.echo(text, err=True)

    metrics = BackupMetrics(metrics_address)
    source = _LogSource(addresses)
    archiver = LogArchiver(place, source.ask, report=report) if log and every else None
    schedule = Schedule(place, make, keep, report=report, metrics=metrics, archiver=archiver)
    if every is None:
        schedule.once()
        return
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        if archiver is not None:
            metrics.follow(archiver)
            place.names()  # so that a wrong place is noticed at once
            archiver.turn()
            archiver.start(_in_this_context())
        schedule.repeat(every)
    except KeyboardInterrupt:
        if archiver is not None:
            with suppress(KeyboardInterrupt):  # asked twice: at once
                archiver.stop()
        if schedule.failing:
            raise Failed("stopped. The last backup had failed") from None
        click.echo("stopped", err=True)


def _other_addresses(address: str) -> list[str]:
    """Where the other servers are, for a time when this one is away; none if nobody says."""
    scheme, separator, _ = address.rpartition("://")
    try:
        with connected(address) as driver:
            found, _, _ = driver.execute_query("SHOW SERVERS YIELD bolt_address")
    except (click.ClickException, DriverError, Neo4jError):
        return []
    return [f"{scheme}{separator}{row[0]}" for row in found if row[0]]


def _in_this_context() -> Callable[[Callable[[], None]], None]:
    """Lets another thread ask as this command does."""
    context = click.get_current_context()

    def run(work: Callable[[], None]) -> None:
        with context.scope(cleanup=False):
            work()

    return run


class _LogSource:
    """BACKUP LOG over a connection that is kept; from another server if the one is away."""

    def __init__(self, addresses: list[str]) -> None:
        self._addresses = addresses
        self._open = ExitStack()
        self._session: neo4j.Session | None = None

    def ask(self, after: int, archived: int, archived_ms: int) -> AnswerOfLog:
        """See ``AskLog``."""
        try:
            if self._session is None:
                address = _first_that_answers(self._addresses)
                self._session = self._open.enter_context(_session(address))
            values = {"after": after, "archived": archived, "archived_ms": archived_ms}
            (row,) = self._session.run("BACKUP LOG", values)
            return AnswerOfLog(*row.values())
        except (click.ClickException, DriverError, Neo4jError) as error:
            self._session = None
            self._open.close()
            raise BackupRefused(str(getattr(error, "message", None) or error)) from error


def _first_that_answers(addresses: Sequence[str]) -> str:
    return next((one for one in addresses[:-1] if _answers(one)), addresses[-1])


@contextmanager
def _rows(*addresses: str, archived: int = 0) -> Iterator[tuple[Iterator[bytes], ShowProgress]]:
    """The parts of a new backup, from the first server that answers; and a progress bar.

    ``archived``: the log index that the server must have applied.
    """
    address = _first_that_answers(addresses)
    bookmarks = neo4j.Bookmarks.from_raw_values([bookmark_of(archived)]) if archived else None
    access = {"default_access_mode": neo4j.READ_ACCESS, "bookmarks": bookmarks}
    with _session(address, **access) as session, _bar() as show:
        yield (record["part"] for record in session.run("BACKUP DATABASE")), show


def _answers(address: str) -> bool:
    try:
        with connected(address):
            return True
    except Failed:
        return False


@_group.command("restore")
@click.argument("source")
@address_option
@click.option(
    "--replace", is_flag=True, help="Replace a graph that is not empty. The old graph is lost."
)
@click.option(
    "--until",
    metavar="MOMENT",
    help="Restore the graph as it was at that moment: '2026-12-23 14:05', with seconds and a time "
    "zone if you like ('2026-12-23 14:05:30 UTC'). SOURCE is where `backup --every` keeps its "
    "backups.  [default time zone: this machine's]",
)
def _restore(source: str, address: str, replace: bool, until: str | None) -> None:
    """Replace the graph of a running cluster by the one in SOURCE, on all servers at once.

    SOURCE is a file, a URL such as s3://bucket/folder/name.backup, or a directory, whose newest
    backup is used. Clients see the old graph until then. If the command fails, the old graph is
    unchanged.
    """
    if until is not None:
        try:
            moment = moment_of(until)
        except ValueError as error:
            raise click.BadParameter(str(error), param_hint="--until") from None
        _restore_moment(source, address, replace, moment)
        return
    with local_copy(source) as file:
        _send(file, source if is_url(source) else str(file), address, replace)


def _restore_moment(source: str, address: str, replace: bool, moment: datetime) -> None:
    """From the newest backup before ``moment`` that can be used, and the log behind it."""
    if not _is_place(source):
        raise Failed("--until needs the directory or URL where `backup --every` keeps its backups")
    place = place_of(source)
    plans = plan_restore(read_chains(place), place.names(), moment)
    with tempfile.TemporaryDirectory(prefix="rayft-restore-") as folder:
        file = Path(folder) / "graph"
        for number, plan in enumerate(plans, 1):
            try:
                with local_copy(f"{source.rstrip('/')}/{plan.backup}") as backup:
                    made, root = load_graph(backup)
                replica = replay(place, plan, root, moment)
                break
            except BackupRefused as error:
                if number == len(plans):
                    raise
                click.echo(f"{error}. An older backup is used", err=True)
        with file.open("wb") as opened:
            write_graph(opened, replica, made, moment)
        click.echo(f"used {plan.backup} and the log from there to index {replica.applied_index}")
        _send(file, f"the graph of {moment:%Y-%m-%d %H:%M:%S %Z}", address, replace)


def _send(file: Path, name: str, address: str, replace: bool) -> None:
    click.echo(f"{name}: {_described(inspect_backup(file))}")
    with _session(address) as session, _bar() as show:
        ending = [False]

        def run(statement: str, parameters: dict[str, Any]) -> list[list[Any]]:
            ending[0] = statement == "RESTORE DATABASE END"
            return [record.values() for record in session.run(statement, parameters)]

        try:
            head = send_backup(file, run, replace=replace, progress=show)
        except DriverError as error:
            if ending[0]:
                raise Unknown(
                    f"the connection to {address} was lost ({error}). It is unknown whether the "
                    "graph was restored; check before you run this again."
                ) from None
            raise
    click.echo(f"restored {head.nodes} nodes and {head.relationships} relationships")


def _run(name: str, arguments: Sequence[str]) -> int:
    """Run a subcommand; the exit status."""
    try:
        return run_subcommand(_group, "memgraph_ha", [name, *arguments])
    except BackupRefused as error:
        Failed(f"{error}. Nothing was done.").show()
        return NOT_DONE_STATUS


backup = partial(_run, "backup")
restore = partial(_run, "restore")


@contextmanager
def _session(address: str, **options: Any) -> Iterator[neo4j.Session]:
    """A session with one server; what the server refuses is raised as ``Failed``."""
    with connected(address) as driver:
        try:
            with driver.session(fetch_size=FETCH_ROWS, **options) as session:
                yield session
        except Neo4jError as error:
            if error.code == codes.COMMIT_OUTCOME_UNKNOWN:
                raise Unknown(f"{error.message}") from None
            raise Failed(f"{error.message}") from None
        except DriverError as error:
            raise Failed(
                f"the connection to {address} was lost ({error}). Nothing was done."
            ) from None


@contextmanager
def _bar() -> Iterator[Callable[[int, int], None]]:
    """A progress bar on a terminal; nothing elsewhere."""
    console = Console(stderr=True)
    columns = (BarColumn(), DownloadColumn(), TransferSpeedColumn())
    with Progress(*columns, console=console, disable=not sys.stderr.isatty()) as progress:
        task = progress.add_task("", total=None)
        yield lambda done, size: progress.update(task, completed=done, total=size or None)


def _described(head: BackupHead) -> str:
    return (
        f"{head.nodes} nodes and {head.relationships} relationships of cluster {head.cluster_id}, "
        f"as of log index {head.index}, made {head.created}, digest {head.digest}"
    )
