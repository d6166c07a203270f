"""Restricts the handle of an AI agent to the data and schema of one database.

The handle impersonates a special name, a ``Confinement``, which encodes the database and what else
is allowed. The servers enforce it (``auth/confinement.py``), so no statement of the agent can get
around it.
"""

from dataclasses import dataclass

from rayft.actors.database.auth.confinement import Confinement
from rayft.actors.database.databases.positions import split_position
from rayft.handle.database import Database


@dataclass(frozen=True, slots=True)
class Grants:
    """What an agent may do beyond the data and schema of its database."""

    files: bool = False  # LOAD CSV
    functions: bool = False  # registered functions and procedures


NO_GRANTS = Grants()


def confine(db: Database, grants: Grants) -> Database:
    """Narrow the rights of a handle that nothing else uses, and return it.

    Raises ``RayftError`` if its database cannot be used.
    """
    result = db.query("RETURN 1", read=True)
    result.consume()
    name, _ = split_position(result.summary["db"])
    db._runner.impersonated = Confinement(name, grants.files, grants.functions).name
    db.query("RETURN 1", read=True).consume()
    return db
