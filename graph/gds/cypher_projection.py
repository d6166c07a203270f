"""Cypher projections, which are made of a query's rows.

``gds.graph.project(name, source, target, data, configuration)`` is an aggregating function. The
older ``CALL gds.graph.project.cypher`` runs one query for nodes and one for relationships. Both
give their rows to a ``RowCollector``.

A *projection* is a named copy of a part of the graph, on which the algorithms of GDS run. For
example, ``MATCH (a)-[:ROAD]->(b) RETURN gds.graph.project('roads', a, b)`` adds two nodes and a
relationship (a *link*) for each row.
"""

import math
from array import array
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np

from rayft.graph.algorithms.node_values import ValuesBuilder
from rayft.graph.cypher.functions.aggregates_state import Aggregate, AggregateState
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.operators.writes.statement_writer import map_of
from rayft.graph.cypher.syntax.gds_names import PROJECT
from rayft.graph.gds.catalog_access import UserCatalog
from rayft.graph.gds.configuration import (
    COMMON,
    CONCURRENCY,
    READ_CONCURRENCY,
    Configuration,
    option,
    read_configuration,
    refusal,
    shown,
)
from rayft.graph.gds.draft import ProjectionDraft, relationship_values, unfit_property
from rayft.graph.gds.jobs import running
from rayft.graph.gds.packed_projection import ALL, Relationships
from rayft.graph.gds.projection_format import Array
from rayft.graph.library.apoc.support.statements import run_statement
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.base.numbering import Numbering
from rayft.graph.values.references import NodeRef, boxed, objects, tighten
from rayft.graph.values.vector import CHUNK_ROWS, IntArray, Kind, Vector

_OPTIONS = (
    *COMMON,
    CONCURRENCY,
    READ_CONCURRENCY,
    option("undirectedRelationshipTypes", "strings", ()),
    option("inverseIndexedRelationshipTypes", "strings", ()),
)
_QUERY_OPTIONS = (
    *COMMON,
    READ_CONCURRENCY,
    option("validateRelationships", "boolean", True),
    option("parameters", "any"),
)
_SIDES = (
    ("sourceNodeLabels", "sourceNodeProperties"),
    ("targetNodeLabels", "targetNodeProperties"),
)
_DATA_KEYS = frozenset([*_SIDES[0], *_SIDES[1], "relationshipType", "relationshipProperties"])
_ENTRY_BYTES = 100  # the estimated memory of one node's entry in a dictionary


class _ProjectedRelationships:
    """Collects the relationships of one type: the ids of their ends, and their properties."""

    def __init__(self) -> None:
        self.sources = array("q")
        self.targets = array("q")
        self.values: dict[str, array[float]] = {}
        self.waiting: list[Mapping[str, Any]] = []

    def settle(self) -> None:
        """Convert the buffered property maps of the latest relationships to columns."""
        waiting = self.waiting
        self.waiting = []
        for key in dict.fromkeys(key for each in waiting for key in each):
            column = self.values.setdefault(key, array("d"))
            _pad(column, len(self.sources) - len(waiting))
            given = tighten([each.get(key) for each in waiting])
            column.frombytes(relationship_values(given, key, math.nan).tobytes())
        for column in self.values.values():
            _pad(column, len(self.sources))


def _pad(column: array[float], length: int) -> None:
    """Extend a column to ``length`` values with NaN, which marks a missing value."""
    column.frombytes(np.full(length - len(column), np.nan).tobytes())


class RowCollector:
    """Collects nodes and relationships. A node keeps the first labels and properties it gets."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._budget = execution.budget
        self._ids = array("q")
        self._labels: dict[int, tuple[str, ...]] = {}
        # Numbers the nodes that have properties, in order of arrival.
        self._described: dict[int, int] = {}
        self._waiting: list[Mapping[str, Any]] = []
        self._values: dict[str, ValuesBuilder] = {}
        self._types: dict[str, _ProjectedRelationships] = {}

    def add_nodes(self, ids: Array) -> None:
        ids = distinct(ids)
        self._budget.charge(ids.nbytes)
        self._ids.frombytes(ids.tobytes())

    def describe(self, node: int, labels: Any, properties: Any) -> None:
        """Record a node's labels and properties, unless it already has some. Null is ignored."""
        root = self._execution.context.root
        if labels is not None and node not in self._labels:
            if isinstance(labels, bool):
                labels = root.labels_of(node) if labels else ()
            names = tuple(labels) if isinstance(labels, list | tuple) else (labels,)
            if not all(isinstance(name, str) for name in names):
                raise refusal(f"Labels must be a string or a list of strings, not {labels!r:.80}.")
            self._budget.charge(_ENTRY_BYTES)
            self._labels[node] = names
        if properties is not None and node not in self._described:
            self._budget.charge(_ENTRY_BYTES)
            self._described[node] = len(self._described)
            self._waiting.append(map_of(properties, root) or {})

    def add_plain_links(self, sources: Array, targets: Array) -> None:
        """Add relationships that have neither a type nor properties."""
        links = self._links(None)
        self._budget.charge(16 * len(sources))
        links.sources.frombytes(sources.tobytes())
        links.targets.frombytes(targets.tobytes())

    def add_link(self, source: int, target: int, type_name: Any, properties: Any) -> None:
        links = self._links(type_name)
        links.sources.append(source)
        links.targets.append(target)
        links.waiting.append(map_of(properties, self._execution.context.root) or {})

    def _links(self, type_name: Any) -> _ProjectedRelationships:
        if type_name is not None and not isinstance(type_name, str):
            raise refusal(f"A relationship type must be a string, not {type_name!r:.80}.")
        name = ALL if type_name in (None, "*") else type_name
        return self._types.get(name) or self._types.setdefault(name, _ProjectedRelationships())

    def settle(self) -> None:
        """Convert the buffered rows to columns. Call this after each chunk."""
        waiting = self._waiting
        self._waiting = []
        numbers = np.arange(len(self._described) - len(waiting), len(self._described))
        for key in dict.fromkeys(key for each in waiting for key in each):
            builder = self._values.setdefault(key, ValuesBuilder(key, self._budget, unfit_property))
            builder.put(numbers, tighten([each.get(key) for each in waiting]))
        for links in self._types.values():
            count = len(links.waiting)
            links.settle()
            self._budget.charge(count * (16 + 8 * len(links.values)))

    def draft(self, undirected: Sequence[str] = (), *, strict: bool = False) -> ProjectionDraft:
        """Build the projection from the collected rows.

        A relationship with an end that is not a collected node is dropped, or is an error if
        ``strict`` is set.
        """
        self.settle()
        draft = ProjectionDraft(self._execution, distinct(np.array(self._ids, dtype=np.int64)))
        ids = draft.ids
        members: dict[str, list[int]] = {}
        for node, labels in self._labels.items():
            for label in labels:
                members.setdefault(label, []).append(node)
        positions = {label: np.searchsorted(ids, nodes) for label, nodes in members.items()}
        # Every node needs a label, so those without one get the placeholder ``ALL``.
        is_unlabelled = np.ones(len(ids), dtype=np.bool_)
        for label, places in positions.items():
            is_unlabelled[places] = label == ALL
        if is_unlabelled.any() or not positions:
            is_unlabelled[positions.get(ALL, [])] = True
            positions[ALL] = np.flatnonzero(is_unlabelled)
        for label, places in positions.items():
            draft.add_label(label, places)
        for name, builder in self._values.items():
            builder.renumber(np.searchsorted(ids, list(self._described)))
            draft.add_property(name, list(positions), builder)
        for name, links in (self._types or {ALL: _ProjectedRelationships()}).items():
            self._budget.check()
            relationships = _between(ids, links, strict)
            relationships.undirected = "*" in undirected or name in undirected
            # ``add_type`` charges for these relationships while it sorts them. Release their memory
            # for that time, so that it is not counted twice.
            self._budget.release(size := len(relationships.sources) * (16 + 8 * len(links.values)))
            draft.add_type(name, [relationships])
            self._budget.charge(size)
        return draft


def _between(ids: Array, links: _ProjectedRelationships, strict: bool) -> Relationships:
    """Keep the relationships with both ends in ``ids``, and translate the ends to positions."""
    ends = [np.frombuffer(each, dtype=np.int64) for each in (links.sources, links.targets)]
    sources, targets = (_positions(ids, each) for each in ends)
    kept = (sources >= 0) & (targets >= 0)
    if strict and not kept.all():
        raise refusal(
            f"The relationship from {ends[0][~kept][0]} to {ends[1][~kept][0]} has a node that the "
            "node query does not return. Add it there, or set `validateRelationships` to false."
        )
    values = {key: np.frombuffer(column) for key, column in links.values.items()}
    return Relationships(sources, targets, values).take(kept)


def _positions(ids: Array, wanted: Array) -> Array:
    """Return the index of each of ``wanted`` in the sorted ``ids``, or -1 if it is absent."""
    if len(ids) < 4 * len(wanted):  # a lookup table is many times faster than binary search
        return Numbering(ids)[wanted]
    return np.where(among(wanted, ids), np.searchsorted(ids, wanted), -1).astype(np.int32)


def _node_ids(values: Vector, what: str) -> tuple[Array, Array, bool]:
    """Extract node ids from a column of nodes or integers.

    Returns the ids, a mask of the non-null rows, and whether all values were nodes.
    """
    present = ~values.null_mask()
    if values.kind in (Kind.NODE, Kind.INT):
        ids = values.data
        are_nodes = values.kind is Kind.NODE
    else:
        given = boxed(values)
        if {type(each) for each in given} - {NodeRef, int, type(None)}:
            raise refusal(f"The {what} of a projection must be a node or an integer.")
        numbers = [each.id if type(each) is NodeRef else each or 0 for each in given]
        ids = np.array(numbers, dtype=np.int64)
        are_nodes = int not in map(type, given)
    if (ids[present] < 0).any():
        raise refusal(f"The {what} of a projection must not have a negative id.")
    return ids, present, are_nodes or not present.any()


class _ProjectionBuilder:
    """Builds the projection for one aggregation group of ``gds.graph.project``."""

    def __init__(self, execution: Execution, name: Any, given: Any) -> None:
        UserCatalog(execution.context).check_free(name)
        self._execution = execution
        self._name = name
        self._configuration = read_configuration(PROJECT, _OPTIONS, given)
        self._rows = RowCollector(execution)
        self._stored_nodes = True
        self._began = execution.budget.seconds()

    def add(self, source: Vector, target: Vector, data: Vector) -> None:
        rows = self._rows
        sources, present, sources_are_nodes = _node_ids(source, "source node")
        targets, has_target, target_nodes = _node_ids(target, "target node")
        if not present.all():
            raise refusal("The source node of a projection must not be null.")
        self._stored_nodes &= sources_are_nodes and target_nodes
        rows.add_nodes(np.concatenate((sources, targets[has_target])))
        maps = boxed(data)
        if not any(maps):
            rows.add_plain_links(sources[has_target], targets[has_target])
            return
        for source_id, target_id, is_link, each in zip(
            sources.tolist(), targets.tolist(), has_target.tolist(), maps, strict=True
        ):
            fields = each or {}
            if type(fields) is not dict or not fields.keys() <= _DATA_KEYS:
                raise refusal(
                    f"The fourth argument of {PROJECT} must be a map with some of the keys "
                    f"{', '.join(sorted(_DATA_KEYS))}, not {fields!r:.200}."
                )
            get = fields.get
            rows.describe(source_id, *map(get, _SIDES[0]))
            if is_link:
                rows.describe(target_id, *map(get, _SIDES[1]))
                rows.add_link(
                    source_id, target_id, get("relationshipType"), get("relationshipProperties")
                )
        rows.settle()

    def finish(self) -> dict[str, Any]:
        execution = self._execution
        configuration = self._configuration
        query = configuration["query"] = execution.budget.caller.query
        with running(execution, "Loading", configuration):
            draft = self._rows.draft(configuration["undirectedRelationshipTypes"])
            made = draft.store(self._name, configuration, stored_nodes=self._stored_nodes)
        return made | {
            "projectMillis": int((execution.budget.seconds() - self._began) * 1000),
            "configuration": shown(configuration),
            "query": query,
        }


class _ProjectionState(AggregateState):
    __slots__ = ("execution", "groups")

    def __init__(self, execution: Execution) -> None:
        super().__init__(execution.budget)
        self.execution = execution
        self.groups: dict[int, _ProjectionBuilder] = {}


class ProjectAggregate(Aggregate):
    """``gds.graph.project`` as an aggregate. For no rows it creates nothing and returns null."""

    def create_in(self, execution: Any) -> AggregateState:
        return _ProjectionState(execution)

    def update(
        self, state: AggregateState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        assert isinstance(state, _ProjectionState)
        # Fill the omitted arguments with nulls. The five are: name, source, target, data and
        # configuration.
        left_out = [Vector.constant(None, len(groups))] * (5 - len(arguments))
        for number in distinct(groups).tolist():
            rows = np.flatnonzero(groups == number)
            name, *columns, given = (each.take(rows) for each in (*arguments, *left_out))
            if number not in state.groups:
                first = (boxed(each.slice(0, 1))[0] for each in (name, given))
                state.groups[number] = _ProjectionBuilder(state.execution, *first)
            state.groups[number].add(*columns)

    def finish(self, state: AggregateState, group_count: int) -> Vector:
        assert isinstance(state, _ProjectionState)
        made = state.groups
        return objects([made.pop(n).finish() if n in made else None for n in range(group_count)])


def project_by_queries(
    execution: Execution, name: Any, node_query: Any, relationship_query: Any, given: Any
) -> Iterator[dict[str, Any]]:
    """Run ``gds.graph.project.cypher``, and yield the row that describes the projection."""
    UserCatalog(execution.context).check_free(name)
    configuration = read_configuration(f"{PROJECT}.cypher", _QUERY_OPTIONS, given)
    parameters = map_of(configuration.pop("parameters"), execution.context.root)
    queries: Configuration = {"nodeQuery": node_query, "relationshipQuery": relationship_query}
    rows = RowCollector(execution)
    with running(execution, "Loading", configuration) as job:
        for (ids,), page in _pages(execution, node_query, parameters, ("id",)):
            rows.add_nodes(ids)
            for node, row in zip(ids.tolist(), page, strict=True):
                rows.describe(node, row.pop("labels", None), row or None)
            rows.settle()
        for ends, page in _pages(execution, relationship_query, parameters, ("source", "target")):
            for source, target, row in zip(ends[0].tolist(), ends[1].tolist(), page, strict=True):
                rows.add_link(source, target, row.pop("type", None), row)
            rows.settle()
        draft = rows.draft(strict=configuration["validateRelationships"])
        made = draft.store(name, configuration | queries, stored_nodes=True)
    yield queries | made | {"projectMillis": job.lap_ms()}


def _pages(
    execution: Execution, query: Any, parameters: Any, columns: Sequence[str]
) -> Iterator[tuple[list[Array], list[dict[str, Any]]]]:
    """Run a query, and yield its rows in pages: the ids in ``columns``, and the other columns."""
    rows = run_statement(execution, query or "", parameters, writes=False)
    while page := [dict(row) for _, row in zip(range(CHUNK_ROWS), rows, strict=False)]:
        found = []
        for column in columns:
            values = tighten([row.pop(column, None) for row in page])
            ids, present, _ = _node_ids(values, f"column `{column}`")
            if not present.all():
                raise refusal(f"The query `{query}` must return ids of nodes as `{column}`.")
            found.append(ids)
        yield found, page
