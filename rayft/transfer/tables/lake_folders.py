"""Recognizes the folders of Delta Lake, Iceberg and Hudi tables.

Their Parquet files also hold rows that were deleted, replaced or never committed. Only a table's
metadata says which rows count, so these files must never be read as plain Parquet.
"""

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from rayft.transfer.entities import FileProblem

DELTA: Final = "Delta Lake"
ICEBERG: Final = "Iceberg"
METADATA_FOLDERS: Final = {"_delta_log": DELTA, "metadata": ICEBERG, ".hoodie": "Hudi"}
# Matches the metadata file of one version of an Iceberg table. Group 1 is the version number.
ICEBERG_METADATA: Final = re.compile(r"v?(\d+)(-[\da-f-]+)?(\.gz)?\.metadata\.json(\.gz)?")


def lake_format(folder: Path) -> str:
    """The table format of a folder; empty for an ordinary folder."""
    for name, found in METADATA_FOLDERS.items():
        if os.path.isdir(folder / name):
            names = (path.name for path in (folder / name).glob("*.metadata.json*"))
            if found != ICEBERG or any(map(ICEBERG_METADATA.fullmatch, names)):
                return found
    return ""


def refuse_lake_files(folders: Iterable[Path]) -> None:
    """Raise ``FileProblem`` if a folder is, or is inside, a Delta Lake, Iceberg or Hudi table."""
    absolute = {folder.resolve() for folder in set(folders)}
    for folder in sorted(absolute.union(*(one.parents for one in absolute))):
        if found := lake_format(folder):
            remedy = "Export its current rows as Parquet, and import those"
            if found in (DELTA, ICEBERG):
                remedy = "Give that folder to rayft import or import_files, which read its metadata"
            raise FileProblem(
                f"{folder} is a table of {found}, whose files also hold deleted and replaced rows. "
                f"{remedy}"
            )
