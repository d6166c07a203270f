"""Saves a mapping again without losing the user's edits.

The saved entries stay as they are. The new proposal contributes only the tables and columns that
the source has gained, and whatever the command's flags state.
"""

from collections.abc import Collection, Sequence
from copy import deepcopy
from dataclasses import fields
from typing import Final

from msgspec.structs import replace

from rayft.transfer.mapping.mapping_entries import (
    ColumnEntry,
    ReferenceEntry,
    TableEntry,
)
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.mapping.options import MappingOptions, NamedTable, column_in
from rayft.transfer.mapping.targets import ANY_LABEL

# The fields that say what a table's rows are.
_SHAPE: Final = [f.name for f in fields(TableMapping) if f.name not in ("columns", "skip_footer")]
# Maps each flag for reading cells to the field of a column that it sets.
_CONVENTIONS: Final = {
    "decimal": "decimal",
    "dates": "dates",
    "null": "nulls",
    "array_delimiter": "array_delimiter",
    "trim_strings": "trim_members",
}


def with_saved_names(entry: TableEntry, pairs: Sequence[tuple[TableEntry, TableEntry]]) -> None:
    """Point a proposed entry's references at the labels and keys of the saved entries.

    ``pairs`` has the (saved, proposed) entries of the tables that the file lists already.
    """
    for reference in entry.all_references:
        for saved, proposed in pairs:
            if saved.labels and proposed.labels[:1] == (reference.label,):
                renamed = {proposed.property_of(n): saved.property_of(n) for n in saved.columns}
                reference.label = saved.labels[0]
                reference.key = tuple(renamed.get(name) or name for name in reference.key)
                break


def without_references_to(entry: TableEntry, labels: Collection[str]) -> None:
    """Store a proposed entry's foreign keys as properties if their nodes are not imported."""
    dropped = [one for one in entry.references if one.label in labels]
    entry.references = tuple(one for one in entry.references if one not in dropped)
    for name in (name for one in dropped for name in one.columns if not entry.property_of(name)):
        entry.columns[name] = replace(_as_map(entry.columns[name]), property=None)


def updated_entry(
    saved: TableEntry, proposed: TableEntry, named: NamedTable, options: MappingOptions
) -> tuple[TableEntry, list[str]]:
    """Update a saved entry from its table's proposal. Returns the entry, and notes on changes."""
    table = named.table

    def flagged(*texts: str) -> set[str]:
        names = (name for text in texts for name in text.partition("=")[0].split(","))
        return {column_in(table, name) for name in names} - {""}

    entry = replace(deepcopy(saved), files=proposed.files)
    added = [name for name in proposed.columns if name not in saved.columns]
    added = [name for name in added if name not in saved.used_columns]
    gone = [name for name in saved.columns if name not in proposed.columns]
    # An ignored column stays listed, so that it is still ignored if it comes back.
    gone = [name for name in gone if not saved.ignores(name)]
    notes = [f"the column {name!r} is new, and was added to the mapping" for name in added]
    notes += [f"the column {name!r} is gone, and was removed from the mapping" for name in gone]
    # ``linked`` has the columns whose references the flags state. ``taken`` has the columns for
    # which the proposed entry replaces the saved one.
    linked = flagged(*options.reference, *options.extract)
    linked |= {n for r in proposed.references if linked & {*r.columns} for n in r.properties}
    taken = {*added, *linked, *flagged(*options.column, *options.keep_column)}
    if "*" in options.keep_column:
        taken |= {name for one in saved.all_references for name in one.columns}
    is_stated = named.kind or options.kind_of(table) or flagged(*options.start, *options.end)
    changes_kind = is_stated and bool(saved.start) != bool(proposed.start)
    if (
        changes_kind
        or {*gone} & _identifying(saved)
        or _moves_ends(saved, proposed, options, linked)
    ):
        entry = replace(entry, **{field: getattr(proposed, field) for field in _SHAPE})
        taken |= saved.used_columns | proposed.used_columns
        notes.append("its entry in the mapping has the proposed names and keys again")
    elif not saved.start:
        entry.references = _references(entry, proposed, {*added, *linked}, {*gone, *linked})
    if named.names and bool(entry.start) == bool(proposed.start):
        entry.labels = proposed.labels
        entry.type = proposed.type
    if flagged(*options.id) or f"{table.name}.none".lower() in map(str.lower, options.id):
        entry.key = proposed.key
        taken.update(name for name in proposed.key if not saved.property_of(name))
    if entry.start and proposed.start and (typing := flagged(*options.type_column)):
        entry.type = proposed.type
        entry.type_column = proposed.type_column
        taken |= typing
    # A flag may have made the rows the target of a reference.
    is_pooled = (proposed.space or "").startswith(f"{ANY_LABEL}.")
    if is_pooled and not entry.start and entry.key in ((), proposed.key) and entry.space is None:
        entry.key = proposed.key
        entry.space = proposed.space
    if options.create_nodes:
        for reference in entry.all_references:
            reference.create = bool(reference.label)
    columns = {name: one for name, one in entry.columns.items() if name not in gone}
    entry.columns = columns | {n: one for n, one in proposed.columns.items() if n in taken}
    # A new foreign key of rows that stay relationships can only be a property.
    for name in {*added} & proposed.used_columns - entry.used_columns:
        entry.columns[name] = replace(_as_map(proposed.columns[name]), property=None)
    return _with_stated_conventions(entry, proposed, options.for_table(table)), notes


def _identifying(entry: TableEntry) -> set[str]:
    """The columns without which an entry cannot be used at all."""
    ends = (name for end in (entry.start, entry.end) if end for name in end.columns)
    return {*entry.key, *ends, *entry.label_columns, entry.type_column}


def _moves_ends(
    saved: TableEntry, proposed: TableEntry, options: MappingOptions, linked: Collection[str]
) -> bool:
    """Whether flags give a table of relationships other ends than the saved ones."""
    if not (saved.start and proposed.start and (options.start or options.end or linked)):
        return False
    ends = [sorted((r.columns, r.label) for r in one.all_references) for one in (saved, proposed)]
    return ends[0] != ends[1]


def _references(
    saved: TableEntry, proposed: TableEntry, wanted: set[str], unwanted: set[str]
) -> tuple[ReferenceEntry, ...]:
    """Keep the saved references without ``unwanted`` columns, and add those with ``wanted``."""
    new = [one for one in proposed.references if wanted & {*one.columns}]
    new = [one for one in new if not any(map(saved.ignores, {*one.columns} - wanted))]
    stated = [(one.columns, one.label) for one in new]
    kept = [
        one
        for one in saved.references
        if (one.columns, one.label) in stated or not unwanted & {*one.columns, *one.properties}
    ]
    known = [(one.columns, one.label) for one in kept]
    return (*kept, *(one for one in new if (one.columns, one.label) not in known))


def _with_stated_conventions(
    entry: TableEntry, proposed: TableEntry, options: MappingOptions
) -> TableEntry:
    """Apply the flags that say how files and their cells are read."""
    for field in ("delimiter", "dialect", "decimal", "dates"):
        if getattr(options, field) or not getattr(entry, field):
            setattr(entry, field, getattr(proposed, field))
    defaults = MappingOptions()
    stated = [
        f for flag, f in _CONVENTIONS.items() if getattr(options, flag) != getattr(defaults, flag)
    ]
    stated += ["force_null"] if options.null else []
    if stated:
        for name, column in entry.columns.items():
            if name in proposed.columns and not entry.ignores(name):
                new = _as_map(proposed.columns[name])
                entry.columns[name] = replace(
                    _as_map(column), **{f: getattr(new, f) for f in stated}
                )
    return entry


def _as_map(column: str | ColumnEntry) -> ColumnEntry:
    return ColumnEntry(column) if isinstance(column, str) else column
