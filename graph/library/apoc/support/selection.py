"""Parses the arguments by which APOC's procedures select nodes, relationships and types."""

from collections.abc import Iterator
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.traversal.layouts import Way
from rayft.graph.values.element_ids import node_number, relationship_number
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.vector import IntArray


def steps_of(text: str | None) -> tuple[Way, ...]:
    """Parse a relationship filter such as ``KNOWS>|<LIKES|HATES``. An empty one allows all."""
    found = []
    for part in (text or "").split("|"):
        # The arrow may precede or follow the name.
        inward = "<" in part
        outward = ">" in part
        direction = "both" if inward == outward else "in" if inward else "out"
        plain = part.strip().strip("<>: ").strip("`")
        found.append(Way(direction, (plain,) if plain else None))
    return tuple(found)


def ids_of(entities: Any) -> IntArray:
    return np.array([entity.id for entity in entities], dtype=np.int64)


def ends_of(root: GraphReads, relationship: Any) -> tuple[int, int]:
    """The ids of the start and the end node of a stored relationship."""
    sources, targets = root.relationship_ends(ids_of([relationship]))
    return sources.item(0), targets.item(0)


def nodes_of(root: GraphReads, value: Any) -> Iterator[NodeRef]:
    """Resolve an argument to nodes. It may be a node, an id, an element id, or a list of those.

    Raises:
        ValueError: the argument is none of these, or names a node that does not exist.
    """
    yield from _entities(root, value, NodeRef, node_number, "nodes_alive")


def relationships_of(root: GraphReads, value: Any) -> Iterator[RelationshipRef]:
    """Resolve an argument to relationships, like ``nodes_of``."""
    yield from _entities(root, value, RelationshipRef, relationship_number, "relationships_alive")


def current_ids(call: Call, value: Any, *, of_nodes: bool) -> list[int]:
    """Resolve the argument of a procedure that deletes, after its pending changes to them."""
    resolve = nodes_of if of_nodes else relationships_of
    ids = [entity.id for entity in resolve(call.graph, value)]
    root = call.changes.root_at(ids) if of_nodes else call.changes.root_at((), ids)
    return [entity.id for entity in resolve(root, value)]


def _entities(
    root: GraphReads, value: Any, kind: Any, parse_element_id: Any, alive: str
) -> Iterator[Any]:
    """Resolve an argument to references of the class ``kind``.

    ``parse_element_id`` converts a text to an id. ``alive`` names the method of ``root`` that says
    which ids exist.
    """
    if value is None:
        return
    if isinstance(value, (list, tuple)):
        for item in value:
            yield from _entities(root, item, kind, parse_element_id, alive)
        return
    if type(value) is kind:
        yield value
        return
    id = parse_element_id(value, root.database) if isinstance(value, str) else value
    if type(id) is not int or id < 0 or not getattr(root, alive)(np.array([id], dtype=np.int64))[0]:
        name = "node" if kind is NodeRef else "relationship"
        raise ValueError(f"there is no {name} {value!r}.")
    yield kind(id)
