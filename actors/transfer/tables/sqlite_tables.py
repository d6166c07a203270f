"""The tables of an SQLite file, with the keys that it declares. The file is only read."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import groupby
from pathlib import Path
from typing import Final

from rayft.actors.transfer.entities import FileProblem
from rayft.actors.transfer.tables.csv_blocks import Block
from rayft.actors.transfer.tables.table import ForeignKey, Table, blocks_of

__all__ = ["sqlite_tables"]

# Virtual tables, such as full-text indexes, and the tables that hold their data are left out.
_TABLES: Final = """
SELECT name FROM sqlite_master AS t WHERE type = 'table' AND substr(name, 1, 7) <> 'sqlite_'
AND NOT EXISTS (SELECT 1 FROM sqlite_master AS v WHERE v.sql LIKE 'CREATE VIRTUAL%'
                AND (t.name = v.name OR (t.sql LIKE 'CREATE TABLE ''%'
                     AND substr(t.name, 1, length(v.name) + 1) = v.name || '_')))
ORDER BY name
"""
_COLUMNS: Final = "SELECT name, type, pk FROM pragma_table_xinfo(?) ORDER BY cid"
_FOREIGN_KEYS: Final = """
SELECT id, "table", "from", "to" FROM pragma_foreign_key_list(?) ORDER BY id, seq
"""


class _SqliteTable(Table):
    def __init__(self, path: Path, name: str, database: sqlite3.Connection) -> None:
        columns = database.execute(_COLUMNS, [name]).fetchall()
        source = '"' + name.replace('"', '""') + '"'
        self._select = f"SELECT * FROM {source}"  # noqa: S608 (the name is quoted)
        ((count,),) = database.execute(f"SELECT count(*) FROM {source}")  # noqa: S608
        super().__init__(name, f"{path}[{name}]", [row[0] for row in columns], count, [path])
        self.part = name
        self._booleans = [n for n, row in enumerate(columns) if row[1].upper().startswith("BOOL")]
        keyed = sorted((row[2], header) for row, header in zip(columns, self.header, strict=True))
        self.primary_key = tuple(header for place, header in keyed if place)
        spelled = {header.lower(): header for header in self.header}
        foreign_keys = []
        for _, group in groupby(database.execute(_FOREIGN_KEYS, [name]), lambda row: row[0]):
            rows = list(group)
            own = tuple(spelled[row[2].strip().lower()] for row in rows)
            key = tuple(row[3] for row in rows if row[3])
            foreign_keys.append(ForeignKey(own, rows[0][1], key))
        self.foreign_keys = tuple(foreign_keys)

    def blocks(self) -> Iterator[Block]:
        with _opened(self.paths[0]) as database:
            for block in blocks_of(enumerate(database.execute(self._select), 1), len(self.header)):
                columns = list(block.columns)
                for number in self._booleans:  # SQLite stores them as 0 and 1
                    columns[number] = [bool(c) if c in (0, 1) else c for c in columns[number]]
                block.columns = columns
                yield block


def sqlite_tables(path: Path) -> list[Table]:
    """All tables of a file. Raises ``FileProblem`` if it cannot be read or has none."""
    with _opened(path) as database:
        names = [name for (name,) in database.execute(_TABLES).fetchall()]
        if not names:
            raise FileProblem(f"{path} is empty: it has no tables")
        return [_SqliteTable(path, name, database) for name in names]


@contextmanager
def _opened(path: Path) -> Iterator[sqlite3.Connection]:
    address = f"{path.resolve().as_uri()}?mode=ro"
    try:
        # An import reads ahead in another thread, but never in two at once.
        with closing(sqlite3.connect(address, uri=True, check_same_thread=False)) as database:
            yield database
    except sqlite3.Error as error:
        raise FileProblem(f"{path} cannot be read: {error}") from None
