"""The part of ``rayft status DIRECTORY`` that describes a data directory of ``rayft.open``.

It reads the directory's files to report which process serves it, and which settings it stores.
"""

from pathlib import Path
from typing import Any

from rayft.actors.launch.in_process.directory_sharing import (
    SERVER_ID,
    announcement,
    check_readable,
    is_served,
)
from rayft.actors.launch.in_process.stored_settings import stored_settings


def directory_status(path: str) -> dict[str, Any]:
    """Say which process shares a directory, and which settings it keeps. Raises ``RayftError``."""
    root = Path(path)
    check_readable(root)
    settings = stored_settings(root / f"server_{SERVER_ID}")
    server = announcement(root) if is_served(root) else None
    if server is None:
        summary = f"No process serves {root}, so this command has opened it."
    else:
        how = "in the background" if server.idle_seconds else "with shared=True"
        summary = f"Process {server.process} serves {root} {how}."
    if settings:
        summary += (
            f" It keeps {', '.join(f'{name}={value!r}' for name, value in settings.items())}."
        )
    return {
        "path": path,
        "process": server and server.process,
        "settings": settings,
        "summary": summary,
    }
