"""Writes query rows to a Parquet file with native Parquet types, for use by other programs.

A Parquet file has one schema, and the last row may still widen it: a Float follows Integers, a node
has one more property. So the rows first go to a temporary file, in batches that each have their own
types. Then every batch is cast to the types that hold all rows (``frames/arrow_types.py``).

``write_parquet_rows`` is the entry point. A ``WireColumn`` is one column of a batch of result rows,
as the server has sent it.
"""

import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import IO, Any

from rayft.actors.base.json_values import json_value
from rayft.bolt.columns import ColumnKind, WireColumn
from rayft.frames.arrow_values import array_values
from rayft.frames.extras import arrow, parquet
from rayft.graph.values.driver_types import Date, DateTime, Time
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.export_cells import OBJECT_KINDS, temporal_type, untyped_cells
from rayft.transfer.tables.parquet_files import ROWS


def write_parquet_rows(
    path: Path, columns: Sequence[str], batches: Iterable[Sequence[WireColumn]]
) -> int:
    """Write the rows of a query as Parquet, and return their number.

    Raises:
        FileProblem: a column has values that no one type holds unchanged.
    """
    with tempfile.TemporaryFile(dir=path.parent) as spool:
        schema, sizes = _spool(spool, columns, batches)
        spool.seek(0)
        count = 0
        with parquet.ParquetWriter(path, schema) as writer:
            for size in sizes:
                for batch in arrow.ipc.open_stream(spool.read(size)):
                    arrays = list(map(_cast, batch.columns, schema.types))
                    writer.write_batch(arrow.record_batch(arrays, schema=schema))
                    count += batch.num_rows
    return count


def _spool(
    spool: IO[bytes], names: Sequence[str], batches: Iterable[Sequence[WireColumn]]
) -> tuple[Any, list[int]]:
    """Write the rows to ``spool`` in batches.

    Returns the common schema and each batch's byte size.
    """
    from rayft.frames.arrow_tables import ArrowColumns
    from rayft.frames.arrow_types import mixed_paths, storage_type

    columns = ArrowColumns(names)
    sizes = []
    remaining = iter(batches)
    while True:
        while columns.rows < ROWS and (batch := next(remaining, None)):
            columns.add_columns(batch[0].count, list(map(_plain_column, batch)))
        if not columns.rows:
            break
        for name, kind in zip(names, columns.types, strict=True):
            if mixed := mixed_paths(kind, name, with_times=False):
                raise FileProblem(
                    f"{mixed[0]} has values of several types, which one column of Parquet cannot "
                    "hold unchanged. Convert them in the query, as by toString(), or use "
                    f"{option('format', 'jsonl')}"
                )
        table = columns.take_table().combine_chunks()
        start = spool.tell()
        options = arrow.ipc.IpcWriteOptions(compression="lz4")
        with arrow.ipc.new_stream(spool, table.schema, options=options) as stream:
            stream.write_table(table)
        sizes.append(spool.tell() - start)
    types = [storage_type(kind) for kind in columns.types]
    # Not every program reads columns of the type null.
    types = [arrow.string() if arrow.types.is_null(kind) else kind for kind in types]
    return arrow.schema(zip(names, types, strict=True)), sizes


def _cast(array: Any, kind: Any) -> Any:
    """Cast an Arrow array to a wider type.

    Structs are rebuilt here, because only the newest Arrow can add fields in a cast.
    """
    if array.type == kind:
        return array
    if arrow.types.is_null(array.type):
        return arrow.nulls(len(array), kind)
    if arrow.types.is_list(kind):
        members = _cast(array.values, kind.value_type)
        return arrow.ListArray.from_arrays(array.offsets, members, kind, mask=array.is_null())
    if arrow.types.is_struct(kind):
        known = {field.name: array.field(field.name) for field in array.type}
        absent = arrow.nulls(len(array))
        children = [_cast(known.get(field.name, absent), field.type) for field in kind]
        return arrow.StructArray.from_arrays(children, fields=list(kind), mask=array.is_null())
    if arrow.types.is_timestamp(array.type) and arrow.types.is_string(kind):
        return arrow.array([json_value(value) for value in array_values(array)], kind)
    return array.cast(kind)


def _plain_column(column: WireColumn) -> WireColumn:
    """Apply ``_plain`` to a column. One whose values need no change stays in its buffers."""
    if column.kind not in OBJECT_KINDS and temporal_type(column) != "duration":
        return column
    values = list(map(_plain, untyped_cells(column)))
    return WireColumn(ColumnKind.VALUES, column.count, None, (values,))


def _plain(value: Any) -> Any:
    """Convert a value to JSON's types, but keep those that Parquet has and JSON lacks."""
    if value is None or isinstance(value, (bool, int, float, str, bytes, Date, DateTime, Time)):
        return value
    if isinstance(value, list):
        return [_plain(member) for member in value]
    return json_value(value)
