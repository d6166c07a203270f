"""Finds the columns that a statement of ``Database.write`` reads but that the rows lack."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Any, Final

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.did_you_mean import nearest
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.syntax.clauses import ProjectionItem
from rayft.graph.cypher.syntax.expressions import Index, Literal, MapProjection, Property, Variable
from rayft.graph.cypher.syntax.trees import all_nodes
from rayft.graph.errors import GraphError

_ROW: Final = Variable("row")
_Binding = (
    s.Unwind
    | s.Foreach
    | s.NodePattern
    | s.RelationshipPattern
    | s.PathPattern
    | s.ListComprehension
    | s.Quantifier
    | s.Reduce
)


def lacking_columns(statement: str, columns: Collection[str]) -> Iterator[str]:
    """Yield a warning for each missing column; none if the statement rebinds ``row``."""
    try:
        nodes = list(all_nodes(parse(f"WITH row\n{statement}")))
    except GraphError:  # the server will report the syntax error
        return
    if any(map(_rebinds_row, nodes)):
        return
    for name in sorted({name for node in nodes for name in _columns_read(node)} - {*columns}):
        meant = nearest(name, columns)
        hint = f"Did you mean {meant!r}?" if meant else f"They have {', '.join(sorted(columns))}."
        yield (
            f"The rows have no column {name!r}, so the statement reads null for it, and setting a "
            f"property to null removes it. {hint}"
        )


def _rebinds_row(node: Any) -> bool:
    if isinstance(node, ProjectionItem):
        return node.name == _ROW.name and node.expression != _ROW
    return isinstance(node, _Binding) and node.variable == _ROW.name


def _columns_read(node: Any) -> list[str]:
    match node:
        case Property(subject, key) | Index(subject, Literal(str(key))) if subject == _ROW:
            return [key]
        case MapProjection(subject, items) if subject == _ROW:
            return [key for key, value in items if value is None and key != "*"]
    return []
