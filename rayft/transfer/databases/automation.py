"""Lists what an export or a copy of a Rayft database leaves out: triggers, TTL and denials.

Triggers and the time-to-live schedule would change the target's data by themselves. Denials (DENY
privileges) need their roles, which belong to the cluster. So none of them is copied. These
functions query the source, and tell the user what to set up in the target.

``omitted_automation`` is the entry point. A ``Query`` is a function that runs a Cypher statement in
one database, and returns its rows as dictionaries.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from rayft._lazy_modules import LazyModule
from rayft.actors.base.errors import RayftError
from rayft.backup.remote_directory import listed
from rayft.graph.cypher.syntax.literals import literal
from rayft.transfer.databases.source_schema import Query, Row

if TYPE_CHECKING:
    import neo4j
else:
    neo4j = LazyModule("neo4j")  # an import of files does not need the driver

type Denial = tuple[str, str, str, str]  # the role, action, resource and segment

ANY_USER: Final = "a user"  # in place of the role, in a denial for a single user
_DENIALS: Final = """SHOW PRIVILEGES YIELD * WHERE access = 'DENIED' AND (resource = 'READ'
OR action IN ['access', 'traverse', 'read', 'match', 'database_actions', 'graph_actions'])"""


def omitted_automation(query: Query, in_target: Query | None = None) -> list[str]:
    """Describe what is omitted, as far as the user may list it.

    ``query`` runs in the source. ``in_target`` runs in the target of a copy, and is None for an
    export. Both must run each statement in a transaction of its own, since one may be refused.
    """
    omitted = []
    for row in _rows(query, "SHOW TTL"):
        if row["state"] != "disabled":
            at = f" AT {literal(row['at'])}" if row["at"] else ""
            omitted.append(
                f"time to live, which is {row['state']}. To start it in the target, run ENABLE TTL "
                f"EVERY {literal(row['every'])}{at}"
            )
    if triggers := _rows(query, "SHOW TRIGGERS"):
        names = ", ".join(literal(row["trigger name"]) for row in triggers)
        omitted.append(f"the triggers {names}. DUMP DATABASE has their statements")
    denials = read_denials(query, "HOME")
    if denials is None and in_target:
        omitted.append(
            "the denials, if there are any, without which hidden data is readable. To check them, "
            "the source's user needs SHOW PRIVILEGE"
        )
    elif denials and (lacking := denials - _target_denials(in_target)):
        omitted.append(
            f"the denials for {listed(sorted({role for role, *_ in lacking}))}, without which "
            "hidden data is readable. First give them to the target: SHOW PRIVILEGES AS COMMANDS "
            "has their statements"
        )
    return omitted


def _target_denials(in_target: Query | None) -> set[Denial]:
    """The denials of a copy's target; none for an export, or if they cannot be listed."""
    return (read_denials(in_target) if in_target else None) or set()


def database_name(query: Query) -> str:
    """Return the database's name, without that of a branch; empty if the user may not ask."""
    return "".join(row["name"].partition("@")[0] for row in _rows(query, "CALL db.info()"))


def role_names(query: Query) -> set[str] | None:
    """Return the roles of a cluster, or None if the user may not list them."""
    return {row["role"] for row in _rows(query, "SHOW ROLES")} or None


def read_denials(query: Query, *further_graphs: str) -> set[Denial] | None:
    """Return the denials that hide data of a database, or None if they cannot be listed.

    These are the denials on all graphs, on this one, and on ``further_graphs``, such as "HOME".
    """
    if not (name := database_name(query)):
        return None
    try:
        graphs = {"*", *further_graphs, name}
        rows = [row for row in query(_DENIALS) if row["graph"] in graphs]
    except neo4j.exceptions.Neo4jError, RayftError:
        return None
    return {(r["role"] or ANY_USER, r["action"], r["resource"], r["segment"]) for r in rows}


def other_databases(query: Query, done: str, flag: str) -> list[str]:
    """Return a note that only the home database is ``done``, such as "copied", if there are more.

    ``query`` must run in the database ``system``.
    """
    shown = "SHOW DATABASES YIELD name, home WHERE name <> 'system' RETURN DISTINCT name, home"
    others = listed(sorted({row["name"] for row in _rows(query, shown) if not row["home"]}))
    return [f"only the home database is {done}, and not {others}: see {flag}"] if others else []


def _rows(query: Query, statement: str) -> Sequence[Row]:
    """Run a statement. Returns no rows if the server lacks it, or the user may not run it."""
    try:
        return query(statement)
    except neo4j.exceptions.Neo4jError, RayftError:
        return ()
