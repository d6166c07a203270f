"""The syntax tree nodes for CALL { }, FOREACH and FINISH."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rayft.graph.cypher.syntax.clauses import Clause
from rayft.graph.cypher.syntax.expressions import Expression, Variable

if TYPE_CHECKING:
    from rayft.graph.cypher.syntax.statements import Query


@dataclass(frozen=True, slots=True)
class InTransactions:
    """``IN [n CONCURRENT] TRANSACTIONS [OF rows ROWS] [ON ERROR ...] [REPORT STATUS AS status]``.

    ``on_error`` is ``fail``, ``continue`` or ``break``. ``retried`` is true for ON ERROR RETRY.
    """

    rows: Expression | None = None
    concurrency: Expression | None = None
    on_error: str = "fail"
    status: str | None = None
    retried: bool = False


@dataclass(frozen=True, slots=True)
class CallSubquery(Clause):
    """``[OPTIONAL] CALL (imports) { query }``.

    ``imports`` are the variables in the parentheses. Without parentheses it is None, and each part
    of ``query`` imports variables by a leading WITH. ``everything`` is true for ``CALL (*)``.
    """

    query: Query
    imports: tuple[Variable, ...] | None
    everything: bool = False
    optional: bool = False
    transactions: InTransactions | None = None


@dataclass(frozen=True, slots=True)
class Foreach(Clause):
    """``FOREACH (variable IN source | clauses)``, which may contain only updating clauses."""

    variable: str
    source: Expression
    clauses: tuple[Clause, ...]


class Finish(Clause):
    """FINISH: the query runs to its end and returns nothing."""

    __slots__ = ()
