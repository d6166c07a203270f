"""Native projections: ``CALL gds.graph.project(name, labels, types)``.

The short forms of both arguments are first expanded to maps, which the result shows. The graph is
then read a page at a time, through the statement's view of the graph, so a projection contains only
what its user may see.

For example, the label ``'Person'`` expands to ``{Person: {label: 'Person', properties: {}}}``. Each
value of such a map is an *entry*, and its key is the name in the projection.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import numpy as np

from rayft.graph.algorithms.node_values import ValuesBuilder
from rayft.graph.algorithms.options import Option
from rayft.graph.algorithms.projection import node_ids, positions_by_id, relationship_pages
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.syntax.gds_names import PROJECT
from rayft.graph.gds.catalog_access import UserCatalog
from rayft.graph.gds.configuration import (
    COMMON,
    CONCURRENCY,
    READ_CONCURRENCY,
    Configuration,
    choice,
    option,
    read_configuration,
    refusal,
    shown,
)
from rayft.graph.gds.draft import (
    AGGREGATIONS,
    ProjectionDraft,
    aggregated,
    relationship_values,
    unfit_property,
)
from rayft.graph.gds.jobs import running
from rayft.graph.gds.packed_projection import ALL, Relationships
from rayft.graph.gds.projection_format import Array
from rayft.graph.gds.projection_size import ProjectedType, check_fits
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.numbering import Numbering
from rayft.graph.storage.reading.interface import GraphReads

Entries = dict[str, Configuration]

_OPTIONS = (
    *COMMON,
    CONCURRENCY,
    READ_CONCURRENCY,
    option("nodeProperties", "any"),
    option("relationshipProperties", "any"),
    option("validateRelationships", "boolean", False),
)
_AGGREGATION = choice("aggregation", "DEFAULT", AGGREGATIONS)
_LABEL = (option("label", "string"), option("properties", "any"))
_TYPE = (
    option("type", "string"),
    choice("orientation", "NATURAL", ("NATURAL", "REVERSE", "UNDIRECTED")),
    _AGGREGATION,
    option("indexInverse", "boolean", False),
    option("properties", "any"),
)
_NODE_PROPERTY = (option("property", "string"), option("defaultValue", "any"))
_RELATIONSHIP_PROPERTY = (*_NODE_PROPERTY, _AGGREGATION)


def native_configuration(nodes: Any, relationships: Any, given: Any) -> Configuration:
    """Parse a native projection's arguments, and expand short forms. Raises ``GraphError``."""
    configuration = read_configuration(PROJECT, _OPTIONS, given)
    labels = _entries("node projection", nodes, _LABEL)
    types = _entries("relationship projection", relationships, _TYPE)
    if not labels:
        raise refusal("The node projection is empty. Name a label, or '*' for all nodes.")
    for entries, key, options in (
        (labels, "nodeProperties", _NODE_PROPERTY),
        (types, "relationshipProperties", _RELATIONSHIP_PROPERTY),
    ):
        common = configuration[key] = _properties(configuration[key], options)
        for entry in entries.values():
            entry["properties"] = common | _properties(entry["properties"], options)
    return configuration | {"nodeProjection": labels, "relationshipProjection": types}


def _entries(what: str, given: Any, options: Sequence[Option]) -> Entries:
    """Normalise a name, a list or a map to a map from projected names to their settings.

    ``options[0]`` is the setting that holds the label, type or property name in the database.
    """
    source = options[0].name
    if isinstance(given, str):
        given = {ALL if given == "*" else given: given}
    if isinstance(given, list) or type(given) is tuple:
        return {k: v for each in given for k, v in _entries(what, each, options).items()}
    if not isinstance(given, Mapping):
        raise refusal(f"A {what} must be a string, a list or a map, not {given!r:.80}.")
    found = {}
    for name, value in given.items():
        settings = {source: value} if isinstance(value, str) else value
        entry = read_configuration(f"the {what} `{name}`", options, settings)
        entry[source] = entry[source] or name
        found[ALL if name == "*" else name] = entry
    return found


def _properties(given: Any, options: Sequence[Option]) -> Entries:
    found = _entries("property projection", {} if given is None else given, options)
    for name, entry in found.items():
        default = entry["defaultValue"]
        is_list = type(default) in (list, tuple) and options is _NODE_PROPERTY
        if default is not None and {*map(type, default if is_list else [default])} - {int, float}:
            raise refusal(f"The `defaultValue` of `{name}` must be a number, not {default!r:.80}.")
    return found


def counts_of(root: GraphReads, configuration: Configuration) -> tuple[int, int]:
    """Upper bounds on the numbers of nodes and relationships that a projection would have."""
    _check_names(root, configuration)
    labels = {entry["label"] for entry in configuration["nodeProjection"].values()}
    nodes = root.node_count if "*" in labels else sum(map(root.label_count, labels))
    relationships = 0
    for entry in configuration["relationshipProjection"].values():
        count = root.relationship_count if entry["type"] == "*" else root.type_count(entry["type"])
        relationships += count * (2 if entry["orientation"] == "UNDIRECTED" else 1)
    return min(nodes, root.node_count), relationships


def _check_names(root: GraphReads, configuration: Configuration) -> None:
    """Refuse names that the database has never had, which are probably misspelled."""
    for what, key, source, number in (
        ("label", "nodeProjection", "label", root.label_id),
        ("relationship type", "relationshipProjection", "type", root.type_id),
    ):
        for entry in configuration[key].values():
            if entry[source] != "*" and number(entry[source]) is None:
                raise refusal(f"The {what} `{entry[source]}` was not found in the database.")
            for each in entry["properties"].values():
                name = each["property"]
                if name != "*" and each["defaultValue"] is None and root.key_id(name) is None:
                    raise refusal(
                        f"The property `{name}` was not found in the database. To project it "
                        "anyway, give it a `defaultValue`."
                    )


def project(
    execution: Execution, name: Any, nodes: Any, relationships: Any, given: Any
) -> Iterator[dict[str, Any]]:
    """Make a native projection, and yield the row that describes it."""
    root = execution.context.root
    budget = execution.budget
    UserCatalog(execution.context).check_free(name)
    configuration = native_configuration(nodes, relationships, given)
    budget.allow_for_graph(*counts_of(root, configuration))
    with running(execution, "Loading", configuration) as job:
        draft = _read_nodes(execution, configuration["nodeProjection"])
        positions = positions_by_id(draft.ids, budget)
        types = configuration["relationshipProjection"]
        projected = [_projected(root, entry) for entry in types.values()]
        check_fits(root, budget, draft.ids, positions, projected)
        for done, (type_name, entry) in enumerate(types.items()):
            budget.progress = (done + 1) / (len(types) + 1)
            strict = configuration["validateRelationships"]
            draft.add_type(type_name, _read_type(root, budget, positions, entry, strict))
        made = draft.store(name, configuration, stored_nodes=True)
    yield made | {
        "nodeProjection": shown(configuration["nodeProjection"]),
        "relationshipProjection": shown(types),
        "projectMillis": job.lap_ms(),
    }


def _read_nodes(execution: Execution, labels: Entries) -> ProjectionDraft:
    root = execution.context.root
    budget = execution.budget
    found = {
        name: node_ids(root, None if entry["label"] == "*" else [entry["label"]], budget)
        for name, entry in labels.items()
    }
    draft = ProjectionDraft(execution, distinct(np.concatenate(list(found.values()))))
    builders: dict[str, ValuesBuilder] = {}
    for label, ids in found.items():
        positions = np.searchsorted(draft.ids, ids)
        draft.add_label(label, positions)
        for name, entry in labels[label]["properties"].items():
            builder = builders.setdefault(name, ValuesBuilder(name, budget, unfit_property))
            builder.read(root, ids, positions, entry["property"], entry["defaultValue"])
    for name, builder in builders.items():
        having = [label for label, entry in labels.items() if name in entry["properties"]]
        draft.add_property(name, having, builder)
    return draft


def _projected(root: GraphReads, entry: Configuration) -> ProjectedType:
    """Describe how to read one relationship entry: types, direction, readers, and if to merge."""
    ways = _aggregations(entry)
    readers = {
        name: partial(_read_values, root, entry["properties"][name], way)
        for name, way in ways.items()
    }
    return ProjectedType(
        None if entry["type"] == "*" else (entry["type"],),
        "in" if entry["orientation"] == "REVERSE" else "out",
        readers,
        bool({entry["aggregation"], *ways.values()} - {"DEFAULT", "NONE"}),
    )


def _read_type(
    root: GraphReads, budget: Budget, positions: Numbering, entry: Configuration, strict: bool
) -> Iterator[Relationships]:
    """Yield an entry's relationships in pages, or all at once if parallel ones are merged."""
    aggregations = _aggregations(entry)
    types, _, readers, merges = _projected(root, entry)
    undirected = entry["orientation"] == "UNDIRECTED"
    unmerged_pages = []
    for near, far, values in relationship_pages(
        root, budget, positions, types, readers, on_left_out=_refuse_left_out if strict else None
    ):
        sources, targets = (far, near) if entry["orientation"] == "REVERSE" else (near, far)
        if merges:
            budget.charge((8 + 8 * len(values)) * len(near))
            unmerged_pages.append((sources, targets, *values.values()))
        else:
            yield Relationships(sources, targets, values, undirected)
    if merges:
        sources, targets, *columns = map(np.concatenate, zip(*unmerged_pages, strict=True))
        unmerged_pages.clear()
        found = Relationships(
            sources, targets, dict(zip(aggregations, columns, strict=True)), undirected
        )
        found = aggregated(found, aggregations, budget)
        # Release the unmerged relationships. The caller charges for the merged ones.
        budget.release((8 + 8 * len(aggregations)) * len(sources))
        yield found


def _refuse_left_out(number: int) -> None:
    raise refusal(
        f"The relationship with id {number} has a node that is not projected. Add its label to "
        "the node projection, or set `validateRelationships` to false."
    )


def _aggregations(entry: Configuration) -> dict[str, str]:
    """Map each property of a relationship type to its aggregation.

    Raises ``GraphError`` if the aggregations cannot be combined.
    """
    ways = {
        name: entry["aggregation"] if each["aggregation"] == "DEFAULT" else each["aggregation"]
        for name, each in entry["properties"].items()
    }
    if "NONE" in ways.values() and {entry["aggregation"], *ways.values()} - {"DEFAULT", "NONE"}:
        raise refusal(
            f"The aggregation NONE cannot be combined with another one in `{entry['type']}`, "
            "because parallel relationships are either kept or merged."
        )
    for name, way in ways.items():
        if entry["properties"][name]["property"] == "*" and way != "COUNT":
            raise refusal(f"The property '*' of `{name}` needs the aggregation COUNT.")
    return ways


def _read_values(root: GraphReads, entry: Configuration, way: str, ids: Array) -> Array:
    """Read a property of the relationships ``ids``. For COUNT, a value is 1 and a null 0."""
    key = entry["property"]
    default = entry["defaultValue"]
    if key == "*":
        return np.ones(len(ids))
    values = root.relationship_property(ids, key)
    if way == "COUNT":
        counted: Array = (~values.null_mask()).astype(np.float64)
        return counted
    return relationship_values(values, key, math.nan if default is None else default)
