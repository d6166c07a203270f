"""Compiles the plan nodes that repeat paths and select among them."""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import steps
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.compiler.remainders import remainder_check
from rayft.graph.cypher.compiler.searches import step_value
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.paths.automaton import Automaton
from rayft.graph.cypher.operators.paths.repeat import RepeatOperator, RepeatPlan, StepNodesOperator
from rayft.graph.cypher.operators.paths.select import SelectPathsOperator
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.cypher.syntax import Direction, PathMode
from rayft.graph.values.vector import Kind


def _repeat(compiler: Compiler, plan: p.Repeat, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    inner, inner_columns = compiler.inner(plan.inner, {**columns, plan.begin: Kind.NODE}, plan.row)
    lists = []
    for name in plan.lists:
        kind = inner_columns[name]
        assert kind is Kind.NODE or kind is Kind.RELATIONSHIP
        lists.append((name, kind))
    repeated = RepeatPlan(
        inner,
        plan.row,
        plan.begin,
        plan.end,
        plan.steps,
        tuple(lists),
        plan.minimum,
        plan.maximum,
        plan.distinct_from,
        plan.reach,
        remainder_check(compiler, plan),
    )
    operator = RepeatOperator(
        source,
        plan.source,
        plan.target,
        repeated.minimum,
        repeated.maximum,
        plan.relationships,
        into=plan.into,
        reverse=plan.reverse,
        width=len(repeated.steps),
        lists=repeated.lists,
        mode=plan.mode,
        plan=repeated,
    )
    columns = {**columns, plan.target: Kind.NODE, **dict.fromkeys(plan.lists, Kind.OBJECT)}
    if plan.relationships is not None:
        columns[plan.relationships] = Kind.OBJECT
    return operator, columns


def _step_nodes(compiler: Compiler, plan: p.StepNodes, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    names = [name for name in (plan.begins, plan.ends) if name is not None]
    operator = StepNodesOperator(source, plan.path, plan.begins, plan.ends)
    return operator, {**columns, **dict.fromkeys(names, Kind.OBJECT)}


def _select_paths(
    compiler: Compiler, plan: p.SelectPaths, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    inner, inner_columns = compiler.inner(plan.inner, columns, plan.row)
    quick = None if plan.quick is None else compiler.inner(plan.quick, columns, plan.row)[0]
    operator = SelectPathsOperator(
        source,
        inner,
        plan.row,
        plan.path,
        compiler.expression(plan.count, columns),
        plan.names,
        plan.parts,
        Automaton(tuple((t, _steps(compiler, t, columns)) for t in plan.automaton), plan.ends),
        groups=plan.groups,
        repeats=any(
            isinstance(step, (p.Repeat, p.VariableExpand)) and step.mode is PathMode.WALK
            for step in steps(plan.inner)
        ),
        quick=quick,
    )
    return operator, {**columns, **{name: inner_columns[name] for name in plan.names}}


def _steps(compiler: Compiler, transition: p.Transition, columns: Columns) -> Steps:
    test = step_value(compiler, transition.test, columns)
    return Steps(transition.types or None, transition.direction or Direction.BOTH, 1, 1, test)


METHODS: Methods = {
    p.Repeat: _repeat,
    p.StepNodes: _step_nodes,
    p.SelectPaths: _select_paths,
}
