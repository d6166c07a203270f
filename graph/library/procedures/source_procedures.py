"""The procedures that list, store and drop the records of sources (``storage/sources.py``).

A *source* is a named origin of imported data, such as a folder of files. The database keeps a
*record* for each of its tables, with the mapping that an import chose and the user's answers.

Users run SHOW SOURCES and DROP SOURCE. The importer calls ``rayft.import.sources`` and
``rayft.import.remember``. A record names labels, properties and keys, and steers later loads. So
it needs the same privileges as a constraint does (``actors/database/execution/needs.py``).
"""

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.parser.sources import DROP_SOURCE
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures
from rayft.graph.cypher.syntax.literals import shown
from rayft.graph.errors import CypherArgumentError, ErrorText, too_large
from rayft.graph.storage.sources import SourceCatalog, SourceChange
from rayft.graph.storage.write_set import WriteSet

READ_SOURCES: Final = "rayft.import.sources"
REMEMBER: Final = "rayft.import.remember"
SOURCE_COLUMNS: Final = ("source", "table", "patterns", "answers")
# The records are held in memory, and each load reads them all. A table takes under a kilobyte.
CATALOG_BYTES_MAX: Final = 8 * 2**20

Row = tuple[Any, ...]


def _catalog(call: Call) -> SourceCatalog:
    catalog: SourceCatalog = call.execution.context.root.sources
    return catalog


def _shown_rows(call: Call, arguments: Row) -> Iterator[Row]:
    for (source, table), record in sorted(_catalog(call).records.items()):
        yield source, table, list(record.patterns), list(record.answers)


def _mapping_rows(call: Call, arguments: Row) -> Iterator[Row]:
    for (source, table), record in sorted(_catalog(call).records.items()):
        yield source, table, record.mapping


def _store_records(call: Call, arguments: Row) -> Iterator[Row]:
    """Run ``rayft.import.remember``, whose argument lists the records to store or to drop."""
    try:
        changes = msgspec.convert(arguments[0], tuple[SourceChange, ...])
        size_bytes = len(_catalog(call).changed(changes).encode())
    except (msgspec.ValidationError, UnicodeError) as error:
        raise CypherArgumentError(f"{REMEMBER} cannot read these records: {error}") from None
    if size_bytes > CATALOG_BYTES_MAX:
        cause = f"The records of a database's sources can take at most {CATALOG_BYTES_MAX:,} bytes."
        raise too_large(ErrorText(cause, "Run DROP SOURCE for sources that are no longer loaded."))
    writer_of(call.execution).apply(WriteSet(sources=changes))
    return iter(())


def _drop(call: Call, arguments: Row) -> Iterator[Row]:
    """Drop the records of one table or source. Without a source, drop all, as DROP GRAPH does."""
    source, table, if_exists = arguments
    changes = tuple(
        SourceChange(*name)
        for name in _catalog(call).records
        if source in (None, name[0]) and table in (None, name[1])
    )
    if not changes and not if_exists:
        what = "record" if table is None else f"table {shown(table)}"
        cause = f"The database has no {what} of the source {shown(source)}."
        raise CypherArgumentError(ErrorText(cause, "SHOW SOURCES lists the records."))
    writer_of(call.execution).apply(WriteSet(sources=changes))
    return iter(())


SHOW_SOURCES: Final = Procedure(
    "@show sources", (), tuple((column, "any") for column in SOURCE_COLUMNS), rows=_shown_rows
)

SOURCE_PROCEDURES: Procedures = {
    READ_SOURCES: Procedure(
        READ_SOURCES,
        (),
        (("source", "string"), ("table", "string"), ("mapping", "string")),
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
        right=Right.SCHEMA,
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
        right=Right.SCHEMA,
    ),
}
