"""A read in parts: several runs of one plan, each of which begins with a part of the nodes.

That works if the plan looks at one row at a time, and begins with a scan of all nodes or
relationships, or of those with a label or type. Then the parts have all rows between them, and none
twice. Any other plan runs as a whole in the first part, and the others have no rows.
"""

from __future__ import annotations

from rayft.graph.cypher.operators.apply import OptionalOperator, RollUpOperator, SemiApplyOperator
from rayft.graph.cypher.operators.base import ArgumentOperator, Operator
from rayft.graph.cypher.operators.expand import DegreeOperator, ExpandIntoOperator, ExpandOperator
from rayft.graph.cypher.operators.rows import (
    AsEntityOperator,
    BuildPathOperator,
    ExtendOperator,
    FilterOperator,
    ProjectOperator,
    PruneOperator,
    UnwindOperator,
)
from rayft.graph.cypher.operators.scans import NodeScanOperator, RelationshipScanOperator

__all__ = ["divisible_scan"]

_ROW_BY_ROW = (
    AsEntityOperator,
    BuildPathOperator,
    DegreeOperator,
    ExpandIntoOperator,
    ExpandOperator,
    ExtendOperator,
    FilterOperator,
    OptionalOperator,
    ProjectOperator,
    PruneOperator,
    RollUpOperator,
    SemiApplyOperator,
    UnwindOperator,
)


def divisible_scan(operator: Operator) -> Operator | None:
    """The scan below ``operator`` that can be divided among several runs, if there is one."""
    while type(operator) in _ROW_BY_ROW:
        operator = operator.input  # type: ignore[attr-defined]  # each of these has one
    if not isinstance(operator, (NodeScanOperator, RelationshipScanOperator)):
        return None
    return operator if type(operator.input) is ArgumentOperator else None
