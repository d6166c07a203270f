"""Chooses the tables of a SQL database, and copies them and any queries from one snapshot.

``postgresql.py`` and ``mysql.py`` implement ``SqlConnection``. Each table carries its entry in the
catalog, from which ``mapping/declarations.py`` derives its mapping. ``sql_tables`` is the entry
point.

A *relation* is a table, a view or a query (``catalog.py``). An *omission* is data that the import
would not store. It has a name, by which the user must accept it with ``--leave-out``.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Any, Final, NamedTuple, Protocol

from rayft.backup.remote_directory import listed
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.sources.address import SourceAddress, reading
from rayft.transfer.sources.catalog import Relation, SelectedColumn, link_tables
from rayft.transfer.sources.cells import DECIMAL
from rayft.transfer.sources.spool import Spool, SpooledTable
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.csv_columns import GEOMETRY
from rayft.transfer.tables.table import Table

OTHER_SCHEMAS: Final = "tables outside the search path"
FORBIDDEN: Final = "tables that this user may not read"


class SourceChanged(FileProblem):
    """A schema migration has interrupted a copy, which can begin again."""


@dataclass(frozen=True, slots=True)
class TableRequest:
    """The tables and queries to read from a database. By default, all its ordinary tables."""

    names: Sequence[str] = ()
    # SQL queries, keyed by the table name of their result.
    queries: Mapping[str, str] = field(default_factory=dict)
    skipped: Sequence[str] = ()  # tables whose rows are not needed
    # Whether a column of a relation is needed. No statement selects the others.
    needs: Callable[[Relation, str], bool] = lambda relation, column: True


class SourceTables(NamedTuple):
    """The copied tables of a source, and what the user must know of its other ones."""

    tables: Sequence[Table] = ()
    notes: Sequence[str] = ()  # on views, partitions and the like, which have no rows of their own
    omissions: Mapping[str, str] = {}


class SqlTable(SpooledTable):
    """The copy of a relation's ``selected`` columns. ``catalog`` has all relations by name."""

    exact_decimals: Sequence[str] = ()  # columns that keep a ``Decimal`` if a float would round it
    may_lack_ends = False  # whether a subscriber's user has left out the rows with a null end

    def __init__(
        self,
        relation: Relation,
        catalog: Mapping[str, Relation],
        selected: Sequence[SelectedColumn],
        origin: str,
        pieces: Iterable[Any],
        spool: Spool,
        nested: bool,
    ) -> None:
        types = {column.name: column.type for column in selected}
        super().__init__(relation.name, origin, types, pieces, spool, nested)
        self.relation = relation
        self.catalog = catalog
        self.selected = selected
        self.source_table = relation.qualified_name
        self.part = relation.qualified_name or relation.name
        self.notes += relation.notes
        if relation.hides_rows:
            self.omissions[f"{self.name}:hidden"] = (
                "row-level security may hide rows from this user"
            )
        self.nullable_columns = frozenset(one.name for one in selected if not one.is_required)
        self.primary_key = relation.primary_key if types.keys() >= {*relation.primary_key} else ()
        keys = [key for key in relation.foreign_keys if types.keys() >= {*key.columns}]
        self.foreign_keys = tuple(sorted(keys, key=lambda key: len(key.columns)))
        for name, kind in types.items():
            if kind.name == GEOMETRY:
                self.column_types[name] = "point" if kind.is_point else GEOMETRY
            elif kind.name == DECIMAL and not (kind.is_array or self.may_be_whole(name)):
                self.column_types[name] = "double"

    def may_be_whole(self, name: str) -> bool:
        """Whether a decimal column is meant for integers. A key without a declared scale may be."""
        kind = self.selected[self.header.index(name)].type
        relation = self.relation
        referring = (column for key in relation.foreign_keys for column in key.columns)
        keys = {*relation.primary_key, *relation.referred_columns, *referring}
        return kind.is_whole or (kind.has_any_scale and name in keys)

    def _converted(self, table: Any, rows_before: int) -> TableBlock:
        block = super()._converted(table, rows_before)
        columns = list(block.columns)
        for name in self.exact_decimals:
            place = self.header.index(name)
            if self._readers[place].rounded:
                pairs = zip(table[name].to_pylist(), columns[place], strict=True)
                columns[place] = [_unless_rounded(text, value) for text, value in pairs]
        return replace(block, columns=columns)

    def neighbours(self) -> list[str]:
        """Return the names of the ordinary tables in this table's schema."""
        own = self.relation
        return [
            one.name
            for one in self.catalog.values()
            if one.schema == own.schema and one.why_left_out in ("", OTHER_SCHEMAS)
        ]


def _unless_rounded(cell: str | int | None, value: Any) -> Any:
    """Return the converted ``value``, or the exact ``Decimal`` of ``cell`` if it was rounded."""
    if type(value) is list:  # an array of decimals, whose first rounded member stands for it
        numbers = re.findall(r"[\d.]+", str(cell)) if "." in str(cell) else ()
        members = (_unless_rounded(text, float(text)) for text in numbers)
        return next((one for one in members if type(one) is Decimal), value)
    if cell is None or type(value) is not float or not (exact := Decimal(cell)).is_finite():
        return value
    return value if exact == Decimal(repr(value)) else exact


class SqlConnection(Protocol):
    """A connection that only reads. Its methods raise the errors of its driver."""

    def relations(self) -> list[Relation]:
        """Read all tables and views from the catalog."""

    def begin_snapshot(self, relations: Sequence[Relation]) -> None:
        """Lock relations, and begin the transaction that reads them. Raises ``SourceChanged``."""

    def check_snapshot(self) -> None:
        """Raise ``SourceChanged`` if a table that was read has hidden rows from the snapshot."""

    def columns(self, relation: Relation) -> list[SelectedColumn]:
        """Describe the columns of a relation that this user may read."""

    def copy(self, relation: Relation, columns: str) -> Iterator[Any]:
        """Yield the rows of a relation and its members as small Arrow tables.

        ``columns`` is the SQL after SELECT, in which the relation has the alias q.
        """

    def close(self) -> None: ...


def sql_tables(
    connection: SqlConnection,
    address: SourceAddress,
    request: TableRequest,
    spool: Spool,
    nested: bool,
    recognize: Callable[[Sequence[Relation], Sequence[Relation]], None],
) -> SourceTables:
    """Copy the requested tables. Raises ``FileProblem``.

    ``recognize`` takes all relations and the chosen ones, and sets their names in the graph.
    """
    url = str(address).partition("?")[0]  # for messages
    with reading(url, address):
        relations = connection.relations()
    link_tables(relations)
    chosen, left_out = _chosen(relations, request, url)
    skipped = {one for one in chosen if one.name.lower() in map(str.lower, request.skipped)}
    recognize(relations, [one for one in chosen if one.schema and one not in skipped])
    # As in SQL, a table has the rows of those that inherit from it, unless the graph gets or has
    # these rows under their own names.
    separate = {*chosen, *(one for one in relations if one.label or one.relationship_type)}
    for relation in chosen:
        relation.include(relation.descendants(separate - skipped))
    with reading(url, address):
        connection.begin_snapshot(chosen)
    described = []
    # Describe all relations before copying any, so that an invalid query fails early.
    for relation in chosen:
        with reading(origin := f"{url}[{relation.name}]", address):
            described.append((relation, origin, connection.columns(relation)))
    catalog = {one.name: one for one in relations}
    tables: list[Table] = []
    for relation, origin, columns in described:
        selected = [column for column in columns if request.needs(relation, column.name)]
        if not (selected or relation in skipped):
            raise FileProblem(f"{origin}: all its columns are left out, so leave out the table")
        cells = ", ".join(f"{column.sql} AS c{n}" for n, column in enumerate(selected))
        with reading(origin, address):
            pieces = () if relation in skipped else connection.copy(relation, cells)
            table = SqlTable(relation, catalog, selected, origin, pieces, spool, nested)
        table.sources = [str(address)]
        table.query = request.queries.get(relation.name, "")
        table.unread = [*(c.name for c in columns if c not in selected), *relation.unreadable]
        for name, reason in relation.unreadable.items():
            if request.needs(relation, name):
                table.omissions[f"{table.name}.{name}"] = f"{name!r} cannot be read: {reason}"
        tables.append(table)
    with reading(url, address):
        connection.check_snapshot()
    return left_out._replace(tables=tables)


def means_table(wanted: str, name: str, qualified_name: str) -> bool:
    """Whether ``wanted`` (``NAME``, ``SCHEMA.NAME`` or ``SCHEMA.*``) matches the given table."""
    whole_schema = f"{qualified_name.partition('.')[0]}.*"
    return wanted.lower() in (name.lower(), qualified_name.lower(), whole_schema.lower())


def _chosen(
    relations: list[Relation], request: TableRequest, url: str
) -> tuple[list[Relation], SourceTables]:
    """Return the relations to read, and a description of those that are left out by default."""
    # The relations that are left out, by the name of their omission and by the reason.
    left_out: dict[tuple[str, str], list[str]] = {}
    chosen = []
    for one in relations:
        if request.names or request.queries:
            # ``SCHEMA.*`` stands only for ordinary tables. A view must be named.
            is_table = one.why_left_out in ("", OTHER_SCHEMAS)
            wanted = (name for name in request.names if is_table or not name.endswith(".*"))
            if any(means_table(name, one.name, one.qualified_name) for name in wanted):
                chosen.append(one)
        elif one.why_left_out:
            # An omission is named like its table or schema. Other relations, such as views and
            # partitions, get no name, and become a note.
            name = {FORBIDDEN: one.name, OTHER_SCHEMAS: f"{one.schema}.*"}.get(one.why_left_out, "")
            has_own_rows = one.is_table and not one.is_partition
            omission = name if has_own_rows else ""
            left_out.setdefault((omission, one.why_left_out), []).append(one.name)
        else:
            chosen.append(one)
    texts = [
        (
            name,
            f"{url}: {why} are left out unless {option('table')} names them: {listed(names)}",
        )
        for (name, why), names in left_out.items()
    ]
    for name, query in request.queries.items():
        chosen.append(Relation(name, f"(\n{query.strip().rstrip(';')}\n)"))
    if not chosen and request.names:
        there = listed([one.name for one in relations]) or "none"
        raise FileProblem(f"{url} has no table {request.names[0]!r}; it has {there}")
    if not chosen:
        raise FileProblem("\n".join([f"{url} has no tables to import", *(t for _, t in texts)]))
    notes = [text for name, text in texts if not name]
    return chosen, SourceTables((), notes, {name: text for name, text in texts if name})
