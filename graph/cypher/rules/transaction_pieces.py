"""Cuts a statement with ``CALL { ... } IN TRANSACTIONS`` into separately planned pieces.

The statement is cut into *pieces*, which are planned separately. Each piece takes the output rows
of the previous one as its input::

    MATCH (n:Old) CALL (n) { DETACH DELETE n } IN TRANSACTIONS OF 500 ROWS RETURN count(*)
    '-- source -' '------------------------- body -----------------------' '--- rest ----'

A source reads one snapshot of the graph, one batch of rows at a time. The body runs in a
transaction for each batch. The next source, or the rest, sees what was committed. Only the columns
that a later piece reads are kept between pieces.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from msgspec import Struct

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import argument_names
from rayft.graph.cypher.binder.clauses import BoundQuery
from rayft.graph.cypher.planner.context import Scope, Statistics
from rayft.graph.cypher.planner.planner import context_of
from rayft.graph.cypher.rules import rewrite_plan
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.cypher.syntax import CallSubquery, Clause, InTransactions
from rayft.graph.cypher.syntax.variables import mentioned
from rayft.graph.values.vector import Kind


@dataclass(frozen=True, slots=True)  # ``mentioned`` walks dataclasses only
class StatementPiece:
    """One CALL IN TRANSACTIONS (if ``batches`` is set), or the clauses before or after one."""

    clauses: tuple[Clause, ...]
    batches: InTransactions | None = None


class PlannedPiece(Struct, frozen=True):
    """The plan of one ``StatementPiece``, with its input ``columns`` and output ``fields``.

    ``nulls`` are the subquery's result columns, which are null for the rows of a failed batch.
    """

    plan: p.Plan
    columns: Scope
    fields: tuple[str, ...]
    nulls: tuple[tuple[str, Kind], ...] = ()


def cut(query: BoundQuery) -> tuple[StatementPiece, ...]:
    """Cut a query at each CALL IN TRANSACTIONS. The pieces around those calls may be empty."""
    pieces: list[StatementPiece] = []
    clauses: list[Clause] = []
    for clause in query.clauses:
        if isinstance(clause, CallSubquery) and clause.transactions is not None:
            body = replace(clause, transactions=None)
            pieces += (StatementPiece(tuple(clauses)), StatementPiece((body,), clause.transactions))
            clauses = []
        else:
            clauses.append(clause)
    return (*pieces, StatementPiece(tuple(clauses)))


def plan_pieces(
    query: BoundQuery, statistics: Statistics, procedures: Procedures
) -> list[PlannedPiece]:
    """Plan and rewrite all pieces of a statement."""
    pieces = cut(query)
    scope = Scope()
    planned: list[tuple[p.Plan, Scope]] = []
    fields: tuple[str, ...] = ()
    # Plan from first to last, since each piece needs the scope of the one before it.
    for number, piece in enumerate(pieces, 1):
        context = context_of(query, statistics, procedures)
        input_scope = scope
        # The input rows come from an earlier transaction of this statement, so their nodes and
        # relationships may have been deleted since.
        context.has_deleted = bool(scope)
        plan, fields, scope = context.plan_clauses(
            piece.clauses, input_scope, {}, mentioned(pieces[number:])
        )
        planned.append((plan, input_scope))
        # ``REPORT STATUS AS s`` adds the variable ``s`` for later pieces. The body's own plan does
        # not produce it.
        if piece.batches is not None and piece.batches.status is not None:
            scope = {**scope, piece.batches.status: None}
    # Rewrite from last to first, since each piece must output the columns that the next one reads.
    rewritten: list[PlannedPiece] = []
    for piece, (plan, input_scope) in zip(reversed(pieces), reversed(planned), strict=True):
        if piece.batches is not None:
            fields = tuple(name for name in fields if name != piece.batches.status)
        is_first = plan is planned[0][0]
        # ``ordered`` asks the rules to preserve the order of the piece's input rows. The first
        # piece has only one input row. A body (``batches`` is set) need not ask, because a writing
        # subquery keeps the order by itself.
        ordered = not is_first and piece.batches is None
        plan = rewrite_plan(plan, fields, statistics, query.is_optimized, is_first, ordered)
        read_columns = argument_names(plan, fields)
        columns = {name: _kind(input_scope[name]) for name in input_scope if name in read_columns}
        nulls: tuple[tuple[str, Kind], ...] = ()
        if piece.batches is not None:
            assert isinstance(plan, p.Apply), "no rule wraps a plan's first step"
            nulls = tuple((name, Kind(kind)) for name, kind in plan.names)
        rewritten.append(PlannedPiece(plan, columns, fields, nulls))
        fields = tuple(columns)
    return rewritten[::-1]


def _kind(kind: Kind | None) -> Kind | None:
    """The kind of a column that one piece passes to the next, or None if it is unknown.

    Only NODE and RELATIONSHIP are kept, because the planner's other kinds are approximations.
    """
    return kind if kind is Kind.NODE or kind is Kind.RELATIONSHIP else None
