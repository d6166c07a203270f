"""Runs a refresh: compares tables with the graph, applies the safety checks, and writes."""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import islice
from typing import Final

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.key_checks import OUTDATED
from rayft.graph.values.vector import Kind
from rayft.option_spelling import option
from rayft.transfer.checked_writes import ATTEMPTS_MAX
from rayft.transfer.declared_schema import fitted_to_graph_type
from rayft.transfer.entities import FileProblem
from rayft.transfer.importer import OF_ROWS, SHOWN_MAX
from rayft.transfer.loads import ImportStopped, begin_load, first_reason, name_source
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.plan import ImportPlan, goes_on
from rayft.transfer.questions import Choice, OpenQuestions, Question
from rayft.transfer.refresh.comparison import TableComparison
from rayft.transfer.refresh.difference import NOT_DONE, Difference, RefreshOptions
from rayft.transfer.refresh.removed_samples import add_removed_samples
from rayft.transfer.refresh.stored import ids_where, read_pages
from rayft.transfer.refresh.summary import RefreshSummary
from rayft.transfer.refresh.writer import DifferenceWriter
from rayft.transfer.source_records import remember
from rayft.transfer.table_import import constrain_keys, repeated_keys
from rayft.transfer.typed_text import type_of

_REFUSALS: Final = (*OF_ROWS, "Neo.ClientError.Security.Forbidden")


def refresh_plan(
    database: JobHandle,
    plan: ImportPlan,
    options: RefreshOptions,
    progress: Callable[[int], None],
) -> RefreshSummary:
    """Refresh from the files of a plan, as ``refresh_tables`` does."""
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
    name_source(database, plan.options.part)
    goes_on(database, [])
    plan.use_zones_of(database)
    plan.refuse_renamed(database, plan.tables)
    return refresh_tables(database, plan.declared_part(database).tables, options, progress)


def refresh_tables(
    database: JobHandle,
    tables: Sequence[MappedTable],
    options: RefreshOptions,
    progress: Callable[[int], None],
    *,
    tracks_ids: bool = True,
) -> RefreshSummary:
    """Synchronize the graph with the tables. ``KeyedRows`` explains ``tracks_ids``.

    Raises:
        FileProblem: a row is bad or breaks a constraint, or too much would be removed. Nothing was
            written.
        ImportStopped, QueryError: a write has failed, and those before it stay.
    """

    def compare() -> Difference:
        return TableComparison(database, tables, progress, options).run(tracks_ids=tracks_ids)

    options.validate()
    tables = fitted_to_graph_type(database, tables)
    with before_writing():
        difference = compare()
        _note_retyped(database, difference)
    problems = tuple(_problems(difference, options))
    if options.dry_run:
        add_removed_samples(database, difference, tables)
        problems += tuple(repeated_keys(database, tables))
        return replace(difference.summary(), problems=problems, dry_run=True)
    if questions := _questions(difference, options):
        raise OpenQuestions(questions, outcome=NOT_DONE.rstrip("."))
    if problems:
        raise FileProblem("\n".join([*problems, NOT_DONE]))
    files = ", ".join(dict.fromkeys(one.table.origin for one in tables))
    begin_load(database, files, [one.mapping for one in tables])
    remember(database, tables, takes=options.unclaimed == "take")
    constrain_keys(database, tables)
    state = "no node or relationship was deleted"
    if difference.node_handovers.deleted or difference.relationship_handovers.deleted:
        state += ", except for removed ones whose unique values other rows take over"
    with _writing(state):
        attempts = 1
        latest = difference
        while (writer := _add_and_update(database, latest)) is None:
            latest = compare()
            attempts += 1
            if any(_problems(latest, options)) or attempts > ATTEMPTS_MAX:
                raise ImportStopped("the graph or the input has changed during the refresh")
    with _writing("only deletions are left"):
        writer.remove()
    left = ids_where(database, difference.deleted(of_nodes=True), "true")
    for changes in difference.labels.values():
        changes.spare(left)  # another client has merged or shared them meanwhile
    return replace(difference.summary(), before=database.before, after=database.after)


def _note_retyped(database: JobHandle, difference: Difference) -> None:
    """Fill in ``retyped`` of each label and type, by reading the values that change."""
    for changes in (*difference.labels.values(), *difference.types.values()):
        for rows, name in ((one, name) for one in changes.rows for name in one.differs):
            ids = rows.ids[rows.differs[name]]
            values = rows.properties[name].take(rows.differs[name])
            for some, (old,) in read_pages(database, ids, [name], of_nodes=not rows.ends):
                if old.kind is values.kind is not Kind.OBJECT or name in changes.retyped:
                    continue
                new = values.slice(some.start, some.stop).to_list()
                for pair in zip(old.to_list(), new, strict=True):
                    if len({type_of(value) for value in pair if value is not None} - {"[]"}) > 1:
                        changes.retyped[name] = type_of(pair[0]), type_of(pair[1])


def _add_and_update(database: JobHandle, difference: Difference) -> DifferenceWriter | None:
    """Write all but the deletions. Returns None if the tables must be compared again.

    That is so if the ids of new nodes were lost, or another client has created the same entities.
    """
    writer = DifferenceWriter(database, difference)
    try:
        writer.confirm()
        if not writer.write_nodes() and difference.types:
            return None
        writer.write_relationships()
    except QueryError as error:
        if error.code != OUTDATED:
            raise
        return None
    return writer


def _problems(difference: Difference, options: RefreshOptions) -> Iterator[str]:
    """Yield the lines that say why a difference must not be written."""
    if count := difference.bad_rows.skipped_count:
        yield f"The input has {count:,} bad row{'s' * (count > 1)}:"
        yield from (f"  {row}" for row in difference.bad_rows.skipped[:SHOWN_MAX])
        yield from ["  ..."] * (count > SHOWN_MAX)
        if difference.lacks_nodes:
            flag = option("skip-missing-nodes", True)
            yield f"{flag} leaves out the relationships that lack a node."
        return
    if violations := Counter(map(str, difference.violations)):
        yield "The input breaks constraints:"
        for text, count in islice(violations.items(), SHOWN_MAX):
            yield f"  {text}" + (f", in {count:,} rows" if count > 1 else "")
        yield from ["  ..."] * (len(violations) > SHOWN_MAX)
    if difference.doubts:
        yield from _ownership_question(difference).lines()
    yield from too_many_removed(difference, options)


def too_many_removed(difference: Difference, options: RefreshOptions) -> Iterator[str]:
    """Yield the lines of the question about too many removals, if there is one."""
    for question in _removal_questions(difference, options):
        yield from question.lines()


def _questions(difference: Difference, options: RefreshOptions) -> list[Question]:
    """Return the questions whose answers would let a refresh go on."""
    bad_rows = difference.bad_rows
    if bad_rows.skipped_count:
        if not difference.lacks_nodes:
            return []
        text = (
            f"The input has {bad_rows.skipped_count:,} bad row{'s' * (bad_rows.skipped_count > 1)}:"
        )
        choice = Choice(
            "leave out the relationships that lack a node", (("skip-missing-nodes", True),)
        )
        rows = tuple(f"  {row}" for row in bad_rows.skipped[:SHOWN_MAX])
        return [Question(text, (choice,), rows)]
    if difference.violations:
        return []
    if difference.doubts:  # the answer decides how much is removed
        return [_ownership_question(difference)]
    return _removal_questions(difference, options)


def _ownership_question(difference: Difference) -> Question:
    """Ask whose facts those are that the input or another table may have given."""
    take = Choice("this input's own, so replace or delete them", (("unclaimed", "take"),))
    leave = Choice("another table's or source's, so leave them", (("unclaimed", "leave"),))
    choices: tuple[Choice, ...] = (take, leave)
    if difference.finds_named_sources:
        choices = (*difference.source_choices, leave)
    details = tuple(f"  {text}" for text in sorted(difference.doubts)[:SHOWN_MAX])
    return Question(
        "The graph does not say whose these facts are. Whose are they?", choices, details
    )


def _removal_questions(difference: Difference, options: RefreshOptions) -> list[Question]:
    """Return one question about all labels and types that would lose too many entities."""
    lines = []
    needed = 0.0
    for what, named in (("nodes", difference.labels), ("relationships", difference.types)):
        for name, changes in named.items():
            removed = len(changes.removed) + changes.released_count
            stored = changes.stored_count
            if removed and removed / stored > options.max_removed:
                lines.append(f"  {removed:,} of the {stored:,} {what} :{name} would be removed")
                needed = max(needed, math.ceil(10 * removed / stored) / 10)
    if not lines:
        return []
    text = "The refresh would remove a large share of the data. Is the input complete?"
    return [Question(text, (Choice("yes, remove them", (("max-removed", needed),)),), tuple(lines))]


@contextmanager
def before_writing() -> Iterator[None]:
    try:
        yield
    except OpenQuestions:
        raise
    except (FileProblem, ImportStopped) as error:
        raise FileProblem(f"{str(error).rstrip('.')}. {NOT_DONE}") from None


@contextmanager
def _writing(state: str) -> Iterator[None]:
    try:
        yield
    except (FileProblem, GraphError, ImportStopped, QueryError) as error:
        if isinstance(error, QueryError) and not error.code.startswith(_REFUSALS):
            raise
        reason = first_reason(error)  # its outcome holds for only one batch
        raise ImportStopped(
            f"{reason}. The refresh stopped: its earlier writes stay, and {state}. Remove the "
            "cause and refresh again."
        ) from None
