"""Parses and validates commands about servers, and lists the columns of SHOW SERVERS."""

from typing import TYPE_CHECKING

from msgspec import structs

from rayft._lazy_modules import LazyModule
from rayft.actors.base.addresses import join_host_port, parse_address
from rayft.actors.base.config import SERVER_ID_MAX
from rayft.actors.base.installation import INSTALLATION_COLUMNS
from rayft.graph.cypher.syntax.commands import (
    AddServer,
    Command,
    ReplaceServer,
    ServerAction,
    ShowServers,
)
from rayft.graph.errors import CypherSyntaxError

if TYPE_CHECKING:
    from rayft.graph.cypher.parser import parser
else:
    parser = LazyModule("rayft.graph.cypher.parser.parser")


# The columns of SHOW SERVERS; docs/guides/membership.md explains them.
SERVER_COLUMNS = [
    "id",
    "address",
    "bolt_address",
    "role",
    "health",
    "match_index",
    "lag",
    "last_heard_ms",
    "note",
    "incarnation",
    "version",
]
# The columns of SHOW SERVERS YIELD *.
YIELDED_SERVER_COLUMNS = [*SERVER_COLUMNS, "notes", "zone", *INSTALLATION_COLUMNS]


def parse_server_action(text: str) -> ServerAction:
    """Parse and validate a command about servers. Raises ``CypherSyntaxError``."""
    command = parser.parse(text)
    if not isinstance(command, Command) or not isinstance(command.action, ServerAction):
        raise CypherSyntaxError("This is not a command about servers.")
    return checked(command.action)


def checked(action: ServerAction) -> ServerAction:
    """Validate a command about servers, and return it with its address in canonical form.

    Raises:
        CypherSyntaxError: an id or the address is not valid.
    """
    if isinstance(action, ShowServers):
        return action
    # Only REPLACE SERVER has an old id. For the other commands, 1 is a valid placeholder.
    for server_id in (action.old_id if isinstance(action, ReplaceServer) else 1, action.server_id):
        if server_id > SERVER_ID_MAX:
            raise CypherSyntaxError(f"{server_id} is not a server id from 1 to {SERVER_ID_MAX}.")
    if not isinstance(action, AddServer | ReplaceServer):
        return action
    try:
        address = join_host_port(*parse_address(action.address, "rpc_port"))
        return structs.replace(action, address=address)
    except ValueError as error:
        raise CypherSyntaxError(str(error)) from None
