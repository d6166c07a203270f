"""Translates bound clauses into logical operators, without any rewrite.

A projection becomes several operators, in the order of openCypher 9, section "WITH": project or
aggregate, DISTINCT, ORDER BY, SKIP and LIMIT, then WHERE.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import pattern_types
from rayft.graph.cypher.planner.logical.operators import (
    Deduplication,
    DependentJoin,
    Grouping,
    Items,
    LogicalOperator,
    Mutation,
    Ordering,
    Pagination,
    Pipeline,
    ProcedureJoin,
    Projecting,
    Selection,
    Unnest,
    join_with,
    passing,
)
from rayft.graph.cypher.syntax.trees import PATTERNS, UPDATING, aggregates, conjuncts, is_aggregate
from rayft.graph.cypher.syntax.variables import free_variables, rewrite

_Fresh = Callable[[str], str]  # returns a fresh hidden variable name


def pipeline_of(
    clauses: Sequence[s.Clause], given: Iterable[str], imported: Collection[str], fresh: _Fresh
) -> Pipeline:
    """The logical plan of clauses whose input has the variables ``given``.

    ``imported`` are the given variables that a subquery imports from its outer query.
    """
    operators: list[LogicalOperator] = []
    bound = set(given)
    columns = None
    for clause in clauses:
        match clause:
            case s.Match(patterns, where, optional):
                new = frozenset(pattern_types(patterns)) - bound
                operators.append(join_with(patterns, (*conjuncts(where),), new, optional=optional))
                bound |= new
            case s.With(shape, where):
                operators += _projection(shape, where, imported, fresh)
            case s.Return(shape):
                operators += _projection(shape, None, imported, fresh)
                columns = tuple([item.name for item in shape.items])
            case s.Unwind(s.PatternComprehension(pattern) as source, variable):
                new = frozenset(pattern_types((pattern,))) - bound
                operators.append(Unnest(source, variable, new))
            case s.Unwind(source, variable):
                operators.append(Unnest(source, variable))
            case s.CallSubquery():
                operators.append(_dependent_join(clause, fresh))
            case s.CallProcedure():
                operators.append(ProcedureJoin(clause))
            case _ if isinstance(clause, UPDATING):
                operators.append(Mutation(clause))
        if clause is not clauses[-1]:
            bound.update(_declared_by(clause))
    return Pipeline(tuple(operators), columns)


def _declared_by(clause: s.Clause) -> Iterable[str]:
    """The variables that a clause other than MATCH binds."""
    match clause:
        case s.Create(patterns):
            return pattern_types(patterns)
        case s.Merge(pattern):
            return pattern_types((pattern,))
        case s.With(shape) | s.Return(shape):
            return [item.name for item in shape.items]
        case s.Unwind(_, variable):
            return (variable,)
        case s.CallProcedure():
            return [variable for _, variable in clause.yields or ()]
        case s.CallSubquery(query):
            return _declared_by(query.parts[0].clauses[-1])
    return ()


def _dependent_join(call: s.CallSubquery, fresh: _Fresh) -> DependentJoin:
    imports = tuple(variable.name for variable in call.imports or ())
    branches = [pipeline_of(part.clauses, imports, imports, fresh) for part in call.query.parts]
    is_distinct = not all(call.query.union_all)
    return DependentJoin(tuple(branches), imports, is_distinct, call.optional, call.transactions)


def _projection(
    shape: s.Projection, where: s.Expression | None, imported: Collection[str], fresh: _Fresh
) -> Iterator[LogicalOperator]:
    """Yield the operators of a WITH or RETURN, and of the WHERE that follows it."""
    items = tuple([(item.name, item.expression) for item in shape.items])
    keys = tuple([(n, v) for n, v in items if type(v) is s.Variable or not aggregates(v)])
    if len(keys) == len(items):
        yield Projecting(items)
    else:
        yield from _grouping(items, keys, imported, fresh)
    if shape.distinct:
        yield Deduplication(tuple(s.Variable(name) for name, _ in items))
    if shape.order_by:
        yield Ordering(shape.order_by)
    if shape.skip or shape.limit:
        yield Pagination(shape.skip, shape.limit)
    if where is not None:
        yield Selection(tuple(conjuncts(where)))
    if shape.order_by:  # drop the columns that only the sort needs
        yield Projecting(passing(tuple(dict(items))))


def _grouping(
    items: Items, keys: Items, imported: Collection[str], fresh: _Fresh
) -> list[LogicalOperator]:
    """Build a grouping by ``keys``, and a projection for items such as ``count(*) + 1``."""
    aggregate_names = {value: name for name, value in items if is_aggregate(value)}
    if len(keys) + len(aggregate_names) == len(items):
        return [Grouping(keys, tuple((name, value) for value, name in aggregate_names.items()))]
    # A key that is a variable keeps its original identity, because a pattern in the same item as an
    # aggregate may refer to it.
    key_variables = {
        n: value if isinstance(value, s.Variable) else s.Variable(n) for n, value in keys
    }
    key_columns = {value: key_variables[name] for name, value in keys}

    def visit(node: object) -> s.Expression | None:
        """Replace an aggregate or a grouping key by its column. Patterns stay as they are."""
        if not isinstance(node, s.Expression):
            return None
        if is_aggregate(node):
            return s.Variable(aggregate_names.setdefault(node, fresh("a")))
        return key_columns.get(node, node if isinstance(node, PATTERNS) else None)

    values = tuple(
        (name, key_variables.get(name) or rewrite(value, visit)) for name, value in items
    )
    # An imported variable that is used outside the aggregates becomes a grouping key, too. So an
    # empty input gives no result row.
    read = free_variables(values)
    grouped = {key_variables[name].name: value for name, value in keys}
    grouped |= {name: s.Variable(name) for name in imported if name in read}
    aggregate_items = tuple((name, value) for value, name in aggregate_names.items())
    return [Grouping(tuple(grouped.items()), aggregate_items), Projecting(values)]
