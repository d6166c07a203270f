"""The sheets of Excel and OpenDocument workbooks as tables. A sheet is read whole.

A cell of text is like a quoted cell of a CSV file: a column of text keeps it as it is.

A *series* is a set of sheets that form one table, such as one sheet for each month. A *padded*
column has numbers whose format shows leading zeros, such as postal codes.

``workbook_tables`` is the entry point. It reads the file with the library calamine, lets
``workbook_cells.py`` correct some cells, and returns a ``Sheet`` for each sheet that has cells. A
``Sheet`` is a ``Table`` (``table.py``), through which an import reads any file.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Any, Final

from rayft._lazy_modules import LazyModule
from rayft.frames.text_cells import Quoted
from rayft.option_spelling import hint, option
from rayft.transfer.entities import FileProblem
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.csv_columns import NATIVE
from rayft.transfer.tables.csv_types import TYPES_SHEET
from rayft.transfer.tables.headers import SAMPLE_ROWS, Header, find_header, named_header
from rayft.transfer.tables.part_names import alike_names, partition_of, table_name
from rayft.transfer.tables.table import Table, blocks_of
from rayft.transfer.tables.workbook_cells import DAMAGE, Corrector, Padded, Unknown
from rayft.transfer.typed_text import TYPES

python_calamine: Any = LazyModule("python_calamine")

# The default names of sheets, in several languages.
_UNNAMED: Final = re.compile(r"(sheet|tabelle|feuil|feuille|hoja|foglio|blad|planilha) ?\d*", re.I)
_REMARKS: Final = re.compile(r"read[ _-]?me|licen[cs]e", re.I)
# Workbooks store only doubles, which represent all integers up to this value exactly.
_EXACT_MAX: Final = 2**53
SHEET_COLUMN: Final = "sheet"

type _Rows = list[tuple[int, list[Any]]]  # each with its number


class Sheet(Table):
    """A sheet as a table. ``header_lines`` are those that the user has named, if any.

    Each row also gets the cells ``added``, unless the sheet has such a column.
    """

    is_typed_in = decimal_is_unknown = True
    is_hidden = False

    def __init__(
        self,
        name: str,
        part: str,
        path: Path,
        rows: _Rows,
        added: dict[str, Any],
        header_lines: range,
    ) -> None:
        origin = f"{path}[{part}]"
        if _REMARKS.fullmatch(name) and len(rows[0][1]) == 1:  # prose has no header
            self.is_aside = True
            rows = [(0, ["text"]), *rows]
        self.has_named_header = bool(header_lines) and not self.is_aside
        header = _header_of(rows, header_lines if self.has_named_header else range(0), origin)
        names = [str(cell).strip() if _is_filled(cell) else None for cell in header.names]
        self.partitions = added = {n: text for n, text in added.items() if n not in names}
        below = (one for one in rows if one[0] >= header.lines.stop)
        self._rows = [(number, [*row, *added.values()]) for number, row in below]
        super().__init__(name, origin, [*names, *added], len(self._rows), [path])
        self.part = part
        header.describe(self)
        # ``_with_padding`` are the columns with any ``Padded`` cell. Those without a fraction or a
        # negative number hold codes, and are the ``padded_columns``.
        places = {n for _, row in self._rows for n, cell in enumerate(row) if type(cell) is Padded}
        self._with_padding = frozenset(self.header[place] for place in places)
        self.padded_columns = frozenset(
            self.header[place]
            for place in places
            if not any(_is_quantity(row[place]) for _, row in self._rows)
        )

    @property
    def is_unnamed(self) -> bool:
        """Whether the sheet has the name that a spreadsheet gives a new one."""
        return _UNNAMED.fullmatch(self.part) is not None

    @property
    def own_columns(self) -> list[str]:
        """The columns, without the one that names the sheet."""
        return [n for n in self.header if not (n == SHEET_COLUMN and n in self.partitions)]

    def blocks(self) -> Iterator[TableBlock]:
        return self.blocks_for(self)

    def blocks_for(self, table: Table) -> Iterator[TableBlock]:
        """Yield the rows. A padded column is text, unless ``table`` is read as numbers there."""
        for block in blocks_of(self._rows, len(self.header)):
            columns = dict(zip(self.header, block.columns, strict=True))
            for name in columns.keys() & (table.padded_columns | self._with_padding):
                kind = table.read_as.get(name, NATIVE) if name in table.padded_columns else "long"
                columns[name] = _unpadded(columns[name], kind)
            block.columns = [*columns.values()]
            yield block


class JoinedSheets(Table):
    """The sheets of a series as one table. A further column names each row's sheet."""

    is_typed_in = decimal_is_unknown = True

    def __init__(self, name: str, sheets: Sequence[Sheet]) -> None:
        first = sheets[0]
        self._sheets = sheets
        self._columns = [*dict.fromkeys(name for one in sheets for name in one.own_columns)]
        pairs = (zip(one.header, one.raw_header, strict=True) for one in reversed(sheets))
        raw = dict(chain.from_iterable(pairs))
        header = [*(raw[column] for column in self._columns), SHEET_COLUMN]
        origin = f"{first.paths[0]}[{first.part} to {sheets[-1].part}]"
        super().__init__(name, origin, header, sum(one.row_count for one in sheets), first.paths)
        self.sheet_column = self.header[-1]
        self.part = name
        self.location = first.location
        self.partitions = {*first.partitions, self.sheet_column}
        self.header_lines = first.header_lines
        self.has_named_header = all(one.has_named_header for one in sheets)
        self.has_guessed_header = any(one.has_guessed_header for one in sheets)
        self.padded_columns = frozenset().union(*(one.padded_columns for one in sheets))
        for sheet in sheets:
            self.omissions |= sheet.omissions
            self.alternatives |= sheet.alternatives
        self.notes.append(
            f"the sheets of a series are one table, and {self.sheet_column!r} has their names"
            + hint(f"; {option('table')} names sheets that stay apart")
        )

    def blocks(self) -> Iterator[TableBlock]:
        for sheet in self._sheets:
            for block in sheet.blocks_for(self):
                cells = dict(zip(sheet.header, block.columns, strict=True))
                count = len(block.lines)
                own = (cells[n] if n in cells else [None] * count for n in self._columns)
                yield TableBlock(block.lines, [*own, [sheet.part] * count], file=sheet.origin)


def series_names(path: Path, sheet: str) -> tuple[str, str]:
    """The names that a table of joined sheets may have: its file's, or a sheet's without digits."""
    return table_name(path), re.sub(r"^[\W\d_]+|[\W\d_]+$", "", sheet)


def workbook_tables(
    path: Path, header_lines: Callable[..., range] = lambda *names: range(0)
) -> list[Table]:
    """Read a workbook's non-empty sheets. Raises ``FileProblem`` if it cannot be read.

    ``header_lines`` gives the lines that the user has named for a table with one of some names.
    """
    sheets, unknown, hidden = _read_workbook(path)
    # A workbook that Rayft has exported has a hidden sheet with the name and type of each column.
    exported_types = {
        str(row[0]): row[-1] for _, row in sheets.pop(TYPES_SHEET, ()) if row[-1] in TYPES
    }
    filled = {name: rows for name, rows in sheets.items() if rows}
    if not filled:
        reasons = "".join(f"; {one.value}" for one in set().union(*unknown.values()))
        raise FileProblem(f"{path} is empty: no sheet has cells{reasons}")
    data_sheet_count = sum(not _REMARKS.fullmatch(name) for name in filled)
    of_empty_sheets = set().union(*(unknown[name] for name in sheets.keys() - filled.keys()))
    series = alike_names(name for name in filled if not _UNNAMED.fullmatch(name))
    tables: list[Table] = []
    for name, rows in filled.items():
        # The only sheet, if it has a default name such as "Sheet1", is named after its file.
        name_of_table = (
            table_name(path) if data_sheet_count == 1 and _UNNAMED.fullmatch(name) else name
        )
        added = partition_of(path) | ({SHEET_COLUMN: name} if name in series else {})
        lines = header_lines(name_of_table) or header_lines(*series_names(path, name))
        table = Sheet(name_of_table, name, path, rows, added, lines)
        exported = {key: exported_types[key] for key in table.header if key in exported_types}
        # A query's export, wherever its sheet has been moved.
        if 2 * len(exported) > len(exported_types):
            table.is_typed_in = False
            table.exported_types = exported
        if name in hidden:
            table.is_hidden = True
            advice = hint(f"; {option('kind', f'{table.name}=skip')} leaves it out")
            table.notes.append(f"the sheet is hidden{advice}")
        # The import asks before it goes on without the cells whose values are unknown.
        for kind in unknown[name] | of_empty_sheets:
            table.omissions[f"{path.stem}:{kind.name}"] = kind.value
        tables.append(table)
    return tables


def _read_workbook(path: Path) -> tuple[dict[str, _Rows], dict[str, set[Unknown]], set[str]]:
    """Return the rows of each sheet, the kinds of its cells without a value, and hidden sheets."""
    sheets = {}
    unknown = {}
    try:
        with path.open("rb") as file:
            book = python_calamine.CalamineWorkbook.from_filelike(file)
            corrector = Corrector(path)
            for name in book.sheet_names:
                sheets[name], unknown[name] = _rows(book, name, corrector)
    except (python_calamine.CalamineError, *DAMAGE) as error:
        raise FileProblem(
            f"{path} is not a workbook that can be read ({error}). If it is an archive, unpack it"
        ) from None
    visible = python_calamine.SheetVisibleEnum.Visible
    return sheets, unknown, {one.name for one in book.sheets_metadata if one.visible != visible}


def _header_of(rows: _Rows, named: range, origin: str) -> Header:
    first = rows[: max(SAMPLE_ROWS, named.stop)]
    sample = [[cell if _is_filled(cell) else None for cell in row] for _, row in first]
    lines = [number for number, _ in first]
    return named_header(sample, lines, named, origin) if named else find_header(sample, lines)


def _is_quantity(cell: Any) -> bool:
    """Whether a cell has a fraction or a sign, which no code with leading zeros has."""
    return type(cell) is float or (type(cell) is int and cell < 0)


def _unpadded(cells: Sequence[Any], column_type: str) -> list[Any]:
    """Replace ``Padded`` cells by their shown texts or their numbers, as the column's type asks."""
    if column_type in ("string", NATIVE):
        return [str(cell) if type(cell) in (Padded, int) else cell for cell in cells]
    return [cell.number if type(cell) is Padded else cell for cell in cells]


def _rows(book: Any, name: str, corrector: Corrector) -> tuple[_Rows, set[Unknown]]:
    """Return a sheet's non-empty rows with their numbers, and the kinds of its unknown cells.

    Errors are text, as in a CSV file. Vertically merged cells all get the value of the top cell,
    except in OpenDocument files.
    """
    try:
        sheet = book.get_sheet_by_name(name, load_merged_cells=True)
        merged = sheet.merged_cell_ranges
    except python_calamine.MergedCellsNotSupported:
        sheet = book.get_sheet_by_name(name, load_merged_cells=False)
        merged = []
    cells = sheet.to_python(skip_empty_area=False, preserve_errors=True)
    unknown = corrector.correct(name, cells)
    for (top, left), (bottom, right) in merged:
        if left == right:
            for row in cells[top + 1 : bottom + 1]:
                if left < len(row) and any(cell != "" for cell in row):
                    row[left] = cells[top][left]
    rows = ((number, list(map(_import_cell, row))) for number, row in enumerate(cells, 1))
    return [(number, row) for number, row in rows if any(map(_is_filled, row))], unknown


def _is_filled(cell: Any) -> bool:
    return cell is not None and not (isinstance(cell, str) and cell.isspace())


def _import_cell(value: Any) -> Any:
    """Convert calamine's value: an empty text becomes None, and a whole float an integer."""
    if isinstance(value, str):
        return Quoted(value) if value != value.strip() else value or None
    if isinstance(value, float) and value.is_integer() and abs(value) <= _EXACT_MAX:
        return int(value)
    return value.value if type(value) is python_calamine.CellError else value
