"""Computes the copies of the state that all Raft groups share: users, databases and functions.

The first group owns this *shared state*, and each additional group keeps a copy in its own log. The
functions here are pure, and a gateway carries the data between the groups
(``gateway/cluster/publishing.py``):

* ``versioned_catalog`` gives each change in the first group a version.
* ``difference`` computes the delta that another group lacks.
* ``adapted_delta`` adapts that delta to the receiving group's state. That group's leader logs the
  result.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from msgspec import MsgspecError, Struct, msgpack, structs

from rayft.actors.database.auth.roles import RoleChange, RolePrivilege, UserRole
from rayft.actors.database.auth.users import User, UserChange, Users
from rayft.actors.database.databases.catalog import Catalog
from rayft.actors.database.databases.changes import refused, with_renamed_branches
from rayft.actors.database.databases.directory import (
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
)
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError


class SharedState(NamedTuple):
    """Users, databases and functions as of one index of a group's log."""

    users: Users
    directory: DatabaseDirectory
    functions: Mapping[str, bytes]


class SharedStateDelta(Struct, frozen=True):
    """The delta from one version of the shared state to the version of ``catalog``."""

    group: int  # the receiving group
    since: int  # the version to which the delta applies; 0 if it holds the whole state
    catalog: Catalog
    next_number: int  # the next database number in the first group's directory
    databases: DirectoryChange
    users: bytes  # a ``UserChange``; empty for none
    functions: dict[str, bytes]  # keyed by name; empty bytes remove the function

    def users_after(self, users: Users) -> Users:
        """Return the users with this delta applied."""
        return users.changed(UserChange.decode(self.users), 0) if self.users else users

    def functions_after(self, functions: Mapping[str, bytes]) -> Mapping[str, bytes]:
        """Return the registered functions with this delta applied."""
        return {name: code for name, code in {**functions, **self.functions}.items() if code}

    def encode(self) -> bytes:
        return msgpack.encode(self)

    @staticmethod
    def decode(data: bytes) -> SharedStateDelta:
        """Decode a delta. Raises ``ValueError`` if it is damaged."""
        try:
            return msgpack.decode(data, type=SharedStateDelta)
        except MsgspecError as error:
            raise ValueError(f"a copy of the shared state is damaged: {error}") from error


_NOTHING = SharedState(Users(), DatabaseDirectory(()), {})


# --- In the first group ---------------------------------------------------------------------------


def versioned_catalog(
    before: SharedState, after: SharedState, index: int, cluster_id: str
) -> Catalog | None:
    """Return the catalog with ``index`` as its version, if that entry changed shared state.

    Otherwise return None. Each server computes this itself when it applies the entry, so changing
    this logic requires a new format version.

    Each group that must apply the change before it is acknowledged gets ``index`` as its ``needed``
    version: the holders of changed databases, or all groups if a right or a function is taken away
    or a function is replaced.
    """
    catalog, records = after.directory.catalog, _records(before.directory, after.directory)
    users = _users(before.users, after.users)
    functions = _functions(before, after)
    # After a recovery, the cluster has a new id. Remember which database numbers it knew then.
    if cluster_id and (former := before.directory.catalog.cluster_id) not in ("", cluster_id):
        recovered = catalog.recovered | {former: before.directory.next_number}
        catalog = structs.replace(catalog, recovered=recovered)
    # Only the groups that hold the changed databases must apply this entry. It may also change
    # users' home databases, but that concerns no other groups.
    if records.stored or records.dropped:
        numbers = (*records.dropped, *(record.number for record in records.stored))
        earlier = filter(None, map(before.directory.numbered, numbers))
        needing = {record.group for record in (*earlier, *records.stored)}
        needing |= catalog.groups_moving(numbers)
    elif _revokes(users, before.users, after.users) or functions.keys() & before.functions.keys():
        needing = {group.number for group in catalog.groups}
    elif users != UserChange() or functions or catalog != before.directory.catalog:
        needing = set()
    else:
        return None
    groups = (
        structs.replace(g, needed=index) if g.number in needing else g for g in catalog.groups
    )
    return structs.replace(catalog, groups=tuple(groups), version=index, cluster_id=cluster_id)


def _revokes(change: UserChange, before: Users, after: Users) -> bool:
    """Whether a change may take a permission away from any user."""

    def is_narrower(new: Iterable[RolePrivilege], old: Iterable[RolePrivilege]) -> bool:
        now, then = set(new), set(old)
        if now != then and (before.has_label_rules or after.has_label_rules):
            return True
        return any(one.denied for one in now - then) or any(not one.denied for one in then - now)

    def of_role(name: str) -> bool:
        old = before.roles.get(name, UserRole())
        return name not in after.roles or is_narrower(after.roles[name].privileges, old.privileges)

    def of_user(new: User) -> bool:
        if (old := before.named(new.name)) is None:
            return False
        return (
            replace(new, roles=old.roles, privileges=old.privileges) != old
            or not {*old.roles} <= {*new.roles}
            or any(map(after.may_restrict, {*new.roles} - {*old.roles}))
            or is_narrower(new.privileges, old.privileges)
        )

    roles = (*change.dropped_roles, *(role.name for role in change.roles))
    return bool(change.dropped) or any(map(of_role, roles)) or any(map(of_user, change.users))


def difference(known: SharedState | None, state: SharedState, group: int) -> SharedStateDelta:
    """The delta from ``known`` to ``state`` for a group; the whole state if ``known`` is None."""
    known = known or _NOTHING
    directory = state.directory
    users = _users(known.users, state.users)
    return SharedStateDelta(
        group,
        known.directory.catalog.version,
        directory.catalog,
        directory.next_number,
        _records(known.directory, directory),
        b"" if users == UserChange() else users.encode(),
        _functions(known, state),
    )


def _users(before: Users, after: Users) -> UserChange:
    """Return the change that turns the users and roles ``before`` into ``after``."""
    if before is after:
        return UserChange()

    def contents(role: UserRole | None) -> object:
        return role and (role.encoded, role.former_names)

    names = sorted({*before.roles, *after.roles})
    altered = [n for n in names if contents(before.roles.get(n)) != contents(after.roles.get(n))]
    roles = ((name, after.roles[name]) for name in altered if name in after.roles)
    return UserChange(
        tuple(one for one in after if (old := before.named(one.name)) is not one and old != one),
        tuple(user.name for user in before if after.named(user.name) is None),
        tuple(RoleChange(n, tuple(role.privileges), (), role.former_names) for n, role in roles),
        # An altered role is dropped, and then stored whole.
        tuple(altered),
        tuple(sorted(after.retired - before.retired)),
    )


def _functions(before: SharedState, after: SharedState) -> dict[str, bytes]:
    """Return the functions that differ, with empty bytes for each removed one."""
    wanted = {**dict.fromkeys(before.functions, b""), **after.functions}
    return {name: code for name, code in wanted.items() if before.functions.get(name) != code}


def _records(before: DatabaseDirectory, after: DatabaseDirectory) -> DirectoryChange:
    """The databases that differ, ignoring branches and the fields private to their group."""

    def shared(record: DatabaseRecord | None) -> DatabaseRecord | None:
        return record and structs.replace(
            record, uuid="", capture="", ttl_runs=None, closed_schema=False
        )

    def unshared_pages(one: DatabaseDirectory, other: DatabaseDirectory) -> list[Any]:
        """The databases in the pages of ``one`` that ``other`` does not share. They may differ."""
        common = set(map(id, other.pages()[1:]))
        pages = (page for page in one.pages()[1:] if id(page) not in common)
        return [record for page in pages for record in page.values() if not record.is_branch]

    if before is after:
        return DirectoryChange()
    new, old = unshared_pages(after, before), unshared_pages(before, after)
    return DirectoryChange(
        tuple(record for record in new if shared(before.numbered(record.number)) != shared(record)),
        tuple(record.number for record in old if after.numbered(record.number) is None),
    )


# --- In the other groups --------------------------------------------------------------------------


def adapted_delta(copy: SharedStateDelta, own: SharedState) -> SharedStateDelta | None:
    """Adapt the first group's delta ``copy`` to the receiving group's state ``own``.

    Returns None if the delta is not newer than ``own``, or is based on a different version. Raises
    ``GraphError`` if it comes from another history than the group's earlier copies.
    """
    directory = own.directory
    version = own.directory.catalog.version
    was = directory.catalog.group(copy.group)
    now = copy.catalog.group(copy.group)
    if now is None or copy.catalog.version <= version or copy.since not in (0, version):
        return None
    # The group had started, but now has no state. Applying the copy would recreate its databases
    # empty.
    if now.started and not version:
        raise refused(
            f"Group {copy.group} has lost its directories. Put its servers' data directories "
            "back, or abandon the group and restore its databases from backups: rayft restore "
            f"BACKUPS --lost_group {copy.group}",
            codes.DATABASE_UNAVAILABLE,
        )
    if version and (was is None or was.uuid != now.uuid):
        raise diverged(copy.group)
    # ``copy`` holds the whole state. Reduce it to what this group lacks.
    if not copy.since:
        listed = DatabaseDirectory(copy.databases.stored, copy.next_number, catalog=copy.catalog)
        whole = SharedState(copy.users_after(_NOTHING.users), listed, copy.functions)
        copy = difference(own, whole, copy.group)
    gone = list(filter(None, map(directory.numbered, copy.databases.dropped)))
    # The first group never knew the database numbers from ``known`` on, so it cannot have dropped
    # such a database. It has lost it.
    known = copy.catalog.recovered.get(directory.catalog.cluster_id, copy.next_number)
    if any(record.number >= known and directory.holds(record) for record in gone):
        raise diverged(copy.group)
    branches = [branch for record in gone for branch in directory.branches_of(record)]
    change = DirectoryChange(
        tuple(_placed(record, directory, copy.group) for record in copy.databases.stored),
        tuple(record.number for record in (*branches, *gone)),
    )
    return structs.replace(copy, databases=with_renamed_branches(change, directory))


def _placed(record: DatabaseRecord, directory: DatabaseDirectory, group: int) -> DatabaseRecord:
    """Reconcile a record from the first group with the placement that ``group`` knows."""
    own = directory.numbered(record.number)
    if own is None:
        return record
    if own.created_ms != record.created_ms and group in (own.group, record.group):
        raise diverged(group)
    if record.lost_group and own.group != group and own.move_count < record.move_count:
        return record  # the database's group was lost, and it starts empty in another group
    if (own.group == group) != (record.group == group) and own.move_count < record.move_count:
        # A move ends only after both groups have logged it, so this group must have lost entries.
        raise refused(
            f"Group {group} has lost the move of the database '{record.name}' to group "
            f"{record.group} from its log, so the groups disagree about where the database is. "
            "Drop that database, and restore a backup of it",
            codes.DATABASE_UNAVAILABLE,
        )
    # Only a move changes whether this group holds a database, and the later placement wins.
    if group in (own.group, record.group) or own.move_count > record.move_count:
        return structs.replace(record, group=own.group, move_count=own.move_count)
    return record


def diverged(group: int) -> GraphError:
    """The error for a group that knows more than the first one, which has lost part of its log."""
    return refused(
        f"Group {group} has users or databases that the first group has lost, or its directories "
        "belong to another cluster. Back up its databases, and restore them into a new cluster",
        codes.DATABASE_UNAVAILABLE,
    )
