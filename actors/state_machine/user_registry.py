"""The servers' side of users: the leader changes them, and any server reports them.

The leader decides on a change from the users as they are (``user_changes.py``). What they are
afterwards goes through the log as an entry of its own (``log_commands.UsersChanged``).
"""

from __future__ import annotations

from typing import Any

from rayft.actors.auth.user_changes import OwnPassword, change_from, decide
from rayft.actors.auth.users import User, Users
from rayft.actors.execution.context import RequestContext
from rayft.actors.formats import require
from rayft.actors.rpc import requests
from rayft.actors.rpc.dialects import DIALECTS
from rayft.actors.state_machine import log_commands
from rayft.actors.state_machine.log_commands import UsersChanged
from rayft.actors.state_machine.replica import Replica
from rayft.actors.state_machine.writer import transaction_id
from rayft.bolt.records import decode_parameters

__all__ = ["identity", "shown_users", "users_change"]

_USERS_SINCE = 2  # the format (``formats.py``) that users came with


def users_change(context: RequestContext, replica: Replica) -> bytes | None:
    """The log's command for a change of users; None if it changes nothing."""
    request, users = context.request, replica.users
    assert isinstance(request, (requests.ChangeUsers, requests.ChangeOwnPassword))
    change = change_from(decode_parameters(request.change, DIALECTS[0]))
    if isinstance(change, OwnPassword) is not isinstance(request, requests.ChangeOwnPassword):
        raise ValueError("a change of users came by the wrong way")
    decided = decide(change, users, users.logged_in(request.login))
    if decided is None:
        return None
    require(_USERS_SINCE, replica.format, "Users")
    return log_commands.encode_users(UsersChanged(decided, transaction_id(context)))


def identity(users: Users, name: str, *, current: bool) -> dict[str, Any]:
    """What a gateway must know to check a user's password. Its hash is None for no such user.

    ``current`` says that this server has applied all that it ever had, so that an unknown user
    really does not exist.
    """
    user = users.named(name)
    found: dict[str, Any] = {"password": None, "login": 0, "suspended": False}
    if user is not None:
        found = {"password": user.password, "login": user.login, "suspended": user.suspended}
    return {**found, "current": current, "users": len(users)}


def shown_users(
    users: Users, request: requests.ShowUsers | requests.ShowMyself
) -> list[dict[str, Any]]:
    """The records of all users, or of the request's own; with password hashes if asked for."""
    found: list[User] = users.all()
    if isinstance(request, requests.ShowMyself):
        myself = users.logged_in(request.login)
        found = [] if myself is None else [myself]
    hashes = isinstance(request, requests.ShowUsers) and request.with_hashes
    return [
        {
            "name": user.name,
            "roles": list(user.roles),
            "change_required": user.change_required,
            "suspended": user.suspended,
            **({"password": user.password} if hashes else {}),
        }
        for user in found
    ]
