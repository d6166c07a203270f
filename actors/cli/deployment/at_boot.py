"""``rayft start --at-boot``: a line in the user's crontab starts the server at each boot.

``@reboot`` needs neither root nor a service manager, so it works on whatever hosts ``ray up`` can
reach. A trailing comment marks our single line, which is removed when the server is stopped on
purpose (``rayft stop``, ``ray stop``, ``ray down``), not when the host shuts down. ``examples/``
has a unit for those who prefer systemd.

Cron runs a script that is stored beside the data. The script restores the environment in which
``start`` was called, except for the terminal's variables. Cron would not set these variables, which
enable TLS between hosts, for example. They do not fit into the 998 characters of a crontab line.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from rayft.actors.cli.subcommand import PROGRAM

__all__ = ["FLAG", "forget", "remember"]

FLAG = "--at-boot"
_MARK = "# memgraph_ha start --at-boot"  # must match the lines that earlier releases wrote
_SECONDS_MAX = 10.0
# Variables that are not saved, because they describe the login, the shell, or a run of "ray up".
_PASSING = {"_", "OLDPWD", "PWD", "SHLVL", "TERM", "XDG_RUNTIME_DIR", "XDG_SESSION_ID"}
_PASSING_BEGINNINGS = ("SSH_", "DBUS_", "BASH_FUNC_", "RAY_HEAD_IP", "RAY_OVERRIDE_")


def remember(arguments: Sequence[str], directory: Path) -> str:
    """Have cron run ``start`` with these arguments at boot; return an error text or "".

    ``directory``: where the script is put, beside the data.
    """
    if shutil.which("crontab") is None:
        return "there is no crontab on this host"
    script = directory / "at_boot.sh"
    words = [*PROGRAM, "start", FLAG, *arguments]
    lines = [f"cd {shlex.quote(os.getcwd())} || exit", *_variables(), f"exec {shlex.join(words)}"]
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        new = script.with_suffix(f".{os.getpid()}")
        with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
            file.write("\n".join(["#!/bin/sh", *lines, ""]))
        os.replace(new, script)
    except OSError as error:
        return f"{script} cannot be written: {error.strerror}"
    # A percent sign ends the command in a crontab.
    return _exchange([f"@reboot sh {shlex.quote(str(script))} {_MARK}".replace("%", r"\%")])


def _variables() -> list[str]:
    return [
        f"export {name}={shlex.quote(value)}"
        for name, value in sorted(os.environ.items())
        if name.isidentifier() and name not in _PASSING and not name.startswith(_PASSING_BEGINNINGS)
    ]


def forget() -> None:
    """Remove our line from the crontab, so that the server does not start at boot."""
    if shutil.which("crontab") is not None:
        _exchange([])


def _exchange(ours: list[str]) -> str:
    """Replace our lines in the crontab by ``ours``; return an error text or ""."""
    listed = _crontab("-l")
    lines = listed.stdout.splitlines() if listed.returncode == 0 else []
    kept = [line for line in lines if not line.endswith(_MARK)]
    if kept + ours == lines:
        return ""
    done = _crontab("-", "\n".join([*kept, *ours, ""]))
    return "" if done.returncode == 0 else done.stderr.strip()


def _crontab(argument: str, text: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(  # noqa: S603  # our own argument list, no shell
        ["crontab", argument],  # noqa: S607  # the system's
        input=text,
        capture_output=True,
        text=True,
        timeout=_SECONDS_MAX,
    )
