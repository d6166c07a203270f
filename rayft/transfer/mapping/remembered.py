"""Keeps the user's answers with the tables that they concern, and gives them to the next load.

An answer is a flag. It is recorded without the name of its table, which may have another date in it
tomorrow. A flag that the user gives now wins over a recorded one, and a recorded flag for a column
that the table no longer has is ignored.

For example, ``--reference orders.buyer=Person`` is recorded for the table ``orders`` as
``("reference", "buyer=Person")``. An *omission* is a part of the input that is left out.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import combinations
from typing import Final

from rayft.option_spelling import Option, keyword_of
from rayft.transfer.databases.exported_denials import OMISSION as DENIALS
from rayft.transfer.mapping.options import (
    NODES,
    RELATIONSHIPS,
    MappingOptions,
    NamedTable,
    column_in,
    flagged_columns,
    option_of,
)
from rayft.transfer.mapping.recorded_table import NO_TABLE, RecordedTable, location_of, subject_of
from rayft.transfer.questions import Choice
from rayft.transfer.tables.json_tables import JsonTable
from rayft.transfer.tables.table import Table

Answer = tuple[str, str]  # a flag, and its value, which is "" for a switch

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
# The flags that hold for a whole load. They apply again if all its recorded tables have them.
_LOAD_FLAGS: Final = ("null", "array-delimiter", "create-nodes", "id-type", "trim-strings")
# The flags that say how the lines of a CSV file are split. They apply again to that file.
_LAYOUT_FLAGS: Final = ("dialect", "ignore-extra-columns")
_ALL_COLUMNS_KEPT: Final = ("keep-column", "*")
_NO_KEY: Final = "none"
# The names of omissions for which each load must ask again.
_NEVER_REMEMBERED: Final = ("*", DENIALS)


def answers_about(
    named: NamedTable, options: MappingOptions, loaded: Sequence[Table]
) -> tuple[Answer, ...]:
    """Return the flags that concern one of the ``loaded`` tables, as they are to be recorded."""
    table = named.table
    answers = [*_own_answers(table, options), *_load_answers(options)]
    if named.kind and table.paths:
        answers.append((named.kind, ":".join(named.names)))
    if table.record:
        # These stay even if they did not apply today, when a file may have been plain ASCII.
        lasting = {*_ABOUT_TEXT, *((flag, "") for flag in (*_LOAD_FLAGS, *_LAYOUT_FLAGS))}
        unanswered = lasting.difference(map(_subject_of, answers))
        answers += [answer for answer in table.record.answers if _subject_of(answer) in unanswered]
    answers += [("same-as", name) for name in _former_names(table, options)]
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


def _former_names(table: Table, options: MappingOptions) -> list[str]:
    """What ``--same-as`` has said about a table so far. Of similar names, only one is kept."""
    earlier_name = options.earlier_name_of(table)
    if earlier_name == NO_TABLE:
        return [NO_TABLE]
    if not (table.record and table.is_recognized):
        return []
    former = [*table.record.former_names]
    # An answer about a file with the same name has only concerned its columns.
    is_renamed = earlier_name or subject_of(table.record.name) != subject_of(table.name)
    if is_renamed and not table.record.has_name_of(table):
        former.append(table.record.name)
    return [*{subject_of(name): name for name in former}.values()]


def _load_answers(options: MappingOptions) -> Iterator[Answer]:
    """Yield the given flags that name no table, and so concern all tables of a load."""
    for flag in (*_LOAD_FLAGS, *_LAYOUT_FLAGS):
        value = getattr(options, keyword_of(flag))
        if isinstance(value, tuple):
            yield from ((flag, one) for one in value)
        elif value != getattr(MappingOptions(), keyword_of(flag)):
            yield flag, "" if value is True else value
    if "*" in options.keep_column:
        yield _ALL_COLUMNS_KEPT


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


def _records_named(records: Iterable[RecordedTable], name: str) -> list[RecordedTable]:
    """The records that may be those of a file whose columns are not known yet, the best last."""
    similar = (record for record in records if record.describes(name, record.header))
    return sorted(similar, key=lambda record: record.name == name)


def file_answers(records: Iterable[RecordedTable], name: str, option: str) -> list[Answer]:
    """Return the recorded "encoding", "delimiter" or "header" of the table ``name``, if any."""
    found = [
        ("convention", f"{name}={value}")
        for record in _records_named(records, name)
        for value in record.answers_to("convention")
        if option_of(value) == option
    ]
    return found[-1:]


def recorded_layout(records: Iterable[RecordedTable], name: str) -> MappingOptions:
    """Return options with the recorded dialect of the CSV table ``name``."""
    answers = (answer for record in _records_named(records, name)[-1:] for answer in record.answers)
    return with_answers(MappingOptions(), (one for one in answers if one[0] in _LAYOUT_FLAGS))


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


def attach_record(table: Table, records: Sequence[RecordedTable], options: MappingOptions) -> None:
    """Set ``record`` and ``is_recognized`` of a table."""
    earlier_versions = _earlier_versions(table, records)
    version_ids = set(map(id, earlier_versions))

    def rank(record: RecordedTable) -> tuple[int, ...]:
        return (
            id(record) in version_ids,
            record.name == table.name,
            -len({*record.header} ^ {*table.header}),
            record.is_apart,  # so that class3 becomes a table of its own, if class2 has
            record.has_guessed_name,
        )

    earlier_name = options.earlier_name_of(table)
    if earlier_name == NO_TABLE:
        own = [record for record in earlier_versions if record.is_apart]
        similar = []
    else:
        named_by_user = [one for one in records if one.name.lower() == earlier_name.lower()]
        own = named_by_user or earlier_versions
        similar = [record for record in records if record.describes(table.name, table.header)]
    table.record = max(own or similar, key=rank, default=None)
    table.is_recognized = bool(own)


def _earlier_versions(table: Table, records: Sequence[RecordedTable]) -> list[RecordedTable]:
    """The records that are known to be a table's own.

    If files of its name have filled several labels, only its location can say which file it is.
    """
    versions = [record for record in records if record.is_earlier_version_of(table)]
    location = location_of(table)
    if at_location := [record for record in versions if location in record.locations]:
        return at_location
    locations_by_label: defaultdict[object, set[str]] = defaultdict(set)
    for record in versions:
        locations_by_label[record.labels[:1], record.type].update(record.locations)
    pairs = combinations(locations_by_label.values(), 2)
    return [] if any(one.isdisjoint(other) for one, other in pairs) else versions


def with_recalled_name(named: NamedTable, options: MappingOptions) -> NamedTable:
    """Repeat a table's recorded ``--nodes`` or ``--relationships``, unless flags overrule it."""
    table = named.table
    if named.kind or table.record is None:
        return named
    has_ends = bool(flagged_columns(table, options.start))
    stated_kind = options.kind_of(table) or (RELATIONSHIPS if has_ends else "")
    for kind in (NODES, RELATIONSHIPS):
        for text in table.record.answers_to(kind) if stated_kind in ("", kind) else ():
            table.has_recalled_name = True
            names = text.split(":") if kind == NODES else [text]
            return NamedTable(table, kind, tuple(filter(None, names)))
    return named


def recalled_load_answers(tables: Sequence[Table], options: MappingOptions) -> list[Answer]:
    """Return the flags for a whole load that all recorded tables have, and ``options`` lack."""
    records = [table.record for table in tables if table.record]
    given = {flag for flag, _ in _load_answers(options)}
    return [
        answer
        for answer in (records[0].answers if records else ())
        if (answer[0] in _LOAD_FLAGS or answer == _ALL_COLUMNS_KEPT) and answer[0] not in given
        if all(answer in record.answers for record in records)
    ]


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
        elif flag == "same-as":
            # An unrecognized file of the same name may also be a version of another table.
            applies = table.is_recognized or not record.has_name_of(table)
            if value == NO_TABLE and applies and not options.earlier_name_of(table):
                yield flag, f"{table.name}={NO_TABLE}"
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


def as_options(answers: Iterable[Answer]) -> tuple[Option, ...]:
    """Convert recalled flags to options, in which a switch has the value True."""
    defaults = MappingOptions()
    return tuple(
        (flag, True if getattr(defaults, keyword_of(flag), None) is False else value)
        for flag, value in answers
    )


def with_answers(options: MappingOptions, answers: Iterable[Answer]) -> MappingOptions:
    """Return ``options`` with recalled flags added."""
    return options.answered(Choice("", as_options(answers)))
