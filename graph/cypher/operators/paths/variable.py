"""Expansion over variable numbers of relationships: all trails, enumerated by blocks.

A trail uses no relationship twice (openCypher 9: relationship uniqueness). ``blocks.py`` has the
enumeration. Where only the ends of the trails matter, ``reach.py`` finds them instead.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from rayft.graph.cypher.operators.base import Execution, Operator, entity_ids
from rayft.graph.cypher.operators.expand import DIRECTIONS, expand_pieces
from rayft.graph.cypher.operators.paths.blocks import Block, TrailsOperator
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.cypher.operators.paths.walks import path_vector
from rayft.graph.cypher.plan import WALKED
from rayft.graph.cypher.syntax import PathMode
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["VariableExpandOperator"]

_BLOCK_ROWS = 8192


class VariableExpandOperator(TrailsOperator):
    """All trails of the allowed lengths."""

    __slots__ = ("steps",)

    def __init__(
        self,
        input: Operator,
        ends: tuple[str, str],
        relationship: str | None,
        steps: Steps,
        *,
        into: bool,
        reverse: bool,
        mode: PathMode | None = None,
        length: str | None = None,
    ) -> None:
        hops = (steps.minimum, steps.maximum)
        super().__init__(
            input, ends, hops, relationship, into=into, reverse=reverse, mode=mode, length=length
        )
        self.steps = steps

    def repetitions_max(self, execution: Execution) -> int | None:
        return self.steps.bounded(execution).maximum

    def following(self, execution: Execution, chunk: Chunk, block: Block) -> Iterator[Block]:
        steps, blocks = self.steps, []
        direction = DIRECTIONS[steps.direction]
        for positions, relationships, neighbours in expand_pieces(
            execution.context.root, block.nodes, direction, steps.types
        ):
            before = block.trail[positions]
            here = block.nodes[positions]
            fresh = self.fresh(execution.context.root, before, relationships, (here, neighbours))
            rows = block.rows[positions]
            # What a test calls the step's node is at its right end, as the pattern is read.
            ends = (neighbours, here) if self.reverse else (here, neighbours)
            more = None
            if steps.greedy:
                more = {WALKED: self._walked(execution, chunk, block, positions, relationships)}
            allowed = steps.allowed(execution, chunk, rows, relationships, ends, more)
            if allowed is not None:
                fresh &= allowed
            kept = np.flatnonzero(fresh)
            trail = np.concatenate((before[kept], relationships[kept, None]), axis=1)
            rows, neighbours = rows[kept], neighbours[kept]
            for start in range(0, len(kept), _BLOCK_ROWS):
                stop = start + _BLOCK_ROWS
                blocks.append(Block(rows[start:stop], neighbours[start:stop], trail[start:stop]))
        return reversed(blocks)

    def _walked(
        self,
        execution: Execution,
        chunk: Chunk,
        block: Block,
        positions: IntArray,
        relationships: IntArray,
    ) -> Vector:
        """The paths so far, each with the step that is to be tested."""
        nodes, _ = entity_ids(chunk.columns[self.source], Kind.NODE)
        trail = np.concatenate((block.trail[positions], relationships[:, None]), axis=1)
        walked = [nodes[block.rows[positions]]]
        for hop in trail.T:
            sources, targets = execution.context.root.relationship_ends(hop)
            walked.append(np.where(sources == walked[-1], targets, sources))
        return path_vector(np.stack(walked, axis=1), trail)
