"""The shell's output formats: a table, cypher-shell's plain format, CSV and JSON.

Each format is a function that takes the column names and a stream of rows, and yields lines.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from rayft._lazy_modules import LazyModule
from rayft.actors.base.json_values import json_value
from rayft.client.display.tables import Row, table_lines
from rayft.graph.cypher.syntax.literals import CONTROLS, shown

if TYPE_CHECKING:
    from rayft.transfer.tables import csv_rows
else:
    csv_rows = LazyModule("rayft.transfer.tables.csv_rows")


def plain_lines(columns: Sequence[str], rows: Iterable[Row], width: int = 0) -> Iterator[str]:
    """Yield a line for each row, as cypher-shell's ``--format plain`` does."""
    yield ", ".join(columns).translate(CONTROLS)
    for row in rows:
        yield ", ".join(map(shown, row))


def _csv(columns: Sequence[str], rows: Iterable[Row], width: int) -> Iterator[str]:
    return csv_rows.csv_lines(columns, rows)


def json_lines(columns: Sequence[str], rows: Iterable[Row], width: int = 0) -> Iterator[str]:
    """Yield one JSON array with an object for each row, each on a line of its own."""
    before = "["
    for row in rows:
        record = {name: json_value(value) for name, value in zip(columns, row, strict=True)}
        yield before + json.dumps(record, ensure_ascii=False)
        before = ","
    yield "]" if before == "," else "[]"


FORMATS: Final[dict[str, Callable[[Sequence[str], Iterable[Row], int], Iterator[str]]]] = {
    "table": table_lines,
    "plain": plain_lines,
    "csv": _csv,
    "json": json_lines,
}
