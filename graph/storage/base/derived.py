"""Results that depend on one immutable object alone, and are kept for as long as that lives."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import TypeVar
from weakref import WeakKeyDictionary

__all__ = ["derived"]

K = TypeVar("K")
V = TypeVar("V")


def derived(function: Callable[[K], V]) -> Callable[[K], V]:
    """Cache a function by its only argument, to which its result must not refer."""
    results: WeakKeyDictionary[K, V] = WeakKeyDictionary()

    @wraps(function)
    def cached(source: K) -> V:
        result = results.get(source)
        if result is None:
            result = results[source] = function(source)
        return result

    return cached
