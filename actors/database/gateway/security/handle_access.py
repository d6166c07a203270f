"""The ways in which Python handles connect without a password.

* A Unix socket (``local_sockets.py``) for the programs of the user who runs the database.
* A secret for programs inside the database's Ray cluster, regenerated at each start of a gateway.
  It is stored in Ray (``ray_registry.py``); whoever can read it there can already run code on every
  host. Clients send it at the Bolt port, with the LOGON scheme ``rayft``. If Bolt listens only on
  loopback but Ray does not, an extra port on Ray's address accepts only the secret.

Such a client acts for the cluster itself, and may register functions; see
``commands/procedures.py``.

Where logins are not required, the Bolt port admits the same accounts as the Unix socket. If users
exist, a login that a client offers is checked all the same, and gets the rights of its user.

A *handle* is the Python client object that ``rayft.connect`` returns.
"""

import asyncio
import hmac
import secrets
import socket
from collections.abc import Callable, Mapping
from enum import Enum, auto
from pathlib import Path
from typing import Any

from rayft.actors.base.logs import log
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.gateway.cluster.client import CLUSTER, TRUSTED, Login
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.connections.admission import Admission, ConnectionSlot
from rayft.actors.database.gateway.security.authentication import Authenticator, LoginRefused
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.rpc.local_sockets import is_ours, socket_path
from rayft.actors.platform.peer_accounts import Account
from rayft.bolt import status as codes

SECRET_SCHEME = "rayft"  # noqa: S105  # the name of the scheme
BACKLOG = 1_024
_WRONG = (
    "The database was restarted after this handle was created, or it is another database. "
    "Connect again."
)
_WRONG_AT_PORT = (
    "The password is wrong or missing. Use the one that rayft serve has printed at its latest "
    "start, or that serve() was given, with any user name."
)
_OTHER_ACCOUNT = (
    "This database has no logins, so it admits only programs of the account that runs it, and of "
    "root. Its operator can create users, or start it with --bolt_allow_other_accounts. In Python, "
    "give serve() a password."
)

# Makes the protocol for a new connection. The flag says whether the connection is trusted.
Greeter = Callable[[ConnectionSlot, bool], asyncio.Protocol]


class SocketKind(Enum):
    """The kind of socket through which a client has connected."""

    BOLT = auto()  # the Bolt port: takes a password (if authentication is on) or the secret
    # The Unix socket: the client is trusted as the user who runs the database, unless it sends
    # credentials.
    LOCAL = auto()
    RAY = auto()  # the port on Ray's address: accepts only the secret


class HandleAuthenticator(Authenticator):
    """An authenticator that accepts the gateway's secret as well as passwords.

    With ``password``, which ``Database.serve`` sets for a port, every client must log on. That
    password goes with any user name, and gives all rights. A user's own gives the user's rights.
    """

    def __init__(
        self,
        router: Router,
        settings: AuthenticationSettings,
        secret: str,
        door: SocketKind = SocketKind.BOLT,
        password: str = "",
    ) -> None:
        super().__init__(router, settings)
        self._secret = secret
        self._door = door
        self._password = password

    async def log_on(
        self, token: Mapping[str, Any], host: str, account: Account = Account.OWNER
    ) -> Login:
        """Check a token, which may hold the gateway's secret, and return its login."""
        scheme = token.get("scheme", "none")
        if scheme == SECRET_SCHEME:
            secret = str(token.get("credentials", "")).encode("utf-8", "replace")
            if not hmac.compare_digest(secret, self._secret.encode()):
                raise RequestFailed(codes.UNAUTHORIZED, _WRONG)
        elif self._password:
            return await self._log_on_at_port(token, host)
        elif self._door is SocketKind.RAY:
            raise RequestFailed(codes.UNAUTHORIZED, _WRONG)
        elif self._door is SocketKind.BOLT or scheme != "none":
            return await super().log_on(token, host, account)
        return TRUSTED

    async def _log_on_at_port(self, token: Mapping[str, Any], host: str) -> Login:
        """Check a login at a port with a password of its own: a user's password, or the port's."""
        refusal = RequestFailed(codes.UNAUTHORIZED, _WRONG_AT_PORT)
        if token.get("scheme") != "basic":
            raise refusal
        given = str(token.get("credentials", ""))
        is_not_port_password = not hmac.compare_digest(
            given.encode("utf-8", "surrogatepass"), self._password.encode("utf-8", "surrogatepass")
        )
        if is_not_port_password and await self._has_users():
            try:
                return await self._log_on_user(token, host)
            except LoginRefused as error:
                refusal = error
        # Whatever is not a user's password counts as a guess at that of the port.
        if not await self._is_only_password(given, self._password):
            raise refusal
        return CLUSTER

    async def _admits_unchecked(self, token: Mapping[str, Any], account: Account) -> bool:
        # Memgraph's clients send an empty name and password in place of none.
        if account is Account.OWNER and not (token.get("principal") or token.get("credentials")):
            return True
        if await self._has_users():
            return False
        if account is not Account.OTHER:
            return True
        raise RequestFailed(codes.UNAUTHORIZED, _OTHER_ACCOUNT)


class HandleListener:
    """Listens on the sockets for Python handles. It belongs to one event loop."""

    def __init__(self, admission: Admission, greet: Greeter) -> None:
        self._admission = admission
        self._greet = greet
        self._listening: list[socket.socket] = []
        self._path: Path | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def open_local(self, data: Path, port: int) -> None:
        """Listen on a Unix socket for this user's programs. A failure is only logged."""
        try:
            path = socket_path(data, port)
            _remove_dead(path.parent, port)
            listening = socket.socket(socket.AF_UNIX)
            listening.bind(str(path))
        except (OSError, AttributeError) as error:
            log.warning("no socket for local programs", reason=str(error))
            return
        self._path = path
        self._listen(listening)

    def open_remote(self, host: str) -> int:
        """Listen on ``host`` for clients with the secret, and return the port.

        Raises ``OSError``.
        """
        listening = socket.create_server(
            (host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET
        )
        self._listen(listening)
        return int(listening.getsockname()[1])

    def close(self) -> None:
        """Close the listening sockets for Python handles."""
        listening = self._listening
        self._listening = []
        for one in listening:
            asyncio.get_running_loop().remove_reader(one)
            one.close()
        if self._path is not None:
            self._path.unlink(missing_ok=True)

    def _listen(self, listening: socket.socket) -> None:
        listening.listen(BACKLOG)
        listening.setblocking(False)
        self._listening.append(listening)
        asyncio.get_running_loop().add_reader(listening, self._accept, listening)

    def _accept(self, listening: socket.socket) -> None:
        try:
            accepted, peer = listening.accept()
        except OSError:
            return
        accepted.setblocking(False)
        local = accepted.family == socket.AF_UNIX
        if local and not is_ours(accepted):
            accepted.close()
            return
        if not local:
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        loop = asyncio.get_running_loop()
        host = "local" if local else str(peer[0])
        slot = self._admission.arrive(host, loop.time(), accepted.close)
        task = loop.create_task(self._connect(accepted, slot, local))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _connect(self, accepted: socket.socket, slot: ConnectionSlot, local: bool) -> None:
        try:
            transport, _ = await asyncio.get_running_loop().connect_accepted_socket(
                lambda: self._greet(slot, local), accepted
            )
        except OSError:
            slot.leave()
            accepted.close()
            return
        slot.transport = transport


def _remove_dead(directory: Path, port: int) -> None:
    """Remove the Unix sockets that killed gateways have left behind."""
    for path in directory.glob(f"{port}-*"):
        with socket.socket(socket.AF_UNIX) as probe:
            try:
                probe.connect(str(path))
            except ConnectionRefusedError:
                path.unlink(missing_ok=True)


def new_secret() -> str:
    """Generate a random 256-bit secret."""
    return secrets.token_urlsafe(32)
