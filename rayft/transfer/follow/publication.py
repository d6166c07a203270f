"""Creates and maintains the PostgreSQL publication, which lists the tables to replicate.

PostgreSQL refuses the updates and deletes of a published table whose replica identity cannot be
published. So only tables with such an identity are added, and one that loses it is withdrawn.

Each statement names one table. One with several would wait for a lock while it holds another, and
could deadlock a migration.

``snapshot.py`` calls ``read_publication`` and ``publish`` before each copy of the tables, and a
running subscriber calls ``withdraw_unsafe`` regularly. A ``Member`` is a table or one of its
partitions; a partitioned table itself has no rows. The *replica identity* is the columns by which
PostgreSQL names the old row of an update or a delete.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.source_tables import Member
from rayft.transfer.sources.postgresql import GONE, INSUFFICIENT_PRIVILEGE
from rayft.transfer.sources.sql_tables import SourceChanged

# From this version on, generated columns count as a part of REPLICA IDENTITY FULL.
_GENERATED_VERSION: Final = 180_000
_ACTIONS: Final = "publish = 'insert, update, delete, truncate', publish_via_partition_root = false"
_GENERATED: Final = "publish_generated_columns = stored"
_PUBLICATION: Final = """
SELECT pg_has_role(pubowner, 'USAGE') AND NOT puballtables,
  pubinsert AND pubupdate AND pubdelete AND pubtruncate AND NOT pubviaroot,
  to_jsonb(p) ->> 'pubgencols' IS DISTINCT FROM 'n'
FROM pg_publication p WHERE pubname = %s
"""
_LISTED: Final = """
SELECT c.oid::int8, format('%%I.%%I', nspname, relname),
  coalesce(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NOT NULL
FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid
  JOIN pg_class c ON c.oid = prrelid JOIN pg_namespace n ON n.oid = relnamespace
WHERE pubname = %s
"""
_PUBLISHED: Final = """
SELECT c.oid::int8
FROM pg_publication_tables JOIN pg_namespace n ON nspname = schemaname
  JOIN pg_class c ON relnamespace = n.oid AND relname = tablename
WHERE pubname = %s
"""
# The listed tables that make updates fail, themselves or in a partition. This locks no table.
_UNSAFE: Final = """
WITH RECURSIVE tree (oid, root) AS (
  SELECT prrelid, prrelid FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid
  WHERE pubname = %s AND pg_has_role(pubowner, 'USAGE')
  UNION SELECT inhrelid, root FROM tree JOIN pg_inherits ON inhparent = tree.oid
    JOIN pg_class c ON c.oid = inhrelid AND relispartition)
SELECT DISTINCT root::regclass::text FROM tree JOIN pg_class c USING (oid)
WHERE relkind = 'r' AND CASE relreplident
  WHEN 'f' THEN EXISTS (
    SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 'v' AND NOT attisdropped)
  ELSE NOT EXISTS (
    SELECT FROM pg_index WHERE indrelid = c.oid AND indisvalid AND indimmediate
      AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END) END
"""


@dataclass(frozen=True, slots=True)
class Publication:
    """The state of a publication, as ``read_publication`` finds it in the catalog."""

    name: str
    exists: bool
    is_own: bool  # whether this user may change it
    has_all_actions: bool
    has_generated_columns: bool  # also if the server is too old to need them
    listed: dict[int, str]  # the names of the tables that it lists, by their OIDs
    filtered: set[int]  # those with a row filter or a list of columns
    published: set[int]  # the tables whose changes it has

    def problems(self, members: Sequence[Member]) -> Iterator[str]:
        """Yield the reasons why this user may not publish a table with these members."""
        if all(one.oid in self.published for one in members if one.has_rows):
            return
        for one in _tables_to_list(members):
            if one.oid not in self.listed and not (self.is_own and one.is_owned):
                yield (
                    f"this user may not publish {one.name}. Run as a superuser or as its owner: "
                    f'ALTER PUBLICATION "{self.name}" ADD TABLE ONLY {one.name};'
                )


def read_publication(connection: Any, name: str) -> Publication:
    found = connection.execute(_PUBLICATION, [name]).fetchone()
    is_own, has_all_actions, has_generated = found or (True, True, True)
    listed = connection.execute(_LISTED, [name]).fetchall()
    return Publication(
        name,
        bool(found),
        is_own,
        has_all_actions,
        has_generated,
        {oid: table for oid, table, _ in listed},
        {oid for oid, _, is_filtered in listed if is_filtered},
        {oid for (oid,) in connection.execute(_PUBLISHED, [name])},
    )


def publish(connection: Any, publication: Publication, members: Sequence[Member]) -> list[str]:
    """Make a publication cover ``members``, which must all be fit. Returns warnings.

    A publication that an administrator has made is used as it is. Raises ``FileProblem`` with the
    SQL that this user may not run.
    """
    alter = f'ALTER PUBLICATION "{publication.name}"'
    entries = _tables_to_list(members)
    warnings = []
    tables = ", ".join(f"ONLY {member.name}" for member in entries)
    remedy = f"{alter} SET TABLE {tables}"
    if not publication.exists:
        create = f'CREATE PUBLICATION "{publication.name}"'
        publishes_generated = connection.info.server_version >= _GENERATED_VERSION
        options = f" WITH ({_GENERATED})" if publishes_generated else ""
        remedy = f"{create}{tables and ' FOR TABLE '}{tables}{options}"
        _run(connection, create + options, remedy)
    if not publication.has_all_actions:
        _run(connection, f"{alter} SET ({_ACTIONS})")
    if not publication.has_generated_columns:
        statement = f"{alter} SET ({_GENERATED})"
        columns = (column for one in members if one.has_full_identity for column in one.columns)
        if publication.is_own or any(column.expression for column in columns):
            _run(connection, statement)
        else:
            warnings.append(
                "a generated column in a table with REPLICA IDENTITY FULL would make its updates "
                f"fail. To prevent that, run as the publication's owner: {statement};"
            )
    # Bring the list of tables up to date. A table with a filter is dropped and added without one.
    # An administrator's publication is left alone if it has all that is wanted.
    wanted = {member.oid for member in members if member.has_rows}
    if publication.is_own or publication.filtered or wanted - publication.published:
        kept = {member.oid for member in entries} - publication.filtered
        for oid, name in publication.listed.items():
            if oid not in kept:
                _run(connection, f"{alter} DROP TABLE ONLY {name}", remedy)
        for member in entries:
            if member.oid not in kept.intersection(publication.listed):
                _run(connection, f"{alter} ADD TABLE ONLY {member.name}", remedy)
    return warnings


def _tables_to_list(members: Sequence[Member]) -> list[Member]:
    """Return the tables to list in a publication.

    Listing a partitioned table also publishes its future partitions. That is safe only if they get
    a primary key from it, because they do not inherit ``REPLICA IDENTITY FULL``.
    """
    listed_as_whole = {
        m.oid for m in members if m.oid == m.root and not m.has_rows and m.has_primary_key
    }
    listed = (
        m
        for m in members
        if m.oid in listed_as_whole or (m.has_rows and m.root not in listed_as_whole)
    )
    return list({member.oid: member for member in listed}.values())


def withdraw_unsafe(connection: Any, name: str) -> None:
    """Stop publishing the tables whose updates fail. A locked one is left to the next call."""
    for (table,) in connection.execute(_UNSAFE, [name]).fetchall():
        failures = connection.OperationalError, connection.ProgrammingError
        with suppress(*failures), connection.transaction():
            connection.execute("SET LOCAL lock_timeout = '100ms'")
            connection.execute(f'ALTER PUBLICATION "{name}" DROP TABLE ONLY {table}')


def drop_publication(connection: Any, name: str) -> bool:
    """Drop a publication, unless it belongs to another user. Returns whether it is gone."""
    found = connection.execute(_PUBLICATION, [name]).fetchone()
    # The first column says whether this user may change the publication.
    if found and found[0]:
        connection.execute(f'DROP PUBLICATION IF EXISTS "{name}"')
    return not found or bool(found[0])


def _run(connection: Any, statement: str, remedy: str = "") -> None:
    try:
        connection.execute(statement)
    except connection.ProgrammingError as error:
        if error.sqlstate in GONE:
            raise SourceChanged("a table was renamed or dropped") from None
        if error.sqlstate != INSUFFICIENT_PRIVILEGE:
            raise
        raise FileProblem(
            f"this user may not publish the tables ({error.diag.message_primary}). Run as a "
            f"superuser or as their owner: {remedy or statement};"
        ) from None
