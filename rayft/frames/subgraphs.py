"""``Subgraph``: a part of the graph as NumPy arrays, in the form that machine learning uses.

Nodes are numbered from 0, edges are a 2 x N array of such numbers, and each selected property (a
*feature*) is an array with a row for each node or edge. ``Database.subgraph`` and the samplers
build one from arrays that the servers send (``client/arrays/selection.py``), and
``Result.to_subgraph`` from the entities in a result (``subgraph_of``).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from rayft.frames.extras import needed
from rayft.frames.frame import FrameError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values import Node, Relationship
from rayft.graph.values.feature_arrays import Array, feature_array

# The properties to read as features: one name, a list of names, or a mapping from each name to its
# default value (None for no default).
Features = str | Sequence[str] | Mapping[str, Any]


class RowNumbering:
    """Maps the ids of nodes or relationships to their positions in an array of ids."""

    def __init__(self, ids: Array) -> None:
        self._rows = ids.argsort(kind="stable")
        self._sorted_ids = ids[self._rows]

    def positions(self, ids: Array) -> Array:
        """Return the position of each id, or -1 if it is unknown."""
        if not len(self._rows):
            return np.full(ids.shape, -1)
        places = np.minimum(self._sorted_ids.searchsorted(ids), len(self._rows) - 1)
        return np.where(self._sorted_ids[places] == ids, self._rows[places], -1)


@dataclass(frozen=True, eq=False, repr=False)
class Subgraph:
    """A part of the graph as NumPy arrays, with its nodes numbered from 0 on.

    ``node_ids`` has ``id(n)`` for each number. ``edge_index`` has two rows, the numbers of the
    sources and of the targets, and ``relationship_ids`` has ``id(r)`` for each of its columns.
    ``features`` and ``edge_features`` map the name of a property to an array with a row for each
    node or edge. In a sample, the first ``batch_size`` nodes are the seed nodes.
    """

    node_ids: Array
    relationship_ids: Array
    edge_index: Array
    features: dict[str, Array]
    edge_features: dict[str, Array]
    batch_size: int | None = None

    def positions(self, node_ids: Any) -> Array:
        """Map node ids to their positions in this subgraph; -1 for a node that is not in it."""
        return RowNumbering(self.node_ids).positions(id_array(node_ids))

    def adjacency(self, weight: str | None = None) -> Any:
        """Return a ``scipy.sparse.csr_array`` with sources as rows and targets as columns.

        An entry is the number of edges, or the sum of their edge feature ``weight``.
        """
        from scipy import sparse

        count = len(self.node_ids)
        values = np.ones(len(self.relationship_ids))
        if weight is not None:
            values = _numbers(self.edge_features, weight)
        # The graph routines of older versions of SciPy take only 32 bits.
        return sparse.csr_array((values, tuple(self.edge_index.astype(np.int32))), (count, count))

    def feature_matrix(self, *names: str, dtype: Any = "float32") -> Array:
        """Return these features, or all numeric ones, side by side in one matrix.

        Raises ``FrameError`` if one was not read, or is not numeric.
        """
        chosen = names or [name for name, one in self.features.items() if one.dtype != object]
        return _side_by_side(self.features, chosen, len(self.node_ids), dtype)

    def to_torch_geometric(
        self, x: str | Sequence[str] = (), y: str | None = None, edge_attr: str | Sequence[str] = ()
    ) -> Any:
        """Return a ``Data`` of PyTorch Geometric, with the ids as ``n_id`` and ``e_id``.

        Args:
            x, edge_attr: the features and edge features that form these matrices of 32-bit floats.
            y: the feature that is to be predicted. Floats get 32 bits here, too.

        Raises:
            FrameError: a feature was not read, or is not numeric.
            MissingPackageError: ``torch`` or ``torch_geometric`` is not installed.
        """
        torch = needed("torch")
        data = needed("torch_geometric.data")
        nodes = self.node_ids
        edges = self.relationship_ids
        arrays = {"edge_index": self.edge_index, "n_id": nodes, "e_id": edges}
        if x:
            arrays["x"] = self.feature_matrix(*defaults_of(x))
        if edge_attr:
            names = list(defaults_of(edge_attr))
            arrays["edge_attr"] = _side_by_side(self.edge_features, names, len(edges), "float32")
        if y is not None:
            wanted = _numbers(self.features, y)
            arrays["y"] = wanted.astype(np.float32) if wanted.dtype.kind == "f" else wanted
        tensors = {name: torch.from_numpy(one) for name, one in arrays.items()}
        return data.Data(**tensors, num_nodes=len(nodes), batch_size=self.batch_size)

    def __repr__(self) -> str:
        sizes = f"{len(self.node_ids):,} nodes, {len(self.relationship_ids):,} edges"
        return f"<Subgraph: {sizes}, features {[*self.features, *self.edge_features]}>"


def _numbers(features: Mapping[str, Array], name: str) -> Array:
    if name not in features:
        raise FrameError(f"{name!r} is not among the features that were read: {list(features)}")
    if features[name].dtype == object:
        raise FrameError(f"the feature {name!r} has values that are not numbers")
    return features[name]


def _side_by_side(
    features: Mapping[str, Array], names: Sequence[str], rows: int, dtype: Any
) -> Array:
    columns = [_numbers(features, name).astype(dtype, copy=False) for name in names]
    return np.column_stack([np.empty((rows, 0), dtype), *columns])


def id_array(ids: Any) -> Array:
    """Convert node ids to an int64 array. Raises ``TypeError`` for non-integers, such as a mask."""
    array = np.asarray(ids)
    if array.size and array.dtype.kind not in "iu":
        raise TypeError(
            f"nodes must be given as a list or array of their id(n), not as {ids!r:.60}"
        )
    return array.astype("<i8", copy=False)


def defaults_of(features: Features) -> dict[str, Any]:
    """Map each feature's name to its default value, or to None if it has no default."""
    if isinstance(features, Mapping):
        return dict(features)
    return dict.fromkeys([features] if isinstance(features, str) else features)


def filled_feature(
    name: str, default: Any, entity: str, ids: Array, is_present: Array, pages: Sequence[Array]
) -> Array:
    """Concatenate the pages of a property's values, and fill missing values with ``default``.

    ``is_present`` says which of ``ids`` have the property, and ``pages`` hold just their values, in
    batches. ``entity`` is "node" or "relationship", for messages. Raises ``FrameError``.
    """
    if len({page.shape[1:] for page in pages}) > 1:
        raise FrameError(
            f"the values of {name!r} differ in length, but all values of a feature must have the "
            "same length"
        )
    if pages and is_present.all():
        return np.concatenate(pages)
    if default is None:
        if not len(ids):
            return np.empty(0)
        raise FrameError(
            f"the {entity} with the id {ids[~is_present][0]} has no property {name!r}. Check the "
            f"name, or give the features as a mapping with defaults, such as {{{name!r}: 0}}"
        )
    default = list(default) if type(default) is tuple else default
    is_numpy = isinstance(default, (np.ndarray, np.generic))
    filler = np.asarray(default)[None] if is_numpy else feature_array([default])
    values = np.concatenate(pages or [filler[:0]])
    if filler.shape[1:] != values.shape[1:]:
        raise FrameError(
            f"the default of {name!r} must have the shape of its values, which is "
            f"{values.shape[1:]}, as numpy.zeros({values.shape[1:]}) has"
        )
    keeps_type = values.dtype.kind == "f" and filler.dtype != object
    dtype = values.dtype if keeps_type else np.result_type(values.dtype, filler.dtype)
    whole = np.empty((len(ids), *values.shape[1:]), dtype)
    whole[is_present] = values
    whole[~is_present] = filler
    return whole


def subgraph_of(
    entities: Sequence[Node | Relationship], features: Features, edge_features: Features
) -> Subgraph:
    """Build a ``Subgraph`` from a result's entities. Missing end nodes get no properties."""
    edges = {one.id: one for one in entities if isinstance(one, Relationship)}
    nodes = {one.id: one for one in entities if isinstance(one, Node)}
    ends = id_array([(one.start, one.end) for one in edges.values()]).reshape(-1, 2).T
    node_ids = distinct(np.append(id_array(list(nodes)), ends))
    edge_ids = id_array(list(edges))
    return Subgraph(
        node_ids,
        edge_ids,
        np.ascontiguousarray(node_ids.searchsorted(ends)),
        _features_of(nodes, "node", node_ids, features),
        _features_of(edges, "relationship", edge_ids, edge_features),
    )


def _features_of(
    entities: Mapping[int, Node | Relationship], entity: str, ids: Array, features: Features
) -> dict[str, Array]:
    arrays = {}
    rows = [entities[i].properties if i in entities else {} for i in ids.tolist()]
    for name, default in defaults_of(features).items():
        is_present = np.array([name in row for row in rows], np.bool_)
        values = [row[name] for row in rows if name in row]
        try:
            pages = [feature_array(values)] if values else []
        except ValueError as error:
            raise FrameError(
                f"{name!r} {error}, but all values of a feature must have the same length"
            ) from None
        arrays[name] = filled_feature(name, default, entity, ids, is_present, pages)
    return arrays
