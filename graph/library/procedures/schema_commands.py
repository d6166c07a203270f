"""Translates schema commands to write sets.

A *schema command* is a parsed CREATE or DROP of an INDEX or a CONSTRAINT, and a *write set* is the
list of changes that a transaction commits. The entry point is ``schema_write_set``, which
transactions and some procedures call. It changes nothing itself.

``IF [NOT] EXISTS`` is decided here, against the root that the command runs on. If there is nothing
to do, nothing is written. ``IF NOT EXISTS`` accepts an existing index or constraint with the same
name or the same definition. An index that conflicts with a new constraint is still an error, since
the constraint would not be enforced.

Memgraph's forms (``CREATE INDEX ON :L(p)``, ``CREATE CONSTRAINT ON (n:L) ASSERT ...``) are as
lenient as in Memgraph. Programs repeat them at every start, add constraints to indexed properties,
and drop indexes and constraints that do not exist.
"""

from collections.abc import Container, Iterable, Mapping
from dataclasses import replace
from typing import Any

from rayft.graph import gql
from rayft.graph.cypher.expressions.expressions import compile_expression
from rayft.graph.cypher.runtime.evaluation import PARAMETER_MISSING, Context, Scope
from rayft.graph.cypher.syntax import EVERY, Parameter, SchemaCommand, ValueType
from rayft.graph.errors import CypherArgumentError, CypherTypeError, SchemaError
from rayft.graph.library.procedures.index_options import index_options
from rayft.graph.storage.base.property_types import joined_types
from rayft.graph.storage.read_dependencies import ReadDependencies, all_rules, rule_target
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import (
    KEY,
    SEARCHED,
    TYPE,
    UNIQUE,
    ConstraintInfo,
    ConstraintSpec,
    IndexInfo,
    IndexSpec,
    Schema,
    shown,
)
from rayft.graph.storage.ttl import INDEX_NAMES
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.schema_changes import index_in_the_way
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import Chunk


def evaluated_options(command: SchemaCommand, context: Context) -> Any:
    """Evaluate a schema command's OPTIONS map. Returns None if it has none."""
    if command.options is None:
        return None
    one_row = Chunk({}, 1)
    value = compile_expression(command.options, Scope({})).evaluate(one_row, context)
    return boxed(value)[0]


def schema_write_set(
    command: SchemaCommand,
    root: GraphReads,
    parameters: Mapping[str, Any] | None = None,
    options: Any = None,
    *,
    allows_nested: bool = False,
    read_dependencies: ReadDependencies | None = None,
) -> WriteSet:
    """Translate a schema command to a write set; empty if IF [NOT] EXISTS makes it a no-op."""
    write_set = WriteSet(allows_nested=allows_nested)
    # A call of ``db.index.vector.createNodeIndex`` passes its arguments as the options.
    if isinstance(options, list):
        command, options = _from_procedure_call(command, options)
    if isinstance(command.name, Parameter):
        command = replace(command, name=_name_from_parameter(command.name.name, parameters or {}))
    if command.action == "create":
        _create(command, root, write_set, options)
    elif command.kind == EVERY:  # drop all indexes, or all constraints
        if read_dependencies is not None:
            read_dependencies.add(all_rules(command.target))
        constraints = root.constraints() if command.target == "constraint" else []
        for constraint in sorted(constraints, key=lambda rule: not rule.is_dependent):
            write_set.drop_constraint(constraint.name, True)
        if command.target == "index":
            for index in root.indexes():
                if index.constraint is None:
                    write_set.drop_index(index.name, True)
    elif command.target == "index":
        name = _checked_name(command) or _index_name(command, root)
        if name and not (command.if_exists and name not in root.schema.indexes):
            write_set.drop_index(name, command.if_exists)
    else:
        name = _checked_name(command) or _name_among(command, root.constraints())
        if name and not (command.if_exists and name not in root.schema.constraints):
            check_droppable(name, root.schema)
            write_set.drop_constraint(name, command.if_exists)
    if write_set.empty and read_dependencies is not None:
        # The command did nothing, because something exists or does not. Record that it relied on
        # that.
        target = command.label and rule_target(command.label, command.properties)
        for dependency in filter(None, (_checked_name(command), target)):
            read_dependencies.add(dependency)
    return write_set


def check_droppable(name: str, schema: Schema) -> None:
    """Raise ``SchemaError`` if a constraint can only be dropped with its element type."""
    rule = schema.constraints.get(name)
    if rule is not None and rule.is_dependent:
        raise SchemaError(
            f"The constraint {name!r} belongs to the element type `{rule.label}`. Change that "
            "with ALTER CURRENT GRAPH TYPE ALTER or DROP.",
            code="Neo.DatabaseError.Schema.ConstraintDropFailed",
        )


def constraint_of(command: SchemaCommand) -> ConstraintSpec:
    """The constraint that a CREATE CONSTRAINT describes."""
    assert command.label is not None, "the grammar asks for a label"
    types = "" if command.type is None else stored_types(command.type)
    return ConstraintSpec(
        command.label,
        command.properties,
        command.kind,
        _checked_name(command),
        command.entity,
        types,
    )


def _from_procedure_call(command: SchemaCommand, values: list[Any]) -> tuple[SchemaCommand, Any]:
    """Translate a call of ``createNodeIndex`` to a schema command and its options."""
    name, label, key, dimensions, similarity = values
    if not all(isinstance(text, str) and text for text in (name, label, key)):
        raise CypherTypeError("The name, label and property of an index must be strings.")
    config = {"vector.dimensions": dimensions, "vector.similarity_function": similarity}
    named = replace(command, name=name, label=label, properties=(key,))
    return named, {"indexConfig": config}


def _name_from_parameter(parameter: str, parameters: Mapping[str, Any]) -> str:
    if parameter not in parameters:
        raise CypherArgumentError(f"Expected parameter(s): {parameter}", code=PARAMETER_MISSING)
    name = parameters[parameter]
    if not isinstance(name, str) or not name.strip():
        raise CypherTypeError(
            f"The name ${parameter} must be a String that is not blank, not {name!r}."
        )
    return name


def _checked_name(command: SchemaCommand) -> str | None:
    """Return the name that a command gives, if any. Raises ``SchemaError`` if it is reserved."""
    assert not isinstance(command.name, Parameter), "its value has taken its place"
    if command.name in INDEX_NAMES.values():
        raise SchemaError(
            f"The name {command.name!r} is reserved for time to live. DISABLE TTL drops its "
            "indexes.",
            code="Neo.ClientError.Statement.ArgumentError",
        )
    return command.name


def _create(command: SchemaCommand, root: GraphReads, write_set: WriteSet, options: Any) -> None:
    """Add the creation of an index or a constraint to ``write_set``, unless it is needless."""
    label = command.label
    schema = root.schema
    assert label is not None, "the grammar asks for a label"
    tolerates_existing = command.if_exists or command.lenient
    if command.target == "index":
        settings = index_options(command.kind, options) if command.kind in SEARCHED else ()
        index = IndexSpec(
            label,
            command.properties,
            command.kind,
            _checked_name(command),
            command.entity,
            command.more_labels,
            settings,
        )
        if index.name is None and index_in_the_way(schema, index) is None:
            index = replace(index, name=free_name(index, schema))
        name = index.resolved_name()
        is_name_taken = name in schema.indexes or name in schema.constraints
        if not (tolerates_existing and (is_name_taken or index_in_the_way(schema, index))):
            # A concurrent transaction may create the index first, so the logged operation also
            # carries IF NOT EXISTS.
            write_set.create_index(index, tolerates_existing)
        return
    constraint = constraint_of(command)
    has_equivalent = _has_equivalent(constraint, root)
    if constraint.name is None and not has_equivalent:
        constraint = replace(constraint, name=free_name(constraint, schema))
    if tolerates_existing and (has_equivalent or constraint.name in schema.constraints):
        return
    if constraint.kind in (UNIQUE, KEY):
        in_the_way = index_in_the_way(schema, constraint)
        if in_the_way is not None and not in_the_way.unique and not command.lenient:
            raise SchemaError(
                f"There is an index on {shown(constraint)} already, {in_the_way.info.name!r}; "
                "drop it first, since the constraint creates its own index",
                code="Neo.ClientError.Schema.IndexAlreadyExists",
                diagnostics=gql.CONSTRAINT_CONFLICTS_WITH_INDEX,
            )
    # Log IF NOT EXISTS only if it is unambiguous. When the log is applied, the flag would also
    # match an index on the same properties, or a type constraint with a different type.
    is_unambiguous = constraint.kind != TYPE and index_in_the_way(schema, constraint) is None
    write_set.create_constraint(constraint, tolerates_existing and is_unambiguous)


def free_name(spec: IndexSpec | ConstraintSpec, schema: Schema, taken: Container[str] = ()) -> str:
    """Generate an unused name for an index or constraint that was given none.

    Names made of labels and keys may coincide, as those of ``:User(account_id)`` and
    ``:User_account(id)`` do; then a number tells them apart.
    """
    default_name = name = spec.resolved_name()
    number = 1
    while name in schema.indexes or name in schema.constraints or name in taken:
        number += 1
        name = f"{default_name}_{number}"
    return name


def _has_equivalent(wanted: ConstraintSpec, root: GraphReads) -> bool:
    """Whether an equivalent constraint exists. A key constraint implies uniqueness."""
    kinds = (UNIQUE, KEY) if wanted.kind == UNIQUE else (wanted.kind,)
    definition = (wanted.entity, wanted.label, wanted.properties, wanted.type)
    return any(
        info.kind in kinds and (info.entity, info.label, info.properties, info.type) == definition
        for info in root.constraints_on(wanted.entity, wanted.label)
    )


def stored_types(wanted: ValueType, *, with_vectors: bool = False) -> str:
    """Convert the allowed types of a type constraint to the string that the schema stores."""
    names = []
    for alternative in wanted.alternatives:
        if alternative.not_null:
            raise SchemaError(
                "A type constraint allows the property to be absent; leave out NOT NULL, and demand"
                " the property with a constraint IS NOT NULL.",
                code="Neo.ClientError.Statement.SyntaxError",
            )
        if alternative.element is None:
            names.append(str(alternative) if with_vectors else alternative.name)
        else:
            # A stored list holds no nulls, so LIST<T> is normalised to LIST<T NOT NULL>.
            members = [
                str(member).removesuffix(" NOT NULL") for member in alternative.element.alternatives
            ]
            names.append(f"LIST<{' | '.join(members)} NOT NULL>")
    return joined_types(names, with_vectors=with_vectors)


def _index_name(command: SchemaCommand, root: GraphReads) -> str | None:
    """Find the index that Memgraph's DROP describes, ignoring those that constraints own."""
    return _name_among(command, (info for info in root.indexes() if info.constraint is None))


def _name_among(command: SchemaCommand, infos: Iterable[IndexInfo | ConstraintInfo]) -> str | None:
    definition = (command.kind, command.entity, command.label, command.properties)
    return next(
        (i.name for i in infos if (i.kind, i.entity, i.label, i.properties) == definition), None
    )
