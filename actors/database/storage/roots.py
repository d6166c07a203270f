"""Defines the mappings from database numbers to the graphs (*roots*) of a snapshot.

A graph in a checkpoint is a ``StoredRoot``, which takes no memory until it is opened. The state
machine overlays these with the graphs that have changed since, and the next checkpoint writes
those.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Protocol

from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import Lender


class StoredRoot(Protocol):
    """A graph that lies in a checkpoint's files, and takes no memory until it is opened."""

    def open(self, lend: Lender | None = None) -> Root:
        """A new root with the graph's contents, which the caller may write to."""


# Graphs by database number. The default database has the number 0.
type Roots = Mapping[int, Root | StoredRoot]
# The graphs that differ from a checkpoint's, by database number. None marks a removed graph.
type Changes = Mapping[int, Root | StoredRoot | None]


class StoredRoots(Mapping[int, StoredRoot]):
    """The graphs of a checkpoint, which take no memory until they are looked up."""


@dataclass(frozen=True, eq=False)
class ChangedRoots(Mapping[int, Root | StoredRoot]):
    """A checkpoint's graphs overlaid with later ``changes``, which the next checkpoint writes."""

    stored: Roots
    changes: Changes

    def __getitem__(self, number: int) -> Root | StoredRoot:
        root = self.changes[number] if number in self.changes else self.stored[number]
        if root is None:
            raise KeyError(number)
        return root

    def __iter__(self) -> Iterator[int]:
        yield from (number for number in self.stored if number not in self.changes)
        yield from (number for number, root in self.changes.items() if root is not None)

    def __len__(self) -> int:
        return sum(1 for _ in self)


def opened(root: Root | StoredRoot, lend: Lender | None = None) -> Root:
    """Open a stored root. A root that is already open is returned unchanged."""
    return root if isinstance(root, Root) else root.open(lend)
