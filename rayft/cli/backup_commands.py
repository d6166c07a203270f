"""The commands ``rayft backup`` and ``rayft restore``.

This module declares and checks their flags, and calls the tools in ``rayft/backup/``. Depending on
its flags, ``backup`` makes one backup, repeats on a schedule and archives the log (``--every``),
verifies a backup (``--verify``), or copies one (``--from``).

Both connect over Bolt to any one server (``--address``). Exit status: 0 done; 1 certainly not done;
2 called wrongly; 3 a restore was done in part, or its last answer was lost, or a backup lacks a
group.

Neither takes its database from NEO4J_DATABASE: a variable that is set for other programs must not
make a backup leave databases out.
"""

import re
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import fields
from datetime import timedelta
from functools import partial
from typing import Any

import click

from rayft.actors.base.errors import RayftError
from rayft.actors.database.databases.catalog import FIRST_GROUP, GROUP_MAX
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.backup import choosing
from rayft.backup.files import BackupRefused
from rayft.backup.group_logs import ClusterArchiver, with_log_of
from rayft.backup.listing import backup_outlines, log_heads
from rayft.backup.locations import Location, location_of, resolve
from rayft.backup.log_archive import AnswerOfLog
from rayft.backup.making import (
    BackupMaker,
    BackupOptions,
    IncompleteBackup,
    check_absent,
    described,
    into_file,
    record_omissions,
)
from rayft.backup.point_in_time import chains_of
from rayft.backup.remote_directory import additional_groups, system_of
from rayft.backup.restore_source import chosen_state, newest, restore_state
from rayft.backup.restoring import PartlyRestored, RestoreOptions
from rayft.backup.saved import opened_saved
from rayft.backup.schedule import BackupMetrics
from rayft.backup.scratch import Scratch
from rayft.backup.verification import restorable_moments
from rayft.cli.backup_jobs import BackupJobs, job_name
from rayft.cli.command_client import (
    CommandOutcomeUnknown,
    Failed,
    HostPort,
    check_replaced,
    connected,
    directory_as_address,
    on_own_host,
    server_option,
    unconnected,
)
from rayft.cli.stop_signals import run_until_stopped
from rayft.cli.subcommand import Subcommand
from rayft.cli.terminal import Terminal
from rayft.client.cluster_address import holds_database
from rayft.handle.database import Database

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
        except (PartlyRestored, IncompleteBackup) as error:
            raise CommandOutcomeUnknown(f"{error}.") from None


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
def backup(target: str, address: str, **flags: Any) -> None:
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
    output = Terminal()
    if flags["verify"]:
        _verify(target, output)
        return
    _check_flags(flags)
    options = _validated(BackupOptions, flags)
    every = flags["every"]
    location, name = (location_of(target), "") if every else options.place(target)
    if flags["source"] is not None and not name:
        raise click.UsageError("--from copies a backup to a single file, so TARGET must be a file")
    if options.force and not name:
        raise click.UsageError("--force applies only when the target is a single file")
    if flags["source"] is not None:
        with closing(_copied(flags["source"], output)) as rows:
            into_file(location, name, rows, output, force=options.force)
        return
    is_job = bool(flags["job"] or flags["expect_every"])
    if name and not is_job:  # a job reports this failure to its cluster
        check_absent(location, name, force=options.force)
    # A job opens a directory for writing. Opening it read-only would lock other writers out, and
    # the archive and the reports need to write, too.
    writes = bool(every) or (is_job and holds_database(address))
    fails_over = every and not address.startswith("/")
    with unconnected(_routed(address)) if fails_over else connected(address, writes=writes) as db:
        maker = BackupMaker(db, options, output, repeats=bool(every))
        job = flags["job"] or job_name(location)
        period = every or flags["expect_every"]
        jobs = BackupJobs(db, job, options.only, period, is_job, output.warn, maker.start)
        if not every:
            with jobs.single():
                maker.once(location, name)
            return
        if not flags["no_log"]:
            maker.archiver = ClusterArchiver(
                location,
                lambda group: partial(_archived_log, db.use(system_of(group))),
                partial(_additional_groups, db),
                report=output.warn,
                with_passwords=maker.wanted.users,
                job_of=jobs.archive,
            )
        _repeat(maker, every, location, jobs, flags["metrics_address"])


def _routed(address: str) -> str:
    return f"neo4j{address.removeprefix('bolt')}" if "://" in address else f"neo4j://{address}"


def _validated[T: (BackupOptions, RestoreOptions)](kind: type[T], flags: dict[str, Any]) -> T:
    names = (one.name for one in fields(kind))
    options = kind(**{name: flags[name] for name in names if flags[name] is not None})
    try:
        options.validate()
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    return options


def _check_flags(flags: dict[str, Any]) -> None:
    every = flags["every"]
    no_log = flags["no_log"]
    if (flags["metrics_address"] or no_log) and not every:
        raise click.UsageError(f"{'--no_log' if no_log else '--metrics_address'} needs --every")
    if flags["expect_every"] and every:
        raise click.UsageError("--expect_every is for cron; with --every, leave it out")
    choices = (flags[name] for name in ("database", "users", "branches", "functions"))
    if flags["source"] is not None and any(choice is not None for choice in choices):
        raise click.UsageError(
            "--from copies a whole backup, so leave out --database and the flags for users, "
            "branches and functions"
        )
    if flags["database"] == "":
        raise click.UsageError("--database needs a name; leave it out to save all databases")
    if flags["database"] and every and not no_log:
        raise click.UsageError(
            "the archived log holds all databases. Leave --database out, or add --no_log"
        )


def _copied(source: str, output: Terminal) -> Generator[bytes]:
    """Yield the parts of a self-contained copy of a backup."""
    location, name = resolve(source)
    if not name:
        names = choosing.backups_of_one_cluster(location, None, "Name one of the files")
        name = newest(location, names, output)
    with opened_saved(location, name) as saved, Scratch() as scratch:
        yield from saved.self_contained(scratch)


def _verify(target: str, output: Terminal) -> None:
    """Check one file; or in a folder the newest backup of each cluster, and the archived log."""
    location, name = resolve(target)
    if name:
        _verify_file(location, name, output)
        return
    outlines = backup_outlines(location).readable
    damage = list[str]()
    for names in choosing.backups_by_cluster(location, None).values():
        try:
            _verify_file(location, newest(location, names, output), output)
            choosing.latest_points(
                location, names, RestoreOptions(), lambda text: output.warn(f"warning: {text}")
            )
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


def _verify_file(location: Location, name: str, output: Terminal) -> None:
    with opened_saved(location, name) as saved:
        saved.verify()
    missing = saved.contents.missing_groups
    click.echo(f"{saved.name} is valid: {described(saved.contents.head, is_whole=not missing)}")
    for group in missing:
        output.warn(f"warning: it lacks the databases of group {group}, which did not answer")
    record_omissions(location, name, output)


def _repeat(
    maker: BackupMaker,
    every: timedelta,
    location: Location,
    jobs: BackupJobs,
    metrics_address: str | None,
) -> None:
    """Make backups in a folder until the command is stopped."""
    metrics = BackupMetrics(metrics_address)
    archiver = maker.archiver

    def repeat() -> None:
        if archiver is not None:
            metrics.follow(archiver)
            location.names()  # so that a wrong location is noticed at once
            archiver.turn()
            archiver.start()
        schedule.repeat(every)

    # A second interrupt exits at once.
    with suppress(KeyboardInterrupt), jobs.schedule() as progress:
        schedule = maker.schedule(location, metrics=metrics, progress=progress)
        if run_until_stopped(repeat) and archiver is not None:
            archiver.stop()
    if schedule.failing:
        raise Failed("stopped. The last backup had failed")
    click.echo("stopped", err=True)


@contextmanager
def _refusing() -> Iterator[None]:
    """Raise the handle's errors as ``BackupRefused``, after which an archiver tries again."""
    try:
        yield
    except RayftError as error:
        raise BackupRefused(str(error)) from error


@_refusing()
def _archived_log(db: Database, after: int, archived: int, archived_ms: int) -> AnswerOfLog:
    """Fetch a group's log entries after ``after``, and report how far its log is archived."""
    values = {"after": after, "archived": archived, "archived_ms": archived_ms, "users": True}
    return AnswerOfLog(*db.query("BACKUP LOG", values).single())


@_refusing()
def _additional_groups(db: Database) -> list[int]:
    return additional_groups(db.use(SYSTEM_DATABASE))


@click.command(cls=_BackupCommand, rewrite=directory_as_address)
@click.argument("source")
@server_option
@click.option(
    "-d",
    "--database",
    "only",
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
    "--ttl/--no_ttl",
    default=None,
    help="Whether time to live resumes, and deletes what has expired.  [default: not in a copy]",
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
def restore(source: str, address: str, **flags: Any) -> None:
    """Restore the databases in SOURCE into a running cluster, and create those that it lacks.

    SOURCE is a file, a URL such as s3://bucket/folder/name.backup, or a folder, which is restored
    up to its last archived transaction. Each database changes on all servers at once; clients see
    its old graph until then. Databases that SOURCE lacks are left as they are. Branches, users,
    roles and functions are restored, too. DENY privileges always come with the data.
    """
    if "" in (flags["only"], flags["target"], flags["until"]):
        raise click.UsageError("--database, --as and --until need a value")
    options = _validated(RestoreOptions, flags)
    if options.replace:
        check_replaced(options.only or options.target)
    output = Terminal()
    with chosen_state(source, options, output) as state, connected(address, writes=True) as db:
        restore_state(db, state, options, output, on_own_host)
