"""The ``ToolOutput`` for a tool, such as an import or a backup, that a Python program calls.

Nothing is printed or asked. The tool's lines are collected for the summary that the method returns,
its warnings become Python warnings after the work is done, and a notebook shows a progress bar.
"""

import re
import warnings
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Final

from rayft.client.bulk.progress import notebook_progress
from rayft.tool_output import ToolOutput

_PREFIX: Final = re.compile("^(?:warning|note): ", re.MULTILINE)


class ProgramOutput(ToolOutput):
    """Collects the lines that a tool reports, and its warnings."""

    def __init__(self) -> None:
        self._warnings: list[str] = []
        self.lines: list[str] = []

    def say(self, text: str) -> None:
        self.lines.append(text)

    note = say

    def warn(self, text: str) -> None:
        self.say(text)
        self._warnings.append(_PREFIX.sub("", self.lines[-1]))

    def issue_warnings(self, stacklevel: int) -> None:
        """Issue the collected warnings.

        They are delayed until the work is done, because a program may turn warnings into
        exceptions.
        """
        for text in self._warnings:
            warnings.warn(text, stacklevel=stacklevel + 1)

    def rows_bar(self, total: int) -> AbstractContextManager[Callable[..., None]]:
        return notebook_progress(total, "rows" if total else "statements")

    @contextmanager
    def bytes_bar(self) -> Iterator[Callable[[int, int], None]]:
        with notebook_progress(0, "bytes") as advance:
            shown = 0

            def show(done: int, size: int) -> None:
                nonlocal shown
                advance(done - shown)
                shown = done

            yield show
