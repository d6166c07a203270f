"""Asks whether a file is a new version of a table that was loaded before under another name.

A label is guessed from a file's name, so a name can mislead in two ways:

* ``class2.csv`` gets the label of ``class1.csv``, but its id 1 may be another pupil. That is asked
  before the load changes or deletes anything of the earlier table (``same_label_questions``).
* ``customers_final.csv`` gets another label than ``customers.csv``, and may duplicate all its rows
  (``longer_name_questions``).

``--same-as`` answers both, and is remembered. ``recorded_table.py`` says which names need no
question.
"""

from collections.abc import Callable, Sequence

from rayft.client.job_handle import JobHandle
from rayft.transfer.later_loads.recalling import records_of_files
from rayft.transfer.mapping import names
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.options import MappingOptions, NamedTable
from rayft.transfer.mapping.recorded_table import NO_TABLE, RecordedTable, subject_of
from rayft.transfer.questions import Choice, Question
from rayft.transfer.source_records import record_of
from rayft.transfer.tables.table import Table


def same_label_questions(
    database: JobHandle, tables: Sequence[MappedTable], changes_graph: Callable[[MappedTable], bool]
) -> list[Question]:
    """Ask about each unrecognized table that would change the entities of a recorded one.

    ``changes_graph`` says whether a table would update or delete any entity.
    """
    unrecognized = [one for one in tables if _is_unrecognized(one.table) and changes_graph(one)]
    if not unrecognized:
        return []
    loaded = [record_of(mapped, database.source) for mapped in tables]
    others = [
        record
        for record in records_of_files(database, database.source)
        if not any(table.replaces(record) for table in loaded)
    ]
    questions = []
    for mapped in unrecognized:
        new = record_of(mapped, database.source)
        namesakes = [old for old in others if old.has_same_label_or_type(new)]
        if new.ends:
            namesakes = [old for old in namesakes if old.has_same_entities(new)]
        if namesakes:
            best = mapped.table.record if mapped.table.record in namesakes else None
            questions.append(_same_label_question(mapped.table, best or namesakes[0]))
    return questions


def _is_unrecognized(table: Table) -> bool:
    """Whether only a guess from a file's name says which entities of the graph are its own."""
    return table.has_guessed_name and not (table.is_recognized or table.source_table)


def _same_label_question(table: Table, earlier: RecordedTable) -> Question:
    entities = f"relationships :{earlier.type}" if earlier.type else f"nodes :{earlier.labels[0]}"
    text = f"{table.origin} would change the {entities}, which are from the table {earlier.name}"
    is_in_other_file = earlier.container not in ("", table.container) and bool(table.container)
    if is_in_other_file:
        text += f" of the file {earlier.container}"
    elif table.name == earlier.name:
        text += " with other columns"
    text += ". Is it the same table?"
    if _has_name_of_its_own(table, earlier):
        return Question(text, (_same_table(table, earlier), _new_table(table)))
    remedy = f"If not, give the {'table' if table.container else 'file'} another name."
    return Question(f"{text} {remedy}", (_same_table(table, earlier),))


def _has_name_of_its_own(table: Table, earlier: RecordedTable) -> bool:
    """Whether a table's whole name gives another label or type than the earlier table has."""
    words = names.words(table.name)
    if earlier.type:
        return names.type_of_table(table.name, words) != earlier.type
    return earlier.labels[0] not in names.labels_for(table.name, words)


def longer_name_questions(
    tables: Sequence[NamedTable], records: Sequence[RecordedTable], options: MappingOptions
) -> list[Question]:
    """Ask about each new table that has the columns of a recorded one, and that name with more."""
    in_this_load = [named.table.record for named in tables]
    absent = [record for record in records if record not in in_this_load]
    questions = []
    for named in tables:
        table = named.table
        is_stated = named.kind or options.kind_of(table) or table.source_table
        if table.record or is_stated or options.earlier_name_of(table) == NO_TABLE:
            continue
        for earlier in absent:
            has_longer_name = {*subject_of(earlier.name)} < {*subject_of(table.name)}
            if (
                has_longer_name
                and earlier.has_guessed_name
                and {*earlier.header} == {*table.header}
            ):
                text = (
                    f"{table.origin} has the columns of the table {earlier.name}, which was loaded "
                    "before. Is it the same table?"
                )
                questions.append(Question(text, (_same_table(table, earlier), _new_table(table))))
                break
    return questions


def _same_table(table: Table, earlier: RecordedTable) -> Choice:
    return Choice("yes, update its data", (("same-as", f"{table.name}={earlier.name}"),))


def _new_table(table: Table) -> Choice:
    return Choice("no, keep the two apart", (("same-as", f"{table.name}={NO_TABLE}"),))
