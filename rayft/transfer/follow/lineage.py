"""Matches the tables and columns of the last applied mapping with today's PostgreSQL catalog.

After a schema migration, the planner must know which table of today is which table of before: its
*successor*. A table is traced by its OID, and a column by its number, so renames are recognized. If
one is gone, its successor is whatever has its name now, because migrations often build a copy and
swap it in. The same holds for a table that was kept beside its copy (``table_copies.py``). This
module has no side effects.
"""

from collections.abc import Container, Sequence

from rayft.transfer.follow.applied import AppliedMapping, AppliedTable
from rayft.transfer.sources.catalog import Relation


class Lineage:
    """The successors of the tables of ``earlier`` in the ``catalog`` of the database ``source``.

    The tables with the OIDs in ``replaced`` count as gone.
    """

    def __init__(
        self,
        earlier: AppliedMapping,
        catalog: Sequence[Relation],
        source: str,
        replaced: Container[int],
    ) -> None:
        self.earlier = earlier
        self.catalog = catalog
        self.source = source
        self._has_same_oids = earlier.source == source
        tables = [one for one in catalog if one.is_table]
        by_oid = {one.oid: one for one in tables if self._has_same_oids and one.oid not in replaced}
        by_name = {one.qualified_name: one for one in tables}
        olds = {old.oid: old for old in earlier.tables}
        # First match the tables by OID, and then the remaining ones by name.
        self._successors = {oid: by_oid[oid] for oid in olds if oid in by_oid}
        for oid, old in olds.items():
            if oid in by_oid or (replacement := by_name.get(old.qualified_name)) is None:
                continue
            # The table that has the name now may have been followed under another name. It counts
            # as a copy of ``old`` only if it has more than half of the columns of ``old``.
            if self._successors.get(replacement.oid) is replacement:
                columns = {column.name for column in old.columns if column.name}
                if 2 * len(columns.intersection(replacement.column_names)) <= len(columns):
                    continue
                del self._successors[replacement.oid]
            self._successors[oid] = replacement
        self._predecessors: dict[Relation, list[AppliedTable]] = {}
        for old in earlier.tables:
            if successor := self.successor(old):
                self._predecessors.setdefault(successor, []).append(old)

    def successor(self, old: AppliedTable) -> Relation | None:
        return self._successors.get(old.oid)

    def predecessors(self, relation: Relation) -> list[AppliedTable]:
        """Return the earlier mappings of a table. A mapping file may have several."""
        return self._predecessors.get(relation, [])

    def same_columns(self, old: AppliedTable) -> dict[str, str]:
        """Map the former names of the columns that still exist to their names now."""
        relation = self.successor(old)
        if not (relation and self._has_same_oids and relation.oid == old.oid):
            return {}
        names = dict(zip(relation.column_numbers, relation.column_names, strict=True))
        return {one.name: names[one.number] for one in old.columns if one.number in names}

    def columns(self, old: AppliedTable) -> dict[str, str]:
        """Map the names of a table's columns to those of their successors."""
        relation = self.successor(old)
        renamed = self.same_columns(old)
        unclaimed_names = set(relation.column_names if relation else ()).difference(
            renamed.values()
        )
        return {one.name: one.name for one in old.columns if one.name in unclaimed_names} | renamed
