"""Evaluates expressions for all nodes and relationships of a subgraph, ahead of a path algorithm.

Some of those may lie on no matching path, so an error here must not reach the user. The operator
then falls back to listing the paths (``base.py``).

To *list* paths is to enumerate them one by one. An algorithm asks for that by raising
``MustListError``, which ``Attempt`` catches.
"""

from __future__ import annotations

from dataclasses import dataclass
from traceback import clear_frames
from types import TracebackType

import numpy as np

from rayft.graph.cypher.operators.base import Execution, slices
from rayft.graph.cypher.operators.paths.steps import StepValue
from rayft.graph.cypher.plan import EDGE, FROM, STEP
from rayft.graph.cypher.runtime.budget import TERMINATED, TIMED_OUT, Budget
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.traversal.path_sets import MustListError, Numbers
from rayft.graph.traversal.subgraph import NO_IDS, Subgraph
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# The working memory of a path algorithm for each node and each step of its subgraph.
ENTRY_BYTES = 96


class TooManyPathsError(Exception):
    """A trial enumeration of paths has exceeded its limit."""


class Attempt:
    """A context manager that suppresses the errors of work for which the caller has a fallback.

    The fallback may succeed: an invalid value may lie on no matching path, and the fallback may
    need less memory. Among database errors, only timeouts, termination and corruption propagate.
    """

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._used_bytes = budget.used_bytes
        self._floats = np.errstate(over="ignore", invalid="ignore")

    def __enter__(self) -> None:
        self._floats.__enter__()

    def __exit__(
        self, kind: object, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        self._floats.__exit__(None, None, None)
        if isinstance(error, GraphError):
            if isinstance(error, CorruptionError) or error.code in (TERMINATED, TIMED_OUT):
                return False
        elif not isinstance(error, (MustListError, TooManyPathsError)):
            return False
        clear_frames(trace)  # searches give their memory back when they are freed
        self._budget.release(self._budget.used_bytes - self._used_bytes)
        return True


@dataclass(frozen=True, slots=True)
class RowContext:
    """Evaluates numeric expressions for many nodes or hops, using a chunk's first row as context.

    Its methods raise ``MustListError`` for NaN, and for a value that is neither a number nor null.
    """

    execution: Execution
    chunk: Chunk

    def of_nodes(self, value: StepValue, nodes: IntArray) -> Numbers:
        """Evaluate ``value`` for each node, which is passed in the column ``STEP``."""
        return self._numbers(value, Chunk({STEP: Vector(Kind.NODE, nodes)}, len(nodes)))

    def of_steps(self, value: StepValue, subgraph: Subgraph, *, reverse: bool) -> Numbers:
        """Evaluate ``value`` for each step. ``reverse`` means that steps go from right to left."""
        columns = {EDGE: Vector(Kind.RELATIONSHIP, subgraph.relationships.astype(np.int64))}
        if value.uses - {EDGE}:
            here, there = (STEP, FROM) if reverse else (FROM, STEP)
            columns[here] = Vector(Kind.NODE, subgraph.nodes.take(subgraph.sources()))
            columns[there] = Vector(Kind.NODE, subgraph.nodes.take(subgraph.targets))
        return self._numbers(value, Chunk(columns, len(subgraph.targets)))

    def _numbers(self, value: StepValue, steps: Chunk) -> Numbers:
        parts = []
        for page in slices(steps, 4 * self.execution.chunk_rows):
            self.execution.budget.check()
            first = np.zeros(page.length, dtype=np.int64)
            parts.append(_numbers_in(value.vector(self.execution, self.chunk, first, page.columns)))
        if len({part.dtype for part in parts}) > 1:
            parts = [part.astype(object) for part in parts]
        return np.concatenate(parts) if parts else NO_IDS


def _numbers_in(vector: Vector) -> Numbers:
    """Convert a vector to an array of numbers. With nulls or mixed types, it holds objects."""
    if vector.kind not in (Kind.INT, Kind.FLOAT):
        values = boxed(vector)
        if not {*map(type, values)} <= {int, float, type(None)}:
            raise MustListError
        vector = Vector.from_values(values)
    numbers = vector.data if vector.valid is None or vector.valid.all() else vector.to_objects()
    if vector.kind is not Kind.INT and (numbers != numbers).any():
        raise MustListError
    return numbers
