"""Remembers the user's answers about a table's rows, and says when they apply again.

* ``--skip-existing`` applies to each later version of the table.
* ``--append`` applies to each later file, unless that was loaded before. So a job that runs twice
  adds its rows once. If it was loaded under another name, the user is asked.
* ``--bad-tolerance`` applies only while the files are unchanged, because other rows may be bad in
  other files.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from rayft.transfer.mapping.file_versions import is_unchanged, set_versions
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.mapping.remembered import Answer
from rayft.transfer.tables.json_tables import JsonTable
from rayft.transfer.tables.table import Table

APPEND: Final = ("append", "")
SKIP_EXISTING: Final = ("skip-existing", "")
_BAD_TOLERANCE: Final = "bad-tolerance"


@dataclass(frozen=True, slots=True)
class RowAnswers:
    """The flags of this load that answer questions about rows."""

    append: bool = False
    skip_existing: bool = False
    bad_tolerance: int | None = None


def add_row_answers(tables: Sequence[tuple[Table, TableMapping]], given: RowAnswers) -> None:
    """Add the given or recorded answers about rows to each table's ``answers``."""
    keyless = [table for table, mapping in tables if not _has_certain_key(table, mapping)]
    loaded = [table for table, _ in tables]
    may_tolerate = given.bad_tolerance or any(map(_recorded_tolerance, loaded))
    set_versions(loaded if may_tolerate else keyless)
    for table in keyless:
        table.answers += _overlap_answers(table, given)
    tolerance = given.bad_tolerance
    if tolerance is None and all(map(is_unchanged, loaded)):
        tolerance = min(map(_recorded_tolerance, loaded), default=0)
    for table in loaded if tolerance else ():
        table.answers += ((_BAD_TOLERANCE, str(tolerance)),)


def appends_again(table: Table) -> bool:
    """Whether a recorded ``--append`` makes all rows of a table new ones."""
    return APPEND in table.answers and table.loaded_version is None


def may_repeat_by_chance(table: Table) -> bool:
    """Whether a table whose files are appended begins like one of them that had another name.

    It may be a copy of that file, or another day with the same first events.
    """
    loaded = table.loaded_version
    return APPEND in table.answers and loaded is not None and loaded.table_name != table.name


def tolerance_of(table: Table) -> int | None:
    """The bad rows that a table's load may have, by a given or a recorded answer."""
    return next((int(value) for flag, value in table.answers if flag == _BAD_TOLERANCE), None)


def _has_certain_key(table: Table, mapping: TableMapping) -> bool:
    key = mapping.key if mapping.ends else mapping.key_properties
    return bool(key) and not table.has_guessed_key


def _overlap_answers(table: Table, given: RowAnswers) -> tuple[Answer, ...]:
    if given.skip_existing:
        return (SKIP_EXISTING,)
    if given.append:
        return (APPEND,) if _has_files_of_its_own(table) else ()
    recorded = table.record.answers if table.record else ()
    if SKIP_EXISTING in recorded and table.is_recognized:
        return (SKIP_EXISTING,)
    return (APPEND,) if APPEND in recorded and _has_files_of_its_own(table) else ()


def _has_files_of_its_own(table: Table) -> bool:
    """Whether a change of a table's files is a change of its rows, and not of another sheet."""
    is_in_document = isinstance(table, JsonTable) and (
        table.is_derived or any(path.suffix not in (".jsonl", ".ndjson") for path in table.paths)
    )
    return bool(table.paths) and not (table.part or is_in_document)


def _recorded_tolerance(table: Table) -> int:
    return int(max(table.record.answers_to(_BAD_TOLERANCE), default=0)) if table.record else 0
