"""Recognizes the names that engines and warehouses give the files of one table.

An import uses this to read many files as one table, and to name that table (``table_name``):

    orders/part-00001.parquet                  the table orders
    orders/year=2024/part-00001.parquet        the same, with a column year (a *partition*)
    orders_0_0_0.csv.gz                        the table orders, as Snowflake exports it
"""

import os
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

_CODEC: Final = re.compile(r"\.(snappy|gz|gzip|zstd?|lz4|lz4raw|lz4_raw|lzo|br|brotli)$")
_UUID: Final = r"[\da-f]{8}(?:-?[\da-f]{4}){3}-?[\da-f]{12}"
# Ray Data's names consist of a Dataset id, a write id and a task number.
_OF_RAY: Final = r"(?:(?:.*_)?[\da-f]{32}|\d+_0\d{5})(?:_\d{6})+(?:-\d+)?"
# The numbers that writers put after a prefix of the user's choice.
_NUMBERS: Final = (
    rf"(?:_{_UUID})?(?:_(?:0|[1-9]\d{{0,2}})){{3}}",  # Snowflake
    r"\d{4}_part_\d\d+",  # Redshift
    r"0\d{11}",  # BigQuery
    r"\d{5}-of-\d{5}(?:-[\da-f]+)?",  # Beam and Hugging Face
)
_NUMBERED: Final = re.compile(rf"(.*?)[-_.]?(?:{'|'.join(_NUMBERS)})")
# Whole names, as Spark, Hive, Glue, Athena, Trino, Arrow and DuckDB give them.
_UNNAMED: Final = re.compile(
    rf"{_OF_RAY}|part-(?:[mr]-)?\d{{5}}.*|0\d{{5}}_\d+|run-\d+-part-.*|(?:data_)?{_UUID}(?:-\d+)?"
    r"|\d{8}_\d{6}_\d{5}_\w{5}_.+"
)
# Short names, which mean a part only in Parquet or a partition: ``data_1.csv`` may be a table.
_SHORT: Final = re.compile(r"part[-.]\d.*|data_\d+|0+\d{0,4}")
# Spark's users name a folder like a file. Any other dot belongs to the name, as in ``dbo.orders``.
_FOLDER_END: Final = re.compile(r"\.(parquet|parq|pq|csv|tsv|txt|json|jsonl|ndjson)(\.gz)?$")
_PARTITION: Final = re.compile(r"([^=]+)=(.*)")
_NO_PARTITION: Final = ("__HIVE_DEFAULT_PARTITION__", "NULL")


def partition_of(path: Path) -> dict[str, str | None]:
    """The values that the folders directly above a file give its rows, as ``year=2024`` does."""
    folders = takewhile(bool, map(_PARTITION.fullmatch, reversed(path.parent.parts)))
    pairs = [found.groups() for found in folders if found][::-1]
    return {unquote(n): None if text in _NO_PARTITION else unquote(text) for n, text in pairs}


def typed_partitions(paths: Sequence[Path]) -> dict[Path, dict[str, Any]]:
    """The ``partition_of`` of each file. A column whose values are all integers has that type."""
    found: dict[Path, dict[str, Any]] = {path: partition_of(path) for path in paths}
    for name in {name for values in found.values() for name in values}:
        filled = [values for values in found.values() if values.get(name) is not None]
        if all(re.fullmatch(r"0|-?[1-9]\d{0,17}", values[name]) for values in filled):
            for values in filled:
                values[name] = int(values[name])
    return found


def plain_text(value: str) -> str:
    """Drop what a folder's name and a cell may spell differently: zeros, dashes and the time."""
    return re.sub(r"^0+|\.0+$|(?<=\d)(-|[ t]\d\d:.*)", "", value.strip().casefold())


def alike_names(names: Iterable[str]) -> set[str]:
    """The names that may give one label, as ``Sales 2023`` and ``Sales 2024`` do."""
    letters = {name: re.sub(r"[\W\d_]|s\b", "", name.casefold()) for name in names}
    counts = Counter(letters.values())
    return {name for name, own in letters.items() if own and counts[own] > 1}


def _stem(path: Path) -> str:
    return _CODEC.sub("", Path(path.name.removesuffix(".gz")).stem.removesuffix(".header"))


def _own_name(path: Path) -> str:
    """A file's name without extensions and without the number of a part. It may be empty."""
    stem = _stem(path)
    may_be_short = path.suffix == ".parquet" or "=" in path.parent.name
    if _UNNAMED.fullmatch(stem) or (may_be_short and _SHORT.fullmatch(stem)):
        return ""
    if found := _NUMBERED.fullmatch(stem):
        return "" if found[1] in ("data", "part") else found[1]
    return stem


def is_numbered(path: Path) -> bool:
    """Whether a file of any format is named as one of several parts."""
    return _own_name(path) != _stem(path)


def is_nameless(path: Path) -> bool:
    """Whether a file has only a part's number for a name."""
    return not _own_name(path)


def is_part(path: Path) -> bool:
    """Whether a file is a part of a Parquet data set that has its folder's name."""
    return path.suffix == ".parquet" and is_nameless(path)


def table_name(path: Path) -> str:
    """Name a table after its file, or after its folder if the file has only a part's number."""
    folders = reversed(Path(os.path.normpath(path.absolute())).parent.parts)
    folder = next(filter(_may_name_a_table, folders), "")
    return _own_name(path) or _CODEC.sub("", _FOLDER_END.sub("", folder)) or _stem(path)


def _may_name_a_table(folder: str) -> bool:
    """A partition such as ``year=2024`` does not, and nor does a date or a number."""
    return "=" not in folder and any(map(str.isalpha, folder))
