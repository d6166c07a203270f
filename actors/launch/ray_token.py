"""Manages Ray's authentication token. Anyone who has it can run code through Ray's ports.

Ray reads the token from ``~/.ray/auth_token``, but ``ray up`` overwrites that file with the token
of the machine on which it is run. So when a host first joins the cluster, it saves the cluster's
token beside its data (``auth_token`` in the durability directory), and starts Ray with that copy
from then on. The token is passed in the environment, so that processes which start later are not
affected if the file is replaced.

The operator's settings (RAY_AUTH_MODE, RAY_AUTH_TOKEN, RAY_AUTH_TOKEN_PATH) take precedence. The
file of RAY_AUTH_TOKEN_PATH is read only at the start, too.
"""

import json
import os
import secrets
from pathlib import Path

from rayft.actors.base.errors import RayftError
from rayft.actors.base.private_files import replace_file

# The name of the token's file in the durability directory.
NAME = "auth_token"
_MODE = "RAY_AUTH_MODE"
_TOKEN = "RAY_AUTH_TOKEN"  # noqa: S105  # the name of a variable
_TOKEN_PATH = "RAY_AUTH_TOKEN_PATH"  # noqa: S105  # the name of a variable
# The variable by which a command that restarts unasked hands its token to the next start.
HELD_TOKEN = "RAYFT_HOST_HELD_TOKEN"  # noqa: S105  # a variable's name


def choose_token(directory: Path | None = None, *, creates: bool = True) -> None:
    """Give this process and its children the token, if Ray requires one.

    ``directory`` is the durability directory, if this host runs a server of the cluster. With
    ``creates``, a user who has no token gets a new one.

    Raises:
        RayftError: there is none, and none can be made.
    """
    # A server's host takes a held token, or else the one in the first of its files.
    if directory is not None and _is_on():
        from rayft.actors.database.rpc.host_secrets import TOKEN_FILES  # it loads OpenSSL

        files = _token_files(directory)
        os.environ[TOKEN_FILES] = json.dumps([os.path.abspath(file) for file in files])
        if stored_token := os.environ.get(HELD_TOKEN) or _first_token(files):
            os.environ[_TOKEN] = stored_token
        elif files and not _is_ours():
            raise RayftError(f"{files[0]} cannot be read, or is empty. Correct {_TOKEN_PATH}.")
    # If no token is named yet, use the user's own, and create it if there is none.
    if not (_is_ours() and creates):
        return
    home = _home_file()
    token = _read(home)
    if not token:
        token = secrets.token_hex(32)
        try:
            _write(home, token)
        except OSError as error:  # the user has no home, as in containers
            if directory is None:
                raise RayftError(
                    f"Ray has no token yet, and {home} cannot be written: {error.strerror}. Set "
                    f"{_TOKEN_PATH} to a copy of the file {NAME} in the servers' durability "
                    "directory."
                ) from error
    if directory is not None:
        os.environ[_TOKEN] = token


def keep_token(directory: Path) -> None:
    """Remember the token, now that this host's node has joined the cluster with it."""
    token = os.environ.get(_TOKEN, "")
    if _is_on() and token and token != _read(directory / NAME) and HELD_TOKEN not in os.environ:
        _write(directory / NAME, token)


def held_token() -> dict[str, str]:
    """The variables that keep the running token at a re-exec, if its file would lock us out."""
    from rayft.actors.database.rpc.host_secrets import token_lockout

    return {HELD_TOKEN: os.environ[_TOKEN]} if token_lockout() else {}


def put_token_back(directory: Path) -> bool:
    """Restore the cluster's token in ``~/.ray/auth_token`` if it has been replaced.

    Programs on this host and ``rayft start-workers`` read it there. The file's previous contents
    are kept in ``auth_token.replaced``.
    """
    cluster_token = _read(directory / NAME)
    home = _home_file()
    home_token = _read(home)
    if not cluster_token or not home_token or home_token == cluster_token or not _is_ours():
        return False
    os.replace(home, home.with_name(f"{NAME}.replaced"))
    _write(home, cluster_token)
    return True


def choose_token_for_embedded() -> None:
    """Like ``choose_token``, but use a temporary token if the home directory is not writable."""
    try:
        choose_token()
    except RayftError:
        os.environ[_TOKEN] = secrets.token_hex(32)
    if _is_on() and (token := _first_token(_token_files(None))):
        os.environ[_TOKEN] = token


def _token_files(directory: Path | None) -> list[Path]:
    """The files in which a start looks for the token, in order; none if a variable has it."""
    if os.environ.get(_TOKEN):
        return []
    if named := os.environ.get(_TOKEN_PATH):
        return [Path(os.path.expanduser(named))]
    return [_home_file()] if directory is None else [directory / NAME, _home_file()]


def _first_token(files: list[Path]) -> str:
    return next(filter(None, map(_read, files)), "")


def _is_on() -> bool:
    """Whether Ray's token authentication is switched on."""
    return os.environ.get(_MODE, "token").lower() == "token"


def _is_ours() -> bool:
    """Whether token authentication is on, and the environment does not name a token yet."""
    named_token = os.environ.get(_TOKEN) or os.environ.get(_TOKEN_PATH)
    return _is_on() and not named_token


def _home_file() -> Path:
    home = os.path.expanduser("~")  # stays "~" for a user who has no entry in the user database
    return Path(home if os.path.isabs(home) else "/nonexistent") / ".ray" / NAME


def _read(file: Path) -> str:
    try:
        return file.read_text("utf-8").strip()
    except OSError, ValueError:
        return ""


def _write(file: Path, token: str) -> None:
    """Write a token file atomically, readable only by this user."""
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    replace_file(file, token.encode())
