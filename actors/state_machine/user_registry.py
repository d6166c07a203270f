"""Users on the servers' side: changing them, which the leader does, and telling about them.

A change is decided by the leader from the users as they are (``user_changes.py``), and what they
are afterwards goes through the log as an entry of its own (``log_commands.UsersChanged``). So that
no change is decided on users that another one, still on its way, is about to make others, there is
one at a time; the rest wait here.

The reply to IDENTIFY is a PackStream map: ``password`` (its hash; a null for no such user),
``login``, ``suspended``; ``current``: whether this server has applied all that it ever had, so that
"no" means no; ``users``: how many there are.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from rayft.actors.auth.user_changes import OwnPassword, change_from, decide
from rayft.actors.auth.users import User
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.query_service import Executed, QueryService
from rayft.actors.formats import require
from rayft.actors.rpc import requests
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.state_machine import log_commands
from rayft.actors.state_machine.log_commands import TransactionId, UsersChanged
from rayft.actors.state_machine.replica import Replica
from rayft.actors.state_machine.restore import Propose
from rayft.bolt.packer import Packer
from rayft.bolt.records import decode_parameters
from rayft.graph.errors import GraphError

__all__ = ["UserRegistry", "identity_reply", "users_reply"]

# Changes that wait for the one before them; each takes a round of the log.
WAITING_MAX = 256
_PACKER = Packer()


class UserRegistry:
    """See the module. Belongs to the state machine's thread; arguments as for ``Restorer``."""

    def __init__(
        self,
        replica: Replica,
        service: QueryService,
        *,
        propose: Propose,
        room: Callable[[], bool],
        clock: Callable[[], float],
    ) -> None:
        self._replica = replica
        self._service = service
        self._propose = propose
        self._room = room
        self._clock = clock
        self._waiting: deque[PendingRequest] = deque()
        self._under_way = 0  # the version of the speculation with the last change

    def submit(self, item: PendingRequest) -> None:
        """Queue a change of users."""
        if len(self._waiting) >= WAITING_MAX:
            self._service.reply(item, Reply(item.request.id, Status.OVERLOADED))
            return
        self._waiting.append(item)
        self.turn()

    def turn(self) -> None:
        """After each batch of tasks: do what can be done."""
        while self._waiting:
            term, item = self._replica.leading_term, self._waiting[0]
            request = item.request
            if not term or request.term != term:
                reply: Reply | None = Reply(request.id, Status.NOT_LEADER, request.term)
            elif item.deadline < self._clock():
                reply = Reply(request.id, Status.OVERLOADED)
            elif not self._room() or self._is_under_way():
                return
            else:
                reply = self._take(item)
            self._waiting.popleft()
            if reply is not None:
                self._service.reply(item, reply)

    def _is_under_way(self) -> bool:
        return any(s.version == self._under_way for s in self._replica.pending)

    def _take(self, item: PendingRequest) -> Reply | None:
        """Propose a change; the answer if there is nothing to propose."""
        request, users = item.request, self._replica.users
        try:
            self._service.guard.check(request)  # again: it may have waited for its own removal
            change = change_from(decode_parameters(request.change, item.dialect))
            if isinstance(change, OwnPassword) is not (
                isinstance(request, requests.ChangeOwnPassword)
            ):
                raise ValueError("a change of users came by the wrong way")
            decided = decide(change, users, users.logged_in(request.login))
        except Exception as error:
            return self._service.failed(item, error)
        if decided is None:
            return Reply(request.id, Status.DONE, self._replica.applied_index)
        try:
            require(2, self._replica.format, "Users")
        except GraphError as error:
            return self._service.failed(item, error)
        identity = TransactionId(item.gateway, request.id, request.acknowledged)
        payload = log_commands.encode_users(UsersChanged(decided, identity))
        self._under_way = self._propose(payload, (), [Executed(item)])
        return None


def identity_reply(service: QueryService, item: PendingRequest, *, current: bool) -> Reply:
    """What a gateway must know to check the password of the user that ``item`` names."""
    users = service.guard.users
    user = users.named(item.request.name)
    found: dict[str, Any] = {"password": None, "login": 0, "suspended": False}
    if user is not None:
        found = {"password": user.password, "login": user.login, "suspended": user.suspended}
    body = _PACKER.pack({**found, "current": current, "users": len(users)})
    return Reply(item.request.id, Status.DONE, body=body)


def users_reply(service: QueryService, item: PendingRequest, index: int) -> Reply:
    """All users, or the one who asks: a list of maps.

    The hashes of passwords are for administrators who ask for them.
    """
    users = service.guard.users
    found: list[User] = users.all()
    if isinstance(item.request, requests.ShowMyself):
        myself = users.logged_in(item.request.login)
        found = [] if myself is None else [myself]
    hashes = isinstance(item.request, requests.ShowUsers) and item.request.with_hashes
    shown = [
        {
            "name": user.name,
            "roles": list(user.roles),
            "change_required": user.change_required,
            "suspended": user.suspended,
            **({"password": user.password} if hashes else {}),
        }
        for user in found
    ]
    return Reply(item.request.id, Status.DONE, index, body=_PACKER.pack(shown))
