"""Decides whether an aggregation can output groups before its input has ended.

That is possible if the rows are sorted by a node, and one grouping key identifies that node: the
node itself, or a property with a uniqueness constraint. No later row can then belong to a group of
an earlier node. So a query about pairs of nodes holds only a few groups at a time.

``CountMatches`` outputs one row for each pair of nodes. If the keys identify both nodes, each row
is its own group, and no hash table is needed.

A uniqueness constraint lets many nodes lack the property. Once such a node has a group, all groups
are kept until the end.

In ``MATCH (a:User)-->(b) RETURN a, b.city, count(*)``, the scan gives the users in the order of
their ids. Once the next user appears, all groups of the previous one are complete.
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

_FILTERING = (ExtendOperator, FilterOperator, PruneOperator)
_ORDER_KEEPING = (*_FILTERING, DegreeOperator, ExpandOperator, MemoizeOperator, SemiApplyOperator)


class _IdentifyingKeys(NamedTuple):
    """The grouping keys that may identify a node variable, whose nodes have all ``labels``.

    ``keys`` has pairs of a position among the grouping keys and a property name. The name is None
    if the key is the node itself.
    """

    labels: tuple[str, ...]
    keys: tuple[tuple[int, str | None], ...]

    def unique_key(self, schema: Schema) -> int | None:
        """The position of a key that is the node itself or a unique property of it, or None."""
        rules = schema.rules_on((NODE, label) for label in self.labels)
        unique = {rule.properties for rule in rules if rule.indexed}
        return next((at for at, key in self.keys if key is None or (key,) in unique), None)


@dataclass(frozen=True, slots=True)
class NodeOrder:
    """Describes an input whose rows come from ``source``, sorted by the column ``node``.

    ``of_node`` has the keys that may identify that node. ``of_row`` has such keys for each of the
    nodes that together identify a row.
    """

    source: Operator
    node: str
    of_node: _IdentifyingKeys
    of_row: tuple[_IdentifyingKeys, ...]

    def _holds(self, execution: Execution) -> bool:
        """Whether the rows really are sorted by the node in this run."""
        if execution.writer is not None or execution.carried or execution.argument.length != 1:
            return False
        return type(self.source) is not CountMatchesOperator or self.source in execution.ascending

    def unique_key(self, execution: Execution) -> int | None:
        """The position of a grouping key that identifies the node by which the rows are sorted.

        Returns None if there is no such key, or if the rows are not sorted in this run.
        """
        schema = execution.context.root.schema
        return self.of_node.unique_key(schema) if self._holds(execution) else None

    def row_keys(self, execution: Execution) -> list[int]:
        """The positions of grouping keys that together identify each row, or an empty list."""
        schema = execution.context.root.schema
        found = [at for one in self.of_row if (at := one.unique_key(schema)) is not None]
        return found if len(found) == len(self.of_row) and self._holds(execution) else []

    def first_row_after(self, chunk: Chunk, node: int) -> int:
        """Return the index of a sorted chunk's first row whose node id is above ``node``."""
        return int(np.searchsorted(chunk.columns[self.node].data, node, side="right"))

    @staticmethod
    def are_unique(values: Vector) -> bool:
        """Whether each of these values of a unique property is sure to identify one node.

        Null does not, because many nodes may lack the property.
        """
        if values.kind is Kind.OBJECT:
            return set(map(type, values.data.tolist())) <= {int, str}
        return values.kind is not Kind.FLOAT and not values.null_mask().any()


def node_order(input: Operator, keys: tuple[tuple[str, Compiled], ...]) -> NodeOrder | None:
    """Find a node by which an aggregation's input is sorted, and which a key may identify."""
    rebound_names: set[str] = set()
    only_filters = True
    # Descend through the operators that keep the order, to the one that produces it.
    while isinstance(input, _ORDER_KEEPING):
        if isinstance(input, MemoizeOperator) and not input.shape.keeps_order:
            return None
        if isinstance(input, ExtendOperator):
            rebound_names.update(name for name, _ in input.items)
        only_filters = only_filters and isinstance(input, _FILTERING)
        input = input.input
    labels: Sequence[tuple[str, str]]
    if isinstance(input, NodeScanOperator) and input.equal is None:
        node = input.variable
        row_nodes = list[str]()
        labels = [] if input.label is None else [(node, input.label)]
    elif isinstance(input, CountMatchesOperator) and input.plan.outputs and not input.plan.apart:
        row_nodes = list(input.plan.outputs)
        labels = input.plan.pattern.labels
        node = row_nodes[0]
    else:
        return None
    below = input.input
    if type(below) is NodeScanOperator and below.variable == node and below.equal is None:
        below = below.input  # a count that starts from a scan, as in a parallel read
    if type(below) is not ArgumentOperator or node in rebound_names:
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

    of_row = (
        tuple(map(identity, row_nodes))
        if only_filters and rebound_names.isdisjoint(row_nodes)
        else ()
    )
    return NodeOrder(input, node, identity(node), of_row) if identity(node).keys else None
