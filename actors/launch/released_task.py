"""Runs a graph algorithm for a server of release 0.1.0 or 0.2.0.

Such a server may still run after this version has been installed, and the workers that Ray starts
for its tasks then have this version. The server recognises only errors of its own ``graph.errors``.
"""

from __future__ import annotations

from collections.abc import Callable
from importlib import import_module
from operator import methodcaller
from typing import Any

from rayft.actors.database.execution import algorithms
from rayft.graph.algorithms.catalogue import Job
from rayft.graph.errors import GraphError, LimitError

__all__ = ["_run"]


class _Deferred:
    """Becomes the result of a call in the process that unpickles it."""

    def __init__(self, function: Callable[[Any], Any], argument: Any) -> None:
        self._call = function, (argument,)

    def __reduce__(self) -> tuple[Any, ...]:
        return self._call


def _run(job: Job, memory_bytes_max: int) -> Any:
    """The task under the name that those releases give it."""
    outcome = algorithms._run(job, memory_bytes_max)
    if not isinstance(outcome, GraphError):
        return outcome
    kind = "LimitError" if isinstance(outcome, LimitError) else "GraphError"
    make = methodcaller(kind, outcome.message, code=outcome.code)
    return _Deferred(make, _Deferred(import_module, "graph.errors"))
