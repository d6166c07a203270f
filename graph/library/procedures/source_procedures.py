"""The procedures that list, store and drop the records of sources (``storage/sources.py``).

A *source* is a named origin of imported data, such as a folder of files. The database keeps a
*record* for each of its tables, with the mapping that an import chose and the user's answers.

Users run SHOW SOURCES and DROP SOURCE. The importer calls ``rayft.import.sources`` and
``rayft.import.remember``. The records of unfinished loads are written by ``load_procedures.py``.

The record of a table names labels, properties and keys, and steers later loads. A user with few
privileges must neither learn hidden names from it, nor steer the load of a user with more. So the
loads of such a user write *private* records, which steer only that user's loads. All other loads
write *shared* records. The caller's ``SourceAccess`` says which applies.
"""

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from rayft.graph.cypher.parser.sources import DROP_SOURCE
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures
from rayft.graph.cypher.syntax.literals import shown
from rayft.graph.errors import CypherArgumentError, ErrorText, too_large
from rayft.graph.library.procedures.load_procedures import (
    apply_changes,
    caller_id,
    own_loads,
    progress_text,
    unfinished_loads,
)
from rayft.graph.storage.sources import (
    SHARED,
    LoadChange,
    SourceCatalog,
    SourceChange,
    TableChange,
    TableName,
    TableRecord,
)

READ_SOURCES: Final = "rayft.import.sources"
REMEMBER: Final = "rayft.import.remember"
SOURCE_COLUMNS: Final = ("source", "table", "patterns", "answers", "owner", "progress")
# The records are held in memory, and each load reads them all. A table takes under a kilobyte. The
# limit applies to each owner, so that no user can fill the room of others.
CATALOG_BYTES_MAX: Final = 8 * 2**20

Row = tuple[Any, ...]
_Remembered = tuple[tuple[str, str, TableRecord | None], ...]  # source, table and record


def _shown_rows(call: Call, arguments: Row) -> Iterator[Row]:
    """Yield the rows of SHOW SOURCES: the tables, and then the unfinished loads."""
    caller = call.budget.caller
    access = caller.source_access()
    for name, record in sorted(call.root.sources.tables.items()):
        is_own = name.owner != SHARED and name.owner == caller_id(call)
        is_listed = access.reads_shared and (name.owner == SHARED or access.drops_tables)
        if is_own or is_listed:
            owner = None if name.owner == SHARED else caller.name_of(name.owner)
            yield name.source, name.table, [*record.patterns], [*record.answers], owner, None
    for load in unfinished_loads(call).values():
        owner = caller.name_of(load.owner) if load.owner else None
        yield load.source, load.files, [], [], owner, progress_text(load)


def _mapping_rows(call: Call, arguments: Row) -> Iterator[Row]:
    """Yield the records that steer the caller's loads. A private one hides its shared namesake."""
    access = call.budget.caller.source_access()
    owners = [SHARED] if access.reads_shared else []
    if not (access.reads_shared and access.writes_shared):
        owners.append(caller_id(call))
    mappings = {
        (name.source, name.table): record.mapping
        for owner in owners
        for name, record in call.root.sources.tables.items()
        if name.owner == owner
    }
    for (source, table), mapping in sorted(mappings.items()):
        yield source, table, mapping, access.reads_shared


def _store_records(call: Call, arguments: Row) -> Iterator[Row]:
    """Store records of tables. A table without a record is dropped."""
    access = call.budget.caller.source_access()
    owner = SHARED if access.reads_shared and access.writes_shared else caller_id(call)
    try:
        changes = [
            TableChange(TableName(source, table, owner), record)
            for source, table, record in msgspec.convert(arguments[0], _Remembered)
        ]
        tables = call.root.sources.changed(changes).tables
        own_tables = {name: record for name, record in tables.items() if name.owner == owner}
        size_bytes = len(SourceCatalog(own_tables, {}).encode())
    except (msgspec.ValidationError, UnicodeError) as error:
        raise CypherArgumentError(f"{REMEMBER} cannot read these records: {error}") from None
    if size_bytes > CATALOG_BYTES_MAX:
        cause = f"The records of a database's sources can take at most {CATALOG_BYTES_MAX:,} bytes."
        raise too_large(ErrorText(cause, "Run DROP SOURCE for sources that are no longer loaded."))
    apply_changes(call, changes)
    return iter(())


def _drop(call: Call, arguments: Row) -> Iterator[Row]:
    """Drop the records of one table or source. Without a source, drop all, as DROP GRAPH does."""
    source, table, if_exists = arguments
    drops_tables = call.budget.caller.source_access().drops_tables
    changes: list[SourceChange] = [
        TableChange(name)
        for name in call.root.sources.tables
        if source in (None, name.source) and table in (None, name.table)
        if drops_tables or name.owner == caller_id(call)
    ]
    changes += [
        LoadChange(name)
        for name, load in own_loads(call).items()
        if source in (None, load.source) and table in (None, load.files)
    ]
    if not changes and not if_exists:
        what = "record" if table is None else f"table {shown(table)}"
        cause = f"The database has no {what} of the source {shown(source)}"
        cause += "." if drops_tables else " that this user may drop."
        raise CypherArgumentError(ErrorText(cause, "SHOW SOURCES lists the records."))
    apply_changes(call, changes)
    return iter(())


SHOW_SOURCES: Final = Procedure(
    "@show sources", (), tuple((column, "any") for column in SOURCE_COLUMNS), rows=_shown_rows
)

SOURCE_PROCEDURES: Procedures = {
    READ_SOURCES: Procedure(
        READ_SOURCES,
        (),
        (
            ("source", "string"),
            ("table", "string"),
            ("mapping", "string"),
            ("seesShared", "boolean"),
        ),
        rows=_mapping_rows,
        description="Lists what 'rayft import' has recorded about the tables of each source.",
    ),
    REMEMBER: Procedure(
        REMEMBER,
        (("records", "any"),),
        (),
        rows=_store_records,
        description="Records the tables that 'rayft import' loads.",
        writes=True,
    ),
}

# The procedures behind statements, which SHOW PROCEDURES does not list.
SOURCE_STATEMENTS: Procedures = {
    DROP_SOURCE: Procedure(
        DROP_SOURCE,
        (("source", "any"), ("table", "any"), ("ifExists", "any")),
        (),
        rows=_drop,
        writes=True,
    ),
}
