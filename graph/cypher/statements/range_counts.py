"""How many nodes or relationships lie in a range, for the parameters of one run.

A range index counts its entries between two keys. Without one, a sorted sample of the property
does. A restricted user always gets the sample, because the index also counts hidden entities.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping
from random import Random
from typing import Any

from msgspec import Struct

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.expressions.expressions import compile_expression
from rayft.graph.cypher.plan import KeyRange
from rayft.graph.cypher.planner.samples import Sample
from rayft.graph.cypher.runtime.evaluation import Context, Moment, Scope
from rayft.graph.cypher.syntax.trees import walk
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.restricted.view import stored_root
from rayft.graph.storage.base.nested_values import is_path
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import RANGE

__all__ = ["RangeCounter", "RunValues", "is_countable"]

# A bound is computed outside of the statement's limits, so it may consist only of cheap parts.
_CHEAP_PARTS = (s.Arithmetic, s.Literal, s.MapLiteral, s.Parameter, s.Property, s.Unary)
_CHEAP_OPERATORS = frozenset("+-*/")
_TEMPORAL = ("date", "datetime", "duration", "localdatetime", "localtime", "time", "timestamp")
_CHEAP_FUNCTIONS = (
    *_TEMPORAL,
    "coalesce",
    "tofloat",
    "tointeger",
    "tolower",
    "tostring",
    "toupper",
)
_PARTS_MAX = 16
# A sample serves this many counts. Then a new one shows what has been written since.
_SAMPLE_USES = 32
_UNUSED_RANDOM = Random(0)  # noqa: S311  # no cheap function is random


class RunValues(Struct, frozen=True):
    """The parameters of a run, with its lifted literals, and its time."""

    parameters: Mapping[str, Any]
    now: Moment


def is_countable(bounds: KeyRange) -> bool:
    """Whether the bounds of a range can be computed before the statement runs."""
    trees = [[*walk(value)] for value in bounds.given]
    return all(len(parts) <= _PARTS_MAX and all(map(_is_cheap, parts)) for parts in trees)


def _is_cheap(part: s.Expression) -> bool:
    if isinstance(part, s.FunctionCall):
        return part.name.removesuffix(".truncate") in _CHEAP_FUNCTIONS
    if isinstance(part, s.Binary):
        return part.operator in _CHEAP_OPERATORS
    return isinstance(part, _CHEAP_PARTS)


class RangeCounter:
    """Counts one range of a statement. Threads share it, and at worst take a sample twice."""

    __slots__ = ("_entity", "_given", "_keys", "_label", "_sample", "_shape", "_uses")

    def __init__(
        self, entity: str, label: str | None, keys: tuple[str, ...], bounds: KeyRange
    ) -> None:
        self._entity, self._label, self._keys, self._shape = entity, label, keys, bounds.shape
        self._given = [compile_expression(value, Scope({})) for value in bounds.given]
        self._sample: tuple[str, list[bytes], float] | None = None  # with its database's name
        self._uses = 0

    def rows(self, root: GraphReads, values: RunValues | None) -> float | None:
        """The expected number of entities in the range; None if that is not known."""
        if values is None:
            return None
        context = Context(root, values.parameters, values.now, _UNUSED_RANDOM)
        try:
            given = [value.value(context) for value in self._given]
            low, high = self._shape.bounds(given)
        except CorruptionError:
            raise
        except (GraphError, OverflowError):  # the run reports it, if a row reaches that bound
            return None
        if any(value is None for value in given):  # as in the optional filter ``$x IS NULL OR ...``
            return None
        if self._label is not None and root.restrictions is None:
            index = root.find_index(self._label, self._keys, RANGE, self._entity)
            if index is not None:
                entries = stored_root(root).range_entries(index)
                return float(min(entries.count(low, high), entries.size))
        if len(self._keys) > 1 or is_path(self._keys[0]):
            return None
        keys, weight = self._sampled(root)
        # A range that the sample misses need not be empty.
        return max(bisect_left(keys, high) - bisect_left(keys, low), 0.5) * weight if keys else None

    def _sampled(self, root: GraphReads) -> tuple[list[bytes], float]:
        sample = self._sample
        self._uses += 1
        if sample is None or sample[0] != root.database or self._uses > _SAMPLE_USES:
            keys, weight = Sample(root).sorted_keys(self._entity, self._label, self._keys[0])
            self._sample = sample = root.database, keys, weight
            self._uses = 0
        return sample[1:]
