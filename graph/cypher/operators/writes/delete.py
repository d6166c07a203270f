"""Implements DELETE and DETACH DELETE of nodes, relationships and paths.

As in Neo4j, the expressions are evaluated for all rows before anything is deleted. Procedures that
delete use the same code (``procedure_writes.py``).
"""

from collections.abc import Iterable

import numpy as np

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.operators.base import Execution, slices
from rayft.graph.cypher.operators.writes.batches import BatchRows
from rayft.graph.cypher.operators.writes.clause import WriteOperator
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.deleted_relationships import DeletedRelationships
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import CypherTypeError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.growth import copied_bytes
from rayft.graph.traversal.stored import expand_pieces
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.vector import CHUNK_ROWS, Chunk, IntArray, Kind, Vector

# The maximum number of entities in one delete operation of the write set. Every server needs memory
# for one such operation at a time.
_STEP_ROWS = 65_536  # tuning only; tests vary it from 1 to 16
# The memory per id for deduplication, and per entity for deletion.
_JOINED_BYTES = 24
_DELETED_BYTES = 100


class DeleteOperator(WriteOperator, kw_only=True):
    """Deletes the entities that the expressions return. Skips nulls and deleted entities."""

    expressions: tuple[Compiled, ...]
    detach: bool
    gives_rows: bool = False

    def write(self, execution: Execution, rows: Chunk) -> list[Chunk]:
        """Evaluate the expressions for all rows before anything is deleted, as Neo4j does."""
        if writer_of(execution).batch is not None:
            return super().write(execution, rows)
        return [*self.write_rows(execution, rows)]

    def write_rows(self, execution: Execution, rows: Chunk) -> Iterable[Chunk]:
        nodes: list[IntArray] = []
        relationships: list[IntArray] = []
        context = BatchRows(execution, rows).reading(execution).context
        for chunk in slices(rows, execution.chunk_rows):
            execution.budget.check()
            for expression in self.expressions:
                vector = expression.evaluate(chunk, context)
                _gather(vector, nodes, relationships)
        delete(execution, _joined(nodes), _joined(relationships), self.detach)
        return ()


def delete(execution: Execution, nodes: IntArray, relationships: IntArray, detach: bool) -> None:
    """Delete those of the entities that still exist. Both arrays must be ascending and distinct."""
    root = writer_of(execution).root
    nodes = nodes[root.nodes_alive(nodes)]
    if detach and len(nodes):
        attached = [relationships]
        for start in range(0, len(nodes), CHUNK_ROWS):
            for _, found, _ in expand_pieces(root, nodes[start : start + CHUNK_ROWS], "both", None):
                execution.budget.check()
                attached.append(found)
        with execution.budget.reserving(_JOINED_BYTES * sum(map(len, attached))):
            relationships = _joined(attached)
        del attached
    size = _DELETED_BYTES * (len(nodes) + len(relationships))
    with execution.budget.reserving(size + copied_bytes(stored_root(root), nodes, relationships)):
        _remove(execution, nodes, relationships[root.relationships_alive(relationships)])


def _remove(execution: Execution, nodes: IntArray, relationships: IntArray) -> None:
    """Apply the deletion, after saving the relationships' types and ends for later reads."""
    context = execution.context
    writer = writer_of(execution)
    if len(relationships):
        if context.deleted_relationships is None:
            context.deleted_relationships = DeletedRelationships(writer.root)
        context.deleted_relationships.remember(relationships)
    step = WriteSet()
    for start in range(0, len(relationships), _STEP_ROWS):
        step.delete_relationships(relationships[start : start + _STEP_ROWS])
    for start in range(0, len(nodes), _STEP_ROWS):
        step.delete_nodes(nodes[start : start + _STEP_ROWS])
    writer.apply(step)


def _joined(arrays: list[IntArray]) -> IntArray:
    """Concatenate arrays of ids into one that is ascending and distinct."""
    if not arrays:
        return np.zeros(0, dtype=np.int64)
    return distinct(np.concatenate(arrays))


def _gather(vector: Vector, nodes: list[IntArray], relationships: list[IntArray]) -> None:
    """Append the ids of a column's entities and paths to ``nodes`` and ``relationships``."""
    if vector.kind is Kind.NODE or vector.kind is Kind.RELATIONSHIP:
        ids = vector.data if vector.valid is None else vector.data[vector.valid]
        (nodes if vector.kind is Kind.NODE else relationships).append(ids)
        return
    node_ids: list[int] = []
    relationship_ids: list[int] = []
    for value in vector.to_list():
        if type(value) is NodeRef:
            node_ids.append(value.id)
        elif type(value) is RelationshipRef:
            relationship_ids.append(value.id)
        elif type(value) is PathRef:
            node_ids.extend(value.nodes)
            relationship_ids.extend(value.relationships)
        elif value is not None:
            raise CypherTypeError(
                f"Expected a node, a relationship or a path to delete, but got {value!r}."
            )
    nodes.append(np.array(node_ids, dtype=np.int64))
    relationships.append(np.array(relationship_ids, dtype=np.int64))
