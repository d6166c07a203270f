"""The base classes of plan nodes, and the leaf at the bottom of every plan.

A *plan* is an immutable tree that says how a statement will run. The planner builds it, rules
rewrite it, and the operators or generated code execute it. Rows flow upwards: the plan of ``MATCH
(n:A) WHERE n.x > 1`` is an ``Argument``, a ``NodeLabelScan`` on it, and a ``Filter`` on that. The
planner may test a predicate earlier than it is written. That must not raise an error for a row that
would never have matched, which is what ``Timing`` and ``Remainder`` are for.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field, fields
from enum import Enum
from functools import cache

from rayft.graph.cypher.syntax.dataclass_fields import StaysLocal

# The prefix of the columns that the planner adds, which no statement can name.
HIDDEN = "@"
# The only result column of a plan for a ``Remainder``.
REMAINDER_RESULT = f"{HIDDEN}remainder"


class Timing(Enum):
    """How a step handles errors of its predicate. See ``planner/matching/rechecks.py``."""

    WRITTEN = "written"  # raise the error at once
    EARLY = "early"  # keep the row, and let a later RECHECK step raise the error
    RECHECK = "recheck"  # test again, but only if an EARLY step has suppressed an error
    CAUGHT = "caught"  # drop the row, and record the error for the enclosing path search


@dataclass(frozen=True, slots=True)
class Plan:
    """Base of all plan nodes. ``rows`` is the planner's estimate of the rows that come out."""

    rows: float = field(default=1.0, compare=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class Step(Plan):
    """Base of the nodes that take their rows from one ``input``. The other nodes are leaves."""

    input: Plan


class Remainder(StaysLocal):
    """The unmatched part of a pattern. See ``planner/matching/remainders.py``.

    A worker of a parallel read has none. If it meets an error, it hands its part of the read back.
    """

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class FallibleStep(Step):
    """Base of the steps that suppress an error for a row that could not match anyway.

    ``remainder`` is the rest of the pattern. After an error, the step tests whether it has a match.
    """

    remainder: Remainder | None = field(default=None, compare=False, repr=False, kw_only=True)


class Argument(Plan):
    """The leaf that yields the rows which an outer plan passes in."""

    __slots__ = ()


def _plan_fields(kind: type[Plan]) -> tuple[str, ...]:
    """Return the names of the fields in which a class of plan node holds its child plans."""
    return tuple(each.name for each in fields(kind) if re.search(r"\bPlan\b", str(each.type)))


plan_fields: Callable[[type], tuple[str, ...]] = cache(_plan_fields)


def children(plan: Plan) -> tuple[Plan, ...]:
    """Return the child plans of a node. Its ``input``, if it has one, comes first."""
    found: tuple[Plan, ...] = ()
    for name in plan_fields(type(plan)):
        if (value := getattr(plan, name)) is not None:
            found += value if isinstance(value, tuple) else (value,)
    return found
