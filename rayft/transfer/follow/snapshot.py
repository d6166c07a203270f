"""Copies the followed PostgreSQL tables as of a new replication slot's position.

``SourceSnapshot`` extends the import's reader of SQL sources (``sources/external.py``). Once the
tables are chosen, it checks that they can be replicated, publishes them, and creates the slot. It
then reads the rows in the snapshot that the slot exports, so that the stream continues exactly
where the copy ends. With ``Reading.OUTLINE`` it reads only the tables' definitions, which is enough
to tell whether the plan has changed.

The import calls back in this order: ``recognize`` when it has chosen the tables, ``prepare`` before
it reads them, ``check_catalog`` when it has locked them, and ``on_rows`` while rows arrive. To
*publish* a table is to add it to PostgreSQL's publication, so that its changes are streamed. A
table's *members* are the table itself and its partitions.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from enum import Enum, auto
from functools import cached_property
from typing import Any, Final

from rayft.client.job_handle import JobHandle
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.errors import Interrupted
from rayft.transfer.follow.progress import FollowProgress
from rayft.transfer.follow.publication import publish, read_publication
from rayft.transfer.follow.replication import Replication, source_errors
from rayft.transfer.follow.source_tables import (
    CatalogVersion,
    Member,
    catalog_version,
    read_members,
    replication_problems,
    used_types,
)
from rayft.transfer.follow.unreadable_tables import UnreadableTables
from rayft.transfer.sources.address import SourceAddress, SourceLogin, reading
from rayft.transfer.sources.catalog import Relation
from rayft.transfer.sources.external import ExternalSources
from rayft.transfer.sources.postgresql import TABLE_CHANGED, PostgresConnection, session_settings
from rayft.transfer.sources.sql_tables import SourceChanged, SourceTables, TableRequest

ONLY_POSTGRESQL: Final = (
    "only the tables of one PostgreSQL database can be followed. Name it as postgresql://..., or "
    "as the source of a mapping, and name no files. Nothing was done"
)
_YIELD_SECONDS: Final = 0.1  # how often a copy looks for sessions that wait for its locks


class Reading(Enum):
    """The two modes in which a ``SourceSnapshot`` reads its source."""

    OUTLINE = auto()  # the source is not changed, and the tables are empty
    NEW_SLOT = auto()  # the tables are published, and the rows are those at a new slot's position


class CatalogWatch:
    """Notices when the definitions of a source's tables change."""

    def __init__(self, source: Replication, tables: Sequence[int]) -> None:
        self._tables = tables
        self._types = used_types(source.sql, tables)
        self.version = self.read(source)

    def read(self, source: Replication) -> CatalogVersion:
        return catalog_version(source.sql, self._tables, self._types, source.slot)


class _SnapshotConnection(PostgresConnection):
    """The import's connection to PostgreSQL, with callbacks to a ``SourceSnapshot``."""

    def __init__(self, address: SourceAddress, snapshot: SourceSnapshot) -> None:
        super().__init__(address)
        self._snapshot = snapshot
        self._is_closed = False
        self._process = 0  # the id of PostgreSQL's backend process, once it has locked the tables
        self._relations: list[Relation] | None = None

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            super().close()

    def relations(self) -> list[Relation]:
        if self._relations is None:
            self._relations = super().relations()
            # This session is idle while the slot waits for the source's open transactions.
            settings = session_settings(self._snapshot.source.sql.info.server_version)
            self._run(*(f"SET {n} = '{v}'" for n, v in settings.items() if n.startswith("idle")))
        return self._relations

    def begin_snapshot(self, relations: Sequence[Relation], exported: str = "") -> None:
        exported = self._snapshot.prepare(relations)
        super().begin_snapshot(list(filter(self._snapshot.reads_rows, relations)), exported)
        self._snapshot.check_catalog()
        ((self._process,),) = self._rows("SELECT pg_backend_pid()::int8")

    def stream(self, query: str) -> Iterator[Any]:
        for piece in super().stream(query):
            self._snapshot.on_rows(self._process)
            yield piece

    def copy(self, relation: Relation, columns: str) -> Iterator[Any]:
        if not self._snapshot.reads_rows(relation):
            return
        try:
            yield from super().copy(relation, columns)
        except FileProblem, MemoryError:
            raise
        except Exception:  # the driver's failures have no common class, and may have no SQLSTATE
            self._snapshot.unreadable.note_failure(relation.oid)
            raise


class SourceSnapshot(ExternalSources):
    """One reading of a followed source. Leaving its ``with`` block deletes the copied rows.

    ``check`` is called often, and may raise. With ``gives_way``, the copy raises ``SourceChanged``
    as soon as another session waits for its locks. With ``is_strict``, a table that cannot be
    followed is an error, and is otherwise left out and listed in ``unfit``.
    """

    def __init__(
        self,
        source: Replication,
        graph: JobHandle,
        mode: Reading,
        progress: FollowProgress,
        check: Callable[[], None],
        unreadable: UnreadableTables,
        *,
        is_strict: bool,
        gives_way: bool = True,
    ) -> None:
        super().__init__(SourceLogin(), graph, shows_values=progress.shows_values)
        self.source = source
        self.mode = mode
        self.is_strict = is_strict
        self._progress = progress
        self._check = check
        self._gives_way = gives_way
        self.unreadable = unreadable
        self._request: TableRequest | None = None
        self._waiters_checked_at = time.monotonic()
        # What the mapping depends on may change from here on, and the stream then plans again.
        # Read the digest of the other tables and the declared keys first. If those change from here
        # on, the stream notices that, and plans again.
        self._rest = catalog_version(source.sql, [], [], source.slot).rest
        self.on_chosen: Callable[[Sequence[Relation]], None] = lambda chosen: None
        self.members: dict[int, list[Member]] = {}  # by OID, a table's parts that store rows
        # The tables that cannot be followed, each with the reasons.
        self.unfit: dict[Relation, list[str]] = {}
        self.watch: CatalogWatch
        self.position = 0

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        super().__exit__(kind, error, traceback)
        if "_connection" in vars(self):
            with reading(str(self.source.address), self.source.address):
                self._connection.close()

    @cached_property
    def _connection(self) -> _SnapshotConnection:
        return _SnapshotConnection(self.source.address, self)

    def catalog(self) -> list[Relation]:
        with reading(str(self.source.address), self.source.address):
            return self._connection.relations()

    def connect(self, address: SourceAddress) -> PostgresConnection:
        return self._connection

    def tables_at(
        self, address: SourceAddress, request: TableRequest, nested: bool
    ) -> SourceTables:
        if self._request is not None:
            raise FileProblem(ONLY_POSTGRESQL)
        self._request = request
        return self.copy_tables(self.source.address, request, nested)

    def recognize(self, catalog: Sequence[Relation], chosen: Sequence[Relation]) -> None:
        super().recognize(catalog, chosen)
        self.on_chosen(chosen)

    def reads_rows(self, relation: Relation) -> bool:
        return self.mode is not Reading.OUTLINE and relation.oid in self.members

    @contextmanager
    def _within_copy(self) -> Iterator[None]:
        """Raise errors as ``FileProblem``, since the copy blames all others on its driver."""
        try:
            with source_errors(self.source.address):
                yield
        except Interrupted as interruption:
            raise SourceChanged(str(interruption)) from None

    def _on_wait(self, blockers: str) -> None:
        self._progress.set_waiting(blockers)
        self._check()

    def prepare(self, relations: Sequence[Relation]) -> str:
        """Check the chosen tables, and return the name of the snapshot to read, if there is one."""
        assert self._request is not None
        skipped = {name.lower() for name in self._request.skipped}
        chosen = [relation for relation in relations if relation.name.lower() not in skipped]
        with self._within_copy():
            warnings = self.source.run_cancellable(lambda: self._publish(chosen), self._on_wait)
            self._progress.report_once([f"warning: {line}" for line in warnings])
            if self.mode is not Reading.NEW_SLOT:
                return ""
            self.position, exported = self.source.create_slot(self._on_wait)
        return exported

    def _publish(self, chosen: Sequence[Relation]) -> list[str]:
        """Sort the tables into ``members`` and ``unfit``, and publish the former if the mode asks.

        Returns warnings. Raises ``SourceChanged`` if the tables change meanwhile.
        """
        sql = self.source.sql
        oids = [relation.oid for relation in chosen]
        publication = read_publication(sql, self.source.slot)
        described = read_members(sql, oids)
        fit_members: list[Member] = []
        for relation in chosen:
            members = _members_of(relation, described)
            problems = [problem for one in members for problem in replication_problems(one)]
            if not relation.oid:
                raise unfit_tables([f"{relation.name} is a query. Follow the tables that it reads"])
            if not members:
                raise SourceChanged(f"{relation.name} was dropped")
            problems += self.unreadable.problems(relation)
            if publication.exists and not (problems or self.is_strict):
                problems += publication.problems(members)
            if problems:
                self.unfit[relation] = problems
            else:
                self.members[relation.oid] = [one for one in members if one.has_rows]
                fit_members += members
        # An unfit table is an error only if the user wants it: the tables are named, the graph
        # knows the table, or it is published. Without a publication, all tables count as wanted.
        is_asked = not publication.published or bool(self._request and self._request.names)
        refused = [
            problem
            for one, problems in self.unfit.items()
            if is_asked or one.label or one.relationship_type or one.oid in publication.published
            for problem in problems
        ]
        if refused and self.is_strict:
            raise unfit_tables(refused)
        warnings = publish(sql, publication, fit_members) if self.mode is Reading.NEW_SLOT else []
        self.watch = CatalogWatch(self.source, list(self.members))
        if read_members(sql, oids) != described:
            raise SourceChanged(TABLE_CHANGED)
        self.watch.version = self.watch.version._replace(rest=self._rest)
        return warnings

    def check_catalog(self) -> None:
        """Raise ``SourceChanged`` if the tables, which are locked now, are not the planned ones."""
        with self._within_copy():
            if self.watch.read(self.source).followed != self.watch.version.followed:
                raise SourceChanged(TABLE_CHANGED)

    def on_rows(self, process: int) -> None:
        """Check whether the copy must stop, while the server's ``process`` sends rows."""
        with self._within_copy():
            self._check()
            if (
                process
                and self._gives_way
                and time.monotonic() > self._waiters_checked_at + _YIELD_SECONDS
            ):
                self._waiters_checked_at = time.monotonic()
                if self.source.blocks_others(process):
                    raise SourceChanged("the copy has given way to a session that locks a table")


def _members_of(relation: Relation, described: Sequence[Member]) -> list[Member]:
    """Select the table itself, its partitions, and the inheriting tables that it includes."""
    included = {relation.oid, *(member.oid for member in relation.members)}
    own = (member for member in described if member.root == relation.oid)
    return [member for member in own if member.is_partition or member.oid in included]


def unfit_tables(problems: Sequence[str]) -> FileProblem:
    remedy = (
        f"To leave a table out, remove it from the mapping, or add {option('kind', 'TABLE=skip')}"
    )
    lines = [f"  {problem}" for problem in dict.fromkeys(problems)]
    return FileProblem("\n".join(["some tables cannot be followed:", *lines, remedy]))
