"""Derives which facts about an expansion's paths a statement needs, such as the minimum cost.

The analysis walks from the aggregation or DISTINCT down to the expansion, and records what is
``Wanted`` of each column. For example, ``min(x)`` needs only the least ``x``. The need for a
minimum or maximum propagates through a monotonic function, and the need for a sum through a linear
one. Any other expression needs every value of its variables.

``WHERE cost <= $most`` needs only the least cost, since the cheapest path passes if any does. That
holds only if the statement needs nothing else of the paths that pass.

A *fold* is a value that is accumulated along a path, such as its length or cost. ``PathUses``
(``uses.py``) has replaced each fold by a column. ``Wanted.EACH`` means that every value is needed,
so that paths with different values stay in separate rows.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import dropwhile

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.aggregates import heeds_duplicates, unless_null, weighted
from rayft.graph.cypher.algebra.columns import bound_by, read_for
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.plan import Wanted
from rayft.graph.cypher.plan.walk import is_recheck
from rayft.graph.cypher.rules.paths.readers import Exit, ignores_duplicates, needed_below
from rayft.graph.cypher.rules.paths.uses import (
    LENGTH,
    MEASURE,
    PathUses,
    carrying,
    with_values,
)
from rayft.graph.cypher.syntax.variables import Names, free_variables
from rayft.graph.values.vector import Kind

_OPPOSITE = {Wanted.LEAST: Wanted.GREATEST, Wanted.GREATEST: Wanted.LEAST}
_SUMS = (Wanted.TOTAL, Wanted.MEAN)
_WEIGHTED = ("avg", "count", "path_count", "sum")
_ROUNDING = ("ceil", "floor", "round", "tointeger")
# Maps each column to what is needed of it (such as its minimum), and the name of the aggregate that
# needs that. The name is None for a step other than an aggregate.
_Requests = dict[str, set[tuple[Wanted, str | None]]]


@dataclass(frozen=True, slots=True)
class PathNeeds:
    """The fields for a ``PathSummary``, and the later steps (``readers``) rewritten to use it."""

    kept: Names
    measures: tuple[p.PathMeasure, ...]
    count: str | None
    step_lists: tuple[str, ...]
    continued: bool
    readers: list[p.Plan]

    @property
    def is_reachability(self) -> bool:
        """Whether the statement needs only the distinct end nodes, and perhaps their distances."""
        wanted = {(measure.fold, measure.wanted) for measure in self.measures}
        is_more = self.count or self.step_lists or self.continued
        return not is_more and wanted <= {(p.PATH_LENGTH, Wanted.LEAST)}


def needs_of(uses: PathUses) -> PathNeeds | None:
    """Derive what the later steps need of the paths. Return None if they need each whole path."""
    consumer = uses.bare[-1]
    if uses.reads_path or not isinstance(consumer, (p.Aggregation, p.Distinct)):
        return None
    items = consumer.aggregates if isinstance(consumer, p.Aggregation) else ()
    if any(heeds_duplicates(item) and item.function not in _WEIGHTED for item in items):
        return None
    # Whether the number of paths matters.
    counts = not ignores_duplicates(consumer)
    # Any fold but the length needs the readers that can also compute it from a listed path.
    is_guarded = bool(uses.unwound) or any(fold != p.PATH_LENGTH for fold in uses.folds.values())
    if uses.avoiding and is_guarded:
        return None
    # The new columns, which the later steps must pass on.
    kinds = dict.fromkeys((*uses.folds, *uses.step_lists), Kind.OBJECT) | {uses.count: Kind.INT}
    kinds |= {name: Kind.INT for name, fold in uses.folds.items() if fold == p.PATH_LENGTH}
    requests = _requests(carrying(uses.bare, kinds), frozenset(uses.folds))
    if uses.unwound and (uses.folds or not _steps_suffice(uses, counts=counts)):
        return None
    wanted = _settled(uses.folds, requests, counts=counts)
    # Equal folds of which the same is wanted share one column.
    columns = {(fold, wanted[name]): name for name, fold in uses.folds.items()}
    merged_columns: dict[s.Expression, s.Expression] = {
        s.Variable(name): s.Variable(columns[fold, wanted[name]])
        for name, fold in uses.folds.items()
    }
    readers = with_values(uses.guarded if is_guarded else uses.bare, merged_columns)
    # A row now stands for several paths, so weight the aggregates by their number.
    if counts and isinstance(last := readers[-1], p.Aggregation):
        summed_aggregates = {
            by for name in wanted if wanted[name] in _SUMS for _, by in requests[name]
        }
        items = tuple(
            _weighted(item, uses.count, item.name in summed_aggregates) for item in last.aggregates
        )
        readers[-1] = replace(last, aggregates=items)
        counts = uses.count in free_variables(items)
    filtered_folds = {
        fold for name, fold in uses.folds.items() if any(not by for _, by in requests[name])
    }
    return PathNeeds(
        kept=frozenset(requests.keys() - kinds.keys()),
        measures=tuple(
            p.PathMeasure(name, *key, key[0] in filtered_folds) for key, name in columns.items()
        ),
        count=uses.count if counts else None,
        step_lists=uses.step_lists if uses.unwound else (),
        continued=bool(uses.avoiding),
        readers=carrying(readers, kinds),
    )


def _steps_suffice(uses: PathUses, *, counts: bool) -> bool:
    """Whether ``UNWIND nodes(p)`` or ``UNWIND relationships(p)`` can read one row per hop.

    It can if later steps do not need to know which hops belong to the same path.
    """
    step = uses.expansion
    lists = [*map(s.Variable, uses.step_lists)]
    unwinds = [each for each in uses.bare if isinstance(each, p.Unwind) and each.source in lists]
    *earlier, consumer = uses.bare
    # Skip the leading filters on the target node, which the ``PathSummary`` applies itself.
    later = [*dropwhile(lambda each: isinstance(each, (p.Filter, p.SemiApply)), earlier)]
    reads_target = not step.into and step.target in needed_below([*later, consumer])
    elements = {*uses.unwound, *([step.target] if reads_target else [])}
    if len(elements) == 1:
        return not counts or len(unwinds) == 1
    if counts or len(unwinds) < len(uses.unwound) or earlier[-len(unwinds) :] != unwinds:
        return False
    if reads_target and (
        step.minimum > 1 or step.mode or step.direction is s.Direction.BOTH or later != unwinds
    ):
        return False
    if not isinstance(consumer, p.Aggregation) or elements & free_variables(consumer.keys):
        return False
    return all(len(elements & free_variables(item)) <= 1 for item in consumer.aggregates)


def _requests(readers: Sequence[p.Plan], measured: Names) -> _Requests:
    """Find what the steps need of each input column. ``measured`` columns hold a ``PathFold``."""
    # Going up, a column that is computed from a fold counts as measured, too.
    for step in readers:
        if isinstance(step, (p.Extend, p.Project)):
            measured |= {name for name, value in step.items if free_variables(value) & measured}
    # Going down, translate the requests for a step's output into those for its input.
    requests: _Requests = {}
    for step in reversed(readers):
        below: _Requests = defaultdict(set)
        if isinstance(step, Exit):
            passed = requests.keys() & bound_by(step.owner)
        else:
            passed = requests.keys() - bound_by(step)
            for value, wanted, by in _asked_by(step, requests):
                for name, of_column in wanted_of(value, wanted, measured):
                    # Ignore the other columns that a recheck reads. It runs only after a deferred
                    # error, and from then on no path method merges rows.
                    if name in measured or not is_recheck(step):
                        below[name].add((of_column, by))
        for name in passed:
            below[name] |= requests[name]
        requests = below
    return dict(requests)


def _asked_by(step: p.Plan, above: _Requests) -> Iterator[tuple[s.Expression, Wanted, str | None]]:
    """Yield each expression of a step, what is needed of it, and which aggregate needs that."""
    if isinstance(step, p.Aggregation):
        yield from ((value, Wanted.EACH, None) for _, value in step.keys)
        for item in step.aggregates:
            is_sum = item.function in ("avg", "sum") and not item.distinct
            wanted = Wanted(item.function if is_sum or item.function in ("max", "min") else "each")
            for at, value in enumerate(item.arguments):
                yield value, Wanted.EACH if at else wanted, item.name
    elif isinstance(step, (p.Extend, p.Project)):
        for name, value in step.items:
            if name in above:
                yield from ((value, wanted, by) for wanted, by in above[name])
            elif not isinstance(value, s.Variable):
                # An unused expression still needs every value, since one may raise an error.
                yield value, Wanted.EACH, None
    elif isinstance(step, p.Filter):
        # A filter asks whether any path passes, which is the maximum, since true > false.
        yield step.predicate, Wanted.GREATEST, None
    else:
        own = read_for(step, above.keys() & bound_by(step))
        yield from ((s.Variable(name), Wanted.EACH, None) for name in own)


def wanted_of(value: s.Expression, wanted: Wanted, measured: Names) -> list[tuple[str, Wanted]]:
    """Propagate a need from an expression to its variables: ``min(-x)`` needs ``max(x)``."""
    if isinstance(value, s.Variable):
        return [(value.name, wanted)]
    operands: tuple[s.Expression, ...] = ()
    match value:
        case s.IsNull(s.Variable(name)) if name.startswith(LENGTH):
            return [(name, Wanted.LEAST)]  # the length of any one path shows that there is a path
        case s.Binary(_, left, right):
            operands = left, right
        case s.Unary(_, operand):
            operands = (operand,)
        case s.FunctionCall():
            operands = value.arguments
    varying = [at for at, operand in enumerate(operands) if free_variables(operand) & measured]
    if len(varying) != 1:
        return [(name, Wanted.EACH) for name in free_variables(value)]
    at = varying[0]
    others = free_variables(operands[:at] + operands[at + 1 :])
    inner = wanted_of(operands[at], _of_operand(value, at, wanted), measured)
    return inner + [(name, Wanted.EACH) for name in others]


def _of_operand(value: s.Expression, at: int, wanted: Wanted) -> Wanted:
    """Propagate a need from an expression to its operand ``at``, the only path-dependent one."""
    # The results for a function that is increasing, and for one that is decreasing, in the operand.
    # They keep only a need for an extreme. ``wanted`` itself also keeps that for a sum.
    same = wanted if wanted in _OPPOSITE else Wanted.EACH
    opposite = _OPPOSITE.get(wanted, Wanted.EACH)
    match value:
        case s.FunctionCall("tofloat"):
            return wanted
        case s.FunctionCall(name) if name in _ROUNDING and at == 0:
            return same
        case s.FunctionCall("coalesce", (s.Variable(name), _)) if name.startswith(LENGTH):
            return Wanted.EACH if at else same
        case s.Unary("-"):
            return _OPPOSITE.get(wanted, wanted)
        case s.Binary("<" | "<=" | ">" | ">=" as operator):
            return opposite if operator.startswith("<") == (at == 0) else same
        case s.Binary("+" | "-" as operator, left, right) if _is_number(left if at else right):
            return opposite if operator == "-" and at else same
        case s.Binary("*") if wanted in _SUMS:
            return wanted
        case s.Binary("/", _, s.Literal(float(number))) if number > 0:
            return wanted
        case s.Binary("*" | "/", _, s.Literal(factor)) | s.Binary("*", s.Literal(factor), _):
            return same if type(factor) in (int, float) and factor > 0 else Wanted.EACH
    return Wanted.EACH


def _is_number(value: s.Expression) -> bool:
    """Whether a value is certainly a number, so that ``+`` adds rather than concatenates."""
    match value:
        case s.Literal(constant):
            return type(constant) in (int, float)
        case s.Variable(name):
            return name.startswith(MEASURE)
        case s.Binary("+", left, right):
            return _is_number(left) and _is_number(right)
    return isinstance(value, s.FunctionCall) and value.name in ("length", "size")


def _settled(
    folds: dict[str, p.PathFold], requests: _Requests, *, counts: bool
) -> dict[str, Wanted]:
    """Reduce the requests for each fold column to a single ``Wanted``."""
    wanted = {}
    for name, fold in folds.items():
        needs = {each for each, _ in requests.setdefault(name, set())}
        wanted[name] = needs.pop() if len(needs) == 1 else Wanted.EACH
        if wanted[name] in _SUMS and fold.operator not in ("+", "*"):
            wanted[name] = Wanted.EACH
    # The folds whose different values stay in different rows.
    kept_apart = {folds[name] for name in folds if wanted[name] is Wanted.EACH}
    merged = {(fold, wanted[name]) for name, fold in folds.items() if fold not in kept_apart}
    # A filter can use an extreme only if nothing else is needed of the paths that pass it.
    if counts or len(merged) > 1:
        kept_apart |= {folds[name] for name in folds if any(by is None for _, by in requests[name])}
    return {
        name: Wanted.EACH if fold in kept_apart else wanted[name] for name, fold in folds.items()
    }


def _weighted(item: p.AggregateItem, count: str, is_summed: bool) -> p.AggregateItem:
    """Weight an aggregate by the column ``count``, the number of paths that a row stands for.

    ``is_summed`` says that the aggregate's argument is already a sum over those paths.
    """
    if not heeds_duplicates(item) or (is_summed and item.function == "sum"):
        return item
    weight = call("@path_count", s.Variable(count))
    if item.function == "count":
        number = unless_null(item.arguments[0], weight) if item.arguments else weight
        return replace(item, function="path_count", arguments=(number,))
    value, *earlier = item.arguments
    if earlier:  # the weight from an earlier expansion
        weight = s.Binary("*", earlier[0], weight)
    if is_summed:
        total = s.Binary("*", value, earlier[0]) if earlier else value
        return replace(item, function="avg_of_sums", arguments=(total, weight))
    return weighted(replace(item, arguments=(value,)), weight)
