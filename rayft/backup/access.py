"""Sends a backup's denials, users and roles to a cluster, and reports which were restored.

A *denial* is a DENY privilege, which hides data from a user or role. Every backup saves the
denials, even if it does not save the users, so that a restore never exposes hidden data unnoticed.

A restore (``restoring.py``) makes one ``SavedAccess``, and calls it in this order:

1. ``check_users`` and ``check_exposure``, before anything changes;
2. ``restore_denials`` for each database, before its graph is uploaded;
3. ``restore_users`` at the end, if users are restored.

Each step sends RESTORE DATABASE ACCESS. The cluster's leader decides what to restore
(``auth/restored_access.py``), and this module turns its answer into messages for the user.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from msgspec import json

from rayft.actors.database.auth.passwords import blank_hashes
from rayft.actors.database.auth.restored_access import AccessReport, AccessRequest
from rayft.actors.database.auth.saved_access import decode_access, denials_on, encode_access
from rayft.actors.database.auth.users import Users
from rayft.actors.database.databases.directory import DatabaseDirectory, DatabaseRecord
from rayft.actors.database.storage.backup_file import BackupContents
from rayft.backup.files import BackupRefused
from rayft.backup.remote_directory import in_system, listed, read_directory
from rayft.bolt import status as codes
from rayft.client.errors import QueryError
from rayft.graph.errors import ErrorText
from rayft.option_spelling import option

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle


class SavedAccess:
    """Restores the users, roles and denials of one backup into a cluster.

    Methods raise ``BackupRefused``, and pass on the handle's errors.
    """

    def __init__(
        self, contents: BackupContents, db: BaseHandle, *, with_users: bool = False
    ) -> None:
        self._manifest = manifest = contents.manifest
        self._cluster_id = (manifest or contents.head).cluster_id
        self._db = db
        self._with_users = with_users
        # Maps a graph's UUID to the names of its databases in groups other than the first.
        self._names_in_other_groups: dict[str, list[str]] = {}
        self.has_changed = False  # whether this object has changed the cluster
        try:
            self._saved_users = decode_access(manifest.access) if manifest else Users()
        except ValueError as error:
            raise BackupRefused(f"the backup is damaged: {error}") from error
        self.remarks: list[str] = []  # notes for the user on what was restored
        # Warnings that data which was denied to some users may be readable after the restore.
        self.warnings: list[str] = []

    def record_databases(self, present: DatabaseDirectory) -> None:
        """Record the cluster's databases, so that copies of a graph are found in all groups."""
        self._names_in_other_groups = {}
        for record in present:
            if record.group:
                self._names_in_other_groups.setdefault(record.uuid, []).append(record.name)

    def restore_denials(self, record: DatabaseRecord, name: str) -> None:
        """Apply the denials of the saved database ``record`` to the cluster's database ``name``.

        Call this before the graph is uploaded.
        """
        record = self._privilege_owner(record)
        report = self._send(denials_on(self._saved_users, [record]), {record: name})
        if report.denied:
            self.has_changed = True
            self.remarks.append(
                f"restored the denials on {name} for {_listed_unique(report.denied)}"
            )
        if self._manifest is None:
            why_denials_are_lost = (
                "this backup is from an earlier release, which did not save DENY privileges"
            )
        elif report.absent and not self._with_users:
            why_denials_are_lost = (
                f"the denials for {_listed_unique(report.absent)} were left out, because these "
                "users or roles do not exist here"
            )
        else:
            return
        if report.readers is None:
            self.warnings.append(
                f"{why_denials_are_lost}. SHOW PRIVILEGES says who can read {name} now"
            )
        elif report.readers:
            self.warnings.append(
                f"{why_denials_are_lost}. {name} can now be read by {listed(report.readers)}"
            )
        else:
            self.remarks.append(
                f"{why_denials_are_lost}. Whoever gets the role reader can read all of {name}"
            )

    def check_users(self, databases: Iterable[DatabaseRecord], *, is_asked_for: bool) -> None:
        """Raise if the cluster, or this client's privileges, do not allow restoring users.

        Unless the user has asked for them, also raise if access that was taken away would return.

        ``is_asked_for`` says whether the user has asked for the users explicitly.
        """
        try:
            # An empty request changes nothing, but fails if this client may not restore users.
            report = self._send(Users(), {}, with_users=True)
        except QueryError as error:
            if error.code != codes.FORBIDDEN:
                raise
            raise BackupRefused(
                f"the users cannot be restored. {ErrorText.from_error(error).reason}. To go "
                f"without them, add {option('users', False)}"
            ) from error
        if is_asked_for or not report.is_same_cluster:
            return
        # This cluster made the backup. A dry run shows who would get back a revoked access.
        targets = {self._privilege_owner(one): "" for one in databases}
        if gaining := self._send(
            self._saved_users, targets, with_users=True, is_dry_run=True
        ).gaining:
            raise BackupRefused(
                "these users and roles were dropped, or have lost privileges, since the backup: "
                f"{listed(gaining)}. Add {option('users', True)} to give them their access back, "
                f"or {option('users', False)}"
            )

    def check_exposure(self, targets: Mapping[DatabaseRecord, str]) -> None:
        """Raise if a user of this cluster could read data without the denials that were saved."""
        planned = tuple((self._privilege_owner(record), name) for record, name in targets.items())
        if (
            self._manifest is None
            or not denials_on(self._saved_users, [r for r, _ in planned]).roles
        ):
            return
        request = AccessRequest(
            self._cluster_id,
            encode_access(self._saved_users),
            (),
            self._with_users,
            is_dry_run=True,
            planned=planned,
            lists_members=self._manifest.holds.users,
        )
        if exposed := send_access(self._db, request).exposed:
            raise BackupRefused(
                f"{listed(exposed)} could read data in this cluster that the backup's roles hide "
                "with DENY. First create those roles, and grant them to these users. Or, to "
                f"accept that they can read it, add {option('users', True)} or "
                f"{option('users', False)}"
            )

    def restore_users(self, targets: Mapping[DatabaseRecord, str]) -> None:
        """Restore all users and roles, with their privileges on these databases."""
        saved = self._saved_users
        targets = {self._privilege_owner(one): name for one, name in targets.items()}
        self.record_databases(read_directory(self._db))
        report = self._send(saved, targets, with_users=True)
        self.has_changed = True
        # The leader creates each new user by a request of its own, with only the databases on which
        # that user has privileges.
        by_number = {record.number: record for record in targets}
        for user in filter(None, map(saved.named, report.waiting)):
            databases_of_user = filter(
                None, (by_number.get(one.database) for one in user.privileges)
            )
            self._send(
                Users([user]), {one: targets[one] for one in databases_of_user}, with_users=True
            )
        created_count = len(saved) - len(report.kept) - len(report.refused)
        self.remarks.append(f"restored the roles and privileges, and {created_count:,} users")
        without_password = [
            u.name for u in saved if blank_hashes(u.password.encode()) == u.password.encode()
        ]
        for text, names in (
            ("these users exist here, and keep their passwords", report.kept),
            (
                "these users were not restored, because other users have their names now",
                report.refused,
            ),
            ("the archived log lacks their passwords, so set new ones for", without_password),
        ):
            if names:
                self.remarks.append(f"{text}: {listed(names)}")
        if withheld := [f"{name} ({', '.join(lost)})" for name, lost in report.withheld.items()]:
            self.warnings.append(
                "these users may be other people than those of the backup, so they did not get "
                f"these roles, nor the denials in them: {listed(withheld)}. If they are the same "
                "people, use GRANT ROLE and GRANT DATABASE"
            )

    def _privilege_owner(self, record: DatabaseRecord) -> DatabaseRecord:
        """The database whose privileges apply to ``record``: itself, or a branch's parent."""
        return (self._manifest.parent if self._manifest else None) or record

    def _send(
        self,
        users: Users,
        targets: Mapping[DatabaseRecord, str],
        *,
        with_users: bool = False,
        is_dry_run: bool = False,
    ) -> AccessReport:
        """Send saved users and roles. ``targets`` maps saved databases to their names here."""
        saved = encode_access(users) if self._manifest else ""
        uuids = {
            name: one.uuid
            for one in targets
            for name in self._names_in_other_groups.get(one.uuid, ())
        }
        request = AccessRequest(
            self._cluster_id, saved, tuple(targets.items()), with_users, uuids, is_dry_run
        )
        return send_access(self._db, request)


def send_access(db: BaseHandle, request: AccessRequest) -> AccessReport:
    """Run RESTORE DATABASE ACCESS. Raises ``BackupRefused``, and the handle's errors."""
    # After a change of leader, the answer may be only "done", without a report. The request is
    # safe to repeat, so it is sent once more.
    for _ in range(2):
        ((result,),) = in_system(db, "RESTORE DATABASE ACCESS", access=json.encode(request))
        if result != "done":
            return json.decode(result, type=AccessReport)
    raise BackupRefused("the cluster's leader keeps changing")


def _listed_unique(names: list[str]) -> str:
    return listed(sorted(set(names)))
