"""Computes which columns each plan step binds and reads, and which its input must supply.

For each kind of step, ``_COLUMNS`` gives the columns that it binds, and those that it reads outside
of its expressions. The functions here derive everything else from that table.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import cast, get_args

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.plan.walk import chain_of, inner_plans, own_parts
from rayft.graph.cypher.syntax import Expression, MapLiteral, MapProjection, Property, Variable
from rayft.graph.cypher.syntax.dataclass_fields import with_fields
from rayft.graph.cypher.syntax.variables import Names, free_variables

# The steps that find nodes or relationships by a scan or lookup, rather than by an expansion.
IndexScan = p.IndexArea | p.IndexIn | p.IndexRange | p.IndexSearch | p.IndexSeek
_NodeScan = p.AllNodesScan | p.DynamicLabelScan | p.NodeLabelScan
Scan = IndexScan | _NodeScan | p.AccessUnion | p.DynamicTypeScan | p.IdSeek | p.RelationshipScan
SCANS: tuple[type, ...] = get_args(Scan)
# The steps that run their ``inner`` plan for each input row.
DEPENDENT = (
    p.Apply,
    p.KeepOrder,
    p.Memoize,
    p.Optional,
    p.Repeat,
    p.RollUp,
    p.SelectPaths,
    p.SemiApply,
)
# The steps that drop all input columns, and output only the columns that they bind.
PROJECTIONS = (p.Aggregation, p.Distinct, p.Project, p.Union)

_Use = tuple[Iterable[str | None], Iterable[str | None]]  # the columns a step binds, and reads
_Between = p.BoundRelationship | p.Expand | p.Repeat | p.ShortestPath | p.VariableExpand


def _between(step: _Between, known: tuple[bool, bool], *bound: str | None) -> _Use:
    """Return the columns that an expansion binds and reads. ``known`` flags its bound ends.

    ``known`` is the pair (source is bound, target is bound). A bound end is read, and an unbound
    one is bound by the step, as are the further columns ``bound``.
    """
    new = [*bound]
    read: list[str | None]
    read = [step.variable] if isinstance(step, p.BoundRelationship) else [*step.distinct_from]
    (read if known[0] else new).append(step.source)
    (read if known[1] else new).append(step.target)
    return new, read


def _created(step: p.Create | p.Merge) -> _Use:
    """Return the columns that a CREATE or MERGE binds, and the end nodes that it reads."""
    made = [node.variable for node in step.nodes] + [link.variable for link in step.relationships]
    ends = [end for link in step.relationships for end in (link.source, link.target)]
    path = step.path if isinstance(step, p.Merge) else None
    # The first item of ``path`` is its variable.
    return [*made, *(path or ())[:1]], ends


def _counted(step: p.CountMatches) -> _Use:
    """Return the columns that a ``CountMatches`` binds, and the input node that it reads."""
    anchor = step.pattern.nodes[: int(step.anchored)]
    new_nodes = [name for name in step.outputs if name not in anchor]
    return (*new_nodes, step.weight, *[measure.name for measure in step.measures]), anchor


def _entry[Node: p.Plan](
    kind: type[Node], use: Callable[[Node], _Use]
) -> tuple[type, Callable[[p.Plan], _Use]]:
    """Create an entry of ``_COLUMNS``. The signature lets mypy check ``use`` against ``kind``."""
    return kind, cast(Callable[[p.Plan], _Use], use)


_ENTRIES = (
    *[_entry(kind, lambda s: ((s.variable,), ())) for kind in get_args(Scan)],
    _entry(p.Aggregation, lambda s: ((*dict(s.keys), *[item.name for item in s.aggregates]), ())),
    _entry(p.Apply, lambda s: (dict(s.names), s.imports)),
    _entry(p.AsEntity, lambda s: ((s.variable,), (s.variable,))),
    _entry(p.BestPaths, lambda s: (bound_by(s.listing), ())),
    _entry(p.BoundRelationship, lambda s: _between(s, (s.source_bound, s.target_bound))),
    _entry(p.BuildPath, lambda s: ((s.variable,), s.nodes + s.relationships)),
    _entry(p.Cartesian, lambda s: (columns_of(s.right), ())),
    _entry(p.CommonEnds, lambda s: ((s.target,), s.sources)),
    _entry(p.CountMatches, _counted),
    _entry(p.CountStore, lambda s: ((s.name,), ())),
    _entry(p.Create, _created),
    _entry(p.Degree, lambda s: ((s.name,), (s.source,))),
    _entry(p.Distinct, lambda s: (s.names, s.names)),
    _entry(p.Expand, lambda s: _between(s, (True, s.into), s.relationship)),
    _entry(p.ExpandEnds, lambda s: ((s.target,), (s.source,))),
    _entry(p.Extend, lambda s: (dict(s.items), ())),
    _entry(p.HashJoin, lambda s: (columns_of(s.right), ())),
    _entry(p.InPart, lambda s: ((), (s.variable,))),
    _entry(p.KeepOrder, lambda s: (columns_of(s.inner), ())),
    _entry(p.Memoize, lambda s: (s.names, s.keys)),
    _entry(p.Merge, _created),
    _entry(p.OnCycle, lambda s: ((), (s.source, s.target))),
    _entry(p.Optional, lambda s: (dict(s.nulls), ())),
    _entry(p.PathSummary, lambda s: ((*bound_by(s.listing), *s.added), s.kept)),
    _entry(p.ProcedureCall, lambda s: ([v for _, v in s.yields], ())),
    _entry(p.Project, lambda s: (dict(s.items), ())),
    _entry(p.Recall, lambda s: (s.names, ())),
    _entry(p.RelationshipScan, lambda s: ((s.variable, s.source, s.target), ())),
    _entry(p.Repeat, lambda s: _between(s, (True, s.into), s.relationships, *s.lists)),
    _entry(p.RollUp, lambda s: ((s.name,), ())),
    _entry(p.SelectPaths, lambda s: (s.names, s.ends)),
    _entry(p.ShortestPath, lambda s: _between(s, s.bound, s.relationship, s.path, s.total)),
    _entry(p.Sort, lambda s: ((), dict(s.items))),
    _entry(p.StepNodes, lambda s: ((s.begins, s.ends), (s.path,))),
    _entry(p.Top, lambda s: ((), dict(s.items))),
    _entry(p.Union, lambda s: (s.names, ())),
    _entry(p.Unwind, lambda s: ((s.variable,), ())),
    _entry(p.VariableExpand, lambda s: _between(s, (True, s.into), s.relationship, s.length)),
    _entry(p.WritingCall, lambda s: ([v for _, v in s.yields], ())),
)
_COLUMNS = dict(_ENTRIES)
# For each kind of step, the fields that name output columns which it can omit if they are unused.
_ON_DEMAND: dict[type, tuple[str, ...]] = {
    p.Apply: ("names",),
    p.Expand: ("relationship", "target"),
    p.Optional: ("nulls",),
    p.Repeat: ("lists", "relationships"),
    p.SelectPaths: ("names",),
    p.ShortestPath: ("relationship", "path", "total"),
    p.StepNodes: ("begins", "ends"),
    p.VariableExpand: ("relationship",),
}


def _use(step: p.Plan) -> _Use:
    """Return the columns that a step binds, and those that it reads outside of expressions."""
    return _COLUMNS[type(step)](step) if type(step) in _COLUMNS else ((), ())


def _names(names: Iterable[str | None]) -> Names:
    """Return the names as a set, without the None that stands for an omitted column."""
    found = frozenset(names)
    return cast(Names, found - {None} if None in found else found)


def bound_by(step: p.Plan) -> Names:
    """The columns that a step adds or replaces."""
    use = _COLUMNS.get(type(step))
    return frozenset() if use is None else _names(use(step)[0])


def assigned_by(step: p.Plan) -> Names:
    """The columns to which a step gives new values, without those that it passes through."""
    if isinstance(step, (p.Aggregation, p.Project)):
        items = step.items if isinstance(step, p.Project) else step.keys
        return bound_by(step) - {name for name, value in items if value == Variable(name)}
    return frozenset() if isinstance(step, (p.AsEntity, p.Distinct)) else bound_by(step)


def columns_of(plan: p.Plan) -> Names:
    """A plan's output columns, except those that it only passes on from its outer rows."""
    columns: Names = frozenset()
    for step in chain_of(plan):
        if isinstance(step, p.Prune):
            columns = columns.intersection(step.names)
        elif isinstance(step, p.Stages):
            columns = columns.union(*map(columns_of, step.parts))
        else:
            columns = bound_by(step) if isinstance(step, PROJECTIONS) else columns | bound_by(step)
    return columns


def narrowed[Node: p.Plan](step: Node, needed: Names) -> Node | None:
    """Remove a step's unneeded optional outputs. Return None if the step becomes useless."""
    if type(step) not in _ON_DEMAND and type(step) is not p.BuildPath:
        return step
    is_path = isinstance(step, p.StepNodes) or (isinstance(step, p.BuildPath) and not step.acyclic)
    if is_path and needed.isdisjoint(bound_by(step)):
        return None
    changes: dict[str, object] = {}
    # The target of an expansion between two bound nodes is an input, so it cannot be omitted.
    is_into = isinstance(step, p.Expand) and step.into
    for name in _ON_DEMAND.get(type(step), ()):
        value = getattr(step, name)
        if isinstance(value, tuple):
            # An entry is a column name, or a pair of a name and a kind.
            kept = [v for v in value if (v if isinstance(v, str) else v[0]) in needed]
            changes |= {name: tuple(kept)} if len(kept) < len(value) else {}
        elif value is not None and value not in needed and not (name == "target" and is_into):
            changes[name] = None
    return with_fields(step, changes)


def wanted_inside(step: p.Plan, needed: Names) -> Names:
    """The columns that a step's inner plans must output so that the step can output ``needed``."""
    match step:
        case p.RollUp():
            return _names((step.value,))
        case p.Repeat():
            return frozenset((step.end, *step.steps, *step.lists))
        case p.SelectPaths():
            return bound_by(step) | {step.path}
        case p.Cartesian() | p.KeepOrder():
            return needed
        case p.HashJoin():
            return needed | free_variables(step.right_keys)
        case p.CountMatches():
            return bound_by(step).union(step.kept)
        case p.PathSummary():
            return needed & bound_by(step.listing)
        case p.Merge():
            return needed | bound_by(step) | free_variables((step.on_create, step.on_match))
    return bound_by(step)


def read_for(step: p.Plan, asked: Iterable[str]) -> Names:
    """The input columns that a step needs to produce the output columns ``asked``.

    With no ``asked`` columns, the result has what the step itself reads. ``p.STEP_COLUMNS`` are
    never included, because a path search supplies them for each hop.
    """
    needed = frozenset(asked)
    # The most common kinds of step come first.
    if isinstance(step, p.Prune):
        return needed.intersection(step.names)
    if isinstance(step, p.Filter):
        return needed | free_variables(step.predicate).difference(p.STEP_COLUMNS)
    if isinstance(step, p.Project):
        return free_variables(step.items).difference(p.STEP_COLUMNS)
    if isinstance(step, p.Expand) and step.names is None:
        added, read_directly = _use(step)
        return needed.difference(added) | _names(read_directly)
    if (narrow := narrowed(step, needed)) is None:
        return needed
    step = narrow
    bound, read = map(_names, _use(step))
    # The inner plans of these joins read no input column but those that the step names.
    if isinstance(step, (p.Apply, p.Cartesian)):
        return (needed - bound) | read
    if isinstance(step, p.Memoize):
        return (needed - bound) | read | free_variables(step.equal and step.equal[0])
    if isinstance(step, p.HashJoin):
        return (needed - bound) | free_variables(step.left_keys)
    if isinstance(step, (p.CountMatches, p.KeepOrder)):
        return argument_names(step.inner, wanted_inside(step, needed))
    # Any other step also needs what its inner plans and its expressions read.
    for inner in inner_plans(step):
        read |= argument_names(inner, wanted_inside(step, needed)).difference(_supplied_by(step))
    if any(parts := own_parts(step)):
        read |= free_variables(parts).difference(p.STEP_COLUMNS)
    # A column that the step binds and then reads itself does not come from its input.
    if isinstance(step, (p.Create, p.Merge)):
        read = (read - bound).union(step.bound if isinstance(step, p.Merge) else ())
    if isinstance(step, p.PathMethod):
        read -= bound
    return read if isinstance(step, PROJECTIONS) else (needed - bound) | read


def _supplied_by(step: p.Plan) -> tuple[str | None, ...]:
    """The columns that a step itself adds to the input of its inner plans."""
    if isinstance(step, p.Repeat):
        return step.row, step.begin
    return (
        (step.row,) if isinstance(step, (*DEPENDENT, p.AccessUnion, p.Merge, p.PathMethod)) else ()
    )


def argument_names(plan: p.Plan, names: Iterable[str]) -> Names:
    """The columns that a plan must get from its outer rows in order to output ``names``."""
    needed = frozenset(names)
    recalled = set[str]()
    pending = chain_of(plan)
    while pending:
        step = pending.pop()
        if isinstance(step, p.Stages):
            pending = [each for part in step.parts for each in chain_of(part)]
        elif not isinstance(step, p.Argument):
            recalled.update(step.names if isinstance(step, p.Recall) else ())
            needed = read_for(step, needed)
    return needed | recalled


def subject_of(value: Expression | None) -> str | None:
    """Return the variable ``n`` of an expression such as ``n.a`` or ``n.a.b``, or else None."""
    if not isinstance(value, Property):
        return None
    return value.subject.name if isinstance(value.subject, Variable) else subject_of(value.subject)


def value_below(plan: p.Plan, value: Expression | None) -> Expression | None:
    """Rewrite a variable or property in a step's output as an expression on the step's input.

    Return None if no such expression is known.
    """
    name = value.name if isinstance(value, Variable) else subject_of(value)
    if name is None:
        return None
    if not isinstance(plan, (p.Project, p.Extend, p.Aggregation)):
        return None if name in assigned_by(plan) else value
    if isinstance(value, Property):
        return member_of(value_below(plan, value.subject), value.key)
    items = dict(plan.keys if isinstance(plan, p.Aggregation) else plan.items)
    return items.get(name, Variable(name) if isinstance(plan, p.Extend) else None)


def member_of(whole: Expression | None, key: str) -> Expression | None:
    """Simplify ``whole.key`` so that no map is built: ``n {.at}.at`` becomes ``n.at``.

    This serves ``RETURN n {.at} AS n ORDER BY n.at``. Return None if it is not possible.
    """
    if whole is not None and (isinstance(whole, Variable) or subject_of(whole)):
        return Property(whole, key)
    if not isinstance(whole, (MapLiteral, MapProjection)) or key == "*":
        return None
    # The map's items for ``key``. In a map projection, ``.key`` and ``.*`` have the value None.
    values = [item for name, item in whole.items if name == key or (name, item) == ("*", None)]
    if not isinstance(whole, MapProjection):
        return values[0] if len(values) == 1 else None
    if values and not any(values):
        return member_of(whole.subject, key)
    # A map projection of null is null. So the item must be a property of the same subject, which is
    # null in that case, too.
    is_own_property = (
        len(values) == 1 and isinstance(values[0], Property) and values[0].subject == whole.subject
    )
    return values[0] if is_own_property else None


def extended(plan: p.Plan, items: Mapping[str, Expression]) -> p.Plan:
    """Add an ``Extend`` step that computes ``items``, unless there are none."""
    return p.Extend(plan, tuple(items.items()), rows=plan.rows) if items else plan
