"""Decides whether a parallel run of a plan gives the same rows and order as a serial run.

Operators work on chunks of rows, and the row order of many steps depends on where the chunks begin:
OPTIONAL MATCH, for example, puts the unmatched rows last in each chunk. Parallel and serial runs
have different chunks. So a read runs in parallel automatically only if the chunks cannot affect its
result. Such a plan is called *repeatable*.

``_order`` goes through the plan from its leaf upwards, and tracks two facts about the rows:

* Whether they are *ordered*, which means that their order is the same for any chunks.
* A *key*: a set of columns such that two rows which agree in them agree in all columns. The
  grouping keys of an aggregation are an example. Sorting by all columns of a key leaves no ties
  between different rows, so it makes unordered rows ordered.

For example, ``RETURN u.city AS c, count(*) ORDER BY c`` is repeatable even for unordered input,
since ``c`` is a key. But if unordered rows reach a LIMIT or a ``collect``, the values may differ as
well as the order, and no later sort can repair that.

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


class _OrderMatters(Exception):
    """Raised when the order of rows affects a value, or which rows are returned."""


def is_repeatable(plan: p.Plan) -> bool:
    """Whether the plan's rows and their order are independent of how its chunks are cut."""
    try:
        # The first item says whether the result's rows are ordered.
        return _order(plan)[0]
    except _OrderMatters:
        return False


def _order(step: p.Plan) -> tuple[bool, Key]:
    """Return whether the output rows of ``step`` are ordered, and a key of them (None if unknown).

    Raises:
        _OrderMatters: the values or the choice of rows may depend on the chunks.
    """
    below = step.input if isinstance(step, p.Step) else None
    inner_plans_ordered = [_order(child)[0] for child in p.children(step) if child is not below]
    # ``COLLECT { }`` or a pattern comprehension stores the order of its inner plan in a list.
    collects = isinstance(step, p.RollUp) and step.mode == "collect"
    if isinstance(step, _CHOOSING) or (collects and not all(inner_plans_ordered)):
        raise _OrderMatters
    # Of the leaves, only ``Argument``, the plan's input, counts as ordered. A UNION does not.
    if below is None:
        return isinstance(step, p.Argument), None
    is_ordered, key = _order(below)
    if isinstance(step, p.Aggregation):
        if not all(_is_exact(item, is_ordered) for item in step.aggregates):
            raise _OrderMatters
        # Without grouping keys there is one row. Otherwise the groups follow the input's order.
        is_ordered = not step.keys or (
            is_ordered and not _may_use_stored_values(below, len(step.keys))
        )
        return is_ordered, frozenset(name for name, _ in step.keys)
    if isinstance(step, p.Distinct):
        return is_ordered and not _may_use_stored_values(below, len(step.names)), frozenset(
            step.names
        )
    if isinstance(step, (p.Limit, p.Sort, p.Top)):
        sorted_by = set() if isinstance(step, p.Limit) else {name for name, _ in step.items}
        is_ordered |= key is not None and key <= sorted_by
        # A LIMIT or SKIP would choose different rows. After a plain sort, all rows are still there.
        if not is_ordered and not isinstance(step, p.Sort):
            raise _OrderMatters
        return is_ordered, key
    return is_ordered and _stays_ordered(step), _output_key(step, key)


def _is_exact(item: p.AggregateItem, is_ordered: bool) -> bool:
    """Whether an aggregate has the same value in every run. ``is_ordered`` describes its input."""
    definition = definition_of(item.function)
    # ``sum(DISTINCT x)`` and ``avg(DISTINCT x)`` may add their values in another order, which
    # changes the rounding of floats.
    if item.distinct and "sum" in definition.partials:
        return False
    # Of the aggregates that depend on the order, such as ``stDev``, only ``collect`` is accepted.
    return definition.ignores_order or (is_ordered and item.function == "collect")


def _may_use_stored_values(below: p.Plan, keys: int) -> bool:
    """Whether the store may supply a scan's distinct values directly, in a different order.

    That can happen for a grouping or DISTINCT with one key (``keys`` is their number) right above a
    node scan, as in ``MATCH (u:User) RETURN DISTINCT u.city``.
    """
    scan = below.input if isinstance(below, p.Project) else below
    return keys == 1 and isinstance(scan, (p.AllNodesScan, p.NodeLabelScan))


def _stays_ordered(step: p.Plan) -> bool:
    """Whether a step's output is ordered if its input is. Unknown steps are assumed to reorder."""
    if isinstance(step, p.Memoize):
        return _order(step.inner)[0]
    if isinstance(step, p.Expand):
        # An expansion between two bound nodes, or with types that are computed at run time, chooses
        # its method for each chunk.
        return not step.into and step.names is None
    if isinstance(step, (p.AllNodesScan, p.NodeLabelScan, p.RelationshipScan)):
        # A scan of several types reads one type after another, so each range of ids would begin
        # with the first type again. An undirected scan gives each batch of relationships forwards,
        # and then backwards.
        if isinstance(step, p.RelationshipScan) and (
            step.types[1:] or step.direction is Direction.BOTH
        ):
            return False
        below, _ = below_run(step.input, p.Extend, p.Filter, p.Project, p.Prune)
        # A scan pairs each batch of entities with a whole chunk of input rows. So the order is
        # fixed only for a single input row, which these steps on the ``Argument`` cannot multiply.
        return isinstance(below, p.Argument)
    # Any other step must keep the order, and give at most one row for each input row.
    return isinstance(step, p.Unwind) or (keeps_order(step) and repeats_no_rows(step))


def _output_key(step: p.Plan, key: Key) -> Key:
    """Derive the key of a step's output from the ``key`` of its input.

    Unlike a unique key, it allows duplicates, provided that the whole rows are identical.
    """
    if isinstance(step, p.Project):
        # If the projection drops a column of the key, all of its columns together are still a key.
        # ``key_behind`` gives the key under the names that its columns have after the step.
        return key_behind(key, step) or bound_by(step)
    # The key survives a step that neither multiplies rows nor overwrites one of its columns.
    return key if repeats_no_rows(step) and not (key and key & bound_by(step)) else None
