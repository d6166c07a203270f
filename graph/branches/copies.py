"""Adds steps to a write set that copy nodes and relationships from another version of a graph.

A merge uses them when it resolves duplicates (``merged_constraints.py``), for example to move a
relationship to another end node.
"""

import numpy as np

from rayft.graph.branches.diff import values
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import IntArray

Ends = tuple[IntArray, IntArray]


def create_nodes(data: WriteSet, root: Root, ids: IntArray) -> None:
    """Create nodes without properties, but with their labels, which privilege checks need."""
    numbers, label_sets = root.label_sets(ids)
    for number, labels in enumerate(label_sets):
        data.create_nodes(ids[numbers == number], labels, {})


def create_relationships(
    data: WriteSet, root: Root, ids: IntArray, new_ids: IntArray, ends: Ends
) -> None:
    """Create relationships with the types of ``ids``, and without properties."""
    types = root.relationship_types(ids)
    order = np.argsort(types, kind="stable")
    if len(ids):
        for rows in np.split(order, np.flatnonzero(np.diff(types[order])) + 1):
            name = root.type_name(types.item(rows[0]))
            data.create_relationships(new_ids[rows], name, ends[0][rows], ends[1][rows], {})


def copy_properties(
    data: WriteSet, root: Root, ids: IntArray, new_ids: IntArray, of_nodes: bool
) -> None:
    """Add steps that copy all properties of each entity ``ids[i]`` to ``new_ids[i]``."""
    put = data.set_node_property if of_nodes else data.set_relationship_property
    for key, rows in root.keys_held(ids, of_nodes=of_nodes):
        put(new_ids[rows], key, values(root, ids[rows], key, of_nodes))


def copy_relationships(
    data: WriteSet, root: Root, ids: IntArray, ends: Ends, allocator: IdAllocator
) -> None:
    """Copy relationships to other ``ends``, under new ids: an id stands for one pair of nodes."""
    new_ids = allocator.relationships(len(ids)) + np.arange(len(ids), dtype=np.int64)
    create_relationships(data, root, ids, new_ids, ends)
    copy_properties(data, root, ids, new_ids, False)
