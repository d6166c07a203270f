"""Divides the items of a SET or REMOVE into stages, each of which finishes for all rows first.

``SET n.c = COUNT { (n)--(:Seen) }, n:Seen`` counts for all rows before it sets a label, as in
Neo4j. Two items are in different stages if a pattern or subquery of one names a key or a label that
the other writes. This is part of what the clause means, and no optimization.

A ``Mark`` stands for something that is read or written: ``("label", "Seen")`` for a label, or
``("node", "c")`` for the property ``c`` of nodes. The name None stands for any label or key.
"""

from collections.abc import Iterator
from itertools import product

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import Mark, read_by_function
from rayft.graph.cypher.algebra.types import Types, kind_of
from rayft.graph.cypher.syntax.kinds import ANY, ENTITIES, NODE, RELATIONSHIP, is_list
from rayft.graph.cypher.syntax.trees import PATTERNS
from rayft.graph.cypher.syntax.variables import descendants

Items = tuple[p.UpdateItem, ...]


def stages_of(groups: list[Items], types: Types) -> list[list[Items]]:
    """Divide groups of simultaneous items into as few stages as possible."""
    stages: list[list[Items]] = []
    stage_reads: set[Mark] = set()
    stage_writes: set[Mark] = set()
    for group in groups:
        patterns = tuple(part for part in descendants(group) if isinstance(part, PATTERNS))
        reads = {mark for part in descendants(patterns) for mark in _read_by(part, types)}
        writes = {mark for item in group for mark in _written_by(item, types)}
        if not stages or _meet(reads, stage_writes) or _meet(stage_reads, writes):
            stages.append([])
            stage_reads.clear()
            stage_writes.clear()
        stages[-1].append(group)
        stage_reads |= reads
        stage_writes |= writes
    return stages


def _meet(reads: set[Mark], writes: set[Mark]) -> bool:
    """Whether one of ``writes`` may change something that one of ``reads`` stands for."""
    return any(
        kind == other_kind and (name == other_name or None in (name, other_name))
        for (kind, name), (other_kind, other_name) in product(reads, writes)
    )


def _keys(owner: str, *keys: str | None) -> list[Mark]:
    """The marks for keys of a node, of a relationship, or of a value that may be either."""
    return [*product((owner,) if owner in ENTITIES else ENTITIES, keys)]


def _keys_in(properties: s.Expression) -> list[str | None]:
    """Return the keys of a map literal, or the wildcard None for any other map."""
    return [*dict(properties.items)] if isinstance(properties, s.MapLiteral) else [None]


def _written_by(item: p.UpdateItem, types: Types) -> list[Mark]:
    """Return the labels or property keys that an item may change."""
    # Only an item that adds or removes labels has no value. ``names`` are computed labels.
    if item.value is None:
        return [("label", label) for label in ((None,) if item.names else item.labels)]
    owner = kind_of(item.subject, types)
    if item.action == "merge":
        return _keys(owner, *_keys_in(item.value))
    return _keys(owner, item.key if item.action == "property" else None)


def _read_by(part: object, types: Types) -> Iterator[Mark]:
    """The keys and labels that one node of a tree names. A computed name stands for all."""
    if isinstance(part, s.NodePattern | s.HasLabels):
        yield from (("label", label) for label in part.labels)
    match part:
        case s.NodePattern() | s.RelationshipPattern() if part.properties is not None:
            owner = NODE if isinstance(part, s.NodePattern) else RELATIONSHIP
            yield from _keys(owner, *_keys_in(part.properties))
        case s.Property(subject, key):
            yield from _keys(kind_of(subject, types), key)
        case s.MapProjection(subject, items):
            keys = [None if key == "*" else key for key, value in items if value is None]
            yield from _keys(kind_of(subject, types), *keys)
        case s.Index(subject) if not is_list(kind_of(subject, types)):
            yield from _keys(kind_of(subject, types), None)
        case s.LabelName(name):
            yield "label", name
        case s.AnyLabel() | s.DynamicLabels():
            yield "label", None
        case s.FunctionCall():
            marks = read_by_function(part)
            yield from marks & {("label", None)}
            yield from _keys(ANY, None) if ("key", None) in marks else ()
        case s.CallProcedure():
            yield from (("label", None), *_keys(ANY, None))
