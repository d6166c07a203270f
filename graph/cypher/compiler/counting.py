"""Compiles the plan node that counts the matches of a pattern."""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import keys_read
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.counting.loading import CompiledPattern
from rayft.graph.cypher.operators.counting.operator import CountMatchesOperator
from rayft.graph.cypher.plan.terms import terms_of
from rayft.graph.cypher.syntax import ListLiteral
from rayft.graph.values.vector import Kind


def _count_matches(
    compiler: Compiler, plan: p.CountMatches, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    inner, _ = compiler.compile(plan.inner, columns)
    links = plan.pattern.links
    kinds: Columns = dict.fromkeys(plan.pattern.nodes, Kind.NODE)
    kinds |= {link.relationship: Kind.RELATIONSHIP for link in links}
    tests = [[compiler.expression(test, kinds) for test in link.tests] for link in links]
    values = [compiler.expression(measure.value, kinds) for measure in plan.measures]
    expressions = (
        *(test for link in links for test in link.tests),
        *(m.value for m in plan.measures),
    )
    parts = [
        (tested, compiler.compile(part, {tested.node: Kind.NODE, tested.row: Kind.INT})[0])
        for tested, part in zip(plan.tested, plan.parts, strict=True)
    ]
    # The inclusion-exclusion terms for graphs without and with self-loops.
    terms = terms_of(plan.pattern, loops=False), terms_of(plan.pattern)
    # ``keys_read`` takes a plan node, so wrap the expressions in a filter that never runs.
    keys = keys_read(p.Filter(p.Argument(), ListLiteral(expressions)))
    compiled = CompiledPattern(plan.pattern, terms, tests, values, keys, parts)
    output_columns = {name: columns[name] for name in plan.kept if name in columns}
    operator = CountMatchesOperator(source, inner, plan, compiled, tuple(output_columns))
    output_columns |= dict.fromkeys(plan.outputs, Kind.NODE)
    output_columns |= dict.fromkeys(measure.name for measure in plan.measures)
    return operator, output_columns if plan.weight is None else {
        **output_columns,
        plan.weight: Kind.INT,
    }


METHODS: Methods = {p.CountMatches: _count_matches}
