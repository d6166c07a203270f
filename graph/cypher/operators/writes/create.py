"""The CREATE operator, which builds one columnar write set for all input rows."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from rayft.graph import gql
from rayft.graph.cypher.expressions.labels import given_names, rows_by_names
from rayft.graph.cypher.operators.base import Execution, Operator, concat_chunks, entity_ids, slices
from rayft.graph.cypher.operators.writes.statement_writer import (
    PropertySource,
    consume,
    fresh_ids,
    writer_of,
)
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.syntax.variables import written_name
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["Blueprint", "CreateOperator", "NodeTemplate", "RelationshipTemplate", "one_type"]


@dataclass(frozen=True, slots=True)
class NodeTemplate:
    variable: str
    labels: tuple[str, ...]
    properties: PropertySource
    names: tuple[Compiled, ...] = ()  # expressions for dynamic labels, ``$(...)``

    def create(self, ids: IntArray, chunk: Chunk, execution: Execution, step: WriteSet) -> None:
        """Add the nodes ``ids``, one for each row, to ``step``."""
        properties = self.properties.columns(chunk, execution)
        if not self.names:
            step.create_nodes(ids, self.labels, properties)
            return
        columns = [boxed(name.evaluate(chunk, execution.context)) for name in self.names]
        values = [sum(map(given_names, row), self.labels) for row in zip(*columns, strict=True)]
        for labels, rows in rows_by_names(values).items():
            part = {key: vector.take(rows) for key, vector in properties.items()}
            step.create_nodes(ids[rows], labels, part)


@dataclass(frozen=True, slots=True)
class RelationshipTemplate:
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
        sources, targets = _end(columns, self, self.source), _end(columns, self, self.target)
        if self.name is None:
            step.create_relationships(ids, self.type, sources, targets, properties)
            return
        for names, rows in rows_by_names(
            boxed(self.name.evaluate(chunk, execution.context))
        ).items():
            type = one_type(names)
            part = {key: vector.take(rows) for key, vector in properties.items()}
            step.create_relationships(ids[rows], type, sources[rows], targets[rows], part)


@dataclass(frozen=True, slots=True)
class Blueprint:
    """The nodes and relationships that are created for each input row."""

    nodes: tuple[NodeTemplate, ...]
    relationships: tuple[RelationshipTemplate, ...]

    @property
    def kinds(self) -> dict[str, Kind]:
        """Maps the variable of each created entity to its kind, node or relationship."""
        nodes = {new.variable: Kind.NODE for new in self.nodes}
        return nodes | {new.variable: Kind.RELATIONSHIP for new in self.relationships}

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


class CreateOperator(Operator):
    """Creates nodes, then relationships, for every row of the input.

    With ``each_row``, a row's entities exist before the properties of the next row are computed.
    """

    __slots__ = ("blueprint", "each_row", "input")

    def __init__(self, input: Operator, blueprint: Blueprint, each_row: bool) -> None:
        self.input = input
        self.blueprint = blueprint
        self.each_row = each_row

    def run(self, execution: Execution) -> Iterator[Chunk]:
        chunks = consume(self.input, execution)
        if self.each_row:
            for number, chunk in enumerate(chunks):
                rows = [self._created(execution, [row])[0] for row in slices(chunk, 1)]
                chunks[number] = concat_chunks(rows) if rows else chunk
        else:
            self._created(execution, chunks)
        yield from chunks

    def _created(self, execution: Execution, chunks: list[Chunk]) -> list[Chunk]:
        """Create the entities of all rows in one step, and add their columns to ``chunks``."""
        step = writer_of(execution).new_step()
        for number, chunk in enumerate(chunks):
            execution.budget.check()
            chunks[number] = self.blueprint.build(chunk, execution, step)
        writer_of(execution).apply(step)
        return chunks
