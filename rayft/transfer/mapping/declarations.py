"""Derives a table's mapping from what its database declares, so that tomorrow's rows fit it, too.

``proposal.py`` asks here before it guesses from names and values. Only what an earlier import has
written takes precedence over the catalog: the graph keeps its labels, types and properties.

A *draft* is a table's unfinished mapping (``drafts.py``), and its *subject* is the normalized name
from which its label is made. A *precedent* holds the guesses of a subscriber's earlier mapping.
``flagged`` names the columns that the user has decided with a flag.
"""

from collections.abc import Container, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import count
from typing import Final

from rayft.option_spelling import hint, option
from rayft.transfer.mapping import names
from rayft.transfer.mapping.drafts import MappingDraft
from rayft.transfer.mapping.earlier_imports import subject_of_label
from rayft.transfer.mapping.graph_types import GraphTypes
from rayft.transfer.mapping.model import Reference
from rayft.transfer.mapping.options import NODES, column_in
from rayft.transfer.sources.catalog import Relation
from rayft.transfer.sources.cells import DECIMAL, FLAG, SourceType
from rayft.transfer.sources.spool import SpooledTable
from rayft.transfer.sources.sql_tables import SqlTable
from rayft.transfer.tables.csv_columns import GEOMETRY, NATIVE, ImportColumn
from rayft.transfer.tables.table import ForeignKey

# The label, subject and key properties of the nodes that a foreign key refers to.
_Target = tuple[str, names.Words, tuple[str, ...]]
# The hexadecimal EWKB of a shape that is converted today. Curves have higher numbers.
_HEXADECIMAL: Final = "v =~ '010[1-7].*'"
_WHOLE_FLOAT: Final = "CASE WHEN v IS :: FLOAT NOT NULL THEN v = floor(v) END"
# Releases up to 0.7.0 gave some columns other types. Each entry maps a source type and today's
# column type to a condition that such a value ``v`` meets, and to the column type that keeps it.
_FORMER_TYPES: Final = {
    (DECIMAL, "double"): ("v IS :: INTEGER NOT NULL", NATIVE),
    (DECIMAL, "double[]"): ("v IS :: LIST<INTEGER NOT NULL> NOT NULL AND v <> []", NATIVE),
    (DECIMAL, "string"): ("v IS :: INTEGER NOT NULL", NATIVE),
    (FLAG, "long"): ("v IS :: BOOLEAN NOT NULL", NATIVE),
    (GEOMETRY, "point"): (_HEXADECIMAL, "string"),
    (GEOMETRY, GEOMETRY): (_HEXADECIMAL, "string"),
}


class Declarations:
    """Applies the declarations of their databases to the drafts of one import."""

    def __init__(self, drafts: Sequence[MappingDraft], graph: GraphTypes | None) -> None:
        self._drafts = drafts
        self._graph = graph
        self._tables = {d: t for d in drafts if isinstance(t := d.profile.table, SqlTable)}
        catalogs = {id(table.catalog): table.catalog for table in self._tables.values()}
        self._relations = [one for catalog in catalogs.values() for one in catalog.values()]
        # Whether the databases declare foreign keys, so that a missing one is deliberate.
        self.have_foreign_keys = any(one.foreign_keys for one in self._relations) or any(
            draft.profile.table.foreign_keys for draft in drafts
        )

    def is_complete(self, draft: MappingDraft) -> bool:
        """Whether the catalog says what a table is, so that no question about it is needed."""
        table = self._tables.get(draft)
        return table is not None and table.relation.is_table and self.have_foreign_keys

    def set_names(self) -> None:
        """Give tables the names that they have in the graph, and no label of another table."""
        # The table of each label. Tables of the same name in several databases share one.
        owners = {one.label: "" for one in self._relations}
        precedent = next(filter(None, (one.precedent for one in self._relations)), None)
        owners |= dict.fromkeys(precedent.taken_labels if precedent else (), "")
        for draft in self._drafts:
            table = draft.profile.table
            relation = table.relation if isinstance(table, SqlTable) else None
            if relation:
                draft.label = relation.label
                draft.type = relation.relationship_type
                draft.precedent = relation.precedent
            if relation and relation.label:
                draft.subject = subject_of_label(relation)
            elif relation or table.foreign_keys is not None:  # each has its own keys
                for subject in self._subjects(draft, table.source_table):
                    if owners.setdefault(draft.label_for(subject), table.part) == table.part:
                        draft.subject = subject
                        break

    def _subjects(self, draft: MappingDraft, qualified_name: str) -> Iterator[names.Words]:
        """Yield ever longer subjects for a table, of which it takes the first that is free."""
        name = draft.profile.table.name
        yield from filter(None, (draft.subject, names.words(name)))
        others = [one.profile.table.name for one in self._drafts if one is not draft]
        others += [one.name for one in self._relations if one.name != name]
        if names.words(name) and names.words(name) in map(names.words, others):
            yield names.spelled(name)  # such as ``ports`` beside ``port``
        yield from filter(None, [names.words(qualified_name)])
        yield from ((*draft.subject, str(number)) for number in count(2))

    def key(self, draft: MappingDraft) -> tuple[str, ...]:
        """Choose a key for a table without a primary key: unique columns that cannot be null."""
        if (table := self._tables.get(draft)) is None:
            return ()
        relation = table.relation
        required = {*table.header} - table.nullable_columns
        keys = sorted(
            relation.unique_keys, key=lambda key: (len(key), not names.is_id_like(key[0]))
        )
        keys += [relation.parent.primary_key] if relation.parent else []
        return next((key for key in keys if key and required >= {*key}), ())

    def add_references(self, draft: MappingDraft, flagged: Container[str]) -> set[str]:
        """Turn a table's known foreign keys into references, and return their columns."""
        for reference in self.references(draft, flagged):
            first = reference.columns[0]
            places = (first, *reversed(reference.columns))  # foreign keys may share columns
            free = (one for one in places if one not in draft.references)
            draft.references[next(free, f"{first} {reference.label}")] = reference
        declared = (name for key in draft.profile.table.foreign_keys or () for name in key.columns)
        return {*declared, *(name for one in draft.references.values() for name in one.columns)}

    def references(self, draft: MappingDraft, flagged: Container[str] = ()) -> Iterator[Reference]:
        """Yield the foreign keys that a table declares, or that a subscriber has guessed before."""
        precedent = draft.precedent
        header = {*draft.profile.table.header}
        declared = draft.profile.table.foreign_keys or ()
        free = header.difference(*(key.columns for key in declared))
        guessed = [k for k in precedent.foreign_keys if free >= {*k.columns}] if precedent else []
        for foreign in (*declared, *guessed):
            first = foreign.columns[0]
            if first not in flagged and (target := self._target(draft, foreign)):
                label, subject, key = target
                kind = names.reference_type(first if len(key) == 1 else "", subject)
                yield Reference(foreign.columns, label, key, type=kind)
        if precedent:
            for one in precedent.references:
                if free >= {*one.columns} and one.columns[0] not in flagged:
                    yield one

    def _target(self, draft: MappingDraft, foreign: ForeignKey) -> _Target | None:
        """Find the nodes that a foreign key refers to, in this import or else in the graph."""
        table = draft.profile.table
        referred = table.catalog.get(foreign.table) if isinstance(table, SqlTable) else None
        for other in self._drafts:
            there = other.profile.table
            if isinstance(there, SqlTable):
                is_meant = referred in (there.relation, *there.relation.members)
            else:
                is_meant = there.name.lower() == foreign.table.lower()
            if is_meant and there.sources == table.sources:
                key = tuple(column_in(there, name) for name in foreign.key) or there.primary_key
                if not all(key) or len(key) != len(foreign.columns):
                    return None
                stored = tuple(other.profile.columns[name].name for name in key)
                return other.labels[0], other.subject, stored
        return self._target_in_graph(draft, foreign, referred) if referred else None

    def _target_in_graph(
        self, draft: MappingDraft, foreign: ForeignKey, referred: Relation
    ) -> _Target | None:
        """Find the nodes of a table that is not in this import, but may have been in another."""
        stored = self._graph.properties_of(referred.label) if self._graph else set()
        if referred.label and stored >= {*foreign.key}:
            return referred.label, subject_of_label(referred), foreign.key
        lacking = f"whose nodes lack {', '.join(foreign.key)}" if referred.label else ""
        draft.profile.notes.append(
            f"{', '.join(foreign.columns)} refers to {referred.name}, "
            f"{lacking or 'which is not imported'}, and stays a property"
            + hint(f"; {option('table')} adds that table")
        )
        return None

    def has_both_ends(self, draft: MappingDraft, ends: Sequence[str]) -> bool:
        """Whether each row of a table will have a value in all columns ``ends``."""
        table = draft.profile.table
        if draft.was_relationships:
            return True
        declared = {name for foreign in table.foreign_keys or () for name in foreign.columns}
        nullable = table.nullable_columns & declared & {*ends}
        if not nullable:
            return all(map(draft.profile.is_filled, ends))
        # Many mappers omit NOT NULL in a join table. Its row means nothing without both values.
        return not draft.key and {*table.header} == {*ends}

    def keep_columns(self, draft: MappingDraft) -> None:
        """Store the columns of foreign keys by which others find a node, or that its label has."""
        label = draft.first_label
        columns = draft.profile.columns
        used = [one for d in self._drafts for one in (*d.ends, *d.references.values())]
        wanted = {name for one in used if one.label == label for name in one.key}
        table = self._tables.get(draft)
        referred = table.relation.referred_columns if table else set()
        if draft.kind == NODES:
            for reference in draft.references.values():
                for name in reference.columns:
                    stored = columns[name].name
                    graph = self._graph if draft.label and not draft.precedent else None
                    if name in referred or stored in wanted:
                        draft.kept.add(name)
                    elif table and graph and graph.has_beside(label, stored, reference.type):
                        table.relation.kept_columns.add(name)
        draft.kept.update(table.relation.kept_columns if table else ())

    def set_types(self, draft: MappingDraft, flagged: Container[str]) -> None:
        """Give each column of numbers or geometries one type, unless the graph has another."""
        if (table := self._tables.get(draft)) is None:
            return
        columns = draft.profile.columns
        for name, _, source, _ in table.selected:
            if name in flagged or not (kind := _column_type(table, name, source)):
                continue
            former_types = table.relation.former_types
            if not draft.precedent:
                former_types[name] = self._former_type(draft, columns[name].name, source, kind)
            table.column_types[name] = kind = former_types.get(name) or kind
            columns[name] = _with_type(columns[name], kind)

    def find_rounded(self, draft: MappingDraft, flagged: Container[str]) -> None:
        """Find the decimals that a float would round, unless a flag has chosen the type."""
        table = draft.profile.table
        if not isinstance(table, SpooledTable) or draft.precedent:
            return
        for name, column in draft.profile.columns.items():
            if name not in flagged and column.type != "string" and table.rounded_decimal(name):
                draft.profile.rounded[name] = table.rounded_decimal(name)

    def _former_type(self, draft: MappingDraft, name: str, source: SourceType, kind: str) -> str:
        """The type that keeps a property as an earlier release has stored it; empty if none has."""
        table = self._tables[draft]
        of_nodes = draft.kind == NODES
        owner = draft.label if of_nodes else draft.type
        has_fraction = source.name == DECIMAL and not (source.is_whole or source.has_any_scale)
        if has_fraction or not (owner and self._graph and (source.name, kind) in _FORMER_TYPES):
            return ""
        condition, former = _FORMER_TYPES[source.name, kind]
        has_values = partial(self._graph.has_values, owner, name, of_nodes=of_nodes)
        ends = [table.catalog.get(key.table) for key in table.relation.foreign_keys]
        is_recent = any(one and one.is_recorded for one in ([table.relation] if of_nodes else ends))
        # If a recent import has stored 25 as 25.0, an integer among them comes from a user's write.
        if is_recent and kind == "double" and has_values(_WHOLE_FLOAT):
            return ""
        return former if has_values(condition) else ""


def declared_column(table: SqlTable, name: str, column: ImportColumn) -> ImportColumn:
    """Give a column the type that a proposal would."""
    kind = _column_type(table, name, table.selected[table.header.index(name)].type)
    return _with_type(column, kind or table.column_types.get(name, NATIVE))


def _with_type(column: ImportColumn, kind: str) -> ImportColumn:
    # An array that no list can hold stays JSON text.
    return replace(column, type=kind, keeps_misfits=kind.endswith("[]"))


def _column_type(table: SqlTable, name: str, source: SourceType) -> str:
    """The one type for all values of a column; empty if the column needs no choice."""
    if source.name == FLAG:
        return "long" if int in table.value_types(name) else "boolean"
    if source.name == GEOMETRY:
        return table.column_types[name]
    if source.name != DECIMAL or (source.is_array and source.is_whole):
        return ""
    if source.is_array:
        return "double[]"
    if not table.may_be_whole(name) or float in table.value_types(name):
        return "double"
    return "string" if str in table.value_types(name) else "long"
