"""The plan nodes for the parallel execution of a read (``rules/division.py``)."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import Step


@dataclass(frozen=True, slots=True)
class Gather(Step):
    """Runs ``input`` once for each range of ids (a *part*), and combines the rows of all parts.

    Attributes:
        entity, label: the ids are those of each ``node`` or ``relationship`` with this label or
            type; None: with any.
        is_linear: the work of a part follows its size. Otherwise each part may repeat some work.
        unique_keys: properties that all those nodes must have, since ``input`` takes them to tell
            the nodes apart.
    """

    entity: str
    label: str | None
    is_linear: bool
    unique_keys: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class InPart(Step):
    """Keeps the rows whose node ``variable`` is in the current id range of a parallel read.

    A scan restricts itself to that range, and does not need this step.
    """

    variable: str
