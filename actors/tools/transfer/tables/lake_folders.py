"""Recognizes the folders of Delta Lake, Iceberg and Hudi tables.

Their Parquet files also hold rows that were deleted, replaced or never committed. Only a table's
metadata says which rows count, so these files must never be read as plain Parquet.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from rayft.actors.tools.transfer.entities import FileProblem

__all__ = ["DELTA", "ICEBERG", "lake_format", "refuse_lake_files"]

DELTA: Final = "Delta Lake"
ICEBERG: Final = "Iceberg"
_METADATA_FOLDERS: Final = {"_delta_log": DELTA, ".hoodie": "Hudi"}


def lake_format(folder: Path) -> str:
    """The table format of a folder; empty for an ordinary folder."""
    for name, found in _METADATA_FOLDERS.items():
        if os.path.isdir(folder / name):
            return found
    metadata = folder / "metadata"
    return (
        ICEBERG if os.path.isdir(metadata) and any(metadata.glob("[v0-9]*.metadata.json*")) else ""
    )


def refuse_lake_files(folders: Iterable[Path]) -> None:
    """Raise ``FileProblem`` if one of these folders is such a table, or lies within one."""
    absolute = {folder.resolve() for folder in set(folders)}
    for folder in sorted(absolute.union(*(one.parents for one in absolute))):
        if found := lake_format(folder):
            raise FileProblem(
                f"{folder} is a table of {found}, whose files also hold deleted and replaced rows. "
                "Export its current rows as Parquet, and import those"
            )
