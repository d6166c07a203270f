"""Exports a graph as Parquet files. ``arrow_tables.py`` reads them back.

Columns are named as in the CSV files of ``neo4j-admin``, such as ``born:date``. Strings, numbers,
Booleans and lists of them use Parquet's native types. Values such as dates and points are written
as text, so that they round-trip exactly.

The export calls ``ParquetWriter.node`` and ``relationship`` for single entities, or ``blocks`` for
many in Arrow arrays, and ``finish`` at the end. The *key* of a file is ``("nodes", *labels)`` or
``("relationships", type)``. Rows are buffered, and written in batches. A Parquet file's columns are
fixed by its first batch, so a later entity with a new property or another type begins a further
file.
"""

import json
from collections.abc import Mapping, Sequence
from io import BytesIO
from pathlib import Path
from typing import Any, Final

import numpy as np

from rayft.frames.extras import arrow, parquet
from rayft.transfer.entities import EntityBlock
from rayft.transfer.tables.csv_writer import ID_COLUMNS, new_path
from rayft.transfer.typed_lists import json_notes, list_text, member_texts
from rayft.transfer.typed_text import JSON, text_of, type_of

ROWS: Final = 10_000  # the rows that are written in one batch
WAITING_MAX: Final = 100_000  # the most rows that are buffered across all files
_NATIVE: Final = ("string", "long", "double", "boolean", "")
# The only vector type that is stored as int64. Doubles hold the coordinates of all others.
_LONG_VECTOR: Final = "vector{type:INTEGER}"


class _ExportedParquetFile:
    """One Parquet file of an export. Its columns are fixed when its first rows are written."""

    def __init__(self, path: Path, ids: Sequence[str]) -> None:
        self.path = path
        self.ids = ids  # the names of the columns before the properties
        self.types: dict[str, str] = {}
        self.rows: list[dict[str, Any]] = []
        # Rows that came as arrays: how many of ``rows`` precede them, and the arrays by column.
        self.blocks: list[tuple[int, dict[str, Any]]] = []
        self.waiting = 0  # the number of rows of both kinds
        self.writer: Any = None
        self.schema: Any = None
        # Buffers the writer's output, since a process cannot keep thousands of files open.
        self.buffer = BytesIO()

    def flush(self) -> None:
        """Append the writer's buffered bytes to the file on disk."""
        with self.path.open("ab") as file:
            file.write(self.buffer.getvalue())
        self.buffer.seek(0)
        self.buffer.truncate()

    def takes(self, types: Mapping[str, str]) -> bool:
        """Whether properties of these types fit this file's columns, or can still be added."""
        if self.writer is not None and not types.keys() <= self.types.keys():
            return False
        return all(self.types.get(name, kind) == kind for name, kind in types.items())


class ParquetWriter:
    """Writes a graph as Parquet files: one for each set of labels, and one for each type."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._files: dict[tuple[str, ...], list[_ExportedParquetFile]] = {}
        self._all_files: list[_ExportedParquetFile] = []
        self._waiting = 0
        folder.mkdir(parents=True, exist_ok=True)

    def node(self, key: int, labels: Sequence[str], properties: Mapping[str, Any]) -> None:
        self._add(("nodes", *labels), (key, list(labels)), properties)

    def relationship(self, start: int, end: int, kind: str, properties: Mapping[str, Any]) -> None:
        self._add(("relationships", kind), (start, end, kind), properties)

    def blocks(self, blocks: Sequence[EntityBlock]) -> None:
        for block in blocks:
            file = self._file_for(block.key, block.types)
            names = list(block.key[1:]) if block.is_of_nodes else block.key[1]
            kind = arrow.list_(arrow.string()) if block.is_of_nodes else arrow.string()
            ids = [*block.ids, arrow.repeat(arrow.scalar(names, kind), len(block))]
            arrays = {
                _column_name(n, block.types[n]): array for n, array in block.properties.items()
            }
            file.blocks.append((len(file.rows), dict(zip(file.ids, ids, strict=True)) | arrays))
            self._count_buffered(file, len(block))

    def finish(self) -> Sequence[str]:
        for file in self._all_files:
            self._write(file)
            file.writer.close()
            file.flush()
        return json_notes(kind for file in self._all_files for kind in file.types.values())

    def _add(self, key: tuple[str, ...], ids: Sequence[Any], properties: Mapping[str, Any]) -> None:
        types = {name: type_of(value) for name, value in properties.items()}
        file = self._file_for(key, types)
        cells = {_column_name(n, types[n]): _cell(v, types[n]) for n, v in properties.items()}
        file.rows.append(dict(zip(file.ids, ids, strict=True)) | cells)
        self._count_buffered(file, 1)

    def _file_for(self, key: tuple[str, ...], types: Mapping[str, str]) -> _ExportedParquetFile:
        """Find or begin a file for properties of these types, and add their columns."""
        files = self._files.setdefault(key, [])
        file = next((one for one in files if one.takes(types)), None)
        if file is None:
            path = new_path(self._folder, key, len(self._all_files) + 1, "parquet")
            file = _ExportedParquetFile(path, ID_COLUMNS[key[0]])
            files.append(file)
            self._all_files.append(file)
        file.types.update(types)
        return file

    def _count_buffered(self, file: _ExportedParquetFile, count: int) -> None:
        """Count newly buffered rows, and write one file or all if too many are waiting."""
        file.waiting += count
        self._waiting += count
        if file.waiting >= ROWS:
            self._write(file)
        elif self._waiting >= WAITING_MAX:
            for one in self._all_files:
                self._write(one)

    def _write(self, file: _ExportedParquetFile) -> None:
        """Write a file's buffered rows. The first call fixes its columns."""
        if file.writer is None:
            file.schema = self._schema(file)
            file.path.write_bytes(b"")
            file.writer = parquet.ParquetWriter(file.buffer, file.schema)
        if file.waiting:
            file.writer.write_table(self._with_blocks(file, self._table_of_rows(file)))
            file.flush()
        self._waiting -= file.waiting
        file.waiting = 0
        file.rows = []
        file.blocks = []

    def _with_blocks(self, file: _ExportedParquetFile, rows: Any) -> Any:
        """Insert a file's buffered blocks into the table of its buffered rows."""
        tables: list[Any] = []
        start = 0
        for stop, arrays in file.blocks:
            count = len(arrays[file.ids[0]])
            columns = [arrays.get(f.name, arrow.nulls(count, f.type)) for f in file.schema]
            tables += rows[start:stop], arrow.Table.from_arrays(columns, schema=file.schema)
            start = stop
        return arrow.concat_tables([*tables, rows[start:]])

    def _table_of_rows(self, file: _ExportedParquetFile) -> Any:
        """Convert the buffered rows to an Arrow table, visiting only the cells that rows have."""
        cells: dict[str, tuple[list[int], list[Any]]] = {n: ([], []) for n in file.schema.names}
        for number, row in enumerate(file.rows):
            for name, value in row.items():
                numbers, values = cells[name]
                numbers.append(number)
                values.append(value)
        columns = []
        for field in file.schema:
            numbers, values = cells[field.name]
            # The rows without this cell point to the null that is appended to the values.
            places = np.full(len(file.rows), len(values))
            places[numbers] = np.arange(len(values))
            columns.append(arrow.array([*values, None], field.type).take(places))
        return arrow.Table.from_arrays(columns, schema=file.schema)

    def _schema(self, file: _ExportedParquetFile) -> Any:
        text = arrow.string()
        integer = arrow.int64()
        ids = {
            ":ID": integer,
            ":LABEL": arrow.list_(text),
            ":START_ID": integer,
            ":END_ID": integer,
        }
        fields: list[tuple[str, Any]] = [(name, ids.get(name, text)) for name in file.ids]
        natives = {"string": text, "long": integer, "double": arrow.float64()}
        natives["boolean"] = arrow.bool_()
        for name, kind in file.types.items():
            if kind == "byte[]":
                arrow_type = arrow.binary()
            elif kind.startswith("vector"):
                arrow_type = arrow.list_(integer if kind == _LONG_VECTOR else arrow.float64())
            elif kind.endswith("[]"):
                arrow_type = arrow.list_(natives.get(kind.removesuffix("[]"), text))
            else:
                arrow_type = natives.get(kind, text)
            fields.append((_column_name(name, kind), arrow_type))
        return arrow.schema(fields)


def _column_name(name: str, kind: str) -> str:
    return f"{name}:{'string[]' if kind == '[]' else kind}"


def _cell(value: Any, kind: str) -> Any:
    """Convert a property value to the form in which its Parquet column stores it."""
    if kind.removesuffix("[]") in _NATIVE or isinstance(value, bytes):
        return value
    if kind == JSON:
        return list_text(value, raw=True)[0]
    if kind.startswith("vector"):
        return list(map(int if kind == _LONG_VECTOR else float, value.to_native()))
    texts = member_texts(value)
    if texts is None:
        return text_of(value)
    return [text if isinstance(text, str) else json.dumps(text) for text in texts]
