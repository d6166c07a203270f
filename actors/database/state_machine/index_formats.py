"""Keeps an index out of a group's log until all its servers can build it."""

from __future__ import annotations

from collections.abc import Iterable

from rayft.actors.base import formats
from rayft.graph.storage.schema import IndexInfo, IndexSpec

__all__ = ["check_index_formats"]


def check_index_formats(indexes: Iterable[IndexInfo | IndexSpec], in_force: int) -> None:
    """Raise a retryable ``GraphError`` if an index needs a newer format than ``in_force``."""
    for index in indexes:
        if dict(index.options).get("fulltext.analyzer") == "code":
            formats.require(formats.CODE_ANALYZER, in_force, "An index with the analyzer 'code'")
