"""A gateway's short-lived cache of resolved database names.

Gateways have no directory of databases: a request names its database, and the server resolves the
name. But ROUTE and BEGIN are answered at the gateway, and must tell a driver its home database.
Drivers then name that database for the rest of their session. So an answer is cached only for
``FRESH_SECONDS``, and a command that may change a home database waits for that time before it
returns (``commands/context.py``). Afterwards no gateway tells a driver the old home database.
"""

from collections.abc import Hashable
from typing import Final

from cachetools import FIFOCache

# The lifetime of a cached answer, counted from the time of the request.
FRESH_SECONDS: Final = 0.1
NAMES_MAX: Final = 4_096


class DatabaseNames:
    """Caches the database names that servers have resolved, keyed by user and requested name."""

    def __init__(self) -> None:
        self._answers: FIFOCache[Hashable, tuple[str, float]] = FIFOCache(NAMES_MAX)

    def fresh(self, key: Hashable, now: float) -> str:
        """Return the cached name, or "" if it is missing or has expired."""
        name, until = self._answers.get(key, ("", 0.0))
        return name if now < until else ""

    def last(self, key: Hashable) -> str:
        """Return the cached name even if it has expired, for use when no server answers."""
        return self._answers.get(key, ("", 0.0))[0]

    def remember(self, key: Hashable, name: str, now: float) -> None:
        self._answers[key] = name, now + FRESH_SECONDS

    def forget(self, key: Hashable) -> None:
        self._answers.pop(key, None)

    def clear(self) -> None:
        """Forget all names, because databases or users have been changed."""
        self._answers.clear()
