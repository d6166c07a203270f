"""A long chain of steps, cut into stages that run one after another (``rules/stages.py``)."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import Plan


@dataclass(frozen=True, slots=True)
class Stages(Plan):
    """The rows of the last of ``parts``. Each part runs to its end before the next one begins.

    The first part begins with the ``Argument``, and every other part with a ``PreviousStage``.
    """

    parts: tuple[Plan, ...]


@dataclass(frozen=True, slots=True)
class PreviousStage(Plan):
    """The rows that the stage before this one gave."""
