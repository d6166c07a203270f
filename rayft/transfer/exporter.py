"""Exports the graph or a query's rows from one state of a running cluster.

Everything is read in one read transaction, which sees a consistent snapshot. Rows are written as
they arrive, so memory use does not grow with the graph.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import neo4j

from rayft.bolt.columns import WireColumn
from rayft.client.transaction import Transaction
from rayft.transfer.databases.source_schema import GRAPH_TYPE_STATEMENTS
from rayft.transfer.driver_values import with_local_times
from rayft.transfer.entities import BlockWriter, GraphWriter
from rayft.transfer.export_cells import entity_blocks, entity_rows

# Skip the ``:RayftImport`` nodes, which hold no data (``graph/storage/import_checkpoints.py``).
_NODES: Final = "MATCH (x) WHERE NOT x:RayftImport"
_RELATIONSHIPS: Final = "MATCH (a)-[x]->(b)"
# The driver would keep each whole entity of a result in memory, so it gets only their parts.
_PARTS: Final = {
    _NODES: "id(x), labels(x), properties(x)",
    _RELATIONSHIPS: "id(a), id(b), type(x), properties(x)",
}


class ExportReader:
    """Reads the whole graph within a transaction.

    ``column_batches`` reads a result of the handle by columns. It is None for the driver.
    """

    def __init__(
        self,
        transaction: Transaction | neo4j.Transaction,
        column_batches: Callable[[Any], Iterable[Sequence[WireColumn]]] | None = None,
    ) -> None:
        self._transaction = transaction
        self._column_batches = column_batches
        ((self.nodes,),) = transaction.run("MATCH (n) WHERE NOT n:RayftImport RETURN count(n)")
        ((self.relationships,),) = transaction.run("MATCH ()-[r]->() RETURN count(r)")

    def schema(self) -> Sequence[str]:
        """The statements that create the graph's indexes, constraints and graph type."""
        found = []
        for query in (
            "SHOW CONSTRAINTS YIELD createStatement",
            "SHOW INDEXES YIELD createStatement, owningConstraint "
            "WHERE owningConstraint IS NULL RETURN createStatement",
        ):
            found += [row[0] for row in self._transaction.run(query) if row[0]]
        if isinstance(self._transaction, Transaction):  # other products have no such command
            ((statements,),) = self._transaction.run(GRAPH_TYPE_STATEMENTS)
            found += statements
        return found

    def write(
        self, writer: GraphWriter, progress: Callable[[int], None], *, as_objects: bool = False
    ) -> Sequence[str]:
        """Write all nodes and relationships, and return the writer's notes for the user.

        ``as_objects`` is for a writer that cannot take a ``TemporalText``.
        """
        for match, write in ((_NODES, writer.node), (_RELATIONSHIPS, writer.relationship)):
            if self._column_batches is None:
                for record in self._transaction.run(f"{match} RETURN {_PARTS[match]}"):
                    write(*with_local_times(record.values()))
                    progress(1)
                continue
            for (column,) in self._column_batches(self._transaction.run(f"{match} RETURN x")):
                if isinstance(writer, BlockWriter) and (blocks := entity_blocks(column)):
                    writer.blocks(blocks)
                else:
                    for row in entity_rows(column, as_objects=as_objects):
                        write(*row)
                progress(column.count)
        return writer.finish()
