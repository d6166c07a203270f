"""The output of a tool that a program calls: a report, Python's warnings, and a notebook's bar."""

import re
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Any, Final

from rayft.client.bulk.progress import notebook_progress
from rayft.tool_output import ToolOutput

_FLAG: Final = re.compile(
    r"(?:rayft import )?(?<![^\s(])--(?P<no>no_)?(?P<flag>[a-z][a-z_-]*)"
    r"(?: (?P<value>\d+\b|[A-Z]+\b|latest\b|'[^']*'))?"
)
_PREFIX: Final = re.compile("^(?:warning|note): ", re.MULTILINE)


class ProgramOutput(ToolOutput):
    """Collects a tool's lines, in which each flag has become a keyword argument.

    ``defaults`` has the method's keywords, and ``renamed`` the flags whose keyword is another word.
    """

    def __init__(self, defaults: Mapping[str, Any], **renamed: str) -> None:
        self._defaults = defaults
        self._renamed = renamed
        self._warnings: list[str] = []
        self.lines: list[str] = []

    def say(self, text: str) -> None:
        self.lines.append(self.reworded(text))

    note = say

    def warn(self, text: str) -> None:
        self.say(text)
        self._warnings.append(_PREFIX.sub("", self.lines[-1]))

    def issue_warnings(self, stacklevel: int) -> None:
        """Warn after the work, which a program that turns warnings into errors must not cut off."""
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

    def reworded(self, message: str) -> str:
        """Replace the flags in a message."""
        return _FLAG.sub(self._argument, message).replace(" command again", " call again")

    @contextmanager
    def rewording(self, *kinds: type[Exception]) -> Iterator[None]:
        """Replace the flags in the messages of these errors."""
        try:
            yield
        except kinds as error:
            error.args = (self.reworded(str(error)),)
            raise

    def _keyword(self, flag: str) -> str:
        return self._renamed.get(flag, flag.replace("-", "_"))

    def _argument(self, found: re.Match[str]) -> str:
        name = self._keyword(found["flag"])
        value = found["value"] or ""
        if name not in self._defaults:
            return found[0]
        if isinstance(self._defaults[name], bool):
            return f"{name}={not found['no']} {value}".rstrip()
        return f"{name}={value!r}" if value == "latest" else f"{name}={value}"
