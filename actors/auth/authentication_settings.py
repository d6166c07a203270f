"""The operator's settings for authentication and the first administrator."""

from __future__ import annotations

from dataclasses import dataclass, field

from rayft.actors.formats import appendable

__all__ = ["NO_AUTHENTICATION", "AuthenticationSettings"]


@appendable
@dataclass(frozen=True, slots=True)
class AuthenticationSettings:
    """Whether clients must log in, and the first administrator; alike on all servers."""

    enabled: bool = False
    # (name, hashed password) of the administrator that a cluster without users is given.
    administrator: tuple[str, str] | None = field(default=None, repr=False)


NO_AUTHENTICATION = AuthenticationSettings()
