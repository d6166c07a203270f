"""Profiles a table in one pass: its columns' types, and hashes of their values.

The hashes show which columns are unique, and which columns contain the values of others. A file
with ``neo4j-admin`` headers declares its types and keys, so it is not scanned for them.
"""

import re
from collections import Counter
from collections.abc import Container, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import chain, islice
from types import NoneType
from typing import Any, Final

import numpy as np

from rayft.frames.text_cells import taken
from rayft.frames.typed_cells import TypedCells
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.vector import IntArray, Kind
from rayft.option_spelling import hint, option
from rayft.transfer.entities import FileProblem
from rayft.transfer.mapping.cell_hashes import MISSING, cell_hashes, comparable
from rayft.transfer.mapping.names import is_amount, measures
from rayft.transfer.mapping.options import (
    NODES,
    MappingOptions,
    NamedTable,
    flagged_columns,
    header_choice,
)
from rayft.transfer.questions import OpenQuestions, Question
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.csv_columns import (
    NATIVE,
    ImportColumn,
    parse_header,
    seems_typed,
)
from rayft.transfer.tables.footers import without_footers
from rayft.transfer.tables.gremlin_headers import (
    is_gremlin_header,
    parse_gremlin_header,
)
from rayft.transfer.tables.json_tables import JsonTable
from rayft.transfer.tables.table import is_unnamed
from rayft.transfer.tables.type_guess import NULL_MARKS, Guessed, TypeGuess
from rayft.transfer.typed_text import TYPES

# The most cells that are hashed, at eight bytes each. Only the first rows of a larger table are
# hashed.
HASHED_CELLS_MAX: Final = 20_000_000
_MEMBERS_MAX: Final = 200_000  # the most members of one column's lists that are hashed
SAMPLE_VALUES: Final = 200
_SAMPLE_ROWS: Final = 1_000
_INDEX_NAMES: Final = ("index", "level_0")
_ROLE: Final = re.compile(
    r":(ID|LABEL|TYPE|IGNORE)\b|(?i:^:(id|label|type|ignore)\b|:(start|end)_id\b|:id\()"
)
# The types that are hardly the second half of a name, and those that need --nodes to be taken so.
_PLAIN_TYPE: Final = re.compile(r"(?i):(int|long|float|double|boolean|string|\w+\[])$")
_NAMED_TYPE: Final = re.compile(rf"(?i):(id|{'|'.join(TYPES)})(\[])?(\{{.*}})?$")
_VALUE_FORMS: Final = tuple(map(re.compile, (r"-?[\d.]+", r"\d{4}-\d\d-\d\d.*", r"\S+@\S+\.\w+")))
_NUMBER_NAME: Final = re.compile(r"0|(19|20)\d\d")  # the default name of a pandas Series, or a year
# Matches upper-case codes, such as ``USD``, but not common column names, such as ``ID`` or ``ISO``.
_CODE: Final = re.compile(r"(?!(ID|ISO|ICAO|SKU|CODE|CC|CCY|CUR|ST|SRC|DST)$)[A-Z][A-Z\d-]{1,11}")


class TableProfile:
    """The roles, types and value statistics of a table's columns, keyed by column name."""

    def __init__(self, named: NamedTable, options: MappingOptions) -> None:
        self.table = table = named.table
        options = options.for_table(table)
        self.notes: list[str] = []
        # Columns with an ambiguous decimal separator or date order.
        self.open: dict[str, Guessed] = {}
        # The columns that cannot be stored as properties, with the reason.
        self.unstorable: dict[str, str] = {}
        self.rounded: dict[str, str] = {}  # for each column, a number that a float would round
        self.dated: set[str] = set()  # columns of dates or date-times
        self.has_footer = False
        self.unnamed = [n for n, c in zip(table.header, table.raw_header, strict=True) if not c]
        self.samples: dict[str, list[str]] = {name: [] for name in table.header}
        self.is_whole = True  # whether all rows were hashed
        self._pieces: dict[str, list[IntArray]] = {name: [] for name in table.header}
        self._shares: dict[tuple[str, ...], float] = {}
        self._values: dict[tuple[str, ...], IntArray] = {}
        # For each column with lists of possible ids, the name under which their members are hashed.
        self.members: dict[str, str] = {}
        self._member_counts: Counter[str] = Counter()
        # For each column whose type neither a header, a flag nor a schema has declared: its guess,
        # and the column as its header gives it.
        self.guesses: dict[str, tuple[TypeGuess, ImportColumn]] = {}
        # The decimal separators and date orders that some column shows unambiguously.
        self._settled: set[str] = set()
        self._type_notes: dict[str, str] = {}
        self._options = options
        self.is_gremlin = _is_gremlin(named, options)
        header = _header(named, options)
        self.is_neo4j = any(column.role not in ("", "IGNORE") for column in header) or (
            named.kind == NODES and table.is_text and any(column.declared for column in header)
        )
        self.columns = dict(zip(table.header, header, strict=True))
        for name, new in flagged_columns(table, options.column).items():
            (self.columns[name],) = parse_header([new], table.origin, options.reading)
        ids = flagged_columns(table, (*options.id, *options.start, *options.end))
        references = flagged_columns(table, options.reference)
        ids |= {name: target for name, target in references.items() if target != "none"}
        for name, column in self.columns.items():
            kind = column.type if column.declared or table.is_text else NATIVE
            is_untyped_id = column.role == "ID" and not column.declared
            if is_untyped_id and options.id_type not in ("", "string"):
                kind = "long"
            trimmed = table.trims(keeps_blanks=self.is_neo4j and not options.trim_strings)
            stored = "" if table.is_numbered and name in table.primary_key else column.name
            is_exported = name in table.exported_types and not (column.declared or column.role)
            self.columns[name] = replace(
                column,
                name=stored,
                type=table.exported_types[name] if is_exported else kind,
                declared=column.declared or is_exported,
                trimmed=trimmed,
                trims_members=options.trim_strings and (column.is_list or trimmed),
                force_null=bool(options.null) and trimmed,
                is_id=name in ids,
            )
        table.read_as = {name: column.type for name, column in self.columns.items()}
        if not self.is_neo4j:
            self._refuse_missing_header()
            self._read()
        self.notes[:0] = table.notes  # ``_read`` may have added notes to the table
        self.dated |= {name for name, column in self.columns.items() if "date" in column.type}

    @cached_property
    def row_numbers(self) -> list[str]:
        """The row-number columns that pandas or R added. They match any integer key by chance."""
        found = []
        if not (self.is_neo4j or self.table.is_declared):
            for name in self.table.header[:3]:
                column = self.columns[name]
                samples = self.samples[name]
                lacks_name = name == column.name and is_unnamed(name)
                is_count = bool(samples) and samples == list(map(str, range(len(samples))))
                is_index = (
                    column.name in _INDEX_NAMES and is_count and self.distinct_share(name) == 1
                )
                if is_index or (lacks_name and samples and all(map(str.isdigit, samples))):
                    found.append(name)
        return found

    def with_role(self, role: str) -> tuple[str, ...]:
        return tuple(name for name, column in self.columns.items() if column.role == role)

    @cached_property
    def _hashes(self) -> dict[str, IntArray]:
        if self.is_neo4j:  # the constructor has read any other table
            self._read()
        empty = np.arange(0)
        return {name: np.concatenate([empty, *some]) for name, some in self._pieces.items()}

    def cells(self, name: str) -> IntArray:
        """Return the hashes of a column's cells, in the order of the rows."""
        return self._hashes[name]

    def values(self, *names: str) -> IntArray:
        """Return the sorted hashes of a column's distinct values, or of their combinations."""
        if names in self._values:
            return self._values[names]
        mixed = np.zeros(1, np.int64)
        filled = np.ones(1, np.bool_)
        for name in names:
            mixed = mixed * 1_000_003 + self._hashes[name]
            filled = filled & (self._hashes[name] != MISSING)
        found = distinct(mixed[filled])
        if len(names) == 1:  # a key is compared with many columns
            self._values[names] = found
        return found

    def filled_count(self, name: str) -> int:
        return int(np.count_nonzero(self._hashes[name] != MISSING))

    def is_filled(self, name: str) -> bool:
        return not (self._hashes[name] == MISSING).any()

    def has_repeats(self, name: str) -> bool:
        """Whether two rows have the same value in a column. Missing values do not count."""
        return len(self.values(name)) < self.filled_count(name)

    def equal_share(self, name: str, other: str) -> float:
        """The fraction of the non-null cells of ``name`` that equal ``other`` in the same row."""
        cells = self._hashes[name]
        equal = (cells == self._hashes[other])[cells != MISSING]
        return float(equal.mean()) if len(equal) else 0.0

    def joined_equal_share(
        self, own: tuple[str, str], other: TableProfile, theirs: tuple[str, str]
    ) -> float:
        """Join two tables on the first columns, and return how often the second ones are equal."""
        ids, cells = map(self.cells, own)
        other_ids, other_cells = map(other.cells, theirs)
        _, rows, other_rows = np.intersect1d(ids, other_ids, return_indices=True)
        return float(np.mean(cells[rows] == other_cells[other_rows])) if len(rows) else 0.0

    def has_variants(self, name: str) -> bool:
        """Whether all rows with one value in a column have a cell that all with another lack."""
        _, groups, sizes = np.unique(self._hashes[name], return_inverse=True, return_counts=True)
        for other in self.columns:
            filled = np.bincount(groups, self._hashes[other] != MISSING)
            if other != name and (filled == sizes).any() and (filled == 0).any():
                return True
        return False

    def determines(self, name: str, other: str) -> bool:
        """Whether the column ``name`` functionally determines the column ``other``."""
        for stop in (_SAMPLE_ROWS, None):  # most columns fail within the first rows
            ids = self._hashes[name][:stop]
            cells = self._hashes[other][:stop]
            has_orphans = ((ids == MISSING) & (cells != MISSING)).any()
            if has_orphans or len(distinct(ids * 1_000_003 + cells)) > len(distinct(ids)):
                return False
        return True

    def distinct_share(self, *names: str) -> float:
        """The number of distinct value combinations in these columns, divided by the row count."""
        if names not in self._shares:
            count = len(self._hashes[names[0]])
            self._shares[names] = len(self.values(*names)) / count if count else 1.0
        return self._shares[names]

    def _read(self) -> None:
        """Scan the table once: count its rows, hash its cells, and guess its columns' types."""
        nulls = frozenset(self._options.null) or self.table.null_marks or None
        guesses = {
            name: TypeGuess(self.table, nulls, is_quantity=measures(name) or is_amount(name))
            for name, column in self.columns.items()
            if not (column.declared or self.is_neo4j) and column.role in ("", "ID")
        }
        hashed = rows = 0
        for block in self._blocks():
            self.is_whole = hashed < HASHED_CELLS_MAX
            rows += len(block.lines)
            hashed += len(block.lines) * len(block.columns)
            for (name, column), raw in zip(self.columns.items(), block.columns, strict=True):
                # Quotes protect only text, and the column's type is not known yet.
                cells = ImportColumn("", type="", trimmed=column.trimmed).cleaned(raw)
                if name in guesses:
                    guesses[name].see(block.lines, cells)
                if self.is_whole:
                    self._hash(name, cells, nulls or NULL_MARKS - {"NA", "None"})
        self.table.row_count = rows
        self.table.is_counted = True
        self._settled = {
            way for g in guesses.values() if len(g.conventions) == 1 for way in g.conventions
        }
        for name, guess in guesses.items():
            if not self.table.is_declared:
                self.guesses[name] = guess, self.columns[name]
            self._set_type(name, guess.result(self.columns[name], self._settled))
            if guess.has_dates:
                self.dated.add(name)
            if guess.unstorable:
                self.unstorable[name] = guess.unstorable

    def _set_type(self, name: str, guessed: Guessed) -> None:
        """Store a column's type, and replace the notes and questions of an earlier guess."""
        self.columns[name] = guessed.column
        self.open.pop(name, None)
        self.rounded.pop(name, None)
        if guessed.rounded:
            self.rounded[name] = guessed.rounded
        if guessed.open_flag:
            self.open[name] = guessed
        if name in self._type_notes:
            self.notes.remove(self._type_notes.pop(name))
        if guessed.note:
            self._type_notes[name] = guessed.note
            self.notes.append(guessed.note)

    def adopt_type(self, name: str, kind: str) -> None:
        """Replace a column's guessed type with its type in the graph (``kind``), if any."""
        if kind and name in self.guesses:
            guess, column = self.guesses[name]
            self._set_type(name, guess.result_as(kind, column, self._settled))

    def _blocks(self) -> Iterator[TableBlock]:
        """Yield the table's blocks without its footer row."""
        table = self.table
        is_informal = table.is_typed_in and not self.is_neo4j
        blocks = without_footers(table, self._note_footer) if is_informal else table.blocks()
        for number, block in enumerate(blocks):
            if number == 0 and is_informal and len(block.lines) and not table.has_named_header:
                self._refuse_second_header(block)
                self._refuse_data_as_header(block)
            yield block

    def _note_footer(self, line: int) -> None:
        self.has_footer = True
        self.notes.append(f"line {line} is a footer, and is left out")

    def _refuse_missing_header(self) -> None:
        """Refuse a table whose first row looks like data, unless pandas numbered its columns."""
        header = self.table.header
        is_numbered = header == [str(number) for number in range(len(header))]
        is_number = re.fullmatch(r"-?[\d.,]+", header[0]) is not None
        if (
            self.table.is_typed_in
            and is_number
            and not (is_numbered or self.table.has_named_header)
        ):
            raise self._no_header(f"its first row begins with the number {header[0]}")

    def _refuse_data_as_header(self, block: TableBlock) -> None:
        """Refuse a table whose header looks like data: its cells recur below, or are values."""
        header = [column.name for column in self.columns.values()]  # --column may rename them
        if len(header) in (2, 3):  # an edge list
            starts, ends = ([*cells[:_SAMPLE_ROWS]] for cells in block.columns[:2])
            are_nodes = {*header[:2]} <= {*starts, *ends} and bool({*starts} & {*ends} - {None})
            if are_nodes or header[0] == starts[0]:
                raise self._no_header(f"{header[0]!r} of its first row also occurs in later rows")
        # One header cell that looks like the values below it suggests data. Several do not, because
        # a wide table may have a series of numbers or dates as column names.
        for form in _VALUE_FORMS:
            places = [place for place, name in enumerate(header) if form.fullmatch(name)]
            cells = [cell for place in places for cell in block.columns[place][:_SAMPLE_ROWS]]
            is_alike = all(form.fullmatch(str(cell).strip()) for cell in filter(None, cells))
            if len(places) == 1 and is_alike and not _NUMBER_NAME.fullmatch(header[places[0]]):
                raise self._no_header(
                    f"its first row has {header[places[0]]}, which looks like the values below it"
                )
        signs = list(_signs_of_data(header, block))
        gaps = [name for name in header[1:] if name in self.unnamed]
        has_gap = any(any(block.columns[header.index(name)]) for name in gaps)
        if len(signs) + has_gap > 1 and not _looks_like_names(header, block, self.unnamed):
            raise self._no_header(signs[0])
        self.notes += [f"the first row is taken for the header, although {sign}" for sign in signs]

    def _no_header(self, sign: str) -> FileProblem:
        """Return the error for a first row that looks like data, for the reason ``sign``."""
        table = self.table
        text = (
            f"{table.origin} seems to have no header: {sign}. If so, add a row with the names of "
            "the columns."
        )
        files = option("nodes", "LABEL=header.csv,data.csv")
        remedy = hint(f"Or put a file with them first: {files}")
        if not table.header_lines:
            return FileProblem(f"{text} {remedy}".rstrip())
        choice = header_choice("that row is the header", table, table.header_lines)
        return OpenQuestions([Question(text, (choice,), (remedy,) if remedy else ())])

    def _refuse_second_header(self, block: TableBlock) -> None:
        """Refuse a table whose first row of data looks like a second header."""
        if len(block.lines) < 3 or not self.table.header_lines:
            return
        # Take the first cell of each column whose next cells all begin with a digit.
        firsts = [
            cells[0]
            for cells in block.columns
            if all(str(cell).strip()[:1].isdigit() for cell in cells[1:50])
        ]
        texts = [str(cell).strip() for cell in firsts if cell is not None]
        worded = [text for text in texts if text not in NULL_MARKS | {*self._options.null}]
        if worded and len(firsts) > 1 and not any(re.match(r"\W?\d", text) for text in worded):
            table = self.table
            line = block.lines.item(0)
            both = range(table.header_lines.start, line + 1)
            text = (
                f"{table.origin}:{line}: this row has {worded[0]!r} above numbers, as a second "
                "header or a row of units would. What is it?"
            )
            choices = (
                header_choice("it belongs to the header", table, both),
                header_choice("it is a row of data", table, table.header_lines),
            )
            raise OpenQuestions([Question(text, choices)])

    def _hash_members(self, name: str, cells: Sequence[Any], nulls: frozenset[str]) -> None:
        """Hash the members of a column's lists as a column of their own, if they may be ids."""
        count = _MEMBERS_MAX - self._member_counts[name]
        members: Sequence[Any]
        if type(cells) is TypedCells and isinstance(cells.vector, ListVector):
            members = TypedCells(cells.vector.elements())[:count]
            may_be_ids = members.vector.kind in (Kind.STRING, Kind.INT)
        elif type(cells) is list and list in map(type, cells):
            lists = (cell if type(cell) is list else [cell] for cell in cells if cell is not None)
            members = list(islice(chain.from_iterable(lists), count))
            may_be_ids = {str, int, NoneType}.issuperset(map(type, members))
        else:
            return
        self._member_counts[name] += len(members)
        if members and may_be_ids:
            self.members[name] = own = f"{name}[]"
            self._hash(own, members, nulls)

    def _hash(self, name: str, cells: Sequence[Any], nulls: frozenset[str]) -> None:
        """Append the hashes of a block's cells, and sample the first block that has values."""
        self._hash_members(name, cells, nulls)
        hashes = cell_hashes(cells, nulls)
        self._pieces.setdefault(name, []).append(hashes)
        if not self.samples.get(name):
            rows = np.sort(np.unique(hashes, return_index=True)[1])
            rows = rows[hashes[rows] != MISSING][:SAMPLE_VALUES]
            if type(cells) is TypedCells and isinstance(cells.vector, FloatLists):
                cells = hashes[:, None].tolist()  # the text of an embedding would be long
            self.samples[name] = list(map(comparable, taken(cells, rows)))


def _signs_of_data(header: Sequence[str], block: TableBlock) -> Iterator[str]:
    """Yield a message for each header cell that looks like data. One alone may be chance."""
    for name, column in zip(header, block.columns, strict=True):
        cells = [str(cell).strip() for cell in column[:_SAMPLE_ROWS] if cell]
        if name in cells and len(name) > 1:
            yield f"{name!r} of its first row also occurs in later rows"
        elif _CODE.fullmatch(name) and {*map(_pattern, cells)} == {_pattern(name)}:
            yield f"{name!r} of its first row is a code like those below"


def _looks_like_names(header: Sequence[str], block: TableBlock, unnamed: Container[str]) -> bool:
    """Whether the first row looks like column names.

    It does if all its cells are upper case, or if one is text above a column of numbers, dates or
    email addresses.
    """
    if all(name.isupper() for name in header):
        return True
    for name, column in zip(header, block.columns, strict=True):
        cells = [str(cell).strip() for cell in column[:_SAMPLE_ROWS] if cell]
        forms = (form for form in _VALUE_FORMS if not form.fullmatch(name))
        if cells and name not in unnamed and any(all(map(f.fullmatch, cells)) for f in forms):
            return True
    return False


def _pattern(code: str) -> str:
    """Return the shape of a code: ``XY-17`` becomes ``AA-00``."""
    return re.sub(r"\d", "0", re.sub("[A-Z]", "A", code))


def _is_gremlin(named: NamedTable, options: MappingOptions) -> bool:
    """Whether to read a table as Neptune's Gremlin CSV. Explicit mapping flags turn that off."""
    flags = (*options.id, *options.start, *options.end, *options.reference)
    is_described = named.names or any("~" in text for text in flags)
    return named.table.is_text and not is_described and is_gremlin_header(named.table.raw_header)


def _is_for_neo4j_admin(named: NamedTable) -> bool:
    """Whether colons in a header give roles and types. That of ``rdfs:label`` does not."""
    table = named.table
    names = [name for name in table.header if ":" in name]
    if any(map(_ROLE.search, names)):
        return not isinstance(table, JsonTable)
    are_types = all(_NAMED_TYPE.search(name) or ": " in name for name in names)
    is_meant = named.kind or (table.is_text and any(map(_PLAIN_TYPE.search, names)))
    return are_types and bool(is_meant) and table.is_typed_in


def _repeats(cell: str | None, name: str) -> bool:
    """Whether ``Table.header`` has numbered a plain name, as ``sacks #2``."""
    plain = (cell or "").strip()
    return bool(plain) and ":" not in plain and name != plain


def _header(named: NamedTable, options: MappingOptions) -> list[ImportColumn]:
    """Return the columns as the table's schema or header describes them, before any guess."""
    table = named.table
    if table.is_declared:
        types = table.column_types
        return [
            ImportColumn(n, type=types.get(n, NATIVE), declared=n in types) for n in table.header
        ]
    renamed = flagged_columns(table, options.column)
    cells = zip(table.raw_header, table.header, strict=True)
    # A name that repeats is numbered, unless it may give a role or a type.
    numbered = ((n if table.is_typed_in and _repeats(c, n) else c, n) for c, n in cells)
    header = [None if name in renamed else cell for cell, name in numbered]
    if _is_gremlin(named, options):
        # Keep ``~from`` even if a flag renames it, because it marks the file as one of edges.
        kept = enumerate(zip(table.header, header, strict=True), 1)
        header = [name if name == "~from" else cell or f"column {n}" for n, (name, cell) in kept]
        return parse_gremlin_header(header, table.origin, options.reading)
    # ``listed`` marks the names whose colon is part of the name, and introduces no type. A query's
    # export shows that by listing the whole name, such as ``a:b``, among its types.
    listed = [name in table.exported_types and seems_typed(name) for name in table.header]
    if not (table.exported_types or _is_for_neo4j_admin(named)):
        listed = [":" in name for name in table.header]
    parsed = [None if is_listed else cell for cell, is_listed in zip(header, listed, strict=True)]
    columns = parse_header(parsed, table.origin, options.reading, exact=not table.is_typed_in)
    exact = table.header if table.is_typed_in else [cell or "" for cell in header]
    for place in (n for n, cell in enumerate(header) if cell and listed[n]):
        columns[place] = replace(columns[place], name=exact[place], role="")
    # Keep unnamed columns, which may still have values: pandas writes its index without a name.
    pairs = zip(columns, header, table.header, strict=True)
    return [
        c if (cell or "").strip() else replace(c, name=name, role="") for c, cell, name in pairs
    ]
