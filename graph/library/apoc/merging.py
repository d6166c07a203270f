"""``apoc.merge``: MERGE with labels, types and properties that are computed at run time.

``CALL apoc.merge.node(['User'], {id: 7}, onCreate, onMatch)`` finds the users with that id, or
creates one. ``{id: 7}`` is called the *identity*. ``_merge_node`` and ``_merge_relationship`` run
once for each input row, and each row must find what the rows before it created.

Writes are collected in ``call.changes``, and applied in batches. ``call.graph`` reads without the
pending writes, while ``call.changes.root`` applies them first, which is slow if every row does it.
So each combination of labels and identity keys has a lookup table (``_NodesByKey``) with the nodes
found and created so far, which ``call.memo`` keeps from row to row. Without an index, the table is
filled once, by a scan of the rarest label.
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


def _lookup_key(properties: Map) -> Any:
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
        self._ids_by_key: dict[Any, list[int]] = {}
        may_have_nodes = all(counts_of(root).label_count(label) for label in labels)
        self._index = index_for(root, labels, keys) if may_have_nodes else None
        if may_have_nodes and self._index is None:
            rarest = min(labels, key=counts_of(root).label_count) if labels else None
            for ids in scan_pages(root.scan_nodes, rarest, _PAGE, call.budget.check):
                self._add_stored_nodes(root, ids)

    def _add_stored_nodes(self, root: GraphReads, ids: IntArray) -> None:
        """Add to the table those of these nodes that have its labels and keys."""
        for label in self.labels:
            ids = ids[root.has_label(ids, label)]
        if not len(ids):
            return
        self._call.budget.charge(_ENTRY_BYTES * len(ids))
        held = row_keys({key: root.node_property(ids, key) for key in self.keys}, len(ids))
        for id, key in zip(ids.tolist(), held, strict=True):
            if key is not None:
                self._ids_by_key.setdefault(key, []).append(id)

    def find(self, properties: Map) -> list[int]:
        """Return the ids of the nodes with these property values, in ascending order."""
        key = _lookup_key({name: properties[name] for name in self.keys})
        if key not in self._ids_by_key and self._index is not None:
            # Pending writes need not be applied first: the nodes that this call has created are
            # already in the table.
            root = self._call.graph
            label, keys = self._index
            index = root.range_index(NODE, label, keys)
            found = root.index_lookup_one(index, tuple(properties[name] for name in keys))
            self._ids_by_key.setdefault(key, [])
            self._add_stored_nodes(root, np.array(found, dtype=np.int64))
        return self._ids_by_key.get(key, [])

    def add(self, labels: Sequence[str], properties: Map, id: int) -> None:
        """Add a new node to the table, if it has the table's labels and keys."""
        if set(self.labels) <= set(labels) and all(
            properties.get(name) is not None for name in self.keys
        ):
            known = self.find(properties)
            key = _lookup_key({name: properties[name] for name in self.keys})
            if key is not None:
                self._ids_by_key[key] = [*known, id]


def _check_identity(properties: Map, what: str) -> None:
    """Refuse null and NaN in an identity, since they equal no stored value."""
    for key, value in properties.items():
        if value is None or value != value or has_null_inside(value):
            shown = "NaN" if value != value else "null"
            raise CypherArgumentError(
                f"Cannot merge {what} because of a {shown} value for its property '{key}'.",
                code=_SEMANTIC,
                diagnostics=gql.INVALID_MERGE_PATTERN,
            )


def _merge_node(
    call: Call, labels: Any, identity: Map | None, on_create: Map | None, on_match: Map | None
) -> Iterator[NodeRef]:
    """Yield the nodes with these labels and this identity, or else a new one."""
    label_names = tuple(dict.fromkeys(labels or ()))
    if any(not isinstance(name, str) or not name for name in label_names):
        raise ValueError(
            "The list of label names may not contain any `NULL` or empty `STRING` values. If you "
            "wish to merge a `NODE` without a label, pass an empty list instead."
        )
    if not identity:
        raise ValueError("you need to supply at least one identifying property for a merge")
    _check_identity(identity, "a node")
    # The lookup tables are grouped by their first label, so a new node is checked against few
    # tables.
    tables_by_label: dict[tuple[str, ...], dict[Any, _NodesByKey]] = call.memo.setdefault(
        "kinds", {}
    )
    identity_keys: set[str] = call.memo.setdefault("keys", set())
    labels_and_keys = (label_names, tuple(sorted(identity)))
    tables = tables_by_label.setdefault(label_names[:1], {})
    if labels_and_keys not in tables:
        tables[labels_and_keys] = _NodesByKey(call, *labels_and_keys)
        identity_keys.update(identity)
    matching_ids = tables[labels_and_keys].find(identity)
    if not matching_ids:
        properties = {**identity, **(on_create or {})}
        node = call.changes.create_node(label_names, properties, merged=True)
        call.budget.add_read_dependency(Identity(True, *labels_and_keys))
        # Add the node to each table that may match it: those without labels, and those whose first
        # label it has.
        for first_label in ((), *zip(label_names, strict=True)):
            for table in tables_by_label.get(first_label, {}).values():
                table.add(label_names, properties, node.id)
        yield node
        return
    for id in matching_ids:
        call.budget.add_read_dependency(Match(True, *labels_and_keys, id))
        if on_match:
            call.changes.set_properties(NodeRef(id), on_match)
            # The update has changed a key by which some table finds nodes, so drop the tables.
            if not identity_keys.isdisjoint(on_match):
                call.memo.clear()
        yield NodeRef(id)


def _merge_relationship(
    call: Call,
    source: Any,
    type: str,
    identity: Map | None,
    on_create: Any,
    target: Any,
    on_match: Any,
) -> Iterator[RelationshipRef]:
    """Yield the relationships of this type and identity between two nodes, or else a new one."""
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
    wanted = dict(identity or {})
    _check_identity(wanted, "a relationship")
    matching_ids = _find_relationships(call, source, type, wanted, target)
    if not matching_ids:
        properties = {**wanted, **(on_create or {})}
        yield call.changes.create_relationship(source, type, target, properties, merged=True)
    for id in matching_ids:
        call.budget.add_read_dependency(Match(False, (), tuple(wanted), id))
        if on_match:
            call.changes.set_properties(RelationshipRef(id), on_match)
        yield RelationshipRef(id)


def _find_relationships(
    call: Call, source: Any, type: str, properties: Map, target: Any
) -> list[int]:
    """Find the relationships of ``type`` between two nodes that have the properties ``properties``.

    Pending writes are applied first only if an earlier row had the same nodes and type.
    """
    earlier_lookups = call.memo.setdefault("asked", set())
    lookup = (source.id, type, target.id)
    root = call.changes.root if lookup in earlier_lookups else call.graph
    earlier_lookups.add(lookup)
    candidates, _ = root.connector("out", (type,))(source.id, target.id)
    if not properties or not candidates:
        return sorted(candidates)
    ids = np.array(candidates, dtype=np.int64)
    wanted = _lookup_key(properties)
    keys = row_keys({key: root.relationship_property(ids, key) for key in properties}, len(ids))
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


def _without_stats(merge: Any) -> Any:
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
        )(_without_stats(_merge))
        MERGING.procedure(
            f"apoc.merge.{_name}WithStats{_end}({_arguments}) :: (stats :: MAP, {_column})",
            f"Finds a {_name} by its properties, or creates it, and counts what has changed.",
            writes=True,
        )(partial(_with_stats, _merge))
