"""Walking and rewriting syntax trees of expressions.

``children`` and ``rebuild`` know the shape of every node from its dataclass fields (an expression,
a tuple of them, a pattern that holds some), so a new production needs no change here. Lambda
variables (comprehensions, quantifiers, reduce) are bound within their bodies: ``variables_in`` and
``substitute`` respect that.
"""

import dataclasses
from collections.abc import Callable, Iterator, Mapping

from rayft.graph.cypher import syntax
from rayft.graph.cypher.syntax import Clause, Create, Expression, Merge
from rayft.graph.cypher.syntax.dataclass_fields import TREE_FIELDS, with_fields

# GQL's names for aggregates that have another name in Cypher.
GQL_NAMES = {
    "collect_list": "collect",
    "percentile_cont": "percentilecont",
    "percentile_disc": "percentiledisc",
    "stdev_pop": "stdevp",
    "stdev_samp": "stdev",
}
# Maps each function that behaves differently in Memgraph to the internal name of that variant.
MEMGRAPH_NAMES = {
    name: f"@memgraph_{name}"
    for name in (
        "duration",
        "round",
        "timestamp",
        "toboolean",
        "tobooleanlist",
        "tobooleanornull",
        "valuetype",
    )
}
_AGGREGATES = frozenset(
    {
        "avg",
        "collect",
        "count",
        "max",
        "min",
        "percentilecont",
        "percentiledisc",
        "stdev",
        "stdevp",
        "sum",
        "gds.graph.project",
        # Those of APOC (``apoc/aggregation.py``).
        "apoc.agg.first",
        "apoc.agg.graph",
        "apoc.agg.last",
        "apoc.agg.maxitems",
        "apoc.agg.median",
        "apoc.agg.minitems",
        "apoc.agg.nth",
        "apoc.agg.percentiles",
        "apoc.agg.product",
        "apoc.agg.slice",
        "apoc.agg.statistics",
    }
)
AGGREGATES = _AGGREGATES | frozenset(GQL_NAMES)

# The name of the accumulator in the ``reduce`` to which ``allReduce`` is rewritten.
REDUCED_PAIR = " pair"

UPDATING = (Create, Merge, syntax.Set, syntax.Remove, syntax.Delete, syntax.Foreach)

# The pattern and subquery expressions, each of which is computed by a subplan.
PATTERNS = (
    syntax.PatternPredicate,
    syntax.PatternCount,
    syntax.PatternComprehension,
    syntax.ExistsSubquery,
    syntax.CountSubquery,
    syntax.CollectSubquery,
)

_PATTERNS = (
    syntax.PathPattern,
    syntax.NodePattern,
    syntax.RelationshipPattern,
    syntax.LabelTerm,
    syntax.PathSearch,
    syntax.PathSelector,
    syntax.QuantifiedPath,
)


def _fields(cls: type) -> tuple[str, ...]:
    """Fields that may hold expressions."""
    return TREE_FIELDS[cls] or ()


def _add_expressions(value: object, found: list[Expression]) -> None:
    """Append the outermost expressions in the value of a field to ``found``."""
    if isinstance(value, Expression):
        found.append(value)
    elif isinstance(value, tuple):
        for item in value:
            _add_expressions(item, found)
    elif isinstance(value, _PATTERNS):
        for name in _fields(type(value)):
            _add_expressions(getattr(value, name), found)


def all_nodes(trees: object) -> Iterator[object]:
    """All nodes of a syntax tree, or of a tuple of them, parents first. Clauses are nodes, too."""
    stack: list[object] = [trees]
    while stack:
        node = stack.pop()
        if isinstance(node, tuple | list | frozenset):
            stack.extend(node)
        elif dataclasses.is_dataclass(node):
            yield node
            stack.extend(getattr(node, one.name) for one in dataclasses.fields(node))


def children(expression: Expression) -> list[Expression]:
    """The direct sub-expressions, left to right; those inside patterns included."""
    found: list[Expression] = []
    for name in TREE_FIELDS[type(expression)] or ():
        _add_expressions(getattr(expression, name), found)
    return found


def declared_anew(clause: Clause) -> set[str]:
    """Return the variables that a CREATE or MERGE must be declaring, rather than referring to.

    These are the variables of paths, of relationships, and of nodes that stand alone or have labels
    or properties. Inside FOREACH, they shadow outer variables of the same name.
    """
    patterns = clause.patterns if isinstance(clause, Create) else ()
    if isinstance(clause, Merge):
        patterns = (clause.pattern,)
    found: set[str | None] = set()
    for path in patterns:
        found.add(path.variable)
        found.update(step.variable for step in path.singles)
        found.update(
            node.variable
            for node in path.nodes
            if not path.relationships or node.labels or node.test or node.properties
        )
    return {name for name in found if name is not None}


def returns_rows(query: syntax.Query) -> bool:
    """Whether the query ends in RETURN. A subquery without it leaves the outer rows unchanged."""
    return isinstance(query.parts[0].clauses[-1], syntax.Return)


def concludes(clause: Clause) -> bool:
    """Whether this clause is a valid last clause of any query, including a subquery."""
    if isinstance(clause, syntax.CallSubquery):
        return not returns_rows(clause.query)
    if isinstance(clause, syntax.CallProcedure):
        return not clause.yields
    return isinstance(clause, (syntax.Return, syntax.Finish, *UPDATING))


def walk(expression: Expression) -> Iterator[Expression]:
    """The expression and everything below it, parents first."""
    stack = [expression]
    while stack:
        node = stack.pop()
        yield node
        stack.extend(reversed(children(node)))


def rebuild[Node](node: Node, change: Callable[[Expression], Expression]) -> Node:
    """Apply ``change`` to each child of an expression or pattern. Return it if none changes."""
    changed: dict[str, object] = {}
    for name in _fields(type(node)):
        old = getattr(node, name)
        new = _rebuilt(old, change)
        if new is not old:
            changed[name] = new
    return with_fields(node, changed)


def _rebuilt(value: object, change: Callable[[Expression], Expression]) -> object:
    if isinstance(value, Expression):
        return change(value)
    if isinstance(value, tuple):
        items = tuple(_rebuilt(item, change) for item in value)
        same = all(new is old for new, old in zip(items, value, strict=True))
        return value if same else items
    return rebuild(value, change) if isinstance(value, _PATTERNS) else value


def is_aggregate(expression: Expression) -> bool:
    """Whether the expression itself, ignoring its operands, calls an aggregate function."""
    if isinstance(expression, syntax.CountStar):
        return True
    return isinstance(expression, syntax.FunctionCall) and expression.name in AGGREGATES


def only_adds(shape: syntax.Projection) -> bool:
    """Whether a projection hands on all variables with ``*``, and merges no rows."""
    if not shape.star or shape.distinct or shape.keys is not None:
        return False
    return not any(aggregates(item.expression) for item in shape.items)


def aggregates(expression: Expression) -> bool:
    """Whether an expression contains an aggregate function."""
    pending = [expression]
    for node in pending:
        if type(node) is syntax.Property:
            pending.append(node.subject)
        elif is_aggregate(node):
            return True
        elif type(node) is not syntax.Variable:
            pending.extend(children(node))
    return False


def bound_variables(expression: Expression) -> tuple[str, ...]:
    """The local variables that the expression itself declares, like ``x`` in ``[x IN list]``."""
    if isinstance(expression, (syntax.ListComprehension, syntax.Quantifier)):
        return (expression.variable,)
    if isinstance(expression, syntax.Reduce):
        return (expression.accumulator, expression.variable)
    if isinstance(expression, syntax.Lambda):
        return expression.variables
    return ()


def _outside(expression: Expression) -> tuple[Expression, ...]:
    """The operands of a comprehension, quantifier or ``reduce`` that cannot see its variables."""
    if isinstance(expression, (syntax.ListComprehension, syntax.Quantifier)):
        return (expression.source,)
    if isinstance(expression, syntax.Reduce):
        return (expression.initial, expression.source)
    return ()


def variables_in(expression: Expression) -> frozenset[str]:
    """The free variables of an expression.

    Variables named in patterns (pattern predicates, EXISTS, COUNT, pattern comprehensions) are
    included whether the pattern uses an outer one or introduces its own: the planner knows which
    are bound.
    """
    if isinstance(expression, syntax.Variable):
        return frozenset((expression.name,))
    found: set[str] = set(_pattern_variables(expression))
    bound = bound_variables(expression)
    if not bound:
        for child in children(expression):
            found |= variables_in(child)
        return frozenset(found)
    outside = _outside(expression)
    for child in children(expression):
        inner = variables_in(child)
        reached = not any(child is node for node in outside)
        found |= inner - set(bound) if reached else inner
    return frozenset(found)


def patterns_of(expression: Expression) -> tuple[syntax.PathPattern, ...]:
    """The path patterns of a pattern expression; none for any other expression."""
    if isinstance(expression, (syntax.PatternPredicate, syntax.PatternCount)):
        return expression.patterns
    return (expression.pattern,) if isinstance(expression, syntax.PatternComprehension) else ()


def _pattern_variables(expression: Expression) -> Iterator[str]:
    pending = list(patterns_of(expression))
    while pending:
        pattern = pending.pop()
        names = [pattern.variable]
        names += [node.variable for node in pattern.nodes]
        for step in pattern.relationships:
            if isinstance(step, syntax.QuantifiedPath):
                pending.append(step.path)
            else:
                names.append(step.variable)
        yield from (name for name in names if name is not None)


def substitute(expression: Expression, mapping: Mapping[Expression, Expression]) -> Expression:
    """Replace every sub-expression equal to a key of ``mapping`` by its value, outermost first.

    A key is not replaced inside a lambda that shadows one of the key's variables.
    """
    if not mapping:
        return expression
    replacement = mapping.get(expression)
    if replacement is not None:
        return replacement
    bound = bound_variables(expression)
    if not bound:
        return rebuild(expression, lambda child: substitute(child, mapping))
    outside = _outside(expression)
    visible = {k: v for k, v in mapping.items() if not variables_in(k) & set(bound)}

    def change(child: Expression) -> Expression:
        if any(child is node for node in outside):
            return substitute(child, mapping)
        return substitute(child, visible)

    return rebuild(expression, change)


def conjuncts(predicate: Expression | None) -> list[Expression]:
    """The operands of a tree of ANDs, left to right."""
    return [] if predicate is None else junction_operands(predicate, "AND")


def junction_operands(expression: Expression, operator: str) -> list[Expression]:
    """The operands of a chain of one operator, left to right, without recursion."""
    found: list[Expression] = []
    stack = [expression]
    while stack:
        node = stack.pop()
        if isinstance(node, syntax.Binary) and node.operator == operator:
            stack.extend((node.right, node.left))
        else:
            found.append(node)
    return found


def names_of_path(path: syntax.PathPattern) -> frozenset[str]:
    """The variables of a path itself and of its relationships."""
    names = (path.variable, *(step.variable for step in path.singles))
    return frozenset(name for name in names if name is not None)


def judges_each(path: syntax.PathPattern, predicate: Expression) -> str:
    """Recognize an ``all`` or ``none`` predicate that tests each element of a path independently.

    Return "relationships" or "nodes" for the elements that it tests, or "" for any other predicate.
    """
    if not isinstance(predicate, syntax.Quantifier) or predicate.quantifier not in ("all", "none"):
        return ""
    test = predicate.predicate
    if variables_in(test) & names_of_path(path) or any(isinstance(p, PATTERNS) for p in walk(test)):
        return ""
    if predicate.source in [syntax.Variable(s.variable) for s in path.singles if s.variable]:
        return "relationships"
    asked = (syntax.Variable(path.variable or ""),)
    kinds = ("relationships", "nodes")
    return next((k for k in kinds if predicate.source == syntax.FunctionCall(k, asked)), "")
