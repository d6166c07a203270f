"""Keeps the user's answers with the tables that they concern, and gives them to the next load.

An answer is a flag. It is recorded without the name of its table, which may have another date in it
tomorrow. A flag that the user gives now wins over a recorded one, and a recorded flag for a column
that the table no longer has is ignored.

For example, ``--reference orders.buyer=Person`` is recorded for the table ``orders`` as
``("reference", "buyer=Person")``. An *omission* is a part of the input that is left out.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from rayft.transfer.databases.exported_denials import OMISSION as DENIALS
from rayft.transfer.mapping.options import MappingOptions, column_in, flagged_columns, option_of
from rayft.transfer.mapping.recorded_table import RecordedTable
from rayft.transfer.questions import Choice
from rayft.transfer.tables.json_tables import JsonTable
from rayft.transfer.tables.table import Table

Answer = tuple[str, str]  # a flag, and its value

# The flags whose values begin with a column, and the fields of ``MappingOptions`` that hold them.
_COLUMN_FLAGS: Final = {
    "from": "start",
    "to": "end",
    "column": "column",
    "reference": "reference",
    "extract": "extract",
    "keep-column": "keep_column",
    "type-column": "type_column",
}
_CONVENTIONS: Final = ("encoding", "decimal", "dates", "century")
# The answers that apply only when a file cannot be read without them (``file_answers``).
_ABOUT_TEXT: Final = (("convention", "encoding"), ("convention", "delimiter"))
_NO_KEY: Final = "none"
# The names of omissions for which each load must ask again.
_NEVER_REMEMBERED: Final = ("*", DENIALS)


def answers_about(
    table: Table, options: MappingOptions, loaded: Sequence[Table]
) -> tuple[Answer, ...]:
    """Return the flags that concern one of the ``loaded`` tables, as they are to be recorded."""
    answers = [*_own_answers(table, options)]
    if table.record:  # today's file may be plain ASCII, and tomorrow's not
        unanswered = set(_ABOUT_TEXT).difference(map(_subject_of, answers))
        answers += [answer for answer in table.record.answers if _subject_of(answer) in unanswered]
    if isinstance(table, JsonTable):
        answers += [("unnest", value) for value in options.unnest]
        answers += [("split", value) for value in options.split]
    # What is not loaded has no record, so each loaded table remembers that it was left out.
    answers += [("kind", value) for value in options.kind if value.endswith("=skip")]
    for name in options.leave_out:
        is_of_other = not _is_about(name, table) and any(_is_about(name, one) for one in loaded)
        if name not in _NEVER_REMEMBERED and not is_of_other:
            answers.append(("leave-out", name))
    return tuple(sorted(set(answers)))


def _is_about(omission: str, table: Table) -> bool:
    return omission.startswith((f"{table.name}:", f"{table.name}."))


def _own_answers(table: Table, options: MappingOptions) -> Iterator[Answer]:
    """Yield the flags that name the table or its columns, without the name of the table."""
    if (key := options.key_of(table)) is not None:
        yield "id", ",".join(key) or _NO_KEY
    for flag, field in _COLUMN_FLAGS.items():
        for column, value in flagged_columns(table, getattr(options, field)).items():
            yield flag, f"{column}={value}" if value else column
    if kind := options.kind_of(table):
        yield "kind", kind
    own = options.for_table(table)
    if table.is_text and table.paths:
        own = replace(own, encoding=options.encoding_of(table.paths[0]))
        if delimiter := options.delimiter_of(table.paths[0]):
            yield "convention", f"delimiter:{delimiter}"
    for name in _CONVENTIONS:
        if value := getattr(own, name):
            yield "convention", value
    if lines := options.header_lines(table.name, table.family):
        yield "convention", f"header:{lines[0]}-{lines[-1]}"


def file_answers(records: Iterable[RecordedTable], name: str, option: str) -> list[Answer]:
    """Return the recorded "encoding", "delimiter" or "header" of the table ``name``, if any."""
    found = [
        (flag, f"{name}={value}")
        for record in sorted(records, key=lambda record: record.name == name)
        if record.describes(name, record.header)
        for flag, value in record.answers
        if flag == "convention" and option_of(value) == option
    ]
    return found[-1:]


def reshaping_answers(tables: Sequence[Table], records: Iterable[RecordedTable]) -> list[Answer]:
    """Return the recorded flags that may derive further tables from JSON files."""
    names = {table.name for table in tables if isinstance(table, JsonTable)}
    found = [
        answer
        for record in records
        if any(record.describes(name, record.header) for name in names)
        for answer in record.answers
        if answer[0] in ("unnest", "split")
    ]
    return [*dict.fromkeys(found)]


def record_for(table: Table, records: Sequence[RecordedTable]) -> RecordedTable | None:
    """Find the record of a table. One with exactly its name comes first."""
    fitting = [record for record in records if record.describes(table.name, table.header)]
    exact = [record for record in fitting if record.name == table.name]
    same_columns = [record for record in fitting if {*record.header} == {*table.header}]
    return next(iter(exact or same_columns or fitting), None)


def recalled_answers(
    table: Table, record: RecordedTable, options: MappingOptions, tables: Sequence[Table]
) -> Iterator[Answer]:
    """Yield a table's recorded flags that still fit it, and that ``options`` do not overrule."""
    given = {_subject_of(answer) for answer in _own_answers(table, options)}
    given.update(_ABOUT_TEXT)
    if any(flag in ("from", "to", "kind") for flag, _ in given):
        given |= {_subject_of(a) for a in record.answers if a[0] in ("from", "to", "kind")}
    for flag, value in record.answers:
        if flag == "leave-out":
            yield flag, value.replace(record.name, table.name, value.startswith(record.name))
        elif flag == "kind" and value.endswith("=skip"):
            skipped = (one for one in tables if f"{one.name}=skip".lower() == value.lower())
            if any(not options.kind_of(one) for one in skipped):
                yield flag, value
        elif _subject_of((flag, value)) in given:
            continue
        elif flag in ("kind", "convention"):
            yield flag, f"{table.name}={value}"
        elif flag == "id":
            columns = [value] if column_in(table, value) else value.split(",")
            if value == _NO_KEY or all(column_in(table, column) for column in columns):
                yield flag, ",".join(f"{table.name}.{column}" for column in columns)
        elif flag in _COLUMN_FLAGS and value.partition("=")[0] in table.header:
            yield flag, f"{table.name}.{value}"


def _subject_of(answer: Answer) -> tuple[str, str]:
    """What an answer decides. Two answers with the same subject exclude each other."""
    flag, value = answer
    if flag == "convention":
        return flag, option_of(value)
    if flag in ("reference", "extract"):
        return "reference", value.partition("=")[0]
    return flag, value.partition("=")[0] if flag in ("column", "keep-column") else ""


def with_answers(options: MappingOptions, answers: Iterable[Answer]) -> MappingOptions:
    """Return ``options`` with recalled flags added."""
    return options.answered(Choice("", tuple(answers)))
