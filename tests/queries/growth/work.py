"""Counts the work of a statement: the rows of all operators, and the cells that the store handles.

A cell is an element of an array or list that goes into a method of the root or comes out of one.
The count does not depend on the machine or its load, so tests may assert it.
"""

import inspect
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import wraps
from random import Random
from typing import Any
from unittest.mock import patch

import numpy as np
from neo4j.time import DateTime

from rayft.graph.cypher.codegen import NEVER
from rayft.graph.cypher.operators import expand
from rayft.graph.cypher.operators.profile import Profile
from rayft.graph.cypher.statements.prepared import Shape
from rayft.graph.engine import Engine, QueryLimits, Result, Transaction
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.traversal import layouts
from rayft.graph.values.vector import Chunk, Vector

__all__ = ["Database", "TooMuchWork"]

# The engine takes a few thousand rows for nothing. The graphs here are small, so these are, too.
_CHUNK_ROWS = 512
_FEW_ROWS = 64
_NOW = DateTime(2024, 5, 17, 12, 30, 0, 0)


class TooMuchWork(AssertionError):
    """The statement was stopped at its limit."""


class _Meter:
    def __init__(self, limit: float) -> None:
        self.limit = limit
        self.work = 0
        self.applying = False

    def add(self, amount: int) -> None:
        self.work += 0 if self.applying else amount
        if self.work > self.limit:
            raise TooMuchWork(f"more than {self.limit:,.0f} rows and cells")

    def each(self, values: Iterator[Any]) -> Iterator[Any]:
        for value in values:
            self.add(_cells(value))
            yield value

    def uncounted(self, method: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            with patch.object(self, "applying", True):
                return method(*arguments, **options)

        return call

    def counted(self, method: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(method)
        def call(*arguments: Any, **options: Any) -> Any:
            result = method(*arguments, **options)
            self.add(max(_cells(arguments), _cells(result)))
            return self.each(result) if inspect.isgenerator(result) else result

        return call


def _cells(value: Any) -> int:
    if isinstance(value, tuple):
        return max(map(_cells, value), default=1)
    if isinstance(value, Chunk):
        return value.length
    return len(value) if isinstance(value, (np.ndarray, list, Vector)) else 1


@contextmanager
def _metered(meter: _Meter) -> Iterator[None]:
    with ExitStack() as stack:
        for name, method in inspect.getmembers_static(Root, inspect.isfunction):
            if not name.startswith("_") and name != "rows_as_objects":  # it only sizes chunks
                stack.enter_context(patch.object(Root, name, meter.counted(method)))
        stack.enter_context(patch.object(Profile, "watch", meter.counted(Profile.watch)))
        # What it takes to apply a write and keep indexes up to date is no matter of the plan.
        stack.enter_context(patch.object(Root, "apply", meter.uncounted(Root.apply)))
        stack.enter_context(patch.object(Shape, "explained", meter.uncounted(Shape.explained)))
        # Searches would read the subgraphs of earlier runs, and single nodes, uncounted.
        stack.enter_context(patch.object(layouts, "_LAYOUTS", {}))
        expander = Root.expander
        stack.enter_context(patch.object(Root, "expander", lambda *a: meter.counted(expander(*a))))
        stack.enter_context(patch.object(expand, "_FEW_ROWS", _FEW_ROWS))
        yield


class Database:
    """A graph on which statements are measured. A measured statement leaves it as it was."""

    def __init__(self) -> None:
        self._engine = Engine()
        self._engine.code_generation = NEVER  # generated code has no operators to count
        self._root = Root.empty()
        self._allocator = IdAllocator(0, 0)

    def load(self, text: str, parameters: Mapping[str, Any]) -> None:
        """Run a statement and keep what it writes."""
        transaction = self._transaction(self._root, self._allocator)
        transaction.run(self._engine.prepare(text), parameters).rows()
        self._root = transaction.root

    def copy(self) -> Database:
        other = Database()
        other._root, other._allocator = self._root.fork(), self._next_ids()
        return other

    def measure(
        self, text: str, parameters: Mapping[str, Any], limit: float
    ) -> tuple[int, list[tuple[Any, ...]]]:
        """The work of a statement without its planning, and its rows.

        Raises:
            TooMuchWork: the work exceeds ``limit``.
        """
        prepared, meter = self._engine.prepare(f"PROFILE {text}"), _Meter(limit)
        transaction = self._transaction(self._root.fork(), self._next_ids())
        with _metered(meter):
            rows = transaction.run(prepared, parameters).rows()
        return meter.work, rows

    def plan(self, text: str) -> str:
        """The table that EXPLAIN shows."""
        transaction = self._transaction(self._root.fork(), self._next_ids())
        result: Result = transaction.run(self._engine.prepare(f"EXPLAIN {text}"))
        assert result.plan is not None
        return str(result.plan["args"]["string-representation"])

    def _next_ids(self) -> IdAllocator:
        return IdAllocator(self._allocator.nodes(0), self._allocator.relationships(0))

    def _transaction(self, root: Root, allocator: IdAllocator) -> Transaction:
        limits = QueryLimits(chunk_rows=_CHUNK_ROWS)
        return Transaction(self._engine, root, allocator, now=_NOW, random=Random(0), limits=limits)
