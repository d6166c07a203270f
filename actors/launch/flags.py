"""Helpers that declare and parse the flags of ``rayft``."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from rayft.actors.base.config import refuse_flag, shown

__all__ = ["flags", "read_directory", "read_file", "read_number", "read_path"]

CommandT = TypeVar("CommandT", bound=Callable[..., Any])


def flags(*options: Callable[[Any], Any]) -> Callable[[CommandT], CommandT]:
    """A decorator that gives a command these ``click.option``s, in this order."""

    def decorate(command: CommandT) -> CommandT:
        for option in reversed(options):
            command = option(command)
        return command

    return decorate


def read_number(flag: str, text: str, highest: int, lowest: int = 1) -> int:
    """Parse a flag's number within a range. Raises ``ConfigurationError`` otherwise."""
    # int() would also take "1_000", " 7" and digits of other scripts.
    plain = text.isascii() and text.isdigit() and len(text) <= len(str(highest))
    if not plain or not lowest <= int(text) <= highest:
        message = f"{shown(text)} is not a number from {lowest} to {highest}"
        refuse_flag(flag, message, "leave the flag out for the default")
    return int(text)


def read_path(text: str | None) -> str:
    """An absolute path; empty for none."""
    return os.path.abspath(os.path.expanduser(text)) if text else ""


def read_file(flag: str, text: str | None) -> Path | None:
    """Parse a flag's file name. Raises ``ConfigurationError`` if it is empty."""
    if text is None:
        return None
    if not text:
        refuse_flag(flag, "the name of the file is empty", "name a file")
    return Path(os.path.expanduser(text))  # bash leaves the tilde of --flag=~/file alone


def read_directory(flag: str, text: str) -> Path:
    """An absolute path. Raises ``ConfigurationError`` for an empty name."""
    if not text:
        refuse_flag(flag, "the name of the directory is empty", "name a directory")
    return Path(os.path.abspath(os.path.expanduser(text)))
