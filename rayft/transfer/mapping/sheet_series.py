"""Joins the sheets of a workbook that have the same columns, such as one for each month.

A sheet stays a table of its own if a flag, a mapping file or another table's column names it.
All sheets stay apart if the graph has one of them under its own name, so that no row is doubled.
"""

from collections.abc import Collection, Hashable, Sequence

from rayft.client.job_handle import JobHandle
from rayft.transfer.mapping import names
from rayft.transfer.mapping.graph_types import GraphTypes
from rayft.transfer.mapping.options import MappingOptions, NamedTable
from rayft.transfer.tables.table import Table
from rayft.transfer.tables.workbook_tables import JoinedSheets, Sheet, series_names


def is_series(tables: Sequence[Table]) -> bool:
    """Whether some tables are sheets that all have the same columns."""
    shapes = {_shape(table) for table in tables}
    return len(shapes) == 1 and None not in shapes


def with_joined_sheets(
    tables: Sequence[NamedTable],
    options: MappingOptions,
    database: JobHandle | None,
    in_mapping: Collection[str],
) -> list[NamedTable]:
    """Replace each series of sheets with one table, in the place of its first sheet.

    ``in_mapping`` has the tables that a mapping file knows, if there is one.
    """
    if not any(_shape(named.table) for named in tables):
        return list(tables)
    graph = GraphTypes(database) if database else None
    in_graph = graph.labels | graph.relationship_types if graph else set()
    opened = [named.table for named in tables]
    shapes = [(frozenset(one.header), one.part if one.is_declared else "") for one in opened]
    subjects = names.distinct_subjects([one.name for one in opened], shapes)
    subject_of = dict(zip(opened, subjects, strict=True))
    groups: dict[Hashable, list[Sheet]] = {}
    for named in tables:
        sheet = named.table
        if isinstance(sheet, Sheet) and (shape := _shape(sheet)):
            is_named = _is_flagged(sheet, options) or sheet.name in in_mapping
            if not (is_named or _is_referred_to(sheet, subject_of[sheet], opened)):
                groups.setdefault((shape, named.kind, named.names), []).append(sheet)
    replaced: dict[Table, Table | None] = {}
    taken = {table.name.lower() for table in opened}
    has_label = {named.table for named in tables if named.names}
    for sheets in (sheets for sheets in groups.values() if len(sheets) > 1):
        name = _series_name(sheets, taken)
        taken.add(name.lower())
        own = {one for sheet in sheets for one in _graph_names(sheet.name, subject_of[sheet])}
        own -= _graph_names(name, *names.subjects([name]))
        is_stored_apart = sheets[0] not in has_label and not own.isdisjoint(in_graph)
        is_joined = name in in_mapping if in_mapping else not is_stored_apart
        if is_joined:
            replaced |= dict.fromkeys(sheets)
            replaced[sheets[0]] = JoinedSheets(name, sheets)
    pairs = ((replaced.get(named.table, named.table), named) for named in tables)
    return [NamedTable(table, named.kind, named.names) for table, named in pairs if table]


def _shape(table: Table) -> Hashable:
    """What the sheets of one series share; None for a table that is never joined."""
    if not isinstance(table, Sheet) or table.is_aside or table.is_hidden or not table.is_typed_in:
        return None
    return table.paths[0], frozenset(table.own_columns)


def _is_flagged(sheet: Sheet, options: MappingOptions) -> bool:
    name = sheet.name.lower()
    tables = [*options.table, *(text.rpartition("=")[0] for text in options.kind)]
    flags = (*options.id, *options.start, *options.end, *options.column, *options.reference)
    flags += (*options.extract, *options.keep_column, *options.type_column)
    return name in map(str.lower, tables) or any(t.lower().startswith(f"{name}.") for t in flags)


def _is_referred_to(sheet: Sheet, subject: names.Words, tables: Sequence[Table]) -> bool:
    """Whether another table has a column such as ``genre_id`` or ``genre`` for ``Genres``."""
    others = (table for table in tables if _shape(table) != _shape(sheet))
    return any(
        names.likeness(column, subject) > 1 and names.spelled(column) != names.spelled(sheet.name)
        for table in others
        for column in table.header
        if names.is_id_like(column) or names.words(column) == names.words(sheet.name)
    )


def _series_name(sheets: Sequence[Sheet], taken: set[str]) -> str:
    """Name a series as its sheets are, such as ``Sales 2023``, or else as its file."""
    of_file, of_sheet = series_names(sheets[0].paths[0], sheets[0].name)
    is_common = all(of_sheet == series_names(one.paths[0], one.name)[1] for one in sheets)
    name = of_sheet if is_common and of_sheet and not sheets[0].is_unnamed else of_file
    if name.lower() in taken - {one.name.lower() for one in sheets}:
        name = f"{name} {sheets[0].name}"
    return name + "_" * (name.lower() in taken)


def _graph_names(name: str, subject: names.Words) -> set[str]:
    """The labels and the type that an import may have given a table."""
    return {*names.labels_for(name, subject), names.type_of_table(name, subject)}
