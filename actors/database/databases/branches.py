"""Validates statements about branches, and turns them into changes of the database directory.

A branch is a database whose record names a parent. Wherever a change of the directory stores a new
record of that kind, each server forks the parent's graph as of that entry. So a reset drops the
branch and stores it again under a new number, and a merge does the same after its writes.
"""

import re
from collections.abc import Callable
from typing import Final

from msgspec import structs

from rayft.actors.database.databases.changes import (
    BranchChange,
    Circumstances,
    CreateBranch,
    DropBranch,
    IfTaken,
    check_room,
    new_number,
    refused,
)
from rayft.actors.database.databases.directory import (
    SEPARATOR,
    SYSTEM_DATABASE,
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
    not_found,
)
from rayft.bolt import status as codes

# The maximum number of branches per database. Branches are limited because each checkpoint lists
# all blocks of each branch twice.
BRANCHES_MAX: Final = 1_000
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9._-]{0,62}")


def find_branch(
    change: BranchChange, directory: DatabaseDirectory, home: str
) -> tuple[DatabaseRecord, str]:
    """Resolve a branch statement's parent database, and the branch's name ``parent@branch``.

    The branch need not exist. Raises ``GraphError`` if the parent does not.
    """
    prefix, _, short_name = change.name.lower().rpartition(SEPARATOR)
    session_database = home if change.session in ("", SYSTEM_DATABASE) else change.session
    # The parent may be named apart, as a prefix of the branch's name, or both; the two must then
    # agree. If neither is given, the parent is the session's database.
    parent_names = [name for name in (change.parent, prefix) if name]
    parents = [
        _parent(name, directory)
        for name in parent_names or [session_database.partition(SEPARATOR)[0]]
    ]
    if parents[0] != parents[-1]:
        raise refused(f"'{change.name[:100]}' is not a branch of '{parents[0].name}'")
    return parents[0], f"{parents[0].name}{SEPARATOR}{short_name}"


def _parent(name: str, directory: DatabaseDirectory) -> DatabaseRecord:
    if name.lower() == SYSTEM_DATABASE:
        raise refused("The database 'system' has no graph to branch", codes.UNSUPPORTED_COMMAND)
    parent = directory.named(name)
    if parent is None:
        raise not_found(name)
    if parent.is_branch:
        raise refused(f"'{parent.name}' is a branch, and a branch cannot have branches")
    return parent


def decide_branch(
    change: BranchChange,
    parent: DatabaseRecord,
    name: str,
    directory: DatabaseDirectory,
    given: Circumstances,
) -> DirectoryChange | None:
    """Compute the database records that a branch statement stores or drops; None for a no-op.

    ``parent`` and ``name`` are from ``find_branch``. Raises ``GraphError`` if the statement is
    refused.
    """
    branch = directory.named(name)
    if isinstance(change, CreateBranch):
        return _create(change, parent, name, directory, given)
    if branch is None:
        if isinstance(change, DropBranch) and change.if_exists:
            return None
        text = f"There is no branch '{name[:200]}'. SHOW BRANCHES lists the branches"
        raise refused(text, codes.DATABASE_NOT_FOUND)
    if isinstance(change, DropBranch):
        return DirectoryChange(dropped=(branch.number,))
    # A reset, a merge or an update: store the branch under a new number, which forks it anew.
    renewed = structs.replace(
        branch,
        number=new_number(directory),
        created_ms=given.now_ms,
        capture="OFF",
        is_of_past=False,
        reverts=None,
        hidden_by=(),
        # Merged writes stay committed, so a retry must not repeat them.
        key_scope=(branch.key_scope or branch.number) if change.keeps_writes else 0,
    )
    return DirectoryChange((renewed,), (branch.number,))


def _create(
    change: CreateBranch,
    parent: DatabaseRecord,
    name: str,
    directory: DatabaseDirectory,
    given: Circumstances,
) -> DirectoryChange | None:
    existing = directory.named(name)
    if existing is None:
        _check_new(parent, name.partition(SEPARATOR)[2], directory, given)
    elif change.if_taken is IfTaken.SKIP:
        return None
    elif change.if_taken is IfTaken.FAIL:
        raise refused(f"The branch '{name}' already exists", codes.EXISTING_DATABASE)
    record = DatabaseRecord(
        new_number(directory),
        name,
        parent.uuid,  # the parent's UUID, so that element ids are the same in parent and branch
        given.now_ms,
        language=parent.language,
        memory_bytes_max=parent.memory_bytes_max,
        nested_properties=parent.nested_properties,
        dialect=parent.dialect,
        parent=parent.number,
        parent_names=parent.names,
        owner=given.user,
        expires_ms=change.lifetime_ms and given.now_ms + change.lifetime_ms,
        hidden_by=(),
    )
    return DirectoryChange((record,), () if existing is None else (existing.number,))


def _check_new(
    parent: DatabaseRecord, short: str, directory: DatabaseDirectory, given: Circumstances
) -> None:
    if not _NAME.fullmatch(short):
        raise refused(
            f"'{short[:100]}' cannot be the name of a branch. A name has 1 to 63 ASCII letters, "
            "digits, dots, dashes or underscores, and begins with a letter or digit"
        )
    check_room(directory, given)
    if len(directory.branches_of(parent)) >= BRANCHES_MAX:
        raise refused(
            f"The database '{parent.name}' has {BRANCHES_MAX} branches, which is the limit. Drop "
            "one. A branch that is created with EXPIRES IN drops itself",
            codes.DATABASE_LIMIT_REACHED,
        )


def expired(
    directory: DatabaseDirectory, earliest_ms: Callable[[int], int]
) -> DirectoryChange | None:
    """Build the change that drops all expired branches; None if no branch has expired.

    ``earliest_ms`` takes a branch's lifetime, and returns the time without the clock's steps in it.
    """
    expired_numbers = tuple(
        one.number
        for one in directory.branches
        if one.expires_ms and one.expires_ms <= earliest_ms(one.expires_ms - one.created_ms)
    )
    return DirectoryChange(dropped=expired_numbers) if expired_numbers else None
