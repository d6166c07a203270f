"""The steps that the gateway's I/O-free code yields in order to send a request or to sleep.

Code without I/O is written as generators. A generator yields a step, and whoever runs it resumes it
with the step's result, or throws the step's error into it. ``Router`` performs the two steps here.
"""

from collections.abc import Generator
from typing import Any

from msgspec import Struct

from rayft.actors.database.rpc.requests import Request


class GatewayStep(Struct, gc=False):
    """An operation that a generator waits for; the base class of ``Ask`` and ``Sleep``."""


class Ask(GatewayStep):
    """The step that sends a request to a living server. Its result is the ``Reply``.

    Ends with ``ServerLost``, or with ``TimeoutError`` at the deadline.
    """

    server: int
    request: Request
    deadline: float
    # Seconds to keep waiting for the reply after the server has stepped down as the leader. For a
    # reader that reports ``Status.RUNNING``, the deadline is extended by this time.
    patience: float


class Sleep(GatewayStep):
    """The step that waits for ``seconds``. With ``for_leader``, a new leader ends it early."""

    seconds: float
    for_leader: bool = False
    group: int = 0  # the group whose new leader ends the sleep


type Steps[T] = Generator[GatewayStep, Any, T]


class ServerLost(Exception):
    """The server died, or lost the leadership, before it answered."""

    incarnation = 0  # identifies the process that had the request; 0 if it was never sent


class AnswerLost(ServerLost):
    """The server has answered, and its answer is lost."""
