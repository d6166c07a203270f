"""``apoc.merge``: MERGE with dynamic labels, types and properties.

Rows run one after another, and each finds what those before it created. Each combination of labels
and property keys (a *kind*) has a lookup table, which caches the nodes found and created so far.
Without an index, the table is filled once for all rows, by a scan of the rarest label.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import numpy as np
from msgspec.structs import asdict

from rayft.graph import gql
from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher.operators.writes.merge_lookups import index_for, row_keys
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.errors import CypherArgumentError
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.texts import camel_case
from rayft.graph.storage.base.nested_values import has_null_inside
from rayft.graph.storage.read_dependencies import Identity, Match
from rayft.graph.storage.reading.interface import GraphReads, scan_pages
from rayft.graph.storage.schema import NODE
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.semantics import NAN_KEY, group_key
from rayft.graph.values.vector import IntArray

MERGING = Namespace()
Map = Mapping[str, Any]
_PAGE = 8_192  # tuning only; tests vary it from 1 to 16
_ENTRY_BYTES = 200
_SEMANTIC = "Neo.ClientError.Statement.SemanticError"


def _key(properties: Map) -> Any:
    """The lookup key for these property values; ``None`` if they can match no node."""
    found = tuple([group_key(value) for value in properties.values()])
    return None if NAN_KEY in found else found


class _NodesByKey:
    """A lookup table from property values to the nodes that have a given set of labels."""

    def __init__(self, call: Call, labels: tuple[str, ...], keys: tuple[str, ...]) -> None:
        root = call.changes.root
        self.labels = labels
        self.keys = keys
        self._call = call
        self._known: dict[Any, list[int]] = {}
        known = all(counts_of(root).label_count(label) for label in labels)
        self._index = index_for(root, labels, keys) if known else None
        if known and self._index is None:
            rarest = min(labels, key=counts_of(root).label_count) if labels else None
            for ids in scan_pages(root.scan_nodes, rarest, _PAGE, call.budget.check):
                self._remember(root, ids)

    def _remember(self, root: GraphReads, ids: IntArray) -> None:
        for label in self.labels:
            ids = ids[root.has_label(ids, label)]
        if not len(ids):
            return
        self._call.budget.charge(_ENTRY_BYTES * len(ids))
        held = row_keys({key: root.node_property(ids, key) for key in self.keys}, len(ids))
        for id, key in zip(ids.tolist(), held, strict=True):
            if key is not None:
                self._known.setdefault(key, []).append(id)

    def find(self, properties: Map) -> list[int]:
        """Return the ids of the nodes with these property values, in ascending order."""
        key = _key({name: properties[name] for name in self.keys})
        if key not in self._known and self._index is not None:
            # Pending writes need not be applied first: the nodes that this call has created are
            # already in the table.
            root = self._call.graph
            label, keys = self._index
            index = root.range_index(NODE, label, keys)
            found = root.index_lookup_one(index, tuple(properties[name] for name in keys))
            self._known.setdefault(key, [])
            self._remember(root, np.array(found, dtype=np.int64))
        return self._known.get(key, [])

    def add(self, labels: Sequence[str], properties: Map, id: int) -> None:
        """Add a new node to the table, if it has the table's labels and keys."""
        if set(self.labels) <= set(labels) and all(
            properties.get(name) is not None for name in self.keys
        ):
            known = self.find(properties)
            key = _key({name: properties[name] for name in self.keys})
            if key is not None:
                self._known[key] = [*known, id]


def _refuse_unequal(properties: Map, what: str) -> None:
    for key, value in properties.items():
        if value is None or value != value or has_null_inside(value):
            shown = "NaN" if value != value else "null"
            raise CypherArgumentError(
                f"Cannot merge {what} because of a {shown} value for its property '{key}'.",
                code=_SEMANTIC,
                diagnostics=gql.INVALID_MERGE_PATTERN,
            )


def _merge_node(
    call: Call, labels: Any, identity: Map | None, created: Map | None, matched: Map | None
) -> Iterator[NodeRef]:
    names = tuple(dict.fromkeys(labels or ()))
    if any(not isinstance(name, str) or not name for name in names):
        raise ValueError(
            "The list of label names may not contain any `NULL` or empty `STRING` values. If you "
            "wish to merge a `NODE` without a label, pass an empty list instead."
        )
    if not identity:
        raise ValueError("you need to supply at least one identifying property for a merge")
    _refuse_unequal(identity, "a node")
    # The lookup tables are grouped by their first label, so a new node is checked against few
    # tables.
    kinds: dict[tuple[str, ...], dict[Any, _NodesByKey]] = call.memo.setdefault("kinds", {})
    keys: set[str] = call.memo.setdefault("keys", set())
    place = (names, tuple(sorted(identity)))
    alike = kinds.setdefault(names[:1], {})
    if place not in alike:
        alike[place] = _NodesByKey(call, *place)
        keys.update(identity)
    found = alike[place].find(identity)
    if not found:
        properties = {**identity, **(created or {})}
        node = call.changes.create_node(names, properties, merged=True)
        call.budget.add_read_dependency(Identity(True, *place))
        for first in ((), *zip(names, strict=True)):
            for kind in kinds.get(first, {}).values():
                kind.add(names, properties, node.id)
        yield node
        return
    for id in found:
        call.budget.add_read_dependency(Match(True, *place, id))
        if matched:
            call.changes.set_properties(NodeRef(id), matched)
            if not keys.isdisjoint(matched):
                call.memo.clear()
        yield NodeRef(id)


def _merge_relationship(
    call: Call,
    source: Any,
    type: str,
    identity: Map | None,
    created: Any,
    target: Any,
    matched: Any,
) -> Iterator[RelationshipRef]:
    if not type:
        raise ValueError(
            "It is not possible to merge a `RELATIONSHIP` without a `RELATIONSHIP` type."
        )
    if source is None or target is None:
        raise CypherArgumentError(
            "Cannot merge a relationship, because the node at one of its ends is null.",
            code=_SEMANTIC,
            diagnostics=gql.INVALID_MERGE_PATTERN,
        )
    held = dict(identity or {})
    _refuse_unequal(held, "a relationship")
    found = _between(call, source, type, held, target)
    if not found:
        properties = {**held, **(created or {})}
        yield call.changes.create_relationship(source, type, target, properties, merged=True)
    for id in found:
        call.budget.add_read_dependency(Match(False, (), tuple(held), id))
        if matched:
            call.changes.set_properties(RelationshipRef(id), matched)
        yield RelationshipRef(id)


def _between(call: Call, source: Any, type: str, held: Map, target: Any) -> list[int]:
    """Find the relationships of ``type`` between two nodes that have the properties ``held``.

    Pending writes are applied first only if an earlier row had the same nodes and type.
    """
    asked = call.memo.setdefault("asked", set())
    place = (source.id, type, target.id)
    root = call.changes.root if place in asked else call.graph
    asked.add(place)
    found, _ = root.connector("out", (type,))(source.id, target.id)
    if not held or not found:
        return sorted(found)
    ids = np.array(found, dtype=np.int64)
    wanted = _key(held)
    keys = row_keys({key: root.relationship_property(ids, key) for key in held}, len(ids))
    return sorted(
        id for id, key in zip(ids.tolist(), keys, strict=True) if key is not None and key == wanted
    )


_NODE = (
    "labels :: LIST<STRING>, identProps :: MAP, onCreateProps = {} :: MAP, onMatchProps = {} :: MAP"
)
_RELATIONSHIP = (
    "startNode :: NODE, relType :: STRING, identProps :: MAP, onCreateProps :: MAP, "
    "endNode :: NODE, onMatchProps = {} :: MAP"
)


def _with_stats(merge: Any, call: Call, *arguments: Any) -> Iterator[Any]:
    """Run a merge procedure, and yield a map of its change counts with each entity."""
    counters = call.execution.writer.counters
    call.changes.flush()
    before = asdict(counters)
    found = list(merge(call, *arguments))
    call.changes.flush()
    stats = {camel_case(key): count - before[key] for key, count in asdict(counters).items()}
    yield from ((stats, entity) for entity in found)


def _alone(merge: Any) -> Any:
    return lambda call, *arguments: ((entity,) for entity in merge(call, *arguments))


for _name, _arguments, _column, _merge in (
    ("node", _NODE, "node :: NODE", _merge_node),
    ("relationship", _RELATIONSHIP, "rel :: RELATIONSHIP", _merge_relationship),
):
    for _end in ("", ".eager"):
        MERGING.procedure(
            f"apoc.merge.{_name}{_end}({_arguments}) :: ({_column})",
            f"Finds a {_name} by its properties, or creates it, as MERGE does.",
            writes=True,
        )(_alone(_merge))
        MERGING.procedure(
            f"apoc.merge.{_name}WithStats{_end}({_arguments}) :: (stats :: MAP, {_column})",
            f"Finds a {_name} by its properties, or creates it, and counts what has changed.",
            writes=True,
        )(partial(_with_stats, _merge))
