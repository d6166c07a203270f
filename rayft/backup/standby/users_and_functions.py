"""What a standby gets besides its graphs: the source's users and registered functions.

The source's leader supplies both in the form that a backup has, and they are sent as in a restore.
Users, roles and privileges are made equal to the source's (``auth/mirrored_access.py``). A standby
can have no branches, since they take their ids from their parent.

Whatever cannot be carried, and was not left out by the user's choice, is a problem. Each problem's
text names that choice.

The *parts* are the users, the branches and the functions. To *carry* a part is to copy it to the
standby. Each method that handles one part returns its problem, or an empty string.

``cluster.py`` calls ``StandbyParts.check`` before a standby first follows a source, and then
``carry`` every few seconds.
"""

from collections.abc import Callable, Collection, Iterator
from contextlib import nullcontext
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec import json, structs

from rayft.actors.base.errors import RayftError
from rayft.actors.database.auth.restored_access import AccessRequest
from rayft.actors.database.auth.saved_access import decode_access, encode_access
from rayft.actors.database.auth.users import Users
from rayft.actors.database.databases.directory import SYSTEM_DATABASE, DatabaseDirectory
from rayft.actors.database.databases.standby_reports import REASON_CHARS_MAX, Lag, StandbyReport
from rayft.actors.database.statements.restore_statements import FollowedState
from rayft.actors.database.storage.backup_manifest import BackupRequest
from rayft.backup.access import send_access
from rayft.backup.functions import SavedFunctions, Trusting
from rayft.backup.remote_directory import in_system, listed
from rayft.backup.standby.database import NotFollowing, is_transient
from rayft.client.errors import NotReachable, QueryError
from rayft.graph.errors import ErrorText

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle

_STATE: Final = "RESTORE DATABASE DENIALS"


@dataclass(frozen=True, slots=True)
class FollowChoice:
    """Selects what a standby copies from its source besides graphs. False omits an item."""

    users: bool | None = None  # True also allows to replace the standby's own users and roles
    branches: bool = True
    functions: bool = True

    @property
    def left_out(self) -> tuple[str, ...]:
        """The names of the parts that are left out."""
        parts = ("users", "branches", "functions")
        return tuple(part for part in parts if getattr(self, part) is False)

    def for_one_database(self) -> FollowChoice:
        """Leave out what belongs to the whole cluster, as a backup of one database does."""
        return FollowChoice(users=False, branches=self.branches, functions=False)


EVERYTHING: Final = FollowChoice()


def copied_names(theirs: DatabaseDirectory, ours: DatabaseDirectory) -> set[str]:
    """The source's databases whose present graph the standby has."""
    present = {(one.name, one.uuid) for one in ours}
    return {one.name for one in theirs if (one.name, one.uuid) in present}


class StandbyParts:
    """Copies users and functions from a source cluster to its standby, and looks for branches.

    The methods raise ``NotReachable`` if a cluster is unreachable.

    Args:
        last: the standby's last report, if it is about this source.
        replace: whether the standby's own functions may be replaced.
        take_over_ms: the time of the standby's take-over, if the user knows of one.
    """

    def __init__(
        self,
        source: BaseHandle,
        target: BaseHandle,
        choice: FollowChoice,
        last: StandbyReport | None,
        trusting: Trusting = nullcontext,
        *,
        replace: bool = False,
        take_over_ms: int = 0,
    ) -> None:
        self._source = source
        self._target = target
        self._trusting = trusting
        self._choice = choice
        # Whether the standby's users have been the source's, so that none of them is its own.
        self.has_users = choice.users is not False and last is not None and last.has_users is True
        self._replaces_functions = replace or last is not None
        self._take_over_ms = take_over_ms
        self.are_users_current = False  # whether the last ``carry`` has made the users equal
        self._functions: set[str] = set()  # those that the source has had
        # The last state that was sent, with its outcome. Each request is audited, so nothing is
        # sent again until the state changes.
        self._last_sent: object = None
        self._last_refusal = ""

    def check(self, names: Collection[str]) -> None:
        """Raise ``NotFollowing`` if a part could not be carried. Nothing is changed.

        ``names`` are the databases to follow.
        """
        if problems := list(self._problems(names, (), is_dry_run=True)):
            raise NotFollowing(". Also, ".join(problems))

    def carry(self, names: Collection[str], copies: Collection[str]) -> list[Lag]:
        """Bring the parts up to date, and return what is missing.

        ``names`` are the followed databases, and ``copies`` come from ``copied_names``.
        """
        problems = self._problems(names, copies, is_dry_run=False)
        return [Lag(SYSTEM_DATABASE, reason=text[:REASON_CHARS_MAX]) for text in problems]

    def _problems(
        self, names: Collection[str], copies: Collection[str], *, is_dry_run: bool
    ) -> Iterator[str]:
        self.are_users_current = False
        steps: dict[str, Callable[[], str]] = {
            "users": partial(self._carry_users, copies, is_dry_run),
            "branches": partial(self._find_branches, names),
            "functions": partial(self._carry_functions, is_dry_run),
        }
        for part in (one for one in steps if one not in self._choice.left_out):
            try:
                reason = steps[part]()
            except NotReachable:
                raise
            except RayftError as error:
                if is_dry_run and isinstance(error, QueryError) and is_transient(error):
                    raise
                reason = ErrorText.from_error(error).reason
            if reason:
                yield (
                    f"the {part} are not followed (add --no_{part} to follow without them): "
                    f"{reason}"
                )

    def _find_branches(self, names: Collection[str]) -> str:
        rows = in_system(self._source, "SHOW BRANCHES")
        found = [row["name"] for row in rows if row["parent"] in names]
        return f"a standby cannot have any, and the source has {listed(found)}" if found else ""

    # ----------------------------------------------------------------- users

    def _carry_users(self, copies: Collection[str], is_dry_run: bool) -> str:
        wanted = BackupRequest(users=True)
        theirs = _state(self._source, wanted)
        ours = _state(self._target, wanted)
        request = AccessRequest(
            theirs.cluster_id,
            theirs.saved,
            tuple(pair for pair in theirs.databases if pair[1] in copies),
            with_users=True,
            is_dry_run=is_dry_run,
            mirrors=True,
            replaces=self.has_users or bool(self._choice.users),
            take_over_ms=self._take_over_ms,
        )
        if self._last_sent != (request, ours):
            self._last_refusal = self._mirror(request)
            self._last_sent = (request, ours)
        self.are_users_current = not (self._last_refusal or is_dry_run)
        self.has_users |= self.are_users_current
        return self._last_refusal

    def _mirror(self, request: AccessRequest) -> str:
        """Make the standby's users equal to the source's. Returns why that is refused, if it is."""
        report = send_access(self._target, request)
        if report.losing and not request.replaces:
            return (
                "--users would replace the standby's own users and roles, which changes or drops "
                f"{listed(report.losing)}"
            )
        # The leader sets one password for each request, and creates each new user by a request of
        # its own.
        for _ in range(0 if request.is_dry_run else report.passwords_due):
            report = send_access(self._target, request)
        saved = decode_access(request.saved)
        if not request.is_dry_run:
            for user in filter(None, map(saved.named, report.waiting)):
                numbers = {one.database for one in user.privileges}
                pairs = tuple(pair for pair in request.databases if pair[0].number in numbers)
                alone = encode_access(Users([user]))
                creation = structs.replace(request, saved=alone, databases=pairs, mirrors=False)
                send_access(self._target, creation)
        return ""

    # ----------------------------------------------------------------- functions

    def _carry_functions(self, is_dry_run: bool) -> str:
        wanted = BackupRequest(functions=True)
        theirs = _state(self._source, wanted)
        self._functions.update(theirs.functions)
        ours = _state(self._target, wanted).functions if self._functions else {}
        # An empty registration drops a function.
        to_send = dict.fromkeys(self._functions & ours.keys(), b"") | theirs.functions
        if to_send := {name: code for name, code in to_send.items() if code != ours.get(name)}:
            functions = SavedFunctions(
                to_send, self._target, self._trusting, replace=self._replaces_functions
            )
            functions.restore(dry_run=is_dry_run)
        if not is_dry_run:
            self._functions = set(theirs.functions)
            self._replaces_functions = True
        return ""


def _state(db: BaseHandle, wanted: BackupRequest) -> FollowedState:
    """Read a cluster's users or functions, in the form that a backup has."""
    return json.decode(
        in_system(db, _STATE, contents=json.encode(wanted))[0][0], type=FollowedState
    )
