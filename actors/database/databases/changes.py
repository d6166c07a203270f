"""Validates statements about databases and aliases, and computes their effect.

A gateway sends a statement as one of the structs here. The leader checks it against the committed
directory of databases, and computes the records to store or drop. Only that result goes through the
log.

In the functions below, ``found`` is the database that has the statement's name, as its own name or
as an alias, and ``given`` holds the leader's inputs, such as the time.
"""

import re
from collections import Counter
from enum import Enum
from typing import ClassVar, Final

from msgspec import UNSET, MsgspecError, Struct, UnsetType, json, structs

from rayft.actors.database.databases.catalog import FIRST_GROUP, numbers_of
from rayft.actors.database.databases.directory import (
    DEFAULT_ALIAS,
    DEFAULT_DATABASE,
    SEPARATOR,
    SYSTEM_DATABASE,
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
    not_found,
)
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

# Valid database names: Neo4j's rule, plus the underscores that Memgraph allows.
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9._-]{1,61}[a-z0-9_]")
_ALIAS_CHARS_MAX: Final = 255
# The limit on names and aliases together, as a multiple of the limit on databases.
_NAMES_PER_DATABASE_MAX: Final = 4
# The fields of ``AlterDatabase`` that are copied to the database's record unless they are None.
_ALTERED: Final = (
    "online",
    "read_only",
    "language",
    "memory_bytes_max",
    "past_seconds",
    "past_bytes_max",
)
# The refusal of CREATE DATABASE while ``DatabaseDirectory.inherited`` is set.
_INHERITED: Final = (
    "This cluster has data from a release with one database. Some programs, such as LightRAG, keep "
    "their data in 'neo4j' only because CREATE DATABASE fails, and would now find an empty "
    "database. To create '{name}' anyway, run: USE system CREATE DATABASE `{name}`. To allow "
    "CREATE DATABASE in all sessions, first make such programs name 'neo4j' (for LightRAG, "
    "NEO4J_DATABASE=neo4j), then run: ALTER DATABASE neo4j REMOVE OPTION fallback"
)


class IfTaken(Enum):
    """The behaviour of CREATE if the name already exists."""

    FAIL = "fail"
    SKIP = "skip"  # IF NOT EXISTS
    REPLACE = "replace"  # OR REPLACE


class _DatabaseChange(Struct, frozen=True, omit_defaults=True, tag=True):
    """The base class of the statements about databases, aliases and branches."""

    name: str


class CreateDatabase(_DatabaseChange, frozen=True):
    """A request to create a database."""

    if_taken: IfTaken = IfTaken.FAIL
    language: int = 5
    memory_bytes_max: int = 0
    capture: str = "OFF"
    guarded: bool = (
        # True if the statement was not sent to ``system``. It is then refused while
        # ``DatabaseDirectory.inherited`` is set.
        False
    )
    past_seconds: int = 0
    past_bytes_max: int = 0
    nested_properties: bool | None = None
    dialect: str | None = None
    group: int | None = None  # None for the group with the fewest databases
    reachable: tuple[int, ...] = ()  # the groups besides the first that have a leader
    full: tuple[int, ...] = ()  # the groups that refuse new data
    branches: tuple[str, ...] = ()  # as in ``DropDatabase``


class AlterDatabase(_DatabaseChange, frozen=True):
    """Sets the fields of a database's record that are not None. Also used for START and STOP."""

    online: bool | None = None
    read_only: bool | None = None
    language: int | None = None
    memory_bytes_max: int | None = None
    # Only for the default database: see ``DatabaseDirectory.inherited``.
    fallback: bool | None = None
    past_seconds: int | None = None
    past_bytes_max: int | None = None
    nested_properties: bool | UnsetType | None = UNSET  # here, None removes the option
    dialect: str | UnsetType | None = UNSET  # None removes this option, too


class ResetDatabase(_DatabaseChange, frozen=True):
    """A request to reset a database to one of its past states."""

    to: str  # the timestamp or bookmark to roll back to (``positions.py``)


class Revert(_DatabaseChange, frozen=True):
    """Undo the commits between two past states, and keep the later ones."""

    before: str  # a timestamp or a bookmark
    after: str
    branch: str = ""  # the branch that is written instead of the database, if any
    with_others: bool = False  # whether the commits may be those of several clients
    keep: str = ""  # "present" or "past", if that side is to win conflicts
    state: str = ""  # the state that the diff of the two must have, if any


class RevertConflicts(Revert, frozen=True):
    """List the conflicts that prevent a revert, and change nothing."""


class ErasePast(_DatabaseChange, frozen=True):
    """A request to erase past states that a database retains."""


class RenameDatabase(_DatabaseChange, frozen=True):
    """A request to rename a database."""

    new_name: str


class DropDatabase(_DatabaseChange, frozen=True):
    """A request to drop a database."""

    if_exists: bool = False
    with_aliases: bool = False
    branches: tuple[str, ...] = ()  # some of the database's branches, if another group holds it


class CreateAlias(_DatabaseChange, frozen=True):
    """A request to create another name for a database."""

    target: str
    if_taken: IfTaken = IfTaken.FAIL


class AlterAlias(_DatabaseChange, frozen=True):
    """A request to point an alias at another database."""

    target: str
    if_exists: bool = False


class DropAlias(_DatabaseChange, frozen=True):
    """A request to drop an alias."""

    if_exists: bool = False


class BranchChange(_DatabaseChange, frozen=True):
    """A statement about the branch ``name``. ``branches.py`` computes its effect."""

    parent: str = ""  # if the statement names one
    session: str = ""  # the database of the client's session
    keeps_writes: ClassVar[bool] = False


class CreateBranch(BranchChange, frozen=True):
    """A request to create a branch of a database."""

    if_taken: IfTaken = IfTaken.FAIL
    lifetime_ms: int = 0  # 0 for no limit
    as_of: str = ""  # the timestamp or bookmark of AS OF, if any


class ResetBranch(BranchChange, frozen=True):
    """A request to discard a branch's changes, and to fork it from its parent again."""


class DropBranch(BranchChange, frozen=True):
    """A request to drop a branch."""

    if_exists: bool = False


class MergeBranch(BranchChange, frozen=True):
    """A request to apply a branch's changes to its parent."""

    keep: str = ""  # "parent" or "branch", if that side is to win conflicts
    keeps_writes: ClassVar[bool] = True


class MergeReviewed(MergeBranch, frozen=True):
    """Merge a branch only if its diff has the state ``state`` (``graph/branches/review.py``).

    This is a kind of its own, because an earlier release would skip an unknown field, and merge.
    """

    state: str = ""


class UpdateBranch(BranchChange, frozen=True):
    """Begin a branch anew from its parent's present state, and apply its changes to it again."""

    keep: str = ""  # as for a merge
    keeps_writes: ClassVar[bool] = True


class UpdateReviewed(UpdateBranch, frozen=True):
    """Update a branch only if its conflicts have the state ``state`` (``rpc/conflict_rows.py``)."""

    state: str = ""


class BranchConflicts(BranchChange, frozen=True):
    """List the conflicts that prevent a merge, and change nothing."""


class BranchStatus(BranchChange, frozen=True):
    """Count the changes of a branch and of its parent, and change nothing."""


DatabaseChange = (
    CreateDatabase
    | AlterDatabase
    | RenameDatabase
    | DropDatabase
    | CreateAlias
    | AlterAlias
    | DropAlias
)
Change = (
    DatabaseChange
    | ResetDatabase
    | Revert
    | RevertConflicts
    | ErasePast
    | CreateBranch
    | ResetBranch
    | DropBranch
    | MergeBranch
    | MergeReviewed
    | UpdateBranch
    | UpdateReviewed
    | BranchConflicts
    | BranchStatus
)
_DECODER: Final = json.Decoder(Change)


class Circumstances(Struct, frozen=True):
    """The leader's inputs for executing a statement about databases, such as the time."""

    uuid: str  # for a new database
    now_ms: int  # since 1970
    databases_max: int
    user: str = ""  # the requesting user


def encode_change(change: Change) -> bytes:
    return json.encode(change)


def decode_change(data: bytes) -> Change:
    """Decode a statement about databases. Raises ``ValueError`` if it is damaged."""
    try:
        change: Change = _DECODER.decode(data)
    except MsgspecError as error:
        raise ValueError(f"a statement about databases is damaged: {error}") from error
    return change


def decide(
    change: DatabaseChange, directory: DatabaseDirectory, given: Circumstances
) -> DirectoryChange | None:
    """Compute the database records that a statement stores or drops; None for a no-op.

    Raises ``GraphError`` if the statement is refused.
    """
    decided = _decide(change, directory, given)
    if decided is None:
        return None
    # A database with branches cannot be dropped or replaced. If another group holds it, this
    # directory lacks its branches, and the request names them.
    remote_branches = change.branches if isinstance(change, CreateDatabase | DropDatabase) else []
    for record in filter(None, map(directory.numbered, decided.dropped)):
        local_branches = [branch.name for branch in directory.branches_of(record)]
        if branches := local_branches or remote_branches:
            raise refused(
                f"The database '{record.name}' has the branches {', '.join(branches[:10])}. Drop "
                "them first, with DROP BRANCH"
            )
    return with_renamed_branches(decided, directory)


def with_renamed_branches(
    decided: DirectoryChange, directory: DatabaseDirectory
) -> DirectoryChange:
    """Extend a change of databases so that branches follow their parents' new names and aliases."""
    renamed = [
        structs.replace(
            branch,
            name=f"{parent.name}{SEPARATOR}{branch.name.partition(SEPARATOR)[2]}",
            parent_names=parent.names,
        )
        for parent in decided.stored
        for branch in directory.branches_of(parent)
        if branch.parent_names != parent.names
    ]
    return structs.replace(decided, stored=(*decided.stored, *renamed))


def _decide(
    change: DatabaseChange, directory: DatabaseDirectory, given: Circumstances
) -> DirectoryChange | None:
    name = change.name.lower()
    if name == SYSTEM_DATABASE:
        if isinstance(change, CreateDatabase) and change.if_taken is IfTaken.SKIP:
            return None
        raise refused("The database 'system' cannot be changed", codes.UNSUPPORTED_COMMAND)
    found = directory.named(name)
    if found is not None and found.is_branch and not isinstance(change, AlterDatabase):
        raise refused(f"'{found.name}' is a branch. Use RESET BRANCH or DROP BRANCH")
    if isinstance(change, CreateDatabase):
        return _create(name, change, found, directory, given)
    if isinstance(change, (CreateAlias, AlterAlias, DropAlias)):
        return _change_alias(name, change, found, directory, given)
    if found is None:
        if isinstance(change, DropDatabase) and change.if_exists:
            return None
        raise not_found(change.name)
    if isinstance(change, AlterDatabase):
        return _alter(change, found, directory)
    # Only RENAME and DROP remain.
    _check_removable(name, found)
    if isinstance(change, RenameDatabase):
        new_name = _checked_name(change.new_name.lower())
        if (taken := directory.named(new_name)) is not None:
            raise _exists(new_name, taken)
        return DirectoryChange((structs.replace(found, name=new_name),))
    if found.aliases and not change.with_aliases:
        raise refused(
            f"The database '{name}' has the aliases {', '.join(found.aliases[:10])}. Drop them "
            "first, or add CASCADE ALIASES"
        )
    return DirectoryChange(dropped=(found.number,))


def _create(
    name: str,
    change: CreateDatabase,
    found: DatabaseRecord | None,
    directory: DatabaseDirectory,
    given: Circumstances,
) -> DirectoryChange | None:
    if found is None:
        if change.guarded and directory.inherited:
            raise refused(_INHERITED.format(name=name[:100]), codes.UNSUPPORTED_COMMAND)
        _checked_name(name)
        check_room(directory, given)
    elif change.if_taken is IfTaken.SKIP:
        return None
    elif change.if_taken is IfTaken.FAIL or name not in (found.name, DEFAULT_ALIAS):
        raise _exists(name, found)
    # A replacement keeps the name and aliases, but gets a new number and UUID.
    record = DatabaseRecord(
        new_number(directory),
        name if found is None else found.name,
        given.uuid,
        given.now_ms,
        () if found is None else found.aliases,
        language=change.language,
        memory_bytes_max=change.memory_bytes_max,
        capture=change.capture,
        past_seconds=change.past_seconds,
        past_bytes_max=change.past_bytes_max,
        nested_properties=change.nested_properties,
        dialect=change.dialect,
        group=_group_for(change, found, directory),
    )
    return DirectoryChange((record,), () if found is None else (found.number,))


def _group_for(
    change: CreateDatabase, replaced: DatabaseRecord | None, directory: DatabaseDirectory
) -> int:
    """The group of a new database: the named one, or that with the fewest databases."""
    catalog = directory.catalog
    if replaced is not None:
        if change.group not in (None, replaced.group):
            raise refused(
                f"A database can only be replaced in its current group, which is {replaced.group}"
            )
        return replaced.group
    if change.group is not None:
        if (group := catalog.group(change.group)) is None:
            raise no_group(change.group)
        if group.draining:
            raise refused(f"Group {group.number} is being emptied, and takes no new databases")
        if group.number in change.full:
            raise refused(
                f"Group {group.number} is full, and takes no new databases. Free some space there, "
                "or leave the option group out",
                codes.DATABASE_UNAVAILABLE,
            )
        return group.number
    if not catalog.additional_groups:
        return FIRST_GROUP
    counts = Counter(record.group for record in directory if not record.is_branch)
    with_room = {FIRST_GROUP, *change.reachable}.difference(change.full) or {FIRST_GROUP}
    usable = [one for one in catalog.groups if one.number in with_room] or catalog.groups[:1]
    return min(usable, key=lambda one: (one.draining, counts[one.number])).number


def no_group(number: int) -> GraphError:
    """The error for an unknown group number."""
    return refused(f"There is no group {number}. SHOW GROUPS lists the groups")


def new_number(directory: DatabaseDirectory) -> int:
    """The number for a new database or branch. Raises ``GraphError`` if none is left."""
    if directory.catalog.version and directory.next_number not in numbers_of(directory.group):
        raise refused(
            f"Group {directory.group} has run out of ids for databases and branches. Move the "
            "database to another group",
            codes.DATABASE_LIMIT_REACHED,
        )
    return directory.next_number


def check_room(directory: DatabaseDirectory, given: Circumstances) -> None:
    """Raise ``GraphError`` if the cluster may not have another database or branch."""
    if len(directory) >= given.databases_max:
        raise refused(
            f"This cluster has {len(directory)} databases, which is its limit. Drop one, or "
            "start the servers with a higher --max_databases",
            codes.DATABASE_LIMIT_REACHED,
        )


def _alter(
    change: AlterDatabase, found: DatabaseRecord, directory: DatabaseDirectory
) -> DirectoryChange | None:
    if change.fallback is not None and found.name != DEFAULT_DATABASE:
        raise refused(f"Only the database '{DEFAULT_DATABASE}' has the option fallback")
    values = {field: value for field in _ALTERED if (value := getattr(change, field)) is not None}
    for field in ("nested_properties", "dialect"):
        if (value := getattr(change, field)) is not UNSET:
            values[field] = value
    if change.online:
        values["lost_group"] = 0
    altered = structs.replace(found, **values)
    if altered == found and change.fallback in (None, directory.inherited):
        return None
    return DirectoryChange((altered,), inherited=change.fallback)


def _check_removable(name: str, found: DatabaseRecord) -> None:
    """Raise ``GraphError`` unless the database may be dropped or renamed under this name."""
    if found.name == DEFAULT_DATABASE:
        raise refused(
            "The default database cannot be dropped or renamed. CREATE OR REPLACE DATABASE "
            f"{DEFAULT_DATABASE} empties it"
        )
    if name != found.name:
        raise refused(f"'{name}' is an alias of '{found.name}'. Name the database itself")


def _change_alias(
    name: str,
    change: CreateAlias | AlterAlias | DropAlias,
    holder: DatabaseRecord | None,
    directory: DatabaseDirectory,
    given: Circumstances,
) -> DirectoryChange | None:
    """Decide CREATE, ALTER or DROP ALIAS. ``holder`` is the database that has ``name`` now."""
    is_alias = holder is not None and holder.name != name
    if not isinstance(change, CreateAlias):
        if not is_alias:
            if change.if_exists:
                return None
            raise refused(f"There is no alias '{name[:100]}'", codes.DATABASE_NOT_FOUND)
    elif holder is None:
        _check_new_alias(name, directory, given)
    elif change.if_taken is IfTaken.SKIP:
        return None
    elif change.if_taken is IfTaken.FAIL or not is_alias:
        raise _exists(name, holder)
    if name == DEFAULT_ALIAS:
        raise refused(f"The alias '{name}' always stands for the default database")
    # Take the alias from its present database, and give it to the target unless it is dropped.
    stored = []
    if holder is not None:
        others = tuple(alias for alias in holder.aliases if alias != name)
        stored.append(structs.replace(holder, aliases=others))
    if not isinstance(change, DropAlias):
        target = _target(change.target.lower(), directory)
        if target == holder:
            return None
        stored.append(structs.replace(target, aliases=tuple(sorted((*target.aliases, name)))))
    return DirectoryChange(tuple(stored))


def _target(name: str, directory: DatabaseDirectory) -> DatabaseRecord:
    """Look up the database at which an alias is to point. Raises ``GraphError`` if none may."""
    if name == SYSTEM_DATABASE:
        raise refused("The database 'system' cannot have an alias", codes.UNSUPPORTED_COMMAND)
    target = directory.named(name)
    if target is None:
        raise not_found(name)
    if target.is_branch:
        raise refused(f"'{target.name}' is a branch, and a branch cannot have an alias")
    if name not in (target.name, DEFAULT_ALIAS):
        raise refused(f"'{name}' is an alias itself. Name its database, '{target.name}'")
    return target


def _checked_name(name: str) -> str:
    if not _NAME.fullmatch(name) or name.startswith(SYSTEM_DATABASE):
        raise refused(
            f"'{name[:100]}' cannot be the name of a database. A name has 3 to 63 ASCII letters, "
            "digits, dots, dashes or underscores. It begins with a letter or digit, but not with "
            "'system', and does not end with a dot or dash"
        )
    return name


def _check_new_alias(name: str, directory: DatabaseDirectory, given: Circumstances) -> None:
    usable = name.isprintable() and name == name.strip() and not set(name) & set("@`")
    if not (usable and 1 <= len(name) <= _ALIAS_CHARS_MAX):
        raise refused(
            f"{name[:100]!r} cannot be an alias. An alias has 1 to {_ALIAS_CHARS_MAX} printable "
            "characters other than @ and `, and no space at either end"
        )
    if directory.name_count >= _NAMES_PER_DATABASE_MAX * given.databases_max:
        raise refused(
            f"This cluster has {directory.name_count} names and aliases of databases, which is its "
            "limit. Drop an alias, or start the servers with a higher --max_databases",
            codes.DATABASE_LIMIT_REACHED,
        )


def _exists(name: str, found: DatabaseRecord) -> GraphError:
    if name == found.name:
        return refused(f"The database '{name}' already exists", codes.EXISTING_DATABASE)
    return refused(f"The alias '{name}' already exists, for '{found.name}'", codes.EXISTING_ALIAS)


def refused(what: str, code: str = codes.STATEMENT_ARGUMENT_ERROR) -> GraphError:
    """The error for a refused statement, which has changed nothing. ``what`` is the reason."""
    return GraphError(f"{what}. Nothing was changed.", code=code)
