"""``NeighborLoader``: mini-batches for training a graph neural network with PyTorch Geometric.

``Sampler.loader`` creates it. For each batch of seed nodes, it has the servers sample their
neighbourhoods, and converts the sample to a ``Data`` object. PyTorch Geometric numbers nodes and
edges from 0, so the loader also translates the database's ids to row numbers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np

from rayft.frames.extras import needed
from rayft.frames.frame import FrameError
from rayft.frames.subgraphs import RowNumbering, Subgraph
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.feature_arrays import Array


def _known_rows(numbering: RowNumbering, ids: Array) -> Array:
    """Return the row number of each id. Raises ``FrameError`` if an id is unknown."""
    rows = numbering.positions(ids)
    if (rows < 0).any():
        raise FrameError(
            "the graph has changed since this loader was made. Make a new loader, or use a"
            " sampler with freeze=True"
        )
    return rows


def seed_nodes(input_nodes: Any, node_ids: Array) -> tuple[Array, Array]:
    """Return the id and the ``input_id`` of each node that a mask or a list of rows selects."""
    count = len(node_ids)
    if hasattr(input_nodes, "cpu"):  # a tensor, which may be on a GPU
        input_nodes = input_nodes.cpu()
    chosen = np.arange(count) if input_nodes is None else np.asarray(input_nodes)
    if chosen.dtype.kind == "b" and chosen.shape == (count,):
        return node_ids[chosen], np.flatnonzero(chosen)
    are_integers = chosen.ndim == 1 and (chosen.dtype.kind in "iu" or not chosen.size)
    if not are_integers or ((chosen < 0) | (chosen >= count)).any():
        raise ValueError(
            f"input_nodes must be a mask of {count:,} Booleans, or row numbers below {count:,}."
            " To convert values of id(n), use sampler.node_ids().searchsorted(ids)"
        )
    if len(distinct(chosen)) < len(chosen):
        raise ValueError("input_nodes contains a node twice, but the seed nodes must be distinct")
    return node_ids[chosen.astype(np.int64)], np.arange(len(chosen))


@dataclass(eq=False, repr=False, kw_only=True)
class NeighborLoader:
    """Iterates over mini-batches, which ``Sampler.loader`` describes.

    Each full iteration is one epoch, and draws new samples.
    """

    sample: Callable[..., Subgraph]  # takes the ids of nodes, and ``seed``
    to_data: Callable[[Subgraph], Any]
    nodes: RowNumbering
    edges: RowNumbering | None
    seed_ids: Array
    input_ids: Array
    batch_size: int
    shuffle: bool
    drop_last: bool

    def __len__(self) -> int:
        full, rest = divmod(len(self.seed_ids), self.batch_size)
        return full + 1 if rest and not self.drop_last else full

    def __iter__(self) -> Iterator[Any]:
        torch = needed("torch")
        count = len(self.seed_ids)
        rng = np.random.default_rng(int(torch.randint(2**62, ())))
        order = rng.permutation(count) if self.shuffle else np.arange(count)
        for number in range(len(self)):
            chosen = order[number * self.batch_size : (number + 1) * self.batch_size]
            sample = self.sample(self.seed_ids[chosen], seed=int(rng.integers(2**63)))
            data = self.to_data(sample)
            data.node_id = data.n_id
            data.relationship_id = data.e_id
            data.n_id = torch.from_numpy(_known_rows(self.nodes, sample.node_ids))
            data.input_id = torch.from_numpy(self.input_ids[chosen])
            if self.edges is None:
                del data.e_id
            else:
                data.e_id = torch.from_numpy(_known_rows(self.edges, sample.relationship_ids))
            yield data

    def __repr__(self) -> str:
        return f"<NeighborLoader: {len(self):,} batches of {self.batch_size:,} nodes>"
