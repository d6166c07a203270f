"""Imports mapped tables into a database: first constraints for their keys, then rows."""

from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from typing import Final
from uuid import uuid4

from rayft.client.errors import QueryError
from rayft.graph.cypher.syntax.literals import quoted_name, shown
from rayft.transfer.constraints import key_constraint_name, read_constraints
from rayft.transfer.declared_schema import fitted_to_graph_type
from rayft.transfer.entities import FileProblem, Skipped
from rayft.transfer.entity_batches import Batch, ImportInput
from rayft.transfer.import_target import ImportStopped, ImportTarget, has_any, rows_if_allowed
from rayft.transfer.importer import Importer, ImportReport, check, unwritable
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.tables.table import Table

_INDEXES: Final = "SHOW RANGE INDEXES YIELD labelsOrTypes, properties"
_ARGUMENTS: Final = ("append=True", "skip_existing=True", "key=")

Key = tuple[str, tuple[str, ...]]  # a label and properties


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
    database: ImportTarget,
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
    may_overlap = not (append or skip_existing) and any(_may_overlap(database, t) for t in mapped)
    report = _rehearsed(database, mapped, asks_graph=may_overlap)
    if report.skipped:
        raise FileProblem(_stopped(ImportReport(), _reason(report.skipped[0])))
    if may_overlap:
        report.overlaps.refuse_partial(database, _ARGUMENTS)
        if not report.overlaps:  # a second lookup would find nothing either
            mapped = [MappedTable(table, mapping, append=True) for table, mapping in tables]
            mapped = fitted_to_graph_type(database, mapped)
    names = ", ".join(table.origin for table, _ in tables)[:200]
    database.begin_load(names, [one.mapping for one in mapped])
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


def _may_overlap(database: ImportTarget, table: MappedTable) -> bool:
    """Whether a table has no key, and the graph has entities of its label or type."""
    mapping = table.mapping
    ends = [end.label for end in mapping.ends]
    return not mapping.key and has_any(database, mapping.type or mapping.labels[0], ends)


def _rehearsed(
    database: ImportTarget, tables: Sequence[MappedTable], *, asks_graph: bool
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


def _has_other_constraints(database: ImportTarget, tables: Sequence[MappedTable]) -> bool:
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


def unique_keys(database: ImportTarget) -> list[Key]:
    """Return the (label, properties) of each uniqueness constraint on nodes."""
    constraints = read_constraints(database)
    return [(one.owner, one.properties) for one in constraints if one.of_nodes and one.is_unique]


def has_range_index(database: ImportTarget, label: str, key: Sequence[str]) -> bool:
    return [[label], list(key)] in rows_if_allowed(database, _INDEXES)


def _unconstrained_keys(database: ImportTarget, tables: Sequence[MappedTable]) -> list[Key]:
    keys: dict[Key, None] = {}
    for mapping in (table.mapping for table in tables):
        if mapping.unique and mapping.labels and mapping.key_properties:
            keys[mapping.labels[0], mapping.key_properties] = None
        references = (*mapping.ends, *mapping.references)
        keys.update({(one.label, one.key): None for one in references if one.create})
    known = unique_keys(database) if keys else []
    return [key for key in keys if key not in known]


def repeated_keys(database: ImportTarget, tables: Sequence[MappedTable]) -> Iterator[str]:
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


def constrain_keys(database: ImportTarget, tables: Sequence[MappedTable]) -> None:
    """Give each key a uniqueness constraint. Raises ``FileProblem`` if the graph breaks one."""
    sources = {
        (t.mapping.labels[:1], t.mapping.key_properties): t.table.source_table for t in tables
    }
    # A name is taken if its table had another key before.
    taken = {one.name for one in read_constraints(database)} if any(sources.values()) else set()
    for label, key in _unconstrained_keys(database, tables):
        source = sources.get(((label,), key), "")
        name = key_constraint_name(label, source)
        name = f"{quoted_name(name)} " if source and name not in taken else ""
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
                    "another key (--id, or key= in Python). No rows were imported"
                ) from None
