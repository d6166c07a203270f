"""``rayft backup`` and ``rayft restore``. ``backup/schedule.py`` has the schedule.

Both connect over Bolt to any one server (``--address``). Exit status: 0 done; 1 certainly not done;
2 called wrongly; 3 a restore was done in part, or its last answer was lost, or a backup lacks a
group.

Neither takes its database from NEO4J_DATABASE: a variable that is set for other programs must not
make a backup leave databases out.
"""

import re
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from typing import Any

import click
import neo4j
from msgspec import structs
from neo4j.exceptions import ClientError, DriverError, Neo4jError
from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TransferSpeedColumn

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases.catalog import FIRST_GROUP, GROUP_MAX
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.storage.backup_file import BackupHead, BlocksHead, DatabasesHead
from rayft.actors.database.storage.backup_manifest import BackupJobKind, BackupRequest
from rayft.backup import choosing
from rayft.backup.files import (
    BackupRefused,
    ShowProgress,
    damage_refused,
)
from rayft.backup.group_logs import ClusterArchiver, of_group, with_log_of
from rayft.backup.incremental import IncrementalBackup
from rayft.backup.joining import GroupUnavailable, cluster_rows
from rayft.backup.leases import Lease
from rayft.backup.listing import backup_outlines, log_heads, outline_of, rank_of_new
from rayft.backup.locations import Location, location_of, resolve
from rayft.backup.log_archive import AnswerOfLog
from rayft.backup.log_points import Until
from rayft.backup.lost_group import GroupArchive, restore_lost_group
from rayft.backup.order import doubts_about_newest
from rayft.backup.point_in_time import (
    chains_of,
    moment_text,
)
from rayft.backup.remote_directory import Run, further_groups, listed, system_of
from rayft.backup.restoring import (
    NEVER_SAVED,
    PartlyRestored,
    RestoreChoice,
    RestoreSummary,
    restore_backup,
)
from rayft.backup.saved import SavedBackup, opened_saved
from rayft.backup.schedule import BackupMetrics, BackupSchedule
from rayft.backup.scratch import Scratch
from rayft.backup.unused_log import dropped_with_their_groups, later_writes
from rayft.backup.verification import restorable_moments
from rayft.bolt import status as codes
from rayft.cli.backup_jobs import BackupJobs, BackupStart, job_name
from rayft.cli.command_client import (
    CommandOutcomeUnknown,
    Failed,
    HostPort,
    check_replaced,
    connected,
    credentials,
    directory_as_address,
    served,
    server_option,
)
from rayft.cli.stop_signals import run_until_stopped
from rayft.cli.subcommand import Subcommand
from rayft.cli.trusted_connection import trusted_run
from rayft.client.cluster_address import holds_database
from rayft.graph.errors import ErrorText, message_of

# The number of rows that the driver asks for at a time, and then reads one by one. Each request
# costs a round trip, and after an error the driver reads the rest of these rows.
FETCH_ROWS = 256

_UNITS = {"m": "minutes", "h": "hours", "d": "days", "w": "weeks"}
_DURATION = re.compile(r"([1-9]\d{0,4})([mhdw])")


class Duration(click.ParamType):  # type: ignore[type-arg]  # generic only from 8.4
    """A command-line duration such as 30m, 6h, 1d or 2w."""

    name = "duration"

    def convert(self, value: Any, param: Any, ctx: Any) -> timedelta:
        if isinstance(value, timedelta):
            return value
        match = _DURATION.fullmatch(str(value))
        if match is None:
            self.fail(f"{value!r} is not a duration; write it like 30m, 6h, 1d or 2w", param, ctx)
        return timedelta(**{_UNITS[match[2]]: int(match[1])})


class _BackupCommand(Subcommand):
    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except BackupRefused as error:
            raise Failed(f"{error}. Nothing was done.") from None


@click.command(cls=_BackupCommand, rewrite=directory_as_address)
@click.argument("target")
@server_option
@click.option(
    "-d", "--database", metavar="NAME", help="Save only this database.  [default: all of them]"
)
@click.option(
    "--users/--no_users",
    default=None,
    help="Whether to save users, the hashes of their passwords, roles and privileges. That needs "
    "the role admin.  [default: yes, unless --database is given]",
)
@click.option(
    "--branches/--no_branches",
    default=None,
    help="Whether to save the branches of the databases.  [default: yes]",
)
@click.option(
    "--functions/--no_functions",
    default=None,
    help="Whether to save registered functions. That needs the role admin.  [default: yes, unless "
    "--database is given]",
)
@click.option("--force", is_flag=True, help="Replace the file if it exists.")
@click.option(
    "--verify",
    is_flag=True,
    help="Do not make a backup, but check the one in TARGET: load it and compare its digest. "
    "In a folder, also replay the archived log.",
)
@click.option(
    "--from",
    "source",
    metavar="SOURCE",
    help=(
        "Copy the backup SOURCE, or the newest one in that folder, to a self-contained file. No "
        "cluster is contacted."
    ),
)
@click.option(
    "--self_contained",
    is_flag=True,
    help=("In a folder: write each backup as one self-contained file, instead of incrementally."),
)
@click.option(
    "--every",
    type=Duration(),
    metavar="TIME",
    help="Keep running, and make a backup at this interval: 30m, 6h, 1d.",
)
@click.option(
    "--keep",
    type=click.IntRange(1),
    metavar="N",
    help="Keep the newest N backups of this cluster and schedule, and delete the older ones that "
    "they replace. [default: all]",
)
@click.option(
    "--forget_dropped",
    is_flag=True,
    help="With --keep: do not keep the last backup of a database that this cluster has dropped.",
)
@click.option(
    "--no_log",
    is_flag=True,
    help="With --every: do not archive the log of transactions beside the backups.",
)
@click.option(
    "--metrics_address",
    metavar="HOST:PORT",
    type=HostPort(),
    help="With --every: serve metrics for Prometheus at this address.",
)
@click.option(
    "--expect_every",
    type=Duration(),
    metavar="TIME",
    help="For cron: the longest time between two runs. rayft status reports a backup that is "
    "overdue.  [default: learned from three regular runs]",
)
@click.option(
    "--job",
    metavar="NAME",
    help="The name under which rayft status shows these backups.  [default: their folder]",
)
def backup(
    target: str,
    address: str,
    database: str | None,
    users: bool | None,
    branches: bool | None,
    functions: bool | None,
    force: bool,
    verify: bool,
    source: str | None,
    self_contained: bool,
    every: timedelta | None,
    keep: int | None,
    forget_dropped: bool,
    no_log: bool,
    metrics_address: str | None,
    expect_every: timedelta | None,
    job: str | None,
) -> None:
    """Write the databases of a running cluster to TARGET, while it stays online.

    The backup is a consistent snapshot of all databases, with their settings, aliases and branches,
    and of the users, roles and functions. Any server can make it, not only the leader. If the
    cluster has several groups, each group is saved at its own point in time. A backup into a folder
    leaves out a group that does not answer, and says so; the exit status is then 3.

    TARGET is a file, or a URL that ends with .backup. Or it is a folder for several backups, each
    named after its time: a directory, or a URL such as s3://bucket/folder. The backups in a folder
    share their data in its subfolder `blocks`, so each one stores only what has changed.

    With --every, all transactions between the backups are archived, too. Then `rayft restore
    TARGET --until MOMENT` restores the databases to a point in time. --verify lists the times that
    can be restored.
    """
    if verify:
        _verify(target)
        return
    _check_flags(click.get_current_context().params)
    location, name = (location_of(target), "") if every or keep else resolve(target)
    if source is not None and not name:
        raise click.UsageError("--from copies a backup to a single file, so TARGET must be a file")
    if force and not name:
        raise click.UsageError("--force applies only when the target is a single file")
    if source is not None:
        _into_file(location, name, partial(_copied, source), force=force)
        return
    database = database or SYSTEM_DATABASE
    is_whole = database.lower() == SYSTEM_DATABASE
    wanted = BackupRequest.of_choices(users, branches is not False, functions, is_whole=is_whole)
    # If ``address`` is a data directory, a scheduled backup opens it for writing. Opening it
    # read-only would lock other writers out, and the archive and reports need to write, too.
    is_job = bool(job or expect_every)
    addresses = [served(address, writes=bool(every) or (is_job and holds_database(address)))]
    jobs = BackupJobs(
        addresses,
        credentials(),
        job or job_name(location),
        "" if is_whole else database,
        every or expect_every,
        is_named=is_job,
        warn=_warn,
    )
    if name:
        _file_job(jobs, location, name, database, wanted, force=force)
        return
    maker = _FolderBackups(
        addresses, database, wanted, jobs.start, self_contained, repeats=bool(every)
    )
    schedule = partial(
        BackupSchedule,
        location,
        maker.make,
        keep or 0,
        report=_warn,
        forget_dropped=forget_dropped,
        omission=maker.omission,
    )
    if every is None:
        with jobs.single():
            schedule().once()
            if maker.missing:
                raise CommandOutcomeUnknown(maker.omission())
        return
    maker.archiver = None if no_log else _archiver(location, maker, jobs)
    _repeat(schedule, every, location, maker.archiver, jobs, metrics_address)


def _check_flags(flags: dict[str, Any]) -> None:
    every, no_log = flags["every"], flags["no_log"]
    if (flags["metrics_address"] or no_log) and not every:
        raise click.UsageError(f"{'--no_log' if no_log else '--metrics_address'} needs --every")
    if flags["expect_every"] and every:
        raise click.UsageError("--expect_every is for cron; with --every, leave it out")
    if flags["forget_dropped"] and not flags["keep"]:
        raise click.UsageError("--forget_dropped needs --keep")
    choices = (flags[name] for name in ("database", "users", "branches", "functions"))
    if flags["source"] is not None and any(choice is not None for choice in choices):
        raise click.UsageError("--from copies a whole backup, so no part can be chosen or left out")
    if flags["database"] == "":
        raise click.UsageError("--database needs a name; leave it out to save all databases")
    if flags["database"] and every and not no_log:
        raise click.UsageError(
            "the archived log holds all databases. Leave --database out, or add --no_log"
        )


def _file_job(
    jobs: BackupJobs,
    location: Location,
    name: str,
    database: str,
    wanted: BackupRequest,
    *,
    force: bool,
) -> None:
    """Make one backup in a single file, and report it."""
    with jobs.single():
        jobs.start.is_refused = not force and location.exists(name)
        rows = partial(_rows, jobs.addresses, database, wanted, jobs.start)
        _into_file(location, name, rows, force=force)


def _into_file(
    location: Location,
    name: str,
    parts: Callable[[], AbstractContextManager[tuple[Iterator[bytes], ShowProgress]]],
    *,
    force: bool,
) -> None:
    if not force:
        _check_absent(location, name)
    with parts() as (rows, show):
        head = location.receive(name, rows if force else _while_absent(location, name, rows), show)
    click.echo(f"{location.describe(name)}: {_described(head)}")
    _note_omissions(location, name)


def _check_absent(location: Location, name: str) -> None:
    if location.exists(name):
        raise Failed(
            f"{location.describe(name)} exists already; choose another name, or add --force"
        )


def _while_absent(location: Location, name: str, rows: Iterable[bytes]) -> Iterator[bytes]:
    """Yield a backup's rows, then fail if another file has taken its name meanwhile."""
    yield from rows
    _check_absent(location, name)


def _note_omissions(location: Location, name: str) -> None:
    """Print a note on what the backup does not contain, such as users or branches."""
    # This note is optional, and the backup has already been checked.
    with suppress(BackupRefused), damage_refused(name):
        manifest = outline_of(location, name).manifest
        if manifest is None:
            omitted = ["users, roles, grants, denials and branches (it has an earlier format)"]
        else:
            omitted = [] if manifest.holds.users else ["users, roles, grants"]
            if names := listed(manifest.omitted_branches):
                omitted.append(f"the branches {names}")
            omitted += [] if manifest.holds.functions else ["functions"]
        _warn(f"not in the backup: {'; '.join([*omitted, NEVER_SAVED])}")


@contextmanager
def _copied(source: str) -> Iterator[tuple[Iterator[bytes], ShowProgress]]:
    """Yield the parts of a self-contained copy of a backup, and a progress bar."""
    location, name = resolve(source)
    name = name or _newest(
        location, choosing.backups_of_one_cluster(location, None, "Name one of the files")
    )
    with opened_saved(location, name) as saved, Scratch() as scratch, _bar() as show:
        yield saved.self_contained(scratch), show


def _newest(location: Location, names: Sequence[str]) -> str:
    """The last of ``names``. Warns if there is a reason to take another backup for the newest."""
    for text in doubts_about_newest(names, backup_outlines(location).readable):
        _warning(text)
    return names[-1]


def _verify(target: str) -> None:
    """Check one file; or in a folder the newest backup of each cluster, and the archived log."""
    location, name = resolve(target)
    if name:
        _verify_file(location, name)
        return
    outlines, damage = backup_outlines(location).readable, list[str]()
    for names in choosing.backups_by_cluster(location, None).values():
        try:
            _verify_file(location, _newest(location, names))
            choosing.latest_points(location, names, RestoreChoice(), _warning)
        except BackupRefused as error:
            damage.append(str(error))
        groups = {g.number for name in names if name in outlines for g in outlines[name].groups}
        for group in sorted({FIRST_GROUP, *groups}):
            damage += _verify_log(location, names, group, f"group {group}: " if groups else "")
    if damage:
        raise Failed("\n".join(dict.fromkeys(damage)))


def _verify_log(location: Location, names: Sequence[str], group: int, prefix: str) -> list[str]:
    """Print a group's restorable time ranges, and return messages about damage in its log."""
    folder = with_log_of(location, group)
    logs = log_heads(folder)
    damage = list(logs.unreadable.values())
    chains = chains_of(logs.readable.items())
    if chains or location.log_names():
        moments = restorable_moments(folder, chains, names, group)
        click.echo("\n".join(prefix + line for line in (*str(moments).splitlines(), *moments.gaps)))
        damage += moments.damage
    return [prefix + text for text in damage]


def _verify_file(location: Location, name: str) -> None:
    with opened_saved(location, name) as saved:
        saved.verify()
    missing = saved.contents.missing_groups
    click.echo(f"{saved.name} is valid: {_described(saved.contents.head, is_whole=not missing)}")
    for group in missing:
        _warn(f"warning: it lacks the databases of group {group}, which did not answer")
    _note_omissions(location, name)


@dataclass(slots=True)
class _FolderBackups:
    """Makes the backups of a schedule, at the first of ``addresses`` that answers."""

    addresses: list[str]
    database: str
    wanted: BackupRequest
    start: BackupStart
    self_contained: bool
    repeats: bool
    archiver: ClusterArchiver | None = None
    missing: dict[int, str] = field(default_factory=dict)  # the groups that the last backup lacks

    def omission(self) -> str:
        """Say which groups the last backup lacks; empty if it is whole."""
        groups = listed([*map(str, self.missing)])
        return groups and f"the backup was made without group {groups}"

    def make(self, name: str, lease: Lease, job: BackupJobKind) -> BackupHead:
        location, archived = lease.location, self.archiver.archived_in if self.archiver else None
        shared = None if self.self_contained else IncrementalBackup(lease, _warn)
        wanted = structs.replace(self.wanted, job=job, rank=rank_of_new(location, name))
        known = None if shared is None else shared.known
        self.missing = {}
        parts = _rows(
            self.addresses, self.database, wanted, self.start, archived, known, self.missing
        )
        try:
            with parts as (rows, show):
                head = (shared or location).receive(name, rows, show)
        except click.ClickException as error:
            if not self.repeats:
                raise
            raise BackupRefused(error.message) from None
        text = f"{location.describe(name)}: {_described(head, is_whole=not self.missing)}"
        if shared is not None and isinstance(head, BlocksHead):
            text += f", {shared.new_bytes / 2**20:,.1f} MiB of new blocks"
        _say(text)
        for reason in self.missing.values():
            _warn(f"warning: the backup lacks the databases of {reason}")
        _note_omissions(location, name)
        if self.repeats:
            self.addresses[1:] = _other_addresses(self.addresses[0])
        return head


def _say(text: str, *, err: bool = False) -> None:
    with suppress(OSError):  # a schedule continues when the disk with its output is full
        click.echo(text, err=err)


_warn = partial(_say, err=True)


def _warning(text: str) -> None:
    _warn(f"warning: {text}")


def _archiver(location: Location, maker: _FolderBackups, jobs: BackupJobs) -> ClusterArchiver:
    return ClusterArchiver(
        location,
        lambda group: _LogSource(maker.addresses, group).ask,
        _LogSource(maker.addresses).further_groups,
        report=_warn,
        with_passwords=maker.wanted.users,
        job_of=jobs.archive,
    )


def _repeat(
    new_schedule: Callable[..., BackupSchedule],
    every: timedelta,
    location: Location,
    archiver: ClusterArchiver | None,
    jobs: BackupJobs,
    metrics_address: str | None,
) -> None:
    """Make backups in a folder until the command is stopped."""
    metrics = BackupMetrics(metrics_address)

    def repeat() -> None:
        if archiver is not None:
            metrics.follow(archiver)
            location.names()  # so that a wrong location is noticed at once
            archiver.turn()
            archiver.start(_in_this_context())
        schedule.repeat(every)

    # A second interrupt exits at once.
    with suppress(KeyboardInterrupt), jobs.schedule() as progress:
        schedule = new_schedule(metrics=metrics, archiver=archiver, progress=progress)
        if run_until_stopped(repeat) and archiver is not None:
            archiver.stop()
    if schedule.failing:
        raise Failed("stopped. The last backup had failed")
    click.echo("stopped", err=True)


def _other_addresses(address: str) -> list[str]:
    """The Bolt addresses of the other servers, for failover; empty if nobody answers."""
    scheme, separator, _ = address.rpartition("://")
    try:
        with connected(address) as driver:
            found, _, _ = driver.execute_query(
                "SHOW SERVERS YIELD bolt_address", database_=SYSTEM_DATABASE
            )
    except click.ClickException, DriverError, Neo4jError:
        return []
    return [f"{scheme}{separator}{row[0]}" for row in found if row[0]]


def _in_this_context() -> Callable[[Callable[[], None]], None]:
    """Make a function that runs work in this command's click context, in any thread."""
    context = click.get_current_context()

    def run(work: Callable[[], None]) -> None:
        with context.scope(cleanup=False):
            work()

    return run


class _LogSource:
    """Runs BACKUP LOG over a lasting connection, and fails over to another server."""

    def __init__(self, addresses: list[str], group: int = FIRST_GROUP) -> None:
        self._addresses = addresses
        self._database = system_of(group)
        self._open = ExitStack()
        self._session: neo4j.Session | None = None

    def ask(self, after: int, archived: int, archived_ms: int) -> AnswerOfLog:
        """Fetch the log entries after ``after``, and report how far the log is archived."""
        with self._connection() as session:
            values = {"after": after, "archived": archived, "archived_ms": archived_ms}
            (row,) = session.run("BACKUP LOG", values, users=True)
            return AnswerOfLog(*row.values())

    def further_groups(self) -> list[int]:
        with self._connection() as session:
            return further_groups(session)

    @contextmanager
    def _connection(self) -> Iterator[neo4j.Session]:
        try:
            if self._session is None:
                address = _first_that_answers(self._addresses)
                self._session = self._open.enter_context(_session(address, self._database))
            yield self._session
        except (click.ClickException, DriverError, Neo4jError) as error:
            self._session = None
            self._open.close()
            raise BackupRefused(message_of(error)) from error


def _first_that_answers(addresses: Sequence[str]) -> str:
    return next((one for one in addresses[:-1] if _answers(one)), addresses[-1])


@contextmanager
def _rows(
    addresses: Sequence[str],
    database: str,
    wanted: BackupRequest,
    start: BackupStart,
    archived: Callable[[int], int] | None = None,
    known: bytes | None = None,
    missing: dict[int, str] | None = None,
) -> Iterator[tuple[Iterator[bytes], ShowProgress]]:
    """Yield the parts of a new backup from the first server that answers, and a progress bar.

    The ``database`` named ``system`` stands for all databases. ``archived(group)`` is the index up
    to which a group's log is archived, and the server must have applied at least that. Blocks that
    are listed in ``known`` are not fetched again. If ``missing`` is given, groups that do not
    answer are skipped and recorded in it.
    """
    address = _first_that_answers(addresses)

    @contextmanager
    def begin(group: int, parameters: dict[str, Any]) -> Iterator[Iterator[bytes]]:
        index = archived(group) if archived else 0
        bookmarks = neo4j.Bookmarks.from_raw_values([bookmark_of(index, group)] if index else [])
        access: dict[str, Any] = {"default_access_mode": neo4j.READ_ACCESS, "bookmarks": bookmarks}

        name = system_of(group) if group else database
        with driver.session(database=name, fetch_size=FETCH_ROWS, **access) as session:
            try:
                values = wanted.parameters() | parameters
                records = session.run("BACKUP DATABASE", values, known=known)
            except Neo4jError as error:
                if group:
                    reason = ErrorText.from_error(error).cause.rstrip(".")
                    raise GroupUnavailable(of_group(group, reason)) from error
                start.is_refused = isinstance(error, ClientError)
                raise
            start.has_begun = True
            yield (record["part"] for record in records)

    with (
        connected(address) as driver,
        _refusals(address),
        closing(cluster_rows(begin, missing=missing)) as rows,
        _bar() as show,
    ):
        yield rows, show


def _answers(address: str) -> bool:
    try:
        with connected(address):
            return True
    except Failed:
        return False


@click.command(cls=_BackupCommand, rewrite=directory_as_address)
@click.argument("source")
@server_option
@click.option(
    "-d",
    "--database",
    metavar="NAME",
    help="Restore only this database of the backup.  [default: all of them]",
)
@click.option(
    "--as", "target", metavar="NAME", help="Restore one database under this name, as a copy."
)
@click.option(
    "--replace",
    is_flag=True,
    help="Replace graphs that are not empty, and functions. The old ones are lost. With a folder, "
    "this needs --until.",
)
@click.option(
    "--users/--no_users",
    default=None,
    help="Whether to restore users, roles and privileges. Users who exist keep their passwords.  "
    "[default: yes, unless --database or --as chooses a database other than system]",
)
@click.option(
    "--branches/--no_branches",
    default=None,
    help="Whether to restore the branches of the databases.  [default: yes]",
)
@click.option(
    "--functions/--no_functions",
    default=None,
    help="Whether to restore registered functions. That works only on a server's host, as the user "
    "who runs it. They run only with --allow_user_functions.  [default: as for --users]",
)
@click.option(
    "--until",
    metavar="MOMENT",
    help=(
        "Restore the state at this point in time: '2026-12-23 14:05', with seconds and a time "
        "zone if you like ('2026-12-23 14:05:30 UTC'); a bookmark such as rayft:v1:815; or "
        "'latest', for all that is archived. SOURCE is where `backup --every` keeps its backups.  "
        "[default: latest; default time zone: this machine's]"
    ),
)
@click.option(
    "--cluster",
    metavar="ID",
    help="If SOURCE holds the backups of several clusters: the one to restore. The first digits of "
    "its id are enough.",
)
@click.option(
    "--lost_group",
    metavar="N",
    type=click.IntRange(1, GROUP_MAX),
    help=(
        "Permanently abandon group N, which must have no leader, and restore its databases into "
        "the other groups, up to their last archived write. With --database: keep the group, and "
        "only restore that database from its archive."
    ),
)
def restore(
    source: str,
    address: str,
    database: str | None,
    target: str | None,
    replace: bool,
    users: bool | None,
    branches: bool | None,
    functions: bool | None,
    until: str | None,
    cluster: str | None,
    lost_group: int | None,
) -> None:
    """Restore the databases in SOURCE into a running cluster, and create those that it lacks.

    SOURCE is a file, a URL such as s3://bucket/folder/name.backup, or a folder, which is restored
    up to its last archived transaction. Each database changes on all servers at once; clients see
    its old graph until then. Databases that SOURCE lacks are left as they are. Branches, users,
    roles and functions are restored, too. DENY privileges always come with the data.
    """
    if "" in (database, target):
        raise click.UsageError("--database and --as need a name")
    if lost_group and (users or functions or (not database and (target or replace))):
        raise click.UsageError(
            "--lost_group cannot be combined with --users or --functions, and needs --database for "
            "--as or --replace"
        )
    if replace:
        check_replaced(database or target)
    choice = RestoreChoice(database or "", target or "", replace, users, branches, functions)
    try:
        wanted = Until() if until is None else Until.parse(until)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--until") from None
    location, name = resolve(source)
    if name and ((until and not wanted.indexes) or cluster or lost_group):
        flag = "--cluster" if cluster else "--lost_group" if lost_group else "--until"
        raise Failed(f"{flag} needs the directory or URL where `backup --every` keeps its backups")
    if replace and not (name or until):
        raise Failed(
            "--replace from a folder needs the moment to return to, because the newest state may "
            "include what you want to undo. Add --until MOMENT or --until latest, or name a "
            "backup's file. `rayft backup --verify` lists the moments. Nothing was done."
        )
    remedy = "Say which one to restore with --cluster ID, or name a file"
    names = [name] if name else choosing.backups_of_one_cluster(location, cluster, remedy)
    if lost_group:
        _restore_group(location, names, lost_group, wanted, choice, address)
        return
    points = choosing.points_of_bookmarks(location, names, wanted)
    # The groups without a bookmark are restored to the time of the first one.
    moment = wanted.moment or next((point.moment for point in points.values()), None)
    if not name and moment is None:
        _newest(location, names)
        for note in choosing.only_in_older_backups(location, names):
            _warn(f"note: {note}")
        points = choosing.latest_points(location, names, choice, _warning)
    if moment or points:
        with choosing.state_at(location, names, points, moment, choice, click.echo) as saved:
            _warn_of_unused_log(location, saved, names)
            _send(saved, address, choice)
        return
    with opened_saved(location, names[-1]) as saved:
        _warn_of_unused_log(location, saved, names)
        _send(saved, address, choice)


def _warn_of_unused_log(location: Location, saved: SavedBackup, names: Sequence[str]) -> None:
    """Warn of archived writes that the restore omits."""
    ends, contents = {}, saved.contents
    with suppress(BackupRefused):  # a single file's folder need not be readable
        ends = later_writes(location, contents, names)
        for text in dropped_with_their_groups(location, contents, names):
            _warn(f"warning: {text}")
    for group, end in ends.items():
        text = f"the archive has later writes than this restore uses, up to {moment_text(end)}"
        _warn(f"warning: {of_group(group, text)}")


def _restore_group(
    location: Location,
    names: Sequence[str],
    group: int,
    until: Until,
    choice: RestoreChoice,
    address: str,
) -> None:
    if until.indexes and group not in until.indexes and until.moment is None:
        raise Failed(f"--until has no bookmark of group {group}. Give one, or a moment")
    if choice.only:
        with choosing.last_state_of_group(location, names, group, until) as (saved, _):
            _send(saved, address, choice)
        return
    with (
        _restoring(address) as (run, show),
        GroupArchive(location, names, group, until) as archive,
    ):
        restore_lost_group(archive, run, _say, show)


@contextmanager
def _restoring(address: str) -> Iterator[tuple[Run, ShowProgress]]:
    """Connect for a restore. Yields a function that runs statements, and a progress callback."""
    address = served(address, writes=True)
    with connected(address) as driver, _bar() as show:

        def run(database: str, statement: str, parameters: dict[str, Any]) -> list[Any]:
            ends = statement == "RESTORE DATABASE END" or statement.startswith("DROP GROUP")
            with _refusals(address, ends=ends), driver.session(database=database) as session:
                return list(session.run(statement, parameters))

        try:
            yield run, show
        except PartlyRestored as error:
            raise CommandOutcomeUnknown(f"{error}.") from None


def _send(saved: SavedBackup, address: str, choice: RestoreChoice) -> None:
    contents = saved.contents
    click.echo(f"{saved.name}: {_described(contents.head, is_whole=not contents.missing_groups)}")
    with _restoring(address) as (run, show), trusted_run(address, run) as run_trusted:
        restored = restore_backup(saved, run, choice, show, run_trusted)
    # The restore has succeeded, so a failure to print must not change the exit status.
    with suppress(OSError):
        _report(restored)
    if restored.missing:
        raise CommandOutcomeUnknown(f"All else was restored, but {'. '.join(restored.missing)}.")


def _report(restored: RestoreSummary) -> None:
    head, names = restored.head, restored.names
    has_all = len(names) == (head.databases if isinstance(head, DatabasesHead) else 1)
    size = f"{head.nodes} nodes and {head.relationships} relationships" if has_all else "a graph"
    if names:
        click.echo(f"restored {size} into {listed(names)}")
    for remark in restored.remarks:
        click.echo(remark)
    for warning in restored.warnings:
        click.echo(f"warning: {warning}", err=True)


@contextmanager
def _session(address: str, database: str) -> Iterator[neo4j.Session]:
    """Open a session with one server. The server's errors are raised as ``Failed``."""
    with (
        connected(address) as driver,
        _refusals(address),
        driver.session(database=database, fetch_size=FETCH_ROWS) as session,
    ):
        yield session


@contextmanager
def _refusals(address: str, *, ends: bool = False) -> Iterator[None]:
    """Convert the driver's errors to ``Failed`` or ``CommandOutcomeUnknown``.

    ``ends`` says that the statement completes a restore, so a lost connection leaves the outcome
    unknown.
    """
    try:
        yield
    except Neo4jError as error:
        if error.code == codes.COMMIT_OUTCOME_UNKNOWN:
            raise CommandOutcomeUnknown(f"{error.message}") from None
        raise Failed(f"{error.message}") from error
    except DriverError as error:
        lost = f"the connection to {address} was lost ({error})."
        if ends:
            raise CommandOutcomeUnknown(
                f"{lost} It is unknown whether the graph was restored; check before you run this "
                "again."
            ) from None
        raise Failed(f"{lost} Nothing was done.") from None


@contextmanager
def _bar() -> Iterator[Callable[[int, int], None]]:
    """A progress bar on a terminal; nothing elsewhere. It begins again for another size."""
    console = Console(stderr=True)
    columns = (BarColumn(), DownloadColumn(), TransferSpeedColumn())
    with Progress(*columns, console=console, disable=not sys.stderr.isatty()) as progress:
        progress.add_task("", total=None)

        def show(done: int, size: int) -> None:
            (task,) = progress.tasks
            if task.total is not None and task.total != size:
                progress.remove_task(task.id)
                progress.add_task("", total=size or None, completed=done)
            else:
                progress.update(task.id, completed=done, total=size or None)

        yield show


def _described(head: BackupHead, *, is_whole: bool = True) -> str:
    scope = ""
    if isinstance(head, DatabasesHead) and head.only:
        scope = f"only the database {head.only}, with "
    elif isinstance(head, DatabasesHead) and head.databases > 1:
        scope = f"{'all' if is_whole else 'only'} {head.databases} databases, with "
    return (
        f"{scope}{head.nodes} nodes and {head.relationships} relationships of cluster "
        f"{head.cluster_id}, as of log index {head.index}, made {head.created}, "
        f"digest {head.digest}"
    )
