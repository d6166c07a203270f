"""Carries the decisions of a subscriber's previous mapping over to its next one.

A fresh import guesses labels, keys, foreign keys and types from the catalog and the rows. If a
subscriber guessed anew at each refresh, the graph could change shape without a migration. So the
planner first gives each table a *precedent*: the earlier decisions, which the proposal then keeps
(``set_precedents``). The ``with_*`` functions restore earlier names and types in a mapping.
``applied_table`` records the outcome for the next plan.

These functions change nothing but the relations and mappings that they are given.

For example, the first import guesses from the rows that ``code`` is the key of a table without a
primary key. Later rows might suggest another column, but the precedent keeps ``code``. A
``Relation`` is a table in today's catalog, ``old`` is its record from the previous plan, and
``Lineage`` pairs the two. A *flag* is an option that the user has given, and the *graph type* is
the graph's declared schema.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from rayft.transfer.follow.applied import AppliedColumn, AppliedReference, AppliedTable
from rayft.transfer.follow.followed_table import sql_table
from rayft.transfer.follow.graph_names import GraphNames
from rayft.transfer.follow.lineage import Lineage
from rayft.transfer.mapping.declarations import declared_column
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import Reference, TableMapping
from rayft.transfer.mapping.options import (
    NODES,
    RELATIONSHIPS,
    MappingOptions,
    column_among,
)
from rayft.transfer.sources.catalog import Precedent, Relation
from rayft.transfer.sources.cells import DECIMAL, OTHER
from rayft.transfer.sources.sql_tables import SqlTable
from rayft.transfer.tables.csv_columns import GEOMETRY, NATIVE
from rayft.transfer.tables.table import ForeignKey

_WHOLE_DECIMAL: Final = "whole decimal"
# The types that a saved mapping has for a source type, besides ``NATIVE`` and that type itself.
_PROPOSED_TYPES: Final = {
    DECIMAL: ("double", "long"),
    f"{DECIMAL}[]": ("double[]",),
    _WHOLE_DECIMAL: ("long",),
    GEOMETRY: ("point",),
    OTHER: ("string",),
}


def _flag_values_by_column(relation: Relation, texts: Sequence[str]) -> dict[str, str]:
    """Map the columns of a table that flags name to the flags' values."""
    pairs = (text.partition("=") for text in texts)
    named = ((name, value) for names, _, value in pairs for name in names.split(","))
    found = {column_among(relation.name, relation.column_names, n): value for n, value in named}
    return {column: value for column, value in found.items() if column}


def shape_of(relation: Relation, options: MappingOptions) -> str:
    """Return a digest of what decides a table's kind and key, apart from names and rows."""
    numbers = dict(zip(relation.column_names, relation.column_numbers, strict=True))
    keys = [relation.primary_key, *relation.unique_keys, relation.referred_columns]
    keys += [key.columns for key in relation.foreign_keys]
    flags = options.id, options.start, options.end, options.reference, options.extract
    keys += [tuple(_flag_values_by_column(relation, texts)) for texts in flags]
    # The flags that name this table alone: ``TABLE.none`` for no key, and ``TABLE=KIND``.
    named = (
        text.lower().removeprefix(relation.name.lower()) for text in (*options.id, *options.kind)
    )
    parts = (
        relation.column_numbers,
        sorted(sorted(numbers[name] for name in key) for key in keys),
        len(relation.primary_key),
        [text for text in named if text == ".none" or text.startswith("=")],
    )
    return hashlib.sha256(str(parts).encode()).hexdigest()[:12]


def set_precedents(
    lineage: Lineage, chosen: Sequence[Relation], names: GraphNames, options: MappingOptions
) -> None:
    """Give the relations of a catalog their names in the graph, and their precedents.

    A renamed table gets a new name, unless the graph type, a privilege or a flag has the old one.
    """
    # ``written`` has the labels that the subscriber filled itself, ``fixed`` the names that must
    # not change, and ``taken`` the labels of the graph's other data.
    written = {label for old in lineage.earlier.tables for label in old.labels}
    targets = (
        text.partition("=")[2] for text in (*options.reference, *options.start, *options.end)
    )
    fixed = names.declared | {target.partition(".")[0] for target in targets}
    taken = frozenset(names.labels - written)
    is_chosen = set(chosen)
    present = {one.qualified_name for one in chosen}
    for relation in lineage.catalog:
        old = next(iter(lineage.predecessors(relation)), None)
        if old and old.scope.name:  # the table was mapped before
            keeps_name = old.name == relation.name or old.scope.name in fixed
            if relation not in is_chosen:  # it leaves its label to a table that has taken its place
                keeps_name = old.qualified_name not in present
            relation.label = old.scope.name if keeps_name and old.labels else ""
            relation.relationship_type = old.type if keeps_name else ""
            relation.precedent = _precedent(lineage, old, relation, options, taken)
        else:  # the table is new, or was skipped
            is_own = relation.is_recorded or relation not in is_chosen or relation.label in fixed
            relation.label = relation.label if is_own and relation.label not in written else ""
            relation.relationship_type = ""
            relation.precedent = Precedent(taken)


def _precedent(
    lineage: Lineage,
    old: AppliedTable,
    relation: Relation,
    options: MappingOptions,
    taken: frozenset[str],
) -> Precedent:
    """Express a table's earlier guesses in today's names of tables and columns.

    Guessed foreign keys are kept while their columns exist. The kind (nodes or relationships) and
    the key are kept only while the table's ``shape_of`` is the same.
    """
    columns = lineage.columns(old)
    for column in old.columns:
        if name := columns.get(column.name):
            if column.is_kept:
                relation.kept_columns.add(name)
            relation.former_types[name] = column.former_type
    by_label = {one.labels[0]: one for one in lineage.earlier.tables if one.labels}
    foreign_keys = []
    references = []
    for one in (r for r in old.references if r.is_guessed and columns.keys() >= {*r.columns}):
        referring_columns = tuple(columns[name] for name in one.columns)
        # The reference leads to nodes that no followed table fills, or else to another table's
        # rows.
        if (target := by_label.get(one.label)) is None:
            references.append(
                Reference(referring_columns, one.label, one.key, type=one.type, create=one.create)
            )
        elif successor := lineage.successor(target):
            target_columns = lineage.columns(target)
            by_property = {c.property: target_columns.get(c.name, "") for c in target.columns}
            if all(key := tuple(by_property.get(name, "") for name in one.key)):
                foreign_keys.append(
                    ForeignKey(referring_columns, successor.name, key, is_enforced=False)
                )
    precedent = Precedent(taken, foreign_keys=tuple(foreign_keys), references=tuple(references))
    if old.shape != shape_of(relation, options):
        return precedent
    key = tuple(columns.get(name, "") for name in old.key)
    return replace(precedent, kind=RELATIONSHIPS if old.type else NODES, key=key)


def _earlier_columns(lineage: Lineage, table: SqlTable) -> Iterator[tuple[str, AppliedColumn]]:
    """Yield the columns of a table that have a predecessor, each with it."""
    for old in lineage.predecessors(table.relation)[:1]:
        names = lineage.columns(old)
        yield from ((names[c.name], c) for c in old.columns if names.get(c.name) in table.header)


def with_declared_names(
    lineage: Lineage, tables: Sequence[tuple[SqlTable, TableMapping]], names: GraphNames
) -> list[tuple[SqlTable, TableMapping]]:
    """Let proposed mappings keep the properties and types that a graph type or privilege has."""
    result = []
    renamed = {}
    for table, mapping in tables:
        owner = mapping.type or "".join(mapping.labels[:1])
        columns = dict(mapping.columns)
        for name, old_property in _kept_properties(lineage, table, mapping, names).items():
            columns[name] = replace(mapping.column(name), name=old_property)
            renamed[owner, name] = old_property
        types = {
            tuple(map(lineage.columns(old).get, one.columns)): one.type
            for old in lineage.predecessors(table.relation)
            for one in old.references
            if one.type in names.declared
        }
        references = tuple(
            replace(r, type=types.get(r.columns, r.type)) for r in mapping.references
        )
        result.append((table, replace(mapping, columns=columns, references=references)))
    return with_renamed_keys(result, renamed)


def _kept_properties(
    lineage: Lineage, table: SqlTable, mapping: TableMapping, names: GraphNames
) -> dict[str, str]:
    """Map columns to the earlier properties that they must keep, because those are declared.

    For example, ``mail`` is renamed to ``email`` while a constraint names the property ``mail``.
    The result is then ``{"email": "mail"}``, unless a new column ``mail`` takes that property.
    """
    referring = {name for one in mapping.references for name in one.columns}
    earlier = {
        name: old.property
        for name, old in _earlier_columns(lineage, table)
        for proposed in [mapping.column(name).name]
        if old.property and (proposed == name or (not proposed and name in referring))
    }
    owners = [old.scope.name for old in lineage.predecessors(table.relation)[:1]]
    # For each property, the column that the proposed mapping stores in it.
    takers = {mapping.column(name).name: name for name in table.header}
    kept: dict[str, str] = {}
    for name, old_property in earlier.items():
        if (owners[0], old_property) in names.declared_properties:
            # A column that would take the property keeps its own, as when two exchange names.
            chain: dict[str, str] = {}
            taker: str | None = name
            while taker in earlier and taker not in chain:
                chain[taker] = earlier[taker]
                taker = takers.get(earlier[taker])
            if taker is None or taker in chain:
                kept |= chain
    return kept


def with_renamed_keys(
    tables: Sequence[tuple[SqlTable, TableMapping]], renamed: Mapping[tuple[str, str], str]
) -> list[tuple[SqlTable, TableMapping]]:
    """Let references find their nodes. ``renamed`` maps a label and a property to a new name."""

    def rekeyed(one: Reference) -> Reference:
        return replace(one, key=tuple(renamed.get((one.label, name), name) for name in one.key))

    rekeyed_tables = []
    for table, mapping in tables:
        start, end = (one and rekeyed(one) for one in (mapping.start, mapping.end))
        references = tuple(map(rekeyed, mapping.references))
        rekeyed_tables.append(
            (table, replace(mapping, start=start, end=end, references=references))
        )
    return rekeyed_tables


def _source_types(table: SqlTable) -> dict[str, str]:
    """Map each selected column to the name of its source type, with ``[]`` for an array."""
    kinds = ((column.name, column.type) for column in table.selected)
    return {
        n: (_WHOLE_DECIMAL if kind.is_whole else kind.name) + "[]" * kind.is_array
        for n, kind in kinds
    }


def _saved_types(
    lineage: Lineage, table: SqlTable, saved: TableMapping
) -> dict[str, tuple[str, str]]:
    """Map each column to its type in the file, and the source type for which that was written."""
    types = {name: (saved.column(name).type, kind) for name, kind in _source_types(table).items()}
    for name, old in _earlier_columns(lineage, table):
        if old.saved and old.saved[0] == types[name][0]:
            types[name] = old.saved
    return types


def with_source_types(
    lineage: Lineage, table: SqlTable, saved: TableMapping, notes: list[str]
) -> TableMapping:
    """Let a file's column follow a new type of the source, unless its type was edited."""
    columns = dict(saved.columns)
    source_types = _source_types(table)
    for name, (kind, written_for) in _saved_types(lineage, table, saved).items():
        if written_for == source_types[name] or kind == NATIVE:
            continue
        is_edited = kind not in (written_for, *_PROPOSED_TYPES.get(written_for, ()))
        if not is_edited:
            columns[name] = declared_column(table, name, saved.column(name))
        notes.append(
            f"{table.origin}: the type of {name!r} has changed in the source. "
            + (f"It keeps the edited type {kind}" if is_edited else f"It is no longer {kind}")
        )
    return replace(saved, columns=columns)


def with_earlier_types(lineage: Lineage, table: SqlTable, mapping: TableMapping) -> TableMapping:
    """For a proposal without rows, restore the types of decimals, which the rows have decided."""
    columns = dict(mapping.columns)
    source_types = _source_types(table)
    for name, old in _earlier_columns(lineage, table):
        is_decimal = old.source_type == source_types[name] and old.source_type in (
            DECIMAL,
            _WHOLE_DECIMAL,
        )
        if is_decimal and not mapping.column(name).declared:
            columns[name] = replace(mapping.column(name), type=old.type)
    return replace(mapping, columns=columns)


def skipped_table(relation: Relation) -> AppliedTable:
    """Record a table that is not mapped, so that its renames can still be traced."""
    pairs = zip(relation.column_names, relation.column_numbers, strict=True)
    columns = tuple(AppliedColumn(name, number) for name, number in pairs)
    return AppliedTable(relation.oid, relation.name, relation.qualified_name, columns)


def applied_table(
    lineage: Lineage,
    mapped: MappedTable,
    unfitted: TableMapping,
    saved: TableMapping | None,
    options: MappingOptions,
) -> AppliedTable:
    """Record a table's mapping as an ``AppliedTable``.

    ``unfitted`` is the mapping before it was adapted to the graph type, and ``saved`` is the one in
    the mapping file, if any.
    """
    table = sql_table(mapped)
    mapping = mapped.mapping
    relation = table.relation
    source_types = _source_types(table)
    saved_types = _saved_types(lineage, table, saved) if saved else {}
    references = (*mapping.ends, *mapping.references)
    owners = {name: one.label for one in references for name in one.properties}
    fallbacks = [pair for r in mapping.references for pair in mapped.fallback_properties(r).items()]
    columns = []
    for name, number in zip(relation.column_names, relation.column_numbers, strict=True):
        if name not in source_types:
            columns.append(AppliedColumn(name, number))
            continue
        columns.append(
            AppliedColumn(
                name,
                number,
                source_types[name],
                mapping.column(name).name,
                unfitted.column(name).type,
                owners.get(name, ""),
                tuple(dict.fromkeys(key for key, column in fallbacks if column == name)),
                saved_types.get(name),
                name in relation.kept_columns,
                relation.former_types.get(name, ""),
            )
        )
    # A reference counts as guessed unless a foreign key, a flag or the file states it.
    stated = {name for key in relation.foreign_keys for name in key.columns}
    targets = _flag_values_by_column(relation, (*options.start, *options.end, *options.reference))
    stated.update(_flag_values_by_column(relation, options.extract), filter(targets.get, targets))
    links = []
    for r in references:
        is_guessed = not (saved or stated & {*r.columns})
        links.append(
            AppliedReference(r.columns, r.label, r.key, r.type, r.reverse, r.create, is_guessed)
        )
    return AppliedTable(
        relation.oid,
        relation.name,
        relation.qualified_name,
        tuple(columns),
        labels=mapping.labels,
        type=mapping.type,
        key=mapping.key,
        references=tuple(links),
    )
