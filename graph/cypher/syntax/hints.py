"""The syntax of USING hints, by which a client tells the planner which index to use."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class IndexHint:
    """``USING [kind] INDEX variable:Label(key, ...)``; ``kind``: range, text or point."""

    variable: str
    label: str
    keys: tuple[str, ...]
    kind: str = "range"
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)
