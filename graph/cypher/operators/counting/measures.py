"""Aggregates a node's or relationship's value over a pattern's matches, without listing them.

A sum is a count in which each node is weighted by its value, so it adds up over the terms
(``plan/terms.py``) as a count does. A minimum or maximum is propagated along the pattern, from the
node with the value to the grouping node. That requires a single term without a cycle. A
relationship is treated as a node between its ends.

In ``MATCH (a)-->(b)-->(c) RETURN a, sum(c.price)``, the aggregate is called a *measure*, ``c`` is
its *subject*, and the grouping variable ``a`` is the *axis*. A *term* is one summand of the
inclusion-exclusion formula for the count, and its *network* holds its vectors and matrices.
``CannotCountError`` makes the operator enumerate the matches instead.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from rayft.graph.cypher.operators.counting.elimination import counted
from rayft.graph.cypher.operators.counting.factors import EXACT_MAX, Floats, Weights, places_in
from rayft.graph.cypher.operators.counting.loading import CompiledPattern, Factors
from rayft.graph.cypher.operators.counting.memory import CannotCountError, CountMemory
from rayft.graph.cypher.operators.counting.network import FactorNetwork
from rayft.graph.cypher.operators.sort_keys import permutation
from rayft.graph.cypher.plan import Measure
from rayft.graph.cypher.plan.terms import Term
from rayft.graph.cypher.runtime.budget import Budget, vector_bytes
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# Inclusion-exclusion subtracts sums from each other, which could round floats. So it is used for
# floats only if all are multiples of this unit, such as 3.5 or 0.25.
_FLOAT_UNIT = 2.0**-10


class _MeasuredTerm(NamedTuple):
    """A term's network, the variable to aggregate, and one row for each node of that variable."""

    coefficient: int
    network: FactorNetwork
    axis: int
    variable: int
    rows: Chunk


class Measurer:
    """Computes aggregates grouped by the variable ``axis``. ``counts`` has the groups' sizes.

    ``networks`` has the terms that may have matches, the whole pattern first.
    """

    __slots__ = ("_axis", "_counts", "_factors", "_networks", "_nodes", "_room")

    def __init__(
        self,
        factors: Factors,
        networks: dict[Term, FactorNetwork],
        axis: int,
        counts: Weights,
        room: CountMemory,
    ) -> None:
        self._factors = factors
        self._networks = networks
        self._axis = axis
        self._room = room
        self._nodes = counts.nodes
        self._counts = counts.dense(counts.nodes)

    def columns(
        self, measures: Sequence[Measure], compiled: CompiledPattern, budget: Budget
    ) -> dict[str, Vector]:
        """Compute a column for each aggregate.

        Raises ``CannotCountError`` if a result might be inexact.
        """
        columns: dict[str, Vector] = {}
        for subject in dict.fromkeys(measure.subject for measure in measures):
            found: dict[str, Vector] = {}
            with self._room.scope():
                parts = self._parts(subject, compiled)
                # Evaluate each argument only once: an average needs both its sum and its count.
                values = {}
                for measure, value in zip(measures, compiled.values, strict=True):
                    if measure.subject != subject:
                        continue
                    if measure.value not in values:
                        values[measure.value] = [self._factors.values(value, p.rows) for p in parts]
                    found[measure.name] = self._of(measure, parts, values[measure.value], budget)
            self._room.hold(sum(map(vector_bytes, found.values())))
            columns |= found
        return columns

    def _parts(self, subject: str, compiled: CompiledPattern) -> list[_MeasuredTerm]:
        """Prepare each non-empty term for aggregating a value of the variable ``subject``."""
        names = compiled.pattern.nodes
        parts = []
        links = [link.relationship for link in compiled.pattern.links]
        for term, shared in self._networks.items():
            axis = term.nodes[self._axis]
            if subject in names:
                network = shared
                variable = term.nodes[names.index(subject)]
                nodes = network.weights[variable].nodes
                rows = Chunk({subject: Vector(Kind.NODE, nodes)}, len(nodes))
            elif opened := self._factors.opened(term, links.index(subject), variable := len(names)):
                network, rows = opened
                network.sum_leaves((axis, variable))
                kept = network.weights[variable].nodes
                rows = rows if len(kept) == rows.length else rows.take(kept, len(kept))
            else:
                continue
            if not network.is_empty:
                parts.append(
                    _MeasuredTerm(self._factors.terms[term], network, axis, variable, rows)
                )
        return parts

    def _of(
        self, measure: Measure, parts: list[_MeasuredTerm], values: list[Vector], budget: Budget
    ) -> Vector:
        """Compute one aggregate. ``values[i]`` has its argument for the rows of ``parts[i]``."""
        if measure.function == "count":
            return Vector(Kind.INT, self._count(parts, values).astype(np.int64))
        if measure.function == "sum":
            return self._sum(parts, values)
        if len(parts) > 1:  # self-loops in the graph have added terms
            raise CannotCountError
        return self._extreme(parts[0], values[0], budget, greatest=measure.function == "max")

    def _count(self, parts: list[_MeasuredTerm], values: list[Vector]) -> Floats:
        """For each group, the number of matches whose value is not null."""
        present = [~vector.null_mask() for vector in values]
        return self._counts if all(map(np.all, present)) else self._weighed(parts, present)

    def _sum(self, parts: list[_MeasuredTerm], values: list[Vector]) -> Vector:
        """Return the sum for each group, or null for a group without any non-null value."""
        kinds = {vector.kind for vector in values if not vector.null_mask().all()}
        if not kinds:
            return Vector.nulls(Kind.INT, len(self._nodes))
        if kinds not in ({Kind.INT}, {Kind.FLOAT}):
            raise CannotCountError
        (kind,) = kinds
        numbers = [np.where(v.null_mask(), 0.0, v.data if v.kind is kind else 0.0) for v in values]
        limit, most = EXACT_MAX if kind is Kind.INT else np.inf, float(self._counts.max())
        # The first term has the most matches, so its count bounds those of the other terms.
        if len(parts) > 1:
            whole = self._weighed(parts[:1], [np.ones(len(numbers[0]))])
            most = float(whole.max()) * sum([abs(part.coefficient) for part in parts])
            limit = EXACT_MAX if kind is Kind.INT else EXACT_MAX * _FLOAT_UNIT
        if not all(float(np.abs(some).max()) * most < limit for some in numbers):
            raise CannotCountError
        if len(parts) > 1 and kind is Kind.FLOAT and any((n % _FLOAT_UNIT).any() for n in numbers):
            raise CannotCountError
        valid = self._count(parts, values) > 0
        return Vector.of(kind, self._weighed(parts, numbers), None if valid.all() else valid)

    def _extreme(
        self, part: _MeasuredTerm, values: Vector, budget: Budget, *, greatest: bool
    ) -> Vector:
        """Return each group's maximum or minimum, or null if it has no non-null value.

        The values are compared through float keys. Integers that a float holds exactly are their
        own keys, and other values use their rank in sort order. A minimum is the maximum of the
        negated keys. A null has the key -inf.
        """
        is_null = values.null_mask()
        sign = 1.0 if greatest else -1.0
        order = None
        keys = np.zeros(len(values))
        if values.kind is Kind.INT:
            keys = np.where(is_null, 0.0, values.data)
        if values.kind is not Kind.INT or np.abs(keys).max() >= EXACT_MAX:
            chunk = Chunk({"value": values}, len(values))
            order = permutation(chunk, (("value", False),), None, budget)
            keys[order] = np.arange(len(order))
        best = self._greatest(part, np.where(is_null, -np.inf, sign * keys))
        is_found = best > -np.inf
        found = np.where(is_found, sign * best, 0).astype(np.int64)
        if order is None:
            return Vector(Kind.INT, found, None if is_found.all() else is_found)
        return values.take(np.where(is_found, order.take(found), is_null.argmax()))

    def _weighed(self, parts: list[_MeasuredTerm], numbers: Sequence[Floats | BoolArray]) -> Floats:
        """Count each group's matches, weighting each node of the measured variable by a number."""
        total = np.zeros(len(self._nodes))
        for part, own in zip(parts, numbers, strict=True):
            network = part.network.copy()
            network.weigh(part.variable, Weights.of(network.weights[part.variable].nodes, own))
            network.weigh(part.axis, Weights(self._nodes))
            total += part.coefficient * counted(network, [(part.axis, self._nodes)], self._room)
        return total

    def _greatest(self, part: _MeasuredTerm, keys: Floats) -> Floats:
        """Carry the greatest key along the pattern, link by link, to the grouping variable."""
        network = part.network.copy()
        variable = part.variable
        nodes = network.weights[variable].nodes
        network.sum_leaves((part.axis, variable))
        while variable != part.axis:
            self._room.check()
            ((onward, pairs),) = network.links[variable].items()
            allowed = network.weights[variable].nodes
            keys = pairs.greatest(_at(allowed, _at(nodes, keys, allowed), pairs.sources))
            network.remove(variable)
            variable = onward
            nodes = pairs.targets
        return _at(nodes, keys, self._nodes)


def _at(nodes: IntArray, keys: Floats, ids: IntArray) -> Floats:
    """Look up ``ids`` in ``nodes``, and return their ``keys``, or -inf for absent ids."""
    return keys if ids is nodes else np.append(keys, -np.inf).take(places_in(nodes, ids))
