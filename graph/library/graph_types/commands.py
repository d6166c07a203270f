"""Translates ALTER CURRENT GRAPH TYPE into constraints to drop and to create.

A *graph type* is a schema that consists of *element types*, one for a label or a relationship type.
An element type is stored only as constraints, which are called *dependent* on it. For example,
``(:Person => :Resident {name :: STRING NOT NULL})`` becomes three constraints on ``Person``: the
label ``Resident`` is implied, ``name`` exists, and ``name`` is a string. A *closed* schema also
refuses all labels, types and properties that it does not declare.

The entry point is ``graph_type_write_set``. A command writes only the difference to the present
constraints, so repeating a SET reads no data and rebuilds no index. The storage checks that the
constraints fit together (``schema_changes.py``).
"""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from rayft.graph.cypher.syntax import SchemaCommand, ValueType
from rayft.graph.cypher.syntax.statements import ElementType, GraphTypeBody
from rayft.graph.errors import SchemaError
from rayft.graph.library.graph_types.specification import ANY_VALUE, element_types
from rayft.graph.library.procedures.schema_commands import (
    check_droppable,
    constraint_of,
    free_name,
    stored_types,
)
from rayft.graph.storage.base.names import similar_names
from rayft.graph.storage.read_dependencies import ReadDependencies, all_rules, element_type_rules
from rayft.graph.storage.schema import (
    CLOSED_SCHEMA,
    DECLARED,
    EXISTS,
    IMPLIED,
    NODE,
    RELATIONSHIP,
    SOURCE,
    TARGET,
    TYPE,
    ConstraintInfo,
    ConstraintSpec,
    Schema,
)
from rayft.graph.storage.write_set import WriteSet

_SYNTAX_ERROR: Final = "Neo.ClientError.Statement.SyntaxError"
_NOT_FOUND: Final = "Neo.ClientError.Schema.ConstraintNotFound"
_EXISTS: Final = "Neo.ClientError.Schema.ConstraintAlreadyExists"
_DROP_FAILED: Final = "Neo.DatabaseError.Schema.ConstraintDropFailed"


def graph_type_write_set(
    command: SchemaCommand,
    schema: Schema,
    allows_nested: bool,
    read_dependencies: ReadDependencies | None = None,
) -> WriteSet:
    """Translate a graph type command to a write set, which is empty if nothing changes.

    Raises ``SchemaError`` if the command is invalid.
    """
    write_set = WriteSet(allows_nested=allows_nested)
    action = command.action
    body = command.body
    assert body is not None, "the parser gives each such command a body"
    if action == "close" and not schema.is_closed:
        write_set.create_constraint(CLOSED_SCHEMA.spec, if_not_exists=True)
    elif action == "open" and schema.is_closed:
        write_set.drop_constraint(CLOSED_SCHEMA.name, if_exists=True)
    elif action == "drop":
        for name in _dropped_names(body, schema):
            write_set.drop_constraint(name)
    elif action in ("set", "add", "alter"):
        _check_references(body, Schema() if action == "set" else schema)
        wanted = [rule.spec for element in body.elements for rule in _constraints_of(element)]
        wanted += map(constraint_of, body.constraints)
        _write_difference(_replaced_constraints(action, body, schema), wanted, schema, write_set)
        if read_dependencies is not None:  # the write set leaves out what is there already
            if action == "set":
                read_dependencies.add(all_rules("constraint"))
            for element in body.elements:
                read_dependencies.add(element_type_rules(element.label))
    return write_set


def dependent_constraint(
    kind: str, entity: str, label: str, keys: tuple[str, ...] = (), type: str = ""
) -> ConstraintInfo:
    """Build a constraint that belongs to an element type of the graph type.

    Mutually exclusive constraints, such as two types for one property, get the same name.
    """
    identity = ascii((kind, entity, label, keys, type if kind == IMPLIED else ""))
    name = f"constraint_{hashlib.sha256(identity.encode()).hexdigest()[:16]}"
    return ConstraintInfo(name, kind, entity, label, keys, type, is_dependent=True)


def _constraints_of(element: ElementType) -> list[ConstraintInfo]:
    """Translate an element type to its constraints."""
    entity = element.entity
    label = element.label
    if element.is_bare:
        raise SchemaError(
            f"The element type `{label}` is empty. Give it a property or a required label. To "
            "declare only its name, for a closed schema, write {} after =>.",
            code=_SYNTAX_ERROR,
        )
    required_labels = [(IMPLIED, name) for name in element.implied]
    required_labels += [
        end for end in ((SOURCE, element.source), (TARGET, element.target)) if end[1]
    ]
    constraints = [
        dependent_constraint(kind, entity, label, (), name) for kind, name in required_labels
    ]
    for key, wanted in element.properties or ():
        for kind, types in _property_rules(key, wanted):
            constraints.append(dependent_constraint(kind, entity, label, (key,), types))
    # An element type without any rule is stored as the mere declaration of its name.
    return constraints or [dependent_constraint(DECLARED, entity, label)]


def _property_rules(key: str, wanted: ValueType) -> Iterator[tuple[str, str]]:
    """Translate a declared property type to constraints, as (kind, allowed types) pairs."""
    is_required = wanted.alternatives[0].not_null
    nullable = ValueType(tuple(replace(one, not_null=False) for one in wanted.alternatives))
    if is_required:
        yield EXISTS, ""
    if str(nullable) not in ("ANY", ANY_VALUE):
        yield TYPE, stored_types(nullable, with_vectors=True)
    elif str(wanted) == ANY_VALUE:
        yield DECLARED, ""
    elif not is_required:
        raise SchemaError(
            f"The type ANY of `{key}` needs NOT NULL. To declare an optional property of any "
            f"type, for a closed schema, write {ANY_VALUE}.",
            code=_SYNTAX_ERROR,
        )


def _stored_constraints(schema: Schema, entity: str, label: str) -> list[ConstraintInfo]:
    """Return the constraints of an element type. Raises ``SchemaError`` if it does not exist."""
    if found := schema.element_type(entity, label):
        return found
    known = [name for name in schema.declared_names(entity) if schema.element_type(entity, name)]
    hint = "".join(f" Did you mean `{name}`?" for name in similar_names(label, sorted(known))[:1])
    raise SchemaError(
        f"The graph type has no {entity} element type `{label}`.{hint} SHOW CURRENT GRAPH TYPE "
        "lists the element types, and ALTER CURRENT GRAPH TYPE ADD adds one.",
        code=_NOT_FOUND,
    )


def _check_references(body: GraphTypeBody, kept: Schema) -> None:
    """Raise ``SchemaError`` if a command refers to an element type that will not exist."""
    defined = {(element.entity, element.label) for element in body.elements}
    for subject in body.referenced:
        if subject not in defined:
            _stored_constraints(kept, *subject)


def _replaced_constraints(action: str, body: GraphTypeBody, schema: Schema) -> list[ConstraintInfo]:
    """Return the existing constraints that a SET, ALTER or ADD command replaces."""
    if action == "set":
        return [rule for rule in schema.constraints.values() if rule != CLOSED_SCHEMA]
    if action == "alter":
        return [
            rule
            for one in body.elements
            for rule in _stored_constraints(schema, one.entity, one.label)
        ]
    for element in body.elements:
        if schema.element_type(element.entity, element.label):
            raise SchemaError(
                f"The graph type already has the {element.entity} element type `{element.label}`. "
                "To change it, use ALTER CURRENT GRAPH TYPE ALTER.",
                code=_EXISTS,
            )
    return []


def _write_difference(
    replaced: list[ConstraintInfo], wanted: list[ConstraintSpec], schema: Schema, out: WriteSet
) -> None:
    """Add to ``out`` the drops and creations that turn ``replaced`` into ``wanted``.

    A constraint with a wanted definition stays, unless it must get another name or give up its own.
    """
    obsolete = {replace(rule.spec, name=None): rule.name for rule in replaced}
    taken_names = {spec.name for spec in wanted if spec.name}
    missing = []
    for spec in wanted:
        name = obsolete.get(unnamed := replace(spec, name=None))
        if name and (name == spec.name or (spec.name is None and name not in taken_names)):
            del obsolete[unnamed]
        else:
            missing.append(spec)
    # Dropping the constraints of element types first is faster.
    for spec in sorted(obsolete, key=lambda one: not one.is_dependent):
        out.drop_constraint(obsolete[spec])
    for spec in missing:
        taken_names.add(name := spec.name or free_name(spec, schema, taken_names))
        out.create_constraint(replace(spec, name=name))


def _dropped_names(body: GraphTypeBody, schema: Schema) -> Iterable[str]:
    """Return the names of the constraints that a DROP removes. Raises ``SchemaError``."""
    dropped_types = {one.label for one in body.elements if one.entity == RELATIONSHIP}
    names = []
    for element in body.elements:
        rules = _stored_constraints(schema, element.entity, element.label)
        if not element.is_bare and set(rules) != set(_constraints_of(element)):
            raise SchemaError(
                f"The element type `{element.label}` has another definition: "
                f"{element_types(rules)[0]}. To drop it, repeat that definition exactly, or write "
                "nothing after =>.",
                code=_DROP_FAILED,
            )
        if element.entity == NODE:
            for end in schema.enforcing.get(element.label, ()):
                if end.label not in dropped_types:
                    raise SchemaError(
                        f"The node element type `{element.label}` is the {end.kind} of the "
                        f"relationship element type `{end.label}`. Drop or alter that one, too.",
                        code=_DROP_FAILED,
                    )
        names += [rule.name for rule in rules]
    for name in body.dropped:
        check_droppable(name, schema)
    return dict.fromkeys([*names, *body.dropped])
