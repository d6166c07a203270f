"""The graphs in a snapshot: one root for each database, by the database's number."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol, TypeAlias

from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import Lender

__all__ = ["Roots", "StoredRoot", "opened"]


class StoredRoot(Protocol):
    """A graph that lies in a checkpoint's files, and takes no memory until it is opened."""

    def open(self, lend: Lender | None = None) -> Root:
        """A new root with the graph's contents, which the caller may write to."""


# By the number of the database. The default database has the number 0.
Roots: TypeAlias = Mapping[int, Root | StoredRoot]


def opened(root: Root | StoredRoot, lend: Lender | None = None) -> Root:
    """The root itself, or the graph that a stored root stands for."""
    return root if isinstance(root, Root) else root.open(lend)
