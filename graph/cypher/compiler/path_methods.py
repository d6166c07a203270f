"""Compiles the plan nodes that compute a result over many paths without enumerating the paths."""

from collections.abc import Sequence
from functools import partial, reduce

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import argument_names
from rayft.graph.cypher.algebra.properties import streams_in_order
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.compiler.searches import step_value
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.paths.methods.base import MethodParts, RowTest
from rayft.graph.cypher.operators.paths.methods.best import BestPathsOperator
from rayft.graph.cypher.operators.paths.methods.cycles import OnCycleOperator
from rayft.graph.cypher.operators.paths.methods.folds import CompiledFold, CompiledPenalty
from rayft.graph.cypher.operators.paths.methods.meetings import ROW, CommonEndsOperator
from rayft.graph.cypher.operators.paths.methods.summary import PathSummaryOperator
from rayft.graph.cypher.operators.paths.reach import ReachOperator
from rayft.graph.cypher.operators.paths.shortest import ShortestPathOperator
from rayft.graph.cypher.operators.paths.steps import Steps, StepValue
from rayft.graph.cypher.operators.paths.variable import VariableExpandOperator
from rayft.graph.cypher.syntax.trees import substitute
from rayft.graph.values.vector import Kind


def _summary(compiler: Compiler, plan: p.PathSummary, outer: Columns) -> tuple[Operator, Columns]:
    source, given = compiler.compile(plan.input, outer)
    parts, columns = _parts(compiler, plan, [measure.fold for measure in plan.measures], given)
    counts: Columns = {} if plan.count is None else {plan.count: Kind.INT}
    return PathSummaryOperator(source, parts, plan), columns | dict.fromkeys(plan.added) | counts


def _best(compiler: Compiler, plan: p.BestPaths, outer: Columns) -> tuple[Operator, Columns]:
    folds = [plan.fold] if plan.second is None else [plan.fold, plan.second]
    source, given = compiler.compile(plan.input, outer)
    parts, columns = _parts(compiler, plan, folds, given)
    accepts = _test(compiler, plan.accepts, columns, plan.row)
    page_size = compiler.optional(plan.page_size, {})
    count = compiler.expression(plan.count, {})
    return BestPathsOperator(source, parts, plan, count, accepts, page_size), columns


def _on_cycle(compiler: Compiler, plan: p.OnCycle, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    test = step_value(compiler, plan.test, columns)
    steps = Steps(plan.types or None, plan.direction, 1, None, test)
    search = None if plan.search is None else compiler.compile(plan.search, columns)[0]
    return OnCycleOperator(source, plan, steps, search), columns


def _common_ends(
    compiler: Compiler, plan: p.CommonEnds, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    listing, _ = compiler.inner(plan.listing, columns, ROW)
    return CommonEndsOperator(source, plan, listing), columns | {plan.target: Kind.NODE}


def _parts(
    compiler: Compiler, plan: p.PathMethod, folds: Sequence[p.PathFold], given: Columns
) -> tuple[MethodParts, Columns]:
    """Compile what all path methods share. Also return the output columns of the expansion.

    That is the plain expansion (``listing``), which is the fallback, the test of the end nodes, and
    the ``folds``: values that are accumulated along a path. ``given`` are the input columns.
    """
    listing, columns = compiler.compile(plan.listing, given)
    assert isinstance(listing, (ReachOperator, ShortestPathOperator, VariableExpandOperator))
    step = plan.expansion
    ends = _test(compiler, plan.ends, given | {step.target: Kind.NODE}, plan.row)
    compiled = tuple(_fold(compiler, fold, step, given) for fold in folds)
    values = [value for fold in compiled for value in (fold.first, fold.term, fold.last)]
    # The input columns on which the result for a row depends.
    context = {name for value in (listing.steps.test, *values) if value for name in value.columns}
    context |= {*step.distinct_from}
    if step.only_shortest:  # each pair of ends has a subgraph of its own
        context |= {step.source, step.target}
    if plan.ends is not None:
        context |= argument_names(plan.ends, ()) - {step.target}
    return MethodParts(step, listing, ends, compiled, tuple(sorted(context))), columns


def _test(compiler: Compiler, plan: p.Plan | None, columns: Columns, row: str) -> RowTest | None:
    """Compile a plan that tests rows: a row passes if the plan gives a result for it."""
    if plan is None:
        return None
    operator, _ = compiler.inner(plan, columns, row)
    return RowTest(operator, row, streams_in_order(plan, renumbered=True))


def _fold(
    compiler: Compiler, fold: p.PathFold, step: p.VariableExpand, columns: Columns
) -> CompiledFold:
    """Compile a value that is accumulated along a path, such as its cost."""

    def at_node(operands: tuple[s.Expression, ...], node: str) -> s.Expression | None:
        """Combine the operands for one end node into an expression that reads it as ``STEP``."""
        if not operands:
            return None
        value = reduce(partial(_combined, fold.operator), operands)
        return substitute(value, {s.Variable(node): s.Variable(p.STEP)})

    values = at_node(fold.at_source, step.source), fold.term, at_node(fold.at_target, step.target)
    first, term, last = (step_value(compiler, value, columns) for value in values)
    assert first is not None and term is not None
    from_zero = fold.at_source in ((s.Literal(0),), (s.Literal(0.0),)) and last is None
    is_plain_sum = (
        fold.operator == "+" and from_zero and term.uses == {p.EDGE} and not fold.operations
    )

    def of_step(value: s.Expression) -> StepValue:
        compiled = step_value(compiler, value, columns)
        assert compiled is not None
        return compiled

    operations = tuple((how, of_step(operand)) for how, operand in fold.operations)
    divisions = tuple(map(of_step, fold.divisions))
    penalty = None
    if (written := fold.penalty) is not None:
        rest = _fold(compiler, written.rest, step, columns)
        penalty = CompiledPenalty(written.per_step.value, rest, written.precedes_target)
    return CompiledFold(
        fold.operator,
        first,
        term,
        last,
        is_plain_sum,
        fold.begins_at_target,
        operations,
        divisions,
        penalty,
    )


def _combined(operator: str, left: s.Expression, right: s.Expression) -> s.Expression:
    """Build the sum, product, minimum or maximum of two expressions."""
    if operator in ("+", "*"):
        return s.Binary(operator, left, right)
    less, more = (left, right) if operator == "min" else (right, left)
    return s.Case(
        None, ((s.Binary("<=", left, right), less), (s.Binary(">", left, right), more)), None
    )


METHODS: Methods = {
    p.BestPaths: _best,
    p.CommonEnds: _common_ends,
    p.OnCycle: _on_cycle,
    p.PathSummary: _summary,
}
