"""Reads and writes mapping files, which are YAML that users can edit.

A mapping file names each table and its data files. If other data files are given on the command
line, the tables are looked up in those by name. So one mapping can be reused for new versions of
the same tables.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import fields, replace
from pathlib import Path
from typing import Any, Literal

import msgspec
import yaml

from rayft.actors.tools.transfer.entities import FileProblem
from rayft.actors.tools.transfer.files import Files, Location
from rayft.actors.tools.transfer.mapping.model import Reference, TableMapping
from rayft.actors.tools.transfer.mapping.options import MappingOptions
from rayft.actors.tools.transfer.sources.address import SourceAddress, is_address
from rayft.actors.tools.transfer.sources.external import ExternalSources
from rayft.actors.tools.transfer.sources.sql_tables import TableRequest
from rayft.actors.tools.transfer.tables.csv_columns import NATIVE, ImportColumn, is_type
from rayft.actors.tools.transfer.tables.csv_dialects import DIALECTS
from rayft.actors.tools.transfer.tables.table import RAY_PART, Table
from rayft.actors.tools.transfer.tables.type_guess import DATABASE_NULLS
from rayft.actors.tools.transfer.typed_text import UNKNOWN_DECIMAL, TextConventions

__all__ = ["MappingFile", "save_mapping"]


class _Strict(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """The base of a mapping file's entries, for which a misspelled field is an error."""


class _ColumnEntry(_Strict):
    """A column's entry in a mapping file. By default, the property is named after the column."""

    type: str
    property: str | None = None  # empty: the column is not stored
    decimal: Literal["", ",", "."] = ""
    dates: Literal["", "dmy", "mdy"] = ""
    nulls: tuple[str, ...] = ()
    timezone: str = "Z"
    array_delimiter: str = ";"
    escaped: bool = False
    trim_members: bool = False
    keep_misfits: bool = False


class _ReferenceEntry(_Strict):
    columns: tuple[str, ...]
    label: str = ""
    key: tuple[str, ...] = ()
    space: str | None = None
    type: str = ""
    reverse: bool = False
    create: bool = False
    properties: tuple[str, ...] = ()


class _TableEntry(_Strict):
    """A table's entry in a mapping file, with the fields of its ``TableMapping``."""

    table: str
    files: tuple[str, ...] = ()  # paths or addresses; by default the document's source
    query: str = ""  # SQL whose result is the table
    delimiter: str = ""
    dialect: str = ""
    # The default decimal separator and date order, for columns that specify none.
    decimal: Literal["", ",", "."] = ""
    dates: Literal["", "dmy", "mdy"] = ""
    labels: tuple[str, ...] = ()
    type: str = ""
    key: tuple[str, ...] = ()
    unique: bool = True
    space: str | None = None
    start: _ReferenceEntry | None = None
    end: _ReferenceEntry | None = None
    references: tuple[_ReferenceEntry, ...] = ()
    label_columns: tuple[str, ...] = ()
    type_column: str = ""
    skip_footer: bool = False
    keep_blanks: bool = False
    columns: dict[str, str | _ColumnEntry] = {}


class _MappingDocument(_Strict, kw_only=True):
    source: str = ""
    tables: list[_TableEntry]
    delimiter: str = ""
    encoding: str = ""
    dialect: str = ""
    ignore_extra_columns: bool = False


class MappingFile:
    """A parsed mapping file. The constructor raises ``FileProblem`` if it is not valid."""

    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            document = msgspec.convert(yaml.safe_load(path.read_bytes()), _MappingDocument)
        except yaml.MarkedYAMLError as error:
            # Omit the error's full text, because it quotes the line, which may hold a password.
            line = f" in line {error.problem_mark.line + 1}" if error.problem_mark else ""
            raise FileProblem(
                f"{path} is not a valid mapping file: {error.problem}{line}"
            ) from None
        except (yaml.YAMLError, msgspec.ValidationError) as error:
            raise FileProblem(f"{path} is not a valid mapping file: {error}") from None
        self._entries = document.tables
        for entry in self._entries:
            entry.files = entry.files or tuple(filter(None, [document.source]))
        if {document.dialect, *(entry.dialect for entry in self._entries)} - {"", *DIALECTS}:
            raise FileProblem(f"{path}: the dialect must be one of {', '.join(DIALECTS)}")
        self.options = MappingOptions(
            document.delimiter, document.encoding, document.dialect, document.ignore_extra_columns
        )

    def open_files(
        self,
        paths: Sequence[Location],
        options: MappingOptions,
        nested: bool,
        external: ExternalSources,
    ) -> Files:
        """Open ``paths``, or else the mapping's own files, with the saved parsing options."""
        options = options.of_files(self.options)
        layouts = {
            name: MappingOptions(entry.delimiter, dialect=entry.dialect)
            for entry in self._entries
            for name in (entry.table, *(Path(file).name for file in entry.files[:1]))
        }
        files = Files(nested=nested, layouts=layouts, external=external)
        for group, entries in self._inputs(paths):
            first, queries = group[0], {e.table: e.query for e in entries if e.query}
            if len(group) > 1:
                files.add(group, options)
            elif isinstance(first, SourceAddress) and not first.has_files:
                names = [entry.table for entry in entries if not entry.query]
                files.add_database(first, TableRequest(names, queries))
            else:
                files.queries[path := files.local_path(first)] = queries
                files.add([path], options)
        return files

    def _inputs(
        self, given: Sequence[Location]
    ) -> Iterator[tuple[list[Location], list[_TableEntry]]]:
        """Yield each input to open, with the mapping file's entries that may apply to it."""
        for location in given:
            own = [entry for entry in self._entries if entry.files == (str(location),)]
            yield [location], own or self._entries
        for names in () if given else dict.fromkeys(e.files for e in self._entries if e.files):
            folder = self._path.parent
            group = [SourceAddress.parse(n) if is_address(n) else folder / n for n in names]
            yield group, [entry for entry in self._entries if entry.files == names]

    def _tables_of(self, entry: _TableEntry, tables: Sequence[Table]) -> list[Table]:
        """The tables with an entry's name. If several match, the entry's files break the tie."""
        file_names = [Path(name).name for name in entry.files]

        def has_file_names(table: Table) -> bool:
            groups = filter(None, (table.sources, table.paths))
            return any([Path(one).name for one in group] == file_names for group in groups)

        named = [table for table in tables if table.name == entry.table]
        named = named or [table for table in tables if table.part == entry.table]
        # Release 0.6.0 named a table from Ray Data after its part file.
        if not named and re.fullmatch(RAY_PART, entry.table):
            named = list(filter(has_file_names, tables))
        named = [table for table in named if table.query == entry.query]
        named = list(filter(has_file_names, named)) or named
        own = _absolute([n if is_address(n) else self._path.parent / n for n in entry.files])
        exact = [t for t in named if own and own in (_absolute(t.sources), _absolute(t.paths))]
        return exact or named

    def mappings(self, tables: Sequence[Table]) -> list[tuple[Table, TableMapping]]:
        """Pair each mapping with its table.

        Raises ``FileProblem`` for a missing table or column.
        """
        found = []
        for entry in self._entries:
            named = self._tables_of(entry, tables)
            if entry.query and not named:
                raise FileProblem(
                    f"{self._path}: the query of {entry.table!r} needs PostgreSQL, MySQL or SQLite "
                    "as its source, and a name that no other query has"
                )
            if len(named) != 1:
                there = ", ".join(table.name for table in tables) or "none"
                raise FileProblem(
                    f"{self._path} needs exactly one table named {entry.table!r}; the files have "
                    f"{there}"
                )
            found.append((named[0], self._mapping(entry, named[0])))
        return found

    def _mapping(self, entry: _TableEntry, table: Table) -> TableMapping:
        values = {field.name: getattr(entry, field.name) for field in fields(TableMapping)}
        values["start"], values["end"] = (
            end and Reference(**msgspec.structs.asdict(end)) for end in (entry.start, entry.end)
        )
        values["references"] = tuple(
            Reference(**msgspec.structs.asdict(one)) for one in entry.references
        )
        values["columns"] = columns = {}
        for name, given in entry.columns.items():
            if isinstance(given, str):
                given = _ColumnEntry("string", "") if given == "ignore" else _ColumnEntry(given)
            if not is_type(given.type):
                raise FileProblem(f"{self._path}: the type {given.type!r} of {name!r} is unknown")
            nulls = frozenset(given.nulls)
            reading = TextConventions(
                given.array_delimiter, given.dates, given.decimal, given.timezone, nulls
            )
            columns[name] = ImportColumn(
                name if given.property is None else given.property,
                type=given.type,
                reading=reading,
                escaped=given.escaped,
                exact=given.escaped,
                trimmed=table.is_text and not entry.keep_blanks,
                trims_members=given.trim_members,
                keeps_misfits=given.keep_misfits,
            )
        if table.is_typed_in:
            columns |= _with_conventions(columns, entry, table)
        # The key of a numbered table is generated, and is not a column of its file.
        for name in table.primary_key if table.is_numbered else ():
            columns.setdefault(name, ImportColumn(""))
        mapping = TableMapping(**values)
        mapping.validate(table.origin, table.header)
        used = [c for one in (*mapping.ends, *mapping.references) for c in one.columns]
        used += [*mapping.label_columns, mapping.type_column]
        for name in () if entry.query else table.header:  # a query names its columns itself
            if name not in columns and name not in used:
                raise FileProblem(
                    f"{self._path} does not list the column {name!r} of {table.origin}. Give it a "
                    "type there, or 'ignore'"
                )
        return mapping


def save_mapping(
    path: Path, tables: Sequence[tuple[Table, TableMapping]], options: MappingOptions
) -> None:
    """Write mappings to a YAML file from which ``MappingFile`` reads them again.

    Raises ``FileProblem`` if another kind of file is there, as when the flag's value was forgotten.
    """
    if path.is_file() and path.stat().st_size and not _is_mapping(path):
        raise FileProblem(f"{path} exists already, and is not a mapping; choose another name")
    entries = []
    for table, mapping in tables:
        values: dict[str, Any] = msgspec.to_builtins(replace(mapping, columns={}))
        values["files"] = [
            one if isinstance(one, str) else os.path.relpath(one, path.parent)
            for one in table.sources
        ]
        values["query"] = table.query
        entry = msgspec.convert({"table": table.name, **values}, _TableEntry)
        columns = {name: mapping.column(name) for name in table.header}
        entry.delimiter = "" if options.delimiter or table.delimiter == "," else table.delimiter
        entry.dialect = "" if options.dialect else table.dialect
        entry.decimal, entry.dates = _conventions(columns)  # type: ignore[assignment]
        if any(
            c.type == "double" and c.declared and not c.reading.decimal for c in columns.values()
        ):
            entry.decimal = ""  # a declared double column accepts either decimal separator
        columns = _with_all_nulls(columns, table, options)
        entry.columns = {name: _written(name, column) for name, column in columns.items()}
        entry.keep_blanks = table.is_text and not mapping.column(table.header[0]).trimmed
        entries.append(entry)
    whole = _MappingDocument(
        tables=entries,
        delimiter=options.delimiter,
        encoding=options.encoding,
        dialect=options.dialect,
        ignore_extra_columns=options.ignore_extra_columns,
    )
    sources = {name for entry in entries for name in entry.files}
    if len(sources) == 1 and is_address(min(sources)):
        whole.source = min(sources)
        for entry in entries:
            entry.files = ()
    document = msgspec.json.decode(msgspec.json.encode(whole))
    for written in document["tables"]:
        ends = written.get("start"), written.get("end")
        for part in (written, *ends, *written.get("references", ())):
            for name in [name for name, value in (part or {}).items() if value == []]:
                del part[name]
    text = yaml.safe_dump(
        document, sort_keys=False, allow_unicode=True, default_flow_style=None, width=100
    )
    path.write_text(text, "utf-8")


def _absolute(sources: Sequence[Path | str]) -> list[str]:
    """Make paths absolute so that they can be compared. URLs stay unchanged."""
    return [one if isinstance(one, str) else os.path.abspath(one) for one in sources]


def _conventions(columns: Mapping[str, ImportColumn]) -> tuple[str, str]:
    """Return the columns' common (decimal separator, date order); each is "" if there is none."""
    decimals = {column.reading.decimal for column in columns.values()} - {"", UNKNOWN_DECIMAL}
    orders = {column.reading.dates for column in columns.values()} - {""}
    return min(decimals) if len(decimals) == 1 else "", min(orders) if len(orders) == 1 else ""


def _with_conventions(
    columns: Mapping[str, ImportColumn], entry: _TableEntry, table: Table
) -> dict[str, ImportColumn]:
    """Apply the table's decimal separator and date order to the columns that specify none."""
    decimal, dates = _conventions(columns)  # mapping files of 0.6.0 store these only per column
    if not decimal and table.decimal_is_unknown and not entry.keep_blanks:
        decimal = UNKNOWN_DECIMAL
    found = {}
    for name, column in columns.items():
        reading = column.reading
        if column.type == "long" and not reading.decimal:
            reading = replace(reading, decimal=entry.decimal or decimal)
        elif column.type == "double" and not reading.decimal:
            reading = replace(reading, decimal=entry.decimal)
        elif "date" in column.type and not reading.dates:
            reading = replace(reading, dates=entry.dates or dates)
        found[name] = replace(column, reading=reading)
    return found


def _with_all_nulls(
    columns: Mapping[str, ImportColumn], table: Table, options: MappingOptions
) -> dict[str, ImportColumn]:
    """Apply the table's null markers also to the columns in which none has occurred yet."""
    seen = frozenset().union(*(column.reading.nulls for column in columns.values()))
    found = {}
    for name, column in columns.items():
        nulls = frozenset(options.null)
        if not nulls and table.is_typed_in:
            nulls = seen & DATABASE_NULLS if column.type in ("string", NATIVE) else seen
        reading = replace(column.reading, nulls=column.reading.nulls | nulls)
        found[name] = replace(column, reading=reading)
    return found


def _is_mapping(path: Path) -> bool:
    """Whether a file looks like a mapping, which may have been edited and have mistakes."""
    with path.open("rb") as file:
        return re.search(rb"""(?m)^[{ "']*tables["' ]*:""", file.read(2**16)) is not None


def _written(name: str, column: ImportColumn) -> str | _ColumnEntry:
    reading = column.reading
    written = _ColumnEntry(
        column.type,
        None if column.name == name else column.name,
        reading.decimal.replace(UNKNOWN_DECIMAL, ""),  # type: ignore[arg-type]
        reading.dates,  # type: ignore[arg-type]
        tuple(sorted(reading.nulls)),
        reading.timezone,
        reading.array_delimiter,
        column.escaped,
        column.trims_members,
        column.keeps_misfits,
    )
    return column.type if written == _ColumnEntry(column.type) else written
