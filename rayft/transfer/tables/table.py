"""``Table``: the common interface of all readers of rows, whatever the file format.

Each format (CSV, JSON, Parquet, workbooks, SQLite, data frames) has a subclass. It gives the column
names to ``__init__``, and implements ``blocks``, which yields the rows in batches of columns. An
import reads a table more than once: first to guess types and keys, and then to write the graph.

The many attributes are facts that a reader knows about its file, or that the import has decided.
Their defaults fit a plain table. A *mapping* says how tables become nodes and relationships, and a
*proposal* is the mapping that the import has guessed. A *flag* is an option of the command.
"""

import os
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import batched
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import numpy as np

from rayft.frames.text_cells import null_mask
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.part_names import partition_of, plain_text, table_name

if TYPE_CHECKING:
    from rayft.transfer.mapping.recorded_table import FileVersion, RecordedTable

BLOCK_ROWS: Final = 10_000


@dataclass(frozen=True, slots=True)
class ForeignKey:
    """A foreign key that a database has declared."""

    columns: tuple[str, ...]
    table: str
    key: tuple[str, ...]  # empty: the primary key of that table
    is_enforced: bool = True  # whether the database guarantees that each value has its row there


class Table:
    """A table of a file: named columns, whose rows are the same each time they are read."""

    is_text = False  # whether all cells are text, so that their types have to be found out
    # Whether cells may be typed by hand (CSV, spreadsheets), so that a text cell may hold a number.
    is_typed_in = False
    decimal_is_unknown = False  # whether 1.234 might mean 1234
    is_declared = False  # whether a schema says what each column is, so that nothing is guessed
    is_counted = True  # whether ``row_count`` is exact
    is_aside = False  # whether it only describes the other tables of its file
    delimiter = dialect = ""  # for CSV files, as a mapping file saves them
    allows_nested = False  # whether the target database stores maps and nested lists
    # The format's own null markers, which replace the detected ones.
    null_marks: frozenset[str] = frozenset()
    part = ""  # the name of the sheet or table, in a file that can have several
    source_table = ""  # for a table of a SQL server, its name with the schema
    unread: Sequence[str] = ()  # the columns that were not read, and so are not in the header
    nullable_columns: frozenset[str] = frozenset()  # the columns that a schema allows to be null
    partitions: Collection[str] = ()  # the columns that only folders such as year=2024 give
    padded_columns: frozenset[str] = frozenset()  # those whose format shows leading zeros
    query = ""  # the SQL that gives the rows, if they are not those of a table
    primary_key: tuple[str, ...] = ()
    has_guessed_key = False  # whether a proposal has chosen a key that may be unique by chance
    # Whether rows are matched by that key. If not, it only serves for links and for an index.
    is_matched_by_key = True
    has_guessed_name = False  # whether its label or type follows from its name, and from no flag
    has_recalled_name = False  # whether ``--nodes`` or ``--relationships`` is from its record
    row_numbers: Sequence[str] = ()  # the columns with which pandas or R have numbered the rows
    record: RecordedTable | None = None  # what the database remembers about the table
    is_recognized = False  # whether that record is known to be its own, and is not only similar
    answers: tuple[tuple[str, str], ...] = ()  # the user's flags that it is to remember
    versions: tuple[FileVersion, ...] = ()  # the contents that it is to remember
    loaded_version: FileVersion | None = None  # a recorded content with which its files begin
    header_lines = range(0)  # the lines of a CSV file or a sheet that name its columns
    has_named_header = False  # whether a flag has named those lines
    has_guessed_header = False  # whether the header is more than a plain reading of the first row
    is_numbered = False  # whether ``primary_key`` is only the row number, and is not stored
    ends: tuple[ForeignKey, ...] = ()  # a relationship's ends; each names a table by its ``origin``
    foreign_keys: tuple[ForeignKey, ...] | None = None  # None: the format declares none

    def __init__(
        self,
        name: str,
        origin: str,
        header: Sequence[str | None],
        row_count: int,
        paths: Sequence[Path] = (),
    ) -> None:
        """Flags and mappings refer to the table by ``name``. Messages show ``origin``."""
        self.name = name
        # The table that this one was split from, by whose name flags know it too.
        self.family = name
        self.origin = origin
        self.raw_header = list(header)
        self.header = _unique_names(header)
        self.row_count = row_count  # an estimate, unless ``is_counted``
        self.paths = list(paths)
        # The files, folder or address that a mapping file names in order to open the table again.
        self.sources: Sequence[Path | str] = self.paths
        # The URLs of those ``paths`` that are downloaded copies.
        self.addresses: dict[str, str] = {}
        self.column_types: dict[str, str] = {}  # the types that a database has declared
        self.exported_types: dict[str, str] = {}  # the types that a query's CSV names
        self.read_as: dict[str, str] = {}  # the type that the mapping gives each column
        self.notes: list[str] = []
        # What its file has, and its blocks lack: a description by the name for ``--leave-out``.
        self.omissions: dict[str, str] = {}
        # For an omission that another header would avoid: what that means, and the header's lines.
        self.alternatives: dict[str, tuple[str, range]] = {}
        self.truncated: list[Path] = []  # the files that seem to end in the middle of a row

    @property
    def container(self) -> str:
        """The name of the file in which this is a sheet, a table or a list; otherwise empty."""
        is_within_file = self.part and self.paths and not self.source_table
        return table_name(self.paths[0]) if is_within_file else ""

    @cached_property
    def location(self) -> str:
        """Where the table's files are. For a download, this is replaced by its address.

        Links are not followed, since ``latest.csv`` may lead to another file each day.
        """
        if not self.paths:
            return str(next(iter(self.sources), ""))
        path = Path(os.path.abspath(self.paths[0]))
        return str(path.parents[len(partition_of(path))] / table_name(path))

    @cached_property
    def optional_fields(self) -> Collection[str]:
        """The columns that may come and go with the rows, since the format has no header."""
        return ()

    def trims(self, *, keeps_blanks: bool) -> bool:
        """Whether blanks around a cell are dropped, unless a column of text protects them."""
        return not keeps_blanks if self.is_text else self.is_typed_in

    def has_values(self, column: str) -> bool:
        """Whether some row has a cell in a column."""
        place = self.header.index(column)
        return not all(null_mask(block.columns[place]).all() for block in self.blocks())

    @cached_property
    def contradicted_partitions(self) -> dict[str, str]:
        """The columns with another value than a folder of their name, and one such folder."""
        names = {name for path in self.paths for name in partition_of(path) if name in self.header}
        names.difference_update(self.partitions)
        return {
            name: f"{name}={text}"
            for block in (self.blocks() if names else ())
            for name, text in partition_of(Path(block.file or self.paths[0])).items()
            if text and name in names
            for cell in set(map(str, block.columns[self.header.index(name)]))
            if plain_text(cell) != plain_text(text)
        }

    def blocks(self) -> Iterator[TableBlock]:
        """Yield all rows in blocks. Raises ``FileProblem`` if the rest cannot be read."""
        raise NotImplementedError


def is_unnamed(column: str) -> bool:
    """Whether a column's name is one that stands for the nameless index of a data frame."""
    return column == "column 1" or column.startswith(("Unnamed: ", "__index_level_"))


def blocks_of(rows: Iterable[tuple[int, Sequence[Any]]], width: int) -> Iterator[TableBlock]:
    """Batch (line number, row) pairs into blocks."""
    for some in batched(rows, BLOCK_ROWS, strict=False):
        columns = [[row[number] for _, row in some] for number in range(width)]
        yield TableBlock(np.array([line for line, _ in some], np.int64), columns)


def _unique_names(header: Sequence[str | None]) -> list[str]:
    """Make a header's names unique, by numbering those that repeat, such as ``:IGNORE``."""
    seen: Counter[str] = Counter()
    names = []
    for number, cell in enumerate(header, 1):
        name = (cell or "").strip() or f"column {number}"
        seen[name] += 1
        names.append(name if seen[name] == 1 else f"{name} #{seen[name]}")
    return names
