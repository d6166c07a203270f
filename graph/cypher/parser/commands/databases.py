"""Commands about databases, and those that ``memgraph_ha backup`` and ``restore`` send.

::

    SHOW [ALL | DEFAULT | HOME] DATABASE[S] [name, ...] [YIELD ... | WHERE ...]
    ALTER DATABASE neo4j [IF EXISTS] SET OPTION txLogEnrichment 'OFF' | 'DIFF' | 'FULL'
                                     REMOVE OPTION txLogEnrichment
                                     SET DEFAULT LANGUAGE CYPHER 5 | 25
                                     ... [WAIT [n [SECONDS]] | NOWAIT]
    BACKUP DATABASE    BACKUP LOG    RESTORE DATABASE BEGIN | PART | END | CANCEL

``actors/statements/restore_statements.py`` has the parameters of BACKUP and RESTORE.
"""

from __future__ import annotations

from typing import Final

from rayft.graph.cypher.parser.commands.reader import Form, Reader
from rayft.graph.cypher.syntax.commands import (
    Action,
    BackupDatabase,
    BackupLog,
    RestoreDatabase,
    RestorePart,
    SetChangeCapture,
    SetDefaultLanguage,
    ShowDatabases,
)

__all__ = ["DATABASE_FORMS"]


def _show(reader: Reader) -> Action:
    names = () if reader.at_selection() else reader.list_of(reader.dashed_name)
    return ShowDatabases(("neo4j",) if reader.keywords[1] in ("DEFAULT", "HOME") else names)


def _alter(reader: Reader) -> Action:
    database, if_exists = reader.dashed_name(), reader.accept("IF EXISTS")
    change = reader.expect("SET DEFAULT LANGUAGE CYPHER", "SET OPTION", "REMOVE OPTION")
    action: Action
    if change.endswith("CYPHER"):
        version = reader.integer("5 or 25")
        if version not in (5, 25):
            reader.error(f"Invalid Cypher version '{version}'")
        action = SetDefaultLanguage(database, if_exists, version)
    else:
        if str(reader.identifier()).lower() != "txlogenrichment":
            reader.error("The only option of a database is txLogEnrichment")
        mode = reader.text() if change == "SET OPTION" else "OFF"
        action = SetChangeCapture(database, if_exists, mode)
    _skip_wait(reader)
    return action


def _skip_wait(reader: Reader) -> None:
    """Skip WAIT or NOWAIT, since a change is always complete when its command returns."""
    if not reader.accept("NOWAIT") and reader.accept("WAIT") and not reader.at_end():
        reader.integer("a number of seconds")
        if not reader.at_end():
            reader.expect("SECONDS", "SECOND", "SECS", "SEC")


def _restore(reader: Reader) -> Action:
    reader.error("RESTORE DATABASE needs the name of a step")


_RESTORE: Final = (
    "RESTORE DATABASE BEGIN, PART, END or CANCEL. `memgraph_ha restore FILE` does all of it"
)
DATABASE_FORMS: Final = (
    Form("SHOW [ALL|DEFAULT|HOME] DATABASE|DATABASES", _show, "SHOW DATABASES [name] [YIELD ...]"),
    Form(
        "ALTER DATABASE",
        _alter,
        "ALTER DATABASE neo4j SET DEFAULT LANGUAGE CYPHER 5 | 25, or ALTER DATABASE neo4j SET "
        "OPTION txLogEnrichment 'FULL'",
    ),
    Form("BACKUP DATABASE", lambda _: BackupDatabase()),
    Form("BACKUP LOG", lambda _: BackupLog()),
    Form("RESTORE DATABASE", _restore, _RESTORE),
    Form("RESTORE DATABASE BEGIN|END|CANCEL", lambda reader: RestoreDatabase(reader.keywords[-1])),
    Form("RESTORE DATABASE PART", lambda _: RestorePart()),
)
