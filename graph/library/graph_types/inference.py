"""``db.schema.graphType()``: infers a graph type that fits the data, even as a closed schema.

The result comes from the exact counts of ``graph_schema.py``, not from a sample. It includes the
existing constraints, because ALTER CURRENT GRAPH TYPE SET would otherwise drop them.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.errors import SchemaError
from rayft.graph.library.graph_types.commands import dependent_constraint
from rayft.graph.library.graph_types.specification import specification
from rayft.graph.library.procedures.graph_schema import SchemaGroup, Survey, survey
from rayft.graph.storage.base.property_types import ANY_LIST, joined_types
from rayft.graph.storage.schema import (
    DECLARED,
    EXISTS,
    IMPLIED,
    NODE,
    RELATIONSHIP,
    SOURCE,
    TARGET,
    TYPE,
    ConstraintInfo,
)
from rayft.graph.storage.writes.graph_type_checks import TOOL_LABELS
from rayft.graph.values.vector import Chunk, Kind, Vector


def _infer(call: Call, arguments: tuple[object, ...]) -> Iterator[Chunk]:
    found = survey(call.root, call.budget)
    present = call.root.constraints()
    inferred = [*_node_rules(found, present), *_relationship_rules(found)]
    identified = {(rule.entity, rule.label) for rule in inferred if rule.is_dependent}
    rules = {rule.name: rule for rule in inferred}
    for rule in present:
        alike = dependent_constraint(rule.kind, rule.entity, rule.label, rule.properties, rule.type)
        is_absorbed = not rule.indexed and (rule.entity, rule.label) in identified
        rules[alike.name] = alike if is_absorbed else rule
    text = specification(list(rules.values()))
    yield Chunk({"specification": Vector.objects([text], Kind.STRING)}, 1)


def _node_rules(found: Survey, present: list[ConstraintInfo]) -> Iterator[ConstraintInfo]:
    label_sets: dict[str, list[set[str]]] = defaultdict(list)
    for group in found.nodes:
        if group.count:
            for label in set(group.labels) - TOOL_LABELS:
                label_sets[label].append(set(group.labels) - TOOL_LABELS)
    companions = {label: set.intersection(*sets) - {label} for label, sets in label_sets.items()}
    implied = {rule.type for rule in present if rule.kind == IMPLIED}
    identifying = {rule.label for rule in present if rule.is_dependent and rule.entity == NODE}

    def is_covered(label: str) -> bool:
        """Whether each node with the label has an identifying label that implies it."""
        return all(
            any(label in companions[other] for other in labels - implied)
            for labels in label_sets[label]
        )

    # If two labels are on exactly the same nodes, the older one becomes the identifying label of
    # the element type, and the newer one is implied.
    for label in sorted(found.labels, key=lambda name: found.labels[name].count)[::-1]:
        if label in companions and label not in identifying and is_covered(label):
            implied.add(label)
    for label, others in companions.items():
        rules = _property_rules(NODE, label, found.labels[label])
        if label not in implied:
            yield from rules
            yield from (dependent_constraint(IMPLIED, NODE, label, (), n) for n in others & implied)
        elif not is_covered(label):
            typed = (rule for rule in rules if rule.kind == TYPE and "VECTOR" not in rule.type)
            yield from (replace(rule, is_dependent=False) for rule in typed)


def _relationship_rules(found: Survey) -> Iterator[ConstraintInfo]:
    for name, group in found.relationships.items():
        yield from _property_rules(RELATIONSHIP, name, group)
    common: dict[tuple[str, str], set[str]] = {}
    for name, source, target in found.connections:
        for kind, place in ((SOURCE, source), (TARGET, target)):
            labels = set(found.nodes[place].labels) - TOOL_LABELS
            common[name, kind] = common.get((name, kind), labels) & labels
    rank = {label: (group.count, at) for at, (label, group) in enumerate(found.labels.items())}
    for (name, kind), labels in common.items():
        if labels:
            rarest = min(labels, key=rank.__getitem__)
            yield dependent_constraint(kind, RELATIONSHIP, name, (), rarest)


def _property_rules(entity: str, name: str, group: SchemaGroup) -> Iterator[ConstraintInfo]:
    yield dependent_constraint(DECLARED, entity, name)
    for key, counts in group.properties.items():
        types = _union(counts)
        yield dependent_constraint(TYPE if types else DECLARED, entity, name, (key,), types)
        if counts.total() == group.count:
            yield dependent_constraint(EXISTS, entity, name, (key,))


def _union(types: Iterable[str]) -> str:
    """The union of the given types, or an empty string if no constraint can express it."""
    names = set(types)
    if ANY_LIST in names:
        names = {name for name in names if not name.startswith("LIST")} | {ANY_LIST}
    try:
        return joined_types(names, with_vectors=True)
    except SchemaError:
        return ""


INFER_GRAPH_TYPE: Final = Procedure(
    "db.schema.graphType",
    (),
    (("specification", "string"),),
    compute=_infer,
    description="A graph type that the present data satisfies, for ALTER CURRENT GRAPH TYPE SET.",
)
