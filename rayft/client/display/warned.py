"""Reports the server's warnings to the user, even if the result is never displayed.

A notebook shows each warning once below a cell. Any other program logs it once, as Neo4j's driver
does, and Python prints that unless logging is configured. The module ``warnings`` is not used,
because programs that turn warnings into errors would fail after a committed write.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from types import FrameType
from typing import Any, Final

from rayft.client.display.notebook import CellOutput, notebook_cell
from rayft.client.display.summaries import note_html, note_line

_REMEMBERED_MAX: Final = 1_000

_log = logging.getLogger("rayft.notifications")
_told: set[tuple[int | None, str]] = set()  # (notebook cell, text) of each warning shown


def warn_of(summary: Mapping[str, Any], caller: FrameType | None) -> None:
    """Display or log a summary's notifications, except those that were reported before.

    ``caller`` is the stack frame that ran the statement. The log message names its file and line.
    """
    cell = notebook_cell()
    for note in summary["notifications"]:
        line = note_line(note)
        if (cell, line) in _told or (cell is not None and not is_warning(note)):
            continue
        if len(_told) >= _REMEMBERED_MAX:
            _told.clear()  # cachetools would need a lock between threads
        _told.add((cell, line))
        if cell is not None:
            CellOutput().show(line, note_html(line))
        else:
            level = logging.WARNING if is_warning(note) else logging.INFO
            _log.log(level, "%sRayft %s", _place(caller), line)


def is_below_cell(line: str) -> bool:
    """Whether the running cell of a notebook shows this warning already."""
    cell = notebook_cell()
    return cell is not None and (cell, line) in _told


def is_warning(note: Mapping[str, Any]) -> bool:
    """Whether a notification suggests an unintended result. A deprecation does not."""
    return note.get("severity") == "WARNING" and note.get("category") != "DEPRECATION"


def _place(caller: FrameType | None) -> str:
    if caller is None or caller.f_globals.get("__name__", "").startswith(("rayft.", "asyncio.")):
        return ""
    return f"{caller.f_code.co_filename}:{caller.f_lineno}: "
