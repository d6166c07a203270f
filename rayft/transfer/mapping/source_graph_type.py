"""Derives a graph type from the mappings of SQL tables, and from what their catalog declares.

Unlike a graph type that is inferred from today's data, it allows each row that the source allows:
it has the empty tables and columns, and only a column with NOT NULL is required.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from types import NoneType
from typing import Final, NamedTuple

from rayft.client.job_handle import JobHandle
from rayft.graph.library.graph_types.commands import dependent_constraint
from rayft.graph.library.graph_types.specification import specification
from rayft.graph.storage.schema import (
    DECLARED,
    EXISTS,
    IMPLIED,
    KEY,
    NODE,
    RELATIONSHIP,
    SOURCE,
    TARGET,
    TYPE,
    UNIQUE,
    ConstraintInfo,
)
from rayft.transfer.constraints import all_constraints, key_constraint_name
from rayft.transfer.declared_schema import COLUMN_TYPES
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import Reference
from rayft.transfer.sources import cells
from rayft.transfer.sources.sql_tables import SqlTable
from rayft.transfer.table_import import has_range_index
from rayft.transfer.tables.csv_columns import NATIVE
from rayft.transfer.typed_text import JSON

_CYPHER_TYPES: Final = {
    **{own: name for name, own in COLUMN_TYPES.items()},
    cells.OTHER: "STRING",
    cells.TIME_SPAN: "LOCAL TIME | DURATION",
    cells.EMBEDDING: "LIST<FLOAT NOT NULL>",
}


class _Property(NamedTuple):
    type: str  # empty for any type
    is_required: bool = False


class _Element(NamedTuple):
    """The nodes or relationships that one table, or one of its foreign keys, gives."""

    entity: str
    name: str
    properties: dict[str, _Property]
    labels: frozenset[tuple[str, str]] = frozenset()  # pairs such as (SOURCE, label)


def source_graph_type(
    tables: Sequence[MappedTable], database: JobHandle | None, *, has_dangling: bool = False
) -> str:
    """Return the text that follows ALTER CURRENT GRAPH TYPE SET; empty unless all tables are SQL.

    It includes the other constraints of ``database``, which that statement would otherwise drop.
    ``has_dangling`` says that the import has stored foreign keys whose nodes are missing.
    """
    if not tables or not all(isinstance(one.table, SqlTable) for one in tables):
        return ""
    elements: dict[tuple[str, str], list[_Element]] = defaultdict(list)
    for element in (e for one in tables for e in _elements(one, has_dangling)):
        elements[element.entity, element.name].append(element)
    present = list(all_constraints(database)) if database else []
    rules = {rule.name: rule for alike in elements.values() for rule in _rules(alike, present)}
    for rule in present:
        alike = elements.get((rule.entity, rule.label), [])
        if not alike or rule.kind in (UNIQUE, KEY):
            rules[rule.name] = rule
        elif rule.kind not in (SOURCE, TARGET):
            is_derived = any(name in one.properties for one in alike for name in rule.properties)
            own = dependent_constraint(
                rule.kind, rule.entity, rule.label, rule.properties, rule.type
            )
            if not (is_derived and rule.is_dependent):
                rules[own.name] = own
    return specification([*rules.values(), *_missing_keys(tables, database, present)])


def _elements(mapped: MappedTable, has_dangling: bool) -> Iterator[_Element]:
    """Yield the kinds of nodes and relationships that one table's mapping creates."""
    table = mapped.table
    mapping = mapped.mapping
    assert isinstance(table, SqlTable)
    own = {mapping.column(n).name: _property(mapped, n) for n in mapping.own_columns(table.header)}
    for one in (*mapping.ends, *mapping.references):
        if one.create:
            stored = dict(zip(one.key, one.columns, strict=True))
            stored |= {mapping.column(name).name: name for name in one.properties}
            created = {key: _Property(_property(mapped, n).type) for key, n in stored.items()}
            yield _Element(NODE, one.label, created)
    for kind, labels, _ in mapping.links():
        if kind:
            ends = frozenset(end for end in zip((SOURCE, TARGET), labels, strict=True) if end[1])
            yield _Element(RELATIONSHIP, kind, own if mapping.ends else {}, ends)
    for one in mapping.references:
        if has_dangling or _may_lack_node(table, one):
            for key, name in mapped.fallback_properties(one).items():
                own.setdefault(key, _Property(_property(mapped, name).type))
    if label := "".join(mapping.labels[:1]):
        implied = frozenset((IMPLIED, other) for other in mapping.labels[1:])
        yield _Element(NODE, label, own, implied)


def _may_lack_node(table: SqlTable, reference: Reference) -> bool:
    """Whether a reference may have values that find no node, and are stored as properties."""
    declared = (key for key in table.foreign_keys or () if key.columns == reference.columns)
    is_enforced = reference.create or any(key.is_enforced for key in declared)
    may_be_partial = len(reference.columns) > 1 and table.nullable_columns & {*reference.columns}
    return not is_enforced or bool(may_be_partial)


def _property(mapped: MappedTable, name: str) -> _Property:
    """Derive the Cypher type of a column's property, and whether every row has a value."""
    table = mapped.table
    column = mapped.mapping.column(name)
    assert isinstance(table, SqlTable)
    _, _, source, is_required = table.selected[table.header.index(name)]
    if column.type == "string":
        return _Property("STRING", is_required and not column.reading.nulls)
    seen = table.value_types(name)
    kind = column.type
    # JSON's null, an empty point and the date 0000-00-00 are missing values, despite NOT NULL.
    is_nested_json = source.name == JSON and not source.is_array and table.allows_nested
    is_required &= not (is_nested_json or NoneType in seen or column.reading.nulls)
    if kind == NATIVE:
        kind = "string" if source.name == JSON and not table.allows_nested else source.name
        if source.is_whole:
            kind = "long"
        if source.is_array:
            kind += "[]"
    text = _CYPHER_TYPES.get(kind.removesuffix("[]"), "")
    text = f"LIST<{text} NOT NULL>" if text and kind.endswith("[]") else text
    if source.is_array and text.startswith("LIST"):
        # Any array may get a null or a second dimension. It is then text, or a nested list.
        text = "" if table.allows_nested else f"STRING | {text}"
    # A value that the column's type cannot hold has stayed text, or is a nested list.
    has_misfits = dict in seen or (str in seen and text != "STRING")
    is_lenient = column.keeps_misfits and not source.is_array
    return _Property("" if has_misfits or is_lenient else text, is_required)


def _rules(
    alike: Sequence[_Element], present: Sequence[ConstraintInfo]
) -> Iterator[ConstraintInfo]:
    """Yield the constraints of one label or type, which hold for all the elements ``alike``."""
    entity = alike[0].entity
    name = alike[0].name
    yield dependent_constraint(DECLARED, entity, name)
    labels = frozenset.intersection(*(one.labels for one in alike))
    declared = [one for one in present if (one.entity, one.label) == (entity, name)]
    if entity == RELATIONSHIP and any(one.is_dependent for one in declared):
        labels &= {(one.kind, one.type) for one in declared}  # other tables may use the type, too
    yield from (dependent_constraint(kind, entity, name, (), label) for kind, label in labels)
    for key in dict.fromkeys(key for one in alike for key in one.properties):
        found = [one.properties[key] for one in alike if key in one.properties]
        types = {one.type for one in found}
        text = types.pop() if len(types) == 1 else ""
        yield dependent_constraint(TYPE if text else DECLARED, entity, name, (key,), text)
        if len(found) == len(alike) and all(one.is_required for one in found):
            yield dependent_constraint(EXISTS, entity, name, (key,))


def _missing_keys(
    tables: Sequence[MappedTable], database: JobHandle | None, present: Sequence[ConstraintInfo]
) -> Iterator[ConstraintInfo]:
    """Yield the uniqueness constraints that the import of these tables has yet to create."""
    known = {(one.label, one.properties) for one in present if one.kind in (UNIQUE, KEY)}
    used = {one.name for one in present}
    for mapped in tables:
        mapping = mapped.mapping
        label = "".join(mapping.labels[:1])
        key = mapping.key_properties
        name = key_constraint_name(label, mapped.table.source_table or mapped.table.name)
        if mapping.unique and label and key and (label, key) not in known and name not in used:
            known.add((label, key))
            if not (database and has_range_index(database, label, key)):
                yield ConstraintInfo(name, UNIQUE, NODE, label, key)
