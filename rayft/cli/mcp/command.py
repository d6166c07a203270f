"""``rayft mcp``: serves a database to an AI agent by the Model Context Protocol.

This module has the flags. It opens the handle, builds the agent's tools (``tools.py``), and runs
the MCP server (``server.py``) on standard input and output.
"""

from pathlib import Path

import click

from rayft.actors.database.databases.directory import FIRST
from rayft.cli.command_client import (
    Failed,
    ServerAddress,
    credentials,
    database_option,
    in_background,
    is_new,
)
from rayft.cli.mcp.answers import BYTES_MIN, AnswerLimits
from rayft.cli.mcp.rights import Grants
from rayft.cli.mcp.tools import AgentTools
from rayft.cli.subcommand import Subcommand
from rayft.handle import connecting
from rayft.handle.database import Database


@click.command(cls=Subcommand)
@click.argument(
    "target",
    metavar="[DIRECTORY | URI]",
    type=ServerAddress(routed=True, opens=True),
    required=False,
)
@database_option
@click.option(
    "--branch",
    metavar="NAME",
    help="Let the agent write to this branch, which is created if it is missing. The agent can "
    "neither merge nor leave it.",
)
@click.option("--write", is_flag=True, help="Let the agent write to the database itself.")
@click.option(
    "--allow_files",
    is_flag=True,
    help="Let the agent use LOAD CSV, as far as the server allows it.",
)
@click.option(
    "--allow_functions",
    is_flag=True,
    help="Let the agent call registered functions and procedures, which can do all that the "
    "server's process can.",
)
@click.option(
    "--max_rows",
    metavar="COUNT",
    type=click.IntRange(1, 1_000_000),
    default=100,
    show_default=True,
    help="Most rows in one answer.",
)
@click.option(
    "--max_bytes",
    metavar="COUNT",
    type=click.IntRange(BYTES_MIN),
    default=20_000,
    show_default=True,
    help="Most bytes in one answer.",
)
@click.option(
    "--timeout",
    metavar="SECONDS",
    type=click.FloatRange(0.001, 86_400),
    default=30,
    show_default=True,
    help="Time limit of one query.",
)
def mcp(
    target: str | None,
    address: str,
    database: str | None,
    branch: str | None,
    write: bool,
    allow_files: bool,
    allow_functions: bool,
    max_rows: int,
    max_bytes: int,
    timeout: float,
) -> None:
    """Serve a database to an agent, by the Model Context Protocol on standard input and output.

    The agent gets the tools schema, query and search. It can only read, unless you give --branch
    or --write. A directory is shared as by rayft.open(background=True). Give its absolute path,
    because the agent's client chooses the working directory.
    """
    if write and branch is not None:
        raise click.UsageError("give --branch or --write, not both")
    try:
        from rayft.cli.mcp.server import mcp_server
    except ImportError as error:
        raise Failed(
            f"This needs the package mcp, which cannot be imported ({error}). It is optional (the "
            "extra rayft[mcp]). Install it: pip install 'mcp>=2.4.1,<3'"
        ) from None
    writes = write or branch is not None
    address = target or address
    is_directory = address.startswith("/")
    is_created = is_directory and is_new(Path(address))
    with _handle(address, database, writes=writes) as db:
        grants = Grants(allow_files, allow_functions)
        tools = AgentTools(db, branch, AnswerLimits(max_rows, max_bytes), timeout, grants)
        warning = _warning_if_empty(tools, address, is_created=is_created) if is_directory else ""
        if warning:
            click.echo(warning, err=True)
        mcp_server(tools, writes=writes, warning=warning).run()


def _handle(address: str, database: str | None, *, writes: bool) -> Database:
    if not address.startswith("/"):
        return connecting.connect(address, auth=credentials(), database=database)
    creates = writes and database in (None, *FIRST.names)  # a new directory has no other database
    return in_background(Path(address), database, creates=creates, writes=writes)


def _warning_if_empty(tools: AgentTools, directory: str, *, is_created: bool) -> str:
    """Warn that a directory may be the wrong one, if it holds no data.

    Later starts warn too, because a client may end the first session before the agent has used it.
    """
    if tools.db.query("MATCH (n) RETURN 1 LIMIT 1", read=True).all():
        return ""
    state = (
        "held no database, so a NEW, EMPTY one was created there"
        if is_created
        else "had an EMPTY database when this session began"
    )
    return (
        f"WARNING: {directory} {state}. If data was expected, tell the user to give rayft mcp the "
        "absolute path of its directory. An MCP client chooses the working directory, which is "
        f"{Path.cwd()}."
    )
