"""Joins the sheets of a workbook that have the same columns, such as one for each month.

A sheet stays a table of its own if a flag, a mapping file or another table's column names it.
All sheets stay apart if the graph has one of them under its own name, so that no row is doubled.
For the same reason, a sheet that the graph has in a series stays in it, whatever its columns are.
"""

from collections.abc import Collection, Hashable, Mapping, Sequence
from functools import cache
from pathlib import Path

from rayft.client.job_handle import JobHandle
from rayft.transfer.mapping import names
from rayft.transfer.mapping.graph_types import GraphTypes
from rayft.transfer.mapping.names import NameMatch
from rayft.transfer.mapping.options import MappingOptions, NamedTable
from rayft.transfer.tables.table import Table
from rayft.transfer.tables.workbook_tables import SHEET_COLUMN, JoinedSheets, Sheet, series_names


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
    if not any(isinstance(named.table, Sheet) for named in tables):
        return list(tables)
    graph = GraphTypes(database) if database else None
    in_graph = graph.labels | graph.relationship_types if graph else set()
    opened = [named.table for named in tables]
    shapes = [(frozenset(one.header), one.part if one.is_declared else "") for one in opened]
    subjects = names.distinct_subjects([one.name for one in opened], shapes)
    subject_of = dict(zip(opened, subjects, strict=True))
    stored = _stored_series(tables, graph) if graph and not in_mapping else {}
    stored_shapes = {_shape(sheet): name for sheet, name in stored.items()}
    series: dict[tuple[Path, str], list[Sheet]] = {}  # those that the graph has, by file and name
    groups: dict[Hashable, list[Sheet]] = {}
    for named in tables:
        sheet = named.table
        if not isinstance(sheet, Sheet) or _is_flagged(sheet, options) or sheet.name in in_mapping:
            continue
        shape = _shape(sheet)
        if sheet in stored:
            series.setdefault((sheet.paths[0], stored[sheet]), []).append(sheet)
        elif not shape or _is_referred_to(sheet, subject_of[sheet], opened):
            continue
        elif shape not in stored_shapes:
            groups.setdefault((shape, named.kind, named.names), []).append(sheet)
        elif _own_names([sheet], subject_of, stored_shapes[shape]).isdisjoint(in_graph):
            series.setdefault((sheet.paths[0], stored_shapes[shape]), []).append(sheet)
    # The first sheet of each series maps to the joined table, and its other sheets to None.
    replaced: dict[Table, Table | None] = {}
    taken = {table.name.lower() for table in opened}
    has_label = {named.table for named in tables if named.names}
    for (_, stored_name), sheets in series.items():
        name = f"{stored_name}_" if stored_name.lower() in taken else stored_name
        taken.add(name.lower())
        replaced |= dict.fromkeys(sheets)
        replaced[sheets[0]] = JoinedSheets(name, sheets)
    for sheets in (sheets for sheets in groups.values() if len(sheets) > 1):
        name = _series_name(sheets, taken)
        taken.add(name.lower())
        own = _own_names(sheets, subject_of, name)
        is_stored_apart = sheets[0] not in has_label and not own.isdisjoint(in_graph)
        is_joined = name in in_mapping if in_mapping else not is_stored_apart
        if is_joined:
            replaced |= dict.fromkeys(sheets)
            replaced[sheets[0]] = JoinedSheets(name, sheets)
    pairs = ((replaced.get(named.table, named.table), named) for named in tables)
    return [NamedTable(table, named.kind, named.names) for table, named in pairs if table]


def _stored_series(tables: Sequence[NamedTable], graph: GraphTypes) -> dict[Sheet, str]:
    """Find the sheets that the graph's nodes name as theirs, and the name of each one's series."""

    @cache
    def sheets_in(name: str) -> set[str]:
        (subject,) = names.subjects([name])
        label = names.label_for(name, subject, existing=graph.labels)
        return graph.texts_of(label, SHEET_COLUMN)

    sheets = (one.table for one in tables if isinstance(one.table, Sheet) and not one.names)
    return {
        sheet: name
        for sheet in sheets
        if sheet.is_typed_in and SHEET_COLUMN not in sheet.own_columns
        for name in series_names(sheet.paths[0], sheet.name)
        if name and sheet.part in sheets_in(name)
    }


def _own_names(
    sheets: Sequence[Sheet], subject_of: Mapping[Table, names.Words], series: str
) -> set[str]:
    """The labels and types that sheets have as tables of their own, but not in their series."""
    own = {one for sheet in sheets for one in _graph_names(sheet.name, subject_of[sheet])}
    return own - _graph_names(series, *names.subjects([series]))


def _shape(table: Table) -> Hashable:
    """What the sheets of one series share; None for a table that is never joined."""
    if not isinstance(table, Sheet) or table.is_aside or table.is_hidden or not table.is_typed_in:
        return None
    return table.paths[0], frozenset(table.own_columns)


def _is_flagged(sheet: Sheet, options: MappingOptions) -> bool:
    """Whether a flag names the sheet, or one of its columns together with the sheet."""
    name = sheet.name.lower()
    tables = [*options.table, *(text.rpartition("=")[0] for text in options.kind)]
    flags = (*options.id, *options.start, *options.end, *options.column, *options.reference)
    flags += (*options.extract, *options.keep_column, *options.type_column)
    return name in map(str.lower, tables) or any(t.lower().startswith(f"{name}.") for t in flags)


def _is_referred_to(sheet: Sheet, subject: names.Words, tables: Sequence[Table]) -> bool:
    """Whether another table has a column such as ``genre_id`` or ``genre`` for ``Genres``."""
    others = (table for table in tables if _shape(table) != _shape(sheet))
    return any(
        names.likeness(column, subject) >= NameMatch.SUFFIX
        and names.spelled(column) != names.spelled(sheet.name)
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
    return f"{name}_" if name.lower() in taken else name


def _graph_names(name: str, subject: names.Words) -> set[str]:
    """The labels and the type that an import may have given a table."""
    return {*names.labels_for(name, subject), names.type_of_table(name, subject)}
