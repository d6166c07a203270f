"""Asks whether a new column of a table is an earlier one under another name.

Rows find their entities by the key's properties, or by all properties if there is no key. If such
a column is renamed, as from ``id`` to ``ID``, no row finds its entity, and all would be added
again. ``--column`` answers the question, and is remembered. Any other renamed column only becomes
another property, and needs no question.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from rayft.option_spelling import Option
from rayft.transfer.mapping.options import MappingOptions, NamedTable, flagged_columns
from rayft.transfer.mapping.recorded_table import RecordedTable
from rayft.transfer.mapping.row_answers import APPEND
from rayft.transfer.questions import Choice, Question
from rayft.transfer.tables.table import Table, is_unnamed

_OFFERED_COLUMNS_MAX: Final = 10


def replaced_column_questions(
    tables: Sequence[NamedTable], options: MappingOptions
) -> Iterator[Question]:
    """Yield a question for each lost column by which a table's rows have found their entities."""
    for named in tables:
        table = named.table
        record = table.record
        if not (record and table.is_recognized and record.is_of_file):
            continue
        has_other_label = named.names[:1] not in ((), record.labels[:1], (record.type,))
        named_key = options.key_of(table)
        has_other_key = named_key and {*named_key} <= {*record.header} and named_key != record.key
        if has_other_label or has_other_key or options.kind_of(table) == "skip":
            continue
        given = flagged_columns(table, options.column)
        filled = {_property_of(given.get(name, name)) for name in table.header}
        for header in _identifying_headers(record):
            if _property_of(header) in filled:
                continue
            if gained := [name for name in record.gained_columns(table) if name not in given]:
                yield _question(table, record, header, gained)


def _property_of(header: str) -> str:
    return header.partition(":")[0]


def _identifying_headers(record: RecordedTable) -> list[str]:
    """The columns by which rows have found their entities, each with its recorded ``--column``."""
    if record.key and record.is_matched_by_key:
        columns = record.key
    else:
        columns = () if APPEND in record.answers else record.header
    given = dict(answer.partition("=")[::2] for answer in record.answers_to("column"))
    headers = (given.get(name, name) for name in columns if not is_unnamed(name))
    return [header for header in headers if _property_of(header) in record.properties]


def _question(table: Table, record: RecordedTable, header: str, gained: Sequence[str]) -> Question:
    lost = _property_of(header)
    is_certain_key = record.key_properties == (lost,) and not record.has_guessed_key
    choices = []
    for name in gained[:_OFFERED_COLUMNS_MAX]:
        flags: list[Option] = [("column", f"{table.name}.{name}={header}")]
        if is_certain_key:
            flags.append(("id", f"{table.name}.{name}"))
        choices.append(Choice(f"yes, store {name!r} as {lost!r}", tuple(flags)))
    kept_names = tuple(("column", f"{table.name}.{name}={name}") for name in gained)
    choices.append(Choice("no, these are other rows", kept_names))
    text = (
        f"{table.origin} lacks the column {lost!r}, by which its rows have found their data in the "
        "graph. Was that column renamed?"
    )
    return Question(text, tuple(choices))
