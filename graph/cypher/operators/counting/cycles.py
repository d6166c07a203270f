"""Enumerates the matches of a cyclic factor network, whose variables cannot be summed out.

Variables are bound one at a time, for many rows at once. If several bound variables are adjacent to
the next one, their neighbour lists are intersected: each row iterates over its shortest list, and
looks those nodes up in the other lists. So a hub adds no cost, and the work has the bound of the
generic join (Ngo, Ré, Rudra 2013, "Skew strikes back"). Rows are processed in small batches, so the
memory does not depend on the number of matches.

A *variable* is a node of the pattern, given by its number. A *factor* is a vector of weights for
one variable, or a matrix for two linked variables (``network.py``). For the triangle
``(a)-->(b)-->(c)-->(a)``, the rows begin as the pairs (a, b). Each is extended by the nodes c that
are in the lists of both b and a.
"""

from collections.abc import Iterator
from functools import reduce
from typing import Any, NamedTuple

import numpy as np

from rayft.graph.cypher.operators.counting.factors import Floats, Pairs
from rayft.graph.cypher.operators.counting.memory import CountMemory
from rayft.graph.cypher.operators.counting.network import FactorNetwork
from rayft.graph.values.arrays import pieces, spans
from rayft.graph.values.vector import IntArray

# The rows of a batch, chosen so that its arrays stay in the second-level cache.
_PIECE_ROWS = 1 << 15  # tuning only; tests vary it from 3 to 16
# ``_PairLookup`` has a one-byte flag for each possible pair of nodes, if that takes at most
# ``_EXACT_BYTES`` per matrix entry. Otherwise several pairs share a flag, and the table gets at
# least ``_SHARED_BYTES`` per matrix entry, but at most ``_TABLE_BYTES_MAX`` in total.
_EXACT_BYTES = 256  # tuning only; tests vary it from 0 to 16
_SHARED_BYTES = 16  # tuning only; tests vary it from 1 to 4
_TABLE_BYTES_MAX = 1 << 25


class Matches(NamedTuple):
    """A batch of matches.

    ``places`` gives, for each variable, the position of each row's node among the variable's nodes.
    ``values`` has the product of each row's factors, or is None if all products are 1.
    """

    places: dict[int, IntArray]
    values: Floats | None
    length: int

    def take(self, rows: IntArray) -> Matches:
        places = {variable: column.take(rows) for variable, column in self.places.items()}
        return Matches(places, None if self.values is None else self.values.take(rows), len(rows))


def matches(
    network: FactorNetwork, wanted: tuple[int, ...], room: CountMemory
) -> Iterator[Matches]:
    """Enumerate the matches of a network, with at least the columns of the ``wanted`` variables.

    ``FactorNetwork.align`` must have been called.
    """
    links = network.links

    def cost(ends: tuple[int, int]) -> float:
        """Estimate the cost of starting at a link: its rows, plus those of the best next join."""
        ahead = [
            float(links[end][other].degrees.dot(pairs.degrees))
            for end, other in (ends, ends[::-1])
            for third, pairs in links[end].items()
            if third != other
        ]
        return links[ends[0]][ends[1]].size + min(ahead, default=0.0)

    first, second = min([(a, b) for a in links for b in links[a] if a < b], key=cost)
    weights = network.weights[first]
    rows = Matches({first: np.arange(len(weights.nodes))}, weights.values, len(weights.nodes))
    return _Join(network, wanted, room).walk(rows, first, second)


class _PairLookup:
    """Looks up pairs in a factor. A table of flags rejects most absent pairs before the search."""

    __slots__ = ("_is_exact", "_keys", "_marks", "_values", "width")

    def __init__(self, pairs: Pairs, room: CountMemory) -> None:
        self.width = len(pairs.targets) | 1  # odd, so that the keys spread over all slots
        cells = len(pairs.sources) * self.width
        is_small = cells <= min(_EXACT_BYTES * pairs.size, _TABLE_BYTES_MAX) and room.has(4 * cells)
        size = cells if is_small else min(_SHARED_BYTES * pairs.size, _TABLE_BYTES_MAX)
        size = 1 << max(size - 1, 0).bit_length()
        room.hold(size + 16 * pairs.size)
        rows = pairs.rows if pairs.rows.has_sorted_indices else pairs.rows.sorted_indices()
        self._keys = (np.arange(len(pairs.sources)) * self.width).repeat(pairs.degrees)
        self._keys += rows.indices
        self._values = None if pairs.is_simple else rows.data
        # ``_marks`` is the table of flags. It is exact if no two pairs share a flag.
        self._is_exact = size >= cells
        self._marks = np.zeros(size, dtype=np.bool_)
        self._marks[self._keys & (size - 1)] = True

    def find(self, keys: IntArray) -> tuple[IntArray, Floats | None]:
        """Look up keys ``source * width + target``; return the hits' positions and their values."""
        slots = keys if self._is_exact else keys & (len(self._marks) - 1)
        hits = self._marks.take(slots).nonzero()[0]
        if self._is_exact and self._values is None:
            return hits, None
        keys = keys.take(hits)
        entries = self._keys.searchsorted(keys)
        if not self._is_exact:
            is_there = self._keys.take(entries, mode="clip") == keys
            hits = hits[is_there]
            entries = entries[is_there]
        return hits, None if self._values is None else self._values.take(entries)


class _Join:
    """Extends partial matches by one variable at a time, depth first, until all are bound."""

    __slots__ = ("_lookups", "_network", "_room", "_wanted")

    def __init__(self, network: FactorNetwork, wanted: tuple[int, ...], room: CountMemory) -> None:
        self._network = network
        self._wanted = wanted
        self._room = room
        self._lookups: dict[tuple[int, int], _PairLookup] = {}

    def _extended(self, rows: Matches) -> Iterator[Matches]:
        """Extend partial matches by the unbound variable that produces the fewest rows."""
        links = self._network.links
        places = rows.places
        # ``ways[variable][source]`` has, for each row, the number of candidates for the unbound
        # ``variable`` that are adjacent to the row's node ``source``.
        ways: dict[int, dict[int, IntArray]] = {}
        for source, column in places.items():
            for variable in links[source].keys() - places.keys():
                degrees = links[source][variable].degrees.take(column)
                ways.setdefault(variable, {})[source] = degrees
        fewest_by_variable = {
            variable: reduce(np.minimum, way.values()) for variable, way in ways.items()
        }
        variable = min(
            fewest_by_variable,
            key=lambda variable: (fewest_by_variable[variable].sum(), -len(ways[variable])),
        )
        fewest = fewest_by_variable[variable]
        # Expanding all rows from the same bound variable saves a lookup table. Do that unless it
        # visits far more neighbours than choosing the best variable for each row.
        totals = {source: degrees.sum() for source, degrees in ways[variable].items()}
        source = min(totals, key=totals.__getitem__)
        if 2 * totals[source] <= 3 * (fewest.sum() + rows.length):
            yield from self.walk(rows, source, variable)
            return
        is_unassigned = fewest > 0
        for source, degrees in ways[variable].items():
            chosen = (is_unassigned & (degrees == fewest)).nonzero()[0]
            is_unassigned[chosen] = False
            yield from self.walk(rows.take(chosen), source, variable)

    def walk(self, rows: Matches, source: int, variable: int) -> Iterator[Matches]:
        """Yield all completions of ``rows``, expanding first from ``source`` to ``variable``."""
        network = self._network
        pairs = network.links[source][variable]
        weights = network.weights[variable].values
        other_neighbours = [
            end for end in network.links[variable] if end in rows.places and end != source
        ]
        is_last = len(rows.places) + 1 == len(network.weights)
        kept_columns = {
            v: column for v, column in rows.places.items() if not is_last or v in self._wanted
        }
        starts = pairs.rows.indptr.take(rows.places[source])
        degrees = pairs.degrees.take(rows.places[source])
        for piece in pieces(degrees, _PIECE_ROWS):
            self._room.check()
            counts = degrees[piece]
            # List the candidates. ``nodes`` are the neighbours, ``entries`` their indexes in the
            # matrix, and ``parents`` the rows that they extend.
            entries = spans(starts[piece], counts)
            nodes = pairs.rows.indices.take(entries)
            parents = np.arange(piece.start, piece.stop).repeat(counts)
            values: Floats | None = None
            # Keep the candidates that are also adjacent to the other bound neighbours.
            for number, other in enumerate(other_neighbours):
                lookup = self._lookup(other, variable)
                column = rows.places[other]
                if number:
                    keys = column.take(parents) * lookup.width
                else:
                    keys = (column[piece] * lookup.width).repeat(counts)
                keys += nodes
                hits, factor_values = lookup.find(keys)
                parents = parents.take(hits)
                nodes = nodes.take(hits)
                entries = entries[hits]
                values = _product(factor_values, values, hits)
            if not len(nodes):
                continue
            # Multiply by the matrix entry, the new node's weight, and the value of the parent row.
            values = _product(values, None if pairs.is_simple else pairs.rows.data, entries)
            values = _product(_product(values, weights, nodes), rows.values, parents)
            places = {v: column.take(parents) for v, column in kept_columns.items()}
            longer = Matches({**places, variable: nodes.astype(np.int64)}, values, len(nodes))
            yield from (longer,) if is_last else self._extended(longer)

    def _lookup(self, source: int, target: int) -> _PairLookup:
        if (source, target) not in self._lookups:
            self._lookups[source, target] = _PairLookup(
                self._network.links[source][target], self._room
            )
        return self._lookups[source, target]


def _product(values: Floats | None, others: Floats | None, places: Any) -> Floats | None:
    """Compute ``values * others[places]``, where None stands for an array of ones."""
    if others is None:
        return values
    found: Floats = others.take(places)
    return found if values is None else found * values
