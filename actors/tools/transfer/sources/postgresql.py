"""PostgreSQL as a source, through the ADBC driver, which streams a binary COPY into Arrow.

Only types that Arrow represents losslessly are transferred in binary form. The driver would flatten
an array of several dimensions, and cannot represent an infinite date, so the server sends such
types as text.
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
from rayft.actors.tools.transfer.sources.cells import BYTES, DECIMAL, OTHER, SourceType
from rayft.actors.tools.transfer.sources.sql_tables import OTHER_SCHEMAS, Relation, SelectedColumn
from rayft.actors.tools.transfer.tables.table import ForeignKey
from rayft.actors.tools.transfer.typed_text import JSON

__all__ = ["PostgresConnection"]

_PACKAGES: Final = "adbc-driver-postgresql pyarrow"
_BATCH_BYTES: Final = 2**19
_DEFAULTS: Final = {
    "connect_timeout": str(CONNECT_TIMEOUT_SECONDS),
    "keepalives_idle": "30",
    "keepalives_interval": "10",
    "fallback_application_name": "rayft import",
}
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
}
_VECTORS: Final = ("vector", "halfvec")  # the types of pgvector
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
  row_security_active(c.oid)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND n.nspname !~ '^(pg_|information_schema$)'
  AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
ORDER BY 2, 3
"""  # noqa: S608
_KEYS: Final = """
SELECT conrelid::int8, confrelid::int8,
  ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = conrelid AND attnum = ANY(conkey)
    ORDER BY array_position(conkey, attnum)) AS own,
  ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = confrelid AND attnum = ANY(confkey)
    ORDER BY array_position(confkey, attnum)) AS other
FROM pg_constraint WHERE contype = 'p' OR contype = 'f' AND conparentid = 0 ORDER BY conname
"""
_ALL_TYPES: Final = """
SELECT oid::int8, CASE typtype WHEN 'e' THEN 'text' ELSE typname::text END, typbasetype::int8,
  CASE typcategory WHEN 'A' THEN typelem::int8 ELSE 0 END
FROM pg_type
"""


class PostgresConnection:
    """The ``SqlConnection`` for PostgreSQL. It honours libpq's variables and ``~/.pgpass``."""

    def __init__(self, address: SourceAddress) -> None:
        self._arrow = library("pyarrow", "PostgreSQL", _PACKAGES)
        driver = library("adbc_driver_postgresql.dbapi", "PostgreSQL", _PACKAGES)
        login = {"user": address.user, "password": address.password, "client_encoding": "UTF8"}
        parameters = _DEFAULTS | address.parameters | {n: v for n, v in login.items() if v}
        query = urlencode(parameters, quote_via=quote)
        url = f"postgresql://{address.host}{address.path or '/'}?{query}"
        self._connection = driver.connect(url, autocommit=True)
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
        found = {}
        for oid, schema, name, kind, is_visible, why, is_filtered in self._rows(_RELATIONS):
            # Without ONLY, a table would also give the rows of those that inherit from it.
            sql = f"{'ONLY ' * (kind == 'r')}{_quoted(schema)}.{_quoted(name)}"
            qualified = f"{schema}.{name}"
            note = "row-level security may hide rows from this user" if is_filtered else ""
            shown = name if is_visible else qualified
            found[oid] = Relation(shown, sql, qualified, why, kind in "rp", note)
        for own, other, columns, key in self._rows(_KEYS):
            if own in found and not other:
                found[own].primary_key = tuple(columns)
            elif own in found and other in found:
                foreign = ForeignKey(tuple(columns), found[other].name, tuple(key))
                found[own].foreign_keys.append(foreign)
        return list(found.values())

    def begin_snapshot(self, relations: Sequence[Relation]) -> None:
        statements = ["BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"]
        statements += [f"SET LOCAL {name} = '{value}'" for name, value in _SETTINGS.items()]
        # Lock the tables before the snapshot is taken. A concurrent TRUNCATE would make a table
        # look empty even to an older snapshot.
        if locked := [relation.sql for relation in relations if relation.is_lockable]:
            statements.append(f"LOCK TABLE {', '.join(locked)} IN ACCESS SHARE MODE")
        for statement in statements:
            self._cursor.executescript(statement)

    def columns(self, relation: Relation) -> list[SelectedColumn]:
        empty = f"SELECT * FROM {relation.sql} AS r LIMIT 0"  # noqa: S608
        nulls = f"FROM (SELECT) AS one LEFT JOIN ({empty}) AS q ON true"
        ((row,),) = self._rows(f"SELECT row_to_json(n.*)::text FROM (SELECT q.* {nulls}) AS n")  # noqa: S608
        names = list(json.loads(row))
        types = ", ".join(f"pg_typeof(q.{_quoted(name)})::oid::int8" for name in names)
        ((oids,),) = self._rows(f"SELECT ARRAY[{types}] {nulls}")
        return list(map(self._column, names, oids))

    @cached_property
    def _types(self) -> dict[int, tuple[str, int, int]]:
        """Map each type's OID to (name, a domain's base type, an array's element type)."""
        return {oid: (name, base, element) for oid, name, base, element in self._rows(_ALL_TYPES)}

    def _column(self, name: str, oid: int) -> SelectedColumn:
        sql, depth = f"q.{_quoted(name)}", 0
        type_name, base, element = self._types[oid]
        while base or element:
            depth += not base
            type_name, base, element = self._types[base or element]
        if type_name in _VECTORS and not depth:
            return SelectedColumn(name, f"{sql}::real[]", SourceType())
        casts, kind = _TYPES.get(type_name if depth <= 1 else "", ("text", OTHER))
        if depth:
            sql += "".join(f"::{cast}[]" for cast in casts.split())
            return SelectedColumn(name, f"to_json({sql})::text", SourceType(kind, is_array=True))
        if type_name == "inet":  # a cast would add /32 to the address of a host
            sql = f"abbrev({sql})"
        return SelectedColumn(name, "::".join([sql, *casts.split()]), SourceType(kind))


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
