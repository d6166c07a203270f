"""Verifies logins with JSON Web Tokens from an OpenID Connect issuer (Bolt's scheme ``bearer``).

The gateway verifies a token, and takes the user's name and roles from its claims. Those travel with
each request (``requests.TokenUser``); the token itself never leaves the gateway. Such a user is not
in the replicated state, but the roles are, so their privileges may change while the user is logged
on.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Any, Final

import jwt
from cachetools import FIFOCache

from rayft.actors.base.logs import log
from rayft.actors.database.auth.authentication_settings import OidcSettings
from rayft.actors.database.auth.roles import PUBLIC
from rayft.actors.database.auth.users import NOBODY, is_stored_name
from rayft.actors.database.gateway.cluster.client import Login
from rayft.actors.database.gateway.security.issuer_keys import IssuerKeys, Key
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.rpc.requests import TokenUser
from rayft.bolt import status as codes

# Only public-key algorithms: with a shared secret, anybody who can verify could also sign.
ALGORITHMS: Final = (
    *(family + bits for family in ("RS", "PS", "ES") for bits in ("256", "384", "512")),
    "EdDSA",
)
NAME_CHARS_MAX: Final = 256
# The tolerated clock skew: how far the issuer's clock may be ahead, for the claim ``nbf``.
SKEW_SECONDS: Final = 60
# The capacity of the set of seen groups, which ensures that a group without a role is logged only
# once.
_SEEN_GROUPS_MAX: Final = 10_000


class TokenVerifier:
    """Verifies the tokens of one issuer.

    It belongs to the event loop, and ``clock`` is ``ClusterView.clock``.

    ``role_names`` gives the names of the cluster's roles, or None if no server answers.
    """

    def __init__(
        self,
        settings: OidcSettings,
        clock: Callable[[], float],
        role_names: Callable[[], Awaitable[Collection[str] | None]] | None = None,
    ) -> None:
        self._role_names = role_names
        # The keys are hashes of group names, since a name may be long.
        self._seen_groups: FIFOCache[int, None] = FIFOCache(_SEEN_GROUPS_MAX)
        self._settings = settings
        self._clock = clock
        self._keys = IssuerKeys(settings, clock)

    async def log_on(self, token: Any) -> Login:
        """Verify a token, and return its login.

        Raises:
            RequestFailed: the token is not valid, or has expired.
            NotDone: the issuer's keys cannot be fetched.
        """
        header = self._header(token)
        claims = await asyncio.to_thread(self._verified, token, header, await self._keys.current())
        if claims is None:  # the issuer may have a new key
            keys = await self._keys.renewed()
            claims = await asyncio.to_thread(self._verified, token, header, keys)
        if claims is None:
            raise _refused("it is not signed by any key of the issuer")
        name = _claim(claims, self._settings.username_claim)
        if not (isinstance(name, str) and 1 <= len(name) <= NAME_CHARS_MAX and name.isprintable()):
            raise _refused(f"its claim '{self._settings.username_claim}' is not a user's name")
        expiry = claims["exp"]
        if type(expiry) not in (int, float) or not 0 <= expiry < math.ldexp(1, 53):
            raise _refused("its claim 'exp' is not a time")
        seconds_left = expiry - time.time()
        if seconds_left <= 0:
            raise RequestFailed(codes.TOKEN_EXPIRED, "The token has expired. Fetch a new one.")
        expires = self._clock() + seconds_left
        roles = {group: self._roles(group) for group in self._groups(name, claims)}
        await self._log_groups_without_roles(name, roles)
        user = TokenUser(name, tuple(sorted(set[str]().union(*roles.values()))))
        return Login(NOBODY, name, token_user=user, expires=expires)

    def _header(self, token: Any) -> Mapping[str, Any]:
        """Return a token's header.

        A malformed token, or one with the wrong algorithm or issuer, is refused here, before any
        key is fetched.
        """
        try:
            header = jwt.get_unverified_header(token)
            issuer = jwt.decode(token, options={"verify_signature": False}).get("iss")
        except jwt.PyJWTError, RecursionError, ValueError:
            raise _refused("it is not a JSON Web Token") from None
        if header.get("alg") not in ALGORITHMS:
            raise _refused(f"its algorithm is none of {', '.join(ALGORITHMS)}")
        if issuer != self._settings.issuer:
            raise _refused("its issuer differs from --auth_oidc_issuer")
        return header

    def _verified(
        self, token: str, header: Mapping[str, Any], keys: Iterable[Key]
    ) -> dict[str, Any] | None:
        """Verify a token, and return its claims; None if its signature matches none of ``keys``."""
        algorithm = header["alg"]
        key_id = header.get("kid")
        for key in keys:
            if key_id not in (None, key.get("kid")) or key.get("alg", algorithm) != algorithm:
                continue
            try:
                public_key = jwt.PyJWK(dict(key), algorithm)
            except jwt.PyJWTError, ValueError, TypeError:
                # The key is of another kind, or damaged.
                continue
            try:
                return jwt.decode(
                    token,
                    public_key,
                    algorithms=[algorithm],
                    audience=self._settings.audience,
                    issuer=self._settings.issuer,
                    leeway=SKEW_SECONDS,
                    # ``log_on`` checks the expiry later, so that only an otherwise valid token is
                    # reported as expired.
                    options={"require": ["exp"], "verify_exp": False, "verify_iat": False},
                )
            except jwt.InvalidSignatureError, jwt.InvalidKeyError:
                continue
            except jwt.InvalidAudienceError:
                raise _refused("its audience differs from --auth_oidc_audience") from None
            except (jwt.PyJWTError, TypeError, OverflowError) as error:
                raise _refused(str(error).rstrip(".")) from None
        return None

    def _groups(self, user: str, claims: Mapping[str, Any]) -> list[str]:
        """Extract the user's groups from a token. The claim may be a list or a single name."""
        claim = _claim(claims, self._settings.groups_claim)
        if claim is None:  # Microsoft Entra omits the claim for a user in more than 200 groups
            log.warning("a token has no groups", user=user, claim=self._settings.groups_claim)
        return [g for g in (claim if isinstance(claim, list) else [claim]) if isinstance(g, str)]

    def _roles(self, group: str) -> set[str]:
        """Map a token's group to roles.

        Keycloak's group paths begin with a slash, which the configured mapping may omit.
        """
        mapping = self._settings.group_to_role
        mapped = mapping.get(group if group in mapping else group.removeprefix("/"), ())
        return {role for role in (mapped if mapping else (group,)) if is_stored_name(role)} - {
            PUBLIC
        }

    async def _log_groups_without_roles(self, user: str, roles: Mapping[str, set[str]]) -> None:
        """Warn once about each group that maps to no role, or to a role that does not exist."""
        new_groups = [group for group in roles if hash(group) not in self._seen_groups]
        if not new_groups:
            return
        self._seen_groups.update(dict.fromkeys(map(hash, new_groups)))
        existing_roles = await self._role_names() if self._role_names else None
        if unmapped := [
            g
            for g in new_groups
            if not roles[g] or (existing_roles and roles[g].difference(existing_roles))
        ]:
            log.warning("groups of a token map to no role", user=user, groups=sorted(unmapped))


def _claim(claims: Mapping[str, Any], name: str) -> Any:
    """Look up a claim by its exact name, or else treat the name as a dotted path such as "a.b"."""
    if name in claims:
        return claims[name]
    value: Any = claims
    for part in name.split("."):
        value = value.get(part) if isinstance(value, dict) else None
    return value


def _refused(reason: str) -> RequestFailed:
    log.warning("a token was refused", reason=reason)
    return RequestFailed(codes.UNAUTHORIZED, f"The token is not valid: {reason}.")
