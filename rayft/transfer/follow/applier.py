"""Computes the writes to the graph that a batch of changed PostgreSQL rows needs.

``ChangeStream`` calls ``Applier.difference`` for each batch. That converts the changed rows
(``followed_table.py``), turns the unfit ones into dead letters (``screening.py``), and looks up the
affected nodes and relationships (``node_changes.py``, ``relationship_changes.py``,
``relinking.py``). The result is a ``Difference``, the same structure that a refresh writes. This
module only reads the graph.

For example, ``UPDATE orders SET customer_id = 43 WHERE id = 7`` finds the node of order 7, and
gives a difference that deletes its relationship to customer 42 and creates one to customer 43.

A *refresh* compares whole tables with the graph; ``RefreshNeeded`` asks for one when a batch cannot
be applied by itself. A *dead letter* is a row that the graph cannot take. A *link* is one kind of
relationship that a mapping makes. A mapping with ``ends`` turns rows into relationships, and any
other turns them into nodes.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Any, Final

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.read_dependencies import Confirmation, bounds_of
from rayft.graph.values.vector import IntArray
from rayft.transfer.follow.dead_letters import DeadLetters, Refusal
from rayft.transfer.follow.errors import RefreshNeeded
from rayft.transfer.follow.followed_table import ChangedRows, FollowedTable, changed_rows
from rayft.transfer.follow.net_changes import NetChanges
from rayft.transfer.follow.node_changes import NodeChanges
from rayft.transfer.follow.relationship_changes import RelationshipChanges
from rayft.transfer.follow.relinking import Relinking
from rayft.transfer.follow.screening import RowScreen, refusal_for
from rayft.transfer.follow.source_tables import Member, SourceColumn
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.refresh.constraint_check import check_constraints
from rayft.transfer.refresh.difference import (
    NEW,
    Difference,
    Handovers,
    RefreshChanges,
    RefreshRows,
)
from rayft.transfer.refresh.stored import check_readable

# The most rows of a source transaction that become one transaction of the graph.
TRANSACTION_ROWS_MAX = 100_000

# Leaving out a row that breaks a constraint can make another row break it. After this many rounds,
# the subscriber refreshes instead.
_CHECKS_MAX: Final = 5

_ALL_NODES: Final = "MATCH (n:{}) WITH id(n) AS id LIMIT $limit RETURN collect(id)"
_ALL_RELATIONSHIPS: Final = "MATCH ()-[r:{}]->() RETURN count(r)"


class Applier:
    """Maps the changes of the followed tables to changes of the graph.

    Each table comes with its members: the partitions or child tables that store its rows.
    """

    def __init__(self, tables: Sequence[tuple[MappedTable, Sequence[Member]]]) -> None:
        self._tables = tables
        self._followed = [one for table in tables for one in _followed_tables(*table)]
        self._links = {link: mapped for mapped, _ in tables for link in mapped.mapping.links()}
        self.screens = {mapped: RowScreen(mapped, members) for mapped, members in tables}
        # how many tables give their nodes each label
        self._label_uses = Counter(label for one, _ in tables for label in one.mapping.labels)
        self.members = {member.oid: member for _, members in tables for member in members}
        self.dead_letters = DeadLetters()

    def patterns(self) -> list[str]:
        """Return the Cypher patterns of the nodes and relationships that the tables fill."""
        labels = (mapped.mapping.labels[0] for mapped, _ in self._tables if mapped.mapping.labels)
        return [*(f"(:{label})" for label in labels), *map(str, self._links)]

    def check_privileges(self, graph: JobHandle) -> None:
        """Raise ``FileProblem`` if a mapped property is hidden, and so would seem to be null."""
        for mapped, _ in self._tables:
            mapping = mapped.mapping
            keys = [mapping.column(one).name for one in mapping.own_columns(mapped.table.header)]
            name = mapping.type if mapping.ends else mapping.labels[0]
            check_readable(graph, name, keys, of_nodes=not mapping.ends)

    def new_changes(self) -> NetChanges:
        return NetChanges({oid: member.identity for oid, member in self.members.items()})

    def difference(
        self, graph: JobHandle, source: Any, changes: NetChanges, *, is_checked: bool
    ) -> Difference:
        """Find the writes that the changes need, and record the dead letters.

        ``is_checked`` also leaves out the rows that break a constraint, which takes further round
        trips. Raises ``RefreshNeeded``.
        """
        tables = changed_rows(source, self._followed, changes)
        refused = [self.screens[rows.table.mapped].refused_changes(rows) for rows in tables]
        # Each round starts afresh, without the rows that earlier rounds have added to ``refused``.
        for _ in range(_CHECKS_MAX):
            self.dead_letters.roll_back()
            if changes.truncated:
                for mapped, members in self._tables:
                    if changes.truncated.intersection(member.oid for member in members):
                        self.dead_letters.remove_rows(self.screens[mapped].names)
            screened = [
                self.screens[rows.table.mapped].screen_changes(rows, refusals, self.dead_letters)
                for rows, refusals in zip(tables, refused, strict=True)
            ]
            difference, ids = self._compute_writes(graph, screened, changes)
            if not (
                is_checked and self._refuse_violations(graph, difference, ids, screened, refused)
            ):
                return difference
        raise RefreshNeeded("rows go on breaking constraints")

    def _refuse_violations(
        self,
        graph: JobHandle,
        difference: Difference,
        entities: Sequence[IntArray],
        tables: Sequence[ChangedRows],
        refused: Sequence[dict[int, Refusal]],
    ) -> bool:
        """Add the changes that break a constraint to ``refused``. Returns whether there are any."""

        def removing(handovers: Handovers) -> dict[str, RefreshChanges]:
            return {"": RefreshChanges(removed=np.fromiter(handovers.deleted, np.int64))}

        # ``_compute_writes`` lists deletions as handovers (writes that must come first). For the
        # check, restate them as ordinary removals.
        checked = replace(
            difference,
            labels=difference.labels | removing(difference.node_handovers),
            types=difference.types | removing(difference.relationship_handovers),
            node_handovers=Handovers(),
            relationship_handovers=Handovers(),
        )
        check_constraints(graph, checked, [mapped.mapping for mapped, _ in self._tables])
        violations = {(one.constraint.of_nodes, one.entity): one for one in checked.violations}
        refused_before = sum(map(len, refused))
        for rows, ids, table_refusals in zip(tables, entities, refused, strict=True):
            for number in rows.new_changes.tolist():
                if violation := violations.get((not rows.table.mapping.ends, ids.item(number))):
                    table_refusals[number] = refusal_for(violation, rows.table.mapping)
        return sum(map(len, refused)) > refused_before

    def _compute_writes(
        self, graph: JobHandle, tables: Sequence[ChangedRows], changes: NetChanges
    ) -> tuple[Difference, list[IntArray]]:
        """Return the writes, and for each table the entity that each change affects."""
        node_tables = [rows for rows in tables if not rows.table.mapping.ends]
        nodes = NodeChanges(graph)
        relationships = RelationshipChanges(graph, nodes)
        self._delete_truncated(graph, changes.truncated, nodes, relationships)
        node_ids = nodes.add(node_tables)
        nodes.add_implied(tables)
        relationships.add_references(node_tables, node_ids)
        relationship_ids = relationships.add_tables([r for r in tables if r.table.mapping.ends])
        links = {link: self.screens[mapped].names for link, mapped in self._links.items()}
        relinking = Relinking(graph, nodes, relationships, self.dead_letters, links)
        relinking.run(node_tables, node_ids, TRANSACTION_ROWS_MAX)
        # Put the ids of the node tables and relationship tables back into the order of ``tables``.
        node_arrays = iter(node_ids)
        relationship_arrays = iter(relationship_ids)
        entities = [
            next(relationship_arrays if rows.table.mapping.ends else node_arrays) for rows in tables
        ]

        gained = {label: np.array(ids) for label, ids in nodes.gained_labels.items()}
        difference = Difference(
            nodes.labels, relationships.types, gained, foreign_keys=relationships.foreign_keys
        )
        difference.node_handovers = _handovers(nodes.deleted, difference.rows(of_nodes=True))
        difference.relationship_handovers = _handovers(
            relationships.deleted, difference.rows(of_nodes=False)
        )
        difference.confirmations = [*_confirmations(difference, relationships.kept_references)]
        return difference, entities

    def _delete_truncated(
        self,
        graph: JobHandle,
        truncated: set[int],
        nodes: NodeChanges,
        relationships: RelationshipChanges,
    ) -> None:
        """Mark the entities of truncated tables as deleted, or raise ``RefreshNeeded``."""
        for mapped, members in self._tables:
            mapping = mapped.mapping
            oids = {member.oid for member in members}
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
                    relationships.deleted.update(relationships.stored(next(mapping.links())))
            else:
                query = _ALL_NODES.format(quoted_name(mapping.labels[0]))
                ((ids,),) = graph.run(query, {"limit": TRANSACTION_ROWS_MAX + 1})
                nodes.deleted.update(ids)
                count = len(ids)
            if count > TRANSACTION_ROWS_MAX:
                raise RefreshNeeded(f"the large table {mapped.table.name} was truncated")


def _followed_tables(mapped: MappedTable, members: Sequence[Member]) -> Iterator[FollowedTable]:
    """Make one ``FollowedTable`` for each group of members that have the same columns."""
    alike: dict[tuple[SourceColumn, ...], list[Member]] = defaultdict(list)
    for member in members:
        alike[member.columns].append(member)
    return (FollowedTable(mapped, group) for group in alike.values())


def _confirmations(
    difference: Difference, references: Mapping[str, list[int]]
) -> Iterator[Confirmation]:
    """Yield a record of the stored entities whose rows this batch has changed.

    A ``Confirmation`` says that the source has these entities with these properties, even where no
    write was needed. A later revert of other commits then keeps them.
    """
    groups = [*difference.rows(of_nodes=True), *difference.rows(of_nodes=False)]
    for rows in groups:
        if bounds := bounds_of(distinct(rows.ids[rows.ids < NEW])):
            for name in rows.names:
                yield Confirmation(not rows.ends, name, tuple(rows.properties), bounds, False)
    for name, ids in references.items():
        yield Confirmation(False, name, (), bounds_of(distinct(np.array(ids))), False)


def _handovers(deleted: set[int], groups: list[RefreshRows]) -> Handovers:
    """Delete first, and then update in one step, because unique values may pass between rows."""
    changed = [entity for rows in groups for entity in rows.ids[rows.changed].tolist()]
    return Handovers(deleted, exchanges=list(pairwise(changed)))
