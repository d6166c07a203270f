"""The plan nodes of a read that runs in parts (``rules/division.py``)."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import Step


@dataclass(frozen=True, slots=True)
class Gather(Step):
    """The rows of several runs of ``input``, each for a range of the ids that it begins with.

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
    """The rows whose node ``variable`` is in the part at hand. A scan needs no such step."""

    variable: str
