"""Expansion over variable numbers of relationships: all trails, enumerated by blocks.

A trail uses no relationship twice (openCypher 9: relationship uniqueness). ``blocks.py`` has the
enumeration. Where only the ends of the trails matter, ``reach.py`` finds them instead.
"""

from collections.abc import Callable, Iterator

import numpy as np

from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher.expressions.logic import accepted_rows
from rayft.graph.cypher.operators.base import FEW_ROWS, Execution, entity_ids, page_sizes
from rayft.graph.cypher.operators.expand import DIRECTIONS, Found
from rayft.graph.cypher.operators.paths.blocks import TrailBlock, TrailsOperator
from rayft.graph.cypher.operators.paths.methods.corridor import Corridor, Goal
from rayft.graph.cypher.operators.paths.methods.values import Attempt
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.cypher.operators.paths.walks import path_vector
from rayft.graph.cypher.plan import EDGE, PREVIOUS, WALKED
from rayft.graph.cypher.syntax import PathMode
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.traversal.network import Network
from rayft.graph.traversal.stored import expand_pieces
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

_BLOCK_ROWS = 8192  # tuning only; tests vary it from 1 to 16
# Pruning by a ``Corridor`` is postponed only while there are fewer than ``_UNPRUNED_TRAILS_MAX``
# trails in total, and a block has fewer than ``_TRAILS_PER_NODE_MAX`` trails per distinct end node.
_UNPRUNED_TRAILS_MAX = 1 << 20  # tuning only; tests vary it from 0 to 16
_TRAILS_PER_NODE_MAX = 8


class VariableExpandOperator(TrailsOperator, kw_only=True):
    """Enumerates all trails of a variable-length relationship, such as ``-[*1..5]->``.

    The base class drives the enumeration, and calls ``following`` to extend a *block* of partial
    trails by one relationship. ``goal`` says where the trails must end, if that is known. A
    ``Corridor`` then prunes the trails that can no longer get there.
    """

    steps: Steps
    goal: Goal | None

    def pruning(
        self, execution: Execution, chunk: Chunk
    ) -> Callable[[TrailBlock], BoolArray] | None:
        # A selector runs the listing again for each length, and has its own ways to prune it.
        if self.goal is not None and execution.hops_max is None and execution.within is None:
            with Attempt(execution.budget):
                corridor = Corridor(execution, chunk, self.steps.bounded(execution), self.goal)
                return lambda block: corridor.allows(block.rows, block.nodes, block.trail)
        return None

    def postpones_pruning(self, execution: Execution, block: TrailBlock, trails: int) -> bool:
        # While few trails share a node, building a corridor costs about as much as listing them.
        if self.goal is None or self.goal.cost_limit is not None or self.steps.maximum is None:
            return False
        steps_max = 2 * counts_of(execution.context.root).relationship_count
        is_spreading = _TRAILS_PER_NODE_MAX * len(distinct(block.nodes)) > len(block.nodes)
        return is_spreading and trails < min(steps_max, _UNPRUNED_TRAILS_MAX)

    def plain_network(
        self, execution: Execution, chunk: Chunk, block: TrailBlock
    ) -> Network | None:
        steps = self.steps
        row = block.rows.item(0)
        reads_path = steps.greedy or steps.pair_test is not None or self.mode is PathMode.ACYCLIC
        if reads_path or execution.within is not None:
            return None
        if not steps.alike and (block.rows != row).any():
            return None
        network = steps.network(execution, chunk, row, self.reverse)
        return network if network.narrow_nodes_max else None

    def repetitions_max(self, execution: Execution) -> int | None:
        return self.steps.bounded(execution).maximum

    def following(
        self, execution: Execution, chunk: Chunk, block: TrailBlock
    ) -> Iterator[TrailBlock]:
        steps = self.steps
        root = execution.context.root
        size = max(_BLOCK_ROWS, execution.chunk_rows)
        for positions, relationships, neighbours in self._steps(execution, block.nodes):
            here = block.nodes[positions]
            rows = block.rows[positions]
            is_allowed = self.fresh(root, block.trail, positions, relationships, (here, neighbours))
            # A test sees the step's two nodes in pattern order, whichever way the search goes.
            ends = (neighbours, here) if self.reverse else (here, neighbours)
            more = None
            if steps.greedy:
                more = {WALKED: self._walked(execution, chunk, block, positions, relationships)}
            allowed = steps.allowed(execution, chunk, rows, relationships, ends, more)
            if allowed is not None:
                is_allowed &= allowed
            kept = is_allowed.nonzero()[0]
            # Test each new relationship together with the one before it.
            if steps.pair_test is not None and block.trail.length and len(kept):
                pair = block.trail.recent[-1].take(positions[kept]), relationships[kept]
                names = (EDGE, PREVIOUS) if self.reverse else (PREVIOUS, EDGE)
                pair_columns = {
                    n: Vector(Kind.RELATIONSHIP, ids) for n, ids in zip(names, pair, strict=True)
                }
                kept = kept[
                    accepted_rows(
                        steps.pair_test.vector(execution, chunk, rows[kept], pair_columns)
                    )
                ]
            for start in range(0, len(kept), size):
                block_part = kept[start : start + size]
                trail = block.trail.longer(positions[block_part], relationships[block_part][None])
                yield TrailBlock(rows[block_part], neighbours[block_part], trail)

    def _steps(self, execution: Execution, nodes: IntArray) -> Iterator[Found]:
        """Expand some nodes. Under a LIMIT, their relationships come in growing batches."""
        root = execution.context.root
        types = self.steps.types
        direction = DIRECTIONS[self.steps.direction]
        if not execution.soon or len(nodes) == 1:
            yield from expand_pieces(root, nodes, direction, types)
            return
        start = 0
        sizes = page_sizes(execution, FEW_ROWS)
        while start < len(nodes):
            size = next(sizes)
            ends = root.degree_bounds(nodes[start : start + size], direction, types).cumsum()
            stop = start + max(int(ends.searchsorted(size, "right")), 1)
            positions, relationships, neighbours = root.expand(nodes[start:stop], direction, types)
            yield positions + start, relationships, neighbours
            start = stop

    def _walked(
        self,
        execution: Execution,
        chunk: Chunk,
        block: TrailBlock,
        positions: IntArray,
        relationships: IntArray,
    ) -> Vector:
        """Build the column ``WALKED``: each path so far, including the hop that is being tested."""
        nodes, _ = entity_ids(chunk.columns[self.source], Kind.NODE)
        trail = np.concatenate((block.trail.matrix(positions), relationships[:, None]), axis=1)
        walked = [nodes[block.rows[positions]]]
        for hop in trail.T:
            sources, targets = execution.context.root.relationship_ends(hop)
            walked.append(np.where(sources == walked[-1], targets, sources))
        return path_vector(np.stack(walked, axis=1), trail)
