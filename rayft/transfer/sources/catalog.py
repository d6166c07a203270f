"""Records that describe the tables, columns and keys of a SQL database, whatever its product.

``postgresql.py`` and ``mysql.py`` fill a ``Relation`` for each table or view from the database's
catalog. ``sql_tables.py`` chooses among them, and the import derives a table's mapping to the graph
from its keys.

A *subscriber* is the process that follows a PostgreSQL database (``transfer/follow``). The
*proposal* is the mapping that an import derives for its tables (``mapping/proposal.py``).
"""

from collections.abc import Container, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from rayft.transfer.mapping.model import Reference
from rayft.transfer.sources.cells import SourceType
from rayft.transfer.tables.table import ForeignKey


@dataclass(frozen=True, slots=True)
class Precedent:
    """The guesses about a table that a PostgreSQL subscriber has made in its earlier mapping.

    The proposal takes this in place of the graph, which may still have the tables as they were
    before a migration. A guess thus stays as it is, however the rows change.
    """

    taken_labels: frozenset[str]  # those of nodes that the subscriber has not written
    kind: str = ""  # nodes or relationships; empty if the table is new, or has changed
    key: tuple[str, ...] = ()  # valid with ``kind``
    # The guessed foreign keys to followed tables, and those to other nodes of the graph.
    foreign_keys: tuple[ForeignKey, ...] = ()
    references: tuple[Reference, ...] = ()


@dataclass(slots=True, eq=False)
class Relation:
    """A table or view in a database's catalog, or a query."""

    name: str  # qualified by the schema only if the search path does not find the table
    sql: str  # the SQL after FROM
    schema: str = ""  # empty for a query
    table: str = ""
    oid: int = 0  # only in PostgreSQL
    # If this relation is imported only when the user names it: its category, such as "views".
    why_left_out: str = ""
    is_table: bool = False  # whether it can declare keys and NOT NULL, which a view cannot
    is_partition: bool = False
    is_lockable: bool = False  # whether this user may run PostgreSQL's LOCK TABLE on it
    notes: list[str] = field(default_factory=list)  # remarks about it for the user
    hides_rows: bool = False  # whether row-level security applies to this user
    unreadable: dict[str, str] = field(default_factory=dict)  # why some columns cannot be read
    column_names: Sequence[str] = ()
    column_numbers: Sequence[int] = ()  # only in PostgreSQL, where a renamed column keeps its own
    primary_key: tuple[str, ...] = ()
    unique_keys: list[tuple[str, ...]] = field(default_factory=list)
    foreign_keys: list[ForeignKey] = field(default_factory=list)
    # The columns that foreign keys refer to, including those of tables outside the import.
    referred_columns: set[str] = field(default_factory=set)
    parent: Relation | None = field(default=None, repr=False)
    # Its partitions, or the tables that inherit from it.
    children: list[Relation] = field(default_factory=list, repr=False)
    # The descendants whose rows are imported as rows of this table.
    members: list[Relation] = field(default_factory=list, repr=False)
    # The label and the relationship type under which an earlier import has stored its rows.
    label: str = ""
    relationship_type: str = ""
    is_recorded: bool = False  # whether that import has recorded the table, as 0.7.0 did not
    # The foreign keys that the graph also has as properties, and the columns that it has in the
    # type of an earlier release. Without a ``precedent``, the proposal finds them there.
    kept_columns: set[str] = field(default_factory=set)
    former_types: dict[str, str] = field(default_factory=dict)
    precedent: Precedent | None = None

    @property
    def qualified_name(self) -> str:
        return f"{self.schema}.{self.table}" if self.schema else ""

    def descendants(self, separate: Container[Relation] = ()) -> list[Relation]:
        """List the tables below this one, without the inheriting tables in ``separate``."""
        found = []
        for child in self.children:
            if child.is_partition or child not in separate:
                found += [child, *child.descendants(separate)]
        return list(dict.fromkeys(found))

    def include(self, members: list[Relation]) -> None:
        """Take the rows of ``members`` as this table's rows, and adopt their foreign keys."""
        self.members = members
        if inheriting := [one for one in members if not one.is_partition]:
            # PostgreSQL does not apply a table's foreign keys to the tables that inherit from it.
            self.foreign_keys = [replace(key, is_enforced=False) for key in self.foreign_keys]
            self.notes.append(f"its rows include those of {len(inheriting):,} inheriting tables")
        # A member's foreign key applies to all rows, but only that member enforces it.
        own_columns = {*self.column_names}
        for key in (key for member in members for key in member.foreign_keys):
            is_new = all(key.columns != known.columns for known in self.foreign_keys)
            if is_new and own_columns >= {*key.columns}:
                self.foreign_keys.append(replace(key, is_enforced=False))
        for name in sorted({name for one in inheriting for name in one.column_names} - own_columns):
            self.unreadable[name] = "only inheriting tables have it"


class SelectedColumn(NamedTuple):
    """A column to copy: its name, the SQL that reads it, and its type."""

    name: str
    sql: str  # the expression that reads it from a relation with the alias q
    type: SourceType
    is_required: bool = False  # whether it is declared NOT NULL


def link_tables(relations: Sequence[Relation]) -> None:
    """Record in each relation which of its columns the foreign keys of others refer to."""
    by_name = {one.name: one for one in relations}
    for key in (key for one in relations for key in one.foreign_keys):
        if key.table in by_name:
            by_name[key.table].referred_columns.update(key.key)
