"""Registers users' functions and sets the default Cypher version, on the leader.

Each change has its own log entry (``FunctionChanged``, ``LanguageChanged``), so all servers rebuild
their engines at the same index. Snapshots carry the changes to new servers. Before the leader
proposes a function, it checks that the name is not built in, that the size is within the limit, and
that the function loads. So code for another Python can only join code for the leader's.
"""

from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.actors.base import limits
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.engine_factory import FORBIDDEN
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.user_code import (
    check_name,
    joined_registration,
    read_registration,
)
from rayft.actors.database.rpc import requests
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.entry import transaction_id
from rayft.actors.database.state_machine.log_commands import FunctionChanged, LanguageChanged
from rayft.actors.database.state_machine.replica import Replica
from rayft.bolt import status as codes
from rayft.graph.cypher.functions.reserved import RESERVED_NAMES
from rayft.graph.errors import GraphError

if TYPE_CHECKING:
    from rayft.graph.library.procedures import built_in
else:
    built_in = LazyModule("rayft.graph.library.procedures.built_in")


def engine_change(context: RequestContext, replica: Replica, settings: QuerySettings) -> bytes:
    """Encode the log command for a Register or SetLanguage request. Raises ``GraphError``.

    For a dry run, the command is empty.
    """
    request = context.request
    identity = transaction_id(context)
    if isinstance(request, requests.SetLanguage):
        return log_commands.encode(LanguageChanged(request.version, identity))
    request = context.request_as(requests.Register)
    runs_code = bool(request.registration) and not request.is_restored
    if runs_code and not settings.user_functions:
        raise GraphError(f"{FORBIDDEN} Nothing was done.", code=codes.FORBIDDEN)
    registration = request.registration
    if not request.replaces and replica.functions.get(request.name, registration) != registration:
        raise GraphError(
            f"Another function is registered as `{request.name}`, and only a restore with "
            "--replace takes its place. Nothing was done.",
            code=codes.STATEMENT_ARGUMENT_ERROR,
        )
    try:
        if runs_code and request.name in replica.functions:
            # The stored record keeps the function's code for other versions of Python.
            registration = joined_registration(replica.functions[request.name], registration)
        _check_registration(request.name, registration, replica)
        if runs_code:
            read_registration(registration).load()
    except ValueError as error:
        raise GraphError(str(error)) from error
    if request.is_dry_run:
        return b""
    change = FunctionChanged(request.name, registration, identity)
    return log_commands.encode(change)


def _check_registration(name: str, registration: bytes, replica: Replica) -> None:
    """Raise unless a function may be registered, or removed if ``registration`` is empty."""
    functions = replica.functions
    if not registration:
        if name not in functions:
            raise GraphError(
                f"No function is registered as `{name}`.", code=codes.PROCEDURE_NOT_FOUND
            )
        return
    decoded = read_registration(registration)
    check_name(decoded.name)
    if name in built_in.BUILT_IN if decoded.procedure else name.lower() in RESERVED_NAMES:
        raise GraphError(
            f"`{name}` is built in: choose another name.", code=codes.STATEMENT_ARGUMENT_ERROR
        )
    others_bytes = sum(len(other) for key, other in functions.items() if key != name)
    if others_bytes + len(registration) > limits.FUNCTIONS_BYTES_MAX:
        raise GraphError(
            "All registered functions together may have at most "
            f"{limits.FUNCTIONS_BYTES_MAX >> 20} MiB, including the data that they refer to. "
            "This one would exceed that.",
            code="Neo.ClientError.General.LimitReached",
        )
