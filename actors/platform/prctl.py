"""Sets attributes of this process through prctl(2). Outside Linux, the functions do nothing."""

import ctypes
import signal
import sys
from collections.abc import Callable
from typing import Any

_PR_SET_PDEATHSIG = 1
_PR_SET_NAME = 15
_PR_SET_CHILD_SUBREAPER = 36
_PR_SET_THP_DISABLE = 41

# Looked up before any fork: between fork and exec a child must not load libraries.
_PRCTL: Callable[..., Any] | None = ctypes.CDLL(None).prctl if sys.platform == "linux" else None


def end_with_parent(by: int = signal.SIGTERM) -> None:
    """In a child process, ask for the signal ``by`` when the parent process ends."""
    if _PRCTL is not None:
        _PRCTL(_PR_SET_PDEATHSIG, by)


def adopt_orphans() -> None:
    """Become a subreaper: the parent of this process's orphaned descendants."""
    if _PRCTL is not None:
        _PRCTL(_PR_SET_CHILD_SUBREAPER, 1)


def refuse_huge_pages() -> None:
    """Disable transparent huge pages for this process, even where a library requests them."""
    if _PRCTL is not None:
        _PRCTL(_PR_SET_THP_DISABLE, *map(ctypes.c_ulong, (1, 0, 0, 0)))


def set_name(name: bytes) -> None:
    """Set this process's name in lists of processes. It may have at most 15 bytes."""
    if _PRCTL is not None:
        _PRCTL(_PR_SET_NAME, name)
