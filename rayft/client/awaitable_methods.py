"""Derives a method for ``await``, such as ``abackup``, from the blocking one."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine
from functools import update_wrapper
from types import FunctionType
from typing import Any


def awaitable[**P, T](
    method: Callable[P, T],
    run: Callable[[Any, Callable[[], Any]], Any] = lambda owner, work: owner._aside.aside(work),
) -> Callable[P, Coroutine[Any, Any, T]]:
    """The twin of a blocking method for ``await``. ``run`` takes its call to a thread."""
    name = method.__name__

    async def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        # The method is looked up by name, because a subclass may override it.
        return await run(self, lambda: getattr(self, name)(*args, **kwargs))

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
