"""Keeps a database usable while its program ends: in late threads, and in ``atexit`` handlers."""

import atexit
import importlib
import sys
import threading
from collections.abc import Callable


class _Last:
    """An ``atexit`` handler that does nothing when called, and runs a function when it is freed."""

    def __init__(self, function: Callable[[], None]) -> None:
        self._function = function
        self._is_finalizing = sys.is_finalizing

    def __call__(self) -> None:
        pass

    def __del__(self) -> None:
        if not self._is_finalizing():
            # The function may need other threads, which stop once the interpreter is finalizing.
            self._function()


def after_exit_handlers(function: Callable[[], None]) -> None:
    """Call ``function`` at the program's end, after all ``atexit`` handlers.

    Handlers run in the reverse order of their registration, so a plain handler of ours would run
    before the program's older ones. But Python frees the handlers only after all have run, so we
    register an object whose ``__del__`` calls ``function``.
    """
    atexit.register(_Last(function))


def import_executors() -> None:
    """Import the module of ``ThreadPoolExecutor``, which uvloop, pyarrow and others import.

    Once the main thread has ended, that import fails because it can no longer register its exit
    hook. It is then repeated with the registration disabled.
    """
    try:
        importlib.import_module("concurrent.futures.thread")
    except RuntimeError:
        hooks = vars(threading)
        register = hooks["_register_atexit"]
        hooks["_register_atexit"] = lambda _: None
        try:
            importlib.import_module("concurrent.futures.thread")
        finally:
            hooks["_register_atexit"] = register
