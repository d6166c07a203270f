"""The index advisor: finds missing indexes that would let a statement avoid a scan.

This is a what-if analysis: the statement is planned again with a hypothetical index on each
property that it names, and the indexes that this plan uses are recommended. So the advice covers
whatever the planner can do with an index, and never names an index that it would ignore.

An index spares only the scan. So it is not advised if the rows that it would select cost more.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from typing import Final, NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import keys_read
from rayft.graph.cypher.parser.lexer import ANY_NAMES, tokenize
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.planner.context import IndexUse
from rayft.graph.cypher.planner.planner import plan_query
from rayft.graph.cypher.planner.statistics import statistics_of
from rayft.graph.cypher.rules import rewrite_plan
from rayft.graph.cypher.runtime.grouping import value_counts
from rayft.graph.cypher.statements.prepared import Shape
from rayft.graph.cypher.syntax import FunctionCall, Query, Variable
from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.graph.cypher.syntax.variables import descendants
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import RANGE, TEXT

# Below this many nodes or relationships, a scan is about as fast as an index lookup.
_ENTITIES_MIN: Final = 1_000
# An index on a property with fewer distinct values is not selective enough.
_DISTINCT_MIN: Final = 10
# Comparing two embeddings takes about as long as scanning this many entities.
_SCANNED_PER_SIMILARITY: Final = 50
_SIMILARITIES: Final = ("vector.similarity.", "vector_distance", "gds.similarity.")
_SAMPLE_ROWS: Final = 256
# Limits on the property keys to try and on the statement's length, which keep the advice quick.
_NAMES_MAX: Final = 64
_TEXT_CHARS_MAX: Final = 16_384
_SCANS: Final = (p.AllNodesScan, p.NodeLabelScan, p.RelationshipScan)


class AdvisedIndex(NamedTuple):
    """An index on one property of the nodes with a label, or of the relationships of a type."""

    entity: str
    label: str
    key: str
    kind: str

    def exists(self, root: GraphReads) -> bool:
        indexes = root.indexes_on(self.entity, self.label)
        wanted = (self.entity, self.label, (self.key,), self.kind == TEXT)
        return any((i.entity, i.label, i.properties, i.kind == TEXT) == wanted for i in indexes)

    def __str__(self) -> str:
        label = cypher_name(self.label)
        key = cypher_name(self.key)
        index = "TEXT INDEX" if self.kind == TEXT else "INDEX"
        if self.entity == "node":
            return f"CREATE {index} FOR (n:{label}) ON (n.{key})"
        return f"CREATE {index} FOR ()-[r:{label}]-() ON (r.{key})"


def may_need_index(plan: p.Plan) -> bool:
    """Whether a plan has a scan, and a step that an index might make faster."""
    steps = walk(plan)
    return any(isinstance(node, _SCANS) for node in steps) and any(map(_may_gain, steps))


def advised_indexes(shape: Shape, root: GraphReads) -> tuple[AdvisedIndex, ...]:
    """Return the indexes that the root lacks and the statement's plan would use.

    Raises ``GraphError`` if the statement cannot be planned.
    """
    if not isinstance(shape.statement, Query) or len(shape.text) > _TEXT_CHARS_MAX:
        return ()
    if max(root.node_count, root.relationship_count) < _ENTITIES_MIN:
        return ()
    if not may_need_index(shape.executable(root).plan):
        return ()
    actual = statistics_of(root)
    tokens = tokenize(shape.text)
    # The property keys are the names after a dot, as in ``n.key``, or before a colon in a map.
    names = [
        value
        for at, (kind, value) in enumerate(zip(tokens.kinds, tokens.values, strict=True))
        if kind in ANY_NAMES and (tokens.kinds[at - 1] == "." or tokens.kinds[at + 1] == ":")
    ]
    keys = list(dict.fromkeys(names))[:_NAMES_MAX]
    kinds = (RANGE, TEXT) if {"CONTAINS", "ENDS"} & set(tokens.kinds) else (RANGE,)

    @cache
    def indexes(entity: str, label: str) -> tuple[IndexUse, ...]:
        existing = actual.indexes(entity, label)
        taken = {(index.keys, index.kind) for index in existing}
        imagined = _imagined(root, entity, label, keys, kinds)
        return (*existing, *(one for one in imagined if (one.keys, one.kind) not in taken))

    statistics = replace(actual, indexes=indexes)
    planned = plan_query(shape.statement, statistics, shape.procedures)
    plan = rewrite_plan(planned.plan, planned.fields, statistics)
    used = {index: step.rows for step in walk(plan) if (index := _index_of(step))}
    # If each selected row costs a similarity of vectors, advise only a very selective index.
    calls = (node for node in descendants(shape.statement) if isinstance(node, FunctionCall))
    if any(call.name.startswith(_SIMILARITIES) for call in calls):
        used = {
            index: rows
            for index, rows in used.items()
            if rows * _SCANNED_PER_SIMILARITY <= _count(root, index.entity, index.label)
        }
    return tuple(index for index in used if not index.exists(root))


def _count(root: GraphReads, entity: str, label: str) -> int:
    return root.label_count(label) if entity == "node" else root.type_count(label)


def _may_gain(step: p.Plan) -> bool:
    """Whether a step reads a property by which an index might select or order rows."""
    if isinstance(step, p.Aggregation):
        # An index's order only helps a min or max over all rows, or a grouping by a node.
        is_extreme = not step.keys and all(a.function in ("min", "max") for a in step.aggregates)
        if not is_extreme and not any(isinstance(key, Variable) for _, key in step.keys):
            return False
    return keys_read(step) != ()


def _imagined(
    root: GraphReads, entity: str, label: str, keys: list[str], kinds: tuple[str, ...]
) -> Iterator[IndexUse]:
    """Yield hypothetical indexes on those ``keys`` that are selective enough.

    Their sizes and numbers of distinct values are estimated from a sample.
    """
    count = _count(root, entity, label)
    if count < _ENTITIES_MIN:
        return
    if entity == "node":
        ids = root.some_nodes(label, _SAMPLE_ROWS)
        read = root.node_property
    else:
        ids = root.scan_relationships(label, 0, _SAMPLE_ROWS)[0][:_SAMPLE_ROWS]
        read = root.relationship_property
    for key in keys:
        counts = value_counts(read(ids, key))
        sampled_distinct = len(counts)
        sampled_values = sum(counts)
        if sampled_distinct >= _DISTINCT_MIN:
            size = count * sampled_values / len(ids)
            # If most sampled values repeat, assume that the sample has seen all distinct values.
            distinct = (
                sampled_distinct
                if 2 * sampled_distinct < sampled_values
                else count * sampled_distinct / len(ids)
            )
            for kind in kinds:
                yield IndexUse((key,), kind, False, size, distinct)


def _index_of(node: p.Plan) -> AdvisedIndex | None:
    """Return the single-property index that an operator uses to filter or order rows, if any."""
    if isinstance(node, p.IndexSearch):
        kind = TEXT if node.comparison.upper().startswith(("CONTAINS", "ENDS")) else RANGE
        return AdvisedIndex(node.entity, node.label, node.key, kind)
    if isinstance(node, p.IndexIn):
        return AdvisedIndex(node.entity, node.label, node.key, RANGE)
    if isinstance(node, p.IndexRange) and not (node.ordered or node.branches):
        limits = (node.range.low, node.range.high, node.range.prefix)
        if all(limit is None for limit in limits):
            return None
    if isinstance(node, (p.IndexSeek, p.IndexRange)) and len(node.keys) == 1:
        return AdvisedIndex(node.entity, node.label, node.keys[0], RANGE)
    return None
