"""Restores a backup's branches together with their parent database.

Their blocks come in the parent's upload, each only once. The log entry that replaces the parent's
graph also creates them, so no write to the parent can take an id that one of them has used.

That entry drops the database's present branches. So each of them must be without work that would be
lost: it is as a restore has brought it, or as this backup has it, or it has no changes and came
from a backup or is in this one. The client sends the state of a saved branch as ``restored_state``.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec import structs

from rayft._lazy_modules import LazyModule
from rayft.actors.database.databases.branches import decide_branch
from rayft.actors.database.databases.changes import Circumstances, CreateBranch, refused
from rayft.actors.database.databases.directory import (
    SEPARATOR,
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
)
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError
from rayft.graph.storage.cdc.change_log import OFF

if TYPE_CHECKING:
    from rayft.graph.branches import own_work
else:
    own_work = LazyModule("rayft.graph.branches.own_work")


def decide_branches(
    saved: Sequence[DatabaseRecord],
    parent: DatabaseRecord,
    directory: DatabaseDirectory,
    databases_max: int,
    discardable: Collection[int],
) -> DirectoryChange:
    """The change that gives ``parent`` a backup's branches. Raises ``GraphError``."""
    names = [f"{parent.name}{SEPARATOR}{_short_name(one)}" for one in saved]
    dropped = _branches_to_drop(parent, directory, discardable)
    directory = directory.changed(DirectoryChange(dropped=dropped))
    stored = []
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


def check_discardable(
    states: Mapping[DatabaseRecord, str | None], saved: Sequence[DatabaseRecord]
) -> None:
    """Raise ``GraphError`` if replacing these branches by ``saved`` would lose any work.

    ``states`` has the ``work_state`` of each, or None if it is damaged.
    """
    in_backup = {_short_name(one): one.restored_state for one in saved}
    with_own_work = []
    for branch, state in states.items():
        safe_states = branch.restored_state, in_backup.get(_short_name(branch))
        is_from_backup = bool(branch.restored_state) or _short_name(branch) in in_backup
        if not (
            is_from_backup and (state is None or own_work.is_empty(state) or state in safe_states)
        ):
            with_own_work.append(branch.name)
    if with_own_work:
        raise _would_discard(with_own_work)


def _short_name(branch: DatabaseRecord) -> str:
    return branch.name.partition(SEPARATOR)[2]


def _would_discard(names: Sequence[str]) -> GraphError:
    return refused(
        f"The restore would discard the branches {', '.join(names[:10])}, which the backup does "
        "not have as they are now. Restore under another name with --as, or drop them first",
        codes.BRANCH_CHANGED,
    )


def _branches_to_drop(
    parent: DatabaseRecord, directory: DatabaseDirectory, discardable: Collection[int]
) -> tuple[int, ...]:
    """Return the numbers of the existing branches, which a restore will drop.

    Raises ``GraphError`` if ``parent`` is a branch, or has one that is not ``discardable``.
    """
    if parent.is_branch:
        raise refused(
            f"'{parent.name}' is a branch, and a backup cannot be restored into a branch. Name a "
            "database"
        )
    present = directory.branches_of(parent)
    if others := [branch.name for branch in present if branch.number not in discardable]:
        raise _would_discard(others)
    return tuple(branch.number for branch in present)
