"""Parquet files as tables: one file, or the parts of a data set as Spark and Arrow write them.

A struct becomes a map, or is flattened into columns such as ``address.city``, like a JSON object.
Partition folders such as ``year=2024`` add a column. pandas' metadata is used to restore index and
period columns.

``ParquetTable`` implements ``Table`` (``table.py``), through which an import reads any file. Its
constructor reads only the files' schemas, and ``blocks`` reads the rows. A *part* is one file of a
data set, such as ``part-00001.parquet``. INT96 is Spark's timestamp type (``parquet_values.py``),
and VARIANT is Parquet's type for JSON-like values (``parquet_variants.py``).
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

import numpy as np

from rayft.actors.base.stray_files import own_paths
from rayft.frames.extras import (
    MissingPackageError,
    arrow,
    needed,
    parquet,
)
from rayft.graph.errors import GraphError
from rayft.transfer.entities import FileProblem
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.parquet_values import (
    INT96,
    column_cells,
    has_type,
    is_of_ray,
    leaf_types,
)
from rayft.transfer.tables.parquet_variants import Variants
from rayft.transfer.tables.part_names import is_part, table_name, typed_partitions
from rayft.transfer.tables.table import BLOCK_ROWS, Table

_PANDAS_PERIOD: Final = re.compile(r"period\[(.+)\]")
_UNREADABLE: Final = (GraphError, MissingPackageError, ValueError, OverflowError)
# Matches an INT64 schema element in a Parquet footer (Thrift compact protocol), and captures the
# length of its name. ``_SERIAL`` and ``_INT_64`` encode the converted type after the name.
_INTEGER_COLUMN: Final = re.compile(rb"\x15\x04\x25[\x00\x02]\x18([\x01-\x7f])")
_SERIAL = b"\x25\x2c"
_INT_64 = b"\x25\x24"
_FOOTER_BYTES_MAX: Final = 2**28
_READ_BYTES: Final = 2**16  # at a time, for each column


class ParquetTable(Table):
    """A Parquet file, or the parts of a data set. Raises ``FileProblem`` if one cannot be read."""

    def __init__(self, paths: Sequence[Path], nested: bool = False) -> None:
        self.allows_nested = nested
        # Gives date-times in named zones the offsets of the server, once that is known.
        self.adjust: Callable[[list[Any]], list[Any]] = list
        names: dict[str, None] = {}  # the columns of all files, as an ordered set
        row_count = 0
        column_sets = set()
        has_variants = False
        self._partitions = typed_partitions(paths)
        for path in paths:
            with self._opened(path) as file:
                variants = Variants(file)
                fields = self._arrow_table([], variants, file.schema_arrow).schema
                row_count += file.metadata.num_rows
                if len(set(fields.names)) < len(fields):
                    raise FileProblem(
                        f"{path}: several columns have the same name; rename all but one"
                    )
                names |= dict.fromkeys((*_range_index(file), *fields.names))
                column_sets.add(frozenset(fields.names))
                has_variants |= any(has_type(kind, variants.is_variant) for kind in fields.types)
            names |= dict.fromkeys(self._partitions[path])
        self._names = list(names)
        # Messages name the data set's folder, above any partition folders, and not its first part.
        file_or_folder = paths[0]
        if is_part(file_or_folder):
            file_or_folder = next(
                folder for folder in file_or_folder.parents if "=" not in folder.name
            )
        super().__init__(table_name(paths[0]), str(file_or_folder), self._names, row_count, paths)
        if file_or_folder.is_dir() and parts_in(file_or_folder) == self.paths:
            self.sources = [file_or_folder]  # save the folder: a later export has other part files
        # The columns that come only from folder names.
        self.partitions = names.keys() - frozenset().union(*column_sets)
        if len(column_sets) > 1:
            self.notes.append("its parts have different columns, and are read as one table")
        if has_variants and not nested:
            self.notes.append(
                "the objects and the nested or mixed lists of a VARIANT are JSON text without the "
                "option nestedProperties"
            )

    @contextmanager
    def _opened(self, path: Path, int96_unit: str = "us") -> Iterator[Any]:
        try:
            with self._open_file(path, int96_unit) as file:
                yield file
        except (OSError, arrow.ArrowException) as error:
            raise FileProblem(f"{path} cannot be read: {error}") from None

    def _open_file(self, path: Path, int96_unit: str) -> Any:
        opened = partial(
            parquet.ParquetFile,
            path,
            coerce_int96_timestamp_unit=int96_unit,
            pre_buffer=False,  # Arrow would keep all bytes that it has read
            buffer_size=_READ_BYTES,  # and it would read whole row groups
        )
        try:
            return opened()
        except OSError, arrow.ArrowException:
            if (footer := _with_serials_as_integers(path)) is None:
                raise
        return opened(metadata=parquet.read_metadata(arrow.BufferReader(footer)))

    def _arrow_table(self, batches: list[Any], variants: Variants, schema: Any = None) -> Any:
        """Build an Arrow table from batches, flattening structs unless they are stored as maps."""
        table = arrow.Table.from_batches(batches, schema)
        for number, one in enumerate(table.schema):
            if is_of_ray(one.type):
                chunks = [chunk.storage for chunk in table[number].chunks]
                stored = arrow.chunked_array(chunks, one.type.storage_type)
                table = table.set_column(number, one.name, stored)
        return table if self.allows_nested else variants.flattened(table)

    def blocks(self) -> Iterator[TableBlock]:
        """Yield all rows in blocks, with their numbers in each file in place of line numbers."""
        for path in self.paths:
            with self._opened(path) as file:
                start = 0
                ranges = _range_index(file)
                types = leaf_types(file)
                variants = Variants(file)
                for table, in_nanos in self._block_pairs(path, file, variants):
                    stop = start + table.num_rows
                    columns: dict[str, Sequence[Any]] = {
                        n: [one] * len(table) for n, one in self._partitions[path].items()
                    }
                    columns |= {name: list(index[start:stop]) for name, index in ranges.items()}
                    leaves = iter(types)
                    for name in table.column_names:
                        (array,) = table[name].chunks
                        (array_in_nanos,) = in_nanos[name].chunks
                        # A decimal that the mapping reads as text keeps all its digits.
                        is_decimal = arrow.types.is_decimal(array.type)
                        if is_decimal and self.read_as.get(name) == "string":
                            digits = [n if n is None else f"{n:f}" for n in array.to_pylist()]
                            array = arrow.array(digits, "string")
                        try:
                            values = column_cells(array, array_in_nanos, leaves)
                            if has_type(array.type, variants.is_variant):
                                values = variants.cells(
                                    values, array.type, nested=self.allows_nested
                                )
                            if isinstance(values, list) and has_type(array.type, _has_zone):
                                values = self.adjust(values)
                            columns[name] = _with_periods(file, name, array, values)
                        except _UNREADABLE as error:
                            raise FileProblem(f"{path}: column {name!r}: {error}") from None
                    # A column that this file lacks is null.
                    cells = [columns.get(name) or [None] * len(table) for name in self._names]
                    yield TableBlock(np.arange(start + 1, stop + 1), cells, file=str(path))
                    start = stop

    def _block_pairs(self, path: Path, file: Any, variants: Variants) -> Iterator[tuple[Any, Any]]:
        """Yield each block twice, as a pair: with INT96 read as microseconds and as nanoseconds."""
        tables = (self._arrow_table([one], variants) for one in file.iter_batches(BLOCK_ROWS))
        if INT96 not in leaf_types(file):
            yield from ((table, table) for table in tables)
            return
        with self._opened(path, "ns") as again:
            finer = (self._arrow_table([one], variants) for one in again.iter_batches(BLOCK_ROWS))
            yield from zip(tables, finer, strict=True)


def _with_serials_as_integers(path: Path) -> bytes | None:
    """Return the file's footer with Kuzu's nonstandard type SERIAL patched to INT_64.

    Returns None if no column has that type.
    """
    with path.open("rb") as file:
        size = file.seek(0, 2)
        # A Parquet file ends with its footer, the footer's length in 4 bytes, and "PAR1".
        file.seek(max(size - 8, 0))
        file.seek(max(size - 8 - int.from_bytes(file.read(4), "little"), 0))
        footer = file.read(_FOOTER_BYTES_MAX)
    patched = bytearray(footer)
    for column in _INTEGER_COLUMN.finditer(footer):
        end = column.end() + column[1][0]
        if footer.startswith(_SERIAL, end):
            patched[end : end + len(_SERIAL)] = _INT_64
    return None if patched == footer else b"PAR1" + bytes(patched)


def parts_in(folder: Path) -> list[Path]:
    """List the part files of a Parquet data set.

    Returns [] if ``folder`` is not such a data set.
    """
    parts = []
    for path in own_paths(folder):
        if path.name.startswith((".", "_")):  # checksums, and _SUCCESS
            continue
        parts_of_path = [path] if is_part(path) else []
        if path.is_dir():
            parts_of_path = parts_in(path) if "=" in path.name else []
        if not parts_of_path:
            return []
        parts += parts_of_path
    return parts


def _range_index(file: Any) -> dict[str, range]:
    """The named range indexes, which pandas stores only in a Parquet file's metadata."""
    indexes = (file.schema_arrow.pandas_metadata or {}).get("index_columns", ())
    named = [one for one in indexes if isinstance(one, dict) and one.get("name") is not None]
    ranges = {str(one["name"]): range(one["start"], one["stop"], one["step"]) for one in named}
    # A program that has filtered the rows may have kept the metadata.
    return {name: index for name, index in ranges.items() if len(index) == file.metadata.num_rows}


def _has_zone(kind: Any) -> bool:
    return getattr(kind, "tz", None) not in (None, "UTC")


def _with_periods(file: Any, name: str, column: Any, cells: Sequence[Any]) -> Sequence[Any]:
    """Convert pandas periods, which are stored as ordinals, to text. Other cells are unchanged."""
    if "period" in str(column.type) or str(column.type) == "int64":
        for one in (file.schema_arrow.pandas_metadata or {}).get("columns", ()):
            if one["name"] == name and (found := _PANDAS_PERIOD.fullmatch(one["numpy_type"])):
                period = needed("pandas").Period
                return [c if c is None else str(period(ordinal=c, freq=found[1])) for c in cells]
    return cells
