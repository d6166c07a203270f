"""Chooses the tables of a SQL database, and copies them and any queries from one snapshot.

``postgresql.py`` and ``mysql.py`` implement ``SqlConnection``. The tables carry their declared
keys, so ``mapping/proposal.py`` treats them as it does those of SQLite.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol

from rayft.actors.tools.transfer.entities import FileProblem
from rayft.actors.tools.transfer.sources.address import SourceAddress, reading
from rayft.actors.tools.transfer.sources.cells import SourceType
from rayft.actors.tools.transfer.sources.spool import Spool, SpooledTable
from rayft.actors.tools.transfer.tables.table import ForeignKey, Table

__all__ = [
    "OTHER_SCHEMAS",
    "Relation",
    "SelectedColumn",
    "SqlConnection",
    "TableRequest",
    "means_table",
    "sql_tables",
]

OTHER_SCHEMAS: Final = "tables outside the search path"
_NAMES_SHOWN: Final = 10


@dataclass(slots=True)
class Relation:
    """A table or view in a database's catalog, or a query."""

    name: str
    sql: str  # the SQL after FROM
    qualified_name: str = ""
    # If this relation is imported only when the user names it: its category, such as "views".
    why_left_out: str = ""
    is_lockable: bool = False
    note: str = ""
    primary_key: tuple[str, ...] = ()
    foreign_keys: list[ForeignKey] = field(default_factory=list)


class SelectedColumn(NamedTuple):
    name: str
    sql: str  # the expression that reads it from a relation with the alias q
    type: SourceType


@dataclass(frozen=True, slots=True)
class TableRequest:
    """The tables and queries to read from a database. By default, all its ordinary tables."""

    names: Sequence[str] = ()
    # SQL queries, keyed by the table name of their result.
    queries: Mapping[str, str] = field(default_factory=dict)
    skipped: Sequence[str] = ()  # tables whose rows are not needed


class SqlConnection(Protocol):
    """A connection that only reads. Its methods raise the errors of its driver."""

    def relations(self) -> list[Relation]: ...

    def begin_snapshot(self, relations: Sequence[Relation]) -> None: ...

    def columns(self, relation: Relation) -> list[SelectedColumn]: ...

    def stream(self, query: str) -> Iterator[Any]:
        """Yield a query's rows as small Arrow tables."""

    def close(self) -> None: ...


def sql_tables(
    connection: SqlConnection,
    address: SourceAddress,
    request: TableRequest,
    spool: Spool,
    nested: bool,
) -> tuple[list[Table], list[str]]:
    """Return copies of the requested tables, and notes on the others. Raises ``FileProblem``."""
    shown = str(address).partition("?")[0]
    with reading(shown, address):
        chosen, notes = _chosen(connection.relations(), request, shown)
        connection.begin_snapshot(chosen)
    described = []
    # Describe all relations before copying any, so that an invalid query fails early.
    for relation in chosen:
        with reading(origin := f"{shown}[{relation.name}]", address):
            described.append((relation, origin, connection.columns(relation)))
    tables: list[Table] = []
    for relation, origin, columns in described:
        types = {column.name: column.type for column in columns}
        selected = ", ".join(f"{column.sql} AS c{n}" for n, column in enumerate(columns))
        query = f"SELECT {selected} FROM {relation.sql} AS q"  # noqa: S608
        is_skipped = relation.name.lower() in map(str.lower, request.skipped)
        with reading(origin, address):
            pieces = () if is_skipped else connection.stream(query)
            table = SpooledTable(relation.name, origin, types, pieces, spool, nested)
        table.part, table.sources = relation.qualified_name or relation.name, [str(address)]
        table.query = request.queries.get(relation.name, "")
        table.primary_key = relation.primary_key
        table.foreign_keys = tuple(sorted(relation.foreign_keys, key=lambda one: len(one.columns)))
        table.notes += filter(None, [relation.note])
        tables.append(table)
    return tables, notes


def means_table(wanted: str, name: str, qualified_name: str) -> bool:
    """Whether ``wanted`` (``NAME``, ``SCHEMA.NAME`` or ``SCHEMA.*``) matches the given table."""
    whole_schema = f"{qualified_name.partition('.')[0]}.*"
    return wanted.lower() in (name.lower(), qualified_name.lower(), whole_schema.lower())


def _chosen(
    relations: list[Relation], request: TableRequest, shown: str
) -> tuple[list[Relation], list[str]]:
    """The relations to read, and notes on those that are left out by default."""
    left_out: dict[str, list[str]] = {}
    chosen = []
    for one in relations:
        if request.names or request.queries:
            names = [
                name for name in request.names if means_table(name, one.name, one.qualified_name)
            ]
            is_table = one.why_left_out in ("", OTHER_SCHEMAS)
            if any(is_table or not name.endswith(".*") for name in names):
                chosen.append(one)
        elif one.why_left_out:
            left_out.setdefault(one.why_left_out, []).append(one.name)
        else:
            chosen.append(one)
    notes = [
        f"{shown}: {why} are left out unless --table names them: {_listed(names)}"
        for why, names in left_out.items()
    ]
    for name, query in request.queries.items():
        chosen.append(Relation(name, f"(\n{query.strip().rstrip(';')}\n)"))
    if not chosen and request.names:
        there = _listed([one.name for one in relations]) or "none"
        raise FileProblem(f"{shown} has no table {request.names[0]!r}; it has {there}")
    if not chosen:
        raise FileProblem("\n".join([f"{shown} has no tables to import", *notes]))
    return chosen, notes


def _listed(names: Sequence[str]) -> str:
    more = len(names) - _NAMES_SHOWN
    return ", ".join(names[:_NAMES_SHOWN]) + (f" and {more:,} more" if more > 0 else "")
