"""Nodes or relationships of files by columns, some thousands at a time."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Any, Final, Protocol

import numpy as np
import numpy.typing as npt

from rayft.actors.transfer.entities import NodeRow, Origin, RelationshipRow, Skipped
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships, Operation, WriteSet
from rayft.graph.values.vector import IntArray, Vector

__all__ = ["Batch", "Keys", "Source", "batches_of"]

_ROWS: Final = 10_000


@dataclass(frozen=True, slots=True)
class Keys:
    """Ids in a file, all of one id space."""

    space: str
    texts: Sequence[Any]  # all are text where a row is kept


@dataclass(frozen=True, slots=True)
class Batch:
    """Rows of one file that are all nodes, or all relationships."""

    file: str
    lines: IntArray
    names: Sequence[Sequence[str]]  # sets of labels, or types of relationships, each alone
    kinds: IntArray  # which of ``names`` each row has
    properties: dict[str, Vector]
    # Of nodes: their own ids. Without them, no relationship can refer to the nodes. Of
    # relationships: those of both ends.
    keys: Sequence[Keys] = ()
    ends: Sequence[IntArray] = ()  # of relationships, once the ids in the graph are known
    skipped: Sequence[Skipped] = field(default=())

    def __len__(self) -> int:
        return len(self.lines)

    def take(self, rows: npt.NDArray[Any]) -> Batch:
        """Some rows, without their keys: indices, or a mask."""
        return replace(
            self,
            lines=self.lines[rows],
            kinds=self.kinds[rows],
            properties={name: vector.take(rows) for name, vector in self.properties.items()},
            keys=(),
            ends=[ids[rows] for ids in self.ends],
            skipped=(),
        )

    def without(self, rows: Collection[int]) -> Batch:
        """All but some rows, with their keys."""
        kept = np.ones(len(self), np.bool_)
        kept[list(rows)] = False
        keys = [
            Keys(key.space, [text for text, stays in zip(key.texts, kept, strict=True) if stays])
            for key in self.keys
        ]
        return replace(self.take(kept), keys=keys, skipped=self.skipped)

    def origin(self, row: int) -> Origin:
        """Where a row stands."""
        return Origin(self.file, self.lines.item(row))

    def write_set(self) -> WriteSet:
        """What creates the rows, for ``rayft.import.create``: new nodes are numbered from 0 on."""
        order = np.argsort(self.kinds, kind="stable")
        bounds = np.searchsorted(self.kinds[order], np.arange(len(self.names) + 1)).tolist()
        operations: list[Operation] = []
        for names, start, stop in zip(self.names, bounds[:-1], bounds[1:], strict=True):
            if start == stop:
                continue
            rows = order[start:stop]
            whole = len(rows) == len(self)
            columns = {
                name: vector if whole else vector.take(rows)
                for name, vector in self.properties.items()
            }
            if self.ends:
                sources, targets = (ids[rows] for ids in self.ends)
                ends = (sources, targets, columns)
                operations.append(CreateRelationships(rows, names[0], *ends))
            else:
                operations.append(CreateNodes(rows, tuple(names), columns))
        return WriteSet([*operations])


class Source(Protocol):
    """Files that can be read as often as it takes, each time with the same rows."""

    def nodes(self) -> Iterator[Batch]: ...

    def relationships(self) -> Iterator[Batch]: ...


def batches_of(rows: Iterable[NodeRow | RelationshipRow | Skipped]) -> Iterator[Batch]:
    """Rows that come one by one, all nodes or all relationships of one file."""
    remaining = iter(rows)
    while some := list(islice(remaining, _ROWS)):
        skipped = [row for row in some if isinstance(row, Skipped)]
        found = [row for row in some if not isinstance(row, Skipped)]
        numbers: dict[tuple[str, ...], int] = {}
        kinds = [numbers.setdefault(_names(row), len(numbers)) for row in found]
        names = dict.fromkeys(name for row in found for name in row.properties)
        yield Batch(
            some[0].origin.file,
            np.array([row.origin.line for row in found], np.int64),
            list(numbers),
            np.array(kinds, np.int64),
            {name: Vector.from_values([r.properties.get(name) for r in found]) for name in names},
            _keys(found) if found else (),
            skipped=skipped,
        )


def _names(row: NodeRow | RelationshipRow) -> tuple[str, ...]:
    return tuple(row.labels) if isinstance(row, NodeRow) else (row.type,)


def _keys(rows: Sequence[NodeRow | RelationshipRow]) -> list[Keys]:
    if isinstance(rows[0], NodeRow):
        return [Keys("", [row.key for row in rows if isinstance(row, NodeRow)])]
    ends = [(row.start, row.end) for row in rows if isinstance(row, RelationshipRow)]
    return [Keys("", texts) for texts in zip(*ends, strict=True)]
