"""A view of a graph that records each read in an ``AccessLog``.

The view offers only what the tables below describe. Any other attribute ends the batch. So a new
method of ``Root`` makes a write slower until it is entered here, and never makes it wrong.

The log (``accesses.py``) decides whether running a write's rows as one batch gives the same result
as running them one by one. To *end the batch* is to raise ``OutOfOrderError``. Each table maps
names of ``Root`` to what they read, and the loop at the end of the file turns each entry into a
method or property of ``RecordedReads``. For example, ``view.has_label(ids, "User")`` logs a read of
the label ``User`` of ``ids``, and then calls the graph's method.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

import numpy as np

from rayft.graph.storage.reading.accesses import (
    ALL_NODES,
    LABEL,
    TYPE,
    Access,
    AccessLog,
    Action,
    Entities,
)
from rayft.graph.storage.schema import NODE, RELATIONSHIP, IndexInfo
from rayft.graph.values.vector import IntArray

Types = tuple[str, ...] | None
_Accesses = Iterable[Access]


def searches_for(
    entity: str, name: str | None, keys: Iterable[str | None] = ()
) -> Iterator[Access]:
    """The accesses of a search by properties among the entities of a label or type (None: all)."""
    if entity == NODE:
        yield Access(Action.SEARCH, LABEL, ALL_NODES if name is None else name)
    else:
        yield Access(Action.SEARCH, TYPE, name)
    for key in keys:
        yield Access(Action.SEARCH, entity, key, label=name if entity == NODE else None)


def _searches_label(label: str | None = None, *_: Any) -> _Accesses:
    return searches_for(NODE, label)


def _searches_type(type: str | None = None, *_: Any) -> _Accesses:
    return searches_for(RELATIONSHIP, type)


def _searches_types(types: Types) -> _Accesses:
    return [Access(Action.SEARCH, TYPE, name) for name in ((None,) if types is None else types)]


def _in_direction(direction: str, types: Types = None) -> _Accesses:
    return _searches_types(types)


def _at_nodes(nodes: Any, direction: str, types: Types = None) -> _Accesses:
    return _searches_types(types)


def _searches_index(index: IndexInfo, *_: Any) -> _Accesses:
    keys = (None,) if index.whole else index.top_keys
    return [each for name in index.labels for each in searches_for(index.entity, name, keys)]


def _reads(ids: IntArray, *places: tuple[str, str | None]) -> _Accesses:
    """Return a read of ``ids`` for each (space, name) in ``places``. The name None means all."""
    entities = Entities(ids)
    return [Access(Action.READ, space, name, entities) for space, name in places]


def _until_deleted(*_: Any, **options: Any) -> _Accesses:
    """A read of something that only a deletion or a change of a catalog can alter."""
    return [Access(Action.SEARCH, "", "")]


# What the methods read, as functions of their arguments. An iterator or accessor that a method
# returns reads no more than that.
_METHODS: dict[str, Callable[..., _Accesses]] = {
    "node_property": lambda ids, key: _reads(ids, (NODE, key)),
    "relationship_property": lambda ids, key: _reads(ids, (RELATIONSHIP, key)),
    "keys_held": lambda ids, of_nodes: _reads(ids, (NODE if of_nodes else RELATIONSHIP, None)),
    "has_label": lambda ids, label: _reads(ids, (LABEL, label)),
    "has_any_label": lambda ids: _reads(ids, (LABEL, None)),
    "label_sets": lambda ids: _reads(ids, (LABEL, None)),
    "nodes": lambda ids: _reads(ids, (LABEL, None), (NODE, None)),
    "relationships": lambda ids: _reads(ids, (RELATIONSHIP, None)),
    "nodes_holding": lambda label, key, value: searches_for(NODE, label, (key,)),
    "counted_property": lambda label, key: searches_for(NODE, label, (key,)),
    "value_count": lambda key: searches_for(NODE, None, (key,)),
    "ends_have_label": lambda matrix, side, label, asked: _searches_label(label),
    "seeker": searches_for,
    **dict.fromkeys(("label_count", "label_id", "scan_nodes", "each_node"), _searches_label),
    **dict.fromkeys(("type_count", "type_id", "end_count", "scan_relationships"), _searches_type),
    **dict.fromkeys(("may_have_loops", "topology_version"), _searches_types),
    **dict.fromkeys(("flat_adjacency", "degree_max", "expander", "connector"), _in_direction),
    **dict.fromkeys(
        ("expand", "degree", "degree_bounds", "node_degree", "adjacency_matrix"), _at_nodes
    ),
    **dict.fromkeys(("index_lookup", "index_lookup_rows", "index_lookup_one"), _searches_index),
    **dict.fromkeys(("index_walk", "index_pages", "index_search", "index_area"), _searches_index),
    **dict.fromkeys(("index_size", "index_distinct"), _searches_index),
    **dict.fromkeys(("relationship_ends", "relationship_types"), _until_deleted),
}
# The methods that tell whether ids exist, with their spaces.
_EXISTENCE = {
    **dict.fromkeys(("nodes_alive", "has_node"), NODE),
    **dict.fromkeys(("relationships_alive", "has_relationship"), RELATIONSHIP),
    "relationship_entry": RELATIONSHIP,
}
# The methods that read one entity, with the spaces in which they read every name.
_ENTITY_READS = {
    "labels_of": (LABEL,),
    "node": (LABEL, NODE),
    "node_properties": (NODE,),
    "relationship": (RELATIONSHIP,),
    "relationship_properties": (RELATIONSHIP,),
}
# The methods that return a function of one entity, with the space of the name that they take.
_ACCESSORS = {"node_reader": NODE, "relationship_reader": RELATIONSHIP, "label_test": LABEL}
# What reading an attribute counts as. ``tuple`` returns no accesses.
_ATTRIBUTES: dict[str, Callable[[], _Accesses]] = {
    "node_count": _searches_label,
    "relationship_count": _searches_type,
    **dict.fromkeys(("dangling", "projections", "schema"), _until_deleted),
    **dict.fromkeys(("indexes_on", "constraints_on", "find_index", "range_index"), _until_deleted),
    # No write changes these.
    **dict.fromkeys(("database", "restrictions"), tuple),
    # The numbers of ids and types are no part of a statement's meaning.
    **dict.fromkeys(("next_node_id", "next_relationship_id", "type_name", "type_names"), tuple),
    # These only size chunks, or say what may be cached.
    **dict.fromkeys(("has_short_values", "may_be_large", "rows_as_objects", "epoch"), tuple),
    "rows_that_fit": tuple,
}


class RecordedReads:
    """Reads ``graph``, and records that in ``log``. Each read may raise ``OutOfOrderError``."""

    __slots__ = ("graph", "log")

    def __init__(self, graph: Any, log: AccessLog) -> None:
        self.graph = graph
        self.log = log

    def through(self, derive: Callable[[Any], Any]) -> Any:
        """A view of ``derive(graph)`` that records in the same log."""
        return RecordedReads(derive(self.graph), self.log)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        if not self.log.is_closed:
            raise self.log.refuse()
        return getattr(self.graph, name)


def _recording_method(name: str, accesses: Callable[..., _Accesses]) -> Callable[..., Any]:
    """Make a method that logs ``accesses(...)`` of its arguments, and then asks the graph."""

    def read(view: RecordedReads, *arguments: Any, **options: Any) -> Any:
        for access in accesses(*arguments, **options):
            view.log.add(access)
        return getattr(view.graph, name)(*arguments, **options)

    return read


def _recording_existence_test(name: str, space: str) -> Callable[..., Any]:
    """Make a method that tests whether ids exist, and logs what the answer depends on."""

    def read(view: RecordedReads, ids: int | IntArray) -> Any:
        highest = ids.max(initial=-1) if isinstance(ids, np.ndarray) else ids
        is_new = highest >= view.log.new_ids[space]  # so this is a way to find a new entity
        for access in searches_for(space, None) if is_new else _until_deleted():
            view.log.add(access)
        return getattr(view.graph, name)(ids)

    return read


def _recording_entity_read(name: str, spaces: tuple[str, ...]) -> Callable[..., Any]:
    """Make a method that logs a read of all labels or properties of one entity."""

    def read(view: RecordedReads, id: int) -> Any:
        for space in spaces:
            view.log.add_read(space, None, id)
        return getattr(view.graph, name)(id)

    return read


def _recording_accessor(name: str, space: str) -> Callable[..., Any]:
    """Make a method that returns a function of one id, each of whose calls is logged."""

    def accessor(view: RecordedReads, key: str) -> Callable[[int], Any]:
        stored = getattr(view.graph, name)(key)

        def read(id: int) -> Any:
            view.log.add_read(space, key, id)
            return stored(id)

        return read

    return accessor


def _recording_attribute(name: str, accesses: Callable[[], _Accesses]) -> property:
    """Make a property that logs ``accesses()``, and then returns the graph's attribute."""

    def read(view: RecordedReads) -> Any:
        for access in accesses():
            view.log.add(access)
        return getattr(view.graph, name)

    return property(read)


_TABLES: tuple[tuple[Callable[[str, Any], object], dict[str, Any]], ...] = (
    (_recording_method, _METHODS),
    (_recording_existence_test, _EXISTENCE),
    (_recording_entity_read, _ENTITY_READS),
    (_recording_accessor, _ACCESSORS),
    (_recording_attribute, _ATTRIBUTES),
)
for _make, _table in _TABLES:
    for _name, _entry in _table.items():
        setattr(RecordedReads, _name, _make(_name, _entry))
