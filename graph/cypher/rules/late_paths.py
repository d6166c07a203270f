"""Builds paths after the filters, and computes their lengths without building them.

``MATCH p = (a:User)-[r*]->(b) WHERE NOT (b)-->() RETURN length(p) AS n``::

    Projection length(p) AS n                  Projection size(r) AS n
    SemiApply NOT EXISTS { ... }               BuildPath p = (a)-[r]-(b)
      Expand(All) (b)-[anon]->(anon)           SemiApply NOT EXISTS { ... }
    BuildPath p = (a)-[r]-(b)                    Expand(All) (b)-[anon]->(anon)
    VarLengthExpand(All) (a)-[r*1..]->(b)      VarLengthExpand(All) (a)-[r*1..]->(b)
    NodeByLabelScan a:User                     NodeByLabelScan a:User

``column_lifetimes.py`` then drops this ``BuildPath``. An expansion does not materialize its lists
of relationships (``values/nested/``), so ``size(r)`` takes constant time. For a fixed-length path,
``nodes(p)`` and ``relationships(p)`` become lists of the pattern's variables.

Without this rule, the first statement above builds a path to each node of a chain, so its time
grows with the square of the length.
"""

from dataclasses import replace
from functools import partial, reduce

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by, read_for
from rayft.graph.cypher.algebra.effects import has_state
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.plan.walk import chain_of, own_parts
from rayft.graph.cypher.syntax import (
    Binary,
    Expression,
    Index,
    ListLiteral,
    Literal,
    Reduce,
    Variable,
)
from rayft.graph.cypher.syntax.trees import substitute
from rayft.graph.cypher.syntax.variables import descendants, free_variables, rewrite

# The maximum number of path parts over which a ``reduce`` is split. Each part nests it deeper.
_PARTS_MAX = 8  # tuning only; tests vary it from 1 to 4
_Step = p.Filter | p.Extend | p.Project | p.Aggregation | p.SemiApply


def late_paths(plan: p.Plan) -> p.Plan:
    """Rewrite the step above a ``BuildPath`` to avoid the path, and move it below if possible."""
    if not isinstance(plan, _Step):
        return plan
    step = _with_sort_keys(plan) if isinstance(plan, p.Extend) else plan
    path = step.input
    if not isinstance(path, p.BuildPath) or path.acyclic or (lists := _lists_among(path)) is None:
        return plan
    step = _with_lengths(step, path, lists)
    if isinstance(step, p.Project):
        return _lengths_first(step, path, lists)
    if isinstance(step, p.Aggregation) or path.variable in read_for(step, ()):
        return step
    if bound_by(step) & {path.variable, *path.nodes, *path.relationships}:
        return step
    # The step no longer reads the path, so swap the two.
    return replace(path, input=replace(step, input=path.input), rows=step.rows)


def _with_sort_keys(keys: p.Extend) -> p.Extend | p.Project:
    """Merge an ``Extend`` into the projection below, if it reads only passed-through columns."""
    below = keys.input
    if not isinstance(below, p.Project) or has_state((keys.items, below.items)):
        return keys
    handed_on = {name for name, value in below.items if value == Variable(name)}
    if free_variables(keys.items) <= handed_on and not dict(keys.items).keys() & dict(below.items):
        return replace(below, items=(*below.items, *keys.items))
    return keys


def _lengths_first(step: p.Project, path: p.BuildPath, lists: set[str]) -> p.Plan:
    """For a projection of a path and its length, compute the length before building the path.

    So ``top.py`` can sort by the length first.
    """
    # The items that read only lists of relationships, each with a hidden column and its value.
    length_items = {
        name: (f"{p.HIDDEN}length of {name}", value)
        for name, value in step.items
        if set() < free_variables(value) <= lists and not isinstance(value, Variable)
    }
    if not length_items or path.variable not in read_for(step, ()) or has_state(step.items):
        return step
    items = tuple(
        (name, Variable(length_items[name][0]) if name in length_items else e)
        for name, e in step.items
    )
    lengths = p.Extend(path.input, tuple(length_items.values()), rows=path.rows)
    return replace(step, input=replace(path, input=lengths), items=items)


def _lists_among(path: p.BuildPath) -> set[str] | None:
    """Return the path's relationship columns that hold lists, or None if that is not known."""
    unresolved = set(path.relationships)
    lists = set()
    for step in reversed(chain_of(path.input)):
        bound_here = unresolved & bound_by(step)
        if isinstance(step, (p.VariableExpand, p.Repeat)):
            lists |= bound_here
        elif bound_here and not isinstance(step, (p.Expand, p.RelationshipScan)):
            break
        unresolved -= bound_here
    return None if unresolved or not path.relationships else lists


def _with_lengths(step: _Step, path: p.BuildPath, lists: set[str]) -> _Step:
    """Rewrite reads of a path's length, ends and elements to use the underlying columns.

    ``lists`` are the path's columns that hold a list of relationships, and not a single one.
    """
    path_variable = Variable(path.variable)
    nodes = call("nodes", path_variable)
    relationships = call("relationships", path_variable)
    sizes = [call("size", Variable(name)) for name in path.relationships if name in lists]
    sizes += [Literal(1)] * (len(path.relationships) - len(sizes))
    length = reduce(partial(Binary, "+"), sizes)
    replacements = dict.fromkeys(
        (call("length", path_variable), call("size", relationships)), length
    )
    replacements[call("size", nodes)] = Binary("+", length, Literal(1))
    for end, at in (("head", 0), ("last", -1)):
        replacements[call(end, nodes)] = replacements[Index(nodes, Literal(at))] = Variable(
            path.nodes[at]
        )
    if not lists:
        replacements[nodes] = ListLiteral(tuple(map(Variable, path.nodes)))
        replacements[relationships] = ListLiteral(tuple(map(Variable, path.relationships)))

    elif len(path.relationships) > 1:
        folds = [
            e
            for e in descendants(own_parts(step))
            if type(e) is Reduce and e.source == relationships
        ]
        replacements |= {fold: _by_parts(fold, path, lists) for fold in folds}

    def visit(node: object) -> Expression | p.Plan | None:
        if isinstance(node, Expression):
            return substitute(node, replacements)
        return node if isinstance(node, p.Plan) and node is not step else None

    return rewrite(step, visit)


def _by_parts(fold: Reduce, path: p.BuildPath, lists: set[str]) -> Expression:
    """Split a ``reduce`` over a path's relationships into nested ones, one per part of the path.

    For ``p = ()-[a*]->()-[b*]->()``, the ``reduce`` over ``a`` becomes the initial value of the one
    over ``b``. The body must read the accumulator once, or the expression would double in size with
    each single relationship.
    """
    accumulator = Variable(fold.accumulator)
    value = fold.initial
    is_plain = isinstance(fold.body, Binary) and accumulator in (fold.body.left, fold.body.right)
    if (
        not is_plain
        or descendants(fold.body).count(accumulator) > 1
        or len(path.relationships) > _PARTS_MAX
    ):
        return fold
    for name in path.relationships:
        if name in lists:
            value = replace(fold, initial=value, source=Variable(name))
        else:
            value = substitute(
                fold.body, {accumulator: value, Variable(fold.variable): Variable(name)}
            )
    return value
