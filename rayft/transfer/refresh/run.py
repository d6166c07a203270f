"""Runs a refresh, which makes the graph equal to some tables by adding, updating and deleting.

``rayft import --refresh`` and ``db.refresh_files`` call ``refresh_plan``. The refreshes of data
frames call ``refresh_tables``, which has the steps of all refreshes:

1. Compare the tables with the graph (``comparison.py``). The result is a ``Difference``, such as
   "add the airport BER, change JFK, remove TXL".
2. Look for reasons not to write it (``objections.py``). A dry run ends here, and reports them.
3. Record the tables, and give their keys constraints.
4. Write the additions and updates, and then the deletions (``writer.py``).

Nothing is written before step 3. Step 4 takes many transactions. If it is interrupted, the next
refresh finds the remaining difference, so no progress is stored.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.key_checks import OUTDATED
from rayft.transfer.checked_writes import ATTEMPTS_MAX
from rayft.transfer.declared_schema import fitted_to_graph_type
from rayft.transfer.entities import FileProblem
from rayft.transfer.importer import OF_ROWS
from rayft.transfer.loads import ImportStopped, begin_load, first_reason, name_source
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.plan import ImportPlan, goes_on
from rayft.transfer.questions import OpenQuestions
from rayft.transfer.refresh.changed_types import find_changed_types
from rayft.transfer.refresh.comparison import TableComparison
from rayft.transfer.refresh.difference import NOT_DONE, Difference, RefreshOptions
from rayft.transfer.refresh.guesses import guess_questions
from rayft.transfer.refresh.objections import next_questions, objection_lines
from rayft.transfer.refresh.removed_samples import add_removed_samples
from rayft.transfer.refresh.stored import ids_where
from rayft.transfer.refresh.summary import RefreshSummary
from rayft.transfer.refresh.writer import DifferenceWriter
from rayft.transfer.source_records import forget_emptied, remember
from rayft.transfer.table_import import constrain_keys, repeated_keys

# The codes of errors by which the database has rejected a write, so that its outcome is known.
_REJECTIONS: Final = (*OF_ROWS, "Neo.ClientError.Security.Forbidden")


def refresh_plan(
    database: JobHandle,
    plan: ImportPlan,
    options: RefreshOptions,
    progress: Callable[[int], None],
) -> RefreshSummary:
    """Refresh from the files of a plan, as ``refresh_tables`` does."""
    _refuse_unsuitable_files(plan)
    name_source(database, plan.options.part)
    goes_on(database, [])  # raises if any import is unfinished
    plan.use_zones_of(database)
    plan.refuse_renamed(database, plan.tables)
    return refresh_tables(database, plan.declared_part(database).tables, options, progress)


def _refuse_unsuitable_files(plan: ImportPlan) -> None:
    if plan.files.scripts or plan.files.graphs or any(table.is_export for table in plan.tables):
        raise FileProblem(
            "a refresh needs tables with keys that are stored in the graph. Scripts, files of a "
            f"whole graph, and :ID columns without a name have no stored keys. {NOT_DONE}"
        )
    for mapped in plan.tables:
        if mapped.table.truncated and not mapped.mapping.skip_footer:
            raise FileProblem(
                f"{mapped.table.truncated[0]} seems to be cut off: its last row lacks cells and a "
                f"line break. If the file is complete, end it with a line break. {NOT_DONE}"
            )


def refresh_tables(
    database: JobHandle,
    tables: Sequence[MappedTable],
    options: RefreshOptions,
    progress: Callable[[int], None],
    *,
    tracks_ids: bool = True,
) -> RefreshSummary:
    """Synchronize the graph with the tables.

    ``progress`` is called with the row count of each batch that is compared. ``tracks_ids`` may be
    False if no relationship of the input refers to its nodes (see ``KeyedRows``).

    Raises:
        FileProblem: a row is bad or breaks a constraint, or the user must answer a question.
            Nothing was written.
        ImportStopped, QueryError: a write has failed, and those before it stay.
    """
    options.validate()
    tables = fitted_to_graph_type(database, tables)

    def compare() -> Difference:
        return TableComparison(database, tables, progress, options).run(tracks_ids=tracks_ids)

    with before_writing():
        difference = compare()
        find_changed_types(database, difference)
        about_guesses = guess_questions(database, tables, difference)

    objections = [*objection_lines(difference, options, about_guesses)]
    if options.dry_run:
        add_removed_samples(database, difference, tables)
        objections += repeated_keys(database, tables)
        return replace(difference.summary(), problems=tuple(objections), dry_run=True)
    if questions := next_questions(difference, options, about_guesses):
        raise OpenQuestions(questions, outcome=NOT_DONE.rstrip("."))
    if objections:
        raise FileProblem("\n".join([*objections, NOT_DONE]))

    _record_and_constrain(database, tables, options)
    with _while_writing(_deletions_before_updates(difference)):
        writer = _write_additions_and_updates(database, difference, compare, options)
    with _while_writing("only deletions are left"):
        writer.remove()
    return _final_summary(database, difference)


def _record_and_constrain(
    database: JobHandle, tables: Sequence[MappedTable], options: RefreshOptions
) -> None:
    """Name the load for the graph's past, record its tables, and make their keys unique."""
    files = ", ".join(dict.fromkeys(mapped.table.origin for mapped in tables))
    begin_load(database, files, [mapped.mapping for mapped in tables])
    forget_emptied(database, tables)
    remember(database, tables, takes=options.unclaimed == "take")
    constrain_keys(database, tables)


def _write_additions_and_updates(
    database: JobHandle,
    difference: Difference,
    compare: Callable[[], Difference],
    options: RefreshOptions,
) -> DifferenceWriter:
    """Write all but the deletions, and return the writer that is to make those.

    If the difference turns out to be outdated, the tables are compared again.
    """
    for _ in range(ATTEMPTS_MAX):
        writer = DifferenceWriter(database, difference)
        if _try_additions_and_updates(writer, difference):
            return writer
        difference = compare()
        if any(objection_lines(difference, options)):
            break
    raise ImportStopped("the graph or the input has changed during the refresh")


def _try_additions_and_updates(writer: DifferenceWriter, difference: Difference) -> bool:
    """Write nodes and then relationships. Returns False if the difference is outdated."""
    try:
        writer.confirm()
        knows_new_node_ids = writer.write_nodes()  # False if the answer to a write was lost
        if difference.types and not knows_new_node_ids:
            return False
        writer.write_relationships()
    except QueryError as error:
        if error.code != OUTDATED:  # that code means that another client has added the same rows
            raise
        return False
    return True


def _final_summary(database: JobHandle, difference: Difference) -> RefreshSummary:
    """Count the changes. A node that another client has merged or shared meanwhile was kept."""
    still_existing = ids_where(database, difference.deleted(of_nodes=True), "true")
    for changes in difference.labels.values():
        changes.spare(still_existing)
    return replace(difference.summary(), before=database.before, after=database.after)


def _deletions_before_updates(difference: Difference) -> str:
    """Say, for an error message, what may have been deleted before the last update is written."""
    text = "no node or relationship was deleted"
    if difference.node_handovers.deleted or difference.relationship_handovers.deleted:
        text += ", except for removed ones whose unique values other rows take over"
    return text


@contextmanager
def before_writing() -> Iterator[None]:
    """Add to an error of the block that nothing was written."""
    try:
        yield
    except OpenQuestions:
        raise
    except (FileProblem, ImportStopped) as error:
        raise FileProblem(f"{str(error).rstrip('.')}. {NOT_DONE}") from None


@contextmanager
def _while_writing(state_of_deletions: str) -> Iterator[None]:
    """Turn a rejected write of the block into ``ImportStopped``, which says what stays."""
    try:
        yield
    except (FileProblem, GraphError, ImportStopped, QueryError) as error:
        if isinstance(error, QueryError) and not error.code.startswith(_REJECTIONS):
            raise
        reason = first_reason(error)  # without its outcome, which holds for only one batch
        raise ImportStopped(
            f"{reason}. The refresh stopped: its earlier writes stay, and {state_of_deletions}. "
            "Remove the cause and refresh again."
        ) from None
