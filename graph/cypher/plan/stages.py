"""A long chain of steps, cut into stages that run one after another (``rules/stages.py``)."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import Plan


@dataclass(frozen=True, slots=True)
class Stages(Plan):
    """Runs ``parts`` one after another, each to completion, and outputs the rows of the last.

    The first part begins with the ``Argument``, and every other part with a ``PreviousStage``.
    """

    parts: tuple[Plan, ...]


class PreviousStage(Plan):
    """The leaf that yields the output rows of the previous stage."""

    __slots__ = ()
