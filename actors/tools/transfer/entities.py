"""The nodes and relationships that files hold, and their positions in those files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

__all__ = [
    "FileProblem",
    "GraphWriter",
    "NodeRow",
    "Origin",
    "RelationshipRow",
    "Skipped",
]


class FileProblem(Exception):
    """A file that cannot be read or written as it is; the message names place and remedy."""


@dataclass(frozen=True, slots=True)
class Origin:
    """The file and line that a row comes from."""

    file: str
    line: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}"


@dataclass(slots=True)
class NodeRow:
    """A node in a file."""

    key: str
    labels: Sequence[str]
    properties: Mapping[str, Any]
    origin: Origin


@dataclass(slots=True)
class RelationshipRow:
    """A relationship in a file, between the keys of two nodes."""

    start: str
    end: str
    type: str
    properties: Mapping[str, Any]
    origin: Origin


@dataclass(slots=True)
class Skipped:
    """A row, or one reference in it, that cannot be imported, and why."""

    origin: Origin
    reason: str
    # Only a foreign key was skipped, and the row's node is still imported.
    is_reference: bool = False

    def __str__(self) -> str:
        return f"{self.origin}: {self.reason}"


class GraphWriter(Protocol):
    """The interface of a graph's export formats. All nodes come before all relationships."""

    def node(self, key: int, labels: Sequence[str], properties: Mapping[str, Any]) -> None: ...

    def relationship(
        self, start: int, end: int, kind: str, properties: Mapping[str, Any]
    ) -> None: ...

    def finish(self) -> Sequence[str]:
        """Complete the files, and return notes for their user."""
        ...
