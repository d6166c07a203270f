"""Reads the catalog and the rows of MySQL or MariaDB, for an import.

``MysqlConnection`` implements the ``SqlConnection`` of ``sql_tables.py``, with PyMySQL and an
unbuffered cursor.

The driver's conversions are switched off: Arrow parses whole columns faster, and ``cells.py`` deals
with the values that Python lacks, such as the date 0000-00-00.

Names of tables are not part of a snapshot. So a copy first locks the definitions of its tables, and
only then reads the first row, with which the snapshot begins.
"""

import re
import ssl
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import groupby
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from rayft.actors.base.peer_certificates import verifying_context
from rayft.frames.extras import arrow
from rayft.transfer.entities import FileProblem
from rayft.transfer.sources.address import (
    CONNECT_TIMEOUT_SECONDS,
    SourceAddress,
    library,
)
from rayft.transfer.sources.catalog import Relation, SelectedColumn
from rayft.transfer.sources.cells import (
    DECIMAL,
    EMBEDDING,
    FLAG,
    OTHER,
    TIME_SPAN,
    SourceType,
)
from rayft.transfer.sources.sql_tables import SourceChanged
from rayft.transfer.tables.table import ForeignKey
from rayft.transfer.typed_text import JSON

_FETCHED_ROWS: Final = 1_000
_SILENCE_SECONDS_MAX: Final = 900  # a query may sort for a long time before its first row
_PARAMETERS: Final = ("unix_socket", "ssl_mode", "ssl_ca", "ssl_cert", "ssl_key")
_SSL_MODES: Final = ("DISABLED", "PREFERRED", "REQUIRED", "VERIFY_CA", "VERIFY_IDENTITY")
# Maps each type of the MySQL protocol to (SQL expression that selects it, import type).
_TYPES: Final = {
    **dict.fromkeys(("TINY", "SHORT", "INT24", "LONG", "YEAR"), ("{}", "long")),
    # An unsigned BIGINT may not fit into an Integer.
    **dict.fromkeys(("LONGLONG", "DECIMAL", "NEWDECIMAL"), ("{}", DECIMAL)),
    "FLOAT": ("{} + 0e0", "double"),  # the server prints only six digits of a FLOAT
    "DOUBLE": ("{}", "double"),
    "DATE": ("{}", "date"),
    "DATETIME": ("{}", "localdatetime"),
    "TIMESTAMP": ("CONCAT({}, '+00')", "datetime"),
    "TIME": ("{}", TIME_SPAN),
    "BIT": ("{} + 0", DECIMAL),
    "JSON": ("{}", JSON),
    "GEOMETRY": ("ST_AsText({})", OTHER),
}
_TEXT_TYPES: Final = re.compile(r"(char|varchar|\w*text|enum|set)\b")
_VECTOR_CODE: Final = 242  # the type VECTOR of MySQL 9, for which PyMySQL has no name
_NO_SUCH_TABLE: Final = 1146
_DEADLOCK: Final = 1213
_TRANSACTION: Final = (
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
    "START TRANSACTION READ ONLY",
)
_SETTINGS: Final = (
    f"SET time_zone = '+00:00', lock_wait_timeout = 60, sql_select_limit = {2**64 - 1}"
)
_RELATIONS: Final = """
SELECT t.table_schema, t.table_name, t.table_type, e.transactions
FROM information_schema.tables t LEFT JOIN information_schema.engines e ON e.engine = t.engine
WHERE t.table_schema = DATABASE() AND t.table_type <> 'SEQUENCE' ORDER BY 2
"""
_COLUMNS: Final = """
SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = DATABASE()
ORDER BY table_name, ordinal_position
"""
_UNIQUE_KEYS: Final = """
SELECT table_name, index_name, column_name FROM information_schema.statistics
WHERE table_schema = DATABASE() AND non_unique = 0 ORDER BY table_name, index_name, seq_in_index
"""
# A table of another database is named with that database, so that no local table is taken for it.
_KEYS: Final = """
SELECT table_name, constraint_name,
  CONCAT(IF(referenced_table_schema = DATABASE(), '', CONCAT(referenced_table_schema, '.')),
    referenced_table_name),
  column_name, referenced_column_name
FROM information_schema.key_column_usage WHERE table_schema = DATABASE()
  AND (constraint_name = 'PRIMARY' OR referenced_table_name IS NOT NULL)
ORDER BY table_name, constraint_name, ordinal_position
"""


class MysqlConnection:
    """The ``SqlConnection`` for MySQL and MariaDB. An invalid address raises ``FileProblem``."""

    def __init__(self, address: SourceAddress) -> None:
        driver = library("pymysql", "MySQL", "pymysql")
        self._type_names = {getattr(driver.FIELD_TYPE, name): name for name in _TYPES}
        parameters = {name.replace("-", "_"): value for name, value in address.parameters.items()}
        if parameters.keys() - {*_PARAMETERS, "user", "password", "charset"}:
            raise FileProblem(
                f"a MySQL address accepts only the parameters {', '.join(_PARAMETERS)}"
            )
        if not address.path.strip("/"):
            raise FileProblem(f"{address} names no database: add /NAME after the host")
        server = urlsplit(f"//{address.host}")
        self._connection = driver.connect(
            host=server.hostname,
            port=server.port or 3306,
            unix_socket=parameters.get("unix_socket"),
            user=address.user or None,
            password=address.password.encode(),
            database=unquote(address.path.strip("/")),
            charset="utf8mb4",
            conv=driver.converters.encoders,
            init_command=_SETTINGS,
            cursorclass=driver.cursors.SSCursor,
            connect_timeout=CONNECT_TIMEOUT_SECONDS,
            read_timeout=_SILENCE_SECONDS_MAX,
            **_encryption(parameters),
        )
        self._cursor = self._connection.cursor()
        self._definitions: dict[str, object] = {}  # of the tables, as ``relations`` has read them

    def close(self) -> None:
        # PyMySQL cannot abandon a result: its destructors would read the rest from a closed socket.
        if result := getattr(self._connection, "_result", None):
            result.unbuffered_active = False
        self._connection.close()

    def _rows(self, query: str) -> list[tuple[Any, ...]]:
        self._cursor.execute(query)
        return list(self._cursor.fetchall())

    def relations(self) -> list[Relation]:
        found = self._catalog()
        self._definitions = {one.name: _definition(one) for one in found}
        return found

    def _catalog(self) -> list[Relation]:
        """Read the tables and views of the database, and then add their columns and keys."""
        by_name = {}
        for schema, name, kind, has_transactions in self._rows(_RELATIONS):
            why = "views" if "VIEW" in kind else ""
            by_name[name] = Relation(name, _quoted(name), schema, name, 0, why, is_table=not why)
            if has_transactions == "NO":
                by_name[name].notes += [
                    "its storage engine has no snapshots, so its rows may be newer"
                ]
        for name, rows in groupby(self._rows(_COLUMNS), lambda row: row[0]):
            if name in by_name:
                by_name[name].column_names = [column for _, column in rows]
        # A key has one row for each column. Without a referenced table, it is the primary key.
        for (name, _, referenced_table), rows in groupby(self._rows(_KEYS), lambda row: row[:3]):
            columns, key = zip(*(row[3:] for row in rows), strict=True)
            if name in by_name and referenced_table:
                by_name[name].foreign_keys.append(ForeignKey(columns, referenced_table, key))
            elif name in by_name:
                by_name[name].primary_key = columns
        for (name, _), rows in groupby(self._rows(_UNIQUE_KEYS), lambda row: row[:2]):
            columns = tuple(row[2] for row in rows)
            if name in by_name and all(columns):  # an expression in a key has no name
                by_name[name].unique_keys.append(columns)
        return list(by_name.values())

    def begin_snapshot(self, relations: Sequence[Relation]) -> None:
        # A timeout that is meant for an application would end every long copy.
        is_mariadb = "mariadb" in self._connection.get_server_info().lower()
        timeout = "max_statement_time" if is_mariadb else "max_execution_time"
        with suppress(self._connection.Error):  # other servers with this protocol may lack it
            self._cursor.execute(f"SET {timeout} = 0")
        for statement in _TRANSACTION:
            self._cursor.execute(statement)
        # Planning a view or a query may read a row, so those come last, and in one statement.
        for one in relations:
            if one.is_table:
                self._lock([one])
        if others := [one for one in relations if not one.is_table]:
            self._lock(others)
        # A migration may have run between ``relations`` and the locks.
        now = {one.name: _definition(one) for one in self._catalog()}
        for one in relations:
            if one.qualified_name and now.get(one.name) != self._definitions[one.name]:
                raise SourceChanged(f"the definition of {one.name} has changed")

    def _lock(self, relations: Sequence[Relation]) -> None:
        """Keep migrations from renaming or altering relations until the transaction ends."""
        selects = (f"(SELECT 1 FROM {one.sql} AS q LIMIT 0)" for one in relations)  # noqa: S608
        try:
            self._rows(" UNION ALL ".join(selects))
        except self._connection.Error as error:
            code = error.args[0]
            if code == _DEADLOCK or (code == _NO_SUCH_TABLE and self._has_lost(relations)):
                raise SourceChanged(f"a migration changes {relations[0].name}") from None
            raise

    def _has_lost(self, relations: Sequence[Relation]) -> bool:
        """Whether the catalog no longer lists one of these tables or views."""
        listed = {name for _, name, *_ in self._rows(_RELATIONS)}
        return any(one.qualified_name and one.name not in listed for one in relations)

    def check_snapshot(self) -> None:
        """Do nothing: all tables were locked before the snapshot, so none can be replaced."""

    def copy(self, relation: Relation, columns: str) -> Iterator[Any]:
        self._cursor.execute(f"SELECT {columns} FROM {relation.sql} AS q")  # noqa: S608
        names = [column[0] for column in self._cursor.description]
        while rows := self._cursor.fetchmany(_FETCHED_ROWS):
            arrays = list(map(arrow.array, zip(*rows, strict=True)))
            yield arrow.Table.from_arrays(arrays, names)

    def columns(self, relation: Relation) -> list[SelectedColumn]:
        selected = "*"
        declared = {}  # by column, its SQL type, and "YES" or "NO" for whether it may be null
        # List the columns, because SELECT * omits invisible ones, which may be keys.
        if relation.qualified_name:
            declared = {row[0]: row[1:3] for row in self._rows(f"SHOW COLUMNS FROM {relation.sql}")}
            selected = ", ".join(map(_quoted, declared))
            # MariaDB adds a hidden row-end column to the key of a system-versioned table. Drop it.
            relation.primary_key = tuple(name for name in relation.primary_key if name in declared)
        # A query without rows gives the protocol's type of each column.
        self._rows(f"SELECT {selected} FROM {relation.sql} AS q LIMIT 0")  # noqa: S608
        columns = []
        for name, code, _, length, _, scale, _ in self._cursor.description:
            type_name = self._type_names.get(code, "")
            sql, kind = _TYPES.get(type_name, ("{}", ""))
            if length == 1 and type_name in ("TINY", "BIT"):  # BOOLEAN is TINYINT(1)
                sql = "{} + 0"
                kind = FLAG
            type_text, allows_null = declared.get(name, ("", "YES"))
            # MariaDB sends a vector as bytes, and only its catalog tells it from a VARBINARY.
            if code == _VECTOR_CODE or type_text.startswith("vector("):
                sql = "HEX({})"
                kind = EMBEDDING
            elif _TEXT_TYPES.match(type_text):  # the protocol has the same codes for binary data
                kind = "string"
            is_whole = kind == DECIMAL and not scale
            source_type = SourceType(kind, is_whole=is_whole, is_real=type_name == "FLOAT")
            is_required = relation.is_table and allows_null == "NO"
            cell = sql.format(f"q.{_quoted(name)}")
            columns.append(SelectedColumn(name, cell, source_type, is_required))
        return columns


def _definition(relation: Relation) -> object:
    """A value that differs if a migration has changed a relation's kind, columns or keys."""
    keys = relation.primary_key, [*relation.unique_keys], [*relation.foreign_keys]
    return relation.is_table, [*relation.column_names], keys


def _encryption(parameters: dict[str, str]) -> dict[str, Any]:
    """Translate ``ssl_mode``, as MySQL's own client defines it, to PyMySQL's TLS arguments."""
    default = "VERIFY_CA" if "ssl_ca" in parameters else "PREFERRED"
    mode = parameters.get("ssl_mode", default).upper()
    if mode not in _SSL_MODES:
        raise FileProblem(f"ssl_mode must be one of {', '.join(_SSL_MODES)}")
    if mode == "DISABLED" or (mode == "PREFERRED" and "ssl_cert" not in parameters):
        return {"ssl_disabled": mode == "DISABLED"}
    context = verifying_context(parameters.get("ssl_ca"))
    context.check_hostname = mode == "VERIFY_IDENTITY"
    context.verify_mode = ssl.CERT_REQUIRED if mode.startswith("VERIFY") else ssl.CERT_NONE
    if "ssl_cert" in parameters:
        context.load_cert_chain(parameters["ssl_cert"], parameters.get("ssl_key"))
    return {"ssl": context}


def _quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"
