"""The operator's authentication settings: the first administrator and the OIDC issuer."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from rayft.actors.base.config import is_loopback
from rayft.actors.base.formats import appendable


@dataclass(frozen=True, slots=True)
class OidcSettings:
    """The issuer whose tokens clients may log on with, and the mapping of claims to a user."""

    issuer: str
    audience: Sequence[str]  # a token must be for one of these
    jwks_uri: str = ""  # the URL of the signing keys; if empty, it comes from discovery
    discovery_uri: str = ""  # if empty, /.well-known/openid-configuration below the issuer's URL
    username_claim: str = "sub"
    groups_claim: str = "groups"
    # The roles of each group. If this is empty, each group means the role of the same name.
    group_to_role: Mapping[str, Sequence[str]] = field(default_factory=dict)

    @property
    def discovery_url(self) -> str:
        return self.discovery_uri or f"{self.issuer.rstrip('/')}/.well-known/openid-configuration"


def url_problem(url: str) -> str:
    """Why an issuer's keys may not be fetched from a URL; empty if they may."""
    try:
        parts = urlsplit(url)
        is_url = bool(parts.hostname) and parts.port != 0 and url.startswith(("https:", "http:"))
    except ValueError:
        is_url = False
    if not is_url or not url.isascii() or " " in url:
        return "this is not an https URL"
    if parts.scheme == "http" and not is_loopback(parts.hostname or ""):
        return "without https, anybody on the network could replace the signing keys"
    return ""


@appendable
@dataclass(frozen=True, slots=True)
class AuthenticationSettings:
    """Whether and how clients must log in. All servers should have the same settings."""

    enabled: bool = False
    # (name, hashed password) of the administrator that a cluster without users is given.
    administrator: tuple[str, str] | None = field(default=None, repr=False)
    # The fields of ``OidcSettings`` as a mapping, which is how the last release unpickles them.
    oidc: Mapping[str, Any] | None = None
    # Whether ``administrator`` names an existing user, who is given that password.
    resets_password: bool = False
    # For a reset: when the file with that password was written, as its modification time.
    password_written_ns: int = 0


NO_AUTHENTICATION = AuthenticationSettings()
