"""Converts a table's rows to batches of nodes and relationships, according to its mapping."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import replace
from itertools import chain
from typing import Any, Final

import numpy as np

from rayft.frames.text_cells import TextCells, null_mask, taken
from rayft.graph.values.spreadsheets import unguarded
from rayft.graph.values.vector import IntArray, Kind, Vector
from rayft.transfer.entities import Origin, Skipped
from rayft.transfer.entity_batches import (
    Batch,
    BatchTable,
    Keys,
    Matching,
    NodeIdentity,
    composite_ids,
    id_text,
)
from rayft.transfer.mapping.model import Reference, TableMapping, key_space
from rayft.transfer.mapping.row_answers import SKIP_EXISTING, may_repeat_by_chance
from rayft.transfer.tables.csv_blocks import TableBlock, take_records
from rayft.transfer.tables.csv_columns import NATIVE, ImportColumn
from rayft.transfer.tables.footers import without_footers
from rayft.transfer.tables.joined_blocks import joined_blocks
from rayft.transfer.tables.json_tables import JsonTable
from rayft.transfer.tables.table import Table, is_unnamed
from rayft.transfer.typed_text import split_list

_SHOWN_CHARS: Final = 240


def has_null_ends(table: Table, mapping: TableMapping) -> bool:
    """Whether a SQL table has rows that ``MappedTable`` passes over, since they lack an end."""
    places = list(map(table.header.index, nullable_ends(table, mapping)))
    blocks = table.blocks() if places else ()
    return any(None in block.columns[place] for block in blocks for place in places)


def nullable_ends(table: Table, mapping: TableMapping) -> list[str]:
    return [name for end in mapping.ends for name in end.columns if name in table.nullable_columns]


class MappedTable:
    """A table with its mapping, as an ``ImportInput``.

    With ``append``, rows without a key are not matched with equal ones in the graph.

    Raises:
        FileProblem: the mapping does not fit the table.
    """

    rows_max = 0  # for a preview, the most rows that are converted of each block

    def __init__(self, table: Table, mapping: TableMapping, *, append: bool = False) -> None:
        mapping.validate(table.origin, table.header)
        table.read_as = {name: column.type for name, column in mapping.columns.items()}
        self.table = table
        self.mapping = mapping
        self.added_labels: Sequence[str] = ()  # those of the graph type, and not of the user
        self._append = append
        self._undeclared: Collection[str] = ()
        self._implied_labels: Mapping[str, Sequence[str]] = {}
        # The column by which nested objects name their row, even if the rows have no key.
        self._nested_key = table.primary_key if isinstance(table, JsonTable) else ()
        self._own_columns = mapping.own_columns(table.header)
        # Rows whose ids are not stored as properties come from an export, and are never matched
        # with the graph. Their ids mean nothing here, and nodes with equal properties may still be
        # distinct.
        self.is_export = (
            mapping.space is not None and not mapping.key_properties and not mapping.ends
        )
        self._retyped = tuple(
            column.name
            for name, column in mapping.columns.items()
            if name in mapping.key and column.declared
            if column.type != table.column_types.get(name)
        )
        has_key = mapping.key and table.is_matched_by_key
        are_new = (append and not has_key) or self.is_export
        self._matching = Matching.NEVER if are_new else Matching.UPDATE
        self.batch_table = BatchTable(
            table.name,
            guessed_key=mapping.key if table.has_guessed_key else (),
            is_recognized=table.is_recognized,
            loaded_row_count=table.loaded_version.row_count if table.loaded_version else 0,
            skips_existing=SKIP_EXISTING in table.answers,
            may_repeat_by_chance=may_repeat_by_chance(table),
        )

    def with_mapping(
        self,
        mapping: TableMapping,
        implied_labels: Mapping[str, Sequence[str]],
        undeclared: Collection[str] = (),
    ) -> MappedTable:
        """Take a mapping that fits the graph type, and the labels that each label implies.

        ``undeclared`` are the properties that a closed schema would refuse.
        """
        other = MappedTable(self.table, mapping, append=self._append)
        other.added_labels = [label for label in mapping.labels if label not in self.mapping.labels]
        other._implied_labels = implied_labels
        other._undeclared = undeclared
        return other

    def with_table(self, table: Table) -> MappedTable:
        """Apply the same mapping to other rows, in a table with the same header."""
        other = copy(self)
        other.table, table.read_as = table, self.table.read_as
        return other

    def fallback_properties(self, reference: Reference) -> dict[str, str]:
        """The {property: column} in which a node keeps a foreign key that finds no node."""
        mapping = self.mapping
        taken = {mapping.column(name).name for name in self._own_columns}
        return {
            f"{name} of {reference.label}" if name in taken else name: name
            for name in reference.columns
            if not (mapping.column(name).name or reference.many)
        }

    def stored_fallbacks(self, reference: Reference) -> dict[str, str]:
        """The ``fallback_properties`` that the graph's schema allows."""
        fallbacks = self.fallback_properties(reference)
        return {key: name for key, name in fallbacks.items() if key not in self._undeclared}

    def nodes(self) -> Iterator[Batch]:
        mapping = self.mapping
        if mapping.ends:
            return
        for rows in self._rows():
            has_ids = mapping.key or mapping.references or self._nested_key
            keys = [self._own_keys(rows)] if has_ids else []
            names, kinds = rows.names(mapping.label_columns, mapping.labels, are_labels=True)
            batch = rows.batch(names, kinds, keys, rows.properties(self._own_columns))
            yield self._matched_nodes(batch)

    def _matched_nodes(self, batch: Batch) -> Batch:
        """Say by which properties the rows of a batch find their nodes."""
        table = self.table
        key = self.mapping.key_properties
        numbers = self.row_numbers()
        if key and table.is_matched_by_key and not (table.has_guessed_key and {*key} <= numbers):
            return self._matched(batch, key)
        paired_by: tuple[str, ...] | None = None
        if table.is_aside:  # it describes its file, so its row of today replaces that of yesterday
            paired_by = ()
        elif key and not {*key} <= numbers:
            paired_by = key
        elif ignored := numbers | self.new_properties(batch.properties):
            paired_by = tuple(name for name in batch.properties if name not in ignored) or None
        return replace(self._matched(batch, None), paired_by=paired_by)

    def new_properties(self, properties: Collection[str]) -> set[str]:
        """The properties that the table has gained since its last load, if it has lost none."""
        record = self.table.record if self.table.is_recognized else None
        if record is None or not {*record.properties} <= {*properties}:
            return set()
        return {*properties} - {*record.properties}

    def row_numbers(self) -> set[str]:
        """The properties that only count the rows. They change whenever a row above is removed."""
        header = self.table.header
        columns = [*self.table.row_numbers]
        if header and is_unnamed(header[0]) and self.mapping.column(header[0]).type == "long":
            columns.append(header[0])  # with a mapping file, no proposal has looked at the table
        return {self.mapping.column(name).name for name in columns} - {""}

    def implied_nodes(
        self, seen: dict[tuple[str, str], int], with_properties: bool
    ) -> Iterator[Batch]:
        """Yield the nodes that references with the option ``create`` add if they are missing.

        ``with_properties`` selects either the references that have properties, or those that have
        none. ``seen`` holds a hash of each node's properties, so that a conflicting row is
        reported.
        """
        for reference in (*self.mapping.ends, *self.mapping.references):
            if not reference.create or bool(reference.properties) != with_properties:
                continue
            for rows in self._rows(reference.columns, [reference]):
                values = dict(zip(reference.key, map(rows.vector, reference.columns), strict=True))
                keys = rows.keys_of(reference, "")
                values |= rows.properties(reference.properties)
                labels = [reference.label, *self._implied_labels.get(reference.label, ())]
                batch = rows.batch(*rows.names((), labels), [keys], values)
                skipped = rows.misfits(reference, keys, seen) if reference.properties else []
                yield replace(
                    batch, skipped=skipped, matching=Matching.FIRST, match_by=reference.key
                )

    def relationships(self) -> Iterator[Batch]:
        if self.mapping.ends:
            nullable = nullable_ends(self.table, self.mapping)
            yield from map(self._relationships, self._rows(nullable, self.mapping.ends))
        for reference in self.mapping.references:
            for rows in self._rows(reference.columns, [reference]):
                yield self._foreign_keys(rows, reference)
                if self.mapping.key and rows.others and not reference.many:
                    yield self._empty_foreign_keys(rows.others, reference)

    def _relationships(self, rows: _RowConverter) -> Batch:
        mapping = self.mapping
        start, end = mapping.ends
        keys = [
            rows.keys_of(start, "the relationship has no start"),
            rows.keys_of(end, "the relationship has no end"),
        ]
        columns = [mapping.type_column] if mapping.type_column else []
        types, kinds = rows.names(columns, [mapping.type] if mapping.type else [])
        for number, found in enumerate(types):
            if not found:
                for row in np.flatnonzero(kinds == number).tolist():
                    rows.refuse(row, "the relationship has no type")
        own = [name for name in mapping.key if name not in (*start.columns, *end.columns)]
        match_by = tuple(mapping.column(name).name for name in own) if mapping.key else None
        batch = rows.batch(types, kinds, keys, rows.properties(self._own_columns))
        return self._matched(batch, match_by)

    def _matched(self, batch: Batch, match_by: tuple[str, ...] | None) -> Batch:
        gained = tuple(sorted(self.new_properties(batch.properties))) if match_by is None else ()
        batch = replace(batch, matching=self._matching, match_by=match_by, new_properties=gained)
        numbers = tuple(sorted(self.row_numbers()))
        return replace(batch, retyped=self._retyped, table=self.batch_table, row_numbers=numbers)

    def _foreign_keys(self, rows: _RowConverter, reference: Reference) -> Batch:
        own = self._own_keys(rows)
        reported = {row.origin for row in rows.refused()}  # already reported as bad nodes
        batch = self._with_key_values(rows, reference, [own, rows.keys_of(reference, "")])
        skipped = [
            replace(r, is_reference=True) for r in rows.refused() if r.origin not in reported
        ]
        return replace(batch, skipped=skipped, matching=Matching.UPDATE)

    def _empty_foreign_keys(self, rows: _RowConverter, reference: Reference) -> Batch:
        batch = self._with_key_values(rows, reference, [self._own_keys(rows)] * 2)
        return replace(batch, skipped=(), matching=Matching.REMOVE)

    def _with_key_values(
        self, rows: _RowConverter, reference: Reference, keys: list[Keys]
    ) -> Batch:
        """Build a foreign key's batch. ``keys`` has the rows' own ids, then the referenced ids."""
        mapping = self.mapping
        own_end = int(reference.reverse)
        fallbacks = self.fallback_properties(reference)
        values = {key: rows.vector(name) for key, name in self.stored_fallbacks(reference).items()}
        batch = rows.batch(
            *rows.names((), [reference.type]), keys[::-1] if own_end else keys, values
        )
        single = (own_end, reference.label) if mapping.key and not reference.many else None
        batch = replace(batch, properties={}, key_values=batch.properties)
        drops_list = reference.many and not mapping.column(reference.columns[0]).name
        batch = replace(batch, drops_key_values=drops_list or len(values) < len(fallbacks))
        return replace(self._matched(batch, ()), retyped=(), single=single, own_end=own_end)

    def _own_keys(self, rows: _RowConverter) -> Keys:
        mapping = self.mapping
        label = "".join(mapping.labels[:1])
        properties = mapping.key_properties
        if not mapping.key and self._nested_key:
            space = key_space(None, label, [mapping.column(n).name for n in self._nested_key])
            return rows.keys(self._nested_key, space, label, (), "the row has no id")
        if not mapping.key:  # without a key, a row is identified by its file and line
            return Keys(f"the rows of {self.table.origin}", rows.places())
        space = key_space(mapping.space, label, properties or mapping.key)
        keys = rows.keys(mapping.key, space, label, properties, "the row has no id")
        return replace(keys, is_joined=mapping.joined)

    def _rows(
        self, filled: Sequence[str] = (), references: Sequence[Reference] = ()
    ) -> Iterator[_RowConverter]:
        """Yield the table's rows in blocks, skipping rows with a null in a ``filled`` column.

        A row is repeated for each member of its lists in ``references``.
        """
        mapping = self.mapping
        lists = [one.columns[0] for one in references if one.many]
        for name in lists:
            column = self.mapping.column(name)
            member = replace(column, type=column.type.removesuffix("[]"), escaped=False)
            mapping = replace(mapping, columns={**mapping.columns, name: member})
        blocks = without_footers(self.table) if mapping.skip_footer else self.table.blocks()
        if self.rows_max:
            blocks = (take_records(b, np.arange(len(b.lines)) < self.rows_max) for b in blocks)
        for block in joined_blocks(blocks):
            for name in lists:
                block = self._with_members(block, name)
            rows = _RowConverter(self.table, mapping, block)
            columns = [rows.cells(name) for name in filled]
            if any(None in cells for cells in columns):
                empty = np.logical_or.reduce(list(map(null_mask, columns)))
                rows = _RowConverter(self.table, mapping, take_records(block, ~empty))
                rows.others = _RowConverter(self.table, mapping, take_records(block, empty))
            yield rows

    def _with_members(self, block: TableBlock, name: str) -> TableBlock:
        """Replace each row by one for each distinct member of its list in a column."""
        column = self.mapping.column(name)
        place = self.table.header.index(name)
        # A row of relationships is reported if an empty list would make its properties vanish.
        empty = [None] if self.mapping.ends and self._own_columns else []
        lists = [_members(column, cell) or empty for cell in column.cleaned(block.columns[place])]
        rows = np.repeat(np.arange(len(lists)), list(map(len, lists)))
        columns = [taken(cells, rows) for cells in block.columns]
        columns[place] = list(chain.from_iterable(lists))
        return TableBlock(block.lines[rows], columns, block.broken, block.file)


def _members(column: ImportColumn, cell: Any) -> list[Any]:
    if isinstance(cell, str) and column.is_list:
        texts = split_list(cell, column.reading.array_delimiter, column.escaped)
        cell = list(filter(None, map(str.strip, texts)))
    members = cell if isinstance(cell, list) else [cell]
    return list({repr(member): member for member in members if member is not None}.values())


class _RowConverter:
    """Converts a block of a table to a batch, and leaves out rows that cannot be imported."""

    def __init__(self, table: Table, mapping: TableMapping, block: TableBlock) -> None:
        self._file = table.addresses.get(block.file, block.file) or table.origin
        self._mapping = mapping
        self._table = table
        self._block = block
        self._raw = dict(zip(table.header, block.columns, strict=True))
        self._cells: dict[str, Sequence[Any]] = {}
        self._vectors: dict[str, Vector] = {}
        self._wrong: dict[int, str] = {}
        # The rows of the same block that were filtered out for an empty reference column.
        self.others: _RowConverter | None = None

    def refuse(self, row: int, reason: str) -> None:
        """Leave a row out of the import. Only the first reason given for it is kept."""
        self._wrong.setdefault(row, reason)

    def refused(self) -> list[Skipped]:
        lines = self._block.lines
        wrong = sorted(self._wrong.items())
        return [Skipped(Origin(self._file, lines.item(row)), reason) for row, reason in wrong]

    def misfits(
        self, reference: Reference, keys: Keys, seen: dict[tuple[str, str], int]
    ) -> list[Skipped]:
        """Report rows whose properties for a referenced node conflict, or come without an id."""
        named = ", ".join(reference.properties)
        for row, cells in enumerate(zip(*map(self.cells, reference.properties), strict=True)):
            key = keys.text(row)
            hashed = hash(repr(cells))
            if row not in self._wrong and seen.setdefault((keys.space, key), hashed) != hashed:
                self.refuse(row, f"an earlier row has other values of {named} for the id {key!r}")
        found = self.refused()
        if others := self.others:
            for row, cells in enumerate(zip(*map(others.cells, reference.properties), strict=True)):
                if any(cell is not None for cell in cells):
                    others.refuse(
                        row,
                        f"the values of {named} have no id in this row to identify their node, "
                        "and are left out",
                    )
            found += others.refused()
        return [replace(row, is_reference=True) for row in found]

    def cells(self, name: str) -> Sequence[Any]:
        if name not in self._cells:
            self._cells[name] = self._mapping.column(name).cleaned(self._raw[name])
        return self._cells[name]

    def vector(self, name: str) -> Vector:
        if name not in self._vectors:
            column = self._mapping.column(name)
            vector, wrong = column.vector(self.cells(name), self._table.allows_nested)
            self._vectors[name] = vector
            for row, reason in wrong.items():
                short = reason if len(reason) < _SHOWN_CHARS else f"{reason[:_SHOWN_CHARS]}..."
                self.refuse(row, f"column {column.name or name!r}: {short}")
        return self._vectors[name]

    def properties(self, columns: Sequence[str]) -> dict[str, Vector]:
        names = ((self._mapping.column(name).name, name) for name in columns)
        return {stored: self.vector(name) for stored, name in names if stored}

    def places(self) -> list[str]:
        return [f"{self._file}:{line}" for line in self._block.lines.tolist()]

    def keys_of(self, reference: Reference, missing: str) -> Keys:
        space = key_space(reference.space, reference.label, reference.key)
        keys = self.keys(reference.columns, space, reference.label, reference.key, missing)
        return replace(keys, is_joined=reference.joined)

    def keys(
        self, names: Sequence[str], space: str, label: str, key: tuple[str, ...], missing: str
    ) -> Keys:
        """Read the rows' ids from columns.

        Rows without one are refused with the reason ``missing``.
        """
        types = tuple(self._mapping.column(name).type for name in names)
        identity = NodeIdentity(label, key, types) if key else None
        may_be_integers = len(names) == 1 and types[0] != "string"
        if may_be_integers and (integers := self.vector(names[0])).kind is Kind.INT:
            for row in np.flatnonzero(integers.null_mask()).tolist():
                self.refuse(row, missing)
            return Keys(space, integers.data, identity)
        found = composite_ids([self._id_texts(name) for name in names])
        for row in np.flatnonzero(found.nulls).tolist():
            self.refuse(row, missing)
        return Keys(space, found, identity)

    def _id_texts(self, name: str) -> TextCells:
        column = self._mapping.column(name)
        texts = TextCells.of(self.cells(name)) if column.type in ("string", NATIVE) else None
        if texts is None:
            values = self.vector(name).to_list()
            texts = TextCells.picked([None if one is None else id_text(one) for one in values])
        # Spaces around an id are padding in text files, and data elsewhere. ``cells`` has trimmed
        # other columns already, except within quotes.
        return texts.stripped() if self._table.is_text and not column.trimmed else texts

    def names(
        self, columns: Sequence[str], given: Sequence[str], *, are_labels: bool = False
    ) -> tuple[list[list[str]], IntArray]:
        """Return the rows' distinct label sets (or types), and each row's index into that list."""
        count = len(self._block.lines)
        if not columns:
            return [list(given)], np.zeros(count, np.int64)
        # Of a single column of texts, only the distinct cells are looked at.
        own = [self.cells(name) for name in columns]
        places = np.arange(count)
        if len(own) == 1 and isinstance(own[0], TextCells):
            own[0], places = own[0].distinct()
        rows: Iterable[Any] = zip(*(map(_hashable, cells) for cells in own), strict=True)
        numbers: dict[tuple[Any, ...], int] = {}
        numbered = (numbers.setdefault(row, len(numbers)) for row in rows)
        kinds = np.fromiter(numbered, np.int64)[places]
        found = []
        for cells in numbers:
            names = [*given] if are_labels else []
            for name, cell in zip(columns, cells, strict=True):
                names += _names(self._mapping.column(name), cell, are_labels)
            found.append(list(dict.fromkeys(names or given)))
        return found, kinds

    def batch(
        self,
        names: list[list[str]],
        kinds: IntArray,
        keys: Sequence[Keys],
        properties: dict[str, Vector],
    ) -> Batch:
        """Build the batch of all rows that were not refused."""
        lines = self._block.lines
        skipped = [Skipped(Origin(self._file, line), why) for line, why in self._block.broken]
        skipped += self.refused()
        batch = Batch(self._file, lines, names, kinds, properties, keys, skipped=skipped)
        return batch.without(self._wrong) if self._wrong else batch


def _hashable(cell: Any) -> Any:
    return tuple(cell) if isinstance(cell, list) else cell


def _names(column: ImportColumn, cell: Any, several: bool) -> list[str]:
    if cell is None:
        return []
    if not isinstance(cell, tuple):
        cell = unguarded(str(cell)) if column.escaped else str(cell)
        delimiter = column.reading.array_delimiter
        cell = split_list(cell, delimiter, column.escaped) if several else [cell]
    return [name for name in (cell if column.exact else map(str.strip, cell)) if name]
