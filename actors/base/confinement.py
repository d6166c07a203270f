"""Decorators that say which thread or task queue of a server may call a method.

A server runs its work in *lanes*: task queues whose tasks never overlap (``actors/DESIGN.md``). So
data that only one lane uses needs no lock. ``@confined_to`` documents that lane, and
``@any_thread`` marks an exception.

The decorators return their function or class unchanged, and cost nothing in production. The tests
and the simulator check them (``tests/support/confinement.py``).
"""

from collections.abc import Callable
from typing import Final

# The names of a server's lanes, and the loop itself between their steps.
REQUESTS: Final = "requests"
MACHINE: Final = "machine"
LOG: Final = "log"
LOOP: Final = "loop"

MARK: Final = "__confined_to__"  # the attribute that holds one of these names, or None


def confined_to[Marked](lane: str) -> Callable[[Marked], Marked]:
    """Mark a method, or all public methods of a class, as callable only from ``lane``."""

    def mark(target: Marked) -> Marked:
        setattr(target, MARK, lane)
        return target

    return mark


def any_thread[Marked](method: Marked) -> Marked:
    """Mark a method as callable from any thread, although its class is confined to a lane."""
    setattr(method, MARK, None)
    return method
