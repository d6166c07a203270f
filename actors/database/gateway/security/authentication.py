"""Authenticates Bolt clients: the gateway's side of HELLO, LOGON and LOGOFF.

``tokens.py`` checks tokens; this module checks passwords.

The password never leaves the gateway. The gateway fetches the user's password hash from its own
server, which answers even without a leader, and compares it locally. The leader is asked only if
the comparison fails, because a follower may not know a new user or password yet. If the server has
just started and knows that it is behind, a failed comparison is not final.

Hashing is slow on purpose, and a driver opens many connections with the same credentials. So a
verified password is cached as a fast keyed digest, whose key exists only in this process. The cache
entry belongs to the login number (``users.py``), so a new password invalidates it. The logins of
one user name are checked one after the other, so equal ones share the first one's hash, and no
guess gets ahead of the count of wrong ones. Different users are checked on several cores.

Wrong passwords are counted per user and address, so that nobody can lock a user out from another
address. They are also counted per address alone, with a higher threshold, against attackers who try
many user names. Three mistakes are free; from then on each doubles the wait. The table of counts is
bounded, and evicts the entry with the oldest failure first. A gateway has only one such table,
because its other processes forward uncached passwords to its first process.

During a wait no password is compared, since accepting the right one would answer every guess. But
an application may share its address with the attacker, behind a proxy for instance. So at an
address from which the user has logged on before, logins are delayed instead of refused
(``_KnownAddress``).
"""

import asyncio
import hashlib
import hmac
import json
import secrets
import time
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from math import ceil, inf
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cachetools import FIFOCache, LRUCache
from msgspec import Struct, convert, field

from rayft.actors.base.errors import NotDone, NotLeader, OutcomeUnknown, Overloaded
from rayft.actors.base.logs import log
from rayft.actors.database.auth.authentication_settings import (
    NO_AUTHENTICATION,
    AuthenticationSettings,
    OidcSettings,
)
from rayft.actors.database.auth.password_worker import matches_aside, threads_for
from rayft.actors.database.auth.passwords import NO_PASSWORD, PASSWORD_BYTES_MAX
from rayft.actors.database.auth.user_changes import (
    AlterUser,
    Change,
    FirstAdministrator,
    change_record,
)
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.client import CLUSTER, Login
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.connections.admission import address_key
from rayft.actors.database.gateway.connections.load_balancing import answer_siblings, ask_first
from rayft.actors.database.gateway.security.password_resets import is_reset_done, store_reset
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.readers.sizing import usable_cores
from rayft.actors.database.rpc.requests import ChangeUsers, Identify, ShowUsers, StateRequest
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.platform.peer_accounts import Account
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.errors import GraphError

if TYPE_CHECKING:
    from rayft.actors.database.gateway.security.tokens import TokenVerifier


_PACKER = Packer()

# The capacity of the cache of verified passwords. An entry takes about 200 bytes.
PROVEN_MAX = 10_000
# The limit on user names that wait for password hashing, for each thread. The last one waits half a
# minute. The limit on connections that have not logged on bounds the logins of one name.
WAITING_MAX = 100
# The delay that each wrong password adds to the next login, at an address where the user has logged
# on before.
GUESS_SECONDS = 1.0
# The maximum time that a throttled login waits. It is shorter than the timeout of a sibling process
# that has forwarded the login.
DELAY_SECONDS_MAX = 15.0
# How long to wait for the leader to confirm a failed login. After that, the answer of the gateway's
# own server is final.
CONFIRM_SECONDS = 3.0
# How long a login waits while the cluster has no users. A new cluster gets its first administrator
# shortly after it has elected a leader.
FIRST_USER_SECONDS = 10.0
RETRY_SECONDS = 0.2

WRONG = "The user or the password is wrong, or the user is suspended."
NO_USERS = (
    "This cluster has no users yet. Start a server with --auth_administrator_file, or create the "
    "first user from Python: see docs/guides/users.md."
)

# A startup message for the operator, shown by the command and in the gateway's log.
NO_ADMINISTRATOR = (
    "this cluster has no administrator who can log on: stop this command, and start it again with "
    "--auth_administrator_file=FILE. The file has one line, name:password"
)
NOT_NEEDED = (
    "the cluster already has an administrator, so the one given to this command was ignored. No "
    "user or password was changed"
)
_WAS_RESET = (
    "the user {} has the password of --auth_administrator_file now. Keep that file until this "
    "server has been started without --auth_reset_password"
)
_WAS_RESET_BEFORE = (
    "no password was reset, because this server has used --auth_administrator_file for that "
    "already. Remove --auth_reset_password, or write the file again for another reset"
)


class LoginRefused(RequestFailed):
    """A login was refused.

    ``user`` is empty if no such user exists, because the name may be a password typed in the wrong
    field.
    """

    def __init__(self, code: str, message: str, user: str = "") -> None:
        super().__init__(code, message)
        self.user = user


@dataclass(frozen=True, slots=True)
class _UserIdentity:
    """A server's answer to the look-up of a user name (``user_registry.identity``)."""

    password: str | None
    login: int
    suspended: bool
    current: bool
    users: int
    administered: bool = False  # whether some user is an administrator
    failed_entry: int = 0  # the log entry that the server cannot apply


class _KnownAddress(Struct):
    """An address from which a user has logged on with the present password."""

    next_attempt_at: float = -inf
    # The digest of the last wrong password. Clients that repeat an outdated one are not guessing.
    last_guess: bytes = b""


class _WaitingLogins(Struct):
    """The logins of one user name that wait for their passwords to be checked."""

    count: int = 0
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    wrong: bytes = b""  # the digest of the password that was last found wrong


class Authenticator:
    """Checks the credentials of a gateway's clients. It belongs to the event loop."""

    def __init__(
        self,
        router: Router,
        settings: AuthenticationSettings = NO_AUTHENTICATION,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._caller = Caller(router)
        self._view = router.view
        self._settings = settings
        self.requires_login = settings.enabled
        self._clock = clock
        self._failures = LoginFailures(clock)
        self._key = secrets.token_bytes(32)
        # The digests of verified passwords, by login number.
        self._proven: FIFOCache[int, bytes] = FIFOCache(PROVEN_MAX)
        # Keyed by login number and client address.
        self._known: LRUCache[tuple[int, str], _KnownAddress] = LRUCache(PROVEN_MAX)
        self._threads = threads_for(usable_cores())
        self._hashing = asyncio.Semaphore(self._threads)
        self._waiting: dict[str, _WaitingLogins] = {}  # by user name
        # The socket name of the gateway's first process, if that process checks passwords for this
        # one.
        self._first = ""
        self._tokens: TokenVerifier | None = None
        if settings.oidc is not None:
            # Imported lazily, because it loads PyJWT.
            from rayft.actors.database.gateway.security import tokens

            self._tokens = tokens.TokenVerifier(
                OidcSettings(**settings.oidc), self._view.clock, self._role_names
            )

    async def log_on(
        self, token: Mapping[str, Any], host: str, account: Account = Account.OWNER
    ) -> Login:
        """Check the token of a client at ``host``, and return its login.

        Raises:
            RequestFailed: the credentials are wrong.
            NotDone: no server can verify them at the moment.
        """
        scheme = token.get("scheme", "none")
        if scheme == "bearer" and self._tokens is not None:
            return await self._tokens.log_on(token.get("credentials"))
        if scheme not in ("basic", "none"):
            raise _refused(
                f"The authentication scheme {scheme!r:.40} is not supported here: use 'basic' "
                "with a user name and a password. Tokens ('bearer') need --auth_oidc_issuer."
            )
        if not self.requires_login and await self._admits_unchecked(token, account):
            return CLUSTER
        return await self._log_on_user(token if scheme == "basic" else {}, host)

    async def _log_on_user(self, token: Mapping[str, Any], host: str) -> Login:
        name = token.get("principal")
        password = token.get("credentials")
        if not isinstance(name, str) or not isinstance(password, str):
            raise _refused("This server requires a user name and a password.")
        if len(password) > PASSWORD_BYTES_MAX:
            raise _refused(WRONG)
        identity = await self._prove(name, password, host)
        return Login(identity.login, name)

    async def _admits_unchecked(self, token: Mapping[str, Any], account: Account) -> bool:
        """Whether a client is an administrator without a check, where logins are not required."""
        return True

    async def _prove(self, name: str, password: str, host: str) -> _UserIdentity:
        """Verify a user's password, and return the user. Raises ``LoginRefused`` or ``NotDone``.

        The cache is tried first, if the user has logged on from this address before. Otherwise the
        login goes to the gateway's first process, or waits here for its turn to be hashed.
        """
        identity = await self._identify(name)
        address = address_key(host)
        if await self._prove_with_delay(identity, password, address):
            return identity
        if name not in self._waiting and len(self._waiting) >= WAITING_MAX * self._threads:
            raise Overloaded(
                f"{len(self._waiting)} users are already waiting for their passwords to be "
                "checked. Try again."
            )
        waiting = self._waiting.setdefault(name, _WaitingLogins())
        waiting.count += 1
        try:
            proven = await self._ask_first(name, password, host) if self._first else None
            if proven is None:
                async with waiting.lock:
                    proven = await self._prove_slowly(identity, name, password, host)
        finally:
            waiting.count -= 1
            if not waiting.count:
                del self._waiting[name]
        self._known.setdefault((proven.login, address), _KnownAddress())
        return proven

    async def _prove_with_delay(self, identity: _UserIdentity, password: str, address: str) -> bool:
        """Check a password against the cache of verified ones, after any throttling delay.

        Returns False unless the user has logged on from ``address`` before.

        A wrong password delays later logins. It is counted before this login waits, so an attacker
        gains nothing by opening more connections or by disconnecting early.
        """
        known_address = self._known.get((identity.login, address))
        now = self._clock()
        if known_address is None:
            return False
        wait = known_address.next_attempt_at - now
        digest = self._digest(identity, password)
        # A wait that is too long, or a repeated wrong password, takes the slow way instead.
        if wait > (0.0 if self._first else DELAY_SECONDS_MAX) or digest == known_address.last_guess:
            return False
        is_right = self._is_proven(identity, password)
        if not (is_right or identity.suspended):
            # Only the gateway's first process makes logins wait, so that they share one queue. Any
            # other process sets a long delay, during which it forwards logins to the first.
            delay = FORGET_SECONDS if self._first else GUESS_SECONDS
            # Starting in the past makes the first few mistakes cause no wait.
            earliest = now - (FREE_BY_USER - 1) * GUESS_SECONDS
            known_address.next_attempt_at = max(known_address.next_attempt_at, earliest) + delay
            known_address.last_guess = digest
        if wait > 0:
            await asyncio.sleep(wait)
        return is_right

    async def _is_only_password(self, given: str, password: str) -> bool:
        """Check the one password of a port, as that of a user who has logged on before.

        So a client that repeats an outdated password delays nobody. Raises ``LoginRefused`` while
        too many guesses wait.
        """
        identity = _UserIdentity(None, CLUSTER.number, False, True, 0)
        self._remember(identity, password)
        known_address = self._known.setdefault((identity.login, ""), _KnownAddress())
        if (wait := known_address.next_attempt_at - self._clock() - DELAY_SECONDS_MAX) > 0:
            raise _throttled(wait)
        return await self._prove_with_delay(identity, given, "")

    async def _prove_slowly(
        self, identity: _UserIdentity, name: str, password: str, host: str
    ) -> _UserIdentity:
        """Verify a password that may need hashing. The caller holds the user name's lock."""
        self._check_not_throttled(identity, name, host)
        if self._is_proven(identity, password):  # another connection has verified it meanwhile
            return identity
        async with self._hashing:
            # Guesses for other names may have failed meanwhile.
            self._check_not_throttled(identity, name, host)
            return await self._prove_by_hash(identity, name, password, host)

    def _check_not_throttled(self, identity: _UserIdentity, name: str, host: str) -> None:
        if (wait := self._failures.wait(name, host)) > 0:
            raise _throttled(wait, name if identity.password else "")

    async def _prove_by_hash(
        self, identity: _UserIdentity, name: str, password: str, host: str
    ) -> _UserIdentity:
        """Compare a password with the stored hash. On a mismatch, try the leader's newer hash."""
        waiting = self._waiting[name]
        if not await self._matches(identity, password, waiting):
            newer = await self._confirm(name, identity)
            is_unchanged = (newer.login, newer.password) == (identity.login, identity.password)
            identity = newer
            if is_unchanged or not await self._matches(newer, password, waiting):
                self._failures.note(name, host)
                who = name if newer.password else ""
                log.warning("wrong user or password", user=who or "(unknown)", host=host)
                raise _refused(WRONG if newer.users else NO_USERS, who)
        self._failures.forgive(name, host)
        return identity

    # --- sibling processes

    def defer_to(self, place: str) -> None:
        """Forward uncached passwords to the gateway's first process, while that is running."""
        self._first = place

    async def serve_siblings(self, place: str) -> None:
        """Check the passwords that the gateway's other processes forward, until cancelled."""
        await answer_siblings(place, self._answer_sibling)

    async def _answer_sibling(self, question: bytes) -> bytes:
        answer: dict[str, Any]
        try:
            answer = asdict(await self._prove(*json.loads(question)))
        except LoginRefused as error:
            answer = {"refused": [error.code, error.message, error.user]}
        except NotDone as error:
            answer = {"overloaded" if isinstance(error, Overloaded) else "not_done": str(error)}
        return json.dumps(answer).encode()

    async def _ask_first(self, name: str, password: str, host: str) -> _UserIdentity | None:
        """Run ``_prove`` in the first process. Returns None if that process is gone."""
        if not (data := await ask_first(self._first, json.dumps([name, password, host]).encode())):
            return None
        answer = json.loads(data)
        if "refused" in answer:
            raise LoginRefused(*answer["refused"])
        if "overloaded" in answer:
            raise Overloaded(answer["overloaded"])
        if "not_done" in answer:
            raise NotLeader(answer["not_done"])
        self._remember(identity := convert(answer, _UserIdentity), password)
        return identity

    # ----------------------------------------------------------------- passwords

    def _digest(self, identity: _UserIdentity, password: str) -> bytes:
        data = identity.login.to_bytes(8) + password.encode("utf-8", "surrogatepass")
        return hashlib.blake2b(data, key=self._key).digest()

    def _is_proven(self, identity: _UserIdentity, password: str) -> bool:
        """Whether the cache of verified passwords has this one, and the user is not suspended."""
        cached_digest = self._proven.get(identity.login)
        return (
            cached_digest is not None
            and not identity.suspended
            and hmac.compare_digest(cached_digest, self._digest(identity, password))
        )

    async def _matches(
        self, identity: _UserIdentity, password: str, waiting: _WaitingLogins
    ) -> bool:
        """Check a password against a user's hash. An unknown user takes just as long."""
        if (digest := self._digest(identity, password)) == waiting.wrong:
            return False
        right = await matches_aside(password, identity.password or NO_PASSWORD)
        if not right or identity.password is None or identity.suspended:
            waiting.wrong = digest
            return False
        self._remember(identity, password)
        return True

    def _remember(self, identity: _UserIdentity, password: str) -> None:
        self._proven[identity.login] = self._digest(identity, password)

    # ----------------------------------------------------------------- servers

    async def _identify(self, name: str) -> _UserIdentity:
        """Look a user up on the home server, or on any other if that does not answer.

        A server that knows no users may just be behind, so the search goes on for
        ``FIRST_USER_SECONDS`` before such an answer counts.
        """
        deadline = self._clock() + FIRST_USER_SECONDS
        while True:
            without_users = None
            failure = ""
            for caller, server in self._servers():
                identity = await self._ask(caller, server, name)
                # The server is stuck at a log entry, and never got to know the users.
                if identity is not None and identity.failed_entry and not identity.users:
                    if not caller.view.leader:
                        failure = failure or _failed_entry_text(server, identity.failed_entry)
                    continue
                # With tokens, a cluster may never have a user with a password.
                may_have_no_users = (
                    self._tokens is not None and self._settings.administrator is None
                )
                if identity is not None and (identity.users or may_have_no_users):
                    return identity
                without_users = without_users or identity
                is_member = caller.view.may_read(server)
                # With one group, a member's empty answer ends this pass.
                if identity and is_member and not caller.router.locator.has_groups:
                    break
            if failure:
                raise NotLeader(failure)
            if self._clock() > deadline:
                if without_users is not None:
                    return without_users
                raise NotLeader("No server answers, so nobody can log on. Try again.")
            await asyncio.sleep(RETRY_SECONDS)

    async def _has_users(self) -> bool:
        """Whether any user exists. Raises ``NotLeader`` if no server can say."""
        deadline = self._clock() + FIRST_USER_SECONDS
        while self._clock() < deadline:
            for caller, server in self._servers():
                identity = await self._ask(caller, server, "")
                if identity and (
                    identity.users or (identity.current and caller.view.may_read(server))
                ):
                    return bool(identity.users)
            await asyncio.sleep(RETRY_SECONDS / 4)
        raise NotLeader("No server knows yet whether there are users. Try again.")

    async def has_administrator(self) -> bool:
        """Whether some server that answers now knows of an administrator."""
        for caller, server in self._servers():
            if (identity := await self._ask(caller, server, "")) and identity.administered:
                return True
        return False

    def _servers(self) -> list[tuple[Caller, int]]:
        """The servers that can look up a user, local ones first. Every group stores the users."""
        deliveries = self._caller.router.locator.by_health()
        callers = [self._caller.in_group(delivery.group) for delivery in deliveries]
        servers = [(caller, server) for caller in callers for server in sorted(caller.view.servers)]
        servers.sort(key=lambda pair: pair[1] != self._view.home)
        # Prefer members: this host runs a server for the first group even if it is not a member.
        if len(callers) > 1:
            servers.sort(key=lambda pair: not pair[0].view.may_read(pair[1]))
        return servers

    async def _ask(self, caller: Caller, server: int, name: str) -> _UserIdentity | None:
        try:
            answer = await caller.ask(server, Identify(name=name, read_only=True))
            return convert(answer, _UserIdentity)
        except ServerLost, TimeoutError, GraphError:
            return None

    async def _role_names(self) -> set[str] | None:
        try:
            request = ShowUsers(wanted="roles", read_only=True)
            caller = self._caller.in_any_group()
            return set((await caller.ask(caller.own_or_member(), request))["roles"])
        except ServerLost, TimeoutError, GraphError:
            return None

    async def _confirm(self, name: str, known: _UserIdentity) -> _UserIdentity:
        """Look a user up on the leader; fall back on ``known`` if that is current enough."""
        caller = self._caller.in_any_group()
        try:
            if caller.view.leader or not known.current:
                async with asyncio.timeout(CONFIRM_SECONDS):
                    return convert(await caller.read(Identify(name=name)), _UserIdentity)
        except NotDone, TimeoutError, GraphError:
            pass
        if not known.current:
            raise NotLeader(
                "This server has just started and does not know all users yet, and there is no "
                "leader to ask. Try again."
            )
        return known

    # ----------------------------------------------------------------- the first administrator

    async def make_administrator(self, directory: Path | None = None) -> str:
        """Create the configured first administrator, unless the cluster already has one.

        Every gateway tries this at each start, and the leader accepts only the first attempt.
        Waits for the outcome, and returns a notice for the operator, or "" if there is nothing to
        report. ``directory`` is the server's, which records the reset of a lost password.
        """
        if not self._settings.enabled:
            return ""
        configured = self._settings.administrator  # the name and the password's hash
        if configured is not None and self._settings.resets_password:
            return await self._reset_password(*configured, directory)
        if configured is not None and (
            refusal := await self._offer(FirstAdministrator(*configured))
        ):
            return f"no administrator was created: {refusal}"
        users = await self._ask_until_answered(ShowUsers())
        if not any("admin" in user["roles"] and not user["suspended"] for user in users):
            # A user can be an administrator without having the role admin.
            anybody = await self._ask_until_answered(Identify(name=""))
            if not anybody.get("administered") and self._tokens is None:
                return NO_ADMINISTRATOR
        if configured is None:
            return ""
        # Each start hashes the password with a new salt, so an equal hash was stored by this start.
        stored = await self._ask_until_answered(Identify(name=configured[0]))
        return "" if stored["password"] == configured[1] else NOT_NEEDED

    async def _reset_password(self, name: str, password: str, directory: Path | None) -> str:
        """Give a user the hashed ``password`` once, and return a notice for the operator."""
        written_ns = self._settings.password_written_ns
        if directory and is_reset_done(directory, written_ns):
            return _WAS_RESET_BEFORE
        stored = await self._ask_until_answered(Identify(name=name))
        change = AlterUser(name, password, change_required=False)
        if stored["password"] != password and (refusal := await self._offer(change)):
            return f"no password was reset: {refusal}"
        if directory:
            while not DataDirectory.holds_identity(directory):  # a new server's must stay empty
                await asyncio.sleep(RETRY_SECONDS)
            try:
                store_reset(directory, written_ns)
            except OSError as error:
                log.error("cannot store that a password was reset", reason=str(error))
        return _WAS_RESET.format(name)

    async def _offer(self, change: Change) -> str:
        """Ask the leader to make a change of users; return its refusal, or ""."""
        request = ChangeUsers(change=_PACKER.pack(change_record(change)))
        while True:
            try:
                await self._caller.write(request)
                return ""
            except NotDone, OutcomeUnknown:
                pass
            except GraphError as error:
                # Transient errors are normal during an upgrade.
                if not error.code.startswith("Neo.TransientError."):
                    return error.message
            await asyncio.sleep(RETRY_SECONDS)

    async def _ask_until_answered(self, request: StateRequest) -> Any:
        """Send a read to the leader, and retry until it is answered."""
        while True:
            try:
                return await self._caller.read(request)
            except NotDone, GraphError:
                await asyncio.sleep(RETRY_SECONDS)


def _failed_entry_text(server: int, index: int) -> str:
    """The refusal of a login. It leaves out the failure's cause, which may quote data."""
    return (
        f"Nobody can log on: no server leads, and server {server} cannot apply log entry {index}. "
        "Its output has the cause. Start the other servers. If none can apply the entry, start a "
        "version without the bug, or stop all servers and discard this entry and all later ones: "
        f"rayft recover DIRECTORY --before-entry {index}"
    )


def _refused(message: str, user: str = "") -> LoginRefused:
    return LoginRefused(codes.UNAUTHORIZED, message, user)


def _throttled(seconds: float, user: str = "") -> LoginRefused:
    message = f"Too many wrong passwords. Try again in {ceil(seconds)} s or later."
    return LoginRefused(codes.AUTHENTICATION_RATE_LIMIT, message, user)


# Login throttling: the number of wrong passwords at which delays begin, and the range of delays.

FREE_BY_USER = 3
FREE_BY_ADDRESS = 30
WAIT_SECONDS_MIN = 1.0
WAIT_SECONDS_MAX = 60.0
# Failed logins are forgotten after this time without another failure.
FORGET_SECONDS = 600.0
ENTRIES_MAX = 10_000


class _UserRecord(Struct):
    """The recent failed logins under one key of ``LoginFailures``, and the wait that they cause."""

    count: int = 0
    last: float = 0.0  # the time of the last failure
    until: float = 0.0  # logins are refused until this time


class LoginFailures:
    """Counts wrong passwords, and delays further logins. ``clock`` is monotonic."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        # The record whose last failure is the oldest is evicted first.
        self._records: FIFOCache[tuple[str, str], _UserRecord] = FIFOCache(ENTRIES_MAX)

    def wait(self, name: str, host: str) -> float:
        """The seconds that a user must wait before the next login from ``host``; 0 for none."""
        now = self._clock()
        records = (self._records.get(key) for key, _ in _keys(name, host))
        return max(0.0, *(record.until - now for record in records if record), 0.0)

    def note(self, name: str, host: str) -> None:
        """Count a wrong password against the user at ``host``, and against the host."""
        now = self._clock()
        for key, free in _keys(name, host):
            record = self._records.pop(key, None)
            if record is None or now - record.last > FORGET_SECONDS:
                record = _UserRecord()
            self._records[key] = record
            record.count += 1
            record.last = now
            if record.count >= free:
                doubled = WAIT_SECONDS_MIN * 2.0 ** min(record.count - free, 10)
                record.until = now + min(doubled, WAIT_SECONDS_MAX)

    def forgive(self, name: str, host: str) -> None:
        """Clear a user's failures at ``host`` after a login. The host's own count stays."""
        self._records.pop(_keys(name, host)[0][0], None)


def _keys(name: str, host: str) -> tuple[tuple[tuple[str, str], int], ...]:
    """The two keys under which a failure counts, each with the count at which waits begin.

    The first key is for the user at this address, and the second for the address alone.
    """
    network = address_key(host)
    return ((name, network), FREE_BY_USER), (("", network), FREE_BY_ADDRESS)
