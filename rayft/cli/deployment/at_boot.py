"""``rayft start --at-boot``: a line in the user's crontab starts the server at each boot.

``@reboot`` needs neither root nor a service manager, so it works on whatever hosts ``ray up`` can
reach. A trailing comment marks our single line, which is removed when the server is stopped on
purpose (``rayft stop``, ``ray stop``, ``ray down``), not when the host shuts down. ``examples/``
has a unit for those who prefer systemd.

Cron runs the script of the last start (``last_start.py``), whose variables would not fit into the
998 characters of a crontab line.
"""

import shlex
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from rayft.cli.deployment.last_start import BOOT_SCRIPT, save_start

FLAG = "--at-boot"
_MARK = "# memgraph_ha start --at-boot"  # must match the lines that earlier releases wrote
_SECONDS_MAX = 10.0


def remember(arguments: Sequence[str], directory: Path) -> str:
    """Have cron run ``start`` with these arguments at boot; return an error text or "".

    ``directory``: where the script is put, beside the data.
    """
    if shutil.which("crontab") is None:
        return "there is no crontab on this host"
    script = directory / BOOT_SCRIPT
    try:
        save_start(script, [FLAG, *arguments])
    except OSError as error:
        return f"{script} cannot be written: {error.strerror}"
    # A percent sign ends the command in a crontab.
    return _exchange([f"@reboot sh {shlex.quote(str(script))} {_MARK}".replace("%", r"\%")])


def boot_directory() -> Path | None:
    """The durability directory of the server that starts at boot, if there is one."""
    lines = _crontab("-l").stdout.splitlines() if shutil.which("crontab") else []
    for line in lines:
        if line.startswith("@reboot sh ") and line.endswith(_MARK):
            return Path(shlex.split(line.replace(r"\%", "%"))[2]).parent
    return None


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
