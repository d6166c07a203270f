"""Finds the existing matches of a MERGE for many rows at once, for ``merge.py``.

Nodes are found by their labels and property values, through an index if one fits. Relationships are
found by their end nodes.

A result "(rows, ids)" is two arrays of equal length: input row ``rows[i]`` matches the entity
``ids[i]``. A row may occur several times, or not at all. A *hub* is a node with very many
relationships.
"""

from collections.abc import Collection, Iterator
from itertools import chain
from operator import eq
from typing import Any

import numpy as np

from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher.expressions.labels import rows_by_names
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.expand import relationships_between
from rayft.graph.cypher.operators.scans import all_ids
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, POINT, SEARCHED, TEXT
from rayft.graph.traversal.stored import expand_pieces
from rayft.graph.values.references import boxed
from rayft.graph.values.semantics import equals, group_key
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# Up to this degree, reading a node's relationships of all types is faster than reading by type.
_ALL_TYPES_DEGREE_MAX = 512  # tuning only; tests vary it from 0 to 4
# Hashing a relationship costs as much as testing it for so many rows.
_HASH_COST = 32  # tuning only; tests vary it from 0 to 2
_MATCH_BYTES = 48  # the memory of three ids, twice
_NO_IDS: IntArray = np.empty(0, dtype=np.int64)


def value_keys(vector: Vector) -> list[Any]:
    """A hashable key for each value; ``None`` for one with a NaN, which equals nothing."""
    if vector.kind is Kind.STRING or vector.kind is Kind.INT:
        return vector.to_list()
    return [None if equals(v, v) is False else group_key(v) for v in boxed(vector)]


def row_keys(columns: dict[str, Vector], rows: int) -> list[Any]:
    """Combine each row's values into a hashable tuple, or None if one can equal nothing (NaN)."""
    if not columns:
        return [()] * rows
    lists = [value_keys(vector) for vector in columns.values()]
    keys = list(zip(*lists, strict=True))
    has_unequal = any(None in values for values in lists)
    return [None if None in key else key for key in keys] if has_unequal else keys


def matching_nodes(
    execution: Execution, labels: tuple[str, ...], wanted: Chunk
) -> tuple[IntArray, IntArray]:
    """Return the (rows, ids) of the nodes with ``labels`` and a row's values as properties."""
    root = execution.context.root
    columns = wanted.columns
    if (pairs := _in_exact_index(root, labels, columns)) is not None:
        return pairs
    # Otherwise read the properties of all candidates, and join them with the rows by hash.
    keys = row_keys(columns, wanted.length)
    ids_by_key: dict[Any, list[int]] = {key: [] for key in keys}
    for ids in _candidates(execution, labels, columns, keys):
        for label in labels:
            ids = ids[root.has_label(ids, label)]
        stored = row_keys({key: root.node_property(ids, key) for key in columns}, len(ids))
        for id, key in zip(ids.tolist(), stored, strict=True):
            if key is not None and key in ids_by_key:
                ids_by_key[key].append(id)
    row_ids = [*map(ids_by_key.__getitem__, keys)]
    return np.arange(len(keys)).repeat([*map(len, row_ids)]), np.fromiter(chain(*row_ids), np.int64)


def _candidates(
    execution: Execution, labels: tuple[str, ...], columns: dict[str, Vector], keys: list[Any]
) -> Iterator[IntArray]:
    """Yield ascending ids that include all matches: from an index on some keys, or by a scan."""
    root = execution.context.root
    if (index := index_for(root, labels, columns)) is not None:
        # ``index[1]`` are the indexed property keys. Look up each distinct combination of them
        # once.
        positions = [[*columns].index(key) for key in index[1]]
        row_by_index_key = {
            tuple(key[p] for p in positions): row for row, key in enumerate(keys) if key
        }
        places = np.fromiter(row_by_index_key.values(), np.int64)
        probes = [columns[key].take(places) for key in index[1]]
        yield distinct(root.index_lookup_rows(root.range_index(NODE, *index), probes)[1])
        return
    rarest = min(labels, key=counts_of(root).label_count) if labels else None
    yield from all_ids(execution, Kind.NODE, rarest)


def _in_exact_index(
    root: GraphReads, labels: tuple[str, ...], columns: dict[str, Vector]
) -> tuple[IntArray, IntArray] | None:
    """Return the (rows, ids) of all matching nodes; None unless an index has all of the keys."""
    index = index_for(root, labels, columns)
    if index is None or len(set(index[1])) < len(columns):
        return None
    info = root.range_index(NODE, *index)
    if len(labels) > 1 and info.constraint is None:  # each row could find many without the labels
        return None
    rows, ids = root.index_lookup_rows(info, [columns[key] for key in index[1]])
    for label in labels:
        if label != index[0]:
            has_label = root.has_label(ids, label)
            rows = rows[has_label]
            ids = ids[has_label]
    return rows, ids


def index_for(
    root: GraphReads, labels: tuple[str, ...], columns: Collection[str]
) -> tuple[str, tuple[str, ...]] | None:
    """Return (label, keys) of the widest node index whose keys are all in ``columns``, or None."""
    best: tuple[str, tuple[str, ...]] | None = None
    for info in [info for label in labels for info in root.indexes_on(NODE, label)]:
        if not info.properties or info.has_paths:
            continue
        if info.kind in (TEXT, POINT, *SEARCHED):  # these index only some types of value
            continue
        usable = all(key in columns for key in info.properties)
        if usable and (best is None or len(info.properties) > len(best[1])):
            best = (info.label, tuple(info.properties))
    return best


def shares_hubs(root: GraphReads, nodes: IntArray, direction: str, type: str) -> bool:
    """Whether so many rows expand the same nodes that ``matching_neighbours`` is faster."""
    if len(nodes) <= max(_HASH_COST, 1) or root.dangling:
        return False
    hubs, rows = np.unique(nodes, return_counts=True)
    degrees = root.degree(hubs, direction, (type,))
    return bool((degrees * rows).sum() > _HASH_COST * (degrees.sum() + len(nodes)))


def matching_neighbours(
    execution: Execution,
    nodes: IntArray,
    way: tuple[str, str],
    labels: tuple[str, ...],
    wanted: list[Chunk],
) -> IntArray:
    """Return the (rows, relationships, neighbours) that match, expanding each of ``nodes`` once.

    ``way`` is a direction and a type. ``wanted`` has the neighbour's and the relationship's values.
    """
    root = execution.context.root
    hubs = distinct(nodes)
    of_node, of_link = (each.columns for each in wanted)
    wanted_keys = map(value_keys, (*of_node.values(), *of_link.values()))
    keys = [*zip(nodes.tolist(), *wanted_keys, strict=True)]
    # Map each row's key (its node and values) to its (relationship, neighbour) pairs.
    matches: dict[Any, list[tuple[int, int]]] = {key: [] for key in keys if None not in key}
    for places, links, ends in expand_pieces(root, hubs, way[0], way[1:]):
        execution.budget.check()
        vectors = [root.node_property(ends, key) for key in of_node]
        vectors += [root.relationship_property(links, key) for key in of_link]
        stored = [*zip(hubs[places].tolist(), *map(value_keys, vectors), strict=True)]
        is_match = np.fromiter(map(matches.__contains__, stored), np.bool_)
        for label in labels:
            is_match &= root.has_label(ends, label)
        for place in is_match.nonzero()[0].tolist():
            matches[stored[place]].append((links.item(place), ends.item(place)))
    arrays = {key: np.array(pairs, np.int64) for key, pairs in matches.items() if pairs}
    counts = [len(matches.get(key, ())) for key in keys]
    with execution.budget.reserving(_MATCH_BYTES * sum(counts)):
        pairs = np.concatenate([_NO_IDS.reshape(0, 2), *(arrays[k] for k in keys if k in arrays)])
        return np.vstack((np.arange(len(keys)).repeat(counts), pairs.T))


def matching_relationships(
    execution: Execution,
    ends: tuple[IntArray, IntArray],
    direction: str,
    types: str | list[str],
    columns: dict[str, Vector],
) -> tuple[IntArray, IntArray]:
    """Return the (rows, ids) of the relationships between a row's ends that have its values.

    ``types`` is one type for all rows, or a type for each.
    """
    root = execution.context.root
    if isinstance(types, str):
        between = relationships_between(root, *ends, direction, (types,))
    else:
        between = _named_between(root, *ends, direction, types)
    found_rows = [_NO_IDS]
    found_ids = [_NO_IDS]
    for rows, ids in between:
        execution.budget.check()
        same = np.ones(len(ids), np.bool_)
        if len(ids):
            for key, vector in columns.items():
                same &= _are_equal(root.relationship_property(ids, key), vector.take(rows))
        found_rows.append(rows[same])
        found_ids.append(ids[same])
    return np.concatenate(found_rows), np.concatenate(found_ids)


def _named_between(
    root: GraphReads, sources: IntArray, targets: IntArray, direction: str, types: list[str]
) -> Iterator[tuple[IntArray, IntArray]]:
    """Like ``relationships_between``, with a type for each row."""
    type_ids = {name: root.type_id(name) for name in set(types)}
    wanted = np.array([-1 if type_ids[name] is None else type_ids[name] for name in types])
    # Rows with a low degree at one end read all types at once. The others are read type by type.
    degrees = np.minimum(*(root.degree_bounds(ends, "both") for ends in (sources, targets)))
    low_degree_rows = np.flatnonzero(degrees <= _ALL_TYPES_DEGREE_MAX)
    for rows, ids in relationships_between(
        root, sources[low_degree_rows], targets[low_degree_rows], direction, None
    ):
        found_rows = low_degree_rows[rows]
        same = root.relationship_types(ids) == wanted[found_rows]
        yield found_rows[same], ids[same]
    hubs = np.flatnonzero(degrees > _ALL_TYPES_DEGREE_MAX)
    for names, places in rows_by_names([types[row] for row in hubs.tolist()]).items():
        hub_rows = hubs[places]
        for rows, ids in relationships_between(
            root, sources[hub_rows], targets[hub_rows], direction, names
        ):
            yield hub_rows[rows], ids


def _are_equal(stored: Vector, wanted: Vector) -> BoolArray:
    """Compare two columns row by row. ``wanted`` has no null and no NaN."""
    if stored.typed and stored.kind is wanted.kind:
        same: BoolArray = (stored.data == wanted.data) & ~stored.null_mask()
        return same
    return np.fromiter(map(eq, value_keys(stored), value_keys(wanted)), np.bool_)
