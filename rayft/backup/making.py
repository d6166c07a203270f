"""Makes backups of a running cluster, into a single file or into a folder of backups.

``rayft backup`` and ``Database.backup`` both use this module. The servers stream the backup through
a client connection. ``files.py`` writes and verifies a file, and ``incremental.py`` stores only the
blocks that a folder lacks.

``BackupMaker.once`` makes one backup, and ``BackupMaker.schedule`` prepares repeated ones. A
cluster may have several Raft *groups*, each with some of the databases; ``joining.py`` makes one
backup of their answers. The *head* that the functions return is the backup's header.
"""

from collections.abc import Generator, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from msgspec import structs

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.errors import RayftError
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.storage.backup_file import BackupHead, BlocksHead, DatabasesHead
from rayft.actors.database.storage.backup_manifest import BackupJobKind, BackupRequest
from rayft.backup.files import BackupRefused, damage_refused
from rayft.backup.group_logs import ClusterArchiver, of_group
from rayft.backup.incremental import IncrementalBackup
from rayft.backup.joining import GroupUnavailable, cluster_rows
from rayft.backup.leases import Lease
from rayft.backup.listing import outline_of, rank_of_new
from rayft.backup.locations import Location, location_of, resolve
from rayft.backup.remote_directory import check_server, listed, system_of
from rayft.backup.restoring import NEVER_SAVED
from rayft.backup.schedule import BackupSchedule
from rayft.client.errors import NotReachable, QueryError
from rayft.graph.errors import ErrorText
from rayft.option_spelling import option
from rayft.tool_output import ToolOutput

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle


class IncompleteBackup(RayftError):
    """A backup was made, but lacks a group that did not answer."""


@dataclass(frozen=True, slots=True)
class BackupOptions:
    """The options of ``rayft backup`` and of ``Database.backup``."""

    database: str = ""  # the only database to save; empty for all
    # Whether these parts are saved. None leaves users and functions out if a database is chosen.
    users: bool | None = None
    branches: bool | None = None
    functions: bool | None = None
    force: bool = False  # an existing file is replaced
    self_contained: bool = False  # a backup in a folder shares no data with the others
    keep: int = 0  # how many backups a folder keeps; 0 for all
    forget_dropped: bool = False  # the last backup of a dropped database is not kept

    @property
    def only(self) -> str:
        """The only database to save; empty for all, for which ``system`` stands, too."""
        return "" if self.database.lower() == SYSTEM_DATABASE else self.database

    def validate(self) -> None:
        """Raise ``ValueError`` for options that do not go together."""
        if type(self.keep) is not int or self.keep < 0:
            raise ValueError(f"{option('keep')} takes a number of backups, not {self.keep!r}")
        if self.forget_dropped and not self.keep:
            raise ValueError(f"{option('forget_dropped', True)} needs {option('keep')}")

    def place(self, target: str) -> tuple[Location, str]:
        """Return a target's folder, and the name of the file, which is empty for a folder."""
        return (location_of(target), "") if self.keep else resolve(target)


@dataclass(slots=True)
class BackupStart:
    """Records whether a backup has begun, or was refused for a mistake in its arguments.

    Such a mistake must not raise an alarm in the cluster's list of jobs.
    """

    has_begun: bool = False  # a server has accepted a request
    is_refused: bool = False  # the file's name is taken, or a server has rejected the request


class BackupMaker:
    """Makes backups of the cluster that a client handle is connected to.

    The methods raise ``BackupRefused``, or the errors of the handle.
    """

    def __init__(
        self, db: BaseHandle, options: BackupOptions, output: ToolOutput, *, repeats: bool = False
    ) -> None:
        """Prepare to make backups through the handle ``db``.

        With ``repeats``, every error is raised as ``BackupRefused``, so that a schedule can go on.
        """
        self._db = db
        self._options = options
        self._output = output
        self._repeats = repeats
        self._missing_groups: dict[int, str] = {}  # the groups that the last backup lacks, and why
        # The parts that each backup is to hold besides the graphs.
        self.wanted = BackupRequest.of_choices(
            options.users,
            options.branches is not False,
            options.functions,
            is_whole=not options.only,
        )
        self.start = BackupStart()
        # set by the caller if the log is archived, too
        self.archiver: ClusterArchiver | None = None

    def once(self, location: Location, name: str) -> BackupHead:
        """Make one backup, in a folder if ``name`` is empty. Raises ``IncompleteBackup``, too."""
        if name:
            force = self._options.force
            self.start.is_refused = not force and location.exists(name)
            with closing(self._stream_backup(self.wanted)) as rows:
                return into_file(location, name, rows, self._output, force=force)
        head = self.schedule(location).once()
        if self._missing_groups:
            raise IncompleteBackup(self._missing_groups_text())
        return head

    def schedule(self, location: Location, **more: Any) -> BackupSchedule:
        """The schedule of a folder. ``more`` are further arguments of ``BackupSchedule``."""
        return BackupSchedule(
            location,
            self._into_folder,
            self._options.keep,
            report=self._output.warn,
            forget_dropped=self._options.forget_dropped,
            omission=self._missing_groups_text,
            archiver=self.archiver,
            **more,
        )

    def _missing_groups_text(self) -> str:
        """Say which groups the last backup lacks; empty if it has all."""
        groups = listed([*map(str, self._missing_groups)])
        return groups and f"the backup was made without group {groups}"

    def _into_folder(self, name: str, lease: Lease, job: BackupJobKind) -> BackupHead:
        """Make the backup ``name`` in the lease's folder, and report it to the user."""
        location = lease.location
        output = self._output
        incremental = (
            None if self._options.self_contained else IncrementalBackup(lease, output.warn)
        )
        request = structs.replace(self.wanted, job=job, rank=rank_of_new(location, name))
        self._missing_groups = {}
        rows = self._stream_backup(
            request, None if incremental is None else incremental.known, self._missing_groups
        )
        try:
            # The cluster's gateways may have changed since the schedule's last backup.
            if self._repeats:
                self._db._pool.find_gateways()
            with closing(rows), output.bytes_bar() as show:
                head = (incremental or location).receive(name, rows, show)
        except RayftError as error:
            if isinstance(error, BackupRefused) or not self._repeats:
                raise
            raise BackupRefused(str(error)) from None
        text = f"{location.describe(name)}: {described(head, is_whole=not self._missing_groups)}"
        if incremental is not None and isinstance(head, BlocksHead):
            text += f", {incremental.new_bytes / 2**20:,.1f} MiB of new blocks"
        with suppress(OSError):  # a schedule continues when the disk with its output is full
            output.say(text)
        for reason in self._missing_groups.values():
            output.warn(f"warning: the backup lacks the databases of {reason}")
        record_omissions(location, name, output)
        return head

    def _stream_backup(
        self,
        wanted: BackupRequest,
        known: bytes | None = None,
        missing: dict[int, str] | None = None,
    ) -> Generator[bytes]:
        """Yield the parts of a new backup, without the blocks that are listed in ``known``.

        If ``missing`` is given, groups that do not answer are skipped and recorded in it.
        """

        @contextmanager
        def begin(group: int, parameters: dict[str, Any]) -> Iterator[Iterator[bytes]]:
            """Run BACKUP DATABASE in one group, and yield the parts of its answer."""
            db = self._db.use(system_of(group) if group else self._options.only or SYSTEM_DATABASE)
            values = wanted.parameters() | parameters | {"known": known}
            # The server must have applied all that is archived of the group's log.
            if index := self.archiver.archived_in(group) if self.archiver else 0:
                db.bookmark = bookmark_of(index, group)
            try:
                rows = db._stream("BACKUP DATABASE", values, read=True)
            except QueryError as error:
                if group:
                    reason = ErrorText.from_error(error).cause.rstrip(".")
                    raise GroupUnavailable(of_group(group, reason)) from error
                self.start.is_refused = error.code.startswith("Neo.ClientError.")
                raise
            finally:
                if index:
                    db.bookmark = 0
            self.start.has_begun = True
            yield (row["part"] for row in rows)

        try:
            check_server(self._db)
            yield from cluster_rows(begin, missing=missing)
        except QueryError as error:
            if error.outcome != "unknown":
                raise
            lost = "The connection was lost during the backup. Nothing was done."
            raise NotReachable(lost) from error


def check_absent(location: Location, name: str, *, force: bool) -> None:
    """Raise ``BackupRefused`` if a file exists, and may not be replaced."""
    if not force and location.exists(name):
        raise BackupRefused(
            f"{location.describe(name)} exists already; choose another name, or add --force"
        )


def into_file(
    location: Location, name: str, rows: Iterable[bytes], output: ToolOutput, *, force: bool
) -> BackupHead:
    """Write a backup's parts to a single file, which may exist only with ``force``."""

    def while_absent() -> Iterator[bytes]:
        """Yield the rows, and then check again that nobody has created the file meanwhile."""
        yield from rows
        check_absent(location, name, force=force)

    check_absent(location, name, force=force)
    with output.bytes_bar() as show:
        head = location.receive(name, while_absent(), show)
    output.say(f"{location.describe(name)}: {described(head)}")
    record_omissions(location, name, output)
    return head


def record_omissions(location: Location, name: str, output: ToolOutput) -> None:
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
        output.note(f"not in the backup: {'; '.join([*omitted, NEVER_SAVED])}")


def described(head: BackupHead, *, is_whole: bool = True) -> str:
    """Summarize a backup in one line for the user."""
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
