"""The database that ``rayft import`` copies: its address and login, and reading it.

The source has a login of its own, so the cluster's password is never sent to it. Only the named
server is asked, whatever the scheme: the routing table of a Neo4j in a container often names
``localhost``, which may be another database.
"""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

import click
import neo4j
from neo4j.exceptions import AuthError, DriverError, Neo4jError

from rayft.actors.launch.flags import flags
from rayft.cli.command_client import Failed, driver_with, note_other_databases, read_password
from rayft.cli.transfer.rows_bar import rows_bar
from rayft.client.cluster_address import SCHEMES, ClusterAddress
from rayft.transfer.databases.automation import omitted_automation
from rayft.transfer.databases.source_graph import SourceGraph
from rayft.transfer.databases.source_schema import SourceSchema, read_schema
from rayft.transfer.entities import FileProblem
from rayft.transfer.sources.address import (
    PASSWORD_VARIABLE,
    SourceAddress,
    SourceLogin,
    has_password,
    is_address,
)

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
        if is_address(value) and value.partition("://")[0] not in SCHEMES:
            try:
                return SourceAddress.parse(value)
            except FileProblem as error:
                self.fail(str(error))
        if "@" in value:  # do not echo the address, which may contain a password
            self.fail(
                "an address cannot contain a login; use --source-username with "
                f"--source-password-file or the variable {PASSWORD_VARIABLE}"
            )
        if set(value.partition("://")[2].rstrip("/")) & set("/?#"):
            self.fail(
                "the address must not have a path after its port; name a database with "
                "--source-database"
            )
        try:
            return ClusterAddress.parse(value)
        except ValueError as error:
            self.fail(str(error))


def source_login(given: dict[str, Any]) -> SourceLogin:
    """Return the login for SQL databases. It never prompts, since they may need no password."""
    name, password = given["source_username"] or "", os.environ.get(PASSWORD_VARIABLE, "")
    if file := given["source_password_file"]:
        password = read_password(name, file, "--source-password-file", PASSWORD_VARIABLE)
    return SourceLogin(name, password)


def read_source(
    stack: ExitStack, address: ClusterAddress, given: dict[str, Any], nested: bool
) -> tuple[SourceGraph, SourceSchema]:
    """Read a database into temporary files, which are deleted when ``stack`` closes.

    ``nested`` says whether the target stores nested values. The schema's ``problems`` include those
    of the graph. Raises ``Failed``.
    """
    name, database, login = given["source_username"], given["source_database"], None
    if name:
        file = given["source_password_file"]
        login = name, read_password(name, file, "--source-password-file", PASSWORD_VARIABLE)
    elif given["source_password_file"]:
        raise click.UsageError("--source-password-file needs --source-username")
    with _failures(address), driver_with(str(address.direct()), login) as driver:
        if not database:
            note_other_databases(driver, "copied", "--source-database")
        graph = stack.enter_context(SourceGraph(driver, database, nested))
        is_rayft = "Rayft" in driver.get_server_info().agent
        # Memgraph shows its schema only outside of explicit transactions.
        with driver.session(database=database, default_access_mode=neo4j.READ_ACCESS) as session:
            schema = read_schema(lambda text: session.run(text).data(), nested)
            if is_rayft:
                schema.problems += omitted_automation(lambda text: session.run(text).data())
        with rows_bar(graph.counts.total) as progress:
            schema.problems += graph.read(progress)
    return graph, schema


@contextmanager
def _failures(address: ClusterAddress) -> Iterator[None]:
    try:
        yield
    except AuthError as error:
        raise Failed(
            f"{address} refused the login: {error.message} Use --source-username with "
            f"--source-password-file or the variable {PASSWORD_VARIABLE}. Nothing was imported."
        ) from None
    except Neo4jError as error:
        reason = str(error.message).rstrip(".")
        raise Failed(f"{address} cannot be read: {reason}. Nothing was imported.") from None
    except (DriverError, ValueError) as error:  # ValueError means an unknown host name
        raise Failed(
            f"no answer from {address} ({error}). Give the Bolt address of a running server, with "
            "neo4j+s:// if it requires encryption. Nothing was imported."
        ) from None
    except OSError as error:
        raise Failed(
            f"the graph cannot be kept in a temporary file: {error}. Name a directory with room "
            "in the variable TMPDIR. Nothing was imported."
        ) from None
