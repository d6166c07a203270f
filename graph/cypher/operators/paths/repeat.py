"""Matches quantified path patterns, by running an inner plan for each repetition.

The inner plan gets a few thousand partial trails at once, as rows with the last node of each, and
returns their next repetitions. So a repetition can use ordinary vectorized operators for everything
that it contains: several relationships, predicates and subqueries.

A trail uses no relationship twice. The inner plan enforces that within a repetition, and this
operator across repetitions.

In ``(a) ((x)-[r]->(y) WHERE x.age < y.age){1,3} (b)``, the part in parentheses is the inner plan.
The base class in ``blocks.py`` drives the enumeration, and calls ``following`` for each *block* of
partial trails.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import numpy as np

from rayft.graph.cypher.expressions.fallback import caught_predicate_error
from rayft.graph.cypher.operators.base import Execution, Operator, UnaryOperator, pick
from rayft.graph.cypher.operators.expand import differs
from rayft.graph.cypher.operators.paths.blocks import TrailBlock, TrailsOperator
from rayft.graph.cypher.operators.remainders import RemainderCheck
from rayft.graph.traversal.limits import HeldMemory
from rayft.graph.values.references import NodeRef, boxed
from rayft.graph.values.vector import BoolArray, Chunk, Kind, Vector

_BLOCK_ROWS = 4096  # tuning only; tests vary it from 1 to 16
_PAIR_BYTES = 80


@dataclass(frozen=True, slots=True)
class RepeatPlan:
    """The repeated part of a quantified path. ``plan.Repeat`` describes the fields.

    ``begin`` and ``end`` are the columns of a repetition's first and last node, and ``steps`` those
    of its relationships. ``row`` numbers the trails that the inner plan gets. ``lists`` are the
    variables that collect a value from each repetition. With ``reach``, only the end nodes matter.
    """

    inner: Operator
    row: str
    begin: str
    end: str
    steps: tuple[str, ...]
    lists: tuple[tuple[str, Kind], ...]
    minimum: int
    maximum: int | None
    distinct_from: tuple[str, ...]
    reach: bool
    remainder: RemainderCheck | None


class RepeatOperator(TrailsOperator, kw_only=True):
    """Enumerates the trails of a quantified path, extending them by one repetition at a time."""

    plan: RepeatPlan

    def first_visits(
        self, execution: Execution, chunk: Chunk
    ) -> Callable[[TrailBlock], BoolArray] | None:
        seen: set[int] = set()
        held = HeldMemory(execution.budget)

        def is_first(block: TrailBlock) -> BoolArray:
            mask = np.full(len(block.rows), not block.trail.length)
            if block.trail.length:
                pairs = (block.nodes * chunk.length + block.rows).tolist()
                new = {pair: at for at, pair in enumerate(pairs) if pair not in seen}
                held.add(_PAIR_BYTES * len(new))
                seen.update(new)
                mask[[*new.values()]] = True
            return mask

        return is_first if self.plan.reach else None

    def following(
        self, execution: Execution, chunk: Chunk, block: TrailBlock
    ) -> Iterator[TrailBlock]:
        plan = self.plan
        numbers = np.arange(len(block.rows), dtype=np.int64)
        added = {
            plan.row: Vector(Kind.INT, numbers),
            plan.begin: Vector(Kind.NODE, block.nodes),
        }
        argument = pick(chunk, block.rows, added)
        for repetitions in plan.inner.stream(execution.inner(argument, plan.row)):
            execution.budget.check()
            self._check_failures(execution, chunk)
            positions = repetitions.columns[plan.row].data
            steps = [repetitions.columns[name].data for name in plan.steps]
            is_allowed = np.ones(len(positions), dtype=np.bool_)
            root = execution.context.root
            rows = block.rows[positions]
            ends = block.nodes[positions], repetitions.columns[plan.end].data
            for step in steps:
                is_allowed &= self.fresh(root, block.trail, positions, step, ends)
                others = differs(chunk, plan.distinct_from, rows, step)
                if others is not None:
                    is_allowed &= others
            kept = np.flatnonzero(is_allowed)
            walked = np.stack(steps)
            for start in range(0, len(kept), _BLOCK_ROWS):
                block_part = kept[start : start + _BLOCK_ROWS]
                lists = tuple(
                    ids.longer(
                        positions[block_part], repetitions.columns[name].data[block_part][None]
                    )
                    for ids, (name, _) in zip(block.lists, plan.lists, strict=True)
                )
                trail = block.trail.longer(positions[block_part], walked[:, block_part])
                yield TrailBlock(rows[block_part], ends[1][block_part], trail, lists)
        self._check_failures(execution, chunk)

    def _check_failures(self, execution: Execution, chunk: Chunk) -> None:
        """Raise a suppressed predicate error if the failing repetition could be part of a match.

        The inner plan silently drops a repetition whose predicate raises an error.
        """
        if self.plan.remainder and (error := caught_predicate_error(execution.context)):
            self.plan.remainder.check_steps(execution, chunk, error)


class StepNodesOperator(UnaryOperator):
    """Adds two lists for a path: the start node of each hop, and the end node of each hop."""

    path: str
    begins: str | None
    ends: str | None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            execution.budget.check()
            paths = boxed(chunk.columns[self.path])
            added: dict[str, Vector] = {}
            for name, part in ((self.begins, slice(0, -1)), (self.ends, slice(1, None))):
                if name is not None:
                    lists = [
                        None if path is None else [NodeRef(id) for id in path.nodes[part]]
                        for path in paths
                    ]
                    added[name] = Vector.objects(lists)
            yield chunk.with_columns(added)
