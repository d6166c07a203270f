"""The tables of an SQLite file, with the keys that it declares. The file is only read."""

import re
import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from itertools import groupby
from pathlib import Path
from typing import Final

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


class _SqliteTable(Table):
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
        # Each row is (name, declared type, position in the primary key or 0).
        columns = database.execute(_COLUMNS, [name]).fetchall()
        if query:
            result = database.execute(f"SELECT * FROM {rows_of} LIMIT 0")  # noqa: S608
            columns = [(column[0], "", 0) for column in result.description]
        ((count,),) = database.execute(f"SELECT count(*) FROM {rows_of}")  # noqa: S608
        super().__init__(name, f"{path}[{name}]", [row[0] for row in columns], count, [path])
        self.part = name
        self._encoding = encoding
        self._spool = spool
        cells = {_folded(row[0]): f"own.{quoted(row[0])}" for row in columns}
        self._booleans = [n for n, row in enumerate(columns) if row[1].upper().startswith("BOOL")]
        keyed = sorted((row[2], header) for row, header in zip(columns, self.header, strict=True))
        self.primary_key = tuple(header for place, header in keyed if place)
        spelled = dict(zip(cells, self.header, strict=True))
        foreign_keys = []
        # Each row is one column of a foreign key: (key's id, other table, own column, its column).
        declared = [] if query else database.execute(_FOREIGN_KEYS, [name]).fetchall()
        for _, group in groupby(declared, lambda row: row[0]):
            rows = list(group)
            own = tuple(spelled[_folded(row[2])] for row in rows)
            key = tuple(row[3] for row in rows if row[3])
            foreign_keys.append(ForeignKey(own, rows[0][1], key))
            cells |= _as_the_key_is_spelled(database, [row[2] for row in rows], rows[0][1], key)
        self.foreign_keys = tuple(foreign_keys)
        self._select = f"SELECT {', '.join(cells.values())} FROM {rows_of} AS own"  # noqa: S608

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
                for number in self._booleans:  # SQLite stores Booleans as 0 and 1
                    columns[number] = [bool(c) if c in (0, 1) else c for c in columns[number]]
                block.columns = columns
                yield block


def _as_the_key_is_spelled(
    database: sqlite3.Connection, columns: list[str], table: str, key: tuple[str, ...]
) -> dict[str, str]:
    """SQL expressions that read a foreign key's values as the referenced row spells them.

    The spellings can differ under a collation such as NOCASE. Without one, the result is empty.
    """
    if not database.execute(_HAS_COLLATION, [table]).fetchall():
        return {}
    there = sorted(database.execute(_COLUMNS, [table]), key=lambda row: row[2])
    key = key or tuple(row[0] for row in there if row[2])
    if len(key) != len(columns) or {*map(_folded, key)} - {_folded(row[0]) for row in there}:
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
        listed = dict(database.execute(_TABLES))
        virtual = [name for name, text in listed.items() if text.startswith("CREATE VIRTUAL")]
        shadows = [m[0] for m in map(_SHADOW.fullmatch, listed) if m and m[1] in virtual]
        names = [name for name in listed if name not in (*virtual, *shadows, *queries)]
        # A full-text index of another table has no cells of its own.
        filled = [n for n in virtual if not (n in queries or _INDEX.search(listed[n]))]
        if not (names or queries):
            raise FileProblem(f"{path} is empty: it has no tables")
        named = dict.fromkeys(names, "") | dict(queries)
        return [
            _SqliteTable(path, database, encoding, spool, *one) for one in named.items()
        ], filled


@contextmanager
def _opened(path: Path) -> Iterator[sqlite3.Connection]:
    address = f"{path.resolve().as_uri()}?mode=ro"
    try:
        # An import reads ahead in another thread, but never in two at once.
        with closing(sqlite3.connect(address, uri=True, check_same_thread=False)) as database:
            yield database
    except sqlite3.Error as error:
        raise FileProblem(f"{path} cannot be read: {error}") from None
