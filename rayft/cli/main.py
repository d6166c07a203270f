"""The ``rayft`` command.

If the first argument is a word, click runs that subcommand, and only its module is imported.
Otherwise the command starts servers (``launch_command.py``).
"""

import difflib
import errno
import pkgutil
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

import click

from rayft._lazy_modules import LazyModule
from rayft.actors.base.errors import explain_disk_error
from rayft.actors.launch.help_page import program_name
from rayft.actors.platform.without_pandas import without_pandas
from rayft.cli.subcommand import run_command

if TYPE_CHECKING:
    from rayft.cli import launch_command
else:
    launch_command = LazyModule("rayft.cli.launch_command")


# The place of each ``Subcommand``, as "module:name".
SUBCOMMANDS: dict[str, str] = {
    "shell": "rayft.cli.shell.command:shell",
    "export": "rayft.cli.transfer.export_command:export",
    "import": "rayft.cli.transfer.import_command:import_files",
    "mcp": "rayft.cli.mcp.command:mcp",
    "serve": "rayft.cli.serve_command:serve",
    "status": "rayft.cli.administration_commands:status",
    "jobs": "rayft.cli.jobs_command:jobs",
    "ping": "rayft.cli.ping_command:ping",
    "servers": "rayft.cli.administration_commands:servers",
    "add-server": "rayft.cli.administration_commands:add_server",
    "remove-server": "rayft.cli.administration_commands:remove_server",
    "replace-server": "rayft.cli.administration_commands:replace_server",
    "promote-server": "rayft.cli.administration_commands:promote_server",
    "demote-server": "rayft.cli.administration_commands:demote_server",
    "restart": "rayft.cli.administration_commands:restart",
    "transfer-leadership": "rayft.cli.administration_commands:transfer_leadership",
    "check": "rayft.cli.deployment.host_check:check",
    "config": "rayft.cli.deployment.launcher_file:config",
    "start": "rayft.cli.deployment.daemon:start",
    "stop": "rayft.cli.stop_command:stop",
    "keep": "rayft.cli.deployment.daemon:keep",
    "start-workers": "rayft.cli.deployment.hosts:start_workers",
    "stop-workers": "rayft.cli.deployment.hosts:stop_workers",
    "recover": "rayft.cli.recovery_command:recover",
    "forget-refusal": "rayft.cli.refusal_command:forget_refusal",
    "backup": "rayft.cli.backup_commands:backup",
    "restore": "rayft.cli.backup_commands:restore",
    "follow": "rayft.cli.standby_command:follow",
}


def main(argv: Sequence[str] | None = None) -> None:
    """Entry point.

    Exits with 0 after a clean stop, or if the server is removed from its cluster while it runs.
    Exits with 2 for a bad configuration, or if the server's directory is refused for good. Exits
    with 1 otherwise.
    """
    try:
        _run(argv)
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise
        with suppress(OSError):  # the output may go to the same disk
            print(f"{program_name()}: {explain_disk_error(error)}", file=sys.stderr, flush=True)
        launch_command.exit_at_once(launch_command.FAILURE_STATUS)


def _run(argv: Sequence[str] | None) -> None:
    arguments = list(sys.argv[1:] if argv is None else argv)
    if arguments[:1] == ["help"]:
        arguments = [*arguments[1:2], "--help"]
    if arguments and not arguments[0].startswith("-"):
        sys.exit(run_command(_Subcommands(), program_name(), arguments))
    launch_command.run_servers(arguments)


class _Subcommands(click.Group):
    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command:
        if cmd_name not in SUBCOMMANDS:
            near = difflib.get_close_matches(cmd_name, SUBCOMMANDS, n=1, cutoff=0.5)
            name = ctx.info_name
            remedy = f"Did you mean {name} {near[0]}?" if near else f"{name} --help lists them."
            ctx.fail(f"There is no command {cmd_name}. {remedy}")
        with without_pandas():
            command: click.Command = pkgutil.resolve_name(SUBCOMMANDS[cmd_name])
        return command
