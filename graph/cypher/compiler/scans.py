"""Compiles the plan nodes for scans, index lookups and the parallel execution of scans.

Each function takes the compiler, the node, and the columns ``outer`` of the plan's argument. It
returns the operator and its output columns (``base.py``).
"""

from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import IndexScan
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.compiler.remainders import guarded_input, remainder_check
from rayft.graph.cypher.operators import index_scans, rows, scans
from rayft.graph.cypher.operators.access_union import AccessUnionOperator
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.gather import GatherOperator
from rayft.graph.cypher.operators.index_scans import IndexTarget
from rayft.graph.cypher.operators.morsels import InMorselOperator
from rayft.graph.cypher.operators.row_counts import PredicateEstimate
from rayft.graph.storage.schema import POINT, RANGE
from rayft.graph.values.vector import Kind

if TYPE_CHECKING:
    from rayft.graph.cypher.compiler import reducers
    from rayft.graph.cypher.operators import labels
else:
    reducers = LazyModule("rayft.graph.cypher.compiler.reducers")
    labels = LazyModule("rayft.graph.cypher.operators.labels")


def _nodes_scan(
    compiler: Compiler, plan: p.AllNodesScan | p.NodeLabelScan, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    label = plan.label if isinstance(plan, p.NodeLabelScan) else None
    equal = None
    if plan.equal is not None:
        equal = plan.equal[0], compiler.expression(plan.equal[1], columns)
    operator = scans.NodeScanOperator(source, plan.variable, label, equal)
    return operator, {**columns, plan.variable: Kind.NODE}


def _access_union(
    compiler: Compiler, plan: p.AccessUnion, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    parts = tuple(compiler.inner(part, columns, plan.row)[0] for part in plan.parts)
    kind = Kind.NODE if plan.entity == "node" else Kind.RELATIONSHIP
    operator = AccessUnionOperator(source, plan, kind, parts, remainder_check(compiler, plan))
    return operator, {**columns, plan.variable: kind}


def _dynamic_label(
    compiler: Compiler, plan: p.DynamicLabelScan, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    names = compiler.expression(plan.names, columns)
    values = compiler.items(plan.values, columns)
    operator = labels.DynamicLabelOperator(source, plan.variable, names, plan.every, dict(values))
    return operator, {**columns, plan.variable: Kind.NODE}


def _dynamic_type(
    compiler: Compiler, plan: p.DynamicTypeScan, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    names = compiler.expression(plan.names, columns)
    operator = labels.DynamicTypeOperator(source, plan.variable, names, plan.every)
    return operator, {**columns, plan.variable: Kind.RELATIONSHIP}


def _members(compiler: Compiler, plan: IndexScan, *keys: str, kind: str = RANGE) -> IndexTarget:
    """Describe the index that a lookup reads, and how the lookup handles errors in its keys."""
    return IndexTarget(
        plan.variable,
        plan.entity,
        plan.label,
        keys,
        kind,
        plan.timing,
        remainder_check(compiler, plan),
    )


def _index_seek(compiler: Compiler, plan: p.IndexSeek, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    values = tuple(compiler.expression(value, columns) for value in plan.values)
    members = _members(compiler, plan, *plan.keys)
    rows_per_input = plan.rows / max(plan.input.rows, 1.0)
    estimate = None if plan.unique else PredicateEstimate(plan.predicate, rows_per_input)
    operator = index_scans.IndexSeekOperator(source, members, values, estimate)
    return operator, {**columns, plan.variable: members.vector}


def _index_in(compiler: Compiler, plan: p.IndexIn, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    members = _members(compiler, plan, plan.key)
    values = compiler.expression(plan.values, columns)
    operator = index_scans.IndexInOperator(source, members, (values,))
    return operator, {**columns, plan.variable: members.vector}


def _index_range(
    compiler: Compiler, plan: p.IndexRange, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    members = _members(compiler, plan, *plan.keys)
    given = tuple(compiler.expression(value, columns) for value in plan.given)
    if plan.reducers:
        operator = reducers.reduced_range(compiler, plan, source, members, given, columns)
    else:
        operator = index_scans.IndexRangeOperator(source, members, given, plan.shape)
    return operator, {**columns, plan.variable: members.vector}


def _index_area(compiler: Compiler, plan: p.IndexArea, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    members = _members(compiler, plan, plan.key, kind=POINT)
    values = tuple(compiler.expression(value, columns) for value in plan.values)
    operator = index_scans.IndexAreaOperator(source, members, values, plan.shape)
    return operator, {**columns, plan.variable: members.vector}


def _index_search(
    compiler: Compiler, plan: p.IndexSearch, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    members = _members(compiler, plan, plan.key, kind=plan.kind)
    value = compiler.expression(plan.value, columns)
    operator = index_scans.IndexSearchOperator(source, members, (value,), plan.comparison)
    return operator, {**columns, plan.variable: members.vector}


def _id_seek(compiler: Compiler, plan: p.IdSeek, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = guarded_input(compiler, plan, outer)
    value = compiler.expression(plan.value, columns)
    kind = Kind.NODE if plan.entity == "node" else Kind.RELATIONSHIP
    operator = scans.IdSeekOperator(
        source, plan.variable, value, plan.many, kind, plan.timing, remainder_check(compiler, plan)
    )
    return operator, {**columns, plan.variable: kind}


def _relationship_scan(
    compiler: Compiler, plan: p.RelationshipScan, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    operator = scans.RelationshipScanOperator(
        source, plan.variable, plan.source, plan.target, plan.types, plan.direction
    )
    added: Columns = {
        plan.variable: Kind.RELATIONSHIP,
        plan.source: Kind.NODE,
        plan.target: Kind.NODE,
    }
    return operator, {**columns, **added}


def _count_store(
    compiler: Compiler, plan: p.CountStore, outer: Columns
) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    operator = rows.CountStoreOperator(source, plan.name, plan.what, plan.label, plan.types)
    return operator, {**columns, plan.name: Kind.INT}


def _gather(compiler: Compiler, plan: p.Gather, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    return GatherOperator(source, plan), columns


def _in_part(compiler: Compiler, plan: p.InPart, outer: Columns) -> tuple[Operator, Columns]:
    source, columns = compiler.compile(plan.input, outer)
    return InMorselOperator(source, plan.variable), columns


METHODS: Methods = {
    p.Gather: _gather,
    p.InPart: _in_part,
    p.AllNodesScan: _nodes_scan,
    p.NodeLabelScan: _nodes_scan,
    p.AccessUnion: _access_union,
    p.DynamicLabelScan: _dynamic_label,
    p.DynamicTypeScan: _dynamic_type,
    p.IndexSeek: _index_seek,
    p.IndexIn: _index_in,
    p.IndexRange: _index_range,
    p.IndexSearch: _index_search,
    p.IndexArea: _index_area,
    p.IdSeek: _id_seek,
    p.RelationshipScan: _relationship_scan,
    p.CountStore: _count_store,
}
