"""Reads the data files of a Kuzu export as tables for the import.

Each Parquet or CSV file becomes a ``KuzuTable``. Its columns, types, primary key and end nodes come
from the export's schema (``schema.py``), so the import need not guess them.

As with any Parquet file, a struct becomes a map, or is flattened into columns such as
``address.city``.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from rayft.transfer.entities import FileProblem
from rayft.transfer.kuzu.schema import END_COLUMNS, DeclaredTable
from rayft.transfer.kuzu.values import fields_of, parser_of
from rayft.transfer.tables.arrow_tables import ParquetTable
from rayft.transfer.tables.csv_blocks import TableBlock, take_records
from rayft.transfer.tables.csv_dialects import DIALECTS
from rayft.transfer.tables.table import ForeignKey, Table
from rayft.transfer.text_files import TextFile

# The types whose values may lose information in Kuzu's CSV format.
_LOSSY: Final = ("FLOAT", "DOUBLE", "STRING[", "STRUCT(", "MAP(", "UNION(")


class KuzuTable(Table):
    """One file of an export. Raises ``FileProblem`` if it cannot be read."""

    is_declared = True

    def __init__(self, declared: DeclaredTable, nested: bool) -> None:
        self.allows_nested = nested
        self._declared = declared
        path = declared.path
        types = declared.types
        self._file: ParquetTable | TextFile
        if path.suffix == ".parquet":
            self._file = ParquetTable([path], nested=True)
            count = self._file.row_count
            if len(self._file.header) != len(types):
                raise FileProblem(
                    f"{path} does not have the columns {', '.join(types)} of its schema"
                )
        else:
            self._file = TextFile(path)
            count = self._file.lines - 1
            self.is_counted = False
        header = [name for one, kind in types.items() for name, _ in self._flat(one, kind, ())]
        name = declared.name if path.stem.startswith(("nodes_", "rels_")) else path.stem
        super().__init__(name, str(path), header, count, [path])
        self.primary_key = (declared.key,) if declared.key else ()
        pairs = zip(END_COLUMNS, declared.ends, strict=False)
        self.ends = tuple(ForeignKey((column,), str(end.path), ()) for column, end in pairs)
        lossy = [name for name, kind in types.items() if any(one in kind for one in _LOSSY)]
        if lossy and isinstance(self._file, TextFile):
            self.notes.append(
                f"check {', '.join(lossy)}: Kuzu's CSV has six decimals, and no quotes around the "
                "text within a value. An export to Parquet is exact"
            )

    def blocks(self) -> Iterator[TableBlock]:
        file = self._file
        types = self._declared.types
        for block in file.blocks() if isinstance(file, ParquetTable) else self._parsed(file):
            columns = zip(types.items(), block.columns, strict=True)
            block.columns = [
                flat for (name, kind), cells in columns for _, flat in self._flat(name, kind, cells)
            ]
            yield block

    def _flat(
        self, name: str, kind: str, cells: Sequence[Any]
    ) -> Iterator[tuple[str, Sequence[Any]]]:
        """Flatten one declared column, such as a struct, into (name, cells) pairs."""
        if choices := list(fields_of(kind, "UNION")):
            yield name, [c[choices[c["tag"]]] if type(c) is dict else c for c in cells]
        elif not self.allows_nested and (fields := fields_of(kind)):
            for field, its in fields.items():
                yield from self._flat(f"{name}.{field}", its, [c and c[field] for c in cells])
        else:
            yield name, cells

    def _parsed(self, file: TextFile) -> Iterator[TableBlock]:
        """Yield the blocks of a CSV file with typed cells, without the header and bad rows."""
        options = self._declared.options
        types = self._declared.types
        dialect = DIALECTS["legacy" if "\\" in options.get("escape", "") else "csv"]
        delimiter = options.get("delim", ",").replace("\\t", "\t")
        header_line = int(options.get("header", "").lower() == "true")
        for block in dialect.blocks(file, delimiter, len(types)):
            yield self._typed(take_records(block, block.lines > header_line))

    def _typed(self, block: TableBlock) -> TableBlock:
        wrong: dict[int, str] = {}
        columns = []
        for (name, kind), cells in zip(self._declared.types.items(), block.columns, strict=True):
            parse = parser_of(kind)
            if parse is str:
                columns.append(cells)
                continue
            values: dict[Any, Any] = {None: None, "": b"" if kind == "BLOB" else None}
            for text in set(cells) - values.keys():
                try:
                    values[text] = parse(text)
                except ValueError as error:
                    values[text] = ValueError(f"column {name!r}: {error}")
            columns.append(list(map(values.__getitem__, cells)))
            if ValueError in set(map(type, values.values())):
                wrong |= {row: str(v) for row, v in enumerate(columns[-1]) if type(v) is ValueError}
        broken = [*block.broken, *((block.lines.item(row), why) for row, why in wrong.items())]
        typed = TableBlock(block.lines, columns, sorted(broken))
        return take_records(typed, [n not in wrong for n in range(len(block.lines))])
