"""A progress bar for commands that move rows."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from rich.console import Console
from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    ProgressColumn,
    Task,
    TimeRemainingColumn,
)
from rich.text import Text

_STEP: Final = 500  # rows per update of the bar


class _Rate(ProgressColumn):
    """A progress bar's column with the rows per second."""

    def render(self, task: Task) -> Text:
        return Text(f"{task.speed or 0:,.0f} rows/s")


@contextmanager
def rows_bar(total: int) -> Iterator[Callable[..., None]]:
    """Show a progress bar with rows, rate and time left, if there is a terminal.

    Yields a function that advances the bar by a number of rows, by default one.
    """
    columns = (BarColumn(), MofNCompleteColumn(), _Rate(), TimeRemainingColumn())
    console = Console(stderr=True)
    with Progress(*columns, console=console, disable=not sys.stderr.isatty()) as progress:
        task = progress.add_task("", total=total)
        waiting = 0

        def step(rows: int = 1) -> None:
            nonlocal waiting
            waiting += rows
            if waiting >= _STEP:
                progress.advance(task, waiting)
                waiting = 0

        yield step
