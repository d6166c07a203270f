"""The methods of ``Sampler``, which samples neighbourhoods and random walks on the servers.

Programs use it to train graph neural networks. Each method calls a procedure ``rayft.arrays.*``,
and assembles the arrays that it returns (``client/arrays/selection.py``).

By default, all calls read one fixed state of the graph: a branch that refuses writes. Unlike a
transaction's snapshot, a branch exists on all servers, survives the loss of one, and may last
longer than a query.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, Self

import numpy as np

from rayft.bolt import status as codes
from rayft.client.arrays.selection import Pages, Selection, joined_ids
from rayft.client.awaitable_methods import awaitable
from rayft.client.errors import QueryError
from rayft.frames.subgraphs import RowNumbering, Subgraph, id_array
from rayft.graph.values.feature_arrays import Array
from rayft.handle.arrays.neighbor_loader import NeighborLoader, seed_nodes
from rayft.handle.branch import BranchMethods

if TYPE_CHECKING:
    from rayft.handle.database import Database

Direction = Literal["in", "out", "both"]


class SamplerMethods:
    """The base class that implements the methods of ``Sampler``."""

    database: Database
    _selection: Selection
    # Set only in the original sampler, so that no copy drops the branch.
    _branch: BranchMethods | None
    _is_frozen: bool

    @classmethod
    def _made(cls, database: Database, selection: Selection, branch: BranchMethods | None) -> Self:
        self = cls()
        self.database = database
        self._selection = selection
        self._branch = branch
        self._is_frozen = branch is not None
        return self

    def node_ids(self) -> Array:
        """Return ``id(n)`` of all nodes that have one of the sampler's labels, ascending."""
        return joined_ids(self._read("nodes")["nodes"])

    def sample(
        self, nodes: Any, fan_outs: Sequence[int], *, seed: int, direction: Direction = "in"
    ) -> Subgraph:
        """Return a sample of the neighbourhoods of some nodes, with its features.

        Each hop draws relationships, uniformly and without replacement, for the nodes that the
        hop before has added. An edge leads from the drawn neighbour to the node for which it was
        drawn, as messages flow in a graph neural network.

        Args:
            nodes: the seed nodes' ``id(n)``, without duplicates. These nodes come first in the
                sample, in this order.
            fan_outs: for each hop, the maximum number of relationships per node: up to 1,000, or -1
                for all.
            seed: the random seed, a non-negative integer.
            direction: whether a node's incoming or outgoing relationships are drawn, or both.

        Raises:
            QueryError: a node does not exist, an argument is wrong, or a limit is reached.
            FrameError: a feature is missing and has no default.
        """
        ids = id_array(nodes)
        pages = self._read(
            "sample", nodes=ids.tobytes(), fanOuts=fan_outs, seed=seed, direction=direction
        )
        return self._selection.subgraph(pages, ids.size)

    def batches(
        self,
        nodes: Any,
        fan_outs: Sequence[int],
        *,
        batch_size: int,
        seed: int,
        direction: Direction = "in",
    ) -> Iterator[Subgraph]:
        """Shuffle the nodes, and yield a ``sample`` for each ``batch_size`` of them.

        The result is one epoch, and can be iterated once. For PyTorch Geometric, use ``loader``.
        """
        _check_batch_size(batch_size)
        rng = np.random.default_rng(seed)
        ids = rng.permutation(id_array(nodes).ravel())
        for start in range(0, len(ids), batch_size):
            some = ids[start : start + batch_size]
            own_seed = int(rng.integers(2**63))
            yield self.sample(some, fan_outs, seed=own_seed, direction=direction)

    def loader(
        self,
        num_neighbors: Sequence[int],
        input_nodes: Any = None,
        *,
        batch_size: int = 1,
        shuffle: bool = False,
        drop_last: bool = False,
        x: str | Sequence[str] = (),
        y: str | None = None,
        edge_attr: str | Sequence[str] = (),
        e_id: bool = False,
        direction: Direction = "in",
    ) -> NeighborLoader:
        """Return a loader that works like the ``NeighborLoader`` of PyTorch Geometric.

        It has a length, and each iteration is a new epoch of ``Data`` objects. Its random numbers
        follow ``torch.manual_seed``. Nodes are numbered as in ``node_ids``, which is also their
        order in a ``subgraph`` with the sampler's labels. A batch has these numbers as ``n_id``,
        and ``input_id`` and ``batch_size`` as usual. ``node_id`` and ``relationship_id`` have the
        values of Cypher's ``id``.

        Args:
            num_neighbors: for each hop, the maximum number of neighbours per node: up to 1,000, or
                -1 for all.
            input_nodes: the numbers of the nodes to start from, or a Boolean mask. By default all.
            batch_size, shuffle, drop_last: as in PyTorch's ``DataLoader``.
            x, y, edge_attr: the sampler's features, as in ``Subgraph.to_torch_geometric``.
            e_id: whether batches have ``e_id``, the edges' numbers in a ``subgraph`` with the
                sampler's labels and types. This reads the ids of all relationships once.
            direction: as in ``sample``.

        Raises:
            ValueError: ``input_nodes`` or ``batch_size`` is invalid.
        """
        _check_batch_size(batch_size)
        node_ids = self.node_ids()
        edges = None
        seed_ids, input_ids = seed_nodes(input_nodes, node_ids)
        if e_id:
            pages = self._read("subgraph", nodeFeatures=[], relationshipFeatures=[])
            edges = RowNumbering(joined_ids(pages["edges"]))
        return NeighborLoader(
            sample=partial(self.sample, fan_outs=num_neighbors, direction=direction),
            to_data=partial(Subgraph.to_torch_geometric, x=x, y=y, edge_attr=edge_attr),
            nodes=RowNumbering(node_ids),
            edges=edges,
            seed_ids=seed_ids,
            input_ids=input_ids,
            batch_size=batch_size,
            shuffle=shuffle,
            drop_last=drop_last,
        )

    def walks(self, nodes: Any, steps: int, *, seed: int, direction: Direction = "out") -> Array:
        """Return a uniform random walk from each node, as a row of ``steps + 1`` ids.

        A node may be given several times. If a walk reaches a dead end, the rest of its row is -1.
        Raises ``QueryError``.
        """
        ids = id_array(nodes).tobytes()
        pages = self._read("walks", nodes=ids, steps=steps, seed=seed, direction=direction)
        return joined_ids(pages["walks"])

    def close(self) -> None:
        """Drop the sampler's frozen branch. On a copy, such as a Ray task's, this does nothing."""
        self.__exit__(None, None, None)

    async def _in_thread(self, work: Callable[[], Any]) -> Any:
        return await self.database._threads.in_thread(work)

    anode_ids = awaitable(node_ids, _in_thread)
    asample = awaitable(sample, _in_thread)
    awalks = awaitable(walks, _in_thread)

    async def aclose(self) -> None:
        """Release the state as ``close`` does, without blocking the event loop."""
        await self.__aexit__(None, None, None)

    def _read(self, procedure: str, **options: Any) -> Pages:
        # A frozen sampler's branch never changes, so any server that has it can answer without
        # asking the leader.
        level = "bookmark" if self._is_frozen else True
        try:
            return self._selection.read(self.database._runner, level, procedure, **options)
        except QueryError as error:
            if self._is_frozen and error.code == codes.DATABASE_NOT_FOUND:
                error.add_note("The sampler was closed, or has expired (expires_in).")
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: Any, error: Any, trace: Any) -> None:
        if self._branch is not None:
            self._branch.__exit__(kind, error, trace)
            self._branch = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None:
        await self.database._threads.in_thread(lambda: self.__exit__(kind, error, trace))

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_branch": None}

    def __repr__(self) -> str:
        return f"<Sampler of {self.database.name or '(home)'}>"


def _check_batch_size(batch_size: int) -> None:
    if batch_size < 1:
        raise ValueError(f"batch_size must be at least 1, not {batch_size}")
