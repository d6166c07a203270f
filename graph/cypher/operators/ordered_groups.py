"""Whether an aggregation can finish groups before its input has ended.

It can if the rows come in the order of a node, and one key tells all such nodes apart: the node
itself, or a property that a constraint keeps unique. Then no later row belongs to a group of an
earlier node. So a question about pairs of nodes holds a few groups at a time, and not all of them.

A count of matches has one row for each pair of nodes. If the keys tell both nodes apart, each row
is a group, and none has to be looked up.

A constraint lets many nodes lack the property. Once such a node has a group, all groups are kept.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from rayft.graph.cypher.expressions.basic import PropertyNode, VariableNode
from rayft.graph.cypher.operators.apply import SemiApplyOperator
from rayft.graph.cypher.operators.base import ArgumentOperator, Execution, Operator
from rayft.graph.cypher.operators.counting.operator import CountMatchesOperator
from rayft.graph.cypher.operators.expand import DegreeOperator, ExpandOperator
from rayft.graph.cypher.operators.memoize import MemoizeOperator
from rayft.graph.cypher.operators.rows import ExtendOperator, FilterOperator, PruneOperator
from rayft.graph.cypher.operators.scans import NodeScanOperator
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.storage.schema import NODE, Schema
from rayft.graph.values.vector import Chunk, Kind, Vector

__all__ = ["NodeOrder", "node_order"]

_FILTERING = (ExtendOperator, FilterOperator, PruneOperator)
_ORDER_KEEPING = (*_FILTERING, DegreeOperator, ExpandOperator, MemoizeOperator, SemiApplyOperator)


class _IdentifyingKeys(NamedTuple):
    """The grouping keys that may tell some nodes apart, which have all ``labels``.

    ``keys`` has the place of each one that is a property of the node, and its name; None for the
    node itself.
    """

    labels: tuple[str, ...]
    keys: tuple[tuple[int, str | None], ...]

    def unique_key(self, schema: Schema) -> int | None:
        rules = schema.rules_on((NODE, label) for label in self.labels)
        unique = {rule.properties for rule in rules if rule.indexed}
        return next((at for at, key in self.keys if key is None or (key,) in unique), None)


@dataclass(frozen=True, slots=True)
class NodeOrder:
    """The rows of ``source`` ascend by ``node``. No two have the same nodes of ``of_row``."""

    source: Operator
    node: str
    of_node: _IdentifyingKeys
    of_row: tuple[_IdentifyingKeys, ...]

    def _holds(self, execution: Execution) -> bool:
        if execution.writer is not None or execution.carried or execution.argument.length != 1:
            return False
        return type(self.source) is not CountMatchesOperator or self.source in execution.ascending

    def unique_key(self, execution: Execution) -> int | None:
        """The place of a key that tells the nodes apart, if this run's rows are in order."""
        schema = execution.context.root.schema
        return self.of_node.unique_key(schema) if self._holds(execution) else None

    def row_keys(self, execution: Execution) -> list[int]:
        """The places of keys that together tell this run's rows apart; none if there are none."""
        schema = execution.context.root.schema
        found = [at for one in self.of_row if (at := one.unique_key(schema)) is not None]
        return found if len(found) == len(self.of_row) and self._holds(execution) else []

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
    only_filters = True
    while isinstance(input, _ORDER_KEEPING):
        if isinstance(input, MemoizeOperator) and not input.shape.keeps_order:
            return None
        if isinstance(input, ExtendOperator):
            replaced.update(name for name, _ in input.items)
        only_filters, input = only_filters and isinstance(input, _FILTERING), input.input
    labels: Sequence[tuple[str, str]]
    if isinstance(input, NodeScanOperator) and input.equal is None:
        node, counted = input.variable, list[str]()
        labels = [] if input.label is None else [(node, input.label)]
    elif isinstance(input, CountMatchesOperator) and input.plan.outputs and not input.plan.apart:
        counted, labels = list(input.plan.outputs), input.plan.pattern.labels
        node = counted[0]
    else:
        return None
    below = input.input
    if type(below) is NodeScanOperator and below.variable == node and below.equal is None:
        below = below.input  # a count for the nodes of a scan, as in a part of a read
    if type(below) is not ArgumentOperator or node in replaced:
        return None

    def identity(variable: str) -> _IdentifyingKeys:
        found: list[tuple[int, str | None]] = []
        for place, (_, value) in enumerate(keys):
            subject, key = (
                (value.subject, value.key) if type(value) is PropertyNode else (value, None)
            )
            if type(subject) is VariableNode and subject.name == variable:
                found.append((place, key))
        return _IdentifyingKeys(
            tuple(label for name, label in labels if name == variable), tuple(found)
        )

    of_row = tuple(map(identity, counted)) if only_filters and replaced.isdisjoint(counted) else ()
    return NodeOrder(input, node, identity(node), of_row) if identity(node).keys else None
