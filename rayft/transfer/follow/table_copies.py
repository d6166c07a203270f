"""Finds the followed tables that a migration has replaced with a copy, and kept under another name.

The catalog cannot tell that from a table that was renamed to make room for a new one, as when logs
are rotated. So a sample of the rows decides.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from rayft.transfer.follow.applied import AppliedMapping
from rayft.transfer.sources.catalog import Relation
from rayft.transfer.typed_text import quoted

_SAMPLE_ROWS: Final = 100
# The query locks two tables, so it must not wait for a lock. Nor may it hold them for long.
_LIMITS: Final = "SET LOCAL lock_timeout = '1ms'; SET LOCAL statement_timeout = '10s'"
_SHARE: Final = """
WITH sample AS MATERIALIZED (SELECT {columns} FROM {old} LIMIT {rows})
SELECT 2 * count(*) > (SELECT count(*) FROM sample) FROM sample o
WHERE EXISTS (SELECT FROM {new} n WHERE {conditions})
"""
_CANCELED: Final = "57014"


def replaced_tables(
    connection: Any, earlier: AppliedMapping, catalog: Sequence[Relation]
) -> Iterator[int]:
    """Yield the OIDs of the tables whose name and rows another table has now."""
    tables = [one for one in catalog if one.is_table]
    by_oid = {one.oid: one for one in tables}
    by_name = {one.qualified_name: one for one in tables}
    for record in earlier.tables:
        old = by_oid.get(record.oid)
        new = by_name.get(record.qualified_name)
        if old and new and old is not new and _is_copy(connection, old, new, record.key):
            yield record.oid


def _is_copy(connection: Any, old: Relation, new: Relation, key: Sequence[str]) -> bool:
    """Whether most rows of ``old`` are in ``new``, with their key and half of the other values."""
    key = old.primary_key or key
    shared = [name for name in old.column_names if name in new.column_names]
    if not key or not {*key} <= {*shared} or 2 * len(shared) <= len(old.column_names):
        return False
    others = [quoted(name) for name in shared if name not in key]
    equal = [f"(n.{name}::text IS NOT DISTINCT FROM o.{name}::text)::int" for name in others]
    conditions = [f"n.{name} = o.{name}" for name in map(quoted, key)]
    conditions.append(f"2 * ({' + '.join(equal) or 0}) >= {len(others)}")
    query = _SHARE.format(
        columns=", ".join(map(quoted, shared)),
        old=old.sql,
        new=new.sql,
        rows=_SAMPLE_ROWS,
        conditions=" AND ".join(conditions),
    )
    try:
        with connection.transaction():
            connection.execute(_LIMITS, prepare=False)
            return bool(connection.execute(query).fetchone()[0])
    except connection.ProgrammingError, connection.DataError:  # such as keys of other types
        return False
    except connection.OperationalError as error:
        if error.sqlstate != _CANCELED:
            raise
        return False
