"""The schema introspection procedures of Memgraph's library.

``llm_util.schema``, ``meta_util.schema`` and ``meta.stats_*`` format the counts of
``procedures/graph_schema.py``. ``schema.assert`` changes the schema: it creates the indexes and
constraints that it is given, and by default drops the others.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.cypher.syntax import SchemaCommand
from rayft.graph.library.apoc.meta import stats as apoc_stats
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.procedures.graph_schema import SchemaGroup, survey
from rayft.graph.library.procedures.schema_commands import schema_write_set
from rayft.graph.library.procedures.schema_procedures import joined_labels
from rayft.graph.storage.base.nested_values import dotted
from rayft.graph.storage.read_dependencies import all_rules
from rayft.graph.storage.schema import EXISTS, LABEL, NODE, RANGE, UNIQUE

# The kinds of indexes and constraints that ``schema.assert`` creates and drops.
_ASSERTED_KINDS = {"index": (LABEL, RANGE), "constraint": (EXISTS, UNIQUE)}

SCHEMAS = Namespace()
# Maps the value types of ``property_types.py`` to Python's names for them.
_PYTHON: Final = {
    "BOOLEAN": "bool",
    "DATE": "date",
    "DURATION": "timedelta",
    "FLOAT": "float",
    "INTEGER": "int",
    "LOCAL DATETIME": "datetime",
    "LOCAL TIME": "time",
    "STRING": "str",
    "ZONED DATETIME": "datetime",
    "ZONED TIME": "time",
}


def _properties(group: SchemaGroup) -> list[dict[str, str]]:
    kinds = {key: found.most_common(1)[0][0] for key, found in group.properties.items()}
    return [
        {"property": key, "type": "list" if kind.startswith("LIST") else _PYTHON.get(kind, kind)}
        for key, kind in kinds.items()
    ]


@SCHEMAS.procedure(
    "llm_util.schema(output_type = 'prompt_ready' :: STRING) :: (schema :: ANY)",
    "Labels, types and properties for a language model: as a text, or as a map ('raw').",
)
def llm_schema(call: Call, output: str) -> Iterator[Any]:
    if output.lower() not in ("prompt_ready", "raw"):
        raise ValueError("The output type must be 'prompt_ready' or 'raw'.")
    counts = survey(call.root, call.budget)
    nodes = {
        label: _properties(counts.labels.get(label, SchemaGroup(())))
        for label in call.root.labels()
    }
    relationships = {name: _properties(group) for name, group in counts.relationships.items()}
    joined = sorted(joined_labels(counts))
    if output.lower() == "raw":
        patterns = [
            {"start": source, "type": name, "end": target} for source, name, target in joined
        ]
        yield ({"node_props": nodes, "rel_props": relationships, "relationships": patterns},)
        return
    lines = ["Node properties are the following:"]
    lines += [
        f"Node name: '{label}', Node properties: {properties}"
        for label, properties in nodes.items()
    ]
    lines += ["", "Relationship properties are the following:"]
    lines += [
        f"Relationship Name: '{name}', Relationship Properties: {properties}"
        for name, properties in relationships.items()
        if properties
    ]
    lines += ["", "The relationships are the following:"]
    lines += [f"['(:{source})-[:{name}]->(:{target})']" for source, name, target in joined]
    yield ("\n".join(lines) + "\n",)


@SCHEMAS.procedure(
    "meta_util.schema(include_properties = false :: BOOLEAN) :: "
    "(nodes :: LIST<MAP>, relationships :: LIST<MAP>)",
    "The kinds of nodes, by their labels, and what joins them, with counts.",
)
def schema_graph(call: Call, include_properties: bool) -> Iterator[Any]:
    found = survey(call.root, call.budget)

    def counts(group: SchemaGroup) -> dict[str, Any]:
        held = {key: types.total() for key, types in group.properties.items()}
        return {"count": group.count, **({"properties_count": held} if include_properties else {})}

    nodes = [
        {
            "id": number,
            "labels": list(group.labels),
            "properties": counts(group),
            "type": "node",
        }
        for number, group in enumerate(found.nodes)
    ]
    relationships = [
        {
            "id": number,
            "start": start,
            "end": end,
            "label": name,
            "properties": counts(group),
            "type": "relationship",
        }
        for number, ((name, start, end), group) in enumerate(sorted(found.connections.items()))
    ]
    yield nodes, relationships


@SCHEMAS.procedure(
    "schema.assert(indices_map :: MAP, unique_constraints :: MAP, existence_constraints = {} :: "
    "MAP, drop_existing = true :: BOOLEAN) :: (action :: STRING, key :: STRING, "
    "keys :: LIST<STRING>, label :: STRING, unique :: BOOLEAN)",
    "Creates the indexes and constraints on nodes that are missing, and drops the others unless "
    "the last argument is false: {Person: ['', 'id']}, {Person: [['name', 'surname']]}.",
    writes=True,
    right=Right.SCHEMA,
)
def assert_schema(
    call: Call, indexes: Any, unique: Any, existence: Any, drop: bool
) -> Iterator[Any]:
    # A dictionary serves as an ordered set.
    wanted = {
        **{
            _SchemaRule("index", RANGE if label_and_keys[1] else LABEL, *label_and_keys): None
            for label_and_keys in _labels_and_keys(indexes)
        },
        **{
            _SchemaRule("constraint", EXISTS, *label_and_keys): None
            for label_and_keys in _labels_and_keys(existence)
        },
        **{
            _SchemaRule("constraint", UNIQUE, *label_and_keys): None
            for label_and_keys in _labels_and_keys(unique)
        },
    }
    root = call.changes.root
    standalone_indexes = [info for info in root.indexes() if info.constraint is None]
    constraints = [info for info in root.constraints() if not info.is_dependent]
    present_rules = [
        _SchemaRule(target, info.kind, info.label, info.properties)
        for target, infos in (("index", standalone_indexes), ("constraint", constraints))
        for info in infos
        if info.entity == NODE and info.kind in _ASSERTED_KINDS[target]
    ]
    # Drop before creating, because an existing index may conflict with a new constraint.
    if drop:
        for rule in present_rules:
            if rule not in wanted:
                call.changes.apply(schema_write_set(rule.command("drop"), call.changes.root))
                yield rule.row("Dropped")
    if drop:
        for target, kinds in _ASSERTED_KINDS.items():
            for kind in kinds:
                call.budget.add_read_dependency(all_rules(target, kind))
    for rule in wanted:
        command = rule.command("create")
        step = schema_write_set(
            command, call.changes.root, read_dependencies=call.budget.read_dependencies
        )
        call.changes.apply(step)
        yield rule.row("Kept" if step.empty else "Created")


class _SchemaRule(NamedTuple):
    """An index or a constraint on nodes."""

    target: str
    kind: str
    label: str
    keys: tuple[str, ...]

    def command(self, action: str) -> SchemaCommand:
        place = (self.kind, None, self.label, self.keys)
        return SchemaCommand(action, self.target, *place, lenient=True)

    def row(self, action: str) -> tuple[Any, ...]:
        unique = self.kind == UNIQUE
        keys = [*map(dotted, self.keys)]
        key = f"[{', '.join(keys)}]" if unique else "".join(keys)
        return action, key, keys, self.label, unique


def _labels_and_keys(wanted: Mapping[str, Any] | None) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield (label, keys) pairs. An empty key or list stands for the label without keys."""
    for label, several in (wanted or {}).items():
        for keys in several or [""]:
            yield label, tuple(keys) if isinstance(keys, list) else (keys,) if keys else ()


_COUNTS: Final = (
    "(labelCount :: INTEGER, relationshipTypeCount :: INTEGER, nodeCount :: INTEGER, "
    "relationshipCount :: INTEGER, labels :: MAP, relationshipTypes :: MAP, "
    "relationshipTypesCount :: MAP, stats :: MAP)"
)


def _stats(call: Call, update: bool = False) -> Iterator[Any]:
    for labels, types, keys, nodes, relationships, by_label, by_pattern, by_type, _ in apoc_stats(
        call
    ):
        counts = {
            "labelCount": labels,
            "relationshipTypeCount": types,
            "nodeCount": nodes,
            "relationshipCount": relationships,
            "labels": by_label,
            "relationshipTypes": by_pattern,
            "relationshipTypesCount": by_type,
        }
        yield *counts.values(), {**counts, "propertyKeyCount": keys}


_TEXT: Final = "How many nodes and relationships there are, by label and type."
SCHEMAS.procedure(f"meta.stats_offline() :: {_COUNTS}", _TEXT)(_stats)
SCHEMAS.procedure(f"meta.stats_online(update_stats = false :: BOOLEAN) :: {_COUNTS}", _TEXT)(_stats)
