"""``Batch``: a few thousand nodes or relationships that were read from a file.

Properties are stored in columns. If the rows are sparse (each has only a few of many property
keys), the batch stores one map per row instead.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from enum import Enum, auto
from itertools import batched
from typing import Any, Final, Protocol

import numpy as np
import numpy.typing as npt

from rayft.frames.extras import compute
from rayft.frames.text_cells import TextCells, taken
from rayft.graph.storage.base.names import PART
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships, Operation, WriteSet
from rayft.graph.values.vector import IntArray, Vector
from rayft.transfer.entities import EntityRow, Origin, Skipped
from rayft.transfer.typed_text import text_of

KEY_SEPARATOR: Final = "\x1f"  # separates the parts of a composite key
# The id space for values that are already internal node ids, and need no lookup.
GRAPH_IDS: Final = "\0graph"
_ROWS: Final = 10_000
# A batch is sparse, and keeps a map for each row, if less than about 1 / _CELLS_A_VALUE_MAX of its
# columns' cells would have a value.
_CELLS_A_VALUE_MAX: Final = 16


class Matching(Enum):
    """How a row is handled if its node or relationship already exists in the graph."""

    NEVER = auto()  # no look-up is made: each row is new
    UPDATE = auto()  # the existing entity gets the row's values
    FIRST = auto()  # like UPDATE, but if several rows have the same key, the first one wins
    REMOVE = auto()  # rows with an empty foreign key: they only delete the old relationship


@dataclass(frozen=True, slots=True)
class NodeIdentity:
    """The label and the key properties that identify nodes in the graph."""

    label: str  # empty: the first label of each row
    properties: tuple[str, ...]
    types: tuple[str, ...] = ()  # the types of the properties, as far as they are known


@dataclass(frozen=True, slots=True)
class Keys:
    """A column of ids from a file, which all belong to one id space."""

    space: str
    # The ids as strings, or as an array of integers, where 7 is the same id as "7". Only a rejected
    # row may lack its string.
    values: Sequence[Any] | IntArray
    # How these nodes are found if the import has not made them.
    identity: NodeIdentity | None = None
    # Whether the id space knows a composite id by the text of its parts, without a separator.
    is_joined: bool = False

    def text(self, row: int) -> str:
        """The id of one row."""
        return str(self.values[row])

    def shown(self, row: int) -> str:
        """The id of one row, for a message."""
        return ", ".join(map(repr, self.text(row).split(KEY_SEPARATOR)))

    def texts(self) -> Sequence[Any]:
        """The ids of all rows."""
        values = self.values
        return list(map(str, values.tolist())) if isinstance(values, np.ndarray) else values

    def take(self, rows: IntArray) -> Keys:
        """Return the ids of the given rows."""
        if isinstance(self.values, np.ndarray):
            return replace(self, values=self.values[rows])
        return replace(self, values=taken(self.values, rows))


@dataclass(frozen=True, slots=True, eq=False)
class BatchTable:
    """The table of a batch, as far as ``later_loads/repetition.py`` needs to know it."""

    name: str = ""
    guessed_key: tuple[str, ...] = ()  # the columns of its key, if that is a guess
    is_recognized: bool = False  # whether an earlier version of it was loaded
    loaded_row_count: int = 0  # how many of its first rows are known to have been loaded
    skips_existing: bool = False  # whether the user has said that its equal rows are repetitions
    may_repeat_by_chance: bool = False  # whether only the user can say so


@dataclass(frozen=True, slots=True)
class Batch:
    """Rows of one imported file: all nodes, or all relationships."""

    file: str
    lines: IntArray
    names: Sequence[Sequence[str]]  # the distinct label sets, or one-element lists of types
    kinds: IntArray  # each row's index into ``names``
    properties: dict[str, Vector]
    # For nodes, their own ids, without which no relationship can refer to them. For relationships,
    # the ids of both ends.
    keys: Sequence[Keys] = ()
    # The relationships' end nodes, once their ids in the graph are known.
    ends: Sequence[IntArray] = ()
    skipped: Sequence[Skipped] = field(default=())
    # The properties that match a row to its node or, together with its ends, to its relationship.
    # None means all properties.
    match_by: tuple[str, ...] | None = None
    # The properties of ``match_by`` whose type the user has stated. A refresh converts their stored
    # values. Other keys stay as they are stored, such as the integer 7 that the text "7" has found.
    retyped: tuple[str, ...] = ()
    table: BatchTable | None = None  # None for the rows of a whole graph
    # For nodes without ``match_by``: the properties by which a refresh pairs a changed row with a
    # node that would otherwise be deleted. None means that a new node replaces the old one.
    paired_by: tuple[str, ...] | None = None
    row_numbers: tuple[str, ...] = ()  # the properties that say nothing about identity
    # For rows without a key: the properties that their table has gained since its last load. They
    # are not compared, and a row gives them to the entity that it repeats.
    new_properties: tuple[str, ...] = ()
    matching: Matching = Matching.NEVER
    # Set for a foreign key, which allows each node only one such relationship. It holds that node's
    # end (0: start, 1: end), and the label at the other end.
    single: tuple[int, str] | None = None
    # For a foreign key, ``own_end`` is the end (0 or 1) that is the row's own node. ``key_values``
    # has the foreign key's columns that are not normally stored. They become properties of that
    # node if the referenced node does not exist.
    own_end: int | None = None
    key_values: dict[str, Vector] = field(default_factory=dict)
    drops_key_values: bool = False  # whether a closed schema has no property for such a value
    # The properties of each row, in place of columns. Only for ``Matching.NEVER``.
    maps: Sequence[Mapping[str, Any]] = ()

    def __len__(self) -> int:
        return len(self.lines)

    @property
    def is_keyed(self) -> bool:
        """Whether the rows find their entities by a key."""
        return self.match_by is not None and self.matching is not Matching.NEVER

    def with_source(self, source: str) -> Batch:
        """Give the rows the property by which new entities belong to a source, if it has a name."""
        if not source:
            return self
        return replace(
            self, properties=self.properties | {PART: Vector.constant(source, len(self))}
        )

    def take(self, rows: npt.NDArray[Any]) -> Batch:
        """Return a batch of the rows that an index array or a Boolean mask selects."""
        numbers = np.arange(len(self))[rows]
        return replace(
            self,
            lines=self.lines[rows],
            kinds=self.kinds[rows],
            properties={name: vector.take(rows) for name, vector in self.properties.items()},
            key_values={name: vector.take(rows) for name, vector in self.key_values.items()},
            keys=[key.take(numbers) for key in self.keys],
            ends=[ids[rows] for ids in self.ends],
            skipped=(),
            maps=[self.maps[row] for row in numbers.tolist()] if self.maps else (),
        )

    def without(self, rows: Collection[int]) -> Batch:
        """Return a batch without the given rows."""
        kept = np.ones(len(self), np.bool_)
        kept[list(rows)] = False
        return replace(self.take(kept), skipped=self.skipped)

    def origin(self, row: int) -> Origin:
        """The file and line that a row of the batch comes from."""
        return Origin(self.file, self.lines.item(row))

    def rows(self) -> Iterator[Mapping[str, Any]]:
        """The properties of each row, without nulls."""
        columns = {name: vector.to_list() for name, vector in self.properties.items()}
        for row in range(len(self)):
            cells = {name: column[row] for name, column in columns.items()}
            cells = {**self.maps[row], **cells} if self.maps else cells
            yield {name: value for name, value in cells.items() if value is not None}

    def write_set(self, first: int = 0) -> WriteSet:
        """The write set that creates the rows, with new entities numbered from ``first``."""
        if self.maps:
            return self._by_rows(first)
        filled = {name: v for name, v in self.properties.items() if _has_values(v)}
        order = np.argsort(self.kinds, kind="stable")
        bounds = np.searchsorted(self.kinds[order], np.arange(len(self.names) + 1)).tolist()
        operations: list[Operation] = []
        for names, start, stop in zip(self.names, bounds[:-1], bounds[1:], strict=True):
            if start == stop:
                continue
            rows = order[start:stop]
            whole = len(rows) == len(self)
            columns = {
                name: vector if whole else vector.take(rows) for name, vector in filled.items()
            }
            if self.ends:
                sources, targets = (ids[rows] for ids in self.ends)
                ends = (sources, targets, columns)
                operations.append(CreateRelationships(first + rows, names[0], *ends))
            else:
                operations.append(CreateNodes(first + rows, tuple(names), columns))
        return WriteSet([*operations], allows_nested=True)  # the server checks nested values

    def _by_rows(self, first: int) -> WriteSet:
        changes = WriteSet(allows_nested=True)
        for row, (kind, values) in enumerate(zip(self.kinds.tolist(), self.rows(), strict=True)):
            if self.ends:
                source, target = (ids.item(row) for ids in self.ends)
                changes.create_relationship(
                    first + row, self.names[kind][0], source, target, values
                )
            else:
                changes.create_node(first + row, tuple(self.names[kind]), values)
        return changes


class ImportInput(Protocol):
    """The input of an import, which yields the same batches of rows each time it is read."""

    def nodes(self) -> Iterator[Batch]: ...

    def relationships(self) -> Iterator[Batch]: ...


def id_text(cell: Any) -> str:
    """Convert an id to text. Ids are compared as text, regardless of their types in the files."""
    if type(cell) is int:
        return str(cell)
    if isinstance(cell, (float, Decimal)) and math.isfinite(cell) and cell == int(cell):
        cell = int(cell)  # pandas writes 7 as 7.0 in a column with missing values
    return cell.hex() if isinstance(cell, (bytes, bytearray)) else text_of(cell)


def key_text(parts: Iterable[Any]) -> str:
    """The text by which a key of one or several values is compared."""
    return KEY_SEPARATOR.join(map(id_text, parts))


def composite_ids(parts: Sequence[TextCells]) -> TextCells:
    """Join the parts of each id. An id is null if one of its parts is."""
    if len(parts) == 1:
        return parts[0]
    separator = TextCells.picked([KEY_SEPARATOR]).array[0]
    return TextCells(compute.binary_join_element_wise(*(one.array for one in parts), separator))


def batches_of(rows: Iterable[EntityRow | Skipped]) -> Iterator[Batch]:
    """Gather rows into batches. The rows must be all nodes, or all relationships, of one file."""
    for some in batched(rows, _ROWS, strict=False):
        skipped = [row for row in some if isinstance(row, Skipped)]
        found = [row for row in some if not isinstance(row, Skipped)]
        numbers: dict[tuple[str, ...], int] = {}
        kinds = [numbers.setdefault(tuple(row.names), len(numbers)) for row in found]
        maps = [row.properties for row in found]
        names = dict.fromkeys(name for values in maps for name in values)
        is_sparse = len(names) * len(maps) > _CELLS_A_VALUE_MAX * (sum(map(len, maps)) + len(maps))
        columns = () if is_sparse else names
        yield Batch(
            some[0].origin.file,
            np.array([row.origin.line for row in found], np.int64),
            list(numbers),
            np.array(kinds, np.int64),
            {name: Vector.from_values([values.get(name) for values in maps]) for name in columns},
            [Keys("", list(texts)) for texts in zip(*(row.keys for row in found), strict=True)],
            skipped=skipped,
            maps=maps if is_sparse else (),
        )


def _has_values(vector: Vector) -> bool:
    return (
        any(value is not None for value in vector.slice(0, 1).to_list())
        or not vector.null_mask().all()
    )
