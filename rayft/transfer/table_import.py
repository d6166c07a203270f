"""Imports mapped tables into a database: first constraints for their keys, then rows."""

from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial
from itertools import chain
from typing import Final
from uuid import uuid4

import numpy as np
from msgspec import json

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import literal, quoted_name, shown
from rayft.graph.storage.base.names import MERGED, ROWS
from rayft.transfer.checked_writes import confirm_keys
from rayft.transfer.constraints import key_constraint_name, read_constraints
from rayft.transfer.declared_schema import fitted_to_graph_type
from rayft.transfer.entities import FileProblem, Skipped
from rayft.transfer.entity_batches import Batch, ImportInput
from rayft.transfer.importer import Importer, ImportReport, check, unwritable
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.loads import ImportStopped, begin_load
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.mapping.recorded_table import Key, RecordedTable
from rayft.transfer.questions import OpenQuestions
from rayft.transfer.refresh.shared_entities import SharedEntities
from rayft.transfer.source_records import (
    FILE_TABLE,
    can_remember,
    forgotten_source_questions,
    recorded_tables,
    remember,
)
from rayft.transfer.tables.table import Table
from rayft.transfer.target_graph import has_any, keeps_past, rows_if_allowed

_INDEXES: Final = "SHOW RANGE INDEXES YIELD labelsOrTypes, properties"


class ImpliedNodes:
    """The source of the nodes that tables' references create if they are missing."""

    def __init__(self, tables: Sequence[MappedTable]) -> None:
        self._tables = tables

    def nodes(self) -> Iterator[Batch]:
        seen: dict[tuple[str, str], int] = {}
        # The first row with an id creates the node, so references with properties go first.
        for with_properties in (True, False):
            for table in self._tables:
                yield from table.implied_nodes(seen, with_properties)

    def relationships(self) -> Iterator[Batch]:
        return iter(())


def import_tables(
    database: JobHandle,
    tables: Sequence[tuple[Table, TableMapping]],
    *,
    append: bool = False,
    skip_existing: bool = False,
    tracks_ids: bool = True,
    progress: Callable[[int], None] = lambda rows: None,
) -> ImportReport:
    """Import tables in one run, which cannot be resumed. If it stops, its rows so far stay.

    Args:
        append: rows without a key are new, even if the graph has equal entities.
        skip_existing: such rows were imported before, even if others were not.
        tracks_ids: see ``KeyedRows``.
        progress: called with the row count of each batch.

    Raises:
        FileProblem: a mapping or a row does not fit the table or the graph; no row was written.
        ImportStopped: a row cannot be imported, or the cluster does not answer.
    """
    if append and skip_existing:
        raise FileProblem("choose either append or skip_existing. No rows were written.")
    mapped = [MappedTable(table, mapping, append=append) for table, mapping in tables]
    mapped = fitted_to_graph_type(database, mapped)
    check_kept_keys(database, mapped)
    may_overlap = not (append or skip_existing) and any(_may_overlap(database, t) for t in mapped)
    source_questions = forgotten_source_questions(database, mapped)
    report = _rehearsed(database, mapped, asks_graph=may_overlap or bool(source_questions))
    if source_questions and report.existing:
        raise OpenQuestions(source_questions)
    if report.skipped:
        raise FileProblem(_stopped(ImportReport(), _reason(report.skipped[0])))
    if may_overlap:
        if questions := report.overlaps.questions(database):
            raise OpenQuestions(questions)
        if not report.overlaps:  # a second lookup would find nothing either
            mapped = [MappedTable(table, mapping, append=True) for table, mapping in tables]
            mapped = fitted_to_graph_type(database, mapped)
    names = ", ".join(table.origin for table, _ in tables)[:200]
    begin_load(database, names, [one.mapping for one in mapped])
    remember(database, mapped)
    constrain_keys(database, mapped)
    importer = Importer(database, uuid4().hex, names, skipped_max=0, progress=progress)
    try:
        return importer.run(KeyedRows(sources_of(mapped), tracks_ids=tracks_ids))
    except (ImportStopped, FileProblem) as error:
        skipped = importer.report.skipped
        reason = _reason(skipped[-1]) if skipped else str(error)
        raise ImportStopped(_stopped(importer.report, reason)) from None
    finally:
        importer.forget()


def _may_overlap(database: JobHandle, table: MappedTable) -> bool:
    """Whether a table has no key, and the graph has entities of its label or type."""
    mapping = table.mapping
    ends = [end.label for end in mapping.ends]
    return not mapping.key and has_any(database, mapping.type or mapping.labels[0], ends)


def _rehearsed(
    database: JobHandle, tables: Sequence[MappedTable], *, asks_graph: bool
) -> ImportReport:
    """Find the bad rows without writing. The graph is only asked if it can add to the answer."""
    sources = sources_of(tables)
    if asks_graph or _has_other_constraints(database, tables):
        return check(KeyedRows(sources), database)
    report = ImportReport()
    for source in sources:
        for batch in chain(source.nodes(), source.relationships()):
            large = (Skipped(batch.origin(row), reason) for row, reason in unwritable(batch))
            for row in chain(batch.skipped, large):
                report.skip(row)
    return report


def _has_other_constraints(database: JobHandle, tables: Sequence[MappedTable]) -> bool:
    """Whether a constraint applies to the rows, other than the uniqueness of their key."""
    for one in read_constraints(database):
        for mapping in (table.mapping for table in tables):
            owners = mapping.labels if one.of_nodes else (mapping.type,)
            is_key = owners[:1] == (one.owner,) and one.properties == mapping.key_properties
            if one.owner in owners and (one.types or not (is_key and one.of_nodes)):
                return True
    return False


def _reason(row: Skipped) -> str:
    return f"row {row.origin.line} of {row.origin.file}: {row.reason}"


def _stopped(report: ImportReport, reason: str) -> str:
    written = report.nodes + report.relationships + report.existing
    outcome = f"{written:,} nodes and relationships were written before that, and stay"
    return f"{reason.rstrip('.')}. {outcome if written else 'No rows were written'}."


def sources_of(
    tables: Sequence[MappedTable], others: Sequence[ImportInput] = ()
) -> list[ImportInput]:
    """List an import's inputs, with the nodes that references create placed last.

    That way, a reference creates a node only if no table contains it.
    """
    return [*tables, *others, ImpliedNodes(tables)] if tables else [*others]


def unique_keys(database: JobHandle) -> set[Key]:
    """The keys of nodes that have a uniqueness constraint."""
    rules = (one for one in read_constraints(database) if one.of_nodes and one.is_unique)
    return {(rule.owner, rule.properties) for rule in rules}


def has_range_index(database: JobHandle, label: str, key: Sequence[str]) -> bool:
    return [[label], list(key)] in rows_if_allowed(database, _INDEXES)


def _keys_of(tables: Sequence[MappedTable]) -> dict[Key, MappedTable | None]:
    """The keys by which rows find or create nodes, each with its table of nodes, if it has one."""
    own = {(t.mapping.labels[0], t.mapping.key_properties): t for t in tables if t.mapping.labels}
    references = (one for t in tables for one in (*t.mapping.ends, *t.mapping.references))
    keys = [*own, *((one.label, one.key) for one in references if one.create)]
    return {key: own.get(key) for key in keys if key[1]}


def check_kept_keys(
    database: JobHandle, tables: Sequence[MappedTable], *, is_whole: bool = False
) -> None:
    """Raise ``FileProblem`` if the tables' keys cannot find a merged node's rows of this source.

    Unless the tables are the whole of the source, only a node that has one of these keys counts.
    """
    keys = _keys_of(tables)
    for label in {label for label, _ in keys}:
        own = [key for name, key in keys if name == label]
        has = " OR ".join(f"x.{quoted_name(key[0])} IS NOT NULL" for key in own)
        fields = ([literal(f"{json.encode(name).decode()}:") for name in key] for key in own)
        kept = " OR ".join(" AND ".join(f"x.{ROWS} CONTAINS {n}" for n in key) for key in fields)
        match = f"MATCH (x:{MERGED}:{quoted_name(label)}) WHERE NOT ({kept}) AND ($all OR {has})"
        found = database.run(f"{match} RETURN collect(id(x))", {"all": is_whole})
        merged = SharedEntities(database, of_nodes=True)
        merged.read(np.array(found[0][0], np.int64))
        # Those rows are not the input's if another table has their key.
        records = recorded_tables(database) if merged.provenance else []
        rows = [one for one in chain(*merged.provenance.values()) if label in one.labels]
        other_keys = _keys_in_use(database, label, records)
        for one in rows:
            is_of_other = any(one.keys.keys() >= {*key} for key in other_keys)
            if one.source == database.source and not is_of_other:
                raise FileProblem(
                    f"a merged node has kept the key {', '.join(one.keys)}, which the input lacks. "
                    f"If that property was renamed, replace its name in {ROWS}, too. If the input "
                    "is another source, name that source"
                )


def _keys_in_use(
    database: JobHandle, label: str, records: Sequence[RecordedTable]
) -> list[tuple[str, ...]]:
    """The recorded keys of a label that some node still has. A renamed one is not among them."""
    keys = {table.key_properties for table in records if label in table.labels} - {()}
    return [key for key in keys if has_any(database, label, key=key[0])]


def _keys_to_constrain(tables: Sequence[MappedTable]) -> list[Key]:
    """The keys that are to be unique. A guessed key is not, since tomorrow's rows may repeat it."""
    return [
        key
        for key, table in _keys_of(tables).items()
        if not table or (table.mapping.unique and not table.table.has_guessed_key)
    ]


def _unconstrained_keys(database: JobHandle, tables: Sequence[MappedTable]) -> list[Key]:
    keys = _keys_to_constrain(tables)
    known = unique_keys(database) if keys else set()
    return [key for key in keys if key not in known]


def repeated_keys(database: JobHandle, tables: Sequence[MappedTable]) -> Iterator[str]:
    """For a dry run, yield a line for each key that ``constrain_keys`` would fail on."""
    for label, key in _unconstrained_keys(database, tables):
        if has_range_index(database, label, key):
            continue
        values = [f"n.{quoted_name(name)}" for name in key]
        query = (
            f"MATCH (n:{quoted_name(label)}) WHERE {' IS NOT NULL AND '.join(values)} IS NOT NULL "
            f"WITH [{', '.join(values)}] AS key, count(*) AS uses WHERE uses > 1 RETURN key LIMIT 1"
        )
        for (found,) in database.run(query, {}):
            repeated = ", ".join(map(shown, found))
            yield f"{', '.join(key)} cannot be the key of :{label}: several nodes have {repeated}"


def constrain_keys(database: JobHandle, tables: Sequence[MappedTable]) -> None:
    """Give each key a uniqueness constraint, or only an index if the key is a guess.

    Raises ``FileProblem`` if the graph breaks such a constraint.
    """
    _index_guessed_keys(database, tables)
    keys = _unconstrained_keys(database, tables)
    rules = read_constraints(database) if keys else []
    has_records = cache(partial(can_remember, database))
    existing = [key for key in _keys_to_constrain(tables) if key not in keys]
    for label, key in keys:
        table = _keys_of(tables)[label, key]
        source = table.table.source_table if table else ""
        if not (source or has_records()):  # a later load adopts a constraint with this name
            source = f"{FILE_TABLE}{', '.join(key)}"
        # A subscriber drops the constraint by this name when its SQL table gets another key. The
        # name is taken if the table had another key before.
        name = key_constraint_name(label, source)
        name = f"{quoted_name(name)} " if source and all(one.name != name for one in rules) else ""
        properties = ", ".join(f"n.{quoted_name(name)}" for name in key)
        pattern = f"(n:{quoted_name(label)})"
        rule = f"FOR {pattern} REQUIRE ({properties}) IS UNIQUE"
        try:
            database.run(f"CREATE CONSTRAINT {name}IF NOT EXISTS {rule}", {})
        except QueryError as error:
            # Two errors are tolerated. An existing index on the key finds nodes just as well, and
            # an import must not drop it. And a user who may write rows may lack the privilege to
            # change the schema.
            if not error.code.endswith(("IndexAlreadyExists", "Forbidden")):
                raise FileProblem(
                    f"{', '.join(key)} cannot be the key of :{label}: {error.message} Choose "
                    "another key. No rows were imported"
                ) from None
            existing.append((label, key))
    if existing and keeps_past(database, with_parent=True):
        confirm_keys(database, existing)


def _index_guessed_keys(database: JobHandle, tables: Sequence[MappedTable]) -> None:
    for (label, key), table in _keys_of(tables).items():
        if table and table.table.has_guessed_key and not has_range_index(database, label, key):
            properties = ", ".join(f"n.{quoted_name(name)}" for name in key)
            target = f"FOR (n:{quoted_name(label)}) ON ({properties})"
            rows_if_allowed(database, f"CREATE INDEX IF NOT EXISTS {target}")
