"""Reads a cluster's list of databases as a client, and builds the statements that change it.

Restores and standbys use this to give a database the settings and aliases of its original.

The list is called a *directory* (``DatabaseDirectory``), and has one ``DatabaseRecord`` for each
database. The module also has the small helpers that the whole package uses to talk to a cluster,
such as ``in_system``.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from rayft._lazy_modules import LazyModule
from rayft.actors.base.cypher_dialects import DIALECTS, NEO4J
from rayft.actors.base.server_release import check_release
from rayft.actors.database.databases.directory import (
    SYSTEM_DATABASE,
    DatabaseDirectory,
    DatabaseRecord,
)

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle
    from rayft.client.handle_result import Record
    from rayft.graph.storage.cdc import change_log
else:
    change_log = LazyModule("rayft.graph.storage.cdc.change_log")


SET_FALLBACK: Final = "ALTER DATABASE neo4j SET OPTION fallback true"
NAMES_SHOWN_MAX: Final = 10


def system_of(group: int) -> str:
    """The database name that routes a session's commands about servers and logs to ``group``."""
    return f"{SYSTEM_DATABASE}@{group}" if group else SYSTEM_DATABASE


def in_system(db: BaseHandle, statement: str, **values: Any) -> list[Record]:
    """Run a statement in the database ``system``, and return its rows."""
    return db.use(SYSTEM_DATABASE).query(statement, values).all()


def check_server(db: BaseHandle, server: str = "The server") -> None:
    """Raise ``ServerTooOld`` if the server's release is unsupported. This needs no leader."""
    check_release(db.use(SYSTEM_DATABASE).query("SHOW VERSION", read=True).all()[0][0], server)


def additional_groups(db: BaseHandle) -> list[int]:
    """The numbers of all groups but the first."""
    return [row["group"] for row in db.query("SHOW GROUPS") if row["group"]]


def read_directory(db: BaseHandle) -> DatabaseDirectory:
    """List the databases with SHOW DATABASES. Their numbers are local, not the servers' own."""
    rows = {row["name"]: row for row in in_system(db, "SHOW DATABASES YIELD *")}
    rows.pop(SYSTEM_DATABASE, None)
    records = []
    inherited = False  # whether a database has the option ``fallback``
    for number, (name, row) in enumerate(rows.items()):
        options = row["options"] or {}
        inherited = inherited or bool(options.get("fallback"))
        record = DatabaseRecord(
            number=number,
            name=name,
            uuid=row["databaseID"] or "",
            aliases=tuple(row["aliases"]),
            online=row["requestedStatus"] == "online",
            read_only=row["access"] == "read-only",
            language=25 if row["defaultLanguage"] == "CYPHER 25" else 5,
            memory_bytes_max=options.get("memoryLimit", 0),
            past_seconds=options.get("pastRetention", 0),
            past_bytes_max=options.get("pastLimit", 0),
            capture=options.get("txLogEnrichment", change_log.OFF),
            nested_properties=bool(options.get("nestedProperties")),
            dialect=options.get("dialect", NEO4J),
            group=row.get("group") or 0,  # only a cluster with groups has this column
            lost_group=options.get("lostGroup", 0),
        )
        records.append(record)
    return DatabaseDirectory(records, len(records), inherited)


def setting_statements(present: DatabaseRecord, wanted: DatabaseRecord) -> Iterator[str]:
    """Yield the statements that change a database's settings from ``present`` to ``wanted``.

    The statements take the database as the parameter ``$name``. Aliases are not covered.
    """
    if wanted.language != present.language:
        yield f"ALTER DATABASE $name SET DEFAULT LANGUAGE CYPHER {wanted.language:d}"
    for option, present_value, wanted_value in (
        ("memoryLimit", present.memory_bytes_max, wanted.memory_bytes_max),
        ("pastRetention", present.past_seconds, wanted.past_seconds),
        ("pastLimit", present.past_bytes_max, wanted.past_bytes_max),
    ):
        if wanted_value != present_value:
            change = (
                f"SET OPTION {option} {wanted_value:d}"
                if wanted_value
                else f"REMOVE OPTION {option}"
            )
            yield f"ALTER DATABASE $name {change}"
    if wanted.nested_properties not in (None, present.nested_properties):
        yield f"ALTER DATABASE $name SET OPTION nestedProperties {wanted.nested_properties}"
    if wanted.dialect in DIALECTS and wanted.dialect != present.dialect:
        yield f"ALTER DATABASE $name SET OPTION dialect '{wanted.dialect}'"
    # Change capture is only ever switched on here, because a consumer may depend on it.
    wants_capture = wanted.capture != change_log.OFF and wanted.capture in change_log.MODES
    if wants_capture and present.capture == change_log.OFF:
        yield f"ALTER DATABASE $name SET OPTION txLogEnrichment '{wanted.capture}'"
    if wanted.read_only != present.read_only:
        yield f"ALTER DATABASE $name SET ACCESS READ {'ONLY' if wanted.read_only else 'WRITE'}"
    if wanted.online != present.online:
        yield f"{'START' if wanted.online else 'STOP'} DATABASE $name"


def alias_statement(present: DatabaseDirectory, alias: str) -> str:
    """Build the statement that points ``$alias`` at the database ``$name``.

    OR REPLACE is slower, so it is used only if the alias's name is taken.
    """
    return f"CREATE {'OR REPLACE ' if present.named(alias) else ''}ALIAS $alias FOR DATABASE $name"


def listed(names: Sequence[str]) -> str:
    """Join the first few names for a message, and append "and N more" for the rest."""
    more = len(names) - NAMES_SHOWN_MAX
    return ", ".join(names[:NAMES_SHOWN_MAX]) + (f" and {more:,} more" if more > 0 else "")
