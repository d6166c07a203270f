"""``rayft serve``: makes a data directory of ``rayft.open`` reachable for browsers and drivers.

The command shares the directory through a background server, opens a loopback port with a password,
and prints the address of the web UI. The port stays open until the command is stopped.
"""

import secrets
import signal
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import quote

import click

from rayft.actors.base.config import PORT_MAX
from rayft.cli.command_client import in_background, is_new, password_in
from rayft.cli.stop_signals import run_until_stopped
from rayft.cli.subcommand import Subcommand
from rayft.handle.database import Database

PASSWORD_BYTES = 16


@click.command(cls=Subcommand)
@click.argument("directory")
@click.option("-d", "--database", metavar="NAME", help="Database that the web UI shows.")
@click.option("--branch", metavar="NAME", help="Let the web UI show the changes of this branch.")
@click.option(
    "--port",
    metavar="PORT",
    type=click.IntRange(0, PORT_MAX),
    default=0,
    help="Port on 127.0.0.1.  [default: a free one]",
)
@click.option(
    "--password_file",
    metavar="FILE",
    help="File that contains only the password.  [default: a random password]",
)
def serve(
    directory: str, database: str | None, branch: str | None, port: int, password_file: str | None
) -> None:
    """Serve a directory to browsers and to Neo4j's drivers on this machine, until Ctrl-C.

    The command prints the address of the web page, and the variables that most frameworks read.
    Whoever has the password has all rights. The directory, such as ./graph, is shared as by
    rayft.open(background=True), and is created if it is missing.
    """
    if "://" in directory:
        raise click.UsageError("give a directory. A cluster serves its page at its Bolt port.")
    root = Path(directory).expanduser().absolute()
    password = _password(password_file)
    creates = branch is None and database is None and is_new(root)
    with in_background(root, database, creates=creates) as db:
        if creates:
            click.echo(f"note: {root} is a new database", err=True)
        view = _view(db, branch)
        address = db.serve(port, password=password)
        # A password that the user has chosen is kept out of logs and of the browser's history.
        login = "" if password_file else f"&password={password}"
        lines = [
            f"Page: {address.replace('bolt', 'http', 1)}/{view}{login}",
            f"NEO4J_URI={address}",
            "NEO4J_USERNAME=neo4j",
            *([] if password_file else [f"NEO4J_PASSWORD={password}"]),
        ]
        run_until_stopped(lambda: _print_and_wait(lines, root))


def _password(file: str | None) -> str:
    if file is None:
        return secrets.token_hex(PASSWORD_BYTES)
    password = password_in(file)
    if not (password and password.isprintable()):
        raise click.UsageError(f"{file} must contain a password, on one line")
    return password


def _view(db: Database, branch: str | None) -> str:
    """Return the query and fragment of the web UI's URL. Raises if the database is missing."""
    if branch is not None:
        return f"?db={quote(str(db.open_branch(branch).name), safe='@')}#changes"
    db.query("RETURN 1", read=True)
    return "#graph" if db.name is None else f"?db={quote(db.name, safe='@')}#graph"


def _print_and_wait(lines: Sequence[str], root: Path) -> None:
    click.echo("\n".join(lines))
    click.echo(f"Serving {root}. Ctrl-C ends this command.", err=True)
    while True:
        signal.pause()
