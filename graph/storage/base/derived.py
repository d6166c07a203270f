"""Caches results computed from an immutable object for as long as that object lives."""

from collections.abc import Callable
from functools import wraps
from weakref import WeakKeyDictionary


def derived[K, V](function: Callable[[K], V]) -> Callable[[K], V]:
    """Memoize a one-argument function in a weak-key cache.

    The result must not refer to the argument, or the entry would never be freed.
    """
    results: WeakKeyDictionary[K, V] = WeakKeyDictionary()

    @wraps(function)
    def cached(source: K) -> V:
        result = results.get(source)
        if result is None:
            result = results[source] = function(source)
        return result

    return cached
