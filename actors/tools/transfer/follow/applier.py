"""Turns the net changes of some transactions into the ``Difference`` that a refresh would write."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, Final

import numpy as np

from rayft.actors.tools.transfer.cluster import ImportTarget
from rayft.actors.tools.transfer.entity_batches import Matching
from rayft.actors.tools.transfer.existing import Existing
from rayft.actors.tools.transfer.follow.errors import RefreshNeeded
from rayft.actors.tools.transfer.follow.followed_table import FollowedTable, changed_rows, links_of
from rayft.actors.tools.transfer.follow.net_changes import NetChanges
from rayft.actors.tools.transfer.follow.node_changes import NodeChanges
from rayft.actors.tools.transfer.follow.relationship_changes import (
    MissingNodes,
    RelationshipChanges,
    note_missing,
)
from rayft.actors.tools.transfer.follow.source_tables import Member, SourceColumn
from rayft.actors.tools.transfer.mapping.mapped_table import MappedTable
from rayft.actors.tools.transfer.refresh.difference import Difference, Handovers, RefreshRows
from rayft.actors.tools.transfer.refresh.stored import check_readable
from rayft.graph.cypher.syntax.literals import quoted_name

__all__ = ["TRANSACTION_ROWS_MAX", "Applier"]

# The most rows of a source transaction that become one transaction of the graph.
TRANSACTION_ROWS_MAX = 100_000

_ALL_NODES: Final = "MATCH (n:{}) WITH id(n) AS id LIMIT $limit RETURN collect(id)"
_ALL_RELATIONSHIPS: Final = "MATCH ()-[r:{}]->() RETURN count(r)"


class Applier:
    """Maps the changes of tables. Each table comes with the members that store its rows.

    ``RelationshipChanges`` explains ``missing``.
    """

    def __init__(
        self, tables: Sequence[tuple[MappedTable, Sequence[Member]]], missing: MissingNodes | None
    ) -> None:
        self._tables = tables
        self._followed = [one for table in tables for one in _followed_tables(*table)]
        self._links = [link for mapped, _ in tables for link in links_of(mapped.mapping)]
        self._label_uses = Counter(label for one, _ in tables for label in one.mapping.labels)
        self.members = {member.oid: member for _, members in tables for member in members}
        self.missing = missing

    def patterns(self) -> list[str]:
        """Name the nodes and relationships that the tables fill."""
        labels = (mapped.mapping.labels[0] for mapped, _ in self._tables if mapped.mapping.labels)
        return [*(f"(:{label})" for label in labels), *map(str, self._links)]

    def check_privileges(self, graph: ImportTarget) -> None:
        """Raise ``FileProblem`` if a mapped property is hidden, and so would seem to be null."""
        for mapped, _ in self._tables:
            mapping = mapped.mapping
            keys = [mapping.column(one).name for one in mapping.own_columns(mapped.table.header)]
            name = mapping.type if mapping.ends else mapping.labels[0]
            check_readable(graph, name, keys, of_nodes=not mapping.ends)

    def find_missing_nodes(self, graph: ImportTarget) -> None:
        """Note the keys that the tables' rows refer to in vain. The rows must still be readable."""
        assert self.missing is not None
        existing = Existing(graph)
        for batch in (batch for table, _ in self._tables for batch in table.relationships()):
            for end, keys in enumerate(batch.keys if batch.matching is not Matching.REMOVE else ()):
                if end != batch.own_end:
                    note_missing(self.missing, keys, existing.nodes_with(keys))

    def new_changes(self) -> NetChanges:
        return NetChanges({oid: member.identity for oid, member in self.members.items()})

    def difference(self, graph: ImportTarget, source: Any, changes: NetChanges) -> Difference:
        """Find the writes that the changes need, without writing. Raises ``RefreshNeeded``."""
        found = changed_rows(source, self._followed, changes)
        of_nodes = [rows for rows in found if not rows.table.mapping.ends]
        nodes = NodeChanges(graph)
        relationships = RelationshipChanges(graph, nodes, self.missing)
        self._truncate(graph, changes.truncated, nodes, relationships)
        node_ids = nodes.add(of_nodes)
        nodes.add_implied(found)
        relationships.add_references(of_nodes, node_ids)
        relationships.add_tables([rows for rows in found if rows.table.mapping.ends])
        relationships.check_ends(self._links)

        gained = {label: np.array(ids) for label, ids in nodes.gained_labels.items()}
        difference = Difference(
            nodes.labels, relationships.types, gained, foreign_keys=relationships.foreign_keys
        )
        difference.node_handovers = _handovers(nodes.deleted, difference.rows(of_nodes=True))
        difference.relationship_handovers = _handovers(
            relationships.deleted, difference.rows(of_nodes=False)
        )
        return difference

    def _truncate(
        self,
        graph: ImportTarget,
        truncated: set[int],
        nodes: NodeChanges,
        relationships: RelationshipChanges,
    ) -> None:
        for mapped, members in self._tables:
            mapping, oids = mapped.mapping, {member.oid for member in members}
            if truncated.isdisjoint(oids):
                continue
            # The graph does not know which partition or table a node came from.
            if not truncated >= oids or (
                mapping.labels and self._label_uses[mapping.labels[0]] > 1
            ):
                raise RefreshNeeded(f"a part of {mapped.table.name} was truncated")
            if mapping.ends:
                ((count,),) = graph.run(_ALL_RELATIONSHIPS.format(quoted_name(mapping.type)), {})
                if count <= TRANSACTION_ROWS_MAX:
                    relationships.deleted.update(relationships.stored(next(links_of(mapping))))
            else:
                query = _ALL_NODES.format(quoted_name(mapping.labels[0]))
                ((ids,),) = graph.run(query, {"limit": TRANSACTION_ROWS_MAX + 1})
                nodes.deleted.update(ids)
                count = len(ids)
            if count > TRANSACTION_ROWS_MAX:
                raise RefreshNeeded(f"the large table {mapped.table.name} was truncated")


def _followed_tables(mapped: MappedTable, members: Sequence[Member]) -> Iterator[FollowedTable]:
    alike: dict[tuple[SourceColumn, ...], list[Member]] = defaultdict(list)
    for member in members:
        alike[member.columns].append(member)
    return (FollowedTable(mapped, group) for group in alike.values())


def _handovers(deleted: set[int], groups: list[RefreshRows]) -> Handovers:
    """Delete first, and then update in one step, because unique values may pass between rows."""
    changed = [entity for rows in groups for entity in rows.ids[rows.changed].tolist()]
    return Handovers(deleted, exchanges=list(pairwise(changed)))
