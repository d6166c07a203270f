"""Reads the catalog and the rows of PostgreSQL, for an import or a refresh.

``PostgresConnection`` implements the ``SqlConnection`` of ``sql_tables.py``. It uses the ADBC
driver, which streams a binary COPY into Arrow.

Only types that Arrow represents losslessly are transferred in binary form. The driver would flatten
an array of several dimensions, and cannot represent an infinite date, so the server sends such
types as text.

Every query runs within a transaction. The driver prepares and executes a query in separate round
trips, and between transactions a pooler such as PgBouncer may switch to another server connection.

A copy never waits for a lock, because it may hold one that a migration needs, and PostgreSQL would
end that deadlock by killing either of them. Instead, the copy raises ``SourceChanged`` and begins
again. It does the same if a table was altered or rewritten after the snapshot, because such a table
may look empty in that snapshot ("Caveats" in the chapter on concurrency control of PostgreSQL's
manual).
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property
from typing import Any, Final
from urllib.parse import quote, urlencode

from rayft.frames.extras import arrow
from rayft.transfer.sources.address import (
    CONNECT_TIMEOUT_SECONDS,
    SourceAddress,
    library,
)
from rayft.transfer.sources.catalog import Relation, SelectedColumn
from rayft.transfer.sources.cells import (
    BYTES,
    DECIMAL,
    EMBEDDING,
    OTHER,
    SourceType,
)
from rayft.transfer.sources.sql_tables import FORBIDDEN, OTHER_SCHEMAS, SourceChanged
from rayft.transfer.tables.csv_columns import GEOMETRY
from rayft.transfer.tables.table import ForeignKey
from rayft.transfer.typed_text import JSON, quoted

_BATCH_BYTES: Final = 2**19
# The connection parameters of libpq that apply unless the address gives others.
_DEFAULTS: Final = {
    "connect_timeout": str(CONNECT_TIMEOUT_SECONDS),
    "keepalives_idle": "30",
    "keepalives_interval": "10",
    "fallback_application_name": "rayft import",
}
# The session's settings. The first five fix the text in which the server sends values.
_SETTINGS: Final = {
    "TimeZone": "UTC",
    "DateStyle": "ISO",
    "IntervalStyle": "iso_8601",
    "bytea_output": "hex",
    "extra_float_digits": "3",
    "lock_timeout": "60s",
    # An interrupted import can only continue if the rows come in the same order.
    "synchronize_seqscans": "off",
    "max_parallel_workers_per_gather": "0",
}
# Timeouts that are meant for an application would end every long copy. Each has its first version.
_TIMEOUTS: Final = {
    "statement_timeout": 0,
    "idle_in_transaction_session_timeout": 90_600,
    "idle_session_timeout": 140_000,
    "transaction_timeout": 170_000,
}
_LOCK_NOT_AVAILABLE: Final = "55P03"
INSUFFICIENT_PRIVILEGE: Final = "42501"
GONE: Final = ("42P01", "3F000")  # no such table, and no such schema
TABLE_CHANGED: Final = "the definition of a table has changed"
# Maps each PostgreSQL type to (the casts applied when selecting it, import type).
_TYPES: Final = {
    "bool": ("bool", "boolean"),
    **dict.fromkeys(("int2", "int4", "int8", "oid"), ("int8", "long")),
    "float4": ("text float8", "double"),  # a direct cast would turn 7.3 into 7.300000190734863
    "float8": ("float8", "double"),
    **dict.fromkeys(("text", "varchar", "bpchar", "char", "name", "citext"), ("text", "string")),
    "bytea": ("bytea", BYTES),
    "numeric": ("text", DECIMAL),
    "money": ("numeric text", DECIMAL),
    "date": ("text", "date"),
    "timestamp": ("text", "localdatetime"),
    "timestamptz": ("text", "datetime"),
    "time": ("text", "localtime"),
    "timetz": ("text", "time"),
    "interval": ("text", "duration"),
    "uuid": ("text", "uuid"),
    **dict.fromkeys(("json", "jsonb"), ("text", JSON)),
    **dict.fromkeys(("geometry", "geography"), ("text", GEOMETRY)),
}
_VECTORS: Final = ("vector", "halfvec")  # the types of pgvector
# A type modifier of numeric has the scale in its 11 lowest bits, as a signed number, plus 4. One
# of PostGIS has the shape in its bits 2 to 7, and a flag for M in bit 0.
_NO_MODIFIER, _SCALE_OFFSET, _SCALE_BITS, _SCALE_MAX = -1, 4, 0x7FF, 1000
_SHAPE_BITS, _POINT_WITHOUT_M = 0b1111_1101, 0b100
_BEGIN: Final = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
# One row for each table and view. ``_relation`` names the columns.
_RELATIONS: Final = f"""
SELECT c.oid::int8, n.nspname::text, c.relname::text, c.relkind::text, pg_table_is_visible(c.oid),
  CASE
    WHEN NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'))
      THEN '{FORBIDDEN}'
    WHEN c.relispartition THEN 'partitions, whose rows come with their table,'
    WHEN EXISTS (SELECT FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
      THEN 'tables of extensions'
    WHEN c.relkind NOT IN ('r', 'p') THEN 'views and foreign tables'
    WHEN NOT pg_table_is_visible(c.oid) THEN '{OTHER_SCHEMAS}'
    ELSE '' END,
  row_security_active(c.oid), c.relispartition, has_table_privilege(c.oid, 'SELECT'),
  ARRAY(SELECT attname::text FROM pg_attribute
    WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
  ARRAY(SELECT attnum::int8 FROM pg_attribute
    WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND n.nspname !~ '^(pg_|information_schema$)'
  AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
ORDER BY 2, 3
"""  # noqa: S608
# In a table without a primary key, the index of the replica identity takes its place.
_KEYS: Final = """
SELECT conrelid::int8, confrelid::int8, contype::text, convalidated,
  ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = conrelid AND attnum = ANY(conkey)
    ORDER BY array_position(conkey, attnum)) AS own,
  ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = confrelid AND attnum = ANY(confkey)
    ORDER BY array_position(confkey, attnum)) AS other
FROM (
  SELECT conname, conrelid, confrelid, contype, convalidated, conkey, confkey FROM pg_constraint
  WHERE contype IN ('p', 'u') OR contype = 'f' AND conparentid = 0
  UNION ALL
  SELECT '', indrelid, 0, 'p', true, (indkey::int2[])[0:indnkeyatts - 1], NULL FROM pg_index
  WHERE indisreplident AND indisvalid
    AND NOT EXISTS (SELECT FROM pg_constraint WHERE conrelid = indrelid AND contype = 'p')) AS keys
ORDER BY conname, conrelid
"""
_INHERITANCE: Final = "SELECT inhrelid::int8, inhparent::int8 FROM pg_inherits ORDER BY 1, inhseqno"
# The locked tables that the snapshot lacks, or has with another file. Unlike the rows of pg_class,
# pg_relation_filenode does not obey the snapshot.
_REWRITTEN: Final = """
SELECT relation::regclass::text FROM pg_locks LEFT JOIN pg_class c ON c.oid = relation
WHERE pid = pg_backend_pid() AND locktype = 'relation'
  AND (c.oid IS NULL OR relkind IN ('r', 'm') AND relfilenode <> 0)
  AND relfilenode IS DISTINCT FROM pg_relation_filenode(relation)
"""
# A column is required only if no inheriting table has dropped its NOT NULL.
_COLUMNS: Final = """
SELECT attname::text, atttypid::int8, atttypmod::int8,
  (SELECT bool_and(attnotnull) FROM pg_attribute WHERE attrelid IN ({all}) AND attname = a.attname),
  has_column_privilege(attrelid, attnum, 'SELECT')
FROM pg_attribute a WHERE attrelid = {own} AND attnum > 0 AND NOT attisdropped ORDER BY attnum
"""
_ALL_TYPES: Final = """
SELECT oid::int8, CASE typtype WHEN 'e' THEN 'text' ELSE typname::text END, typbasetype::int8,
  CASE typcategory WHEN 'A' THEN typelem::int8 ELSE 0 END, typtypmod::int8
FROM pg_type
"""


def session_settings(server_version: int) -> dict[str, str]:
    """Return the session settings for reading a server of this version, such as 170002."""
    return _SETTINGS | {name: "0" for name, first in _TIMEOUTS.items() if server_version >= first}


def libpq_url(address: SourceAddress) -> str:
    """Return the URL with which libpq connects to ``address``. It contains the password."""
    login = {"user": address.user, "password": address.password, "client_encoding": "UTF8"}
    parameters = _DEFAULTS | address.parameters | {n: v for n, v in login.items() if v}
    query = urlencode(parameters, quote_via=quote)
    return f"postgresql://{address.host}{address.path or '/'}?{query}"


class PostgresConnection:
    """The ``SqlConnection`` for PostgreSQL. It honours libpq's variables and ``~/.pgpass``."""

    def __init__(self, address: SourceAddress) -> None:
        driver = library("adbc_driver_postgresql.dbapi", "PostgreSQL", "adbc-driver-postgresql")
        self._connection = driver.connect(libpq_url(address), autocommit=True)
        self._cursor = self._connection.cursor()
        options = {"adbc.postgresql.batch_size_hint_bytes": str(_BATCH_BYTES)}
        self._cursor.adbc_statement.set_options(**options)
        self._error = driver.Error
        self._begin: list[str] = []  # the statements that begin a transaction
        self._catalog: list[list[tuple[Any, ...]]] = []  # the rows behind ``relations``

    def close(self) -> None:
        self._cursor.close()
        self._connection.close()

    def stream(self, query: str) -> Iterator[Any]:
        with self._lock_failure_as_change():
            self._cursor.execute(query)
            for batch in self._cursor.fetch_record_batch():
                yield arrow.Table.from_batches([batch])

    def _run(self, *statements: str) -> None:
        with self._lock_failure_as_change():
            for statement in statements:
                self._cursor.executescript(statement)

    @contextmanager
    def _lock_failure_as_change(self) -> Iterator[None]:
        """Raise ``SourceChanged`` if a statement of the block would have to wait for a lock."""
        try:
            yield
        except self._error as error:
            if error.sqlstate != _LOCK_NOT_AVAILABLE:
                raise
            raise SourceChanged("another session has locked a table") from None

    def _rows(self, query: str) -> list[tuple[Any, ...]]:
        pieces = ([column.to_pylist() for column in one.columns] for one in self.stream(query))
        return [row for columns in pieces for row in zip(*columns, strict=True)]

    def relations(self) -> list[Relation]:
        """Read the catalog in a transaction of its own. Call this before the referenced methods."""
        self._run(_BEGIN)
        ((version,),) = self._rows("SELECT current_setting('server_version_num')::int8")
        settings = session_settings(version) | {"lock_timeout": "1ms"}
        self._begin = [_BEGIN, *(f"SET LOCAL {n} = '{value}'" for n, value in settings.items())]
        self._run(*self._begin[1:])
        tables, keys, inheritance = self._catalog = self._read_catalog()
        self._run("COMMIT")
        by_oid = {row[0]: _relation(*row) for row in tables}
        # ``kind`` is "p" for a primary key, "u" for a unique key, and "f" for a foreign key.
        for oid, referenced, kind, is_validated, columns, key in keys:
            if oid in by_oid and kind == "p":
                by_oid[oid].primary_key = tuple(columns)
            elif oid in by_oid and kind == "u":
                by_oid[oid].unique_keys.append(tuple(columns))
            elif oid in by_oid and referenced in by_oid:
                foreign = ForeignKey(
                    tuple(columns), by_oid[referenced].name, tuple(key), is_validated
                )
                by_oid[oid].foreign_keys.append(foreign)
        for child, parent in inheritance:
            if child in by_oid and parent in by_oid:
                by_oid[child].parent = by_oid[child].parent or by_oid[parent]
                by_oid[parent].children.append(by_oid[child])
        return list(by_oid.values())

    def _read_catalog(self) -> list[list[tuple[Any, ...]]]:
        return list(map(self._rows, (_RELATIONS, _KEYS, _INHERITANCE)))

    def begin_snapshot(self, relations: Sequence[Relation], exported: str = "") -> None:
        """Begin the transaction that reads all rows, in the snapshot ``exported`` if given."""
        self._run(*self._begin)
        if exported:
            self._run(f"SET TRANSACTION SNAPSHOT '{exported}'")
        oids = {one.oid for relation in relations for one in (relation, *relation.members)}
        try:
            if locked := [_with_members(one) for one in relations if one.is_lockable]:
                self._run(f"LOCK TABLE {', '.join(locked)} IN ACCESS SHARE MODE NOWAIT")
        except self._error as error:
            if error.sqlstate not in GONE:
                raise
            raise SourceChanged("a table was renamed or dropped") from None
        # A migration may have run between ``relations`` and the locks.
        if _rows_about(self._read_catalog(), oids) != _rows_about(self._catalog, oids):
            raise SourceChanged(TABLE_CHANGED)
        self.check_snapshot()

    def check_snapshot(self) -> None:
        for (name,) in self._rows(_REWRITTEN):
            raise SourceChanged(f"{name} was truncated or rewritten")

    def copy(self, relation: Relation, columns: str) -> Iterator[Any]:
        sql = f"SELECT {columns} FROM {_with_members(relation)} AS q"  # noqa: S608
        if relation.members and len(relation.members) < len(relation.descendants()):
            sql += f" WHERE q.tableoid IN ({_oids(relation)})"
        return self.stream(sql)

    def columns(self, relation: Relation) -> list[SelectedColumn]:
        relation.hides_rows |= not relation.is_table and self._hides_rows(relation)
        if not relation.oid:
            return self._columns_of_query(relation)
        rows = self._rows(_COLUMNS.format(own=relation.oid, all=_oids(relation)))
        # If the user may read no column at all, the server's own error says so.
        hidden = [name for name, *_, is_readable in rows if not is_readable]
        if 0 < len(hidden) < len(rows):
            relation.unreadable |= dict.fromkeys(hidden, "this user may not read it")
            rows = [row for row in rows if row[0] not in hidden]
        return [
            self._column(name, oid, modifier)._replace(is_required=is_required)
            for name, oid, modifier, is_required, _ in rows
        ]

    def _hides_rows(self, relation: Relation) -> bool:
        """Whether row-level security filters a table that a query or a view reads.

        With ``row_security = off``, PostgreSQL refuses such a query instead of filtering it.
        """

        def is_refused(row_security: str) -> bool:
            self._run("SAVEPOINT probe", f"SET LOCAL row_security = {row_security}")
            try:
                self._run(f"SELECT FROM {relation.sql} AS q LIMIT 0")
            except self._error as error:
                if error.sqlstate != INSUFFICIENT_PRIVILEGE:
                    raise
                self._run("ROLLBACK TO probe")
                return True
            self._run("ROLLBACK TO probe")
            return False

        return is_refused("off") and not is_refused("on")

    def _columns_of_query(self, relation: Relation) -> list[SelectedColumn]:
        """Find the columns of a user's query, which the catalog lacks, without reading its rows.

        An outer join with its empty result gives one row of nulls, which has the names and types.
        """
        empty = f"SELECT * FROM {relation.sql} AS r LIMIT 0"  # noqa: S608
        nulls = f"FROM (SELECT) AS one LEFT JOIN ({empty}) AS q ON true"
        ((row,),) = self._rows(f"SELECT row_to_json(n.*)::text FROM (SELECT q.* {nulls}) AS n")  # noqa: S608
        names = list(json.loads(row))
        types = ", ".join(f"pg_typeof(q.{quoted(name)})::oid::int8" for name in names)
        ((oids,),) = self._rows(f"SELECT ARRAY[{types}] {nulls}")
        return list(map(self._column, names, oids))

    @cached_property
    def _types(self) -> dict[int, tuple[str, int, int, int]]:
        """Map each type's OID to (name, base of a domain, element of an array, modifier)."""
        return {row[0]: row[1:] for row in self._rows(_ALL_TYPES)}

    def _column(self, name: str, oid: int, modifier: int = _NO_MODIFIER) -> SelectedColumn:
        """Choose the SQL that selects a column of the type ``oid``, and its type in the import."""
        sql = f"q.{quoted(name)}"
        # Unwrap domains and arrays down to the base type. ``depth`` counts the arrays.
        depth = 0
        type_name, base, element, domain_modifier = self._types[oid]
        while base or element:
            depth += not base
            modifier = max(modifier, domain_modifier)
            type_name, base, element, domain_modifier = self._types[base or element]
        if type_name in _VECTORS and not depth:
            return SelectedColumn(name, f"{sql}::real[]", SourceType(EMBEDDING))
        casts, kind = _TYPES.get(type_name if depth <= 1 else "", ("text", OTHER))
        scale = (modifier - _SCALE_OFFSET) & _SCALE_BITS
        is_numeric = type_name == "numeric"
        has_modifier = modifier != _NO_MODIFIER
        declared = SourceType(
            kind,
            is_array=bool(depth),
            is_whole=is_numeric and has_modifier and not 0 < scale <= _SCALE_MAX,
            has_any_scale=is_numeric and not has_modifier,
            is_point=kind == GEOMETRY and not depth and modifier & _SHAPE_BITS == _POINT_WITHOUT_M,
            is_real=type_name == "float4",
        )
        if depth:
            sql += "".join(f"::{cast}[]" for cast in casts.split())
            return SelectedColumn(name, f"to_json({sql})::text", declared)
        if type_name == "inet":  # a cast would add /32 to the address of a host
            sql = f"abbrev({sql})"
        return SelectedColumn(name, "::".join([sql, *casts.split()]), declared)


def _relation(*row: Any) -> Relation:
    """Build a relation from a row of ``_RELATIONS``."""
    oid, schema, name, kind, is_visible, why, is_filtered, is_partition, may_read = row[:-2]
    return Relation(
        name if is_visible else f"{schema}.{name}",
        f"{quoted(schema)}.{quoted(name)}",
        schema,
        name,
        oid,
        why_left_out=why,
        is_table=kind in "rp",
        is_partition=is_partition,
        is_lockable=kind in "rp" and may_read,  # a privilege on columns allows no LOCK
        hides_rows=is_filtered,
        column_names=row[-2],
        column_numbers=row[-1],
    )


def _rows_about(catalog: Sequence[Sequence[tuple[Any, ...]]], oids: set[int]) -> list[Any]:
    """Return the catalog's rows that have one of these OIDs in their first two columns."""
    oids = oids - {0}
    return [row for rows in catalog for row in rows if not oids.isdisjoint(row[:2])]


def _with_members(relation: Relation) -> str:
    """Name a relation in SQL. Without ONLY, a table has the rows of all tables below it."""
    return f"ONLY {relation.sql}" if relation.children and not relation.members else relation.sql


def _oids(relation: Relation) -> str:
    return ", ".join(str(one.oid) for one in (relation, *relation.members))
