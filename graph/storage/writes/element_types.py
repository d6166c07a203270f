"""Checks that a changed graph type is consistent, and that the existing data satisfies it.

An element type has many constraints, so the data is read once for each label or type, after all
operations of the write set.

A *graph type* declares which labels, types and properties a graph has. An *element type* is its
declaration for one label or relationship type, and is stored as several *dependent* constraints. An
*implied* label is one that all nodes of an element type must also have; its constraint keeps it in
``type``. A *closed* schema forbids all names that it does not declare.

For example, the element type ``(:Student => :Person {name :: STRING NOT NULL})`` is stored as
constraints on ``Student``: one for the implied label ``Person``, and others for the existence and
the type of ``name``. ``schema_changes.py`` calls ``check_compatible`` for each new constraint, and
``check_stored_data`` at the end.
"""

from collections import defaultdict
from typing import Final

from rayft.graph.errors import ConstraintError, RequiredPropertyError, SchemaError
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.reading.interface import scan_pages
from rayft.graph.storage.schema import (
    EXISTS,
    IMPLIED,
    NODE,
    RELATIONSHIP,
    TYPE,
    ConstraintInfo,
    Schema,
)
from rayft.graph.storage.write_set import CreateConstraint, DropConstraint, WriteSet
from rayft.graph.storage.writes.constraints import check_values
from rayft.graph.storage.writes.graph_type_checks import stored_violations

_SCAN_ROWS: Final = 16_384  # tuning only; tests vary it from 1 to 16


def check_compatible(schema: Schema, new: ConstraintInfo) -> None:
    """Raise ``SchemaError`` if a new constraint would make the graph type invalid."""
    if not new.indexed:
        for other in schema.rules_on([(new.entity, new.label)]):
            if not other.indexed and other.is_dependent != new.is_dependent:
                independent = other if new.is_dependent else new
                raise _invalid(
                    f"`{new.label}` cannot have both an element type and the constraint "
                    f"{independent.name!r}. Declare `{independent.properties[0]}` in the element "
                    "type instead."
                )
    if not new.is_dependent or new.entity != NODE:
        return
    if new.kind == IMPLIED and (new.type == new.label or schema.element_type(NODE, new.type)):
        raise _identifying_and_implied_error(new)
    for other in schema.enforcing.get(new.label, ()):
        if other.kind == IMPLIED:
            raise _identifying_and_implied_error(other)


def _identifying_and_implied_error(rule: ConstraintInfo) -> SchemaError:
    return _invalid(
        f"The label `{rule.type}` cannot both identify an element type and be implied by "
        f"`{rule.label}`. Use CONSTRAINT ... FOR to constrain the properties of an implied label."
    )


def _invalid(message: str) -> SchemaError:
    return SchemaError(message, code="Neo.ClientError.Schema.ConstraintAlreadyExists")


def check_stored_data(root: IndexReads, after: Schema, write_set: WriteSet) -> None:
    """Raise ``ConstraintError`` unless the stored data satisfies the new schema ``after``.

    This covers new dependent constraints, and the names that a closed schema does not declare.
    """
    for (entity, name), rules in _subjects_to_scan(root.schema, after, write_set).items():
        on_values = [rule for rule in rules if rule.kind in (EXISTS, TYPE)]
        scan = root.scan_nodes if entity == NODE else root.scan_relationships
        for ids in scan_pages(scan, name, _SCAN_ROWS):
            for violation in stored_violations(root, after, entity, ids):
                raise _data_does_not_fit_error(violation.message(after))
            try:
                for rule in on_values:
                    check_values(rule, ids, root.values_of(rule, ids))
            except RequiredPropertyError as error:
                raise _data_does_not_fit_error(error.message) from None


def _subjects_to_scan(
    before: Schema, after: Schema, write_set: WriteSet
) -> dict[tuple[str, str | None], list[ConstraintInfo]]:
    """Find what must be scanned after a schema change.

    Maps (entity kind, label or type) to its new constraints. The name None means all entities.
    """
    new_rules: dict[tuple[str, str | None], list[ConstraintInfo]] = defaultdict(list)
    if after.is_closed and not before.is_closed:
        new_rules[NODE, None] = []
        new_rules[RELATIONSHIP, None] = []
    for step in write_set.steps:
        if isinstance(step, CreateConstraint) and step.spec.is_dependent:
            if rule := after.constraints.get(step.spec.resolved_name()):
                new_rules[rule.entity, rule.label].append(rule)
        elif isinstance(step, DropConstraint) and after.is_closed:
            rule = before.constraints.get(step.name)
            if rule:
                # In a closed schema, dropping a constraint may leave a key or a name undeclared.
                for subject in ((rule.entity, rule.label), (NODE, rule.enforced_label)):
                    old = before.declaration(*subject)
                    new = after.declaration(*subject)
                    if old.keys - new.keys or old.exists > new.exists:
                        new_rules.setdefault(subject, [])
    return new_rules


def _data_does_not_fit_error(reason: str) -> ConstraintError:
    return ConstraintError(
        f"Unable to change the graph type, because the data would not fit it: {reason}",
        code="Neo.DatabaseError.Schema.ConstraintCreationFailed",
    )
