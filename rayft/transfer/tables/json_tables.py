"""JSON and JSON Lines as tables: each object is a row.

A nested object becomes a map if the database can store maps. Otherwise it is flattened into columns
such as ``address.city``. A document is a list of rows, or an object whose members are such lists,
one for each table. A document is read whole, JSON Lines line by line.

``json_tables`` is the entry point. It returns ``JsonTable`` objects, which implement ``Table``
(``table.py``). For example, ``{"nodes": [...], "links": [...], "title": "x"}`` in ``graph.json``
gives the tables ``nodes`` and ``links``, and a table ``graph_file`` with one row for the rest. JSON
has no header, so a table reads all rows once to find its columns. The *spool*, a temporary file,
keeps the parsed rows for later passes.
"""

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import cached_property, partial
from itertools import batched, chain, repeat
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.frames.text_cells import null_mask
from rayft.transfer.entities import FileProblem
from rayft.transfer.entity_batches import id_text
from rayft.transfer.sources.spool_file import SpoolFile
from rayft.transfer.tables.cell_forms import is_rounded
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.json_blocks import (
    Columns,
    JsonLines,
    NumberedRows,
    from_json,
    with_distinct_keys,
)
from rayft.transfer.tables.native_values import PLAIN_TYPES
from rayft.transfer.tables.part_names import alike_names, table_name, typed_partitions
from rayft.transfer.tables.table import BLOCK_ROWS, ForeignKey, Table
from rayft.transfer.text_files import TextFile

# The limit on distinct keys. With more, the keys are probably data, such as ids, and not column
# names.
COLUMNS_MAX: Final = 2_000

# a document with more nested lists of objects has a row under each key
_WRAPPED_LISTS_MAX: Final = 20

_LINKS: Final = ("links", "edges")  # the names that D3 and NetworkX give the list of relationships
_NETWORKX: Final = ("directed", "multigraph")  # these describe the format of its graphs
_EMPTY: Final[tuple[Any, ...]] = (None, [], {})
_ENDS: Final = ("source", "target")
# the column that is added to nodes if links refer to their positions
_POSITION: Final = "(position)"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_EXTENDED_JSON: Final[dict[str, Callable[[str], Any]]] = {
    **dict.fromkeys(("$oid", "$date"), str),
    **dict.fromkeys(("$numberInt", "$numberLong"), int),
    "$numberDouble": float,
    "$numberDecimal": lambda text: Decimal(text) if is_rounded(text) else float(text),
}

Rows = Callable[[], Iterable[tuple[int, Any]]]
_Part = tuple[TableBlock, Columns]  # a block without columns, and the columns that its rows have


class Nesting(NamedTuple):
    """How the rows that ``--unnest`` has made name the row that they were in."""

    column: str
    table: str
    key: str


class JsonTable(Table):
    """A table of JSON objects, each numbered by its line or its place in a list."""

    is_derived = False  # whether ``--unnest`` or ``--split`` has made it
    nesting: Nesting | None = None
    split_by = ""  # the column by whose value ``--split`` has chosen its rows

    def __init__(
        self, name: str, origin: str, path: Path, rows: Rows, nested: bool, spool: SpoolFile
    ) -> None:
        self.allows_nested = nested
        self.origin = origin
        self._spool = spool
        self.rows = rows
        self._column_names: dict[str, None] = {}
        self._list_paths: dict[str, None] = {}
        count = sum(len(block.lines) + len(block.broken) for block, _ in self._spooled_parts())
        if not self._column_names:
            raise FileProblem(f"{origin} is not a table: it needs an object for each row")
        # The paths within the rows, such as ``data.items``, that lead to lists of objects.
        self.object_lists = list(self._list_paths)
        partition = typed_partitions([path])[path]
        self._partition = {n: v for n, v in partition.items() if n not in self._column_names}
        self.partitions = self._partition.keys()
        super().__init__(name, origin, [*self._column_names, *self._partition], count, [path])

    def derived(self, name: str, path: str, rows: Rows) -> JsonTable:
        """Make a table of the file's rows at ``path``, or without one, in this table's place."""
        origin = f"{self.paths[0]}[{path}]" if path else self.origin
        table = JsonTable(name, origin, self.paths[0], rows, self.allows_nested, self._spool)
        table.sources = self.sources
        table.addresses = self.addresses
        table.location = self.location
        table.omissions = {**self.omissions}
        if shown := self.addresses.get(str(self.paths[0])) if path else "":
            table.origin = f"{shown}[{path}]"
        table.is_derived = bool(path) or self.is_derived
        table.part = name if path else self.part
        if not path:
            table.notes = [*self.notes]
            table.is_aside = self.is_aside
            table.primary_key = self.primary_key
            table.is_numbered = self.is_numbered
            table.ends = self.ends
            table.nesting = self.nesting
        return table

    @cached_property
    def optional_fields(self) -> Collection[str]:
        """The fields that at least half of the objects lack."""
        null_counts = Counter[str]()
        for block in self.blocks():
            for name, cells in zip(self.header, block.columns, strict=True):
                null_counts[name] += int(null_mask(cells).sum())
        return {name for name, count in null_counts.items() if 2 * count >= self.row_count}

    def blocks(self) -> Iterator[TableBlock]:
        for block, columns_by_name in self._spooled_parts():
            columns = [
                columns_by_name.get(name) or [None] * len(block.lines)
                for name in self._column_names
            ]
            columns += ([v] * len(block.lines) for v in self._partition.values())
            yield TableBlock(block.lines, columns, block.broken)

    def _spooled_parts(self) -> Iterator[_Part]:
        return self._spool.kept(self, self._read_parts())

    def _read_parts(self) -> Iterator[_Part]:
        """Yield the parts, and note the names that they have."""
        if isinstance(self.rows, JsonLines):
            batches = self.rows.batches()
        else:
            batches = map(list, batched(self.rows(), BLOCK_ROWS, strict=False))
        for batch in batches:
            if isinstance(batch, list):
                yield self._part_of_rows(batch)
            else:
                lines, columns = batch
                self._add_names(columns)
                yield TableBlock(lines, ()), columns

    def _add_names(self, names: Iterable[str]) -> None:
        self._column_names.update(dict.fromkeys(names))
        if len(self._column_names) > COLUMNS_MAX:
            raise FileProblem(f"{self.origin} is not a table: it has over {COLUMNS_MAX:,} columns")

    def _part_of_rows(self, numbered_rows: NumberedRows) -> _Part:
        """Convert decoded rows to columns. A row that cannot be used is listed as broken."""
        converted = [(line, self._cells(row)) for line, row in numbered_rows]
        broken = [(line, row) for line, row in converted if isinstance(row, str)]
        lines = np.array([line for line, row in converted if not isinstance(row, str)], np.int64)
        rows = [row for _, row in converted if not isinstance(row, str)]
        self._add_names(names := dict.fromkeys(chain.from_iterable(rows)))
        columns: Columns = {name: list(map(dict.get, rows, repeat(name))) for name in names}
        return TableBlock(lines, (), broken), columns

    def _cells(self, row: Any) -> dict[str, Any] | str:
        """Return a row's cells by column, or the reason why it cannot be used, as a string."""
        if isinstance(row, ValueError):
            return f"this line is not JSON: {row}"
        if not isinstance(row, dict):
            return "this row is not a JSON object"
        if PLAIN_TYPES.issuperset(map(type, row.values())):
            return row
        try:
            cells = flat(row)
            if len(self._list_paths) < COLUMNS_MAX:
                self._list_paths.update(
                    (name, None) for name, cell in cells.items() if is_rows(cell)
                )
            if len(cells) < _leaf_count(row) and not self.allows_nested:
                return "a key with a dot has the same name as a member of an object in this row"
            return _with_nested_objects(row) if self.allows_nested else cells
        except RecursionError:
            return "this row is nested too deeply"


def json_tables(file: TextFile, nested: bool, spool: SpoolFile) -> list[Table]:
    """Read the tables of a JSON or JSON Lines file. Raises ``FileProblem`` if it has none."""
    path = file.path
    name = table_name(file.path)

    def table_of(name: str, origin: str, rows: list[Any]) -> JsonTable:
        return JsonTable(name, origin, path, partial(enumerate, rows, 1), nested, spool)

    # The file is JSON Lines if its first line is a whole object, and another line follows.
    decoded_lines = (row for _, row in JsonLines(file)())
    if isinstance(next(decoded_lines, None), dict) and next(decoded_lines, None) is not None:
        return [JsonTable(name, str(path), path, JsonLines(file), nested, spool)]
    with file.open() as text:
        try:
            document = _from_split(from_json(text.read()))
        except (ValueError, RecursionError) as error:
            raise FileProblem(f"{path} is neither JSON nor JSON Lines: {error}") from None
    members = document.items() if isinstance(document, dict) else ()
    lists = {key: rows for key, rows in members if is_rows(rows)}
    if not lists or path.name.lower().removesuffix(".gz").endswith(("jsonl", "ndjson")):
        # The document is one table: a list of rows, or a single row.
        is_keyed = isinstance(document, dict) and all(type(v) is dict for v in document.values())
        if is_keyed and not _is_wrapper(document):
            raise FileProblem(f"{path} is not a table: write its rows as a list of objects")
        return [table_of(name, str(path), document if isinstance(document, list) else [document])]
    # The document is an object with lists of rows. Each list becomes a table.
    tables: list[Table] = []
    by_position = [key for key in _LINKS if _names_by_position(lists.get(key), lists.get("nodes"))]
    if by_position:
        nodes = enumerate(lists["nodes"])
        lists["nodes"] = [{**node, _POSITION: position} for position, node in nodes]
    # A table's name becomes a label, which keeps neither digits nor signs. So a key such as BOARD01
    # or C++ is also stored in a column, as are keys that would give the same label.
    keys_are_data = not all(re.fullmatch(r"@?(?:[^\W\d]|[ -])*", key) for key in lists)
    alike = alike_names(lists)
    for key, rows in lists.items():
        if keys_are_data or key in alike:
            column = _free_key(rows, "list")
            rows = [{**row, column: key} if isinstance(row, dict) else row for row in rows]
        is_wrapper = len(lists) == 1 and key in ("data", "rows", "records", "results", "items")
        table = table_of(name if is_wrapper else key, f"{path}[{key}]", rows)
        table.part = key
        if key in by_position:
            table.ends = tuple(ForeignKey((end,), f"{path}[nodes]", ()) for end in _ENDS)
            table.notes.append("the values of source and target are positions in the list of nodes")
        elif by_position and key == "nodes":
            table.primary_key = (_POSITION,)
            table.is_numbered = True
        tables.append(table)
    # The document's other members become a further table with one row.
    format_keys = _NETWORKX if "nodes" in lists else ()
    rest = {
        k: v for k, v in document.items() if not (k in lists or k in format_keys or v in _EMPTY)
    }
    if rest:
        tables.append(table_of(f"{name}_file", str(path), [rest]))
        tables[-1].is_aside = True
    return tables


def _free_key(rows: list[Any], name: str) -> str:
    """Return ``name``, with suffixes if necessary, as a key that none of the rows has."""
    is_taken = any(name in row for row in rows if isinstance(row, dict))
    return _free_key(rows, f"{name}_name") if is_taken else name


def _is_wrapper(document: dict[str, Any]) -> bool:
    """Whether a document holds a few lists of objects, rather than a row under each of its keys."""
    return 0 < sum(map(is_rows, flat(document).values())) <= _WRAPPED_LISTS_MAX


def _from_split(document: Any) -> Any:
    """Convert pandas' split format, ``{"columns": [...], "data": [[...]]}``, to a list of objects.

    Any other document is returned unchanged.
    """
    if not isinstance(document, dict) or document.keys() - {"index"} != {"columns", "data"}:
        return document
    names = document["columns"]
    rows = document["data"]
    index = document.get("index")
    if not (isinstance(names, list) and isinstance(rows, list)) or not all(
        isinstance(row, list) and len(row) == len(names) for row in rows
    ):
        return document
    found = [with_distinct_keys([*zip(map(str, names), row, strict=True)]) for row in rows]
    if isinstance(index, list) and len(index) == len(rows):
        column = _free_key(found, "index")
        found = [{column: name, **row} for name, row in zip(index, found, strict=False)]
    return found


def _names_by_position(links: Any, nodes: Any) -> bool:
    """Whether the links refer to nodes by list position, as in D3's format, instead of by id."""
    if not (links and nodes and all(isinstance(row, dict) for row in (*links, *nodes))):
        return False
    cells = [link.get(end) for link in links for end in _ENDS]
    texts = [id_text(cell) for cell in cells if isinstance(cell, int | float | str)]
    # Ends that are not numbers are ignored here. The import reports them later.
    ends = [text for text in texts if text.isdecimal()]
    if 2 * len(ends) <= len(cells) or not set(map(str, range(len(nodes)))).issuperset(ends):
        return False
    # The numbers are ids after all if a property of the nodes could be what they refer to.
    for name in nodes[0]:
        texts = [str(node.get(name)) for node in nodes]
        is_id = name.lower() == "id" and any(map(str.isdigit, texts))
        if is_id or (len(set(texts)) == len(texts) and set(ends) <= set(texts)):
            return False
    return True


def is_rows(value: Any) -> bool:
    """Whether a value is a list of objects."""
    return isinstance(value, list) and bool(value) and isinstance(value[0], dict)


def flat(row: dict[str, Any], prefix: str = "") -> dict[str, Any]:
    """Replace the objects within a row by their members, with names such as ``address.city``."""
    cells: dict[str, Any] = {}
    for name, value in row.items():
        if isinstance(value, dict) and isinstance(value := _unwrapped(value), dict):
            cells.update(flat(value, f"{prefix}{name}."))
        else:
            cells[prefix + name] = value
    return cells


def _leaf_count(value: Any) -> int:
    """Count the cells that ``flat`` would give if no two of them had the same name."""
    is_object = isinstance(value, dict) and isinstance(_unwrapped(value), dict)
    return sum(map(_leaf_count, value.values())) if is_object else 1


def _with_nested_objects(row: dict[str, Any]) -> dict[str, Any]:
    """Keep a row's nested objects, and only unwrap the values of Extended JSON in it."""
    if PLAIN_TYPES.issuperset(map(type, row.values())):
        return row
    return {name: _unwrapped_within(value) for name, value in row.items()}


def _unwrapped_within(value: Any) -> Any:
    if type(value) is list:
        is_plain = PLAIN_TYPES.issuperset(map(type, value))
        return value if is_plain else list(map(_unwrapped_within, value))
    if type(value) is dict and type(value := _unwrapped(value)) is dict:
        return _with_nested_objects(value)
    return value


def _unwrapped(value: dict[str, Any]) -> Any:
    """Unwrap a value of MongoDB's Extended JSON, such as ``{"$oid": "65a1"}``."""
    if len(value) != 1:
        return value
    ((name, inner),) = value.items()
    with suppress(ValueError, TypeError, OverflowError):
        # MongoDB writes a date before 1970 as a number of milliseconds.
        if name == "$date" and not isinstance(inner, str):
            count = _unwrapped(inner) if isinstance(inner, dict) else inner
            return (_EPOCH + timedelta(milliseconds=count)).isoformat()
        if name in _EXTENDED_JSON and isinstance(inner, str):
            return _EXTENDED_JSON[name](inner)
    return value
