"""Describes whether steps write, what they read, and whether they are deterministic.

A built-in function declares whether it is volatile, and what it reads of the graph. A user-defined
function is assumed to be volatile, and to read everything. Two tests restrict rewrites:

* ``is_random``: two evaluations may differ, so each row needs exactly one evaluation of its own. A
  rewrite may still reorder the evaluations, or skip one for a row that is dropped anyway.
* ``has_state``: the result depends on earlier evaluations, so none may be reordered or skipped.

A read set consists of *marks*. A mark is a pair such as ``("label", "User")``, in which the name
None is a wildcard. An unknown kind of expression is assumed to read everything.
"""

from collections.abc import Iterator

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.functions.definition import Function
from rayft.graph.cypher.functions.registry import find_function, is_known
from rayft.graph.cypher.plan.walk import inner_plans, own_parts
from rayft.graph.cypher.syntax.variables import descendants

Mark = tuple[str, str | None]
Marks = frozenset[Mark]

_NOTHING: Marks = frozenset()
_ANY_KEY: Mark = ("key", None)
_ANY_TYPE: Mark = ("type", None)
_EVERYTHING: Marks = frozenset((_ANY_KEY, ("label", None), _ANY_TYPE, ("node", None)))

WRITES = (p.Create, p.Update, p.Merge, p.Delete, p.WritingCall)


# The kinds of step whose output for a row depends on that row alone.
ROW_WISE = frozenset[type[p.Plan]]().union(
    (p.Extend, p.Filter, p.Project, p.Prune, p.Sort, p.Unwind),
    (p.AsEntity, p.BoundRelationship, p.BuildPath, p.StepNodes),
    (p.AccessUnion, p.Cartesian, p.HashJoin, p.Repeat, p.SelectPaths),
    (p.Apply, p.Memoize, p.Optional, p.Recall, p.RollUp, p.SemiApply),
    (p.Degree, p.Expand, p.RelationshipScan, p.ShortestPath, p.VariableExpand),
    (p.IndexArea, p.IndexIn, p.IndexRange, p.IndexSearch, p.IndexSeek),
    (p.AllNodesScan, p.IdSeek, p.NodeLabelScan, p.OnCycle),
    (p.BestPaths, p.CommonEnds, p.PathSummary, p.DynamicTypeScan),
    (p.CountMatches, p.CountStore, p.DynamicLabelScan, p.ExpandEnds),
)
# The plan nodes whose expressions are only used as filter predicates.
_CONDITIONS = (p.Filter, p.Repeat, p.SemiApply, p.VariableExpand)
_Call = s.FunctionCall | s.CallProcedure | p.ProcedureCall
_CALLS = (s.FunctionCall, s.CallProcedure, p.ProcedureCall)
# The kinds of expression that read no property themselves, though their operands may.
_READS_NO_KEY = (
    s.Binary,
    s.Case,
    s.CaseSubject,
    s.Arithmetic,
    s.Comparison,
    s.CountStar,
    s.Fallback,
    s.HasLabels,
    s.IsNormalized,
    s.IsNull,
    s.IsTyped,
    s.ListComprehension,
    s.ListLiteral,
    s.Literal,
    s.MapLiteral,
    s.Parameter,
    s.Quantifier,
    s.Reduce,
    s.Slice,
    s.Unary,
    s.Variable,
)


def is_random(tree: object) -> bool:
    """Whether two evaluations of an expression, clause or whole plan may differ."""
    return any(map(_is_volatile, _calls(tree)))


def is_random_condition(tree: object) -> bool:
    """Like ``is_random``, but for a predicate, where user-defined functions count as stable.

    Otherwise a path search whose condition calls one would have to try all trails.
    """
    return any(_is_volatile(call) and not _is_users(call) for call in _calls(tree))


def is_random_step(node: p.Plan) -> bool:
    """Whether a plan node or one of its inner plans is random. Its input is not examined."""
    return is_random(_without_input(node))


def tells_duplicates_apart(node: p.Plan) -> bool:
    """Whether a plan node may give different results for equal rows, which must then not be merged.

    A user-defined function with arguments is assumed to depend only on those. Otherwise a path
    search for the function's distinct values would have to try all trails.
    """
    own = _without_input(node)
    if isinstance(node, _CONDITIONS):
        return is_random_condition(own)
    return any(_is_volatile(c) and not (_is_users(c) and c.arguments) for c in _calls(own))


def _without_input(node: p.Plan) -> tuple[object, ...]:
    return own_parts(node) + inner_plans(node)


def has_state(tree: object) -> bool:
    """Whether a tree calls a stateful function, whose result depends on its earlier calls."""
    return any(function.has_state for function in _functions(tree))


def asserts(tree: object) -> bool:
    """Whether a tree calls a function whose purpose is to fail for some rows."""
    return any(function.asserts for function in _functions(tree))


def is_row_wise(node: p.Plan) -> bool:
    """Whether a step is pure and handles rows independently, so equal rows give equal output."""
    return type(node) in ROW_WISE and not is_write(node) and not tells_duplicates_apart(node)


def is_repeatable_subquery(node: p.Plan) -> bool:
    """Whether a step runs a subquery whose result depends only on its arguments and the graph."""
    is_test = isinstance(node, p.SemiApply) and node.timing is p.Timing.WRITTEN
    is_subquery = is_test or isinstance(node, p.Apply | p.RollUp)
    return is_subquery and not is_write(node) and not is_random_step(node)


def _calls(tree: object) -> list[_Call]:
    return [part for part in descendants(tree) if isinstance(part, _CALLS)]


def _functions(tree: object) -> Iterator[Function]:
    """The built-in functions that a tree calls."""
    names = [call.name for call in _calls(tree) if isinstance(call, s.FunctionCall)]
    return filter(None, map(find_function, names))


def _is_users(call: _Call) -> bool:
    """Whether a call is of a user-defined function."""
    return isinstance(call, s.FunctionCall) and not is_known(call.name)


def _is_volatile(call: _Call) -> bool:
    if not isinstance(call, s.FunctionCall):
        return True  # procedures do not declare their volatility, so assume the worst
    function = find_function(call.name)
    return not is_known(call.name) if function is None else function.volatile


def reads_structure(tree: object) -> bool:
    """Whether a tree calls a function that may read the graph beyond its arguments."""
    calls = (call for call in _calls(tree) if isinstance(call, s.FunctionCall))
    return any(_ANY_TYPE in read_by_function(call) for call in calls)


def read_by_function(call: s.FunctionCall) -> Marks:
    """Return the read set of a function call. A user-defined function may read everything."""
    name = call.name
    function = find_function(name)
    reads = function.reads if function else None
    if reads == "graph":
        return _EVERYTHING
    if name == "point" and isinstance(call.arguments[0], s.MapLiteral):
        return _NOTHING
    if reads:
        return frozenset(((reads, None),))
    return _NOTHING if is_known(name) else _EVERYTHING


def is_write(plan: p.Plan) -> bool:
    """Whether a plan node or its inner plan writes. The node's input is not examined."""
    return isinstance(plan, WRITES) or (isinstance(plan, p.Apply) and plan.writes)


def writes(plan: p.Plan) -> bool:
    """Whether anything in the plan changes the graph."""
    return any(map(is_write, steps(plan)))


def steps(plan: p.Plan) -> Iterator[p.Plan]:
    """Yield the nodes of a plan, without descending into the inner plans of writing steps."""
    stack = [plan]
    while stack:
        node = stack.pop()
        yield node
        stack.extend(p.children(node)[:1] if is_write(node) else p.children(node))


def keys_read(node: p.Plan) -> tuple[str, ...] | None:
    """The property keys that a node's own expressions read; None if they may read any."""
    keys: dict[str, None] = {}
    for part in descendants(own_parts(node)):
        if isinstance(part, s.Property):
            keys[part.key] = None
        elif isinstance(part, s.FunctionCall):
            if _ANY_KEY in read_by_function(part):
                return None
        elif isinstance(part, s.Expression) and not isinstance(part, _READS_NO_KEY):
            return None
    return tuple(keys)
