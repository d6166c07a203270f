"""Decides whether a parallel run of a plan gives the same rows and order as a serial run.

The row order of many steps depends on chunk boundaries: OPTIONAL MATCH, for example, puts the
unmatched rows last in each chunk. Parallel and serial runs have different chunks. So a read is
divided automatically only if all steps keep the order of their input, or if a later step makes that
order irrelevant: an aggregation to one row, or an ORDER BY without ties between different rows.

Sums of floats depend on the order, too. Types are unknown here, so that case is refused at run
time.
"""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by
from rayft.graph.cypher.algebra.properties import (
    Key,
    below_run,
    keeps_order,
    key_behind,
    repeats_no_rows,
)
from rayft.graph.cypher.functions.aggregates import definition_of
from rayft.graph.cypher.syntax import Direction

# These steps pick arbitrarily among equally good paths, so their result may vary between runs.
_CHOOSING = (p.SelectPaths, p.ShortestPath)


class _OrderShows(Exception):
    """Raised when the order of rows affects a value, or which rows are returned."""


def is_repeatable(plan: p.Plan) -> bool:
    try:
        return _order(plan)[0]
    except _OrderShows:
        return False


def _order(step: p.Plan) -> tuple[bool, Key]:
    """Return whether a plan's row order is deterministic, and a key of its rows (or None).

    Sorting by all columns of that key makes the order deterministic.
    """
    below = step.input if isinstance(step, p.Step) else None
    inner = [_order(child)[0] for child in p.children(step) if child is not below]
    collects = isinstance(step, p.RollUp) and step.mode == "collect"
    if isinstance(step, _CHOOSING) or (collects and not all(inner)):
        raise _OrderShows
    if below is None:
        return isinstance(step, p.Argument), None
    is_ordered, key = _order(below)
    if isinstance(step, p.Aggregation):
        if not all(_is_exact(item, is_ordered) for item in step.aggregates):
            raise _OrderShows
        is_ordered = not step.keys or (is_ordered and not _may_be_stored(below, len(step.keys)))
        return is_ordered, frozenset(name for name, _ in step.keys)
    if isinstance(step, p.Distinct):
        return is_ordered and not _may_be_stored(below, len(step.names)), frozenset(step.names)
    if isinstance(step, (p.Limit, p.Sort, p.Top)):
        sorted_by = set() if isinstance(step, p.Limit) else {name for name, _ in step.items}
        is_ordered |= key is not None and key <= sorted_by
        if not is_ordered and not isinstance(step, p.Sort):
            raise _OrderShows
        return is_ordered, key
    return is_ordered and _keeps_order(step), _key_behind(step, key)


def _is_exact(item: p.AggregateItem, is_ordered: bool) -> bool:
    definition = definition_of(item.function)
    if item.distinct and "sum" in definition.partials:
        return False
    return definition.ignores_order or (is_ordered and item.function == "collect")


def _may_be_stored(below: p.Plan, keys: int) -> bool:
    """Whether the store may supply a scan's distinct values directly, in a different order."""
    scan = below.input if isinstance(below, p.Project) else below
    return keys == 1 and isinstance(scan, (p.AllNodesScan, p.NodeLabelScan))


def _keeps_order(step: p.Plan) -> bool:
    if isinstance(step, p.Memoize):
        return _order(step.inner)[0]
    if isinstance(step, p.Expand):
        return not step.into and step.names is None
    if isinstance(step, (p.AllNodesScan, p.NodeLabelScan, p.RelationshipScan)):
        if isinstance(step, p.RelationshipScan) and (
            step.types[1:] or step.direction is Direction.BOTH
        ):
            return False
        below, _ = below_run(step.input, p.Extend, p.Filter, p.Project, p.Prune)
        return isinstance(below, p.Argument)  # the scan keeps the order only for one input row
    return isinstance(step, p.Unwind) or (keeps_order(step) and repeats_no_rows(step))


def _key_behind(step: p.Plan, key: Key) -> Key:
    """Derive the key of a step's output from the ``key`` of its input.

    Unlike a unique key, it allows duplicates, provided that the whole rows are identical.
    """
    if isinstance(step, p.Project):
        return key_behind(key, step) or bound_by(step)
    return key if repeats_no_rows(step) and not (key and key & bound_by(step)) else None
