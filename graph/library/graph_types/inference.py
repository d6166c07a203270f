"""``db.schema.graphType()``: infers a graph type that fits the data, even as a closed schema.

The result comes from the exact counts of ``graph_schema.py``, not from a sample. It includes the
existing constraints, because ALTER CURRENT GRAPH TYPE SET would otherwise drop them.

A *graph type* is a schema with an *element type* for each relationship type and for each
*identifying* label. It is stored as constraints (called *rules* here), which are *dependent* on
their element type. An *implied* label has no element type: if every ``Person`` is a ``Resident``,
and no other node is, the result is ``(:Person => :Resident {...})``. A *closed* schema refuses
whatever it does not declare.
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
    counts = survey(call.root, call.budget)
    existing = call.root.constraints()
    inferred = [*_node_rules(counts, existing), *_relationship_rules(counts)]
    with_element_type = {(rule.entity, rule.label) for rule in inferred if rule.is_dependent}
    rules = {rule.name: rule for rule in inferred}
    # An existing constraint becomes part of the element type of its label, unless it owns an index.
    # It replaces an inferred constraint of the same name.
    for rule in existing:
        as_dependent = dependent_constraint(
            rule.kind, rule.entity, rule.label, rule.properties, rule.type
        )
        is_absorbed = not rule.indexed and (rule.entity, rule.label) in with_element_type
        rules[as_dependent.name] = as_dependent if is_absorbed else rule
    text = specification(list(rules.values()))
    yield Chunk({"specification": Vector.objects([text], Kind.STRING)}, 1)


def _node_rules(counts: Survey, existing: list[ConstraintInfo]) -> Iterator[ConstraintInfo]:
    """Choose the identifying and the implied labels, and yield the constraints of each."""
    # For each label, the combinations of labels in which it occurs.
    label_sets: dict[str, list[set[str]]] = defaultdict(list)
    for group in counts.nodes:
        if group.count:
            for label in set(group.labels) - TOOL_LABELS:
                label_sets[label].append(set(group.labels) - TOOL_LABELS)
    # For each label, the other labels that all of its nodes have.
    companions = {label: set.intersection(*sets) - {label} for label, sets in label_sets.items()}
    implied = {rule.type for rule in existing if rule.kind == IMPLIED}
    identifying = {rule.label for rule in existing if rule.is_dependent and rule.entity == NODE}

    def is_covered(label: str) -> bool:
        """Whether each node with the label has an identifying label that implies it."""
        return all(
            any(label in companions[other] for other in labels - implied)
            for labels in label_sets[label]
        )

    # If two labels are on exactly the same nodes, the older one becomes the identifying label of
    # the element type, and the newer one is implied.
    for label in sorted(counts.labels, key=lambda name: counts.labels[name].count)[::-1]:
        if label in companions and label not in identifying and is_covered(label):
            implied.add(label)
    for label, others in companions.items():
        rules = _property_rules(NODE, label, counts.labels[label])
        if label not in implied:
            yield from rules
            yield from (dependent_constraint(IMPLIED, NODE, label, (), n) for n in others & implied)
        elif not is_covered(label):
            # Some nodes with this implied label have no element type that describes them, so keep
            # the types of its properties as ordinary constraints.
            typed = (rule for rule in rules if rule.kind == TYPE and "VECTOR" not in rule.type)
            yield from (replace(rule, is_dependent=False) for rule in typed)


def _relationship_rules(counts: Survey) -> Iterator[ConstraintInfo]:
    """Yield the constraints on each relationship type's properties and end nodes."""
    for name, group in counts.relationships.items():
        yield from _property_rules(RELATIONSHIP, name, group)
    # For each type and end, find the labels that all nodes at that end have. The rarest of them is
    # the most specific, and becomes the required one.
    common_labels: dict[tuple[str, str], set[str]] = {}
    for name, source, target in counts.connections:
        for kind, group_index in ((SOURCE, source), (TARGET, target)):
            labels = set(counts.nodes[group_index].labels) - TOOL_LABELS
            common_labels[name, kind] = common_labels.get((name, kind), labels) & labels
    rank = {label: (group.count, at) for at, (label, group) in enumerate(counts.labels.items())}
    for (name, kind), labels in common_labels.items():
        if labels:
            rarest = min(labels, key=rank.__getitem__)
            yield dependent_constraint(kind, RELATIONSHIP, name, (), rarest)


def _property_rules(entity: str, name: str, group: SchemaGroup) -> Iterator[ConstraintInfo]:
    """Declare a label or type, and yield the constraints that all of its entities satisfy."""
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
