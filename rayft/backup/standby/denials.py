"""Copies the source's DENY privileges to a standby, and reports those not enforced there.

This serves a standby that has users of its own (``users_and_functions.py``). Without the denials,
they could read data there that is hidden at the source. Denials are added as in a restore
(``auth/restored_access.py``), which is idempotent, and are never removed.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from msgspec import json, structs

from rayft.actors.database.auth.restored_access import AccessRequest
from rayft.actors.database.auth.saved_access import decode_access, denials_on, encode_access
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.databases.standby_reports import REASON_CHARS_MAX, Lag
from rayft.backup.remote_directory import in_system, listed
from rayft.client.errors import QueryError

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle

# The batch size for sending denials. The standby's writes wait while its leader handles a batch.
_DATABASES_PER_REQUEST: Final = 100
_DENIALS: Final = "RESTORE DATABASE DENIALS"


class Denials:
    """Copies DENY privileges from a source cluster to its standby."""

    def __init__(self, source: BaseHandle, target: BaseHandle) -> None:
        self._source = source
        self._target = target
        # The state of both clusters when denials were last sent. Each request is audited, so
        # nothing is sent again until this state changes.
        self._sent_for: object = None

    def carry(self, names: Collection[str]) -> Lag | None:
        """Add the denials on these databases to the standby, and return what is still missing.

        Raises ``NotReachable`` if a cluster is unreachable.
        """
        try:
            remedies = self._send_denials(names)
        except QueryError as error:
            return _lag(f"denials cannot be carried over: {error.message}")
        if not remedies:
            return None
        return _lag(f"denials of the source are not enforced here until you run {listed(remedies)}")

    def _send_denials(self, names: Collection[str]) -> list[str]:
        """Send the denials. Returns the CREATE ROLE and GRANT ROLE statements still needed."""
        request = json.decode(in_system(self._source, _DENIALS)[0][0], type=AccessRequest)
        # Each item is a pair of the source's record of a database and its name.
        databases = tuple(pair for pair in request.databases if pair[1] in names)
        if not databases:
            return []
        denials = decode_access(request.saved)
        standby_user_roles = _roles_by_user(self._target)
        standby_roles = {name for (name,) in in_system(self._target, "SHOW ROLES YIELD role")}
        state = (
            request.saved,
            databases,
            in_system(self._target, _DENIALS),
            standby_roles,
            standby_user_roles,
        )
        unsent = () if state == self._sent_for else databases
        for start in range(0, len(unsent), _DATABASES_PER_REQUEST):
            batch = unsent[start : start + _DATABASES_PER_REQUEST]
            saved = encode_access(denials_on(denials, [record for record, _ in batch]))
            part = structs.replace(request, saved=saved, databases=batch)
            in_system(self._target, "RESTORE DATABASE ACCESS", access=json.encode(part))
        self._sent_for = state
        # A denial works only if its role exists here, and is granted as at the source. Users that
        # the standby lacks need no grant.
        roles = set(denials_on(denials, [record for record, _ in databases]).roles)
        remedies = [f"CREATE ROLE {name}" for name in sorted(roles - standby_roles)]
        for user, source_roles in _roles_by_user(self._source).items():
            ungranted = (source_roles & roles) - standby_user_roles.get(user, source_roles)
            remedies += [f"GRANT ROLE {name} TO {user}" for name in sorted(ungranted)]
        return remedies


def _roles_by_user(db: BaseHandle) -> dict[str, set[str]]:
    return {user: set(roles) for user, roles in in_system(db, "SHOW USERS YIELD user, roles")}


def _lag(reason: str) -> Lag:
    return Lag(SYSTEM_DATABASE, reason=reason[:REASON_CHARS_MAX])
