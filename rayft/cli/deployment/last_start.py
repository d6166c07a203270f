"""Records how ``rayft start`` was last called, so that cron and a plain ``rayft start`` repeat it.

The record is a shell script beside the data, with the working directory, the flags, and the
variables that a server reads or the operator names. The shell's other variables may be passwords of
other programs. A link in the user's home leads to the directory, so that ``start`` and ``stop``
find it from anywhere. The flag that resets a lost password is not recorded.
"""

import os
import re
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from rayft.actors.base.private_files import replace_file
from rayft.actors.launch.authentication_options import RESET_FLAG
from rayft.cli.subcommand import PROGRAM

BOOT_SCRIPT = "at_boot.sh"  # the last start with --at-boot; releases up to 0.9.0 write only this
_SCRIPT = "last_start.sh"
_LINK = "~/.rayft_last_start"
NAMED_VARIABLES = "RAYFT_SAVE_VARIABLES"  # lists further variables to save, separated by commas
_SAVED = re.compile(
    r"""
    RAYFT_(?!ADDRESS$|SOURCE_)\w+ | NEO4J_AUTH | MEMGRAPH_(USER|PASSWORD)  # not those of clients
    | RAY_(?!HEAD_IP|OVERRIDE_)\w+  # not those of one run of "ray up"
    | GRPC_\w+ | (CUDA|HIP|ROCR)_VISIBLE_DEVICES
    | PATH | HOME | USER | LOGNAME | TMPDIR | TZ | TZDIR | LANG | LC_(ALL|CTYPE)
    | VIRTUAL_ENV | CONDA_PREFIX
    | PYTHON(PATH|HOME|USERBASE|NOUSERSITE|SAFEPATH|TZPATH|MALLOC|HASHSEED|UTF8|IOENCODING)
    | PYTHON(UNBUFFERED|DONTWRITEBYTECODE|PYCACHEPREFIX|WARNINGS|FAULTHANDLER)
    | (LD|DYLD|DYLD_FALLBACK)_LIBRARY_PATH | LD_PRELOAD | MALLOC_\w+ | (OMP|OPENBLAS|MKL)_\w+
    | SSL_CERT_(FILE|DIR) | OPENSSL_(CONF|MODULES) | (?i:(HTTPS?|NO)_PROXY)  # for fetching keys
    """,
    re.VERBOSE | re.ASCII,
)


@dataclass(frozen=True, slots=True)
class LastStart:
    """The recorded flags and environment of one call of ``rayft start``."""

    working_directory: str
    variables: dict[str, str]
    arguments: list[str]

    def restore_environment(self) -> None:
        """Enter the working directory if it still exists, and set the variables that are unset."""
        with suppress(OSError):
            os.chdir(self.working_directory)
        for name, value in self.variables.items():
            os.environ.setdefault(name, value)

    def without_foreign_variables(self) -> LastStart:
        """This start with only the variables that are to be saved."""
        lists = (variables.get(NAMED_VARIABLES, "") for variables in (self.variables, os.environ))
        named = {name for text in lists for name in text.replace(",", " ").split()}
        saved = {
            name: value
            for name, value in self.variables.items()
            if name.isidentifier() and (name in named or _SAVED.fullmatch(name))
        }
        return replace(self, variables=saved)


def without_reset(arguments: Sequence[str]) -> list[str]:
    """Return a server's flags without the one that resets a password, in either spelling."""
    wanted = RESET_FLAG.replace("-", "_")
    return [word for word in arguments if word.partition("=")[0].replace("-", "_") != wanted]


def remember(arguments: Sequence[str], directory: Path) -> list[str]:
    """Record this start in its durability directory, if that can be written.

    Releases up to 0.10.0 saved all variables. This removes the foreign ones from their scripts, and
    returns their names.
    """
    dropped: set[str] = set()
    for script in (directory / _SCRIPT, directory / BOOT_SCRIPT):
        if (found := _read(script)) and (cleaned := found.without_foreign_variables()) != found:
            with suppress(OSError):
                _write(script, cleaned)
                dropped |= found.variables.keys() - cleaned.variables.keys()
    with suppress(OSError):
        save_start(directory / _SCRIPT, arguments)
    point_to(directory)
    return sorted(dropped)


def save_start(script: Path, arguments: Sequence[str]) -> None:
    """Write a script, for this user only, that repeats this start. Raises ``OSError``."""
    start = LastStart(os.getcwd(), dict(os.environ), without_reset(arguments))
    _write(script, start.without_foreign_variables())


def _write(script: Path, start: LastStart) -> None:
    lines = [
        "#!/bin/sh",
        f"cd {shlex.quote(start.working_directory)} || exit",
        *(f"export {name}={shlex.quote(value)}" for name, value in sorted(start.variables.items())),
        f"exec {shlex.join([*PROGRAM, 'start', *start.arguments])}\n",
    ]
    script.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    replace_file(script, os.fsencode("\n".join(lines)))


def read_start(directory: Path) -> LastStart | None:
    """The last start in a durability directory; None if there is no readable record."""
    return _read(directory / _SCRIPT) or _read(directory / BOOT_SCRIPT)


def read_boot_start(directory: Path) -> LastStart | None:
    """The last start with ``--at-boot`` in a durability directory; None if there was none."""
    return _read(directory / BOOT_SCRIPT)


def _read(script: Path) -> LastStart | None:
    try:
        words = shlex.split(os.fsdecode(script.read_bytes()))
        command_at = words.index("exec")
        directory_at = words.index("cd") + 1
        arguments = words[words.index("start", command_at) + 1 :]
    except OSError, ValueError:
        return None
    exports = words[directory_at + 1 : command_at]
    variables = dict(word.split("=", 1) for word in exports if "=" in word)
    return LastStart(words[directory_at], variables, arguments)


def point_to(directory: Path) -> None:
    """Make this the durability directory of a plain ``start`` or ``stop``, if there is a home."""
    link = Path(os.path.expanduser(_LINK))
    with suppress(OSError):
        # The new link replaces the old one in one step, so a full disk cannot leave none.
        new = link.with_name(f"{link.name}.{os.getpid()}")
        new.symlink_to(directory)
        new.replace(link)


def last_directory() -> Path | None:
    """The directory of the last ``point_to``."""
    try:
        return Path(os.path.expanduser(_LINK)).readlink()
    except OSError:
        return None
