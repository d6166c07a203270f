"""Renews the bearer tokens with which a handle logs in, such as those of single sign-on.

A program may pass a function as ``auth``. ``BoltConnection`` calls it for each new connection, and
notes when the token expires. The pool replaces the connection shortly before that time.
"""

from __future__ import annotations

import base64
import json
import math
from collections.abc import Callable, Mapping

# A connection is replaced this many seconds before its token expires.
MARGIN_SECONDS = 5.0


class RenewedToken(dict[str, str]):
    """A Bolt ``bearer`` token whose credentials come from ``fetch`` for each new connection."""

    def __init__(self, fetch: Callable[[], str]) -> None:
        super().__init__(scheme="bearer")
        self.fetch = fetch


def token_to_send(token: Mapping[str, str]) -> tuple[dict[str, str], float]:
    """Return the token for a new connection, and the Unix time at which to replace it."""
    if not isinstance(token, RenewedToken):
        return dict(token), math.inf
    text = token.fetch()
    if not isinstance(text, str):
        raise TypeError("the function that was given as auth must return a token, as a string")
    return {**token, "credentials": text}, _expiry(text) - MARGIN_SECONDS


def _expiry(text: str) -> float:
    """Return the claim ``exp`` of a JSON Web Token, or infinity. Only the server verifies it."""
    try:
        return float(json.loads(base64.urlsafe_b64decode(text.split(".")[1] + "=="))["exp"])
    except ValueError, LookupError, TypeError:
        return math.inf
