"""The nodes and relationships that files hold, and their positions in those files."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol, runtime_checkable

DENIALS_MARK: Final = "rayft_denials"  # begins the line in which an export notes its denials


class FileProblem(Exception):
    """A file cannot be read or written. The message gives the location and the remedy."""


@dataclass(frozen=True, slots=True)
class Origin:
    """The file and line that a row comes from."""

    file: str
    line: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}"


@dataclass(slots=True)
class EntityRow:
    """A node or relationship in a file."""

    keys: Sequence[str]  # a node's own key, or those of a relationship's start and end
    names: Sequence[str]  # the labels, or the type
    properties: Mapping[str, Any]
    origin: Origin


def keep_id(properties: dict[str, Any], text: str, other_name: str) -> None:
    """Store the id that a file of a whole graph gives an entity, beside any property ``id``."""
    if properties.setdefault("id", text) != text:
        properties.setdefault(other_name, text)


@dataclass(slots=True)
class Skipped:
    """A row, or one foreign key of a row, that cannot be imported, with the reason."""

    origin: Origin
    reason: str
    # If set, only a foreign key was skipped, and the row's node is still imported.
    is_reference: bool = False
    is_kept: bool = False  # whether that foreign key is stored as a property, so nothing is lost

    def __str__(self) -> str:
        return f"{self.origin}: {self.reason}"


@dataclass(frozen=True, slots=True)
class EntityBlock:
    """Nodes with the same labels, or relationships of one type, as arrays of Arrow.

    A property's array holds Booleans, numbers, strings or lists of one of these, and is null where
    an entity lacks the property. Dates, times and durations are their texts.
    """

    key: tuple[str, ...]  # "nodes" and the labels, or "relationships" and the type
    places: Sequence[int]  # the position of each entity in the batch that was divided into blocks
    ids: Sequence[Any]  # the nodes' keys, or those of the relationships' starts and ends
    types: Mapping[str, str]  # the ``type_of`` of each property, as the rows first show them
    properties: Mapping[str, Any]

    def __len__(self) -> int:
        return len(self.places)

    @property
    def is_of_nodes(self) -> bool:
        return self.key[0] == "nodes"


class GraphWriter(Protocol):
    """The interface of a graph's export formats. All nodes come before all relationships."""

    def node(self, key: int, labels: Sequence[str], properties: Mapping[str, Any]) -> None: ...

    def relationship(
        self, start: int, end: int, kind: str, properties: Mapping[str, Any]
    ) -> None: ...

    def finish(self) -> Sequence[str]:
        """Complete the files, and return notes for their user."""
        ...


@runtime_checkable
class BlockWriter(GraphWriter, Protocol):
    """A format that can also write many entities at once."""

    def blocks(self, blocks: Sequence[EntityBlock]) -> None:
        """Write the blocks of one batch, with the same result as its entities in their order."""
        ...
