"""Applies the steps of a write set that create and drop indexes and constraints.

A write set holds either schema operations or data operations, never both (as in Neo4j), so a
constraint is checked against a graph that the same write set does not change. All operations are
carried out on a copy of the schema, which replaces the root's when every one has succeeded.

A constraint from the log is not checked against the data again. Releases 0.5.0 and 0.6.0 could
overlook nodes that break it, and their logs must still apply.

IF NOT EXISTS is lenient here, since logs of older versions rely on that: it accepts an index or
constraint of the same name, or another index on the same properties. The code that issues the
command is stricter (``procedures/schema_commands.py``).

A *root* is one version of the graph. A *dependent* constraint is one that belongs to an element
type of the graph type. ``is_checked`` says that a write set has been validated already, as those
from the log have. ``ranges`` maps the name of each range index to its entries.
"""

from collections.abc import MutableMapping

import numpy as np

from rayft.graph import gql
from rayft.graph.errors import (
    ConstraintError,
    GraphError,
    LimitError,
    RequiredPropertyError,
    SchemaError,
)
from rayft.graph.limits import DEPENDENT_CONSTRAINTS_MAX, INDEX_PROPERTIES_MAX, INDEXES_MAX
from rayft.graph.storage.base.forked_dict import forked
from rayft.graph.storage.base.nested_values import is_path, top_keys_of
from rayft.graph.storage.base.property_types import joined_types, shown_value
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.range_building import entries_of
from rayft.graph.storage.index.ranges import complete
from rayft.graph.storage.index.sorted_entries import SortedEntries
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.reading.interface import scan_pages
from rayft.graph.storage.schema import (
    CLOSED,
    DECLARED,
    EXISTS,
    FULLTEXT,
    IMPLIED,
    KEY,
    LABEL,
    LOOKUP,
    NODE,
    POINT,
    RANGE,
    RELATIONSHIP,
    SOURCE,
    TARGET,
    TEXT,
    TTL,
    TYPE,
    UNIQUE,
    VECTOR,
    ConstraintInfo,
    ConstraintSpec,
    IndexInfo,
    IndexSpec,
    Schema,
    shown,
)
from rayft.graph.storage.write_set import (
    Counters,
    CreateConstraint,
    CreateIndex,
    DropConstraint,
    DropIndex,
    WriteSet,
)
from rayft.graph.storage.writes.constraints import check_values
from rayft.graph.storage.writes.element_types import check_compatible, check_stored_data
from rayft.graph.storage.writes.index_maintenance import build_index

_ARGUMENT_ERROR = "Neo.ClientError.Statement.ArgumentError"
# Kind -> the least and the greatest number of properties.
_INDEX_PROPERTIES = {
    LABEL: (0, 0),
    LOOKUP: (0, 0),
    RANGE: (1, INDEX_PROPERTIES_MAX),
    TEXT: (1, 1),
    POINT: (1, 1),
    TTL: (1, 1),
    VECTOR: (1, INDEX_PROPERTIES_MAX),
    FULLTEXT: (1, INDEX_PROPERTIES_MAX),
}
_CONSTRAINT_PROPERTIES = {
    UNIQUE: (1, INDEX_PROPERTIES_MAX),
    KEY: (1, INDEX_PROPERTIES_MAX),
    EXISTS: (1, 1),
    TYPE: (1, 1),
    DECLARED: (0, 1),
    **dict.fromkeys((IMPLIED, SOURCE, TARGET, CLOSED), (0, 0)),
}
# Entities read at a time while a constraint is checked.
_SCAN_ROWS = 16_384  # tuning only; tests vary it from 1 to 16


def apply_schema(root: IndexReads, write_set: WriteSet, counters: Counters) -> None:
    """Carry out schema operations, or raise and change nothing.

    Raises ``SchemaError`` (exists already, is not there), ``ConstraintError`` (the data breaks a
    new constraint), ``LimitError``, ``GraphError`` (data operations in the same write set).
    """
    draft = root.fork()  # this fork collects the entries of new search indexes
    schema = root.schema
    ranges = root.ranges
    # The labels, types and keys that the operations mention. They enter the catalog at the end.
    names: dict[str, list[str]] = {NODE: [], RELATIONSHIP: [], "key": []}
    if dropped := _leading_dependent_drops(schema, write_set):
        schema = schema.without_dependent(dropped)
        counters.constraints_removed += len(dropped)
    # Each branch gives the next schema, which is the same object if the operation changes nothing.
    for op in write_set.operations[len(dropped) :]:
        if isinstance(op, CreateIndex):
            next_schema = _create_index(draft, schema, op)
            counters.indexes_added += next_schema is not schema
        elif isinstance(op, CreateConstraint):
            next_schema = _create_constraint(root, schema, op, write_set.is_checked)
            counters.constraints_added += next_schema is not schema
        elif isinstance(op, DropIndex):
            absent = op.if_exists and op.name not in schema.indexes
            next_schema = schema if absent else schema.without_index(op.name)
            counters.indexes_removed += next_schema is not schema
            if op.name in draft.searches:
                draft.searches = {n: kept for n, kept in draft.searches.items() if n != op.name}
        elif isinstance(op, DropConstraint):
            absent = op.if_exists and op.name not in schema.constraints
            next_schema = schema if absent else schema.without_constraint(op.name)
            counters.constraints_removed += next_schema is not schema
        else:
            raise GraphError(
                "a transaction can change either the schema or data, not both; use two "
                "transactions",
                code="Neo.ClientError.Transaction.ForbiddenDueToTransactionType",
            )
        if isinstance(op, (CreateIndex, CreateConstraint)) and op.spec.label:
            names[op.spec.entity] += _labels(op.spec)
            names["key"] += top_keys_of(op.spec.properties)
        if isinstance(op, CreateConstraint) and op.spec.kind in (IMPLIED, SOURCE, TARGET):
            names[NODE].append(op.spec.type)
        if next_schema is not schema:
            ranges = _range_entries_after(
                root, op, (schema, next_schema), ranges, write_set.is_checked
            )
        schema = next_schema
    if schema.has_graph_type and not write_set.is_checked:
        check_stored_data(root, schema, write_set)
    root.add_names(names[NODE], names[RELATIONSHIP], names["key"])
    root.schema, root.ranges, root.searches = schema, ranges, draft.searches


def _leading_dependent_drops(schema: Schema, write_set: WriteSet) -> set[str]:
    """Return the element-type constraints that the write set's leading steps drop.

    They are dropped together, because dropping them one by one takes quadratic time.
    """
    names: set[str] = set()
    for step in write_set.steps:
        rule = schema.constraints.get(step.name) if isinstance(step, DropConstraint) else None
        if rule is None or not rule.is_dependent or rule.name in names:
            break
        names.add(rule.name)
    return names


def _range_entries_after(
    root: IndexReads,
    op: CreateIndex | CreateConstraint | DropIndex | DropConstraint,
    schemas: tuple[Schema, Schema],
    old_ranges: MutableMapping[str, SortedEntries],
    is_checked: bool,
) -> MutableMapping[str, SortedEntries]:
    """Return the entries of all range indexes after the schema operation ``op``.

    Raises ``ConstraintError`` if the data violates a new uniqueness constraint.
    """
    before, after = schemas
    if isinstance(op, DropIndex | DropConstraint):
        if op.name not in old_ranges or op.name in after.indexes:
            return old_ranges
        ranges = forked(old_ranges)
        info = before.indexes[op.name].info
        del ranges[op.name]
        # A range index that the dropped constraint's index was serving now needs its own entries.
        uncovered = after.find(info.label, info.properties, RANGE, info.entity)
        if info.kind == UNIQUE and uncovered is not None:
            ranges[uncovered.info.name] = entries_of(root, uncovered)
        return ranges
    index = after.indexes.get(op.spec.resolved_name())
    if index is None or not index.ordered or index.info.name in before.indexes:
        return old_ranges
    entries = entries_of(root, index)
    ranges = forked(old_ranges)
    if index.unique and not is_checked:
        _check_unique(root, index, entries)
    # The new constraint's index serves a range index on the same properties, which needs no
    # entries.
    if (covered := index_in_the_way(before, op.spec)) is not None:
        del ranges[covered.info.name]
    ranges[index.info.name] = entries
    return ranges


def _labels(spec: IndexSpec | ConstraintSpec) -> tuple[str, ...]:
    return spec.labels if isinstance(spec, IndexSpec) else (spec.label,)


# indexes


def _create_index(root: IndexReads, schema: Schema, op: CreateIndex) -> Schema:
    """Return the schema with a new index; the same one if IF NOT EXISTS skips it."""
    spec = op.spec
    _check_spec("an index", spec, _INDEX_PROPERTIES)
    name = spec.resolved_name()
    place = (name, spec.kind, spec.entity, spec.label, spec.properties)
    info = IndexInfo(*place, None, spec.more_labels, spec.options)
    existing = index_in_the_way(schema, spec) or schema.indexes.get(name)
    # Replacing a TTL index changes its options and keeps its entries.
    if existing is not None and existing.info.kind == spec.kind == TTL:
        return schema.replaced(build_index(root, info))
    if existing is not None or name in schema.constraints:
        if op.if_not_exists:
            return schema
        raise _already_exists_error(schema, spec, existing)
    _check_room(schema)
    return schema.with_index(build_index(root, info))


def index_in_the_way(schema: Schema, spec: IndexSpec | ConstraintSpec) -> Index | None:
    """Return the existing index equivalent to the one that ``spec`` would create, if any."""
    if isinstance(spec, ConstraintSpec):
        return schema.find(spec.label, spec.properties, RANGE, spec.entity)
    if spec.kind == LOOKUP:
        lookups = (i for i in schema.indexes.values() if i.info.kind == LOOKUP)
        return next((index for index in lookups if index.info.entity == spec.entity), None)
    return schema.same_as(spec)


def _already_exists_error(
    schema: Schema, wanted: IndexSpec | ConstraintSpec, index: Index | None
) -> SchemaError:
    """The error for a new index or constraint that clashes with an existing one."""
    name = wanted.resolved_name()
    info: IndexInfo | ConstraintInfo = schema.constraints[name] if index is None else index.info
    place = (info.entity, info.label, info.properties)
    what = "constraint" if index is None or index.unique else "index"
    diagnostics = gql.DEFAULT
    if place != (wanted.entity, wanted.label, wanted.properties):
        code = f"{what.capitalize()}WithNameAlreadyExists"
        text = f"{what.capitalize()} {name!r} already exists, on {shown(info)}"
    else:
        if what == "constraint":
            code = "ConstraintAlreadyExists"
            found = " constraint"
        else:
            same = info.name == name
            code = "EquivalentSchemaRuleAlreadyExists" if same else "IndexAlreadyExists"
            found = "n equivalent index"
        text = f"There already exists a{found} on {shown(info)}: {info.name!r}"
        if what == "constraint" and isinstance(wanted, IndexSpec):
            text += ", which has this index"
            diagnostics = gql.INDEX_CONFLICTS_WITH_CONSTRAINT
    return SchemaError(text, code=f"Neo.ClientError.Schema.{code}", diagnostics=diagnostics)


# constraints


def _create_constraint(
    root: IndexReads, schema: Schema, op: CreateConstraint, is_checked: bool
) -> Schema:
    """Return the schema with a new constraint; the same one if IF NOT EXISTS skips it."""
    spec = op.spec
    _check_spec("a constraint", spec, _CONSTRAINT_PROPERTIES)
    name = spec.resolved_name()
    types = spec.type if spec.is_dependent else ""
    if spec.kind == TYPE:
        types = joined_types(spec.type.split(" | "), with_vectors=spec.is_dependent)
    info = ConstraintInfo(
        name, spec.kind, spec.entity, spec.label, spec.properties, types, spec.is_dependent
    )
    if schema.dependent_count or spec.is_dependent:
        check_compatible(schema, info)
    if _is_skipped_as_existing(schema, info, op):
        return schema
    _check_room(schema, is_dependent=spec.is_dependent)
    if spec.kind not in (UNIQUE, CLOSED) and not (is_checked or spec.is_dependent):
        _check_data(root, info)
    if not info.indexed:
        return schema.with_constraint(info, None)
    owned = IndexInfo(name, UNIQUE, spec.entity, spec.label, spec.properties, constraint=name)
    return schema.with_constraint(info, build_index(root, owned))


def _is_skipped_as_existing(schema: Schema, info: ConstraintInfo, op: CreateConstraint) -> bool:
    """Whether IF NOT EXISTS skips this constraint. Raises ``SchemaError`` on any other clash."""
    similar = [
        other
        for other in schema.rules_on([(info.entity, info.label)])
        if other.properties == info.properties
        and (other.kind == info.kind or (other.indexed and info.indexed))
        and (info.kind != IMPLIED or other.type == info.type)
    ]
    same_index = index_in_the_way(schema, op.spec) if info.indexed else None
    index_of_name = schema.indexes.get(info.name)
    if not similar and index_of_name is None and info.name not in schema.constraints:
        # An index on the same properties is no conflict: the constraint's index will serve it. But
        # that index does satisfy IF NOT EXISTS, which older logs rely on.
        return op.if_not_exists and same_index is not None
    if op.if_not_exists:
        return True
    if similar:
        code = "EquivalentSchemaRule" if similar[0] == info else "Constraint"
        equal = (similar[0].kind, similar[0].type) == (info.kind, info.type)
        if similar[0] == info:
            diagnostics = gql.EQUIVALENT_CONSTRAINT
        else:
            diagnostics = gql.DEFAULT if equal else gql.CONFLICTING_CONSTRAINT
        raise SchemaError(
            f"{'An equivalent' if equal else 'A conflicting'} constraint already exists: "
            f"{similar[0].name!r} on {shown(info)}",
            code=f"Neo.ClientError.Schema.{code}AlreadyExists",
            diagnostics=diagnostics,
        )
    raise _already_exists_error(schema, op.spec, index_of_name)


def _check_unique(root: IndexReads, index: Index, entries: SortedEntries) -> None:
    """Raise ``ConstraintError`` if two entries of a new constraint's index have the same key."""
    for key in entries.repeated_keys():
        owners = entries.ids_with(key)
        if complete(root.entry_key(index, owners[0])):
            raise _duplicates_error(root, index.info, owners)


def _check_data(root: IndexReads, info: ConstraintInfo) -> None:
    """Raise ``ConstraintError`` for the first entity that lacks what the constraint requires."""
    for ids in scan_pages(root.scan_members, info, _SCAN_ROWS):
        try:
            check_values(info, ids, root.values_of(info, ids))
        except RequiredPropertyError as error:
            raise _creation_failed_error(info, error.message) from None


def _duplicates_error(root: IndexReads, info: IndexInfo, owners: list[int]) -> ConstraintError:
    what, name = ("Node", "label") if info.entity == NODE else ("Relationship", "type")
    one, other = sorted(owners)[:2]
    values = [column.to_list()[0] for column in root.values_of(info, np.array([one]))]
    return _creation_failed_error(
        info,
        f"Both {what}({one}) and {what}({other}) have the {name} `{info.label}` and "
        f"{', '.join(info.properties)} = {', '.join(map(shown_value, values))}",
    )


def _creation_failed_error(info: ConstraintInfo | IndexInfo, reason: str) -> ConstraintError:
    return ConstraintError(
        f"Unable to create constraint {info.name!r}: {reason}",
        code="Neo.DatabaseError.Schema.ConstraintCreationFailed",
    )


# checks for both indexes and constraints


def _check_spec(
    what: str, spec: IndexSpec | ConstraintSpec, properties_of: dict[str, tuple[int, int]]
) -> None:
    """Raise ``SchemaError`` unless the kind is known, and the properties suit it."""
    # An unknown kind gets an empty range, and so fails the next test.
    least, most = properties_of.get(spec.kind, (1, 0))
    properties = spec.properties
    if spec.entity not in (NODE, RELATIONSHIP) or least > most:
        raise SchemaError(
            f"{what} of kind {spec.kind!r} on a {spec.entity} is not known here; it can be of kind "
            f"{', '.join(properties_of)}",
            code=_ARGUMENT_ERROR,
        )
    if len(set(properties)) != len(properties):
        raise SchemaError(
            f"{what} must have distinct properties, not {list(properties)}",
            code="Neo.ClientError.Schema.RepeatedPropertyInCompositeSchema",
        )
    if spec.kind != RANGE and any(map(is_path, properties)):
        raise SchemaError(
            f"{what} of kind {spec.kind!r} cannot be on a part of a property, as in {shown(spec)}; "
            "only a range index can. Keep that part in a property of its own",
            code=_ARGUMENT_ERROR,
        )
    if not least <= len(properties) <= most:
        count = f"{least}" if least == most else f"{least} to {most}"
        raise SchemaError(
            f"{what} of kind {spec.kind!r} must have {count} properties, not {len(properties)}",
            code=_ARGUMENT_ERROR,
        )


def _check_room(schema: Schema, *, is_dependent: bool = False) -> None:
    """Raise ``LimitError`` if the schema has no room for another index or constraint."""
    if is_dependent and schema.dependent_count >= DEPENDENT_CONSTRAINTS_MAX:
        raise LimitError(
            f"The element types of a graph can have at most {DEPENDENT_CONSTRAINTS_MAX} "
            "constraints. Each property type, NOT NULL and required label counts as one. Drop an "
            "element type.",
            code="Neo.ClientError.General.LimitReached",
        )
    if not is_dependent and schema.count - schema.dependent_count >= INDEXES_MAX:
        raise LimitError(
            f"a graph can have at most {INDEXES_MAX} indexes and constraints; drop one that is "
            "not needed",
            code="Neo.ClientError.General.LimitReached",
        )
