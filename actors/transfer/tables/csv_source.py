"""CSV files as a source of nodes and relationships.

A group of files has one header: the first line of its first file, or a file of its own.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from pathlib import Path
from typing import Any, Final

from rayft.actors.transfer.batches import Batch
from rayft.actors.transfer.entities import FileProblem, Notes
from rayft.actors.transfer.tables.csv_blocks import Block, read_blocks, take_records
from rayft.actors.transfer.tables.csv_columns import ROLES, Column, TypeGuess, parse_header
from rayft.actors.transfer.tables.csv_records import BadRecord, find_layout, records
from rayft.actors.transfer.tables.table_batches import node_batches, relationship_batches
from rayft.actors.transfer.text_files import TextFile
from rayft.actors.transfer.typed_text import DEFAULT_READING, Reading

__all__ = ["CsvSource", "Mapping", "interpret_header"]

_SAMPLE_LINES: Final = 200


@dataclass(frozen=True, slots=True)
class Mapping:
    """What the user says of files whose headers do not say it."""

    reading: Reading = DEFAULT_READING
    delimiter: str = ""  # empty: found by itself
    encoding: str = ""
    id_column: str = ""
    from_column: str = ""
    to_column: str = ""
    columns: dict[str, str] = field(default_factory=dict)  # name in the file -> name:type


@dataclass(frozen=True, slots=True)
class Table:
    """What a header says. Plain columns have no types, or those of the file."""

    kind: str  # "nodes" or "relationships"
    columns: Sequence[Column]
    is_plain: bool


def interpret_header(
    header: Sequence[str | None],
    file: str,
    mapping: Mapping,
    names: Sequence[str],
    kind: str,
    *,
    exact: bool = False,
) -> Table:
    """Columns with the roles that headers or flags give them. ``exact``: as for ``parse_header``.

    Raises:
        FileProblem: it is not known what the rows are, or a flag names no column.
    """
    columns = parse_header(header, file, mapping.reading, mapping.columns, exact=exact)
    roles = {column.role for column in columns}
    kind = kind or ("relationships" if roles & {"START_ID", "END_ID"} else "nodes")
    is_plain = not roles & (ROLES - {"IGNORE"}) and all(c.type == "string" for c in columns)
    if is_plain and not names:
        raise FileProblem(
            f"{file}: it is not known what its rows are. Say --nodes Label={file} or "
            f"--relationships TYPE={file}"
        )
    if kind == "nodes":
        wanted = {mapping.id_column: "ID"}
    else:
        wanted = {mapping.from_column: "START_ID", mapping.to_column: "END_ID"}
    wanted.pop("", None)
    known = {column.name.lower(): column.name for column in columns}
    given = {}
    for name, role in wanted.items():
        if name.lower() in known:
            given[known[name.lower()]] = role
        elif is_plain:
            there = ", ".join(filter(None, known.values()))
            raise FileProblem(f"{file} has no column {name!r}; its columns are {there}")
    columns = [replace(column, role=given.get(column.name, column.role)) for column in columns]
    return Table(kind, columns, is_plain)


class CsvSource:
    """See the module. ``names``: labels of nodes, or the type of relationships.

    Raises:
        FileProblem: a file cannot be read, or it is not known what its columns are.
    """

    def __init__(
        self,
        paths: Sequence[Path],
        mapping: Mapping,
        notes: Notes,
        *,
        names: Sequence[str] = (),
        kind: str = "",
    ) -> None:
        self._mapping = mapping
        self._names = names
        self._files = [TextFile(path, mapping.encoding) for path in paths]
        first = self._files[0]
        self._name = str(first.path)
        for file in self._files:
            if file.quotes % 2:
                self._find_open_quote(file)
        with first.open() as lines:
            self._layout = find_layout(islice(lines, _SAMPLE_LINES), mapping.delimiter)
        if not self._layout.header:
            raise FileProblem(f"{self._name} is empty: it has no header")
        for note in self._layout.notes:
            notes.add(f"{self._name}: {note}")
        table = interpret_header(self._layout.header, self._name, mapping, names, kind)
        self.kind, self._found, self._is_plain = table.kind, list(table.columns), table.is_plain
        if table.is_plain:
            self._guess_types(notes)

    @property
    def lines(self) -> int:
        """Of all files, for the progress."""
        return sum(file.lines for file in self._files)

    def nodes(self) -> Iterator[Batch]:
        if self.kind == "nodes":
            for file in self._files:
                blocks = self._blocks(file)
                yield from node_batches(str(file.path), self._found, blocks, self._names)

    def relationships(self) -> Iterator[Batch]:
        if self.kind == "relationships":
            kind = "".join(self._names[:1])
            for file in self._files:
                blocks = self._blocks(file)
                yield from relationship_batches(str(file.path), self._found, blocks, kind)

    def _find_open_quote(self, file: TextFile) -> None:
        """Before anything is imported: the rest of the file would be one cell."""
        with file.open() as lines:
            layout = find_layout(islice(lines, _SAMPLE_LINES), self._mapping.delimiter)
        with file.open() as lines:
            try:
                for _ in records(lines, layout.delimiter):
                    pass
            except BadRecord as error:
                raise FileProblem(f"{file.path}:{error.line}: {error}") from None

    def _guess_types(self, notes: Notes) -> None:
        guesses = [TypeGuess() for _ in self._found]
        for file in self._files:
            for block in self._blocks(file):
                for guess, cells in zip(guesses, block.columns, strict=True):
                    guess.see(block.lines, cells)
        for number, guess in enumerate(guesses):
            self._found[number], note = guess.column(self._found[number])
            if note:
                notes.add(f"{self._name}: {note}")

    def _blocks(self, file: TextFile) -> Iterator[Block]:
        """All records below the header."""
        header_line = self._layout.header_line if file is self._files[0] else 0
        header = list(self._layout.header)
        with file.open() as text:
            try:
                for block in read_blocks(text, self._layout.delimiter, len(header)):
                    # Files that belong together may each have the header.
                    if header[0] in block.columns[0] or (block.lines[:1] <= header_line).any():
                        rows = zip(block.lines.tolist(), *block.columns, strict=True)
                        kept = [row[0] > header_line and [*row[1:]] != header for row in rows]
                        block = take_records(block, kept)
                    if self._is_plain:
                        # Programs that write them put quotes and blanks without a meaning.
                        block.columns = [_stripped(cells) for cells in block.columns]
                    if len(block.lines) or block.broken:
                        yield block
            except BadRecord as error:
                raise FileProblem(f"{file.path}:{error.line}: {error}") from None


def _stripped(cells: Sequence[Any]) -> Sequence[Any]:
    if None in cells:
        return [cell.strip() or None if cell else None for cell in cells]
    found = list(map(str.strip, cells))
    return [cell or None for cell in found] if "" in found else found
