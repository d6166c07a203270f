"""Forwards from the command's place in 0.12.0 to ``python -m rayft``.

The boot scripts of 0.12.0 call this module, and so do its daemons and supervisors, which still run
when the new version is installed. Their first call also corrects the boot script. This module goes
when 0.12.0 is no longer the last release; ``test_at_boot.py`` fails then. A daemon that is still
that old then needs ``rayft stop`` and ``rayft start``.
"""

import os
import shlex
import sys
from contextlib import suppress
from pathlib import Path

from rayft.actors.base.private_files import replace_file

_BOOT_SCRIPT = "~/.rayft_last_start/at_boot.sh"


def main() -> None:
    """Replace this process by the command, with the same arguments."""
    if "--check_only" not in sys.argv:
        with suppress(OSError):  # the next ``rayft start`` writes it anew
            _correct_boot_script(Path(os.path.expanduser(_BOOT_SCRIPT)))
    os.execv(sys.executable, [sys.executable, "-P", "-m", "rayft", *sys.argv[1:]])  # noqa: S606


def _correct_boot_script(script: Path) -> None:
    call = os.fsencode(f"\nexec {shlex.quote(sys.executable)} -P -m rayft")
    text = script.read_bytes()
    corrected = text.replace(call + b".actors.cli start ", call + b" start ")
    if corrected != text:
        replace_file(script, corrected)


if __name__ == "__main__":
    main()
