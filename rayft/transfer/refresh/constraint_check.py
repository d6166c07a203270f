"""Checks a ``Difference`` against the graph's constraints, before anything is written.

A constraint must hold in the final graph, and also after each intermediate write. So the check also
finds the unique values that move from one entity to another (``Handovers``).
"""

from collections.abc import Hashable, Iterator, Sequence
from typing import Any

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.keys import key_of
from rayft.graph.values.vector import IntArray
from rayft.transfer.constraints import Constraint, checkable_constraints
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.refresh.difference import NEW, Difference, Violation
from rayft.transfer.refresh.stored import StoredEntities, joined_ids, read_rows


def check_constraints(
    database: JobHandle, difference: Difference, mappings: Sequence[TableMapping]
) -> None:
    """Check the constraints, and record violations and ``Handovers`` in ``difference``."""
    for constraint in checkable_constraints(database):
        if not _is_only_key(constraint, difference, mappings):
            _ConstraintCheck(database, difference, constraint).run()


def _is_only_key(
    constraint: Constraint, difference: Difference, mappings: Sequence[TableMapping]
) -> bool:
    """Whether a uniqueness constraint needs no check, as all rows were matched on its key."""
    if not (constraint.of_nodes and constraint.is_unique):
        return False
    owner, key = constraint.owner, constraint.properties
    own = [mapping for mapping in mappings if owner in mapping.labels or mapping.label_columns]
    is_matched = all(m.labels[:1] == (owner,) and m.key_properties == key for m in own)
    created_by = {
        r.key for m in mappings for r in (*m.ends, *m.references) if r.create and r.label == owner
    }
    is_changed = any(rows.changed_in(key).any() for rows in difference.rows(of_nodes=True))
    return is_matched and created_by <= {key} and not is_changed


class _ConstraintCheck:
    """Checks a ``Difference`` against one constraint."""

    def __init__(self, database: JobHandle, difference: Difference, constraint: Constraint) -> None:
        self._database = database
        self._difference = difference
        self._constraint = constraint
        self._groups = difference.rows(of_nodes=constraint.of_nodes)
        self._handovers = difference.handovers(of_nodes=constraint.of_nodes)

    def run(self) -> None:
        constraint, difference = self._constraint, self._difference
        if not (values := self._future_values()):
            return
        lost = difference.lost_labels if constraint.of_nodes else {}
        leaving = set(lost.get(constraint.owner, np.arange(0)).tolist())
        # A node's new values need not satisfy the constraint of a label that it loses.
        for node in leaving & values.keys():
            self._handovers.unlabelled[constraint.owner].add(node)
            del values[node]
        broken = [(one, False) for one, cells in values.items() if constraint.violation(cells)]
        if constraint.is_unique:
            broken += ((one, True) for one in self._duplicates(values, leaving))
        difference.violations += (
            Violation(one, constraint, values[one], is_duplicate) for one, is_duplicate in broken
        )

    def _future_values(self) -> dict[int, list[Any]]:
        """Map the id of each affected entity to its constrained values after the refresh."""
        constraint = self._constraint
        properties, stored = constraint.properties, self._affected_ids()
        found = read_rows(self._database, stored, properties, of_nodes=constraint.of_nodes)
        values = {entity: cells for entity, *cells in found}
        for rows in self._groups:
            is_added = (rows.ids >= NEW) & (constraint.owner in rows.names)
            for entity in rows.ids[is_added].tolist():
                values.setdefault(entity, [None] * len(properties))
            is_meant = is_added | np.isin(rows.ids, stored)
            for place, name in enumerate(properties):
                if name in rows.properties:
                    is_set = is_meant & (is_added | rows.differs.get(name, False))
                    cells = rows.properties[name].take(is_set).to_list()
                    for entity, cell in zip(rows.ids[is_set].tolist(), cells, strict=True):
                        values[entity][place] = cell
        return values

    def _affected_ids(self) -> IntArray:
        """The ids of stored entities that gain the label, or whose constrained values change."""
        constraint = self._constraint
        ids = joined_ids([one.ids[one.changed_in(constraint.properties)] for one in self._groups])
        if len(ids):  # a node may have labels that the input does not name
            members = StoredEntities(
                self._database, constraint.owner, of_nodes=constraint.of_nodes
            ).ids
            ids = ids[np.isin(ids, members)]
        gained = self._difference.gained_labels if constraint.of_nodes else {}
        return distinct(np.concatenate((ids, gained.get(constraint.owner, ids))))

    def _duplicates(self, values: dict[int, list[Any]], leaving: set[int]) -> Iterator[int]:
        """Yield the entities that violate uniqueness. Record the values that move between them."""
        constraint, difference, handovers = self._constraint, self._difference, self._handovers
        claims: dict[Hashable, int] = {}
        for entity, cells in values.items():
            key = key_of(cells)  # a null exempts the entity
            if key is not None and claims.setdefault(key, entity) != entity:
                yield entity
        claimants = list(claims.values())
        deleted = set(difference.deleted(of_nodes=constraint.of_nodes).tolist())
        for place, holder in constraint.holders(self._database, [values[c] for c in claimants]):
            claimant = claimants[place]
            if holder in deleted:
                handovers.deleted.add(holder)
            elif holder in leaving:
                handovers.unlabelled[constraint.owner].add(holder)
            elif holder not in values:
                yield claimant
            elif holder != claimant and claimant < NEW:
                handovers.exchanges.append((holder, claimant))
