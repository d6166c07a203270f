"""Reads from PostgreSQL's catalog what replication needs to know about the followed tables.

A mapped table may store its rows in several *members*: its partitions, or the tables that inherit
from it. The stream names the member.

A table's *replica identity* is the set of columns whose old values PostgreSQL sends with an update
or a delete: by default the primary key, and with ``REPLICA IDENTITY FULL`` all columns.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import msgspec

_FIRST_OID: Final = 16_384  # lower ones belong to PostgreSQL itself
# The given tables and all their descendants, each with the given table as its ``root``.
_TREE: Final = """
WITH RECURSIVE tree (oid, root) AS (
  SELECT oid, oid FROM unnest(%(tables)s::oid[]) AS oid
  UNION SELECT inhrelid, root FROM tree JOIN pg_inherits ON inhparent = tree.oid)
"""
# PostgreSQL does not use a deferrable or invalid index as a replica identity.
_MEMBERS: Final = f"""{_TREE}
SELECT json_build_object(
  'oid', c.oid::int8, 'root', root::int8, 'name', format('%%I.%%I', nspname, relname),
  'kind', relkind, 'is_partition', relispartition, 'is_logged', relpersistence = 'p',
  'is_filtered', row_security_active(c.oid), 'has_full_identity', relreplident = 'f',
  'is_owned', pg_has_role(relowner, 'USAGE'), 'has_primary_key', EXISTS (
    SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate),
  'columns', ARRAY(
    SELECT json_build_object(
      'name', attname, 'type', atttypid::int8, 'is_virtual', attgenerated = 'v',
      'is_identity', relreplident = 'f' AND attgenerated = '' OR EXISTS (
        SELECT FROM pg_index
        WHERE indrelid = c.oid AND indisvalid AND indimmediate
          AND attnum = ANY((indkey::int2[])[0:indnkeyatts - 1])
          AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END),
      'cast', (
        WITH RECURSIVE base (oid) AS (
          SELECT atttypid UNION SELECT typbasetype FROM pg_type JOIN base USING (oid))
        SELECT format_type(oid, -1) FROM base JOIN pg_type USING (oid) WHERE typtype <> 'd')
        || coalesce(' COLLATE ' || nullif(attcollation, 0)::regcollation, ''),
      'expression', coalesce(
        '(' || pg_get_expr(adbin, adrelid) || ')::' || format_type(atttypid, atttypmod), ''),
      'inputs', ARRAY(
        SELECT i.attname FROM pg_attribute i
        WHERE i.attrelid = c.oid AND strpos(adbin::text, ':varattno ' || i.attnum || ' ') > 0))
    FROM pg_attribute
      LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum AND attgenerated <> ''
    WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum))::text
FROM tree JOIN pg_class c USING (oid) JOIN pg_namespace n ON n.oid = relnamespace
ORDER BY root, c.oid
"""  # noqa: S608
# A table depends on its columns' types, and a domain, array or range on the type within it.
_TYPES: Final = """
WITH RECURSIVE used (oid, relation) AS (
  SELECT 0::oid, unnest(%s::oid[])
  UNION SELECT t.oid, typrelid FROM used
    JOIN pg_depend ON (classid, objid) IN (
      ('pg_type'::regclass, used.oid), ('pg_class'::regclass, relation))
    JOIN pg_type t ON refclassid = 'pg_type'::regclass AND t.oid = refobjid)
SELECT oid::int8 FROM used WHERE oid <> 0
"""
# The xmin of a column's row changes with every ALTER of that column, also with one that rewrites
# the values and keeps the type. Such a rewrite does not appear in the stream. This query locks no
# table, so it never waits for a migration.
#
# A table that the publication does not list itself, such as a partition, can be made unlogged,
# filled, and made logged again between two readings. That leaves only a new file and a new TOAST
# table. The latter is the better sign, because TRUNCATE and VACUUM FULL keep it.
_VERSION: Final = f"""{_TREE}
SELECT encode(sha256(convert_to(concat(
  (SELECT array_agg((
      c.oid, relnamespace::regnamespace, relname, relpersistence, relreplident,
      row_security_active(c.oid), has_table_privilege(c.oid, 'SELECT'),
      ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 ORDER BY attnum),
      ARRAY(SELECT xmin FROM pg_inherits WHERE inhrelid = c.oid ORDER BY inhseqno),
      ARRAY(SELECT indexrelid FROM pg_index
        WHERE indrelid = c.oid AND (indisprimary OR indisreplident) ORDER BY 1),
      ARRAY(SELECT oid FROM pg_publication_rel WHERE prrelid = c.oid AND prpubid = p.oid))
    ORDER BY c.oid) FROM tree JOIN pg_class c USING (oid)),
  (SELECT array_agg(enumlabel ORDER BY oid) FROM pg_enum WHERE enumtypid = ANY(%(types)s::oid[])),
  (SELECT array_agg(a.xmin ORDER BY attrelid, attnum) FROM pg_type t
    JOIN pg_attribute a ON attrelid = typrelid AND attnum > 0 WHERE t.oid = ANY(%(types)s::oid[])),
  (SELECT array_agg(coalesce(nullif(reltoastrelid, 0), relfilenode) ORDER BY c.oid)
    FROM tree JOIN pg_class c USING (oid) WHERE relkind = 'r'
      AND NOT EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = c.oid AND prpubid = p.oid)),
  p.oid, p.xmin), 'UTF8')), 'hex'),
  concat_ws(' ',
    (SELECT sum(hashtextextended((oid, relnamespace, relname, relpersistence, relreplident,
        relrowsecurity, relowner, relacl, relnatts)::text, 0))
      FROM pg_class WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND oid >= {_FIRST_OID}),
    (SELECT sum(hashint8extended(oid::int8, 0)) FROM pg_constraint
      WHERE contype IN ('p', 'u', 'f') AND connamespace NOT IN (
        SELECT oid FROM pg_namespace WHERE nspname ~ '^pg_')),
    CASE WHEN NOT pg_has_role(pubowner, 'USAGE')
      THEN (SELECT count(*) FROM pg_publication_rel WHERE prpubid = p.oid) END)
FROM (SELECT) AS one LEFT JOIN pg_publication p ON pubname = %(publication)s
"""  # noqa: S608


class CatalogVersion(NamedTuple):
    """Digests that change if tables change in a way that the stream would not show."""

    followed: str  # of what the followed tables' rows depend on
    rest: str  # of what only the mapping depends on: the other tables, and all declared keys


@dataclass(frozen=True, slots=True)
class SourceColumn:
    """A column of a followed table, with what is needed to convert its streamed values."""

    name: str
    type: int  # its OID
    is_virtual: bool  # whether it is a generated column that is not stored
    is_identity: bool  # whether the stream sends its old value
    cast: str  # the SQL after ``::`` that turns the stream's text into a value again
    # The stream may omit a generated column. These are its SQL, and the columns that it reads.
    expression: str
    inputs: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Member:
    """A followed table itself, or one of its partitions or inheriting tables."""

    oid: int
    root: int  # the OID of the followed table
    name: str  # qualified, and quoted for SQL
    kind: str  # ``relkind``
    is_partition: bool
    is_logged: bool
    is_filtered: bool  # by row-level security
    has_full_identity: bool
    is_owned: bool  # by the subscriber's user
    has_primary_key: bool
    columns: tuple[SourceColumn, ...]

    @property
    def has_rows(self) -> bool:
        """Whether it stores rows itself, which a partitioned table (kind "p") does not."""
        return self.kind != "p"

    @property
    def identity(self) -> tuple[str, ...]:
        return tuple(column.name for column in self.columns if column.is_identity)

    @property
    def full_identity_sql(self) -> str:
        sql = f"ALTER TABLE {self.name} REPLICA IDENTITY FULL;"
        if any(column.is_virtual for column in self.columns):
            return f"{sql} But first make its virtual columns stored, or its updates will fail"
        return sql


def read_members(connection: Any, tables: Sequence[int]) -> list[Member]:
    """Describe the tables with these OIDs, and all tables below them."""
    rows = connection.execute(_MEMBERS, {"tables": list(tables)})
    return [msgspec.json.decode(text, type=Member) for (text,) in rows]


def used_types(connection: Any, tables: Sequence[int]) -> list[int]:
    """Return the OIDs of the user-defined types in the tables' columns, at any depth."""
    return [oid for (oid,) in connection.execute(_TYPES, [list(tables)])]


def catalog_version(
    connection: Any, tables: Sequence[int], types: Sequence[int], publication: str
) -> CatalogVersion:
    parameters = {"tables": list(tables), "types": list(types), "publication": publication}
    return CatalogVersion(*connection.execute(_VERSION, parameters).fetchone())


def replication_problems(member: Member) -> Iterator[str]:
    """Yield the reasons why a table must not be published, each with its remedy."""
    name = member.name
    if member.is_filtered and member.oid == member.root:
        yield f"{name} has row-level security, which replication ignores. Follow it as its owner"
    if not member.has_rows:
        return
    if member.kind != "r":
        yield f"{name} is a view or a foreign table. Follow the tables that it reads"
    elif not member.is_logged:
        yield f"{name} is unlogged. Run: ALTER TABLE {name} SET LOGGED;"
    elif not member.identity:
        yield (
            f"{name} has no replica identity, so publishing it would make its updates and deletes "
            f"fail. Add a primary key that is not deferrable, or run: {member.full_identity_sql}"
        )
    elif member.has_full_identity and any(column.is_virtual for column in member.columns):
        yield (
            f"{name} has a virtual generated column and REPLICA IDENTITY FULL, so publishing it "
            "would make its updates and deletes fail. Make that column a stored one, or add a "
            f"primary key and run: ALTER TABLE {name} REPLICA IDENTITY DEFAULT;"
        )
    elif any(column.is_identity and column.expression for column in member.columns):
        yield f"the key of {name} is a generated column. Run: {member.full_identity_sql}"
