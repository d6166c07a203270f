"""Parquet files and Arrow tables as tables.

Temporal columns are read as the integers that Arrow stores, because Python's own types would lose
their nanoseconds.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

import numpy as np
from neo4j.time import Duration

from rayft.actors.transfer.entities import FileProblem
from rayft.actors.transfer.tables.csv_blocks import Block
from rayft.actors.transfer.tables.parquet_files import import_arrow
from rayft.actors.transfer.tables.table import BLOCK_ROWS, Table, table_name
from rayft.graph.cypher.functions.temporal_parse import parse_zone
from rayft.graph.cypher.temporal.values import date_time_of_instant, time_of_ticks
from rayft.graph.errors import GraphError

__all__ = ["ArrowTable", "ParquetTable"]

_NANOS: Final = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
# Where pandas keeps an index without a name: row numbers, not data.
_PANDAS_INDEX: Final = re.compile(r"__index_level_\d+__")


class ArrowTable(Table):
    """A ``pyarrow.Table`` in memory."""

    def __init__(self, name: str, table: Any) -> None:
        super().__init__(name, name, table.schema.names, table.num_rows)
        self._table = table

    def blocks(self) -> Iterator[Block]:
        return _blocks(self, self._table.to_batches(max_chunksize=BLOCK_ROWS))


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
    """Rows are counted as lines."""
    line = 1
    for batch in batches:
        columns = []
        for name, array in zip(table.header, batch.columns, strict=True):
            try:
                columns.append(_cells(array))
            except (GraphError, ValueError, OverflowError) as error:
                raise FileProblem(f"{table.origin}: column {name!r}: {error}") from None
        yield Block(np.arange(line, line + batch.num_rows), columns)
        line += batch.num_rows


def _cells(array: Any) -> list[Any]:
    arrow, _ = import_arrow()
    types, kind = arrow.types, array.type
    if types.is_dictionary(kind):
        return _cells(array.dictionary_decode())
    if types.is_float16(kind):
        return _cells(array.cast(arrow.float64()))
    if types.is_list(kind) or types.is_large_list(kind) or types.is_fixed_size_list(kind):
        members = iter(_cells(array.flatten()))
        lengths = array.value_lengths().to_pylist()
        return [None if n is None else [next(members) for _ in range(n)] for n in lengths]
    convert = _temporal(types, kind)
    if convert is None:
        return list(array.to_pylist())
    numbers = array.view(arrow.int32() if kind.bit_width == 32 else arrow.int64()).to_pylist()
    convert, unit = cache(convert), _NANOS[kind.unit]
    return [None if number is None else convert(number * unit) for number in numbers]


def _temporal(types: Any, kind: Any) -> Callable[[int], Any] | None:
    """A function from nanoseconds to a value of this type, if it is counted in such units."""
    if types.is_timestamp(kind):
        zone = parse_zone("Z" if kind.tz == "UTC" else kind.tz) if kind.tz else None
        return partial(date_time_of_instant, zone=zone)
    if types.is_time(kind):
        return partial(time_of_ticks, zone=None)
    if types.is_duration(kind):
        return lambda nanos: Duration(nanoseconds=nanos)
    return None
