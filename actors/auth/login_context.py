"""For whom a gateway is at work at the moment: what servers are told with each request.

Each client's requests are answered in a task of its own, and tasks begun there inherit its context.
So a login is said once, when the client logs on, and the router puts it on whatever leaves the
gateway. Where nothing was said it is nobody's, and a server refuses it: forgetting to say it can
give no rights.
"""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass

from rayft.actors.auth import users

__all__ = ["ACTING", "CLUSTER", "NOBODY", "Login"]


@dataclass(frozen=True, slots=True)
class Login:
    """``number`` as in ``users.py``; ``name``: the user's, empty where it is no user's."""

    number: int
    name: str = ""


NOBODY = Login(users.NOBODY)
CLUSTER = Login(users.CLUSTER)

ACTING: ContextVar[Login] = ContextVar("acting", default=NOBODY)
