"""Tells whether a table's files were loaded before, whole or without the rows at their end.

Rows without a key cannot tell that by themselves: a payment of 10 may be yesterday's or a new one.
So the table's record keeps the size and a digest of its latest contents, its *versions*. A file
that begins with the bytes of a version is that file again, or a log that has grown since.
"""

import hashlib
from collections.abc import Collection, Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Final

from rayft.transfer.mapping.recorded_table import FileVersion
from rayft.transfer.tables.table import Table

_VERSIONS_MAX: Final = 40  # a month of daily files, so that a repeated job finds its own
_DIGEST_CHARS: Final = 24
_READ_BYTES: Final = 2**20


def set_versions(tables: Sequence[Table]) -> None:
    """Set ``loaded_version`` and ``versions`` of tables, from their files and their records."""
    digests_of = cache(_digests_of_beginnings)  # the tables of one file share the work
    for table in (table for table in tables if table.paths):
        recorded = table.record.versions if table.record else ()
        size = sum(path.stat().st_size for path in table.paths)
        digests = digests_of(tuple(table.paths), frozenset({size, *(v.size for v in recorded)}))
        current = FileVersion(size, digests.get(size, ""), table.row_count, table.name)
        # Every file begins with a version that was only a header.
        contained = [v for v in recorded if v.row_count and digests.get(v.size) == v.digest]
        table.loaded_version = max(
            contained, key=lambda one: (one.size, one == current), default=None
        )
        older = [one for one in recorded if one != current]
        table.versions = (*older, current)[-_VERSIONS_MAX:]


def is_unchanged(table: Table) -> bool:
    """Whether a table's files are exactly as they were at an earlier load."""
    if not table.row_count:
        return True
    loaded = table.loaded_version
    return loaded is not None and loaded.digest == table.versions[-1].digest


def _digests_of_beginnings(paths: Sequence[Path], sizes: Collection[int]) -> dict[int, str]:
    """Read files as one stream, and return the digest of its first N bytes for each size N."""
    digests = {}
    digest = hashlib.sha256()
    position = 0
    for chunk in _chunks(paths):
        for size in (size for size in sizes if position < size <= position + len(chunk)):
            beginning = digest.copy()
            beginning.update(chunk[: size - position])
            digests[size] = beginning.hexdigest()[:_DIGEST_CHARS]
        digest.update(chunk)
        position += len(chunk)
    return digests


def _chunks(paths: Sequence[Path]) -> Iterator[bytes]:
    for path in paths:
        with path.open("rb") as file:
            while chunk := file.read(_READ_BYTES):
                yield chunk
