"""Imports the modules of a feature when it is first used, so that a program starts quickly.

A module that uses optional features lists them below its imports. Type checkers read the first
branch::

    if TYPE_CHECKING:
        from rayft.graph.cypher.codegen import program
    else:
        program = LazyModule("rayft.graph.cypher.codegen.program")

Servers and gateways of a cluster call ``import_packages`` at their start instead. They never pause
for an import, and pip may replace their files.
"""

import logging  # noqa: F401  # see ``register_at_fork`` below
import os
import pkgutil
import threading
import time
from importlib import import_module
from importlib._bootstrap import _DeadlockError  # type: ignore[attr-defined]
from itertools import accumulate
from types import ModuleType
from typing import Any

_DEADLOCKS_MAX = 20
_YIELD_SECONDS = 0.05
# One thread imports at a time. Python locks a module before its package, so two threads that enter
# a package by different modules could each wait for the other.
_IMPORTING = threading.RLock()
if hasattr(os, "register_at_fork"):
    # A fork waits for the import, or the child would have half a module that nobody finishes. It
    # must wait before it takes the lock of ``logging``, which an import may need. Later hooks run
    # first, so ``logging`` has been imported above.
    os.register_at_fork(
        before=_IMPORTING.acquire,
        after_in_parent=_IMPORTING.release,
        after_in_child=_IMPORTING.release,
    )


def _installation() -> tuple[int, int] | None:
    try:
        status = os.stat(__file__)
    except OSError:
        return None
    return status.st_ino, status.st_mtime_ns


_INSTALLATION = _installation()


def was_reinstalled() -> bool:
    """Whether the files of Rayft were replaced or removed since this process began to load them."""
    return _installation() != _INSTALLATION


def with_restart_advice(message: str) -> str:
    """Add the remedy to an unexpected error's message, if modules of two releases may be mixed."""
    if not was_reinstalled():
        return message
    return f"{message} Rayft was reinstalled while process {os.getpid()} ran. Restart that program."


def import_lazily(name: str) -> ModuleType:
    """Import a module at the first use of its feature. Thread-safe.

    Its parent packages are imported first. That waits for a thread of the program that is importing
    one of them, and takes Python's locks in the same order as such a thread.
    """
    with _IMPORTING:
        for _ in range(_DEADLOCKS_MAX):
            try:
                return _import_from_the_top(name)
            except _DeadlockError:
                # A thread that began with a submodule waits for the package that we were
                # importing. Python has ended our import, so let that thread take the package.
                time.sleep(_YIELD_SECONDS)
        return _import_from_the_top(name)


def _import_from_the_top(name: str) -> ModuleType:
    """Import the packages above a module, the outermost first, and then the module itself."""
    for prefix in accumulate(name.split("."), "{}.{}".format):
        module = import_module(prefix)
    return module


class LazyModule:
    """A proxy for a module, which imports the module when an attribute is first read.

    Thread-safe.
    """

    __slots__ = ("__dict__", "_name")

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # tools such as ``inspect`` and ``pickle`` probe for such names
            raise AttributeError(name)
        try:
            module = import_lazily(self._name)
        except Exception as error:
            if was_reinstalled():
                raise ImportError(with_restart_advice(f"{self._name} failed to load.")) from error
            raise
        self.__dict__ = vars(module)  # from now on, its names are found without this method
        return getattr(module, name)


def import_packages(*names: str) -> None:
    """Import all modules of these packages."""
    with _IMPORTING:
        for name in names:
            for module in pkgutil.walk_packages(import_module(name).__path__, f"{name}."):
                import_module(module.name)
