"""Restores the databases of a backup into a cluster, one after the other.

``restore_backup`` is the entry point, and ``_RestoreRun`` has its steps. The backup has been chosen
before (``restore_source.py``). Its *manifest* says which optional *parts* it holds: users, branches
and functions. Old backups have no manifest. A *denial* is a DENY privilege.

Everything that can be foreseen is checked before the first change. Functions come first, since
triggers may call them. Then each database is created if it is missing, and gets its denials. Then
its graph is replaced atomically, together with its branches. Users come last, so that no program
logs on to a partly restored cluster. A database that the backup lacks is left alone.

Settings and aliases come from the backup if all of a cluster's databases are restored, or if a
database has to be created. A copy under another name gets no aliases, and is online and writable.
Its time to live is stopped. Under its own name in a cluster that lacks it, a database may be such a
copy or the recovery from a loss. If expired data is at stake, the user must say which.
"""

import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

from msgspec import structs

from rayft.actors.base.errors import RayftError
from rayft.actors.database.auth.saved_access import encode_access
from rayft.actors.database.auth.users import Users
from rayft.actors.database.databases.directory import (
    DEFAULT_ALIAS,
    DEFAULT_DATABASE,
    SYSTEM_DATABASE,
    DatabaseRecord,
)
from rayft.actors.database.storage.backup_file import BackupContents, DatabasesHead
from rayft.actors.database.storage.backup_manifest import BackupRequest, graph_records
from rayft.backup.access import SavedAccess
from rayft.backup.files import BackupRefused, ShowProgress
from rayft.backup.functions import SavedFunctions, Trusting
from rayft.backup.log_points import Until
from rayft.backup.remote_directory import (
    SET_FALLBACK,
    alias_statement,
    check_server,
    in_system,
    listed,
    read_directory,
    setting_statements,
)
from rayft.backup.saved import SavedBackup, SavedGraph
from rayft.backup.upload import Uploader
from rayft.bolt import status as codes
from rayft.client.errors import QueryError
from rayft.graph.errors import ErrorText
from rayft.option_spelling import option, source_flag, spelled

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle

NEVER_SAVED = "past states, captured changes"
_PARTS = ("users", "branches", "functions")


class PartlyRestored(RayftError):
    """A restore has failed after it had changed something. The message says what."""


@dataclass(frozen=True, slots=True)
class RestoreOptions:
    """The options of ``rayft restore`` and of ``Database.restore``."""

    # The database to restore. An empty name selects all, and ``system`` selects none.
    only: str = ""
    target: str = ""  # the name under which that database is restored
    replace: bool = False  # a database that is not empty may be overwritten
    # Whether these parts are restored. None stands for all that the backup has. Users and functions
    # belong to the cluster, so None leaves them out if one database is chosen.
    users: bool | None = None  # with their roles and privileges
    branches: bool | None = None
    functions: bool | None = None
    until: str = ""  # a moment, bookmarks or ``latest``, as ``Until.parse`` takes them
    cluster: str = ""  # the beginning of the cluster's id, if a folder has the backups of several
    lost_group: int = 0  # the group to give up, whose databases are restored into the others
    ttl: bool | None = None  # whether time to live resumes; None leaves that to the circumstances

    def validate(self) -> None:
        """Raise ``ValueError`` for options that do not go together, or a wrong ``until``."""
        needs_database = not self.only and (self.target or self.replace)
        if self.lost_group and (self.users or self.functions or needs_database):
            raise ValueError(
                f"{option('lost_group')} cannot be combined with {option('users', True)} or "
                f"{option('functions', True)}, and needs {option(source_flag())} for --as or "
                f"{option('replace', True)}"
            )
        try:
            Until.parse(self.until or "latest")
        except ValueError as error:
            raise ValueError(f"the value of {option('until')} is invalid: {error}") from None

    def lacking_in(self, holds: BackupRequest) -> list[str]:
        """The parts that are asked for by name, and that a backup does not hold."""
        return [part for part in _PARTS if getattr(self, part) and not getattr(holds, part)]

    def for_backup(self, contents: BackupContents) -> RestoreOptions:
        """Return these options with users, branches and functions set to True or False.

        A part that the user has not mentioned is restored if the backup has it. Users and functions
        also need a restore of the whole cluster, or of ``system``.
        """
        manifest = contents.manifest
        is_system = self.only.lower() == SYSTEM_DATABASE
        is_cluster_wide = is_system or not (self.only or self.target)
        has_users = manifest and manifest.holds.users and manifest.access != encode_access(Users())
        defaults = {
            "users": is_cluster_wide and has_users,
            "branches": not is_system and manifest and manifest.holds.branches,
            "functions": is_cluster_wide and manifest and manifest.functions,
        }
        undecided = (part for part in _PARTS if getattr(self, part) is None)
        decided: dict[str, Any] = {part: bool(defaults[part]) for part in undecided}
        return replace(self, **decided)


@dataclass(frozen=True, slots=True)
class RestoreSummary:
    """The result of a restore, as it is reported to the user."""

    names: tuple[str, ...]  # the names of the restored databases in the cluster
    remarks: tuple[str, ...]  # notes for the user
    # Warnings about users who can now read data that was denied to them.
    warnings: tuple[str, ...] = ()
    # Why data is missing that the user has not chosen to leave out. Callers report it as an error.
    missing: tuple[str, ...] = ()


def restore_backup(
    backup: SavedBackup,
    db: BaseHandle,
    choice: RestoreOptions,
    progress: ShowProgress = lambda done, size: None,
    trusting: Trusting = nullcontext,
) -> RestoreSummary:
    """Restore a backup. ``trusting`` gives the handle that sends its functions.

    An error after the first change is raised as ``PartlyRestored``. After ``BackupRefused`` or
    the handle's errors, no database has changed, unless the last statement's outcome is unknown.
    """
    contents = backup.contents
    check_holds(backup, choice)
    _check_branches_are_whole(contents, choice)
    asks_for_users = bool(choice.users) or choice.only.lower() == SYSTEM_DATABASE
    has_chosen_users = choice.users is not None
    choice = choice.for_backup(contents)
    check_server(db)
    restore = _RestoreRun(contents, db, choice, progress, trusting)
    records = graph_records(restore.targets, contents.manifest if choice.branches else None)
    graphs = backup.graphs({record.number for record in records})
    restore.check(backup, asks_for_users=asks_for_users)
    if not has_chosen_users:
        restore.access.check_exposure(restore.targets)
    try:
        restore.functions.restore()
        restore.send(graphs)
        restore.finish()
    except Exception as error:
        if not restore.has_changed:
            raise
        raise PartlyRestored(restore.progress_text(error)) from error
    names = tuple(restore.targets.values())
    if restore.is_whole and (others := sorted(set(restore.existing.values()) - set(names))):
        restore.remarks.append(f"not in the backup, and left as they are: {listed(others)}")
    restore.remarks += [*restore.access.remarks, *restore.functions.remarks()]
    remarks = (*restore.remarks, *_remarks_on_omissions(contents, choice))
    missing = tuple(_missing_data_messages(contents, restore.targets, choice))
    return RestoreSummary(names, remarks, tuple(restore.access.warnings), missing)


def _check_branches_are_whole(contents: BackupContents, choice: RestoreOptions) -> None:
    """Raise if a replay could not rebuild a branch, unless the user has decided about branches."""
    manifest = contents.manifest
    if choice.branches is not None or manifest is None or not manifest.holds.branches:
        return
    chosen = {record.name for record in _targets(contents, choice.for_backup(contents))}
    if lost := [name for name in manifest.omitted_branches if name.partition("@")[0] in chosen]:
        raise BackupRefused(
            f"the branches {listed(lost)} begin before the oldest backup, and cannot be restored. "
            f"Add {option('branches', True)} to restore the others, or {option('branches', False)}"
        )


def _missing_data_messages(
    contents: BackupContents, chosen: Iterable[DatabaseRecord], choice: RestoreOptions
) -> Iterator[str]:
    """Yield a message for each group or chosen database whose data the backup may lack."""
    if not choice.only:
        for group in contents.missing_groups:
            yield (
                f"the backup lacks the databases of group {group}, which did not answer. If you "
                f"restore from its folder, {option('until', 'latest')} takes them from an earlier "
                "backup and the archived log"
            )
    for record in (one for one in chosen if one.lost_group):
        yield (
            f"{record.name} may be empty, because its group had been lost and not yet restored "
            "when this backup was made. "
            f"{spelled([('lost_group', record.lost_group), (source_flag(), record.name)])} "
            "restores its data"
        )


def check_holds(backup: SavedBackup, choice: RestoreOptions) -> None:
    """Raise ``BackupRefused`` if a part is asked for by name, and a backup lacks it."""
    holds = backup.contents.manifest.holds if backup.contents.manifest else BackupRequest()
    if lacking := choice.lacking_in(holds):
        raise BackupRefused(
            f"{backup.name} has no {lacking[0]}, because it was made without them. Restore it "
            "without them, or choose another backup"
        )


def _remarks_on_omissions(contents: BackupContents, choice: RestoreOptions) -> Iterator[str]:
    """Yield remarks on what was not restored, by the user's choice or because it was not saved."""
    manifest = contents.manifest
    holds = manifest.holds if manifest else BackupRequest()
    if contents.groups and not (choice.only or choice.target):
        yield (
            f"the backup is of {len(contents.groups)} groups, each at its own instant. New "
            "databases were spread over the groups that this cluster has"
        )
    lacking = []
    available = RestoreOptions().for_backup(contents)
    for part, what in zip(_PARTS, ("users, roles, grants", "branches", "functions"), strict=True):
        if not getattr(holds, part):
            lacking.append(what)
        elif getattr(available, part) and not getattr(choice, part):
            yield f"left out: {what}. {option(part, True)} restores them"
    if manifest and manifest.omitted_branches and choice.branches:
        names = listed(manifest.omitted_branches)
        yield f"left out: the branches {names}, which begin before the oldest backup"
    yield f"not in the backup: {', '.join([*lacking, NEVER_SAVED])}"


class _RestoreRun:
    """The steps and the progress of one restore."""

    def __init__(
        self,
        contents: BackupContents,
        db: BaseHandle,
        choice: RestoreOptions,
        progress: ShowProgress,
        trusting: Trusting,
    ) -> None:
        self._uploader = Uploader(replace=choice.replace, progress=progress)
        self.access = SavedAccess(contents, db, with_users=bool(choice.users))
        saved = contents.manifest.functions if contents.manifest and choice.functions else {}
        self.functions = SavedFunctions(saved, db, trusting, replace=choice.replace)
        self._contents = contents
        self._db = db
        self._choice = choice
        # Maps each saved database that is restored to its name in the cluster.
        self.targets = _targets(contents, choice)
        head = contents.head
        has_one_database = isinstance(head, DatabasesHead) and head.only
        # whether all databases of a cluster are restored
        self.is_whole = not (has_one_database or choice.only or choice.target)
        self._databases_before = read_directory(db)
        self.access.record_databases(self._databases_before)
        # Maps each name and alias in the cluster to the name of its database.
        self.existing = {name: each.name for each in self._databases_before for name in each.names}
        # The branches to restore, keyed by the number of their parent database.
        self._branches: dict[int | None, list[DatabaseRecord]] = {}
        if contents.manifest and choice.branches:
            for branch in contents.manifest.branches:
                self._branches.setdefault(branch.parent, []).append(branch)
        self.done: list[str] = []  # the databases whose graphs have been replaced
        self.created: list[str] = []  # the databases that this restore has created
        # For each option, the existing databases on which the restore has set it.
        self.altered: dict[str, list[str]] = {}
        self.remarks: list[str] = []

    @property
    def has_changed(self) -> bool:
        """Whether anything in the cluster has been changed so far."""
        changes = (self.done, self.created, self.altered, self.functions.restored)
        return any(changes) or self.access.has_changed

    def check(self, backup: SavedBackup, *, asks_for_users: bool) -> None:
        """Raise if a name clashes with an alias or database, or the cluster refuses a restore."""
        for record, name in self.targets.items():
            database_with_name = self.existing.get(name)
            if database_with_name not in (None, name) and not self._choice.target:
                raise BackupRefused(
                    f"'{name}' is an alias of '{database_with_name}' in this cluster. Drop the "
                    "alias, or restore the database under another name"
                )
            for alias in self._aliases(record, name):
                if self.existing.get(alias) == alias:
                    raise BackupRefused(
                        f"'{alias}' is a database in this cluster, and an alias of '{name}' in the "
                        "backup. Rename that database first"
                    )
            if database_with_name:
                self._check_target(backup, self._branches.get(record.number, []), name)
            if self._choice.ttl is None and name == record.name:
                self._check_expiry(backup, record)
        if self._choice.users:
            self.access.check_users(self._contents.directory, is_asked_for=asks_for_users)
        self.functions.check()

    def _check_expiry(self, backup: SavedBackup, record: DatabaseRecord) -> None:
        """Raise if expired data would be deleted, unless this cluster's schedule decides that."""
        present = self._databases_before.named(record.name)
        if backup.is_recovery or (present is not None and present.uuid == record.uuid):
            return
        for one in (record, *self._branches.get(record.number, ())):
            if one.ttl_runs is not None and backup.next_expiry(one) <= time.time():
                raise BackupRefused(
                    f"{one.name} has data that has expired by now, and time to live would delete "
                    f"it. Add {option('ttl', False)} to keep that data, or {option('ttl', True)} "
                    "to resume the deletions"
                )

    def _check_target(self, backup: SavedBackup, branches: list[DatabaseRecord], name: str) -> None:
        """Raise if the cluster refuses to replace a database.

        The states of the saved ``branches`` take a pass over their graphs. So they are filled in
        only if the database has branches with changes.
        """
        check = partial(self._uploader.check, self._db.use(name), branches)
        try:
            check()
        except QueryError as error:
            if error.code != codes.BRANCH_CHANGED:
                raise
            branches[:] = map(backup.with_work_state, branches)
            check()

    def send(self, graphs: Iterator[tuple[int, SavedGraph]]) -> None:
        """Create the missing databases, and replace the graphs."""
        records = {record.number: record for record in self.targets}
        for number, graph in graphs:
            name = self.targets[records[number]]
            branches = self._branches.get(number, ())
            if name not in self.existing:
                self._run_in_system("CREATE DATABASE $name", name=name)
                self.created.append(name)
            self._set_options(records[number], name)
            self.access.restore_denials(records[number], name)
            # Each branch has two graphs, which follow its parent's: its base and its current state.
            of_branches = (one for _, one in islice(graphs, 2 * len(branches)))
            ttl = self._choice.ttl
            if ttl is None and name != records[number].name:
                ttl = False
            self._uploader.send(graph, self._db.use(name), branches, of_branches, ttl=ttl)
            if branches:
                names = [branch.name.partition("@")[2] for branch in branches]
                self.remarks.append(f"restored the branches of {name}: {listed(names)}")
            self.done.append(name)

    def _set_options(self, record: DatabaseRecord, name: str) -> None:
        """Set the options that triggers depend on, since they run as soon as the graph arrives."""
        present = self._databases_before.named(name)
        for setting, wanted, has in (
            ("nestedProperties", record.nested_properties, present and present.nested_properties),
            ("dialect", record.dialect, present and present.dialect),
        ):
            if wanted and wanted != has:
                self._run_in_system(
                    f"ALTER DATABASE $name SET OPTION {setting} $to", name=name, to=wanted
                )
                if present is not None:
                    self.altered.setdefault(setting, []).append(name)
                    self.remarks.append(f"{name} now has the option {setting} of the backup")

    def finish(self) -> None:
        """Give the databases their settings and aliases, and then restore the users."""
        for record, name in self.targets.items():
            present = self._databases_before.named(name) or DatabaseRecord(0, name)
            is_copy = name != record.name
            wanted = structs.replace(record, online=True, read_only=False) if is_copy else record
            if self._gets_settings(name):
                for text in setting_statements(present, wanted):
                    self._run_in_system(text, name=name)
            for alias in self._aliases(record, name):
                self._run_in_system(
                    alias_statement(self._databases_before, alias), alias=alias, name=name
                )
            if record.ttl_runs is not None:
                self._remark_on_expiry(name)
        self._restore_fallback_option()
        if self._choice.users:
            # An empty name stands for a saved database that is not restored.
            others = dict.fromkeys(self._contents.directory, "")
            self.access.restore_users({**others, **self.targets})

    def _remark_on_expiry(self, name: str) -> None:
        """Say so if time to live, which ran when the database was saved, is stopped now."""
        with suppress(Exception):  # the database may be stopped, or the user lack the privilege
            if self._db.use(name).query("SHOW TTL YIELD state").all()[0][0] == "stopped":
                self.remarks.append(f"time to live is stopped in {name}. ENABLE TTL starts it")

    def _restore_fallback_option(self) -> None:
        """Set the default database's option ``fallback`` if the saved cluster relied on it.

        The option makes CREATE DATABASE fail, as it did before 0.3.0. Programs that fell back to
        ``neo4j`` after that failure then still find their data.
        """
        head = self._contents.head
        predates_databases = not isinstance(head, DatabasesHead) and head.nodes > 0
        restores_default = any(
            record.name == self.existing.get(name) == DEFAULT_DATABASE
            for record, name in self.targets.items()
        )
        if self._databases_before.inherited or not (
            restores_default and (predates_databases or self._contents.directory.inherited)
        ):
            return
        try:
            self._run_in_system(SET_FALLBACK)
        except Exception as error:  # the graph is already restored, so only add a remark
            reason = ErrorText.from_error(error).reason
            self.remarks.append(
                f"the option fallback of neo4j was not set ({reason}). An upgrade from a "
                f"release with one database sets it; otherwise run: {SET_FALLBACK}"
            )
        else:
            self.remarks.append(
                "the data is from a release with one database, so neo4j now has the option "
                "fallback: only sessions on system can create databases"
            )

    def _gets_settings(self, name: str) -> bool:
        """Whether the database ``name`` takes its settings from the backup."""
        backup_has_settings = isinstance(self._contents.head, DatabasesHead)
        return backup_has_settings and (self.is_whole or name not in self.existing)

    def _aliases(self, record: DatabaseRecord, name: str) -> list[str]:
        """The aliases to create for a database.

        Only a restore of the whole cluster may take an alias away from another database.
        """
        if name != record.name or not self._gets_settings(name):
            return []
        return [
            alias
            for alias in record.aliases
            if alias != DEFAULT_ALIAS
            and self.existing.get(alias) != name
            and (self.is_whole or alias not in self.existing)
        ]

    def _run_in_system(self, statement: str, **parameters: Any) -> None:
        in_system(self._db, statement, **parameters)

    def progress_text(self, error: Exception) -> str:
        """Build an error message that also lists the changes made before the error."""
        empty = [name for name in self.created if name not in self.done]
        done = f" ({listed(self.done)})" if self.done else ""
        text = f"{ErrorText.from_error(error).reason}. Restored before that: {len(self.done):,} of "
        text += f"{len(self.targets):,} databases{done}"
        for setting, names in self.altered.items():
            text += f"; {setting} was set for {listed(names)}"
        text += f", and '{empty[0]}' was created. " if empty else ". "
        return f"{text}To complete the restore, run it again with {option('replace', True)}"


def _targets(contents: BackupContents, choice: RestoreOptions) -> Mapping[DatabaseRecord, str]:
    """Map each database that is chosen from a backup to the name under which it is restored."""
    if choice.only.lower() == SYSTEM_DATABASE:
        if choice.target or choice.branches:
            raise BackupRefused(
                f"the database 'system' has no graph for --as or {option('branches', True)}"
            )
        if not (choice.users or choice.functions):
            raise BackupRefused("there are no users, roles or functions to restore into 'system'")
        return {}
    records = list(contents.directory)
    names = listed([record.name for record in records])
    if choice.only:
        if (record := contents.directory.named(choice.only)) is None:
            raise BackupRefused(
                f"the backup has no database '{choice.only}', only {names}. "
                f"{option(source_flag())} chooses among those, and --as gives another name"
            )
        records = [record]
    if choice.target and len(records) > 1:
        if (record := contents.directory.named(choice.target)) is None:
            raise BackupRefused(
                f"the backup has several databases ({names}). Choose one with "
                f"{option(source_flag())}"
            )
        records = [record]
    return {record: choice.target.lower() or record.name for record in records}
