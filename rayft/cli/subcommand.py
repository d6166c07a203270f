"""The base class of all subcommands of ``rayft``, and the code that runs one.

Commands are declared with click, as ``@click.command(cls=Subcommand)``. ``run_command`` parses the
arguments, and turns errors, Ctrl-C and a closed output pipe into a message and an exit status.
"""

import os
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

import click

from rayft.actors.base.errors import RayftError, explain_disk_error
from rayft.actors.launch.help_page import program_name
from rayft.option_spelling import Interface, spelling_for

COMMAND_NAMES = ("memgraph_ha", "rayft")  # the two names that pyproject.toml installs
# The command line that runs ``rayft`` as a subprocess. With -P, Python imports no modules from the
# working directory.
PROGRAM = (sys.executable, "-P", "-m", "rayft")
NOT_DONE_STATUS = 1
# The exit status of a process that SIGPIPE has killed, as usual when the output pipe is closed.
NOBODY_READS_STATUS = 141
INTERRUPTED_STATUS = 130  # as if by the signal SIGINT
_SETTINGS: dict[str, Any] = {
    "token_normalize_func": lambda word: word.replace("_", "-"),  # each flag has both spellings
    "help_option_names": ["-h", "--help"],
    "max_content_width": 100,
}
# The settings of a command that hands the flags of ``rayft`` itself on, as its arguments.
PASSES_FLAGS = {"ignore_unknown_options": True}


class Subcommand(click.Command):
    """A subcommand. Its function may return an exit status; None stands for 0.

    Args:
        aborted: the message to print after Ctrl-C, including at a prompt.
        rewrite: changes the arguments before they are parsed.
    """

    def __init__(
        self,
        aborted: str = "stopped",
        rewrite: Callable[[Sequence[str]], list[str]] = list,
        **declared: Any,
    ) -> None:
        super().__init__(**declared)
        self._aborted = aborted
        self._rewrite = rewrite

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, self._rewrite(args))

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except (click.Abort, KeyboardInterrupt) as end:
            click.echo("\n".join([self._aborted, *getattr(end, "__notes__", ())]), err=True)
            return NOT_DONE_STATUS if isinstance(end, click.Abort) else INTERRUPTED_STATUS

    def __call__(self, arguments: Sequence[str]) -> int:
        """Run this command alone, and return its exit status."""
        return run_command(self, f"{program_name()} {self.name}", arguments)


def run_command(command: click.Command, name: str, arguments: Sequence[str]) -> int:
    """Run a click command called ``name``, print any error on stderr, and return the exit status.

    It ends quietly when the reader closes its output pipe, as ``head`` does. click's own ``main``
    is not used, because its status for that and for Ctrl-C is 1, which means "certainly not done".
    """
    try:
        status = _run(command, name, arguments)
        sys.stdout.flush()
    except BrokenPipeError:
        _drop_output()
        return NOBODY_READS_STATUS
    except OSError as error:  # such as a full disk
        with suppress(OSError):
            click.echo(f"Error: {explain_disk_error(error)}", err=True)
        try:
            sys.stdout.flush()
        except OSError:
            _drop_output()
        return NOT_DONE_STATUS
    return status


def _drop_output() -> None:
    """Point stdout at the null device, so that Python's last flush does not complain."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _run(command: click.Command, name: str, arguments: Sequence[str]) -> int:
    try:
        with (
            spelling_for(Interface.COMMAND),
            command.make_context(name, list(arguments), **_SETTINGS) as context,
        ):
            return command.invoke(context) or 0
    except click.exceptions.Exit as end:
        return int(end.exit_code)
    except KeyboardInterrupt:  # while the command was loaded, or while it cleaned up
        return INTERRUPTED_STATUS
    except click.ClickException as error:
        error.show()
        return error.exit_code
    except RayftError as error:  # a command raises another error if it may have changed something
        click.ClickException(str(error)).show()
        return NOT_DONE_STATUS
