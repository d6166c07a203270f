"""What all subcommands have in common."""

import subprocess
import sys

import click
import pytest
from bolt_cluster import BoltCluster

from rayft.cli import administration_commands
from rayft.cli.subcommand import Subcommand

pytestmark = pytest.mark.extended(needs="subprocesses")

PROGRAM = """
import sys, click
from rayft.cli.subcommand import Subcommand

@click.command(cls=Subcommand)
def many():
    for number in range(100_000):
        click.echo(number)

sys.exit(many([]))
"""


def test_output_that_nobody_reads_any_more_is_no_error() -> None:
    command = subprocess.Popen(
        [sys.executable, "-c", PROGRAM], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    assert command.stdout is not None and command.stderr is not None
    assert command.stdout.readline() == "0\n"
    command.stdout.close()
    assert command.stderr.read() == ""
    assert command.wait() == 141


def test_an_invalid_statement_about_servers_is_explained(capsys) -> None:
    with BoltCluster(1) as cluster:
        where = ["--address", cluster.address()]
        assert administration_commands.replace_server(["2", "2", "h:7001", *where]) == 1
        assert "an id of its own" in capsys.readouterr().err


def test_ctrl_c_ends_a_command_with_the_outcome_of_its_statement(capsys) -> None:
    @click.command(cls=Subcommand, aborted="Stopped.")
    def command() -> None:
        interrupt = KeyboardInterrupt()
        interrupt.add_note("Nothing of it was done.")
        raise interrupt

    assert command([]) == 130
    assert capsys.readouterr().err == "Stopped.\nNothing of it was done.\n"
