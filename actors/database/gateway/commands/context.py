"""The context that a gateway passes to the handler of a command.

A *command* is a statement that the gateway executes itself, such as SHOW USERS or CREATE DATABASE.
``execution.py`` finds its handler, which uses the context to read parameters and to ask servers.
"""

import asyncio
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any

from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.database_names import FRESH_SECONDS
from rayft.actors.database.gateway.session.events import Execute, HeldChange
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.bolt import status as codes
from rayft.bolt.records import decode_parameters
from rayft.graph.cypher.syntax import Parameter
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.commands import Text
from rayft.graph.errors import GraphError


@dataclass
class CommandContext:
    """The state of one command execution. ``caller`` sends requests on the client's behalf."""

    caller: Caller
    step: Execute

    @cached_property
    def parameters(self) -> dict[str, Any]:
        statement = self.step.statement
        packed = statement.parameters
        return decode_parameters(packed, DIALECTS[statement.dialect]) if packed else {}

    @cached_property
    def query_id(self) -> int:
        """The number under which SHOW TRANSACTIONS lists this command."""
        return self.caller.router.delivery.new_id()

    def value(self, text: Text) -> Any:
        """Resolve a literal or parameter of a command. Raises ``GraphError`` if it is missing."""
        if not isinstance(text, Parameter):
            return text
        if text.name not in self.parameters:
            raise GraphError(
                f"Expected parameter(s): {text.name}",
                code="Neo.ClientError.Statement.ParameterMissing",
            )
        return self.parameters[text.name]

    @property
    def has_yield(self) -> bool:
        """Whether the command has YIELD, without which a listing shows only its default columns."""
        selection = self.step.command.selection
        return selection is not None and (selection.all_columns or bool(selection.yields))

    def string(self, text: Text) -> str:
        """Resolve a literal or parameter that must be a string. Errors never show its value."""
        value = self.value(text)
        if isinstance(value, str):
            return value
        assert isinstance(text, Parameter), "what is written is a string"
        raise GraphError(
            f"The parameter ${text.name} must be a string. Nothing was done.",
            code=codes.STATEMENT_TYPE_ERROR,
        )

    async def apply(self, change: HeldChange) -> None:
        """Change users or settings now or, in an explicit transaction, when that commits."""
        if _may_move_a_home(self.step.command.action):
            change = partial(_then_outlast_names, change)
        if self.step.held is None:
            await change()
        else:
            self.step.held.append(change)


def _may_move_a_home(action: c.Action) -> bool:
    """Whether a command can change a user's home database, or how a database name resolves."""
    match action:
        case c.AlterUser(settings=settings):
            return settings.home is not None
        case c.CreateAlias(replaces=replaces):
            return replaces
    return isinstance(action, c.AlterAlias | c.DropAlias | c.RenameDatabase)


async def _then_outlast_names(change: HeldChange) -> int:
    """Make a change, and wait until all gateways' cached database names have expired."""
    index = await change()
    await asyncio.sleep(FRESH_SECONDS)
    return index
