"""Describes what steps read and write, and whether they are deterministic, for all rewrites.

``NODES`` says what each kind of plan node reads. The ``ROW_WISE`` kinds process each row
independently. A built-in function declares whether it is volatile and whether it reads the graph. A
user-defined function is assumed to be both. Two tests restrict rewrites:

* ``is_random``: two evaluations may differ, so each row needs exactly one evaluation of its own. A
  rewrite may still reorder the evaluations, or skip one for a row that is dropped anyway.
* ``has_state``: the result depends on earlier evaluations, so none may be reordered or skipped.

Read sets and write sets consist of *marks*. A mark is a pair such as ``("label", "User")``, in
which the name None is a wildcard. An unknown kind of expression is assumed to read everything.
"""

from __future__ import annotations

from collections.abc import Iterator, Set
from itertools import filterfalse

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.functions.definition import Function, Functions, Reach
from rayft.graph.cypher.functions.registry import find_function, is_known
from rayft.graph.cypher.plan.walk import inner_plans, own_parts
from rayft.graph.cypher.syntax.variables import descendants, nodes_below, rewrite
from rayft.graph.storage.base.nested_values import top_keys_of

__all__ = [
    "ANY_KEY",
    "NODES",
    "ROW_WISE",
    "WRITES",
    "Marks",
    "asserts",
    "changed_by",
    "done_by",
    "has_state",
    "is_random",
    "is_random_condition",
    "is_random_step",
    "is_row_wise",
    "is_write",
    "keys_read",
    "meet",
    "reach_of",
    "read_by",
    "read_by_function",
    "reads_structure",
    "sees_own_writes",
    "steps",
    "tells_duplicates_apart",
    "writes",
]

Mark = tuple[str, str | None]
Marks = frozenset[Mark]

_NOTHING: Marks = frozenset()
ANY_KEY: Mark = ("key", None)
_ANY_LABEL: Mark = ("label", None)
_ANY_TYPE: Mark = ("type", None)
_ANY_NODE: Mark = ("node", None)
_EVERYTHING: Marks = frozenset((ANY_KEY, _ANY_LABEL, _ANY_TYPE, _ANY_NODE))
_GONE: Mark = ("gone", None)  # a deletion, which may affect any read of the graph

WRITES = (p.Create, p.Update, p.Merge, p.Delete, p.WritingCall)


# Each entry has three fields:
# - what the steps read besides their expressions and inner plans, where None means the labels,
# types and keys in their own fields;
# - whether their output for a row depends on that row alone;
# - the kinds of step.
_NODES: tuple[tuple[Marks | None, bool, tuple[type[p.Plan], ...]], ...] = (
    (_NOTHING, True, (p.Extend, p.Filter, p.Project, p.Prune, p.Sort, p.Unwind)),
    (_NOTHING, True, (p.AsEntity, p.BoundRelationship, p.BuildPath, p.StepNodes)),
    (_NOTHING, True, (p.AccessUnion, p.Cartesian, p.HashJoin, p.Repeat, p.SelectPaths)),
    (_NOTHING, True, (p.Apply, p.Memoize, p.Optional, p.Recall, p.RollUp, p.SemiApply)),
    (None, True, (p.Degree, p.Expand, p.RelationshipScan, p.ShortestPath, p.VariableExpand)),
    (None, True, (p.IndexArea, p.IndexIn, p.IndexRange, p.IndexSearch, p.IndexSeek)),
    (None, True, (p.AllNodesScan, p.IdSeek, p.NodeLabelScan, p.OnCycle)),
    (_NOTHING, True, (p.BestPaths, p.CommonEnds, p.PathSummary)),
    (frozenset((_ANY_TYPE,)), True, (p.DynamicTypeScan,)),
    (_EVERYTHING, True, (p.CountMatches, p.CountStore, p.DynamicLabelScan, p.ExpandEnds)),
    (_NOTHING, False, (p.Aggregation, p.Distinct, p.Limit, p.Top, p.Union)),
    (_NOTHING, False, (p.Argument, p.Gather, p.InPart, p.KeepOrder, p.RowOrder)),
    (_NOTHING, False, (p.Create, p.Delete, p.Merge, p.Update)),
    (_EVERYTHING, False, (p.PreviousStage, p.ProcedureCall, p.Stages, p.WritingCall)),
)
NODES = {node: reads for reads, _, nodes in _NODES for node in nodes}
ROW_WISE = frozenset(node for _, row_wise, nodes in _NODES for node in nodes if row_wise)
# The plan nodes whose expressions are only used as filter predicates.
_CONDITIONS = (p.Filter, p.Repeat, p.SemiApply, p.VariableExpand)
_Call = s.FunctionCall | s.CallProcedure | p.ProcedureCall
_CALLS = (s.FunctionCall, s.CallProcedure, p.ProcedureCall)
_READS_NOTHING = (
    s.Binary,
    s.Case,
    s.CaseSubject,
    s.Arithmetic,
    s.Comparison,
    s.CountStar,
    s.Fallback,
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


def _calls(tree: object) -> list[_Call]:
    return [part for part in descendants(tree) if isinstance(part, _CALLS)]


def _functions(tree: object) -> Iterator[Function]:
    """The built-in functions that a tree calls."""
    names = [call.name for call in _calls(tree) if isinstance(call, s.FunctionCall)]
    return filter(None, map(find_function, names))


def _is_users(call: _Call) -> bool:
    return isinstance(call, s.FunctionCall) and not is_known(call.name)


def _is_volatile(call: _Call) -> bool:
    if not isinstance(call, s.FunctionCall):
        return True  # procedures do not declare their volatility, so assume the worst
    function = find_function(call.name)
    return not is_known(call.name) if function is None else function.volatile


def reads_structure(tree: object) -> bool:
    """Whether a tree calls a built-in function that may read the graph beyond its arguments."""
    calls = (call for call in _calls(tree) if isinstance(call, s.FunctionCall))
    return any(find_function(c.name) and _ANY_TYPE in read_by_function(c) for c in calls)


def reach_of(tree: object, functions: Functions | None = None) -> set[Reach]:
    """Return what the functions in a tree look at beyond their arguments.

    ``functions`` are the users' functions. One that is not given is assumed to read the graph.
    """
    found: set[Reach | None] = set()
    for call in _calls(tree):
        if isinstance(call, s.FunctionCall):
            function = (functions or {}).get(call.name) or find_function(call.name)
            is_unknown = function is None and not is_known(call.name)
            found.add("graph" if is_unknown else function.reach if function else None)
    return {reach for reach in found if reach is not None}


def sees_own_writes(
    write: p.Plan, functions: Functions | None = None, relationships: Set[str] = frozenset()
) -> bool:
    """Whether a function in a writing step may read what the step wrote for an earlier row.

    The operators find other dependencies between rows by comparing the entities in the rows.
    ``relationships`` are variables that are known to hold relationships.
    """
    # The reach "ends" is left out, because SET checks at run time whether it has relationships.
    if isinstance(write, (p.Delete, p.WritingCall)):
        values = write.expressions if isinstance(write, p.Delete) else write.arguments
        return bool(reach_of(tuple(filterfalse(_is_end, values)), functions) - {"ends"})
    reach = reach_of(own_parts(write), functions) - {"ends"}
    if not reach or "graph" in reach:
        return bool(reach)
    if "relationships" in reach and isinstance(write, (p.Create, p.Merge)) and write.relationships:
        return True
    items = write.items if isinstance(write, p.Update) else ()
    if isinstance(write, p.Merge):
        items = write.on_create + write.on_match
    skipped = [s.Variable(name) for name in relationships]
    changed = _changed(tuple(item for item in items if item.subject not in skipped))
    read = _expressions_read(rewrite(own_parts(write), _without_lookup), frozenset())
    return "nodes" in reach and meet(changed, read)


def _is_end(value: s.Expression) -> bool:
    """Whether a value is just the start or end node of a relationship, which no write changes."""
    match value:
        case s.FunctionCall("startnode" | "endnode", (s.Variable(),)):
            return True
    return False


def _without_lookup(part: object) -> s.Expression | None:
    """Reduce a call that only finds nodes, and reads nothing of them, to its arguments."""
    if isinstance(part, s.FunctionCall):
        function = find_function(part.name)
        if function is not None and function.reach == "nodes":
            return s.ListLiteral(part.arguments)
    return None


def read_by_function(call: s.FunctionCall, plain: frozenset[str] = frozenset()) -> Marks:
    """Return the read set of a function call. A user-defined function may read everything.

    ``plain``: variables that hold no entity.
    """
    name = call.name
    function = find_function(name)
    reads = function.reads if function else None
    if reads == "graph":
        return _EVERYTHING
    if name == "point" and isinstance(call.arguments[0], s.MapLiteral):
        return _NOTHING
    if reads and not all(_is_plain(argument, plain) for argument in call.arguments):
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


def meet(done: Marks, touched: Marks) -> bool:
    """Whether the write set ``done`` overlaps ``touched``, allowing for wildcards and deletions."""
    if _GONE in done or _GONE in touched:
        return bool(done and touched)
    wide = {(kind, None) for kind, _ in touched}
    return bool(done & (touched | wide)) or any((kind, None) in touched for kind, _ in done)


def done_by(write: p.Plan) -> Marks:
    """Return the write set of a step: the changes that other steps could observe.

    A created node gives a ``made`` mark for each label. That differs from the ``label`` mark for a
    changed label, because two writes that create nodes with the same label do not conflict.
    """
    if isinstance(write, p.Apply):
        return _NOTHING.union(*map(done_by, filter(is_write, steps(write.inner))))
    if isinstance(write, (p.Delete, p.WritingCall)):
        return frozenset((_GONE,))
    if isinstance(write, p.Update):
        return _changed(write.items)
    assert isinstance(write, (p.Create, p.Merge))
    marks: set[Mark] = {("linked", link.type or None) for link in write.relationships}
    for made in write.nodes:
        marks.update(("made", label) for label in (None if made.names else "", *made.labels))
    return _changed(write.on_create + write.on_match if type(write) is p.Merge else ()) | marks


def _changed(items: tuple[p.UpdateItem, ...]) -> Marks:
    marks: set[Mark] = set()
    for item in items:
        if item.action == "property":
            marks.add(("key", item.key))
        elif item.action == "merge" and isinstance(item.value, s.MapLiteral):
            marks.update(("key", key) for key, _ in item.value.items)
        elif item.action in ("add_labels", "remove_labels"):
            marks.update(("label", label) for label in item.labels)
            if item.names:
                marks.add(_ANY_LABEL)
        else:
            marks.add(ANY_KEY)
    return frozenset(marks)


def changed_by(write: p.Plan) -> Marks:
    """Return the write set of a step, without the creation of nodes and relationships.

    Creations are left out because no other write can overwrite them.
    """
    return frozenset(mark for mark in done_by(write) if mark[0] not in ("made", "linked"))


def read_by(node: p.Plan, plain: frozenset[str]) -> Marks:
    """Return the read set of a plan node, which includes the creations that it could observe.

    ``plain``: variables that hold no node or relationship, so reading them reads no graph.
    """
    marks = _seen_by(node, plain)
    # A step that reads a label or type would also find newly created entities that have it.
    found = {("made", name or None) for kind, name in marks if kind == "label"}
    found |= {("made", None) for kind, _ in marks if kind == "node"}
    found |= {("linked", name) for kind, name in marks if kind == "type"}
    return marks | found


def _seen_by(node: p.Plan, plain: frozenset[str]) -> Marks:
    marks = _NOTHING if isinstance(node, p.Apply) else _expressions_read(own_parts(node), plain)
    if isinstance(node, (p.Apply, p.Merge)):
        for inner in steps(node.inner if isinstance(node, p.Apply) else node.match):
            marks |= _seen_by(inner, plain)
        return marks
    return marks | (_named_by(node) if (reads := NODES[type(node)]) is None else reads)


def _named_by(step: p.Plan) -> set[Mark]:
    """Return the labels, types and keys that a scan, lookup or expansion reads."""
    if hasattr(step, "types"):
        return {("type", name) for name in step.types or (None,)}
    is_node = getattr(step, "entity", "node") == "node"
    if not hasattr(step, "label"):
        return {_ANY_NODE if is_node else _ANY_TYPE}
    keys = top_keys_of((step.key,) if hasattr(step, "key") else getattr(step, "keys", ()))
    return {("label" if is_node else "type", step.label), *(("key", key) for key in keys)}


def keys_read(node: p.Plan) -> tuple[str, ...] | None:
    """The property keys that a node's own expressions read; None if they may read any."""
    marks = _expressions_read(own_parts(node), frozenset())
    return None if ANY_KEY in marks else tuple(str(name) for kind, name in marks if kind == "key")


def _expressions_read(parts: tuple[object, ...], plain: frozenset[str]) -> Marks:
    marks: set[Mark] = set()
    stack = nodes_below(parts)
    while stack:
        part = stack.pop()
        if isinstance(part, (s.Property, s.Index)) and _is_plain(part, plain):
            continue
        if isinstance(part, s.Property):
            marks.add(("key", part.key))
        elif isinstance(part, (s.Index, s.MapProjection)):
            marks.add(ANY_KEY)
        elif isinstance(part, s.HasLabels):
            marks.update(("label", label) for label in part.labels)
        elif isinstance(part, s.FunctionCall):
            marks |= read_by_function(part, plain)
        elif isinstance(part, s.Expression) and not isinstance(part, _READS_NOTHING):
            return _EVERYTHING
        stack += nodes_below(part)
    return frozenset(marks)


def _is_plain(part: s.Expression, plain: frozenset[str]) -> bool:
    """Whether an expression is one of the ``plain`` variables, or a part of one like ``x.a[0]``."""
    subject: s.Expression = part
    while isinstance(subject, (s.Property, s.Index)):
        if isinstance(subject, s.Index) and not isinstance(subject.index, s.Literal):
            return False
        subject = subject.subject
    return isinstance(subject, s.Variable) and subject.name in plain
