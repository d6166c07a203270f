"""A progress bar for long work in a notebook. In any other program it shows nothing."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

__all__ = ["notebook_progress", "with_progress"]

# Work that ends sooner shows no bar.
FIRST_SECONDS = 1.0
UPDATE_SECONDS = 0.25


@contextmanager
def notebook_progress(total: int, unit: str = "rows") -> Iterator[Callable[..., None]]:
    """Yield a function that counts units of work, one by default. ``total`` is 0 if unknown.

    The bar is plain HTML, which needs no widgets. It is removed when the block ends.
    """
    ipython: Any = sys.modules.get("IPython")
    if ipython is None or not hasattr(ipython.get_ipython(), "kernel"):
        yield lambda count=1: None
        return
    output: Any = None
    done, due = 0, time.monotonic() + FIRST_SECONDS

    def advance(count: int = 1) -> None:
        nonlocal output, done, due
        done += count
        if time.monotonic() < due:
            return
        due = time.monotonic() + UPDATE_SECONDS
        text = f"{min(done, total):,} of {total:,} {unit}" if total else f"{done:,} {unit}"
        extent = f' value="{done}" max="{total}"' if total else ""
        bar = {"text/plain": text, "text/html": f"<progress{extent}></progress> {text}"}
        if output is None:
            output = ipython.display.display(bar, raw=True, display_id=True)
        else:
            output.update(bar, raw=True)

    try:
        yield advance
    finally:
        if output is not None:
            output.update({"text/plain": "", "text/html": ""}, raw=True)


def with_progress(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Pass on the parts of a file, and show how many bytes they have had so far."""
    with notebook_progress(0, "bytes") as advance:
        for part in parts:
            advance(len(part))
            yield part
