"""Implements the CREATE operator, and the description of the entities that it creates.

MERGE uses the same description, a ``CreationTemplate``, for rows that match nothing. ``clause.py``
says how a write operator handles many rows.
"""

from collections.abc import Iterable

from msgspec import Struct

from rayft.graph import gql
from rayft.graph.cypher.expressions.labels import given_names, rows_by_names
from rayft.graph.cypher.operators.base import Execution, entity_ids, slices
from rayft.graph.cypher.operators.writes.batches import BatchRows
from rayft.graph.cypher.operators.writes.clause import WriteOperator
from rayft.graph.cypher.operators.writes.statement_writer import (
    PropertySource,
    fresh_ids,
    writer_of,
)
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.syntax.variables import written_name
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector


class NodeTemplate(Struct, frozen=True):
    variable: str
    labels: tuple[str, ...]
    properties: PropertySource
    names: tuple[Compiled, ...] = ()  # expressions for dynamic labels, ``$(...)``

    def labels_of(self, chunk: Chunk, execution: Execution) -> list[tuple[str, ...]]:
        """The static and dynamic labels for each row."""
        columns = [boxed(name.evaluate(chunk, execution.context)) for name in self.names]
        return [sum(map(given_names, row), self.labels) for row in zip(*columns, strict=True)]

    def create(self, ids: IntArray, chunk: Chunk, execution: Execution, step: WriteSet) -> None:
        """Add the nodes ``ids``, one for each row, to ``step``."""
        properties = self.properties.columns(chunk, execution)
        if not self.names:
            step.create_nodes(ids, self.labels, properties)
            return
        for labels, rows in rows_by_names(self.labels_of(chunk, execution)).items():
            part = {key: vector.take(rows) for key, vector in properties.items()}
            step.create_nodes(ids[rows], labels, part)


class RelationshipTemplate(Struct, frozen=True):
    variable: str
    type: str
    source: str
    target: str
    properties: PropertySource
    name: Compiled | None = None  # the expression for a dynamic type, ``$(...)``

    def create(
        self, ids: IntArray, columns: dict[str, Vector], execution: Execution, step: WriteSet
    ) -> None:
        """Add the relationships ``ids`` to ``step``. ``columns`` must include their end nodes."""
        chunk = Chunk(columns, len(ids))
        properties = self.properties.columns(chunk, execution)
        sources = _end(columns, self, self.source)
        targets = _end(columns, self, self.target)
        if self.name is None:
            step.create_relationships(ids, self.type, sources, targets, properties)
            return
        for names, rows in rows_by_names(
            boxed(self.name.evaluate(chunk, execution.context))
        ).items():
            type = one_type(names)
            part = {key: vector.take(rows) for key, vector in properties.items()}
            step.create_relationships(ids[rows], type, sources[rows], targets[rows], part)


class CreationTemplate(Struct, frozen=True):
    """The nodes and relationships that are created for each input row."""

    nodes: tuple[NodeTemplate, ...]
    relationships: tuple[RelationshipTemplate, ...]

    @property
    def kinds(self) -> dict[str, Kind]:
        """Maps the variable of each created entity to its kind, node or relationship."""
        nodes = {new.variable: Kind.NODE for new in self.nodes}
        return nodes | {new.variable: Kind.RELATIONSHIP for new in self.relationships}

    def properties(self) -> list[PropertySource]:
        """The properties of the nodes, and then those of the relationships."""
        of_nodes = [new.properties for new in self.nodes]
        return of_nodes + [new.properties for new in self.relationships]

    def dynamic_names(self) -> list[Compiled]:
        """The expressions that give labels and types."""
        types = [new.name for new in self.relationships if new.name is not None]
        return [name for new in self.nodes for name in new.names] + types

    def build(self, chunk: Chunk, execution: Execution, step: WriteSet) -> Chunk:
        """Add the rows' new entities to ``step``, and return the chunk with columns for them."""
        allocator = writer_of(execution).allocator
        rows = chunk.length
        columns = dict(chunk.columns)
        if self.nodes:
            count = len(self.nodes)
            first = allocator.nodes(rows * count)
            for place, node in enumerate(self.nodes):
                ids = fresh_ids(first, rows, count, place)
                node.create(ids, chunk, execution, step)
                columns[node.variable] = Vector(Kind.NODE, ids)
        if self.relationships:
            count = len(self.relationships)
            first = allocator.relationships(rows * count)
            for place, relationship in enumerate(self.relationships):
                ids = fresh_ids(first, rows, count, place)
                relationship.create(ids, columns, execution, step)
                columns[relationship.variable] = Vector(Kind.RELATIONSHIP, ids)
        return Chunk(columns, rows)


def one_type(names: tuple[str, ...]) -> str:
    """Return the single type in ``names``. Raises if there are several or none."""
    if len(names) != 1:
        raise CypherTypeError(
            f"A relationship must have exactly one type, but $(...) names {len(names)}."
        )
    return names[0]


def _end(columns: dict[str, Vector], relationship: RelationshipTemplate, name: str) -> IntArray:
    ids, valid = entity_ids(columns[name], Kind.NODE)
    if valid is not None and not valid.all():
        shown = "" if name.startswith("@") else f" `{written_name(name)}`"
        kind = f" of type :{relationship.type}" if relationship.type else ""
        raise CypherArgumentError(
            f"Cannot create a relationship{kind}, because the node{shown}"
            " at one of its ends is null.",
            diagnostics=gql.NULL_END_NODE,
        )
    return ids


class CreateOperator(WriteOperator, kw_only=True):
    """Creates nodes, then relationships. A row computes all their properties first."""

    blueprint: CreationTemplate

    def write_rows(self, execution: Execution, rows: Chunk) -> Iterable[Chunk]:
        writer = writer_of(execution)
        own = BatchRows(execution, rows).reading(execution)
        step = writer.new_step()
        created = []
        for chunk in slices(rows, execution.chunk_rows):
            execution.budget.check()
            created.append(self.blueprint.build(chunk, own, step))
        writer.apply(step)
        return created
