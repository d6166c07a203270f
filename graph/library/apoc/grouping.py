"""``apoc.nodes.group``, ``collapse`` and ``cycles``: summaries of a graph, and its cycles.

The summaries consist of *virtual* nodes and relationships, which are returned but not stored. A
*link* is a relationship, and a *place* is the index of a group of nodes.

For example, ``apoc.nodes.group(['Person'], ['city'])`` returns one virtual ``Person`` for each
city, with the number of its members, and one virtual relationship for each type between two cities.
``collapse`` shows the given nodes as a single one. The three procedures are independent.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from statistics import fmean
from typing import Any, Final

import numpy as np

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.creation import virtual_node_of, virtual_relationship_of
from rayft.graph.library.apoc.refactoring import MergeOptions, attached_links
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.selection import ids_of
from rayft.graph.storage.reading.interface import scan_pages
from rayft.graph.values.references import NodeRef, PathRef
from rayft.graph.values.semantics import group_key, order_key

GROUPING = Namespace()
Map = Mapping[str, Any]
_ALL: Final = "*"
_PAGE: Final = 4_096  # tuning only; tests vary it from 1 to 16
# The estimated size of one member's dictionary of properties.
_MEMBER_BYTES: Final = 300
_STEP_BYTES: Final = 150
# When relationships are merged, both values of a property are kept.
_COMBINED: Final = MergeOptions.of({"properties": "combine"})


@dataclass(slots=True)
class _EntityGroup:
    """A group of entities that is summarised as one virtual node or relationship."""

    name: str  # a label or a type
    shared: dict[str, Any] = field(default_factory=dict)  # the values that define the group
    members: list[dict[str, Any]] = field(default_factory=list)  # each member's properties

    def properties(self, wanted: Map) -> dict[str, Any]:
        """Return the shared values, and aggregates: ``{age: 'max'}`` adds ``max_age``."""
        result = dict(self.shared)
        for key, functions in wanted.items():
            values = [member[key] for member in self.members if member.get(key) is not None]
            for function in [functions] if isinstance(functions, str) else functions:
                name = f"{function}_{key}"
                if key == _ALL:
                    result[name] = len(self.members)
                elif values and function in _AGGREGATIONS:
                    result[name] = _AGGREGATIONS[function](values)
                elif values:
                    known = ", ".join(_AGGREGATIONS)
                    raise ValueError(f"`{function}` is not a supported aggregation: use {known}.")
        return result


_AGGREGATIONS: Final[dict[str, Callable[[list[Any]], Any]]] = {
    "avg": fmean,
    "collect": list,
    "count": len,
    "max": lambda values: max(values, key=order_key),
    "min": lambda values: min(values, key=order_key),
    "sum": sum,
}


@GROUPING.procedure(
    "apoc.nodes.group(labels :: LIST<STRING>, groupByProperties :: LIST<STRING>, "
    "aggregations = [{'*': 'count'}, {'*': 'count'}] :: LIST<MAP>, config = {} :: MAP) :: "
    "(nodes :: LIST<NODE>, relationships :: LIST<RELATIONSHIP>, node :: NODE, "
    "relationship :: RELATIONSHIP)",
    "One node for all that have the same label and the same values, and one relationship for all "
    "of a type between them. Both have counts and other aggregates.",
)
def group(
    call: Call, labels: Sequence[str], keys: Sequence[str], wanted: Any, config: Map | None
) -> Iterator[Any]:
    options = config or {}
    # The first map has the aggregations for nodes, the second those for relationships.
    aggregates: list[Map] = [*(wanted or [{_ALL: "count"}] * 2), {}, {}]
    of_nodes, of_links = aggregates[:2]
    nodes, places = _node_groups(call, labels, keys)
    links = _link_groups(call, places, options)
    context = call.execution.context
    limits = options.get("filter") or {}
    virtual_nodes = {}
    for place, entity_group in enumerate(nodes):
        properties_of_group = entity_group.properties(of_nodes)
        if _passes_limits(limits, entity_group.name, properties_of_group):
            virtual_nodes[place] = virtual_node_of(
                context, [entity_group.name], properties_of_group
            )
    outgoing: dict[int, list[Any]] = {}
    connected: set[int] = set()
    for (source, type, target), entity_group in links.items():
        properties_of_group = entity_group.properties(of_links)
        if (
            source in virtual_nodes
            and target in virtual_nodes
            and _passes_limits(limits, type, properties_of_group)
        ):
            link = virtual_relationship_of(
                context, virtual_nodes[source], type, properties_of_group, virtual_nodes[target]
            )
            outgoing.setdefault(source, []).append(link)
            connected |= {source, target}
    chosen = [
        place for place in virtual_nodes if options.get("orphans", True) or place in connected
    ]
    nodes_max, links_max = (int(options.get(name, -1)) for name in ("limitNodes", "relsPerNode"))
    # Yield a row for each relationship that leaves a node, or a single row if none does.
    for place in chosen if nodes_max < 0 else chosen[:nodes_max]:
        node = virtual_nodes[place]
        node_links = outgoing.get(place, [])
        node_links = node_links if links_max < 0 else node_links[:links_max]
        yield [node], node_links, node, node_links[0] if node_links else None
        yield from (([node], [link], node, link) for link in node_links[1:])


def _node_groups(
    call: Call, labels: Sequence[str], keys: Sequence[str]
) -> tuple[list[_EntityGroup], dict[int, list[int]]]:
    """Group nodes by label and property values. Also map each node id to its group indexes."""
    root = call.root
    groups: dict[Any, tuple[int, _EntityGroup]] = {}
    places: dict[int, list[int]] = {}
    names = [name for name in root.label_names.names if _ALL in labels or name in labels]
    for label in names:
        for ids in scan_pages(root.scan_nodes, label, _PAGE, call.budget.check):
            call.budget.charge(_MEMBER_BYTES * len(ids))
            for id in ids.tolist():
                properties = root.node_properties(id)
                shared = {key: properties.get(key) for key in keys}
                key = (label, *map(group_key, shared.values()))
                if key not in groups:
                    groups[key] = len(groups), _EntityGroup(label, shared)
                place, node_group = groups[key]
                node_group.members.append(properties)
                places.setdefault(id, []).append(place)
    return [node_group for _, node_group in groups.values()], places


def _link_groups(
    call: Call, places: dict[int, list[int]], config: Map
) -> dict[tuple[int, str, int], _EntityGroup]:
    """Group the relationships between grouped nodes by (source group, type, target group)."""
    root = call.root
    groups: dict[tuple[int, str, int], _EntityGroup] = {}
    named = config.get("includeRels") or ()
    types = tuple([named] if isinstance(named, str) else named) or None
    ids = np.array(sorted(places), dtype=np.int64)
    for start in range(0, len(ids), _PAGE):
        call.budget.check()
        page = ids[start : start + _PAGE]
        rows, relationships, targets = root.expand(page, "out", types)
        call.budget.charge(_MEMBER_BYTES * len(relationships))
        names = [root.type_name(each) for each in root.relationship_types(relationships).tolist()]
        for row, relationship, target, name in zip(
            rows.tolist(), relationships.tolist(), targets.tolist(), names, strict=True
        ):
            properties = root.relationship_properties(relationship)
            for source_group in places[page.item(row)]:
                for target_group in places.get(target, ()):
                    if source_group != target_group or config.get("selfRels", True):
                        key = (source_group, name, target_group)
                        groups.setdefault(key, _EntityGroup(name)).members.append(properties)
    return groups


def _passes_limits(limits: Map, name: str, held: Map) -> bool:
    """Whether a node or relationship passes filters such as ``{'Person.count_*.min': 2}``."""
    for key, value in held.items():
        least, most = (limits.get(f"{name}.{key}.{end}") for end in ("min", "max"))
        if (least is not None and value < least) or (most is not None and value > most):
            return False
    return True


@GROUPING.procedure(
    "apoc.nodes.collapse(nodes :: LIST<NODE>, config = {} :: MAP) :: "
    "(from :: NODE, rel :: RELATIONSHIP, to :: NODE)",
    "Nodes as one, with the relationships to others. {properties: 'combine', selfRel: true, "
    "mergeVirtualRels: false, countMerge: false, collapsedLabel: true} say how.",
)
def collapse(call: Call, nodes: Sequence[Any] | None, config: Map | None) -> Iterator[Any]:
    options_map = config or {}
    root = call.root
    context = call.execution.context
    chosen = [node for node in dict.fromkeys(nodes or ()) if node is not None]
    if len(nodes or ()) < 2:
        yield from ((node, None, None) for node in chosen)
        return
    options = MergeOptions.of({"properties": "overwrite", **options_map})
    labels = dict.fromkeys(label for node in chosen for label in root.labels_of(node.id))
    merged_properties: dict[str, Any] = {}
    for node in chosen:
        merged_properties.update(
            options.merged(merged_properties, root.node_properties(node.id), False)
        )
    counted = options_map.get("countMerge", True)
    if counted:
        merged_properties["count"] = len(chosen)
    if options_map.get("collapsedLabel"):
        labels["Collapsed"] = None
    collapsed_node = virtual_node_of(context, list(labels), merged_properties)
    member_ids = {node.id for node in chosen}
    # The source, type, target and properties of each relationship of the result.
    virtual_links: dict[Any, tuple[Any, str, Any, dict[str, Any]]] = {}
    for link in attached_links(root, member_ids):
        call.budget.check()
        within = link.source in member_ids and link.target in member_ids
        if within and not options_map.get("selfRel"):
            continue
        ends = tuple(None if end in member_ids else end for end in (link.source, link.target))
        key = (link.type, *ends) if options_map.get("mergeVirtualRels", True) else link.id
        source, target = (collapsed_node if end is None else NodeRef(end) for end in ends)
        is_first = key not in virtual_links
        if is_first:
            virtual_links[key] = source, link.type, target, dict(link.properties)
        else:
            properties = virtual_links[key][3]
            properties.update(_COMBINED.merged(properties, link.properties, True))
        if counted and (within or not is_first):
            virtual_links[key][3]["count"] = virtual_links[key][3].get("count", 0) + 1
    for source, type, target, properties in virtual_links.values():
        yield source, virtual_relationship_of(context, source, type, properties, target), target


@GROUPING.procedure(
    "apoc.nodes.cycles(nodes :: LIST<NODE>, config = {} :: MAP) :: (path :: PATH)",
    "Cycles through each of some nodes: {relTypes: ['KNOWS'], maxDepth: 5}.",
)
def cycles(call: Call, nodes: Sequence[Any] | None, config: Map | None) -> Iterator[Any]:
    options = config or {}
    types = tuple(options.get("relTypes") or ()) or None
    depth_max = options.get("maxDepth")
    for node in dict.fromkeys(nodes or ()):
        if node is not None:
            yield from ((path,) for path in _cycles(call, node, types, depth_max))


def _cycles(
    call: Call, node: NodeRef, types: tuple[str, ...] | None, most: int | None
) -> Iterator[PathRef]:
    """Find cycles through a node, by the shortest path back from each of its successors."""
    onward = call.root.expand(ids_of([node]), "out", types)
    # Map each successor to one relationship that leads to it.
    firsts = dict(zip(onward[2].tolist(), onward[1].tolist(), strict=True))
    for first, relationship in firsts.items():
        back = _shortest_path(call, first, node.id, types, most)
        if back is not None:
            yield PathRef((node.id, *back.nodes), (relationship, *back.relationships))


def _shortest_path(
    call: Call, start: int, end: int, types: tuple[str, ...] | None, most: int | None
) -> PathRef | None:
    """A shortest path between two nodes, found breadth first."""
    # For each node reached: the relationship that led to it, and the previous node.
    before: dict[int, tuple[int, int]] = {start: (-1, -1)}
    level = [start]
    depth = 0
    while level and end not in before and (most is None or depth < most):
        call.budget.check()
        rows, relationships, targets = call.root.expand(np.array(level), "out", types)
        reached: list[int] = []
        for row, relationship, target in zip(
            rows.tolist(), relationships.tolist(), targets.tolist(), strict=True
        ):
            if target not in before:
                before[target] = relationship, level[row]
                reached.append(target)
        call.budget.charge(_STEP_BYTES * len(reached))
        level = reached
        depth = depth + 1
    if end not in before:
        return None
    nodes = [end]
    relationships_back = []
    while nodes[-1] != start:
        relationship, previous = before[nodes[-1]]
        relationships_back.append(relationship)
        nodes.append(previous)
    return PathRef(tuple(reversed(nodes)), tuple(reversed(relationships_back)))
