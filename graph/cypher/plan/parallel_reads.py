"""The plan nodes for the parallel execution of a read (``rules/parallel_plan.py``)."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import Step


@dataclass(frozen=True, slots=True)
class Gather(Step):
    """Runs ``input`` once for each range of ids (a *morsel*), and combines the rows of all morsels.

    Attributes:
        entity, label: the ranges cover the nodes or relationships (``entity``) with this label or
            type, or all of them if ``label`` is None.
        is_linear: a morsel's work is proportional to its size. Otherwise morsels may repeat some
            work.
        unique_keys: unique properties by which ``input`` identifies the scanned nodes, so every
            one of these nodes must have them.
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
