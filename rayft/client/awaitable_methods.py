"""Derives a method for ``await``, such as ``abackup``, from the blocking one."""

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
    run: Callable[[Any, Callable[[], Any]], Any] = lambda owner, work: owner._aside.aside(work),
) -> Callable[P, Coroutine[Any, Any, T]]:
    """The twin of a blocking method for ``await``. ``run`` takes its call to a thread."""
    name = method.__name__

    async def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        # The method is looked up by name, because a subclass may override it.
        return await run(self, lambda: getattr(self, name)(*args, **kwargs))

    return _twin(method, call)


def awaitable_with_timeout[**P, T](
    method: Callable[P, T], run: Callable[[Any, Callable[[], Any], float], Any]
) -> Callable[P, Coroutine[Any, Any, T]]:
    """The twin of a method whose keyword ``timeout`` must also cover the wait for a thread.

    ``run`` takes the call to a thread, unless the deadline in its last argument passes first.
    """
    name = method.__name__
    call_by_deadline = _call_by_deadline  # the twin cannot see the globals of this module

    async def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        return await call_by_deadline(self, name, run, args, kwargs)

    return _twin(method, call)


def _call_by_deadline(
    owner: Any, name: str, run: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Any:
    due_at = deadline_after(kwargs.get("timeout"))

    def work() -> Any:
        if due_at < inf:
            kwargs["timeout"] = max(due_at - time.monotonic(), _SECONDS_MIN)
        return getattr(owner, name)(*args, **kwargs)

    return run(owner, work, due_at)


def _twin[**P, T](
    method: Callable[P, T], call: Callable[..., Any]
) -> Callable[P, Coroutine[Any, Any, T]]:
    """Give the coroutine function ``call`` the signature of ``method``, and a name with an a."""
    name = method.__name__
    # The annotations are texts, which ``typing`` resolves in the globals of the method's module.
    twin = FunctionType(call.__code__, method.__globals__, closure=call.__closure__)
    update_wrapper(twin, method)
    # What unwraps a function, such as ``Mock(spec=...)``, would take the twin for a blocking one.
    del vars(twin)["__wrapped__"]
    vars(twin)["__signature__"] = inspect.signature(method)
    twin.__name__ = f"a{name}"
    twin.__qualname__ = f"{method.__qualname__.removesuffix(name)}a{name}"
    twin.__doc__ = f"Do what ``{name}`` does, without blocking the event loop."
    return twin
