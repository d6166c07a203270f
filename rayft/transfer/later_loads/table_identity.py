"""Asks whether a file is a new version of a table that was loaded before under another name.

A label is guessed from a file's name, so a name can mislead in two ways:

* ``class2.csv`` gets the label of ``class1.csv``, but its id 1 may be another pupil. That is asked
  before the load changes or deletes anything of the earlier table. If the columns differ, it is
  asked before the two share the label at all (``same_label_questions``).
* ``customers_final.csv`` gets another label than ``customers.csv``, and may duplicate all its rows.
  So may a sheet that was renamed (``other_name_questions``).

``--same-as`` answers both, and is remembered. ``recorded_table.py`` says which names need no
question.
"""

from collections.abc import Callable, Sequence

from rayft.client.job_handle import JobHandle
from rayft.transfer.later_loads.recalling import records_of_files
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.options import MappingOptions, NamedTable
from rayft.transfer.mapping.recorded_table import NO_TABLE, RecordedTable, subject_of
from rayft.transfer.questions import Choice, Question
from rayft.transfer.source_records import record_of
from rayft.transfer.tables.table import Table


def same_label_questions(
    database: JobHandle, tables: Sequence[MappedTable], changes_graph: Callable[[MappedTable], bool]
) -> list[Question]:
    """Ask about each unrecognized table that has the label or type of a recorded one.

    ``changes_graph`` says whether a table would update or delete any entity.
    """
    unrecognized = [one for one in tables if _is_unrecognized(one.table)]
    if not unrecognized:
        return []
    recognized = [record_of(one, database.source) for one in tables if one not in unrecognized]
    others = [
        record
        for record in records_of_files(database, database.source)
        if not any(table.replaces(record) for table in recognized)
    ]
    questions = []
    for mapped in unrecognized:
        new = record_of(mapped, database.source)
        namesakes = [old for old in others if old.has_same_label_or_type(new)]
        if new.ends:
            namesakes = [old for old in namesakes if old.has_same_entities(new)]
        if namesakes and not changes_graph(mapped):
            namesakes = [old for old in namesakes if not _may_share_label(mapped, old)]
        if namesakes:
            best = mapped.table.record if mapped.table.record in namesakes else None
            questions.append(_same_label_question(mapped.table, best or namesakes[0]))
    return questions


def _may_share_label(mapped: MappedTable, earlier: RecordedTable) -> bool:
    """Whether a table may add its rows to an earlier one's without a question."""
    table = mapped.table
    if earlier.has_columns_of(table) and not earlier.has_name_of(table):
        return True  # as with the orders of two years
    # Without a key it can never overwrite the earlier rows, and with other columns not repeat them.
    return not (table.record or (mapped.mapping.key and table.is_matched_by_key))


def _is_unrecognized(table: Table) -> bool:
    """Whether only a guess from a file's name says which entities of the graph are its own."""
    return table.has_guessed_name and not (table.is_recognized or table.source_table)


def _same_label_question(table: Table, earlier: RecordedTable) -> Question:
    entities = f"relationships :{earlier.type}" if earlier.type else f"nodes :{earlier.labels[0]}"
    text = f"{table.origin} would change the {entities}, which are from the table {earlier.name}"
    is_in_other_file = earlier.container not in ("", table.container) and bool(table.container)
    if is_in_other_file:
        text += f" of the file {earlier.container}"
    if not earlier.has_columns_of(table):
        text += " with other columns"
    return _question(f"{text}. Is it the same table?", table, earlier)


def other_name_questions(
    tables: Sequence[NamedTable], records: Sequence[RecordedTable], options: MappingOptions
) -> list[Question]:
    """Ask about each new table that has the columns of a recorded one, and may be that renamed."""
    in_this_load = [named.table.record for named in tables]
    absent = [one for one in records if one not in in_this_load and one.has_guessed_name]
    questions = []
    for named in tables:
        table = named.table
        is_stated = named.kind or options.kind_of(table) or table.source_table
        if table.record or is_stated or options.earlier_name_of(table) == NO_TABLE:
            continue
        for earlier in (one for one in absent if {*one.header} == {*table.header}):
            has_longer_name = {*subject_of(earlier.name)} < {*subject_of(table.name)}
            has_taken_its_place = earlier.has_container_of(table) and not options.table
            if has_longer_name or has_taken_its_place:
                text = (
                    f"{table.origin} has the columns of the table {earlier.name}, which was loaded "
                    "before. Is it the same table?"
                )
                questions.append(_question(text, table, earlier))
                break
    return questions


def _question(text: str, table: Table, earlier: RecordedTable) -> Question:
    same = Choice("yes, update its data", (("same-as", f"{table.name}={earlier.name}"),))
    apart = Choice("no, keep the two apart", (("same-as", f"{table.name}={NO_TABLE}"),))
    return Question(text, (same, apart))
