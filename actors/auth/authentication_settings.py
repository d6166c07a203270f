"""Whether Bolt clients are asked who they are, and who the first one is."""

from __future__ import annotations

from dataclasses import dataclass, field

from rayft.actors.formats import appendable

__all__ = ["NO_AUTHENTICATION", "AuthenticationSettings"]


@appendable
@dataclass(frozen=True, slots=True)
class AuthenticationSettings:
    """What an operator has decided; the same for all servers, as far as he starts them alike."""

    enabled: bool = False
    # (name, hashed password) of the administrator that a cluster without users is given.
    administrator: tuple[str, str] | None = field(default=None, repr=False)


NO_AUTHENTICATION = AuthenticationSettings()
