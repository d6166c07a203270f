"""Translates the names in the user's flags or mapping file to today's PostgreSQL catalog.

A subscriber keeps running with the same flags while migrations rename or drop the tables and
columns that they name. The planner therefore passes them through ``OutdatedNames`` first.

A name that still exists is left as it is. Another name stands for whatever its table or column is
called now (``lineage.py``), so a column that is ignored stays ignored after a rename. A name that
never existed is left to the import, which refuses it. This module has no side effects.

For example, after ``ALTER TABLE users RENAME mail TO email``, a flag that names the column ``mail``
is read as if it named ``users.email``. Throughout, ``old`` is a table as the last applied mapping
recorded it, a ``Relation`` is a table of today, and an empty name means "dropped".
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from msgspec.structs import replace as replace_fields

from rayft.transfer.follow.applied import AppliedTable
from rayft.transfer.follow.lineage import Lineage
from rayft.transfer.mapping.mapping_entries import (
    IGNORE,
    ColumnEntry,
    ReferenceEntry,
    TableEntry,
)
from rayft.transfer.mapping.options import MappingOptions, column_among
from rayft.transfer.sources.catalog import Relation
from rayft.transfer.sources.sql_tables import means_table
from rayft.transfer.tables.csv_columns import NATIVE

_COLUMN_FLAGS: Final = ("id", "start", "end", "column", "reference", "extract", "keep_column")


class OutdatedNames:
    """Translates names, and keeps what the next ``AppliedMapping`` must remember of them."""

    def __init__(self, lineage: Lineage) -> None:
        self._lineage = lineage
        # These two map the outdated names that the user still gives to today's names.
        self.table_aliases: dict[str, str] = {}
        self.column_aliases: dict[Relation, dict[str, str]] = {}
        self.dropped: set[str] = set()  # the given names whose table or column no longer exists
        self.ended: set[Relation] = set()  # tables of relationships that have lost an end
        self.notes: list[str] = []

    def _find_table(self, name: str) -> Relation | None:
        """Return the table or view that has this name today, preferring an exact match."""
        lineage = self._lineage
        named = (r for r in lineage.catalog if means_table(name, r.name, r.qualified_name))
        found = min(named, key=lambda one: name not in (one.name, one.qualified_name), default=None)
        if found and not found.is_table:  # migrations leave a view in place of a renamed table
            olds = (old for old in lineage.earlier.tables if self._is_called(old, name))
            return None if any(map(lineage.successor, olds)) else found
        return found

    def _is_called(self, old: AppliedTable, name: str) -> bool:
        """Whether a name that the user gives means the earlier table ``old``."""
        alias = self._lineage.earlier.aliases.get(name, name)
        return means_table(alias, old.name, old.qualified_name)

    def _is_dropped(self, name: str, *, was_known: bool) -> bool:
        """Whether a missing name did exist once. If so, also record it and add a note."""
        if was_known or name in self._lineage.earlier.dropped:
            self.dropped.add(name)
            self.notes.append(f"the mapping names {name}, which the source has dropped")
        return name in self.dropped

    def table(self, name: str) -> str:
        """Return today's name of a table, or an empty string if it was dropped."""
        if name.endswith(".*") or self._find_table(name):
            return name
        old = next(
            (one for one in self._lineage.earlier.tables if self._is_called(one, name)), None
        )
        if old and (successor := self._lineage.successor(old)):
            self.table_aliases[name] = successor.qualified_name
            self.notes.append(f"the mapping names {name}, which is now called {successor.name}")
            return successor.name
        return "" if self._is_dropped(name, was_known=old is not None) else name

    def _column_successor(self, old: AppliedTable, name: str) -> str | None:
        """Return today's name of a column; empty if it was dropped, None if unknown."""
        known = column_among("", [*old.aliases, *(column.name for column in old.columns)], name)
        if not known:
            return None
        new = self._lineage.columns(old).get(old.aliases.get(known, known), "")
        if relation := new and self._lineage.successor(old):
            self.column_aliases.setdefault(relation, {})[known] = new
            self.notes.append(
                f"the mapping names {name} of {relation.name}, which is now called {new}"
            )
        return new

    # ----------------------------------------------------------------- flags

    def options(self, options: MappingOptions) -> MappingOptions:
        """Return the mapping flags with today's names of tables and columns."""
        kinds = (text.rpartition("=") for text in options.kind)
        kind = tuple(f"{table}={value}" for name, _, value in kinds if (table := self.table(name)))
        options = replace(
            options, kind=kind, table=tuple(filter(None, map(self.table, options.table)))
        )
        chosen = [
            one
            for one in self._lineage.catalog
            if any(means_table(name, one.name, one.qualified_name) for name in options.table)
            or not (options.table or one.why_left_out)
        ]
        flags = {
            flag: tuple(
                new for text in getattr(options, flag) for new in self._translate_flag(text, chosen)
            )
            for flag in _COLUMN_FLAGS
        }
        return replace(options, **flags)  # type: ignore[arg-type]

    def _translate_flag(self, text: str, chosen: Sequence[Relation]) -> list[str]:
        """Translate one flag value, such as ``COLUMN=VALUE``, ``COLUMN,COLUMN`` or ``TABLE.none``.

        A column without a table may apply to several of the ``chosen`` tables. So the result has
        the text itself if some table still has these columns, and a qualified text for each table
        in which they were renamed. It is empty if they were dropped.
        """
        columns, equals, value = text.partition("=")
        if columns.endswith(".none"):
            table = self.table(columns.removesuffix(".none"))
            return [f"{table}.none{equals}{value}"] if table else []
        column_names = columns.split(",")
        tables_with_columns = [
            one
            for one in chosen
            if column_among(one.name, one.column_names, columns)
            or all(column_among(one.name, one.column_names, part) for part in column_names)
        ]
        translated = [text] if tables_with_columns else []
        was_known = False
        for old in self._lineage.earlier.tables:
            if (relation := self._lineage.successor(old)) not in tables_with_columns:
                names = [self._column_in_flag(old, part) for part in column_names]
                was_known |= None not in names
                if relation in chosen and relation and all(names):
                    translated.append(
                        ",".join(f"{relation.name}.{n}" for n in names) + equals + value
                    )
        return translated or ([] if self._is_dropped(columns, was_known=was_known) else [text])

    def _column_in_flag(self, old: AppliedTable, text: str) -> str | None:
        """Resolve ``COLUMN`` or ``TABLE.COLUMN`` within one table, like ``_column_successor``."""
        table, _, name = text.rpartition(".")
        relation = self._lineage.successor(old)
        if table:
            named = self._find_table(table)
            if not (named is relation if named else self._is_called(old, table)):
                return None
            self.table(table)
        present = relation and column_among("", relation.column_names, name)
        return present or self._column_successor(old, name)

    # ----------------------------------------------------------------- a mapping file

    def entries(self, entries: Sequence[TableEntry]) -> list[TableEntry]:
        """Translate a file's entries. Its labels, types and properties keep their names."""
        translated = [
            new
            for entry in entries
            if (new := entry if entry.query else self._translate_entry(entry))
        ]
        # The (label, property) pairs whose columns are gone. A reference that finds its nodes by
        # such a property is removed, and its columns become plain properties. A table of
        # relationships that loses an end in this way is left out.
        lost = _stored_properties(entries) - _stored_properties(translated)
        result = []
        for entry in translated:
            needing = (one for one in entry.all_references if not one.create)
            broken = [one for one in needing if any((one.label, n) in lost for n in one.key)]
            self.notes += [
                f"the mapping lets {entry.table} refer to :{one.label} by {', '.join(one.key)}, "
                "which the source has dropped"
                for one in broken
            ]
            if broken and entry.start:
                self.ended.update(filter(None, [self._find_table(entry.table)]))
                continue
            columns = {n: _column_stored_as(entry, n, n) for one in broken for n in one.columns}
            references = tuple(one for one in entry.references if one not in broken)
            result.append(
                replace_fields(entry, references=references, columns=entry.columns | columns)
            )
        return result

    def _translate_entry(self, entry: TableEntry) -> TableEntry | None:
        """Translate one table's entry. Returns None if the table or one of its ends was dropped."""
        if not (table := self.table(entry.table)):
            return None
        if (relation := self._find_table(table)) is None:
            return entry
        names = {
            name: self._column_in_entry(relation, entry, name)
            for name in (*entry.columns, *sorted(entry.used_columns))
        }
        start, end = (one and _reference(one, names) for one in (entry.start, entry.end))
        if entry.start and not (start and end):
            self.ended.add(relation)
            return None
        columns = {name: column for name, column in entry.columns.items() if names[name] == name}
        ends = {name for one in (entry.start, entry.end) if one for name in one.columns}
        # A renamed column keeps the property that it had under its old name.
        for name, new in names.items():
            if new not in ("", name) and new not in columns:
                stored = entry.property_of(name) if name in entry.columns or name in ends else name
                columns[new] = _column_stored_as(entry, name, stored)
        key = tuple(names[name] for name in entry.key)
        # If a column of the key was dropped, the table's primary key takes over.
        if not all(key):
            key = relation.primary_key
            unstored = (n for n in key if not (entry.start or entry.property_of(n)))
            columns = {name: _column_stored_as(entry, name, name) for name in unstored} | columns
        references = tuple(filter(None, (_reference(one, names) for one in entry.references)))
        return replace_fields(
            entry,
            table=table,
            key=key,
            start=start,
            end=end,
            references=references,
            columns=columns,
        )

    def _column_in_entry(self, relation: Relation, entry: TableEntry, name: str) -> str:
        """Return today's name of a column that an entry names, or an empty string if dropped."""
        if name in relation.column_names or entry.ignores(name):
            return name
        olds = self._lineage.predecessors(relation)
        new = self._column_successor(olds[0], name) if olds else None
        if new:
            return new
        return "" if self._is_dropped(f"{entry.table}.{name}", was_known=new == "") else name


def _reference(reference: ReferenceEntry, names: dict[str, str]) -> ReferenceEntry | None:
    """Rename a reference's columns by ``names``. Returns None if a key column was dropped."""
    columns = tuple(names[name] for name in reference.columns)
    properties = tuple(filter(None, (names[name] for name in reference.properties)))
    return (
        replace_fields(reference, columns=columns, properties=properties) if all(columns) else None
    )


def _column_stored_as(entry: TableEntry, name: str, stored: str) -> ColumnEntry:
    """Return a column's entry, with ``stored`` as its property."""
    column = entry.columns.get(name, NATIVE)
    if isinstance(column, str):
        column = ColumnEntry(NATIVE if column == IGNORE else column)
    return replace_fields(column, property=stored)


def _stored_properties(entries: Sequence[TableEntry]) -> set[tuple[str, str]]:
    """Return the (label, property) pair of each column that the entries list."""
    return {
        (label, entry.property_of(name))
        for entry in entries
        for label in entry.labels
        for name in entry.columns
    }
