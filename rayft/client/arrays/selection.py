"""Reads a selection of the graph as NumPy arrays, for ``subgraph`` and the samplers.

The procedures ``rayft.arrays.*`` return each array in pages: rows with the array's name, its dtype,
its shape and a slice of its data. A ``Selection`` calls a procedure with its labels, types and
features, groups the pages by name, and joins them into a ``Subgraph``.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

import numpy as np

from rayft.bolt import status as codes
from rayft.client.errors import QueryError
from rayft.client.handle_result import Result
from rayft.client.query_runner import RECONNECT_SECONDS_MAX, QueryOptions, QueryRunner
from rayft.client.retries import retried
from rayft.frames.subgraphs import Features, Subgraph, defaults_of, filled_feature
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.values.feature_arrays import Array

Names = str | Sequence[str] | None
Pages = Mapping[str, list[Array]]
Run = Callable[[str, Mapping[str, Any], QueryOptions], Result]


class Selection:
    """Selects the labels, types and features to read as arrays, and holds each call's timeout."""

    def __init__(
        self,
        labels: Names,
        types: Names,
        features: Features,
        edge_features: Features,
        timeout: float | None,
    ) -> None:
        self._defaults = {"node": defaults_of(features), "relationship": defaults_of(edge_features)}
        self._timeout = timeout
        self._options = {
            "labels": [labels] if isinstance(labels, str) else labels,
            "types": [types] if isinstance(types, str) else types,
            **{f"{entity}Features": list(names) for entity, names in self._defaults.items()},
        }

    def warn_of_unknown_names(self, runner: QueryRunner) -> None:
        """Pass on the warnings that a query with these labels, types and properties would get."""
        names = {
            option: [quoted_name(one) for one in given if isinstance(one, str) and one]
            for option, given in self._options.items()
            if given is not None
        }
        labels, types = ("|".join(names.pop(option, ())) for option in ("labels", "types"))
        keys = ", ".join(f"n.{key}" for keys in names.values() for key in keys)
        if labels or types or keys:
            pattern = f"(n{labels and ':'}{labels})-[{types and ':'}{types}]->()"
            text = f"EXPLAIN MATCH {pattern} RETURN [{keys}]"
            with suppress(QueryError):  # the actual procedure call reports any error
                runner.run(text, {}, QueryOptions(True, timeout=self._timeout))._report(text, None)

    def read(self, runner: QueryRunner, level: bool | str, procedure: str, **more: Any) -> Pages:
        """Call a procedure, and retry if its server is lost in the middle of the answer."""
        started = QueryOptions(level, timeout=self._timeout).started()
        return retried(
            lambda: self._pages(runner.run, started, procedure, more),
            self._timeout or RECONNECT_SECONDS_MAX,
            # A retry would need the same memory.
            lambda error: error.retryable and error.code != codes.MEMORY_POOL_OUT_OF_MEMORY,
        )

    def read_once(self, run: Run, procedure: str) -> Pages:
        """Call a procedure without retries, as a transaction must."""
        return self._pages(run, QueryOptions(True, timeout=self._timeout), procedure, {})

    def _pages(
        self, run: Run, options: QueryOptions, procedure: str, more: Mapping[str, Any]
    ) -> Pages:
        values = {"o": {**self._options, **more}}
        pages = defaultdict[str, list[Array]](list)
        for name, *page in run(f"CALL rayft.arrays.{procedure}($o)", values, options):
            pages[name].append(_decoded(*page))
        return pages

    def subgraph(self, pages: Pages, batch_size: int | None = None) -> Subgraph:
        """Build a ``Subgraph`` from pages of ``subgraph`` or ``sample``. Raises ``FrameError``."""
        nodes = joined_ids(pages["nodes"])
        edges = joined_ids(pages["edges"])
        return Subgraph(
            nodes,
            edges,
            joined_ids(pages["sources"] + pages["targets"]).reshape(2, len(edges)),
            self._features(pages, "node", nodes),
            self._features(pages, "relationship", edges),
            batch_size,
        )

    def _features(self, pages: Pages, entity: str, ids: Array) -> dict[str, Array]:
        found = {}
        for name, default in self._defaults[entity].items():
            is_present = np.concatenate([np.empty(0, np.bool_), *pages[f"has {entity} {name}"]])
            values = pages[f"{entity} {name}"]
            found[name] = filled_feature(name, default, entity, ids, is_present, values)
        return found


def joined_ids(pages: Sequence[Array]) -> Array:
    """Concatenate pages of ids or positions into a new int64 array."""
    return np.concatenate(pages, dtype=np.int64)


def _decoded(dtype: str, shape: list[int], data: Any) -> Array:
    if isinstance(data, list):
        return np.fromiter(data, object, len(data))
    return np.frombuffer(data, dtype).reshape(shape)
