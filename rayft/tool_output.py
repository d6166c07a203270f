"""The interface through which an import, an export, a backup or a restore talks to its user.

A tool neither prints nor prompts. The command gives it a ``Terminal`` (``cli/terminal.py``), and
the handle a ``ProgramOutput`` (``handle/program_output.py``). Its messages name options through
``option_spelling.py``.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager


class ToolOutput(ABC):
    """Shows a tool's messages and progress, and asks its questions if ``can_ask`` is set."""

    shows_values = True  # whether a note may quote a value of the data
    can_ask = False

    @abstractmethod
    def say(self, text: str) -> None:
        """Report a result."""

    @abstractmethod
    def note(self, text: str) -> None:
        """Report additional information about a result."""

    @abstractmethod
    def warn(self, text: str) -> None:
        """Report a warning that the user must not overlook."""

    @abstractmethod
    def rows_bar(self, total: int) -> AbstractContextManager[Callable[..., None]]:
        """Show progress. The function adds finished rows; ``total`` is 0 if it is unknown."""

    @abstractmethod
    def bytes_bar(self) -> AbstractContextManager[Callable[[int, int], None]]:
        """Show progress. The function takes the finished bytes, and their total or 0."""

    def choose(self, question: str, answers: Sequence[str]) -> int:
        """Return the index of the user's answer. Only called with ``can_ask``."""
        raise NotImplementedError

    def agrees(self, question: str, *, default: bool) -> bool:
        """Return the user's answer to a question, or ``default`` if there is none."""
        return default
