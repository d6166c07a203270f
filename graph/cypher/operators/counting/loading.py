"""Loads the vectors and matrices for counting a pattern, and builds each term's factor network.

A *link* is a relationship of the pattern. A *term* is one summand of the inclusion-exclusion
formula for the count (``plan/terms.py``).

The links are read in the planner's order, each from the remaining candidates for its source node.
So a pattern that begins with few nodes reads little, and a pattern over the whole graph uses the
matrices that the store caches. A node is tested once, however many paths lead to it. Where tests
leave few nodes, the neighbouring variables are narrowed too (a semi-join).

For ``(a)-[r]-(b)-[s]-(c)``, r and s must be different relationships. So the count is that of all
pairs (r, s), minus that of a term in which r and s are the same relationship. In such a term, links
and variables are merged: ``term.links[i]`` and ``term.nodes[i]`` are the numbers of the first link
or variable with which number i is merged.

A *variable* is a node of the pattern. A link's ``role`` is "each" if every relationship gives a
match, "some" if it acts like EXISTS, and "none" if it acts like NOT EXISTS. ``Edges`` are three
arrays: source nodes, relationship ids and target nodes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from rayft.graph.cypher.expressions.logic import accepted_rows
from rayft.graph.cypher.operators.base import Execution, Operator, by_bytes, slices
from rayft.graph.cypher.operators.counting.factors import Pairs, Weights, csr, places_in
from rayft.graph.cypher.operators.counting.memory import CannotCountError, CountMemory
from rayft.graph.cypher.operators.counting.network import FactorNetwork
from rayft.graph.cypher.operators.expand import DIRECTIONS
from rayft.graph.cypher.operators.scans import with_ends
from rayft.graph.cypher.plan import CountedPattern, Link, NodePlan
from rayft.graph.cypher.plan.terms import Term, common_types
from rayft.graph.cypher.planner.matching.pattern_graph import flipped
from rayft.graph.cypher.runtime.budget import vector_bytes
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.syntax import Direction
from rayft.graph.storage.adjacency import BUILDING_BYTES, AdjacencyMatrix, Edges, matrix_between
from rayft.graph.storage.adjacency.runs import concatenated, taken
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.reading.recorded import RecordedReads
from rayft.graph.traversal.stored import expand_pieces
from rayft.graph.values.references import concat_values
from rayft.graph.values.vector import CHUNK_ROWS, Chunk, IntArray, Kind, Vector

# The chunk length for testing candidates. It is large because they have few columns.
_TESTED_ROWS = 1 << 17  # tuning only; tests vary it from 1 to 16
# The needed rows of a stored matrix are copied if, by a sample, they hold less than
# 1/``_COPIED_SHARE`` of its entries. Otherwise multiplying the whole matrix is faster. The
# threshold is 1/``_TESTED_SHARE`` if copying saves predicate tests on the target nodes, or if the
# pattern is counted in batches of start nodes.
_COPIED_SHARE = 12  # tuning only; tests vary it from 1 to 16
_TESTED_SHARE = 2  # tuning only; tests vary it from 1 to 16
_SAMPLED_NODES = 256  # tuning only; tests vary it from 1 to 16
# The bytes per relationship that ``Factors.opened`` needs: its ids, and a row in two matrices.
_OPENED_BYTES = 64
# Links that match the same relationship: the number of each, and whether it is reversed.
Members = tuple[tuple[int, bool], ...]
Terms = Mapping[Term, int]


@dataclass(frozen=True, slots=True)
class CompiledPattern:
    """A pattern that is compiled for counting.

    ``tests`` has the predicates of each link, ``values`` the argument of each aggregate, and
    ``parts`` the subplans that filter or weight the candidates for a node.
    """

    pattern: CountedPattern
    terms: tuple[Terms | None, Terms | None]  # for graphs without and with self-loops
    tests: Sequence[Sequence[Compiled]]
    values: Sequence[Compiled]
    keys_read: tuple[str, ...] | None
    parts: Sequence[tuple[NodePlan, Operator]]

    def terms_in(self, root: GraphReads) -> Terms | None:
        """Return the inclusion-exclusion terms to count in a graph; None if there are too many."""
        return self.terms[
            any(root.may_have_loops(link.types or None) for link in self.pattern.links)
        ]


class Factors:
    """The vectors and matrices for counting a pattern.

    ``given`` restricts the nodes of the first variable, unless it is None. ``weights`` has the
    vector of each variable, keyed by the variable's position among the pattern's nodes.

    Raises:
        NoRoomError: they do not fit into the room.
        CannotCountError: the pattern has too many terms.
    """

    def __init__(
        self,
        compiled: CompiledPattern,
        given: Weights | None,
        execution: Execution,
        room: CountMemory,
        is_piece: bool = False,
    ) -> None:
        """Load the matrix of each link, and the candidate nodes of each variable.

        With ``is_piece``, the count is one of many batches, and avoids scanning whole matrices.
        """
        self._compiled = compiled
        self._room = room
        self._is_piece = is_piece
        terms = compiled.terms_in(execution.context.root)
        if terms is None:
            raise CannotCountError
        self.terms = terms
        size = execution.chunk_rows
        # Enlarge the chunks only if ``Execution.in_bulk`` did. Otherwise property values may be
        # large.
        size = _TESTED_ROWS if size > CHUNK_ROWS else size
        self._execution = replace(execution.alone(), chunk_rows=size)
        # The store's matrices, keyed by link number.
        self._matrices: dict[int, AdjacencyMatrix] = {}
        links = compiled.pattern.links
        names = compiled.pattern.nodes
        self._ends = [(names.index(link.source), names.index(link.target)) for link in links]
        self._pairs: dict[Members, Pairs] = {}
        self._loops: dict[Members, Weights] = {}
        self.weights: dict[int, Weights] = {} if given is None else {0: self._tested(0, given)}
        # Load each link, then find and test the candidates of its ends that are still unknown.
        for number, (source, target) in enumerate(self._ends):
            pairs = self._pairs_of(((number, False),))
            for side, end in enumerate((source, target)):
                if end not in self.weights:
                    nodes = self._candidates(number, side, pairs)
                    self.weights[end] = self._tested(end, Weights(nodes), (number, side))
            if number + 1 < len(links):
                self._narrow(number, number + 1)

    def network(self, term: Term, without: int | None = None) -> FactorNetwork | None:
        """Build a term's network, omitting link number ``without``; None if it is clearly empty."""
        network = FactorNetwork({first: self.weights[first] for first in term.nodes})
        groups = self._groups(term)
        if without is not None:
            del groups[term.links[without]]
        ends = {first: [term.nodes[end] for end in self._ends[first]] for first in groups}
        for first, (source, target) in ends.items():
            if source == target:
                network.weigh(source, self._loops_of(groups[first]))
        # Variables that the term merges must pass the tests of each of them.
        for variable, first in enumerate(term.nodes):
            if first != variable and not network.is_empty:
                network.weigh(first, self.weights[variable])
        for first, (source, target) in ends.items():
            if source != target and not network.is_empty:
                network.link(source, target, self._pairs_of(groups[first]))
        return None if network.is_empty else network

    def opened(self, term: Term, number: int, variable: int) -> tuple[FactorNetwork, Chunk] | None:
        """Build a term's network in which the link ``number`` becomes a ``variable`` of its own.

        The new variable lies between the link's two ends, so that single relationships can be
        weighted. The returned chunk has these relationships and their ends. Its row numbers take
        the place of node ids for the new variable.
        """
        network = self.network(term, without=number)
        if network is None:
            return None
        members = self._groups(term)[term.links[number]]
        source, target = (term.nodes[end] for end in self._ends[members[0][0]])
        parts = []
        for edges in self._fitting(members, network.weights[source].nodes):
            parts.append(edges if source != target else taken(edges, edges[0] == edges[2]))
            self._room.hold(_OPENED_BYTES * len(parts[-1][0]))
        edges = concatenated(parts)
        del parts
        if not len(edges[0]):
            return None
        rows = np.arange(len(edges[0]) + 1)
        ones = np.ones(len(edges[0]))
        network.add(variable, Weights(rows[:-1]))
        for end, ids in {source: edges[0], target: edges[2]}.items():
            nodes, columns = numbered(ids)
            matrix = csr(ones, columns, rows, len(nodes))
            network.link(variable, end, Pairs(rows[:-1], nodes, matrix, is_simple=True))
        return network, self._columns(number, edges, dict(members)[number])

    def values(self, value: Compiled, rows: Chunk) -> Vector:
        """Evaluate an expression for each row."""
        found = []
        for part in self._evaluated(value, rows):
            self._room.hold(vector_bytes(part))
            found.append(part)
        return concat_values(found)

    def _groups(self, term: Term) -> dict[int, Members]:
        """Group the links that match the same relationship in a term, keyed by the first link."""
        groups: dict[int, Members] = {}
        for number, link in enumerate(self._compiled.pattern.links):
            first = term.links[number]
            is_turned = term.nodes[self._ends[number][0]] != term.nodes[self._ends[first][0]]
            if link.role != "none" or number in term.present:
                groups[first] = (*groups.get(first, ()), (number, is_turned))
        return groups

    # nodes

    def _candidates(self, number: int, side: int, pairs: Pairs) -> IntArray:
        """The nodes at one side of a link.

        A batch of writes takes only those that it can reach, since any read may become a conflict.
        """
        others = self.weights.get(self._ends[number][1 - side])
        is_recorded = isinstance(self._execution.context.root, RecordedReads)
        if others is None or not is_recorded or self._compiled.pattern.links[number].role == "none":
            return pairs.targets if side else pairs.sources
        return (pairs.flipped if side else pairs).summed(others).nodes

    def _tested(
        self, variable: int, weights: Weights, found_by: tuple[int, int] = (-1, 0)
    ) -> Weights:
        """Drop the candidate nodes that fail a variable's tests, and return the others' weights.

        ``found_by`` says where the candidates come from: the number of a link, and 0 for its source
        or 1 for its target.
        """
        name = self._compiled.pattern.nodes[variable]
        root = self._execution.context.root
        matrix = self._matrices.get(found_by[0])
        side = found_by[1]
        # Reserve memory for the weight of each node, which ``sum_leaves`` computes later.
        self._room.hold(8 * len(weights.nodes))
        for node, label in self._compiled.pattern.labels:
            if node != name or not len(weights.nodes):
                continue
            if matrix is None or not root.ends_have_label(matrix, side, label, len(weights.nodes)):
                passes = root.has_label(weights.nodes, label)
                if not passes.all():
                    self._room.hold(16 * len(weights.nodes))
                    weights = weights.times(Weights.of(weights.nodes, passes))
        for part, operator in self._compiled.parts:
            if part.node == name and len(weights.nodes):
                self._room.hold(16 * len(weights.nodes))
                weights = weights.times(self._run(part, operator, weights.nodes))
        return weights

    def _run(self, part: NodePlan, operator: Operator, nodes: IntArray) -> Weights:
        """Run a node's subplan for ``nodes``. A node's weight is the total of its output rows."""
        columns = {
            part.node: Vector(Kind.NODE, nodes),
            part.row: Vector(Kind.INT, np.arange(len(nodes))),
        }
        totals = np.zeros(len(nodes))
        for chunk in operator.stream(replace(self._execution, argument=Chunk(columns, len(nodes)))):
            values = 1.0 if part.weight is None else chunk.columns[part.weight].data * 1.0
            np.add.at(totals, chunk.columns[part.row].data, values)
        return Weights.of(nodes, totals if totals.max() > 1 else totals > 0)

    def _narrow(self, number: int, loaded: int) -> None:
        """Drop the candidate nodes that have no relationship for link ``number`` (a semi-join).

        An end of the link is narrowed only if that removes over half of its candidates. The change
        then propagates through the first ``loaded`` links.
        """
        if self._compiled.pattern.links[number].role == "none":
            return
        ends = self._ends[number]
        pairs = self._pairs[((number, False),)]
        for (near, far), way in ((ends, pairs), (ends[::-1], pairs.flipped)):
            if 2 * len(self.weights[far].nodes) < len(way.targets):
                reached = way.summed(self.weights[far]).nodes
            else:
                reached = way.sources
            if 2 * len(reached) < len(self.weights[near].nodes):
                self.weights[near] = self.weights[near].times(Weights(reached))
                for other in range(loaded):
                    if other != number and near in self._ends[other]:
                        self._narrow(other, loaded)

    # links

    def _loops_of(self, members: Members) -> Weights:
        """For each node, the number of its self-loops that match all ``members``."""
        if members not in self._loops:
            links = [self._compiled.pattern.links[number] for number, _ in members]
            if self._execution.context.root.may_have_loops(common_types(links)):
                self._loops[members] = self._pairs_of(members).loops()
            else:
                self._loops[members] = Weights(np.empty(0, dtype=np.int64))
        return self._loops[members]

    def _ways(self, members: Members) -> tuple[list[Link], list[Direction], Direction]:
        """Return the links in ``members``, their directions, and the direction that fits all.

        The direction of a reversed member is flipped, so that all are oriented like the first link.
        """
        links = [self._compiled.pattern.links[number] for number, _ in members]
        ways = [
            flipped(link.direction) if is_turned else link.direction
            for link, (_, is_turned) in zip(links, members, strict=True)
        ]
        return links, ways, next((w for w in ways if w is not Direction.BOTH), Direction.BOTH)

    def _pairs_of(self, members: Members) -> Pairs:
        """The factor of the relationships that match all ``members``, oriented like the first."""
        if members in self._pairs:
            return self._pairs[members]
        links, ways, direction = self._ways(members)
        types = common_types(links)
        has_tests = any(link.tests for link in links)
        # If one member alone is as strict as all together, its matrix can be reused.
        for link, way, (number, is_turned) in zip(links, ways, members, strict=True):
            is_narrowest = way is direction and common_types([link]) == types
            if len(links) > 1 and is_narrowest and not has_tests:
                alike = self._pairs[((number, False),)]
                return alike.flipped if is_turned else alike
        source_weights = self.weights.get(self._ends[members[0][0]][0])
        nodes = None if source_weights is None else source_weights.nodes
        pairs = None if has_tests else self._stored(members[0][0], nodes, direction, types)
        pairs = pairs or self._read(members, nodes)
        self._pairs[members] = pairs = pairs if links[0].role == "each" else pairs.marks()
        return pairs

    def _stored(
        self,
        number: int,
        nodes: IntArray | None,
        direction: Direction,
        types: tuple[str, ...] | None,
    ) -> Pairs | None:
        """Return the store's adjacency matrix for link ``number``, or None if there is none.

        If the rows of ``nodes`` are a small part of the matrix, only those rows are returned.
        """
        self._room.check()
        matrix = self._execution.context.root.adjacency_matrix(nodes, DIRECTIONS[direction], types)
        if matrix is None:
            return None
        pairs, self._matrices[number] = Pairs.of(matrix), matrix
        if nodes is None or nodes is pairs.sources:
            return pairs
        tested_variables = [part.node for part, _ in self._compiled.parts]
        is_tested = self._compiled.pattern.links[number].target in tested_variables
        stride = len(nodes) // _SAMPLED_NODES + 1
        entry_count = stride * _entries(matrix, _rows_of(matrix, nodes[stride // 2 :: stride]))
        share = _TESTED_SHARE if is_tested or self._is_piece else _COPIED_SHARE
        if entry_count * share >= pairs.size:
            return pairs
        places = _rows_of(matrix, nodes)
        self._room.hold(24 * _entries(matrix, places))
        return pairs.from_some(places)

    def _read(self, members: Members, nodes: IntArray | None) -> Pairs:
        """Build the matrix for ``members`` by reading and testing their relationships."""
        sources = [np.empty(0, dtype=np.int64)]
        targets = [np.empty(0, dtype=np.int64)]
        with self._room.scope():
            for edges in self._fitting(members, nodes):
                self._room.hold(BUILDING_BYTES * len(edges[0]))
                sources.append(edges[0])
                targets.append(edges[2])
            pairs = Pairs.of(matrix_between(np.concatenate(sources), np.concatenate(targets)))
        self._room.hold(pairs.size_bytes)
        return pairs

    def _fitting(self, members: Members, nodes: IntArray | None) -> Iterator[Edges]:
        """Yield the relationships of ``nodes`` (None: all nodes) that match all ``members``."""
        links, _, direction = self._ways(members)
        for edges in self._edges(nodes, direction, common_types(links)):
            for number, is_turned in members:
                edges = self._passing(number, edges, is_turned)
            yield edges

    def _edges(
        self, nodes: IntArray | None, direction: Direction, types: tuple[str, ...] | None
    ) -> Iterator[Edges]:
        """Yield (sources, ids, targets) for the relationships of ``nodes``, or all if None."""
        root = self._execution.context.root
        size = self._execution.chunk_rows
        if nodes is None:
            for name in types or (None,):
                start: int | None = 0
                while start is not None:
                    ids, start = root.scan_relationships(name, start, size)
                    yield with_ends(root, ids, direction)
            return
        for first in range(0, len(nodes), size):
            some = nodes[first : first + size]
            for rows, ids, ends in expand_pieces(root, some, DIRECTIONS[direction], types):
                yield some.take(rows), ids, ends

    def _passing(self, number: int, edges: Edges, is_turned: bool) -> Edges:
        """Filter ``edges`` by the predicates of link ``number``."""
        for test in self._compiled.tests[number]:
            whole = self._columns(number, edges, is_turned)
            masks = [np.empty(0, dtype=np.bool_), *map(accepted_rows, self._evaluated(test, whole))]
            edges = taken(edges, np.concatenate(masks).nonzero()[0])
        return edges

    def _columns(self, number: int, edges: Edges, is_turned: bool) -> Chunk:
        """Wrap ``edges`` in a chunk whose columns are the three variables of link ``number``."""
        link = self._compiled.pattern.links[number]
        names = (link.source, link.relationship, link.target)[:: -1 if is_turned else 1]
        kinds = Kind.NODE, Kind.RELATIONSHIP, Kind.NODE
        return Chunk(dict(zip(names, map(Vector, kinds, edges), strict=True)), len(edges[0]))

    def _evaluated(self, value: Compiled, rows: Chunk) -> Iterator[Vector]:
        """Evaluate an expression for ``rows``, and yield the values a chunk at a time."""
        execution = self._execution
        budget = self._execution.budget
        chunks = slices(rows, execution.chunk_rows)
        for chunk in by_bytes(chunks, self._compiled.keys_read, execution):
            budget.check()
            lent = budget.lent_bytes
            found = value.evaluate(chunk, execution.context)
            lent = budget.lent_bytes - lent
            holdings = budget.holdings
            yield found
            budget.returned(lent, holdings)


def _rows_of(matrix: AdjacencyMatrix, nodes: IntArray) -> IntArray:
    """The row numbers in ``matrix`` of those ``nodes`` that have a row."""
    places = places_in(matrix.sources, nodes)
    return places[places >= 0]


def _entries(matrix: AdjacencyMatrix, rows: IntArray) -> int:
    """The total number of entries in some rows of a matrix."""
    return int(matrix.starts.take(rows + 1).sum() - matrix.starts.take(rows).sum())
