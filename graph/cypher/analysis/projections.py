"""Checks of WITH and RETURN: columns, grouping, and what ORDER BY, WHERE, SKIP and LIMIT may see.

After a projection without aggregation or DISTINCT, ORDER BY and WHERE see both the input variables
and the new columns. Otherwise each result row merges many input rows, so they see only the columns.
They may also repeat a projected expression, which then refers to its column.

A ``Scope`` maps variables to their *kinds*, which are static types. ``LET x = 1`` is parsed as a
``WITH *`` whose ``word`` is LET.

For example, ``RETURN n.city, count(*) ORDER BY n.city`` is valid, but ``ORDER BY n.age`` is not.
``projection`` is the entry point.
"""

from collections.abc import Iterable
from typing import Final

from rayft.graph import gql
from rayft.graph.cypher import syntax
from rayft.graph.cypher.analysis.base import Scope
from rayft.graph.cypher.analysis.expressions import AggregateContext
from rayft.graph.cypher.analysis.patterns import PatternAnalysis, names_in
from rayft.graph.cypher.syntax import Expression, Literal, ProjectionItem, Property, Variable
from rayft.graph.cypher.syntax.kinds import is_one_of
from rayft.graph.cypher.syntax.trees import all_nodes, children, is_aggregate, patterns_of, walk
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.errors import CypherSemanticError

_INTEGER: Final = frozenset({"integer"})
_NO_NAMES: Final[frozenset[str]] = frozenset()
_SUBQUERIES: Final = (syntax.CollectSubquery, syntax.CountSubquery, syntax.ExistsSubquery)


class ProjectionAnalysis(PatternAnalysis):
    """Checks projections."""

    def projection(
        self,
        clause: syntax.With | syntax.Return,
        scope: Scope,
        imported: Scope,
        star_skips_imports: bool = False,
    ) -> Scope:
        """Check a projection with its ORDER BY, WHERE, SKIP and LIMIT, and return its columns.

        :param imported: variables of the query around a subquery, which are always in scope.
        :param star_skips_imports: ``*`` means only the subquery's own variables.
        """
        projection = clause.projection
        columns: Scope = {}
        if projection.star:
            starred = (
                {n: k for n, k in scope.items() if n not in imported}
                if star_skips_imports
                else scope
            )
            if not starred and isinstance(clause, syntax.Return):
                self.fail(
                    "NoVariablesInScope",
                    "RETURN * is not allowed when there are no variables in scope",
                    clause.position,
                )
            # ``WITH *, 2 AS a`` replaces a.
            excluded = set() if _is_let(clause) else {item.name for item in projection.items}
            if isinstance(clause, syntax.Return):
                excluded.update(name for name in starred if name[:1] == " ")  # generated names
            columns.update(
                sorted((n, k) for n, k in self.merged(starred).items() if n not in excluded)
            )
            if projection.keys is not None and (ungrouped := columns.keys() - projection.keys):
                self.fail(
                    "AmbiguousAggregationExpression",
                    f"GROUP BY must also name `{min(ungrouped)}`, because * projects it",
                    clause.position,
                )
        # Sort the items into grouping keys and those with aggregates, which may read only the keys.
        keys: set[Expression] = set()
        aggregating: list[ProjectionItem] = []
        for item in projection.items:
            if _is_let(clause):
                self._check_let_item(item, scope, columns)
                continue
            self._check_item(
                item, scope, columns, clause.word if isinstance(clause, syntax.With) else ""
            )
            if self.aggregates:
                aggregating.append(item)
            elif _is_variable_or_property(item.expression):
                keys.add(item.expression)
        if aggregating and projection.star:
            keys.update(Variable(name) for name in columns if name in scope)
        # Variables imported into a subquery are constant in it, so they count as grouping keys.
        keys.update(Variable(name) for name in imported if name not in columns)
        for item in aggregating:
            self._check_grouping(item.expression, keys, _NO_NAMES, scope)
        self._check_order_and_where(clause, scope, columns, imported, bool(aggregating))
        self._check_row_count(projection.skip, "SKIP")
        self._check_row_count(projection.limit, "LIMIT")
        return columns

    def extend_scope(self, clause: syntax.With, scope: Scope) -> None:
        """Check a ``WITH *`` that merges no rows, and add its items to ``scope`` without a copy."""
        projection = clause.projection
        columns: Scope = {}
        for item in projection.items:
            if _is_let(clause):
                # LET declares only new names, so ``bind`` refuses one that the scope has.
                self._check_let_item(item, scope, scope if item.name in scope else columns)
            else:
                self._check_item(item, scope, columns, clause.word)
        scope.update(columns)
        for sort in projection.order_by:
            self.kind_of(sort.expression, scope)
        self.condition(clause.where, scope)
        self._check_row_count(projection.skip, "SKIP")
        self._check_row_count(projection.limit, "LIMIT")

    def _check_item(self, item: ProjectionItem, scope: Scope, columns: Scope, word: str) -> None:
        """Check one item and add its column; ``self.aggregates`` tells whether it aggregates.

        :param word: the clause's keyword if its expressions need aliases, and otherwise empty.
        """
        self.aggregation = AggregateContext.ALLOWED
        self.aggregates = False
        kind = self.kind_of(item.expression, scope)
        self.aggregation = AggregateContext.MISPLACED
        if word and not item.aliased and not isinstance(item.expression, Variable):
            self.fail(
                "NoExpressionAlias",
                f"Expression in {word} must be aliased (use AS)",
                item.position,
            )
        if item.name in columns:
            self.fail(
                "ColumnNameConflict",
                f"Multiple result columns with the same name `{item.name}` are not supported",
                self.place_of(item.name, item.position, "AS") if item.aliased else item.position,
            )
        columns[item.name] = kind

    def _check_let_item(self, item: ProjectionItem, scope: Scope, columns: Scope) -> None:
        self.bind(columns, item.name, self.kind_of(item.expression, scope), item.position)

    # ------------------------------------------------------------------ grouping

    def _check_grouping(
        self, expression: Expression, keys: set[Expression], bound: frozenset[str], scope: Scope
    ) -> None:
        """Check that the non-aggregated parts of an item have one value per group.

        :param keys: items that are plain variables or properties.
        :param bound: variables that the item itself binds (comprehensions).
        """
        if is_aggregate(expression) or expression in keys:
            return
        for name, position in _names_used(expression, scope):
            if name not in bound and Variable(name) not in keys:
                self.fail(
                    "AmbiguousAggregationExpression",
                    f"Aggregation column contains implicit grouping expressions: `{name}` is "
                    "neither inside an aggregating function nor projected by itself. "
                    "Compute it in WITH first",
                    position,
                )
        binds = _names_bound(expression, scope)
        source = _iterated_list(expression)
        for child in children(expression):
            inner = bound if child is source else bound | binds
            self._check_grouping(child, keys, inner, scope)

    # ------------------------------------------------------------------ ORDER BY, WHERE

    def _check_order_and_where(
        self,
        clause: syntax.With | syntax.Return,
        scope: Scope,
        columns: Scope,
        imported: Scope,
        aggregating: bool,
    ) -> None:
        """Check the ORDER BY and WHERE of a projection from ``scope`` to ``columns``."""
        projection = clause.projection
        visible = self.merged(scope, columns)
        where = clause.where if isinstance(clause, syntax.With) else None
        if not aggregating and not projection.distinct:
            for sort in projection.order_by:
                self.kind_of(sort.expression, visible)
            self.condition(where, visible)
            return
        # Rows are merged. Check the types with all variables, and then that only those are used
        # which remain.
        projected = {item.expression for item in projection.items}
        remaining = self.merged(imported, columns)
        for sort in projection.order_by:
            self.aggregation = (
                AggregateContext.ALLOWED if aggregating else AggregateContext.MISPLACED
            )
            self.aggregates = False
            self.kind_of(sort.expression, visible)
            self.aggregation = AggregateContext.MISPLACED
            if sort.expression not in projected:
                self._check_after_merging(
                    sort.expression, projected, visible, remaining, _NO_NAMES, self.aggregates
                )
        if where is not None:
            self.condition(where, visible)
            self._check_after_merging(where, projected, visible, remaining, _NO_NAMES, False)

    def _check_after_merging(
        self,
        expression: Expression,
        projected: set[Expression],
        scope: Scope,
        visible: Scope,
        bound: frozenset[str],
        has_aggregate: bool,
    ) -> None:
        """Check a part of a sort key or filter after DISTINCT or an aggregation.

        :param scope: the input variables and the projected columns.
        :param visible: the variables that are still in scope after the projection.
        :param has_aggregate: the sort key aggregates, so its other parts must be plain columns.
        """
        if expression in projected:
            if (
                has_aggregate
                and not _is_variable_or_property(expression)
                and not is_aggregate(expression)
            ):
                if not any(isinstance(part, Variable) for part in walk(expression)):
                    return
                self.fail(
                    "AmbiguousAggregationExpression",
                    "ORDER BY combines an aggregating function with an expression: "
                    "give the expression a name in WITH or RETURN and use that",
                    expression.position,
                )
            return
        for name, position in _names_used(expression, scope):
            if name not in visible and name not in bound:
                self.fail(
                    "UndefinedVariable",
                    f"Variable `{name}` not defined: after DISTINCT or an aggregation only the "
                    "projected columns are in scope",
                    position,
                    diagnostics=gql.INACCESSIBLE_VARIABLE,
                )
        binds = _names_bound(expression, scope)
        source = _iterated_list(expression)
        for child in children(expression):
            inner = bound if child is source else bound | binds
            self._check_after_merging(child, projected, scope, visible, inner, has_aggregate)
        if is_aggregate(expression):
            self.fail(
                "InvalidAggregation",
                "ORDER BY can only use an aggregating function that is projected: "
                "add it to WITH or RETURN",
                expression.position,
            )

    # ------------------------------------------------------------------ SKIP, LIMIT

    def constant_integer(
        self, expression: Expression, what: str, diagnostics: gql.Diagnostics = gql.WRONG_TYPE
    ) -> None:
        """Check that an expression refers to no variable and may be an integer."""
        try:
            kind = self.kind_of(expression, {})
        except CypherSemanticError as error:
            if error.detail != "UndefinedVariable":
                raise
            self.fail(
                "NonConstantExpression",
                f"It is not allowed to refer to variables in {what}",
                expression.position,
            )
        if not is_one_of(kind, _INTEGER):
            self.mismatch(expression, kind, f"Integer for {what}", diagnostics)

    def _check_row_count(self, expression: Expression | None, what: str) -> None:
        """Check the value of a SKIP or LIMIT. ``what`` is that keyword."""
        if expression is None:
            return
        self.constant_integer(expression, what, gql.INVALID_ROW_COUNT)
        if isinstance(expression, Literal) and (expression.value is None or expression.value < 0):
            detail = (
                "InvalidArgumentType" if expression.value is None else "NegativeIntegerArgument"
            )
            self.fail(
                detail,
                f"Invalid input. '{_literal_text(expression)}' is not a valid value for {what}. "
                "Must be a non-negative integer",
                expression.position,
            )


def _is_let(clause: syntax.With | syntax.Return) -> bool:
    return isinstance(clause, syntax.With) and clause.word == "LET"


def _literal_text(literal: Literal) -> str:
    return "null" if literal.value is None else str(literal.value)


def _is_variable_or_property(expression: Expression) -> bool:
    """Whether an expression is a variable or a property of one, which may be a grouping key."""
    while isinstance(expression, Property):
        expression = expression.subject
    return isinstance(expression, Variable)


def _names_used(expression: Expression, scope: Scope) -> Iterable[tuple[str, int]]:
    """Yield (name, text offset) for the variables that an expression uses directly.

    This includes variables of ``scope`` in its patterns or subquery, but not those in its operands.
    """
    if isinstance(expression, Variable):
        yield expression.name, expression.position
    for pattern in patterns_of(expression):
        for name, position in names_in(pattern):
            if name in scope:
                yield name, position
    if isinstance(expression, _SUBQUERIES):
        free = free_variables(expression)
        yield from (each for each in _names_within(expression.query, scope) if each[0] in free)


def _names_within(query: syntax.Query, scope: Scope) -> Iterable[tuple[str, int]]:
    """Yield the variables of ``scope`` that a subquery mentions. A subquery cannot shadow them."""
    for part in all_nodes(query):
        if isinstance(part, Variable) and part.name in scope:
            yield part.name, part.position
        elif isinstance(part, syntax.PathPattern):
            yield from ((name, at) for name, at in names_in(part) if name in scope)


def _iterated_list(expression: Expression) -> Expression | None:
    """The list over which an expression iterates. It does not see that expression's variables."""
    if isinstance(expression, (syntax.ListComprehension, syntax.Quantifier, syntax.Reduce)):
        return expression.source
    return None


def _names_bound(expression: Expression, scope: Scope) -> frozenset[str]:
    """Return the local variables that this expression itself declares for its subexpressions."""
    if isinstance(expression, (syntax.ListComprehension, syntax.Quantifier)):
        return frozenset({expression.variable})
    if isinstance(expression, syntax.Reduce):
        return frozenset({expression.variable, expression.accumulator})
    patterns = patterns_of(expression)
    names = {name for pattern in patterns for name, _ in names_in(pattern)}
    names.update(pattern.variable for pattern in patterns if pattern.variable is not None)
    return frozenset(names - scope.keys())
