"""Generates the async version of a blocking method, such as ``abackup`` from ``backup``.

The classes of the handle declare these as ``abackup = awaitable(backup)``. The async version runs
the blocking method in a worker thread (``asynchronous.py``). It has the same signature as the
blocking one, so that documentation, editors and mocks show the right arguments.
"""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable, Coroutine
from functools import update_wrapper
from math import inf
from types import FunctionType
from typing import Any, Final

from rayft.client.deadlines import deadline_after

_SECONDS_MIN: Final = 0.001  # a timeout of 0 would set no limit


def awaitable[**P, T](
    method: Callable[P, T],
    run: Callable[[Any, Callable[[], Any]], Any] = lambda owner, work: owner._threads.in_thread(
        work
    ),
) -> Callable[P, Coroutine[Any, Any, T]]:
    """Return the async version of ``method``. ``run`` executes each call in a thread."""
    name = method.__name__

    async def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        # The method is looked up by name, because a subclass may override it.
        return await run(self, lambda: getattr(self, name)(*args, **kwargs))

    return _with_signature_of(method, call)


def awaitable_with_timeout[**P, T](
    method: Callable[P, T], run: Callable[[Any, Callable[[], Any], float], Any]
) -> Callable[P, Coroutine[Any, Any, T]]:
    """Return the async version of a method whose ``timeout`` includes the wait for a thread.

    ``run`` executes the call in a thread, unless the deadline in its last argument passes first.
    """
    name = method.__name__
    call_by_deadline = _call_by_deadline  # ``call`` gets another module's globals

    async def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        return await call_by_deadline(self, name, run, args, kwargs)

    return _with_signature_of(method, call)


def _call_by_deadline(
    owner: Any, name: str, run: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Any:
    """Call a method through ``run``, and deduct the time in the queue from its ``timeout``."""
    due_at = deadline_after(kwargs.get("timeout"))

    def work() -> Any:
        if due_at < inf:
            kwargs["timeout"] = max(due_at - time.monotonic(), _SECONDS_MIN)
        return getattr(owner, name)(*args, **kwargs)

    return run(owner, work, due_at)


def _with_signature_of[**P, T](
    method: Callable[P, T], call: Callable[..., Any]
) -> Callable[P, Coroutine[Any, Any, T]]:
    """Give the coroutine function ``call`` the signature of ``method``, and its async name."""
    name = method.__name__
    # The annotations are texts, which ``typing`` resolves in the globals of the method's module.
    function = FunctionType(call.__code__, method.__globals__, closure=call.__closure__)
    update_wrapper(function, method)
    # Tools that unwrap functions, such as ``Mock(spec=...)``, would take it for a blocking one.
    del vars(function)["__wrapped__"]
    vars(function)["__signature__"] = inspect.signature(method)
    function.__name__ = f"a{name}"
    function.__qualname__ = f"{method.__qualname__.removesuffix(name)}a{name}"
    function.__doc__ = f"Do what ``{name}`` does, without blocking the event loop."
    return function
