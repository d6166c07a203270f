"""Reads the labels and properties of a graph in storage version 2, which release 0.3.0 wrote.

In that version, each label and each property key has an array of its own.

An array is listed by its *place* in this sequence: the nodes that exist, each label, the
relationship table, each key of nodes, each key of relationships. Opened arrays are dense, and
compaction later makes the thin ones sparse.

``reader.py`` calls ``open_arrays``. ``top`` reads the numbers of the graph's stored directory one
after the other. With two labels, the places are 0 for the nodes, 1 and 2 for the labels, 3 for the
relationship table, and 4 onwards for the keys.
"""

from collections.abc import Sequence
from typing import Any

from rayft.graph.storage.base.blocks import DirectoryReader
from rayft.graph.storage.cells.tables import CellTable
from rayft.graph.storage.reading.state import RootState
from rayft.graph.storage.stored.cells import open_array, open_entities


def _first_places(root: RootState) -> Sequence[tuple[int, CellTable[Any]]]:
    """Return each table with the sequence number of its first array, the highest first."""
    first_key = len(root.label_names) + 2
    return [
        (first_key + len(root.key_names), root.relationship_columns),
        (first_key, root.node_columns),
        (1, root.labels_members),
    ]


def open_arrays(root: RootState, top: DirectoryReader) -> int:
    """Open a root's arrays, and return the number of adjacencies."""
    label_counts = top.numbers(len(root.label_names))
    array_count, side_count = top.numbers(2)
    for _ in range(array_count):
        place = top.number()
        if place in (0, len(label_counts) + 1):
            open_entities(root, top, of_nodes=not place)
            continue
        first, table = next(each for each in _first_places(root) if each[0] <= place)
        count = label_counts[place - 1] if table is root.labels_members else 0
        open_array(root, table, place - first, count, top)
    return side_count
