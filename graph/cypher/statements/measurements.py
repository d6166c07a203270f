"""Measures cardinalities for the planner (``planner/probes.py``), with the parameters of a run.

A range index counts its entries between two keys. Any other predicate is evaluated on a sample of
its property. Index counts are not used for a restricted user, because they include hidden entities.

Measuring is not subject to the statement's limits, so only cheap expressions of small values are
evaluated. An error makes the size unknown. The run itself raises that error later, if a row reaches
the expression.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from random import Random

from msgspec import Struct

from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.expressions.expressions import compile_expression
from rayft.graph.cypher.expressions.logic import true_rows
from rayft.graph.cypher.planner.probes import SAMPLED_VALUE, IndexProbe, Probe, SampleProbe
from rayft.graph.cypher.planner.samples import Sample
from rayft.graph.cypher.runtime.evaluation import Context, Scope
from rayft.graph.cypher.syntax.trees import walk
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import RANGE
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.references import ColumnarValue
from rayft.graph.values.temporal.values import Moment
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

_CHEAP_PARTS = (
    s.Arithmetic,
    s.Comparison,
    s.IsNull,
    s.ListLiteral,
    s.MapLiteral,
    s.Parameter,
    s.Property,
    s.Unary,
)
_CHEAP_FUNCTIONS = {"abs", "coalesce", "size", "timestamp"}
_CHEAP_FUNCTIONS |= {"date", "datetime", "duration", "localdatetime", "localtime", "time"}
_CHEAP_FUNCTIONS |= {"tofloat", "tointeger", "tolower", "tostring", "toupper"}
_PARTS_MAX = 24
# The maximum length of a string, and of a list or map, that counts as small.
_CHARS_MAX = 256
_MEMBERS_MAX = 16
# The number of runs that reuse a sample. It is then redrawn, to include newly added entities.
_SAMPLE_USES = 32  # tuning only; tests vary it from 1 to 4
_UNUSED_RANDOM = Random(0)  # noqa: S311  # no cheap function is random


class RunValues(Struct, frozen=True):
    """A run's parameters, including the literals extracted from its text, and its current time."""

    parameters: Mapping[str, object]
    now: Moment


class Measurement(ABC):
    """A compiled probe, which measures one cardinality for the planner.

    Threads share it without a lock. At worst, a sample is taken twice.
    """

    def size(self, root: GraphReads, values: RunValues | None) -> float | None:
        """The measured number of rows for a run's parameters; None if it is not known."""
        if values is None:
            return None
        try:
            return self._size(Context(root, values.parameters, values.now, _UNUSED_RANDOM))
        except CorruptionError:
            raise
        except GraphError, OverflowError:
            return None

    @abstractmethod
    def _size(self, context: Context) -> float | None: ...


def measurement_of(probe: Probe) -> Measurement | None:
    """Compile a probe. Returns None if it depends on input rows, or might be slow to evaluate."""
    if isinstance(probe, IndexProbe):
        return _IndexCount(probe) if all(map(_is_cheap, probe.bounds.given)) else None
    if isinstance(probe, SampleProbe):
        return _SampleCount(probe) if _is_cheap(probe.test) else None
    is_given = all(isinstance(part, (s.Parameter, s.Property)) for part in walk(probe.members))
    return _ListLength(probe.members) if is_given else None


class _IndexCount(Measurement):
    """Counts the entries of a range index between two bounds."""

    def __init__(self, probe: IndexProbe) -> None:
        self._probe = probe
        self._shape = probe.bounds.shape
        self._given = [compile_expression(value, Scope({})) for value in probe.bounds.given]

    def _size(self, context: Context) -> float | None:
        probe = self._probe
        root = context.root
        index = root.find_index(probe.label, probe.keys, RANGE, probe.entity)
        if index is None or root.restrictions is not None:
            return None
        if not all(_are_usable(value.parameters, context) for value in self._given):
            return None
        low, high = self._shape.bounds([value.value(context) for value in self._given])
        entries = counts_of(root).range_entries(index)
        return float(min(entries.count(low, high), entries.size))


class _SampleCount(Measurement):
    """Estimates how many entities pass a predicate, from a sample.

    Only the sample's ids are kept, so that a cached plan cannot hold a value that has been erased.
    """

    def __init__(self, probe: SampleProbe) -> None:
        self._probe = probe
        self._test = compile_expression(probe.test, Scope({SAMPLED_VALUE: None}))
        # The database name, the sampled ids, and the number of entities that they were drawn from.
        self._sample: tuple[str, IntArray, int] | None = None
        self._uses = 0
        self._skipped = 0  # the number of runs left to skip, after a sample had large values
        # The hash of the last run's database and parameters, and the size that was found for them.
        self._last: tuple[int, float | None] | None = None

    def _size(self, context: Context) -> float | None:
        if not _are_usable(self._test.parameters, context):
            return None
        if self._skipped > 0:
            self._skipped -= 1
            return None
        parameter_values = [*map(context.parameters.get, self._test.parameters)]
        key = hash((context.root.database, repr(parameter_values)))
        last = self._last
        self._uses += 1
        # Reuse the last size for the same parameters, until it is time for a new sample.
        if last is None or last[0] != key or self._uses > _SAMPLE_USES:
            self._last = key, None  # the size stays unknown if the predicate raises an error
            self._last = last = key, self._counted(context)
        return last[1]

    def _counted(self, context: Context) -> float | None:
        values, total = self._sampled(context.root)
        if not _are_small(values):
            self._skipped = _SAMPLE_USES
        if self._skipped or not len(values):
            return None
        rows = Chunk({SAMPLED_VALUE: values}, len(values))
        passed = int(true_rows(self._test.evaluate(rows, context)).sum())
        return max(passed, 0.5) * total / len(values)  # never 0: a sample can miss matches

    def _sampled(self, root: GraphReads) -> tuple[Vector, int]:
        """Read the property of the sampled entities. Also return the size of the population."""
        probe = self._probe
        sample = self._sample
        if sample is None or sample[0] != root.database or self._uses > _SAMPLE_USES:
            ids, total = Sample(root).some_holders(probe.entity, probe.label, probe.key)
            self._sample = sample = root.database, ids, total
            self._uses = 0
        _, ids, total = sample
        if probe.entity == "node":
            return root.node_property(ids[root.nodes_alive(ids)], probe.key), total
        return root.relationship_property(ids[root.relationships_alive(ids)], probe.key), total


class _ListLength(Measurement):
    """Measures the length of a list that is a parameter, or a part of one."""

    def __init__(self, members: s.Expression) -> None:
        self._members = compile_expression(members, Scope({}))

    def _size(self, context: Context) -> float | None:
        if any(type(context.parameters.get(n)) is ColumnarValue for n in self._members.parameters):
            lists = self._members.operand(Chunk({}, 1), context)
            if isinstance(lists, ListVector):
                return float(lists.sizes[0])
        members = self._members.value(context)
        return float(len(members)) if isinstance(members, (list, tuple)) else None


def _are_small(values: Vector) -> bool:
    if values.kind in (Kind.BOOL, Kind.INT, Kind.FLOAT) or isinstance(values, TemporalVector):
        return True
    if values.kind is Kind.STRING:
        return max(map(len, filter(None, values.to_list())), default=0) <= _CHARS_MAX
    return all(map(is_small, values.to_list()))


def _is_cheap(expression: s.Expression) -> bool:
    parts = [*walk(expression)]
    return len(parts) <= _PARTS_MAX and all(map(_is_cheap_part, parts))


def _is_cheap_part(part: s.Expression) -> bool:
    match part:
        case s.FunctionCall(name):
            return name.removesuffix(".truncate") in _CHEAP_FUNCTIONS
        case s.Binary(operator):
            return operator != "=~"
        case s.Variable(name):
            return name == SAMPLED_VALUE
        case s.Literal(value):
            return is_small(value)
    return isinstance(part, _CHEAP_PARTS)


def _are_usable(names: frozenset[str], context: Context) -> bool:
    """Whether the named parameters are all small and not null.

    Null is excluded because queries use it to turn an optional filter off.
    """
    values = map(context.parameters.get, names)
    return all(value is not None and is_small(value) for value in values)


def is_small(value: object, levels: int = 1) -> bool:
    """Whether a value is a short scalar, or a short list or map of those."""
    if isinstance(value, (bytes, str)):
        return len(value) <= _CHARS_MAX
    if not isinstance(value, (dict, list, tuple)):
        return type(value) is not ColumnarValue
    members = value.values() if isinstance(value, dict) else value
    is_short = levels > 0 and len(members) <= _MEMBERS_MAX
    return is_short and all(is_small(member, levels - 1) for member in members)
