"""Checks a source's settings, and keeps the publication that names the followed tables."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from rayft.actors.tools.transfer.entities import FileProblem
from rayft.actors.tools.transfer.follow.source_tables import Member

__all__ = ["drop_publication", "publish", "published_tables", "server_problems", "server_warnings"]

_VERSION_MIN: Final = 13
_INSUFFICIENT_PRIVILEGE: Final = "42501"
# Amazon's hosted servers grant replication through a role.
_SERVER: Final = """
SELECT current_setting('wal_level'), pg_is_in_recovery(), quote_ident(rolname),
  rolsuper OR rolreplication OR EXISTS (
    SELECT FROM pg_roles WHERE rolname = 'rds_replication' AND pg_has_role(oid, 'MEMBER')),
  current_setting('max_wal_senders')::int, current_setting('max_replication_slots')::int,
  (SELECT count(*) FROM pg_replication_slots WHERE slot_name <> %s)
FROM pg_roles WHERE rolname = current_user
"""
_LIMITS: Final = """
SELECT current_setting('max_slot_wal_keep_size'), current_setting('synchronous_standby_names')
"""
_PUBLICATION: Final = """
SELECT pubinsert AND pubupdate AND pubdelete AND pubtruncate AND NOT pubviaroot,
  pg_has_role(pubowner, 'USAGE') AND NOT puballtables,
  EXISTS (SELECT FROM pg_publication_rel r WHERE prpubid = p.oid
    AND coalesce(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NOT NULL)
FROM pg_publication p WHERE pubname = %s
"""
_PUBLISHED: Final = """
SELECT c.oid::int8
FROM pg_publication_tables JOIN pg_namespace n ON nspname = schemaname
  JOIN pg_class c ON relnamespace = n.oid AND relname = tablename
WHERE pubname = %s
"""


def server_problems(connection: Any, slot: str) -> Iterator[str]:
    """Yield the settings and privileges that are missing, each with its SQL."""
    if connection.info.server_version < _VERSION_MIN * 10_000:
        yield f"the server is older than PostgreSQL {_VERSION_MIN}"
        return
    row = connection.execute(_SERVER, [slot]).fetchone()
    wal_level, is_standby, user, may_replicate, senders_max, slots_max, other_slots = row
    restart = "Restart PostgreSQL after: ALTER SYSTEM SET"
    if is_standby:
        yield "the server is a standby. Give the address of the primary"
    if wal_level != "logical":
        yield f"wal_level is {wal_level}. {restart} wal_level = logical;"
    if not senders_max:
        yield f"max_wal_senders is 0. {restart} max_wal_senders = 10;"
    if other_slots >= slots_max:
        yield f"no replication slot is free. {restart} max_replication_slots = {slots_max + 10};"
    if not may_replicate:
        yield f"the user may not replicate. Run as a superuser: ALTER ROLE {user} REPLICATION;"


def server_warnings(connection: Any) -> Iterator[str]:
    log_limit, synchronous = connection.execute(_LIMITS).fetchone()
    if log_limit == "-1":
        yield (
            "nothing limits the log that the source keeps for a slot. To protect its disk, run: "
            "ALTER SYSTEM SET max_slot_wal_keep_size = '20GB'; SELECT pg_reload_conf();"
        )
    if "*" in synchronous:
        yield (
            "synchronous_standby_names has *, so the source may take this follower for a "
            "synchronous standby. List the real standbys by name there"
        )


def published_tables(connection: Any, name: str) -> set[int]:
    """The OIDs of the tables whose changes a publication has."""
    return {oid for (oid,) in connection.execute(_PUBLISHED, [name])}


def publish(connection: Any, name: str, members: Sequence[Member]) -> None:
    """Make the publication ``name`` cover ``members``, which must all have a replica identity.

    A publication that an administrator has made is used as it is. Raises ``FileProblem`` with the
    SQL that this user may not run.
    """
    found = connection.execute(_PUBLICATION, [name]).fetchone()
    has_all_actions, is_own, is_filtered = found or (True, True, False)
    wanted = {member.oid for member in members if member.has_rows}
    published = published_tables(connection, name)
    tables = ", ".join(f"ONLY {member.name}" for member in _entries(members))
    if not found:
        _run(connection, f'CREATE PUBLICATION "{name}"{tables and " FOR TABLE "}{tables}')
    elif tables and (is_filtered or wanted - published or (is_own and published - wanted)):
        _run(connection, f'ALTER PUBLICATION "{name}" SET TABLE {tables}')
    if not has_all_actions:
        actions = "publish = 'insert, update, delete, truncate', publish_via_partition_root = false"
        _run(connection, f'ALTER PUBLICATION "{name}" SET ({actions})')


def _entries(members: Sequence[Member]) -> list[Member]:
    """The tables to list in a publication.

    Listing a partitioned table also publishes its future partitions. That is safe only if they get
    a primary key from it, because they do not inherit ``REPLICA IDENTITY FULL``.
    """
    whole = {m.oid for m in members if m.oid == m.root and not m.has_rows and m.has_primary_key}
    listed = (m for m in members if m.oid in whole or (m.has_rows and m.root not in whole))
    return list({member.oid: member for member in listed}.values())


def drop_publication(connection: Any, name: str) -> bool:
    """Drop a publication, unless it belongs to another user. Returns whether it is gone."""
    found = connection.execute(_PUBLICATION, [name]).fetchone()
    if found and found[1]:
        connection.execute(f'DROP PUBLICATION IF EXISTS "{name}"')
    return not found or bool(found[1])


def _run(connection: Any, statement: str) -> None:
    try:
        connection.execute(statement)
    except connection.ProgrammingError as error:
        if error.sqlstate != _INSUFFICIENT_PRIVILEGE:
            raise
        raise FileProblem(
            f"this user may not publish the tables ({error.diag.message_primary}). Run as a "
            f"superuser or as their owner: {statement};"
        ) from None
