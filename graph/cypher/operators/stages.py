"""Runs the stages of a very long plan one after another, so that the call stack stays shallow."""

from collections.abc import Iterator
from dataclasses import replace

from rayft.graph.cypher.operators.base import Execution, Operator
from rayft.graph.cypher.operators.writes.statement_writer import consume
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.values.vector import Chunk


class StagesOperator(Operator):
    """Runs the stages in turn, buffering each one's rows for the next, and streams the last."""

    parts: tuple[Operator, ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        held: list[Chunk] = []
        for part in self.parts[:-1]:
            rows = consume(part, replace(execution, previous=held, soon=0))
            execution.budget.release(sum(map(chunk_bytes, held)))
            held = rows
        yield from self.parts[-1].stream(replace(execution, previous=held))
        execution.budget.release(sum(map(chunk_bytes, held)))


class PreviousStageOperator(Operator):
    """Yields the rows of the previous stage, which ``StagesOperator`` has buffered."""

    def run(self, execution: Execution) -> Iterator[Chunk]:
        yield from execution.previous
