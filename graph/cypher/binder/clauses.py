"""Resolves the variable names of an analysed query, so that later stages need no scoping rules.

A bound query consists of the classes of the syntax tree, with these promises:

* Each variable has an identity of its own (``variables.py``). ``WITH a`` hands on the same
  variable; any other item declares a new one. The branches of a UNION share only their columns.
* The identities of the result's columns are their names.
* No ``*`` is left. Each ``CALL { }`` lists its imports, and each procedure call what it yields.
  A WITH that merges no rows need not list the variables that it hands on.
* ORDER BY and WHERE read a projected expression through its variable (``projected.py``).
* Expressions are canonical (``canonical.py``).

For example, in ``MATCH (p) WITH p.name AS p RETURN size(p)`` the two variables called ``p`` get
different identities. A ``NameScope`` maps each visible name to its identity.
"""

from dataclasses import replace
from typing import NamedTuple

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import Types
from rayft.graph.cypher.analysis.subqueries import imported_names
from rayft.graph.cypher.binder.expressions import ExpressionBinder, NameScope
from rayft.graph.cypher.binder.projected import ProjectedColumns
from rayft.graph.cypher.binder.variables import VariableTable
from rayft.graph.cypher.plan import HIDDEN
from rayft.graph.cypher.runtime.procedure import Procedures, find_procedure
from rayft.graph.cypher.syntax.kinds import ANY, MAP, common, element
from rayft.graph.cypher.syntax.trees import aggregates, declared_anew, only_adds
from rayft.graph.cypher.syntax.variables import descendants, with_children

# In a larger scope, a ``WITH *`` that merges no rows does not list the variables.
_STARRED_MAX = 32  # tuning only; tests vary it from 0 to 4


class BoundQuery(NamedTuple):
    """A query's bound clauses, and the types of its variables.

    ``types`` hold until the first deletion. ``surviving_types`` hold afterwards, too.
    ``is_optimized`` says whether optional rewrites apply, in the binder and in all later stages.
    """

    clauses: tuple[s.Clause, ...]
    types: Types
    surviving_types: Types
    is_optimized: bool


def bind(query: s.SingleQuery, procedures: Procedures, is_optimized: bool = True) -> BoundQuery:
    """Bind a whole statement, or one branch of its UNION."""
    written = _with_result(query.clauses, procedures)
    variables = VariableTable({})
    clauses, columns = _QueryBinder(variables, procedures, is_optimized).branch(written)
    if any(name != identity for name, identity in columns.items()):
        # Only now is it known which variables reach the result, and so must keep their names.
        variables = VariableTable({name: variables.numbers[each] for name, each in columns.items()})
        clauses, _ = _QueryBinder(variables, procedures, is_optimized).branch(written)
    return BoundQuery(clauses, variables.types, variables.surviving_types, is_optimized)


def may_delete(tree: object, procedures: Procedures) -> bool:
    """Whether a clause deletes entities, or commits so that other transactions can delete them."""
    return any(
        find_procedure(procedures, node.name).writes
        if isinstance(node, s.CallProcedure)
        else isinstance(node, (s.Delete, s.InTransactions))
        for node in descendants(tree)
    )


def _with_result(clauses: tuple[s.Clause, ...], procedures: Procedures) -> tuple[s.Clause, ...]:
    """Add the RETURN that a standalone CALL implies. Without YIELD, all columns are returned."""
    if len(clauses) > 1 or not isinstance(call := clauses[0], s.CallProcedure):
        return clauses
    call = replace(call, all_columns=True)
    items = tuple(_handed_on(name) for _, name in _yields(call, procedures))
    return call, s.Return(s.Projection(items, False, False, (), None, None))


def _yields(call: s.CallProcedure, procedures: Procedures) -> tuple[tuple[str, str], ...]:
    """Return the (column, variable) pairs that a call yields, with ``YIELD *`` expanded."""
    if call.yields is not None or not call.all_columns:
        return call.yields or ()
    procedure = find_procedure(procedures, call.name)
    return tuple((name, name) for name in procedure.columns if name not in procedure.on_request)


def _handed_on(name: str) -> s.ProjectionItem:
    """Build the projection item that passes the variable ``name`` on unchanged."""
    return s.ProjectionItem(s.Variable(name), name, False)


class _QueryBinder(ExpressionBinder):
    """Binds the clauses of one query; each branch of a subquery gets another binder."""

    def __init__(
        self,
        variables: VariableTable,
        procedures: Procedures,
        is_optimized: bool,
        imported: NameScope | None = None,
        union_columns: NameScope | None = None,
    ) -> None:
        super().__init__(variables, is_optimized)
        self._procedures = procedures
        self._imported = imported or {}  # imported variables stay visible after any WITH
        self._union_columns = union_columns  # shared by all branches of a UNION, or None
        self.scope = dict(self._imported)

    def branch(self, clauses: tuple[s.Clause, ...]) -> tuple[tuple[s.Clause, ...], NameScope]:
        """Return the bound clauses, and the columns that they return."""
        bound = tuple(map(self._clause, clauses))
        return bound, self.scope if bound and isinstance(bound[-1], s.Return) else {}

    def subquery(
        self, query: s.Query, imported: NameScope, by_with: NameScope | None = None
    ) -> tuple[s.Query, NameScope]:
        """Bind a subquery, and return it with its columns.

        ``by_with`` is given for a CALL without a scope clause. It receives the variables that the
        leading WITH of each branch imports.
        """
        shared: NameScope | None = {} if len(query.parts) > 1 else None
        parts = []
        for part in query.parts:
            inner = _QueryBinder(
                self.variables, self._procedures, self.is_optimized, imported, shared
            )
            clauses = part.clauses
            if by_with is not None and (names := imported_names(part)) is not None:
                inner.scope = {name: self.scope[name] for name in names or self.scope}
                by_with.update(inner.scope)
                clauses = clauses[1:]
            clauses, columns = inner.branch(clauses)
            parts.append(s.SingleQuery(clauses))
        return s.Query(tuple(parts), query.union_all), columns

    def _clause(self, clause: s.Clause) -> s.Clause:
        """Bind one clause, and update ``self.scope`` to the variables that are visible after it."""
        match clause:
            case s.Match(patterns, where, optional):
                for name, kind in self.new_in(patterns).items():
                    self.declare(name, kind)
                return s.Match(tuple(map(self.matched, patterns)), self.condition(where), optional)
            case s.With() | s.Return():
                return self._projection(clause)
            case s.Unwind(source, name):
                source = self.expression(source)
                return s.Unwind(source, self.declare(name, element(self.kind_of(source))))
            case s.CallSubquery():
                return self._call_subquery(clause)
            case s.CallProcedure():
                return self._call_procedure(clause)
        return self._update(clause)

    def _update(self, clause: s.Clause) -> s.Clause:
        match clause:
            case s.Create(patterns):
                return s.Create(tuple(map(self.created, patterns)))
            case s.Merge(pattern, on_create, on_match):
                return s.Merge(self.created(pattern), self._items(on_create), self._items(on_match))
            case s.Foreach():
                return self._foreach(clause)
            case s.Delete():
                clause = self.within(clause)
                self.variables.note_deletion()
                return clause
        return self._items(clause)

    def _items[Tree](self, tree: Tree) -> Tree:
        """Bind the items of a SET or REMOVE."""

        def bound(item: object) -> object:
            if isinstance(item, (s.RemoveLabels, s.SetLabels, s.SetProperties)):
                item = replace(item, variable=self.scope[item.variable])
            return self.within(item)

        return with_children(tree, bound)

    def _foreach(self, clause: s.Foreach) -> s.Foreach:
        source = self.expression(clause.source)
        outer = self.scope
        self.scope, not_hidden, body = dict(outer), set(outer), []
        variable = self.declare(clause.variable, element(self.kind_of(source)))
        # A later iteration sees the deletions of earlier ones.
        if may_delete(clause, self._procedures):
            self.variables.note_deletion()
        for inner in clause.clauses:
            # A CREATE or MERGE in the body may declare a name that hides an outer variable, once.
            for name in declared_anew(inner) & not_hidden:
                del self.scope[name]
                not_hidden.remove(name)
            body.append(self._clause(inner))
        self.scope = outer
        return s.Foreach(variable, source, tuple(body))

    def _call_procedure(self, call: s.CallProcedure) -> s.CallProcedure:
        procedure = find_procedure(self._procedures, call.name)
        arguments = call.arguments
        # Without parentheses, each required argument is the parameter of the same name.
        if arguments is None:
            arguments = tuple(s.Parameter(name) for name, _ in procedure.required)
        arguments = self.within(arguments)
        if procedure.writes:
            self.variables.note_deletion()
        yields = [(c, self.declare(name, ANY)) for c, name in _yields(call, self._procedures)]
        return s.CallProcedure(call.name, arguments, tuple(yields), self.condition(call.where))

    def _call_subquery(self, call: s.CallSubquery) -> s.CallSubquery:
        names = self.scope if call.everything else [each.name for each in call.imports or ()]
        imported = {name: self.scope[name] for name in names}
        by_with = NameScope()
        if may_delete(call, self._procedures):  # a later call sees the deletions of earlier ones
            self.variables.note_deletion()
        query, columns = self.subquery(
            call.query, imported, by_with if call.imports is None else None
        )
        self.scope.update(columns)
        if batches := call.transactions:
            self.variables.note_deletion()
            batches = replace(batches, status=batches.status and self.declare(batches.status, MAP))
        imports = tuple(map(s.Variable, (imported | by_with).values()))
        return s.CallSubquery(query, imports, False, call.optional, batches)

    # ----------------------------------------------------------------- WITH and RETURN

    def _projection(self, clause: s.With | s.Return) -> s.Clause:
        """Bind a WITH or RETURN, and replace ``self.scope`` by the variables that it leaves."""
        shape = clause.projection
        before = self.scope
        written = (*self._starred(clause), *shape.items)
        columns: NameScope = {}
        items = []
        for item in written:
            value = self.expression(item.expression)
            columns[item.name] = identity = self._column(item, value, clause)
            is_same = value is item.expression and identity == item.name
            items.append(item if is_same else s.ProjectionItem(value, identity, True))
        order = shape.order_by
        where = clause.where if isinstance(clause, s.With) else None
        if order or where:
            # ORDER BY and WHERE see both the earlier variables and the new columns.
            self.scope = before | columns
            projected = ProjectedColumns(shape, before, columns, self._imported, self)
            self.find_column = projected.of_part
            keys = [
                projected.of_whole(i.expression) or self.expression(i.expression) for i in order
            ]
            order = tuple(map(s.SortItem, keys, [item.descending for item in order]))
            where = where and (projected.of_whole(where) or self.condition(where))
            self.find_column = None
        # SKIP and LIMIT see no variables.
        self.scope = {}
        skip, limit = self.within((shape.skip, shape.limit))
        bound = s.Projection(tuple(items), False, shape.distinct, order, skip, limit)
        if isinstance(clause, s.Return):
            self.scope = columns
            return s.Return(bound)
        self.scope = (before if shape.star else self._imported) | columns
        return s.With(bound, where)

    def _starred(self, clause: s.With | s.Return) -> list[s.ProjectionItem]:
        """Expand the ``*`` of a projection into explicit items."""
        shape = clause.projection
        if not shape.star:
            return []
        if len(self.scope) > _STARRED_MAX and isinstance(clause, s.With) and only_adds(shape):
            return []
        visible = [name for name in self.scope if not name.startswith(HIDDEN)]
        names = [name for name in visible if self.scope[name] != self._imported.get(name)]
        if isinstance(clause, s.Return):
            # The RETURN of an EXISTS may have no variables of its own.
            names = names or ([] if self._union_columns is None else visible)
            # Names that the parser has generated begin with a space.
            names = sorted(name for name in names if not name.startswith(" "))
        explicit_names = {item.name for item in shape.items}
        items = [_handed_on(name) for name in names if name not in explicit_names]
        merges_rows = shape.distinct or any(aggregates(item.expression) for item in shape.items)
        covers_imports = isinstance(clause, s.With) or not names
        if merges_rows and covers_imports and not items and self._imported.keys() - explicit_names:
            # Here ``*`` stands only for imported variables, which stay visible anyway. They are the
            # same in all rows, so one constant can replace them as the grouping key.
            return [s.ProjectionItem(s.Literal(True), f"{HIDDEN}imported", True)]
        return items

    def _column(self, item: s.ProjectionItem, value: s.Expression, clause: s.Clause) -> str:
        """Return the identity of a projection item's column, and declare it if it is new."""
        name = item.name
        variables = self.variables
        shared = self._union_columns
        if shared is None or isinstance(clause, s.With):
            if type(item.expression) is s.Variable and item.expression.name == name:
                return self.scope[name]
            return variables.declare(name, self.kind_of(value))
        # The branches of a UNION share one identity for each column, with a type that fits all.
        if name in shared:
            kind = common(variables.surviving_types[shared[name]], self.kind_of(value))
            variables.set_kind(shared[name], kind)
        else:
            shared[name] = variables.declare(name, self.kind_of(value))
        return shared[name]
