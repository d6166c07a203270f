"""Merges a backup's users, roles and denials (``saved_access.py``) into this cluster's.

The leader computes the merge, which only adds. Before a graph arrives, its database gets the
denials that held for it in the backup, and those that the backed-up database has in this cluster
now. They go to the roles and users that exist here. Roles, grants and users are restored only on
request, after all graphs.

A user's login number is the index of the log entry that sets a password, so one change creates one
user at most.

In this module, ``saved`` is the backup's users and roles, and ``present`` is this cluster's. A
``record`` is a database as the backup describes it, and its ``target`` is the database here into
which it is restored. A *namesake* is a user of the other cluster with the same name, who may be
another person.

For example, the backup denies the role ``intern`` reading ``hr``, and ``hr`` is restored as
``hr2``. The role ``intern`` of this cluster then gets that denial on ``hr2``. The entry point is
``decide_access``, which returns the change for the log and a report for the client.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from msgspec import Struct, structs

from rayft.actors.database.auth.mirrored_access import losing, mirroring
from rayft.actors.database.auth.permissions import Allowed, Permissions
from rayft.actors.database.auth.role_changes import ROLES_MAX
from rayft.actors.database.auth.roles import (
    BUILT_IN,
    EVERY_DATABASE,
    FIRST_ROLES,
    HOME_DATABASE,
    PUBLIC,
    RoleChange,
    RolePrivilege,
    UserRole,
)
from rayft.actors.database.auth.saved_access import (
    decode_access,
    denials_of,
    denials_on_names,
    placed,
    renumbered,
)
from rayft.actors.database.auth.user_changes import ROLES_BYTES_MAX
from rayft.actors.database.auth.users import (
    USERS_MAX,
    User,
    UserChange,
    Users,
    is_stored_name,
    name_problem,
)
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.databases.directory import (
    DEFAULT_DATABASE,
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
    not_found,
)
from rayft.graph.cypher.syntax.privileges import PrivilegeAction

_Pair = tuple[DatabaseRecord, DatabaseRecord]  # (the backup's database, its target in this cluster)
# The limit on ``User.succeeds``. A user inherits the identity of one user from each cluster whose
# data was restored here.
_SUCCEEDED_MAX = 16


class AccessRequest(Struct, frozen=True):
    """The parameter of RESTORE DATABASE ACCESS."""

    cluster_id: str  # the cluster that made the backup
    saved: str  # from ``encode_access``; empty for a backup without a manifest
    # The backup's databases, with their names in this cluster. A database without a name may have
    # been restored earlier.
    databases: tuple[tuple[DatabaseRecord, str], ...]
    with_users: bool = False
    # The current UUIDs of the databases in other groups, by name. The first group is not told when
    # a restore changes them.
    uuids: dict[str, str] = {}
    # Only report. It is sent to a leader that has answered with ``is_same_cluster``.
    is_dry_run: bool = False
    # A standby's users and roles are to equal the saved ones (``mirrored_access.py``). If one of
    # them would lose anything, that needs ``replaces``.
    mirrors: bool = False
    replaces: bool = False
    take_over_ms: int = 0  # the time of the standby's take-over, if the client knows of one
    # Of a dry run: the databases that are about to be restored, with their names here. They need
    # not exist yet. ``lists_members`` says that ``saved`` has all users, with their roles.
    planned: tuple[tuple[DatabaseRecord, str], ...] = ()
    lists_members: bool = False


class AccessReport(Struct):
    """The result of RESTORE DATABASE ACCESS: names of roles and users."""

    denied: list[str] = []  # the names that have received denials
    absent: list[str] = []  # the names that had denials, but do not exist here
    # Who can read the restored data. It is set only if denials may have been lost, and the client
    # is allowed to know.
    readers: list[str] | None = None
    kept: list[str] = []  # users who exist here, and keep their passwords
    withheld: dict[str, list[str]] = {}  # the roles from the backup that those users do not get
    refused: list[str] = []  # the backup's users whose names now belong to different users
    waiting: list[str] = []  # users who are yet to be created, each by a request of its own
    is_same_cluster: bool = False  # this cluster made the backup, so a missing user was dropped
    gaining: list[str] = []  # of a dry run: the users and roles that would get any access
    losing: list[str] = []  # of a standby: the users and roles that lose anything
    passwords_due: int = 0  # of a standby: each repetition of the request sets one of them
    exposed: list[str] = []  # of ``planned``: the users who could read what was denied to them


def decide_access(
    request: AccessRequest,
    users: Users,
    directory: DatabaseDirectory,
    cluster_id: str,
    *,
    names_successors: bool = False,
    asker: User | None = None,
) -> tuple[UserChange | None, AccessReport]:
    """Compute the change of users (or None) and the report for RESTORE DATABASE ACCESS.

    With ``names_successors``, the triggers of the backup's renamed users pass to the users of the
    same name in this cluster. Raises ``GraphError``.
    """
    try:
        saved = decode_access(request.saved) if request.saved else Users()
    except ValueError as error:
        raise refused(f"The backup's users and roles cannot be read: {error}") from None
    # Bring the UUIDs of other groups' databases up to date, for this decision only.
    with_uuid = ((directory.named(name), uuid) for name, uuid in request.uuids.items())
    in_other_groups = (
        structs.replace(r, uuid=uuid) for r, uuid in with_uuid if r and not directory.holds(r)
    )
    directory = directory.changed(DirectoryChange(tuple(in_other_groups)))
    # Pair each of the backup's databases with its target: by the requested name, or else by its own
    # name if the UUID shows that it was restored earlier.
    pairs = []
    for record, name in request.databases:
        target = directory.named(name or record.name)
        if target is not None and not target.is_branch and (name or target.uuid == record.uuid):
            pairs.append((record, target))
        elif name:
            raise not_found(name)
    numbers = {record.number: target.number for record, target in pairs}
    if request.mirrors:
        return _mirrored(request, saved, users, numbers, asker)
    merge = _AccessMerge(users, is_same_cluster=request.cluster_id == cluster_id)
    if request.with_users:
        merge.add_users(saved, numbers)
        # A copy under other names may not be covered by the restored denials ON HOME, or by those
        # on the backup's names, so it gets denials of its own.
        for record, target in (*pairs, *_copies(request, pairs, directory)):
            if record.names != target.names:
                merge.add_denials(saved, record, target)
    else:
        for record, target in pairs:
            merge.add_denials(saved, record, target)
            # The target also gets the denials that the backed-up database has here now.
            for original in merge.originals(record, target, directory):
                merge.add_denials(users, original, target)
    if names_successors and request.cluster_id != cluster_id:
        merge.add_successors(saved)
    change = merge.change()
    if request.is_dry_run:
        merge.report.gaining = sorted({*_gaining(change, users), *merge.report.waiting})
    if request.planned and request.cluster_id != cluster_id:
        after = users.changed(change, 0)
        merge.report.exposed = sorted(set(_exposed(request, saved, users, after, directory)))
    if request.is_dry_run or change == UserChange():
        return None, merge.report
    _check(users, users.changed(change, 0))
    return change, merge.report


def _mirrored(
    request: AccessRequest,
    saved: Users,
    users: Users,
    numbers: Mapping[int, int],
    asker: User | None,
) -> tuple[UserChange | None, AccessReport]:
    """Decide a standby's request, which makes ``users`` equal to ``saved`` and may also remove."""
    change, waiting = mirroring(saved, users, numbers, asker)
    after = users.changed(change, 0)
    if asker and not after.is_administrator(after.named(asker.name) or asker):
        raise refused(f"With the source's roles, {asker.name} would be no administrator here")
    _check(users, after)
    report = AccessReport(
        waiting=[name for name in waiting if after.named(name) is None],
        losing=sorted(set(losing(change, users))),
        passwords_due=sum(after.named(name) is not None for name in waiting),
    )
    is_held_back = request.is_dry_run or (report.losing and not request.replaces)
    return (None if is_held_back or change == UserChange() else change), report


def _gaining(change: UserChange, users: Users) -> Iterator[str]:
    """Yield the users that a change creates, and the users and roles that it grants anything."""
    for role in change.roles:
        if not all(one.denied for one in role.added):
            yield role.name
    for user in change.users:
        before = users.named(user.name)
        added = set(user.privileges).difference(before.privileges if before else ())
        if before is None or not all(one.denied for one in added):
            yield user.name


def _exposed(
    request: AccessRequest, saved: Users, before: Users, after: Users, directory: DatabaseDirectory
) -> Iterator[str]:
    """Yield this cluster's users who could read a planned database without its saved denials.

    If the backup does not list the members of a role that is missing here, anybody may be one.
    """
    readers = [user for user in before if not before.is_administrator(user)]
    homes = {DEFAULT_DATABASE, *(user.home for user in saved)}
    holders: dict[int, set[str]] = {}  # the roles that have denials, by database number
    for name, role in saved.roles.items():
        if name != PUBLIC:
            for place in role.by_database:
                if denials_of(role, [place]):
                    holders.setdefault(place, set()).add(name)
    for record, name in request.planned:
        target = directory.named(name) or DatabaseRecord(directory.next_number, name)
        # Denials ON HOME count if the database was somebody's home in the backup.
        places = [record.number, EVERY_DATABASE, *[HOME_DATABASE] * bool(homes & {*record.names})]
        denying_roles = set().union(*(holders.get(place, ()) for place in places))
        absent_roles = {role for role in denying_roles if not after.knows_role(role)}
        if denying_roles:
            for user in readers:
                # The denying roles that this user may have had in the backup, and lacks here.
                lost_roles = absent_roles
                if request.lists_members:
                    saved_roles = namesake.roles if (namesake := saved.named(user.name)) else ()
                    roles = (after.named(user.name) or user).roles
                    present_roles = {
                        n for role in roles for n in (role, *after.roles[role].former_names)
                    }
                    lost_roles = denying_roles.intersection(saved_roles) - present_roles
                is_home = (user.home or DEFAULT_DATABASE) in target.names
                if lost_roles and _reads(
                    before.permissions(user).in_database(target.number, is_home)
                ):
                    yield user.name


def _copies(
    request: AccessRequest, pairs: Sequence[_Pair], directory: DatabaseDirectory
) -> Iterator[_Pair]:
    """Yield (backup record, database) for copies of the backup's graphs that are not in ``pairs``.

    A copy is recognized by its UUID. It may have been restored earlier, before the roles were.
    """
    by_uuid: dict[str, list[DatabaseRecord]] = {}
    for record, _ in request.databases:
        by_uuid.setdefault(record.uuid, []).append(record)
    targets = {target.number for _, target in pairs}
    for one in directory:
        if one.number not in targets and not one.is_branch:
            yield from ((record, one) for record in by_uuid.get(one.uuid, ()))


class _AccessMerge:
    """Collects what a backup adds to the users and roles of a cluster."""

    def __init__(self, present: Users, *, is_same_cluster: bool) -> None:
        self.report = AccessReport(is_same_cluster=is_same_cluster)
        self._present = present
        self._is_same_cluster = is_same_cluster
        self._by_identity = {user.identity: user for user in present}
        # For each former name of a role, the present names of the roles that had it.
        self._renamed: dict[str, list[str]] = {}
        for name, role in present.roles.items():
            for former in role.former_names:
                self._renamed.setdefault(former, []).append(name)
        # The result so far: the changes of roles, and the new states of users, by name.
        self._roles: dict[str, RoleChange] = {}
        self._users: dict[str, User] = {}
        self._retired: tuple[str, ...] = ()

    def change(self) -> UserChange:
        """Return all that has been collected as one change for the log."""
        users = tuple(one for one in self._users.values() if one != self._present.named(one.name))
        return UserChange(users, roles=tuple(self._roles.values()), retired=self._retired)

    # ----------------------------------------------------------------- denials

    def originals(
        self, record: DatabaseRecord, target: DatabaseRecord, directory: DatabaseDirectory
    ) -> list[DatabaseRecord]:
        """The other databases here that a backup's graph may be from, or that have its names."""
        # The database may have been dropped, but privileges on its number remain.
        numbered = directory.numbered(record.number) or record
        if self._is_same_cluster and numbered.created_ms == record.created_ms:
            # The database is known by its number. Add those that have one of its names now.
            heirs = filter(None, map(directory.named, {*record.names, *numbered.names}))
            candidates = [*dict.fromkeys([numbered, *sorted(heirs, key=lambda one: one.number)])]
        elif (target.uuid, target.name) == (record.uuid, record.name):
            candidates = []
        else:
            # The database is known only by its UUID. Prefer the copy that has its name, too.
            copies = [one for one in directory if one.uuid == record.uuid and not one.is_branch]
            candidates = [one for one in copies if one.name == record.name] or copies
        return [one for one in candidates if one.number != target.number]

    def add_denials(self, source: Users, record: DatabaseRecord, target: DatabaseRecord) -> None:
        """Copy the denials that ``source`` has on the database ``record`` to ``target``."""
        # For users with one of these home databases, denials ON HOME would not apply to the target.
        lost_names = set(record.names) - set(target.names)
        roles_leaving_home = {
            role for one in source if one.home in lost_names for role in (PUBLIC, *one.roles)
        }
        for name, role in source.roles.items():
            places = [record.number, EVERY_DATABASE]
            if name in roles_leaving_home or DEFAULT_DATABASE in lost_names:
                places.append(HOME_DATABASE)
            if denials := [*denials_of(role, places), *denials_on_names(role, record.names)]:
                holders = [name] if source is self._present else self._roles_called(name)
                self.report.absent += [] if holders else [name]
                for holder in holders:
                    holder_privileges = self._present.roles.get(holder, UserRole()).privileges
                    if self._give(holder, _moved(denials, holder_privileges, target)):
                        self.report.denied.append(holder)
        # Then do the same for the denials that users hold directly.
        for user in (one for one in source if one.privileges):
            role = UserRole(user.privileges)
            denials = denials_of(role, (record.number, EVERY_DATABASE))
            if denials := [*denials, *denials_on_names(role, record.names)]:
                if (local_user := self._user_for(user)) is None:
                    self.report.absent.append(user.name)
                elif self._extend(local_user, (), _moved(denials, local_user.privileges, target)):
                    self.report.denied.append(local_user.name)

    def _roles_called(self, name: str) -> list[str]:
        """The roles of this cluster that are called ``name``, or were before a rename."""
        exists = name in self._present.roles or name in self._roles
        return [name] * exists + self._renamed.get(name, [])

    def _user_for(self, saved: User) -> User | None:
        """Find a backup's user by identity, or also by name if it is from another cluster."""
        namesake = None if self._is_same_cluster else self._present.named(saved.name)
        local_user = self._by_identity.get(saved.identity) or namesake
        return local_user and self._users.get(local_user.name, local_user)

    def _give(self, name: str, privileges: Iterable[RolePrivilege]) -> bool:
        """Add privileges to a role, and return whether it lacked any."""
        change = self._roles.get(name, RoleChange(name))
        held = self._present.roles.get(name, UserRole())
        lacking = (one for one in privileges if one not in held.privileges)
        added = tuple(dict.fromkeys((*change.added, *lacking)))
        if name in BUILT_IN or added == change.added:
            return False
        self._roles[name] = structs.replace(change, added=added)
        return True

    def _extend(
        self, user: User, roles: Iterable[str], privileges: Iterable[RolePrivilege]
    ) -> bool:
        """Add roles and privileges to a user, and return whether the user lacked any."""
        self._users[user.name] = replace(
            user,
            roles=tuple(sorted({*user.roles, *roles})),
            privileges=tuple(dict.fromkeys((*user.privileges, *privileges))),
        )
        return self._users[user.name] != user

    # ----------------------------------------------------------------- users and roles

    def add_users(self, saved: Users, numbers: Mapping[int, int]) -> None:
        """Merge the backup's roles and users, but create at most one new user.

        Other missing users are listed in ``report.waiting``, for later requests.
        """
        self._add_roles(saved, numbers)
        self._retired = tuple(sorted(set(saved.retired) - set(self._present.retired)))
        has_created = False
        for user in saved:
            roles = [name for role in user.roles for name in self._roles_called(role)[:1]]
            privileges = list(renumbered(user.privileges, numbers))
            # Four cases: the user exists here; its name is taken by another user; it must wait for
            # a later request; or it is created now.
            local_user = self._user_for(user)
            if local_user is not None:
                self.report.kept.append(local_user.name)
                if not (self._is_same_cluster or (user.id and local_user.id == user.id)):
                    self._restrict_namesake(local_user, roles, privileges)
                    continue
                # Grant only roles that this restore creates, so that a role revoked since the
                # backup stays revoked.
                roles = [name for name in roles if name not in self._present.roles]
            elif self._present.named(user.name):
                self.report.refused.append(user.name)
            elif has_created:
                self.report.waiting.append(user.name)
            else:
                local_user = replace(user, login=0, roles=(), privileges=())
                has_created = True
                self._by_identity[local_user.identity] = local_user
            if local_user is not None:
                self._extend(local_user, roles, privileges)

    def add_successors(self, saved: Users) -> None:
        """Pass the identities of another cluster's renamed users to the users of the same name.

        Any other user who has inherited one of these identities loses it.
        """
        # The name of the local user who is to inherit each identity.
        heir_names = {
            identity: local_user.name
            for user in saved
            if (local_user := self._user_for(user)) is not None
            for identity in user.other_identities
            if identity != local_user.identity
        }
        gained_by_name: dict[str, list[str]] = {}
        for identity, name in heir_names.items():
            gained_by_name.setdefault(name, []).append(identity)
        for user in (self._users.get(one.name, one) for one in self._present if heir_names):
            kept_identities = [identity for identity in user.succeeds if identity not in heir_names]
            succeeds = (*kept_identities, *gained_by_name.get(user.name, ()))[-_SUCCEEDED_MAX:]
            if set(succeeds) != set(user.succeeds):
                self._users[user.name] = replace(user, succeeds=succeeds)

    def _restrict_namesake(
        self, user: User, roles: list[str], privileges: list[RolePrivilege]
    ) -> None:
        """Give a local user only the denials of the backup's user who has the same name.

        Grants are withheld, because the two may be different people.
        """
        withheld = [
            name for name in roles if name not in user.roles and not self._only_denies(name)
        ]
        self._extend(user, set(roles) - set(withheld), (one for one in privileges if one.denied))
        if any(not one.denied and one not in user.privileges for one in privileges):
            withheld.append("the user's own grants")
        if withheld:
            self.report.withheld[user.name] = withheld

    def _only_denies(self, name: str) -> bool:
        """Whether a role has denials and no grants, counting the privileges from the backup."""
        held = self._present.roles.get(name, UserRole()).privileges
        added = self._roles.get(name, RoleChange(name)).added
        return {one.denied for one in (*held, *added)} == {True}

    def _add_roles(self, saved: Users, numbers: Mapping[int, int]) -> None:
        """Create the missing roles, and add the backup's privileges to all changeable roles."""
        for name, role in saved.roles.items():
            if role is FIRST_ROLES.get(name):
                continue
            if not is_stored_name(name):
                raise refused(f"The backup is damaged: {name_problem(name, 'role')}")
            if not self._roles_called(name):
                self._roles[name] = RoleChange(name, former_names=tuple(role.former_names))
            elif name == PUBLIC:
                # A new cluster gives PUBLIC default grants. Revoke those that the backup lacks.
                first, held = FIRST_ROLES[name].privileges, self._present.roles[name].privileges
                if revoked := tuple(p for p in first if p in held and p not in role.privileges):
                    self._roles[name] = RoleChange(name, removed=revoked)
            self._give(self._roles_called(name)[0], renumbered(role.privileges, numbers))


def _moved(
    denials: Iterable[RolePrivilege], held: Iterable[RolePrivilege], target: DatabaseRecord
) -> Iterator[RolePrivilege]:
    """Yield the denials rewritten for ``target``, except those already held on all databases."""
    for denial in denials:
        if placed(denial, EVERY_DATABASE) not in held:
            yield placed(denial, target.number)


def _check(before: Users, after: Users) -> None:
    """Raise ``GraphError`` if the restore would exceed a limit, or leave no administrator."""
    too_large = after.roles_bytes > max(ROLES_BYTES_MAX, before.roles_bytes)
    if too_large or len(after) > USERS_MAX or len(after.roles) > ROLES_MAX:
        raise refused(
            "After the restore, this cluster would have too many users, roles or privileges. Drop "
            "those that are not needed"
        )
    if before.has_administrator and not after.has_administrator:
        raise refused(
            "If the backup's DENY rules were restored, the cluster would have no administrator "
            "left. First create an administrator whose name is not in the backup"
        )


def readers_of(users: Users, database: DatabaseRecord) -> list[str]:
    """The users who can read a database, followed by the custom roles that allow reading it."""
    holders = [
        (user.name, users.permissions(user), user.home or DEFAULT_DATABASE) for user in users.all()
    ]
    for name in sorted(users.roles.keys() - BUILT_IN.keys()):
        permissions = Permissions([users.roles[PUBLIC], users.roles[name]])
        holders.append((f"the role {name}", permissions, DEFAULT_DATABASE))
    readers = []
    for name, permissions, home in holders:
        if _reads(allowed := permissions.in_database(database.number, home in database.names)):
            readers.append(name if allowed.sees_all else f"{name} (in part)")
    return readers


def _reads(allowed: Allowed) -> bool:
    """Whether these permissions give access to a database, and let the user find any data in it."""
    finding = (PrivilegeAction.TRAVERSE, PrivilegeAction.MATCH, PrivilegeAction.ALL_GRAPH)
    finds = any(one.action in finding and not one.denied for one in allowed.privileges)
    return finds and allowed.allows(PrivilegeAction.ACCESS)
