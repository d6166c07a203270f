"""Shows that a statement is running, in a notebook and at Python's prompt.

The main thread only records when it starts and stops waiting. One background thread polls this a
few times a second, and exits when no statement is running. So a short statement needs no thread of
its own, and prints nothing.
"""

from __future__ import annotations

import contextvars
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rayft.client.display.notebook import CellOutput, notebook_cell

# The indicator appears only after a statement has run for this many seconds.
FIRST_SECONDS = 1.0
UPDATE_SECONDS = 0.25


def is_watched() -> bool:
    """Whether this is the main thread of a notebook or of an interactive terminal prompt."""
    if not hasattr(sys, "ps1") or threading.current_thread() is not threading.main_thread():
        return False  # IPython sets ``ps1``, too
    return notebook_cell() is not None or getattr(sys.stderr, "isatty", lambda: False)()


def running[T](work: Callable[[], T]) -> T:
    """Call ``work``, and show meanwhile that a statement is running."""
    if not is_watched():
        return work()
    with indicator():
        return work()


@contextmanager
def indicator() -> Iterator[None]:
    """Show the elapsed time of a slow ``with`` block. Overlapping blocks share one indicator."""
    ticker = _ticker
    block = object()
    try:
        ticker.enter(block)
        yield
    finally:
        ticker.leave(block)


class _TerminalLine:
    """A terminal line that each update overwrites. It has the same methods as ``CellOutput``."""

    _length = 0

    def show(self, text: str, html: str) -> None:
        self._length = len(text)
        print(f"\r{text}", end="", file=sys.stderr, flush=True)

    def clear(self) -> None:
        if self._length:
            print(f"\r{' ' * self._length}\r", end="", file=sys.stderr, flush=True)


class _Ticker:
    """Updates the elapsed time on screen while any ``indicator()`` block is active."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._begun: dict[object, float] = {}  # when each block began, the oldest first
        self._output: CellOutput | _TerminalLine = _TerminalLine()
        self._context = contextvars.Context()  # tells the Jupyter kernel which cell to update
        self._thread: threading.Thread | None = None

    def enter(self, block: object) -> None:
        with self._lock:
            if not self._begun:
                self._output = _TerminalLine() if notebook_cell() is None else CellOutput()
                self._context = contextvars.copy_context()
            self._begun[block] = time.monotonic()
            if self._thread is None:
                self._thread = threading.Thread(target=self._tick, name="rayft-ticker", daemon=True)
                self._thread.start()

    def leave(self, block: object) -> None:
        with self._lock:
            self._begun.pop(block, None)
            if not self._begun:
                self._output.clear()

    def _tick(self) -> None:
        shown = ""
        while True:
            time.sleep(UPDATE_SECONDS)
            with self._lock:
                if not self._begun:
                    self._thread = None
                    return
                seconds = time.monotonic() - next(iter(self._begun.values()))
                text = f"Running for {int(seconds)} s" if seconds >= FIRST_SECONDS else ""
                if text not in ("", shown):
                    self._context.run(self._output.show, text, f"<progress></progress> {text}")
                shown = text


_ticker = _Ticker()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_ticker.__init__)  # type: ignore[misc]
