"""Compiles the remainder of a pattern on first use.

The remainder is the part of the pattern that is still unmatched at a plan step. It is needed when
an expression fails at that step (``planner/matching/remainders.py``).
"""

from collections.abc import Hashable

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.compiler.base import Columns, Compiler
from rayft.graph.cypher.operators.base import Execution, Operator
from rayft.graph.cypher.operators.deferred_errors import KeyGuardOperator
from rayft.graph.cypher.operators.remainders import RemainderCheck, RemainderQuery
from rayft.graph.cypher.planner.matching.remainder_plans import RemainderPlanner
from rayft.graph.cypher.planner.matching.remainders import PatternRemainder
from rayft.graph.cypher.planner.statistics import statistics_of
from rayft.graph.cypher.rules import rewrite_plan
from rayft.graph.cypher.syntax import Expression
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.values.vector import Chunk, Kind

_PLANS = {
    RemainderQuery.MATCHING_ROWS: RemainderPlanner.matching_rows,
    RemainderQuery.FAILING_WALKS: RemainderPlanner.failing_walks,
    RemainderQuery.CHECKED_PATHS: RemainderPlanner.checked_paths,
}
_ENTITIES = (Kind.NODE, Kind.RELATIONSHIP)
# Inputs share a plan if their row counts differ by a factor of less than about 2 ** _SIZE_BITS.
_SIZE_BITS = 5


def remainder_check(compiler: Compiler, step: p.FallibleStep) -> RemainderCheck | None:
    """Build the check of whether a row that fails at ``step`` matches the rest of the pattern.

    Returns None if the step has no remainder.
    """
    if not isinstance(remainder := step.remainder, PatternRemainder):
        return None
    operators: dict[Hashable, Operator] = {}  # no lock: at worst, two threads compile the same plan

    def prepare(query: RemainderQuery, execution: Execution, rows: Chunk) -> tuple[Operator, Chunk]:
        """Return the operator for ``query``, and the columns of ``rows`` that it takes."""
        names = remainder.unmatched.names | free_variables(rejecting_test(step))
        vectors = {n: v for n, v in rows.columns.items() if n in names or n == p.REMAINDER_RESULT}
        columns = {name: v.kind if v.kind in _ENTITIES else None for name, v in vectors.items()}
        key = query, rows.length.bit_length() // _SIZE_BITS, *columns.items()
        if key not in operators:
            statistics = statistics_of(execution.context.root)
            plan = _PLANS[query](RemainderPlanner(remainder, statistics, columns, rows.length))
            plan = rewrite_plan(plan, (p.REMAINDER_RESULT,), statistics, one_row=False)
            remainder_compiler = Compiler(
                plan, compiler.procedures, compiler.functions, compiler.methods
            )
            operators[key] = remainder_compiler.compile(plan, columns)[0]
        return operators[key], Chunk(vectors, rows.length)

    reads_path = remainder.steps is not None and remainder.steps.reads_path
    return RemainderCheck(prepare, can_check_paths=not reads_path)


def rejecting_test(step: p.FallibleStep) -> Expression | None:
    """A path search's predicate on each hop, in a form that rejects the hop on an error."""
    if not isinstance(remainder := step.remainder, PatternRemainder) or remainder.steps is None:
        return None
    return remainder.steps.applied(failure_passes=False).test


def guarded_input(
    compiler: Compiler, step: p.FallibleStep, outer: Columns
) -> tuple[Operator, Columns]:
    """Compile a step's input, with a guard against errors in the step's lookup keys.

    The guard drops a row whose key raises an error if the row cannot match the pattern anyway.
    """
    source, columns = compiler.compile(step.input, outer)
    remainder = step.remainder
    if not isinstance(remainder, PatternRemainder) or not (remainder.keys or remainder.labels):
        return source, columns
    keys = [key for key in remainder.keys if free_variables(key) <= columns.keys()]
    compiled = tuple(compiler.expression(key, columns) for key in keys)
    labels = compiler.optional(remainder.labels, columns)
    return KeyGuardOperator(source, compiled, labels, remainder_check(compiler, step)), columns
