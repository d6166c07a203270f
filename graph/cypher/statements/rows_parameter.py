"""Finds the parameter that holds the rows of a bulk write, as in ``UNWIND $rows AS row``.

The server decodes that parameter of a large request separately from the others
(``execution/executor.py``).
"""

from rayft.graph.cypher.statements.prepared import Prepared
from rayft.graph.cypher.syntax.clauses import Unwind
from rayft.graph.cypher.syntax.expressions import Parameter
from rayft.graph.cypher.syntax.statements import Query
from rayft.graph.cypher.syntax.trees import all_nodes


def rows_parameter(prepared: Prepared) -> str | None:
    """Return the name of a parameter that a write uses only as the source of an UNWIND.

    The caller may pass that parameter in columnar form, as a ``ListVector``.
    """
    statement = prepared.shape.statement
    if prepared.kind != "write" or prepared.shape.pieces or not isinstance(statement, Query):
        return None
    for clause in statement.parts[0].clauses:
        if isinstance(clause, Unwind) and isinstance(source := clause.source, Parameter):
            names = [node.name for node in all_nodes(statement) if isinstance(node, Parameter)]
            return source.name if names.count(source.name) == 1 else None
    return None
