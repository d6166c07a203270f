"""Signs the log positions from which embedded replicas may ask for commits.

The log still has values that were deleted before a replica began. So a leader answers only for a
position that a leader has signed, and a client cannot make up an earlier one.
"""

import hmac

from msgspec import msgpack, structs

from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.rpc.replica_messages import LogPosition
from rayft.actors.database.rpc.requests import Request


class PositionSigner:
    """Signs and verifies the log positions of one request's user.

    The key is a salted password hash, which all servers have and no reader knows. It is the user's
    own or, for a user with a token, that of the first stored user. Without any stored user, the key
    is ``server_secret``. The next leader does not know that, so the replica then makes a new copy.
    """

    def __init__(self, guard: PrivilegeGuard, request: Request, server_secret: str) -> None:
        user = guard.user(request)
        if user is None:  # the cluster itself, which may read the whole log
            secret = ""
        elif user.password:
            secret = user.password
        else:
            stored = ((one.name, one.password) for one in guard.users)
            _, secret = min(stored, default=("", server_secret))
        self._key = f"{guard.identity(request)} {secret}".encode()

    def signed(self, position: LogPosition) -> LogPosition:
        """Return the position with its signature."""
        message = msgpack.encode(structs.replace(position, signature=b""))
        return structs.replace(position, signature=hmac.digest(self._key, message, "sha256"))

    def has_signed(self, position: LogPosition) -> bool:
        """Whether a leader has given this position to this user."""
        return hmac.compare_digest(self.signed(position).signature, position.signature)
