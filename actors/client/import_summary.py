"""What the handle's imports return. It stands alone, so that ``import rayft`` loads no pipeline."""

from __future__ import annotations

from dataclasses import dataclass

__all__ = ["ImportSummary"]


@dataclass(frozen=True, slots=True)
class ImportSummary:
    """What an import from Python has done.

    ``matched`` counts the nodes and relationships that the graph had already; those that were found
    by a key have the new values now. ``rows_skipped`` counts rows that lacked one of their nodes.
    """

    nodes_created: int = 0
    relationships_created: int = 0
    matched: int = 0
    rows_skipped: int = 0
