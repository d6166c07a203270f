"""``apoc.refactor``: merging, copying and reshaping nodes and relationships.

Each decorated function is one procedure, and the sections of this file are independent. The type
and the ends of a stored relationship cannot change, so moving one means deleting it and creating a
copy. A *link* is such a copy in memory (``_RelationshipCopy``), and a *loop* is a relationship from
a node to itself.

Writes go through ``call.changes``, which collects them in batches. ``root_at`` and ``root_of``
return the graph with the pending changes of the given entities applied. ``check_nothing_hidden``
refuses to destroy a property that the user may not read. Merges also combine the *provenance*
records, which say which imported rows an entity came from (``provenance.py``).
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from msgspec import Struct
from msgspec.structs import replace

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.errors import ConstraintError
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.hidden_values import check_nothing_hidden
from rayft.graph.library.apoc.support.selection import (
    current_ids,
    ids_of,
    nodes_of,
    relationships_of,
)
from rayft.graph.library.apoc.support.values import is_true, properties_in, text_of
from rayft.graph.library.provenance import (
    have_several_sources,
    is_merged,
    keyed_provenance,
    provenance_of,
    recorded,
)
from rayft.graph.storage.base.names import MERGED, PART, ROWS
from rayft.graph.storage.reading.interface import GraphReads, scan_pages
from rayft.graph.storage.schema import NODE
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.semantics import group_key

REFACTORING = Namespace()
Map = Mapping[str, Any]
_MODES = ("combine", "discard", "overwrite", "override")
_PAGE = 4_096  # tuning only; tests vary it from 1 to 16


# ----------------------------------------------------------------------------- merging properties


@dataclass(frozen=True, slots=True)
class MergeOptions:
    """How a merge treats conflicting properties and duplicate relationships."""

    properties: Mapping[str, str] | None  # a key or a regular expression -> one of ``_MODES``
    merge_relationships: bool  # APOC's mergeRels
    new_loops: bool  # produceSelfRel
    keep_loops: bool  # preserveExistingSelfRels
    single_as_list: bool  # singleElementAsArray

    @staticmethod
    def of(config: Map | None) -> MergeOptions:
        given = config or {}
        properties = given.get("properties")
        if isinstance(properties, str):
            properties = {".*": properties}
        for mode in (properties or {}).values():
            if mode not in _MODES:
                raise ValueError(
                    f"`{mode}` is no way to merge properties: use combine, discard or overwrite."
                )
        return MergeOptions(
            properties,
            is_true(given.get("mergeRels")),
            is_true(given.get("produceSelfRel", True)),
            is_true(given.get("preserveExistingSelfRels", True)),
            is_true(given.get("singleElementAsArray")),
        )

    def mode(self, key: str, relationship: bool) -> str:
        """Return how two values of a property are merged: one of ``_MODES``."""
        if self.properties is None:
            return "combine" if relationship else "overwrite"
        if key in self.properties:
            return self.properties[key]
        for pattern, mode in self.properties.items():
            if pattern != ".*" and re.fullmatch(pattern, key):
                return mode
        return self.properties.get(".*", "overwrite")

    def merged(self, existing: Map, added: Map, relationship: bool) -> dict[str, Any]:
        """The properties to set in order to merge ``added`` into ``existing``."""
        updates: dict[str, Any] = {}
        for key, value in added.items():
            mode = self.mode(key, relationship)
            if mode in ("overwrite", "override") or key not in existing:
                updates[key] = value
            elif mode == "combine":
                updates[key] = self._combined(existing[key], value)
        return updates

    def winners_first[T](self, entities: Sequence[T]) -> Sequence[T]:
        """Order the entities of a merge so that the one whose values stay comes first."""
        return entities if self.mode("", False) == "discard" else entities[::-1]

    def _combined(self, first: Any, second: Any) -> Any:
        """Combine two values or lists to a list of distinct items, as texts if types differ."""
        values: dict[Any, Any] = {}
        for value in (first, second):
            for item in value if type(value) is list else [value]:
                values.setdefault(group_key(item), item)
        items = list(values.values())
        if len(items) == 1 and not self.single_as_list:
            return items[0]
        same = len({type(item) for item in items}) == 1
        return items if same else [text_of(item) for item in items]


# ----------------------------------------------------------------------------- relationships


class _RelationshipCopy(Struct, frozen=True):
    """A copy of a relationship's data, which stays usable after the relationship is deleted."""

    id: int  # negative if the relationship has yet to be created
    type: str
    source: int
    target: int
    properties: dict[str, Any]


def _read_links(root: GraphReads, ids: Iterable[int]) -> list[_RelationshipCopy]:
    """Copy those of the relationships that exist, the oldest first."""
    return [
        _RelationshipCopy(id, *entry, root.relationship_properties(id))
        for id in sorted(set(ids))
        if (entry := root.relationship_entry(id)) is not None
    ]


def attached_links(root: GraphReads, nodes: Iterable[int]) -> list[_RelationshipCopy]:
    """Copy all relationships that start or end at these nodes."""
    expand = root.expander("both", None)
    return _read_links(root, [id for node in nodes for id in expand(node)[0]])


def _check_fully_readable(call: Call, links: Iterable[_RelationshipCopy]) -> None:
    """Raise ``GraphError`` if the originals of these copies have properties that are hidden."""
    check_nothing_hidden(call, (link.id for link in links if link.id >= 0), of_nodes=False)


def _create_link(
    call: Call, link: _RelationshipCopy, source: int, target: int, type: str | None = None
) -> Any:
    """Create a relationship with a link's properties and, by default, its type."""
    return call.changes.create_relationship(
        NodeRef(source), type or link.type, NodeRef(target), link.properties
    )


@REFACTORING.procedure(
    "apoc.refactor.mergeNodes(nodes :: LIST<NODE>, config = {} :: MAP) :: (node :: NODE)",
    "Merges nodes into the first one, with their labels, properties and relationships. "
    "{properties: 'combine' | 'discard' | 'overwrite', mergeRels: true} say how.",
    writes=True,
)
def merge_nodes(call: Call, nodes: Sequence[Any] | None, config: Map | None) -> Iterator[Any]:
    options = MergeOptions.of(config)
    given_ids = [node.id for node in nodes or () if node is not None]
    if not given_ids:
        return
    # An earlier row may have merged the first node away. As in APOC, other such nodes are skipped.
    ids = list(dict.fromkeys([call.changes.survivors.of(given_ids[0]), *given_ids[1:]]))
    root = call.changes.root_at(ids)
    first = NodeRef(ids[0])
    if others := list(filter(root.has_node, ids[1:])):
        # By default, the values of the first node are overwritten, and need not be read.
        current = {} if options.properties is None else dict(root.node_properties(first.id))
        changed: dict[str, Any] = {}
        for other in others:
            call.budget.check()
            merged = options.merged(current, root.node_properties(other), False)
            current |= merged
            changed |= merged
        records = []
        if have_several_sources([root.node_properties(id) for id in (first.id, *others)]):
            winners = options.winners_first([first.id, *others])
            records = [record for id in winners for record in keyed_provenance(root, id)]
            changed |= recorded(records)
        merge_into(call, first, others, changed, options)
        if is_merged(records):
            call.changes.add_labels(first, [MERGED])
        call.changes.survivors.add(first.id, others)
    yield (first,)


def merge_into(
    call: Call, first: NodeRef, others: Sequence[int], properties: Map, options: MergeOptions
) -> None:
    """Set ``properties`` of a node, and move the labels and relationships of ``others`` to it.

    The others, which must exist, are deleted. All reads precede the writes, so that the merges of
    many rows form one batch.
    """
    root = call.changes.root_at([first.id, *others])
    labels = dict.fromkeys([label for other in others for label in root.labels_of(other)])
    links = attached_links(root, [first.id, *others] if options.merge_relationships else others)
    # The relationships of the absorbed nodes are moved. Those of the first node were read only if
    # parallel relationships are to be merged.
    absorbed = set(others)
    staying = []
    moving = []
    for link in links:
        is_loop = link.source == link.target
        if link.source in absorbed or link.target in absorbed:
            if options.new_loops or not is_loop:
                moving.append(link)
        elif not (is_loop and options.keep_loops):
            staying.append(link)
    check_nothing_hidden(call, others, of_nodes=True)
    check_nothing_hidden(call, [first.id], of_nodes=True, keys=properties)
    _check_fully_readable(call, moving)
    call.changes.delete(others)
    copies = []
    for link in _in_apoc_order(moving, [first.id, *others], options) if len(others) > 1 else moving:
        source = first.id if link.source in absorbed else link.source
        target = first.id if link.target in absorbed else link.target
        copies.append(_RelationshipCopy(-1, link.type, source, target, link.properties))
    if options.merge_relationships:
        _merge_parallel_links(call, staying + copies, options)
    else:
        for link in copies:
            _create_link(call, link, link.source, link.target)
    call.changes.add_labels(first, labels)
    call.changes.set_properties(first, properties)


def _in_apoc_order(
    links: Sequence[_RelationshipCopy], nodes: Sequence[int], options: MergeOptions
) -> list[_RelationshipCopy]:
    """Sort moved relationships into the order in which APOC would have created their copies.

    APOC merges the nodes one after another, and copies a relationship each time that one of its
    ends is merged. The order decides which values win if parallel relationships are merged. A
    node's *turn* is its position in ``nodes``, where 0 is the surviving node.
    """
    turns = {node: turn for turn, node in enumerate(nodes)}

    def moves(link: _RelationshipCopy) -> list[int]:
        return sorted([turns[n] for n in {link.source, link.target} if turns.get(n)], reverse=True)

    # Relationships that became parallel in an earlier turn were merged then, so they stay together.
    bundles: dict[Any, list[_RelationshipCopy]] = {}
    for link in sorted(links, key=moves)[::-1]:
        low, high = sorted([turns.get(link.source, -1), turns.get(link.target, -1)])
        is_bundled = options.merge_relationships and 0 <= low < high > 1
        key = (link.type, high, link.source == nodes[high]) if is_bundled else link.id
        bundles.setdefault(key, []).append(link)
    return [link for bundle in bundles.values() for link in bundle][::-1]


def _merge_parallel_links(
    call: Call, links: Sequence[_RelationshipCopy], options: MergeOptions
) -> None:
    """Merge the relationships that have the same type and ends into the last one of them."""
    groups: dict[Any, list[_RelationshipCopy]] = {}
    for link in reversed(links):
        groups.setdefault((link.type, link.source, link.target), []).append(link)
    for (_, source, target), alike in reversed(groups.items()):
        if source == target and not options.new_loops:
            call.changes.delete(relationships=[link.id for link in alike if link.id >= 0])
        elif len(alike) > 1:
            _merge_links(call, alike, options)
        elif alike[0].id < 0:
            _create_link(call, alike[0], source, target)


def _merge_links(call: Call, links: Sequence[_RelationshipCopy], options: MergeOptions) -> Any:
    """Merge relationships into the first one, delete the others, and return the result."""
    first, *others = links
    _check_fully_readable(call, others)
    properties = dict(first.properties)
    for link in others:
        properties.update(options.merged(properties, link.properties, True))
    maps = options.winners_first([link.properties for link in links])
    if have_several_sources(maps):
        records = [
            record
            for values in maps
            for record in provenance_of(values.get(PART), values.get(ROWS), (), values)
        ]
        properties |= recorded(records)
    call.changes.delete(relationships=[link.id for link in others if link.id >= 0])
    if first.id < 0:
        return _create_link(call, replace(first, properties=properties), first.source, first.target)
    check_nothing_hidden(call, [first.id], of_nodes=False, keys=properties)
    call.changes.set_properties(RelationshipRef(first.id), properties)
    return RelationshipRef(first.id)


@REFACTORING.procedure(
    "apoc.refactor.mergeRelationships(rels :: LIST<RELATIONSHIP>, config = {} :: MAP) :: "
    "(rel :: RELATIONSHIP)",
    "Merges relationships between the same two nodes into the first one.",
    writes=True,
)
def merge_relationships(
    call: Call, rels: Sequence[Any] | None, config: Map | None
) -> Iterator[Any]:
    ids = list(dict.fromkeys(rel.id for rel in rels or () if rel is not None))
    by_id = {link.id: link for link in _read_links(call.changes.root_at((), ids), ids)}
    links = [by_id[id] for id in ids if id in by_id]
    if not links:
        return
    if len({(link.source, link.target) for link in links}) > 1:
        raise ValueError("All Relationships must have the same start and end nodes.")
    yield (_merge_links(call, links, MergeOptions.of(config)),)


_RELATIONSHIP_RESULT = "(input :: INTEGER, output :: RELATIONSHIP, error :: STRING)"


def _declare_replacement(
    name: str, arguments: str, text: str, place: Callable[..., tuple[int, int, str | None]]
) -> None:
    """Declare a procedure that replaces a relationship by a changed copy."""

    def run(call: Call, rel: Any, *rest: Any) -> Iterator[Any]:
        if rel is None or (name in ("to", "from") and rest[0] is None):
            return
        found = _read_links(call.changes.root_of(rel), [rel.id])
        if not found:
            yield rel.id, None, f"Relationship {rel.id} has been deleted in this transaction."
            return
        (link,) = found
        source, target, type = place(link, *rest)
        if not type:
            yield rel.id, None, "The type of a relationship must not be empty or null."
            return
        _check_fully_readable(call, found)
        call.changes.delete(relationships=[rel.id])
        yield rel.id, _create_link(call, link, source, target, type), None

    REFACTORING.procedure(
        f"apoc.refactor.{name}(rel :: RELATIONSHIP, {arguments}) :: {_RELATIONSHIP_RESULT}",
        text,
        writes=True,
    )(run)


_declare_replacement(
    "setType",
    "newType :: STRING",
    "Gives a relationship another type.",
    lambda link, type: (link.source, link.target, type),
)
_declare_replacement(
    "to",
    "endNode :: NODE, config = {} :: MAP",
    "Lets a relationship end at another node.",
    lambda link, node, config: (link.source, node.id, link.type),
)
_declare_replacement(
    "from",
    "newNode :: NODE, config = {} :: MAP",
    "Lets a relationship begin at another node.",
    lambda link, node, config: (node.id, link.target, link.type),
)
_declare_replacement(
    "invert",
    "config = {} :: MAP",
    "Turns a relationship round.",
    lambda link, config: (link.target, link.source, link.type),
)


# ----------------------------------------------------------------------------- copies

_NODE_RESULT = "(input :: INTEGER, output :: NODE, error :: STRING)"


def _copy_node(
    call: Call, node: NodeRef, skipped: Iterable[str]
) -> tuple[NodeRef | None, str | None]:
    """Copy a node. Returns the copy, or else the error of the constraint that it violates."""
    root = call.changes.root_of(node)
    stored = root.node_properties(node.id)
    properties = {key: value for key, value in stored.items() if key not in skipped}
    labels = root.labels_of(node.id)
    # If no constraint can fail, the copy may wait in the batch. Otherwise it is applied alone, so
    # that a violation can be reported for this node.
    if not (root.schema.is_closed or any(root.constraints_on(NODE, name) for name in labels)):
        return call.changes.create_node(labels, properties), None
    call.changes.flush()
    try:
        copied = call.changes.create_node(labels, properties)
        call.changes.flush(checks_unique=True)
    except ConstraintError as error:
        return None, str(error.message)
    return copied, None


@REFACTORING.procedure(
    "apoc.refactor.cloneNodes(nodes :: LIST<NODE>, withRelationships = false :: BOOLEAN, "
    f"skipProperties = [] :: LIST<STRING>) :: {_NODE_RESULT}",
    "Copies nodes, with or without their relationships.",
    writes=True,
)
def clone_nodes(call: Call, nodes: Any, with_relationships: bool, skipped: Any) -> Iterator[Any]:
    for node in nodes or ():
        copied, error = _copy_node(call, node, skipped or ())
        if copied is None:
            yield node.id, None, error
            continue
        if with_relationships:
            for link in attached_links(call.changes.root_of(node), [node.id]):
                source = copied.id if link.source == node.id else link.source
                target = copied.id if link.target == node.id else link.target
                _create_link(call, link, source, target)
        yield node.id, copied, None


@REFACTORING.procedure(
    "apoc.refactor.cloneSubgraph(nodes :: LIST<NODE>, rels = [] :: LIST<RELATIONSHIP>, "
    f"config = {{}} :: MAP) :: {_NODE_RESULT}",
    "Copies nodes with the relationships between them, or with those given. {standinNodes: "
    "[[a, b]], skipProperties: []} puts b in the place of a copy of a.",
    writes=True,
)
def clone_subgraph(call: Call, nodes: Any, rels: Any, config: Map | None) -> Iterator[Any]:
    given = config or {}
    stand_ins = {pair[0].id: pair[1].id for pair in given.get("standinNodes") or () if pair}
    skipped = frozenset(given.get("skipProperties") or ())
    chosen = [node for node in dict.fromkeys(nodes or ()) if node is not None]
    copy_ids = dict(stand_ins)
    for node in chosen:
        if node.id not in stand_ins:
            copied, error = _copy_node(call, node, skipped)
            if copied is not None:
                copy_ids[node.id] = copied.id
            yield node.id, copied, error
    ids = [rel.id for rel in rels or () if rel is not None]
    root = call.changes.root_at([node.id for node in chosen], ids)
    if not ids and chosen:
        _, leaving, targets = root.expand(ids_of(chosen), "out")
        ids = leaving[np.isin(targets, ids_of(chosen))].tolist()
    for link in _read_links(root, ids):
        if link.source in copy_ids and link.target in copy_ids:
            properties = {key: v for key, v in link.properties.items() if key not in skipped}
            _create_link(
                call,
                replace(link, properties=properties),
                copy_ids[link.source],
                copy_ids[link.target],
            )


@REFACTORING.procedure(
    f"apoc.refactor.cloneSubgraphFromPaths(paths :: LIST<PATH>, config = {{}} :: MAP) :: "
    f"{_NODE_RESULT}",
    "Copies the nodes and relationships of paths.",
    writes=True,
)
def clone_paths(call: Call, paths: Any, config: Map | None) -> Iterator[Any]:
    nodes = [NodeRef(id) for path in paths or () for id in path.nodes]
    rels = [RelationshipRef(id) for path in paths or () for id in path.relationships]
    yield from clone_subgraph(call, nodes, rels, config)


# ----------------------------------------------------------------------------- nodes and links


@REFACTORING.procedure(
    "apoc.refactor.extractNode(rels :: ANY, labels :: LIST<STRING>, outType :: STRING, "
    f"inType :: STRING) :: {_NODE_RESULT}",
    "Puts a node with its properties in the place of each relationship.",
    writes=True,
)
def extract_node(call: Call, rels: Any, labels: Any, out_type: str, in_type: str) -> Iterator[Any]:
    links = _read_links(call.graph, current_ids(call, rels, of_nodes=False))
    _check_fully_readable(call, links)
    for link in links:
        node = call.changes.create_node(labels or (), link.properties)
        call.changes.create_relationship(node, out_type, NodeRef(link.target), {})
        call.changes.create_relationship(NodeRef(link.source), in_type, node, {})
        call.changes.delete(relationships=[link.id])
        yield link.id, node, None


@REFACTORING.procedure(
    f"apoc.refactor.collapseNode(nodes :: ANY, relType :: STRING) :: {_RELATIONSHIP_RESULT}",
    "Puts a relationship in the place of each node that has one coming in and one going out.",
    writes=True,
)
def collapse_node(call: Call, nodes: Any, type: str) -> Iterator[Any]:
    for node in map(NodeRef, current_ids(call, nodes, of_nodes=True)):
        links = attached_links(call.changes.root_of(node), [node.id])
        entering = [link for link in links if link.target == node.id]
        leaving = [link for link in links if link.source == node.id]
        if len(entering) != 1 or len(leaving) != 1:
            counts = f"outgoing {len(leaving)} or incoming {len(entering)}"
            yield node.id, None, f"Node {node.id} has more that 1 {counts} relationships"
            continue
        check_nothing_hidden(call, [node.id], of_nodes=True)
        _check_fully_readable(call, links)
        held = call.changes.root_of(node).node_properties(node.id)
        properties = {**leaving[0].properties, **entering[0].properties, **held}
        call.changes.delete([node.id])
        ends = NodeRef(entering[0].source), NodeRef(leaving[0].target)
        made = call.changes.create_relationship(ends[0], type, ends[1], properties)
        yield node.id, made, None


@REFACTORING.procedure(
    "apoc.refactor.deleteAndReconnect(path :: PATH, nodes :: LIST<NODE>, config = {} :: MAP) :: "
    "(nodes :: LIST<NODE>, relationships :: LIST<RELATIONSHIP>)",
    "Deletes nodes of a path and joins those beside each. {relationshipSelectionStrategy: "
    "'incoming' | 'outgoing' | 'merge'} says which relationship the new one is like.",
    writes=True,
)
def delete_and_reconnect(
    call: Call, path: PathRef, nodes: Sequence[Any], config: Map | None
) -> Iterator[Any]:
    given = config or {}
    strategy = str(given.get("relationshipSelectionStrategy", "incoming")).lower()
    if strategy not in ("incoming", "outgoing", "merge"):
        raise ValueError(f"`{strategy}` is not a valid strategy: use incoming, outgoing or merge.")
    options = MergeOptions.of({"properties": "combine", **given})
    links = _read_links(call.changes.root_at((), path.relationships), path.relationships)
    if len(links) < len(set(path.relationships)):
        raise ValueError("a relationship of the path has been deleted in this transaction.")
    removed = dict.fromkeys(node.id for node in nodes)
    if not removed.keys() <= set(path.nodes):
        return
    # Directions are those of the relationships, whichever way the path was matched.
    into = {link.target: link for link in links if link.source != link.target}
    out_of = {link.source: link for link in links if link.source != link.target}
    gone: set[int] = set()
    for id in removed:
        call.budget.check()
        entering = into.get(id)
        leaving = out_of.get(id)
        if entering and leaving and gone.isdisjoint((entering.source, leaving.target)):
            bypass = _bypass(call, entering, leaving, strategy, options)
            into[bypass.target] = out_of[bypass.source] = bypass
            links.append(bypass)
        gone.add(id)
    call.changes.delete(removed)
    links = [link for link in links if gone.isdisjoint((link.source, link.target))]
    remaining = {link.id for link in links}
    kept = [RelationshipRef(id) for id in path.relationships if id in remaining]
    made = [_create_link(call, link, link.source, link.target) for link in links if link.id < 0]
    yield [NodeRef(id) for id in path.nodes if id not in removed], kept + made


def _bypass(
    call: Call,
    entering: _RelationshipCopy,
    leaving: _RelationshipCopy,
    strategy: str,
    options: MergeOptions,
) -> _RelationshipCopy:
    """Build the relationship that bypasses the node between two others. It has no id yet."""
    copied = {"incoming": [entering], "outgoing": [leaving], "merge": [entering, leaving]}[strategy]
    _check_fully_readable(call, copied)
    held: dict[str, Any] = {}
    for link in copied:
        held |= options.merged(held, link.properties, True)
    type = "_".join(link.type for link in copied)
    return _RelationshipCopy(-1, type, entering.source, leaving.target, held)


@REFACTORING.procedure(
    "apoc.refactor.normalizeAsBoolean(entity :: ANY, propertyKey :: STRING, "
    "trueValues :: LIST<ANY>, falseValues :: LIST<ANY>)",
    "Makes a property true or false by its value, or removes it.",
    writes=True,
)
def as_boolean(call: Call, entity: Any, key: str, true_values: Any, false_values: Any) -> None:
    if type(entity) not in (NodeRef, RelationshipRef):
        return
    held = properties_in(call.changes.root_of(entity), entity)
    if key in held:
        value = group_key(held[key])
        is_yes, is_no = (value in map(group_key, values) for values in (true_values, false_values))
        if not (is_yes and is_no):
            call.changes.set_property(entity, key, is_yes if is_yes != is_no else None)


@REFACTORING.procedure(
    "apoc.refactor.categorize(sourceKey :: STRING, type :: STRING, outgoing :: BOOLEAN, "
    "label :: STRING, targetKey :: STRING, copiedKeys :: LIST<STRING>, batchSize :: INTEGER)",
    "Makes a node of each value of a property and joins those that had it to it.",
    writes=True,
)
def categorize(
    call: Call, key: str, type: str, outgoing: bool, label: str, target: str, copied: Any, size: int
) -> None:
    root = call.changes.root
    categories = {
        group_key(v): NodeRef(id) for id, v in _nodes_with(call, root, None, target, label)
    }
    for id, value in list(_nodes_with(call, root, None, key)):
        properties = call.changes.root_at([id]).node_properties(id)
        category = categories.get(group_key(value))
        between = call.graph.connector("out" if outgoing else "in", (type,))
        is_connected = category is not None and between(id, category.id)[0]
        if category is None:
            category = categories[group_key(value)] = call.changes.create_node(
                [label], {target: value}
            )
        if not is_connected:
            ends = (NodeRef(id), category) if outgoing else (category, NodeRef(id))
            call.changes.create_relationship(ends[0], type, ends[1], {})
        offered = {
            name: properties[name] for name in copied or () if name in properties and name != target
        }
        moved = _move_to_category(call, category, offered) if offered else []
        call.changes.set_properties(NodeRef(id), dict.fromkeys((key, *moved)))


def _move_to_category(call: Call, category: NodeRef, offered: Map) -> list[str]:
    """Give a category the values that it lacks, and return the keys whose values it has now.

    A value that differs from the category's stays with its node. So does an equal list, as in APOC.
    """
    check_nothing_hidden(call, [category.id], of_nodes=True, keys=offered)
    shared = call.changes.root_of(category).node_properties(category.id)
    lacking = {key: value for key, value in offered.items() if key not in shared}
    call.changes.set_properties(category, lacking)
    comparable = (key for key in offered if type(shared.get(key)) is type(offered[key]) is not list)
    return [*lacking, *(key for key in comparable if shared[key] == offered[key])]


# ----------------------------------------------------------------------------- new names


def _nodes_with(
    call: Call, root: GraphReads, chosen: Any, key: str | None, label: str | None = None
) -> Iterator[tuple[int, Any]]:
    """Yield (id, value) for the nodes with ``label`` and the property ``key``.

    None disables either filter. If ``chosen`` is not empty, only those nodes are considered.
    """
    pages = scan_pages(root.scan_nodes, label, _PAGE, call.budget.check)
    for ids in [ids_of(nodes_of(root, chosen))] if chosen else pages:
        found = ids if label is None else ids[root.has_label(ids, label)]
        values = [True] * len(found) if key is None else root.node_property(found, key).to_list()
        pairs = zip(found.tolist(), values, strict=True)
        yield from ((id, value) for id, value in pairs if value is not None)


_RENAME_COLUMNS = (
    "(batches :: INTEGER, total :: INTEGER, timeTaken :: INTEGER, committedOperations :: INTEGER, "
    "failedOperations :: INTEGER, failedBatches :: INTEGER, retries :: INTEGER, "
    "errorMessages :: MAP, batch :: MAP, operations :: MAP, constraints :: LIST<STRING>, "
    "indexes :: LIST<STRING>)"
)


def _rename_result(call: Call, total: int, name: str) -> tuple[Any, ...]:
    """Build a rename's result row, which lists indexes and constraints still on the old name."""
    indexes = [
        info.name
        for info in call.root.indexes()
        if info.constraint is None and name in (info.label, *info.top_keys)
    ]
    batches = 1 if total else 0
    batch = {"total": batches, "committed": batches, "failed": 0, "errors": {}}
    operations = {"total": total, "committed": total, "failed": 0, "errors": {}}
    rules = [one.name for one in call.root.constraints() if name in (one.label, *one.properties)]
    return batches, total, 0, total, 0, 0, 0, {}, batch, operations, rules, indexes


@REFACTORING.procedure(
    "apoc.refactor.rename.label(oldLabel :: STRING, newLabel :: STRING, nodes = [] :: LIST<ANY>) "
    f":: {_RENAME_COLUMNS}",
    "Gives all nodes with a label, or those in a list, another one.",
    writes=True,
)
def rename_label(call: Call, old: str, new: str, chosen: Any) -> Iterator[Any]:
    found = [NodeRef(id) for id, _ in _nodes_with(call, call.changes.root, chosen, None, old)]
    for node in found:
        call.changes.add_labels(node, [new])
        if new != old:
            call.changes.remove_labels(node, [old])
    yield _rename_result(call, len(found), old)


@REFACTORING.procedure(
    "apoc.refactor.rename.nodeProperty(oldName :: STRING, newName :: STRING, "
    f"nodes = [] :: LIST<ANY>, config = {{}} :: MAP) :: {_RENAME_COLUMNS}",
    "Gives a property of all nodes, or of those in a list, another name.",
    writes=True,
)
def rename_property(call: Call, old: str, new: str, chosen: Any, config: Any) -> Iterator[Any]:
    found = dict(_nodes_with(call, call.changes.root, chosen, old))
    check_nothing_hidden(call, found, of_nodes=True, keys=[new])
    for id, value in found.items():
        call.changes.set_properties(NodeRef(id), {old: None, new: value})
    yield _rename_result(call, len(found), old)


def _relationships(call: Call, chosen: Any, type: str | None) -> Iterator[_RelationshipCopy]:
    root = call.changes.root
    if chosen:
        yield from _read_links(root, [rel.id for rel in relationships_of(root, chosen)])
        return
    for ids in scan_pages(root.scan_relationships, type, _PAGE, call.budget.check):
        yield from _read_links(root, ids.tolist())


@REFACTORING.procedure(
    "apoc.refactor.rename.type(oldType :: STRING, newType :: STRING, rels = [] :: LIST<ANY>, "
    f"config = {{}} :: MAP) :: {_RENAME_COLUMNS}",
    "Gives all relationships of a type, or those in a list, another one.",
    writes=True,
)
def rename_type(call: Call, old: str, new: str, chosen: Any, config: Any) -> Iterator[Any]:
    if not new:
        raise ValueError("the type of a relationship must not be empty or null.")
    links = [link for link in _relationships(call, chosen, old) if link.type == old]
    _check_fully_readable(call, links)
    for link in links:
        _create_link(call, link, link.source, link.target, new)
    call.changes.delete(relationships=[link.id for link in links])
    yield _rename_result(call, len(links), old)


@REFACTORING.procedure(
    "apoc.refactor.rename.typeProperty(oldName :: STRING, newName :: STRING, "
    f"rels = [] :: LIST<ANY>, config = {{}} :: MAP) :: {_RENAME_COLUMNS}",
    "Gives a property of all relationships, or of those in a list, another name.",
    writes=True,
)
def rename_type_property(call: Call, old: str, new: str, chosen: Any, config: Any) -> Iterator[Any]:
    links = [link for link in _relationships(call, chosen, None) if old in link.properties]
    check_nothing_hidden(call, (link.id for link in links), of_nodes=False, keys=[new])
    for link in links:
        held = {old: None, new: link.properties[old]}
        call.changes.set_properties(RelationshipRef(link.id), held)
    yield _rename_result(call, len(links), old)
