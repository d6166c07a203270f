"""The arguments of ``rayft import`` that name a source, and its login."""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import click

from rayft.actors.launch.flags import flags
from rayft.cli.command_client import read_password
from rayft.client.cluster_address import ClusterAddress
from rayft.transfer.entities import FileProblem
from rayft.transfer.import_options import ImportOptions, graph_address
from rayft.transfer.sources.address import PASSWORD_VARIABLE, SourceAddress, has_password

USERNAME_VARIABLE: Final = "RAYFT_SOURCE_USERNAME"

source_options = flags(
    click.option(
        "--source-username",
        metavar="NAME",
        envvar=USERNAME_VARIABLE,
        help="User of the source database. The password is read from --source-password-file or "
        f"from the variable {PASSWORD_VARIABLE}. Without those, the command prompts for the "
        "password of a Bolt source.  "
        f"[environment: {USERNAME_VARIABLE}]",
    ),
    click.option(
        "--source-password-file",
        metavar="FILE",
        help="File that contains only the source user's password.",
    ),
    click.option(
        "--source-database",
        metavar="NAME",
        help="Database to copy. By default, the source user's home database.",
    ),
)


class FileOrAddress(click.Path):
    """An existing path, a ``SourceAddress``, or the ``ClusterAddress`` of a graph database."""

    def __init__(self) -> None:
        super().__init__(exists=True, path_type=Path)

    def convert(self, value: Any, param: Any, ctx: Any) -> Any:
        if not isinstance(value, str) or "://" not in value:
            if has_password(str(value)) and not os.path.exists(value):
                self.fail("name a database by an address, such as postgresql://USER@HOST/NAME")
            return super().convert(value, param, ctx)
        try:
            return graph_address(value) or SourceAddress.parse(value)
        except FileProblem as error:
            self.fail(str(error))


def source_password(files: Sequence[object], options: ImportOptions, file: str | None) -> str:
    """Read the source's password from its file, or prompt for that of a graph database.

    There is no prompt for a SQL database, because it may need no password.
    """
    name = options.source_username
    copies = any(isinstance(one, ClusterAddress) for one in files)
    has_address = copies or any(isinstance(one, SourceAddress) for one in files)
    if file and not (has_address or options.names_files):
        raise click.UsageError("Name the database to copy, such as neo4j://old-host.")
    if file and copies and not name:
        raise click.UsageError("--source-password-file needs --source-username")
    if file or (copies and name):
        return read_password(name, file, "--source-password-file", PASSWORD_VARIABLE)
    return ""
