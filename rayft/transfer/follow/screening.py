"""Finds the source rows that the graph cannot store, and turns them into dead letters.

A row is refused if it is too large, if a value does not fit its mapped type, or if its key is null.
Both the refresh and the stream pass their rows through a table's ``RowScreen``. When a later change
makes such a row fit, the screen removes its dead letter and lets the row pass.

While a row is a dead letter, its node or relationship stays as it was.

A *dead letter* is a row that the subscriber reports instead of applying it. It is kept under the
row's *name*, the texts of its identifying columns (``row_names.py``). ``refusals`` checks a table's
rows, and ``screen_changes`` updates the dead letters for a batch of changes. For example, an update
sets a ``numeric`` to a value that no Float equals. The row becomes a dead letter, and its node
keeps the old value until another update makes the row fit.
"""

from collections.abc import Iterator, Sequence
from decimal import Decimal

from rayft.graph.storage.base.value_codec import encode_value
from rayft.transfer.follow.dead_letters import DeadLetters, Entry, Place, Refusal
from rayft.transfer.follow.errors import RefreshNeeded
from rayft.transfer.follow.followed_table import ChangedRows, SelectedChange, sql_table
from rayft.transfer.follow.row_names import RowName, RowNames
from rayft.transfer.follow.source_tables import Member
from rayft.transfer.importer import ROW_BYTES_MAX
from rayft.transfer.mapping.mapped_table import MappedTable, nullable_ends
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.refresh.difference import Violation
from rayft.transfer.sources.cells import DECIMAL, SourceType
from rayft.transfer.sources.sql_tables import SqlTable
from rayft.transfer.tables.csv_columns import NATIVE, ImportColumn
from rayft.transfer.tables.table import Table


def refusal_for(violation: Violation, mapping: TableMapping) -> Refusal:
    """Describe a broken constraint as a ``Refusal``, with its column if there is just one."""
    constraint = violation.constraint
    columns = [
        name for name, one in mapping.columns.items() if (one.name,) == constraint.properties
    ]
    what = "is not unique" if violation.is_duplicate else "is missing or has another type"
    reason = f"{', '.join(constraint.properties)} {what}, against the constraint {constraint.name}"
    return Refusal(reason, "".join(columns[:1]), violation if violation.is_duplicate else None)


def _always_fits(column: ImportColumn, source: SourceType) -> bool:
    """Whether every value of the source's type converts to the column's mapped type."""
    if column.type == NATIVE or (column.type, source.name) == ("double", DECIMAL):
        return type(column) is ImportColumn  # a graph type's subclass is stricter
    is_plain = source.name in ("boolean", "double", "long", "string") and not source.is_array
    return is_plain and column.type == source.name


class RowScreen:
    """Checks the rows of one mapped table."""

    def __init__(self, mapped: MappedTable, members: Sequence[Member]) -> None:
        table = sql_table(mapped)
        mapping = mapped.mapping
        self.names = RowNames(mapped, members)
        self._mapping = mapping
        references = (*mapping.ends, *mapping.references)
        used = {*mapping.key, *(name for one in references for name in one.columns)}
        self._used_columns = {
            name for name in table.header if name in used or mapping.column(name).name
        }
        types = {one.name: one.type for one in table.selected if one.name in self._used_columns}
        # The columns whose values may fail to convert, and must be checked one by one.
        self._checked_columns = [
            n for n, kind in types.items() if not _always_fits(mapping.column(n), kind)
        ]
        self._array_columns = {name for name, kind in types.items() if kind.is_array}
        ends = [] if table.may_lack_ends else nullable_ends(table, mapping)
        # The columns of the key, or of a relationship's ends, that must be checked for nulls.
        self._nullable_key = ends if mapping.ends else table.nullable_columns & {*mapping.key}

    def refusals(self, table: Table) -> dict[int, Refusal]:
        """Find the rows with a value that is too large or does not fit, by their lines."""
        assert isinstance(table, SqlTable)
        by_line = {}
        for line, sizes in self._large_values(table).items():
            if sum(sizes.values()) > ROW_BYTES_MAX:
                name = max(sizes, key=sizes.__getitem__)
                reason = f"{name} has {sizes[name]:,} bytes, and a row may have {ROW_BYTES_MAX:,}"
                by_line[line] = Refusal(reason, name)
        if table.exact_decimals:
            for block in table.blocks():
                for name in table.exact_decimals:
                    refusal = Refusal(f"a Float would round the value of {name}", name)
                    cells = block.columns[table.header.index(name)]
                    for row in (n for n, cell in enumerate(cells) if type(cell) is Decimal):
                        by_line.setdefault(block.lines.item(row), refusal)
        for line, refusal in self._misfits(table):
            by_line.setdefault(line, refusal)
        return by_line

    def _large_values(self, table: SqlTable) -> dict[int, dict[str, int]]:
        """Return the sizes of the large values, by line and column.

        A list is measured in its encoded form, which can be larger than its text.
        """
        sizes_by_line = {
            line: {name: size for name, size in cells.items() if name in self._used_columns}
            for line, cells in table.large_cells.items()
        }
        lists = [
            line
            for line, sizes in sizes_by_line.items()
            if not self._array_columns.isdisjoint(sizes)
        ]
        if not lists:
            return sizes_by_line
        for block in table.with_lines(lists).blocks():
            for row, line in enumerate(block.lines.tolist()):
                for name in self._array_columns.intersection(sizes_by_line[line]):
                    value = block.columns[table.header.index(name)][row]
                    sizes_by_line[line][name] = len(encode_value(value))
        return sizes_by_line

    def _misfits(self, table: Table) -> Iterator[tuple[int, Refusal]]:
        """Yield (line, refusal) for each value that does not convert, and for each null key."""
        has_ends = bool(self._mapping.ends)  # a null end removes the row's relationship
        if not (self._checked_columns or self._nullable_key):
            return
        for block in table.blocks():
            for name in dict.fromkeys([*self._checked_columns, *self._nullable_key]):
                column = self._mapping.column(name)
                cells = column.cleaned(block.columns[table.header.index(name)])
                vector, errors = column.vector(cells, table.allows_nested)
                refusal = Refusal(f"the value of {name} does not fit the type {column.type}", name)
                yield from ((block.lines.item(row), refusal) for row in sorted(errors))
                if name in self._nullable_key:
                    refusal = Refusal(f"its key {name} is null", name, is_written=has_ends)
                    for line in block.lines[vector.null_mask()].tolist():
                        yield line, refusal

    def refused_changes(self, rows: ChangedRows) -> dict[int, Refusal]:
        """Find the changes whose new row is refused, by their numbers."""
        found = self.refusals(rows.new.table)
        return {rows.new_changes.item(line - 1): refusal for line, refusal in found.items()}

    def screen_changes(
        self, rows: ChangedRows, refused: dict[int, Refusal], dead_letters: DeadLetters
    ) -> ChangedRows:
        """Update the dead letters for some changes, and return the changes to apply.

        Raises ``RefreshNeeded``.
        """
        names = self.names
        if not (refused or dead_letters.has_any(names)):
            return rows
        # Map the number of each change to the name of its old row, and to that of its new row.
        old_names, new_names = (
            {
                numbers.item(line - 1): name
                for line, name in names.of_table(table_rows.table).items()
            }
            for table_rows, numbers in ((rows.old, rows.old_changes), (rows.new, rows.new_changes))
        )
        for name in (*old_names.values(), *new_names.values()):
            entries = dead_letters.at(Place(names, name))
            # The entry may be that of another row with this key.
            is_unclear = names.has_key and rows.table.may_repeat_keys and None not in name
            if any(is_unclear or (isinstance(e, Refusal) and e.needs_refresh) for e in entries):
                raise RefreshNeeded(f"{names.shown(name)} is a dead letter, and has changed")
        # Remove the old rows' dead letters. A row that is still bad gets a new one below.
        old_entries = {
            number: dead_letters.take(Place(names, name), only_one=self._may_repeat(name))
            for number, name in old_names.items()
        }
        changes = list(rows.changes)
        for number, change in enumerate(changes):
            entries = old_entries.get(number, ())
            # If the old row was never applied, the graph may have no entity for it.
            left_out = [one for one in entries if not (isinstance(one, Refusal) and one.is_written)]
            refusal = refused.get(number)
            if left_out:
                refusal = refusal or self._lasting_refusal(rows, change, left_out)
                change = self._with_identifying_columns(rows, change, old_names[number], left_out)
            if refusal:
                dead_letters.add(Place(names, new_names[number]), refusal)
            if refusal and not refusal.is_written:
                # Do not write the new row. If the row's name is unchanged, its entity stays as it
                # is. Otherwise the change becomes a deletion of the old row.
                entity_stays = old_names.get(number) == new_names[number] and not names.is_whole_row
                change = SelectedChange(None if entity_stays else change.old, None)
            changes[number] = change
        return rows if changes == rows.changes else rows.table.converted(changes)

    def _may_repeat(self, name: RowName) -> bool:
        """Whether several rows of the table may have this name."""
        return self.names.is_whole_row or None in name

    def _lasting_refusal(
        self, rows: ChangedRows, change: SelectedChange, entries: Sequence[Entry]
    ) -> Refusal | None:
        """Return a row's earlier refusal, if an update has left the bad value unchanged."""
        if change.new is None or not change.unsent:
            return None
        for one in entries:
            if isinstance(one, Refusal) and one.column in change.unsent:
                return one
        raise rows.table.lacks_value(min(change.unsent))

    def _with_identifying_columns(
        self, rows: ChangedRows, change: SelectedChange, name: RowName, entries: Sequence[Entry]
    ) -> SelectedChange:
        """Reduce a dead letter's old row to the columns that find its entity, if any."""
        columns = self.names.columns
        has_bad_name = any(isinstance(one, Refusal) and one.column in columns for one in entries)
        if self._may_repeat(name) or has_bad_name or change.old is None:
            return change._replace(old=None)
        cells = zip(rows.old.table.header, change.old, strict=True)
        old = tuple(cell if column in columns else None for column, cell in cells)
        return change._replace(old=old, is_retry=True)
