"""The ``ToolOutput`` for a tool, such as an import or a backup, that a command runs.

Results go to standard output. Notes, warnings, progress bars and questions go to standard error,
and the last two appear only on a terminal.
"""

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

import click
from rich.console import Console
from rich.progress import (
    BarColumn,
    DownloadColumn,
    MofNCompleteColumn,
    Progress,
    ProgressColumn,
    Task,
    TimeRemainingColumn,
    TransferSpeedColumn,
)
from rich.text import Text

from rayft.tool_output import ToolOutput

_STEP: Final = 500  # rows per update of the bar


class _Rate(ProgressColumn):
    """A progress bar's column with the rows per second."""

    def render(self, task: Task) -> Text:
        return Text(f"{task.speed or 0:,.0f} rows/s")


class Terminal(ToolOutput):
    """Prints a tool's output. On a terminal, it also shows progress and asks questions."""

    def __init__(self) -> None:
        self.shows_values = sys.stderr.isatty()
        self.can_ask = has_terminal()

    def say(self, text: str) -> None:
        click.echo(text)

    def note(self, text: str) -> None:
        with suppress(OSError):  # such as a full disk, which must not end the work
            click.echo(text, err=True)

    warn = note

    @contextmanager
    def rows_bar(self, total: int) -> Iterator[Callable[..., None]]:
        with _bar(MofNCompleteColumn(), _Rate(), TimeRemainingColumn()) as progress:
            task = progress.add_task("", total=total)
            waiting = 0

            def step(rows: int = 1) -> None:
                nonlocal waiting
                waiting += rows
                if waiting >= _STEP:
                    progress.advance(task, waiting)
                    waiting = 0

            yield step

    @contextmanager
    def bytes_bar(self) -> Iterator[Callable[[int, int], None]]:
        with _bar(DownloadColumn(), TransferSpeedColumn()) as progress:
            progress.add_task("", total=None)

            def show(done: int, size: int) -> None:
                (task,) = progress.tasks
                if task.total is not None and task.total != size:  # another file begins
                    progress.remove_task(task.id)
                    progress.add_task("", total=size or None, completed=done)
                else:
                    progress.update(task.id, completed=done, total=size or None)

            yield show

    def choose(self, question: str, answers: Sequence[str]) -> int:
        self.note("\n  ".join([question, *(f"{n}. {one}" for n, one in enumerate(answers, 1))]))
        return int(click.prompt("Answer", type=click.IntRange(1, len(answers)), err=True)) - 1

    def agrees(self, question: str, *, default: bool) -> bool:
        return click.confirm(question, default, err=True) if self.can_ask else default


def has_terminal() -> bool:
    """Whether the user can be asked."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def _bar(*columns: ProgressColumn) -> Progress:
    console = Console(stderr=True)
    return Progress(BarColumn(), *columns, console=console, disable=not sys.stderr.isatty())
