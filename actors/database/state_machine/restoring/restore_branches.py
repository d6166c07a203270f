"""Restores a backup's branches together with their parent database.

Their blocks come in the parent's upload, each only once. The log entry that replaces the parent's
graph also creates them, so no write to the parent can take an id that one of them has used.
"""

from collections.abc import Collection, Sequence

from msgspec import structs

from rayft.actors.database.databases.branches import decide_branch
from rayft.actors.database.databases.changes import Circumstances, CreateBranch, refused
from rayft.actors.database.databases.directory import (
    SEPARATOR,
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
)
from rayft.graph.storage.cdc.change_log import OFF


def decide_branches(
    saved: Sequence[DatabaseRecord],
    parent: DatabaseRecord,
    directory: DatabaseDirectory,
    databases_max: int,
    *,
    replace: bool,
) -> DirectoryChange:
    """The change that gives ``parent`` a backup's branches. Raises ``GraphError``."""
    names = [f"{parent.name}{SEPARATOR}{one.name.partition(SEPARATOR)[2]}" for one in saved]
    dropped = _replaced(parent, directory, names if replace else ())
    directory, stored = directory.changed(DirectoryChange(dropped=dropped)), []
    for name, branch in zip(names, saved, strict=True):
        given = Circumstances("", branch.created_ms, databases_max)
        created = decide_branch(CreateBranch(name), parent, name, directory, given)
        assert created is not None, "it has no IF NOT EXISTS"
        record = structs.replace(
            branch,
            number=directory.next_number,
            name=name,
            uuid=parent.uuid,
            aliases=(),
            capture=OFF,
            parent=parent.number,
            parent_names=parent.names,
            key_scope=0,
        )
        stored.append(record)
        directory = directory.changed(created)
    return DirectoryChange(tuple(stored), dropped)


def _replaced(
    parent: DatabaseRecord, directory: DatabaseDirectory, names: Collection[str]
) -> tuple[int, ...]:
    """Return the numbers of the existing branches that a restore will replace.

    Raises ``GraphError`` if ``parent`` is a branch, or has a branch that is not in ``names``.
    """
    if parent.is_branch:
        raise refused(
            f"'{parent.name}' is a branch, and a backup cannot be restored into a branch. Name a "
            "database"
        )
    present = directory.branches_of(parent)
    if others := [branch.name for branch in present if branch.name not in names]:
        raise refused(
            f"The database '{parent.name}' has the branches {', '.join(others[:10])}. Drop them "
            "first; --replace replaces only those that the backup has"
        )
    return tuple(branch.number for branch in present)
