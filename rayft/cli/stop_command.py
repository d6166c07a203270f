"""``rayft stop``: ends the background server of a directory, or the server of ``rayft start``."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from rayft._lazy_modules import LazyModule
from rayft.actors.base.errors import RayftError
from rayft.actors.launch.in_process.background import stop_server
from rayft.actors.launch.in_process.directory_sharing import check_readable
from rayft.cli.subcommand import PASSES_FLAGS, Subcommand
from rayft.client.cluster_address import holds_database

if TYPE_CHECKING:
    from rayft.cli.deployment import daemon
else:
    daemon = LazyModule("rayft.cli.deployment.daemon")


@click.command(cls=Subcommand, context_settings=PASSES_FLAGS, aborted="The server may still run.")
@click.argument(
    "arguments",
    metavar="[--durability_directory DIRECTORY | DIRECTORY]",
    nargs=-1,
    type=click.UNPROCESSED,
)
def stop(arguments: Sequence[str]) -> int:
    """Stop the server that "rayft start" started on this host.

    It does not start at boot until the next "rayft start".

    With only a DIRECTORY, stop the server that rayft.open(background=True) started for it. A
    program that still uses it starts a new one.
    """
    if len(arguments) != 1 or arguments[0].startswith("-"):
        return daemon.stop(arguments)
    root = Path(arguments[0]).expanduser().absolute()
    check_readable(root)
    process = stop_server(root)
    if process is None and not holds_database(str(root)):
        raise RayftError(
            f"{root} holds no database of rayft.open. For a server of rayft start, give the "
            "directory with --durability_directory."
        )
    state = "does not run" if process is None else f"(process {process}) has stopped"
    print(f"the background server of {root} {state}")
    return 0
