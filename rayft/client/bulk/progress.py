"""A progress bar for long work in a notebook. In any other program it shows nothing."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rayft.client.display.notebook import CellOutput, notebook_cell

# The bar appears only after the work has run for this many seconds.
FIRST_SECONDS = 1.0
UPDATE_SECONDS = 0.25


@contextmanager
def notebook_progress(total: int, unit: str = "rows") -> Iterator[Callable[..., None]]:
    """Show a progress bar, and yield a function that advances it. ``total`` is 0 if unknown.

    The bar is plain HTML, which needs no widgets. It is removed when the block ends.
    """
    if notebook_cell() is None:
        yield lambda count=1: None
        return
    output = CellOutput()
    done = 0
    due = time.monotonic() + FIRST_SECONDS

    def advance(count: int = 1) -> None:
        nonlocal done, due
        done += count
        if time.monotonic() < due:
            return
        due = time.monotonic() + UPDATE_SECONDS
        text = f"{min(done, total):,} of {total:,} {unit}" if total else f"{done:,} {unit}"
        extent = f' value="{done}" max="{total}"' if total else ""
        output.show(text, f"<progress{extent}></progress> {text}")

    try:
        yield advance
    finally:
        output.clear()
