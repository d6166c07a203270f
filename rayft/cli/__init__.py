"""The ``rayft`` command and its subcommands."""

from rayft.cli.main import main

__all__ = ["main"]
