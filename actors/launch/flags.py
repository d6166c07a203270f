"""The class ``Flag``, with which each command-line flag of a server is declared once, and parsed.

A declaration has the flag's name, its help text, its parser and the setting that receives its
value. The ``*_options.py`` modules have the declarations. CONTRIBUTING.md says how to add one.
"""

import os
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

import click

from rayft.actors.base.config import refuse_flag, shown

# Converts a flag's text to its setting, given the flag's name. Raises ``ConfigurationError``.
Parse = Callable[[str, str], object]


class Flag:
    """Declares one command-line flag. Used as a decorator, it adds the flag to a command.

    Args:
        name: the flag, with its dashes.
        setting: the field of the settings that receives the value; by default the flag's name.
        parse: converts and checks the text; by default the value is taken as it is.
        option: the arguments of ``click.option``, such as ``help``. A ``default`` is shown.
    """

    def __init__(
        self, name: str, *, setting: str = "", parse: Parse | None = None, **option: Any
    ) -> None:
        self.name = name
        self.key = name.lstrip("-").replace("-", "_")  # click passes the value by this name
        self.setting = setting or self.key
        self.parse = parse
        self._option = {"show_default": "default" in option, **option}

    def __call__[CommandT: Callable[..., Any]](self, command: CommandT) -> CommandT:
        return click.option(self.name, **self._option)(command)


def read_flags(declared: Iterable[Flag], given: Mapping[str, Any]) -> dict[str, Any]:
    """Parse click's values into settings by field name. Flags without a value are left out."""
    return {
        flag.setting: flag.parse(flag.name, value) if flag.parse else value
        for flag in declared
        if (value := given[flag.key]) is not None
    }


def number(highest: int, *, lowest: int = 1, unit: float = 1) -> Parse:
    """A parser for an integer within a range. The setting is that integer times ``unit``."""
    return lambda flag, text: read_number(flag, text, highest, lowest) * unit


def flags[CommandT: Callable[..., Any]](
    *options: Callable[[Any], Any],
) -> Callable[[CommandT], CommandT]:
    """A decorator that gives a command these flags or ``click.option``s, in this order."""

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


def read_path(_flag: str, text: str) -> str:
    """Convert a flag's value to an absolute path. An empty value stays empty."""
    return os.path.abspath(os.path.expanduser(text)) if text else ""


def read_file(flag: str, text: str) -> Path:
    """Parse a flag's file name. Raises ``ConfigurationError`` if it is empty."""
    if not text:
        refuse_flag(flag, "the name of the file is empty", "name a file")
    return Path(os.path.expanduser(text))  # bash leaves the tilde of --flag=~/file alone


def read_directory(flag: str, text: str) -> Path:
    """Convert a flag's value to an absolute path. Raises ``ConfigurationError`` if it is empty."""
    if not text:
        refuse_flag(flag, "the name of the directory is empty", "name a directory")
    return Path(os.path.abspath(os.path.expanduser(text)))
