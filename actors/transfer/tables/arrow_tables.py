"""Parquet files as tables."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

import numpy as np

from rayft.actors.data_frames.arrow_values import array_values
from rayft.actors.transfer.entities import FileProblem
from rayft.actors.transfer.tables.csv_blocks import Block
from rayft.actors.transfer.tables.parquet_files import import_arrow
from rayft.actors.transfer.tables.table import BLOCK_ROWS, Table, table_name
from rayft.graph.errors import GraphError

__all__ = ["ParquetTable"]

# Where pandas keeps an index without a name: row numbers, not data.
_PANDAS_INDEX: Final = re.compile(r"__index_level_\d+__")


class ParquetTable(Table):
    """A Parquet file. Raises ``FileProblem`` if it cannot be read."""

    def __init__(self, path: Path) -> None:
        self._arrow, self._parquet = import_arrow()
        try:
            with self._parquet.ParquetFile(path) as file:
                fields, count = list(file.schema_arrow), file.metadata.num_rows
        except (OSError, self._arrow.ArrowException) as error:
            raise FileProblem(f"{path} cannot be read: {error}") from None
        self._names = [
            field.name
            for field in fields
            if not (
                _PANDAS_INDEX.fullmatch(field.name) and self._arrow.types.is_integer(field.type)
            )
        ]
        super().__init__(table_name(path), str(path), self._names, count, [path])
        if len(self._names) < len(fields):
            self.notes.append("the row numbers of pandas were left out; name the index to keep it")

    def blocks(self) -> Iterator[Block]:
        try:
            with self._parquet.ParquetFile(self.paths[0]) as file:
                batches = file.iter_batches(batch_size=BLOCK_ROWS)
                yield from _blocks(self, (batch.select(self._names) for batch in batches))
        except (OSError, self._arrow.ArrowException) as error:
            raise FileProblem(f"{self.origin} cannot be read: {error}") from None


def _blocks(table: Table, batches: Iterable[Any]) -> Iterator[Block]:
    """Convert Arrow batches to blocks, with row numbers in place of line numbers."""
    line = 1
    for batch in batches:
        columns = []
        for name, array in zip(table.header, batch.columns, strict=True):
            try:
                columns.append(array_values(array))
            except (GraphError, ValueError, OverflowError) as error:
                raise FileProblem(f"{table.origin}: column {name!r}: {error}") from None
        yield Block(np.arange(line, line + batch.num_rows), columns)
        line += batch.num_rows
