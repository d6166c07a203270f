"""Keeps new source columns and tables from overwriting data that users have added to the graph.

A refresh makes all that is mapped equal to the tables. So a new column ``score`` would overwrite
the scores that the graph has added. It becomes ``public_score`` instead, and keeps that name.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import Final

from rayft.client.job_handle import JobHandle
from rayft.transfer.follow.applied import AppliedTable, Scope
from rayft.transfer.follow.lineage import Lineage
from rayft.transfer.follow.precedents import with_renamed_keys
from rayft.transfer.mapping.model import Reference, TableMapping
from rayft.transfer.sources.sql_tables import SqlTable
from rayft.transfer.target_graph import has_any, rows_if_allowed

_NUMBERS_MAX: Final = 100


def _choices(name: str, prefix: str) -> list[str]:
    """List the names to try: ``score``, ``public_score``, ``public_score_2``, and so on."""
    return [name, f"{prefix}_{name}", *(f"{prefix}_{name}_{n}" for n in range(2, _NUMBERS_MAX))]


class TakenNames:
    """Renames the properties and types of proposed mappings that the graph uses already.

    It runs before the migration, so the graph still has the names of ``lineage.earlier``.
    """

    def __init__(self, graph: JobHandle, lineage: Lineage, notes: list[str]) -> None:
        self._graph = graph
        self._lineage = lineage
        self._notes = notes
        self._links = {scope for old in lineage.earlier.tables for _, scope in old.links()}
        self._former_labels: dict[str, str] = {}
        self._listed = cache(lambda query: {name for (name,) in rows_if_allowed(graph, query)})

    def avoided(
        self, tables: Sequence[tuple[SqlTable, TableMapping]]
    ) -> list[tuple[SqlTable, TableMapping]]:
        """Return the mappings, with a prefix on each name that is taken."""
        predecessors = [next(iter(self._lineage.predecessors(t.relation)), None) for t, _ in tables]
        for (_, mapping), old in zip(tables, predecessors, strict=True):
            if mapping.labels and old and old.labels:
                self._former_labels[mapping.labels[0]] = old.labels[0]
        result = []
        renamed = dict[tuple[str, str], str]()
        for (table, proposed), old in zip(tables, predecessors, strict=True):
            mapping = proposed
            if mapping.ends and (old is None or old.scope.name):
                ends = [end.label for end in mapping.ends]
                free_type = self._type(table, mapping.type, ends, old.type if old else "")
                mapping = replace(mapping, type=free_type)
            if old and (old.type if mapping.ends else old.labels):
                names = dict(self._properties(table, mapping, old))
                columns = {n: replace(mapping.column(n), name=new) for n, new in names.items()}
                references = tuple(self._references(table, mapping, old))
                mapping = replace(
                    mapping, columns={**mapping.columns, **columns}, references=references
                )
                renamed |= {(label, n): names[n] for label in mapping.labels for n in names}
            result.append((table, mapping))
        return with_renamed_keys(result, renamed)

    def _properties(
        self, table: SqlTable, mapping: TableMapping, old: AppliedTable
    ) -> Iterator[tuple[str, str]]:
        """Yield (column, new property) for each column whose own name is taken."""
        earlier = {new: old.column(name) for name, new in self._lineage.columns(old).items()}
        written = {name for one in old.columns for name in (one.property, *one.fallbacks)}
        used = {mapping.column(name).name for name in table.header}
        for name in mapping.own_columns(table.header):
            before = earlier.get(name)
            if mapping.column(name).name != name or (before and before.property == name):
                continue
            choices = [c for c in _choices(name, table.relation.schema) if c not in used - {name}]
            if before and before.name == name:
                # The column is not new, so it keeps the prefixed name that it got earlier, if any.
                new = before.property if before.property in choices else name
            else:
                # A name is free if the subscriber wrote it itself, or if no entity has it.
                new = next(c for c in choices if c in written or not self._has(old.scope, c))
                if new != name:
                    self._note(table, f"the property {name!r}", repr(new))
            if new != name:
                yield name, new

    def _references(
        self, table: SqlTable, mapping: TableMapping, old: AppliedTable
    ) -> Iterator[Reference]:
        """Yield a table's foreign keys, each with a relationship type that is not taken."""
        columns = self._lineage.columns(old)
        earlier = {tuple(map(columns.get, one.columns)): one.type for one in old.references}
        for one in mapping.references:
            ends = [mapping.labels[0], one.label][:: -1 if one.reverse else 1]
            yield replace(one, type=self._type(table, one.type, ends, earlier.get(one.columns, "")))

    def _type(self, table: SqlTable, name: str, ends: Sequence[str], before: str) -> str:
        """Return the type to use for ``name`` between the labels ``ends``.

        ``before`` is the type in the earlier mapping. It stays if it is ``name`` or a prefixed
        form.
        """
        choices = _choices(name, table.relation.schema.upper())
        if before in choices:
            return before
        labels = tuple(self._former_labels.get(label, label) for label in ends)
        scopes = (Scope(choice, labels) for choice in choices)
        new = next(one.name for one in scopes if one in self._links or not self._has(one))
        if new != name:
            self._note(table, f"relationships :{name}", f":{new}")
        return new

    def _note(self, table: SqlTable, what: str, new: str) -> None:
        self._notes.append(f"the graph has added {what} itself, so {table.name} fills {new}")

    def _has(self, scope: Scope, name: str = "") -> bool:
        """Whether the graph has an entity of a scope, with the property ``name`` if given."""
        listing = "CALL db.propertyKeys()" if name else "CALL db.relationshipTypes()"
        return (name or scope.name) in self._listed(listing) and has_any(self._graph, *scope, name)
