"""Estimates how much memory a write set will add to a server, before it is applied.

A write set that only removes things adds nothing. Whatever else it does counts in full, even where
it overwrites a value: the old one stays until no reader needs it. Long columns are sampled, so an
estimate takes microseconds.

A *root* is one version of the graph, and a *write set* is the list of a transaction's changes
(*steps*). A *cell* is one stored value. Strings and lists also take an entry in their column's
*heap*. ``growth_bytes`` estimates a write, and ``graph_bytes`` a whole graph.

For example, ``CREATE (:User {age: 30})`` counts as ``_NODE_BYTES + _CELL_BYTES``, if its label and
key are known. A server uses such estimates to refuse a write for which it has no memory.
"""

import sys
from collections.abc import Iterable, Sequence
from typing import Any

import numpy as np

from rayft.graph.storage.base.nested_values import nested_bytes, top_keys_of
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS
from rayft.graph.storage.cells.chunked import ChunkRows, split_by_chunk
from rayft.graph.storage.cells.tables import CellTable
from rayft.graph.storage.cells.tagged_cells import OBJECT, STRING
from rayft.graph.storage.entity_changes import (
    LabelAdded,
    NewNode,
    NewRelationship,
    NodeValue,
    RelationshipValue,
)
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.reading.state import RootState
from rayft.graph.storage.schema import (
    ANY_TYPE,
    DECLARED,
    EXISTS,
    NODE,
    RELATIONSHIP,
    SEARCHED,
    TYPE,
    VECTOR,
    ConstraintSpec,
    IndexSpec,
)
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateConstraint,
    CreateIndex,
    CreateNodes,
    CreateRelationships,
    SetNodeProperty,
    SetRelationshipProperty,
    Step,
    WriteSet,
    names_in,
)
from rayft.graph.storage.writes.index_maintenance import FILL_ROWS_MAX
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.vector import IntArray, Kind, Vector

# The next three estimates include the item's bytes in the log, which is in memory, too.
_NODE_BYTES = 16
_RELATIONSHIP_BYTES = 96
_CELL_BYTES = 28
# The size of a catalog name and its counter, excluding its characters.
_NAME_BYTES = 150
_STORED_CELL_BYTES = 9  # without the log
# The size of a value's slot in a heap, plus its entry in the dictionary that deduplicates strings.
_HEAP_ENTRY_BYTES = 80
# The bytes per index entry, including the memory needed to build it.
_INDEX_ENTRY_BYTES = 64
# The ratio of a vector's size to that of its index entry. Each dimension counts as 8 bytes
# including the log, and is quantized to one or two bits in the index.
_VECTOR_BYTES_PER_INDEX_BYTE = 32
# The memory charged for building a large vector or full-text index. Its segments move to
# files whenever they reach half of this (``stored/searches.py``), and it pauses if memory is short.
_SEARCH_BUILD_BYTES = 64 * 2**20
_SAMPLE_ROWS = 256


def growth_bytes(root: IndexReads, write_set: WriteSet) -> int:
    """Bytes that ``root`` and the log grow by; 0 if and only if the write set adds nothing."""
    size = sum([_step_bytes(root, step) for step in write_set.steps])
    if root.searches:
        for step in write_set.steps:
            indexes = _indexes_of_step(root, step)
            size += sum(
                [_search_index_bytes(root, index, step) for index in indexes if index.segmented]
            )
    if size:
        size += _names_bytes(root, write_set.steps)
    for change in write_set.projections:
        size += 2 * change.size_bytes
    return size


def memory_growth_bytes(root: IndexReads, write_set: WriteSet) -> int:
    """The part of ``growth_bytes`` that must fit in memory at one time."""
    size = growth_bytes(root, write_set)
    if write_set.has_schema:
        for step in write_set.steps:
            if isinstance(step, CreateIndex) and step.spec.kind in SEARCHED:
                # An index of few entries is built at once and cannot pause, however long its texts
                # are.
                held = max(_index_bytes(root, step.spec, FILL_ROWS_MAX), _SEARCH_BUILD_BYTES)
                size -= max(_index_bytes(root, step.spec) - held, 0)
    return size


def data_bytes(root: RootState) -> int:
    """Estimate the size of a graph with its captured changes and its projections."""
    captured = sum([segment.size for segment in root.changes.segments])
    return graph_bytes(root) + captured + root.projections.size_bytes


def catalog_bytes(root: RootState) -> int:
    """Estimate the bytes of all label, type and key names that a graph has ever had."""
    labels = root.label_names
    types = root.type_names
    keys = root.key_names
    count = len(labels.names) + len(types.names) + len(keys.names)
    return _NAME_BYTES * count + labels.characters + types.characters + keys.characters


def counted_bytes(root: RootState) -> int:
    """The size of a graph's entities and cells, without heaps and indexes."""
    columns = *root.node_columns.heap_owners(), *root.relationship_columns.heap_owners()
    cells = _STORED_CELL_BYTES * sum([column.count for column in columns])
    labels = root.labels_members
    members = labels.sparse.count + sum([bitmap.count for bitmap in labels.arrays.values()])
    # ``_NODE_BYTES`` already covers one label per node.
    cells += _STORED_CELL_BYTES * max(members - root.alive.count, 0)
    return cells + _NODE_BYTES * root.alive.count + _RELATIONSHIP_BYTES * root.table.count


def graph_bytes(root: RootState) -> int:
    """Estimate the size of a graph's contents from its counts, whether they are mapped or not.

    Unused room in chunks does not count, and neither does a heap's share of garbage.
    """
    size = counted_bytes(root)
    for column in (*root.node_columns.heap_owners(), *root.relationship_columns.heap_owners()):
        heap = column.heap
        in_heap = column.counts[STRING] + column.counts[OBJECT]
        # Count the heap in proportion to the values that cells refer to. Number 0 is null.
        size += heap.size_bytes * min(in_heap, heap.count - 1) // max(heap.count - 1, 1)
    return size + root.search_bytes()


def copied_bytes(root: RootState, nodes: IntArray, relationships: IntArray) -> int:
    """Estimate the bytes of the chunks copied to delete these entities, given as sorted ids.

    Old chunks stay alive while other roots use them. A chunk that loses few entities is not copied.
    """
    size = 0
    if len(nodes) >= _SAMPLE_ROWS:
        parts, scale = _sample_of_chunks(root.alive.packing.slots(nodes))
        size += scale * root.node_columns.copied_bytes(parts)
        size += scale * root.labels_members.copied_bytes(parts)
    if len(relationships) >= _SAMPLE_ROWS:
        parts, scale = _sample_of_chunks(root.table.packing.slots(relationships))
        size += scale * root.relationship_columns.copied_bytes(parts)
        size += scale * len(root.table.copied_chunks(parts)) * root.table.chunk_bytes
    return size


def _sample_of_chunks(slots: IntArray) -> tuple[list[ChunkRows], int]:
    """Return the pieces of every n-th chunk that the sorted ``slots`` touch, and that n."""
    numbers = slots >> CHUNK_BITS
    ranks = (np.diff(numbers, prepend=numbers[0]) != 0).cumsum()
    step = ranks.item(-1) // _SAMPLE_ROWS + 1
    return split_by_chunk(slots[ranks % step == 0]), step


def _step_bytes(root: RootState, step: Step) -> int:
    """Estimate the bytes that one step adds, without new names and search index entries."""
    match step:
        case NewNode():
            return _NODE_BYTES * max(len(step.labels), 1) + _values_bytes(step.properties.values())
        case NewRelationship():
            return _RELATIONSHIP_BYTES + _values_bytes(step.properties.values())
        case NodeValue() | RelationshipValue():
            return _values_bytes([step.value])
        case LabelAdded():
            return _NODE_BYTES
        case CreateNodes():
            size = _NODE_BYTES * max(len(step.labels), 1) * len(step.ids)
            return size + _cells_bytes(root, root.node_columns, step.ids, step.properties)
        case CreateRelationships():
            size = _RELATIONSHIP_BYTES * len(step.ids)
            return size + _cells_bytes(root, root.relationship_columns, step.ids, step.properties)
        case SetNodeProperty():
            return _cells_bytes(root, root.node_columns, step.ids, {step.key: step.values})
        case SetRelationshipProperty():
            return _cells_bytes(root, root.relationship_columns, step.ids, {step.key: step.values})
        case AddLabel():
            return _NODE_BYTES * len(step.ids)
        case CreateIndex() | CreateConstraint():
            return _index_bytes(root, step.spec)
    return 0


def _indexes_of_step(root: IndexReads, step: Step) -> Sequence[Index]:
    """The indexes that a step may add to."""
    schema = root.schema
    match step:
        case NewNode() | CreateNodes():
            return schema.indexes_on(NODE, step.labels)
        case NewRelationship() | CreateRelationships():
            return schema.on_type(step.type)
        case LabelAdded() | AddLabel():
            return schema.by_label.get(step.label, ())
        case NodeValue() | RelationshipValue():
            entity = NODE if isinstance(step, NodeValue) else RELATIONSHIP
            return schema.concerned(step.key, entity, root.names_of, step.id)
        case SetNodeProperty() | SetRelationshipProperty():
            entity = NODE if isinstance(step, SetNodeProperty) else RELATIONSHIP
            return schema.concerned(step.key, entity, root.names_of, step.ids)
    return ()


def _cells_bytes(
    root: RootState, table: CellTable[Any], ids: IntArray, values: dict[str, Vector]
) -> int:
    """Estimate the bytes of the columns ``values``, and of the unused room in their chunks."""
    total = 0
    for key, vector in values.items():
        if size := _column_bytes(vector):
            held = ids if vector.valid is None else ids[vector.valid]
            total += size + table.idle_bytes(root.key_names.ids.get(key), held)
    return total


def _names_bytes(root: RootState, steps: list[Step]) -> int:
    """Estimate the bytes of the labels, types and keys that the steps add to the catalog."""
    size = 0
    catalogs = root.label_names, root.type_names, root.key_names
    for catalog, names in zip(catalogs, names_in(steps), strict=True):
        for name in set(names):
            if name not in catalog.ids:
                size += _NAME_BYTES + 2 * len(name)
    return size


def _search_index_bytes(root: IndexReads, index: Index, step: Step) -> int:
    """Estimate the bytes that a step adds to a search index.

    A write of an indexed property counts whether or not the entity has an indexed label or type.
    """
    info = index.info
    values: dict[str, Any] = {}
    match step:
        case NewNode() | CreateNodes():
            values = step.properties if any(map(info.labels.__contains__, step.labels)) else {}
        case NewRelationship() | CreateRelationships():
            values = step.properties if step.type in info.labels else {}
        case NodeValue() | RelationshipValue():
            values = {step.key: step.value}
        case SetNodeProperty() | SetRelationshipProperty():
            values = {step.key: step.values}
        case LabelAdded() | AddLabel() if step.label in info.labels:
            rows = len(step.ids) if isinstance(step, AddLabel) else 1
            return rows * root.searches[info.name].size_bytes // max(root.live_max(index), 1)
    size = sum(
        _column_bytes(value) if isinstance(value, Vector) else _values_bytes([value])
        for key, value in values.items()
        if info.whole or key in info.top_keys
    )
    return size // _VECTOR_BYTES_PER_INDEX_BYTE if info.kind == VECTOR else size


def _values_bytes(values: Iterable[Any]) -> int:
    return sum([_CELL_BYTES + _heap_bytes(value) for value in values if value is not None])


def _heap_bytes(value: Any) -> int:
    """Estimate a value's bytes in the heap and in the log; 0 if it fits into its cell."""
    kind = type(value)
    if kind in (int, float, bool):
        return 0
    # A nested value is much smaller in the log than in memory.
    if kind is not str and (size := nested_bytes(value)):
        return _HEAP_ENTRY_BYTES + size + size // 2
    size = sys.getsizeof(value)
    if kind is list and value:  # floats are packed
        size += len(value) * (0 if type(value[0]) is float else sys.getsizeof(value[-1]))
    return _HEAP_ENTRY_BYTES + 2 * size


def _column_bytes(vector: Vector) -> int:
    """Estimate the bytes of a column's values, from a sample if they vary in size."""
    rows = len(vector)
    # The kinds below ``STRING`` need no heap.
    if vector.kind < Kind.STRING:
        return _CELL_BYTES * (rows if vector.valid is None else int(vector.valid.sum()))
    if isinstance(vector, FloatLists):
        return len(vector.matrix) * _values_bytes([[0.0] * vector.width])
    if isinstance(vector, TemporalVector):
        present = np.flatnonzero(~vector.null_mask())
        return len(present) * _values_bytes(vector.take(present[:1]).to_list())
    sample = vector.take(np.arange(0, rows, max(rows // _SAMPLE_ROWS, 1))).to_list()
    # Equal strings share one heap entry.
    if vector.kind is Kind.STRING and 2 * len(set(sample)) < len(sample):
        size = sum([_CELL_BYTES + len(text) for text in sample if text is not None])
    elif vector.kind is Kind.STRING and all(sample):
        each = _CELL_BYTES + _HEAP_ENTRY_BYTES
        size = each * len(sample) + 2 * sum(map(str.__sizeof__, sample))
    else:  # rows may share a large value, which is measured once
        sizes = {key: _values_bytes([v]) for key, v in {id(v): v for v in sample}.items()}
        size = sum([sizes[id(value)] for value in sample])
    # The sample had only nulls. Measure the other rows, since 0 must mean that nothing is added.
    if not size and len(sample) < rows:
        return _values_bytes(vector.take(~vector.null_mask()).to_list())
    return size * rows // max(len(sample), 1)


def _index_bytes(
    root: RootState, spec: IndexSpec | ConstraintSpec, rows_max: int = sys.maxsize
) -> int:
    """Estimate the bytes of the index that ``spec`` creates, for up to ``rows_max`` entities.

    The result is at least 1, since the schema grows in any case.
    """
    has_entries = spec.properties and spec.kind not in (EXISTS, TYPE, DECLARED)
    if not has_entries or spec.resolved_name() in root.schema.indexes:
        return 1
    on_nodes = spec.entity == NODE
    labels = spec.labels if isinstance(spec, IndexSpec) else (spec.label,)
    names = root.label_names if on_nodes else root.type_names
    numbers = [names.ids[label] for label in labels if label in names.ids]
    count = sum(
        root.labels_members[n].count if on_nodes else root.topology.counts.get(n, 0)
        for n in numbers
    )
    if spec.label == ANY_TYPE:
        count = root.table.count
    columns = root.node_columns if on_nodes else root.relationship_columns
    size = 1
    for key in top_keys_of(spec.properties):
        if (number := root.key_names.ids.get(key)) is not None:
            column = columns[number]
            entry_bytes = _INDEX_ENTRY_BYTES
            if spec.kind in SEARCHED:
                heap = (columns.arrays.get(number) or columns.sparse).heap
                divisor = _VECTOR_BYTES_PER_INDEX_BYTE if spec.kind == VECTOR else 2
                # The newest value in the heap stands for the size of all.
                entry_bytes += _heap_bytes(heap.values[heap.count - 1]) // divisor
            size += entry_bytes * min(count, column.count, rows_max)
    return size
