"""Whether an aggregation can finish groups before its input has ended.

It can if the rows come in the order of a node, and one key tells all such nodes apart: the node
itself, or a property that a constraint keeps unique. Then no later row belongs to a group of an
earlier node. So a question about pairs of nodes holds a few groups at a time, and not all of them.

A constraint lets many nodes lack the property. Once such a node has a group, all groups are kept.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from rayft.graph.cypher.expressions.basic import PropertyNode, VariableNode
from rayft.graph.cypher.operators.apply import SemiApplyOperator
from rayft.graph.cypher.operators.base import ArgumentOperator, Execution, Operator
from rayft.graph.cypher.operators.counting.operator import CountMatchesOperator
from rayft.graph.cypher.operators.expand import DegreeOperator, ExpandOperator
from rayft.graph.cypher.operators.rows import ExtendOperator, FilterOperator, PruneOperator
from rayft.graph.cypher.operators.scans import NodeScanOperator
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.storage.schema import NODE
from rayft.graph.values.vector import Chunk, Kind, Vector

__all__ = ["NodeOrder", "node_order"]

_ORDER_KEEPING = (
    DegreeOperator,
    ExpandOperator,
    ExtendOperator,
    FilterOperator,
    PruneOperator,
    SemiApplyOperator,
)


@dataclass(frozen=True, slots=True)
class NodeOrder:
    """The rows of ``source`` ascend by ``node``, which has all ``labels``.

    ``keys`` has the place of each grouping key that is a property of the node, and its name; None
    for the node itself.
    """

    source: Operator
    node: str
    labels: tuple[str, ...]
    keys: tuple[tuple[int, str | None], ...]

    def unique_key(self, execution: Execution) -> int | None:
        """The place of a key that tells the nodes apart, if this run's rows are in order."""
        if execution.writer is not None or execution.carried or execution.argument.length != 1:
            return None
        if type(self.source) is CountMatchesOperator and self.source not in execution.ascending:
            return None
        rules = execution.context.root.schema.rules_on((NODE, label) for label in self.labels)
        unique = {rule.properties for rule in rules if rule.indexed}
        return next((at for at, key in self.keys if key is None or (key,) in unique), None)

    def first_row_after(self, chunk: Chunk, node: int) -> int:
        """Where the rows of later nodes than ``node`` begin in a chunk."""
        return int(np.searchsorted(chunk.columns[self.node].data, node, side="right"))

    @staticmethod
    def are_unique(values: Vector) -> bool:
        """Whether no two nodes can have one of these values of a unique key."""
        if values.kind is Kind.OBJECT:
            return set(map(type, values.data.tolist())) <= {int, str}
        return values.kind is not Kind.FLOAT and not values.null_mask().any()


def node_order(input: Operator, keys: tuple[tuple[str, Compiled], ...]) -> NodeOrder | None:
    """The order of an aggregation's input, if one of its keys may tell the nodes apart."""
    replaced: set[str] = set()
    while isinstance(input, _ORDER_KEEPING):
        if isinstance(input, ExtendOperator):
            replaced.update(name for name, _ in input.items)
        input = input.input
    if isinstance(input, NodeScanOperator) and input.equal is None:
        node, labels = input.variable, [] if input.label is None else [input.label]
    elif isinstance(input, CountMatchesOperator) and input.plan.outputs and not input.plan.apart:
        node = input.plan.outputs[0]
        labels = [label for name, label in input.plan.pattern.labels if name == node]
    else:
        return None
    below = input.input
    if type(below) is NodeScanOperator and below.variable == node and below.equal is None:
        below = below.input  # a count for the nodes of a scan, as in a part of a read
    if type(below) is not ArgumentOperator or node in replaced:
        return None
    found: list[tuple[int, str | None]] = []
    for place, (_, value) in enumerate(keys):
        subject, key = (value.subject, value.key) if type(value) is PropertyNode else (value, None)
        if type(subject) is VariableNode and subject.name == node:
            found.append((place, key))
    return NodeOrder(input, node, tuple(labels), tuple(found)) if found else None
