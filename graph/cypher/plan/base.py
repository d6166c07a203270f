"""What all plan nodes share, and the leaf at the bottom of every plan."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from rayft.graph.cypher.syntax.dataclass_fields import field_names

HIDDEN = "@"


@dataclass(frozen=True, slots=True)
class Plan:
    """Base of all plan nodes. ``rows`` is the planner's estimate of the rows that come out."""

    rows: float = field(default=1.0, compare=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class Argument(Plan):
    """The leaf that yields the rows which an outer plan passes in."""


def children(plan: Plan) -> tuple[Plan, ...]:
    """The input plans of a node, first the one that feeds it rows."""
    found: list[Plan] = []
    for name in field_names(type(plan)) or ():
        value: Any = getattr(plan, name)
        if isinstance(value, Plan):
            found.append(value)
        elif isinstance(value, tuple) and value and isinstance(value[0], Plan):
            found.extend(value)
    return tuple(found)
