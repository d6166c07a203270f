"""Opens the files of an import with what the database remembers about their source."""

from collections.abc import Callable, Sequence

from rayft.client.job_handle import JobHandle
from rayft.transfer.files import Files
from rayft.transfer.mapping import remembered
from rayft.transfer.mapping.options import MappingOptions
from rayft.transfer.mapping.recorded_table import RecordedTable
from rayft.transfer.mapping.remembered import Answer
from rayft.transfer.mapping.reshaping import reshaped
from rayft.transfer.source_records import is_in_graph, recorded_tables
from rayft.transfer.tables.part_names import table_name


def open_with_records(
    database: JobHandle, options: MappingOptions, open_files: Callable[[MappingOptions], Files]
) -> tuple[Files, list[Answer]]:
    """Open files, give each table its record, and return the recorded flags that apply to them.

    Raises what ``open_files`` raises.
    """
    records = [
        record
        for record in recorded_tables(database)
        if record.source == options.part and record.header and record.name
    ]
    records = [record for record in records if is_in_graph(database, record)]
    if not records:
        return open_files(options), []
    files, answers = _decoded(options, records, open_files)
    opened = [named.table for named in files.tables]
    headers = [
        answer
        for table in opened
        if not options.header_lines(table.name)
        for answer in remembered.file_answers(records, table.name, "header")
    ]
    if headers:
        files = open_files(remembered.with_answers(options, [*answers, *headers]))
    if reshaping := remembered.reshaping_answers(opened, records):
        _, unused = reshaped(files.tables, remembered.with_answers(options, reshaping))
        answers += [answer for answer in reshaping if answer not in unused]
    tried = remembered.with_answers(options, [*answers, *headers])
    files.reshape(tried, database)
    tables = [named.table for named in files.tables]
    for table in tables:
        if record := remembered.record_for(table, records):
            answers += remembered.recalled_answers(table, record, options, tables)
    final = remembered.with_answers(options, answers)
    # A recorded header counts only if it has given the recorded columns.
    if any(tried.header_lines(t.name) != final.header_lines(t.name) for t in tables):
        files = open_files(final)
    files.records = records
    return files, [*dict.fromkeys(answers)]


def _decoded(
    options: MappingOptions,
    records: Sequence[RecordedTable],
    open_files: Callable[[MappingOptions], Files],
) -> tuple[Files, list[Answer]]:
    """Open files, and answer questions about their encodings and delimiters from the records.

    Returns the files and those answers. A file that is clear by itself needs none.
    """
    answers: list[Answer] = []
    while True:
        files = open_files(remembered.with_answers(options, answers))
        found = [
            answer
            for error in files.unclear
            for flag, _ in error.question.choices[0].flags
            for answer in remembered.file_answers(records, table_name(error.path), flag)
            if answer not in answers and not getattr(options, flag)
        ]
        if not found:
            return files, answers
        answers += found
