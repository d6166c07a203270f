"""Finds the labels and types under which earlier imports have stored the tables of a catalog.

The name that a table gets depends on the other tables of its import: three tables ``shop_*`` lose
their prefix, and ``auth.users`` keeps its schema only beside another ``users``. So a later import
of other tables must take the names from the graph.

The record of a table (``source_records.py``) has the label of its key. For all else, namely tables
without a key, relationships, and graphs of releases up to 0.7.0, the graph is searched for each
name that an import could have given the table.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from rayft.client.job_handle import JobHandle
from rayft.transfer.mapping import names
from rayft.transfer.mapping.graph_types import GraphTypes
from rayft.transfer.source_records import recorded_tables
from rayft.transfer.sources.catalog import Relation

# An import drops only a prefix or suffix that at least this many of its tables share.
_SHARING_TABLES_MIN: Final = 3
# A shortened name counts only if this fraction of the label's properties are columns of the table.
_FIT_MIN: Final = 0.5


class _Spelling(NamedTuple):
    """A name that an import could have given a table."""

    subject: names.Words
    affixes: tuple[tuple[str, names.Words], ...] = ()  # the dropped prefix and suffix
    is_full: bool = False  # whether it has the schema or number that tells two tables apart


class _Match(NamedTuple):
    """A label or type of the graph that may hold a table's rows."""

    relation: Relation
    spelling: _Spelling
    name: str
    of_nodes: bool
    fit: float


def recognize_tables(
    database: JobHandle | None, catalog: Sequence[Relation], chosen: Sequence[Relation]
) -> None:
    """Set ``label`` and ``relationship_type`` of the relations that the graph has."""
    if database is None or not (graph := GraphTypes(database)).labels:
        return
    in_empty_graph = names.distinct_subjects([one.name for one in chosen], chosen)
    usual = dict(zip(chosen, in_empty_graph, strict=True))
    relations = [one for one in catalog if one in usual or not one.is_partition]
    recorded = _recorded_labels(database, graph, relations)
    for relation, labels in recorded.items():
        wanted = names.label_for(_full_name(relation), usual.get(relation, ()), labels)
        relation.label = wanted if wanted in labels else labels[0]
        relation.is_recorded = True
    matches = [match for one in relations for match in _matches(graph, one, usual.get(one))]
    # Count the matches that have dropped each prefix or suffix. A recorded label suffices alone.
    support: Counter[tuple[str, names.Words]] = Counter()
    for match in matches:
        is_certain = match.of_nodes and match.name == match.relation.label
        for affix in match.spelling.affixes:
            support[affix] += _SHARING_TABLES_MIN if is_certain else 1

    def rank(match: _Match) -> tuple[float, ...]:
        relation = match.relation
        (subject, _, is_full) = match.spelling
        is_whole_name = subject == names.words(relation.name)
        return match.fit, is_full, subject == usual.get(relation), len(subject), is_whole_name

    taken = {label for labels in recorded.values() for label in labels}
    for match in sorted(matches, key=rank, reverse=True):
        relation = match.relation
        spelling = match.spelling
        is_shared = all(support[affix] >= _SHARING_TABLES_MIN for affix in spelling.affixes)
        if not (is_shared or spelling.subject == usual.get(relation)):
            continue
        if not match.of_nodes:
            relation.relationship_type = relation.relationship_type or match.name
        elif not relation.label and match.name not in taken:
            relation.label = match.name
            taken.add(match.name)


def subject_of_label(relation: Relation) -> names.Words:
    """The subject from which a relation's label was made, and so the types of its references."""
    subjects = (spelling.subject for spelling in _spellings(relation))
    own = (one for one in subjects if relation.label in names.labels_for(_full_name(relation), one))
    return next(own, names.subjects([relation.label])[0])


def _full_name(relation: Relation) -> str:
    return f"{relation.qualified_name} {relation.name}"


def _recorded_labels(
    database: JobHandle, graph: GraphTypes, relations: Sequence[Relation]
) -> dict[Relation, list[str]]:
    tables = {one.qualified_name: one for one in relations}
    keys = {(one.owner, one.properties) for one in graph.constraints}
    found: dict[Relation, list[str]] = {}
    for record in recorded_tables(database):
        if record.sql_table in tables and record.node_key in keys:
            found.setdefault(tables[record.sql_table], []).append(record.labels[0])
    return found


def _spellings(relation: Relation) -> Iterator[_Spelling]:
    """Yield a table's full names, and then each run of consecutive words in its subject."""
    (plain,) = names.subjects([relation.name])
    for name in dict.fromkeys([relation.name, relation.qualified_name]):
        if names.words(name) not in (plain, ()):
            yield _Spelling(names.words(name), is_full=True)
    if names.spelled(relation.name) not in (names.words(relation.name), ()):
        yield _Spelling(names.spelled(relation.name), is_full=True)
    for start in range(len(plain)):
        for stop in range(len(plain), start, -1):
            affixes = ("prefix", plain[:start]), ("suffix", plain[stop:])
            yield _Spelling(plain[start:stop], tuple(affix for affix in affixes if affix[1]))


def _matches(graph: GraphTypes, relation: Relation, usual: names.Words | None) -> Iterator[_Match]:
    """Yield the graph's labels and types that one of a table's possible names would give."""
    for spelling in _spellings(relation):
        label = names.label_for(_full_name(relation), spelling.subject, graph.labels)
        if label in graph.labels:
            properties = graph.properties_of(label)
            fit = len(properties.intersection(relation.column_names)) / max(len(properties), 1)
            if fit >= _FIT_MIN or not spelling.affixes or spelling.subject == usual:
                yield _Match(relation, spelling, label, of_nodes=True, fit=fit)
        kind = names.type_of_table(relation.name, spelling.subject)
        if kind in graph.relationship_types:
            yield _Match(relation, spelling, kind, of_nodes=False, fit=0)
