"""The values that a ``Session`` returns to the code that runs it.

A session does no I/O. It returns ``SessionEffects``: the bytes to write, and at most one *step* for
which it waits. This module defines the steps that ``connections/bolt_protocol.py`` performs itself.
The steps that reach a server are in ``cluster/steps.py``.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from rayft.actors.database.databases.directory import DEFAULT_DATABASE
from rayft.actors.database.gateway.cluster.steps import GatewayStep
from rayft.actors.database.rpc.requests import Request, Statement
from rayft.graph.cypher.syntax.commands import Command

# A change of users or settings that is made when its transaction commits. It returns its log index.
HeldChange = Callable[[], Awaitable[int]]
# A callback that records a request's metrics: its message name, outcome and duration in seconds.
Measure = Callable[[str, str, float], None]


class Drain(GatewayStep):
    """The step that waits until the client's write buffer has drained (backpressure)."""


class LogOn(GatewayStep):
    """The step that checks the token of HELLO or LOGON. Its result is a ``Login``."""

    token: dict[str, Any]


class Execute(GatewayStep):
    """The step that executes a command: a statement that the gateway handles at least in part.

    The result is a ``Reply`` with the whole answer, or the ``Statement`` that a server is to run.
    """

    command: Command
    statement: Statement
    explicit: bool  # the command is part of an explicit transaction
    read_only: bool
    # Collects the change that is deferred until COMMIT; None if the transaction has run a query.
    held: list[HeldChange] | None
    database: str = ""  # from the USE clause or the session; empty for the home database
    database_named: bool = False  # BEGIN, RUN or a USE clause has named that database
    # The database name for the result summary; empty if it is unknown.
    shown_database: str = DEFAULT_DATABASE
    timeout_ms: int = 0  # the client's own timeout


class ApplyDeferred(GatewayStep):
    """The step that makes a transaction's deferred change. Its result is the log index."""

    change: HeldChange


class AnsweredRequest(Struct):
    """The record of an answered Bolt request, for the audit log."""

    request: Any
    code: str  # the error code; empty after a success
    user: str  # who asked, or who failed to log on
    database: str  # the newest statement's database, if known
    impersonated: str  # the user whom ``user`` impersonates


class SessionEffects(Struct):
    """The effects that a session asks for, to be performed in the order of the fields."""

    abandon: bool = False  # give up the step that is under way
    output: list[bytes] = []  # for the client
    notices: list[tuple[Request, int]] = []  # for ``Router.notify``
    answered: list[AnsweredRequest] = []  # for the audit log
    step: GatewayStep | None = None  # to be started; ``Session.resume`` takes its result
    close: bool = False  # end the connection
