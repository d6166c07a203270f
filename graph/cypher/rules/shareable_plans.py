"""Which plans may serve many requests in one run (``graph/shared_runs.py``).

Only writes do, and only if no request can notice another's effects, so that a shared run equals
running them one after the other:

* what is created is never found: nodes are found by index under a label that no created node
  has, and no relationship type is both walked and created;
* what is set is never looked at before: keys written differ from all keys read below the
  ``Update`` (its own values are safe, since its waves follow the order of rows);
* nothing is deleted, no label changes, nothing is read after the first write, and a statement
  that changes existing entities returns no rows;
* nothing depends on the user, who differs from request to request.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import (
    ANY_KEY,
    has_state,
    read_by_function,
    reads_structure,
    reads_user,
)
from rayft.graph.cypher.syntax import (
    Expression,
    FunctionCall,
    Index,
    MapLiteral,
    MapProjection,
    Property,
    Variable,
)
from rayft.graph.cypher.syntax.dataclass_fields import field_names
from rayft.graph.storage.base.nested_values import top_keys_of

__all__ = ["batchable"]

_WRITES = (p.Create, p.Update, p.Merge, p.Delete)


def batchable(plan: p.Plan, *, returns: bool) -> bool:
    """Whether one run may serve many requests; ``returns``: the statement gives rows."""
    nodes = list(_walk(plan))
    writes = [node for node in nodes if isinstance(node, _WRITES)]
    if not writes or not _writes_apart(plan, writes, returns):
        return False
    return not (has_state(plan) or reads_structure(plan) or reads_user(plan))


def _walk(plan: p.Plan) -> Iterator[p.Plan]:
    yield plan
    for child in p.children(plan):
        yield from _walk(child)


def _writes_apart(plan: p.Plan, writes: Sequence[p.Plan], returns: bool) -> bool:
    # From the top: projections of what was created, then writes, then reads.
    node = plan
    while isinstance(node, (p.Project, p.Prune, p.BuildPath)):
        node = node.input
    updates = [w for w in writes if not isinstance(w, p.Create)]
    if updates and (returns or len(writes) > 1 or not isinstance(updates[0], (p.Update, p.Merge))):
        return False
    while isinstance(node, (*_WRITES, p.Prune)):
        below = node.input
        if isinstance(node, p.Merge):
            return isinstance(below, p.Argument) and _merge_apart(node)
        node = below
    reads = list(_walk(node))
    if any(isinstance(r, _WRITES) for r in reads) or not _reads_by_index(reads):
        return False
    return all(_apart(write, reads) for write in writes)


def _reads_by_index(reads: list[p.Plan]) -> bool:
    allowed = (
        p.Argument,
        p.IndexSeek,
        p.Filter,
        p.Project,
        p.Prune,
        p.Extend,
        p.Expand,
        p.Unwind,
        p.AsEntity,
    )
    return all(isinstance(node, allowed) for node in reads)


def _apart(write: p.Plan, reads: list[p.Plan]) -> bool:
    """Whether nothing that ``write`` does can be seen by ``reads`` of another request."""
    labels = {node.label for node in reads if isinstance(node, p.IndexSeek)}
    walked = [node.types for node in reads if isinstance(node, p.Expand)]
    if isinstance(write, p.Create):
        if any(set(node.labels) & labels or (node.names and labels) for node in write.nodes):
            return False
        if walked and any(relationship.name is not None for relationship in write.relationships):
            return False
        types = {relationship.type for relationship in write.relationships}
        return not any(not asked or set(asked) & types for asked in walked)
    assert isinstance(write, p.Update)
    keys: set[str] = set()
    for item in write.items:
        if item.action != "property" or not isinstance(item.subject, Variable):
            return False
        keys.add(item.key)
    return not _keys_read(reads, keys)


def _keys_read(reads: list[p.Plan], keys: set[str]) -> bool:
    """Whether ``reads`` may look at one of ``keys``."""
    for node in reads:
        if isinstance(node, p.IndexSeek) and set(top_keys_of(node.keys)) & keys:
            return True
        for expression in _expressions(node):
            for part in _parts(expression):
                if isinstance(part, Property) and part.key in keys:
                    return True
                if isinstance(part, (Index, MapProjection)):
                    return True
                if isinstance(part, FunctionCall) and ANY_KEY in read_by_function(part):
                    return True
    return False


def _merge_apart(merge: p.Merge) -> bool:
    """One node by its key, with plain SETs: rows are handled in order by the operator itself."""
    if merge.fast != "node" or merge.named or not isinstance(merge.nodes[0].properties, MapLiteral):
        return False
    return all(item.action == "property" for item in merge.on_create + merge.on_match)


def _expressions(node: p.Plan) -> Iterator[Expression]:
    for name in field_names(type(node)) or ():
        value = getattr(node, name)
        if not isinstance(value, p.Plan):
            yield from (part for part in _parts(value) if isinstance(part, Expression))


def _parts(value: Any) -> Iterator[Any]:
    """All nodes of the expressions in a value."""
    if isinstance(value, tuple):
        for item in value:
            yield from _parts(item)
    elif not isinstance(value, p.Plan):
        names = field_names(type(value))
        if names is not None:
            yield value
            for name in names:
                yield from _parts(getattr(value, name))
