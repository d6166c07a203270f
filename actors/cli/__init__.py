"""The ``rayft`` command and its subcommands."""

from rayft.actors.cli.main import main

__all__ = ["main"]
