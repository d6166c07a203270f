"""From a syntax tree to a plan: each clause on top of the plan before it.

The planner keeps a scope (what is bound, and what it is known to hold) beside the growing plan.
Clauses read what the clauses before them did, the whole of it: write operators consume their
input before they write, so a plan never sees half of an earlier clause's effects.

Planning needs statistics and the list of indexes, so a plan belongs to a root's schema; the
engine plans again when that changes. Rewrites that look at whole plans are in ``rules/``.
"""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.relations import Relation
from rayft.graph.cypher.planner.context import PLAIN, PlannerContext, Scope, Statistics, is_plain
from rayft.graph.cypher.planner.logical.names import mentioned
from rayft.graph.cypher.planner.logical.normal_form import normal_form
from rayft.graph.cypher.planner.logical.pushdown import filtered_early
from rayft.graph.cypher.planner.matching.matches import apart_from_rows, together
from rayft.graph.cypher.planner.matching.patterns import PatternSolver, plan_pattern
from rayft.graph.cypher.planner.projection import plan_projection
from rayft.graph.cypher.planner.subqueries import plan_call, plan_foreach, plan_once
from rayft.graph.cypher.planner.writes import plan_create, plan_delete, plan_merge, plan_update
from rayft.graph.cypher.runtime.procedure import Procedures, find_procedure
from rayft.graph.cypher.syntax import (
    CallProcedure,
    CallSubquery,
    Clause,
    Create,
    Delete,
    Finish,
    Foreach,
    Literal,
    Match,
    Merge,
    Parameter,
    Query,
    Remove,
    Return,
    Set,
    SingleQuery,
    Unwind,
    Variable,
    With,
)
from rayft.graph.cypher.syntax.trees import UPDATING, conjuncts
from rayft.graph.cypher.syntax.variables import all_of, takes_all
from rayft.graph.values.vector import Kind

__all__ = ["PlannedQuery", "plan_clauses", "plan_query"]

_UNWIND_ROWS = 10.0


@dataclass(frozen=True)
class PlannedQuery:
    """A plan and the names of its result columns (none without RETURN)."""

    plan: p.Plan
    fields: tuple[str, ...]


def plan_query(
    query: Query, statistics: Statistics, procedures: Procedures, *, as_written: bool = False
) -> PlannedQuery:
    """The plan of an analysed query, before rewrites."""
    context = _context(statistics, procedures)
    context.as_written = as_written
    return _plan_parts(context, query, procedures, {})


def plan_clauses(
    clauses: tuple[Clause, ...], scope: Scope, statistics: Statistics, procedures: Procedures
) -> tuple[PlannedQuery, Scope]:
    """The plan of clauses that go on from rows with the variables ``scope``; and those after it."""
    context = _context(statistics, procedures)
    context.has_deleted = bool(scope)
    planner = _SinglePlanner(context, SingleQuery(clauses), procedures, {}, scope)
    return planner.plan(), planner.scope


def _context(statistics: Statistics, procedures: Procedures) -> PlannerContext:
    def subquery(
        context: PlannerContext, inner: Query, scope: Scope
    ) -> tuple[p.Plan, tuple[str, ...]]:
        read, has_star = mentioned(inner), takes_all(inner)
        seen = [n for n in scope if n in read or (has_star and not n.startswith(p.HIDDEN))]
        planned = _plan_parts(context, inner, procedures, {name: scope[name] for name in seen})
        return planned.plan, planned.fields

    return PlannerContext(statistics, plan_pattern, subquery)


def _plan_parts(
    context: PlannerContext, query: Query, procedures: Procedures, imported: Scope
) -> PlannedQuery:
    """All parts of a UNION; ``imported``: variables of the query around a subquery."""
    parts = [_SinglePlanner(context, part, procedures, imported).plan() for part in query.parts]
    if len(parts) == 1:
        return parts[0]
    names, rows = parts[0].fields, sum(part.plan.rows for part in parts)
    plan: p.Plan = p.Union(tuple(part.plan for part in parts), names, rows=rows)
    if not query.union_all[0] and names:  # analysis refuses UNION beside UNION ALL
        plan = p.Distinct(plan, names, rows=rows)
    return PlannedQuery(plan, names)


class _SinglePlanner:
    """Plans the clauses of one part of a UNION."""

    def __init__(
        self,
        context: PlannerContext,
        query: SingleQuery,
        procedures: Procedures,
        imported: Scope,
        scope: Scope | None = None,
    ) -> None:
        """``scope`` has the variables that the clauses continue from."""
        self.context = context
        self.query = query
        self.procedures = procedures
        self.tree: p.Plan = p.Argument()
        self.scope: Scope = dict(imported if scope is None else scope)
        self.imported = imported
        self.fields: tuple[str, ...] = ()
        self.writes = False

    def plan(self) -> PlannedQuery:
        context = self.context
        given = Relation(context.types_of(self.scope), context.types_of(self.imported), {})
        if context.as_written:
            groups = together(filtered_early(self.query.clauses), with_searches=False)
        else:
            groups = together(normal_form(self.query.clauses, given, context.fresh_variable))
        for group in groups:
            if len(group) > 1:
                self.tree, self.scope = PatternSolver(context, self.tree, self.scope).solve(*group)
            else:
                self._add(group[0])
        return PlannedQuery(self.tree, self.fields)

    def _add(self, clause: Clause) -> None:
        context, tree, scope = self.context, self.tree, self.scope
        match clause:
            case Match():
                self._match(clause)
            case Unwind():
                self._unwind(clause)
            case With() | Return():
                self._project(clause)
            case CallProcedure():
                self._call(clause)
            case CallSubquery():
                self._call_subquery(clause)
            case Foreach():
                self.tree = plan_foreach(context, tree, clause, scope, self._part)
            case Create():
                self.tree, self.scope = plan_create(context, tree, clause, scope)
            case Merge():
                self.tree, self.scope = plan_merge(context, tree, clause, scope)
            case Set() | Remove():
                self.tree = plan_update(context, tree, clause, scope)
            case Delete():
                self.tree = plan_delete(context, tree, clause, scope)
            case _:
                assert isinstance(clause, Finish)
        self.writes = self.writes or isinstance(clause, UPDATING)

    # ----------------------------------------------------------------- reading

    def _match(self, clause: Match) -> None:
        tree, before = self.tree, self.scope
        if not clause.optional:
            self.tree, self.scope = self._matched(tree, clause, before)
            return
        row = self.context.fresh("row")
        inner, scope = self._matched(p.Argument(), clause, {**before, row: None})
        del scope[row]
        nulls = tuple(
            (name, int(Kind.OBJECT if kind is None else kind))
            for name, kind in scope.items()
            if name not in before
        )
        rows = max(tree.rows, tree.rows * inner.rows)
        self.tree, self.scope = p.Optional(tree, inner, row, nulls, rows=rows), {**scope, **before}

    def _matched(self, tree: p.Plan, clause: Match, scope: Scope) -> tuple[p.Plan, Scope]:
        context = self.context
        apart = apart_from_rows(clause, scope.keys(), self.tree.rows) if self.scope else None
        if apart is None:
            return plan_pattern(context, tree, clause.patterns, clause.where, scope)
        own, later = apart
        paths, found = plan_pattern(context, p.Argument(), clause.patterns, all_of(own), {})
        tree, scope = plan_once(context, tree, paths, found), {**scope, **found}
        return context.filtered(tree, later, scope), scope

    def _unwind(self, clause: Unwind) -> None:
        self.tree, source = self.context.lift(self.tree, clause.source, self.scope)
        rows = self.tree.rows * _UNWIND_ROWS
        self.tree = p.Unwind(self.tree, source, clause.variable, rows=rows)
        self.scope[clause.variable] = PLAIN if is_plain(clause.source, self.scope) else None

    def _project(self, clause: With | Return) -> None:
        self.tree, self.scope = plan_projection(
            self.context, self.tree, clause, self.scope, writes=self.writes, imported=self.imported
        )
        if isinstance(clause, Return):
            self.fields = tuple(self.scope)
        elif dropped := tuple(sorted(set(self.imported) - set(self.scope))):
            # Variables from around a subquery stay in scope whatever WITH projects.
            self.tree = p.Recall(self.tree, dropped, rows=self.tree.rows)
            self.scope = {**{name: self.imported[name] for name in dropped}, **self.scope}

    def _call(self, clause: CallProcedure) -> None:
        procedure = find_procedure(self.procedures, clause.name)
        alone = len(self.query.clauses) == 1
        arguments = clause.arguments
        if arguments is None:
            # A standalone CALL without arguments takes parameters by name.
            arguments = tuple(Parameter(name) for name, _ in procedure.required)
        self.tree, lifted = self.context.lift(self.tree, arguments, self.scope)
        yields = clause.yields
        if yields is None:
            # Standalone CALL without YIELD gives all columns as the result.
            every = alone or clause.all_columns
            yields = tuple((column, column) for column in procedure.columns) if every else ()
        rows = self.tree.rows * _UNWIND_ROWS
        call = p.WritingCall if procedure.writes else p.ProcedureCall
        self.writes = self.writes or procedure.writes
        self.context.has_deleted |= procedure.writes
        self.tree = call(self.tree, clause.name, lifted, yields, rows=rows)
        self.scope.update({variable: None for _, variable in yields})
        self.tree = self.context.filtered(self.tree, conjuncts(clause.where), self.scope)
        if alone:
            self.fields = tuple(variable for _, variable in yields)
            items = tuple((name, Variable(name)) for name in self.fields)
            self.tree = p.Project(self.tree, items, rows=self.tree.rows)

    # ----------------------------------------------------------------- subqueries

    def _part(self, part: SingleQuery, scope: Scope, imported: Scope) -> tuple[p.Plan, Scope, bool]:
        """Plan clauses inside a clause; see ``planner.subqueries.PartPlanner``."""
        planner = _SinglePlanner(self.context, part, self.procedures, imported, scope)
        planned = planner.plan()
        results = {name: planner.scope.get(name) for name in planned.fields}
        return planned.plan, results, planner.writes

    def _call_subquery(self, clause: CallSubquery) -> None:
        self.tree, self.scope, writes = plan_call(
            self.context, self.tree, clause, self.scope, self._part
        )
        self.writes = self.writes or writes
        if clause.transactions is not None and clause.transactions.status is not None:
            # Only EXPLAIN sees this plan: see ``rules/transaction_pieces.py``.
            name = clause.transactions.status
            self.tree = p.Extend(self.tree, ((name, Literal(None)),), rows=self.tree.rows)
            self.scope[name] = None
