"""Compiles an ordered index scan that has semi-join reducers.

A *reducer* searches from a known node of a later pattern, so that the scan can skip the nodes that
cannot match (``rules/semi_join_reducers.py``).
"""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.compiler.base import Columns, Compiler
from rayft.graph.cypher.compiler.searches import step_value
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.index_scans import IndexTarget
from rayft.graph.cypher.operators.paths.steps import Steps
from rayft.graph.cypher.operators.reducers import (
    CompiledChain,
    CompiledHop,
    CompiledReducer,
    ReducedRangeOperator,
)
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.storage.schema import NODE


def reduced_range(
    compiler: Compiler,
    plan: p.IndexRange,
    source: Operator,
    members: IndexTarget,
    given: tuple[Compiled, ...],
    columns: Columns,
) -> Operator:
    """Return the operator of a scan whose input ``source`` has ``columns``."""
    reducers = tuple(
        CompiledReducer(tuple(_chain(compiler, chain, columns) for chain in one.chains))
        for one in plan.reducers
    )
    return ReducedRangeOperator(source, members, given, plan.shape, reducers)


def _chain(compiler: Compiler, chain: p.ReducerChain, columns: Columns) -> CompiledChain:
    start = chain.start
    hops = tuple(_hop(compiler, hop, columns) for hop in chain.hops)
    if not isinstance(start, p.NodeLookup):
        # ``start`` is the predicate ``STEP IN list``, so its right side gives the start nodes.
        nodes = compiler.expression(start.right, columns)
        return CompiledChain(None, (nodes,), hops, chain.decides)
    values = tuple(compiler.expression(value, columns) for value in start.values)
    lookup = IndexTarget(p.STEP, NODE, start.label, start.keys)
    return CompiledChain(lookup, values, hops, chain.decides)


def _hop(compiler: Compiler, hop: p.ReducerHop, columns: Columns) -> CompiledHop:
    test = step_value(compiler, hop.test, columns)
    steps = Steps(hop.types or None, hop.direction, hop.minimum, hop.maximum, test)
    return CompiledHop(steps, hop.reverse, step_value(compiler, hop.source_test, columns))
