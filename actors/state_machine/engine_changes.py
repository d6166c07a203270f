"""Registering users' functions, and setting the default language: the leader's side.

Each change is an entry of its own in the log (``FunctionChanged``, ``LanguageChanged``), so all
servers take it at one index and make a new engine, it is in snapshots, and a new server gets it
with them. A function is checked before it is proposed: for a name that is taken, for size, and that
it can be loaded here.
"""

from __future__ import annotations

from collections.abc import Callable

from rayft.actors import formats, limits
from rayft.actors.execution.engine_factory import FORBIDDEN
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.query_service import Executed, QueryService
from rayft.actors.execution.user_code import read_registration
from rayft.actors.rpc import requests
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.state_machine import log_commands
from rayft.actors.state_machine.log_commands import FunctionChanged, LanguageChanged, TransactionId
from rayft.actors.state_machine.replica import Replica
from rayft.actors.state_machine.restore import Propose
from rayft.bolt import status as codes
from rayft.graph.cypher.functions.reserved import RESERVED_NAMES
from rayft.graph.cypher.procedures.procedures import BUILT_IN
from rayft.graph.errors import GraphError
from rayft.graph.rights import Right

__all__ = ["EngineChanges"]


class EngineChanges:
    """See the module. Belongs to the state machine's thread; arguments as for ``Restorer``."""

    def __init__(
        self,
        replica: Replica,
        service: QueryService,
        *,
        propose: Propose,
        room: Callable[[], bool],
    ) -> None:
        self._replica = replica
        self._service = service
        self._propose = propose
        self._room = room

    def submit(self, item: PendingRequest) -> None:
        """REGISTER or SET_LANGUAGE."""
        request, term = item.request, self._replica.leading_term
        if not term or request.term != term:
            self._service.reply(item, Reply(request.id, Status.NOT_LEADER, request.term))
        elif not self._room():
            self._service.reply(item, Reply(request.id, Status.OVERLOADED))
        else:
            try:
                payload = self._command(item)
            except (GraphError, ValueError) as error:
                failure = error if isinstance(error, GraphError) else GraphError(str(error))
                self._service.reply(item, self._service.failed(item, failure))
                return
            self._propose(payload, (), [Executed(item)])

    def _command(self, item: PendingRequest) -> bytes:
        """The log entry for a request."""
        request = item.request
        identity = TransactionId(item.gateway, request.id, request.acknowledged)
        if isinstance(request, requests.SetLanguage):
            formats.require(formats.DEFAULT_LANGUAGE, self._replica.format, "A default language")
            return log_commands.encode_language(LanguageChanged(request.version, identity))
        name, registration = request.name, request.registration
        self._check(name, registration)
        return log_commands.encode_function(FunctionChanged(name, registration, identity))

    def _check(self, name: str, registration: bytes) -> None:
        if not self._service.settings.user_functions:
            raise GraphError(f"{FORBIDDEN} Nothing was done.", code=codes.FORBIDDEN)
        functions = self._replica.functions
        if not registration:
            if name not in functions:
                raise GraphError(
                    f"No function is registered as `{name}`.", code=codes.PROCEDURE_NOT_FOUND
                )
            return
        found = read_registration(registration)
        if found.right is not Right.READ:
            what = "A function that requires a right"
            formats.require(formats.RESTRICTED_FUNCTIONS, self._replica.format, what)
        if name in BUILT_IN if found.procedure else name.lower() in RESERVED_NAMES:
            raise GraphError(
                f"`{name}` is built in: choose another name.", code=codes.STATEMENT_ARGUMENT_ERROR
            )
        size = sum(len(other) for key, other in functions.items() if key != name)
        if size + len(registration) > limits.FUNCTIONS_BYTES_MAX:
            raise GraphError(
                "All registered functions together may have at most "
                f"{limits.FUNCTIONS_BYTES_MAX >> 20} MiB, including the data that they refer to. "
                "This one would exceed that.",
                code="Neo.ClientError.General.LimitReached",
            )
        found.load()
