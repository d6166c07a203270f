"""Reads and writes mapping files, which are YAML that users can edit.

A mapping file names each table and its data files. If other data files are given on the command
line, the tables are looked up in those by name. So one mapping can be reused for new versions of
the same tables.
"""

import os
import re
import shutil
from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import fields, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec
import yaml

from rayft.transfer.entities import FileProblem
from rayft.transfer.files import Files, Location, is_mapping
from rayft.transfer.mapping.mapping_edits import (
    updated_entry,
    with_saved_names,
    without_references_to,
)
from rayft.transfer.mapping.mapping_entries import (
    IGNORE,
    ColumnEntry,
    MappingDocument,
    TableEntry,
)
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.mapping.options import MappingOptions, NamedTable
from rayft.transfer.sources.address import SourceAddress, is_address
from rayft.transfer.sources.catalog import Relation
from rayft.transfer.sources.external import ExternalSources
from rayft.transfer.sources.sql_tables import (
    SqlTable,
    TableRequest,
    means_table,
)
from rayft.transfer.tables.csv_columns import NATIVE, ImportColumn, is_type
from rayft.transfer.tables.csv_dialects import DIALECTS
from rayft.transfer.tables.json_tables import JsonTable
from rayft.transfer.tables.table import Table
from rayft.transfer.tables.type_guess import nulls_among_text
from rayft.transfer.typed_text import JSON, UNKNOWN_DECIMAL, TextConventions

_SAVE_AGAIN: Final = "Saving it again from the source, and not from the mapping, adds what is new"
_GUESSED_NUMBERS: Final = ("long", "double", "double[]")  # they change a cell only with ``round``
# The fields of a file that are flags, too.
_OPTIONS: Final = {f.name for f in fields(MappingOptions)} & {*MappingDocument.__struct_fields__}


class MappingFile:
    """A parsed mapping file. The constructor raises ``FileProblem`` if it is not valid."""

    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            document = msgspec.convert(yaml.safe_load(path.read_bytes()), MappingDocument)
        except yaml.MarkedYAMLError as error:
            # Omit the error's full text, because it quotes the line, which may hold a password.
            line = f" in line {error.problem_mark.line + 1}" if error.problem_mark else ""
            raise FileProblem(
                f"{path} is not a valid mapping file: {error.problem}{line}"
            ) from None
        except (yaml.YAMLError, msgspec.ValidationError) as error:
            raise FileProblem(f"{path} is not a valid mapping file: {error}") from None
        self.document = document
        self.notes: list[str] = []  # what ``mappings`` and ``updated`` have to report
        self.unlisted: dict[str, str] = {}  # what ``mappings`` leaves out, as omissions
        self.rounding: dict[Table, set[str]] = {}  # the columns of ``mappings`` that may round
        for entry in self.document.tables:
            entry.files = entry.files or tuple(filter(None, [document.source]))
        if {document.dialect, *(entry.dialect for entry in self.document.tables)} - {"", *DIALECTS}:
            raise FileProblem(f"{path}: the dialect must be one of {', '.join(DIALECTS)}")
        self.options = MappingOptions(**{name: getattr(document, name) for name in _OPTIONS})

    @property
    def tables(self) -> set[str]:
        """The names of the tables that the file maps, or has seen."""
        return {*(entry.table for entry in self.document.tables), *self.document.seen_tables}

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
            for entry in self.document.tables
            for name in (entry.table, *(Path(file).name for file in entry.files[:1]))
        }
        files = Files(nested=nested, layouts=layouts, external=external, saved_tables=self.tables)
        for group, entries in self._inputs(paths):
            first = group[0]
            queries = {e.table: e.query for e in entries if e.query}
            if len(group) > 1:
                files.add(group, options)
            elif isinstance(first, SourceAddress) and not first.has_files:
                names = [entry.table for entry in entries if not entry.query]
                files.add_database(
                    first, TableRequest(names, queries, needs=partial(_needs, entries))
                )
            else:
                files.queries[path := files.local_path(first)] = queries
                files.add([path], options)
        files.reshape(options)
        return files

    def ignores(self, relation: Relation, column: str) -> bool:
        """Whether the file says that a column of a SQL table is not to be read."""
        own = _entries_of(self.document.tables, relation)
        return bool(own) and all(entry.ignores(column) for entry in own)

    def _inputs(
        self, given: Sequence[Location]
    ) -> Iterator[tuple[list[Location], list[TableEntry]]]:
        """Yield each input to open, with the mapping file's entries that may apply to it."""
        for location in given:
            own = [entry for entry in self.document.tables if entry.files == (str(location),)]
            yield [location], own or self.document.tables
        saved = dict.fromkeys(entry.files for entry in self.document.tables if entry.files)
        if not given:
            for names in saved:
                folder = self._path.parent
                group = [SourceAddress.parse(n) if is_address(n) else folder / n for n in names]
                yield group, [entry for entry in self.document.tables if entry.files == names]

    def _tables_of(self, entry: TableEntry, tables: Sequence[Table]) -> list[Table]:
        """The tables with an entry's name. If several match, the entry's files break the tie."""
        file_names = [Path(name).name for name in entry.files]

        def has_file_names(table: Table) -> bool:
            groups = filter(None, (table.sources, table.paths))
            return any([Path(one).name for one in group] == file_names for group in groups)

        named = [table for table in tables if table.name == entry.table]
        named = named or [table for table in tables if table.part == entry.table]
        named = [table for table in named if table.query == entry.query]
        named = list(filter(has_file_names, named)) or named
        own = _absolute([n if is_address(n) else self._path.parent / n for n in entry.files])
        exact = [t for t in named if own and own in (_absolute(t.sources), _absolute(t.paths))]
        return exact or named

    def mappings(
        self, tables: Sequence[Table], *, allows_missing: bool = False
    ) -> list[tuple[Table, TableMapping]]:
        """Pair each mapping with its table.

        Tables and columns that the file does not list are added to ``unlisted``. Raises
        ``FileProblem`` for a missing table or column, unless ``allows_missing`` excuses the table.
        """
        found = []
        for entry in self.document.tables:
            named = self._tables_of(entry, tables)
            if allows_missing and not named:
                continue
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
        mapped = [table for table, _ in found]
        others = {table.name: table.origin for table in tables if table not in mapped}
        # A mapping that was written by hand chooses the tables of a database, as --table does.
        of_sql = [t for t in mapped if isinstance(t, SqlTable) and self.document.seen_tables]
        known = {one.name for table in of_sql for one in (table.relation, *table.relation.members)}
        others |= {n: f"the table {n}" for t in of_sql for n in t.neighbours() if n not in known}
        for name in sorted(others.keys() - {*self.document.seen_tables}):
            self.unlisted[name] = f"{self._path} lacks {others[name]}. {_SAVE_AGAIN}"
        return [(table, self._with_keys_stored(table, mapping, found)) for table, mapping in found]

    def _with_keys_stored(
        self, table: Table, mapping: TableMapping, found: Sequence[tuple[Table, TableMapping]]
    ) -> TableMapping:
        """Store the foreign key columns by which other tables' references find these nodes."""
        used = (one for _, other in found for one in (*other.ends, *other.references))
        wanted = {key for one in used if (one.label,) == mapping.labels[:1] for key in one.key}
        wanted -= {mapping.column(name).name for name in table.header}
        lacking = wanted.intersection(name for one in mapping.references for name in one.columns)
        self.notes += [f"{table.origin}: {n!r} is stored, as a reference needs it" for n in lacking]
        columns = {name: replace(mapping.column(name), name=name) for name in lacking}
        return replace(mapping, columns={**mapping.columns, **columns})

    def updated(
        self, new: MappingDocument, tables: Sequence[NamedTable], options: MappingOptions
    ) -> MappingDocument:
        """Merge the proposal ``new``, which has an entry for each of ``tables``, into this file.

        If they have no table or database in common, the proposal replaces the file.
        """
        opened = [named.table for named in tables]
        proposed = dict(zip(opened, zip(deepcopy(new.tables), tables, strict=True), strict=True))
        matches = [(entry, self._tables_of(entry, opened)[:1]) for entry in self.document.tables]
        pairs = [(entry, deepcopy(proposed[t][0])) for entry, found in matches for t in found]
        databases = {tuple(table.sources) for table in opened if isinstance(table, SqlTable)}
        if not (pairs or any(entry.files in databases for entry in self.document.tables)):
            return new
        # If a database has a new address, so have its queries and the tables that were not opened.
        moved = {old.files: one.files for old, one in pairs if one.files in databases}
        for entry in self.document.tables:
            entry.files = moved.get(entry.files, entry.files)
        listed_tables = {table for _, found in matches for table in found}
        unlisted = [table for table in opened if table not in listed_tables]
        removed = [t for t in unlisted if self._was_removed(proposed[t][1], options)]
        absent = {label for table in removed for label in proposed[table][0].labels[:1]}
        absent -= {label for entry in self.document.tables for label in entry.labels}
        for entry, _ in proposed.values():
            without_references_to(entry, absent)
            with_saved_names(entry, pairs)
        entries = []
        for entry, found in matches:
            if found:
                entry, notes = updated_entry(entry, *proposed[found[0]], options)
                self.notes += [f"{found[0].origin}: {note}" for note in notes]
            elif f"{entry.table}=skip".lower() in map(str.lower, options.kind):
                continue
            elif not self._still_exists(entry, opened):
                self.notes.append(f"{entry.table} is gone, and was removed from the mapping")
                continue
            entries.append(entry)
        for table in unlisted:
            if table in removed:
                self.notes.append(f"{table.origin} was left out before, and stays out")
            else:
                entries.append(proposed[table][0])
                self.notes.append(f"{table.origin} is new, and was added to the mapping")
        seen = tuple(sorted({*new.seen_tables, *self.document.seen_tables}))
        return _document(entries, options.of_files(self.options), seen)

    def _was_removed(self, named: NamedTable, options: MappingOptions) -> bool:
        """Whether a table without an entry was left out on purpose, and no flag asks for it now."""
        table = named.table
        asked = {name.lower() for name in options.table}
        is_asked = named.kind or asked & {table.name.lower(), table.part.lower()}
        has_query = any(entry.query and entry.table == table.name for entry in self.document.tables)
        return has_query or (table.name in self.document.seen_tables and not is_asked)

    def _still_exists(self, entry: TableEntry, opened: Sequence[Table]) -> bool:
        """Whether the source may still have the table of an entry that this run has not opened."""
        for table in opened:
            if isinstance(table, JsonTable) and table.split_by and table.family == entry.table:
                return False
            if isinstance(table, SqlTable) and entry.files == tuple(table.sources):
                known = (_entries_of([entry], one) for one in table.catalog.values())
                return bool(entry.query) or any(known)
        return all(is_address(name) or (self._path.parent / name).exists() for name in entry.files)

    def _mapping(self, entry: TableEntry, table: Table) -> TableMapping:
        columns: dict[str, ImportColumn] = {}
        self.rounding[table] = {
            name for name, one in entry.columns.items() if not isinstance(one, str) and one.round
        }
        for name, given in entry.columns.items():
            if name not in table.header and entry.ignores(name):
                continue
            if isinstance(given, str):
                given = ColumnEntry("string", "") if given == IGNORE else ColumnEntry(given)
            if not is_type(given.type):
                raise FileProblem(f"{self._path}: the type {given.type!r} of {name!r} is unknown")
            # The cells of a query's CSV are JSON only if that result has needed it.
            exported = table.exported_types.get(name, given.type)
            kind = exported if JSON in (exported, given.type) else given.type
            is_sheet = table.is_typed_in and not table.is_text
            nulls = frozenset(given.nulls)
            if is_sheet and kind != "string":
                nulls |= {"#N/A"}
            reading = TextConventions(
                given.array_delimiter,
                given.dates,
                given.decimal,
                given.timezone,
                nulls,
                given.century,
            )
            columns[name] = ImportColumn(
                name if given.property is None else given.property,
                type=kind,
                reading=reading,
                escaped=given.escaped,
                exact=given.escaped,
                trimmed=table.trims(keeps_blanks=entry.keep_blanks),
                trims_members=given.trim_members,
                keeps_misfits=given.keep_misfits,
                force_null=given.force_null,
                refuses_zeros=kind in _GUESSED_NUMBERS and not (given.round or f":{kind}" in name),
            )
        if table.is_typed_in:
            columns |= _with_conventions(columns, entry, table)
        # The key of a numbered table is generated, and is not a column of its file.
        if table.is_numbered:
            for name in table.primary_key:
                columns.setdefault(name, ImportColumn(""))
        # A query names its columns itself.
        if not entry.query:
            for name in (*table.header, *table.unread):
                if not (name in columns or name in entry.columns or name in entry.used_columns):
                    columns |= {name: ImportColumn("", type=NATIVE)} if name in table.header else {}
                    self.unlisted[f"{table.name}.{name}"] = (
                        f"{table.origin}: {self._path} lacks the column {name!r}. {_SAVE_AGAIN}"
                    )
        shape = msgspec.to_builtins(msgspec.structs.replace(entry, columns={}))
        mapping = replace(msgspec.convert(shape, TableMapping), columns=columns)
        mapping.validate(table.origin, table.header)
        return mapping


def _entries_of(entries: Sequence[TableEntry], relation: Relation) -> list[TableEntry]:
    return [
        entry
        for entry in entries
        if bool(entry.query) != bool(relation.schema)
        and means_table(entry.table, relation.name, relation.qualified_name)
    ]


def _needs(entries: Sequence[TableEntry], relation: Relation, column: str) -> bool:
    """Whether one of a mapping's entries imports or uses a column."""
    own = _entries_of(entries, relation)
    return not own or any(
        not entry.ignores(column)
        and (entry.query or column in entry.columns or column in entry.used_columns)
        for entry in own
    )


def earlier_mapping(path: Path, notes: list[str] | None = None) -> MappingFile | None:
    """Read the mapping that saving to ``path`` will update, if there is a valid one.

    With ``notes``, an invalid one is about to be replaced. It is copied, and a note says so.
    """
    try:
        return MappingFile(path) if path.is_file() and is_mapping(path) else None
    except FileProblem as problem:
        if notes is not None:
            notes.append(
                f"{problem}. It is replaced, and its edits are kept only in {_back_up(path)}"
            )
        return None


def _back_up(path: Path) -> Path:
    copy = path.with_name(f"{path.name}.bak")
    # The mapping may hold a password, so the copy is never readable for more users.
    copy.touch(0o600)
    shutil.copymode(path, copy)
    copy.write_bytes(path.read_bytes())
    return copy


def save_mapping(
    path: Path,
    tables: Sequence[tuple[NamedTable, TableMapping]],
    options: MappingOptions,
    earlier: MappingFile | None = None,
    original: MappingFile | None = None,
) -> None:
    """Write mappings to a YAML file, with the edits of the file ``earlier`` that is there.

    ``original`` is the file that the mappings were read from, if they are no proposal.

    Raises ``FileProblem`` if another kind of file is there, as when the flag's value was forgotten.
    """
    if path.is_file() and path.stat().st_size and not is_mapping(path):
        raise FileProblem(f"{path} exists already, and is not a mapping; choose another name")
    entries = _entries(path, [(named.table, mapping) for named, mapping in tables], options)
    seen = {named.table.name for named, _ in tables}
    seen.update(text.removesuffix("=skip") for text in options.kind if text.endswith("=skip"))
    seen.update(n for t, _ in tables if isinstance(t.table, SqlTable) for n in t.table.neighbours())
    may_grow = len(seen) > 1 or any(named.table.source_table for named, _ in tables)
    document = _document(entries, options, tuple(sorted(seen)) if may_grow else ())
    if original:
        # What the original lacks stays unlisted. Otherwise it would count as left out on purpose.
        document.seen_tables = original.document.seen_tables
        for entry, read in zip(entries, original.document.tables, strict=True):
            kept = {*entry.columns} if read.query else {*read.columns, *read.used_columns}
            own = {name: column for name, column in entry.columns.items() if name in kept}
            entry.columns = read.columns | own
    if earlier is None:
        path.write_text(_text(document), "utf-8")
        return
    before = _text(earlier.document)
    old = path.read_bytes()
    text = _text(earlier.updated(document, [named for named, _ in tables], options))
    if text != before:
        if re.search(rb"(?m)(^|\s)#", old):
            earlier.notes.append(f"the comments of {path} are kept only in {_back_up(path)}")
        path.write_text(text, "utf-8")


def _entries(
    path: Path, tables: Sequence[tuple[Table, TableMapping]], options: MappingOptions
) -> list[TableEntry]:
    entries = []
    for table, mapping in tables:
        values: dict[str, Any] = msgspec.to_builtins(replace(mapping, columns={}))
        values["files"] = [
            one if isinstance(one, str) else os.path.relpath(one, path.parent)
            for one in table.sources
        ]
        values["query"] = table.query
        entry = msgspec.convert({"table": table.name, **values}, TableEntry)
        columns = {name: mapping.column(name) for name in table.header}
        entry.delimiter = "" if options.delimiter or table.delimiter == "," else table.delimiter
        entry.dialect = "" if options.dialect else table.dialect
        entry.decimal, entry.dates = _conventions(columns)  # type: ignore[assignment]
        doubles = (one for one in columns.values() if one.type == "double" and one.declared)
        if not all(one.reading.decimal for one in doubles):
            entry.decimal = ""  # a declared double column accepts either decimal separator
        columns = _with_all_nulls(columns, table, options)
        typed = options.typed_columns(table)
        if not (table.is_declared or table.exported_types):  # the header may name a type, too
            typed |= {name for name, one in columns.items() if one.declared or options.id_type}
        entry.columns = {n: _written(n, one, is_chosen=n in typed) for n, one in columns.items()}
        entry.columns |= dict.fromkeys(table.unread, IGNORE)
        entry.keep_blanks = table.is_text and not mapping.column(table.header[0]).trimmed
        entries.append(entry)
    return entries


def _document(
    entries: list[TableEntry], options: MappingOptions, seen_tables: tuple[str, ...]
) -> MappingDocument:
    saved = {name: getattr(options.of_files(), name) for name in _OPTIONS}
    return MappingDocument(tables=entries, seen_tables=seen_tables, **saved)


def _text(given: MappingDocument) -> str:
    whole = deepcopy(given)
    sources = {entry.files for entry in whole.tables}
    whole.source = ""
    if len(sources) == 1 and len({*min(sources)}) == 1 and is_address(min(sources)[0]):
        whole.source = min(sources)[0]
        for entry in whole.tables:
            entry.files = ()
    document = msgspec.json.decode(msgspec.json.encode(whole))
    text: str = yaml.safe_dump(
        document, sort_keys=False, allow_unicode=True, default_flow_style=None, width=100
    )
    return text


def _absolute(sources: Sequence[Path | str]) -> list[str]:
    """Make paths absolute so that they can be compared. URLs stay unchanged."""
    return [one if isinstance(one, str) else os.path.abspath(one) for one in sources]


def _conventions(columns: Mapping[str, ImportColumn]) -> tuple[str, str]:
    """Return the columns' common (decimal separator, date order); each is "" if there is none."""
    decimals = {column.reading.decimal for column in columns.values()} - {"", UNKNOWN_DECIMAL}
    orders = {column.reading.dates for column in columns.values()} - {""}
    return min(decimals) if len(decimals) == 1 else "", min(orders) if len(orders) == 1 else ""


def _with_conventions(
    columns: Mapping[str, ImportColumn], entry: TableEntry, table: Table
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
            nulls = seen & nulls_among_text(table) if column.type in ("string", NATIVE) else seen
        reading = replace(column.reading, nulls=column.reading.nulls | nulls)
        found[name] = replace(column, reading=reading)
    return found


def _written(name: str, column: ImportColumn, *, is_chosen: bool) -> str | ColumnEntry:
    reading = column.reading
    written = ColumnEntry(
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
        column.force_null,
        is_chosen and column.type in _GUESSED_NUMBERS,
        reading.century if "date" in column.type else 0,
    )
    return column.type if written == ColumnEntry(column.type) else written
