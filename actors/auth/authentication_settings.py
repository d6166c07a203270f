"""Whether Bolt clients are asked who they are, and who the first one is."""

from __future__ import annotations

from dataclasses import dataclass, field

import rayft.actors.pickled_names  # noqa: F401
from rayft.actors.formats import set_fields

__all__ = ["NO_AUTHENTICATION", "AuthenticationSettings"]


@dataclass(frozen=True, slots=True)
class AuthenticationSettings:
    """What an operator has decided; the same for all servers, as far as he starts them alike."""

    __module__ = "actors.authentication_settings"  # for ever: see pickled_names.py

    enabled: bool = False
    # (name, hashed password) of the administrator that a cluster without users is given.
    administrator: tuple[str, str] | None = field(default=None, repr=False)

    __setstate__ = set_fields  # the command that starts gateways may be of another version


NO_AUTHENTICATION = AuthenticationSettings()
