"""Plain tables with aligned columns, for the commands that describe a cluster."""

import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.syntax.literals import CONTROLS

if TYPE_CHECKING:
    from rich import console, table
else:
    console = LazyModule("rich.console")
    table = LazyModule("rich.table")


def table_lines(columns: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield the line of the columns' names, and a line for each row. None is shown as nothing."""
    grid = table.Table(*columns, box=None, pad_edge=False)
    for row in rows:
        grid.add_row(*("" if row[c] is None else str(row[c]).translate(CONTROLS) for c in columns))
    page = console.Console(markup=False, emoji=False)
    # Scripts read these lines, so no terminal's width may wrap or cut them.
    for line in page.render_lines(grid, page.options.update_width(sys.maxsize), pad=False):
        yield "".join(part.text for part in line).rstrip()
