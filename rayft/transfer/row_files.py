"""Writes the rows of a query to a file: CSV, JSON Lines, Parquet, or an Excel workbook."""

import sys
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import chain
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final

from rayft._lazy_modules import LazyModule
from rayft.bolt.columns import WireColumn, column_batches
from rayft.transfer.column_texts import (
    encode_json,
    joined,
    json_text,
    json_texts,
    texts_of,
    whole_text,
)
from rayft.transfer.entities import FileProblem
from rayft.transfer.export_cells import plain_array, untyped_cells
from rayft.transfer.tables.csv_rows import csv_lines, typed_csv_lines
from rayft.transfer.tables.parquet_rows import write_parquet_rows

if TYPE_CHECKING:
    from rayft.transfer.tables import workbook_rows
else:
    workbook_rows = LazyModule("rayft.transfer.tables.workbook_rows")

_BATCH_ROWS: Final = 2_000


def write_rows(
    path: Path, form: str, columns: Sequence[str], rows: Iterable[Sequence[Any]], *, raw: bool
) -> int:
    """Write all rows, and return their number. Raises ``FileProblem`` for a wrong format."""
    return write_batches(path, form, columns, column_batches(rows, _BATCH_ROWS), raw=raw)


def write_batches(
    path: Path,
    form: str,
    columns: Sequence[str],
    batches: Iterable[Sequence[WireColumn]],
    *,
    raw: bool,
) -> int:
    """The same as ``write_rows``, for rows that come in batches of columns."""
    if form == "parquet" and str(path) != "-":
        return write_parquet_rows(path, columns, batches)
    if form == "xlsx" and str(path) != "-":
        return workbook_rows.write_workbook_rows(path, columns, batches)
    if form not in ("csv", "jsonl"):
        raise FileProblem(
            f"rows of a query cannot be written as {form}: use csv or jsonl, or a file of parquet "
            "or xlsx"
        )
    write = partial(_write_csv, raw=raw) if form == "csv" else _write_json_lines
    if str(path) == "-":
        return write(sys.stdout, columns, batches)
    with path.open("w", encoding="utf-8", newline="") as file:
        return write(file, columns, batches)


def _write_csv(
    file: IO[str], columns: Sequence[str], batches: Iterable[Sequence[WireColumn]], *, raw: bool
) -> int:
    if raw:
        rows = (zip(*map(untyped_cells, batch), strict=True) for batch in batches)
        lines = csv_lines(columns, chain.from_iterable(rows), raw=True)
    else:
        lines = typed_csv_lines(columns, batches)
    count = 0
    for line in lines:
        file.write(f"{line}\n")
        count += 1
    return count - 1


def _write_json_lines(
    file: IO[str], columns: Sequence[str], batches: Iterable[Sequence[WireColumn]]
) -> int:
    count = 0
    for batch in batches:
        parts: list[Any] = []
        for name, column in zip(columns, batch, strict=True):
            if (array := plain_array(column)) is None:
                texts = texts_of(list(map(json_text, untyped_cells(column))))
            else:
                texts = json_texts(array).fill_null("null")
            parts += ", " if parts else "{", f"{encode_json(name)}: ", texts
        file.write(whole_text(joined(*parts, "}\n")))
        count += batch[0].count
    return count
