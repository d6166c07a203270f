"""Finds the triggers and the TTL schedule of a Rayft database, which an export or a copy omits.

Both would change the data in the target by themselves, so the user must set them up there.
"""

from collections.abc import Sequence

import neo4j

from rayft.actors.base.errors import RayftError
from rayft.backup.remote_directory import listed
from rayft.graph.cypher.syntax.literals import literal
from rayft.transfer.databases.source_schema import Query, Row


def omitted_automation(query: Query) -> list[str]:
    """Describe what is omitted, as far as the user may list it.

    ``query`` must run each statement in a transaction of its own, since one may be refused.
    """
    found = []
    for row in _rows(query, "SHOW TTL"):
        if row["state"] != "disabled":
            at = f" AT {literal(row['at'])}" if row["at"] else ""
            found.append(
                f"time to live, which is {row['state']}. To start it in the target, run ENABLE TTL "
                f"EVERY {literal(row['every'])}{at}"
            )
    if triggers := _rows(query, "SHOW TRIGGERS"):
        names = ", ".join(literal(row["trigger name"]) for row in triggers)
        found.append(f"the triggers {names}. DUMP DATABASE has their statements")
    return found


def other_databases(query: Query, done: str, flag: str) -> list[str]:
    """The note that only the home database is ``done``. ``query`` runs in ``system``."""
    shown = "SHOW DATABASES YIELD name, home WHERE name <> 'system' RETURN DISTINCT name, home"
    others = listed(sorted({row["name"] for row in _rows(query, shown) if not row["home"]}))
    return [f"only the home database is {done}, and not {others}: see {flag}"] if others else []


def omission_notes(query: Query) -> list[str]:
    """The notes for an export."""
    return [f"the export does not include {text}" for text in omitted_automation(query)]


def _rows(query: Query, statement: str) -> Sequence[Row]:
    try:
        return query(statement)
    except neo4j.exceptions.Neo4jError, RayftError:
        return ()
