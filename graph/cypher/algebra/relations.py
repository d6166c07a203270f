"""The logical plan: clauses as operators from one relation to the next.

    MATCH            join with a whole pattern; with OPTIONAL, a left outer join
    WITH, RETURN     projection or grouping, DISTINCT, order, limit and selection
    UNWIND           unnest
    CALL { }         dependent join

A ``Relation`` is what is known of the rows between two of them. It is derived once for a clause.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import reduce
from typing import Any, NamedTuple

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.failures import is_total_match, type_of
from rayft.graph.cypher.algebra.types import ANY, Types, is_constant, pattern_types
from rayft.graph.cypher.analysis.subqueries import imported_names
from rayft.graph.cypher.plan import HIDDEN
from rayft.graph.cypher.syntax.kinds import element
from rayft.graph.cypher.syntax.trees import UPDATING, aggregates, conjuncts, returns_rows
from rayft.graph.cypher.syntax.variables import all_of, descendants

__all__ = [
    "Items",
    "Operation",
    "Relation",
    "groups",
    "imports_of",
    "is_map",
    "items_of",
    "may_fail",
    "only_reads",
    "projecting",
    "relation_behind",
    "selecting",
]

Items = dict[str, s.Expression]


class Relation(NamedTuple):
    """The columns of some rows.

    ``imported`` come from around a subquery, and stay whatever is projected. ``constants`` have the
    value of such an expression in every row.
    """

    columns: Types
    imported: Types
    constants: Mapping[str, s.Expression]

    @property
    def identity(self) -> Items:
        """The items that hand on each column which ``*`` means."""
        return {name: s.Variable(name) for name in self.columns if not name.startswith(HIDDEN)}


class Operation(NamedTuple):
    """A clause with its input and its output."""

    clause: Any
    before: Relation
    after: Relation


def items_of(projection: s.Projection, before: Relation) -> Items:
    """The value of each column of a projection, with ``*`` written out."""
    own = {item.name: item.expression for item in projection.items}
    return before.identity | own if projection.star else own


def projecting(
    items: Items, where: s.Expression | None = None, *, distinct: bool = False
) -> s.With:
    """The clause ``WITH items WHERE where``."""
    listed = tuple(s.ProjectionItem(value, name, True) for name, value in items.items())
    return s.With(s.Projection(listed, False, distinct, (), None, None), where)


def groups(projection: s.Projection) -> bool:
    """Whether a projection aggregates."""
    parts: tuple[Any, ...] = (*projection.items, *projection.order_by)
    return any(type(p.expression) is not s.Variable and aggregates(p.expression) for p in parts)


def is_map(projection: s.Projection) -> bool:
    """Whether a projection gives one row for each row, in their order."""
    is_cut = projection.skip or projection.limit
    return not (is_cut or projection.distinct or projection.order_by or groups(projection))


def only_reads(tree: Any) -> bool:
    """Whether some clauses neither write, call a procedure, nor commit."""
    effects = (*UPDATING, s.CallProcedure, s.InTransactions)
    return not any(isinstance(node, effects) for node in descendants(tree))


def relation_behind(before: Relation, clause: s.Clause) -> Relation:
    """The output of a clause."""
    columns, added = before.columns, dict[str, str]()
    match clause:
        case s.With() | s.Return():
            return _projected(before, items_of(clause.projection, before))
        case s.Match() | s.Create():
            added = pattern_types(clause.patterns)
        case s.Merge():
            added = pattern_types((clause.pattern,))
        case s.Unwind():
            added = {clause.variable: element(type_of(clause.source, columns) or ANY)}
        case s.CallProcedure():
            added = {name: ANY for _, name in clause.yields or ()}
        case s.CallSubquery():
            added = _returned(clause, before)
    constants = {name: value for name, value in before.constants.items() if name not in added}
    columns = {**added, **columns} if isinstance(clause, s.Match) else {**columns, **added}
    if constants and not only_reads(clause):  # a write may change ``$node.key``
        constants = {n: v for n, v in constants.items() if type(v) in (s.Literal, s.Parameter)}
    if isinstance(clause, (s.Match, s.Unwind, s.Create, s.Merge, s.Set)) or only_reads(clause):
        return Relation(columns, before.imported, constants)
    # An entity may have been deleted, and then it is an error to read it.
    return Relation(dict.fromkeys(columns, ANY), dict.fromkeys(before.imported, ANY), constants)


def _projected(before: Relation, items: Items) -> Relation:
    columns = {name: type_of(value, before.columns) or ANY for name, value in items.items()}
    constants = {}
    for name, value in items.items():
        known = before.constants.get(value.name) if isinstance(value, s.Variable) else value
        if known is not None and is_constant(known):
            constants[name] = known
    return Relation({**before.imported, **columns}, before.imported, constants)


def _returned(call: s.CallSubquery, before: Relation) -> dict[str, str]:
    """The columns that a subquery adds."""
    status = call.transactions and call.transactions.status
    found = {status: ANY} if status else {}
    for part in call.query.parts if returns_rows(call.query) else ():
        names = imports_of(call, part, before)
        seen = {name: before.columns.get(name, ANY) for name in names}
        first = Relation(seen, {} if call.imports is None else seen, {})
        last: Any = part.clauses[-1]
        inside = reduce(relation_behind, part.clauses[:-1], first)
        for name, value in items_of(last.projection, inside).items():
            kind = type_of(value, inside.columns) or ANY
            found[name] = kind if found.get(name, kind) == kind else ANY
    return found


def imports_of(call: s.CallSubquery, part: s.SingleQuery, before: Relation) -> tuple[str, ...]:
    """The columns that a part of a subquery begins with."""
    if call.imports is not None and not call.everything:
        return tuple(variable.name for variable in call.imports)
    names = () if call.everything else imported_names(part)
    return () if names is None else names or tuple(before.identity)


def selecting(clause: Any, test: s.Expression) -> Any:
    """A MATCH or WITH with one more condition."""
    return replace(clause, where=all_of([*conjuncts(clause.where), test]))


def may_fail(match: Any, rows: Relation) -> bool:
    """Whether a clause is a MATCH that must see just its own rows, as a check of rights does."""
    return type(match) is s.Match and not is_total_match(match.patterns, match.where, rows.columns)
