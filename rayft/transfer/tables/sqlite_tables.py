"""The tables of an SQLite file, with the keys that it declares. The file is only read.

``sqlite_tables`` is the entry point. It returns a ``Table`` (``table.py``) for each table of the
file, and for each SQL query that the user has named. The import turns the declared primary and
foreign keys into node keys and relationships. The *spool*, a temporary file, keeps the rows after
the first pass.
"""

import re
import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from itertools import groupby
from pathlib import Path
from typing import Final, NamedTuple

from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.sources.spool_file import SpoolFile
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.table import ForeignKey, Table, blocks_of
from rayft.transfer.text_files import UnknownEncoding
from rayft.transfer.typed_text import quoted

_TABLES: Final = """
SELECT name, sql FROM sqlite_master WHERE type = 'table' AND substr(name, 1, 7) <> 'sqlite_'
ORDER BY name
"""
# Matches the shadow tables of full-text indexes and R*Trees. Group 1 is the virtual table's name.
_SHADOW: Final = re.compile(
    "(.*)_(config|content|data|docsize|idx|segdir|segments|stat|node|parent|rowid)", re.DOTALL
)
_INDEX: Final = re.compile(r"\bcontent\s*=", re.IGNORECASE)
_COLUMNS: Final = "SELECT name, type, pk FROM pragma_table_xinfo(?) ORDER BY cid"
_HAS_COLLATION: Final = """
SELECT 1 FROM sqlite_master WHERE name = ? COLLATE NOCASE AND sql LIKE '%COLLATE%'
"""
_FOREIGN_KEYS: Final = """
SELECT id, "table", "from", "to" FROM pragma_foreign_key_list(?) ORDER BY id, seq
"""


class _ColumnInfo(NamedTuple):
    """A row of the query ``_COLUMNS``."""

    name: str
    declared_type: str
    key_position: int  # its position in the primary key, counted from 1; 0 if it is not in the key


class _ForeignKeyColumn(NamedTuple):
    """A row of the query ``_FOREIGN_KEYS``: one column of one foreign key."""

    key_id: int
    other_table: str
    own_column: str
    other_column: str | None  # None if the key refers to the other table's primary key


class _SqliteTable(Table):
    """The table ``name`` of an SQLite file, or the result of ``query`` under that name."""

    def __init__(
        self,
        path: Path,
        database: sqlite3.Connection,
        encoding: str,
        spool: SpoolFile,
        name: str,
        query: str,
    ) -> None:
        self.query = query
        rows_of = f"(\n{query.strip().rstrip(';')}\n)" if query else quoted(name)
        columns = _columns_of(database, name)
        if query:
            result = database.execute(f"SELECT * FROM {rows_of} LIMIT 0")  # noqa: S608
            columns = [_ColumnInfo(column[0], "", 0) for column in result.description]
        ((count,),) = database.execute(f"SELECT count(*) FROM {rows_of}")  # noqa: S608
        super().__init__(name, f"{path}[{name}]", [one.name for one in columns], count, [path])
        self.part = name
        self._encoding = encoding
        self._spool = spool
        # The SQL expression that reads each column.
        expressions = {_folded(one.name): f"own.{quoted(one.name)}" for one in columns}
        self._boolean_positions = [
            n for n, one in enumerate(columns) if one.declared_type.upper().startswith("BOOL")
        ]
        key_positions = (one.key_position for one in columns)
        in_key_order = sorted(zip(key_positions, self.header, strict=True))
        self.primary_key = tuple(header for position, header in in_key_order if position)
        header_names = dict(zip(expressions, self.header, strict=True))
        foreign_keys = []
        declared = [] if query else database.execute(_FOREIGN_KEYS, [name]).fetchall()
        for _, group in groupby(map(_ForeignKeyColumn._make, declared), lambda one: one.key_id):
            key_columns = list(group)
            other_table = key_columns[0].other_table
            own_columns = [one.own_column for one in key_columns]
            other_key = tuple(one.other_column for one in key_columns if one.other_column)
            own_headers = tuple(header_names[_folded(column)] for column in own_columns)
            foreign_keys.append(ForeignKey(own_headers, other_table, other_key))
            expressions |= _as_the_key_is_spelled(database, own_columns, other_table, other_key)
        self.foreign_keys = tuple(foreign_keys)
        selected = ", ".join(expressions.values())
        self._select = f"SELECT {selected} FROM {rows_of} AS own"  # noqa: S608

    def _text(self, data: bytes) -> str:
        """Decode a cell. SQLite stores whatever bytes a program has given it as text."""
        with suppress(UnicodeError):
            return data.decode()
        if not self._encoding:
            raise UnknownEncoding(self.paths[0], data)
        try:
            return data.decode(self._encoding)
        except (UnicodeError, LookupError) as error:
            raise FileProblem(
                f"{self.origin}: {error}. Name the right text encoding with {option('encoding')}"
            ) from None

    def blocks(self) -> Iterator[TableBlock]:
        return self._spool.kept(self, self._read())

    def _read(self) -> Iterator[TableBlock]:
        with _opened(self.paths[0]) as database:
            database.text_factory = self._text
            for block in blocks_of(enumerate(database.execute(self._select), 1), len(self.header)):
                columns = list(block.columns)
                for number in self._boolean_positions:  # SQLite stores Booleans as 0 and 1
                    columns[number] = [bool(c) if c in (0, 1) else c for c in columns[number]]
                block.columns = columns
                yield block


def _columns_of(database: sqlite3.Connection, table: str) -> list[_ColumnInfo]:
    return [_ColumnInfo(*row) for row in database.execute(_COLUMNS, [table])]


def _as_the_key_is_spelled(
    database: sqlite3.Connection, columns: list[str], table: str, key: tuple[str, ...]
) -> dict[str, str]:
    """SQL expressions that read a foreign key's values as the referenced row spells them.

    The spellings can differ under a collation such as NOCASE. Without one, the result is empty.
    """
    if not database.execute(_HAS_COLLATION, [table]).fetchall():
        return {}
    other_columns = sorted(_columns_of(database, table), key=lambda one: one.key_position)
    key = key or tuple(one.name for one in other_columns if one.key_position)
    unknown_columns = {*map(_folded, key)} - {_folded(one.name) for one in other_columns}
    if len(key) != len(columns) or unknown_columns:
        return {}
    pairs = {
        _folded(name): (f"other.{quoted(part)}", f"own.{quoted(name)}")
        for name, part in zip(columns, key, strict=True)
    }
    row = f"FROM {quoted(table)} AS other WHERE " + " AND ".join(map(" = ".join, pairs.values()))
    return {
        name: f"coalesce((SELECT {other} {row}), {own})" for name, (other, own) in pairs.items()
    }


def _folded(name: str) -> str:
    """A name as SQLite compares it: only ASCII letters lose their case."""
    return name.encode().lower().decode()


def sqlite_tables(
    path: Path, encoding: str, queries: Mapping[str, str], spool: SpoolFile
) -> tuple[list[Table], list[str]]:
    """Open all tables of an SQLite file, plus one table for each named query in ``queries``.

    Also returns the names of the virtual tables that have cells. Raises ``FileProblem``.
    """
    with _opened(path) as database:
        definitions = dict(database.execute(_TABLES))
        virtual = [name for name, text in definitions.items() if text.startswith("CREATE VIRTUAL")]
        shadows = [m[0] for m in map(_SHADOW.fullmatch, definitions) if m and m[1] in virtual]
        names = [name for name in definitions if name not in (*virtual, *shadows, *queries)]
        # A full-text index of another table has no cells of its own.
        virtual_with_cells = [
            n for n in virtual if not (n in queries or _INDEX.search(definitions[n]))
        ]
        if not (names or queries):
            raise FileProblem(f"{path} is empty: it has no tables")
        query_by_name = dict.fromkeys(names, "") | dict(queries)
        return [
            _SqliteTable(path, database, encoding, spool, *one) for one in query_by_name.items()
        ], virtual_with_cells


@contextmanager
def _opened(path: Path) -> Iterator[sqlite3.Connection]:
    address = f"{path.resolve().as_uri()}?mode=ro"
    try:
        # An import reads ahead in another thread, but never in two at once.
        with closing(sqlite3.connect(address, uri=True, check_same_thread=False)) as database:
            yield database
    except sqlite3.Error as error:
        raise FileProblem(f"{path} cannot be read: {error}") from None
