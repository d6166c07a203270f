"""Chooses a directory for Unix sockets, whose paths are limited to about 100 bytes."""

import os
import sys
import tempfile
from pathlib import Path

_PATH_BYTES_MAX = 107 if sys.platform == "linux" else 103
_SHORT = Path("/tmp")  # noqa: S108  # callers make a folder of their own there


def socket_directory(added_bytes: int) -> Path:
    """The temporary directory, or ``/tmp`` if that is too long for a socket.

    The caller will append ``added_bytes`` to the path. On macOS, the path of the temporary
    directory alone has 48 bytes.
    """
    usual = Path(tempfile.gettempdir()).absolute()
    return usual if len(os.fsencode(usual)) + added_bytes <= _PATH_BYTES_MAX else _SHORT
