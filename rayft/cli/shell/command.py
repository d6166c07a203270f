"""``rayft shell``: parses its flags, and feeds statements to a ``ShellSession``.

The statements come from ``-c``, from ``-f``, from standard input, or from a person at a terminal.
Exit status: 0 all was done; 1 a statement failed; 2 called wrongly; 3 unknown whether it was done.
"""

import re
import shutil
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import click

from rayft.cli.command_client import (
    CommandOutcomeUnknown,
    Failed,
    ServerAddress,
    connected,
    database_option,
)
from rayft.cli.shell.output import FORMATS
from rayft.cli.shell.session import EndOfShell, ShellSession, script_pieces
from rayft.cli.subcommand import NOT_DONE_STATUS, Subcommand
from rayft.graph.cypher.parser.scripts import ScriptStatement, split_script

# Maps cypher-shell's format names to ours. "auto" is a table on a terminal, and "plain" elsewhere.
_ALIASES: Final = {"verbose": "table"}
_LINE: Final = re.compile(r"\(line (\d+)(?=, column)")


@click.command(cls=Subcommand)
@click.argument("uri", type=ServerAddress(routed=True, opens=True), required=False)
@database_option
@click.option(
    "-c",
    "--command",
    "commands",
    metavar="CYPHER",
    multiple=True,
    help="Run this and exit. May be given several times.",
)
@click.option(
    "-f",
    "--file",
    "files",
    metavar="FILE",
    type=click.Path(path_type=Path, dir_okay=False, exists=True),
    multiple=True,
    help="Run the statements of this file and exit. May be given several times.",
)
@click.option(
    "--format",
    "form",
    type=click.Choice(["auto", *FORMATS, *_ALIASES]),
    default="auto",
    show_default=True,
    help="How results are printed. auto: a table on a terminal, plain elsewhere.",
)
@click.option(
    "-P",
    "--param",
    "parameters",
    metavar="NAME=>VALUE",
    multiple=True,
    help="Set a parameter, such as -P 'limit => 10'. May be given several times.",
)
@click.option(
    "--access-mode",
    type=click.Choice(["read", "write"]),
    default="write",
    show_default=True,
    help="read: refuse statements that write. Any server can then answer.",
)
@click.option(
    "--fail-at-end",
    is_flag=True,
    help="In a script, continue after an error, and exit with 1 at the end.",
)
@click.option("--fail-fast", is_flag=True, help="Stop at the first error. This is the default.")
@click.option("--non-interactive", is_flag=True, help="Never prompt, even on a terminal.")
def shell(uri: str | None, address: str, **options: Any) -> None:
    """Type Cypher and see the answers, or run scripts.

    URI is the address of any server of the cluster, such as neo4j://db1:7687 or db1:7687, or the
    data directory of a rayft.open database, such as ./graph. The shell is interactive unless it
    gets -c, -f or a script on standard input. :help lists its commands.

    \b
    rayft shell -c 'MATCH (n) RETURN count(n)'
    rayft shell --format csv -c 'MATCH (p:Person) RETURN p.name, p.born' > people.csv
    rayft shell < script.cypher
    """
    if options["fail_fast"] and options["fail_at_end"]:
        raise click.UsageError("--fail-fast and --fail-at-end are mutually exclusive.")
    asks = sys.stdin.isatty() and not options["non_interactive"]
    interactive = asks and not options["commands"] and not options["files"]
    form = options["form"]
    if form == "auto":
        form = "table" if sys.stdout.isatty() else "plain"
    form = _ALIASES.get(form, form)
    writes = options["access_mode"] == "write"
    with connected(uri or address, writes=writes, waits=True, ask_name=asks) as db:
        session = ShellSession(
            db.use(options["database"] or None),
            click.echo,
            form,
            chatty=form == "table",
            only_reads=not writes,
            width=_terminal_width,
        )
        for parameter in options["parameters"]:
            session.run(ScriptStatement(f":param {parameter}", 1))
        if interactive:
            from rayft.cli.shell.prompt import converse  # scripts need not load it

            converse(session)
            return
        status = 0
        for name, lines in _scripts(options["commands"], options["files"]):
            status = max(status, _run_script(session, name, lines, options["fail_at_end"]))
            if status and not options["fail_at_end"]:
                break
    if status:
        raise click.exceptions.Exit(status)


def _terminal_width() -> int:
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else 0


def _scripts(commands: Sequence[str], files: Sequence[Path]) -> Iterator[tuple[str, Iterable[str]]]:
    """Yield each script of the command line: its name for messages, and its text."""
    for command in commands:
        yield "", [command]
    for path in files:
        with path.open(encoding="utf-8-sig") as file:
            yield str(path), script_pieces(file)
    if not commands and not files:
        sys.stdin.reconfigure(encoding="utf-8-sig")  # type: ignore[union-attr]
        yield "standard input", iter(sys.stdin.readline, "")


def _run_script(session: ShellSession, name: str, lines: Iterable[str], fail_at_end: bool) -> int:
    """Run one script, print its errors with their lines, and return the exit status."""
    status = 0
    begun = 0
    try:
        for statement in split_script(lines):
            if not session.in_transaction:
                begun = statement.line
            try:
                session.run(statement)
            except EndOfShell:
                break
            except (Failed, CommandOutcomeUnknown) as error:
                click.echo(_placed(error.message, name, statement), err=True)
                status = max(status, error.exit_code)
                if not fail_at_end:
                    break
    except UnicodeDecodeError as error:
        click.echo(f"{name or '-c'}: this is not UTF-8 text ({error}). Save it as UTF-8.", err=True)
        status = NOT_DONE_STATUS
    if session.close() and not status:
        where = f"{name}:{begun}: " if name else ""
        click.echo(f"{where}the transaction has no :commit, so it was rolled back", err=True)
        status = NOT_DONE_STATUS
    return status


def _placed(message: str, name: str, statement: ScriptStatement) -> str:
    """Prefix an error message with the script's name and line number.

    The server counts lines from the start of the statement, so its line number is corrected.
    """
    line = statement.line
    inside = _LINE.search(message)
    if inside:
        line += int(inside[1]) - 1
        message = f"{message[: inside.start()]}(line {line}{message[inside.end() :]}"
    return f"{name}:{line}: {message}" if name else message
