"""From the columns of a table, whose headers are known, to nodes and relationships."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

import numpy as np

from rayft.actors.transfer.batches import Batch, Keys
from rayft.actors.transfer.entities import FileProblem, Origin, Skipped
from rayft.actors.transfer.tables.csv_blocks import Block, joined
from rayft.actors.transfer.tables.csv_columns import Column
from rayft.actors.transfer.tables.spreadsheets import unguarded
from rayft.actors.transfer.typed_text import split_list
from rayft.graph.values.vector import IntArray, Vector

__all__ = ["node_batches", "relationship_batches"]

_SHOWN_CHARS: Final = 240


class _Rows:
    """Takes a block apart. ``wrong``: rows that cannot be imported, and why."""

    def __init__(self, file: str, columns: Sequence[Column], block: Block) -> None:
        self._file = file
        self._block = block
        self._columns = list(zip(columns, block.columns, strict=True))
        self.wrong: dict[int, str] = {}

    def refuse(self, row: int, reason: str) -> None:
        """The first reason counts."""
        self.wrong.setdefault(row, reason)

    def properties(self) -> dict[str, Vector]:
        found = {}
        for column, cells in self._columns:
            if not column.name or column.role not in ("", "ID"):
                continue
            vector, wrong = column.vector(cells)
            for row, reason in wrong.items():
                short = reason if len(reason) < _SHOWN_CHARS else f"{reason[:_SHOWN_CHARS]}..."
                self.refuse(row, f"column {column.name!r}: {short}")
            if not vector.null_mask().all():
                found[column.name] = vector
        return found

    def keys(self, role: str, missing: str) -> Keys | None:
        """Ids; those of several columns with that role are one together. ``None``: no column."""
        parts = [(column, cells) for column, cells in self._columns if column.role == role]
        if not parts:
            return None
        texts = [_id_texts(cells) for _, cells in parts]
        found = texts[0] if len(texts) == 1 else list(map(_together, zip(*texts, strict=True)))
        if joined(found) is None:
            for row, text in enumerate(found):
                if text is None:
                    self.refuse(row, missing)
        return Keys(next((column.space for column, _ in parts if column.space), ""), found)

    def names(self, role: str, given: Sequence[str]) -> tuple[list[list[str]], IntArray]:
        """Labels, or types: all that there are, and which of them each row has."""
        parts = [(column, cells) for column, cells in self._columns if column.role == role]
        count = len(self._block.lines)
        if not parts:
            return [list(given)], np.zeros(count, np.int64)
        rows: Iterable[Any] = zip(*(map(_hashable, cells) for _, cells in parts), strict=True)
        numbers: dict[tuple[Any, ...], int] = {}
        places = (numbers.setdefault(row, len(numbers)) for row in rows)
        kinds = np.fromiter(places, np.int64, count)
        found = []
        for cells in numbers:
            names = [*given] if role == "LABEL" else []
            for (column, _), cell in zip(parts, cells, strict=True):
                names += _names(column, cell)
            found.append(list(dict.fromkeys(names or given)))
        return found, kinds

    def batch(self, names: list[list[str]], kinds: IntArray, keys: Sequence[Keys | None]) -> Batch:
        """All rows but those that are wrong."""
        lines = self._block.lines
        properties = self.properties()
        skipped = [Skipped(Origin(self._file, line), why) for line, why in self._block.broken]
        for row, reason in sorted(self.wrong.items()):
            skipped.append(Skipped(Origin(self._file, lines.item(row)), reason))
        found = [key for key in keys if key is not None]
        batch = Batch(self._file, lines, names, kinds, properties, found, skipped=skipped)
        return batch.without(self.wrong) if self.wrong else batch


def _id_texts(cells: Sequence[Any]) -> Sequence[Any]:
    """Ids are text, whatever a file has them as."""
    text = joined(cells)
    if text is not None and text.split(None, 1) == [text]:  # no blanks
        return cells
    return [None if cell is None else _id_text(cell) for cell in cells]


def _id_text(cell: Any) -> str:
    if isinstance(cell, float) and cell.is_integer():
        cell = int(cell)  # as pandas writes whole numbers of a column with gaps
    return str(cell).strip()


def _together(parts: Sequence[str | None]) -> str | None:
    return None if None in parts else "\x1f".join(map(str, parts))


def _hashable(cell: Any) -> Any:
    return tuple(cell) if isinstance(cell, list) else cell


def _names(column: Column, cell: Any) -> list[str]:
    if cell is None:
        return []
    if isinstance(cell, str):
        cell = unguarded(cell) if column.escaped else cell
        delimiter = column.reading.array_delimiter
        several = column.role == "LABEL"
        cell = split_list(cell, delimiter, column.escaped) if several else [cell]
    return [name for name in (cell if column.exact else map(str.strip, cell)) if name]


def node_batches(
    file: str, columns: Sequence[Column], blocks: Iterable[Block], labels: Sequence[str]
) -> Iterator[Batch]:
    """The nodes of a table. ``labels``: what all of them have."""
    for block in blocks:
        rows = _Rows(file, columns, block)
        keys = rows.keys("ID", "the row has no id")
        yield rows.batch(*rows.names("LABEL", labels), [keys])


def relationship_batches(
    file: str, columns: Sequence[Column], blocks: Iterable[Block], kind: str
) -> Iterator[Batch]:
    """The relationships of a table. ``kind``: their type, if no column says it."""
    for role in ("START_ID", "END_ID"):
        if all(column.role != role for column in columns):
            names = ", ".join(column.name for column in columns if column.name)
            raise FileProblem(
                f"{file}: no column says where the relationships begin and end. Name two of its "
                f"columns with --from and --to: {names}"
            )
    for block in blocks:
        rows = _Rows(file, columns, block)
        start = rows.keys("START_ID", "the relationship has no start")
        end = rows.keys("END_ID", "the relationship has no end")
        types, kinds = rows.names("TYPE", [kind] if kind else [])
        for number, found in enumerate(types):
            if not found:
                for row in np.flatnonzero(kinds == number).tolist():
                    rows.refuse(row, "the relationship has no type")
        yield rows.batch(types, kinds, [start, end])
