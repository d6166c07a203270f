"""``Database``: the handle that is Rayft's Python API, and its subclasses.

::

    import rayft

    db = rayft.connect()
    for record in db.query("MATCH (n:User) WHERE n.age > $age RETURN n.name AS name", age=30):
        print(record["name"])
    with db.transaction() as tx:             # commits at the end, rolls back on an exception
        tx.query("CREATE (:User {name: $name})", name="Ada")
    db.use("sales").query("MATCH (n) RETURN count(n)")    # another database of the cluster

``query`` and ``transaction`` are inherited from ``BaseHandle`` (``client/base_handle.py``), and
further groups of methods from the mixins in this package. Most methods here only document their
arguments and call a tool, such as the import or the backup, which is loaded at its first use.
"""

from __future__ import annotations

import inspect
import os
import secrets
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, Literal, Self, cast, overload

from rayft._lazy_modules import LazyModule
from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.errors import RayftError
from rayft.actors.database.auth.confinement import impersonates
from rayft.actors.database.databases.directory import SYSTEM_DATABASE, sampler_branch
from rayft.actors.database.databases.positions import past_name
from rayft.client.arrays.selection import Names, Selection
from rayft.client.awaitable_methods import awaitable
from rayft.client.base_handle import BaseHandle, bookmark_number
from rayft.client.bolt_connection import Endpoint
from rayft.client.bulk.write_summary import WriteSummary
from rayft.client.cdc import HEARTBEAT_SECONDS, ChangeProgress, Changes
from rayft.client.cluster_address import unclear_replacement
from rayft.client.connection_pool import check_password
from rayft.client.discovery import secret_endpoint
from rayft.client.errors import QueryError
from rayft.client.feedback import with_feedback
from rayft.client.handle import _reconnected
from rayft.client.handle_result import Record, Result
from rayft.client.query_runner import QueryOptions
from rayft.client.retries import RETRY_SECONDS_MAX, retried, retry_pauses
from rayft.client.transaction import Transaction
from rayft.frames.frame import Frame
from rayft.frames.subgraphs import Features
from rayft.handle.arrays.array_methods import ArrayMethods
from rayft.handle.arrays.sampler import SamplerMethods
from rayft.handle.branch import BranchMethods, create_branch, open_branch
from rayft.handle.bulk.import_summary import FileImportSummary, ImportSummary
from rayft.handle.embedded_replica import ReplicaMethods, new_replica
from rayft.handle.follow_methods import FollowMethods
from rayft.handle.graph_methods import GraphMethods
from rayft.handle.program_output import ProgramOutput
from rayft.handle.refresh_methods import End, RefreshMethods
from rayft.handle.server_methods import ServerMethods

if TYPE_CHECKING:
    import networkx
    import ray.data

    from rayft.actors.database.execution import user_code
    from rayft.actors.database.storage.backup_file import BackupHead
    from rayft.backup import files as backup_files
    from rayft.backup import making, restore_source, restoring
    from rayft.client import job_handle
    from rayft.client.bulk import batch_writer
    from rayft.handle import ray_datasets
    from rayft.handle.bulk import file_import, frame_import
else:
    backup_files = LazyModule("rayft.backup.files")
    batch_writer = LazyModule("rayft.client.bulk.batch_writer")
    file_import = LazyModule("rayft.handle.bulk.file_import")
    frame_import = LazyModule("rayft.handle.bulk.frame_import")
    job_handle = LazyModule("rayft.client.job_handle")
    ray_datasets = LazyModule("rayft.handle.ray_datasets")
    making = LazyModule("rayft.backup.making")
    restore_source = LazyModule("rayft.backup.restore_source")
    restoring = LazyModule("rayft.backup.restoring")
    user_code = LazyModule("rayft.actors.database.execution.user_code")

# The timeout for counting nodes and relationships when a notebook displays a handle.
SHOWING_SECONDS_MAX = 3.0
_SIZE = """
CALL () { MATCH (n) RETURN count(n) AS nodes }
CALL () { MATCH ()-[r]->() RETURN count(r) AS relationships }
RETURN nodes, relationships
"""


class Database(
    ArrayMethods, FollowMethods, GraphMethods, RefreshMethods, ServerMethods, BaseHandle
):
    """A handle to a running database, as ``connect`` and ``open`` return it.

    Threads may share a handle. It can be passed to Ray's tasks and actors, which then open
    connections of their own. Methods that wait for the database have an asynchronous version whose
    name begins with ``a``: ``await db.aquery("RETURN 1")``.
    """

    def use(self, name: str | None) -> Database:
        """Return a handle to another database of the cluster. None means the home database.

        ::

            db.query("CREATE DATABASE sales IF NOT EXISTS")
            sales = db.use("sales")

        This handle keeps using its own database. The new handle shares this one's connections and
        ``bookmark``. So it is cheap to create, and is closed together with this one. ``use``
        contacts no server: if the database does not exist, the new handle's queries raise
        ``QueryError``.
        """
        return self._sharing(Database, name)

    def impersonate(self, user: str) -> Database:
        """Return a handle that acts with another user's privileges and home database.

        ::

            db.impersonate("acme").query("MATCH (n:Order) RETURN count(n)")

        This handle's user needs the privilege ``IMPERSONATE``; a handle without a password has it.
        As with ``use``, the new handle is cheap, and this call contacts no server. A database that
        this handle names stays in use. The new handle's branches, past states and copies in Ray's
        tasks act as ``user``, too. It can neither impersonate another user nor ``serve``.
        """
        if not (isinstance(user, str) and impersonates(user)):
            raise ValueError(f"{user!r} is not the name of a user")
        self._check_own_user("impersonate")
        other = self.use(self.name)
        other._runner.impersonated = user
        return other

    def _check_own_user(self, method: str) -> None:
        if user := self._runner.impersonated:
            raise RayftError(f"This handle acts as {user!r}. Call {method} on the one that made it")

    def with_metadata(self, metadata: Mapping[str, Any]) -> Database:
        """Return a handle that sends ``metadata`` with each transaction, also those of imports.

        ::

            loader = db.with_metadata({"load": "orders-2026-12-26"})

        ``rayft.past.states()``, captured changes, triggers and SHOW TRANSACTIONS show it, so put
        no secrets into it. It adds to this handle's own metadata. Like ``use``, this call contacts
        no server. Raises ``ValueError`` for over 3.5 KiB, or a key that begins with ``rayft.``.
        """
        other = self.use(self.name)
        other._runner.metadata = self._metadata_with(metadata)
        return other

    def independent(self) -> Database:
        """Return a handle whose calls are not refused inside this one's transaction blocks.

        ::

            with db.transaction() as tx:
                tx.query("CREATE (:Order)")
                db.independent().query("CREATE (:Attempt)")  # this survives a rollback

        Like ``use``, this call contacts no server.
        """
        return cast("Database", super().independent())

    def as_of(self, position: datetime | int | str) -> Database:
        """Return a read-only handle to this handle's database as it was at an earlier time.

        ``position`` is a ``datetime`` with a time zone, an earlier value of ``bookmark``, or either
        as a string. The database must keep its past (the option ``pastRetention``). Like ``use``,
        this call contacts no server. Call ``branch`` on the new handle to get a writable copy of
        that past state.
        """
        return self.use(past_name(self.name, position))

    def branch(
        self,
        name: str | None = None,
        *,
        expires_in: float | timedelta | None = None,
        replace: bool = False,
    ) -> Branch:
        """Create a branch of this handle's database, and return a handle to it.

        ::

            with db.branch() as trial:  # dropped at the end of the block
                trial.query("MATCH (n:Draft) DETACH DELETE n")
                print(trial.diff().data())
                trial.merge()

        With asyncio, the block begins with ``async with await db.abranch() as trial``.

        Args:
            name: the branch's name; by default a unique name is generated. Other clients use the
                branch as ``database@name``.
            expires_in: the seconds after which the branch is dropped automatically, with its
                unmerged changes. By default the branch stays until it is dropped.
            replace: drop a branch that has this name already, instead of raising ``QueryError``.
        """
        return create_branch(self, partial(self._sharing, Branch), name, expires_in, replace)

    def open_branch(self, name: str) -> Branch:
        """Return a handle to an existing branch of this handle's database, to diff or merge it.

        The end of a ``with`` block does not drop the branch. Raises ``QueryError`` if the branch
        does not exist.
        """
        return open_branch(self, partial(self._sharing, Branch), name)

    def embedded_replica(
        self, *, memory_limit_mib: float | None = None, timeout: float = 600.0
    ) -> EmbeddedReplica:
        """Copy this handle's database into this process, and return a handle that reads the copy.

        ::

            replica = db.embedded_replica()
            replica.query("MATCH (u:User {id: $id}) RETURN u.name", id=7, max_staleness=1)

        The copy follows the cluster. Reads are linearizable, unless they allow staleness. Writes,
        transactions other than those of ``execute_read``, and whatever the copy cannot answer go to
        the cluster. The user must be allowed to read the whole graph. The replica uses this
        handle's connections, and is closed with it.

        Args:
            memory_limit_mib: the most memory that the copy may need. By default, what is available.
            timeout: the seconds to wait for the copy.

        Raises:
            QueryError: the cluster refuses a copy, or the timeout has passed.
            RayftError: the graph does not fit. That is known before the copy begins.
        """
        return new_replica(EmbeddedReplica, self, memory_limit_mib, timeout)

    def sampler(
        self,
        labels: Names = None,
        types: Names = None,
        *,
        features: Features = (),
        edge_features: Features = (),
        timeout: float | None = None,
        freeze: bool = True,
        expires_in: float | timedelta | None = 86_400,
    ) -> Sampler:
        """Return a sampler of neighbourhoods and random walks, for the graph as it is now.

        ::

            with db.sampler("Paper", "CITES", features="embedding") as sampler:
                sample = sampler.sample(sampler.node_ids()[:512], [15, 10], seed=1)

        Args:
            labels, types, features, edge_features, timeout: as for ``subgraph``, for each call.
            freeze: sample from a fixed snapshot, which is kept in a branch until the sampler is
                closed. That needs the privilege ``BRANCH``. With False, each call reads the current
                data.
            expires_in: the seconds after which that branch drops itself, so that a crashed
                program leaves nothing behind.

        Raises ``QueryError`` if the branch cannot be created.
        """
        name = sampler_branch(secrets.token_bytes(8))
        selection = Selection(labels, types, features, edge_features, timeout)
        selection.warn_of_unknown_names(self._runner)
        try:
            branch = self.branch(name, expires_in=expires_in) if freeze else None
        except QueryError as error:
            error.add_note(
                "A sampler keeps its state in a branch. With freeze=False it needs none, and each "
                "call reads what the handle reads then."
            )
            raise
        return Sampler._made(branch or self, selection, branch)

    def _managed(self, *, read: bool) -> Transaction:
        """Return a transaction that its transaction function may not commit or roll back."""
        transaction = self.transaction(read=read)
        transaction._is_managed = True
        return transaction

    def execute_write[**P, T](
        self, work: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Call ``work(transaction, *args, **kwargs)`` in a transaction, and return its result.

        After a retryable error, such as a conflict or the loss of the leader, ``work`` is called
        again in a new transaction, for up to 30 seconds. Raises ``TypeError`` if ``work`` is a
        coroutine function or a generator function.
        """
        return self._execute(lambda tx: work(tx, *args, **kwargs), read=False)

    def execute_read[**P, T](
        self, work: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Call ``work`` as ``execute_write`` does, in a read-only transaction on any server."""
        return self._execute(lambda tx: work(tx, *args, **kwargs), read=True)

    def _execute[T](self, work: Callable[[Transaction], T], *, read: bool) -> T:
        def attempt() -> T:
            with self._managed(read=read) as tx:
                returned = work(tx)
                tx._check_has_run(returned)
            return returned

        return retried(attempt)

    def read(
        self,
        text: str,
        parameters: Mapping[str, Any] | None = None,
        /,
        *,
        override_num_blocks: int | None = None,
        timeout: float | None = None,
        **more: Any,
    ) -> ray.data.Dataset:
        """Return the rows of a query as a Dataset of Ray Data, which reads them in parallel.

        All read tasks see one state of the graph: the state when the Dataset is executed. A
        follower answers them, where there is one. Columns have the types of ``to_arrow``, in all
        blocks. To find these types, the query is run once before the tasks run it.

        Args:
            text: Cypher that only reads. A query that begins with ``MATCH`` and neither sorts nor
                aggregates is divided among the tasks; any other is read by one of them.
            parameters: as for ``query``.
            override_num_blocks: the number of read tasks; two for each CPU of the Ray cluster, if
                none is given.
            timeout: for how many seconds the servers keep the snapshot that the tasks read. The
                default is the time limit of a query. A task that starts after that time fails.

        Raises ``MissingPackageError`` without Ray Data: ``pip install 'ray[data]'``.
        """
        values = {**(parameters or {}), **more}
        dataset: ray.data.Dataset = ray_datasets.read_dataset(
            self, text, values, override_num_blocks, timeout
        )
        return dataset

    def write(
        self,
        dataset: Any,
        statement: str,
        parameters: Mapping[str, Any] | None = None,
        /,
        *,
        concurrency: int | None = None,
        **more: Any,
    ) -> WriteSummary:
        """Run a statement for each row of a frame or of a Dataset of Ray Data, exactly once.

        The statement gets each row as a map in the variable ``row``::

            db.write(people, "MERGE (p:Person {id: row.id}) SET p.age = row.age")

        Args:
            dataset: a frame as for ``import_nodes``, which is written in order and without Ray; or
                a Dataset, which is written in parallel. Its tasks must give the same rows in the
                same order if Ray runs them again.
            statement: Cypher. The rows are written in atomic batches of a few thousand.
            parameters: as for ``query``.
            concurrency: the greatest number of a Dataset's write tasks at a time.

        Raises ``FrameError`` if the statement reads a column that the rows lack, or that some rows
        spell differently. Read an optional column through ``coalesce``, or test it by ``IS NULL``.
        A column that only fills new entities is optional, too. A frame is checked before the first
        write, and a Dataset before each block. After any other error, a part may have been written.
        """
        values = {**(parameters or {}), **more}
        if not hasattr(dataset, "write_datasink"):
            target = job_handle.JobHandle(self)
            return batch_writer.write_frame(target.write, Frame.of(dataset), statement, values)
        return ray_datasets.write_dataset(self, dataset, statement, values, concurrency)

    def import_nodes(
        self,
        frame: Any,
        label: str | Sequence[str],
        *,
        key: str | Sequence[str] | None = None,
        append: bool = False,
        skip_existing: bool = False,
        part: str = "",
    ) -> ImportSummary:
        """Make a node of each row of a frame, with its columns as properties, in bulk.

        ::

            db.import_nodes(people, "Person", key="email")

        Args:
            frame: a list of dictionaries, a frame of pandas, polars (also a lazy one) or Arrow, or
                a Dataset of Ray Data, whose blocks this process fetches. A named index counts as a
                column. A missing value sets no property.
            label: one label or several. Existing nodes are matched by the first.
            key: the column or columns that identify a node. They get a uniqueness constraint, and
                a row whose node exists updates it. Without a key, a frame that equals all nodes of
                the label is a repetition, and is skipped. Any other row that equals a node needs
                ``append`` or ``skip_existing``.
            append: without ``key``, create a node for every row, even if an equal node exists.
            skip_existing: without ``key``, skip each row for which an equal node exists.
            part: the part of the graph that the rows fill, such as a source or a day.

        Raises:
            FrameError: a key is missing or duplicated, a row cannot be stored, or a choice is
                needed. Nothing was written, unless only the server could find the fault, as with a
                trigger. The message says which.
            QueryError, NotReachable: a part may have been written. With ``key`` or
                ``skip_existing``, repeating the call completes the import without duplicates.
        """
        return frame_import.import_nodes(self, frame, label, key, append, skip_existing, part)

    def import_relationships(
        self,
        frame: Any,
        type: str,
        *,
        start: End,
        end: End,
        key: str | Sequence[str] | None = None,
        missing_nodes: Literal["raise", "create", "skip"] = "raise",
        append: bool = False,
        skip_existing: bool = False,
        part: str = "",
    ) -> ImportSummary:
        """Make a relationship of each row of a frame, with its other columns as properties.

        ::

            db.import_relationships(saw, "SAW", start=("Person", "who"), end=("Film", "film_id"))

        Args:
            start, end: how a row finds its two nodes. ``(label, column)`` matches the column
                against the label's uniqueness constraint. ``(label, {property: column, ...})``
                names the properties to match.
            key: the columns that tell the relationships between two nodes apart, so that a row
                updates its relationship. If two nodes have at most one such relationship, name the
                columns of both ends. Without a key, the rules of ``import_nodes`` apply.
            missing_nodes: what happens if a row's node does not exist. ``"raise"`` fails before the
                first write. ``"create"`` creates the node, with the key ``id`` if its label is new.
                ``"skip"`` skips the row, and also rows whose start or end is null.
            frame, append, skip_existing, part: as for ``import_nodes``, with the same exceptions.
        """
        ends = start, end
        return frame_import.import_relationships(
            self, frame, type, ends, key, missing_nodes, append, skip_existing, part
        )

    def import_networkx(
        self,
        graph: networkx.Graph,
        *,
        label: str | None = None,
        type: str | None = None,
        key: str | None = "id",
        append: bool = False,
        skip_existing: bool = False,
    ) -> ImportSummary:
        """Import a NetworkX graph or multigraph, directed or not. Attributes become properties.

        An undirected edge becomes one relationship. A second import updates the nodes and
        relationships of the first. The edges of a multigraph, however, are rows without a key.

        Args:
            label: the label of all nodes. By default each one's attribute ``labels``, or ``Node``.
            type: the relationships' type. By default each one's attribute ``type``, or ``RELATED``.
            key: the property that stores each NetworkX node's identifier. Numbers stay numbers, and
                other values become text. With ``None`` it is not stored, and each import creates
                new nodes.
            append, skip_existing: for the edges of a multigraph, as for ``import_nodes``.

        Raises what ``import_nodes`` raises.
        """
        return frame_import.import_networkx(self, graph, label, type, key, append, skip_existing)

    def import_files(self, *paths: str | os.PathLike[str], **options: Any) -> FileImportSummary:
        """Import files and folders as ``rayft import`` does, but without asking.

        ::

            print(db.import_files("shop/"))
            db.import_files(nodes={"Person": "people.csv"}, id="email")

        The files are tables (CSV, JSON, Parquet, Excel, SQLite), GraphML or Cypher scripts, which
        this process reads. Labels, keys and relationships are guessed; the summary says how. A bad
        row fails the import. Those that ``bad_tolerance`` allows cause a ``UserWarning``. To resume
        an interrupted import, repeat the call.

        Args:
            paths: files, folders, Delta Lake or Iceberg tables, or URLs as strings, such as
                ``"postgresql://ada@host/shop"``, ``"s3://bucket/shop/"`` or ``"neo4j://old"``.
            options: the flags of ``rayft import`` for files, as keywords with underscores, such as
                ``delimiter=";"``, ``mapping="shop.yaml"`` or ``dry_run=True``. ``start`` and
                ``end`` stand for ``--from`` and ``--to``. A flag that may be repeated takes a list
                or a dictionary, too. ``save_mapping="shop.yaml"`` only writes that file.
                ``source_password`` is the password of a source database.

        Raises:
            FrameError: a file has a bad row, or is ambiguous. The message says what
                was written, and which argument resolves the ambiguity.
            QueryError, NotReachable: a part may have been written.
        """
        return file_import.import_files(self, paths, options)

    def outcome(self, transaction_id: str, *, since: int | str | None = None) -> Record:
        """Find out whether the write with this ``transaction_id`` was committed.

        Returns a record with the id, ``outcome`` and ``bookmark``. ``outcome`` is ``"committed"``,
        ``"not committed"`` or ``"unknown"``. "Not committed" is final: the write is refused if it
        still arrives. "Unknown" means that the servers may have forgotten it. Pass the handle's
        ``bookmark`` from before the write as ``since`` to make that answer rare.

        The same in Cypher is SHOW TRANSACTION OUTCOME. Raises ``QueryError`` if no leader answers.
        """
        number = None if since is None else bookmark_number(since)
        return self._runner.outcome(transaction_id, number).single()

    def changes(
        self,
        since: str | None = None,
        selectors: Sequence[Mapping[str, Any]] = (),
        *,
        wait: float | None = None,
        heartbeat: float = HEARTBEAT_SECONDS,
        on_progress: Callable[[ChangeProgress], object] | None = None,
    ) -> Changes:
        """Iterate over the committed changes of the graph, each once despite failovers.

        Change data capture must be on: ``ALTER DATABASE name SET OPTION txLogEnrichment 'FULL'``.

        Args:
            since: the ``id`` of the last change that was seen, or ``"earliest"`` for all that are
                kept. By default changes from now on.
            selectors: which changes to return, as for ``db.cdc.query``. By default all.
            wait: end after this many seconds without a change; with 0, at the newest change. By
                default the iteration never ends.
            heartbeat: while nothing changes, the cluster confirms that at least once in so many
                seconds, up to 5. Each confirmation renews ``progress`` and ``staleness``.
            on_progress: a function that the loop calls with each new ``ChangeProgress``.

        Raises:
            QueryError: capturing is off, or ``since`` is not valid or too old.
        """
        return Changes._made(self, since, selectors, wait, heartbeat, on_progress)

    def _chosen_database(self) -> str:
        """Return the one database to back up or restore, or an empty string for all.

        A database that only NEO4J_DATABASE names does not count, so that the variable cannot
        silently leave databases out of a backup.
        """
        is_whole = self._default or self.name == SYSTEM_DATABASE
        return "" if is_whole else self.name or ""

    def backup(
        self,
        path: str | Path,
        *,
        users: bool | None = None,
        branches: bool = True,
        functions: bool | None = None,
        keep: int = 0,
        forget_dropped: bool = False,
        self_contained: bool = False,
    ) -> BackupHead:
        """Make a backup as ``rayft backup`` does, and return its description.

        The backup holds the database that this handle names, with its branches. If it names none,
        it holds all databases, the users and the functions; a caller who may not read those must
        leave them out. It is a consistent snapshot of each group of servers, with all that this
        handle has seen or written. An existing file is replaced only when the new one is complete.
        Raises ``QueryError`` or ``BackupRefused``.

        Args:
            path: a file, a folder or a URL.
            users, branches, functions: whether to save these. Users come with the hashes of their
                passwords, roles and privileges.
            keep, forget_dropped, self_contained: for a folder, as the command's flags.
        """
        is_whole = not self._chosen_database()
        self._runner.check_read("A backup", any_database=is_whole, branches=branches)
        options = making.BackupOptions(
            self._chosen_database(),
            users,
            branches,
            functions,
            force=True,
            self_contained=self_contained,
            keep=keep,
            forget_dropped=forget_dropped,
        )
        output = ProgramOutput()
        maker = making.BackupMaker(self.independent(), options, output)
        options.validate()
        head = maker.once(*options.place(str(path)))
        output.issue_warnings(stacklevel=2)
        return head

    def restore(
        self,
        path: str | Path,
        *,
        replace: bool = False,
        source: str | None = None,
        users: bool | None = None,
        branches: bool | None = None,
        functions: bool | None = None,
        until: datetime | int | str | None = None,
        cluster: str = "",
        lost_group: int = 0,
        ttl: bool | None = None,
    ) -> BackupHead:
        """Restore a backup as ``rayft restore`` does, and return its description.

        If this handle names a database, the backup is restored into that database. Otherwise all
        databases of the backup are restored under their own names. A missing database is created,
        and each one changes atomically on all servers. DENY privileges are restored with the data;
        if some cannot be, a ``UserWarning`` says who can now read the data.

        Branches come with their databases. So do users and functions, unless one database is
        chosen; a caller who may not restore them must leave them out.

        Args:
            path: a file, a folder or a URL.
            replace: whether a database that is not empty, or a function, may be overwritten.
            source: restore only this database of a backup that has several.
            users, branches, functions: whether to restore these. Existing users keep their
                passwords. Functions run only where ``allow_user_functions`` is set.
            until: a moment, a bookmark or ``"latest"``, in a folder with an archived log.
            cluster, lost_group, ttl: as the command's flags.

        Raises:
            BackupRefused: the file is damaged or lacks the database, or the caller may not restore
                its users or functions. Nothing was changed.
            QueryError: if its ``outcome`` is "not done", nothing was changed.
            PartlyRestored: the message says which databases were restored.
        """
        self._runner.check_write("A restore")
        target = self._chosen_database()
        if replace and (doubt := unclear_replacement(target, self._default)):
            remedy = f"Call restore on use({self.name!r}), or on use(None) for all databases"
            raise backup_files.BackupRefused(f"{doubt}. {remedy}")
        if until is None:
            moment = ""
        elif type(until) is int:
            moment = bookmark_of(until)
        else:
            moment = str(until)
        chosen = source or "", target, replace, users, branches, functions, moment, cluster
        options = restoring.RestoreOptions(*chosen, lost_group=lost_group, ttl=ttl)
        output = ProgramOutput()
        try:
            options.validate()
            with restore_source.chosen_state(str(path), options, output) as state:
                head = restore_source.restore_state(self.independent(), state, options, output)
        except restoring.PartlyRestored:
            output.issue_warnings(stacklevel=2)
            raise
        output.issue_warnings(stacklevel=2)
        return head

    def register(
        self,
        function: Callable[..., Any],
        /,
        name: str | None = None,
        *,
        columns: Sequence[str] | Mapping[str, type] | None = None,
        right: str = "read",
    ) -> str:
        """Make a Python function callable from Cypher on all servers, and return its name there.

        A generator function becomes a procedure (``CALL name(...) YIELD ...``), any other a scalar
        function, called once for each row. It replaces any registration of the same name, for
        statements that begin later, and stays until ``unregister``. The servers need
        ``--allow_user_functions``, and whatever the function imports.

        Args:
            name: the name in Cypher, which may have dots. By default the function's own.
            columns: a procedure's column names, or a mapping of them to types; each row is a tuple
                of values, or a dictionary. By default a procedure has one column, ``value``.
            right: what a user needs to call it: read, write, load, schema or administer.
                With "write", a procedure can change the graph through ``graph.query``.

        Raises:
            ValueError: the function cannot be called from Cypher.
            QueryError: the database refused the registration.
        """
        if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
            raise ValueError("Cypher cannot call an async function: define it without async")
        name, registration = user_code.make_registration(function, name, columns, right)
        self._register(name, registration)
        return name

    def unregister(self, name: str) -> None:
        """Remove a registered function. Raises ``QueryError`` if there is none of that name."""
        self._register(name, b"")

    def _register(self, name: str, registration: bytes) -> None:
        values = {"name": name, "registration": registration}
        self._runner.check_write("A change of registered functions")
        self.independent().query("CALL rayft.handle.register($name, $registration)", values)

    def serve(self, port: int = 0, *, password: str | None = None) -> str:
        """Serve a database of ``open`` to other clients, and return its ``bolt://`` address.

        Neo4j's drivers, the commands and browsers (``http://``) then reach it at that port of
        127.0.0.1, by default a free one, until it is closed. A second call returns the same
        address.

        Args:
            password: gives all rights, under any user name. Each wrong guess delays later logins
                by a second. Without it, the port admits the programs of this account and of root
                as administrators. In both cases, a user of the database can log on with its own
                password from any account, and gets its rights.

        Raises:
            ConfigurationError: the port cannot be used, or is open already with another password.
        """
        self._check_own_user("serve")
        if password is not None:
            check_password(password)
        return self._pool.serve(port, password or "")

    # ----------------------------------------------------------------- async methods

    @with_feedback
    async def aquery(
        self,
        text: str,
        parameters: Mapping[str, Any] | None = None,
        /,
        *,
        read: bool | str = False,
        max_staleness: float | None = None,
        timeout: float | None = None,
        transaction_id: str | None = None,
        **more: Any,
    ) -> Result:
        """Run a query as ``query`` does, without blocking the event loop."""
        options = QueryOptions(read, max_staleness, timeout, transaction_id)
        values = {**(parameters or {}), **more}
        return await self._runner.arun(text, values, options)

    @overload
    async def aexecute_write[**P, T](
        self,
        work: Callable[Concatenate[Transaction, P], Coroutine[Any, Any, T]],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T: ...

    @overload
    async def aexecute_write[**P, T](
        self, work: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T: ...

    async def aexecute_write[**P](
        self, work: Callable[Concatenate[Transaction, P], Any], *args: P.args, **kwargs: P.kwargs
    ) -> Any:
        """Call ``work`` as ``execute_write`` does, without blocking the event loop.

        ``work`` is an ``async def`` function, or else it runs in a thread.
        """
        return await self._aexecute(lambda tx: work(tx, *args, **kwargs), read=False)

    @overload
    async def aexecute_read[**P, T](
        self,
        work: Callable[Concatenate[Transaction, P], Coroutine[Any, Any, T]],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T: ...

    @overload
    async def aexecute_read[**P, T](
        self, work: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T: ...

    async def aexecute_read[**P](
        self, work: Callable[Concatenate[Transaction, P], Any], *args: P.args, **kwargs: P.kwargs
    ) -> Any:
        """Call ``work`` as ``execute_read`` does, without blocking the event loop.

        ``work`` is an ``async def`` function, or else it runs in a thread.
        """
        return await self._aexecute(lambda tx: work(tx, *args, **kwargs), read=True)

    async def _aexecute(self, work: Callable[[Transaction], Any], *, read: bool) -> Any:
        limit = self._threads.current_limit()
        async with limit.slot():  # the retry deadline starts only after the wait for a slot
            pauses = retry_pauses(time.monotonic() + RETRY_SECONDS_MAX)
        async with limit.retries() as before_retry:
            while True:
                try:
                    async with self._managed(read=read) as tx:
                        returned = await tx._in_thread(partial(work, tx))
                        while inspect.iscoroutine(returned):
                            returned = await returned
                        tx._check_has_run(returned)
                        return returned
                except QueryError as error:
                    if not error.retryable or (pause := next(pauses, None)) is None:
                        raise
                await before_retry(pause)

    aread = awaitable(read)
    awrite = awaitable(write)
    aimport_nodes = awaitable(import_nodes)
    aimport_relationships = awaitable(import_relationships)
    aimport_networkx = awaitable(import_networkx)
    aimport_files = awaitable(import_files)
    abranch = awaitable(branch)
    aopen_branch = awaitable(open_branch)
    aoutcome = awaitable(outcome)
    achanges = awaitable(changes)
    abackup = awaitable(backup)
    arestore = awaitable(restore)
    aregister = awaitable(register)
    aunregister = awaitable(unregister)
    aembedded_replica = awaitable(embedded_replica)
    asampler = awaitable(sampler)
    aserve = awaitable(serve)

    async def aclose(self) -> None:
        """Close the handle as ``close`` does, without blocking the event loop."""
        await self._threads.in_thread(self.close, at_once=True)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None:
        await self.aclose()

    # ----------------------------------------------------------------- display and pickling

    def _repr_html_(self) -> str:
        """Render the database's name, size and address for a notebook."""
        name = self.name or "(home)"
        try:
            result = self.independent().query(_SIZE, read="bookmark", timeout=SHOWING_SECONDS_MAX)
            size = "{:,} nodes, {:,} relationships".format(*result.single())
            name = result.summary.get("db", name)
        except RayftError as error:
            size = str(error)
        place = escape(self._pool.location)
        return f"<b>Rayft database {escape(name)}</b><br>{escape(size)}<br>{place}"

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the handle so that a process on any host gets a handle to the same database."""
        state = self._pool.portable_place(self._access), self.bookmark
        user = self._runner.impersonated
        if metadata := self._runner.metadata:
            return _reconnected, (*state, self.name, user, metadata)
        return _reconnected, (*state, self.name, user) if user else (*state, self.name)

    def _access(self) -> Endpoint | None:
        """Ask the server for an endpoint and a secret that other processes can connect with.

        Returns None if refused: only clients that connected without a password get a secret.
        """
        home = (self._origin or self).use(None).independent()
        try:
            row = home.query("CALL rayft.handle.access()", read=True).single()
        except QueryError:
            return None
        return secret_endpoint(*row)


class Branch(BranchMethods, Database):
    """A handle to a branch, as ``Database.branch`` returns it, with all methods of ``Database``.

    The end of a ``with`` or ``async with`` block drops a branch from ``Database.branch``, with its
    unmerged changes. A branch from ``Database.open_branch`` is kept. Ray's tasks receive a plain
    ``Database`` that uses the branch, and never drop it.
    """

    def __repr__(self) -> str:
        return f"{super().__repr__()[:-1]}; {self._end_text()}>"

    def _repr_html_(self) -> str:
        text = f"A branch of {self._parent}; {self._end_text()}"
        return f"{super()._repr_html_()}<br>{escape(text)}"


class EmbeddedReplica(ReplicaMethods, Database):
    """A handle that reads a copy in its own process, as ``Database.embedded_replica`` returns it.

    It has all methods of ``Database``. Threads and coroutines may share it. A process that gets it
    by a fork or a pickle, such as a worker of Ray, makes one copy for all of its tasks. ``close``
    frees the copy.
    """

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the handle, without its copy."""
        return self._reduced(self._pool.portable_place(self._access))


class Sampler(SamplerMethods):
    """Draws neighbourhoods and random walks on the servers, as ``Database.sampler`` returns it.

    Threads may share it, and it can be passed to Ray's actors and tasks. The same arguments and
    ``seed`` give the same result on every server. A call is retried if its server fails.
    ``database`` is a handle to the sampled graph; use it, for example, to query the training set.
    With ``freeze=True``, that handle refuses writes. The end of a ``with`` or ``async with`` block
    closes the sampler.
    """

    database: Database
