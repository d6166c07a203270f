"""Finds the types that properties have in the graph, so that a re-import of a table keeps them.

A type constraint takes precedence. Without one, the most common type among the property's oldest
values is used. That sample may contain outliers, such as "x5" among integers, because a cell that
does not fit its column keeps its own type. A possible outlier is counted only if the very oldest
value has the same type.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from functools import cache, cached_property
from typing import Final

from rayft.client.job_handle import JobHandle
from rayft.frames.text_cells import TextCells
from rayft.frames.typed_cells import TypedCells
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.transfer.constraints import Constraint, read_constraints
from rayft.transfer.declared_schema import COLUMN_TYPES
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.table_import import has_range_index
from rayft.transfer.tables.cell_forms import types_of_text
from rayft.transfer.tables.table import Table
from rayft.transfer.target_graph import rows_if_allowed
from rayft.transfer.typed_text import DEFAULT_READING
from rayft.transfer.unfinished import first_imported_id

# These patterns exclude the entities that an interrupted import has created, so that its next run
# infers the same mapping.
_NODES: Final = "(x:{}) WHERE id(x) < $node"
_RELATIONSHIPS: Final = "(a)-[x:{}]->(b) WHERE id(a) < $node AND id(b) < $node AND id(x) < $link"
# SKIP 0 prevents an index scan, which is ordered by type and would bias the sample.
_SAMPLE: Final = """
MATCH {pattern} WITH x.{name} AS v SKIP 0
WITH v WHERE v IS NOT NULL WITH v LIMIT 1000
RETURN collect(valueType(v)),
    collect(CASE WHEN v IS :: STRING THEN left(v, 40) WHEN v IS :: FLOAT THEN v ELSE 0 END)
"""
_KEYS: Final = "MATCH (x:{}) WITH x LIMIT 1000 UNWIND keys(x) AS key RETURN DISTINCT key"
_BESIDE: Final = """
MATCH (x:{label}) WITH x LIMIT 1000
RETURN count(x.{name}),
    count(CASE WHEN x.{name} IS NULL AND EXISTS {{ (x)-[:{type}]->() }} THEN 1 END)
"""


class GraphTypes:
    """Looks up the column type for a property of a label or relationship type, on demand."""

    def __init__(self, database: JobHandle) -> None:
        self._database = database
        self.type_of = cache(self._type_of)
        self._properties: dict[str, set[str]] = {"": set()}

    @cached_property
    def constraints(self) -> list[Constraint]:
        return read_constraints(self._database)

    @cached_property
    def labels(self) -> set[str]:
        """The labels that have nodes or constraints."""
        rows = rows_if_allowed(self._database, "CALL db.labels()")
        return {name for (name,) in rows} | {c.owner for c in self.constraints if c.of_nodes}

    @cached_property
    def relationship_types(self) -> set[str]:
        rows = rows_if_allowed(self._database, "CALL db.relationshipTypes()")
        return {name for (name,) in rows} | {c.owner for c in self.constraints if not c.of_nodes}

    @cached_property
    def _first_imported_ids(self) -> dict[str, int]:
        link = first_imported_id(self._database, of_nodes=False)
        return {"node": first_imported_id(self._database), "link": link}

    def is_indexed(self, label: str, name: str) -> bool:
        return has_range_index(self._database, label, (name,))

    def properties_of(self, label: str) -> set[str]:
        """The properties of a label's oldest nodes, and those that its constraints name."""
        if label not in self._properties:
            rows = self._database.run(_KEYS.format(quoted_name(label)), {})
            own = (one for one in self.constraints if one.of_nodes and one.owner == label)
            self._properties[label] = {key for (key,) in rows}.union(*(c.properties for c in own))
        return self._properties[label]

    def has_beside(self, label: str, name: str, relationship_type: str) -> bool:
        """Whether a label's nodes keep a foreign key as a property, beside its relationship."""
        if name not in self.properties_of(label):
            return False
        parts = {"label": label, "name": name, "type": relationship_type}
        query = _BESIDE.format(**{part: quoted_name(text) for part, text in parts.items()})
        ((having, lacking),) = self._database.run(query, {})
        required = (
            one.properties for one in self.constraints if one.is_required and one.owner == label
        )
        return (having > 0 and not lacking) or any(name in key for key in required)

    def has_values(self, owner: str, name: str, condition: str, *, of_nodes: bool) -> bool:
        """Whether some value ``v`` of a label's or type's property meets a Cypher condition."""
        pattern = (_NODES if of_nodes else _RELATIONSHIPS).format(quoted_name(owner))
        query = (
            f"MATCH {pattern} WITH x.{quoted_name(name)} AS v WHERE {condition} RETURN 1 LIMIT 1"
        )
        return bool(name and self._database.run(query, self._first_imported_ids))

    def texts_of(self, label: str, name: str) -> set[str]:
        """The distinct values of a label's property as text, if its oldest nodes have it."""
        if label not in self.labels or name not in self.properties_of(label):
            return set()
        pattern = _NODES.format(quoted_name(label))
        query = f"MATCH {pattern} RETURN DISTINCT x.{quoted_name(name)}"
        rows = self._database.run(query, self._first_imported_ids)
        return {str(value) for (value,) in rows if value is not None}

    def _type_of(self, owner: str, name: str, *, of_nodes: bool) -> str:
        """The type of the property ``name`` of a label or type; empty if the graph has none."""
        if not name or owner not in (self.labels if of_nodes else self.relationship_types):
            return ""
        for one in self.constraints:
            is_meant = (one.owner, one.properties, one.of_nodes) == (owner, (name,), of_nodes)
            if is_meant and one.types in COLUMN_TYPES:
                return COLUMN_TYPES[one.types]
        pattern = (_NODES if of_nodes else _RELATIONSHIPS).format(quoted_name(owner))
        query = _SAMPLE.format(pattern=pattern, name=quoted_name(name))
        return _prevailing_type(*self._database.run(query, self._first_imported_ids)[0])


def with_graph_types(database: JobHandle, table: Table, mapping: TableMapping) -> TableMapping:
    """Let a frame's columns take the types of their properties, where nothing is lost."""
    types = GraphTypes(database)
    owner = mapping.type or mapping.labels[0]
    columns = dict(mapping.columns)
    is_known = owner in (types.relationship_types if mapping.ends else types.labels)
    block = next(table.blocks(), None) if is_known else None
    if block:
        for name, cells in zip(table.header, block.columns, strict=True):
            column = mapping.column(name)
            kind = types.type_of(owner, column.name, of_nodes=not mapping.ends)
            # pandas turns integers with gaps into floats, and dates into date-times.
            is_number = kind in ("long", "double") and isinstance(cells, TypedCells)
            may_differ = (
                is_number or kind in ("date", "localdatetime")
            ) and name not in mapping.key
            if kind not in ("", "string") and (may_differ or TextCells.of(cells)):
                is_id = name in mapping.key
                columns[name] = replace(column, type=kind, keeps_misfits=True, is_id=is_id)
    return replace(mapping, columns=columns)


def _prevailing_type(type_names: Sequence[str], values: Sequence[str | float]) -> str:
    """Choose a column type by majority vote among sampled values, which come oldest first."""
    votes: Counter[str] = Counter()
    for name, value in zip(type_names, values, strict=True):
        kind = COLUMN_TYPES.get(name.removesuffix(" NOT NULL"), "")
        votes[kind] += name == type_names[0] or not _may_be_misfit(value)
    return max(votes, key=lambda kind: (votes[kind], kind != "string"), default="")


def _may_be_misfit(value: str | float) -> bool:
    """Whether a value may be a stray cell of an integer column, like "x5" or 2.5, but not 2.0."""
    if isinstance(value, str):
        return not types_of_text(value, DEFAULT_READING)
    return not float(value).is_integer()
