"""Answers ``BACKUP DATABASE`` by streaming the bytes of a backup file to the client.

``BACKUP DATABASE`` is answered by the server behind the gateway that is asked, leader or not, with
rows of bytes; one after another they are a backup file (``storage/backup_file.py``). It holds the
database of its session. On ``system``, or if the session names no database, it holds all of them.

With the parameter ``$contents`` (``backup_manifest.BackupRequest``), the file has a manifest with
the denials on its databases, and on request all users and roles, the branches, and the registered
functions.

With the parameter ``$known``, the joined names of the blocks that the client has, the file lists
the graphs' blocks, and only the missing blocks are sent.

In a cluster of several groups, a server has only its own group's databases. It sends those as a
part to a client that names its group in ``$group`` (``rayft/backup/joining.py``). A client that
only sets ``$joins``, to say that it can join parts, gets the list of groups. Other clients are
refused.

With the sole parameter ``$replica``, the rows are the copy for an embedded replica instead of a
file (``replica_copies.py``). That needs no privilege but to read the whole graph.

A backup reads immutable snapshots of the graphs, so it neither blocks writes nor waits for them. It
shows one moment, at which its bookmark had been applied, however long the client takes to fetch it.
The rows are made as they are fetched. A backup lacks what belongs to the cluster: members, and the
outcomes of transactions.
"""

import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from msgspec import Struct, ValidationError, convert, structs

from rayft._lazy_modules import LazyModule
from rayft.actors.base import limits
from rayft.actors.base.cypher_dialects import MEMGRAPH
from rayft.actors.database.auth.saved_access import denials_on, encode_access
from rayft.actors.database.auth.users import Users
from rayft.actors.database.databases.directory import (
    FIRST,
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
)
from rayft.actors.database.execution.context import RequestContext, parameters_of
from rayft.actors.database.execution.database import open_graph
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.responder import Answering
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.scheduler import Scheduler
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.storage.backup_manifest import BackupRequest, Manifest
from rayft.actors.database.storage.packed_blocks import split_names
from rayft.actors.database.storage.roots import StoredRoot
from rayft.bolt import status as codes
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import ErrorText, GraphError
from rayft.graph.result import Batch, Result
from rayft.graph.storage.store import Root
from rayft.graph.values.temporal.values import date_time_of

if TYPE_CHECKING:
    from rayft.actors.database.execution import replica_copies
    from rayft.actors.database.storage import backup_file as files
else:
    replica_copies = LazyModule("rayft.actors.database.execution.replica_copies")
    files = LazyModule("rayft.actors.database.storage.backup_file")


# The size of a row of a backup: large enough to be efficient, small enough for any driver.
ROW_BYTES = 128 * 1024
_Action = PrivilegeAction
_SEVERAL_GROUPS = (
    "This cluster has several groups, so no server has all databases. Use `rayft backup` or a "
    "handle of the servers' version, or back up one database. Nothing was done."
)


def _file_rows(file: Iterable[bytes]) -> Iterator[Batch]:
    """Cut the bytes of a backup file into rows."""
    for row in files.in_pieces(file, ROW_BYTES):
        yield 1, [[row]]


def _with_dialect(records: Iterable[DatabaseRecord]) -> tuple[DatabaseRecord, ...]:
    return tuple(structs.replace(one, dialect=one.dialect or MEMGRAPH) for one in records)


def _graph_to_save(graphs: Mapping[int, Root | StoredRoot | None], record: DatabaseRecord) -> Root:
    """Open a private copy of a database's graph, without its captured transactions."""
    stored = graphs[record.number]
    own = stored.fork() if isinstance(stored, Root) else stored
    root = open_graph(record, own, unfilled_index)
    root.changes = root.changes.without_transactions()
    return root


def _selected_databases(
    context: RequestContext, databases: Databases
) -> tuple[DatabaseDirectory, str, DatabaseRecord | None]:
    """Select the databases that a request backs up.

    Returns their directory, the name of the one database to save (empty if all are saved), and that
    database's parent if it is a branch.
    """
    directory = databases.directory.without_branches()
    if not context.request.database or context.database is databases.system:
        return directory, "", None
    parent = context.database.parent.record if context.database.parent else None
    # A branch is backed up as an independent database.
    chosen = structs.replace(context.database.record, parent=None, parent_names=())
    if parent is not None:
        chosen = structs.replace(chosen, group=parent.group, move_count=parent.move_count)
    directory = DatabaseDirectory((chosen,), inherited=directory.inherited)
    return directory, context.database.name, parent


class _BackupSelection(Struct, frozen=True):
    """The databases selected for one backup, with the branches and users at that moment."""

    cluster_id: str
    directory: DatabaseDirectory
    branches: tuple[DatabaseRecord, ...]  # the branches of the selected databases
    parent: DatabaseRecord | None  # the parent database, if a branch is backed up
    users: Users
    functions: Mapping[str, bytes]
    is_whole: bool  # whether all databases are selected

    def manifest(self, wanted: BackupRequest) -> Manifest:
        users = self.users
        guarded = [self.parent] if self.parent else list(self.directory)
        if not wanted.users:
            users = denials_on(users, guarded, with_free_names=self.is_whole)
        return Manifest(
            self.cluster_id,
            wanted,
            encode_access(users),
            branches=self.branches if wanted.branches else (),
            omitted_branches=() if wanted.branches else tuple(one.name for one in self.branches),
            parent=self.parent,
            functions=dict(self.functions) if wanted.functions else {},
        )


class Backups:
    """The backups that clients of this server are fetching. Thread-safe."""

    def __init__(
        self,
        guard: PrivilegeGuard,
        settings: QuerySettings,
        scheduler: Scheduler,
        runtime: Runtime,
        answer: Answering,
    ) -> None:
        self._guard = guard
        self._settings = settings
        self._scheduler = scheduler
        self._runtime = runtime
        self._answer = answer
        self._lock = threading.Lock()
        self._open_backups: weakref.WeakSet[Iterator[Batch]] = weakref.WeakSet()
        self._open_copies: weakref.WeakSet[Iterator[Batch]] = weakref.WeakSet()

    def begin(
        self,
        context: RequestContext,
        databases: Databases,
        functions: Mapping[str, bytes],
        place: files.LogPlace,
        past: Root | None = None,
    ) -> None:
        """Snapshot the committed graphs, and have a query thread stream the backup.

        ``past`` replaces the graph if a past state of one database is backed up. This runs in the
        state machine's thread, at the log position ``place``.
        """
        directory, only, parent = _selected_databases(context, databases)
        # The backup of a single database carries the first group's cluster id, so that a restore
        # recognizes the cluster whichever group held the database.
        if is_of_additional_group := bool(only and databases.directory.group):
            place = replace(place, cluster_id=databases.users_cluster_id)

        numbers = {record.number for record in directory if databases.get(record.number)}
        branches = tuple(
            b for b in databases.directory.branches if b.parent in numbers and not past
        )
        # Store the dialect in each record, because the restoring cluster may not have Memgraph's as
        # its default.
        if self._settings.is_memgraph(None):
            directory = directory.changed(DirectoryChange(_with_dialect(directory)))
            branches = _with_dialect(branches)
        users = self._guard.users
        selection = _BackupSelection(
            place.cluster_id, directory, branches, parent, users, functions, not only
        )

        # ``~number`` is the number of a branch's base, the graph from which it was forked.
        numbers.update(number for one in branches for number in (one.number, ~one.number))
        held = map(databases.get, numbers)
        graphs = {one.record.number: past or one.committed() for one in held if one is not None}
        first = databases.directory.numbered(FIRST.number)
        if first is not None and first.uuid and not is_of_additional_group:
            # This id survives a restore into another cluster.
            place = replace(place, cluster_id=first.uuid.replace("-", ""))

        file = partial(self._backup_file, context, selection, only, graphs, place)
        self._scheduler.long(
            partial(self._first_reply, directory, bool(only), file, place), context
        )

    def _backup_file(
        self,
        context: RequestContext,
        selection: _BackupSelection,
        only: str,
        graphs: Mapping[int, Root | StoredRoot | None],
        place: files.LogPlace,
        created: str,
    ) -> Iterator[bytes]:
        """The bytes of the backup, in the form that the statement's parameters ask for.

        ``only`` names the one database to save, if there is one. This runs in a query thread.
        """
        parameters = parameters_of(context)
        graph_of = partial(_graph_to_save, graphs)
        saved = directory = selection.directory
        known = parameters.get("known")
        wanted = self._requested_contents(context, selection.functions)
        manifest = None if wanted is None else selection.manifest(wanted)
        if manifest and not only and parameters.get("group") == directory.group:
            # The client joins the groups' parts, and gets this group's.
            saved = directory.with_records(one for one in directory if one.number in graphs)
            manifest = files.as_part(manifest, directory, saved, graph_of, place)
        elif directory.catalog.additional_groups or directory.group:
            if parameters.get("joins") is not True:
                raise GraphError(_SEVERAL_GROUPS, code=codes.STATEMENT_ARGUMENT_ERROR)
            # The client gets only the list of groups.
            return files.write_databases(directory.with_records(()), graph_of, place, created)
        if isinstance(known, bytes | bytearray):
            names = set(split_names(bytes(known)))
            return files.write_blocks(saved, graph_of, place, created, only, names, manifest)
        return files.write_databases(saved, graph_of, place, created, only, manifest)

    def begin_for_replica(self, context: RequestContext, log: replica_copies.AppliedLog) -> None:
        """Like ``begin``, but stream the copy of one database for an embedded replica."""
        index = log.command_index
        make_copy = replica_copies.copy_for_replica(self._guard, context, log)

        def first_reply(context: RequestContext) -> Reply:
            head, image = make_copy()
            rows: Iterator[Batch] = (row for some in ([head], image) for row in _file_rows(some))
            with self._lock:
                if len(self._open_copies) >= limits.REPLICA_COPIES_MAX:
                    raise no_room(
                        f"This server is already making {limits.REPLICA_COPIES_MAX} copies for "
                        "embedded replicas. Wait for one to end."
                    )
                self._open_copies.add(rows)
            return self._stream(context, rows, index)

        self._scheduler.long(first_reply, context)

    def _requested_contents(
        self, context: RequestContext, functions: Mapping[str, bytes]
    ) -> BackupRequest | None:
        """The requested contents; None if the backup gets no manifest. Raises ``GraphError``."""
        try:
            contents = parameters_of(context).get("contents")
            wanted = None if contents is None else convert(contents, BackupRequest)
        except ValidationError as error:
            text = f"$contents is not valid: {error}. Nothing was done."
            raise GraphError(text, code=codes.STATEMENT_ARGUMENT_ERROR) from None
        # The same privileges as for SHOW USERS AS COMMANDS, which also reveals password hashes.
        if wanted and wanted.users:
            self._require(
                context, "users", _Action.ALL_DBMS, _Action.SHOW_USER, _Action.SHOW_PRIVILEGE
            )
        if wanted and wanted.functions and functions:  # their code may hold secrets
            self._require(context, "functions", _Action.ALL_DBMS)
        return wanted

    def _require(self, context: RequestContext, part: str, *actions: PrivilegeAction) -> None:
        try:
            for action in actions:
                self._guard.require(context.request, action)
        except GraphError as error:
            cause = f"The {part} cannot be saved. {ErrorText.from_error(error).cause}"
            remedy = f"For a backup without them, add --no_{part} (in Python, {part}=False)."
            raise GraphError(ErrorText(cause, remedy), code=error.code) from None

    def _first_reply(
        self,
        directory: DatabaseDirectory,
        is_chosen: bool,
        file: Callable[[str], Iterator[bytes]],
        place: files.LogPlace,
        context: RequestContext,
    ) -> Reply:
        """Check the privileges and the limit on backups, and begin to stream the file.

        ``is_chosen`` says that one named database is saved, instead of all.
        """
        if not is_chosen:
            self._guard.require_everywhere(context.request, PrivilegeAction.BACKUP)
            for record in directory:  # the user must be allowed to see all data in every database
                self._guard.check_access(context.request, record)
        rows = _file_rows(file(date_time_of(self._runtime.now()).iso_format()))
        with self._lock:
            if len(self._open_backups) >= limits.BACKUPS_MAX:
                raise no_room(
                    f"This server is already making {limits.BACKUPS_MAX} backups. Wait for one "
                    "to end, or ask another server."
                )
            self._open_backups.add(rows)
        return self._stream(context, rows, place.index)

    def _stream(self, context: RequestContext, rows: Iterator[Batch], index: int) -> Reply:
        assert context.transaction is not None, "the dispatcher has opened it"
        context.transaction.on(Event.RUN)
        return self._answer(context, Result(("part",), rows, "r"), index)
