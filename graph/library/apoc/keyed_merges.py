"""``rayft.refactor.mergeNodes``, which merges nodes so that imports still find them by their keys.

The *survivor* is the node into which the others are merged. It gets the *provenance records* of
all of them (``graph/library/provenance.py``), which hold their labels and key values. If the nodes
with ``id: 1`` and ``id: 2`` are merged, a later import of either id finds the survivor.

Each row of the CALL only plans its merge. ``_PlannedMerges.carry_out`` does all of them later.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.refactoring import MergeOptions, merge_into
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.hidden_values import check_nothing_hidden
from rayft.graph.library.provenance import (
    Provenance,
    is_merged,
    keyed_provenance,
    recorded,
    unique_keys,
)
from rayft.graph.storage.base.names import MERGED
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.references import NodeRef
from rayft.graph.values.vector import Vector

KEYED_MERGES = Namespace()


@KEYED_MERGES.procedure(
    "rayft.refactor.mergeNodes(nodes :: LIST<NODE>, keys = [] :: LIST<STRING>) :: (node :: NODE)",
    "Merges nodes into the first one, whose values win. Imports and refreshes still find it by the "
    "unique keys of all of them, and by the properties in `keys`.",
    writes=True,
)
def merge_nodes(call: Call, nodes: Sequence[Any] | None, keys: Any) -> Iterator[Any]:
    changes = call.changes
    # An earlier row may have merged a node away, as in the pairs (a, b) and (b, c).
    ids = list(dict.fromkeys(changes.survivors.of(node.id) for node in nodes or () if node))
    if not ids:
        return
    if not all(map(changes.root_at(ids).has_node, ids)):
        raise ValueError("a node has been deleted in this transaction.")
    first, *others = ids
    if others:
        if "merges" not in call.memo:
            call.memo["merges"] = _PlannedMerges(call)
            changes.defer(call.memo["merges"].carry_out)
        call.memo["merges"].add(first, others, keys or ())
    yield (NodeRef(first),)


class _PlannedMerges:
    """Collects the merges of all rows of one CALL, so that each group of nodes is merged only once.

    Merging row by row would rewrite a node's provenance records, and move its relationships, for
    each row that shares the node.
    """

    def __init__(self, call: Call) -> None:
        self._call = call
        self._absorbed: dict[int, list[int]] = {}  # a node -> those merged directly into it
        self._provenance: dict[int, list[Provenance]] = {}  # of each node that takes part

    def add(self, first: int, others: Sequence[int], keys: Sequence[str]) -> None:
        """Plan to merge nodes into ``first``. Raises ``ValueError`` if one of them has no key."""
        root = self._call.changes.root
        new = [id for id in (first, *others) if id not in self._provenance]
        check_nothing_hidden(self._call, new, of_nodes=True)
        for id in new:
            self._provenance[id] = _keyed_provenance(root, id, keys)
        self._absorbed.setdefault(first, []).extend(others)
        self._call.changes.survivors.add(first, others)

    def carry_out(self) -> None:
        """Merge each group of nodes into its survivor."""
        changes = self._call.changes
        for node in self._absorbed:
            if changes.survivors.of(node) == node:
                self._call.budget.check()
                changes.begin_row()
                self._merge(self._group_of(node))

    def _group_of(self, survivor: int) -> list[int]:
        """A survivor and all nodes that go into it, in the order in which their values win."""
        group = []
        waiting = [survivor]
        while waiting:
            node = waiting.pop()
            group.append(node)
            waiting += reversed(self._absorbed.get(node, ()))
        return group

    def _merge(self, ids: Sequence[int]) -> None:
        call = self._call
        root = call.changes.root_at(ids)
        first, *others = ids
        records = [record for id in ids for record in self._provenance.pop(id)]
        # Read the nodes in reverse, so that the values of earlier nodes override later ones.
        values = {key: v for id in reversed(ids) for key, v in root.node_properties(id).items()}
        survivor_properties = root.node_properties(first)
        updates = {key: value for key, value in values.items() if key not in survivor_properties}
        updates |= dict.fromkeys(_taken_keys(call, records, values)) | recorded(records)
        merge_into(call, NodeRef(first), others, updates, MergeOptions.of(None))
        call.changes.add_labels(NodeRef(first), [MERGED] * is_merged(records))


def _taken_keys(call: Call, rows: Sequence[Provenance], values: Mapping[str, Any]) -> Iterator[str]:
    """Yield the key properties that would violate a uniqueness constraint on the survivor.

    For example, an ``:A`` without an id is merged with ``(:B {id: 1})``, while another node is
    ``(:A {id: 1})``. If the ids of ``:A`` are unique, the survivor cannot take that id.
    """
    labels = [{*record.labels} for record in rows]
    for label, key in unique_keys(call.graph, set.union(*labels) - set.intersection(*labels)):
        key_values = [*map(values.get, key)]
        source_records = [
            record
            for record in rows
            if [*map(record.key, key)] == key_values and None not in key_values
        ]
        if source_records and all(label not in record.labels for record in source_records):
            index = call.root.find_index(label, key)
            columns = [Vector.from_values([value]) for value in key_values]
            if index and len(call.root.index_lookup_rows(index, columns)[1]):
                yield from key


def _keyed_provenance(root: GraphReads, id: int, keys: Sequence[str]) -> list[Provenance]:
    records = keyed_provenance(root, id, keys)
    for record in records:
        if not record.keys:
            raise ValueError(
                f"node {id} has no key. Create a uniqueness constraint, or name the key's "
                "properties in the second argument."
            )
    return records
