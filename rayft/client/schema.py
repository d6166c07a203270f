"""Reads a database's schema for ``Database.schema``, and renders it.

``read_schema`` runs a few statements and builds a ``Schema`` from their rows. A ``Schema`` prints
as text, and appears in a notebook as a diagram with tables.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from rayft.bolt import status as codes
from rayft.client.display.notebook import NO_FORMULAS
from rayft.client.errors import QueryError
from rayft.graph.cypher.syntax.literals import CONTROLS, cypher_name

# The schema is read in a single statement, so that all its parts come from one snapshot.
_SURVEY: Final = """
CALL db.stats.retrieve('GRAPH COUNTS') YIELD data
CALL db.schema.visualization() YIELD nodes, relationships
RETURN data, nodes, relationships,
  COLLECT { CALL db.schema.nodeTypeProperties() YIELD nodeLabels, propertyName, propertyTypes
            RETURN [nodeLabels, propertyName, propertyTypes] } AS ofNodes,
  COLLECT { CALL db.schema.relTypeProperties() YIELD relType, propertyName, propertyTypes
            RETURN [relType, propertyName, propertyTypes] } AS ofRelationships
"""
# Imports and subscribers record their progress in nodes with these labels, which are no data.
_PROGRESS_LABELS: Final = ("RayftImport", "RayftWrite")
_RULE: Final = "name, type, entityType, labelsOrTypes, properties"
_GRAPH_TYPE: Final = "CALL db.schema.graphType()"
_TABLE_ROWS_MAX: Final = 50
_NOTHING: Final = "The graph has no labels, relationships, indexes or constraints."

_Table = tuple[str, list[str], list[list[Any]]]
# Runs a statement that reads, and returns its records. Raises ``QueryError``.
Read = Callable[[str], Sequence[Any]]


@dataclass(frozen=True, slots=True)
class Schema:
    """The schema of a graph, in plain dictionaries and lists.

    Printing a schema gives a short description, which also suits the prompt of a language model. A
    notebook shows the schema as a diagram.

    Attributes:
        labels: for each label, its ``count`` of nodes, and ``properties`` with the names of the
            types that each key has: ``{"count": 2, "properties": {"name": ["String"]}}``.
        types: for each relationship type, its ``count``, ``properties`` and ``ends``. The last
            is a list of the (start label, end label) pairs that the type connects.
        indexes, constraints: ``name``, ``type``, ``entityType``, ``labelsOrTypes`` and
            ``properties`` of each, as in SHOW INDEXES. Empty if the user may not list them.
        graph_type: a graph type that the data satisfies, with the present constraints, as the text
            that follows ``ALTER CURRENT GRAPH TYPE SET``. Empty if the user may not list
            constraints.
    """

    labels: dict[str, dict[str, Any]]
    types: dict[str, dict[str, Any]]
    indexes: list[dict[str, Any]]
    constraints: list[dict[str, Any]]
    graph_type: str = field(default="", repr=False)

    def __str__(self) -> str:
        lines = []
        for title, heads, rows in schema_tables(self):
            lines.append(f"{title} ({', '.join(heads)}):")
            lines += [f"  {'  '.join(map(str, row))}".rstrip() for row in rows]
        return "\n".join(line.translate(CONTROLS) for line in lines) or _NOTHING

    def _repr_pretty_(self, printer: Any, cycle: bool) -> None:
        printer.text(str(self))

    def _repr_html_(self) -> str:
        from rayft.client.display.picture import schema_picture
        from rayft.client.display.results import table_html

        links = [(a, name, b) for name, type_ in self.types.items() for a, b in type_["ends"]]
        parts = [schema_picture({name: one["count"] for name, one in self.labels.items()}, links)]
        for title, heads, rows in schema_tables(self):
            parts.append(table_html([title, *heads], rows[:_TABLE_ROWS_MAX], chars_max=2_000))
            if len(rows) > _TABLE_ROWS_MAX:
                parts.append(f"<p>the first {_TABLE_ROWS_MAX} of {len(rows):,}</p>")
        return f"<div {NO_FORMULAS}>{''.join(parts) or self}</div>"


def schema_tables(schema: Schema) -> Iterator[_Table]:
    """Yield (title, other column headings, rows) for each non-empty section of the schema."""
    counted = ["count", "properties"]
    nodes = [[_node(name), *_facts(one)] for name, one in schema.labels.items()]
    links = [[_pattern(name, one["ends"]), *_facts(one)] for name, one in schema.types.items()]
    tables: list[_Table] = [
        ("Nodes", counted, nodes),
        ("Relationships", counted, links),
        ("Indexes", ["type", "on"], list(map(_rule, schema.indexes))),
        ("Constraints", ["type", "on"], list(map(_rule, schema.constraints))),
    ]
    return (table for table in tables if table[2])


def _node(label: str) -> str:
    return f"(:{cypher_name(label)})"


def _pattern(type_: str, ends: list[tuple[str, str]]) -> str:
    link = f"-[:{cypher_name(type_)}]->"
    return ", ".join(_node(start) + link + _node(end) for start, end in ends) or f"(){link}()"


def _facts(group: Mapping[str, Any]) -> tuple[int, str]:
    """Return the count and the list of properties of a label or a relationship type."""
    keys = [f"{cypher_name(key)}: {' | '.join(of)}" for key, of in group["properties"].items()]
    return group["count"], ", ".join(keys)


def _rule(rule: Mapping[str, Any]) -> list[str]:
    """Return the table row for an index or a constraint."""
    names, keys = (map(cypher_name, rule[part] or ()) for part in ("labelsOrTypes", "properties"))
    return [rule["name"], rule["type"], f":{'|'.join(names)}({', '.join(keys)})"]


def read_schema(read: Read) -> Schema:
    """Read the schema, for ``Database.schema``."""
    (survey,) = read(_SURVEY)
    counts, nodes, relationships, of_nodes, of_relationships = survey
    labels = _groups(counts["nodes"], "label")
    for label in _PROGRESS_LABELS:
        labels.pop(label, None)
    types = _groups(counts["relationships"], "relationshipType")
    for names, key, kinds in of_nodes:
        for name in names:
            _add_property(labels.get(name), key, kinds)
    for name, key, kinds in of_relationships:
        _add_property(types.get(name[2:-1]), key, kinds)
    for group in types.values():
        group["ends"] = []
    for link in relationships:  # the ids of the nodes are -1, -2, ...
        types[link.type]["ends"].append((nodes[~link.start]["name"], nodes[~link.end]["name"]))
    indexes = f"SHOW INDEXES YIELD {_RULE}, owningConstraint WHERE owningConstraint IS NULL"
    rules = f"{indexes} RETURN {_RULE}", f"SHOW CONSTRAINTS YIELD {_RULE}"
    indexes_found, constraints = (_listed(read, statement) for statement in rules)
    inferred = "".join(row["specification"] for row in _listed(read, _GRAPH_TYPE))
    return Schema(labels, types, indexes_found, constraints, inferred)


def _groups(counts: list[dict[str, Any]], key: str) -> dict[str, dict[str, Any]]:
    return {row[key]: {"count": row["count"], "properties": {}} for row in counts if key in row}


def _add_property(group: dict[str, Any] | None, key: str | None, kinds: list[str]) -> None:
    if group is not None and key is not None:
        group["properties"][key] = sorted({*group["properties"].get(key, ()), *kinds})


def _listed(read: Read, statement: str) -> list[dict[str, Any]]:
    """Return a statement's rows, or none if the user lacks the privilege to run it."""
    try:
        return [record.data() for record in read(statement)]
    except QueryError as error:
        if error.code != codes.FORBIDDEN:
            raise
        return []
