"""Checks of queries inside queries: CALL { }, EXISTS { }, COUNT { }, COLLECT { } and FOREACH.

Which outer variables a subquery sees depends on its ``QueryPosition``. A subquery expression sees
all of them, and ``CALL (a, b) { }`` sees the listed ones. In both cases, they stay visible whatever
a WITH projects. In a CALL without that list, a leading WITH in each UNION part imports variables,
and a later WITH may drop them.

``SubqueryAnalysis`` is one layer of the semantic analysis, whose entry point is in ``analysis.py``.
A ``Scope`` maps variables to their *kinds*, which are static types. ``fail`` raises an error,
``bind`` declares a new variable, and ``merged`` copies scopes into a new one.
"""

from abc import abstractmethod
from enum import Enum
from typing import Final

from rayft.graph import gql
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.analysis.base import Scope
from rayft.graph.cypher.analysis.expressions import AggregateContext
from rayft.graph.cypher.analysis.projections import ProjectionAnalysis
from rayft.graph.cypher.syntax.clauses import REPLACING
from rayft.graph.cypher.syntax.kinds import ANY, element, is_one_of
from rayft.graph.cypher.syntax.trees import declared_anew, returns_rows, walk

_LIST: Final = frozenset({"list"})


class QueryPosition(Enum):
    """The syntactic context in which a query appears."""

    STATEMENT = "the statement"
    EXPRESSION = "EXISTS or COUNT"
    COLLECT = "COLLECT"
    CALL = "CALL"


def imported_names(part: s.SingleQuery) -> tuple[str, ...] | None:
    """The variables that a subquery's leading WITH imports; ``None`` if it is no importing WITH.

    The empty tuple stands for ``WITH *``, which imports all variables.
    """
    first = part.clauses[0]
    if not isinstance(first, s.With) or first.where is not None:
        return None
    projection = first.projection
    if (
        projection.distinct
        or projection.order_by
        or projection.skip is not None
        or projection.limit is not None
    ):
        return None
    if projection.star:
        return () if not projection.items else None
    if any(item.expression != s.Variable(item.name) for item in projection.items):
        return None
    return tuple(item.name for item in projection.items)


class SubqueryAnalysis(ProjectionAnalysis):
    """Checks the clauses and expressions that contain a query or other clauses."""

    # The current query's variables, its imported variables, and its columns so far.
    scope: Scope
    imported: Scope
    columns: tuple[str, ...] = ()
    # Whether the statement consists of a single clause, such as a procedure call on its own.
    standalone = False
    place = QueryPosition.STATEMENT
    # True inside an expression, where writes are forbidden.
    read_only = False
    writes = False
    in_transactions = False
    # The outer variables of the current CALL subquery. Its leading WITH may import them.
    _outer_scope: Scope | None = None

    @abstractmethod
    def query(self, query: s.Query, imported: Scope, place: QueryPosition) -> tuple[str, ...]:
        """Check a query with the outer variables ``imported``, and return its columns."""

    @abstractmethod
    def check_clause(self, clause: s.Clause) -> None:
        """Check one clause in ``self.scope``."""

    def _check_nested_query(
        self,
        query: s.Query,
        imported: Scope,
        place: QueryPosition,
        outer_scope: Scope | None = None,
    ) -> tuple[tuple[str, ...], Scope]:
        """Check a nested query, and return its columns and their kinds.

        The state of the enclosing query is saved and restored. The kinds of a UNION are unknown,
        and so are empty. ``outer_scope`` are the variables that a leading WITH may import.
        """
        saved = (self.scope, self.imported, self.columns, self.standalone, self.place)
        flags = (self.aggregation, self.aggregates, self.read_only, self._outer_scope)
        self.aggregation = AggregateContext.MISPLACED
        self.read_only = self.read_only or place is not QueryPosition.CALL
        self._outer_scope = outer_scope
        columns = self.query(query, imported, place)
        kinds = {} if len(query.parts) > 1 else self.scope
        self.scope, self.imported, self.columns, self.standalone, self.place = saved
        self.aggregation, self.aggregates, self.read_only, self._outer_scope = flags
        return columns, kinds

    # ------------------------------------------------------------------ expressions

    def check_subquery(self, query: s.Query, scope: Scope) -> None:
        self._check_nested_query(query, scope, QueryPosition.EXPRESSION)

    def check_collect(self, query: s.Query, scope: Scope, position: int) -> str:
        """Check ``COLLECT { query }``, and return the kind of its elements."""
        if not returns_rows(query):
            self.fail(
                "InvalidClauseComposition",
                "A COLLECT subquery must end with a RETURN clause",
                position,
            )
        columns, kinds = self._check_nested_query(query, scope, QueryPosition.COLLECT)
        if len(columns) != 1:
            self.fail(
                "InvalidNumberOfColumns",
                f"A COLLECT subquery must return one column, not {len(columns)}",
                position,
            )
        return kinds.get(columns[0], ANY)

    # ------------------------------------------------------------------ CALL

    def call_subquery(self, clause: s.CallSubquery) -> None:
        """Check CALL { } and add what it returns to the scope."""
        if clause.transactions is not None:
            self._check_transactions(clause, clause.transactions)
        scope = self.scope
        # ``CALL (a, b)`` lists its ``imports``, and ``CALL (*)`` sets ``everything``. Without
        # parentheses, ``imports`` is None, and only a leading WITH can import.
        imported: Scope = {}
        for variable in clause.imports or ():
            kind = self.variable_kind(variable.name, variable.position, scope)
            self.bind(imported, variable.name, kind, variable.position)
        if clause.everything:
            imported = self.merged(scope)
        outer_scope = scope if clause.imports is None else None
        if clause.imports is None and not clause.everything:
            self.remark("import", "", clause.position)
        columns, kinds = self._check_nested_query(
            clause.query, imported, QueryPosition.CALL, outer_scope
        )
        if returns_rows(clause.query):
            for name in columns:
                if name in scope:
                    self.fail(
                        "VariableAlreadyBound",
                        f"Variable `{name}` already declared in outer scope: "
                        "return it under another name",
                        self.place_of(name, clause.query.parts[0].clauses[-1].position),
                        diagnostics=gql.SHADOWED_VARIABLE,
                    )
                scope[name] = kinds.get(name, ANY)
        if clause.transactions is not None and clause.transactions.status is not None:
            self.bind(scope, clause.transactions.status, "map", clause.position)

    def begin_part(self, part: s.SingleQuery) -> tuple[s.Clause, ...]:
        """Apply a UNION branch's importing WITH, if any, and return the remaining clauses."""
        outer_scope = self._outer_scope
        if self.place is not QueryPosition.CALL or outer_scope is None:
            return part.clauses
        first = part.clauses[0]
        if not isinstance(first, s.With):
            return part.clauses
        names = imported_names(part)
        if names is None:
            self._check_no_import(first, outer_scope)
            return part.clauses
        if first.projection.star:
            self.scope.update(self.merged(outer_scope))
            return part.clauses[1:]
        for item in first.projection.items:
            kind = self.variable_kind(item.name, item.position, outer_scope)
            self.bind(self.scope, item.name, kind, item.position)
        return part.clauses[1:]

    def _check_no_import(self, clause: s.With, outer_scope: Scope) -> None:
        """Refuse outer variables in a leading WITH that does more than import them."""
        projection = clause.projection
        expressions = [item.expression for item in projection.items]
        expressions += [item.expression for item in projection.order_by]
        expressions += [] if clause.where is None else [clause.where]
        for expression in expressions:
            for part in walk(expression):
                if isinstance(part, s.Variable) and part.name in outer_scope:
                    self.fail(
                        "InvalidImport",
                        "Importing WITH should consist only of simple references to outside "
                        "variables: no aliases, expressions, DISTINCT, ORDER BY, SKIP, LIMIT or "
                        "WHERE. Do those in a second WITH",
                        part.position,
                    )

    def check_shadowing(self, clause: s.With) -> None:
        """Refuse a WITH that redefines a variable imported from the outer query."""
        if clause.word == REPLACING:
            return
        for item in clause.projection.items:
            if item.name in self.imported and item.expression != s.Variable(item.name):
                self.fail(
                    "VariableAlreadyBound",
                    f"The variable `{item.name}` is shadowing a variable with the same name from "
                    "the outer scope and needs to be renamed",
                    item.position,
                )

    # ------------------------------------------------------------------ IN TRANSACTIONS

    def _check_transactions(self, clause: s.CallSubquery, batches: s.InTransactions) -> None:
        what = "CALL { ... } IN TRANSACTIONS"
        if self.place is not QueryPosition.STATEMENT:
            self.fail(
                "InvalidClauseComposition",
                f"Nested {what} is not supported: it must appear in the outermost query",
                clause.position,
            )
        if batches.status is not None and batches.on_error == "fail" and not batches.retried:
            self.fail(
                "InvalidClauseComposition",
                "REPORT STATUS can only be used when specifying ON ERROR CONTINUE or ON ERROR "
                "BREAK",
                clause.position,
            )
        for expression, unit in ((batches.rows, "OF ... ROWS"), (batches.concurrency, "IN ...")):
            if expression is not None:
                self._check_positive(expression, unit)
        self.in_transactions = True
        self.writes = True

    def _check_positive(self, expression: s.Expression, what: str) -> None:
        self.constant_integer(expression, what)
        if isinstance(expression, s.Literal) and (
            expression.value is None or expression.value <= 0
        ):
            self.fail(
                "InvalidArgumentValue",
                f"Invalid input. '{expression.value}' is not a valid value for {what}. "
                "Must be a positive integer",
                expression.position,
            )

    # ------------------------------------------------------------------ FOREACH

    def foreach(self, clause: s.Foreach) -> None:
        """Check FOREACH. Its variables are not visible after it."""
        kind = self.kind_of(clause.source, self.scope)
        # As for UNWIND, a value that is not a list counts as a list with one element.
        element_kind = element(kind) if is_one_of(kind, _LIST) else kind
        scope = self.scope
        self.scope = self.merged(scope, {clause.variable: element_kind})
        outside = set(scope)
        for inner in clause.clauses:
            # A CREATE or MERGE in the body may declare a name that hides an outer variable, once.
            for name in declared_anew(inner) & outside:
                del self.scope[name]
                outside.remove(name)
            self.check_clause(inner)
        self.scope = scope
