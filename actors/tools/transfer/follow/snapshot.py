"""Plans the import of a followed source: without rows, or with those of a new slot's snapshot.

The caller's ``MakePlan`` opens the source as any import does. The subclasses here step in when the
tables are chosen, and before their rows are read.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

from rayft.actors.tools.transfer.cluster import ImportTarget
from rayft.actors.tools.transfer.entities import FileProblem
from rayft.actors.tools.transfer.follow.followed_table import mapping_problems
from rayft.actors.tools.transfer.follow.position import FencedGraph
from rayft.actors.tools.transfer.follow.publication import (
    drop_publication,
    publish,
    published_tables,
)
from rayft.actors.tools.transfer.follow.replication import Replication
from rayft.actors.tools.transfer.follow.source_tables import (
    Member,
    catalog_version,
    read_members,
    replication_problems,
    used_types,
)
from rayft.actors.tools.transfer.mapping.mapped_table import MappedTable
from rayft.actors.tools.transfer.plan import ImportPlan
from rayft.actors.tools.transfer.sources.address import SourceAddress, SourceLogin
from rayft.actors.tools.transfer.sources.catalog import Relation
from rayft.actors.tools.transfer.sources.external import ExternalSources
from rayft.actors.tools.transfer.sources.postgresql import PostgresConnection
from rayft.actors.tools.transfer.sources.sql_tables import SqlTable, TableRequest
from rayft.actors.tools.transfer.tables.table import Table

__all__ = ["MakePlan", "SourceSnapshot", "source_address"]

MakePlan = Callable[[ImportTarget | None, ExternalSources], ImportPlan]

_ONLY_POSTGRESQL: Final = (
    "only the tables of one PostgreSQL database can be followed. Name it as postgresql://..., or "
    "as the source of a mapping, and name no files. Nothing was done"
)


class _AddressFound(Exception):
    """Ends a plan early. Its argument is the address."""


class _AddressFinder(ExternalSources):
    def tables_at(
        self, address: SourceAddress, request: TableRequest, nested: bool
    ) -> tuple[list[Table], list[str]]:
        raise _AddressFound(address)


def source_address(make_plan: MakePlan, login: SourceLogin) -> SourceAddress:
    """Find the database that a plan would read, without reading it. Raises ``FileProblem``."""
    try:
        with _AddressFinder(login) as finder:
            make_plan(None, finder)
    except _AddressFound as found:
        address: SourceAddress = found.args[0]
        if address.scheme == "postgresql":
            return address.with_login(login)
    raise FileProblem(_ONLY_POSTGRESQL)


class _SnapshotConnection(PostgresConnection):
    def __init__(self, address: SourceAddress, snapshot: SourceSnapshot) -> None:
        super().__init__(address)
        self._snapshot = snapshot

    def begin_snapshot(self, relations: Sequence[Relation], exported: str = "") -> None:
        super().begin_snapshot(relations, self._snapshot.prepare(relations))

    def stream(self, query: str) -> Iterator[Any]:
        for piece in super().stream(query):
            self._snapshot.check_stop()
            yield piece

    def rows_of(self, relation: Relation) -> str:
        return super().rows_of(relation) + " LIMIT 0" * (not self._snapshot.reads_rows(relation))


class SourceSnapshot(ExternalSources):
    """One reading of a followed source. Leaving its ``with`` block deletes the copied rows.

    With ``creates_slot``, the tables are published, the slot is replaced, and the rows are those at
    the slot's ``position``. Otherwise the source is not changed, and the tables are empty.
    """

    def __init__(self, source: Replication, graph: FencedGraph, *, creates_slot: bool) -> None:
        super().__init__(SourceLogin(), graph)
        self._source = source
        self.check_stop = graph.check_stop
        self._creates_slot = creates_slot
        self._request: TableRequest | None = None
        self._members: dict[int, list[Member]] = {}  # those with rows, by their followed table
        self._types: list[int] = []
        self._version = ""
        self._notes: list[str] = []
        self.position = 0

    def tables_at(
        self, address: SourceAddress, request: TableRequest, nested: bool
    ) -> tuple[list[Table], list[str]]:
        if self._request is not None:
            raise FileProblem(_ONLY_POSTGRESQL)
        self._request = request
        tables, notes = super().tables_at(self._source.address, request, nested)
        skipped = {name.lower() for name in request.skipped}
        kept = [t for t in tables if _oid(t) in self._members or t.name.lower() in skipped]
        return kept, notes + self._notes

    def connect(self, address: SourceAddress) -> PostgresConnection:
        return _SnapshotConnection(address, self)

    def reads_rows(self, relation: Relation) -> bool:
        return self._creates_slot and relation.oid in self._members

    def prepare(self, relations: Sequence[Relation]) -> str:
        """Check the chosen tables, and return the name of the snapshot to read, if there is one."""
        assert self._request is not None
        sql, slot = self._source.sql, self._source.slot
        skipped = {name.lower() for name in self._request.skipped}
        chosen = [relation for relation in relations if relation.name.lower() not in skipped]
        published, fit, problems = published_tables(sql, slot), [], []
        described = read_members(sql, [relation.oid for relation in chosen])
        for relation in chosen:
            included = {relation.oid, *(member.oid for member in relation.members)}
            members = [
                member
                for member in described
                if member.root == relation.oid and (member.is_partition or member.oid in included)
            ]
            found = [problem for member in members for problem in replication_problems(member)]
            is_in_graph = relation.label or relation.relationship_type or published & included
            if not relation.oid:
                problems.append(f"{relation.name} is a query. Follow the tables that it reads")
            elif not found:
                self._members[relation.oid] = [member for member in members if member.has_rows]
                fit += members
            elif published and not (self._request.names or is_in_graph):
                self._notes += [f"a new table is left out: {problem}" for problem in found]
            else:
                problems += found
        if problems:
            # A table that has lost its replica identity must not stay published.
            if self._creates_slot and any(m.oid in published and not m.identity for m in described):
                drop_publication(sql, slot)
            raise _unfit(problems)
        if self._creates_slot:
            publish(sql, slot, fit)
        self._types = used_types(sql, list(self._members))
        self._version = catalog_version(sql, list(self._members), self._types, slot)
        if not self._creates_slot:
            return ""
        self.position, exported = self._source.create_slot()
        return exported

    def watch(self) -> Callable[[Replication], bool]:
        """Return a function that says whether the tables' definitions have changed since."""
        tables, types, version = list(self._members), self._types, self._version
        return lambda source: catalog_version(source.sql, tables, types, source.slot) != version

    def followed(self, plan: ImportPlan) -> list[tuple[MappedTable, Sequence[Member]]]:
        """Pair a plan's tables with their members. Raises ``FileProblem`` if they are unfit."""
        if plan.files.paths or not all(_oid(one.table) in self._members for one in plan.tables):
            raise FileProblem(_ONLY_POSTGRESQL)
        tables: list[tuple[MappedTable, Sequence[Member]]]
        tables = [(one, self._members[_oid(one.table)]) for one in plan.tables]
        if problems := list(mapping_problems(tables)):
            raise _unfit(problems)
        return tables

    def plan_digest(self, plan: ImportPlan) -> str:
        """A digest of everything that decides what a changed row means for the graph."""
        tables = [one.table for one in plan.tables if isinstance(one.table, SqlTable)]
        columns = [(t.relation.oid, t.selected, self._members[t.relation.oid]) for t in tables]
        text = f"{plan.meaning} {columns} {plan.files.nested} {self._version}"
        return hashlib.sha256(text.encode()).hexdigest()[:24]


def _oid(table: Table) -> int:
    return table.relation.oid if isinstance(table, SqlTable) else 0


def _unfit(problems: Sequence[str]) -> FileProblem:
    remedy = "To leave a table out, remove it from the mapping, or add --kind TABLE=skip"
    lines = [f"  {problem}" for problem in dict.fromkeys(problems)]
    return FileProblem("\n".join(["some tables cannot be followed:", *lines, remedy]))
