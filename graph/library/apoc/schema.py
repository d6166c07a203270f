"""``apoc.schema``: indexes and constraints on nodes, and the values in them.

langchain-neo4j asks for the indexes to learn how many values an indexed property has, and thus
whether listing all of them is affordable.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.cypher.syntax import SchemaCommand
from rayft.graph.errors import SchemaError
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.procedures.schema_commands import schema_write_set
from rayft.graph.storage.base.nested_values import dotted
from rayft.graph.storage.read_dependencies import all_rules, rule_target
from rayft.graph.storage.reading.interface import scan_pages
from rayft.graph.storage.schema import (
    KEY,
    LABEL,
    LOOKUP,
    NODE,
    RANGE,
    RELATIONSHIP,
    UNIQUE,
    IndexInfo,
)
from rayft.graph.storage.write_set import WriteSet

SCHEMA = Namespace()
Wanted = Mapping[str, Any] | None
_PAGE = 4_096  # tuning only; tests vary it from 1 to 16


@SCHEMA.procedure(
    "apoc.schema.nodes(config = {} :: MAP) :: (name :: STRING, label :: ANY, "
    "properties :: LIST<STRING>, status :: STRING, type :: STRING, failure :: STRING, "
    "populationProgress :: FLOAT, size :: INTEGER, valuesSelectivity :: FLOAT, "
    "userDescription :: STRING)",
    "Indexes on nodes, with the number of entries and how much they differ.",
)
def indexes(call: Call, config: Any) -> Iterator[Any]:
    """Yield a row for each index on nodes. All are reported as complete."""
    for info in _selected_indexes(call, NODE, config, "labels"):
        size = call.root.index_size(info)
        distinct = call.root.index_distinct(info)
        name, label, properties = _described(info)
        yield (
            name,
            label,
            properties,
            "ONLINE",
            _type_of(info),
            "NO FAILURE",
            100.0,
            size,
            min(distinct / size, 1.0) if size and distinct else 1.0,
            info.name,
        )


@SCHEMA.procedure(
    "apoc.schema.relationships(config = {} :: MAP) :: (name :: STRING, type :: STRING, "
    "properties :: LIST<STRING>, status :: STRING, relationshipType :: ANY)",
    "Indexes on relationships.",
)
def relationship_indexes(call: Call, config: Wanted) -> Iterator[Any]:
    for info in _selected_indexes(call, RELATIONSHIP, config, "relationships"):
        name, label, properties = _described(info)
        yield name, _type_of(info), properties, "ONLINE", label


def _selected_indexes(call: Call, entity: str, config: Wanted, option: str) -> Iterator[IndexInfo]:
    """The indexes that an option such as ``labels`` selects, and ``excludeLabels`` does not."""
    included = set((config or {}).get(option) or ())
    excluded = set((config or {}).get(f"exclude{option.title()}") or ())
    for info in call.root.indexes():
        labels = {info.label, *info.more_labels}
        is_wanted = (labels & included or not included) and not labels & excluded
        if info.entity == entity and info.kind not in (LABEL, LOOKUP) and is_wanted:
            yield info


def _type_of(info: IndexInfo) -> str:
    """The index that a constraint owns is a range index, too."""
    return (RANGE if info.kind == UNIQUE else info.kind).upper()


def _described(info: IndexInfo) -> tuple[str, str | list[str], list[str]]:
    """The name that APOC gives an index, its label or labels, and its properties."""
    properties = [*map(dotted, info.properties)]
    if not info.more_labels:
        return f":{info.label}({','.join(properties)})", info.label, properties
    labels = [info.label, *info.more_labels]
    return f":[{', '.join(labels)}],({','.join(properties)})", labels, properties


@SCHEMA.procedure(
    "apoc.schema.properties.distinct(label :: STRING, key :: STRING) :: (value :: LIST<ANY>)",
    "The different values of an indexed property.",
)
def distinct_values(call: Call, label: str, key: str) -> Iterator[Any]:
    """Yield the distinct values of a node property. Fails if the property has no index."""
    root = call.root
    if not any(
        (info.entity, info.label, info.properties) == (NODE, label, (key,))
        for info in root.indexes()
    ):
        raise SchemaError(
            f"There is no index on :{label}({key}).", code="Neo.ClientError.Schema.IndexNotFound"
        )
    found: dict[Any, Any] = {}
    for nodes in scan_pages(root.scan_nodes, label, _PAGE, call.budget.check):
        for value in root.node_property(nodes, key).to_list():
            if value is not None:
                found.setdefault(repr(value), value)
    yield (list(found.values()),)


@SCHEMA.procedure(
    "apoc.schema.assert(indexes :: MAP, constraints :: MAP, dropExisting = true :: BOOLEAN) :: "
    "(label :: STRING, key :: STRING, keys :: LIST<STRING>, unique :: BOOLEAN, action :: STRING)",
    "Makes the schema what two maps say, such as {Person: ['name', ['city', 'street']]}: creates "
    "what is missing, and drops all other indexes and constraints, unless the last argument is "
    "false.",
    writes=True,
    right=Right.SCHEMA,
)
def assert_schema(call: Call, indexes: Wanted, constraints: Wanted, drop: bool) -> Iterator[Any]:
    root = call.changes.root
    drops = WriteSet()
    rows: list[tuple[Any, ...]] = []
    missing: list[SchemaCommand] = []
    standalone_indexes = [info for info in root.indexes() if info.constraint is None]
    # First the indexes, then the constraints. What exists already is removed from ``requested``, so
    # that only the missing ones remain there.
    for of_constraints, requested, existing in (
        (
            False,
            _labels_and_keys(indexes),
            [info for info in standalone_indexes if info.kind not in (LABEL, LOOKUP)],
        ),
        (
            True,
            _labels_and_keys(constraints),
            [one for one in root.constraints() if not one.is_dependent],
        ),
    ):
        for info in existing:
            label_and_keys = (info.label, info.properties)
            is_requested = (
                info.entity == NODE
                and info.kind in (RANGE, UNIQUE, KEY)
                and label_and_keys in requested
            )
            if is_requested:
                del requested[label_and_keys]
                call.budget.add_read_dependency(rule_target(*label_and_keys))
            elif drop:
                (drops.drop_constraint if of_constraints else drops.drop_index)(info.name)
            action = "KEPT" if is_requested or not drop else "DROPPED"
            rows.append(_row(label_and_keys, info.kind in (UNIQUE, KEY), action))
        for label, keys in requested:
            rows.append(_row((label, keys), of_constraints, "CREATED"))
            kind = RANGE if not of_constraints else UNIQUE if len(keys) == 1 else KEY
            target = "constraint" if of_constraints else "index"
            missing.append(SchemaCommand("create", target, kind, None, label, keys))
    if drop:
        for target in ("index", "constraint"):
            call.budget.add_read_dependency(all_rules(target))
    # Drop before creating, because an existing index may conflict with a new constraint.
    call.changes.apply(drops)
    for command in missing:
        call.changes.apply(schema_write_set(command, call.changes.root))
    yield from rows


def _labels_and_keys(wanted: Wanted) -> dict[tuple[str, tuple[str, ...]], None]:
    """Flatten a map such as ``{Person: ['name', ['city', 'street']]}`` to (label, keys) pairs."""
    return {
        (label, (keys,) if isinstance(keys, str) else tuple(keys)): None
        for label, several in (wanted or {}).items()
        for keys in ([several] if isinstance(several, str) else several)
    }


def _row(place: tuple[str, tuple[str, ...]], unique: bool, action: str) -> tuple[Any, ...]:
    label = place[0]
    keys = [*map(dotted, place[1])]
    return label, keys[0] if len(keys) == 1 else None, keys, unique, action
