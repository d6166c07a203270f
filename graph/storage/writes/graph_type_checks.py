"""Checks implied labels, the labels at the ends of relationships, and a closed schema.

Like existence constraints, these must hold at the end of a transaction. A check has two phases. The
first goes through the steps of a write set, and collects the *suspects*: the entities whose
validity does not follow from a step alone. The second checks the final state of each suspect.

Steps contain new states and no deltas, so the result is the same before and after the root applies
them. Stored entities are checked as the suspects of a write set without steps.

For example, a graph type may say that each ``:Student`` is also a ``:Person`` (an *implied* label),
and that ``:ATTENDS`` starts at a ``:Student``. A *closed* schema forbids all labels, types and keys
that it does not declare. In such a constraint (``rule``), ``rule.label`` is the label or type that
it applies to, and ``rule.type`` is the label that it requires. An entity's *names* are its labels
or its type.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from itertools import compress, repeat
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.graph.errors import GraphTypeError
from rayft.graph.storage import entity_changes as e
from rayft.graph.storage import write_set as w
from rayft.graph.storage.base.layers import SLICE_KEYS
from rayft.graph.storage.base.names import MERGED, PART, ROWS, similar_names
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import (
    CLOSED_SCHEMA,
    NODE,
    RELATIONSHIP,
    SOURCE,
    TARGET,
    ConstraintInfo,
    Schema,
)
from rayft.graph.storage.writes.joined import unjoined
from rayft.graph.values.vector import IntArray, Vector

# Imports and Ray dataset writes record their progress in nodes whose only label is one of these. A
# dump script gives each node a temporary label and key while it runs.
_PROGRESS_LABELS: Final = frozenset({"RayftImport", "RayftWrite"})
_SCRIPT_LABEL = "RayftExport"
_SCRIPT_KEY = "rayftExportId"
TOOL_LABELS: Final = _PROGRESS_LABELS | {_SCRIPT_LABEL, MERGED}

# Up to this many entities, reading one by one is faster than using arrays.
_FEW_ROWS: Final = 16  # tuning only; tests vary it from 0 to 4
_NEW_NODES: Final = frozenset({e.NewNode, w.CreateNodes})
_NEW_RELATIONSHIPS: Final = frozenset({e.NewRelationship, w.CreateRelationships})
_ADDITIONS: Final = frozenset({e.LabelAdded, w.AddLabel})
_REMOVALS: Final = frozenset({e.LabelRemoved, w.RemoveLabel})
_SETTINGS: Final = {
    e.NodeValue: NODE,
    w.SetNodeProperty: NODE,
    e.RelationshipValue: RELATIONSHIP,
    w.SetRelationshipProperty: RELATIONSHIP,
}
_DELETIONS: Final = {
    e.NodeDeleted: NODE,
    w.DeleteNodes: NODE,
    e.RelationshipDeleted: RELATIONSHIP,
    w.DeleteRelationships: RELATIONSHIP,
}

# The labels of a node, or the type of a relationship.
_Names = frozenset[str]


class Violation(NamedTuple):
    """An entity that violates ``rule``. ``names`` and ``key`` are set only for a closed schema."""

    rule: ConstraintInfo
    entity: str
    id: int
    # Without ``key``, this holds the undeclared label or type. With ``key``, it holds all of the
    # node's labels, or the relationship's type.
    names: _Names = frozenset()
    key: str = ""  # the undeclared key

    def message(self, schema: Schema) -> str:
        """Describe the violation to a user who may see all data, with a remedy if possible."""
        rule = self.rule
        subject = f"{self.entity.capitalize()}({self.id})"
        if rule.kind in (SOURCE, TARGET):
            return (
                f"{subject} with type `{rule.label}` requires its {rule.kind} node to have the "
                f"label `{rule.type}`."
            )
        if rule is not CLOSED_SCHEMA:
            return f"{subject} with label `{rule.label}` must have the label `{rule.type}`."
        if not self.names:
            return f"{subject} must have a label, because the schema is closed."
        noun = "label" if self.entity == NODE else "type"
        names = sorted(self.names)
        if self.key:
            subject += f" with {noun} `{'`, `'.join(names)}`"
            known = {key for name in names for key in schema.declaration(self.entity, name).keys}
            noun, name, action = "property", self.key, self._key_remedy(schema)
        else:
            known, name, action = schema.declared_names(self.entity), names[0], "ADD"
        hint = "".join(f" Did you mean `{n}`?" for n in similar_names(name, sorted(known))[:1])
        return (
            f"{subject} has the {noun} `{name}`, which the closed schema does not declare.{hint} "
            f"To declare it, use ALTER CURRENT GRAPH TYPE {action}."
        )

    def _key_remedy(self, schema: Schema) -> str:
        """Return the ``ALTER CURRENT GRAPH TYPE`` action to suggest for declaring the key.

        The action ALTER works only on an existing element type.
        """
        if any(schema.element_type(self.entity, name) for name in self.names):
            return "ALTER"
        owner = min(self.names - TOOL_LABELS or self.names)
        name, key = (text.replace("`", "``") for text in (owner, self.key))
        pattern = f"(x:`{name}`)" if self.entity == NODE else f"()-[x:`{name}`]->()"
        return f"ADD {{CONSTRAINT FOR {pattern} REQUIRE x.`{key}` IS :: <type>}}"


def removes_labels(steps: Iterable[w.Step]) -> bool:
    return not _REMOVALS.isdisjoint(map(type, steps))


def check_graph_type(root: IndexReads, steps: list[w.Step]) -> None:
    """Raise ``GraphTypeError`` if the steps break a label constraint or a closed schema."""
    if not root.schema.is_closed and _SETTINGS.keys() >= {*map(type, steps)}:
        return  # only a closed schema restricts keys
    check = _GraphTypeCheck(root, root.schema, unjoined(steps))
    check.suspect_written()
    for violation in check.violations():
        raise GraphTypeError(
            violation.message(root.schema), redacted=check.redacted_message(violation)
        )


def stored_violations(
    root: IndexReads, schema: Schema, entity: str, ids: IntArray
) -> Iterator[Violation]:
    """Yield the violations of label constraints and of a closed ``schema`` by stored entities."""
    check = _GraphTypeCheck(root, schema, [])
    check.suspect_stored(entity, ids)
    return check.violations()


def _ids_of(step: Any) -> list[int]:
    ids: list[int] = [step.id] if type(step) in e.ENTITY_CHANGES else step.ids.tolist()
    return ids


def _slices(ids: list[int]) -> Iterable[list[int]]:
    """Split ids, so that other threads run between the slices."""
    if len(ids) <= SLICE_KEYS:
        return (ids,)
    return (ids[start : start + SLICE_KEYS] for start in range(0, len(ids), SLICE_KEYS))


class _FinalStates:
    """Lazily computes the labels, types, nulls and deletions of entities after ``steps``."""

    def __init__(self, root: IndexReads, steps: Sequence[Any]) -> None:
        self._root = root
        self._steps = steps
        self._written_names: dict[str, dict[int, _Names]] = {}

    def names(self, entity: str, ids: list[int]) -> list[_Names]:
        """The labels or the type of each entity. Those of a deleted one are arbitrary."""
        if entity not in self._written_names:
            self._replay_names(entity)
        written = self._written_names[entity]
        if len(ids) <= _FEW_ROWS:
            return [written[i] if i in written else self._stored_names(entity, i) for i in ids]
        if entity == NODE:
            places, sets = self._root.label_sets(np.array(ids))
            codes = places.tolist()
            names_by_code = dict(enumerate(map(frozenset, sets)))
        else:
            codes = self._root.relationship_types(np.array(ids)).tolist()
            names_by_code = {code: self._type_named(code) for code in set(codes)}
        stored = map(names_by_code.__getitem__, codes)
        return [*map(written.get, ids, stored)] if written else [*stored]

    def _stored_names(self, entity: str, id: int) -> _Names:
        if entity == NODE:
            return frozenset(self._root.labels_of(id))
        row = self._root.table.get(id)
        return self._type_named(-1 if row is None else row[0])

    def _type_named(self, code: int) -> _Names:
        return frozenset([self._root.type_name(code)] if code >= 0 else ())

    def _replay_names(self, entity: str) -> None:
        """Record the final names of the entities that the steps create or relabel."""
        written = self._written_names[entity] = {}
        for step in self._steps:
            kind = type(step)
            if kind in (_NEW_NODES if entity == NODE else _NEW_RELATIONSHIPS):
                names = frozenset(step.labels if entity == NODE else [step.type])
                for ids in _slices(_ids_of(step)):
                    written.update(zip(ids, repeat(names)))
            elif entity == NODE and (kind in _ADDITIONS or kind in _REMOVALS):
                change = frozenset.union if kind in _ADDITIONS else frozenset.difference
                for ids in _slices(_ids_of(step)):
                    before = self.names(NODE, ids)
                    after = {names: change(names, [step.label]) for names in set(before)}
                    written.update(zip(ids, map(after.__getitem__, before), strict=True))

    @cached_property
    def deleted(self) -> dict[str, set[int]]:
        """The ids that the steps delete, by entity kind."""
        found: dict[str, set[int]] = {NODE: set(), RELATIONSHIP: set()}
        for step in self._steps:
            if type(step) in _DELETIONS:
                found[_DELETIONS[type(step)]].update(_ids_of(step))
        return found

    @cached_property
    def _written_values(self) -> dict[tuple[str, str], list[tuple[w.Step, Any]]]:
        """Maps (entity kind, key) to each step that writes the key, with its values."""
        found = defaultdict(list)
        for step in self._steps:
            kind = type(step)
            if kind in _SETTINGS:
                values = step.value if kind in e.ENTITY_CHANGES else step.values
                found[_SETTINGS[kind], step.key].append((step, values))
            elif isinstance(step, w.CREATIONS):
                for key, values in step.properties.items():
                    found[NODE if kind in _NEW_NODES else RELATIONSHIP, key].append((step, values))
        return found

    def written_nulls(self, entity: str, key: str) -> dict[int, bool]:
        """Map each entity whose property ``key`` is written to whether its final value is null."""
        found: dict[int, bool] = {}
        for step, values in self._written_values.get((entity, key), ()):
            nulls = values.null_mask().tolist() if isinstance(values, Vector) else [values is None]
            found.update(zip(_ids_of(step), nulls, strict=True))
        return found


class _GraphTypeCheck:
    """Collects the entities that may violate the graph type (*suspects*), and then checks them."""

    def __init__(self, root: IndexReads, schema: Schema, steps: Sequence[Any]) -> None:
        self._root = root
        self._schema = schema
        self._steps = steps
        self._final = _FinalStates(root, steps)
        self._nodes_losing_label: dict[str, list[int]] = defaultdict(
            list
        )  # label -> nodes that lose it
        # The suspects. ``_name_suspects`` has them by entity kind, and ``_key_suspects`` by entity
        # kind and property key. ``_end_suspects`` has parallel lists of relationships and their end
        # nodes.
        self._name_suspects: dict[str, list[int]] = defaultdict(list)
        self._key_suspects: dict[tuple[str, str], list[int]] = defaultdict(list)
        self._end_suspects: dict[str, tuple[list[int], list[int]]] = {}  # keyed by constraint name

    # ----------------------------------------------------------------- suspects

    def suspect_written(self) -> None:
        """Collect the suspects among the entities that the steps create or change."""
        schema = self._schema
        labelled: list[int] = []
        for step in self._steps:
            if type(step) in _REMOVALS and (schema.is_closed or step.label in schema.enforcing):
                self._nodes_losing_label[step.label] += _ids_of(step)
        for step in self._steps:
            kind = type(step)
            if kind in _SETTINGS:
                if schema.is_closed:
                    self._key_suspects[_SETTINGS[kind], step.key] += _ids_of(step)
            elif kind in _NEW_NODES:
                self._suspect_new(NODE, frozenset(step.labels), step)
            elif kind in _NEW_RELATIONSHIPS:
                self._suspect_new(RELATIONSHIP, frozenset([step.type]), step)
                self._suspect_new_ends(step)
            elif kind in _ADDITIONS:
                if self._name_violation(NODE, frozenset([step.label])):
                    self._name_suspects[NODE] += _ids_of(step)
                if schema.is_closed:
                    labelled += _ids_of(step)
        if labelled:
            self._suspect_progress_nodes(labelled)
        for label, nodes in self._nodes_losing_label.items():
            for ids in _slices(nodes):
                self._suspect_removal(label, ids)

    def _suspect_progress_nodes(self, labelled: list[int]) -> None:
        """Queue a check of the property keys of progress nodes that gain a label.

        A node with one of ``_PROGRESS_LABELS`` is exempt only while it has no other label.
        """
        for ids in _slices(labelled):
            names = self._final.names(NODE, ids)
            if found := list(compress(ids, map(_PROGRESS_LABELS.intersection, names))):
                nodes = np.array(found)
                self._suspect_stored_keys(NODE, nodes[self._root.nodes_alive(nodes)])

    def _suspect_new(self, entity: str, names: _Names, step: Any) -> None:
        """Queue a check of new entities, unless their step alone shows that they are valid."""
        if self._name_violation(entity, names):
            self._name_suspects[entity] += _ids_of(step)
        if self._schema.is_closed:
            # Even an allowed key is suspect if a label is removed, or a progress node may gain one.
            for key in step.properties:
                if (
                    self._nodes_losing_label
                    or names <= _PROGRESS_LABELS
                    or not self._allows_key(entity, names, key)
                ):
                    self._key_suspects[entity, key] += _ids_of(step)

    def _suspect_new_ends(self, step: e.NewRelationship | w.CreateRelationships) -> None:
        for rule in self._schema.declaration(RELATIONSHIP, step.type).label_rules:
            if isinstance(step, e.NewRelationship):
                relationships, nodes = self._end_suspects.setdefault(rule.name, ([], []))
                relationships.append(step.id)
                nodes.append(step.source if rule.kind == SOURCE else step.target)
            else:
                ends = step.sources if rule.kind == SOURCE else step.targets
                self._suspect_ends(rule, step.ids, ends)

    def _suspect_ends(self, rule: ConstraintInfo, ids: IntArray, ends: IntArray) -> None:
        """Queue the relationships ``ids`` whose nodes ``ends`` may lack the required label."""
        if rule.type not in self._nodes_losing_label:
            lacks = ~self._root.has_label(ends, rule.type)
            ids = ids[lacks]
            ends = ends[lacks]
        relationships, nodes = self._end_suspects.setdefault(rule.name, ([], []))
        relationships += ids.tolist()
        nodes += ends.tolist()

    def _suspect_removal(self, label: str, ids: list[int]) -> None:
        """Queue a check of nodes that lose ``label``, and of relationships that require it."""
        self._name_suspects[NODE] += ids
        nodes = np.array(ids)
        nodes = nodes[self._root.nodes_alive(nodes)]
        self._suspect_stored_keys(NODE, nodes)
        rules = self._schema.enforcing.get(label, ())
        for kind, direction in ((SOURCE, "out"), (TARGET, "in")):
            if types := tuple(rule.label for rule in rules if rule.kind == kind):
                self._suspect_stored_ends(self._root.expand(nodes, direction, types)[1])

    def suspect_stored(self, entity: str, ids: IntArray) -> None:
        if entity == NODE or self._schema.is_closed:
            self._name_suspects[entity] += ids.tolist()
        self._suspect_stored_keys(entity, ids)
        if entity == RELATIONSHIP:
            self._suspect_stored_ends(ids)

    def _suspect_stored_keys(self, entity: str, ids: IntArray) -> None:
        if self._schema.is_closed and len(ids):
            for key, rows in self._root.keys_held(ids, of_nodes=entity == NODE):
                self._key_suspects[entity, key] += ids[rows].tolist()

    def _suspect_stored_ends(self, ids: IntArray) -> None:
        if not len(ids):
            return
        codes, sources, targets = self._root.table.ends(ids)
        order = np.argsort(codes, kind="stable")
        for rows in np.split(order, np.flatnonzero(np.diff(codes[order])) + 1):
            name = self._root.type_name(codes.item(rows[0]))
            for rule in self._schema.declaration(RELATIONSHIP, name).label_rules:
                ends = sources if rule.kind == SOURCE else targets
                self._suspect_ends(rule, ids[rows], ends[rows])

    # ----------------------------------------------------------------- verdicts

    def violations(self) -> Iterator[Violation]:
        """Check all suspects, and yield the violations of those that are not deleted."""
        for finder in (self._name_violations, self._key_violations, self._end_violations):
            for violation in finder():
                if violation.id not in self._final.deleted[violation.entity]:
                    yield violation

    def _name_violations(self) -> Iterator[Violation]:
        for entity, suspects in self._name_suspects.items():
            for ids in _slices(suspects):
                names = self._final.names(entity, ids)
                violation_by_names = {
                    n: found for n in set(names) if (found := self._name_violation(entity, n))
                }
                if violation_by_names:
                    for id, entity_names in zip(ids, names, strict=True):
                        if entity_names in violation_by_names:
                            yield violation_by_names[entity_names]._replace(id=id)

    def _key_violations(self) -> Iterator[Violation]:
        """Yield the suspects that end up with a value for a key that is not declared for them."""
        for (entity, key), suspects in self._key_suspects.items():
            nulls = None
            for ids in _slices(suspects):
                names = self._final.names(entity, ids)
                forbidding_names = {
                    entity_names
                    for entity_names in set(names)
                    if not self._allows_key(entity, entity_names, key)
                }
                if not forbidding_names:
                    continue
                nulls = nulls or self._final.written_nulls(entity, key)
                for id, entity_names in zip(ids, names, strict=True):
                    if entity_names in forbidding_names and not nulls.get(id):
                        yield Violation(CLOSED_SCHEMA, entity, id, entity_names, key)

    def _end_violations(self) -> Iterator[Violation]:
        for name, (relationships, nodes) in self._end_suspects.items():
            rule = self._schema.constraints[name]
            for ids, ends in zip(_slices(relationships), _slices(nodes), strict=True):
                lacks = [rule.type not in labels for labels in self._final.names(NODE, ends)]
                for id in compress(ids, lacks):
                    yield Violation(rule, RELATIONSHIP, id)

    def _name_violation(self, entity: str, names: _Names) -> Violation | None:
        """Check a set of labels, or a type, against the graph type; None if it is valid.

        The result applies to any entity with these names, so a violation has the id -1.
        """
        schema = self._schema
        for name in sorted(names):
            declaration = schema.declaration(entity, name)
            is_exempt = entity == NODE and name in TOOL_LABELS
            if schema.is_closed and not declaration.exists and not is_exempt:
                return Violation(CLOSED_SCHEMA, entity, -1, frozenset([name]))
            if entity == NODE:
                for rule in declaration.label_rules:
                    if rule.type not in names:
                        return Violation(rule, entity, -1)
        return Violation(CLOSED_SCHEMA, entity, -1) if schema.is_closed and not names else None

    def _allows_key(self, entity: str, names: _Names, key: str) -> bool:
        """Whether a closed schema lets an entity with these labels, or this type, have ``key``."""
        for name in names:
            if key in self._schema.declaration(entity, name).keys or key in (PART, ROWS):
                return True
        if entity != NODE:
            return False
        if _SCRIPT_LABEL in names:
            return key == _SCRIPT_KEY
        return bool(names) and names <= _PROGRESS_LABELS

    def redacted_message(self, violation: Violation) -> str:
        """Return a message that reveals only names which the steps themselves have written."""
        labels, types, keys = w.names_in(list(self._steps))
        rule = violation.rule
        name = violation.key or min(violation.names, default="")
        if rule is CLOSED_SCHEMA and name in (keys if violation.key else labels + types):
            return f"The closed schema does not declare `{name}` for this {violation.entity}."
        if rule.kind in (SOURCE, TARGET) and rule.label in types:
            return f"The {rule.kind} node of a relationship `{rule.label}` lacks a required label."
        return "A node lacks a label that the graph type requires of it."
