"""Runs an algorithm of ``graph/algorithms`` on the selected labels and types of a projection.

``modes.py`` creates one ``Invocation`` for each call of a GDS procedure. The algorithm's adapter
(``adapters.py``) uses it to get the subgraph, to resolve options that name nodes or properties, and
to start the job.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import numpy as np

from rayft.graph.algorithms.catalogue import ALGORITHMS, Job, Runner, run_charged
from rayft.graph.algorithms.node_values import is_present, of_column
from rayft.graph.algorithms.options import read_options
from rayft.graph.algorithms.projection import BOTH, OUT, Columns, Graph, PagedGraph
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.gds.configuration import Configuration, refusal
from rayft.graph.gds.packed_projection import ProjectionSubset
from rayft.graph.gds.projection_format import Array
from rayft.graph.values.references import NodeRef

WEIGHT = "relationshipWeightProperty"


def job_options(entry: str, passed: Mapping[str, Any]) -> dict[str, Any]:
    """Return the default options of an algorithm, overridden by the non-null ``passed`` ones."""
    defaults = read_options(entry, ALGORITHMS[entry].options, {})
    return defaults | {key: value for key, value in passed.items() if value is not None}


def _checked(weight: str | None, positive: bool, graph: Graph) -> Graph:
    """Return the graph with finite weights, or raise. With ``positive``, none is below 0."""
    if graph.weights is None:
        return graph
    weights = np.where(graph.weights > 0, graph.weights, 0.0) if positive else graph.weights
    if not np.isfinite(weights).all():
        raise refusal(
            f"The weight `{weight}` of some relationships is missing or not finite. "
            "Project the property with a `defaultValue`."
        )
    return replace(graph, weights=weights)


@dataclass(frozen=True, slots=True)
class Invocation:
    """The inputs of one run of a GDS algorithm. ``passed`` has the options for its job."""

    call: Call
    runner: Runner
    entry: str
    selection: ProjectionSubset
    configuration: Configuration
    passed: Mapping[str, Any]
    streams: bool

    def graph(self, *, both_ways: bool = False, positive: bool = False) -> Graph:
        """Return the selected subgraph. With ``positive``, negative and NaN weights become 0.

        The result is cached for the CALL's next input row. Raises ``GraphError`` for a weight that
        is missing.
        """
        weight = self.configuration.get(WEIGHT)
        kept = self.call.memo.get("graph")
        if kept is not None and kept[:2] == (self.selection, weight):
            graph: Graph = kept[2]
            return graph
        budget = self.call.budget
        used = budget.used_bytes - (0 if kept is None else kept[2].size_bytes)
        selection = self.selection
        checked = partial(_checked, weight, positive)
        count = selection.projection.relationship_count(selection.types)
        if ALGORITHMS[self.entry].is_paged(budget, selection.count, count):
            pages = partial(selection.pages, weight, both_ways=both_ways)
            graph = PagedGraph(selection.ids, lambda: map(checked, pages()))
        else:
            graph = checked(selection.graph(weight, both_ways=both_ways))
        budget.release(budget.used_bytes - used)
        budget.charge(graph.size_bytes)
        self.call.memo["graph"] = self.selection, weight, graph
        return graph

    def compute(self, wanted: str, graph: Graph | None = None, **options: Any) -> Columns:
        """Run the algorithm. ``wanted`` lists the result columns, separated by spaces.

        The summary is always requested, too. Self-loops and parallel relationships count as in GDS.
        """
        direction = BOTH if self.selection.undirected else OUT
        passed = {"direction": direction, "multigraph": True, **self.passed, **options}
        given = job_options(self.entry, passed)
        job = Job(self.entry, graph or self.graph(), given, frozenset([*wanted.split(), "summary"]))
        return run_charged(self.runner, job, self.call.budget)

    def positions(self, name: str, given: Any) -> Array:
        """Map an option's nodes or ids to positions in the selection. Raises ``GraphError``."""
        values = given if isinstance(given, list | tuple) else [given]
        numbers = [each.id if type(each) is NodeRef else each for each in values]
        if not all(type(each) is int for each in numbers):
            raise refusal(f"`{name}` must be given as nodes or their ids, not as {given!r:.80}.")
        ids = self.selection.ids
        wanted = np.array(numbers, dtype=np.int64)
        places = np.searchsorted(ids, wanted)
        for number, place in zip(numbers, places.tolist(), strict=True):
            if place == len(ids) or ids[place] != number:
                raise refusal(
                    f"The node with id {number} in `{name}` is not in the graph "
                    f"`{self.selection.projection.name}`, or lacks the labels in `nodeLabels`."
                )
        return places

    def numbers(self, name: str, missing: float) -> Array | None:
        """Read the numeric node property that the option ``name`` refers to; None if unset."""
        key = self.configuration.get(name)
        if key is None:
            return None
        values = self.selection.values(key)
        if values.ndim != 1 or values.dtype == object:
            raise refusal(f"`{name}` must name a property of numbers, but `{key}` has lists.")
        return np.where(is_present(values), values, missing)

    def seeds(self) -> Array | None:
        """Read each node's initial community from ``seedProperty``; -1 if the node has none."""
        seeds = self.numbers("seedProperty", -1)
        if seeds is None:
            return None
        if seeds.dtype.kind == "f" and not (np.isfinite(seeds) & (seeds == seeds.round())).all():
            raise refusal("`seedProperty` must name a property of integers.")
        return seeds.astype(np.int64)

    def features(self, key: str) -> Any:
        """The values of a node property, in the form that kNN and FastRP take."""
        values = self.selection.values(key)
        if not (present := is_present(values)).all():
            raise refusal(
                f"The node with id {self.selection.ids[~present][0]} has no value for `{key}`. "
                "Project the property with a `defaultValue`, or choose nodes by `nodeLabels`."
            )
        return of_column(values)
