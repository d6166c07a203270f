"""Opens the files of an import with what the database remembers about their source.

For example, after ``rayft import staff.csv --id mail --dates dmy``, a plain import of that file
gets both flags from the table's record. They become ordinary options, so the later steps need not
know that they were recalled.
"""

from collections.abc import Callable, Sequence

from rayft.client.job_handle import JobHandle
from rayft.transfer.files import Files
from rayft.transfer.mapping import remembered
from rayft.transfer.mapping.options import MappingOptions, option_of
from rayft.transfer.mapping.recorded_table import RecordedTable
from rayft.transfer.mapping.remembered import Answer
from rayft.transfer.mapping.reshaping import reshaped
from rayft.transfer.source_records import is_in_graph, recorded_tables

OpenFiles = Callable[[MappingOptions, Sequence[RecordedTable]], Files]


def records_of_files(database: JobHandle, source: str) -> list[RecordedTable]:
    """Return the records of a source's files, except those whose label or type is empty now."""
    records = [r for r in recorded_tables(database) if r.source == source and r.header and r.name]
    samples = {(record.labels[:1], record.type): record for record in records}
    filled = {names for names, record in samples.items() if is_in_graph(database, record)}
    return [record for record in records if (record.labels[:1], record.type) in filled]


def open_with_records(
    database: JobHandle, options: MappingOptions, open_files: OpenFiles
) -> tuple[Files, list[Answer]]:
    """Open files, and return them with the recorded flags that apply to them.

    Raises what ``open_files`` raises.
    """
    records = records_of_files(database, options.part)
    files = open_files(options, records)
    if not records:
        return files, []
    headers = [answer for answer in files.recalled if _names_header(answer)]
    answers = [answer for answer in files.recalled if answer not in headers]
    answers += _reshaping_answers(files, options)
    options_when_opened = remembered.with_answers(options, [*answers, *headers])
    files.reshape(options_when_opened, database)

    tables = [named.table for named in files.tables]
    for table in tables:
        remembered.attach_record(table, records, options)
        if table.record:
            answers += remembered.recalled_answers(table, table.record, options, tables)
    answers += remembered.recalled_load_answers(tables, options)

    # If a recorded header has not given the recorded columns, the file has changed its layout.
    final = remembered.with_answers(options, answers)
    if any(options_when_opened.header_lines(t.name) != final.header_lines(t.name) for t in tables):
        files = open_files(final, [table.record for table in tables if table.record])
        files.records = records
    return files, [*dict.fromkeys(answers)]


def _names_header(answer: Answer) -> bool:
    _, convention = answer
    return option_of(convention.rpartition("=")[2]) == "header"


def _reshaping_answers(files: Files, options: MappingOptions) -> list[Answer]:
    """Return the recorded ``--unnest`` and ``--split`` whose columns the JSON files still have."""
    recorded = remembered.reshaping_answers([named.table for named in files.tables], files.records)
    if not recorded:
        return []
    _, unused = reshaped(files.tables, remembered.with_answers(options, recorded))
    return [answer for answer in recorded if answer not in unused]
