"""``apoc.nodes.group``, ``collapse`` and ``cycles``: summaries of a graph, and its cycles."""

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
_PAGE: Final = 4_096  # randomized: 1..16
# The estimated size of one member's dictionary of properties.
_MEMBER_BYTES: Final = 300
_STEP_BYTES: Final = 150
# When relationships are merged, both values of a property are kept.
_COMBINED: Final = MergeOptions.of({"properties": "combine"})


@dataclass(slots=True)
class _EntityGroup:
    """A group of entities that is summarised as one virtual node or relationship."""

    name: str  # a label or a type
    shared: dict[str, Any] = field(default_factory=dict)
    members: list[dict[str, Any]] = field(default_factory=list)

    def properties(self, wanted: Map) -> dict[str, Any]:
        found = dict(self.shared)
        for key, functions in wanted.items():
            values = [held[key] for held in self.members if held.get(key) is not None]
            for function in [functions] if isinstance(functions, str) else functions:
                name = f"{function}_{key}"
                if key == _ALL:
                    found[name] = len(self.members)
                elif values and function in _FUNCTIONS:
                    found[name] = _FUNCTIONS[function](values)
                elif values:
                    known = ", ".join(_FUNCTIONS)
                    raise ValueError(f"`{function}` is not a supported aggregation: use {known}.")
        return found


_FUNCTIONS: Final[dict[str, Callable[[list[Any]], Any]]] = {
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
    given = config or {}
    aggregates: list[Map] = [*(wanted or [{_ALL: "count"}] * 2), {}, {}]
    of_nodes, of_links = aggregates[:2]
    nodes, places = _node_groups(call, labels, keys)
    links = _link_groups(call, places, given)
    context = call.execution.context
    limits = given.get("filter") or {}
    shown = {}
    for place, each in enumerate(nodes):
        held = each.properties(of_nodes)
        if _within(limits, each.name, held):
            shown[place] = virtual_node_of(context, [each.name], held)
    leaving: dict[int, list[Any]] = {}
    joined: set[int] = set()
    for (source, type, target), each in links.items():
        held = each.properties(of_links)
        if source in shown and target in shown and _within(limits, type, held):
            link = virtual_relationship_of(context, shown[source], type, held, shown[target])
            leaving.setdefault(source, []).append(link)
            joined |= {source, target}
    chosen = [place for place in shown if given.get("orphans", True) or place in joined]
    most, each_most = (int(given.get(name, -1)) for name in ("limitNodes", "relsPerNode"))
    for place in chosen if most < 0 else chosen[:most]:
        node = shown[place]
        found = leaving.get(place, [])
        found = found if each_most < 0 else found[:each_most]
        yield [node], found, node, found[0] if found else None
        yield from (([node], [link], node, link) for link in found[1:])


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
                held = root.node_properties(id)
                shared = {key: held.get(key) for key in keys}
                key = (label, *map(group_key, shared.values()))
                if key not in groups:
                    groups[key] = len(groups), _EntityGroup(label, shared)
                place, found = groups[key]
                found.members.append(held)
                places.setdefault(id, []).append(place)
    return [found for _, found in groups.values()], places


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
            held = root.relationship_properties(relationship)
            for one in places[page.item(row)]:
                for other in places.get(target, ()):
                    if one != other or config.get("selfRels", True):
                        key = (one, name, other)
                        groups.setdefault(key, _EntityGroup(name)).members.append(held)
    return groups


def _within(limits: Map, name: str, held: Map) -> bool:
    """Whether a node or relationship passes filters such as ``{'Person.count_*.min': 2}``."""
    for key, limit in held.items():
        least, most = (limits.get(f"{name}.{key}.{end}") for end in ("min", "max"))
        if (least is not None and limit < least) or (most is not None and limit > most):
            return False
    return True


@GROUPING.procedure(
    "apoc.nodes.collapse(nodes :: LIST<NODE>, config = {} :: MAP) :: "
    "(from :: NODE, rel :: RELATIONSHIP, to :: NODE)",
    "Nodes as one, with the relationships to others. {properties: 'combine', selfRel: true, "
    "mergeVirtualRels: false, countMerge: false, collapsedLabel: true} say how.",
)
def collapse(call: Call, nodes: Sequence[Any] | None, config: Map | None) -> Iterator[Any]:
    given = config or {}
    root = call.root
    context = call.execution.context
    chosen = [node for node in dict.fromkeys(nodes or ()) if node is not None]
    if len(nodes or ()) < 2:
        yield from ((node, None, None) for node in chosen)
        return
    options = MergeOptions.of({"properties": "overwrite", **given})
    labels = dict.fromkeys(label for node in chosen for label in root.labels_of(node.id))
    held: dict[str, Any] = {}
    for node in chosen:
        held.update(options.merged(held, root.node_properties(node.id), False))
    counted = given.get("countMerge", True)
    if counted:
        held["count"] = len(chosen)
    if given.get("collapsedLabel"):
        labels["Collapsed"] = None
    whole = virtual_node_of(context, list(labels), held)
    inside = {node.id for node in chosen}
    found: dict[Any, tuple[Any, str, Any, dict[str, Any]]] = {}
    for link in attached_links(root, inside):
        call.budget.check()
        within = link.source in inside and link.target in inside
        if within and not given.get("selfRel"):
            continue
        ends = tuple(None if end in inside else end for end in (link.source, link.target))
        key = (link.type, *ends) if given.get("mergeVirtualRels", True) else link.id
        source, target = (whole if end is None else NodeRef(end) for end in ends)
        is_first = key not in found
        if is_first:
            found[key] = source, link.type, target, dict(link.properties)
        else:
            properties = found[key][3]
            properties.update(_COMBINED.merged(properties, link.properties, True))
        if counted and (within or not is_first):
            found[key][3]["count"] = found[key][3].get("count", 0) + 1
    for source, type, target, properties in found.values():
        yield source, virtual_relationship_of(context, source, type, properties, target), target


@GROUPING.procedure(
    "apoc.nodes.cycles(nodes :: LIST<NODE>, config = {} :: MAP) :: (path :: PATH)",
    "Cycles through each of some nodes: {relTypes: ['KNOWS'], maxDepth: 5}.",
)
def cycles(call: Call, nodes: Sequence[Any] | None, config: Map | None) -> Iterator[Any]:
    given = config or {}
    types = tuple(given.get("relTypes") or ()) or None
    most = given.get("maxDepth")
    for node in dict.fromkeys(nodes or ()):
        if node is not None:
            yield from ((path,) for path in _cycles(call, node, types, most))


def _cycles(
    call: Call, node: NodeRef, types: tuple[str, ...] | None, most: int | None
) -> Iterator[PathRef]:
    """Find cycles through a node, by the shortest path back from each of its successors."""
    onward = call.root.expand(ids_of([node]), "out", types)
    firsts = dict(zip(onward[2].tolist(), onward[1].tolist(), strict=True))
    for first, relationship in firsts.items():
        back = _way(call, first, node.id, types, most)
        if back is not None:
            yield PathRef((node.id, *back.nodes), (relationship, *back.relationships))


def _way(
    call: Call, start: int, end: int, types: tuple[str, ...] | None, most: int | None
) -> PathRef | None:
    """A shortest path between two nodes, found breadth first."""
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
