"""Records how ``rayft start`` was last called, so that cron and a plain ``rayft start`` repeat it.

The record is a shell script beside the data, with the working directory, the variables and the
flags. Variables enable TLS between hosts, for example. A link in the user's home leads to the
directory, so that ``start`` and ``stop`` find it from anywhere.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from rayft.actors.cli.subcommand import PROGRAM

__all__ = [
    "BOOT_SCRIPT",
    "LastStart",
    "last_directory",
    "point_to",
    "read_start",
    "remember",
    "save_start",
]

BOOT_SCRIPT = "at_boot.sh"  # the last start with --at-boot; releases up to 0.9.0 write only this
_SCRIPT = "last_start.sh"
_LINK = "~/.rayft_last_start"
# Variables that are not saved, because they describe the login, the shell, or a run of "ray up".
_PASSING = {"_", "OLDPWD", "PWD", "SHLVL", "TERM", "XDG_RUNTIME_DIR", "XDG_SESSION_ID"}
_PASSING_BEGINNINGS = ("SSH_", "DBUS_", "BASH_FUNC_", "RAY_HEAD_IP", "RAY_OVERRIDE_")


@dataclass(frozen=True, slots=True)
class LastStart:
    """One call of ``rayft start``."""

    working_directory: str
    variables: dict[str, str]
    arguments: list[str]

    def restore_environment(self) -> None:
        """Enter the working directory if it still exists, and set the variables that are unset."""
        with suppress(OSError):
            os.chdir(self.working_directory)
        for name, value in self.variables.items():
            os.environ.setdefault(name, value)


def remember(arguments: Sequence[str], directory: Path) -> None:
    """Record this start in its durability directory, if that can be written."""
    with suppress(OSError):
        save_start(directory / _SCRIPT, arguments)
    point_to(directory)


def save_start(script: Path, arguments: Sequence[str]) -> None:
    """Write a script, for this user only, that repeats this start. Raises ``OSError``."""
    variables = [
        f"export {name}={shlex.quote(value)}"
        for name, value in sorted(os.environ.items())
        if name.isidentifier() and name not in _PASSING and not name.startswith(_PASSING_BEGINNINGS)
    ]
    command = shlex.join([*PROGRAM, "start", *arguments])
    lines = ["#!/bin/sh", f"cd {shlex.quote(os.getcwd())} || exit", *variables, f"exec {command}\n"]
    script.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    new = script.with_suffix(f".{os.getpid()}")
    with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
        file.write(os.fsencode("\n".join(lines)))
        file.flush()
        os.fsync(file.fileno())
    os.replace(new, script)


def read_start(directory: Path) -> LastStart | None:
    """The last start in a durability directory; None if there is no readable record."""
    for name in (_SCRIPT, BOOT_SCRIPT):
        with suppress(OSError, ValueError):
            words = shlex.split(os.fsdecode((directory / name).read_bytes()))
            command_at = words.index("exec")
            directory_at = words.index("cd") + 1
            exports = words[directory_at + 1 : command_at]
            variables = dict(word.split("=", 1) for word in exports if "=" in word)
            arguments = words[words.index("start", command_at) + 1 :]
            return LastStart(words[directory_at], variables, arguments)
    return None


def point_to(directory: Path) -> None:
    """Make this the durability directory of a plain ``start`` or ``stop``, if there is a home."""
    link = Path(os.path.expanduser(_LINK))
    with suppress(OSError):
        link.unlink(missing_ok=True)
        link.symlink_to(directory)


def last_directory() -> Path | None:
    """The directory of the last ``point_to``."""
    try:
        return Path(os.path.expanduser(_LINK)).readlink()
    except OSError:
        return None
