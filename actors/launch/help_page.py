"""The layout of ``rayft --help``: the commands first, and then the flags by subject."""

import re
import sys
from pathlib import Path

import click

COMMANDS = {
    "Commands for data": {
        "shell": "Run Cypher at a prompt, or from a file",
        "import": "Load files, or another database, into the graph",
        "export": "Write the graph, or the result of a query, to files",
        "mcp": "Serve a database to an agent, by the Model Context Protocol",
        "serve": "Serve a directory to browsers and drivers",
        "backup": "Save databases, once or on a schedule",
        "restore": "Restore a backup, or a point in time",
        "follow": "Keep a standby cluster up to date",
    },
    "Commands for a running cluster": {
        "status": "Show whether the cluster is healthy",
        "jobs": "Show whether backups and subscribers work",
        "ping": "Check that the database answers",
        "servers": "List the servers and their roles",
        "restart": "Restart one server, or all in turn",
        "transfer-leadership": "Make another server the leader",
        "add-server": "Add a server",
        "remove-server": "Remove a server",
        "replace-server": "Replace a lost server with a new one",
        "promote-server": "Make a learner a voter",
        "demote-server": "Make a voter a learner",
    },
    "Commands for hosts": {
        "config": "Write cluster.yaml for ray up",
        "check": "Check that the hosts agree with cluster.yaml",
        "start": "Start this host's server in the background",
        "stop": "Stop the server that runs in the background",
        "recover": "Recover from one server after the permanent loss of a majority",
        "forget-refusal": "Let a refused host try again",
    },
}
# Maps each help section to a pattern of flag name prefixes. A flag is listed in the first section
# that matches.
_SUBJECTS = {
    "General flags": "port|durability|servers|cores|check_only|log_format|version|help",
    "Flags for the cluster": (
        "server_id|coordination|raft|join|replace_if|cluster_name|channel|zone|preferred|"
        "keep_leader|transport"
    ),
    "Flags for connections": "bolt",
    "Flags for logins": "auth|insecure",
    "Flags for LOAD CSV": "import",
    "Flags for queries and databases": "",
}


def program_name() -> str:
    """The name by which the command was invoked: ``rayft`` or ``memgraph_ha``."""
    return "memgraph_ha" if Path(sys.argv[0]).name == "memgraph_ha" else "rayft"


class GroupedHelp(click.Command):
    """The command that starts servers. Its help lists the other commands, too."""

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        name = ctx.command_path
        formatter.write(f"Usage: {name} [FLAGS]          start servers\n")
        formatter.write(f"       {name} COMMAND [FLAGS]  run a command\n")
        formatter.write(f"       {name} help COMMAND     describe a command\n")
        for title, commands in COMMANDS.items():
            with formatter.section(title):
                formatter.write_dl(list(commands.items()))
        with formatter.section("Without a command"):
            formatter.write_text((self.help or "").replace("rayft --", f"{name} --"))
        flags = self.get_params(ctx)
        for title, pattern in _SUBJECTS.items():
            in_section = [flag for flag in flags if re.match(pattern, flag.name or "")]
            flags = [flag for flag in flags if flag not in in_section]
            with formatter.section(title):
                formatter.write_dl(
                    [row for flag in in_section if (row := flag.get_help_record(ctx))]
                )
