"""``rayft.branch.diff``: what a branch has changed, as rows.

Entities are given as maps, because a deleted one is in no graph that the query could read.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from rayft.graph.branches.diff import Change, Rule, diff
from rayft.graph.cypher.procedures.procedures import Call, Procedure, Procedures
from rayft.graph.cypher.runtime.references import objects
from rayft.graph.errors import GraphError
from rayft.graph.restricted.view import stored_root
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values import Node, Relationship
from rayft.graph.values.element_ids import node_element_id, relationship_element_id
from rayft.graph.values.vector import Chunk

__all__ = ["BRANCH_PROCEDURES"]

_ROWS: Final = 256
_OUTPUTS: Final = (
    ("change", "string"),
    ("entity", "string"),
    ("id", "integer"),
    ("elementId", "string"),
    ("before", "map"),
    ("after", "map"),
)


def _diff(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    caller = call.budget.caller
    if caller.base is None:
        raise GraphError(
            f"The database '{caller.database}' is not a branch. Call rayft.branch.diff() in a "
            f"session on a branch, or behind USE `{caller.database}@name`.",
            code="Neo.ClientError.Procedure.ProcedureCallFailed",
        )
    root = stored_root(call.root)
    changes = diff(caller.base(), root, call.budget.check).changes(call.root.restrictions)
    shown = (each for each in changes if caller.sees_schema or not _is_schema(each))
    while rows := [_row(change, root.database) for change in islice(shown, _ROWS)]:
        call.budget.check()
        columns = zip(_OUTPUTS, zip(*rows, strict=True), strict=True)
        yield Chunk({name: objects(list(values)) for (name, _), values in columns}, len(rows))


def _is_schema(change: Change) -> bool:
    return isinstance(change.before or change.after, Rule)


def _row(change: Change, database: str) -> tuple[Any, ...]:
    before, after = change
    what = "created" if before is None else "deleted" if after is None else "changed"
    either = before if after is None else after
    identity: tuple[str, int | None, str | None]
    if isinstance(either, Node):
        identity = "node", either.id, node_element_id(database, either.id)
    elif isinstance(either, Relationship):
        identity = "relationship", either.id, relationship_element_id(database, either.id)
    else:
        identity = "index" if isinstance(either, IndexInfo) else "constraint", None, None
    return what, *identity, _described(before), _described(after)


def _described(item: Node | Relationship | Rule | None) -> dict[str, Any] | None:
    if item is None:
        return None
    if isinstance(item, Node):
        return {"labels": sorted(item.labels), "properties": dict(item.properties)}
    if isinstance(item, Relationship):
        ends = {"start": item.start, "end": item.end}
        return {"type": item.type, **ends, "properties": dict(item.properties)}
    return {
        "name": item.name,
        "type": item.kind.upper(),
        "entityType": item.entity.upper(),
        "labelsOrTypes": list(item.labels) if isinstance(item, IndexInfo) else [item.label],
        "properties": list(item.properties),
    }


BRANCH_PROCEDURES: Final[Procedures] = {
    "rayft.branch.diff": Procedure(
        "rayft.branch.diff",
        (),
        _OUTPUTS,
        compute=_diff,
        description="What this branch has changed since it was created, reset or merged.",
    )
}
