"""PostgreSQL as a source, through the ADBC driver, which streams a binary COPY into Arrow.

Only types that Arrow represents losslessly are transferred in binary form. The driver would flatten
an array of several dimensions, and cannot represent an infinite date, so the server sends such
types as text.

Every query runs within a transaction. The driver prepares and executes a query in separate round
trips, and between transactions a pooler such as PgBouncer may switch to another server connection.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Any, Final
from urllib.parse import quote, urlencode

from rayft.actors.tools.transfer.sources.address import (
    CONNECT_TIMEOUT_SECONDS,
    SourceAddress,
    library,
)
from rayft.actors.tools.transfer.sources.catalog import Relation, SelectedColumn
from rayft.actors.tools.transfer.sources.cells import (
    BYTES,
    DECIMAL,
    EMBEDDING,
    OTHER,
    SourceType,
)
from rayft.actors.tools.transfer.sources.sql_tables import OTHER_SCHEMAS
from rayft.actors.tools.transfer.tables.csv_columns import GEOMETRY
from rayft.actors.tools.transfer.tables.table import ForeignKey
from rayft.actors.tools.transfer.typed_text import JSON

__all__ = ["SESSION_SETTINGS", "PostgresConnection", "libpq_url"]

_PACKAGES: Final = "adbc-driver-postgresql pyarrow"
_BATCH_BYTES: Final = 2**19
_DEFAULTS: Final = {
    "connect_timeout": str(CONNECT_TIMEOUT_SECONDS),
    "keepalives_idle": "30",
    "keepalives_interval": "10",
    "fallback_application_name": "rayft import",
}
SESSION_SETTINGS: Final = {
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
# Maps each PostgreSQL type to (the casts applied when selecting it, import type).
_TYPES: Final = {
    "bool": ("bool", "boolean"),
    **dict.fromkeys(("int2", "int4", "int8", "oid"), ("int8", "long")),
    **dict.fromkeys(("float4", "float8"), ("float8", "double")),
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
_RELATIONS: Final = f"""
SELECT c.oid::int8, n.nspname::text, c.relname::text, c.relkind::text, pg_table_is_visible(c.oid),
  CASE
    WHEN NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'))
      THEN 'tables that this user may not read'
    WHEN c.relispartition THEN 'partitions, whose rows come with their table,'
    WHEN EXISTS (SELECT FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
      THEN 'tables of extensions'
    WHEN c.relkind NOT IN ('r', 'p') THEN 'views and foreign tables'
    WHEN NOT pg_table_is_visible(c.oid) THEN '{OTHER_SCHEMAS}'
    ELSE '' END,
  row_security_active(c.oid), c.relispartition, has_table_privilege(c.oid, 'SELECT'),
  ARRAY(SELECT attname::text FROM pg_attribute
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
ORDER BY conname
"""
_INHERITANCE: Final = "SELECT inhrelid::int8, inhparent::int8 FROM pg_inherits ORDER BY 1, inhseqno"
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


def libpq_url(address: SourceAddress) -> str:
    """The URL with which libpq connects to ``address``. It contains the password."""
    login = {"user": address.user, "password": address.password, "client_encoding": "UTF8"}
    parameters = _DEFAULTS | address.parameters | {n: v for n, v in login.items() if v}
    query = urlencode(parameters, quote_via=quote)
    return f"postgresql://{address.host}{address.path or '/'}?{query}"


class PostgresConnection:
    """The ``SqlConnection`` for PostgreSQL. It honours libpq's variables and ``~/.pgpass``."""

    def __init__(self, address: SourceAddress) -> None:
        self._arrow = library("pyarrow", "PostgreSQL", _PACKAGES)
        driver = library("adbc_driver_postgresql.dbapi", "PostgreSQL", _PACKAGES)
        self._connection = driver.connect(libpq_url(address), autocommit=True)
        self._cursor = self._connection.cursor()
        options = {"adbc.postgresql.batch_size_hint_bytes": str(_BATCH_BYTES)}
        self._cursor.adbc_statement.set_options(**options)

    def close(self) -> None:
        self._cursor.close()
        self._connection.close()

    def stream(self, query: str) -> Iterator[Any]:
        self._cursor.execute(query)
        for batch in self._cursor.fetch_record_batch():
            yield self._arrow.Table.from_batches([batch])

    def _rows(self, query: str) -> list[tuple[Any, ...]]:
        pieces = ([column.to_pylist() for column in one.columns] for one in self.stream(query))
        return [row for columns in pieces for row in zip(*columns, strict=True)]

    def relations(self) -> list[Relation]:
        self._cursor.executescript(_BEGIN)
        tables, keys, inheritance = map(self._rows, (_RELATIONS, _KEYS, _INHERITANCE))
        self._cursor.executescript("COMMIT")
        found = {row[0]: _relation(*row) for row in tables}
        for own, other, kind, is_validated, columns, key in keys:
            if own in found and kind == "p":
                found[own].primary_key = tuple(columns)
            elif own in found and kind == "u":
                found[own].unique_keys.append(tuple(columns))
            elif own in found and other in found:
                foreign = ForeignKey(tuple(columns), found[other].name, tuple(key), is_validated)
                found[own].foreign_keys.append(foreign)
        for child, parent in inheritance:
            if child in found and parent in found:
                found[child].parent = found[child].parent or found[parent]
                found[parent].children.append(found[child])
        return list(found.values())

    def begin_snapshot(self, relations: Sequence[Relation], exported: str = "") -> None:
        """Begin the transaction that reads all rows, in the snapshot ``exported`` if given."""
        statements = [_BEGIN]
        statements += [f"SET TRANSACTION SNAPSHOT '{exported}'"] if exported else []
        statements += [f"SET LOCAL {name} = '{value}'" for name, value in SESSION_SETTINGS.items()]
        # Lock the tables before the snapshot is taken. A concurrent TRUNCATE would make a table
        # look empty even to an older snapshot.
        if locked := [_with_members(relation) for relation in relations if relation.is_lockable]:
            statements.append(f"LOCK TABLE {', '.join(locked)} IN ACCESS SHARE MODE")
        for statement in statements:
            self._cursor.executescript(statement)

    def rows_of(self, relation: Relation) -> str:
        sql = f"{_with_members(relation)} AS q"
        if relation.members and len(relation.members) < len(relation.descendants()):
            sql += f" WHERE q.tableoid IN ({_oids(relation)})"
        return sql

    def columns(self, relation: Relation) -> list[SelectedColumn]:
        if not relation.oid:
            return self._columns_of_query(relation)
        rows = self._rows(_COLUMNS.format(own=relation.oid, all=_oids(relation)))
        # If the user may read no column at all, the server's own error says so.
        hidden = [name for name, *_, is_readable in rows if not is_readable]
        if 0 < len(hidden) < len(rows):
            relation.notes.append(f"this user may not read {', '.join(hidden)}, which is left out")
            rows = [row for row in rows if row[0] not in hidden]
        return [
            self._column(name, oid, modifier)._replace(is_required=is_required)
            for name, oid, modifier, is_required, _ in rows
        ]

    def _columns_of_query(self, relation: Relation) -> list[SelectedColumn]:
        empty = f"SELECT * FROM {relation.sql} AS r LIMIT 0"  # noqa: S608
        nulls = f"FROM (SELECT) AS one LEFT JOIN ({empty}) AS q ON true"
        ((row,),) = self._rows(f"SELECT row_to_json(n.*)::text FROM (SELECT q.* {nulls}) AS n")  # noqa: S608
        names = list(json.loads(row))
        types = ", ".join(f"pg_typeof(q.{_quoted(name)})::oid::int8" for name in names)
        ((oids,),) = self._rows(f"SELECT ARRAY[{types}] {nulls}")
        return list(map(self._column, names, oids))

    @cached_property
    def _types(self) -> dict[int, tuple[str, int, int, int]]:
        """Map each type's OID to (name, base of a domain, element of an array, modifier)."""
        return {row[0]: row[1:] for row in self._rows(_ALL_TYPES)}

    def _column(self, name: str, oid: int, modifier: int = _NO_MODIFIER) -> SelectedColumn:
        sql, depth = f"q.{_quoted(name)}", 0
        type_name, base, element, of_domain = self._types[oid]
        while base or element:
            depth += not base
            modifier = max(modifier, of_domain)
            type_name, base, element, of_domain = self._types[base or element]
        if type_name in _VECTORS and not depth:
            return SelectedColumn(name, f"{sql}::real[]", SourceType(EMBEDDING))
        casts, kind = _TYPES.get(type_name if depth <= 1 else "", ("text", OTHER))
        scale = (modifier - _SCALE_OFFSET) & _SCALE_BITS
        is_numeric, has_modifier = type_name == "numeric", modifier != _NO_MODIFIER
        declared = SourceType(
            kind,
            is_array=bool(depth),
            is_whole=is_numeric and has_modifier and not 0 < scale <= _SCALE_MAX,
            has_any_scale=is_numeric and not has_modifier,
            is_point=kind == GEOMETRY and not depth and modifier & _SHAPE_BITS == _POINT_WITHOUT_M,
        )
        if depth:
            sql += "".join(f"::{cast}[]" for cast in casts.split())
            return SelectedColumn(name, f"to_json({sql})::text", declared)
        if type_name == "inet":  # a cast would add /32 to the address of a host
            sql = f"abbrev({sql})"
        return SelectedColumn(name, "::".join([sql, *casts.split()]), declared)


def _relation(*row: Any) -> Relation:
    """Build a relation from a row of ``_RELATIONS``."""
    oid, schema, name, kind, is_visible, why, is_filtered, is_partition, may_read, columns = row
    return Relation(
        name if is_visible else f"{schema}.{name}",
        f"{_quoted(schema)}.{_quoted(name)}",
        schema,
        name,
        oid,
        why_left_out=why,
        is_table=kind in "rp",
        is_partition=is_partition,
        is_lockable=kind in "rp" and may_read,  # a privilege on columns allows no LOCK
        notes=["row-level security may hide rows from this user"] if is_filtered else [],
        column_names=columns,
    )


def _with_members(relation: Relation) -> str:
    """Name a relation in SQL. Without ONLY, a table has the rows of all tables below it."""
    return f"ONLY {relation.sql}" if relation.children and not relation.members else relation.sql


def _oids(relation: Relation) -> str:
    return ", ".join(str(one.oid) for one in (relation, *relation.members))


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
