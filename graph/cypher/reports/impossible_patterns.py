"""Warns of patterns that cannot match under the graph type, such as one with a reversed arrow.

A relationship pattern is impossible if its type requires one label at an end, the pattern has
another label there, and no node has both. The graph type does not forbid such a node, so the data
is checked for one. A statement without a warning is not examined again until the schema changes.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.analysis.remarks import REMARKS_MAX, Remark
from rayft.graph.cypher.statements.prepared import Shape
from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.graph.cypher.syntax.trees import all_nodes
from rayft.graph.storage.base.derived import derived
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP, SOURCE, TARGET, Schema

_REMEMBERED_MAX: Final = 4_096  # the maximum number of cached statements per schema
# At most this many nodes of the rarer label are scanned for a node with both labels.
_EXAMINED_NODES_MAX: Final = 65_536

# A relationship pattern, with the labels of its left and its right node.
_Hop = tuple[s.RelationshipPattern, set[str], set[str]]


@derived
def _cleared(schema: Schema) -> set[int]:
    """The schema's cache of statements that need no warning, as hashes of (text, restrictions)."""
    return set()


def impossible_patterns(shape: Shape, root: GraphReads) -> list[Remark]:
    """A remark for each relationship pattern of a statement that cannot match."""
    cleared = _cleared(root.schema)
    key = hash((shape.text, root.restrictions))
    if key in cleared or not (shape.text and isinstance(shape.statement, s.Query)):
        return []
    remarks = [
        Remark("impossible", reason, hop[0].position)
        for part in shape.statement.parts
        for hop in _hops_of(part)
        if (reason := _reason(root, hop))
    ]
    if not remarks:
        if len(cleared) >= _REMEMBERED_MAX:
            cleared.clear()  # cachetools would need a lock between threads
        cleared.add(key)
    return remarks[:REMARKS_MAX]


def _hops_of(query: s.SingleQuery) -> Iterator[_Hop]:
    """Yield a query's relationship patterns, up to the first clause that may change a label."""
    known: dict[str | None, set[str]] = defaultdict(set)  # the labels of variables
    for clause in query.clauses:
        nodes = list(all_nodes(clause))
        if any(
            isinstance(node, s.Create | s.Merge | s.SetLabels | s.RemoveLabels) for node in nodes
        ):
            return
        if isinstance(clause, s.With):
            items = clause.projection.items
            kept = {item.name for item in items if item.expression == s.Variable(item.name)}
            known = defaultdict(set, {name: known[name] for name in kept})
        elif isinstance(clause, s.Match) and not clause.optional:
            for node in (node for path in clause.patterns for node in path.nodes if node.variable):
                known[node.variable].update(node.labels)
        for path in (node for node in nodes if isinstance(node, s.PathPattern)):
            yield from _hops(path, known if isinstance(clause, s.Match | s.Return) else {})


def _hops(path: s.PathPattern, known: Mapping[str | None, set[str]]) -> Iterator[_Hop]:
    labels = [{*node.labels, *known.get(node.variable, ())} for node in path.nodes]
    for step, left, right in zip(path.relationships, labels, labels[1:], strict=False):
        if isinstance(step, s.RelationshipPattern) and step.types:
            yield step, left, right


def _reason(root: GraphReads, hop: _Hop) -> str:
    """Why a pattern cannot match; empty if it can."""
    step, source, target = hop
    is_directed = step.direction is not s.Direction.BOTH
    # A repeated step is judged only if it is directed, has one type, and has at least one hop.
    if step.hops and not (is_directed and step.hops[0] != 0 and len(step.types) == 1):
        return ""
    if step.direction is s.Direction.IN:
        source, target = target, source
    declared = []
    is_reversed = False
    for name in step.types:
        ends = {rule.kind: rule.type for rule in root.constraints_on(RELATIONSHIP, name)}
        # The labels that the graph type requires at the two ends, or "" if it requires none.
        start = ends.get(SOURCE, "")
        end = ends.get(TARGET, "")
        if _may_have(root, source, start) and _may_have(root, target, end):
            return ""
        is_reversed |= _may_have(root, target, start) and _may_have(root, source, end)
        declared.append(f"{_node(start)}-[:{cypher_name(name)}]->{_node(end)}")
    if is_reversed and not is_directed:
        return ""
    return " and ".join(declared) + (". Is the arrow reversed?" if is_reversed else ".")


def _node(label: str) -> str:
    return f"(:{cypher_name(label)})" if label else "()"


def _may_have(root: GraphReads, labels: set[str], required: str) -> bool:
    """Whether a node with ``labels`` may have the label ``required``, too."""
    if not required or required in labels:
        return True
    return all(_go_together(root, label, required) for label in labels)


def _go_together(root: GraphReads, label: str, other: str) -> bool:
    """Whether the schema implies both labels for some nodes, or a scan finds a node with both."""
    if _implying(root.schema, label) & _implying(root.schema, other):
        return True
    rare, common = sorted((label, other), key=root.label_count)
    start: int | None = 0
    examined = 0
    while start is not None and examined < _EXAMINED_NODES_MAX:
        ids, start = root.scan_nodes(rare, start, _EXAMINED_NODES_MAX)
        if root.has_label(ids, common).any():
            return True
        examined += len(ids)
    return False


def _implying(schema: Schema, label: str) -> set[str]:
    """A label, and the labels that imply it."""
    return {label, *(r.label for r in schema.enforcing.get(label, ()) if r.entity == NODE)}
