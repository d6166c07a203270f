"""Samples of neighbourhoods and random walks, from the store's own adjacency.

A draw is a place in a node's relationships, in the order of ``expand``. So it depends only on the
seed and on what the reader may see. With a flat copy of the adjacency, only the drawn places are
read. Without one, as for a restricted user, the nodes are expanded in pieces.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from rayft.graph.algorithms.projection import FloatArray
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.storage.adjacency import FlatLists
from rayft.graph.storage.base.distinct import numbered, spans
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["ALL", "Neighbours", "random_walks", "sample_neighbourhoods"]

ALL = -1  # the fan-out that takes every relationship
# Relationships that are expanded at a time, unless one node has more.
_PIECE_ROWS = 262_144
# What a relationship takes in all arrays that are held while it is drawn and numbered.
_ROW_BYTES = 64
_EMPTY: IntArray = np.empty(0, np.int64)


class _Piece(NamedTuple):
    """The relationships of consecutive rows of an array of nodes."""

    first: int
    degrees: IntArray
    # Gives the relationships and the neighbours for rows of the piece and places in these rows.
    take: Callable[[IntArray, IntArray], tuple[IntArray, IntArray]]


@dataclass(frozen=True, slots=True)
class Neighbours:
    """The relationships that may be followed. None stands for all labels or types."""

    root: GraphReads
    budget: Budget
    labels: tuple[str, ...] | None
    types: tuple[str, ...] | None
    direction: str

    def includes(self, nodes: IntArray) -> BoolArray:
        """Whether each node is visible and has one of the labels."""
        if self.labels is None:
            return self.root.nodes_alive(nodes)
        found = np.zeros(len(nodes), np.bool_)
        for label in self.labels:
            found |= self.root.has_label(nodes, label)
        return found

    def flat(self, nodes: IntArray) -> list[FlatLists] | None:
        """The flat lists for a reader of some nodes, if they hold exactly these relationships."""
        root = self.root
        sides = root.flat_adjacency(self.direction, self.types)
        if sides is None or (len(sides) > 1 and root.may_have_loops(self.types)):
            return None
        if self.labels is None or root.node_count in map(root.label_count, self.labels):
            return sides
        # The store remembers with a type's matrix whether all its ends have a label.
        if (matrix := root.adjacency_matrix(nodes, self.direction, self.types)) is None:
            return None
        known = (root.ends_have_label(matrix, 1, one, len(matrix.targets)) for one in self.labels)
        return sides if any(known) else None

    def pieces(self, nodes: IntArray) -> Iterator[_Piece]:
        """Yield the relationships of some nodes, in the order of the nodes."""
        self.budget.check()
        if sides := self.flat(nodes):
            yield _flat_piece(sides, nodes)
            return
        bounds = self.root.degree_bounds(nodes, self.direction, self.types)
        cuts = np.flatnonzero(np.diff(bounds.cumsum() // _PIECE_ROWS)) + 1
        for start, stop in pairwise([0, *cuts.tolist(), len(nodes)]):
            self.budget.check()
            rows, edges, ends = self.root.expand(nodes[start:stop], self.direction, self.types)
            self.budget.expect(3 * rows.nbytes)
            if self.labels is not None and not (kept := self.includes(ends)).all():
                rows, edges, ends = rows[kept], edges[kept], ends[kept]
            starts = rows.searchsorted(np.arange(stop - start + 1))
            yield _Piece(start, np.diff(starts), partial(_take_expanded, starts, edges, ends))


def _take_expanded(
    starts: IntArray, edges: IntArray, ends: IntArray, rows: IntArray, places: IntArray
) -> tuple[IntArray, IntArray]:
    index = starts[rows] + places
    return edges[index], ends[index]


def _flat_piece(sides: list[FlatLists], nodes: IntArray) -> _Piece:
    ranges = [side.of(nodes) for side in sides]
    degrees = ranges[0][1] if len(sides) == 1 else ranges[0][1] + ranges[1][1]
    return _Piece(0, degrees, partial(_take_flat, sides, ranges))


def _take_flat(
    sides: list[FlatLists],
    ranges: list[tuple[IntArray, IntArray]],
    rows: IntArray,
    places: IntArray,
) -> tuple[IntArray, IntArray]:
    starts, counts = ranges[0]
    if len(sides) == 1:
        index = starts[rows] + places
        return sides[0].relationships_at(index), sides[0].neighbours_at(index)
    edges, ends = np.empty((2, len(rows)), np.int64)
    beyond = places - counts[rows]  # incoming relationships follow the outgoing ones
    out, into = np.flatnonzero(beyond < 0), np.flatnonzero(beyond >= 0)
    edges[out], ends[out] = _take_flat(sides[:1], ranges[:1], rows[out], places[out])
    edges[into], ends[into] = _take_flat(sides[1:], ranges[1:], rows[into], beyond[into])
    return edges, ends


def sample_neighbourhoods(
    graph: Neighbours, nodes: IntArray, fan_outs: Sequence[int], seed: int
) -> tuple[IntArray, IntArray, IntArray, IntArray]:
    """Draw relationships hop by hop, for the nodes that the hop before has reached first.

    This is the sampling of GraphSAGE (Hamilton, Ying and Leskovec 2017), without replacement.
    Returns all nodes, the given ones first; the relationships; the positions of their drawn ends;
    and the positions of the nodes for which they were drawn.
    """
    rng, done = np.random.default_rng(seed), 0
    relationships, sources, targets = [_EMPTY], [_EMPTY], [_EMPTY]
    for fan_out in fan_outs:
        if done == len(nodes):
            break
        met = [nodes]
        for piece in graph.pieces(nodes[done:]):
            rows, places = _draw(piece.degrees, fan_out, rng, graph.budget)
            edges, ends = piece.take(rows, places)
            relationships.append(edges)
            targets.append(rows + (done + piece.first))
            met.append(ends)
        done = len(nodes)
        ids, ranks = numbered(np.concatenate(met))
        positions = np.full(len(ids), -1)
        positions[ranks[:done]] = np.arange(done)
        new = np.flatnonzero(positions < 0)
        positions[new] = np.arange(done, len(ids))
        sources.append(positions[ranks[done:]])
        nodes = np.concatenate((nodes, ids[new]))
    return nodes, np.concatenate(relationships), np.concatenate(sources), np.concatenate(targets)


def _draw(
    degrees: IntArray, fan_out: int, rng: np.random.Generator, budget: Budget
) -> tuple[IntArray, IntArray]:
    """Rows, and up to ``fan_out`` different places in each, by Floyd's algorithm."""
    counts = degrees if fan_out == ALL else np.minimum(degrees, fan_out)
    budget.charge(_ROW_BYTES * int(counts.sum()))
    places = spans(np.zeros_like(counts), counts)
    if len(large := np.flatnonzero(degrees > counts)):
        steps = np.arange(fan_out)[:, None]
        tops = degrees[large] - fan_out + steps
        # The numbers are drawn row by row, so that it does not matter where pieces end.
        drawn = (rng.random((len(large), fan_out)).T * (tops + 1)).astype(np.int64, order="C")
        for step in range(1, fan_out):
            budget.check()
            np.copyto(drawn[step], tops[step], where=(drawn[:step] == drawn[step]).any(axis=0))
        places[counts.cumsum()[large] - fan_out + steps] = drawn
    return np.arange(len(counts)).repeat(counts), places


def random_walks(graph: Neighbours, nodes: IntArray, steps: int, seed: int) -> IntArray:
    """A row of ``steps + 1`` nodes for each of ``nodes``, which has -1 after a dead end."""
    graph.budget.charge((_ROW_BYTES + 8 * steps) * len(nodes))
    rng, sides = np.random.default_rng(seed), None
    walks = np.full((steps + 1, len(nodes)), -1, np.int64)
    walks[0], walking = nodes, np.arange(len(nodes))
    for step in range(1, steps + 1):
        if not len(nodes):
            break
        graph.budget.check()
        draws = rng.random(len(nodes))
        sides = sides or graph.flat(nodes)
        nodes = _step_flat(sides, nodes, draws) if sides else _step(graph, nodes, draws)
        walks[step][walking] = nodes
        if nodes.min() < 0:
            walking, nodes = walking[nodes >= 0], nodes[nodes >= 0]
    return walks.T


def _step_flat(sides: list[FlatLists], nodes: IntArray, draws: FloatArray) -> IntArray:
    if len(sides) == 1:
        starts, degrees = sides[0].of(nodes)
        if degrees.all():
            return sides[0].neighbours_at(starts + (draws * degrees).astype(np.int64))
    return _step_within(_flat_piece(sides, nodes), np.arange(len(nodes)), draws)


def _step(graph: Neighbours, nodes: IntArray, draws: FloatArray) -> IntArray:
    """The next node of each walk, or -1. Walks gather at hubs, so each node is expanded once."""
    (ids, ranks), ends = numbered(nodes), np.empty_like(nodes)
    for piece in graph.pieces(ids):
        some = (ranks >= piece.first) & (ranks < piece.first + len(piece.degrees))
        ends[some] = _step_within(piece, ranks[some] - piece.first, draws[some])
    return ends


def _step_within(piece: _Piece, rows: IntArray, draws: FloatArray) -> IntArray:
    degrees, ends = piece.degrees[rows], np.full(len(rows), -1)
    some = degrees.nonzero()
    ends[some] = piece.take(rows[some], (draws * degrees).astype(np.int64)[some])[1]
    return ends
