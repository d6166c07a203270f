"""Exports a graph as CSV files, which ``rayft import`` and ``neo4j-admin`` can import.

There is one file per label set, and one per relationship type. The graph is read in a single pass,
so a file's columns are known only at the end, and its header is written to a separate file. A
column has one type, so entities whose property types conflict go to different files.

The export calls ``CsvWriter.node`` and ``relationship`` for single entities, or ``blocks`` for many
in Arrow arrays, and ``finish`` at the end. The *key* of a file is ``("nodes", *labels)`` or
``("relationships", type)``. The rows of ``nodes-Person-1.csv`` might be ``7,"Person","Ann"``, with
the header ``:ID,:LABEL,name:string`` in ``nodes-Person-1.header.csv``.
"""

import re
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import IO, Any, Final

from rayft.frames.extras import compute
from rayft.graph.values.spreadsheets import FORMULA, guarded
from rayft.option_spelling import option
from rayft.transfer.column_texts import (
    Array,
    joined,
    joined_members,
    rewritten,
    scalar_texts,
    whole_text,
)
from rayft.transfer.entities import EntityBlock
from rayft.transfer.tables.csv_columns import ESCAPED
from rayft.transfer.typed_lists import DELIMITER, json_notes, list_text
from rayft.transfer.typed_text import is_temporal, quoted, text_of, type_of

HEADER_END: Final = ".header.csv"
OPEN_FILES_MAX: Final = 100
ARGUMENTS_FILE: Final = "neo4j-admin.args"
SCHEMA_FILE: Final = "schema.cypher"
ID_COLUMNS: Final = {"nodes": (":ID", ":LABEL"), "relationships": (":START_ID", ":END_ID", ":TYPE")}


def new_path(folder: Path, key: Sequence[str], number: int, ending: str) -> Path:
    """Build the path of an export file, such as ``nodes-Person-1.csv``."""
    name = re.sub(r"[^\w-]+", "_", "-".join(key))[:80]
    return folder / f"{name}-{number}.{ending}"


def is_export_file(path: Path) -> bool:
    """Whether ``path`` is a file whose name shows that an export has written it."""
    table = re.fullmatch(r"(nodes|relationships)[\w-]*-\d+\.(header\.csv|csv|parquet)", path.name)
    return path.is_file() and (table is not None or path.name in (ARGUMENTS_FILE, SCHEMA_FILE))


class _ExportedCsvFile:
    """One CSV file of an export, with the columns seen so far."""

    def __init__(self, path: Path, id_columns: Sequence[str]) -> None:
        self.path = path
        self.id_columns = list(id_columns)
        self.types: dict[str, str] = {}  # the properties' types, in column order
        self.places: dict[str, int] = {}  # each property's position among those columns
        self.escaped = False  # whether a cell or a name has an escape that an import must undo
        self.names_cell = ""  # the labels or the type, which all rows have

    def takes(self, types: Mapping[str, str]) -> bool:
        """Whether this file can take properties of these types without a conflict."""
        if types.items() <= self.types.items():
            return True
        return all(
            _can_share_column(self.types.get(name, kind), kind) for name, kind in types.items()
        )

    def header(self, raw: bool) -> str:
        """The header line. Sets ``escaped`` if a name needs the guard against formulas."""
        names = [f"{name}:{'string[]' if t == '[]' else t}" for name, t in self.types.items()]
        if not raw:
            self.escaped |= names != [guarded(name.strip()) for name in names]
            names = [guarded(name) for name in names]
        cells = [*self.id_columns, *names, *([ESCAPED] if self.escaped else [])]
        return ",".join(quoted(cell) if set(cell) & set('",\n\r') else cell for cell in cells)


def _can_share_column(one: str, other: str) -> bool:
    """Whether two types can share a column. The empty list, ``[]``, fits any list type."""
    if "[]" in (one, other):
        return all(kind.endswith("[]") and kind != "byte[]" for kind in (one, other))
    return one == other


class CsvWriter:
    """Writes a graph as CSV files. ``raw`` turns off the escaping of spreadsheet formulas."""

    def __init__(self, folder: Path, *, raw: bool = False) -> None:
        self._folder = folder
        self._raw = raw
        self._tables: dict[tuple[str, ...], list[_ExportedCsvFile]] = {}
        self._table_count = 0
        # the open files, the least recently used first
        self._open: OrderedDict[Path, IO[str]] = OrderedDict()
        folder.mkdir(parents=True, exist_ok=True)

    def node(self, key: int, labels: Sequence[str], properties: Mapping[str, Any]) -> None:
        self._write(("nodes", *labels), str(key), properties)

    def relationship(self, start: int, end: int, kind: str, properties: Mapping[str, Any]) -> None:
        self._write(("relationships", kind), f"{start},{end}", properties)

    def blocks(self, blocks: Sequence[EntityBlock]) -> None:
        for block in blocks:
            table = self._table_for(block.key, block.types)
            parts = [part for ids in block.ids for part in (scalar_texts(ids), ",")]
            parts.append(table.names_cell)
            for name in table.places:
                parts.append(",")
                if (values := block.properties.get(name)) is not None:
                    parts.append(self._cells(values, block.types[name], table).fill_null(""))
            self._file(table.path).write(whole_text(joined(*parts, "\n")))

    def _cells(self, values: Array, kind: str, table: _ExportedCsvFile) -> Array:
        """Apply ``_cell`` to the values of a block's property. Nulls stay."""
        if kind in ("long", "double", "boolean"):
            return scalar_texts(values)
        if kind == "string":
            texts = scalar_texts(values)
            special = compute.match_substring_regex(texts, f'{FORMULA}|"')
        elif kind.endswith("[]"):
            texts = joined_members(values, scalar_texts, DELIMITER)
            # A list needs escapes if it has no text, a backslash, or a delimiter within a member.
            delimiters = compute.count_substring(texts, DELIMITER)
            has_more = compute.greater_equal(delimiters, values.value_lengths())
            special = compute.match_substring_regex(texts, rf'{FORMULA}|^$|["\\]')
            special = compute.or_(special, has_more)
        else:
            return joined('"', scalar_texts(values), '"')
        return rewritten(joined('"', texts, '"'), special, values, partial(self._cell, table=table))

    def close(self) -> None:
        """Close all files, also if some of them cannot be written."""
        with ExitStack() as stack:
            for file in self._open.values():
                stack.callback(file.close)

    def finish(self) -> Sequence[str]:
        """Write the headers, and a file of arguments for ``neo4j-admin``."""
        self.close()
        arguments = []
        for key, tables in self._tables.items():
            for table in tables:
                header = table.path.with_name(table.path.stem + HEADER_END)
                header.write_text(table.header(self._raw) + "\n", "utf-8")
                arguments.append(f"--{key[0]}=./{header.name},./{table.path.name}")
        arguments.append("--multiline-fields=true")
        (self._folder / ARGUMENTS_FILE).write_text("\n".join(arguments) + "\n", "utf-8")
        written = [table for tables in self._tables.values() for table in tables]
        notes = json_notes(kind for table in written for kind in table.types.values())
        if any(table.escaped for table in written):
            notes.append(
                "some text would be a formula in a spreadsheet, or has a delimiter in a list. It "
                "was marked with ' or \\, which rayft import undoes. Neo4j does not: use "
                f"{option('raw', True)} for it"
            )
        return notes

    def _table_for(self, key: tuple[str, ...], types: Mapping[str, str]) -> _ExportedCsvFile:
        """Find or begin a file for properties of these types, and add their columns."""
        tables = self._tables.setdefault(key, [])
        if (table := next((one for one in tables if one.takes(types)), None)) is None:
            self._table_count += 1
            path = new_path(self._folder, key, self._table_count, "csv")
            tables.append(table := _ExportedCsvFile(path, ID_COLUMNS[key[0]]))
        for name, kind in types.items():
            # A new column gets its type. So does one that has had only empty lists.
            if table.types.get(name, "[]") == "[]":
                table.types[name] = kind
                table.places.setdefault(name, len(table.places))
        if not self._raw and any(name != name.strip() for name in key[1:]):
            # The ``ESCAPED`` marker column keeps an import from trimming these labels or types.
            table.escaped = True
        if not table.names_cell:
            table.names_cell = self._cell(list(key[1:]) if key[0] == "nodes" else key[1], table)
        return table

    def _write(self, key: tuple[str, ...], ids: str, properties: Mapping[str, Any]) -> None:
        """Write one row. ``key`` is ("nodes", *labels) or ("relationships", type)."""
        table = self._table_for(key, {name: type_of(value) for name, value in properties.items()})
        texts = [ids, ",", table.names_cell]
        # Write the cells in column order, with a bare comma for each column that the row lacks.
        last = -1
        for place, value in sorted([(table.places[name], v) for name, v in properties.items()]):
            texts += "," * (place - last), "" if value is None else self._cell(value, table)
            last = place
        texts += "," * (len(table.places) - 1 - last), "\n"
        self._file(table.path).write("".join(texts))

    def _cell(self, value: Any, table: _ExportedCsvFile) -> str:
        """Format a value, and mark ``table`` as escaped if the text needed an escape."""
        if isinstance(value, (int, float)):
            return text_of(value)
        if is_temporal(value):
            return f'"{text_of(value)}"'
        text, escaped = (value, False) if type(value) is str else list_text(value, self._raw)
        if isinstance(value, (str, list)) and not self._raw:
            safe = guarded(text)
            escaped |= safe != text
            text = safe
        table.escaped |= escaped
        return quoted(text)

    def _file(self, path: Path) -> IO[str]:
        """Return the open file for ``path``, closing another one if too many are open."""
        file = self._open.pop(path, None)
        if file is None:
            if len(self._open) >= OPEN_FILES_MAX:
                self._open.popitem(last=False)[1].close()  # cachetools would not close it
            file = path.open("a", encoding="utf-8", newline="")
        self._open[path] = file
        return file
