"""Mappings as a YAML file that people edit.

The file names each table and its files. With other files on the command line, the tables are found
among those by name, so one mapping serves each new delivery of the same tables.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import fields, replace
from pathlib import Path
from typing import Any, Literal

import msgspec
import yaml

from rayft.actors.tools.transfer.entities import FileProblem
from rayft.actors.tools.transfer.mapping.model import Reference, TableMapping
from rayft.actors.tools.transfer.mapping.options import Options
from rayft.actors.tools.transfer.tables.csv_columns import Column, is_type
from rayft.actors.tools.transfer.tables.csv_dialects import DIALECTS
from rayft.actors.tools.transfer.tables.table import Table
from rayft.actors.tools.transfer.typed_text import Reading

__all__ = ["MappingFile", "save_mapping"]


class _Strict(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """The base of a mapping file's entries, for which a misspelled field is an error."""


class _Column(_Strict):
    """A column's entry in a mapping file. By default it is a property of its own name."""

    type: str
    property: str | None = None  # empty: the column is not stored
    decimal: Literal["", ",", "."] = ""
    dates: Literal["", "dmy", "mdy"] = ""
    nulls: tuple[str, ...] = ()
    timezone: str = "Z"
    array_delimiter: str = ";"
    escaped: bool = False
    trim_members: bool = False


class _Reference(_Strict):
    columns: tuple[str, ...]
    label: str = ""
    key: tuple[str, ...] = ()
    space: str | None = None
    type: str = ""
    reverse: bool = False
    create: bool = False
    properties: tuple[str, ...] = ()


class _Entry(_Strict):
    """A table's entry in a mapping file, with the fields of its ``TableMapping``."""

    table: str
    files: tuple[str, ...] = ()
    labels: tuple[str, ...] = ()
    type: str = ""
    key: tuple[str, ...] = ()
    unique: bool = True
    space: str | None = None
    start: _Reference | None = None
    end: _Reference | None = None
    references: tuple[_Reference, ...] = ()
    label_columns: tuple[str, ...] = ()
    type_column: str = ""
    skip_footer: bool = False
    keep_blanks: bool = False
    columns: dict[str, str | _Column] = {}


class _Document(_Strict):
    tables: list[_Entry]
    delimiter: str = ""
    encoding: str = ""
    dialect: str = ""
    ignore_extra_columns: bool = False


class MappingFile:
    """A parsed mapping file. The constructor raises ``FileProblem`` if it is not valid."""

    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            document = msgspec.convert(yaml.safe_load(path.read_bytes()), _Document)
        except (yaml.YAMLError, msgspec.ValidationError) as error:
            raise FileProblem(f"{path} is no mapping: {error}") from None
        self._entries = document.tables
        if document.dialect not in ("", *DIALECTS):
            raise FileProblem(f"{path}: the dialect is one of {', '.join(DIALECTS)}")
        self.options = Options(
            document.delimiter, document.encoding, document.dialect, document.ignore_extra_columns
        )

    @property
    def groups(self) -> list[list[Path]]:
        """The groups of files that the mapping names, one for each table's source."""
        distinct = dict.fromkeys(entry.files for entry in self._entries if entry.files)
        return [[self._path.parent / name for name in files] for files in distinct]

    def mappings(self, tables: Sequence[Table]) -> list[tuple[Table, TableMapping]]:
        """Pair each mapping with its table.

        Raises ``FileProblem`` for a missing table or column.
        """
        found = []
        for entry in self._entries:
            named = [table for table in tables if table.name == entry.table]
            own = [Path(name).name for name in entry.files]
            named = [t for t in named if [path.name for path in t.paths] == own] or named
            if len(named) != 1:
                there = ", ".join(table.name for table in tables) or "none"
                raise FileProblem(
                    f"{self._path} needs one table {entry.table!r}; the files have {there}"
                )
            found.append((named[0], self._mapping(entry, named[0])))
        return found

    def _mapping(self, entry: _Entry, table: Table) -> TableMapping:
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
                given = _Column("string", "") if given == "ignore" else _Column(given)
            if not is_type(given.type):
                raise FileProblem(f"{self._path}: the type {given.type!r} of {name!r} is unknown")
            nulls = frozenset(given.nulls)
            reading = Reading(
                given.array_delimiter, given.dates, given.decimal, given.timezone, nulls
            )
            columns[name] = Column(
                name if given.property is None else given.property,
                type=given.type,
                reading=reading,
                escaped=given.escaped,
                exact=given.escaped,
                trimmed=table.is_text and not entry.keep_blanks,
                trims_members=given.trim_members,
            )
        for name in table.primary_key if table.is_numbered else ():  # which the file itself lacks
            columns.setdefault(name, Column(""))
        mapping = TableMapping(**values)
        mapping.validate(table.origin, table.header)
        used = [c for one in (*mapping.ends, *mapping.references) for c in one.columns]
        used += [*mapping.label_columns, mapping.type_column]
        for name in table.header:
            if name not in columns and name not in used:
                raise FileProblem(
                    f"{self._path} does not list the column {name!r} of {table.origin}. Give it a "
                    "type there, or 'ignore'"
                )
        return mapping


def save_mapping(
    path: Path, tables: Sequence[tuple[Table, TableMapping]], options: Options
) -> None:
    """Write mappings to a YAML file from which ``MappingFile`` reads them again.

    Raises ``FileProblem`` if another kind of file is there, as when the flag's value was forgotten.
    """
    if path.is_file() and path.stat().st_size and not _is_mapping(path):
        raise FileProblem(f"{path} exists already, and is no mapping; choose another name")
    entries = []
    for table, mapping in tables:
        values: dict[str, Any] = msgspec.to_builtins(replace(mapping, columns={}))
        values["files"] = [os.path.relpath(file, path.parent) for file in table.paths]
        entry = msgspec.convert({"table": table.name, **values}, _Entry)
        entry.columns = {name: _written(name, mapping.column(name)) for name in table.header}
        entry.keep_blanks = table.is_text and not mapping.column(table.header[0]).trimmed
        entries.append(entry)
    whole = _Document(
        entries, options.delimiter, options.encoding, options.dialect, options.ignore_extra_columns
    )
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


def _is_mapping(path: Path) -> bool:
    """Whether a file looks like a mapping, which may have been edited and have mistakes."""
    with path.open("rb") as file:
        return re.search(rb"""(?m)^[{ "']*tables["' ]*:""", file.read(2**16)) is not None


def _written(name: str, column: Column) -> str | _Column:
    reading = column.reading
    written = _Column(
        column.type,
        None if column.name == name else column.name,
        reading.decimal,  # type: ignore[arg-type]
        reading.dates,  # type: ignore[arg-type]
        tuple(sorted(reading.nulls)),
        reading.timezone,
        reading.array_delimiter,
        column.escaped,
        column.trims_members,
    )
    return column.type if written == _Column(column.type) else written
