"""Splits the write of a procedure's result into several transactions if it is too large for one.

A procedure such as ``gds.fastRP.write`` learns the size of its result as it runs. If that exceeds
the limit of a transaction, and the caller allows it, the procedure writes nothing, and leaves the
parts of its write in ``Result.parts``. The caller then runs them as it runs the batches of
``CALL { } IN TRANSACTIONS`` (``in_transactions.py``). A large projection is committed in the same
way, but is visible only after its last part (``graph/gds/split_changes.py``).
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.operators.base import Execution, Operator
from rayft.graph.cypher.runtime.budget import WritePart
from rayft.graph.cypher.statements.prepared import Prepared
from rayft.graph.cypher.syntax import CallProcedure, Mode, Query, Return, With
from rayft.graph.cypher.syntax.variables import has_pattern
from rayft.graph.errors import GraphError
from rayft.graph.notifications import Notification
from rayft.graph.result import Result
from rayft.graph.storage.store import Root
from rayft.graph.transactions.in_transactions import BatchStep

if TYPE_CHECKING:
    from rayft.graph.cypher.operators.writes import procedure_writes
else:
    procedure_writes = LazyModule("rayft.graph.cypher.operators.writes.procedure_writes")


def may_split(prepared: Prepared) -> bool:
    """Whether a statement is one call of ``gds`` whose writes no later clause can read.

    A statement that only changes projections is checked as it runs (``UserCatalog``).
    """
    shape = prepared.shape
    statement = prepared.shape.statement
    if not shape.analysed.only_gds_writes or shape.pieces:
        return False
    if prepared.only_catalog:
        return True
    assert isinstance(statement, Query), "only a query calls procedures"
    clauses = [clause for part in statement.parts for clause in part.clauses]
    others = [clause for clause in clauses if not isinstance(clause, Return | With)]
    is_one_call = len(others) == 1 and isinstance(others[0], CallProcedure)
    return is_one_call and not has_pattern(tuple(clauses))


def _after_commit(error: GraphError) -> GraphError:
    """Reword an error that came after the projection's last part was committed."""
    cause = error.message if error.parts is None else error.parts.cause
    return GraphError(f"{cause} The projection was committed before that.", code=error.code)


class _PartOperator(Operator):
    """Writes one part, and gives no rows."""

    part: WritePart

    def run(self, execution: Execution) -> Iterator[Any]:
        self.part.write(procedure_writes.ProcedureWrites(execution))
        yield from ()


class SplitWrite:
    """The transactions that write the parts of a result. It is used like a ``BatchedStatement``.

    ``batches`` counts the committed parts, and so is also the index of the next one.
    """

    is_concurrent = False

    def __init__(self, prepared: Prepared, parameters: Mapping[str, Any], result: Result) -> None:
        self.batches = self.steps = 0
        self.parameters = parameters
        self._prepared = replace(prepared, fields=(), mode=Mode.RUN, held=True)
        self._result = result
        # The number of transactions at the start that only fill a projection's draft.
        self.draft_count = len(result.parts) - 1 if result.parts[0].is_projection else 0

    def next(self, root: Callable[[], Root]) -> BatchStep | None:
        """The next part's transaction, or None at the end."""
        if self.batches == len(self._result.parts):
            return None
        operator = _PartOperator(self._result.parts[self.batches])
        return BatchStep(replace(self._prepared, operator=operator), False)

    def next_concurrent(self, _: int) -> BatchStep | None:
        """A part waits until the one before it is committed."""
        return None

    def done(self, result: Result, name: str) -> None:
        """Record that the current part was committed."""
        assert self._result.counters is not None and result.counters is not None, "both write"
        self._result.counters.add(result.counters)
        self.batches = self.steps = self.batches + 1

    def failed(self, error: GraphError, name: str) -> None:
        """End the statement with the error of the current part."""
        raise error

    def ended(self, error: GraphError) -> GraphError:
        """Extend the error that aborts the statement to say how much stays written."""
        if self._result.parts[0].is_projection:
            return error if self.batches < len(self._result.parts) else _after_commit(error)
        rows = [part.rows for part in self._result.parts]
        message = error.message
        if self.batches and error.parts is not None:  # its outcome would be that nothing was done
            message = f"{error.parts.cause} {error.parts.remedy}".rstrip()
        return GraphError(
            f"{message} The result is too large for one transaction, and the first "
            f"{sum(rows[: self.batches]):,} of its {sum(rows):,} rows stay written. "
            f"(Transactions committed: {self.batches})",
            code=error.code,
        )

    def result(self) -> Result:
        """The statement's result, after the last part."""
        self._result.parts = ()
        return self._result

    def notifications(self, root: Root) -> tuple[Notification, ...]:
        return self._result.notifications
