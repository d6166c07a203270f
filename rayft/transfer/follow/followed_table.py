"""Converts the changed rows in the replication stream to the form that a refresh reads.

The stream has each value as PostgreSQL's own text. A refresh reads values through SQL expressions
instead (``sources/postgresql.py``). So the changed rows are sent back to the source, which applies
those expressions and computes generated columns. That query reads no table. Its result is mapped in
the same way as the rows of a refresh.

``changed_rows`` is the entry point. A *refresh* compares whole tables with the graph. A *net
change* is all that a batch of transactions does to one row (``net_changes.py``). A table's
*members* are the partitions that store its rows, and its *replica identity* is the columns by which
PostgreSQL names an old row.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import msgspec
import numpy as np

from rayft.frames.extras import arrow
from rayft.graph.values.vector import BoolArray, IntArray
from rayft.transfer.follow.errors import RefreshNeeded
from rayft.transfer.follow.net_changes import NetChange, NetChanges
from rayft.transfer.follow.source_tables import Member
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.sources.sql_tables import SqlTable
from rayft.transfer.typed_text import quoted


def sql_table(mapped: MappedTable) -> SqlTable:
    assert isinstance(mapped.table, SqlTable)
    return mapped.table


class SelectedChange(NamedTuple):
    """A net change, with the cells that a refresh would read of its old and new row."""

    old: Sequence[Any] | None
    new: Sequence[Any] | None
    unsent: frozenset[str] = frozenset()  # the columns that an update has not sent again
    is_retry: bool = False  # whether the old row was a dead letter, and so may have no node


@dataclass(frozen=True, slots=True)
class ChangedRows:
    """The net changes of one table, as two small mapped tables of old and new rows."""

    table: FollowedTable
    changes: Sequence[SelectedChange]
    old: MappedTable  # has only the columns of the replica identity; the others are null
    new: MappedTable
    # The number of the change that each row of ``old`` and of ``new`` belongs to.
    old_changes: IntArray
    new_changes: IntArray
    # For some properties, a mask of the changes that left the value as it was, and did not send it.
    omitted: dict[str, BoolArray]


class FollowedTable:
    """A mapped table, with those of its members that have the same columns and identity."""

    def __init__(self, mapped: MappedTable, members: Sequence[Member]) -> None:
        self.mapped = mapped
        self.mapping = mapped.mapping
        self.members = members
        self._table = sql_table(mapped)
        member = members[0]
        self.identity = [name for name in member.identity if name in self._table.header]
        # Whether the source may have two rows with the key of one node.
        keys = (self._table.relation.primary_key, *self._table.relation.unique_keys)
        inherits = not all(one.is_partition for one in self._table.relation.members)
        self.may_repeat_keys = inherits or not any(k and {*k} <= {*self.mapping.key} for k in keys)
        self._build_query(member)

    def _build_query(self, member: Member) -> None:
        """Build the SQL that converts changed rows, and note which columns must be sent for it.

        Its parameter is a JSON array with one array ``r`` for each row. The inner SELECT casts the
        sent texts to their column types, the middle one computes the generated columns, and the
        outer one applies the refresh's expressions.
        """
        selected = [column for column in member.columns if column.name in self._table.header]
        self._generated = [column for column in selected if column.expression]
        inputs = {name for column in self._generated for name in column.inputs}
        sent = [
            c for c in member.columns if not c.expression and (c in selected or c.name in inputs)
        ]
        self._sent = [column.name for column in sent]
        self._sent_names = frozenset(self._sent)
        values = [f"(r ->> {n})::{c.cast} AS {quoted(c.name)}" for n, c in enumerate(sent)]
        # A generated column's expression may fail for a row that lacks its inputs. So after its
        # values, ``r`` has one flag for each generated column, which says whether to compute it.
        # ``r`` is passed on under the name ctid, which no user's column can have.
        values.append("r AS ctid")
        computed = [
            f"CASE WHEN (ctid -> {n})::bool THEN {c.expression} END AS {quoted(c.name)}"
            for n, c in enumerate(self._generated, len(sent))
        ]
        cells = ", ".join(column.sql for column in self._table.selected)
        rows = f"SELECT {', '.join(['*', *computed])} FROM (SELECT {', '.join(values)}"  # noqa: S608
        start = f"SELECT {cells} FROM ({rows}".replace("%", "%%")  # noqa: S608
        self._query = f"{start} FROM jsonb_array_elements(%s::jsonb) AS r) AS sent) AS q"

    def select(self, connection: Any, changes: Sequence[NetChange]) -> Any:
        """Send the query that converts the old rows and then the new ones. Returns a cursor."""
        rows = [change.old for change in changes if change.old is not None]
        rows += [change.new for change in changes if change.new is not None]
        inputs = [set(column.inputs) for column in self._generated]
        sent = [[*map(row.get, self._sent), *(row.keys() >= one for one in inputs)] for row in rows]
        return connection.execute(self._query, [msgspec.json.encode(sent).decode()], binary=True)

    def selected(self, changes: Sequence[NetChange], rows: Sequence[Any]) -> list[SelectedChange]:
        """Pair the changes with the rows that ``select`` gave."""
        old = iter(rows)
        new = iter(rows[sum(change.old is not None for change in changes) :])
        return [
            SelectedChange(
                None if change.old is None else next(old),
                None if change.new is None else next(new),
                frozenset() if change.new is None else self._sent_names.difference(change.new),
            )
            for change in changes
        ]

    def converted(self, changes: Sequence[SelectedChange]) -> ChangedRows:
        """Build ``ChangedRows``. Raises ``RefreshNeeded`` if a needed value was not sent."""
        old = [number for number, change in enumerate(changes) if change.old is not None]
        new = [number for number, change in enumerate(changes) if change.new is not None]
        selected: list[Any] = [*(changes[n].old for n in old), *(changes[n].new for n in new)]
        header = self._table.header
        cells = zip(*selected, strict=True) if selected else [()] * len(header)
        columns = list(map(arrow.array, cells))
        columns = [one.cast(arrow.string()) if one.type == arrow.null() else one for one in columns]
        rows = arrow.Table.from_arrays(columns, header)
        return ChangedRows(
            self,
            changes,
            self._with_rows(rows.slice(0, len(old))),
            self._with_rows(rows.slice(len(old))),
            np.array(old, np.int64),
            np.array(new, np.int64),
            self._omitted(changes),
        )

    def _with_rows(self, rows: Any) -> MappedTable:
        return self.mapped.with_table(self._table.with_rows(rows))

    def _omitted(self, changes: Sequence[SelectedChange]) -> dict[str, BoolArray]:
        """Compute ``ChangedRows.omitted``. PostgreSQL omits large, unchanged values."""
        masks: dict[str, BoolArray] = defaultdict(lambda: np.zeros(len(changes), np.bool_))
        for number, change in enumerate(changes):
            if change.new is not None and change.unsent:
                for name in self._omitted_properties(set(change.unsent)):
                    masks[name][number] = True
        return masks

    def _omitted_properties(self, columns: set[str]) -> Iterator[str]:
        """Return the properties of the unsent ``columns``, to which it adds generated ones.

        Raises ``RefreshNeeded`` if a key, a reference or a generated column needs an unsent value.
        """
        mapping = self.mapping
        references = (*mapping.ends, *mapping.references)
        needed = {*mapping.key, *(n for one in references for n in (*one.columns, *one.properties))}
        for generated in self._generated:
            if generated.inputs and columns.issuperset(generated.inputs):
                columns.add(generated.name)
            else:
                needed.update(generated.inputs)
        if lacking := needed & columns:
            raise self.lacks_value(min(lacking))
        stored = (mapping.column(name).name for name in columns if name in self._table.header)
        return filter(None, stored)

    def lacks_value(self, name: str) -> RefreshNeeded:
        """The error for an update that has omitted the value of the column ``name``."""
        return RefreshNeeded(
            f"an update of {self._table.name} did not send the large value of {name}, which is "
            f"needed. To avoid such refreshes, run: {self.members[0].full_identity_sql}"
        )


def changed_rows(
    connection: Any, tables: Sequence[FollowedTable], changes: NetChanges
) -> list[ChangedRows]:
    """Convert the changes of all tables in one round trip. Raises ``RefreshNeeded``."""
    changed = [
        (table, table_changes)
        for table in tables
        if (
            table_changes := [
                change for member in table.members for change in changes.of(member.oid)
            ]
        )
    ]
    with connection.pipeline():
        cursors = [table.select(connection, table_changes) for table, table_changes in changed]
    return [
        table.converted(table.selected(table_changes, cursor.fetchall()))
        for (table, table_changes), cursor in zip(changed, cursors, strict=True)
    ]


def mapping_problems(
    tables: Sequence[tuple[MappedTable, Sequence[Member]]],
) -> Iterator[tuple[MappedTable, str]]:
    """Yield each table whose changes cannot be applied through its mapping, with a reason."""
    # How often each (type, labels of the ends) is mapped.
    link_counts = Counter(link[:2] for mapped, _ in tables for link in mapped.mapping.links())
    for mapped, members in tables:
        mapping = mapped.mapping
        name = mapped.table.name
        links = list(mapping.links())
        is_labelled = (mapping.labels or mapping.ends) and all(all(one.labels) for one in links)
        if mapping.label_columns or mapping.type_column or not is_labelled:
            needed = "fixed labels and types, also at the ends of its relationships"
            yield mapped, f"{name} needs {needed}"
        if any(one.many for one in (*mapping.ends, *mapping.references)):
            yield mapped, f"{name} has an array of foreign keys, which cannot be followed"
        for link in links:
            if link_counts[link[:2]] > 1:
                yield mapped, f"{link} is mapped twice. Give each its own type"
        for member in members:
            if not _finds_entity(mapped, member):
                entities = "relationships" if mapping.ends else "nodes"
                problem = f"the replica identity of {member.name} does not identify its {entities}"
                yield mapped, f"{problem}. Run: {member.full_identity_sql}"
        if not (mapping.ends or mapping.key):
            columns = (column for one in mapping.references for column in one.columns)
            if not all(mapping.column(column).name for column in columns):
                yield mapped, f"{name} has no key, so its mapping must store its foreign keys"


def _finds_entity(mapped: MappedTable, member: Member) -> bool:
    """Whether the old values that the stream sends identify a row's node or relationship."""
    mapping = mapped.mapping
    identity = set(member.identity)
    if member.has_full_identity:
        return True
    if not mapping.ends:
        return bool(mapping.key_properties) and identity.issuperset(mapping.key)
    # The identity's columns must be whole ends of the relationship, or stored properties.
    ends = [end.columns for end in mapping.ends if identity.issuperset(end.columns)]
    return identity.difference(*ends) <= set(mapping.own_columns(mapped.table.header))
