"""Copies the servers' warnings and audit logs to the command's output (``--log_format=json``).

The command follows the files, so a slow reader of its output never holds up a server.
"""

import json
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, BinaryIO, Self

from rayft.actors.base.group_places import group_directories

POLL_SECONDS = 0.2
LINE_BYTES_MAX = 2**20  # a longer line is passed on in pieces
_FILES = ("server.log", "gateway.log", "reader_*.log", "audit.log", "audit-*.log")
_WARNING = "warning: "


def as_json(line: str, level: str = "info") -> str:
    """One of the command's own lines, with the fields of the servers' lines."""
    now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    level = "warning" if line.startswith(_WARNING) else level
    event = line.removeprefix(_WARNING)
    return json.dumps({"timestamp": now, "level": level, "log": "command", "event": event})


def as_text(line: str) -> str:
    """The text of one of the command's own lines, in either format."""
    fields = _fields(line)
    return str(fields["event"]) if fields.get("log") == "command" else line


def _fields(line: str) -> dict[str, Any]:
    with suppress(ValueError, RecursionError):
        if isinstance(fields := json.loads(line), dict):
            return fields
    return {"level": "warning", "event": line}  # libraries write plain text


class LogRelay:
    """Within a ``with`` block, passes on what is added to the logs of some data directories.

    ``directories`` returns the directories of the first group's servers.
    """

    def __init__(
        self, directories: Callable[[], Sequence[Path]], write: Callable[[str], None]
    ) -> None:
        self._directories = directories
        self._write = write
        self._files: dict[Path, BinaryIO] = {}
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="log-relay", daemon=True)
        for path in self._paths():
            with suppress(OSError):
                self._files[path] = path.open("rb")
                self._files[path].seek(0, os.SEEK_END)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._closing.set()
        self._thread.join(10 * POLL_SECONDS)  # the disk or the output may hang

    def _run(self) -> None:
        is_last = False
        while not is_last:
            is_last = self._closing.wait(POLL_SECONDS)
            with suppress(OSError):
                self.pass_on()
        for file in self._files.values():
            file.close()

    def pass_on(self) -> None:
        """Write the lines that were completed since the last call."""
        for path in self._paths():
            # For DATA/group_2/server_1/log/reader_3.log, the name is "reader" and the group is 2.
            name = path.stem.replace("-", "_").partition("_")[0]
            group = path.parents[2].name.removeprefix("group_")
            is_additional = path.parents[2].name == f"group_{group}" and group.isdecimal()
            source = {"log": name} | ({"group": int(group)} if is_additional else {})
            for line in self._new_lines(path):
                fields = {"level": "info", **_fields(line), **source}
                if name == "audit" or fields["level"] != "info":
                    self._write(json.dumps(fields))

    def _paths(self) -> Iterator[Path]:
        for first in self._directories():
            for directory in (first, *group_directories(first).values()):
                for pattern in _FILES:
                    yield from (directory / "log").glob(pattern)

    def _new_lines(self, path: Path) -> Iterator[str]:
        """Yield the lines that were added to a log. After a rotation, finish the old file first."""
        with suppress(OSError):
            if (file := self._files.get(path)) is not None:
                is_current = os.path.samestat(os.fstat(file.fileno()), path.stat())
                yield from _whole_lines(file)
                if is_current:
                    return
                self._files.pop(path).close()  # it was rotated
            self._files[path] = path.open("rb")
            yield from _whole_lines(self._files[path])


def _whole_lines(file: BinaryIO) -> Iterator[str]:
    """Yield a file's complete lines, and leave an unfinished last one for the next call."""
    while line := file.readline(LINE_BYTES_MAX):
        if not line.endswith(b"\n") and len(line) < LINE_BYTES_MAX:
            file.seek(-len(line), os.SEEK_CUR)
            return
        yield line.decode("utf-8", "replace").rstrip("\n")
