"""Exposes ``AgentTools`` as a server of the Model Context Protocol, with the package ``mcp``.

Each nested function of ``mcp_server`` is one tool. Its signature and docstring are sent to the
agent as the tool's description.
"""

import asyncio
import inspect
from collections.abc import Callable
from typing import Any

from mcp.server.mcpserver import MCPServer
from mcp.server.mcpserver.exceptions import ToolError
from mcp.types import ToolAnnotations

from rayft.actors.base.errors import RayftError
from rayft.actors.base.formats import installed_version
from rayft.bolt import status as codes
from rayft.cli.mcp.tools import AgentTools
from rayft.client.errors import QueryError
from rayft.handle.database import Branch

_INTRODUCTION = "A property graph that takes Neo4j's Cypher. Read its schema first."


def mcp_server(tools: AgentTools, *, writes: bool, warning: str = "") -> MCPServer[Any]:
    """Build the server. Only with ``writes`` does it have the tool ``write``.

    A ``warning`` stands in the instructions. Some clients hide those, so it also begins the first
    answer, and every answer of the tool ``schema``.
    """
    is_first = True
    access = "Change data with the tool write." if writes else "This session can only read."
    if writes and isinstance(tools.db, Branch):
        access += f" Your changes stay in the branch {tools.db.name} until a person merges it."
        access += " CALL rayft.branch.diff() lists them."

    async def call(tool: Callable[[], str]) -> str:
        nonlocal is_first
        lead = f"{warning}\n" if warning and (is_first or tool == tools.schema) else ""
        is_first = False
        try:
            # In the handle's own threads, a call that the client cancels stops its query.
            return await tools.db._threads.in_thread(lambda: tools.answer(lambda: lead + tool()))
        except RayftError as error:
            is_write = isinstance(error, QueryError) and error.code == codes.STATEMENT_ACCESS_MODE
            hint = f" {access}" if is_write else ""
            raise ToolError(tools.limits.bounded(f"{lead}{error}{hint}")) from None

    async def schema() -> str:
        """List the graph's labels and relationship types, their properties, and the indexes."""
        try:
            return await asyncio.wait_for(call(tools.schema), tools.timeout)
        except TimeoutError:
            late = f"The schema was not read within {tools.timeout:g} s. Try CALL db.labels()."
            raise ToolError(late) from None

    async def query(query: str, parameters: dict[str, Any] | None = None) -> str:
        """Run one Cypher query that only reads, with values for its $parameters.

        Each row is a line of JSON, and a line after them says whether the result was cut. A long
        list of numbers appears as "<384 numbers>"; slice or UNWIND it to see them.
        """
        return await call(lambda: tools.query(query, parameters, writes=False))

    async def search(words: str, limit: int = 10) -> str:
        """Find nodes and relationships whose texts have any of these plain words, best first."""
        return await call(lambda: tools.search(words, limit))

    async def write(query: str, parameters: dict[str, Any] | None = None) -> str:
        """Run and commit one Cypher query that changes data, indexes or constraints."""
        return await call(lambda: tools.query(query, parameters, writes=True))

    server: MCPServer[Any] = MCPServer(
        "rayft",
        instructions=f"{_INTRODUCTION} {access} {warning}".strip(),
        version=installed_version(),
        log_level="ERROR",
    )
    offered: list[Callable[..., Any]] = [schema, query, search]
    for tool in [*offered, write] if writes else offered:
        server.add_tool(
            tool,
            description=inspect.getdoc(tool),
            annotations=ToolAnnotations(read_only_hint=tool is not write, open_world_hint=False),
            structured_output=False,
        )
    return server
