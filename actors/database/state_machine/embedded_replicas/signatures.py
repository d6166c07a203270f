"""Signs the log positions from which embedded replicas may ask for commits.

The log still has values that were deleted before a replica began. So a leader answers only for a
position that a leader has signed, and a client cannot make up an earlier one.

Nor may a client keep a position through a time without rights, and fetch that time's commits later.
For the cluster's own users and roles, the log shows such a time (``log_search.py``). For the roles
in a token it does not. So such a position is valid only for the same roles, and only until the
token expires. A replica that renews its token in time gets a new position with each answer.
"""

import hmac

from msgspec import msgpack, structs

from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.rpc.replica_messages import LogPosition
from rayft.actors.database.rpc.requests import AwaitChanges


class PositionSigner:
    """Signs and verifies the log positions of one request's user.

    The key is a salted password hash, which all servers have and no reader knows. It is the user's
    own or, for a user with a token, that of the first stored user. Without any stored user, the key
    is ``server_secret``. The next leader does not know that, so the replica then makes a new copy.

    ``arrived_ms`` is when the request has arrived, in milliseconds since 1970.
    """

    def __init__(
        self, guard: PrivilegeGuard, request: AwaitChanges, server_secret: str, arrived_ms: int
    ) -> None:
        user = guard.user(request)
        if user is None:  # the cluster itself, which may read the whole log
            secret = ""
        elif user.password:
            secret = user.password
        else:
            stored = ((one.name, one.password) for one in guard.users)
            _, secret = min(stored, default=("", server_secret))
        self._key = msgpack.encode((guard.identity(request), request.token_user, secret))
        self._has_token = request.token_user is not None
        self._arrived_ms = arrived_ms
        self._expires_ms = arrived_ms + request.token_ms_left if self._has_token else 0

    def signed(self, position: LogPosition) -> LogPosition:
        """Return the position with its time of expiry and its signature."""
        position = structs.replace(position, expires_ms=self._expires_ms)
        return structs.replace(position, signature=self._signature(position))

    def accepts(self, position: LogPosition) -> bool:
        """Whether a leader has given this position to this user, and it has not expired."""
        if self._has_token and self._arrived_ms > position.expires_ms:
            return False
        return hmac.compare_digest(self._signature(position), position.signature)

    def _signature(self, position: LogPosition) -> bytes:
        message = msgpack.encode(structs.replace(position, signature=b""))
        return hmac.digest(self._key, message, "sha256")
