"""The methods of ``Database`` that return the graph as arrays, for machine learning.

``subgraph`` reads nodes and relationships as NumPy arrays (``client/arrays/selection.py``).
``read_arrays`` returns a Dataset of Ray Data with tensor columns (``ray_datasets.py``).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, cast

from rayft._lazy_modules import LazyModule
from rayft.client.arrays.selection import Names, Selection
from rayft.client.awaitable_methods import awaitable, awaitable_with_timeout
from rayft.client.query_runner import QueryRunner
from rayft.frames.subgraphs import Features, Subgraph

if TYPE_CHECKING:
    import ray.data

    from rayft.handle import ray_datasets
    from rayft.handle.database import Database
else:
    ray_datasets = LazyModule("rayft.handle.ray_datasets")


class ArrayMethods:
    """The mixin of ``Database`` with the methods that return arrays."""

    _runner: QueryRunner

    def subgraph(
        self,
        labels: Names = None,
        types: Names = None,
        *,
        features: Features = (),
        edge_features: Features = (),
        timeout: float | None = None,
    ) -> Subgraph:
        """Return nodes and the relationships between them as arrays, from one state of the graph.

        ::

            graph = db.subgraph("Airport", "ROUTE", features=["code", "embedding"])

        Args:
            labels, types: a name, or several of which any one must match. By default all.
            features, edge_features: the properties of nodes and of relationships to read. To give
                defaults for missing values, pass a mapping such as ``{"age": 0}``, in which None
                means no default. Lists of numbers and vectors become one matrix of their stored
                type.
            timeout: the time limit in seconds.

        Raises:
            FrameError: a feature is missing and has no default.
            QueryError: a time or memory limit is reached. A feature whose lists differ in length
                raises either of these two errors.
        """
        selection = Selection(labels, types, features, edge_features, timeout)
        pages = selection.read(self._runner, True, "subgraph")
        selection.warn_of_unknown_names(self._runner)
        return selection.subgraph(pages)

    def read_arrays(
        self,
        text: str,
        parameters: Mapping[str, Any] | None = None,
        /,
        *,
        override_num_blocks: int | None = None,
        timeout: float | None = None,
        **more: Any,
    ) -> ray.data.Dataset:
        """Return a Dataset as ``read`` does, but with embeddings as one matrix per batch.

        A column that ``Result.to_numpy`` would return as a matrix becomes a tensor column, with the
        same dtype in all blocks.
        """
        database = cast("Database", self)
        values = {**(parameters or {}), **more}
        dataset: ray.data.Dataset = ray_datasets.read_dataset(
            database, text, values, override_num_blocks, timeout, tensors=True
        )
        return dataset

    asubgraph = awaitable_with_timeout(
        subgraph,
        lambda db, work, due_at: db._threads.current_limit().in_thread(work, due_at=due_at),
    )
    aread_arrays = awaitable(read_arrays)
