"""Chooses the form of a result's column for a client that reads columns.

A column stays a vector where it can be sent without a Python object for each row.

A *vector* is a column in arrays. ``result_column`` tries the cheapest form first: the vector
itself, a matrix of float lists, whole entities as one column for each property, and at last a list
of Python values.

For example, ``MATCH (n:User) RETURN n`` over many users gives a column of ids, one of labels, and
one each for ``name`` and ``age``, instead of a ``Node`` object for each row.
"""

from collections.abc import Callable
from itertools import chain, islice
from typing import Any

import numpy as np

from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.nested.entities import EntityVector
from rayft.graph.values.nested.float_lists import packed_lists
from rayft.graph.values.nested.list_operations import COPIED_ELEMENTS_MAX
from rayft.graph.values.nested.list_tables import FlatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.references import materialise_column
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.temporal.vector_fields import is_ordinary
from rayft.graph.values.vector import IntArray, Kind, Vector

_PLAIN = (Kind.BOOL, Kind.INT, Kind.FLOAT, Kind.STRING)
# The fixed cost of a column, expressed as a number of rows.
_ROWS_PER_COLUMN = 1_024  # tuning only; tests vary it from 0 to 16
# This many cells of a column cost as much as one property in an object.
_CELLS_PER_PROPERTY = 16  # tuning only; tests vary it from 1_000 to 1


def result_column(
    column: Vector, root: GraphReads, check: Callable[[], None]
) -> Vector | list[Any]:
    """Return a vector without references to the graph, or else the column's values."""
    if _may_stay_vector(column) or _is_flat_map(column):
        return column
    return (
        packed_lists(column)
        or _entities_as_columns(column, root, check)
        or materialise_column(column, root, check)
    )


def _may_stay_vector(column: Vector) -> bool:
    """Whether a column has only plain values, ordinary dates, or short plain lists."""
    if type(column) is ListVector and isinstance(column.table, FlatLists):
        return (
            column.table.elements.kind in _PLAIN
            and int(column.sizes.sum()) <= 4 * COPIED_ELEMENTS_MAX
        )
    return column.kind in _PLAIN or (type(column) is TemporalVector and is_ordinary(column))


def _is_flat_map(column: Vector) -> bool:
    """Whether a column has maps with the same keys, each of whose values may stay a vector."""
    return (
        type(column) is MapVector
        and column.present is None
        and all(_may_stay_vector(one) or _is_null(one) for one in column.fields)
    )


def _is_null(column: Vector) -> bool:
    return type(column) is Vector and column.kind is Kind.OBJECT and bool(column.null_mask().all())


def _entities_as_columns(
    column: Vector, root: GraphReads, check: Callable[[], None]
) -> Vector | None:
    """Read whole entities by columns. Returns None unless many of them share their keys."""
    if column.kind not in (Kind.NODE, Kind.RELATIONSHIP) or column.null_mask().any():
        return None
    ids = column.data
    of_nodes = column.kind is Kind.NODE
    if not (root.nodes_alive(ids) if of_nodes else root.relationships_alive(ids)).all():
        return None
    # Columns pay only if they are mostly full: each key costs a cell for every entity.
    rows_by_key = dict(islice(root.keys_held(ids, of_nodes=of_nodes), len(ids) + 1))
    cost = len(rows_by_key) * (len(ids) + _ROWS_PER_COLUMN)
    property_count = sum(map(len, rows_by_key.values()))
    if len(rows_by_key) > len(ids) or cost > _CELLS_PER_PROPERTY * property_count:
        return None
    read_structure = _label_column if of_nodes else _type_and_end_columns
    columns = [Vector(Kind.INT, ids), *read_structure(ids, root)]
    read = root.node_property if of_nodes else root.relationship_property
    for key in rows_by_key:
        check()
        values = read(ids, key)
        if not _may_stay_vector(values):
            values = packed_lists(values) or Vector.objects(values.to_list())
        columns.append(values)
    return EntityVector(columns, list(rows_by_key), root.database)


def _label_column(ids: IntArray, root: GraphReads) -> list[Vector]:
    """Return one column with the list of labels of each node."""
    numbers, sets = root.label_sets(ids)
    sizes = np.fromiter(map(len, sets), np.int64, len(sets))
    names = Vector.objects(list(chain.from_iterable(sets)), Kind.STRING)
    return [ListVector(numbers, FlatLists(sizes, names))]


def _type_and_end_columns(ids: IntArray, root: GraphReads) -> list[Vector]:
    """Return three columns: the type name, the source and the target of each relationship."""
    numbers, places = np.unique(root.relationship_types(ids), return_inverse=True)
    names = Vector.objects(list(map(root.type_name, numbers.tolist())), Kind.STRING)
    return [names.take(places), *(Vector(Kind.INT, end) for end in root.relationship_ends(ids))]
