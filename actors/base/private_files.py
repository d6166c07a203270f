"""Replaces a small file that only its user may read, such as a token or a boot script."""

import os
from pathlib import Path

from rayft.actors.base.open_directory import FILE_MODE


def replace_file(file: Path, data: bytes) -> None:
    """Give a file new contents. A crash leaves the old ones or the new ones. Raises ``OSError``."""
    new = file.with_name(f"{file.name}.{os.getpid()}")
    try:
        with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, FILE_MODE), "wb") as output:
            output.write(data)
            output.flush()
            os.fsync(output.fileno())
        new.replace(file)
    finally:
        new.unlink(missing_ok=True)
